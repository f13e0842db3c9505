//! Metrics of the broker.

use millpond_env::catalog::Register;
use prometheus::{IntCounter, IntGauge};

#[derive(Debug)]
pub(super) struct Counts {
    pub delivered: IntCounter,
    pub dropped: IntCounter,
    pub overflows: IntCounter,
    pub not_retained: IntCounter,
    pub sessions: IntGauge,
    pub retained: IntGauge,
    pub subscriptions: IntGauge,
    pub stored: IntGauge,
}

impl Counts {
    pub fn new() -> Counts {
        let counter = |name: &str, help: &str| IntCounter::new(name, help).expect("the name is well-formed");
        let gauge = |name: &str, help: &str| IntGauge::new(name, help).expect("the name is well-formed");
        Counts {
            delivered: counter("millpond_mqtt_messages_delivered_total", "Messages queued for a subscriber"),
            dropped: counter(
                "millpond_mqtt_messages_dropped_total",
                "Messages dropped because the subscriber was not connected (QoS 0) or its queue was full",
            ),
            overflows: counter(
                "millpond_mqtt_sessions_overflowed_total",
                "Sessions ended before their time because there were too many",
            ),
            not_retained: counter(
                "millpond_mqtt_not_retained_total",
                "Retained messages that were not stored because the limit was reached",
            ),
            sessions: gauge("millpond_mqtt_sessions", "Sessions of MQTT clients, connected or waiting"),
            retained: gauge("millpond_mqtt_retained_messages", "Retained MQTT messages"),
            stored: gauge("millpond_mqtt_stored_messages", "Messages that wait on disk for MQTT clients"),
            subscriptions: gauge("millpond_mqtt_subscriptions", "Subscriptions of MQTT clients"),
        }
    }

    pub fn register(&self, registry: &dyn Register) -> prometheus::Result<()> {
        for counter in [&self.delivered, &self.dropped, &self.overflows, &self.not_retained] {
            registry.register(Box::new(counter.clone()))?;
        }
        for gauge in [&self.sessions, &self.retained, &self.subscriptions, &self.stored] {
            registry.register(Box::new(gauge.clone()))?;
        }
        Ok(())
    }
}
