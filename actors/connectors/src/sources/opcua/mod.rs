//! The source `opcua`.

#[cfg(feature = "opcua")]
mod certificate;
#[cfg(feature = "opcua")]
mod commands;
#[cfg(feature = "opcua")]
mod discovery;
pub mod folder;
#[cfg(feature = "opcua")]
mod history;
#[cfg(feature = "opcua")]
pub mod nodes;
#[cfg(feature = "opcua")]
pub mod requests;
#[cfg(feature = "opcua")]
pub mod session;
#[cfg(feature = "opcua")]
pub mod subscriber;
#[cfg(feature = "opcua")]
mod subscriptions;
#[cfg(feature = "opcua")]
mod trust;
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
    /// Single variables by the names of their metrics, such as `{ force = "nsu=urn:press;s=Force" }`. Default: empty.
    #[serde(default)]
    pub variables: BTreeMap<String, String>,
    /// Methods by the names of the commands that call them, such as `{ reset = "Line1/Press/Reset" }`. Default: empty.
    #[serde(default)]
    pub methods: BTreeMap<String, String>,
    /// How often the server samples the values and publishes their changes. At least 10ms. Default: 1s.
    #[serde(default = "Span::seconds::<1>")]
    pub every: Span,
    /// A value that has not changed for so long is stored again; `0s` turns that off. Default: 1m.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repeat: Option<Span>,
    /// A number is stored when it differs by more than this from the last stored one. Default: 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deadband: Option<f64>,
    /// Reads the variables instead of subscribing. The node also does that where the server refuses. Default: false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub poll: bool,
    /// The metrics that the command `write` may change. Default: empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub writable: Vec<String>,
}

/// An OPC UA server whose certificate is trusted.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TrustedServer {
    /// SHA-256 of the certificate, or its thumbprint (SHA-1), in hexadecimal digits.
    pub fingerprint: String,
    /// Which server it is. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
}

impl TrustedServer {
    /// The fingerprint in lower case, without the colons and spaces that tools put in.
    pub fn digits(&self) -> String {
        self.fingerprint.replace([':', ' '], "").to_ascii_lowercase()
    }

    pub fn is_well_formed(&self) -> bool {
        hex::decode(self.digits()).is_ok_and(|bytes| [20, 32].contains(&bytes.len()))
    }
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
        check.pause("repeat", self.repeat);
        check.that(self.deadband.is_none_or(|size| size >= 0.0), "deadband", "must not be negative", "");
        check.that(self.url.starts_with("opc.tcp://"), "url", "the address must start with opc.tcp://", "");
        let has_values = !self.folders.is_empty() || !self.variables.is_empty();
        check.that(has_values, "name", "needs `folders` or `variables`", "`millpond browse` lists them");
        let message = "certificates of OPC UA are in the folder `opcua` of the data directory";
        check.that(self.login.ca.is_none() && self.login.certificate.is_none(), "login", message, "");
        check.interval("every", self.every);
    }
}
