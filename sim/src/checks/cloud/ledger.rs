//! The cloud has every record that a delivering node has, unchanged, and its accounts reflect that.

use millpond_cloud::account_of;
use millpond_core::record::{Class, Track};

use super::{Delivered, short};
use crate::{
    checks::{
        site::{JournalIndex, Replica},
        tally::{Findings, Tally},
    },
    evidence::JournalId,
};

#[derive(Default)]
struct Tallies {
    missing: Tally,
    other: Tally,
    made_up: Tally,
    ahead: Tally,
    hollow: Tally,
    strangers: Tally,
    accounts: Tally,
}

/// Returns how many records were compared.
pub fn check(delivered: &Delivered<'_>, said: &mut Findings) -> u64 {
    let (mut tallies, mut compared) = (Tallies::default(), 0);
    for (journal_id, book) in delivered.site.books() {
        compared += compare(delivered, journal_id, book, &mut tallies);
    }
    for (journal_id, copy) in &delivered.copies {
        if !delivered.site.is_of_member(*journal_id) {
            tallies.strangers.add(|| short(*journal_id));
            continue;
        }
        nothing_made_up(delivered, *journal_id, copy, &mut tallies);
        account(delivered, *journal_id, copy, &mut tallies);
    }
    let of = delivered.name;
    said.compared(compared);
    said.tell(&tallies.missing, &format!("records of {of} are on a disk there and not in the cloud"));
    said.tell(&tallies.other, &format!("records of {of} are not what their origins wrote"));
    said.tell(&tallies.made_up, &format!("records of {of} were written by nobody"));
    said.tell(&tallies.ahead, &format!("copies cover numbers that no node of {of} has given"));
    said.tell(&tallies.hollow, &format!("records of {of} are not in copies that cover their numbers"));
    said.tell(&tallies.strangers, &format!("journals are of nobody in {of}"));
    said.tell(&tallies.accounts, &format!("accounts of {of} are wrong"));
    compared
}

/// Each record that can be delivered is in the cloud.
fn compare(delivered: &Delivered<'_>, journal_id: JournalId, book: &JournalIndex, tallies: &mut Tallies) -> u64 {
    let offer = delivered.on_offer(journal_id);
    let archived = delivered.archived();
    let mut compared = 0;
    for (seq, row) in &book.records {
        let there = delivered.in_cloud(journal_id, *seq);
        let copy = there.and_then(|there| delivered.copies.get(&there));
        let is_archived =
            there.and_then(|there| archived.get(&there)).is_some_and(|of| of[row.class as usize].contains(*seq));
        let covered = copy.is_some_and(|copy| copy.held.track(row.class.track()).contains(*seq));
        let words = || format!("record {seq} ({}) of {}", row.class.name(), short(journal_id));
        match copy.and_then(|copy| copy.book.records.get(seq)) {
            Some(theirs) => {
                compared += 1;
                if (theirs.class, theirs.digest) != (row.class, row.digest) {
                    tallies.other.add(words);
                }
            }
            None if covered && is_archived => compared += 1,
            None if covered => tallies.hollow.add(words),
            None => {
                let wanted = offer[row.class.track() as usize].contains(*seq);
                if wanted && !delivered.is_on_its_way(journal_id, row.said_ms) {
                    tallies.missing.add(words);
                }
            }
        }
    }
    compared
}

/// The cloud's records match the original journal, where that still exists. Every reading must have been measured.
fn nothing_made_up(delivered: &Delivered<'_>, journal_id: JournalId, copy: &Replica, tallies: &mut Tallies) {
    for (seq, row) in &copy.book.records {
        let lacks = |journal: &JournalIndex| !journal.records.contains_key(seq) && !journal.gave_up(row.class, *seq);
        if delivered.original(journal_id, *seq).is_some_and(lacks) {
            tallies.made_up.add(|| format!("record {seq} ({}) of {}", row.class.name(), short(journal_id)));
        }
    }
    for track in Track::ALL {
        let last = copy.held.track(track).last();
        if delivered.original(journal_id, last).is_some_and(|journal| last >= journal.next_seq.max(1)) {
            tallies.ahead.add(|| format!("{} of {} up to {last}", track.name(), short(journal_id)));
        }
    }
    let witness = &delivered.site.evidence.witness;
    for (device, seq) in copy.book.readings.keys() {
        if !witness.may_have_sent((*device, *seq)) {
            tallies
                .made_up
                .add(|| format!("{} seq {seq} in {}", witness.devices[*device as usize].name, short(journal_id)));
        }
    }
}

/// The account of a journal adds up, nothing is missing, and nothing deliverable is still at the site.
fn account(delivered: &Delivered<'_>, journal_id: JournalId, copy: &Replica, tallies: &mut Tallies) {
    let read = account_of(&copy.reader).and_then(|account| {
        let stats = copy.reader.stats().map_err(|error| error.to_string())?;
        let class = |class: &millpond_store::ClassUsage| {
            class.records + class.dropped.iter().map(|dropped| dropped.records).sum::<u64>()
        };
        let gone =
            |class: &millpond_store::ClassUsage| class.dropped.iter().map(|dropped| dropped.records).sum::<u64>();
        Ok((account, stats.classes.iter().map(class).sum::<u64>(), stats.classes.iter().map(gone).sum::<u64>()))
    });
    let (account, stored, gone) = match read {
        Ok(read) => read,
        Err(why) => return tallies.accounts.add(|| format!("{}: {why}", short(journal_id))),
    };
    let covered = Track::ALL.map(|track| copy.held.track(track));
    // A peer had deleted the inherited ones before this node could copy them.
    let gone = gone + account.inherited;
    let line = account.line(covered, stored + account.inherited);
    let mut wrong = |what: String| tallies.accounts.add(|| format!("{}: {what}", short(journal_id)));
    if line.sum() != line.records {
        wrong(format!("the parts come to {}, of {} records", line.sum(), line.records));
    }
    // Archived records may have been deleted from the replica.
    let there = copy.book.records.len() as u64 + gone;
    if line.delivered != there {
        wrong(format!("{} records are said to be there, and {there} are", line.delivered));
    }
    for class in Class::ALL {
        let floor = copy.held.class_floor(class).0;
        let mut archived = delivered.cloud.archived(class, delivered.name, journal_id);
        archived.insert(0, delivered.names_in_cloud.after(journal_id));
        if copy
            .held
            .track(class.track())
            .iter()
            .any(|(first, last)| first <= floor && !archived.covers(first, last.min(floor)))
        {
            wrong(format!(
                "records ({}) have gone from the copy, up to {floor}, and not all are archived",
                class.name()
            ));
        }
    }
    if line.missing > 0 {
        wrong(format!("{} of {} records are missing", line.missing, line.records));
    }
    let summarized: u64 = match copy.reader.replacing() {
        Ok(all) => all.iter().map(|(head, numbers)| head.records_within(*numbers)).sum(),
        Err(error) => return wrong(error.to_string()),
    };
    if line.aggregated > summarized {
        wrong(format!("{} records count as aggregated, and summaries replace {summarized}", line.aggregated));
    }
    // Records that no delivering node has can no longer arrive.
    let after = delivered.names_in_cloud.after(journal_id);
    let last = after + line.records;
    let offer = delivered.at_site(journal_id, last).map(|there| delivered.on_offer(there)).unwrap_or_default();
    let mut known = Track::ALL.map(|track| covered[track as usize].clone());
    Track::ALL.into_iter().for_each(|track| known[track as usize].merge(&offer[track as usize]));
    let beyond = last.saturating_sub(known[0].intersection(&known[1]).count());
    if line.at_site > beyond {
        wrong(format!("{} of {} records are said to be at the site, at most {beyond} are", line.at_site, line.records));
    }
    if let Some(journal) = delivered.original(journal_id, last) {
        expired(&(line.expired.values().sum::<u64>() + line.aggregated), (copy, after + gone), journal, &mut wrong);
    }
}

/// The records reported as expired are those in the journal's drop ranges that the cloud lacks.
fn expired(told: &u64, (copy, gone): (&Replica, u64), journal: &JournalIndex, wrong: &mut impl FnMut(String)) {
    let both = copy.held.track(Track::Results).intersection(copy.held.track(Track::Raw));
    let closed = both.iter().flat_map(|(first, last)| first..=last);
    let empty = closed.filter(|seq| !copy.book.records.contains_key(seq)).count() as u64;
    let empty = empty.saturating_sub(gone);
    let given_up: u64 = journal.receipts.iter().map(|receipt| receipt.records).sum();
    if *told != empty || empty > given_up {
        wrong(format!(
            "{told} records are said to be given up; {empty} are not there, and there are receipts for {given_up}"
        ));
    }
}
