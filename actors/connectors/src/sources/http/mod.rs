//! The sources `http` and `prometheus`.

#[cfg(feature = "http-sources")]
pub mod exposition;
#[cfg(feature = "http-sources")]
pub mod poller;

use std::collections::BTreeMap;

use millpond_core::time::Span;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    login::Login,
    problems::{Problems, feature},
    sinks::selection::all,
};

/// An address that the node requests regularly.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "HttpSource")]
pub struct Settings {
    /// Name of the device: letters, digits, `-` and `_`.
    pub name: String,
    /// An `http://` or `https://` address.
    pub url: String,
    /// User, password and certificates.
    #[serde(default)]
    pub login: Login,
    /// Additional headers. Default: empty.
    #[serde(default)]
    pub headers: BTreeMap<String, String>,
    /// At least 10ms. Default: 15s.
    #[serde(default = "Span::seconds::<15>")]
    pub every: Span,
    /// How long the node waits for the response. Default: 10s.
    #[serde(default = "Span::seconds::<10>")]
    pub timeout: Span,
    /// For `prometheus`: the metrics to store, without their labels; `*` stands for any run of characters. Default: all.
    #[serde(default = "all")]
    pub metrics: Vec<String>,
    /// For `http`: the response has events of many devices, and each names its device. Default: false.
    #[serde(default)]
    pub many_devices: bool,
}

impl Settings {
    pub(super) fn problems(&self, is_prometheus: bool, check: &mut Problems) {
        check.source(&self.name, feature!("http-sources"));
        self.login.problems(check);
        check.http("url", &self.url);
        check.headers(&self.headers);
        check.interval("every", self.every);
        check.interval("timeout", self.timeout);
        check.that(is_prometheus || self.metrics == ["*"], "metrics", "only applies to `sources.prometheus`", "");
        check.that(!is_prometheus || !self.many_devices, "many_devices", "only applies to `sources.http`", "");
    }
}
