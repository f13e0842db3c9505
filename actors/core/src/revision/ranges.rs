//! Ranges of time by key, in limited memory.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::time::{Span, Timestamp};

/// The key that stands for all others.
pub const ALL_KEYS: &str = "";

/// With more ranges of one key, the two nearest ones are joined.
const RANGES_MAX: usize = 8;

/// Ranges with a shorter gap are one.
const NEAR: Span = Span::from_secs(60);

/// A range of time with both its ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Times {
    pub first: Timestamp,
    pub last: Timestamp,
}

/// For each key some ranges, in order and apart. They cover all that was added, and may cover more.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Ranges(BTreeMap<String, Vec<Times>>);

impl Times {
    pub fn new(first: Timestamp, last: Timestamp) -> Times {
        Times { first, last }
    }

    pub fn at(time: Timestamp) -> Times {
        Times::new(time, time)
    }

    pub fn contains(self, time: Timestamp) -> bool {
        self.first <= time && time <= self.last
    }

    pub fn overlaps(self, other: Times) -> bool {
        self.first <= other.last && other.first <= self.last
    }

    /// The shortest range that has both.
    #[must_use]
    pub fn covering(self, other: Times) -> Times {
        Times::new(self.first.min(other.first), self.last.max(other.last))
    }

    /// The times that both have.
    pub fn within(self, other: Times) -> Option<Times> {
        self.overlaps(other).then(|| Times::new(self.first.max(other.first), self.last.min(other.last)))
    }

    /// The part up to a time.
    pub fn until(self, last: Timestamp) -> Option<Times> {
        self.within(Times::new(Timestamp::MIN, last))
    }

    /// The part after a time.
    pub fn after(self, time: Timestamp) -> Option<Times> {
        (time < self.last).then(|| Times::new(self.first.max(time.saturating_add(Span(1))), self.last))
    }
}

impl Ranges {
    pub fn add(&mut self, key: &str, times: Times) {
        let Some(ranges) = self.0.get_mut(key) else {
            self.0.insert(key.to_owned(), vec![times]);
            return;
        };
        ranges.insert(ranges.partition_point(|known| known.first <= times.first), times);
        ranges.dedup_by(|later, earlier| {
            let is_near = later.first <= earlier.last.saturating_add(NEAR);
            if is_near {
                *earlier = earlier.covering(*later);
            }
            is_near
        });
        if ranges.len() > RANGES_MAX
            && let Some(at) = (1..ranges.len()).min_by_key(|at| ranges[*at].first.since(ranges[at - 1].last))
        {
            let later = ranges.remove(at);
            ranges[at - 1] = ranges[at - 1].covering(later);
        }
    }

    pub fn extend(&mut self, more: &Ranges) {
        for (key, times) in more.iter() {
            self.add(key, times);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = (&str, Times)> {
        self.0.iter().flat_map(|(key, ranges)| ranges.iter().map(move |times| (key.as_str(), *times)))
    }

    pub fn keys(&self) -> impl ExactSizeIterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// The shortest range that has those of all keys.
    pub fn hull(&self) -> Option<Times> {
        self.iter().map(|(_, times)| times).reduce(Times::covering)
    }

    pub fn overlaps(&self, key: &str, times: Times) -> bool {
        let mut ranges = [key, ALL_KEYS].into_iter().filter_map(|key| self.0.get(key)).flatten();
        ranges.any(|known| known.overlaps(times))
    }

    /// Removes the earliest range of the first key, and those of further keys that overlap it. Returns their keys, and
    /// the range that has them all. [`ALL_KEYS`] comes alone.
    pub fn take_group(&mut self, keys_max: usize) -> Option<(Vec<String>, Times)> {
        let (first_key, first) = self.iter().next()?;
        let keys_max = if first_key == ALL_KEYS { 1 } else { keys_max };
        let mut keys = Vec::new();
        let mut hull = first;
        for (key, ranges) in self.0.iter_mut().take(keys_max) {
            if let Some(at) = ranges.iter().position(|times| times.overlaps(first)) {
                hull = hull.covering(ranges.remove(at));
                keys.push(key.clone());
            }
        }
        for key in &keys {
            if self.0.get(key).is_some_and(Vec::is_empty) {
                self.0.remove(key);
            }
        }
        Some((keys, hull))
    }

    pub(super) fn split(self, keys_max: usize) -> Vec<Ranges> {
        let mut parts: Vec<Ranges> = Vec::new();
        for (at, (key, ranges)) in self.0.into_iter().enumerate() {
            if at % keys_max == 0 {
                parts.push(Ranges::default());
            }
            parts[at / keys_max].0.insert(key, ranges);
        }
        parts
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    fn minutes(first: i64, length: i64) -> Times {
        Times::new(Timestamp::from_millis(first * 60_000), Timestamp::from_millis((first + length) * 60_000))
    }

    proptest! {
        #[test]
        fn the_groups_cover_all_that_was_added(added in vec((0..4u8, 0..1000i64, 0..9i64), 0..80)) {
            let mut ranges = Ranges::default();
            for (key, first, length) in &added {
                ranges.add(&key.to_string(), minutes(*first, *length));
            }
            prop_assert!(ranges.iter().count() <= 4 * RANGES_MAX);
            let groups = Vec::from_iter(std::iter::from_fn(|| ranges.take_group(3)));
            for (key, first, length) in added {
                let times = minutes(first, length);
                let has_it = |(keys, hull): &(Vec<String>, Times)| keys.contains(&key.to_string()) && hull.covering(times) == *hull;
                prop_assert!(groups.iter().any(has_it));
            }
        }
    }

    #[test]
    fn ranges_that_are_far_apart_stay_apart() {
        let mut ranges = Ranges::default();
        ranges.add("press", minutes(0, 1));
        ranges.add("press", minutes(600, 1));
        assert!(ranges.overlaps("press", minutes(600, 0)));
        assert!(!ranges.overlaps("press", minutes(300, 1)));
        assert!(!ranges.overlaps("saw", minutes(0, 1)));
    }
}
