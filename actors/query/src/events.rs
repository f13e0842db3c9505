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

/// Puts the computed metrics that stand alone into the event of their time. `events` are in the order of time.
pub fn unite(events: &mut Vec<(f64, Json)>, is_computed: impl Fn(&str) -> bool) {
    let is_alone =
        |event: &Json| event["metrics"].as_object().is_some_and(|metrics| metrics.keys().all(|name| is_computed(name)));
    events.dedup_by(|(later_ms, later), (earlier_ms, earlier)| {
        if later_ms != earlier_ms || time_of(later) != time_of(earlier) {
            return false;
        }
        let Some((more, known)) = later["metrics"].as_object().zip(earlier["metrics"].as_object()) else {
            return false;
        };
        if more.keys().any(|name| known.contains_key(name)) {
            return false;
        }
        if is_alone(earlier) {
            std::mem::swap(earlier, later);
        } else if !is_alone(later) {
            return false;
        }
        for (name, value) in later["metrics"].as_object().into_iter().flatten() {
            earlier["metrics"][name] = value.clone();
        }
        true
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_revised_metric_joins_its_event_in_either_order() {
        let event = (1.0, serde_json::json!({"time_ns": 1_000_000, "seq": 4, "metrics": {"force": 2.0}}));
        let revised = (1.0, serde_json::json!({"time_ns": 1_000_000, "metrics": {"load": 3.0}}));
        let whole = (1.0, serde_json::json!({"time_ns": 1_000_000, "seq": 4, "metrics": {"force": 2.0, "load": 3.0}}));
        for mut events in [vec![event.clone(), revised.clone()], vec![revised, event]] {
            unite(&mut events, |_| false);
            assert_eq!(events.len(), 2);
            unite(&mut events, |metric| metric == "load");
            assert_eq!(events, std::slice::from_ref(&whole));
        }
    }
}
