//! The coverage of a replica. It is updated in the transactions that add and delete its records.
//!
//! A covered number was requested once: either the record was replicated, or its origin no longer had it. It stays
//! covered when retention deletes the record; otherwise it would be fetched again and again. Only a replica that
//! has got more room reclaims such numbers.

use millpond_core::{
    ids::Seq,
    ranges::RangeSet,
    record::{Class, DropRange, Track},
};
use redb::{ReadTransaction, ReadableTable, WriteTransaction};

use crate::{
    fault::Fault,
    layout::u64_at,
    tables::{HELD, STORE, names},
};

/// The covered sequence numbers of each track, and the number up to which records were deleted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Held {
    tracks: [RangeSet; 2],
    floors: [Seq; 4],
}

impl Held {
    /// The sequence numbers that need not be replicated again.
    pub fn track(&self, track: Track) -> &RangeSet {
        &self.tracks[track as usize]
    }

    /// All records of the class up to this number were deleted; 0 for none.
    pub fn class_floor(&self, class: Class) -> Seq {
        self.floors[class as usize]
    }

    /// Up to this number, records of the track may have been deleted, so the replica must not serve it as complete.
    pub fn floor(&self, track: Track) -> Seq {
        let classes = Class::ALL.into_iter().filter(|class| class.track() == track);
        classes.map(|class| self.class_floor(class)).max().unwrap_or_default()
    }

    /// The numbers that can be served: the replica has everything of the track that its origin still had.
    pub fn offered(&self, track: Track) -> RangeSet {
        let mut offered = self.track(track).clone();
        offered.remove(0, self.floor(track).0);
        offered
    }

    pub(crate) fn cover(&mut self, track: Track, first: u64, last: u64) {
        self.tracks[track as usize].insert(first, last);
    }

    pub(crate) fn give_up(&mut self, range: &DropRange) {
        self.raise_floor(range.class, Seq(range.last));
    }

    pub(crate) fn raise_floor(&mut self, class: Class, to: Seq) {
        let floor = &mut self.floors[class as usize];
        *floor = to.max(*floor);
    }

    /// Lowers the floor of events.
    pub(crate) fn reclaim(&mut self, to: Seq) {
        let floor = &mut self.floors[Class::Raw as usize];
        self.tracks[Track::Raw as usize].remove(to.next().0, floor.0);
        *floor = to.min(*floor);
    }

    pub(crate) fn end_at(&mut self, last: Seq) {
        self.tracks.iter_mut().for_each(|track| track.remove(last.next().0, Seq::END.0));
        self.floors = self.floors.map(|floor| floor.min(last));
    }

    /// The largest number that is covered.
    pub fn last(&self) -> Seq {
        Seq(self.tracks.iter().map(RangeSet::last).max().unwrap_or(0))
    }

    /// `None` when the file is the node's own journal and not a replica.
    pub(crate) fn load(
        txn: &ReadTransaction,
        store: &impl ReadableTable<&'static str, &'static [u8]>,
    ) -> Result<Option<Held>, Fault> {
        let Some(floors) = store.get(names::FLOORS)? else { return Ok(None) };
        let floors = floors.value();
        if floors.len() != 36 || crc32fast::hash(&floors[..32]).to_le_bytes() != floors[32..] {
            return Err(Fault::corrupt("the row with the deletions of the replica is damaged"));
        }
        let mut held = Held { floors: std::array::from_fn(|class| Seq(u64_at(floors, class * 8))), ..Held::default() };
        for row in txn.open_table(HELD)?.range(..)? {
            let (key, last) = row?;
            let (track, first) = key.value();
            let set = held.tracks.get_mut(usize::from(track));
            set.ok_or_else(|| Fault::corrupt("the replica contains an unknown track"))?.insert(first, last.value());
        }
        Ok(Some(held))
    }

    /// Four numbers of 8 bytes, little-endian, by class, and their CRC32.
    pub(crate) fn encode_floors(&self) -> Vec<u8> {
        let mut out: Vec<u8> = self.floors.iter().flat_map(|floor| floor.0.to_le_bytes()).collect();
        let crc = crc32fast::hash(&out);
        out.extend_from_slice(&crc.to_le_bytes());
        out
    }

    /// Writes the differences from `before`, which is the state of the file.
    pub(crate) fn save(&self, txn: &WriteTransaction, before: &Held) -> Result<(), Fault> {
        let mut rows = txn.open_table(HELD)?;
        for (track, (old, new)) in (0u8..).zip(before.tracks.iter().zip(&self.tracks)) {
            if old == new {
                continue;
            }
            for (first, _) in old.iter().filter(|(first, _)| new.range_of(*first).is_none_or(|range| range.0 != *first))
            {
                rows.remove((track, first))?;
            }
            for (first, last) in new.iter().filter(|range| old.range_of(range.0) != Some(*range)) {
                rows.insert((track, first), last)?;
            }
        }
        if self.floors != before.floors {
            txn.open_table(STORE)?.insert(names::FLOORS, self.encode_floors().as_slice())?;
        }
        Ok(())
    }
}
