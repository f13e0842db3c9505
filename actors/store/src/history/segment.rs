//! Builds a segment: a value of the journal (`layout`) with the magic "MPvalue\x02" and this content:
//!
//! ```text
//!  0 81  its row in the index
//! 81  …  tables (columns.rs):
//!        events    a row for each: times, marks, whether it has a sequence number, that number
//!        readings  one for each metric, type and unit (readings.rs)
//!        records   one page with a row for each: the fields of `Field`, then
//!                  clock    0 or 1, integers: ms of the hybrid logical clock; with 1, less the latest event time
//!                  shapes   for each: length, positions among the tables of readings
//!                  arrival  0 or 1, integers: which event arrived next (`Predictor` or `by_time`)
//! ```

use std::sync::Arc;

use millpond_core::{
    batch::{Batch, Metric, Shape},
    ids::{Incarnation, Origin, Seq},
    map::{FixedMap, FixedSet},
    marks::Marks,
    record::Class,
    time::Timestamp,
    value::Value,
};

use super::{
    columns::{Kind, Writer, named},
    numbers::{encode_integers, put},
    readings::{Codes, encode_marks},
};
use crate::{
    index::{Facts, Filter, IndexRow, SEALED_ROW},
    layout::{RecordRef, VALUE_HEADER, ValueHeader},
};

/// Limits the memory for building or restoring a segment, which is about 12 bytes for each unit of [`weight`].
pub(super) const WEIGHT_MAX: usize = 5 << 19;
/// Where the tables begin.
pub(super) const COLUMNS_AT: usize = VALUE_HEADER + SEALED_ROW;

pub(super) const HAS_SEQ: usize = 2;
pub(super) const SEQS: usize = 3;

/// The columns of the table of records.
#[derive(Clone, Copy)]
pub(super) enum Field {
    Seq,
    Rows,
    Shape,
    /// That of the hybrid logical clock, less what [`next_counter`] expects.
    Counter,
    /// Less the ms of that clock.
    Written,
    /// The incarnation, and below it the boot.
    Life,
    /// The seconds that the wall clock was behind, and below them its state.
    WallClock,
}
pub(super) const FIELDS: usize = 7;
pub(super) const CLOCK: usize = FIELDS;
pub(super) const SHAPES: usize = FIELDS + 1;
pub(super) const ARRIVAL: usize = FIELDS + 2;

/// The weight of a record without its texts.
pub(super) fn weight(rows: usize, readings: usize) -> usize {
    6 + 3 * rows + readings
}

pub(super) fn next_counter(before: u64, ms: i64) -> i64 {
    if (before >> 16) as i64 == ms { (before & 0xffff) as i64 + 1 } else { 0 }
}

#[derive(Default)]
pub(crate) struct Builder {
    fields: [Vec<i64>; FIELDS],
    /// Of each record: the ms of its clock, and of its latest event.
    clocks: Vec<(i64, i64)>,
    /// The first record and the last one.
    ends: Option<[RecordRef<'static>; 2]>,
    /// Of each event, in order of arrival. `seqs` end with the last one that has a number.
    devices: Vec<u32>,
    times: Vec<i64>,
    marks: Vec<Marks>,
    seqs: Vec<Option<u64>>,
    /// Each with its readings: the event, and the code of the value.
    metrics: Vec<(Metric, Vec<u32>, Vec<i64>)>,
    metric_numbers: FixedMap<Metric, usize>,
    shapes: Vec<Vec<usize>>,
    shape_numbers: FixedMap<Vec<usize>, usize>,
    last_shape: Option<(Arc<Shape>, usize)>,
    names: Codes,
    codes: Codes,
    weight: usize,
}

impl Builder {
    /// Whether the record can be restored from its events.
    pub fn accepts(record: &RecordRef<'_>, batch: &Batch) -> bool {
        let metrics = batch.shape.metrics();
        batch.rows() > 0
            && (record.rows as usize, (record.min_time, record.max_time)) == (batch.rows(), batch.time_range())
            && millpond_core::block::fits(batch)
            && metrics.iter().map(|metric| &metric.name).collect::<FixedSet<_>>().len() == metrics.len()
    }

    pub fn is_empty(&self) -> bool {
        self.ends.is_none()
    }

    pub fn weight(&self) -> usize {
        self.weight + (self.codes.bytes + self.names.bytes) / 12
    }

    /// Adds the next record, which it [accepts](Self::accepts).
    pub fn add(&mut self, record: &RecordRef<'_>, batch: &Batch) {
        let (shape, first, ms) = (self.shape(&batch.shape), self.times.len(), record.hlc.wall_ms());
        let fields = [
            record.seq.0 as i64,
            record.rows.into(),
            shape as i64,
            (record.hlc.0 & 0xffff) as i64 - next_counter(self.ends.map_or(0, |[_, last]| last.hlc.0), ms),
            record.written_ms.wrapping_sub(ms),
            (i64::from(record.incarnation.0) << 32) | i64::from(record.boot),
            (i64::from(record.behind_s) << 8) | i64::from(record.clock.0),
        ];
        self.fields.iter_mut().zip(fields).for_each(|(column, field)| column.push(field));
        self.clocks.push((ms, record.max_time.as_millis()));
        let record = RecordRef { payload: &[], ..*record };
        self.ends.get_or_insert([record; 2])[1] = record;

        for run in batch.runs() {
            self.devices.resize(first + run.end as usize, self.names.code(Value::Text(batch.device(run))) as u32);
        }
        self.times.extend(batch.times.iter().map(|time| time.0));
        self.marks.extend((0..batch.rows()).map(|row| batch.marks_of(row)));
        if !batch.seqs.is_empty() {
            self.seqs.resize(first, None);
            self.seqs.extend(&batch.seqs);
        }
        let mut readings = 0;
        for (column, metric) in batch.columns.iter().zip(&self.shapes[shape]) {
            let (_, events, codes) = &mut self.metrics[*metric];
            for (row, value) in (0..batch.rows()).filter_map(|row| Some((row, column.value(row)?))) {
                events.push((first + row) as u32);
                codes.push(self.codes.code(value));
                readings += 1;
            }
        }
        self.weight += weight(batch.rows(), readings);
    }

    fn shape(&mut self, shape: &Arc<Shape>) -> usize {
        if let Some((_, number)) = self.last_shape.as_ref().filter(|(last, _)| Arc::ptr_eq(last, shape)) {
            return *number;
        }
        let number = |metric: &Metric| {
            self.metric_numbers.get(metric).copied().unwrap_or_else(|| {
                self.metric_numbers.insert(metric.clone(), self.metrics.len());
                self.metrics.push((metric.clone(), Vec::new(), Vec::new()));
                self.weight += 32;
                self.metrics.len() - 1
            })
        };
        let metrics: Vec<usize> = shape.metrics().iter().map(number).collect();
        let number = *self.shape_numbers.entry(metrics).or_insert_with_key(|metrics| {
            self.weight += 8 * metrics.len();
            self.shapes.push(metrics.clone());
            self.shapes.len() - 1
        });
        self.last_shape = Some((shape.clone(), number));
        number
    }

    /// The value; `None` without records.
    pub fn finish(mut self, origin: Origin) -> Option<Vec<u8>> {
        let [first, last] = self.ends?;
        let sorted = self.sorted();
        let mut positions = vec![0; sorted.len()];
        (0..).zip(&sorted).for_each(|(position, event)| positions[*event as usize] = position);
        let mut writer = Writer::default();
        self.write_events(&mut writer, &sorted, &positions);
        self.write_records(&mut writer, &sorted, &positions);
        let tables = writer.finish();

        let written = self.fields[Field::Written as usize].iter().zip(&self.clocks);
        let written = written.map(|(after, (ms, _))| ms.wrapping_add(*after));
        let key = |event: u32| (self.devices[event as usize], self.times[event as usize]);
        let row = IndexRow {
            min_time: Timestamp(*self.times.iter().min()?),
            max_time: Timestamp(*self.times.iter().max()?),
            written_ms: written.clone().max()?,
            events: self.times.len() as u64,
            records: self.clocks.len() as u32,
            bytes: (COLUMNS_AT + tables.len()) as u32,
            last: last.seq,
            filter: Filter::Sealed(Facts {
                oldest_ms: written.min()?,
                clocks: [first.hlc, last.hlc],
                weight: self.weight() as u32,
                devices: self.names.len() as u32,
                has_equal_times: sorted.windows(2).any(|pair| key(pair[0]) == key(pair[1])),
            }),
        };
        Some(value(origin, (last.incarnation, last.boot), first.seq, &row, &tables))
    }

    /// The events by device, time and arrival.
    fn sorted(&self) -> Vec<u32> {
        let mut devices: Vec<usize> = (0..self.names.len()).collect();
        devices.sort_by_cached_key(|device| self.names.text(*device));
        let (mut next, mut start) = (vec![0; devices.len()], 0);
        self.devices.iter().for_each(|device| next[*device as usize] += 1);
        devices.iter().for_each(|device| start += std::mem::replace(&mut next[*device], start));
        let mut sorted = vec![0; self.devices.len()];
        for (event, device) in (0..).zip(&self.devices) {
            sorted[next[*device as usize]] = event;
            next[*device as usize] += 1;
        }
        for events in sorted.chunk_by_mut(|a, b| self.devices[*a as usize] == self.devices[*b as usize]) {
            events.sort_by_key(|event| self.times[*event as usize]);
        }
        sorted
    }

    fn write_events(&mut self, writer: &mut Writer, sorted: &[u32], positions: &[u32]) {
        let metrics = std::mem::take(&mut self.metrics);
        let times: Vec<i64> = sorted.iter().map(|event| self.times[*event as usize]).collect();
        let devices: Vec<u32> = sorted.iter().map(|event| self.devices[*event as usize]).collect();
        // By first row and count: consecutive rows are compressed once for all metrics that have them.
        let mut known = FixedMap::default();
        let has_event_marks = self.marks.iter().any(|marks| marks.of_reading() != *marks);
        let mut table =
            |writer: &mut Writer, kind, rows: &[(u32, i64)], bytes, rest: &dyn Fn(&[(u32, i64)]) -> Vec<Vec<u8>>| {
                let runs = rows.chunk_by(|a, b| devices[a.0 as usize] == devices[b.0 as usize]);
                let name = |row: u32| self.names.text(devices[row as usize] as usize);
                let runs: Vec<_> = runs.map(|run| (name(run[0].0), run.len())).collect();
                let time = |(row, _): &(u32, i64)| times[*row as usize];
                let is_whole = has_event_marks && matches!(kind, Kind::Events);
                let marks_of = |(row, _): &(u32, i64)| {
                    let marks = self.marks[sorted[*row as usize] as usize];
                    if is_whole { marks } else { marks.of_reading() }
                };
                writer.rows(
                    &runs,
                    bytes,
                    |at| (time(&rows[at]), time(&rows[at])),
                    |some| {
                        let rows = &rows[some];
                        let encode = || {
                            let times = encode_integers(&rows.iter().map(time).collect::<Vec<_>>());
                            vec![times, encode_marks(rows.iter().map(marks_of))]
                        };
                        let are_consecutive = (rows[rows.len() - 1].0 - rows[0].0) as usize + 1 == rows.len();
                        let mut columns = match are_consecutive && !is_whole {
                            true => known.entry((rows[0].0, rows.len())).or_insert_with(encode).clone(),
                            false => encode(),
                        };
                        columns.extend(rest(rows));
                        columns
                    },
                );
            };
        let mut rows: Vec<(u32, i64)> = (0..).zip(sorted).map(|(row, event)| (row, (*event).into())).collect();
        table(writer, Kind::Events, &rows, 0, &|rows| {
            let seqs = rows.iter().map(|(_, event)| self.seqs.get(*event as usize).copied().flatten());
            let (has, seqs): (Vec<_>, Vec<_>) = seqs.map(|seq| (seq.is_some() as i64, seq.unwrap_or(0) as i64)).unzip();
            if has.contains(&1) { vec![encode_integers(&has), encode_integers(&seqs)] } else { vec![Vec::new(); 2] }
        });
        writer.end_table(Kind::Events, &named(""));
        for (metric, events, codes) in metrics {
            rows.clear();
            if events.len() == sorted.len() {
                rows.extend((0..).zip(sorted).map(|(row, event)| (row, codes[*event as usize])));
            } else {
                rows.extend(events.iter().zip(&codes).map(|(event, code)| (positions[*event as usize], *code)));
                rows.sort_unstable();
            }
            table(
                writer,
                Kind::Readings,
                &rows,
                self.codes.mean_bytes(metric.value_type, codes.into_iter()),
                &|rows| {
                    let [values, texts] = self.codes.encode(metric.value_type, rows.iter().map(|(_, code)| *code));
                    vec![encode_integers(&rows.iter().map(|(row, _)| (*row).into()).collect::<Vec<_>>()), values, texts]
                },
            );
            writer.end_table(Kind::Readings, &metric);
        }
    }

    fn write_records(&self, writer: &mut Writer, sorted: &[u32], positions: &[u32]) {
        let form = |form: u8, numbers: Vec<i64>| [vec![form], encode_integers(&numbers)].concat();
        let shorter = |a: Vec<u8>, b: Vec<u8>| if a.len() <= b.len() { a } else { b };
        let mut columns: Vec<Vec<u8>> = self.fields.iter().map(|field| encode_integers(field)).collect();
        columns.push(shorter(
            form(0, self.clocks.iter().map(|(ms, _)| *ms).collect()),
            form(1, self.clocks.iter().map(|(ms, latest)| ms - latest).collect()),
        ));
        let mut shapes = Vec::new();
        for metrics in &self.shapes {
            [metrics.len()].iter().chain(metrics).for_each(|number| put(&mut shapes, *number as u64));
        }
        columns.push(shapes);

        let mut predictor = Predictor::new(sorted.len());
        let miss = |row: &u32| i64::from(*row) - (predictor.expected(), predictor.arrived(*row)).0;
        let mut arrival = form(0, positions.iter().map(miss).collect());
        if arrival.len() > sorted.len() / 16 {
            let mut ranks = vec![0; sorted.len()];
            let times: Vec<i64> = sorted.iter().map(|event| self.times[*event as usize]).collect();
            for (rank, row) in (0..).zip(by_time(&times)) {
                ranks[sorted[row as usize] as usize] = rank - i64::from(sorted[row as usize]);
            }
            arrival = shorter(arrival, form(1, ranks));
        }
        columns.push(arrival);
        writer.page(&[("", self.clocks.len())], (0, 0), columns);
        writer.end_table(Kind::Records, &named(""));
    }
}

fn value(
    origin: Origin,
    (incarnation, boot): (Incarnation, u32),
    first: Seq,
    row: &IndexRow,
    tables: &[u8],
) -> Vec<u8> {
    let mut value = [&[0; VALUE_HEADER][..], &row.encode(), tables].concat();
    let header = ValueHeader {
        is_sealed: true,
        class: Class::Raw,
        origin,
        incarnation,
        first,
        last: row.last,
        records: row.records,
        body_bytes: (value.len() - VALUE_HEADER) as u32,
        written_ms: row.written_ms,
        opening: boot << 10,
        behind_s: 0,
        clock: Default::default(),
        body_crc: crc32fast::hash(&value[VALUE_HEADER..]),
    };
    value[..VALUE_HEADER].copy_from_slice(&header.encode());
    value
}

/// Expects that devices take turns as they did the last time: if row r was followed by s, r + 1 is followed by s + 1.
pub(super) struct Predictor {
    /// For each row, one more than the row that followed the one before it.
    next: Vec<u32>,
    last: usize,
}

impl Predictor {
    pub fn new(rows: usize) -> Predictor {
        Predictor { next: (1..rows as u32 + 2).collect(), last: 0 }
    }

    pub fn expected(&self) -> i64 {
        self.next[self.last].into()
    }

    pub fn arrived(&mut self, row: u32) {
        self.next[self.last + 1] = row + 1;
        self.last = row as usize;
    }
}

/// The rows in order of time. Devices with good clocks send in about that order.
pub(super) fn by_time(times: &[i64]) -> Vec<u32> {
    let mut rows: Vec<u32> = (0..times.len() as u32).collect();
    rows.sort_by_key(|row| times[*row as usize]);
    rows
}
