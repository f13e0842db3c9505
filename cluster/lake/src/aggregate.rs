//! Aggregates a series in steps of time.

use std::{collections::BTreeMap, ops::Range};

use futures_util::{FutureExt, TryStreamExt};
use millpond_core::{
    time::{Span, Timestamp},
    value::Quality,
};

use crate::{
    column::Cells,
    error::{LakeError, Result},
    footer::Footer,
    hours::{self, HOUR_NS, Hour},
    lake::Lake,
    manifest::{File, Manifest},
    partial::Partial,
    points::{read_ahead, read_days},
    series::{DeviceRows, Series, groups_of, times_of},
    shape::{METRICS, QUALITY, quality_text},
};

/// The steps that contain values, in order, each with its start.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Steps {
    pub steps: Vec<(Timestamp, Partial)>,
    /// Whether there are more steps than requested.
    pub more: bool,
}

/// A division of time into steps: one starts every `length` from `origin` on.
#[derive(Clone, Copy)]
struct Grid {
    origin: i64,
    length: u64,
}

impl Grid {
    /// Times are never before the origin.
    fn step_of(self, time: i64) -> u64 {
        time.wrapping_sub(self.origin) as u64 / self.length
    }

    fn start_of(self, step: u64) -> i64 {
        self.origin.wrapping_add(step.wrapping_mul(self.length) as i64)
    }

    /// Whether all rows between these two times are within the query and in the same step.
    fn is_one_step(self, series: &Series, (first, last): (i64, i64)) -> bool {
        series.start.0 <= first && last < series.end.0 && self.step_of(first) == self.step_of(last)
    }

    fn end_of(self, step: u64) -> i128 {
        i128::from(self.origin) + (i128::from(step) + 1) * i128::from(self.length)
    }
}

impl Lake {
    /// Aggregates a series in each step of `step`, starting at its `start`, or as a whole. Returns at most `limit`
    /// steps. Readings with quality `bad` are excluded.
    ///
    /// If all rows of the device in a file are within one step, only the file's footer is read. If all rows of an hour
    /// are, no values of that hour are read.
    ///
    /// # Errors
    /// When the store cannot be read, or something in it is damaged.
    pub async fn aggregate(
        &self,
        manifest: &Manifest,
        series: &Series,
        step: Option<Span>,
        limit: usize,
    ) -> Result<Steps> {
        let length = step.map_or(u64::MAX, |step| step.0.max(1) as u64);
        let grid = Grid { origin: series.start.0, length };
        let days = series.files(manifest);
        let reads = days.iter().map(|files| self.steps_of_day(files, series, grid, limit).boxed());
        let mut found = read_days(reads, length.saturating_mul(limit as u64) < 24 * HOUR_NS as u64);
        let mut all: BTreeMap<u64, Partial> = BTreeMap::new();
        while let Some(steps) = found.try_next().await? {
            for (step, partial) in steps {
                all.entry(step).or_default().merge(&partial);
            }
            // The last step may continue in the next day, so one more step is needed to know that the limit is
            // exceeded.
            if all.len() > limit.saturating_add(1) {
                break;
            }
        }
        let more = all.len() > limit;
        let start = |step: u64| Timestamp(grid.start_of(step));
        Ok(Steps { steps: all.into_iter().take(limit).map(|(step, partial)| (start(step), partial)).collect(), more })
    }

    async fn steps_of_day(
        &self,
        files: &[&File],
        series: &Series,
        grid: Grid,
        limit: usize,
    ) -> Result<BTreeMap<u64, Partial>> {
        let mut found = read_ahead(files.iter().map(|file| self.steps_of_file(file, series, grid, limit).boxed()));
        let mut steps: BTreeMap<u64, Partial> = BTreeMap::new();
        while let Some(of_file) = found.try_next().await? {
            of_file.iter().for_each(|(step, partial)| steps.entry(*step).or_default().merge(partial));
            keep_first(&mut steps, limit);
        }
        Ok(steps)
    }

    async fn steps_of_file(
        &self,
        file: &File,
        series: &Series,
        grid: Grid,
        limit: usize,
    ) -> Result<BTreeMap<u64, Partial>> {
        let mut steps: BTreeMap<u64, Partial> = BTreeMap::new();
        let footer = self.footer(file).await?;
        for (group, whole) in groups_of(&footer, series) {
            // The rows of a device are in order of time, so later groups only add to the last step or come after it.
            if steps.len() > limit.saturating_add(1) && keep_first(&mut steps, limit) {
                break;
            }
            // The sums in the footer include bad readings, so they cannot be used.
            let has_bad = has_bad(&footer, group);
            let is_known = whole && !has_bad;
            if is_known && known(&footer, series, grid, group, &mut steps) {
                continue;
            }
            let rows = self.rows_of_series(file, &footer, group, whole, series).await?;
            let rows = match footer.hours(group).filter(|_| is_known && grid.length >= HOUR_NS as u64) {
                Some(place) => {
                    let hours = self.hours(file, &footer, group, place).await?;
                    known_hours(&footer, series, grid, &hours, rows, &mut steps)
                }
                None => vec![rows],
            };
            for rows in rows {
                let bad = if has_bad { self.bad_rows(file, &footer, group, &rows).await? } else { Vec::new() };
                for found in self.values(file, &footer, group, rows, series, false).await? {
                    count(found, &bad, grid, limit, &mut steps)?;
                }
            }
        }
        steps.retain(|_, partial| !partial.is_empty());
        Ok(steps)
    }

    /// For each of these rows, whether its quality is `bad`.
    async fn bad_rows(&self, file: &File, footer: &Footer, group: usize, rows: &Range<usize>) -> Result<Vec<bool>> {
        let mut chunks = self.chunks(file, footer, group, &[QUALITY], rows).await?;
        let Some(chunk) = chunks.first_mut().filter(|_| !rows.is_empty()) else { return Ok(Vec::new()) };
        let (cells, levels) = chunk.read(rows.len())?;
        let texts =
            cells.as_bytes().ok_or_else(|| LakeError::damaged(&footer.path, "the column `quality` is not text"))?;
        let mut texts = texts.iter().map(|text| is_bad(text.data()));
        Ok(match levels {
            None => texts.collect(),
            Some(levels) => levels.iter().map(|level| *level > 0 && texts.next() == Some(true)).collect(),
        })
    }

    async fn hours(&self, file: &File, footer: &Footer, group: usize, place: Range<u64>) -> Result<Vec<Hour>> {
        let pieces = self.read(file.tier, footer, std::slice::from_ref(&place)).await?;
        let bytes = pieces.first().map_or(&[][..], |(_, bytes)| bytes);
        hours::decode(bytes, footer.rows(group), footer.columns.metrics.len())
            .ok_or_else(|| LakeError::damaged(&footer.path, "the sums of its hours are malformed"))
    }
}

/// Keeps two steps more than the limit, of which only the last may be incomplete. Returns whether there are so many.
fn keep_first(steps: &mut BTreeMap<u64, Partial>, limit: usize) -> bool {
    steps.retain(|_, partial| !partial.is_empty());
    while steps.len() > limit.saturating_add(2) {
        steps.pop_last();
    }
    steps.len() == limit.saturating_add(2)
}

/// Whether a row group has bad readings. `bad` sorts before all other qualities, so the minimum in the statistics shows
/// it.
fn has_bad(footer: &Footer, group: usize) -> bool {
    footer.chunk(group, QUALITY).statistics().and_then(|statistics| statistics.min_bytes_opt()).is_some_and(is_bad)
}

fn is_bad(text: &[u8]) -> bool {
    quality_text(Quality::Bad).is_some_and(|bad| bad.as_bytes() == text)
}

/// Adds the sums in the footer for a row group that has only this device, if it lies within one step. Returns `false`
/// if it does not.
fn known(footer: &Footer, series: &Series, grid: Grid, group: usize, steps: &mut BTreeMap<u64, Partial>) -> bool {
    let (Some((first, last)), Some(Some(sums))) = (times_of(footer, group), footer.sums.0.get(group)) else {
        return false;
    };
    if !grid.is_one_step(series, (first, last)) {
        return false;
    }
    let step = steps.entry(grid.step_of(first)).or_default();
    let columns = footer.columns_of(&series.metric);
    columns.iter().filter_map(|column| sums.get(column - METRICS)).for_each(|partial| step.merge(partial));
    true
}

/// Adds the sums of the hours that lie within one step each. Returns those of `rows` whose values must be read.
fn known_hours(
    footer: &Footer,
    series: &Series,
    grid: Grid,
    hours: &[Hour],
    rows: Range<usize>,
    steps: &mut BTreeMap<u64, Partial>,
) -> Vec<Range<usize>> {
    let columns = footer.columns_of(&series.metric);
    let mut needed: Vec<Range<usize>> = Vec::new();
    for hour in hours {
        if grid.is_one_step(series, hour.times) {
            let step = steps.entry(grid.step_of(hour.times.0)).or_default();
            columns.iter().filter_map(|column| hour.sums.get(column - METRICS)).for_each(|sum| step.merge(sum));
            continue;
        }
        let rows = hour.rows.start.max(rows.start)..hour.rows.end.min(rows.end);
        match needed.last_mut() {
            _ if rows.is_empty() => {}
            Some(before) if before.end == rows.start => before.end = rows.end,
            _ => needed.push(rows),
        }
    }
    needed
}

fn count(
    mut found: DeviceRows,
    bad: &[bool],
    grid: Grid,
    limit: usize,
    steps: &mut BTreeMap<u64, Partial>,
) -> Result<()> {
    let path = found.values.path().to_owned();
    found.values.skip(found.inside.start)?;
    let (cells, levels) = found.values.read(found.inside.len())?;
    let times = &found.times[found.inside.clone()];
    let bad = bad.get(found.inside.clone()).unwrap_or_default();
    let is_there = |at: &usize| levels.is_none_or(|levels| levels[*at] > 0);
    let mut there = (0..times.len()).filter(is_there).map(|at| (times[at], !bad.get(at).copied().unwrap_or_default()));
    let numbers: &mut dyn Iterator<Item = f64> = match cells {
        Cells::F64(values) => &mut values.iter().copied(),
        Cells::I64(values) => &mut values.iter().map(|value| *value as f64),
        Cells::Bool(values) => &mut values.iter().map(|value| f64::from(u8::from(*value))),
        Cells::Bytes(_) => return Ok(()),
        Cells::I32(_) => return Err(LakeError::damaged(&path, "a metric has a type that this program never writes")),
    };
    let Some((mut time, mut counts)) = there.next() else { return Ok(()) };
    let (mut step, mut partial) = (grid.step_of(time), Partial::default());
    let (mut end, mut filled) = (grid.end_of(step), 0);
    for value in numbers {
        if i128::from(time) >= end {
            filled += usize::from(!partial.is_empty());
            if filled > limit.saturating_add(1) {
                break;
            }
            steps.entry(step).or_default().merge(&std::mem::take(&mut partial));
            step = grid.step_of(time);
            end = grid.end_of(step);
        }
        if counts {
            partial.add(time, value);
        }
        let Some(next) = there.next() else { break };
        (time, counts) = next;
    }
    steps.entry(step).or_default().merge(&partial);
    Ok(())
}
