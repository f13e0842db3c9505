//! Draws a machine whose pieces and states are known, and the readings that a plant would get of it.
//!
//! The tests of this module compare figures with that truth. The counters of the simulation's devices get the same dirt.

use super::Sample;
use crate::time::{Span, Timestamp};

const SECOND_MS: i64 = 1000;
const HOUR_MS: i64 = 3600 * SECOND_MS;
const DAY_MS: i64 = 24 * HOUR_MS;

/// SplitMix64. This crate has no other randomness.
#[derive(Clone, Debug)]
pub struct Dice(pub u64);

/// A reading of a counter.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Reading {
    pub time: Timestamp,
    pub value: f64,
}

/// What happens in truth.
#[derive(Clone, Debug)]
pub struct Machine {
    pub style: Style,
    /// The time for one piece, or for one unit of energy.
    pub cycle: Span,
    /// From when it runs or stands, in order. The first time is its start.
    pub changes: Vec<(Timestamp, bool)>,
    pub end: Timestamp,
    /// Of its shifts, days or months.
    pub borders: Vec<Timestamp>,
    /// How often it sends. `None`: on change.
    pub every: Option<Span>,
}

/// How a machine counts.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Style {
    /// For its whole life, from this number on.
    Total(u32),
    /// The same in so many bits.
    Wrapping { first: u32, bits: u8, is_signed: bool },
    /// From 0 again after so many pieces.
    Orders(u32),
    /// Energy, from 0 again at each border.
    Daily,
    /// Energy, which is read at each border.
    Meter,
    /// Gas: a trickle, and bursts of a hundred times as much.
    Bursts,
    /// Bottles, from 0 again at each border, and read rarely. The reading at a border comes before the reset, or after it.
    Shifts { is_read_before: bool },
    /// Like `Daily`, but it works only by day and sends nothing at night.
    Solar,
}

/// What goes wrong between a counter and the node.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Dirt {
    /// A few readings have this value.
    Glitch { value: f64, readings: usize },
    /// A logger stores means, and the counter has read 0 for a part of each. `seed` draws the parts.
    Ramp { readings: usize, seed: u64 },
    /// The counter continues at another level.
    Offset(f64),
    /// So many readings are lost.
    Outage(usize),
    /// A reading arrives twice.
    Repeat,
}

impl Reading {
    pub fn sample(self) -> Sample {
        Sample::of_number(self.time, self.value)
    }
}

impl Dice {
    pub fn below(&mut self, count: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % count.max(1)
    }

    pub fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.below(all.len() as u64) as usize]
    }
}

impl Machine {
    /// It has three periods between its borders, and some time around them.
    pub fn draw(dice: &mut Dice, start: Timestamp) -> Machine {
        let near_the_end = dice.below(300) as u32;
        let style = match dice.below(11) {
            8 => Style::Bursts,
            9 => Style::Shifts { is_read_before: dice.below(2) == 0 },
            10 => Style::Solar,
            0 | 1 => Style::Total(dice.pick(&[0, 700, 482_000])),
            2 => Style::Wrapping { first: u32::from(u16::MAX) - near_the_end, bits: 16, is_signed: false },
            3 => Style::Wrapping { first: i16::MAX as u32 - near_the_end, bits: 16, is_signed: true },
            4 => Style::Wrapping { first: u32::MAX - near_the_end, bits: 32, is_signed: false },
            5 => Style::Orders(dice.pick(&[5, 40, 500])),
            6 => Style::Daily,
            _ => Style::Meter,
        };
        let (period_ms, cycle_ms, every_ms) = match style {
            Style::Meter => (30 * DAY_MS, HOUR_MS, Some(30 * DAY_MS)),
            Style::Shifts { .. } => (8 * HOUR_MS, dice.pick(&[480, 530, 2500]), Some(900 * SECOND_MS)),
            Style::Daily | Style::Bursts | Style::Solar => (DAY_MS, HOUR_MS, Some(dice.pick(&[300, 900]) * SECOND_MS)),
            _ => {
                let cycle_ms = dice.pick(&[2500, 10_000, 45_000, 480_000]);
                let every_ms = dice.pick(&[None, Some(10 * SECOND_MS), Some(60 * SECOND_MS)]);
                // A counter that restarts between most of its readings tells nothing.
                let is_too_slow =
                    |every: &i64| matches!(style, Style::Orders(size) if every * 5 > cycle_ms * i64::from(size));
                ((cycle_ms * 30).max(HOUR_MS), cycle_ms, every_ms.filter(|every| !is_too_slow(every)))
            }
        };
        let at = |ms: i64| start.saturating_add(Span::from_millis(ms));
        // A meter needs more readings than those of three months to show what is usual.
        let around = if style == Style::Meter { 8 } else { 1 };
        let end_ms = (2 * around + 3) * period_ms;
        let borders = Vec::from_iter((around..=around + 3).map(|number| at(number * period_ms)));
        let mut changes = Vec::new();
        let mut ms = 0;
        while ms < end_ms {
            let is_running = changes.len() % 2 == 0;
            changes.push((at(ms), is_running));
            let length_max = match (style, is_running) {
                (Style::Bursts, true) => HOUR_MS,
                (_, true) => period_ms,
                (_, false) => period_ms / 3,
            };
            ms += (length_max / 20 + dice.below(length_max as u64) as i64) / SECOND_MS * SECOND_MS;
        }
        if style == Style::Solar {
            let hours = (0..end_ms / DAY_MS).flat_map(|day| [(24 * day + 6, true), (24 * day + 18, false)]);
            changes = [(0, false)].into_iter().chain(hours).map(|(hour, runs)| (at(hour * HOUR_MS), runs)).collect();
        }
        let cycle = Span::from_millis(cycle_ms);
        Machine { style, cycle, changes, end: at(end_ms), borders, every: every_ms.map(Span::from_millis) }
    }

    /// How long it has run until a time.
    pub fn running(&self, until: Timestamp) -> Span {
        let ends = self.changes.iter().skip(1).map(|(time, _)| *time).chain([self.end]);
        let runs = self.changes.iter().zip(ends).filter(|((start, is_running), _)| *is_running && *start < until);
        Span(runs.map(|((start, _), end)| end.min(until).since(*start).0).sum())
    }

    /// What it has made or used up to and including a time.
    pub fn made(&self, until: Timestamp) -> f64 {
        let cycles = self.running(until).0 as f64 / self.cycle.0 as f64;
        match self.style {
            Style::Daily | Style::Meter | Style::Solar => (cycles * 64.0).floor() / 64.0,
            Style::Bursts => {
                ((cycles + until.since(self.changes[0].0).as_secs_f64() / 360_000.0) * 1024.0).floor() / 1024.0
            }
            _ => cycles.floor(),
        }
    }

    /// What its counter shows.
    pub fn shown(&self, time: Timestamp) -> f64 {
        let made = self.made(time);
        match self.style {
            Style::Total(first) => f64::from(first) + made,
            Style::Wrapping { first, bits, is_signed } => {
                let modulus = 2f64.powi(bits.into());
                let lowest = if is_signed { -modulus / 2.0 } else { 0.0 };
                (f64::from(first) + made - lowest).rem_euclid(modulus) + lowest
            }
            Style::Orders(size) if made > 0.0 => (made - 1.0) % f64::from(size) + 1.0,
            Style::Orders(_) => 0.0,
            Style::Daily | Style::Solar | Style::Shifts { .. } => {
                let is_read_after = self.style == Style::Shifts { is_read_before: false };
                let reset = self.borders.iter().rfind(|border| **border < time || is_read_after && **border == time);
                made - reset.map_or(0.0, |at| self.made(*at))
            }
            Style::Meter | Style::Bursts => 5000.0 + made,
        }
    }

    /// When it sends its counter.
    pub fn times(&self) -> Vec<Timestamp> {
        let start = self.changes[0].0;
        let each = |every: Span| (0..=self.end.since(start).0 / every.0).map(move |n| Timestamp(start.0 + n * every.0));
        match self.every {
            Some(every) if self.style == Style::Solar => {
                each(every).filter(|time| (5..19).contains(&(time.since(start).as_millis() / HOUR_MS % 24))).collect()
            }
            Some(every) => each(every).collect(),
            None => {
                let mut times = vec![start];
                let ends = self.changes.iter().skip(1).map(|(time, _)| *time).chain([self.end]);
                for ((from, _), to) in self.changes.iter().zip(ends).filter(|((_, is_running), _)| *is_running) {
                    let first = from.0 + self.cycle.0 - self.running(*from).0 % self.cycle.0;
                    times.extend((first..=to.min(self.end).0).step_by(self.cycle.0 as usize).map(Timestamp));
                }
                times
            }
        }
    }

    /// The readings of its state: whether it runs.
    pub fn states(&self) -> Vec<(Timestamp, bool)> {
        if self.every.is_none() {
            return self.changes.clone();
        }
        let state_at =
            |time| self.changes.iter().rfind(|(since, _)| *since <= time).is_some_and(|(_, is_running)| *is_running);
        self.times().into_iter().map(|time| (time, state_at(time))).collect()
    }

    /// The readings of its counter, when nothing goes wrong.
    pub fn readings(&self) -> Vec<Reading> {
        self.times().into_iter().map(|time| Reading { time, value: self.shown(time) }).collect()
    }
}

impl Dirt {
    pub fn draw(dice: &mut Dice) -> Dirt {
        match dice.below(6) {
            0 | 1 => Dirt::Glitch { value: dice.pick(&[0.0, 65_535.0, 9e8, -1.0]), readings: dice.pick(&[1, 1, 2, 3]) },
            2 => Dirt::Offset(dice.pick(&[-3.0, -400_000.0, 300_000.0])),
            3 | 4 => Dirt::Outage(dice.pick(&[1, 4, 40, 400])),
            _ => Dirt::Repeat,
        }
    }

    pub fn draw_ramp(dice: &mut Dice) -> Dirt {
        Dirt::Ramp { readings: dice.pick(&[2, 3, 6, 20]), seed: dice.below(u64::MAX) }
    }

    /// A place for dirt, which is often just before a border.
    pub fn place(dice: &mut Dice, readings: &[Reading], borders: &[Timestamp]) -> usize {
        let border = dice.pick(borders);
        let near = readings.partition_point(|reading| reading.time <= border).saturating_sub(dice.below(4) as usize);
        let place = if dice.below(2) == 0 { near } else { dice.below(readings.len() as u64) as usize };
        place.min(readings.len() - 1)
    }

    pub fn apply(self, readings: &mut Vec<Reading>, at: usize) {
        match self {
            Dirt::Glitch { value, readings: count } => {
                readings[at..].iter_mut().take(count).for_each(|reading| reading.value = value);
            }
            Dirt::Ramp { readings: count, seed } => {
                let mut dice = Dice(seed);
                readings[at..].iter_mut().take(count).for_each(|reading| reading.value *= dice.below(15) as f64 / 15.0);
            }
            Dirt::Offset(offset) => readings[at..].iter_mut().for_each(|reading| reading.value += offset),
            Dirt::Outage(count) => drop(readings.drain(at..(at + count).min(readings.len() - 1))),
            Dirt::Repeat => readings.insert(at, readings[at]),
        }
    }
}
