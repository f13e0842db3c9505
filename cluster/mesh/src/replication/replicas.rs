//! The replicas on this node.

use std::collections::{BTreeMap, BTreeSet};

use millpond_core::{ids::Seq, ranges::RangeSet, record::Track};

use super::{JournalId, RunKey, limits::JOURNALS_MAX};

/// A replica found on disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Copied {
    pub journal_id: JournalId,
    pub track: Track,
    pub covered: RangeSet,
    /// Retention may have deleted records up to here.
    pub floor: Seq,
}

#[derive(Debug, Default)]
pub(super) struct Replicas {
    tracks: BTreeMap<(JournalId, Track), Replica>,
    pub journal_ids: BTreeSet<JournalId>,
}

/// The replica of one track of a journal.
#[derive(Clone, Debug, Default)]
pub(super) struct Replica {
    pub covered: RangeSet,
    pub floor: u64,
    /// Records that are being written.
    expected: RangeSet,
    /// The part of `expected` that was fetched.
    repaired: RangeSet,
}

impl Replicas {
    pub fn new(found: impl IntoIterator<Item = Copied>) -> Replicas {
        let mut copies = Replicas::default();
        for Copied { journal_id, track, covered, floor } in found {
            copies.tracks.insert((journal_id, track), Replica { covered, floor: floor.0, ..Replica::default() });
            copies.journal_ids.insert(journal_id);
        }
        copies
    }

    pub fn iter(&self) -> impl Iterator<Item = (&(JournalId, Track), &Replica)> {
        self.tracks.iter()
    }

    pub fn one(&self, journal_id: JournalId, track: Track) -> Option<&Replica> {
        self.tracks.get(&(journal_id, track))
    }

    /// Whether another journal would exceed the limit.
    pub fn is_full(&self, journal_id: JournalId) -> bool {
        self.journal_ids.len() >= JOURNALS_MAX && !self.journal_ids.contains(&journal_id)
    }

    /// Whether the whole run is on disk.
    pub fn covers(&self, run: RunKey) -> bool {
        self.one(run.journal_id, run.track).is_some_and(|copy| copy.covered.covers(run.first.0, run.last.0))
    }

    /// Whether the whole run is on disk or being written.
    pub fn is_expected(&self, run: RunKey) -> bool {
        self.one(run.journal_id, run.track).is_some_and(|copy| {
            let gaps = copy.covered.gaps(run.first.0, run.last.0);
            gaps.into_iter().all(|(first, last)| copy.expected.covers(first, last))
        })
    }

    /// Records that are on disk, or deleted.
    pub fn stored(&self, journal_id: JournalId, track: Track) -> RangeSet {
        let Some(copy) = self.one(journal_id, track) else { return RangeSet::default() };
        let mut stored = copy.covered.clone();
        stored.insert(1, copy.floor);
        stored
    }

    /// Records that need no fetch: on disk, being written, or deleted.
    pub fn known(&self, journal_id: JournalId, track: Track) -> RangeSet {
        let mut known = self.stored(journal_id, track);
        self.one(journal_id, track).into_iter().for_each(|copy| known.merge(&copy.expected));
        known
    }

    pub fn offered(&self, journal_id: JournalId, track: Track) -> RangeSet {
        let Some(copy) = self.one(journal_id, track) else { return RangeSet::default() };
        let mut offered = copy.covered.clone();
        offered.remove(0, copy.floor);
        offered
    }

    pub fn expect(&mut self, run: RunKey, live: bool) {
        self.journal_ids.insert(run.journal_id);
        let copy = self.tracks.entry((run.journal_id, run.track)).or_default();
        copy.expected.insert(run.first.0, run.last.0);
        if !live {
            copy.repaired.insert(run.first.0, run.last.0);
        }
    }

    /// Returns whether the run was fetched.
    pub fn persisted(&mut self, run: RunKey) -> bool {
        self.journal_ids.insert(run.journal_id);
        let copy = self.tracks.entry((run.journal_id, run.track)).or_default();
        let (first, last) = (run.first.0, run.last.0);
        let repaired = copy.repaired.gaps(first, last) != [(first, last)];
        copy.covered.insert(first, last);
        copy.expected.remove(first, last);
        copy.repaired.remove(first, last);
        repaired
    }

    pub fn lost(&mut self, run: RunKey) {
        if let Some(copy) = self.tracks.get_mut(&(run.journal_id, run.track)) {
            copy.expected.remove(run.first.0, run.last.0);
            copy.repaired.remove(run.first.0, run.last.0);
        }
    }

    pub fn discard(&mut self, journal_id: JournalId) {
        for (_, copy) in self.tracks.iter_mut().filter(|((of, _), _)| *of == journal_id) {
            (copy.covered, copy.floor) = (RangeSet::default(), 0);
        }
    }

    pub fn replace(&mut self, journal_id: JournalId, copied: Vec<Copied>) {
        self.tracks.retain(|(of, _), _| *of != journal_id);
        self.journal_ids.remove(&journal_id);
        let mut new = Replicas::new(copied);
        self.tracks.append(&mut new.tracks);
        self.journal_ids.append(&mut new.journal_ids);
    }

    pub fn reclaim(&mut self, journal_id: JournalId, floor: Seq) {
        if let Some(copy) = self.tracks.get_mut(&(journal_id, Track::Raw)) {
            copy.covered.remove(floor.next().0, copy.floor);
            copy.floor = copy.floor.min(floor.0);
        }
    }

    pub fn raise_floor(&mut self, journal_id: JournalId, track: Track, floor: Seq) {
        if let Some(copy) = self.tracks.get_mut(&(journal_id, track)) {
            copy.floor = copy.floor.max(floor.0);
        }
    }
}
