//! All that is known of one client.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use millpond_core::{
    limits::{MQTT_QUEUE_BYTES_MAX, MQTT_QUEUE_MAX},
    time::{Mono, Span},
};

use crate::{
    fact::{Begun, Connection, Cursor, Delivery, Packet, Part, State, Step, Subscription},
    filters::Subscriptions,
    message::{Deadline, Outgoing},
    planted::{self, Bug},
    small_map::SmallMap,
    stamp::{ByLog, Stamp, Stamps, Vector},
};

#[derive(Debug, Default)]
pub struct Session {
    pub begun: SmallMap<Stamp, Arc<Begun>>,
    /// There are several while one takes over, and after a merge.
    pub connections: SmallMap<Stamp, Arc<Connection>>,
    pub subscriptions: SmallMap<Arc<str>, Subscriptions>,
    pub cursors: SmallMap<Stamp, Arc<Cursor>>,
    /// By packet identifier, the fingerprints.
    pub received: SmallMap<u16, SmallMap<Stamp, u64>>,
    /// Those that are not completed.
    pub deliveries: SmallMap<Stamp, Arc<Delivery>>,
    /// Messages and deals that the client is owed, with their sizes.
    pub waiting: ByLog<u32>,
    /// Those that are on their way from this node.
    pub taken: ByLog<u32>,
    /// The size of both.
    pub queue_bytes: u64,
    /// Those that it has acknowledged here, and that no cursor covers yet.
    pub acknowledged: Stamps,
    /// Subscriptions have ended, so the queue may have items that are not owed.
    pub is_stale: bool,
    /// A receipt has ended with an earlier session. Peers that never saw it hold its message until a cursor passes that.
    pub lacks_cursor: bool,
    /// Set while the client has an accepted connection at this node.
    pub direct: Option<Direct>,
    /// Messages that this node has dropped because the session was full.
    pub dropped: u64,
    /// For each item that it has received at QoS 2, the number of facts that say so.
    receipts: BTreeMap<Stamp, usize>,
    /// By the session to which they belong.
    parts: SmallMap<Stamp, SmallMap<Stamp, ()>>,
}

/// Messages that are no facts, and end with the connection. They go before those that wait.
#[derive(Debug, Default)]
pub struct Direct {
    queue: VecDeque<Outgoing>,
    bytes: usize,
}

impl Direct {
    pub fn fits(&self, bytes: usize) -> bool {
        self.queue.len() < MQTT_QUEUE_MAX && self.bytes + bytes <= MQTT_QUEUE_BYTES_MAX
    }

    pub fn size(&self) -> (usize, usize) {
        (self.queue.len(), self.bytes)
    }

    pub fn front(&self) -> Option<&Outgoing> {
        self.queue.front()
    }

    pub fn push(&mut self, outgoing: Outgoing) {
        self.bytes += outgoing.message.bytes();
        self.queue.push_back(outgoing);
    }

    pub fn pop(&mut self) -> Option<Outgoing> {
        self.queue.pop_front().inspect(|outgoing| self.bytes -= outgoing.message.bytes())
    }
}

impl Session {
    pub fn is_empty(&self) -> bool {
        self.begun.is_empty() && self.connections.is_empty() && self.parts.is_empty()
    }

    pub fn has_begun(&self, session: &Stamp) -> bool {
        self.begun.get(session).is_some()
    }

    pub fn is_part_of(&self, part: Stamp, sessions: &[Stamp]) -> bool {
        sessions.iter().filter_map(|session| self.parts.get(session)).any(|parts| parts.get(&part).is_some())
    }

    /// Whether the client has got, or is getting, what follows a waiting message. A subscription from a peer can put old
    /// messages into the queue. The writer of the fact `next` had that message.
    pub fn has_gone_past(&self, message: Stamp, next: Stamp) -> bool {
        let mut sent = self.acknowledged.stamps().chain(self.taken.stamps());
        self.cursors.values().any(|cursor| cursor.done.covers(message))
            || sent.any(|item| item.log == next.log && item > next)
    }

    pub fn queued(&self) -> impl Iterator<Item = Stamp> {
        self.waiting.stamps().chain(self.taken.stamps())
    }

    pub fn queue_len(&self) -> usize {
        self.waiting.len() + self.taken.len()
    }

    /// The items that were on their way wait again.
    pub fn put_back(&mut self) {
        for (item, bytes) in std::mem::take(&mut self.taken).beyond(&Vector::default()) {
            self.waiting.insert(item, *bytes);
        }
    }

    /// The connection that has the session, or is about to get it.
    pub fn latest(&self) -> Option<&Arc<Connection>> {
        self.connections.values().max_by_key(|connection| connection.claim)
    }

    pub fn is_persistent(&self) -> bool {
        self.connections.values().any(|connection| connection.is_persistent())
    }

    /// Whether the client has continued a session that was ended elsewhere, and has not been told.
    pub fn is_broken(&self) -> bool {
        let has_ended = |session: &Stamp| !self.has_begun(session);
        !planted::is(Bug::HideEndedSession) && self.current().any(|current| current.sessions.iter().any(has_ended))
    }

    /// The sessions that the client has left for a new one, whose node knew of its connections but not yet of the session.
    ///
    /// The CONNACK of the new one has said that the earlier one has ended.
    pub fn superseded(&self) -> Vec<Stamp> {
        let claims = |session: Stamp| {
            let users = self.connections.values().filter(move |connection| connection.sessions.contains(&session));
            users.map(|connection| connection.claim)
        };
        let supersedes = |later: Stamp, begun: &Begun, earlier: Stamp| {
            let is_later = claims(earlier).max().is_some_and(|last| Some(last) < claims(later).min());
            is_later && claims(earlier).all(|claim| begun.seen.covers(claim))
        };
        let is_superseded =
            |earlier: &Stamp| self.begun.iter().any(|(later, begun)| supersedes(*later, begun, *earlier));
        self.begun.keys().copied().filter(is_superseded).collect()
    }

    /// `None` while it has a connection.
    pub fn expires(&self) -> Option<Deadline> {
        let mut all = self.current().map(|connection| connection.expires());
        all.next()?.and_then(|first| all.try_fold(first, |last, expires| Some(last.max(expires?))))
    }

    /// For how long the session has been expired. `None` while it is not.
    pub fn expired_for(&self, now: Mono) -> Option<Span> {
        self.expires().filter(|expires| expires.has_passed(now)).map(|expires| now.since(expires.time()))
    }

    /// The parts of sessions that have ended.
    pub fn orphans(&self) -> Vec<Stamp> {
        let ended = self.parts.iter().filter(|(session, _)| !self.has_begun(session));
        ended.flat_map(|(_, parts)| parts.keys()).copied().collect()
    }

    pub fn has_received(&self, item: Stamp) -> bool {
        self.receipts.contains_key(&item)
    }

    /// Whether the client has published this packet and not released it.
    pub fn holds(&self, packet: Packet) -> bool {
        let is_same = |known: &u64| [packet.fingerprint, 0].contains(known) || planted::is(Bug::RepetitionByIdAlone);
        self.received.get(&packet.id).is_some_and(|all| all.values().any(is_same))
    }

    /// Whether a subscription with the stamp `at` is still owed a message that it matches.
    pub fn is_owed(&self, at: Stamp, subscription: &Subscription, message: Stamp) -> bool {
        // Each node of an earlier version may bring the same subscription.
        let is_known = subscription.since.is_empty() || planted::is(Bug::CursorForUnknownSubscriptions);
        let has_passed = |cursor: &Arc<Cursor>| cursor.done.covers(message) && (is_known || cursor.known.covers(at));
        !subscription.since.covers(message) && !self.cursors.values().any(has_passed)
    }

    /// The part of what the node has that the client needs no more.
    pub fn done(&self, node_has: &Vector) -> Vector {
        let mut done = node_has.clone();
        self.waiting.firsts().chain(self.taken.firsts()).for_each(|first| done.stop_before(first));
        done
    }

    pub(super) fn insert(&mut self, stamp: Stamp, session: Stamp, part: &Part) {
        self.parts.entry(&session, || session).insert(stamp, ());
        match part {
            Part::Subscription(subscription) => {
                let filter = &subscription.filter;
                self.subscriptions.entry(filter, || filter.clone()).insert(stamp, subscription.clone());
            }
            Part::Cursor(cursor) => self.cursors.insert(stamp, cursor.clone()),
            Part::Received(packet) => self.received.entry(&packet.id, || packet.id).insert(stamp, packet.fingerprint),
            Part::Delivery(delivery) => {
                if delivery.step != Step::Completed {
                    self.deliveries.insert(stamp, delivery.clone());
                }
                if let Some(item) = received_item(delivery) {
                    *self.receipts.entry(item).or_default() += 1;
                }
            }
        }
    }

    pub(super) fn remove(&mut self, stamp: Stamp, session: Stamp, part: &Part) {
        self.parts.shrink(&session, |parts| without(parts, stamp));
        match part {
            Part::Subscription(subscription) => {
                self.subscriptions.shrink(&subscription.filter, |all| without(all, stamp));
                self.is_stale = true;
            }
            Part::Cursor(_) => self.cursors.remove(&stamp),
            Part::Received(packet) => self.received.shrink(&packet.id, |all| without(all, stamp)),
            Part::Delivery(delivery) => {
                self.deliveries.remove(&stamp);
                if let Some(item) = received_item(delivery) {
                    shrink(&mut self.receipts, &item, |count| {
                        *count -= 1;
                        *count
                    });
                }
            }
        }
    }

    /// The accepted connections that no later one has known.
    fn current(&self) -> impl Iterator<Item = &Arc<Connection>> {
        let accepted = || self.connections.values().filter(|connection| connection.state != State::Claimed);
        accepted()
            .filter(move |this| !accepted().any(|later| later.claim > this.claim && later.seen.covers(this.claim)))
    }
}

fn received_item(delivery: &Delivery) -> Option<Stamp> {
    delivery.item.filter(|_| delivery.step != Step::Sent)
}

/// Removes an entry, and returns how many are left.
pub(super) fn without<V>(map: &mut SmallMap<Stamp, V>, stamp: Stamp) -> usize {
    map.remove(&stamp);
    map.len()
}

/// Changes a value, and removes it if `change` returns that nothing is left of it.
pub(super) fn shrink<K: Ord, V>(map: &mut BTreeMap<K, V>, key: &K, change: impl FnOnce(&mut V) -> usize) {
    if map.get_mut(key).map(change) == Some(0) {
        map.remove(key);
    }
}
