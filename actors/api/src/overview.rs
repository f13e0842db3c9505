//! The state of a node on one page.

use std::collections::BTreeMap;

use bytes::Bytes;
use millpond_core::notice::Notice;
pub use millpond_core::notice::Topic;
use millpond_macros::boxed_async;
use millpond_query::{ApiError, warnings::Warnings};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    actors::ActorState,
    duties::Duty,
    fleet::{Diagnosis, NewDiagnostics},
};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Overview {
    /// `ok`, `degraded` or `failing`.
    pub status: String,
    /// Why the node is not `ok`.
    pub reasons: Vec<String>,
    /// What waits, while an upgrade is not confirmed. That is no fault.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub upgrade: Option<String>,
    pub name: String,
    pub version: String,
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
    pub clock_verdict: ClockVerdict,
    #[serde(default, skip_serializing_if = "Warnings::is_empty")]
    pub warnings: Warnings,
}

/// How the node judges its clock, by its time server, its peers, its cloud, its last run and its devices.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ClockVerdict {
    /// `confirmed`, `unknown`, `disputed` or `wrong`.
    pub state: String,
    pub message: String,
}

/// What NTP or PTP reports about the node's clock.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ClockSynchronization {
    pub synchronized: bool,
    /// The part of the last measured offset that is not corrected yet.
    pub offset_ms: f64,
    /// How far the clock can be from the true time; `null` when it is not synchronized.
    pub error_max_ms: Option<f64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeviceCount {
    /// Devices that have sent events to the site and, in a cloud, to its sites.
    pub known: u64,
    /// MQTT clients that are connected to this node.
    pub connected: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AlertCount {
    pub firing: usize,
    pub pending: usize,
    /// Alerts about the plant that fire and are not shelved, or have ended and are not acknowledged.
    pub listed: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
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
    /// Clients get only their texts.
    #[serde(serialize_with = "texts")]
    pub reasons: Vec<Notice>,
    /// What waits, while an upgrade is not confirmed. That is no fault.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub upgrade: Option<String>,
}

/// The health of a node, as its cloud gets it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct NodeHealth {
    pub version: String,
    /// `ok`, `degraded` or `failing`.
    pub health: String,
    /// By the rule of their alert. A site that masks or withholds devices sends no texts.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub reasons: BTreeMap<String, String>,
    /// What the records of the node lack, or count twice. The answers of the cloud repeat them.
    #[serde(skip_serializing_if = "Warnings::is_empty")]
    pub warnings: Warnings,
}

/// The state of the node itself.
#[boxed_async]
pub trait StatusApi: Send + Sync {
    async fn health(&self) -> Health;

    async fn health_for_cloud(&self) -> NodeHealth {
        NodeHealth::from(&self.health().await)
    }

    /// By name: the other members that respond.
    async fn health_of_peers(&self) -> Result<BTreeMap<String, NodeHealth>, ApiError> {
        Ok(BTreeMap::new())
    }

    /// Returns the name of the node, and its diagnostics.
    async fn diagnose(&self, _: NewDiagnostics) -> Result<(String, Bytes), ApiError> {
        Err(ApiError::Invalid("this node has no diagnostics".to_owned()))
    }

    /// Removes from the diagnostics of any node all that can name a device or a value.
    async fn mask_diagnostics(&self, _: Diagnosis, _: Bytes) -> Result<Bytes, ApiError> {
        Err(ApiError::Invalid("this node has no diagnostics".to_owned()))
    }

    /// The name of the node.
    fn name(&self) -> String;
    /// `None` for a site without a name.
    fn site_name(&self) -> Option<String> {
        None
    }

    /// `site.address`.
    fn site_address(&self) -> Option<std::net::Ipv4Addr> {
        None
    }

    async fn activity(&self) -> Result<Activity, ApiError>;

    /// The Prometheus text format.
    fn metrics(&self) -> String;

    /// The supervision tree.
    fn actors(&self) -> Vec<ActorState>;
}

impl Health {
    /// Adds the notices that have a topic. A node with any is not `ok`.
    #[must_use]
    pub fn degraded_by(mut self, notices: impl IntoIterator<Item = Notice>) -> Health {
        self.reasons.extend(notices.into_iter().filter(|notice| notice.topic.is_some()));
        if self.status == "ok" && !self.reasons.is_empty() {
            self.status = "degraded";
        }
        self
    }

    /// The reasons of each topic as one text.
    pub fn by_topic(&self) -> BTreeMap<Topic, String> {
        let mut texts = BTreeMap::<Topic, String>::new();
        for (topic, text) in self.reasons.iter().filter_map(|notice| Some((notice.topic?, &notice.text))) {
            texts.entry(topic).and_modify(|all| *all = format!("{all}; {text}")).or_insert_with(|| text.clone());
        }
        texts
    }
}

impl From<&Health> for NodeHealth {
    fn from(health: &Health) -> NodeHealth {
        NodeHealth {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            health: health.status.to_owned(),
            warnings: Warnings::default(),
            reasons: health.by_topic().into_iter().map(|(topic, text)| (topic.rule().to_owned(), text)).collect(),
        }
    }
}

fn texts<S: serde::Serializer>(notices: &[Notice], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(notices.iter().map(|notice| &notice.text))
}
