//! The source `opcua`.

#[cfg(feature = "opcua")]
mod history;
#[cfg(feature = "opcua")]
pub mod nodes;
#[cfg(feature = "opcua")]
pub mod session;
#[cfg(feature = "opcua")]
pub mod subscriber;
#[cfg(feature = "opcua")]
pub mod values;

use std::collections::BTreeMap;

use millpond_core::time::Span;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    login::Login,
    problems::{Problems, feature},
};

/// An OPC UA server, which is one device.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "OpcuaSource")]
pub struct Settings {
    /// Name of the device: letters, digits, `-` and `_`.
    pub name: String,
    /// `opc.tcp://HOST:4840`, possibly with a path.
    pub url: String,
    /// The node uses the server's strongest endpoint with this mode. Default: `sign_and_encrypt`.
    #[serde(default)]
    pub security: OpcuaSecurity,
    /// User and password. Certificates are in the folder `opcua` of the data directory.
    #[serde(default)]
    pub login: Login,
    /// Folders or objects with all their variables: a path below `Objects` such as `Line1/Press`, or a node id. Metrics
    /// have the names of the paths below them. Default: empty.
    #[serde(default)]
    pub folders: Vec<String>,
    /// Single variables by the names of their metrics, such as `{ force = "ns=2;s=Force" }`. Default: empty.
    #[serde(default)]
    pub variables: BTreeMap<String, String>,
    /// Methods by the names of the commands that call them, such as `{ reset = "Line1/Press/Reset" }`. Default: empty.
    #[serde(default)]
    pub methods: BTreeMap<String, String>,
    /// How often the server samples the values and publishes their changes. At least 10ms. Default: 1s.
    #[serde(default = "Span::seconds::<1>")]
    pub every: Span,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum OpcuaSecurity {
    None,
    Sign,
    #[default]
    SignAndEncrypt,
}

impl Settings {
    pub(super) fn problems(&self, check: &mut Problems) {
        check.source(&self.name, feature!("opcua"));
        self.login.problems(check);
        check.that(self.url.starts_with("opc.tcp://"), "url", "the address must start with opc.tcp://", "");
        let has_values = !self.folders.is_empty() || !self.variables.is_empty();
        check.that(has_values, "name", "needs `folders` or `variables`", "`millpond browse` lists them");
        let message = "certificates of OPC UA are in the folder `opcua` of the data directory";
        check.that(self.login.ca.is_none() && self.login.certificate.is_none(), "login", message, "");
        check.interval("every", self.every);
    }
}
