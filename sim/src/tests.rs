//! Whole runs.

mod cloud;
mod company;
mod connectors;
mod corrections;
mod derived;
mod learned;
mod once;
mod oracle;
mod other_sites;
mod planted;
mod queries;
mod regressions;
mod shelving;
mod shifts;
mod site;
mod story;
mod streams;
mod supervision;
mod survivors;
mod swarm;
mod twins;
mod withdrawals;

use std::sync::Arc;

use millpond_core::erased::Erased;
use rand::{SeedableRng, rngs::StdRng};

use crate::{
    ambient::{self, Ambient},
    promise::Promise,
    rehearsal::{Options, Outcome, Plan, Rehearsal},
    scenario::{self, Fault, SHIPPED, Scenario, Shipped},
    world::core::{HostId, Instant},
};

/// The promise holds in a scenario that comes with the program, at the length it has in searches.
fn keeps(name: &str, promise: Promise, seeds: &[u64]) {
    let mut plan = plan(scenario::shipped(name).expect("it is shipped").text);
    plan.scenario = plan.scenario.brief();
    for seed in seeds {
        let options = Options { seed: *seed, ..Options::default() };
        let report = Rehearsal::new(plan.clone(), options).run().report;
        assert_ne!(report.holds(promise), Some(false), "{seed}: {:#?}", report.broken);
    }
}

pub fn plan(text: &str) -> Plan {
    let scenario = Scenario::parse(text).unwrap_or_else(|error| panic!("{error}"));
    let configs = scenario.nodes.iter().map(|node| {
        node.config
            .clone()
            .try_into()
            .map(Erased::into_inner)
            .unwrap_or_else(|error| panic!("{}: {error}", scenario.name))
    });
    Plan { configs: configs.collect(), scenario }
}

pub fn run(text: &str, seed: u64) -> Outcome {
    Rehearsal::new(plan(text), Options { seed, ..Options::default() }).run()
}

const SMALL: &str = r#"
name = "small"
about = "A few devices and a power loss."
duration = "60s"
settle = "20s"

[[node]]
name = "edge"

[[node.config.windows]]
name = "ten"
kind = "tumbling"
size = "10s"

[[fleet]]
node = "edge"
devices = 5

[[fault]]
at = "20s"
kind = "power_loss"
node = "edge"
mid_commit = true
"#;

#[test]
fn shipped_scenarios_can_be_read() {
    for scenario in SHIPPED {
        let plan = plan(scenario.text);
        assert_eq!(plan.scenario.name, scenario.name);
    }
}

/// Every seed must meet a scenario's expectations, so its faults must be frequent enough even if all pauses are long.
#[test]
fn every_seed_has_the_faults_that_a_scenario_expects() {
    for Shipped { name, text } in SHIPPED {
        let scenario = plan(text).scenario;
        let expect = &scenario.expect;
        let is_mid_commit = |fault: &Fault| matches!(fault, Fault::PowerLoss { mid_commit: true, .. });
        let needed: [(u64, &dyn Fn(&Fault) -> bool); 4] = [
            (expect.power_losses, &|fault| matches!(fault, Fault::PowerLoss { .. } | Fault::Wipe { .. })),
            (expect.power_losses_mid_commit, &is_mid_commit),
            (expect.refusals.min(1), &|fault| matches!(fault, Fault::FullDisk { .. })),
            (expect.store_failures.min(1), &|fault| matches!(fault, Fault::PoorStore { .. })),
        ];
        for seed in 0..200 {
            let faults = scenario::timeline(&scenario, &mut StdRng::seed_from_u64(seed));
            for (least, is_one) in needed {
                let found = faults.iter().filter(|injection| is_one(&injection.fault)).count() as u64;
                assert!(found >= least, "{name} with seed {seed}: {found} faults, at least {least} are expected");
            }
        }
    }
}

/// The disk of a node that deletes its oldest events was once full only while it held less than its retention floor.
#[test]
#[ignore = "slow: a long simulation"]
fn a_full_disk_deletes_something_with_every_seed() {
    let report = run(scenario::shipped("disk_full").expect("it is shipped").text, 910_017).report;
    assert!(report.kept(), "{:#?}", report.broken);
}

#[test]
fn a_small_run_keeps_its_promises() {
    let outcome = run(SMALL, 1);
    println!("{:#?}", outcome.report);
    assert!(outcome.report.kept());
    assert_eq!(outcome.report.counts.measured, outcome.report.counts.acknowledged);
}

#[test]
fn the_same_seed_is_the_same_run_and_another_is_not() {
    let hash = |seed| run(SMALL, seed).report.hash;
    assert_eq!(hash(7), hash(7));
    assert_ne!(hash(7), hash(8));
}

#[test]
fn a_run_takes_neither_time_nor_randomness_from_the_real_world() {
    // A first run does the process-wide initialization.
    let short = SMALL.replace("60s", "12s").replace("at = \"20s\"", "at = \"5s\"").replace("20s", "1s");
    run(&short, 1);
    let (_, ambient) = ambient::count(|| run(&short, 2));
    assert_eq!(ambient, Ambient { harmless: ambient.harmless, ..Ambient::default() });
    assert!(ambient.harmless > 100, "the count counts");
}

#[test]
fn the_first_event_that_differs_is_named() {
    let mut first = Rehearsal::new(plan(SMALL), Options { seed: 3, ..Options::default() });
    first.world().core().tracer.lock().record();
    while first.step() {}
    let record = Arc::new(first.world().core().tracer.lock().take_record());
    assert!(record.len() > 1000);

    let again = |disturb: bool| {
        let mut again = Rehearsal::new(plan(SMALL), Options { seed: 3, ..Options::default() });
        again.world().core().tracer.lock().compare(record.clone());
        while again.step() {
            if disturb && again.progress().0 == Instant(30_000_000_000) {
                again.world().core().note(HostId(1), "disturbance", b"");
            }
        }
        again.world().core().tracer.lock().divergence().cloned()
    };
    assert!(again(false).is_none(), "{:#?}", again(false));
    let parts = again(true).expect("the disturbance is found");
    assert_eq!((parts.kind, parts.at), ("disturbance", Instant(30_000_000_000)));
    assert!(parts.backtrace.contains("the_first_event_that_differs_is_named"), "{}", parts.backtrace);
}

#[test]
fn devices_wear_the_clothes_of_the_users_own_schema() {
    let text = r#"
name = "own"
about = "Devices of a type of the user's own."
duration = "90s"
settle = "20s"

[[node]]
name = "edge"

[[node.config.device_types]]
name = "kiln"
devices = ["kiln-*"]
schema = "kiln"

[[node.config.schemas]]
name = "kiln"
version = 1
additional = false

[node.config.schemas.metrics]
heat = { type = "f64", unit = "Cel", min = 20.0, max = 1200.0, required = true }
vibration = { type = "f64", min = 0.0 }
turns = { type = "i64", min = 0.0 }
lit = { type = "bool" }

[[node.config.windows]]
name = "ten"
kind = "tumbling"
size = "10s"

[[node.config.rules]]
name = "shakes"
for = "5s"
when = { type = "threshold", metric = "vibration", op = ">", value = 9.0 }

[[fleet]]
node = "edge"
devices = 6
device_type = "kiln"
breaks = [{ device = "kiln-0003", fault = "bearing_wear", at = "20s", repaired = "70s" }]
"#;
    let Outcome { report, evidence } = run(text, 4);
    assert!(report.kept(), "{:#?}", report.broken);
    assert_eq!((report.counts.stored, report.counts.dead_letters), (report.counts.measured, 0));
    assert_eq!(report.counts.alerts, 1);
    assert_eq!(evidence.witness.devices[2].name, "kiln-0003");
}

#[test]
fn a_computed_metric_reaches_windows_and_rules_under_power_losses() {
    let text = r#"
name = "computed"
about = "A rule and a window on a computed metric."
duration = "90s"
settle = "20s"
fault = [{ every = ["5s", "15s"], kind = "power_loss", node = "edge", mid_commit = true, down = ["100ms", "2s"] }]

[[node]]
name = "edge"
config.plant.computed = [{ name = "shaking", devices = ["*"], expr = "vibration * 100" }]
config.windows = [{ name = "ten", size = "10s", lateness = "10m" }]
config.rules = [{ name = "shakes", when = { type = "threshold", metric = "shaking", op = ">", value = 700.0, clear = 500.0 } }]

[[fleet]]
node = "edge"
devices = 4
breaks = [{ device = "press-0001", fault = "bearing_wear", at = "20s", repaired = "70s" }]
"#;
    let Outcome { report, .. } = run(text, 4);
    assert!(report.kept(), "{:#?}", report.broken);
    assert_eq!((report.counts.stored, report.counts.alerts), (report.counts.measured, 1));
}

#[test]
fn the_alert_about_a_receiver_that_is_down_reaches_only_the_other_one() {
    let text = r#"
name = "receiver_down"
about = "One of two receivers is unreachable for long enough to raise an alert."
duration = "12m"
settle = "6m"
watch = "60s"
receivers = ["down.example", "up.example"]
fault = [{ at = "0s", kind = "partition", node = "edge", whom = "down.example", lasts = "11m" }]
fleet = [{ node = "edge", devices = 1, every = "20s" }]

[[node]]
name = "edge"
config.webhooks = [{ name = "down", url = "http://down.example/hook" }, { name = "up", url = "http://up.example/hook" }]
config.rules = [{ name = "always", when = { type = "threshold", metric = "vibration", op = ">", value = -1.0 } }]
"#;
    let Outcome { report, evidence } = run(text, 1);
    assert!(report.kept(), "{:#?}", report.broken);
    let notifications = evidence.witness.notifications.iter();
    let about_outage = notifications.filter(|notified| notified.body["rule"] == "millpond-receiver-down");
    let receivers: Vec<&str> = about_outage.map(|notified| &*notified.receiver).collect();
    assert_eq!(receivers, ["up.example"; 2], "its beginning and its end");
}

/// Four minutes of a scenario.
fn short(name: &str) {
    run_for("4m", name);
}

/// The beginning of a scenario: of one node with three seeds, of several with one. `millpond sim search` tries others.
fn run_for(duration: &str, name: &str) {
    let mut plan = plan(crate::scenario::shipped(name).unwrap().text);
    plan.scenario.brief = Some(duration.parse().unwrap());
    plan.scenario = plan.scenario.brief();
    // The tests of the whole program run each scenario with the first seed.
    for seed in if plan.scenario.nodes.len() > 1 { 2..=2 } else { 1..=3 } {
        println!("millpond sim run {name} --seed {seed} --set duration={duration}");
        let report = Rehearsal::new(plan.clone(), Options { seed, ..Options::default() }).run().report;
        assert!(report.kept(), "{name} with seed {seed}: {:#?}", report.broken);
    }
}

#[test]
#[ignore = "slow: a long simulation"]
fn offline_24h_keeps_its_promises() {
    short("offline_24h");
}

#[test]
#[ignore = "slow: a long simulation"]
fn crash_storm_keeps_its_promises() {
    short("crash_storm");
}

#[test]
#[ignore = "slow: a long simulation"]
fn disk_full_keeps_its_promises() {
    // A node that deletes its oldest events needs eleven minutes to have free space again, and comparable windows.
    run_for("14m", "disk_full");
}

#[test]
#[ignore = "slow: a long simulation"]
fn clock_jumps_keeps_its_promises() {
    short("clock_jumps");
}

#[test]
#[ignore = "slow: a long simulation"]
fn reconnect_storm_keeps_its_promises() {
    short("reconnect_storm");
}

#[test]
#[ignore = "slow: a long simulation"]
fn subscribers_move_keeps_its_promises() {
    short("subscribers_move");
}

#[test]
#[ignore = "slow: a long simulation"]
fn subscribers_away_keeps_its_promises() {
    short("subscribers_away");
}

#[test]
#[ignore = "slow: a long simulation"]
fn poison_device_keeps_its_promises() {
    short("poison_device");
}

#[test]
#[ignore = "slow: a long simulation"]
fn critical_lane_keeps_its_promises() {
    run_for("2m", "critical_lane");
}

#[test]
#[ignore = "slow: a long simulation"]
fn sealed_history_keeps_its_promises() {
    let report = run(scenario::shipped("sealed_history").expect("it is shipped").text, 1).report;
    assert!(report.kept(), "{:#?}", report.broken);
}

#[test]
#[ignore = "slow: a long simulation"]
fn flash_slow_keeps_its_promises() {
    short("flash_slow");
}

#[test]
#[ignore = "slow: a long simulation"]
fn node_dies_keeps_its_promises() {
    short("node_dies");
}

#[test]
#[ignore = "slow: a long simulation"]
fn partition_heals_keeps_its_promises() {
    short("partition_heals");
}

#[test]
#[ignore = "slow: a long simulation"]
fn wrong_clocks_keeps_its_promises() {
    short("wrong_clocks");
}

#[test]
#[ignore = "slow: a long simulation"]
fn node_restored_keeps_its_promises() {
    short("node_restored");
}

#[test]
#[ignore = "slow: a long simulation"]
fn node_wiped_keeps_its_promises() {
    short("node_wiped");
}

#[test]
#[ignore = "slow: a long simulation"]
fn rolling_restart_keeps_its_promises() {
    short("rolling_restart");
}

#[test]
#[ignore = "slow: a long simulation"]
fn site_to_site_keeps_its_promises() {
    short("site_to_site");
}

#[test]
#[ignore = "slow: a long simulation"]
fn flaky_lte_keeps_its_promises() {
    short("flaky_lte");
}

#[test]
#[ignore = "slow: a long simulation"]
fn history_epoch_keeps_its_promises() {
    short("history_epoch");
}

#[test]
#[ignore = "slow: a long simulation"]
fn expired_certificate_keeps_its_promises() {
    short("expired_certificate");
}

#[test]
#[ignore = "slow: a long simulation"]
fn version_skew_keeps_its_promises() {
    short("version_skew");
}

/// A cloud and one node that delivers to it.
const CLOUD: &str = r#"
name = "cloud"
about = "A cloud and a box."
duration = "1s"

[[node]]
name = "above"
site = "cloud"
cloud = true
trusts = [{ site = "mill", classes = [] }]

[[node]]
name = "north"
site = "mill"
trusts = [{ site = "cloud", classes = ["alert", "state", "pane", "raw"], uplink = true }]
"#;

#[test]
fn a_cloud_that_cannot_be_is_refused_with_the_place() {
    assert!(Scenario::parse(CLOUD).is_ok());
    let complains = |from: &str, to: &str, place: &str, words: &str| {
        let text = CLOUD.replace(from, to);
        assert_ne!(text, CLOUD);
        let said = Scenario::parse(&text).expect_err("it is refused").to_string();
        assert!(said.starts_with(place) && said.contains(words), "{said}");
    };
    complains("site = \"cloud\"\ncloud", "cloud", "node[0].cloud", "give it a `site`");
    complains("cloud = true", "cloud = false", "node[1].trusts[0].uplink", "no node of site `cloud`");
    complains(
        "name = \"north\"\nsite = \"mill\"",
        "name = \"north\"",
        "node[1].trusts[0].uplink",
        "belongs to no site",
    );
    complains(
        "\"mill\", classes = []",
        "\"forge\", classes = []",
        "node[1].trusts[0].uplink",
        "does not trust site `mill`",
    );
    let uplink = "uplink = true";
    complains(uplink, "uplink = true, budget = { rate = 1 }", "node[1].trusts[0].budget", "at least 100");
    let rollout = "\n[[rollout]]\nnode = \"north\"\nat = \"1s\"\nrules = {}\nends = \"done\"\n";
    let said = Scenario::parse(&format!("{CLOUD}{rollout}")).expect_err("it is no cloud").to_string();
    assert!(said.starts_with("rollout[0].node"), "{said}");
    let again = "\n[[node]]\nname = \"beside\"\nsite = \"cloud\"\ncloud = true\n";
    assert!(Scenario::parse(&format!("{CLOUD}{again}")).is_ok());
}
