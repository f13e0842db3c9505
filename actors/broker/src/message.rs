//! Clients, their messages, and how a subscriber gets one.

use std::{cmp::Ordering, sync::Arc};

use bytes::Bytes;
use millpond_core::time::{Mono, Span};
use serde::{Deserialize, Serialize};

/// The owner of a session: a client identifier together with a login.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Client(Arc<(Arc<str>, Arc<str>)>);

/// A reading of this node's monotonic clock. It is converted when it comes from a peer or from the disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Deadline(u64);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    pub topic: Arc<str>,
    pub body: Arc<Body>,
    pub qos: u8,
    pub retain: bool,
    /// It is not delivered after this time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires: Option<Deadline>,
}

/// The part of a waiting message that need not be in memory.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Body {
    /// Empty in a retained message that deletes.
    pub payload: Bytes,
    /// Those of MQTT 5.0 that subscribers get, encoded.
    #[serde(default, skip_serializing_if = "Bytes::is_empty")]
    pub properties: Bytes,
}

/// The message that is published when a client disappears.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Will {
    pub message: Message,
    /// How long the message is valid, from the time at which it is published.
    pub valid_for: Option<Span>,
    pub delay: Span,
    /// What the caller needs to check that the login may still publish it.
    pub voucher: Bytes,
}

/// Of a subscription.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Options {
    pub qos: u8,
    /// The client does not get its own messages.
    pub no_local: bool,
    pub retain_as_published: bool,
    /// The subscription identifier; 0 for none.
    pub id: u32,
}

/// What all subscriptions of a client that match a message ask for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    pub qos: u8,
    retain_as_published: bool,
    ids: Vec<u32>,
}

/// A message with the QoS and the flag that one client gets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outgoing {
    pub message: Message,
    pub subscription_ids: Vec<u32>,
}

impl Client {
    pub fn new(id: Arc<str>, login: Arc<str>) -> Client {
        Client(Arc::new((id, login)))
    }

    pub fn id(&self) -> &Arc<str> {
        &self.0.0
    }

    /// The identifier of the login, or its name in a session from before version 0.3.0.
    pub fn login(&self) -> &Arc<str> {
        &self.0.1
    }
}

impl Ord for Client {
    fn cmp(&self, other: &Client) -> Ordering {
        if Arc::ptr_eq(&self.0, &other.0) { Ordering::Equal } else { self.0.cmp(&other.0) }
    }
}

impl PartialOrd for Client {
    fn partial_cmp(&self, other: &Client) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Deadline {
    pub fn at(time: Mono) -> Deadline {
        Deadline(time.0)
    }

    pub fn time(self) -> Mono {
        Mono(self.0)
    }

    pub fn has_passed(self, now: Mono) -> bool {
        self.0 <= now.0
    }

    /// The same time on a clock that is so many nanoseconds ahead.
    pub(crate) fn shifted(self, ahead: i128) -> Deadline {
        Deadline((i128::from(self.0) + ahead).clamp(0, u64::MAX.into()) as u64)
    }
}

impl Message {
    pub fn new(topic: &str, payload: Bytes, qos: u8, retain: bool) -> Message {
        let body = Arc::new(Body { payload, properties: Bytes::new() });
        Message { topic: topic.into(), body, qos, retain, expires: None }
    }

    pub fn bytes(&self) -> usize {
        self.topic.len() + self.body.bytes()
    }

    pub fn is_expired(&self, now: Mono) -> bool {
        self.expires.is_some_and(|expires| expires.has_passed(now))
    }
}

impl Body {
    pub fn bytes(&self) -> usize {
        self.payload.len() + self.properties.len()
    }
}

impl Options {
    /// Whether one broker subscribes at another with these.
    pub(crate) fn are_of_bridge(self) -> bool {
        self.no_local && self.retain_as_published
    }
}

impl Grant {
    pub(crate) fn of(options: Options) -> Grant {
        let mut grant = Grant::default();
        grant.add(options);
        grant
    }

    pub(crate) fn add(&mut self, options: Options) {
        self.qos = self.qos.max(options.qos);
        self.retain_as_published |= options.retain_as_published;
        if options.id != 0 && !self.ids.contains(&options.id) {
            self.ids.push(options.id);
        }
    }

    pub(crate) fn apply(self, message: Message) -> Outgoing {
        let qos = message.qos.min(self.qos);
        let retain = message.retain && self.retain_as_published;
        Outgoing { message: Message { qos, retain, ..message }, subscription_ids: self.ids }
    }
}
