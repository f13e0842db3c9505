//! Clients that exchange messages, and repeatedly disconnect and reconnect.

use millpond_core::time::Span;
use serde::{Deserialize, Serialize};

use super::range::Range;

/// One client that publishes, and some that subscribe.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SubscriberSpec {
    pub node: String,
    /// More nodes of its site. The publisher prefers `node`, and the subscribers take turns, from the first of these on.
    /// A client whose node is unreachable tries the next. Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub others: Vec<String>,
    /// Each connection goes to the next node, and the publisher reconnects as often as a subscriber. Default: false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub roams: bool,
    /// Of messages and subscriptions: 1 or 2. Default: 1.
    #[serde(default = "default_qos")]
    pub qos: u8,
    /// Number of subscribers. Default: 3.
    #[serde(default = "default_count")]
    pub count: u32,
    /// Pause between two messages. Default: 0.1s to 1s.
    #[serde(default = "default_every")]
    pub every: Range,
    /// How long a subscriber stays connected. Default: 5s to 30s.
    #[serde(default = "default_connected")]
    pub connected: Range,
    /// How long it stays disconnected after that. Default: 1s to 1m.
    #[serde(default = "default_away")]
    pub away: Range,
    /// Default: persistent.
    #[serde(default)]
    pub subscription: Subscription,
    /// When each subscriber connects for the first time. Default: at once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub begins: Option<Range>,
}

/// How the subscribers of a group subscribe.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Subscription {
    /// With a session that outlives its connection.
    #[default]
    Persistent,
    /// Again on each connection, with a clean session.
    Clean,
    /// Together, so that each message goes to one of them. Their sessions outlive their connections.
    Shared,
}

impl SubscriberSpec {
    pub fn nodes(&self) -> impl Iterator<Item = &String> {
        [&self.node].into_iter().chain(&self.others)
    }
}

fn default_qos() -> u8 {
    1
}

fn default_count() -> u32 {
    3
}

fn default_every() -> Range {
    Range(Span::from_millis(100), Span::from_secs(1))
}

fn default_connected() -> Range {
    Range(Span::from_secs(5), Span::from_secs(30))
}

fn default_away() -> Range {
    Range(Span::from_secs(1), Span::from_secs(60))
}
