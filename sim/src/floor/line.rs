//! One connection to a node, and the devices that use it. It resends readings until they are acknowledged.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use bytes::Bytes;
use millpond_client::{
    http::HttpError,
    mqtt::{Connection, MqttError, Options, Session},
    node::HttpClient,
};
use millpond_core::{backoff::Backoff, time::Span};
use millpond_env::{Env, StdRng};
use rand::RngExt;

use super::{Floor, Item, NodeAddresses, Queue, true_time};
use crate::{
    oracle::Input,
    scenario::{FleetSpec, Via},
};

const RETRY: Backoff = Backoff { first: Span::from_millis(500), max: Span::from_secs(10) };
/// Failed attempts after which a device that was never connected tries its other nodes.
const FIRST_TRIES: u32 = 3;
/// The tag of an answer is this plus the id of its command.
const ANSWER_TAG: u64 = 1 << 63;
/// Readings of one publish or request.
const READINGS_MAX: usize = 500;

pub(super) struct DeviceConnection {
    pub env: Env,
    pub floor: Floor,
    pub spec: FleetSpec,
    /// The first node to connect to, followed by the fallbacks. Never empty.
    pub addresses: Vec<NodeAddresses>,
    pub number: usize,
    pub queue: Arc<Queue>,
}

/// Readings of one publish: numbers of devices, and their sequence numbers.
type Content = Vec<(u32, u64)>;
/// The publishes without an acknowledgement, by their tags.
type Flying = BTreeMap<u64, (Content, Input)>;

impl DeviceConnection {
    pub async fn run(self) {
        match self.spec.via {
            Via::Mqtt => self.run_mqtt().await,
            Via::Http => self.run_http().await,
        }
    }

    async fn run_mqtt(self) {
        let mut rng = self.env.rng(&format!("line/{}/{}", self.spec.name, self.number));
        let options = Options {
            host: self.addresses[0].host.clone(),
            port: self.addresses[0].mqtt,
            client_id: format!("{}-{}", self.spec.name, self.number),
            user: Some(crate::site::USER.to_owned()),
            password: Some(self.addresses[0].token.clone()),
            in_flight: self.spec.in_flight,
            keep_alive: self.spec.keep_alive,
            is_watchful: self.spec.keep_alive,
            ..Default::default()
        };
        let mut failures = 0;
        // Its own node may need a moment to start.
        let turn = |failures: u32| failures.saturating_sub(FIRST_TRIES) as usize % self.addresses.len();
        let mut connection = loop {
            let to = &self.addresses[turn(failures)];
            match Connection::open(&self.env, Options { host: to.host.clone(), port: to.mqtt, ..options.clone() }).await
            {
                Ok(connection) => break connection,
                Err(_) => self.back_off(&mut failures, &mut rng).await,
            }
        };
        let mut at = turn(failures);
        if at > 0 {
            self.note_move(&self.addresses[at].host);
        }
        if let Some(profile) =
            self.queue.profile.get().filter(|_| self.spec.commands_every.or(self.spec.instructions_every).is_some())
        {
            connection.session().subscribe(
                &["twin/delta", "commands/+"].map(|topic| format!("devices/{}/{topic}", profile.names[self.number])),
            );
        }
        let mut flying = Flying::new();
        let mut tag = 0;
        let mut unanswered = VecDeque::new();
        loop {
            let node = &self.addresses[at].host;
            let error = self.publish(&mut connection, node, (&mut flying, &mut tag), &mut unanswered).await;
            self.floor.with_witness(|witness| {
                witness.reconnects += 1;
                witness.refusals += u64::from(error.is_some() && !flying.is_empty());
                // With only one node, it does not matter where they were sent.
                for reading in flying.values().flat_map(|(content, _)| content).filter(|_| self.addresses.len() > 1) {
                    witness.stranded.entry(*reading).or_default().insert(self.addresses[at].host.clone());
                }
            });
            let mut failures = 0;
            if self.spec.roams {
                at = (at + 1) % self.addresses.len();
                connection.turn_to(&self.addresses[at].host, self.addresses[at].mqtt);
            }
            while connection.reopen().await.is_err() {
                at = (at + 1) % self.addresses.len();
                connection.turn_to(&self.addresses[at].host, self.addresses[at].mqtt);
                // After trying all nodes, wait before the next round.
                if at == 0 {
                    self.back_off(&mut failures, &mut rng).await;
                }
            }
            if self.addresses[at].host != *node {
                self.note_move(&self.addresses[at].host);
            }
        }
    }

    fn note_move(&self, node: &str) {
        let Some(profile) = self.queue.profile.get() else { return };
        let lines = if self.spec.connections == 0 { self.spec.devices } else { self.spec.connections };
        let at = true_time(&self.env);
        self.floor.with_witness(|witness| {
            for name in profile.names.iter().skip(self.number).step_by(lines as usize) {
                witness.moves.entry(name.to_string()).or_default().push((at, node.to_owned()));
            }
        });
    }

    /// Publishes until the connection is lost, or a reconnect storm breaks it (`None`).
    async fn publish(
        &self,
        connection: &mut Connection,
        node: &str,
        (flying, tag): (&mut Flying, &mut u64),
        unanswered: &mut VecDeque<usize>,
    ) -> Option<MqttError> {
        // A gateway collects more readings before it publishes.
        let gathers = self.spec.gather.0 > 0;
        let mut due = None;
        loop {
            let now = self.env.now();
            self.answer(connection.session(), unanswered);
            if due.is_none() && !self.queue.waiting.lock().is_empty() {
                due = Some(if gathers { now.after(self.spec.gather) } else { now });
            }
            if due.is_some_and(|due| due <= now) {
                while connection.session().has_room() && self.publish_next(connection.session(), flying, tag) {}
                if self.queue.waiting.lock().is_empty() {
                    due = None;
                }
            }
            let waiting = due.filter(|due| *due > now);
            let pumped = tokio::select! {
                biased;
                pumped = connection.pump() => pumped,
                () = self.queue.storm.notified() => return None,
                () = self.queue.more.notified(), if due.is_none() => Ok(()),
                () = self.env.clock.timer(waiting.unwrap_or_default()), if waiting.is_some() => Ok(()),
            };
            self.note_acks(connection.session(), node, flying);
            self.note_commands(connection.session(), node, unanswered);
            if let Err(error) = pumped {
                return Some(error);
            }
        }
    }

    fn note_acks(&self, session: &mut Session, node: &str, flying: &mut Flying) {
        let at = true_time(&self.env);
        for ack in session.acks() {
            if let Some(id) = ack.tag.checked_sub(ANSWER_TAG) {
                self.floor.with_witness(|witness| {
                    let command = &mut witness.commands[id as usize];
                    command.answered = command.answered.min(at);
                });
                continue;
            }
            if let Some((content, input)) = flying.remove(&ack.tag) {
                self.note_taken(&content, node, input);
            }
        }
    }

    /// The commands of a device that does not answer follow it from node to node until the end.
    fn note_commands(&self, session: &mut Session, node: &str, unanswered: &mut VecDeque<usize>) {
        let at = true_time(&self.env);
        for message in session.messages() {
            let id = message
                .topic
                .rsplit_once("/commands/")
                .and_then(|(_, id)| id.rsplit('.').next()?.parse::<usize>().ok());
            if let Some(id) = id {
                self.floor.with_witness(|witness| {
                    let Some((command, later)) = witness.commands[id..].split_first_mut() else { return };
                    let mut later = later.iter().filter(|of| of.device == command.device && of.cloud == command.cloud);
                    command.is_overtaken |= command.arrivals.is_empty() && later.any(|of| !of.arrivals.is_empty());
                    command.arrivals.push((at, node.to_owned()));
                });
                unanswered.extend(self.spec.answers.then_some(id));
            }
        }
    }

    fn answer(&self, session: &mut Session, unanswered: &mut VecDeque<usize>) {
        while session.has_room()
            && let Some(profile) = self.queue.profile.get()
            && let Some(id) = unanswered.pop_front()
        {
            let cloud = self
                .floor
                .with_witness(|witness| witness.commands[id].cloud.clone())
                .map(|cloud| cloud + ".")
                .unwrap_or_default();
            let topic = format!("devices/{}/commands/{cloud}{id}/result", profile.names[self.number]);
            let answer = serde_json::json!({ "command": id }).to_string();
            session.publish(&topic.into(), answer.into(), ANSWER_TAG + id as u64, self.env.now());
        }
    }

    /// Publishes one payload from the queue. Returns whether there was one.
    fn publish_next(&self, session: &mut Session, flying: &mut Flying, tag: &mut u64) -> bool {
        let Some((topic, payload, content)) = self.next_payload() else { return false };
        *tag += 1;
        flying.insert(*tag, (content, Input::Message { topic: topic.clone(), payload: payload.clone() }));
        session.publish(&topic.into(), payload, *tag, self.env.now())
    }

    /// A device with its own connection sends each reading separately. A gateway sends all that it has collected.
    fn next_payload(&self) -> Option<(String, Bytes, Content)> {
        let mut waiting = self.queue.waiting.lock();
        let (machine, first, members) = match waiting.pop_front()? {
            Item::Malformed { topic, payload } => return Some((topic, payload.into(), Content::new())),
            Item::Reading { device, machine, seq, members } => (machine, (device, seq), members),
        };
        let names = &self.queue.profile.get()?.names;
        if self.spec.connections == 0 {
            return Some((
                format!("devices/{}/telemetry", names[machine]),
                format!("{{{members}}}").into(),
                vec![first],
            ));
        }
        let (mut objects, mut content) = (vec![object(&names[machine], &members)], vec![first]);
        while content.len() < READINGS_MAX
            && let Some(Item::Reading { device, machine, seq, members }) = pop_if(&mut waiting, Item::is_reading)
        {
            objects.push(object(&names[machine], &members));
            content.push((device, seq));
        }
        Some(("telemetry".to_owned(), format!("[{}]", objects.join(",")).into(), content))
    }

    async fn run_http(self) {
        let mut rng = self.env.rng(&format!("line/{}/{}", self.spec.name, self.number));
        let url = format!("http://{}:{}", self.addresses[0].host, self.addresses[0].http);
        let Ok(client) = HttpClient::new(self.env.clone(), &url, Some(&self.addresses[0].token)) else { return };
        loop {
            self.queue.more.notified().await;
            if self.spec.gather.0 > 0 {
                self.env.sleep(self.spec.gather).await;
            }
            while let Some((body, content)) = self.next_body() {
                self.post(&client, body, &content, &mut rng).await;
            }
        }
    }

    /// Posts until the node accepts the body.
    async fn post(&self, client: &HttpClient, body: Bytes, content: &Content, rng: &mut StdRng) {
        let mut failures = 0;
        loop {
            let posted = tokio::select! {
                biased;
                posted = client.post_bytes("/v1/telemetry", "application/x-ndjson", body.clone()) => Some(posted),
                () = self.queue.storm.notified() => None,
            };
            let note_taken = || self.note_taken(content, &self.addresses[0].host, Input::Events(body.clone()));
            match posted {
                // The node has stored rejected or malformed input as dead letters, so it counts as delivered.
                Some(Ok(_)) => break note_taken(),
                Some(Err(HttpError::Refused { status, .. })) if [400, 422].contains(&status.as_u16()) => {
                    break note_taken();
                }
                Some(Err(HttpError::Refused { .. })) => {
                    self.floor.with_witness(|witness| witness.refusals += 1);
                    self.back_off(&mut failures, rng).await;
                }
                Some(Err(_)) => {
                    self.floor.with_witness(|witness| witness.reconnects += 1);
                    self.back_off(&mut failures, rng).await;
                }
                None => {}
            }
        }
    }

    async fn back_off(&self, failures: &mut u32, rng: &mut StdRng) {
        self.env.sleep(RETRY.pause(*failures, rng.random())).await;
        *failures += 1;
    }

    fn note_taken(&self, content: &Content, node: &str, input: Input) {
        let at = true_time(&self.env);
        self.floor.with_witness(|witness| {
            witness.malformed_acked += u64::from(content.is_empty());
            content.iter().for_each(|(device, seq)| witness.acked(*device, *seq, at));
            witness.oracle.note_taken(at, node, input);
        });
    }

    /// JSON lines. A malformed payload is sent separately.
    fn next_body(&self) -> Option<(Bytes, Content)> {
        let profile = self.queue.profile.get()?;
        let mut waiting = self.queue.waiting.lock();
        let (mut text, mut content) = (String::new(), Content::new());
        while content.len() < READINGS_MAX
            && let Some(item) = pop_if(&mut waiting, |item| item.is_reading() || content.is_empty())
        {
            match item {
                Item::Malformed { payload, .. } => return Some((payload.into(), content)),
                Item::Reading { device, machine, seq, members } => {
                    text.extend([&object(&profile.names[machine], &members), "\n"]);
                    content.push((device, seq));
                }
            }
        }
        (!content.is_empty()).then(|| (text.into(), content))
    }
}

/// A reading that names its device.
fn object(device: &str, members: &str) -> String {
    format!("{{\"device\":{},{members}}}", serde_json::Value::from(device))
}

fn pop_if(waiting: &mut VecDeque<Item>, wanted: impl FnOnce(&Item) -> bool) -> Option<Item> {
    if waiting.front().is_some_and(wanted) { waiting.pop_front() } else { None }
}
