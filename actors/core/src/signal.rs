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
//! | [`Counter`], with its `judge` | what a glitch, a wrap, a restart, a dip, a replacement and a jump count |
//! | [`context_length`] | which readings beside a range a reader needs |
//! | [`Step::share`] | on which side of a border an amount counts |
//! | [`Outline`] | what a part of a counter must keep, so that it can be merged with others |
//! | [`Digest`] | what a rollup keeps of an hour of a series |
//! | [`Doubts`] | what a figure says when the readings cannot tell |
//!
//! Invariants, which `tests` checks with the plants of [`generator`]:
//! 1. A figure is within one percent of the truth, lies within its doubts, or is not fully known. Only a fault that looks
//!    like a possible step is excused.
//! 2. A counter that never falls counts its last reading minus its first one, within a declared limit.
//! 3. A return to the old course cancels what lay between.
//! 4. Clean signals have no doubts, unless restarts lose one percent of a figure.
//! 5. A figure does not depend on the range that is asked for, and the figures of periods add up to that of the whole.
//! 6. Any order and division of the readings gives the same total, or a doubt.
//! 7. Correcting the faults restores the figures of the clean signal, and undoing restores the former ones.

mod cadence;
mod context;
mod counter;
mod digest;
mod doubt;
pub mod generator;
mod judge;
mod latest;
mod outline;
mod pace;
mod sample;
mod stays;
mod step;
#[cfg(test)]
mod tests;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use self::{
    context::{CONTEXT_LEVELS, Edge, context_length},
    counter::{Counter, LastReading},
    digest::Digest,
    doubt::{Doubt, Doubts, Reason},
    latest::{Latest, Turn},
    outline::Outline,
    sample::{Datum, Remains, Sample, Total, is_outage, unit_hash},
    stays::{Stay, Stays},
    step::{Share, Shortfall, Step},
};
use crate::time::{Span, Timestamp};

/// A value is known for at least this time, unless its meaning has a shorter `gap_max`.
pub const KNOWN_MIN: Span = Span::from_secs(300);
/// So many intervals or rises show what is usual.
pub const SAMPLES: usize = 5;
/// From this share of a figure on, a possible error is marked.
pub const NOTICEABLE: f64 = 0.01;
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
    /// The node recognizes what its falls are.
    Counter,
    /// It never restarts.
    LifetimeCounter,
    /// It begins at 0 again, for example with each shift or order.
    ResettingCounter,
    /// It also runs backward, and its falls are subtracted.
    NetCounter,
    /// It counts by falling, and is set to a higher value now and then.
    DownCounter,
    /// Each reading is what was made or used since the one before.
    Amount,
    /// Each reading is what was made or used until the next one.
    AmountAtStart,
}

/// How much a counter can rise in a second.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RateLimit {
    #[default]
    Unknown,
    /// From the cycle of a machine, which may be too long. So it drops only what is unusual too.
    Expected(f64),
    Declared(f64),
}

/// What a reader makes of samples. It decides which remains of deleted events serve it best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Purpose {
    Stays,
    Steps,
    /// Earlier versions do not know it, so it crosses no link.
    Amounts,
}

impl Kind {
    pub fn is_amount(self) -> bool {
        matches!(self, Kind::Amount | Kind::AmountAtStart)
    }

    /// Whether it is a counter or an amount.
    pub fn counts(self) -> bool {
        !matches!(self, Kind::Measurement | Kind::State)
    }
}

impl Meaning {
    pub fn is_amount_at(&self, time: Timestamp) -> bool {
        let is_earlier = self.since.is_some_and(|since| time < since);
        self.kind.is_some_and(|kind| kind.counts() && kind.is_amount() != is_earlier)
    }

    /// After this time without a reading, a gap begins.
    fn known_for(&self, usual_interval: Option<Span>) -> Span {
        let guessed = usual_interval.map_or(KNOWN_MIN, |usual| Span(usual.0.saturating_mul(KNOWN_INTERVALS)));
        self.gap_max.unwrap_or(guessed.max(KNOWN_MIN))
    }
}

/// The lower one of two middle values, so that an outlier is never the usual value.
fn median<T: Copy + PartialOrd>(values: impl Iterator<Item = T>) -> Option<T> {
    let mut values: smallvec::SmallVec<T, { 2 * SAMPLES }> = values.collect();
    values.sort_unstable_by(|a, b| a.partial_cmp(b).unwrap_or(std::cmp::Ordering::Equal));
    values.get(values.len().checked_sub(1)? / 2).copied()
}
