//! Finds the entry by which the topic of a dead letter is read now.

use std::sync::Arc;

use millpond_connectors::sources::KafkaAddresses;
use millpond_core::dead_letter::DeadLetter;
use millpond_gateway::mqtt::Topics;
use millpond_payload::{Address, Conventions, MessageOrigin};

use crate::config::Config;

pub async fn of(
    config: &Config,
    letter: &DeadLetter,
    origin: &MessageOrigin,
    conventions: &Conventions,
) -> Option<Arc<Address>> {
    let name = letter.login.as_str();
    if !origin.is_of_source {
        return Topics::new(&config.mqtt.topics).address_of_events(&origin.topic, name, &origin.client);
    }
    if let Some(source) = config.sources.mqtt.iter().find(|source| source.name == name) {
        return Topics::new(&source.topics).address(&origin.topic, name, name);
    }
    let source = config.sources.kafka.iter().find(|source| source.name == name)?;
    // While the registry of its key is down, the dead letter is read as it arrived.
    KafkaAddresses::new(source).of(&origin.topic, origin.key().as_deref(), conventions).await.ok()?
}
