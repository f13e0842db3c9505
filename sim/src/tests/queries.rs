//! Queries during faults are complete, fail, or name what they lack.

use millpond_client::node::HttpClient;
use millpond_core::{planted::Bug, time::Span};

use super::{
    plan, run,
    site::{hunt, site},
};
use crate::{
    promise::Promise,
    rehearsal::{Options, Rehearsal},
    scenario,
    witness::Queried,
};

const ONLY_QUERIES: &str = r#"promises = ["no_silent_gaps"]"#;

/// South is down from 15 s to 55 s. In between, the other two are killed and start again.
const DEAD_DURING_RESTART: &str = r#"
[[reader]]

[[fault]]
at = "15s"
kind = "kill"
node = "south"
down = "40s"

[[fault]]
at = "25s"
kind = "kill"
node = "north"
down = "2s"

[[fault]]
at = "25s"
kind = "kill"
node = "west"
down = "2s"
"#;

/// The queries that north and west got between two times, in seconds.
fn queries_of_survivors(ack: &str, seconds: std::ops::Range<u64>) -> Vec<Queried> {
    let outcome = run(&site(ack, ONLY_QUERIES, DEAD_DURING_RESTART), 1);
    assert!(outcome.report.kept(), "{:#?}", outcome.report.broken);
    let mut queries = outcome.evidence.witness.queries;
    queries.retain(|query| query.node != "south" && seconds.contains(&(query.asked.0 / 1_000_000_000)));
    assert!(queries.len() > 10, "{queries:?}");
    queries
}

#[test]
#[ignore = "slow: a long simulation"]
fn a_dead_node_whose_events_are_all_replicated_causes_no_warning() {
    let queries = queries_of_survivors("site", 35..54);
    assert!(queries.iter().all(Queried::claims_all), "{queries:#?}");
}

#[test]
#[ignore = "slow: a long simulation"]
fn a_dead_node_that_acknowledged_alone_is_named() {
    let queries = queries_of_survivors("local", 35..54);
    let names_it = |query: &Queried| matches!(&query.warnings[..], [only] if only.contains("it does not respond"));
    assert!(queries.iter().all(names_it), "{queries:#?}");
}

#[test]
#[ignore = "slow: it hunts a planted bug"]
fn a_query_that_omits_the_replicas_of_a_dead_node_is_found() {
    hunt(Bug::QueryOnlyLinkedNodes, Promise::NoSilentGaps, &site("site", ONLY_QUERIES, DEAD_DURING_RESTART));
}

#[test]
#[ignore = "slow: it hunts a planted bug"]
fn a_response_that_hides_its_gaps_is_found() {
    hunt(Bug::HideGaps, Promise::NoSilentGaps, scenario::shipped("queries_in_faults").expect("it is shipped").text);
}

const POISONED: &str = r#"
name = "poisoned"
about = "A recovery skips stored events of a device whose pane is published."
duration = "30s"
settle = "10s"
promises = ["panes_agree"]
node = [
    { name = "north", site = "mill", config.windows = [{ name = "ten", size = "10s", lateness = "1h" }] },
    { name = "south", site = "mill", config.windows = [{ name = "ten", size = "10s", lateness = "1h" }] },
]
fleet = [{ node = "north", devices = 3 }]
fault = [
    { at = "14s", kind = "poison", node = "north", device = "press-0001", place = "windows" },
    { at = "15s", kind = "kill", node = "north", down = "1s" },
]
"#;

#[test]
fn each_node_warns_of_the_events_that_the_windows_of_one_skip() {
    let mut rehearsal = Rehearsal::new(plan(POISONED), Options::default());
    let (tell, warnings) = std::sync::mpsc::channel();
    rehearsal.start_client(|env, nodes| {
        let inside = env.clone();
        env.spawn(async move {
            inside.sleep(Span::from_secs(32)).await;
            for node in nodes {
                let address = format!("{}:{}", node.host, node.http);
                let client = HttpClient::new(inside.clone(), &address, Some(&node.token)).expect("a client");
                for key in ["press-0001", "press-0002"] {
                    let panes = client.get(&format!("/v1/windows/ten?key={key}")).await.expect("panes");
                    tell.send(panes["warnings"].to_string().contains("MP0113")).expect("the test waits");
                }
            }
        });
    });
    rehearsal.run();
    assert_eq!(Vec::from_iter(warnings.try_iter()), [true, false, true, false]);
}
