//! A reading occurs once in all journals of a site.
//!
//! One exception is counted but allowed: a device repeats a reading at a node that can reach no peer which knows of it.
//! So a second record is excused if every node that had the first one by then (its writer, and the holders of earlier
//! replicas) was down or cut off at some time during the second node's request, or if the second node was cut off or had
//! just started. A poor disk or link counts only if the second node has reported that it
//! [got no response](super::unanswered).
//!
//! A source that several nodes have is another: two of them may poll it in one time slot.
//!
//! In every case, all but one of the nodes that have a reading exclude it from their windows by the end. A peer does
//! that for a journal that is lost.

use std::collections::BTreeMap;

use super::{Site, book::Reading, short, unanswered::unanswered};
use crate::{
    checks::{
        faults,
        outages::Outages,
        tally::{Example, Findings, Tally, at, true_time},
    },
    evidence::JournalId,
    excuse::Excuse,
    follow::Subject,
    scenario::Fault,
    world::core::Instant,
};

/// The time for which a node queries its peers about a device, plus a margin.
const ASKS_NS: u64 = 7_000_000_000;
const CLOCKS_NS: u64 = 1_000_000_000;

/// Returns the number of excused duplicates.
pub fn check(site: &Site<'_>, said: &mut Findings) -> u64 {
    let mut first: BTreeMap<Reading, (JournalId, u64)> = BTreeMap::new();
    let (mut excused, mut twice, mut counted, mut nowhere) = (0, Tally::default(), Tally::default(), Tally::default());
    let mut doubles: BTreeMap<Reading, u32> = BTreeMap::new();
    let outages: BTreeMap<&str, Outages> =
        site.members.iter().map(|member| (&*member.node.name, Outages::of(member.node, site.evidence))).collect();
    for (journal_id, book) in site.books() {
        for (reading, record) in &book.readings {
            let Some(other) = first.insert(*reading, (journal_id, *record)) else { continue };
            doubles.entry(*reading).or_default();
            if site.evidence.witness.polls.contains_key(&reading.0) {
                excused += 1;
                continue;
            }
            let apart = were_apart(site, &outages, other, (journal_id, *record));
            excused += u64::from(apart.is_some());
            twice.add_unless(apart.map(|fault| Excuse::ResentWhileApart.by(fault)), || {
                let device = &site.evidence.witness.devices[reading.0 as usize];
                let place = |(journal_id, record): (JournalId, u64)| {
                    let name = site.member_of(journal_id).map_or("a lost node", |member| &member.node.name);
                    format!(
                        "record {record} of {name} ({}) at {}",
                        short(journal_id),
                        at(Instant(written(site, (journal_id, record))))
                    )
                };
                let acked = device.readings.get(reading.1 as usize - 1).map_or(Instant(u64::MAX), |sent| sent.acked);
                let text = format!(
                    "{} seq {}, acknowledged at {}, in {} and in {}",
                    device.name,
                    reading.1,
                    at(acked),
                    place(other),
                    place((journal_id, *record))
                );
                Example::about(Subject::event(&device.name, reading.1), text)
            });
        }
    }
    for (_, book) in site.books() {
        for (reading, record) in &book.readings {
            if let Some(counts) = doubles.get_mut(reading) {
                *counts += u32::from(!book.left_out.contains(&(*record, *reading)));
            }
        }
    }
    for ((device, seq), counts) in doubles {
        let name = &site.evidence.witness.devices[device as usize].name;
        let example = || Example::about(Subject::event(name, seq), format!("{name} seq {seq}"));
        match counts {
            0 => nowhere.add(example),
            1 => {}
            _ => counted.add(example),
        }
    }
    said.compared(first.len() as u64);
    said.tell(&twice, "readings are stored by two nodes, and the second one could have known");
    said.tell(&counted, "readings are stored by two nodes and count at both");
    said.tell(&nowhere, "readings are stored by two nodes and count at none");
    excused
}

/// The fault that kept the node of the later record from learning of the earlier one.
fn were_apart(
    site: &Site<'_>,
    outages: &BTreeMap<&str, Outages>,
    one: (JournalId, u64),
    other: (JournalId, u64),
) -> Option<&'static str> {
    let (first, second) = if written(site, one) <= written(site, other) { (one, other) } else { (other, one) };
    let again = written(site, second);
    let asked = (Instant(again.saturating_sub(ASKS_NS)), Instant(again).after(CLOCKS_NS));
    let troubled = |name: &str| outages.get(name)?.during(asked);
    let of_writer = |journal_id: JournalId| match site.member_of(journal_id) {
        Some(member) => troubled(&member.node.name),
        None => {
            let lost = site.destroyed.iter().find(|lost| lost.origin == journal_id.0)?;
            let period = if lost.at <= asked.1 { (lost.at, lost.at) } else { faults::widened(asked, faults::LINKS_NS) };
            let cuts =
                |fault: &Fault| fault.node() == Some(lost.name) || faults::parts(fault, lost.name, site.any_node());
            faults::during(site.evidence, period, cuts).map(|injection| injection.fault.name())
        }
    };
    let asks = of_writer(second.0);
    let is_silent = |name: &str| unanswered(site, &site.member_of(second.0)?.node.name, name, asked);
    let mut holders = site.members.iter().filter(|member| {
        let row = member.copies.get(&first.0).and_then(|copy| copy.book.records.get(&first.1));
        row.is_some_and(|row| ns(member.node.true_ms(row.written_ms)) < again)
    });
    let are_holders_away = holders.all(|member| troubled(&member.node.name).or(is_silent(&member.node.name)).is_some());
    let of_first = of_writer(first.0).or_else(|| is_silent(&site.member_of(first.0)?.node.name));
    asks.or(of_first.filter(|_| are_holders_away))
}

/// When a node wrote a record, in ns of the run.
fn written(site: &Site<'_>, (journal_id, record): (JournalId, u64)) -> u64 {
    let book = site.journals.get(&journal_id).map(|(_, book)| book).or_else(|| site.lost.get(&journal_id));
    let true_ms = |ms: i64| site.member_of(journal_id).map_or(ms, |member| member.node.true_ms(ms));
    book.and_then(|book| book.records.get(&record)).map_or(0, |row| ns(true_ms(row.said_ms)))
}

fn ns(ms: i64) -> u64 {
    u64::try_from(i128::from(ms) * 1_000_000 - i128::from(true_time(Instant(0)).0)).unwrap_or(0)
}
