//! Replaces the journal of a node that was restored from an earlier state of its disk, so that other nodes have newer
//! records of it than the node itself.
//!
//! After a restore the node assigns numbers to new records that it has assigned before. So the journal ends at the last
//! record on which all nodes agree. Up to there it becomes a replica ([`retire`]), like that of another node's journal.
//! A new journal continues with the next incarnation ([`succeed`]). It gets the state, and, with new numbers, the
//! records that were written after the restore. [`FirstNumbers`] remembers the numbers that sinks may have seen.

use std::ops::ControlFlow;

use bytes::Bytes;
use millpond_core::{
    block,
    ids::{Incarnation, Origin, Seq},
    ranges::RangeSet,
    record::{Class, RecordKind, Track},
};
use redb::{ReadableTable, WriteTransaction};

use crate::{
    commit::{Append, Commit, Put},
    device::OpenDevice,
    fault::Fault,
    file::{File, FileState, OpenError, State},
    held::Held,
    history::{excluded, restore::Restored, segment::Builder, stored, tiers},
    index::IndexRow,
    layout::{Author, BadValue, RecordRef, Value, ValueHeader},
    options::Options,
    packing,
    reader::{ReadError, Reader},
    state::{RowKind, Rows},
    store::Store,
    tables::{self, STORE, Table, names},
};

/// Sequence numbers whose records go into one commit.
const NUMBERS: u64 = 256;
/// The kinds of later records that the new journal gets. Panes, late events and drop ranges belong to the old journal,
/// and the new one creates its own.
const CONTINUES: [RecordKind; 5] =
    [RecordKind::Events, RecordKind::Homes, RecordKind::Twin, RecordKind::Alerts, RecordKind::Corrected];

/// From a record on, up to the next row: how much greater the first numbers were. The last row is that
/// of the first new record.
const RENUMBERED: Rows<(u64, u64)> = Rows::new(RowKind::Renumbered);

/// The numbers under which the records of a journal were first written.
#[derive(Clone, Debug, Default)]
pub struct FirstNumbers(Vec<(u64, u64)>);

impl FirstNumbers {
    /// # Errors
    /// When the store cannot be read.
    pub fn read(reader: &Reader) -> Result<FirstNumbers, ReadError> {
        Ok(FirstNumbers(RENUMBERED.values(reader)?))
    }

    pub fn of(&self, seq: Seq) -> Seq {
        let before = &self.0[..self.0.partition_point(|(from, _)| *from <= seq.0)];
        Seq(seq.0 + before.last().map_or(0, |(_, more)| *more))
    }

    /// The last continued record that was first written up to a number; 0 when there is none.
    pub fn last_until(&self, first: Seq) -> Seq {
        let runs = self.0.iter().zip(self.0.iter().skip(1)).map(|((from, more), (next, _))| (*from, *more, *next));
        let unchanged = self.0.first().map(|(next, _)| (1, 0, *next));
        let begun =
            unchanged.into_iter().chain(runs).filter(|(from, more, next)| from < next && from + more <= first.0);
        Seq(begun.map(|(_, more, next)| (first.0 - more).min(next - 1)).max().unwrap_or(0))
    }
}

/// The old journal is unchanged, and the new file is useless.
#[derive(Debug, thiserror::Error)]
pub enum SuccessionError {
    #[error("cannot open a journal")]
    Open(#[from] OpenError),
    #[error("cannot read the journal")]
    Read(#[from] ReadError),
    #[error("cannot write the new journal")]
    Write(#[from] crate::commit::CommitError),
}

/// Creates a journal of `incarnation` in the empty file `to`, with the entries of `from` for which `keeps` is true and
/// its records after `common`. It can have another `origin`. Returns the number of these records.
///
/// # Errors
/// See [`SuccessionError`].
pub fn succeed(
    from: OpenDevice,
    to: OpenDevice,
    (common, incarnation): (Seq, Incarnation),
    origin: Option<Origin>,
    keeps: impl Fn(Table, &[u8]) -> bool,
) -> Result<u64, SuccessionError> {
    let (old, opened) = Store::open(from, Options::default(), Default::default())?;
    let (reader, usage) = (old.reader(), old.usage());
    let options = Options { fresh_incarnation: incarnation, ..Options::default() };
    let (mut new, _) = Store::open(to, options, origin.unwrap_or(opened.origin))?;
    for &table in Table::ALL.iter().filter(|table| **table != Table::History) {
        let mut puts: Vec<Put> = Vec::new();
        let mut dead_letters: Vec<Bytes> = Vec::new();
        reader.range(table, b"", |key, value| {
            if table == Table::DeadLetters {
                dead_letters.push(value);
            } else if keeps(table, key) && RowKind::Renumbered.key_in(table, key).is_none() {
                puts.push(Put { table, key: key.to_vec(), value: Some(value) });
            }
            ControlFlow::Continue(())
        })?;
        new.commit(&Commit { puts, dead_letters, ..Commit::default() })?;
    }
    let now_ms = usage.classes.iter().max_by_key(|class| class.last_seq).map_or(0, |class| class.newest_ms);
    let first_numbers = FirstNumbers::read(&reader)?;
    let row = |from: u64, more: u64| RENUMBERED.put(&from.to_be_bytes(), &(from, more));
    let mut continued = 0;
    let mut more = 0;
    for first in (common.next().0..usage.next_seq.0).step_by(NUMBERS as usize) {
        let mut commit = Commit { now_ms, ..Commit::default() };
        for (seq, record) in records(&reader, Seq(first), Seq(first + NUMBERS))? {
            continued += 1;
            if first_numbers.of(seq).0 - continued != more {
                more = first_numbers.of(seq).0 - continued;
                commit.puts.push(row(continued, more));
            }
            commit.records.push(record);
        }
        new.commit(&commit)?;
    }
    if continued > 0 {
        new.commit(&Commit { puts: vec![row(continued + 1, 0)], now_ms, ..Commit::default() })?;
    }
    Ok(continued)
}

/// The records from `first` (inclusive) to `end` (exclusive) that the new journal gets, in order.
fn records(reader: &Reader, first: Seq, end: Seq) -> Result<Vec<(Seq, Append)>, ReadError> {
    let mut found = Vec::new();
    for class in Class::ALL {
        reader.scan(class, first, |record| {
            if record.seq >= end {
                return ControlFlow::Break(());
            }
            if CONTINUES.contains(&record.kind) {
                found.push((record.seq, append_of(&record)));
            }
            ControlFlow::Continue(())
        })?;
    }
    found.sort_by_key(|(seq, _)| *seq);
    Ok(found)
}

pub(crate) fn append_of(record: &RecordRef<'_>) -> Append {
    let is_block = record.kind == RecordKind::Events;
    Append {
        kind: record.kind,
        hlc: record.hlc,
        rows: record.rows,
        min_time: record.min_time,
        max_time: record.max_time,
        devices: if is_block { block::device_hashes(record.payload).unwrap_or_default() } else { Vec::new() },
        payload: Bytes::copy_from_slice(record.payload),
    }
}

/// Turns a journal into a replica, in the same file, that ends with `common` and does not cover the ranges `missing`.
/// A file that is already a replica stays unchanged.
///
/// # Errors
/// When the file cannot be opened or written. It is unchanged then.
pub fn retire(journal: OpenDevice, common: Seq, missing: &[(u64, u64)]) -> Result<(), SuccessionError> {
    let fresh = FileState::fresh(Default::default(), Incarnation(0), None);
    let (mut file, _) = File::open(journal, || Ok(None), Options::default(), fresh, |_| Ok(()))?;
    if file.state.held.is_some() {
        return Ok(());
    }
    let covered = missing.iter().copied().collect::<RangeSet>().gaps(1, common.0);
    let write = |txn: &WriteTransaction, state: &mut State, author| end_at(txn, state, author, common, &covered);
    file.commit(None, |_, _, _| Ok(Vec::new()), write, 0)?;
    Ok(())
}

fn end_at(
    txn: &WriteTransaction,
    state: &mut State,
    author: Author,
    common: Seq,
    covered: &[(u64, u64)],
) -> Result<(), Fault> {
    delete_after(txn, state, author, common)?;
    for (first, last) in covered.iter().copied().collect::<RangeSet>().gaps(1, u64::MAX - 1) {
        tiers::records_replaced(txn, first, last)?;
    }
    let mut held = Held::default();
    for (first, last) in covered {
        Track::ALL.into_iter().for_each(|track| held.cover(track, *first, *last));
    }
    state.usage.next_seq = held.last().next();
    txn.open_table(STORE)?.insert(names::FLOORS, held.encode_floors().as_slice())?;
    held.save(txn, &Held::default())?;
    state.held = Some(held);
    Ok(())
}

/// Deletes the later records, and all that was computed from them.
pub(crate) fn delete_after(
    txn: &WriteTransaction,
    state: &mut State,
    author: Author,
    common: Seq,
) -> Result<(), Fault> {
    if common.next() < state.usage.next_seq {
        // The checkpoint may count events that now belong to another journal.
        txn.open_table(Table::Checkpoints.definition())?.retain(|_, _| false)?;
    }
    for class in Class::ALL {
        let (kept, written_ms) = cut(txn, class, common)?;
        let usage = state.usage.class_mut(class);
        *usage = crate::ClassUsage { dropped: usage.dropped, ..Default::default() };
        for entry in txn.open_table(tables::INDEX)?.range((class as u8, 0)..=(class as u8, u64::MAX))? {
            let (key, row) = entry?;
            packing::count_in(&mut state.usage, class, Seq(key.value().1), &IndexRow::decode(row.value())?);
        }
        let kept: Vec<(Seq, &Append)> = kept.iter().map(|(seq, append)| (*seq, append)).collect();
        packing::append_numbered(txn, &mut state.usage, Author { written_ms, ..author }, &kept)?;
    }
    tiers::end_at(txn, common.0)?;
    excluded::end_at(txn, common)
}

/// Removes everything after `common`. If a value extends beyond it, returns its earlier records, which must be written
/// again, and when they were written. A segment is shortened instead.
fn cut(txn: &WriteTransaction, class: Class, common: Seq) -> Result<(Vec<(Seq, Append)>, i64), Fault> {
    let journal = txn.open_table(tables::journal(class))?;
    let mut bytes = journal.range(..=common.0)?.next_back().transpose()?.map(|(_, value)| value.value().to_vec());
    drop(journal);
    if let Some(header) = bytes.as_deref().and_then(ValueHeader::of_segment) {
        bytes = Some(stored::joined(&txn.open_table(tables::SEGMENTS)?, header.first.0)?);
    }
    let bad = |error: BadValue| Fault::corrupt(error.to_string());
    let value = bytes.as_deref().map(Value::parse).transpose().map_err(bad)?.filter(|value| value.header.last > common);
    stored::remove(txn, class, value.map_or(common.next(), |value| value.header.first).0, u64::MAX)?;
    let Some(value) = value else { return Ok((Vec::new(), 0)) };
    if value.header.is_sealed {
        let (restored, mut builder) = (Restored::of_value(&value)?, Builder::default());
        for at in restored.positions(0..common.next().0) {
            builder.add(&restored.head(at), &restored.batch(at)?);
        }
        let shorter = builder.finish(value.header.origin).unwrap_or_default();
        let row = crate::verify::seen_row(&Value::parse(&shorter).map_err(bad)?).map_err(Fault::corrupt)?;
        stored::insert(txn, class, value.header.first.0, &shorter, &row)?;
    }
    let before = value.records().map_while(Result::ok).filter(|record| record.seq <= common);
    Ok((before.map(|record| (record.seq, append_of(&record))).collect(), value.header.written_ms))
}

#[cfg(test)]
mod tests;
