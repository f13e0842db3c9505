//! The individual values of a series.

use std::sync::Arc;

use futures_util::{FutureExt, StreamExt, TryStreamExt, future::BoxFuture, stream, stream::BoxStream};
use millpond_core::{
    time::Timestamp,
    value::{Value, ValueType},
};

use crate::{
    error::{LakeError, Result},
    lake::Lake,
    manifest::{File, Manifest},
    series::{DeviceRows, Series, groups_of, times_of},
    shape::METRICS,
};

/// An owned value.
#[derive(Clone, Debug, PartialEq)]
pub enum Cell {
    F64(f64),
    I64(i64),
    Bool(bool),
    Text(Box<str>),
    Bytes(Box<[u8]>),
}

impl Cell {
    pub fn of(value: Value<'_>) -> Cell {
        match value {
            Value::F64(value) => Cell::F64(value),
            Value::I64(value) => Cell::I64(value),
            Value::Bool(value) => Cell::Bool(value),
            Value::Text(text) => Cell::Text(text.into()),
            Value::Bytes(bytes) => Cell::Bytes(bytes.into()),
        }
    }

    pub fn as_value(&self) -> Value<'_> {
        match self {
            Cell::F64(value) => Value::F64(*value),
            Cell::I64(value) => Value::I64(*value),
            Cell::Bool(value) => Value::Bool(*value),
            Cell::Text(text) => Value::Text(text),
            Cell::Bytes(bytes) => Value::Bytes(bytes),
        }
    }
}

/// Sorted by time, and by the device's sequence numbers for equal times.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Points {
    pub points: Vec<(Timestamp, Cell)>,
    /// Whether there are more values than requested.
    pub more: bool,
    /// The page is full. It has all values before this time.
    pub next: Option<Timestamp>,
}

/// The memory of a value without its text, here and in a response.
const POINT_BYTES: usize = 96;
/// Number of values that are decoded at once.
const ROWS_AT_ONCE: usize = 256;

/// The earliest values of some files.
struct Earliest {
    /// With the device's sequence numbers.
    points: Vec<(Timestamp, Option<u64>, Cell)>,
    count_max: usize,
    bytes_max: usize,
    /// Values from this time on were dropped.
    next: Option<Timestamp>,
}

/// Number of days that are read at once, and of files of each day. A day has hundreds until its backlog is merged.
pub(crate) const AHEAD: usize = 8;

/// Returns the results in order. A remote store responds slowly, but handles many requests concurrently.
pub(crate) fn read_ahead<'a, T: Send + 'a>(reads: impl Iterator<Item = BoxFuture<'a, T>>) -> BoxStream<'a, T> {
    stream::iter(reads.collect::<Vec<_>>()).buffered(AHEAD).boxed()
}

/// The same for days. When the first one `may_suffice`, the others are not begun before its result was taken.
pub(crate) fn read_days<'a, T: Send + 'a>(
    mut days: impl Iterator<Item = BoxFuture<'a, T>>,
    may_suffice: bool,
) -> BoxStream<'a, T> {
    let first = read_ahead(days.by_ref().take(usize::from(may_suffice)));
    first.chain(read_ahead(days)).boxed()
}

impl Lake {
    /// The values of a series, at most `limit`.
    ///
    /// # Errors
    /// When the store cannot be read, or something in it is damaged.
    pub async fn points(&self, manifest: &Manifest, series: &Series, limit: usize) -> Result<Points> {
        self.page(manifest, series, limit, usize::MAX).await
    }

    /// The same, but only as many as take about `bytes_max` of memory. Values of the same time stay together.
    ///
    /// # Errors
    /// When the store cannot be read, or something in it is damaged.
    pub async fn page(&self, manifest: &Manifest, series: &Series, limit: usize, bytes_max: usize) -> Result<Points> {
        let none = || Earliest { points: Vec::new(), count_max: limit.saturating_add(1), bytes_max, next: None };
        let days = series.files(manifest);
        let reads = days.iter().map(|files| self.points_of_day(files, series, none()).boxed());
        let (mut found, mut all) = (read_days(reads, bytes_max < usize::MAX), none());
        while all.next.is_none()
            && let Some(day) = found.try_next().await?
        {
            all.add(day);
        }
        let more = all.points.len() > limit;
        let points = all.points.into_iter().take(limit).map(|(time, _, cell)| (time, cell)).collect();
        Ok(Points { points, more, next: all.next.filter(|_| !more) })
    }

    async fn points_of_day(&self, files: &[&File], series: &Series, mut all: Earliest) -> Result<Earliest> {
        let reads = files.iter().map(|file| self.points_of_file(file, series, files.len() > 1, all.empty()).boxed());
        let mut each = read_ahead(reads);
        while let Some(of_file) = each.try_next().await? {
            all.add(of_file);
        }
        Ok(all)
    }

    /// `wants_seqs` says whether to read the device's sequence numbers.
    async fn points_of_file(
        &self,
        file: &File,
        series: &Series,
        wants_seqs: bool,
        mut all: Earliest,
    ) -> Result<Earliest> {
        let footer = self.footer(file).await?;
        for (group, whole) in groups_of(&footer, series) {
            let end = all.next.unwrap_or(series.end);
            if times_of(&footer, group).is_some_and(|(first, last)| first >= end.0 || last < series.start.0) {
                continue;
            }
            let series = &Series { end, ..series.clone() };
            let rows = self.rows_of_series(file, &footer, group, whole, series).await?;
            for found in self.values(file, &footer, group, rows, series, wants_seqs).await? {
                let value_type = footer.columns.metrics[found.column - METRICS].value_type;
                all.add(gather(found, value_type, all.empty())?);
            }
        }
        Ok(all)
    }
}

impl Earliest {
    /// Another with the same limits.
    fn empty(&self) -> Earliest {
        Earliest { points: Vec::new(), next: None, ..*self }
    }

    /// Whether no value of a later time is needed after so many.
    fn is_full(&self, count: usize, bytes: usize) -> bool {
        count >= self.count_max || bytes >= self.bytes_max
    }

    fn add(&mut self, mut more: Earliest) {
        self.next = self.next.into_iter().chain(more.next).min();
        let is_later = self.points.last().zip(more.points.first()).is_none_or(|(last, first)| last.0 < first.0);
        self.points.append(&mut more.points);
        if !is_later {
            self.points.sort_by_key(|(time, seq, _)| (*time, *seq));
        }
        let (mut kept, mut bytes) = (0, 0);
        for (time, _, cell) in self.points.iter().take_while(|(time, ..)| self.next.is_none_or(|next| *time < next)) {
            if kept > 0 && self.is_full(kept, bytes) && self.points[kept - 1].0 != *time {
                break;
            }
            (kept, bytes) = (kept + 1, bytes + bytes_of(cell));
        }
        self.next = self.next.into_iter().chain(self.points.get(kept).map(|(time, ..)| *time)).min();
        self.points.truncate(kept);
    }
}

fn bytes_of(cell: &Cell) -> usize {
    match cell {
        Cell::Text(text) => POINT_BYTES + text.len(),
        Cell::Bytes(bytes) => POINT_BYTES + 2 * bytes.len(),
        Cell::F64(_) | Cell::I64(_) | Cell::Bool(_) => POINT_BYTES,
    }
}

/// Adds the first values of a column, which are in order of time, to none.
fn gather(mut found: DeviceRows, value_type: ValueType, mut first: Earliest) -> Result<Earliest> {
    let path: Arc<str> = found.values.path().into();
    found.values.skip(found.inside.start)?;
    let mut bytes = 0;
    for start in found.inside.clone().step_by(ROWS_AT_ONCE) {
        let rows = start..found.inside.end.min(start + ROWS_AT_ONCE);
        let (cells, levels) = found.values.read(rows.len())?;
        let present = rows.filter(|row| levels.is_none_or(|levels| levels[row - start] != 0));
        for (number, row) in present.enumerate() {
            let time = Timestamp(found.times[row]);
            if first.is_full(first.points.len(), bytes) && first.points.last().is_some_and(|last| last.0 != time) {
                return Ok(Earliest { next: Some(time), ..first });
            }
            let value = cells.value(number, value_type);
            let cell = Cell::of(value.ok_or_else(|| LakeError::damaged(&path, "a value has the wrong type"))?);
            bytes += bytes_of(&cell);
            first.points.push((time, found.seqs.get(row).copied().flatten(), cell));
        }
    }
    Ok(first)
}
