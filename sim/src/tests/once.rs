//! The scenarios in which devices move and definitions change find the bugs that they target.

use millpond_core::{
    ids::Seq,
    planted::{Bug, plant},
};

use super::run;
use crate::promise::Promise;

const RULES_CHANGE: &str = include_str!("../../scenarios/rules_change.toml");
const DEVICES_MOVE: &str = include_str!("../../scenarios/devices_move.toml");

/// The bug must show with one of a few seeds. `None` stands for an expectation of the scenario.
fn finds(scenario: &str, bug: Bug, promise: Option<Promise>) {
    let found = |seed: u64| {
        plant(Some(bug));
        let report = run(scenario, seed).report;
        plant(None);
        let mut broken = report.broken.iter().filter(|broken| broken.promise == promise);
        broken.next().inspect(|broken| println!("{bug:?}: seed {seed}: {}", broken.detail)).is_some()
    };
    assert!((1..=20).any(found), "{bug:?} was not found within 20 seeds");
}

#[test]
#[ignore = "slow: a long simulation"]
fn without_bugs_all_promises_hold() {
    for scenario in [RULES_CHANGE, DEVICES_MOVE] {
        let report = run(scenario, 1).report;
        assert!(report.kept(), "{:#?}", report.broken);
    }
}

#[test]
#[ignore = "slow: it hunts a planted bug"]
fn a_new_rule_that_refuses_events_is_found() {
    finds(RULES_CHANGE, Bug::RebuildWithoutWaiting, None);
}

#[test]
#[ignore = "slow: it hunts a planted bug"]
fn a_pane_that_keeps_excluded_events_is_found() {
    finds(DEVICES_MOVE, Bug::KeepExcludedInPanes, Some(Promise::PanesAgree));
}

#[test]
#[ignore = "slow: it hunts a planted bug"]
fn excluded_events_that_return_with_a_checkpoint_are_found() {
    finds(
        include_str!("../../regressions/two_outages.toml"),
        Bug::RebuildFromStaleCheckpoint,
        Some(Promise::PanesAgree),
    );
}

#[test]
#[ignore = "slow: it hunts a planted bug"]
fn events_without_numbers_that_count_at_two_nodes_are_found() {
    finds(DEVICES_MOVE, Bug::CompareOnlyNumbered, Some(Promise::NothingTwice));
}

#[test]
#[ignore = "slow: it hunts a planted bug"]
fn events_without_numbers_that_are_stored_again_at_an_earlier_home_are_found() {
    finds(
        include_str!("../../regressions/device_returns.toml"),
        Bug::ForgetReportedEvents,
        Some(Promise::NothingTwice),
    );
}

#[test]
#[ignore = "slow: it hunts a planted bug"]
fn duplicates_of_a_destroyed_node_are_found_in_its_replicas() {
    let cut_off = "kind = \"partition\"\nnode = \"south\"\nlasts = \"40s\"";
    let scenario = include_str!("../../regressions/new_home_is_down.toml");
    let scenario = scenario.replace(cut_off, "kind = \"destroy\"\nnode = \"south\"");
    let excluded = |bug| {
        plant(bug);
        let outcome = run(&scenario, 1);
        plant(None);
        let (north, mut count) = (outcome.evidence.nodes[0].journal.as_ref().expect("a journal").reader(), 0);
        north.left_out(Seq(1), |_| count += 1).expect("it is readable");
        count
    };
    assert!(excluded(None) > 0);
    assert_eq!(excluded(Some(Bug::IgnoreAbsentJournals)), 0);
}
