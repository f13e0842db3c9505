//! What is done because time has passed (rules 6 to 10).

use std::sync::Arc;

use millpond_core::time::Span;

use super::Broker;
use crate::{
    fact::{Connection, State},
    planted::{self, Bug},
    stamp::{LogId, Stamp, Vector},
};

const UPKEEP_EVERY: Span = Span::from_millis(500);
/// A client has at least this long to return after its node has failed.
const RETURN_MIN: Span = Span::from_secs(3);
/// A node that reaches less than half of the site is probably the one that is cut off.
const OUTNUMBERED_AFTER: Span = Span::from_secs(300);

impl Broker {
    pub(super) fn tick(&mut self) {
        self.peers.note_alive(self.time.now);
        let advanced = self.locals.iter().filter(|(_, local)| local.has_progress);
        for client in Vec::from_iter(advanced.map(|(client, _)| client.clone())) {
            let Some(mut local) = self.locals.remove(&client) else { continue };
            self.write_cursor(&mut local);
            self.locals.insert(client, local);
        }
        if self.time.now.since(self.upkept) < UPKEEP_EVERY {
            return;
        }
        self.upkept = self.time.now;

        let stable = self.peers.stable(&self.written);
        let is_deputy = self.peers.is_deputy(self.me());
        self.end_abandoned(is_deputy);
        if is_deputy {
            self.delete_expired(&stable);
            self.settle_retained(&stable);
            self.deal_again(&stable);
        }
        self.forget_spare(&stable);
    }

    /// For how long the writer of a log has been down, as far as this node can tell.
    pub(super) fn absence(&self, log: LogId) -> Span {
        if log == self.replica.log() {
            return Span::ZERO;
        }
        self.time.now.since(self.peers.alive_at(log.node).unwrap_or(self.started))
    }

    /// Ends the connections of earlier starts of this node, and as the deputy those of nodes that are down.
    fn end_abandoned(&mut self, is_deputy: bool) {
        let mut abandoned: Vec<(Stamp, Arc<Connection>)> = Vec::new();
        for (stamp, known) in self.tables.sessions.values().flat_map(|session| &session.connections) {
            let connection = &known.connection;
            let is_own = connection.node() == self.me();
            let is_responsible = is_own || is_deputy && !planted::is(Bug::NoWillsForDeadNode);
            let mut patience = Span(connection.keep_alive.0 / 2 * 3).max(RETURN_MIN);
            if !is_own && self.peers.is_outnumbered() {
                patience = patience.max(OUTNUMBERED_AFTER);
            }
            if connection.state != State::Ended && is_responsible && self.absence(connection.claim.log) >= patience {
                abandoned.push((*stamp, connection.clone()));
            }
        }
        for (stamp, connection) in abandoned {
            self.end(stamp, &connection, true);
        }
    }

    fn delete_expired(&mut self, stable: &Vector) {
        let now = self.time.now;
        let mut expired = Vec::new();
        for session in self.tables.sessions.values() {
            let Some(overdue) = session.expired_for(now) else { continue };
            let has_ended = session.connections.values().all(|known| known.connection.state == State::Ended);
            let is_agreed = session.connections.keys().all(|stamp| stable.covers(*stamp))
                && self.peers.were_all_heard(now, overdue);
            let is_final =
                is_agreed || overdue >= self.settings.session_expiry_max || planted::is(Bug::ExpireWithoutPeers);
            if has_ended && is_final {
                expired.extend(session.begun.iter().chain(session.connections.keys()).copied());
            }
        }
        self.retract(expired);
    }

    fn settle_retained(&mut self, stable: &Vector) {
        for topic in self.tables.retained.unsettled() {
            self.choose_retained(&topic);
            // A deletion stays until no concurrent message can turn up.
            let deletions = self.tables.retained.of(&topic).filter(|(_, retained)| retained.message.payload.is_empty());
            let needless = Vec::from_iter(deletions.map(|(stamp, _)| stamp).filter(|stamp| stable.covers(*stamp)));
            self.retract(needless);
        }
    }

    fn deal_again(&mut self, stable: &Vector) {
        if planted::is(Bug::DealOnlyOnce) {
            return;
        }
        for (message, filter) in self.tables.groups.undealt() {
            self.deal(message, &filter);
        }
        self.retract(self.tables.groups.needless());
        for (filter, member) in self.tables.groups.hands() {
            let members = self.tables.groups.members(&filter);
            let is_able = |client| self.node_of(client).is_some() && !self.is_full(client);
            let has_left =
                !members.contains(&member) || self.node_of(&member).is_none() && members.into_iter().any(is_able);
            if !has_left {
                continue;
            }
            for stamp in self.tables.groups.dealt_to(&filter, &member) {
                let Some(message) = self.tables.groups.deal(stamp).map(|deal| deal.message) else { continue };
                if self.deal(message, &filter) {
                    self.retract([stamp]);
                } else if stable.covers(message) {
                    self.finish_deal(stamp);
                }
            }
        }
    }

    fn forget_spare(&mut self, stable: &Vector) {
        let everywhere = if planted::is(Bug::ForgetBeforeAllHaveIt) { &self.written } else { stable };
        for stamp in self.tables.messages.finished(everywhere) {
            self.forget(stamp);
        }
        while let Some(stamp) = self.tables.messages.excess(self.settings.spare_bytes_max) {
            self.forget(stamp);
        }
        for stamp in Vec::from_iter(self.tables.spare.within(stable)) {
            self.forget(stamp);
        }
        for _ in self.settings.spare_facts_max..self.tables.spare.len() {
            let Some(stamp) = self.tables.spare.first() else { break };
            self.forget(stamp);
        }
    }

    fn forget(&mut self, stamp: Stamp) {
        if let Some(fact) = self.replica.forget(stamp) {
            self.tables.remove(stamp, &fact);
        }
    }
}
