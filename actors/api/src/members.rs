//! The nodes of a site, and which records each of them has.

use millpond_core::ids::Origin;
use millpond_macros::boxed_async;
use millpond_query::{ApiError, warnings::Warnings};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[boxed_async]
pub trait MemberApi: Send + Sync {
    async fn members(&self) -> Result<Members, ApiError>;

    /// Revokes a node that is down, by its name or origin. A dry run only tells what that would lose.
    async fn remove_member(&self, node: &str, is_dry_run: bool) -> Result<Removal, ApiError>;

    async fn ledger(&self) -> Result<Ledger, ApiError>;
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Members {
    pub site: String,
    pub members: Vec<Member>,
    /// When the responding node acknowledges events: `local`, `site` or `auto`.
    pub ack: String,
}

/// A node that is removed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Removal {
    #[serde(flatten)]
    pub member: Member,
    /// What the other nodes that respond do not have. It stays in the warnings of queries.
    #[serde(default, skip_serializing_if = "Warnings::is_empty")]
    pub loses: Warnings,
    /// The node may have acknowledged events of which no other one has heard.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub may_lose_more: bool,
}

/// A node of the site.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Member {
    pub origin: String,
    pub name: String,
    pub state: MemberState,
    /// This is the node that responds.
    #[serde(rename = "self")]
    pub is_self: bool,
    /// `null` until the node has introduced itself.
    pub incarnation: Option<u32>,
    pub address: String,
    /// Number of devices whose home node this is.
    pub devices: usize,
    /// It has the key of the site's authority, so that it can invite, renew and revoke.
    pub authority: bool,
    /// Missing for the node that responds.
    #[serde(flatten)]
    pub connection: Option<Connection>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum MemberState {
    Up,
    Suspected,
    Down,
}

/// The connection to a member. Without one, all fields but `linked` are `null`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Connection {
    pub linked: bool,
    pub rtt_ms: Option<f64>,
    /// How far the member's clock is ahead of this node's.
    pub clock_ahead_ms: Option<i64>,
    pub sent_bytes: Option<u64>,
}

/// Which records this node has, and which are missing.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Ledger {
    /// The origin of this node.
    #[serde(rename = "self")]
    pub origin: String,
    /// The last record of this node's journal.
    pub head: u64,
    /// The last record that enough other nodes have stored.
    pub confirmed: u64,
    pub rows: Vec<LedgerRow>,
    pub documents: DocumentCounts,
}

/// The records of one track of one journal.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LedgerRow {
    /// The other site that the journal belongs to. Missing for journals of this site.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub site: Option<String>,
    pub name: String,
    pub origin: String,
    pub incarnation: u32,
    /// `results` or `raw`.
    pub track: String,
    /// Whether this node writes the journal.
    pub own: bool,
    /// Whether this node should have a replica.
    pub wanted: bool,
    /// First and last number of each range that this node has.
    pub held: Vec<(u64, u64)>,
    /// The last record that a reachable node has, and the nodes that have it.
    pub head: u64,
    pub head_at: Vec<String>,
    /// Records that this node does not have, and that were not deleted.
    pub missing: u64,
    /// Missing for journals of other sites.
    #[serde(flatten)]
    pub progress: Option<Progress>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Progress {
    /// Retention may have deleted records up to here.
    pub floor: u64,
    /// Missing records that are being fetched.
    pub fetching: u64,
    /// Up to where each reachable peer has all records.
    pub peers: Vec<(Origin, u64)>,
}

/// The site's documents: definitions, device registry and desired states.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct DocumentCounts {
    pub documents: usize,
    pub operations: u64,
    pub changes: u64,
    pub values: usize,
    pub malformed: u64,
    pub refused: u64,
    pub unreadable: u64,
    pub repairs: u64,
    pub epochs_begun: u64,
    pub epochs_taken: u64,
}
