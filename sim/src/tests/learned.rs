//! A rule with the condition `learned` on a whole node.

use millpond_core::{alert::Alert, record};
use millpond_store::Table;

use super::run;

/// Between the power loss and the repair there is too little time to learn again.
const WORN_BEARING: &str = r#"
name = "worn_bearing"
about = "A bearing wears soon after a power loss."
duration = "6m"
settle = "20s"

[[node]]
name = "edge"

[node.config]
checkpoint.every = "20s"

[[node.config.rules]]
name = "unusual"
when = { type = "learned", metric = "vibration", learn = "2m", season = "0s" }

[[fleet]]
node = "edge"
devices = 12
breaks = [{ device = "press-0002", fault = "bearing_wear", at = "4m", repaired = "4m30s" }]

[[fault]]
at = "3m30s"
kind = "power_loss"
node = "edge"
mid_commit = true
"#;

#[test]
#[ignore = "slow: a long simulation"]
fn a_learned_rule_survives_a_power_loss_and_finds_a_worn_bearing() {
    let outcome = run(WORN_BEARING, 1);
    assert!(outcome.report.kept(), "{:#?}", outcome.report.broken);
    let store = outcome.evidence.nodes[0].journal.as_ref().expect("a journal");
    let rows = store.reader().list(Table::Alerts, &[], 1024).expect("the alerts");
    let alerts: Vec<Alert> = rows.iter().filter_map(|(_, value)| record::decode(value).ok()).collect();
    let is_wear = |alert: &Alert| &*alert.key == "press-0002" && alert.peak > 5.0;
    assert!(alerts.iter().any(is_wear), "{alerts:#?}");
    assert_eq!(run(WORN_BEARING, 1).report.hash, outcome.report.hash);
}
