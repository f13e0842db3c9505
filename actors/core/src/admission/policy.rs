//! The section `ingest` of the configuration.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Dedup, resend::Given};
use crate::time::{Span, Timestamp};

/// Rules for accepting events.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Policy {
    /// What happens to events of an unknown device that belongs to no device type: `register` or `dead_letter`.
    /// Default: `register`.
    pub unknown_devices: UnknownDevices,
    /// How far ahead of the node's clock an event's time may be, from 0s. Default: 5m.
    pub future_limit: Span,
    /// What happens to events beyond `future_limit`: `dead_letter`, or `clamp` (they get the time of receipt). Default:
    /// `clamp`, but `dead_letter` for a local time while no `time_zone` is set, and for records of Kafka.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on_future: Option<OnFuture>,
    /// Events older than this become dead letters. Default: unlimited.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_age: Option<Span>,
    /// The node takes times before this day as those of a clock that was never set: such events get the time of
    /// receipt, and `has_clock` of their device is false. An import rejects them: set an earlier day for older
    /// records. Default: `2010-01-01`.
    #[serde(with = "day")]
    #[schemars(with = "String")]
    pub earliest: Timestamp,
    /// Time zone of times without an offset, such as `Europe/Berlin`. `[[device_types]]` and `[[mqtt.topics]]` can
    /// override it. Default: UTC.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time_zone: Option<String>,
    /// Maximum number of devices per shard, from 1 to 10000000. Events of further devices become dead letters. Default:
    /// 1000000.
    pub devices_max: u32,
    /// When the node treats an event that looks like an earlier one of its device as a duplicate, and does not store
    /// it: `resent` (if the sender may have missed the acknowledgement), `always` or `never`. Default: `resent`.
    #[serde(deserialize_with = "Dedup::read")]
    #[schemars(with = "Given")]
    pub dedup: Dedup,
}

/// 2010-01-01
const EARLIEST: Timestamp = Timestamp(1_262_304_000_000_000_000);

/// Writes a point in time as the day that begins at it.
mod day {
    use serde::{Deserialize, Deserializer, Serializer, de};

    use crate::time::Timestamp;

    pub fn serialize<S: Serializer>(at: &Timestamp, serializer: S) -> Result<S::Ok, S::Error> {
        let text = at.to_string();
        serializer.serialize_str(text.strip_suffix("T00:00:00.000Z").unwrap_or(&text))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Timestamp, D::Error> {
        let text = String::deserialize(deserializer)?;
        let at = text.parse().or_else(|_| format!("{text}T00:00:00Z").parse());
        at.map_err(|_| de::Error::custom(format!("\"{text}\" is not a date such as 2010-01-01")))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum UnknownDevices {
    #[default]
    Register,
    DeadLetter,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum OnFuture {
    Clamp,
    DeadLetter,
}

impl Default for Policy {
    fn default() -> Policy {
        Policy {
            unknown_devices: UnknownDevices::Register,
            future_limit: Span::from_secs(300),
            on_future: None,
            max_age: None,
            earliest: EARLIEST,
            time_zone: None,
            devices_max: 1_000_000,
            dedup: Dedup::Resent,
        }
    }
}
