//! Every metric in the code has a line in its page, which is made from the metrics that register with the catalog.

use std::{collections::BTreeSet, path::Path};

use crate::support::sources;

#[test]
fn the_page_of_metrics_lists_what_the_program_has() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let page = std::fs::read_to_string(root.join("docs/reference/metrics.md")).expect("the page");
    let named = |text: &str, quote: char| -> BTreeSet<String> {
        let words = text.split(quote).filter(|word| word.starts_with("millpond_"));
        words.filter(|word| word.bytes().all(|b| b.is_ascii_lowercase() || b == b'_')).map(str::to_string).collect()
    };
    let mut there = BTreeSet::new();
    for folder in ["actors", "cluster/src", "cluster/cloud", "cluster/node"] {
        sources(&root.join(folder), &mut |_, text| {
            there.extend(named(text, '"').into_iter().filter(|name| name.matches('_').count() > 1));
        });
    }
    let listed = named(&page, '`');
    assert_eq!(there.difference(&listed).collect::<Vec<_>>(), Vec::<&String>::new(), "not on the page");
    assert_eq!(listed.difference(&there).collect::<Vec<_>>(), Vec::<&String>::new(), "not in the program");
}

#[test]
fn each_alert_of_prometheus_has_a_runbook() {
    let (rules, runbooks) =
        (include_str!("../deploy/prometheus/millpond.rules.yml"), include_str!("../docs/operations/runbooks.md"));
    let mut alerts: Vec<&str> = rules.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")).collect();
    let mut explained: Vec<&str> =
        runbooks.lines().filter_map(|line| line.strip_prefix("| `")?.split('`').next()).collect();
    alerts.sort_unstable();
    explained.sort_unstable();
    assert_eq!(alerts, explained);
}
