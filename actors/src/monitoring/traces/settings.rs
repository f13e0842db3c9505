//! The section `traces` of the configuration.

use std::collections::BTreeMap;

use millpond_core::problem::SpecProblem;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Traces of events from the device to the cloud.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct TraceSettings {
    /// Address of a collector for OTLP over HTTP, such as `http://localhost:4318`. The node adds `/v1/traces` if the
    /// address has no path. Default: unset, which means no traces.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// Fraction of the input without a `traceparent` for which the node starts a trace, from 0 to 1. Default: 0.001.
    pub sample: f64,
    /// Headers of each request, such as `Authorization`. Default: none.
    pub headers: BTreeMap<String, String>,
    /// PEM file with additional root certificates for `https`. Default: unset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca: Option<String>,
}

impl Default for TraceSettings {
    fn default() -> TraceSettings {
        TraceSettings { url: None, sample: 0.001, headers: BTreeMap::new(), ca: None }
    }
}

impl TraceSettings {
    /// What the types do not exclude.
    pub fn problems(&self) -> Vec<SpecProblem> {
        let mut found = Vec::new();
        if self.url.is_some() && self.endpoint().is_none() {
            let problem = SpecProblem::new("traces.url", "must start with http:// or https:// and name a host");
            found.push(problem.hint("for example \"http://localhost:4318\""));
        }
        if !(0.0..=1.0).contains(&self.sample) {
            found.push(SpecProblem::new("traces.sample", "must be from 0 to 1").hint("0.01 is one in a hundred"));
        }
        found
    }

    /// The address to which spans are posted.
    pub(super) fn endpoint(&self) -> Option<String> {
        let url = self.url.as_deref()?.trim_end_matches('/');
        let rest = url.strip_prefix("http://").or_else(|| url.strip_prefix("https://"))?;
        Some(if rest.contains('/') { url.to_owned() } else { format!("{url}/v1/traces") })
    }
}
