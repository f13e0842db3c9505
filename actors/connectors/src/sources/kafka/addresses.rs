//! What the topic and the key of a record say about its payload.

use std::sync::Arc;

use millpond_gateway::mqtt::Topics;
use millpond_payload::{
    Address, Conventions,
    keys::{self, RegistryOutage},
};

use super::{Settings, topic_of};

/// The `topics` of a source.
pub struct Addresses {
    source: String,
    rules: Topics,
    /// The topic of each entry that has a format, and that format.
    formats: Vec<(String, String)>,
    /// Some pattern has levels for a key.
    uses_keys: bool,
}

impl Addresses {
    pub fn new(settings: &Settings) -> Addresses {
        let entries = &settings.topics;
        let formats = entries.iter().filter_map(|entry| Some((topic_of(entry)?.to_owned(), entry.format.clone()?)));
        Addresses {
            source: settings.name.clone(),
            rules: Topics::new(entries),
            formats: formats.collect(),
            uses_keys: entries.iter().any(|entry| entry.pattern.as_ref().is_some_and(|pattern| pattern.contains('/'))),
        }
    }

    /// By the first pattern that fits `TOPIC/KEY`, or else by that of the topic alone.
    ///
    /// # Errors
    /// When the schema of the key cannot be fetched now.
    pub async fn of(
        &self,
        topic: &str,
        key: Option<&[u8]>,
        conventions: &Conventions,
    ) -> Result<Option<Arc<Address>>, RegistryOutage> {
        let address = |levels: &str| self.rules.address(levels, &self.source, &self.source);
        let Some(key) = key.filter(|_| self.uses_keys) else { return Ok(address(topic)) };
        let formats =
            Vec::from_iter(self.formats.iter().filter(|(of, _)| of == topic).map(|(_, format)| format.as_str()));
        let levels = keys::levels(key, &formats, conventions).await?;
        Ok(levels.and_then(|levels| address(&[topic, "/", &levels].concat())).or_else(|| address(topic)))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[tokio::test]
    async fn the_key_names_the_device_where_a_pattern_says_so() {
        let topics =
            ["rows", "plant/{device}", "both", "both/hall/{device}"].map(|pattern| json!({ "pattern": pattern }));
        let settings =
            serde_json::from_value(json!({ "name": "in", "url": "kafka://broker", "topics": topics })).unwrap();
        let addresses = Addresses::new(&settings);
        let device = async |topic, key: Option<&[u8]>| {
            addresses.of(topic, key, &Conventions::default()).await.unwrap().map(|address| address.device.clone())
        };
        assert_eq!(device("plant", Some(b"press")).await, Some(Some("press".into())));
        assert_eq!(device("plant", Some(b"\0\0\0\x07")).await, Some(Some("7".into())));
        assert_eq!(device("both", Some(b"hall/press")).await, Some(Some("press".into())));
        assert_eq!(device("both", Some(b"press")).await, Some(None));
        assert_eq!(device("rows", Some(b"\xff")).await, Some(None));
        assert_eq!(device("plant", None).await, None);
    }
}
