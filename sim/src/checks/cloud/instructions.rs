//! What a node of a cloud has accepted for a device arrives once and in order, and the remaining nodes know the result.

use crate::{
    checks::{
        faults,
        messages_arrive::has_node,
        tally::{Findings, Tally},
    },
    evidence::Evidence,
    excuse::Excuse,
    promise::Promise,
    world::core::Instant,
};

/// A command may be on its way again while its answer is acknowledged.
const CROSSING_NS: u64 = 1_000_000_000;

pub fn check(cloud: &str, evidence: &Evidence) -> Findings {
    let mut said = Findings::new(Promise::InstructionsArrive, cloud);
    let (witness, [mut lost, mut repeated, mut unknown, mut unset]) = (&evidence.witness, <[Tally; 4]>::default());
    let mut overtaken = Tally::default();
    // Several nodes order commands by their clocks.
    let has_one_order = evidence.scenario.nodes.len() == 2;
    for (id, command) in
        witness.commands.iter().enumerate().filter(|(_, of)| of.is_accepted && of.cloud.as_deref() == Some(cloud))
    {
        let name = || format!("{id} for {}, accepted by {}", command.device, command.node);
        if !has_node(evidence, command) {
            continue;
        }
        said.compared(1);
        let home = witness.by_name.get(&command.device).map(|at| &witness.devices[*at as usize].node);
        // The cloud does not send again what a node of the site has taken.
        let taken =
            command.arrivals.first().map(|(at, node)| (*at, node)).or(home.map(|home| (command.accepted_at, home)));
        let excused = taken.and_then(|(at, node)| faults::lost_with_disk(evidence, node, at));
        if command.is_overtaken && has_one_order {
            overtaken.add_unless(excused, name);
        }
        match command.arrivals.last() {
            None => lost.add_unless(excused, name),
            Some((at, node)) if at.0 > command.answered.0.saturating_add(CROSSING_NS) => {
                let answered_at = command.arrivals.iter().rfind(|(time, _)| *time <= command.answered);
                let partition = answered_at.and_then(|(_, other)| {
                    let apart = |time: Instant| {
                        faults::during(evidence, (time, time), |fault| faults::parts(fault, node, other))
                    };
                    apart(command.answered).and(apart(*at))
                });
                let untold = partition.map(|partition| Excuse::CommandAgain.by(partition.fault.name()));
                repeated.add_unless(excused.or(untold), name)
            }
            Some(_) => {}
        }
        let site =
            evidence.scenario.nodes.iter().find(|node| Some(&node.name) == home).and_then(|node| node.site.as_deref());
        for node in &evidence.nodes {
            let status = command.statuses.get(&node.name).unwrap_or_default();
            let is_set =
                || status["desired"][id.to_string()] == true && status["desired"]["last"].as_u64() >= Some(id as u64);
            if evidence.site_of(node) == Some(cloud) && status["answer"]["command"] != id {
                unknown.add_unless(excused, || format!("{}: {} says {status}", name(), node.name));
            } else if evidence.site_of(node) == site && command.is_set && !is_set() {
                unset.add_unless(excused, || format!("{}: {} has {}", name(), node.name, status["desired"]));
            }
        }
    }
    said.tell(&lost, "commands did not reach their device");
    said.tell(&overtaken, "commands arrived after later ones");
    said.tell(&repeated, "commands arrived again after their answer");
    said.tell(&unknown, "answers are not known in the cloud");
    said.tell(&unset, "set points are missing, or were overtaken by an earlier one");
    said
}
