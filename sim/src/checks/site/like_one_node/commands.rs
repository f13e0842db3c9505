//! Each accepted command reaches its device, and does not come again once the device's answer was acknowledged. All
//! surviving nodes know that answer.
//!
//! A node that reaches fewer than half of the site may be unable to learn of an answer.

use super::is_minority;
use crate::{
    checks::{
        site::{Site, is_settled},
        tally::{Findings, Tally, at},
    },
    witness::{Command, Sent},
};

pub fn check(site: &Site<'_>, said: &mut Findings) {
    let (mut lost, mut again, mut unknown) = (Tally::default(), Tally::default(), Tally::default());
    let witness = &site.evidence.witness;
    for (id, command) in
        witness.commands.iter().enumerate().filter(|(_, command)| site.has(&command.node) && command.cloud.is_none())
    {
        let name = format!("command {id} for {}", command.device);
        if command.is_accepted && command.arrivals.is_empty() && has_node(site, command) {
            lost.add(|| format!("{name}, accepted by {}", command.node));
        }
        let mut later = command.arrivals.iter().filter(|(time, _)| *time > command.answered);
        if let Some((time, node)) = later.find(|(time, node)| !is_minority(site, node, *time)) {
            again.add(|| format!("{name}, answered at {}, from {node} at {}", at(command.answered), at(*time)));
        }
        for member in site.members.iter().filter(|member| is_settled(site, member)) {
            let Some(status) = command.statuses.get(&member.node.name) else { continue };
            if command.answered != Sent::NEVER && (status["status"] != "delivered" || status["answer"]["command"] != id)
            {
                unknown
                    .add(|| format!("{name}, answered at {}, at {}: {status}", at(command.answered), member.node.name));
            }
        }
    }
    said.tell(&lost, "accepted commands did not reach their devices");
    said.tell(&again, "commands came again after their answers were acknowledged");
    said.tell(&unknown, "times a node did not know the outcome of a command");
}

/// Whether the device can connect to a surviving node.
fn has_node(site: &Site<'_>, command: &Command) -> bool {
    let witness = &site.evidence.witness;
    let device = witness.by_name.get(&command.device).map(|number| &witness.devices[*number as usize]);
    let fleets = site.evidence.scenario.fleets.iter().filter(|fleet| device.is_some_and(|of| of.fleet == fleet.name));
    let mut nodes = fleets.flat_map(|fleet| fleet.others.iter().chain([&fleet.node]));
    nodes.any(|node| site.evidence.node(node).is_some())
}
