//! What a cloud does to a site as a whole: moving it, removing it, and getting its diagnostics.

use bytes::Bytes;
use millpond_macros::boxed_async;
use millpond_query::ApiError;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::commands::CommandStatus;

/// The size of the diagnostics of one request.
pub const DIAGNOSTICS_BYTES_MAX: usize = 16 << 20;

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct Diagnostics {
    #[serde(flatten)]
    pub status: CommandStatus,
    /// In Base64, once they are delivered. The cloud keeps them for an hour.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub content: Option<String>,
}

#[boxed_async]
pub trait FleetApi: Send + Sync {
    /// Returns when the site belongs to the tenant. Its archived events follow.
    async fn move_site(&self, site: &str, tenant: &str) -> Result<Moved, ApiError>;

    /// Ends the trust in a site and its alerts, and takes it off the list. Its history stays.
    async fn remove_site(&self, site: &str, by: &str) -> Result<Removed, ApiError>;

    /// The status of an instruction that has asked for diagnostics, with them once they are here.
    async fn diagnostics(&self, site: &str, id: &str) -> Result<(CommandStatus, Option<Bytes>), ApiError>;
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "MovedSite")]
pub struct Moved {
    pub site: String,
    pub tenant: String,
    pub earlier_tenant: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "RemovedSite")]
pub struct Removed {
    pub site: String,
    pub ended_alerts: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Diagnosis {
    /// What `millpond doctor` finds, as text.
    Doctor,
    /// The last lines of the node's log.
    Logs,
    /// The file of `millpond support`, as tar.gz.
    Support,
}

/// The `answer` of a request for diagnostics that was delivered.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Examined {
    pub node: String,
    /// The size of the content.
    pub bytes: usize,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewDiagnostics {
    pub kind: Diagnosis,
    /// The name of a node of the site. Default: the one that speaks for it.
    pub node: Option<String>,
}

/// From a site: a part of the diagnostics for an instruction.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Piece {
    pub id: String,
    pub offset: usize,
    pub bytes: Bytes,
}
