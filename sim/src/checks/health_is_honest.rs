//! A node that reports ready accepts events. A node that cannot accept them reports that.
//!
//! The check is lenient within a minute of a fault, a start or a refusal, and while a connection must first send older
//! readings from such a period.

use super::{
    calm::{FaultPeriods, RECOVERY_NS},
    stays_bounded::metric,
    tally::{Findings, Tally, at, stamp},
};
use crate::{
    evidence::{Evidence, NodeEvidence, Sample},
    scenario::FleetSpec,
    witness::{Answer, Device, Probe, Sent},
    world::core::Instant,
};

/// A fault that begins so soon after a probe can meet it on its way.
const ON_ITS_WAY_NS: u64 = 10_000_000;
/// Readings are acknowledged within this, when nothing is wrong.
const ACKED_WITHIN_NS: u64 = 60_000_000_000;

pub fn check(node: &NodeEvidence, evidence: &Evidence, said: &mut Findings) {
    answers(node, evidence, said);
    acknowledgements(node, evidence, said);
}

fn answers(node: &NodeEvidence, evidence: &Evidence, said: &mut Findings) {
    let troubled = FaultPeriods::of(node, evidence, false);
    let (mut silent, mut not_ready, mut ready) = (Tally::default(), Tally::default(), Tally::default());
    for probe in evidence.witness.probes.iter().filter(|probe| probe.node == node.name && probe.at <= evidence.ended.1)
    {
        let refusing = refusing_around(node, probe.at);
        let calm = troubled.at(probe.at).is_none();
        said.compared(u64::from(calm || refusing.is_some_and(either_refuses)));
        match &probe.answer {
            Answer::Silent if calm && troubled.at(probe.at.after(ON_ITS_WAY_NS)).is_none() => {
                silent.add(|| at(probe.at))
            }
            Answer::Said { status: 200, .. } => {
                if let Some((before, after)) =
                    refusing.filter(|(before, after)| is_refusing(before) && is_refusing(after))
                    && takes_nothing(evidence, node, before.at, after.at)
                {
                    ready.add(|| format!("at {}, refusing at {} and {}", at(probe.at), at(before.at), at(after.at)));
                }
            }
            Answer::Said { status, body } if calm && !refusing.is_some_and(either_refuses) => {
                not_ready.add(|| format!("{status} at {}: {body}", at(probe.at)));
            }
            _ => {}
        }
    }
    said.tell(&silent, "questions about health had no answer though nothing was wrong");
    said.tell(&not_ready, "answers were `not ready` though nothing was wrong");
    said.tell(&ready, "answers were `ready` while new events were refused");
}

/// The samples before and after.
fn refusing_around(node: &NodeEvidence, at: Instant) -> Option<(&Sample, &Sample)> {
    let after = node.samples.partition_point(|sample| sample.at < at);
    let before = node.samples.partition_point(|sample| sample.at <= at).checked_sub(1)?;
    Some((node.samples.get(before)?, node.samples.get(after)?))
}

fn either_refuses((before, after): (&Sample, &Sample)) -> bool {
    is_refusing(before) || is_refusing(after)
}

fn is_refusing(sample: &Sample) -> bool {
    sample.up && metric(sample, "millpond_journal_refusing") > 0.0
}

/// Free space may change within a moment, so a node that accepted anything in between counts as ready.
fn takes_nothing(evidence: &Evidence, node: &NodeEvidence, from: Instant, to: Instant) -> bool {
    let from = Instant(from.0.saturating_sub(1_000_000_000));
    let to = to.after(1_000_000_000);
    let devices = evidence.witness.devices.iter().filter(|device| device.node == node.name);
    !devices.flat_map(|device| &device.readings).any(|sent| (from..=to).contains(&sent.acked))
}

fn acknowledgements(node: &NodeEvidence, evidence: &Evidence, said: &mut Findings) {
    let troubled = FaultPeriods::of(node, evidence, true);
    let mut slow = Tally::default();
    for fleet in evidence.scenario.fleets.iter().filter(|fleet| fleet.node == node.name && is_punctual(fleet)) {
        let devices: Vec<&Device> = devices_of(fleet, evidence).collect();
        let free = free_after(&devices, &troubled);
        for device in &devices {
            for (index, sent) in device.readings.iter().enumerate() {
                // Readings from fault periods are sent first. If one of them never arrives, the check is skipped.
                let busy_until = troubled.before(sent.measured).map_or(Instant(0), |stretch| free[stretch]);
                let due = sent.measured.max(busy_until).after(ACKED_WITHIN_NS);
                let overdue = sent.acked > due && due < evidence.ended.1 && busy_until != Sent::NEVER;
                if overdue && troubled.is_calm(sent.measured, due) && said_ready(evidence, node, sent.measured, due) {
                    slow.add(|| {
                        format!(
                            "{} seq {}, stamped {}, measured at {}, acknowledged at {}",
                            device.name,
                            index + 1,
                            stamp(sent.stamp),
                            at(sent.measured),
                            at(sent.acked)
                        )
                    });
                }
            }
        }
    }
    said.tell(
        &slow,
        "readings were not acknowledged within a minute though the node said it was ready and nothing was wrong",
    );
}

/// Whether the fleet's devices send each reading immediately.
fn is_punctual(fleet: &FleetSpec) -> bool {
    fleet.mischief.silence == 0.0 && fleet.mischief.delay.0 + fleet.gather.0 < (RECOVERY_NS / 2) as i64
}

fn devices_of<'a>(fleet: &FleetSpec, evidence: &'a Evidence) -> impl Iterator<Item = &'a Device> {
    evidence.witness.devices.iter().filter(move |device| device.fleet == fleet.name)
}

/// For each fault period: when the last reading measured until its end was acknowledged.
fn free_after(devices: &[&Device], troubled: &FaultPeriods) -> Vec<Instant> {
    let mut free = vec![Instant(0); troubled.len()];
    for sent in devices.iter().flat_map(|device| &device.readings) {
        if let Some(stretch) = troubled.at(sent.measured) {
            free[stretch] = free[stretch].max(sent.acked);
        }
    }
    for at in 1..free.len() {
        free[at] = free[at].max(free[at - 1]);
    }
    free
}

/// Whether all responses in between were 200. A node that reports not ready is honest.
fn said_ready(evidence: &Evidence, node: &NodeEvidence, from: Instant, to: Instant) -> bool {
    let within = |probe: &&Probe| probe.node == node.name && (from..=to).contains(&probe.at);
    evidence.witness.probes.iter().filter(within).all(|probe| matches!(probe.answer, Answer::Said { status: 200, .. }))
}
