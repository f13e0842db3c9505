//! A reading that counts once at its site counts once in the cloud.
//!
//! The site excludes a reading from all but one of its records, and delivers the exclusions with its results. Those of
//! lost journals are unknown: their readings must count in the cloud, and may count more than once.

use std::collections::{BTreeMap, BTreeSet};

use millpond_core::record::Class;

use super::Delivered;
use crate::{
    checks::{
        faults,
        site::{JournalIndex, Reading},
        tally::{Findings, Tally},
    },
    evidence::JournalId,
    excuse::Excuse,
};

#[derive(Default)]
struct Counts {
    counts: u64,
    /// A record that holds it belongs to a lost journal, or may be in flight.
    uncertain: bool,
    /// It is in such a record that must be in the cloud.
    wanted: bool,
}

pub fn check(delivered: &Delivered<'_>, said: &mut Findings) {
    let at_site = at_site(delivered);
    let in_cloud = delivered.counts();
    let only_in_cloud = only_in_cloud(delivered);
    let loss = faults::disk_losses(delivered.site.evidence, delivered.site.any_node()).pop();
    let (mut missing, mut twice) = (Tally::default(), Tally::default());
    let devices = &delivered.site.evidence.witness.devices;
    for (reading, counts) in &at_site {
        let device = &devices[reading.0 as usize];
        let acked = device.readings.get(reading.1 as usize - 1).is_some_and(|sent| sent.is_acked());
        let there = in_cloud.get(reading).copied().unwrap_or_default();
        let words = || format!("{} seq {}", device.name, reading.1);
        if acked && counts.counts > 0 && counts.wanted && there == 0 {
            missing.add(words);
        }
        if counts.counts == 1 && !counts.uncertain && there > 1 {
            let loss = loss.filter(|_| only_in_cloud.contains(reading));
            twice.add_unless(loss.map(|loss| Excuse::LostBeforeComparison.by(loss.fault.name())), words);
        }
    }
    let of = delivered.name;
    said.tell(&missing, &format!("readings that {of} has acknowledged do not count in the cloud"));
    said.tell(&twice, &format!("readings that count once in {of} count more than once in the cloud"));
}

/// The readings in records that have reached the cloud and are lost at the site, which so could not compare them.
fn only_in_cloud(delivered: &Delivered<'_>) -> BTreeSet<Reading> {
    let books: BTreeMap<_, _> = delivered.site.books().collect();
    let copied = delivered.copies.iter().flat_map(|(journal_id, copy)| {
        copy.book.readings.iter().map(|(reading, record)| (*journal_id, *record, *reading))
    });
    let archived = delivered.lake.iter().flat_map(|lake| lake.rows_of_site(delivered.name));
    let all = copied.chain(archived.map(|(journal_id, record, reading, _)| (journal_id, record, reading)));
    let is_known = |journal_id: &JournalId, record: u64| {
        let book = delivered.at_site(*journal_id, record).and_then(|there| books.get(&there));
        book.is_some_and(|book| book.records.contains_key(&record) || book.gave_up(Class::Raw, record))
    };
    all.filter(|(journal_id, record, _)| !is_known(journal_id, *record)).map(|(_, _, reading)| reading).collect()
}

fn at_site(delivered: &Delivered<'_>) -> BTreeMap<Reading, Counts> {
    let mut all: BTreeMap<Reading, Counts> = BTreeMap::new();
    for (journal_id, book) in delivered.site.books() {
        let offer = delivered.on_offer(journal_id);
        let is_gone = delivered.site.lost.contains_key(&journal_id);
        let late_words = says_late(delivered, journal_id, book);
        for (reading, record) in &book.readings {
            let counts = all.entry(*reading).or_default();
            counts.counts += u64::from(!book.left_out.contains(&(*record, *reading)));
            let on_its_way =
                book.records.get(record).is_some_and(|row| delivered.is_on_its_way(journal_id, row.said_ms));
            counts.uncertain |= is_gone || on_its_way || late_words;
            counts.wanted |= !on_its_way && offer[1].contains(*record);
        }
    }
    all
}

/// Whether the node excluded events so late that the cloud may not know of it.
fn says_late(delivered: &Delivered<'_>, journal_id: JournalId, book: &JournalIndex) -> bool {
    let late = book.records.values().filter(|row| row.leaves_out);
    late.into_iter().any(|row| delivered.is_on_its_way(journal_id, row.said_ms))
}
