//! The state that applications share: values, counters, sets and maps under paths.

use std::sync::Arc;

use millpond_macros::boxed_async;
use millpond_query::{ApiError, budget::Meter, scope::Scope, warnings::Warnings};
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

use crate::{devices::Fields, precondition::ABSENT};

/// The first level of the MQTT topics on which paths are published. A login's topics say which paths it may use.
pub const TOPIC: &str = "state";

pub fn topic_of(path: &str) -> String {
    format!("{TOPIC}/{path}")
}

#[boxed_async]
pub trait StateApi: Send + Sync {
    /// Returns when the change is on disk, and has the copies that `site.ack` asks for. Changes are made in the order in
    /// which their futures are first polled.
    async fn change(&self, login: &Arc<str>, path: &str, change: StateChange) -> Result<State, ApiError>;

    async fn states(&self, asked: StateQuery) -> Result<States, ApiError>;
}

/// One change of a path. It has one of `value`, `add`, `insert` and `remove`, `fields`, and `delete`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct StateChange {
    /// Any JSON, which replaces a value.
    #[serde(deserialize_with = "also_null", skip_serializing_if = "Option::is_none")]
    pub value: Option<Value>,
    /// A whole number, which is added to a counter.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub add: Option<i64>,
    /// With it an addition counts once, however often and wherever in the site it is sent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// New members of a set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub insert: Option<Vec<Value>>,
    /// Members that leave a set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub remove: Option<Vec<Value>>,
    /// New values for some fields of a map. `null` removes a field.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fields: Option<Fields>,
    /// Deletes the path, whatever its type.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub delete: bool,
    /// The change is made only if the path has this `version` at the node. A path that does not exist has the version `0`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub if_match: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "SharedState")]
pub struct State {
    pub path: String,
    /// `value`, `counter`, `set` or `map`. `null` after a deletion.
    #[serde(rename = "type")]
    pub of_type: Option<String>,
    pub value: Value,
    /// For `If-Match`.
    pub version: String,
    /// The values that were written at nodes which did not know of each other. They stay until a later change replaces them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conflicts: Vec<Rival>,
    #[serde(default, skip_serializing_if = "Warnings::is_empty")]
    pub warnings: Warnings,
}

/// One of several concurrent values.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "ConcurrentValue")]
pub struct Rival {
    /// Only present for the field of a map.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub field: Option<String>,
    pub value: Value,
    /// The login that has written it. `null` for a whole counter, set or map.
    pub by: Option<String>,
    /// Epoch milliseconds, by the clock of its node.
    pub at: Option<i64>,
}

/// In the order of their paths.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "SharedStates")]
pub struct States {
    pub states: Vec<State>,
    /// The `after` of the next page. The last page has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    #[serde(default, skip_serializing_if = "Warnings::is_empty")]
    pub warnings: Warnings,
}

#[derive(Clone, Debug, Default)]
pub struct StateQuery {
    /// Without a site it is the node's own. The site `*` joins the states of all sites that the node has.
    pub scope: Scope,
    pub paths: Paths,
    pub meter: Meter,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Paths {
    One(String),
    /// The first paths that begin with `prefix`, and come after `after`. Deleted ones count towards the limit.
    Page {
        prefix: String,
        after: Option<String>,
        limit: usize,
    },
}

impl Default for Paths {
    fn default() -> Paths {
        Paths::Page { prefix: String::new(), after: None, limit: 0 }
    }
}

impl State {
    /// A path that was never written, or is deleted.
    pub fn absent(path: &str) -> State {
        State {
            path: path.to_owned(),
            of_type: None,
            value: Value::Null,
            version: ABSENT.to_owned(),
            conflicts: Vec::new(),
            warnings: Warnings::default(),
        }
    }
}

fn also_null<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Value>, D::Error> {
    Value::deserialize(deserializer).map(Some)
}
