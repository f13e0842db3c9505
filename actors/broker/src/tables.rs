//! The facts, arranged for the broker's questions. Nothing here is stored: a start builds it from the facts.

mod groups;
mod messages;
mod retained;
mod session;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

pub use self::{
    groups::Groups,
    messages::Messages,
    retained::{RetainedMessages, bytes_of as retained_bytes},
    session::{Direct, Session},
};
use crate::{
    fact::{Deal, Fact, Part, PartOf, Published, Step, Subscription},
    filters::{self, Filters, Subscriptions},
    interface::{Budget, Memory},
    message::{Client, Grant, Message},
    stamp::{Stamp, Stamps, Vector},
    topic,
};

#[derive(Debug)]
pub struct Tables {
    pub sessions: BTreeMap<Client, Session>,
    pub messages: Messages,
    pub retained: RetainedMessages,
    pub groups: Groups,
    pub filters: Filters,
    /// The number of subscriptions, and that of their changes so far.
    pub subscriptions: usize,
    pub generation: u64,
    /// The number of items in all queues.
    pub items: usize,
    /// Facts that matter only to peers that have not seen them.
    pub spare: Stamps,
    /// Clients for whose connection or session there may be something to do.
    pub changed: BTreeSet<Client>,
    /// New messages for clients at this node that get them at QoS 0.
    pub unqueued: Vec<(Client, Stamp, Grant)>,
    pub memory: Box<dyn Memory>,
}

impl Tables {
    pub fn new(memory: Box<dyn Memory>) -> Tables {
        Tables {
            sessions: BTreeMap::new(),
            messages: Messages::default(),
            retained: RetainedMessages::default(),
            groups: Groups::default(),
            filters: Filters::default(),
            subscriptions: 0,
            generation: 0,
            items: 0,
            spare: Stamps::default(),
            changed: BTreeSet::new(),
            unqueued: Vec::new(),
            memory,
        }
    }

    /// What the fact builds on has been added before.
    pub fn add(&mut self, stamp: Stamp, fact: &Fact) {
        match fact {
            Fact::Retraction(_) => self.spare.insert(stamp, ()),
            Fact::Published(published, _) => self.add_message(stamp, published),
            Fact::Retained(retained) => {
                self.retained.insert(stamp, retained);
                self.count_retained(&retained.message, retained.author.client.login(), 1);
            }
            Fact::Deal(deal) => self.add_deal(stamp, deal),
            Fact::Connection(connection) => {
                self.session(&connection.client).connections.insert(stamp, connection.clone());
            }
            Fact::Session(begun) => self.session(&begun.client).begun.insert(stamp, begun.clone()),
            Fact::Part(of) => {
                let PartOf { client, session, part } = &**of;
                self.session(client).insert(stamp, *session, part);
                self.add_part(client, stamp, part);
            }
        }
    }

    pub fn remove(&mut self, stamp: Stamp, fact: &Fact) {
        self.spare.remove(stamp);
        match fact {
            Fact::Retraction(_) => {}
            Fact::Published(..) => self.remove_message(stamp),
            Fact::Retained(retained) => {
                self.retained.remove(stamp, retained);
                self.count_retained(&retained.message, retained.author.client.login(), -1);
            }
            Fact::Deal(deal) => {
                self.groups.remove_deal(stamp, deal);
                self.messages.remove_receipt(deal.message, stamp);
                if let Some(member) = &deal.member {
                    self.messages.release(deal.message);
                    self.dequeue(member, stamp);
                }
            }
            Fact::Connection(connection) => self.session(&connection.client).connections.remove(&stamp),
            Fact::Session(begun) => self.session(&begun.client).begun.remove(&stamp),
            Fact::Part(of) => {
                let PartOf { client, session, part } = &**of;
                self.session(client).remove(stamp, *session, part);
                self.remove_part(client, stamp, part);
            }
        }
    }

    /// Sets or removes the retained message that only this node has on a topic.
    pub fn retain_locally(&mut self, topic: &Arc<str>, new: Option<(Message, Arc<str>)>) {
        if let Some((message, login)) = &new {
            self.count_retained(message, login, 1);
        }
        if let Some(old) = self.retained.set_local(topic, new) {
            self.count_retained(&old.message, &old.login, -1);
        }
    }

    /// The message of an item in a client's queue, its stamp, and how the client gets it. `None` when it is not owed.
    pub fn resolve(&self, client: &Client, item: Stamp) -> Option<(Stamp, &Arc<Published>, Grant)> {
        if let Some(deal) = self.groups.deal(item) {
            let grant = Grant::of(self.groups.options(&deal.filter, client)?);
            return Some((deal.message, self.messages.get(deal.message)?, grant));
        }
        let published = self.messages.get(item)?;
        let mut grant = None;
        self.filters.visit(&published.topic, |subscribers| {
            if let Some(subscriptions) = subscribers.get(client) {
                self.add_grant(&mut grant, (client, subscriptions), item, published);
            }
        });
        Some((item, published, grant.filter(|grant| grant.qos.min(published.qos) > 0)?))
    }

    /// The other items that stand for the same message. A session gets only one of them.
    ///
    /// For a deal, these are the group's deals of its message and of that one's twins, done or not.
    pub fn twins(&self, item: Stamp) -> Vec<Stamp> {
        let Some(deal) = self.groups.deal(item) else { return self.messages.twins(item) };
        let deals = self.with_twins(deal.message).flat_map(|message| self.groups.deals(message, &deal.filter));
        deals.filter(|other| *other != item).collect()
    }

    pub fn with_twins(&self, message: Stamp) -> impl Iterator<Item = Stamp> {
        self.messages.twins(message).into_iter().chain([message])
    }

    /// Whether an item is a deal for a group that the client has left. Another member must get that.
    pub fn has_left_group(&self, client: &Client, item: Stamp) -> bool {
        self.groups.deal(item).is_some_and(|deal| self.groups.options(&deal.filter, client).is_none())
    }

    /// Removes the waiting items that a session's subscriptions no longer ask for. One that is on its way stays until it
    /// is answered, so that a subscription from a peer cannot send it a second time.
    pub fn refresh(&mut self, client: &Client) {
        let Some(session) = self.sessions.get_mut(client).filter(|session| session.is_stale) else { return };
        session.is_stale = false;
        let waiting = session.waiting.stamps().collect();
        self.dequeue_unowed(client, waiting);
    }

    /// The client needs an item no more.
    pub fn dequeue(&mut self, client: &Client, item: Stamp) {
        let Some(session) = self.sessions.get_mut(client) else { return };
        if let Some(bytes) = session.waiting.remove(item).or_else(|| session.taken.remove(item)) {
            session.queue_bytes -= u64::from(bytes);
            self.items -= 1;
            self.messages.release(item);
            if session.direct.is_some() {
                self.changed.insert(client.clone());
            }
        }
    }

    /// An item is on its way to the client.
    pub fn take(&mut self, client: &Client, item: Stamp) {
        if let Some(session) = self.sessions.get_mut(client)
            && let Some(bytes) = session.waiting.remove(item)
        {
            session.taken.insert(item, bytes);
        }
    }

    /// The items that were on their way wait again, unless the client has got them at another node.
    pub fn put_back(&mut self, client: &Client) {
        let Some(session) = self.sessions.get_mut(client) else { return };
        let taken = session.taken.beyond(&Vector::default()).map(|(item, _)| item).collect();
        session.put_back();
        self.dequeue_unowed(client, taken);
    }

    pub fn session_of(&self, client: &Client) -> Option<&Session> {
        self.sessions.get(client)
    }

    /// For a change.
    pub fn session(&mut self, client: &Client) -> &mut Session {
        self.changed.insert(client.clone());
        self.sessions.entry(client.clone()).or_default()
    }

    fn count_retained(&mut self, message: &Message, login: &Arc<str>, sign: isize) {
        self.memory.count(Budget::Retained, login, sign * retained_bytes(message) as isize);
    }

    fn count_subscription(&mut self, client: &Client, subscription: &Subscription, sign: isize) {
        let bytes = filters::bytes_of(&subscription.filter) as isize;
        self.memory.count(Budget::Subscriptions, client.login(), sign * bytes);
        self.subscriptions = self.subscriptions.saturating_add_signed(sign);
        self.generation += 1;
    }

    /// Adds those of a client's own subscriptions that are owed a message which they match.
    fn add_grant(
        &self,
        grant: &mut Option<Grant>,
        (client, subscriptions): (&Client, &Subscriptions),
        stamp: Stamp,
        published: &Published,
    ) {
        let Some(session) = self.sessions.get(client) else { return };
        if !published.is_for(client) || session.has_received(stamp) {
            return;
        }
        for (at, subscription) in subscriptions.iter().filter(|(_, subscription)| !subscription.is_shared()) {
            let is_echo = subscription.options.no_local && published.author.client == *client;
            if !is_echo && session.is_owed(*at, subscription, stamp) {
                grant.get_or_insert_default().add(subscription.options);
            }
        }
    }

    fn enqueue(&mut self, client: &Client, item: Stamp, bytes: u32) {
        let Some(session) = self.sessions.get_mut(client) else { return };
        if session.waiting.contains(item) || session.taken.contains(item) || session.acknowledged.contains(item) {
            return;
        }
        session.waiting.insert(item, bytes);
        session.queue_bytes += u64::from(bytes);
        self.items += 1;
        self.messages.hold(item);
        if session.direct.is_some() {
            self.changed.insert(client.clone());
        }
    }

    fn enqueue_deal(&mut self, member: &Client, stamp: Stamp) {
        let published = self.groups.deal(stamp).and_then(|deal| self.messages.get(deal.message));
        self.enqueue(member, stamp, published.map_or(0, |published| published.bytes));
    }

    fn dequeue_unowed(&mut self, client: &Client, mut items: Vec<Stamp>) {
        // A member must finish the deal of a forgotten message.
        let is_own_deal = |item: Stamp| self.groups.deal(item).is_some() && !self.has_left_group(client, item);
        items.retain(|item| self.resolve(client, *item).is_none() && !is_own_deal(*item));
        items.into_iter().for_each(|item| self.dequeue(client, item));
    }

    fn add_message(&mut self, stamp: Stamp, published: &Arc<Published>) {
        self.messages.insert(stamp, published);
        let mut grants: BTreeMap<Client, Option<Grant>> = BTreeMap::new();
        let mut groups = BTreeSet::new();
        self.filters.visit(&published.topic, |subscribers| {
            for (client, subscriptions) in subscribers.iter() {
                self.add_grant(grants.entry(client.clone()).or_default(), (client, subscriptions), stamp, published);
                let shared = subscriptions.values().filter(|of| of.is_shared() && !of.since.covers(stamp));
                groups.extend(shared.map(|subscription| subscription.filter.clone()));
            }
        });
        for (client, grant) in grants.into_iter().filter_map(|(client, grant)| Some((client, grant?))) {
            if grant.qos.min(published.qos) > 0 {
                self.enqueue(&client, stamp, published.bytes);
            } else if self.sessions.get(&client).is_some_and(|session| session.direct.is_some()) {
                self.unqueued.push((client, stamp, grant));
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
        let is_for_groups = !published.unusual().is_repeat && published.unusual().only.is_none();
        if is_for_groups && self.groups.note_undealt(stamp, filter) {
            self.messages.hold(stamp);
        }
    }

    fn add_deal(&mut self, stamp: Stamp, deal: &Arc<Deal>) {
        if self.groups.insert_deal(stamp, deal) {
            self.messages.release(deal.message);
        }
        let Some(member) = &deal.member else { return self.add_receipt(deal.message, stamp) };
        self.messages.hold(deal.message);
        // Also when the message is forgotten here. Peers hold it until the member has finished the deal.
        if self.groups.options(&deal.filter, member).is_some() {
            self.enqueue_deal(member, stamp);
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
                self.count_subscription(client, subscription, -1);
            }
            Part::Delivery(delivery) => {
                let Some(item) = delivery.item else { return };
                self.messages.remove_receipt(item, stamp);
                if delivery.step != Step::Sent && self.resolve(client, item).is_some() {
                    self.session(client).lacks_cursor = true;
                }
            }
            Part::Cursor(_) | Part::Received(_) => {}
        }
    }

    /// A subscription from a peer can be owed messages that have arrived before it.
    fn add_subscription(&mut self, client: &Client, stamp: Stamp, subscription: &Arc<Subscription>) {
        self.filters.insert(client, stamp, subscription);
        self.count_subscription(client, subscription, 1);
        let pattern = subscription.pattern();
        let earlier =
            self.messages.beyond(&subscription.since).filter(|(_, earlier)| topic::matches(pattern, &earlier.topic));
        let earlier = Vec::from_iter(earlier.map(|(stamp, published)| (stamp, published.clone())));
        if subscription.is_shared() {
            self.groups.join(client, stamp, subscription);
            earlier.iter().for_each(|(stamp, published)| self.note_undealt(*stamp, published, &subscription.filter));
            for deal in self.groups.dealt_to(&subscription.filter, client) {
                self.enqueue_deal(client, deal);
            }
            return;
        }
        for (stamp, published) in earlier {
            if self.resolve(client, stamp).is_some() {
                self.enqueue(client, stamp, published.bytes);
            }
        }
    }
}
