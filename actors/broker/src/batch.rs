//! The encoding of facts, on disk and between nodes: MessagePack, with a short form for messages.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use millpond_core::{record, time::Mono};
use serde::{Deserialize, Serialize};

use crate::{
    fact::{Author, Connection, Fact, Part, Retained, State, Unusual},
    message::{Body, Deadline, Message},
    stamp::{LogId, Stamp},
    topic,
};

/// Later times are forged: the year 2262.
pub const TIME_MAX: u64 = i64::MAX as u64;

/// The clocks by which deadlines are converted.
#[derive(Clone, Copy, Debug, Default)]
pub struct Clocks {
    pub now: Mono,
    /// Milliseconds on a clock that continues after a restart. It is 0 between nodes.
    pub age_ms: i64,
    /// So much of it may not have passed. That counts against a message with a deadline, but not against a session.
    pub unproven_ms: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Malformed;

#[derive(Serialize, Deserialize)]
struct Batch {
    now: u64,
    age_ms: i64,
    logs: Vec<LogId>,
    authors: Vec<Arc<Author>>,
    topics: Vec<Arc<str>>,
    /// `None` keeps the place of a fact that was removed.
    entries: Vec<Option<Entry>>,
}

#[derive(Serialize, Deserialize)]
enum Entry {
    #[serde(rename = "m")]
    Message(Short),
    #[serde(rename = "f")]
    Fact(Stamp, Fact),
}

/// Log, time, author, topic, QoS, retain flag and payload. Log, author and topic are positions in the batch's lists.
#[derive(Serialize, Deserialize)]
struct Short(u32, u64, u32, u32, u8, bool, Bytes, Option<Box<More>>);

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct More {
    #[serde(skip_serializing_if = "Bytes::is_empty")]
    properties: Bytes,
    #[serde(skip_serializing_if = "Option::is_none")]
    expires: Option<Deadline>,
    #[serde(skip_serializing_if = "Option::is_none")]
    unusual: Option<Unusual>,
}

/// Numbers values in the order in which they first occur.
struct Listing<T> {
    all: Vec<T>,
    positions: BTreeMap<T, u32>,
    last: u32,
}

impl<T: Clone + Ord> Listing<T> {
    fn new() -> Listing<T> {
        Listing { all: Vec::new(), positions: BTreeMap::new(), last: 0 }
    }

    fn position(&mut self, value: &T) -> u32 {
        if self.all.get(self.last as usize) != Some(value) {
            self.last = *self.positions.entry(value.clone()).or_insert_with(|| {
                self.all.push(value.clone());
                self.all.len() as u32 - 1
            });
        }
        self.last
    }
}

impl Clocks {
    /// By how many nanoseconds this node's monotonic clock is ahead of that with which something was encoded.
    pub(crate) fn ahead_of(self, then: Clocks) -> i128 {
        let passed = (i128::from(self.age_ms) - i128::from(then.age_ms)).max(0) * 1_000_000;
        i128::from(self.now.0) - passed - i128::from(then.now.0)
    }
}

/// Messages must have their bodies.
pub fn encode<'a>(facts: impl Iterator<Item = Option<&'a (Stamp, Fact)>>, clocks: Clocks) -> Bytes {
    let mut logs = Listing::new();
    let mut authors = Listing::new();
    let mut topics = Listing::new();
    let mut entry = |(stamp, fact): &(Stamp, Fact)| {
        let Fact::Published(published, body) = fact else { return Entry::Fact(*stamp, fact.clone()) };
        let body = body.clone().unwrap_or_default();
        let is_plain = body.properties.is_empty() && published.expires.is_none() && published.unusual.is_none();
        let more = (!is_plain).then(|| {
            let unusual = published.unusual.as_deref().cloned();
            Box::new(More { properties: body.properties.clone(), expires: published.expires, unusual })
        });
        let log = logs.position(&stamp.log);
        let author = authors.position(&published.author);
        let topic = topics.position(&published.topic);
        Entry::Message(Short(
            log,
            stamp.time,
            author,
            topic,
            published.qos,
            published.retain,
            body.payload.clone(),
            more,
        ))
    };
    let entries = facts.map(|fact| fact.map(&mut entry)).collect();
    let Clocks { now, age_ms, .. } = clocks;
    record::encode(&Batch { now: now.0, age_ms, logs: logs.all, authors: authors.all, topics: topics.all, entries })
        .into()
}

/// # Errors
/// When the bytes are no batch, or a fact is one that no broker writes.
pub fn decode(bytes: &[u8], clocks: Clocks) -> Result<Vec<Option<(Stamp, Fact)>>, Malformed> {
    let Batch { now, age_ms, logs, authors, topics, entries } = record::decode_hot(bytes).map_err(|_| Malformed)?;
    let then = Clocks { now: Mono(now), age_ms, unproven_ms: 0 };
    let ahead = clocks.ahead_of(then);
    let proven = Clocks { age_ms: clocks.age_ms.saturating_sub(clocks.unproven_ms), ..clocks }.ahead_of(then);
    if !topics.iter().all(|name| topic::is_topic(name)) {
        return Err(Malformed);
    }
    let fact_of = |entry| match entry {
        Entry::Fact(stamp, fact) => Some((stamp, shifted(fact, ahead, proven)?)),
        Entry::Message(Short(log, time, author, topic, qos, retain, payload, more)) => {
            let More { properties, expires, unusual } = more.map(|more| *more).unwrap_or_default();
            let message = Message {
                topic: topics.get(topic as usize)?.clone(),
                body: Arc::new(Body { payload, properties }),
                qos: (qos <= 2).then_some(qos)?,
                retain,
                expires: expires.map(|expires| expires.shifted(ahead)),
            };
            let fact = Fact::of_message(message, authors.get(author as usize)?.clone(), unusual.unwrap_or_default());
            Some((Stamp { time, log: *logs.get(log as usize)? }, fact))
        }
    };
    let checked = |entry| fact_of(entry).filter(|(stamp, _)| (1..=TIME_MAX).contains(&stamp.time)).ok_or(Malformed);
    entries.into_iter().map(|entry| entry.map(checked).transpose()).collect()
}

/// `None` for a message that no client could have published.
pub fn shifted_message(message: &Message, ahead: i128) -> Option<Message> {
    let expires = message.expires.map(|expires| expires.shifted(ahead));
    (message.qos <= 2 && topic::is_topic(&message.topic)).then(|| Message { expires, ..message.clone() })
}

fn shifted(fact: Fact, ahead: i128, proven: i128) -> Option<Fact> {
    match &fact {
        Fact::Retained(retained) => {
            let message = shifted_message(&retained.message, ahead)?;
            Some(Fact::Retained(Arc::new(Retained { message, ..(**retained).clone() })))
        }
        Fact::Connection(connection) => {
            if let Some(will) = &connection.will {
                shifted_message(&will.message, ahead)?;
            }
            let State::Ended { expires, will_at } = connection.state else { return Some(fact) };
            let state = State::Ended { expires: expires.shifted(proven), will_at: will_at.shifted(ahead) };
            Some(Fact::Connection(Arc::new(Connection { state, ..(**connection).clone() })))
        }
        Fact::Part(of) => {
            let is_sound = match &of.part {
                Part::Subscription(subscription) => topic::is_filter(subscription.pattern()),
                Part::Delivery(_) | Part::Cursor(_) | Part::Received(_) => true,
            };
            is_sound.then_some(fact)
        }
        Fact::Retraction(_) | Fact::Published(..) | Fact::Deal(_) | Fact::Session(_) => Some(fact),
    }
}

/// Divides facts into batches of about this size.
pub fn divide(facts: &[(Stamp, Fact)], bytes_max: usize) -> impl Iterator<Item = &[(Stamp, Fact)]> {
    let mut rest = facts;
    std::iter::from_fn(move || {
        let mut bytes = 0;
        let is_beyond = |(_, fact): &(Stamp, Fact)| {
            bytes += fact.bytes();
            bytes > bytes_max
        };
        let count = rest.iter().position(is_beyond).unwrap_or(rest.len()).max(1);
        let (first, others) = rest.split_at_checked(count)?;
        rest = others;
        Some(first)
    })
}
