//! A client that lists the panes at every level of a plant with cells, again and again, and the alerts in the end.

use millpond_client::node::HttpClient;
use millpond_core::time::Span;
use millpond_env::Env;
use serde_json::Value;

use super::{Floor, NodeAddresses, rollout, true_time};
use crate::witness::Totals;

/// The length of a round. A response that takes more than half of it does not count.
pub const ROUND: Span = Span::from_secs(5);

pub(super) fn start(env: &Env, floor: &Floor, addresses: &NodeAddresses, is_cloud: bool) {
    let Some(client) = rollout::client(env, addresses) else { return };
    for window in &addresses.config.windows {
        env.spawn(list_panes(env.clone(), floor.clone(), client.clone(), addresses.host.clone(), window.name.clone()));
    }
    if is_cloud {
        env.spawn(list_alerts(env.clone(), floor.clone(), client, addresses.host.clone()));
    }
}

fn items<'a>(body: &'a Value, key: &str) -> impl Iterator<Item = &'a Value> {
    body[key].as_array().into_iter().flatten()
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

async fn list_panes(env: Env, floor: Floor, client: HttpClient, node: String, window: String) {
    let path = format!("/v1/windows/{window}?limit=10000");
    loop {
        env.sleep(Span(ROUND.0 - true_time(&env).0 as i64 % ROUND.0)).await;
        let round = true_time(&env).0 / ROUND.0 as u64;
        let response = env.timeout(Span(ROUND.0 / 2), client.get(&path)).await;
        if floor.is_closed() {
            return;
        }
        let Ok(Ok(body)) = response else { continue };
        let count = |pane: &Value| {
            let metrics = pane["metrics"].as_object().into_iter().flatten();
            let values = metrics.filter_map(|(_, metric)| metric["count"].as_u64()).sum();
            ((text(&pane["key"]), pane["start"].as_i64().unwrap_or_default()), values)
        };
        let counts = items(&body, "panes").map(count).collect();
        let warnings = items(&body, "warnings").map(|warning| text(&warning["message"])).collect();
        let of = (node.clone(), window.clone());
        floor.with_witness(|witness| witness.totals.entry(of).or_default().insert(round, Totals { counts, warnings }));
    }
}

async fn list_alerts(env: Env, floor: Floor, client: HttpClient, node: String) {
    floor.until_last_look(&env).await;
    let Ok(body) = client.get("/v1/alerts?limit=10000").await else { return };
    let state =
        |alert: &Value| (text(&alert["id"]), (text(&alert["state"]), alert["changed"].as_i64().unwrap_or_default()));
    let alerts = items(&body, "alerts").filter(|alert| !alert["site"].is_null()).map(state).collect();
    floor.with_witness(|witness| witness.alerts_of_clouds.insert(node, alerts));
}
