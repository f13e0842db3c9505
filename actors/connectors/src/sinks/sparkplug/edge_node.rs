//! The session of an edge node at its broker. One task owns it, and publishes the events that any node brings.

use anyhow::{Result, anyhow};
use bytes::Bytes;
use millpond_actors::duties::Offer;
use millpond_client::mqtt::{Connection, Options};
use millpond_core::time::{Mono, Span};
use millpond_payload::Datum;
use prost::Message as _;
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot};

use super::devices::{Devices, Message};
use crate::{
    sinks::{
        Setup,
        mqtt::broker::{self, HEAD_BYTES_MAX},
    },
    sparkplug::{Metric, NAMESPACE, Payload, REBIRTH, SESSION, will},
    within,
};

const TICK: Span = Span::from_millis(500);
/// For connecting, and for the broker to confirm a job.
pub const TIMEOUT: Span = Span::from_secs(20);
/// After so long without the broker, another node tries.
const PASS_AFTER: Span = Span::from_secs(10);

/// An event of a device.
#[derive(Clone, Serialize, Deserialize)]
pub struct Event {
    /// As a level of a topic.
    pub device: String,
    /// Without a sequence number.
    pub payload: Bytes,
}

/// The broker has the events, except for those at these positions, which are too large for it.
pub type TooLarge = Vec<usize>;

pub struct Job {
    pub events: Vec<Event>,
    /// `None` when this node is not the edge node.
    pub reply: oneshot::Sender<Option<Result<TooLarge>>>,
}

pub struct EdgeNode {
    setup: Setup,
    /// Group and edge node.
    names: (String, String),
    /// Without it, no other node presents this edge node.
    duty: Option<Offer>,
    client: Option<Connection>,
    failing_since: Option<Mono>,
    session: u8,
    seq: u8,
    devices: Devices,
}

impl EdgeNode {
    pub fn new(setup: Setup, names: (String, String), duty: Option<Offer>) -> EdgeNode {
        // The death of the last process should not match the birth of this one.
        let session = setup.node.env.entropy.seed("sparkplug")[0];
        EdgeNode { setup, names, duty, client: None, failing_since: None, session, seq: 0, devices: Devices::default() }
    }

    /// Ends when no more jobs can come.
    pub async fn run(mut self, mut jobs: mpsc::UnboundedReceiver<Job>) {
        let env = self.setup.env.clone();
        let mut tick = env.now();
        loop {
            tokio::select! {
                biased;
                () = env.clock.timer(tick) => {
                    tick = env.now().after(TICK);
                    self.tick();
                }
                job = jobs.recv() => {
                    let Some(Job { events, reply }) = job else { return };
                    // A sender that has abandoned the attempt sends its events again.
                    if !reply.is_closed() {
                        let _ = reply.send(self.work(events).await);
                    }
                }
                _ = self.serve() => {}
            }
        }
    }

    fn is_edge_node(&self) -> bool {
        self.duty.as_ref().is_none_or(Offer::is_held)
    }

    fn tick(&mut self) {
        if !self.is_edge_node() {
            // The broker publishes the death.
            self.client = None;
            self.failing_since = None;
            self.devices = Devices::default();
        }
        self.publish_deaths();
    }

    async fn work(&mut self, events: Vec<Event>) -> Option<Result<TooLarge>> {
        if !self.is_edge_node() {
            return None;
        }
        let env = self.setup.env.clone();
        let outcome = within(&env, TIMEOUT, self.deliver(events)).await;
        if outcome.is_ok() {
            self.failing_since = None;
        } else {
            self.client = None;
            let failing_for = env.now().since(*self.failing_since.get_or_insert(env.now()));
            self.duty.iter().filter(|_| failing_for >= PASS_AFTER).for_each(Offer::pass);
        }
        Some(outcome)
    }

    /// Sparkplug requires QoS 0. The response to a ping shows that the broker has read the messages before it.
    async fn deliver(&mut self, events: Vec<Event>) -> Result<TooLarge> {
        if self.client.is_none() {
            self.connect().await?;
        }
        let mut too_large = Vec::new();
        for (position, Event { device, payload }) in events.into_iter().enumerate() {
            let Payload { metrics, uuid, .. } = Payload::decode(payload)?;
            let messages = self.devices.report(&device, metrics, self.setup.env.now(), self.now());
            if !messages.into_iter().all(|message| self.publish_device(&device, message, uuid.clone())) {
                too_large.push(position);
            }
        }
        self.publish_deaths();
        self.connection()?.session().ping();
        while !self.connection()?.session().is_confirmed() {
            self.serve().await?;
        }
        Ok(too_large)
    }

    fn connection(&mut self) -> Result<&mut Connection> {
        self.client.as_mut().ok_or_else(|| anyhow!("the connection to the broker has ended"))
    }

    fn topic(&self, kind: &str) -> String {
        let (group, node) = &self.names;
        format!("{NAMESPACE}/{group}/{kind}/{node}")
    }

    fn now(&self) -> u64 {
        self.setup.node.env.wall().as_millis().max(0) as u64
    }

    fn session_metric(&self) -> Metric {
        Metric::new(SESSION, Datum::Signed(self.session.into()), self.now())
    }

    /// All nodes of a site use one client identifier. So the broker ends the session of one when another begins, also when
    /// the two cannot reach each other.
    fn client_id(&self) -> String {
        let Setup { node, spec, .. } = &self.setup;
        let is_shared = self.duty.is_some() && !node.progress.is_alone() && spec.client_id.is_none();
        if is_shared { format!("millpond-{}-{}", node.site_name, spec.name) } else { self.setup.client_id() }
    }

    async fn connect(&mut self) -> Result<()> {
        self.session = self.session.wrapping_add(1);
        let death = Payload { timestamp: Some(self.now()), metrics: vec![self.session_metric()], ..Payload::default() };
        let will = will(&self.topic("NDEATH"), death.encode_to_vec(), false);
        let options = Options { will, client_id: self.client_id(), ..Options::default() };
        let commands = self.topic("NCMD");
        let client = broker::connect(&self.setup, &self.setup.spec.login, None, options).await?;
        self.client.insert(client).session().subscribe(&[commands]);
        self.publish_births();
        Ok(())
    }

    /// Returns `false` if the message is too large for the broker.
    fn publish(&mut self, topic: &str, metrics: Vec<Metric>, uuid: Option<String>) -> bool {
        let payload =
            Payload { timestamp: Some(self.now()), metrics, seq: Some(self.seq.into()), uuid, body: Vec::new() };
        let (payload, session) = (payload.encode_to_vec(), self.client.as_mut().map(Connection::session));
        let bytes = HEAD_BYTES_MAX + topic.len() + payload.len();
        let Some(session) = session.filter(|session| bytes <= session.packet_bytes_max()) else { return false };
        session.publish_at_most_once(topic, &payload);
        self.seq = self.seq.wrapping_add(1);
        true
    }

    /// After `false`, the next event of the device is its birth.
    fn publish_device(&mut self, device: &str, message: Message, uuid: Option<String>) -> bool {
        let (kind, metrics) = match message {
            Message::Birth(metrics) => ("DBIRTH", metrics),
            Message::Data(metrics) => ("DDATA", metrics),
            Message::Death => ("DDEATH", Vec::new()),
        };
        let fits = self.publish(&format!("{}/{device}", self.topic(kind)), metrics, uuid);
        if !fits {
            self.devices.forget(device);
        }
        fits
    }

    fn publish_births(&mut self) {
        self.seq = 0;
        let metrics = vec![self.session_metric(), Metric::new(REBIRTH, Datum::Bool(false), self.now())];
        self.publish(&self.topic("NBIRTH"), metrics, None);
        for (device, birth) in self.devices.births() {
            self.publish_device(&device, birth, None);
        }
    }

    fn publish_deaths(&mut self) {
        for device in self.devices.deaths(self.setup.env.now()) {
            self.publish_device(&device, Message::Death, None);
        }
    }

    /// Waits for the broker once, and follows requests for a rebirth. Without a connection it waits for ever.
    async fn serve(&mut self) -> Result<()> {
        let Some(client) = &mut self.client else { return std::future::pending().await };
        let messages = client.receive().await.inspect_err(|_| self.client = None)?;
        let mut metrics = messages
            .into_iter()
            .flat_map(|message| Payload::decode(message.payload))
            .flat_map(|payload| payload.metrics);
        if metrics.any(|metric| metric.name == REBIRTH && metric.datum(0) == Some(Datum::Bool(true))) {
            self.publish_births();
        }
        Ok(())
    }
}
