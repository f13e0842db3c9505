//! The state of a session: publishes in flight, bytes to write, and received packets. Uses no socket and no clock.

use std::{collections::VecDeque, sync::Arc, vec::Drain};

use bytes::{Buf, Bytes, BytesMut};
use millpond_env::Mono;

use super::{
    MqttError, Options, PING_EVERY, SILENCES_MAX,
    codec::{self, Connect, Disconnect, Packet, Properties, Publish, PublishHead, Split, SubscribeOptions, Version},
};

const VERSION: Version = Version::V311;
const PACKET_BYTES_MAX: usize = 16 << 20;
/// Publishes take the identifiers below it in turn, so that a repeated acknowledgement confirms no later publish.
const SUBSCRIPTION_ID: u16 = u16::MAX;

/// A publish that the server has acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ack {
    /// When it was passed to the session.
    pub published: Mono,
    /// The value that the caller gave with it.
    pub tag: u64,
}

#[derive(Debug, Default)]
pub struct Session {
    /// Oldest first.
    in_flight: VecDeque<InFlight>,
    in_flight_max: usize,
    last_id: u16,
    filters: Vec<String>,
    manual_acks: bool,
    is_open: bool,
    /// The server has accepted the subscriptions of this connection.
    is_subscribed: bool,
    /// Pings without a response.
    pings: u32,
    acks: Vec<Ack>,
    messages: Vec<Publish>,
    /// Set by each packet after CONNACK.
    pub(super) has_received: bool,
    pub(super) outgoing: BytesMut,
    pub(super) incoming: BytesMut,
}

#[derive(Debug)]
struct InFlight {
    id: u16,
    /// Topic and payload, to be resent after a reconnect.
    kept: Option<(Arc<str>, Bytes)>,
    ack: Ack,
}

impl Session {
    pub(super) fn new(options: &Options) -> Session {
        Session {
            in_flight_max: options.in_flight.max(1).into(),
            manual_acks: options.manual_acks,
            ..Session::default()
        }
    }

    /// Whether another QoS 1 publish may be sent now.
    pub fn has_room(&self) -> bool {
        self.in_flight.len() < self.in_flight_max
            && self.in_flight.front().is_none_or(|oldest| oldest.id != self.next_id())
    }

    /// Number of unacknowledged publishes.
    pub fn in_flight(&self) -> usize {
        self.in_flight.len()
    }

    /// Publishes at QoS 1 and keeps the payload until it is acknowledged. Returns `false`, and sends nothing, when too
    /// many are in flight.
    pub fn publish(&mut self, topic: &Arc<str>, payload: Bytes, tag: u64, now: Mono) -> bool {
        let in_flight = self.send(topic, &payload, false, Ack { published: now, tag });
        in_flight.map(|in_flight| in_flight.kept = Some((topic.clone(), payload))).is_some()
    }

    /// The same without keeping the payload, which is lost with the connection.
    pub fn publish_unkept(&mut self, topic: &str, payload: &[u8], tag: u64, now: Mono) -> bool {
        self.send(topic, payload, false, Ack { published: now, tag }).is_some()
    }

    /// The same for a message that the server retains.
    pub fn publish_retained(&mut self, topic: &str, payload: &[u8], now: Mono) -> bool {
        self.send(topic, payload, true, Ack { published: now, tag: 0 }).is_some()
    }

    pub fn publish_at_most_once(&mut self, topic: &str, payload: &[u8]) {
        write_publish(&mut self.outgoing, PublishHead { topic: topic.as_bytes(), ..PublishHead::default() }, payload);
    }

    /// Subscribes at QoS 1, now and after each reconnect.
    pub fn subscribe(&mut self, filters: &[String]) {
        write_subscribe(&mut self.outgoing, filters);
        self.filters.extend_from_slice(filters);
    }

    /// See [`Options::manual_acks`].
    pub fn acknowledge(&mut self, message: &Publish) {
        if let Some(id) = message.id {
            codec::acknowledge(VERSION, 1, id, 0, &mut self.outgoing);
        }
    }

    pub fn ping(&mut self) {
        self.pings += 1;
        codec::encode(VERSION, &Packet::PingReq, &mut self.outgoing);
    }

    /// Whether the server has read everything up to the last ping.
    pub fn is_confirmed(&self) -> bool {
        self.pings == 0
    }

    /// Acknowledgements since the last call.
    pub fn acks(&mut self) -> Drain<'_, Ack> {
        self.acks.drain(..)
    }

    /// Messages since the last call, in order.
    pub fn messages(&mut self) -> Drain<'_, Publish> {
        self.messages.drain(..)
    }

    /// Whether the server has accepted a subscription on this connection.
    pub fn is_subscribed(&self) -> bool {
        self.is_subscribed
    }

    pub(super) fn is_open(&self) -> bool {
        self.is_open
    }

    /// The stream is closed, and everything in transit on it is lost.
    pub(super) fn restart(&mut self) {
        (self.is_open, self.is_subscribed, self.pings) = (false, false, 0);
        self.outgoing.clear();
        self.incoming.clear();
    }

    /// Only the login is sent until the server has responded.
    pub(super) fn connect(&mut self, options: &Options) {
        let connect = Connect {
            version: VERSION,
            is_bridge: false,
            clean_start: !options.keep_session,
            keep_alive: if options.keep_alive { SILENCES_MAX * (PING_EVERY.as_millis() / 1000) as u16 } else { 0 },
            client_id: options.client_id.as_str().into(),
            will: options.will.clone(),
            // The protocol has no password without a user.
            username: options.user.as_deref().or(options.password.as_ref().map(|_| "millpond")).map(Into::into),
            password: options.password.clone().map(Bytes::from),
            properties: Properties::default(),
        };
        codec::encode(VERSION, &Packet::Connect(Box::new(connect)), &mut self.outgoing);
    }

    pub(super) fn disconnect(&mut self) {
        let packet = Packet::Disconnect(Disconnect { reason: 0, properties: Properties::default() });
        codec::encode(VERSION, &packet, &mut self.outgoing);
    }

    /// Handles the complete packets in `incoming`.
    pub(super) fn handle_incoming(&mut self) -> Result<(), MqttError> {
        while let Split::Packet { first, body, len } =
            codec::split(&self.incoming, PACKET_BYTES_MAX).map_err(MqttError::Malformed)?
        {
            let mut bytes = self.incoming.split_to(len).freeze();
            bytes.advance(body);
            self.has_received |= self.is_open;
            self.handle(codec::decode(VERSION, first, bytes).map_err(MqttError::Malformed)?)?;
        }
        Ok(())
    }

    fn handle(&mut self, packet: Packet) -> Result<(), MqttError> {
        match packet {
            Packet::ConnAck(ack) if ack.code != 0 => return Err(MqttError::Refused(refusal(ack.code))),
            Packet::ConnAck(_) if !self.is_open => self.opened(),
            _ if !self.is_open => return Err(MqttError::Unexpected),
            Packet::PubAck(ack) => {
                let at = self.in_flight.iter().position(|publish| publish.id == ack.id);
                self.acks.extend(at.and_then(|at| self.in_flight.remove(at)).map(|publish| publish.ack));
            }
            Packet::Publish(message) if message.qos < 2 => {
                if !self.manual_acks {
                    self.acknowledge(&message);
                }
                self.messages.push(message);
            }
            Packet::SubAck(ack) if ack.codes.contains(&0x80) => return Err(MqttError::Subscription),
            Packet::SubAck(_) => self.is_subscribed = true,
            Packet::PingResp => self.pings = self.pings.saturating_sub(1),
            _ => return Err(MqttError::Unexpected),
        }
        Ok(())
    }

    fn opened(&mut self) {
        self.is_open = true;
        if !self.filters.is_empty() {
            write_subscribe(&mut self.outgoing, &self.filters);
        }
        self.in_flight.retain(|publish| {
            let Some((topic, payload)) = &publish.kept else { return false };
            let head = PublishHead { dup: true, qos: 1, retain: false, topic: topic.as_bytes(), id: Some(publish.id) };
            write_publish(&mut self.outgoing, head, payload);
            true
        });
    }

    fn next_id(&self) -> u16 {
        self.last_id % (SUBSCRIPTION_ID - 1) + 1
    }

    fn send(&mut self, topic: &str, payload: &[u8], retain: bool, ack: Ack) -> Option<&mut InFlight> {
        let id = self.has_room().then(|| self.next_id())?;
        let head = PublishHead { dup: false, qos: 1, retain, topic: topic.as_bytes(), id: Some(id) };
        write_publish(&mut self.outgoing, head, payload);
        self.last_id = id;
        self.in_flight.push_back(InFlight { id, kept: None, ack });
        self.in_flight.back_mut()
    }
}

fn write_publish(out: &mut BytesMut, head: PublishHead<'_>, payload: &[u8]) {
    head.encode(payload.len(), out);
    out.extend_from_slice(payload);
}

fn write_subscribe(out: &mut BytesMut, filters: &[String]) {
    let options = SubscribeOptions { qos: 1, ..SubscribeOptions::default() };
    let filters = filters.iter().map(|filter| (filter.as_str().into(), options)).collect();
    let subscribe = codec::Subscribe { id: SUBSCRIPTION_ID, properties: Properties::default(), filters };
    codec::encode(VERSION, &Packet::Subscribe(subscribe), out);
}

fn refusal(code: u8) -> &'static str {
    match code {
        1 => "it does not support MQTT 3.1.1",
        2 => "it does not accept the client identifier",
        3 => "it is not available",
        4 => "wrong user or password",
        5 => "not authorized",
        _ => "it gives no reason",
    }
}
