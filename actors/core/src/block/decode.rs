//! Decodes blocks.

use std::sync::Arc;

use super::{
    BlockError,
    column::{self, Memory},
    header::{self, Header},
    keys, names, stream,
    text::TextBudget,
    wire::Reader,
};
use crate::{
    batch::{Batch, Shape},
    marks::Marks,
    simd,
    time::Timestamp,
};

/// Reads blocks, and caches the last shapes, so that batches of the same shape share it.
#[derive(Debug, Default)]
pub struct Decoder {
    /// Newest first: the number of columns and the encoded shape in the block, and the decoded shape.
    shapes: Vec<(u16, Box<[u8]>, Arc<Shape>)>,
    memory: Memory,
}

/// Maximum number of cached shapes.
const SHAPES_MAX: usize = 16;
/// Longer shapes are not cached, because a shape from an untrusted sender may be as long as its block.
const SHAPE_BYTES_MAX: usize = 16 << 10;

impl Decoder {
    pub fn new() -> Decoder {
        Decoder::default()
    }

    /// Reads `block`, which must be exactly one block. The checksum is verified before anything after the header is
    /// read.
    pub fn decode(&mut self, block: &[u8]) -> Result<Batch, BlockError> {
        let header = Header::read(block)?;
        if !header::is_undamaged(block) {
            return Err(BlockError::Checksum);
        }
        let rows = header.summary.rows as usize;
        let mut reader = Reader::new(&block[header::BYTES..]);
        let shape = self.shape(header::shape_bytes(&mut reader)?, header.columns)?;
        let memory = &mut self.memory;
        let (names, counts) = names::decode(&mut reader, header.summary.devices as usize, rows)
            .ok_or(BlockError::Malformed("device table"))?;
        let mut batch = Batch::with_devices(shape, names.text, &names.ends, &counts);
        batch.times = times(&mut reader, rows, &counts, memory).ok_or(BlockError::Malformed("times"))?;
        check_times(&header, &batch)?;
        if header.has_seqs {
            batch.seqs = seqs(&mut reader, rows, &counts, memory).ok_or(BlockError::Malformed("sequence numbers"))?;
        }
        if header.has_marks {
            batch.marks = marks(&mut reader, rows, memory).ok_or(BlockError::Malformed("marks"))?;
        }
        let mut budget = TextBudget::default();
        batch.columns.clear();
        for metric in batch.shape.metrics() {
            batch.columns.push(column::decode(&mut reader, metric.value_type, rows, &counts, memory, &mut budget)?);
        }
        if reader.rest().is_empty() { Ok(batch) } else { Err(column::MALFORMED) }
    }

    fn shape(&mut self, bytes: &[u8], columns: u16) -> Result<Arc<Shape>, BlockError> {
        let known = self.shapes.iter().position(|(count, known, _)| *count == columns && **known == *bytes);
        if let Some(at) = known {
            self.shapes[..=at].rotate_right(1);
            return Ok(self.shapes[0].2.clone());
        }
        let shape = Arc::new(header::read_shape(bytes, columns)?);
        if bytes.len() <= SHAPE_BYTES_MAX {
            self.shapes.truncate(SHAPES_MAX - 1);
            self.shapes.insert(0, (columns, bytes.into(), shape.clone()));
        }
        Ok(shape)
    }
}

pub(super) fn times(
    reader: &mut Reader<'_>,
    rows: usize,
    counts: &[u32],
    memory: &mut Memory,
) -> Option<Vec<Timestamp>> {
    let unit = reader.u8().filter(|&unit| unit <= 9)?;
    keys::decode(reader, rows, counts, &mut memory.scratch, &mut memory.keys)?;
    let power = 10i64.pow(u32::from(unit));
    let mut times = Vec::new();
    simd::extend(&mut times, &memory.keys, move |key| Timestamp(key.wrapping_mul(power)));
    Some(times)
}

/// Retention and queries rely on the header, so its times must match the rows.
fn check_times(header: &Header, batch: &Batch) -> Result<(), BlockError> {
    let same = (header.summary.min_time, header.summary.max_time) == batch.time_range();
    if same || batch.rows() == 0 { Ok(()) } else { Err(BlockError::Malformed("range of times")) }
}

pub(super) fn seqs(
    reader: &mut Reader<'_>,
    rows: usize,
    counts: &[u32],
    memory: &mut Memory,
) -> Option<Vec<Option<u64>>> {
    let are_all_present = stream::skip_constant(reader, 1);
    if !are_all_present {
        stream::decode(reader, rows, &mut memory.work)?;
    }
    keys::decode(reader, rows, counts, &mut memory.scratch, &mut memory.keys)?;
    if are_all_present {
        return Some(memory.keys.iter().map(|&key| Some(key as u64)).collect());
    }
    let present = column::to_flags(&memory.work)?;
    Some(present.iter().zip(&memory.keys).map(|(&present, &key)| present.then_some(key as u64)).collect())
}

pub(super) fn marks(reader: &mut Reader<'_>, rows: usize, memory: &mut Memory) -> Option<Vec<Marks>> {
    stream::decode(reader, rows, &mut memory.work)?;
    memory.work.iter().map(|&key| Marks::from_code(key)).collect()
}
