//! Decodes the fetched rows of a row group, and passes them to the collectors.

use std::{borrow::Cow, ops::Range};

use millpond_core::{
    marks::Marks,
    readings::{Aggregate, Event, Run, Values},
    time::Timestamp,
    value::{Value, ValueType},
};
use millpond_query::{ApiError, QueryAggregate};

use super::{
    Search,
    fetch::{Fetched, Part},
};
use crate::{
    column::{Cells, ChunkReader},
    error::{LakeError, Result},
    group::{read_marks, read_numbers, read_records, read_sources, read_times},
    shape::{RECORD, SEQ, SOURCE, TIME},
};

/// Number of values that are decoded at once, and the least number of rows.
const VALUES: usize = 4096;
const ROWS_MIN: usize = 256;
/// Parquet numbers the row groups of a file with so many bits.
const GROUP_BITS: u32 = 16;

/// The readers of a row group by column. Each is opened when it is needed.
struct Readers<'a> {
    fetched: &'a Fetched<'a>,
    open: Vec<Option<ChunkReader>>,
}

/// Consecutive rows of a device that are decoded together.
struct Batch<'a> {
    device: &'a str,
    first_row: usize,
    times: &'a [i64],
    /// Empty when none has any.
    marks: Vec<Marks>,
    routes: Vec<Route>,
}

/// Consecutive rows of a batch that go to one collector, or to none because they are of another site.
struct Route {
    rows: Range<usize>,
    collector: Option<usize>,
    order: u64,
}

impl Fetched<'_> {
    pub fn feed(&self, search: &mut Search<'_>) -> Result<(), ApiError> {
        self.sums.iter().try_for_each(|(part, sum)| self.feed_sum(search, part, sum))?;
        let columns = self.group.footer.meta.row_group(self.group.number).num_columns();
        let mut readers = Readers { fetched: self, open: (0..columns).map(|_| None).collect() };
        for part in &self.parts {
            let times = readers.times(&part.rows)?;
            let length = ROWS_MIN.max(VALUES / self.metrics.len().max(1));
            for rows in search.in_turn(batches(&times, &search.range, length)) {
                let (first_row, times) = (part.rows.start + rows.start, &times[rows]);
                let last = times[times.len() - 1];
                let mut metrics = self.metrics.clone();
                metrics.retain(|column| search.needs_metric(self.group.metric(*column), last));
                if (metrics.is_empty() && !search.is_of_events()) || !search.reaches((times[0], last)) {
                    continue;
                }
                let marks = readers.marks(first_row, times.len())?;
                let mut routes = readers.routes(search, part, first_row, times.len())?;
                if search.is_reversed() {
                    // A record can continue in the next row group, which the collector has got first.
                    routes
                        .iter_mut()
                        .for_each(|route| route.order = route.order << GROUP_BITS | self.group.number as u64);
                }
                let batch = Batch { device: &part.device, first_row, times, marks, routes };
                match search.is_of_events() {
                    true => readers.feed_events(search, &batch)?,
                    false => metrics.iter().try_for_each(|column| readers.feed_values(search, &batch, *column))?,
                }
                batch.routes.iter().filter_map(|route| route.collector).for_each(|place| search.narrow(place));
            }
        }
        Ok(())
    }

    fn feed_sum(&self, search: &mut Search<'_>, part: &Part<'_>, sum: &Aggregate) -> Result<(), ApiError> {
        let (place, device, metric) = (search.place_of(part.source)?, &*part.device, search.query.metric());
        for column in &self.metrics {
            let times = (sum.first.0, sum.last.0);
            millpond_core::readings::Sink::unit(
                &mut search.collectors[place],
                device,
                &self.group.metric(*column).unit,
                times,
            );
        }
        if search.query.is_ordered() {
            let (time, value) =
                if search.query.aggregate() == Some(QueryAggregate::First) { sum.first } else { sum.last };
            let (times, values, order) = (&[time], Values::F64(&[value]), self.order_of(part));
            search.collectors[place].add(&Run { device, metric, unit: "", times, values, marks: &[], order })?;
        } else {
            search.collectors[place].add_aggregate(device, sum)?;
        }
        search.narrow(place);
        Ok(())
    }

    /// The order of rows that need no records: the first record of their source in the file.
    fn order_of(&self, part: &Part<'_>) -> u64 {
        let file = self.group.file;
        let listed = part.source.filter(|_| file.spans.is_some());
        listed.and_then(|source| file.span_of(source)).map_or(0, |(first, _)| first)
    }
}

/// Splits the indexes of the times in a range into batches of about `length`. Equal times stay together.
fn batches(times: &[i64], range: &Range<i64>, length: usize) -> Vec<Range<usize>> {
    let [mut start, end] = [range.start, range.end].map(|border| times.partition_point(|time| *time < border));
    let mut batches = Vec::new();
    while start < end {
        let full = end.min(start + length);
        let next = full + times[full..end].iter().take_while(|time| **time == times[full - 1]).count();
        batches.push(start..next);
        start = next;
    }
    batches
}

impl Readers<'_> {
    /// The reader of a column, at a row.
    fn at(&mut self, column: usize, row: usize) -> Result<&mut ChunkReader> {
        let (Fetched { group, pieces, .. }, slot) = (self.fetched, &mut self.open[column]);
        slot.take_if(|reader| reader.row() > row);
        let reader = match slot {
            Some(reader) => reader,
            None => slot.insert(ChunkReader::open(group.footer, group.number, column, pieces)?),
        };
        reader.skip(row - reader.row())?;
        Ok(reader)
    }

    /// The same for several columns, which are in ascending order.
    fn all_at(&mut self, columns: &[usize], row: usize) -> Result<Vec<&mut ChunkReader>> {
        columns.iter().try_for_each(|column| self.at(*column, row).map(drop))?;
        let wanted = self.open.iter_mut().enumerate().filter(|(column, _)| columns.binary_search(column).is_ok());
        Ok(wanted.filter_map(|(_, reader)| reader.as_mut()).collect())
    }

    fn times(&mut self, rows: &Range<usize>) -> Result<Vec<i64>> {
        let footer = self.fetched.group.footer;
        let Some(nanosecond) = footer.nanosecond else {
            return read_times(footer, self.at(TIME, rows.start)?, None, rows.len());
        };
        let mut both = self.all_at(&[TIME, nanosecond], rows.start)?;
        read_times(footer, both.remove(0), both.pop(), rows.len())
    }

    fn marks(&mut self, row: usize, rows: usize) -> Result<Vec<Marks>> {
        let columns = self.fetched.group.columns_of_marks();
        let mut readers = self.all_at(&columns, row)?.into_iter();
        match readers.next() {
            Some(quality) => read_marks(quality, readers.next(), rows),
            None => Ok(Vec::new()),
        }
    }

    fn routes(
        &mut self,
        search: &mut Search<'_>,
        part: &Part<'_>,
        row: usize,
        rows: usize,
    ) -> Result<Vec<Route>, ApiError> {
        let (collector, order) = (Some(search.place_of(part.source)?), self.fetched.order_of(part));
        if !part.needs_sources && !part.needs_records {
            return Ok(vec![Route { rows: 0..rows, collector, order }]);
        }
        let orders = if part.needs_records { read_records(self.at(RECORD, row)?, rows)? } else { vec![order; rows] };
        let mut collectors = vec![collector; rows];
        if part.needs_sources {
            let mut readers = self.all_at(&SOURCE, row)?;
            let place_of = |source: &_| search.is_of_site(source).then(|| search.place_of(Some(source))).transpose();
            collectors = read_sources(SOURCE.map(|_| readers.remove(0)), rows, place_of)?;
        }
        let mut routes: Vec<Route> = Vec::new();
        for (row, (collector, order)) in collectors.into_iter().zip(orders).enumerate() {
            match routes.last_mut() {
                Some(last) if (last.collector, last.order) == (collector, order) => last.rows.end += 1,
                _ => routes.push(Route { rows: row..row + 1, collector, order }),
            }
        }
        Ok(routes)
    }

    fn feed_values(&mut self, search: &mut Search<'_>, batch: &Batch<'_>, column: usize) -> Result<(), ApiError> {
        let (metric, reader) = (self.fetched.group.metric(column), self.at(column, batch.first_row)?);
        let wrong = reader.wrong_type();
        let (cells, levels) = reader.read(batch.times.len())?;
        let (times, marks) = (present(batch.times, levels), present(&batch.marks, levels));
        let others = match cells {
            Cells::F64(_) | Cells::I64(_) => Vec::new(),
            _ => values_of(cells, metric.value_type, wrong)?,
        };
        let mut at = 0..0;
        for Route { rows, collector, order } in &batch.routes {
            let count =
                levels.map_or(rows.len(), |levels| levels[rows.clone()].iter().filter(|level| **level > 0).count());
            at = at.end..at.end + count;
            let Some(place) = collector.filter(|_| count > 0) else { continue };
            search.collectors[place].add(&Run {
                device: batch.device,
                metric: &metric.name,
                unit: &metric.unit,
                times: &times[at.clone()],
                values: match cells {
                    Cells::F64(values) => Values::F64(&values[at.clone()]),
                    Cells::I64(values) => Values::I64(&values[at.clone()]),
                    _ => Values::Any(&others[at.clone()]),
                },
                marks: marks.get(at.clone()).unwrap_or_default(),
                order: *order,
            })?;
        }
        Ok(())
    }

    fn feed_events(&mut self, search: &mut Search<'_>, batch: &Batch<'_>) -> Result<(), ApiError> {
        let (Fetched { group, metrics, .. }, rows) = (self.fetched, batch.times.len());
        let seqs = read_numbers(self.at(SEQ, batch.first_row)?, rows)?;
        let mut columns = Vec::new();
        for (column, reader) in metrics.iter().zip(self.all_at(metrics, batch.first_row)?) {
            let (metric, wrong) = (group.metric(*column), reader.wrong_type());
            let (cells, levels) = reader.read(rows)?;
            columns.push((metric.name.as_str(), values_of(cells, metric.value_type, wrong)?.into_iter(), levels));
        }
        let mut cells = Vec::new();
        for (route, row) in batch.routes.iter().flat_map(|route| route.rows.clone().map(move |row| (route, row))) {
            let present = columns.iter_mut().filter(|(.., levels)| levels.is_none_or(|levels| levels[row] > 0));
            cells.clear();
            cells.extend(present.filter_map(|(name, values, _)| Some((*name, values.next()?))));
            let Some(place) = route.collector else { continue };
            search.collectors[place].add_event(&Event {
                device: batch.device,
                time: Timestamp(batch.times[row]),
                seq: seqs[row],
                marks: batch.marks.get(row).copied().unwrap_or_default(),
                cells: &cells,
                order: route.order,
            })?;
        }
        Ok(())
    }
}

/// The items of the rows that have a value.
fn present<'a, T: Copy>(items: &'a [T], levels: Option<&[i16]>) -> Cow<'a, [T]> {
    let Some(levels) = levels else { return items.into() };
    items.iter().zip(levels).filter(|(_, level)| **level > 0).map(|(item, _)| *item).collect()
}

fn values_of(cells: &Cells, value_type: ValueType, wrong: impl Fn() -> LakeError) -> Result<Vec<Value<'_>>> {
    (0..cells.len()).map(|at| cells.value(at, value_type).ok_or_else(&wrong)).collect()
}
