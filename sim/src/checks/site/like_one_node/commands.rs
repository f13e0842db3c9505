//! Each accepted command reaches its device, and does not come again once the device's answer was acknowledged. All
//! surviving nodes know that answer.
//!
//! A node that reaches fewer than half of the site may be unable to learn of an answer. So may all others, if the node
//! that got the answer was cut off or failed at that moment. A node that has lost its disk since then, or for which
//! the answer did not wait, knows only what its peers tell it.

use millpond_actors::settings::Ack;

use super::{isolated, minority, reached};
use crate::{
    checks::{
        faults,
        messages_arrive::has_node,
        site::{Site, is_settled},
        tally::{Findings, Tally, at},
    },
    excuse::Excuse,
    witness::Sent,
};

pub fn check(site: &Site<'_>, said: &mut Findings) {
    let (mut lost, mut again, mut unknown) = (Tally::default(), Tally::default(), Tally::default());
    let witness = &site.evidence.witness;
    for (id, command) in
        witness.commands.iter().enumerate().filter(|(_, command)| site.has(&command.node) && command.cloud.is_none())
    {
        let name = format!("command {id} for {}", command.device);
        said.compared(u64::from(command.is_accepted));
        if command.is_accepted && command.arrivals.is_empty() && has_node(site.evidence, command) {
            let excused = faults::lost_with_disk(site.evidence, &command.node, command.accepted_at);
            lost.add_unless(excused, || format!("{name}, accepted by {}", command.node));
        }
        let answered_at = command.arrivals.iter().rfind(|(time, _)| *time <= command.answered).map(|(_, node)| node);
        for (time, node) in command.arrivals.iter().filter(|(time, _)| *time > command.answered) {
            let has_forgotten = faults::loses_disk(site.evidence, node, (command.answered, *time));
            let elsewhere = answered_at.filter(|at| *at != node || has_forgotten);
            let untold = elsewhere.and_then(|at| isolated(site, at, command.answered));
            let was_uncopied = elsewhere.is_some() && faults::ack_of(site.evidence, node) == Ack::Local;
            let is_alone = (has_forgotten || was_uncopied) && reached(site, node, *time) == 1;
            let unasked = is_alone.then(|| faults::last_of_site(site.evidence, node, *time));
            let excused =
                untold.or(unasked).or(minority(site, node, *time)).map(|fault| Excuse::CommandAgain.by(fault));
            again.add_unless(excused, || {
                format!("{name}, answered at {}, from {node} at {}", at(command.answered), at(*time))
            });
        }
        for member in site.members.iter().filter(|member| is_settled(site, member)) {
            let Some(status) = command.statuses.get(&member.node.name) else { continue };
            let is_known = status["status"] == "delivered" && status["answer"]["command"] == id;
            if command.is_accepted && command.answered != Sent::NEVER && !is_known {
                let excused =
                    answered_at.and_then(|node| faults::lost_with_disk(site.evidence, node, command.answered));
                unknown.add_unless(excused, || {
                    format!("{name}, answered at {}, at {}: {status}", at(command.answered), member.node.name)
                });
            }
        }
    }
    said.tell(&lost, "accepted commands did not reach their devices");
    said.tell(&again, "commands came again after their answers were acknowledged");
    said.tell(&unknown, "times a node did not know the outcome of a command");
}
