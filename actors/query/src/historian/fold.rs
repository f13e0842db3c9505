//! Computes the steps of a series from its samples: device by device, and those of each in order of time.
//!
//! [`signal`](millpond_core::signal) says how long a value holds and what a counter has counted. A change counts in the
//! step of the later of its two readings. So the steps of a range add up to the whole, however it is divided.

use std::collections::BTreeMap;

use millpond_core::{
    correction::Adjustments,
    signal::{Counter, Datum, Doubt, Doubts, Kind, Meaning, Reason, Remains, Sample, Shortfall, Stay, Stays, Step},
    time::{Span, Timestamp},
};

use super::{Certainty, Interpolation, POINT_BYTES, Point, Statistic, Steps, cell::Cell, on_line};
use crate::{
    ApiError,
    budget::{Gauge, Meter, bytes_of},
};

const TICK: Span = Span(1);

/// All functions fail when the query exceeds its memory, or a step has too many states.
pub struct Fold<'a> {
    steps: &'a Steps,
    count_max: usize,
    /// Is lowered to the start of the first step beyond `count_max`.
    end: Timestamp,
    /// Including the present one.
    devices_left: usize,
    devices_with_samples: u32,
    /// The time of the present device's last sample, and the end of its last step as a counter.
    last_time: Option<Timestamp>,
    counted_until: Timestamp,
    /// Start and end of the step that was used last.
    present: (Timestamp, Timestamp),
    open: BTreeMap<Timestamp, Open>,
    /// The steps that the last device has passed.
    folded: Folded,
    /// About times that have no value, and so may lie in no step.
    lacking: Doubts,
    bytes: usize,
    gauge: Gauge,
}

#[derive(Debug, Default)]
pub struct Folded {
    pub points: Vec<Point>,
    /// By the start of a step. Steps that are known whole and have no doubts are omitted.
    pub certainties: BTreeMap<Timestamp, Certainty>,
    /// Of all steps, and of times without a value.
    pub doubts: Doubts,
    /// There are more steps.
    pub truncated: bool,
}

/// Takes the samples of one device.
pub struct Device(Reader);

enum Reader {
    Stays(Stays),
    Counter {
        counter: Box<Counter>,
        decided: Vec<Step>,
    },
    /// With the last one that has counted.
    Readings(Option<Sample>),
}

struct Open {
    cell: Cell,
    end: Timestamp,
    known_ns: u128,
    unit: u32,
    doubts: Doubts,
    shortfall: Shortfall,
}

impl<'a> Fold<'a> {
    /// Computes the first `count_max` steps that have a value.
    pub fn new(steps: &'a Steps, devices: usize, count_max: usize, meter: &Meter) -> Fold<'a> {
        Fold {
            steps,
            count_max,
            end: steps.end,
            devices_left: devices,
            devices_with_samples: 0,
            last_time: None,
            counted_until: Timestamp::MIN,
            present: (steps.start, steps.start),
            open: BTreeMap::new(),
            folded: Folded::default(),
            lacking: Doubts::default(),
            bytes: 0,
            gauge: meter.gauge(),
        }
    }

    pub fn begin_device(&self, meaning: Meaning) -> Device {
        let meaning = Meaning { gap_max: self.steps.gap_max.or(meaning.gap_max), ..meaning };
        Device(match self.steps.statistic {
            Statistic::Increase => Reader::Counter { counter: Box::new(Counter::new(meaning)), decided: Vec::new() },
            Statistic::TimeInState => {
                Reader::Stays(Stays::new(Meaning { kind: meaning.kind.or(Some(Kind::State)), ..meaning }))
            }
            statistic if statistic.is_over_time() => Reader::Stays(Stays::new(meaning)),
            _ => Reader::Readings(None),
        })
    }

    /// Counts what corrections have added to a counter, before its first sample.
    pub fn adjust(&mut self, Device(reader): Device, adjustments: &Adjustments) -> Result<Device, ApiError> {
        let Reader::Counter { counter, decided } = reader else { return Ok(Device(reader)) };
        for one in &adjustments.added {
            let time = one.counts_at();
            if (self.steps.start..self.end).contains(&time) {
                self.put_in(self.steps.around(time), |open| open.cell.add(time, &Datum::Float(one.amount), 0))?;
            }
        }
        Ok(Device(Reader::Counter { counter: Box::new(counter.adjusted(adjustments)), decided }))
    }

    /// Adds the next sample, which may lie outside the range. Returns whether later ones of the device matter.
    pub fn add(&mut self, Device(reader): &mut Device, mut sample: Sample) -> Result<bool, ApiError> {
        let time = sample.time;
        let last_time = self.last_time.replace(time);
        self.devices_with_samples += u32::from(last_time.is_none());
        match reader {
            Reader::Counter { counter, decided } => {
                let is_joined = sample.remains.as_ref().is_some_and(|remains| remains.since().is_some());
                if !is_joined && last_time.is_some_and(|last| !self.steps.bridges(last, time)) {
                    self.end_counter(counter, decided)?;
                }
                // A bad reading closes no gap.
                if sample.count().is_none() {
                    self.last_time = last_time.or(self.last_time);
                }
                counter.add(&sample, decided);
                self.count_all(decided)?;
                return Ok(self.counted_until < self.end);
            }
            Reader::Stays(stays) => {
                sample.value.take_if(|value| !self.steps.statistic.counts(value));
                let is_reading = sample.remains.as_ref().is_none_or(|remains| **remains == Remains::Reading);
                let next = sample.value.as_ref().and_then(Datum::number).filter(|_| is_reading);
                if let Some(stay) = stays.add(sample) {
                    self.hold(&stay, next.map(|value| (time, value)))?;
                }
            }
            Reader::Readings(before) => self.add_reading(before, sample)?,
        }
        Ok(time < self.end)
    }

    /// The device has no more samples.
    pub fn end_device(&mut self, Device(reader): Device) -> Result<(), ApiError> {
        match reader {
            Reader::Counter { mut counter, mut decided } => self.end_counter(&mut counter, &mut decided)?,
            Reader::Stays(mut stays) => stays.finish(self.steps.now).map_or(Ok(()), |stay| self.hold(&stay, None))?,
            Reader::Readings(_) => {}
        }
        self.last_time = None;
        self.counted_until = Timestamp::MIN;
        self.devices_left -= 1;
        Ok(())
    }

    pub fn finish(mut self) -> Result<Folded, ApiError> {
        self.close_before(Timestamp::MAX)?;
        self.folded.doubts.add_all(&self.lacking);
        Ok(Folded { truncated: self.end < self.steps.end, ..self.folded })
    }

    fn add_reading(&mut self, before: &mut Option<Sample>, sample: Sample) -> Result<(), ApiError> {
        let statistic = self.steps.statistic;
        let time = sample.time;
        let is_exact = statistic == Statistic::Changes;
        match sample.remains.as_deref() {
            None => {}
            Some(Remains::Reading | Remains::Repeats { .. }) if is_exact => {}
            Some(Remains::Summary { length }) => self.lack(Reason::Deleted, time, time.saturating_add(*length)),
            Some(remains) => {
                self.lack(Reason::Deleted, remains.since().unwrap_or(time), time);
                // The few readings that remain are not typical of the others.
                if !is_exact {
                    return Ok(());
                }
            }
        }
        let counts = |value: &&Datum| match statistic {
            Statistic::Plain(_) => matches!(value, Datum::Text(_)),
            _ => statistic.counts(value),
        };
        let Some(value) = sample.value.as_ref().filter(counts) else { return Ok(()) };
        if (self.steps.start..self.end).contains(&time) {
            if is_exact {
                let is_joined = sample.remains.as_ref().is_some_and(|remains| remains.since().is_some());
                let earlier = before.as_ref().filter(|earlier| is_joined || self.steps.bridges(earlier.time, time));
                let has_changed = earlier.is_some_and(|earlier| !earlier.has_value_of(&sample));
                self.put(time, |open| open.cell.add(time, &Datum::Bool(has_changed), 0))?;
            } else {
                self.put(time, |open| {
                    open.add_unit(sample.unit, time);
                    open.cell.add(time, value, 0)
                })?;
            }
        }
        *before = Some(sample);
        Ok(())
    }

    /// Spreads a stay over its steps. `next` is the reading that has ended it.
    fn hold(&mut self, stay: &Stay, next: Option<(Timestamp, f64)>) -> Result<(), ApiError> {
        let statistic = self.steps.statistic;
        let value = if statistic == Statistic::TimeInState { stay.state() } else { stay.value.as_ref() };
        let Some(value) = value else {
            self.lack(stay.doubt.unwrap_or(Reason::Deleted), stay.start, stay.end);
            return Ok(());
        };
        let is_linear = self.steps.interpolation == Interpolation::Linear && !matches!(value, Datum::Bool(_));
        let line = value.number().zip(next.filter(|(time, _)| is_linear && *time == stay.end));
        let at = |time| line.map(|(first, next)| on_line((stay.start, first), next, time));
        let mut from = stay.start.max(self.steps.start);
        while from < stay.end.min(self.end) {
            let (begin, end) = self.enter(from)?;
            let to = end.min(stay.end).min(self.end);
            let known_ns = stay.known_until.clamp(from, to).0.abs_diff(from.0);
            let on_line = match statistic {
                Statistic::AtStart => at(from),
                _ => at(from).zip(at(to)).map(|(first, last)| first.midpoint(last)),
            };
            if statistic != Statistic::AtStart || from == begin {
                self.put(from, |open| {
                    let is_whole = statistic == Statistic::AtStart && known_ns > 0;
                    open.known_ns += u128::from(if is_whole { end.0.abs_diff(begin.0) } else { known_ns });
                    open.add_unit(stay.unit, from);
                    if let Some(reason) = stay.doubt {
                        open.doubts.add(Doubt::new(reason, from, to, None));
                    }
                    open.cell.add(from, on_line.map(Datum::Float).as_ref().unwrap_or(value), to.0.abs_diff(from.0))
                })?;
            }
            from = to;
        }
        Ok(())
    }

    fn end_counter(&mut self, counter: &mut Counter, decided: &mut Vec<Step>) -> Result<(), ApiError> {
        let last = counter.finish(decided);
        self.count_all(decided)?;
        let Some(last) = last else { return Ok(()) };
        self.touch(last.time)?;
        self.add_known(last.time, last.known_until.min(self.steps.now));
        Ok(())
    }

    fn count_all(&mut self, decided: &mut Vec<Step>) -> Result<(), ApiError> {
        decided.drain(..).try_for_each(|step| self.count(&step))
    }

    /// A step has a value if it has a reading of the counter, or an amount is spread over it.
    fn count(&mut self, step: &Step) -> Result<(), ApiError> {
        if std::mem::replace(&mut self.counted_until, step.end) < step.start {
            self.touch(step.start)?;
        }
        let mut from = step.start.max(self.steps.start);
        // A counter that rests may have had readings all the time.
        let is_everywhere = step.spread.is_some() && step.amount != 0.0 || step.is_rest;
        while from < step.end.min(self.end) {
            let (begin, end) = self.enter(from)?;
            let to = end.min(self.end);
            let share = step.share(begin.max(self.steps.start), to);
            if is_everywhere || step.end <= to || self.open.contains_key(&begin) {
                self.put(from, |open| {
                    open.known_ns += share.known.0.unsigned_abs() as u128;
                    open.doubts.add_all(&share.doubts);
                    open.shortfall.add(share.shortfall);
                    open.cell.add(from, &Datum::Float(share.amount), 0)
                })?;
            } else {
                self.lacking.add_all(&share.doubts);
            }
            from = if is_everywhere || step.end <= to {
                to
            } else {
                self.steps.around(step.end.saturating_sub(TICK)).0.max(to)
            };
        }
        Ok(())
    }

    /// The step that a reading of a counter closes or lies in has a value.
    fn touch(&mut self, time: Timestamp) -> Result<(), ApiError> {
        let before = time.saturating_sub(TICK);
        if (self.steps.start..self.end).contains(&before) { self.put(before, |_| Ok(())) } else { Ok(()) }
    }

    /// Adds to the step that has the start, if that has a value.
    fn add_known(&mut self, start: Timestamp, end: Timestamp) {
        if let Some((_, open)) = self.open.range_mut(..=start).next_back() {
            open.known_ns += end.min(open.end).since(start).0.max(0) as u128;
        }
    }

    fn lack(&mut self, reason: Reason, start: Timestamp, end: Timestamp) {
        let doubt = Doubt::new(reason, start, end, None);
        if doubt.overlaps(self.steps.start, self.end) {
            self.lacking.add(Doubt::new(reason, start.max(self.steps.start), end.min(self.end), None));
        }
    }

    fn put(&mut self, time: Timestamp, change: impl FnOnce(&mut Open) -> Result<(), ApiError>) -> Result<(), ApiError> {
        let step = self.enter(time)?;
        self.put_in(step, change)
    }

    fn put_in(
        &mut self,
        (begin, end): (Timestamp, Timestamp),
        change: impl FnOnce(&mut Open) -> Result<(), ApiError>,
    ) -> Result<(), ApiError> {
        let open = self.open.entry(begin).and_modify(|open| self.bytes -= open.bytes());
        let open = open.or_insert_with(|| Open::new(self.steps, end));
        change(open)?;
        self.bytes += open.bytes();
        if self.folded.points.len() + self.open.len() > self.count_max
            && let Some((begin, open)) = self.open.pop_last()
        {
            self.end = begin;
            self.bytes -= open.bytes();
        }
        Ok(self.gauge.reach(self.bytes)?)
    }

    /// Start and end of the step of a time.
    fn enter(&mut self, time: Timestamp) -> Result<(Timestamp, Timestamp), ApiError> {
        if !(self.present.0..self.present.1).contains(&time) {
            self.present = self.steps.around(time);
            if self.devices_left == 1 {
                self.close_before(self.present.0)?;
            }
        }
        Ok(self.present)
    }

    fn close_before(&mut self, time: Timestamp) -> Result<(), ApiError> {
        while let Some(first) = self.open.first_entry().filter(|first| *first.key() < time) {
            let (begin, open) = first.remove_entry();
            self.bytes -= open.bytes();
            let Open { cell, end, known_ns, mut doubts, shortfall, .. } = open;
            let value = cell.value();
            doubts.extend(shortfall.doubt_of(value.as_f64().unwrap_or_default()));
            self.folded.doubts.add_all(&doubts);
            self.lacking.iter().filter(|doubt| doubt.overlaps(begin, end)).for_each(|doubt| doubts.add(*doubt));
            let length_ns = end.min(self.steps.now).since(begin).0.max(1) as f64 * f64::from(self.devices_with_samples);
            let known = if self.steps.statistic.covers_time() { (known_ns as f64 / length_ns).min(1.0) } else { 1.0 };
            if known < 1.0 || !doubts.is_empty() {
                self.bytes += 2 * size_of::<(Timestamp, Certainty)>() + bytes_of_doubts(&doubts);
                self.folded.certainties.insert(begin, Certainty { known, doubts });
            }
            self.bytes += POINT_BYTES + bytes_of(&value);
            self.gauge.reach(self.bytes)?;
            self.folded.points.push((begin, value));
        }
        Ok(())
    }
}

impl Open {
    fn new(steps: &Steps, end: Timestamp) -> Open {
        Open {
            cell: Cell::new(steps.statistic),
            end: end.min(steps.end),
            known_ns: 0,
            unit: 0,
            doubts: Doubts::default(),
            shortfall: Shortfall::default(),
        }
    }

    fn add_unit(&mut self, unit: u32, time: Timestamp) {
        if unit != 0 && ![0, unit].contains(&std::mem::replace(&mut self.unit, unit)) {
            self.doubts.add(Doubt::new(Reason::Unit, time, time, None));
        }
    }

    /// Its memory in a tree that is half full.
    fn bytes(&self) -> usize {
        2 * size_of::<(Timestamp, Open)>() + self.cell.allocated_bytes() + bytes_of_doubts(&self.doubts)
    }
}

fn bytes_of_doubts(doubts: &Doubts) -> usize {
    if doubts.is_empty() { 0 } else { (4 + doubts.iter().count()) * size_of::<Doubt>() }
}
