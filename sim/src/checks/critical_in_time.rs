//! Readings of critical devices and the alerts of their node do not wait for other work.

use std::{collections::BTreeMap, ops::ControlFlow};

use millpond_actors::settings::Ack;
use millpond_core::{ids::Seq, record::Class, schema::Importances};
use millpond_store::{Reader, RecordRef};

use super::{
    calm::RECOVERY_NS,
    faults,
    nothing_lost::describe,
    tally::{Findings, Tally, at},
};
use crate::{
    evidence::{Evidence, NodeEvidence},
    excuse::{Excuse, Excused},
    scenario::Fault,
    world::{clock::epoch, core::Instant},
};

const ACKNOWLEDGED_NS: u64 = 200_000_000;
/// A slow link queues packets for 250 ms, and a lost one takes a few round trips.
const REPLICATED_NS: u64 = 2_000_000_000;

pub fn check(node: &NodeEvidence, evidence: &Evidence, said: &mut Findings) {
    let importances = Importances::new(&node.config.device_types, &node.config.schemas);
    let Some(reader) = node.reader().ok().filter(|_| importances.has_critical()) else { return };
    let (mut waited, mut late) = (Tally::default(), Tally::default());
    let awaits_copies = node.config.site.ack != Some(Ack::Local);
    let devices = evidence.witness.devices.iter().filter(|device| device.node == node.name);
    for device in devices.filter(|device| importances.is_critical(&device.name)) {
        for (seq, sent) in (1..).zip(&device.readings) {
            let due = sent.measured.after(ACKNOWLEDGED_NS);
            // The devices use the node's own link.
            said.compared(u64::from(due <= evidence.stopped()));
            if sent.acked > due && due <= evidence.stopped() {
                let is_awaited = |slowed: &str| awaits_copies && evidence.are_mates(slowed, &node.name);
                let excused = excuse(evidence, due, |slowed| slowed == node.name || is_awaited(slowed));
                waited.add_unless(excused, || describe(device, seq, sent));
            }
        }
    }
    let stored = alerts(&reader, node, |row| row.hlc.wall_ms());
    for other in &evidence.nodes {
        let in_site = other.copies.iter().map(|copy| (copy.journal_id, &copy.replica));
        let in_cloud =
            other.others.iter().filter(|_| other.lake.is_some()).map(|copy| (copy.journal_id, &copy.replica));
        let Some((_, Ok(replica))) = in_site.chain(in_cloud).find(|(id, _)| *id == node.journal_id) else { continue };
        let arrived = alerts(&replica.reader(), other, |row| row.written_ms);
        for (seq, stored) in &stored {
            let (due, arrived) = (stored.after(REPLICATED_NS), arrived.get(seq));
            said.compared(u64::from(due <= evidence.stopped()));
            if arrived.is_none_or(|arrived| *arrived > due) && due <= evidence.stopped() {
                let arrived = arrived.map_or("never".to_owned(), |arrived| at(*arrived));
                late.add_unless(excuse(evidence, due, |_| false), || {
                    format!("record {} of {}, at {}: {arrived}", seq.0, at(*stored), other.name)
                });
            }
        }
    }
    said.tell(&waited, "readings of critical devices waited for their acknowledgement");
    said.tell(&late, "records of alerts arrived late");
}

/// The true time of each record of alerts, from one by the node's clock.
fn alerts(reader: &Reader, node: &NodeEvidence, time_ms: fn(&RecordRef<'_>) -> i64) -> BTreeMap<Seq, Instant> {
    let mut times = BTreeMap::new();
    // `nothing_lost` and `ledger_closes` report what cannot be read.
    let _ = reader.scan(Class::Alert, Seq(1), |row| {
        let ms = node.true_ms(time_ms(&row)) - epoch().as_millis();
        times.insert(row.seq, Instant(ms.max(0) as u64 * 1_000_000));
        ControlFlow::Continue(())
    });
    times
}

/// A fault or the start of a node shortly before. `link_counts` gets the node of a poor link.
fn excuse(evidence: &Evidence, due: Instant, link_counts: impl Fn(&str) -> bool) -> Option<Excused> {
    let counts = |fault: &Fault| match fault {
        Fault::Link { node, .. } => link_counts(node),
        _ => true,
    };
    if let Some(injection) = faults::during(evidence, faults::widened((due, due), RECOVERY_NS), counts) {
        return Some(Excuse::Delayed.by(injection.fault.name()));
    }
    let mut starts = evidence.nodes.iter().flat_map(|node| &node.up).map(|(begin, _)| begin.0);
    let has_started =
        starts.any(|begin| begin > due.0 && begin < RECOVERY_NS || (begin..begin + RECOVERY_NS).contains(&due.0));
    has_started.then_some(Excuse::Delayed.by("start"))
}
