//! The differences that the oracle has found, and that are not fixed yet: `known.toml`.

use std::sync::LazyLock;

use millpond_core::schema::Pattern;
use serde::Deserialize;

static FINDINGS: LazyLock<List> =
    LazyLock::new(|| millpond_core::toml_text::parse(include_str!("known.toml")).expect("a test reads it"));

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct List {
    #[serde(rename = "finding", default)]
    findings: Vec<Finding>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Finding {
    /// Also that of the trace in `sim/known` which shows it.
    pub name: String,
    /// What is wrong, in one sentence.
    pub about: String,
    /// Patterns for the differences that it accounts for, as a report words them.
    pub differences: Vec<String>,
    /// A pattern for the question with both answers. Default: any.
    pub example: Option<String>,
    /// It needs a scenario with all these words, as a trace has it. Default: any.
    #[serde(default)]
    pub needs: Vec<String>,
    /// It needs a scenario with one of these words. Default: any.
    #[serde(default)]
    pub needs_one: Vec<String>,
    /// It needs a site of which each node has lost its disk. Default: false.
    #[serde(default)]
    pub all_disks_lost: bool,
    /// It needs a site of several nodes. Default: false.
    #[serde(default)]
    pub with_peers: bool,
    /// It needs one of these kinds of faults. Default: it needs none.
    #[serde(default)]
    pub after: Vec<String>,
}

/// What a finding may depend on.
pub struct Run {
    /// The kinds of its faults.
    pub faults: Vec<&'static str>,
    /// The site in question has one node.
    pub is_only_box: bool,
    pub has_lost_all_disks: bool,
    /// As TOML.
    pub scenario: String,
}

pub fn all() -> &'static [Finding] {
    &FINDINGS.findings
}

/// The finding that accounts for a difference.
pub fn of(difference: &str, example: &str, run: &Run) -> Option<&'static Finding> {
    let is_in_scenario = |words: &String| run.scenario.contains(words);
    all().iter().find(|finding| {
        finding.differences.iter().any(|pattern| Pattern::new(pattern).matches(difference))
            && finding.example.iter().all(|pattern| Pattern::new(pattern).matches(example))
            && (finding.after.is_empty() || finding.after.iter().any(|kind| run.faults.contains(&kind.as_str())))
            && (run.has_lost_all_disks || !finding.all_disks_lost)
            && !(run.is_only_box && finding.with_peers)
            && finding.needs.iter().all(is_in_scenario)
            && (finding.needs_one.is_empty() || finding.needs_one.iter().any(is_in_scenario))
    })
}
