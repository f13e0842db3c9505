//! Aggregates that need the readings of a device in order, steps of a calendar, and values for empty steps.
//!
//! All are functions of the results of ordinary queries. So a node, a site and a cloud compute the same digits, and
//! peers need not know them.

mod cell;
mod fill;
mod fold;
mod grid;
#[cfg(test)]
mod tests;
mod total;

use std::str::FromStr;

use millpond_core::{
    signal::{Datum, Doubts},
    time::{Span, Timestamp},
    value::Quality,
};

pub use self::{
    cell::STATES_MAX,
    fill::Fill,
    fold::{Fold, Folded},
    grid::{Grid, Length, Origin, round_step},
    total::Total,
};
use crate::{Json, QueryAggregate};

/// The start of a step, and its value.
pub type Point = (Timestamp, Json);

/// The memory of a point in a list that grows, without what its value has allocated.
pub const POINT_BYTES: usize = 2 * size_of::<Point>();

/// How far the value of a step can be trusted.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Certainty {
    /// The share of its time that is neither missing nor assumed.
    pub known: f64,
    pub doubts: Doubts,
}

/// The steps of a range, and how their values are computed.
#[derive(Clone, Debug)]
pub struct Steps {
    pub grid: Grid,
    pub start: Timestamp,
    pub end: Timestamp,
    pub statistic: Statistic,
    pub interpolation: Interpolation,
    /// How long a reading holds, in place of what its meaning says.
    pub gap_max: Option<Span>,
    /// The last reading of a device holds until this time.
    pub now: Timestamp,
}

/// Any aggregate of a step.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Statistic {
    /// Journals compute these of numbers. A [`Fold`] computes the count, the first and the last of text.
    Plain(QueryAggregate),
    TimeMean,
    /// Value × seconds.
    Integral,
    /// Seconds, by value.
    TimeInState,
    /// The value that holds when the step begins.
    AtStart,
    Changes,
    Increase,
    /// Of a sample, as in windows.
    Stddev,
    /// From 0 to 1.
    Quantile(f64),
}

/// The value between two readings.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Interpolation {
    #[default]
    Previous,
    Linear,
}

impl Certainty {
    /// The known share with four digits. Only a whole step has 1.
    pub fn shown(&self) -> f64 {
        (self.known * 1e4 + 1e-9).floor() / 1e4
    }
}

impl Steps {
    /// The number of steps in the range, with or without readings.
    pub fn count(&self) -> u64 {
        self.grid.count(self.start, self.end)
    }

    /// Start and end of the step that contains a time. The first step begins with the range.
    pub fn around(&self, time: Timestamp) -> (Timestamp, Timestamp) {
        let (begin, end) = self.grid.around(time);
        (begin.max(self.start), end)
    }

    fn bridges(&self, earlier: Timestamp, later: Timestamp) -> bool {
        self.gap_max.is_none_or(|gap| later <= earlier.saturating_add(gap))
    }
}

impl Statistic {
    /// Whether it uses the time between readings, so that steps without a reading have a value too.
    pub fn is_over_time(self) -> bool {
        matches!(self, Self::TimeMean | Self::Integral | Self::TimeInState | Self::AtStart)
    }

    /// Whether it compares each reading with the last one that was not bad.
    pub fn compares(self) -> bool {
        matches!(self, Self::Changes | Self::Increase)
    }

    /// Whether it says which share of a step is known.
    pub fn covers_time(self) -> bool {
        self.is_over_time() || self == Self::Increase
    }

    fn counts(self, value: &Datum) -> bool {
        value.number().is_some() || self.accepts_text()
    }

    /// Whether a step with one reading has the value of that reading.
    pub fn is_level(self) -> bool {
        use QueryAggregate::{First, Last, Max, Mean, Min};
        matches!(self, Self::Plain(Min | Max | Mean | First | Last) | Self::Quantile(_))
    }

    /// Whether it has a value for text.
    pub fn accepts_text(self) -> bool {
        use QueryAggregate::{Count, First, Last};
        matches!(self, Self::Plain(Count | First | Last) | Self::TimeInState | Self::AtStart | Self::Changes)
    }

    /// The value of a reading, which may be marked with its quality; `None` when it does not count.
    pub fn usable(self, mut value: Json) -> Option<Json> {
        let is_bad = unmark(&mut value) == Quality::Bad;
        (!is_bad && (number_of(&value).is_some() || value.is_string() && self.accepts_text())).then_some(value)
    }
}

impl FromStr for Statistic {
    type Err = &'static str;

    fn from_str(name: &str) -> Result<Statistic, &'static str> {
        Ok(match name {
            "count" => Self::Plain(QueryAggregate::Count),
            "sum" => Self::Plain(QueryAggregate::Sum),
            "min" => Self::Plain(QueryAggregate::Min),
            "max" => Self::Plain(QueryAggregate::Max),
            "mean" | "avg" => Self::Plain(QueryAggregate::Mean),
            "first" => Self::Plain(QueryAggregate::First),
            "last" => Self::Plain(QueryAggregate::Last),
            "time_mean" => Self::TimeMean,
            "integral" => Self::Integral,
            "time_in_state" => Self::TimeInState,
            "at_start" => Self::AtStart,
            "changes" => Self::Changes,
            "increase" => Self::Increase,
            "stddev" => Self::Stddev,
            "median" => Self::Quantile(0.5),
            _ => {
                let percent = name.strip_prefix('p').and_then(|percent| percent.parse::<f64>().ok());
                let percent = percent.filter(|percent| (0.0..=100.0).contains(percent)).ok_or(
                    "expected count, sum, min, max, mean, first, last, time_mean, integral, time_in_state, at_start, \
                     changes, increase, stddev, median, or a percentile from p0 to p100",
                )?;
                Self::Quantile(percent / 100.0)
            }
        })
    }
}

/// Removes the mark of [`Query::marks_quality`](crate::Query::marks_quality) from a single value.
#[inline]
pub fn unmark(value: &mut Json) -> Quality {
    if !value.is_object() {
        return Quality::Good;
    }
    let quality = if value["quality"] == Quality::Uncertain.name() { Quality::Uncertain } else { Quality::Bad };
    *value = value["value"].take();
    quality
}

/// Booleans are 0 and 1, as in windows.
pub fn number_of(value: &Json) -> Option<f64> {
    value.as_f64().or_else(|| value.as_bool().map(f64::from))
}

/// The time of a point in a response, to the nearest microsecond. Its epoch milliseconds are not more precise.
pub fn time_of(ms: f64) -> Timestamp {
    let microseconds = (ms.fract() * 1e3).round() as i64;
    Timestamp((ms as i64).saturating_mul(1_000_000).saturating_add(microseconds * 1000))
}

/// The reverse of [`time_of`].
pub fn ms_of(time: Timestamp) -> f64 {
    crate::epoch_ms(time)
}

/// The value at a time on the line through two points.
fn on_line(from: (Timestamp, f64), to: (Timestamp, f64), time: Timestamp) -> f64 {
    from.1 + (to.1 - from.1) * (time.0.abs_diff(from.0.0) as f64 / to.0.0.abs_diff(from.0.0) as f64)
}
