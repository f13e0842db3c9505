//! The swarm finds nothing new in the product, and finds the bugs that are planted.

use std::{ops::RangeInclusive, path::PathBuf};

use millpond_core::planted::{Bug, plant};

use super::{plan, run};
use crate::{
    rehearsal::{Options, Plan, Rehearsal},
    report::Report,
    swarm,
    trace_file::TraceFile,
};

fn finds_nothing(seeds: RangeInclusive<u64>) {
    for seed in seeds {
        let report = run(&swarm::draw(seed, None), seed).report;
        assert!(report.kept(), "millpond sim run swarm --seed {seed}: {:#?}", report.broken);
    }
}

fn site_holds(seed: u64) {
    let report = run(&swarm::draw_site(seed, None), seed).report;
    assert!(report.kept(), "{:#?}", report.broken);
}

#[test]
#[ignore = "slow: a long simulation"]
fn the_first_seeds_find_nothing() {
    finds_nothing(1..=10);
}

#[test]
#[ignore = "slow: a long simulation"]
fn more_seeds_find_nothing() {
    finds_nothing(11..=60);
}

#[test]
#[ignore = "slow: a long simulation"]
fn a_cell_with_frequent_news_is_still_heard() {
    site_holds(14_600);
}

#[test]
#[ignore = "slow: a long simulation"]
fn the_cloud_has_the_shifts_of_a_box_that_has_lost_a_rename() {
    site_holds(14_618);
}

#[test]
#[ignore = "slow: a long simulation"]
fn a_node_whose_only_peer_was_removed_has_reached_its_site() {
    site_holds(14_819);
}

#[test]
#[ignore = "slow: a long simulation"]
fn a_site_returns_to_its_preferred_cloud_node_without_a_pause() {
    site_holds(15_045);
}

/// The traces in a folder of this crate, each with its path.
#[expect(clippy::disallowed_methods, reason = "the traces are files of the repository")]
pub(super) fn traces_in(folder: &str) -> Vec<(PathBuf, TraceFile)> {
    let mut traces = Vec::new();
    for file in std::fs::read_dir(format!("{}/{folder}", env!("CARGO_MANIFEST_DIR"))).expect("a folder") {
        let path = file.expect("a file").path();
        let trace = TraceFile::parse(&std::fs::read_to_string(&path).expect("it is readable")).expect("a trace");
        traces.push((path, trace));
    }
    assert!(!traces.is_empty());
    traces
}

pub(super) fn replay(trace: &TraceFile, seed: u64) -> Report {
    let Plan { configs, .. } = plan(&toml::to_string(&trace.scenario).expect("a scenario"));
    let plan = Plan { scenario: trace.scenario.clone(), configs };
    Rehearsal::new(plan, Options { seed, ..trace.options() }).run().report
}

/// A change elsewhere gives a seed another course, so the faults of a trace are tried with further seeds.
fn do_no_harm(folder: &str) {
    for (path, trace) in traces_in(&format!("regressions/{folder}")) {
        for seed in [trace.seed, 1, 2] {
            let report = replay(&trace, seed);
            assert!(report.kept(), "{} with seed {seed}: {:#?}", path.display(), report.broken);
        }
    }
}

/// A pane stays as it was published, although no node has the events that it counts. With seed 2, a reading is sent again and
/// counts twice there, so the site and the cloud must warn.
#[test]
#[ignore = "slow: a long simulation"]
fn a_pane_that_outlasts_both_disks_is_right_or_warns() {
    do_no_harm("lost_disks");
}

#[test]
#[ignore = "slow: a long simulation"]
fn the_faults_that_lost_or_repeated_messages_do_no_harm() {
    do_no_harm("broker");
}

#[test]
#[ignore = "slow: a long simulation"]
fn the_faults_that_made_places_differ_do_no_harm() {
    do_no_harm("company");
}

#[test]
#[ignore = "slow: a long simulation"]
fn each_place_gives_the_same_answer_or_says_what_it_lacks() {
    do_no_harm("answers");
}

#[test]
#[ignore = "slow: a long simulation"]
fn state_survives_its_box_and_reaches_the_cloud() {
    do_no_harm("state");
}

/// The swarm finds a bug within its first 100 seeds, in a run that is sound without it. To save time, the seeds whose
/// scenarios have the `words` come first.
fn finds(bug: Bug, words: &[&str]) {
    finds_in(|seed| swarm::draw_site(seed, None), bug, words);
}

fn finds_in(draw: fn(u64) -> String, bug: Bug, words: &[&str]) {
    let first_violation = |seed: u64, bug: Option<Bug>| {
        plant(bug);
        let report = run(&draw(seed), seed).report;
        plant(None);
        report.broken.first().map(|broken| broken.detail.clone())
    };
    let mut seeds = Vec::from_iter(1..=100);
    seeds.sort_by_cached_key(|seed| !words.iter().all(|word| draw(*seed).contains(word)));
    for seed in seeds {
        if let Some(violation) = first_violation(seed, Some(bug))
            && first_violation(seed, None).is_none()
        {
            return println!("{bug:?}, seed {seed}: {violation}");
        }
    }
    panic!("{bug:?} was not found");
}

#[test]
#[ignore = "slow: it hunts a planted bug"]
fn it_finds_an_acknowledgement_before_the_commit() {
    finds(Bug::AckBeforeCommit, &["mid_commit = true"]);
}

#[test]
#[ignore = "slow: it hunts a planted bug"]
fn it_finds_gaps_that_a_query_hides() {
    finds(Bug::HideGaps, &["[[reader]]"]);
}

#[test]
#[ignore = "slow: it hunts a planted bug"]
fn it_finds_a_query_of_linked_nodes_only() {
    finds(Bug::QueryOnlyLinkedNodes, &["[[reader]]"]);
}

#[test]
#[ignore = "slow: it hunts a planted bug"]
fn it_finds_an_alert_that_is_lost_in_a_handover() {
    finds(Bug::LoseAlertInHandover, &["worn", "bearing_wear", "roams = true"]);
}

#[test]
#[ignore = "slow: it hunts a planted bug"]
fn it_finds_a_copy_that_is_not_made_again() {
    finds(Bug::NoSecondCopy, &["destroy"]);
}

#[test]
#[ignore = "slow: it hunts a planted bug"]
fn it_finds_a_wait_for_absent_nodes() {
    finds(Bug::WaitForAbsentNodes, &["destroy"]);
}

#[test]
#[ignore = "slow: it hunts a planted bug"]
fn it_finds_forgotten_outcomes_of_commands() {
    finds(Bug::ForgetCommandOutcomes, &["commands_every", "roams = true"]);
}

#[test]
#[ignore = "slow: it hunts a planted bug"]
fn it_finds_polls_of_two_nodes_that_both_count() {
    finds(Bug::UnnumberedReadings, &["meter.example", "partition"]);
}

#[test]
#[ignore = "slow: it hunts a planted bug"]
fn it_finds_the_unforwarded_events_of_a_lost_node() {
    finds(Bug::ForgetLostSinks, &["erp.example", "destroy"]);
}

#[test]
#[ignore = "slow: it hunts a planted bug"]
fn it_finds_a_sink_that_skips_a_failed_delivery() {
    finds(Bug::SkipFailedDelivery, &["receiver = \"erp.example\""]);
}

#[test]
#[ignore = "slow: it hunts a planted bug"]
fn it_finds_resent_events_that_count_as_new() {
    finds(Bug::ForgetDuplicates, &["disorder"]);
}

#[test]
#[ignore = "slow: it hunts a planted bug"]
fn it_finds_numbers_that_are_reused_after_a_restore() {
    finds(Bug::NumbersAgainAfterRestore, &["before = "]);
}

#[test]
#[ignore = "slow: it hunts a planted bug"]
fn it_finds_a_cell_that_counts_once_for_each_node() {
    finds(Bug::CountEachNodeOfCell, &["\"second\"", "\"top\"", "totals"]);
}

#[test]
#[ignore = "slow: it hunts a planted bug"]
fn it_finds_results_that_are_deleted_before_they_are_archived() {
    finds(Bug::DeleteUnarchivedResults, &["archive_every = \"1m\", hot = \"10s\"", "totals"]);
}

#[test]
#[ignore = "slow: it hunts a planted bug"]
fn it_finds_a_full_session_that_tells_no_one() {
    finds(Bug::DropInSilence, &["session_messages_max"]);
}

#[test]
#[ignore = "slow: it hunts a planted bug"]
fn it_finds_a_right_clock_that_is_doubted_for_a_wrong_peer() {
    // Few draws have a wrong clock, a peer and a cloud, and no other fault that may keep these apart.
    fn draw(number: u64) -> String {
        let fits = |text: &String| {
            let mut kinds = text.lines().filter(|line| line.starts_with("kind = "));
            ["clock_set_right", "south", "uplink", "[[plant]]"].iter().all(|word| text.contains(word))
                && kinds.all(|kind| kind.contains("clock_"))
        };
        (1..).map(|seed| swarm::draw(seed, None)).filter(fits).nth(number as usize - 1).unwrap()
    }
    finds_in(draw, Bug::DoubtForOneWitness, &[]);
}
