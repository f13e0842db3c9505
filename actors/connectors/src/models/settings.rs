//! The configuration of models. `millpond-connectors` checks and runs them.

use millpond_core::time::Span;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ModelSettings {
    /// Name of the model. Its results for the device `press-1` are the metrics of the device `NAME.press-1`.
    pub name: String,
    /// The ONNX file. Its one input has a row of 32-bit floats for each event or pane.
    pub file: String,
    /// The columns of a row: metrics, or with `window` aggregates such as `force.mean`. Events that lack one, or have
    /// the quality `bad`, get no result.
    pub inputs: Vec<String>,
    /// Runs on the closed panes of this window, also on their revisions. Default: on events.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub window: Option<String>,
    /// Patterns of devices, or of the keys of panes. Default: all.
    #[serde(default = "crate::sinks::settings::all")]
    pub devices: Vec<String>,
    /// A key from `millpond firmware key`. Rollouts of firmware for the type `model.NAME` that are signed with it then
    /// replace `file`. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub public_key: Option<String>,
    /// Time limit for up to 256 rows, from 10ms to 1h. Default: 5s.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout: Option<Span>,
    /// Memory limit of the model's process in bytes. Default: 134217728 (128 MiB).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory_bytes: Option<u64>,
}
