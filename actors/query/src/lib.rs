//! Queries for one metric of one device, for its steps over many (`series`), and for many series at once (`scan`).
//!
//! A [`Collector`] turns the readings of a journal or of the archive into a [`PartialResult`]. That is merged with those
//! of other journals and nodes before it becomes the response.

pub mod budget;
mod coarse;
mod collector;
pub mod corrected;
mod error;
pub mod events;
pub mod historian;
mod newest;
mod notes;
mod points;
pub mod present;
pub mod promql;
pub mod read;
mod request;
mod rows;
mod samples;
pub mod scan;
pub mod scope;
pub mod series;
pub mod sql;
mod steps;
pub mod tables;
pub mod warnings;

use millpond_core::{time::Timestamp, value::Value};
use serde::{Deserialize, Serialize};
use serde_json::json;

pub use self::{
    coarse::{Coarse, widen},
    collector::Collector,
    error::ApiError,
    newest::join_units,
    notes::Notes,
    request::{
        Aggregation, DEFAULT_TENANT, DeviceChoice, Form, Json, MetricUnits, Query, QueryAggregate, QueryAnswer,
        Resolution, Summarized, WHOLE_EVENTS,
    },
    samples::{SamplePage, json_of_datum, sample_of},
};
use self::{points::bytes_of_point, warnings::Warnings};

/// The memory of a step on its way to the response.
const STEP_BYTES: usize = 200;

/// (event time in ns, value), journal by journal.
pub type Points = Vec<Vec<(i64, Json)>>;

/// The result from some journals, before it is limited and formatted.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum PartialResult {
    Points(Points),
    /// Aggregated values.
    Rows(series::Rows),
    /// Points or steps of which some come from summaries.
    Coarse(Box<PartialResult>, Coarse),
    /// Points that are complete only before a time. Only for queries with `page_bytes`.
    Page(Points, i64),
    /// The same from a time on, for `newest_first`.
    LastPage(Points, i64),
    /// For a query of [samples](Form::Samples).
    Samples(SamplePage),
    /// For a query of the `present`.
    Present(present::Presence),
    /// Points of which some were redated.
    Redated(Box<PartialResult>, notes::Redated),
    /// For a scan.
    Blocks(scan::Blocks),
}

impl PartialResult {
    /// The values, and what is noted about them.
    pub fn split(self) -> (PartialResult, Notes) {
        let (inner, outer) = match self {
            PartialResult::Coarse(found, coarse) => (found, Notes::from(coarse)),
            PartialResult::Redated(found, redated) => (found, Notes { redated, ..Notes::default() }),
            found => return (found, Notes::default()),
        };
        let (found, mut notes) = inner.split();
        notes.add(outer);
        (found, notes)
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
            PartialResult::Page(points, next) | PartialResult::LastPage(points, next) => Ok((points, Some(next))),
            other => Err(other),
        }
    }

    /// The memory of the result on its way to the response.
    pub fn bytes(&self) -> usize {
        match self {
            PartialResult::Points(all) | PartialResult::Page(all, _) | PartialResult::LastPage(all, _) => {
                all.iter().flatten().map(|(_, value)| bytes_of_point(value)).sum()
            }
            PartialResult::Rows(rows) => rows.bytes(),
            PartialResult::Samples(page) => page.bytes(),
            PartialResult::Present(presence) => presence.bytes(),
            PartialResult::Blocks(blocks) => blocks.bytes(),
            PartialResult::Coarse(found, _) | PartialResult::Redated(found, _) => found.bytes(),
        }
    }

    /// Whether it has no values.
    pub fn is_empty(&self) -> bool {
        match self {
            PartialResult::Points(all) | PartialResult::Page(all, _) | PartialResult::LastPage(all, _) => {
                all.iter().all(Vec::is_empty)
            }
            PartialResult::Rows(rows) => rows.is_empty(),
            PartialResult::Samples(page) => page.bytes() == 0,
            PartialResult::Present(presence) => presence.bytes() == 0,
            PartialResult::Blocks(blocks) => blocks.bytes() == 0,
            PartialResult::Coarse(found, _) | PartialResult::Redated(found, _) => found.is_empty(),
        }
    }

    /// The reverse of [`split`](Self::split).
    #[must_use]
    pub fn with(self, Notes { coarse, redated }: Notes) -> PartialResult {
        let found = if redated.is_empty() { self } else { PartialResult::Redated(Box::new(self), redated) };
        if coarse.is_empty() { found } else { PartialResult::Coarse(Box::new(found), coarse) }
    }
}

/// Adds the results of other nodes. Those that do not match the query are ignored.
pub fn join(found: &mut PartialResult, more: PartialResult) {
    combine(found, more, false);
}

/// Adds the result from later records of the same journal. Their values are no duplicates of the earlier ones.
pub fn append(found: &mut PartialResult, later: PartialResult) {
    combine(found, later, true);
}

fn combine(found: &mut PartialResult, more: PartialResult, is_one_journal: bool) {
    let (values, mut notes) = std::mem::replace(found, PartialResult::Points(Vec::new())).split();
    let (more, more_notes) = more.split();
    notes.add(more_notes);
    let values = match (values, more) {
        (PartialResult::Samples(page), PartialResult::Samples(more)) => {
            PartialResult::Samples(page.join(more, is_one_journal))
        }
        (PartialResult::Present(presence), more) => PartialResult::Present(presence.join(present::Presence::of(more))),
        (PartialResult::Blocks(blocks), PartialResult::Blocks(more)) => {
            PartialResult::Blocks(blocks.join(more, is_one_journal))
        }
        (PartialResult::Rows(mut rows), PartialResult::Rows(more)) => {
            rows.merge(more);
            PartialResult::Rows(rows)
        }
        (values, more) => combine_points(values, more, is_one_journal),
    };
    *found = values.with(notes);
}

fn combine_points(found: PartialResult, more: PartialResult, is_one_journal: bool) -> PartialResult {
    let is_last = [&found, &more].iter().any(|page| matches!(page, PartialResult::LastPage(..)));
    let (mut points, next) = match found.into_points() {
        Ok(page) => page,
        Err(other) => return other,
    };
    let (more, other) = more.into_points().unwrap_or_default();
    points.extend(more);
    if is_one_journal && let Some((first, others)) = points.split_first_mut() {
        others.iter_mut().for_each(|later| first.append(later));
    }
    match next.max(other) {
        Some(next) if is_last => PartialResult::LastPage(points, next),
        _ => PartialResult::of_points(points, next.into_iter().chain(other).min()),
    }
}

/// Joins the results of sites.
///
/// # Errors
/// When the query contradicts itself.
pub fn join_sites(query: &Query, found: Vec<(String, PartialResult)>) -> Result<PartialResult, ApiError> {
    let mut found = found.into_iter().map(|(_, of_site)| of_site);
    let Some(mut all) = found.next() else { return Ok(Collector::new(query)?.finish()) };
    found.for_each(|more| join(&mut all, more));
    Ok(all)
}

/// Sorts and limits the result.
pub fn answer(query: &Query, found: PartialResult) -> QueryAnswer {
    answer_for(query, query.device(), query.metric(), found)
}

/// The answer for one of the query's series.
fn answer_for(query: &Query, device: &str, metric: &str, found: PartialResult) -> QueryAnswer {
    let (found, Notes { coarse, redated }) = found.split();
    let mut samples = Vec::new();
    let mut warnings = Warnings::default();
    let (mut points, next) = match found.into_points() {
        Ok((mut journals, next)) => {
            if let Some(next) = next {
                journals.iter_mut().for_each(|points| points.retain(|(time, _)| (*time < next) != query.newest_first));
            }
            let mut points = in_order(journals);
            if query.newest_first {
                points.reverse();
            }
            if let (Some((first, _)), Some((last, _))) = (points.first(), points.iter().take(query.limit).next_back()) {
                warnings.add_redated(device, metric, redated.within(first.min(last)..=first.max(last)));
            }
            (points.into_iter().map(|(time, value)| (epoch_ms(Timestamp(time)), value)).collect(), next)
        }
        Err(PartialResult::Samples(page)) => {
            let next = page.next;
            samples = page.in_order(query.newest_first);
            (Vec::<(f64, Json)>::new(), next)
        }
        Err(steps) => {
            let rows = match steps {
                PartialResult::Rows(rows) => rows,
                _ => series::Rows::of(query.aggregate().unwrap_or(QueryAggregate::Count), Vec::new()),
            };
            warnings = rows.warnings(query);
            let (count, length) = (steps_max(query), step_length(query));
            let start = |cell: &rows::Cell| cell.step.saturating_mul(length);
            let next = rows.cells().get(count).filter(|_| count < query.limit).map(start);
            // Steps are aligned to the epoch. The first one begins at `start` if `start` lies inside it.
            let point = |cell| (epoch_ms(Timestamp(start(cell)).max(query.start)), json!(cell.value(rows.aggregate)));
            (rows.cells().iter().take(count.saturating_add(usize::from(next.is_none()))).map(point).collect(), next)
        }
    };
    let truncated = points.len().max(samples.len()) > query.limit;
    let next = next.filter(|_| !truncated).map(Timestamp);
    points.truncate(query.limit);
    samples.truncate(query.limit);
    let summarized = Summarized::of(coarse);
    QueryAnswer {
        device_id: device.to_owned(),
        metric: metric.to_owned(),
        points,
        samples,
        truncated,
        next,
        summarized,
        warnings,
    }
}

/// A value that several journals contain is returned once: its device got no acknowledgement and resent it to another
/// node. Soon afterwards one of the journals excludes it. Until then only single values can be deduplicated, and a step
/// counts both.
fn in_order(mut journals: Points) -> Vec<(i64, Json)> {
    journals.retain(|points| !points.is_empty());
    if let [points] = &mut journals[..]
        && points.is_sorted_by_key(|(time, _)| *time)
    {
        return std::mem::take(points);
    }
    let numbered = journals.into_iter().enumerate();
    let mut points: Vec<(i64, usize, Json)> = numbered
        .flat_map(|(journal, points)| points.into_iter().map(move |(time, value)| (time, journal, value)))
        .collect();
    // Records are in order of arrival.
    points.sort_by_key(|(time, journal, _)| (*time, *journal));
    points.dedup_by(|later, first| later.0 == first.0 && later.1 != first.1 && later.2 == first.2);
    points.into_iter().map(|(time, _, value)| (time, value)).collect()
}

/// The number of steps in a response, or in a page of it.
pub fn steps_max(query: &Query) -> usize {
    query.page_bytes.map_or(query.limit, |bytes| query.limit.min((bytes / STEP_BYTES).max(1)))
}

/// The length of a step in ns.
pub fn step_length(query: &Query) -> i64 {
    query.step().map_or_else(|| query.end.since(query.start).0, |step| step.0).max(1)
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

/// Whole milliseconds are exact; a fraction is rounded to about 200 ns.
pub fn epoch_ms(time: Timestamp) -> f64 {
    match (time.0.div_euclid(1_000_000) as f64, time.0.rem_euclid(1_000_000)) {
        (ms, 0) => ms,
        (ms, ns) => ms + ns as f64 / 1e6,
    }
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
