//! Queries during faults are complete, fail, or name what they lack.

use millpond_core::planted::Bug;

use super::{
    run,
    site::{hunt, site},
};
use crate::{promise::Promise, scenario, witness::Queried};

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
