//! Queries for one metric of one device, or of many (`series`).
//!
//! [`PartialResult`] is the result from one node's journals. It is merged with those of other nodes before it becomes the
//! response.

pub mod budget;
mod earliest;
mod error;
mod events;
pub mod feed;
mod newest;
pub mod promql;
mod request;
pub mod series;
pub mod sql;
mod summaries;
pub mod totals;
pub mod warnings;

use std::{
    cell::Cell,
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
};

use millpond_core::{
    block::{self, BlockError},
    exclusions::Exclusions,
    ids::{Seq, device_hash},
    ranges::RangeSet,
    record::{Class, RecordKind},
    time::Timestamp,
    value::{Quality, Value},
};
use millpond_store::{ReadError, Reader, RecordRef};
use serde::{Deserialize, Serialize};
use serde_json::json;

pub use self::{
    error::ApiError,
    events::{Event, Wanted, each_event},
    request::{
        DEFAULT_TENANT, Json, MetricUnits, NEWEST_VALUES, NEWEST_WITHIN, Query, QueryAggregate, QueryAnswer,
        Summarized, WHOLE_EVENTS,
    },
};
use crate::{
    budget::Gauge,
    earliest::{Earliest, bytes_of_point},
    events::each_event_of,
    summaries::{Coarse, Summaries, widen},
    warnings::Warnings,
};

/// The memory of a step on its way to the response.
const STEP_BYTES: usize = 200;

/// (event time in ns, value), journal by journal.
pub type Points = Vec<Vec<(i64, Json)>>;

/// The result from some journals, before it is limited and formatted.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum PartialResult {
    Points(Points),
    /// By the number of the step, counted from the epoch.
    Steps(BTreeMap<i64, Step>),
    /// The values of many devices.
    Rows(series::Rows),
    /// Points or steps of which some come from summaries.
    Coarse(Box<PartialResult>, Coarse),
    /// Points that are complete only before a time. Only for queries with `page_bytes`.
    Page(Points, i64),
}

impl PartialResult {
    /// The values, and where they come from summaries.
    pub fn split(self) -> (PartialResult, Coarse) {
        match self {
            PartialResult::Coarse(found, coarse) => (*found, coarse),
            found => (found, Coarse::new()),
        }
    }

    pub fn of_points(points: Points, next: Option<i64>) -> PartialResult {
        match next {
            Some(next) => PartialResult::Page(points, next),
            None => PartialResult::Points(points),
        }
    }

    /// The points, and the time at which the next page begins.
    ///
    /// # Errors
    /// The result itself, if it is of another kind.
    pub fn into_points(self) -> Result<(Points, Option<i64>), PartialResult> {
        match self {
            PartialResult::Points(points) => Ok((points, None)),
            PartialResult::Page(points, next) => Ok((points, Some(next))),
            other => Err(other),
        }
    }

    /// The memory of the result on its way to the response.
    pub fn bytes(&self) -> usize {
        match self {
            PartialResult::Points(all) | PartialResult::Page(all, _) => {
                all.iter().flatten().map(|(_, value)| bytes_of_point(value)).sum()
            }
            PartialResult::Steps(steps) => steps.len() * STEP_BYTES,
            PartialResult::Rows(rows) => rows.bytes(),
            PartialResult::Coarse(found, _) => found.bytes(),
        }
    }

    /// The reverse of [`split`](Self::split).
    #[must_use]
    pub fn with(self, coarse: Coarse) -> PartialResult {
        if coarse.is_empty() { self } else { PartialResult::Coarse(Box::new(self), coarse) }
    }
}

/// The aggregated values of one step; times in ns.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Step {
    pub count: u64,
    pub sum: f64,
    pub min: f64,
    pub max: f64,
    pub first: (i64, f64),
    pub last: (i64, f64),
}

/// A journal, without the records that are queried elsewhere.
#[derive(Clone, Debug)]
pub struct Journal {
    pub reader: Reader,
    pub without: RangeSet,
}

impl Journal {
    pub fn whole(reader: Reader) -> Journal {
        Journal { reader, without: RangeSet::default() }
    }

    /// The journal as it is now, so that events that retention replaces by summaries during a query count once.
    ///
    /// # Errors
    /// When the journal cannot be read.
    pub fn snapshot(&self) -> Result<Journal, ApiError> {
        Ok(Journal { reader: self.reader.snapshot().map_err(self::unreadable)?, without: self.without.clone() })
    }
}

impl Step {
    fn of(time: i64, v: f64) -> Step {
        Step { count: 1, sum: v, min: v, max: v, first: (time, v), last: (time, v) }
    }

    pub fn merge(&mut self, other: &Step) {
        self.count += other.count;
        self.sum += other.sum;
        self.min = self.min.min(other.min);
        self.max = self.max.max(other.max);
        if other.first.0 < self.first.0 {
            self.first = other.first;
        }
        if other.last.0 >= self.last.0 {
            self.last = other.last;
        }
    }
}

/// Queries journals, each of another origin.
///
/// # Errors
/// When the query contradicts itself or a journal cannot be read.
pub fn find(journals: &[&Reader], query: &Query) -> Result<PartialResult, ApiError> {
    find_in(&journals.iter().map(|reader| Journal::whole((*reader).clone())).collect::<Vec<_>>(), query)
}

/// The query for the first and for the second half of the range. No step is in both.
pub fn halves(query: &Query) -> [Query; 2] {
    let length = step_length(query);
    let middle = query.start.0 / 2 + query.end.0 / 2;
    let middle = Timestamp(middle.div_euclid(length).saturating_mul(length).saturating_add(query.step_delay()))
        .clamp(query.start, query.end);
    let middle = if query.step.is_none() { query.end } else { middle };
    [Query { end: middle, ..query.clone() }, Query { start: middle, ..query.clone() }]
}

/// Queries parts of journals, each of another origin.
///
/// # Errors
/// When the query contradicts itself or a journal cannot be read.
pub fn find_in(journals: &[Journal], query: &Query) -> Result<PartialResult, ApiError> {
    if query.end < query.start {
        return Err(ApiError::Invalid("`end` is before `start`".into()));
    }
    if query.metric == WHOLE_EVENTS && query.aggregate.is_some() {
        return Err(ApiError::Invalid("`metric=*` returns whole events, which have no aggregate".into()));
    }
    if let Some(sought) = series::sought(query) {
        return series::find(journals, query, &sought);
    }
    if query.aggregate.is_none() && query.step.is_some() {
        return Err(ApiError::Invalid("`step` needs an `aggregate`".into()));
    }
    if query.metric == NEWEST_VALUES && query.aggregate.is_none() {
        let newest = journals.iter().map(|journal| newest::values(&journal.snapshot()?, query));
        return newest.collect::<Result<_, _>>().map(PartialResult::Points);
    }
    let (mut all, mut steps, mut coarse) = (PartialResult::Points(Vec::new()), BTreeMap::new(), Coarse::new());
    let mut gauge = query.meter.gauge();
    for journal in journals {
        let journal = &journal.snapshot()?;
        let summaries = Summaries::of(&journal.reader, query.start, query.end)?;
        summaries.describe(query, &mut coarse)?;
        match query.aggregate {
            None => join(&mut all, points(journal, &summaries, query)?),
            Some(_) => add_steps(journal, &summaries, query, &mut steps, &mut gauge)?,
        }
    }
    Ok(if query.aggregate.is_none() { all } else { PartialResult::Steps(steps) }.with(coarse))
}

/// Adds the results of other nodes. Those that do not match the query are ignored.
pub fn join(found: &mut PartialResult, more: PartialResult) {
    let (mut values, mut coarse) = std::mem::replace(found, PartialResult::Points(Vec::new())).split();
    let (more, more_coarse) = more.split();
    more_coarse.into_iter().for_each(|(resolution, times)| widen(&mut coarse, resolution, times));
    match (&mut values, more) {
        (PartialResult::Points(points) | PartialResult::Page(points, _), PartialResult::Points(more)) => {
            points.extend(more)
        }
        (PartialResult::Page(points, next), PartialResult::Page(more, other)) => {
            points.extend(more);
            *next = other.min(*next);
        }
        (PartialResult::Points(points), PartialResult::Page(more, next)) => {
            points.extend(more);
            values = PartialResult::Page(std::mem::take(points), next);
        }
        (PartialResult::Steps(steps), PartialResult::Steps(more)) => {
            for (at, step) in more {
                steps.entry(at).and_modify(|held| held.merge(&step)).or_insert(step);
            }
        }
        (PartialResult::Rows(rows), PartialResult::Rows(more)) => rows.merge(more),
        _ => {}
    }
    *found = values.with(coarse);
}

/// Sorts and limits the result.
pub fn answer(query: &Query, found: PartialResult) -> QueryAnswer {
    let (found, coarse) = found.split();
    let (points, next) = match found {
        PartialResult::Points(journals) => (in_order(journals), None),
        PartialResult::Page(mut journals, next) => {
            journals.iter_mut().for_each(|points| points.retain(|(time, _)| *time < next));
            (in_order(journals), Some(next))
        }
        PartialResult::Steps(steps) => {
            let count = steps_max(query);
            let next = steps.keys().nth(count).filter(|_| count < query.limit);
            let points = steps.iter().take(count.saturating_add(usize::from(next.is_none())));
            let points = points.map(|(at, step)| shaped(query, *at, step)).collect();
            (points, next.map(|number| number.saturating_mul(step_length(query))))
        }
        // These have an answer of their own.
        PartialResult::Rows(_) | PartialResult::Coarse(..) => (Vec::new(), None),
    };
    let truncated = points.len() > query.limit;
    let next = next.filter(|_| !truncated).map(Timestamp);
    let points = points.into_iter().take(query.limit).collect();
    let summarized = |(resolution, (start, end)): (_, (Timestamp, Timestamp))| Summarized {
        resolution,
        start: start.as_millis(),
        end: end.as_millis(),
    };
    let summarized = coarse.into_iter().rev().map(summarized).collect();
    let (device_id, metric) = (query.device_id.clone(), query.metric.clone());
    QueryAnswer { device_id, metric, points, truncated, next, summarized, warnings: Warnings::default() }
}

/// A value that several journals contain is returned once: its device got no acknowledgement and resent it to another
/// node. Soon afterwards one of the journals excludes it. Until then only single values can be deduplicated, and a step
/// counts both.
fn in_order(journals: Points) -> Vec<(f64, Json)> {
    let numbered = journals.into_iter().enumerate();
    let mut points: Vec<(i64, usize, Json)> = numbered
        .flat_map(|(journal, points)| points.into_iter().map(move |(time, value)| (time, journal, value)))
        .collect();
    // Records are in order of arrival.
    points.sort_by_key(|(time, journal, _)| (*time, *journal));
    points.dedup_by(|later, first| later.0 == first.0 && later.1 != first.1 && later.2 == first.2);
    points.into_iter().map(|(time, _, value)| (epoch_ms(Timestamp(time)), value)).collect()
}

/// The first points or whole events in order of time, one more than the response may have.
fn points(journal: &Journal, summaries: &Summaries<'_>, query: &Query) -> Result<PartialResult, ApiError> {
    let end = Cell::new(query.end);
    let mut earliest = Earliest::new(query, &end);
    if query.metric == WHOLE_EVENTS {
        each_event_of(journal, query, (query.start, &end), |event| earliest.add(event.time, || event.json()))?;
    } else {
        let mut add = |time, value: Value<'_>| earliest.add(time, || json_of(value));
        each_summarized(summaries, query, &end, |time, step| add(time, Value::F64(step.first.1)))?;
        each(journal, query, &end, add)?;
    }
    Ok(earliest.found())
}

fn add_steps(
    journal: &Journal,
    summaries: &Summaries<'_>,
    query: &Query,
    steps: &mut BTreeMap<i64, Step>,
    gauge: &mut Gauge,
) -> Result<(), ApiError> {
    let (length, count, end) = (step_length(query), steps_max(query), Cell::new(query.end));
    let mut add = |time: Timestamp, step: Step| {
        // Without steps, the whole range has the number of the step in which it begins.
        let at = if query.step.is_some() { time.0.saturating_sub(query.step_delay()) } else { query.start.0 };
        steps.entry(at.div_euclid(length)).and_modify(|held| held.merge(&step)).or_insert(step);
        // The response has the first steps. One more shows that there are others.
        if steps.len() > count.saturating_add(1)
            && let Some((dropped, _)) = steps.pop_last()
        {
            end.set(end.get().min(Timestamp(dropped.saturating_mul(length).saturating_add(query.step_delay()))));
        }
        Ok(gauge.reach(steps.len() * STEP_BYTES)?)
    };
    each(journal, query, &end, |time, value| {
        value.as_f64().filter(|v| !v.is_nan()).map_or(Ok(()), |v| add(time, Step::of(time.0, v)))
    })?;
    each_summarized(summaries, query, &end, add)
}

/// Calls `f` for each second or minute of the device that summaries have, until it fails.
fn each_summarized(
    summaries: &Summaries<'_>,
    query: &Query,
    end: &Cell<Timestamp>,
    mut f: impl FnMut(Timestamp, Step) -> Result<(), ApiError>,
) -> Result<(), ApiError> {
    let mut seen = Ok(());
    summaries.each_until(query, end, &mut |device, time, step| {
        if seen.is_ok() && device == query.device_id {
            seen = f(time, step);
        }
    })?;
    seen
}

/// The number of steps in a response, or in a page of it.
pub fn steps_max(query: &Query) -> usize {
    query.page_bytes.map_or(query.limit, |bytes| query.limit.min((bytes / STEP_BYTES).max(1)))
}

/// The length of a step in ns.
pub fn step_length(query: &Query) -> i64 {
    query.step.map_or_else(|| query.end.since(query.start).0, |step| step.0).max(1)
}

fn shaped(query: &Query, number: i64, step: &Step) -> (f64, Json) {
    let value = match query.aggregate.unwrap_or(QueryAggregate::Count) {
        QueryAggregate::Count => step.count as f64,
        QueryAggregate::Sum => step.sum,
        QueryAggregate::Min => step.min,
        QueryAggregate::Max => step.max,
        QueryAggregate::Mean => step.sum / step.count as f64,
        QueryAggregate::First => step.first.1,
        QueryAggregate::Last => step.last.1,
    };
    // Steps are aligned to the epoch. The first one begins at `start` if `start` lies inside it.
    let start = Timestamp(number.saturating_mul(step_length(query))).max(query.start);
    (epoch_ms(start), json!(value))
}

/// Calls `f` for each value in the range that counts in this journal, in the journal's order.
/// Bad readings are returned, but are not part of aggregates. `f` can lower the `end`.
fn each(
    journal: &Journal,
    query: &Query,
    end: &Cell<Timestamp>,
    mut f: impl FnMut(Timestamp, Value<'_>) -> Result<(), ApiError>,
) -> Result<(), ApiError> {
    let left_out = exclusions(&journal.reader)?;
    let mut failed = None;
    let scanned = journal.reader.scan_events_until(query.start, end, Some(device_hash(&query.device_id)), |row| {
        if row.kind != RecordKind::Events || journal.without.contains(row.seq.0) {
            return ControlFlow::Continue(());
        }
        let mut point = |time, quality, value: Value<'_>| {
            let counts = query.aggregate.is_none() || quality != Quality::Bad;
            if counts && query.start <= time && time < end.get() && failed.is_none() {
                failed = f(time, value).err();
            }
        };
        let read = match left_out.has(row.seq.0) {
            false => block::read_series(row.payload, &query.device_id, &query.metric, &mut point).map(drop),
            true => read_without((row.seq, row.payload), query, &left_out, &mut point),
        };
        if let Err(error) = read {
            failed = Some(ApiError::Failed(format!("record {} is damaged (MP0402): {error}", row.seq.0)));
        }
        if failed.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    });
    scanned.map_err(self::unreadable)?;
    failed.map_or(Ok(()), Err)
}

/// Number of records that are searched for names of metrics.
const NAMING_RECORDS_MAX: usize = 64;

/// Names of the metrics in the newest records of a journal.
///
/// # Errors
/// When the journal cannot be read.
pub fn metric_names(reader: &Reader) -> Result<BTreeSet<String>, ApiError> {
    Ok(metric_units(reader)?.into_keys().collect())
}

/// The same metrics with the units that came with their values.
///
/// # Errors
/// When the journal cannot be read.
pub fn metric_units(reader: &Reader) -> Result<MetricUnits, ApiError> {
    let (mut found, mut read, mut decoder) = (MetricUnits::new(), 0, block::Decoder::new());
    self::newest(reader, Class::Raw, |row| {
        if let Ok(batch) = decoder.decode(row.payload) {
            for metric in batch.shape.metrics() {
                let unit = Some(metric.unit.to_string()).filter(|unit| !unit.is_empty());
                found.entry(metric.name.to_string()).or_default().extend(unit);
            }
        }
        read += 1;
        read < NAMING_RECORDS_MAX
    })?;
    Ok(found)
}

/// The unit in which a device has last sent a metric. For a device without such a value in the newest records, or the
/// key of a pane, it is the unit of that metric if all devices use the same. Empty when it is unknown.
///
/// # Errors
/// When the journal cannot be read.
pub fn unit_of(reader: &Reader, device: &str, metric: &str) -> Result<String, ApiError> {
    let (mut own, mut of_all, mut read, mut decoder) = (None, BTreeSet::new(), 0, block::Decoder::new());
    self::newest(reader, Class::Raw, |row| {
        if let Ok(batch) = decoder.decode(row.payload)
            && let Some(at) = batch.shape.position(metric)
        {
            let unit = batch.shape.metrics()[at].unit.to_string();
            own = batch.runs().iter().any(|run| batch.device(run) == device).then(|| unit.clone());
            of_all.insert(unit);
        }
        read += 1;
        own.is_none() && read < NAMING_RECORDS_MAX
    })?;
    Ok(own.or(of_all.pop_first().filter(|_| of_all.is_empty())).unwrap_or_default())
}

/// Adds the metrics and units of another journal.
pub fn join_units(units: &mut MetricUnits, more: MetricUnits) {
    more.into_iter().for_each(|(metric, more)| units.entry(metric).or_default().extend(more));
}

/// The JSON form of a value in a response. Numbers that JSON cannot represent (NaN, infinities) are `null`; bytes are in
/// hexadecimal.
pub fn json_of(value: Value<'_>) -> Json {
    match value {
        Value::F64(v) => json!(v),
        Value::I64(v) => json!(v),
        Value::Bool(v) => json!(v),
        Value::Text(v) => json!(v),
        Value::Bytes(v) => json!(hex::encode(v)),
    }
}

/// Like [`block::read_series`], but without the excluded events.
fn read_without(
    (record, block): (Seq, &[u8]),
    query: &Query,
    exclusions: &Exclusions,
    point: &mut dyn FnMut(Timestamp, Quality, Value<'_>),
) -> Result<(), BlockError> {
    let batch = block::Decoder::new().decode(block)?;
    let Some(column) = batch.shape.position(&query.metric).and_then(|at| batch.columns.get(at)) else { return Ok(()) };
    let excluded = exclusions.rows(record.0, &batch);
    for run in batch.runs().iter().filter(|run| batch.device(run) == query.device_id) {
        for row in run.rows().filter(|row| !excluded.has(*row)) {
            column.value(row).into_iter().for_each(|value| point(batch.times[row], batch.quality_of(row), value));
        }
    }
    Ok(())
}

/// The events of a journal that count in another one.
fn exclusions(reader: &Reader) -> Result<Exclusions, ApiError> {
    reader.exclusions(Seq(0)).map_err(self::unreadable)
}

/// Whole milliseconds are exact; a fraction is rounded to about 200 ns.
fn epoch_ms(time: Timestamp) -> f64 {
    time.as_millis() as f64 + time.0.rem_euclid(1_000_000) as f64 / 1e6
}

/// Maximum number of records that are read for one list.
const RECORDS_READ_MAX: usize = 100_000;

pub fn unreadable(error: ReadError) -> ApiError {
    match error {
        ReadError::Closed => ApiError::Unavailable,
        other => ApiError::Failed(other.to_string()),
    }
}

/// Calls `f` for the records of a class, newest first, until it returns `false`.
pub fn newest(reader: &Reader, class: Class, mut f: impl FnMut(RecordRef<'_>) -> bool) -> Result<(), ApiError> {
    let mut read = 0;
    let scanned = reader.scan_newest(class, Seq(u64::MAX), |row| {
        read += 1;
        if f(row) && read < RECORDS_READ_MAX { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    });
    scanned.map_err(unreadable)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whole_milliseconds_stay_whole() {
        assert_eq!(epoch_ms(Timestamp::from_millis(1_760_000_000_050)), 1_760_000_000_050.0);
        assert_eq!(epoch_ms(Timestamp(-500_000)), -0.5);
    }
}
