//! The index has one row per value of the journal, so that queries by time and device, and retention, need not read the
//! values.
//!
//! ```text
//!  0  8  first event time, ns         40  8  last sequence number
//!  8  8  last event time, ns          48  1  filter: 0 none, any device may be inside; 1 here; 2 in table `bloom`
//! 16  8  written at, ms               49  …  filter, at most 32 bytes
//! 24  8  events
//! 32  4  records
//! 36  4  bytes of the value
//!
//! a segment has the filter 3, and in its place:
//! 49  8  oldest record written at, ms   73  4  weight
//! 57 16  clocks of the first and the    77  4  twice its devices, and 1 if one has events of equal time
//!        last record
//! ```

use millpond_core::{ids::Seq, record::Hlc, time::Timestamp};

use crate::{
    fault::Fault,
    layout::{u32_at, u64_at},
};

const FIXED: usize = 49;
const INLINE_MAX: usize = 32;
pub(crate) const SEALED_ROW: usize = FIXED + 32;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct IndexRow {
    pub min_time: Timestamp,
    pub max_time: Timestamp,
    pub written_ms: i64,
    pub events: u64,
    pub records: u32,
    pub bytes: u32,
    pub last: Seq,
    pub filter: Filter,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Filter {
    None,
    Inline(Vec<u8>),
    /// In the table `bloom` under the same sequence number.
    Apart,
    /// The value is a segment, which lists its devices.
    Sealed(Facts),
}

/// What is known of a segment without reading it. Its `written_ms` is that of its newest record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Facts {
    pub oldest_ms: i64,
    pub clocks: [Hlc; 2],
    pub weight: u32,
    pub devices: u32,
    pub has_equal_times: bool,
}

impl IndexRow {
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(FIXED + INLINE_MAX);
        out.extend_from_slice(&self.min_time.0.to_le_bytes());
        out.extend_from_slice(&self.max_time.0.to_le_bytes());
        out.extend_from_slice(&self.written_ms.to_le_bytes());
        out.extend_from_slice(&self.events.to_le_bytes());
        out.extend_from_slice(&self.records.to_le_bytes());
        out.extend_from_slice(&self.bytes.to_le_bytes());
        out.extend_from_slice(&self.last.0.to_le_bytes());
        match &self.filter {
            Filter::None => out.push(0),
            Filter::Inline(filter) => {
                out.push(1);
                out.extend_from_slice(filter);
            }
            Filter::Apart => out.push(2),
            Filter::Sealed(facts) => {
                out.push(3);
                out.extend(facts.oldest_ms.to_le_bytes());
                out.extend(facts.clocks.iter().flat_map(|clock| clock.0.to_le_bytes()));
                out.extend(facts.weight.to_le_bytes());
                out.extend((2 * facts.devices + u32::from(facts.has_equal_times)).to_le_bytes());
            }
        }
        out
    }

    pub fn decode(row: &[u8]) -> Result<IndexRow, Fault> {
        if row.len() < FIXED || row.len() > FIXED + INLINE_MAX {
            return Err(Fault::corrupt(format!("a row of the index has {} bytes", row.len())));
        }
        Ok(IndexRow {
            min_time: Timestamp(u64_at(row, 0) as i64),
            max_time: Timestamp(u64_at(row, 8) as i64),
            written_ms: u64_at(row, 16) as i64,
            events: u64_at(row, 24),
            records: u32_at(row, 32),
            bytes: u32_at(row, 36),
            last: Seq(u64_at(row, 40)),
            filter: match row[48] {
                0 => Filter::None,
                1 => Filter::Inline(row[FIXED..].to_vec()),
                2 => Filter::Apart,
                3 if row.len() == SEALED_ROW => Filter::Sealed(Facts {
                    oldest_ms: u64_at(row, 49) as i64,
                    clocks: [57, 65].map(|at| Hlc(u64_at(row, at))),
                    weight: u32_at(row, 73),
                    devices: u32_at(row, 77) / 2,
                    has_equal_times: row[77] % 2 == 1,
                }),
                other => return Err(Fault::corrupt(format!("a row of the index has a filter of kind {other}"))),
            },
        })
    }

    /// Only the first and the last event time of an encoded row.
    pub fn times(row: &[u8]) -> Option<(i64, i64)> {
        (row.len() >= FIXED).then(|| (u64_at(row, 0) as i64, u64_at(row, 8) as i64))
    }

    pub fn facts(&self) -> Option<Facts> {
        if let Filter::Sealed(facts) = self.filter { Some(facts) } else { None }
    }

    /// When its oldest record was written.
    pub fn oldest_ms(&self) -> i64 {
        self.facts().map_or(self.written_ms, |facts| facts.oldest_ms)
    }

    /// Whether a filter of this size is stored in the row.
    pub fn fits_inline(filter: &[u8]) -> bool {
        filter.len() <= INLINE_MAX
    }

    /// Whether the value may contain events of `start..end` (half open).
    pub fn overlaps(&self, start: Timestamp, end: Timestamp) -> bool {
        self.min_time <= self.max_time && self.min_time < end && self.max_time >= start
    }
}
