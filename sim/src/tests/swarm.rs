//! The swarm finds nothing but the known defects, and still finds those.

use std::ops::RangeInclusive;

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
