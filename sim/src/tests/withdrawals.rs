//! An administrator withdraws tokens and edits their users on both sides of partitions.

use millpond_core::planted::Bug;

use super::{
    run,
    site::{hunt, site},
};
use crate::promise::Promise;

const KEPT: &str = r#"
[[operator]]
nodes = ["north", "south", "west"]
changes = []
withdraws = true
every = ["1s", "3s"]

[[fault]]
at = "10s"
kind = "partition"
node = "north"
lasts = "15s"

[[fault]]
at = "35s"
kind = "partition"
node = "south"
lasts = "15s"
"#;

#[test]
fn withdrawn_tokens_stay_away() {
    let outcome = run(&site("local", "", KEPT), 1);
    assert!(outcome.report.kept(), "{:#?}", outcome.report.broken);
    let witness = &outcome.evidence.witness;
    assert!(witness.withdrawn.len() > 3 && witness.tries.iter().any(|tried| tried.is_last), "{:?}", witness.withdrawn);
}

#[test]
#[ignore = "slow: it hunts a planted bug"]
fn a_token_that_returns_with_a_concurrent_edit_is_found() {
    hunt(Bug::ForgetWithdrawals, Promise::WithdrawalWins, &site("local", "", KEPT));
}
