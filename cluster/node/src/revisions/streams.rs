//! Finds the results of a stream that a change of its inputs reaches.

use std::{collections::BTreeSet, sync::Arc};

use millpond_actors::site::revisions;
use millpond_core::{
    correction::revised::Slot,
    plant::Plant,
    revision::{ALL_KEYS, Ranges, Row, Target, Task, Times, Work},
    stream::{GRACE, Stream},
    time::{Span, Timestamp},
};
use millpond_query::{ApiError, Query, historian::time_of, read::Pages};

use super::Step;
use crate::{services::Combined, streams::inputs};

/// Results that were revised so often follow a device that is always late. Those that it has yet to reach wait for it.
const RESTLESS_FROM: u32 = 2;

impl Step<'_> {
    pub(super) async fn follow_stream(&mut self, stream: &Arc<Stream>) -> Result<(), ApiError> {
        let settings = self.node.plane.settings.now();
        let plant = settings.plant.now();
        if plant.streams.has_cycle(stream, &settings.windows) {
            self.ranges = Ranges::default();
        }
        if matches!(self.task.work, Work::Events | Work::Suspected | Work::Check | Work::Parts) {
            self.claim_first_answers(&plant.streams.with_readers(stream, &settings.windows)).await?;
        }
        match self.task.work {
            Work::Kept(_) => Ok(()),
            Work::Events | Work::Values | Work::Suspected | Work::Joined => self.find_results(stream, &plant).await,
            _ => self.revise_results(stream, &plant).await,
        }
    }

    /// Turns a change of some devices' history into marks for the streams that read them.
    pub(super) fn mark_streams(&mut self, plant: &Plant) {
        for stream in plant.streams.all() {
            // An exclusion or a new name changes no value within an event.
            if stream.is_inline() && self.task.work == Work::Events {
                continue;
            }
            let valid_from = self.valid_from(stream);
            for (key, times) in self.ranges.iter() {
                // Only a correction asks whether earlier results are still right.
                let times = if self.task.work == Work::Values { Some(times) } else { from(times, valid_from) };
                let Some(times) = times else { continue };
                for device in self.names_of(key) {
                    if stream.reads(plant, &device) || key == ALL_KEYS && stream.spec.from.window.is_none() {
                        let work = if self.task.work == Work::Past { Work::Past } else { Work::Values };
                        self.marks.add(Task::of_stream(&stream.name, work), &device, times);
                    }
                    if stream.may_join(&device) {
                        self.marks.add(Task::of_stream(&stream.name, Work::Joined), &device, times);
                    }
                }
            }
        }
    }

    /// Runs compute no results before this time, unless the definition has made those that are there.
    pub(super) fn valid_from(&self, stream: &Stream) -> Timestamp {
        let dated = self.node.plane.site.revisions(|book| book.valid_from(stream));
        dated.unwrap_or_else(|| self.node.plane.env.wall())
    }

    /// Notes that some streams have got events with these times, which can be older than they are.
    async fn claim_first_answers(&self, streams: &[&Stream]) -> Result<(), ApiError> {
        let Some(Times { first, .. }) = self.ranges.hull() else { return Ok(()) };
        let mut puts = Vec::new();
        for key in streams.iter().map(|stream| Target::Stream(stream.name.clone()).key()) {
            if self.node.plane.site.revisions(|book| book.claim(&key)).is_none_or(|known| first < known.first) {
                puts.extend(revisions::put_of(&Row::Claim { window: key, ends: Times::at(first) }));
            }
        }
        if puts.is_empty() { Ok(()) } else { self.node.plane.store_rows(puts).await }
    }

    async fn find_results(&mut self, stream: &Arc<Stream>, plant: &Plant) -> Result<(), ApiError> {
        let is_joined = self.task.work == Work::Joined;
        let work = if self.task.work == Work::Suspected { Work::Check } else { Work::Results };
        let mut all = BTreeSet::new();
        if let Some(hull) = self.ranges.hull().filter(|_| is_joined) {
            all = inputs::sources_of(&mut self.run(), stream, plant, hull).await?;
        }
        let dated = self.node.plane.site.revisions(|book| book.looked_up(stream));
        let lookups = Vec::from_iter(all.iter().map(|source| (source, stream.lookups(plant, source, &dated))));
        while self.has_time() {
            let mut others = self.ranges.clone();
            let Some((mut keys, times)) = others.take_group(1) else { break };
            let device = keys.remove(0);
            let (sources, metrics): (Vec<&String>, BTreeSet<&str>) = if is_joined {
                let joining = lookups.iter().filter(|(_, of)| of.joined().any(|name| *name == device));
                (
                    joining.map(|(source, _)| *source).collect(),
                    stream.joined_inputs().map(|(_, metric)| metric).collect(),
                )
            } else {
                (vec![&device], stream.inputs().filter(|_| stream.holds_values() && device != ALL_KEYS).collect())
            };
            if !sources.is_empty() {
                let held_until = self.held_until(&device, &metrics, times.last).await?;
                for source in sources {
                    self.mark_results(stream, source, work, times, held_until);
                }
            }
            self.ranges = others;
        }
        Ok(())
    }

    /// A reading matters until the next one. `None` if that has yet to come.
    async fn held_until(
        &self,
        device: &str,
        metrics: &BTreeSet<&str>,
        last: Timestamp,
    ) -> Result<Option<Timestamp>, ApiError> {
        let mut until = last;
        for metric in metrics {
            let later = Query::of(device, metric, last.saturating_add(Span(1))..Timestamp::MAX);
            let next = self.node.query(Query { scope: self.run().scope, limit: 1, ..later }).await?.points;
            let Some((ms, _)) = next.first() else { return Ok(None) };
            until = until.max(time_of(*ms));
        }
        Ok(Some(until))
    }

    fn mark_results(&mut self, stream: &Stream, source: &str, work: Work, times: Times, held_until: Option<Timestamp>) {
        let now = self.node.plane.env.wall();
        let task = self.task.with(work);
        let reached = Times::new(times.first, held_until.unwrap_or(now).max(times.last));
        let generation = |metric: &str| {
            let books = self.node.plane.site.rows.corrections();
            books.own().revisions().generation(&stream.result_device(source), metric, Slot::of(times.last).plus(1))
        };
        let is_restless = stream.metrics().chain([""]).any(|metric| generation(metric) >= RESTLESS_FROM);
        let Some(rest) = reached.after(times.last).filter(|_| held_until.is_none() && is_restless) else {
            return self.marks.add(task, source, reached);
        };
        // Marks that wait for the same time are done together.
        let step = Span((now.since(times.last).0.unsigned_abs().next_power_of_two() / 4).max(1) as i64);
        let due = Timestamp(now.saturating_add(now.since(times.last)).0 / step.0 * step.0);
        self.marks.add(task.clone(), source, times);
        self.marks.add(task.waiting_for(due), source, rest);
    }
}

/// The part from a time on.
pub(super) fn from(times: Times, first: Timestamp) -> Option<Times> {
    times.within(Times::new(first, Timestamp::MAX))
}

/// The results up to this time have had their first answers, or the parts of their panes.
pub(super) fn ended_until(node: &Combined, stream: &Stream) -> Timestamp {
    let now = node.plane.env.wall();
    if stream.spec.from.window.is_none() {
        return now.saturating_sub(stream.bound() + GRACE);
    }
    let settings = node.plane.settings.now();
    let window = settings.windows.iter().find(|spec| Some(&spec.name) == stream.spec.from.window.as_ref());
    window.filter(|_| node.plane.site.view().has_peers).map_or(now, |spec| super::ended_until(node, spec))
}
