//! Collects rows into batches, one per shape.
//!
//! The next row nearly always has the shape of the last one. As long as its metrics match that shape, the row is *on
//! track*: its names are neither stored nor searched. At the first other metric it leaves the track, and its names are
//! written out.

use std::{ops::Range, sync::Arc};

use super::{
    Arena, Batch, ColumnValues, Metric, Shape,
    order::{self, Turn},
};
use crate::{
    marks::Marks,
    time::Timestamp,
    value::{Quality, Value, ValueType},
};

/// Collects rows from decoders. A decoder calls [`begin`](Self::begin), then [`cell`](Self::cell) for each
/// metric, then [`end`](Self::end). It drops an invalid row with [`abandon`](Self::abandon).
///
/// Rows with the same metrics in the same order share a batch. Within a batch they are in order of arrival. So
/// are the readings of one device, metric and time: see [`order`](super::order).
#[derive(Debug, Default)]
pub struct BatchBuilder {
    open: Vec<Batch>,
    /// The batch of the last row, which nearly always matches the next one.
    last: usize,
    /// The shape of the last row, even after its batch was returned.
    track: Option<Arc<Shape>>,
    /// Number of rows in the last batch of the track's shape, as an estimate for the next one.
    rows: usize,
    row: Row,
    /// Rows of each open batch when [`mark`](BatchBuilder::mark) was called.
    marked: Vec<usize>,
    /// Each change to another batch after the first one, and their number at the mark.
    turns: Vec<Turn>,
    marked_turns: usize,
}

/// Maximum number of rows for which a new batch reserves memory.
const ROWS_RESERVED_MAX: usize = 256;

#[derive(Debug, Default)]
struct Row {
    device: String,
    time: Timestamp,
    seq: Option<u64>,
    marks: Marks,
    /// The cells so far match the first ones of the last row's shape by name and type. `names` is empty then.
    on_track: bool,
    text: String,
    /// The ranges of each cell's name and unit in `text`.
    names: Vec<(Range<usize>, Range<usize>)>,
    cells: Vec<Cell>,
    arena: Arena,
}

#[derive(Clone, Copy, Debug)]
enum Cell {
    F64(f64),
    I64(i64),
    Bool(bool),
    Text(usize),
    Bytes(usize),
}

impl BatchBuilder {
    #[inline]
    pub fn begin(&mut self, device: &str) {
        self.row.clear();
        self.row.device.push_str(device);
    }

    pub fn device(&mut self, device: &str) {
        self.row.device.clear();
        self.row.device.push_str(device);
    }

    pub fn time(&mut self, time: Timestamp) {
        self.row.time = time;
    }

    pub fn seq(&mut self, seq: u64) {
        self.row.seq = Some(seq);
    }

    pub fn quality(&mut self, quality: Quality) {
        self.row.marks = self.row.marks.with_quality(quality);
    }

    pub fn marks(&mut self, marks: Marks) {
        self.row.marks = marks;
    }

    /// Adds a metric if it matches this position in the shape of the last row; otherwise returns `false` and adds
    /// nothing. This saves the decoder the checks of the name: it was valid there, and cannot occur twice.
    pub fn cell_as_before(&mut self, name: &[u8], value: Value<'_>, unit: &str) -> bool {
        let row = &mut self.row;
        let expected = self.track.as_ref().and_then(|shape| shape.metrics().get(row.cells.len()));
        let is_it = |metric: &Metric| {
            metric.name.as_bytes() == name && metric.value_type == value.value_type() && *metric.unit == *unit
        };
        let fits = row.on_track && expected.is_some_and(is_it);
        if fits {
            row.push(value);
        }
        fits
    }

    /// The same for a number without a unit, the usual value.
    #[inline]
    pub fn number_as_before(&mut self, name: &[u8], number: f64) -> bool {
        let row = &mut self.row;
        let expected = self.track.as_ref().and_then(|shape| shape.metrics().get(row.cells.len()));
        let is_it = |metric: &Metric| {
            metric.value_type == ValueType::F64 && metric.unit.is_empty() && metric.name.as_bytes() == name
        };
        let fits = row.on_track && expected.is_some_and(is_it);
        if fits {
            row.cells.push(Cell::F64(number));
        }
        fits
    }

    /// The same for a caller that knows that the track has this number next.
    #[inline]
    pub fn number_on_track(&mut self, number: f64) -> bool {
        if self.row.on_track {
            self.row.cells.push(Cell::F64(number));
        }
        self.row.on_track
    }

    /// The shape that the next row is compared with.
    pub fn track(&self) -> Option<&Arc<Shape>> {
        self.track.as_ref()
    }

    /// Sets that shape. The current row must not have cells yet.
    #[inline]
    pub fn follow(&mut self, shape: &Arc<Shape>) {
        if !self.track.as_ref().is_some_and(|track| Arc::ptr_eq(track, shape)) {
            self.track = Some(shape.clone());
        }
    }

    /// Adds a metric to the current row. Returns `false` and adds nothing when the row already has this metric.
    pub fn cell(&mut self, name: &str, value: Value<'_>) -> bool {
        self.cell_in(name, value, "")
    }

    /// The same for a value in a unit; empty when it is unknown.
    pub fn cell_in(&mut self, name: &str, value: Value<'_>, unit: &str) -> bool {
        if self.cell_as_before(name.as_bytes(), value, unit) {
            return true;
        }
        self.leave_track();
        let row = &mut self.row;
        if row.names.iter().any(|(range, _)| &row.text[range.clone()] == name) {
            return false;
        }
        row.push_name(name, unit);
        row.push(value);
        true
    }

    /// Number of cells in the current row.
    pub fn cells(&self) -> usize {
        self.row.cells.len()
    }

    /// Completes the current row.
    pub fn end(&mut self) {
        let at = self.batch_for_row();
        if self.turns.last().map_or(0, |turn| turn.batch) != at {
            self.turns.push(Turn { batch: at, first_row: self.open[at].rows() });
        }
        self.last = at;
        let (batch, row) = (&mut self.open[at], &self.row);
        if !row.on_track {
            self.track = Some(batch.shape.clone());
        }
        batch.extend_last_run(&row.device, 1);
        batch.push_head(row.time, row.seq, row.marks);
        // The columns of a builder have no gaps, because rows with other metrics are in other batches.
        for (column, cell) in batch.columns.iter_mut().zip(&row.cells) {
            match (&mut column.values, *cell) {
                (ColumnValues::F64(values), Cell::F64(x)) => values.push(x),
                (values, cell) => values.push(Some(row.value(cell))),
            }
        }
    }

    /// The batches that are not finished.
    pub fn open_batches(&mut self) -> &mut [Batch] {
        &mut self.open
    }

    /// Drops the current row.
    pub fn abandon(&mut self) {
        self.row.clear();
    }

    /// Marks the present content for [`rollback`](Self::rollback).
    #[inline]
    pub fn mark(&mut self) {
        self.marked.clear();
        self.marked.extend(self.open.iter().map(Batch::rows));
        self.marked_turns = self.turns.len();
    }

    /// Removes all rows since the last [`mark`](Self::mark), and the current row.
    pub fn rollback(&mut self) {
        self.abandon();
        self.open.truncate(self.marked.len());
        self.turns.truncate(self.marked_turns);
        for (batch, rows) in self.open.iter_mut().zip(&self.marked) {
            batch.truncate(*rows);
        }
        self.last = 0;
    }

    /// Number of different shapes in the builder.
    pub fn shapes(&self) -> usize {
        self.open.len()
    }

    /// Prevents the comparison of the next row with the last one, for a reader with other rules for names.
    pub fn forget_track(&mut self) {
        self.track = None;
    }

    /// Returns the collected batches, in the order in which their shapes first occurred, and empties the builder.
    pub fn finish(&mut self) -> Vec<Batch> {
        self.last = 0;
        self.marked.clear();
        self.rows = self.open.iter().map(Batch::rows).max().unwrap_or(0).next_power_of_two().min(ROWS_RESERVED_MAX);
        let mut batches = std::mem::take(&mut self.open);
        if self.turns.len() >= batches.len().max(2) {
            order::restore(&mut batches, &self.turns);
        }
        self.turns.clear();
        self.marked_turns = 0;
        batches
    }

    fn batch_for_row(&mut self) -> usize {
        if let (true, Some(track)) = (self.row.on_track, &self.track)
            && track.metrics().len() == self.row.cells.len()
        {
            if self.open.get(self.last).is_some_and(|batch| Arc::ptr_eq(&batch.shape, track)) {
                return self.last;
            }
            if let Some(at) = self.open.iter().position(|batch| batch.shape == *track) {
                return at;
            }
            let mut batch = Batch::empty(track.clone());
            batch.reserve(self.rows);
            batch.names.reserve(self.rows * self.row.device.len());
            batch.runs.reserve(self.rows);
            self.open.push(batch);
            return self.open.len() - 1;
        }
        self.leave_track();
        if let Some(at) = self.open.iter().position(|batch| self.row.fits(batch)) {
            return at;
        }
        self.open.push(Batch::empty(Arc::new(self.row.shape())));
        self.open.len() - 1
    }

    fn leave_track(&mut self) {
        if !std::mem::replace(&mut self.row.on_track, false) {
            return;
        }
        if let Some(shape) = &self.track {
            let cells = self.row.cells.len();
            for metric in &shape.metrics()[..cells] {
                self.row.push_name(&metric.name, &metric.unit);
            }
        }
    }
}

impl Row {
    #[inline]
    fn clear(&mut self) {
        self.device.clear();
        self.time = Timestamp::default();
        self.seq = None;
        self.marks = Marks::NONE;
        self.on_track = true;
        self.text.clear();
        self.names.clear();
        self.cells.clear();
        self.arena.bytes.clear();
        self.arena.ends.clear();
    }

    fn push_name(&mut self, name: &str, unit: &str) {
        let start = self.text.len();
        self.text.push_str(name);
        let end = self.text.len();
        self.text.push_str(unit);
        self.names.push((start..end, end..self.text.len()));
    }

    fn push(&mut self, value: Value<'_>) {
        self.cells.push(match value {
            Value::F64(v) => Cell::F64(v),
            Value::I64(v) => Cell::I64(v),
            Value::Bool(v) => Cell::Bool(v),
            Value::Text(v) => {
                self.arena.push(v.as_bytes());
                Cell::Text(self.arena.ends.len() - 1)
            }
            Value::Bytes(v) => {
                self.arena.push(v);
                Cell::Bytes(self.arena.ends.len() - 1)
            }
        });
    }

    fn fits(&self, batch: &Batch) -> bool {
        let metrics = batch.shape.metrics();
        metrics.len() == self.cells.len()
            && metrics.iter().zip(self.names.iter().zip(&self.cells)).all(|(metric, ((name, unit), cell))| {
                metric.value_type == cell.value_type()
                    && *metric.name == self.text[name.clone()]
                    && *metric.unit == self.text[unit.clone()]
            })
    }

    fn shape(&self) -> Shape {
        let metric = |((name, unit), cell): (&(Range<usize>, Range<usize>), &Cell)| Metric {
            name: self.text[name.clone()].into(),
            value_type: cell.value_type(),
            unit: self.text[unit.clone()].into(),
        };
        Shape::new(self.names.iter().zip(&self.cells).map(metric).collect())
    }

    fn value(&self, cell: Cell) -> Value<'_> {
        match cell {
            Cell::F64(v) => Value::F64(v),
            Cell::I64(v) => Value::I64(v),
            Cell::Bool(v) => Value::Bool(v),
            Cell::Text(at) => Value::Text(std::str::from_utf8(self.arena.value(at)).unwrap_or_default()),
            Cell::Bytes(at) => Value::Bytes(self.arena.value(at)),
        }
    }
}

impl Cell {
    fn value_type(self) -> ValueType {
        match self {
            Cell::F64(_) => ValueType::F64,
            Cell::I64(_) => ValueType::I64,
            Cell::Bool(_) => ValueType::Bool,
            Cell::Text(_) => ValueType::Text,
            Cell::Bytes(_) => ValueType::Bytes,
        }
    }
}
