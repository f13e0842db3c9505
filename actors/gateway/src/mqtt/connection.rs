//! One connection after its CONNACK.
//!
//! A single task owns the socket. [`Connection::poll`] checks in a fixed order what can proceed: the outcome of the
//! oldest publishes is known, messages wait for the client, bytes can be written, credit was granted, bytes can be
//! read, a timer has fired. Handlers then change the state and append to `out`; nothing else writes to the socket.
//!
//! When the connection has to end it *drains*: it reads no more, but finishes what it has read; then it sends the
//! reason and closes.

mod answering;
mod encoder;
mod output;

use std::{
    future::poll_fn,
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use bytes::{Bytes, BytesMut};
use millpond_api::ingest::{Claimant, ConnectionGuard, Keeper, Receipt, Refusal, Source, Submission};
use millpond_broker::{FromClient, Outgoing, Sending, Will};
use millpond_client::mqtt::codec::{Ack, Disconnect, Packet, Properties, Reason, Text, Version, encode};
use millpond_core::{admission::Sender, limits, losses::LossKind, time::Span};
use millpond_env::{Mono, Stream, yield_now};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    sync::{OwnedSemaphorePermit, oneshot},
};

use self::{encoder::MessageEncoder, output::Output};
use super::{
    answers::Answers,
    connect::Admitted,
    ingest::{Arrival, Ingest, Needs},
    input::Input,
    listening::Listening,
    pending::{Entry, Fate, Item, Pending},
    presence::Presence,
    quota::Quota,
    requests::{Chunk, KnownTopic},
    server::{NAME, Server},
    traffic::Traffic,
};
use crate::{
    auth::{Change, Lease, Login},
    broker::{Line, fingerprint},
    refused::Attempt,
};

/// How long a connection may drain.
const DRAIN_MAX: Span = Span::from_secs(10);
/// Delay before the connection of a refused client is closed, so that the client does not reconnect immediately.
const REFUSAL_PAUSE: Span = Span::from_secs(1);
/// Time limit for writing the last bytes.
const FAREWELL_WAIT: Span = Span::from_secs(1);
/// So many reads come before messages are sent. A message that is sent to a client which has left can no longer expire.
const READS_AHEAD_MAX: u8 = 3;

/// Why a connection ends.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ended {
    /// For the log and the metrics.
    pub why: &'static str,
    /// The reason code sent to a client with 5.0; `None` when the client itself ended the connection.
    pub reason: Option<Reason>,
    /// The client sent DISCONNECT, so its will is not published.
    pub good_bye: bool,
    pub expiry_s: Option<u32>,
    /// Something was refused without the client learning of it: delay the close, so that it does not retry immediately.
    pub pause: bool,
    /// The client disconnected without a DISCONNECT packet.
    pub lost: bool,
}

impl Ended {
    pub(super) fn told(reason: Reason) -> Ended {
        Ended { reason: Some(reason), ..Ended::gone(reason.text()) }
    }

    pub(super) fn gone(why: &'static str) -> Ended {
        Ended { why, reason: None, good_bye: false, expiry_s: None, pause: false, lost: false }
    }

    fn lost(why: &'static str) -> Ended {
        Ended { lost: true, ..Ended::gone(why) }
    }
}

type Credit = Pin<Box<dyn Future<Output = Result<OwnedSemaphorePermit, Refusal>> + Send>>;
pub(super) type Timer = Pin<Box<dyn Future<Output = ()> + Send>>;

pub(super) struct Connection {
    pub server: Arc<Server>,
    stream: Box<dyn Stream>,
    pub version: Version,
    pub client_id: Arc<str>,
    pub address: std::net::IpAddr,
    pub login: Login,
    lease: Lease,
    pub presence: Option<Presence>,
    pub source: Source,
    pub line: Line,
    /// Packets that the broker gets next.
    pub for_broker: Vec<FromClient>,
    will: Option<Arc<Will>>,
    pub listening: Listening,
    /// The client was told that its session is present.
    pub is_resumed: bool,
    pub expiry_s: u32,
    encoder: MessageEncoder,
    /// The client is another broker: it gets no message back, and all with their original `retain` flag.
    pub is_bridge: bool,

    pub(super) traffic: Traffic,
    input: Input,
    /// The reads for which messages have waited.
    reads_ahead: u8,
    pub out: Output,
    sendings: Vec<Sending>,

    pub known: KnownTopic,
    pub aliases: Vec<Option<Text>>,
    /// The publishes of the last read, while they wait for credit.
    pub chunk: Chunk,
    credit: Option<Credit>,
    ingest: Ingest,
    pub pending: Pending,
    pub answers: Answers,
    pub quota: Quota,

    keep_alive: Option<Span>,
    last_heard: Mono,
    timer: Option<Timer>,
    stopped: Timer,
    draining: Option<Ended>,
    /// Exists as long as the client can receive acknowledgements, or after it has sent DISCONNECT.
    guard: Option<ConnectionGuard>,
    keeper: Keeper,

    /// Publishes after a refused one are no longer acknowledged.
    mute: bool,
}

enum Event {
    Stopped,
    Login(Change),
    Settled(Entry),
    Mail,
    Stirred,
    Wrote,
    Credit(Result<OwnedSemaphorePermit, Refusal>),
    Read(io::Result<usize>),
    Timer,
    Drained,
}

impl Connection {
    pub(super) fn new(
        server: Arc<Server>,
        stream: Box<dyn Stream>,
        buffer: BytesMut,
        out: BytesMut,
        admitted: Admitted,
        (line, is_resumed): (Line, bool),
        traffic: Traffic,
    ) -> Connection {
        let Admitted { version, client_id, login, lease, presence, keep_alive, expiry_s, is_bridge, .. } = admitted;
        // The protocol allows 1.5 times the client's interval; 0 disables the check.
        let keep_alive = (keep_alive > 0).then(|| Span::from_millis(i64::from(keep_alive) * 1500));
        let now = server.env.now();
        let guard = ConnectionGuard::default();
        Connection {
            stream,
            version,
            client_id,
            address: admitted.address,
            source: Source { login: login.name.clone(), listener: NAME, sender: Some(Sender::default()) },
            login,
            lease,
            presence,
            line,
            for_broker: Vec::new(),
            will: admitted.will,
            listening: Listening::new(server.node.ingest.clone()),
            is_resumed,
            expiry_s,
            encoder: MessageEncoder::new(version, admitted.packet_bytes_max, admitted.aliases_max),
            is_bridge,
            traffic,
            input: Input::new(buffer),
            reads_ahead: 0,
            out: Output::new(out),
            sendings: Vec::new(),
            known: KnownTopic::default(),
            aliases: Vec::new(),
            chunk: Chunk::default(),
            credit: None,
            ingest: Ingest::default(),
            pending: Pending::default(),
            answers: Answers::default(),
            quota: Quota::default(),
            keep_alive,
            last_heard: now,
            timer: keep_alive.map(|span| server.env.clock.timer(now.after(span))),
            stopped: server.stopped(),
            draining: None,
            keeper: guard.keeper(),
            guard: Some(guard),

            mute: false,
            server,
        }
    }

    pub(super) async fn run(&mut self) -> Ended {
        // Packets may have arrived directly after CONNECT.
        let mut handled = self.packets();
        let ended = loop {
            if let Err(ended) = handled {
                self.drain(ended);
            }
            if self.draining.is_some() {
                self.traffic.placement.move_to_background().await;
            } else if self.traffic.place(self.server.env.now()) {
                yield_now().await;
            }
            let event = poll_fn(|cx| self.poll(cx)).await;
            handled = match event {
                Event::Drained => break self.draining.unwrap_or_else(|| Ended::gone("drained")),
                Event::Stopped => Err(Ended::told(Reason::ServerShuttingDown)),
                Event::Login(change) => self.change_login(change),
                Event::Settled(entry) => self.settle(entry),
                Event::Mail => self.answer(),
                Event::Stirred => {
                    self.send();
                    Ok(())
                }
                Event::Wrote => Ok(()),
                Event::Credit(credit) => self.submit(credit).and_then(|()| self.postponed_packets()),
                Event::Read(read) => self.read(read),
                Event::Timer => self.time_is_over(),
            };
        };
        Box::pin(self.farewell(&ended)).await;
        ended
    }

    /// Closes the socket.
    pub(super) fn into_session(self) -> (Line, Option<Arc<Will>>) {
        (self.line, self.will)
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Event> {
        if self.draining.is_none() && self.stopped.as_mut().poll(cx).is_ready() {
            return Poll::Ready(Event::Stopped);
        }
        if let Poll::Ready(change) = self.lease.poll(cx) {
            return Poll::Ready(Event::Login(change));
        }
        if let Poll::Ready(entry) = self.pending.poll_front(cx) {
            return Poll::Ready(Event::Settled(entry));
        }
        if self.line.poll_mail(cx, &mut self.answers.mail).is_ready() {
            return Poll::Ready(Event::Mail);
        }
        let _ = self.answers.poll_patience(cx);
        if self.has_messages() {
            if self.reads_ahead < READS_AHEAD_MAX
                && self.may_read()
                && let Poll::Ready(read) = self.input.poll_read(&mut self.stream, cx)
            {
                self.reads_ahead += 1;
                return Poll::Ready(Event::Read(read));
            }
            self.reads_ahead = 0;
            return Poll::Ready(Event::Stirred);
        }
        if !self.out.is_sent() && self.poll_write(cx).is_ready() {
            return Poll::Ready(Event::Wrote);
        }
        if let Some(credit) = &mut self.credit {
            if let Poll::Ready(credit) = credit.as_mut().poll(cx) {
                self.credit = None;
                return Poll::Ready(Event::Credit(credit));
            }
        } else if self.draining.is_some() && self.pending.is_empty() && self.answers.is_empty() {
            return Poll::Ready(Event::Drained);
        }
        if self.may_read()
            && let Poll::Ready(read) = self.input.poll_read(&mut self.stream, cx)
        {
            return Poll::Ready(Event::Read(read));
        }
        if let Some(timer) = &mut self.timer
            && timer.as_mut().poll(cx).is_ready()
        {
            self.timer = None;
            return Poll::Ready(Event::Timer);
        }
        Poll::Pending
    }

    /// Whether the broker has messages that may be sent now.
    fn has_messages(&self) -> bool {
        self.draining.is_none() && self.out.room() > 0 && !self.answers.holds_messages() && self.line.is_stirred()
    }

    /// Back-pressure: more is read only when the data read before has been passed on.
    fn may_read(&self) -> bool {
        self.draining.is_none() && !self.is_held_up() && self.out.room() > 0
    }

    /// Whether the node, not the client, is the reason why nothing is read.
    fn is_held_up(&self) -> bool {
        self.credit.is_some()
            || self.pending.publishes + self.answers.len() >= limits::MQTT_PENDING_MAX
            || self.pending.bytes + self.answers.bytes >= limits::MQTT_PENDING_BYTES_MAX
    }

    fn poll_write(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.out.poll_write(&mut self.stream, cx, |written| {
            self.server.metrics.sent_bytes.inc_by(written as u64);
            self.traffic.add(written);
        })
    }

    fn drain(&mut self, ended: Ended) {
        if self.draining.is_none() {
            self.draining = Some(ended);
            if ended.lost {
                self.guard = None;
            }
            self.timer = Some(self.server.env.sleep(DRAIN_MAX));
        }
    }

    fn time_is_over(&mut self) -> Result<(), Ended> {
        if self.draining.is_some() {
            // Publishes without a known outcome stay unacknowledged; the client will resend them.
            self.pending = Pending::default();
            self.answers.clear();
            self.credit = None;
            return Ok(());
        }
        let Some(keep_alive) = self.keep_alive else { return Ok(()) };
        let now = self.server.env.now();
        let held_up = self.is_held_up();
        if !held_up && now.since(self.last_heard) >= keep_alive {
            return Err(Ended::told(Reason::KeepAliveTimeout));
        }
        // While the node does not read, the client's silence cannot be measured.
        let since = if held_up { now } else { self.last_heard };
        self.timer = Some(self.server.env.clock.timer(since.after(keep_alive)));
        Ok(())
    }

    fn read(&mut self, read: io::Result<usize>) -> Result<(), Ended> {
        match read {
            Ok(0) => Err(Ended::lost("closed by the client")),
            Err(_) => Err(Ended::lost("connection lost")),
            Ok(bytes) => {
                self.server.metrics.received_bytes.inc_by(bytes as u64);
                self.traffic.add(bytes);
                if self.keep_alive.is_some() {
                    self.last_heard = self.server.env.now();
                }
                self.packets()
            }
        }
    }

    /// Handles all complete packets, then requests credit for their telemetry.
    fn packets(&mut self) -> Result<(), Ended> {
        let (packets, rest) = self.input.packets(self.server.settings.packet_bytes_max);
        let handled = self.handle_all(&packets);
        self.forward();
        let handled_bytes = handled?;
        if handled_bytes < packets.len() {
            self.input.put_back(&packets[handled_bytes..]);
            return Ok(());
        }
        rest.map_err(|error| self.malformed(error))
    }

    /// Handles the postponed packets, when those before them have been submitted.
    fn postponed_packets(&mut self) -> Result<(), Ended> {
        let is_due = self.input.has_put_back && self.credit.is_none() && self.draining.is_none();
        if is_due { self.packets() } else { Ok(()) }
    }

    /// Passes the chunk on: to the node when it contains telemetry, else directly to the pending publishes.
    fn forward(&mut self) {
        if self.chunk.held.is_empty() {
            if let Some(entry) = self.chunk.entry() {
                self.pending.push(entry);
            }
            return;
        }
        let (node, bytes) = (self.server.node.clone(), self.chunk.credit_bytes);
        let (tenant, client, device) = (self.login.tenant.clone(), self.client_id.clone(), self.chunk.held[0].device());
        self.credit = Some(Box::pin(async move {
            let claimant = Claimant { tenant: tenant.as_deref(), client: &client, device: device.as_deref() };
            // Credit is refused only when the node is stopping.
            node.ingest.credit_for(claimant, bytes).await.ok_or(Refusal::Stopping)
        }));
    }

    fn submit(&mut self, credit: Result<OwnedSemaphorePermit, Refusal>) -> Result<(), Ended> {
        let held = self.chunk.held.len();
        let submission = match credit.map(|credit| (credit, self.decode())) {
            Ok((credit, Ok((submission, receipt)))) => Ok((Submission { credit: Some(credit), ..submission }, receipt)),
            Ok((credit, Err(needs))) => {
                let node = self.server.node.clone();
                self.credit = Some(Box::pin(async move { needs.meet(&*node.ingest).await.map(|()| credit) }));
                return Ok(());
            }
            Err(refusal) => Err(refusal),
        };
        self.chunk.held.clear();
        let Some(mut entry) = self.chunk.entry() else { return Ok(()) };
        match submission {
            Ok((submission, receipt)) => {
                self.server.node.ingest.submit(submission);
                entry.await_receipt(receipt);
            }
            Err(refusal) => entry.refuse(refusal),
        }
        self.server.metrics.batch.observe(held as f64);
        self.server.metrics.malformed.inc_by(std::mem::take(&mut self.ingest.malformed));
        self.pending.push(entry);
        Ok(())
    }

    fn decode(&mut self) -> Result<(Submission, oneshot::Receiver<Receipt>), Needs> {
        let sender = self.source.sender.clone().filter(|_| !self.chunk.is_resent);
        let arrival = Arrival {
            source: Source { sender, ..self.source.clone() },
            client: Some(&self.client_id),
            keeper: self.chunk.comes_again.then(|| self.keeper.clone()),
            received: self.server.env.wall(),
            conventions: &self.server.node.ingest.conventions(),
            untimed: &self.server.broker.untimed,
            samples: &self.server.broker.samples,
        };
        self.ingest.submission(&self.chunk.held, arrival)
    }

    pub(super) fn malformed(&self, error: millpond_client::mqtt::codec::DecodeError) -> Ended {
        use millpond_client::mqtt::codec::DecodeError;
        tracing::info!(client = %self.client_id, %error, "malformed packet from a client");
        if matches!(error, DecodeError::TooLarge { .. }) {
            let attempt = Attempt::too_large(&self.client_id, &self.login, self.address);
            self.server.broker.refused.add(attempt, self.server.env.wall());
        }
        Ended::told(match error {
            DecodeError::TooLarge { .. } => Reason::PacketTooLarge,
            DecodeError::BadProperty | DecodeError::Empty | DecodeError::ZeroId => Reason::ProtocolError,
            _ => Reason::MalformedPacket,
        })
    }

    /// Moves messages from the session to `out`.
    fn send(&mut self) {
        let now = self.server.env.now();
        let mut sendings = std::mem::take(&mut self.sendings);
        self.line.take(self.out.room(), &mut sendings);
        for sending in sendings.drain(..) {
            match sending {
                Sending::Publish { id, is_resent, outgoing } => self.send_one(id, is_resent, &outgoing, now),
                Sending::PubRel(id) => {
                    let release = Packet::PubRel(Ack { id, reason: 0, properties: Properties::default() });
                    encode(self.version, &release, self.out.buffer());
                }
            }
        }
        self.sendings = sendings;
        self.line.submit(&mut self.for_broker);
    }

    fn send_one(&mut self, id: u16, dup: bool, outgoing: &Outgoing, now: Mono) {
        let message = &outgoing.message;
        if !self.login.may_subscribe(&self.client_id, &message.topic) {
            return self.drop_message(id, "no longer permitted for the subscriber");
        }
        tracing::trace!(fingerprint = %fingerprint(&message.topic, &message.body.payload), client = %self.client_id, "message sent");
        self.traffic.listens_to(&message.topic);
        if !self.encoder.encode(id, dup, outgoing, now, self.out.buffer()) {
            // The protocol requires to drop the message as if it had been sent.
            self.drop_message(id, "too large for the subscriber");
            let cause = LossKind::Messages.of(&self.client_id, "they exceeded the packet size that it accepts");
            self.server.env.lose(cause, u64::from(id > 0));
        }
    }

    fn drop_message(&mut self, id: u16, why: &str) {
        self.server.metrics.rejected.with_label_values(&[why]).inc();
        if id > 0 {
            self.for_broker.push(FromClient::Skip(id));
        }
    }

    fn change_login(&mut self, change: Change) -> Result<(), Ended> {
        self.login = match change {
            Change::Permissions(login) => login,
            Change::Withdrawn => return Err(Ended::told(Reason::NotAuthorized)),
            Change::Expired => return Err(Ended::told(Reason::MaximumConnectTime)),
            Change::Disconnected => return Err(Ended::told(Reason::AdministrativeAction)),
        };
        self.known = KnownTopic::default();
        self.server.broker.restrict(&self.line.client, &self.login);
        if self.will.take_if(|will| !self.login.may_publish(&self.client_id, &will.message.topic)).is_some() {
            self.line.drop_will();
        }
        self.stop_listening();
        let device = Presence::device_of(&self.login, &self.client_id);
        if device != self.presence.as_ref().map(|presence| &presence.device) {
            self.presence = device.map(|device| Presence::begin(&self.server, device));
        }
        Ok(())
    }

    /// Sends the reason for the end, and closes the connection.
    async fn farewell(&mut self, ended: &Ended) {
        let server = self.server.clone();
        if ended.pause {
            let _ = server.env.timeout(FAREWELL_WAIT, self.flush()).await;
            let _ = server.env.timeout(REFUSAL_PAUSE, poll_fn(|cx| self.stopped.as_mut().poll(cx))).await;
        }
        if let Some(reason) = ended.reason.filter(|_| self.version.is_5()) {
            let packet = Disconnect { reason: reason as u8, properties: Properties::default() };
            encode(self.version, &Packet::Disconnect(packet), self.out.buffer());
        }
        let _ = server
            .env
            .timeout(FAREWELL_WAIT, async {
                self.flush().await;
                let _ = self.stream.shutdown().await;
                // Closing a socket with unread bytes could destroy what the client has not read yet.
                let mut rest = [0; 1024];
                while self.stream.read(&mut rest).await.is_ok_and(|read| read > 0) {}
            })
            .await;
    }

    async fn flush(&mut self) {
        poll_fn(|cx| self.poll_write(cx)).await;
    }
}

/// Copies a slice that would keep a much larger buffer in memory, and returns it unchanged when it is most of the
/// buffer.
pub(super) fn compact(slice: &Bytes, of: usize) -> Bytes {
    if slice.len() * 2 < of { Bytes::copy_from_slice(slice) } else { slice.clone() }
}

impl Item {
    pub(super) fn denied((id, qos): (u16, u8), reason: Reason) -> Item {
        Item { id, qos, fate: Fate::Denied(reason), message: None }
    }
}
