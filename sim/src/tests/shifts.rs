//! A press works three shifts, while the node that stores them may be cut off.

use millpond_core::planted::Bug;

use super::{
    run,
    site::{hunt, site},
};
use crate::promise::Promise;

const PLANT: &str = r#"
trusts = [{ site = "cloud", classes = ["alert", "state", "pane", "raw"], uplink = true }]

[node.config]
plant.machines = [{ name = "shifts-press-0001", state = "state", pieces = "strokes", cycle = "1s" }]
plant.shifts = [
    { name = "early", hours = "08:08:00-08:08:15" },
    { name = "late", hours = "08:08:15-08:08:30" },
    { name = "night", hours = "08:08:35-08:08:50" },
]
"#;

const FLOOR: &str = r#"
[[node]]
name = "above"
site = "cloud"
cloud = true
trusts = [{ site = "mill", classes = [] }]

[[fleet]]
name = "shifts"
node = "north"
devices = 1
mischief = { clock_behind = "7m", disorder = 0.1, delay = "40s", silence = 0.05, silence_max = "15s" }

[[operator]]
nodes = ["north", "south", "west"]
changes = []
machine = "shifts-press-0001"
every = EVERY
"#;

const PARTITION: &str = r#"
[[fault]]
at = "15s"
kind = "partition"
node = "north"
lasts = "20s"
"#;

fn scenario() -> String {
    let floor = FLOOR.replace("EVERY", r#"["8s", "20s"]"#) + PARTITION;
    site("local", "", &floor).replace("\n[node.config]\n", PLANT)
}

/// One shift, and an operator who only looks. Each entry, and the end of each later shift, would compute the day again.
fn only_late_events() -> String {
    let one_shift = Vec::from_iter(PLANT.split('\n').filter(|line| !line.contains("late") && !line.contains("night")));
    let floor = FLOOR.replace("EVERY", r#"["70s", "71s"]"#).replace("disorder = 0.1", "disorder = 0.4");
    site("local", "", &floor).replace("\n[node.config]\n", &one_shift.join("\n"))
}

#[test]
#[ignore = "slow: a long simulation"]
fn all_nodes_and_the_cloud_have_the_same_shifts() {
    let outcome = run(&scenario(), 1);
    assert!(outcome.report.kept(), "{:#?}", outcome.report.broken);
    assert_eq!(outcome.evidence.witness.shift_looks.len(), 4);
    for look in &outcome.evidence.witness.shift_looks {
        let report = look.report.as_ref().expect("a report");
        // The range also has time after the last shift, which is not over until the next one begins.
        let shifts = report["periods"].as_array().expect("a list");
        assert!(shifts.len() == 3 && shifts.iter().all(|shift| shift["is_stored"] == true), "{report}");
        assert!(report["rows"][0]["pieces"].as_f64() > Some(0.0), "{report}");
    }
}

#[test]
#[ignore = "slow: it hunts a planted bug"]
fn late_events_that_revise_nothing_are_found() {
    hunt(Bug::OverlookLateEvents, Promise::ShiftsAgree, &only_late_events());
}
