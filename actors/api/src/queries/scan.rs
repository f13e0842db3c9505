//! `POST /v1/scan`: the readings of many series, page by page.

use millpond_query::{Summarized, corrected::Mark, warnings::Warnings};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::corrections::Time;

#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ScanRequest {
    /// Names, or patterns with `*`. Default: all devices.
    #[serde(default)]
    pub devices: Vec<String>,
    pub metrics: Vec<String>,
    /// For a further page, the `next` of the one before.
    pub start: Time,
    /// Exclusive.
    pub end: Time,
    /// Only the newest reading of each series.
    #[serde(default)]
    pub newest: bool,
    /// `false` gives the readings as they were sent. Default: `true`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub corrected: Option<bool>,
}

/// All readings from the start of the request up to `next`.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ScanPage {
    /// By site, device and metric.
    pub blocks: Vec<ScanBlock>,
    /// The `start` of the next page. The last page has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub summarized: Vec<Summarized>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub corrections: Vec<Mark>,
    #[serde(default, skip_serializing_if = "Warnings::is_empty")]
    pub warnings: Warnings,
}

/// The readings of one series that have one unit.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ScanBlock {
    pub site: String,
    pub device_id: String,
    pub metric: String,
    /// The unit that was sent, or else the declared one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit: Option<String>,
    /// In order of time: epoch milliseconds, and the value. One that is not good is `{"value":…,"quality":…}`.
    pub points: Vec<(f64, Value)>,
}
