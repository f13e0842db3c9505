//! Lets a reader follow a series: it gets the samples after a time, and learns whether the earlier ones have changed.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use crate::{
    signal::Sample,
    time::{Span, Timestamp},
};

/// A reader that falls further behind reads the journal again.
const SAMPLES_MAX: usize = 512;
/// Samples stay for so long after one reader has seen them, because readers on other nodes may need them.
const KEPT: Span = Span::from_secs(30);

/// The latest samples of one series in one journal.
#[derive(Debug)]
pub struct Trail {
    /// It has all samples after this time.
    since: Timestamp,
    /// A number of its own, plus one for each sample that has arrived for the time up to `since`.
    digest: u64,
    samples: VecDeque<Sample>,
}

/// What the trails of some journals have after a time.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Tail {
    /// It has all samples after this time.
    pub since: Timestamp,
    digest: u64,
    /// Each in order of time.
    pub journals: Vec<Vec<Sample>>,
}

impl Trail {
    /// `newest` is the latest time in the series so far. No other trail may have a `salt` near this one.
    pub fn new(newest: Timestamp, salt: u64) -> Trail {
        Trail { since: newest, digest: salt, samples: VecDeque::new() }
    }

    pub fn add(&mut self, sample: Sample) {
        if sample.time <= self.since {
            self.digest = self.digest.wrapping_add(1);
            return;
        }
        self.samples.insert(self.count_until(sample.time), sample);
        if self.samples.len() > SAMPLES_MAX {
            self.forget_until(self.samples[0].time);
        }
    }

    pub fn after(&mut self, time: Timestamp) -> Tail {
        if let Some(last) = self.count_until(time.saturating_sub(KEPT)).checked_sub(1) {
            self.forget_until(self.samples[last].time);
        }
        let seen = self.count_until(time);
        Tail {
            since: self.since.max(time),
            digest: self.digest.wrapping_add(seen as u64),
            journals: vec![self.samples.range(seen..).cloned().collect()],
        }
    }

    pub fn bytes(&self) -> usize {
        self.samples.capacity() * size_of::<Sample>() + self.samples.iter().map(Sample::allocated_bytes).sum::<usize>()
    }

    fn count_until(&self, time: Timestamp) -> usize {
        self.samples.partition_point(|sample| sample.time <= time)
    }

    fn forget_until(&mut self, time: Timestamp) {
        let count = self.count_until(time);
        self.samples.drain(..count);
        self.digest = self.digest.wrapping_add(count as u64);
        self.since = time;
    }
}

impl Tail {
    pub fn join(&mut self, more: Tail) {
        self.since = self.since.max(more.since);
        self.digest = self.digest.wrapping_add(more.digest);
        self.journals.extend(more.journals);
    }

    /// As long as it stays the same, so do the samples up to that time. `None` before `since`.
    pub fn digest_at(&self, time: Timestamp) -> Option<u64> {
        let count = self.journals.iter().flatten().filter(|sample| sample.time <= time).count();
        (self.since <= time).then_some(self.digest.wrapping_add(count as u64))
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    proptest! {
        #[test]
        fn the_digest_changes_exactly_when_an_earlier_sample_arrives(
            rounds in vec((vec(-40..40i64, 0..400), -20..20i64), 1..12),
        ) {
            let mut trail = Trail::new(Timestamp(0), u64::MAX - 3);
            let mut all = Vec::new();
            for ((offsets, lag), round) in rounds.into_iter().zip(0..) {
                let second = |offset: i64| Timestamp::from_millis((round * 20 + offset) * 1000);
                let seen = second(lag);
                let before = trail.after(seen).digest_at(seen);
                let arrived = Vec::from_iter(offsets.into_iter().map(|offset| Sample::of_number(second(offset), offset as f64)));
                arrived.iter().for_each(|sample| trail.add(sample.clone()));
                let tail = trail.after(seen);
                if let Some((before, after)) = before.zip(tail.digest_at(seen)) {
                    prop_assert_eq!(before != after, arrived.iter().any(|sample| sample.time <= seen));
                }
                all.extend(arrived);
                all.sort_by_key(|sample| sample.time);
                prop_assert_eq!(&tail.journals[0][..], &all[all.partition_point(|sample| sample.time <= tail.since)..]);
            }
        }
    }
}
