//! The further runs with which a run is compared: the same without faults, and that of the unfailing node.

use std::{collections::BTreeMap, sync::Arc};

use millpond_actors::settings::Ack;
use millpond_core::time::Span;
use millpond_node::config::Config;

use super::{Options, Plan, Rehearsal};
use crate::{
    asking::Response,
    evidence::Evidence,
    oracle::{Answer, Notes, Place, Script, input::UnknownInput},
    scenario::{Expect, NodeSpec, Scenario},
    witness::Witness,
};

/// Runs a plan without faults and checks, and returns what its clients have seen. Its nodes log nothing.
fn observe(plan: Plan, seed: u64) -> Witness {
    let _silence = tracing::subscriber::set_default(tracing::subscriber::NoSubscriber::new());
    let mut rehearsal = Rehearsal::new(plan, Options { seed, injections: Some(Vec::new()) });
    while rehearsal.step() {}
    rehearsal.power_off_all();
    rehearsal.floor.take_witness()
}

/// The answers to the assertions. `None` if no assertion needs them, or if the run itself had no faults.
pub(super) fn without_faults(plan: &Plan, evidence: &Evidence) -> Option<BTreeMap<(usize, String), Response>> {
    let is_needed = plan.scenario.assertions.iter().any(|assertion| assertion.same_as.is_some());
    if !is_needed || evidence.injections.is_empty() {
        return None;
    }
    // It lasts as long as the run with faults did, so both are asked at the same time.
    let recovers_within = plan.scenario.recovers_within.filter(|_| plan.scenario.leap.is_some());
    let scenario = Scenario { oracle: false, recovers_within, ..plan.scenario.clone() };
    Some(observe(Plan { scenario, configs: plan.configs.clone() }, evidence.seed).asserted)
}

/// The answers of the unfailing node, by the first node of each site. Only those are returned whose input is known.
pub(super) fn unfailing(plan: &Plan, evidence: &Evidence) -> BTreeMap<String, Vec<Answer>> {
    let scenario = &plan.scenario;
    let notes = &evidence.witness.oracle;
    let mut all = BTreeMap::new();
    for first in scenario.first_nodes().filter(|_| scenario.has_oracle()) {
        let own = notes.answers.iter().filter(|answer| answer.about == first.name && answer.place == Place::Own);
        let own = own.filter(|answer| evidence.node(&answer.node).is_some());
        let Some(asked) = own.clone().next() else { continue };
        let questions = own.filter(|answer| answer.node == asked.node).map(|answer| answer.asked.clone());
        let questions = Vec::from_iter(questions);
        let mut unknown = UnknownInput::of(evidence, first);
        if questions.iter().all(|asked| unknown.concerns(asked)) {
            continue;
        }
        let taken = notes.taken.iter().filter(|taken| evidence.are_mates(&taken.node, &first.name));
        let script = Script { taken: taken.cloned().collect(), questions };
        let at = scenario.nodes.iter().position(|node| node.name == first.name).expect("it is one of them");
        let plan = alone(scenario, first, plan.configs[at].clone(), script);
        let Notes { mut answers, uncertain, .. } = observe(plan, evidence.seed).oracle;
        uncertain.iter().for_each(|request| unknown.add(request));
        answers.retain(|answer| !unknown.concerns(&answer.asked));
        all.insert(first.name.clone(), answers);
    }
    all
}

/// The first node of a site with a sound clock and disk, and with no peers and no clients but the script.
fn alone(scenario: &Scenario, first: &NodeSpec, mut config: Config, script: Script) -> Plan {
    (config.site.ack, config.site.seeds) = (Some(Ack::Local), Vec::new());
    // The script sends one message at a time, and must not fall behind.
    (config.store.linger, config.store.write_bytes_per_day) = (Some(Span::ZERO), None);
    let node = NodeSpec {
        disk: Default::default(),
        clock: Default::default(),
        founder: first.site.is_some(),
        trusts: Vec::new(),
        ..first.clone()
    };
    let scenario = Scenario {
        recovers_within: None,
        nodes: vec![node],
        fleets: Vec::new(),
        operators: Vec::new(),
        rollouts: Vec::new(),
        firmware: Vec::new(),
        update: None,
        readers: Vec::new(),
        subscribers: Vec::new(),
        presences: Vec::new(),
        requests: Vec::new(),
        assertions: Vec::new(),
        promises: Vec::new(),
        expect: Expect::default(),
        oracle: false,
        script: Some(Arc::new(script)),
        ..scenario.clone()
    };
    Plan { scenario, configs: vec![config] }
}
