//! An operator who gives reasons, chooses products, enters scrap and edits the cycle of a press at any node. At the end it
//! reads the shifts at each node of the site and of its cloud.

use millpond_client::node::HttpClient;
use millpond_core::time::{Span, Timestamp};
use millpond_env::{Env, StdRng};
use rand::RngExt;
use serde_json::{Value, json};

use super::{Floor, operator::Clients};
use crate::{asking::Question, scenario::OperatorSpec, witness::ShiftLook, world::clock::epoch};

const TIMEOUT: Span = Span::from_secs(5);
/// The clock of its press is so far behind, so that all events are late and their shifts are over.
pub const BEHIND: Span = Span::from_secs(420);
const REACH_MS: i64 = 30_000;

/// The entry of a press.
pub fn press(cycle_ms: u32) -> Value {
    let cycles = json!({ "cup": "500ms", "lid": "2s" });
    json!({ "state": "state", "pieces": "strokes", "cycle": format!("{cycle_ms}ms"), "cycles": cycles })
}

pub(super) fn start(env: &Env, floor: &Floor, machine: &str, spec: &OperatorSpec, clients: Clients) {
    env.spawn(run(env.clone(), floor.clone(), machine.to_owned(), spec.clone(), clients));
}

async fn run(env: Env, floor: Floor, machine: String, spec: OperatorSpec, Clients { nodes, clouds }: Clients) {
    let mut rng = env.rng(&format!("foreman/{}", spec.name));
    loop {
        env.sleep(spec.every.draw(&mut rng)).await;
        if floor.is_quiet() || nodes.is_empty() {
            break;
        }
        let (node, client) = &nodes[rng.random_range(0..nodes.len())];
        let (method, path, body) = change(&mut rng, &machine, env.wall().saturating_sub(BEHIND));
        // The checks of shifts compare what the nodes have, so the response does not matter to them.
        floor.change(&env, node, client, Question::new(method, &path, Some(body)), TIMEOUT).await;
    }
    for (all, site) in [(nodes, ""), (clouds, "&site=*")] {
        for (node, client) in all {
            env.spawn(look(env.clone(), floor.clone(), spec.name.clone(), node, client, site));
        }
    }
}

fn change(rng: &mut StdRng, machine: &str, now: Timestamp) -> (&'static str, String, Value) {
    let at = now.as_millis() - rng.random_range(0..REACH_MS);
    let entry = |subject: &str, body: Value| ("POST", format!("/v1/devices/{machine}/{subject}"), body);
    match rng.random_range(0..4) {
        0 => entry("stops", json!({ "start": at, "end": at + 3000, "reason": "tool", "part": rng.random_bool(0.5) })),
        1 => entry("product", json!({ "at": at, "product": if rng.random_bool(0.5) { "cup" } else { "lid" } })),
        2 => entry("scrap", json!({ "at": at, "pieces": 1 })),
        _ => {
            let mut body = press(rng.random_range(500..2000));
            if rng.random_bool(0.5) {
                body["from"] = json!(Timestamp::from_millis(at).to_string());
            }
            ("PUT", format!("/v1/site/config/machines/{machine}"), body)
        }
    }
}

async fn look(env: Env, floor: Floor, operator: String, node: String, client: HttpClient, site: &'static str) {
    floor.until_last_look(&env).await;
    let range = format!("start={}&end={}", epoch().saturating_sub(Span(2 * BEHIND.0)).as_millis(), epoch().as_millis());
    let report = client.get(&format!("/v1/plant/report?{range}{site}")).await.map_err(|error| error.to_string());
    let mut computed = Vec::new();
    let periods = report.as_ref().ok().and_then(|report| report["periods"].as_array()).filter(|_| site.is_empty());
    for period in periods.cloned().unwrap_or_default() {
        let start = Timestamp::from_millis(period["start"].as_i64().unwrap_or_default()).saturating_add(Span(1));
        computed.push(client.get(&format!("/v1/plant/report?start={start}&end={}", period["end"])).await.ok());
    }
    if !floor.is_closed() {
        floor.with_witness(|witness| witness.shift_looks.push(ShiftLook { operator, node, report, computed }));
    }
}
