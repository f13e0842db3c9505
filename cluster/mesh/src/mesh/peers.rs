//! Links to peers, the messages on them, and which members are up.

use core::net::SocketAddr;
use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;
use millpond_core::{
    clock::judge::{ClockBasis, ClockReading},
    ids::Origin,
    record::Class,
    time::Mono,
};
use rand::RngExt;

use super::{Effect, MeshCore, Time};
use crate::{
    documents,
    links::{Greeting, LinkId},
    membership::{self, Health, MEMBERS_MAX},
    replication::{self, JournalId},
    roster::{self, Listed},
    wire::{Hello, Message},
};

/// More than a peer sends when it is greeted. It repeats what follows that.
const EARLY_MAX: usize = 32;

impl<R: RngExt> MeshCore<R> {
    pub(super) fn opened(
        &mut self,
        time: Time,
        peer: Origin,
        link: LinkId,
        addr: SocketAddr,
        effects: &mut Vec<Effect>,
    ) {
        self.links.heard(time.now, peer);
        self.early.remove(&peer);
        if self.links.opened(peer, link, addr).is_some_and(|before| before.hello.is_some()) {
            self.peer_down(time, peer, effects);
        }
        let versions = self.links.versions();
        let hello = Hello {
            version: versions.newest,
            oldest: versions.oldest,
            incarnation: self.me.incarnation,
            name: self.name.clone(),
            wall_ms: time.wall.as_millis(),
            members: self.listed().filter(|member| roster::is_named(member)).map(Listed::from).collect(),
            copies: self.copies.get(&self.me.origin).copied(),
            has_duties: true,
            reads_columns: true,
            has_births: true,
            keeps_history: true,
            shares_facts: self.shares_broker,
            has_epochs: self.links.knows_level,
            awaits_level: !self.links.knows_level,
            unpacks: true,
        };
        effects.push(Effect::Send { to: peer, class: Class::Alert, message: Message::Hello(hello) });
        if !self.links.is_unlike(addr) && !self.links.is_too_old(peer) {
            self.member(time, membership::Input::Join { origin: peer, addr }, effects);
        }
    }

    pub(super) fn closed(&mut self, time: Time, peer: Origin, link: LinkId, effects: &mut Vec<Effect>) {
        let Some(closed) = self.links.closed(peer, link) else { return };
        self.early.remove(&peer);
        if closed.hello.is_some() {
            self.peer_down(time, peer, effects);
        }
    }

    fn peer_down(&mut self, time: Time, peer: Origin, effects: &mut Vec<Effect>) {
        self.replicate(time, replication::Input::PeerDown(peer), effects);
        self.document(time, documents::Input::PeerDown(peer), effects);
    }

    pub(super) fn stop(&mut self, time: Time, effects: &mut Vec<Effect>) {
        self.send_cursors(effects);
        self.describe(effects);
        self.member(time, membership::Input::LeftInGoodOrder, effects);
        let peers = self.links.peers().map(|(peer, _)| peer);
        effects.extend(peers.map(|to| Effect::Send { to, class: Class::Alert, message: Message::Bye }));
    }

    pub(super) fn dial(&mut self, time: Time, effects: &mut Vec<Effect>) {
        effects.extend(self.links.dial(time.now).into_iter().map(Effect::Dial));
    }

    /// A node without a common protocol version is not a member, and one that is too old stays down.
    pub(super) fn datagram(&mut self, time: Time, from: Origin, bytes: &[u8], effects: &mut Vec<Effect>) {
        self.links.heard(time.now, from);
        let is_unlike = self.links.peer(from).is_some_and(|peer| self.links.is_unlike(peer.addr));
        if !is_unlike && !self.links.is_too_old(from) {
            self.member(time, membership::Input::Datagram { from, bytes }, effects);
        }
    }

    pub(super) fn message(
        &mut self,
        time: Time,
        from: Origin,
        link: LinkId,
        message: Message,
        effects: &mut Vec<Effect>,
    ) {
        let Some(peer) = self.links.peer(from).filter(|peer| peer.link == link) else { return };
        let has_hello = peer.hello.is_some();
        self.links.heard(time.now, from);
        if let Message::Hello(hello) = message {
            let reading = ClockReading { wall_ms: hello.wall_ms, basis: ClockBasis::Free };
            effects.push(Effect::Clock { of: from, asked: time.now, reading });
            self.hello(time, from, hello, effects);
            for early in self.early.remove(&from).unwrap_or_default() {
                self.message(time, from, link, early, effects);
            }
            return;
        }
        if !has_hello {
            let early = self.early.entry(from).or_default();
            // Records are large, and a replica fetches those that it lacks.
            if early.len() < EARLY_MAX && !matches!(message, Message::Run(_) | Message::Checkpoint(_)) {
                early.push(message);
            }
            return;
        }
        match message {
            Message::Hello(_) => {}
            Message::Held(mut held) => {
                held.retain(|held| self.epochs.timelines.takes(held.journal_id(), held.last(), held.epoch));
                self.replicate(time, replication::Input::Heard { from, held }, effects);
            }
            Message::Run(run) => self.arrived(time, from, run, true, effects),
            Message::Stored(stored) => {
                self.replicate(time, replication::Input::PeerStored { from, stored }, effects);
            }
            Message::Checkpoint(checkpoint) => {
                if checkpoint.origin == from
                    && !self.is_moving(JournalId { origin: from, incarnation: checkpoint.incarnation })
                {
                    effects.push(Effect::StoreCheckpoint(checkpoint));
                }
            }
            Message::Document(bytes) => self.heard_document(time, from, &bytes, effects),
            Message::Peers(peers) => {
                for (peer, addr) in peers.into_iter().take(MEMBERS_MAX) {
                    if self.links.learn(peer, addr) {
                        effects.push(Effect::Dial(addr));
                    }
                }
            }
            Message::Ping { sent_ns } => {
                let pong = Message::Pong { sent_ns, wall_ms: time.wall.as_millis(), basis: time.basis };
                effects.push(Effect::Send { to: from, class: Class::Alert, message: pong });
            }
            Message::Pong { sent_ns, wall_ms, basis } => {
                self.links.pong(time.now, time.wall, from, Mono(sent_ns), wall_ms);
                effects.push(Effect::Clock {
                    of: from,
                    asked: Mono(sent_ns),
                    reading: ClockReading { wall_ms, basis },
                });
            }
            Message::Revoked(list) => effects.push(Effect::CheckRevocations { from, list }),
            Message::Known { known, has_authority } => effects.push(Effect::LearnKnown { from, known, has_authority }),
            Message::Authority(key) => effects.push(Effect::TakeAuthority(key)),
            Message::Duties(report) => self.duties_reported(from, report, effects),
            Message::Cursors(cursors) => self.cursors_heard(from, cursors),
            Message::Forwarded { incarnation, through } => {
                self.forwarding.heard_of_begin(JournalId { origin: self.me.origin, incarnation }, through);
            }
            Message::Journals(mut all) => {
                all.retain(|described| !self.is_moving(described.journal_id));
                if let Some(incarnation) = self.incarnation_of(from) {
                    let by = JournalId { origin: from, incarnation };
                    self.replicate(time, replication::Input::Described { by, all }, effects);
                }
            }
            Message::Bye => self.member(time, membership::Input::Left(from), effects),
        }
    }

    fn hello(&mut self, time: Time, from: Origin, mut hello: Hello, effects: &mut Vec<Effect>) {
        let (version, incarnation) = (hello.version, hello.incarnation);
        let (name, members) = (hello.name.clone(), std::mem::take(&mut hello.members));
        self.copies.extend(hello.copies.map(|copies| (from, copies)));
        let (addr, again) = match self.links.hello(time.now, from, hello) {
            Greeting::Accepted { addr, again } => (addr, again),
            Greeting::Unlike => {
                let ours = self.links.versions().newest;
                effects.push(Effect::Unlike { peer: from, theirs: version, ours });
                return self.member(time, membership::Input::Left(from), effects);
            }
            Greeting::TooOld { addr } => {
                effects.push(Effect::Close { peer: from, why: "it works below format level 5" });
                self.greeted(Listed { origin: from, addr, name }, members, effects);
                return self.member(time, membership::Input::Left(from), effects);
            }
            Greeting::Gone => return,
        };
        self.has_outdated_replicas = false;
        if again {
            self.member(time, membership::Input::Join { origin: from, addr }, effects);
        }
        // At once, because arriving devices may be waiting for it.
        effects.push(Effect::QueryHomes(self.dedup.query(from, incarnation)));
        // Before the documents, whose entries need its keys.
        self.introduce_duties(time, from, effects);
        self.replicate(time, replication::Input::PeerUp(from), effects);
        self.document(time, documents::Input::PeerUp(from), effects);
        self.greeted(Listed { origin: from, addr, name }, members, effects);
        // A node that listens on all addresses does not know which one others can reach. Its peers know it from the
        // link.
        let others = self.links.peers().filter(|(peer, _)| *peer != from);
        let others: Vec<(Origin, SocketAddr)> = others.map(|(peer, link)| (peer, link.addr)).collect();
        let send = |to, message| Effect::Send { to, class: Class::State, message };
        effects.extend(others.iter().map(|(peer, _)| send(*peer, Message::Peers(vec![(from, addr)]))));
        effects.push(send(from, Message::Peers(others)));
        effects.push(Effect::SendRevocations { to: from });
    }

    /// The document library is not designed for malicious input. If it panics, the message is ignored and the link is
    /// closed.
    fn heard_document(&mut self, time: Time, from: Origin, bytes: &Bytes, effects: &mut Vec<Effect>) {
        let (documents, mut out) = (&mut self.documents, Vec::new());
        let heard = || documents.handle(time.now, documents::Input::Heard { from, bytes }, &mut out);
        if catch_unwind(AssertUnwindSafe(heard)).is_err() {
            return effects.push(Effect::Unreadable { from });
        }
        self.file(out, effects);
    }

    pub(super) fn member(&mut self, time: Time, input: membership::Input<'_>, effects: &mut Vec<Effect>) {
        let mut out = Vec::new();
        self.membership.handle(time.now, input, &mut out);
        let mut has_changed = false;
        for effect in out {
            let (member, health) = match effect {
                membership::Effect::Send { to, bytes } => {
                    effects.push(Effect::Datagram { to: to.origin, bytes });
                    continue;
                }
                membership::Effect::Timer { after, token } => {
                    effects.push(Effect::Timer { after, token });
                    continue;
                }
                membership::Effect::Up(member) => (member, Health::Up),
                membership::Effect::Suspected(member) => (member, Health::Suspected),
                membership::Effect::Down(member) => (member, Health::Down),
            };
            let (peer, listed) = (member.origin, Listed::from(&member));
            effects.push(Effect::Member { member, health });
            match health {
                Health::Up => {
                    self.came_up(listed, effects);
                    self.failover.end(peer);
                }
                Health::Suspected => continue,
                // An idle connection would recover slowly after an outage. A new one is there at once.
                Health::Down => effects.push(Effect::Close { peer, why: "peer not answering" }),
            }
            has_changed = true;
        }
        if has_changed {
            self.members_changed(time, effects);
        }
    }

    /// Replication chooses the holders of records among the members that are up.
    fn members_changed(&mut self, time: Time, effects: &mut Vec<Effect>) {
        let up = self.membership.members().filter(|(_, health)| *health != Health::Down);
        let mut up: Vec<Origin> = up.map(|(member, _)| member.origin).chain([self.me.origin]).collect();
        up.sort_unstable();
        self.replicate(time, replication::Input::Members(up), effects);
    }
}
