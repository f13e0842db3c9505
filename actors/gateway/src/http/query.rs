//! `GET /v1/query`: a range of one metric, of one device or of many (`many`).

use std::sync::Arc;

use axum::{
    Extension, Json,
    extract::State,
    response::{IntoResponse, Response},
};
use hyper::HeaderMap;
use jiff::tz::{TimeZone, TimeZoneDatabase};
use millpond_core::{
    calendar::{Calendar, Period},
    downsample,
    limits::{QUERY_POINTS_DEFAULT, QUERY_POINTS_MAX},
    time::{Span, Timestamp},
};
use serde::{Deserialize, Serialize, Serializer, ser::SerializeSeq};
use serde_json::Value;

pub(super) mod csv;
mod days;
pub(super) mod many;

use self::csv::{Format, Table};
use super::{
    Server,
    login::Who,
    params::{At, Params},
    problem::{Code, Problem},
};
use crate::{
    api::{other_sites::Question, series::By, warnings::Warnings},
    backend::{Query, QueryAggregate, QueryAnswer, WHOLE_EVENTS},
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

/// How the points of a chart are selected.
#[derive(Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Downsample {
    #[default]
    Lttb,
    MinMax,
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
    let mut query = checked(range, server.env.wall())?;
    if site.is_some() && (device.is_none() || device_type.is_some() || by.is_some()) {
        return Err(Problem::new(Code::BadParameter).because("`site` needs a single device in `device_id`"));
    }
    if site.is_none()
        && let Some(selection) = many::selection(&server, device.as_deref(), device_type, by).await?
    {
        if chart.is_some() {
            return Err(Problem::new(Code::BadParameter).because("`points` needs a single device: use `aggregate`"));
        }
        return many::respond(&server, selection, query, calendar, format, zone).await;
    }
    query.device_id = device.unwrap_or_default();
    let mut answer = if let Some(calendar) = calendar {
        days::ask(&server, query, &calendar).await?
    } else if let Some(site) = site {
        let (device_id, metric) = (query.device_id.clone(), query.metric.clone());
        let found = server.node.site()?.query_other_site(&site, Question::Query { query }).await?;
        QueryAnswer {
            device_id,
            metric,
            points: points_of(&found),
            truncated: found["truncated"] == true,
            summarized: Vec::new(),
            warnings: Warnings::default(),
        }
    } else {
        server.node.query(query).await?
    };
    if let Some((count, how)) = chart {
        let plain: Vec<(f64, f64)> = answer.points.iter().map(|(ms, value)| (*ms, number(value))).collect();
        let mut kept = how.of(&plain, count).into_iter().peekable();
        let mut at = 0..;
        answer.points.retain(|_| kept.next_if_eq(&at.next().unwrap_or(usize::MAX)).is_some());
    }
    Ok(match format {
        Format::Json => Json(Answer::of(&answer)).into_response(),
        Format::Csv => table(answer, zone).into_response(),
    })
}

/// The points in another site's response.
fn points_of(found: &Value) -> Vec<(f64, Value)> {
    let points = found["points"].as_array().map_or(&[][..], Vec::as_slice);
    points.iter().filter_map(|point| Some((point[0].as_f64()?, point[1].clone()))).collect()
}

fn table(answer: QueryAnswer, zone: TimeZone) -> Table {
    let QueryAnswer { device_id, metric, points, truncated, warnings, .. } = answer;
    let is_whole = metric == WHOLE_EVENTS;
    let title = if is_whole { vec![device_id] } else { vec![device_id, metric.clone()] };
    let columns = if is_whole { Table::columns_of_events(points) } else { vec![(metric, points)] };
    Table { title, columns, truncated, warnings, zone }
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

impl Downsample {
    fn of(self, points: &[(f64, f64)], count: usize) -> Vec<usize> {
        match self {
            Downsample::Lttb => downsample::lttb(points, count),
            Downsample::MinMax => downsample::min_max(points, count),
        }
    }
}

/// Booleans are 0 and 1, as in windows; text is not drawn in a chart.
fn number(value: &Value) -> f64 {
    value.as_f64().or_else(|| value.as_bool().map(|on| f64::from(u8::from(on)))).unwrap_or(f64::NAN)
}

/// The query without its device.
fn checked(range: Range, now: Timestamp) -> Result<Query, Problem> {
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
        many: None,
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
    })
}

/// The response as it is written: whole milliseconds without a fraction, and `truncated` only when it is true.
#[derive(Serialize)]
struct Answer<'a> {
    device_id: &'a str,
    metric: &'a str,
    points: Points<'a>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    truncated: bool,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    summarized: &'a [crate::backend::Summarized],
    #[serde(skip_serializing_if = "Warnings::is_empty")]
    warnings: &'a Warnings,
}

impl<'a> Answer<'a> {
    fn of(answer: &'a QueryAnswer) -> Answer<'a> {
        Answer {
            device_id: &answer.device_id,
            metric: &answer.metric,
            points: Points(&answer.points),
            truncated: answer.truncated,
            summarized: &answer.summarized,
            warnings: &answer.warnings,
        }
    }
}

struct Points<'a>(&'a [(f64, Value)]);

impl Serialize for Points<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut points = serializer.serialize_seq(Some(self.0.len()))?;
        for (ms, value) in self.0 {
            if ms.fract() == 0.0 {
                points.serialize_element(&(*ms as i64, value))?;
            } else {
                points.serialize_element(&(ms, value))?;
            }
        }
        points.end()
    }
}
