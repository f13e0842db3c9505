//! The joined table: the rows that all nodes of a site have, such as alerts, commands and reported states.
//!
//! A kind of row is a type with a [`Join`], so versions of a row can meet in any order. The values are on disk. The
//! [`Table`] knows a hash of each row, and decides what each peer must get: changes at once, and whatever else differs
//! when two nodes compare their hashes.
//!
//! **Deletion.** Each node deletes by its own rules, and an old copy of a deleted row can turn up at any time: from a
//! node that was away, or from a backup. So a row that can end gets a [`Birth`] when a node first stores it, and travels
//! with all the births that it is known by. Deleting the row ends them. Ended births are rows of this table too. They are
//! ranges of numbers with a gap only for each row that still lives, so they are kept for good. This is the observed-remove
//! set of Shapiro et al. (2011), with tombstones as ranges.
//!
//! Invariants
//! 1. Births and their ends are written in the commit of the row ([`Table::stage`]).
//! 2. A row whose births have all ended is not admitted by a node that lacks it. A node that has it is told to close it
//!    ([`Table::ended_rows`]).
//! 3. A birth ends only by a deletion, never because a row is missing. So a lost disk deletes nothing at the peers.
//!
//! No clock decides what has ended. Monotonic time only paces offers.

mod births;
mod exchange;
mod row;
#[cfg(test)]
mod tests;
mod values;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use millpond_core::{ids::Origin, ranges::RangeSet, record};

use self::exchange::{Arriving, Peer};
pub use self::{
    births::{Birth, Births},
    exchange::{BUCKETS, BUCKETS_AT_ONCE, Batch, LinkId, total},
    row::{Key, Kind, Row},
};

/// A value that nodes change independently. `join` must be commutative, associative and idempotent.
pub trait Join {
    #[must_use]
    fn join(&self, other: &Self) -> Self;
}

/// A write to the disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// `None` deletes the row.
    Row(Key, Option<Bytes>),
    /// No births delete what is stored about them.
    Births(Key, Births),
}

/// The rows of one kind, and the bytes of their keys and values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    pub rows: usize,
    pub bytes: usize,
}

#[derive(Debug)]
struct Entry {
    /// Of key and value.
    hash: u64,
    bytes: usize,
    births: Births,
}

#[derive(Debug)]
pub struct Table {
    /// Names the births of this start of the node.
    run: u64,
    /// The number of the last birth of each kind.
    born: BTreeMap<Kind, u64>,
    /// By bucket.
    entries: Vec<BTreeMap<Key, Entry>>,
    usage: BTreeMap<Kind, Usage>,
    /// The sum of the hashes in each bucket.
    sums: Vec<u64>,
    /// The numbers of the ended births, by series.
    ended: BTreeMap<u64, RangeSet>,
    by_birth: BTreeMap<Birth, Key>,
    /// Rows whose births have ended since their owners last looked.
    newly_ended: BTreeSet<Key>,
    /// Counts the commits with rows that peers get at once.
    version: u64,
    peers: BTreeMap<Origin, Peer>,
    links: u64,
    /// The rows of each peer that are being stored.
    arriving: BTreeMap<Origin, BTreeMap<Key, Arriving>>,
}

impl Table {
    /// `run` must be random. Pass what is on disk to [`committed`](Self::committed), the rows before their births.
    pub fn new(run: u64) -> Table {
        Table {
            run,
            born: BTreeMap::new(),
            entries: std::iter::repeat_with(BTreeMap::new).take(BUCKETS).collect(),
            usage: BTreeMap::new(),
            sums: vec![0; BUCKETS],
            ended: BTreeMap::new(),
            by_birth: BTreeMap::new(),
            newly_ended: BTreeSet::new(),
            version: 1,
            peers: BTreeMap::new(),
            links: 0,
            arriving: BTreeMap::new(),
        }
    }

    /// What must be written after these changes, in the same commit. Only one commit may be under way.
    pub fn stage(&mut self, changes: &[Change]) -> Vec<Change> {
        // The births of rows after the commit. A row that is deleted has none.
        let mut births: BTreeMap<&Key, Births> = BTreeMap::new();
        let mut ended: BTreeMap<u64, RangeSet> = BTreeMap::new();
        let mut written = BTreeSet::new();
        for change in changes {
            let (Change::Row(key, _) | Change::Births(key, _)) = change;
            if let Change::Row(_, Some(value)) = change
                && let Some((series, numbers)) = row::ended_in(key, value)
            {
                ended.entry(series).or_default().merge(&numbers);
            }
            if !key.kind.can_end() {
                continue;
            }
            let known = births.entry(key).or_insert_with(|| self.births(key));
            match change {
                Change::Row(_, Some(_)) => {
                    *known = known.join(&self.arriving_births(key));
                    if known.is_empty() {
                        *known = self.bear(key);
                    }
                }
                Change::Row(_, None) => {
                    let deleted = std::mem::take(known);
                    if key.kind.ends_when_deleted() {
                        deleted.add_to(&mut ended);
                    }
                }
                Change::Births(_, more) => {
                    written.insert(key);
                    if !known.is_empty() {
                        *known = known.join(more);
                    }
                }
            }
        }
        births.retain(|key, after| *after != self.births(key) || written.contains(key));
        let births = births.into_iter().map(|(key, births)| Change::Births(key.clone(), births));
        births.chain(self.with_known_ends(ended)).collect()
    }

    /// These changes are on disk.
    pub fn committed(&mut self, changes: &[Change]) {
        let mut touched = BTreeSet::new();
        let mut has_prompt = false;
        for change in changes {
            match change {
                Change::Row(key, Some(value)) => {
                    let hash = key.hash_with(value);
                    let known = self.remove(key).map(|entry| entry.births);
                    let births = known.unwrap_or_else(|| Births::of_released(key));
                    self.insert(key, Entry { hash, bytes: key.bytes.len() + value.len(), births });
                    self.pass_on(key, hash);
                    has_prompt |= key.kind.is_prompt();
                    touched.extend(key.kind.can_end().then(|| key.clone()));
                    if let Some((series, numbers)) = row::ended_in(key, value) {
                        touched.extend(self.end(series, &numbers));
                    }
                }
                Change::Row(key, None) => _ = self.remove(key),
                Change::Births(_, births) if births.is_empty() => {}
                Change::Births(key, births) => {
                    if let Some(entry) = self.remove(key) {
                        self.insert(key, Entry { births: births.clone(), ..entry });
                    }
                }
            }
        }
        if has_prompt {
            self.version += 1;
        }
        touched.retain(|key| self.have_ended(&self.births(key)));
        self.newly_ended.append(&mut touched);
    }

    /// What to write so that a row ends in the whole site, for a kind that a deletion does not end.
    pub fn ending(&self, key: &Key) -> Vec<Change> {
        let mut ended = BTreeMap::new();
        self.births(key).add_to(&mut ended);
        self.with_known_ends(ended).collect()
    }

    /// The rows that this node has although they have ended. Their owners must close or delete those that are still
    /// open. Then call [`closed`](Self::closed).
    pub fn ended_rows(&mut self) -> Vec<Key> {
        let mut keys = std::mem::take(&mut self.newly_ended);
        keys.retain(|key| self.have_ended(&self.births(key)));
        self.newly_ended.clone_from(&keys);
        keys.into_iter().collect()
    }

    pub fn closed(&mut self, keys: &[Key]) {
        for key in keys {
            self.newly_ended.remove(key);
        }
    }

    pub fn usage(&self, kind: Kind) -> Usage {
        self.usage.get(&kind).copied().unwrap_or_default()
    }

    fn entry(&self, key: &Key) -> Option<&Entry> {
        self.entries[key.bucket()].get(key)
    }

    /// There are none for a row that is missing, or that cannot end.
    fn births(&self, key: &Key) -> Births {
        self.entry(key).map(|entry| entry.births.clone()).unwrap_or_default()
    }

    /// The births of a row that this node stores for the first time.
    fn bear(&mut self, key: &Key) -> Births {
        if self.arriving.values().any(|rows| rows.contains_key(key)) {
            return Births::of_released(key);
        }
        let number = self.born.entry(key.kind).or_default();
        *number += 1;
        // Each kind has a series of its own, so that long-lived rows leave no gaps between short-lived ones.
        Births::one(Birth { series: self.run.wrapping_add(key.kind as u64), number: *number })
    }

    fn have_ended(&self, births: &Births) -> bool {
        let has_ended = |birth: &Birth| self.ended.get(&birth.series).is_some_and(|ended| ended.contains(birth.number));
        !births.is_empty() && births.iter().all(has_ended)
    }

    fn with_known_ends(&self, ended: BTreeMap<u64, RangeSet>) -> impl Iterator<Item = Change> {
        ended.into_iter().map(|(series, numbers)| {
            let all = self.ended.get(&series).map_or(numbers.clone(), |known| known.join(&numbers));
            Change::Row(Key::of_series(series), Some(record::encode(&all).into()))
        })
    }

    /// Returns the rows that have one of the births whose end is new.
    fn end(&mut self, series: u64, numbers: &RangeSet) -> Vec<Key> {
        let known = self.ended.entry(series).or_default();
        let new = Vec::from_iter(numbers.iter().flat_map(|(first, last)| known.gaps(first, last)));
        known.merge(numbers);
        let birth = |number| Birth { series, number };
        let rows = new.into_iter().flat_map(|(first, last)| self.by_birth.range(birth(first)..=birth(last)));
        rows.map(|(_, key)| key.clone()).collect()
    }

    fn insert(&mut self, key: &Key, entry: Entry) {
        let usage = self.usage.entry(key.kind).or_default();
        usage.rows += 1;
        usage.bytes += entry.bytes;
        let sum = &mut self.sums[key.bucket()];
        *sum = sum.wrapping_add(entry.hash_with_births());
        self.by_birth.extend(entry.births.iter().map(|birth| (*birth, key.clone())));
        self.entries[key.bucket()].insert(key.clone(), entry);
    }

    fn remove(&mut self, key: &Key) -> Option<Entry> {
        let entry = self.entries[key.bucket()].remove(key)?;
        let usage = self.usage.entry(key.kind).or_default();
        usage.rows -= 1;
        usage.bytes -= entry.bytes;
        let sum = &mut self.sums[key.bucket()];
        *sum = sum.wrapping_sub(entry.hash_with_births());
        for birth in entry.births.iter() {
            self.by_birth.remove(birth);
        }
        Some(entry)
    }
}
