//! An operator: makes one change after another, each to a unique value, and records the responses.

use millpond_client::node::HttpClient;
use millpond_core::time::Span;
use millpond_env::{Env, StdRng};
use rand::RngExt;
use serde_json::json;

use super::{Floor, NodeAddresses, rollout, true_time};
use crate::{
    asking::{Question, Response},
    scenario::{OperatorSpec, What},
    witness::{Change, Sent},
};

/// After this timeout, the operator continues with the next change.
const TIMEOUT: Span = Span::from_secs(5);
/// The pause between two attempts to remove a node.
const AGAIN: Span = Span::from_secs(2);

pub(super) async fn operate(env: Env, floor: Floor, spec: OperatorSpec, addresses: Vec<NodeAddresses>) {
    let mut rng = env.rng(&format!("operator/{}", spec.name));
    let client = |addresses: &NodeAddresses| {
        HttpClient::new(env.clone(), &format!("http://{}:{}", addresses.host, addresses.http), Some(&addresses.token))
            .ok()
    };
    let clients: Vec<_> =
        addresses.iter().filter_map(|addresses| Some((addresses.host.clone(), client(addresses)?))).collect();
    while !clients.is_empty() && !spec.changes.is_empty() {
        env.sleep(spec.every.draw(&mut rng)).await;
        if floor.is_quiet() {
            break;
        }
        let (node, client) = &clients[rng.random_range(0..clients.len())];
        let change = draw(&spec, node, &env, &mut rng);
        let (what, name, key) = (change.what, change.name.clone(), change.key.clone());
        let value = floor.with_witness(|witness| witness.asked(change));
        let (method, path, body) = question(what, &name, &key, value);
        let question = Question::new(method, &path, Some(body.into()));
        if let Response::Given(_) = floor.change(&env, node, client, question, TIMEOUT).await {
            floor.with_witness(|witness| witness.changes[value].acked = true_time(&env));
        }
    }
    for what in spec.changes.iter().filter(|what| matches!(what, What::Users | What::Places)) {
        for (node, client) in &clients {
            env.spawn(look(env.clone(), floor.clone(), *what, node.clone(), client.clone()));
        }
    }
}

/// By name: the nodes of an operator, and those of the clouds that get their events.
pub(super) struct Clients {
    pub nodes: Vec<(String, HttpClient)>,
    pub clouds: Vec<(String, HttpClient)>,
}

impl Clients {
    pub fn of(
        env: &Env,
        scenario: &crate::scenario::Scenario,
        spec: &OperatorSpec,
        addresses: &std::collections::BTreeMap<String, NodeAddresses>,
    ) -> Clients {
        let client = |node: &String| Some((node.clone(), super::rollout::client(env, addresses.get(node)?)?));
        let clouds = scenario.nodes.iter().filter(|node| node.cloud);
        let clouds = clouds.filter(|cloud| scenario.delivering_to(cloud).any(|(node, _)| node == spec.nodes[0]));
        Clients {
            nodes: spec.nodes.iter().filter_map(client).collect(),
            clouds: clouds.filter_map(|node| client(&node.name)).collect(),
        }
    }
}

/// Asks a node for its users or places, shortly before the end.
async fn look(env: Env, floor: Floor, what: What, node: String, client: HttpClient) {
    floor.until_last_look(&env).await;
    let Ok(Ok(body)) = env.timeout(TIMEOUT, client.get(&format!("/v1/site/config/{}", what.name()))).await else {
        return;
    };
    for entry in body["entries"].as_array().into_iter().flatten() {
        let text = entry["value"]["label"].as_str().or(entry["value"]["subscribe"][0].as_str());
        if let Some((name, value)) = entry["name"].as_str().zip(text.and_then(|text| text.parse().ok())) {
            floor.with_witness(|witness| witness.entries.insert((node.clone(), what, name.to_owned()), value));
        } else if let Some(name) = entry["name"].as_str().filter(|_| what == What::Users) {
            floor.with_witness(|witness| witness.merged_users.insert((node.clone(), name.to_owned())));
        }
    }
}

/// Asks the peers in turn to remove a node, until one does.
pub(super) async fn remove(env: Env, floor: Floor, node: String, after: Span, peers: Vec<NodeAddresses>) {
    env.sleep(after).await;
    for peer in peers.iter().cycle() {
        let Some(client) = rollout::client(&env, peer).filter(|_| !floor.is_closed()) else { return };
        let response = env.timeout(TIMEOUT, client.ask("DELETE", &format!("/v1/site/members/{node}"), None)).await;
        let is_removed = match response {
            Ok(Ok(_)) => true,
            // An attempt that failed may have taken effect later.
            Ok(Err(error)) => error.to_string().contains("is removed already"),
            Err(_) => false,
        };
        if is_removed {
            floor.with_witness(|witness| witness.removed.insert(node, true_time(&env)));
            return;
        }
        env.sleep(AGAIN).await;
    }
}

fn draw(spec: &OperatorSpec, node: &str, env: &Env, rng: &mut StdRng) -> Change {
    let what = spec.changes[rng.random_range(0..spec.changes.len())];
    let (device, key) = (rng.random_range(1..=spec.devices), rng.random_range(1..=spec.keys));
    let key = if matches!(what, What::Desired | What::Reported) { format!("key-{key}") } else { String::new() };
    let name = format!("{}-{device}", spec.name);
    Change { what, name, key, node: node.to_owned(), asked: true_time(env), acked: Sent::NEVER }
}

/// The request for a change: method, path and body.
fn question(what: What, name: &str, key: &str, value: usize) -> (&'static str, String, String) {
    match what {
        What::Desired => ("PATCH", format!("/v1/devices/{name}/twin/desired"), json!({ key: value }).to_string()),
        What::Reported => ("PATCH", format!("/v1/devices/{name}/twin/reported"), json!({ key: value }).to_string()),
        What::Registry => ("PUT", format!("/v1/devices/{name}"), json!({ "place": value }).to_string()),
        What::Rules => ("PUT", format!("/v1/site/texts/rules/{name}"), rule(value)),
        What::Users => {
            let token_hash = blake3::hash(name.as_bytes()).to_hex();
            let user = json!({ "role": "viewer", "token_hash": token_hash.as_str(), "subscribe": [value.to_string()] });
            ("PUT", format!("/v1/site/config/users/{name}"), user.to_string())
        }
        What::Places => {
            ("PUT", format!("/v1/site/config/places/{name}"), json!({ "label": value.to_string() }).to_string())
        }
    }
}

/// A rule that no simulated device triggers.
pub fn rule(value: usize) -> String {
    format!("when = {{ type = \"threshold\", metric = \"nobody_measures_this\", op = \">\", value = {value}.0 }}")
}

/// The value in such a rule.
pub fn read_rule(text: &str) -> Option<usize> {
    text.split_once("value = ")?.1.split_once('.')?.0.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_says_its_value() {
        for value in [0, 7, 12_345] {
            assert_eq!(read_rule(&rule(value)), Some(value));
        }
        assert_eq!(read_rule("when = 1"), None);
    }
}
