//! Handles the packets of clients.

use std::sync::Arc;

use bytes::Bytes;
use millpond_api::Publisher;
use millpond_broker::{Body, Deadline, FromClient, Message, Options};
use millpond_client::mqtt::codec::{
    Disconnect, Packet, Publish, Reason, Split, Subscribe, SubscribeOptions, Text, Unsubscribe, decode, encode, id,
    split,
};
use millpond_core::{limits, time::Span};

use super::{
    answers::Answer,
    connection::{Connection, Ended, compact},
    ingest::{Held, Route, route},
    pending::{Entry, Fate, Item},
    presence::Presence,
    topics::Address,
};
use crate::broker::{content_hash, topic};
use crate::refused::Attempt;

/// The publishes of one read.
pub(super) struct Chunk {
    pub held: Vec<Held>,
    /// Upper estimate of the memory for the held payloads.
    pub credit_bytes: usize,
    /// The client will resend everything in `held` until it is acknowledged.
    pub comes_again: bool,
    /// At least one publish was marked as a duplicate.
    pub is_resent: bool,
    items: Vec<Item>,
    keeping: Vec<std::pin::Pin<Box<dyn Future<Output = bool> + Send>>>,
    publishes: usize,
    bytes: usize,
    spare: Vec<Item>,
}

impl Default for Chunk {
    fn default() -> Chunk {
        Chunk {
            held: Vec::new(),
            credit_bytes: 0,
            comes_again: true,
            is_resent: false,
            items: Vec::new(),
            keeping: Vec::new(),
            publishes: 0,
            bytes: 0,
            spare: Vec::new(),
        }
    }
}

impl Chunk {
    /// Turns the chunk into a pending entry; `None` when nothing was published.
    pub(super) fn entry(&mut self) -> Option<Entry> {
        if self.publishes == 0 {
            return None;
        }
        let items = std::mem::replace(&mut self.items, std::mem::take(&mut self.spare));
        let (publishes, bytes) = (std::mem::take(&mut self.publishes), std::mem::take(&mut self.bytes));
        (self.credit_bytes, self.comes_again, self.is_resent) = (0, true, false);
        Some(Entry::new(items, publishes, bytes, std::mem::take(&mut self.keeping)))
    }

    /// Whether the client waits for an acknowledgement.
    fn is_awaited(&self) -> bool {
        self.items.iter().any(|item| item.id != 0)
    }

    /// Reuses the memory of completed items for the next read.
    pub(super) fn recycle(&mut self, items: Vec<Item>) {
        if items.capacity() > self.spare.capacity() && items.capacity() <= 4096 {
            self.spare = items;
        }
    }
}

/// Properties of the topic of the last publish. They are cached because clients rarely change the topic.
#[derive(Default)]
pub(super) struct KnownTopic {
    name: String,
    telemetry: bool,
    /// How `[[mqtt.topics]]` maps the topic.
    address: Option<Arc<Address>>,
    /// The topic carries reported state or command responses, which go to the site.
    told: bool,
    is_firmware: bool,
    /// A device obeys its messages, so the audit trail records them.
    is_obeyed: bool,
    allowed: bool,
    wanted: bool,
    generation: u64,
}

impl Connection {
    /// Handles the packets in `packets`, which follow each other without gaps, and returns their bytes. It stops early when
    /// small payloads unpack to much, because a chunk is decoded as a whole.
    pub(super) fn handle_all(&mut self, packets: &Bytes) -> Result<usize, Ended> {
        let (mut at, mut publishes) = (0, 0);
        let mut handled = Ok(());
        while let Ok(Split::Packet { first, body, len }) = split(&packets[at..], usize::MAX) {
            let decoded = decode(self.version, first, packets.slice(at + body..at + len));
            at += len;
            handled = match decoded {
                Ok(Packet::Publish(publish)) => {
                    publishes += 1;
                    self.published(publish, packets.len())
                }
                Ok(packet) => self.handle(packet),
                Err(error) => Err(self.malformed(error)),
            };
            if handled.is_err() || self.chunk.credit_bytes > limits::MQTT_PENDING_BYTES_MAX {
                break;
            }
        }
        self.server.metrics.publishes.inc_by(publishes);
        self.line.submit(&mut self.for_broker);
        self.answer().and(handled).map(|()| at)
    }

    fn handle(&mut self, packet: Packet) -> Result<(), Ended> {
        match packet {
            Packet::PubAck(ack) => self.for_broker.push(FromClient::PubAck(ack.id)),
            Packet::PubComp(ack) => self.for_broker.push(FromClient::PubComp(ack.id)),
            Packet::PubRec(ack) if ack.reason >= 0x80 => self.for_broker.push(FromClient::Skip(ack.id)),
            Packet::PubRec(ack) => self.for_broker.push(FromClient::PubRec(ack.id)),
            Packet::PubRel(ack) => {
                self.quota.released(ack.id);
                let request = self.remembers_packets().then_some(FromClient::PubRel(ack.id));
                self.plan(Answer::Complete(ack.id), request);
            }
            Packet::Subscribe(packet) => self.subscribe(packet)?,
            Packet::Unsubscribe(packet) => self.unsubscribe(&packet)?,
            Packet::PingReq => encode(self.version, &Packet::PingResp, self.out.buffer()),
            Packet::Disconnect(packet) => return Err(self.disconnect(&packet)),
            _ => return Err(Ended::told(Reason::ProtocolError)),
        }
        Ok(())
    }

    /// Whether the broker must know the client's messages of QoS 2, because its session spans connections.
    fn remembers_packets(&self) -> bool {
        self.expiry_s > 0 || self.is_resumed
    }

    /// Whether it is an empty message on a topic of an entry, which is no event.
    #[inline]
    fn is_only_empty(&self, publish: &Publish) -> bool {
        let Some(address) = self.known.address.as_ref().filter(|_| publish.payload.is_empty()) else { return false };
        publish.retain || !address.takes_empty(&self.server.node.ingest.conventions())
    }

    fn published(&mut self, mut publish: Publish, chunk_bytes: usize) -> Result<(), Ended> {
        let (packet_id, qos) = (publish.id.unwrap_or(0), publish.qos);
        let is_first = self.quota.take(packet_id, qos);
        if self.version.is_5() {
            self.resolve_alias(&mut publish)?;
            if self.quota.is_exceeded() {
                return Err(Ended::told(Reason::ReceiveMaximumExceeded));
            }
        }
        self.know(&publish.topic)?;
        if self.known.is_obeyed {
            self.record_command(&publish, self.known.allowed);
        }
        self.chunk.publishes += 1;
        self.chunk.bytes += publish.payload.len() + publish.topic.len();
        let item = |fate, message| Item { id: packet_id, qos, fate, message };
        let is_remembered = qos == 2 && self.remembers_packets();
        let fingerprint = if qos == 2 { content_hash(&publish.topic, &publish.payload) } else { 0 };
        let message = |this: &Connection, retain| Some(this.message(&publish, chunk_bytes, retain, fingerprint));
        if !is_first {
            self.chunk.items.push(item(Fate::Passed, None));
        } else if is_remembered && self.is_resumed && self.line.has_received(packet_id, fingerprint) {
            self.chunk.items.push(item(Fate::Passed, message(self, false)));
        } else if !self.known.allowed {
            let attempt = Attempt::denied(&self.client_id, &self.login, self.address, &self.known.name);
            self.server.broker.refused.add(attempt, self.server.env.wall());
            self.chunk.items.push(Item::denied((packet_id, qos), Reason::NotAuthorized));
        } else if self.known.telemetry && !self.is_only_empty(&publish) {
            let is_wanted = self.known.wanted || publish.retain || is_remembered;
            let message = if is_wanted { message(self, publish.retain) } else { None };
            if packet_id != 0 || is_wanted {
                self.chunk.items.push(item(Fate::Submitted, message));
            }
            self.chunk.credit_bytes += millpond_payload::weight(&publish.payload);
            self.chunk.comes_again &= packet_id != 0;
            self.chunk.is_resent |= publish.dup;
            let address = self.known.address.clone();
            let trace = publish.properties.trace();
            self.chunk.held.push(Held { topic: publish.topic, payload: publish.payload, address, trace });
        } else if self.known.told || self.known.is_firmware && !publish.retain {
            let server = self.server.clone();
            let login = (self.login.name.clone(), self.login.id().clone());
            let topic = Arc::from(&*publish.topic);
            let payload = compact(&publish.payload, chunk_bytes);
            self.chunk.keeping.push(Box::pin(async move { server.tell_site(topic, payload, login).await }));
            self.chunk.items.push(item(Fate::Reported, message(self, false)));
        } else {
            if !self.known.wanted && !publish.payload.is_empty() && !publish.topic.starts_with('$') {
                self.server.not_taken(&publish.topic, &publish.payload);
            }
            let fate = if publish.retain || self.known.wanted { Fate::Passed } else { Fate::Unmatched };
            self.chunk.items.push(item(fate, message(self, publish.retain)));
        }
        Ok(())
    }

    fn resolve_alias(&mut self, publish: &mut Publish) -> Result<(), Ended> {
        if publish.properties.is_empty() {
            return Ok(());
        }
        if publish.properties.has(id::SUBSCRIPTION_ID) {
            return Err(Ended::told(Reason::ProtocolError));
        }
        let Some(alias) = publish.properties.number(id::TOPIC_ALIAS) else { return Ok(()) };
        let at = alias as usize - 1;
        if at >= limits::MQTT_ALIASES_MAX {
            return Err(Ended::told(Reason::TopicAliasInvalid));
        }
        if publish.topic.is_empty() {
            let known = self.aliases.get(at).cloned().flatten();
            publish.topic = known.ok_or(Ended::told(Reason::ProtocolError))?;
        } else {
            if self.aliases.len() <= at {
                self.aliases.resize(at + 1, None);
            }
            self.aliases[at] = Some(Text::from(&*publish.topic));
        }
        Ok(())
    }

    /// Looks up the properties of a topic, unless it is the one of the last publish.
    fn know(&mut self, name: &str) -> Result<(), Ended> {
        let generation = self.server.broker.generation();
        if self.known.name == name && !name.is_empty() && self.known.generation == generation {
            return Ok(());
        }
        if name.is_empty() {
            // Only an alias can stand for the topic.
            return Err(Ended::told(Reason::ProtocolError));
        }
        if !topic::is_topic(name) {
            return Err(Ended::told(Reason::TopicNameInvalid));
        }
        let known = &mut self.known;
        known.name.clear();
        known.name.push_str(name);
        let route = route(name);
        known.address = self.server.address(name, &self.login.name, &self.client_id);
        known.telemetry = route.is_telemetry() || known.address.is_some();
        known.told = route.is_report();
        known.is_firmware = matches!(route, Route::Firmware(_));
        known.is_obeyed = !known.telemetry && super::audited::addressee(name).is_some();
        known.allowed = self.login.may_publish(&self.client_id, name);
        if !known.allowed {
            self.server.auth.log_denied(&self.login, if let Route::State(_) = route { &name[1..] } else { name });
        }
        // With `[[mqtt.topics]]` only a publish shows that a client may act for the device that it is named after.
        let device = known.address.as_ref().and_then(|address| address.device.as_deref()).filter(|_| known.allowed);
        if device == Some(&self.client_id) && self.presence.as_ref().is_none_or(|own| own.device != self.client_id) {
            self.presence = Some(Presence::begin(&self.server, &self.client_id));
        }
        known.wanted = self.server.broker.wanted(name);
        known.generation = generation;
        Ok(())
    }

    fn message(
        &self,
        publish: &Publish,
        chunk_bytes: usize,
        retain: bool,
        fingerprint: u64,
    ) -> Box<millpond_broker::Publish> {
        // A slice of the read would hold more memory than the login is charged for.
        let payload = compact(&publish.payload, if retain { usize::MAX } else { chunk_bytes });
        let body = Arc::new(Body { payload, properties: publish.properties.of_message().as_bytes().clone() });
        let after = |seconds: u32| Deadline::at(self.server.env.now().after(Span::from_secs(seconds.into())));
        let expires = publish.properties.number(id::MESSAGE_EXPIRY).map(after);
        Box::new(millpond_broker::Publish {
            id: publish.id.unwrap_or(0),
            is_resent: publish.dup,
            message: Message { topic: (&*publish.topic).into(), body, qos: publish.qos, retain, expires },
            fingerprint,
            // The site stores a report, too.
            is_telemetry: self.known.telemetry || self.known.told,
        })
    }

    fn subscribe(&mut self, packet: Subscribe) -> Result<(), Ended> {
        let id = packet.properties.number(id::SUBSCRIPTION_ID).unwrap_or(0);
        let mut outcomes = Vec::with_capacity(packet.filters.len());
        let mut asked = Vec::new();
        for (filter, options) in &packet.filters {
            let refusal = self.refusal(filter, *options)?;
            outcomes.push((Text::from(&**filter), refusal.map_or(Ok(options.qos), Err)));
            if refusal.is_some() {
                continue;
            }
            let SubscribeOptions { qos, mut no_local, mut retain_as_published, retain_handling } = *options;
            if self.is_bridge {
                no_local = !filter.starts_with("$share/");
                retain_as_published = true;
            }
            let options = Options { qos, no_local, retain_as_published, id };
            asked.push(millpond_broker::Subscribe { filter: (&**filter).into(), options, retain_handling });
        }
        let request = (!asked.is_empty()).then_some(FromClient::Subscribe(packet.id, asked));
        self.plan(Answer::Subscribe(packet.id, outcomes), request);
        // A publish that follows must meet the subscription.
        self.line.submit(&mut self.for_broker);
        Ok(())
    }

    /// Why a client may not subscribe to a filter.
    fn refusal(&self, filter: &Text, options: SubscribeOptions) -> Result<Option<Reason>, Ended> {
        let (group, topics) = match filter.strip_prefix("$share/") {
            None => (None, &**filter),
            Some(rest) => {
                let (group, topics) = rest.split_once('/').unwrap_or((rest, ""));
                (Some(group), topics)
            }
        };
        if filter.is_empty() || (group.is_some() && options.no_local) {
            return Err(Ended::told(Reason::ProtocolError));
        }
        let is_group = |name: &str| !name.is_empty() && !name.contains(['+', '#']);
        if !topic::is_filter(topics) || !group.is_none_or(is_group) {
            return Ok(Some(Reason::TopicFilterInvalid));
        }
        Ok((!self.login.may_subscribe(&self.client_id, topics)).then_some(Reason::NotAuthorized))
    }

    fn unsubscribe(&mut self, packet: &Unsubscribe) -> Result<(), Ended> {
        if packet.filters.iter().any(|filter| filter.is_empty()) {
            return Err(Ended::told(Reason::ProtocolError));
        }
        let filters = packet.filters.iter().map(|filter| (&**filter).into()).collect();
        self.plan(Answer::Unsubscribe(packet.id), Some(FromClient::Unsubscribe(packet.id, filters)));
        Ok(())
    }

    /// Handles DISCONNECT. With any reason but 0 the client wants its will to be published.
    fn disconnect(&self, packet: &Disconnect) -> Ended {
        let expiry_s = packet.properties.number(id::SESSION_EXPIRY);
        if self.expiry_s == 0 && expiry_s.is_some_and(|seconds| seconds > 0) {
            return Ended::told(Reason::ProtocolError);
        }
        let expiry_s = expiry_s.map(|seconds| seconds.min(self.server.settings.session_expiry_s_max()));
        if let Some(sender) = &self.source.sender
            && !self.pending.is_awaited()
            && !self.chunk.is_awaited()
        {
            sender.settle();
        }
        Ended { good_bye: packet.reason == 0, expiry_s, ..Ended::gone("disconnected") }
    }
}
