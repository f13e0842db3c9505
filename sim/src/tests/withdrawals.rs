//! An administrator withdraws tokens and edits their users on both sides of partitions.

use millpond_core::planted::Bug;

use super::{
    run,
    site::{hunt, site},
};
use crate::promise::Promise;

const KEEPER: &str = r#"
[[operator]]
nodes = ["north", "south", "west"]
changes = []
withdraws = true
every = ["1s", "3s"]
"#;

/// The administrator reaches all nodes, while first north and then south reaches no peer.
fn scenario() -> String {
    let cut = |(at, node, whom): (&str, &str, &str)| {
        format!("[[fault]]\nat = '{at}'\nkind = 'partition'\nnode = '{node}'\nwhom = '{whom}'\nlasts = '15s'\n")
    };
    let cuts =
        [("10s", "north", "south"), ("10s", "north", "west"), ("35s", "south", "north"), ("35s", "south", "west")];
    site("local", "", &format!("{KEEPER}{}", cuts.map(cut).concat()))
}

#[test]
#[ignore = "slow: a long simulation"]
fn withdrawn_tokens_stay_away() {
    let outcome = run(&scenario(), 1);
    assert!(outcome.report.kept(), "{:#?}", outcome.report.broken);
    let witness = &outcome.evidence.witness;
    assert!(witness.withdrawn.len() > 3 && witness.tries.iter().any(|tried| tried.is_last), "{:?}", witness.withdrawn);
}

#[test]
#[ignore = "slow: it hunts a planted bug"]
fn a_token_that_returns_with_a_concurrent_edit_is_found() {
    hunt(Bug::ForgetWithdrawals, Promise::WithdrawalWins, &scenario());
}
