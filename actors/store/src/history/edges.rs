//! For long steps that no rollup fits. Hours that lie within one step come from rollups, and only the others, the *edges*,
//! from single values.

use std::ops::Range;

use millpond_core::readings::{Aggregate, Run, Sink};

use super::rollup::HOUR;

/// With shorter steps, most hours are edges.
pub(super) const STEP_MIN: i64 = 2 * HOUR;

pub(super) struct Edges {
    pub range: Range<i64>,
    /// Steps begin at multiples of it, or 1 ns later.
    pub step: i64,
}

impl Edges {
    /// Whether the times from the earliest to the latest touch an edge.
    pub fn touch(&self, (earliest, latest): (i64, i64)) -> bool {
        let start = earliest.saturating_sub(earliest.rem_euclid(HOUR));
        let last = latest.saturating_add(HOUR - 1 - latest.rem_euclid(HOUR));
        let has_border = start.saturating_sub(1).div_euclid(self.step) != last.div_euclid(self.step);
        has_border || start < self.range.start || last >= self.range.end
    }
}

/// Passes on the readings of edges, and the aggregates of other hours.
pub(super) struct Divided<'a> {
    pub edges: &'a Edges,
    pub sink: &'a mut dyn Sink,
}

impl Sink for Divided<'_> {
    fn range(&self) -> Range<i64> {
        self.sink.range()
    }

    fn run(&mut self, run: &Run<'_>) {
        let mut start = 0;
        while let Some(&time) = run.times.get(start) {
            let hour = time.div_euclid(HOUR);
            let end = start + run.times[start..].partition_point(|later| later.div_euclid(HOUR) == hour);
            if self.edges.touch((time, time)) {
                self.sink.run(&run.slice(start..end));
            }
            start = end;
        }
    }

    fn aggregates(&mut self, device: &str, all: &[Aggregate]) {
        let inside = all.split(|one| self.edges.touch((one.first.0, one.first.0)));
        inside.filter(|some| !some.is_empty()).for_each(|some| self.sink.aggregates(device, some));
    }

    fn unit(&mut self, device: &str, unit: &str, times: (i64, i64)) {
        self.sink.unit(device, unit, times);
    }
}
