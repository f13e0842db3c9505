//! What the broker writes to disk.
//!
//! | table | key | value |
//! |---|---|---|
//! | retained | topic | a message |
//! | sessions | number, 0 | [`Head`] |
//! | | number, 1, filter | [`Subscription`] |
//! | | number, 2, packet identifier | nothing: the client has published it with QoS 2 and not released it yet |
//! | | number, 3, position | a message, or nothing when the client has it and only its PUBCOMP is missing |
//! | | number, 4 | [`Seen`](super::site::Seen) |
//! | | 0xff, … | the copies of other nodes' sessions |
//! | retained | 0xff, topic | a deletion, as an empty message |
//!
//! Numbers are big-endian, so that the rows of a session are together and its messages in order. Times are those of
//! [`Store::age_ms`].

use std::{fmt, pin::Pin, sync::Arc};

use async_trait::async_trait;
use bytes::Bytes;
use millpond_client::mqtt::codec::{Properties, SubscribeOptions};
use millpond_core::{ids::Origin, record, time::Span};
use millpond_env::{Env, Mono};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{
    Message, Outgoing, SessionKey, Will,
    site::{MessageId, Stamp, Tenure},
};
use crate::auth::Credential;

/// Begins the keys that are neither a topic nor of an own session.
pub(super) const OTHER: u8 = 0xff;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum BrokerTable {
    Retained,
    Sessions,
}

/// A row to write; without a value it is deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    pub table: BrokerTable,
    pub key: Vec<u8>,
    pub value: Option<Bytes>,
}

/// Resolves to true when the rows are on disk.
pub type Written = Pin<Box<dyn Future<Output = bool> + Send>>;

/// Keys with their values.
pub type Page = Vec<(Vec<u8>, Bytes)>;

/// The disk, as the broker uses it.
#[async_trait]
pub trait Store: Send + Sync + 'static {
    /// Writes all rows or none. Calls take effect in their order, whether or not the result is awaited.
    fn write(&self, rows: Vec<Row>) -> Written;

    /// Rows from key `from` on, in the order of their keys: at least one if there is any, and about `bytes` at most.
    /// `None` when they cannot be read.
    async fn read(&self, table: BrokerTable, from: Vec<u8>, bytes: usize) -> Option<Page>;

    /// A row could not be decoded. Health shows that until the row is replaced or deleted.
    fn report_unreadable(&self, table: BrokerTable, key: &[u8], value: &[u8]);

    /// Milliseconds on a clock that continues after a restart and does not follow jumps of the wall clock.
    fn age_ms(&self) -> i64;
}

/// The store with the clocks to convert its times.
#[derive(Clone)]
pub(super) struct Storage {
    pub env: Env,
    pub store: Arc<dyn Store>,
}

impl fmt::Debug for Storage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Storage")
    }
}

impl Storage {
    /// After this, reads see everything that was written before.
    pub async fn barrier(&self) {
        self.store.write(vec![Row { table: BrokerTable::Sessions, key: vec![OTHER], value: None }]).await;
    }

    /// The same time on the clock of the store.
    pub fn to_age(&self, at: Mono) -> i64 {
        let now = self.env.now();
        self.store.age_ms().saturating_add(at.since(now).as_millis()).saturating_sub(now.since(at).as_millis())
    }

    /// Times that have passed become the present.
    pub fn to_mono(&self, age_ms: i64) -> Mono {
        let left_ms = age_ms.saturating_sub(self.store.age_ms()).max(0);
        self.env.now().after(Span::from_millis(left_ms.min(i64::MAX / 1_000_000)))
    }

    pub fn message(&self, outgoing: &Outgoing) -> Bytes {
        record::encode(&self.saved(outgoing)).into()
    }

    pub fn saved(&self, outgoing: &Outgoing) -> SavedMessage {
        let message = &outgoing.message;
        SavedMessage {
            topic: message.topic.clone(),
            payload: message.payload.clone(),
            qos: outgoing.qos,
            retain: outgoing.retain,
            properties: message.properties.as_bytes().clone(),
            expires_ms: message.expires.map(|at| self.to_age(at)),
            subscriptions: outgoing.subscription_ids.clone(),
            group: outgoing.group.clone(),
            retainer: message.retainer.clone(),
            stamp: message.stamp,
            id: outgoing.id,
        }
    }

    /// Reports a row that cannot be decoded.
    pub fn decode<T: DeserializeOwned>(&self, table: BrokerTable, key: &[u8], value: &[u8]) -> Option<T> {
        record::decode(value).inspect_err(|_| self.store.report_unreadable(table, key, value)).ok()
    }

    /// `None` when the value is empty, or not a message.
    pub fn read_message(&self, table: BrokerTable, key: &[u8], value: &[u8]) -> Option<Outgoing> {
        if value.is_empty() {
            return None;
        }
        self.decode(table, key, value).map(|saved| self.outgoing(saved, 0))
    }

    /// `behind_ms` is how far the clock of the store that saved it is behind this one's.
    pub fn outgoing(&self, saved: SavedMessage, behind_ms: i64) -> Outgoing {
        let message = Message {
            topic: saved.topic,
            payload: saved.payload,
            qos: saved.qos,
            retain: saved.retain,
            properties: Properties::saved(saved.properties),
            expires: saved.expires_ms.map(|at| self.to_mono(at.saturating_add(behind_ms))),
            retainer: saved.retainer,
            stamp: saved.stamp,
        };
        let (qos, retain, group) = (saved.qos, saved.retain, saved.group);
        Outgoing { message: Arc::new(message), qos, retain, subscription_ids: saved.subscriptions, group, id: saved.id }
    }

    /// The rows of a retained message. An empty one deletes it, and in a site that is remembered.
    pub fn retained(&self, message: &Message) -> Vec<Row> {
        let value = self.message(&Outgoing::plain(Arc::new(message.clone())));
        let (is_deletion, topic) = (message.payload.is_empty(), message.topic.as_bytes());
        let row = |key, value| Row { table: BrokerTable::Retained, key, value };
        let deletion = message.stamp.map(|_| row([&[OTHER], topic].concat(), is_deletion.then(|| value.clone())));
        deletion.into_iter().chain([row(topic.to_vec(), (!is_deletion).then_some(value))]).collect()
    }

    /// Version 0.1.0 wrote the QoS and the payload.
    pub fn read_retained(&self, key: &[u8], value: &Bytes) -> Option<Arc<Message>> {
        match value.first() {
            Some(qos @ 0..=2) => {
                let topic = std::str::from_utf8(key).ok()?;
                Some(Arc::new(Message::new(topic, value.slice(1..), *qos, true)))
            }
            _ => self.read_message(BrokerTable::Retained, key, value).map(|outgoing| outgoing.message),
        }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct SavedMessage {
    topic: Arc<str>,
    payload: Bytes,
    qos: u8,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    retain: bool,
    #[serde(default, skip_serializing_if = "Bytes::is_empty")]
    properties: Bytes,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_ms: Option<i64>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    subscriptions: Vec<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    group: Option<Arc<str>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    retainer: Option<Arc<str>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    stamp: Option<Stamp>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<MessageId>,
}

/// A session without its subscriptions and messages.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Head {
    pub client: Arc<str>,
    pub login: Arc<str>,
    pub expiry_s: u32,
    pub keep_alive_s: u16,
    /// When the session ends; unset while its client is connected, or when it never ends.
    #[serde(default)]
    pub ends_ms: Option<i64>,
    #[serde(default)]
    pub will: Option<SavedWill>,
    /// When the will is due; unset while the client is connected.
    #[serde(default)]
    pub will_ms: Option<i64>,
    #[serde(default)]
    pub tenure: Tenure,
    /// Set in a carrier: the node that has the session.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at: Option<Origin>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct SavedWill {
    topic: Arc<str>,
    payload: Bytes,
    qos: u8,
    retain: bool,
    properties: Bytes,
    expires_s: Option<u32>,
    delay_s: u32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    retainer: Option<Arc<str>>,
    login: Arc<str>,
    #[serde(default)]
    credential: Option<Arc<Credential>>,
}

impl From<&Will> for SavedWill {
    fn from(will: &Will) -> SavedWill {
        let Will { message, expires_s, delay_s, login, credential } = will;
        SavedWill {
            topic: message.topic.clone(),
            payload: message.payload.clone(),
            qos: message.qos,
            retain: message.retain,
            properties: message.properties.as_bytes().clone(),
            expires_s: *expires_s,
            delay_s: *delay_s,
            retainer: message.retainer.clone(),
            login: login.clone(),
            credential: credential.clone(),
        }
    }
}

impl From<SavedWill> for Will {
    fn from(saved: SavedWill) -> Will {
        let SavedWill { topic, payload, qos, retain, properties, expires_s, delay_s, retainer, login, credential } =
            saved;
        let properties = Properties::saved(properties);
        let message = Message { topic, payload, qos, retain, properties, expires: None, retainer, stamp: None };
        Will { message, expires_s, delay_s, login, credential }
    }
}

/// The options of a subscription, and its identifier (0 for none).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Subscription {
    pub qos: u8,
    pub no_local: bool,
    pub retain_as_published: bool,
    pub id: u32,
}

impl Subscription {
    pub fn new(options: SubscribeOptions, id: u32) -> Subscription {
        let SubscribeOptions { qos, no_local, retain_as_published, .. } = options;
        Subscription { qos, no_local, retain_as_published, id }
    }

    /// Whether it has the options with which one broker subscribes at another.
    pub fn is_of_bridge(self) -> bool {
        self.no_local && self.retain_as_published
    }

    pub fn options(self) -> SubscribeOptions {
        let Subscription { qos, no_local, retain_as_published, .. } = self;
        SubscribeOptions { qos, no_local, retain_as_published, retain_handling: 0 }
    }
}

/// The part of a session that a row contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Part<'a> {
    Head,
    Subscription(&'a str),
    /// A packet identifier of the client.
    Received(u16),
    Message(u64),
    Seen,
}

pub(super) fn key_of(session: SessionKey, part: Part<'_>) -> Vec<u8> {
    let mut key = session.0.to_be_bytes().to_vec();
    match part {
        Part::Head => key.push(0),
        Part::Seen => key.push(4),
        Part::Subscription(filter) => {
            key.push(1);
            key.extend_from_slice(filter.as_bytes());
        }
        Part::Received(id) => {
            key.push(2);
            key.extend_from_slice(&id.to_be_bytes());
        }
        Part::Message(position) => {
            key.push(3);
            key.extend_from_slice(&position.to_be_bytes());
        }
    }
    key
}

/// `None` when the key is not one of a session.
pub(super) fn read_key(key: &[u8]) -> Option<(SessionKey, Part<'_>)> {
    let (number, rest) = key.split_first_chunk().filter(|(number, _)| number[0] != OTHER)?;
    let (kind, rest) = rest.split_first()?;
    let part = match kind {
        0 => Part::Head,
        1 => Part::Subscription(std::str::from_utf8(rest).ok()?),
        2 => Part::Received(u16::from_be_bytes(rest.try_into().ok()?)),
        3 => Part::Message(u64::from_be_bytes(rest.try_into().ok()?)),
        4 => Part::Seen,
        _ => return None,
    };
    Some((SessionKey(u64::from_be_bytes(*number)), part))
}

pub(super) fn put(session: SessionKey, part: Part<'_>, value: Bytes) -> Row {
    Row { table: BrokerTable::Sessions, key: key_of(session, part), value: Some(value) }
}

pub(super) fn delete(session: SessionKey, part: Part<'_>) -> Row {
    Row { table: BrokerTable::Sessions, key: key_of(session, part), value: None }
}
