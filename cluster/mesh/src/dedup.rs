//! Deduplicates events that two nodes have stored: one of them excludes the event from its windows.
//!
//! A device that got no acknowledgement resends an event, perhaps to another node. That node may not know that the
//! first one has stored it, because the first one is down or cut off and its records were not replicated. When both
//! nodes are connected again, one of them excludes the event by a record in its journal
//! ([`RecordKind::LeftOut`](millpond_core::record::RecordKind::LeftOut)) and rebuilds its windows.
//!
//! Each node works through its own records in rounds. In a round it queries all peers for the devices that have
//! published to them. For devices that have published to both nodes, it then queries which of its events the peer has
//! too. The node to which the device moved later keeps the event, unless the event is already final at the other one.
//! After a round the node's records up to that point are *final* (`settled` in the code; see [`finality`]).
//!
//! Invariants
//! 1. A node queries after its own events are on disk. Of two nodes that have an event, at least the one that queries
//!    later sees the other's.
//! 2. Events that were compared with a peer are never excluded in its favor. Until they were compared with all peers,
//!    an older checkpoint is kept for up to a day, so that windows can be rebuilt without them.
//! 3. A round waits only briefly for a node that does not respond, if it has a majority without that node.
//! 4. After a start, arriving devices wait until all peers have reported which devices have published to them, but at
//!    most for [`TIMEOUT`]. Otherwise a device could resend events that this node does not know to be stored.
//! 5. No comparison is abandoned. What a round cannot compare is made up for later ([`overdue`]), also for
//!    journals that have ended ([`pairs`]).
//!
//! Events are identified by their sequence numbers ([`events`]), or else by time and content ([`timed`]). The clock is
//! monotonic.

pub mod events;
pub mod finality;
pub mod overdue;
pub mod own_past;
pub mod pairs;
pub mod round;
pub mod timed;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use millpond_core::{
    ids::{Incarnation, Origin, Seq},
    record::{EndedExclusion, Home, LeftOut},
    time::{Mono, Span},
};

use self::{
    events::Arrivals,
    finality::{Attendance, Attending, Finality},
    overdue::{EndedJournal, Overdue, Positions, With},
    own_past::{Branch, OwnPast},
};
use crate::{
    links::{LinkId, Peer},
    replication::JournalId,
};

/// Minimum time between two rounds.
const EVERY: Span = Span::from_secs(1);
/// After a start, how long arriving devices wait for the device homes that peers report.
const TIMEOUT: Span = Span::from_secs(5);
/// Maximum number of device homes in a response.
const HOMES_MAX: usize = 10_000;
/// Devices have resent their events within this time.
const RESENDING: Span = Span::from_secs(90);
/// An older checkpoint waits this long for a comparison. New events wait while the windows are rebuilt from it.
const CHECKPOINT_HELD: Span = Span::from_secs(24 * 3600);
/// Stands for the peers of a node that has met none yet.
pub const UNMET: Origin = Origin([0; 16]);

/// What is known of the devices' earlier homes, and the state of the rounds.
#[derive(Debug)]
pub struct Dedup {
    begun: Mono,
    tried_at: Mono,
    attendance: Attendance,
    /// The peers and the last record of the round that is running.
    round: Option<(Vec<Origin>, Seq)>,
    /// Events are being excluded. A checkpoint taken now would still contain them.
    rebuilds: bool,
    /// When devices started to publish here, by record of this journal; `log` has the same in journal order.
    arrivals: Arc<Arrivals>,
    log: Vec<(Seq, Home)>,
    others: BTreeMap<Origin, Other>,
    /// Arriving devices no longer have to wait.
    is_open: bool,
    /// The last record of each replica that excludes events from its node's windows.
    excluded: BTreeMap<JournalId, Seq>,
    /// What any journal of the site has excluded for those that have ended.
    in_ended: BTreeMap<JournalId, Vec<LeftOut>>,
    own_past: OwnPast,
    overdue: Overdue,
    /// The node has a cloud, and has not heard from it since its start.
    has_unmet_cloud: bool,
    /// How often events of its branches were found: at all, before the running round, and before the last one that was done.
    branches_found: u64,
    branches_comparing: u64,
    branches_compared: u64,
}

#[derive(Debug, Default)]
struct Other {
    incarnation: Incarnation,
    /// Device homes are known up to this record of its journal.
    through: Seq,
    devices: BTreeSet<String>,
    /// The link over which it last reported device homes.
    heard: Option<LinkId>,
}

/// A request for the devices that have published to a peer, according to records of its journal after `after`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HomesQuery {
    pub peer: Origin,
    pub incarnation: Incarnation,
    pub after: Seq,
}

/// The response to a [`HomesQuery`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reported {
    pub from: Origin,
    pub link: LinkId,
    pub incarnation: Incarnation,
    pub homes: Vec<Home>,
    pub through: Seq,
}

/// Who has not told its timelines since this node's start.
#[derive(Clone, Copy, Debug)]
pub struct Unmet {
    pub cloud: bool,
    pub peer: bool,
}

/// Devices that have published here and to other nodes, with those nodes.
pub type Shared = BTreeMap<String, BTreeSet<Origin>>;

/// The next step of deduplication.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Next {
    /// There is nothing to do, or a node must be waited for.
    Wait,
    /// All events were compared with all peers, so that holds for all records.
    AllFinal,
    /// Compare events with peers. Then call [`Dedup::ended`].
    Round(Plan),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The peers that take part, and how far the events have come with regard to each.
    pub peers: Vec<(HomesQuery, Finality)>,
    /// The first and the last record to compare. Afterwards they are final.
    pub records: (Seq, Seq),
    /// Afterwards they count as compared with all peers.
    pub is_complete: bool,
    /// Otherwise it must be stored that they are final, because a peer could come to rely on that.
    pub has_peers: bool,
    /// The pages of overdue comparisons, each with its first record. Report them with [`Dedup::made_up`].
    pub overdue: Vec<(With, Seq)>,
    /// Call [`Dedup::made_up`] even without such pages.
    pub must_store: bool,
}

/// How a round has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Done,
    Unanswered(Origin),
    /// This node could not read or write.
    Failed,
}

impl Dedup {
    /// A node without a majority waits for its peers for `alone_after`.
    pub fn new(now: Mono, alone_after: Span) -> Dedup {
        Dedup {
            begun: now,
            tried_at: now,
            attendance: Attendance::new(alone_after),
            round: None,
            rebuilds: false,
            arrivals: Arc::default(),
            log: Vec::new(),
            others: BTreeMap::new(),
            is_open: false,
            excluded: BTreeMap::new(),
            in_ended: BTreeMap::new(),
            own_past: OwnPast::new(now),
            overdue: Overdue::default(),
            has_unmet_cloud: false,
            branches_found: 0,
            branches_comparing: 0,
            branches_compared: 0,
        }
    }

    /// A device started to publish here, according to a record of this journal.
    pub fn arrived(&mut self, record: Seq, home: &Home) {
        let arrivals = Arc::make_mut(&mut self.arrivals).entry(home.device.clone()).or_default();
        if arrivals.last().is_none_or(|(_, moves)| *moves != home.moves) {
            arrivals.push((record, home.moves));
            self.log.push((record, home.clone()));
        }
    }

    pub fn arrivals(&self) -> Arc<Arrivals> {
        self.arrivals.clone()
    }

    /// A record of a replica excludes events from its node's windows.
    pub fn excludes(&mut self, journal_id: JournalId, record: Seq) {
        let known = self.excluded.entry(journal_id).or_default();
        *known = record.max(*known);
    }

    /// The last such record; 0 for none.
    pub fn excluded(&self, journal_id: JournalId) -> Seq {
        self.excluded.get(&journal_id).copied().unwrap_or_default()
    }

    /// A record of any journal excludes events of one that has ended.
    pub fn excludes_in_ended(&mut self, EndedExclusion { origin, incarnation, left }: EndedExclusion) {
        self.in_ended.entry(JournalId { origin, incarnation }).or_default().push(left);
    }

    /// The exclusions that belong into the replicas of journals that have ended. Each list only grows.
    pub fn exclusions_in_ended(&self) -> &BTreeMap<JournalId, Vec<LeftOut>> {
        &self.in_ended
    }

    /// The numbers of a journal after `last` now stand for other records.
    pub fn cut(&mut self, journal_id: JournalId, last: Seq) {
        self.excluded.retain(|of, record| *of != journal_id || *record <= last);
        if let Some(other) =
            self.others.get_mut(&journal_id.origin).filter(|of| of.incarnation == journal_id.incarnation)
        {
            other.through = other.through.min(last);
        }
    }

    pub fn own_past(&self) -> &OwnPast {
        &self.own_past
    }

    pub fn note_fork(&mut self) {
        self.own_past.note_fork();
    }

    /// See [`OwnPast::review`]. Returns whether a doubt has begun.
    pub fn review_own_past(&mut self, now: Mono, unmet: Unmet, branches: &[Branch]) -> bool {
        let has_doubted = self.own_past.is_doubted();
        self.has_unmet_cloud = unmet.cloud;
        if self.own_past.review(now, unmet.cloud || unmet.peer, branches) {
            self.found_branch();
        }
        self.own_past.is_doubted() && !has_doubted
    }

    /// Continues the overdue comparisons of an earlier run.
    pub fn resume(&mut self, stored: Positions) {
        self.overdue = Overdue::resume(self.begun, stored);
    }

    /// See [`Overdue::review`]. The journal of `me` is compared with its own branches by [`own_past`].
    pub fn review_ended(&mut self, now: Mono, me: Origin, mut journals: Vec<EndedJournal>, compared: Seq) {
        self.overdue.review_pairs(&journals);
        journals.retain(|ended| ended.journal_id.origin != me || !ended.journal_id.incarnation.is_branch());
        self.overdue.review(now, journals, compared);
    }

    /// The running round has compared overdue pages, each up to a record. Returns what it must store before events count as
    /// compared.
    pub fn made_up(&mut self, now: Mono, pages: &[(With, Seq)]) -> Positions {
        let head = self.round.as_ref().map_or(Seq::END, |(_, head)| *head);
        pages.iter().for_each(|(with, through)| self.overdue.compared(now, *with, *through, head));
        self.overdue.positions()
    }

    /// Whether answers need a warning, because a comparison is still to be made.
    pub fn may_count_twice(&self, is_linked: impl Fn(Origin) -> bool) -> bool {
        self.own_past.may_count_twice() || self.overdue.is_behind(is_linked)
    }

    /// A branch of this node's journal has events, which devices may have sent again after the restore.
    pub fn found_branch(&mut self) {
        self.branches_found += 1;
    }

    /// Whether the next or the running round has to compare with this branch.
    pub fn compares_with(&self, journal_id: JournalId) -> bool {
        self.own_past.yields_to(journal_id) && (self.own_past.is_doubted() || self.has_new_branch())
    }

    pub(crate) fn has_new_branch(&self) -> bool {
        self.branches_found > self.branches_compared
    }

    /// Whether a round may begin.
    pub fn is_due(&self, now: Mono) -> bool {
        self.round.is_none() && now.since(self.tried_at) >= EVERY
    }

    /// Begins a round unless it must wait for a peer. `last` is the last record of events in this node's journal, which
    /// ends at `head`.
    pub fn next<'a>(
        &mut self,
        now: Mono,
        (last, head): (Seq, Seq),
        finality: Finality,
        known: impl Iterator<Item = (Origin, Option<&'a Peer>)>,
    ) -> Next {
        let hellos: BTreeMap<_, _> =
            known.map(|(origin, peer)| (origin, peer.and_then(|peer| peer.hello.as_ref()))).collect();
        let linked: Vec<(Origin, bool)> = hellos.iter().map(|(origin, hello)| (*origin, hello.is_some())).collect();
        let attending = self.attendance.call(now, &linked);
        if let Some(attending) = &attending {
            self.note_overdue_peers(&linked, attending, finality);
        }
        let overdue = attending.as_ref().map(|attending| self.overdue.due(now, &attending.present, last));
        let overdue = overdue.unwrap_or_default();
        let must_store = self.overdue.is_unsaved();
        let has_more_to_do = attending.is_some() && (must_store || !overdue.is_empty());
        if last <= finality.compared && !has_more_to_do {
            attending.iter().for_each(|attending| self.attendance.attended(&attending.present, head));
            self.own_past.compared();
            return Next::AllFinal;
        }
        let Some(Attending { present, is_complete, .. }) = attending else {
            self.tried_at = now;
            return Next::Wait;
        };
        let of_peer = |origin: &Origin| {
            let hello = hellos[origin]?;
            Some((self.query(*origin, hello.incarnation), self.finality_with(*origin, finality)))
        };
        let peers: Vec<_> = present.iter().filter_map(of_peer).collect();
        // Without peers, only the cloud can tell that this node was restored.
        let awaits_cloud = self.has_unmet_cloud && linked.is_empty() && now.since(self.begun) < CHECKPOINT_HELD;
        let holds_checkpoint = self.own_past.is_doubted() || awaits_cloud || self.overdue.holds_checkpoint(now);
        let is_complete = is_complete && !holds_checkpoint;
        let with_replicas = if self.has_new_branch() { finality.compared } else { finality.settled };
        let with_peers = present.iter().map(|peer| self.attendance.with(*peer, finality).compared);
        let after = with_peers.fold(with_replicas, Seq::min);
        self.branches_comparing = self.branches_found;
        self.tried_at = now;
        if last <= after && !is_complete && !has_more_to_do {
            self.own_past.compared();
            return Next::Wait;
        }
        self.round = Some((present, head));
        let has_peers = !linked.is_empty();
        Next::Round(Plan { peers, records: (after.next(), head), is_complete, has_peers, overdue, must_store })
    }

    /// Notes the peers that a round no longer waits for, although it has not compared with them.
    fn note_overdue_peers(&mut self, known: &[(Origin, bool)], attending: &Attending, finality: Finality) {
        for peer in &attending.long_absent {
            self.overdue.go_on_without(*peer, self.attendance.with(*peer, finality).compared);
        }
        if known.iter().all(|(peer, _)| *peer != UNMET)
            && let Some(compared) = self.overdue.forget_peer(UNMET)
        {
            known.iter().for_each(|(peer, _)| self.overdue.go_on_without(*peer, compared));
        }
    }

    /// How far this node's events have come with regard to a peer, given how far they have with regard to all.
    pub fn finality_with(&self, peer: Origin, finality: Finality) -> Finality {
        let with = self.attendance.with(peer, finality);
        let compared = self.overdue.compared_with(peer).map_or(with.compared, |overdue| overdue.min(with.compared));
        Finality { compared, ..with }
    }

    /// Requests what a peer has not reported yet.
    pub fn query(&self, peer: Origin, incarnation: Incarnation) -> HomesQuery {
        let other = self.others.get(&peer).filter(|other| other.incarnation == incarnation);
        HomesQuery { peer, incarnation, after: other.map_or(Seq(0), |other| other.through) }
    }

    /// A round has found events to exclude, and windows are about to be rebuilt.
    pub fn rebuilding(&mut self) {
        self.rebuilds = true;
    }

    /// The round has ended.
    pub fn ended(&mut self, now: Mono, outcome: Outcome) {
        self.rebuilds = false;
        let Some((peers, through)) = self.round.take() else { return };
        match outcome {
            Outcome::Done => {
                self.attendance.attended(&peers, through);
                self.overdue.saved();
                self.branches_compared = self.branches_comparing;
                if !self.has_new_branch() {
                    self.own_past.compared();
                }
            }
            Outcome::Unanswered(peer) => self.attendance.failed(now, peer, self.tried_at),
            Outcome::Failed => {}
        }
    }

    /// Whether checkpoints are valid: windows are not being rebuilt.
    pub fn is_steady(&self) -> bool {
        !self.rebuilds
    }

    /// Applies the response of a peer. Its homes also belong into [`Devices`](crate::devices::Devices).
    pub fn reported(&mut self, reported: &Reported) -> Shared {
        let other = self.others.entry(reported.from).or_default();
        if other.incarnation != reported.incarnation {
            *other = Other { incarnation: reported.incarnation, ..Other::default() };
        }
        other.through = other.through.max(reported.through);
        other.heard = Some(reported.link);
        other.devices.extend(reported.homes.iter().map(|home| home.device.clone()));
        self.shared()
    }

    fn shared(&self) -> Shared {
        let mut shared = Shared::new();
        for (origin, other) in &self.others {
            for device in other.devices.iter().filter(|device| self.arrivals.contains_key(*device)) {
                shared.entry(device.clone()).or_default().insert(*origin);
            }
        }
        shared
    }

    /// The homes to report to a peer that knows them up to `after`, and the record up to which it then knows them.
    /// `head` is the end of this journal.
    pub fn report(&self, after: Seq, head: Seq) -> (Vec<Home>, Seq) {
        let from = self.log.partition_point(|(record, _)| *record <= after);
        let mut log = self.log[from..].iter();
        let mut homes: Vec<&(Seq, Home)> = log.by_ref().take(HOMES_MAX).collect();
        // A response never ends in the middle of a record's homes.
        if let Some((last, _)) = homes.last().copied() {
            homes.extend(log.by_ref().take_while(|(record, _)| record == last));
        }
        let is_all = from + homes.len() == self.log.len();
        let through = if is_all { head } else { homes.last().map_or(head, |(record, _)| *record) };
        (homes.into_iter().map(|(_, home)| home.clone()).collect(), through)
    }

    /// Whether arriving devices can be handled (invariant 4). `is_alone`: this node neither knows nor looks for others.
    pub fn is_open<'a>(
        &mut self,
        now: Mono,
        is_alone: bool,
        mut known: impl Iterator<Item = (Origin, Option<&'a Peer>)>,
    ) -> bool {
        if self.is_open {
            return true;
        }
        let has_reported = |(origin, peer): (Origin, Option<&Peer>)| {
            let heard = self.others.get(&origin).and_then(|other| other.heard);
            peer.is_some_and(|peer| heard == Some(peer.link))
        };
        let all = known.next().is_some_and(has_reported) && known.all(has_reported);
        self.is_open = all || is_alone || now.since(self.begun) >= TIMEOUT;
        self.is_open
    }
}

#[cfg(test)]
mod tests;
