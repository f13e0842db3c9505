//! A value for every time, which changes at some times.

use std::{collections::BTreeMap, ops::Range};

use serde::{Deserialize, Serialize};

/// Each value holds from its time on. Before the first one the default holds.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Periods<T>(Vec<(i64, T)>);

/// The same while corrections are applied to it.
#[derive(Debug, Default)]
pub(super) struct Draft<T>(BTreeMap<i64, T>);

impl<T> Default for Periods<T> {
    fn default() -> Periods<T> {
        Periods(Vec::new())
    }
}

impl<T> Periods<T> {
    /// The period of a time, with its value unless that is the default.
    pub fn at(&self, time: i64) -> (Range<i64>, Option<&T>) {
        let after = self.0.partition_point(|(start, _)| *start <= time);
        let own = after.checked_sub(1).map(|at| &self.0[at]);
        let end = self.0.get(after).map_or(i64::MAX, |(start, _)| *start);
        (own.map_or(i64::MIN, |(start, _)| *start)..end, own.map(|(_, value)| value))
    }

    pub fn iter(&self) -> impl Iterator<Item = (Range<i64>, &T)> {
        let ends = self.0.iter().skip(1).map(|(start, _)| *start).chain([i64::MAX]);
        self.0.iter().zip(ends).map(|((start, value), end)| (*start..end, value))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Neighbors with equal results become one period.
    pub fn map<U: PartialEq>(&self, of: impl Fn(&T) -> U) -> Periods<U> {
        let mut all = Vec::from_iter(self.0.iter().map(|(start, value)| (*start, of(value))));
        all.dedup_by(|later, earlier| later.1 == earlier.1);
        Periods(all)
    }
}

impl<T: Clone + Default> Periods<T> {
    /// The same with another value in some ranges.
    pub fn with(&self, ranges: impl Iterator<Item = Range<i64>>, value: &T) -> Periods<T> {
        let mut draft = Draft(self.0.iter().cloned().collect());
        ranges.for_each(|range| draft.change(range, |known| known.clone_from(value)));
        draft.finish()
    }
}

impl<T: Clone + Default> Draft<T> {
    pub fn change(&mut self, range: Range<i64>, change: impl Fn(&mut T)) {
        for border in [range.start, range.end] {
            let before = self.0.range(..=border).next_back().map(|(_, value)| value.clone());
            self.0.insert(border, before.unwrap_or_default());
        }
        self.0.range_mut(range).for_each(|(_, value)| change(value));
    }

    pub fn finish(self) -> Periods<T> {
        Periods(self.0.into_iter().collect())
    }
}
