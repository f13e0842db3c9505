//! A reading occurs once in all journals of a site.
//!
//! One exception is counted but allowed. A node had the reading on disk but had not acknowledged it when it failed or
//! was cut off. The device resent it to another node, which could reach no peer that knew of it. When the first node
//! returns, there are two records. So a second record is excused if
//!
//! 1. the device had no acknowledgement when the record was written, or when it abandoned its connection to the second
//!    node while that was cut off, so that the reading in flight arrived afterwards, and
//! 2. every node that had the first record by then (its writer, and the holders of earlier replicas) was down or cut
//!    off at some time during the second node's request, or the second node was cut off or had just started.
//!
//! A source that several nodes have is another: two of them may poll it in one time slot.
//!
//! In every case, all but one of the nodes that have a reading exclude it from their windows by the end. The exception
//! is a journal whose disk was lost before deduplication: its readings may count there and at one other node.

use std::collections::BTreeMap;

use super::{Site, book::Reading, short};
use crate::{
    checks::tally::{Findings, Tally, at, true_time},
    evidence::{Evidence, JournalId, NodeEvidence},
    scenario::Fault,
    world::{clock::EPOCH, core::Instant},
};

/// The time for which a node queries its peers about a device, plus a margin.
const ASKS_NS: u64 = 7_000_000_000;
/// How long after a fault nodes may need to be linked again.
pub const LINKS_NS: u64 = 15_000_000_000;
const CLOCKS_NS: u64 = 1_000_000_000;
/// A link with less loss is poor, but not cut.
const CUT_LOSS: f64 = 0.5;

/// Returns the number of excused duplicates.
pub fn check(site: &Site<'_>, said: &mut Findings) -> u64 {
    let mut first: BTreeMap<Reading, (JournalId, u64)> = BTreeMap::new();
    let (mut excused, mut twice, mut counted, mut nowhere) = (0, Tally::default(), Tally::default(), Tally::default());
    let mut doubles: BTreeMap<Reading, [u32; 2]> = BTreeMap::new();
    let cut: BTreeMap<&str, Vec<(u64, u64)>> =
        site.members.iter().map(|member| (&*member.node.name, cut_off(member.node, site.evidence))).collect();
    for (journal_id, book) in site.books() {
        for (reading, record) in &book.readings {
            let Some(other) = first.insert(*reading, (journal_id, *record)) else { continue };
            doubles.entry(*reading).or_default();
            if is_excused(site, &cut, *reading, other, (journal_id, *record)) {
                excused += 1;
                continue;
            }
            twice.add(|| {
                let device = &site.evidence.witness.devices[reading.0 as usize];
                let place = |(journal_id, record): (JournalId, u64)| {
                    let name = site.member_of(journal_id).map_or("nobody", |member| &member.node.name);
                    format!(
                        "record {record} of {name} ({}) at {}",
                        short(journal_id),
                        at(Instant(written(site, (journal_id, record))))
                    )
                };
                let acked = device.readings.get(reading.1 as usize - 1).map_or(Instant(u64::MAX), |sent| sent.acked);
                format!(
                    "{} seq {}, acknowledged at {}, in {} and in {}",
                    device.name,
                    reading.1,
                    at(acked),
                    place(other),
                    place((journal_id, *record))
                )
            });
        }
    }
    for (journal_id, book) in site.books() {
        for (reading, record) in &book.readings {
            if let Some(counts) = doubles.get_mut(reading) {
                let is_lost = site.lost.contains_key(&journal_id);
                counts[usize::from(is_lost)] += u32::from(!book.left_out.contains(&(*record, *reading)));
            }
        }
    }
    for ((device, seq), counts) in doubles {
        let name = || format!("{} seq {seq}", site.evidence.witness.devices[device as usize].name);
        match counts {
            [0, 0] => nowhere.add(name),
            [0 | 1, _] => {}
            _ => counted.add(name),
        }
    }
    said.tell(&twice, "readings are stored by two nodes, and the second one could have known");
    said.tell(&counted, "readings are stored by two nodes and count at both");
    said.tell(&nowhere, "readings are stored by two nodes and count at none");
    excused
}

fn is_excused(
    site: &Site<'_>,
    cut: &BTreeMap<&str, Vec<(u64, u64)>>,
    (device, seq): Reading,
    one: (JournalId, u64),
    other: (JournalId, u64),
) -> bool {
    if site.evidence.witness.polls.contains_key(&device) {
        return true;
    }
    let (first, second) = if written(site, one) <= written(site, other) { (one, other) } else { (other, one) };
    let again = written(site, second);
    let troubled = |name: &str| {
        let asked = (again.saturating_sub(ASKS_NS), again.saturating_add(CLOCKS_NS));
        cut.get(name).is_some_and(|cut| cut.iter().any(|(from, to)| *from <= asked.1 && asked.0 <= *to))
    };
    let asks = site.member_of(second.0).is_some_and(|member| troubled(&member.node.name));
    let witness = &site.evidence.witness;
    let sent = witness.devices[device as usize].readings.get(seq as usize - 1);
    if sent.is_none_or(|sent| sent.acked.0.saturating_add(CLOCKS_NS) < again) {
        let stranded = witness.stranded.get(&(device, seq));
        return asks
            && stranded.zip(site.member_of(second.0)).is_some_and(|(at, member)| at.contains(&member.node.name));
    }
    let wrote = site.member_of(first.0).is_none_or(|member| troubled(&member.node.name));
    let held = site.members.iter().filter(|member| {
        let row = member.copies.get(&first.0).and_then(|copy| copy.book.records.get(&first.1));
        row.is_some_and(|row| ns(row.written_ms) < again)
    });
    asks || wrote && held.into_iter().all(|member| troubled(&member.node.name))
}

/// When a node wrote a record, in ns of the run.
fn written(site: &Site<'_>, (journal_id, record): (JournalId, u64)) -> u64 {
    let book = site.journals.get(&journal_id).map(|(_, book)| book).or_else(|| site.lost.get(&journal_id));
    book.and_then(|book| book.records.get(&record)).map_or(0, |row| ns(row.said_ms))
}

fn ns(ms: i64) -> u64 {
    u64::try_from(i128::from(ms) * 1_000_000 - i128::from(true_time(Instant(0)).0)).unwrap_or(0)
}

/// The periods in which the node was unreachable, including the time to reconnect.
pub fn cut_off(node: &NodeEvidence, evidence: &Evidence) -> Vec<(u64, u64)> {
    debug_assert_eq!(true_time(Instant(0)), EPOCH);
    let mut all: Vec<(u64, u64)> = Vec::new();
    let mut down = 0;
    for (begin, end) in &node.up {
        all.push((down, begin.0.saturating_add(LINKS_NS)));
        down = end.0;
    }
    all.push((down, u64::MAX));
    for injection in &evidence.injections {
        let cuts = match &injection.fault {
            Fault::Partition { node: of, whom, .. } => *of == node.name || whom.as_ref() == Some(&node.name),
            Fault::Link { node: of, loss, .. } => *of == node.name && *loss >= CUT_LOSS,
            _ => false,
        };
        if cuts {
            let lasts = injection.fault.clone().lasts_mut().map_or(0, |lasts| lasts.1.0.max(0) as u64);
            all.push((injection.at_ns, injection.at_ns.saturating_add(lasts).saturating_add(LINKS_NS)));
        }
    }
    all
}
