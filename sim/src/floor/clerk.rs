//! The clients that make the requests of a scenario, ask its questions at the end, and feed the unfailing node.

use std::collections::BTreeMap;

use bytes::Bytes;
use millpond_client::{
    mqtt::{Connection, Options},
    node::HttpClient,
};
use millpond_core::time::Span;
use millpond_env::Env;

use super::{Floor, NodeAddresses, plant::vantage, rollout::client, true_time};
use crate::{
    asking::{Kept, Placeholders, Question, Response},
    company::tag,
    oracle::{
        Answer, Effect, Input, Place, Script, Taken,
        questions::{self, Asked},
    },
    scenario::{RequestSpec, Scenario},
    witness::plant::Times,
    world::clock::epoch,
};

/// A node gets a request only if it has just answered within this time, so few requests have an unknown outcome.
const READY_WITHIN: Span = Span::from_secs(1);
/// Some answers depend on the present, so each place gets a question at the same moment.
const QUESTION_EVERY_NS: u64 = 40_000_000;
/// Sources are polled until the end, and a reading has reached all places within this time.
const DELIVERED_WITHIN: Span = Span::from_secs(20);
const AGAIN: Span = Span::from_millis(100);

/// The placeholders for times: in epoch milliseconds, and with `_s` in seconds, as Prometheus has them.
fn times(env: &Env, duration: Span) -> Placeholders {
    let mut all = Placeholders::new();
    let times = [
        ("past", epoch().saturating_sub(Span::from_secs(Times::ASKED_BEFORE))),
        ("start", epoch()),
        ("end", epoch().saturating_add(duration)),
        ("healed", env.wall().saturating_sub(DELIVERED_WITHIN)),
        ("now", env.wall()),
    ];
    for (name, time) in times {
        all.insert(name.to_owned(), time.as_millis().to_string());
        all.insert(format!("{name}_s"), (time.as_millis() / 1000).to_string());
    }
    all
}

pub(super) fn start(env: &Env, floor: &Floor, scenario: &Scenario, all: &BTreeMap<String, NodeAddresses>, seed: u64) {
    let clerk = Clerk { env: env.clone(), floor: floor.clone(), duration: scenario.duration };
    let of = |names: &[String]| Vec::from_iter(scenario.asked(names).into_iter().map(|name| all[name].clone()));
    if !scenario.requests.is_empty() {
        let mut requests = Vec::from_iter(scenario.requests.iter().map(|spec| (spec.clone(), of(&spec.nodes))));
        requests.sort_by_key(|(spec, _)| spec.at);
        env.spawn(clerk.clone().request(requests));
    }
    for (number, spec) in scenario.assertions.iter().enumerate() {
        of(&spec.nodes).into_iter().for_each(|to| env.spawn(clerk.clone().assert(number, spec.question(), to)));
    }
    if let Some(script) = &scenario.script {
        all.values().for_each(|to| env.spawn(clerk.clone().play(Script::clone(script), to.clone())));
    }
    for first in scenario.first_nodes().filter(|_| scenario.has_oracle()) {
        let site = first.site.clone().unwrap_or_default();
        let mates = Vec::from_iter(scenario.mates(first).map(|node| node.name.clone()));
        for node in &scenario.nodes {
            let place = if mates.contains(&node.name) { Some(Place::Own) } else { vantage(scenario, node, &site) };
            let Some(place) = place else { continue };
            let about = About {
                site: site.clone(),
                first: all[&first.name].clone(),
                nodes: mates.clone(),
                machines: machines_of(scenario, &site, seed),
                has_cloud_alone: scenario.delivering_to(node).all(|(_, delivering)| delivering == site),
            };
            env.spawn(clerk.clone().ask_about(about, place, all[&node.name].clone()));
        }
    }
}

impl Floor {
    /// Makes a request that changes something at a node, and notes its outcome for the oracle.
    pub(super) async fn change(
        &self,
        env: &Env,
        node: &str,
        client: &HttpClient,
        question: Question,
        timeout: Span,
    ) -> Response {
        let response = env.timeout(timeout, question.ask(client)).await;
        let response = response.unwrap_or_else(|_| Response::None(format!("no response within {timeout}")));
        let input = Input::Change(question.clone());
        self.with_witness(|witness| witness.oracle.note_request(true_time(env), node, &question, &response, input));
        response
    }
}

#[derive(Clone)]
struct Clerk {
    env: Env,
    floor: Floor,
    duration: Span,
}

/// A site that the oracle asks about.
struct About {
    site: String,
    first: NodeAddresses,
    nodes: Vec<String>,
    /// The machines of its plant, each with a metric that is a number.
    machines: Vec<(String, String)>,
    /// No other site delivers to the node that is asked, so a question need not name the site.
    has_cloud_alone: bool,
}

fn machines_of(scenario: &Scenario, site: &str, seed: u64) -> Vec<(String, String)> {
    let plants = scenario.plants.iter().filter(|plant| plant.site == site);
    let machines = plants.flat_map(|plant| plant.plant(seed).machines());
    machines.map(|machine| (machine.name, tag::ENERGY.to_owned())).collect()
}

impl Clerk {
    async fn until(&self, at_ns: u64) {
        self.env.sleep(Span(at_ns.saturating_sub(true_time(&self.env).0) as i64)).await;
    }

    /// One after the other, so that a later one can rely on an earlier one.
    async fn request(self, requests: Vec<(RequestSpec, Vec<NodeAddresses>)>) {
        let mut kept = Kept::default();
        for (spec, nodes) in requests {
            self.until(spec.at.0.max(0) as u64).await;
            for to in nodes.iter().cycle() {
                if self.floor.is_closed() || self.try_request(&spec, to, &mut kept).await {
                    break;
                }
                self.env.sleep(READY_WITHIN).await;
            }
        }
    }

    /// Returns whether the request has been made.
    async fn try_request(&self, spec: &RequestSpec, to: &NodeAddresses, kept: &mut Kept) -> bool {
        let Some(client) = client(&self.env, to) else { return true };
        if !matches!(self.env.timeout(READY_WITHIN, client.get("/readyz")).await, Ok(Ok(_))) {
            return false;
        }
        let question = spec.question().filled(&times(&self.env, self.duration));
        let client = client.with_idempotency_key(spec.key.clone());
        let response = kept.ask(&client, &question, spec.keep.as_ref()).await;
        // A node that forgets the key then differs from the oracle, which gets the request once.
        if spec.key.is_some() && matches!(response, Response::Given(_)) {
            question.ask(&client).await;
        }
        let at = true_time(&self.env);
        self.floor.with_witness(|witness| {
            if Effect::of(&response) == Effect::Refused {
                witness.refused_requests.push(format!("{} at {}: {response}", question.send, to.host));
            }
            let input = Input::Request(question.clone(), spec.keep.clone());
            witness.oracle.note_request(at, &to.host, &question, &response, input);
        });
        true
    }

    async fn assert(self, number: usize, question: Question, to: NodeAddresses) {
        let Some(client) = client(&self.env, &to) else { return };
        self.floor.until_last_look(&self.env).await;
        let response = question.filled(&times(&self.env, self.duration)).ask(&client).await;
        self.floor.with_witness(|witness| witness.asserted.insert((number, to.host), response));
    }

    async fn ask_about(self, about: About, place: Place, to: NodeAddresses) {
        self.floor.until_last_look(&self.env).await;
        let mut devices = self.floor.with_witness(|witness| {
            let of_site = witness.devices.iter().filter(|device| about.nodes.contains(&device.node));
            Vec::from_iter(of_site.filter_map(|device| Some((device.name.clone(), device.metric.clone()?))))
        });
        devices.extend(about.machines.clone());
        if devices.is_empty() {
            return;
        }
        let questions = questions::about(&about.first.config, &devices, &times(&self.env, self.duration));
        self.ask(questions, &about, place, &to).await;
    }

    async fn ask(&self, questions: Vec<Asked>, about: &About, place: Place, to: &NodeAddresses) {
        let Some(client) = client(&self.env, to) else { return };
        let begun = true_time(&self.env);
        for (number, asked) in (0..).zip(questions) {
            self.until(begun.0 + number * QUESTION_EVERY_NS).await;
            let mut question = asked.question.clone();
            let needs_no_site = place == Place::Cloud && asked.entry.in_cloud && about.has_cloud_alone;
            if place != Place::Own && !needs_no_site {
                let Some(more) = &asked.entry.elsewhere else { continue };
                let joint = if question.send.contains('?') { '&' } else { '?' };
                question.send = format!("{}{joint}{}", question.send, more.replace("{site}", &about.site));
            }
            let response = question.ask(&client).await;
            if self.floor.is_closed() {
                return;
            }
            let answer = Answer { node: to.host.clone(), about: about.first.host.clone(), place, asked, response };
            self.floor.with_witness(|witness| witness.oracle.answers.push(answer));
        }
    }

    /// Gives the unfailing node each input when the site has acknowledged it, or after the one before it.
    async fn play(self, Script { taken, questions }: Script, to: NodeAddresses) {
        let Some(client) = client(&self.env, &to) else { return };
        let mut connection = self.connect(&to).await;
        let mut kept = Kept::default();
        for Taken { at, input, .. } in taken {
            self.until(at.0).await;
            match input {
                Input::Message { topic, payload } => self.publish(&mut connection, &to, &topic, &payload).await,
                Input::Events(body) => drop(client.post_bytes("/v1/telemetry", "application/x-ndjson", body).await),
                Input::Request(question, keep) => drop(kept.ask(&client, &question, keep.as_ref()).await),
                Input::Change(question) => {
                    if Effect::of(&question.ask(&client).await) != Effect::Taken {
                        self.floor.with_witness(|witness| witness.oracle.note_uncertain(&to.host, &question));
                    }
                }
            }
        }
        self.floor.until_last_look(&self.env).await;
        let about = About {
            site: String::new(),
            first: to.clone(),
            nodes: Vec::new(),
            machines: Vec::new(),
            has_cloud_alone: true,
        };
        self.ask(questions, &about, Place::Own, &to).await;
    }

    async fn connect(&self, to: &NodeAddresses) -> Connection {
        let options = Options {
            host: to.host.clone(),
            port: to.mqtt,
            client_id: "oracle".to_owned(),
            user: Some(crate::site::USER.to_owned()),
            password: Some(to.token.clone()),
            in_flight: u16::MAX,
            ..Default::default()
        };
        loop {
            match Connection::open(&self.env, options.clone()).await {
                Ok(connection) => return connection,
                Err(_) => self.env.sleep(AGAIN).await,
            }
        }
    }

    /// A request may have ended the connection.
    async fn publish(&self, connection: &mut Connection, to: &NodeAddresses, topic: &str, payload: &Bytes) {
        loop {
            connection.session().publish(&topic.into(), payload.clone(), 0, self.env.now());
            while connection.pump().await.is_ok() {
                if connection.session().acks().next().is_some() {
                    return;
                }
            }
            *connection = self.connect(to).await;
        }
    }
}
