//! A cloud and a site that delivers to it, with and without planted bugs.

use millpond_core::planted::{Bug, plant};

use super::{Outcome, run};
use crate::promise::Promise;

/// A cloud and a site of one or two nodes. Each test replaces the words in capitals.
const CLOUD: &str = r#"
name = "a_cloud"
about = "A cloud and a site."
duration = "120s"
settle = "90s"
watch = "2s"

[[node]]
name = "above"
site = "cloud"
cloud = true
trusts = [{ site = "mill", classes = [] }]

[[node]]
name = "north"
site = "mill"
trusts = [{ site = "cloud", classes = ["alert", "state", "pane", "raw"], uplink = true }]
config = { checkpoint = { every = "5s" }, site = { replicas = 1, ack = "local" }, windows = [{ name = "ten", size = "10s", lateness = "10m" }] CONFIG }
MATE

[[fleet]]
name = "a"
node = "north"
devices = 4
every = "500ms"
FAULTS
"#;

const SOUTH: &str = r#"
[[node]]
name = "south"
site = "mill"
trusts = [{ site = "cloud", classes = ["alert", "state", "pane", "raw"], uplink = true }]
config = { checkpoint = { every = "5s" }, site = { replicas = 1, ack = "local" }, windows = [{ name = "ten", size = "10s", lateness = "10m" }] }

[[fleet]]
name = "b"
node = "south"
devices = 4
every = "500ms"
"#;

fn text(config: &str, mate: &str, faults: &str) -> String {
    CLOUD.replace("CONFIG", config).replace("MATE", mate).replace("FAULTS", faults)
}

/// Tries at most 20 seeds until the bug is found.
fn hunt(bug: Bug, promise: Promise, text: &str) {
    let sound = run(text, 1);
    assert!(sound.report.kept(), "without the bug: {:#?}", sound.report.broken);
    let found = |seed: u64| -> bool {
        plant(Some(bug));
        let Outcome { report, .. } = run(text, seed);
        plant(None);
        let mut broken = report.broken.iter().filter(|broken| broken.promise == Some(promise));
        broken.next().inspect(|broken| println!("{bug:?}: seed {seed}: {}", broken.detail)).is_some()
    };
    assert!((1..=20).any(found), "{bug:?} was not found within 20 seeds");
}

#[test]
fn what_a_site_has_arrives_in_the_cloud() {
    let cut = "[[fault]]\nat = \"20s\"\nkind = \"partition\"\nnode = \"above\"\nlasts = \"40s\"";
    let outcome = run(&text("", SOUTH, cut), 1);
    assert!(outcome.report.kept(), "{:#?}", outcome.report.broken);
    let counts = &outcome.report.counts;
    assert!(counts.in_cloud > 500 && counts.given > 50 && counts.agreed > 50, "{counts:#?}");
}

/// First seed: a canary node gets definitions from a peer and fires alerts before it learns of the rollout. Second
/// seed: a node reverts what a peer writes, because it had those definitions from the cloud before the uplink broke.
/// Third seed: the power fails when the alerts of new definitions are on disk.
#[test]
#[ignore = "slow: a long simulation"]
fn a_canary_that_is_noisy_before_it_knows_why_loses_it() {
    super::keeps("canary_goes_bad", Promise::CanaryFirst, &[46, 30, 85]);
}

/// A node loses its disk while it cannot reach the cloud. Before that, it has reported the undelivered records.
#[test]
#[ignore = "slow: a long simulation"]
fn what_is_not_delivered_is_shown_while_the_cloud_is_away() {
    super::keeps("site_wiped", Promise::LedgerCloses, &[32]);
}

/// Reference cycles would fill the memory during a search.
#[test]
#[ignore = "slow: a long simulation"]
fn nothing_of_a_world_outlives_it() {
    let storm =
        "[[fault]]\nevery = [\"20s\", \"30s\"]\nkind = \"power_loss\"\nnode = \"above\"\ndown = [\"1s\", \"2s\"]";
    let plan = super::plan(&text("", SOUTH, storm));
    let options = crate::rehearsal::Options { seed: 1, ..Default::default() };
    let rehearsal = crate::rehearsal::Rehearsal::new(plan, options);
    let core = std::sync::Arc::downgrade(rehearsal.world().core());
    let Outcome { report, evidence } = rehearsal.run();
    assert!(report.counts.in_cloud > 0, "{:#?}", report.counts);
    drop(evidence);
    assert_eq!(core.strong_count(), 0);
}

#[test]
#[ignore = "slow: it hunts a planted bug"]
fn a_receipt_before_the_commit_is_found() {
    // The cloud's disk is slow. Records that it had not written are lost on both sides.
    let faults = r#"
[[fault]]
at = "20s"
kind = "slow_disk"
node = "above"
sync = ["80s", "90s"]
lasts = "80s"

[[fault]]
at = "75s"
kind = "power_loss"
node = "above"
down = "3s"

[[fault]]
at = "75s"
kind = "wipe"
node = "north"
down = "3s"
"#;
    hunt(Bug::ReceiptBeforeCommit, Promise::LedgerCloses, &text("", "", faults));
}

#[test]
#[ignore = "slow: it hunts a planted bug"]
fn results_that_do_not_wait_for_what_they_were_computed_from_are_found() {
    // South dies while the cloud is unreachable, and north publishes on its behalf.
    let faults = r#"
[[fault]]
at = "25s"
kind = "partition"
node = "above"
lasts = "80s"

[[fault]]
at = "35s"
kind = "power_loss"
node = "south"
down = "85s"
"#;
    hunt(Bug::ApplyBeforeAfter, Promise::CausalOrder, &text("", SOUTH, faults));
}

#[test]
#[ignore = "slow: it hunts a planted bug"]
fn forgotten_receipts_of_what_was_given_up_are_found() {
    // Events that are deleted while the cloud is unreachable never arrive there.
    let config = ", retention = { raw = { max_bytes = 16384, max_age = \"1d\", floor_bytes = 4096 } }";
    let cut = "[[fault]]\nat = \"20s\"\nkind = \"partition\"\nnode = \"above\"\nlasts = \"90s\"";
    // The panes of deleted events cannot be compared.
    let text = text(config, "", cut).replace("watch = \"2s\"", "watch = \"2s\"\npromises = [\"ledger_closes\"]");
    hunt(Bug::ForgetDropRanges, Promise::LedgerCloses, &text);
}

#[test]
#[ignore = "slow: it hunts a planted bug"]
fn a_line_of_which_only_deliveries_are_counted_is_found() {
    // The retransmitted bytes make the difference.
    let budget = "uplink = true, budget = { rate = 400 }";
    let lossy = "[[fault]]\nat = \"10s\"\nkind = \"link\"\nnode = \"above\"\nloss = 0.25\nlasts = \"30m\"";
    let text = text("", "", lossy).replace("uplink = true", budget).replace("120s", "30m");
    let text = text.replace("devices = 4", "devices = 12");
    let text = text.replace("watch = \"2s\"", "watch = \"10s\"\npromises = [\"budget_is_true\"]");
    hunt(Bug::ForgetWhatIsCarried, Promise::BudgetIsTrue, &text);
}

#[test]
#[ignore = "slow: it hunts a planted bug"]
fn a_box_that_does_not_see_its_time_run_out_is_found() {
    let config = ", retention = { raw = { max_bytes = 600000, max_age = \"59m\", floor_bytes = 4096 } }";
    let cut = "[[fault]]\nat = \"18m\"\nkind = \"partition\"\nnode = \"above\"\nlasts = \"25m\"";
    let text = text(config, "", cut).replace("120s", "45m");
    let text = text.replace("watch = \"2s\"", "watch = \"10s\"\npromises = [\"budget_is_true\"]");
    hunt(Bug::TellTimeAsOfLastContact, Promise::BudgetIsTrue, &text);
}

#[test]
#[ignore = "slow: it hunts a planted bug"]
fn definitions_that_do_not_wait_for_the_first_site_are_found() {
    let text = crate::scenario::shipped("canary_goes_bad").unwrap().text;
    hunt(Bug::EverybodyIsCanary, Promise::CanaryFirst, text);
}

#[test]
#[ignore = "slow: it hunts a planted bug"]
fn instructions_out_of_order_are_found() {
    let text = r#"
        name = "instructions"
        about = "Instructions wait for a site that is offline."
        duration = "100s"
        settle = "2m"
        node = [
            { name = "above", site = "cloud", cloud = true, trusts = [{ site = "mill", classes = [] }] },
            { name = "north", site = "mill", trusts = [{ site = "cloud", classes = ["alert", "state", "pane", "raw"], uplink = true }] },
        ]
        fleet = [{ name = "presses", node = "north", devices = 1, every = "2s", answers = true, instructions_every = ["2s", "6s"] }]
        fault = [{ at = "30s", kind = "power_loss", node = "north", down = "80s" }]
    "#;
    hunt(Bug::NewestInstructionFirst, Promise::InstructionsArrive, text);
}

/// A head office steers a site of one box.
const OFFICE: &str = r#"
    name = "office"
    about = "A head office steers a site."
    duration = "60s"
    recovers_within = "2m"
    node = [
        { name = "above", site = "cloud", cloud = true, trusts = [{ site = "mill", classes = [] }] },
        { name = "north", site = "mill", trusts = [{ site = "cloud", classes = ["alert", "state", "pane", "raw"], uplink = true }] },
    ]
    fleet = [{ name = "presses", node = "north", devices = 1, every = "2s" }]
    operator = [{ name = "office", nodes = ["north"], changes = [], steers = true }]
"#;

#[test]
#[ignore = "slow: it hunts a planted bug"]
fn a_new_box_without_its_set_points_is_found() {
    let text = format!("{OFFICE}fault = [{{ at = '50s', kind = 'wipe', node = 'north' }}]");
    hunt(Bug::WishesNotCompared, Promise::SitesFollow, &text);
}

#[test]
#[ignore = "slow: it hunts a planted bug"]
fn set_points_that_expire_during_an_absence_are_found() {
    hunt(Bug::WishesNotCompared, Promise::SitesFollow, &format!("{OFFICE}leap = '45d'"));
}

#[test]
#[ignore = "slow: it hunts a planted bug"]
fn a_forgotten_rollout_is_found() {
    let text = OFFICE.replace("steers = true", "steers = true, other_rollouts = 300, every = ['8s', '12s']");
    hunt(Bug::RolloutInForceForgotten, Promise::SitesFollow, &text);
}

/// The cloud archives final events at once.
fn archiving(text: &str, config: &str) -> String {
    let cloud = "cloud = true\nconfig = { cloud = { archive_every = \"3s\" CONFIG } }\n";
    text.replace("cloud = true\n", &cloud.replace("CONFIG", config))
}

#[test]
#[ignore = "slow: it hunts a planted bug"]
fn what_is_archived_and_asked_for_twice_is_found() {
    hunt(Bug::ServeBorderTwice, Promise::OnceInTheLake, &archiving(&text("", "", ""), ""));
}

#[test]
#[ignore = "slow: it hunts a planted bug"]
fn copies_that_forget_before_the_manifest_are_found() {
    // Replicas delete once a minute, and the object store refuses most operations at that time.
    let poor = "[[fault]]\nat = \"30s\"\nkind = \"poor_store\"\nnode = \"above\"\nrefused = 0.7\nlasts = \"80s\"";
    let text = archiving(&text("", "", poor), ", hot = \"1s\"");
    hunt(Bug::ReleaseBeforeManifest, Promise::OnceInTheLake, &text);
}

#[test]
#[ignore = "slow: it hunts a planted bug"]
fn a_revision_that_counts_as_another_share_is_found() {
    let text = text("", SOUTH, "mischief = { disorder = 0.1, delay = \"8s\" }");
    let windows = "windows = [{ name = \"ten\", size = \"10s\", lateness = \"10m\" }]";
    let text = text.replace("cloud = true\n", &format!("cloud = true\nconfig = {{ {windows} }}\n"));
    let text = text.replace("lateness", "bound = \"1s\", lateness");
    hunt(Bug::CountRevisionTwice, Promise::EdgeAndCloudAgree, &text);
}

#[test]
#[ignore = "slow: a long simulation"]
fn a_store_that_lies_costs_nothing() {
    let faults = r#"
[[fault]]
at = "20s"
kind = "poor_store"
node = "above"
refused = 0.2
lied = 0.3
duplicate = 0.3
latency = ["1ms", "3s"]
lasts = "90s"

[[fault]]
every = ["10s", "20s"]
kind = "kill"
node = "above"
down = "1s"
"#;
    let text = archiving(&text("", SOUTH, faults), ", hot = \"10s\"");
    for seed in 1..=3 {
        let outcome = run(&text, seed);
        assert!(outcome.report.kept(), "seed {seed}: {:#?}", outcome.report.broken);
        let counts = &outcome.report.counts;
        assert!(counts.archived > 1000 && counts.store_failures > 5, "{counts:#?}");
    }
}

/// The replicas have deleted the events when the node finds the damage, so the site sends them again.
#[test]
#[ignore = "slow: a long simulation"]
fn objects_that_rot_are_replaced() {
    let faults = r#"
[[fault]]
at = "60s"
kind = "rot"
node = "above"
files = 4
others = 20

[[fault]]
at = "70s"
kind = "kill"
node = "above"
down = "1s"
"#;
    let text = archiving(&text("", SOUTH, faults), ", hot = \"10s\"").replace("settle = \"90s\"", "settle = \"12m\"");
    for seed in 1..=2 {
        let outcome = run(&text, seed);
        assert!(outcome.report.kept(), "seed {seed}: {:#?}", outcome.report.broken);
        assert!(outcome.report.counts.archived > 1000, "{:#?}", outcome.report.counts);
    }
}

/// Three nodes with `replicas = 1`: each peer of a failed node has a part of its events, or one peer has all.
#[test]
#[ignore = "slow: a long simulation"]
fn what_only_one_mate_of_a_lost_node_has_arrives_too() {
    let west = SOUTH.replace("south", "west").replace("\"b\"", "\"c\"");
    let faults = r#"
[[fault]]
at = "20s"
kind = "partition"
node = "above"
lasts = "45s"

[[fault]]
at = "60s"
kind = "wipe"
node = "north"
down = "3s"
"#;
    let text = text("", &format!("{SOUTH}{west}"), faults).replace("replicas = 0", "replicas = 1");
    for seed in 1..=2 {
        let report = run(&text, seed).report;
        assert!(report.kept(), "seed {seed}: {:#?}", report.broken);
    }
}

#[test]
#[ignore = "slow: a long simulation"]
fn summaries_of_a_long_outage_close_the_ledger() {
    let config = ", retention = { raw = { max_bytes = 262144, max_age = \"59m\", floor_bytes = 65536 }, summaries = { max_bytes = 8388608 } }";
    let faults = "[[fault]]\nat = \"20s\"\nkind = \"partition\"\nnode = \"above\"\nlasts = \"15m\"\n\
        [[fault]]\nevery = [\"1m\", \"4m\"]\nkind = \"power_loss\"\nnode = \"north\"\nmid_commit = true";
    let promises = "watch = \"10s\"\npromises = [\"ledger_closes\", \"thinned_not_lost\"]\nexpect = { drops = 1 }";
    let text = text(config, "", faults).replace("120s", "17m").replace("watch = \"2s\"", promises);
    let report = run(&text, 1).report;
    assert!(report.kept(), "{:#?}", report.broken);
}

fn critical_lane() -> String {
    let text = crate::scenario::shipped("critical_lane").expect("it is shipped").text;
    text.replace("duration = \"5m\"", "duration = \"130s\"")
        .replace("50000", "1")
        .replace("alerts_fired = 4", "alerts_fired = 2")
}

#[test]
#[ignore = "slow: it hunts a planted bug"]
fn alerts_that_wait_behind_events_are_found() {
    hunt(Bug::AlertsBehindEvents, Promise::CriticalInTime, &critical_lane());
}

#[test]
#[ignore = "slow: it hunts a planted bug"]
fn critical_events_that_wait_for_others_are_found() {
    // Without marks, alerts share the connection with events.
    hunt(Bug::NothingIsCritical, Promise::CriticalInTime, &critical_lane().replace("site.alert_dscp = 46", ""));
}

/// `millpond bench cloud --only outage` does the same with 30 days on 2 GB.
#[test]
#[ignore = "slow: a long simulation"]
fn a_small_disk_keeps_the_extremes_of_a_long_outage() {
    let outage = crate::outage::Outage::scaled(millpond_core::time::Span::from_secs(8 * 3600));
    let report = outage.simulate(&mut |_| {}).unwrap_or_else(|why| panic!("{why}"));
    assert_eq!(report.events, 28_800_000);
}
