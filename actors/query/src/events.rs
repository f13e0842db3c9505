//! Whole events in a response, and their way back into batches.

use millpond_core::{
    batch::{Batch, BatchBuilder},
    marks::Marks,
    readings::Event,
    time::Timestamp,
    value::{Quality, Value, ValueType},
};
use serde::Deserialize;
use serde_json::json;

use crate::{Json, json_of};

/// The form in a response, with the full precision of the time.
pub(crate) fn json_with(event: &Event<'_>, only: Option<&[String]>) -> Json {
    let cells = event.cells().filter(|(name, _)| only.is_none_or(|only| only.iter().any(|wanted| wanted == name)));
    let metrics: serde_json::Map<String, Json> = cells.map(|(name, value)| (name.to_owned(), json_of(value))).collect();
    let mut json = json!({ "time_ns": event.time.0 });
    json["metrics"] = metrics.into();
    if let Some(seq) = event.seq {
        json["seq"] = json!(seq);
    }
    if event.marks.quality() != Quality::Good {
        json["quality"] = json!(event.marks.quality());
    }
    if event.marks.is_repeat() {
        json["repeated"] = true.into();
    }
    if let Some(sent) = event.marks.sent_time() {
        json["sent_time_ns"] = sent.0.into();
    }
    json
}

/// The time of an event in a response.
pub fn time_of(event: &Json) -> Timestamp {
    Timestamp(event["time_ns"].as_i64().unwrap_or_default())
}

/// Events of a response as batches, in the same order, with the metrics that `has_metric` accepts.
pub fn batches<'a>(events: impl Iterator<Item = (&'a str, &'a Json)>, has_metric: impl Fn(&str) -> bool) -> Vec<Batch> {
    let mut batches = Vec::new();
    let mut builder = BatchBuilder::default();
    let mut shape: Vec<(&str, ValueType)> = Vec::new();
    let mut cells = Vec::new();
    for (device, event) in events {
        cells.clear();
        let metrics = event["metrics"].as_object().into_iter().flatten().filter(|(name, _)| has_metric(name));
        cells.extend(metrics.map(|(name, value)| (name.as_str(), value_of(value))));
        let of_event = cells.iter().map(|(name, value)| (*name, value.value_type()));
        // A builder would put the row beside earlier ones of its shape.
        if !of_event.clone().eq(shape.iter().copied()) {
            batches.append(&mut builder.finish());
            shape = of_event.collect();
        }
        builder.begin(device);
        builder.time(time_of(event));
        builder.marks(marks_of(event));
        for (name, value) in &cells {
            builder.cell(name, *value);
        }
        builder.end();
    }
    batches.append(&mut builder.finish());
    batches
}

/// JSON has `null` for a number that is not finite.
fn value_of(value: &Json) -> Value<'_> {
    match value {
        Json::Bool(on) => Value::Bool(*on),
        Json::String(text) => Value::Text(text),
        other => other.as_i64().map_or_else(|| Value::F64(other.as_f64().unwrap_or(f64::NAN)), Value::I64),
    }
}

fn marks_of(event: &Json) -> Marks {
    let quality = event.get("quality").and_then(|quality| Quality::deserialize(quality).ok()).unwrap_or_default();
    let marks = Marks::from(quality);
    if event.get("repeated").is_some() { marks.repeated() } else { marks }
}
