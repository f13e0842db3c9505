//! Keeps what was read from objects that never change, up to a size in memory.

use std::{collections::BTreeMap, sync::Arc};

pub struct Cache<T> {
    limit: usize,
    weight: usize,
    turn: u64,
    known: BTreeMap<String, Kept<T>>,
    /// Paths in the order of their last use.
    order: BTreeMap<u64, String>,
}

struct Kept<T> {
    turn: u64,
    weight: usize,
    value: Arc<T>,
}

impl<T> Cache<T> {
    pub fn new(limit: usize) -> Cache<T> {
        Cache { limit, weight: 0, turn: 0, known: BTreeMap::new(), order: BTreeMap::new() }
    }

    pub fn find(&mut self, path: &str) -> Option<Arc<T>> {
        let kept = self.known.get_mut(path)?;
        self.order.remove(&kept.turn);
        self.turn += 1;
        kept.turn = self.turn;
        self.order.insert(self.turn, path.to_owned());
        Some(kept.value.clone())
    }

    /// `weight` is the approximate size of the value in memory.
    pub fn keep(&mut self, path: &str, value: Arc<T>, weight: usize) {
        self.remove(path);
        self.turn += 1;
        self.known.insert(path.to_owned(), Kept { turn: self.turn, weight, value });
        self.order.insert(self.turn, path.to_owned());
        self.weight += weight;
        while self.weight > self.limit && self.known.len() > 1 {
            let Some((_, oldest)) = self.order.pop_first() else { return };
            self.remove(&oldest);
        }
    }

    pub fn remove(&mut self, path: &str) {
        if let Some(kept) = self.known.remove(path) {
            self.order.remove(&kept.turn);
            self.weight -= kept.weight;
        }
    }
}
