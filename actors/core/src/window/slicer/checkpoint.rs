//! Saves and restores the state of a slicer.

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};

use super::{Held, Key, Slicer, Source};
use crate::{
    compressed::Each,
    time::Timestamp,
    window::{
        CheckpointError, Delta, GroupBy, Part, PartMetric, Progress, checkpoint,
        plan::{Layouts, Plans},
        slots::{Block, Slots},
    },
};

#[derive(Serialize, Deserialize)]
struct Saved<K, S, P> {
    keys: K,
    sources: S,
    pending: P,
    left_out: u64,
}

#[derive(Serialize, Deserialize)]
struct SavedKey {
    name: Arc<str>,
    start: i64,
    end: i64,
    high: i64,
    watermark: i64,
    notify: i64,
    received: i64,
    dirty: bool,
    ship: bool,
    idle: bool,
    current: Vec<PartMetric>,
    held: Vec<Part>,
    sessions: Vec<(i64, i64)>,
}

#[derive(Serialize, Deserialize)]
struct SavedSource {
    name: Arc<str>,
    key: Arc<str>,
    high: i64,
    received: i64,
}

impl Slicer {
    /// Encodes the whole state, including held rows; possible between any two calls.
    pub fn save(&self) -> Vec<u8> {
        let source = |(source, name): (&Source, &Arc<str>)| SavedSource {
            name: name.clone(),
            key: self.names[source.key as usize].clone(),
            high: source.high,
            received: source.received,
        };
        let saved = Saved {
            keys: Each(|| (0..self.keys.len() as u32).map(|key| self.save_key(key))),
            sources: Each(|| self.sources.iter().zip(&self.source_names).map(source)),
            pending: &self.pending,
            left_out: self.left_out,
        };
        checkpoint::encode(&self.spec, &saved)
    }

    /// Restores the state from a checkpoint. Devices are recognized by their names when they next send events, whatever
    /// index the shard gives them now.
    ///
    /// # Errors
    /// When the bytes are not a checkpoint of this definition. The slicer is unchanged.
    pub fn load(&mut self, checkpoint: &[u8]) -> Result<(), CheckpointError> {
        let saved: Saved<Vec<SavedKey>, Vec<SavedSource>, Vec<Delta>> = checkpoint::decode(&self.spec, checkpoint)?;
        self.reset();
        for key in saved.keys {
            self.load_key(key);
        }
        let keys: BTreeMap<Arc<str>, u32> = self.names.iter().cloned().zip(0..).collect();
        for source in saved.sources {
            let Some(key) = keys.get(&source.key).copied() else { continue };
            self.unseen.insert(source.name.clone(), self.sources.len() as u32);
            self.sources.push(Source { key, high: source.high, received: source.received });
            self.source_names.push(source.name);
        }
        self.pending = saved.pending;
        self.left_out = saved.left_out;
        Ok(())
    }

    fn reset(&mut self) {
        let groups = self.said.len();
        self.names.truncate(groups);
        self.keys = vec![Key::NEW; groups];
        self.said = vec![(i64::MIN, Progress::Unchanged); groups];
        self.plans = Plans::new(&self.spec);
        self.layouts = Layouts::new();
        self.slots = Slots::new(self.wants);
        self.sources.clear();
        self.source_names.clear();
        self.numbers.clear();
        self.unseen.clear();
        self.held.clear();
        self.sessions.clear();
        self.late.clear();
        (self.idle_check, self.clock) = (i64::MIN, i64::MAX);
    }

    fn save_key(&self, key: u32) -> SavedKey {
        let state = &self.keys[key as usize];
        let names = self.layouts.names(state.layout);
        let block = Block { at: state.block, len: names.len() as u32 };
        let part = |held: &Held| Part {
            start: Timestamp(held.start),
            end: Timestamp(held.end),
            metrics: self.slots.peek(held.block, self.layouts.names(held.layout)).into(),
        };
        SavedKey {
            name: self.names[key as usize].clone(),
            start: state.start,
            end: state.end,
            high: state.high,
            watermark: state.watermark,
            notify: state.notify,
            received: state.received,
            dirty: state.dirty,
            ship: state.ship,
            idle: state.idle,
            current: self.slots.peek(block, names),
            held: self.held.get(key as usize).into_iter().flatten().map(part).collect(),
            sessions: self.sessions.get(&key).cloned().unwrap_or_default(),
        }
    }

    fn load_key(&mut self, saved: SavedKey) {
        let key = match self.names.iter().take(self.said.len()).position(|name| *name == saved.name) {
            Some(group) => group as u32,
            None => self.add_key(saved.name),
        };
        self.keys[key as usize] = Key {
            start: saved.start,
            end: saved.end,
            high: saved.high,
            watermark: saved.watermark,
            notify: saved.notify,
            received: saved.received,
            dirty: saved.dirty,
            ship: saved.ship,
            idle: saved.idle,
            ..Key::NEW
        };
        if !saved.current.is_empty() {
            self.widen(key, saved.current.iter().map(|metric| metric.name.clone()).collect());
            let block = Block { at: self.keys[key as usize].block, len: 0 };
            self.restore(block, &saved.current);
        }
        for part in saved.held {
            let layout = self.layouts.enter(part.metrics.iter().map(|(name, _)| name.clone()).collect());
            let block = self.slots.alloc(part.metrics.len() as u32);
            self.restore(block, &Vec::from(&part.metrics));
            self.held_of(key).push(Held { start: part.start.0, end: part.end.0, block, layout });
        }
        if !saved.sessions.is_empty() {
            self.sessions.insert(key, saved.sessions);
        }
    }

    /// A key for a device without events so far, or for a device type that is no longer configured. Its held rows are
    /// still sent.
    fn add_key(&mut self, name: Arc<str>) -> u32 {
        let key = self.keys.len() as u32;
        self.keys.push(Key::NEW);
        if self.types.by == GroupBy::Device {
            self.unseen.insert(name.clone(), key);
        } else {
            self.said.push((i64::MIN, Progress::Unchanged));
        }
        self.names.push(name);
        key
    }

    fn restore(&mut self, block: Block, metrics: &[PartMetric]) {
        for (slot, metric) in (0..).zip(metrics) {
            self.slots.restore(block, slot, &metric.stats);
        }
    }
}
