//! Spoils the counters of readings with the [`Dirt`] that the tests of signals use.

use std::collections::BTreeMap;

use millpond_core::signal::generator::{Dice, Dirt};

use super::{Reading, Sample};

pub const COUNTERS: [&str; 3] = ["strokes", "items", "loaded_seconds"];
const PARTS: u64 = 1_000_000;

pub struct DirtyCounters {
    dice: Dice,
    /// Per reading.
    chance: f64,
    by_machine: BTreeMap<u32, Spoiled>,
}

#[derive(Default)]
struct Spoiled {
    offset: f64,
    glitch: f64,
    glitches_left: usize,
}

impl Reading {
    /// The position of its counter.
    fn counter(&self) -> Option<usize> {
        self.kind.metrics().iter().position(|metric| COUNTERS.contains(&metric.name))
    }
}

impl DirtyCounters {
    pub fn new(seed: u64, chance: f64) -> DirtyCounters {
        DirtyCounters { dice: Dice(seed), chance, by_machine: BTreeMap::new() }
    }

    /// The value stays in its range, so that the reading is accepted.
    pub fn spoil(&mut self, reading: &mut Reading) {
        let Some(at) = reading.counter() else { return };
        let Sample::F64(value) = &mut reading.samples[at] else { return };
        let spoiled = self.by_machine.entry(reading.machine).or_default();
        if (self.dice.below(PARTS) as f64) < self.chance * PARTS as f64 {
            match Dirt::draw(&mut self.dice) {
                Dirt::Glitch { value, readings } => {
                    spoiled.glitch = value;
                    spoiled.glitches_left = readings;
                }
                Dirt::Offset(offset) => spoiled.offset = (spoiled.offset + offset).max(-*value),
                // `Mischief` delays and repeats whole readings.
                Dirt::Outage(_) | Dirt::Repeat | Dirt::Ramp { .. } => {}
            }
        }
        *value = if spoiled.glitches_left > 0 { spoiled.glitch.max(0.0) } else { *value + spoiled.offset };
        spoiled.glitches_left = spoiled.glitches_left.saturating_sub(1);
    }
}

#[cfg(test)]
mod tests {
    use millpond_core::time::Span;

    use super::*;
    use crate::fleet::{Fleet, FleetSpec};

    #[test]
    fn only_counters_are_spoiled_and_they_stay_in_their_range() {
        let spec = FleetSpec::mixed(8);
        let end = spec.start.saturating_add(Span::from_secs(300));
        let mut clean = Vec::new();
        Fleet::new(1, spec).step(end, &mut clean);
        let mut dirt = DirtyCounters::new(1, 0.05);
        let mut spoiled_count = 0;
        for reading in &clean {
            let mut dirty = reading.clone();
            dirt.spoil(&mut dirty);
            spoiled_count += usize::from(dirty != *reading);
            if let Some(at) = reading.counter() {
                assert!(matches!(dirty.samples[at], Sample::F64(0.0..1e12)));
                dirty.samples[at] = reading.samples[at];
            }
            assert_eq!(dirty, *reading);
        }
        assert!(spoiled_count > 0);
    }
}
