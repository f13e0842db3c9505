//! Every acknowledged message has reached every subscriber, and every accepted command its device.
//!
//! Messages arrive first in the order in which they were published, and with QoS 2 once. A subscriber finds its session
//! at each login. In a site a node may lack the latest state of a session during these [`Gap`]s:
//!
//! | gap | a lost disk may take |
//! |---|---|
//! | a partition between two of its nodes | nothing |
//! | with `ack = "local"`: a node is down | what was acknowledged in the last 2 s |
//! | more nodes are down than `site.replicas`, or one is down during a partition | what was published until then |
//!
//! A client that changes its node during a gap may find no session. Messages that are on their way from or to that
//! client during the gap may come twice or out of order. They must still come.
//!
//! A publisher that changes its node while any node is down may overtake the messages that it has left behind.

use std::collections::BTreeSet;

use millpond_actors::settings::Ack;

use super::tally::{Findings, Tally, at};
use crate::{
    evidence::Evidence,
    scenario::Fault,
    witness::{Chat, Login, Sent},
    world::core::Instant,
};

/// How long after a fault the nodes may need to be linked again, and to copy their sessions.
const RECOVERY_NS: u64 = 15_000_000_000;
/// How far the copy of a session may be behind with `ack = "local"`.
const LAST_MOMENTS_NS: u64 = 2_000_000_000;

/// A period in which the nodes of a site may disagree about a session.
#[derive(Clone, Copy)]
struct Gap {
    from: Instant,
    to: Instant,
    /// Messages that were acknowledged after this time may be lost.
    loses_from: Option<Instant>,
}

#[derive(Default)]
struct Troubles {
    gaps: Vec<Gap>,
    /// All periods in which a node is down, also those that are no gaps.
    outages: Vec<Gap>,
}

impl Gap {
    fn overlaps(&self, from: Instant, to: Instant) -> bool {
        self.from <= to && from <= self.to
    }

    fn has_move(&self, logins: &[Login]) -> bool {
        moves(logins).any(|login| self.overlaps(login.began, login.at))
    }
}

/// The logins at another node than the one before.
fn moves(logins: &[Login]) -> impl Iterator<Item = &Login> {
    logins.windows(2).filter(|pair| pair[0].node != pair[1].node).map(|pair| &pair[1])
}

pub fn commands(node: &str, evidence: &Evidence, said: &mut Findings) {
    for (id, command) in evidence.witness.commands.iter().enumerate() {
        if command.node == node && command.is_accepted && command.arrivals.is_empty() {
            said.say(format!("command {id} did not reach {}", command.device));
        }
    }
}

/// Checks the subscribers that the scenario has at a node, which may have been destroyed.
pub fn messages(node: &str, evidence: &Evidence, said: &mut Findings) {
    let groups = evidence.scenario.subscribers.iter().zip(&evidence.witness.chats).enumerate();
    for (group, (spec, chat)) in groups.filter(|(_, (spec, _))| spec.node == node) {
        check_group(group, spec.qos, chat, &troubles(node, evidence), said);
    }
}

fn check_group(group: usize, qos: u8, chat: &Chat, Troubles { gaps, outages }: &Troubles, said: &mut Findings) {
    let may_overtake = |earlier: usize, later: usize| {
        let between = chat.messages[earlier].sent..=chat.messages[later].acked;
        let mut moves = moves(&chat.logins).filter(|login| between.contains(&login.at));
        moves.any(|login| outages.iter().any(|outage| outage.overlaps(login.began, login.at)))
    };
    let [mut missing, mut twice, mut overtaken, mut forgotten] = <[Tally; 4]>::default();
    for (number, subscriber) in chat.subscribers.iter().enumerate() {
        let name = format!("subscriber {number} of group {group}");
        let moved = Vec::from_iter(gaps.iter().filter(|gap| gap.has_move(&subscriber.logins)));
        let mixed = Vec::from_iter(gaps.iter().filter(|gap| gap.has_move(&chat.logins)).chain(moved.iter().copied()));
        let mut arrived = BTreeSet::new();
        for (time, message) in &subscriber.received {
            let is_excused = || mixed.iter().any(|gap| gap.overlaps(chat.messages[*message].sent, *time));
            let example = || format!("{message} at {name} at {}", at(*time));
            if !arrived.insert(*message) {
                (qos == 2 && !is_excused()).then(|| twice.add(example));
            } else if arrived.range(message + 1..).any(|later| !may_overtake(*message, *later)) && !is_excused() {
                overtaken.add(example);
            }
        }
        for (id, message) in chat.messages.iter().enumerate().filter(|(id, _)| !arrived.contains(id)) {
            let is_owed = message.acked != Sent::NEVER && message.sent > subscriber.since;
            let may_lose =
                |gap: &Gap| gap.loses_from.is_some_and(|from| from <= message.acked && message.sent <= gap.to);
            if is_owed && !gaps.iter().any(may_lose) {
                missing.add(|| format!("{id}, acknowledged at {}, for {name}", at(message.acked)));
            }
        }
        for login in subscriber.logins.iter().filter(|login| login.began > subscriber.since && !login.has_session) {
            let lost = gaps.iter().filter(|gap| gap.loses_from == Some(Instant(0)) && gap.from <= login.at);
            if lost.count() == 0 && !moved.iter().any(|gap| gap.overlaps(login.began, login.at)) {
                forgotten.add(|| format!("{name} at {} at {}", login.node, at(login.at)));
            }
        }
    }
    said.tell(&missing, "acknowledged messages did not arrive");
    said.tell(&twice, "messages of QoS 2 arrived twice");
    said.tell(&overtaken, "messages arrived after later ones");
    said.tell(&forgotten, "logins found no session");
}

/// Those of a node's site. A node by itself has none.
fn troubles(node: &str, evidence: &Evidence) -> Troubles {
    let site_of = |name: &str| evidence.scenario.nodes.iter().find(|spec| spec.name == name)?.site.as_deref();
    let is_member = |name: &str| site_of(name).is_some() && site_of(name) == site_of(node);
    let Some(member) = evidence.nodes.iter().find(|member| is_member(&member.name)) else { return Troubles::default() };
    let (mut gaps, mut outages) = (Vec::new(), Vec::new());
    for injection in &evidence.injections {
        let from = Instant(injection.at_ns);
        let gap = |ns: i64, loses_disk: bool| Gap {
            from,
            to: from.after(ns.max(0) as u64).after(RECOVERY_NS),
            loses_from: loses_disk.then_some(Instant(from.0.saturating_sub(LAST_MOMENTS_NS))),
        };
        match &injection.fault {
            Fault::Partition { node, whom, lasts, .. } if is_member(node) && whom.as_deref().is_none_or(is_member) => {
                gaps.push(gap(lasts.1.0, false));
            }
            Fault::PowerLoss { node, down, .. } | Fault::Kill { node, down } | Fault::Restart { node, down } => {
                outages.push((node, gap(down.1.0, false)));
            }
            Fault::Wipe { node, down, .. } => outages.push((node, gap(down.1.0, true))),
            Fault::Destroy { node } => outages.push((node, gap(0, true))),
            _ => {}
        }
    }
    outages.retain(|(node, _)| is_member(node));
    let (partitions, settings) = (gaps.clone(), &member.config.site);
    for (_, outage) in &outages {
        let meets = |other: &Gap| other.overlaps(outage.from, outage.to);
        let down: BTreeSet<_> = outages.iter().filter(|(_, other)| meets(other)).map(|(node, _)| node).collect();
        if down.len() > settings.replicas as usize || partitions.iter().any(meets) {
            gaps.push(Gap { loses_from: outage.loses_from.map(|_| Instant(0)), ..*outage });
        } else if settings.ack == Ack::Local {
            gaps.push(*outage);
        }
    }
    Troubles { gaps, outages: outages.into_iter().map(|(_, outage)| outage).collect() }
}
