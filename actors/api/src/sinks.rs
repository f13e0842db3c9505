//! The sinks of a node: how far they are, what they refused, and what an operator can do about it.

use millpond_core::{record::Class, time::Timestamp};
use millpond_macros::boxed_async;
use millpond_query::ApiError;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct SinkOutcomes {
    /// One for each node that has the sink or did not respond.
    pub outcomes: Vec<SinkOutcome>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct SinkOutcome {
    pub node: String,
    pub ok: bool,
    pub message: String,
}

/// The methods for one sink return `None` when this node does not have it.
#[boxed_async]
pub trait SinkApi: Send + Sync {
    fn sinks(&self) -> Vec<Sink>;

    /// The newest first.
    fn refused(&self, sink: &str, limit: usize) -> Option<Vec<RefusedItem>>;

    /// Returns a sentence about the outcome.
    async fn act(&self, sink: &str, action: SinkAction) -> Option<Result<String, ApiError>>;
}

/// A sink at one node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Sink {
    pub name: String,
    pub node: String,
    pub kind: String,
    pub state: SinkState,
    /// Sequence numbers that are not processed yet.
    pub waiting_records: u64,
    /// How long ago the oldest item was stored that the sink is working on.
    pub lag_s: u64,
    /// Some of the topics whose items wait.
    pub waiting_topics: Vec<String>,
    /// Items that the destination has accepted since the node started.
    pub accepted: u64,
    /// Dead letters of the sink: items that the destination has refused, and that can be resubmitted.
    pub refused: u64,
    /// Items that were skipped, or deleted before their delivery, since the sink exists. Deleted ones are an upper limit.
    pub lost: u64,
    pub last_error: Option<String>,
    /// In ms since 1970.
    pub last_error_at: Option<i64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum SinkState {
    #[default]
    Up,
    /// It works on a backlog.
    Behind,
    /// Some topics or a backlog wait, and other items arrive.
    Partial,
    Down,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RefusedItem {
    pub key: String,
    pub node: String,
    pub class: Class,
    pub device: String,
    /// The time of the item, and of its refusal, in ms since 1970.
    pub time: i64,
    pub refused_at: i64,
    /// In the words of the destination.
    pub reason: String,
    /// The beginning of the item as it was sent. Bytes that are not text are replaced.
    pub body: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SinkAction {
    Test,
    Skip {
        only_waiting_topics: bool,
    },
    Rewind {
        to: Timestamp,
    },
    /// Without keys, these two are for all dead letters.
    Resubmit {
        keys: Vec<String>,
    },
    Discard {
        keys: Vec<String>,
    },
}
