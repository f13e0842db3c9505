//! Builds and reads rollups. One has a table of aggregates for each metric (`columns`), with a row for each *slot* in
//! which a device has numbers. A rollup of hours also has tables of readings with the newest value of each series,
//! and their `digests`. All have the `units` of their numbers.
//!
//! Slot 2n is the instant n × length, and slot 2n + 1 the time between that and the next. So the same aggregates serve
//! steps that include their start, and those of PromQL, which include their end.
//!
//! Columns: slot, count, sum, what it lacks, minimum, maximum, first value, its time, last value, its time. Times count
//! from n × length. A table with repeats also has their count and their sum.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use millpond_core::{
    batch::Metric,
    forgotten::Coverage,
    marks::Marks,
    ranges::RangeSet,
    readings::{Aggregate, Part, Repeats, Run, add_exactly},
    signal::Sample,
    time::Timestamp,
    value::ValueType,
};

use super::{
    Search,
    catalog::Segment,
    columns::{Columns, Extent, Kind, Page, Table, Writer, named},
    digests::{self, Hours},
    newest::by_name,
    numbers::{POWERS, encode_floats, encode_integers},
    readings::{Codes, TIMES, encode_marks, is_number},
    search::Rows,
    stored,
    tiers::Rollup,
    units::{self, Units},
};
use crate::fault::Fault;

pub(super) const HOUR: i64 = 3_600_000_000_000;
/// The lengths of the finer tier.
pub(super) const MINUTES: [i64; 2] = [HOUR / 60, HOUR / 12];
/// An aggregate takes as much space as ten readings. Minutes must stand for this many on average.
const READINGS_MIN: usize = 20;
/// The first column about repeats.
const REPEATS: usize = 10;
/// About so many rows of a metric are combined at once.
const ROWS_AT_ONCE: usize = 1 << 16;

/// What a rollup is made of.
#[derive(Clone, Copy)]
pub(super) enum Source<'a> {
    Segment(&'a Segment),
    Rollup(&'a Rollup),
}

pub(super) struct Input<'a> {
    source: Source<'a>,
    search: &'a Search<'a>,
    columns: Columns<'a>,
    hidden: Arc<RangeSet>,
    /// What it leaves out of a rollup.
    forgotten: Option<Coverage<'a>>,
    readings: BTreeMap<Box<str>, Vec<Table>>,
    aggregates: BTreeMap<Box<str>, Vec<Table>>,
    digests: BTreeMap<Box<str>, Vec<Table>>,
}

/// What is known of a series.
#[derive(Default)]
struct Series {
    aggregates: Vec<Aggregate>,
    newest: Option<Newest>,
    hours: Hours,
}

#[derive(Clone, Copy)]
struct Newest {
    time: i64,
    marks: Marks,
    code: i64,
    /// The type, and the code of the unit.
    form: (u8, i64),
}

impl<'a> Input<'a> {
    pub fn open(search: &'a Search<'a>, source: Source<'a>) -> Result<Input<'a>, Fault> {
        let txn = search.reader.begin()?;
        let (columns, hidden) = match source {
            Source::Segment(of) => {
                (stored::of_segment(&txn, of), search.reader.hidden(of, search.without, &search.excluded)?)
            }
            Source::Rollup(of) => (stored::of_rollup(&txn, of), Arc::default()),
        };
        let opened = columns.and_then(|columns| {
            let (readings, aggregates) = (by_name(&columns, Kind::Readings)?, by_name(&columns, Kind::Aggregates)?);
            let digests = by_name(&columns, Kind::Digests)?;
            Ok(Input { source, search, columns, hidden, forgotten: None, readings, aggregates, digests })
        });
        opened.map_err(|fault| blame(search, source, fault))
    }

    pub fn without(self, forgotten: Coverage<'a>) -> Input<'a> {
        Input { forgotten: Some(forgotten), ..self }
    }

    fn keeps(&self, device: &str, time: i64) -> bool {
        self.forgotten.is_none_or(|all| !all.covers(device, Timestamp(time)))
    }

    /// Whether it leaves out anything of a rollup. `names` are those of the forgotten devices.
    pub fn has_forgotten(&self, names: &[String], length: i64) -> Result<bool, Fault> {
        for (kind, tables) in [(Kind::Aggregates, &self.aggregates), (Kind::Readings, &self.readings)] {
            for table in tables.values().flatten() {
                for page in self.columns.pages(table, |page| page.may_have(Some(names)))? {
                    let devices = self.columns.devices(&page)?;
                    if devices.iter().all(|(device, _)| self.keeps(device, page.times.0)) {
                        continue;
                    }
                    let times = match kind {
                        Kind::Readings => self.columns.integers(&page, TIMES)?,
                        _ => {
                            Vec::from_iter(aggregates(&self.columns, &page, length, None)?.iter().map(|of| of.first.0))
                        }
                    };
                    if devices.iter().any(|(device, mut rows)| rows.any(|row| !self.keeps(device, times[row]))) {
                        return Ok(true);
                    }
                }
            }
        }
        Ok(false)
    }

    fn pages<'t>(&self, tables: impl Iterator<Item = &'t Table>) -> Result<Vec<Page>, Fault> {
        let pages: Result<Vec<_>, _> = tables.map(|table| self.columns.pages(table, |_| true)).collect();
        Ok(pages.map_err(|fault| blame(self.search, self.source, fault))?.into_iter().flatten().collect())
    }

    /// Adds the series of a metric for the devices from `first` on and before `end`.
    fn add_to(
        &self,
        all: &mut BTreeMap<String, Series>,
        codes: &mut Codes,
        units: &mut Units,
        (metric, length): (&str, i64),
        (first, end): (&str, Option<&str>),
    ) -> Result<(), Fault> {
        let wants_page =
            |page: &Extent<'_>| page.last >= first.as_bytes() && end.is_none_or(|end| page.first < end.as_bytes());
        let wants = |device: &str| device >= first && end.is_none_or(|end| device < end);
        let has_equal_times = matches!(self.source, Source::Segment(segment) if segment.facts.has_equal_times);
        let rows = Rows { columns: &self.columns, hidden: &self.hidden, has_equal_times, order: 0 };
        rows.runs(self.readings.get(metric).map_or(&[], Vec::as_slice), &wants_page, &wants, &mut |run| {
            if !self.keeps(run.device, run.times[0]) {
                return;
            }
            let series = all.entry(run.device.to_owned()).or_default();
            if matches!(self.source, Source::Segment(_)) {
                fold(run, length, &mut series.aggregates);
                if length == HOUR {
                    series.hours.add_run(run);
                }
            }
            let (row, time) = (run.times.len() - 1, run.times[run.times.len() - 1]);
            units.add(run.device, run.unit, (run.times[0], time));
            if length == HOUR && series.newest.is_none_or(|newest| newest.time <= time) {
                let form = (run.value(row).value_type() as u8, codes.code(millpond_core::value::Value::Text(run.unit)));
                series.newest = Some(Newest { time, marks: run.marks_of(row), code: codes.code(run.value(row)), form });
            }
        })?;
        let mut samples = BTreeMap::<String, Vec<Sample>>::new();
        for table in self.digests.get(metric).into_iter().flatten() {
            for page in self.columns.pages(table, wants_page)? {
                let found = digests::read(&self.columns, &page)?;
                for (device, rows) in self.columns.devices(&page)?.iter().filter(|(device, _)| wants(device)) {
                    let kept = found[rows].iter().filter(|sample| self.keeps(device, sample.time.0));
                    samples.entry(device.to_owned()).or_default().extend(kept.cloned());
                }
            }
        }
        for table in self.aggregates.get(metric).into_iter().flatten() {
            if !table.metric.unit.is_empty() {
                units::read(&self.columns, metric, &wants_page, |device, unit, times| {
                    if self.keeps(device, times.1) {
                        units.add(device, unit, times);
                    }
                })?;
            }
            for page in self.columns.pages(table, wants_page)? {
                let found = aggregates(&self.columns, &page, length, None)?;
                for (device, rows) in self.columns.devices(&page)?.iter().filter(|(device, _)| wants(device)) {
                    let kept = &found[rows];
                    let kept = &kept[kept.partition_point(|one| !self.keeps(device, one.first.0))..];
                    if kept.is_empty() {
                        continue;
                    }
                    let series = all.entry(device.to_owned()).or_default();
                    series.aggregates.extend_from_slice(kept);
                    if length == HOUR {
                        let digested = samples.get(device).map_or(&[][..], Vec::as_slice);
                        series.hours.discard_others(digested, kept.iter().map(|one| one.first.0));
                    }
                }
            }
        }
        for (device, samples) in samples.into_iter().filter(|(_, samples)| !samples.is_empty()) {
            all.entry(device).or_default().hours.add_samples(samples);
        }
        Ok(())
    }
}

fn blame(search: &Search<'_>, source: Source<'_>, fault: Fault) -> Fault {
    match source {
        Source::Segment(segment) => search.reader.blame(segment.first, fault),
        Source::Rollup(rollup) => search.reader.blame_rollup(rollup, fault),
    }
}

/// The length of the finer tier for these segments; `None` when their series are too slow for one.
pub(super) fn minutes_for(inputs: &[Input<'_>]) -> Result<Option<i64>, Fault> {
    let (mut readings, mut slots) = (0.0, [0.0; 2]);
    for input in inputs {
        for tables in input.readings.values() {
            // Tables of other types, such as whole numbers between decimals, mostly fall into the same slots.
            let each =
                tables.iter().filter(|of| is_number(of.metric.value_type)).map(|of| input.pages([of].into_iter()));
            let rows = |pages: &Vec<Page>| pages.iter().map(|page| page.rows).sum::<usize>();
            for page in each.collect::<Result<Vec<_>, _>>()?.into_iter().max_by_key(rows).unwrap_or_default() {
                readings += page.rows.saturating_sub(page.devices) as f64;
                let covered = page.times.1.abs_diff(page.times.0) as f64 * page.devices as f64;
                for (slots, length) in slots.iter_mut().zip(MINUTES) {
                    *slots += (covered / length as f64).min(page.rows as f64);
                }
            }
        }
    }
    Ok(MINUTES.into_iter().zip(slots).find(|(_, slots)| slots * (READINGS_MIN as f64) < readings).map(|found| found.0))
}

/// `inputs` are in the order of their records.
pub(super) fn build(inputs: &[Input<'_>], length: i64) -> Result<Vec<u8>, Fault> {
    let mut writer = Writer::default();
    let metrics: BTreeSet<_> = inputs.iter().flat_map(|of| of.readings.keys().chain(of.aggregates.keys())).collect();
    for metric in metrics {
        let (mut codes, mut newest) = (Codes::default(), BTreeMap::<_, Vec<_>>::new());
        let mut units = Units::default();
        let mut digested = Vec::new();
        let starts = starts(inputs, metric)?;
        for (at, first) in starts.iter().enumerate() {
            let (mut all, devices) = (BTreeMap::new(), (first.as_str(), starts.get(at + 1).map(String::as_str)));
            for input in inputs {
                let added = input.add_to(&mut all, &mut codes, &mut units, (metric, length), devices);
                added.map_err(|fault| blame(input.search, input.source, fault))?;
            }
            write_aggregates(&mut writer, &mut all, length);
            for (device, series) in all {
                let samples = series.hours.finish();
                if !samples.is_empty() {
                    digested.push((device.clone(), samples));
                }
                if let Some(one) = series.newest {
                    newest.entry(one.form).or_default().push((device, one));
                }
            }
        }
        let unit = if units.is_empty() { "" } else { units::LISTED };
        writer.end_table(Kind::Aggregates, &Metric { unit: unit.into(), ..named(metric) });
        units.write(&mut writer, metric);
        if !digested.is_empty() {
            digests::write(&mut writer, &digested);
            writer.end_table(Kind::Digests, &named(metric));
        }
        for ((value_type, unit), rows) in newest {
            let (value_type, unit) = (ValueType::ALL[usize::from(value_type)], codes.text(unit as usize).into());
            write_newest(&mut writer, &Metric { name: metric.clone(), value_type, unit }, &rows, &codes);
        }
    }
    Ok(writer.finish())
}

/// Divides the devices of a metric into groups that fit into memory. Returns the first of each.
fn starts(inputs: &[Input<'_>], metric: &str) -> Result<Vec<String>, Fault> {
    let mut rows = BTreeMap::<String, usize>::new();
    for input in inputs {
        for page in
            input.pages([&input.readings, &input.aggregates].into_iter().filter_map(|of| of.get(metric)).flatten())?
        {
            *rows.entry(page.first).or_default() += page.rows;
        }
    }
    let (mut starts, mut count) = (vec![String::new()], 0);
    for (device, rows) in rows {
        if count >= ROWS_AT_ONCE {
            starts.push(device);
            count = 0;
        }
        count += rows;
    }
    Ok(starts)
}

fn slot_of(time: i64, length: i64) -> i64 {
    2 * time.div_euclid(length) + i64::from(time.rem_euclid(length) != 0)
}

fn fold(run: &Run<'_>, length: i64, out: &mut Vec<Aggregate>) {
    let mut end = i64::MIN;
    for (row, &time) in run.times.iter().enumerate() {
        let Some(number) = run.number(row) else { continue };
        let is_repeat = run.marks_of(row).is_repeat();
        let one = if is_repeat { Aggregate::of_repeat(time, number) } else { Aggregate::of(time, number) };
        match out.last_mut().filter(|_| time < end) {
            Some(last) => last.merge(&one),
            None => {
                let passed = time.rem_euclid(length);
                end = time.saturating_add(if passed == 0 { 1 } else { length - passed });
                out.push(one);
            }
        }
    }
}

fn write_aggregates(writer: &mut Writer, all: &mut BTreeMap<String, Series>, length: i64) {
    let (mut rows, mut devices) = (Vec::new(), Vec::new());
    for (device, series) in all {
        let mut own = std::mem::take(&mut series.aggregates);
        own.sort_by_key(|one| slot_of(one.first.0, length));
        own.dedup_by(|next, kept| {
            (slot_of(next.first.0, length) == slot_of(kept.first.0, length)).then(|| kept.merge(next)).is_some()
        });
        devices.push((device.as_str(), own.len()));
        rows.extend(own);
    }
    writer.rows(
        &devices,
        0,
        |row| (rows[row].first.0, rows[row].last.0),
        |some| {
            let rows = &rows[some];
            let integers = |of: &dyn Fn(&Aggregate) -> i64| encode_integers(&rows.iter().map(of).collect::<Vec<_>>());
            let floats = |of: fn(&Aggregate) -> f64| encode_floats(&rows.iter().map(of).collect::<Vec<_>>());
            let (sums, lost) = sums(rows);
            let mut columns = vec![
                integers(&|one| slot_of(one.first.0, length)),
                integers(&|one| one.count as i64),
                encode_floats(&sums),
                encode_floats(&lost),
                floats(|one| one.min),
                floats(|one| one.max),
                floats(|one| one.first.1),
                integers(&|one| one.first.0.rem_euclid(length)),
                floats(|one| one.last.1),
                integers(&|one| one.last.0.rem_euclid(length)),
            ];
            if rows.iter().any(|one| one.repeats.count > 0) {
                columns.extend([integers(&|one| one.repeats.count as i64), floats(|one| one.repeats.sum)]);
            }
            columns
        },
    );
}

/// Sums of decimals are almost decimals. With the difference moved to what they lack, both have few digits.
fn sums(rows: &[Aggregate]) -> (Vec<f64>, Vec<f64>) {
    let rounded = |one: &Aggregate, by: f64| {
        let (sum, mut lost) = ((one.sum * by).round() / by + 0.0, one.sum);
        let is_exact = add_exactly(&mut lost, -sum) == 0.0 && add_exactly(&mut lost, one.lost) == 0.0;
        (is_exact && lost.abs() <= 1e-14 * one.count as f64 * one.max.abs().max(one.min.abs())).then_some((sum, lost))
    };
    let decimals = POWERS.iter().find_map(|by| rows.iter().map(|one| rounded(one, *by)).collect());
    decimals.unwrap_or_else(|| rows.iter().map(|one| (one.sum, one.lost)).unzip())
}

fn write_newest(writer: &mut Writer, metric: &Metric, rows: &[(String, Newest)], codes: &Codes) {
    let devices: Vec<_> = rows.iter().map(|(device, _)| (device.as_str(), 1)).collect();
    let bytes = codes.mean_bytes(metric.value_type, rows.iter().map(|(_, one)| one.code));
    writer.rows(
        &devices,
        bytes,
        |row| (rows[row].1.time, rows[row].1.time),
        |some| {
            let rows = rows[some].iter().map(|(_, one)| one);
            let [values, texts] = codes.encode(metric.value_type, rows.clone().map(|one| one.code));
            let times = encode_integers(&rows.clone().map(|one| one.time).collect::<Vec<_>>());
            vec![times, encode_marks(rows.map(|one| one.marks)), Vec::new(), values, texts]
        },
    );
    writer.end_table(Kind::Readings, metric);
}

/// Reads a part of a page's aggregates, or all. Without the first values, their times are the starts of the slots.
pub(super) fn aggregates(
    columns: &Columns<'_>,
    page: &Page,
    length: i64,
    part: Option<Part>,
) -> Result<Vec<Aggregate>, Fault> {
    let slots = columns.integers(page, 0)?;
    let time = |slot: i64, after: i64| (slot >> 1).wrapping_mul(length).wrapping_add(after);
    let start = |slot: i64| (slot >> 1).saturating_mul(length).saturating_add(slot & 1);
    let mut all: Vec<_> =
        slots.iter().map(|slot| Aggregate { first: (start(*slot), 0.0), ..Default::default() }).collect();
    let needs = |this| part.is_none_or(|part| part == this);
    if needs(Part::Count) || needs(Part::Sum) {
        all.iter_mut().zip(columns.integers(page, 1)?).for_each(|(one, count)| one.count = count as u64);
    }
    if needs(Part::Sum) {
        let both = columns.floats(page, 2)?.into_iter().zip(columns.floats(page, 3)?);
        all.iter_mut().zip(both).for_each(|(one, both)| (one.sum, one.lost) = both);
    }
    if (needs(Part::Count) || needs(Part::Sum)) && columns.has(page, REPEATS) {
        let both = columns.integers(page, REPEATS)?.into_iter().zip(columns.floats(page, REPEATS + 1)?);
        all.iter_mut().zip(both).for_each(|(one, (count, sum))| one.repeats = Repeats { count: count as u64, sum });
    }
    if needs(Part::Min) {
        all.iter_mut().zip(columns.floats(page, 4)?).for_each(|(one, min)| one.min = min);
    }
    if needs(Part::Max) {
        all.iter_mut().zip(columns.floats(page, 5)?).for_each(|(one, max)| one.max = max);
    }
    for (end, column) in [(Part::First, 6), (Part::Last, 8)].into_iter().filter(|(end, _)| needs(*end)) {
        let (values, after) = (columns.floats(page, column)?, columns.integers(page, column + 1)?);
        for (row, one) in all.iter_mut().enumerate() {
            *(if end == Part::First { &mut one.first } else { &mut one.last }) =
                (time(slots[row], after[row]), values[row]);
        }
    }
    Ok(all)
}
