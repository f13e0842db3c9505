//! Aggregates one metric over many devices, in one pass over a journal.
//!
//! A node asks its peers with an ordinary [`Query`], whose field `many` is a [`Sought`] as JSON. Nodes that do not know
//! this field find no device, and respond with steps instead of [`Rows`].

use std::{
    collections::BTreeMap,
    ops::{ControlFlow, Range},
};

use millpond_core::{
    batch::ColumnValues,
    block::{MetricReader, Readings},
    exclusions::ExcludedRows,
    ids::Seq,
    map::{FixedMap, FixedSet},
    record::RecordKind,
    schema::Pattern,
    time::Timestamp,
    value::Quality,
};
use serde::{Deserialize, Serialize};

use crate::{
    ApiError, Journal, PartialResult, Query, QueryAggregate, Step, Summaries, budget::Gauge, exclusions, step_length,
};

/// What a peer needs to know of a query over many devices, in addition to [`Query`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Sought {
    selection: Selection,
    types: Vec<TypePatterns>,
    series_max: usize,
    values_max: usize,
}

/// Values by series and step, before the result is formatted.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Rows {
    aggregate: QueryAggregate,
    rows: Vec<Row>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Row {
    name: String,
    /// By step.
    cells: Vec<Cell>,
    /// Steps from this one on were omitted, because there are more than the limit.
    cut: Option<i64>,
}

/// The values of one step.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(from = "SentCell", into = "SentCell")]
struct Cell {
    /// Counted from the epoch.
    step: i64,
    /// The time of a first or last value; otherwise the number of values.
    count_or_time: i64,
    value: f64,
    /// What a sum lost by rounding.
    lost: f64,
}

/// Peers get the fields without their names.
type SentCell = (i64, i64, f64, f64);

impl From<SentCell> for Cell {
    fn from((step, count_or_time, value, lost): SentCell) -> Cell {
        Cell { step, count_or_time, value, lost }
    }
}

impl From<Cell> for SentCell {
    fn from(cell: Cell) -> SentCell {
        (cell.step, cell.count_or_time, cell.value, cell.lost)
    }
}

/// The query that a peer gets.
pub fn question(asked: &SeriesQuery, types: Vec<TypePatterns>) -> Query {
    let SeriesQuery { selection, query, series_max, values_max } = asked.clone();
    let sought = Sought { selection, types, series_max, values_max };
    let text = serde_json::to_string(&sought).unwrap_or_default();
    Query { many: Some(text), ..query }
}

/// The devices of a query over many; `None` when it is about one device.
pub fn sought(query: &Query) -> Option<Sought> {
    serde_json::from_str(query.many.as_ref()?).ok()
}

/// Queries parts of journals, each of another origin.
///
/// # Errors
/// When the query has no aggregate, when it finds more than its limits allow, or when a journal cannot be read.
pub fn find(journals: &[Journal], query: &Query, sought: &Sought) -> Result<PartialResult, ApiError> {
    let aggregate = query.aggregate.ok_or_else(|| ApiError::Invalid("several devices need an `aggregate`".into()))?;
    let mut scan = Scan::new(query, sought, aggregate);
    for journal in journals {
        scan.read(&journal.snapshot()?)?;
    }
    Ok(PartialResult::Rows(Rows { aggregate, rows: scan.rows }))
}

impl Cell {
    fn of(aggregate: QueryAggregate, step: i64, time: i64, value: f64) -> Cell {
        let is_timed = matches!(aggregate, QueryAggregate::First | QueryAggregate::Last);
        Cell { step, count_or_time: if is_timed { time } else { 1 }, value, lost: 0.0 }
    }

    /// The same from a step of a single device.
    fn of_step(aggregate: QueryAggregate, number: i64, step: &Step) -> Cell {
        let (count_or_time, value) = match aggregate {
            QueryAggregate::Count | QueryAggregate::Sum | QueryAggregate::Mean => (step.count as i64, step.sum),
            QueryAggregate::Min => (step.count as i64, step.min),
            QueryAggregate::Max => (step.count as i64, step.max),
            QueryAggregate::First => step.first,
            QueryAggregate::Last => step.last,
        };
        Cell { step: number, count_or_time, value, lost: 0.0 }
    }

    /// Adds later values of the same step.
    #[inline(always)]
    fn merge(&mut self, aggregate: QueryAggregate, more: Cell) {
        match aggregate {
            QueryAggregate::Count => {}
            QueryAggregate::Sum | QueryAggregate::Mean => {
                // Knuth's TwoSum: the sum of many values does not depend on their order.
                let sum = self.value + more.value;
                let part = sum - self.value;
                self.lost += more.lost + ((self.value - (sum - part)) + (more.value - part));
                self.value = sum;
            }
            QueryAggregate::Min => self.value = self.value.min(more.value),
            QueryAggregate::Max => self.value = self.value.max(more.value),
            QueryAggregate::First if more.count_or_time >= self.count_or_time => return,
            QueryAggregate::Last if more.count_or_time < self.count_or_time => return,
            QueryAggregate::First | QueryAggregate::Last => return *self = more,
        }
        self.count_or_time += more.count_or_time;
    }

    fn value(&self, aggregate: QueryAggregate) -> f64 {
        // The rounding error of an infinite sum is NaN.
        let sum = if self.value.is_finite() { self.value + self.lost } else { self.value };
        match aggregate {
            QueryAggregate::Count => self.count_or_time as f64,
            QueryAggregate::Sum => sum,
            QueryAggregate::Mean => sum / self.count_or_time as f64,
            _ => self.value,
        }
    }
}

impl Row {
    /// Adds a value or several. Returns the number of new steps. Most values belong to the last step or start a new one.
    #[inline(always)]
    fn add(&mut self, aggregate: QueryAggregate, cell: Cell, steps_max: usize) -> usize {
        let steps = self.cells.len();
        match self.cells.last_mut() {
            Some(last) if last.step == cell.step => last.merge(aggregate, cell),
            Some(last) if last.step > cell.step => return self.insert(aggregate, cell, steps_max),
            _ if self.cut.is_some_and(|cut| cell.step >= cut) => {}
            _ if steps >= steps_max => self.cut = Some(cell.step),
            _ => {
                self.cells.push(cell);
                return 1;
            }
        }
        0
    }

    fn insert(&mut self, aggregate: QueryAggregate, cell: Cell, steps_max: usize) -> usize {
        // Devices send at different times, so values of two steps alternate around the start of a step.
        if let [.., before, _] = self.cells.as_mut_slice()
            && before.step == cell.step
        {
            before.merge(aggregate, cell);
            return 0;
        }
        match self.cells.binary_search_by_key(&cell.step, |cell| cell.step) {
            Ok(at) => {
                self.cells[at].merge(aggregate, cell);
                return 0;
            }
            Err(at) => self.cells.insert(at, cell),
        }
        if self.cells.len() <= steps_max {
            return 1;
        }
        self.cut = self.cells.pop().map(|cell| cell.step);
        0
    }
}

impl Rows {
    pub fn new(aggregate: QueryAggregate) -> Rows {
        Rows { aggregate, rows: Vec::new() }
    }

    pub fn bytes(&self) -> usize {
        self.rows.iter().map(|row| ROW_BYTES + row.cells.len() * CELL_BYTES).sum()
    }

    pub fn merge(&mut self, more: Rows) {
        let places: FixedMap<String, usize> =
            self.rows.iter().enumerate().map(|(at, row)| (row.name.clone(), at)).collect();
        for row in more.rows {
            let Some(&at) = places.get(&row.name) else {
                self.rows.push(row);
                continue;
            };
            let held = &mut self.rows[at];
            let is_later = match (held.cells.last(), row.cells.first()) {
                (Some(last), Some(first)) => last.step < first.step && held.cut.is_none(),
                _ => false,
            };
            if is_later {
                held.cells.extend_from_slice(&row.cells);
            } else {
                for cell in &row.cells {
                    held.add(self.aggregate, *cell, usize::MAX);
                }
            }
            if let Some(cut) = row.cut {
                let cut = held.cut.map_or(cut, |held| held.min(cut));
                held.cut = Some(cut);
                held.cells.truncate(held.cells.partition_point(|cell| cell.step < cut));
            }
        }
    }

    /// Adds the steps of a single device.
    pub fn add_steps(&mut self, name: &str, steps: &BTreeMap<i64, Step>) {
        let cells = steps.iter().map(|(number, step)| Cell::of_step(self.aggregate, *number, step)).collect();
        let rows = vec![Row { name: name.to_owned(), cells, cut: None }];
        self.merge(Rows { aggregate: self.aggregate, rows });
    }

    /// The result, by name.
    ///
    /// # Errors
    /// When there are more series than the limit.
    pub fn answer(mut self, query: &Query, series_max: usize) -> Result<Vec<Series>, ApiError> {
        if self.rows.len() > series_max {
            return Err(too_many(series_max));
        }
        self.rows.retain(|row| !row.cells.is_empty());
        self.rows.sort_by(|a, b| a.name.cmp(&b.name));
        let length = step_length(query);
        let point = |cell: &Cell| (cell.step.saturating_mul(length).max(query.start.0), cell.value(self.aggregate));
        let series = |row: Row| {
            let truncated = row.cut.is_some() || row.cells.len() > query.limit;
            Series { points: row.cells.iter().take(query.limit).map(point).collect(), name: row.name, truncated }
        };
        Ok(self.rows.into_iter().map(series).collect())
    }
}

fn too_many(series_max: usize) -> ApiError {
    ApiError::Invalid(format!(
        "more than {series_max} series match: combine devices with by=type or by=none, or select fewer with `device_id` or `type`"
    ))
}

impl Sought {
    pub fn new(selection: Selection, types: Vec<TypePatterns>) -> Sought {
        Sought { selection, types, series_max: usize::MAX, values_max: usize::MAX }
    }

    /// Finds the series of devices.
    pub fn classes(&self) -> Classes<'_> {
        let (patterns, names) = self.selection.devices.iter().partition::<Vec<&String>, _>(|name| name.contains('*'));
        Classes {
            by: self.selection.by,
            // A name can contain a star itself.
            names: names.iter().chain(&patterns).map(|name| name.as_str()).collect(),
            patterns: patterns.iter().map(|pattern| Pattern::new(pattern)).collect(),
            device_type: self.selection.device_type.as_deref(),
            types: DeviceTypes::new(&self.types),
        }
    }
}

/// Which device belongs to which series.
pub struct Classes<'a> {
    by: By,
    names: FixedSet<&'a str>,
    patterns: Vec<Pattern>,
    device_type: Option<&'a str>,
    types: DeviceTypes,
}

impl<'a> Classes<'a> {
    /// The name of the device's series; `None` when the device is not selected.
    pub fn of<'d>(&'d self, device: &'d str) -> Option<&'d str> {
        let is_named = self.names.is_empty()
            || self.names.contains(device)
            || self.patterns.iter().any(|pattern| pattern.matches(device));
        let needs_type = self.device_type.is_some() || self.by == By::Type;
        let device_type = if is_named && needs_type { self.types.of(device) } else { None };
        if !is_named || self.device_type.is_some_and(|wanted| device_type != Some(wanted)) {
            return None;
        }
        Some(match self.by {
            By::None => "",
            By::Type => device_type.unwrap_or_default(),
            By::Device => device,
        })
    }

    fn is_all(&self) -> bool {
        self.by == By::None && (self.names.is_empty() || self.names.contains("*")) && self.device_type.is_none()
    }
}

/// Memory for at most this number of steps is reserved for a new series.
const STEPS_RESERVED: usize = 16;
/// The memory of a series without its steps, and that of a step with spare capacity.
const ROW_BYTES: usize = 256;
const CELL_BYTES: usize = 40;
/// Stands for devices that are not selected.
const NO_ROW: u32 = u32::MAX;

/// A number for each device, that of its series for example.
#[derive(Default)]
pub struct Numbers {
    known: FixedMap<Box<str>, u32>,
    /// By [table](Readings::table) of this generation: the numbers of its devices, in their order.
    of_tables: Vec<Vec<u32>>,
    generation: u64,
}

impl Numbers {
    /// The numbers of a block's devices, in their order. `meet` gives the number of a new device.
    pub fn of(
        &mut self,
        readings: &Readings,
        mut meet: impl FnMut(&str) -> Result<u32, ApiError>,
    ) -> Result<&[u32], ApiError> {
        let (generation, table) = readings.table();
        if std::mem::replace(&mut self.generation, generation) != generation {
            self.forget_tables();
        }
        self.of_tables.resize_with(self.of_tables.len().max(table + 1), Vec::new);
        if self.of_tables[table].is_empty() {
            let mut numbers = Vec::new();
            for device in readings.devices() {
                let number = match self.known.get(device) {
                    Some(number) => *number,
                    None => {
                        let number = meet(device)?;
                        self.known.insert(device.into(), number);
                        number
                    }
                };
                numbers.push(number);
            }
            self.of_tables[table] = numbers;
        }
        Ok(&self.of_tables[table])
    }

    /// Call it before blocks are read with another reader.
    pub fn forget_tables(&mut self) {
        self.of_tables.clear();
    }
}

/// Calls `see` for the readings of one metric that may be in a range, block by block, until it breaks or fails. `None`
/// stands for a block without this metric. Names of devices are only there if `are_named`, or if events of the block
/// count in other journals.
pub fn each_block(
    journal: &Journal,
    metric: &str,
    are_named: bool,
    (start, end): (Timestamp, Timestamp),
    mut see: impl FnMut(Seq, Option<&Readings>, &ExcludedRows) -> Result<ControlFlow<()>, ApiError>,
) -> Result<(), ApiError> {
    let exclusions = exclusions(&journal.reader)?;
    let (mut reader, mut failed) = (MetricReader::default(), None);
    let scanned = journal.reader.scan_events(start, end, None, |record| {
        if record.kind != RecordKind::Events || journal.without.contains(record.seq.0) {
            return ControlFlow::Continue(());
        }
        let seen = match reader.read(record.payload, metric, are_named || exclusions.has(record.seq.0)) {
            Ok(readings) => {
                let excluded = readings.map(|readings| exclusions.rows_of_metric(record.seq.0, readings));
                see(record.seq, readings, &excluded.unwrap_or_default())
            }
            Err(error) => Err(ApiError::Failed(format!("record {} is damaged (MP0402): {error}", record.seq.0))),
        };
        seen.unwrap_or_else(|error| {
            failed = Some(error);
            ControlFlow::Break(())
        })
    });
    scanned.map_err(crate::unreadable)?;
    failed.map_or(Ok(()), Err)
}

/// Whether a row has a good value that counts in this journal.
pub fn counts(readings: &Readings, excluded: &ExcludedRows, row: usize) -> bool {
    readings.column.is_present(row) && readings.quality_of(row) != Quality::Bad && !excluded.has(row)
}

struct Scan<'a> {
    query: &'a Query,
    aggregate: QueryAggregate,
    classes: Classes<'a>,
    series_max: usize,
    values_max: usize,
    values: usize,
    gauge: Gauge,
    rows: Vec<Row>,
    row_of_series: FixedMap<String, u32>,
    /// The row of each device.
    rows_of_devices: Numbers,
    /// The step of the last value: start, end, number.
    step: (i64, i64, i64),
}

impl<'a> Scan<'a> {
    fn new(query: &'a Query, sought: &'a Sought, aggregate: QueryAggregate) -> Scan<'a> {
        Scan {
            query,
            aggregate,
            classes: sought.classes(),
            series_max: sought.series_max,
            values_max: sought.values_max,
            values: 0,
            gauge: query.meter.gauge(),
            rows: Vec::new(),
            row_of_series: FixedMap::default(),
            rows_of_devices: Numbers::default(),
            step: (0, 0, 0),
        }
    }

    fn read(&mut self, journal: &Journal) -> Result<(), ApiError> {
        let summaries = Summaries::of(&journal.reader, self.query.start, self.query.end)?;
        self.rows_of_devices.forget_tables();
        let (metric, are_named) = (self.query.metric.clone(), !self.classes.is_all());
        each_block(journal, &metric, are_named, (self.query.start, self.query.end), |_, readings, left_out| {
            readings.map_or(Ok(()), |readings| self.add_readings(readings, left_out)).map(ControlFlow::Continue)
        })?;
        self.add_summaries(&summaries)
    }

    fn add_summaries(&mut self, summaries: &Summaries<'_>) -> Result<(), ApiError> {
        let (query, mut last) = (self.query, (String::new(), Ok(NO_ROW)));
        summaries.each(query, &mut |device, time, step| {
            if last.0 != device && last.1.is_ok() {
                last = (device.to_owned(), self.row(device));
            }
            if let Ok(row) = last.1
                && row != NO_ROW
            {
                let cell = Cell::of_step(self.aggregate, self.step_of(time), &step);
                self.values += self.rows[row as usize].add(self.aggregate, cell, query.limit.saturating_add(1));
                last.1 = self.check_size().map(|()| row);
            }
        })?;
        last.1.map(drop)
    }

    fn add_readings(&mut self, readings: &Readings, left_out: &ExcludedRows) -> Result<(), ApiError> {
        match &readings.column.values {
            ColumnValues::F64(values) => self.add(readings, left_out, |row| values[row]),
            ColumnValues::I64(values) => self.add(readings, left_out, |row| values[row] as f64),
            ColumnValues::Bool(values) => self.add(readings, left_out, |row| f64::from(u8::from(values[row]))),
            ColumnValues::Text(_) | ColumnValues::Bytes(_) => Ok(()),
        }
    }

    fn add(
        &mut self,
        readings: &Readings,
        left_out: &ExcludedRows,
        number: impl Fn(usize) -> f64,
    ) -> Result<(), ApiError> {
        // Most blocks have only good readings, and a value in each row.
        let is_plain = readings.is_plain() && left_out.is_empty();
        if self.classes.is_all() && is_plain {
            let row = self.all()?;
            self.add_rows(row, readings, 0..readings.times.len(), |_| true, &number);
        } else {
            let mut rows = std::mem::take(&mut self.rows_of_devices);
            let is_of_all = self.classes.is_all().then(|| self.all()).transpose()?;
            let known = if is_of_all.is_some() { &[][..] } else { rows.of(readings, |device| self.row(device))? };
            for (place, run) in readings.runs().enumerate() {
                let row = is_of_all.unwrap_or_else(|| known[place]);
                if row == NO_ROW {
                    continue;
                }
                if is_plain {
                    self.add_rows(row, readings, run, |_| true, &number);
                } else {
                    self.add_rows(row, readings, run, |row| counts(readings, left_out, row), &number);
                }
            }
            self.rows_of_devices = rows;
        }
        self.check_size()
    }

    fn check_size(&mut self) -> Result<(), ApiError> {
        if self.values > self.values_max {
            return Err(ApiError::Invalid(
                "the query would return too many values: use a longer step, a shorter range or fewer devices".into(),
            ));
        }
        Ok(self.gauge.reach(self.rows.len() * ROW_BYTES + self.values * CELL_BYTES)?)
    }

    #[inline(always)]
    fn add_rows(
        &mut self,
        to: u32,
        readings: &Readings,
        rows: Range<usize>,
        counts: impl Fn(usize) -> bool,
        number: &impl Fn(usize) -> f64,
    ) {
        let (start, end) = (self.query.start, self.query.end);
        // One more step than the limit shows that there are more.
        let steps_max = self.query.limit.saturating_add(1);
        let aggregate = self.aggregate;
        let mut wanted = rows.map(|row| (row, readings.times[row], number(row))).filter_map(|(row, time, value)| {
            (time >= start && time < end && !value.is_nan() && counts(row)).then_some((time, value))
        });
        let mut next = wanted.next();
        // Consecutive values of one step are combined before their row is looked up.
        while let Some((time, value)) = next.take() {
            let mut cell = Cell::of(aggregate, self.step_of(time), time.0, value);
            let step = self.step.0..self.step.1;
            for (time, value) in wanted.by_ref() {
                if !step.contains(&time.0) {
                    next = Some((time, value));
                    break;
                }
                cell.merge(aggregate, Cell::of(aggregate, cell.step, time.0, value));
            }
            self.values += self.rows[to as usize].add(aggregate, cell, steps_max);
        }
    }

    /// The number of the step that contains a time. Without steps, the whole range has the number of the step in which
    /// it begins.
    #[inline(always)]
    fn step_of(&mut self, time: Timestamp) -> i64 {
        let (start, end, number) = self.step;
        if (start..end).contains(&time.0) {
            return number;
        }
        let length = step_length(self.query);
        if self.query.step.is_none() {
            self.step = (self.query.start.0, self.query.end.0, self.query.start.0.div_euclid(length));
        } else {
            let number = time.0.saturating_sub(self.query.step_delay()).div_euclid(length);
            let start = number.saturating_mul(length).saturating_add(self.query.step_delay());
            self.step = (start, start.saturating_add(length), number);
        }
        self.step.2
    }

    /// The only row of a query over all devices.
    fn all(&mut self) -> Result<u32, ApiError> {
        if self.rows.is_empty() { self.row_of("") } else { Ok(0) }
    }

    /// The row of a device that has not been seen before.
    fn row(&mut self, device: &str) -> Result<u32, ApiError> {
        match self.classes.of(device).map(str::to_owned) {
            Some(series) => self.row_of(&series),
            None => Ok(NO_ROW),
        }
    }

    fn row_of(&mut self, series: &str) -> Result<u32, ApiError> {
        if let Some(row) = self.row_of_series.get(series) {
            return Ok(*row);
        }
        if self.rows.len() >= self.series_max {
            return Err(too_many(self.series_max));
        }
        let row = self.rows.len() as u32;
        let length = step_length(self.query);
        let steps = usize::try_from(self.query.end.since(self.query.start).0 / length).unwrap_or(0);
        let cells = Vec::with_capacity(steps.saturating_add(2).min(STEPS_RESERVED));
        self.rows.push(Row { name: series.to_owned(), cells, cut: None });
        self.row_of_series.insert(series.to_owned(), row);
        Ok(row)
    }
}

/// The devices of a query, and which of them form a series together.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Selection {
    /// Names, or patterns with `*`. Empty: all devices.
    pub devices: Vec<String>,
    pub device_type: Option<String>,
    pub by: By,
}

/// Which devices form a series.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum By {
    /// All selected devices.
    #[default]
    None,
    /// Those of the same type.
    Type,
    /// Each one.
    Device,
}

/// A range of one metric of many devices.
#[derive(Clone, Debug, PartialEq)]
pub struct SeriesQuery {
    pub selection: Selection,
    /// Metric, range, aggregate and step. `limit` is the maximum number of steps of a series, and `device_id` is unused.
    pub query: Query,
    /// With more series or values than these, the query fails.
    pub series_max: usize,
    pub values_max: usize,
}

/// The aggregated values of some devices.
#[derive(Clone, Debug, PartialEq)]
pub struct Series {
    /// The device or the type; empty for devices without a type, and for all devices.
    pub name: String,
    /// (start of the step in ns, value), in order of time.
    pub points: Vec<(i64, f64)>,
    /// There are more steps than the limit.
    pub truncated: bool,
}

/// A device type: its name, and the patterns of its devices' names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TypePatterns {
    pub name: String,
    pub devices: Vec<String>,
}

/// Finds the types of devices.
#[derive(Debug)]
pub struct DeviceTypes(Vec<(String, Vec<Pattern>)>);

impl DeviceTypes {
    pub fn new(types: &[TypePatterns]) -> DeviceTypes {
        let patterns = |of: &TypePatterns| of.devices.iter().map(|pattern| Pattern::new(pattern)).collect();
        DeviceTypes(types.iter().map(|of| (of.name.clone(), patterns(of))).collect())
    }

    /// The first type with a pattern that matches.
    pub fn of(&self, device: &str) -> Option<&str> {
        let is_of = |patterns: &[Pattern]| patterns.iter().any(|pattern| pattern.matches(device));
        self.0.iter().find(|(_, patterns)| is_of(patterns)).map(|(name, _)| name.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn late_values_are_put_in_order_and_the_first_steps_are_kept() {
        let mut row = Row { name: String::new(), cells: Vec::new(), cut: None };
        for step in [5, 7, 3, 5, 9, 1, 8] {
            row.add(QueryAggregate::Sum, Cell::of(QueryAggregate::Sum, step, 0, 1.0), 3);
        }
        let steps: Vec<_> = row.cells.iter().map(|cell| (cell.step, cell.value)).collect();
        assert_eq!((steps, row.cut), (vec![(1, 1.0), (3, 1.0), (5, 2.0)], Some(7)));
    }

    #[test]
    fn a_sum_does_not_depend_on_the_order_of_its_values() {
        let sum = |values: &[f64]| {
            let cells = values.iter().map(|value| Cell::of(QueryAggregate::Sum, 0, 0, *value));
            let sum = cells.reduce(|mut sum, cell| {
                sum.merge(QueryAggregate::Sum, cell);
                sum
            });
            sum.expect("values").value(QueryAggregate::Sum)
        };
        assert_eq!((sum(&[1e16, 1.0, -1e16]), sum(&[1e16, -1e16, 1.0])), (1.0, 1.0));
        assert_eq!(sum(&[f64::INFINITY, 1.0]), f64::INFINITY);
    }

    #[test]
    fn peers_get_a_cell_as_a_list() {
        let bytes = b"\x94\x07\x01\xcb\x40\x04\0\0\0\0\0\0\xcb\0\0\0\0\0\0\0\0";
        assert_eq!(millpond_core::record::encode(&Cell::of(QueryAggregate::Sum, 7, 0, 2.5)), bytes);
    }
}
