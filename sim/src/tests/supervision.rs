//! An actor that panics restarts alone, and the node reports it.

use std::sync::Arc;

use millpond_client::{
    mqtt::{self, Connection},
    node::HttpClient,
};
use millpond_core::time::Span;
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::{plan, run};
use crate::{
    evidence::{NodeEvidence, Sample},
    rehearsal::{Options, Outcome, Rehearsal},
    site::USER,
    witness::Answer,
};

/// Three nodes, of which one delivers to a cloud and one fetches from it. The fault is appended.
const SITE: &str = r#"
name = "supervised"
about = "A site and its cloud."
duration = "30s"
settle = "70s"
watch = "50ms"

[[node]]
name = "north"
site = "mill"
trusts = [{ site = "cloud", classes = ["alert", "state", "pane", "raw"], uplink = true, from = ["above"] }]
config.site = { replicas = 2, ack = "site" }

[[node]]
name = "south"
site = "mill"
config.site = { replicas = 2 }

[[node]]
name = "west"
site = "mill"
config.site = { replicas = 2 }

[[node]]
name = "above"
site = "cloud"
cloud = true
trusts = [{ site = "mill", classes = [] }]

[[fleet]]
node = "north"
devices = 2
every = "200ms"
"#;

fn panic_in(actor: &str) -> String {
    format!("[[fault]]\nat = \"15s\"\nkind = \"panic\"\nnode = \"north\"\nactor = \"{actor}\"\n")
}

fn metric(sample: &Sample, name: &str) -> f64 {
    sample.metrics.iter().filter(|(key, _)| key.starts_with(name)).map(|(_, value)| value).sum()
}

/// The promises hold, the node has not restarted, the panic is counted, and health names the actor for a while.
fn assert_restarted(Outcome { report, evidence }: &Outcome, branch: &str, reason: &str) {
    assert!(report.kept(), "{:#?}", report.broken);
    assert_eq!(report.counts.measured, report.counts.acknowledged);
    let north = &evidence.nodes[0];
    assert_eq!(north.boots, 1);
    let last = north.samples.iter().rfind(|sample| sample.up).expect("it was up");
    assert_eq!(metric(last, &format!("millpond_actor_failures_total{{branch=\"{branch}\"}}")), 1.0);
    assert_eq!(metric(last, "millpond_actor_failures_total"), 1.0);
    let probes = evidence.witness.probes.iter().filter(|probe| probe.node == "north");
    let named = probes.map(|probe| matches!(&probe.answer, Answer::Said { body, .. } if body.contains(reason)));
    let mut named = Vec::from_iter(named);
    named.dedup();
    assert_eq!(named, [false, true, false]);
}

/// The values that a gauge of a node has had since shortly before the fault.
fn values(node: &NodeEvidence, name: &str) -> Vec<f64> {
    let samples = node.samples.iter().filter(|sample| sample.up && sample.at.0 > 14_000_000_000);
    let mut values = Vec::from_iter(samples.map(|sample| metric(sample, name)));
    values.dedup();
    values
}

#[test]
#[ignore = "slow: a long simulation"]
fn the_actor_of_a_peer_restarts_and_the_other_peer_keeps_its_link() {
    // Just before a tick, the link would be back before the next sample.
    let outcome = run(&(SITE.to_owned() + &panic_in("peer").replace("15s", "15120ms")), 1);
    assert_restarted(&outcome, "peer", "the peer ");
    let mut links = [1, 2].map(|at| values(&outcome.evidence.nodes[at], "millpond_site_links"));
    links.sort_by_key(Vec::len);
    assert_eq!(links, [vec![2.0], vec![2.0, 1.0, 2.0]]);
}

#[test]
#[ignore = "slow: a long simulation"]
fn the_actor_of_an_uplink_restarts_and_the_cloud_gets_everything() {
    let outcome = run(&(SITE.to_owned() + &panic_in("uplink")), 1);
    assert_restarted(&outcome, "uplink", "the uplink cloud restarted");
    let north = &outcome.evidence.nodes[0];
    assert_eq!(values(north, "millpond_uplink_connected"), [1.0, 0.0, 1.0]);
    assert_eq!(values(north, "millpond_site_links"), [2.0]);
}

#[test]
#[ignore = "slow: a long simulation"]
fn the_actor_of_another_site_restarts() {
    assert_restarted(&run(&(SITE.to_owned() + &panic_in("site")), 1), "site", "the site cloud restarted");
}

#[test]
#[ignore = "slow: a long simulation"]
fn the_actors_of_a_cloud_restart_alone_and_keep_their_state() {
    let faults = "[[fault]]\nevery = [\"1s\", \"3s\"]\nkind = \"panic\"\nnode = \"above\"\nactor = \"cloud\"\n";
    let Outcome { report, evidence } = run(&(SITE.to_owned() + faults), 1);
    assert!(report.kept(), "{:#?}", report.broken);
    let above = &evidence.nodes[3];
    assert_eq!(above.boots, 1);
    let last = above.samples.iter().rfind(|sample| sample.up).expect("it was up");
    assert!(metric(last, "millpond_actor_failures_total{branch=\"cloud\"}") >= 5.0);
}

#[test]
#[ignore = "slow: a long simulation"]
fn a_panic_of_the_mesh_ends_the_node_and_loses_nothing() {
    let Outcome { report, evidence } = run(&(SITE.to_owned() + &panic_in("mesh")), 1);
    assert!(report.kept(), "{:#?}", report.broken);
    assert_eq!(Vec::from_iter(evidence.nodes[0].failed_starts.keys()), ["the mesh panicked"]);
    assert_eq!(Vec::from_iter(evidence.nodes.iter().map(|node| node.boots)), [2, 1, 1, 1]);
}

#[test]
fn presence_and_deletion_work_after_the_directory_has_restarted() {
    let text = r#"
name = "directory"
about = "One node."
duration = "30s"
settle = "30s"
watch = "1s"
node = [{ name = "north" }]
fleet = [{ node = "north", devices = 2 }]
"#;
    let plan = plan(&(text.to_owned() + &panic_in("directory")));
    let mut rehearsal = Rehearsal::new(plan, Options { seed: 1, ..Options::default() });
    let seen: Arc<Mutex<Vec<Value>>> = Arc::default();
    let (noted, floor) = (seen.clone(), rehearsal.floor().clone());
    rehearsal.start_client(|env, nodes| {
        let (inside, password) = (env.clone(), nodes[0].token.to_string());
        let client = HttpClient::new(env.clone(), "http://north:8080", Some(&password)).expect("an address");
        env.spawn(async move {
            let presence = async |path: &str| {
                let device = client.get(path).await.expect("a device");
                noted.lock().push(json!([device["connected"], device["sessions"]]));
            };
            inside.sleep(Span::from_secs(5)).await;
            let name = floor.with_witness(|witness| witness.devices[0].name.to_string());
            let (path, user, password) = (format!("/v1/devices/{name}"), Some(USER.to_owned()), Some(password));
            let options = mqtt::Options {
                host: "north".into(),
                port: 1883,
                client_id: name,
                user,
                password,
                ..Default::default()
            };
            let connection = Connection::open(&inside, options.clone()).await.expect("a listener");
            inside.sleep(Span::from_secs(17)).await;
            presence(&path).await;
            drop(connection);
            inside.sleep(Span::from_secs(1)).await;
            presence(&path).await;
            let _connection = Connection::open(&inside, options).await.expect("a listener");
            presence(&path).await;
            let deleted = client.ask("DELETE", &path, None).await.expect("it is deleted");
            noted.lock().push(deleted["deleted"].clone());
        });
    });
    assert_restarted(&rehearsal.run(), "directory", "the directory of devices restarted");
    assert_eq!(*seen.lock(), [json!([true, 1]), json!([false, 1]), json!([true, 2]), json!(true)]);
}

#[test]
#[ignore = "slow: a long simulation"]
fn two_uplinks_that_lose_their_cloud_do_not_retry_together() {
    let text = r#"
name = "jitter"
about = "Two sites start while their cloud is down."
duration = "150s"
settle = "1s"
watch = "250ms"
promises = []
node = [
    { name = "north", site = "mill", trusts = [{ site = "cloud", classes = ["raw"], uplink = true }] },
    { name = "south", site = "dock", trusts = [{ site = "cloud", classes = ["raw"], uplink = true }] },
    { name = "above", site = "cloud", cloud = true, trusts = [{ site = "mill", classes = [] }, { site = "dock", classes = [] }] },
]
fault = [{ at = "1ms", kind = "kill", node = "above", down = "140s" }]
"#;
    let evidence = run(text, 1).evidence;
    let failed_at = |node: usize, attempt: u32| {
        let has_failed = |sample: &&Sample| metric(sample, "millpond_uplink_failures_total") >= f64::from(attempt);
        evidence.nodes[node].samples.iter().find(has_failed).expect("it tries again").at.0
    };
    let apart_ns = Vec::from_iter((1..=7).map(|attempt| failed_at(0, attempt).abs_diff(failed_at(1, attempt))));
    assert!(apart_ns.iter().any(|ns| *ns > 1_000_000_000), "{apart_ns:?}");
}
