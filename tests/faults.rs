//! A real site and its cloud under faults of the network and of processes. `tests/faults/partitions.py` has longer runs.

use std::process::Command;

use crate::support::MILLPOND;

/// Alerts and commands belong to one node, and do not survive it.
const UNCHECKED: &str = "commands,command_outcomes,notifications,false_silence,alerts,alert_acknowledged";

#[test]
#[ignore = "needs Python with tests/requirements.txt, unshare, iproute2, nftables and user namespaces"]
fn a_site_keeps_its_promises_when_a_link_breaks_and_a_node_stays_dead() {
    let output = Command::new("python3")
        .args([concat!(env!("CARGO_MANIFEST_DIR"), "/tests/faults/partitions.py"), MILLPOND, "1", "20"])
        .args(["--faults", "bridge,partition", "--one-stays-dead", "--skip", UNCHECKED])
        .output()
        .expect("Python starts");
    let report = String::from_utf8_lossy(&output.stdout);
    let has_passed = output.status.success() && report.ends_with("11 passed, 0 failed\n");
    assert!(has_passed, "{report}{}", String::from_utf8_lossy(&output.stderr));
}
