//! Deletes the oldest values of a class, because of age, quota or a full disk, and documents each deletion with a drop
//! range.
//!
//! A drop range is a record of the class `State` and can itself be deleted. Then the deleted drop ranges are merged
//! into one per class and reason and written again, so that their sums, first and last numbers are never lost.

use std::collections::BTreeMap;

use millpond_core::{
    ids::Seq,
    planted::{self, Bug},
    record::{Class, DropRange, DropReason, Hlc, RecordKind},
};
use redb::{ReadableTable, WriteTransaction};

use crate::{
    Append, backdated,
    commit::{Retention, Shed},
    fault::Fault,
    history::{excluded, stored, tiers},
    index::IndexRow,
    layout::{Author, Value},
    packing, tables,
    usage::{ClassUsage, Usage},
};

/// The deletions of a transaction, until they are written as drop ranges.
#[derive(Debug, Default)]
pub(crate) struct Receipts {
    fresh: Vec<DropRange>,
    merged: BTreeMap<(Class, DropReason), DropRange>,
}

impl Receipts {
    /// Appends a record for each drop range. Returns the new ones, without those that were only merged, and the bytes.
    pub fn write(
        self,
        txn: &WriteTransaction,
        usage: &mut Usage,
        author: Author,
        hlc: Hlc,
    ) -> Result<(Vec<DropRange>, u64), Fault> {
        let records: Vec<Append> = self.merged.values().chain(&self.fresh).map(|range| receipt(range, hlc)).collect();
        let bytes = packing::append(txn, usage, author, &records)?;
        Ok((self.fresh, bytes))
    }

    /// The deletions, for a file that assigns no numbers and writes no drop ranges.
    pub fn into_fresh(self) -> Vec<DropRange> {
        self.fresh
    }

    fn merge(&mut self, range: DropRange) {
        let merged =
            self.merged.entry((range.class, range.reason)).or_insert(DropRange { records: 0, events: 0, ..range });
        merged.first = merged.first.min(range.first);
        merged.last = merged.last.max(range.last);
        merged.records += range.records;
        merged.events += range.events;
    }
}

/// The record that documents a deletion.
pub(crate) fn receipt(range: &DropRange, hlc: Hlc) -> Append {
    Append { hlc, ..Append::new(RecordKind::DropRange, range.encode()) }
}

/// Which events are the oldest when they exceed their size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Oldest {
    ByEventTime,
    /// For a replica, which must not have a gap that its origin lacks.
    ByArrival,
}

/// Deletes values that exceed the maximum age or size. By class, the records from `keep_from` on stay.
pub(crate) fn retain(
    txn: &WriteTransaction,
    usage: &mut Usage,
    retention: &Retention,
    now_ms: i64,
    keep_from: [Seq; 4],
    oldest: Oldest,
    receipts: &mut Receipts,
) -> Result<(), Fault> {
    for class in Class::ALL {
        let rule = retention.rules[class as usize];
        let keep_from = keep_from[class as usize];
        let too_old = now_ms.saturating_sub(rule.max_age_ms);
        let held = *usage.class(class);
        if held.values > 0 && held.oldest_ms < too_old {
            let goes = |_: &ClassUsage, _: Seq, row: &IndexRow| row.written_ms < too_old && row.last < keep_from;
            drop_oldest(txn, usage, class, DropReason::Age, receipts, goes)?;
        }
        // Rollups count as events, and get at most half of their space.
        let rollups = if class == Class::Raw { tiers::limit(txn, too_old, rule.max_bytes / 2)? } else { 0 };
        if usage.class(class).bytes > rule.max_bytes - rollups {
            let target = rule.max_bytes - rollups - rule.max_bytes / 256;
            if class == Class::Raw && oldest == Oldest::ByEventTime {
                let excess = usage.class(class).bytes - target;
                receipts.fresh.extend(backdated::delete_oldest(txn, usage, excess, keep_from)?);
            }
            let goes = |left: &ClassUsage, _: Seq, row: &IndexRow| left.bytes > target && row.last < keep_from;
            drop_oldest(txn, usage, class, DropReason::Quota, receipts, goes)?;
        }
    }
    Ok(())
}

/// Deletes at least `shed.bytes` in the given order of classes, if their floors allow it. Returns the deleted bytes.
pub(crate) fn shed(
    txn: &WriteTransaction,
    usage: &mut Usage,
    shed: &Shed,
    floors: &Retention,
    receipts: &mut Receipts,
) -> Result<u64, Fault> {
    let start = usage.journal_bytes();
    tiers::limit(txn, i64::MIN, usage.class(Class::Raw).bytes)?;
    let copied = [Class::Raw, Class::Pane].map(|class| (class, shed.elsewhere[class.track() as usize]));
    let all = shed.order.iter().map(|class| (*class, Seq(u64::MAX)));
    for (class, last) in copied.into_iter().filter(|(_, last)| last.0 > 0).chain(all) {
        let wanted = shed.bytes.saturating_sub(start - usage.journal_bytes());
        let floor = floors.rules[class as usize].floor_bytes;
        let until = usage.class(class).bytes.saturating_sub(wanted);
        let goes = |left: &ClassUsage, _: Seq, row: &IndexRow| {
            row.last <= last && left.bytes > until && left.bytes >= floor.saturating_add(u64::from(row.bytes))
        };
        if wanted > 0 {
            drop_oldest(txn, usage, class, DropReason::DiskFull, receipts, goes)?;
        }
    }
    Ok(start - usage.journal_bytes())
}

/// Deletes the values of a class, oldest first, while `goes(remaining usage, first number, row)` is true.
fn drop_oldest(
    txn: &WriteTransaction,
    usage: &mut Usage,
    class: Class,
    reason: DropReason,
    receipts: &mut Receipts,
    goes: impl Fn(&ClassUsage, Seq, &IndexRow) -> bool,
) -> Result<(), Fault> {
    let (index, mut segments) = (txn.open_table(tables::INDEX)?, Vec::new());
    let mut left = *usage.class(class);
    let mut range: Option<DropRange> = None;
    let (mut last_key, mut next) = (0, None);
    for entry in index.range((class as u8, 0)..=(class as u8, u64::MAX))? {
        let (key, row) = entry?;
        let (first, row) = (Seq(key.value().1), IndexRow::decode(row.value())?);
        if !goes(&left, first, &row) {
            next = Some((first, row.oldest_ms()));
            break;
        }
        let empty = DropRange { class, first: first.0, last: 0, records: 0, events: 0, reason };
        let range = range.get_or_insert(empty);
        range.last = row.last.0;
        range.records += u64::from(row.records);
        range.events += row.events;
        left.values = left.values.saturating_sub(1);
        left.bytes = left.bytes.saturating_sub(u64::from(row.bytes));
        last_key = first.0;
        segments.extend(row.facts().map(|_| ((first.0, row.last.0), row.max_time.0)));
    }
    let Some(range) = range else { return Ok(()) };
    (left.first_seq, left.oldest_ms) = next.unwrap_or_default();
    if next.is_none() {
        (left.last_seq, left.newest_ms) = Default::default();
    }
    left.records = left.records.saturating_sub(range.records);
    left.events = left.events.saturating_sub(range.events);
    left.dropped[reason as usize].records += range.records;
    left.dropped[reason as usize].events += range.events;

    drop(index);
    match class {
        Class::State => preserve(txn, last_key, usage.class(Class::Raw), receipts)?,
        Class::Raw => excluded::forget(txn, range.last)?,
        Class::Alert | Class::Pane => {}
    }
    stored::remove(txn, class, 0, last_key)?;
    if !segments.is_empty() {
        tiers::segments_deleted(txn, &segments)?;
    }
    *usage.class_mut(class) = left;
    if !planted::is(Bug::DropWithoutRecord) {
        receipts.fresh.push(range);
    }
    Ok(())
}

/// Preserves the drop ranges and exclusions that are about to be deleted. Unreadable ones are lost.
fn preserve(txn: &WriteTransaction, last_key: u64, raw: &ClassUsage, receipts: &mut Receipts) -> Result<(), Fault> {
    for entry in txn.open_table(tables::journal(Class::State))?.range(..=last_key)? {
        let (_, value) = entry?;
        let Ok(value) = Value::parse(value.value()) else { continue };
        for record in value.records().map_while(Result::ok) {
            match record.kind {
                RecordKind::DropRange => {
                    DropRange::decode(record.payload).into_iter().for_each(|of| receipts.merge(of))
                }
                RecordKind::LeftOut if raw.values > 0 && raw.first_seq < record.seq => excluded::keep(txn, &record)?,
                _ => {}
            }
        }
    }
    Ok(())
}
