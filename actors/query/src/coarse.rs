//! Where a result has a lower resolution than single values.

use std::collections::BTreeMap;

use millpond_core::time::Timestamp;

use crate::Resolution;

/// For each resolution, the earliest and the latest time at which a result has no finer one.
pub type Coarse = BTreeMap<Resolution, (Timestamp, Timestamp)>;

/// Adds a range of time at which a result has `resolution`.
pub fn widen(coarse: &mut Coarse, resolution: Resolution, (start, end): (Timestamp, Timestamp)) {
    coarse.entry(resolution).and_modify(|held| *held = (held.0.min(start), held.1.max(end))).or_insert((start, end));
}
