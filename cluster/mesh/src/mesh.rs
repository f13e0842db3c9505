//! The mesh of a node: its state machines, and what they tell each other.
//!
//! ```text
//!                      ┌─ membership ── who is up ──┬──────────────┬──▶ duties, forwarding
//! links, messages ─────┤                            ▼              ▼
//!                      ├─ replication ── runs ──▶ devices ──▶ failover, dedup
//! journal, replicas ───┤                            │ homes
//!                      │                            ▼
//! operators, devices ──┴─ documents ── changes ──▶ twins, commands, definitions, shared entries
//! ```
//!
//! Each machine decides about one subject and knows none of the others. [`MeshCore`] passes inputs to them and turns an
//! effect of one into the input of another. What remains are the [`Effect`]s that need a network, a disk or the data
//! plane. The caller carries them out in order.
//!
//! Invariants
//! 1. Nothing here waits, reads a clock or draws randomness: a run is a function of the inputs.
//! 2. What records say is applied before they are stored, so that a record in a replica is never unknown.
//! 3. After a panic, the caller closes all links. Every machine accepts a peer that connects again.

mod arrivals;
mod branches;
mod devices;
mod duties;
mod edits;
mod effect;
mod entries;
mod history;
mod members;
mod outlook;
mod peers;
pub mod query_plan;
mod records;
#[cfg(test)]
mod tests;
mod timelines;
mod troubles;

use core::net::SocketAddr;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bytes::Bytes;
use millpond_core::{
    clock::judge::ClockBasis,
    definitions::DefinitionSet,
    ids::{Incarnation, Origin, Seq},
    record::{RecordKind, Track},
    time::{Mono, Span, Timestamp},
};
use rand::RngExt;

pub use self::{
    arrivals::{Arrival, Asked, Seen},
    branches::{InCloud, InEnded, Refill, Refilled},
    devices::{CommandError, Placed},
    edits::{CloudEdit, EditError},
    effect::Effect,
    entries::DefinitionEdits,
    troubles::{Condition, Facts},
};
use crate::{
    commands::{self, Commands, Entry},
    dedup::{self, Dedup},
    definitions::{Definitions, Heads},
    devices::{DeviceType, Devices},
    documents::{self, Documents, SaveId},
    duties::Duties,
    failover::{Failover, Ranges, Recovered},
    forwarding::{Cursor, Forwarding},
    links::{self, LinkId, Links},
    membership::{self, Member, Membership, TimerToken},
    outlook::Outlook,
    promises::Promises,
    replication::{self, Copied, FetchEnd, FetchId, JournalId, Replication, RunKey},
    roster::{Listed, Roster},
    shared::{Entries, sealing::Keyring},
    troubles::Troubles,
    twins::{Reported, Twins},
    wire::{Message, Run},
};

/// Maximum time between two ticks of the documents.
const DOCUMENTS_TICK_MAX: Span = Span::from_secs(1);

/// Both clocks of a node. The wall clock may be wrong, and jump.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Time {
    pub now: Mono,
    pub wall: Timestamp,
    pub basis: ClockBasis,
    /// The latest time that it may be. Commands go by it.
    pub latest: Timestamp,
}

/// The fixed settings of a node.
#[derive(Debug)]
pub struct Settings {
    /// This node's journal.
    pub me: JournalId,
    /// The number of starts of the node.
    pub boots: u32,
    /// The disk is in an earlier state, and so are the replicas on it.
    pub is_restored: bool,
    /// The display name.
    pub name: String,
    pub links: links::Settings,
    /// Whether the configuration names nodes of the site, or how to find them.
    pub has_seeds: bool,
    /// The broker of this node works with those of its peers.
    pub shares_broker: bool,
    /// Whether the node's identity shows that the site has other nodes.
    pub has_peers: bool,
    /// How many other nodes have an event before this one acknowledges it.
    pub copies: u8,
    /// It waits for them only while they are there. Its peers can then rely on no copy.
    pub continues_alone: bool,
    /// The number of other nodes that store each event.
    pub replicas: usize,
    /// After this time, a node without a majority forwards its events although peers are missing.
    pub forward_alone_after: Span,
    pub device_types: Vec<DeviceType>,
    /// The definitions in the node's configuration.
    pub definitions: DefinitionSet,
    /// A number that no earlier start of this node has used for its documents.
    pub document_life: u64,
    /// The number of operations after which a document is renewed.
    pub document_operations_max: u64,
}

/// What the node has on disk at the start.
#[derive(Debug, Default)]
pub struct Saved {
    /// The last record of the journal, and of each track (`Track as usize`).
    pub head: Seq,
    pub last: [Seq; 2],
    pub replicas: Vec<Copied>,
    pub members: Vec<Listed>,
    pub documents: Vec<(Vec<u8>, Vec<u8>)>,
    pub twins: Vec<(String, Reported)>,
    pub commands: Vec<Entry>,
    pub keys: Keyring,
    pub cursors: Vec<Cursor>,
    pub promises: Promises,
}

/// A record about the state of devices and windows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateRecord {
    pub seq: Seq,
    pub kind: RecordKind,
    pub payload: Bytes,
}

impl StateRecord {
    /// The kinds that the mesh reads from this node's journal. The reported states are in their table.
    pub const OWN: &[RecordKind] = &[RecordKind::Homes, RecordKind::LeftOut];
    /// The kinds that it reads from replicas.
    pub const REPLICA: &[RecordKind] = &[RecordKind::Homes, RecordKind::LeftOut, RecordKind::Twin];
}

/// What happens to the node.
#[derive(Debug)]
pub enum Input {
    /// Time has passed. Expected every 100 ms.
    Tick,
    /// This node shuts down. No other input may follow.
    Stop,

    /// A link is up, and the certificate of the peer was checked.
    Opened {
        peer: Origin,
        link: LinkId,
        addr: SocketAddr,
    },
    Closed {
        peer: Origin,
        link: LinkId,
    },
    /// The address of a linked peer has changed.
    Moved {
        peer: Origin,
        addr: SocketAddr,
    },
    Message {
        from: Origin,
        link: LinkId,
        message: Message,
    },
    Datagram {
        from: Origin,
        bytes: Bytes,
    },
    Timer(TimerToken),
    /// Addresses of the configured seeds. `failed`: some names have none at the moment.
    Resolved {
        addrs: Vec<SocketAddr>,
        failed: bool,
    },
    /// Addresses that were discovered on the local network.
    Discovered(Vec<SocketAddr>),
    /// `site.ack` has changed from `local` to `auto`.
    AckBecameAuto,
    /// The whole site is known to have reached the lowest format level.
    LevelKnown,
    /// All revoked nodes.
    Revoked(BTreeSet<Origin>),

    /// This node's journal is on disk up to `head`. `last` is the last record of each track.
    Committed {
        head: Seq,
        last: [Seq; 2],
    },
    /// New records of this node's journal, of the kinds [`StateRecord::OWN`].
    Own(Vec<StateRecord>),
    /// A replica was opened. `has_events`: it has records of events.
    ReplicaOpened {
        journal_id: JournalId,
        has_events: bool,
    },
    /// The records of a replica that was on disk at the start, of the kinds [`StateRecord::REPLICA`].
    Replica {
        journal_id: JournalId,
        records: Vec<StateRecord>,
    },
    PushFailed {
        to: Origin,
        track: Track,
    },
    Fetched {
        from: Origin,
        run: Run,
    },
    FetchEnded {
        id: FetchId,
        how: FetchEnd,
    },
    /// A run is on disk, or could not be stored.
    Stored {
        run: RunKey,
        is_stored: bool,
    },
    /// Retention has deleted records of a replica up to `floor`.
    Dropped {
        journal_id: JournalId,
        track: Track,
        floor: Seq,
    },
    /// A damaged replica was replaced by an empty one.
    Discarded(JournalId),
    /// Something about what journals and replicas keep.
    History(replication::Input),
    /// The peer's replica of this node's journal has only records of that journal.
    Compared {
        with: Origin,
        link: LinkId,
    },

    /// The data plane of a failed node, or `None` when its replica could not be read.
    Recovered {
        journal_id: JournalId,
        events: Ranges,
        recovered: Option<Recovered>,
    },
    /// A round of deduplication has found events to exclude: windows are about to be rebuilt.
    Excluding,
    /// The round has ended.
    Deduplicated(dedup::Outcome),

    DocumentSaved(SaveId),
    DocumentsDue,
    /// The data plane has applied the definitions with these hashes, or rejected them with `problems`.
    Defined {
        heads: Heads,
        problems: Vec<String>,
    },
    /// A client has subscribed to a device's commands, or has unsubscribed.
    Subscribed {
        device: String,
        on: bool,
    },
    /// Peers have told what they know about the commands of this device, or have had the time for it.
    CommandsChecked(String),
    Command(commands::Input),
}

/// The decisions of a node of a site. See the module's documentation.
pub struct MeshCore<R> {
    me: JournalId,
    name: String,
    has_seeds: bool,
    shares_broker: bool,
    has_peers: bool,
    /// [`Settings::copies`] of this node, and of the peers that it has met since its start.
    copies: BTreeMap<Origin, u8>,
    /// When peers were last told what this node knows of journals.
    described: Mono,
    /// A peer has found since the start that this node was not restored from an earlier state of its disk.
    has_compared: bool,
    /// This node was restored, and has met no peer since. So the replicas may lack the latest events.
    has_outdated_replicas: bool,
    started: Mono,
    /// Every node that is up has had time to be heard of.
    has_met: bool,
    roster: Roster,
    links: Links,
    /// The messages that have overtaken the `Hello` of their link.
    early: BTreeMap<Origin, Vec<Message>>,
    membership: Membership<R>,
    replication: Replication,
    epochs: timelines::Epochs,
    documents: Documents,
    documents_ticked: Mono,
    /// Number of changes to the registry and to the shared configuration since the start.
    logins_version: u64,
    /// When [`Input::DocumentsDue`] will come, if at all.
    documents_wake: Option<Mono>,
    definitions: Definitions,
    devices: Devices,
    twins: Twins,
    commands: Commands,
    holding: commands::holding::Holding,
    dedup: Dedup,
    failover: Failover,
    troubles: Troubles,
    keys: Keyring,
    entries: Arc<Entries>,
    /// The history of the document from which they were read.
    entries_read: Option<(u32, [u8; 16])>,
    entry_fingerprints: crate::shared::Fingerprints,
    /// When the first peer introduced itself.
    first_greeted: Option<Mono>,
    /// When peers were last told all duties and cursors.
    introduced: Mono,
    duties: Duties,
    forwarding: Forwarding,
    promises: Promises,
    outlook: Outlook,
}

impl<R: RngExt> MeshCore<R> {
    /// Starts with what is on disk. Then pass the records of the journal ([`Input::Own`]) and of each replica
    /// ([`Input::ReplicaOpened`], [`Input::Replica`]).
    pub fn new(now: Mono, settings: Settings, saved: Saved, mut rng: R) -> MeshCore<R> {
        let Settings { me, boots, name, links, has_seeds, shares_broker, replicas, continues_alone, .. } = settings;
        let boot = (u64::from(me.incarnation.0) << 32) | u64::from(boots);
        let member = Member::new(me.origin, links.addr, boot, &name);
        let documents = Documents::new(me.origin, settings.document_life, saved.documents);
        let seed = rng.random();
        let mut twins = Twins::new(saved.twins);
        documents.with_desired().into_iter().for_each(|device| twins.touch(device));
        MeshCore {
            me,
            name,
            has_seeds,
            shares_broker,
            has_peers: settings.has_peers,
            copies: BTreeMap::from([(me.origin, if continues_alone { 0 } else { settings.copies })]),
            described: now,
            has_compared: false,
            early: BTreeMap::new(),
            has_outdated_replicas: settings.is_restored,
            started: now,
            has_met: false,
            roster: Roster::new(&saved.members),
            links: Links::new(now, links, saved.members.iter().map(|member| (member.origin, member.addr)).collect()),
            membership: Membership::new(member, rng, membership::Config::default()),
            replication: Replication::new(
                replication::Settings { me, replicas, is_awaited: settings.copies > 0, continues_alone, seed },
                saved.head,
                saved.last,
                saved.replicas,
            ),
            documents: documents.with_operations_max(settings.document_operations_max),
            documents_ticked: Mono(0),
            logins_version: 0,
            documents_wake: None,
            definitions: Definitions::new(settings.definitions),
            devices: Devices::new(me.origin, settings.device_types),
            twins,
            holding: commands::holding::Holding::new(now, &saved.commands),
            commands: Commands::new(saved.commands),
            dedup: Dedup::new(now, settings.forward_alone_after),
            failover: Failover::default(),
            epochs: timelines::Epochs::default(),
            keys: saved.keys,
            entries: Arc::default(),
            entries_read: None,
            entry_fingerprints: crate::shared::Fingerprints::new(),
            first_greeted: None,
            introduced: now,
            duties: Duties::new(me.origin),
            forwarding: Forwarding::new(me, saved.head, saved.cursors),
            promises: saved.promises,
            outlook: Outlook::new(now),
            troubles: Troubles::new(now, saved.last[Track::Raw as usize]),
        }
    }

    /// Applies an input and appends the effects.
    pub fn handle(&mut self, time: Time, input: Input, effects: &mut Vec<Effect>) {
        match input {
            Input::Tick => self.tick(time, effects),
            Input::Stop => self.stop(time, effects),

            Input::Opened { peer, link, addr } => self.opened(time, peer, link, addr, effects),
            Input::Closed { peer, link } => self.closed(time, peer, link, effects),
            Input::Moved { peer, addr } => self.moved(peer, addr, effects),
            Input::Message { from, link, message } => self.message(time, from, link, message, effects),
            Input::Datagram { from, bytes } => self.datagram(time, from, &bytes, effects),
            Input::Timer(token) => self.member(time, membership::Input::Timer(token), effects),
            Input::Resolved { addrs, failed } => {
                self.links.resolved(addrs, failed);
                self.dial(time, effects);
            }
            Input::Discovered(addrs) => {
                self.links.discovered(addrs);
                self.dial(time, effects);
            }
            Input::AckBecameAuto => self.replicate(time, replication::Input::AckBecameAuto, effects),
            Input::LevelKnown => self.links.knows_level = true,
            Input::Revoked(revoked) => {
                revoked.iter().for_each(|node| self.duties.forget(*node));
                self.links.revoke(revoked);
            }

            Input::Committed { head, last } => {
                self.replicate(time, replication::Input::Committed { head, last }, effects);
            }
            Input::Own(records) => self.learn_own(&records, effects),
            Input::ReplicaOpened { journal_id, has_events } => {
                // The panes of a branch need a total, even if it has no events.
                if has_events || journal_id.incarnation.is_branch() {
                    self.failover.hold(journal_id);
                }
            }
            Input::Replica { journal_id, records } => {
                let records = records.iter().map(|record| (record.seq, record.kind, &record.payload));
                self.learn(journal_id, records, effects);
            }
            Input::PushFailed { to, track } => {
                self.replicate(time, replication::Input::PushFailed { to, track }, effects);
            }
            Input::Fetched { from, run } => self.arrived(time, from, run, false, effects),
            Input::FetchEnded { id, how } => {
                self.replicate(time, replication::Input::FetchEnded { id, how }, effects);
            }
            Input::Stored { run, is_stored } => self.stored(time, run, is_stored, effects),
            Input::Dropped { journal_id, track, floor } => {
                self.replicate(time, replication::Input::Dropped { journal_id, track, floor }, effects);
            }
            Input::Discarded(journal_id) => self.replicate(time, replication::Input::Discarded(journal_id), effects),
            Input::History(input) => self.replicate(time, input, effects),
            Input::Compared { with, link } => self.compared(time, with, link, effects),

            Input::Recovered { journal_id, events, recovered } => {
                self.recovered(time, journal_id, events, recovered, effects)
            }
            Input::Excluding => self.dedup.rebuilding(),
            Input::Deduplicated(outcome) => {
                self.dedup.ended(time.now, outcome);
                self.allow_checkpoints(effects);
            }

            Input::DocumentSaved(id) => {
                self.document(time, documents::Input::Saved(id), effects);
                self.read_entries(time, effects);
                self.define(effects);
            }
            Input::DocumentsDue => {
                self.documents_wake = None;
                self.tick_documents(time, effects);
                self.wake_for_documents(effects);
            }
            Input::Defined { heads, problems } => self.defined(heads, problems, effects),
            Input::Subscribed { device, on } => self.subscribed(time, device, on, effects),
            Input::CommandsChecked(device) => self.commands_checked(time, device, effects),
            Input::Command(input) => self.command(time, input, effects),
        }
    }

    fn tick(&mut self, time: Time, effects: &mut Vec<Effect>) {
        self.has_met = time.now.since(self.started) >= members::MEETING;
        self.member(time, membership::Input::Tick, effects);
        let silent = self.links.silent(time.now).into_iter();
        effects.extend(silent.map(|peer| Effect::Close { peer, why: "nothing arrives on the link" }));
        self.review_history(time, effects);
        self.tick_timelines(time, effects);
        self.replicate(time, replication::Input::Tick, effects);
        if self.links.dial_due(time.now) {
            if self.links.resolve_due(time.now) {
                effects.push(Effect::ResolveSeeds);
            }
            self.dial(time, effects);
        }
        if self.links.ping_due(time.now) {
            effects.push(Effect::Ping);
        }
        self.read_entries(time, effects);
        self.define(effects);
        self.recover(time, effects);
        self.register_newcomers(time, effects);
        self.tick_documents(time, effects);
        self.tick_twins(effects);
        self.tick_commands(time, effects);
    }

    pub fn links(&self) -> &Links {
        &self.links
    }

    pub fn replication(&self) -> &Replication {
        &self.replication
    }

    pub fn documents(&self) -> &Documents {
        &self.documents
    }

    pub fn definitions(&self) -> &Definitions {
        &self.definitions
    }

    pub fn devices(&self) -> &Devices {
        &self.devices
    }

    pub fn twins(&self) -> &Twins {
        &self.twins
    }

    pub fn commands(&self) -> &Commands {
        &self.commands
    }

    pub fn dedup(&self) -> &Dedup {
        &self.dedup
    }

    /// The incarnation of a node's journal, as far as it is known.
    fn incarnation_of(&self, origin: Origin) -> Option<Incarnation> {
        if origin == self.me.origin {
            return Some(self.me.incarnation);
        }
        self.links.hello_of(origin).map(|hello| hello.incarnation)
    }
}
