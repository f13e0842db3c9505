//! The layout of records in a value of the journal.
//!
//! A value is a header followed by records. It has at most 65,520 bytes, unless it contains a single larger record. It
//! never changes, but a [segment](crate::history) can replace values of events. Numbers are little-endian.
//!
//! ```text
//! value header, 80 bytes                       record header, 40 bytes
//!  0  8  magic "MPvalue\x01"                    0  4  bytes of payload
//!  8  1  class                                  4  4  sequence number less the first of the value
//!  9  1  state of the clock, then 2 zeros       8  4  rows (events)
//! 12  4  incarnation                           12  1  kind
//! 16 16  origin                                13  3  zero
//! 32  8  first sequence number                 16  8  hybrid logical clock
//! 40  8  last sequence number                  24  8  first event time, ns
//! 48  4  records                               32  8  last event time, ns
//! 52  4  bytes after this header               40  …  payload
//! 56  8  written at, ms
//! 64  4  opening of the store that wrote it
//! 68  4  s that the wall clock was behind the hybrid logical clocks
//! 72  4  CRC32 of what follows the header
//! 76  4  CRC32 of bytes 0 to 76
//! ```
//!
//! The header alone identifies the value and its length, so that it can be found in a file whose trees are lost. The
//! opening shows which of two values with the same sequence numbers was committed: the earlier opening wrote its value
//! just before it crashed, and the numbers were assigned again.

use millpond_core::{
    clock::ClockState,
    ids::{Incarnation, Origin, Seq},
    record::{Class, Hlc, RecordKind},
    time::Timestamp,
};

pub(crate) const MAGIC: [u8; 8] = *b"MPvalue\x01";
const MAGIC_OF_SEGMENT: [u8; 8] = *b"MPvalue\x02";
pub(crate) const VALUE_HEADER: usize = 80;
pub(crate) const RECORD_HEADER: usize = 40;

/// A decoded record. The payload is borrowed from the store's page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordRef<'a> {
    pub incarnation: Incarnation,
    pub seq: Seq,
    pub kind: RecordKind,
    pub hlc: Hlc,
    /// Number of events in the payload.
    pub rows: u32,
    pub min_time: Timestamp,
    pub max_time: Timestamp,
    /// The node's age time when the record was committed, in ms. It equals the wall clock unless that was wrong at some
    /// time.
    pub written_ms: i64,
    /// Seconds that the node's wall clock was behind `hlc` then, which is never set back.
    pub behind_s: u32,
    /// How well it was synchronized. Replicas do not have this.
    pub clock: ClockState,
    /// Number of times that the store had been opened by then.
    pub boot: u32,
    pub payload: &'a [u8],
}

impl RecordRef<'_> {
    /// Its size in the journal, if its value has no other record.
    pub fn stored_bytes(&self) -> u64 {
        (VALUE_HEADER + RECORD_HEADER + self.payload.len()) as u64
    }

    /// The node's wall clock when the record was committed, accurate to a second if it had been set back.
    pub fn committed_at(&self) -> Timestamp {
        self.hlc.committed_at(self.behind_s)
    }
}

/// The content of a value's header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ValueHeader {
    /// The content is a segment instead of records.
    pub is_sealed: bool,
    pub class: Class,
    pub origin: Origin,
    pub incarnation: Incarnation,
    pub first: Seq,
    pub last: Seq,
    pub records: u32,
    pub body_bytes: u32,
    pub written_ms: i64,
    pub opening: u32,
    pub behind_s: u32,
    pub clock: ClockState,
    pub body_crc: u32,
}

/// Why bytes are not a value of the journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum BadValue {
    #[error("the value's header is damaged")]
    Header,
    #[error("the value is truncated")]
    Short,
    #[error("the value's content does not match its checksum")]
    Body,
    #[error("a record inside the value is malformed")]
    Record,
}

impl ValueHeader {
    pub fn encode(&self) -> [u8; VALUE_HEADER] {
        let mut out = [0; VALUE_HEADER];
        out[0..8].copy_from_slice(if self.is_sealed { &MAGIC_OF_SEGMENT } else { &MAGIC });
        out[8] = self.class as u8;
        out[9] = self.clock.0;
        out[12..16].copy_from_slice(&self.incarnation.0.to_le_bytes());
        out[16..32].copy_from_slice(&self.origin.0);
        out[32..40].copy_from_slice(&self.first.0.to_le_bytes());
        out[40..48].copy_from_slice(&self.last.0.to_le_bytes());
        out[48..52].copy_from_slice(&self.records.to_le_bytes());
        out[52..56].copy_from_slice(&self.body_bytes.to_le_bytes());
        out[56..64].copy_from_slice(&self.written_ms.to_le_bytes());
        out[64..68].copy_from_slice(&self.opening.to_le_bytes());
        out[68..72].copy_from_slice(&self.behind_s.to_le_bytes());
        out[72..76].copy_from_slice(&self.body_crc.to_le_bytes());
        let crc = crc32fast::hash(&out[..76]);
        out[76..80].copy_from_slice(&crc.to_le_bytes());
        out
    }

    /// Reads and checks the first 80 bytes; more may follow.
    pub fn decode(bytes: &[u8]) -> Result<ValueHeader, BadValue> {
        let bytes = bytes.get(..VALUE_HEADER).ok_or(BadValue::Short)?;
        let is_sealed = bytes[..8] == MAGIC_OF_SEGMENT;
        if bytes[..8] != MAGIC && !is_sealed || crc32fast::hash(&bytes[..76]) != u32_at(bytes, 76) {
            return Err(BadValue::Header);
        }
        let class = Class::ALL.into_iter().find(|class| *class as u8 == bytes[8]).ok_or(BadValue::Header)?;
        let mut origin = Origin::default();
        origin.0.copy_from_slice(&bytes[16..32]);
        let header = ValueHeader {
            is_sealed,
            class,
            origin,
            incarnation: Incarnation(u32_at(bytes, 12)),
            first: Seq(u64_at(bytes, 32)),
            last: Seq(u64_at(bytes, 40)),
            records: u32_at(bytes, 48),
            body_bytes: u32_at(bytes, 52),
            written_ms: u64_at(bytes, 56) as i64,
            opening: u32_at(bytes, 64),
            behind_s: u32_at(bytes, 68),
            clock: ClockState(bytes[9]),
            body_crc: u32_at(bytes, 72),
        };
        let plausible = header.first.0 >= 1 && header.first <= header.last && header.records >= 1;
        if plausible { Ok(header) } else { Err(BadValue::Header) }
    }

    /// The header, if a row of the journal's table stands for a segment.
    pub fn of_segment(row: &[u8]) -> Option<ValueHeader> {
        row.starts_with(&MAGIC_OF_SEGMENT).then(|| ValueHeader::decode(row).ok())?
    }

    pub fn value_bytes(&self) -> u64 {
        VALUE_HEADER as u64 + u64::from(self.body_bytes)
    }
}

/// A value with valid checksums.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Value<'a> {
    pub header: ValueHeader,
    pub body: &'a [u8],
}

impl<'a> Value<'a> {
    /// Checks header and content. Bytes after the value are ignored.
    pub fn parse(bytes: &'a [u8]) -> Result<Value<'a>, BadValue> {
        let header = ValueHeader::decode(bytes)?;
        let end = header.value_bytes() as usize;
        let body = bytes.get(VALUE_HEADER..end).ok_or(BadValue::Short)?;
        if crc32fast::hash(body) != header.body_crc {
            return Err(BadValue::Body);
        }
        Ok(Value { header, body })
    }

    /// The records in the order of their sequence numbers. Ends after the first malformed one. Those of a segment
    /// must be restored instead.
    pub fn records(&self) -> Records<'a> {
        Records {
            header: self.header,
            rest: self.body,
            left: if self.header.is_sealed { 0 } else { self.header.records },
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Records<'a> {
    header: ValueHeader,
    rest: &'a [u8],
    left: u32,
}

impl<'a> Iterator for Records<'a> {
    type Item = Result<RecordRef<'a>, BadValue>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.left == 0 {
            return None;
        }
        let record = self.take();
        self.left = if record.is_ok() { self.left - 1 } else { 0 };
        Some(record)
    }
}

impl<'a> Records<'a> {
    fn take(&mut self) -> Result<RecordRef<'a>, BadValue> {
        let (head, rest) = self.rest.split_at_checked(RECORD_HEADER).ok_or(BadValue::Record)?;
        let (payload, rest) = rest.split_at_checked(u32_at(head, 0) as usize).ok_or(BadValue::Record)?;
        let seq = self.header.first.0.checked_add(u64::from(u32_at(head, 4))).ok_or(BadValue::Record)?;
        let kind = RecordKind::from_u8(head[12]).ok_or(BadValue::Record)?;
        if seq > self.header.last.0 || kind.class() != self.header.class {
            return Err(BadValue::Record);
        }
        self.rest = rest;
        Ok(RecordRef {
            incarnation: self.header.incarnation,
            seq: Seq(seq),
            kind,
            hlc: Hlc(u64_at(head, 16)),
            rows: u32_at(head, 8),
            min_time: Timestamp(u64_at(head, 24) as i64),
            max_time: Timestamp(u64_at(head, 32) as i64),
            written_ms: self.header.written_ms,
            behind_s: self.header.behind_s,
            clock: self.header.clock,
            boot: self.header.opening >> 10,
            payload,
        })
    }
}

/// The writer's data, which is the same for every value of a commit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Author {
    pub origin: Origin,
    pub incarnation: Incarnation,
    pub opening: u32,
    pub written_ms: i64,
    pub behind_s: u32,
    pub clock: ClockState,
}

/// Writes a value into `out`, which must have exactly the right length. `records` must not be empty, must have one
/// class, and must be in the order of their sequence numbers.
pub(crate) fn write_value<'a>(
    out: &mut [u8],
    author: Author,
    class: Class,
    records: impl Iterator<Item = (Seq, &'a crate::Append)>,
) {
    let (mut first, mut last, mut count, mut at) = (None, Seq(0), 0u32, VALUE_HEADER);
    for (seq, append) in records {
        let first = *first.get_or_insert(seq);
        let head = &mut out[at..at + RECORD_HEADER];
        head[0..4].copy_from_slice(&(append.payload.len() as u32).to_le_bytes());
        head[4..8].copy_from_slice(&((seq.0 - first.0) as u32).to_le_bytes());
        head[8..12].copy_from_slice(&append.rows.to_le_bytes());
        head[12..16].copy_from_slice(&[append.kind as u8, 0, 0, 0]);
        head[16..24].copy_from_slice(&append.hlc.0.to_le_bytes());
        head[24..32].copy_from_slice(&append.min_time.0.to_le_bytes());
        head[32..40].copy_from_slice(&append.max_time.0.to_le_bytes());
        at += RECORD_HEADER;
        out[at..at + append.payload.len()].copy_from_slice(&append.payload);
        at += append.payload.len();
        (last, count) = (seq, count + 1);
    }
    debug_assert_eq!(at, out.len());
    let header = ValueHeader {
        is_sealed: false,
        class,
        origin: author.origin,
        incarnation: author.incarnation,
        first: first.unwrap_or(last),
        last,
        records: count,
        body_bytes: (at - VALUE_HEADER) as u32,
        written_ms: author.written_ms,
        opening: author.opening,
        behind_s: author.behind_s,
        clock: author.clock,
        body_crc: crc32fast::hash(&out[VALUE_HEADER..]),
    };
    out[..VALUE_HEADER].copy_from_slice(&header.encode());
}

#[inline]
pub(crate) fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]])
}

#[inline]
pub(crate) fn u64_at(bytes: &[u8], at: usize) -> u64 {
    (u64::from(u32_at(bytes, at + 4)) << 32) | u64::from(u32_at(bytes, at))
}

#[cfg(test)]
mod tests;
