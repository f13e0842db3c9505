//! Periods without faults, in which a node must work normally.

use super::{faults, stays_bounded::metric};
use crate::{
    evidence::{Evidence, NodeEvidence},
    scenario::Fault,
    world::core::Instant,
};

/// The time that a node gets to recover from a fault or a start.
pub const RECOVERY_NS: u64 = 60_000_000_000;

/// Periods in which failures are excused: sorted and disjoint.
#[derive(Debug)]
pub struct FaultPeriods(Vec<(u64, u64)>);

impl FaultPeriods {
    /// The periods around faults, starts and, if `refusals` is set, refusals.
    pub fn of(node: &NodeEvidence, evidence: &Evidence, refusals: bool) -> FaultPeriods {
        let restart = evidence.scenario.nodes.iter().find(|spec| spec.name == node.name);
        let restart = restart.map_or(0, |spec| spec.restart.0.max(0) as u64);
        // A fault of one node affects its whole site: peers wait for its replicas and take over its devices.
        let mates = evidence.mates(node);
        let is_mate = |name: &str| evidence.are_mates(name, &node.name);
        let fleets =
            |name: &str| evidence.scenario.fleets.iter().any(|fleet| fleet.name == name && is_mate(&fleet.node));
        let concerns = |fault: &Fault| fault.node().is_some_and(is_mate) || fault.fleet().is_some_and(fleets);
        let injections = evidence.injections.iter().filter(|injection| concerns(&injection.fault));
        let periods = injections.map(faults::period);
        let mut all: Vec<(u64, u64)> = periods.map(|(from, to)| (from.0, to.0 + restart + RECOVERY_NS)).collect();
        all.extend(faults::without_enough_peers(evidence, &node.name).map(|(from, to)| (from.0, to.0 + RECOVERY_NS)));
        let starts = mates.iter().flat_map(|mate| &mate.up);
        all.extend(starts.map(|(begin, _)| (begin.0.saturating_sub(restart), begin.0 + RECOVERY_NS)));
        if refusals {
            let watch = evidence.scenario.watch.0.max(0) as u64;
            let refusing = node.samples.iter().filter(|sample| metric(sample, "millpond_journal_refusing") > 0.0);
            all.extend(refusing.map(|sample| (sample.at.0.saturating_sub(watch), sample.at.0 + watch + RECOVERY_NS)));
        }
        all.sort_unstable();
        let mut apart: Vec<(u64, u64)> = Vec::new();
        for (from, to) in all {
            match apart.last_mut().filter(|last| last.1 >= from) {
                Some(last) => last.1 = last.1.max(to),
                None => apart.push((from, to)),
            }
        }
        FaultPeriods(apart)
    }

    /// The period that contains `at`.
    pub fn at(&self, at: Instant) -> Option<usize> {
        let after = self.0.partition_point(|(from, _)| *from <= at.0);
        after.checked_sub(1).filter(|last| at.0 <= self.0[*last].1)
    }

    /// The last period that began before `at`.
    pub fn before(&self, at: Instant) -> Option<usize> {
        self.0.partition_point(|(from, _)| *from <= at.0).checked_sub(1)
    }

    /// Whether `from..=to` overlaps none of the periods.
    pub fn is_calm(&self, from: Instant, to: Instant) -> bool {
        self.at(from).is_none() && self.before(from) == self.before(to)
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }
}
