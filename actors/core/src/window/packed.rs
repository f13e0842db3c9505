//! Encodes panes in columns, so that a pane needs about as much space as an event with the same values.
//!
//! A record is a map in MessagePack: the window, the quantiles, the basis, and two [blocks](crate::block).
//!
//! ```text
//! panes    device  the key                time  start
//!          no      position of the pane in the record
//!          length  end − start, in ns
//!          revision
//!          state   1 open, 2 merged, 4 has partial aggregates
//! metrics  device  the metric's name      time  0
//!          pane    its no; omitted when each metric is in every pane
//!          count   omitted when all are 1
//!          skipped omitted when all are 0
//!          value   of a metric with one value: all its aggregates, which `alone` lists
//!          sum, min, max, mean, stddev, first, last, q0, q1 …   the aggregates of the window
//!          increase, rate
//!          total, decimals, ulps          in place of a mean: total ÷ (10^decimals × count), with ulps added to its bits
//!          high, low, least, greatest     partial aggregates: the exact sum, minimum and maximum
//!          s0, s1, s2, unit               and the exact sum of squares: 192 bits in units of 2^(unit − 1074)
//! ```
//! Partial aggregates that need more than that are stored next to the blocks, by the row of their metric. Panes that do
//! not fit into this format are stored as a list in MessagePack, like all records of earlier versions.

mod means;
mod packer;
mod read;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use self::packer::Packer;
use super::{Basis, Pane, stats::Stats};
use crate::record::{self, Blob, Undecodable};

const OPEN: i64 = 1;
const MERGED: i64 = 2;
const SHARE: i64 = 4;

const VALUE: usize = 0;
const AGGREGATES: usize = 1;
const SUM: usize = 1;
const MIN: usize = 2;
const MAX: usize = 3;
const MEAN: usize = 4;
const STDDEV: usize = 5;
const BOUNDS: usize = 8;
const INCREASE: usize = 12;
const RATE: usize = 13;
const QUANTILES: usize = 14;
const NUMBERS: [&str; QUANTILES] = [
    "value", "sum", "min", "max", "mean", "stddev", "first", "last", "high", "low", "least", "greatest", "increase",
    "rate",
];
const SQUARES: [&str; 4] = ["s0", "s1", "s2", "unit"];
const TOTALS: [&str; 3] = ["total", "decimals", "ulps"];

/// The payload of a record of kind [`Panes`](record::RecordKind::Panes).
pub fn encode_panes(panes: &[Pane]) -> Vec<u8> {
    let mut packer = Packer::default();
    let is_packed = panes.iter().all(|pane| packer.add(pane));
    if is_packed { packer.finish() } else { record::encode(&panes) }
}

/// Decodes records of this and of earlier versions.
///
/// # Errors
/// When the bytes contain no panes.
pub fn decode_panes(bytes: &[u8]) -> Result<Vec<Pane>, Undecodable> {
    if !is_packed(bytes) {
        return record::decode(bytes);
    }
    let packed: Packed = record::decode(bytes)?;
    packed.panes()?.ok_or_else(|| Undecodable::new("the columns do not contain panes"))
}

/// The window of the panes in a record, found without decoding them. `None` for records that are not in columns.
pub fn window_of(bytes: &[u8]) -> Option<String> {
    #[derive(Deserialize)]
    struct Head {
        window: String,
    }
    is_packed(bytes).then(|| record::decode::<Head>(bytes).ok()).flatten().map(|head| head.window)
}

/// Whether panes are encoded in columns, which earlier versions cannot read.
pub fn is_packed(bytes: &[u8]) -> bool {
    // The column format is a map; single panes are a list.
    bytes.first().is_some_and(|first| first & 0xf0 == 0x80)
}

#[derive(Serialize, Deserialize)]
struct Packed {
    window: String,
    quantiles: Vec<f64>,
    /// Flags of the aggregates of metrics with one value.
    alone: u8,
    panes: Blob,
    metrics: Blob,
    /// By row of `metrics`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    rest: BTreeMap<u32, Stats>,
    /// By the `no` of a merged pane.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    versions: BTreeMap<i64, Vec<u64>>,
    /// That of all its panes.
    #[serde(default, skip_serializing_if = "Basis::is_default")]
    basis: Basis,
}
