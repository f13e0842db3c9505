//! The shard's part of a window: partial aggregates by key and slice.
//!
//! A slicer processes the committed batches of its shard in the order of the journal. It determines the slice of each
//! row and whether it is late, adds its values, and sends [`Change`]s to the window actor ([`Panes`](super::Panes)).
//!
//! **Watermarks.** The watermark of a device is its greatest event time − bound − 1 ns, and never later than the node's
//! clock ([`set_clock`](Slicer::set_clock)): one time in the future makes no later event late. A window by device uses
//! it directly. A window by type or node uses the lowest one of its devices that are not idle: each slicer reports its
//! lowest at every [`tick`](Slicer::tick), and the window actor returns that of all shards ([`learn`](Slicer::learn)).
//!
//! **Idle, blocked, offline.** A device is *idle* when `idle_after` has passed since its last batch was received. It
//! does not hold a group's watermark back, and its own windows are published as open panes. Its own watermark does not
//! change, so silence alone makes no event late. A device is *blocked* when its batches wait inside the node
//! (back-pressure, a long commit). That is not silence, so `tick` takes the time up to which the node has applied what
//! it received. An *offline* device becomes idle after the same time; events that it stored are handled like others.
//!
//! Invariants
//! 1. Results of windows by device are a function of the journal's records: all rows of a batch are compared with the
//!    watermark from before the batch, which then advances it (Flink's rule, with one event per batch). For windows by
//!    type and node this holds for the learned watermark, which also depends on when the shards reported.
//! 2. Each selected row is either in the parts of exactly one delta or a late event.
//! 3. A row is late when every window that contains it is dropped. If only some of them are, it counts for the others:
//!    a delta contains the watermark with which its rows were compared.
//! 4. A watermark only decreases with the node's clock. Rows that were compared with it before are sent first.
//! 5. A key's current slice is its latest one and never closed; rows of older slices are held separately. Windows by
//!    device send them at the end of the batch that closes their slice, others at the next tick.

mod checkpoint;
mod place;
mod ship;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, sync::Arc};

use super::{
    Change, Delta, Emit, GroupBy, LateEvent, Progress, Roster, WindowSpec,
    grid::{Grid, Shape},
    plan::{Layouts, Mapping, Plans},
    slots::{Block, Slots},
    stats::Wants,
};
use crate::{
    batch::{Batch, DeviceRef, Run},
    map::FixedMap,
    problem::SpecProblem,
    revision::{Marks, Task, Times, Work},
    time::{Span, Timestamp},
};

/// Partial aggregates of one window definition over the devices of one shard.
#[derive(Debug)]
pub struct Slicer {
    spec: Arc<WindowSpec>,
    grid: Grid,
    wants: Wants,
    types: Types,
    plans: Plans,
    layouts: Layouts,
    slots: Slots,
    /// Devices (for windows by device), device types, or the node.
    keys: Vec<Key>,
    names: Vec<Arc<str>>,
    /// The devices of group keys; empty for windows by device.
    sources: Vec<Source>,
    source_names: Vec<Arc<str>>,
    /// Maps the shard's index of a device to its position in `keys` or `sources`; [`UNKNOWN`] for new devices.
    numbers: Vec<u32>,
    /// Devices from a checkpoint that have not sent events since.
    unseen: FixedMap<Arc<str>, u32>,
    /// By key: rows outside of the current slice, ordered by start.
    held: Vec<Vec<Held>>,
    /// Start and end of earlier sessions that are not dropped, by key, in order.
    sessions: FixedMap<u32, Vec<(i64, i64)>>,
    late: BTreeMap<u32, Vec<LateEvent>>,
    /// By group key: the content of the last delta.
    said: Vec<(i64, Progress)>,
    /// Deltas created by `learn`, which cannot return them.
    pending: Vec<Delta>,
    /// No device becomes idle before this time.
    idle_check: i64,
    /// The node's clock at the last batch.
    clock: i64,
    left_out: u64,
    /// Marks for the rows that some pane lacks, until they are taken.
    marks: Marks,
    /// Windows that are over are sent without their deltas.
    sends_complete: bool,
    scratch: Scratch,
}

/// A key's current slice and watermark, in one cache line.
#[derive(Clone, Copy, Debug)]
#[repr(C, align(64))]
struct Key {
    /// Start of the current slice or session; equal to `end` when there is none.
    start: i64,
    end: i64,
    /// Greatest event time, for windows by device.
    high: i64,
    watermark: i64,
    /// The watermark at which the window actor must get a delta.
    notify: i64,
    received: i64,
    block: u32,
    layout: u32,
    /// The current slice has rows that were not sent.
    dirty: bool,
    /// The current slice must be sent at the end of the batch.
    ship: bool,
    /// Was reported as idle.
    idle: bool,
    /// Some held rows must be sent at the end of the batch.
    news: bool,
}

const _: () = assert!(size_of::<Key>() == 64);

/// Number of runs between the prefetch of a key, that of its slots, and their use.
const PREFETCH_AHEAD: usize = 4;

const UNKNOWN: u32 = u32::MAX;

#[derive(Clone, Copy, Debug)]
struct Source {
    key: u32,
    high: i64,
    received: i64,
}

/// Rows of a slice other than the current one.
#[derive(Clone, Copy, Debug)]
struct Held {
    start: i64,
    end: i64,
    block: Block,
    layout: u32,
}

/// The selected device types, and the key to which each contributes.
#[derive(Debug)]
struct Types {
    by: GroupBy,
    /// By position of the type: its key, if it is selected.
    keys: Vec<Option<u32>>,
    untyped: bool,
    /// It decides instead, if the window needs the descriptions of devices. With the position of each key.
    described: Option<(Arc<Roster>, BTreeMap<Arc<str>, u32>)>,
}

/// Memory that is reused for each batch.
#[derive(Debug, Default)]
struct Scratch {
    values: Vec<f64>,
    times: Vec<Timestamp>,
}

/// The aggregated columns of the current batch, and their slots in keys of one layout.
struct Route {
    plan: usize,
    /// No column is aggregated: the rows only advance the watermark.
    empty: bool,
    layout: u32,
    mapping: Mapping,
}

impl Slicer {
    /// `types` are the names of the device types, in the order of [`DeviceRef::device_type`].
    ///
    /// # Errors
    /// All problems of the definition.
    pub fn new(spec: Arc<WindowSpec>, types: &[String]) -> Result<Slicer, Vec<SpecProblem>> {
        let problems = spec.problems_with(types);
        if !problems.is_empty() {
            return Err(problems);
        }
        let (types, group_keys) = Types::new(&spec, types);
        let wants = Wants::of(&spec);
        let grid = Grid::of(&spec);
        Ok(Slicer {
            // Counters need the last reading of the window before.
            sends_complete: spec.by == GroupBy::Device && grid.has_plain_windows() && !wants.counter,
            grid,
            wants,
            types,
            plans: Plans::new(&spec),
            layouts: Layouts::new(),
            slots: Slots::new(wants),
            keys: vec![Key::NEW; group_keys.len()],
            said: vec![(i64::MIN, Progress::Unchanged); group_keys.len()],
            names: group_keys,
            sources: Vec::new(),
            source_names: Vec::new(),
            numbers: Vec::new(),
            unseen: FixedMap::default(),
            held: Vec::new(),
            sessions: FixedMap::default(),
            late: BTreeMap::new(),
            pending: Vec::new(),
            idle_check: i64::MIN,
            clock: i64::MAX,
            left_out: 0,
            marks: Marks::default(),
            scratch: Scratch::default(),
            spec,
        })
    }

    /// Processes a committed batch, in the order of the journal. `devices` has one entry per run, and an index must
    /// always stand for the same device. Rows that are false in `rows` are excluded from aggregates, but still advance
    /// the watermark, because they show the progress of their device.
    pub fn apply(
        &mut self,
        batch: &Batch,
        devices: &[DeviceRef],
        rows: Option<&[bool]>,
        received: Timestamp,
        out: &mut Vec<Change>,
    ) {
        debug_assert_eq!(batch.runs().len(), devices.len());
        out.extend(self.pending.drain(..).map(Change::Delta));
        let plan = self.plans.find(&batch.shape);
        let empty = self.plans.columns(plan).is_empty();
        let mut route = Route { plan, empty, layout: u32::MAX, mapping: Mapping { pairs: Arc::new([]), left_out: 0 } };
        for (at, (run, device)) in batch.runs().iter().zip(devices).enumerate() {
            self.prefetch(&devices[at..]);
            if !self.types.admit(device.device_type, || batch.device(run)) {
                continue;
            }
            let number = self.number(batch, run, *device, received);
            let key = self.sources.get(number as usize).map_or(number, |source| source.key);
            let high = self.take_run(&mut route, key, batch, run, rows, received);
            match self.sources.get_mut(number as usize) {
                Some(source) => {
                    source.high = source.high.max(high.min(self.clock));
                    source.received = source.received.max(received.0);
                }
                None => {
                    let key = &mut self.keys[key as usize];
                    key.high = key.high.max(high.min(self.clock));
                    key.received = key.received.max(received.0);
                    key.idle = false;
                }
            }
        }
        if self.types.by == GroupBy::Device {
            for (run, device) in batch.runs().iter().zip(devices) {
                if self.types.admit(device.device_type, || batch.device(run)) {
                    self.settle(self.numbers[device.index as usize], out);
                }
            }
        } else {
            self.ship_late(out);
        }
    }

    /// Sets the node's clock for the next batch. If the clock was set back, watermarks that are ahead of it are set
    /// back too, so that new events are not late.
    pub fn set_clock(&mut self, now: Timestamp, out: &mut Vec<Change>) {
        if now.0 >= std::mem::replace(&mut self.clock, now.0) {
            return;
        }
        let to = self.grid.watermark(now.0);
        let from = Timestamp(self.keys.iter().map(|key| key.watermark).max().unwrap_or(to));
        for source in &mut self.sources {
            (source.high, source.received) = (source.high.min(now.0), source.received.min(now.0));
        }
        self.keys.iter_mut().for_each(|key| key.received = key.received.min(now.0));
        self.idle_check = i64::MIN;
        for key in 0..self.keys.len() as u32 {
            if self.keys[key as usize].watermark > to {
                self.set_back(key, to, Progress::SetBack { from, to: Timestamp(to) }, out);
            }
        }
        self.said.iter_mut().for_each(|said| *said = (i64::MIN, Progress::Unchanged));
    }

    fn set_back(&mut self, key: u32, to: i64, progress: Progress, out: &mut Vec<Change>) {
        self.hold_current(key);
        self.ship(key, false, progress, out);
        let state = &mut self.keys[key as usize];
        (state.high, state.watermark) = (state.high.min(self.clock), to);
        self.keys[key as usize].notify = self.next_notify(key);
    }

    /// Shifts the times of receipt after a jump of the node's clock, so that no device counts as silent because of it.
    /// Those from after the jump become `now`.
    pub fn clock_jumped(&mut self, by: Span, now: Timestamp) {
        let shift = |received: &mut i64| *received = received.saturating_add(by.0).min(now.0);
        self.keys.iter_mut().for_each(|key| shift(&mut key.received));
        self.sources.iter_mut().for_each(|source| shift(&mut source.received));
        self.idle_check = i64::MIN;
    }

    /// Loads the state of later devices while the first one is processed.
    #[inline]
    fn prefetch(&self, devices: &[DeviceRef]) {
        let key = |ahead: usize| self.keys.get(*self.numbers.get(devices.get(ahead)?.index as usize)? as usize);
        if let Some(key) = key(2 * PREFETCH_AHEAD) {
            crate::simd::prefetch(std::slice::from_ref(key));
        }
        if let Some(key) = key(PREFETCH_AHEAD) {
            self.slots.prefetch(Block { at: key.block, len: self.layouts.names(key.layout).len() as u32 });
        }
    }

    /// Finds idle devices. For windows by type and node it also sends held rows and reports the lowest watermark of the
    /// devices that are not idle; with `emit = "update"` it sends all changes. `now` is the time up to which everything
    /// received has been applied, on the clock of `received`. Checks every device: call it a few times a second.
    pub fn tick(&mut self, now: Timestamp, out: &mut Vec<Change>) {
        out.extend(self.pending.drain(..).map(Change::Delta));
        if self.types.by == GroupBy::Device { self.tick_devices(now, out) } else { self.tick_groups(now, out) }
    }

    /// Adds the marks for the events and metrics that panes have missed since the last call.
    #[inline]
    pub fn take_marks(&mut self, out: &mut Marks) {
        if !self.marks.is_empty() {
            out.extend(std::mem::take(&mut self.marks));
        }
    }

    /// Continues the watermark of a device whose events up to `newest` are at another node, and marks the panes that may
    /// have parts at both nodes.
    pub fn follow(&mut self, name: &str, device: DeviceRef, newest: Timestamp, now: Timestamp, out: &mut Vec<Change>) {
        if self.types.by != GroupBy::Device || !self.types.admit(device.device_type, || name) {
            return;
        }
        let key = match self.numbers.get(device.index as usize) {
            Some(number) if *number != UNKNOWN => *number,
            _ => self.meet(name, device, now),
        };
        let state = &mut self.keys[key as usize];
        if newest.0.min(now.0) <= state.high {
            return;
        }
        state.high = newest.0.min(now.0);
        self.settle(key, out);
        let work = if self.spec.is_session() { Work::Panes } else { Work::Parts };
        self.marks.add(Task::of_window(&self.spec.name, work), name, self.spec.ends_of(Times::at(newest)));
    }

    /// The number of aggregates that it holds: one for each key, slice and metric.
    pub(super) fn cells(&self) -> usize {
        let current = self.keys.iter().map(|key| self.layouts.names(key.layout).len());
        self.held.iter().flatten().map(|held| held.block.len as usize).chain(current).sum()
    }

    /// Sends everything that is held.
    pub fn flush(&mut self, out: &mut Vec<Change>) {
        out.extend(self.pending.drain(..).map(Change::Delta));
        for key in 0..self.keys.len() as u32 {
            self.ship(key, true, Progress::Unchanged, out);
        }
    }

    /// Sets the watermark of a group, as computed by the window actor. Rows are compared with it from now on. Has no
    /// effect on windows by device.
    pub fn learn(&mut self, key: &str, watermark: Timestamp) {
        if self.types.by == GroupBy::Device {
            return;
        }
        if let Some(number) = self.names.iter().position(|name| **name == *key) {
            let mut changes = Vec::new();
            if watermark.0 < self.keys[number].watermark {
                self.set_back(number as u32, watermark.0, Progress::Unchanged, &mut changes);
            } else {
                self.raise(number as u32, watermark, Progress::Unchanged, &mut changes);
            }
            self.pending.extend(changes.into_iter().filter_map(|change| match change {
                Change::Delta(delta) => Some(delta),
                // Only windows by device are sent so.
                Change::Complete(_) => None,
            }));
        }
    }

    /// Advances a key's watermark from outside. Held rows were compared with the old one, so they are sent first.
    fn raise(&mut self, key: u32, watermark: Timestamp, progress: Progress, out: &mut Vec<Change>) {
        let state = self.keys[key as usize];
        if watermark.0 <= state.watermark {
            return;
        }
        let closes = state.start < state.end && self.grid.is_closed(state.end, watermark.0);
        if closes {
            self.hold_current(key);
        }
        if progress != Progress::Unchanged || self.holds(key) {
            self.ship(key, false, progress, out);
        }
        self.keys[key as usize].watermark = watermark.0;
        self.forget_sessions(key);
        self.keys[key as usize].notify = self.next_notify(key);
    }

    /// For an input with a single watermark: sets that of the batch's only device, even if the device is new.
    pub(crate) fn raise_device(
        &mut self,
        batch: &Batch,
        device: DeviceRef,
        watermark: Timestamp,
        out: &mut Vec<Change>,
    ) {
        if let Some(run) = batch.runs().first() {
            let number = self.number(batch, run, device, watermark);
            self.raise(number, watermark, Progress::Reached(watermark), out);
        }
    }

    /// For an input with a single watermark: sets that of all devices.
    pub(crate) fn raise_all(&mut self, watermark: Timestamp, out: &mut Vec<Change>) {
        for key in 0..self.keys.len() as u32 {
            self.raise(key, watermark, Progress::Reached(watermark), out);
        }
    }

    /// Advances the watermark of a device after a batch, and sends what the window actor needs immediately.
    #[inline]
    fn settle(&mut self, key: u32, out: &mut Vec<Change>) {
        let state = &mut self.keys[key as usize];
        let watermark = self.grid.watermark(state.high).max(state.watermark);
        let quiet = watermark < state.notify && !state.ship;
        if quiet && !state.news && self.late.is_empty() {
            state.watermark = watermark;
            return;
        }
        self.settle_with_news(key, quiet, watermark, out);
    }

    fn settle_with_news(&mut self, key: u32, quiet: bool, watermark: i64, out: &mut Vec<Change>) {
        // The window actor must always have the current end of the session.
        let session = matches!(self.grid.shape, Shape::Session { .. });
        let ship_current = self.keys[key as usize].ship || (session && !quiet);
        // Rows that are not selected can advance the watermark past the current slice.
        let state = &self.keys[key as usize];
        if state.start < state.end && self.grid.is_closed(state.end, watermark) {
            self.hold_current(key);
        }
        if !quiet || self.keys[key as usize].news || self.late.contains_key(&key) {
            // Open slices are sent when they end, all at once.
            let until = if session || ship_current { i64::MAX } else { watermark };
            self.ship_until(until, key, ship_current, Progress::Reached(Timestamp(watermark)), out);
        }
        let state = &mut self.keys[key as usize];
        (state.watermark, state.ship, state.news) = (watermark, false, false);
        self.forget_sessions(key);
        let next = self.next_notify(key);
        let state = &mut self.keys[key as usize];
        // While quiet, earlier notifications have not been sent yet.
        state.notify = if quiet { state.notify.min(next) } else { next };
    }

    fn tick_devices(&mut self, now: Timestamp, out: &mut Vec<Change>) {
        let update = self.spec.emit == Emit::Update;
        if !update && now.0 < self.idle_check {
            return;
        }
        self.idle_check = i64::MAX;
        for key in 0..self.keys.len() as u32 {
            let state = &mut self.keys[key as usize];
            let idle_at = state.received.saturating_add(self.spec.idle_after.0);
            if state.idle {
                continue;
            }
            if idle_at <= now.0 {
                state.idle = true;
                self.ship(key, true, Progress::Idle, out);
                continue;
            }
            self.idle_check = self.idle_check.min(idle_at);
            if update && (state.dirty || self.held.get(key as usize).is_some_and(|held| !held.is_empty())) {
                let progress = Progress::Reached(Timestamp(state.watermark));
                self.ship(key, true, progress, out);
            }
        }
        // A device that is new or active again can become idle at this time at the earliest.
        self.idle_check = self.idle_check.min(now.0.saturating_add(self.spec.idle_after.0));
    }

    fn tick_groups(&mut self, now: Timestamp, out: &mut Vec<Change>) {
        let mut least = vec![Progress::Idle; self.keys.len()];
        for source in &self.sources {
            if source.received.saturating_add(self.spec.idle_after.0) > now.0 {
                let watermark = Timestamp(self.grid.watermark(source.high));
                let least = &mut least[source.key as usize];
                *least = match *least {
                    Progress::Reached(other) => Progress::Reached(other.min(watermark)),
                    _ => Progress::Reached(watermark),
                };
            }
        }
        for (key, progress) in least.into_iter().enumerate() {
            let state = &self.keys[key];
            let session = matches!(self.grid.shape, Shape::Session { .. });
            let with_current = session || progress == Progress::Idle || self.spec.emit == Emit::Update;
            let news = self.said[key] != (state.watermark, progress);
            if news || self.holds(key as u32) || (with_current && state.dirty) {
                self.said[key] = (state.watermark, progress);
                self.ship(key as u32, with_current, progress, out);
            }
        }
    }

    fn holds(&self, key: u32) -> bool {
        self.held.get(key as usize).is_some_and(|held| !held.is_empty())
    }

    /// The position of a device in `keys` or `sources`.
    #[inline]
    fn number(&mut self, batch: &Batch, run: &Run, device: DeviceRef, received: Timestamp) -> u32 {
        match self.numbers.get(device.index as usize) {
            Some(number) if *number != UNKNOWN => *number,
            _ => self.meet(batch.device(run), device, received),
        }
    }

    fn meet(&mut self, name: &str, device: DeviceRef, received: Timestamp) -> u32 {
        let at = device.index as usize;
        if self.numbers.len() <= at {
            self.numbers.resize(at + 1, UNKNOWN);
        }
        let group = self.types.key(device.device_type, name);
        let number = self.unseen.remove(name).unwrap_or_else(|| {
            if group.is_some() {
                self.sources.push(Source { key: 0, high: i64::MIN, received: received.0 });
                self.source_names.push(name.into());
                self.sources.len() as u32 - 1
            } else {
                self.keys.push(Key::NEW);
                self.names.push(name.into());
                self.keys.len() as u32 - 1
            }
        });
        if let Some(key) = group {
            self.sources[number as usize].key = key;
        }
        self.numbers[at] = number;
        number
    }

    fn leave(&mut self, layout: u32) {
        if self.layouts.leave(layout) {
            self.plans.forget_layout(layout);
        }
    }
}

impl Key {
    const NEW: Key = Key {
        start: 0,
        end: 0,
        high: i64::MIN,
        watermark: i64::MIN,
        notify: i64::MAX,
        received: i64::MIN,
        block: 0,
        layout: Layouts::EMPTY,
        dirty: false,
        ship: false,
        idle: false,
        news: false,
    };
}

impl Types {
    /// Also returns the names of the group keys.
    fn new(spec: &WindowSpec, types: &[String]) -> (Types, Vec<Arc<str>>) {
        let admitted = |name: &String| spec.device_types.is_empty() || spec.device_types.contains(name);
        let mut names: Vec<Arc<str>> = Vec::new();
        if let Some(name) = spec.by.only_key() {
            names.push(name.into());
        }
        if spec.needs_descriptions() {
            let roster = spec.roster.clone().unwrap_or_default();
            if spec.grouping().is_some() {
                names.extend(roster.keys().into_iter().cloned());
            }
            let described = Some((roster, names.iter().cloned().zip(0..).collect()));
            return (Types { by: spec.by, keys: Vec::new(), untyped: false, described }, names);
        }
        let mut keys = Vec::new();
        for name in types {
            if admitted(name) && spec.by == GroupBy::Type {
                names.push(name.as_str().into());
            }
            let key = names.len().saturating_sub(1) as u32;
            keys.push(admitted(name).then_some(key));
        }
        let untyped = spec.device_types.is_empty() && spec.by != GroupBy::Type;
        (Types { by: spec.by, keys, untyped, described: None }, names)
    }

    #[inline]
    fn admit<'a>(&self, device_type: u32, name: impl FnOnce() -> &'a str) -> bool {
        match self.keys.get(device_type as usize) {
            Some(key) => key.is_some(),
            None => self.untyped || self.described.as_ref().is_some_and(|(roster, _)| roster.key(name()).is_some()),
        }
    }

    /// The group of a selected device; `None` for windows by device.
    fn key(&self, device_type: u32, name: &str) -> Option<u32> {
        let key = match &self.described {
            Some((roster, positions)) => roster.key(name).and_then(|key| positions.get(key).copied()),
            None => self.keys.get(device_type as usize).copied().flatten(),
        };
        (self.by != GroupBy::Device).then_some(key.unwrap_or(0))
    }
}
