//! The retained messages. A topic has several after concurrent publishes, until the deputy has chosen.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
    sync::Arc,
};

use millpond_core::time::Mono;

use crate::{
    fact::Retained,
    message::{Deadline, Message},
    planted::{self, Bug},
    small_map::SmallMap,
    stamp::Stamp,
    topic,
};

/// The memory of a retained message without its topic and body.
const MESSAGE_BYTES: usize = 384;

#[derive(Debug, Default)]
pub struct RetainedMessages {
    topics: BTreeMap<Arc<str>, Topic>,
    /// Topics with several facts, or with one that deletes.
    unsettled: BTreeSet<Arc<str>>,
    /// When the message that counts on a topic expires.
    expiries: BTreeSet<(Deadline, Arc<str>)>,
    /// The topics whose message is not empty.
    count: usize,
    /// Counts the local messages so far.
    changes: u64,
}

#[derive(Debug, Default)]
struct Topic {
    facts: SmallMap<Stamp, Arc<Retained>>,
    local: Option<Box<LocalMessage>>,
}

/// One that only this node has. It hides those of the site.
#[derive(Debug)]
pub struct LocalMessage {
    pub message: Message,
    pub login: Arc<str>,
    pub change: u64,
}

pub fn bytes_of(message: &Message) -> usize {
    if message.body.payload.is_empty() { 0 } else { MESSAGE_BYTES + message.bytes() }
}

impl Topic {
    fn winner(&self) -> Option<&Arc<Retained>> {
        let all = self.facts.values();
        let is_last = |retained: &&Arc<Retained>| {
            planted::is(Bug::RetainedWillByStampAlone)
                || !all.clone().any(|other| other.author.follows(&retained.author))
        };
        all.clone().filter(is_last).max_by_key(|retained| retained.published)
    }

    fn message(&self) -> Option<&Message> {
        let message = self.local.as_ref().map(|local| &local.message);
        message.or_else(|| Some(&self.winner()?.message)).filter(|message| !message.body.payload.is_empty())
    }
}

impl RetainedMessages {
    pub fn count(&self) -> usize {
        self.count
    }

    pub fn changes(&self) -> u64 {
        self.changes
    }

    pub fn of(&self, topic: &str) -> impl Iterator<Item = (Stamp, &Arc<Retained>)> {
        self.topics.get(topic).into_iter().flat_map(|of| of.facts.iter()).map(|(stamp, retained)| (*stamp, retained))
    }

    /// The latest of the last words of each client.
    pub fn winner(&self, topic: &str) -> Option<&Arc<Retained>> {
        self.topics.get(topic)?.winner()
    }

    pub fn local(&self, topic: &str) -> Option<&LocalMessage> {
        self.topics.get(topic)?.local.as_deref()
    }

    /// The one that counts at this node. It may have expired.
    pub fn message(&self, topic: &str) -> Option<&Message> {
        self.topics.get(topic)?.message()
    }

    /// The topics that a pattern may match, from after a topic on.
    pub fn candidates<'a>(
        &'a self,
        pattern: &'a str,
        after: Option<&str>,
    ) -> impl Iterator<Item = &'a Arc<str>> + use<'a> {
        let literal = topic::literal_prefix(pattern);
        let is_exact = !pattern.contains(['+', '#']);
        let start = after.map_or(Bound::Included(literal), Bound::Excluded);
        let from = self.topics.range::<str, _>((start, Bound::Unbounded)).map(|(topic, _)| topic);
        from.take_while(move |topic| topic.starts_with(literal) && (!is_exact || topic.len() == literal.len()))
    }

    pub fn unsettled(&self) -> Vec<Arc<str>> {
        self.unsettled.iter().cloned().collect()
    }

    pub fn expired(&self, now: Mono) -> Vec<Arc<str>> {
        self.expiries
            .iter()
            .take_while(|(expires, _)| expires.has_passed(now))
            .map(|(_, topic)| topic.clone())
            .collect()
    }

    pub(super) fn insert(&mut self, stamp: Stamp, retained: &Arc<Retained>) {
        self.change(&retained.message.topic, |topic| topic.facts.insert(stamp, retained.clone()));
    }

    pub(super) fn remove(&mut self, stamp: Stamp, retained: &Retained) {
        self.change(&retained.message.topic, |topic| topic.facts.remove(&stamp));
    }

    /// Returns the one that it replaces.
    pub(super) fn set_local(&mut self, name: &Arc<str>, new: Option<(Message, Arc<str>)>) -> Option<Box<LocalMessage>> {
        self.changes += 1;
        let new = new.map(|(message, login)| Box::new(LocalMessage { message, login, change: self.changes }));
        self.change(name, |topic| std::mem::replace(&mut topic.local, new))
    }

    fn change<T>(&mut self, name: &Arc<str>, change: impl FnOnce(&mut Topic) -> T) -> T {
        let topic = self.topics.entry(name.clone()).or_default();
        if let Some(before) = topic.message() {
            self.count -= 1;
            before.expires.inspect(|expires| _ = self.expiries.remove(&(*expires, name.clone())));
        }
        let result = change(topic);
        if let Some(after) = topic.message() {
            self.count += 1;
            self.expiries.extend(after.expires.map(|expires| (expires, name.clone())));
        }
        if topic.facts.len() > 1 || topic.facts.values().any(|retained| retained.message.body.payload.is_empty()) {
            self.unsettled.insert(name.clone());
        } else {
            self.unsettled.remove(name);
        }
        if topic.facts.is_empty() && topic.local.is_none() {
            self.topics.remove(name);
        }
        result
    }
}
