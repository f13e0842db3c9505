//! Sends the messages of a session to its client.

use millpond_client::mqtt::codec::{Ack, Extra, Publish, publish};

use super::*;
use crate::broker::Outgoing;

impl Connection {
    /// Moves messages from the session to `out`.
    pub(super) fn send(&mut self) -> Result<(), Ended> {
        if self.session.is_lost(self.epoch) {
            return Err(Ended::told(Reason::SessionTakenOver));
        }
        let room = limits::MQTT_OUT_BYTES_MAX.saturating_sub(self.out.len());
        let now = self.server.env.now();
        let mut sendings = std::mem::take(&mut self.sendings);
        self.server.broker.take(&self.session, self.epoch, now, room, &mut sendings);
        self.more = !sendings.is_empty();
        if self.reading.is_none() {
            self.reading = self.server.broker.read(&self.session, self.epoch);
        }
        for sending in sendings.drain(..) {
            match sending {
                Sending::Publish { id, dup, outgoing } => self.send_one(id, dup, &outgoing, now),
                Sending::Release(id) => encode(self.version, &release(id), &mut self.out),
            }
        }
        self.sendings = sendings;
        if self.more && self.out.is_empty() {
            // All were dropped, so no write will ask for the next ones.
            self.signal.set();
        }
        Ok(())
    }

    fn send_one(&mut self, id: Option<u16>, dup: bool, outgoing: &Outgoing, now: Mono) {
        let message = &outgoing.message;
        if !self.login.may_subscribe(&self.client_id, &message.topic) {
            return self.drop_message(id, "no longer permitted for the subscriber");
        }
        self.traffic.listens_to(&message.topic);
        let known_as = self.topic_aliases.get(&message.topic).copied();
        let next = self.topic_aliases.len() as u16 + 1;
        let topic_alias = known_as.or((next <= self.topic_aliases_max).then_some(next));
        let packet = Publish {
            dup,
            qos: if id.is_some() { outgoing.qos } else { 0 },
            retain: outgoing.retain,
            topic: if known_as.is_some() { Text::default() } else { Text::from(&*message.topic) },
            id,
            properties: message.properties.clone(),
            payload: message.payload.clone(),
        };
        let seconds_left = |at: Mono| (at.since(now).0 as u64).div_ceil(1_000_000_000).clamp(1, u32::MAX.into()) as u32;
        let expires_s = message.expires.map(seconds_left);
        let before = self.out.len();
        let extra = Extra { expires_s, subscription_ids: &outgoing.subscription_ids, topic_alias };
        publish(self.version, &packet, &extra, &mut self.out);
        if self.out.len() - before > self.client_packet_bytes_max {
            // The protocol requires to drop the message as if it had been sent.
            self.out.truncate(before);
            self.drop_message(id, "too large for the subscriber");
        } else if let Some(alias) = topic_alias {
            self.topic_aliases.insert(message.topic.clone(), alias);
        }
    }

    fn drop_message(&self, id: Option<u16>, why: &str) {
        self.server.metrics.rejected.with_label_values(&[why]).inc();
        if let Some(id) = id {
            self.session.acknowledged(self.epoch, id);
        }
    }
}

/// PUBREL for a message that the client has received.
pub(in crate::mqtt) fn release(id: u16) -> Packet {
    Packet::PubRel(Ack { id, reason: 0, properties: Properties::default() })
}
