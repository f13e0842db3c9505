//! The inputs of a model, from events and panes.

use std::collections::BTreeMap;

use millpond_api::Services;
use millpond_core::time::Timestamp;
use millpond_query::Json;

use super::ModelSettings;
use crate::sinks::load::Message;

#[derive(Default)]
pub struct Row {
    /// The device that gets the result.
    pub device: String,
    pub time: Timestamp,
    pub inputs: Vec<f32>,
}

impl Row {
    pub fn new(model: &ModelSettings, message: &Message<'_>) -> Option<Row> {
        // Also through other models, its results never become its inputs.
        if message.device.rsplit('.').skip(1).any(|part| part == model.name) {
            return None;
        }
        let item = &serde_json::from_slice::<Json>(&message.body).ok()?["item"];
        let counts = match &model.window {
            Some(window) => item["window"] == **window && item["open"] == false,
            None => item["quality"] != "bad",
        };
        let input = |name: &String| {
            let value = match name.rsplit_once('.').filter(|_| model.window.is_some()) {
                Some((metric, aggregate)) => &item["metrics"][metric][aggregate],
                None => &item["metrics"][name],
            };
            Some(value.as_f64().or(value.as_bool().map(f64::from))? as f32)
        };
        let inputs = model.inputs.iter().map(input).collect::<Option<_>>().filter(|_| counts)?;
        let key = if message.device.is_empty() { "all" } else { message.device };
        Some(Row { device: format!("{}.{key}", model.name), time: message.time, inputs })
    }
}

/// Results are stored before the cursor is saved, so the first rows after a start may already have them.
pub async fn remove_done(node: &Services, rows: &mut Vec<Row>) {
    let mut newest = BTreeMap::from_iter(rows.iter().map(|row| (row.device.clone(), None)));
    for (device, time) in &mut newest {
        *time = node.devices.device(device).await.ok().and_then(|known| known.0.get("last_time")?.as_i64());
    }
    rows.retain(|row| Some(row.time.as_millis()) > newest[&row.device]);
}
