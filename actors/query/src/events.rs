//! Whole events in a response.

use millpond_core::{readings::Event, value::Quality};
use serde_json::json;

use crate::{Json, json_of};

/// The form in a response, with the full precision of the time.
pub(crate) fn json(event: &Event<'_>) -> Json {
    let metrics: serde_json::Map<String, Json> =
        event.cells().map(|(name, value)| (name.to_owned(), json_of(value))).collect();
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
