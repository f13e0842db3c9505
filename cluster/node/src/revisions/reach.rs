//! Finds how far a change of history reaches: into which windows and rules, and into which of their panes.

use std::{collections::BTreeSet, sync::Arc};

use millpond_actors::{DataPlaneHandle, journal::read::unreadable, settings::Settings, site::revisions};
use millpond_core::{
    record::Class,
    revision::{ALL_KEYS, Ranges, Row, Target, Task, Times, Work},
    rule::Condition,
    time::{Span, Timestamp},
    window::{self, Assignments, GroupBy, WindowSpec},
};
use millpond_query::{ApiError, Query, historian::time_of, read::Pages};

use super::{Step, ended_until, published::Journals};

/// A counter judges a reading by so many that follow it.
const FOLLOWING_READINGS: usize = 3;

/// A row has the keys of so many devices.
const ASSIGNMENTS_PER_ROW: usize = 500;

/// How long a claim waits for the peers that are up.
const CLAIM_TIMEOUT: Span = Span::from_secs(4);

impl Step<'_> {
    /// Turns a change of some devices' history into marks for each window, rule and stream.
    pub(super) async fn fan_out(&mut self) -> Result<(), ApiError> {
        let settings = self.node.plane.settings.now();
        let view = self.node.plane.site.view();
        let plant = settings.plant.now();
        let is_read = |spec: &&WindowSpec| self.ranges.keys().any(|key| key == ALL_KEYS || spec.takes(&plant, key));
        for spec in Vec::from_iter(settings.windows.iter().filter(is_read)) {
            let spec = Arc::new(spec.clone());
            let ends = self.claimed_ends(&spec).await?;
            // A window gets no past by a correction. The claim still catches a first answer that is to come.
            let first = Journals::of(self.node, &spec).await?.first_start().await?;
            let first = first.unwrap_or_else(|| ended_until(self.node, &spec));
            let first = spec.since.map_or(first, |since| first.min(since.0));
            let mut nodes = vec![None];
            if !window::of_site(&spec) {
                nodes = view.live.iter().flatten().chain([&view.me]).copied().map(Some).collect();
            }
            for (key, times) in ends.iter().filter_map(|(key, times)| Some((key, times.after(first)?))) {
                for node in &nodes {
                    self.marks.add(Task { node: *node, ..Task::of_window(&spec.name, Work::Panes) }, key, times);
                }
            }
        }
        let rules = settings.rules.iter().filter(|rule| !matches!(rule.when, Condition::Window { .. }));
        let of_rules = match self.task.work {
            Work::Values => Some(Work::Values),
            Work::Results => Some(Work::Events),
            _ => None,
        };
        for (rule, work) in rules.filter(|rule| rule.finds_late_episodes()).filter_map(|rule| Some((rule, of_rules?))) {
            self.marks.add_ranges(Task::new(Target::Rule(rule.name.clone()), work), &self.ranges);
        }
        self.mark_streams(&plant);
        self.ranges = Ranges::default();
        Ok(())
    }

    /// Turns the times of events that a window has missed into the ends of its panes.
    pub(super) async fn find_panes(&mut self, spec: &WindowSpec) -> Result<(), ApiError> {
        let ends = self.claimed_ends(spec).await?;
        self.marks.add_ranges(self.task.with(Work::Panes), &ends);
        self.ranges = Ranges::default();
        Ok(())
    }

    /// Has all nodes that are up mark their further first answers with these ends.
    pub(super) async fn claim(&self, spec: &WindowSpec, ends: Times) -> Result<(), ApiError> {
        let plane = &self.node.plane;
        let claim = Row::Claim { window: spec.name.clone(), ends };
        plane.store_rows(Vec::from_iter(revisions::put_of(&claim))).await?;
        self.spread_claims().await
    }

    pub(super) async fn spread_claims(&self) -> Result<(), ApiError> {
        let site = &self.node.plane.site;
        let peers = site.view().live.as_ref().map_or(0, BTreeSet::len);
        let is_known = peers == 0 || site.rows.spread(peers, CLAIM_TIMEOUT).await;
        is_known.then_some(()).ok_or(ApiError::Unavailable)
    }

    /// The ends of the panes that the step's events concern, by the key of a mark. Those that are over get a claim.
    async fn claimed_ends(&self, spec: &WindowSpec) -> Result<Ranges, ApiError> {
        let mut ends = Ranges::default();
        for (device, times) in self.ranges.iter() {
            if spec.by != GroupBy::Device {
                ends.add(ALL_KEYS, spec.ends_of(times));
                continue;
            }
            for name in self.names_of(device) {
                let last =
                    if spec.counts_on() { self.counted_until(spec, &name, times.last).await? } else { times.last };
                ends.add(&name, spec.ends_of(Times::new(times.first, last)));
            }
        }
        if let Some(over) = ends.hull().and_then(|hull| hull.until(ended_until(self.node, spec))) {
            self.claim(spec, over).await?;
        }
        Ok(ends)
    }

    /// The names under which the readings of a device may appear.
    pub(super) fn names_of(&self, device: &str) -> BTreeSet<String> {
        let books = self.node.plane.site.rows.corrections();
        books
            .own()
            .about(device)
            .filter_map(|correction| correction.new_name())
            .chain([device])
            .map(str::to_owned)
            .collect()
    }

    /// A counter rises from one reading to the next. So a change reaches up to the readings that follow it, or to the present.
    async fn counted_until(&self, spec: &WindowSpec, device: &str, last: Timestamp) -> Result<Timestamp, ApiError> {
        let scope = self.run().scope;
        let after = last.saturating_add(Span(1));
        let mut metrics = BTreeSet::from_iter(spec.metrics.iter().cloned());
        if metrics.is_empty() {
            let newest =
                self.node.query(Query { scope: scope.clone(), end: after, ..Query::of_newest(device) }).await?;
            let sent = newest.points.iter().filter_map(|(_, event)| event["metrics"].as_object()).flatten();
            metrics.extend(sent.map(|(name, _)| name.clone()));
        }
        let mut until = last;
        for metric in metrics {
            let query = Query {
                scope: scope.clone(),
                limit: FOLLOWING_READINGS,
                ..Query::of(device, &metric, after..Timestamp::MAX)
            };
            let following = self.node.query(query).await?.points;
            until = following.last().map_or(until, |(ms, _)| until.max(time_of(*ms)));
        }
        Ok(until)
    }

    /// Ends the warnings about panes that retention has deleted.
    pub(super) async fn review_kept(&mut self, spec: &Arc<WindowSpec>) -> Result<(), ApiError> {
        let panes = self.node.plane.read(|own| Ok(*own.stats().map_err(unreadable)?.class(Class::Pane))).await?;
        if panes.dropped.iter().all(|dropped| dropped.records == 0) {
            return Ok(());
        }
        let first = Journals::of(self.node, spec).await?.first_start().await?.unwrap_or(Timestamp::MIN);
        let mut left = Ranges::default();
        self.ranges.iter().filter(|(_, times)| times.last > first).for_each(|(key, times)| left.add(key, times));
        self.ranges = left;
        Ok(())
    }
}

/// Notes from when on devices count for other keys, so that a run gives old events the keys of their time.
pub(super) async fn date_assignments(
    plane: &DataPlaneHandle,
    dated: &mut Option<Arc<Settings>>,
) -> Result<(), ApiError> {
    let settings = plane.settings.now();
    if dated.as_ref().is_some_and(|dated| Arc::ptr_eq(dated, &settings)) {
        return Ok(());
    }
    let mut puts = Vec::new();
    for spec in settings.windows.iter().filter(|spec| spec.needs_descriptions()) {
        let Some(roster) = &spec.roster else { continue };
        let definition = spec.fingerprint();
        let known = plane.site.revisions(|book| book.assigned(&spec.name, definition));
        let changes = Vec::from_iter(roster.changes_since(known.values()));
        let mut parts =
            Vec::from_iter(changes.chunks(ASSIGNMENTS_PER_ROW).map(|part| Assignments::from_iter(part.to_vec())));
        // The first keys hold for all the past.
        let since =
            known.keys().next_back().map_or(Timestamp::MIN, |last| plane.env.wall().max(last.saturating_add(Span(1))));
        if known.is_empty() && parts.is_empty() {
            parts.push(Assignments::new());
        }
        let rows =
            parts.into_iter().map(|devices| Row::Assigned { window: spec.name.clone(), definition, since, devices });
        puts.extend(rows.filter_map(|row| revisions::put_of(&row)));
    }
    plane.write_rows(puts).await?;
    *dated = Some(settings);
    Ok(())
}
