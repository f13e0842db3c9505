//! Runs a computed metric over stored events.

use std::collections::BTreeSet;

use millpond_api::plant::ComputedPreview;
use millpond_core::{
    expr::Expr,
    plant::{ComputedSpec, Plant, PlantSpec},
    problem::did_you_mean,
    stream::Computer,
    time::Timestamp,
};
use millpond_query::{ApiError, Query, budget::Meter, epoch_ms, events, json_of, series::DeviceTypes};

use super::Floor;

const EVENTS_MAX: usize = 500;

pub async fn of(
    floor: &Floor,
    computed: ComputedSpec,
    device: &str,
    meter: Meter,
) -> Result<ComputedPreview, ApiError> {
    let expr = Expr::compile(&computed.expr).map_err(|error| ApiError::Invalid(error.message))?;
    let spec = PlantSpec { computed: vec![computed.clone()], ..PlantSpec::default() };
    if let Some(problem) = spec.problems(&[], &[]).first() {
        return Err(ApiError::Invalid(problem.of_entry("computed", &computed.name)));
    }
    let query = Query {
        newest_first: true,
        limit: EVENTS_MAX,
        meter,
        ..Query::of_events(device, Timestamp::MIN..Timestamp::MAX)
    };
    let found = floor.queries.query(query).await?;
    let events = found.points;
    let plant = Plant::new(spec, None);
    let types = DeviceTypes::new(&floor.queries.device_types());
    let device_type = types.of(device).unwrap_or_default();
    let mut computer = Computer::default();
    let mut preview = ComputedPreview { warnings: found.warnings, ..ComputedPreview::default() };
    let oldest_first = events.iter().rev().map(|(_, event)| (device, event));
    for batch in events::batches(oldest_first, |name| expr.metrics().any(|input| input == name)) {
        let Some(extended) = computer.extend(&plant, &batch, &|_| true, &|_| device_type) else { continue };
        let results =
            extended.columns.last().into_iter().flat_map(|column| (0..batch.rows()).map(|row| column.value(row)));
        let points =
            batch.times.iter().zip(results).filter_map(|(time, result)| Some((epoch_ms(*time), json_of(result?))));
        preview.points.extend(points);
    }
    preview.problems.extend(computer.take_errors().into_values());
    let sent = events.iter().filter_map(|(_, event)| event["metrics"].as_object()).flatten();
    let sent = BTreeSet::from_iter(sent.map(|(name, _)| name.as_str()));
    for input in expr.metrics().filter(|input| !sent.contains(input)) {
        let meant = did_you_mean(input, sent.iter().copied()).map(|meant| format!(": {meant}")).unwrap_or_default();
        preview.problems.push(format!("the last {} events of {device} have no `{input}`{meant}", events.len()));
    }
    Ok(preview)
}
