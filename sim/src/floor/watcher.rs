//! An operator who acknowledges, shelves and resolves alerts at any node. At the end it lists them at each one.

use millpond_client::node::HttpClient;
use millpond_core::time::Span;
use millpond_env::Env;
use rand::RngExt;
use serde_json::{Value, json};

use super::{Floor, true_time};
use crate::{
    asking::{Question, Response},
    scenario::OperatorSpec,
    witness::{Handled, Handling},
};

/// It touches only the rules whose names begin with this.
pub const HANDLED: &str = "handled-";
/// The rule whose condition holds for every reading.
pub const ALWAYS: &str = "handled-always";

/// The longest time that a node permits.
pub const SHELVED_FOR: Span = Span::from_secs(30 * 86_400);

const TIMEOUT: Span = Span::from_secs(3);
const HANDLINGS: [Handling; 8] = [
    Handling::Acknowledge,
    Handling::Acknowledge,
    Handling::Acknowledge,
    Handling::Shelve,
    Handling::ShelveBriefly,
    Handling::Unshelve,
    Handling::Resolve,
    Handling::Resolve,
];

pub(super) async fn run(env: Env, floor: Floor, spec: OperatorSpec, nodes: Vec<(String, HttpClient)>) {
    let mut rng = env.rng(&format!("watcher/{}", spec.name));
    loop {
        env.sleep(spec.every.draw(&mut rng)).await;
        if floor.is_quiet() || nodes.is_empty() {
            break;
        }
        let (node, client) = &nodes[rng.random_range(0..nodes.len())];
        let mut alerts = list(&env, client).await.unwrap_or_default();
        alerts.retain(|alert| !matches!(alert["status"].as_str(), Some("ended" | "pending")));
        if alerts.is_empty() {
            continue;
        }
        let alert = &alerts[rng.random_range(0..alerts.len())];
        let handling = HANDLINGS[rng.random_range(0..HANDLINGS.len())];
        let text = |key: &str| alert[key].as_str().unwrap_or_default().to_owned();
        let id = text("id");
        let (action, body) = request(handling);
        let question = Question::new("POST", &format!("/v1/alerts/{id}/{action}"), Some(body));
        let is_done = matches!(floor.change(&env, node, client, question, TIMEOUT).await, Response::Given(_));
        let at = true_time(&env);
        let handled =
            Handled { handling, id, rule: text("rule"), device: text("key"), node: node.clone(), at, is_done };
        floor.with_witness(|witness| witness.handled.push(handled));
    }
    for (node, client) in nodes {
        env.spawn(look(env.clone(), floor.clone(), node, client));
    }
}

fn request(handling: Handling) -> (&'static str, Value) {
    match handling {
        Handling::Acknowledge => ("acknowledge", json!({})),
        Handling::Shelve => ("shelve", json!({ "for": SHELVED_FOR, "reason": "new sensor" })),
        Handling::ShelveBriefly => ("shelve", json!({ "for": "5s", "reason": "cleaning" })),
        Handling::Unshelve => ("unshelve", json!({})),
        Handling::Resolve => ("resolve", json!({})),
    }
}

/// `None` when the node does not respond.
async fn list(env: &Env, client: &HttpClient) -> Option<Vec<Value>> {
    let path = format!("/v1/alerts?search={HANDLED}&limit=10000");
    let response = env.timeout(TIMEOUT, client.get(&path)).await.ok()?.ok()?;
    response["alerts"].as_array().cloned()
}

async fn look(env: Env, floor: Floor, node: String, client: HttpClient) {
    floor.until_last_look(&env).await;
    if let Some(alerts) = list(&env, &client).await.filter(|_| !floor.is_closed()) {
        floor.with_witness(|witness| witness.alert_looks.insert(node, alerts));
    }
}
