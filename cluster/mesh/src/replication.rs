//! Decides which records are replicated to which nodes.
//!
//! Each node has a journal for each of its incarnations. An (origin, incarnation) pair identifies a journal, and is
//! called a [`JournalId`] in the code. The track of results is replicated to every node of the site. The track of raw events
//! is replicated to the nodes that [`placement`](crate::placement) chooses among the members that are up. One
//! [`Replication`] per node makes all decisions. Its caller only reads and writes disks and links.
//!
//! # How records are transferred
//! - **Push.** An origin sends committed records at once to the nodes that must store them. When a link falls behind,
//!   pushing continues at the head and leaves a gap. When a holder cannot be reached or stores nothing, the next peer
//!   gets the events too. The origin fills their gaps in the records that are not confirmed yet.
//! - **Pull.** All nodes announce what they have ([`Held`]): when a link comes up, soon after a fetch, a little later
//!   after pushed runs, and from time to time in full. A node fetches what it needs and another one has, in slices:
//!   results newest first, raw events oldest first.
//! - A holder without room for the whole journal keeps its newest records, and the next node that has room becomes a
//!   further holder ([`history`]).
//! - When the holders change, the new ones fetch from the old ones, which keep what they have. A journal whose node is
//!   down gets one more holder. A node with a new store fetches the journals of its earlier ones.
//!
//! # Invariants
//! 1. A pushed run is stored only when it arrived over the link of its origin. A fetched run is stored only when it was
//!    requested from the node that sent it.
//! 2. [`Effect::Confirmed`] counts only what peers have reported as being on disk, and only peers whose link is up,
//!    because a peer that was away may have lost its data. It never waits for records that were confirmed before.
//! 3. No record is fetched again while a fetch of it is running, or while it waits for the disk.
//! 4. Nothing is announced or acknowledged before [`Input::Persisted`] has reported it.
//! 5. Records below a floor (deleted by retention) are neither offered nor fetched, until the replica reclaims them.
//! 6. Everything has a limit: running fetches, pushed runs, and the journals and ranges that are stored per peer.
//! 7. A peer gets no records of this node's journal, and its confirmations do not count, before its replica was
//!    compared with the journal. After a restore, the same numbers stand for other records there
//!    ([`timelines`](crate::timelines)).
//!
//! # Time
//! Only monotonic time, as passed by the caller. Delays and limits are in [`limits`].

use std::collections::{BTreeMap, BTreeSet};

use millpond_core::{
    ids::{Incarnation, Origin, Seq},
    planted::{self, Bug},
    ranges::RangeSet,
    record::{Class, Track},
    time::{Mono, Timestamp},
};
use rand::{SeedableRng, rngs::StdRng};
use serde::{Deserialize, Serialize};

use crate::wire::{Held, Run, Stored};

mod announce;
mod branches;
mod confirm;
mod coverage;
pub mod history;
mod holders;
mod ledger;
pub mod limits;
mod peer;
mod push;
mod redundancy;
mod repair;
mod replicas;
#[cfg(test)]
mod tests;

pub use coverage::Coverage;
use history::{Described, JournalInfo, Kept, Room};
pub use ledger::LedgerRow;
use peer::Peer;
pub use redundancy::Shortage;
use repair::Fetching;
pub use replicas::Copied;
use replicas::Replicas;

/// A journal: one incarnation of an origin.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct JournalId {
    pub origin: Origin,
    pub incarnation: Incarnation,
}

/// The range of records in a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RunKey {
    pub journal_id: JournalId,
    pub track: Track,
    pub first: Seq,
    pub last: Seq,
}

impl RunKey {
    pub fn of(run: &Run) -> RunKey {
        let journal_id = JournalId { origin: run.origin, incarnation: run.incarnation };
        RunKey { journal_id, track: run.track, first: run.first, last: run.last }
    }

    fn stored(&self) -> Stored {
        let JournalId { origin, incarnation } = self.journal_id;
        Stored { origin, incarnation, track: self.track, first: self.first, last: self.last }
    }
}

/// Identifies a fetch of this node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct FetchId(pub u64);

/// The inputs.
#[derive(Clone, Debug, PartialEq)]
pub enum Input {
    /// The members that are up, including this node. Holders are chosen among them, whether there is a link to them or
    /// not.
    Members(Vec<Origin>),
    /// The link to a peer is up, and its certificate was checked. Everything known of the peer is discarded. When a new
    /// link replaces an old one, [`Input::PeerDown`] may be missing for the old link, but must not follow later.
    PeerUp(Origin),
    /// The link has closed, and with it all fetches over it. They need no [`Input::FetchEnded`].
    PeerDown(Origin),
    /// This node's journal is on disk up to `head`. `last` is the last record of each track (`Track as usize`), 0 for
    /// none.
    Committed { head: Seq, last: [Seq; 2] },
    /// A peer has sent [`Message::Held`](crate::wire::Message::Held).
    Heard { from: Origin, held: Vec<Held> },
    /// A valid run ([`Run::is_sound`]) has arrived: pushed by a peer (`live`), or in response to a fetch. The effect is
    /// [`Effect::Keep`] or [`Effect::Ignore`].
    Arrived { from: Origin, run: RunKey, live: bool },
    /// A run is on disk. `RunKey` is the whole run, not only its new records.
    Persisted(RunKey),
    /// A run could not be stored. It is fetched again later, after a pause.
    NotPersisted(RunKey),
    /// Retention has deleted records of a replica up to `floor`.
    Dropped { journal_id: JournalId, track: Track, floor: Seq },
    /// Some of them were deleted because of their age.
    Aged { journal_id: JournalId, class: Class, last: Seq },
    /// A replica has lowered the floor of its events, as [`Replication::reclaimable`] advises.
    Reclaimed { journal_id: JournalId, floor: Seq },
    /// What a replica on disk has stored about its journal.
    Remembered { journal_id: JournalId, info: JournalInfo },
    /// A peer, which writes to this journal, has sent [`Message::Journals`](crate::wire::Message::Journals).
    Described { by: JournalId, all: Vec<Described> },
    /// What this node's journal keeps, and the room for its replicas. `today` is a date that can be trusted.
    Measured { kept: Kept, rooms: BTreeMap<JournalId, Room>, today: Timestamp },
    /// How many other members the site has. `is_reduced`: it has removed one.
    Peers { count: usize, is_reduced: bool },
    /// `site.ack` has changed from `local` to `auto`.
    AckBecameAuto,
    /// A replica was replaced by an empty one. Its records are fetched again.
    Discarded(JournalId),
    /// A peer has sent [`Message::Stored`](crate::wire::Message::Stored).
    PeerStored { from: Origin, stored: Vec<Stored> },
    /// A push was not sent, because the queue of the link was full.
    PushFailed { to: Origin, track: Track },
    /// A fetch has ended. No run of it may follow.
    FetchEnded { id: FetchId, how: FetchEnd },
    /// The peer's replica of this node's journal does not differ from it. Responds to [`Effect::Compare`].
    Compared(Origin),
    /// Time has passed. Expected about every 100 ms.
    Tick,
}

/// How a fetch ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchEnd {
    /// The peer has sent everything that it wanted to.
    Done,
    /// The peer is busy. Retry after this delay.
    Busy { retry_ms: u32 },
    /// The peer does not have the range or the journal.
    Unknown,
    /// The stream broke or timed out, or its content was malformed.
    Failed,
}

/// The effects.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    /// Send [`Message::Held`](crate::wire::Message::Held).
    Announce { to: Origin, held: Vec<Held> },
    /// Read the own journal and send the range as runs, in ascending order. If that fails, pass [`Input::PushFailed`].
    Push { to: Origin, track: Track, first: Seq, last: Seq },
    /// Send a [`Request::Repair`](crate::wire::Request::Repair). Each fetch must end with one [`Input::FetchEnded`],
    /// unless its link closes.
    Fetch { id: FetchId, from: Origin, run: RunKey, bytes_max: u64 },
    /// Send [`Message::Stored`](crate::wire::Message::Stored).
    Acknowledge { to: Origin, stored: Vec<Stored> },
    /// Store the run that has just arrived. Then pass [`Input::Persisted`] or [`Input::NotPersisted`].
    Keep(RunKey),
    /// Drop the run that has just arrived.
    Ignore(RunKey, Why),
    /// Each record that this node has written since its start, up to `head`, was stored by `replicas` other nodes.
    /// Acknowledgements that wait for the site can be sent. Records from before the start are replicated too,
    /// but not waited for.
    Confirmed { head: Seq },
    /// Acknowledgements up to `head` can be sent without that, because the node continues without some peers.
    Released { head: Seq },
    /// Compare the peer's replica of this node's journal with the journal. If they do not differ, pass
    /// [`Input::Compared`]. Otherwise this node was restored from an earlier state of its disk.
    Compare { with: Origin },
}

/// Why a run is dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Why {
    /// A pushed run of a journal that is not the sender's.
    NotItsOrigin,
    /// A fetched run that was not requested, or not from this peer.
    NotAsked,
    /// A run of this node's own store.
    Own,
    /// All of it is on disk or waits for the disk.
    Held,
    /// The maximum number of journals has been reached.
    TooMany,
}

/// The fixed settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    pub me: JournalId,
    /// The number of other nodes that store each raw record.
    pub replicas: usize,
    /// Whether acknowledgements of devices wait for [`Effect::Confirmed`].
    pub is_awaited: bool,
    /// They wait only a few seconds for peers that are missing or store nothing.
    pub continues_alone: bool,
    /// For the jitter of retries.
    pub seed: u64,
}

/// One node's view of which nodes have which records. See the module's documentation.
#[derive(Debug)]
pub struct Replication {
    settings: Settings,
    head: Seq,
    last: [Seq; 2],
    alive: Vec<Origin>,
    /// The time of the first and of the last input.
    begun: Option<Mono>,
    now: Mono,
    /// When members went down.
    down_since: BTreeMap<Origin, Mono>,
    peers: BTreeMap<Origin, Peer>,
    copies: Replicas,
    fetches: BTreeMap<FetchId, Fetching>,
    next_fetch: FetchId,
    confirmed: Seq,
    /// No acknowledgement waits for the records up to here.
    released: Seq,
    awaited: confirm::Awaited,
    /// Of this node's journal; `None` until it is measured.
    kept: Option<Kept>,
    infos: BTreeMap<JournalId, JournalInfo>,
    rooms: BTreeMap<JournalId, Room>,
    /// The newest incarnation of this node that other nodes know.
    newest: Incarnation,
    /// Nothing is fetched before this time, because a write to the disk has failed.
    rests_until: Mono,
    jitter: StdRng,
}

impl Replication {
    /// `head` and `last` are as in [`Input::Committed`]. `copies` are the replicas on disk.
    pub fn new(settings: Settings, head: Seq, last: [Seq; 2], copies: impl IntoIterator<Item = Copied>) -> Replication {
        Replication {
            settings,
            head,
            last,
            alive: vec![settings.me.origin],
            begun: None,
            now: Mono(0),
            down_since: BTreeMap::new(),
            peers: BTreeMap::new(),
            copies: Replicas::new(copies),
            fetches: BTreeMap::new(),
            next_fetch: FetchId(1),
            confirmed: head,
            released: head,
            awaited: confirm::Awaited::new(settings.replicas),
            kept: None,
            infos: BTreeMap::new(),
            rooms: BTreeMap::new(),
            newest: settings.me.incarnation,
            rests_until: Mono(0),
            jitter: StdRng::seed_from_u64(settings.seed),
        }
    }

    /// Applies an input and appends the effects.
    pub fn handle(&mut self, now: Mono, input: Input, effects: &mut Vec<Effect>) {
        self.begun.get_or_insert(now);
        self.now = now;
        match input {
            Input::Members(alive) => {
                self.members_changed(alive);
                self.forget_peers();
                self.repair(now, effects);
            }
            Input::PeerUp(peer) => self.peer_up(now, peer, effects),
            Input::PeerDown(peer) => {
                self.fetches.retain(|_, fetch| fetch.from != peer);
                self.peers.entry(peer).and_modify(Peer::down);
                self.forget_peers();
                self.repair(now, effects);
            }
            Input::Committed { head, last } => {
                (self.head, self.last) = (head.max(self.head), last);
                self.push(now, effects);
                self.confirm(effects);
            }
            Input::Heard { from, held } => {
                self.heard(now, from, held, effects);
                self.note_heard(from);
                self.confirm(effects);
                self.repair(now, effects);
            }
            Input::Arrived { from, run, live } => self.arrived(from, run, live, effects),
            Input::Persisted(run) => self.persisted(now, run, effects),
            Input::NotPersisted(run) => {
                self.copies.lost(run);
                self.rests_until = now.after(limits::DISK_PAUSE);
            }
            Input::Dropped { journal_id, track, floor } => self.copies.raise_floor(journal_id, track, floor),
            Input::Aged { journal_id, class, last } => self.aged(journal_id, class, last),
            Input::Reclaimed { journal_id, floor } => {
                self.copies.reclaim(journal_id, floor);
                self.peers.values_mut().for_each(|peer| peer.announce_all_at = now);
            }
            Input::Remembered { journal_id, info } => _ = self.infos.entry(journal_id).or_insert(info),
            Input::Described { by, all } => self.hear_described(by, all),
            Input::Measured { kept, rooms, today } => {
                self.kept = Some(kept);
                self.rooms = rooms;
                self.expire(today, kept.limits.map_or(i64::MAX, |limits| limits[Class::Raw as usize].max_age_ms));
            }
            Input::Peers { count, is_reduced } => {
                self.awaited.possible = self.settings.replicas.min(count);
                self.awaited.wanted = if is_reduced { self.awaited.possible } else { self.settings.replicas };
                self.confirm(effects);
            }
            Input::AckBecameAuto => self.begin_to_wait(effects),
            Input::Discarded(journal_id) => {
                self.copies.discard(journal_id);
                self.peers.values_mut().for_each(|peer| peer.announce_all_at = now);
            }
            Input::PeerStored { from, stored } => {
                let has_caught_up = self.peer_stored(now, from, &stored);
                self.confirm(effects);
                if has_caught_up {
                    self.catch_up(now, effects);
                }
            }
            Input::PushFailed { to, track } => self.push_failed(now, to, track),
            Input::FetchEnded { id, how } => {
                self.fetch_ended(now, id, how);
                self.repair(now, effects);
            }
            Input::Compared(peer) => {
                let head = self.head;
                self.peers.entry(peer).and_modify(|peer| peer.compared(head));
                self.announce_all(now, peer, effects);
                self.confirm(effects);
            }
            Input::Tick => {
                self.watch_pushes(now);
                self.confirm(effects);
                self.catch_up(now, effects);
                self.announce_due(now, effects);
                self.repair(now, effects);
            }
        }
    }

    /// The parts of a range that may be served to other nodes. A run must lie within one of them, because it claims to
    /// be complete.
    pub fn offered(&self, journal_id: JournalId, track: Track, first: Seq, last: Seq) -> Vec<(u64, u64)> {
        let all = if journal_id == self.settings.me {
            [(1, self.head.0)].into_iter().filter(|(first, last)| first <= last).collect()
        } else {
            self.copies.offered(journal_id, track)
        };
        let asked: RangeSet = [(first.0, last.0)].into_iter().collect();
        all.intersection(&asked).iter().collect()
    }

    /// The newest incarnation of this node that its peers know.
    pub fn newest_known(&self) -> Incarnation {
        self.newest
    }

    /// Peers that offer records of a track of some journals.
    pub fn who_offers(&self, track: Track, wanted: impl Fn(JournalId) -> bool) -> Vec<Origin> {
        let offers = |peer: &Peer| {
            let mut journal_ids = peer.held.keys().filter(|(journal_id, held)| *held == track && wanted(*journal_id));
            journal_ids
                .any(|(journal_id, track)| peer.offers(*journal_id, *track).is_some_and(|offered| !offered.is_empty()))
        };
        self.peers.iter().filter(|(_, known)| offers(known)).map(|(peer, _)| *peer).collect()
    }

    fn peer_up(&mut self, now: Mono, peer: Origin, effects: &mut Vec<Effect>) {
        if peer == self.settings.me.origin {
            return;
        }
        self.fetches.retain(|_, fetch| fetch.from != peer);
        self.peers.insert(peer, Peer::up(now, self.head));
        effects.push(Effect::Compare { with: peer });
        self.announce_all(now, peer, effects);
        self.forget_peers();
    }

    /// Removes peers that are not connected and not up when there are too many, lowest origin first.
    fn forget_peers(&mut self) {
        let alive: BTreeSet<Origin> = self.alive.iter().copied().collect();
        let mut over = self.peers.len().saturating_sub(limits::PEERS_MAX);
        self.peers.retain(|origin, peer| {
            let goes = over > 0 && !peer.is_up && !alive.contains(origin);
            over -= usize::from(goes);
            !goes
        });
    }

    fn arrived(&mut self, from: Origin, run: RunKey, live: bool, effects: &mut Vec<Effect>) {
        match self.judge(from, run, live) {
            Ok(()) => {
                self.copies.expect(run, live);
                effects.push(Effect::Keep(run));
            }
            Err(why) => {
                // The acknowledgement may have been lost.
                if why == Why::Held && from == run.journal_id.origin && self.copies.covers(run) {
                    effects.push(Effect::Acknowledge { to: from, stored: vec![run.stored()] });
                }
                effects.push(Effect::Ignore(run, why));
            }
        }
    }

    fn judge(&mut self, from: Origin, run: RunKey, live: bool) -> Result<(), Why> {
        if run.journal_id.origin == self.settings.me.origin && !self.is_for_me(run.journal_id, run.track) {
            return Err(Why::Own);
        }
        if live {
            if from != run.journal_id.origin && !planted::is(Bug::SkipIdentityCheck) {
                return Err(Why::NotItsOrigin);
            }
        } else {
            let asked = self.fetches.values_mut().find(|fetch| fetch.from == from && fetch.is_answered_by(&run));
            asked.ok_or(Why::NotAsked)?.progress = true;
        }
        if self.copies.is_expected(run) {
            return Err(Why::Held);
        }
        if self.copies.is_full(run.journal_id) { Err(Why::TooMany) } else { Ok(()) }
    }

    fn persisted(&mut self, now: Mono, run: RunKey, effects: &mut Vec<Effect>) {
        let repaired = self.copies.persisted(run);
        if self.peers.get(&run.journal_id.origin).is_some_and(|peer| peer.is_up) {
            effects.push(Effect::Acknowledge { to: run.journal_id.origin, stored: vec![run.stored()] });
        }
        self.note_change(now, run, repaired);
    }
}
