//! Aggregates readings by series and step.

use std::{ops::Range, sync::Arc};

use millpond_core::{
    correction::revised,
    ids::device_hash,
    map::FixedMap,
    readings::{Aggregate, Run, Values},
};

use crate::{
    Aggregation, ApiError, Query, QueryAggregate,
    budget::Gauge,
    rows::{CELL_BYTES, Cell, ROW_BYTES, Row, Rows},
    series::{Classes, too_many},
    step_length, steps_max,
};

/// The memory of a device, with its name.
const DEVICE_BYTES: usize = 96;

pub(crate) struct Steps {
    pub range: Range<i64>,
    aggregate: QueryAggregate,
    skips_repeats: bool,
    grid: Grid,
    classes: Classes,
    is_single: bool,
    /// A first or last value is chosen among those of several devices.
    ranks_devices: bool,
    series_max: usize,
    values_max: usize,
    steps_max: usize,
    rows: Vec<Row>,
    values: usize,
    row_of_series: FixedMap<String, usize>,
    /// In the order in which they were met, which is mostly that of the next segment or block too.
    devices: Vec<(Arc<str>, Option<usize>)>,
    device_numbers: FixedMap<Arc<str>, usize>,
    last_device: usize,
    /// The steps of the present run.
    cells: Vec<Cell>,
    gauge: Gauge,
}

/// Finds the steps of times, mostly without a division.
#[derive(Clone)]
struct Grid {
    /// `None` when the range is one step.
    length: Option<i64>,
    delay: i64,
    /// The step of the last time: its times, and its number.
    times: Range<i64>,
    number: i64,
}

impl Grid {
    #[inline(always)]
    fn step_of(&mut self, time: i64) -> i64 {
        if let Some(length) = self.length.filter(|_| !self.times.contains(&time)) {
            let next = self.times.end..self.times.end.saturating_add(length);
            if next.contains(&time) {
                (self.times, self.number) = (next, self.number + 1);
            } else {
                self.jump(time, length);
            }
        }
        self.number
    }

    fn jump(&mut self, time: i64, length: i64) {
        self.number = time.saturating_sub(self.delay).div_euclid(length);
        let start = |number: i64| number.saturating_mul(length).saturating_add(self.delay);
        self.times = start(self.number)..start(self.number.saturating_add(1));
    }
}

/// How many cells a full row gains. It doubles, but not beyond the `last` step of the range.
fn room_for(known: usize, more: &[Cell], last: i64) -> usize {
    let steps_left = more.first().map_or(0, |first| last.saturating_sub(first.step).saturating_add(1));
    let steps_left = usize::try_from(steps_left).unwrap_or(usize::MAX);
    (known + 2 * more.len()).min(steps_left).max(more.len())
}

impl Steps {
    pub fn new(query: &Query, aggregation: Aggregation) -> Steps {
        let Aggregation { aggregate, step, counts_repeats, .. } = aggregation;
        let sought = query.sought();
        let (length, range) = (step_length(query), query.start.0..query.end.0);
        // Without steps, the whole range has the number of the step in which it begins.
        let (delay, number) = (aggregation.delay(), range.start.div_euclid(length));
        let mut grid = Grid { length: step.map(|_| length), delay, times: range.clone(), number };
        if step.is_some() {
            grid.jump(range.start, length);
        }
        let classes = Classes::of_query(query);
        Steps {
            range,
            aggregate,
            skips_repeats: matches!(aggregate, QueryAggregate::Count | QueryAggregate::Sum) && !counts_repeats,
            grid,
            ranks_devices: query.is_ordered() && sought.is_some() && !classes.is_by_device(),
            classes,
            is_single: sought.is_none(),
            series_max: sought.map_or(1, |sought| sought.series_max),
            values_max: sought.map_or(usize::MAX, |sought| sought.values_max),
            // One more step than the response has shows that there are others.
            steps_max: if sought.is_some() { query.limit } else { steps_max(query) }.saturating_add(1),
            rows: Vec::new(),
            values: 0,
            row_of_series: FixedMap::default(),
            devices: Vec::new(),
            device_numbers: FixedMap::default(),
            last_device: 0,
            cells: Vec::new(),
            gauge: query.meter.gauge(),
        }
    }

    pub fn wants(&self, device: &str) -> bool {
        self.classes.of(device).is_some()
    }

    pub fn is_one_step(&self, first: i64, last: i64) -> bool {
        let mut grid = self.grid.clone();
        self.range.start <= first && last < self.range.end && grid.step_of(first) == grid.step_of(last)
    }

    #[inline]
    pub fn add(&mut self, run: &Run<'_>) -> Result<(), ApiError> {
        let run = run.within(&self.range);
        if run.times.is_empty() {
            return Ok(());
        }
        let Some(row) = self.row(run.device)? else { return Ok(()) };
        if !run.unit.is_empty() {
            self.rows[row].add_unit(run.unit, (run.times[0], run.times[run.times.len() - 1]));
        }
        match run.values {
            Values::F64(values) if run.marks.is_empty() => self.fold(&run, values.iter().copied()),
            Values::I64(values) if run.marks.is_empty() => self.fold(&run, values.iter().map(|value| *value as f64)),
            _ => {
                self.note_redated(row, &run);
                self.fold_marked(&run);
            }
        }
        self.store(row, run.device)
    }

    fn note_redated(&mut self, row: usize, run: &Run<'_>) {
        let mut grid = self.grid.clone();
        for (time, _) in run.times.iter().zip(run.marks).filter(|(_, marks)| marks.is_redated()) {
            self.rows[row].redated.note(grid.step_of(*time), (*time, *time));
        }
    }

    fn fold_marked(&mut self, run: &Run<'_>) {
        let aggregate = self.aggregate;
        let skips_repeats = self.skips_repeats;
        let cell = |at: usize| {
            let time = run.times[at];
            let number = run.number(at)?;
            match skips_repeats && run.marks_of(at).is_repeat() {
                // The step stays in the result, because the value is known.
                true => Some((time, Cell::default())),
                false => Some((time, Cell::of(aggregate, time, number, run.order))),
            }
        };
        self.combine(aggregate, (0..run.times.len()).filter_map(cell));
    }

    #[inline(always)]
    fn fold(&mut self, run: &Run<'_>, numbers: impl Iterator<Item = f64>) {
        let readings = run.times.iter().copied().zip(numbers).filter(|(_, number)| !number.is_nan());
        // The commonest aggregate gets a loop without branches for the others.
        match self.aggregate {
            QueryAggregate::Sum | QueryAggregate::Mean => {
                let sum = QueryAggregate::Sum;
                self.combine(sum, readings.map(|(time, number)| (time, Cell::of(sum, time, number, 0))));
            }
            other => {
                self.combine(other, readings.map(|(time, number)| (time, Cell::of(other, time, number, run.order))))
            }
        }
    }

    pub fn add_aggregates(&mut self, device: &str, some: &[Aggregate]) -> Result<(), ApiError> {
        let (aggregate, range) = (self.aggregate, self.range.clone());
        let mut within = some.iter().filter(|one| range.contains(&one.first.0)).peekable();
        if within.peek().is_none() {
            return Ok(());
        }
        let Some(row) = self.row(device)? else { return Ok(()) };
        let skips_repeats = self.skips_repeats;
        self.combine(aggregate, within.map(|one| (one.first.0, Cell::of_aggregate(aggregate, one, skips_repeats))));
        self.store(row, device)
    }

    pub fn add_unit(&mut self, device: &str, unit: &str, (first, last): (i64, i64)) -> Result<(), ApiError> {
        let times = (first.max(self.range.start), last.min(self.range.end.saturating_sub(1)));
        if times.0 <= times.1
            && !unit.is_empty()
            && let Some(row) = self.row(device)?
        {
            self.rows[row].add_unit(unit, times);
        }
        Ok(())
    }

    /// An aggregate of these times is left out, because a correction cuts it.
    pub fn omit(&mut self, device: &str, times: (i64, i64)) -> Result<(), ApiError> {
        if self.range.contains(&times.0)
            && let Some(row) = self.row(device)?
        {
            self.rows[row].omit(Some(times));
        }
        Ok(())
    }

    /// Joins cells of ascending times by step.
    #[inline(always)]
    fn combine(&mut self, aggregate: QueryAggregate, mut cells: impl Iterator<Item = (i64, Cell)>) {
        let Some((time, first)) = cells.next() else { return };
        let mut grid = self.grid.clone();
        let mut open = Cell { step: grid.step_of(time), ..first };
        for (time, cell) in cells {
            if time < grid.times.end {
                open.merge(aggregate, cell);
            } else {
                self.cells.push(open);
                open = Cell { step: grid.step_of(time), ..cell };
            }
        }
        self.cells.push(open);
        self.grid = grid;
    }

    fn store(&mut self, row: usize, device: &str) -> Result<(), ApiError> {
        if self.ranks_devices {
            let hash = device_hash(device);
            self.cells.iter_mut().for_each(|cell| cell.rank(hash));
        }
        let row = &mut self.rows[row];
        self.values -= row.cells.len();
        if row.cells.capacity() < row.cells.len() + self.cells.len() {
            let last = self.grid.clone().step_of(self.range.end.saturating_sub(1));
            row.cells.reserve_exact(room_for(row.cells.len(), &self.cells, last));
        }
        row.merge(self.aggregate, &self.cells, self.steps_max);
        self.values += row.cells.len();
        self.cells.clear();
        if let (true, Some(cut), Some(length)) = (self.is_single, row.cut, self.grid.length) {
            self.range.end = self.range.end.min(cut.saturating_mul(length).saturating_add(self.grid.delay));
        }
        if self.values > self.values_max {
            let why = "the query would return too many values: use a longer step, a shorter range or fewer devices";
            return Err(ApiError::Invalid(why.into()));
        }
        let cells = self.values * if self.is_single { crate::STEP_BYTES } else { CELL_BYTES };
        Ok(self.gauge.reach(self.rows.len() * ROW_BYTES + self.devices.len() * DEVICE_BYTES + cells)?)
    }

    #[inline]
    fn row(&mut self, device: &str) -> Result<Option<usize>, ApiError> {
        if self.classes.is_all && !self.rows.is_empty() {
            return Ok((!revised::is_reserved(device)).then_some(0));
        }
        let next = Some(self.last_device + 1).filter(|next| self.devices.get(*next).is_some_and(|of| *of.0 == *device));
        self.last_device = match next.or_else(|| self.device_numbers.get(device).copied()) {
            Some(known) => known,
            None => self.meet(device)?,
        };
        Ok(self.devices[self.last_device].1)
    }

    fn meet(&mut self, device: &str) -> Result<usize, ApiError> {
        let row = self.classes.of(device).map(|series| {
            self.row_of_series.get(series).copied().unwrap_or_else(|| {
                if !self.classes.is_by_device() {
                    self.row_of_series.insert(series.to_owned(), self.rows.len());
                }
                self.rows.push(Row { name: series.to_owned(), ..Row::default() });
                self.rows.len() - 1
            })
        });
        let name = Arc::<str>::from(device);
        self.device_numbers.insert(name.clone(), self.devices.len());
        self.devices.push((name, row));
        if self.rows.len() > self.series_max { Err(too_many(self.series_max)) } else { Ok(self.devices.len() - 1) }
    }

    pub fn finish(self) -> Rows {
        Rows::of(self.aggregate, self.rows)
    }
}

#[cfg(test)]
mod tests {
    use millpond_core::{marks::Marks, time::Timestamp};

    use super::*;

    /// Of 500, which is repeated twice, and then 200.
    fn figures(aggregate: QueryAggregate, counts_repeats: bool) -> [f64; 2] {
        let times = [1, 2, 3, 4];
        let values = [500.0, 500.0, 500.0, 200.0];
        let marks = [Marks::NONE, Marks::NONE.repeated(), Marks::NONE.repeated(), Marks::NONE];
        let query = Query { end: Timestamp(10), limit: 1, ..Query::default() };
        let how = Aggregation { counts_repeats, ..Aggregation::of(aggregate, None) };
        let mut of_readings = Steps::new(&query, how);
        let values = Values::F64(&values);
        of_readings
            .add(&Run { device: "", metric: "", unit: "", times: &times, values, marks: &marks, order: 0 })
            .unwrap();
        let mut rolled_up = Aggregate::of(1, 500.0);
        for more in [Aggregate::of_repeat(2, 500.0), Aggregate::of_repeat(3, 500.0), Aggregate::of(4, 200.0)] {
            rolled_up.merge(&more);
        }
        let mut of_rollup = Steps::new(&query, how);
        of_rollup.add_aggregates("", &[rolled_up]).unwrap();
        [of_readings, of_rollup].map(|steps| steps.finish().cells()[0].value(aggregate))
    }

    #[test]
    fn counts_and_sums_skip_repeats_and_means_have_them() {
        assert_eq!(figures(QueryAggregate::Count, false), [2.0; 2]);
        assert_eq!(figures(QueryAggregate::Sum, false), [700.0; 2]);
        assert_eq!(figures(QueryAggregate::Mean, false), [425.0; 2]);
        assert_eq!(figures(QueryAggregate::Sum, true), [1700.0; 2]);
    }
}
