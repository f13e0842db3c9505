//! A connection to another broker, by MQTT 3.1.1. The caller decides when a message is acknowledged.

use std::{
    future::poll_fn,
    pin::{Pin, pin},
    task::{Context, Poll},
};

use anyhow::{Result, bail, ensure};
use bytes::{Buf, Bytes, BytesMut};
use millpond_actors::config::sources::Login;
use millpond_client::mqtt::codec::{
    self, Connect, Packet, Properties, Publish, Split, Subscribe, SubscribeOptions, Version, Will,
};
use millpond_core::time::Span;
use millpond_env::{Env, Mono, Stream};
use tokio::io::{AsyncReadExt, AsyncWrite};

use crate::{
    address::{Address, CONNECT_TIMEOUT, MQTT},
    login, within,
};

const VERSION: Version = Version::V311;
const KEEP_ALIVE_S: u16 = 60;
const PING_EVERY: Span = Span::from_secs(20);
const PACKET_BYTES_MAX: usize = 16 << 20;

pub struct Session {
    pub client_id: String,
    pub is_persistent: bool,
    pub will: Option<Will>,
}

pub struct Client {
    env: Env,
    stream: Box<dyn Stream>,
    incoming: BytesMut,
    outgoing: BytesMut,
    ping_at: Mono,
    /// Pings without a response.
    pings: u32,
    /// Intervals of pings since bytes last arrived.
    silences: u32,
}

impl Client {
    pub async fn open(env: &Env, url: &str, login: &Login, session: Session) -> Result<Client> {
        let stream = Address::parse(url, MQTT)?.connect(env, login).await?;
        let (incoming, outgoing, ping_at) = (BytesMut::new(), BytesMut::new(), env.now().after(PING_EVERY));
        let mut client = Client { env: env.clone(), stream, incoming, outgoing, ping_at, pings: 0, silences: 0 };
        let password = login::password(env, login).await?;
        client.send(&Packet::Connect(Box::new(Connect {
            version: VERSION,
            is_bridge: false,
            clean_start: !session.is_persistent,
            keep_alive: KEEP_ALIVE_S,
            client_id: session.client_id.as_str().into(),
            will: session.will,
            // The protocol has no password without a user.
            username: login.user.as_deref().or(password.as_ref().map(|_| "millpond")).map(Into::into),
            password: password.map(Bytes::from),
            properties: Properties::default(),
        })));
        match within(env, CONNECT_TIMEOUT, client.next()).await? {
            Packet::ConnAck(ack) if ack.code == 0 => Ok(client),
            Packet::ConnAck(ack) if ack.code >= 4 => bail!("the broker rejected the login"),
            Packet::ConnAck(ack) => bail!("the broker refused the connection with code {}", ack.code),
            _ => bail!("the server is not an MQTT broker"),
        }
    }

    /// Packets leave while [`Client::next`] runs.
    fn send(&mut self, packet: &Packet) {
        codec::encode(VERSION, packet, &mut self.outgoing);
    }

    /// With an identifier the QoS is 1, otherwise 0.
    pub fn publish(&mut self, topic: &str, payload: Bytes, id: Option<u16>, retain: bool) {
        let (qos, topic, properties) = (u8::from(id.is_some()), topic.into(), Properties::default());
        self.send(&Packet::Publish(Publish { dup: false, qos, retain, topic, id, properties, payload }));
    }

    pub fn subscribe(&mut self, filters: &[String]) {
        let options = SubscribeOptions { qos: 1, ..SubscribeOptions::default() };
        let filters = filters.iter().map(|filter| (filter.as_str().into(), options)).collect();
        self.send(&Packet::Subscribe(Subscribe { id: u16::MAX, properties: Properties::default(), filters }));
    }

    pub fn acknowledge(&mut self, message: &Publish) {
        if let Some(id) = message.id {
            codec::acknowledge(VERSION, 1, id, 0, &mut self.outgoing);
        }
    }

    pub fn ping(&mut self) {
        self.pings += 1;
        self.send(&Packet::PingReq);
    }

    /// Whether the broker has read everything up to the last ping.
    pub fn is_confirmed(&self) -> bool {
        self.pings == 0
    }

    /// Loses nothing when it is cancelled.
    pub async fn next(&mut self) -> Result<Packet> {
        loop {
            if let Some(packet) = self.buffered()? {
                return Ok(packet);
            }
            if self.env.now() >= self.ping_at {
                ensure!(self.silences < 3, "the broker does not respond");
                (self.silences, self.ping_at) = (self.silences + 1, self.env.now().after(PING_EVERY));
                self.ping();
            }
            let (env, left) = (self.env.clone(), self.ping_at.since(self.env.now()));
            env.timeout(left, poll_fn(|cx| self.poll_exchange(cx))).await.unwrap_or(Ok(()))?;
        }
    }

    /// Waits for a packet, and returns all messages that have arrived, which may be none.
    pub async fn messages(&mut self) -> Result<Vec<Publish>> {
        let (mut next, mut messages) = (Some(self.next().await?), Vec::new());
        while let Some(packet) = next {
            if let Packet::Publish(message) = packet {
                messages.push(message);
            }
            next = self.buffered()?;
        }
        Ok(messages)
    }

    fn buffered(&mut self) -> Result<Option<Packet>> {
        let Split::Packet { first, body, len } = codec::split(&self.incoming, PACKET_BYTES_MAX)? else {
            return Ok(None);
        };
        let packet = codec::decode(VERSION, first, self.incoming.split_to(len).freeze().slice(body..))?;
        match &packet {
            Packet::SubAck(ack) if ack.codes.contains(&0x80) => bail!("the broker rejected a subscription"),
            Packet::PingResp => self.pings = self.pings.saturating_sub(1),
            _ => {}
        }
        Ok(Some(packet))
    }

    /// Writes as much as possible, and resolves when bytes have arrived.
    fn poll_exchange(&mut self, cx: &mut Context<'_>) -> Poll<Result<()>> {
        while !self.outgoing.is_empty()
            && let Poll::Ready(written) = Pin::new(&mut self.stream).poll_write(cx, &self.outgoing)?
        {
            self.outgoing.advance(written);
        }
        let _ = Pin::new(&mut self.stream).poll_flush(cx)?;
        self.incoming.reserve(64 << 10);
        pin!(self.stream.read_buf(&mut self.incoming)).poll(cx).map(|read| {
            ensure!(read? > 0, "the broker closed the connection");
            self.silences = 0;
            Ok(())
        })
    }
}

pub fn will(topic: &str, payload: Vec<u8>, retain: bool) -> Option<Will> {
    Some(Will { topic: topic.into(), payload: payload.into(), qos: 1, retain, properties: Properties::default() })
}
