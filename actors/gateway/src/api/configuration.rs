//! Reading the configuration file again.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::http::{Access::Admin, Route, endpoint};

/// The keys that differ from the configuration in force.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Reloaded {
    /// These are in force now.
    pub applied: Vec<String>,
    /// These apply after a restart of the node.
    pub needs_restart: Vec<String>,
}

pub(super) fn routes() -> Vec<Route> {
    vec![endpoint(
        "post",
        "/v1/reload",
        Admin,
        "Reads the configuration file again, and applies what does not need a restart: users, rules, windows, schemas and device types.",
        |call| async move { Ok(call.node().reload(call.author()).await?) },
    ).object("configuration")]
}
