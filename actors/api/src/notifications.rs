//! Notifications: who gets which, mutes, and alerts that other systems report.

use millpond_core::{rule::Severity, time::Span};
use millpond_macros::boxed_async;
use millpond_query::ApiError;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What a node does about notifications.
#[boxed_async]
pub trait NotificationApi: Send + Sync {
    /// The receivers of notifications.
    async fn receivers(&self) -> Result<Vec<Receiver>, ApiError>;
    /// Sends an example to every address of a receiver.
    async fn test_receiver(&self, name: &str) -> Result<Vec<Test>, ApiError>;
    /// Mutes that have not ended.
    async fn mutes(&self) -> Result<Vec<Mute>, ApiError>;
    async fn mute(&self, wanted: NewMute, by: &str) -> Result<Mute, ApiError>;
    async fn unmute(&self, id: &str, by: &str) -> Result<Mute, ApiError>;
}

#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Receivers {
    pub receivers: Vec<Receiver>,
}

/// One address that receives notifications. Times are in epoch milliseconds.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Receiver {
    /// The last time at which a notification was delivered.
    pub delivered_at: Option<i64>,
    /// Why the last failed attempt failed.
    pub error: Option<String>,
    /// The last time at which an attempt failed.
    pub failed_at: Option<i64>,
    /// `webhook` or `mail`.
    pub kind: String,
    pub name: String,
    /// The host of a webhook, or the address of a mail.
    pub to: String,
    /// Notifications in the outbox: new ones, failed ones, and those that wait for `hours`, `after` or the end of a mute.
    pub waiting: u64,
}

/// What came of an example.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Test {
    /// The response of the other side, or the reason why there was none.
    pub answer: String,
    pub delivered: bool,
    /// What to do about a failure.
    pub hint: Option<String>,
    /// The host of a webhook, or the address of a mail.
    pub to: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Tests {
    pub tests: Vec<Test>,
}

#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Mutes {
    pub mutes: Vec<Mute>,
}

/// A time in which some alerts are shelved, and cause no notifications. Times are in epoch milliseconds.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Mute {
    /// The login that created it.
    pub by: String,
    /// The muted devices; `null` means all.
    pub device: Option<String>,
    pub id: String,
    pub note: Option<String>,
    /// The muted area, line or machine.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub place: Option<String>,
    /// The muted rules; `null` means all.
    pub rule: Option<String>,
    pub since: i64,
    pub until: i64,
}

#[derive(Clone, Debug, PartialEq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewMute {
    /// Name of the rule; `*` stands for any run of characters. Default: all rules.
    #[serde(default)]
    pub rule: Option<String>,
    /// Name of the device; `*` stands for any run of characters. Default: all devices.
    #[serde(default)]
    pub device: Option<String>,
    /// An area, line or machine of the plant. Default: all devices.
    #[serde(default)]
    pub place: Option<String>,
    /// How long it lasts, from 1s to 30d.
    #[serde(rename = "for")]
    pub lasts: Span,
    /// Why, in up to 1000 characters.
    #[serde(default)]
    pub note: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Shelving {
    /// How long it lasts, from 1s to 30d.
    #[serde(rename = "for")]
    pub lasts: Span,
    /// Why, in up to 1000 characters.
    pub reason: String,
}

#[derive(Clone, Debug, PartialEq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewAlert {
    pub device_id: String,
    /// Name of the problem: letters, digits, `-` and `_`. It must not be one of the node's own rules.
    pub rule: String,
    /// Up to 1000 characters. Default: the name of the rule.
    #[serde(default)]
    pub message: String,
    /// Default: `warning`.
    #[serde(default)]
    pub severity: Severity,
}
