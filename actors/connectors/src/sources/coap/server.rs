//! A listener for CoAP (RFC 7252). It responds to telemetry when that is on disk.

mod blocks;
#[cfg(feature = "dtls")]
mod dtls;
mod observe;
mod resources;

use std::{
    collections::{BTreeMap, VecDeque},
    convert::Infallible,
    future::poll_fn,
    net::SocketAddr,
    sync::Arc,
};

use anyhow::{Context, Result};
use coap_lite::{MessageClass, MessageType, Packet, ResponseType};
use millpond_core::time::Span;
use millpond_env::{Datagrams, Mono};
use millpond_macros::boxed_async;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, oneshot};
use tokio_util::sync::CancellationToken;

use super::Settings;
use crate::{
    Node,
    supervisor::{Connector, Status},
};

/// Maximum number of requests in progress. Further ones are ignored, and their devices resend them.
const REQUESTS_MAX: usize = 1024;
/// How many responses are remembered for resent requests, and for how long.
const EXCHANGES_MAX: usize = 32_768;
const EXCHANGE_LIFETIME: Span = Span::from_secs(247);
const REPORT_EVERY: Span = Span::from_secs(5);
const DATAGRAM_BYTES_MAX: usize = 16 << 10;

pub struct Coap(pub Arc<Node>, pub Settings);

struct Server {
    node: Arc<Node>,
    settings: Settings,
    socket: Arc<dyn Datagrams>,
    /// The devices that DTLS has identified, by sender.
    identified: BTreeMap<SocketAddr, String>,
    state: Mutex<State>,
    stop: CancellationToken,
}

/// A sender, and the hash of its request. The message identifier is not enough: a device that restarts uses it again.
type Exchange = (SocketAddr, [u8; 32]);

#[derive(Default)]
struct State {
    /// `None` while the request is in progress.
    responses: BTreeMap<Exchange, Option<Packet>>,
    by_age: VecDeque<(Mono, Exchange)>,
    uploads: blocks::Uploads,
    observers: observe::Observers,
    /// Notifications by receiver and identifier. They get whether the receiver wants more.
    unconfirmed: BTreeMap<(SocketAddr, u16), oneshot::Sender<bool>>,
    last_id: u16,
}

#[boxed_async]
impl Connector for Coap {
    async fn run(&mut self, status: &mut Status) -> Result<Infallible> {
        let (node, settings) = (self.0.clone(), self.1.clone());
        node.sources.account(&node.settings.node, &settings.name).lock().kind = "coap";
        let socket = node
            .env
            .net
            .bind(settings.listen)
            .await
            .with_context(|| format!("cannot listen on {}", settings.listen))?;
        let (socket, identified) = match &settings.dtls_keys {
            #[cfg(feature = "dtls")]
            Some(path) => dtls::secure(&node.env, socket, path).await?,
            #[cfg(not(feature = "dtls"))]
            Some(_) => anyhow::bail!("the program was built without DTLS"),
            None => (socket, BTreeMap::new()),
        };
        let [a, b, ..] = node.env.entropy.seed("coap");
        let state = Mutex::new(State { last_id: u16::from_le_bytes([a, b]), ..State::default() });
        let server = Arc::new(Server { node, settings, socket, identified, state, stop: CancellationToken::new() });
        let (_stops, permits) = (server.stop.clone().drop_guard(), Arc::new(Semaphore::new(REQUESTS_MAX)));

        let mut buffer = vec![0; DATAGRAM_BYTES_MAX + 1];
        loop {
            status.up().await;
            let Ok(received) =
                self.0.env.timeout(REPORT_EVERY, poll_fn(|cx| server.socket.poll_receive(cx, &mut buffer))).await
            else {
                continue;
            };
            let (length, peer) = received?;
            let packet = Packet::from_bytes(&buffer[..length]).ok().filter(|_| length <= DATAGRAM_BYTES_MAX);
            if let (Some(packet), Ok(permit)) = (packet, permits.clone().try_acquire_owned()) {
                let (server, hash) = (server.clone(), blake3::hash(&buffer[..length]).into());
                self.0.env.spawn(async move {
                    server.stop.run_until_cancelled(server.receive(packet, (peer, hash))).await;
                    drop(permit);
                });
            }
        }
    }
}

impl Server {
    fn next_id(&self) -> u16 {
        let mut state = self.state.lock();
        state.last_id = state.last_id.wrapping_add(1);
        state.last_id
    }

    async fn send(&self, packet: &Packet, to: SocketAddr) {
        if let Ok(bytes) = packet.to_bytes_unlimited() {
            let _ = poll_fn(|cx| self.socket.poll_send(cx, to, &bytes)).await;
        }
    }

    async fn receive(self: &Arc<Self>, request: Packet, exchange @ (peer, _): Exchange) {
        let (kind, id) = (request.header.get_type(), request.header.message_id);
        match (kind, request.header.code) {
            (MessageType::Acknowledgement | MessageType::Reset, _) => {
                if let Some(waiting) = self.state.lock().unconfirmed.remove(&(peer, id)) {
                    let _ = waiting.send(kind == MessageType::Acknowledgement);
                }
            }
            (_, MessageClass::Request(method)) => {
                let known = self.state.lock().begin(exchange, self.node.env.now());
                let response = match known {
                    Some(None) => return,
                    Some(Some(response)) => response,
                    None => {
                        let mut response =
                            self.respond(method, &request, peer).await.unwrap_or_else(|(code, why)| message(code, why));
                        let is_confirmed = kind == MessageType::Confirmable;
                        response.header.set_type(if is_confirmed { MessageType::Acknowledgement } else { kind });
                        response.header.message_id = if is_confirmed { id } else { self.next_id() };
                        response.set_token(request.get_token().to_vec());
                        self.state.lock().responses.entry(exchange).and_modify(|known| *known = Some(response.clone()));
                        response
                    }
                };
                self.send(&response, peer).await;
            }
            // This is also the response to a ping.
            (MessageType::Confirmable, _) => {
                let mut reset = Packet::new();
                (reset.header.code, reset.header.message_id) = (MessageClass::Empty, id);
                reset.header.set_type(MessageType::Reset);
                self.send(&reset, peer).await;
            }
            (MessageType::NonConfirmable, _) => {}
        }
    }
}

impl State {
    /// What is known of a resent request; `None` for a new one.
    fn begin(&mut self, exchange: Exchange, now: Mono) -> Option<Option<Packet>> {
        while let Some((at, oldest)) = self.by_age.front()
            && (self.by_age.len() >= EXCHANGES_MAX || now.since(*at) > EXCHANGE_LIFETIME)
        {
            self.responses.remove(oldest);
            self.by_age.pop_front();
        }
        let known = self.responses.get(&exchange).cloned();
        if known.is_none() {
            self.responses.insert(exchange, None);
            self.by_age.push_back((now, exchange));
        }
        known
    }
}

/// An error code, and a text for people.
type Refusal = (ResponseType, &'static str);

fn message(code: ResponseType, payload: impl Into<Vec<u8>>) -> Packet {
    let mut packet = Packet::new();
    (packet.header.code, packet.payload) = (MessageClass::Response(code), payload.into());
    packet
}

pub fn decode_any(bytes: &[u8]) {
    if let Ok(packet) = Packet::from_bytes(bytes) {
        let _ = blocks::Uploads::default().add((SocketAddr::from(([0; 4], 0)), String::new()), &packet, Mono(0));
        let _ = blocks::part(bytes, &packet);
    }
}
