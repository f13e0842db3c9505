//! A plant of the [company](crate::company) on the floor: its machines, and the people who ask for their figures.

mod asking;
mod badges;
mod polled;
mod sending;

use std::collections::BTreeMap;

use millpond_core::{erased::Erased, time::Span};
use millpond_env::Env;
use millpond_gateway::auth::{Role, UserSettings};
use millpond_node::config::Config;
use serde_json::json;
use toml::toml;

pub(super) use self::polled::URL as POLLED_URL;
use self::{asking::Asker, sending::Sender};
use super::{Floor, NodeAddresses, rollout};
use crate::{
    asking::{Question, Response},
    company::{Machine, Second, Sending, second_of, tag},
    scenario::{NodeSpec, Scenario},
    witness::plant::{Times, Vantage},
    world::clock::epoch,
};

const WINDOW: &str = "energy";
const WINDOW_S: Second = 10;
const AGAIN: Span = Span::from_secs(1);

/// Adds to a node's configuration what the plants need.
///
/// # Panics
/// Never: the company's configuration is valid.
pub fn configure(config: &mut Config, node: &NodeSpec, scenario: &Scenario, seed: u64) {
    for spec in scenario.plants.iter().filter(|_| node.cloud) {
        let tenant = config.cloud.site(&spec.site).tenant;
        let name = user_of(&spec.site);
        let user = UserSettings::with_token(&name, &token_of(&spec.site), Role::Viewer);
        config.auth.users.push(UserSettings { tenant: Some(tenant), ..user });
    }
    let Some(spec) = scenario.plants.iter().find(|spec| node.site.as_ref() == Some(&spec.site)) else { return };
    let plant = spec.plant(seed);
    let source = |machine: Machine| {
        let url = format!("{POLLED_URL}{}/{}", spec.site, machine.name);
        toml! { name = (machine.name) url = url every = (spec.every.to_string()) timeout = "2s" }
    };
    let polled = plant.machines().into_iter().filter(|machine| machine.sending == Sending::Polled);
    let mut table = plant.config();
    table.extend(toml! {
        sources = { http = (Vec::from_iter(polled.map(source))) }

        [[windows]]
        name = WINDOW
        size = (format!("{WINDOW_S}s"))
        bound = "2s"
        idle_after = "5s"
        lateness = "1h"
        metrics = [(tag::ENERGY)]
        aggregates = ["count", "sum", "increase"]
    });
    let added: Config = table.try_into().map(Erased::into_inner).expect("the company's configuration is valid");
    config.ingest.time_zone = added.ingest.time_zone;
    config.plant = added.plant;
    config.mqtt.topics.extend(added.mqtt.topics);
    config.sources.http.extend(added.sources.http);
    config.windows.extend(added.windows);
}

/// A user of the site's tenant in the cloud.
fn user_of(site: &str) -> String {
    format!("of-{site}")
}

fn token_of(site: &str) -> String {
    format!("a rehearsal's token for {site}")
}

pub(super) fn start(env: &Env, floor: &Floor, scenario: &Scenario, all: &BTreeMap<String, NodeAddresses>, seed: u64) {
    if !scenario.plants.is_empty() {
        env.spawn(polled::serve(env.clone(), scenario.plants.clone(), seed));
    }
    // The unfailing node gets the messages of machines from its script.
    for spec in scenario.plants.iter().filter(|_| scenario.script.is_none()) {
        let own = Vec::from_iter(scenario.nodes_of(&spec.site).filter_map(|node| all.get(&node.name).cloned()));
        badges::start(env, floor, scenario, spec, all);
        for (number, machine) in spec.plant(seed).machines().into_iter().enumerate() {
            let times = times(scenario, &machine, if number == 0 { spec.past } else { Span::ZERO });
            for node in &scenario.nodes {
                let Some((vantage, to)) = vantage(scenario, node, &spec.site).zip(all.get(&node.name)) else {
                    continue;
                };
                let asker =
                    Asker { site: spec.site.clone(), machine: machine.name.clone(), times, vantage, to: to.clone() };
                env.spawn(asker.run(env.clone(), floor.clone()));
            }
            if spec.corrects && number == 0 {
                env.spawn(correct(env.clone(), floor.clone(), machine.name.clone(), times, own.clone()));
            }
            if machine.sending != Sending::Polled {
                env.spawn(Sender::new(env, floor, spec, number, machine, times, own.clone()).run());
            }
        }
    }
}

fn times(scenario: &Scenario, machine: &Machine, past: Span) -> Times {
    let start = second_of(epoch());
    let past_end = machine.shift_start(start);
    let past_start = machine.shift_start(start - past.as_millis() / 1000);
    let end = (second_of(epoch().saturating_add(scenario.duration)) / WINDOW_S + 1) * WINDOW_S;
    Times { past_start, past_end, start, end }
}

/// `None`: the node does not get all events of that site.
pub(super) fn vantage(scenario: &Scenario, node: &NodeSpec, of_site: &str) -> Option<Vantage> {
    let site = node.site.as_ref()?;
    if site == of_site {
        return Some(Vantage::Own);
    }
    let first = scenario.nodes_of(of_site).next()?;
    let given = scenario.trusts_of(&first.name).into_iter().find(|trust| trust.site == *site && trust.shares_all())?;
    let fetches = scenario.trusts_of(&node.name).iter().any(|trust| trust.site == of_site && !trust.from.is_empty());
    if given.uplink { Some(Vantage::Cloud) } else { fetches.then_some(Vantage::OtherSite) }
}

async fn correct(env: Env, floor: Floor, machine: String, times: Times, nodes: Vec<NodeAddresses>) {
    let path = format!("/v1/devices/{machine}/corrections");
    let start = 1000 * times.start;
    let end = 1000 * (times.start + WINDOW_S);
    let body = json!({ "id": "oil", "action": "scale", "metric": tag::OIL, "factor": 2, "start": start, "end": end, "reason": "wrong sensor" });
    for node in nodes.iter().cycle() {
        env.sleep(AGAIN).await;
        let Some(client) = rollout::client(&env, node).filter(|_| !floor.is_closed()) else { return };
        if !floor.is_quiet() {
            continue;
        }
        let question = Question::new("POST", &path, Some(body.clone()));
        if let Response::Given(_) = floor.change(&env, &node.host, &client, question, Span::from_secs(5)).await {
            return;
        }
    }
}
