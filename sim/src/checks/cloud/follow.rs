//! A site ends up with what its cloud shows for it, and the cloud forgets nothing that is in force.

use millpond_mesh::twins::delta;
use serde_json::json;

use crate::{
    checks::tally::{Findings, Tally},
    evidence::Evidence,
    promise::Promise,
    witness::{Office, OfficeLook},
};

pub fn check(office: &Office, evidence: &Evidence) -> Findings {
    let mut said = Findings::new(Promise::SitesFollow, &office.site);
    let of_cloud = looks(&office.cloud_nodes, office, evidence, &mut said);
    let of_site = looks(&office.site_nodes, office, evidence, &mut said);
    let [mut differing, mut forgotten, mut lacking] = <[Tally; 3]>::default();
    for (cloud, shown) in &of_cloud {
        if let Some((first, _)) = of_cloud.first().filter(|(_, first)| first != shown) {
            differing.add(|| format!("{first} and {cloud}"));
        }
        for (device, key) in office.lasting.iter().filter(|(device, key)| shown.desired[device][key] != true) {
            forgotten.add(|| format!("{key} of {device} at {cloud}"));
        }
        if let Some(head) = office.last_head.as_ref().filter(|head| !shown.heads.contains(*head)) {
            forgotten.add(|| format!("the rollout of {head} at {cloud}"));
        }
        for (node, has) in &of_site {
            said.compared(1);
            for (device, desired) in &shown.desired {
                if delta(desired, &has.desired[device]) != json!({}) {
                    lacking.add(|| {
                        format!("{node} has {} for {device}, and {cloud} shows {desired}", has.desired[device])
                    });
                }
            }
            for (device, entry) in &shown.registry {
                if !entry.is_null() && *entry != has.registry[device] {
                    lacking
                        .add(|| format!("{node} has {} for {device}, and {cloud} shows {entry}", has.registry[device]));
                }
            }
            if has.rules != shown.rules {
                lacking.add(|| format!("{node} has the rules {:?}, and {cloud} shows {:?}", has.rules, shown.rules));
            }
        }
    }
    said.tell(&differing, "nodes of the cloud show different things for the site");
    said.tell(&forgotten, "things that the cloud has accepted are forgotten");
    said.tell(&lacking, "things that the cloud shows are not at the site");
    said
}

/// Those of the nodes that remain.
fn looks<'a>(
    nodes: &'a [String],
    office: &'a Office,
    evidence: &Evidence,
    said: &mut Findings,
) -> Vec<(&'a str, &'a OfficeLook)> {
    let mut all = Vec::new();
    for node in nodes.iter().filter(|node| evidence.node(node).is_some()) {
        match office.looks.get(node) {
            Some(Ok(look)) => all.push((node.as_str(), look)),
            Some(Err(why)) => said.say(format!("a node did not say what it has: {node}: {why}")),
            None => said.say(format!("a node did not say what it has: {node}")),
        }
    }
    all
}
