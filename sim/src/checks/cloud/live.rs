//! New events reach the cloud at once, however large the backlog is.
//!
//! A reading is checked if the node that acknowledged it was connected from some time before until the reading was due,
//! with no node down, cut off or waiting for its disk. A narrow link is no excuse, but one that loses many packets is.

use super::Delivered;
use crate::{
    checks::{
        faults,
        outages::Outages,
        tally::{Example, Findings, Tally, at},
    },
    excuse::Excuse,
    follow::Subject,
    scenario::Fault,
    world::{clock::epoch, core::Instant},
};

/// From acknowledgement to the disk of the cloud.
const BOUND_NS: u64 = 15_000_000_000;
/// After a fault, a node reconnects within this time. From then on new events are live.
const CALLS_NS: u64 = 60_000_000_000;
/// With this loss, a packet can be lost so often in a row that its repetitions take longer than the bound.
const HEAVY_LOSS: f64 = 0.1;

/// Returns how many readings arrived before older ones of the same journal.
pub fn check(delivered: &Delivered<'_>, said: &mut Findings) -> u64 {
    let evidence = delivered.site.evidence;
    // The site may deliver to any node of the cloud.
    let clouds = evidence.nodes.iter().filter(|node| evidence.are_mates(&node.name, &delivered.cloud.name));
    let above = Vec::from_iter(clouds.map(|node| Outages::of(node, evidence)));
    let is_of_destroyed = |fault: &Fault| fault.node().is_some_and(|node| evidence.node(node).is_none());
    let (mut late, mut beside) = (Tally::default(), 0);
    for (number, member) in delivered.site.members.iter().enumerate().filter(|(at, _)| delivered.delivers[*at]) {
        let Some(copy) = delivered.copies.get(&member.node.journal_id) else { continue };
        let own = Outages::of(member.node, evidence);
        let in_cloud = |record: u64| delivered.in_cloud(member.node.journal_id, record);
        let arrived = |record: u64| {
            let row = delivered.copies.get(&in_cloud(record)?)?.book.records.get(&record)?;
            Some(ns(delivered.cloud.true_ms(row.written_ms)))
        };
        // For each sequence number, when the last of the records up to it arrived.
        let mut last_of: Vec<(u64, u64)> = Vec::new();
        for (seq, row) in copy.book.records.iter().filter(|(_, row)| row.class == millpond_core::record::Class::Raw) {
            let came = ns(delivered.cloud.true_ms(row.written_ms));
            let most = last_of.last().map_or(0, |(_, most)| *most);
            last_of.push((*seq, most.max(came)));
        }
        let Some((_, journal)) = delivered.site.journals.get(&member.node.journal_id) else { continue };
        debug_assert_eq!(delivered.site.journals[&member.node.journal_id].0, number);
        for (reading, record) in &journal.readings {
            let device = &evidence.witness.devices[reading.0 as usize];
            let Some(sent) = device.readings.get(reading.1 as usize - 1).filter(|sent| sent.is_acked()) else {
                continue;
            };
            let due = sent.acked.0.saturating_add(BOUND_NS);
            let quiet = faults::widened((sent.acked, Instant(due)), CALLS_NS);
            // Its arrival time is no longer known.
            if in_cloud(*record).is_some_and(|there| delivered.has_moved(there, *record)) {
                continue;
            }
            // A record that is older than the acknowledgement waited for the site, or for its device.
            let waited = ns(member.node.true_ms(journal.records[record].said_ms)) < quiet.0.0;
            if waited || due > evidence.stopped().0 {
                continue;
            }
            let came = arrived(*record);
            said.compared(1);
            if came.is_none_or(|came| came > due) {
                let mut outages = above.iter().chain([&own]).filter_map(|outages| outages.during(quiet));
                // The first connection needs no pause between attempts.
                let outage = outages.find(|fault| *fault != "start" || sent.acked.0 < faults::LINKS_NS);
                let stalls = |fault: &Fault| {
                    let is_on_the_way = faults::is_in_site(evidence, &delivered.cloud.name, fault)
                        || fault.node() == Some(&*member.node.name);
                    let is_slow = match fault {
                        Fault::Link { loss, .. } => *loss >= HEAVY_LOSS,
                        _ => faults::slows(fault),
                    };
                    is_of_destroyed(fault) || is_on_the_way && is_slow
                };
                let stall = || faults::during(evidence, quiet, stalls).map(|injection| injection.fault.name());
                late.add_unless(outage.or_else(stall).map(|fault| Excuse::Delayed.by(fault)), || {
                    let came = at(Instant(came.unwrap_or(u64::MAX)));
                    let text = format!("{} seq {}, acknowledged at {}: {came}", device.name, reading.1, at(sent.acked));
                    Example::about(Subject::event(&device.name, reading.1), text)
                });
                continue;
            }
            let before = last_of[..last_of.partition_point(|(seq, _)| seq < record)].last();
            beside += u64::from(before.is_some_and(|(_, most)| came.is_some_and(|came| came < *most)));
        }
    }
    said.tell(&late, &format!("readings of {} were new and came late to the cloud", delivered.name));
    beside
}

pub(super) fn ns(ms: i64) -> u64 {
    u64::try_from((ms - epoch().as_millis()).max(0)).unwrap_or(0).saturating_mul(1_000_000)
}
