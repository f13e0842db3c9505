//! Sends commands to the devices of a fleet, each through any of the fleet's nodes.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use millpond_core::time::Span;
use millpond_env::Env;
use rand::RngExt;
use serde_json::json;

use super::{Floor, NodeAddresses, Queue, rollout::client, true_time};
use crate::{
    scenario::{FleetSpec, Range},
    witness::{Command, Sent},
};

/// A request without a response in this time is given up.
const TIMEOUT: Span = Span::from_secs(5);
/// The fraction of requests that repeat an earlier one, if the devices answer.
const REPEATED: f64 = 0.25;

/// `line` is any connection of the fleet.
pub(super) async fn command(
    env: Env,
    floor: Floor,
    (fleet, every): (FleetSpec, Range),
    line: Arc<Queue>,
    addresses: Vec<NodeAddresses>,
) {
    let mut rng = env.rng(&format!("commander/{}", fleet.name));
    let mut sent: Vec<usize> = Vec::new();
    loop {
        env.sleep(every.draw(&mut rng)).await;
        let Some(profile) = line.profile.get().filter(|_| !floor.is_quiet()) else { return };
        let device = profile.names[rng.random_range(0..profile.names.len())].to_string();
        let to = &addresses[rng.random_range(0..addresses.len())];
        let Some(client) = client(&env, to) else { return };
        let id = if fleet.answers && !sent.is_empty() && rng.random_bool(REPEATED) {
            sent[rng.random_range(0..sent.len())]
        } else {
            let id = note(&floor, device, &to.host);
            sent.push(id);
            id
        };
        let path = floor.with_witness(|witness| format!("/v1/devices/{}/commands", witness.commands[id].device));
        let body = json!({ "id": id.to_string(), "name": "stop", "deadline_s": 30 * 86_400 }).to_string();
        let response = env.timeout(TIMEOUT, client.ask("POST", &path, Some(Bytes::from(body)))).await;
        if matches!(response, Ok(Ok(_))) {
            floor.with_witness(|witness| {
                let command = &mut witness.commands[id];
                if !command.is_accepted {
                    command.is_accepted = true;
                    command.accepted_at = true_time(&env);
                    command.node.clone_from(&to.host);
                }
            });
        }
    }
}

/// Records a new command, and returns its id.
pub(super) fn note(floor: &Floor, device: String, node: &str) -> usize {
    floor.with_witness(|witness| {
        witness.commands.push(Command {
            device,
            node: node.to_owned(),
            is_accepted: false,
            accepted_at: Sent::NEVER,
            cloud: None,
            is_set: false,
            arrivals: Vec::new(),
            is_overtaken: false,
            answered: Sent::NEVER,
            statuses: BTreeMap::new(),
        });
        witness.commands.len() - 1
    })
}

/// Queries a node once, shortly before the end, for the status of each command that the fleet has answered.
pub(super) async fn look(env: Env, floor: Floor, fleet: String, addresses: NodeAddresses) {
    let Some(client) = client(&env, &addresses) else { return };
    let at = floor.until_last_look(&env).await;
    let paths: Vec<(usize, String)> = floor.with_witness(|witness| {
        let is_own = |name| witness.by_name.get(name).is_some_and(|at| witness.devices[*at as usize].fleet == fleet);
        let answered = witness
            .commands
            .iter()
            .enumerate()
            .filter(|(_, of)| of.answered < at && of.cloud.is_none() && is_own(&of.device));
        answered.map(|(id, command)| (id, format!("/v1/devices/{}/commands/{id}", command.device))).collect()
    });
    for (id, path) in paths {
        let status = match env.timeout(TIMEOUT, client.get(&path)).await {
            Ok(Ok(body)) => body,
            Ok(Err(error)) => error.to_string().into(),
            Err(_) => "no answer".into(),
        };
        if floor.is_closed() {
            return;
        }
        floor.with_witness(|witness| witness.commands[id].statuses.insert(addresses.host.clone(), status));
    }
}
