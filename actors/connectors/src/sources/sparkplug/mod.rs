//! The source `sparkplug`.

#[cfg(feature = "sparkplug")]
pub mod application;
#[cfg(feature = "sparkplug")]
pub mod host;
#[cfg(feature = "sparkplug")]
mod repeats;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    address::MQTT,
    login::Login,
    problems::{Problems, feature},
};

/// Edge nodes become the devices `GROUP.NODE`, and their devices `GROUP.NODE.DEVICE`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "SparkplugSource")]
pub struct Settings {
    /// Name of the source, and the identifier of the host application: letters, digits, `-` and `_`.
    pub name: String,
    /// `mqtt://HOST:1883` or `mqtt+tls://HOST:8883`. It can be this node's own listener.
    pub url: String,
    /// User, password and certificates.
    #[serde(default)]
    pub login: Login,
    /// Only these groups. Default: all.
    #[serde(default)]
    pub groups: Vec<String>,
}

impl Settings {
    pub(super) fn problems(&self, check: &mut Problems) {
        check.source(&self.name, feature!("sparkplug"));
        self.login.problems(check);
        check.address("url", &self.url, MQTT, &self.login);
        let are_levels = !self.groups.concat().contains(['/', '+', '#']);
        check.that(are_levels, "groups", "a group cannot contain `/`, `+` or `#`", "");
    }
}
