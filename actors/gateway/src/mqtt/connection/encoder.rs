//! Encodes messages within the limits that a client has announced.

use std::{collections::BTreeMap, sync::Arc};

use bytes::BytesMut;
use millpond_broker::Outgoing;
use millpond_client::mqtt::codec::{Extra, Properties, Publish, Text, Version, publish};
use millpond_core::limits;
use millpond_env::Mono;

pub(super) struct MessageEncoder {
    version: Version,
    packet_bytes_max: usize,
    /// Topics that the client knows by an alias, up to the number that it takes.
    aliases: BTreeMap<Arc<str>, u16>,
    aliases_max: u16,
}

impl MessageEncoder {
    pub fn new(version: Version, packet_bytes_max: usize, aliases_max: u16) -> MessageEncoder {
        let aliases_max = aliases_max.min(limits::MQTT_ALIASES_MAX as u16);
        MessageEncoder { version, packet_bytes_max, aliases: BTreeMap::new(), aliases_max }
    }

    /// Appends a PUBLISH. Returns `false`, and appends nothing, when it is too large for the client.
    pub fn encode(&mut self, id: u16, dup: bool, outgoing: &Outgoing, now: Mono, out: &mut BytesMut) -> bool {
        let message = &outgoing.message;
        let known_as = self.aliases.get(&message.topic).copied();
        let next = self.aliases.len() as u16 + 1;
        let topic_alias = known_as.or((next <= self.aliases_max).then_some(next));
        let packet = Publish {
            dup,
            qos: message.qos,
            retain: message.retain,
            topic: if known_as.is_some() { Text::default() } else { Text::from(&*message.topic) },
            id: (id > 0).then_some(id),
            properties: Properties::saved(message.body.properties.clone()),
            payload: message.body.payload.clone(),
        };
        let seconds_left = |at: Mono| (at.since(now).0 as u64).div_ceil(1_000_000_000).clamp(1, u32::MAX.into()) as u32;
        let expires_s = message.expires.map(|at| seconds_left(at.time()));
        let before = out.len();
        let extra = Extra { expires_s, subscription_ids: &outgoing.subscription_ids, topic_alias };
        publish(self.version, &packet, &extra, out);
        if out.len() - before > self.packet_bytes_max {
            out.truncate(before);
            return false;
        }
        if let Some(alias) = topic_alias {
            self.aliases.insert(message.topic.clone(), alias);
        }
        true
    }
}
