//! All that is known of one client.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use millpond_core::time::{Mono, Span};

use crate::{
    fact::{Connection, Cursor, Delivery, Packet, Part, State, Step, Subscription},
    planted::{self, Bug},
    stamp::{Stamp, Stamps, Vector},
};

#[derive(Debug, Default)]
pub struct Session {
    /// The facts [`Session`](crate::Fact::Session).
    pub begun: BTreeSet<Stamp>,
    /// There are several while one takes over, and after a merge.
    pub connections: BTreeMap<Stamp, Known>,
    pub subscriptions: BTreeMap<Arc<str>, BTreeMap<Stamp, Arc<Subscription>>>,
    pub cursors: BTreeMap<Stamp, Arc<Cursor>>,
    pub received: BTreeMap<Stamp, Packet>,
    /// Those that are not completed.
    pub deliveries: BTreeMap<Stamp, Delivery>,
    /// Messages and deals that the client is owed.
    pub waiting: Stamps,
    /// Those that are on their way from this node.
    pub taken: Stamps,
    /// Those that it has acknowledged here, and that no cursor covers yet.
    pub acknowledged: Stamps,
    /// For each item that it has received at QoS 2, the number of facts that say so.
    receipts: BTreeMap<Stamp, usize>,
    /// By the session to which they belong.
    parts: BTreeMap<Stamp, BTreeSet<Stamp>>,
}

#[derive(Debug)]
pub struct Known {
    pub connection: Arc<Connection>,
    /// The fact was `age` old then.
    pub at: Mono,
    pub age: Span,
}

impl Session {
    pub fn is_empty(&self) -> bool {
        self.begun.is_empty() && self.connections.is_empty() && self.parts.is_empty()
    }

    pub fn queued(&self) -> impl Iterator<Item = Stamp> {
        self.waiting.stamps().chain(self.taken.stamps())
    }

    pub fn queue_len(&self) -> usize {
        self.waiting.len() + self.taken.len()
    }

    /// The connection that has the session, or is about to get it.
    pub fn latest(&self) -> Option<&Connection> {
        self.connections.values().map(|known| &*known.connection).max_by_key(|connection| connection.claim)
    }

    /// Whether the client has continued a session that was ended elsewhere, and has not been told.
    pub fn is_broken(&self) -> bool {
        let has_ended = |session: &Stamp| !self.begun.contains(session);
        !planted::is(Bug::HideEndedSession)
            && self.current().any(|known| known.connection.sessions.iter().any(has_ended))
    }

    /// For how long the session has been expired. `None` while it is not.
    pub fn expired_for(&self, now: Mono) -> Option<Span> {
        let overdue = |known: &Known| {
            let absence = now.since(known.at) + known.age;
            let is_expired = known.connection.state == State::Ended && absence >= known.connection.expiry;
            is_expired.then(|| Span(absence.0 - known.connection.expiry.0))
        };
        self.current().map(overdue).min().flatten()
    }

    /// The parts of sessions that have ended.
    pub fn orphans(&self) -> Vec<Stamp> {
        let ended = self.parts.iter().filter(|(session, _)| !self.begun.contains(session));
        ended.flat_map(|(_, parts)| parts).copied().collect()
    }

    pub fn has_received(&self, item: Stamp) -> bool {
        self.receipts.contains_key(&item)
    }

    /// Whether a cursor says that the client has a message of a subscription.
    pub fn has_passed(&self, subscription: Stamp, message: Stamp) -> bool {
        let counts =
            |cursor: &Cursor| cursor.known.covers(subscription) || planted::is(Bug::CursorForUnknownSubscriptions);
        self.cursors.values().any(|cursor| cursor.done.covers(message) && counts(cursor))
    }

    /// The part of what the node has that the client needs no more.
    pub fn done(&self, node_has: &Vector) -> Vector {
        let mut done = node_has.clone();
        self.waiting.firsts().chain(self.taken.firsts()).for_each(|first| done.stop_before(first));
        done
    }

    pub(super) fn insert(&mut self, stamp: Stamp, session: Stamp, part: &Part) {
        self.parts.entry(session).or_default().insert(stamp);
        match part {
            Part::Subscription(subscription) => {
                self.subscriptions.entry(subscription.filter.clone()).or_default().insert(stamp, subscription.clone());
            }
            Part::Cursor(cursor) => {
                self.cursors.insert(stamp, cursor.clone());
            }
            Part::Received(packet) => {
                self.received.insert(stamp, *packet);
            }
            Part::Delivery(delivery) => {
                if delivery.step != Step::Completed {
                    self.deliveries.insert(stamp, *delivery);
                }
                if let Some(item) = received_item(delivery) {
                    *self.receipts.entry(item).or_default() += 1;
                }
            }
        }
    }

    pub(super) fn remove(&mut self, stamp: Stamp, session: Stamp, part: &Part) {
        shrink(&mut self.parts, &session, |parts| {
            parts.remove(&stamp);
            parts.len()
        });
        match part {
            Part::Subscription(subscription) => shrink(&mut self.subscriptions, &subscription.filter, |all| {
                all.remove(&stamp);
                all.len()
            }),
            Part::Cursor(_) => {
                self.cursors.remove(&stamp);
            }
            Part::Received(_) => {
                self.received.remove(&stamp);
            }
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
    fn current(&self) -> impl Iterator<Item = &Known> {
        let accepted = || self.connections.values().filter(|known| known.connection.state != State::Claimed);
        accepted().filter(move |known| {
            let claim = known.connection.claim;
            !accepted().any(|later| later.connection.claim > claim && later.connection.seen.covers(claim))
        })
    }
}

fn received_item(delivery: &Delivery) -> Option<Stamp> {
    delivery.item.filter(|_| delivery.step != Step::Sent)
}

/// Changes a value, and removes it if `change` returns that nothing is left of it.
pub(super) fn shrink<K: Ord, V>(map: &mut BTreeMap<K, V>, key: &K, change: impl FnOnce(&mut V) -> usize) {
    if map.get_mut(key).map(change) == Some(0) {
        map.remove(key);
    }
}
