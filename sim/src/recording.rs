//! Events of real devices, which a fleet sends again at their times.

use std::sync::Arc;

use millpond_core::{time::Timestamp, value::Quality};
use serde_json::Value;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordedEvent {
    pub device: Arc<str>,
    pub time: Timestamp,
    pub quality: Quality,
    /// Pairs of name and value, as JSON. In that form no metric is taken for the time or the device of the event.
    metrics: Box<str>,
}

/// At least one event, in the order of time.
#[derive(Clone, PartialEq, Eq)]
pub struct Recording(Vec<RecordedEvent>);

impl RecordedEvent {
    pub fn new(device: Arc<str>, time: Timestamp, quality: Quality, metrics: &[(&str, Value)]) -> RecordedEvent {
        RecordedEvent { device, time, quality, metrics: serde_json::json!(metrics).to_string().into() }
    }

    pub fn metrics(&self) -> Vec<(String, Value)> {
        serde_json::from_str(&self.metrics).expect("`new` has written them")
    }

    /// The members of a JSON object as a device sends it, without its name and its number.
    pub fn members(&self) -> String {
        let quality = match self.quality {
            Quality::Good => String::new(),
            other => format!(",\"quality\":\"{}\"", other.name()),
        };
        format!("\"ts\":\"{}\"{quality},\"metrics\":{}", self.time, self.metrics)
    }

    /// One line of a recording.
    pub fn line(&self) -> String {
        format!("{{\"device\":{},{}}}\n", Value::from(&*self.device), self.members())
    }
}

impl Recording {
    /// `None` without events. Those with the same time keep their order.
    pub fn new(mut events: Vec<RecordedEvent>) -> Option<Recording> {
        events.sort_by_key(|event| event.time);
        (!events.is_empty()).then_some(Recording(events))
    }

    pub fn events(&self) -> &[RecordedEvent] {
        &self.0
    }

    /// The times of the first and the last event.
    pub fn range(&self) -> (Timestamp, Timestamp) {
        (self.0[0].time, self.0[self.0.len() - 1].time)
    }

    /// In the order of their names.
    pub fn devices(&self) -> Vec<Arc<str>> {
        let names: std::collections::BTreeSet<&Arc<str>> = self.0.iter().map(|event| &event.device).collect();
        names.into_iter().cloned().collect()
    }
}

impl std::fmt::Debug for Recording {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "a recording of {} events", self.0.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_keeps_metrics_apart_from_the_fields_of_the_event() {
        let event = RecordedEvent::new("a\"b".into(), Timestamp(0), Quality::Bad, &[("ts", 7.into())]);
        let line: Value = serde_json::from_str(&event.line()).unwrap();
        let expected = serde_json::json!({ "device": "a\"b", "ts": Timestamp(0).to_string(), "quality": "bad", "metrics": [["ts", 7]] });
        assert_eq!(line, expected);
    }
}
