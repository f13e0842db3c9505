//! The oracle asks what can be answered, and finds what is wrong.

use millpond_core::planted::{Bug, plant};
use toml::{Table, toml};

use super::{
    run,
    swarm::{replay, traces_in},
};
use crate::{
    asking::Response,
    oracle::questions::TABLE,
    promise::Promise,
    swarm::works::{self, Need},
};

/// A site with a cloud, and all features of the swarm. It has a peer only for those that need one, and no others then.
fn with_all_features(has_peer: bool) -> String {
    let (mut config, mut cloud_config) = (Table::new(), Table::new());
    let (mut further_nodes, mut faults, mut requests) = (Vec::new(), Vec::new(), Vec::new());
    for (name, feature) in works::features() {
        if name != "base" && has_peer != (feature.needs == Some(Need::Peer)) {
            continue;
        }
        works::merge(&mut config, feature.config);
        works::merge(&mut cloud_config, feature.cloud_config);
        further_nodes.extend(feature.nodes);
        faults.extend(feature.faults);
        for request in feature.requests {
            let at = format!("{}ms", 8000 + 200 * requests.len());
            requests.push(works::request_at(request, &at));
        }
    }
    let uplink = toml! { site = "cloud" classes = ["alert", "state", "pane", "raw"] uplink = true };
    let member = |name: &str| {
        toml! { name = name site = "mill" founder = (name == "north") config = (config.clone()) trusts = [(uplink.clone())] }
    };
    let mut nodes = vec![member("north")];
    nodes.extend(has_peer.then(|| member("south")));
    nodes.push(toml! { name = "first" site = "cloud" cloud = true founder = true config = cloud_config trusts = [{ site = "mill", classes = [] }] });
    nodes.extend(further_nodes);
    let scenario = toml! {
        name = "all"
        about = "All features."
        duration = "35s"
        settle = "50s"
        oracle = true
        receivers = (works::RECEIVERS.to_vec())
        node = nodes
        fleet = [{ device_type = "press", devices = 2, every = "2s" }]
        request = requests
        fault = faults
    };
    scenario.to_string()
}

#[test]
fn each_request_that_needs_a_peer_takes_effect() {
    let outcome = run(&with_all_features(true), 1);
    assert!(outcome.report.kept(), "{:#?}", outcome.report.broken);
    assert_eq!(outcome.evidence.witness.refused_requests, Vec::<String>::new());
    assert_eq!(outcome.evidence.witness.oracle.uncertain, []);
}

#[test]
fn each_request_takes_effect_and_each_question_has_an_answer() {
    let outcome = run(&with_all_features(false), 1);
    assert!(outcome.report.kept(), "{:#?}", outcome.report.broken);
    assert_eq!(outcome.evidence.witness.refused_requests, Vec::<String>::new());
    assert_eq!(outcome.evidence.witness.oracle.uncertain, []);
    let answers = &outcome.evidence.unfailing["north"];
    let mut unanswered = Vec::new();
    for entry in &TABLE.entries {
        let own = Vec::from_iter(answers.iter().filter(|answer| answer.asked.entry == entry));
        if !own.iter().any(|answer| matches!(answer.response, Response::Given(_))) {
            unanswered.push((entry.question().send, own.first().map(|answer| answer.response.to_string())));
        }
    }
    assert!(unanswered.is_empty(), "{unanswered:#?}");
}

#[test]
fn the_unfailing_node_gets_the_changes_of_operators() {
    let scenario = r#"
        name = "operated"
        about = "An operator edits the registry and rules."
        duration = "10s"
        settle = "30s"
        oracle = true
        promises = []
        node = [{ name = "north", site = "mill", founder = true }]
        fleet = [{ devices = 1, every = "2s" }]
        operator = [{ nodes = ["north"], changes = ["registry", "rules"], every = "1s" }]
    "#;
    let outcome = run(scenario, 1);
    assert!(outcome.report.kept(), "{:#?}", outcome.report.broken);
    let answers = &outcome.evidence.unfailing["north"];
    let list = answers.iter().find(|answer| answer.asked.question.send == "GET /v1/devices").unwrap();
    let Response::Given(list) = &list.response else { panic!("{}", list.response) };
    assert!(list.to_string().contains("operator-"), "{list}");
}

#[test]
#[ignore = "slow: it hunts a planted bug"]
fn it_finds_an_acknowledgement_before_the_commit_without_any_checker() {
    let scenario = r#"
        name = "lossy"
        about = "The power fails during commits."
        duration = "60s"
        settle = "30s"
        oracle = true
        promises = []
        node = [{ name = "north" }]
        fleet = [{ devices = 3, every = "200ms" }]
        fault = [{ every = ["5s", "10s"], kind = "power_loss", node = "north", mid_commit = true, down = "1s" }]
    "#;
    assert_eq!(run(scenario, 1).report.holds(Promise::LikeOneNode), Some(true));
    plant(Some(Bug::AckBeforeCommit));
    let report = run(scenario, 1).report;
    plant(None);
    assert!(report.broken.iter().any(|broken| broken.detail.contains("GET /v1/query at its site")), "{report:#?}");
}

#[test]
#[ignore = "slow: a long simulation"]
fn derived_results_are_those_of_one_node() {
    for (path, trace) in traces_in("regressions/derived") {
        let report = replay(&trace, trace.seed);
        assert!(report.kept(), "{}: {:#?}", path.display(), report.broken);
    }
}
