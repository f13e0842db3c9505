//! A node with summaries has the extremes of every minute with an acknowledged reading, and counts no reading twice.
//!
//! The witness does not know values, so only minutes and counts are compared. Readings before the oldest summary are not
//! expected once summaries are at their limit of size or age.

use std::collections::{BTreeMap, BTreeSet};

use millpond_core::{
    block::Decoder,
    summary::{Head, Layer},
    time::Timestamp,
};
use millpond_store::Reader;

use super::{
    faults,
    journal::Journal,
    nothing_lost::describe,
    tally::{Findings, Tally, stamp},
};
use crate::evidence::{Evidence, NodeEvidence};

/// A device and the start of a minute.
type Minute = (String, Timestamp);

pub fn check(node: &NodeEvidence, journal: &Journal, evidence: &Evidence, said: &mut Findings) {
    let limits = node.config.retention.of_summaries();
    // In a site, a reading may be in the journal of another node.
    let has_peers = evidence.site_of(node).is_some_and(|site| {
        evidence.nodes.iter().any(|other| other.name != node.name && evidence.site_of(other) == Some(site))
    });
    if limits.max_bytes == 0 || has_peers || journal.was_damaged() {
        return;
    }
    let (heads, minutes, counts) = match node.reader().map_err(str::to_owned).and_then(|reader| read(&reader)) {
        Ok(read) => read,
        Err(why) => return said.say(format!("the summaries cannot be read: {why}")),
    };
    let is_at_limit = heads.iter().map(Head::kept_bytes).sum::<u64>() > limits.max_bytes / 2
        || evidence.stopped().0 > limits.max_age.0 as u64;
    let oldest = heads.first().map_or(Timestamp::MAX, |head| head.times_of((0, u64::MAX)).1);
    let (mut lost, mut twice) = (Tally::default(), Tally::default());
    let devices = evidence.witness.devices.iter().zip(&journal.devices);
    for (device, kept) in devices.filter(|(device, _)| device.node == node.name) {
        let mut deleted: BTreeMap<Minute, u64> = BTreeMap::new();
        for (seq, sent) in (1..).zip(&device.readings).filter(|(seq, _)| !kept.has(*seq)) {
            let minute =
                (device.name.clone(), Timestamp(sent.stamp.0 - sent.stamp.0.rem_euclid(Layer::Totals.step().0)));
            if sent.is_acked() && !(is_at_limit && sent.stamp <= oldest) {
                said.compared(1);
                if !minutes.contains(&minute) {
                    let excused = faults::lost_with_disk(evidence, &node.name, sent.acked);
                    lost.add_unless(excused, || describe(device, seq, sent));
                }
            }
            *deleted.entry(minute).or_default() += 1;
        }
        for (minute, count) in counts.iter().filter(|(minute, _)| minute.0 == device.name) {
            if *count > deleted.get(minute).copied().unwrap_or(0) {
                twice.add(|| format!("{} at {}: {count}", minute.0, stamp(minute.1)));
            }
        }
    }
    said.tell(&lost, "acknowledged readings were deleted, and no summary has their minute");
    said.tell(&twice, "totals count more readings than were deleted");
}

/// The summaries that replace records, the minutes that have extremes, and the counts of their first metric.
fn read(reader: &Reader) -> Result<(Vec<Head>, BTreeSet<Minute>, BTreeMap<Minute, u64>), String> {
    let (mut heads, mut minutes, mut by_part) = (Vec::new(), BTreeSet::new(), BTreeMap::<Minute, [u64; 3]>::new());
    for (head, numbers) in reader.replacing().map_err(|error| error.to_string())? {
        let within = head.totals_within(numbers);
        for (importance, layer) in head.parts().flat_map(|(of, _)| [(of, Layer::Extremes), (of, Layer::Totals)]) {
            for (_, block) in reader.layer(&head, importance, layer).map_err(|error| error.to_string())?.0 {
                let batch = Decoder::new().decode(&block.0).map_err(|error| error.to_string())?;
                for (run, row) in batch.runs().iter().flat_map(|run| run.rows().map(move |row| (run, row))) {
                    let minute = (batch.device(run).to_owned(), batch.times[row]);
                    if layer == Layer::Extremes {
                        minutes.insert(minute);
                    } else if within.start <= minute.1 && minute.1.saturating_add(layer.step()) <= within.end {
                        let count = batch.columns[0].value(row).and_then(|count| count.as_f64());
                        by_part.entry(minute).or_default()[importance as usize] += count.unwrap_or(0.0) as u64;
                    }
                }
            }
        }
        heads.push(head);
    }
    let counts = by_part.into_iter().map(|(minute, [a, b, c])| (minute, a.max(b).max(c))).collect();
    Ok((heads, minutes, counts))
}
