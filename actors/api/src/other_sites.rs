//! Deliveries to clouds.

use millpond_macros::boxed_async;
use millpond_query::ApiError;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[boxed_async]
pub trait OtherSiteApi: Send + Sync {
    /// Whether a name stands for the node's own site.
    fn is_own_site(&self, name: &str) -> bool;

    async fn uplinks(&self) -> Result<Uplinks, ApiError>;
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Uplinks {
    pub uplinks: Vec<Uplink>,
}

/// Deliveries to one cloud.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Uplink {
    pub cloud: String,
    /// The address, while there is a connection.
    pub connected: Option<String>,
    /// The connection uses TCP, because the cloud did not respond over UDP.
    #[serde(rename = "over_tcp")]
    pub is_over_tcp: bool,
    /// Why there is no connection.
    pub why: String,
    /// Records of this node's journal that the cloud does not have yet.
    pub left: Left,
    /// Seconds until they are delivered, at the present rate; `null` when unknown.
    pub eta_s: Option<f64>,
    /// Records that the site has lost, and has yet to get back from the cloud.
    pub refill_left: u64,
    /// The definitions that the cloud has sent, and whether they are applied.
    pub order: Option<CloudDefinitions>,
    /// The journals that this node delivers.
    #[serde(rename = "lives")]
    pub journals: Vec<Journal>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Left {
    pub results: u64,
    pub raw: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct CloudDefinitions {
    /// The number of the rollout.
    pub number: u64,
    pub head: String,
    /// `received`, `applied` or `rejected`.
    pub state: String,
    pub problems: Vec<String>,
    /// Definitions of the site that they replace.
    pub replaced: Vec<String>,
}

/// A journal that is delivered.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Journal {
    pub name: String,
    pub origin: String,
    pub incarnation: u32,
    /// The origin of the node that delivers it now.
    pub delivered_by: Option<String>,
    /// Records that the cloud does not have yet.
    pub left: u64,
}
