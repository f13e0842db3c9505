//! Reads one metric: from rollups where they fit the steps or are all that is left, then from segments and records.

use std::{
    collections::BTreeMap,
    ops::{ControlFlow, Range},
    sync::{Arc, OnceLock},
};

use millpond_core::{
    batch::ColumnValues,
    block::{self, BlockError, MetricReader},
    forgotten::BLANK,
    ids::{Seq, device_hash},
    ranges::RangeSet,
    readings::{Aggregate, NameRange, Part, Run, Sink, Values},
    record::Class,
    signal::{Purpose, Sample},
    time::{Span, Timestamp},
    value::Value,
};
use redb::ReadableTable;

use super::{
    catalog::{Catalog, Segment},
    columns::{Columns, Extent, Kind, Table, overlaps},
    digests::{self, hour_of},
    edges::{self, Divided, Edges},
    excluded::Excluded,
    readings::{EVENTS, Readings, labeled},
    rollup::{self, HOUR, MINUTES},
    tiers::{Rollup, Tier},
    units,
    unsealed::Unsealed,
};
use crate::{
    ReadError, Reader,
    fault::Fault,
    index::IndexRow,
    layout::RecordRef,
    reader::may_hold,
    tables::{self, BLOOM},
};

/// For more devices, reading a value is cheaper than asking its filter.
const FILTERED_MAX: usize = 32;

/// How values are aggregated.
#[derive(Clone, Copy, Debug)]
pub struct Steps {
    /// Steps begin at multiples of it, or 1 ns later. `None`: the range is one step.
    pub length: Option<Span>,
    pub part: Part,
}

/// A resolution, and the first and last time between which events are deleted that it has.
pub type Coarse = (Span, Timestamp, Timestamp);

/// Reads the events of one commit.
#[derive(Clone)]
pub struct Search<'a> {
    pub(super) reader: Reader,
    pub(super) catalog: Arc<Catalog>,
    pub(super) unsealed: OnceLock<Option<Arc<Unsealed>>>,
    pub(super) excluded: Excluded,
    pub(super) devices: Option<&'a [String]>,
    pub(super) names: NameRange,
    pub(super) without: &'a RangeSet,
    pub(super) is_backward: bool,
}

/// A place with records.
pub(super) enum Found<'a> {
    Segment(&'a Segment, &'a RangeSet),
    Record(RecordRef<'a>),
}

impl Reader {
    /// The numbers among which all events are deleted.
    pub fn deleted_events(&self) -> Result<RangeSet, ReadError> {
        let reader = self.snapshot()?;
        let mut deleted = RangeSet::from_iter(reader.catalog()?.tiers.gaps.iter().copied());
        // Only a replica has floors.
        let floor = reader.floors()?[Class::Raw as usize];
        let through = if floor > Seq(0) { floor } else { reader.stats()?.deleted_through(Class::Raw) };
        deleted.insert(0, through.0);
        Ok(deleted)
    }

    /// Begins a search for `devices`, which are sorted, or for all. It skips the records `without`.
    pub fn search<'a>(&self, devices: Option<&'a [String]>, without: &'a RangeSet) -> Result<Search<'a>, ReadError> {
        let reader = self.snapshot()?;
        Ok(Search {
            catalog: reader.catalog()?,
            unsealed: OnceLock::new(),
            excluded: reader.excluded()?,
            reader,
            devices,
            names: NameRange::default(),
            without,
            is_backward: false,
        })
    }
}

impl Search<'_> {
    /// Begins with the newest records, for a sink that needs the end of its range.
    #[must_use]
    pub fn backward(self, is_backward: bool) -> Self {
        Search { is_backward, ..self }
    }

    /// May skip the devices outside a range.
    #[must_use]
    pub fn among(self, names: NameRange) -> Self {
        Search { names, ..self }
    }

    /// Also finds the events that count in another journal.
    #[must_use]
    pub fn with_excluded(self) -> Self {
        Search { excluded: Excluded::default(), ..self }
    }

    /// Finds the readings of a metric, or with `steps` also aggregates in their place.
    pub fn metric(&self, metric: &str, steps: Option<Steps>, sink: &mut dyn Sink) -> Result<(), ReadError> {
        let Some(steps) = steps.filter(|_| !self.catalog.tiers.rollups.is_empty()) else {
            return Ok(self.readings(metric, sink.range(), self.without, sink)?);
        };
        let fits = |length: i64| steps.length.is_none_or(|step| step.0 % length == 0);
        let divided = |(range, is_even): (Range<i64>, bool)| {
            self.divide(range, is_even && fits(HOUR)).into_iter().map(move |part| (part, is_even))
        };
        let parts = Vec::from_iter(by_evenness(sink.range(), sink.uneven()).into_iter().flat_map(divided));
        let has_minutes = |range: &Range<i64>| {
            self.catalog.tiers.of(Tier::Minutes).any(|rollup| overlaps(rollup.times, range) && fits(rollup.length))
        };
        let long_step = steps.length.map(|step| step.0).filter(|step| *step >= edges::STEP_MIN && !fits(HOUR));
        for ((range, tier, is_whole, is_old), is_even) in parts {
            if let Some(step) = long_step.filter(|_| is_even && !is_old && !has_minutes(&range)) {
                self.with_edges(metric, steps.part, &Edges { range, step }, sink)?;
                continue;
            }
            let mut without = self.without.clone();
            for rollup in self.catalog.tiers.of(tier).filter(|rollup| overlaps(rollup.times, &widened(&range, rollup)))
            {
                let is_exact = is_even && is_whole && fits(rollup.length) && self.is_current(rollup);
                if (is_exact || is_old && rollup.is_only_copy) && self.may_use(rollup) {
                    self.aggregates(rollup, metric, steps.part, is_even, &range, sink)?;
                    rollup.records.iter().for_each(|(first, last)| without.insert(*first, *last));
                }
            }
            self.readings(metric, range, &without, sink)?;
        }
        Ok(())
    }

    /// For a range in which no events are deleted.
    fn with_edges(&self, metric: &str, part: Part, edges: &Edges, sink: &mut dyn Sink) -> Result<(), Fault> {
        let mut rolled = RangeSet::default();
        let mut divided = Divided { edges, sink };
        for rollup in self.catalog.tiers.of(Tier::Hours).filter(|rollup| overlaps(rollup.times, &edges.range)) {
            if self.is_current(rollup) && self.may_use(rollup) {
                self.aggregates(rollup, metric, part, true, &edges.range, &mut divided)?;
                rollup.records.iter().for_each(|(first, last)| rolled.insert(*first, *last));
            }
        }
        let unrolled = RangeSet::from_iter(rolled.gaps(0, u64::MAX - 1));
        self.some_readings(metric, edges.range.clone(), &unrolled, &|times| edges.touch(times), &mut divided)?;
        let without = RangeSet::from_iter(self.without.iter().chain(rolled.iter()));
        self.readings(metric, edges.range.clone(), &without, sink)
    }

    /// Finds the readings of a metric, and in the hours in which events are deleted, what remains of them.
    pub fn samples(&self, metric: &str, purpose: Purpose, sink: &mut dyn Sink) -> Result<(), ReadError> {
        let range = sink.range();
        let after = |latest: i64| hour_of(latest).saturating_add(1).saturating_mul(HOUR);
        let horizon = self.catalog.tiers.horizons.into_iter().flatten().max().map_or(i64::MIN, after);
        let old = range.start..range.end.min(horizon);
        let recent = range.start.max(horizon)..range.end;
        let is_needed = |rollup: &&Rollup| rollup.is_only_copy && overlaps(rollup.times, &old) && self.may_use(rollup);
        let mut rollups = Vec::from_iter(self.catalog.tiers.of(Tier::Hours).filter(is_needed));
        let mut without = self.without.clone();
        rollups.iter().flat_map(|rollup| &rollup.records).for_each(|(first, last)| without.insert(*first, *last));
        // The sink's range shrinks sooner if it gets the nearest samples first.
        if self.is_backward {
            rollups.reverse();
            self.readings(metric, recent.clone(), self.without, sink)?;
        }
        for rollup in rollups {
            self.remains(rollup, metric, purpose, &common(&old, sink), sink)?;
        }
        if !old.is_empty() {
            self.readings(metric, old, &without, sink)?;
        }
        if !self.is_backward {
            self.readings(metric, recent, self.without, sink)?;
        }
        Ok(())
    }

    /// Each hour of a series has its digest, or else its aggregates. These also tell more of a counter's mean.
    fn remains(
        &self,
        rollup: &Rollup,
        metric: &str,
        purpose: Purpose,
        range: &Range<i64>,
        sink: &mut dyn Sink,
    ) -> Result<(), Fault> {
        if !overlaps(rollup.times, range) {
            return Ok(());
        }
        let hours = range.start.saturating_sub(HOUR)..range.end.saturating_add(HOUR);
        let is_wanted = |page: &Extent<'_>| self.may_have(page) && page.overlaps(&hours);
        self.reader.in_rollup(rollup, |columns| {
            let mut found = BTreeMap::<String, BTreeMap<i64, Vec<Sample>>>::new();
            for table in columns.tables(Kind::Digests, Some(metric))? {
                for page in columns.pages(&table, is_wanted)? {
                    let all = digests::read(columns, &page)?;
                    for (device, rows) in columns.devices(&page)?.iter().filter(|(device, _)| self.wants(device)) {
                        let own = found.entry(device.to_owned()).or_default();
                        all[rows]
                            .iter()
                            .for_each(|sample| own.entry(hour_of(sample.time.0)).or_default().push(sample.clone()));
                    }
                }
            }
            for own in found.values_mut().filter(|_| purpose == Purpose::Stays) {
                own.retain(|_, samples| samples.iter().all(|sample| sample.total().is_none()));
            }
            for own in found.values_mut().filter(|_| purpose == Purpose::Amounts) {
                own.retain(|_, samples| samples.iter().all(Sample::is_exact));
            }
            let samples_of = |hour: &Aggregate| match purpose {
                Purpose::Amounts => hour.amounts(),
                Purpose::Stays | Purpose::Steps => hour.samples().into_iter().collect(),
            };
            for table in columns.tables(Kind::Aggregates, Some(metric))? {
                for page in columns.pages(&table, is_wanted)? {
                    let all = rollup::aggregates(columns, &page, rollup.length, None)?;
                    for (device, rows) in columns.devices(&page)?.iter().filter(|(device, _)| self.wants(device)) {
                        // A digest does not tell a repeat from an equal amount.
                        if let Some(own) = found.get_mut(device).filter(|_| purpose == Purpose::Amounts) {
                            for one in all[rows.clone()].iter().filter(|one| one.repeats.count > 0) {
                                own.remove(&hour_of(one.first.0));
                            }
                        }
                        let is_digested = |one: &&Aggregate| {
                            found.get(device).is_some_and(|own| own.contains_key(&hour_of(one.first.0)))
                        };
                        let samples = all[rows].iter().filter(|one| !is_digested(one)).flat_map(samples_of);
                        samples
                            .filter(|sample| range.contains(&sample.time.0))
                            .for_each(|sample| sink.remains(device, sample));
                    }
                }
            }
            for (device, own) in found {
                let samples = own.into_values().flatten().filter(|sample| range.contains(&sample.time.0));
                samples.for_each(|sample| sink.remains(&device, sample));
            }
            Ok(())
        })
    }

    /// Where a range has only aggregates of some events.
    pub fn coarse(&self, range: Range<i64>) -> Vec<Coarse> {
        let (tiers, mut found, mut start) = (&self.catalog.tiers, Vec::new(), range.start);
        for tier in [Tier::Hours, Tier::Minutes] {
            let end = self.horizon(tier).min(range.end);
            for rollup in tiers.of(tier).filter(|rollup| rollup.is_only_copy && self.may_use(rollup)) {
                if overlaps(rollup.times, &(start..end)) {
                    let (first, last) = (rollup.times.0.max(start), rollup.times.1.min(end - 1));
                    found.push((Span(rollup.length), Timestamp(first), Timestamp(last)));
                }
            }
            start = start.max(end);
        }
        found
    }

    /// From this time on, something finer has all that the tier has.
    fn horizon(&self, tier: Tier) -> i64 {
        let length = if tier == Tier::Hours { HOUR } else { MINUTES[1] };
        let after = |latest: i64| latest.div_euclid(length).saturating_add(1).saturating_mul(length);
        self.catalog.tiers.horizons[tier as usize].map_or(i64::MIN, after)
    }

    /// The parts of a range, each with its tier, whether it has only whole aggregates of that, and whether events of
    /// it are deleted.
    fn divide(&self, range: Range<i64>, fits_hours: bool) -> Vec<(Range<i64>, Tier, bool, bool)> {
        let is_border = |time: i64, length| time.rem_euclid(length) <= 1;
        let whole = |length: i64| {
            let round = |time: i64, up: i64| match is_border(time, length) {
                true => time,
                false => (time.div_euclid(length) + up).saturating_mul(length),
            };
            round(range.start, 1)..round(range.end, 0)
        };
        let (only_hours, only_minutes) = (self.horizon(Tier::Hours), self.horizon(Tier::Minutes));
        let inner = whole(if fits_hours { HOUR } else { MINUTES[1] });
        let mut borders = vec![range.start, range.end, only_hours, only_minutes];
        if !inner.is_empty() {
            // Whole hours are right on both sides of a horizon.
            borders.retain(|border| !(fits_hours && inner.contains(border)));
            borders.extend([inner.start, inner.end]);
        }
        borders.retain(|border| (range.start..=range.end).contains(border));
        borders.sort_unstable();
        borders.dedup();
        let part = |pair: &[i64]| {
            let (is_inner, is_old) = (inner.contains(&pair[0]), pair[0] < only_hours.max(only_minutes));
            let tier = if pair[0] < only_hours || fits_hours && is_inner { Tier::Hours } else { Tier::Minutes };
            (pair[0]..pair[1], tier, is_inner, is_old)
        };
        borders.windows(2).map(part).collect()
    }

    /// Whether it has no event that was excluded afterwards, and is not known to be damaged.
    pub(super) fn is_current(&self, rollup: &Rollup) -> bool {
        self.excluded.count(&rollup.records) <= rollup.exclusions
            && !self.reader.caches().damaged_rollups.contains(&rollup.id)
    }

    pub(super) fn may_use(&self, rollup: &Rollup) -> bool {
        self.without.is_empty() || rollup.records.iter().all(|range| self.without.gaps(range.0, range.1) == [*range])
    }

    fn may_have(&self, page: &Extent<'_>) -> bool {
        page.may_have(self.devices) && self.names.overlaps(page.first, page.last)
    }

    pub(super) fn wants(&self, device: &str) -> bool {
        self.names.contains(device)
            && device != BLANK
            && self.devices.is_none_or(|devices| devices.binary_search_by(|known| known.as_str().cmp(device)).is_ok())
    }

    fn aggregates(
        &self,
        rollup: &Rollup,
        metric: &str,
        part: Part,
        is_part_enough: bool,
        range: &Range<i64>,
        sink: &mut dyn Sink,
    ) -> Result<(), Fault> {
        let range = &common(range, sink);
        let wide = widened(range, rollup);
        self.reader.in_rollup(rollup, |columns| {
            for table in columns.tables(Kind::Aggregates, Some(metric))? {
                let is_wanted = |page: &Extent<'_>| self.may_have(page) && page.overlaps(&wide);
                if !table.metric.unit.is_empty() {
                    units::read(columns, metric, &is_wanted, |device, unit, times| {
                        if overlaps(times, range) {
                            sink.unit(device, unit, times);
                        }
                    })?;
                }
                for page in columns.pages(&table, is_wanted)? {
                    let all = rollup::aggregates(columns, &page, rollup.length, is_part_enough.then_some(part))?;
                    for (device, rows) in columns.devices(&page)?.iter().filter(|(device, _)| self.wants(device)) {
                        let own = &all[rows];
                        let own = &own[own.partition_point(|one| one.first.0 < range.start)..];
                        sink.aggregates(device, &own[..own.partition_point(|one| one.first.0 < range.end)]);
                    }
                }
            }
            Ok(())
        })
    }

    fn readings(&self, metric: &str, range: Range<i64>, without: &RangeSet, sink: &mut dyn Sink) -> Result<(), Fault> {
        self.some_readings(metric, range, without, &|_| true, sink)
    }

    /// Skips the segments and pages whose earliest and latest time are not needed.
    fn some_readings(
        &self,
        metric: &str,
        range: Range<i64>,
        without: &RangeSet,
        are_needed: &dyn Fn((i64, i64)) -> bool,
        sink: &mut dyn Sink,
    ) -> Result<(), Fault> {
        let mut blocks = MetricReader::default();
        self.each(&range, without, sink, &|_| true, &mut |found, sink| {
            let range = common(&range, sink);
            let see = &mut |run: &Run<'_>| sink.run(&run.within(&range));
            match found {
                Found::Record(record) => self.block(&mut blocks, &record, metric, see).map_err(damaged(&record)),
                Found::Segment(segment, _) if !are_needed(segment.times) => Ok(()),
                Found::Segment(segment, hidden) => self.reader.in_segment(segment, |columns| {
                    let rows = Rows::of(segment, hidden, columns);
                    let is_wanted = |page: &Extent<'_>| {
                        self.may_have(page) && page.overlaps(&range) && are_needed((page.earliest, page.latest))
                    };
                    rows.runs(&columns.tables(Kind::Readings, Some(metric))?, &is_wanted, &|name| self.wants(name), see)
                }),
            }
        })
    }

    /// Shows `see` the segments and records that may have events of a range, in the order of the journal.
    pub(super) fn each(
        &self,
        range: &Range<i64>,
        without: &RangeSet,
        sink: &mut dyn Sink,
        reads: &dyn Fn(&IndexRow) -> bool,
        see: &mut dyn FnMut(Found<'_>, &mut dyn Sink) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        let (segments, mut places) = (&self.catalog.segments, Vec::new());
        for (first, last) in without.gaps(0, u64::MAX - 1) {
            let some =
                segments[segments.partition_point(|of| of.last < first)..].iter().take_while(|of| of.first <= last);
            places.extend(some.filter(|of| overlaps(of.times, range)).map(|of| (of.first, of.last, Some(of))));
            let open = self.catalog.open.iter().map(|open| (open.0.max(first), open.1.min(last), None));
            places.extend(open.filter(|(first, last, _)| first <= last));
        }
        places.sort_by_key(|(first, ..)| if self.is_backward { !*first } else { *first });
        places.dedup_by_key(|(first, ..)| *first);
        for (first, last, segment) in places {
            match segment {
                None => self.each_unsealed((first, last), range, sink, reads, see)?,
                Some(segment) if overlaps(segment.times, &common(range, sink)) => {
                    see(Found::Segment(segment, &*self.reader.hidden(segment, without, &self.excluded)?), sink)?;
                }
                Some(_) => {}
            }
        }
        Ok(())
    }

    fn each_unsealed(
        &self,
        (first, last): (u64, u64),
        range: &Range<i64>,
        sink: &mut dyn Sink,
        reads: &dyn Fn(&IndexRow) -> bool,
        see: &mut dyn FnMut(Found<'_>, &mut dyn Sink) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        let txn = self.reader.begin()?;
        let index = self.unsealed.get_or_init(|| self.reader.unsealed(&self.catalog));
        let few = self.devices.filter(|devices| devices.len() <= FILTERED_MAX);
        let hashes: Vec<u64> = few.into_iter().flatten().map(|device| device_hash(device)).collect();
        let mut needed = common(range, sink);
        let mut rows = self.reader.unsealed_rows(index.as_deref(), (first, last), needed.clone())?;
        let mut opened = None;
        while let Some(entry) =
            if self.is_backward { rows.next_back() } else { rows.next() }.filter(|_| !needed.is_empty())
        {
            let (key, row) = entry?;
            if !overlaps((row.min_time.0, row.max_time.0), &needed) {
                continue;
            }
            let (journal, blooms) = match &mut opened {
                Some(both) => both,
                none => none.insert((txn.open_table(tables::journal(Class::Raw))?, txn.open_table(BLOOM)?)),
            };
            let mut may_have = few.is_none();
            for hash in &hashes {
                may_have = may_have || may_hold(&row.filter, key, *hash, blooms)?;
            }
            if !may_have || !reads(&row) {
                continue;
            }
            let (value, mut seen) = (journal.get(key)?.ok_or_else(|| crate::reader::missing(Class::Raw, key))?, Ok(()));
            let _ = self.reader.each_record(Class::Raw, key, value.value(), |record| {
                if (first..=last).contains(&record.seq.0) && overlaps((record.min_time.0, record.max_time.0), &needed) {
                    seen = see(Found::Record(record), sink);
                    needed = common(range, sink);
                }
                if seen.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            })?;
            seen?;
        }
        Ok(())
    }

    fn block(
        &self,
        blocks: &mut MetricReader,
        record: &RecordRef<'_>,
        metric: &str,
        see: &mut impl FnMut(&Run<'_>),
    ) -> Result<(), BlockError> {
        let order = record.seq.0;
        if let Some([device]) = self.devices.filter(|_| !self.excluded.events.has(order)) {
            let like = labeled(device, metric, block::unit(record.payload, metric)?, order);
            let mut point = |time: Timestamp, marks, value: Value<'_>| {
                see(&Run { times: &[time.0], values: Values::Any(&[value]), marks: &[marks], ..like });
            };
            return block::read_series(record.payload, device, metric, &mut point).map(drop);
        }
        let Some(readings) = blocks.read(record.payload, metric, true)? else { return Ok(()) };
        let (column, rows) = (&readings.column, 0..readings.times.len());
        let times: Vec<i64> = readings.times.iter().map(|time| time.0).collect();
        let excluded = self.excluded.events.rows_of_metric(order, readings);
        let is_plain = readings.is_plain() && excluded.is_empty();
        let marks: Vec<_> = rows.clone().take_while(|_| !is_plain).map(|row| readings.marks_of(row)).collect();
        let any: Vec<Value<'_>>;
        let values = match &column.values {
            ColumnValues::F64(values) => Values::F64(values),
            ColumnValues::I64(values) => Values::I64(values),
            _ => {
                any = rows.map(|row| column.value(row).unwrap_or(Value::Bool(false))).collect();
                Values::Any(&any)
            }
        };
        let counts = |row: usize| is_plain || column.is_present(row) && !excluded.has(row);
        for (device, mut rows) in readings.devices().zip(readings.runs()).filter(|(device, _)| self.wants(device)) {
            while let Some(start) = rows.find(|row| counts(*row)) {
                rows.start = rows.clone().find(|row| !counts(*row) || times[*row] < times[row - 1]).unwrap_or(rows.end);
                let all =
                    Run { times: &times, values, marks: &marks, ..labeled(device, metric, &readings.unit, order) };
                see(&all.slice(start..rows.start));
            }
        }
        Ok(())
    }
}

/// The rows of a segment that count.
pub(super) struct Rows<'a> {
    pub columns: &'a Columns<'a>,
    pub hidden: &'a RangeSet,
    pub has_equal_times: bool,
    pub order: u64,
}

impl<'a> Rows<'a> {
    pub fn of(segment: &Segment, hidden: &'a RangeSet, columns: &'a Columns<'a>) -> Rows<'a> {
        Rows { columns, hidden, has_equal_times: segment.facts.has_equal_times, order: segment.first }
    }

    /// Shows `see` the readings in the tables of one metric.
    pub fn runs(
        &self,
        tables: &[Table],
        wants_page: &dyn Fn(&Extent<'_>) -> bool,
        wants_device: &dyn Fn(&str) -> bool,
        see: &mut dyn FnMut(&Run<'_>),
    ) -> Result<(), Fault> {
        // Readings of one time with different types or units are brought into their order one by one.
        let (is_mixed, mut mixed) = (self.has_equal_times && tables.len() > 1, Vec::new());
        for table in tables {
            let like = labeled("", &table.metric.name, &table.metric.unit, self.order);
            for page in self.columns.pages(table, wants_page)? {
                let readings = Readings::read(self.columns, &page, table.metric.value_type)?;
                let is_plain = !is_mixed && self.hidden.is_empty();
                let events = if is_plain { Vec::new() } else { self.columns.integers(&page, EVENTS)? };
                if is_mixed {
                    mixed.push((like, readings, events));
                    continue;
                }
                let counts = |row: &usize| is_plain || !self.hidden.contains(events[*row] as u64);
                for (device, mut rows) in readings.devices.iter().filter(|(device, _)| wants_device(device)) {
                    while let Some(start) = rows.find(counts) {
                        rows.start =
                            if is_plain { None } else { rows.clone().find(|row| !counts(row)) }.unwrap_or(rows.end);
                        readings.show(start..rows.start, Run { device, ..like }, see);
                    }
                }
            }
        }
        let mut single = Vec::new();
        for (page, (_, readings, events)) in mixed.iter().enumerate() {
            for (device, rows) in readings.devices.iter().filter(|(device, _)| wants_device(device)) {
                single.extend(rows.map(|row| (events[row] as u64, page, row, device)));
            }
        }
        single.sort_unstable();
        for (_, page, row, device) in single.into_iter().filter(|(event, ..)| !self.hidden.contains(*event)) {
            mixed[page].1.show(row..row + 1, Run { device, ..mixed[page].0 }, see);
        }
        Ok(())
    }
}

/// The parts of a range, each with whether it lies outside the `uneven` ones.
fn by_evenness(range: Range<i64>, uneven: &[Range<i64>]) -> Vec<(Range<i64>, bool)> {
    let mut parts = Vec::new();
    let mut start = range.start;
    for next in uneven.iter().filter(|next| next.start < range.end && range.start < next.end) {
        let inside = next.start.max(start)..next.end.min(range.end);
        parts.push((start..inside.start, true));
        start = inside.end;
        parts.push((inside, false));
    }
    parts.push((start..range.end, true));
    parts.retain(|(part, _)| !part.is_empty());
    parts
}

fn common(range: &Range<i64>, sink: &dyn Sink) -> Range<i64> {
    let needed = sink.range();
    range.start.max(needed.start)..range.end.min(needed.end)
}

/// The times of the events whose aggregates may begin in a range.
fn widened(range: &Range<i64>, rollup: &Rollup) -> Range<i64> {
    range.start..range.end.saturating_add(if range.is_empty() { 0 } else { rollup.length })
}

pub(super) fn damaged(record: &RecordRef<'_>) -> impl Fn(BlockError) -> Fault + use<> {
    let seq = record.seq.0;
    move |error| Fault::corrupt(format!("record {seq} is damaged (MP0402): {error}"))
}
