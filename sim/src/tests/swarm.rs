//! The swarm finds nothing but the known defects, and still finds those.

use std::ops::RangeInclusive;

use millpond_core::planted::{Bug, plant};

use super::{plan, run};
use crate::{
    known::KnownFindings,
    rehearsal::{Options, Plan, Rehearsal},
    swarm,
    trace_file::TraceFile,
};

const FINDINGS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/findings");

fn finds_nothing_new(seeds: RangeInclusive<u64>) {
    let known = KnownFindings::of_this_version();
    for seed in seeds {
        let report = run(&swarm::draw(seed, None), seed).report;
        let new = known.unexplained(&report);
        assert!(new.is_empty(), "millpond sim run swarm --seed {seed}: {new:#?}");
    }
}

#[test]
fn the_first_seeds_find_nothing_new() {
    finds_nothing_new(1..=10);
}

#[test]
#[ignore = "slow: a long simulation"]
fn more_seeds_find_nothing_new() {
    finds_nothing_new(11..=60);
}

/// A change elsewhere gives a seed another course, so the faults of a trace are tried with further seeds.
#[test]
#[ignore = "slow: a long simulation"]
#[expect(clippy::disallowed_methods, reason = "the traces are files of the repository")]
fn each_known_defect_still_shows() {
    for finding in KnownFindings::of_this_version().all {
        let text = std::fs::read_to_string(format!("{FINDINGS}/{}.toml", finding.name)).expect("it has a trace");
        let trace = TraceFile::parse(&text).expect("a trace");
        let Plan { configs, .. } = plan(&toml::to_string(&trace.scenario).expect("a scenario"));
        let shows = |seed: u64| {
            let plan = Plan { scenario: trace.scenario.clone(), configs: configs.clone() };
            let report = Rehearsal::new(plan, Options { seed, ..trace.options() }).run().report;
            report.broken.iter().any(|broken| finding.explains(broken, &report))
        };
        let mut seeds = [trace.seed].into_iter().chain(1..=40);
        assert!(seeds.any(shows), "{} no longer shows: take it from the list, and make it a regression", finding.name);
    }
}

/// The swarm finds a bug within 100 seeds, in a run that is sound without it. The search begins at the seed that found it last.
fn finds(bug: Bug, first_seed: u64) {
    let known = KnownFindings::of_this_version();
    let is_broken = |seed: u64, bug: Option<Bug>| {
        plant(bug);
        let report = run(&swarm::draw(seed, None), seed).report;
        plant(None);
        known
            .unexplained(&report)
            .first()
            .inspect(|broken| println!("{bug:?}, seed {seed}: {}", broken.detail))
            .is_some()
    };
    let mut seeds = (first_seed..=100).chain(1..first_seed);
    assert!(seeds.any(|seed| is_broken(seed, Some(bug)) && !is_broken(seed, None)), "{bug:?} was not found");
}

macro_rules! planted {
    ($($name:ident: $bug:ident from $seed:literal,)*) => {$(
        #[test]
        #[ignore = "slow: it hunts a planted bug"]
        fn $name() {
            finds(Bug::$bug, $seed);
        }
    )*};
}

planted! {
    it_finds_an_acknowledgement_before_the_commit: AckBeforeCommit from 1,
    it_finds_gaps_that_a_query_hides: HideGaps from 1,
    it_finds_a_query_of_linked_nodes_only: QueryOnlyLinkedNodes from 1,
    it_finds_excluded_events_in_panes: KeepExcludedInPanes from 1,
    it_finds_an_alert_that_is_lost_in_a_handover: LoseAlertInHandover from 1,
    it_finds_forgotten_outcomes_of_commands: ForgetCommandOutcomes from 1,
    it_finds_edits_that_an_epoch_loses: ForgetUnsentEdits from 1,
    it_finds_a_copy_that_is_not_made_again: NoSecondCopy from 1,
    it_finds_a_wait_for_absent_nodes: WaitForAbsentNodes from 1,
    it_finds_polls_of_two_nodes_that_both_count: UnnumberedReadings from 1,
    it_finds_the_unforwarded_events_of_a_lost_node: ForgetLostSinks from 1,
    it_finds_numbers_that_are_reused_after_a_restore: NumbersAgainAfterRestore from 1,
}
