//! What the nodes of a site tell each other and store.

use std::sync::Arc;

use bytes::Bytes;
use millpond_core::{ids::Origin, time::Span};

use crate::stamp::{Stamp, Vector};

/// The owner of a session: a login together with a client identifier.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Client(pub Arc<str>);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    pub topic: Arc<str>,
    /// Empty in a retained message that deletes.
    pub payload: Bytes,
    pub qos: u8,
    pub retain: bool,
}

/// Of a subscription.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Options {
    pub qos: u8,
    /// The client does not get its own messages.
    pub no_local: bool,
}

#[derive(Clone, Debug)]
pub enum Fact {
    /// These facts no longer hold.
    Retraction(Arc<[Stamp]>),
    Published(Arc<Published>),
    Retained(Arc<Retained>),
    Deal(Arc<Deal>),
    Connection(Arc<Connection>),
    /// A session has begun. It ends when this is retracted. Sessions that a client began concurrently count as one.
    Session(Client),
    /// It holds as long as the fact `session` does.
    Part {
        client: Client,
        session: Stamp,
        part: Part,
    },
}

#[derive(Clone, Debug)]
pub enum Part {
    Subscription(Arc<Subscription>),
    Cursor(Arc<Cursor>),
    /// A message of QoS 2 that the client has published and not released.
    Received(Packet),
    Delivery(Delivery),
}

#[derive(Debug)]
pub struct Published {
    pub message: Message,
    pub author: Author,
    /// Only with QoS 2.
    pub packet: Option<Packet>,
    /// For a resend whose original the writer did not know: all that it knew.
    pub unknown_to: Option<Vector>,
    /// Sessions that were full.
    pub skipped: Vec<Client>,
    /// It only tells subscribers which retained message has won.
    pub is_repeat: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Author {
    pub client: Client,
    pub claim: Stamp,
    pub is_will: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Packet {
    pub id: u16,
    pub fingerprint: u64,
}

#[derive(Debug)]
pub struct Retained {
    pub message: Message,
    pub author: Author,
    /// Of the first fact that had the message.
    pub published: Stamp,
}

/// Who gets a message for a shared subscription.
#[derive(Debug)]
pub struct Deal {
    pub message: Stamp,
    pub filter: Arc<str>,
    /// `None` when the group is done with it.
    pub member: Option<Client>,
}

#[derive(Clone, Debug)]
pub struct Connection {
    pub client: Client,
    /// The stamp of its first fact. Of two connections, that with the greater one has the session.
    pub claim: Stamp,
    pub keep_alive: Span,
    pub expiry: Span,
    pub will: Option<Message>,
    pub state: State,
    /// The sessions that it continues or has begun. Empty for a claim.
    pub sessions: Vec<Stamp>,
    /// What its node knew when it accepted it.
    pub seen: Vector,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    Claimed,
    Open,
    Ended,
}

#[derive(Debug)]
pub struct Subscription {
    pub filter: Arc<str>,
    pub options: Options,
    /// It gets the messages that this does not cover.
    pub since: Vector,
}

/// The client has all messages within `done` of the subscriptions within `known`.
#[derive(Debug)]
pub struct Cursor {
    pub done: Vector,
    pub known: Vector,
}

/// A message of QoS 2 on its way to the client.
#[derive(Clone, Copy, Debug)]
pub struct Delivery {
    pub id: u16,
    /// The node to whose identifiers `id` belongs.
    pub issuer: Origin,
    /// The connection that takes care of it.
    pub claim: Stamp,
    /// A message or a deal. `None` when only the identifier matters.
    pub item: Option<Stamp>,
    pub step: Step,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Sent,
    Received,
    /// The identifier is free. The fact stays as long as the message, so that no merge repeats it.
    Completed,
}

impl Message {
    pub(crate) fn bytes(&self) -> usize {
        self.topic.len() + self.payload.len()
    }
}

impl Published {
    /// Whether this may be the resend of the message with this stamp.
    pub(crate) fn may_repeat(&self, stamp: Stamp, original: &Published) -> bool {
        self.unknown_to.as_ref().is_some_and(|known| !known.covers(stamp))
            && self.packet == original.packet
            && self.author.client == original.author.client
            && self.author.claim > original.author.claim
    }
}

impl Author {
    /// Whether both are one client, and this is the later of its words, whatever the clocks say.
    pub(crate) fn follows(&self, other: &Author) -> bool {
        self.client == other.client && (self.claim, self.is_will) > (other.claim, other.is_will)
    }
}

impl Connection {
    pub(crate) fn node(&self) -> Origin {
        self.claim.log.node
    }

    pub(crate) fn is_persistent(&self) -> bool {
        self.expiry > Span::ZERO
    }
}

impl Subscription {
    pub(crate) fn is_shared(&self) -> bool {
        self.filter.starts_with("$share/")
    }

    /// The filter without `$share/GROUP/`.
    pub(crate) fn pattern(&self) -> &str {
        let shared = self.filter.strip_prefix("$share/").and_then(|rest| rest.split_once('/'));
        shared.map_or(&self.filter, |(_, pattern)| pattern)
    }
}
