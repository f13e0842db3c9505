//! The source `mqtt`.

#[cfg(feature = "mqtt")]
pub mod subscriber;

use millpond_gateway::mqtt::TopicSettings;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    address::MQTT,
    login::Login,
    problems::{Problems, feature},
};

/// The node has a persistent session at the broker, and acknowledges a message when it is stored.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "MqttSource")]
pub struct Settings {
    /// Name of the source: letters, digits, `-` and `_`.
    pub name: String,
    /// `mqtt://HOST:1883` or `mqtt+tls://HOST:8883`.
    pub url: String,
    /// User, password and certificates.
    #[serde(default)]
    pub login: Login,
    /// Default: `millpond-NODE-NAME`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_id: Option<String>,
    /// The topics to subscribe to, as in `mqtt.topics`.
    pub topics: Vec<TopicSettings>,
}

impl Settings {
    pub(super) fn problems(&self, check: &mut Problems) {
        check.source(&self.name, feature!("mqtt"));
        self.login.problems(check);
        check.address("url", &self.url, MQTT, &self.login);
        let hint = "for example [{ pattern = \"plant/{device}\" }]";
        check.that(!self.topics.is_empty(), "topics", "needs at least one topic", hint);
        for (at, topic) in self.topics.iter().enumerate() {
            check.found.extend(topic.problems(&format!("{}.topics[{at}]", check.place)));
        }
    }
}
