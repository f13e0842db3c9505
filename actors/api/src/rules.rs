//! What a rule would have done.

use millpond_query::warnings::Warnings;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The alerts that a rule would have raised. Times are in epoch milliseconds.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Preview {
    pub alerts: Vec<PreviewedAlert>,
    /// Number of events or panes that were read.
    pub events: u64,
    pub start: i64,
    pub end: i64,
    /// There are too many events or alerts: the rest is missing.
    pub truncated: bool,
    #[serde(default, skip_serializing_if = "Warnings::is_empty")]
    pub warnings: Warnings,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PreviewedAlert {
    /// The device, or the key of the pane.
    pub key: String,
    /// In a cloud, the site of the device.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub site: Option<String>,
    pub since: i64,
    pub fired: i64,
    pub resolved: Option<i64>,
    pub peak: f64,
}
