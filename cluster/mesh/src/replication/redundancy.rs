//! Counts the copies of records, on this node and on the peers that it is connected to.

use std::collections::{BTreeMap, BTreeSet};

use millpond_core::{
    ids::{Origin, Seq},
    planted::{self, Bug},
    ranges::RangeSet,
    record::Track,
};

use super::{JournalId, Replication};

/// Events that have too few copies because replicas are at capacity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shortage {
    pub journal_id: JournalId,
    /// The last record of them.
    pub last: Seq,
    /// The nodes that have deleted them.
    pub at: Vec<Origin>,
}

impl Replication {
    /// How many records exist fewer times than configured, as far as `nodes` nodes permit. By origin: of this node's
    /// journal up to `through`, of its earlier stores, and of nodes that are down.
    pub fn lacking_copies(&self, nodes: usize, through: Seq) -> BTreeMap<Origin, u64> {
        let me = self.settings.me;
        let wanted = nodes.min(self.settings.replicas + 1);
        let mut lacking = BTreeMap::new();
        for journal_id in self.watched() {
            let (mut existing, mut here) =
                (self.copies.offered(journal_id, Track::Raw), self.copies.stored(journal_id, Track::Raw));
            if journal_id == me {
                existing.insert(1, through.0);
                here.insert(1, through.0);
            } else {
                self.offers_of(journal_id, Track::Raw).for_each(|offered| existing.merge(offered));
            }
            let enough = in_at_least(wanted, self.stored_by_peers(journal_id, Track::Raw).chain([here]));
            let count = existing.count() - existing.intersection(&enough).count();
            if count > 0 {
                *lacking.entry(journal_id.origin).or_default() += count;
            }
        }
        lacking
    }

    /// The events of the same journals that nodes have deleted although retention keeps them.
    pub fn shortages(&self, nodes: usize) -> Vec<Shortage> {
        let me = self.settings.me;
        let wanted = nodes.min(self.settings.replicas + 1);
        let of_journal = |journal_id: JournalId| {
            let kept = if journal_id == me { self.kept? } else { self.infos.get(&journal_id)?.kept };
            let up = self.peers.iter().filter(|(_, peer)| peer.is_up);
            let floors = up.filter_map(|(node, peer)| Some((*node, peer.held.get(&(journal_id, Track::Raw))?.floor)));
            let floors = floors.chain(self.copies.one(journal_id, Track::Raw).map(|copy| (me.origin, copy.floor)));
            let (at, floors): (Vec<Origin>, Vec<u64>) =
                floors.filter(|(_, floor)| *floor > kept.deleted_events()).unzip();
            let deleted: RangeSet =
                [(kept.deleted_events().saturating_add(1), floors.into_iter().max()?)].into_iter().collect();

            let here = if journal_id == me { deleted.clone() } else { self.copies.offered(journal_id, Track::Raw) };
            let copies = || self.offers_of(journal_id, Track::Raw).cloned().chain([here.clone()]);
            let short = deleted.intersection(&in_at_least(1, copies())).without(&in_at_least(wanted, copies()));
            (!short.is_empty()).then(|| Shortage { journal_id, last: Seq(short.last()), at })
        };
        self.watched().into_iter().filter(|_| !planted::is(Bug::HideShortage)).filter_map(of_journal).collect()
    }

    /// The journals whose copies this node counts.
    fn watched(&self) -> BTreeSet<JournalId> {
        let me = self.settings.me;
        let announced = self.peers.values().filter(|peer| peer.is_up).flat_map(|peer| peer.held.keys());
        let all = announced.chain(self.copies.iter().map(|(key, _)| key)).map(|(journal_id, _)| *journal_id);
        let is_orphan = |journal_id: &JournalId| match journal_id.origin == me.origin {
            true => self.is_for_me(*journal_id, Track::Raw),
            false => !self.alive.contains(&journal_id.origin),
        };
        all.filter(is_orphan).chain([me]).collect()
    }

    /// Whether connected peers have all records of a replica.
    pub fn is_elsewhere(&self, journal_id: JournalId) -> bool {
        Track::ALL.into_iter().all(|track| {
            let mut there = RangeSet::default();
            self.offers_of(journal_id, track).for_each(|offered| there.merge(offered));
            there.includes(&self.copies.offered(journal_id, track))
        })
    }

    /// The number of other nodes that should store each event.
    pub fn replicas(&self) -> usize {
        self.settings.replicas
    }

    /// How many peers must confirm a record before its events are acknowledged.
    pub fn awaited_peers(&self) -> usize {
        if self.settings.is_awaited { self.awaited.needed } else { 0 }
    }

    /// For a node that continues alone: for how many peers it would wait if they stored its records.
    pub fn possible_peers(&self) -> Option<usize> {
        self.settings.continues_alone.then_some(self.awaited.possible)
    }

    /// How many peers can confirm records, and how many of them do so in time.
    pub fn confirming_peers(&self) -> (usize, usize) {
        let compared = || self.peers.values().filter(|peer| peer.is_compared());
        (compared().count(), compared().filter(|peer| !peer.is_stalled()).count())
    }

    /// The last record of events in this node's journal.
    pub fn last_event(&self) -> Seq {
        self.last[Track::Raw as usize]
    }

    fn offers_of(&self, journal_id: JournalId, track: Track) -> impl Iterator<Item = &RangeSet> {
        self.peers.values().filter_map(move |peer| peer.offers(journal_id, track))
    }

    /// What each peer has, or has deleted because of its retention.
    fn stored_by_peers(&self, journal_id: JournalId, track: Track) -> impl Iterator<Item = RangeSet> {
        let up = self.peers.values().filter(|peer| peer.is_up);
        up.filter_map(move |peer| peer.held.get(&(journal_id, track))).map(|heard| {
            let mut stored = heard.covered.clone();
            stored.insert(1, heard.floor);
            stored
        })
    }
}

/// The numbers that are in at least `count` of the sets; `count` is at least 1.
fn in_at_least(count: usize, sets: impl Iterator<Item = RangeSet>) -> RangeSet {
    let mut levels = vec![RangeSet::default(); count];
    for set in sets {
        for level in (0..count).rev() {
            let more = if level == 0 { set.clone() } else { levels[level - 1].intersection(&set) };
            levels[level].merge(&more);
        }
    }
    levels.pop().unwrap_or_default()
}
