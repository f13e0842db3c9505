//! Faults of the product that the swarm finds and that are not fixed yet.
//!
//! Unlike an [excuse](crate::excuse), such a fault still breaks its promise. The list only tells it from a new one. Each
//! has a scenario of its name in `sim/known`, and a test requires that this still shows it.

use std::sync::LazyLock;

use serde::Deserialize;

use crate::{
    promise::{Broken, Promise},
    report::Report,
};

pub static KNOWN: LazyLock<Vec<Known>> = LazyLock::new(|| {
    let list: List = millpond_core::toml_text::parse(include_str!("../known/list.toml")).expect("a test reads it");
    list.faults
});

#[derive(Deserialize)]
struct List {
    #[serde(rename = "fault", default)]
    faults: Vec<Known>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Known {
    pub name: String,
    /// What has to change to fix it.
    pub subject: String,
    pub about: String,
    promise: Promise,
    /// The [kind](Broken::kind) of the violation begins with one of these.
    kinds: Vec<String>,
    /// It takes one of these faults. Default: none.
    #[serde(default)]
    after: Vec<String>,
}

impl Known {
    pub fn explains(&self, broken: &Broken, report: &Report) -> bool {
        let kind = broken.kind();
        broken.promise == Some(self.promise)
            && self.kinds.iter().any(|known| kind.starts_with(known))
            && (self.after.is_empty() || self.after.iter().any(|fault| report.faults.contains_key(fault)))
    }
}

impl Report {
    pub fn known(&self, broken: &Broken) -> Option<&'static Known> {
        KNOWN.iter().find(|known| known.explains(broken, self))
    }

    /// The violations that no known fault explains.
    pub fn news(&self) -> Vec<&Broken> {
        self.broken.iter().filter(|broken| self.known(broken).is_none()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{plan, run};

    #[expect(clippy::disallowed_methods, reason = "the scenarios are files of the repository")]
    fn scenario(known: &Known) -> String {
        let path = format!("{}/known/{}.toml", env!("CARGO_MANIFEST_DIR"), known.name);
        std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{path}: {error}"))
    }

    #[test]
    fn each_has_a_scenario_that_checks_its_promise() {
        for known in KNOWN.iter() {
            assert!(plan(&scenario(known)).scenario.checks(known.promise), "{}", known.name);
        }
    }

    /// Any change gives a seed another course, so several are tried.
    #[test]
    #[ignore = "slow: a long simulation"]
    fn each_is_still_there() {
        for known in KNOWN.iter() {
            let shows = |seed| {
                let report = run(&scenario(known), seed).report;
                report.broken.iter().any(|broken| known.explains(broken, &report))
            };
            assert!((1..=8).any(shows), "{} is fixed: remove it, and move its scenario to the regressions", known.name);
        }
    }
}
