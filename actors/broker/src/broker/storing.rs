//! When facts are written, and when peers get them (rule 2).
//!
//! A *lasting* fact is written at once, and peers write it at once too. It leaves the node only when it is written, because
//! a node that has crashed must know what its peers act on. Only a message that may arrive twice leaves before.
//!
//! Other facts describe what ends with a connection, or can be repeated. They are told at once, and written with the next
//! lasting one.

use std::{collections::BTreeMap, sync::Arc};

use millpond_core::{
    ids::Origin,
    time::{Mono, Span},
};

use super::{Broker, local::Wait};
use crate::{
    fact::{Fact, Part, State},
    interface::{Closing, Effect},
    message::{Client, Message},
    peers::Sync,
    stamp::{RETIRED, Stamp, Vector},
};

/// A restart repeats at most the messages that were acknowledged in this time.
const SOON: Span = Span::from_secs(1);
/// What does not depend on the disk waits this long for it, and then continues.
pub(super) const DISK_PATIENCE: Span = Span::from_secs(2);
/// No more messages are accepted while bodies of this size wait for the disk.
const UNWRITTEN_BYTES_MAX: usize = 32 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Urgency {
    Sometime,
    Soon,
    /// It is lasting, and peers write it while this node does.
    Alongside,
    Lasting,
}

#[derive(Debug, Default)]
pub struct Disk {
    pub written: Vector,
    lasting: Vector,
    /// Nothing leaves the node until this is written.
    held: Option<Stamp>,
    /// When the other changes are written.
    due: Option<Mono>,
    writing: Option<Writing>,
    pub local: BTreeMap<Arc<str>, Option<(Message, Arc<str>)>>,
    /// The topics whose retained message is not written yet, each with the fact that is written with it.
    pub retaining: BTreeMap<Arc<str>, Stamp>,
}

#[derive(Debug)]
struct Writing {
    vector: Vector,
    /// They leave when it is on disk.
    syncs: Vec<(Origin, Sync)>,
}

impl Disk {
    pub fn new(written: Vector) -> Disk {
        Disk { written, ..Disk::default() }
    }

    /// The node no longer has the facts beyond a vector.
    pub fn limit_to(&mut self, node_has: &Vector) {
        self.lasting.meet(node_has);
        self.written.meet(node_has);
        self.retaining.retain(|_, stamp| node_has.covers(*stamp));
    }

    /// Notes which of the facts that the node has are lasting for a peer.
    pub fn adopt(&mut self, mut lasting: Vector, node_has: &Vector) {
        lasting.meet(node_has);
        self.lasting.join(&lasting);
    }
}

impl Broker {
    /// Whether the disk has all lasting facts, and no write is under way.
    pub fn is_written(&self) -> bool {
        self.disk.writing.is_none() && self.disk.written.includes(&self.disk.lasting)
    }

    /// Whether so much waits for the disk that the node takes no more messages.
    pub fn is_congested(&self) -> bool {
        self.replica.bodies_bytes() > self.settings.bodies_bytes_max + UNWRITTEN_BYTES_MAX
    }

    /// Makes the broker write now, even if nothing has changed.
    pub fn force_write(&mut self) {
        let mark = self.mark();
        self.schedule(mark, Urgency::Lasting);
    }

    pub(super) fn urgency(&self, fact: &Fact) -> Urgency {
        let lasting_if = |is_lasting| if is_lasting { Urgency::Lasting } else { Urgency::Sometime };
        match fact {
            Fact::Published(published, _) if published.qos < 2 && !published.retain => Urgency::Alongside,
            Fact::Published(..) | Fact::Retained(_) => Urgency::Lasting,
            Fact::Deal(deal) => lasting_if(deal.member.is_some()).max(Urgency::Soon),
            Fact::Connection(connection) => lasting_if(
                connection.is_persistent() || connection.will.is_some() && connection.state != State::Claimed,
            ),
            Fact::Session(_) | Fact::Retraction(_) => Urgency::Sometime,
            Fact::Part(of) if !self.is_persistent(&of.client) => Urgency::Sometime,
            Fact::Part(of) => lasting_if(!matches!(of.part, Part::Cursor(_))).max(Urgency::Soon),
        }
    }

    pub(super) fn urgency_of_removal(&self, fact: &Fact) -> Urgency {
        if matches!(fact, Fact::Deal(_)) { Urgency::Soon } else { self.urgency(fact) }
    }

    pub(super) fn schedule(&mut self, stamp: Stamp, urgency: Urgency) {
        match urgency {
            Urgency::Lasting => {
                self.disk.lasting.raise(stamp);
                self.disk.held = self.disk.held.max(Some(stamp));
            }
            Urgency::Alongside => self.disk.lasting.raise(stamp),
            Urgency::Soon => self.write_within(SOON),
            Urgency::Sometime => {}
        }
    }

    /// This node's last lasting fact.
    pub(super) fn lasting(&self) -> Stamp {
        let log = self.replica.log();
        Stamp { time: self.disk.lasting.of(log), log }
    }

    /// Makes a fact of this node lasting, and waits until it is on this disk.
    pub(super) fn when_written(&mut self, stamp: Stamp) -> Wait {
        self.schedule(stamp, Urgency::Lasting);
        Wait::for_disk(stamp)
    }

    pub(super) fn when_safe(&mut self, stamp: Stamp) -> Wait {
        Wait { needs_copies: true, ..self.when_written(stamp) }
    }

    /// Subscribers do not get a retained message that a crash would undo, unless the disk is stalled or full.
    pub(super) fn when_retained(&mut self, topic: &str) -> Wait {
        let Some(&stamp) = self.disk.retaining.get(topic) else { return Wait::NONE };
        Wait { for_disk_until: self.time.now.after(DISK_PATIENCE), ..self.when_written(stamp) }
    }

    pub(super) fn flush(&mut self) {
        self.write_cursors();
        if self.replica.has_changes() {
            self.force_write();
        }
    }

    pub(super) fn written(&mut self) {
        let Some(Writing { vector, syncs }) = self.disk.writing.take() else { return };
        self.disk.lasting.retain(|log| vector.of(log) != RETIRED);
        self.disk.retaining.retain(|_, stamp| !vector.covers(*stamp));
        self.disk.written = vector;
        self.replica.shed(&self.disk.written, self.settings.bodies_bytes_max);
        self.tell(syncs);
        self.stir();
    }

    pub(super) fn write_failed(&mut self) {
        for client in self.waiting.clone() {
            let is_stuck = |wait: &Wait| wait.for_disk_until.0 == u64::MAX && !self.disk.written.covers(wait.stamp);
            let needs_disk =
                self.locals.get(&client).is_some_and(|local| local.answers.iter().any(|of| is_stuck(&of.0)));
            if needs_disk && let Some(local) = self.locals.remove(&client) {
                self.close(*local, Closing::CannotStore);
            }
        }
    }

    pub(super) fn write_and_tell(&mut self) {
        let now = self.time.now;
        let is_held = self.disk.held.is_some_and(|held| !self.disk.written.covers(held));
        if self.disk.writing.is_none() && self.is_write_due() {
            let mut write = self.replica.take_write();
            write.local = std::mem::take(&mut self.disk.local);
            let syncs = if is_held {
                self.peers.due(now, &self.replica, &write.vector, &self.disk.lasting)
            } else {
                Vec::new()
            };
            self.disk.writing = Some(Writing { vector: write.vector.clone(), syncs });
            self.disk.due = None;
            self.effects.push(Effect::Write(write));
        }
        if !is_held {
            let syncs = self.peers.due(now, &self.replica, &self.disk.written, &self.disk.lasting);
            self.tell(syncs);
        }
    }

    fn is_write_due(&mut self) -> bool {
        if !self.disk.written.includes(&self.disk.lasting) {
            return true;
        }
        // Peers forget a fact only when all have written it.
        let is_awaited = !self.peers.is_alone() && self.disk.written != *self.replica.vector();
        if is_awaited || self.replica.has_changes() {
            self.write_within(self.settings.write_within);
        } else {
            self.disk.due = None;
        }
        self.disk.due.is_some_and(|due| due <= self.time.now)
    }

    fn write_within(&mut self, span: Span) {
        let due = self.time.now.after(span);
        self.disk.due = Some(self.disk.due.map_or(due, |earlier| earlier.min(due)));
    }

    fn is_persistent(&self, client: &Client) -> bool {
        self.tables.session_of(client).is_some_and(|session| session.is_persistent())
    }

    fn tell(&mut self, syncs: Vec<(Origin, Sync)>) {
        self.effects.extend(syncs.into_iter().map(|(node, sync)| Effect::Sync(node, sync)));
    }
}
