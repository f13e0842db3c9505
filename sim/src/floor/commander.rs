//! Sends commands to the devices of a fleet, each through any of the fleet's nodes.

use std::sync::Arc;

use bytes::Bytes;
use millpond_client::node::HttpClient;
use millpond_core::time::Span;
use millpond_env::Env;
use rand::RngExt;
use serde_json::json;

use super::{Floor, NodeAddresses, Queue};
use crate::{scenario::Range, witness::Command};

/// A request without a response in this time is not repeated.
const TIMEOUT: Span = Span::from_secs(5);

/// `line` is any connection of the fleet.
pub(super) async fn command(
    env: Env,
    floor: Floor,
    (fleet, every): (String, Range),
    line: Arc<Queue>,
    addresses: Vec<NodeAddresses>,
) {
    let mut rng = env.rng(&format!("commander/{fleet}"));
    loop {
        env.sleep(every.draw(&mut rng)).await;
        let Some(profile) = line.profile.get().filter(|_| !floor.is_quiet()) else { return };
        let device = profile.names[rng.random_range(0..profile.names.len())].to_string();
        let NodeAddresses { host, http, token, .. } = &addresses[rng.random_range(0..addresses.len())];
        let Ok(client) = HttpClient::new(env.clone(), &format!("http://{host}:{http}"), Some(token)) else { return };
        let path = format!("/v1/devices/{device}/commands");
        let id = floor.with_witness(|witness| {
            witness.commands.push(Command { device, node: host.clone(), is_accepted: false, has_arrived: false });
            witness.commands.len() - 1
        });
        let body = json!({ "id": id.to_string(), "name": "stop", "deadline_s": 30 * 86_400 }).to_string();
        let response = env.timeout(TIMEOUT, client.ask("POST", &path, Some(Bytes::from(body)))).await;
        floor.with_witness(|witness| witness.commands[id].is_accepted = matches!(response, Ok(Ok(_))));
    }
}
