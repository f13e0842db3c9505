//! Batches: events that are sent and stored together, in columns.
//!
//! A batch contains rows of one [`Shape`]: the same metrics in the same order. Consecutive rows of one device form a
//! *run*. A device may have several runs until [`Batch::grouped`] joins them. Columns may have gaps, so a shape is the
//! union of the metrics of its rows.

use std::{hash::BuildHasher, ops::Range, sync::Arc};

use foldhash::quality::FixedState;

use crate::{
    map::{FixedMap, FixedSet},
    marks::Marks,
    time::Timestamp,
    value::{Quality, Value, ValueType},
};

mod builder;
mod order;
mod refs;
pub use builder::BatchBuilder;
pub use order::unite_interleaved;
pub use refs::DeviceRefs;

/// The time of an event without a time from its device, until the node replaces it by the time of receipt.
pub const UNTIMED: Timestamp = Timestamp::MIN;

/// Name, type and unit of one column.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Metric {
    pub name: Box<str>,
    pub value_type: ValueType,
    /// Such as `Cel`, `bar`, `mm/s`; empty when unknown.
    pub unit: Box<str>,
}

/// The columns of a batch. Two shapes with the same metrics in the same order have the same fingerprint.
#[derive(Debug, PartialEq, Eq)]
pub struct Shape {
    /// It is first, so that comparisons begin with it.
    fingerprint: u64,
    metrics: Box<[Metric]>,
}

impl Shape {
    pub fn new(metrics: Vec<Metric>) -> Shape {
        let fingerprint = FixedState::with_seed(0).hash_one(&metrics);
        Shape { metrics: metrics.into(), fingerprint }
    }

    pub fn metrics(&self) -> &[Metric] {
        &self.metrics
    }

    /// A hash of the metrics, which is the same in every process of this version. Use it for caches in memory, not in
    /// files.
    pub fn fingerprint(&self) -> u64 {
        self.fingerprint
    }

    pub fn position(&self, metric: &str) -> Option<usize> {
        self.metrics.iter().position(|m| &*m.name == metric)
    }
}

/// Consecutive rows of one device.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Run {
    /// The device's name, as a range of bytes in the batch's `names`.
    name: (u32, u32),
    /// First row and the row after the last.
    pub start: u32,
    pub end: u32,
}

impl Run {
    pub fn rows(&self) -> Range<usize> {
        self.start as usize..self.end as usize
    }
}

/// The shard's reference to the device of a run. A batch is accompanied by one for each of its runs, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeviceRef {
    /// The shard's number for the device: dense, from 0.
    pub index: u32,
    /// Position of the device's type in the list of types; [`DeviceRef::UNTYPED`] when it has none.
    pub device_type: u32,
}

impl DeviceRef {
    pub const UNTYPED: u32 = u32::MAX;
    /// Stands for a device that was rejected, together with all its rows.
    pub const UNKNOWN: DeviceRef = DeviceRef { index: u32::MAX, device_type: DeviceRef::UNTYPED };
}

/// Variable-length values, one after another.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Arena {
    pub bytes: Vec<u8>,
    /// End of each value in `bytes`; a value starts where the one before it ends.
    pub ends: Vec<u32>,
}

impl Arena {
    pub fn push(&mut self, value: &[u8]) {
        self.bytes.extend_from_slice(value);
        self.ends.push(self.bytes.len() as u32);
    }

    pub fn value(&self, row: usize) -> &[u8] {
        let start = if row == 0 { 0 } else { self.ends[row - 1] as usize };
        &self.bytes[start..self.ends[row] as usize]
    }
}

#[derive(Clone, Debug, PartialEq)]
pub enum ColumnValues {
    F64(Vec<f64>),
    I64(Vec<i64>),
    Bool(Vec<bool>),
    /// UTF-8. The code that fills it must ensure that.
    Text(Arena),
    Bytes(Arena),
}

impl ColumnValues {
    pub fn of_type(value_type: ValueType) -> ColumnValues {
        match value_type {
            ValueType::F64 => ColumnValues::F64(Vec::new()),
            ValueType::I64 => ColumnValues::I64(Vec::new()),
            ValueType::Bool => ColumnValues::Bool(Vec::new()),
            ValueType::Text => ColumnValues::Text(Arena::default()),
            ValueType::Bytes => ColumnValues::Bytes(Arena::default()),
        }
    }

    pub fn len(&self) -> usize {
        match self {
            ColumnValues::F64(v) => v.len(),
            ColumnValues::I64(v) => v.len(),
            ColumnValues::Bool(v) => v.len(),
            ColumnValues::Text(v) | ColumnValues::Bytes(v) => v.ends.len(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Appends a value of this column's type, or the type's zero for a gap.
    ///
    /// # Panics
    /// When the value has another type.
    pub fn push(&mut self, value: Option<Value<'_>>) {
        match (self, value) {
            (ColumnValues::F64(v), Some(Value::F64(x))) => v.push(x),
            (ColumnValues::I64(v), Some(Value::I64(x))) => v.push(x),
            (ColumnValues::Bool(v), Some(Value::Bool(x))) => v.push(x),
            (ColumnValues::Text(v), Some(Value::Text(x))) => v.push(x.as_bytes()),
            (ColumnValues::Bytes(v), Some(Value::Bytes(x))) => v.push(x),
            (ColumnValues::F64(v), None) => v.push(0.0),
            (ColumnValues::I64(v), None) => v.push(0),
            (ColumnValues::Bool(v), None) => v.push(false),
            (ColumnValues::Text(v) | ColumnValues::Bytes(v), None) => v.push(b""),
            (column, Some(value)) => {
                panic!("a value of type {} in a column of {}", value.value_type().name(), column.type_name())
            }
        }
    }

    fn truncate(&mut self, rows: usize) {
        match self {
            ColumnValues::F64(v) => v.truncate(rows),
            ColumnValues::I64(v) => v.truncate(rows),
            ColumnValues::Bool(v) => v.truncate(rows),
            ColumnValues::Text(v) | ColumnValues::Bytes(v) => {
                v.ends.truncate(rows);
                v.bytes.truncate(v.ends.last().map_or(0, |end| *end as usize));
            }
        }
    }

    fn type_name(&self) -> &'static str {
        match self {
            ColumnValues::F64(_) => "f64",
            ColumnValues::I64(_) => "i64",
            ColumnValues::Bool(_) => "bool",
            ColumnValues::Text(_) => "text",
            ColumnValues::Bytes(_) => "bytes",
        }
    }
}

/// One metric of all rows. `values` has a slot for every row, also for gaps.
#[derive(Clone, Debug, PartialEq)]
pub struct Column {
    pub values: ColumnValues,
    /// Marks the rows that have a value; `None` when all do.
    pub present: Option<Vec<bool>>,
}

impl Column {
    pub fn push(&mut self, value: Option<Value<'_>>) {
        let row = self.values.len();
        self.values.push(value);
        if value.is_none() && self.present.is_none() {
            self.present = Some(vec![true; row]);
        }
        if let Some(present) = &mut self.present {
            present.push(value.is_some());
        }
    }

    pub fn is_present(&self, row: usize) -> bool {
        self.present.as_ref().is_none_or(|present| present[row])
    }

    pub fn value(&self, row: usize) -> Option<Value<'_>> {
        if !self.is_present(row) {
            return None;
        }
        Some(match &self.values {
            ColumnValues::F64(v) => Value::F64(v[row]),
            ColumnValues::I64(v) => Value::I64(v[row]),
            ColumnValues::Bool(v) => Value::Bool(v[row]),
            ColumnValues::Text(v) => Value::Text(std::str::from_utf8(v.value(row)).unwrap_or_default()),
            ColumnValues::Bytes(v) => Value::Bytes(v.value(row)),
        })
    }
}

impl Column {
    fn gather(&self, ranges: &[Range<usize>]) -> Column {
        let arena = |arena: &Arena| {
            let mut gathered = Arena { bytes: Vec::with_capacity(arena.bytes.len()), ends: Vec::new() };
            ranges.iter().flat_map(Clone::clone).for_each(|row| gathered.push(arena.value(row)));
            gathered
        };
        let values = match &self.values {
            ColumnValues::F64(values) => ColumnValues::F64(gather(values, ranges)),
            ColumnValues::I64(values) => ColumnValues::I64(gather(values, ranges)),
            ColumnValues::Bool(values) => ColumnValues::Bool(gather(values, ranges)),
            ColumnValues::Text(values) => ColumnValues::Text(arena(values)),
            ColumnValues::Bytes(values) => ColumnValues::Bytes(arena(values)),
        };
        Column { values, present: self.present.as_ref().map(|present| gather(present, ranges)) }
    }

    fn extend(&mut self, more: &Column) {
        let (before, rows) = (self.values.len(), more.values.len());
        match (&mut self.values, &more.values) {
            (ColumnValues::F64(to), ColumnValues::F64(more)) => to.extend_from_slice(more),
            (ColumnValues::I64(to), ColumnValues::I64(more)) => to.extend_from_slice(more),
            (ColumnValues::Bool(to), ColumnValues::Bool(more)) => to.extend_from_slice(more),
            (ColumnValues::Text(to), ColumnValues::Text(more))
            | (ColumnValues::Bytes(to), ColumnValues::Bytes(more)) => {
                let base = to.bytes.len() as u32;
                to.bytes.extend_from_slice(&more.bytes);
                to.ends.extend(more.ends.iter().map(|end| base + end));
            }
            (to, more) => panic!("cannot append a column of {} to one of {}", more.type_name(), to.type_name()),
        }
        if self.present.is_some() || more.present.is_some() {
            let present = self.present.get_or_insert_with(|| vec![true; before]);
            match &more.present {
                Some(more) => present.extend_from_slice(more),
                None => present.resize(before + rows, true),
            }
        }
    }
}

/// Events of one shape. All vectors that are not empty have one slot per row.
#[derive(Clone, Debug)]
pub struct Batch {
    pub shape: Arc<Shape>,
    names: String,
    runs: Vec<Run>,
    /// Event time of each row.
    pub times: Vec<Timestamp>,
    /// The device's own sequence number of each row; empty when none of the rows has one.
    pub seqs: Vec<Option<u64>>,
    /// Empty when no row has any.
    pub marks: Vec<Marks>,
    pub columns: Vec<Column>,
}

impl Batch {
    pub fn empty(shape: Arc<Shape>) -> Batch {
        let columns = shape
            .metrics()
            .iter()
            .map(|metric| Column { values: ColumnValues::of_type(metric.value_type), present: None })
            .collect();
        Batch {
            shape,
            names: String::new(),
            runs: Vec::new(),
            times: Vec::new(),
            seqs: Vec::new(),
            marks: Vec::new(),
            columns,
        }
    }

    pub fn rows(&self) -> usize {
        self.times.len()
    }

    /// The earliest and the latest time of a run. Its times are mostly in order.
    #[inline]
    pub fn times_of(&self, run: &Run) -> (Timestamp, Timestamp) {
        let times = &self.times[run.rows()];
        match (times.first(), times.last()) {
            (Some(first), Some(last)) if times.iter().is_sorted() => (*first, *last),
            _ => range_of(times),
        }
    }

    /// The earliest and the latest time. Without rows, the first one is the greater.
    pub fn time_range(&self) -> (Timestamp, Timestamp) {
        range_of(&self.times)
    }

    /// Reserves memory for this many additional rows, without text and bytes.
    pub fn reserve(&mut self, rows: usize) {
        self.times.reserve(rows);
        for column in &mut self.columns {
            match &mut column.values {
                ColumnValues::F64(v) => v.reserve(rows),
                ColumnValues::I64(v) => v.reserve(rows),
                ColumnValues::Bool(v) => v.reserve(rows),
                ColumnValues::Text(v) | ColumnValues::Bytes(v) => v.ends.reserve(rows),
            }
        }
    }

    pub fn runs(&self) -> &[Run] {
        &self.runs
    }

    #[inline]
    pub fn device(&self, run: &Run) -> &str {
        &self.names[run.name.0 as usize..run.name.1 as usize]
    }

    pub fn seq(&self, row: usize) -> Option<u64> {
        self.seqs.get(row).copied().flatten()
    }

    pub fn quality_of(&self, row: usize) -> Quality {
        self.marks_of(row).quality()
    }

    #[inline]
    pub fn marks_of(&self, row: usize) -> Marks {
        self.marks.get(row).copied().unwrap_or_default()
    }

    /// Changes the marks of each row. Returns whether any differ from before.
    pub fn change_marks(&mut self, mut change: impl FnMut(usize, Marks) -> Marks) -> bool {
        let mut changed = Vec::from_iter((0..self.rows()).map(|row| change(row, self.marks_of(row))));
        let differs = changed.iter().enumerate().any(|(row, marks)| *marks != self.marks_of(row));
        if changed.iter().all(|marks| *marks == Marks::NONE) {
            changed.clear();
        }
        self.marks = changed;
        differs
    }

    /// Gives `time` to those of the last `rows` rows that have none from `earliest` on. Returns whether there are any.
    pub fn date_last(&mut self, rows: usize, earliest: Timestamp, time: Timestamp) -> bool {
        let mut has_dated = false;
        for row in self.rows().saturating_sub(rows)..self.rows() {
            let sent = self.times[row];
            if sent >= earliest {
                continue;
            }
            if sent != UNTIMED {
                self.marks.resize(self.times.len(), Marks::NONE);
                self.marks[row] = self.marks[row].redated_from(sent);
            }
            self.times[row] = time;
            has_dated = true;
        }
        has_dated
    }

    /// Starts a run for `device` with the next `rows` rows. The decoder must then fill the columns itself.
    pub fn push_run(&mut self, device: &str, rows: u32) {
        let start = self.runs.last().map_or(0, |run| run.end);
        let name_start = self.names.len() as u32;
        self.names.push_str(device);
        self.runs.push(Run { name: (name_start, self.names.len() as u32), start, end: start + rows });
    }

    /// Appends row `row` of `from`, which has the same shape. Consecutive rows of a device share a run.
    pub fn push_row_of(&mut self, from: &Batch, device: &str, row: usize) {
        debug_assert_eq!(self.shape.fingerprint(), from.shape.fingerprint());
        self.extend_last_run(device, 1);
        let seq = from.seq(row);
        self.push_head(from.times[row], seq, from.marks_of(row));
        for (to, column) in self.columns.iter_mut().zip(&from.columns) {
            to.push(column.value(row));
        }
    }

    pub(crate) fn push_empty_row(&mut self, device: &str, time: Timestamp) {
        self.extend_last_run(device, 1);
        self.push_head(time, None, Marks::NONE);
        self.columns.iter_mut().for_each(|column| column.push(None));
    }

    /// One batch with the rows and the metrics of several.
    pub fn united(parts: &[Batch]) -> Batch {
        let mut metrics: Vec<Metric> = Vec::new();
        for metric in parts.iter().flat_map(|part| part.shape.metrics()) {
            if !metrics.contains(metric) {
                metrics.push(metric.clone());
            }
        }
        let mut all = Batch::empty(Arc::new(Shape::new(metrics.clone())));
        for part in parts {
            let column_of = |metric| part.shape.metrics().iter().position(|other| other == metric);
            let columns = Vec::from_iter(metrics.iter().map(column_of));
            for run in part.runs() {
                for row in run.rows() {
                    all.extend_last_run(part.device(run), 1);
                    all.push_head(part.times[row], part.seq(row), part.marks_of(row));
                    for (to, column) in all.columns.iter_mut().zip(&columns) {
                        to.push(column.and_then(|column| part.columns[column].value(row)));
                    }
                }
            }
        }
        all
    }

    /// Removes all rows from `rows` on.
    pub fn truncate(&mut self, rows: usize) {
        while self.runs.last().is_some_and(|run| run.start as usize >= rows) {
            self.runs.pop();
        }
        if let Some(run) = self.runs.last_mut() {
            run.end = run.end.min(rows as u32);
        }
        self.names.truncate(self.runs.last().map_or(0, |run| run.name.1 as usize));
        self.times.truncate(rows);
        self.seqs.truncate(rows);
        self.marks.truncate(rows);
        for column in &mut self.columns {
            column.values.truncate(rows);
            if let Some(present) = &mut column.present {
                present.truncate(rows);
            }
        }
    }

    /// The approximate memory of the batch in bytes, which byte credits are based on.
    pub fn weight(&self) -> usize {
        let cells: usize = self
            .columns
            .iter()
            .map(|column| match &column.values {
                ColumnValues::F64(v) => v.len() * 8,
                ColumnValues::I64(v) => v.len() * 8,
                ColumnValues::Bool(v) => v.len(),
                ColumnValues::Text(v) | ColumnValues::Bytes(v) => v.bytes.len() + v.ends.len() * 4,
            })
            .sum();
        cells + self.times.len() * 8 + self.seqs.len() * 16 + self.names.len() + self.runs.len() * 16 + 256
    }

    /// Whether every device has a single run.
    pub fn is_grouped(&self) -> bool {
        // Most senders sort the names, and then no set is needed.
        let sorted = self.runs.windows(2).all(|pair| self.device(&pair[0]) < self.device(&pair[1]));
        if sorted {
            return true;
        }
        let mut seen: FixedSet<&str> = FixedSet::default();
        seen.reserve(self.runs.len());
        self.runs.iter().all(|run| seen.insert(self.device(run)))
    }

    /// The same rows with one run per device. Devices are in the order of their first row, and rows of a device stay in
    /// order.
    pub fn grouped(self) -> Batch {
        if self.is_grouped() {
            return self;
        }
        let mut first: FixedMap<&str, usize> = FixedMap::default();
        let mut order: Vec<(usize, Run)> = Vec::with_capacity(self.runs.len());
        for run in &self.runs {
            let next = first.len();
            order.push((*first.entry(self.device(run)).or_insert(next), *run));
        }
        order.sort_by_key(|(rank, _)| *rank);
        let mut grouped = Batch::empty(self.shape.clone());
        for (_, run) in &order {
            grouped.extend_last_run(self.device(run), run.end - run.start);
        }
        let ranges: Vec<Range<usize>> = order.iter().map(|(_, run)| run.rows()).collect();
        grouped.times = gather(&self.times, &ranges);
        grouped.seqs = gather(&self.seqs, &ranges);
        grouped.marks = gather(&self.marks, &ranges);
        grouped.columns = self.columns.iter().map(|column| column.gather(&ranges)).collect();
        grouped
    }

    /// Appends all rows of `other`, which has the same shape.
    ///
    /// # Panics
    /// When it has another shape.
    pub fn append(&mut self, other: &Batch) {
        assert!(self.shape == other.shape, "batches of different shapes");
        let before = self.rows();
        if let Some((first, rest)) = other.runs.split_first() {
            self.extend_last_run(other.device(first), first.end - first.start);
            let (base, rows) = (self.names.len() as u32, before as u32);
            let moved = |at: u32| at - first.name.1 + base;
            self.names.push_str(&other.names[first.name.1 as usize..]);
            self.runs.extend(rest.iter().map(|run| Run {
                name: (moved(run.name.0), moved(run.name.1)),
                start: run.start + rows,
                end: run.end + rows,
            }));
        }
        self.times.extend_from_slice(&other.times);
        extend_optional(&mut self.seqs, &other.seqs, None, before, other.rows());
        extend_optional(&mut self.marks, &other.marks, Marks::NONE, before, other.rows());
        for (column, more) in self.columns.iter_mut().zip(&other.columns) {
            column.extend(more);
        }
    }

    /// A batch with devices but without rows, for a decoder. `names` are separated at `ends`, and `counts` are the rows
    /// of each device.
    pub(crate) fn with_devices(shape: Arc<Shape>, names: String, ends: &[u32], counts: &[u32]) -> Batch {
        let mut batch = Batch::empty(shape);
        let (mut name, mut start) = (0, 0);
        batch.runs.extend(ends.iter().zip(counts).map(|(&name_end, &count)| {
            let run = Run { name: (name, name_end), start, end: start + count };
            (name, start) = (name_end, run.end);
            run
        }));
        batch.names = names;
        batch
    }

    fn extend_last_run(&mut self, device: &str, rows: u32) {
        match self.runs.last_mut() {
            Some(run) if self.names[run.name.0 as usize..run.name.1 as usize] == *device => run.end += rows,
            _ => self.push_run(device, rows),
        }
    }

    fn push_head(&mut self, time: Timestamp, seq: Option<u64>, marks: Marks) {
        let row = self.times.len();
        self.times.push(time);
        if seq.is_some() || !self.seqs.is_empty() {
            if self.seqs.is_empty() {
                self.seqs.reserve(self.times.capacity());
            }
            self.seqs.resize(row, None);
            self.seqs.push(seq);
        }
        if marks != Marks::NONE || !self.marks.is_empty() {
            self.marks.resize(row, Marks::NONE);
            self.marks.push(marks);
        }
    }
}

fn range_of(times: &[Timestamp]) -> (Timestamp, Timestamp) {
    let (min, max) = crate::simd::bounds(times, |time| time.0);
    (Timestamp(min), Timestamp(max))
}

fn gather<T: Copy>(values: &[T], ranges: &[Range<usize>]) -> Vec<T> {
    let mut gathered = Vec::with_capacity(values.len());
    if !values.is_empty() {
        ranges.iter().for_each(|range| gathered.extend_from_slice(&values[range.clone()]));
    }
    gathered
}

/// Appends to a vector that is empty as long as every slot has the default.
fn extend_optional<T: Copy>(to: &mut Vec<T>, more: &[T], default: T, before: usize, rows: usize) {
    if to.is_empty() && more.is_empty() {
        return;
    }
    to.resize(before, default);
    to.extend_from_slice(more);
    to.resize(before + rows, default);
}

/// Batches are equal when they contain the same rows of the same devices. The position of names in memory is ignored.
impl PartialEq for Batch {
    fn eq(&self, other: &Batch) -> bool {
        let same_runs = self.runs.len() == other.runs.len()
            && self
                .runs
                .iter()
                .zip(&other.runs)
                .all(|(a, b)| a.rows() == b.rows() && self.device(a) == other.device(b));
        same_runs
            && self.shape == other.shape
            && self.times == other.times
            && (0..self.rows()).all(|row| {
                self.seq(row) == other.seq(row)
                    && self.marks_of(row) == other.marks_of(row)
                    && self.columns.iter().zip(&other.columns).all(|(a, b)| same_cell(a.value(row), b.value(row)))
            })
    }
}

/// Floating-point cells are compared by their bits: a NaN equals itself, and 0 differs from −0.
fn same_cell(a: Option<Value<'_>>, b: Option<Value<'_>>) -> bool {
    match (a, b) {
        (Some(Value::F64(a)), Some(Value::F64(b))) => a.to_bits() == b.to_bits(),
        (a, b) => a == b,
    }
}
