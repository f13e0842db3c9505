//! How connections begin and end (rules 3 and 6).

use std::sync::Arc;

use millpond_core::{
    limits::MQTT_SESSIONS_MAX,
    time::{Mono, Span},
};

use super::{
    Broker,
    local::{Local, Wait},
    storing::{DISK_PATIENCE, Urgency},
};
use crate::{
    fact::{Author, Begun, Connection, Fact, State, Step},
    interface::{Answer, Closing, Connect, ConnectionId, Discard, Effect, Farewell},
    message::{Client, Deadline, Will},
    peers::WITNESS_LAG_MAX,
    planted::{self, Bug},
    stamp::{Stamp, Vector},
    tables::{Direct, Session},
};

/// CONNACK and SUBACK wait this long for peers that are up.
pub(super) const PATIENCE: Span = Span::from_secs(1);
/// A client is refused when a node that may have its session has not answered for this long.
const REFUSE_AFTER: Span = Span::from_secs(5);
/// A node that began with an empty disk, and may continue alone, waits this long for the sessions of its peers.
const UNINFORMED_MAX: Span = Span::from_secs(10);
/// A node that has had no input for this long has stood still. It gets a tick at least once a second.
const STALL: Span = Span::from_secs(3);
const AWAKENING_MAX: Span = Span::from_secs(3);

/// The end of a stall.
#[derive(Clone, Copy, Debug)]
pub(super) struct Awakening {
    mark: Stamp,
    at: Mono,
}

impl Broker {
    /// Deletes a session with its subscriptions and waiting messages. Its will is not published.
    pub fn end_session(&mut self, client: &Client) {
        self.finish_begun_deals(client);
        let Some(session) = self.tables.session_of(client) else { return };
        self.retract(Vec::from_iter(session.begun.keys().chain(session.connections.keys()).copied()));
        if let Some(local) = self.locals.remove(client) {
            self.close(*local, Closing::SessionEnded);
        }
    }

    pub fn drop_will(&mut self, id: ConnectionId) {
        self.settle();
        let Some(mut local) = self.take_local(id) else { return };
        if local.is_accepted() && local.fact.will.is_some() {
            local.fact = Arc::new(Connection { will: None, ..(*local.fact).clone() });
            let earlier = std::mem::replace(&mut local.stamp, self.add(Fact::Connection(local.fact.clone())));
            self.retract([earlier]);
        }
        self.put_back(local);
    }

    pub(super) fn take_local(&mut self, id: ConnectionId) -> Option<Box<Local>> {
        self.locals.remove(self.clients.get(&id)?)
    }

    pub(super) fn claim(&mut self, id: ConnectionId, connect: Connect) {
        if !self.tables.sessions.contains_key(&connect.client) && !self.make_room() {
            return self.effects.push(Effect::Close(id, Closing::TooManySessions));
        }
        if let Some(earlier) = self.locals.remove(&connect.client) {
            self.close(*earlier, Closing::TakenOver);
        }
        let fact = Arc::new(Connection {
            client: connect.client.clone(),
            caller: Some(connect.caller.clone()),
            claim: self.replica.next_stamp(self.time.wall),
            keep_alive: connect.keep_alive,
            expiry: connect.expiry,
            will: connect.will.clone(),
            state: State::Claimed,
            sessions: Vec::new(),
            seen: Vector::default(),
        });
        let claim = self.add(Fact::Connection(fact.clone()));
        if !connect.clean {
            self.schedule(claim, Urgency::Lasting);
        }
        if std::mem::take(&mut self.has_new_doubt) {
            self.ids_known_since = Some(claim);
        }
        self.peers.ask(claim);
        self.clients.insert(id, connect.client.clone());
        self.locals.insert(connect.client.clone(), Box::new(Local::new(id, fact, &connect, self.time.now)));
    }

    /// Opens a claimed connection when it is time, and notes when it is safe.
    pub(super) fn accept(&mut self, local: &mut Local) {
        if local.is_safe {
            return;
        }
        let claim = local.fact.claim;
        let is_late = self.time.now.since(local.claimed_at) >= PATIENCE;
        let has_asked = self.peers.have_all_up_seen(claim) || is_late;
        let is_due = has_asked && !self.lacks_session(local) || planted::is(Bug::AcceptWithoutPeers);
        if !local.is_accepted() && is_due && self.peers.is_known() {
            self.open(local);
        }
        let is_safe = if local.fact.is_persistent() {
            let wait = self.when_safe(claim);
            self.is_over(&wait)
        } else {
            self.peers.has_witnesses(self.time.now, claim)
        };
        local.is_safe = local.is_accepted() && is_safe;
    }

    pub(super) fn why_closed(&self, local: &Local) -> Option<Closing> {
        let session = self.tables.session_of(local.client());
        if local.is_outranked || session.and_then(Session::latest).is_some_and(|latest| latest.claim > local.fact.claim)
        {
            return Some(Closing::TakenOver);
        }
        let Some(session) = session.filter(|session| session.connections.get(&local.stamp).is_some()) else {
            return Some(Closing::EndedByPeer);
        };
        if !local.is_accepted() {
            let is_refused = self.time.now.since(local.claimed_at) >= REFUSE_AFTER && self.lacks_session(local);
            return is_refused.then_some(Closing::Unavailable);
        }
        // The client may have left for that connection, and have finished there what still waits here.
        let is_unknown = |other: &Arc<Connection>| !local.fact.seen.covers(other.claim);
        if !local.is_safe && !local.requests.is_empty() && session.connections.values().any(is_unknown) {
            return Some(Closing::EndedByPeer);
        }
        let has_ended = local.fact.sessions.iter().any(|stamp| !session.has_begun(stamp));
        (has_ended || local.fact.is_persistent() && session.is_broken()).then_some(Closing::SessionEnded)
    }

    /// A connection's facts can be retracted while its retained messages still count.
    pub(super) fn notice(&mut self, author: &Author) {
        if let Some(local) = self.locals.get_mut(&author.client).filter(|local| local.fact.claim < author.claim) {
            local.is_outranked = true;
            self.tables.changed.insert(author.client.clone());
        }
    }

    /// A peer has ended a connection from before this node's start. The client may have used it until the node failed, so
    /// its session expires from now on.
    pub(super) fn void_expiry(&mut self, removed: &Connection) {
        let is_earlier = removed.node() == self.me() && removed.claim.log != self.replica.log();
        if !is_earlier || removed.state != State::Open {
            return;
        }
        let Some(session) = self.tables.session_of(&removed.client) else { return };
        if session.connections.values().any(|ended| ended.claim == removed.claim && ended.expires().is_some()) {
            self.note_end(removed, None);
        }
    }

    pub(super) fn closed(&mut self, id: ConnectionId, farewell: Farewell) {
        if let Some(local) = self.take_local(id) {
            self.leave(*local, farewell);
        }
    }

    pub(super) fn close(&mut self, local: Local, why: Closing) {
        self.effects.push(Effect::Close(local.id, why));
        self.leave(local, Farewell::default());
    }

    /// Ends the connection with this fact, at any node.
    pub(super) fn end(&mut self, stamp: Stamp, connection: &Connection, has_will: bool) {
        self.retract([stamp]);
        if connection.state != State::Open {
            return;
        }
        let mut will = connection.will.clone().filter(|_| has_will);
        if let Some(due) = will.take_if(|will| will.delay == Span::ZERO || !connection.is_persistent()) {
            self.publish_will(connection, due);
        }
        if connection.is_persistent() {
            self.note_end(connection, will);
        } else {
            self.retract(connection.sessions.iter().copied());
        }
    }

    /// When there are too many sessions, ends the one that would expire first. Returns `false` when all are connected.
    fn make_room(&mut self) -> bool {
        if self.tables.sessions.len() < MQTT_SESSIONS_MAX * (1 + self.peers.site().members.len()) {
            return true;
        }
        let absent = self.tables.sessions.iter().filter_map(|(client, session)| Some((session.expires()?, client)));
        let Some(client) = absent.min().map(|(_, client)| client.clone()) else { return false };
        self.publish_delayed_wills(&client);
        self.note_discarded(&client, Discard::TooManySessions);
        self.end_session(&client);
        self.counts.overflows += 1;
        true
    }

    /// For a session that ends.
    fn publish_delayed_wills(&mut self, client: &Client) {
        let all = self.tables.session_of(client).into_iter().flat_map(|session| session.connections.values());
        let ended = all.filter(|connection| connection.expires().is_some());
        for (connection, will) in Vec::from_iter(ended.filter_map(|of| Some((of.clone(), of.will.clone()?)))) {
            self.publish_will(&connection, will);
        }
    }

    /// Whether the client wants a session of which another node may know more, and has to wait for that node.
    fn lacks_session(&self, local: &Local) -> bool {
        let site = self.peers.site();
        if local.is_clean {
            return false;
        }
        if site.up.is_empty() {
            // A new session would end the one that the peers have.
            let waits = site.always_waits || self.time.now.since(self.started) < UNINFORMED_MAX;
            return waits && self.began_empty && !self.peers.is_informed();
        }
        let claim = local.fact.claim;
        let session = self.tables.session_of(local.client());
        let connections = session.into_iter().flat_map(|session| session.connections.values());
        // A delivery can be resent only with the word of its issuer, which the client may have left long ago.
        let deliveries = session.into_iter().flat_map(|session| session.deliveries.values());
        let issuers = deliveries.filter(|delivery| delivery.step == Step::Sent && !self.peers.is_fenced());
        let mut former = connections.map(|connection| connection.node()).chain(issuers.map(|delivery| delivery.issuer));
        !self.peers.is_informed()
            || former.any(|node| site.up.contains(&node) && !self.peers.has_confirmed(node, claim))
            || site.always_waits && site.up.len() >= site.copies && !self.peers.has_copies(self.time.now, claim)
            // Without a witness, this node may not know the former one, and the next one may not learn of this one.
            || !site.always_waits && self.peers.lacks_witness(self.time.now, claim)
    }

    /// Whether a peer may have acknowledged messages from before a new session that this node lacks. A subscription would
    /// take them for later ones, and the client may have had them in its last session.
    pub(super) fn may_lack_past(&self, local: &Local) -> bool {
        let knows_all = self.peers.is_fenced() && local.is_safe || self.peers.have_all_up_seen(local.fact.claim);
        !local.is_resumed && !knows_all && self.time.now.since(local.claimed_at) < WITNESS_LAG_MAX
    }

    /// Call it before the time advances to `now`. While the node stood still, its clients may have moved on. What they
    /// had sent before is still in the sockets, and they have resent it elsewhere.
    pub(super) fn notice_stall(&mut self, now: Mono) {
        if now.since(self.time.now) >= STALL && !self.locals.is_empty() && !self.peers.site().members.is_empty() {
            let mark = self.mark();
            self.peers.ask(mark);
            self.awoke = Some(Awakening { mark, at: now });
        }
    }

    /// Whether the node has stood still, and waits for its peers to tell it of takeovers.
    pub(super) fn is_awakening(&self) -> bool {
        self.awoke.is_some_and(|awoke| {
            self.time.now.since(awoke.at) < AWAKENING_MAX && !self.peers.have_all_up_seen(awoke.mark)
        })
    }

    fn open(&mut self, local: &mut Local) {
        let client = local.client().clone();
        let lasting = self.lasting();
        let earlier = |broker: &mut Broker| {
            let all = broker.tables.session(&client).connections.iter();
            let earlier = all.filter(|(_, connection)| connection.claim < local.fact.claim);
            Vec::from_iter(earlier.map(|(stamp, connection)| (*stamp, connection.clone())))
        };
        // Their nodes have not answered. A client that returns after the failure of its node has not been away. Other
        // wills come before anything that this connection publishes.
        for (stamp, connection) in earlier(self).into_iter().filter(|(_, earlier)| earlier.state == State::Open) {
            self.end(stamp, &connection, self.peers.is_running(connection.claim.log));
        }

        // Otherwise their end, of which this node may not have heard, would end the session that the client has.
        let superseded = self.tables.session(&client).superseded();
        if !superseded.is_empty() {
            self.retract(superseded);
            self.sweep(&client);
        }

        let session = self.tables.session(&client);
        let is_alive =
            !session.begun.is_empty() && !session.is_broken() && session.expired_for(self.time.now).is_none();
        let is_present = is_alive && !local.is_clean;
        let mut sessions = Vec::from_iter(session.begun.keys().copied());
        let replaced = Vec::from_iter(earlier(self).into_iter().map(|(stamp, _)| stamp).chain([local.stamp]));
        if !is_alive && !local.is_clean {
            self.note_discarded(&client, Discard::SessionExpired);
        }
        if !is_present {
            self.publish_delayed_wills(&client);
            self.finish_begun_deals(&client);
            self.retract(sessions);
            self.sweep(&client);
            let begun = Begun { client: client.clone(), seen: self.replica.vector().clone() };
            sessions = vec![self.add(Fact::Session(Arc::new(begun)))];
        }
        self.retract(replaced);

        let seen = self.replica.vector().clone();
        local.fact = Arc::new(Connection { state: State::Open, sessions, seen, ..(*local.fact).clone() });
        local.stamp = self.add(Fact::Connection(local.fact.clone()));
        local.is_resumed = is_present;
        self.tables.session(&client).direct = Some(Direct::default());
        self.resume(local);

        let mut wait = if self.lasting() > lasting { self.when_written(self.lasting()) } else { Wait::NONE };
        // A client without a lasting session gets in even when the disk is full.
        if !local.fact.is_persistent() {
            wait.for_disk_until = wait.for_disk_until.min(self.time.now.after(DISK_PATIENCE));
        }
        local.answers.push_back((wait, Answer::ConnAck { is_present }));
    }

    fn leave(&mut self, mut local: Local, farewell: Farewell) {
        self.clients.remove(&local.id);
        if let Some(expiry) = farewell.expiry {
            local.fact = Arc::new(Connection { expiry, ..(*local.fact).clone() });
        }
        self.tables.put_back(local.client());
        let session = self.tables.session(local.client());
        session.direct = None;
        let is_alive = local.fact.sessions.iter().all(|stamp| session.has_begun(stamp));
        let is_lasting = local.is_accepted() && local.fact.is_persistent() && is_alive;
        let is_latest = session.latest().is_some_and(|latest| latest.claim == local.fact.claim);
        if is_lasting {
            self.take_back_deliveries(&mut local);
            self.write_last_cursor(&mut local);
        }
        if farewell.is_suspended && local.has_connack && (is_lasting || local.fact.will.is_some()) {
            return;
        }
        if self.replica.get(local.stamp).is_some() {
            self.end(local.stamp, &local.fact, !farewell.drops_will);
        } else if is_lasting && is_latest {
            // A peer has ended it earlier, but the client was here until now. That voids the expiry.
            self.note_end(&local.fact, None);
        }
        if !local.is_resumed && !local.has_connack {
            // The client would take the new session for its earlier one.
            self.retract(local.fact.sessions.iter().copied());
        }
    }

    fn note_end(&mut self, connection: &Connection, will: Option<Arc<Will>>) {
        let after = |span: Span| Deadline::at(self.time.now.after(span.min(connection.expiry)));
        let will_at = after(will.as_ref().map_or(Span::ZERO, |will| will.delay));
        let state = State::Ended { expires: after(connection.expiry), will_at };
        self.add(Fact::Connection(Arc::new(Connection { state, will, ..connection.clone() })));
    }
}
