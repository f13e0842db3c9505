//! A plant of the company in a real node.

use std::collections::BTreeSet;

use super::run;
use crate::promise::Promise;

const PLANT: &str = r#"
name = "plant"
about = "A plant with each way of sending gets a new address, and confirms an upgrade."
duration = "12s"
settle = "32s"
promises = ["one_answer", "level_holds"]
node = [{ name = "north", site = "mill", founder = true, upgraded = true }]
plant = [{ site = "mill", machines = 4, every = "3s" }]
operator = [{ nodes = ["north"], changes = [], confirms = true, every = "500ms" }]
fault = [{ at = "5s", kind = "new_addresses", site = "mill", down = "1s" }]
"#;

#[test]
fn each_way_of_sending_and_asking_is_compared() {
    let outcome = run(PLANT, 1);
    assert!(outcome.report.kept(), "{:#?}", outcome.report.broken);
    assert!(outcome.report.trials[&Promise::OneAnswer].compared > 60);
    assert_eq!(outcome.report.holds(Promise::LevelHolds), Some(true));
    let looks = &outcome.evidence.witness.plants.looks;
    assert_eq!(looks.len(), 4);
    assert!(looks.iter().flat_map(|look| look.responses.values()).all(Result::is_ok));
    let known = outcome.evidence.unfailing["north"].iter().filter_map(|answer| answer.asked.device.as_deref());
    assert_eq!(BTreeSet::from_iter(known).len(), 3, "the unfailing node gets the machines that are not polled");
}

/// What can befall a journal: each with the keys of its fault.
const OPERATIONS: [(&str, &str); 4] = [
    ("repair", r#"kind = "wipe", node = "north", cuts_to = 0.5, down = "2s""#),
    ("restore", r#"kind = "wipe", node = "north", before = "12s", down = "2s""#),
    ("refill", r#"kind = "restore", site = "mill", before = "12s", down = "2s""#),
    ("forget", r#"kind = "forget", node = "north", ahead = "4m""#),
];

/// A plant with a cloud undergoes two operations. Returns the violations.
fn undergo(nodes: &[&str], first: &str, second: &str) -> Vec<String> {
    let node = |name: &&str| {
        let trust = r#"{ site = "cloud", classes = ["alert", "state", "pane", "raw"], uplink = true }"#;
        let founder = *name == nodes[0];
        format!(
            r#"{{ name = "{name}", site = "mill", founder = {founder}, trusts = [{trust}], config.site.ack = "auto" }},"#
        )
    };
    let nodes = String::from_iter(nodes.iter().map(node));
    let scenario = format!(
        r#"
name = "orders"
about = "Two operations on the journal of one node."
duration = "80s"
settle = "90s"
promises = ["one_answer", "level_holds"]
node = [{nodes} {{ name = "first", site = "cloud", cloud = true, trusts = [{{ site = "mill", classes = [] }}] }}]
plant = [{{ site = "mill", machines = 2, every = "3s" }}]
fault = [{{ at = "25s", {first} }}, {{ at = "62s", {second} }}]
"#
    );
    let outcome = run(&scenario, 1);
    for badges in outcome.evidence.witness.plants.badges.values() {
        assert!(badges.forgettings.iter().any(|attempt| attempt.is_done) && !badges.lists.is_empty());
    }
    outcome.report.broken.into_iter().map(|broken| broken.detail).collect()
}

fn all_orders_hold(nodes: &[&str]) {
    let mut broken = Vec::new();
    for (first_name, first) in OPERATIONS {
        for (second_name, second) in OPERATIONS {
            let violations = undergo(nodes, first, second);
            broken.extend(violations.iter().map(|violation| format!("{first_name}, {second_name}: {violation}")));
        }
    }
    assert!(broken.is_empty(), "{broken:#?}");
}

#[test]
#[ignore = "slow: 16 simulations"]
fn repair_restore_refill_and_forget_hold_in_all_orders_of_two_beside_a_peer() {
    all_orders_hold(&["north", "south"]);
}

#[test]
#[ignore = "slow: 16 simulations"]
fn repair_restore_refill_and_forget_hold_in_all_orders_of_two_at_a_lone_node() {
    all_orders_hold(&["north"]);
}
