//! The last retained message of each topic.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
    sync::Arc,
};

use millpond_env::Mono;
use millpond_query::budget::{Budget, Charge, UNKNOWN};

use super::{Message, site::Stamp, topic};

/// The memory of a retained message without its topic, payload and properties.
const MESSAGE_BYTES: usize = 384;
/// Beyond this number the oldest deletions are forgotten.
const DELETIONS_MAX: usize = 10_000;

#[derive(Debug, Default)]
pub(super) struct Retained {
    /// Each message with the number of the change that stored it.
    messages: BTreeMap<Arc<str>, (u64, Arc<Message>, Charge)>,
    /// When messages expire, with their topics. Some may have been replaced since.
    expiries: BTreeSet<(Mono, Arc<str>)>,
    changes: u64,
    /// Deletions that other nodes may not know yet.
    deletions: BTreeMap<Arc<str>, Arc<Message>>,
    /// The same by their age.
    deleted: BTreeSet<(Option<Stamp>, Arc<str>)>,
}

impl Retained {
    pub(super) fn len(&self) -> usize {
        self.messages.len()
    }

    /// Number of changes (stored and removed messages) so far.
    pub(super) fn changes(&self) -> u64 {
        self.changes
    }

    /// How much more memory the retained messages need with this one.
    pub(super) fn growth(&self, message: &Message) -> usize {
        let freed = self.messages.get(&message.topic).map_or(0, |(_, _, charge)| charge.bytes());
        if message.payload.is_empty() { 0 } else { (MESSAGE_BYTES + message.weight()).saturating_sub(freed) }
    }

    /// The retained message of a topic, or its deletion.
    pub(super) fn latest(&self, topic: &str) -> Option<&Arc<Message>> {
        self.messages.get(topic).map(|(_, message, _)| message).or_else(|| self.deletions.get(topic))
    }

    /// The topics of all messages and deletions that the site shares, with their stamps.
    pub(super) fn stamps(&self) -> impl Iterator<Item = (&Arc<str>, Stamp)> {
        let all = self.messages.values().map(|(_, message, _)| message).chain(self.deletions.values());
        all.filter_map(|message| Some((&message.topic, message.stamp?)))
    }

    /// Whether the site has a later message on the topic.
    pub(super) fn has_later(&self, message: &Message) -> bool {
        message.stamp.is_some() && self.latest(&message.topic).is_some_and(|latest| latest.stamp > message.stamp)
    }

    /// Adds a message that was published at another node. A subscription that has begun meanwhile may have missed it,
    /// so it counts as an old one.
    pub(super) fn put_of_peer(&mut self, message: Arc<Message>, budget: &Budget) {
        let topic = message.topic.clone();
        self.put(message, budget);
        self.messages.get_mut(&topic).into_iter().for_each(|(change, ..)| *change = 0);
    }

    /// Forgets the oldest deletions, and returns their topics.
    pub(super) fn forget_deletions(&mut self) -> Vec<Arc<str>> {
        let excess = self.deletions.len().saturating_sub(DELETIONS_MAX);
        let topics: Vec<_> =
            std::iter::from_fn(|| self.deleted.pop_first()).take(excess).map(|(_, topic)| topic).collect();
        topics.iter().for_each(|topic| drop(self.deletions.remove(topic)));
        topics
    }

    /// Replaces the retained message of the topic; an empty message only removes it.
    pub(super) fn put(&mut self, message: Arc<Message>, budget: &Budget) {
        self.changes += 1;
        if let Some(old) = self.deletions.remove(&message.topic) {
            self.deleted.remove(&(old.stamp, old.topic.clone()));
        }
        if message.payload.is_empty() && message.stamp.is_some() {
            self.deleted.insert((message.stamp, message.topic.clone()));
            self.deletions.insert(message.topic.clone(), message.clone());
        }
        if let Some((_, old, _)) = self.messages.remove(&message.topic)
            && let Some(at) = old.expires
        {
            self.expiries.remove(&(at, old.topic.clone()));
        }
        if !message.payload.is_empty() {
            let login = message.retainer.clone().unwrap_or_else(|| UNKNOWN.into());
            let charge = budget.count(&login, MESSAGE_BYTES + message.weight());
            self.expiries.extend(message.expires.map(|at| (at, message.topic.clone())));
            self.messages.insert(message.topic.clone(), (self.changes, message, charge));
        }
    }

    /// The deletions for messages that have expired. Each keeps the stamp of its message, so that no older one returns.
    pub(super) fn expired(&mut self, now: Mono) -> Vec<Message> {
        let due = self.expiries.iter().take_while(|(at, _)| *at <= now).filter_map(|(_, topic)| self.latest(topic));
        due.map(|old| Message { stamp: old.stamp, ..Message::new(&old.topic, bytes::Bytes::new(), 0, true) }).collect()
    }

    /// Returns at most `limit` messages that match `filter`, ordered by topic, starting after the topic `after`. The
    /// second value is the topic to continue from when there may be more. Messages stored after the change `until` are
    /// skipped: subscribers got them when they were published. Reads at most 16 × `limit` topics per call.
    pub(super) fn page(
        &self,
        filter: &str,
        after: Option<&Arc<str>>,
        until: u64,
        limit: usize,
        now: Mono,
    ) -> (Vec<Arc<Message>>, Option<Arc<str>>) {
        let prefix = topic::literal_prefix(filter);
        let start = match after {
            Some(after) => Bound::Excluded(after.as_ref()),
            None => Bound::Included(prefix),
        };
        let (mut page, mut seen) = (Vec::new(), 0);
        for (topic, (change, message, _)) in self.messages.range::<str, _>((start, Bound::Unbounded)) {
            if !topic.starts_with(prefix) {
                break;
            }
            if *change <= until && topic::matches(filter, topic) && !message.is_expired(now) {
                page.push(message.clone());
            }
            seen += 1;
            if page.len() == limit || seen == limit * 16 {
                return (page, Some(topic.clone()));
            }
        }
        (page, None)
    }
}
