//! An operator who reads the format level at any node, and after a while confirms the upgrade there.

use millpond_client::node::HttpClient;
use millpond_core::time::Span;
use millpond_env::Env;
use rand::RngExt;

use super::{Floor, true_time};
use crate::{scenario::OperatorSpec, witness::LevelLook};

const TIMEOUT: Span = Span::from_secs(5);

pub(super) async fn run(env: Env, floor: Floor, spec: OperatorSpec, nodes: Vec<(String, HttpClient)>) {
    let mut rng = env.rng(&format!("upgrader/{}", spec.name));
    while !floor.is_quiet() {
        env.sleep(spec.every.draw(&mut rng)).await;
        let node = nodes[rng.random_range(0..nodes.len())].clone();
        ask(&env, &floor, node, rng.random_bool(0.25), false).await;
    }
    floor.until_last_look(&env).await;
    for node in nodes {
        ask(&env, &floor, node, false, true).await;
    }
}

async fn ask(env: &Env, floor: &Floor, (node, client): (String, HttpClient), confirms: bool, is_last: bool) {
    let request = match confirms {
        true => client.ask("POST", "/v1/site/upgrade/confirm", None),
        false => client.ask("GET", "/v1/site/upgrade", None),
    };
    let response = env.timeout(TIMEOUT, request).await.ok().and_then(Result::ok);
    let level = response.and_then(|response| response["level"].as_u64());
    let look = LevelLook { node, at: true_time(env), confirms, is_last, level };
    floor.with_witness(|witness| witness.levels.push(look));
}
