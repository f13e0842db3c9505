//! Readers: any number, on any thread. Each call reads the last commit, or that of its snapshot.

use std::{io, ops::ControlFlow, sync::Arc};

use bytes::Bytes;
use millpond_core::{
    ids::Seq,
    record::{Class, RecordKind},
    time::Timestamp,
};
use parking_lot::MutexGuard;
use redb::{ReadTransaction, ReadableDatabase, ReadableTable};

use crate::{
    bloom, entries,
    fault::Fault,
    file::Shared,
    history::{catalog::Caches, restore::Restored},
    index::{Filter, IndexRow},
    layout::{RecordRef, Value, ValueHeader},
    tables::{self, PIECES, STORE, Table, names},
    transaction::Identity,
    usage::Usage,
};

/// Reads a store. Each call reads a single commit, however long it takes. Meanwhile pages of this commit that were
/// deleted since cannot be reused, so callbacks should be fast.
#[derive(Clone, Debug)]
pub struct Reader {
    pub(crate) shared: Arc<Shared>,
    /// The commit that a snapshot reads.
    pinned: Option<Arc<ReadTransaction>>,
}

/// The order of records by their numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    OldestFirst,
    NewestFirst,
}

/// What the index knows about some records that were written together.
#[derive(Clone, Copy, Debug)]
pub struct Extent {
    pub min_time: Timestamp,
    pub max_time: Timestamp,
    /// As [`RecordRef::written_ms`].
    pub written_ms: i64,
}

/// The call failed, possibly after some results. The reader can still be used.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The store was closed, or a failure during the call makes the writer reopen it. In the second case a retry helps.
    #[error("the store is closed")]
    Closed,
    #[error("the disk failed")]
    Io(#[source] io::Error),
    #[error("the store is damaged: {detail}")]
    Corrupt { detail: String },
    /// The record is intact, so a copy from elsewhere would not help.
    #[error("the {} in record {} cannot be read (MP0402)", .kind.items(), .seq.0)]
    Undecodable { kind: RecordKind, seq: Seq },
}

impl Reader {
    pub(crate) fn new(shared: Arc<Shared>) -> Reader {
        Reader { shared, pinned: None }
    }

    /// A reader whose calls all read the current commit. Deleted pages are not reused until it is dropped.
    pub fn snapshot(&self) -> Result<Reader, ReadError> {
        Ok(Reader { shared: self.shared.clone(), pinned: Some(self.begin()?) })
    }

    /// The records of a class from sequence number `from` on, oldest first, until `each` breaks.
    pub fn scan(
        &self,
        class: Class,
        from: Seq,
        mut each: impl FnMut(RecordRef<'_>) -> ControlFlow<()>,
    ) -> Result<(), ReadError> {
        let reader = self.snapshot()?;
        let journal = reader.begin()?.open_table(tables::journal(class)).map_err(Fault::from)?;
        let start = match journal.range(..=from.0).map_err(Fault::from)?.next_back() {
            Some(entry) => entry.map_err(Fault::from)?.0.value(),
            None => 0,
        };
        for entry in journal.range(start..).map_err(Fault::from)? {
            let (key, value) = entry.map_err(Fault::from)?;
            if let Some(header) = ValueHeader::of_segment(value.value()) {
                if header.last >= from
                    && reader.each_sealed(&header, |of| of.positions(from.0..u64::MAX), &mut each)?.is_break()
                {
                    break;
                }
                continue;
            }
            let flow = self.each_record(class, key.value(), value.value(), |record| {
                if record.seq < from { ControlFlow::Continue(()) } else { each(record) }
            })?;
            if flow.is_break() {
                break;
            }
        }
        Ok(())
    }

    /// The records of a class before sequence number `before`, newest first, until `each` breaks.
    pub fn scan_newest(
        &self,
        class: Class,
        before: Seq,
        mut each: impl FnMut(RecordRef<'_>) -> ControlFlow<()>,
    ) -> Result<(), ReadError> {
        let reader = self.snapshot()?;
        let journal = reader.begin()?.open_table(tables::journal(class)).map_err(Fault::from)?;
        for entry in journal.range(..before.0).map_err(Fault::from)?.rev() {
            let (key, value) = entry.map_err(Fault::from)?;
            if let Some(header) = ValueHeader::of_segment(value.value()) {
                if reader.each_sealed(&header, |of| of.positions(0..before.0).rev(), &mut each)?.is_break() {
                    break;
                }
                continue;
            }
            let mut records = Vec::new();
            let _ = self.each_record(class, key.value(), value.value(), |record| {
                records.push(record);
                ControlFlow::Continue(())
            })?;
            for record in records.into_iter().rev().filter(|record| record.seq < before) {
                if each(record).is_break() {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// The records of panes and late events, until `each` breaks. It reads only the values for whose row in the index
    /// `is_needed` returns true.
    pub fn scan_panes(
        &self,
        order: Order,
        is_needed: impl Fn(Extent) -> bool,
        mut each: impl FnMut(RecordRef<'_>) -> ControlFlow<()>,
    ) -> Result<(), ReadError> {
        let txn = self.begin()?;
        let journal = txn.open_table(tables::journal(Class::Pane)).map_err(Fault::from)?;
        let index = txn.open_table(tables::INDEX).map_err(Fault::from)?;
        let class = Class::Pane as u8;
        let mut rows = index.range((class, 0)..=(class, u64::MAX)).map_err(Fault::from)?;
        while let Some(entry) = if order == Order::NewestFirst { rows.next_back() } else { rows.next() } {
            let (key, row) = entry.map_err(Fault::from)?;
            let IndexRow { min_time, max_time, written_ms, .. } = IndexRow::decode(row.value())?;
            if !is_needed(Extent { min_time, max_time, written_ms }) {
                continue;
            }
            let first = key.value().1;
            let value = journal.get(first).map_err(Fault::from)?.ok_or_else(|| missing(Class::Pane, first))?;
            let mut records = Vec::new();
            let _ = self.each_record(Class::Pane, first, value.value(), |record| {
                records.push(record);
                ControlFlow::Continue(())
            })?;
            if order == Order::NewestFirst {
                records.reverse();
            }
            if records.into_iter().try_for_each(&mut each).is_break() {
                break;
            }
        }
        Ok(())
    }

    /// Calls `each` for the records of events that may contain readings of a device from `start` (inclusive) to `end`
    /// (exclusive), oldest record first.
    ///
    /// Values that cannot contain any are not read, but a returned record may turn out to contain none.
    pub fn scan_series(
        &self,
        start: Timestamp,
        end: Timestamp,
        device_hash: u64,
        each: impl FnMut(RecordRef<'_>) -> ControlFlow<()>,
    ) -> Result<(), ReadError> {
        self.scan_events(start, end, Some(device_hash), each)
    }

    /// Calls `each` for the records of events that may contain readings from `start` (inclusive) to `end` (exclusive),
    /// of one device or of all, oldest record first.
    ///
    /// As with [`Reader::scan_series`], a returned record may turn out to contain none.
    pub fn scan_events(
        &self,
        start: Timestamp,
        end: Timestamp,
        device_hash: Option<u64>,
        mut each: impl FnMut(RecordRef<'_>) -> ControlFlow<()>,
    ) -> Result<(), ReadError> {
        let reader = self.snapshot()?;
        let txn = reader.begin()?;
        let is_within = |record: &RecordRef<'_>| record.min_time < end && record.max_time >= start;
        let journal = txn.open_table(tables::journal(Class::Raw)).map_err(Fault::from)?;
        let index = txn.open_table(tables::INDEX).map_err(Fault::from)?;
        let blooms = txn.open_table(tables::BLOOM).map_err(Fault::from)?;
        let raw = Class::Raw as u8;
        for entry in index.range((raw, 0)..=(raw, u64::MAX)).map_err(Fault::from)? {
            let (key, row) = entry.map_err(Fault::from)?;
            let (first, row) = (key.value().1, IndexRow::decode(row.value())?);
            if !row.overlaps(start, end) {
                continue;
            }
            if let Some(hash) = device_hash
                && !may_hold(&row.filter, first, hash, &blooms)?
            {
                continue;
            }
            let value = journal.get(first).map_err(Fault::from)?.ok_or_else(|| missing(Class::Raw, first))?;
            let flow = match ValueHeader::of_segment(value.value()) {
                Some(header) => {
                    let chosen = |of: &Restored| {
                        let has = |at: &usize| {
                            is_within(&of.head(*at)) && device_hash.is_none_or(|hash| of.has_device(*at, hash))
                        };
                        (0..of.len()).filter(has).collect::<Vec<_>>()
                    };
                    reader.each_sealed(&header, chosen, &mut each)?
                }
                None => self.each_record(Class::Raw, first, value.value(), |record| {
                    if is_within(&record) { each(record) } else { ControlFlow::Continue(()) }
                })?,
            };
            if flow.is_break() {
                break;
            }
        }
        Ok(())
    }

    /// The first record of a class that has anything from a time on.
    pub fn first_since(&self, class: Class, time: Timestamp) -> Result<Option<Seq>, ReadError> {
        let mut first = None;
        let find = |record: RecordRef<'_>| {
            first = (record.max_time >= time).then_some(record.seq);
            if first.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        };
        if class == Class::Raw {
            self.scan_events(time, Timestamp::MAX, None, find)
        } else {
            self.scan(class, Seq(1), find)
        }?;
        Ok(first)
    }

    /// By class, the last record that a replica has deleted. They are 0 for a node's own journal, which has drop ranges.
    pub fn floors(&self) -> Result<[Seq; 4], ReadError> {
        let txn = self.begin()?;
        let held = crate::held::Held::load(&txn, &txn.open_table(STORE).map_err(Fault::from)?)?.unwrap_or_default();
        Ok(Class::ALL.map(|class| held.class_floor(class)))
    }

    /// One entry of a state table.
    pub fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, ReadError> {
        Ok(self.entry(table, key)?)
    }

    pub(crate) fn entry(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, Fault> {
        let txn = self.begin()?;
        let Some(row) = txn.open_table(table.definition())?.get_owned(key)? else { return Ok(None) };
        if let entries::Row::Small { crc, value } = entries::Row::decode(row.value())? {
            return entries::verified(value.to_vec(), crc, table).map(Some);
        }
        entries::read_value(row.value(), table, key, &txn.open_table(PIECES)?).map(Some)
    }

    /// The entries of a state table from key `from` on, in the order of the keys, until `each` breaks.
    pub fn range(
        &self,
        table: Table,
        from: &[u8],
        each: impl FnMut(&[u8], Bytes) -> ControlFlow<()>,
    ) -> Result<(), ReadError> {
        Ok(self.entries(table, from, each)?)
    }

    /// The entries before key `end`, the last one first, until `each` breaks.
    pub fn range_back(
        &self,
        table: Table,
        end: &[u8],
        each: impl FnMut(&[u8], Bytes) -> ControlFlow<()>,
    ) -> Result<(), ReadError> {
        Ok(self.walk(table, end, true, each)?)
    }

    pub(crate) fn entries(
        &self,
        table: Table,
        from: &[u8],
        each: impl FnMut(&[u8], Bytes) -> ControlFlow<()>,
    ) -> Result<(), Fault> {
        self.walk(table, from, false, each)
    }

    fn walk(
        &self,
        table: Table,
        from: &[u8],
        is_backward: bool,
        mut each: impl FnMut(&[u8], Bytes) -> ControlFlow<()>,
    ) -> Result<(), Fault> {
        let txn = self.begin()?;
        let (rows, pieces) = (txn.open_table(table.definition())?, txn.open_table(PIECES)?);
        let mut range = if is_backward { rows.range(..from)? } else { rows.range(from..)? };
        while let Some(entry) = if is_backward { range.next_back() } else { range.next() } {
            let (key, row) = entry?;
            let value = entries::read_value(row.value(), table, key.value(), &pieces)?;
            if each(key.value(), value).is_break() {
                break;
            }
        }
        Ok(())
    }

    /// At most `limit` entries of a state table from key `from` on.
    pub fn list(&self, table: Table, from: &[u8], limit: usize) -> Result<Vec<(Vec<u8>, Bytes)>, ReadError> {
        let mut found = Vec::new();
        if limit > 0 {
            self.range(table, from, |key, value| {
                found.push((key.to_vec(), value));
                if found.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            })?;
        }
        Ok(found)
    }

    /// The usage of the store, which is a single row.
    pub fn stats(&self) -> Result<Usage, ReadError> {
        Ok(self.usage()?)
    }

    pub(crate) fn usage(&self) -> Result<Usage, Fault> {
        let row = self.begin()?.open_table(STORE)?.get_owned(names::USAGE)?;
        let row = row.ok_or_else(|| Fault::corrupt("the row with the usage of the store is missing"))?;
        Usage::decode(row.value(), self.shared.watch.len())
    }

    pub(crate) fn identity(&self) -> Result<Identity, Fault> {
        let row = self.begin()?.open_table(STORE)?.get_owned(names::IDENTITY)?;
        Identity::decode(row.ok_or_else(|| Fault::corrupt("the row with the identity is missing"))?.value())
    }

    /// The class and the key of the last value that could not be read.
    pub(crate) fn suspect(&self) -> MutexGuard<'_, Option<(Class, u64)>> {
        self.shared.suspect.lock()
    }

    pub(crate) fn caches(&self) -> MutexGuard<'_, Caches> {
        self.shared.caches.lock()
    }

    /// Calls `each` for the chosen records of a segment.
    fn each_sealed<I: IntoIterator<Item = usize>>(
        &self,
        header: &ValueHeader,
        choose: impl FnOnce(&Restored) -> I,
        each: &mut dyn FnMut(RecordRef<'_>) -> ControlFlow<()>,
    ) -> Result<ControlFlow<()>, Fault> {
        let restored = self.restored(header)?;
        for at in choose(&restored) {
            if restored.with_record(at, &mut *each)?.is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    /// Calls `each` for the records of a value. An error contains the name of the value.
    pub(crate) fn each_record<'a>(
        &self,
        class: Class,
        first: u64,
        value: &'a [u8],
        mut each: impl FnMut(RecordRef<'a>) -> ControlFlow<()>,
    ) -> Result<ControlFlow<()>, Fault> {
        let bad = |error| {
            *self.suspect() = Some((class, first));
            Fault::corrupt(format!("journal.{}, value {first}: {error}", class.name()))
        };
        for record in Value::parse(value).map_err(bad)?.records() {
            if each(record.map_err(bad)?).is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    pub(crate) fn begin(&self) -> Result<Arc<ReadTransaction>, Fault> {
        if let Some(pinned) = &self.pinned {
            return Ok(pinned.clone());
        }
        let _is_not_reopening = self.shared.reopening.read();
        let db = self.shared.db.read();
        Ok(Arc::new(db.as_ref().ok_or(Fault::Closed)?.begin_read()?))
    }
}

pub(crate) fn may_hold(
    filter: &Filter,
    first: u64,
    device_hash: u64,
    blooms: &impl ReadableTable<u64, &'static [u8]>,
) -> Result<bool, Fault> {
    Ok(match filter {
        Filter::None | Filter::Sealed(_) => true,
        Filter::Inline(filter) => bloom::may_contain(filter, device_hash),
        Filter::Apart => blooms.get(first)?.is_none_or(|filter| bloom::may_contain(filter.value(), device_hash)),
    })
}

pub(crate) fn missing(class: Class, first: u64) -> Fault {
    Fault::corrupt(format!("journal.{}, value {first}: in the index, but missing", class.name()))
}

impl From<Fault> for ReadError {
    fn from(fault: Fault) -> ReadError {
        match fault {
            Fault::Closed | Fault::Interrupted => ReadError::Closed,
            Fault::Io(error) | Fault::Full(error) => ReadError::Io(error),
            Fault::Corrupt(detail) => ReadError::Corrupt { detail },
        }
    }
}
