//! The records that the nodes of one site share with another site.

use millpond_core::{budget::BudgetSpec, record::Class};
use serde::{Deserialize, Serialize};

/// Another site with which a node exchanges records.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TrustSpec {
    pub site: String,
    /// The classes that its nodes may fetch.
    pub classes: Vec<Class>,
    /// Patterns of the devices that are shared. Default: all.
    #[serde(default = "all_devices")]
    pub devices: Vec<String>,
    /// Nodes of the other site from which this node fetches. Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub from: Vec<String>,
    /// Delivers its own site's records to that site's cloud node, as the sharing policy permits. Default: false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub uplink: bool,
    /// The bandwidth limit of the uplink. Default: unlimited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub budget: Option<BudgetSpec>,
}

impl TrustSpec {
    /// Whether the other site may have the events and panes of all devices.
    pub fn shares_all(&self) -> bool {
        self.devices == all_devices() && self.classes.contains(&Class::Raw) && self.classes.contains(&Class::Pane)
    }
}

fn all_devices() -> Vec<String> {
    vec!["*".to_owned()]
}
