//! Gives the facts of a restored node new stamps, when its peers would take them for old ones (rule 11).
//!
//! Logs are ordered by a number from the disk and the clock. If both were set back, a new log lies among those that the
//! node has retired in the time that it has lost. After a snapshot with memory, it even continues a log of that time.

use std::{collections::BTreeMap, sync::Arc};

use super::{Broker, RETRACTED_MAX};
use crate::{
    fact::{Author, Fact, Part},
    interface::{Closing, ConnectionId, Effect},
    message::Body,
    peers::Sync,
    stamp::{LogId, RETIRED, Stamp, Vector},
};

/// Stands for the broker itself in [`Effect::Load`].
pub(super) const LOADER: ConnectionId = ConnectionId(u64::MAX);

/// A renaming that waits for the bodies of its messages.
#[derive(Debug)]
pub(super) struct Pending {
    names: Names,
    /// It has shown the need, and is merged afterwards.
    sync: Sync,
    bodies: BTreeMap<Stamp, Arc<Body>>,
}

/// Which stamps change, and to what.
#[derive(Clone, Copy, Debug)]
struct Names {
    /// The later ones of its lineage change.
    after: Stamp,
    lineage: u32,
    /// What the node has written since the restore follows all that it has lost, whatever its clock said.
    shift: u64,
}

impl Broker {
    /// Returns the sync if it can be merged now.
    pub(super) fn screen(&mut self, sync: Sync) -> Option<Sync> {
        // The peer sends everything again when it sees the new log.
        if self.renaming.is_some() {
            return None;
        }
        let Some(names) = self.names_for(&sync) else { return Some(sync) };
        self.renaming = Some(Box::new(Pending { names, sync, bodies: BTreeMap::new() }));
        self.rename(Vec::new());
        None
    }

    fn names_for(&self, sync: &Sync) -> Option<Names> {
        let theirs = &sync.difference.vector;
        let log = self.replica.log();
        let own = self.replica.vector();
        let met = LogId { start: self.replica.met(), ..log };
        let is_taken =
            |other: LogId| other.is_akin(log) && other > met && theirs.of(other) == RETIRED && own.of(other) != RETIRED;
        let is_outdone = || theirs.heads().any(|head| head.log.is_akin(log) && head.log > log);
        let is_snapshot = theirs.of(log) > own.of(log) || self.peers.shows_snapshot(sync, log);
        let is_needed = is_snapshot || met < log && (is_outdone() || own.heads().any(|head| is_taken(head.log)));
        if !is_needed {
            return None;
        }
        let time = if met == log { self.peers.stable(own).of(log) } else { RETIRED };
        let lineage = log.lineage ^ ((log.start ^ self.time.wall.0 as u64) as u32 | 1);
        let mut names = Names { after: Stamp { time, log: met }, lineage, shift: 0 };
        let lost =
            theirs.heads().filter(|head| head.log.is_akin(log) && head.time != RETIRED).map(|head| head.time).max();
        let first = self.to_rename(names).first().map(|(stamp, fact)| earliest(*stamp, fact, names));
        names.shift = lost.zip(first).map_or(0, |(lost, first)| (lost + 1).saturating_sub(first));
        Some(names)
    }

    /// In the order of their stamps.
    fn to_rename(&self, names: Names) -> Vec<(Stamp, Fact)> {
        let mut facts = self.replica.difference(&Vector::default()).facts;
        facts.retain(|(stamp, _)| names.changes(*stamp));
        facts.sort_unstable_by_key(|(stamp, _)| *stamp);
        facts
    }

    pub(super) fn rename(&mut self, loaded: Vec<(Stamp, Arc<Body>)>) {
        let Some(mut pending) = self.renaming.take() else { return };
        pending.bodies.extend(loaded);
        let mut lacking = self.to_rename(pending.names);
        lacking.retain(|(stamp, fact)| matches!(fact, Fact::Published(_, None)) && !pending.bodies.contains_key(stamp));
        if !lacking.is_empty() {
            self.effects.push(Effect::Load(LOADER, lacking.into_iter().map(|(stamp, _)| stamp).collect()));
            self.renaming = Some(pending);
            return;
        }
        let Pending { names, sync, mut bodies } = *pending;
        while let Some((_, local)) = self.locals.pop_first() {
            self.close(*local, Closing::EndedByPeer);
        }
        let facts = self.to_rename(names);
        let before = Vec::from_iter(facts.iter().map(|(stamp, _)| *stamp));
        for stamp in &before {
            self.remove(*stamp);
        }
        let log = self.replica.log();
        let heads = names.vector(self.replica.vector());
        if names.after.log == log {
            self.replica.unsee_after(names.after);
        }
        self.replica.continue_in(LogId { lineage: names.lineage, ..log }, &heads);
        self.disk.limit_to(self.replica.vector());
        for (stamp, mut fact) in facts {
            if let Fact::Published(_, body @ None) = &mut fact {
                *body = bodies.remove(&stamp);
            }
            names.apply(&mut fact);
            self.tables.add(names.stamp(stamp), &fact);
            self.replica.insert(names.stamp(stamp), fact);
        }
        // A peer may have taken some under their old stamps.
        for some in before.chunks(RETRACTED_MAX) {
            self.add(Fact::Retraction(some.into()));
        }
        self.has_new_doubt = true;
        self.force_write();
        self.merge(sync);
    }
}

/// The time of a fact, or that of the claim of its publisher if that changes too.
fn earliest(stamp: Stamp, fact: &Fact, names: Names) -> u64 {
    let claim = match fact {
        Fact::Published(published, _) => published.author.claim,
        Fact::Retained(retained) => retained.author.claim,
        Fact::Connection(connection) => connection.claim,
        Fact::Retraction(retracted) => retracted.iter().copied().filter(|of| names.changes(*of)).min().unwrap_or(stamp),
        Fact::Deal(_) | Fact::Session(_) | Fact::Part(_) => stamp,
    };
    if names.changes(claim) { claim.time.min(stamp.time) } else { stamp.time }
}

impl Names {
    fn changes(self, stamp: Stamp) -> bool {
        let is_later = (stamp.log, stamp.time) > (self.after.log, self.after.time);
        stamp.log.is_akin(self.after.log) && is_later && stamp.time != RETIRED
    }

    fn stamp(self, stamp: Stamp) -> Stamp {
        if !self.changes(stamp) {
            return stamp;
        }
        Stamp { time: stamp.time + self.shift, log: LogId { lineage: self.lineage, ..stamp.log } }
    }

    fn vector(self, vector: &Vector) -> Vector {
        let mut renamed = Vector::default();
        for head in vector.heads() {
            renamed.raise(self.stamp(head));
            if head.log == self.after.log && self.changes(head) {
                renamed.raise(self.after);
            }
        }
        renamed
    }

    fn apply(self, fact: &mut Fact) {
        let stamp = |stamp: &mut Stamp| *stamp = self.stamp(*stamp);
        let vector = |vector: &mut Vector| *vector = self.vector(vector);
        let author = |author: &mut Arc<Author>| stamp(&mut Arc::make_mut(author).claim);
        match fact {
            // What it has retracted gets no new stamp.
            Fact::Retraction(_) => {}
            Fact::Published(published, _) => {
                let published = Arc::make_mut(published);
                author(&mut published.author);
                published.unusual.iter_mut().flat_map(|unusual| &mut unusual.unknown_to).for_each(vector);
            }
            Fact::Retained(retained) => {
                let retained = Arc::make_mut(retained);
                author(&mut retained.author);
                stamp(&mut retained.published);
            }
            Fact::Deal(deal) => stamp(&mut Arc::make_mut(deal).message),
            Fact::Connection(connection) => {
                let connection = Arc::make_mut(connection);
                stamp(&mut connection.claim);
                connection.sessions.iter_mut().for_each(stamp);
                vector(&mut connection.seen);
            }
            Fact::Session(begun) => vector(&mut Arc::make_mut(begun).seen),
            Fact::Part(of) => {
                let of = Arc::make_mut(of);
                stamp(&mut of.session);
                match &mut of.part {
                    Part::Subscription(subscription) => vector(&mut Arc::make_mut(subscription).since),
                    Part::Cursor(cursor) => {
                        let cursor = Arc::make_mut(cursor);
                        vector(&mut cursor.done);
                        vector(&mut cursor.known);
                        cursor.sent.iter_mut().for_each(|(sent, _)| stamp(sent));
                    }
                    Part::Delivery(delivery) => {
                        let delivery = Arc::make_mut(delivery);
                        stamp(&mut delivery.claim);
                        delivery.item.iter_mut().for_each(stamp);
                    }
                    Part::Received(_) => {}
                }
            }
        }
    }
}
