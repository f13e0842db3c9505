//! Devices: what the nodes know of them, and the site's registry.

mod device;

use std::collections::BTreeSet;

use millpond_core::{time::Timestamp, value::Quality};
use millpond_macros::boxed_async;
use millpond_query::{
    ApiError,
    scope::{Catalogued, Scope},
    warnings::{Listed, Warnings},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

pub use self::device::Device;

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct Revoked {
    #[serde(flatten)]
    pub revocation: Revocation,
    /// Nodes of the site without a link to this one. They may accept the certificates until they are connected again.
    pub unreached: Vec<String>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ClaimCode {
    pub code: String,
    /// Epoch milliseconds.
    pub expires: i64,
}

/// Changes return when they are on disk.
#[boxed_async]
pub trait RegistryApi: Send + Sync {
    /// Replaces the registry entry of a device.
    async fn register_device(&self, device: &str, fields: Fields) -> Result<Device, ApiError>;

    /// With the device's [`LOGIN`]. Empty when the device is not registered.
    async fn registry_entry(&self, device: &str) -> Result<Fields, ApiError>;

    /// Fails when the login is not the `expected` one.
    async fn set_login(&self, device: &str, expected: Option<Value>, login: Value) -> Result<Device, ApiError>;

    /// Replaces what is revoked of a name. It outlasts the registry entry.
    async fn revoke_certificates(&self, name: &str, revocation: Revocation) -> Result<(), ApiError>;

    async fn revoked_certificates(&self, name: &str) -> Result<Option<Revocation>, ApiError>;

    /// Changes whenever a login in the registry or a revocation may have changed.
    async fn logins_version(&self) -> Result<u64, ApiError>;
}

/// Any fields.
pub type Fields = Map<String, Value>;

/// Devices, by name.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Devices {
    pub devices: Vec<Device>,
    #[serde(default, skip_serializing_if = "Warnings::is_empty")]
    pub warnings: Warnings,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Deleted {
    pub device_id: String,
    pub deleted: bool,
}

/// The newest value of each metric of a device, however old.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Latest {
    pub device_id: String,
    /// The time of its last event.
    pub time: Option<i64>,
    pub values: Vec<LatestValue>,
    #[serde(default, skip_serializing_if = "Warnings::is_empty")]
    pub warnings: Warnings,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LatestValue {
    pub metric: String,
    pub value: Value,
    pub time: f64,
    /// Unit of the value, if it is known.
    pub unit: Option<String>,
    /// Only present when it is not good.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quality: Option<Quality>,
}

/// The field of a registry entry with the hash of the claim code or token.
pub const LOGIN: &str = "$login";

/// The revoked certificates of one name.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Revocation {
    /// Certificates that were issued until this time are revoked. Epoch milliseconds.
    pub issued_until: i64,
    /// SHA-256 fingerprints of certificates that stay valid.
    #[serde(default)]
    pub keep: Vec<String>,
}

/// Selects devices. Unset fields do not restrict the result.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DeviceQuery {
    /// Only names after this one.
    pub after: Option<String>,
    pub scope: Scope,
    pub only: DeviceFilter,
    pub limit: usize,
}

/// Selects devices by name and type.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DeviceFilter {
    /// A part of the name, in any case.
    search: Option<String>,
    #[serde(rename = "type")]
    device_type: Option<String>,
    /// The last event came before this time, in epoch milliseconds.
    silent_since: Option<i64>,
    /// Only these devices.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub among: Option<BTreeSet<String>>,
    /// These match the search, whatever their names.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub found: BTreeSet<String>,
}

impl DeviceFilter {
    pub fn new(search: Option<&str>, device_type: Option<String>, silent_since: Option<Timestamp>) -> DeviceFilter {
        let search = search.map(|part| part.trim().to_lowercase()).filter(|part| !part.is_empty());
        DeviceFilter {
            search,
            device_type,
            silent_since: silent_since.map(Timestamp::as_millis),
            ..DeviceFilter::default()
        }
    }

    /// `last_seen` is in epoch milliseconds; 0 if the device has sent nothing.
    pub fn matches(&self, name: &str, device_type: Option<&str>, last_seen: i64) -> bool {
        self.matches_rest(name, device_type, last_seen) && (self.finds(name) || self.found.contains(name))
    }

    /// Whether a text has what is searched for.
    pub fn finds(&self, text: &str) -> bool {
        self.search.as_ref().is_none_or(|part| contains(text, part))
    }

    fn matches_rest(&self, name: &str, device_type: Option<&str>, last_seen: i64) -> bool {
        self.device_type.as_deref().is_none_or(|wanted| device_type == Some(wanted))
            && self.silent_since.is_none_or(|since| last_seen < since)
            && self.among.as_ref().is_none_or(|names| names.contains(name))
    }

    /// The registry entry of the device is searched too.
    pub fn matches_device(&self, device: &Device) -> bool {
        let last_seen = device.last_seen.or(device.last_time.flatten()).unwrap_or_default();
        let (name, device_type) = (&*device.device_id, device.type_name());
        let mut entry = device.registry.iter().flatten().filter_map(|(_, value)| value.as_str());
        self.matches(name, device_type, last_seen)
            || self.matches_rest(name, device_type, last_seen) && entry.any(|text| self.finds(text))
    }

    /// Selects the device with exactly this name.
    pub fn named(name: &str) -> DeviceFilter {
        DeviceFilter { among: Some([name.to_owned()].into()), ..DeviceFilter::default() }
    }

    /// Whether it selects by the time of the last event.
    pub fn needs_times(&self) -> bool {
        self.silent_since.is_some()
    }

    /// Whether a device can match, whenever it has last sent.
    pub fn may_match(&self, name: &str, device_type: Option<&str>) -> bool {
        self.matches(name, device_type, i64::MIN)
    }
}

/// Whether `name` contains `part`, which is in lower case. Most names are ASCII, and need no copy.
fn contains(name: &str, part: &str) -> bool {
    if !name.is_ascii() {
        return name.to_lowercase().contains(part);
    }
    name.as_bytes().windows(part.len()).any(|window| window.eq_ignore_ascii_case(part.as_bytes()))
}

/// The devices of the node and its site.
#[boxed_async]
pub trait DeviceApi: Send + Sync {
    /// All devices, by name.
    async fn devices(&self, asked: DeviceQuery) -> Result<Listed<Device>, ApiError>;

    /// Those of these devices, or of all, that have sent events. A scope without a tenant has all tenants.
    async fn senders(&self, scope: &Scope, names: Option<&[String]>) -> Result<Listed<Catalogued>, ApiError>;

    async fn device(&self, device: &str) -> Result<Device, ApiError>;

    /// Deletes a device: on a node of a site from the registry, otherwise until it sends again.
    async fn delete_device(&self, device: &str) -> Result<Deleted, ApiError>;

    /// Puts a device into quarantine (its events become dead letters), or releases it.
    async fn quarantine(&self, device: &str, on: bool) -> Result<Device, ApiError>;
}
