//! Remembers which events of a device were accepted.

use super::Sender;
use crate::time::Timestamp;

/// Accepted sequence numbers, as ranges: a device that leaves no gaps has one range.
///
/// At most [`RANGES_MAX`] ranges are stored. When there are more, the lowest is forgotten, and its numbers would be
/// accepted again. An event may then be stored twice, but none is lost.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Seen {
    /// The highest range; empty when `low > high`.
    low: u64,
    high: u64,
    more: Option<Box<More>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct More {
    /// The lower ranges, ascending, with gaps between them.
    lower: Vec<(u64, u64)>,
    previous: Option<Generation>,
}

/// The numbers accepted before the device restarted its numbering. The newest event time separates its events from
/// later ones.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Generation {
    pub(super) until: i64,
    pub(super) seen: Seen,
}

pub(super) const RANGES_MAX: usize = 16;

impl Default for Seen {
    fn default() -> Seen {
        Seen { low: 1, high: 0, more: None }
    }
}

impl Seen {
    /// Ranges in ascending order, as [`ranges`](Self::ranges) gives them.
    pub(super) fn of(ranges: &[(u64, u64)], previous: Option<Generation>) -> Seen {
        let (&(low, high), lower) = ranges.split_last().unwrap_or((&(1, 0), &[]));
        let more =
            (!lower.is_empty() || previous.is_some()).then(|| Box::new(More { lower: lower.to_vec(), previous }));
        Seen { low, high, more }
    }

    pub(super) fn ranges(&self) -> Vec<(u64, u64)> {
        let mut ranges = self.more.as_ref().map(|more| more.lower.clone()).unwrap_or_default();
        ranges.extend((!self.is_empty()).then_some((self.low, self.high)));
        ranges
    }

    pub(super) fn previous(&self) -> Option<&Generation> {
        self.more.as_ref()?.previous.as_ref()
    }

    /// The earlier generation that an event of this time belongs to, if it is not the present one.
    pub(super) fn previous_of(&mut self, time: i64) -> Option<&mut Seen> {
        let previous = self.more.as_mut()?.previous.as_mut()?;
        (time <= previous.until).then_some(&mut previous.seen)
    }

    pub(super) fn contains(&self, seq: u64) -> bool {
        (self.low <= seq && seq <= self.high)
            || self.more.as_ref().is_some_and(|more| more.lower.iter().any(|&(low, high)| low <= seq && seq <= high))
    }

    /// Whether the range with this number may have been forgotten. `time` is that of its event.
    pub(super) fn may_have_forgotten(&self, seq: u64, time: i64) -> bool {
        let seen = self.previous().filter(|previous| time <= previous.until).map_or(self, |previous| &previous.seen);
        // Ranges can have been joined since then.
        seen.more.as_ref().is_some_and(|more| more.lower.len() >= RANGES_MAX / 2 && seq < more.lower[0].0)
    }

    /// Accepts `first..=last` when they follow the highest number without a gap, or are the first.
    #[inline]
    pub(super) fn extend(&mut self, first: u64, last: u64) -> bool {
        if self.is_empty() {
            (self.low, self.high) = (first, last);
            return true;
        }
        let next = self.high.checked_add(1) == Some(first);
        if next {
            self.high = last;
        }
        next
    }

    pub(super) fn insert(&mut self, seq: u64) {
        if self.contains(seq) || self.extend(seq, seq) {
            return;
        }
        let mut ranges = self.ranges();
        let at = ranges.partition_point(|&(_, high)| high < seq);
        let joins_before = at > 0 && ranges[at - 1].1 + 1 == seq;
        let joins_after = ranges.get(at).is_some_and(|&(low, _)| seq + 1 == low);
        match (joins_before, joins_after) {
            (true, true) => {
                ranges[at - 1].1 = ranges[at].1;
                ranges.remove(at);
            }
            (true, false) => ranges[at - 1].1 = seq,
            (false, true) => ranges[at].0 = seq,
            (false, false) => ranges.insert(at, (seq, seq)),
        }
        self.replace(ranges);
    }

    pub(super) fn remove(&mut self, seq: u64) {
        let mut ranges = self.ranges();
        let Some(at) = ranges.iter().position(|&(low, high)| low <= seq && seq <= high) else { return };
        let (low, high) = ranges.remove(at);
        if seq < high {
            ranges.insert(at, (seq + 1, high));
        }
        if low < seq {
            ranges.insert(at, (low, seq - 1));
        }
        self.replace(ranges);
    }

    /// The device restarts its numbering at `seq`; `until` is its newest event time so far.
    pub(super) fn restart(&mut self, seq: u64, until: i64) {
        let mut before = std::mem::replace(self, Seen { low: seq, high: seq, more: None });
        if let Some(more) = &mut before.more {
            more.previous = None;
        }
        self.more = Some(Box::new(More { lower: Vec::new(), previous: Some(Generation { until, seen: before }) }));
    }

    fn is_empty(&self) -> bool {
        self.low > self.high
    }

    fn replace(&mut self, mut ranges: Vec<(u64, u64)>) {
        if ranges.len() > RANGES_MAX {
            ranges.remove(0);
        }
        (self.low, self.high) = ranges.pop().unwrap_or((1, 0));
        match &mut self.more {
            Some(more) => more.lower = ranges,
            None if ranges.is_empty() => {}
            None => self.more = Some(Box::new(More { lower: ranges, previous: None })),
        }
        if self.more.as_ref().is_some_and(|more| **more == More::default()) {
            self.more = None;
        }
    }
}

/// Content hashes of the last [`RING_MAX`] events of a device that have no other identity. Grows as needed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Ring {
    keys: Vec<u64>,
    /// The position of the next key once the ring is full.
    next: u32,
    /// Number of the newest keys that came from `sender`.
    own: u32,
    sender: Option<Sender>,
    /// One bit for each key: its sender has received the acknowledgement.
    settled: u64,
    times: Times,
}

pub(super) const RING_MAX: usize = 64;

/// Upper limits for the times of a device's events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Times {
    newest: Timestamp,
    /// Of the events that have left the ring, or will before the next mark.
    forgotten: Timestamp,
    /// `newest` at the last mark, and the number of events since. A mark is set after every half of a ring.
    mark: Timestamp,
    since_mark: usize,
    /// Of the events of earlier senders that may be resent.
    unsettled: Timestamp,
}

impl Default for Times {
    fn default() -> Times {
        let never = Timestamp::MIN;
        Times { newest: never, forgotten: never, mark: never, since_mark: 0, unsettled: never }
    }
}

impl Ring {
    /// `keys` are ordered from the oldest to the newest. No event of the device is later than `newest`.
    pub(super) fn of(keys: Vec<u64>, newest: Timestamp) -> Ring {
        let forgotten = if keys.len() >= RING_MAX / 2 { newest } else { Timestamp::MIN };
        let times = Times { newest, forgotten, mark: newest, ..Times::default() };
        Ring { keys: keys.into_iter().take(RING_MAX).collect(), times, ..Ring::default() }
    }

    /// Notes the time of the event whose key was just pushed.
    pub(super) fn timed(&mut self, time: Timestamp) {
        let times = &mut self.times;
        times.newest = times.newest.max(time);
        times.since_mark += 1;
        if times.since_mark == RING_MAX / 2 {
            times.forgotten = times.mark;
            times.mark = times.newest;
            times.since_mark = 0;
        }
    }

    /// Whether an event may be the resend of one that has left the ring. The ring must be turned to its sender.
    pub(super) fn may_have_forgotten(&self, key: u64, time: Timestamp, sender: Option<&Sender>) -> bool {
        time <= self.times.forgotten
            && (sender.is_none() || time <= self.times.unsettled)
            && !self.contains(key, usize::MAX)
    }

    pub(super) fn keys(&self) -> Vec<u64> {
        let (new, old) = self.keys.split_at(self.next as usize);
        [old, new].concat()
    }

    /// Whether `key` is among the newest `last` keys.
    pub(super) fn contains(&self, key: u64, last: usize) -> bool {
        if last >= self.keys.len() {
            self.keys.contains(&key)
        } else {
            self.newest(0, last).any(|at| self.keys[at] == key)
        }
    }

    /// The same, but only for keys that came from another sender and may be resent.
    pub(super) fn contains_unsettled(&mut self, key: u64, last: usize, sender: &Sender) -> bool {
        self.turn_to(sender);
        let mut newest = self.newest(self.own as usize, last);
        newest.any(|at| self.keys[at] == key && self.settled & (1 << at) == 0)
    }

    /// Keys that are added from now on come from `sender`.
    pub(super) fn turn_to(&mut self, sender: &Sender) {
        if self.sender.as_ref() == Some(sender) {
            return;
        }
        if self.sender.as_ref().is_some_and(Sender::is_settled) {
            self.settled |= self.newest(0, self.own as usize).fold(0, |all, at| all | 1 << at);
        } else {
            self.times.unsettled = self.times.newest;
        }
        (self.sender, self.own) = (Some(sender.clone()), 0);
    }

    /// Positions of the newest `last` keys, without the newest `skipped` of them.
    fn newest(&self, skipped: usize, last: usize) -> impl Iterator<Item = usize> + use<> {
        let (len, next) = (self.keys.len(), self.next as usize);
        (skipped..last.min(len)).map(move |back| (next + 2 * len - 1 - back) % len)
    }

    /// Adds a key. Returns the one that it replaced, for [`pop`](Self::pop).
    pub(super) fn push(&mut self, key: u64) -> Option<u64> {
        self.own = (self.own + 1).min(RING_MAX as u32);
        if self.keys.len() < RING_MAX {
            self.keys.push(key);
            return None;
        }
        self.settled &= !(1 << self.next);
        let lost = std::mem::replace(&mut self.keys[self.next as usize], key);
        self.next = (self.next + 1) % RING_MAX as u32;
        Some(lost)
    }

    /// Removes the newest key, and restores the one that it had replaced.
    pub(super) fn pop(&mut self, lost: Option<u64>) {
        self.own = self.own.saturating_sub(1);
        match lost {
            None => {
                self.keys.pop();
                self.settled &= !(1 << self.keys.len());
            }
            Some(lost) => {
                self.next = (self.next + RING_MAX as u32 - 1) % RING_MAX as u32;
                self.keys[self.next as usize] = lost;
            }
        }
    }

    /// Forgets one key at any position.
    pub(super) fn forget(&mut self, key: u64) {
        let mut keys = self.keys();
        if let Some(at) = keys.iter().rposition(|&known| known == key) {
            keys.remove(at);
            *self = Ring { keys, times: self.times, ..Ring::default() };
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeSet, VecDeque};

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_lowest_of_too_many_ranges_is_forgotten() {
        let mut seen = Seen::default();
        (0..20).for_each(|n| seen.insert(n * 10));
        assert_eq!(seen.ranges().len(), RANGES_MAX);
        assert!(!seen.contains(30) && seen.contains(40) && seen.contains(190));
    }

    #[test]
    fn a_key_may_come_again_when_its_sender_was_lost() {
        let [lost, settled, now] = [(); 3].map(|()| Sender::default());
        let mut ring = Ring::default();
        let bring = |ring: &mut Ring, sender: &Sender, keys: std::ops::Range<u64>| {
            ring.turn_to(sender);
            keys.for_each(|key| {
                ring.push(key);
            });
        };
        bring(&mut ring, &lost, 0..RING_MAX as u64);
        bring(&mut ring, &settled, 100..110);
        settled.settle();
        bring(&mut ring, &now, 200..203);
        let mut may_come = |key| ring.contains_unsettled(key, usize::MAX, &now);
        assert!(may_come(13) && may_come(63));
        assert!(!may_come(12), "it was forgotten");
        assert!(!may_come(100) && !may_come(109), "its sender has the acknowledgement");
        assert!(!may_come(200) && !may_come(202), "its sender has gone on");
        assert!(!ring.contains_unsettled(50, 20, &now) && ring.contains_unsettled(60, 20, &now));
        assert!(ring.contains_unsettled(200, usize::MAX, &lost));
        assert!(ring.contains(100, usize::MAX));
    }

    #[test]
    fn the_ends_of_the_numbers_are_no_trap() {
        let mut seen = Seen::default();
        seen.insert(u64::MAX);
        seen.insert(0);
        seen.insert(u64::MAX - 1);
        assert_eq!(seen.ranges(), [(0, 0), (u64::MAX - 1, u64::MAX)]);
        assert!(!seen.extend(0, 5));
        seen.remove(u64::MAX);
        seen.remove(0);
        assert_eq!(seen.ranges(), [(u64::MAX - 1, u64::MAX - 1)]);
    }

    proptest! {
        #[test]
        fn ranges_are_a_set(steps in prop::collection::vec((0u64..24, prop::bool::weighted(0.7)), 0..200)) {
            let (mut seen, mut model) = (Seen::default(), BTreeSet::new());
            for (seq, insert) in steps {
                let before = seen.clone();
                if insert {
                    seen.insert(seq);
                    if model.insert(seq) {
                        let mut back = seen.clone();
                        back.remove(seq);
                        prop_assert_eq!(back, before, "removing undoes inserting");
                    }
                } else {
                    seen.remove(seq);
                    model.remove(&seq);
                }
                let all = seen.ranges().into_iter().flat_map(|(low, high)| low..=high).collect();
                prop_assert_eq!(&model, &all);
                prop_assert!((0..24).all(|seq| seen.contains(seq) == model.contains(&seq)));
            }
        }

        #[test]
        fn the_ring_holds_the_last_keys(keys in prop::collection::vec(0u64..100, 0..200), last in 0usize..70, pops in 0usize..20) {
            let (mut ring, mut model) = (Ring::default(), VecDeque::new());
            let mut lost = Vec::new();
            for &key in &keys {
                lost.push(ring.push(key));
                model.push_back(key);
            }
            for _ in 0..pops.min(keys.len()) {
                ring.pop(lost.pop().unwrap());
                model.pop_back();
            }
            let kept: Vec<u64> = model.iter().rev().take(RING_MAX).rev().copied().collect();
            prop_assert!(ring.keys().ends_with(&kept) || kept.ends_with(&ring.keys()));
            let newest: Vec<u64> = kept.iter().rev().take(last).copied().collect();
            if pops == 0 {
                prop_assert!((0..100).all(|key| ring.contains(key, last) == newest.contains(&key)));
            }
        }
    }
}
