//! Definitions that a cloud rolls out to its sites, a canary first.

use std::collections::BTreeMap;

use millpond_core::time::Span;
use millpond_macros::boxed_async;
use millpond_query::ApiError;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// With a `tenant`, only the rollouts of that tenant are visible.
#[boxed_async]
pub trait RolloutApi: Send + Sync {
    async fn definition_sets(&self, tenant: Option<&str>) -> Result<DefinitionSets, ApiError>;

    /// Returns when the rollout is on disk.
    async fn roll_out(&self, wanted: NewRollout) -> Result<Planned, ApiError>;

    async fn rollouts(&self, tenant: Option<&str>) -> Result<Rollouts, ApiError>;

    async fn undo_rollout(&self, tenant: Option<&str>, number: u64) -> Result<Rollout, ApiError>;
}

/// A definition in the form that `rules apply` reads.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct CloudDefinition {
    /// `rules`, `windows`, `schemas` or `device_types`.
    pub kind: String,
    pub name: String,
    /// TOML or JSON.
    pub text: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct DefinitionSets {
    pub heads: Vec<DefinitionSet>,
}

/// The newest definitions for one set of sites.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct DefinitionSet {
    pub tenant: String,
    pub sites: Vec<String>,
    pub head: String,
    pub rollout: u64,
    pub step: &'static str,
    pub texts: Option<Vec<CloudDefinition>>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewRollout {
    /// Default: `default`.
    pub tenant: Option<String>,
    /// Names of sites, or patterns such as `mill-*`. Default: all.
    #[serde(default = "all_sites")]
    pub sites: Vec<String>,
    pub texts: Vec<CloudDefinition>,
    /// The sites that get the definitions first: the name of one, or a percentage such as `5%`. Default: one site.
    pub canary: Option<String>,
    /// How long the canary is monitored. Default: 10m.
    #[serde(default = "Span::seconds::<600>")]
    pub watch: Span,
    /// How long a site may take to apply the definitions. Default: 5m.
    #[serde(default = "Span::seconds::<300>")]
    pub patience: Span,
    /// The rollout is undone when a canary site raises more alerts per minute. Default: no limit.
    pub max_alert_rate: Option<f64>,
    /// Only returns what would happen.
    #[serde(default)]
    pub dry_run: bool,
}

fn all_sites() -> Vec<String> {
    vec!["*".to_owned()]
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Planned {
    pub head: String,
    pub texts: Vec<CloudDefinition>,
    /// The rollout whose definitions these replace, and those definitions.
    pub base: Option<Base>,
    pub before: Vec<CloudDefinition>,
    /// Names of the sites that the rollout is for.
    pub meant: Vec<String>,
    /// By site, its own definitions and entries that the rollout covers, such as `rules hot`. `null` for a site that has not
    /// reported its own.
    #[serde(default)]
    pub covers: BTreeMap<String, Option<Vec<String>>>,
    /// `null` when nothing was rolled out.
    pub rollout: Option<u64>,
    /// The sites already have the same definitions, or are about to get them.
    pub unchanged: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Base {
    pub rollout: u64,
    pub head: String,
    pub sites: Vec<String>,
    pub step: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Rollouts {
    pub rollouts: Vec<Rollout>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Rollout {
    pub rollout: u64,
    pub tenant: String,
    pub sites: Vec<String>,
    pub head: String,
    /// Kind and name of its first 12 definitions and entries, such as `rules hot`, and then `+N` for the others.
    #[serde(default)]
    pub contents: Vec<String>,
    /// `staged`, `canary`, `everywhere`, `done`, `returned` or `replaced`.
    pub step: String,
    /// Start of the rollout in epoch milliseconds; `since` is that of the present step.
    pub begun: i64,
    pub since: i64,
    /// Why the rollout was undone.
    pub why: String,
    pub canary: String,
    pub canaries: Vec<String>,
    pub watch_s: i64,
    pub patience_s: i64,
    pub max_alert_rate: Option<f64>,
    /// What happened, in order.
    pub said: Vec<Event>,
    pub at: Vec<RolloutAtSite>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "RolloutEvent")]
pub struct Event {
    /// Epoch milliseconds.
    pub at: i64,
    pub words: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RolloutAtSite {
    pub site: String,
    pub canary: bool,
    pub connected: bool,
    /// `received`, `applied` or `rejected`; `null` before the site has reported anything. `replaced` by a later rollout. After an
    /// undoing: `undoing` while the site still has the definitions, `undone`, or `skipped` if it never got them.
    pub state: Option<String>,
    /// Epoch milliseconds.
    pub since: Option<i64>,
    /// Alerts that started to fire under the new definitions.
    pub alerts: u64,
    /// The highest number of restarts of one node of the site.
    pub starts: u64,
    pub problems: Vec<String>,
    /// Definitions and entries of the site that the rollout covers.
    pub replaced: Vec<String>,
    pub shadow: Vec<ShadowRule>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shadow_streams: Vec<ShadowStream>,
}

/// A stream that only counts its results, next to the stream that it may replace.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ShadowStream {
    /// The stream that stores its results.
    pub stream: String,
    pub results_old: u64,
    pub results_new: u64,
    /// Results of the old stream that the new one lacks or has with other values, and the reverse.
    pub only_old: u64,
    pub only_new: u64,
}

/// A rule that only counts its alerts, next to the rule that it may replace.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ShadowRule {
    /// The rule that raises alerts.
    pub rule: String,
    pub fired_old: u64,
    pub fired_new: u64,
    /// Alerts of the old rule during which the new one did not fire, and the reverse.
    pub only_old: u64,
    pub only_new: u64,
}
