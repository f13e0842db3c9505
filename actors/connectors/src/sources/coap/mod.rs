//! The source `coap`.

#[cfg(feature = "coap")]
pub mod server;

use std::net::SocketAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::problems::{Problems, feature};

/// A listener for CoAP, without encryption.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "CoapSource")]
pub struct Settings {
    /// Name of the source: letters, digits, `-` and `_`.
    pub name: String,
    /// Address and UDP port, such as `0.0.0.0:5683`.
    pub listen: SocketAddr,
    /// Accepts devices without `?token=`. Default: false.
    #[serde(default)]
    pub anonymous: bool,
    /// Accepts only DTLS 1.2 with pre-shared keys, from a file with a line `DEVICE KEY` for each device. Needs the
    /// feature `dtls`. Default: no encryption.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dtls_keys: Option<String>,
}

impl Settings {
    pub(super) fn problems(&self, check: &mut Problems) {
        check.source(&self.name, feature!("coap"));
        if self.dtls_keys.is_some() {
            check.built("dtls_keys", feature!("dtls"));
        }
    }
}
