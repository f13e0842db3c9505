//! The events of a journal that count in another one. Segments keep them, and searches skip them.

use std::{collections::BTreeMap, ops::ControlFlow, sync::Arc};

use bytes::Bytes;
use millpond_core::{
    content,
    exclusions::Exclusions,
    ids::Seq,
    ranges::RangeSet,
    record::{self, Class, LeftOut, RecordKind},
};
use redb::{ReadableTable, WriteTransaction};

use super::{catalog::Segment, restore::Restored, tiers::EXCLUSION};
use crate::{ReadError, Reader, entries, fault::Fault, layout::RecordRef, tables::Table};

/// All exclusions of a journal.
#[derive(Clone, Debug, Default)]
pub(crate) struct Excluded {
    pub events: Arc<Exclusions>,
    /// Their number by record.
    counts: Arc<BTreeMap<u64, u64>>,
    total: u64,
    /// How many records of the class `state` there have been, and the last one.
    read: (u64, Seq),
}

impl Excluded {
    pub fn count(&self, records: &[(u64, u64)]) -> u64 {
        let ranges = records.iter().filter(|(first, last)| first <= last);
        ranges.flat_map(|(first, last)| self.counts.range(first..=last)).map(|(_, count)| count).sum()
    }

    pub fn total(&self) -> u64 {
        self.total
    }

    fn add(&mut self, left: LeftOut) {
        self.total += 1;
        *Arc::make_mut(&mut self.counts).entry(left.record).or_default() += 1;
        Arc::make_mut(&mut self.events).add(left);
    }
}

/// The rows of a segment's events that a search skips. Finding them needs the whole segment.
#[derive(Debug)]
pub(super) struct Hidden {
    /// The last record, the number of exclusions, and the records that are searched.
    of: (u64, u64, Vec<(u64, u64)>),
    erasures: u64,
    rows: Arc<RangeSet>,
}

fn key(record: u64) -> Vec<u8> {
    [&[EXCLUSION][..], &record.to_be_bytes()].concat()
}

fn record_in(key: &[u8]) -> Option<Seq> {
    Some(Seq(u64::from_be_bytes(key.get(1..)?.try_into().ok()?)))
}

/// Keeps a record of exclusions that is about to be deleted, because events can be kept for longer.
pub(crate) fn keep(txn: &WriteTransaction, record: &RecordRef<'_>) -> Result<(), Fault> {
    keep_payload(txn, record.seq, record.payload)
}

pub(super) fn keep_payload(txn: &WriteTransaction, record: Seq, payload: &[u8]) -> Result<(), Fault> {
    entries::replace(txn, Table::History, &key(record.0), Some(payload)).map(drop)
}

/// Keeps an exclusion that another journal has written for this one. Its key is that of a record which follows the events,
/// and a checksum, so adding it again changes nothing.
pub(super) fn adopt(txn: &WriteTransaction, left: &LeftOut) -> Result<(), Fault> {
    let payload = record::encode(&[left]);
    let mut key = key(left.record.saturating_add(1));
    key.extend(crc32fast::hash(&payload).to_be_bytes());
    entries::replace(txn, Table::History, &key, Some(&payload)).map(drop)
}

/// All events up to record `last` are deleted.
pub(crate) fn forget(txn: &WriteTransaction, last: u64) -> Result<(), Fault> {
    remove(txn, 0, last)
}

/// All records after `last` are deleted.
pub(crate) fn end_at(txn: &WriteTransaction, last: Seq) -> Result<(), Fault> {
    remove(txn, last.next().0, u64::MAX)
}

fn remove(txn: &WriteTransaction, first: u64, last: u64) -> Result<(), Fault> {
    let mut keys = Vec::new();
    for entry in txn.open_table(Table::History.definition())?.range(key(first).as_slice()..=key(last).as_slice())? {
        keys.push(entry?.0.value().to_vec());
    }
    keys.iter().try_for_each(|key| entries::replace(txn, Table::History, key, None).map(drop))
}

impl Reader {
    /// Calls `each` for the exclusions in the records from `from` on. Each follows the record that it is about.
    pub fn left_out(&self, from: Seq, mut each: impl FnMut(LeftOut)) -> Result<(), ReadError> {
        let reader = self.snapshot()?;
        reader.range(Table::History, &key(from.0), |key, payload| {
            match content::EXCLUSIONS.of(RecordKind::LeftOut, &payload) {
                Ok(all) => all.into_iter().for_each(&mut each),
                Err(_) => self.report_undecodable(RecordKind::LeftOut, record_in(key).unwrap_or(Seq(u64::MAX))),
            }
            ControlFlow::Continue(())
        })?;
        reader.left_out_in_journal(from, each).map(drop)
    }

    /// The records of exclusions before a number, with their payloads. They may have been deleted from the journal.
    pub fn exclusions_before(&self, end: Seq) -> Result<Vec<(Seq, Bytes)>, ReadError> {
        let reader = self.snapshot()?;
        let mut found = BTreeMap::new();
        reader.range(Table::History, &key(0), |key, payload| {
            found.extend(record_in(key).map(|record| (record, payload)));
            ControlFlow::Continue(())
        })?;
        reader.scan(Class::State, Seq(0), |row| {
            if row.kind == RecordKind::LeftOut {
                found.insert(row.seq, Bytes::copy_from_slice(row.payload));
            }
            if row.seq < end { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        Ok(found.into_iter().filter(|(record, _)| *record < end).collect())
    }

    /// The excluded events of the records from `from` on.
    pub fn exclusions(&self, from: Seq) -> Result<Exclusions, ReadError> {
        let mut exclusions = Exclusions::default();
        self.left_out(from, |left| exclusions.add(left))?;
        Ok(exclusions)
    }

    /// The same for a copy of the events that could not warn of its duplicates.
    pub fn certain_exclusions(&self, from: Seq) -> Result<Exclusions, ReadError> {
        let exclusions = self.exclusions(from)?;
        match self.undecodable_records().into_iter().find(|(kind, seq)| *kind == RecordKind::LeftOut && *seq > from) {
            Some((kind, seq)) => Err(ReadError::Undecodable { kind, seq }),
            None => Ok(exclusions),
        }
    }

    /// Returns the number of records that were read.
    fn left_out_in_journal(&self, from: Seq, mut each: impl FnMut(LeftOut)) -> Result<u64, ReadError> {
        let mut count = 0;
        self.scan(Class::State, from, |row| {
            self.decode_or_report(&content::EXCLUSIONS, &row).into_iter().for_each(&mut each);
            count += 1;
            ControlFlow::Continue(())
        })?;
        Ok(count)
    }

    /// Reads only the records that are new since the last call. The reader must be a snapshot.
    pub(super) fn excluded(&self) -> Result<Excluded, ReadError> {
        let state = *self.usage()?.class(Class::State);
        let total = state.records + state.dropped.iter().map(|dropped| dropped.records).sum::<u64>();
        let mut known = self.caches().excluded.clone();
        let (before, last) = known.read;
        // A replica without such records can still have adopted exclusions.
        if before != total || total == 0 {
            // A replica can get older records later.
            if before == 0 || before + self.left_out_in_journal(last.next(), |left| known.add(left))? != total {
                known = Excluded::default();
                self.left_out(Seq(0), |left| known.add(left))?;
            }
            known.read = (total, state.last_seq);
            self.caches().excluded = known.clone();
        }
        Ok(known)
    }

    /// The rows of a segment that are excluded, or belong to the records `without`.
    pub(super) fn hidden(
        &self,
        segment: &Segment,
        without: &RangeSet,
        excluded: &Excluded,
    ) -> Result<Arc<RangeSet>, Fault> {
        let all = [(segment.first, segment.last)];
        let of = (segment.last, excluded.count(&all), without.gaps(segment.first, segment.last));
        if of.1 == 0 && of.2 == all {
            return Ok(Arc::default());
        }
        let erasures = self.catalog()?.erasures;
        let is_current = |known: &&Hidden| known.of == of && known.erasures == erasures;
        if let Some(known) = self.caches().hidden.get(&segment.first).filter(is_current) {
            return Ok(known.rows.clone());
        }
        let (restored, mut rows) = (self.in_segment(segment, Restored::read)?, RangeSet::default());
        for at in 0..restored.len() {
            let record = restored.head(at).seq.0;
            let some = match without.contains(record) {
                true => None,
                false if excluded.events.has(record) => Some(excluded.events.rows(record, &restored.batch(at)?)),
                false => continue,
            };
            for (number, row) in restored.rows(at).iter().enumerate() {
                if some.as_ref().is_none_or(|some| some.has(number)) {
                    rows.insert((*row).into(), (*row).into());
                }
            }
        }
        let rows = Arc::new(rows);
        self.caches().hidden.insert(segment.first, Hidden { of, erasures, rows: rows.clone() });
        Ok(rows)
    }
}
