//! What is known of some numbers of a series.

use crate::{
    signal::{Remains, Sample},
    time::Timestamp,
};

/// The aggregates of at least one number; times in ns. NaN and bad readings do not count. `count` and `sum` are
/// those of the measured numbers, and the other fields include repeats.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Aggregate {
    pub count: u64,
    pub sum: f64,
    /// What `sum` lacks because of rounding.
    pub lost: f64,
    pub min: f64,
    pub max: f64,
    pub first: (i64, f64),
    pub last: (i64, f64),
    pub repeats: Repeats,
}

/// The [repeats](crate::marks::Marks::is_repeat) among some numbers. They count in the mean.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Repeats {
    pub count: u64,
    pub sum: f64,
}

/// The part of an [`Aggregate`] that a search needs. A sum comes with its count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    Count,
    Sum,
    Min,
    Max,
    First,
    Last,
}

impl Aggregate {
    /// What remains of readings that add up: the first one, and the last one with the sum of the others.
    pub fn amounts(&self) -> Vec<Sample> {
        let since = Timestamp(self.first.0);
        let last = Sample::of_number(Timestamp(self.last.0), self.last.1);
        if self.first.0 == self.last.0 {
            return vec![Sample::of_number(since, self.sum + self.lost).with(Remains::Reading)];
        }
        let intervals = u32::try_from(self.count_with_repeats().saturating_sub(1)).unwrap_or(u32::MAX);
        // The first number may be a repeat.
        let first = if self.repeats.count == 0 { self.first.1 } else { 0.0 };
        let rest = Remains::Sum { since, sum: self.sum - first + self.lost, intervals };
        vec![Sample::of_number(since, first).with(Remains::Reading), last.with(rest)]
    }

    #[inline]
    pub fn of(time: i64, value: f64) -> Aggregate {
        Aggregate { count: 1, sum: value, repeats: Repeats::default(), ..Aggregate::of_repeat(time, value) }
    }

    #[inline]
    pub fn of_repeat(time: i64, value: f64) -> Aggregate {
        let repeats = Repeats { count: 1, sum: value };
        let only = (time, value);
        Aggregate { count: 0, sum: 0.0, lost: 0.0, min: value, max: value, first: only, last: only, repeats }
    }

    pub fn count_with_repeats(&self) -> u64 {
        self.count.saturating_add(self.repeats.count)
    }

    /// Its first and its last number, in place of all.
    pub fn samples(&self) -> Vec<Sample> {
        let since = Timestamp(self.first.0);
        let count = self.count_with_repeats();
        let between = if count <= 2 {
            Remains::Reading
        } else {
            let has_only_risen = self.min == self.first.1 && self.max == self.last.1;
            Remains::Mean { since, mean: (self.sum + self.lost + self.repeats.sum) / count as f64, has_only_risen }
        };
        let mut samples = vec![Sample::of_number(since, self.first.1).with(Remains::Reading)];
        if count > 1 {
            samples.push(Sample::of_number(Timestamp(self.last.0), self.last.1).with(between));
        }
        samples
    }

    /// Adds numbers that arrived later.
    #[inline]
    pub fn merge(&mut self, more: &Aggregate) {
        self.count = self.count.saturating_add(more.count);
        self.lost += more.lost + add_exactly(&mut self.sum, more.sum);
        self.repeats.count = self.repeats.count.saturating_add(more.repeats.count);
        self.repeats.sum += more.repeats.sum;
        self.min = self.min.min(more.min);
        self.max = self.max.max(more.max);
        if more.first.0 < self.first.0 {
            self.first = more.first;
        }
        if more.last.0 >= self.last.0 {
            self.last = more.last;
        }
    }
}

/// Adds to a sum, and returns the rounding error (Knuth's TwoSum). A sum and its errors have about 30 digits together.
/// Numbers that fit into these give the same total in any order.
#[inline(always)]
pub fn add_exactly(sum: &mut f64, more: f64) -> f64 {
    let before = *sum;
    *sum += more;
    let part = *sum - before;
    (before - (*sum - part)) + (more - part)
}
