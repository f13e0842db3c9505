//! The comparisons that a node makes up for: with a peer that was away for more than a day, and with each journal that has ended.
//!
//! A journal has ended when its disk is lost, its node is removed, or a restore has made it a branch. No one can write an
//! exclusion into it, so it keeps every event that this node has too. Its records can turn up at any time, from a holder
//! that returns or from a cloud. Whenever they do, this node compares again.
//!
//! The events in question may be those of months. So a round compares a few pages of them, and the positions are stored.
//!
//! Time is monotonic.

use std::collections::BTreeMap;

use millpond_core::{
    ids::{Origin, Seq},
    ranges::RangeSet,
    time::{Mono, Span},
};
use serde::{Deserialize, Serialize};

use super::{
    CHECKPOINT_HELD, RESENDING,
    pairs::{Compared, Pair, Pairs},
};
use crate::replication::JournalId;

/// Answers warn when a pass has not caught up within this time. Any comparison takes some seconds.
const CATCHING_UP: Span = Span::from_secs(10);

/// The other side of a comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum With {
    Peer(Origin),
    Ended(JournalId),
    /// Neither side is this node's journal. The records of its pages are those of the yielding one.
    EachOther(Pair),
}

/// A journal that has ended, as this node sees it now.
#[derive(Clone, Debug)]
pub struct EndedJournal {
    pub journal_id: JournalId,
    /// Its records of events that this node or a linked peer has.
    pub available: RangeSet,
    /// Those of them in this node's replica.
    pub stored_here: RangeSet,
    /// The same, but empty if the replica of a peer speaks for the journal.
    pub read_here: RangeSet,
    /// More of its records are about to arrive at this node.
    pub is_filling: bool,
    /// This node has compared its events with the journal while that was written.
    pub was_a_peer: bool,
}

/// How far the comparisons have come. All record numbers but those in `records` and `pairs` are of this node's journal.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Positions {
    /// The last record that was compared with each peer that has been away for long.
    peers: Vec<(Origin, Seq)>,
    ended: Vec<(JournalId, Position)>,
    #[serde(default)]
    pairs: Vec<(Pair, Compared)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Position {
    /// The last record that was compared with the journal while that was written. Each pass begins after it.
    start: Seq,
    /// The last record that the running pass has compared. `None` between passes.
    through: Option<Seq>,
    /// The records of the ended journal with which the last pass has compared, or the running one does.
    records: RangeSet,
}

#[derive(Debug)]
struct Ended {
    position: Position,
    available: RangeSet,
    is_filling: bool,
    /// When the running pass began, or the node started.
    begun: Mono,
    /// The same for the first of the passes that have replaced each other without an end.
    open_since: Mono,
    /// The running pass has reached the end of this node's journal once.
    has_caught_up: bool,
    /// A round has found that this takes longer than [`CATCHING_UP`].
    is_slow: bool,
}

#[derive(Debug, Default)]
pub struct Overdue {
    peers: BTreeMap<Origin, Seq>,
    ended: BTreeMap<JournalId, Ended>,
    pairs: Pairs,
    /// The positions differ from the stored ones.
    is_unsaved: bool,
}

impl Positions {
    /// The same positions after the records of this node have got other numbers.
    #[must_use]
    pub fn renumbered(mut self, number: impl Fn(Seq) -> Seq) -> Positions {
        for (_, record) in &mut self.peers {
            *record = number(*record);
        }
        for (_, position) in &mut self.ended {
            position.start = number(position.start);
            position.through = position.through.map(&number);
        }
        self
    }
}

impl Ended {
    fn new(now: Mono, position: Position) -> Ended {
        Ended {
            position,
            available: RangeSet::default(),
            is_filling: false,
            begun: now,
            open_since: now,
            has_caught_up: false,
            is_slow: false,
        }
    }

    fn begin_pass(&mut self, now: Mono, records: RangeSet) {
        if self.position.through.is_none() {
            self.open_since = now;
        }
        self.position.through = Some(self.position.start);
        self.position.records = records;
        self.begun = now;
        self.has_caught_up = false;
        self.is_slow = false;
    }

    /// The last record that the running pass has compared, if it can go on.
    fn passing(&self) -> Option<Seq> {
        self.position.through.filter(|_| !self.available.is_empty())
    }

    /// Ends the pass if the devices of the journal have had time to resend their events. Returns whether it has.
    fn end_if_over(&mut self, now: Mono) -> bool {
        self.position.through.take_if(|_| now.since(self.begun) >= RESENDING).is_some()
    }
}

impl Overdue {
    pub fn resume(now: Mono, stored: Positions) -> Overdue {
        let ended = stored.ended.into_iter().map(|(journal_id, position)| (journal_id, Ended::new(now, position)));
        let pairs = Pairs::resume(stored.pairs);
        Overdue { peers: stored.peers.into_iter().collect(), ended: ended.collect(), pairs, is_unsaved: false }
    }

    pub fn positions(&self) -> Positions {
        let ended = self.ended.iter().map(|(journal_id, ended)| (*journal_id, ended.position.clone()));
        Positions {
            peers: self.peers.clone().into_iter().collect(),
            ended: ended.collect(),
            pairs: self.pairs.positions(),
        }
    }

    pub fn is_unsaved(&self) -> bool {
        self.is_unsaved
    }

    pub fn saved(&mut self) {
        self.is_unsaved = false;
    }

    /// Events after `compared` are about to count as compared, although this peer has not seen them.
    pub fn go_on_without(&mut self, peer: Origin, compared: Seq) {
        if self.peers.get(&peer).is_none_or(|known| compared < *known) {
            self.peers.insert(peer, compared);
            self.is_unsaved = true;
        }
    }

    /// Returns the last record that was compared with the peer, if that is overdue.
    pub fn forget_peer(&mut self, peer: Origin) -> Option<Seq> {
        self.peers.remove(&peer).inspect(|_| self.is_unsaved = true)
    }

    /// The last record that was compared with a peer, if that is overdue.
    pub fn compared_with(&self, peer: Origin) -> Option<Seq> {
        self.peers.get(&peer).copied()
    }

    /// `journals` are all that have ended, with the branches of this node.
    pub fn review_pairs(&mut self, journals: &[EndedJournal]) {
        self.pairs.review(journals);
    }

    /// Begins a pass for each journal that has new records. `compared`: the last record that was compared with all peers.
    pub fn review(&mut self, now: Mono, journals: Vec<EndedJournal>, compared: Seq) {
        // A journal that is not listed may be so again, when the node has learned more after its start.
        self.ended.values_mut().for_each(|ended| (ended.available, ended.is_filling) = (RangeSet::default(), false));
        for EndedJournal { journal_id, available, is_filling, was_a_peer, .. } in journals {
            let with_writer = self.compared_with(journal_id.origin).map_or(compared, |overdue| overdue.min(compared));
            let ended = self.ended.entry(journal_id).or_insert_with(|| {
                self.is_unsaved = true;
                let start = if was_a_peer { with_writer } else { Seq(0) };
                Ended::new(now, Position { start, through: None, records: RangeSet::default() })
            });
            if !ended.position.records.includes(&available) {
                ended.begin_pass(now, available.clone());
                self.is_unsaved = true;
            }
            ended.available = available;
            ended.is_filling = is_filling;
        }
    }

    /// The pages to compare now, each with its first record. `last` is the last record of events in this node's journal.
    pub fn due(&mut self, now: Mono, present: &[Origin], last: Seq) -> Vec<(With, Seq)> {
        let returned = present.iter().filter_map(|peer| Some((With::Peer(*peer), self.compared_with(*peer)?.next())));
        let mut due = Vec::from_iter(returned);
        for (journal_id, ended) in self.ended.iter_mut().filter(|(_, ended)| !ended.is_filling) {
            let Some(through) = ended.passing() else { continue };
            if through < last {
                ended.is_slow = now.since(ended.begun) >= CATCHING_UP;
                due.push((With::Ended(*journal_id), through.next()));
                continue;
            }
            ended.has_caught_up = true;
            self.is_unsaved |= ended.end_if_over(now);
        }
        due.extend(self.pairs.due().map(|(pair, first)| (With::EachOther(pair), first)));
        due
    }

    /// A page was compared up to `through`, and its duplicates are excluded. `head` was the end of this node's journal.
    pub fn compared(&mut self, now: Mono, with: With, through: Seq, head: Seq) {
        self.is_unsaved = true;
        match with {
            With::Peer(peer) if through < head => _ = self.peers.insert(peer, through),
            With::Peer(peer) => _ = self.peers.remove(&peer),
            With::EachOther(pair) => self.pairs.compared(pair, through),
            With::Ended(journal_id) => {
                let Some(ended) = self.ended.get_mut(&journal_id) else { return };
                // When a holder that has left returns, its records are new again.
                ended.position.records = ended.position.records.intersection(&ended.available);
                ended.position.through = Some(through);
                if through >= head {
                    ended.has_caught_up = true;
                    ended.end_if_over(now);
                }
            }
        }
    }

    /// Whether the checkpoint must be kept from which windows can be rebuilt without the duplicates.
    pub fn holds_checkpoint(&self, now: Mono) -> bool {
        let is_open = |ended: &&Ended| ended.is_filling || ended.passing().is_some();
        self.ended.values().filter(is_open).any(|ended| now.since(ended.open_since) < CHECKPOINT_HELD)
    }

    /// Whether this node has events that it has yet to compare with records which answers include.
    pub fn is_behind(&self, is_linked: impl Fn(Origin) -> bool) -> bool {
        self.peers.keys().copied().any(is_linked)
            || self.ended.values().any(|ended| ended.passing().is_some() && ended.is_slow && !ended.has_caught_up)
    }
}

#[cfg(test)]
mod tests {
    use millpond_core::{ids::Incarnation, record, time::Span};

    use super::*;

    const PEER: Origin = Origin([2; 16]);
    const LOST: JournalId = JournalId { origin: PEER, incarnation: Incarnation(1) };
    const WITH_LOST: With = With::Ended(LOST);

    fn at(seconds: i64) -> Mono {
        Mono(0).after(Span::from_secs(seconds))
    }

    fn lost(last: u64) -> EndedJournal {
        let available = RangeSet::from_iter([(1, last)]);
        EndedJournal {
            journal_id: LOST,
            available,
            stored_here: RangeSet::default(),
            read_here: RangeSet::default(),
            is_filling: false,
            was_a_peer: true,
        }
    }

    fn restarted(overdue: &Overdue, now: Mono) -> Overdue {
        Overdue::resume(now, record::decode(&record::encode(&overdue.positions())).unwrap())
    }

    #[test]
    fn a_peer_that_returns_is_compared_page_by_page_across_a_restart() {
        let mut overdue = Overdue::default();
        overdue.go_on_without(PEER, Seq(5));
        overdue.go_on_without(PEER, Seq(80));
        assert!(overdue.is_unsaved() && !overdue.is_behind(|_| false));
        assert_eq!(overdue.due(at(0), &[], Seq(100)), []);
        assert_eq!(overdue.due(at(0), &[PEER], Seq(100)), [(With::Peer(PEER), Seq(6))]);
        overdue.compared(at(0), With::Peer(PEER), Seq(50), Seq(100));

        let mut overdue = restarted(&overdue, at(0));
        assert!(overdue.is_behind(|_| true));
        assert_eq!(overdue.due(at(1), &[PEER], Seq(100)), [(With::Peer(PEER), Seq(51))]);
        overdue.compared(at(1), With::Peer(PEER), Seq(100), Seq(100));
        assert_eq!(overdue.positions(), Positions::default());
    }

    #[test]
    fn a_pass_follows_new_events_until_devices_have_resent_theirs() {
        let mut overdue = Overdue::default();
        overdue.review(at(0), vec![lost(30)], Seq(5));
        assert_eq!(overdue.due(at(0), &[], Seq(9)), [(WITH_LOST, Seq(6))]);
        assert!(!overdue.is_behind(|_| false));
        assert_eq!(overdue.due(at(10), &[], Seq(9)), [(WITH_LOST, Seq(6))]);
        assert!(overdue.is_behind(|_| false));
        overdue.compared(at(10), WITH_LOST, Seq(9), Seq(9));
        assert!(!overdue.is_behind(|_| false) && overdue.holds_checkpoint(at(11)));
        assert_eq!(overdue.due(at(11), &[], Seq(9)), []);
        assert_eq!(overdue.due(at(89), &[], Seq(12)), [(WITH_LOST, Seq(10))]);
        overdue.compared(at(90), WITH_LOST, Seq(12), Seq(12));
        assert_eq!(overdue.due(at(91), &[], Seq(20)), []);
        assert!(!overdue.holds_checkpoint(at(91)));
    }

    #[test]
    fn records_that_turn_up_late_are_compared_from_where_their_writer_was_last_met() {
        let mut overdue = Overdue::default();
        overdue.go_on_without(PEER, Seq(5));
        overdue.review(at(0), vec![lost(30)], Seq(70));
        overdue.compared(at(100), WITH_LOST, Seq(90), Seq(90));

        let mut overdue = restarted(&overdue, at(0));
        overdue.review(at(1), Vec::new(), Seq(500));
        overdue.review(at(2), vec![lost(30)], Seq(500));
        assert_eq!(overdue.due(at(2), &[], Seq(500)), []);
        overdue.review(at(3), vec![EndedJournal { is_filling: true, ..lost(31) }], Seq(500));
        assert_eq!(overdue.due(at(3), &[], Seq(500)), []);
        overdue.review(at(4), vec![lost(32)], Seq(500));
        assert_eq!(overdue.due(at(4), &[], Seq(500)), [(WITH_LOST, Seq(6))]);
    }

    #[test]
    fn a_journal_that_keeps_growing_holds_the_checkpoint_for_a_day() {
        let mut overdue = Overdue::default();
        let holds = [1, 86_400, 86_401].map(|second| {
            overdue.review(at(second), vec![lost(second as u64)], Seq(5));
            overdue.holds_checkpoint(at(second))
        });
        assert_eq!(holds, [true, true, false]);
    }

    #[test]
    fn a_journal_that_was_never_a_peer_is_compared_with_all_events() {
        let mut overdue = Overdue::default();
        overdue.review(at(0), vec![EndedJournal { was_a_peer: false, ..lost(30) }], Seq(70));
        assert_eq!(overdue.due(at(0), &[], Seq(90)), [(WITH_LOST, Seq(1))]);
    }

    #[test]
    fn the_records_of_a_holder_that_has_left_during_a_pass_are_compared_when_it_returns() {
        let mut overdue = Overdue::default();
        overdue.review(at(0), vec![lost(30)], Seq(5));
        overdue.review(at(1), vec![lost(20)], Seq(5));
        overdue.compared(at(100), WITH_LOST, Seq(9), Seq(9));
        overdue.review(at(101), vec![lost(30)], Seq(9));
        assert_eq!(overdue.due(at(101), &[], Seq(9)), [(WITH_LOST, Seq(6))]);
    }
}
