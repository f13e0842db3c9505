//! The state of a gate as bytes, for checkpoints: compressed since version 2. Version 1 was MessagePack with named
//! fields at the top.

use serde::{Deserialize, Serialize};

use super::{
    Cold, Gate, LoadError, Slot,
    seen::{Generation, RANGES_MAX, Ring, Seen},
};
use crate::{
    compressed::{self, Each},
    erased::Erased,
    time::Timestamp,
};

const VERSION: u32 = 2;

#[derive(Serialize, Deserialize)]
struct Saved<D> {
    version: u32,
    devices: D,
}

type Ranges = Vec<(u64, u64)>;

/// Name; first seen, last seen, last time; accepted, duplicates, rejected; quarantined; skew in ms (NaN for none);
/// ranges of accepted numbers; the state before the numbering restarted (until, ranges); keys of the ring.
#[derive(Serialize, Deserialize)]
struct SavedDevice(String, [i64; 3], [u64; 3], bool, f32, Ranges, Option<(i64, Ranges)>, Vec<u64>);

pub(super) fn save(gate: &Gate) -> Vec<u8> {
    let device = |index: u32| {
        let (slot, cold) = (&gate.slots[index as usize], &gate.cold[index as usize]);
        SavedDevice(
            gate.names.name(index).to_string(),
            [cold.first_seen.0, slot.last_seen.0, slot.last_time.0],
            [slot.accepted, cold.duplicates, cold.rejected],
            slot.quarantined,
            slot.skew_ms,
            slot.seen.ranges(),
            slot.seen.previous().map(|previous| (previous.until, previous.seen.ranges())),
            slot.ring.as_ref().map(|ring| ring.keys()).unwrap_or_default(),
        )
    };
    compressed::append(Vec::new(), &Saved { version: VERSION, devices: Each(|| (0..gate.len()).map(device)) })
}

pub(super) fn load(gate: &mut Gate, bytes: &[u8]) -> Result<(), LoadError> {
    let read = if compressed::is_compressed(bytes) {
        compressed::read(bytes)
    } else {
        rmp_serde::from_slice(bytes).map(Erased::into_inner)
    };
    let saved: Saved<Vec<SavedDevice>> = read.map_err(|error| LoadError::Malformed(error.to_string()))?;
    if !(1..=VERSION).contains(&saved.version) {
        return Err(LoadError::Version(saved.version));
    }
    gate.forget();
    for device in saved.devices {
        let SavedDevice(name, [first_seen, last_seen, last_time], counts, quarantined, skew_ms, ranges, previous, ring) =
            device;
        if gate.names.find(&name, u32::MAX).is_some() {
            return Err(LoadError::Malformed(format!("device {name} occurs twice")));
        }
        gate.names.add(&name).ok_or_else(|| LoadError::Malformed("too many names".into()))?;
        let previous = previous.map(|(until, ranges)| Generation { until, seen: seen(&ranges, None) });
        gate.slots.push(Slot {
            last_time: Timestamp(last_time),
            last_seen: Timestamp(last_seen),
            accepted: counts[0],
            seen: seen(&ranges, previous),
            ring: (!ring.is_empty()).then(|| Box::new(Ring::of(ring, Timestamp(last_time)))),
            skew_ms,
            device_type: gate.type_of(&name),
            quarantined,
        });
        gate.cold.push(Cold {
            first_seen: Timestamp(first_seen),
            deleted: None,
            duplicates: counts[1],
            rejected: counts[2],
        });
    }
    Ok(())
}

/// The ranges, up to the first one that is out of order.
fn seen(ranges: &[(u64, u64)], previous: Option<Generation>) -> Seen {
    let from = ranges.len().saturating_sub(RANGES_MAX);
    let ranges = &ranges[from..];
    let ordered = ranges.iter().all(|(low, high)| low <= high) && ranges.windows(2).all(|pair| pair[0].1 < pair[1].0);
    if ordered { Seen::of(ranges, previous) } else { Seen::default() }
}
