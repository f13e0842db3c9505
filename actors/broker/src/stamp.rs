//! Names facts, and says which of them a node has seen.

use std::{cmp::Ordering, collections::BTreeMap, ops::Bound};

use millpond_core::{ids::Origin, time::Timestamp};
use serde::{Deserialize, Serialize};

use crate::small_map::SmallMap;

/// What one node writes between its start and its end. A restored disk thus reuses no stamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "(Origin, u32, u64)", into = "(Origin, u32, u64)")]
pub struct LogId {
    pub node: Origin,
    /// Random, and new when the disk is empty or known to be restored.
    pub lineage: u32,
    /// Greater than that of earlier logs of the lineage. 0 stands for all that versions up to 0.3 have done at the node.
    pub start: u64,
}

/// Identifies a fact. It is greater than the stamps of all facts that its writer had seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "(u64, LogId)", into = "(u64, LogId)")]
pub struct Stamp {
    /// Of a hybrid logical clock, in epoch nanoseconds.
    pub time: u64,
    pub log: LogId,
}

/// For each log, the time up to which its facts are covered.
///
/// An entry with the time [`RETIRED`] covers its log and all earlier ones of the lineage wholly, and replaces their entries.
/// So a vector does not grow with every start.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<(LogId, u64)>")]
pub struct Vector(Vec<(LogId, u64)>);

/// Values by stamp, which a [`Vector`] divides without a look at each.
#[derive(Clone, Debug)]
pub(crate) struct ByLog<T>(SmallMap<LogId, BTreeMap<u64, T>>);

pub(crate) type Stamps = ByLog<()>;

pub const RETIRED: u64 = u64::MAX;

/// The order of the fields. Every look at a vector needs it, and a number is compared faster than bytes.
impl Ord for LogId {
    fn cmp(&self, other: &LogId) -> Ordering {
        let key = |log: &LogId| (u128::from_be_bytes(log.node.0), log.lineage, log.start);
        key(self).cmp(&key(other))
    }
}

impl PartialOrd for LogId {
    fn partial_cmp(&self, other: &LogId) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl From<(Origin, u32, u64)> for LogId {
    fn from((node, lineage, start): (Origin, u32, u64)) -> LogId {
        LogId { node, lineage, start }
    }
}

impl From<LogId> for (Origin, u32, u64) {
    fn from(log: LogId) -> (Origin, u32, u64) {
        (log.node, log.lineage, log.start)
    }
}

impl From<(u64, LogId)> for Stamp {
    fn from((time, log): (u64, LogId)) -> Stamp {
        Stamp { time, log }
    }
}

impl From<Stamp> for (u64, LogId) {
    fn from(stamp: Stamp) -> (u64, LogId) {
        (stamp.time, stamp.log)
    }
}

impl From<Vec<(LogId, u64)>> for Vector {
    fn from(mut heads: Vec<(LogId, u64)>) -> Vector {
        heads.sort_unstable();
        let mut vector = Vector::default();
        heads.into_iter().for_each(|(log, time)| vector.raise(Stamp { time, log }));
        vector
    }
}

impl LogId {
    /// The log for a start. It follows the wall clock, so that it is new even on a disk that was restored unnoticed.
    pub fn next(node: Origin, lineage: u32, had: &Vector, wall: Timestamp, random: u32) -> LogId {
        let log = LogId { node, lineage, start: 0 };
        let earlier = had.heads().filter(|head| head.log.is_akin(log)).map(|head| head.log.start >> 24);
        let number = (earlier.max().unwrap_or(0) + 1).max(wall.0.max(0) as u64 / 1_000_000_000);
        LogId { start: number << 24 | u64::from(random >> 8), ..log }
    }

    pub(crate) fn is_akin(self, other: LogId) -> bool {
        self.node == other.node && self.lineage == other.lineage
    }
}

impl Stamp {
    /// For a connection or a retained message of an earlier version. No fact has such a stamp.
    pub const fn imported(time: u64, node: Origin) -> Stamp {
        Stamp { time, log: LogId { node, lineage: 0, start: 0 } }
    }

    pub(crate) fn is_imported(self) -> bool {
        self.log.start == 0
    }
}

impl Vector {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn covers(&self, stamp: Stamp) -> bool {
        self.of(stamp.log) >= stamp.time
    }

    pub fn includes(&self, other: &Vector) -> bool {
        other.heads().all(|head| self.covers(head))
    }

    pub(crate) fn of(&self, log: LogId) -> u64 {
        match self.position(log) {
            Ok(at) => self.0[at].1,
            Err(at) if self.0.get(at).is_some_and(|(next, time)| *time == RETIRED && next.is_akin(log)) => RETIRED,
            Err(_) => 0,
        }
    }

    pub fn heads(&self) -> impl Iterator<Item = Stamp> {
        self.0.iter().map(|&(log, time)| Stamp { time, log })
    }

    pub(crate) fn raise(&mut self, stamp: Stamp) {
        match self.position(stamp.log) {
            Ok(at) => self.0[at].1 = self.0[at].1.max(stamp.time),
            Err(_) if self.covers(stamp) => return,
            Err(at) => self.0.insert(at, (stamp.log, stamp.time)),
        }
        if stamp.time == RETIRED {
            self.0.retain(|(log, _)| !log.is_akin(stamp.log) || *log >= stamp.log);
        }
    }

    /// If its log is retired, the vector no longer covers the other retired ones of that lineage either.
    pub(crate) fn stop_before(&mut self, stamp: Stamp) {
        if self.of(stamp.log) == RETIRED {
            self.0.retain(|(log, time)| !log.is_akin(stamp.log) || *time != RETIRED);
            self.raise(stamp);
        }
        if let Ok(at) = self.position(stamp.log) {
            self.0[at].1 = self.0[at].1.min(stamp.time.saturating_sub(1));
        }
    }

    pub(crate) fn retain(&mut self, keeps: impl Fn(LogId) -> bool) {
        self.0.retain(|(log, _)| keeps(*log));
    }

    /// Covers what either covers.
    pub(crate) fn join(&mut self, other: &Vector) {
        other.heads().for_each(|head| self.raise(head));
    }

    /// Covers what both cover.
    pub(crate) fn meet(&mut self, other: &Vector) {
        let logs = self.0.iter().chain(&other.0).map(|(log, _)| *log);
        let mut both = Vector::default();
        logs.for_each(|log| both.raise(Stamp { time: self.of(log).min(other.of(log)), log }));
        *self = both;
    }

    fn position(&self, log: LogId) -> Result<usize, usize> {
        // Vectors are short, and the log is usually there.
        let found = self.0.iter().position(|(other, _)| other.start == log.start && *other == log);
        found.ok_or_else(|| self.0.partition_point(|(other, _)| *other < log))
    }
}

impl<T> ByLog<T> {
    pub fn len(&self) -> usize {
        self.0.values().map(BTreeMap::len).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn get(&self, stamp: Stamp) -> Option<&T> {
        self.0.get(&stamp.log)?.get(&stamp.time)
    }

    pub fn get_mut(&mut self, stamp: Stamp) -> Option<&mut T> {
        self.0.get_mut(&stamp.log)?.get_mut(&stamp.time)
    }

    pub fn contains(&self, stamp: Stamp) -> bool {
        self.get(stamp).is_some()
    }

    pub fn insert(&mut self, stamp: Stamp, value: T) {
        self.0.entry(&stamp.log, || stamp.log).insert(stamp.time, value);
    }

    pub fn remove(&mut self, stamp: Stamp) -> Option<T> {
        let of_log = self.0.get_mut(&stamp.log)?;
        let value = of_log.remove(&stamp.time);
        if of_log.is_empty() {
            self.0.remove(&stamp.log);
        }
        value
    }

    pub fn of(&self, log: LogId) -> impl Iterator<Item = &T> {
        self.0.get(&log).into_iter().flat_map(BTreeMap::values)
    }

    /// The first stamp of each log.
    pub fn firsts(&self) -> impl Iterator<Item = Stamp> {
        self.0.iter().filter_map(|(log, of_log)| Some(Stamp { time: *of_log.first_key_value()?.0, log: *log }))
    }

    pub fn first(&self) -> Option<Stamp> {
        self.firsts().min()
    }

    pub fn stamps(&self) -> impl Iterator<Item = Stamp> {
        self.0.iter().flat_map(|(&log, of_log)| of_log.keys().map(move |&time| Stamp { time, log }))
    }

    /// The first `count` stamps.
    pub fn earliest(&self, count: usize) -> Vec<Stamp> {
        let of_logs =
            self.0.iter().flat_map(|(&log, all)| all.keys().take(count).map(move |&time| Stamp { time, log }));
        let mut earliest = Vec::from_iter(of_logs);
        earliest.sort_unstable();
        earliest.truncate(count);
        earliest
    }

    pub fn within(&self, vector: &Vector) -> impl Iterator<Item = Stamp> {
        self.0
            .iter()
            .flat_map(|(&log, of_log)| of_log.range(..=vector.of(log)).map(move |(&time, _)| Stamp { time, log }))
    }

    pub fn beyond(&self, vector: &Vector) -> impl Iterator<Item = (Stamp, &T)> {
        self.0.iter().flat_map(|(&log, of_log)| {
            let later = of_log.range((Bound::Excluded(vector.of(log)), Bound::Unbounded));
            later.map(move |(&time, value)| (Stamp { time, log }, value))
        })
    }
}

impl<T> Default for ByLog<T> {
    fn default() -> ByLog<T> {
        ByLog(SmallMap::default())
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    fn log(lineage: u32, start: u64) -> LogId {
        LogId { node: Origin::default(), lineage, start }
    }

    fn heads() -> impl Strategy<Value = Vec<(LogId, u64)>> {
        vec((0..2u32, 1..5u64, prop_oneof![0..4u64, Just(RETIRED)]), 0..8)
            .prop_map(|all| all.into_iter().map(|(lineage, start, time)| (log(lineage, start), time)).collect())
    }

    fn naive(heads: &[(LogId, u64)], log: LogId) -> u64 {
        let counts = |(of, time): &&(LogId, u64)| *of == log || *time == RETIRED && of.is_akin(log) && *of > log;
        heads.iter().filter(counts).map(|(_, time)| *time).max().unwrap_or(0)
    }

    proptest! {
        #[test]
        fn vectors_with_retired_logs_join_and_meet_log_by_log(one in heads(), other in heads()) {
            let vectors = [one.clone(), other.clone()].map(Vector::from);
            let mut joined = vectors[0].clone();
            joined.join(&vectors[1]);
            let mut met = vectors[0].clone();
            met.meet(&vectors[1]);
            let logs = Vec::from_iter((0..2).flat_map(|lineage| (1..6).map(move |start| log(lineage, start))));
            for log in logs.iter().copied() {
                prop_assert_eq!(joined.of(log), naive(&one, log).max(naive(&other, log)));
                prop_assert_eq!(met.of(log), naive(&one, log).min(naive(&other, log)));
                let mut stopped = joined.clone();
                stopped.stop_before(Stamp { time: 2, log });
                prop_assert!(joined.includes(&stopped) && stopped.of(log) == joined.of(log).min(1));
            }
            let includes = logs.iter().all(|log| naive(&one, *log) >= naive(&other, *log));
            prop_assert_eq!(vectors[0].includes(&vectors[1]), includes);
        }
    }

    #[test]
    fn a_log_follows_the_earlier_ones_whatever_the_clock_says() {
        let first = LogId::next(Origin::default(), 7, &Vector::default(), Timestamp(i64::MAX), u32::MAX);
        let had = Vector::from(vec![(first, RETIRED)]);
        assert!(LogId::next(Origin::default(), 7, &had, Timestamp(0), 0) > first);
    }
}
