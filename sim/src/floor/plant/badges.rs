//! The badge reader of a plant whose scenario has the fault `forget`, and the operator who forgets it. The reader goes on
//! sending, and at the end each place lists its readings.

use std::collections::BTreeMap;

use millpond_client::node::HttpClient;
use millpond_core::time::Span;
use millpond_env::Env;
use millpond_query::warnings::Warnings;
use serde_json::json;

use super::{AGAIN, vantage};
use crate::{
    floor::{Floor, NodeAddresses, rollout, true_time},
    scenario::{Fault, PlantSpec, Scenario},
    witness::plant::{Badge, BadgeList, Badges, Forgetting, Vantage},
};

const DEVICE: &str = "badge-reader";
const SENDING_TIMEOUT: Span = Span::from_secs(3);
const FORGETTING_TIMEOUT: Span = Span::from_secs(30);

#[derive(Clone)]
struct Reader {
    env: Env,
    floor: Floor,
    site: String,
    nodes: Vec<NodeAddresses>,
}

pub(super) fn start(
    env: &Env,
    floor: &Floor,
    scenario: &Scenario,
    spec: &PlantSpec,
    all: &BTreeMap<String, NodeAddresses>,
) {
    let nodes = Vec::from_iter(scenario.nodes_of(&spec.site).filter_map(|node| all.get(&node.name).cloned()));
    let ahead = scenario.faults.iter().find_map(|scheduled| match &scheduled.fault {
        Fault::Forget { node, ahead } if nodes.iter().any(|own| own.host == *node) => Some(*ahead),
        _ => None,
    });
    let Some(ahead) = ahead else { return };
    let reader = Reader { env: env.clone(), floor: floor.clone(), site: spec.site.clone(), nodes };
    for node in &scenario.nodes {
        if let Some((vantage, to)) = vantage(scenario, node, &spec.site).zip(all.get(&node.name)) {
            env.spawn(reader.clone().list(vantage, to.clone()));
        }
    }
    env.spawn(reader.clone().send(ahead));
    env.spawn(reader.forget());
}

impl Reader {
    fn client(&self, number: usize) -> Option<(String, HttpClient)> {
        let node = &self.nodes[number % self.nodes.len()];
        Some((node.host.clone(), rollout::client(&self.env, node)?))
    }

    fn witness<T>(&self, change: impl FnOnce(&mut Badges) -> T) -> T {
        self.floor.with_witness(|witness| change(witness.plants.badges.entry(self.site.clone()).or_default()))
    }

    /// Sends each reading once, to the nodes in turn. Its value is its index in the witness.
    async fn send(self, ahead: Span) {
        for number in 0.. {
            self.env.sleep(AGAIN).await;
            let Some((node, client)) = self.client(number).filter(|_| !self.floor.is_quiet()) else { return };
            let is_ahead = ahead > Span::ZERO && self.witness(|badges| badges.forgettings.is_empty());
            let time = self.env.wall().saturating_add(if is_ahead { ahead } else { Span::ZERO });
            self.witness(|badges| badges.sent.push(Badge { sent: true_time(&self.env), is_ahead, acked: None }));
            let reading = json!({ "device": DEVICE, "ts": time.as_millis(), "badge": number });
            let response = self.env.timeout(SENDING_TIMEOUT, client.post("/v1/telemetry", &reading)).await;
            if matches!(response, Ok(Ok(response)) if response["accepted"] == 1) {
                self.witness(|badges| badges.sent[number].acked = Some((node, true_time(&self.env))));
            }
        }
    }

    async fn forget(self) {
        let path = format!("/v1/devices/{DEVICE}/events");
        let mut next = None;
        while !self.floor.is_quiet() {
            next = next.or_else(|| self.floor.next_forgetting(&self.nodes));
            if let Some((number, (node, client))) = next.and_then(|number| Some((number, self.client(number)?))) {
                let began = true_time(&self.env);
                self.witness(|badges| badges.forgettings.push(Forgetting { node, began, ended: None, is_done: false }));
                let response = self.env.timeout(FORGETTING_TIMEOUT, client.ask("DELETE", &path, None)).await;
                let is_done = matches!(response, Ok(Ok(_)));
                self.witness(|badges| {
                    if let Some(last) = badges.forgettings.last_mut() {
                        last.ended = response.is_ok().then(|| true_time(&self.env));
                        last.is_done = is_done;
                    }
                });
                next = (!is_done).then_some(number + 1);
            }
            self.env.sleep(AGAIN).await;
        }
    }

    async fn list(self, vantage: Vantage, to: NodeAddresses) {
        let Some(client) = rollout::client(&self.env, &to) else { return };
        self.floor.until_last_look(&self.env).await;
        let site = if vantage == Vantage::Own { String::new() } else { format!("&site={}", self.site) };
        let now_ms = self.env.wall().as_millis();
        let range = format!("start={}&end={}", now_ms - 86_400_000, now_ms + 86_400_000);
        let Ok(response) = client.get(&format!("/v1/query?device_id={DEVICE}&metric=badge&{range}{site}")).await else {
            return;
        };
        let points = response["points"].as_array().into_iter().flatten();
        let numbers = points.filter_map(|point| Some(point[1].as_f64()? as usize)).collect();
        let warns = !Warnings::in_json(&response).is_empty();
        self.witness(|badges| badges.lists.push(BadgeList { node: to.host, numbers, warns }));
    }
}
