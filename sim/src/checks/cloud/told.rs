//! The cloud has every record that a node considers delivered, even if the node has since lost its disk.
//!
//! A node reports its number of undelivered records of events. While that is zero, the cloud has all that the node had at
//! its last check. Only readings acknowledged before then are expected, and only of devices that use no other node.

use std::{collections::BTreeSet, ops::Range};

use super::{Delivered, Reading};
use crate::{
    checks::tally::{Findings, Tally, at},
    evidence::{NodeEvidence, Sample},
    excuse::Excuse,
    scenario::Fault,
    witness::Sent,
};

/// A node checks more often than this, and disconnects from a cloud that is silent for this long.
const LOOKS_NS: u64 = 25_000_000_000;

pub fn check(delivered: &Delivered<'_>, said: &mut Findings) {
    let (evidence, mut gone) = (delivered.site.evidence, Tally::default());
    let copied = delivered.copies.values().flat_map(|copy| copy.book.readings.keys().copied());
    let there: BTreeSet<Reading> = copied.chain(delivered.counts().into_keys()).collect();
    let has_rotted = evidence.injections.iter().any(|injection| matches!(injection.fault, Fault::Rot { .. }));
    for (member, _) in delivered.site.members.iter().zip(&delivered.delivers).filter(|(_, delivers)| **delivers) {
        let told = told(delivered, member.node);
        let devices = (0..).zip(&evidence.witness.devices);
        for (number, device) in devices.filter(|(_, device)| device.node == member.node.name) {
            if evidence.scenario.fleets.iter().any(|fleet| fleet.name == device.fleet && !fleet.others.is_empty()) {
                continue;
            }
            let is_told = |sent: &Sent| told.iter().any(|told| told.contains(&sent.acked.0));
            for (seq, sent) in (1..).zip(&device.readings).filter(|(_, sent)| is_told(sent)) {
                let is_there = there.contains(&(number, seq));
                let is_rejected = delivered.site.books().any(|(_, book)| book.letters.contains(&(number, seq)));
                if !is_there && !is_rejected {
                    let is_named =
                        delivered.lake.as_ref().is_some_and(|lake| lake.names_loss(&device.name, sent.stamp));
                    let is_at_site = delivered.site.books().any(|(_, book)| book.readings.contains_key(&(number, seq)));
                    let excused = (has_rotted && is_named && !is_at_site).then(|| Excuse::LastCopyDamaged.by("rot"));
                    gone.add_unless(excused, || {
                        format!("{} seq {seq}, acknowledged at {}", device.name, at(sent.acked))
                    });
                }
            }
        }
    }
    said.tell(&gone, &format!("readings of {} were told to be in the cloud and are not", delivered.name));
}

/// The ranges of acknowledgement times whose readings the node reported as delivered before it lost a disk. After the
/// loss it knows nothing of records that were only on that disk.
fn told(delivered: &Delivered<'_>, node: &NodeEvidence) -> Vec<Range<u64>> {
    let wipes = delivered.site.evidence.injections.iter().filter(|injection| match &injection.fault {
        Fault::Wipe { node: of, .. } => *of == node.name,
        _ => false,
    });
    let mut lost: Vec<u64> = wipes.map(|injection| injection.at_ns).collect();
    lost.sort_unstable();
    let told_between = |(from, lost): (u64, u64)| {
        let between = node.samples.iter().rev().filter(|sample| (from..lost).contains(&sample.at.0));
        let last = between.into_iter().find(|sample| has_delivered_all(sample))?;
        Some(from..last.at.0.saturating_sub(LOOKS_NS))
    };
    [0].into_iter().chain(lost.iter().copied()).zip(lost.iter().copied()).filter_map(told_between).collect()
}

fn has_delivered_all(sample: &Sample) -> bool {
    let shows = |(name, left): (&String, &f64)| {
        (name.starts_with("millpond_uplink_undelivered_records") && name.contains("track=\"raw\"")).then_some(*left)
    };
    let left: Vec<f64> = sample.metrics.iter().filter_map(shows).collect();
    sample.up && !left.is_empty() && left.iter().all(|left| *left == 0.0)
}
