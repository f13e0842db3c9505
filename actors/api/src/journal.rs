//! The journal of the node: its size, and which records were deleted.
//!
//! Fields are in alphabetical order, which is the order in the responses.

use std::collections::BTreeMap;

use millpond_core::record::{self, Class, DropReason};
use millpond_macros::boxed_async;
use millpond_query::{ApiError, warnings::Warnings};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[boxed_async]
pub trait JournalApi: Send + Sync {
    async fn journal(&self) -> Result<Journal, ApiError>;

    /// Seals all events of the journal and the replicas now.
    async fn seal(&self) -> Result<(), ApiError>;
    async fn drop_ranges(&self, limit: usize) -> Result<Vec<DroppedRecords>, ApiError>;

    /// Those that have a record before and after them, oldest first.
    async fn restarts(&self) -> Result<Vec<Restart>, ApiError>;

    async fn budget(&self, change: BudgetChange) -> Result<Budget, ApiError>;
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Journal {
    /// By name of the class.
    pub classes: BTreeMap<String, ClassUsage>,
    pub dead_letters: u64,
    /// Deleted to make room for newer ones, since the store was created.
    pub dead_letters_dropped: u64,
    /// Length of the file, including free space in it.
    pub file_bytes: u64,
    /// The events, and their aggregates from fine to coarse.
    pub history: Vec<Reach>,
    /// Bytes between the sockets and the journal.
    pub in_flight_bytes: usize,
    pub incarnation: u32,
    pub origin: String,
    /// The limit for events and their aggregates: `retention.raw.max_bytes`.
    pub raw_max_bytes: u64,
    pub sealed: Sealed,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Restarts {
    pub restarts: Vec<Restart>,
}

/// The node has stopped and started again between two of its records. Times are epoch milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Restart {
    /// When the last record before the stop was written.
    pub after: i64,
    /// When the first record after the start was written.
    pub before: i64,
}

/// How far back a resolution reaches.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Reach {
    pub bytes: u64,
    /// `raw`, `1m`, `5m` or `1h`.
    pub resolution: String,
    /// The earliest time, in epoch milliseconds.
    pub since: i64,
}

/// The part of the class `raw` that is stored by series.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Sealed {
    pub bytes: u64,
    pub events: u64,
    pub segments: u64,
}

/// The records of one class.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClassUsage {
    pub bytes: u64,
    pub dropped_events: u64,
    pub dropped_records: u64,
    pub events: u64,
    pub first_seq: u64,
    pub last_seq: u64,
    pub records: u64,
}

/// The budget of this node, and those of the others.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Budgets {
    #[serde(flatten)]
    pub own: NodeBudget,
    pub peers: Vec<NodeBudget>,
    #[serde(default, skip_serializing_if = "Warnings::is_empty")]
    pub warnings: Warnings,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct NodeBudget {
    pub node: String,
    #[serde(flatten)]
    pub budget: Budget,
}

/// How long the node keeps its events at the present rate.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Budget {
    /// The aggregates by minutes and by hours, as far as the node has written any.
    #[serde(default)]
    pub aggregates: Vec<ResolutionBudget>,
    /// The limits that the estimate assumes.
    pub raw_bytes: u64,
    /// The events, and then for each importance its summaries from fine to coarse.
    pub resolutions: Vec<ResolutionBudget>,
    pub summary_bytes: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ResolutionBudget {
    /// The present size, without that of coarser resolutions.
    pub bytes: u64,
    /// `null` while it is unknown.
    pub bytes_per_day: Option<u64>,
    /// How long the node will keep this resolution.
    pub days: Option<f64>,
    /// `critical`, `normal` or `low`; `null` except for summaries.
    pub importance: Option<String>,
    /// `raw`, `1s`, `1m`, `5m`, `1h` or `extremes`.
    pub resolution: String,
    /// How far back it reaches now, in epoch milliseconds.
    #[serde(default)]
    pub since: Option<i64>,
}

/// Limits that replace those of the configuration in an estimate.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BudgetChange {
    pub raw_bytes: Option<u64>,
    pub summary_bytes: Option<u64>,
}

/// Ranges of deleted records, newest first.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Drops {
    pub drops: Vec<DroppedRecords>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct DroppedRecords {
    /// Epoch milliseconds.
    pub at: i64,
    pub range: DropRange,
    /// Number of the record that documents the range.
    pub seq: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct DropRange {
    pub class: Class,
    /// Number of events in the records.
    pub events: u64,
    /// First and last record of the range. Records of other classes in it may still exist.
    pub first: u64,
    pub last: u64,
    pub reason: DropReason,
    pub records: u64,
}

impl From<record::DropRange> for DropRange {
    fn from(range: record::DropRange) -> DropRange {
        let record::DropRange { class, first, last, records, events, reason } = range;
        DropRange { class, events, first, last, reason, records }
    }
}
