//! What corrections do to a counter besides changing its readings.

use std::ops::Range;

use crate::time::{Span, Timestamp};

/// Those of one series, at any time.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Adjustments {
    pub added: Vec<Added>,
    /// They do not overlap.
    pub scaled: Vec<(Range<Timestamp>, Scale)>,
}

/// An amount that a counter has counted besides its readings. Like a reading, it closes the time before it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Added {
    pub time: Timestamp,
    pub amount: f64,
}

/// Each reading has become its value × `factor` + `offset`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Scale {
    pub factor: f64,
    pub offset: f64,
}

impl Adjustments {
    pub fn extend(&mut self, more: Adjustments) {
        self.added.extend(more.added);
        self.scaled.extend(more.scaled);
    }

    /// The other functions need this order.
    #[must_use]
    pub fn sorted(&self) -> Adjustments {
        let mut all = self.clone();
        all.added.sort_by_key(|added| added.time);
        all.scaled.sort_by_key(|(range, _)| range.start);
        all
    }

    /// Whether an amount is added in the millisecond of a time.
    pub fn has_amount_at(&self, time: Timestamp) -> bool {
        self.added.binary_search_by_key(&time.as_millis(), |added| added.time.as_millis()).is_ok()
    }

    pub fn scale_at(&self, time: Timestamp) -> Scale {
        let begun = &self.scaled[..self.scaled.partition_point(|(range, _)| range.start <= time)];
        let found = begun.last().filter(|(range, _)| time < range.end);
        found.map_or(Scale { factor: 1.0, offset: 0.0 }, |(_, scale)| *scale)
    }
}

impl Added {
    /// The last instant of the time in which it counts.
    pub fn counts_at(&self) -> Timestamp {
        self.time.saturating_sub(Span(1))
    }
}

impl Scale {
    /// The reading as it was sent.
    pub fn undo(self, value: f64) -> f64 {
        (value - self.offset) / self.factor
    }
}
