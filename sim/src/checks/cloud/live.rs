//! New events reach the cloud at once, however large the backlog is.
//!
//! A reading is checked if the node that acknowledged it was connected from some time before until the reading was due,
//! with no node down or cut off. A slow link is no excuse unless it loses most packets.

use super::Delivered;
use crate::{
    checks::{
        site::cut_off,
        tally::{Findings, Tally, at},
    },
    scenario::Fault,
    world::{clock::EPOCH, core::Instant},
};

/// From acknowledgement to the disk of the cloud.
const BOUND_NS: u64 = 15_000_000_000;
/// After a fault, a node reconnects within this time. From then on new events are live.
const CALLS_NS: u64 = 60_000_000_000;

/// Returns how many readings arrived before older ones of the same journal.
pub fn check(delivered: &Delivered<'_>, said: &mut Findings) -> u64 {
    let evidence = delivered.site.evidence;
    // The site may deliver to any node of the cloud.
    let clouds = evidence.nodes.iter().filter(|node| evidence.site_of(node) == evidence.site_of(delivered.cloud));
    let mut above = Vec::from_iter(clouds.flat_map(|node| cut_off(node, evidence)));
    for (from, to) in above.iter_mut().filter(|(_, to)| *to == u64::MAX) {
        *to = *from;
    }
    above.extend(cut_off(delivered.cloud, evidence));
    let destroyed = evidence.injections.iter().filter(|injection| matches!(injection.fault, Fault::Destroy { .. }));
    above.extend(destroyed.map(|injection| (injection.at_ns, injection.at_ns)));
    let (mut late, mut beside) = (Tally::default(), 0);
    for (number, member) in delivered.site.members.iter().enumerate().filter(|(at, _)| delivered.delivers[*at]) {
        let Some(copy) = delivered.copies.get(&member.node.journal_id) else { continue };
        let mut cut = cut_off(member.node, evidence);
        cut.extend(&above);
        let arrived =
            |record: u64| copy.book.records.get(&record).map(|row| ns(delivered.cloud.true_ms(row.written_ms)));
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
            let quiet = (sent.acked.0.saturating_sub(CALLS_NS), due);
            // Its arrival time is no longer known.
            if delivered.has_moved(member.node.journal_id, *record) {
                continue;
            }
            let is_cut = cut.iter().any(|(from, to)| *from <= quiet.1 && quiet.0 <= *to);
            // A record that is older than the acknowledgement waited for the site, or for its device.
            let waited = ns(member.node.true_ms(journal.records[record].said_ms)) < quiet.0;
            if is_cut || waited || due > evidence.stopped().0 {
                continue;
            }
            let came = arrived(*record);
            if came.is_none_or(|came| came > due) {
                late.add(|| {
                    let came = at(Instant(came.unwrap_or(u64::MAX)));
                    format!("{} seq {}, acknowledged at {}: {came}", device.name, reading.1, at(sent.acked))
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
    u64::try_from((ms - EPOCH.as_millis()).max(0)).unwrap_or(0).saturating_mul(1_000_000)
}
