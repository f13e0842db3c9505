//! Steps that are computed from single values.

use crate::{
    ApiError, Query,
    budget::bytes_of,
    historian::{Fold, Interpolation, POINT_BYTES, Statistic, Steps, time_of},
    warnings::Listed,
};

use super::{
    Plan,
    cursor::Cursor,
    devices::{Devices, SERIES_MAX, too_many_series, unless_unknown},
    values::{Side, nearest},
};

/// Maximum number of steps × devices of an aggregate over time, each of which takes work also without a reading.
const DEVICE_STEPS_MAX: u64 = 20_000_000;
/// Maximum number of devices that are searched for text, only because they have no numbers.
const TEXT_DEVICES_MAX: usize = 1000;

/// The first `limit` steps of each series.
pub async fn read(plan: &Plan, steps: &Steps, devices: &Devices, limit: usize) -> Result<Listed<Cursor>, ApiError> {
    let Listed { items: names, mut warnings } = devices.names(plan).await?;
    if matches!(steps.statistic, Statistic::Plain(_)) && names.len() > TEXT_DEVICES_MAX {
        return Ok(Listed::complete(Vec::new()));
    }
    if steps.statistic.is_over_time() && steps.count().saturating_mul(names.len() as u64) > DEVICE_STEPS_MAX {
        return Err(ApiError::Invalid(format!(
            "{} devices have more than {DEVICE_STEPS_MAX} steps together: use a longer `step`, or select fewer",
            names.len()
        )));
    }
    let (mut items, is_one) = (Vec::new(), matches!(devices, Devices::One(_)));
    for (name, members) in devices.groups(plan, names) {
        let mut fold = Fold::new(steps, members.len(), limit, &plan.query.meter.part());
        let mut series = Cursor::of(name, Vec::new());
        for device in &members {
            let fed = feed(plan, steps, device, &mut fold, &mut series).await;
            if is_one { fed } else { unless_unknown(fed) }?;
            fold.end_device()?;
        }
        let (points, truncated) = fold.finish()?;
        plan.query.meter.add(points.iter().map(|(_, value)| POINT_BYTES + bytes_of(value)).sum())?;
        series.set_steps(points, truncated);
        warnings.add(series.warnings.clone());
        if is_one || !series.points.is_empty() {
            items.push(series);
        }
        if items.len() > SERIES_MAX {
            return Err(ApiError::Invalid(too_many_series()));
        }
    }
    Ok(Listed { items, warnings })
}

/// Gives the fold the readings of a device that matter for the range. `series` gets what they lack.
async fn feed(
    plan: &Plan,
    steps: &Steps,
    device: &str,
    fold: &mut Fold<'_>,
    series: &mut Cursor,
) -> Result<(), ApiError> {
    let Steps { statistic, start, end, .. } = *steps;
    if statistic.is_over_time() || statistic.compares() {
        let usable_for = statistic.compares().then_some(statistic);
        let before = nearest(plan, device, Side::Before(start), usable_for, &mut series.warnings).await?;
        if let Some((time, value)) = before {
            fold.add(time, value)?;
        }
    }
    let mut readings = Cursor::all(&plan.source, Query { start, end, ..plan.values_of(device) }).await?;
    let mut needs_more = true;
    while needs_more && let Some((ms, value)) = readings.next().await? {
        needs_more = fold.add(time_of(ms), value)?;
    }
    series.note(readings.warnings, readings.summarized);
    if needs_more
        && steps.interpolation == Interpolation::Linear
        && let Some((time, value)) = nearest(plan, device, Side::From(end), None, &mut series.warnings).await?
    {
        fold.add(time, value)?;
    }
    Ok(())
}
