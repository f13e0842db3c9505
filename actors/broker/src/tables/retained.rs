//! The retained messages. A topic has several after concurrent publishes, until the deputy has chosen.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::session::shrink;
use crate::{
    fact::Retained,
    planted::{self, Bug},
    stamp::Stamp,
};

#[derive(Debug, Default)]
pub struct RetainedMessages {
    topics: BTreeMap<Arc<str>, BTreeMap<Stamp, Arc<Retained>>>,
    /// Topics with several facts, or with one that deletes.
    unsettled: BTreeSet<Arc<str>>,
}

impl RetainedMessages {
    pub fn of(&self, topic: &str) -> impl Iterator<Item = (Stamp, &Arc<Retained>)> + Clone {
        self.topics.get(topic).into_iter().flatten().map(|(stamp, retained)| (*stamp, retained))
    }

    /// The latest of the last words of each client.
    pub fn winner(&self, topic: &str) -> Option<&Arc<Retained>> {
        let all = self.of(topic).map(|(_, retained)| retained);
        let is_last = |retained: &&Arc<Retained>| {
            planted::is(Bug::RetainedWillByStampAlone)
                || !all.clone().any(|other| other.author.follows(&retained.author))
        };
        all.clone().filter(is_last).max_by_key(|retained| retained.published)
    }

    /// The topics that a pattern may match.
    pub fn candidates<'a>(&'a self, pattern: &'a str) -> impl Iterator<Item = &'a Arc<str>> {
        let literal = pattern.split(['+', '#']).next().unwrap_or_default().trim_end_matches('/');
        let from = self.topics.range(Arc::<str>::from(literal)..).map(|(topic, _)| topic);
        from.take_while(move |topic| topic.starts_with(literal))
    }

    pub fn unsettled(&self) -> Vec<Arc<str>> {
        self.unsettled.iter().cloned().collect()
    }

    pub(super) fn insert(&mut self, stamp: Stamp, retained: &Arc<Retained>) {
        self.topics.entry(retained.message.topic.clone()).or_default().insert(stamp, retained.clone());
        self.review(&retained.message.topic);
    }

    pub(super) fn remove(&mut self, stamp: Stamp, retained: &Retained) {
        shrink(&mut self.topics, &retained.message.topic, |all| {
            all.remove(&stamp);
            all.len()
        });
        self.review(&retained.message.topic);
    }

    fn review(&mut self, topic: &Arc<str>) {
        if self.of(topic).count() > 1 || self.of(topic).any(|(_, retained)| retained.message.payload.is_empty()) {
            self.unsettled.insert(topic.clone());
        } else {
            self.unsettled.remove(topic);
        }
    }
}
