//! Devices: what the nodes know of them, and the site's registry.

mod response;

use std::collections::BTreeSet;

use millpond_core::{time::Timestamp, value::Quality};
use millpond_macros::boxed_async;
use millpond_query::{
    ApiError, Json,
    scope::{Directory, Scope},
    warnings::{Listed, Warnings},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

pub use self::response::DeviceResponse;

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
    pub devices: Vec<DeviceResponse>,
    #[serde(default, skip_serializing_if = "Warnings::is_empty")]
    pub warnings: Warnings,
}

/// The fields that nodes, the registry or a cloud have of a device. Nodes exchange and merge them by name. Clients get a
/// [`DeviceResponse`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Device(pub Fields);

/// What a node knows of a device from its events. Times are in epoch milliseconds.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Seen {
    pub device_id: String,
    /// The device type.
    #[serde(rename = "type")]
    pub device_type: Option<String>,
    pub quarantined: bool,
    /// The device's times can be used. Otherwise its events get the time of receipt.
    pub has_clock: bool,
    pub first_seen: i64,
    /// When its last event was accepted.
    pub last_seen: i64,
    /// The newest time of an event.
    pub last_time: Option<i64>,
    /// How far the device's times are behind the node's clock.
    pub clock_skew_ms: Option<f64>,
    pub accepted: u64,
    pub duplicates: u64,
    pub rejected: u64,
}

/// The MQTT sessions of a device. Times are in epoch milliseconds.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Session {
    pub connected: bool,
    /// Number of sessions so far.
    pub sessions: u64,
    pub connected_at: Option<i64>,
    pub disconnected_at: Option<i64>,
    pub quarantine_reason: Option<String>,
}

impl Device {
    pub fn name(&self) -> &str {
        self.0.get("device_id").and_then(Value::as_str).unwrap_or_default()
    }

    pub fn with_session(mut self, session: &Session) -> Device {
        self.0.extend(fields(session));
        self
    }
}

impl From<&Seen> for Device {
    fn from(seen: &Seen) -> Device {
        Device(fields(seen))
    }
}

fn fields(of: &impl Serialize) -> Fields {
    match serde_json::to_value(of) {
        Ok(Value::Object(fields)) => fields,
        _ => Fields::new(),
    }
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

    /// For a device as JSON, whose registry entry is searched too.
    pub fn matches_json(&self, device: &Json) -> bool {
        let last_seen = device["last_seen"].as_i64().unwrap_or_default();
        let (name, device_type) = (device["device_id"].as_str().unwrap_or_default(), device["type"].as_str());
        let mut entry = device["registry"].as_object().into_iter().flatten().filter_map(|(_, value)| value.as_str());
        self.matches(name, device_type, last_seen)
            || self.matches_rest(name, device_type, last_seen) && entry.any(|text| self.finds(text))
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

    /// Only the names of all devices, in order.
    async fn device_names(&self, scope: &Scope) -> Result<Listed<String>, ApiError>;

    /// The sites of these devices, or of all.
    async fn directory(&self, scope: &Scope, names: Option<&[String]>) -> Result<(Directory, Warnings), ApiError>;

    async fn device(&self, device: &str) -> Result<Device, ApiError>;

    /// Deletes a device: on a node of a site from the registry, otherwise until it sends again.
    async fn delete_device(&self, device: &str) -> Result<Deleted, ApiError>;

    /// Puts a device into quarantine (its events become dead letters), or releases it.
    async fn quarantine(&self, device: &str, on: bool) -> Result<Device, ApiError>;
}
