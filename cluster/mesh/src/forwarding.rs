//! How far the sinks of the site have come with each journal, so that a peer can continue for a node that is lost.
//!
//! A node forwards its own journal, and tells its peers the cursors. While it is down, a node with its replica forwards
//! from there, as a [duty](crate::duties). Sinks with the same name are the same sink. Cursors only grow, so they can
//! arrive in any order.
//!
//! Invariants
//! 1. A cursor skips no record that a node of the site may still have.
//! 2. A node accepts a cursor of its own journal only for records that it had at its start, and only from a peer whose
//!    replica agrees with the journal. After a restore, the same numbers stand for other records.

use std::collections::{BTreeMap, BTreeSet};

use millpond_core::{
    epoch::{EpochId, Timeline},
    ids::{Origin, Seq},
    planted::{self, Bug},
    record::Track,
    time::{Mono, Span},
};
use serde::{Deserialize, Serialize};

use crate::{replication::JournalId, timelines::Part};

/// Maximum number of pairs of a sink and a journal.
const CURSORS_MAX: usize = 65_536;
/// How long a backlog must not grow before it is forwarded. When a partition heals, records arrive before their node is
/// known to be up. That node has yet to exclude their duplicates.
const REST: Span = Span::from_secs(3);

/// The last records of a journal that a sink has, by track.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    pub sink: String,
    pub journal_id: JournalId,
    pub done: [Seq; 2],
    /// That of the later one, between nodes and on disk.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub epoch: Option<EpochId>,
}

impl Cursor {
    pub fn last(&self) -> Seq {
        self.done.into_iter().fold(Seq(0), Seq::max)
    }

    /// Sets it back to where its epoch ends in a timeline, or to `otherwise` if that lacks the epoch.
    pub fn fit(&mut self, timeline: &Timeline, otherwise: Seq) {
        if let Some(epoch) = self.epoch.take().filter(|_| !timeline.is_blank()) {
            let end = timeline.epochs.end_of(epoch).unwrap_or(otherwise);
            self.done = self.done.map(|done| done.min(end));
        }
    }
}

/// A sink of this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sink {
    /// The tracks that it forwards.
    pub tracks: [bool; 2],
    /// It is for the records of all nodes. Otherwise it is only for those of the nodes that have reported a cursor.
    pub is_of_site: bool,
}

#[derive(Debug)]
pub struct Forwarding {
    me: JournalId,
    /// The last record of this node's journal at its start.
    inherited: Seq,
    /// The last record of this node's events that a sink has, according to any peer.
    forwarded_by_peers: Seq,
    /// The last events of other journals that were given to a sink, which may have them before its cursor says so.
    begun: BTreeMap<JournalId, Seq>,
    pub sinks: BTreeMap<String, Sink>,
    cursors: BTreeMap<(String, JournalId), [Seq; 2]>,
    /// Cursors of this node's journal, by the peer that has reported them.
    unverified: BTreeMap<(Origin, String), [Seq; 2]>,
    unsent: BTreeSet<(String, JournalId)>,
    is_unsaved: bool,
    /// One of the unsaved cursors is the first of its sink and journal.
    has_unsaved_first: bool,
    /// The ends of each backlog, and since when it has had them. `None` after [`REST`].
    backlogs: BTreeMap<(String, JournalId), ([Seq; 2], Option<Mono>)>,
}

impl Forwarding {
    pub fn new(me: JournalId, inherited: Seq, saved: Vec<Cursor>) -> Forwarding {
        Forwarding {
            me,
            inherited,
            forwarded_by_peers: Seq(0),
            begun: BTreeMap::new(),
            sinks: BTreeMap::new(),
            cursors: saved.into_iter().map(|cursor| ((cursor.sink, cursor.journal_id), cursor.done)).collect(),
            unverified: BTreeMap::new(),
            unsent: BTreeSet::new(),
            is_unsaved: false,
            has_unsaved_first: false,
            backlogs: BTreeMap::new(),
        }
    }

    /// A sink of this node has delivered records.
    pub fn delivered(&mut self, cursor: Cursor) {
        let key = (cursor.sink.clone(), cursor.journal_id);
        if self.raise(cursor) {
            self.unsent.insert(key);
        }
    }

    pub fn heard(&mut self, from: Origin, cursors: Vec<Cursor>) {
        for cursor in cursors {
            if cursor.journal_id != self.me {
                self.raise(cursor);
                continue;
            }
            self.forwarded_by_peers = self.forwarded_by_peers.max(cursor.done[Track::Raw as usize]);
            if self.unverified.len() < CURSORS_MAX {
                self.unverified.insert((from, cursor.sink), cursor.done.map(|done| done.min(self.inherited)));
            }
        }
    }

    /// Records have moved from a journal to a branch, and each sink has as many of them as before.
    pub fn inherit(&mut self, from: JournalId, to: Part) {
        for cursor in
            self.all().into_iter().filter(|cursor| cursor.journal_id == from && to.journal_id.incarnation.is_branch())
        {
            let done = cursor.done.map(|done| done.min(to.last));
            self.delivered(Cursor { journal_id: to.journal_id, done, ..cursor });
        }
    }

    /// The numbers of a journal after `last` now stand for other records.
    pub fn cut(&mut self, journal_id: JournalId, last: Seq) {
        for (_, done) in self.cursors.iter_mut().filter(|((_, of), _)| *of == journal_id) {
            *done = done.map(|done| done.min(last));
        }
        self.begun.entry(journal_id).and_modify(|begun| *begun = last.min(*begun));
    }

    /// A sink of this node begins with a backlog.
    pub fn begin(&mut self, journal_id: JournalId, backlog: Backlog) {
        let begun = self.begun.entry(journal_id).or_default();
        *begun = backlog.ends[Track::Raw as usize].max(*begun);
    }

    pub fn begun(&self, journal_id: JournalId) -> Option<Seq> {
        self.begun.get(&journal_id).copied()
    }

    /// A peer reports what it has [begun](Self::begun) with.
    pub fn heard_of_begin(&mut self, journal_id: JournalId, through: Seq) {
        if journal_id == self.me {
            self.forwarded_by_peers = self.forwarded_by_peers.max(through);
        }
    }

    /// The replicas of these peers agree with this node's journal.
    pub fn verify(&mut self, compared: &[Origin]) {
        for ((peer, sink), done) in std::mem::take(&mut self.unverified) {
            if compared.contains(&peer) {
                self.raise(Cursor { sink, journal_id: self.me, done, epoch: None });
            } else {
                self.unverified.insert((peer, sink), done);
            }
        }
    }

    /// Sinks may have this node's events up to here, final or not: peers forward them while they take it for down.
    pub fn forwarded_by_peers(&self) -> Seq {
        self.forwarded_by_peers
    }

    pub fn is_verified(&self) -> bool {
        self.unverified.is_empty()
    }

    fn raise(&mut self, Cursor { sink, journal_id, done, .. }: Cursor) -> bool {
        let key = (sink, journal_id);
        let known = self.cursors.get(&key).copied();
        let raised = known.map_or(done, |known| [0, 1].map(|track| known[track].max(done[track])));
        let is_new = known != Some(raised) && (known.is_some() || self.cursors.len() < CURSORS_MAX);
        if is_new {
            self.cursors.insert(key, raised);
            self.is_unsaved |= journal_id != self.me;
            self.has_unsaved_first |= journal_id != self.me && known.is_none();
        }
        is_new
    }

    pub fn done(&self, sink: &str, journal_id: JournalId) -> Option<[Seq; 2]> {
        self.cursors.get(&(sink.to_owned(), journal_id)).copied()
    }

    pub fn all(&self) -> Vec<Cursor> {
        self.cursors
            .iter()
            .map(|((sink, journal_id), done)| Cursor {
                sink: sink.clone(),
                journal_id: *journal_id,
                done: *done,
                epoch: None,
            })
            .collect()
    }

    /// The cursors that peers have not been told.
    pub fn take_unsent(&mut self) -> Vec<Cursor> {
        let unsent = std::mem::take(&mut self.unsent).into_iter();
        unsent
            .filter_map(|(sink, journal_id)| {
                Some(Cursor { done: self.done(&sink, journal_id)?, sink, journal_id, epoch: None })
            })
            .collect()
    }

    /// Whether saving cannot wait. A cursor is the only sign that its node had the sink. An outdated one only repeats records.
    pub fn must_be_saved(&self) -> bool {
        self.has_unsaved_first && !planted::is(Bug::SaveFirstCursorLate)
    }

    /// The cursors of other journals, if one has changed. A sink saves that of the own journal itself.
    pub fn take_unsaved(&mut self) -> Option<Vec<Cursor>> {
        self.has_unsaved_first = false;
        std::mem::take(&mut self.is_unsaved)
            .then(|| self.all().into_iter().filter(|cursor| cursor.journal_id != self.me).collect())
    }

    /// Notes all present backlogs, by sink and journal.
    pub fn watch(&mut self, now: Mono, backlogs: Vec<((String, JournalId), Backlog)>) {
        let before = std::mem::take(&mut self.backlogs);
        for (key, Backlog { ends, .. }) in backlogs {
            let since = before.get(&key).filter(|known| known.0 == ends).map_or(Some(now), |known| known.1);
            self.backlogs.insert(key, (ends, since.filter(|since| now.since(*since) < REST)));
        }
    }

    /// Whether a backlog has stopped growing.
    pub fn has_rested(&self, sink: &str, journal_id: JournalId, backlog: Backlog) -> bool {
        self.backlogs.get(&(sink.to_owned(), journal_id)) == Some(&(backlog.ends, None))
    }

    /// What a sink of this node can forward of another node's journal: the cursors before and after that. `here` gives
    /// the first range that this node has of a track after a record. `is_gone` tells whether no node will ever have the
    /// records of a track between two numbers.
    pub fn backlog(
        &self,
        (sink, journal_id): (&str, JournalId),
        here: impl Fn(Track, Seq) -> Option<(u64, u64)>,
        is_gone: impl Fn(Track, Seq, Seq) -> bool,
    ) -> Option<Backlog> {
        let of_sink = self.sinks.get(sink)?;
        let done = self.done(sink, journal_id).or(of_sink.is_of_site.then(Default::default))?;
        let mut backlog = Backlog { done, ends: done };
        for track in Track::ALL.into_iter().filter(|track| of_sink.tracks[*track as usize]) {
            let at = track as usize;
            let Some((first, last)) = here(track, done[at]) else { continue };
            if Seq(first) == done[at].next() || is_gone(track, done[at].next(), Seq(first - 1)) {
                (backlog.done[at], backlog.ends[at]) = (Seq(first - 1), Seq(last));
            }
        }
        (backlog.ends != done).then_some(backlog)
    }
}

/// Records that wait for a sink, by track: those after `done`, up to `ends`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backlog {
    pub done: [Seq; 2],
    pub ends: [Seq; 2],
}

#[cfg(test)]
mod tests {
    use millpond_core::ids::Incarnation;

    use super::*;

    const ME: JournalId = JournalId { origin: Origin([1; 16]), incarnation: Incarnation(1) };
    const LOST: JournalId = JournalId { origin: Origin([2; 16]), incarnation: Incarnation(1) };

    fn cursor(journal_id: JournalId, events: u64) -> Vec<Cursor> {
        vec![Cursor { sink: "db".into(), journal_id, done: [Seq(0), Seq(events)], epoch: None }]
    }

    /// The events that a node forwards whose replica has the records 11 to 20.
    fn check(is_of_site: bool, reported: Option<u64>, is_gone: bool, expected: Option<(u64, u64)>) {
        let mut forwarding = Forwarding::new(ME, Seq(0), reported.map(|done| cursor(LOST, done)).unwrap_or_default());
        forwarding.sinks.insert("db".into(), Sink { tracks: [false, true], is_of_site });
        let here = |_, after: Seq| (after.0 < 20).then(|| (after.0.max(10) + 1, 20));
        let backlog = forwarding.backlog(("db", LOST), here, |_, _, _| is_gone);
        assert_eq!(backlog.map(|backlog| (backlog.done[1].0, backlog.ends[1].0)), expected);
    }

    #[test]
    fn a_peer_continues_at_the_cursor_and_skips_only_what_is_gone() {
        check(false, Some(14), false, Some((14, 20)));
        check(false, Some(20), false, None);
        check(false, Some(5), false, None);
        check(false, Some(5), true, Some((10, 20)));
    }

    #[test]
    fn a_sink_in_a_file_gets_nothing_of_a_node_that_did_not_have_it() {
        check(false, None, true, None);
        check(true, None, true, Some((10, 20)));
    }

    #[test]
    fn the_first_cursor_of_a_peer_is_saved_at_once() {
        let mut forwarding = Forwarding::new(ME, Seq(0), Vec::new());
        forwarding.heard(LOST.origin, cursor(LOST, 0));
        assert!(forwarding.must_be_saved());
        assert_eq!(forwarding.take_unsaved(), Some(cursor(LOST, 0)));
        forwarding.heard(LOST.origin, cursor(LOST, 5));
        assert!(!forwarding.must_be_saved());
    }

    #[test]
    fn a_node_learns_how_far_peers_have_forwarded_its_events() {
        let mut forwarding = Forwarding::new(ME, Seq(0), Vec::new());
        forwarding.heard(LOST.origin, [cursor(ME, 50), cursor(LOST, 70)].concat());
        assert_eq!(forwarding.forwarded_by_peers(), Seq(50));
    }

    #[test]
    fn events_count_as_forwarded_before_the_sink_of_a_peer_has_confirmed_them() {
        let mut peer = Forwarding::new(LOST, Seq(0), Vec::new());
        peer.begin(ME, Backlog { done: [Seq(0), Seq(10)], ends: [Seq(0), Seq(50)] });
        let mut forwarding = Forwarding::new(ME, Seq(0), Vec::new());
        forwarding.heard(LOST.origin, peer.all());
        forwarding.heard_of_begin(ME, peer.begun(ME).expect("it has begun"));
        assert_eq!(forwarding.forwarded_by_peers(), Seq(50));
    }

    #[test]
    fn a_node_that_returns_skips_what_was_forwarded_for_it_but_no_new_record() {
        let mut forwarding = Forwarding::new(ME, Seq(30), Vec::new());
        forwarding.heard(LOST.origin, cursor(ME, 50));
        forwarding.verify(&[]);
        assert_eq!(forwarding.done("db", ME), None);
        forwarding.verify(&[LOST.origin]);
        assert_eq!(forwarding.done("db", ME), Some([Seq(0), Seq(30)]));
    }
}
