//! Runs a computed metric over stored events.

use std::{collections::BTreeSet, sync::Arc};

use millpond_api::plant::ComputedPreview;
use millpond_core::{
    batch::{Batch, Metric, Shape},
    expr::Expr,
    plant::{ComputedSpec, Plant, PlantSpec, computed::Computer},
    problem::did_you_mean,
    time::Timestamp,
    value::{Quality, Value},
};
use millpond_query::{ApiError, Json, Query, budget::Meter, historian::time_of, json_of, series::DeviceTypes};
use serde::Deserialize;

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
    for (ms, event) in events.iter().rev() {
        let extended =
            computer.extend(&plant, &inputs(&expr, device, time_of(*ms), event), &|_| true, &|_| device_type);
        preview.points.extend(extended.and_then(|batch| Some((*ms, json_of(batch.columns.last()?.value(0)?)))));
    }
    preview.problems.extend(computer.take_errors().map(|(_, error)| error));
    let sent = events.iter().filter_map(|(_, event)| event["metrics"].as_object()).flatten();
    let sent = BTreeSet::from_iter(sent.map(|(name, _)| name.as_str()));
    for input in expr.metrics().filter(|input| !sent.contains(input)) {
        let meant = did_you_mean(input, sent.iter().copied()).map(|meant| format!(": {meant}")).unwrap_or_default();
        preview.problems.push(format!("the last {} events of {device} have no `{input}`{meant}", events.len()));
    }
    Ok(preview)
}

fn inputs(expr: &Expr, device: &str, time: Timestamp, event: &Json) -> Batch {
    let value = |name: &str| match &event["metrics"][name] {
        Json::Bool(on) => Some(Value::Bool(*on)),
        Json::String(text) => Some(Value::Text(text)),
        other => other.as_f64().map(Value::F64),
    };
    let metric =
        |name: &str| Some(Metric { name: name.into(), value_type: value(name)?.value_type(), unit: "".into() });
    let mut batch = Batch::empty(Arc::new(Shape::new(expr.metrics().filter_map(metric).collect())));
    batch.push_run(device, 1);
    batch.times = vec![time];
    batch.marks = vec![Quality::deserialize(&event["quality"]).unwrap_or_default().into()];
    batch.columns.iter_mut().zip(batch.shape.metrics()).for_each(|(column, metric)| column.push(value(&metric.name)));
    batch
}
