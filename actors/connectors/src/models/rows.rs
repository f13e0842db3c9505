//! The inputs of a model, from events and panes.

use std::collections::BTreeMap;

use millpond_api::Services;
use millpond_core::{
    plant::Plant,
    signal::{Latest, Turn},
    time::Timestamp,
};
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

/// Remembers the last inputs of each device, since they may arrive in separate events.
#[derive(Default)]
pub struct RowMaker(BTreeMap<String, (Latest<f32>, Turn)>);

impl RowMaker {
    pub fn row(&mut self, model: &ModelSettings, plant: &Plant, message: &Message<'_>) -> Option<Row> {
        // Also through other models, its results never become its inputs.
        if message.device.rsplit('.').skip(1).any(|part| part == model.name) {
            return None;
        }
        let item = &serde_json::from_slice::<Json>(&message.body).ok()?["item"];
        let inputs = match &model.window {
            Some(window) if item["window"] == **window && item["open"] == false => {
                let aggregate = |(metric, aggregate): (&str, &str)| number(&item["metrics"][metric][aggregate]);
                model.inputs.iter().map(|input| aggregate(input.rsplit_once('.')?)).collect::<Option<_>>()?
            }
            Some(_) => return None,
            None => self.of_event(&model.inputs, plant, message.device, message.time, item)?,
        };
        let key = if message.device.is_empty() { "all" } else { message.device };
        Some(Row { device: format!("{}.{key}", model.name), time: message.time, inputs })
    }

    fn of_event(
        &mut self,
        inputs: &[String],
        plant: &Plant,
        device: &str,
        time: Timestamp,
        event: &Json,
    ) -> Option<Vec<f32>> {
        let is_good = event["quality"] != "bad";
        let sent = |input: &String| event["metrics"].get(input).map(|value| number(value).filter(|_| is_good));
        let sent_count = inputs.iter().filter_map(sent).count();
        if sent_count == 0 {
            return None;
        }
        let (latest, turn) = self.0.entry(device.to_owned()).or_default();
        let value = |input: &String| {
            sent(input).unwrap_or_else(|| latest.at(input, time, plant.meaning(device, input).gap_max).copied())
        };
        let values: Option<Vec<f32>> = inputs.iter().map(value).collect();
        for input in inputs {
            if let Some(value) = sent(input) {
                latest.set(input, time, value, true);
            }
        }
        if sent_count == inputs.len() {
            *turn = Turn::default();
        } else if turn.waits(time, inputs.iter().all(|input| latest.time_of(input) == Some(time))) {
            return None;
        }
        values
    }
}

fn number(value: &Json) -> Option<f32> {
    Some(value.as_f64().or(value.as_bool().map(f64::from))? as f32)
}

/// Results are stored before the cursor is saved, so the first rows after a start may already have them.
pub async fn remove_done(node: &Services, rows: &mut Vec<Row>) {
    let mut newest = BTreeMap::from_iter(rows.iter().map(|row| (row.device.clone(), None)));
    for (device, time) in &mut newest {
        *time = node.devices.device(device).await.ok().and_then(|known| known.last_time.flatten());
    }
    rows.retain(|row| Some(row.time.as_millis()) > newest[&row.device]);
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_input_that_an_event_lacks_has_its_last_good_value() {
        let mut maker = RowMaker::default();
        let inputs = ["load", "vibration"].map(str::to_owned);
        let mut row = |time, event: Json| maker.of_event(&inputs, &Plant::default(), "press", Timestamp(time), &event);
        assert_eq!(row(1, json!({ "metrics": { "load": 1 } })), None);
        assert_eq!(row(2, json!({ "metrics": { "vibration": 2 } })), Some(vec![1.0, 2.0]));
        assert_eq!(row(3, json!({ "metrics": { "load": 3 }, "quality": "bad" })), None);
        assert_eq!(row(4, json!({ "metrics": { "vibration": 4 } })), None);
        assert_eq!(row(5, json!({ "metrics": { "load": 5 } })), Some(vec![5.0, 4.0]));
    }
}
