//! One metric of many devices, as one or several series.

use axum::response::Response;
use futures_util::{StreamExt, TryStreamExt, stream};
use jiff::tz::TimeZone;
use millpond_api::devices::{DeviceFilter, DeviceQuery};
use millpond_core::{
    calendar::Calendar,
    limits::{LIST_LINES_MAX, QUERY_POINTS_MAX},
    schema::Pattern,
};
use millpond_query::{
    ApiError, Query, WHOLE_EVENTS,
    budget::Meter,
    series::{By, DeviceTypes, Selection, Series, SeriesQuery},
    warnings::{Listed, Warnings},
};
use serde_json::{Value, json};

use super::{
    Code,
    csv::{Format, Table},
    cursor::{Cursor, PAGE_BYTES, Source},
    days,
};
use crate::{Server, problem::Problem};

/// Maximum number of series in a response.
pub const SERIES_MAX: usize = 100;
/// Number of devices that are queried concurrently.
const QUERIES: usize = 4;
/// Number of devices that are listed at once.
pub const DEVICES_PAGE: usize = LIST_LINES_MAX;
/// Stands for devices that have no type. No type can have this name.
const UNTYPED: &str = "(no type)";

/// The devices that a request selects; `None` when it is about one device, whose name may contain a comma or a star.
pub async fn selection(
    server: &Server,
    tenant: Option<&str>,
    device: Option<&str>,
    device_type: Option<String>,
    by: Option<By>,
) -> Result<Option<Selection>, Problem> {
    let is_exact = match device {
        Some(device) if device.contains([',', '*']) => is_known(server, tenant, device).await?,
        _ => true,
    };
    if is_exact && device.is_some() && device_type.is_none() && by.is_none() {
        return Ok(None);
    }
    let devices: Vec<String> = match device {
        None => Vec::new(),
        Some(device) if is_exact => vec![device.to_owned()],
        Some(list) => list.split(',').map(str::trim).filter(|name| !name.is_empty()).map(str::to_owned).collect(),
    };
    let by = by.unwrap_or(if devices.len() > 1 { By::Device } else { By::None });
    Ok(Some(Selection { devices, device_type, by }))
}

async fn is_known(server: &Server, tenant: Option<&str>, device: &str) -> Result<bool, Problem> {
    // A device of another tenant must not decide what the name means.
    if let Some(tenant) = tenant {
        let only = DeviceFilter::new(Some(device), None, None);
        let asked = DeviceQuery { after: None, tenant: Some(tenant.to_owned()), only, limit: DEVICES_PAGE };
        return Ok(server.node.devices.devices(asked).await?.items.iter().any(|known| known.name() == device));
    }
    match server.node.devices.device(device).await {
        Ok(_) => Ok(true),
        Err(ApiError::NotFound(_)) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// The response to a query over many devices. `query.device_id` is unused.
pub async fn respond(
    server: &Server,
    selection: Selection,
    query: Query,
    calendar: Option<Calendar>,
    format: Format,
    zone: TimeZone,
) -> Result<Response, Problem> {
    let (metric, meter) = (query.metric.clone(), query.meter.clone());
    let title = match (selection.devices.as_slice(), &selection.device_type) {
        ([], None) => "all".to_owned(),
        ([], Some(of)) => of.clone(),
        (devices, _) => devices.join(","),
    };
    let found = match query.aggregate {
        Some(_) => aggregated(server, &selection, query, calendar, &title).await?,
        None => single(server, &selection, query).await?,
    };
    Ok(written(title, metric, found, format, zone, meter).await?)
}

async fn written(
    title: String,
    metric: String,
    found: Listed<Cursor>,
    format: Format,
    zone: TimeZone,
    meter: Meter,
) -> Result<Response, ApiError> {
    let Listed { items: series, warnings } = found;
    match format {
        Format::Json => super::json::many(&metric, series, warnings, meter).await,
        Format::Csv => Table::of(vec![title, metric], series, warnings, zone).await?.respond(meter).await,
    }
}

async fn aggregated(
    server: &Server,
    selection: &Selection,
    query: Query,
    calendar: Option<Calendar>,
    title: &str,
) -> Result<Listed<Cursor>, Problem> {
    let (limit, meter) = (query.limit, query.meter.clone());
    let query = Query { meter: meter.part(), ..query };
    let asked =
        SeriesQuery { selection: selection.clone(), query, series_max: SERIES_MAX, values_max: QUERY_POINTS_MAX };
    let series = match calendar {
        None => server.node.queries.series(asked).await?,
        Some(calendar) => days::series(server, asked, &calendar).await?,
    };
    let points: usize = series.items.iter().map(|series| series.points.len()).sum();
    meter.add(points * size_of::<(i64, f64)>() + points.min(limit) * size_of::<(f64, Value)>())?;
    Ok(Listed { items: named(series.items, selection.by, title, limit), warnings: series.warnings })
}

/// Names the series, and limits the number of points of all of them together.
fn named(series: Vec<Series>, by: By, title: &str, limit: usize) -> Vec<Cursor> {
    let of_each = (limit / series.len().max(1)).max(1);
    let found = series.into_iter().map(|series| {
        let truncated = series.truncated || series.points.len() > of_each;
        let points = series.points.iter().take(of_each).map(|(at, value)| (*at as f64 / 1e6, json!(value))).collect();
        let name = match by {
            By::None => title.to_owned(),
            By::Type if series.name.is_empty() => UNTYPED.to_owned(),
            By::Type | By::Device => series.name,
        };
        let mut series = Cursor::of(name, points);
        series.truncated = truncated;
        series
    });
    found.collect()
}

/// The values of each device, without an aggregate.
async fn single(server: &Server, selection: &Selection, query: Query) -> Result<Listed<Cursor>, Problem> {
    let bad = |error: String| Problem::new(Code::BadParameter).because(error);
    if selection.by != By::Device {
        let error = "a query over many devices needs `aggregate` and `step` (aggregate=mean&step=1m), or `device_id` with a list of devices";
        return Err(bad(error.into()));
    }
    if query.metric == WHOLE_EVENTS {
        return Err(bad("`metric=*` needs a single device in `device_id`".into()));
    }
    let Listed { items: devices, mut warnings } = devices(server, selection, query.tenant.as_deref()).await?;
    if devices.len() > SERIES_MAX {
        return Err(bad(format!(
            "{} devices match, more than {SERIES_MAX}: combine them with by=type or by=none and an `aggregate`, or select fewer",
            devices.len()
        )));
    }
    let limit = (query.limit / devices.len().max(1)).max(1);
    let page_bytes = Some(PAGE_BYTES / devices.len().max(1));
    let queries = devices.into_iter().map(|name| {
        let query = Query { device_id: name.clone(), limit, page_bytes, ..query.clone() };
        async {
            let source = Source { env: server.env.clone(), node: server.node.clone(), site: None };
            match Cursor::open(name, source, query).await {
                Ok(series) => Ok(Some(series)),
                Err(ApiError::NotFound(_)) => Ok(None),
                Err(error) => Err(Problem::from(error)),
            }
        }
    });
    let answers: Vec<_> = stream::iter(queries).buffered(QUERIES).try_collect().await?;
    let mut items = Vec::new();
    for series in answers.into_iter().flatten() {
        warnings.add(series.warnings.clone());
        if !series.points.is_empty() {
            items.push(series);
        }
    }
    Ok(Listed { items, warnings })
}

/// The names of the selected devices.
async fn devices(server: &Server, selection: &Selection, tenant: Option<&str>) -> Result<Listed<String>, Problem> {
    let Selection { devices, device_type, .. } = selection;
    if device_type.is_none() && !devices.is_empty() && devices.iter().all(|name| !name.contains('*')) {
        return Ok(Listed::complete(devices.clone()));
    }
    let types = DeviceTypes::new(&server.node.queries.device_types());
    let patterns: Vec<Pattern> = devices.iter().map(|name| Pattern::new(name)).collect();
    let is_selected = |name: &str| {
        let is_named = patterns.is_empty() || patterns.iter().any(|pattern| pattern.matches(name));
        is_named && device_type.as_ref().is_none_or(|wanted| types.of(name) == Some(wanted))
    };
    let mut all = all_devices(server, tenant).await?;
    all.items.retain(|name| is_selected(name));
    Ok(all)
}

/// The names of all devices (of a tenant).
pub async fn all_devices(server: &Server, tenant: Option<&str>) -> Result<Listed<String>, ApiError> {
    let (mut names, mut warnings): (Vec<String>, _) = (Vec::new(), Warnings::default());
    loop {
        let asked = DeviceQuery {
            after: names.last().cloned(),
            tenant: tenant.map(str::to_owned),
            limit: DEVICES_PAGE,
            ..DeviceQuery::default()
        };
        let listed = server.node.devices.devices(asked).await?.noting(&mut warnings);
        names.extend(listed.iter().map(|device| device.name().to_owned()));
        if listed.len() < DEVICES_PAGE {
            names.dedup();
            return Ok(Listed { items: names, warnings: warnings.of_names() });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn text(found: Vec<Cursor>, format: Format) -> String {
        let response =
            written("oven-*".into(), "t".into(), Listed::complete(found), format, TimeZone::UTC, Meter::default());
        let response = response.await.expect("a response");
        let body = axum::body::to_bytes(response.into_body(), 1 << 20).await.expect("a body");
        String::from_utf8(body.to_vec()).expect("UTF-8")
    }

    fn series(name: &str, points: &[(i64, f64)]) -> Series {
        Series { name: name.into(), points: points.to_vec(), truncated: false }
    }

    #[tokio::test]
    async fn several_series_have_the_promised_form() {
        let found = || {
            let all = vec![series("", &[(0, 1.5)]), series("oven", &[(0, 2.0), (1_000_000_000, 3.0)])];
            named(all, By::Type, "all", 100)
        };
        let expected = concat!(
            r#"{"metric":"t","series":[{"name":"(no type)","points":[[0,1.5]]},"#,
            r#"{"name":"oven","points":[[0,2.0],[1000,3.0]]}],"truncated":false}"#
        );
        assert_eq!(text(found(), Format::Json).await, expected);
        let expected = "time,(no type),oven\r\n1970-01-01T00:00:00.000Z,1.5,2.0\r\n1970-01-01T00:00:01.000Z,,3.0\r\n";
        assert_eq!(text(found(), Format::Csv).await, expected);
    }

    #[tokio::test]
    async fn the_limit_is_for_all_series_together() {
        let all = vec![series("a", &[(0, 1.0), (1_000_000, 1.0)]), series("b", &[(0, 1.0)])];
        let found = named(all, By::Device, "all", 2);
        assert_eq!(
            found.iter().map(|found| (found.points.len(), found.truncated)).collect::<Vec<_>>(),
            [(1, true), (1, false)]
        );
        assert!(text(found, Format::Json).await.ends_with(r#""truncated":true}"#));
    }
}
