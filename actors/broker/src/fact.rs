//! What the nodes of a site tell each other and store.
//!
//! The names of fields and variants are a part of the format.

use std::{net::SocketAddr, sync::Arc};

use millpond_core::{ids::Origin, time::Span};
use serde::{Deserialize, Serialize};

use crate::{
    message::{Body, Client, Deadline, Message, Options, Will},
    stamp::{Stamp, Vector},
    topic,
};

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Fact {
    /// These facts no longer hold.
    Retraction(Arc<[Stamp]>),
    /// Without a body when that is only on disk. A batch has a shorter form for it.
    #[serde(skip)]
    Published(Arc<Published>, Option<Arc<Body>>),
    Retained(Arc<Retained>),
    Deal(Arc<Deal>),
    Connection(Arc<Connection>),
    Session(Arc<Begun>),
    Part(Arc<PartOf>),
}

/// A session has begun. It ends when this is retracted. Sessions that a client began concurrently count as one.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Begun {
    pub client: Client,
    /// What its node knew then.
    pub seen: Vector,
}

/// It holds as long as the fact `session` does.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PartOf {
    pub client: Client,
    pub session: Stamp,
    pub part: Part,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Part {
    Subscription(Arc<Subscription>),
    Cursor(Arc<Cursor>),
    /// A message of QoS 2 that the client has published and not released.
    Received(Packet),
    Delivery(Arc<Delivery>),
}

#[derive(Clone, Debug)]
pub struct Published {
    pub topic: Arc<str>,
    pub qos: u8,
    pub retain: bool,
    pub expires: Option<Deadline>,
    /// With its topic and body.
    pub bytes: u32,
    pub author: Arc<Author>,
    pub unusual: Option<Box<Unusual>>,
}

/// What most messages do not have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Unusual {
    /// Only with QoS 2.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub packet: Option<Packet>,
    /// For a resend whose original the writer did not know: all that it knew.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unknown_to: Option<Vector>,
    /// Sessions that do not get it, in order.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub skipped: Vec<Client>,
    /// No other sessions get it, and no group without a deal. In order.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub only: Option<Vec<Client>>,
    /// It only tells subscribers which retained message has won.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_repeat: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Author {
    pub client: Client,
    pub claim: Stamp,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_will: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Packet {
    pub id: u16,
    /// 0 when an earlier version has received it.
    pub fingerprint: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Retained {
    pub message: Message,
    pub author: Arc<Author>,
    /// Of the first fact that had the message.
    pub published: Stamp,
}

/// Who gets a message for a shared subscription.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Deal {
    pub message: Stamp,
    pub filter: Arc<str>,
    /// `None` when the group is done with it.
    pub member: Option<Client>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Connection {
    pub client: Client,
    /// `None` in a session of an earlier version, until its client returns.
    pub caller: Option<Caller>,
    /// The stamp of its first fact. Of two connections, that with the greater one has the session.
    pub claim: Stamp,
    pub keep_alive: Span,
    pub expiry: Span,
    pub will: Option<Arc<Will>>,
    pub state: State,
    /// The sessions that it continues or has begun. Empty for a claim.
    pub sessions: Vec<Stamp>,
    /// What its node knew when it accepted it.
    pub seen: Vector,
}

/// Who has opened a connection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Caller {
    /// The identifier of the login.
    pub login: Arc<str>,
    pub address: SocketAddr,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    Claimed,
    Open,
    /// When the session expires, and when the will is due if there still is one.
    Ended {
        expires: Deadline,
        will_at: Deadline,
    },
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Subscription {
    pub filter: Arc<str>,
    pub options: Options,
    /// It gets the messages that this does not cover. Empty for one of an earlier version.
    pub since: Vector,
}

/// The client has all messages within `done` of the subscriptions within `known`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Cursor {
    pub done: Vector,
    pub known: Vector,
    /// The items of QoS 1 that were on their way when a connection ended, with their identifiers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sent: Vec<(Stamp, u16)>,
    /// The filters whose retained messages the client may still lack.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replays: Vec<Arc<str>>,
}

/// A message of QoS 2 on its way to the client.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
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

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    Sent,
    Received,
    /// The identifier is free. The fact stays as long as the message, so that no merge repeats it.
    Completed,
}

static USUAL: Unusual = Unusual { packet: None, unknown_to: None, skipped: Vec::new(), only: None, is_repeat: false };

impl Fact {
    pub(crate) fn of_message(message: Message, author: Arc<Author>, unusual: Unusual) -> Fact {
        let bytes = u32::try_from(message.bytes()).unwrap_or(u32::MAX);
        let Message { topic, body, qos, retain, expires } = message;
        let unusual = (unusual != USUAL).then(|| Box::new(unusual));
        Fact::Published(Arc::new(Published { topic, qos, retain, expires, bytes, author, unusual }), Some(body))
    }

    /// About its size when it is encoded.
    pub(crate) fn bytes(&self) -> usize {
        const USUAL_BYTES: usize = 200;
        match self {
            Fact::Published(published, _) => 16 + published.bytes as usize,
            Fact::Retained(retained) => USUAL_BYTES + retained.message.bytes(),
            Fact::Retraction(stamps) => 40 * (1 + stamps.len()),
            Fact::Connection(connection) => {
                USUAL_BYTES + connection.will.as_ref().map_or(0, |will| will.message.bytes() + will.voucher.len())
            }
            Fact::Deal(_) | Fact::Session(_) | Fact::Part(_) => USUAL_BYTES,
        }
    }
}

impl Published {
    pub fn unusual(&self) -> &Unusual {
        self.unusual.as_deref().unwrap_or(&USUAL)
    }

    pub fn with(&self, body: Arc<Body>) -> Message {
        Message { topic: self.topic.clone(), body, qos: self.qos, retain: self.retain, expires: self.expires }
    }

    pub(crate) fn is_for(&self, client: &Client) -> bool {
        let Unusual { skipped, only, .. } = self.unusual();
        skipped.binary_search(client).is_err() && only.as_ref().is_none_or(|only| only.binary_search(client).is_ok())
    }

    /// Whether this may be the resend of the message with this stamp.
    pub(crate) fn may_repeat(&self, stamp: Stamp, original: &Published) -> bool {
        self.unusual().unknown_to.as_ref().is_some_and(|known| !known.covers(stamp))
            && self.unusual().packet == original.unusual().packet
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

    /// `None` until it has ended.
    pub(crate) fn expires(&self) -> Option<Deadline> {
        if let State::Ended { expires, .. } = self.state { Some(expires) } else { None }
    }
}

impl Caller {
    /// Whether both may be one client: they have the same login and host.
    pub fn resembles(&self, other: &Caller) -> bool {
        self.login == other.login && self.address.ip() == other.address.ip()
    }
}

impl Subscription {
    pub(crate) fn is_shared(&self) -> bool {
        self.filter.starts_with("$share/")
    }

    pub(crate) fn pattern(&self) -> &str {
        topic::pattern(&self.filter)
    }
}
