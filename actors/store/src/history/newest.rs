//! Finds the newest value of each series, and the metrics that there are. Rollups of hours have both for their segments.

use std::{cell::Cell, collections::BTreeMap, ops::Range};

use millpond_core::{
    batch::Metric,
    block::Decoder,
    ranges::RangeSet,
    readings::{Run, Sink, Values},
};

use super::{
    Search,
    columns::{Columns, Extent, Kind, Table, overlaps},
    readings::labeled,
    search::{Found, Rows, damaged},
    tiers::Tier,
};
use crate::{ReadError, fault::Fault, index::IndexRow};

/// More than is unsealed, except in a flood or after an upgrade. Older records are then not searched for rare metrics.
pub(super) const UNSEALED_BYTES_MAX: u64 = 4 << 20;
/// Except for those within this time of the newest value, in ns.
const RECENT: i64 = 60_000_000_000;

impl Search<'_> {
    /// Finds runs of all metrics, among which is the newest value of each series in the sink's range.
    pub fn newest(self, sink: &mut dyn Sink) -> Result<(), ReadError> {
        let (search, range, mut decoder) = (self.backward(true), sink.range(), Decoder::new());
        let (latest, bytes) = (Cell::new(i64::MIN), Cell::new(0));
        let read = |rows: &Rows<'_>, sink: &mut dyn Sink| {
            let is_wanted = |page: &Extent<'_>| page.may_have(search.devices) && page.overlaps(&range);
            let mut metrics = by_name(rows.columns, Kind::Readings)?.into_values();
            metrics.try_for_each(|tables| {
                rows.runs(&tables, &is_wanted, &|name| search.wants(name), &mut |run| sink.run(run))
            })
        };
        let mut without = search.without.clone();
        for rollup in search.catalog.tiers.of(Tier::Hours).filter(|of| overlaps(of.times, &range) && search.may_use(of))
        {
            let is_even = !sink.uneven().iter().any(|uneven| overlaps(rollup.times, uneven));
            let is_enough = is_even && rollup.times.1 < range.end && search.is_current(rollup);
            if is_enough || rollup.is_only_copy {
                let (hidden, order) = (&RangeSet::default(), rollup.first());
                search.reader.in_rollup(rollup, |columns| {
                    read(&Rows { columns, hidden, has_equal_times: false, order }, sink)
                })?;
            }
            rollup.records.iter().filter(|_| is_enough).for_each(|(first, last)| without.insert(*first, *last));
        }
        let reads = |row: &IndexRow| {
            bytes.set(bytes.get() + u64::from(row.bytes));
            bytes.get() <= UNSEALED_BYTES_MAX || row.max_time.0 >= latest.get().saturating_sub(RECENT)
        };
        Ok(search.each(&range, &without, sink, &reads, &mut |found, sink| match found {
            Found::Segment(of, hidden) => {
                search.reader.in_segment(of, |columns| read(&Rows::of(of, hidden, columns), sink))
            }
            Found::Record(record) => {
                let batch = decoder.decode(record.payload).map_err(damaged(&record))?;
                search.each_row(record.seq.0, &batch, sink, |device, row, sink| {
                    let (times, marks) = (&[batch.times[row].0], &[batch.marks_of(row)]);
                    latest.set(latest.get().max(times[0]));
                    for (metric, column) in batch.shape.metrics().iter().zip(&batch.columns) {
                        let Some(value) = column.value(row) else { continue };
                        let like = labeled(device, &metric.name, &metric.unit, record.seq.0);
                        sink.run(&Run { times, values: Values::Any(&[value]), marks, ..like });
                    }
                });
                Ok(())
            }
        })?)
    }

    /// Calls `see` at least once for each metric.
    pub fn metrics(self, see: &mut dyn FnMut(&Metric)) -> Result<(), ReadError> {
        struct Always;
        impl Sink for Always {
            fn range(&self) -> Range<i64> {
                i64::MIN..i64::MAX
            }
        }
        let (search, mut without) = (self.backward(true), RangeSet::default());
        let tables = |columns: &Columns<'_>| columns.tables(Kind::Readings, None);
        for rollup in search.catalog.tiers.of(Tier::Hours) {
            search.reader.in_rollup(rollup, tables)?.iter().for_each(|table| see(&table.metric));
            rollup.records.iter().for_each(|(first, last)| without.insert(*first, *last));
        }
        // A journal that is not sealed has too many records to walk through.
        let unread = search.reader.usage()?.class(millpond_core::record::Class::Raw).last_seq.0.saturating_sub(1 << 16);
        search
            .catalog
            .open
            .iter()
            .filter(|open| open.0 < unread)
            .for_each(|open| without.insert(open.0, open.1.min(unread)));
        let (bytes, mut decoder, mut shape) = (Cell::new(0), Decoder::new(), 0);
        let reads = |row: &IndexRow| bytes.replace(bytes.get() + u64::from(row.bytes)) <= UNSEALED_BYTES_MAX;
        Ok(search.each(&Always.range(), &without, &mut Always, &reads, &mut |found, _| {
            match found {
                Found::Segment(of, _) => {
                    search.reader.in_segment(of, tables)?.iter().for_each(|table| see(&table.metric))
                }
                // Queries for its values report a damaged block.
                Found::Record(record) => decoder.decode(record.payload).into_iter().for_each(|batch| {
                    if std::mem::replace(&mut shape, batch.shape.fingerprint()) != shape {
                        batch.shape.metrics().iter().for_each(&mut *see);
                    }
                }),
            }
            Ok(())
        })?)
    }
}

pub(super) fn by_name(columns: &Columns<'_>, kind: Kind) -> Result<BTreeMap<Box<str>, Vec<Table>>, Fault> {
    let mut metrics: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for table in columns.tables(kind, None)? {
        metrics.entry(table.metric.name.clone()).or_default().push(table);
    }
    Ok(metrics)
}
