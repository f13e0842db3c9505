//! The state of a node on one page.

use async_trait::async_trait;
use millpond_query::{ApiError, warnings::Warnings};
use schemars::JsonSchema;
use serde::Serialize;

use crate::duties::Duty;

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
    /// Of all nodes that respond.
    pub dead_letters: u64,
    /// MQTT topics whose messages are not stored, at any of them.
    pub unread_topics: usize,
    pub disk: DiskUse,
    /// Which node does what for the site.
    pub duties: Vec<Duty>,
    /// `null` when the operating system reports nothing.
    pub clock: Option<ClockSynchronization>,
    #[serde(skip_serializing_if = "Warnings::is_empty")]
    pub warnings: Warnings,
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

/// Whether the node works, and the reasons when it does not.
#[derive(Clone, Debug, Serialize)]
pub struct Health {
    /// `ok`, `degraded` (works, but needs attention) or `failing`.
    pub status: &'static str,
    pub ready: bool,
    pub reasons: Vec<String>,
}

/// The state of the node itself.
#[async_trait]
pub trait StatusApi: Send + Sync {
    async fn health(&self) -> Health;

    /// The name of the node.
    fn name(&self) -> String;

    /// `site.address`.
    fn site_address(&self) -> Option<std::net::Ipv4Addr> {
        None
    }

    async fn activity(&self) -> Result<Activity, ApiError>;

    /// The Prometheus text format.
    fn metrics(&self) -> String;
}

impl Health {
    /// Adds reasons. A node with any reason is not `ok`.
    pub fn degraded_by(mut self, reasons: impl IntoIterator<Item = String>) -> Health {
        self.reasons.extend(reasons);
        if self.status == "ok" && !self.reasons.is_empty() {
            self.status = "degraded";
        }
        self
    }
}
