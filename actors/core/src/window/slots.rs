//! Open slices in memory: blocks of compact slots, one slot per metric.

use std::sync::Arc;

use super::{
    Metrics, PartMetric,
    complete::{Complete, Row},
    delta::Rest,
    exact::{ExactSum, add_pairs, two_sum},
    run::{RUN_MAX, Run, greater, lesser},
    squares::Squares,
    stats::{Extra, Stats, Wants},
};
use crate::{map::FixedMap, simd, time::Timestamp};

/// Count, exact sum, minimum and maximum of one metric in one open slice.
#[derive(Clone, Copy, Debug, PartialEq)]
#[repr(C)]
pub struct Slot {
    /// The sum is exactly `high + low`.
    pub high: f64,
    pub low: f64,
    pub min: f64,
    pub max: f64,
    pub count: u64,
}

const _: () = assert!(size_of::<Slot>() <= 64);

pub(super) const EMPTY: Slot = Slot { high: 0.0, low: 0.0, min: f64::INFINITY, max: f64::NEG_INFINITY, count: 0 };

impl Slot {
    /// Adds everything, or returns `false` and adds nothing, when the sum would need more than two doubles.
    #[inline(always)]
    pub(super) fn add(&mut self, more: &Slot) -> bool {
        let ((high, high_rest), (low, low_rest)) = (two_sum(self.high, more.high), two_sum(self.low, more.low));
        let sum =
            if high_rest == 0.0 && low_rest == 0.0 { Some((high, low)) } else { add_pairs(self.sum(), more.sum()) };
        let (Some((high, low)), Some(count)) = (sum, self.count.checked_add(more.count)) else { return false };
        // Adding 0 removes the sign of a zero, which would depend on the order of the comparisons.
        *self =
            Slot { high, low, min: lesser(more.min, self.min) + 0.0, max: greater(more.max, self.max) + 0.0, count };
        true
    }

    /// The sum as the nearest double and the remainder.
    #[inline]
    pub(super) fn sum(&self) -> (f64, f64) {
        two_sum(self.high, self.low)
    }

    /// `None` when a slot cannot represent the aggregates.
    pub(super) fn of(stats: &Stats) -> Option<Slot> {
        let Stats { count, skipped: 0, sum, min, max, extra: None, large: None, repeats: None } = stats else {
            return None;
        };
        let (high, low) = sum.plain()?;
        (*count > 0).then_some(Slot { high, low, min: *min, max: *max, count: *count })
    }

    pub(super) fn stats(&self, squares: Option<&Squares>, extra: Option<Extra>) -> Stats {
        let (high, low) = self.sum();
        let sum = ExactSum::of_pair(high, low);
        let mut extra = extra.map(Box::new);
        if let Some(squares) = squares
            && self.count > 0
        {
            squares.add_to(&mut extra.get_or_insert_default().squares);
        }
        Stats { count: self.count, skipped: 0, sum, min: self.min, max: self.max, extra, large: None, repeats: None }
    }
}

/// Blocks of slots. A block belongs to one open slice of one key and has a slot for each metric of the key, sorted by
/// name. Freed blocks are reused, so that normally nothing is allocated.
#[derive(Debug)]
pub struct Slots {
    wants: Wants,
    slots: Vec<Slot>,
    /// Parallel to `slots`; empty when squares are not needed.
    squares: Vec<Squares>,
    /// Parallel to `slots`; empty when only slots and squares are needed.
    extras: Vec<Extra>,
    /// Values that do not fit into a slot, by its position: infinities and NaN, sums that need more than two doubles,
    /// squares that need more than 128 bits.
    sides: FixedMap<u32, Box<Stats>>,
    /// Free blocks by their length.
    free: Vec<Vec<u32>>,
}

/// A block of `len` slots from slot `at`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Block {
    pub at: u32,
    pub len: u32,
}

impl Block {
    pub const NONE: Block = Block { at: 0, len: 0 };
}

impl Slots {
    pub fn new(wants: Wants) -> Slots {
        Slots {
            wants,
            slots: Vec::new(),
            squares: Vec::new(),
            extras: Vec::new(),
            sides: FixedMap::default(),
            free: Vec::new(),
        }
    }

    /// An empty block.
    pub fn alloc(&mut self, len: u32) -> Block {
        if len == 0 {
            return Block::NONE;
        }
        if let Some(at) = self.free.get_mut(len as usize).and_then(Vec::pop) {
            return Block { at, len };
        }
        let at = self.slots.len() as u32;
        self.slots.resize(self.slots.len() + len as usize, EMPTY);
        if self.wants.squares {
            self.squares.resize(self.slots.len(), Squares::default());
        }
        if self.wants.beyond_squares().any() {
            self.extras.resize_with(self.slots.len(), Extra::default);
        }
        Block { at, len }
    }

    /// Frees a block that [`take`](Self::take) or [`move_to`](Self::move_to) emptied.
    pub fn free(&mut self, block: Block) {
        if block.len > 0 {
            let len = block.len as usize;
            if self.free.len() <= len {
                self.free.resize_with(len + 1, Vec::new);
            }
            self.free[len].push(block.at);
        }
    }

    /// Adds values, each with its event time, to slot `slot` of `block`. `times` may be empty when the order of events
    /// is not needed.
    #[inline(always)]
    pub fn add(&mut self, block: Block, slot: u32, times: &[Timestamp], values: &[f64]) {
        let at = (block.at + slot) as usize;
        for (number, values) in values.chunks(RUN_MAX).enumerate() {
            let times = || times.get(number * RUN_MAX..).unwrap_or_default();
            let Some(run) = Run::of(values, self.wants.squares).filter(|run| self.slots[at].add(&run.slot)) else {
                self.add_aside(at, times(), values);
                continue;
            };
            if self.wants.squares && !run.squares.is_some_and(|squares| self.squares[at].add(squares)) {
                self.add_squares_aside(at, values);
            }
            if let Some(extra) = self.extras.get_mut(at) {
                extra.add_all(times(), values, self.wants.beyond_squares());
            }
        }
    }

    #[cold]
    fn add_squares_aside(&mut self, at: usize, values: &[f64]) {
        let side = self.sides.entry(at as u32).or_default().extra.get_or_insert_default();
        side.add_all(&[], values, Wants { squares: true, ..Wants::default() });
    }

    /// Adds an integer that is too large for an `f64`.
    #[cold]
    pub fn add_large(&mut self, block: Block, slot: u32, time: Timestamp, value: i64) {
        self.sides.entry(block.at + slot).or_default().add_large(time, value, self.wants);
    }

    /// Notes that a value of a slot is a repeat.
    pub fn note_repeat(&mut self, block: Block, slot: u32, value: f64) {
        self.sides.entry(block.at + slot).or_default().note_repeat(value);
    }

    #[inline]
    pub fn prefetch(&self, block: Block) {
        let all = block.at as usize..(block.at + block.len) as usize;
        simd::prefetch(self.slots.get(all.clone()).unwrap_or_default());
        simd::prefetch(self.squares.get(all).unwrap_or_default());
    }

    #[cold]
    fn add_aside(&mut self, at: usize, times: &[Timestamp], values: &[f64]) {
        let side = self.sides.entry(at as u32).or_default();
        for (row, value) in values.iter().enumerate() {
            side.add(times.get(row).copied().unwrap_or_default(), *value, self.wants);
        }
    }

    /// Adds values that were taken out of a slot before.
    pub fn restore(&mut self, block: Block, slot: u32, stats: &Stats) {
        let at = (block.at + slot) as usize;
        match Slot::of(stats) {
            Some(restored) if self.slots[at].count == 0 => self.slots[at] = restored,
            _ => self.sides.entry(at as u32).or_default().merge(stats),
        }
    }

    /// Empties a block and returns its aggregates. `names` are the metrics of its slots.
    pub fn take(&mut self, block: Block, names: &Arc<[Arc<str>]>) -> Metrics {
        let all = block.at as usize..(block.at + block.len) as usize;
        let slots = self.slots[all.clone()].into();
        self.slots[all.clone()].fill(EMPTY);
        let squares = self.squares.get_mut(all.clone()).map_or_else(Vec::new, |squares| {
            let taken = squares.to_vec();
            squares.fill(Squares::default());
            taken
        });
        let extras = self.extras.get_mut(all).into_iter().flatten().map(std::mem::take).collect();
        let sides = match self.sides.is_empty() {
            true => Vec::new(),
            false => (0..block.len).filter_map(|at| Some((at, *self.sides.remove(&(block.at + at))?))).collect(),
        };
        Metrics::new(names, slots, Rest { squares, extras, sides })
    }

    /// Returns the same as [`take`](Self::take), but does not change the block.
    pub fn peek(&self, block: Block, names: &[Arc<str>]) -> Vec<PartMetric> {
        let metric = |(at, name): (u32, &Arc<str>)| {
            let slot = &self.slots[at as usize];
            let extra = self.extras.get(at as usize).filter(|_| slot.count > 0).cloned();
            let mut stats = slot.stats(self.squares.get(at as usize), extra);
            if let Some(side) = self.sides.get(&at) {
                stats.merge(side);
            }
            (!stats.is_empty()).then(|| PartMetric { name: name.clone(), stats })
        };
        (block.at..block.at + block.len).zip(names).filter_map(metric).collect()
    }

    /// Moves the content of `from` to the empty block `to`. `slots` maps each slot of `from` to one of `to`.
    pub fn move_to(&mut self, from: Block, to: Block, slots: impl Iterator<Item = u32>) {
        for (at, slot) in (from.at..from.at + from.len).zip(slots) {
            let target = to.at + slot;
            self.slots[target as usize] = std::mem::replace(&mut self.slots[at as usize], EMPTY);
            if !self.squares.is_empty() {
                self.squares.swap(at as usize, target as usize);
            }
            if !self.extras.is_empty() {
                self.extras.swap(at as usize, target as usize);
            }
            if let Some(side) = self.sides.remove(&at) {
                self.sides.insert(target, side);
            }
        }
    }

    /// Whether a block has values, and all of them in its slots.
    pub fn is_plain(&self, block: Block) -> bool {
        let all = block.at..block.at + block.len;
        let has_sides = !self.sides.is_empty() && all.clone().any(|at| self.sides.contains_key(&at));
        !has_sides && self.slots[all.start as usize..all.end as usize].iter().any(|slot| slot.count > 0)
    }

    /// Empties a [plain](Self::is_plain) block into `complete`.
    pub fn take_complete(&mut self, block: Block, row: Row, complete: &mut Complete) {
        let all = block.at as usize..(block.at + block.len) as usize;
        complete.push(row, |slots, squares, extras| {
            slots.extend_from_slice(&self.slots[all.clone()]);
            self.slots[all.clone()].fill(EMPTY);
            if let Some(more) = self.squares.get_mut(all.clone()) {
                squares.extend_from_slice(more);
                more.fill(Squares::default());
            }
            extras.extend(self.extras.get_mut(all).into_iter().flatten().map(std::mem::take));
        });
    }
}
