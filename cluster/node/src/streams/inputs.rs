//! Reads what the results of a stream need. First answers, revisions and previews all read so.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    sync::Arc,
};

use millpond_api::windows::PaneQuery;
use millpond_core::{
    batch::Batch,
    plant::Plant,
    revision::Times,
    stream::{History, Lookups, Results, Stream},
    time::{Span, Timestamp},
};
use millpond_query::ApiError;

use crate::services::{
    Combined,
    run::{Evaluator, Run},
};

/// The readings of a history, and those of the events of one page. Each takes up to 100 bytes.
pub const READINGS_MAX: usize = 150_000;

/// The same for panes.
const PANES_MAX: u64 = 5000;

pub struct Inputs {
    stream: Arc<Stream>,
    plant: Arc<Plant>,
    /// By the devices or keys that get results.
    lookups: BTreeMap<String, Lookups>,
    /// Their events, or their panes as events.
    pub sources: Vec<Arc<Batch>>,
    history: History,
    /// So much may be read, whatever the limits are.
    pub is_unlimited: bool,
}

/// Keeps events, up to a number of readings.
pub struct Kept {
    pub batches: Vec<Batch>,
    pub readings: usize,
    readings_max: usize,
}

struct Held {
    history: History,
    readings_max: usize,
}

impl Kept {
    /// Reads the events of some devices. `None` when they have more than `readings_max` readings.
    pub async fn read(
        run: &mut Run<'_>,
        devices: &[String],
        times: &Range<Timestamp>,
        readings_max: usize,
    ) -> Result<Option<Kept>, ApiError> {
        let mut kept = Kept { batches: Vec::new(), readings: 0, readings_max };
        if !devices.is_empty() {
            kept = run.feed(kept, devices, times.clone()).await?;
        }
        Ok(Some(kept).filter(|kept| kept.readings <= readings_max))
    }
}

impl Evaluator for Kept {
    fn events(&mut self, _: &str, batch: &Batch) {
        self.readings += batch.rows() * batch.columns.len().max(1);
        self.batches.push(batch.clone());
    }

    fn has_enough(&self, _: Timestamp) -> bool {
        self.readings > self.readings_max
    }
}

impl Evaluator for Held {
    fn events(&mut self, _: &str, batch: &Batch) {
        self.history.add(batch);
    }

    fn has_enough(&self, _: Timestamp) -> bool {
        self.history.readings() > self.readings_max
    }
}

impl Inputs {
    pub fn of(node: &Combined, stream: Arc<Stream>, plant: Arc<Plant>, devices: &BTreeSet<String>) -> Inputs {
        let dated = node.plane.site.revisions(|book| book.looked_up(&stream));
        let lookups = devices.iter().map(|device| (device.clone(), stream.lookups(&plant, device, &dated))).collect();
        Inputs { stream, plant, lookups, sources: Vec::new(), history: History::default(), is_unlimited: false }
    }

    pub fn readings_max(&self) -> usize {
        if self.is_unlimited { usize::MAX } else { READINGS_MAX }
    }

    /// The number of readings in memory.
    pub fn size(&self) -> usize {
        self.history.readings() + self.sources.iter().map(|batch| batch.rows() * batch.columns.len()).sum::<usize>()
    }

    /// Reads the sources and the history for results at these times. Returns `false` when they are too many.
    pub async fn read(&mut self, run: &mut Run<'_>, times: &Range<Timestamp>) -> Result<bool, ApiError> {
        let devices = Vec::from_iter(self.lookups.keys().cloned());
        if let Some(window) = self.stream.spec.from.window.clone() {
            return self.read_panes(run, window, times).await;
        }
        run.metrics = (!self.stream.passes_on()).then(|| self.stream.inputs().map(str::to_owned).collect());
        let Some(kept) = Kept::read(run, &devices, times, self.readings_max()).await? else { return Ok(false) };
        self.sources = kept.batches.into_iter().map(Arc::new).collect();
        self.read_history(run, times).await
    }

    async fn read_panes(
        &mut self,
        run: &mut Run<'_>,
        window: String,
        times: &Range<Timestamp>,
    ) -> Result<bool, ApiError> {
        let after = |time: Timestamp| time.saturating_add(Span::from_millis(1));
        let ends = Times::new(after(times.start), after(times.end.saturating_sub(Span(1))));
        let key = self.lookups.keys().next().filter(|_| self.lookups.len() == 1).cloned();
        let panes_max = if self.is_unlimited { u64::MAX } else { run.count + PANES_MAX };
        let mut panes = Vec::new();
        run.feed_panes(&mut panes, PaneQuery { window, key, ..PaneQuery::default() }, ends, |_, _, count| {
            count > panes_max
        })
        .await?;
        self.sources = self.stream.events_of(&panes).into_iter().map(Arc::new).collect();
        Ok(run.count <= panes_max)
    }

    /// Reads the joined devices, and those whose events lack an input. Returns `false` when that is too much.
    pub async fn read_history(&mut self, run: &mut Run<'_>, times: &Range<Timestamp>) -> Result<bool, ApiError> {
        let mut devices = BTreeSet::new();
        let mut metrics = BTreeSet::from_iter(self.stream.joined_inputs().map(|(_, metric)| metric));
        for batch in self.sources.iter().filter(|batch| self.stream.needs_history(batch)) {
            for run in batch.runs() {
                let Some((device, lookups)) = self.lookups.get_key_value(batch.device(run)) else { continue };
                devices.extend(lookups.joined());
                if self.stream.has_partial(batch, run.rows()) {
                    devices.insert(device);
                    metrics.extend(self.stream.inputs());
                }
            }
        }
        if devices.is_empty() {
            return Ok(true);
        }
        let devices = Vec::from_iter(devices.into_iter().cloned());
        run.metrics = Some(metrics.into_iter().map(str::to_owned).collect());
        let mut held = Held { history: History::default(), readings_max: self.readings_max() };
        run.newest(&devices, times.start).await?.iter().for_each(|batch| held.history.add(batch));
        self.history = run.feed(held, &devices, times.clone()).await?.history;
        Ok(self.history.readings() <= self.readings_max())
    }

    /// The results at these times, and the first error.
    pub async fn results(
        self,
        node: &Combined,
        times: Range<Timestamp>,
    ) -> Result<(Vec<Batch>, Option<String>), ApiError> {
        let evaluated = node.plane.env.unblock(move || {
            let mut results = Results::default();
            for batch in &self.sources {
                self.stream.evaluate(&self.plant, batch, &times, (&self.lookups, &self.history), &mut results);
            }
            (results.finish(), results.error)
        });
        evaluated.await.ok_or_else(|| ApiError::Failed("the stream could not be evaluated".into()))
    }

    /// The same, with the error in the node's health.
    pub async fn evaluate(self, node: &Combined, times: Range<Timestamp>) -> Result<Vec<Batch>, ApiError> {
        let stream = self.stream.clone();
        let (results, error) = self.results(node, times).await?;
        if let Some(error) = error {
            node.plane.site.arrivals.note_error(&stream, error, node.plane.env.now());
        }
        Ok(results)
    }
}

/// The devices of the site that a stream reads. For one over a window, the keys that its panes or its results can have.
pub async fn sources_of(
    run: &mut Run<'_>,
    stream: &Stream,
    plant: &Plant,
    times: Times,
) -> Result<BTreeSet<String>, ApiError> {
    let devices = run.devices().await?;
    let Some(window) = stream.spec.from.window.clone() else {
        return Ok(devices.into_iter().filter(|device| stream.reads(plant, device)).collect());
    };
    let prefix = stream.result_device("");
    let mut keys = Keys(devices.iter().filter_map(|device| Some(device.strip_prefix(&prefix)?.to_owned())).collect());
    let ends = Times::new(times.first, times.last.saturating_add(Span::from_millis(1)));
    run.feed_panes(&mut keys, PaneQuery { window, ..PaneQuery::default() }, ends, |_, _, _| false).await?;
    Ok(keys.0.into_iter().filter(|key| stream.has_key(key)).collect())
}

struct Keys(BTreeSet<String>);

impl crate::services::run::PaneEvaluator for Keys {
    fn pane(&mut self, pane: &millpond_core::window::Pane) {
        if !self.0.contains(&pane.key) {
            self.0.insert(pane.key.clone());
        }
    }
}
