//! A real site and its cloud under faults of the network and of processes. `tests/faults/partitions.py` has longer runs.

use std::process::Command;

use crate::support::MILLPOND;

#[test]
#[ignore = "needs Python with tests/requirements.txt, unshare, iproute2, nftables and user namespaces"]
fn a_site_keeps_its_promises_when_a_link_breaks_and_a_node_stays_dead() {
    let output = Command::new("python3")
        .args([concat!(env!("CARGO_MANIFEST_DIR"), "/tests/faults/partitions.py"), MILLPOND, "1", "20"])
        .args(["--faults", "bridge,partition", "--one-stays-dead"])
        .output()
        .expect("Python starts");
    let report = String::from_utf8_lossy(&output.stdout);
    let has_passed = output.status.success() && report.ends_with("17 passed, 0 failed\n");
    assert!(has_passed, "{report}{}", String::from_utf8_lossy(&output.stderr));
}
