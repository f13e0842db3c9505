//! The last retained message of each topic.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
    sync::Arc,
};

use millpond_env::Mono;
use millpond_query::budget::{Budget, Charge, UNKNOWN};

use super::{Message, topic};

/// The memory of a retained message without its topic, payload and properties.
const MESSAGE_BYTES: usize = 384;

#[derive(Debug, Default)]
pub(super) struct Retained {
    /// Each message with the number of the change that stored it.
    messages: BTreeMap<Arc<str>, (u64, Arc<Message>, Charge)>,
    /// When messages expire, with their topics. Some may have been replaced since.
    expiries: BTreeSet<(Mono, Arc<str>)>,
    changes: u64,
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

    /// Replaces the retained message of the topic; an empty message only removes it.
    pub(super) fn put(&mut self, message: Arc<Message>, budget: &Budget) {
        self.changes += 1;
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

    /// Removes expired messages, and returns their topics.
    pub(super) fn expired(&mut self, now: Mono) -> Vec<Arc<str>> {
        let mut topics = Vec::new();
        while self.expiries.first().is_some_and(|(at, _)| *at <= now)
            && let Some((_, topic)) = self.expiries.pop_first()
        {
            self.messages.remove(&topic);
            topics.push(topic);
        }
        topics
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
