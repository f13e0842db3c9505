//! Decodes the record batches of a fetch, as a consumer that reads only what is committed.
//!
//! ```text
//! batch    0 first offset i64   8 length of the rest i32   12 leader epoch i32   16 version 2   17 CRC-32C of the rest
//!         21 attributes u16: bits 0 to 2 codec, 3 the broker's time, 4 transactional, 5 control
//!         23 last offset - first i32   27 first time i64   35 latest time i64   43 producer i64
//!         51 its epoch i16   53 its sequence i32   57 records i32   61 the records, packed by the codec
//! record  length, attributes u8, time - first, offset - first, key, value, headers
//! ```
//! Numbers of a batch are big-endian. Those of a record are zigzag varints, and a length of -1 stands for null.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use anyhow::{Context, Result, bail, ensure};
use bytes::{Buf, Bytes};

use super::compression::{UNPACKED_BYTES_MAX, unpack};

const LENGTH_END: usize = 12;
const VERSION_AT: usize = 16;
const CODEC: u16 = 0b111;
const HAS_BROKER_TIME: u16 = 1 << 3;
const IS_TRANSACTIONAL: u16 = 1 << 4;
const IS_CONTROL: u16 = 1 << 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Aborted {
    pub producer: i64,
    pub first_offset: i64,
}

/// The batches of one partition.
pub struct Batches {
    rest: Bytes,
    /// Those that have not begun yet. The next one is last.
    aborted: Vec<Aborted>,
    /// The producers that are within such a transaction.
    aborting: BTreeSet<i64>,
}

#[derive(Clone)]
pub struct Batch {
    /// Compaction can remove the last records, but leaves this as it is.
    pub next_offset: i64,
    pub leader_epoch: i32,
    /// 0 for the marker of a transaction, and for one that was aborted.
    pub count: u32,
    first_offset: i64,
    attributes: u16,
    first_ms: i64,
    latest_ms: i64,
    producer: i64,
    packed: Bytes,
}

pub struct Records {
    batch: Batch,
    rest: Bytes,
    left: u32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub offset: i64,
    /// Negative when it has none.
    pub time_ms: i64,
    pub key: Option<Bytes>,
    /// `None` for a tombstone.
    pub value: Option<Bytes>,
    /// As they were sent. Only a dead letter needs them.
    pub headers: Bytes,
}

impl Batches {
    pub fn new(bytes: Bytes, mut aborted: Vec<Aborted>) -> Batches {
        aborted.sort_by_key(|transaction| std::cmp::Reverse(transaction.first_offset));
        Batches { rest: bytes, aborted, aborting: BTreeSet::new() }
    }

    /// The size of the batches that are left.
    pub fn bytes(&self) -> usize {
        self.rest.len()
    }

    /// `None` at the end. The broker may have cut the last batch off.
    pub fn next_batch(&mut self) -> Result<Option<Batch>> {
        let Some(mut length) = self.rest.get(LENGTH_END - 4..LENGTH_END) else { return Ok(None) };
        let length = usize::try_from(length.get_i32()).context("a batch has a negative length")?;
        if self.rest.len() - LENGTH_END < length {
            return Ok(None);
        }
        let mut batch = Batch::decode(self.rest.split_to(LENGTH_END + length))?;
        while let Some(begun) = self.aborted.pop_if(|transaction| transaction.first_offset < batch.next_offset) {
            self.aborting.insert(begun.producer);
        }
        if batch.attributes & IS_CONTROL != 0 {
            self.aborting.remove(&batch.producer);
            batch.count = 0;
        } else if batch.attributes & IS_TRANSACTIONAL != 0 && self.aborting.contains(&batch.producer) {
            batch.count = 0;
        }
        Ok(Some(batch))
    }
}

impl Batch {
    fn decode(mut bytes: Bytes) -> Result<Batch> {
        let version = *bytes.get(VERSION_AT).context("a batch is too short")?;
        ensure!(
            version == 2,
            "its records have the format {version}, and the node reads only that of Kafka 0.11 and later"
        );
        let first_offset = bytes.try_get_i64()?;
        let _length = bytes.try_get_i32()?;
        let leader_epoch = bytes.try_get_i32()?;
        let _version = bytes.try_get_u8()?;
        let checksum = bytes.try_get_u32()?;
        let is_intact = checksum == crc32c::crc32c(&bytes);
        let attributes = bytes.try_get_u16()?;
        // The mock cluster of librdkafka writes markers without a checksum.
        let is_bare_marker = checksum == 0 && attributes & IS_CONTROL != 0;
        ensure!(is_intact || is_bare_marker, "the batch at offset {first_offset} has a wrong checksum");
        let offsets = i64::from(bytes.try_get_i32()?) + 1;
        let first_ms = bytes.try_get_i64()?;
        let latest_ms = bytes.try_get_i64()?;
        let producer = bytes.try_get_i64()?;
        let _producer_epoch = bytes.try_get_i16()?;
        let _sequence = bytes.try_get_i32()?;
        let count = u32::try_from(bytes.try_get_i32()?).context("a batch has a negative number of records")?;
        let next_offset = first_offset.checked_add(offsets).filter(|_| first_offset >= 0 && offsets > 0);
        let next_offset = next_offset.context("a batch has invalid offsets")?;
        Ok(Batch {
            next_offset,
            leader_epoch,
            count,
            first_offset,
            attributes,
            first_ms,
            latest_ms,
            producer,
            packed: bytes,
        })
    }

    pub fn records(&self) -> Result<Records> {
        let rest = match self.count {
            0 => Bytes::new(),
            _ => unpack(self.attributes & CODEC, &self.packed, UNPACKED_BYTES_MAX)?,
        };
        Ok(Records { batch: self.clone(), rest, left: self.count })
    }
}

impl Records {
    /// The size of the records that are left.
    pub fn bytes(&self) -> usize {
        self.rest.len()
    }

    pub fn next_record(&mut self) -> Result<Option<Record>> {
        if self.left == 0 {
            ensure!(self.rest.is_empty(), "it has more records than it declares");
            return Ok(None);
        }
        self.left -= 1;
        let batch = &self.batch;
        let mut bytes = sized(&mut self.rest)?.context("a record has no length")?;
        let _attributes = bytes.try_get_u8()?;
        let own_ms = batch.first_ms.saturating_add(varint(&mut bytes)?);
        let time_ms = if batch.attributes & HAS_BROKER_TIME != 0 { batch.latest_ms } else { own_ms };
        let offset = batch.first_offset.saturating_add(varint(&mut bytes)?);
        ensure!((batch.first_offset..batch.next_offset).contains(&offset), "the offset {offset} is outside of it");
        let key = sized(&mut bytes)?;
        let value = sized(&mut bytes)?;
        Ok(Some(Record { offset, time_ms, key, value, headers: bytes }))
    }
}

impl Record {
    /// The names and values of its headers, up to a malformed one.
    pub fn each_header(&self) -> impl Iterator<Item = (Bytes, Bytes)> {
        let mut rest = self.headers.clone();
        let count = varint(&mut rest).unwrap_or(0);
        (0..count).map_while(move |_| Some((sized(&mut rest).ok()??, sized(&mut rest).ok()?.unwrap_or_default())))
    }
}

fn varint(bytes: &mut Bytes) -> Result<i64> {
    let mut zigzag = 0;
    for shift in (0..64).step_by(7) {
        let byte = bytes.try_get_u8()?;
        zigzag |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok((zigzag >> 1) as i64 ^ -((zigzag & 1) as i64));
        }
    }
    bail!("a number has more than 10 bytes")
}

fn sized(bytes: &mut Bytes) -> Result<Option<Bytes>> {
    let Ok(length) = usize::try_from(varint(bytes)?) else { return Ok(None) };
    ensure!(length <= bytes.len(), "a record is cut off");
    Ok(Some(bytes.split_to(length)))
}

/// For fuzzing. No checksum would fit, so the bytes are also taken as the records of a batch, after its attributes.
pub fn decode_any(bytes: &[u8]) {
    let read = |batch: &Batch| -> Result<()> {
        let mut records = batch.records()?;
        while records.next_record()?.is_some() {}
        Ok(())
    };
    let mut bytes = Bytes::copy_from_slice(bytes);
    let mut batches = Batches::new(bytes.clone(), vec![Aborted { producer: 0, first_offset: 0 }]);
    while let Ok(Some(batch)) = batches.next_batch() {
        let _ = read(&batch);
    }
    if let Ok(attributes) = bytes.try_get_u8() {
        let _ = read(&Batch {
            next_offset: i64::MAX,
            leader_epoch: 0,
            count: u32::MAX,
            first_offset: 0,
            attributes: attributes.into(),
            first_ms: 0,
            latest_ms: 0,
            producer: 0,
            packed: bytes,
        });
    }
}
