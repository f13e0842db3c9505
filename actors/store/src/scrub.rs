//! Checks a file that is in use, a part at a time, and replaces damaged values by records from a good copy.
//!
//! A damaged value or row of the index is a [`Hole`], which can be filled in place. A damaged rollup is built again.
//! Any other damage is an error: the
//! trees or the state tables cannot be trusted, and the file must be replaced.

use millpond_core::{
    block,
    ids::Seq,
    record::{Class, RecordKind},
};
use redb::{ReadableTable, WriteTransaction};

use crate::{
    commit::{Append, CommitError},
    fault::Fault,
    file::{File, State},
    history::{segment::Builder, stored, tiers},
    index::{Filter, IndexRow},
    layout::{Author, RECORD_HEADER, VALUE_HEADER, Value, ValueHeader, write_value},
    reader::{ReadError, Reader, may_hold},
    tables::{self, BLOOM, INDEX, Table},
    verify::{guarded, seen_row},
};

/// Where a check continues.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Position {
    part: Part,
    /// Values from here on were written after the check began. It would never end if it followed them.
    end: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Part {
    /// The index of a class in [`Class::ALL`], and the next key.
    Values(usize, u64),
    /// The same for [`Table::ALL`].
    Entries(usize, Vec<u8>),
}

/// A value that cannot be read or found.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Hole {
    pub class: Class,
    pub first: Seq,
    pub last: Seq,
    /// The records of the class from `first` to `last` are lost here. Otherwise only their row in the index is wrong.
    pub needs_records: bool,
}

/// The result of checking a part.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Checked {
    pub holes: Vec<Hole>,
    /// `None` at the end of the file.
    pub next: Option<Position>,
}

impl Reader {
    /// Checks about `bytes` bytes. `None` is the beginning of the file.
    ///
    /// # Errors
    /// [`ReadError::Corrupt`] for damage that is not a [`Hole`].
    pub fn check(&self, from: Option<Position>, bytes: usize) -> Result<Checked, ReadError> {
        Ok(guarded(|| {
            let first = || Ok::<_, Fault>(Position { part: Part::Values(0, 0), end: self.usage()?.next_seq.0 });
            let Position { mut part, end } = from.map_or_else(first, Ok)?;
            let (mut holes, mut left) = (Vec::new(), bytes);
            while left > 0 {
                part = match part {
                    Part::Values(at, _) if at == Class::ALL.len() => Part::Entries(0, Vec::new()),
                    Part::Entries(at, _) if at == Table::ALL.len() => return Ok(Checked { holes, next: None }),
                    Part::Values(at, key) => self
                        .check_values(Class::ALL[at], key..end, &mut left, &mut holes)?
                        .map_or(Part::Values(at + 1, 0), |key| Part::Values(at, key)),
                    Part::Entries(at, key) => self
                        .check_entries(Table::ALL[at], &key, &mut left)?
                        .map_or(Part::Entries(at + 1, Vec::new()), |key| Part::Entries(at, key)),
                };
            }
            Ok(Checked { holes, next: Some(Position { part, end }) })
        })?)
    }

    /// Checks the value at which a read has last failed, if one has since the last call.
    ///
    /// # Errors
    /// As for [`check`](Self::check).
    pub fn check_suspect(&self) -> Result<Option<Hole>, ReadError> {
        let Some((class, first)) = self.suspect().take() else { return Ok(None) };
        Ok(guarded(|| self.hole_at(class, first))?)
    }

    /// Whether [`check_suspect`](Self::check_suspect) has something to check. Reads nothing.
    pub fn has_suspect(&self) -> bool {
        self.suspect().is_some()
    }

    fn hole_at(&self, class: Class, first: u64) -> Result<Option<Hole>, Fault> {
        let (mut holes, mut left) = (Vec::new(), usize::MAX);
        self.check_values(class, first..first.saturating_add(1), &mut left, &mut holes)?;
        Ok(holes.pop())
    }

    /// Returns the next key when there are more values than `left` bytes.
    fn check_values(
        &self,
        class: Class,
        keys: std::ops::Range<u64>,
        left: &mut usize,
        holes: &mut Vec<Hole>,
    ) -> Result<Option<u64>, Fault> {
        let txn = self.begin()?;
        let (journal, index) = (txn.open_table(tables::journal(class))?, txn.open_table(INDEX)?);
        let blooms = txn.open_table(BLOOM)?;
        let mut rows = index.range((class as u8, keys.start)..(class as u8, keys.end))?;
        let apart = |first: u64| Fault::corrupt(format!("journal.{} and its index differ at {first}", class.name()));
        for entry in journal.range(keys)? {
            let (key, bytes) = entry?;
            let first = key.value();
            if *left == 0 {
                return Ok(Some(first));
            }
            let bytes = &*stored::whole(&txn, bytes.value())?;
            *left = left.saturating_sub(bytes.len().max(1));
            let row = rows.next().transpose()?.filter(|(key, _)| key.value() == (class as u8, first));
            let row = IndexRow::decode(row.ok_or_else(|| apart(first))?.1.value());
            let hole = |last, needs_records| Hole { class, first: Seq(first), last, needs_records };
            let Ok(value) = Value::parse(bytes) else {
                holes.push(hole(row?.last, true));
                continue;
            };
            if (value.header.class, value.header.first.0) != (class, first) {
                return Err(apart(first));
            }
            let seen = seen_row(&value).map_err(Fault::corrupt)?;
            let is_right = match row {
                Ok(row) if value.header.is_sealed => row == seen && stored::is_listed(&index, first, &row)?,
                Ok(row) => {
                    IndexRow { filter: Filter::None, ..row.clone() } == seen && finds(&row.filter, &value, &blooms)?
                }
                Err(_) => false,
            };
            holes.extend((!is_right).then(|| hole(seen.last, false)));
        }
        rows.next().transpose()?.map_or(Ok(None), |(key, _)| Err(apart(key.value().1)))
    }

    fn check_entries(&self, table: Table, from: &[u8], left: &mut usize) -> Result<Option<Vec<u8>>, Fault> {
        let txn = self.begin()?;
        let pieces = txn.open_table(tables::PIECES)?;
        for entry in txn.open_table(table.definition())?.range(from..)? {
            let (key, row) = entry?;
            if *left == 0 {
                return Ok(Some(key.value().to_vec()));
            }
            let rollup = tiers::rollup_of(key.value()).filter(|_| table == Table::History);
            match (crate::entries::read_value(row.value(), table, key.value(), &pieces), rollup) {
                (Err(Fault::Corrupt(_)), Some(rollup)) => _ = self.caches().damaged_rollups.insert(rollup),
                (value, _) => *left = left.saturating_sub(key.value().len() + value?.len()),
            }
        }
        Ok(None)
    }
}

/// Whether a query for each device of a value would find it. Filters have no checksum.
fn finds(filter: &Filter, value: &Value<'_>, blooms: &impl ReadableTable<u64, &'static [u8]>) -> Result<bool, Fault> {
    for record in value.records().flatten().filter(|record| record.kind == RecordKind::Events) {
        for device in block::device_hashes(record.payload).unwrap_or_default() {
            if !may_hold(filter, value.header.first.0, device, blooms)? {
                return Ok(false);
            }
        }
    }
    Ok(true)
}

/// Fills a hole, if it still exists. `records` are those of a good copy, if the hole needs them.
pub(crate) fn fill(file: &mut File, hole: Hole, records: &[(Seq, Append)]) -> Result<(), CommitError> {
    let refused = |fault: Fault| CommitError::Refused { detail: fault.detail() };
    let reader = file.reader();
    if guarded(|| reader.hole_at(hole.class, hole.first.0)).map_err(refused)? != Some(hole) {
        return Ok(());
    }
    // A fault inside the transaction would close the file for writing, so everything is checked before.
    let (value, row, bytes_before) = guarded(|| replacement(&reader, hole, records)).map_err(refused)?;
    let write = |txn: &WriteTransaction, state: &mut State, _: Author| {
        stored::remove(txn, hole.class, hole.first.0, hole.first.0)?;
        stored::insert(txn, hole.class, hole.first.0, &value, &row)?;
        state.usage.class_mut(hole.class).replace((1, bytes_before), hole.first, &row);
        Ok(())
    };
    file.commit(None, |_, _, _| Ok(Vec::new()), write, 0)?;
    reader.caches().unsealed.forget_before(file.state.usage.commits);
    Ok(())
}

/// The value and its row in the index, and the size of the value that it replaces.
fn replacement(reader: &Reader, hole: Hole, records: &[(Seq, Append)]) -> Result<(Vec<u8>, IndexRow, u64), Fault> {
    let (txn, gone) = (reader.begin()?, || Fault::corrupt("the value is missing"));
    let old = txn.open_table(tables::journal(hole.class))?.get(hole.first.0)?.ok_or_else(gone)?.value().to_vec();
    let row_of = |value: &[u8]| {
        seen_row(&Value::parse(value).map_err(|error| Fault::corrupt(error.to_string()))?).map_err(Fault::corrupt)
    };
    if !hole.needs_records {
        let old = stored::whole(&txn, &old)?.into_owned();
        let (row, bytes) = (row_of(&old)?, old.len() as u64);
        return Ok((old, row, bytes));
    }
    let kept = txn.open_table(INDEX)?.get_owned((hole.class as u8, hole.first.0))?.ok_or_else(gone)?;
    let kept = IndexRow::decode(kept.value())?;
    let other = || Fault::corrupt("these are not the records of the damaged value");
    let is_inside =
        |(seq, append): &(Seq, Append)| append.kind.class() == hole.class && (hole.first..=hole.last).contains(seq);
    if records.first().map(|(seq, _)| *seq) != Some(hole.first) || !records.iter().all(is_inside) {
        return Err(other());
    }
    // Usually only the content is damaged. The header says how the clock was, which a replica does not have.
    let (identity, header) = (reader.identity()?, ValueHeader::decode(&old).ok());
    let author = Author {
        origin: identity.origin,
        incarnation: header.map_or(identity.incarnation, |header| header.incarnation),
        opening: header.map_or(0, |header| header.opening),
        written_ms: kept.written_ms,
        behind_s: header.map_or(0, |header| header.behind_s),
        clock: header.map(|header| header.clock).unwrap_or_default(),
    };
    let (value, bytes_before) = if kept.facts().is_some() {
        (segment_of(records, author, kept.oldest_ms()).ok_or_else(other)?, kept.bytes.into())
    } else {
        let payloads: usize = records.iter().map(|(_, append)| RECORD_HEADER + append.payload.len()).sum();
        let mut value = vec![0; VALUE_HEADER + payloads];
        write_value(&mut value, author, hole.class, records.iter().map(|(seq, append)| (*seq, append)));
        (value, old.len() as u64)
    };
    let row = row_of(&value)?;
    // Panes arrive in another encoding, with another size.
    if (IndexRow { bytes: kept.bytes, filter: kept.filter.clone(), ..row.clone() }) != kept {
        return Err(other());
    }
    Ok((value, row, bytes_before))
}

/// Seals the records of a good copy. When each was written here is estimated from their clocks.
fn segment_of(records: &[(Seq, Append)], author: Author, oldest_ms: i64) -> Option<Vec<u8>> {
    let (mut builder, mut decoder, newest) = (Builder::default(), block::Decoder::new(), records.last()?.1.hlc);
    for (seq, append) in records {
        let Append { kind, hlc, rows, min_time, max_time, .. } = *append;
        let Author { incarnation, behind_s, clock, opening, .. } = author;
        let written_ms = author.written_ms.saturating_sub((newest.wall_ms() - hlc.wall_ms()).max(0)).max(oldest_ms);
        let (seq, boot, payload) = (*seq, opening >> 10, &append.payload[..]);
        let record = crate::RecordRef {
            incarnation,
            seq,
            kind,
            hlc,
            rows,
            min_time,
            max_time,
            written_ms,
            behind_s,
            clock,
            boot,
            payload,
        };
        builder.add(&record, &decoder.decode(payload).ok().filter(|batch| Builder::accepts(&record, batch))?);
    }
    builder.finish(author.origin)
}
