//! The broker of one node: takes inputs, changes the facts, and returns effects.

mod connecting;
mod delivering;
mod local;
mod publishing;
mod subscribing;
#[cfg(test)]
mod tests;
mod upkeep;

use std::collections::{BTreeMap, BTreeSet};

use millpond_core::{
    ids::Origin,
    time::{Mono, Span},
};

use self::local::{Local, Wait};
use crate::{
    fact::{Client, Fact, Message, Part},
    interface::{Closing, ConnectionId, Effect, FromClient, Input, PeerMessage, Settings, Time},
    peers::{Peers, Sync},
    planted::{self, Bug},
    replica::{Replica, Stored},
    stamp::{LogId, Stamp, Vector},
    tables::Tables,
};

#[derive(Debug)]
pub struct Broker {
    settings: Settings,
    time: Time,
    started: Mono,
    upkept: Mono,
    replica: Replica,
    tables: Tables,
    peers: Peers,
    /// The connections at this node. A client has at most one.
    locals: BTreeMap<Client, Box<Local>>,
    clients: BTreeMap<ConnectionId, Client>,
    /// Clients whose connection waits for the disk, for peers or for a tick.
    waiting: BTreeSet<Client>,
    /// What the disk has.
    written: Vector,
    writing: Option<Writing>,
    /// Messages that are no facts, for clients at this node.
    forwarded: Vec<(Client, Message)>,
    /// Counts deals, so that the members of a group take turns.
    turn: usize,
    effects: Vec<Effect>,
}

#[derive(Debug)]
struct Writing {
    vector: Vector,
    /// They leave when it is on disk.
    syncs: Vec<(Origin, Sync)>,
}

impl Broker {
    /// Expects [`Input::Site`] before any other input.
    pub fn start(settings: Settings, log: LogId, mut stored: Stored, time: Time) -> Broker {
        let mut tables = Tables::default();
        stored.facts.sort_unstable_by_key(|(stamp, ..)| *stamp);
        for (stamp, fact, age) in &stored.facts {
            tables.add(*stamp, fact, time.now, *age);
        }
        tables.unqueued.clear();
        Broker {
            settings,
            time,
            started: time.now,
            upkept: time.now,
            replica: Replica::new(log, &stored),
            tables,
            peers: Peers::default(),
            locals: BTreeMap::new(),
            clients: BTreeMap::new(),
            waiting: BTreeSet::new(),
            written: stored.vector,
            writing: None,
            forwarded: Vec::new(),
            turn: 0,
            effects: Vec::new(),
        }
    }

    /// Call [`effects`](Self::effects) after one or several of these.
    pub fn handle(&mut self, time: Time, input: Input) {
        self.time = time;
        match input {
            Input::Connect(id, connect) => self.claim(id, connect),
            Input::Packet(id, packet) => self.receive(id, packet),
            Input::Closed(id) => self.closed(id, true),
            Input::Peer(PeerMessage::Sync(sync)) => self.merge(sync),
            Input::Peer(PeerMessage::Forward(message, clients)) => {
                self.forwarded.extend(clients.into_iter().map(|client| (client, message.clone())));
            }
            Input::Site(site) => self.peers.set_site(time.now, site),
            Input::Written => {
                let Some(Writing { vector, syncs }) = self.writing.take() else { return };
                self.written = vector;
                self.tell(syncs);
            }
            Input::WriteFailed => {
                for client in self.waiting.clone() {
                    if let Some(local) = self.locals.remove(&client) {
                        self.close(*local, Closing::CannotStore);
                    }
                }
            }
            Input::Tick => self.tick(),
        }
        self.tables.changed.append(&mut self.waiting);
        self.settle();
    }

    /// What is to be done, in this order.
    pub fn effects(&mut self) -> Vec<Effect> {
        if self.writing.is_none() {
            let syncs = self.peers.due(self.time.now, &self.replica);
            match self.replica.take_write() {
                Some(write) => {
                    self.writing = Some(Writing { vector: write.vector.clone(), syncs });
                    self.effects.push(Effect::Write(write));
                }
                None => self.tell(syncs),
            }
        }
        std::mem::take(&mut self.effects)
    }

    /// Covers all facts that the node has had.
    pub fn vector(&self) -> &Vector {
        self.replica.vector()
    }

    pub fn retained(&self, topic: &str) -> Option<&Message> {
        self.tables
            .retained
            .winner(topic)
            .map(|retained| &retained.message)
            .filter(|message| !message.payload.is_empty())
    }

    fn me(&self) -> Origin {
        self.replica.log().node
    }

    fn tell(&mut self, syncs: Vec<(Origin, Sync)>) {
        self.effects.extend(syncs.into_iter().map(|(node, sync)| Effect::Tell(node, PeerMessage::Sync(sync))));
    }

    fn receive(&mut self, id: ConnectionId, packet: FromClient) {
        if matches!(packet, FromClient::Disconnect) {
            return self.closed(id, false);
        }
        let Some(local) = self.clients.get(&id).and_then(|client| self.locals.get_mut(client)) else { return };
        local.inbox.push_back(packet);
        self.tables.changed.insert(local.client().clone());
    }

    fn merge(&mut self, sync: Sync) {
        let Some(changes) = self.peers.receive(self.time.now, sync, &mut self.replica) else { return };
        // In this order, so that a subscription that replaces another keeps the queue.
        for (stamp, fact) in &changes.added {
            self.tables.add(*stamp, fact, self.time.now, Span::ZERO);
            if let Fact::Retained(retained) = fact {
                self.notice(&retained.author);
            }
        }
        for (stamp, fact) in &changes.removed {
            self.tables.remove(*stamp, fact);
        }
    }

    /// Lets all connections do what they can.
    fn settle(&mut self) {
        loop {
            for (client, message) in std::mem::take(&mut self.forwarded) {
                self.send_unqueued(&client, &message, false);
            }
            for (client, stamp) in std::mem::take(&mut self.tables.unqueued) {
                self.deliver_unqueued(&client, stamp);
            }
            let Some(client) = self.tables.changed.pop_first() else { return };
            self.sweep(&client);
            if let Some(local) = self.locals.remove(&client) {
                self.advance(local);
            }
        }
    }

    fn advance(&mut self, mut local: Box<Local>) {
        if let Some(why) = self.why_closed(&local) {
            return self.close(*local, why);
        }
        self.accept(&mut local);
        while let Some(packet) = self.next_packet(&mut local) {
            match packet {
                FromClient::Publish(publish) => self.publish(&mut local, publish),
                FromClient::PubRel(id) => self.release(&mut local, id),
                FromClient::PubAck(_) | FromClient::PubRec(_) | FromClient::PubComp(_) => {
                    self.answered(&mut local, &packet)
                }
                FromClient::Subscribe { id, filter, options } => self.subscribe(&mut local, id, filter, options),
                FromClient::Unsubscribe { id, filter } => self.unsubscribe(&mut local, id, &filter),
                FromClient::Disconnect => {}
            }
        }
        self.deliver(&mut local);
        for packet in local.take_due(|wait| self.is_over(wait)) {
            self.effects.push(Effect::Send(local.id, packet));
        }
        if local.is_waiting() {
            self.waiting.insert(local.client().clone());
        }
        self.locals.insert(local.client().clone(), local);
    }

    /// Until the claim is safe, only a client without a lasting session is served, and only at QoS 0.
    fn next_packet(&self, local: &mut Local) -> Option<FromClient> {
        let needs_safety = match local.inbox.front()? {
            FromClient::Publish(publish) => publish.message.qos > 0,
            _ => local.fact.is_persistent(),
        };
        let is_due = local.is_accepted() && (local.is_safe || !needs_safety);
        if is_due { local.inbox.pop_front() } else { None }
    }

    fn is_over(&self, wait: &Wait) -> bool {
        let is_written = self.written.covers(wait.stamp);
        let has_copies = !wait.needs_copies || self.peers.has_copies(wait.stamp) || planted::is(Bug::AckWithoutCopies);
        let has_spread = self.time.now >= wait.for_all_until || self.peers.have_all_up_confirmed(wait.stamp);
        is_written && has_copies && has_spread
    }

    /// Whether a connection whose claim is safe knows all that earlier ones have acknowledged.
    fn is_fenced(&self) -> bool {
        self.settings.always_waits && self.peers.do_copies_overlap()
    }

    fn add(&mut self, fact: Fact) -> Stamp {
        let stamp = self.replica.add(self.time.wall, fact.clone());
        self.tables.add(stamp, &fact, self.time.now, Span::ZERO);
        stamp
    }

    fn add_part(&mut self, local: &Local, part: Part) -> Stamp {
        self.add(Fact::Part { client: local.client().clone(), session: local.fact.sessions[0], part })
    }

    fn retract(&mut self, stamps: impl IntoIterator<Item = Stamp>) {
        let mut retracted = Vec::from_iter(stamps);
        retracted.retain(|stamp| self.remove(*stamp));
        if !retracted.is_empty() {
            self.add(Fact::Retraction(retracted.into()));
        }
    }

    /// Adds a fact without a meaning. When it is safe, so is all that the node has now.
    fn mark(&mut self) -> Stamp {
        self.add(Fact::Retraction([].into()))
    }

    fn remove(&mut self, stamp: Stamp) -> bool {
        let Some(fact) = self.replica.remove(stamp) else { return false };
        self.tables.remove(stamp, &fact);
        true
    }

    /// Removes the parts of a client's ended sessions. Each node does that by itself.
    fn sweep(&mut self, client: &Client) {
        let Some(session) = self.tables.sessions.get(client) else { return };
        if session.is_empty() {
            self.tables.sessions.remove(client);
            return;
        }
        for orphan in session.orphans() {
            self.remove(orphan);
        }
    }
}
