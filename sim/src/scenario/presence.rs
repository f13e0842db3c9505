//! Machines that tell by a retained message and a will whether they are online.

use millpond_core::time::Span;
use serde::{Deserialize, Serialize};

use super::range::Range;

/// Machines that connect and vanish in turn. In the end every second one stays connected.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PresenceSpec {
    /// Nodes of one site. Each connection goes to the next one.
    pub nodes: Vec<String>,
    /// Default: 2.
    #[serde(default = "default_count")]
    pub count: u32,
    /// How long a machine stays connected. Default: 10s to 1m.
    #[serde(default = "default_connected")]
    pub connected: Range,
    /// How long it stays away after that. Default: 0.1s to 20s.
    #[serde(default = "default_away")]
    pub away: Range,
}

fn default_count() -> u32 {
    2
}

fn default_connected() -> Range {
    Range(Span::from_secs(10), Span::from_secs(60))
}

fn default_away() -> Range {
    Range(Span::from_millis(100), Span::from_secs(20))
}
