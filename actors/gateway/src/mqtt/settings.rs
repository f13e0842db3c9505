//! The MQTT listener in the configuration.

use std::net::{Ipv4Addr, SocketAddr};

use millpond_core::{limits, problem::SpecProblem, time::Span};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::TopicSettings;
use crate::listeners::ListenerSettings;

/// The MQTT listener: 3.1, 3.1.1 and 5.0 on one port.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct MqttSettings {
    /// Address and port. Default: `127.0.0.1:1883`.
    #[schemars(extend("format" = "address"))]
    pub listen: SocketAddr,
    /// Additional listeners, for example with TLS. Default: none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub listeners: Vec<ListenerSettings>,
    /// Accepts clients without a user name; they may publish and read every topic. Default: false.
    pub anonymous: bool,
    /// Maximum number of concurrent connections, from 1 to 1000000. Further ones are closed immediately. Default:
    /// 10000.
    pub connections_max: usize,
    /// Maximum number of concurrent connections from one address, from 1. Further ones are closed immediately. Clients behind
    /// a proxy or router share its address. Default: unset, which means no such limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub connections_per_address_max: Option<usize>,
    /// Maximum size of a packet in bytes, from 1024 to 1048576. Default: 1048576 (1 MiB).
    pub packet_bytes_max: usize,
    /// Maximum time that the session of a disconnected client is stored, from 0s to 30d. Default: 21d, which outlasts two weeks of holidays.
    pub session_expiry_max: Span,
    /// Maximum number of messages that wait on disk for one client, from 100 to 100000000. Further ones are dropped for
    /// this client, and recorded as lost. Default: as many as an eighth of the memory can list, and at least 100000.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub session_messages_max: Option<u64>,
    /// Maximum size in bytes of these messages, from 1 MiB to 1 TiB. Default: a tenth of the disk, and at least 64 MiB.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub session_bytes_max: Option<u64>,
    /// Additional topics whose messages are events. Default: none.
    pub topics: Vec<TopicSettings>,
    /// Filters of topics whose messages reach only the clients of the node at which they are published. With `#` the node is a broker of its
    /// own, also for sessions. Default: none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub local_topics: Vec<String>,
}

impl Default for MqttSettings {
    fn default() -> MqttSettings {
        MqttSettings {
            listen: SocketAddr::from((Ipv4Addr::LOCALHOST, 1883)),
            listeners: Vec::new(),
            anonymous: false,
            connections_max: 10_000,
            connections_per_address_max: None,
            packet_bytes_max: limits::PAYLOAD_BYTES_MAX,
            session_expiry_max: Span::from_secs(21 * 86_400),
            session_messages_max: None,
            session_bytes_max: None,
            topics: Vec::new(),
            local_topics: Vec::new(),
        }
    }
}

impl MqttSettings {
    /// All values that are out of range.
    pub fn problems(&self) -> Vec<SpecProblem> {
        let checks = [
            (
                "local_topics",
                self.local_topics.iter().all(|filter| crate::broker::topic::is_filter(filter)),
                "must be topic filters, such as `line/1/#`",
            ),
            ("connections_max", (1..=1_000_000).contains(&self.connections_max), "must be from 1 to 1000000"),
            (
                "connections_per_address_max",
                self.connections_per_address_max.is_none_or(|max| max > 0),
                "must be at least 1",
            ),
            (
                "packet_bytes_max",
                (1024..=limits::PAYLOAD_BYTES_MAX).contains(&self.packet_bytes_max),
                "must be from 1024 to 1048576",
            ),
            (
                "session_expiry_max",
                (Span::ZERO..=Span::from_secs(30 * 86_400)).contains(&self.session_expiry_max),
                "must be from 0s to 30d",
            ),
            (
                "session_messages_max",
                self.session_messages_max.is_none_or(|max| (100..=100_000_000).contains(&max)),
                "must be from 100 to 100000000",
            ),
            (
                "session_bytes_max",
                self.session_bytes_max.is_none_or(|max| (1 << 20..=1 << 40).contains(&max)),
                "must be from 1048576 to 1099511627776",
            ),
        ];
        let broken = checks.into_iter().filter(|(_, fine, _)| !fine);
        let topics = self.topics.iter().enumerate();
        let listeners = self.listeners.iter().enumerate();
        let of_topics = topics.flat_map(|(at, entry)| entry.problems(&format!("mqtt.topics[{at}]")));
        broken
            .map(|(key, _, message)| SpecProblem {
                place: format!("mqtt.{key}"),
                message: message.to_owned(),
                hint: None,
            })
            .chain(of_topics)
            .chain(listeners.flat_map(|(at, one)| one.problems(&format!("mqtt.listeners[{at}]"))))
            .collect()
    }

    /// The longest session expiry in seconds.
    pub(super) fn session_expiry_s_max(&self) -> u32 {
        (self.session_expiry_max.0 / 1_000_000_000).clamp(0, i64::from(u32::MAX - 1)) as u32
    }
}
