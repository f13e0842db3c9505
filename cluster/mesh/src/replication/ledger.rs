//! The ledger for operators.

use std::collections::BTreeSet;

use millpond_core::{
    ids::{Incarnation, Origin},
    ranges::RangeSet,
    record::Track,
};
use serde::{Deserialize, Serialize};

use super::{JournalId, Replication};

/// What is known of one track of a journal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LedgerRow {
    pub origin: Origin,
    pub incarnation: Incarnation,
    pub track: Track,
    /// This node has written it.
    pub own: bool,
    /// This node should store it.
    pub wanted: bool,
    /// The ranges on this node; first and last are inclusive.
    pub held: Vec<(u64, u64)>,
    /// Retention may have deleted records up to here.
    pub floor: u64,
    /// The highest number that a connected node has, and which node has it.
    pub head: u64,
    pub head_at: Vec<Origin>,
    /// The number of records up to `head` that are not on this node and were not deleted.
    pub missing: u64,
    /// How many of them are being fetched.
    pub fetching: u64,
    /// The last record up to which each connected peer has everything.
    pub peers: Vec<(Origin, u64)>,
}

impl Replication {
    /// One row for each known journal and track.
    pub fn ledger(&self) -> Vec<LedgerRow> {
        let up = self.peers.values().filter(|peer| peer.is_up);
        let mut keys: BTreeSet<(JournalId, Track)> = up.flat_map(|peer| peer.held.keys().copied()).collect();
        keys.extend(self.copies.iter().map(|(key, _)| *key));
        keys.extend(Track::ALL.map(|track| (self.settings.me, track)));
        keys.into_iter().map(|(journal_id, track)| self.row(journal_id, track)).collect()
    }

    fn row(&self, journal_id: JournalId, track: Track) -> LedgerRow {
        let me = self.settings.me;
        let (mut held, mut floor) = (RangeSet::default(), 0);
        if journal_id == me {
            held.insert(1, self.head.0);
        } else if let Some(copy) = self.copies.one(journal_id, track) {
            (held, floor) = (copy.covered.clone(), copy.floor);
        }
        let heard: Vec<(Origin, &RangeSet)> = self
            .peers
            .iter()
            .filter(|(_, peer)| peer.is_up)
            .filter_map(|(origin, peer)| Some((*origin, &peer.held.get(&(journal_id, track))?.covered)))
            .collect();
        let head = heard.iter().map(|(_, covered)| covered.last()).chain([held.last()]).max().unwrap_or(0);
        let here = [(me.origin, held.last())];
        let lasts = heard.iter().map(|(origin, covered)| (*origin, covered.last())).chain(here);
        let fetching =
            self.fetches.values().filter(|fetch| (fetch.run.journal_id, fetch.run.track) == (journal_id, track));
        let mut known = held.clone();
        known.insert(1, floor);
        LedgerRow {
            origin: journal_id.origin,
            incarnation: journal_id.incarnation,
            track,
            own: journal_id == me,
            wanted: self.is_for_me(journal_id, track),
            held: held.iter().collect(),
            floor,
            head,
            head_at: lasts.filter(|(_, last)| head > 0 && *last == head).map(|(origin, _)| origin).collect(),
            missing: known.gaps(1, head).iter().map(|(first, last)| last - first + 1).sum(),
            fetching: fetching.map(|fetch| fetch.run.last.0 - fetch.run.first.0 + 1).sum(),
            peers: heard.iter().map(|(origin, covered)| (*origin, covered.prefix_end())).collect(),
        }
    }
}
