//! Checks a file without changing it, and summarizes it.

use std::{
    cell::Cell,
    fmt, io,
    panic::{AssertUnwindSafe, PanicHookInfo, catch_unwind},
    sync::Arc,
};

use millpond_core::{
    ids::{Incarnation, Origin, Seq},
    ranges::RangeSet,
    record::{Class, DropRange, RecordKind},
    time::Timestamp,
};
use redb::{ReadTransaction, ReadableDatabase, ReadableTable, ReadableTableMetadata, TableError};

use crate::{
    Reader, Store,
    database::Database,
    device::{OpenDevice, Watch},
    entries,
    fault::Fault,
    file::{self, FileState},
    held::Held,
    history::{restore::Restored, stored},
    index::IndexRow,
    layout::{Value, ValueHeader},
    options::Options,
    overlay::Overlay,
    packing, read_only, salvage,
    tables::{self, PIECES, SCHEMA_VERSION, Table},
    usage::{DeadLetterUsage, Usage},
};

/// The result of reading a whole file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// `None` when the file is empty or cannot be opened. A file whose creation was interrupted by a crash counts as
    /// empty.
    pub origin: Option<Origin>,
    pub incarnation: Incarnation,
    /// The usage as counted during the check.
    pub usage: Usage,
    /// Number of intact entries in the state tables.
    pub entries: u64,
    /// Sequence numbers that neither exist nor are in a drop range: ranges, both ends inclusive.
    pub missing: Vec<(u64, u64)>,
    pub damage: Vec<Damage>,
    /// If the database could not be opened: number of complete values in the raw file, committed or not.
    pub values_in_ruins: u64,
}

impl Report {
    pub fn is_sound(&self) -> bool {
        self.damage.is_empty() && self.missing.is_empty()
    }
}

/// A problem and its place.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// Such as `journal.raw, value 4711`.
    pub place: String,
    pub what: String,
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.place, self.what)
    }
}

/// Reads everything in the file: checksums, index, counters and entries, and whether every sequence number is accounted
/// for. Writes nothing.
///
/// # Errors
/// Only when the device itself cannot be opened or read. The report contains all other problems.
pub fn verify(open: &OpenDevice) -> io::Result<Report> {
    let device: Arc<dyn millpond_core::disk::BlockDevice> = Arc::from(open()?);
    let mut report = Report::default();
    if device.len()? == 0 || salvage::is_unfinished(device.as_ref())? {
        return Ok(report);
    }
    match open_overlay(&device) {
        Ok((db, Some(found))) => walk(&db, &found, &mut report),
        // A crash happened after the file and before the store was created, so it was still empty.
        Ok((_, None)) => {}
        Err(fault) => {
            report.note("database", fault.detail());
            salvage::scan(device.as_ref(), |_, _| report.values_in_ruins += 1)?;
            report.values_in_ruins += salvage::segments(device.as_ref())?.len() as u64;
        }
    }
    Ok(report)
}

/// A summary for people. Its `Display` is the output of `journal inspect`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Inspection {
    pub schema: u32,
    pub origin: Origin,
    pub incarnation: Incarnation,
    /// Number of times that a process opened the file.
    pub boots: u32,
    pub usage: Usage,
    /// Number of entries in each state table, in the order of `Table::ALL`.
    pub entries: Vec<(Table, u64)>,
}

/// Reads the few rows that summarize the store. Writes nothing. After a crash redb reads the whole file first.
pub fn inspect(open: &OpenDevice) -> Result<Inspection, file::OpenError> {
    let device = Arc::from(open().map_err(file::OpenError::Device)?);
    let look = || {
        let (db, found) = open_overlay(&device)?;
        let found = found.ok_or_else(|| Fault::corrupt("the file was never initialized"))?;
        let txn = db.begin_read()?;
        let mut entries = Vec::new();
        for table in Table::ALL.iter().copied().filter(|_| found.schema <= SCHEMA_VERSION) {
            entries.push((table, state_table(&txn, table)?.map_or(Ok(0), |rows| rows.len())?));
        }
        Ok((found, entries))
    };
    let (FileState { schema, identity, state, .. }, entries) =
        guarded(look).map_err(|fault| file::OpenError::Corrupt { detail: fault.detail() })?;
    if schema > SCHEMA_VERSION {
        return Err(file::OpenError::TooNew { found: schema, known: SCHEMA_VERSION });
    }
    let (origin, incarnation, boots) = (identity.origin, identity.incarnation, identity.boots);
    Ok(Inspection { schema, origin, incarnation, boots, usage: state.usage, entries })
}

/// Reads a store without changing it. One that another process writes meanwhile can look damaged.
pub fn peek<T>(open: OpenDevice, read: impl FnOnce(&Reader) -> T) -> Result<T, file::OpenError> {
    let look = || {
        let opened = Store::open(read_only(open), Options::default(), Origin::default());
        Ok(opened.map(|(store, _)| read(&store.reader())))
    };
    guarded(look).map_err(file::open_error)?
}

impl fmt::Display for Inspection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Inspection { schema, origin, incarnation, boots, usage, entries } = self;
        writeln!(f, "origin       {origin}, incarnation {}, schema {schema}, opened {boots} times", incarnation.0)?;
        writeln!(
            f,
            "file         {} bytes, {} commits, next record {}",
            usage.file_bytes, usage.commits, usage.next_seq.0
        )?;
        for class in Class::ALL {
            let held = usage.class(class);
            let dropped: u64 = held.dropped.iter().map(|dropped| dropped.records).sum();
            write!(f, "{:<12} {} records, {} events, {} bytes", class.name(), held.records, held.events, held.bytes)?;
            if held.records > 0 {
                let (oldest, newest) = (Timestamp::from_millis(held.oldest_ms), Timestamp::from_millis(held.newest_ms));
                write!(f, ", {} to {}, written {oldest} to {newest}", held.first_seq.0, held.last_seq.0)?;
            }
            writeln!(f, ", {dropped} records dropped")?;
        }
        let dead = &usage.dead_letters;
        writeln!(f, "dead letters {} of {} bytes, {} deleted early", dead.count, dead.bytes, dead.dropped)?;
        for (table, count) in entries.iter().filter(|(table, _)| *table != Table::DeadLetters) {
            writeln!(f, "{:<12} {count} entries", table.name())?;
        }
        Ok(())
    }
}

/// Opens the database without writing to the device. redb does not check everything that it reads in a damaged file and
/// may panic; here a panic is reported as damage.
pub(crate) fn open_overlay(
    device: &Arc<dyn millpond_core::disk::BlockDevice>,
) -> Result<(Database, Option<FileState>), Fault> {
    guarded(|| {
        let overlay = Overlay::new(device.clone()).map_err(Fault::io)?;
        let watch = Arc::new(Watch::default());
        let (db, _) = file::open_database(Box::new(overlay), watch.clone(), &Options::default())?;
        let found = file::load(&db, &watch)?;
        Ok((db, found))
    })
}

thread_local! {
    /// Whether this thread is inside [`guarded`].
    static GUARDED: Cell<bool> = const { Cell::new(false) };
}

/// Runs `f` and turns a panic into a fault.
pub(crate) fn guarded<T>(f: impl FnOnce() -> Result<T, Fault>) -> Result<T, Fault> {
    let before = GUARDED.replace(true);
    let result = catch_unwind(AssertUnwindSafe(f)).unwrap_or_else(|_| Err(Fault::corrupt("the tree is damaged")));
    GUARDED.set(before);
    result
}

/// Whether redb panicked because of a damaged file, which the store reports as damage. A panic hook need not print it.
pub fn is_damage(panic: &PanicHookInfo<'_>) -> bool {
    let of_redb = |file: &str| file.split('/').any(|part| part == "redb" || part.starts_with("redb-"));
    GUARDED.get() && panic.location().is_some_and(|at| of_redb(at.file()) || at.file().starts_with("/rustc/"))
}

fn walk(db: &Database, found: &FileState, report: &mut Report) {
    report.origin = Some(found.identity.origin);
    report.incarnation = found.identity.incarnation;
    if found.schema > SCHEMA_VERSION {
        let what = format!("written with schema {}, this version supports {SCHEMA_VERSION}", found.schema);
        return report.note("store", what);
    }
    report.usage = Usage {
        commits: found.state.usage.commits,
        next_seq: found.state.usage.next_seq,
        file_bytes: found.state.usage.file_bytes,
        dead_letters: DeadLetterUsage { count: 0, bytes: 0, ..found.state.usage.dead_letters },
        ..Usage::default()
    };
    let txn = match db.begin_read() {
        Ok(txn) => txn,
        Err(error) => return report.note("database", error.to_string()),
    };
    let mut seqs = Seqs::default();
    for class in Class::ALL {
        if let Err(fault) = guarded(|| walk_class(&txn, class, found, report, &mut seqs)) {
            report.note(format!("journal.{}", class.name()), fault.detail());
        }
    }
    for &table in Table::ALL {
        if let Err(fault) = guarded(|| walk_entries(&txn, table, report)) {
            report.note(table.name(), fault.detail());
        }
    }
    match &found.state.held {
        None => seqs.account(report),
        Some(held) => seqs.account_in_copy(held, &found.state.usage, report),
    }
    report.compare(&found.state.usage);
}

/// The sequence numbers that were found.
#[derive(Debug, Default)]
struct Seqs {
    accounted: RangeSet,
    receipts: Vec<DropRange>,
}

impl Seqs {
    fn account(mut self, report: &mut Report) {
        let dropped: u64 = self.receipts.iter().map(|range| range.records).sum();
        for range in &self.receipts {
            self.accounted.insert(range.first, range.last);
            let total = &mut report.usage.class_mut(range.class).dropped[range.reason as usize];
            total.records += range.records;
            total.events += range.events;
        }
        let given = report.usage.next_seq.0.saturating_sub(1);
        report.missing = self.accounted.gaps(1, given);
        let here: u64 = report.usage.classes.iter().map(|class| class.records).sum();
        if here + dropped != given {
            let what = format!("{given} records were written, {here} exist, and drop ranges contain {dropped}");
            report.note("journal", what);
        }
    }

    /// A replica contains the drop ranges of its origin. Its own coverage must match; its own deletions have no drop
    /// ranges.
    fn account_in_copy(&self, held: &Held, kept: &Usage, report: &mut Report) {
        for class in Class::ALL {
            report.usage.class_mut(class).dropped = kept.class(class).dropped;
        }
        if held.last().next() != kept.next_seq {
            report.note("held", format!("covers up to {}, but the next record is {}", held.last().0, kept.next_seq.0));
        }
    }
}

fn walk_class(
    txn: &ReadTransaction,
    class: Class,
    found: &FileState,
    report: &mut Report,
    seqs: &mut Seqs,
) -> Result<(), Fault> {
    let journal = txn.open_table(tables::journal(class))?;
    let index = txn.open_table(tables::INDEX)?;
    let mut values = 0;
    let mut last = Seq(0);
    for entry in journal.range(0..)? {
        let (key, value) = entry?;
        let first = key.value();
        let place = || format!("journal.{}, value {first}", class.name());
        values += 1;
        let row = match index.get((class as u8, first))?.map(|row| IndexRow::decode(row.value())) {
            Some(Ok(row)) => row,
            Some(Err(fault)) => {
                report.note(place(), fault.detail());
                continue;
            }
            None => {
                report.note(place(), "is not in the index");
                continue;
            }
        };
        if !stored::is_listed(&index, first, &row)? {
            report.note(place(), "its row in the list of segments is wrong");
        }
        match check_value(&stored::whole(txn, value.value())?, class, first, last, found, &row, seqs) {
            Ok(header) => {
                last = header.last;
                packing::count_in(&mut report.usage, class, header.first, &row);
            }
            Err(what) => report.note(place(), what),
        }
    }
    let rows = index.range((class as u8, 0)..=(class as u8, u64::MAX))?.count();
    if rows != values {
        report.note(format!("index of {}", class.name()), format!("{rows} rows for {values} values"));
    }
    Ok(())
}

/// Checks a value and its row in the index.
fn check_value(
    bytes: &[u8],
    class: Class,
    first: u64,
    before: Seq,
    found: &FileState,
    row: &IndexRow,
    seqs: &mut Seqs,
) -> Result<ValueHeader, String> {
    let value = Value::parse(bytes).map_err(|error| error.to_string())?;
    let header = value.header;
    if header.class != class || header.first.0 != first || header.value_bytes() != bytes.len() as u64 {
        return Err("does not match its key".into());
    }
    if header.origin != found.identity.origin || header.incarnation > found.identity.incarnation {
        return Err(format!("is of origin {}, incarnation {}", header.origin, header.incarnation.0));
    }
    if header.first <= before || header.last >= found.state.usage.next_seq {
        return Err("its sequence numbers are out of order".into());
    }
    if found.state.held.as_ref().is_some_and(|held| !held.track(class.track()).covers(first, header.last.0)) {
        return Err("the replica does not list it as covered".into());
    }
    let seen = seen_row(&value)?;
    let same_times = (row.min_time, row.max_time) == (seen.min_time, seen.max_time);
    let same_counts =
        (row.events, row.records, row.bytes, row.last) == (seen.events, seen.records, seen.bytes, seen.last);
    if !same_times || !same_counts || row.written_ms != seen.written_ms || row.facts() != seen.facts() {
        return Err("its row in the index is wrong".into());
    }
    numbers(&value)?.into_iter().for_each(|seq| seqs.accounted.insert(seq, seq));
    for record in value.records().flatten() {
        // In a replica these are the drop ranges of the origin, and do not explain what is missing here.
        if record.kind == RecordKind::DropRange && found.state.held.is_none() {
            seqs.receipts.push(DropRange::decode(record.payload).map_err(|error| error.to_string())?);
        }
    }
    Ok(header)
}

/// The sequence numbers of a value's records. A segment is decoded for them.
pub(crate) fn numbers(value: &Value<'_>) -> Result<Vec<u64>, String> {
    if !value.header.is_sealed {
        return Ok(value.records().flatten().map(|record| record.seq.0).collect());
    }
    let restored = Restored::of_value(value).map_err(|fault| fault.detail())?;
    Ok((0..restored.len()).map(|at| restored.head(at).seq.0).collect())
}

/// Computes the row of the index from the value, without a bloom filter.
pub(crate) fn seen_row(value: &Value<'_>) -> Result<IndexRow, String> {
    let header = value.header;
    if header.is_sealed {
        let row = value.body.get(..crate::index::SEALED_ROW).and_then(|row| IndexRow::decode(row).ok());
        return row.filter(|row| row.facts().is_some()).ok_or_else(|| "the segment is malformed".into());
    }
    let mut row = IndexRow {
        min_time: Timestamp::MAX,
        max_time: Timestamp::MIN,
        written_ms: header.written_ms,
        events: 0,
        records: header.records,
        bytes: header.value_bytes() as u32,
        last: Seq(0),
        filter: crate::index::Filter::None,
    };
    for record in value.records() {
        let record = record.map_err(|error| error.to_string())?;
        if record.seq <= row.last {
            return Err("its records are out of order".into());
        }
        if record.min_time <= record.max_time {
            row.min_time = row.min_time.min(record.min_time);
            row.max_time = row.max_time.max(record.max_time);
        }
        row.events += u64::from(record.rows);
        row.last = record.seq;
    }
    if row.last != header.last { Err("its last record does not match its header".into()) } else { Ok(row) }
}

/// Returns `None` when the file is older than this table.
pub(crate) fn state_table(txn: &ReadTransaction, table: Table) -> Result<Option<StateTable>, Fault> {
    match txn.open_table(table.definition()) {
        Err(TableError::TableDoesNotExist(_)) => Ok(None),
        opened => Ok(Some(opened?)),
    }
}

type StateTable = redb::ReadOnlyTable<&'static [u8], &'static [u8]>;

fn walk_entries(txn: &ReadTransaction, table: Table, report: &mut Report) -> Result<(), Fault> {
    let Some(rows) = state_table(txn, table)? else { return Ok(()) };
    let pieces = txn.open_table(PIECES)?;
    for entry in rows.range(..)? {
        let (key, row) = entry?;
        match entries::read_value(row.value(), table, key.value(), &pieces) {
            Ok(value) => {
                report.entries += 1;
                if table == Table::DeadLetters {
                    report.usage.dead_letters.count += 1;
                    report.usage.dead_letters.bytes += value.len() as u64;
                }
            }
            Err(fault) => report.note(format!("{}, key {}", table.name(), key.value().escape_ascii()), fault.detail()),
        }
    }
    Ok(())
}

impl Report {
    pub(crate) fn note(&mut self, place: impl Into<String>, what: impl Into<String>) {
        self.damage.push(Damage { place: place.into(), what: what.into() });
    }

    /// Compares the counters with the stored usage.
    fn compare(&mut self, kept: &Usage) {
        for class in Class::ALL {
            let (seen, kept) = (*self.usage.class(class), *kept.class(class));
            if seen != kept {
                self.note(format!("usage of {}", class.name()), format!("stored {kept:?}, counted {seen:?}"));
            }
        }
        if self.usage.dead_letters != kept.dead_letters {
            let (seen, kept) = (self.usage.dead_letters, kept.dead_letters);
            self.note("usage of dead letters", format!("stored {kept:?}, counted {seen:?}"));
        }
    }
}
