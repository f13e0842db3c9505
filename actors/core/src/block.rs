//! Blocks: encoded batches. The same bytes are sent, stored on disk, and delivered to the cloud.
//!
//! # Format v1 Numbers are little-endian; varints are LEB128, signed ones zigzag. Rows are ordered by device.
//!
//! ```text
//! header, 40 bytes
//!      0  4  magic     C1 'M' 'P' 'B' (no JSON text and no MessagePack value starts with C1)
//!      4  1  version   1
//!      5  1  flags     1 has sequence numbers, 2 has marks
//!      6  2  columns
//!      8  4  length    of the whole block
//!     12  4  crc       CRC-32 (IEEE) of the whole block without these four bytes
//!     16  4  rows
//!     20  4  devices
//!     24  8  min time  nanoseconds since 1970, of all rows
//!     32  8  max time
//! shape     length u32, then for each column:
//!           type u8 (0 f64, 1 i64, 2 bool, 3 text, 4 bytes), name, unit (each: varint length, bytes)
//! devices   names and rows of each          described in names.rs
//! times     unit u8 (times are keys × 10^unit nanoseconds, up to 9), keys      described in keys.rs
//! [seqs]    stream of all rows: 1 present, 0 absent; keys
//! [marks]   stream of all rows, with the codes of marks.rs      described in stream.rs
//! columns   one after another               described in column.rs
//! ```
//!
//! How numbers are compressed: in each column, decimals with a common exponent become integers (`float.rs`). Integers
//! become differences within each device, and the first values of the devices are stored separately (`keys.rs`).
//! Differences are stored in runs of 128: the run's minimum is subtracted, and the rest is packed to the run's width
//! (`stream.rs`, `pack.rs`). Decoding has no branch per value.
//!
//! # Trust A block may come from an untrusted sender. [`Decoder::decode`] verifies the checksum first, and then checks
//! every length and count against the available bytes and [`crate::limits`] before it allocates memory. No input makes
//! it panic. Statistics are not verified.

use crate::{batch::Batch, marks::Marks, time::Timestamp, value::Value};

mod column;
mod decode;
mod encode;
mod float;
mod header;
mod keys;
mod metric;
mod names;
mod pack;
mod read;
mod stats;
mod stream;
#[cfg(test)]
mod tests;
mod text;
mod wire;

pub use decode::Decoder;
pub use metric::{MetricReader, Readings};
pub use stats::ColumnStats;

/// The content of a block's header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Summary {
    /// Length of the block.
    pub bytes: u32,
    pub rows: u32,
    pub devices: u32,
    /// Of all rows; [`crate::batch::UNTIMED`] when a row has no time. Both are 0 in a block without rows.
    pub min_time: Timestamp,
    pub max_time: Timestamp,
}

/// Why bytes cannot be read as a block, or a batch cannot be one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BlockError {
    #[error("not a block: it does not start with the magic number")]
    NotABlock,
    #[error("a block of version {0}, which this program does not support")]
    Version(u8),
    #[error("the block has {have} bytes, but its header requires {want}")]
    Length { have: usize, want: usize },
    #[error("the block is damaged: its checksum does not match")]
    Checksum,
    #[error("the block has {have} {what}, more than {limit}")]
    TooLarge { what: &'static str, have: usize, limit: usize },
    #[error("the block is malformed in its {0}")]
    Malformed(&'static str),
}

/// Blocks of at most `max_bytes` each, and within the limits of a block. Several runs of a device are joined, as by
/// [`Batch::grouped`]. A single row that is larger gets a block of its own.
pub fn encode_split(batch: &Batch, max_bytes: usize) -> Vec<Vec<u8>> {
    encode::encode_split(batch, max_bytes)
}

/// One block, for a batch that cannot be split, such as the content of one record.
///
/// # Errors
/// When the batch exceeds a limit of a block, because readers would refuse it.
pub fn encoded(batch: &Batch) -> Result<Vec<u8>, BlockError> {
    encode::encoded(batch)
}

/// Whether one block can hold `batch`, whatever its length in bytes.
pub fn fits(batch: &Batch) -> bool {
    encode::check_limits(batch, 0..batch.rows()).is_ok()
}

/// Whether any event of a block has marks.
pub fn has_marks(block: &[u8]) -> bool {
    header::Header::read(block).is_ok_and(|header| header.has_marks)
}

/// Whether `bytes` start like a block of any version.
pub fn is_block(bytes: &[u8]) -> bool {
    bytes.starts_with(&header::MAGIC)
}

/// Reads the header only; the checksum is not verified.
pub fn peek(block: &[u8]) -> Result<Summary, BlockError> {
    header::Header::read(block).map(|header| header.summary)
}

/// Approximate memory of a block after decoding, without its texts. Reads the header only.
pub fn decoded_bytes(block: &[u8]) -> Result<usize, BlockError> {
    let header = header::Header::read(block)?;
    let seq = if header.has_seqs { size_of::<Option<u64>>() } else { 0 };
    Ok(header.summary.rows as usize * (size_of::<Timestamp>() + seq + size_of::<f64>() * usize::from(header.columns)))
}

/// Calls `point` for each value of `metric` of `device` and its quality, in the order of the rows; other columns are
/// not decoded, and the checksum is not verified. `false` when the block has no such device or metric.
pub fn read_series(
    block: &[u8],
    device: &str,
    metric: &str,
    point: &mut dyn FnMut(Timestamp, Marks, Value<'_>),
) -> Result<bool, BlockError> {
    read::series(block, device, metric, point)
}

/// The unit of a metric; empty when it has none, or the block has no such metric.
pub fn unit<'a>(block: &'a [u8], metric: &str) -> Result<&'a str, BlockError> {
    read::unit(block, metric)
}

/// Calls `device` with the name and the number of rows of each device.
pub fn devices(block: &[u8], device: &mut dyn FnMut(&str, u32)) -> Result<(), BlockError> {
    read::devices(block, device)
}

/// The hashes of the devices ([`crate::ids::device_hash`]), as in the journal's index.
pub fn device_hashes(block: &[u8]) -> Result<Vec<u64>, BlockError> {
    let mut hashes = Vec::new();
    read::devices(block, &mut |name, _| hashes.push(crate::ids::device_hash(name)))?;
    Ok(hashes)
}

/// The statistics of `metric` over the whole block; `None` when it has no such metric or no statistics.
pub fn statistics(block: &[u8], metric: &str) -> Result<Option<ColumnStats>, BlockError> {
    read::statistics(block, metric)
}
