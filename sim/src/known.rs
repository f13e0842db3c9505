//! The defects that the swarm is known to find. `sim/findings/list.toml` has them, and a shrunk trace of each is beside it.

use serde::Deserialize;

use crate::{promise::Broken, report::Report};

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KnownFinding {
    /// Also that of its trace.
    pub name: String,
    /// The part of the product that has the defect.
    pub part: String,
    pub about: String,
    /// The [kinds](Broken::kind) of violations that it causes.
    pub kinds: Vec<String>,
    /// It takes one of these: a kind of fault, `site_fault` for any at a node with peers, or `too_few_peers`.
    pub needs: Vec<String>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KnownFindings {
    #[serde(rename = "finding")]
    pub all: Vec<KnownFinding>,
}

impl KnownFinding {
    pub fn explains(&self, broken: &Broken, report: &Report) -> bool {
        let has = |need: &String| match need.as_str() {
            "too_few_peers" => report.lacks_peers,
            "site_fault" => report.has_site_fault,
            fault => report.faults.contains_key(fault),
        };
        self.kinds.contains(&broken.kind()) && self.needs.iter().any(has)
    }
}

impl KnownFindings {
    /// # Panics
    /// Never: a test reads the list.
    pub fn of_this_version() -> KnownFindings {
        toml::from_str(include_str!("../findings/list.toml")).expect("the list of findings is valid")
    }

    pub fn find(&self, broken: &Broken, report: &Report) -> Option<&KnownFinding> {
        self.all.iter().find(|finding| finding.explains(broken, report))
    }

    /// The violations of a run that no finding explains.
    pub fn unexplained<'a>(&self, report: &'a Report) -> Vec<&'a Broken> {
        report.broken.iter().filter(|broken| self.find(broken, report).is_none()).collect()
    }
}
