//! A device, as nodes exchange it and as clients get it.

use millpond_query::warnings::Warnings;
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, de::DeserializeOwned};

use super::Fields;

/// A device, with everything that the nodes know of it. Which fields there are depends on who knows it: a node that got
/// its events, the registry of a site, or a cloud. Times are in epoch milliseconds. The fields of its registry entry are
/// added where their names are free. One with the name of a field below is added only if it has the type of that field.
// In an `Option<Option<_>>`, `None` omits the field and `Some(None)` is `null`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Device {
    pub device_id: String,
    /// The device type.
    #[serde(default, deserialize_with = "nullable", rename = "type", skip_serializing_if = "Option::is_none")]
    pub device_type: Option<Option<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quarantined: Option<bool>,
    #[serde(default, deserialize_with = "nullable", skip_serializing_if = "Option::is_none")]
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
    #[serde(default, deserialize_with = "nullable", skip_serializing_if = "Option::is_none")]
    pub last_time: Option<Option<i64>>,
    /// How far the device's times are behind the node's clock.
    #[serde(default, deserialize_with = "nullable", skip_serializing_if = "Option::is_none")]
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
    #[serde(default, deserialize_with = "nullable", skip_serializing_if = "Option::is_none")]
    pub connected_at: Option<Option<i64>>,
    #[serde(default, deserialize_with = "nullable", skip_serializing_if = "Option::is_none")]
    pub disconnected_at: Option<Option<i64>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub registered: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deleted: Option<bool>,
    /// Name of the home node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub home: Option<String>,
    /// When its claim code or token expires.
    #[serde(default, deserialize_with = "nullable", skip_serializing_if = "Option::is_none")]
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

impl Device {
    pub fn named(name: &str) -> Device {
        Device { device_id: name.to_owned(), ..Device::default() }
    }

    pub fn type_name(&self) -> Option<&str> {
        self.device_type.as_ref()?.as_deref()
    }

    /// Whether a node has told what it knows from the device's events.
    pub fn has_state(&self) -> bool {
        self.accepted.is_some()
    }

    /// What two nodes know of a device. The one that has seen it last wins, except for the newest time of an event.
    #[must_use]
    pub fn merged(self, other: Device) -> Device {
        let last_time = self.last_time.max(other.last_time);
        let merged = if self.last_seen > other.last_seen { self.or(other) } else { other.or(self) };
        Device { last_time, ..merged }
    }

    /// Adds the fields that it lacks.
    #[must_use]
    pub fn or(self, other: Device) -> Device {
        Device {
            device_id: self.device_id,
            device_type: self.device_type.or(other.device_type),
            quarantined: self.quarantined.or(other.quarantined),
            quarantine_reason: self.quarantine_reason.or(other.quarantine_reason),
            has_clock: self.has_clock.or(other.has_clock),
            first_seen: self.first_seen.or(other.first_seen),
            last_seen: self.last_seen.or(other.last_seen),
            last_time: self.last_time.or(other.last_time),
            clock_skew_ms: self.clock_skew_ms.or(other.clock_skew_ms),
            accepted: self.accepted.or(other.accepted),
            duplicates: self.duplicates.or(other.duplicates),
            rejected: self.rejected.or(other.rejected),
            connected: self.connected.or(other.connected),
            sessions: self.sessions.or(other.sessions),
            connected_at: self.connected_at.or(other.connected_at),
            disconnected_at: self.disconnected_at.or(other.disconnected_at),
            registered: self.registered.or(other.registered),
            deleted: self.deleted.or(other.deleted),
            home: self.home.or(other.home),
            login_expires: self.login_expires.or(other.login_expires),
            registry: self.registry.or(other.registry),
            tenant: self.tenant.or(other.tenant),
            sites: self.sites.or(other.sites),
            source_down: self.source_down.or(other.source_down),
            warnings: self.warnings.or(other.warnings),
            others: other.others.into_iter().chain(self.others).collect(),
        }
    }

    /// The fields of a registry entry, as those of a device.
    pub fn of_entry(mut fields: Fields) -> Device {
        Device {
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

/// Tells `null` from a field that is missing.
fn nullable<'de, D: Deserializer<'de>, T: Deserialize<'de>>(deserializer: D) -> Result<Option<Option<T>>, D::Error> {
    Option::deserialize(deserializer).map(Some)
}
