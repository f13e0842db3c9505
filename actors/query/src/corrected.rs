//! How a query meets the corrections of a site.
//!
//! The node that is asked selects the corrections. Their overlay goes to every search with the query, and their own
//! values are one more partial result.

use std::{collections::BTreeMap, sync::Arc};

use millpond_core::{
    correction::{Adjustments, Book, Correction, Scope, Selected},
    readings::Event,
    time::Timestamp,
    value::Quality,
};
use parking_lot::Mutex;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{ApiError, Collector, Form, PartialResult, Query, series::Classes};

/// A response lists so many corrections.
pub const LISTED_MAX: usize = 100;

/// Which corrections a query sees. By default, those in force.
#[derive(Clone, Debug, Default)]
pub struct View {
    /// None of them: the readings are those that the devices have sent. The results of streams are still the latest ones.
    pub is_as_sent: bool,
    /// Also this one, which is not stored.
    pub trial: Option<Arc<Correction>>,
    /// Gets the corrections that have changed values, by site and id. All parts of a query share it.
    marks: Option<Arc<Mutex<BTreeMap<(String, String), Mark>>>>,
}

/// A correction that has changed a result.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "CorrectionMark")]
pub struct Mark {
    pub id: String,
    pub action: String,
    pub device_id: String,
    pub metric: String,
    /// In epoch milliseconds.
    pub start: i64,
    pub end: i64,
}

/// It is no part of the question.
impl PartialEq for View {
    fn eq(&self, _: &View) -> bool {
        true
    }
}

impl View {
    pub fn as_sent() -> View {
        View { is_as_sent: true, ..View::default() }
    }

    /// A view that remembers which corrections were applied.
    pub fn marking() -> View {
        View { marks: Some(Arc::default()), ..View::default() }
    }

    #[must_use]
    pub fn trying(self, trial: Arc<Correction>) -> View {
        View { trial: Some(trial), ..self }
    }

    /// For readings outside the range of a result.
    #[must_use]
    pub fn unmarked(&self) -> View {
        View { marks: None, ..self.clone() }
    }

    /// The first corrections that were applied so far.
    pub fn marks(&self) -> Vec<Mark> {
        self.marks.iter().flat_map(|marks| Vec::from_iter(marks.lock().values().cloned())).collect()
    }

    fn mark<'a>(&self, site: &str, applied: impl Iterator<Item = &'a Arc<Correction>>) {
        let Some(marks) = &self.marks else { return };
        let mut marks = marks.lock();
        for of in applied.take(LISTED_MAX - marks.len()) {
            let mark = Mark {
                id: of.id.clone(),
                action: of.action.name().into(),
                device_id: of.device.clone(),
                metric: of.metric.clone(),
                start: of.start.as_millis(),
                end: of.end.as_millis(),
            };
            marks.insert((site.to_owned(), of.id.clone()), mark);
        }
    }
}

/// The corrections of a site that a query needs. A trial belongs to the node's own site, whose name is empty.
pub fn select(book: &Book, site: &str, query: &Query) -> Selected {
    let trial = query.view.trial.as_ref().filter(|_| site.is_empty());
    if query.view.is_as_sent && book.forgotten().is_empty() && book.revisions().is_empty()
        || !book.has_any() && trial.is_none()
    {
        return Selected::default();
    }
    let devices = query.device_names();
    let classes = Classes::of_query(query);
    let wants = |device: &str| classes.of(device).is_some();
    let metric = (!query.is_of_all_metrics() && query.metrics.len() == 1).then(|| query.metric());
    let range = query.start.0..query.end.0;
    let scope = Scope { devices: devices.as_deref(), wants: &wants, metric, range, trial };
    let selected = if query.view.is_as_sent { book.select_no_corrections(&scope) } else { book.select(&scope) };
    query.view.mark(site, selected.applied.iter());
    selected
}

/// All those of the query's metric of a device. An amount outside its range may still end a doubt.
pub fn adjustments(book: &Book, site: &str, device: &str, query: &Query) -> Adjustments {
    if !book.has_any() && query.view.trial.is_none() {
        return Adjustments::default();
    }
    let all =
        Query { view: query.view.unmarked(), ..Query::of(device, query.metric(), Timestamp::MIN..Timestamp::MAX) };
    let Selected { added, scaled, .. } = select(book, site, &all);
    let within = added.iter().filter(|(_, added, _)| (query.start..query.end).contains(&added.counts_at()));
    query.view.mark(site, within.map(|(_, _, correction)| correction));
    let scaled = scaled.into_iter().filter(|(name, ..)| name == device);
    Adjustments {
        added: added.into_iter().map(|(_, added, _)| added).collect(),
        scaled: scaled.map(|(_, range, scale)| (range, scale)).collect(),
    }
}

/// The part of a result that comes from the corrections' own values.
///
/// # Errors
/// When the query contradicts itself or exceeds a limit.
pub fn own_values(selected: &Selected, query: &Query) -> Result<Option<PartialResult>, ApiError> {
    if !selected.has_values() {
        return Ok(None);
    }
    let mut collector = Collector::new(&Query { overlay: Default::default(), ..query.clone() })?;
    selected.each_run(collector.range(), &mut |run| {
        if query.form != Form::Events {
            collector.add(run)?;
        }
        let rows = (0..run.times.len()).filter(|row| run.quality_of(*row) != Quality::Bad);
        for row in rows.take_while(|_| query.form == Form::Events) {
            let cells = &[(run.metric, run.value(row))];
            let time = Timestamp(run.times[row]);
            let event = Event { device: run.device, time, seq: None, marks: Default::default(), cells, order: 0 };
            collector.add_event(&event)?;
        }
        Ok::<_, ApiError>(collector.range())
    })?;
    Ok(Some(collector.finish()))
}
