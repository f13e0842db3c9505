//! Reading the configuration file again.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The keys that differ from the configuration in force.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Reloaded {
    /// These are in force now.
    pub applied: Vec<String>,
    /// These apply after a restart of the node.
    pub needs_restart: Vec<String>,
}
