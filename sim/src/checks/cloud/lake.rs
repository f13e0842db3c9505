//! Each event that the cloud has accepted counts once: in the lake if the commit's ledger has its record, otherwise
//! in the replica. Excluded events count in neither.
//!
//! At the end, the lake's own reader reads it from the object store. The result is compared with the site's journals,
//! the replicas, and the cloud node's response to a query over both lake and replicas.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use millpond_cloud::account_of;
use millpond_core::{
    ranges::RangeSet,
    record::{Class, Track},
    time::Timestamp,
};
use millpond_lake::{Commit, Filter, Source};

use super::{Delivered, tables::Tables};
use crate::{
    checks::{
        site::{JournalIndex, Reading, short},
        tally::{Findings, Tally, at},
    },
    evidence::{Evidence, JournalId, NodeEvidence},
    scenario::{Fault, Injection},
    world::{bucket::at_once, clock::epoch, core::Instant},
};

/// Time from arrival until a final event is in a healthy lake: one archive round, plus its pause after an error.
const MOVES_MS: i64 = 60_000;

/// What a cloud has archived.
pub struct Archived {
    commit: Arc<Commit>,
    pub results: Tables,
    /// Rows of readings by record and device, with the count of each.
    rows: BTreeMap<(String, JournalId), BTreeMap<(u64, Reading), u32>>,
}

impl Archived {
    /// Reads all of the lake; `None` when the node has none.
    pub fn read(cloud: &NodeEvidence, evidence: &Evidence) -> Result<Option<Archived>, String> {
        let Some(archive) = &cloud.lake else { return Ok(None) };
        let lakes = archive.lakes.as_ref().map_err(|why| format!("the lake cannot be opened: {why}"))?;
        let lake = lakes.of(Class::Raw);
        let commit = lake.newest();
        let by_name = &evidence.witness.by_name;
        let mut rows: BTreeMap<(String, JournalId), BTreeMap<(u64, Reading), u32>> = BTreeMap::new();
        let (filter, mut counted) = (Filter::default(), 0);
        let scanned = at_once(lake.scan(&commit, &filter, &mut |row| {
            counted += 1;
            let Some(device) = by_name.get(row.device) else { return };
            let Some(seq) = evidence.witness.number(*device, row.seq, row.time) else { return };
            let source = (row.source.site.to_string(), (row.source.origin, row.source.incarnation));
            *rows.entry(source).or_default().entry((row.record, (*device, seq))).or_default() += 1;
        }));
        scanned.map_err(|error| format!("the lake cannot be read: {error}"))?;
        if counted != commit.rows() {
            return Err(format!("the lake has {counted} rows, and its commit says {}", commit.rows()));
        }
        Ok(Some(Archived { commit, rows, results: Tables::read(lakes)? }))
    }

    pub fn rows(&self) -> u64 {
        self.commit.rows()
    }

    /// Whether it says that a damaged file had events of this device and time.
    pub fn names_loss(&self, device: &str, time: Timestamp) -> bool {
        let mut files = self.commit.losses.iter().flat_map(|loss| &loss.files);
        files.any(|file| {
            (file.min_time..=file.max_time).contains(&time) && (&*file.min_device..=&*file.max_device).contains(&device)
        })
    }

    /// Sequence numbers of the event records that count in the lake.
    pub fn ledger(&self, site: &str, (origin, incarnation): JournalId) -> RangeSet {
        let source = Source { site: site.into(), origin, incarnation };
        self.commit.ledger.of(&source).cloned().unwrap_or_default()
    }

    /// Rows of a site: journal, record, reading, and count.
    pub fn rows_of_site<'a>(&'a self, site: &'a str) -> impl Iterator<Item = (JournalId, u64, Reading, u32)> + 'a {
        let of_site = self.rows.iter().filter(move |((of, _), _)| of == site);
        of_site.flat_map(|((_, journal_id), rows)| {
            rows.iter().map(|((record, reading), count)| (*journal_id, *record, *reading, *count))
        })
    }

    /// Rows of a journal: record, reading, and count.
    pub fn rows_of(&self, site: &str, journal_id: JournalId) -> impl Iterator<Item = (u64, Reading, u32)> {
        let rows = self.rows.get(&(site.to_owned(), journal_id)).into_iter().flatten();
        rows.map(|((record, reading), count)| (*record, *reading, *count))
    }

    fn has(&self, site: &str, journal_id: JournalId, record: u64, reading: Reading) -> bool {
        let rows = self.rows.get(&(site.to_owned(), journal_id));
        rows.is_some_and(|rows| rows.contains_key(&(record, reading)))
    }
}

#[derive(Default)]
struct Tallies {
    twice: Tally,
    uncovered: Tally,
    missing: Tally,
    left_out: Tally,
    made_up: Tally,
    behind: Tally,
}

pub fn check(delivered: &Delivered<'_>, said: &mut Findings) {
    let Some(lake) = &delivered.lake else { return };
    let mut tallies = Tallies::default();
    for journal_id in journal_ids(delivered, lake) {
        let ledger = lake.ledger(delivered.name, journal_id);
        rows(delivered, lake, journal_id, &ledger, &mut tallies);
        let copy = delivered.copies.get(&journal_id).map(|copy| &copy.book);
        // Either one may have deleted records that the other has.
        let only_copied = |record| {
            delivered.original(journal_id, record).is_none_or(|journal| !journal.records.contains_key(&record))
        };
        for (at_site, (_, journal)) in delivered.site.journals.iter().filter(|(of, _)| of.0 == journal_id.0) {
            let belongs = |record| delivered.in_cloud(*at_site, record) == Some(journal_id);
            contents((delivered, lake), journal_id, &ledger, journal, belongs, &mut tallies);
        }
        if let Some(copy) = copy {
            contents((delivered, lake), journal_id, &ledger, copy, only_copied, &mut tallies);
        }
        is_moved(delivered, journal_id, &ledger, &mut tallies);
    }
    let of = delivered.name;
    said.compared(lake.rows_of_site(of).count() as u64);
    said.tell(&tallies.twice, &format!("readings of {of} are in the lake more than once"));
    said.tell(&tallies.uncovered, &format!("readings of {of} are in the lake, and its ledger has not their records"));
    said.tell(&tallies.missing, &format!("readings of {of} are not in the lake, whose ledger has their records"));
    said.tell(&tallies.left_out, &format!("readings that {of} left out are in the lake"));
    said.tell(&tallies.made_up, &format!("readings in the lake were written by nobody in {of}"));
    said.tell(&tallies.behind, &format!("records of {of} are settled and were not moved into the lake"));
    counted(delivered, said);
}

fn journal_ids(delivered: &Delivered<'_>, lake: &Archived) -> BTreeSet<JournalId> {
    let copied = delivered.copies.keys().copied();
    let archived = lake.commit.ledger.iter().filter(|(source, _)| *source.site == *delivered.name);
    let rows = lake.rows.keys().filter(|(site, _)| site == delivered.name).map(|(_, journal_id)| *journal_id);
    copied.chain(archived.map(|(source, _)| (source.origin, source.incarnation))).chain(rows).collect()
}

/// Each row occurs once, belongs to a record in the ledger, and was measured.
fn rows(delivered: &Delivered<'_>, lake: &Archived, journal_id: JournalId, ledger: &RangeSet, tallies: &mut Tallies) {
    let witness = &delivered.site.evidence.witness;

    for (record, reading, count) in lake.rows_of(delivered.name, journal_id) {
        let words = || words(delivered, journal_id, record, reading);
        if count > 1 {
            tallies.twice.add(words);
        }
        if !ledger.contains(record) {
            tallies.uncovered.add(words);
        }
        let is_strange = delivered.original(journal_id, record).is_some_and(|journal| {
            !journal.gave_up(Class::Raw, record) && journal.readings.get(&reading) != Some(&record)
        });
        if is_strange || !witness.may_have_sent(reading) {
            tallies.made_up.add(words);
        }
    }
}

/// The lake has everything that the ledger covers, except excluded events.
fn contents(
    (delivered, lake): (&Delivered<'_>, &Archived),
    journal_id: JournalId,
    ledger: &RangeSet,
    book: &JournalIndex,
    is_asked: impl Fn(u64) -> bool,
    tallies: &mut Tallies,
) {
    let archived = book.readings.iter().filter(|(_, record)| ledger.contains(**record));
    for (reading, record) in archived.filter(|(_, record)| is_asked(**record)) {
        let is_there = lake.has(delivered.name, journal_id, *record, *reading);
        let is_left_out = book.left_out.contains(&(*record, *reading));
        let words = || words(delivered, journal_id, *record, *reading);
        match (is_there, is_left_out) {
            (false, false) => tallies.missing.add(words),
            (true, true) if !says_late(delivered, journal_id, book) => tallies.left_out.add(words),
            _ => {}
        }
    }
}

/// Whether the node excluded events so late that the archive may not know of it.
fn says_late(delivered: &Delivered<'_>, journal_id: JournalId, book: &JournalIndex) -> bool {
    book.records.values().any(|row| row.leaves_out && delivered.is_on_its_way(journal_id, row.said_ms))
}

/// Final events are archived in time.
fn is_moved(delivered: &Delivered<'_>, journal_id: JournalId, ledger: &RangeSet, tallies: &mut Tallies) {
    let Some(copy) = delivered.copies.get(&journal_id) else { return };
    let Ok(account) = account_of(&copy.reader) else { return };
    let moves_ms = MOVES_MS + 2 * delivered.cloud.config.cloud.archive_every.as_millis();
    let paused_ms = |injection: &Injection| match &injection.fault {
        Fault::Pause { node, lasts } if *node == delivered.cloud.name => lasts.1.as_millis(),
        _ => 0,
    };
    let until = delivered.until - moves_ms - delivered.site.evidence.injections.iter().map(paused_ms).sum::<i64>();
    let covered = copy.held.track(Track::Raw);
    let records = copy.book.records.iter().filter(|(_, row)| row.class == Class::Raw);
    for (seq, row) in records.filter(|(seq, _)| **seq <= account.settled.0 && covered.contains(**seq)) {
        let came = delivered.cloud.true_ms(row.written_ms);
        if came < until && healed_ms(delivered) < until && !ledger.contains(*seq) {
            tallies.behind.add(|| format!("record {seq} of {}", short(journal_id)));
        }
    }
}

/// When the last fault ended, in ms since 1970.
fn healed_ms(delivered: &Delivered<'_>) -> i64 {
    epoch().as_millis() + (delivered.site.evidence.ended.0.0 / 1_000_000) as i64
}

/// The node's response matches the lake and the replicas together.
fn counted(delivered: &Delivered<'_>, said: &mut Findings) {
    let evidence = delivered.site.evidence;
    let (mut wrong, mut silent) = (Tally::default(), Tally::default());
    let mut held: BTreeMap<u32, u64> = BTreeMap::new();
    for (reading, counts) in delivered.counts() {
        *held.entry(reading.0).or_default() += counts;
    }
    let changed = changed_at(delivered);
    // The summaries of events that a site has deleted before their delivery count too.
    let has_summaries = delivered
        .copies
        .values()
        .any(|copy| account_of(&copy.reader).is_ok_and(|account| account.undelivered.is_some()));
    let asked = evidence.witness.counted.iter().filter(|asked| asked.node == delivered.cloud.name);
    for asked in asked.filter(|asked| delivered.site.has(&evidence.witness.devices[asked.device as usize].node)) {
        let device = &evidence.witness.devices[asked.device as usize];
        let name = &device.name;
        let wanted = held.get(&asked.device).copied().unwrap_or_default();
        let most = if has_summaries { wanted.max(device.readings.len() as u64) } else { wanted };
        match &asked.answer {
            Ok(_) if changed >= asked.at => {}
            Ok(answer) if (wanted..=most).contains(answer) => {}
            Ok(answer) => wrong.add(|| format!("{answer} of {name} at {}, and {wanted} are there", at(asked.at))),
            Err(why) if is_well(delivered, asked.at) => silent.add(|| format!("{name} at {}: {why}", at(asked.at))),
            Err(_) => {}
        }
    }
    let of = delivered.name;
    said.tell(&wrong, &format!("questions for readings of {of} were answered with other numbers than there are"));
    said.tell(&silent, &format!("questions for readings of {of} were not answered"));
}

/// The arrival time of the last record that changes how often readings count.
fn changed_at(delivered: &Delivered<'_>) -> Instant {
    let rows = delivered.copies.values().flat_map(|copy| copy.book.records.values());
    let counts = rows.filter(|row| row.class == Class::Raw || row.leaves_out);
    let last = counts.map(|row| delivered.cloud.true_ms(row.written_ms)).max().unwrap_or_default();
    // A record's timestamp is earlier than its commit.
    Instant(((last - epoch().as_millis()).max(0) as u64 + 1_000) * 1_000_000)
}

/// Whether the node was up during the minute before `asked`.
fn is_well(delivered: &Delivered<'_>, asked: Instant) -> bool {
    let began = asked.0.saturating_sub(60_000_000_000);
    let up = delivered.cloud.up.iter().any(|(from, to)| from.0 <= began && asked < *to);
    let is_down = |fault: &Fault| matches!(fault, Fault::Wipe { node, .. } if *node == delivered.cloud.name);
    up && !delivered.site.evidence.injections.iter().any(|one| is_down(&one.fault) && one.at_ns > began)
}

fn words(delivered: &Delivered<'_>, journal_id: JournalId, record: u64, reading: Reading) -> String {
    let device = &delivered.site.evidence.witness.devices[reading.0 as usize];
    format!("{} seq {} in record {record} of {}", device.name, reading.1, short(journal_id))
}
