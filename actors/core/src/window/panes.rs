//! The window actor's part of a window: combines the slices of all shards into panes.
//!
//! All times are event times. A pane fires when the watermark of its key passes its end, and again, with a higher
//! revision, when an accepted late event changes it. It is forgotten when its window is dropped.
//!
//! **Watermarks.** The watermark of a device comes with the deltas of its shard. That of a group is the lowest that its
//! shards have reached. A shard that has reported nothing yet holds it back, because it may be blocked; one whose
//! devices are all idle does not. It never decreases.
//!
//! **Silence.** A device that sends nothing more does not advance its watermark, but its last windows end nevertheless.
//! When all devices of a key are idle and the node's clock has passed the end of a window, its pane is published as
//! closed. The watermark stays, so that events which the device stored in the meantime still count, in further
//! revisions.
//!
//! **Clocks.** When the node's clock is set back, watermarks are set back too. Windows that were published and
//! forgotten before that may be published again, with revisions above all earlier ones.
//!
//! **Sessions.** Parts that overlap or touch are one session. When a published session becomes part of a longer one, a
//! pane with its old start and end and without metrics retracts it. The longer session fires when the watermark passes
//! its end, with a revision above those of all sessions that it contains.
//!
//! **Recovery.** After a crash the window actor starts from a checkpoint, gets the panes that the journal contains
//! since then ([`emitted`](Panes::emitted), [`emitted_late`](Panes::emitted_late)), and processes the same deltas
//! again. It compares the results with the panes in the journal, in the order of revisions, and publishes only new
//! ones. When events were excluded, the deltas may end at an earlier revision, or at none. The window then publishes what
//! remains of the pane with the next revision ([`doubt`](Panes::doubt)).
//!
//! Invariants
//! 1. A pane is emitted only if it differs from the last one emitted under its name, and then with the next revision.
//! 2. A pane is a function of its rows, and does not depend on order, batches, shards or slices (see
//!    [`Stats`](super::Stats)).
//! 3. A window ignores rows that were compared with a watermark at which it was dropped. It is stored until no shard
//!    can send other rows.
//! 4. A watermark only decreases with the node's clock.

mod key;
mod sorted;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use serde::{Deserialize, Serialize};

use self::key::Key;
use super::{
    Change, CheckpointError, Complete, Delta, Emit, GroupBy, LateEvent, Pane, Progress, WindowEffect, WindowKind,
    WindowSpec, checkpoint,
    digest::digest_of_late,
    grid::Grid,
    stats::{Stats, Wants},
};
use crate::{
    revision::{ALL_KEYS, Marks, Reason, Task, Times, Work},
    time::{Span, Timestamp},
};

/// Combines the deltas of all shards into panes.
#[derive(Debug)]
pub struct Panes {
    definition: Definition,
    shards: usize,
    keys: BTreeMap<Arc<str>, Key>,
    /// Keys that changed since the last tick (`emit = "update"`).
    updated: BTreeSet<Arc<str>>,
    /// Idle keys by the end of their next window. Some may be active again.
    idle: BTreeSet<(i64, Arc<str>)>,
    /// Time of the first tick. Devices count as silent only `idle_after` later, because the node received nothing while
    /// it was down.
    started: Option<Timestamp>,
    /// Windows of idle keys that end by then are over, according to the node's clock at the last tick.
    passed: i64,
    /// The highest revision of all panes.
    newest: u32,
    /// Late events that are in the journal and will occur again in the deltas, by digest, with their number.
    known_late: BTreeMap<u64, u32>,
    left_out: u64,
    /// Marks for the parts that came after their windows were dropped early, until they are taken.
    marks: Marks,
}

/// Data that all keys share.
#[derive(Debug)]
struct Definition {
    spec: Arc<WindowSpec>,
    grid: Grid,
    wants: Wants,
    /// Whether panes contain their partial aggregates.
    shares: bool,
    /// Whether a window's counters start from the last reading before it.
    counts_on: bool,
    again: Again,
}

/// Windows that may have been published before the clock was set back.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Again {
    /// Their ends are at most one higher than this.
    until: i64,
    /// The highest revision that one of them can have.
    revision: u32,
}

impl Default for Again {
    fn default() -> Again {
        Again { until: i64::MIN, revision: 0 }
    }
}

#[derive(Serialize, Deserialize)]
struct Saved<K, L> {
    keys: K,
    known_late: L,
    left_out: u64,
    #[serde(default)]
    newest: u32,
    #[serde(default)]
    again: Again,
}

impl Panes {
    /// `spec` must not have [`problems`](WindowSpec::problems). `shards` is the number of shards that send deltas.
    pub fn new(spec: Arc<WindowSpec>, shards: usize) -> Panes {
        Panes {
            definition: Definition {
                grid: Grid::of(&spec),
                wants: Wants::of(&spec),
                shares: false,
                counts_on: Wants::of(&spec).counter && spec.kind != WindowKind::Session,
                spec,
                again: Again::default(),
            },
            shards,
            keys: BTreeMap::new(),
            updated: BTreeSet::new(),
            idle: BTreeSet::new(),
            started: None,
            passed: i64::MIN,
            newest: 0,
            known_late: BTreeMap::new(),
            left_out: 0,
            marks: Marks::default(),
        }
    }

    /// Sets whether panes contain their partial aggregates, so that they can be merged with those of other nodes.
    pub fn with_shares(mut self, shares: bool) -> Panes {
        self.definition.shares = shares;
        self
    }

    pub fn spec(&self) -> &Arc<WindowSpec> {
        &self.definition.spec
    }

    /// Processes changes of shard `shard` (from 0), in order.
    pub fn apply(&mut self, shard: usize, changes: Vec<Change>, out: &mut Vec<WindowEffect>) {
        for change in changes {
            let from = out.len();
            match change {
                Change::Delta(delta) => self.apply_one(shard, delta, out),
                Change::Complete(complete) => self.publish(shard, complete, out),
            }
            self.note_revisions(&out[from..]);
        }
    }

    /// Publishes complete windows of devices. Those of devices for which something is stored take the longer way, with
    /// the same result.
    fn publish(&mut self, shard: usize, mut complete: Complete, out: &mut Vec<WindowEffect>) {
        let may_be_again = self.definition.again.until != i64::MIN;
        if may_be_again || !self.keys.is_empty() {
            for delta in complete.take_out(|key| may_be_again || self.keys.contains_key(key)) {
                self.apply_one(shard, delta, out);
            }
        }
        if !complete.is_empty() {
            out.push(WindowEffect::Complete { windows: complete, shares: self.definition.shares });
        }
    }

    /// Publishes the last windows of idle devices that ended before `now`, the node's clock. With `emit = "update"` it
    /// also publishes open panes that have changed since they were last published.
    pub fn tick(&mut self, now: Timestamp, out: &mut Vec<WindowEffect>) {
        let from = out.len();
        while let Some(name) = self.updated.pop_first() {
            if let Some(key) = self.keys.get_mut(&name) {
                key.fire_open(&self.definition, &name, out);
            }
        }
        let started = now.min(*self.started.get_or_insert(now));
        self.started = Some(started);
        let can_tell = now >= started.saturating_add(self.definition.spec.idle_after);
        let passed = if can_tell { self.definition.grid.watermark(now.0) } else { i64::MIN };
        self.passed = passed;
        while self.idle.first().is_some_and(|(end, _)| self.definition.grid.is_closed(*end, passed))
            && let Some((_, name)) = self.idle.pop_first()
        {
            if let Some(key) = self.keys.get_mut(&name).filter(|key| key.idle) {
                key.fire_ended(&self.definition, &name, passed, out);
                self.idle.extend(key.next_end().map(|end| (end, name)));
            }
        }
        self.note_revisions(&out[from..]);
    }

    fn note_revisions(&mut self, said: &[WindowEffect]) {
        for effect in said {
            if let WindowEffect::Fire(pane) = effect {
                self.newest = self.newest.max(pane.revision);
            }
        }
    }

    /// Reports that the journal already contains this pane. Call it for each pane that was committed after the
    /// checkpoint, in the order of the journal, before applying deltas again.
    pub fn emitted(&mut self, pane: &Pane) {
        let shards = self.shards_of_key();
        let key = self.keys.entry(pane.key.as_str().into()).or_insert_with(|| Key::new(shards));
        key.emitted(pane);
        self.newest = self.newest.max(pane.revision);
    }

    /// Reports that the deltas which follow lack events of a device from `first` to `last`, because they are excluded
    /// now. Call [`take_back`](Self::take_back) after the last delta.
    pub fn doubt(&mut self, device: &str, (first, last): (Timestamp, Timestamp)) {
        let doubt = |key: &mut Key| key.doubt(&self.definition, (first.0, last.0));
        match self.definition.spec.by {
            GroupBy::Device => self.keys.get_mut(device).into_iter().for_each(doubt),
            _ => self.keys.values_mut().for_each(doubt),
        }
    }

    /// Publishes or retracts the panes whose last revision in the journal contains excluded events.
    pub fn take_back(&mut self, out: &mut Vec<WindowEffect>) {
        let from = out.len();
        self.keys.iter_mut().for_each(|(name, key)| key.take_back(&self.definition, name, out));
        self.note_revisions(&out[from..]);
    }

    /// Reports that the journal already contains this late event.
    pub fn emitted_late(&mut self, event: &LateEvent) {
        *self.known_late.entry(digest_of_late(event)).or_default() += 1;
    }

    /// The present state of all panes whose end the watermark has not passed, by key. Values that the slicers have not
    /// sent yet are not included.
    pub fn open(&self) -> Vec<Pane> {
        self.keys.iter().flat_map(|(name, key)| key.open(&self.definition, name)).collect()
    }

    pub fn take_marks(&mut self) -> Marks {
        std::mem::take(&mut self.marks)
    }

    /// The whole state, valid between any two calls.
    pub fn save(&self) -> Vec<u8> {
        let Panes { keys, known_late, left_out, newest, .. } = self;
        let (left_out, newest, again) = (*left_out, *newest, self.definition.again);
        let saved = Saved { keys, known_late, left_out, newest, again };
        checkpoint::encode(&self.definition.spec, &saved)
    }

    /// Restores the state from a checkpoint. The number of shards may have changed since.
    ///
    /// # Errors
    /// When the bytes are not a checkpoint of this definition. The panes are unchanged.
    pub fn load(&mut self, checkpoint: &[u8]) -> Result<(), CheckpointError> {
        type Loaded = Saved<BTreeMap<Arc<str>, Key>, BTreeMap<u64, u32>>;
        let saved: Loaded = checkpoint::decode(&self.definition.spec, checkpoint)?;
        self.keys = saved.keys;
        let shards = self.shards_of_key();
        let mut names = BTreeSet::new();
        for key in self.keys.values_mut() {
            key.expect_shards(shards);
            key.share_names(&mut names);
        }
        self.known_late = saved.known_late;
        (self.left_out, self.newest, self.definition.again) = (saved.left_out, saved.newest, saved.again);
        if self.definition.spec.emit == Emit::Update {
            self.updated = self.keys.keys().cloned().collect();
        }
        let idle = self.keys.iter().filter(|(_, key)| key.idle);
        self.idle = idle.filter_map(|(name, key)| Some((key.next_end()?, name.clone()))).collect();
        Ok(())
    }

    fn apply_one(&mut self, shard: usize, mut delta: Delta, out: &mut Vec<WindowEffect>) {
        for event in std::mem::take(&mut delta.late) {
            self.say_late(event, out);
        }
        if let Progress::SetBack { from, .. } = delta.progress {
            let again = &mut self.definition.again;
            *again = Again { until: again.until.max(from.0), revision: self.newest };
        }
        let by_device = self.definition.spec.by == GroupBy::Device;
        if by_device && delta.parts.is_empty() && !self.keys.contains_key(&delta.key) {
            return;
        }
        let shards = self.shards_of_key();
        let key = self.keys.entry(delta.key.clone()).or_insert_with(|| Key::new(shards));
        let changes = !delta.parts.is_empty();
        if by_device {
            // Windows that were dropped when these rows were evaluated must not accept them.
            key.reach(delta.judged.0);
            key.fire_closed(&self.definition, &delta.key, out);
            key.forget(&self.definition, &delta.key, out);
        }
        for part in delta.parts {
            let times = Times::new(part.start, part.end.saturating_sub(Span(1)));
            let left_out = key.add(&self.definition, &delta.key, part, delta.judged.0, out);
            self.left_out += left_out;
            if left_out > 0 {
                let spec = &self.definition.spec;
                let work = if spec.lateness.is_none() { Work::Panes } else { Work::Kept(Reason::TooManySlices) };
                let key = if by_device { &delta.key } else { ALL_KEYS };
                self.marks.add(Task::of_window(&spec.name, work), key, spec.ends_of(times));
            }
        }
        let watermark = key.watermark;
        key.hear(if by_device { 0 } else { shard }, delta.judged.0, delta.progress);
        key.bound_parts(&self.definition);
        key.fire_closed(&self.definition, &delta.key, out);
        if key.idle && delta.progress == Progress::Idle {
            key.fire_ended(&self.definition, &delta.key, self.passed, out);
            key.fire_open(&self.definition, &delta.key, out);
            self.idle.extend(key.next_end().map(|end| (end, delta.key.clone())));
        }
        key.forget(&self.definition, &delta.key, out);
        if !by_device && key.watermark != watermark {
            out.push(WindowEffect::Watermark { key: delta.key.to_string(), at: Timestamp(key.watermark) });
        }
        if by_device && key.is_empty() {
            self.keys.remove(&delta.key);
        } else if changes && self.definition.spec.emit == Emit::Update {
            self.updated.insert(delta.key);
        }
    }

    fn say_late(&mut self, event: LateEvent, out: &mut Vec<WindowEffect>) {
        if !self.known_late.is_empty() {
            let digest = digest_of_late(&event);
            if let Some(times) = self.known_late.get_mut(&digest) {
                *times -= 1;
                if *times == 0 {
                    self.known_late.remove(&digest);
                }
                return;
            }
        }
        out.push(WindowEffect::Late(event));
    }

    /// A device belongs to a single shard, a group to all.
    fn shards_of_key(&self) -> usize {
        if self.definition.spec.by == GroupBy::Device { 1 } else { self.shards }
    }
}
