//! The footer of a file: the positions of its rows, and the checksums of the whole file.

use std::{ops::Range, sync::Arc};

use base64ct::{Base64, Encoding as _};
use bytes::{Buf, Bytes, buf::Reader};
use parquet::{
    errors::{ParquetError, Result as Parquet},
    file::{
        metadata::{ColumnChunkMetaData, PageIndexPolicy, ParquetMetaData, ParquetMetaDataReader},
        reader::{ChunkReader, Length},
    },
};

use crate::{
    File, MetricOf, Unit,
    directory::Directory,
    error::{LakeError, Result},
    names::{MARKS_COLUMN, NANOSECOND_COLUMN},
    partial::Sums,
    shape::{Columns, METRICS},
    write::{BLOCK, KEY_BLOCKS, KEY_DEVICES, KEY_HOURS, KEY_METRICS, KEY_SUMS},
};

pub struct Footer {
    pub path: String,
    pub meta: ParquetMetaData,
    pub columns: Arc<Columns>,
    pub unit: Unit,
    /// The column with the remaining nanoseconds of `time`, if the file has such times.
    pub nanosecond: Option<usize>,
    /// The column with the marks of events, if the file has such events.
    pub marks: Option<usize>,
    pub bytes: u64,
    pub sums: Sums,
    pub directory: Directory,
    /// The positions of the hourly sums of each row group, where they exist.
    hours: Vec<Option<(u64, u64)>>,
    /// The checksums of the file's blocks.
    blocks: Vec<u32>,
}

impl Footer {
    /// Reads the end of a file: the bytes from [`File::tail`] on.
    pub fn read(file: &File, tail: Bytes) -> Result<Footer> {
        let damaged = |why: &str| LakeError::damaged(&file.path, why);
        if tail.len() as u64 != file.bytes.saturating_sub(file.tail) || !file.tail.is_multiple_of(BLOCK as u64) {
            return Err(damaged("its length is wrong"));
        }
        if crc32fast::hash(&tail) != file.tail_crc {
            return Err(damaged("the checksum of its footer does not match"));
        }
        let at_end = Pieces { bytes: file.bytes, pieces: vec![(file.tail, tail.clone())] };
        let meta = ParquetMetaDataReader::new()
            .with_page_index_policy(PageIndexPolicy::Required)
            .parse_and_finish(&at_end)
            .map_err(LakeError::parquet(&file.path))?;
        let keys = meta.file_metadata().key_value_metadata();
        let key = |name: &str| {
            keys.and_then(|keys| keys.iter().find(|key| key.key == name)?.value.as_deref())
                .ok_or_else(|| damaged("its footer has no checksums of its blocks"))
        };
        let metrics: Vec<MetricOf> =
            serde_json::from_str(key(KEY_METRICS)?).map_err(|error| LakeError::damaged(&file.path, error))?;
        let base64 = |text: &str| Base64::decode_vec(text).map_err(|_| damaged("its footer is malformed"));
        let sums = Sums::decode(&base64(key(KEY_SUMS)?)?).unwrap_or_default();
        // Files of earlier versions have neither.
        let hours = key(KEY_HOURS).ok().and_then(|json| serde_json::from_str(json).ok()).unwrap_or_default();
        let directory = match key(KEY_DEVICES) {
            Ok(text) => {
                let rows = meta.row_groups().iter().map(|group| group.num_rows() as usize);
                Directory::decode(&base64(text)?, rows).ok_or_else(|| damaged("its list of devices is malformed"))?
            }
            Err(_) => Directory::default(),
        };
        let blocks = base64(key(KEY_BLOCKS)?)?;
        let (words, rest) = blocks.as_chunks::<4>();
        let mut blocks: Vec<u32> = words.iter().map(|word| u32::from_le_bytes(*word)).collect();
        if !rest.is_empty() || blocks.len() as u64 * BLOCK as u64 != file.tail {
            return Err(damaged("the number of its blocks is wrong"));
        }
        blocks.extend(tail.chunks(BLOCK).map(crc32fast::hash));
        let columns = Arc::new(Columns::new(metrics));
        let (known, schema) = (METRICS + columns.metrics.len(), meta.file_metadata().schema_descr());
        let named =
            |at: usize, name: &str| (at < schema.num_columns() && schema.column(at).name() == name).then_some(at);
        let nanosecond = named(known, NANOSECOND_COLUMN);
        let known = known + usize::from(nanosecond.is_some());
        let marks = named(known, MARKS_COLUMN);
        if schema.num_columns() != known + usize::from(marks.is_some()) {
            return Err(damaged("it has unexpected columns"));
        }
        let (path, unit, bytes) = (file.path.clone(), file.unit, file.bytes);
        Ok(Footer { path, meta, columns, unit, nanosecond, marks, bytes, sums, directory, hours, blocks })
    }

    /// The latest time that a value of the column `time` can stand for, both in nanoseconds.
    pub fn latest(&self, time: i64) -> i64 {
        time.saturating_add(if self.nanosecond.is_some() { 999 } else { 0 })
    }

    /// The position of the hourly sums of a row group. `None` if it has none.
    pub fn hours(&self, group: usize) -> Option<Range<u64>> {
        let (at, bytes) = (*self.hours.get(group)?)?;
        let end = at.checked_add(bytes).filter(|end| *end <= self.bytes)?;
        Some(at..end)
    }

    /// Its approximate size in memory.
    pub fn weight(&self) -> usize {
        let sums: usize = self.sums.0.iter().flatten().map(|sums| size_of_val(&sums[..])).sum();
        self.meta.memory_size() + self.blocks.len() * 4 + self.hours.len() * 24 + sums + self.directory.weight() + 1024
    }

    pub fn groups(&self) -> usize {
        self.meta.num_row_groups()
    }

    pub fn rows(&self, group: usize) -> usize {
        self.meta.row_group(group).num_rows().max(0) as usize
    }

    pub fn chunk(&self, group: usize, column: usize) -> &ColumnChunkMetaData {
        self.meta.row_group(group).column(column)
    }

    /// The number of rows that have a value in a column.
    pub fn values(&self, group: usize, column: usize) -> usize {
        let nulls = self.chunk(group, column).statistics().and_then(|statistics| statistics.null_count_opt());
        self.rows(group).saturating_sub(nulls.unwrap_or(0) as usize)
    }

    /// The columns of the metrics that have values in a row group.
    pub fn filled(&self, group: usize) -> impl Iterator<Item = usize> {
        (METRICS..METRICS + self.columns.metrics.len()).filter(move |column| self.values(group, *column) > 0)
    }

    /// The parts of the file with the given rows of a column in a row group: dictionary and pages.
    pub fn parts(&self, group: usize, column: usize, rows: &Range<usize>) -> Vec<Range<u64>> {
        let (start, length) = self.chunk(group, column).byte_range();
        let end = start.saturating_add(length).min(self.bytes);
        let pages = self.pages(group, column);
        let begins = |at: usize| pages.get(at).map_or(end, |page| (page.offset as u64).clamp(start, end));
        let first_row = |at: usize| pages.get(at).map_or(usize::MAX, |page| page.first_row_index.max(0) as usize);
        let from = (0..pages.len()).take_while(|at| first_row(at + 1) <= rows.start).count();
        let to = (0..pages.len()).take_while(|at| first_row(*at) < rows.end).count();
        [start..begins(0), begins(from)..begins(to)].into_iter().filter(|part| !part.is_empty()).collect()
    }

    pub fn pages(&self, group: usize, column: usize) -> &[parquet::file::page_index::offset_index::PageLocation] {
        let index = self.meta.page_index().and_then(|index| index.offset_index(group, column));
        index.map_or(&[], |index| index.page_locations())
    }

    /// The range of whole blocks that contains a part of the file.
    pub fn around(&self, part: &Range<u64>) -> Range<u64> {
        let block = BLOCK as u64;
        part.start / block * block..part.end.div_ceil(block).saturating_mul(block).min(self.bytes)
    }

    /// Checks the bytes of whole blocks.
    pub fn check(&self, from: u64, bytes: &Bytes, expected: u64) -> Result<()> {
        if bytes.len() as u64 != expected {
            return Err(LakeError::damaged(&self.path, "it is shorter than expected"));
        }
        let first = (from / BLOCK as u64) as usize;
        for (at, block) in bytes.chunks(BLOCK).enumerate() {
            if self.blocks.get(first + at) != Some(&crc32fast::hash(block)) {
                let byte = from + (at * BLOCK) as u64;
                return Err(LakeError::damaged(
                    &self.path,
                    format!("the checksum of the block at byte {byte} does not match"),
                ));
            }
        }
        Ok(())
    }
}

/// Parts of a file in the form that the Parquet reader needs.
#[derive(Clone)]
pub struct Pieces {
    pub bytes: u64,
    pub pieces: Vec<(u64, Bytes)>,
}

impl Length for Pieces {
    fn len(&self) -> u64 {
        self.bytes
    }
}

impl ChunkReader for Pieces {
    type T = Reader<Bytes>;

    fn get_read(&self, start: u64) -> Parquet<Reader<Bytes>> {
        let held = |(from, bytes): &&(u64, Bytes)| (*from..=*from + bytes.len() as u64).contains(&start);
        let (from, bytes) = self.pieces.iter().find(held).ok_or_else(|| beyond(start))?;
        Ok(bytes.slice((start - from) as usize..).reader())
    }

    fn get_bytes(&self, start: u64, length: usize) -> Parquet<Bytes> {
        let end = start.checked_add(length as u64).ok_or_else(|| beyond(start))?;
        let held = |(from, bytes): &&(u64, Bytes)| *from <= start && end <= *from + bytes.len() as u64;
        let (from, bytes) = self.pieces.iter().find(held).ok_or_else(|| beyond(start))?;
        let at = (start - from) as usize;
        Ok(bytes.slice(at..at + length))
    }
}

fn beyond(at: u64) -> ParquetError {
    ParquetError::EOF(format!("byte {at} was not read"))
}
