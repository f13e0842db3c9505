//! Queries peers of version 0.2 and earlier. They know neither pages, nor `newest_first`, nor the query for the newest
//! values, and would respond with more than a query's budget. So they are asked for a few points at a time.

use std::collections::BTreeMap;

use millpond_actors::journal::search::find;
use millpond_core::time::{Span, Timestamp};
use millpond_query::{ApiError, Json, NEWEST_VALUES, PartialResult, Query, WHOLE_EVENTS, series};
use serde_json::json;

/// The range in which the newest values are looked for.
const NEWEST_RANGE: Span = Span::from_secs(3600);
/// The number of whole events in a page, and that of single values.
const PAGE_EVENTS: usize = 4096;
const PAGE_POINTS: usize = 32_768;
/// So many devices are queried one by one.
const DEVICES_MAX: usize = 10;

/// The result that a newer peer would send. `ask` sends one request.
pub(super) async fn search<F>(query: Query, now: Timestamp, ask: impl Fn(Query) -> F) -> Result<PartialResult, ApiError>
where
    F: Future<Output = Result<PartialResult, ApiError>>,
{
    if query.many.is_some() {
        return many(query, &ask).await;
    }
    if query.metric != NEWEST_VALUES {
        if query.newest_first && query.aggregate.is_none() {
            return last_page(query, now, &ask).await;
        }
        let is_paged = query.page_bytes.is_some() && query.aggregate.is_none();
        return if is_paged { page(query, &ask).await } else { ask(query).await };
    }
    let mut start = Some(query.end.min(now).saturating_sub(NEWEST_RANGE).max(query.start));
    let mut newest: BTreeMap<String, (i64, Json)> = BTreeMap::new();
    while let Some(from) = start {
        let events = Query { metric: WHOLE_EVENTS.to_owned(), start: from, meter: query.meter.part(), ..query.clone() };
        let Ok((journals, next)) = page(events, &ask).await?.split().0.into_points() else { break };
        for (time, event) in journals.iter().flatten().filter(|(time, _)| next.is_none_or(|next| *time < next)) {
            for (metric, value) in event["metrics"].as_object().into_iter().flatten() {
                if newest.get(metric).is_none_or(|(held, _)| held <= time) {
                    newest.insert(metric.clone(), (*time, value.clone()));
                }
            }
        }
        start = next.map(Timestamp);
    }
    let event = |(metric, (time, value)): (String, (i64, Json))| {
        (time, json!({ "time_ns": time, "metrics": { metric: value } }))
    };
    Ok(PartialResult::Points(vec![newest.into_iter().map(event).collect()]))
}

/// Version 0.1 only knows single devices, so it is asked for each of a few that the query names.
async fn many<F>(query: Query, ask: &impl Fn(Query) -> F) -> Result<PartialResult, ApiError>
where
    F: Future<Output = Result<PartialResult, ApiError>>,
{
    let (found, sought) = (ask(query.clone()).await?, series::sought(&query));
    let (Some(sought), PartialResult::Steps(_), PartialResult::Rows(mut rows)) = (sought, &found, find(&[], &query)?)
    else {
        return Ok(found);
    };
    let Some(names) = sought.names().filter(|names| names.len() <= DEVICES_MAX) else { return Ok(found) };
    let classes = sought.classes();
    for device in &names {
        let Some(series) = classes.of(device) else { continue };
        match ask(Query { device_id: device.clone(), many: None, ..query.clone() }).await? {
            PartialResult::Steps(steps) => rows.add_steps(series, &steps),
            _ => return Err(ApiError::Unavailable),
        }
    }
    Ok(PartialResult::Rows(rows))
}

async fn page<F>(query: Query, ask: &impl Fn(Query) -> F) -> Result<PartialResult, ApiError>
where
    F: Future<Output = Result<PartialResult, ApiError>>,
{
    let limit = page_length(&query);
    if query.limit <= limit {
        return ask(query).await;
    }
    let (found, coarse) = ask(Query { limit, ..query.clone() }).await?.split();
    let Ok((mut journals, _)) = found.into_points() else { return Err(ApiError::Unavailable) };
    journals.iter_mut().for_each(|points| points.sort_by_key(|(time, _)| *time));
    let next = journals.iter().filter_map(|points| Some(points.get(limit)?.0)).min();
    // A page has all points of its first time.
    if next.is_some_and(|next| journals.iter().flatten().all(|(time, _)| *time >= next)) {
        return ask(query).await;
    }
    Ok(PartialResult::of_points(journals, next).with(coarse))
}

/// Searches by bisection for a start from which the rest of the range fits into a page.
async fn last_page<F>(query: Query, now: Timestamp, ask: &impl Fn(Query) -> F) -> Result<PartialResult, ApiError>
where
    F: Future<Output = Result<PartialResult, ApiError>>,
{
    let limit = page_length(&query);
    // Without pages, one more point than the response may have shows that there are others.
    let needed = if query.page_bytes.is_some() { 1 } else { query.limit.saturating_add(1) };
    let (mut start, mut starts) = (query.start.0, query.start.0..query.end.0);
    loop {
        let rest =
            Query { start: Timestamp(start), limit, newest_first: false, meter: query.meter.part(), ..query.clone() };
        let (found, coarse) = ask(rest).await?.split();
        let Ok((journals, _)) = found.into_points() else { return Err(ApiError::Unavailable) };
        let next = Some(start).filter(|start| *start > query.start.0);
        if let Some(full) = journals.iter().find(|points| points.len() > limit) {
            starts.start = full.iter().map(|(time, _)| *time).min().unwrap_or(start).max(start).saturating_add(1);
        } else if next.is_some() && journals.iter().all(|points| points.len() < needed) {
            starts.end = start;
        } else {
            let found = match next {
                Some(next) => PartialResult::LastPage(journals, next),
                None => PartialResult::Points(journals),
            };
            query.meter.add(found.bytes())?;
            return Ok(found.with(coarse));
        }
        if starts.is_empty() {
            return Err(no_newest_first());
        }
        start = if starts.contains(&now.0) { now.0 } else { starts.start.midpoint(starts.end - 1) };
    }
}

pub(super) fn no_newest_first() -> ApiError {
    let error = "a node of the site has an older version, which cannot return these values newest first: upgrade it";
    ApiError::Invalid(error.into())
}

fn page_length(query: &Query) -> usize {
    if query.metric == WHOLE_EVENTS { PAGE_EVENTS } else { PAGE_POINTS }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads all pages from a peer that returns the earliest of these times, one more than the limit.
    async fn newest(times: &[i64], limit: usize, page_bytes: Option<usize>) -> Result<Vec<Json>, ApiError> {
        let peer = |query: Query| {
            let within = times.iter().filter(|time| (query.start.0..query.end.0).contains(time));
            let points = within.take(query.limit + 1).map(|time| (*time, json!(time))).collect();
            std::future::ready(Ok(PartialResult::Points(vec![points])))
        };
        let (metric, start, end, mut all) = (WHOLE_EVENTS.into(), Timestamp::MIN, Timestamp::MAX, Vec::new());
        let mut query = Query { metric, start, end, limit, page_bytes, newest_first: true, ..Query::default() };
        loop {
            let page = millpond_query::answer(&query, search(query.clone(), Timestamp(1 << 40), peer).await?);
            query.limit -= page.points.len();
            all.extend(page.points.into_iter().map(|(_, value)| value));
            let Some(next) = page.next else { return Ok(all) };
            query.end = next;
        }
    }

    #[tokio::test]
    async fn newest_first_is_right_or_an_error() {
        let times = Vec::from_iter((0..10_000).map(|n| n / 2 * n));
        for (limit, page_bytes) in [(1, None), (3000, None), (1, Some(1000)), (20_000, Some(1000))] {
            let expected = Vec::from_iter(times.iter().rev().take(limit).map(|time| json!(time)));
            assert_eq!(newest(&times, limit, page_bytes).await, Ok(expected));
        }
        assert_eq!(newest(&[], 1, None).await, Ok(Vec::new()));
        assert_eq!(newest(&times, 5000, None).await, Err(no_newest_first()));
        assert_eq!(newest(&[7; 5000], 1, Some(1000)).await, Err(no_newest_first()));
    }
}
