//! Metrics of the MQTT listener.

use millpond_client::mqtt::codec::Reason;
use millpond_env::catalog::Register;
use prometheus::{Histogram, HistogramOpts, IntCounter, IntCounterVec, IntGauge};

/// Why connections are refused.
const REFUSED: [&str; 3] = ["limit", "login", "protocol"];

/// Why publishes are not acknowledged, or not sent to a subscriber.
const REJECTED: [&str; 5] = [
    Reason::NotAuthorized.text(),
    Reason::QuotaExceeded.text(),
    Reason::ServerShuttingDown.text(),
    Reason::Unspecified.text(),
    "too large for the subscriber",
];

/// Why connections end.
const DISCONNECTS: [&str; 16] = [
    "closed by the client",
    "connection lost",
    "disconnected",
    "drained",
    Reason::KeepAliveTimeout.text(),
    Reason::MalformedPacket.text(),
    Reason::NotAuthorized.text(),
    Reason::PacketTooLarge.text(),
    Reason::ProtocolError.text(),
    Reason::QuotaExceeded.text(),
    Reason::ReceiveMaximumExceeded.text(),
    Reason::ServerShuttingDown.text(),
    Reason::SessionTakenOver.text(),
    Reason::TopicAliasInvalid.text(),
    Reason::TopicNameInvalid.text(),
    Reason::Unspecified.text(),
];

/// Counters of the listener. Cheap to clone.
#[derive(Clone, Debug)]
pub struct MqttMetrics {
    pub(super) connections: IntGauge,
    pub(super) connects: IntCounter,
    /// By reason, see [`REFUSED`].
    pub(super) refused: IntCounterVec,
    /// By reason, see [`DISCONNECTS`].
    pub(super) disconnects: IntCounterVec,
    /// Connections whose client id was in use by another address or user.
    pub(super) shared_ids: IntCounter,
    pub(super) received_bytes: IntCounter,
    pub(super) sent_bytes: IntCounter,
    pub(super) publishes: IntCounter,
    pub(super) acknowledged: IntCounter,
    /// Publishes by reason, see [`REJECTED`].
    pub(super) rejected: IntCounterVec,
    pub(super) malformed: IntCounter,
    /// See [`crate::untaken`].
    pub(super) untaken: IntCounter,
    /// Telemetry publishes per submission, which shows how well reads are batched.
    pub(super) batch: Histogram,
}

impl MqttMetrics {
    /// # Errors
    /// When a name is already registered.
    pub fn new(registry: &dyn Register) -> prometheus::Result<MqttMetrics> {
        let counter = |name: &str, help: &str| registry.counter(name, help);
        let by_reason = |name: &str, help: &str, reasons: &[&str]| -> prometheus::Result<IntCounterVec> {
            let counter = registry.counters(name, help, &["reason"])?;
            // Prometheus only sees a counter increase if it has seen the counter before.
            reasons.iter().for_each(|reason| drop(counter.with_label_values(&[*reason])));
            Ok(counter)
        };
        let connections = registry.gauge("millpond_mqtt_connections", "Connected MQTT clients")?;
        let batch = HistogramOpts::new("millpond_mqtt_submission_publishes", "Publishes decoded into one submission")
            .buckets(vec![1.0, 4.0, 16.0, 64.0, 256.0, 1024.0]);
        let batch = registry.add(Histogram::with_opts(batch)?)?;
        Ok(MqttMetrics {
            connections,
            batch,
            connects: counter("millpond_mqtt_connects_total", "Accepted CONNECT packets")?,
            refused: by_reason("millpond_mqtt_connects_refused_total", "Connections refused, by reason", &REFUSED)?,
            disconnects: by_reason(
                "millpond_mqtt_disconnects_total",
                "Connections that ended, by reason",
                &DISCONNECTS,
            )?,
            shared_ids: counter(
                "millpond_mqtt_shared_client_ids_total",
                "Connections whose client id another connection was using: from another address or user, or repeatedly",
            )?,
            received_bytes: counter("millpond_mqtt_received_bytes_total", "Bytes read from MQTT clients")?,
            sent_bytes: counter("millpond_mqtt_sent_bytes_total", "Bytes written to MQTT clients")?,
            publishes: counter("millpond_mqtt_publishes_total", "PUBLISH packets of MQTT clients")?,
            acknowledged: counter("millpond_mqtt_acknowledged_total", "PUBACK packets that reported success")?,
            rejected: by_reason(
                "millpond_mqtt_publishes_rejected_total",
                "Publishes that were not acknowledged, by reason",
                &REJECTED,
            )?,
            malformed: counter("millpond_mqtt_malformed_payloads_total", "Payloads stored as dead letters")?,
            untaken: counter(
                "millpond_mqtt_publishes_untaken_total",
                "Publishes that matched no subscription and no entry in [[mqtt.topics]]",
            )?,
        })
    }
}
