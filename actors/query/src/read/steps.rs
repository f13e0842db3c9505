//! One value per step: from the journals if they have the aggregate and the steps, else from `parts` or `folds`.

use std::collections::BTreeMap;

use millpond_core::{limits::QUERY_POINTS_MAX, signal::is_outage, time::Timestamp};
use serde_json::{Value, json};

use super::{
    Plan,
    cursor::Cursor,
    devices::{Devices, SERIES_MAX, too_many_series, unless_unknown},
    folds, parts,
    values::{Side, nearest},
};
use crate::{
    ApiError, Form, Query, QueryAggregate,
    budget::bytes_of,
    historian::{Certainty, Fill, Point, Statistic, Steps, ms_of, number_of, time_of},
    scope::DeviceId,
    series::{By, Selection},
    warnings::{Listed, Warnings},
};

/// So many devices show whether a metric without numbers is text.
const PROBED_MAX: usize = 3;

pub async fn read(plan: &Plan, steps: &Steps, devices: &Devices) -> Result<Listed<Cursor>, ApiError> {
    if steps.statistic == Statistic::AtStart && devices.by() != By::Device {
        return Err(ApiError::Invalid("aggregate=at_start needs a single device, or by=device".into()));
    }
    if (plan.fill.is_some() || steps.statistic.is_over_time()) && steps.count() > QUERY_POINTS_MAX as u64 {
        return Err(too_many_steps());
    }
    let needs_all = plan.fill.is_some() || plan.newest_first;
    let is_as_read = !needs_all && plan.resumed.is_none();
    let limit = if needs_all { QUERY_POINTS_MAX } else { plan.query.limit };
    let mut found = computed(plan, &remaining(plan, steps), devices, limit, is_as_read).await?;
    if !steps.statistic.accepts_text()
        && plan.resumed.is_none()
        && found.items.iter().all(|series| series.points.is_empty() && !series.truncated)
    {
        refuse_text(plan, steps, devices).await?;
    }
    if is_as_read && matches!(devices, Devices::One(_)) {
        return Ok(found);
    }
    for series in &mut found.items {
        series.load(&plan.query.meter).await?;
        if needs_all && series.truncated {
            return Err(too_many_steps());
        }
    }
    if let Some(fill) = plan.fill {
        fill_all(plan, steps, devices, fill, &mut found).await?;
    }
    let of_each = share(plan.query.limit, found.items.len());
    for series in &mut found.items {
        if plan.is_finished(&series.name) {
            series.set_steps(Vec::new(), false);
        }
        series.arrange(plan.newest_first, plan.position(&series.name), of_each);
    }
    Ok(found)
}

/// An aggregate of numbers would be empty for a metric of text, as if it had no readings.
async fn refuse_text(plan: &Plan, steps: &Steps, devices: &Devices) -> Result<(), ApiError> {
    for device in devices.members(plan).await?.items.iter().take(PROBED_MAX) {
        let query = Query { start: steps.start, end: steps.end, limit: 1, ..plan.values_of(device) };
        let first = async { Cursor::open(&plan.source, query).await?.next().await };
        if let Some((_, Value::String(text))) = unless_unknown(first.await)?
            && !is_outage(&text)
        {
            return Err(ApiError::Invalid(format!(
                "`{}` of {device} is text, and this aggregate needs numbers: use count, first, last, changes or time_in_state",
                plan.query.metric()
            )));
        }
    }
    Ok(())
}

/// The steps that earlier responses did not have. Filling needs the others too.
fn remaining(plan: &Plan, steps: &Steps) -> Steps {
    let Some(resumed) = plan.resumed.as_ref().filter(|_| plan.fill.is_none()) else { return steps.clone() };
    let Steps { mut start, mut end, .. } = *steps;
    match plan.newest_first {
        true => end = resumed.times().max().unwrap_or(end).clamp(start, end),
        false => start = resumed.times().min().map_or(start, |last| steps.around(last).1).clamp(start, end),
    }
    Steps { start, end, ..steps.clone() }
}

/// The first `limit` steps of each series. With `shares_limit`, each needs only its share of them.
async fn computed(
    plan: &Plan,
    steps: &Steps,
    devices: &Devices,
    limit: usize,
    shares_limit: bool,
) -> Result<Listed<Cursor>, ApiError> {
    let Statistic::Plain(aggregate) = steps.statistic else { return folds::read(plan, steps, devices, limit).await };
    let numbers = of_numbers(plan, steps, aggregate, devices, limit, shares_limit).await?;
    if !steps.statistic.accepts_text() || numbers.items.iter().any(|series| !series.points.is_empty()) {
        return Ok(numbers);
    }
    let mut texts = folds::read(plan, steps, devices, limit).await?;
    texts.warnings.add(numbers.warnings);
    texts.warnings.add(numbers.items.into_iter().flat_map(|series| series.warnings));
    Ok(texts)
}

pub(super) async fn of_numbers(
    plan: &Plan,
    steps: &Steps,
    aggregate: QueryAggregate,
    devices: &Devices,
    limit: usize,
    shares_limit: bool,
) -> Result<Listed<Cursor>, ApiError> {
    let (start, end, step) = (steps.start, steps.end, steps.grid.epoch_step());
    let query = Query { start, end, form: Form::steps(aggregate, step), limit, ..plan.query.clone() };
    Ok(match devices {
        _ if step.is_none() => parts::read(plan, steps, devices, aggregate, query).await?,
        Devices::One(device) => {
            let query = Query { page_bytes: Some(plan.page_bytes), ..query.with_device(device) };
            Listed::complete(vec![Cursor::open(&plan.source, query).await?])
        }
        Devices::Many(selection) => of_many(plan, devices, selection, query, shares_limit).await?,
    })
}

async fn of_many(
    plan: &Plan,
    devices: &Devices,
    selection: &Selection,
    query: Query,
    shares_limit: bool,
) -> Result<Listed<Cursor>, ApiError> {
    let Listed { items, warnings } =
        plan.series(selection, &Query { meter: query.meter.part(), ..query.clone() }).await?;
    let of_each = if shares_limit { share(query.limit, items.len()) } else { query.limit };
    let bytes = |count: usize| count * size_of::<(i64, f64)>() + count.min(of_each) * size_of::<(f64, Value)>();
    query.meter.add(items.iter().map(|series| bytes(series.points.len())).sum())?;
    let cursors = items.into_iter().map(|series| {
        let points = series.points.iter().take(of_each).map(|(at, value)| (ms_of(Timestamp(*at)), json!(value)));
        let mut cursor = Cursor::of(devices.series_name(&series.key()), points.collect());
        cursor.truncated = series.truncated || series.points.len() > of_each;
        cursor
    });
    Ok(Listed { items: cursors.collect(), warnings })
}

async fn fill_all(
    plan: &Plan,
    steps: &Steps,
    devices: &Devices,
    fill: Fill,
    found: &mut Listed<Cursor>,
) -> Result<(), ApiError> {
    let Listed { items, warnings } = found;
    if matches!(fill, Fill::Previous | Fill::Linear) && steps.statistic.is_level() && devices.by() == By::Device {
        // A device without a reading in the range may have one before it.
        let members = devices.members(plan).await?.noting(warnings);
        let mut silent = BTreeMap::from_iter(members.into_iter().map(|device| (device.to_string(), device)));
        for series in items.iter_mut() {
            let device = silent.remove(&series.name).unwrap_or_else(|| DeviceId::bare(series.name.clone()));
            add_neighbors(plan, steps, fill, &device, series, warnings).await?;
        }
        for (name, device) in silent {
            let mut series = Cursor::of(name, Vec::new());
            unless_unknown(add_neighbors(plan, steps, fill, &device, &mut series, warnings).await)?;
            items.extend((!series.points.is_empty()).then_some(series));
            if items.len() > SERIES_MAX {
                return Err(ApiError::Invalid(too_many_series()));
            }
        }
        items.sort_by(|a, b| a.name.cmp(&b.name));
    } else if items.is_empty() && devices.by() == By::None {
        items.push(Cursor::of(devices.title(), Vec::new()));
    }
    if steps.count() * items.len() as u64 > QUERY_POINTS_MAX as u64 {
        return Err(too_many_steps());
    }
    for series in items {
        let known = Vec::from(std::mem::take(&mut series.points)).into_iter().map(|(ms, value)| (time_of(ms), value));
        let known: Vec<Point> = known.collect();
        let with_values = Vec::from_iter(known.iter().map(|(begin, _)| *begin));
        let filled = fill.apply(steps, known, &plan.query.meter)?;
        series.has_known = steps.statistic.covers_time();
        if series.has_known {
            plan.query.meter.add(filled.len().saturating_sub(with_values.len()) * 2 * size_of::<(u64, Certainty)>())?;
            for (begin, _) in filled.iter().filter(|(begin, _)| with_values.binary_search(begin).is_err()) {
                series.set_certainty(*begin, Certainty::default());
            }
        }
        series.set_steps(filled, false);
    }
    Ok(())
}

/// Adds the readings next to the range to the steps of a device.
async fn add_neighbors(
    plan: &Plan,
    steps: &Steps,
    fill: Fill,
    device: &DeviceId,
    series: &mut Cursor,
    warnings: &mut Warnings,
) -> Result<(), ApiError> {
    let as_step = |(time, value): Point| {
        let value = steps.statistic.usable(value)?;
        Some((ms_of(time), number_of(&value).map_or(value, Value::from)))
    };
    let usable_for = Some(steps.statistic);
    series.points.reserve_exact(2);
    if let Some(point) = nearest(plan, device, Side::Before(steps.start), usable_for, warnings).await?.and_then(as_step)
    {
        plan.query.meter.add(bytes_of(&point.1))?;
        series.points.push_front(point);
    }
    if fill == Fill::Linear {
        let after = nearest(plan, device, Side::From(steps.end), usable_for, warnings).await?;
        series.points.extend(after.and_then(as_step));
    }
    Ok(())
}

/// The limit is for all series together.
fn share(limit: usize, series: usize) -> usize {
    (limit / series.max(1)).max(1)
}

fn too_many_steps() -> ApiError {
    ApiError::Invalid(format!(
        "the result has more than {QUERY_POINTS_MAX} steps: use a longer `step` or a shorter range"
    ))
}
