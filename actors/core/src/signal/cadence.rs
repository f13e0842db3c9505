//! How often a metric is sent.

use std::collections::VecDeque;

use super::{KNOWN_MIN, Meaning, SAMPLES, median};
use crate::time::Span;

/// The last intervals between readings.
#[derive(Clone, Debug, Default)]
pub(super) struct Cadence(VecDeque<Interval>);

#[derive(Clone, Copy, Debug)]
struct Interval {
    length: Span,
    is_repeat: bool,
}

impl Cadence {
    pub fn add(&mut self, length: Span, is_repeat: bool) {
        if self.0.len() == SAMPLES {
            self.0.pop_front();
        }
        self.0.push_back(Interval { length, is_repeat });
    }

    /// Adds so many intervals in all of `length`. Each but the last has repeated the value.
    pub fn add_repeats(&mut self, length: Span, intervals: u32, ends_with_repeat: bool) {
        let each = Span(length.0 / i64::from(intervals.max(1)));
        for _ in 1..intervals.min(SAMPLES as u32) {
            self.add(each, true);
        }
        self.add(each, ends_with_repeat);
    }

    /// For how much of an interval the value at its start is known.
    pub fn known_of(&self, meaning: &Meaning, interval: Span) -> Span {
        if meaning.gap_max.is_none() && interval <= KNOWN_MIN {
            return interval;
        }
        meaning.known_for(median(self.0.iter().map(|interval| interval.length))).min(interval)
    }

    /// Whether the device sends the value also when it has not changed. One repetition may be that of a reconnect.
    pub fn is_periodic(&self) -> bool {
        self.0.iter().filter(|interval| interval.is_repeat).count() >= 2
    }
}
