//! Which records this node and its peers have, for planning queries.

use std::collections::BTreeMap;

use millpond_core::{ids::Seq, ranges::RangeSet, record::Track};
use serde::{Deserialize, Serialize};

use super::{JournalId, Replication, history::JournalInfo};

/// What a node has and knows of a journal. Ranges are sequence numbers, first and last inclusive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Coverage {
    pub journal_id: JournalId,
    /// The highest number that the node has, or that a peer has announced to it.
    pub head: u64,
    /// Within these ranges, the replica has all records of events.
    pub events: Vec<(u64, u64)>,
    /// Retention has deleted its events up to here.
    pub deleted: u64,
    /// Within these ranges, it has all results.
    pub results: Vec<(u64, u64)>,
    /// Ranges outside of `events` in which every record is a result. Only the replica's file shows them.
    pub eventless: Vec<(u64, u64)>,
    /// When some records were committed, in epoch milliseconds by number. Only the replica's file shows them.
    pub times: Vec<(u64, i64)>,
    /// The first record of events that the replica has, or has aggregates of. Only its file shows that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reach: Option<u64>,
    /// Earlier versions do not have it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub info: Option<JournalInfo>,
}

impl Coverage {
    pub fn new(journal_id: JournalId) -> Coverage {
        Coverage {
            journal_id,
            head: 0,
            events: Vec::new(),
            deleted: 0,
            results: Vec::new(),
            eventless: Vec::new(),
            times: Vec::new(),
            reach: None,
            info: None,
        }
    }

    pub fn ranges(&self, track: Track) -> &[(u64, u64)] {
        if track == Track::Raw { &self.events } else { &self.results }
    }

    fn add(&mut self, track: Track, covered: &RangeSet, floor: u64) {
        self.head = self.head.max(covered.last());
        let mut kept = covered.clone();
        kept.remove(0, floor);
        match track {
            Track::Raw => (self.events, self.deleted) = (kept.iter().collect(), floor),
            Track::Results => self.results = kept.iter().collect(),
        }
    }
}

impl Replication {
    /// The `wanted` journals that have a replica here, or that a peer has announced, even one that is down now.
    pub fn coverage(&self, wanted: impl Fn(JournalId) -> bool) -> Vec<Coverage> {
        let mut all = BTreeMap::new();
        for ((journal_id, track), copy) in self.copies.iter().filter(|((journal_id, _), _)| wanted(*journal_id)) {
            entry(&mut all, *journal_id).add(*track, &copy.covered, copy.floor);
        }
        let announced = self.peers.values().flat_map(|peer| &peer.held);
        for ((journal_id, _), heard) in announced.filter(|((journal_id, _), _)| wanted(*journal_id)) {
            let coverage = entry(&mut all, *journal_id);
            coverage.head = coverage.head.max(heard.covered.last());
        }
        for (journal_id, info) in self.infos().filter(|(journal_id, _)| wanted(*journal_id)) {
            entry(&mut all, journal_id).info = Some(info.clone());
        }
        all.into_values().collect()
    }

    /// Whether the replica on this node has got these ranges. Retention may have deleted them since.
    pub fn has_replicated(&self, journal_id: JournalId, track: Track, ranges: &[(u64, u64)]) -> bool {
        let copy = self.copies.one(journal_id, track);
        ranges.iter().all(|(first, last)| {
            let first = (*first).max(copy.map_or(0, |copy| copy.floor).saturating_add(1));
            first > *last || copy.is_some_and(|copy| copy.covered.covers(first, *last))
        })
    }

    /// Whether the replica on this node can answer for these events. Before its first record it has only aggregates.
    pub fn can_read(&self, journal_id: JournalId, ranges: &[(u64, u64)]) -> bool {
        let start = self.copies.one(journal_id, Track::Raw).and_then(|copy| copy.covered.first());
        let from_start = |&(first, last): &(u64, u64)| match start.filter(|start| first == 1 && *start <= last) {
            Some(start) => (start, last),
            None => (first, last),
        };
        self.has_replicated(journal_id, Track::Raw, &Vec::from_iter(ranges.iter().map(from_start)))
    }

    /// The last record of each track of this node's journal (`Track as usize`); 0 for none.
    pub fn last_records(&self) -> [Seq; 2] {
        self.last
    }

    /// Whether a linked peer has one of these records.
    pub fn is_offered(&self, journal_id: JournalId, track: Track, first: Seq, last: Seq) -> bool {
        let mut offers = self.peers.values().filter_map(|peer| peer.offers(journal_id, track));
        offers.any(|offered| offered.iter().any(|range| range.0 <= last.0 && first.0 <= range.1))
    }

    /// The journals that have a replica on this node.
    pub fn replicated(&self) -> impl Iterator<Item = JournalId> {
        self.copies.journal_ids.iter().copied()
    }
}

fn entry(all: &mut BTreeMap<JournalId, Coverage>, journal_id: JournalId) -> &mut Coverage {
    all.entry(journal_id).or_insert_with(|| Coverage::new(journal_id))
}
