//! The supervision tree of a node.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Actors {
    /// The name of the node.
    pub node: String,
    /// Each comes before those that it supervises.
    pub actors: Vec<ActorState>,
}

/// One actor, or all actors of devices together.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ActorState {
    /// The names of its supervisors from the top, and then its own.
    pub path: Vec<String>,
    /// The number of actors: 0 during the pause before a restart.
    pub running: u64,
    /// The messages that wait for it.
    pub mailbox: u64,
    /// How often it has failed since the node started.
    pub restarts: u64,
    pub last_failure: Option<ActorFailure>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ActorFailure {
    /// In epoch milliseconds.
    pub at: i64,
    pub message: String,
}
