//! Which streams a stored batch concerns, and which of their first answers it can make wrong.
//!
//! A first answer reads its other inputs `bound` after its event's commit. So it is right if those were at most that late, and
//! if its event was not ahead of the clock. Everything else leaves a mark.

use super::{GRACE, Stream, Streams};
use crate::{
    batch::Batch,
    description::placeholders,
    plant::Plant,
    revision::{ALL_KEYS, Marks, Task, Times, Work},
    schema::Pattern,
    time::{Span, Timestamp},
};

/// The part of a `bound` that is left for the commit, and for differences between the clocks of nodes.
const SLACK_MAX: Span = Span::from_millis(500);

impl Stream {
    /// Whether a batch has events for which a stream with `into` gives first answers.
    pub fn has_sources_in(&self, plant: &Plant, batch: &Batch) -> bool {
        self.concerns(batch) && batch.runs().iter().any(|run| self.reads(plant, batch.device(run)))
    }

    /// Whether the first answers for a batch wait for `bound`, and read the history.
    pub fn needs_history(&self, batch: &Batch) -> bool {
        !self.spec.join.is_empty() || self.has_partial(batch, 0..batch.rows())
    }

    /// Marks the results of all events of a batch.
    pub fn mark_all(&self, plant: &Plant, batch: &Batch, work: Work, out: &mut Marks) {
        for run in batch.runs().iter().filter(|run| self.concerns(batch) && self.reads(plant, batch.device(run))) {
            let (first, last) = batch.times_of(run);
            out.add(Task::of_stream(&self.name, work), batch.device(run), Times::new(first, last));
        }
    }

    /// Marks what is wrong or hidden because a batch, which is stored now, is late or early.
    pub fn mark_untimely(&self, plant: &Plant, batch: &Batch, now: Timestamp, out: &mut Marks) {
        let slack = SLACK_MAX.min(Span(self.bound().0 / 2));
        let awaited_since = now.saturating_sub(self.bound()).saturating_add(slack);
        // A revision hides the first answers in its range.
        let unrevised_since = awaited_since.saturating_sub(GRACE).saturating_add(SLACK_MAX);
        let ahead_from = now.saturating_add(slack);
        let (earliest, latest) = batch.time_range();
        if earliest >= awaited_since && latest <= ahead_from {
            return;
        }
        let joined = self.joined_patterns(batch);
        for run in batch.runs() {
            let device = batch.device(run);
            let (first, last) = batch.times_of(run);
            let times = Times::new(first, last);
            if let Some(late) = times.until(awaited_since)
                && joined.iter().any(|pattern| pattern.matches(device))
            {
                out.add(Task::of_stream(&self.name, Work::Joined), device, late);
            }
            if !self.concerns(batch) || !self.reads(plant, device) {
                continue;
            }
            let is_partial = self.has_partial(batch, run.rows());
            let work = match () {
                () if is_partial && first < awaited_since => Work::Events,
                () if self.holds_values() && first < awaited_since => Work::Suspected,
                () if first < unrevised_since => Work::Check,
                () if last > ahead_from && (is_partial || !self.spec.join.is_empty()) => Work::Check,
                () => continue,
            };
            out.add(Task::of_stream(&self.name, work), device, times);
        }
    }

    /// The joined devices of which a batch can have inputs.
    fn joined_patterns(&self, batch: &Batch) -> Vec<Pattern> {
        let is_read = |join: &usize| {
            self.joined_inputs().any(|(of, metric)| of == *join && batch.shape.position(metric).is_some())
        };
        let joins = self.spec.join.values().enumerate().filter(|(join, _)| is_read(join));
        joins.map(|(_, name)| Pattern::new(&placeholders::pattern_of(name))).collect()
    }

    /// Whether a device may be one that it joins.
    pub fn may_join(&self, device: &str) -> bool {
        self.spec.join.values().any(|name| Pattern::new(&placeholders::pattern_of(name)).matches(device))
    }
}

impl Streams {
    /// Marks the results of the streams over a window, because it has published panes with these ends.
    pub fn mark_panes(&self, window: &str, ends: Times, out: &mut Marks) {
        let times = Times::new(Stream::time_of_pane(ends.first), Stream::time_of_pane(ends.last));
        for stream in self.producers().filter(|stream| stream.spec.from.window.as_deref() == Some(window)) {
            out.add(Task::of_stream(&stream.name, Work::Parts), ALL_KEYS, times);
        }
    }
}
