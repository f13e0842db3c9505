//! A device in the responses of the HTTP API.

use millpond_query::warnings::Warnings;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{Device, Fields};

/// A device, with everything that the nodes know of it. Which fields there are depends on who knows it: a node that got
/// its events, the registry of a site, or a cloud. Times are in epoch milliseconds. The fields of its registry entry are
/// added where their names are free. One with the name of a field below is added only if it has the type of that field.
// In an `Option<Option<_>>`, `None` omits the field and `Some(None)` is `null`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Device")]
pub struct DeviceResponse {
    pub device_id: String,
    /// The device type.
    #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
    pub device_type: Option<Option<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quarantined: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quarantine_reason: Option<Option<String>>,
    /// The device's times can be used. Otherwise its events get the time of receipt.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub has_clock: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_seen: Option<i64>,
    /// When its last event was accepted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_seen: Option<i64>,
    /// The newest time of an event.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_time: Option<Option<i64>>,
    /// How far the device's times are behind the node's clock.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub clock_skew_ms: Option<Option<f64>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub accepted: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub duplicates: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rejected: Option<u64>,
    /// It has an MQTT session now.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub connected: Option<bool>,
    /// Number of MQTT sessions so far. Only for a single device.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sessions: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub connected_at: Option<Option<i64>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disconnected_at: Option<Option<i64>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub registered: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deleted: Option<bool>,
    /// Name of the home node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub home: Option<String>,
    /// When its claim code or token expires.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub login_expires: Option<Option<i64>>,
    /// The registry entry.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub registry: Option<Fields>,
    /// For a device of other sites.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// For a device of other sites: those that have one of this name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sites: Option<Vec<String>>,
    /// Only in a list with `sources=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source_down: Option<bool>,
    /// Only for a single device.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warnings: Option<Warnings>,
    /// The remaining fields of the registry entry.
    #[serde(flatten)]
    pub others: Fields,
}

impl From<Device> for DeviceResponse {
    fn from(Device(mut fields): Device) -> DeviceResponse {
        DeviceResponse {
            device_id: take(&mut fields, "device_id").unwrap_or_default(),
            device_type: take(&mut fields, "type"),
            quarantined: take(&mut fields, "quarantined"),
            quarantine_reason: take(&mut fields, "quarantine_reason"),
            has_clock: take(&mut fields, "has_clock"),
            first_seen: take(&mut fields, "first_seen"),
            last_seen: take(&mut fields, "last_seen"),
            last_time: take(&mut fields, "last_time"),
            clock_skew_ms: take(&mut fields, "clock_skew_ms"),
            accepted: take(&mut fields, "accepted"),
            duplicates: take(&mut fields, "duplicates"),
            rejected: take(&mut fields, "rejected"),
            connected: take(&mut fields, "connected"),
            sessions: take(&mut fields, "sessions"),
            connected_at: take(&mut fields, "connected_at"),
            disconnected_at: take(&mut fields, "disconnected_at"),
            registered: take(&mut fields, "registered"),
            deleted: take(&mut fields, "deleted"),
            home: take(&mut fields, "home"),
            login_expires: take(&mut fields, "login_expires"),
            registry: take(&mut fields, "registry"),
            tenant: take(&mut fields, "tenant"),
            sites: take(&mut fields, "sites"),
            source_down: take(&mut fields, "source_down"),
            warnings: take(&mut fields, "warnings"),
            others: fields,
        }
    }
}

/// Removes a field. A value of another type comes from the registry entry, and stays in `registry`.
fn take<T: DeserializeOwned>(fields: &mut Fields, name: &str) -> Option<T> {
    serde_json::from_value(fields.remove(name)?).ok()
}
