//! Deletes old events that arrived late, such as an import, before recent ones that arrived earlier.
//!
//! Live events arrive in order of time, so the first value of the journal has the oldest of them. Only a *backdated*
//! value can be older. Deleting one leaves a gap in the numbers of the events. The journal lists its gaps, and its
//! replicas delete the same records when they copy its aggregates.

use millpond_core::{
    ids::Seq,
    ranges::RangeSet,
    record::{Class, DropRange, DropReason},
    time::Timestamp,
};
use redb::{ReadableTable, WriteTransaction};

use crate::{
    fault::Fault,
    history::{stored, tiers},
    index::IndexRow,
    tables::INDEX,
    usage::Usage,
};

const DAY_MS: i64 = 86_400_000;
/// An earlier time is probably that of a clock which was never set, so its events count by their arrival: 2000-01-02.
const PLAUSIBLE_MS: i64 = 946_771_200_000;
/// Fewer old events are not worth a segment of their own.
const APART_EVENTS_MIN: u64 = 512;

/// The times of the events of a value, or of several.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Extent {
    pub times: (i64, i64),
    pub events: u64,
    pub written_ms: i64,
}

struct Stored {
    first: u64,
    /// The number after the value before it.
    from: u64,
    row: IndexRow,
}

impl Extent {
    pub fn of(row: &IndexRow) -> Extent {
        Extent { times: (row.min_time.0, row.max_time.0), events: row.events, written_ms: row.written_ms }
    }

    #[must_use]
    pub fn with(self, later: Extent) -> Extent {
        let times = (self.times.0.min(later.times.0), self.times.1.max(later.times.1));
        Extent { times, events: self.events + later.events, written_ms: later.written_ms }
    }

    /// Whether the newer one would keep the older one from being deleted in its turn, if they were one segment.
    pub fn is_apart_from(&self, other: &Extent) -> bool {
        let (older, newer) = if self.times.1 < other.times.1 { (self, other) } else { (other, self) };
        // Among live events there may be some with a wrong time.
        let newer_from = if newer.is_backdated() { newer.times.0 } else { newer.times.1 };
        older.is_backdated()
            && older.events >= APART_EVENTS_MIN
            && older.newest_ms() + DAY_MS < Timestamp(newer_from).as_millis()
    }

    fn is_backdated(&self) -> bool {
        (PLAUSIBLE_MS..self.written_ms.saturating_sub(DAY_MS)).contains(&self.newest_ms())
    }

    fn newest_ms(&self) -> i64 {
        Timestamp(self.times.1).as_millis()
    }

    /// Values are deleted in this order.
    pub fn age_ms(&self) -> i64 {
        if self.is_backdated() { self.newest_ms() } else { self.written_ms }
    }
}

/// Finds the oldest values by event time that together have `bytes`, and deletes those that are not at the beginning of
/// the journal. The newest value stays, and so do the records from `keep_from` on.
pub(crate) fn delete_oldest(
    txn: &WriteTransaction,
    usage: &mut Usage,
    mut bytes: u64,
    keep_from: Seq,
) -> Result<Vec<DropRange>, Fault> {
    let mut all = values(txn)?;
    all.pop();
    all.retain(|value| value.row.last < keep_from);
    let age = |at: usize| Extent::of(&all[at].row).age_ms();
    let mut backdated = Vec::from_iter((0..all.len()).filter(|at| Extent::of(&all[*at].row).is_backdated()));
    backdated.sort_by_key(|at| std::cmp::Reverse((age(*at), *at)));
    let mut is_chosen = vec![false; all.len()];
    let mut front = 0;
    while bytes > 0 && front < all.len() {
        let at = backdated.pop_if(|at| age(*at) < age(front)).unwrap_or(front);
        if !std::mem::replace(&mut is_chosen[at], true) {
            bytes = bytes.saturating_sub(all[at].row.bytes.into());
        }
        front += is_chosen[front..].iter().take_while(|is_chosen| **is_chosen).count();
    }
    let chosen = all.into_iter().zip(is_chosen).skip(front).filter(|(_, is_chosen)| *is_chosen);
    delete(txn, usage, &Vec::from_iter(chosen.map(|(value, _)| value)))
}

/// Deletes the values of a replica that lie in the gaps of its origin.
pub(crate) fn delete_within(txn: &WriteTransaction, usage: &mut Usage, gaps: &RangeSet) -> Result<(), Fault> {
    let mut all = values(txn)?;
    all.pop();
    let inner = all.into_iter().skip(1).filter(|value| gaps.covers(value.first, value.row.last.0));
    // A replica counts what it has deleted for lack of room, and its origin has not.
    let dropped = usage.class(Class::Raw).dropped;
    delete(txn, usage, &Vec::from_iter(inner))?;
    usage.class_mut(Class::Raw).dropped = dropped;
    tiers::add_gaps(txn, gaps.iter(), usage.class(Class::Raw).first_seq)
}

fn values(txn: &WriteTransaction) -> Result<Vec<Stored>, Fault> {
    let mut all: Vec<Stored> = Vec::new();
    for entry in txn.open_table(INDEX)?.range((Class::Raw as u8, 0)..=(Class::Raw as u8, u64::MAX))? {
        let (key, row) = entry?;
        let first = key.value().1;
        let from = all.last().map_or(first, |before| before.row.last.0 + 1);
        all.push(Stored { first, from, row: IndexRow::decode(row.value())? });
    }
    Ok(all)
}

/// Neither the first nor the last value of the journal may be among them.
fn delete(txn: &WriteTransaction, usage: &mut Usage, values: &[Stored]) -> Result<Vec<DropRange>, Fault> {
    let raw = usage.class_mut(Class::Raw);
    let mut ranges = Vec::new();
    for some in values.chunk_by(|before, next| before.row.last.0 + 1 == next.from) {
        let first = some[0].first;
        let last = some[some.len() - 1].row.last.0;
        let records = some.iter().map(|value| u64::from(value.row.records)).sum();
        let events = some.iter().map(|value| value.row.events).sum();
        raw.values -= some.len() as u64;
        raw.bytes -= some.iter().map(|value| u64::from(value.row.bytes)).sum::<u64>();
        raw.records -= records;
        raw.events -= events;
        raw.dropped[DropReason::Quota as usize].records += records;
        raw.dropped[DropReason::Quota as usize].events += events;
        stored::remove(txn, Class::Raw, first, last)?;
        ranges.push(DropRange { class: Class::Raw, first, last, records, events, reason: DropReason::Quota });
    }
    if !values.is_empty() {
        let sealed = values.iter().filter(|value| value.row.facts().is_some());
        let segments = Vec::from_iter(sealed.map(|of| ((of.first, of.row.last.0), of.row.max_time.0)));
        tiers::segments_deleted(txn, &segments)?;
        tiers::add_gaps(txn, values.iter().map(|value| (value.from, value.row.last.0)), raw.first_seq)?;
    }
    Ok(ranges)
}
