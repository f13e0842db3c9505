//! Copies a journal in pieces, and builds a journal from them.
//!
//! Values of the journal change only by sealing, so most pieces of them are copied once.
//! State tables change, so their pieces belong
//! to a single commit.
//!
//! ```text
//! piece of the journal: values of one class, as in the journal (see `layout`), one after the other
//! piece of the state:   entries: table (u8), bytes of the key (u32), bytes of the value (u32), key, value
//! ```
//! Numbers are little-endian. The first piece of the state starts with the rows of the table `store` (table 0) and the
//! coverage of a replica (table 255).

use std::{ops::ControlFlow, sync::Arc};

use millpond_core::{
    block,
    ids::{Incarnation, Origin, Seq},
    record::{Class, RecordKind},
};
use redb::{ReadTransaction, ReadableTable};

use crate::{
    bloom,
    database::Database,
    device::{OpenDevice, Watch},
    entries,
    fault::Fault,
    file::{self, State},
    held::Held,
    history::stored,
    index::{Filter, IndexRow},
    layout::{Value, ValueHeader, u32_at, u64_at},
    options::Options,
    packing,
    reader::{ReadError, Reader},
    repair::in_transaction,
    tables::{self, BLOOM, HELD, INDEX, PIECES, STORE, Table, names},
    transaction::{self, Identity},
    usage::Usage,
    verify,
};

/// A piece ends with the first value or entry that reaches this size.
pub const PIECE_BYTES: usize = 4 << 20;
/// From this size on, a piece of the state may end at an entry whose key decides it. So a changed entry changes one
/// piece, and the others are the same in the next backup.
const STATE_BYTES_MIN: usize = 256 << 10;

const STORE_ROWS: u8 = 0;
const HELD_ROWS: u8 = 255;
const ENTRY_HEADER: usize = 9;

/// One commit of a journal. While this exists, the file cannot reuse the pages of records that are deleted.
pub struct Cut {
    txn: std::sync::Arc<ReadTransaction>,
}

/// Identifies a value of the journal: another value with the same numbers has another checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mark {
    pub first: Seq,
    pub crc: u32,
}

/// The size of some values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Count {
    pub values: u64,
    pub bytes: u64,
    pub has_segments: bool,
}

/// Consecutive values of one class.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Piece {
    pub content: Vec<u8>,
    pub first: Seq,
    pub last: Seq,
    pub values: u64,
    /// The last value.
    pub end: Mark,
}

impl Piece {
    /// Whether later values start a new piece.
    pub fn is_full(&self) -> bool {
        self.content.len() >= PIECE_BYTES
    }
}

/// The identity and the size of a journal at a commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Head {
    pub origin: Origin,
    pub incarnation: Incarnation,
    pub usage: Usage,
}

impl Cut {
    /// The last commit.
    pub fn of(reader: &Reader) -> Result<Cut, ReadError> {
        Ok(Cut { txn: reader.begin()? })
    }

    pub fn head(&self) -> Result<Head, ReadError> {
        let store = self.txn.open_table(STORE).map_err(Fault::from)?;
        let row = |name: &'static str| -> Result<Vec<u8>, Fault> {
            let row = store.get(name)?.ok_or_else(|| Fault::corrupt(format!("the row `{name}` is missing")))?;
            Ok(row.value().to_vec())
        };
        let (identity, usage) = (Identity::decode(&row(names::IDENTITY)?)?, Usage::decode(&row(names::USAGE)?, 0)?);
        Ok(Head { origin: identity.origin, incarnation: identity.incarnation, usage })
    }

    /// The values of a class that start from `first` to `last`, both inclusive.
    pub fn count(&self, class: Class, first: Seq, last: Seq) -> Result<Count, ReadError> {
        let index = self.txn.open_table(INDEX).map_err(Fault::from)?;
        let mut count = Count::default();
        for row in index.range((class as u8, first.0)..=(class as u8, last.0)).map_err(Fault::from)? {
            let row = IndexRow::decode(row.map_err(Fault::from)?.1.value())?;
            count.values += 1;
            count.bytes += u64::from(row.bytes);
            count.has_segments |= row.facts().is_some();
        }
        Ok(count)
    }

    /// Whether records of events from `oldest` on are deleted, because they were older than earlier ones.
    pub fn has_gaps(&self, oldest: Seq) -> Result<bool, ReadError> {
        Ok(crate::history::tiers::has_gaps(&self.txn, oldest)?)
    }

    /// Whether the journal has exactly this value.
    pub fn has(&self, class: Class, mark: Mark) -> Result<bool, ReadError> {
        let journal = self.txn.open_table(tables::journal(class)).map_err(Fault::from)?;
        let value = journal.get(mark.first.0).map_err(Fault::from)?;
        Ok(value.is_some_and(|value| crc_of(value.value()) == Some(mark.crc)))
    }

    /// The values of a class that start from `from` on and before `end`, up to the size of a piece.
    pub fn values(&self, class: Class, from: Seq, end: Seq) -> Result<Option<Piece>, ReadError> {
        let journal = self.txn.open_table(tables::journal(class)).map_err(Fault::from)?;
        let mut piece: Option<Piece> = None;
        for entry in journal.range(from.0..end.max(from).0).map_err(Fault::from)? {
            let (key, value) = entry.map_err(Fault::from)?;
            let bad = |error| Fault::corrupt(format!("journal.{}, value {}: {error}", class.name(), key.value()));
            let value = stored::whole(&self.txn, value.value())?;
            let header = Value::parse(&value).map_err(bad)?.header;
            let bytes = &value[..header.value_bytes() as usize];
            let end = Mark { first: header.first, crc: crc_of(bytes).unwrap_or_default() };
            let piece = piece.get_or_insert_with(|| Piece {
                content: Vec::new(),
                first: header.first,
                last: header.last,
                values: 0,
                end,
            });
            piece.content.extend_from_slice(bytes);
            (piece.last, piece.end) = (header.last, end);
            piece.values += 1;
            if piece.is_full() {
                break;
            }
        }
        Ok(piece)
    }

    /// Passes everything except the values to `each`, in pieces, until it breaks.
    pub fn state(&self, mut each: impl FnMut(Vec<u8>) -> ControlFlow<()>) -> Result<(), ReadError> {
        let mut piece = self.store_rows()?;
        if each(std::mem::take(&mut piece)).is_break() {
            return Ok(());
        }
        let pieces = self.txn.open_table(PIECES).map_err(Fault::from)?;
        for &table in Table::ALL {
            let Some(rows) = verify::state_table(&self.txn, table)? else { continue };
            for entry in rows.range(..).map_err(Fault::from)? {
                let (key, row) = entry.map_err(Fault::from)?;
                let value = entries::read_value(row.value(), table, key.value(), &pieces)?;
                push(&mut piece, table as u8, key.value(), &value);
                let ends = piece.len() >= STATE_BYTES_MIN && crc32fast::hash(key.value()).is_multiple_of(16);
                if (ends || piece.len() >= PIECE_BYTES) && each(std::mem::take(&mut piece)).is_break() {
                    return Ok(());
                }
            }
            if !piece.is_empty() && each(std::mem::take(&mut piece)).is_break() {
                return Ok(());
            }
        }
        Ok(())
    }

    fn store_rows(&self) -> Result<Vec<u8>, Fault> {
        let mut piece = Vec::new();
        let store = self.txn.open_table(STORE)?;
        for name in [names::SCHEMA, names::IDENTITY, names::USAGE, names::FLOORS] {
            if let Some(row) = store.get(name)? {
                push(&mut piece, STORE_ROWS, name.as_bytes(), row.value());
            }
        }
        if store.get(names::FLOORS)?.is_some() {
            for row in self.txn.open_table(HELD)?.range(..)? {
                let (key, last) = row?;
                let (track, first) = key.value();
                let mut key = vec![track];
                key.extend_from_slice(&first.to_le_bytes());
                push(&mut piece, HELD_ROWS, &key, &last.value().to_le_bytes());
            }
        }
        Ok(piece)
    }
}

/// The checksum of a value's header, which covers that of its content.
fn crc_of(value: &[u8]) -> Option<u32> {
    ValueHeader::decode(value).ok().map(|_| u32_at(value, 76))
}

fn push(piece: &mut Vec<u8>, table: u8, key: &[u8], value: &[u8]) {
    piece.push(table);
    piece.extend_from_slice(&(key.len() as u32).to_le_bytes());
    piece.extend_from_slice(&(value.len() as u32).to_le_bytes());
    piece.extend_from_slice(key);
    piece.extend_from_slice(value);
}

/// The entries of a piece: table, key and value. Ends after the first malformed one.
fn entries_of(mut rest: &[u8]) -> impl Iterator<Item = Result<(u8, &[u8], &[u8]), Fault>> {
    let malformed = || Fault::corrupt("a piece of the state is malformed");
    std::iter::from_fn(move || {
        if rest.is_empty() {
            return None;
        }
        let mut take = || {
            let (header, after) = rest.split_at_checked(ENTRY_HEADER)?;
            let (key, after) = after.split_at_checked(u32_at(header, 1) as usize)?;
            let (value, after) = after.split_at_checked(u32_at(header, 5) as usize)?;
            rest = after;
            Some((header[0], key, value))
        };
        let taken = take();
        if taken.is_none() {
            rest = &[];
        }
        Some(taken.ok_or_else(malformed))
    })
}

/// The journal could not be built, and its file is useless.
#[derive(Debug, thiserror::Error)]
pub enum RebuildError {
    #[error("the new file is not empty")]
    TargetInUse,
    #[error("the backup was written by a newer Millpond (schema {found})")]
    TooNew { found: u32 },
    #[error("the journal cannot be written: {0}")]
    Write(String),
    #[error("the backup is incomplete: {0}")]
    Incomplete(String),
}

impl From<Fault> for RebuildError {
    fn from(fault: Fault) -> RebuildError {
        match fault {
            Fault::Corrupt(detail) => RebuildError::Incomplete(detail),
            other => RebuildError::Write(other.detail()),
        }
    }
}

/// A journal that is built from pieces. It has the same identity and the same records as the one that was copied.
pub struct Rebuild {
    db: Database,
    options: Options,
    wanted: Usage,
    usage: Usage,
}

impl Rebuild {
    /// Starts in an empty file. `head` is the first piece of the state.
    ///
    /// # Errors
    /// See [`RebuildError`].
    pub fn begin(to: &OpenDevice, options: Options, head: &[u8]) -> Result<Rebuild, RebuildError> {
        let (mut identity, mut wanted, mut floors, mut held) = (None, None, None, Vec::new());
        for entry in entries_of(head) {
            let (table, key, value) = entry?;
            match (table, std::str::from_utf8(key)) {
                (STORE_ROWS, Ok(names::SCHEMA)) if value.len() == 4 && u32_at(value, 0) > tables::SCHEMA_VERSION => {
                    return Err(RebuildError::TooNew { found: u32_at(value, 0) });
                }
                (STORE_ROWS, Ok(names::IDENTITY)) => identity = Some(Identity::decode(value)?),
                (STORE_ROWS, Ok(names::USAGE)) => wanted = Some(Usage::decode(value, 0)?),
                (STORE_ROWS, Ok(names::FLOORS)) => floors = Some(value.to_vec()),
                (HELD_ROWS, _) if key.len() == 9 && value.len() == 8 => {
                    held.push(((key[0], u64_at(key, 1)), u64_at(value, 0)));
                }
                _ => {}
            }
        }
        let (Some(identity), Some(wanted)) = (identity, wanted) else {
            return Err(RebuildError::Incomplete("the identity of the journal is missing".into()));
        };
        let target = to().map_err(Fault::io)?;
        if target.len().map_err(Fault::io)? > 0 {
            return Err(RebuildError::TargetInUse);
        }
        let (db, _) = file::open_database(target, Arc::new(Watch::default()), &options)?;
        let mut usage = wanted;
        for class in &mut usage.classes {
            *class = crate::ClassUsage { dropped: class.dropped, ..Default::default() };
        }
        let state = State { usage, held: floors.is_some().then(Held::default), logged: 0 };
        in_transaction(&db, |txn| {
            transaction::found(txn, identity, &state)?;
            let Some(floors) = &floors else { return Ok(()) };
            txn.open_table(STORE)?.insert(names::FLOORS, floors.as_slice())?;
            let mut rows = txn.open_table(HELD)?;
            for (key, last) in &held {
                rows.insert(*key, *last)?;
            }
            Ok(())
        })?;
        Ok(Rebuild { db, options, wanted, usage })
    }

    /// Adds a later piece of the state: the entries for which `keeps` is true.
    ///
    /// # Errors
    /// See [`RebuildError`].
    pub fn state(&mut self, piece: &[u8], keeps: impl Fn(Table) -> bool) -> Result<(), RebuildError> {
        in_transaction(&self.db, |txn| {
            for entry in entries_of(piece) {
                let (table, key, value) = entry?;
                let table = Table::ALL.iter().copied().find(|known| *known as u8 == table);
                let table = table.ok_or_else(|| Fault::corrupt("a piece of the state has an unknown table"))?;
                if keeps(table) {
                    entries::replace(txn, table, key, Some(value))?;
                }
            }
            Ok(())
        })?;
        Ok(())
    }

    /// Adds a piece of the journal, without records that were deleted before the backup was complete. The pieces of a
    /// class must be in order.
    ///
    /// # Errors
    /// See [`RebuildError`].
    pub fn values(&mut self, mut piece: &[u8]) -> Result<(), RebuildError> {
        let (wanted, mut usage) = (self.wanted, self.usage);
        in_transaction(&self.db, |txn| {
            while !piece.is_empty() {
                let bad = |error: String| Fault::corrupt(format!("a piece of the journal is malformed: {error}"));
                let value = Value::parse(piece).map_err(|error| bad(error.to_string()))?;
                let (bytes, rest) = piece.split_at(value.header.value_bytes() as usize);
                piece = rest;
                let (class, first) = (value.header.class, value.header.first);
                let live = wanted.class(class);
                if live.values == 0 || first < live.first_seq || first > live.last_seq {
                    continue;
                }
                let mut row = verify::seen_row(&value).map_err(bad)?;
                match filter_of(&value).filter(|_| !value.header.is_sealed) {
                    Some(filter) if IndexRow::fits_inline(&filter) => row.filter = Filter::Inline(filter),
                    Some(filter) => {
                        txn.open_table(BLOOM)?.insert(first.0, filter.as_slice())?;
                        row.filter = Filter::Apart;
                    }
                    None => {}
                }
                stored::insert(txn, class, first.0, bytes, &row)?;
                packing::count_in(&mut usage, class, first, &row);
            }
            Ok(())
        })?;
        self.usage = usage;
        Ok(())
    }

    /// Completes the journal, which must now have every record of the copied one.
    ///
    /// # Errors
    /// See [`RebuildError`].
    pub fn finish(self) -> Result<Usage, RebuildError> {
        let Rebuild { db, options, wanted, usage } = self;
        for class in Class::ALL {
            let (here, there) = (usage.class(class), wanted.class(class));
            if here != there {
                let (here, there, class) = (here.records, there.records, class.name());
                return Err(RebuildError::Incomplete(format!("{here} of {there} records of the class `{class}`")));
            }
        }
        in_transaction(&db, |txn| {
            txn.open_table(STORE)?.insert(names::USAGE, usage.encode().as_slice())?;
            transaction::set_ballast(txn, &options, true)
        })?;
        Ok(usage)
    }
}

/// The filter of a value, computed from its events.
fn filter_of(value: &Value<'_>) -> Option<Vec<u8>> {
    let mut devices = Vec::new();
    for record in value.records() {
        let record = record.ok().filter(|record| record.kind == RecordKind::Events)?;
        devices.extend(block::device_hashes(record.payload).ok().filter(|hashes| !hashes.is_empty())?);
    }
    bloom::build(devices.iter())
}

#[cfg(test)]
mod tests;
