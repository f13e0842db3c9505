//! Devices that install firmware, and its rollout.

use millpond_core::time::Span;
use serde::{Deserialize, Serialize};

/// Devices of one type, and an operator who rolls a new version out to them.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FirmwareSpec {
    /// The operator uses the first. The devices are spread over all, and turn to the next one after a failure.
    pub nodes: Vec<String>,
    pub devices: usize,
    /// When the rollout starts.
    pub at: Span,
    /// Each device reports a failure after it has installed the new version. Default: false.
    #[serde(default)]
    pub faulty: bool,
}

impl FirmwareSpec {
    pub const OLD: &str = "1.0";
    pub const NEW: &str = "2.0";
    /// Percentage of the devices in the first of the two waves.
    pub const FIRST_WAVE: usize = 25;
}
