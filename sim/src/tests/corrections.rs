//! An operator corrects and renames on both sides of a partition.

use millpond_core::planted::Bug;

use super::{
    run,
    site::{hunt, site},
};
use crate::promise::Promise;

const CORRECTED: &str = r#"
[[node]]
name = "above"
site = "cloud"
cloud = true
trusts = [{ site = "mill", classes = [] }]
config = { cloud = { archive_every = "10s" } }

[[operator]]
nodes = ["north", "south", "west"]
changes = []
corrects = true

[[fault]]
at = "15s"
kind = "partition"
node = "north"
lasts = "30s"
"#;

fn scenario() -> String {
    let trust = r#"trusts = [{ site = "cloud", classes = ["alert", "state", "pane", "raw"], uplink = true }]"#;
    site("local", "", CORRECTED).replace("site = \"mill\"\n", &format!("site = \"mill\"\n{trust}\n"))
}

#[test]
#[ignore = "slow: a long simulation"]
fn all_nodes_and_the_cloud_agree_with_the_model() {
    let outcome = run(&scenario(), 1);
    assert!(outcome.report.kept(), "{:#?}", outcome.report.broken);
    let witness = &outcome.evidence.witness;
    assert_eq!(witness.correction_looks.len(), 4);
    for look in &witness.correction_looks {
        assert!(look.corrections.len() > 20 && look.series.len() == 2, "{}: {}", look.node, look.series.len());
        assert!(look.series.iter().all(|(_, as_sent, corrected)| as_sent != corrected));
    }
}

#[test]
#[ignore = "slow: it hunts a planted bug"]
fn a_cloud_that_ignores_corrections_is_found() {
    hunt(Bug::CloudIgnoresCorrections, Promise::CorrectionsHold, &scenario());
}
