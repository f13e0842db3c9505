//! A site on a network of its own, whose cables are pulled: see `netns.sh`.

use std::process::Command;

use crate::support::{MILLPOND, run};

#[test]
#[ignore = "needs root, iproute2, curl, and netem or Python with /dev/net/tun"]
fn three_nodes_agree_after_a_partition_on_a_good_and_on_a_bad_line() {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/netns.sh");
    let report = run(Command::new(script).args(["--seconds", "10", "--millpond", MILLPOND]));
    assert!(report.contains("in the panes of all three nodes"), "{report}");
}
