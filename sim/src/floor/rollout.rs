//! A client that sends definition sets to a cloud, and queries the results of the rollouts at the end.

use bytes::Bytes;
use millpond_client::node::HttpClient;
use millpond_core::time::Span;
use millpond_env::Env;
use serde_json::{Value as Json, json};

use super::{Floor, NodeAddresses};
use crate::scenario::RolloutSpec;

const TIMEOUT: Span = Span::from_secs(20);
/// The pause before a retry, because the cloud may be unreachable.
const AGAIN: Span = Span::from_secs(2);

pub(super) fn client(env: &Env, addresses: &NodeAddresses) -> Option<HttpClient> {
    HttpClient::new(env.clone(), &format!("http://{}:{}", addresses.host, addresses.http), Some(&addresses.token)).ok()
}

/// `number` is that of the rollout in the scenario.
pub(super) async fn roll_out(env: Env, floor: Floor, number: usize, spec: RolloutSpec, addresses: NodeAddresses) {
    let at = spec.at.draw(&mut env.rng(&format!("rollout/{number}")));
    let Some(client) = client(&env, &addresses) else { return };
    env.sleep(at).await;
    let texts: Vec<Json> =
        spec.rules.iter().map(|(name, text)| json!({ "kind": "rules", "name": name, "text": text })).collect();
    let mut wanted = json!({ "texts": texts, "watch": spec.watch.to_string(), "canary": spec.canary });
    if let Some(rate) = spec.max_alert_rate {
        wanted["max_alert_rate"] = rate.into();
    }
    let body = Bytes::from(wanted.to_string());
    while !floor.is_quiet() {
        let asked = client.ask("PUT", "/v1/cloud/heads", Some(body.clone()));
        let given = match env.timeout(TIMEOUT, asked).await {
            Ok(Ok(answer)) => answer["rollout"].as_u64().ok_or_else(|| answer.to_string()),
            Ok(Err(error)) => Err(error.to_string()),
            Err(_) => Err("no answer".to_owned()),
        };
        let is_given = given.is_ok();
        floor.with_witness(|witness| witness.rollouts.insert(number, given));
        if is_given {
            return;
        }
        env.sleep(AGAIN).await;
    }
}

/// Queries a node once, shortly before the end: a cloud node for its rollouts, any other for its rules.
pub(super) async fn look(env: Env, floor: Floor, (node, addresses): (String, NodeAddresses), is_cloud: bool) {
    let Some(client) = client(&env, &addresses) else { return };
    floor.until_last_look(&env).await;
    let path = if is_cloud { "/v1/cloud/rollouts" } else { "/v1/site/texts/rules" };
    let answer = match env.timeout(TIMEOUT, client.get(path)).await {
        Ok(Ok(body)) => body,
        Ok(Err(error)) => error.to_string().into(),
        Err(_) => "no answer".into(),
    };
    if !floor.is_closed() {
        floor.with_witness(|witness| witness.asked_in_the_end.insert(node, answer));
    }
}
