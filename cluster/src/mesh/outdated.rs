//! Queries peers of version 0.2 and earlier. They know neither pages nor the query for the newest values, and would
//! respond with more than a query's budget. So they are asked for a few points at a time.

use std::collections::BTreeMap;

use millpond_core::time::{Span, Timestamp};
use millpond_query::{ApiError, Json, NEWEST_VALUES, PartialResult, Query, WHOLE_EVENTS};
use serde_json::json;

/// The range in which the newest values are looked for.
const NEWEST_RANGE: Span = Span::from_secs(3600);
/// The number of whole events in a page, and that of single values.
const PAGE_EVENTS: usize = 4096;
const PAGE_POINTS: usize = 32_768;

/// The result that a newer peer would send. `ask` sends one request.
pub(super) async fn search<F>(query: Query, now: Timestamp, ask: impl Fn(Query) -> F) -> Result<PartialResult, ApiError>
where
    F: Future<Output = Result<PartialResult, ApiError>>,
{
    if query.metric != NEWEST_VALUES {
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

async fn page<F>(query: Query, ask: &impl Fn(Query) -> F) -> Result<PartialResult, ApiError>
where
    F: Future<Output = Result<PartialResult, ApiError>>,
{
    let limit = if query.metric == WHOLE_EVENTS { PAGE_EVENTS } else { PAGE_POINTS };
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
