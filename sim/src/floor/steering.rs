//! Sends commands and set points to the devices of a fleet, each through any node of their site's cloud.

use std::sync::Arc;

use bytes::Bytes;
use millpond_core::time::Span;
use millpond_env::Env;
use rand::RngExt;
use serde_json::json;

use super::{Floor, NodeAddresses, Queue, commander, rollout::client, true_time};
use crate::scenario::Range;

const TIMEOUT: Span = Span::from_secs(10);

pub(super) struct Steering {
    pub site: String,
    pub cloud: String,
    pub every: Range,
    /// Any connection of the fleet.
    pub line: Arc<Queue>,
    pub of_cloud: Vec<NodeAddresses>,
    pub of_site: Vec<NodeAddresses>,
}

impl Steering {
    /// Each command is followed by a set point with its number.
    pub async fn run(self, env: Env, floor: Floor, fleet: String) {
        let (mut rng, mut sent, site) = (env.rng(&format!("steering/{fleet}")), Vec::new(), &self.site);
        loop {
            env.sleep(self.every.draw(&mut rng)).await;
            let Some(profile) = self.line.profile.get().filter(|_| !floor.is_quiet()) else { break };
            let device = profile.names[rng.random_range(0..profile.names.len())].to_string();
            let to = &self.of_cloud[rng.random_range(0..self.of_cloud.len())];
            let Some(client) = client(&env, to) else { return };
            let id = commander::note(&floor, device.clone(), &to.host);
            floor.with_witness(|witness| witness.commands[id].cloud = Some(self.cloud.clone()));
            let ask = async |method, path: &str, body: serde_json::Value| {
                let path = format!("/v1/devices/{device}/{path}?site={site}");
                matches!(
                    env.timeout(TIMEOUT, client.ask(method, &path, Some(Bytes::from(body.to_string())))).await,
                    Ok(Ok(_))
                )
            };
            let is_accepted =
                ask("POST", "commands", json!({ "id": id.to_string(), "name": "stop", "deadline_s": 86_400 })).await;
            let is_set = is_accepted && ask("PATCH", "twin/desired", json!({ "last": id, id.to_string(): true })).await;
            floor.with_witness(|witness| {
                let command = &mut witness.commands[id];
                command.is_accepted = is_accepted;
                command.is_set = is_set;
                command.accepted_at = true_time(&env);
            });
            sent.extend(is_accepted.then_some((id, device)));
        }
        floor.until_last_look(&env).await;
        for (node, is_cloud) in
            self.of_cloud.iter().map(|node| (node, true)).chain(self.of_site.iter().map(|node| (node, false)))
        {
            let Some(client) = client(&env, node) else { continue };
            let (floor, sent, site, host) = (floor.clone(), sent.clone(), site.clone(), node.host.clone());
            env.spawn(async move {
                for (id, device) in sent {
                    let path = if is_cloud {
                        format!("/v1/cloud/sites/{site}/instructions/{id}")
                    } else {
                        format!("/v1/devices/{device}/twin")
                    };
                    let answer = client.get(&path).await.unwrap_or_else(|error| error.to_string().into());
                    if floor.is_closed() {
                        return;
                    }
                    floor.with_witness(|witness| witness.commands[id].statuses.insert(host.clone(), answer));
                }
            });
        }
    }
}
