//! Computes a summary from records of events.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use super::{Head, Layer, Pairs, Part, Resolution, Segment, Summary};
use crate::{
    batch::{Batch, Column, ColumnValues, Metric, Shape},
    block,
    limits::{BLOCK_NAME_BYTES_MAX, CELLS_PER_BATCH_MAX, EVENTS_PER_BATCH_MAX},
    map::FixedMap,
    record::Blob,
    schema::{Importance, Importances},
    time::Timestamp,
    value::{Quality, ValueType},
};

/// A summary is full with this many values per minute, and gets no seconds with more values per second. It limits memory.
const CELLS_MAX: usize = 512 << 10;
/// Maximum distance between the first and the last record, so that one delivery can cover them.
const NUMBERS_MAX: u64 = 32 << 10;
const SEGMENTS: u64 = 32;
const SEGMENT_BYTES_MIN: u64 = 2 << 10;
/// Seconds are stored only if the events are at least so many times as large.
const SECONDS_GAIN_MIN: u64 = 4;

/// Collects the records of one summary.
pub struct Builder {
    head: Head,
    raw_bytes_max: u64,
    segment_bytes: u64,
    minutes: Steps,
    seconds: Option<Steps>,
}

/// Aggregates by shape, device and step.
struct Steps {
    length: i64,
    tables: Vec<Table>,
    /// Positions in `tables`, by the fingerprint of the shape.
    positions: FixedMap<u64, usize>,
    cells: usize,
}

struct Table {
    shape: Arc<Shape>,
    /// The columns that have numbers.
    columns: Vec<usize>,
    /// The start and the row of each step of a device, in order of time.
    devices: FixedMap<Box<str>, Vec<(i64, usize)>>,
    /// By row and column.
    cells: Vec<Cell>,
}

#[derive(Clone, Copy)]
struct Cell {
    min: f64,
    max: f64,
    sum: f64,
    count: u64,
}

const EMPTY: Cell = Cell { min: f64::INFINITY, max: f64::NEG_INFINITY, sum: 0.0, count: 0 };

impl Builder {
    /// The summary is full with `raw_bytes_max` bytes of records.
    pub fn new(raw_bytes_max: u64) -> Builder {
        let steps = |layer: Layer| Steps {
            length: layer.step().0,
            tables: Vec::new(),
            positions: FixedMap::default(),
            cells: 0,
        };
        Builder {
            head: Head { segments: Vec::new(), parts: [Part::EMPTY; 3], written_ms: 0, raw_bytes: 0, replaces: None },
            raw_bytes_max,
            segment_bytes: u64::MAX,
            minutes: steps(Layer::Totals),
            seconds: Some(steps(Layer::SecondTotals)),
        }
    }

    /// Whether the record with this number belongs to the next summary.
    pub fn is_full(&self, seq: u64) -> bool {
        let is_far = !self.head.segments.is_empty() && seq - self.head.first() >= NUMBERS_MAX;
        is_far || self.head.raw_bytes >= self.raw_bytes_max || self.minutes.cells >= CELLS_MAX
    }

    /// Adds the next record: its number, size, time of writing and events.
    pub fn add(&mut self, seq: u64, bytes: u64, written_ms: i64, batch: &Batch) {
        let (min, max) = batch.time_range();
        match self.head.segments.last_mut() {
            Some(last) if self.segment_bytes < (self.raw_bytes_max / SEGMENTS).max(SEGMENT_BYTES_MIN) => {
                *last = Segment(last.0, seq, last.2 + 1, last.3.min(min), last.4.max(max));
                self.segment_bytes += bytes;
            }
            _ => {
                self.head.segments.push(Segment(seq, seq, 1, min, max));
                self.segment_bytes = bytes;
            }
        }
        (self.head.raw_bytes, self.head.written_ms) = (self.head.raw_bytes + bytes, written_ms);
        self.minutes.add(batch);
        self.seconds.iter_mut().for_each(|seconds| seconds.add(batch));
        self.seconds.take_if(|seconds| seconds.cells > CELLS_MAX);
    }

    /// `None` without records.
    pub fn finish(self, importances: &Importances) -> Option<Summary> {
        let (mut head, mut layers) = (self.head, <[[Pairs; 4]; 3]>::default());
        let seconds = self.seconds.map(|seconds| seconds.encode(importances)).unwrap_or_default();
        let mut second_bytes = 0;
        for (at, ([extremes, totals], seconds)) in
            self.minutes.encode(importances).into_iter().zip(seconds).enumerate().rev()
        {
            let bytes = seconds[0].bytes() + seconds[1].bytes();
            second_bytes += bytes;
            let has_seconds = bytes > 0 && second_bytes * SECONDS_GAIN_MIN <= head.raw_bytes;
            let [second_extremes, second_totals] = if has_seconds { seconds } else { Default::default() };
            layers[at] = [extremes, totals, second_extremes, second_totals];
            if !layers[at][0].0.is_empty() {
                let resolution = if has_seconds { Resolution::Second } else { Resolution::Minute };
                head.parts[at] = Part { resolution, bytes: layers[at].each_ref().map(Pairs::bytes) };
            }
        }
        (!head.segments.is_empty()).then_some(Summary { head, layers })
    }
}

impl Steps {
    fn add(&mut self, batch: &Batch) {
        let at = match self.positions.get(&batch.shape.fingerprint()) {
            Some(at) if self.tables[*at].shape == batch.shape => *at,
            _ => {
                self.positions.insert(batch.shape.fingerprint(), self.tables.len());
                self.tables.push(Table::new(batch.shape.clone()));
                self.tables.len() - 1
            }
        };
        let Table { columns, devices, cells, .. } = &mut self.tables[at];
        let before = cells.len();
        for run in batch.runs().iter().filter(|_| !columns.is_empty()) {
            let steps = match devices.get_mut(batch.device(run)) {
                Some(steps) => steps,
                None => devices.entry(batch.device(run).into()).or_default(),
            };
            let mut rest = run.rows();
            while !rest.is_empty() {
                let time = batch.times[rest.start].0;
                let start = time.saturating_sub(time.rem_euclid(self.length));
                let step = start..start.saturating_add(self.length);
                let more = batch.times[rest.start + 1..rest.end].iter().take_while(|time| step.contains(&time.0));
                let rows = rest.start..rest.start + 1 + more.count();
                let known = match steps.last() {
                    Some((last, _)) if *last == start => Ok(steps.len() - 1),
                    _ => steps.binary_search_by_key(&start, |(start, _)| *start),
                };
                let position = known.unwrap_or_else(|position| {
                    steps.insert(position, (start, cells.len()));
                    cells.resize(cells.len() + columns.len(), EMPTY);
                    position
                });
                for (cell, column) in cells[steps[position].1..].iter_mut().zip(&*columns) {
                    cell.add_rows(batch, &batch.columns[*column], rows.clone());
                }
                rest.start = rows.end;
            }
        }
        self.cells += cells.len() - before;
    }

    /// Extremes and totals, by importance.
    fn encode(&self, importances: &Importances) -> [[Pairs; 2]; 3] {
        let mut parts = <[[Pairs; 2]; 3]>::default();
        for table in &self.tables {
            for ((importance, columns), mut rows) in table.rows(importances) {
                rows.sort_unstable();
                let [extremes, totals] = &mut parts[importance as usize];
                let longest = rows.iter().map(|row| row.0.len()).max().unwrap_or_default();
                let most = (CELLS_PER_BATCH_MAX / columns.len()).min(BLOCK_NAME_BYTES_MAX / longest.max(1));
                for rows in rows.chunks(most.clamp(1, EVENTS_PER_BATCH_MAX)) {
                    let block = |value: fn(&Cell) -> f64| {
                        let batch = table.batch(rows, &columns, value);
                        Blob(block::encoded(&batch).expect("a chunk is within the limits of a block"))
                    };
                    extremes.0.push((block(|cell| cell.min), block(|cell| cell.max)));
                    totals.0.push((block(Cell::decimal_sum), block(|cell| cell.count as f64)));
                }
            }
        }
        parts
    }
}

/// The device, the start of the step, and the position of the first cell.
type Row<'a> = (&'a str, i64, usize);

impl Table {
    fn new(shape: Arc<Shape>) -> Table {
        let is_number = |at: &usize| !matches!(shape.metrics()[*at].value_type, ValueType::Text | ValueType::Bytes);
        let columns = (0..shape.metrics().len()).filter(is_number).collect();
        Table { shape, columns, devices: FixedMap::default(), cells: Vec::new() }
    }

    fn metric(&self, column: usize) -> &Metric {
        &self.shape.metrics()[self.columns[column]]
    }

    /// The rows, by an importance and the columns that have it for their device.
    fn rows(&self, importances: &Importances) -> BTreeMap<(Importance, Vec<usize>), Vec<Row<'_>>> {
        let mut by_type = BTreeMap::<_, Vec<Row<'_>>>::new();
        for (name, steps) in &self.devices {
            let rows = steps.iter().map(|(start, row)| (&**name, *start, *row));
            by_type.entry(importances.type_of(name)).or_default().extend(rows);
        }
        let mut groups = BTreeMap::<_, Vec<Row<'_>>>::new();
        for (device_type, rows) in by_type {
            for importance in Importance::ALL {
                let has_it = |at: &usize| importances.of(device_type, &self.metric(*at).name) == importance;
                let columns: Vec<usize> = (0..self.columns.len()).filter(has_it).collect();
                if !columns.is_empty() {
                    groups.entry((importance, columns)).or_default().extend(&rows);
                }
            }
        }
        groups
    }

    fn batch(&self, rows: &[Row<'_>], columns: &[usize], value: fn(&Cell) -> f64) -> Batch {
        let metric = |at: &usize| Metric { value_type: ValueType::F64, ..self.metric(*at).clone() };
        let mut batch = Batch::empty(Arc::new(Shape::new(columns.iter().map(metric).collect())));
        rows.chunk_by(|a, b| a.0 == b.0).for_each(|run| batch.push_run(run[0].0, run.len() as u32));
        batch.times = rows.iter().map(|row| Timestamp(row.1)).collect();
        for (at, column) in columns.iter().zip(&mut batch.columns) {
            let cells = || rows.iter().map(|row| &self.cells[row.2 + at]);
            column.values =
                ColumnValues::F64(cells().map(|cell| if cell.count > 0 { value(cell) } else { 0.0 }).collect());
            column.present = Some(cells().map(|cell| cell.count > 0).collect());
        }
        batch
    }
}

impl Cell {
    fn add_rows(&mut self, batch: &Batch, column: &Column, rows: Range<usize>) {
        let is_plain = column.present.is_none() && batch.marks.is_empty();
        match &column.values {
            ColumnValues::F64(values) if is_plain => self.add(values[rows].iter().copied()),
            ColumnValues::I64(values) if is_plain => self.add(values[rows].iter().map(|value| *value as f64)),
            _ => {
                let rows =
                    rows.filter(|row| batch.quality_of(*row) != Quality::Bad && !batch.marks_of(*row).is_repeat());
                self.add(rows.filter_map(|row| column.value(row)?.as_f64()));
            }
        }
    }

    fn add(&mut self, values: impl Iterator<Item = f64>) {
        *self = values.filter(|value| !value.is_nan()).fold(*self, |cell, value| Cell {
            min: if value < cell.min { value } else { cell.min },
            max: if value > cell.max { value } else { cell.max },
            sum: cell.sum + value,
            count: cell.count + 1,
        });
    }

    /// The sum without the rounding errors of its additions, if the readings are decimals. These would take most of the
    /// space.
    fn decimal_sum(&self) -> f64 {
        let error_max = 1e-13 * self.count as f64 * self.min.abs().max(self.max.abs());
        let mut rounded =
            [1.0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6].into_iter().map(|power| (self.sum * power).round() / power);
        rounded
            .find(|rounded| rounded.is_finite() && (rounded - self.sum).abs() <= error_max)
            .map_or(self.sum, |sum| sum + 0.0)
    }
}
