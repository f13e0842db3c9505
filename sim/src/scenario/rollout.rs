//! Definition sets that an operator sends to a cloud for its sites.

use std::collections::BTreeMap;

use millpond_core::time::Span;
use serde::{Deserialize, Serialize};

use super::range::Range;

/// A set of rules that goes to all sites of a cloud, to one of them first.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RolloutSpec {
    /// The cloud node that gets the request.
    pub node: String,
    pub at: Range,
    /// The site that gets it first. Default: the cloud chooses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub canary: Option<String>,
    /// How long it is monitored. Default: 30s.
    #[serde(default = "Span::seconds::<30>")]
    pub watch: Span,
    /// Alerts that the canary site may raise in a minute. Default: any number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_alert_rate: Option<f64>,
    /// Name and definition of each rule. The sites get only this set.
    pub rules: BTreeMap<String, String>,
    pub ends: Ends,
}

/// The expected result of a rollout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Ends {
    /// All sites use the set.
    Done,
    /// It is rolled back from its canary site, with a reason.
    Returned,
}

impl Ends {
    pub fn name(self) -> &'static str {
        match self {
            Ends::Done => "done",
            Ends::Returned => "returned",
        }
    }
}
