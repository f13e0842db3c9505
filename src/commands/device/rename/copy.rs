//! Stores the events of a device again under another name, for a site with nodes of version 0.3 or earlier.

use std::collections::BTreeSet;

use indicatif::ProgressBar;
use millpond_client::{
    http::{HttpError, query_string},
    node::HttpClient,
};
use millpond_core::{
    batch::{Batch, BatchBuilder},
    limits::QUERY_POINTS_MAX,
    time::Timestamp,
    value::{Quality, Value},
};
use millpond_query::{WHOLE_EVENTS, warnings::Warnings};
use serde_json::Value as Json;

use crate::{commands::import::sending, world::World};

/// The number of events per query.
const PAGE_EVENTS: usize = 20_000;
/// Before and after all events: the years 1779 and 2255.
const ALL: (Timestamp, Timestamp) = (Timestamp(-6_000_000_000_000_000_000), Timestamp(9_000_000_000_000_000_000));

/// Copies events page by page, in time order. Events that an earlier attempt has stored are not stored again.
/// Returns how many were copied, and how many the node rejected.
pub async fn events(
    client: &HttpClient,
    device: &str,
    name: &str,
    warnings: &mut Warnings,
) -> Result<(u64, u64), HttpError> {
    let bar = ProgressBar::new_spinner().with_message(format!("events of {device}"));
    let mut start = ALL.0;
    let mut copied = 0;
    let mut rejected = 0;
    let mut limit = PAGE_EVENTS;
    let mut at_start: BTreeSet<String> = BTreeSet::new();
    loop {
        let (events, truncated) = page(client, device, (start, ALL.1), limit, warnings).await?;
        let last = events.last().map(time_of).unwrap_or_default();
        // Queries use whole milliseconds, so the next page begins with the last one again.
        let next = Timestamp::from_millis(last.as_millis());
        if truncated && next <= start && limit < QUERY_POINTS_MAX {
            limit = QUERY_POINTS_MAX;
            continue;
        }
        let end = Timestamp::from_millis(last.as_millis() + 1);
        let (stored, _) = page(client, name, (start, end), QUERY_POINTS_MAX, warnings).await?;
        let stored: BTreeSet<String> = stored.iter().map(content).collect();
        let missing = |event: &&Json| !stored.contains(&content(event)) && !at_start.contains(&event.to_string());
        let missing: Vec<&Json> = events.iter().filter(missing).collect();
        rejected += sending::send_batches(&World::client(), client, &batches(name, &missing)).await?.rejected;
        copied += events.iter().filter(|event| !at_start.contains(&event.to_string())).count() as u64;
        bar.set_position(copied);
        if !truncated {
            bar.finish_and_clear();
            return Ok((copied - rejected, rejected));
        }
        (start, limit) = (if next > start { next } else { end }, PAGE_EVENTS);
        at_start = events.iter().filter(|event| time_of(event) >= start).map(Json::to_string).collect();
    }
}

/// The first events of a device in a range, and whether there are more.
async fn page(
    client: &HttpClient,
    device: &str,
    (start, end): (Timestamp, Timestamp),
    limit: usize,
    warnings: &mut Warnings,
) -> Result<(Vec<Json>, bool), HttpError> {
    let query = query_string(&[
        ("device_id", Some(device.to_owned())),
        ("metric", Some(WHOLE_EVENTS.to_owned())),
        ("start", Some(start.to_string())),
        ("end", Some(end.to_string())),
        ("limit", Some(limit.to_string())),
    ]);
    let mut answer = client.get(&format!("/v1/query{query}")).await?;
    warnings.add(Warnings::in_json(&answer));
    let points = answer["points"].as_array_mut().map(std::mem::take).unwrap_or_default();
    Ok((points.into_iter().map(|mut point| point[1].take()).collect(), answer["truncated"] == true))
}

fn time_of(event: &Json) -> Timestamp {
    Timestamp(event["time_ns"].as_i64().unwrap_or_default())
}

/// The content of an event without its sequence number.
fn content(event: &Json) -> String {
    format!("{} {} {}", event["time_ns"], event["quality"], event["metrics"])
}

/// Omits the sequence numbers, because the device restarts them under its new name.
fn batches(name: &str, events: &[&Json]) -> Vec<Batch> {
    let mut builder = BatchBuilder::default();
    for event in events {
        builder.begin(name);
        builder.time(time_of(event));
        builder.quality(serde_json::from_value::<Quality>(event["quality"].clone()).unwrap_or_default());
        for (metric, value) in event["metrics"].as_object().into_iter().flatten() {
            if let Some(value) = value_of(value) {
                builder.cell(metric, value);
            }
        }
        if builder.cells() > 0 {
            builder.end();
        } else {
            builder.abandon();
        }
    }
    builder.finish()
}

fn value_of(value: &Json) -> Option<Value<'_>> {
    match value {
        Json::Number(number) => match number.as_i64() {
            Some(whole) => Some(Value::I64(whole)),
            None => number.as_f64().map(Value::F64),
        },
        Json::Bool(on) => Some(Value::Bool(*on)),
        Json::String(text) => Some(Value::Text(text)),
        Json::Null | Json::Array(_) | Json::Object(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn events_keep_their_times_types_and_qualities() {
        let event = json!({
            "time_ns": 1_795_162_500_123_456_789_i64, "seq": 7, "quality": "bad",
            "metrics": { "count": 9_007_199_254_740_993_i64, "on": true, "temp": 20.0, "text": "a" },
        });
        let batches = batches("press-1", &[&event]);
        let batch = &batches[0];
        let names: Vec<&str> = batch.shape.metrics().iter().map(|metric| &*metric.name).collect();
        let values: Vec<Value<'_>> = batch.columns.iter().filter_map(|column| column.value(0)).collect();
        assert_eq!((batches.len(), names), (1, vec!["count", "on", "temp", "text"]));
        let expected = [Value::I64(9_007_199_254_740_993), Value::Bool(true), Value::F64(20.0), Value::Text("a")];
        assert_eq!(values, expected);
        assert_eq!((batch.times[0], batch.seq(0)), (time_of(&event), None));
        assert_eq!((batch.quality_of(0), batch.device(&batch.runs()[0])), (Quality::Bad, "press-1"));
    }
}
