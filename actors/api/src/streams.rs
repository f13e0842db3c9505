//! What a stream would have computed.

use std::collections::BTreeMap;

use millpond_query::warnings::Warnings;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The latest results of a stream, the newest first. Times are in epoch milliseconds.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct StreamPreview {
    pub results: Vec<PreviewedResult>,
    /// The range that was read.
    pub start: i64,
    pub end: i64,
    /// There are further devices or earlier results.
    pub truncated: bool,
    /// Also the errors of its expressions, and why it has no results.
    #[serde(default, skip_serializing_if = "Warnings::is_empty")]
    pub warnings: Warnings,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PreviewedResult {
    /// The device that would get it.
    pub device_id: String,
    pub time: i64,
    pub metrics: BTreeMap<String, serde_json::Value>,
}
