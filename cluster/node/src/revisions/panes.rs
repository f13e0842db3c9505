//! Computes marked panes again, a page at a time, and publishes those that differ.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use millpond_core::{
    batch::Batch,
    revision::{ALL_KEYS, Reason, Target, Task, Times, Work},
    rule::Condition,
    time::{Span, Timestamp},
    window::{self, Assignments, GroupBy, Pane, Published, Rerun, WindowSpec},
};
use millpond_query::{ApiError, Summarized};

use super::{Step, ended_until, published::Journals};
use crate::services::run::{Evaluator, invalid, metrics_of};

/// The aggregates of one page: one for each key, slice and metric. Each takes up to 2 KiB on its way.
const CELLS_MAX: usize = 8000;

/// The devices of one page.
const KEYS_MAX: usize = 16;

/// The slices of a first page. Later ones follow the number of aggregates.
const SLICES_AT_FIRST: i64 = 64;

/// The events before a page by which a counter judges its first steps.
const CONTEXT_EVENTS: usize = 16;

/// What a run has found for some keys and times.
struct Found {
    /// At least those that were asked for.
    times: Times,
    computed: Vec<Pane>,
    published: Vec<Published>,
    deleted: Vec<Summarized>,
    cells: usize,
}

/// A window that stops when it holds too much.
struct Limited {
    rerun: Rerun,
    cells_max: usize,
    /// The events that have come after the window's `lateness`.
    late: BTreeSet<(String, Timestamp)>,
}

impl Evaluator for Limited {
    fn events(&mut self, _: &str, batch: &Batch) {
        if self.late.is_empty() {
            return self.rerun.events(batch);
        }
        let mut counted = Batch::empty(batch.shape.clone());
        for run in batch.runs() {
            let device = batch.device(run);
            let rows = run.rows().filter(|row| !self.late.contains(&(device.to_owned(), batch.times[*row])));
            rows.for_each(|row| counted.push_row_of(batch, device, row));
        }
        self.rerun.events(&counted);
    }

    fn has_enough(&self, _: Timestamp) -> bool {
        self.rerun.cells() > self.cells_max
    }
}

impl Step<'_> {
    pub(super) async fn revise_panes(&mut self, spec: &Arc<WindowSpec>) -> Result<(), ApiError> {
        let journals = Journals::of(self.node, spec).await?;
        // The sessions of several devices would overlap each other without end.
        let keys_max = if spec.is_session() { 1 } else { KEYS_MAX };
        let mut length = Span(spec.slice_length().0.saturating_mul(SLICES_AT_FIRST)).max(spec.length());
        loop {
            let mut others = self.ranges.clone();
            let Some((keys, times)) = others.take_group(keys_max) else { return Ok(()) };
            let ended = ended_until(self.node, spec);
            let mut rest = times.until(ended);
            if spec.by == GroupBy::Device && keys == [ALL_KEYS] {
                self.run().devices().await?.iter().for_each(|device| others.add(device, times));
                self.ranges = others;
                continue;
            }
            if let Some(later) = times.after(ended) {
                self.defer(spec, &keys, later);
            }
            let mut outcome = Ok(());
            while let Some(left) = rest {
                match self.revise_page(&journals, spec, &keys, left, &mut length).await {
                    Ok(done) => rest = left.after(done),
                    Err(error) => outcome = Err(error),
                }
                if outcome.is_err() || !self.has_time() {
                    break;
                }
            }
            for (key, left) in keys.iter().filter_map(|key| Some((key, rest?))) {
                others.add(key, left);
            }
            self.ranges = others;
            if outcome.is_err() || !self.has_time() {
                return outcome;
            }
        }
    }

    /// Leaves panes that have not ended to a later step.
    fn defer(&mut self, spec: &WindowSpec, keys: &[String], times: Times) {
        let end = match spec.is_session() {
            true => times.first.saturating_add(spec.length()).min(times.last),
            false => spec.ends_of(Times::at(times.first.saturating_sub(Span(1)))).first,
        };
        for key in keys.iter().filter(|_| end <= times.last) {
            self.marks.add(self.task.clone().waiting_for(end), key, times);
        }
    }

    /// Revises the first of some panes, and adapts the `length` of a page. Returns the time up to which all are done.
    async fn revise_page(
        &mut self,
        journals: &Journals<'_>,
        spec: &Arc<WindowSpec>,
        keys: &[String],
        left: Times,
        length: &mut Span,
    ) -> Result<Timestamp, ApiError> {
        let devices = if spec.by == GroupBy::Device { keys } else { &[] };
        loop {
            let page = Times::new(left.first, left.first.saturating_add(Span(length.0 - 1)).min(left.last));
            let claim = self.node.plane.site.revisions(|book| book.claim(&spec.name));
            self.spread_claims().await?;
            let read_at = self.node.plane.env.wall();
            let cells_max = if *length > spec.length() { CELLS_MAX } else { usize::MAX };
            let Some(mut found) = self.read(journals, spec, devices, page, cells_max).await? else {
                *length = Span(length.0 / 4).max(spec.length());
                continue;
            };
            if found.cells < CELLS_MAX / 4 && page.last < left.last {
                *length = Span(length.0.saturating_mul(if found.cells == 0 { 16 } else { 2 }));
            }
            let unfinished = found.take_unfinished(ended_until(self.node, spec));
            let revised = window::revise(spec, found.computed, &found.published, read_at);
            let wholes = revised.panes.iter().filter(|pane| pane.is_whole()).map(|pane| spec.times_of(pane));
            if let Some(ends) =
                wholes.reduce(Times::covering).filter(|ends| claim.is_none_or(|claim| claim.covering(*ends) != claim))
            {
                self.claim(spec, ends.covering(page)).await?;
                continue;
            }
            for pane in unfinished {
                // A session that goes on is read again when it has become twice as long.
                let end = pane.end.saturating_add(pane.end.since(pane.start));
                self.marks.add(self.task.clone().waiting_for(end), key_of(spec, &pane), spec.times_of(&pane));
            }
            revised.redefined.iter().for_each(|pane| self.keep(spec, pane, Reason::Redefined));
            self.publish(journals, spec, revised.panes, &found.deleted).await?;
            return Ok(found.times.last);
        }
    }

    /// `None` when that takes more than `cells_max` aggregates.
    async fn read(
        &self,
        journals: &Journals<'_>,
        spec: &Arc<WindowSpec>,
        devices: &[String],
        mut times: Times,
        mut cells_max: usize,
    ) -> Result<Option<Found>, ApiError> {
        let mut margin = spec.length();
        loop {
            let range = match spec.is_session() {
                true => times.first.saturating_sub(margin)..times.last.saturating_add(margin),
                false => spec.start_of(times.first)..times.last.max(spec.start_of(times.first)),
            };
            let mut run = self.run();
            run.metrics = metrics_of(spec);
            run.is_local = !window::of_site(spec) && self.node.plane.site.view().has_peers;
            let all_times = Times::new(range.start, range.end);
            let late = if spec.lateness.is_some() { journals.late_events(all_times).await? } else { BTreeSet::new() };
            let mut limited = Limited { rerun: self.rerun(spec, devices, all_times).await?, cells_max, late };
            for device in devices.iter().filter(|_| spec.counts_on()) {
                run.before(device, range.start, CONTEXT_EVENTS)
                    .await?
                    .iter()
                    .for_each(|batch| limited.events("", batch));
            }
            let Limited { rerun, .. } = run.feed(limited, devices, range).await?;
            let cells = rerun.cells();
            if cells > cells_max {
                return Ok(None);
            }
            let Some(published) = journals.panes(devices, times, cells_max).await? else { return Ok(None) };
            let mut computed =
                self.node.plane.env.unblock(move || rerun.finish()).await.ok_or(ApiError::Unavailable)?;
            computed.retain(|pane| spec.times_of(pane).overlaps(times));
            let shown = published.iter().filter_map(Published::shown).filter(|pane| !pane.is_retraction());
            let hull = computed.iter().chain(shown).map(|pane| spec.times_of(pane)).fold(times, Times::covering);
            if hull == times {
                let cells = cells.max(published.len());
                return Ok(Some(Found { times, computed, published, deleted: run.summarized, cells }));
            }
            // A session reaches beyond the page.
            times = hull;
            margin = Span(margin.0.saturating_mul(4)).max(hull.last.since(hull.first));
            cells_max = usize::MAX;
        }
    }

    /// A fresh copy of the window, with the keys that devices had at these times.
    async fn rerun(&self, spec: &Arc<WindowSpec>, devices: &[String], times: Times) -> Result<Rerun, ApiError> {
        let plane = &self.node.plane;
        let all = plane.site.revisions(|book| book.assigned(&spec.name, spec.fingerprint()));
        let mut assigned: BTreeMap<Timestamp, Assignments> = BTreeMap::new();
        let mut names = Vec::new();
        if all.keys().any(|since| *since > times.first) {
            for (since, changes) in all.into_iter().filter(|(since, _)| *since <= times.last) {
                assigned.entry(since.max(times.first)).or_default().extend(changes);
            }
            names = if devices.is_empty() { self.run().devices().await? } else { devices.to_vec() };
        }
        Rerun::new(spec, &plane.settings.now().plant.now(), &assigned, &names).map_err(invalid)
    }

    /// Publishes panes, unless some of their events are deleted.
    async fn publish(
        &mut self,
        journals: &Journals<'_>,
        spec: &WindowSpec,
        mut panes: Vec<Pane>,
        deleted: &[Summarized],
    ) -> Result<(), ApiError> {
        let deleted_until = if panes.iter().any(Pane::is_whole) { journals.deleted_until().await? } else { None };
        let lacks_events = |pane: &mut Pane| {
            let overlaps =
                |range: &Summarized| pane.start.as_millis() <= range.end && range.start < pane.end.as_millis();
            // Without aggregates of deleted events, only an earlier revision shows that there were some.
            let had_events = pane.revision > 0 && deleted_until.is_some_and(|until| pane.start < until);
            pane.is_whole() && (had_events || deleted.iter().any(overlaps))
        };
        for pane in Vec::from_iter(panes.extract_if(.., lacks_events)) {
            self.keep(spec, &pane, Reason::EventsDeleted);
            self.marks.add(self.task.with(Work::OverdueParts), key_of(spec, &pane), spec.times_of(&pane));
        }
        self.mark_rules(spec, &panes);
        self.store(panes).await
    }

    pub(super) async fn store(&self, mut panes: Vec<Pane>) -> Result<(), ApiError> {
        let forgotten = self.node.plane.site.rows.corrections().own().forgotten().clone();
        panes.retain(|pane| !forgotten.by_time().covers_pane(pane));
        self.node.plane.merge(panes).await.then_some(()).ok_or(ApiError::Unavailable)
    }

    fn keep(&mut self, spec: &WindowSpec, pane: &Pane, reason: Reason) {
        self.marks.add(self.task.with(Work::Kept(reason)), key_of(spec, pane), spec.times_of(pane));
    }

    /// Marks the rules on the window whose limits these panes pass.
    fn mark_rules(&mut self, spec: &WindowSpec, panes: &[Pane]) {
        for rule in self.node.plane.settings.now().rules.iter().filter(|rule| rule.finds_late_episodes()) {
            let Condition::Window { window, metric, aggregate, op, value, .. } = &rule.when else { continue };
            let raises = |pane: &&Pane| pane.aggregate(metric, aggregate).is_some_and(|found| op.holds(found, *value));
            for pane in panes.iter().filter(|pane| *window == spec.name && pane.is_whole()).filter(raises) {
                let task = Task { node: self.task.node, ..Task::new(Target::Rule(rule.name.clone()), Work::Events) };
                self.marks.add(task, key_of(spec, pane), Times::at(pane.end));
            }
        }
    }
}

impl Found {
    /// Removes the sessions that may go on, and what first answers say about them so far.
    fn take_unfinished(&mut self, ended: Timestamp) -> Vec<Pane> {
        self.published.retain(|known| known.shown().is_some_and(|pane| pane.end <= ended));
        self.computed.extract_if(.., |pane| pane.end > ended).collect()
    }
}

/// The key by which a mark names a pane.
pub(super) fn key_of<'a>(spec: &WindowSpec, pane: &'a Pane) -> &'a str {
    if spec.by == GroupBy::Device { &pane.key } else { ALL_KEYS }
}
