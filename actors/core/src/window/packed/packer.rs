//! Encodes panes in columns.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use super::{
    AGGREGATES, BOUNDS, INCREASE, MAX, MEAN, MERGED, MIN, NUMBERS, OPEN, Packed, QUANTILES, RATE, SHARE, SQUARES,
    STDDEV, SUM, TOTALS, VALUE, means::Totals,
};
use crate::{
    batch::{Batch, Column, ColumnValues, Metric, Shape},
    block,
    limits::{
        BLOCK_NAME_BYTES_MAX, CELLS_PER_BATCH_MAX, METRIC_NAME_BYTES_MAX, WINDOW_METRICS_MAX, WINDOW_QUANTILES_MAX,
    },
    record::{self, Blob},
    time::Timestamp,
    value::ValueType,
    window::{
        Aggregate, Basis, Complete, Pane, PaneMetric, PartMetric, WindowSpec,
        exact::variance,
        slots::Slot,
        squares::Squares,
        stats::{Stats, unsigned_zero},
    },
};

/// Maximum number of panes in a record, far fewer than rows in a block.
const PANES_MAX: usize = 4096;
const ROWS_MAX: usize = 32 << 10;
/// With fewer rows, the columns for totals take more space than they save.
const TOTALS_ROWS_MIN: usize = 32;
const KEY_BYTES_MAX: usize = 1024;
const _: () = assert!(PANES_MAX * KEY_BYTES_MAX <= BLOCK_NAME_BYTES_MAX);
const _: () = assert!((ROWS_MAX + WINDOW_METRICS_MAX) * METRIC_NAME_BYTES_MAX <= BLOCK_NAME_BYTES_MAX);
const _: () = assert!((ROWS_MAX + WINDOW_METRICS_MAX) * (QUANTILES + WINDOW_QUANTILES_MAX + 10) <= CELLS_PER_BATCH_MAX);

/// Collects the panes of a record. Its memory is reused for the next record.
#[derive(Debug, Default)]
pub struct Packer {
    /// The definition of the panes that name none.
    pub definition: u32,
    window: String,
    basis: Basis,
    quantiles: Vec<f64>,
    alone: Option<u8>,
    keys: Vec<(Arc<str>, u32)>,
    starts: Vec<Timestamp>,
    lengths: Vec<i64>,
    revisions: Vec<i64>,
    states: Vec<i64>,
    versions: BTreeMap<i64, Vec<u64>>,
    metrics: Vec<Rows>,
    /// Number of rows of all metrics.
    rows: usize,
}

/// Maximum number of metric names that a packer remembers between records.
const NAMES_KEPT_MAX: usize = 256;

/// The rows of one metric.
#[derive(Debug, Default)]
struct Rows {
    name: Arc<str>,
    panes: Vec<i64>,
    counts: Vec<i64>,
    skipped: Vec<i64>,
    numbers: Vec<Numbers>,
    /// Of partial aggregates. Later rows have none.
    squares: Vec<Option<[i64; 4]>>,
    rest: BTreeMap<u32, Stats>,
}

/// A column with gaps.
#[derive(Debug, Default)]
struct Numbers {
    values: Vec<f64>,
    present: Vec<bool>,
}

impl Numbers {
    #[inline]
    fn set(&mut self, row: usize, value: f64) {
        if self.values.len() != row {
            self.pad(row);
        }
        self.values.push(value);
        self.present.push(true);
    }

    fn set_all(&mut self, from: usize, values: impl Iterator<Item = f64>) {
        self.pad(from);
        self.values.extend(values);
        self.present.resize(self.values.len(), true);
    }

    fn pad(&mut self, rows: usize) {
        self.values.resize(rows, 0.0);
        self.present.resize(rows, false);
    }
}

impl Packer {
    /// Number of panes.
    pub fn len(&self) -> usize {
        self.starts.len()
    }

    pub fn is_empty(&self) -> bool {
        self.starts.is_empty()
    }

    /// Whether the record is full.
    pub fn is_full(&self) -> bool {
        self.len() >= PANES_MAX || self.rows >= ROWS_MAX
    }

    /// From the first start to the last end.
    pub fn times(&self) -> (Timestamp, Timestamp) {
        let ends = self.starts.iter().zip(&self.lengths).map(|(start, length)| Timestamp(start.0 + length));
        (self.starts.iter().min().copied().unwrap_or_default(), ends.max().unwrap_or_default())
    }

    /// Adds a pane. Returns `false`, and adds nothing, when columns cannot represent it completely.
    #[must_use]
    pub fn add(&mut self, pane: &Pane) -> bool {
        if !self.takes(pane) {
            return false;
        }
        let flag = |is_set: bool, flag: i64| if is_set { flag } else { 0 };
        let state = flag(pane.open, OPEN) | flag(pane.merged, MERGED) | flag(pane.share.is_some(), SHARE);
        let last = self.keys.last().filter(|(key, _)| **key == *pane.key);
        let key = last.map_or_else(|| pane.key.as_str().into(), |(key, _)| key.clone());
        if !pane.version.is_empty() {
            self.versions.insert(self.len() as i64, pane.version.clone());
        }
        self.begin(&key, pane.start, pane.end, pane.revision, state);
        let share = pane.share.as_deref().unwrap_or_default();
        let mut next = 0;
        for (at, metric) in pane.metrics.iter().enumerate() {
            let position = self.metric(&mut next, &metric.name, || metric.name.as_str().into());
            let (pane, rows) = (self.len() as i64 - 1, &mut self.metrics[position]);
            rows.begin(pane, metric.count, metric.skipped);
            rows.take(metric, share.get(at).map(|part| &part.stats));
            self.rows += 1;
        }
        true
    }

    /// How many windows with this number of metrics still fit.
    pub fn room(&self, metrics: usize) -> usize {
        (PANES_MAX - self.len().min(PANES_MAX)).min((ROWS_MAX - self.rows.min(ROWS_MAX)) / metrics.max(1))
    }

    /// Adds windows, of which there must be at most [`room`](Self::room). Returns `false`, and adds nothing, when the
    /// record contains panes of another window.
    #[must_use]
    pub fn add_windows(&mut self, spec: &WindowSpec, shares: bool, windows: &Complete, rows: Range<usize>) -> bool {
        if self.is_empty() {
            (self.window, self.quantiles) = (spec.name.clone(), spec.quantiles.clone());
            self.basis = Basis::default();
        } else if self.window != spec.name || !self.basis.is_default() || !same(&self.quantiles, &spec.quantiles) {
            return false;
        }
        let first = self.len() as i64;
        windows.prefetch(rows.clone());
        for row in &windows.rows()[rows.clone()] {
            self.begin(&row.key, row.start, row.end, 0, if shares { SHARE } else { 0 });
        }
        let asked = flags_of(&spec.aggregates);
        let has_alone = self.quantiles.is_empty() && *self.alone.get_or_insert(asked) == asked;
        let mut next = 0;
        for (metric, name) in windows.names().iter().enumerate() {
            let at = self.metric(&mut next, name, || name.clone());
            let target = &mut self.metrics[at];
            let before = target.panes.len();
            if windows.is_plain() {
                target.take_slots(first, windows.column(metric, rows.clone()), &spec.aggregates, has_alone, shares);
            } else {
                for (pane, row) in (first..).zip(rows.clone()) {
                    let stats = windows.stats(row, metric);
                    if !stats.is_empty() {
                        target.begin(pane, stats.count, stats.skipped);
                        target.take(&stats.report("", spec), shares.then_some(&stats));
                    }
                }
            }
            self.rows += target.panes.len() - before;
        }
        true
    }

    /// Returns the payload of the record, and empties the packer.
    pub fn finish(&mut self) -> Vec<u8> {
        let panes = self.len();
        let take = |values: &mut Vec<i64>| ColumnValues::I64(std::mem::replace(values, Vec::with_capacity(panes)));
        let columns = [
            column("no", ColumnValues::I64((0..panes as i64).collect()), None),
            column("length", take(&mut self.lengths), None),
            column("revision", take(&mut self.revisions), None),
            column("state", take(&mut self.states), None),
        ];
        let heads = batch_of(&self.keys, std::mem::take(&mut self.starts), columns.into());
        let (metrics, rest) = self.finish_metrics(panes);
        let packed = Packed {
            window: std::mem::take(&mut self.window),
            quantiles: std::mem::take(&mut self.quantiles),
            alone: self.alone.take().unwrap_or_default(),
            panes: blob(&heads),
            metrics: blob(&metrics),
            rest,
            versions: std::mem::take(&mut self.versions),
            basis: self.defined(self.basis),
        };
        self.keys.clear();
        self.rows = 0;
        self.metrics.iter_mut().for_each(Rows::clear);
        self.metrics.truncate(NAMES_KEPT_MAX);
        record::encode(&packed)
    }

    /// The metrics sorted by name, and the data that does not fit into columns.
    fn finish_metrics(&mut self, panes: usize) -> (Batch, BTreeMap<u32, Stats>) {
        let mut sorted: Vec<&mut Rows> = self.metrics.iter_mut().filter(|metric| !metric.panes.is_empty()).collect();
        sorted.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        let mut columns = Vec::new();
        let mut add = |name: &str, is_wanted: bool, of: fn(&Rows) -> &Vec<i64>| {
            if is_wanted {
                let values = sorted.iter().map(|metric| &of(metric)[..]).collect::<Vec<_>>().concat();
                columns.push(column(name, ColumnValues::I64(values), None));
            }
        };
        // Each metric occurs in a pane only once.
        add("pane", sorted.iter().any(|metric| metric.panes.len() < panes), |metric| &metric.panes);
        add("count", sorted.iter().any(|metric| metric.counts.iter().any(|count| *count != 1)), |metric| {
            &metric.counts
        });
        add("skipped", sorted.iter().any(|metric| metric.skipped.iter().any(|count| *count != 0)), |metric| {
            &metric.skipped
        });
        if self.rows >= TOTALS_ROWS_MIN && sorted.iter().any(|metric| metric.has(MEAN)) {
            let mut totals = Totals::default();
            for metric in &mut sorted {
                let rows = metric.panes.len();
                metric.column(MEAN).pad(rows);
                let Numbers { values, present } = &mut metric.numbers[MEAN];
                totals.take(values, present, &metric.counts);
            }
            for (name, values) in TOTALS.into_iter().zip(totals.columns).filter(|_| totals.present.contains(&true)) {
                columns.push(column(name, ColumnValues::I64(values), Some(totals.present.clone())));
            }
        }
        let numbers = sorted.iter().map(|metric| metric.numbers.len()).max().unwrap_or_default();
        for at in 0..numbers {
            if !sorted.iter().any(|metric| metric.has(at)) {
                continue;
            }
            let (mut values, mut present) = (Vec::with_capacity(self.rows), Vec::with_capacity(self.rows));
            for metric in &mut sorted {
                let rows = metric.panes.len();
                let numbers = metric.column(at);
                numbers.pad(rows);
                values.extend_from_slice(&numbers.values);
                present.extend_from_slice(&numbers.present);
            }
            let name = NUMBERS.get(at).map_or_else(|| format!("q{}", at - QUANTILES), |name| (*name).to_owned());
            columns.push(column(&name, ColumnValues::F64(values), Some(present)));
        }
        columns.extend(columns_of_squares(&mut sorted));
        let (mut rest, mut start) = (BTreeMap::new(), 0);
        let mut keys = Vec::with_capacity(sorted.len());
        for metric in sorted {
            rest.extend(std::mem::take(&mut metric.rest).into_iter().map(|(row, stats)| (start + row, stats)));
            start += metric.panes.len() as u32;
            keys.push((metric.name.clone(), metric.panes.len() as u32));
        }
        (batch_of(&keys, vec![Timestamp::default(); self.rows], columns), rest)
    }

    /// The basis with which a pane is stored.
    pub fn defined(&self, basis: Basis) -> Basis {
        if basis.definition == 0 { Basis { definition: self.definition, ..basis } } else { basis }
    }

    /// Whether columns can represent the pane completely, together with the previous ones.
    fn takes(&mut self, pane: &Pane) -> bool {
        let share = pane.share.as_deref();
        let is_beside = share.is_none_or(|share| is_beside(share, &pane.metrics))
            && pane.metrics.is_sorted_by(|a, b| a.name < b.name);
        let has_room = !self.is_full() && pane.metrics.len() <= WINDOW_METRICS_MAX;
        let has_room = has_room && (1..=KEY_BYTES_MAX).contains(&pane.key.len());
        if !has_room || pane.of.is_some() || !is_beside || pane.end.0.checked_sub(pane.start.0).is_none() {
            return false;
        }
        if self.is_empty() {
            self.window = pane.window.clone();
            self.basis = pane.basis;
            self.quantiles.clear();
        }
        let first = pane.metrics.iter().find(|metric| !metric.quantiles.is_empty());
        let quantiles: Vec<f64> = first.into_iter().flat_map(|metric| &metric.quantiles).map(|(q, _)| *q).collect();
        if self.quantiles.is_empty() && quantiles.len() <= WINDOW_QUANTILES_MAX {
            self.quantiles = quantiles;
        }
        self.window == pane.window
            && self.basis == pane.basis
            && pane.metrics.iter().all(|metric| {
                let of_record = || metric.quantiles.iter().map(|(q, _)| q.to_bits()).eq(bits(&self.quantiles));
                let is_plain = metric.integers.is_empty() && (1..=METRIC_NAME_BYTES_MAX).contains(&metric.name.len());
                // Columns have no aggregates without a count, as repeats alone have them.
                let is_plain = is_plain && (metric.count > 0 || !metric.has_aggregates());
                is_plain && metric.doubts.is_empty() && (metric.quantiles.is_empty() || of_record())
            })
    }

    fn begin(&mut self, key: &Arc<str>, start: Timestamp, end: Timestamp, revision: u32, state: i64) {
        match self.keys.last_mut() {
            Some((last, panes)) if Arc::ptr_eq(last, key) || *last == *key => *panes += 1,
            _ => self.keys.push((key.clone(), 1)),
        }
        self.starts.push(start);
        self.lengths.push(end.0 - start.0);
        self.revisions.push(i64::from(revision));
        self.states.push(state);
    }

    /// The position of a metric. Panes mostly have the same metrics in the same order, so number `next` is tried first.
    fn metric(&mut self, next: &mut usize, name: &str, own_name: impl FnOnce() -> Arc<str>) -> usize {
        let mut at = *next;
        if !self.metrics.get(at).is_some_and(|metric| std::ptr::eq(&*metric.name, name) || *metric.name == *name) {
            let known = self.metrics.iter().position(|metric| *metric.name == *name);
            at = known.unwrap_or(self.metrics.len());
            if at == self.metrics.len() {
                self.metrics.push(Rows { name: own_name(), ..Rows::default() });
            }
        }
        *next = at + 1;
        at
    }
}

impl Rows {
    /// Adds a row.
    fn begin(&mut self, pane: i64, count: u64, skipped: u64) {
        self.panes.push(pane);
        self.counts.push(count as i64);
        self.skipped.push(skipped as i64);
    }

    /// Adds a row for each slot with values, column by column, with the same numbers as [`take`](Self::take). `first` is
    /// the pane of the first slot.
    fn take_slots<'a>(
        &mut self,
        first: i64,
        slots: impl Iterator<Item = (&'a Slot, Option<&'a Squares>)>,
        aggregates: &[Aggregate],
        has_alone: bool,
        shares: bool,
    ) {
        let mut row = self.panes.len();
        let mut used = Vec::with_capacity(slots.size_hint().0);
        used.extend((first..).zip(slots).filter(|(_, (slot, _))| slot.count > 0));
        self.panes.extend(used.iter().map(|(pane, _)| *pane));
        self.counts.extend(used.iter().map(|(_, (slot, _))| slot.count as i64));
        self.skipped.resize(self.panes.len(), 0);
        if shares && aggregates.contains(&Aggregate::Stddev) {
            self.squares.resize(row, None);
            self.squares.extend(used.iter().map(|(_, (_, squares))| squares.map(|squares| squares.to_integers())));
        }
        // Columns with many gaps are larger and slower than aggregates of one value.
        let has_alone = has_alone && used.iter().filter(|(_, (slot, _))| slot.count > 1).count() <= used.len() / 16;
        let is_alone = |(_, (slot, _)): &(i64, (&Slot, _))| has_alone && has_one_value(slot);
        for alike in used.chunk_by(|a, b| is_alone(a) == is_alone(b)) {
            let slots = alike.iter().map(|(_, slot)| *slot);
            if is_alone(&alike[0]) {
                self.column(VALUE).set_all(row, slots.map(|(slot, _)| slot.min));
            } else {
                self.set_aggregates(row, slots, aggregates, shares);
            }
            row += alike.len();
        }
    }

    /// Sets the numbers of the rows from `row` on.
    fn set_aggregates<'a>(
        &mut self,
        row: usize,
        all: impl Iterator<Item = (&'a Slot, Option<&'a Squares>)> + Clone,
        aggregates: &[Aggregate],
        shares: bool,
    ) {
        let slots = || all.clone().map(|(slot, _)| slot);
        let mean = |slot: &Slot| slot.sum().0 / slot.count as f64;
        for aggregate in aggregates {
            match aggregate {
                Aggregate::Sum => self.column(SUM).set_all(row, slots().map(|slot| unsigned_zero(slot.sum().0))),
                Aggregate::Min => self.column(MIN).set_all(row, slots().map(|slot| unsigned_zero(slot.min))),
                Aggregate::Max => self.column(MAX).set_all(row, slots().map(|slot| unsigned_zero(slot.max))),
                Aggregate::Mean => self.column(MEAN).set_all(row, slots().map(mean).map(unsigned_zero)),
                Aggregate::Stddev => {
                    for (row, (slot, squares)) in (row..).zip(all.clone()) {
                        if let Some(variance) = squares.and_then(|of| variance(slot.count, slot.sum(), of.pair())) {
                            self.column(STDDEV).set(row, variance.sqrt());
                        }
                    }
                }
                // These need more than a slot.
                Aggregate::Count | Aggregate::First | Aggregate::Last | Aggregate::Increase | Aggregate::Rate => {}
            }
        }
        for bound in (0..4).filter(|_| shares) {
            let of = |slot: &Slot| [slot.sum().0, slot.sum().1, slot.min, slot.max][bound];
            self.column(BOUNDS + bound).set_all(row, slots().map(of));
        }
    }

    /// Sets a number in the last row.
    fn set(&mut self, column: usize, value: f64) {
        let row = self.panes.len() - 1;
        self.column(column).set(row, value);
    }

    fn has(&self, column: usize) -> bool {
        self.numbers.get(column).is_some_and(|numbers| numbers.present.contains(&true))
    }

    fn column(&mut self, column: usize) -> &mut Numbers {
        if self.numbers.len() <= column {
            self.numbers.resize_with(column + 1, Numbers::default);
        }
        &mut self.numbers[column]
    }

    fn take(&mut self, metric: &PaneMetric, share: Option<&Stats>) {
        let PaneMetric { sum, min, max, mean, stddev, first, last, increase, rate, .. } = *metric;
        let aggregates = (AGGREGATES..).zip([sum, min, max, mean, stddev, first, last]);
        for (at, value) in aggregates.chain([(INCREASE, increase), (RATE, rate)]) {
            if let Some(value) = value {
                self.set(at, value);
            }
        }
        (QUANTILES..).zip(&metric.quantiles).for_each(|(at, (_, value))| self.set(at, *value));
        let Some(stats) = share else { return };
        match (stats.sum.plain(), &stats.extra, &stats.large) {
            (Some((high, low)), None, None) => {
                (BOUNDS..).zip([high, low, stats.min, stats.max]).for_each(|(at, value)| self.set(at, value));
            }
            _ => {
                self.rest.insert(self.panes.len() as u32 - 1, stats.clone());
            }
        }
    }

    fn clear(&mut self) {
        self.panes.clear();
        self.counts.clear();
        self.skipped.clear();
        self.squares.clear();
        for Numbers { values, present } in &mut self.numbers {
            values.clear();
            present.clear();
        }
    }
}

fn columns_of_squares(metrics: &mut [&mut Rows]) -> Vec<(Metric, Column)> {
    if metrics.iter().all(|metric| metric.squares.is_empty()) {
        return Vec::new();
    }
    metrics.iter_mut().for_each(|metric| metric.squares.resize(metric.panes.len(), None));
    let all = metrics.iter().map(|metric| &metric.squares[..]).collect::<Vec<_>>().concat();
    let present: Vec<bool> = all.iter().map(Option::is_some).collect();
    let words = |at: usize| ColumnValues::I64(all.iter().map(|words| words.map_or(0, |words| words[at])).collect());
    SQUARES.iter().enumerate().map(|(at, name)| column(name, words(at), Some(present.clone()))).collect()
}

fn column(name: &str, values: ColumnValues, present: Option<Vec<bool>>) -> (Metric, Column) {
    let value_type = match values {
        ColumnValues::I64(_) => ValueType::I64,
        _ => ValueType::F64,
    };
    let present = present.filter(|present| !present.iter().fold(true, |all, one| all & one));
    (Metric { name: name.into(), value_type, unit: "".into() }, Column { values, present })
}

fn batch_of(keys: &[(Arc<str>, u32)], times: Vec<Timestamp>, columns: Vec<(Metric, Column)>) -> Batch {
    let (metrics, columns) = columns.into_iter().unzip();
    let mut batch = Batch::empty(Arc::new(Shape::new(metrics)));
    keys.iter().for_each(|(key, rows)| batch.push_run(key, *rows));
    (batch.times, batch.columns) = (times, columns);
    batch
}

fn blob(batch: &Batch) -> Blob {
    Blob(block::encoded(batch).expect("the limits of a record are within those of a block"))
}

fn bits(numbers: &[f64]) -> impl Iterator<Item = u64> {
    numbers.iter().map(|number| number.to_bits())
}

fn same(a: &[f64], b: &[f64]) -> bool {
    bits(a).eq(bits(b))
}

/// Whether the partial aggregates have the same metrics as the results.
fn is_beside(share: &[PartMetric], metrics: &[PaneMetric]) -> bool {
    let is_same = |(part, metric): (&PartMetric, &PaneMetric)| {
        *part.name == *metric.name && part.stats.count == metric.count && part.stats.skipped == metric.skipped
    };
    share.len() == metrics.len() && !share.is_empty() && share.iter().zip(metrics).all(is_same)
}

/// Whether all aggregates are the slot's only value. Only some of them keep the sign of −0.
fn has_one_value(slot: &Slot) -> bool {
    slot.count == 1 && slot.min.to_bits() != (-0f64).to_bits()
}

/// One flag for each aggregate, in the order of the columns.
fn flags_of(aggregates: &[Aggregate]) -> u8 {
    aggregates.iter().fold(0, |flags, aggregate| {
        flags
            | match aggregate {
                Aggregate::Count | Aggregate::Stddev | Aggregate::Increase | Aggregate::Rate => 0,
                Aggregate::Sum => 1,
                Aggregate::Min => 2,
                Aggregate::Max => 4,
                Aggregate::Mean => 8,
                Aggregate::First => 32,
                Aggregate::Last => 64,
            }
    })
}
