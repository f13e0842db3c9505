//! `GET /v1/query`: a range of one metric, of one device or of many (`many`).

use std::sync::Arc;

use axum::{Extension, extract::State, response::Response};
use hyper::HeaderMap;
use jiff::tz::{TimeZone, TimeZoneDatabase};
use millpond_core::{
    calendar::{Calendar, Period},
    limits::{QUERY_POINTS_DEFAULT, QUERY_POINTS_MAX},
    time::{Span, Timestamp},
};
use serde::Deserialize;

mod chart;
pub(super) mod csv;
mod cursor;
mod days;
mod json;
pub(super) mod many;

use millpond_query::{Query, QueryAggregate, WHOLE_EVENTS, budget::Meter, series::By, warnings::Warnings};

use self::{
    chart::Downsample,
    csv::{Format, Table},
    cursor::{Cursor, PAGE_BYTES, Source},
};
use crate::{
    Server,
    login::Who,
    params::{At, Params},
    problem::{Code, Problem},
};

const DEFAULT_RANGE: Span = Span::from_secs(3600);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Range {
    /// One name, several with commas between them, or a pattern with `*`. Default: all devices.
    #[serde(alias = "device")]
    device_id: Option<String>,
    #[serde(rename = "type")]
    device_type: Option<String>,
    /// Which devices form a series together.
    by: Option<By>,
    metric: String,
    start: Option<At>,
    end: Option<At>,
    aggregate: Option<Aggregate>,
    step: Option<Span>,
    limit: Option<usize>,
    points: Option<usize>,
    downsample: Option<Downsample>,
    site: Option<String>,
    tenant: Option<String>,
    /// The time zone of steps of days and weeks, and of times in CSV.
    #[serde(alias = "time_zone")]
    tz: Option<String>,
    /// Default: the format that the header `Accept` names, or else JSON.
    format: Option<Format>,
}

/// Maximum number of points of a chart.
const CHART_POINTS_MAX: usize = 10_000;

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Aggregate {
    Count,
    Sum,
    Min,
    Max,
    #[serde(alias = "avg")]
    Mean,
    First,
    Last,
}

pub(super) async fn query(
    State(server): State<Arc<Server>>,
    Extension(who): Extension<Who>,
    headers: HeaderMap,
    Params(mut range): Params<Range>,
) -> Result<Response, Problem> {
    range.tenant = who.tenant_here(range.tenant, range.site.as_deref())?;
    let format = *range.format.get_or_insert_with(|| Format::accepted(&headers));
    let (site, chart, zone, calendar) = (range.site.clone(), chart_of(&range)?, zone_of(&range)?, calendar_of(&range)?);
    let (device, device_type, by) = (range.device_id.take(), range.device_type.take(), range.by);
    let meter = server.meter(&who)?;
    let mut query = checked(range, server.env.wall(), meter.clone())?;
    if site.is_some() && (device.is_none() || device_type.is_some() || by.is_some()) {
        return Err(Problem::new(Code::BadParameter).because("`site` needs a single device in `device_id`"));
    }
    if site.is_none()
        && let Some(selection) =
            many::selection(&server, query.tenant.as_deref(), device.as_deref(), device_type, by).await?
    {
        if chart.is_some() {
            return Err(Problem::new(Code::BadParameter).because("`points` needs a single device: use `aggregate`"));
        }
        return many::respond(&server, selection, query, calendar, format, zone).await;
    }
    query.device_id = device.unwrap_or_default();
    let (device_id, metric) = (query.device_id.clone(), query.metric.clone());
    let mut series = match calendar {
        Some(calendar) => Cursor::of_answer(metric.clone(), days::ask(&server, query, &calendar).await?),
        None => {
            let source = Source { env: server.env.clone(), node: server.node.clone(), site };
            // The allocator keeps much of the memory of whole events, which have many small parts.
            let page_bytes = Some(if metric == WHOLE_EVENTS { PAGE_BYTES / 2 } else { PAGE_BYTES });
            Cursor::open(metric.clone(), source, Query { page_bytes, ..query }).await?
        }
    };
    if let Some((count, how)) = chart {
        chart::thin(&mut series, count, how, &meter).await?;
    }
    let response = match format {
        Format::Json => json::one(&device_id, &metric, series, meter).await,
        Format::Csv if metric == WHOLE_EVENTS => {
            Table::of_events(device_id, series, zone, &meter).await?.respond(meter).await
        }
        Format::Csv => {
            Table::of(vec![device_id, metric], vec![series], Warnings::default(), zone).await?.respond(meter).await
        }
    };
    Ok(response?)
}

/// The time zone of the times in a table.
fn zone_of(range: &Range) -> Result<TimeZone, Problem> {
    let Some(name) = range.tz.as_deref() else { return Ok(TimeZone::UTC) };
    let zone = TimeZoneDatabase::bundled().get(name);
    zone.map_err(|_| Problem::new(Code::BadParameter).because("`tz` must be a name such as Europe/Berlin"))
}

fn calendar_of(range: &Range) -> Result<Option<Calendar>, Problem> {
    let bad = |error: &str| Problem::new(Code::BadParameter).because(error);
    let Some(zone) = range.tz.as_deref() else { return Ok(None) };
    let Some(period) = range.step.and_then(Period::of) else {
        return match range.format {
            Some(Format::Csv) => Ok(None),
            _ => Err(bad("`tz` is for steps of a day or a week, aggregate=sum&step=1d, and for format=csv")),
        };
    };
    if range.site.is_some() {
        return Err(bad("`tz` and `site` exclude each other: query a node of that site"));
    }
    let calendar = Calendar::new(period, Some(zone));
    calendar.map(Some).ok_or_else(|| bad("`tz` must be a name such as Europe/Berlin"))
}

/// The number of points that a chart requests.
fn chart_of(range: &Range) -> Result<Option<(usize, Downsample)>, Problem> {
    let bad = |error: &str| Err(Problem::new(Code::BadParameter).because(error));
    match (range.points, range.downsample) {
        (None, None) => Ok(None),
        (None, Some(_)) => bad("`downsample` needs `points`"),
        (Some(_), _) if range.aggregate.is_some() => bad("`points` and `aggregate` exclude each other"),
        (Some(_), _) if range.metric == WHOLE_EVENTS => bad("`points` needs a single metric"),
        (Some(points), _) if !(2..=CHART_POINTS_MAX).contains(&points) => bad("`points` must be from 2 to 10000"),
        (Some(points), how) => Ok(Some((points, how.unwrap_or_default()))),
    }
}

/// The query without its device.
fn checked(range: Range, now: Timestamp, meter: Meter) -> Result<Query, Problem> {
    let bad = |error: &str| Err(Problem::new(Code::BadParameter).because(error));
    let end = range.end.map_or(now, |end| end.0);
    let start = range.start.map_or(end.saturating_sub(DEFAULT_RANGE), |start| start.0);
    if start > end {
        return bad("`start` is after `end`");
    }
    if range.aggregate.is_some() != range.step.is_some() {
        return bad("`aggregate` and `step` need each other: aggregate=mean&step=1m");
    }
    if range.step.is_some_and(|step| step <= Span::ZERO) {
        return bad("`step` must be longer than 0s");
    }
    Ok(Query {
        device_id: String::new(),
        tenant: range.tenant,
        metric: range.metric,
        start,
        end,
        aggregate: range.aggregate.map(|aggregate| match aggregate {
            Aggregate::Count => QueryAggregate::Count,
            Aggregate::Sum => QueryAggregate::Sum,
            Aggregate::Min => QueryAggregate::Min,
            Aggregate::Max => QueryAggregate::Max,
            Aggregate::Mean => QueryAggregate::Mean,
            Aggregate::First => QueryAggregate::First,
            Aggregate::Last => QueryAggregate::Last,
        }),
        step: range.step,
        limit: range
            .limit
            .unwrap_or(if range.points.is_some() { QUERY_POINTS_MAX } else { QUERY_POINTS_DEFAULT })
            .clamp(1, QUERY_POINTS_MAX),
        meter,
        ..Query::default()
    })
}
