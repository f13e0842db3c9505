//! What is done because time has passed (rules 6 to 10).

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use millpond_core::time::{Mono, Span};

use super::Broker;
use crate::{
    fact::{Connection, Fact, State, Step},
    interface::{Discard, Effect},
    message::Client,
    planted::{self, Bug},
    stamp::{LogId, Stamp, Vector},
};

const UPKEEP_EVERY: Span = Span::from_millis(500);
/// A client has at least this long to return after its node has failed.
const RETURN_MIN: Span = Span::from_secs(3);
/// The same for one without a keep-alive.
const RETURN_UNLIMITED: Span = Span::from_secs(60);
/// A node that reaches less than half of the site is probably the one that is cut off.
const OUTNUMBERED_AFTER: Span = Span::from_secs(300);
/// The time that the deputy has to deal a message.
const DEAL_WITHIN: Span = Span::from_secs(3);

/// Since when a message waits to be dealt to a group.
pub(super) type Undealt = BTreeMap<(Stamp, Arc<str>), Mono>;

impl Broker {
    pub(super) fn tick(&mut self) {
        self.peers.tick(self.time.now, self.lasting());
        self.write_cursors();
        self.unseen.retain(|_, stamp| !self.peers.have_all_up_seen(*stamp));
        self.stir();
        if self.time.now.since(self.upkept) < UPKEEP_EVERY || !self.peers.is_known() {
            return;
        }
        self.upkept = self.time.now;

        let kept = if self.peers.is_alone() { self.replica.vector() } else { &self.disk.written };
        let stable = self.peers.stable(kept);
        let is_deputy = self.peers.is_deputy(self.me());
        self.end_abandoned(is_deputy);
        self.expire_retained(is_deputy, &stable);
        if is_deputy {
            self.delete_expired(&stable);
            self.settle_retained(&stable);
            self.deal_again(&stable);
        }
        self.deal_undealt(is_deputy);
        // Subscriptions that have ended must not hold messages.
        self.settle();
        self.forget_spare(&stable);
        self.retire_logs();
    }

    /// For how long the writer of a log has been down, as far as this node can tell.
    pub(super) fn absence(&self, log: LogId) -> Span {
        if log == self.replica.log() {
            return Span::ZERO;
        }
        self.time.now.since(self.peers.alive_at(log.node).unwrap_or(self.started))
    }

    pub(super) fn vetted(&mut self, stamp: Stamp, is_permitted: bool) {
        self.vetting.remove(&stamp);
        if let Some(Fact::Connection(connection)) = self.replica.get(stamp).cloned()
            && self.is_overdue(&connection, self.peers.is_deputy(self.me()))
        {
            self.conclude(stamp, &connection, is_permitted);
        }
    }

    /// Drops messages whose bodies cannot be read.
    pub(super) fn give_up(&mut self, stamps: &[Stamp]) {
        for stamp in stamps {
            if !matches!(self.replica.get(*stamp), Some(Fact::Published(_, None))) {
                continue;
            }
            if self.tables.messages.is_needed(*stamp) {
                self.counts.dropped += 1;
                self.note_unreadable(*stamp);
            }
            self.forget(*stamp);
        }
    }

    /// Call it before the session is deleted. No other member gets a message that it has begun to receive at QoS 2.
    pub(super) fn finish_begun_deals(&mut self, client: &Client) {
        for stamp in self.begun_items(client) {
            if let Some(deal) = self.tables.groups.deal(stamp).cloned() {
                self.finish_deal(stamp, &deal);
            }
        }
    }

    /// What a session has been sent at QoS 2.
    fn begun_items(&self, client: &Client) -> BTreeSet<Stamp> {
        let deliveries = self.tables.session_of(client).into_iter().flat_map(|session| session.deliveries.values());
        deliveries.filter(|delivery| delivery.step == Step::Sent).filter_map(|delivery| delivery.item).collect()
    }

    /// Call it before the session is deleted.
    pub(super) fn note_discarded(&mut self, client: &Client, why: Discard) {
        let count = self.tables.session_of(client).map_or(0, |session| session.queue_len());
        if count > 0 {
            self.counts.dropped += count as u64;
            self.effects.push(Effect::Discarded { client: client.clone(), count, why });
        }
    }

    fn note_unreadable(&mut self, message: Stamp) {
        let owed =
            self.tables.sessions.iter().filter(|(_, of)| of.waiting.contains(message) || of.taken.contains(message));
        let mut clients = Vec::from_iter(owed.map(|(client, _)| client.clone()));
        // The member of a group waits for a deal instead.
        if clients.is_empty() {
            clients.push(Client::new("$share".into(), "".into()));
        }
        self.effects.extend(clients.into_iter().map(|client| Effect::Discarded {
            client,
            count: 1,
            why: Discard::Unreadable,
        }));
    }

    /// Ends the connections of earlier starts of this node, and as the deputy those of nodes that are down. Publishes the
    /// wills whose delay is over.
    fn end_abandoned(&mut self, is_deputy: bool) {
        let all = self.tables.sessions.values().flat_map(|session| session.connections.iter());
        let overdue = all.filter(|(_, connection)| self.is_overdue(connection, is_deputy));
        for (stamp, connection) in Vec::from_iter(overdue.map(|(stamp, connection)| (*stamp, connection.clone()))) {
            match connection.will.clone() {
                _ if self.replica.get(stamp).is_none() => {}
                None => self.conclude(stamp, &connection, false),
                Some(will) if self.vetting.insert(stamp) => {
                    self.effects.push(Effect::Vet(stamp, connection.client.clone(), will));
                }
                Some(_) => {}
            }
        }
    }

    fn is_overdue(&self, connection: &Connection, is_deputy: bool) -> bool {
        let is_own = connection.node() == self.me();
        if !is_own && (!is_deputy || planted::is(Bug::NoWillsForDeadNode)) {
            return false;
        }
        let absence = self.absence(connection.claim.log);
        let mut patience = match connection.keep_alive {
            Span::ZERO => RETURN_UNLIMITED,
            keep_alive => Span((keep_alive.0 / 2).saturating_mul(3)).max(RETURN_MIN),
        };
        if !is_own && self.peers.is_outnumbered() {
            patience = patience.max(OUTNUMBERED_AFTER);
        }
        match connection.state {
            State::Claimed | State::Open => absence >= patience,
            State::Ended { will_at, .. } => {
                connection.will.is_some() && will_at.has_passed(self.time.now) && (is_own || absence >= patience)
            }
        }
    }

    fn conclude(&mut self, stamp: Stamp, connection: &Connection, is_permitted: bool) {
        let all = self.tables.session_of(&connection.client).into_iter().flat_map(|of| of.connections.values());
        let has_returned = all.into_iter().any(|other| other.claim > connection.claim && other.state == State::Open);
        let has_will = is_permitted && !has_returned;
        if connection.expires().is_none() {
            self.end_replaced(connection);
            return self.end(stamp, connection, has_will);
        }
        if let Some(will) = connection.will.clone().filter(|_| has_will) {
            self.publish_will(connection, will);
        }
        self.add(Fact::Connection(Arc::new(Connection { will: None, ..connection.clone() })));
        self.retract([stamp]);
    }

    /// Ends the connections that were lost with their node before this one began. It is the only sign that their client has
    /// returned.
    fn end_replaced(&mut self, connection: &Connection) {
        let all = self.tables.session_of(&connection.client).into_iter().flat_map(|of| of.connections.iter());
        let is_lost = |log: LogId| log != self.replica.log() && !self.peers.is_running(log);
        let is_replaced = |other: &Connection| {
            let are_open = [other.state, connection.state] == [State::Open; 2];
            are_open && other.claim < connection.claim && is_lost(other.claim.log)
        };
        let replaced = all.filter(|(_, other)| is_replaced(other));
        for (stamp, other) in Vec::from_iter(replaced.map(|(stamp, other)| (*stamp, other.clone()))) {
            self.end(stamp, &other, false);
        }
    }

    fn delete_expired(&mut self, stable: &Vector) {
        let now = self.time.now;
        let mut expired = Vec::new();
        let mut lacks_word = false;
        let mut clients = Vec::new();
        for (client, session) in &self.tables.sessions {
            let Some(overdue) = session.expired_for(now) else { continue };
            let has_ended = session.connections.values().all(|of| of.expires().is_some() && of.will.is_none());
            let were_all_heard = self.peers.were_all_heard(now, overdue);
            let is_agreed = were_all_heard && session.connections.keys().all(|stamp| stable.covers(*stamp));
            let is_final =
                is_agreed || overdue >= self.settings.session_expiry_max || planted::is(Bug::ExpireWithoutPeers);
            lacks_word |= !were_all_heard;
            if has_ended && is_final {
                clients.push(client.clone());
                expired.extend(session.begun.keys().chain(session.connections.keys()).copied());
            }
        }
        if lacks_word {
            self.peers.call_roll();
        }
        for client in &clients {
            self.note_discarded(client, Discard::SessionExpired);
            self.finish_begun_deals(client);
        }
        self.retract(expired);
    }

    fn expire_retained(&mut self, is_deputy: bool, stable: &Vector) {
        for topic in self.tables.retained.expired(self.time.now) {
            if self.tables.retained.local(&topic).is_some() {
                self.retain_locally(&topic, None);
            } else if is_deputy {
                // Like a deletion, it stays until no concurrent message can turn up.
                let all = Vec::from_iter(self.tables.retained.of(&topic).map(|(stamp, _)| stamp));
                if all.len() == 1 && stable.covers(all[0]) {
                    self.retract(all);
                }
            }
        }
    }

    fn settle_retained(&mut self, stable: &Vector) {
        for topic in self.tables.retained.unsettled() {
            self.choose_retained(&topic);
            // A deletion stays until no concurrent message can turn up.
            let all = self.tables.retained.of(&topic);
            let deletions = all.filter(|(_, retained)| retained.message.body.payload.is_empty());
            let needless = Vec::from_iter(deletions.map(|(stamp, _)| stamp).filter(|stamp| stable.covers(*stamp)));
            self.retract(needless);
        }
    }

    /// The deputy may have forgotten a message before it knew the group. Then any node that has it deals it.
    fn deal_undealt(&mut self, is_deputy: bool) {
        let earlier = std::mem::take(&mut self.undealt);
        for key in self.tables.groups.undealt() {
            let since = earlier.get(&key).copied().unwrap_or(self.time.now);
            if is_deputy || self.time.now.since(since) >= DEAL_WITHIN {
                self.deal(key.0, &key.1, None);
            } else {
                self.undealt.insert(key, since);
            }
        }
    }

    fn deal_again(&mut self, stable: &Vector) {
        if planted::is(Bug::DealOnlyOnce) {
            return;
        }
        self.retract(self.tables.groups.needless());
        for (filter, member) in self.tables.groups.hands() {
            let members = self.tables.groups.members(&filter);
            let is_able = |client| self.node_of(client).is_some() && !self.is_full(client, 0);
            let has_left =
                !members.contains(&member) || self.node_of(&member).is_none() && members.into_iter().any(is_able);
            if !has_left {
                continue;
            }
            let begun = self.begun_items(&member);
            for stamp in self.tables.groups.dealt_to(&filter, &member).into_iter().filter(|of| !begun.contains(of)) {
                let Some(deal) = self.tables.groups.deal(stamp).cloned() else { continue };
                if self.deal(deal.message, &filter, None) {
                    self.retract([stamp]);
                } else if stable.covers(deal.message) {
                    self.finish_deal(stamp, &deal);
                }
            }
        }
    }

    fn forget_spare(&mut self, stable: &Vector) {
        let everywhere = if planted::is(Bug::ForgetBeforeAllHaveIt) { &self.disk.written } else { stable };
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

    /// No member has a fact of this node's earlier logs that it lacks, once all have been heard. A cursor cannot point into
    /// a retired log, so one with messages has to wait.
    fn retire_logs(&mut self) {
        let mut closed = self.replica.closed_logs();
        let were_all_heard = self.peers.site().members.iter().all(|member| self.peers.has_heard(*member));
        if closed.len() <= self.settings.closed_logs_max
            || !were_all_heard && !planted::is(Bug::RetireBeforeAllAreHeard)
        {
            return;
        }
        closed.sort_by_key(|log| log.start);
        closed.truncate(closed.len() - self.settings.closed_logs_max / 2);
        let spent = closed.iter().take_while(|log| !self.replica.has_items(**log)).count();
        if spent > 0 {
            closed[..spent].iter().for_each(|log| self.replica.retire(*log));
            self.force_write();
        }
    }

    fn forget(&mut self, stamp: Stamp) {
        if let Some(fact) = self.replica.forget(stamp) {
            self.tables.remove(stamp, &fact);
        }
    }
}
