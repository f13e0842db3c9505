//! How connections begin and end (rules 3 and 6).

use std::sync::Arc;

use millpond_core::time::Span;

use super::{
    Broker,
    local::{Local, Wait},
};
use crate::{
    fact::{Author, Connection, Fact, State},
    interface::{Closing, Connect, ConnectionId, Effect, ToClient},
    planted::{self, Bug},
    stamp::{Stamp, Vector},
    tables::Session,
};

/// CONNACK and SUBACK wait this long for peers that are up.
pub(super) const PATIENCE: Span = Span::from_secs(1);
/// A client is refused when a node that may have its session has not answered for this long.
const REFUSE_AFTER: Span = Span::from_secs(5);

impl Broker {
    pub(super) fn claim(&mut self, id: ConnectionId, connect: Connect) {
        if let Some(earlier) = self.locals.remove(&connect.client) {
            self.close(*earlier, Closing::TakenOver);
        }
        let fact = Arc::new(Connection {
            client: connect.client.clone(),
            claim: self.replica.next_stamp(self.time.wall),
            keep_alive: connect.keep_alive,
            expiry: connect.expiry,
            will: connect.will.clone(),
            state: State::Claimed,
            sessions: Vec::new(),
            seen: Vector::default(),
        });
        self.add(Fact::Connection(fact.clone()));
        self.clients.insert(id, connect.client.clone());
        self.locals.insert(connect.client.clone(), Box::new(Local::new(id, fact, &connect, self.time.now)));
    }

    /// Opens a claimed connection when it is time, and notes when it is safe.
    pub(super) fn accept(&mut self, local: &mut Local) {
        let claim = local.fact.claim;
        let is_late = self.time.now.since(local.claimed_at) >= PATIENCE;
        let has_asked = self.peers.have_all_up_confirmed(claim) || is_late;
        let is_due = has_asked && !self.lacks_session(local) || planted::is(Bug::AcceptWithoutPeers);
        if !local.is_accepted() && is_due {
            self.open(local);
        }
        local.is_safe = local.is_safe || local.is_accepted() && self.is_over(&Wait::safe(claim));
    }

    pub(super) fn why_closed(&self, local: &Local) -> Option<Closing> {
        let session = self.tables.sessions.get(local.client());
        if local.is_outranked || session.and_then(Session::latest).is_some_and(|latest| latest.claim > local.fact.claim)
        {
            return Some(Closing::TakenOver);
        }
        let Some(session) = session.filter(|session| session.connections.contains_key(&local.stamp)) else {
            return Some(Closing::EndedByPeer);
        };
        if !local.is_accepted() {
            let is_refused = self.time.now.since(local.claimed_at) >= REFUSE_AFTER && self.lacks_session(local);
            return is_refused.then_some(Closing::Unavailable);
        }
        let has_ended = local.fact.sessions.iter().any(|stamp| !session.begun.contains(stamp));
        (has_ended || local.fact.is_persistent() && session.is_broken()).then_some(Closing::SessionEnded)
    }

    /// A connection's facts can be retracted while its retained messages still count.
    pub(super) fn notice(&mut self, author: &Author) {
        if let Some(local) = self.locals.get_mut(&author.client).filter(|local| local.fact.claim < author.claim) {
            local.is_outranked = true;
            self.tables.changed.insert(author.client.clone());
        }
    }

    pub(super) fn closed(&mut self, id: ConnectionId, has_will: bool) {
        if let Some(local) = self.clients.get(&id).and_then(|client| self.locals.remove(client)) {
            self.leave(*local, has_will);
        }
    }

    pub(super) fn close(&mut self, local: Local, why: Closing) {
        self.effects.push(Effect::Close(local.id, why));
        self.leave(local, true);
    }

    /// Ends the connection with this fact, at any node.
    pub(super) fn end(&mut self, stamp: Stamp, connection: &Connection, has_will: bool) {
        self.retract([stamp]);
        if connection.state != State::Open {
            return;
        }
        if let Some(will) = connection.will.clone().filter(|_| has_will) {
            self.log_will(will, Author { client: connection.client.clone(), claim: connection.claim, is_will: true });
        }
        if connection.is_persistent() {
            self.note_end(connection);
        } else {
            self.retract(connection.sessions.iter().copied());
        }
    }

    /// Whether the client wants a session of which a node that is up may know more than this one.
    fn lacks_session(&self, local: &Local) -> bool {
        let up = &self.peers.site().up;
        if local.is_clean || up.is_empty() {
            return false;
        }
        let claim = local.fact.claim;
        let connections = self.tables.sessions.get(local.client()).into_iter().flat_map(|of| of.connections.values());
        let mut former = connections.map(|known| known.connection.node());
        !self.peers.is_informed()
            || former.any(|node| up.contains(&node) && !self.peers.has_confirmed(node, claim))
            || self.settings.always_waits && up.len() >= self.peers.site().copies && !self.peers.has_copies(claim)
    }

    fn open(&mut self, local: &mut Local) {
        let client = local.client().clone();
        let earlier = |broker: &mut Broker| {
            let all = broker.tables.session(&client).connections.iter();
            let earlier = all.filter(|(_, known)| known.connection.claim < local.fact.claim);
            Vec::from_iter(earlier.map(|(stamp, known)| (*stamp, known.connection.clone())))
        };
        // Their nodes have not answered. The wills come before anything that this connection publishes.
        for (stamp, connection) in earlier(self).into_iter().filter(|(_, earlier)| earlier.state == State::Open) {
            self.end(stamp, &connection, true);
        }

        let session = self.tables.session(&client);
        let is_alive =
            !session.begun.is_empty() && !session.is_broken() && session.expired_for(self.time.now).is_none();
        let is_present = is_alive && !local.is_clean;
        let mut sessions = Vec::from_iter(session.begun.iter().copied());
        let replaced = Vec::from_iter(earlier(self).into_iter().map(|(stamp, _)| stamp).chain([local.stamp]));
        if !is_present {
            self.retract(sessions);
            self.sweep(&client);
            sessions = vec![self.add(Fact::Session(client))];
        }
        self.retract(replaced);

        let seen = self.replica.vector().clone();
        local.fact = Arc::new(Connection { state: State::Open, sessions, seen, ..(*local.fact).clone() });
        local.stamp = self.add(Fact::Connection(local.fact.clone()));
        local.is_resumed = is_present;
        local.answers.push_back((Wait::written(local.stamp), ToClient::ConnAck { is_present }));
    }

    fn leave(&mut self, mut local: Local, has_will: bool) {
        self.clients.remove(&local.id);
        let session = self.tables.session(local.client());
        for item in std::mem::take(&mut session.taken).stamps() {
            session.waiting.insert(item, ());
        }
        let is_alive = local.fact.sessions.iter().all(|stamp| session.begun.contains(stamp));
        let is_lasting = local.is_accepted() && local.fact.is_persistent() && is_alive;
        let is_latest = session.latest().is_some_and(|latest| latest.claim == local.fact.claim);
        if is_lasting {
            self.write_cursor(&mut local);
        }
        if self.replica.get(local.stamp).is_some() {
            self.end(local.stamp, &local.fact, has_will);
        } else if is_lasting && is_latest {
            // A peer has ended it earlier, but the client was here until now. That voids the expiry.
            self.note_end(&local.fact);
        }
        if !local.is_resumed && !local.has_connack() {
            // The client would take the new session for its earlier one.
            self.retract(local.fact.sessions.iter().copied());
        }
    }

    fn note_end(&mut self, connection: &Connection) {
        self.add(Fact::Connection(Arc::new(Connection { state: State::Ended, will: None, ..connection.clone() })));
    }
}
