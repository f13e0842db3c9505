//! How a cloud makes the [order](millpond_mesh::definitions::order) for a site, and the result of applying it.

mod applying;
mod set;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

pub use self::{
    applying::{Action, Applying, CloudStatus},
    set::definition_set,
};

/// Maximum number of problems, and of shadow rules, in one outcome. Further ones are omitted.
pub const PROBLEMS_MAX: usize = 64;
/// Maximum number of a site's own definitions and entries that its cloud knows.
pub const OWN_MAX: usize = 4096;

/// The result of an order on one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outcome {
    pub number: u64,
    pub head: String,
    pub state: State,
    /// Why it was rejected.
    #[serde(default)]
    pub problems: Vec<String>,
    /// The site's own definitions that the order has replaced.
    #[serde(default)]
    pub replaced: Vec<String>,
    /// Alerts that started to fire on the node under its current definitions.
    #[serde(default)]
    pub alerts: u64,
    /// Changes with each start of the node.
    #[serde(default)]
    pub boot: u64,
    /// The results of shadow rules since the node started.
    #[serde(default)]
    pub shadow: Vec<Shadow>,
    /// Increases when the node applies other definitions than before.
    #[serde(default)]
    pub definitions: u64,
    /// The [`name_hash`] of each definition and entry of the site that a rollout could cover. Only a report in which
    /// they have changed has them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub own: Option<BTreeSet<u32>>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    /// The node has received it.
    #[default]
    Received,
    /// The node has applied it.
    Applied,
    /// The node has rejected it and keeps the earlier definitions.
    Rejected,
}

impl Shadow {
    pub fn new(name: &str, is_stream: bool, compared: millpond_core::rule::Compared) -> Shadow {
        let millpond_core::rule::Compared { old, new, only_old, only_new } = compared;
        Shadow { rule: name.to_owned(), is_stream, fired_old: old, fired_new: new, only_old, only_new }
    }
}

/// Compares a shadow rule with the rule that it may replace, or a shadow stream with its stream.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shadow {
    /// The name of the rule that raises alerts.
    pub rule: String,
    /// Then `rule` names a stream, and the numbers count results.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_stream: bool,
    pub fired_old: u64,
    pub fired_new: u64,
    /// Alerts of one rule during which the other one did not fire.
    pub only_old: u64,
    pub only_new: u64,
}

impl State {
    pub fn name(self) -> &'static str {
        ["received", "applied", "rejected"][self as usize]
    }
}

/// Stands for the kind and the name of a definition or an entry.
pub fn name_hash(kind: &str, name: &str) -> u32 {
    millpond_core::ids::device_hash(&format!("{kind} {name}")) as u32
}
