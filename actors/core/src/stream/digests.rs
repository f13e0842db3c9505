//! Compares computed results with stored ones, by the [slots](Slot) in which they are revised.

use std::collections::{BTreeMap, BTreeSet};

use crate::{batch::Batch, correction::revised::Slot, ids::device_hash, time::Timestamp, value::Value};

/// A device, the metric that is revised or an empty one for all, and a slot.
type Key = (String, String, Slot);

/// The time and a hash of each reading. So it does not matter how they are divided among events.
#[derive(Debug, Default)]
pub struct Digests(BTreeMap<Key, Vec<(Timestamp, u64)>>);

/// A slot whose stored readings are not the computed ones.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    pub device: String,
    /// Empty for all metrics of the device.
    pub metric: String,
    pub slot: Slot,
    pub stored: usize,
    pub computed: usize,
    /// The times of the results that are missing, if all stored ones are right.
    pub missing: Option<BTreeSet<Timestamp>>,
}

impl Digests {
    /// With `by_metric`, each metric is revised alone.
    pub fn of(batches: &[Batch], by_metric: bool) -> Digests {
        let mut all: BTreeMap<Key, Vec<_>> = BTreeMap::new();
        for batch in batches {
            for (metric, column) in batch.shape.metrics().iter().zip(&batch.columns) {
                let name = device_hash(&metric.name);
                let revised = if by_metric { &*metric.name } else { "" };
                for run in batch.runs() {
                    let readings = Vec::from_iter(run.rows().filter_map(|row| {
                        Some((batch.times[row], name.rotate_left(17) ^ hash_of(column.value(row)?)))
                    }));
                    for some in readings.chunk_by(|one, other| Slot::of(one.0) == Slot::of(other.0)) {
                        let key = (batch.device(run).to_owned(), revised.to_owned(), Slot::of(some[0].0));
                        all.entry(key).or_default().extend(some);
                    }
                }
            }
        }
        all.values_mut().for_each(|readings| readings.sort_unstable());
        Digests(all)
    }

    /// Where these, which are computed, differ from stored ones.
    pub fn differences(&self, stored: &Digests) -> Vec<Difference> {
        let difference = |key: &Key| {
            let [computed, stored] = [self, stored].map(|of| of.0.get(key).map_or(&[][..], Vec::as_slice));
            let times = BTreeSet::from_iter(stored.iter().map(|(time, _)| *time));
            let (known, missing): (Vec<_>, Vec<_>) =
                computed.iter().copied().partition(|(time, _)| times.contains(time));
            let (device, metric, slot) = key.clone();
            let missing = (known == stored).then(|| missing.iter().map(|(time, _)| *time).collect());
            Difference { device, metric, slot, stored: stored.len(), computed: computed.len(), missing }
        };
        let keys = BTreeSet::from_iter(self.0.keys().chain(stored.0.keys()));
        keys.into_iter().filter(|key| self.0.get(*key) != stored.0.get(*key)).map(difference).collect()
    }
}

/// Equal for an integer and the same number with a point.
fn hash_of(value: Value<'_>) -> u64 {
    match value {
        Value::Text(text) => device_hash(text),
        Value::Bytes(bytes) => device_hash(&String::from_utf8_lossy(bytes)),
        number => (number.as_f64().unwrap_or_default() + 0.0).to_bits(),
    }
}
