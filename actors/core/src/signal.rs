//! What the readings of a metric mean: how long a value holds, and how much a counter has counted.
//!
//! Events are stored as they were sent. Everything that computes a figure from them reads them through this module, so
//! that a query, a window and a report agree.
//!
//! | part | decides |
//! |---|---|
//! | [`Sample`] | the form of a reading, and of what [`Remains`] of deleted ones |
//! | [`Stays`] | for which time a value is known, assumed or missing |
//! | [`Latest`] | the last values for rules, computed metrics and models |
//! | [`Counter`] | what a glitch, a wrap, a restart, a dip, a replacement and a jump count |
//! | [`Step::share`] | on which side of a border an amount counts |
//! | [`Outline`] | what a part of a counter must keep, so that it can be merged with others |
//! | [`Digest`] | what a rollup keeps of an hour of a series |
//! | [`Doubts`] | what a figure says when the readings cannot tell |
//!
//! Invariants, which `tests` checks with the plants of [`generator`]:
//! 1. A figure equals the truth, lies within its doubts, or is not fully known. Only a step at each border and at each
//!    restart is excused, and a fault that looks like a possible step.
//! 2. Clean signals have no doubts, and a lone glitch changes nothing.
//! 3. Any order and division of the readings gives the same total, or a doubt.
//! 4. Correcting the faults restores the figures of the clean signal, and undoing restores the former ones.

mod cadence;
mod counter;
mod digest;
mod doubt;
pub mod generator;
mod latest;
mod outline;
mod sample;
mod stays;
#[cfg(test)]
mod tests;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use self::{
    counter::{CONTEXT_LEVELS, Counter, LastReading, RateLimit, Share, Step},
    digest::Digest,
    doubt::{Doubt, Doubts, Reason},
    latest::{Latest, Turn},
    outline::Outline,
    sample::{Datum, Remains, Sample, Total, unit_hash},
    stays::{Stay, Stays},
};
use crate::time::{Span, Timestamp};

/// A value is known for at least this time, unless its meaning has a shorter `gap_max`.
pub const KNOWN_MIN: Span = Span::from_secs(300);
/// So many intervals or rises show what is usual.
pub const SAMPLES: usize = 5;
/// Beyond [`KNOWN_MIN`], a value is known for so many of its usual intervals.
const KNOWN_INTERVALS: i64 = 3;

/// What a user has declared about a metric. The default needs no declaration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Meaning {
    /// Without it, text and booleans are states, and numbers are what their reader takes them for.
    pub kind: Option<Kind>,
    /// Before this time, an amount was a counter, and a counter an amount.
    pub since: Option<Timestamp>,
    /// A value ends after this time.
    pub gap_max: Option<Span>,
    pub rate_max: RateLimit,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "MetricKind")]
pub enum Kind {
    Measurement,
    State,
    Counter,
    /// Each reading is what was made or used since the one before.
    Amount,
}

/// What a reader makes of samples. It decides which remains of deleted events serve it best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Purpose {
    Stays,
    Steps,
    /// Earlier versions do not know it, so it crosses no link.
    Amounts,
}

impl Meaning {
    pub fn is_amount_at(&self, time: Timestamp) -> bool {
        let is_earlier = self.since.is_some_and(|since| time < since);
        self.kind == Some(if is_earlier { Kind::Counter } else { Kind::Amount })
    }

    /// After this time without a reading, a gap begins.
    fn known_for(&self, usual_interval: Option<Span>) -> Span {
        let guessed = usual_interval.map_or(KNOWN_MIN, |usual| Span(usual.0.saturating_mul(KNOWN_INTERVALS)));
        self.gap_max.unwrap_or(guessed.max(KNOWN_MIN))
    }
}

/// The lower one of two middle values, so that an outlier is never the usual value.
fn median<T: Copy + PartialOrd>(values: impl Iterator<Item = T>) -> Option<T> {
    let mut values: smallvec::SmallVec<[T; 2 * SAMPLES]> = values.collect();
    values.sort_unstable_by(|a, b| a.partial_cmp(b).unwrap_or(std::cmp::Ordering::Equal));
    values.get(values.len().checked_sub(1)? / 2).copied()
}
