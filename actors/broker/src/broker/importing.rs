//! Turns what versions up to 0.3 have stored into facts.
//!
//! Several nodes may bring the same session or message. Sessions merge, and messages of QoS 2 count as twins.

use std::sync::Arc;

use millpond_core::time::Span;

use super::Broker;
use crate::{
    fact::{
        Author, Begun, Connection, Cursor, Deal, Delivery, Fact, Packet, Part, PartOf, Retained, State, Step,
        Subscription, Unusual,
    },
    interface::Reach,
    message::{Client, Deadline, Message, Options, Will},
    stamp::{Stamp, Vector},
};

#[derive(Debug)]
pub struct EarlierSession {
    pub client: Client,
    /// When the client last connected, in epoch nanoseconds.
    pub connected: u64,
    pub keep_alive: Span,
    pub expiry: Span,
    /// When it expires. `None` if the client was connected.
    pub expires: Option<Deadline>,
    pub will: Option<Arc<Will>>,
    pub will_at: Option<Deadline>,
    pub subscriptions: Vec<(Arc<str>, Options)>,
    /// The identifiers of messages of QoS 2 that the client has published and not released.
    pub received: Vec<u16>,
}

/// One that waits for a client.
#[derive(Debug)]
pub struct EarlierMessage {
    /// `None` when the client has it, and only its PUBCOMP is missing.
    pub message: Option<Message>,
    /// The filter of the shared subscription for which the client gets it.
    pub group: Option<Arc<str>>,
    /// The same at all nodes that have the message.
    pub name: Option<u64>,
    /// The packet identifier under which it may have been sent.
    pub sent_as: Option<u16>,
}

impl Broker {
    /// Takes a retained message that only this node has stored. `stamp` orders it among those of other nodes. Returns
    /// whether the site has it from now on, so that its row is needless.
    pub fn import_retained(&mut self, message: Message, login: Arc<str>, stamp: Option<Stamp>) -> bool {
        if self.reach_of(&message.topic) != Reach::Site {
            let topic = message.topic.clone();
            self.tables.retain_locally(&topic, self.local_value(message, &login));
            return false;
        }
        let published = stamp.unwrap_or(Stamp::imported(0, self.me()));
        self.replica.observe(published);
        let author = Arc::new(Author { client: Client::new("".into(), login), claim: published, is_will: false });
        self.add(Fact::Retained(Arc::new(Retained { message, author, published })));
        true
    }

    pub fn has_session(&self, client: &Client) -> bool {
        self.tables.session_of(client).is_some_and(|session| !session.begun.is_empty())
    }

    pub fn import_session(&mut self, earlier: EarlierSession) {
        let EarlierSession { client, connected, keep_alive, expiry, expires, will, will_at, .. } = earlier;
        let claim = Stamp::imported(connected, self.me());
        self.replica.observe(claim);
        let session = self.add(Fact::Session(Arc::new(Begun { client: client.clone(), seen: Vector::default() })));
        let state =
            expires.map_or(State::Open, |expires| State::Ended { expires, will_at: will_at.unwrap_or(expires) });
        let connection = Connection {
            client: client.clone(),
            caller: None,
            claim,
            keep_alive,
            expiry,
            will,
            state,
            sessions: vec![session],
            seen: Vector::default(),
        };
        self.add(Fact::Connection(Arc::new(connection)));
        let subscription = |(filter, options)| Subscription { filter, options, since: Vector::default() };
        let subscriptions =
            earlier.subscriptions.into_iter().map(|one| Part::Subscription(Arc::new(subscription(one))));
        let received = earlier.received.into_iter().map(|id| Part::Received(Packet { id, fingerprint: 0 }));
        for part in subscriptions.chain(received) {
            self.add(Fact::Part(Arc::new(PartOf { client: client.clone(), session, part })));
        }
    }

    /// The session may be at another node, and arrive later.
    pub fn import_message(&mut self, client: &Client, earlier: EarlierMessage) {
        let EarlierMessage { message, group, name, sent_as } = earlier;
        let step = if message.is_some() { Step::Sent } else { Step::Received };
        let needs_id = message.as_ref().is_none_or(|message| message.qos == 2);
        let item = message.map(|message| {
            let packet = name.filter(|_| message.qos == 2).map(|fingerprint| Packet { id: 0, fingerprint });
            let only = Some(Vec::from_iter(group.is_none().then(|| client.clone())));
            let unusual = Unusual { packet, unknown_to: packet.map(|_| Vector::default()), only, ..Unusual::default() };
            let claim = Stamp::imported(0, self.me());
            let author = Author { client: Client::new("".into(), client.id().clone()), claim, is_will: false };
            let message = self.add(Fact::of_message(message, Arc::new(author), unusual));
            let deal = group.map(|filter| Deal { message, filter, member: Some(client.clone()) });
            deal.map_or(message, |deal| self.add(Fact::Deal(Arc::new(deal))))
        });
        let session = self.tables.session_of(client).and_then(|session| session.begun.keys().next().copied());
        let Some((session, id)) = session.zip(sent_as) else { return };
        let part = if needs_id {
            Part::Delivery(Arc::new(Delivery {
                id,
                issuer: self.me(),
                claim: Stamp::imported(0, self.me()),
                item,
                step,
            }))
        } else {
            let sent = Vec::from_iter(item.map(|item| (item, id)));
            Part::Cursor(Arc::new(Cursor {
                done: Vector::default(),
                known: Vector::default(),
                sent,
                replays: Vec::new(),
            }))
        };
        self.add(Fact::Part(Arc::new(PartOf { client: client.clone(), session, part })));
    }
}
