//! Aggregated values by series and step, as nodes exchange and merge them.

use std::collections::BTreeMap;

use millpond_core::{
    map::FixedMap,
    readings::{Aggregate, add_exactly},
    record::Blob,
    signal::{Doubt, Doubts, Reason},
    time::Timestamp,
};
use serde::{Deserialize, Serialize, Serializer};

use crate::{
    ApiError, Query, QueryAggregate, notes,
    series::{Series, too_many},
    step_length, steps_max,
    warnings::Warnings,
};

/// The memory of a series without its steps, and that of a step with spare capacity.
pub(crate) const ROW_BYTES: usize = 160;
pub(crate) const CELL_BYTES: usize = 40;
/// So many units of a series are remembered.
const UNITS_MAX: usize = 4;
/// The bits of a first or last value's order that rank its device. With them the order is never NaN.
const RANK: u64 = 0xbfff_ff00_0000_0000;

/// A query for one device has one row, without a name.
#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "SentRows")]
pub struct Rows {
    pub(crate) aggregate: QueryAggregate,
    rows: Vec<Row>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Row {
    pub name: String,
    /// By step.
    pub cells: Vec<Cell>,
    /// Steps from this one on were omitted, because there are more than the limit.
    pub cut: Option<i64>,
    pub units: Vec<UnitUse>,
    /// The first and the last time of aggregates that are left out, because a correction cuts them.
    pub omitted: Option<(i64, i64)>,
    pub redated: notes::Redated,
}

/// The first and the last time at which values had a unit.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct UnitUse {
    name: String,
    first: i64,
    last: i64,
}

/// The part of an [`Aggregate`] that a query needs of one step.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Cell {
    /// Counted from the epoch.
    pub step: i64,
    /// The time of a first or last value; otherwise the number of values.
    pub count_or_time: i64,
    pub value: f64,
    /// What a sum lost by rounding. For a first or last value, its bits are the [rank](Cell::rank) of its device and
    /// the order within the journal.
    pub rest: f64,
}

impl Cell {
    #[inline(always)]
    pub fn of(aggregate: QueryAggregate, time: i64, value: f64, order: u64) -> Cell {
        match aggregate {
            QueryAggregate::First | QueryAggregate::Last => {
                Cell { step: 0, count_or_time: time, value, rest: f64::from_bits(order) }
            }
            _ => Cell { step: 0, count_or_time: 1, value, rest: 0.0 },
        }
    }

    #[inline(always)]
    pub fn of_aggregate(aggregate: QueryAggregate, of: &Aggregate, skips_repeats: bool) -> Cell {
        let ((count_or_time, value), rest) = match aggregate {
            _ if skips_repeats => ((of.count as i64, of.sum), of.lost),
            QueryAggregate::Count | QueryAggregate::Sum | QueryAggregate::Mean => {
                ((of.count_with_repeats() as i64, of.sum), of.lost + of.repeats.sum)
            }
            QueryAggregate::Min => ((1, of.min), 0.0),
            QueryAggregate::Max => ((1, of.max), 0.0),
            QueryAggregate::First => (of.first, 0.0),
            QueryAggregate::Last => (of.last, 0.0),
        };
        Cell { step: 0, count_or_time, value, rest }
    }

    /// Orders values of equal time by a hash of their devices. Segments and the archive are sorted by device, so they do
    /// not show which device was first.
    pub fn rank(&mut self, device_hash: u64) {
        self.rest = f64::from_bits(device_hash & RANK | self.rest.to_bits() & !RANK);
    }

    /// Adds later values of the same step.
    #[inline(always)]
    pub fn merge(&mut self, aggregate: QueryAggregate, more: Cell) {
        match aggregate {
            QueryAggregate::Count => {}
            QueryAggregate::Sum | QueryAggregate::Mean => {
                self.rest += more.rest + add_exactly(&mut self.value, more.value)
            }
            QueryAggregate::Min => self.value = self.value.min(more.value),
            QueryAggregate::Max => self.value = self.value.max(more.value),
            QueryAggregate::First | QueryAggregate::Last => {
                let is_earlier = (more.count_or_time, more.rest.to_bits()) < (self.count_or_time, self.rest.to_bits());
                if is_earlier == (aggregate == QueryAggregate::First) {
                    *self = Cell { step: self.step, ..more };
                }
                return;
            }
        }
        self.count_or_time = self.count_or_time.wrapping_add(more.count_or_time);
    }

    #[inline]
    pub fn value(&self, aggregate: QueryAggregate) -> f64 {
        // The rounding error of an infinite sum is NaN.
        let sum = || if self.value.is_finite() { self.value + self.rest } else { self.value };
        match aggregate {
            QueryAggregate::Count => self.count_or_time as f64,
            QueryAggregate::Sum => sum(),
            QueryAggregate::Mean => sum() / self.count_or_time as f64,
            // Of 0 and -0, either can be the extreme.
            QueryAggregate::Min | QueryAggregate::Max => self.value + 0.0,
            QueryAggregate::First | QueryAggregate::Last => self.value,
        }
    }
}

impl Row {
    pub fn add_unit(&mut self, name: &str, (first, last): (i64, i64)) {
        let has_room = self.units.len() < UNITS_MAX;
        match self.units.iter_mut().find(|known| known.name == name) {
            Some(known) => {
                known.first = known.first.min(first);
                known.last = known.last.max(last);
            }
            None if has_room => self.units.push(UnitUse { name: name.to_owned(), first, last }),
            None => {}
        }
    }

    pub fn omit(&mut self, times: Option<(i64, i64)>) {
        self.omitted = notes::covering(self.omitted, times);
    }

    /// The time in which its units change, if it has several.
    fn mixed_units(&self) -> Option<Doubt> {
        self.units.get(1)?;
        let first_end = Timestamp(self.units.iter().map(|unit| unit.last).min()?);
        let last_start = Timestamp(self.units.iter().map(|unit| unit.first).max()?);
        Some(Doubt::new(Reason::Unit, first_end.min(last_start), first_end.max(last_start), None))
    }

    /// Adds cells of ascending steps, and keeps the first `steps_max`. Most continue the row.
    #[inline]
    pub fn merge(&mut self, aggregate: QueryAggregate, more: &[Cell], steps_max: usize) {
        let (known, mut rest) = (self.cells.len(), more);
        let mut at = match (self.cells.last(), more.first()) {
            (Some(last), Some(first)) if last.step > first.step => {
                self.cells.partition_point(|cell| cell.step < first.step)
            }
            _ => known.saturating_sub(1),
        };
        let mut unsorted_from = None;
        while let Some((cell, others)) = rest.split_first().filter(|_| at < known) {
            match self.cells[at].step.cmp(&cell.step) {
                std::cmp::Ordering::Less => {
                    at += 1;
                    continue;
                }
                std::cmp::Ordering::Equal => self.cells[at].merge(aggregate, *cell),
                std::cmp::Ordering::Greater => {
                    unsorted_from.get_or_insert(at);
                    self.cells.push(*cell);
                }
            }
            rest = others;
        }
        self.cells.extend_from_slice(rest);
        if let Some(from) = unsorted_from {
            self.cells[from..].sort_by_key(|cell| cell.step);
        }
        self.cut_at(self.cells.get(steps_max).map(|cell| cell.step));
    }

    fn join(&mut self, aggregate: QueryAggregate, more: &Row) {
        self.merge(aggregate, &more.cells, usize::MAX);
        self.redated.add(&more.redated);
        self.cut_at(more.cut);
        self.omit(more.omitted);
        more.units.iter().for_each(|unit| self.add_unit(&unit.name, (unit.first, unit.last)));
    }

    #[inline]
    fn cut_at(&mut self, step: Option<i64>) {
        self.cut = self.cut.into_iter().chain(step).min();
        if let Some(cut) = self.cut {
            self.cells.truncate(self.cells.partition_point(|cell| cell.step < cut));
            self.redated.cut_at(cut);
        }
    }
}

impl Rows {
    pub(crate) fn of(aggregate: QueryAggregate, mut rows: Vec<Row>) -> Rows {
        if matches!(aggregate, QueryAggregate::First | QueryAggregate::Last) {
            // Between journals, the order of merging decides.
            rows.iter_mut()
                .flat_map(|row| &mut row.cells)
                .for_each(|cell| cell.rest = f64::from_bits(cell.rest.to_bits() & RANK));
        }
        Rows { aggregate, rows }
    }

    pub fn bytes(&self) -> usize {
        self.rows.iter().map(|row| ROW_BYTES + row.cells.len() * CELL_BYTES).sum()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rows.iter().all(|row| row.cells.is_empty())
    }

    /// Removes and returns the rows with some names.
    pub(crate) fn split_off(&mut self, is_taken: impl Fn(&str) -> bool) -> Rows {
        Rows::of(self.aggregate, self.rows.extract_if(.., |row| is_taken(&row.name)).collect())
    }

    /// Merges the rows of each group, and drops those without one.
    pub(crate) fn regrouped<'a>(self, group_of: impl Fn(&str) -> Option<&'a String>) -> Rows {
        let mut groups = BTreeMap::<&String, Row>::new();
        for row in &self.rows {
            let Some(name) = group_of(&row.name) else { continue };
            groups
                .entry(name)
                .or_insert_with(|| Row { name: name.clone(), ..Row::default() })
                .join(self.aggregate, row);
        }
        Rows::of(self.aggregate, groups.into_values().collect())
    }

    pub fn merge(&mut self, more: Rows) {
        let places: FixedMap<&str, usize> = self.rows.iter().enumerate().map(|(at, row)| (&*row.name, at)).collect();
        let places: Vec<_> = more.rows.iter().map(|row| places.get(&*row.name).copied()).collect();
        for (row, place) in more.rows.into_iter().zip(places) {
            match place {
                None => self.rows.push(row),
                Some(at) => self.rows[at].join(self.aggregate, &row),
            }
        }
    }

    /// Names the series that have several units, redated readings, or lack aggregates.
    pub fn warnings(&self, query: &Query) -> Warnings {
        let mut warnings = Warnings::default();
        for row in &self.rows {
            let of_units = row.mixed_units().filter(|_| self.aggregate != QueryAggregate::Count);
            let omitted = |(first, last)| Doubt::new(Reason::Correction, Timestamp(first), Timestamp(last), None);
            let series = if query.sought().is_some() { &row.name } else { query.device() };
            let last_shown = row.cells.iter().take(steps_max(query)).next_back();
            warnings.add_redated(series, query.metric(), last_shown.and_then(|last| row.redated.within(..=last.step)));
            for doubt in of_units.into_iter().chain(row.omitted.map(omitted)) {
                warnings.add_doubts(series, query.metric(), &Doubts::of(doubt));
            }
        }
        warnings
    }

    /// The steps of a single device.
    pub(crate) fn cells(&self) -> &[Cell] {
        self.rows.first().map_or(&[], |row| &row.cells)
    }

    /// The result, by name.
    ///
    /// # Errors
    /// When there are more series than the limit.
    pub fn answer(mut self, query: &Query, series_max: usize) -> Result<Vec<Series>, ApiError> {
        if self.rows.len() > series_max {
            return Err(too_many(series_max));
        }
        self.rows.retain(|row| !row.cells.is_empty());
        self.rows.sort_by(|a, b| a.name.cmp(&b.name));
        let length = step_length(query);
        let point = |cell: Cell| (cell.step.saturating_mul(length).max(query.start.0), cell.value(self.aggregate));
        let series = |mut row: Row| {
            let truncated = row.cut.is_some() || row.cells.len() > query.limit;
            row.cells.truncate(query.limit);
            // The points take the memory of the cells, and give back the rest.
            let mut points = Vec::from_iter(row.cells.into_iter().map(point));
            points.shrink_to_fit();
            Series { points, name: row.name, site: None, truncated }
        };
        Ok(self.rows.into_iter().map(series).collect())
    }
}

#[derive(Serialize, Deserialize)]
struct SentRows {
    aggregate: QueryAggregate,
    rows: Vec<SentRow>,
}

#[derive(Serialize, Deserialize)]
struct SentRow {
    name: String,
    /// Always empty. Version 0.5 needs the field.
    cells: Vec<()>,
    /// For each cell: two bytes with the lengths of its four [`words`], and these without their high zeros.
    packed: Blob,
    cut: Option<i64>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    units: Vec<UnitUse>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    omitted: Option<(i64, i64)>,
    #[serde(default, skip_serializing_if = "notes::Redated::is_empty")]
    redated: notes::Redated,
}

/// Numbers that are mostly small, or have few digits.
fn words(cell: &Cell, before: &Cell) -> [u64; 4] {
    let [value, rest] = [cell.value, cell.rest].map(|number| number.to_bits().swap_bytes());
    [
        cell.step.wrapping_sub(before.step).wrapping_sub(1) as u64,
        (cell.count_or_time ^ before.count_or_time) as u64,
        value,
        rest,
    ]
}

fn pack(cells: &[Cell]) -> Blob {
    let (mut out, mut end, mut before) = (vec![0; cells.len() * 34], 0, Cell::default());
    for cell in cells {
        let (start, mut lengths) = (end, 0);
        end += 2;
        for (at, word) in words(cell, &before).into_iter().enumerate() {
            let length = 8 - word.leading_zeros() as usize / 8;
            out[end..end + 8].copy_from_slice(&word.to_le_bytes());
            (end, lengths) = (end + length, lengths | (length as u16) << (4 * at));
        }
        out[start..start + 2].copy_from_slice(&lengths.to_le_bytes());
        before = *cell;
    }
    Blob(out[..end].to_vec())
}

fn unpack(Blob(mut bytes): Blob) -> Option<Vec<Cell>> {
    let (end, mut at, mut cell) = (bytes.len(), 0, Cell::default());
    let mut cells = Vec::with_capacity(end / 10);
    bytes.extend([0; 8]);
    while at < end {
        let (lengths, mut words) = (u16::from_le_bytes(*bytes[at..].first_chunk()?), [0; 4]);
        at += 2;
        for (number, word) in words.iter_mut().enumerate() {
            let length = u32::from(lengths >> (4 * number) & 15);
            let mask = u64::MAX.checked_shr(64u32.checked_sub(8 * length)?).unwrap_or(0);
            *word = u64::from_le_bytes(*bytes.get(at..)?.first_chunk()?) & mask;
            at += length as usize;
        }
        let [value, rest] = [words[2], words[3]].map(|word| f64::from_bits(word.swap_bytes()));
        let step = cell.step.wrapping_add(words[0] as i64).wrapping_add(1);
        cell = Cell { step, count_or_time: cell.count_or_time ^ words[1] as i64, value, rest };
        cells.push(cell);
    }
    (at == end).then_some(cells)
}

impl Serialize for Rows {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let sent = |row: &Row| SentRow {
            name: row.name.clone(),
            cells: Vec::new(),
            packed: pack(&row.cells),
            cut: row.cut,
            units: row.units.clone(),
            omitted: row.omitted,
            redated: row.redated.clone(),
        };
        SentRows { aggregate: self.aggregate, rows: self.rows.iter().map(sent).collect() }.serialize(serializer)
    }
}

impl TryFrom<SentRows> for Rows {
    type Error = &'static str;

    fn try_from(sent: SentRows) -> Result<Rows, &'static str> {
        let row = |SentRow { name, packed, cut, units, omitted, redated, .. }| {
            let cells = unpack(packed)?;
            cells.is_sorted_by(|a, b| a.step < b.step).then_some(Row { name, cells, cut, units, omitted, redated })
        };
        let rows =
            sent.rows.into_iter().map(row).collect::<Option<_>>().ok_or("the steps of a series are malformed")?;
        Ok(Rows::of(sent.aggregate, rows))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const SUM: QueryAggregate = QueryAggregate::Sum;

    fn cell(step: i64, value: f64) -> Cell {
        Cell { step, ..Cell::of(SUM, 0, value, 0) }
    }

    #[test]
    fn late_values_are_put_in_order_and_the_first_steps_are_kept() {
        let mut row = Row::default();
        for steps in [&[5, 7][..], &[3, 5, 9], &[1], &[8]] {
            row.merge(SUM, &steps.iter().map(|step| cell(*step, 1.0)).collect::<Vec<_>>(), 3);
        }
        let steps: Vec<_> = row.cells.iter().map(|cell| (cell.step, cell.value)).collect();
        assert_eq!((steps, row.cut), (vec![(1, 1.0), (3, 1.0), (5, 2.0)], Some(7)));
    }

    #[test]
    fn a_sum_does_not_depend_on_the_order_of_its_values() {
        let sum = |values: &[f64]| {
            let mut sum = cell(0, 0.0);
            values.iter().for_each(|value| sum.merge(SUM, cell(0, *value)));
            sum.value(SUM)
        };
        assert_eq!((sum(&[1e16, 1.0, -1e16]), sum(&[1e16, -1e16, 1.0])), (1.0, 1.0));
        assert_eq!(sum(&[f64::INFINITY, 1.0]), f64::INFINITY);
    }

    proptest! {
        #[test]
        fn cells_survive_packing(fields: Vec<(i64, i64, f64, f64)>, noise: Vec<u8>) {
            let cells: Vec<_> =
                fields.iter().map(|&(step, count_or_time, value, rest)| Cell { step, count_or_time, value, rest }).collect();
            prop_assert_eq!(format!("{:?}", unpack(pack(&cells))), format!("{:?}", Some(cells)));
            prop_assert!(unpack(Blob(noise.clone())).is_none_or(|cells| cells.len() <= noise.len() / 2));
        }
    }
}
