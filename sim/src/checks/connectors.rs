//! Sources poll whenever they can, and webhook sinks account for every reading.

use super::{
    calm::{FaultPeriods, RECOVERY_NS},
    journal::{Journal, is_excused},
    site::Reading,
    tally::{Findings, Tally, at},
};
use crate::{
    evidence::{Evidence, NodeEvidence},
    scenario::Fault,
    world::core::Instant,
};

pub fn polls_continue(node: &NodeEvidence, journal: &Journal, evidence: &Evidence, said: &mut Findings) {
    let (troubled, mut gaps) = (FaultPeriods::of(node, evidence, true), Tally::default());
    let is_failing = |time: Instant| {
        evidence.injections.iter().any(|injection| match &injection.fault {
            Fault::FailingReceiver { lasts, .. } => {
                (injection.at_ns..injection.at_ns + lasts.1.0 as u64 + RECOVERY_NS).contains(&time.0)
            }
            _ => false,
        })
    };
    // Retention may have deleted readings.
    for source in node.config.sources.http.iter().filter(|_| journal.dropped_events() == 0) {
        let Some(device) = evidence.witness.polled.get(&source.url).map(|device| *device as usize) else { continue };
        // Which node polls a shared source is open. It is left to `like_one_node`.
        if evidence.witness.polls.contains_key(&(device as u32)) {
            continue;
        }
        let readings = (1..).zip(&evidence.witness.devices[device].readings);
        let stored = Vec::from_iter(readings.filter(|(seq, _)| journal.devices[device].has(*seq)));
        let half = source.every.0 as u64 / 2;
        for from in (0..evidence.stopped().0.saturating_sub(4 * half)).step_by(half as usize).map(Instant) {
            let to = from.after(3 * half);
            let next = stored.get(stored.partition_point(|(_, sent)| sent.measured < from));
            let is_due = troubled.is_calm(from, to) && !is_failing(to) && !is_excused(node, evidence, to);
            if is_due && next.is_none_or(|(_, sent)| sent.measured > to) {
                gaps.add(|| format!("{} from {} to {}", source.name, at(from), at(to)));
            }
        }
    }
    said.tell(&gaps, "periods without a fault have no stored reading");
}

pub fn sinks_get_all(node: &NodeEvidence, journal: &Journal, evidence: &Evidence, said: &mut Findings) {
    let site = evidence.site_of(node);
    let is_of_site = |name: &str| {
        site.is_some() && evidence.scenario.nodes.iter().any(|spec| spec.name == name && spec.site.as_deref() == site)
    };
    let devices = (0..).zip(&evidence.witness.devices);
    let devices = devices.filter(|(_, device)| device.node == node.name || is_of_site(&device.node));
    let readings = devices.flat_map(|(number, device)| {
        let letters = &journal.devices[number as usize].letters;
        (1..).zip(&device.readings).map(move |(seq, sent)| ((number, seq), sent.is_acked() && !letters.contains(seq)))
    });
    arrive(node, readings, 0, journal.dropped_events() > 0, evidence, said);
}

/// Each reading has at most one key at each sink of the node, and has one if it is owed (`true`). As many as
/// `reported_twice` may have more. A reading is not owed if it was refused and is kept, or if it is counted
/// as lost by a node that `may_lose` readings to retention.
pub fn arrive(
    node: &NodeEvidence,
    readings: impl Iterator<Item = (Reading, bool)>,
    reported_twice: u64,
    may_lose: bool,
    evidence: &Evidence,
    said: &mut Findings,
) {
    let (mut missing, mut renamed) = (Tally::default(), Tally::default());
    let mates = evidence.mates(node);
    let undelivered = |sink| mates.iter().filter_map(move |mate| mate.undelivered.get::<String>(sink));
    let mut lost =
        Vec::from_iter(node.config.sinks.iter().map(|sink| undelivered(&sink.name).map(|of| of.lost).sum::<u64>()));
    for ((device, seq), is_owed) in readings {
        let name = &evidence.witness.devices[device as usize].name;
        for (sink, lost) in node.config.sinks.iter().zip(&mut lost) {
            let is_kept = |key| undelivered(&sink.name).any(|of| of.refused.contains::<String>(key));
            match evidence.witness.forwarded.get(&sink.target).and_then(|keys| keys.get(&(device, seq))) {
                None if evidence.witness.unwanted.get(&(device, seq)).is_some_and(is_kept) => {}
                None if is_owed && *lost > 0 && may_lose => *lost -= 1,
                None if is_owed => missing.add(|| format!("{name} seq {seq} at {}", sink.name)),
                Some(keys) if keys.len() > 1 => renamed.add(|| format!("{name} seq {seq} as {keys:?}")),
                _ => {}
            }
        }
    }
    said.tell(&missing, "acknowledged readings did not arrive");
    if renamed.count > reported_twice * node.config.sinks.len() as u64 {
        said.tell(&renamed, "readings arrived under several keys");
    }
}
