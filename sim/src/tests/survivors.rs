//! The scenarios in which a site loses nodes, links and disks keep their promises, and find the bugs that they target.

use millpond_core::planted::{Bug, plant};

use super::run;
use crate::{evidence::Evidence, promise::Promise, scenario::shipped};

fn keeps(name: &str) -> Evidence {
    let outcome = run(shipped(name).expect("it is shipped").text, 1);
    assert!(outcome.report.kept(), "{:#?}", outcome.report.broken);
    outcome.evidence
}

fn finds(name: &str, bug: Bug, promise: Promise) {
    plant(Some(bug));
    let report = run(shipped(name).expect("it is shipped").text, 1).report;
    plant(None);
    assert_eq!(report.holds(promise), Some(false), "{bug:?}: {:#?}", report.broken);
}

#[test]
#[ignore = "slow: it hunts a planted bug"]
fn a_node_stays_dead() {
    assert_eq!(keeps("node_stays_dead").nodes.len(), 2);
    finds("node_stays_dead", Bug::ForgetMembers, Promise::SurvivorsContinue);
    finds("node_stays_dead", Bug::WaitForAbsentNodes, Promise::SurvivorsContinue);
    finds("node_stays_dead", Bug::NoSecondCopy, Promise::Converges);
}

#[test]
#[ignore = "slow: a long simulation"]
fn cloud_nodes_stay_dead() {
    keeps("cloud_loses_nodes");
}

#[test]
#[ignore = "slow: it hunts a planted bug"]
fn one_link_breaks() {
    keeps("one_link_broken");
    finds("one_link_broken", Bug::OnlyPlacedHolders, Promise::SurvivorsContinue);
    finds("one_link_broken", Bug::HistoryBeforeConfirmation, Promise::SurvivorsContinue);
}

#[test]
#[ignore = "slow: it hunts a planted bug"]
fn disks_are_replaced() {
    keeps("disks_replaced");
    finds("disks_replaced", Bug::NoSecondCopy, Promise::NothingLost);
}

#[test]
#[ignore = "slow: it hunts a planted bug"]
fn records_are_damaged() {
    let evidence = keeps("damaged_records");
    let repairs =
        |node: usize| evidence.nodes[node].samples.last().map(|last| last.metrics["millpond_site_repairs_total"]);
    assert!(repairs(0) > Some(0.0) && repairs(1) > Some(0.0) && repairs(2) == Some(0.0));
    finds("damaged_records", Bug::NeverScrub, Promise::LedgerCloses);
}
