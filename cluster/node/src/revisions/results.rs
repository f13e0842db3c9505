//! Computes the marked results of a stream again, a page at a time, and revises the slots that differ.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    sync::Arc,
};

use millpond_core::{
    batch::Batch,
    correction::revised::{Slot, Writer},
    plant::Plant,
    revision::{ALL_KEYS, Marks, Reason, Target, Task, Times, Work},
    stream::{Difference, Digests, Stream},
    time::{Span, Timestamp},
};
use millpond_query::{ApiError, Summarized, corrected::View, warnings::Warning};

use super::{
    Step, are_all_up, published,
    streams::{ended_until, from},
};
use crate::{
    services::run::Run,
    streams::{
        self,
        inputs::{self, Inputs, Kept, READINGS_MAX},
    },
};

/// The devices of one page. The panes of all keys are stored together, so they are read together.
const DEVICES_MAX: usize = 16;
const KEYS_MAX: usize = 4096;

/// The slots of a first page. Later ones follow the number of readings.
const SLOTS_AT_FIRST: i64 = 60;

/// Results that are ahead of the clock are looked at again this often.
const AHEAD_EVERY: Span = Span::from_secs(60);

/// Some devices and whole slots.
struct Page<'a> {
    stream: &'a Arc<Stream>,
    plant: &'a Arc<Plant>,
    sources: &'a BTreeSet<String>,
    times: Range<Timestamp>,
}

/// What a run has found in a page.
struct Found {
    computed: Vec<Batch>,
    stored: Digests,
    deleted: Vec<Summarized>,
    /// A node is down that may have inputs.
    is_doubted: bool,
    size: usize,
}

/// What becomes of a slot that differs.
enum Verdict {
    Revise,
    /// These results are missing, and take the way of first answers.
    Add(BTreeSet<Timestamp>),
    /// Its end is still to come.
    Wait,
    Keep(Reason),
    Leave,
}

impl Step<'_> {
    pub(super) async fn revise_results(&mut self, stream: &Arc<Stream>, plant: &Arc<Plant>) -> Result<(), ApiError> {
        let is_of_panes = stream.spec.from.window.is_some();
        let mut slots = SLOTS_AT_FIRST;
        while self.has_time() {
            let mut others = self.ranges.clone();
            let Some((keys, times)) = others.take_group(if is_of_panes { KEYS_MAX } else { DEVICES_MAX }) else {
                break;
            };
            let ended = ended_until(self.node, stream);
            let ended = if is_of_panes { ended } else { Slot::of(ended).start().saturating_sub(Span(1)) };
            if let Some(later) = times.after(ended) {
                let due = later.last.min(later.first.saturating_add(AHEAD_EVERY));
                let task = self.task.clone().waiting_for(if is_of_panes { due } else { Slot::of(due).end() });
                keys.iter().for_each(|key| self.marks.add(task.clone(), key, later));
            }
            let mut rest = times.until(ended).and_then(|times| from(times, Timestamp(0)));
            let mut sources = BTreeSet::from_iter(keys);
            if let Some(times) = rest.filter(|_| sources.contains(ALL_KEYS)) {
                sources = inputs::sources_of(&mut self.run(), stream, plant, times).await?;
                rest = rest.filter(|_| sources.len() <= DEVICES_MAX || is_of_panes);
                sources.iter().filter(|_| rest.is_none()).for_each(|source| others.add(source, times));
            }
            let mut outcome = Ok(());
            while let Some(left) = rest.filter(|_| outcome.is_ok()) {
                let first = Slot::of(left.first);
                let end = first.plus(slots).start().min(Slot::of(left.last).end());
                let page = Page { stream, plant, sources: &sources, times: first.start()..end };
                match self.revise_slots(&page, slots == 1).await {
                    Ok(None) => slots = (slots / 4).max(1),
                    Ok(Some(size)) => {
                        rest = from(left, end);
                        let growth = if size == 0 { 16 } else { 1 + i64::from(size < READINGS_MAX / 4) };
                        slots = if rest.is_some() { slots.saturating_mul(growth) } else { slots };
                        if !self.has_time() {
                            break;
                        }
                    }
                    Err(error) => outcome = Err(error),
                }
            }
            for (source, left) in sources.iter().filter_map(|source| Some((source, rest?))) {
                others.add(source, left);
            }
            self.ranges = others;
            outcome?;
        }
        Ok(())
    }

    /// Returns the number of readings that it has read. `None` when they are too many.
    async fn revise_slots(&mut self, page: &Page<'_>, is_unlimited: bool) -> Result<Option<usize>, ApiError> {
        let Some(found) = self.find(page, View::default(), is_unlimited).await? else { return Ok(None) };
        let differences = Digests::of(&found.computed, page.stream.is_inline()).differences(&found.stored);
        let verdicts = self.judge(page, &found, &differences).await?;
        let prefix = page.stream.result_device("");
        let mut revised = Vec::new();
        let mut added = BTreeMap::<&str, BTreeSet<Timestamp>>::new();
        for (difference, verdict) in differences.iter().zip(verdicts) {
            let source = &difference.device[prefix.len()..];
            let times = times_of(difference.slot);
            match verdict {
                Verdict::Revise => revised.push(difference),
                Verdict::Add(mut times) => added.entry(&difference.device).or_default().append(&mut times),
                Verdict::Wait => self.marks.add(self.task.clone().waiting_for(difference.slot.end()), source, times),
                Verdict::Keep(reason) => self.marks.add(self.task.with(Work::Kept(reason)), source, times),
                Verdict::Leave => {}
            }
        }
        self.store_revised(&found.computed, &revised).await?;
        let times = Times::new(page.times.start, page.times.end.saturating_sub(Span(1)));
        let is_added = |device: &str, time| added.get(device).is_some_and(|times| times.contains(&time));
        let missing = select(&found.computed, None, |device, time| is_added(device, time).then_some(device));
        let later = match streams::submit(self.node, page.stream, missing).await.await {
            false => Some(Work::Results),
            true => found.is_doubted.then_some(Work::PartsOfAbsent),
        };
        for (source, work) in page.sources.iter().filter_map(|source| Some((source, later?))) {
            self.marks.add(self.task.with(work), source, times);
        }
        Ok(Some(found.size))
    }

    /// A stream does not wait for a node that is down. It adds what it can, and looks again when that is back.
    fn patient_run(&self) -> Run<'_> {
        let mut run = self.run();
        run.is_strict &= are_all_up(self.node);
        run
    }

    async fn find(&self, page: &Page<'_>, view: View, is_unlimited: bool) -> Result<Option<Found>, ApiError> {
        let Page { stream, plant, sources, times } = page;
        let mut run = self.patient_run();
        run.view = view;
        let mut inputs = Inputs::of(self.node, (*stream).clone(), (*plant).clone(), sources);
        inputs.is_unlimited = is_unlimited;
        if !inputs.read(&mut run, times).await? {
            return Ok(None);
        }
        let deleted = std::mem::take(&mut run.summarized);
        run.view = View::as_sent();
        run.metrics = stream.is_inline().then(|| stream.metrics().map(str::to_owned).collect());
        let devices = Vec::from_iter(sources.iter().map(|source| stream.result_device(source)));
        let Some(stored) = Kept::read(&mut run, &devices, times, inputs.readings_max()).await? else { return Ok(None) };
        let may_lack = stream.spec.from.window.is_some() || run.warnings.iter().any(Warning::may_end);
        Ok(Some(Found {
            size: inputs.size().max(stored.readings),
            computed: inputs.evaluate(self.node, times.clone()).await?,
            stored: Digests::of(&stored.batches, stream.is_inline()),
            deleted: deleted.into_iter().chain(run.summarized).collect(),
            is_doubted: may_lack && !are_all_up(self.node),
        }))
    }

    /// One verdict for each difference.
    async fn judge(
        &self,
        page: &Page<'_>,
        found: &Found,
        differences: &[Difference],
    ) -> Result<Vec<Verdict>, ApiError> {
        let stream = page.stream;
        let plane = &self.node.plane;
        let valid_from = Slot::of(self.valid_from(stream));
        let is_old = |of: &Difference| of.slot < valid_from && self.task.work != Work::Parts;
        // Earlier results are those of this definition if it gives them from the readings as they were sent.
        let mut of_another = Vec::new();
        if differences.iter().any(|of| is_old(of) && of.stored > 0) {
            let as_sent = self.find(page, View::as_sent(), true).await?.ok_or(ApiError::Unavailable)?;
            of_another = Digests::of(&as_sent.computed, stream.is_inline()).differences(&as_sent.stored);
        }
        let mut deleted_until = None;
        if differences.iter().any(|of| of.computed < of.stored) {
            let journals = plane.site.replicas().unwrap_or_default().into_iter().chain([plane.own_journal()]);
            deleted_until = published::deleted_until(self.node, journals.collect()).await?;
        }
        let own_values = self.own_values();
        let ended = ended_until(self.node, stream);
        let books = plane.site.rows.corrections();
        let book = books.own();
        let verdict = |of: &Difference| {
            let Difference { device, metric, slot, .. } = of;
            let is_revised = book.revisions().generation(device, metric, *slot) > 0;
            let is_same = |other: &Difference| (&other.device, &other.metric, other.slot) == (device, metric, *slot);
            let is_summarized =
                |range: &Summarized| slot.start().as_millis() <= range.end && range.start < slot.end().as_millis();
            let shrinks = of.computed < of.stored;
            let is_renamed =
                || book.targets(device, slot.start()..slot.end()).iter().map(|target| &target.device).ne([device]);
            let is_forgotten = book.forgotten().by_time().covers(device, slot.start());
            match &of.missing {
                _ if is_forgotten || own_values.overlaps(device, times_of(*slot)) => Verdict::Leave,
                _ if is_old(of) && of.stored == 0 && !is_revised || shrinks && found.is_doubted => Verdict::Leave,
                _ if found.deleted.iter().any(is_summarized) => Verdict::Keep(Reason::EventsDeleted),
                _ if shrinks && Some(slot.start()) < deleted_until => Verdict::Keep(Reason::EventsDeleted),
                _ if is_old(of) && !is_revised && of_another.iter().any(is_same) => Verdict::Keep(Reason::Redefined),
                _ if stream.is_inline() && is_renamed() => Verdict::Keep(Reason::Redefined),
                Some(missing) if self.task.work == Work::Parts && !is_revised => {
                    Verdict::Add(missing.iter().copied().filter(|time| *time <= ended).collect())
                }
                _ if slot.end() > ended => Verdict::Wait,
                _ => Verdict::Revise,
            }
        };
        Ok(differences.iter().map(verdict).collect())
    }

    /// When devices have sent the stream's metric themselves.
    fn own_values(&self) -> millpond_core::revision::Ranges {
        let task = self.task.with(Work::Kept(Reason::OwnValues));
        let mut all = millpond_core::revision::Ranges::default();
        self.node
            .plane
            .site
            .revisions(|book| book.tasks().filter(|(of, _)| **of == task).for_each(|(_, ranges)| all.extend(ranges)));
        all
    }

    /// `slots` are in the order of devices, metrics and times.
    async fn store_revised(&self, computed: &[Batch], slots: &[&Difference]) -> Result<(), ApiError> {
        if slots.is_empty() {
            return Ok(());
        }
        let plane = &self.node.plane;
        let readers = Task::new(Target::All, if self.task.work == Work::Past { Work::Past } else { Work::Results });
        let mut rows = Vec::new();
        let mut marks = Marks::default();
        let mut names: BTreeMap<&str, BTreeMap<&str, BTreeMap<Slot, String>>> = BTreeMap::new();
        for series in slots.chunk_by(|one, other| (&one.device, &one.metric) == (&other.device, &other.metric)) {
            let Difference { device, metric, .. } = series[0];
            let books = plane.site.rows.corrections();
            let forgotten = books.own().forgotten().get(device).map(|stone| stone.until);
            let by = Writer { device, metric, run: plane.site.rows.run, forgotten, now: plane.env.wall() };
            let (more, stored_names) =
                books.own().revisions().revise(by, &Vec::from_iter(series.iter().map(|of| of.slot)));
            rows.extend(more);
            names.entry(metric).or_default().insert(device, stored_names);
            series.iter().for_each(|of| marks.add(readers.clone(), device, times_of(of.slot)));
        }
        let mut batches = Vec::new();
        for (metric, devices) in &names {
            let only = Some(*metric).filter(|metric| !metric.is_empty());
            batches.extend(select(computed, only, |device, time| {
                Some(devices.get(device)?.get(&Slot::of(time))?.as_str())
            }));
        }
        plane.store_revised(&batches, rows, marks).await
    }
}

fn times_of(slot: Slot) -> Times {
    Times::new(slot.start(), slot.end().saturating_sub(Span(1)))
}

/// The results to which `name_of` gives a name, under that name, with one metric or all.
fn select<'a>(
    results: &'a [Batch],
    only: Option<&str>,
    name_of: impl Fn(&'a str, Timestamp) -> Option<&'a str>,
) -> Vec<Batch> {
    let mut builder = millpond_core::batch::BatchBuilder::default();
    for batch in results {
        let columns = batch.shape.metrics().iter().zip(&batch.columns);
        let columns = Vec::from_iter(columns.filter(|(metric, _)| only.is_none_or(|only| *only == *metric.name)));
        for (run, row) in batch.runs().iter().flat_map(|run| run.rows().map(move |row| (run, row))) {
            let has_values = columns.iter().any(|(_, column)| column.is_present(row));
            let Some(name) = name_of(batch.device(run), batch.times[row]).filter(|_| has_values) else { continue };
            builder.begin(name);
            builder.time(batch.times[row]);
            builder.marks(batch.marks_of(row));
            for (metric, value) in columns.iter().filter_map(|(metric, column)| Some((metric, column.value(row)?))) {
                builder.cell_in(&metric.name, value, &metric.unit);
            }
            builder.end();
        }
    }
    builder.finish()
}
