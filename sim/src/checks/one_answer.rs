//! A quantity is the same at every place and by every way of asking, or the answer says what it lacks.
//!
//! The [`lists`] of readings at each place are compared with what the machines have published, and the
//! [oracle](crate::oracle) compares the places with each other. All other [`ways`] are compared with the list of their own
//! place, so that one fault is one finding.
//!
//! No place lists the readings of a [`forgotten`] device, and each has those that it has sent since.
//!
//! A warning accounts for too little. Only a doubt accounts for too much, or a warning that says so.

mod forgotten;
mod lists;
#[cfg(test)]
mod tests;
mod ways;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::{
    faults,
    tally::{Findings, Tally},
};
use crate::{
    evidence::Evidence,
    excuse::{Excuse, Excused},
    promise::Promise,
    verdict::Verdicts,
    witness::plant::{Look, Question, Vantage},
    world::core::Instant,
};

pub fn check(evidence: &Evidence, verdicts: &mut Verdicts) {
    let plants = &evidence.witness.plants;
    let all = Vec::from_iter(plants.looks.iter().filter(|look| evidence.node(&look.node).is_some()));
    for spec in &evidence.scenario.plants {
        let mut found = Found::default();
        for machine in spec.plant(evidence.seed).machines() {
            let looks = all.iter().copied().filter(|look| look.site == spec.site && look.machine == machine.name);
            let looks = Vec::from_iter(looks);
            let published = plants.published.get(&(spec.site.clone(), machine.name)).map(Vec::as_slice);
            let lost = |node: &str, acked| {
                faults::event_lost_with_disk(evidence, node, acked)
                    .or_else(|| left_on_clone(evidence, &spec.site, node, acked))
            };
            lists::check(&looks, published, &lost, &mut found);
            for look in looks {
                ways::check(look, published, &all, &mut found);
            }
        }
        if let Some(badges) = plants.badges.get(&spec.site) {
            forgotten::check(badges, evidence, &mut found);
        }
        let mut said = Findings::new(Promise::OneAnswer, &spec.site);
        said.compared(found.compared);
        found.tallies.iter().for_each(|(what, tally)| said.tell(tally, what));
        said.finish(verdicts);
    }
}

/// The excuse for a reading that only the disk of a clone has.
fn left_on_clone(evidence: &Evidence, site: &str, node: &str, acked: Instant) -> Option<Excused> {
    const DELIVERY_NS: u64 = 1_000_000_000;
    let scenario = &evidence.scenario;
    if !node.starts_with("clone-") {
        return None;
    }
    if scenario.nodes_of(site).count() == 1 && !scenario.nodes.iter().any(|node| node.cloud) {
        return Some(Excuse::CloneUnseen.by("clone"));
    }
    // The end of all faults switches a clone off while its machine still uses it.
    let is_undelivered = acked.after(DELIVERY_NS) > Instant(scenario.duration.0 as u64);
    is_undelivered.then(|| Excuse::CloneStopped.by("clone"))
}

#[derive(Default)]
struct Found {
    compared: u64,
    /// By the kind of violation.
    tallies: BTreeMap<String, Tally>,
    /// The machines of which two nodes have read one event differently. That is reported once, and not for each sum.
    doubled: BTreeSet<String>,
    /// The same for the machines of which an acknowledged reading is in no list.
    incomplete: BTreeSet<String>,
}

impl Found {
    fn tally(&mut self, what: String) -> &mut Tally {
        self.tallies.entry(what).or_default()
    }

    fn add(&mut self, look: &Look, what: &str, example: &str) {
        let place = match look.vantage {
            Vantage::Own => "at their site",
            Vantage::OtherSite => "at another site",
            Vantage::Cloud => "in the cloud",
        };
        self.tally(format!("{what} {place}")).add(|| format!("{} at {}, {example}", look.machine, look.node));
    }
}

fn response(look: &Look, question: Question) -> Option<&Value> {
    look.responses.get(&question)?.as_ref().ok()
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn warns(response: &Value) -> bool {
    items(&response["warnings"]).next().is_some()
}

/// The points that are not bad, each with its millisecond.
fn points(series: &Value) -> Vec<(i64, &Value)> {
    let is_bad = |at: usize| items(&series["quality"]["bad"]).any(|bad| *bad == at);
    let good = items(&series["points"]).enumerate().filter(|(at, _)| !is_bad(*at));
    good.filter_map(|(_, point)| Some((point[0].as_f64()? as i64, &point[1]))).collect()
}
