//! Computes the steps of a series from its readings: device by device, and those of each in order of time.
//!
//! A reading holds until the next one, for the longest gap at most. The last one holds until now. A bad reading ends the
//! one before it, and has no value itself. Changes and increases skip bad readings, and count in the step of the later
//! of their two readings. So the steps of a range add up to the whole, however it is divided.

use std::collections::BTreeMap;

use millpond_core::time::Timestamp;
use serde_json::json;

use super::{Interpolation, POINT_BYTES, Point, Statistic, Steps, cell::Cell, number_of, on_line};
use crate::{
    ApiError, Json,
    budget::{Gauge, Meter, bytes_of},
};

/// All functions fail when the query exceeds its memory, or a step has too many states.
pub struct Fold<'a> {
    steps: &'a Steps,
    count_max: usize,
    /// Is lowered to the start of the first step beyond `count_max`.
    end: Timestamp,
    /// Including the present one.
    devices_left: usize,
    /// The last usable reading of the present device.
    held: Option<Point>,
    /// Start and end of the step that was used last.
    present: (Timestamp, Timestamp),
    open: BTreeMap<Timestamp, Cell>,
    /// The steps that the last device has passed.
    closed: Vec<Point>,
    bytes: usize,
    gauge: Gauge,
}

impl<'a> Fold<'a> {
    /// Computes the first `count_max` steps that have a value.
    pub fn new(steps: &'a Steps, devices: usize, count_max: usize, meter: &Meter) -> Fold<'a> {
        Fold {
            steps,
            count_max,
            end: steps.end,
            devices_left: devices,
            held: None,
            present: (steps.start, steps.start),
            open: BTreeMap::new(),
            closed: Vec::new(),
            bytes: 0,
            gauge: meter.gauge(),
        }
    }

    /// Adds the next reading, which may lie outside the range. Returns whether later ones of the device matter.
    pub fn add(&mut self, time: Timestamp, value: Json) -> Result<bool, ApiError> {
        let statistic = self.steps.statistic;
        let value = statistic.usable(value);
        if statistic.is_over_time() {
            self.hold(time, value.as_ref().and_then(number_of))?;
            self.held = value.map(|value| (time, value));
        } else if let Some(value) = value.filter(|value| value.is_string() || !matches!(statistic, Statistic::Plain(_)))
        {
            let before = self.held.take().filter(|(then, _)| self.steps.bridges(*then, time));
            if (self.steps.start..self.end).contains(&time) {
                self.put(time, &value, before.as_ref().map(|(_, value)| value), 0)?;
            }
            self.held = Some((time, value));
        }
        Ok(time < self.end)
    }

    /// The present device has no more readings.
    pub fn end_device(&mut self) -> Result<(), ApiError> {
        if self.steps.statistic.is_over_time() {
            self.hold(self.steps.now, None)?;
        }
        (self.held, self.devices_left) = (None, self.devices_left - 1);
        Ok(())
    }

    /// The steps, and whether there are more.
    pub fn finish(mut self) -> Result<(Vec<Point>, bool), ApiError> {
        self.close_before(Timestamp::MAX)?;
        Ok((self.closed, self.end < self.steps.end))
    }

    /// Spreads the held reading over the steps up to a time, at which the value is `next`.
    fn hold(&mut self, until: Timestamp, next: Option<f64>) -> Result<(), ApiError> {
        let Some((since, value)) = self.held.take() else { return Ok(()) };
        let is_linear = self.steps.interpolation == Interpolation::Linear && self.steps.bridges(since, until);
        let line = value.as_f64().zip(next).filter(|_| is_linear);
        let at = |time| line.map(|(first, last)| on_line((since, first), (until, last), time));
        let until = self.steps.gap_max.map_or(until, |gap| until.min(since.saturating_add(gap)));
        let mut from = since.max(self.steps.start);
        while from < until.min(self.end) {
            let (begin, end) = self.enter(from)?;
            let to = end.min(until).min(self.end);
            if self.steps.statistic != Statistic::AtStart {
                let mean = at(from).zip(at(to)).map(|(first, last)| json!(first.midpoint(last)));
                self.put(from, mean.as_ref().unwrap_or(&value), None, to.0.abs_diff(from.0))?;
            } else if from == begin {
                self.put(from, at(from).map(Json::from).as_ref().unwrap_or(&value), None, 0)?;
            }
            from = to;
        }
        Ok(())
    }

    fn put(&mut self, time: Timestamp, value: &Json, before: Option<&Json>, held_ns: u64) -> Result<(), ApiError> {
        let (begin, _) = self.enter(time)?;
        let cell = self.open.entry(begin).and_modify(|cell| self.bytes -= cell.bytes());
        let cell = cell.or_insert_with(|| Cell::new(self.steps.statistic));
        cell.add(time, value, before, held_ns)?;
        self.bytes += cell.bytes();
        if self.closed.len() + self.open.len() > self.count_max
            && let Some((begin, cell)) = self.open.pop_last()
        {
            (self.end, self.bytes) = (begin, self.bytes - cell.bytes());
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
            let (begin, cell) = first.remove_entry();
            self.bytes -= cell.bytes();
            let value = cell.value();
            self.bytes += POINT_BYTES + bytes_of(&value);
            self.gauge.reach(self.bytes)?;
            self.closed.push((begin, value));
        }
        Ok(())
    }
}
