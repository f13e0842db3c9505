//! New subscriptions whose retained messages are not all queued yet.

use std::{collections::BTreeMap, sync::Arc};

#[derive(Clone, Debug)]
pub(super) struct Replay {
    pub filter: Arc<str>,
    pub qos: u8,
    pub id: u32,
    pub after: Option<Arc<str>>,
    /// The last change of the retained messages before the subscription.
    pub until: u64,
}

/// A queue that has each filter at most once, and finds it without a search.
#[derive(Debug, Default)]
pub(super) struct Replays {
    by_turn: BTreeMap<i64, Replay>,
    turns: BTreeMap<Arc<str>, i64>,
}

impl Replays {
    pub fn is_empty(&self) -> bool {
        self.by_turn.is_empty()
    }

    pub fn push_back(&mut self, replay: Replay) {
        self.insert(self.by_turn.last_key_value().map_or(0, |(last, _)| last + 1), replay);
    }

    pub fn push_front(&mut self, replay: Replay) {
        self.insert(self.by_turn.first_key_value().map_or(0, |(first, _)| first - 1), replay);
    }

    pub fn pop_front(&mut self) -> Option<Replay> {
        let (_, replay) = self.by_turn.pop_first()?;
        self.remove(&replay.filter);
        Some(replay)
    }

    pub fn remove(&mut self, filter: &str) {
        if let Some(turn) = self.turns.remove(filter) {
            self.by_turn.remove(&turn);
        }
        // An emptied map keeps a node, which each session would hold for ever.
        if self.is_empty() {
            *self = Replays::default();
        }
    }

    fn insert(&mut self, turn: i64, replay: Replay) {
        self.remove(&replay.filter);
        self.turns.insert(replay.filter.clone(), turn);
        self.by_turn.insert(turn, replay);
    }
}
