//! Every acknowledged message has reached every subscriber, and every accepted command its device.
//!
//! Messages arrive first in the order in which they were published, and with QoS 2 once. A subscriber finds its session
//! at each login. In a site a node may lack the latest state of a session during these [`Gap`]s:
//!
//! - a partition between two of its nodes;
//! - with `ack = "local"`, while a node is down;
//! - while more nodes are down than `site.replicas`, or one is down during a partition.
//!
//! A client that changes its node during a gap may find no session. Messages that are on their way from or to that
//! client during the gap may come twice or out of order. They must still come, unless their disks were lost.
//!
//! A publisher that changes its node while any node is down may overtake the messages that it has left behind.
//!
//! A subscriber that gets its messages only after the gap has no such excuse, because the nodes know all by then.
//!
//! None of this excuses a repetition or another order in a site that [knows all](knows_all) that it has acknowledged.

use std::collections::{BTreeMap, BTreeSet};

use millpond_actors::settings::Ack;
use millpond_cluster::rehearsal::RehearsalOptions;

use super::{
    clocks_are_judged,
    faults::{self, LINKS_NS},
    losses_are_told,
    tally::{Example, Findings, Tally, at},
};
use crate::{
    evidence::Evidence,
    excuse::{Excuse, Excused},
    floor::client_id,
    follow::Subject,
    scenario::{Fault, Injection, SubscriberSpec, Subscription},
    witness::{Chat, Command, Login, Message, Sent, Subscriber},
    world::core::Instant,
};

/// How far the copy of a session may be behind with `ack = "local"`.
const LAST_MOMENTS_NS: u64 = 2_000_000_000;
const STOPS_WITHIN_NS: u64 = 2_000_000_000;
/// A connected client has a message within this time, when nothing is wrong.
const DELIVERED_NS: u64 = 2_000_000_000;

/// A period in which the nodes of a site may disagree about a session.
#[derive(Clone, Copy)]
struct Gap {
    from: Instant,
    to: Instant,
    excused: Excused,
}

/// One `[[subscriber]]` of the scenario.
struct Group<'a> {
    number: usize,
    spec: &'a SubscriberSpec,
    chat: &'a Chat,
    evidence: &'a Evidence,
    gaps: Vec<Gap>,
    /// All periods in which a node is down, also those that are no gaps.
    outages: Vec<Gap>,
}

#[derive(Default)]
struct Tallies {
    missing: Tally,
    missed: Tally,
    unshared: Tally,
    twice: Tally,
    overtaken: Tally,
    forgotten: Tally,
    compared: u64,
}

impl Gap {
    fn of(injection: &Injection, excuse: Excuse) -> Gap {
        let (from, to) = faults::period(injection);
        Gap { from, to: to.after(LINKS_NS), excused: excuse.by(injection.fault.name()) }
    }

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

/// Whether a fault has ended the process of a node. Most panics only restart an actor.
fn has_stopped(evidence: &Evidence, node: &str, injection: &Injection) -> bool {
    let soon = Instant(injection.at_ns)..Instant(injection.at_ns).after(STOPS_WITHIN_NS);
    evidence.node(node).is_some_and(|node| node.up.iter().any(|(_, end)| soon.contains(end)))
}

/// Whether a node that can acknowledge always reaches one that has each acknowledged message.
fn knows_all(evidence: &Evidence, node: &str) -> bool {
    let nodes = evidence.scenario.nodes.iter().filter(|spec| evidence.are_mates(&spec.name, node)).count();
    let loses_data = |fault: &Fault| matches!(fault, Fault::Wipe { .. } | Fault::Destroy { .. } | Fault::Damage { .. });
    let mut of_site =
        evidence.injections.iter().filter(|injection| faults::is_in_site(evidence, node, &injection.fault));
    faults::ack_of(evidence, node) == Ack::Site
        && nodes <= 2 * faults::replicas(evidence, node) + 1
        && !of_site.any(|injection| loses_data(&injection.fault))
}

pub fn commands(node: &str, evidence: &Evidence, said: &mut Findings) {
    let mut lost = Tally::default();
    for (id, command) in evidence.witness.commands.iter().enumerate() {
        if command.node == node && command.is_accepted && has_node(evidence, command) {
            said.compared(1);
            if command.arrivals.is_empty() {
                let excused = faults::lost_with_disk(evidence, node, command.accepted_at);
                lost.add_unless(excused, || format!("command {id} for {}", command.device));
            }
        }
    }
    said.tell(&lost, "accepted commands did not reach their devices");
}

/// Whether the device of a command can connect to a surviving node.
pub fn has_node(evidence: &Evidence, command: &Command) -> bool {
    let witness = &evidence.witness;
    let device = witness.by_name.get(&command.device).map(|number| &witness.devices[*number as usize]);
    let fleets = evidence.scenario.fleets.iter().filter(|fleet| device.is_some_and(|of| of.fleet == fleet.name));
    let mut nodes = fleets.flat_map(|fleet| fleet.others.iter().chain([&fleet.node]));
    nodes.any(|node| evidence.node(node).is_some())
}

/// Checks the subscribers that the scenario has at a node, which may have been destroyed.
pub fn messages(node: &str, evidence: &Evidence, said: &mut Findings) {
    let groups = evidence.scenario.subscribers.iter().zip(&evidence.witness.chats).enumerate();
    let mut found = Tallies::default();
    for (number, (spec, chat)) in groups.filter(|(_, (spec, _))| spec.node == node) {
        let group = Group::new(number, spec, chat, evidence);
        for (at, subscriber) in chat.subscribers.iter().enumerate() {
            group.order(at, subscriber, &mut found);
            match spec.subscription {
                Subscription::Persistent => group.all_arrive(at, subscriber, &mut found),
                Subscription::Clean => group.arrive_while_connected(at, subscriber, &mut found),
                Subscription::Shared => {}
            }
            if spec.subscription != Subscription::Clean {
                group.sessions(at, subscriber, &mut found);
            }
        }
        if spec.subscription == Subscription::Shared {
            group.each_reaches_a_member(&mut found);
        }
    }
    said.compared(found.compared);
    said.tell(&found.missing, "acknowledged messages did not arrive");
    said.tell(&found.missed, "messages did not reach a connected client with a clean session");
    said.tell(&found.unshared, "messages reached no member of a shared subscription");
    said.tell(&found.twice, "messages of QoS 2 arrived twice");
    said.tell(&found.overtaken, "messages arrived after later ones");
    said.tell(&found.forgotten, "logins found no session");
}

impl<'a> Group<'a> {
    fn new(number: usize, spec: &'a SubscriberSpec, chat: &'a Chat, evidence: &'a Evidence) -> Group<'a> {
        let mut group = Group { number, spec, chat, evidence, gaps: Vec::new(), outages: Vec::new() };
        let is_member = |name: &str| evidence.are_mates(name, &spec.node);
        if evidence.scenario.nodes.iter().filter(|node| is_member(&node.name)).count() == 1 {
            return group;
        }
        let mut down = Vec::new();
        for injection in evidence.injections.iter().filter(|injection| injection.fault.node().is_some_and(is_member)) {
            match &injection.fault {
                Fault::Partition { whom, .. } if whom.as_deref().is_none_or(is_member) => {
                    group.gaps.push(Gap::of(injection, Excuse::SessionOnBothSides));
                }
                Fault::PowerLoss { node, .. }
                | Fault::Kill { node, .. }
                | Fault::Restart { node, .. }
                | Fault::Pause { node, .. }
                | Fault::Damage { node, .. }
                | Fault::Wipe { node, .. }
                | Fault::Destroy { node, .. } => down.push((node, injection)),
                Fault::Panic { node, .. } if has_stopped(evidence, node, injection) => down.push((node, injection)),
                _ => {}
            }
        }
        let partitions = group.gaps.clone();
        for (node, injection) in &down {
            let outage = Gap::of(injection, Excuse::PublisherMoved);
            let meets = |other: &Gap| other.overlaps(outage.from, outage.to);
            let others = down.iter().filter(|(_, other)| meets(&Gap::of(other, Excuse::PublisherMoved)));
            let nodes: BTreeSet<_> = others.map(|(node, _)| node).collect();
            if nodes.len() > faults::replicas(evidence, &spec.node) || partitions.iter().any(meets) {
                group.gaps.push(Gap::of(injection, Excuse::SessionOutOfReach));
            } else if faults::acknowledges_alone(evidence, node, Instant(injection.at_ns), injection) {
                group.gaps.push(Gap::of(injection, Excuse::LastMoments));
            }
            group.outages.push(outage);
        }
        group
    }

    fn example(&self, message: usize, text: String) -> Example {
        Example::about(Subject::Message { group: self.number, number: message }, text)
    }

    fn name(&self, subscriber: usize) -> String {
        format!("subscriber {subscriber} of group {}", self.number)
    }

    /// The acknowledged messages that were sent after a time, with their numbers.
    fn owed(&self, since: Instant) -> impl Iterator<Item = (usize, &'a Message)> {
        let all = self.chat.messages.iter().enumerate();
        all.filter(move |(_, message)| message.acked != Sent::NEVER && message.sent > since)
    }

    /// Messages arrive in order, and with QoS 2 once. A shared subscription deals messages again, so it has no order.
    fn order(&self, number: usize, subscriber: &Subscriber, found: &mut Tallies) {
        let chat = self.chat;
        let mixed = self.gaps.iter().filter(|gap| gap.has_move(&chat.logins) || gap.has_move(&subscriber.logins));
        let mixed = Vec::from_iter(mixed);
        let publisher_moved = |earlier: usize, later: usize| {
            let between = chat.messages[earlier].sent..=chat.messages[later].acked;
            let mut moves = moves(&chat.logins).filter(|login| between.contains(&login.at));
            moves.find_map(|login| self.outages.iter().find(|outage| outage.overlaps(login.began, login.at)))
        };
        let is_shared = self.spec.subscription == Subscription::Shared;
        let may_be_excused = is_shared || !knows_all(self.evidence, &self.spec.node);
        // The publisher may resend what it had sent before the subscription. Any broker delivers that late.
        let is_from_before = |message: usize, time: Instant| {
            let begun = subscriber.logins.iter().rfind(|login| login.at <= time && !login.has_session);
            begun.is_some_and(|login| chat.messages[message].sent < login.subscribed)
        };
        // QoS 2 holds within a session. A clean one is new, and any broker gives it what the publisher resends.
        let is_resent_to_new_session = |message: usize, time: Instant| {
            let login = subscriber.logins.iter().rfind(|login| login.at <= time);
            let was_unacknowledged = login.is_some_and(|login| chat.messages[message].acked > login.at);
            self.spec.subscription == Subscription::Clean && is_from_before(message, time) && was_unacknowledged
        };
        // A full session has dropped the first copy, and recorded that. What arrives is a repetition, which QoS 1 allows.
        let mut dropped = if self.spec.qos == 1 { self.recorded(number) } else { 0 };
        let was_resent = |Message { sent, acked, .. }: &Message| {
            chat.logins.iter().any(|login| *sent < login.at && login.at <= *acked)
        };
        // When each message has arrived first.
        let mut arrived: BTreeMap<usize, Instant> = BTreeMap::new();
        for (time, message) in &subscriber.received {
            // A node has to act without knowing better when it sends the first of the two.
            let in_gap = |first: Instant| {
                let is_open = |gap: &Gap| first <= gap.to && gap.overlaps(chat.messages[*message].sent, *time);
                mixed.iter().find(|gap| is_open(gap)).map(|gap| gap.excused)
            };
            let example = || self.example(*message, format!("{message} at {} at {}", self.name(number), at(*time)));
            if let Some(first) = arrived.get(message).copied() {
                if self.spec.qos == 2 && !is_resent_to_new_session(*message, *time) {
                    let excused =
                        in_gap(first).or_else(|| self.left_its_issuer(subscriber, first)).filter(|_| may_be_excused);
                    found.twice.add_unless(excused.or_else(|| self.restored_alone(first, *time)), example);
                }
                continue;
            }
            arrived.insert(*message, *time);
            let later = arrived.range(message + 1..);
            let Some(first) = later.clone().map(|(_, time)| *time).min() else { continue };
            if dropped > 0 && was_resent(&chat.messages[*message]) {
                dropped -= 1;
            } else if !is_shared && !is_from_before(*message, *time) {
                let moved: Option<Vec<&Gap>> = later.map(|(later, _)| publisher_moved(*message, *later)).collect();
                let moved = moved.map(|outages| outages[0]).filter(|outage| first <= outage.to);
                let excused = moved.map(|outage| outage.excused).or_else(|| in_gap(first));
                found.overtaken.add_unless(excused.filter(|_| may_be_excused), example);
            }
        }
    }

    /// The excuse for a subscriber that has left a node which failed during a delivery. Only that node knows the last use of
    /// the packet identifier, so the next one sends the message under another.
    fn left_its_issuer(&self, subscriber: &Subscriber, delivered: Instant) -> Option<Excused> {
        let issuer = &subscriber.logins.iter().rfind(|login| login.at <= delivered)?.node;
        let next = subscriber.logins.iter().find(|login| delivered < login.at && login.node != *issuer)?;
        let is_of_issuer = |injection: &&Injection| injection.fault.node() == Some(issuer);
        let faults = self.evidence.injections.iter().filter(is_of_issuer);
        let mut outages = faults.map(|fault| Gap::of(fault, Excuse::SessionOnBothSides));
        let is_cause = |gap: &Gap| {
            let is_outage = self.outages.iter().any(|outage| outage.from == gap.from);
            is_outage && gap.overlaps(delivered, delivered.after(DELIVERED_NS)) && gap.overlaps(next.began, next.at)
        };
        outages.find(is_cause).map(|gap| gap.excused)
    }

    /// The excuse for a repetition by a node without peers, whose backup is older than the end of the first delivery.
    fn restored_alone(&self, first: Instant, again: Instant) -> Option<Excused> {
        let node = &self.spec.node;
        let has_forgotten = |loss: &&Injection| {
            loss.at_ns <= again.0 && (faults::takes(loss, first) || faults::takes(loss, first.after(DELIVERED_NS)))
        };
        let loss = faults::disk_losses(self.evidence, node).into_iter().find(has_forgotten)?;
        (faults::replicas(self.evidence, node) == 0).then(|| Excuse::RestoredAlone.by(loss.fault.name()))
    }

    /// The excuse for a node that has lost its disk since the login before, and by whose clock the certificates of its peers have expired.
    fn cannot_fetch(&self, login: &Login, before: Instant) -> Option<Excused> {
        let node = self.evidence.node(&login.node)?;
        let life = RehearsalOptions::default().certificate_life;
        let is_cut_off = clocks_are_judged::errors(node, (login.began, login.at)).any(|error| error > life.0);
        let has_lost_disk = faults::loses_disk(self.evidence, &login.node, (before, login.at));
        (is_cut_off && has_lost_disk).then(|| Excuse::SessionOutOfReach.by("clock_step"))
    }

    /// How many messages for a subscriber are in the records of losses.
    fn recorded(&self, number: usize) -> u64 {
        losses_are_told::dropped(self.evidence, &self.spec.node, &client_id(self.number, Some(number)))
    }

    /// Uses up one of them for a missing message that has no excuse.
    fn is_recorded(&self, message: &Message, subscriber: &Subscriber, left: &mut u64) -> bool {
        let is_recorded = *left > 0 && self.lost_with_disk(message, subscriber).is_none();
        *left -= u64::from(is_recorded);
        is_recorded
    }

    /// The node that may have dropped a message has lost its disk since.
    fn record_lost(&self, message: &Message) -> Option<Excused> {
        let logins = &self.chat.logins;
        let first = logins.iter().rposition(|login| login.at <= message.sent).unwrap_or(0);
        let has_taken =
            |node: &str| logins[first..].iter().any(|login| login.at <= message.acked && login.node == node);
        let mut losses = faults::disk_losses(self.evidence, &self.spec.node).into_iter();
        let loss = losses.find(|loss| message.sent.0 <= loss.at_ns && loss.fault.node().is_some_and(has_taken))?;
        losses_are_told::has_small_queues(self.evidence, &self.spec.node)
            .then(|| Excuse::RecordOnLostDisk.by(loss.fault.name()))
    }

    fn all_arrive(&self, number: usize, subscriber: &Subscriber, found: &mut Tallies) {
        let arrived: BTreeSet<usize> = subscriber.received.iter().map(|(_, message)| *message).collect();
        let mut recorded = self.recorded(number);
        for (id, message) in self.owed(subscriber.since) {
            found.compared += 1;
            if !arrived.contains(&id) && !self.is_recorded(message, subscriber, &mut recorded) {
                let text = || format!("{id}, acknowledged at {}, for {}", at(message.acked), self.name(number));
                found.missing.add_unless(self.lost_with_disk(message, subscriber), || self.example(id, text()));
            }
        }
    }

    /// A message may wait for a node that is slow or away, and the client may leave meanwhile.
    fn arrive_while_connected(&self, number: usize, subscriber: &Subscriber, found: &mut Tallies) {
        let arrived: BTreeSet<usize> = subscriber.received.iter().map(|(_, message)| *message).collect();
        let is_of_site = |fault: &Fault| faults::is_in_site(self.evidence, &self.spec.node, fault);
        let mut recorded = self.recorded(number);
        for login in &subscriber.logins {
            let ended = login.ended.min(self.evidence.stopped());
            for (id, message) in
                self.owed(login.subscribed).filter(|(_, message)| message.acked.after(DELIVERED_NS) < ended)
            {
                found.compared += 1;
                if arrived.contains(&id) {
                    continue;
                }
                // It is excused only if a fault has lasted until the end of the connection, or has ended it.
                let last_moment = faults::widened((ended, ended), LINKS_NS);
                let fault = faults::during(self.evidence, last_moment, is_of_site).or_else(|| {
                    let is_down = |fault: &Fault| {
                        fault.node() == Some(&*login.node) && !faults::slows(fault) && !fault.is_state()
                    };
                    faults::during(self.evidence, (login.at, ended), is_down)
                });
                if fault.is_none() && self.is_recorded(message, subscriber, &mut recorded) {
                    continue;
                }
                let excused = fault.map(|injection| Excuse::Delayed.by(injection.fault.name()));
                let text = || format!("{id}, acknowledged at {}, for {}", at(message.acked), self.name(number));
                found.missed.add_unless(excused.or_else(|| self.lost_with_disk(message, subscriber)), || {
                    self.example(id, text())
                });
            }
        }
    }

    fn each_reaches_a_member(&self, found: &mut Tallies) {
        let members = &self.chat.subscribers;
        let arrived: BTreeSet<usize> = members.iter().flat_map(|member| &member.received).map(|(_, id)| *id).collect();
        let Some(first) = members.iter().min_by_key(|member| member.since) else { return };
        let mut recorded = (0..members.len()).map(|number| self.recorded(number)).sum();
        for (id, message) in self.owed(first.since) {
            found.compared += 1;
            if !arrived.contains(&id) && !self.is_recorded(message, first, &mut recorded) {
                let text = || format!("{id} of group {}, acknowledged at {}", self.number, at(message.acked));
                found.unshared.add_unless(self.lost_with_disk(message, first), || self.example(id, text()));
            }
        }
    }

    fn sessions(&self, number: usize, subscriber: &Subscriber, found: &mut Tallies) {
        for (before, login) in subscriber.logins.iter().zip(subscriber.logins.iter().skip(1)) {
            let expiry = self.evidence.node(&login.node).map(|node| node.config.mqtt.session_expiry_max.0 as u64);
            let may_have_expired = expiry.is_some_and(|expiry| before.at.after(expiry) < login.at);
            if login.began <= subscriber.since || may_have_expired {
                continue;
            }
            found.compared += 1;
            if login.has_session {
                continue;
            }
            let gaps = self.gaps.iter().filter(|gap| gap.has_move(&subscriber.logins));
            let in_gap = gaps.into_iter().find(|gap| gap.overlaps(login.began, login.at)).map(|gap| gap.excused);
            let lost = || faults::lost_with_disk(self.evidence, &before.node, before.at);
            found.forgotten.add_unless(in_gap.or_else(lost).or_else(|| self.cannot_fetch(login, before.at)), || {
                let text = format!("{} at {} at {}", self.name(number), login.node, at(login.at));
                Example::about(Subject::Session(client_id(self.number, Some(number))), text)
            });
        }
    }

    /// A message waits at the node of its publisher and at that of the session, so it can be lost with either disk.
    /// Those that follow are lost until the subscriber has noticed that it has no session.
    fn lost_with_disk(&self, message: &Message, subscriber: &Subscriber) -> Option<Excused> {
        let evidence = self.evidence;
        let node = &self.spec.node;
        let renewed = subscriber.logins.iter().filter(|login| login.subscribed <= message.sent);
        let subscribed = renewed.map(|login| login.subscribed).max().unwrap_or(subscriber.since);
        let too_many = faults::too_many_disks_lost(evidence, node, message.acked);
        let session_lost = || {
            faults::too_many_disks_lost(evidence, node, subscribed).filter(|_| {
                faults::disk_losses(evidence, node)
                    .iter()
                    .any(|loss| (subscribed.0..=message.acked.0).contains(&loss.at_ns))
            })
        };
        let is_last_moment = |loss: &&Injection| {
            let (lost_at, back_at) = faults::period(loss);
            let copied = faults::copied_by(evidence, node, message.acked, loss);
            // Without other faults, a copy takes far less time than `copied_by` allows.
            let is_undisturbed = copied <= message.acked.after(LINKS_NS);
            let copied = if is_undisturbed { message.acked.after(LAST_MOMENTS_NS) } else { copied };
            lost_at <= copied && message.sent <= back_at.after(LINKS_NS)
        };
        let last_moments = || {
            let loss = faults::disk_losses(evidence, node).into_iter().find(is_last_moment)?;
            faults::acknowledges_alone(evidence, loss.fault.node()?, message.acked, loss)
                .then(|| Excuse::LastMoments.by(loss.fault.name()))
        };
        too_many.or_else(session_lost).or_else(last_moments).or_else(|| self.record_lost(message))
    }
}
