//! Writes sorted rows as a Parquet file, row group by row group.

use std::{
    collections::BTreeMap,
    io,
    sync::{Arc, Mutex, PoisonError},
};

use base64ct::{Base64, Encoding as _};
use bytes::Bytes;
use millpond_core::{
    batch::{Arena, ColumnValues},
    ranges::RangeSet,
    time::Timestamp,
    value::Value,
};
use parquet::{
    column::writer::ColumnWriter,
    data_type::ByteArray,
    errors::{ParquetError, Result},
    file::{metadata::KeyValue, writer::SerializedFileWriter},
};

use crate::{
    File, Names, Source, SpanOf, Tier, Unit,
    directory::Directory,
    file::{Kind, first_places},
    hours::{self, hours_of, sums_of},
    partial::Sums,
    rows::{Head, Rows, Sparse},
    shape::{self, Columns, METRICS, OptionalColumns},
};

/// Keys in the footer. The first is for people and other programs, the others are for this crate.
pub const KEY_METRICS: &str = "millpond.metrics";
pub const KEY_BLOCKS: &str = "millpond.blocks";
pub const KEY_SUMS: &str = "millpond.sums";
pub const KEY_HOURS: &str = "millpond.hours";
pub const KEY_DEVICES: &str = "millpond.devices";

/// Must be increased when the same rows give other bytes, so that a file name never stands for two contents.
pub const LAYOUT: u32 = 4;

/// Whether a time is not a whole number of microseconds.
pub fn is_finer(time: i64) -> bool {
    time % Unit::Us.nanos() != 0
}

/// How files are split. A row group ends at the first device after `rows`, at the latest after `rows_max` rows, or the
/// maximum number of values or of bytes of text.
#[derive(Clone, Copy, Debug)]
pub struct Cut {
    pub rows: usize,
    pub rows_max: usize,
    pub heap_max: usize,
    pub page_rows: usize,
    /// The size of a part of an upload. S3 requires at least 5 MiB, and some stores require equal sizes.
    pub part: usize,
}

impl Default for Cut {
    fn default() -> Cut {
        Cut { rows: 64 << 10, rows_max: 256 << 10, heap_max: 16 << 20, page_rows: 16 << 10, part: 8 << 20 }
    }
}

/// A row group ends when it has so many values.
const VALUES_MAX: usize = 2 << 20;

/// The size of the blocks that have a checksum each.
pub const BLOCK: usize = 64 << 10;

pub struct FileWriter {
    columns: Arc<Columns>,
    optional: OptionalColumns,
    cut: Cut,
    zstd: i32,
    /// Created with the first row group, whose rows determine the encodings.
    parquet: Option<SerializedFileWriter<Sink>>,
    sink: Sink,
    rows: Rows,
    sums: Sums,
    directory: Directory,
    /// The position and length of the hourly sums of each row group.
    hours: Vec<Option<(u64, u64)>>,
    seen: Seen,
    values: Scratch,
}

#[derive(Default)]
struct Seen {
    rows: u64,
    times: Option<(i64, i64)>,
    /// With the indexes of the metrics of which each has values.
    devices: BTreeMap<Arc<str>, RangeSet>,
    spans: BTreeMap<Source, (u64, u64)>,
}

/// The metadata of a written file.
pub struct Finished {
    pub columns: Arc<Columns>,
    seen: Seen,
    bytes: u64,
    tail: u64,
    tail_crc: u32,
}

impl FileWriter {
    pub fn new(columns: Arc<Columns>, optional: OptionalColumns, zstd: i32, cut: Cut) -> Result<FileWriter> {
        Ok(FileWriter {
            rows: Rows::of(&columns),
            columns,
            optional,
            cut,
            zstd,
            parquet: None,
            sink: Sink::default(),
            sums: Sums::default(),
            directory: Directory::default(),
            hours: Vec::new(),
            seen: Seen::default(),
            values: Scratch::default(),
        })
    }

    /// Appends a row. Rows must be in the order of their heads. Each value comes with the index of its metric.
    pub fn push<'v>(&mut self, head: &Head<'_>, cells: impl Iterator<Item = (usize, Value<'v>)>) -> Result<()> {
        let rows = self.rows.len();
        let other_device = rows > 0 && **self.rows.device_name(rows - 1) != *head.device;
        let full = rows >= self.cut.rows_max || self.rows.heap >= self.cut.heap_max || self.rows.values >= VALUES_MAX;
        if full || (other_device && rows >= self.cut.rows) {
            self.end_group()?;
        }
        let row = self.rows.len();
        self.rows.push(head);
        cells.for_each(|(column, value)| self.rows.cell(row, column, value));
        Ok(())
    }

    /// Takes the bytes that are ready.
    pub fn take_bytes(&mut self) -> Bytes {
        std::mem::take(&mut self.sink.lock().ready).into()
    }

    /// The number of bytes in complete row groups.
    pub fn bytes_written(&self) -> u64 {
        self.sink.lock().total
    }

    /// Completes the file and returns its remaining bytes.
    pub fn finish(mut self) -> Result<(Finished, Bytes)> {
        self.end_group()?;
        let mut parquet = self.open()?;
        let (tail, blocks) = self.sink.seal();
        let base64 = |bytes: &[u8]| Base64::encode_string(bytes);
        let blocks: Vec<u8> = blocks.iter().flat_map(|crc| crc.to_le_bytes()).collect();
        let json = |value: serde_json::Result<String>| value.unwrap_or_default();
        for (key, value) in [
            (KEY_METRICS, json(serde_json::to_string(&self.columns.metrics))),
            (KEY_BLOCKS, base64(&blocks)),
            (KEY_SUMS, base64(&self.sums.encode())),
            (KEY_DEVICES, base64(&self.directory.encode()?)),
            (KEY_HOURS, json(serde_json::to_string(&self.hours))),
        ] {
            parquet.append_key_value_metadata(KeyValue::new(key.to_owned(), value));
        }
        parquet.finish()?;
        let rest = self.take_bytes();
        let state = self.sink.lock();
        let (bytes, tail_crc) = (state.total, state.block.clone().finalize());
        drop(state);
        Ok((Finished { columns: self.columns, seen: self.seen, bytes, tail, tail_crc }, rest))
    }

    fn end_group(&mut self) -> Result<()> {
        if self.rows.len() == 0 {
            return Ok(());
        }
        let mut parquet = self.open()?;
        let rows = &self.rows;
        self.seen.note(rows);
        self.sums.0.push(sums_of(rows));
        self.directory.add(rows);
        let mut group = parquet.next_row_group()?;
        let mut column = 0;
        while let Some(mut writer) = group.next_column()? {
            match column {
                0..METRICS => self.values.write_fixed(column, rows, writer.untyped())?,
                _ => match rows.metrics.get(column - METRICS) {
                    Some(metric) => self.values.write_metric(metric, rows.len(), writer.untyped())?,
                    None if self.optional.has_nanosecond && column == METRICS + rows.metrics.len() => {
                        write_nanoseconds(rows, writer.untyped())?;
                    }
                    None => write_marks(rows, writer.untyped())?,
                },
            }
            writer.close()?;
            column += 1;
        }
        group.close()?;
        self.hours.push(match hours_of(rows) {
            Some(hours) => {
                let (at, bytes) = (parquet.bytes_written() as u64, hours::encode(&hours)?);
                parquet.write_all(&bytes)?;
                Some((at, bytes.len() as u64))
            }
            None => None,
        });
        self.parquet = Some(parquet);
        self.rows.clear();
        Ok(())
    }

    fn open(&mut self) -> Result<SerializedFileWriter<Sink>> {
        if let Some(open) = self.parquet.take() {
            return Ok(open);
        }
        let repeats: Vec<bool> = self.rows.metrics.iter().map(repeats).collect();
        let properties = self.columns.properties(self.zstd, self.cut.page_rows, &repeats)?;
        SerializedFileWriter::new(self.sink.clone(), self.columns.schema(self.optional)?, properties)
    }
}

impl Seen {
    fn note(&mut self, rows: &Rows) {
        self.rows += rows.len() as u64;
        let mut devices = Vec::new();
        for row in 0..rows.len() {
            let time = rows.time[row];
            self.times = Some(self.times.map_or((time, time), |(min, max)| (min.min(time), max.max(time))));
            if row == 0 || rows.device[row] != rows.device[row - 1] {
                devices.push((rows.device_name(row), RangeSet::default()));
            }
        }
        for (column, metric) in (0..).zip(&rows.metrics) {
            let device_of = |row: &u32| rows.device[*row as usize] as usize;
            for run in metric.rows.chunk_by(|a, b| device_of(a) == device_of(b)) {
                devices[device_of(&run[0])].1.insert(column, column);
            }
        }
        for (name, metrics) in devices {
            self.devices.entry(name.clone()).or_default().merge(&metrics);
        }
        let mut spans: Vec<Option<(u64, u64)>> = vec![None; rows.sources().len()];
        for (source, record) in rows.source.iter().zip(&rows.record) {
            let span = spans[*source as usize].get_or_insert((*record, *record));
            *span = (span.0.min(*record), span.1.max(*record));
        }
        for (source, span) in rows.sources().iter().zip(spans) {
            if let Some((first, last)) = span {
                let known = self.spans.entry(source.clone()).or_insert((first, last));
                *known = (known.0.min(first), known.1.max(last));
            }
        }
    }
}

impl Finished {
    pub fn into_file(self, path: String, tier: Tier, tenant: Arc<str>, day: i32) -> Arc<File> {
        let Seen { rows, times, devices, spans } = self.seen;
        let (min_time, max_time) = times.unwrap_or_default();
        Arc::new(File {
            path,
            tier,
            tenant,
            day,
            shape: self.columns.id.clone(),
            unit: Unit::Us,
            rows,
            bytes: self.bytes,
            tail: self.tail,
            tail_crc: self.tail_crc,
            min_time: Timestamp(min_time),
            max_time: Timestamp(max_time),
            min_device: devices.keys().next().cloned().unwrap_or_default(),
            max_device: devices.keys().next_back().cloned().unwrap_or_default(),
            added: 0,
            kinds: kinds_of(&devices, self.columns.metrics.len()),
            metrics: self.columns.metrics.as_slice().into(),
            devices: Some(Names::new(devices.into_keys().collect())),
            spans: Some(spans.into_iter().map(|(source, (first, last))| SpanOf { source, first, last }).collect()),
        })
    }
}

/// See [`File::kinds`].
fn kinds_of(devices: &BTreeMap<Arc<str>, RangeSet>, columns: usize) -> Vec<Kind> {
    let all = first_places(columns);
    if devices.values().all(|metrics| *metrics == all) {
        return Vec::new();
    }
    let mut kinds = BTreeMap::new();
    for (place, metrics) in (0..).zip(devices.values()) {
        let new = || Kind { devices: RangeSet::default(), metrics: metrics.clone() };
        kinds.entry(Vec::from_iter(metrics.iter())).or_insert_with(new).devices.insert(place, place);
    }
    kinds.into_values().collect()
}

/// Number of values that are checked to choose an encoding.
const SAMPLE: usize = 64 << 10;

/// Whether a dictionary and the indexes into it are smaller than the plain numbers. Those are compressed to about five
/// bytes each when few of them repeat.
fn repeats(metric: &Sparse) -> bool {
    let ColumnValues::F64(values) = &metric.column.values else { return true };
    let mut bits: Vec<u64> = values.iter().take(SAMPLE).map(|value| value.to_bits()).collect();
    let all = bits.len();
    bits.sort_unstable();
    bits.dedup();
    let place_bits = usize::BITS as usize - bits.len().leading_zeros() as usize;
    all == 0 || bits.len() * 8 + all * place_bits / 8 < all * 5
}

/// Buffers that are reused for each column.
#[derive(Default)]
struct Scratch {
    levels: Vec<i16>,
    numbers: Vec<i64>,
}

impl Scratch {
    fn write_fixed(&mut self, column: usize, rows: &Rows, writer: &mut ColumnWriter<'_>) -> Result<()> {
        let all = 0..rows.len();
        let text = |text: &str| ByteArray::from(text.as_bytes().to_vec());
        self.levels.clear();
        self.numbers.clear();
        match column {
            shape::DEVICE => {
                let mut names: Vec<ByteArray> = Vec::with_capacity(rows.len());
                for row in all {
                    let same = row > 0 && rows.device[row] == rows.device[row - 1];
                    names.push(if same { names[row - 1].clone() } else { text(rows.device_name(row)) });
                }
                write_bytes(writer, &names, None)
            }
            shape::TIME => {
                self.numbers.extend(rows.time.iter().map(|time| time.div_euclid(Unit::Us.nanos())));
                write_i64(writer, &self.numbers, None)
            }
            shape::SEQ => {
                self.levels.extend(rows.seq.iter().map(|seq| i16::from(seq.is_some())));
                self.numbers.extend(rows.seq.iter().flatten().map(|seq| *seq as i64));
                write_i64(writer, &self.numbers, Some(&self.levels))
            }
            shape::SITE | shape::ORIGIN => {
                let name = |source: &Source| match column {
                    shape::SITE => text(&source.site),
                    _ => text(&source.origin.to_string()),
                };
                let names: Vec<ByteArray> = rows.sources().iter().map(name).collect();
                let values: Vec<ByteArray> = rows.source.iter().map(|source| names[*source as usize].clone()).collect();
                write_bytes(writer, &values, None)
            }
            shape::INCARNATION => {
                let values: Vec<i32> = all.map(|row| rows.source_of(row).incarnation.0 as i32).collect();
                write_i32(writer, &values)
            }
            shape::RECORD => {
                self.numbers.extend(rows.record.iter().map(|record| *record as i64));
                write_i64(writer, &self.numbers, None)
            }
            _ => {
                let texts = || rows.marks.iter().map(|marks| shape::quality_text(marks.quality()));
                self.levels.extend(texts().map(|text| i16::from(text.is_some())));
                let values: Vec<ByteArray> = texts().flatten().map(text).collect();
                write_bytes(writer, &values, Some(&self.levels))
            }
        }
    }

    fn write_metric(&mut self, metric: &Sparse, rows: usize, writer: &mut ColumnWriter<'_>) -> Result<()> {
        self.levels.clear();
        self.levels.resize(rows, 0);
        metric.rows.iter().for_each(|row| self.levels[*row as usize] = 1);
        let levels = Some(&self.levels[..]);
        match (&metric.column.values, writer) {
            (ColumnValues::F64(values), ColumnWriter::DoubleColumnWriter(writer)) => {
                writer.write_batch(values, levels, None).map(drop)
            }
            (ColumnValues::Bool(values), ColumnWriter::BoolColumnWriter(writer)) => {
                writer.write_batch(values, levels, None).map(drop)
            }
            (ColumnValues::I64(values), writer) => write_i64(writer, values, levels),
            (ColumnValues::Text(values) | ColumnValues::Bytes(values), writer) => {
                write_bytes(writer, &shared(values), levels)
            }
            _ => Err(mismatch()),
        }
    }
}

/// Values that refer to a shared copy of the arena.
fn shared(arena: &Arena) -> Vec<ByteArray> {
    let bytes = Bytes::copy_from_slice(&arena.bytes);
    let start = |at: usize| if at == 0 { 0 } else { arena.ends[at - 1] as usize };
    (0..arena.ends.len()).map(|at| ByteArray::from(bytes.slice(start(at)..arena.ends[at] as usize))).collect()
}

fn write_nanoseconds(rows: &Rows, writer: &mut ColumnWriter<'_>) -> Result<()> {
    let rests: Vec<i32> = rows.time.iter().map(|time| time.rem_euclid(Unit::Us.nanos()) as i32).collect();
    write_i32(writer, &rests)
}

fn write_marks(rows: &Rows, writer: &mut ColumnWriter<'_>) -> Result<()> {
    let codes = || rows.marks.iter().map(|marks| shape::marks_code(*marks));
    let levels: Vec<i16> = codes().map(|code| i16::from(code.is_some())).collect();
    write_i64(writer, &Vec::from_iter(codes().flatten()), Some(&levels))
}

fn write_i32(writer: &mut ColumnWriter<'_>, values: &[i32]) -> Result<()> {
    match writer {
        ColumnWriter::Int32ColumnWriter(writer) => writer.write_batch(values, None, None).map(drop),
        _ => Err(mismatch()),
    }
}

fn write_i64(writer: &mut ColumnWriter<'_>, values: &[i64], levels: Option<&[i16]>) -> Result<()> {
    match writer {
        ColumnWriter::Int64ColumnWriter(writer) => writer.write_batch(values, levels, None).map(drop),
        _ => Err(mismatch()),
    }
}

fn write_bytes(writer: &mut ColumnWriter<'_>, values: &[ByteArray], levels: Option<&[i16]>) -> Result<()> {
    match writer {
        ColumnWriter::ByteArrayColumnWriter(writer) => writer.write_batch(values, levels, None).map(drop),
        _ => Err(mismatch()),
    }
}

fn mismatch() -> ParquetError {
    ParquetError::General("a column has the wrong type".to_owned())
}

/// The output of the Parquet writer: bytes that wait to be taken, and checksums of all of them.
#[derive(Clone, Default)]
struct Sink(Arc<Mutex<Stream>>);

#[derive(Default)]
struct Stream {
    ready: Vec<u8>,
    total: u64,
    blocks: Vec<u32>,
    /// The checksum of the current block.
    block: crc32fast::Hasher,
    /// From here on everything is one block, the tail.
    sealed: bool,
}

impl Sink {
    fn lock(&self) -> std::sync::MutexGuard<'_, Stream> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns where the tail begins, and the checksums of the blocks before it.
    fn seal(&self) -> (u64, Vec<u32>) {
        let mut stream = self.lock();
        stream.sealed = true;
        ((stream.blocks.len() * BLOCK) as u64, stream.blocks.clone())
    }
}

impl io::Write for Sink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut stream = self.lock();
        stream.ready.extend_from_slice(bytes);
        let mut rest = bytes;
        while !rest.is_empty() {
            let room = if stream.sealed { rest.len() } else { BLOCK - (stream.total as usize % BLOCK) };
            let (now, later) = rest.split_at(room.min(rest.len()));
            stream.block.update(now);
            stream.total += now.len() as u64;
            if !stream.sealed && stream.total.is_multiple_of(BLOCK as u64) {
                let block = std::mem::take(&mut stream.block);
                stream.blocks.push(block.finalize());
            }
            rest = later;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
