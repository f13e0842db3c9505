//! Whether a policy lets a device install now.

use millpond_api::{devices::Fields, firmware::FirmwarePolicy};
use millpond_core::{
    alert::{Hours, LocalTime},
    batch::BatchBuilder,
    expr::{EventView, Expr},
    time::{Span, Timestamp},
    value::Value,
};
use millpond_query::{ApiError, Json};

use crate::{catalog::Rollout, require};

pub fn check(policy: &FirmwarePolicy) -> Result<(), ApiError> {
    let waves = &policy.waves;
    let rise = waves.first() > Some(&0) && waves.is_sorted_by(|a, b| a < b) && waves.last() <= Some(&100);
    require(rise, "`waves` must be rising percentages, such as 5, 25, 100")?;
    require(policy.failures_max <= 100, "`failures_max` must be a percentage")?;
    let month = Span::ZERO..=Span::from_secs(30 * 86_400);
    require(
        month.contains(&policy.healthy_for) && month.contains(&policy.patience),
        "`healthy_for` and `patience` are at most 30d",
    )?;
    hours(policy, None).map_err(ApiError::Invalid)?;
    let when = policy.when.as_deref().map(Expr::compile).transpose();
    when.map(drop).map_err(|error| ApiError::Invalid(format!("`when` is invalid: {error}")))
}

fn hours(policy: &FirmwarePolicy, zone: Option<&str>) -> Result<Option<Hours>, String> {
    let time =
        LocalTime::new(policy.time_zone.as_deref().or(zone)).ok_or("the time zone is not one such as Europe/Berlin")?;
    let hours = policy.hours.as_ref().map(|hours| Hours::new(hours, time)).transpose();
    hours.map_err(|error| format!("{error}, such as Mon-Fri 22:00-05:00"))
}

/// Why not. A value that the state lacks is an obstacle.
pub fn obstacle(
    rollout: &Rollout,
    time: Timestamp,
    zone: Option<&str>,
    device: &str,
    state: &Fields,
) -> Option<String> {
    let policy = &rollout.policy;
    if !hours(policy, zone).is_ok_and(|hours| hours.is_none_or(|hours| hours.next(time) == time)) {
        return Some("it is outside the maintenance hours".into());
    }
    if state.get("battery").and_then(Json::as_f64) < policy.min_battery {
        return Some("its battery is too low, or not reported".into());
    }
    let when = Expr::compile(policy.when.as_ref()?).ok()?;
    let mut builder = BatchBuilder::default();
    builder.begin(device);
    builder.time(time);
    // An event needs a value.
    builder.cell("$", Value::Bool(true));
    for name in when.metrics() {
        let nested = || {
            name.split_once('.')
                .and_then(|(first, rest)| rest.split('.').try_fold(state.get(first)?, |of, key| of.get(key)))
        };
        match state.get(name).or_else(nested) {
            Some(Json::Bool(flag)) => builder.cell(name, Value::Bool(*flag)),
            Some(Json::String(text)) => builder.cell(name, Value::Text(text)),
            Some(Json::Number(number)) => builder.cell(name, Value::F64(number.as_f64().unwrap_or(f64::NAN))),
            _ => continue,
        };
    }
    builder.end();
    let (batches, device_type) = (builder.finish(), &rollout.device_type);
    let holds =
        batches.iter().any(|batch| when.is_true(&EventView { batch, row: 0, device, device_type, time }) == Ok(true));
    (!holds).then(|| format!("`{}` is not true", when.source()))
}
