//! Copies the readable content of a damaged file into a new one.
//!
//! First the trees are read as far as possible. When they are damaged, or some sequence number is unaccounted for, the
//! raw file is also searched for values. When two values claim the same sequence number, the one in the tree is used,
//! and otherwise that of the later opening. A value that is in a drop range stays deleted. State tables cannot be found
//! in a raw file: when the trees are lost, these tables have only the rows of the [`Spare`], and cursors and windows are
//! rebuilt from the journal.
//!
//! Numbers after the last one found may have been assigned. So the new file is like a restored one: it keeps its
//! incarnation, and continues in a new [epoch](millpond_core::epoch).

use std::{collections::BTreeMap, io, sync::Arc};

use millpond_core::{
    disk::BlockDevice,
    epoch::{EpochId, Timeline},
    ids::{Incarnation, Origin, Seq, device_hash},
    ranges::RangeSet,
    record::{self, Class, DropRange, DropReason, Hlc, RecordKind},
};
use redb::{Durability, ReadTransaction, ReadableDatabase, ReadableTable, WriteTransaction};

use crate::{
    Put, TIMELINE,
    database::Database,
    device::{OpenDevice, Watch},
    entries,
    fault::Fault,
    file::{self, FileState, State},
    history::stored,
    index::{Filter, IndexRow},
    layout::{Author, Value, ValueHeader},
    options::Options,
    packing, retention, salvage,
    tables::{self, BLOOM, INDEX, PIECES, STORE, Table, names},
    transaction::{self, Identity},
    usage::Usage,
    verify::{self, Damage, Report, guarded, state_table},
};

/// Bytes of values copied in one transaction.
const COPY_BYTES: u64 = 8 << 20;

/// Copies of the rows without which the records of a journal would be misread, kept outside its file.
#[derive(Clone, Debug)]
pub struct Spare {
    pub origin: Origin,
    pub incarnation: Incarnation,
    /// How often the journal had been opened when the rows were copied.
    pub boots: u32,
    pub rows: Vec<Put>,
}

/// The result of a repair.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Repaired {
    pub origin: Origin,
    pub incarnation: Incarnation,
    /// Usage of the new file, including drop ranges.
    pub usage: Usage,
    /// Values that were found only by searching the raw file.
    pub values_from_ruins: u64,
    pub entries: u64,
    /// Drop ranges for the lost records, as in the new file.
    pub lost: Vec<DropRange>,
    /// The problems of the old file.
    pub damage: Vec<Damage>,
}

/// The repair failed and the old file is unchanged. The new one is useless unless a variant states otherwise.
#[derive(Debug, thiserror::Error)]
pub enum RepairError {
    #[error("cannot read the damaged file")]
    Source(#[source] io::Error),
    #[error("cannot write the new file: {detail}")]
    Target { detail: String },
    /// The file was not changed.
    #[error("the new file is not empty")]
    TargetInUse,
    /// Other nodes have everything that it contains.
    #[error("the file is a replica of another node's journal: delete it, and the node replicates it again")]
    Copy,
    #[error("the damaged file contains no Millpond store")]
    NothingFound,
    #[error("the file was written by a newer Millpond (schema {found})")]
    TooNew { found: u32 },
}

/// The result of a [`rescue`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rescued {
    pub origin: Origin,
    pub incarnation: Incarnation,
    /// The last sequence number that is known to be assigned.
    pub head: Seq,
    /// The numbers whose records may be lost: ranges, both ends inclusive.
    pub missing: Vec<(u64, u64)>,
}

/// Like [`repair`] for a journal of which other nodes have replicas. The new file has gaps instead of drop
/// ranges. It must not be continued, but [retired](crate::retire), so that the gaps can be fetched.
pub fn rescue(
    from: &OpenDevice,
    spare: Option<Spare>,
    to: &OpenDevice,
    options: Options,
) -> Result<Rescued, RepairError> {
    let (source, mut survey, identity, db) = begin(from, spare, to, &options)?;
    let (usage, ..) = rebuild(&db, &source, &mut survey, identity, options, None).map_err(unwritable)?;
    let head = Seq(usage.next_seq.0 - 1);
    let mut missing: RangeSet = survey.accounted().gaps(1, head.0).into_iter().collect();
    // A damaged value can lie within a drop range of another class.
    for (first, last) in survey.hints.iter().flat_map(|hint| survey.present.gaps(hint.first, hint.last.min(head.0))) {
        missing.insert(first, last);
    }
    Ok(Rescued { origin: identity.origin, incarnation: identity.incarnation, head, missing: missing.iter().collect() })
}

/// Reads the old file, and opens the new one.
fn begin(
    from: &OpenDevice,
    spare: Option<Spare>,
    to: &OpenDevice,
    options: &Options,
) -> Result<(Arc<dyn BlockDevice>, Survey, Identity, Database), RepairError> {
    let source: Arc<dyn BlockDevice> = Arc::from(from().map_err(RepairError::Source)?);
    let target = to().map_err(|error| RepairError::Target { detail: error.to_string() })?;
    if target.len().map_err(|error| RepairError::Target { detail: error.to_string() })? > 0 {
        return Err(RepairError::TargetInUse);
    }
    let mut survey = survey(&source)?;
    if let Some(spare) = spare {
        survey.add_spare(spare);
    }
    let identity = survey.identity.ok_or(RepairError::NothingFound)?;
    let (db, _) = file::open_database(target, Arc::new(Watch::default()), options).map_err(unwritable)?;
    Ok((source, survey, Identity { boots: identity.boots + 1, ..identity }, db))
}

fn unwritable(fault: Fault) -> RepairError {
    RepairError::Target { detail: fault.detail() }
}

/// Copies every readable record and entry of `from` into the empty file `to`.
pub fn repair(
    from: &OpenDevice,
    spare: Option<Spare>,
    to: &OpenDevice,
    options: Options,
    now_ms: i64,
) -> Result<Repaired, RepairError> {
    let (source, mut survey, identity, db) = begin(from, spare, to, &options)?;
    if survey.kept.is_none() {
        let last = survey.present.last();
        survey.report.note("journal", format!("its end is unknown, so records after number {last} may be lost"));
    }
    let rebuilt = rebuild(&db, &source, &mut survey, identity, options, Some(now_ms));
    let (usage, lost, entries) = rebuilt.map_err(unwritable)?;
    Ok(Repaired {
        origin: identity.origin,
        incarnation: identity.incarnation,
        usage,
        values_from_ruins: survey.values.values().filter(|value| !matches!(value.place, Place::Tree)).count() as u64,
        entries,
        lost,
        damage: survey.report.damage,
    })
}

/// The position of a value that will be saved.
#[derive(Clone, Debug)]
enum Place {
    Tree,
    Raw(u64),
    /// Those of a segment, in the raw file.
    Pieces(Vec<u64>),
}

impl Place {
    /// Empty in the tree.
    fn read(&self, source: &dyn BlockDevice) -> Vec<u8> {
        let mut bytes = Vec::new();
        match self {
            Place::Tree => {}
            Place::Raw(place) => _ = salvage::read_at(source, *place, &mut bytes),
            Place::Pieces(places) => bytes = salvage::read_pieces(source, places),
        }
        bytes
    }
}

#[derive(Clone, Debug)]
struct Saved {
    place: Place,
    header: ValueHeader,
}

/// The content of the old file.
struct Survey {
    db: Option<Database>,
    identity: Option<Identity>,
    /// The stored usage, if it is readable.
    kept: Option<Usage>,
    /// By class and first sequence number.
    values: BTreeMap<(Class, u64), Saved>,
    present: RangeSet,
    receipts: Vec<DropRange>,
    /// Index data of unreadable values.
    hints: Vec<DropRange>,
    /// Rows for which the old file may have no readable version.
    spare_rows: Vec<Put>,
    report: Report,
}

fn survey(source: &Arc<dyn BlockDevice>) -> Result<Survey, RepairError> {
    let mut survey = Survey {
        db: None,
        identity: None,
        kept: None,
        values: BTreeMap::new(),
        present: RangeSet::default(),
        receipts: Vec::new(),
        hints: Vec::new(),
        spare_rows: Vec::new(),
        report: Report::default(),
    };
    match verify::open_overlay(source) {
        Ok((_, Some(FileState { schema, .. }))) if schema > tables::SCHEMA_VERSION => {
            return Err(RepairError::TooNew { found: schema });
        }
        Ok((_, Some(FileState { state: State { held: Some(_), .. }, .. }))) => return Err(RepairError::Copy),
        Ok((db, found)) => {
            survey.identity = found.as_ref().map(|found| found.identity);
            survey.kept = found.map(|found| found.state.usage);
            survey.walk_trees(&db);
            survey.db = Some(db);
        }
        Err(fault) => survey.report.note("database", fault.detail()),
    }
    if !survey.is_complete() {
        survey.search_raw(source).map_err(RepairError::Source)?;
    }
    Ok(survey)
}

impl Survey {
    fn add_spare(&mut self, Spare { origin, incarnation, boots, mut rows }: Spare) {
        let is_own = |found: &&mut Identity| found.origin == origin && found.incarnation.store() == incarnation.store();
        // A file in which no value is left has no identity either.
        self.identity.get_or_insert(Identity { origin, incarnation, boots });
        let Some(identity) = self.identity.as_mut().filter(is_own) else { return };
        identity.incarnation = identity.incarnation.max(incarnation);
        identity.boots = identity.boots.max(boots);
        // The records of a later opening would pass for those of an earlier epoch.
        if self.values.values().any(|value| value.header.opening >> 10 > boots) {
            rows.retain(|row| TIMELINE.kind.key_in(row.table, &row.key).is_none());
        }
        self.spare_rows = rows;
    }

    fn walk_trees(&mut self, db: &Database) {
        for class in Class::ALL {
            let walked = guarded(|| {
                let txn = db.begin_read()?;
                self.walk_class(&txn, class)
            });
            if let Err(fault) = walked {
                self.report.note(format!("journal.{}", class.name()), fault.detail());
            }
        }
    }

    fn walk_class(&mut self, txn: &ReadTransaction, class: Class) -> Result<(), Fault> {
        let journal = txn.open_table(tables::journal(class))?;
        let index = txn.open_table(INDEX)?;
        for entry in journal.range(0..)? {
            let (key, value) = entry?;
            let first = key.value();
            let accepted = Value::parse(&stored::whole(txn, value.value())?)
                .map_err(|error| error.to_string())
                .and_then(|value| self.accept(&value, Place::Tree, class, first));
            let Err(what) = accepted else { continue };
            self.report.note(format!("journal.{}, value {first}", class.name()), what);
            if let Some(Ok(row)) = index.get((class as u8, first))?.map(|row| IndexRow::decode(row.value())) {
                let (last, records, events) = (row.last.0, u64::from(row.records), row.events);
                self.hints.push(DropRange { class, first, last, records, events, reason: DropReason::Damaged });
            }
        }
        Ok(())
    }

    /// Adds a value if it is completely readable and none of its sequence numbers is in another value.
    fn accept(&mut self, value: &Value<'_>, place: Place, class: Class, first: u64) -> Result<(), String> {
        let header = value.header;
        if header.class != class || header.first.0 != first {
            return Err("does not match its key".into());
        }
        verify::seen_row(value)?;
        let numbers = verify::numbers(value)?;
        if numbers.iter().any(|seq| self.present.contains(*seq)) {
            return Err("its sequence numbers belong to another value".into());
        }
        numbers.into_iter().for_each(|seq| self.present.insert(seq, seq));
        for record in value.records().flatten() {
            if record.kind == RecordKind::DropRange {
                self.receipts.extend(DropRange::decode(record.payload).ok());
            }
        }
        self.values.insert((class, first), Saved { place, header });
        Ok(())
    }

    /// Whether the trees contained every expected record.
    fn is_complete(&self) -> bool {
        let Some(kept) = &self.kept else { return false };
        let records: u64 = kept.classes.iter().map(|class| class.records).sum();
        let found: u64 = self.values.values().map(|value| u64::from(value.header.records)).sum();
        self.report.damage.is_empty() && records == found
    }

    fn search_raw(&mut self, source: &Arc<dyn BlockDevice>) -> io::Result<()> {
        let mut places = Vec::new();
        salvage::scan(source.as_ref(), |place, header| places.push((Place::Raw(place), header)))?;
        places.extend(salvage::segments(source.as_ref())?.into_iter().map(|(header, at)| (Place::Pieces(at), header)));
        if self.identity.is_none() {
            let newest =
                places.iter().map(|(_, header)| header).max_by_key(|header| (header.incarnation, header.opening));
            self.identity = newest.map(|header| Identity {
                origin: header.origin,
                incarnation: header.incarnation,
                boots: header.opening >> 10,
            });
        }
        // Drop ranges first: they show which of the other values were deleted and are only still readable by chance.
        // Then the largest segments, because only some of the values that they have replaced may be left.
        places.sort_by_key(|(_, header)| {
            let sealed = if header.is_sealed { header.records } else { 0 };
            (header.class != Class::State, std::cmp::Reverse((sealed, header.opening)), header.first)
        });
        for (place, header) in places {
            if !self.is_stale(&header)
                && let Ok(value) = Value::parse(&place.read(source.as_ref()))
            {
                // A rejected value is an older copy of an accepted one.
                let _ = self.accept(&value, place, header.class, header.first.0);
            }
        }
        Ok(())
    }

    fn is_stale(&self, header: &ValueHeader) -> bool {
        let foreign = self.identity.is_none_or(|identity| identity.origin != header.origin);
        let uncommitted = self.kept.is_some_and(|kept| header.last >= kept.next_seq);
        let dropped = self
            .receipts
            .iter()
            .any(|range| range.class == header.class && range.first <= header.first.0 && header.last.0 <= range.last);
        foreign || uncommitted || dropped
    }

    /// The numbers of the records that exist, or are in a drop range.
    fn accounted(&self) -> RangeSet {
        let mut accounted = self.present.clone();
        self.receipts.iter().for_each(|range| accounted.insert(range.first, range.last));
        accounted
    }

    /// Drop ranges for every record that neither exists nor is in another drop range.
    fn lost(&mut self, next_seq: Seq) -> Vec<DropRange> {
        let given = next_seq.0 - 1;
        let mut lost = Vec::new();
        for (first, last) in self.accounted().gaps(1, given) {
            let hint = self.hints.iter_mut().find(|hint| hint.first <= last && first <= hint.last);
            let (class, events) = hint.map_or((Class::Raw, 0), |hint| (hint.class, std::mem::take(&mut hint.events)));
            lost.push(DropRange { class, first, last, records: last - first + 1, events, reason: DropReason::Damaged });
        }
        // Losses inside an older drop range of another class are only visible in the sums.
        let here: u64 = self.values.values().map(|value| u64::from(value.header.records)).sum();
        let receipted: u64 = self.receipts.iter().chain(&lost).map(|range| range.records).sum();
        let rest = given.saturating_sub(here + receipted);
        if rest > 0 {
            let class = self.hints.first().map_or(Class::Raw, |hint| hint.class);
            let (first, last) = self.hints.first().map_or((1, given), |hint| (hint.first, hint.last));
            lost.push(DropRange { class, first, last, records: rest, events: 0, reason: DropReason::Damaged });
        }
        lost
    }
}

/// Writes the new file, with drop ranges of the time `lost_ms` if there is one. Returns its usage,
/// the drop ranges for lost records, and the number of entries.
fn rebuild(
    db: &Database,
    source: &Arc<dyn BlockDevice>,
    survey: &mut Survey,
    identity: Identity,
    options: Options,
    lost_ms: Option<i64>,
) -> Result<(Usage, Vec<DropRange>, u64), Fault> {
    let mut usage = transaction::empty_usage();
    if let Some(kept) = survey.kept {
        (usage.commits, usage.next_seq, usage.dead_letters) = (kept.commits, kept.next_seq, kept.dead_letters);
        (usage.dead_letters.count, usage.dead_letters.bytes) = (0, 0);
    }
    usage.next_seq = usage.next_seq.max(Seq(survey.present.last() + 1));
    let (lost, now_ms) = lost_ms.map(|now_ms| (survey.lost(usage.next_seq), now_ms)).unwrap_or_default();
    in_transaction(db, |txn| transaction::found(txn, identity, &State { usage, held: None, logged: 0 }))?;
    copy_values(db, source, survey, &mut usage)?;
    let entries = in_transaction(db, |txn| {
        // The readable rows of the old file replace these.
        entries::apply(txn, &survey.spare_rows)?;
        copy_entries(txn, survey, &mut usage)
    })?;
    for range in survey.receipts.iter().chain(&lost) {
        let total = &mut usage.class_mut(range.class).dropped[range.reason as usize];
        total.records += range.records;
        total.events += range.events;
    }
    let timeline = timeline_for_receipts(db, usage.next_seq, now_ms).filter(|_| !lost.is_empty());
    in_transaction(db, |txn| {
        entries::apply(txn, timeline.as_slice())?;
        let Identity { origin, incarnation, boots } = identity;
        let author = Author {
            origin,
            incarnation,
            opening: boots << 10,
            written_ms: now_ms,
            behind_s: 0,
            clock: Default::default(),
        };
        let hlc = Hlc((now_ms.max(0) as u64) << 16);
        let records: Vec<_> = lost.iter().map(|range| retention::receipt(range, hlc)).collect();
        packing::append(txn, &mut usage, author, &records)?;
        usage.commits += 1;
        txn.open_table(STORE)?.insert(names::USAGE, usage.encode().as_slice())?;
        transaction::set_ballast(txn, &options, true)
    })?;
    Ok((usage, lost, entries))
}

/// The row that begins an epoch for the drop ranges of a repair. `None` for a file without epochs.
///
/// The epoch need not be random: repairs of one file at one time write the same records.
fn timeline_for_receipts(db: &Database, first: Seq, now_ms: i64) -> Option<Put> {
    let Put { table, key, .. } = TIMELINE.delete(b"");
    let mut timeline: Timeline = record::decode(&read_entry(db, table, &key).ok()?).ok()?;
    let id = EpochId(device_hash(&format!("{:?} {} {now_ms}", timeline.epochs.tip(), first.0)));
    timeline.epochs = timeline.epochs.begin(id, Seq(first.0 - 1));
    Some(TIMELINE.put(b"", &timeline))
}

fn copy_values(db: &Database, source: &Arc<dyn BlockDevice>, survey: &Survey, usage: &mut Usage) -> Result<(), Fault> {
    let mut left = survey.values.iter().peekable();
    while left.peek().is_some() {
        in_transaction(db, |txn| {
            let mut copied = 0;
            while copied < COPY_BYTES
                && let Some(((class, first), saved)) = left.next()
            {
                let (mut bytes, mut filter) = (saved.place.read(source.as_ref()), Filter::None);
                if matches!(saved.place, Place::Tree) {
                    filter = read_tree(survey, txn, *class, *first, &mut bytes)?;
                }
                let value = Value::parse(&bytes).map_err(|error| Fault::corrupt(error.to_string()))?;
                let seen = verify::seen_row(&value).map_err(Fault::corrupt)?;
                let row = if value.header.is_sealed { seen } else { IndexRow { filter, ..seen } };
                stored::insert(txn, *class, *first, &bytes, &row)?;
                packing::count_in(usage, *class, Seq(*first), &row);
                copied += bytes.len() as u64;
            }
            Ok(())
        })?;
    }
    Ok(())
}

/// Copies a value and its filter from the old tree. An unreadable filter is omitted.
fn read_tree(
    survey: &Survey,
    target: &WriteTransaction,
    class: Class,
    first: u64,
    bytes: &mut Vec<u8>,
) -> Result<Filter, Fault> {
    let db = survey.db.as_ref().ok_or(Fault::Closed)?;
    guarded(|| {
        let txn = db.begin_read()?;
        let value = txn.open_table(tables::journal(class))?.get_owned(first)?;
        *bytes = stored::whole(&txn, value.ok_or_else(|| Fault::corrupt("a value is missing"))?.value())?.into_owned();
        Ok(())
    })?;
    let old = guarded(|| {
        let txn = db.begin_read()?;
        let row = txn.open_table(INDEX)?.get_owned((class as u8, first))?;
        let filter = row.map_or(Ok(Filter::None), |row| IndexRow::decode(row.value()).map(|row| row.filter))?;
        let apart = txn.open_table(BLOOM)?.get(first)?.map(|filter| filter.value().to_vec());
        Ok((filter, apart))
    });
    match old {
        Ok((Filter::Apart, Some(apart))) => {
            target.open_table(BLOOM)?.insert(first, apart.as_slice())?;
            Ok(Filter::Apart)
        }
        Ok((Filter::Inline(filter), _)) => Ok(Filter::Inline(filter)),
        _ => Ok(Filter::None),
    }
}

fn copy_entries(txn: &WriteTransaction, survey: &mut Survey, usage: &mut Usage) -> Result<u64, Fault> {
    let Some(db) = &survey.db else { return Ok(0) };
    let mut copied = 0;
    for &table in Table::ALL {
        let mut readable = Vec::new();
        let report = &mut survey.report;
        let walked = guarded(|| {
            let old = db.begin_read()?;
            let pieces = old.open_table(PIECES)?;
            let Some(rows) = state_table(&old, table)? else { return Ok(()) };
            for entry in rows.range(..)? {
                let (key, row) = entry?;
                match entries::read_value(row.value(), table, key.value(), &pieces) {
                    Ok(_) => readable.push(key.value().to_vec()),
                    Err(fault) => {
                        report.note(format!("{}, key {}", table.name(), key.value().escape_ascii()), fault.detail());
                    }
                }
            }
            Ok(())
        });
        if let Err(fault) = walked {
            report.note(table.name(), fault.detail());
        }
        for key in readable {
            let value = read_entry(db, table, &key)?;
            if table == Table::DeadLetters {
                usage.dead_letters.count += 1;
                usage.dead_letters.bytes += value.len() as u64;
            }
            entries::replace(txn, table, &key, Some(&value))?;
            copied += 1;
        }
    }
    Ok(copied)
}

fn read_entry(db: &Database, table: Table, key: &[u8]) -> Result<bytes::Bytes, Fault> {
    guarded(|| {
        let old = db.begin_read()?;
        let row =
            old.open_table(table.definition())?.get_owned(key)?.ok_or_else(|| Fault::corrupt("an entry is missing"))?;
        entries::read_value(row.value(), table, key, &old.open_table(PIECES)?)
    })
}

pub(crate) fn in_transaction<T>(
    db: &Database,
    body: impl FnOnce(&WriteTransaction) -> Result<T, Fault>,
) -> Result<T, Fault> {
    let mut txn = db.begin_write()?;
    txn.set_durability(Durability::Immediate)?;
    let value = body(&txn)?;
    txn.commit()?;
    Ok(value)
}
