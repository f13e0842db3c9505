//! The condition `learned`: finds values that are unusual for a device or for its fleet, without a limit.
//!
//! ```text
//! value ─ minus `regression` on other metrics ─┬─ `band` ───────────────────┬─ `history`: against the device itself
//!                                              ├─ minus `season` ─ `band` ──┘
//!                                              └─ minus the median of all devices ─ `fleet`
//! ```
//!
//! Invariants
//! 1. The state depends only on the definition, the readings, their order, and the other parts of a fleet. The code uses only operations that
//!    IEEE 754 defines exactly, so every platform computes the same bits.
//! 2. The state of a device has a maximum size, whatever it sends.
//! 3. Durations are measured in the event time during which a device reported. A gap neither teaches nor erases.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{erased::Erased, time::Timestamp};

mod band;
mod episodes;
mod finding;
mod fleet;
mod history;
mod range;
mod regression;
mod sampling;
mod season;
mod spec;
#[cfg(test)]
mod tests;

pub(crate) use finding::{Finding, REASON, Verdict};
use fleet::Fleet;
pub use fleet::FleetPart;
use history::History;
pub(crate) use spec::GIVEN_MAX;
pub use spec::{Against, LearnedSpec, NormalPeriod};

/// The parts of an event that the condition uses.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reading<'a> {
    /// The device's index in its shard.
    pub index: u32,
    pub device: &'a str,
    pub device_type: &'a str,
    pub at: Timestamp,
    pub value: Option<f64>,
    /// The values of the metrics in `given`.
    pub given: [Option<f64>; GIVEN_MAX],
}

/// What one rule has learned about the devices of a shard.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Models {
    /// By index of the device.
    histories: Vec<Option<Box<History>>>,
    /// By device type.
    fleets: BTreeMap<String, Fleet>,
}

impl Models {
    /// Evaluates a reading and learns from it. `None` when it cannot be evaluated.
    pub fn observe(&mut self, spec: &LearnedSpec, reading: &Reading<'_>) -> Option<Finding> {
        match spec.against {
            Against::History => entry(&mut self.histories, reading.index).observe(spec, reading),
            Against::Fleet => match self.fleets.get_mut(reading.device_type) {
                Some(fleet) => fleet.observe(spec, reading),
                None => self.fleets.entry(reading.device_type.to_owned()).or_default().observe(spec, reading),
            },
        }
    }

    /// Forgets a device whose index will be reused.
    pub fn forget(&mut self, index: u32) {
        self.histories.get_mut(index as usize).map(Option::take);
        self.fleets.values_mut().for_each(|fleet| fleet.forget(index));
    }

    /// What was learned about one device.
    pub fn hand_over(&self, index: u32) -> Option<Vec<u8>> {
        match self.histories.get(index as usize) {
            Some(Some(history)) => rmp_serde::to_vec(history).ok(),
            _ => self.fleets.values().find_map(|fleet| fleet.hand_over(index)),
        }
    }

    /// With bytes in another format, what this node has learned stays.
    pub fn take_over(&mut self, spec: &LearnedSpec, index: u32, device_type: &str, state: &[u8]) {
        match spec.against {
            Against::History => {
                rmp_serde::from_slice(state)
                    .map(Erased::into_inner)
                    .into_iter()
                    .for_each(|history| *entry(&mut self.histories, index) = history);
            }
            Against::Fleet => self.fleets.entry(device_type.to_owned()).or_default().take_over(index, state),
        }
    }

    /// `rule` identifies the rule and its condition.
    pub fn fleet_parts(&self, rule: u64) -> impl Iterator<Item = FleetPart> {
        self.fleets.iter().map(move |(device_type, fleet)| fleet.part(rule, device_type))
    }

    pub fn join_fleets(&mut self, spec: &LearnedSpec, rule: u64, others: &[&FleetPart]) {
        for (device_type, fleet) in &mut self.fleets {
            fleet.join(
                spec,
                others.iter().copied().filter(|part| part.rule == rule && part.device_type == *device_type),
            );
        }
    }

    /// The state as MessagePack without field names, which would double its size.
    pub fn save(&self) -> Vec<u8> {
        rmp_serde::to_vec(self).unwrap_or_default()
    }

    /// With bytes in another format the rule restarts learning.
    pub fn load(saved: &[u8]) -> Models {
        rmp_serde::from_slice(saved).map(Erased::into_inner).unwrap_or_default()
    }
}

fn entry<T: Default>(states: &mut Vec<Option<Box<T>>>, index: u32) -> &mut T {
    let at = index as usize;
    if states.len() <= at {
        states.resize_with(at + 1, || None);
    }
    states[at].get_or_insert_default()
}
