//! The scenarios in which devices move and definitions change find the bugs that they are there for.

use millpond_core::planted::{Bug, plant};

use super::run;
use crate::{promise::Promise, scenario::shipped};

/// `None` stands for an expectation of the scenario. The bug must show with one of a few seeds, from `seed` on.
fn finds(scenario: &str, bug: Bug, promise: Option<Promise>, seed: u64) {
    let found = |seed: u64| {
        plant(Some(bug));
        let report = run(shipped(scenario).expect("it is shipped").text, seed).report;
        plant(None);
        let mut broken = report.broken.iter().filter(|broken| broken.promise == promise);
        broken.next().inspect(|broken| println!("{bug:?}: seed {seed}: {}", broken.detail)).is_some()
    };
    assert!((seed..seed + 20).any(found), "{bug:?} was not found within 20 seeds");
}

#[test]
fn without_bugs_all_promises_hold() {
    for scenario in ["rules_change", "devices_move"] {
        let report = run(shipped(scenario).expect("it is shipped").text, 1).report;
        assert!(report.kept(), "{scenario}: {:#?}", report.broken);
    }
}

#[test]
fn a_new_rule_that_refuses_events_is_found() {
    finds("rules_change", Bug::RebuildWithoutWaiting, None, 1);
}

#[test]
fn a_pane_that_keeps_excluded_events_is_found() {
    finds("devices_move", Bug::KeepExcludedInPanes, Some(Promise::PanesAgree), 1);
}

#[test]
fn excluded_events_that_return_with_a_checkpoint_are_found() {
    finds("devices_move", Bug::RebuildFromStaleCheckpoint, Some(Promise::PanesAgree), 1);
}

#[test]
fn events_without_numbers_that_count_at_two_nodes_are_found() {
    finds("devices_move", Bug::CompareOnlyNumbered, Some(Promise::NothingTwice), 1);
}

#[test]
fn events_without_numbers_that_are_stored_again_at_an_earlier_home_are_found() {
    finds("devices_move", Bug::ForgetReportedEvents, Some(Promise::NothingTwice), 12);
}

#[test]
fn a_command_that_stays_where_its_device_was_is_found() {
    finds("devices_move", Bug::CountEachSubscription, Some(Promise::MessagesArrive), 1);
}
