//! Combines the values of many devices at several times, in one pass over a journal and with little memory.
//!
//! Only the current value of each device is held. A time is complete when no later record can have events before it, so a
//! first pass reads the journal's index. Values after the current time wait until it is complete.

use std::ops::ControlFlow;

use millpond_core::{
    batch::ColumnValues,
    block::Readings,
    exclusions::ExcludedRows,
    time::{Span, Timestamp},
};

use crate::{
    ApiError, Journal, QueryAggregate, Summaries,
    budget::Meter,
    series::{Classes, Numbers, Selection, Sought, TypePatterns, counts, each_block},
};

/// Maximum number of values that wait for their time.
const WAITING_MAX: usize = 1 << 18;
/// The memory of a device, with its name.
const DEVICE_BYTES: usize = 96;
const NOTHING: Total = Total { count: 0, sum: 0.0, min: f64::INFINITY, max: f64::NEG_INFINITY };
/// Stands for devices that are not selected.
const NO_ROW: u32 = u32::MAX;

/// Combines the devices of one journal; `None` when that would need too much memory, or summaries.
///
/// # Errors
/// When the journal cannot be read.
pub fn find(journal: &Journal, query: &TotalsQuery, types: Vec<TypePatterns>) -> Result<Option<Vec<Totals>>, ApiError> {
    let ((start, end), journal) = (span(query), &journal.snapshot()?);
    if !Summaries::of(&journal.reader, start, end)?.is_empty() {
        return Ok(None);
    }
    let mut groups = journal.reader.earliest_times(start, end).map_err(crate::unreadable)?;
    // For each group of records, the earliest time in it and in all later ones.
    let mut earliest = Timestamp::MAX;
    for (_, time) in groups.iter_mut().rev() {
        earliest = earliest.min(*time);
        *time = earliest;
    }
    let sought = Sought::new(query.selection.clone(), types);
    let mut sweep = Sweep::new(query, sought.classes());
    let mut gauge = query.meter.gauge();
    each_block(journal, &query.metric, true, (start, end), |seq, readings, left_out| {
        gauge.reach(sweep.bytes())?;
        let group = groups.get(groups.partition_point(|(last, _)| *last < seq));
        let Some((_, earliest)) = group else { return Ok(ControlFlow::Break(())) };
        sweep.complete(earliest.0);
        if sweep.is_full() {
            return Ok(ControlFlow::Break(()));
        }
        readings.map_or(Ok(()), |readings| sweep.add_readings(readings, left_out)).map(ControlFlow::Continue)
    })?;
    if sweep.is_full() {
        return Ok(None);
    }
    sweep.complete(i64::MAX);
    Ok(Some(sweep.rows))
}

/// The times of the values that count.
fn span(query: &TotalsQuery) -> (Timestamp, Timestamp) {
    let last = query.first.0.saturating_add(query.step.0.saturating_mul(query.count as i64 - 1));
    (query.first.saturating_sub(query.range), Timestamp(last))
}

/// Puts the totals of later times behind the first `count`.
pub fn join(mut earlier: Vec<Totals>, count: usize, later: Vec<Totals>) -> Vec<Totals> {
    let after = later.first().map_or(0, |row| row.at.len());
    for row in &mut earlier {
        row.at.resize(count + after, NOTHING);
    }
    for row in later {
        match earlier.iter_mut().find(|held| held.name == row.name) {
            Some(held) => held.at[count..].copy_from_slice(&row.at),
            None => earlier.push(Totals { name: row.name, at: [vec![NOTHING; count], row.at].concat() }),
        }
    }
    earlier.sort_by(|a, b| a.name.cmp(&b.name));
    earlier
}

/// The current value of a device.
#[derive(Clone, Copy)]
struct Current {
    row: u32,
    /// How many values there are in the range.
    count: u32,
    /// The time of the value, if it is the first or the last one.
    time: i64,
    value: f64,
}

struct Sweep<'a> {
    query: &'a TotalsQuery,
    classes: Classes<'a>,
    numbers: Numbers,
    devices: Vec<Current>,
    rows: Vec<Totals>,
    /// The number of the next time, and the time.
    next: usize,
    at: i64,
    /// Values that do not belong to the range before the next time: device, time, value.
    waiting: Vec<(u32, i64, f64)>,
}

impl<'a> Sweep<'a> {
    fn new(query: &'a TotalsQuery, classes: Classes<'a>) -> Sweep<'a> {
        let (numbers, at) = (Numbers::default(), query.first.0);
        Sweep { query, classes, numbers, devices: Vec::new(), rows: Vec::new(), next: 0, at, waiting: Vec::new() }
    }

    fn bytes(&self) -> usize {
        let totals = self.rows.len() * self.query.count * size_of::<Total>();
        totals + self.devices.len() * DEVICE_BYTES + size_of_val(&self.waiting[..])
    }

    fn is_full(&self) -> bool {
        self.waiting.len() > WAITING_MAX
    }

    fn add_readings(&mut self, readings: &Readings, left_out: &ExcludedRows) -> Result<(), ApiError> {
        match &readings.column.values {
            ColumnValues::F64(values) => self.add_rows(readings, left_out, |row| values[row]),
            ColumnValues::I64(values) => self.add_rows(readings, left_out, |row| values[row] as f64),
            ColumnValues::Bool(values) => self.add_rows(readings, left_out, |row| f64::from(u8::from(values[row]))),
            ColumnValues::Text(_) | ColumnValues::Bytes(_) => Ok(()),
        }
    }

    fn add_rows(
        &mut self,
        readings: &Readings,
        left_out: &ExcludedRows,
        number: impl Fn(usize) -> f64,
    ) -> Result<(), ApiError> {
        let is_plain = readings.is_plain() && left_out.is_empty();
        let mut numbers = std::mem::take(&mut self.numbers);
        let devices = numbers.of(readings, |name| Ok(self.add_device(name)))?;
        if is_plain && devices.len() == readings.times.len() {
            // A gateway mostly sends one reading of each device.
            let rows = devices.iter().zip(&readings.times).enumerate();
            self.add_values(rows.map(|(row, (device, time))| (*device, time.0, number(row))));
        } else {
            for (run, device) in readings.runs().zip(devices) {
                let rows = run.filter(|row| is_plain || counts(readings, left_out, *row));
                self.add_values(rows.map(|row| (*device, readings.times[row].0, number(row))));
            }
        }
        self.numbers = numbers;
        Ok(())
    }

    /// Adds (device, time, value).
    fn add_values(&mut self, values: impl Iterator<Item = (u32, i64, f64)>) {
        let (start, end) = span(self.query);
        let (at, aggregate, currents) = (self.at, self.query.aggregate, &mut self.devices[..]);
        for (device, time, value) in values {
            let current = &mut currents[device as usize];
            if current.row == NO_ROW || time < start.0 || time >= end.0 || value.is_nan() {
                continue;
            }
            if time < at { current.add(aggregate, time, value) } else { self.waiting.push((device, time, value)) }
        }
    }

    fn add_device(&mut self, name: &str) -> u32 {
        let series = self.classes.of(name);
        let row = series.map_or(NO_ROW, |series| {
            let known = self.rows.iter().position(|row| row.name == series);
            known.unwrap_or_else(|| {
                self.rows.push(Totals { name: series.to_owned(), at: vec![NOTHING; self.query.count] });
                self.rows.len() - 1
            }) as u32
        });
        self.devices.push(Current { row, count: 0, time: 0, value: 0.0 });
        self.devices.len() as u32 - 1
    }

    /// Computes the times up to `earliest`, before which no more events come.
    fn complete(&mut self, earliest: i64) {
        while self.next < self.query.count && self.at <= earliest {
            self.total();
            self.next += 1;
            self.at = self.at.saturating_add(self.query.step.0);
            let (at, aggregate, devices) = (self.at, self.query.aggregate, &mut self.devices);
            self.waiting.retain(|(device, time, value)| {
                let waits = *time >= at;
                if !waits {
                    devices[*device as usize].add(aggregate, *time, *value);
                }
                waits
            });
        }
    }

    fn total(&mut self) {
        let start = self.at.saturating_sub(self.query.range.0);
        let (aggregate, keeps) = (self.query.aggregate, self.query.aggregate == QueryAggregate::Last);
        // By row: the total, and what its sum has lost by rounding.
        let mut totals = vec![(NOTHING, 0.0); self.rows.len()];
        for device in &mut self.devices {
            if device.count == 0 || keeps && device.time < start {
                continue;
            }
            let value = match aggregate {
                QueryAggregate::Mean => device.value / f64::from(device.count),
                QueryAggregate::Count => f64::from(device.count),
                _ => device.value,
            };
            if !keeps {
                device.count = 0;
            }
            let (total, lost) = &mut totals[device.row as usize];
            // Knuth's TwoSum: the sum does not depend on the order of the devices.
            let sum = total.sum + value;
            let part = sum - total.sum;
            *lost += (total.sum - (sum - part)) + (value - part);
            (total.count, total.sum) = (total.count + 1, sum);
            if value < total.min {
                total.min = value;
            }
            if value > total.max {
                total.max = value;
            }
        }
        for (row, (total, lost)) in self.rows.iter_mut().zip(totals) {
            // The rounding error of an infinite sum is NaN.
            row.at[self.next] = Total { sum: total.sum + if total.sum.is_finite() { lost } else { 0.0 }, ..total };
        }
    }
}

impl Current {
    #[inline(always)]
    fn add(&mut self, aggregate: QueryAggregate, time: i64, value: f64) {
        let is_first = self.count == 0;
        let is_newest = is_first || time >= self.time;
        self.count += 1;
        match aggregate {
            _ if is_first => (self.time, self.value) = (time, value),
            QueryAggregate::Last if is_newest => (self.time, self.value) = (time, value),
            QueryAggregate::First if time < self.time => (self.time, self.value) = (time, value),
            QueryAggregate::Sum | QueryAggregate::Mean => self.value += value,
            QueryAggregate::Min => self.value = self.value.min(value),
            QueryAggregate::Max => self.value = self.value.max(value),
            QueryAggregate::Count | QueryAggregate::First | QueryAggregate::Last => {}
        }
    }
}

/// Combines devices at several times: for each device a value of the range before the time, then the totals of these.
#[derive(Clone, Debug, PartialEq)]
pub struct TotalsQuery {
    /// By type or all together.
    pub selection: Selection,
    pub tenant: Option<String>,
    pub metric: String,
    pub first: Timestamp,
    pub step: Span,
    pub count: usize,
    /// The range includes its start and excludes the time itself.
    pub range: Span,
    /// `Last`, or any other if `range` is as long as `step`.
    pub aggregate: QueryAggregate,
    pub meter: Meter,
}

/// The totals of a series of devices, by time.
#[derive(Clone, Debug, PartialEq)]
pub struct Totals {
    /// As in [`Series`].
    pub name: String,
    pub at: Vec<Total>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Total {
    /// The devices with a value. Without any, the other fields have no meaning.
    pub count: u32,
    pub sum: f64,
    pub min: f64,
    pub max: f64,
}
