//! Sources poll whenever they can, and webhook sinks account for every reading.

use millpond_core::ids::Origin;

use super::{
    calm::{FaultPeriods, RECOVERY_NS},
    faults,
    journal::Journal,
    modelled::gets_all_events,
    site::{Reading, Site},
    stays_bounded::metric,
    tally::{Example, Findings, Tally, at, true_time},
};
use crate::{
    evidence::{Evidence, NodeEvidence},
    excuse::Excuse,
    follow::Subject,
    scenario::{Fault, Injection},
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
            if !troubled.is_calm(from, to) || is_failing(to) {
                continue;
            }
            said.compared(1);
            if next.is_none_or(|(_, sent)| sent.measured > to) {
                let excused = faults::event_lost_with_disk(evidence, &node.name, to);
                gaps.add_unless(excused, || format!("{} from {} to {}", source.name, at(from), at(to)));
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
    arrive(node, readings, journal.dropped_events() > 0, None, evidence, said);
}

/// Each reading has at most one key at each sink of the node, and has one if it is owed (`true`). A reading is not owed
/// if it was refused and is kept, or if it is counted as lost by a node that `may_lose` readings to retention. The loss
/// of a disk is no excuse if the node's `site` has a copy of the reading.
pub fn arrive(
    node: &NodeEvidence,
    readings: impl Iterator<Item = (Reading, bool)>,
    may_lose: bool,
    site: Option<&Site<'_>>,
    evidence: &Evidence,
    said: &mut Findings,
) {
    let (mut missing, mut renamed) = (Tally::default(), Tally::default());
    let witness = &evidence.witness;
    let mates = evidence.mates(node);
    let undelivered = |sink| mates.iter().filter_map(move |mate| mate.undelivered.get::<String>(sink));
    let sinks = Vec::from_iter(node.config.sinks.iter().filter(|sink| gets_all_events(sink, &evidence.scenario)));
    let mut lost = Vec::from_iter(sinks.iter().map(|sink| undelivered(&sink.name).map(|of| of.lost).sum::<u64>()));
    let mut reported = mates.iter().map(|mate| forwarded_twice(mate)).sum::<u64>() * sinks.len() as u64;
    for ((number, seq), is_owed) in readings {
        let device = &witness.devices[number as usize];
        let example = |text: String| Example::about(Subject::event(&device.name, seq), text);
        let acked = device.readings.get((seq as usize).wrapping_sub(1)).map(|sent| sent.acked);
        let lost_with_disk = || faults::event_lost_with_disk(evidence, witness.node_at(device, acked?), acked?);
        for (sink, lost) in sinks.iter().zip(&mut lost) {
            let is_kept = |key| undelivered(&sink.name).any(|of| of.refused.contains::<String>(key));
            let keys = witness.forwarded.get(&sink.target).and_then(|keys| keys.get(&(number, seq)));
            said.compared(u64::from(is_owed || keys.is_some()));
            match keys {
                None if witness.unwanted.get(&(number, seq)).is_some_and(is_kept) => {}
                None if is_owed && *lost > 0 && may_lose => *lost -= 1,
                None if is_owed => {
                    let is_copied = site.is_some_and(|site| site.can_forward((number, seq)));
                    missing.add_unless(lost_with_disk().filter(|_| !is_copied), || {
                        example(format!("{} seq {seq} at {}", device.name, sink.name))
                    });
                }
                Some(keys) if keys.len() > 1 => {
                    let losses = Vec::from_iter(keys.iter().filter_map(|key| loss_of(key, node, evidence)));
                    let excused = if losses.len() + 1 == keys.len() {
                        losses.last().map(|loss| Excuse::LostBeforeComparison.by(loss.fault.name()))
                    } else {
                        let fault = faults::last_of_site(evidence, &node.name, acked.unwrap_or(evidence.ended.0));
                        let is_reported = reported > 0;
                        reported = reported.saturating_sub(1);
                        is_reported.then_some(Excuse::ForwardedByTwo.by(fault))
                    };
                    renamed.add_unless(excused, || example(format!("{} seq {seq} as {keys:?}", device.name)));
                }
                _ => {}
            }
        }
    }
    said.tell(&missing, "acknowledged readings did not arrive");
    said.tell(&renamed, "readings arrived under several keys");
}

/// The loss of the disk on which the record of a key was written. A key begins with the origin and the time of the commit.
fn loss_of<'a>(key: &str, node: &NodeEvidence, evidence: &'a Evidence) -> Option<&'a Injection> {
    let mut parts = key.split('/');
    let origin = Origin::from_hex(parts.next()?)?;
    let committed_ms: i64 = parts.next()?.parse().ok()?;
    let destroyed = evidence.destroyed(evidence.site_of(node)?);
    faults::disk_losses(evidence, &node.name).into_iter().find(|loss| {
        let Some(hit) = loss.fault.node() else { return false };
        match evidence.node(hit) {
            Some(wiped) if wiped.journal_id.0 == origin => {
                wiped.true_ms(committed_ms) <= true_time(Instant(loss.at_ns)).as_millis()
            }
            _ => destroyed.iter().any(|lost| lost.name == hit && lost.origin == origin),
        }
    })
}

/// The events that a node has forwarded before it learned that another node had done the same. Each start of the node
/// counts from zero.
fn forwarded_twice(node: &NodeEvidence) -> u64 {
    let of_boot = |(from, to): &(Instant, Instant)| {
        let samples = node.samples.iter().filter(|sample| (*from..=*to).contains(&sample.at));
        samples.map(|sample| metric(sample, "millpond_site_forwarded_twice_events_total") as u64).max()
    };
    node.up.iter().filter_map(of_boot).sum()
}
