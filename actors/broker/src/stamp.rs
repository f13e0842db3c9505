//! Names facts, and says which of them a node has seen.

use std::collections::BTreeMap;

use millpond_core::ids::Origin;

/// What one node writes between its start and its end. A restored disk thus reuses no stamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogId {
    /// Random.
    pub start: u64,
    pub node: Origin,
}

/// Identifies a fact. It is greater than the stamps of all facts that its writer had seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Stamp {
    /// Of a hybrid logical clock, in epoch nanoseconds.
    pub time: u64,
    pub log: LogId,
}

/// For each log, the time up to which its facts are covered.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Vector(Vec<(LogId, u64)>);

/// Values by stamp, which a [`Vector`] divides without a look at each.
#[derive(Clone, Debug)]
pub(crate) struct ByLog<T>(BTreeMap<LogId, BTreeMap<u64, T>>);

pub(crate) type Stamps = ByLog<()>;

impl Vector {
    pub fn covers(&self, stamp: Stamp) -> bool {
        self.of(stamp.log) >= stamp.time
    }

    pub fn includes(&self, other: &Vector) -> bool {
        other.heads().all(|head| self.covers(head))
    }

    pub(crate) fn of(&self, log: LogId) -> u64 {
        self.position(log).map_or(0, |at| self.0[at].1)
    }

    pub(crate) fn heads(&self) -> impl Iterator<Item = Stamp> {
        self.0.iter().map(|&(log, time)| Stamp { time, log })
    }

    pub(crate) fn raise(&mut self, stamp: Stamp) {
        match self.position(stamp.log) {
            Ok(at) => self.0[at].1 = self.0[at].1.max(stamp.time),
            Err(at) => self.0.insert(at, (stamp.log, stamp.time)),
        }
    }

    pub(crate) fn stop_before(&mut self, stamp: Stamp) {
        if let Ok(at) = self.position(stamp.log) {
            self.0[at].1 = self.0[at].1.min(stamp.time.saturating_sub(1));
        }
    }

    /// Covers what either covers.
    pub(crate) fn join(&mut self, other: &Vector) {
        other.heads().for_each(|head| self.raise(head));
    }

    /// Covers what both cover.
    pub(crate) fn meet(&mut self, other: &Vector) {
        for (log, time) in &mut self.0 {
            *time = (*time).min(other.of(*log));
        }
    }

    fn position(&self, log: LogId) -> Result<usize, usize> {
        self.0.binary_search_by_key(&log, |(log, _)| *log)
    }
}

impl<T> ByLog<T> {
    pub fn len(&self) -> usize {
        self.0.values().map(BTreeMap::len).sum()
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
        self.0.entry(stamp.log).or_default().insert(stamp.time, value);
    }

    pub fn remove(&mut self, stamp: Stamp) -> Option<T> {
        let of_log = self.0.get_mut(&stamp.log)?;
        let value = of_log.remove(&stamp.time);
        if of_log.is_empty() {
            self.0.remove(&stamp.log);
        }
        value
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

    pub fn within(&self, vector: &Vector) -> impl Iterator<Item = Stamp> {
        self.0
            .iter()
            .flat_map(|(&log, of_log)| of_log.range(..=vector.of(log)).map(move |(&time, _)| Stamp { time, log }))
    }

    pub fn beyond(&self, vector: &Vector) -> impl Iterator<Item = (Stamp, &T)> {
        self.0.iter().flat_map(|(&log, of_log)| {
            let later = of_log.range(vector.of(log).saturating_add(1)..);
            later.map(move |(&time, value)| (Stamp { time, log }, value))
        })
    }
}

impl<T> Default for ByLog<T> {
    fn default() -> ByLog<T> {
        ByLog(BTreeMap::new())
    }
}
