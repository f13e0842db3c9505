//! The source `kafka`.

mod addresses;
#[cfg(feature = "kafka")]
pub mod batches;
#[cfg(feature = "kafka")]
mod cluster;
#[cfg(feature = "kafka")]
mod compression;
#[cfg(feature = "kafka")]
pub mod consumer;
#[cfg(feature = "kafka")]
mod doubts;
#[cfg(feature = "kafka")]
mod fetched;
mod offsets;
#[cfg(feature = "kafka")]
mod payloads;

use std::collections::BTreeSet;

use millpond_gateway::mqtt::TopicSettings;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use self::addresses::Addresses;
use crate::{
    kafka::{SCHEME, Sasl, is_topic_character},
    login::Login,
    problems::{Problems, feature},
};

/// Kafka 2.1 and later. The site keeps the offsets under the name of the source, and joins no consumer group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "KafkaSource")]
pub struct Settings {
    /// Name of the source: letters, digits, `-` and `_`. With a new name, it begins at `start`.
    pub name: String,
    /// `kafka://HOST:9092,HOST:9092`, or `kafka+tls://…`.
    pub url: String,
    /// User, password and certificates.
    #[serde(default)]
    pub login: Login,
    /// The SASL mechanism for `login.user`. Default: `plain` with TLS, and `scram-sha-256` without.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sasl: Option<Sasl>,
    /// Default: `millpond-NODE-NAME`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_id: Option<String>,
    /// Where it begins in a topic that it has not read before: at the `oldest` record, or `now`. Default: `oldest`.
    #[serde(default)]
    pub start: Start,
    /// The topics to read, as in `mqtt.topics`. A pattern is the name of a topic, and may go on with levels for the key of a
    /// record: `telemetry/{device}`.
    pub topics: Vec<TopicSettings>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum Start {
    #[default]
    Oldest,
    Now,
}

impl Settings {
    pub(super) fn problems(&self, check: &mut Problems) {
        check.source(&self.name, feature!("kafka"));
        self.login.problems(check);
        check.address("url", &self.url, SCHEME, &self.login);
        let hint = "for example [{ pattern = \"telemetry/{device}\" }], where the key of a record is its device";
        check.that(!self.topics.is_empty(), "topics", "needs at least one topic", hint);
        for (at, topic) in self.topics.iter().enumerate() {
            let is_named = topic_of(topic).is_some_and(|name| !name.is_empty() && name.chars().all(is_topic_character));
            check.that(is_named, &format!("topics[{at}].pattern"), "must begin with the name of a Kafka topic", hint);
            if is_named {
                check.found.extend(topic.problems(&format!("{}.topics[{at}]", check.place)));
            }
        }
    }

    fn topic_names(&self) -> BTreeSet<&str> {
        self.topics.iter().filter_map(topic_of).collect()
    }
}

fn topic_of(entry: &TopicSettings) -> Option<&str> {
    entry.pattern.as_deref()?.split('/').next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_begins_with_the_name_of_a_topic() {
        for (topic, problems) in [
            ("pattern = 'plant.line-1'", 0),
            ("pattern = 'plant/{line}/{device}'", 0),
            ("pattern = '{device}'", 1),
            ("pattern = '#'", 1),
            ("preset = 'tasmota'", 1),
        ] {
            let text = format!("name = 'in'\nurl = 'kafka://broker'\ntopics = [{{ {topic} }}]");
            let mut check = Problems::default();
            toml::from_str::<Settings>(&text).unwrap().problems(&mut check);
            assert_eq!(check.found.len(), problems, "{topic}");
        }
    }
}
