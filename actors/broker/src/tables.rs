//! The facts, arranged for the broker's questions. Nothing here is stored: a start builds it from the facts.

mod groups;
mod messages;
mod retained;
mod session;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use millpond_core::time::{Mono, Span};

pub use self::{
    groups::Groups,
    messages::Messages,
    retained::RetainedMessages,
    session::{Known, Session},
};
use crate::{
    fact::{Client, Deal, Fact, Part, Published, Step, Subscription},
    filters::Filters,
    stamp::{Stamp, Stamps},
};

#[derive(Debug, Default)]
pub struct Tables {
    pub sessions: BTreeMap<Client, Session>,
    pub messages: Messages,
    pub retained: RetainedMessages,
    pub groups: Groups,
    pub filters: Filters,
    /// Facts that matter only to peers that have not seen them.
    pub spare: Stamps,
    /// Clients for whose connection there may be something to do.
    pub changed: BTreeSet<Client>,
    /// New messages for clients that get them at QoS 0, and so only if they are connected.
    pub unqueued: Vec<(Client, Stamp)>,
}

impl Tables {
    /// The fact has been known for `age` at `now`. What it builds on has been added before.
    pub fn add(&mut self, stamp: Stamp, fact: &Fact, now: Mono, age: Span) {
        match fact {
            Fact::Retraction(_) => self.spare.insert(stamp, ()),
            Fact::Published(published) => self.add_message(stamp, published),
            Fact::Retained(retained) => self.retained.insert(stamp, retained),
            Fact::Deal(deal) => self.add_deal(stamp, deal),
            Fact::Connection(connection) => {
                let known = Known { connection: connection.clone(), at: now, age };
                self.session(&connection.client).connections.insert(stamp, known);
            }
            Fact::Session(client) => {
                self.session(client).begun.insert(stamp);
            }
            Fact::Part { client, session, part } => {
                self.session(client).insert(stamp, *session, part);
                self.add_part(client, stamp, part);
            }
        }
    }

    pub fn remove(&mut self, stamp: Stamp, fact: &Fact) {
        self.spare.remove(stamp);
        match fact {
            Fact::Retraction(_) => {}
            Fact::Published(_) => self.remove_message(stamp),
            Fact::Retained(retained) => self.retained.remove(stamp, retained),
            Fact::Deal(deal) => {
                self.groups.remove_deal(stamp, deal);
                self.messages.remove_receipt(deal.message, stamp);
                if let Some(member) = &deal.member {
                    self.messages.release(deal.message);
                    self.dequeue(member, stamp);
                }
            }
            Fact::Connection(connection) => {
                self.session(&connection.client).connections.remove(&stamp);
            }
            Fact::Session(client) => {
                self.session(client).begun.remove(&stamp);
            }
            Fact::Part { client, session, part } => {
                self.session(client).remove(stamp, *session, part);
                self.remove_part(client, stamp, part);
            }
        }
    }

    /// The QoS at which a client is to get a message for subscriptions of its own. `None` when it is not.
    pub fn qos_for(&self, client: &Client, stamp: Stamp, published: &Published) -> Option<u8> {
        let session = self.sessions.get(client)?;
        if published.skipped.contains(client) || session.has_received(stamp) {
            return None;
        }
        let matching = self.filters.matching(&published.message.topic);
        let subscriptions = matching.into_iter().filter_map(|subscribers| subscribers.get(client)).flatten();
        let is_own = published.author.client == *client;
        let owing = subscriptions.filter(|(at, subscription)| {
            let is_excluded = subscription.is_shared() || subscription.options.no_local && is_own;
            !is_excluded && !subscription.since.covers(stamp) && !session.has_passed(**at, stamp)
        });
        owing.map(|(_, subscription)| subscription.options.qos.min(published.message.qos)).max()
    }

    /// The message of an item in a client's queue, its stamp, and the QoS for that client.
    pub fn resolve(&self, client: &Client, item: Stamp) -> Option<(Stamp, &Arc<Published>, u8)> {
        if let Some(deal) = self.groups.deal(item) {
            let published = self.messages.get(deal.message)?;
            return Some((deal.message, published, self.groups.qos(&deal.filter, client)?.min(published.message.qos)));
        }
        let published = self.messages.get(item)?;
        Some((item, published, self.qos_for(client, item, published).filter(|qos| *qos > 0)?))
    }

    /// The client needs an item no more.
    pub fn dequeue(&mut self, client: &Client, item: Stamp) {
        let Some(session) = self.sessions.get_mut(client) else { return };
        if session.waiting.remove(item).or(session.taken.remove(item)).is_some() {
            self.messages.release(item);
            self.changed.insert(client.clone());
        }
    }

    pub fn session_of(&self, client: &Client) -> Option<&Session> {
        self.sessions.get(client)
    }

    /// For a change.
    pub fn session(&mut self, client: &Client) -> &mut Session {
        self.changed.insert(client.clone());
        self.sessions.entry(client.clone()).or_default()
    }

    fn enqueue(&mut self, client: &Client, item: Stamp) {
        let session = self.session(client);
        if ![&session.waiting, &session.taken, &session.acknowledged].iter().any(|items| items.contains(item)) {
            session.waiting.insert(item, ());
            self.messages.hold(item);
        }
    }

    fn dequeue_unowed(&mut self, client: &Client, mut items: Vec<Stamp>) {
        items.retain(|item| self.resolve(client, *item).is_none());
        items.into_iter().for_each(|item| self.dequeue(client, item));
    }

    fn add_message(&mut self, stamp: Stamp, published: &Arc<Published>) {
        self.messages.insert(stamp, published);
        let mut clients = BTreeSet::new();
        let mut groups = BTreeSet::new();
        for (client, subscriptions) in self.filters.matching(&published.message.topic).into_iter().flatten() {
            for subscription in subscriptions.values().filter(|subscription| !subscription.since.covers(stamp)) {
                if subscription.is_shared() {
                    groups.insert(subscription.filter.clone());
                } else {
                    clients.insert(client.clone());
                }
            }
        }
        for client in clients {
            match self.qos_for(&client, stamp, published) {
                Some(0) => self.unqueued.push((client, stamp)),
                Some(_) => self.enqueue(&client, stamp),
                None => {}
            }
        }
        groups.iter().for_each(|filter| self.note_undealt(stamp, published, filter));
    }

    fn remove_message(&mut self, stamp: Stamp) {
        if self.messages.is_needed(stamp) {
            // Only a peer that ran out of space deletes such a one.
            for client in Vec::from_iter(self.sessions.keys().cloned()) {
                self.dequeue(&client, stamp);
            }
            self.groups.remove_message(stamp);
        }
        for receipt in self.messages.remove(stamp) {
            self.spare.insert(receipt, ());
        }
    }

    fn note_undealt(&mut self, stamp: Stamp, published: &Published, filter: &Arc<str>) {
        if !published.is_repeat && self.groups.note_undealt(stamp, filter) {
            self.messages.hold(stamp);
        }
    }

    fn add_deal(&mut self, stamp: Stamp, deal: &Arc<Deal>) {
        if self.groups.insert_deal(stamp, deal) {
            self.messages.release(deal.message);
        }
        self.add_receipt(deal.message, stamp);
        if let Some(member) = &deal.member {
            self.messages.hold(deal.message);
            // Also when the message is forgotten, so that the member finishes the deal.
            if self.groups.qos(&deal.filter, member).is_some() {
                self.enqueue(member, stamp);
            }
        }
    }

    /// Keeps a fact for as long as a message.
    fn add_receipt(&mut self, message: Stamp, receipt: Stamp) {
        if !self.messages.add_receipt(message, receipt) {
            self.spare.insert(receipt, ());
        }
    }

    fn add_part(&mut self, client: &Client, stamp: Stamp, part: &Part) {
        match part {
            Part::Subscription(subscription) => self.add_subscription(client, stamp, subscription),
            Part::Cursor(cursor) => {
                let waiting =
                    self.sessions.get(client).into_iter().flat_map(|session| session.waiting.within(&cursor.done));
                let passed = waiting.filter(|item| self.groups.deal(*item).is_none()).collect();
                self.dequeue_unowed(client, passed);
            }
            Part::Received(_) => {}
            Part::Delivery(delivery) => {
                let Some(item) = delivery.item.filter(|_| delivery.step != Step::Sent) else { return };
                self.dequeue(client, item);
                if delivery.step == Step::Completed {
                    self.add_receipt(item, stamp);
                }
            }
        }
    }

    fn remove_part(&mut self, client: &Client, stamp: Stamp, part: &Part) {
        match part {
            Part::Subscription(subscription) => {
                self.filters.remove(client, stamp, subscription);
                for message in self.groups.leave(stamp, subscription) {
                    self.messages.release(message);
                }
                let queued = self.session(client).queued().collect();
                self.dequeue_unowed(client, queued);
            }
            Part::Delivery(delivery) => {
                if let Some(item) = delivery.item {
                    self.messages.remove_receipt(item, stamp);
                }
            }
            Part::Cursor(_) | Part::Received(_) => {}
        }
    }

    /// A subscription from a peer can be owed messages that have arrived before it.
    fn add_subscription(&mut self, client: &Client, stamp: Stamp, subscription: &Arc<Subscription>) {
        self.filters.insert(client, stamp, subscription);
        let mut alone = Filters::default();
        alone.insert(client, stamp, subscription);
        let earlier =
            self.messages.beyond(&subscription.since).filter(|(_, earlier)| alone.has(&earlier.message.topic));
        let earlier = Vec::from_iter(earlier.map(|(stamp, published)| (stamp, published.clone())));
        if subscription.is_shared() {
            self.groups.join(client, stamp, subscription);
            earlier.iter().for_each(|(stamp, published)| self.note_undealt(*stamp, published, &subscription.filter));
            for deal in self.groups.dealt_to(&subscription.filter, client) {
                self.enqueue(client, deal);
            }
            return;
        }
        for (stamp, published) in earlier {
            if self.qos_for(client, stamp, &published) > Some(0) {
                self.enqueue(client, stamp);
            }
        }
    }
}
