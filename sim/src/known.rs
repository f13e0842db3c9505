//! The defects that the swarm is known to find. `sim/findings/list.toml` has them, and a shrunk trace of each is beside it.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::{
    evidence::Evidence,
    promise::Broken,
    report::Report,
    scenario::{Injection, Subscription},
};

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
    /// It shows only under this circumstance.
    pub needs: Circumstance,
}

/// What a run has in common with those in which a defect shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Circumstance {
    /// A fault has hit a node with peers, or the connections of its devices.
    SiteFault,
    /// A member of a shared subscription has changed its node.
    MemberMoved,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KnownFindings {
    #[serde(rename = "finding")]
    pub all: Vec<KnownFinding>,
}

impl Circumstance {
    pub fn of(evidence: &Evidence) -> BTreeSet<Circumstance> {
        let scenario = &evidence.scenario;
        let has_peers = |node: &str| {
            scenario.nodes.iter().any(|peer| !peer.cloud && peer.name != node && evidence.are_mates(&peer.name, node))
        };
        let mut all = BTreeSet::new();
        for Injection { fault, .. } in &evidence.injections {
            let fleet = scenario.fleets.iter().find(|fleet| fault.fleet() == Some(&fleet.name));
            let node = fault.node().or(fleet.map(|fleet| &*fleet.node));
            if node.is_some_and(has_peers) {
                all.insert(Circumstance::SiteFault);
            }
        }
        for (spec, chat) in scenario.subscribers.iter().zip(&evidence.witness.chats) {
            let mut logins = chat.subscribers.iter().flat_map(|member| member.logins.windows(2));
            if spec.subscription == Subscription::Shared && logins.any(|pair| pair[0].node != pair[1].node) {
                all.insert(Circumstance::MemberMoved);
            }
        }
        all
    }
}

impl KnownFinding {
    pub fn explains(&self, broken: &Broken, report: &Report) -> bool {
        self.kinds.contains(&broken.kind()) && report.circumstances.contains(&self.needs)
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
