//! A right clock is not doubted for long, and a wrong one is, as far as the node has witnesses.

use super::{
    faults::{self, Period},
    stays_bounded::metric,
    tally::{Findings, Tally, at},
};
use crate::{
    evidence::{Evidence, NodeEvidence, Sample},
    scenario::Fault,
    world::core::Instant,
};

const SECOND: u64 = 1_000_000_000;
/// Between these errors, either verdict is right.
const RIGHT_NS: u64 = 20 * SECOND;
const WRONG_NS: u64 = 120 * SECOND;
/// A node hears its witnesses twice in this time.
const LONG_NS: u64 = 10 * SECOND;
/// It remembers a peer that it no longer hears for less than this.
const REMEMBERED_NS: u64 = 35 * SECOND;

pub fn check(node: &NodeEvidence, evidence: &Evidence, said: &mut Findings) {
    let mut doubted = Tally::default();
    let mut trusted = Tally::default();
    for (index, last) in node.samples.iter().enumerate() {
        let Some(first) = node.samples[..index].iter().rposition(|first| first.at.after(LONG_NS) <= last.at) else {
            continue;
        };
        let samples = &node.samples[first..=index];
        let period = (samples[0].at, last.at);
        if !samples.iter().all(|sample| sample.up) {
            continue;
        }
        let is_doubted = |sample: &Sample| metric(sample, "millpond_clock_doubted_seconds") != 0.0;
        said.compared(1);
        if is_right(node, period) && samples.iter().all(is_doubted) && can_tell(node, evidence, period) {
            doubted.add(|| at(last.at));
        }
        let is_wrong = errors(node, period).all(|error| error.unsigned_abs() > WRONG_NS);
        if is_wrong && !samples.iter().any(is_doubted) && has_right_witnesses(node, evidence, period) {
            trusted.add(|| at(last.at));
        }
    }
    said.tell(&doubted, "times a right clock had been doubted for long");
    said.tell(&trusted, "times a wrong clock had been trusted for long");
}

/// All that the clock has had in a period.
pub(super) fn errors(node: &NodeEvidence, (from, to): Period) -> impl Iterator<Item = i64> {
    let at_start = node.clock_errors.iter().rfind(|(since, _)| *since <= from).map_or(0, |(_, error)| *error);
    let later = node.clock_errors.iter().filter(move |(since, _)| from < *since && *since <= to);
    later.map(|(_, error)| *error).chain([at_start])
}

pub(super) fn stays_wrong(node: &NodeEvidence) -> bool {
    node.clock_errors.last().is_some_and(|(_, error)| error.unsigned_abs() >= RIGHT_NS)
}

fn is_right(node: &NodeEvidence, period: Period) -> bool {
    errors(node, period).all(|error| error.unsigned_abs() < RIGHT_NS)
}

/// Its peers and the nodes of its clouds.
fn witnesses<'a>(node: &'a NodeEvidence, evidence: &'a Evidence) -> impl Iterator<Item = &'a NodeEvidence> {
    let trusts = evidence.scenario.trusts_of(&node.name);
    evidence.nodes.iter().filter(move |other| {
        let is_of_cloud = trusts.iter().any(|trust| trust.uplink && evidence.site_of(other) == Some(&trust.site));
        other.name != node.name && (is_of_cloud || evidence.are_mates(&other.name, &node.name))
    })
}

/// Whether no fault may have kept these nodes apart.
fn are_in_touch(nodes: &[&NodeEvidence], evidence: &Evidence, period: Period) -> bool {
    let separates = |fault: &Fault| match fault {
        Fault::ClockStep { .. } | Fault::ClockSetRight { .. } | Fault::ClockDrift { .. } => false,
        Fault::PowerLoss { node, .. } => nodes.iter().any(|of| of.name == *node),
        _ => true,
    };
    faults::during(evidence, faults::widened(period, REMEMBERED_NS), separates).is_none()
}

/// Whether nothing speaks against a right clock, or its right witnesses outvote the others.
fn can_tell(node: &NodeEvidence, evidence: &Evidence, period @ (from, to): Period) -> bool {
    // The first clock and small steps become the node's own past.
    let has_wrong_past = errors(node, (Instant(0), Instant(0))).any(|error| error >= RIGHT_NS as i64)
        || errors(node, (Instant(0), to)).any(|error| (RIGHT_NS as i64..WRONG_NS as i64).contains(&error));
    let has_wrong_devices = evidence.scenario.fleets.iter().any(|fleet| fleet.mischief.future > 0.1);
    let remembered = (Instant(from.0.saturating_sub(REMEMBERED_NS)), to);
    let (mut right, wrong): (Vec<_>, Vec<_>) = witnesses(node, evidence).partition(|other| is_right(other, remembered));
    right.push(node);
    let are_peers = wrong.iter().all(|other| evidence.are_mates(&other.name, &node.name));
    let are_outvoted = are_peers && right.len() > wrong.len() && are_in_touch(&right, evidence, period);
    !has_wrong_past && !has_wrong_devices && (wrong.is_empty() || are_outvoted)
}

fn has_right_witnesses(node: &NodeEvidence, evidence: &Evidence, period: Period) -> bool {
    let mut all = Vec::from_iter(witnesses(node, evidence));
    let are_right = !all.is_empty() && all.iter().all(|other| is_right(other, (Instant(0), period.1)));
    all.push(node);
    are_right && are_in_touch(&all, evidence, period) && !outlives_certificates(node, evidence, period)
}

/// By such a clock all certificates have expired, so the node cannot link with any witness.
fn outlives_certificates(node: &NodeEvidence, evidence: &Evidence, period: Period) -> bool {
    let life =
        evidence.scenario.nodes.iter().find(|spec| spec.name == node.name).and_then(|spec| spec.certificate_life);
    life.is_some_and(|life| errors(node, period).any(|error| error > life.0))
}
