//! Restores the records of a segment. Their blocks are encoded again, with the same rows in the same order.

use std::{ops::Range, sync::Arc};

use millpond_core::{
    batch::{Batch, Shape},
    block,
    clock::ClockState,
    ids::{Incarnation, Seq, device_hash},
    limits::{BLOCK_TEXT_BYTES_MAX, CELLS_PER_BATCH_MAX, METRICS_PER_EVENT_MAX},
    marks::Marks,
    record::{Hlc, RecordKind},
    time::Timestamp,
    value::Value,
};

use super::{
    columns::{Columns, Kind, Page},
    malformed,
    numbers::{Input, decode_integers},
    readings::{self, Codes, Decoded, EVENTS, TIMES},
    segment::{self, ARRIVAL, CLOCK, FIELDS, Field, HAS_SEQ, Predictor, SEQS, SHAPES, WEIGHT_MAX},
};
use crate::{
    fault::Fault,
    index::SEALED_ROW,
    layout::{self, RecordRef},
};

/// A decoded segment.
#[derive(Debug, Default)]
pub(crate) struct Restored {
    fields: [Vec<i64>; FIELDS],
    clocks: Vec<Hlc>,
    /// The rows of the events in order of arrival, and where those of each record end.
    arrival: Vec<u32>,
    ends: Vec<u32>,
    /// By row.
    devices: Vec<u32>,
    times: Vec<i64>,
    marks: Vec<Marks>,
    seqs: Vec<Option<u64>>,
    /// The rows that have the metric, and the codes of their values.
    metrics: Vec<(Vec<u32>, Vec<i64>)>,
    shapes: Vec<(Arc<Shape>, Vec<usize>)>,
    names: Codes,
    codes: Codes,
}

impl Restored {
    pub fn of_value(segment: &layout::Value<'_>) -> Result<Restored, Fault> {
        Restored::read(&Columns::open(segment.body.get(SEALED_ROW..).ok_or_else(malformed)?)?)
    }

    pub fn read(columns: &Columns<'_>) -> Result<Restored, Fault> {
        let pages = |kind| columns.pages(&columns.tables(kind, None)?.pop().ok_or_else(malformed)?, |_| true);
        let (mut all, mut left) = (Restored::default(), WEIGHT_MAX);
        let mut count = |page: &Page| left.checked_sub(page.rows).map(|rest| left = rest).ok_or_else(malformed);
        for page in pages(Kind::Events)? {
            count(&page)?;
            all.add_events(columns, &page)?;
        }
        let tables = columns.tables(Kind::Readings, None)?;
        for table in &tables {
            let (mut rows, mut codes) = (Vec::new(), Vec::new());
            for page in columns.pages(table, |_| true)? {
                count(&page)?;
                rows.extend(columns.integers(&page, EVENTS)?.into_iter().map(|row| row as u32));
                let values = Decoded::read(columns, &page, table.metric.value_type)?;
                codes.extend((0..page.rows).map(|row| all.codes.code(values.value(row))));
            }
            codes.shrink_to_fit();
            all.metrics.push((if rows.len() == all.times.len() { Vec::new() } else { rows }, codes));
        }

        let page = pages(Kind::Records)?.pop().filter(|page| page.rows <= all.times.len()).ok_or_else(malformed)?;
        for (column, field) in all.fields.iter_mut().enumerate() {
            *field = columns.integers(&page, column)?;
        }
        let shapes = columns.chunk(&page, SHAPES)?;
        let mut input = Input(&shapes);
        while !input.0.is_empty() {
            let count = input.size().filter(|count| *count <= METRICS_PER_EVENT_MAX).ok_or_else(malformed)?;
            let metrics: Option<Vec<_>> = (0..count).map(|_| input.size().filter(|at| *at < tables.len())).collect();
            let metrics = metrics.ok_or_else(malformed)?;
            let shape = Shape::new(metrics.iter().map(|at| tables[*at].metric.clone()).collect());
            all.shapes.push((Arc::new(shape), metrics));
        }
        all.read_arrival(&columns.chunk(&page, ARRIVAL)?).ok_or_else(malformed)?;
        all.read_clocks(&columns.chunk(&page, CLOCK)?).ok_or_else(malformed)?;
        Ok(all)
    }

    fn add_events(&mut self, columns: &Columns<'_>, page: &Page) -> Result<(), Fault> {
        let first = self.times.len();
        for (device, rows) in columns.devices(page)?.iter() {
            self.devices.resize(first + rows.end, self.names.code(Value::Text(device)) as u32);
        }
        self.times.extend(columns.integers(page, TIMES)?);
        self.marks.extend(readings::marks(columns, page)?);
        self.marks.resize(self.times.len(), Marks::NONE);
        if columns.has(page, HAS_SEQ) {
            self.seqs.resize(first, None);
            self.seqs.extend(seqs(columns, page)?);
        }
        Ok(())
    }

    fn read_arrival(&mut self, chunk: &[u8]) -> Option<()> {
        let (rows, (form, numbers)) = (self.times.len(), chunk.split_first()?);
        let numbers = decode_integers(numbers, rows)?;
        let row = |number: i64| u32::try_from(number).ok().filter(|row| (*row as usize) < rows);
        self.arrival = if *form == 0 {
            let mut predictor = Predictor::new(rows);
            let next = |miss| row(predictor.expected().wrapping_add(miss)).inspect(|row| predictor.arrived(*row));
            numbers.into_iter().map(next).collect::<Option<_>>()?
        } else {
            let by_time = segment::by_time(&self.times);
            let next = |(event, ahead): (i64, i64)| Some(by_time[row(event.wrapping_add(ahead))? as usize]);
            (0..).zip(numbers).map(next).collect::<Option<_>>()?
        };
        let mut end = 0u32;
        for count in &self.fields[Field::Rows as usize] {
            end = end.checked_add(u32::try_from(*count).ok().filter(|count| *count > 0)?)?;
            self.ends.push(end);
        }
        (end as usize == rows).then_some(())
    }

    fn read_clocks(&mut self, chunk: &[u8]) -> Option<()> {
        let ((form, numbers), mut clock) = (chunk.split_first()?, 0);
        for (at, number) in decode_integers(numbers, self.len())?.into_iter().enumerate() {
            let ms = if *form == 0 { number } else { number.wrapping_add(self.times_of(at).1.as_millis()) };
            let counter = self.field(Field::Counter, at).wrapping_add(segment::next_counter(clock, ms));
            clock = ((ms as u64) << 16) | counter as u64;
            self.clocks.push(Hlc(clock));
        }
        Some(())
    }

    /// The number of records.
    pub fn len(&self) -> usize {
        self.ends.len()
    }

    /// The positions of the records in a range of numbers.
    pub fn positions(&self, numbers: Range<u64>) -> Range<usize> {
        let before = |end: u64| self.fields[Field::Seq as usize].partition_point(|seq| (*seq as u64) < end);
        before(numbers.start)..before(numbers.end)
    }

    /// The rows of a record in the table of events.
    pub fn rows(&self, at: usize) -> &[u32] {
        &self.arrival[at.checked_sub(1).map_or(0, |before| self.ends[before] as usize)..self.ends[at] as usize]
    }

    pub fn has_device(&self, at: usize, hash: u64) -> bool {
        self.rows(at).iter().any(|row| device_hash(self.names.text(self.devices[*row as usize] as usize)) == hash)
    }

    /// A record without its payload.
    pub fn head(&self, at: usize) -> RecordRef<'static> {
        let (life, wall_clock, hlc) = (self.field(Field::Life, at), self.field(Field::WallClock, at), self.clocks[at]);
        let (min_time, max_time) = self.times_of(at);
        RecordRef {
            incarnation: Incarnation((life >> 32) as u32),
            seq: Seq(self.field(Field::Seq, at) as u64),
            kind: RecordKind::Events,
            hlc,
            rows: self.rows(at).len() as u32,
            min_time,
            max_time,
            written_ms: hlc.wall_ms().wrapping_add(self.field(Field::Written, at)),
            behind_s: (wall_clock >> 8) as u32,
            clock: ClockState(wall_clock as u8),
            boot: life as u32,
            payload: &[],
        }
    }

    pub fn batch(&self, at: usize) -> Result<Batch, Fault> {
        let (rows, shape) = (self.rows(at), self.shapes.get(self.field(Field::Shape, at) as usize));
        let fits = |(_, metrics): &&(_, Vec<usize>)| rows.len().saturating_mul(metrics.len()) <= CELLS_PER_BATCH_MAX;
        let (shape, metrics) = shape.filter(fits).ok_or_else(malformed)?;
        let mut batch = Batch::empty(shape.clone());
        batch.reserve(rows.len());
        for run in rows.chunk_by(|a, b| self.devices[*a as usize] == self.devices[*b as usize]) {
            batch.push_run(self.names.text(self.devices[run[0] as usize] as usize), run.len() as u32);
        }
        let rows = rows.iter().map(|row| *row as usize);
        batch.times.extend(rows.clone().map(|row| Timestamp(self.times[row])));
        let seqs = rows.clone().map(|row| self.seqs.get(row).copied().flatten());
        if seqs.clone().any(|seq| seq.is_some()) {
            batch.seqs.extend(seqs);
        }
        if rows.clone().any(|row| self.marks[row] != Marks::NONE) {
            batch.marks.extend(rows.clone().map(|row| self.marks[row]));
        }
        let mut left = BLOCK_TEXT_BYTES_MAX;
        for ((column, metric), table) in batch.columns.iter_mut().zip(shape.metrics()).zip(metrics) {
            let (present, codes) = &self.metrics[*table];
            for row in rows.clone() {
                let is_dense = codes.len() == self.times.len();
                let code =
                    if is_dense { Some(row) } else { present.binary_search(&(row as u32)).ok() }.map(|at| codes[at]);
                left = left
                    .checked_sub(self.codes.mean_bytes(metric.value_type, code.into_iter()))
                    .ok_or_else(malformed)?;
                column.push(code.map(|code| self.codes.value(metric.value_type, code)));
            }
        }
        Ok(batch)
    }

    pub fn payload(&self, at: usize) -> Result<Vec<u8>, Fault> {
        let batch = self.batch(at)?;
        block::encoded(&batch).map_err(|_| malformed())
    }

    pub fn with_record<T>(&self, at: usize, see: impl FnOnce(RecordRef<'_>) -> T) -> Result<T, Fault> {
        Ok(see(RecordRef { payload: &self.payload(at)?, ..self.head(at) }))
    }

    fn field(&self, field: Field, at: usize) -> i64 {
        self.fields[field as usize][at]
    }

    fn times_of(&self, at: usize) -> (Timestamp, Timestamp) {
        let times = self.rows(at).iter().map(|row| Timestamp(self.times[*row as usize]));
        times.fold((Timestamp::MAX, Timestamp::MIN), |(min, max), time| (min.min(time), max.max(time)))
    }
}

/// The sequence numbers in a page of events; empty when it has none.
pub(super) fn seqs(columns: &Columns<'_>, page: &Page) -> Result<Vec<Option<u64>>, Fault> {
    if !columns.has(page, HAS_SEQ) {
        return Ok(Vec::new());
    }
    let both = columns.integers(page, HAS_SEQ)?.into_iter().zip(columns.integers(page, SEQS)?);
    Ok(both.map(|(has, seq)| (has != 0).then_some(seq as u64)).collect())
}
