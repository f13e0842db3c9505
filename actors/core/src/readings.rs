//! What a search of stored events finds. Journals and the cloud's archive produce these types, and queries consume them.

mod aggregate;
mod names;
mod trail;

use std::ops::Range;

pub use self::{
    aggregate::{Aggregate, Part, Repeats, add_exactly},
    names::NameRange,
    trail::{Tail, Trail},
};
use crate::{
    marks::Marks,
    signal::Sample,
    time::Timestamp,
    value::{Quality, Value},
};

/// Takes what a search finds. That may include other devices and times than those that it needs.
pub trait Sink {
    /// The times that are still needed, in ns. The range may shrink, and an empty one ends the search.
    fn range(&self) -> Range<i64>;

    /// The ranges of whole hours in which corrections need single readings, in order. Where these are deleted, it needs
    /// all parts of the aggregates.
    fn uneven(&self) -> &[Range<i64>] {
        &[]
    }

    fn run(&mut self, _: &Run<'_>) {}

    /// In order of time. Each belongs to the step that has the time in `first`.
    fn aggregates(&mut self, _device: &str, _: &[Aggregate]) {}

    /// What remains of deleted readings. Those of one series and time are in order.
    fn remains(&mut self, _device: &str, _: Sample) {}

    /// Numbers in aggregates had a unit, from the first of these times to the last.
    fn unit(&mut self, _device: &str, _unit: &str, _times: (i64, i64)) {}

    fn event(&mut self, _: &Event<'_>) {}
}

/// Readings of one series.
#[derive(Clone, Copy, Debug)]
pub struct Run<'a> {
    pub device: &'a str,
    pub metric: &'a str,
    /// Empty when it is unknown.
    pub unit: &'a str,
    /// In ns and ascending. Equal ones are in order of arrival.
    pub times: &'a [i64],
    pub values: Values<'a>,
    /// Empty when none has any. They may lack the time that was sent.
    pub marks: &'a [Marks],
    /// Of equal times in different runs, the one with the lower order arrived first, or else the one that comes first.
    pub order: u64,
}

#[derive(Clone, Copy, Debug)]
pub enum Values<'a> {
    F64(&'a [f64]),
    I64(&'a [i64]),
    Any(&'a [Value<'a>]),
}

impl<'a> Run<'a> {
    #[inline]
    pub fn value(&self, row: usize) -> Value<'a> {
        match self.values {
            Values::F64(values) => Value::F64(values[row]),
            Values::I64(values) => Value::I64(values[row]),
            Values::Any(values) => values[row],
        }
    }

    #[inline]
    pub fn quality_of(&self, row: usize) -> Quality {
        self.marks_of(row).quality()
    }

    #[inline]
    pub fn marks_of(&self, row: usize) -> Marks {
        self.marks.get(row).copied().unwrap_or_default()
    }

    /// The value, if it counts in aggregates.
    #[inline]
    pub fn number(&self, row: usize) -> Option<f64> {
        let number = match self.values {
            Values::F64(values) => values[row],
            Values::I64(values) => values[row] as f64,
            Values::Any(values) => values[row].as_f64()?,
        };
        (!number.is_nan() && self.quality_of(row) != Quality::Bad).then_some(number)
    }

    #[inline]
    #[must_use]
    pub fn slice(&self, rows: Range<usize>) -> Run<'a> {
        let values = match self.values {
            Values::F64(values) => Values::F64(&values[rows.clone()]),
            Values::I64(values) => Values::I64(&values[rows.clone()]),
            Values::Any(values) => Values::Any(&values[rows.clone()]),
        };
        Run { times: &self.times[rows.clone()], values, marks: self.marks.get(rows).unwrap_or_default(), ..*self }
    }

    #[inline]
    #[must_use]
    pub fn within(&self, range: &Range<i64>) -> Run<'a> {
        if self.times.first() >= Some(&range.start) && self.times.last() < Some(&range.end) {
            return *self;
        }
        let start = self.times.partition_point(|time| *time < range.start);
        self.slice(start..start + self.times[start..].partition_point(|time| *time < range.end))
    }
}

#[derive(Clone, Copy, Debug)]
pub struct Event<'a> {
    pub device: &'a str,
    pub time: Timestamp,
    /// The device's own sequence number.
    pub seq: Option<u64>,
    pub marks: Marks,
    /// Its metrics, by name.
    pub cells: &'a [(&'a str, Value<'a>)],
    /// As in a [`Run`].
    pub order: u64,
}

impl<'a> Event<'a> {
    pub fn cells(&self) -> impl Iterator<Item = (&'a str, Value<'a>)> + use<'a> {
        self.cells.iter().copied()
    }
}
