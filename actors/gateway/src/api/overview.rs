//! The state of a node on one page.

use schemars::JsonSchema;
use serde::Serialize;

use crate::{
    backend::AlertsAsked,
    http::{Access::Viewer, Problem, Route, endpoint},
};

/// Maximum number of alerts that are counted.
const ALERTS_MAX: usize = 10_000;
/// Maximum number of topics that are counted.
const TOPICS_MAX: usize = 10_000;

#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Overview {
    /// `ok`, `degraded` or `failing`.
    pub status: &'static str,
    /// Why the node is not `ok`.
    pub reasons: Vec<String>,
    pub name: String,
    pub version: &'static str,
    /// Events that the node has accepted since its start.
    pub events: u64,
    pub devices: DeviceCount,
    pub alerts: AlertCount,
    pub dead_letters: u64,
    /// MQTT topics whose messages are not stored.
    pub unread_topics: usize,
    pub disk: DiskUse,
    /// `null` when the operating system reports nothing.
    pub clock: Option<ClockSynchronization>,
}

/// What NTP or PTP reports about the node's clock.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, JsonSchema)]
pub struct ClockSynchronization {
    pub synchronized: bool,
    /// The part of the last measured offset that is not corrected yet.
    pub offset_ms: f64,
    /// How far the clock can be from the true time; `null` when it is not synchronized.
    pub error_max_ms: Option<f64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct DeviceCount {
    /// Devices that have sent events to this node.
    pub known: u64,
    /// MQTT clients that are connected to this node.
    pub connected: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct AlertCount {
    pub firing: usize,
    pub pending: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct DiskUse {
    pub used_bytes: u64,
    /// The sum of the sizes beyond which the oldest records are deleted.
    pub quota_bytes: u64,
}

/// What the data plane has done since its start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Activity {
    pub events: u64,
    pub devices: u64,
    pub quota_bytes: u64,
    pub clock: Option<millpond_core::clock::Synchronization>,
}

pub(super) fn routes() -> Vec<Route> {
    vec![endpoint(
        "get",
        "/v1/overview",
        Viewer,
        "Returns the node's health, and how many events, devices, alerts and dead letters it has.",
        |call| async move {
            let node = call.node();
            let (health, activity) = (node.health().await, node.activity().await?);
            let journal = node.journal().await?;
            let count = async |state: &str| {
                let asked = AlertsAsked { state: Some(state.into()), limit: ALERTS_MAX, ..AlertsAsked::default() };
                Ok::<_, Problem>(node.alerts(asked).await?.len())
            };
            Ok(Overview {
                status: health.status,
                reasons: health.reasons,
                name: node.name(),
                version: env!("CARGO_PKG_VERSION"),
                events: activity.events,
                devices: DeviceCount { known: activity.devices, connected: call.broker().connected() },
                alerts: AlertCount { firing: count("firing").await?, pending: count("pending").await? },
                dead_letters: journal.dead_letters,
                unread_topics: call.broker().untaken.list(TOPICS_MAX).len(),
                disk: DiskUse {
                    used_bytes: journal.classes.values().map(|class| class.bytes).sum(),
                    quota_bytes: activity.quota_bytes,
                },
                clock: activity.clock.map(|clock| ClockSynchronization {
                    synchronized: clock.is_synchronized,
                    offset_ms: clock.offset.as_secs_f64() * 1e3,
                    error_max_ms: clock.uncertainty().map(|error| error.as_secs_f64() * 1e3),
                }),
            })
        },
    )]
}
