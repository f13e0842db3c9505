//! Metrics of the HTTP listener.

use millpond_env::catalog::Register;
use prometheus::{HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGauge};

/// Counters of the listener. Cheap to clone.
#[derive(Clone, Debug)]
pub struct HttpMetrics {
    pub(super) connections: IntGauge,
    pub(super) accepted: IntCounter,
    /// By route and status.
    pub(super) requests: IntCounterVec,
    /// By route.
    pub(super) seconds: HistogramVec,
    pub(super) received_bytes: IntCounter,
    /// By outcome: `accepted`, `duplicate`, `rejected`.
    pub(super) events: IntCounterVec,
    pub(super) malformed: IntCounter,
    pub(super) tap_dropped: IntCounter,
}

impl HttpMetrics {
    /// # Errors
    /// When a name is already registered.
    pub fn new(registry: &dyn Register) -> prometheus::Result<HttpMetrics> {
        let counter = |name: &str, help: &str| registry.counter(name, help);
        let counters = |name: &str, help: &str, labels: &[&str]| registry.counters(name, help, labels);
        let connections = registry.gauge("millpond_http_connections", "Open HTTP connections")?;
        let seconds =
            HistogramOpts::new("millpond_http_request_seconds", "Time until the head of the response, by route")
                .buckets(vec![0.0005, 0.002, 0.005, 0.02, 0.05, 0.2, 0.5, 1.0, 5.0]);
        let seconds = registry.add(HistogramVec::new(seconds, &["route"])?)?;
        let events = counters("millpond_http_events_total", "Events of telemetry requests, by outcome", &["outcome"])?;
        // Prometheus only sees a counter increase if it has seen the counter before.
        ["accepted", "duplicate", "rejected"].iter().for_each(|outcome| drop(events.with_label_values(&[*outcome])));
        Ok(HttpMetrics {
            connections,
            events,
            seconds,
            accepted: counter("millpond_http_connections_total", "Accepted HTTP connections")?,
            requests: counters("millpond_http_requests_total", "Requests, by route and status", &["route", "status"])?,
            received_bytes: counter("millpond_http_received_bytes_total", "Bytes of telemetry bodies as sent")?,
            malformed: counter("millpond_http_malformed_payloads_total", "Bodies stored as dead letters")?,
            tap_dropped: counter(
                "millpond_http_tap_dropped_events_total",
                "Events that readers of /v1/tap have missed",
            )?,
        })
    }
}
