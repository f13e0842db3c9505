//! Reads one metric of many blocks, for queries over many devices.

use std::ops::Range;

use super::{
    BlockError,
    column::{self, Memory},
    decode, header,
    names::{self, Names},
    read,
    text::TextBudget,
    wire::Reader,
};
use crate::{
    batch::{Column, ColumnValues},
    marks::Marks,
    time::Timestamp,
};

/// Reads one metric of blocks. A sender mostly has the same devices in each block, so their names are decoded only once.
#[derive(Debug, Default)]
pub struct MetricReader {
    memory: Memory,
    readings: Readings,
}

/// The readings of one metric in a block, device by device.
#[derive(Debug)]
pub struct Readings {
    pub times: Vec<Timestamp>,
    pub column: Column,
    pub unit: String,
    seqs: Vec<Option<u64>>,
    marks: Vec<Marks>,
    counts: Vec<u32>,
    /// The device tables of recent blocks, their memory, and the position of this block's.
    tables: Vec<Table>,
    tables_bytes: usize,
    table: usize,
    /// How often `tables` was emptied.
    generation: u64,
}

/// Limits for the device tables that a reader remembers.
const TABLES_MAX: usize = 256;
const TABLES_BYTES_MAX: usize = 4 << 20;

#[derive(Debug)]
struct Table {
    encoded: Box<[u8]>,
    names: Names,
}

impl Default for Readings {
    fn default() -> Readings {
        Readings {
            times: Vec::new(),
            column: Column { values: ColumnValues::F64(Vec::new()), present: None },
            unit: String::new(),
            seqs: Vec::new(),
            marks: Vec::new(),
            counts: Vec::new(),
            tables: Vec::new(),
            tables_bytes: 0,
            table: 0,
            generation: 0,
        }
    }
}

impl MetricReader {
    /// Reads `metric` of a block, whose checksum is verified; `None` when the block has no such metric. Without
    /// `are_named`, the names of the devices are not valid.
    ///
    /// # Errors
    /// When the block is damaged.
    pub fn read(&mut self, block: &[u8], metric: &str, are_named: bool) -> Result<Option<&Readings>, BlockError> {
        let header = header::Header::read(block)?;
        if !header::is_undamaged(block) {
            return Err(BlockError::Checksum);
        }
        let mut reader = Reader::new(&block[header::BYTES..]);
        let shape = header::shape_bytes(&mut reader)?;
        let Some((column, value_type, unit)) = read::position(shape, header.columns, metric)? else { return Ok(None) };
        unit.clone_into(&mut self.readings.unit);
        let (rows, devices) = (header.summary.rows as usize, header.summary.devices as usize);
        let memory = &mut self.memory;
        self.readings.read_names(&mut reader, devices, are_named)?;
        let Readings { times, column: values, seqs, marks, counts, .. } = &mut self.readings;
        *counts = names::decode_counts(&mut reader, devices, rows).ok_or(TABLE)?;
        *times = decode::times(&mut reader, rows, counts, memory).ok_or(BlockError::Malformed("times"))?;
        seqs.clear();
        if header.has_seqs {
            *seqs = decode::seqs(&mut reader, rows, counts, memory).ok_or(BlockError::Malformed("sequence numbers"))?;
        }
        marks.clear();
        if header.has_marks {
            *marks = decode::marks(&mut reader, rows, memory).ok_or(BlockError::Malformed("marks"))?;
        }
        for _ in 0..column {
            column::body(&mut reader).ok_or(column::MALFORMED)?;
        }
        *values = column::decode(&mut reader, value_type, rows, counts, memory, &mut TextBudget::default())?;
        Ok(Some(&self.readings))
    }
}

const TABLE: BlockError = BlockError::Malformed("device table");

impl Readings {
    /// The rows of each device.
    #[inline]
    pub fn runs(&self) -> impl Iterator<Item = Range<usize>> {
        let mut end = 0;
        self.counts.iter().map(move |count| {
            let start = end;
            end += *count as usize;
            start..end
        })
    }

    /// The names of the devices, if they were requested.
    pub fn devices(&self) -> impl Iterator<Item = &str> {
        self.tables.get(self.table).into_iter().flat_map(|table| table.names.iter())
    }

    /// Identifies the block's devices: a generation, and a small number within it. Earlier generations do not recur.
    pub fn table(&self) -> (u64, usize) {
        (self.generation, self.table)
    }

    #[inline]
    pub fn seq(&self, row: usize) -> Option<u64> {
        self.seqs.get(row).copied().flatten()
    }

    #[inline]
    pub fn marks_of(&self, row: usize) -> Marks {
        self.marks.get(row).copied().unwrap_or_default()
    }

    /// Whether each row has a value, and all of them are good.
    pub fn is_plain(&self) -> bool {
        self.column.present.is_none() && self.marks.is_empty()
    }

    fn read_names(&mut self, reader: &mut Reader<'_>, devices: usize, are_wanted: bool) -> Result<(), BlockError> {
        let rest = reader.rest();
        let is_same = |table: &Table| table.names.ends.len() == devices && rest.starts_with(&table.encoded);
        if let Some(known) = self.tables.iter().position(is_same) {
            self.table = known;
            reader.take(self.tables[known].encoded.len()).ok_or(TABLE)?;
            return Ok(());
        }
        let is_full = self.tables.len() >= TABLES_MAX || self.tables_bytes >= TABLES_BYTES_MAX;
        // Known tables are the quickest to skip, so the first ones are decoded in any case.
        if is_full && !are_wanted {
            return names::skip_names(reader, devices).ok_or(TABLE);
        }
        let names = names::decode_names(reader, devices).ok_or(TABLE)?;
        let encoded: Box<[u8]> = rest[..rest.len() - reader.rest().len()].into();
        if is_full {
            (self.tables, self.tables_bytes) = (Vec::new(), 0);
            self.generation += 1;
        }
        self.tables_bytes += encoded.len() + names.text.len() + size_of_val(&*names.ends);
        self.table = self.tables.len();
        self.tables.push(Table { encoded, names });
        Ok(())
    }
}
