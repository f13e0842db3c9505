//! An MQTT 3.1.1 client with QoS 1 and 2, whose state outlives its connections. The program's own client has no QoS 2.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::{Buf, BytesMut};
use millpond_client::mqtt::codec::{
    self, Ack, Connect, Packet, Properties, Publish, Split, Subscribe, SubscribeOptions, Version, Will,
};
use millpond_env::{Env, Stream};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::{floor::NodeAddresses, site::USER};

const VERSION: Version = Version::V311;
const IN_FLIGHT_MAX: usize = 64;
/// Of a client with a will, in seconds.
pub(super) const KEEP_ALIVE_S: u16 = 10;

/// What a packet means for the caller. Messages are known by their numbers.
pub(super) enum Heard {
    Connected { has_session: bool },
    Subscribed,
    Pong,
    Acknowledged(usize),
    Received(usize),
}

#[derive(Clone)]
pub(super) struct Content {
    pub topic: String,
    pub payload: String,
    pub is_retained: bool,
}

#[derive(Default)]
pub(super) struct Client {
    id: String,
    topic: String,
    qos: u8,
    keeps_session: bool,
    /// The number that is its will. With one, its messages are retained.
    will: Option<usize>,
    stream: Option<Box<dyn Stream>>,
    incoming: BytesMut,
    outgoing: BytesMut,
    /// Its messages in flight, oldest first, each with whether its PUBREC has come.
    in_flight: VecDeque<(usize, bool)>,
    contents: BTreeMap<usize, Content>,
    /// The packet identifiers of received messages whose PUBREL has not come.
    unreleased: BTreeSet<u16>,
}

fn packet_id(number: usize) -> u16 {
    (number % usize::from(u16::MAX)) as u16 + 1
}

fn ack(id: u16) -> Ack {
    Ack { id, reason: 0, properties: Properties::default() }
}

impl Client {
    pub fn new(id: String, topic: String, qos: u8, keeps_session: bool) -> Client {
        Client { id, topic, qos, keeps_session, ..Client::default() }
    }

    /// A client with a clean session and a will, whose messages are retained.
    pub fn with_will(id: String, topic: String, will: usize) -> Client {
        Client { will: Some(will), ..Client::new(id, topic, 1, false) }
    }

    /// Connects and logs in. Returns whether the node had its session.
    pub async fn open(&mut self, env: &Env, to: &NodeAddresses) -> Option<bool> {
        self.stream = Some(env.net.connect(&to.host, to.mqtt).await.ok()?);
        let will = self.will.map(|number| Will {
            topic: self.topic.as_str().into(),
            payload: number.to_string().into(),
            qos: self.qos,
            retain: true,
            properties: Properties::default(),
        });
        self.send(&Packet::Connect(Box::new(Connect {
            version: VERSION,
            is_bridge: false,
            clean_start: !self.keeps_session,
            keep_alive: if will.is_some() { KEEP_ALIVE_S } else { 0 },
            client_id: self.id.as_str().into(),
            will,
            username: Some(USER.into()),
            password: Some(to.token.clone().into()),
            properties: Properties::default(),
        })));
        let Heard::Connected { has_session } = self.next().await? else { return None };
        if !has_session {
            self.unreleased.clear();
        }
        for (number, is_received) in self.in_flight.clone() {
            match is_received {
                true => self.send(&Packet::PubRel(ack(packet_id(number)))),
                false => self.send_message(number, true),
            }
        }
        Some(has_session)
    }

    /// Sends a DISCONNECT.
    pub async fn say_goodbye(&mut self) {
        self.send(&Packet::Disconnect(codec::Disconnect { reason: 0, properties: Properties::default() }));
        self.flush().await;
    }

    /// Closes the stream, and discards what was not sent or read.
    pub fn close(&mut self) {
        (self.stream, self.incoming, self.outgoing) = Default::default();
    }

    pub fn subscribe(&mut self) {
        let filters = vec![(self.topic.as_str().into(), SubscribeOptions { qos: self.qos, ..Default::default() })];
        self.send(&Packet::Subscribe(Subscribe { id: 1, properties: Properties::default(), filters }));
    }

    pub fn ping(&mut self) {
        self.send(&Packet::PingReq);
    }

    pub fn has_room(&self) -> bool {
        self.in_flight.len() < IN_FLIGHT_MAX
    }

    pub fn is_waiting(&self) -> bool {
        !self.in_flight.is_empty()
    }

    /// The number is the payload.
    pub fn publish(&mut self, number: usize) {
        let content =
            Content { topic: self.topic.clone(), payload: number.to_string(), is_retained: self.will.is_some() };
        self.publish_content(number, content);
    }

    pub fn publish_content(&mut self, number: usize, content: Content) {
        self.contents.insert(number, content);
        self.in_flight.push_back((number, false));
        self.send_message(number, false);
    }

    /// `None` when the connection has ended. Loses nothing when it is cancelled.
    pub async fn next(&mut self) -> Option<Heard> {
        loop {
            if let Split::Packet { first, body, len } = codec::split(&self.incoming, codec::REMAINING_MAX).ok()? {
                let packet = codec::decode(VERSION, first, self.incoming.split_to(len).freeze().slice(body..)).ok()?;
                if let Some(heard) = self.handle(packet) {
                    return Some(heard);
                }
            } else {
                self.flush().await?;
                self.incoming.reserve(4096);
                self.stream.as_mut()?.read_buf(&mut self.incoming).await.ok().filter(|read| *read > 0)?;
            }
        }
    }

    fn handle(&mut self, packet: Packet) -> Option<Heard> {
        match packet {
            Packet::ConnAck(ack) if ack.code == 0 => Some(Heard::Connected { has_session: ack.session_present }),
            Packet::SubAck(ack) if ack.codes == [self.qos] => Some(Heard::Subscribed),
            Packet::Publish(Publish { qos, id: Some(id), payload, .. }) => {
                codec::acknowledge(VERSION, qos, id, 0, &mut self.outgoing);
                let number = std::str::from_utf8(&payload).ok()?.parse().ok()?;
                (qos == 1 || self.unreleased.insert(id)).then_some(Heard::Received(number))
            }
            Packet::PubRel(Ack { id, .. }) => {
                self.unreleased.remove(&id);
                self.send(&Packet::PubComp(ack(id)));
                None
            }
            Packet::PubRec(Ack { id, .. }) => {
                self.send(&Packet::PubRel(ack(id)));
                let (number, is_received) = self.in_flight.iter_mut().find(|sent| packet_id(sent.0) == id)?;
                *is_received = true;
                Some(Heard::Acknowledged(*number))
            }
            Packet::PubAck(Ack { id, .. }) | Packet::PubComp(Ack { id, .. }) => {
                let at = self.in_flight.iter().position(|sent| packet_id(sent.0) == id)?;
                let (number, _) = self.in_flight.remove(at)?;
                if self.in_flight.iter().all(|(other, _)| *other != number) {
                    self.contents.remove(&number);
                }
                Some(Heard::Acknowledged(number))
            }
            Packet::PingResp => Some(Heard::Pong),
            _ => None,
        }
    }

    fn send_message(&mut self, number: usize, dup: bool) {
        let Some(Content { topic, payload, is_retained }) = self.contents.get(&number).cloned() else { return };
        self.send(&Packet::Publish(Publish {
            dup,
            qos: self.qos,
            retain: is_retained,
            topic: topic.as_str().into(),
            id: Some(packet_id(number)),
            properties: Properties::default(),
            payload: payload.into(),
        }));
    }

    fn send(&mut self, packet: &Packet) {
        codec::encode(VERSION, packet, &mut self.outgoing);
    }

    async fn flush(&mut self) -> Option<()> {
        while !self.outgoing.is_empty() {
            let written = self.stream.as_mut()?.write(&self.outgoing).await.ok()?;
            self.outgoing.advance(written);
        }
        Some(())
    }
}
