//! Clients that query a site while it has faults.

use millpond_core::time::Span;
use serde::{Deserialize, Serialize};

use super::range::Range;

/// One client at each of the given nodes, which queries all readings of each device of that node's site in turn.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReaderSpec {
    /// Default: all nodes of sites, except for those of a cloud.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<String>,
    /// Pause before each query. Default: 0.5s to 3s.
    #[serde(default = "default_every")]
    pub every: Range,
}

fn default_every() -> Range {
    Range(Span::from_millis(500), Span::from_secs(3))
}
