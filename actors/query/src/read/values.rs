//! Single values and whole events, in a range and next to it.

use futures_util::{StreamExt, TryStreamExt, stream};
use millpond_core::time::{Span, Timestamp};

use super::{
    Plan,
    cursor::{Cursor, ROUNDING},
    devices::{Devices, SERIES_MAX, unless_unknown},
};
use crate::{
    ApiError, Form, Query,
    historian::{Point, Statistic, time_of},
    scope::DeviceId,
    series::By,
    warnings::{Listed, Warnings},
};

/// Number of devices that are queried concurrently.
const QUERIES: usize = 4;

#[derive(Clone, Copy)]
pub enum Side {
    Before(Timestamp),
    From(Timestamp),
}

/// A series for each device.
pub async fn read(plan: &Plan, devices: &Devices) -> Result<Listed<Cursor>, ApiError> {
    match devices {
        Devices::One(device) => {
            return Ok(Listed::complete(vec![of_device(plan, DeviceId::bare(device.clone()), 1).await?]));
        }
        _ if plan.chart.is_some() => return Err(invalid("`points` needs a single device: use `aggregate`")),
        _ if devices.by() != By::Device => {
            return Err(invalid(
                "a query over many devices needs `aggregate` and `step` (aggregate=mean&step=1m), or `device_id` with \
                 a list of devices",
            ));
        }
        _ if plan.query.form == Form::Events => {
            return Err(invalid("`metric=*` needs a single device in `device_id`"));
        }
        Devices::Many(_) => {}
    }
    let Listed { items: names, mut warnings } = devices.members(plan).await?;
    let count = names.len();
    if count > SERIES_MAX {
        return Err(invalid(format!(
            "{count} devices match, more than {SERIES_MAX}: combine them with by=type or by=none and an `aggregate`, \
             or select fewer"
        )));
    }
    let queries = names.into_iter().map(|name| async move { unless_unknown(of_device(plan, name, count).await) });
    let mut items: Vec<Cursor> = stream::iter(queries).buffered(QUERIES).try_collect().await?;
    items.iter().for_each(|series| warnings.add(series.warnings.clone()));
    items.retain(|series| !series.points.is_empty());
    Ok(Listed { items, warnings })
}

fn invalid(why: impl Into<String>) -> ApiError {
    ApiError::Invalid(why.into())
}

/// The values of one of `count` devices.
async fn of_device(plan: &Plan, device: DeviceId, count: usize) -> Result<Cursor, ApiError> {
    let name = device.to_string();
    if plan.is_finished(&name) {
        return Ok(Cursor::of(name, Vec::new()));
    }
    // The allocator keeps much of the memory of whole events, which have many small parts.
    let page_bytes = Some(plan.page_bytes / if plan.query.form == Form::Events { 2 } else { count });
    let limit = (plan.query.limit / count).max(1);
    let mut query = Query { limit, page_bytes, newest_first: plan.newest_first, ..plan.values_of(&device) };
    let mut warnings = Warnings::default();
    if plan.with_previous
        && let Some((time, _)) = nearest(plan, &device, Side::Before(query.start), None, &mut warnings).await?
    {
        query.start = time.saturating_sub(ROUNDING);
    }
    let mut series = match (&plan.chart, plan.position(&name)) {
        (Some(chart), _) => chart.read(&plan.source, query, plan.query.start).await?,
        (None, Some(position)) => Cursor::resume(&plan.source, query, position).await?,
        (None, None) => Cursor::open(&plan.source, query).await?,
    };
    series.name = name;
    series.warnings.add(warnings);
    Ok(series)
}

/// The nearest reading on one side of a time, within the longest gap. With `usable_for`, it skips readings that do not
/// count for that aggregate.
pub async fn nearest(
    plan: &Plan,
    device: &DeviceId,
    side: Side,
    usable_for: Option<Statistic>,
    warnings: &mut Warnings,
) -> Result<Option<Point>, ApiError> {
    let reach = |time: Timestamp, sign: i64| plan.gap_max.map(|gap| time.saturating_add(Span(sign * gap.0)));
    let (start, end, newest_first) = match side {
        Side::Before(time) => (reach(time, -1).unwrap_or(Timestamp::MIN), time, true),
        Side::From(time) => (time, reach(time, 1).unwrap_or(Timestamp::MAX), false),
    };
    let query =
        Query { start, end, newest_first, limit: 1, view: plan.query.view.unmarked(), ..plan.values_of(device) };
    let is_usable = |value: &serde_json::Value| usable_for.is_none_or(|of| of.usable(value.clone()).is_some());
    let mut readings = Cursor::open(&plan.source, query.clone()).await?;
    if readings.points.front().is_some_and(|(_, value)| !is_usable(value)) {
        readings = Cursor::all(&plan.source, query).await?;
    }
    let found = loop {
        match readings.next().await? {
            Some((_, value)) if !is_usable(&value) => {}
            found => break found,
        }
    };
    warnings.add(readings.warnings);
    Ok(found.map(|(ms, value)| (time_of(ms), value)))
}
