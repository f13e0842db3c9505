//! What becomes of a message that a client publishes (rules 1, 5, 7 and 9).

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use millpond_core::{ids::Origin, time::Span};

use super::{
    Broker,
    local::{Local, Wait},
};
use crate::{
    fact::{Author, Client, Deal, Fact, Message, Packet, Part, Published, Retained, State},
    interface::{Effect, PeerMessage, Publish, ToClient},
    planted::{self, Bug},
    stamp::Stamp,
};

/// A member of a group gets no more messages when its node has been down for this long.
const MEMBER_AWAY_AFTER: Span = Span::from_secs(10);

/// The known subscribers of a topic.
#[derive(Default)]
struct Audience {
    /// With their greatest QoS.
    clients: BTreeMap<Client, u8>,
    groups: BTreeMap<Arc<str>, u8>,
}

impl Broker {
    pub(super) fn publish(&mut self, local: &mut Local, publish: Publish) {
        let Publish { id, is_resent, message, fingerprint, is_telemetry } = publish;
        let qos = message.qos;
        let packet = (qos == 2).then_some(Packet { id, fingerprint });
        let received = &self.tables.session(local.client()).received;
        let is_same =
            |known: &Packet| Some(*known) == packet || planted::is(Bug::RepetitionByIdAlone) && known.id == id;
        if qos == 2 && received.values().any(is_same) {
            local.answers.push_back((Wait::safe(self.mark()), ToClient::PubRec(id)));
            return;
        }

        let head = self.replica.head();
        let is_doubted = qos == 2 && is_resent && self.is_fenced();
        let unknown_to = is_doubted.then(|| self.replica.vector().clone());
        let published = Published { packet, unknown_to, ..Published::new(message, local.author()) };
        self.spread(published, is_telemetry);
        if let Some(packet) = packet {
            self.retract_received(local, id);
            self.add_part(local, Part::Received(packet));
        }
        // Telemetry that is only forwarded has nothing to wait for here.
        let wait =
            if self.replica.head() == head { Wait::written(local.stamp) } else { Wait::safe(self.replica.head()) };
        match qos {
            0 => {}
            1 => local.answers.push_back((wait, ToClient::PubAck(id))),
            _ => local.answers.push_back((wait, ToClient::PubRec(id))),
        }
    }

    pub(super) fn release(&mut self, local: &mut Local, id: u16) {
        let stamp = if self.retract_received(local, id) { self.replica.head() } else { self.mark() };
        local.answers.push_back((Wait::safe(stamp), ToClient::PubComp(id)));
    }

    pub(super) fn log_will(&mut self, will: Message, author: Author) {
        self.spread(Published::new(will, author), false);
    }

    /// Leaves one retained message on a topic, and tells subscribers if they may have got another one last.
    pub(super) fn choose_retained(&mut self, topic: &str) {
        let Some(winner) = self.tables.retained.winner(topic).cloned() else { return };
        let is_contested = self.tables.retained.of(topic).any(|(_, other)| other.published != winner.published);
        let all = Vec::from_iter(self.tables.retained.of(topic).map(|(stamp, _)| stamp));
        if is_contested {
            if !planted::is(Bug::WinnerIsNotRepeated) {
                let message = Message { qos: winner.message.qos.min(1), ..winner.message.clone() };
                let audience = self.audience(topic, &winner.author.client);
                self.log(Published { is_repeat: true, ..Published::new(message, winner.author.clone()) }, &audience);
            }
            self.add(Fact::Retained(winner));
            self.retract(all);
        } else if all.len() > 1 {
            // Two deputies have chosen the same. Both keep the last fact.
            self.retract(all[..all.len() - 1].iter().copied());
        }
    }

    /// Gives a message to the next member of a group. Returns `false` when the group has no member.
    pub(super) fn deal(&mut self, message: Stamp, filter: &Arc<str>) -> bool {
        let Some(member) = self.next_member(filter) else { return false };
        let member = match self.tables.messages.get(message) {
            Some(published) if self.is_full(&member) => {
                self.effects.push(Effect::Dropped(member, published.message.clone()));
                None
            }
            Some(_) => Some(member),
            None => None,
        };
        self.add(Fact::Deal(Arc::new(Deal { message, filter: filter.clone(), member })));
        true
    }

    /// Notes that a group is done with the message of a deal.
    pub(super) fn finish_deal(&mut self, stamp: Stamp) {
        if let Some(deal) = self.tables.groups.deal(stamp).cloned() {
            self.add(Fact::Deal(Arc::new(Deal { message: deal.message, filter: deal.filter.clone(), member: None })));
            self.retract([stamp]);
        }
    }

    /// The node at which a client is connected, unless that has been down for long.
    pub(super) fn node_of(&self, client: &Client) -> Option<Origin> {
        let latest = self.tables.sessions.get(client)?.latest().filter(|latest| latest.state == State::Open)?;
        (self.absence(latest.claim.log) < MEMBER_AWAY_AFTER).then(|| latest.node())
    }

    fn retract_received(&mut self, local: &Local, id: u16) -> bool {
        let received = self.tables.session(local.client()).received.iter();
        let stamps = Vec::from_iter(received.filter(|(_, packet)| packet.id == id).map(|(stamp, _)| *stamp));
        let is_known = !stamps.is_empty();
        self.retract(stamps);
        is_known
    }

    fn spread(&mut self, published: Published, is_telemetry: bool) {
        let message = published.message.clone();
        let author = published.author.clone();
        let audience = self.audience(&message.topic, &author.client);
        let is_wanted = audience.clients.values().chain(audience.groups.values()).any(|qos| *qos > 0);
        let is_for_unknown = !is_telemetry && !planted::is(Bug::LogOnlyForKnownSubscribers);
        let is_logged = message.retain || message.qos > 0 && (is_wanted || is_for_unknown);
        if !is_logged {
            return self.forward(&message, audience);
        }
        let stamp = self.log(published, &audience);
        for filter in audience.groups.keys() {
            self.deal(stamp, filter);
        }
        if message.retain {
            let known = self.tables.retained.of(&message.topic);
            let replaced = known.filter(|(_, known)| !known.author.follows(&author)).map(|(stamp, _)| stamp);
            let replaced = Vec::from_iter(replaced);
            self.add(Fact::Retained(Arc::new(Retained { message, author, published: stamp })));
            self.retract(replaced);
        }
    }

    fn log(&mut self, mut published: Published, audience: &Audience) -> Stamp {
        for (client, qos) in &audience.clients {
            if published.message.qos.min(*qos) > 0 && self.is_full(client) {
                published.skipped.push(client.clone());
                self.effects.push(Effect::Dropped(client.clone(), published.message.clone()));
            }
        }
        self.add(Fact::Published(Arc::new(published)))
    }

    fn forward(&mut self, message: &Message, audience: Audience) {
        let members = Vec::from_iter(audience.groups.keys().filter_map(|filter| self.next_member(filter)));
        let mut by_node: BTreeMap<Origin, Vec<Client>> = BTreeMap::new();
        for client in audience.clients.into_keys().chain(members) {
            if let Some(node) = self.node_of(&client) {
                by_node.entry(node).or_default().push(client);
            }
        }
        for (node, clients) in by_node {
            if node == self.me() {
                self.forwarded.extend(clients.into_iter().map(|client| (client, message.clone())));
            } else if self.peers.site().up.contains(&node) {
                self.effects.push(Effect::Tell(node, PeerMessage::Forward(message.clone(), clients)));
            }
        }
    }

    fn audience(&self, topic: &str, publisher: &Client) -> Audience {
        let mut audience = Audience::default();
        for (client, subscriptions) in self.tables.filters.matching(topic).into_iter().flatten() {
            for subscription in subscriptions.values() {
                let qos = if subscription.is_shared() {
                    audience.groups.entry(subscription.filter.clone()).or_default()
                } else if subscription.options.no_local && client == publisher {
                    continue;
                } else {
                    audience.clients.entry(client.clone()).or_default()
                };
                *qos = subscription.options.qos.max(*qos);
            }
        }
        audience
    }

    /// The members take turns: those that have room, and of them those with a connection.
    fn next_member(&mut self, filter: &str) -> Option<Client> {
        let members: BTreeSet<&Client> = self.tables.groups.members(filter);
        let rank = |member: &Client| (self.is_full(member), self.node_of(member).is_none());
        let best = members.iter().map(|member| rank(member)).min()?;
        let able = Vec::from_iter(members.into_iter().filter(|member| rank(member) == best));
        let member = able[self.turn % able.len()].clone();
        self.turn = self.turn.wrapping_add(1);
        Some(member)
    }

    pub(super) fn is_full(&self, client: &Client) -> bool {
        self.tables.sessions.get(client).is_some_and(|of| of.queue_len() >= self.settings.session_messages_max)
    }
}

impl Published {
    fn new(message: Message, author: Author) -> Published {
        Published { message, author, packet: None, unknown_to: None, skipped: Vec::new(), is_repeat: false }
    }
}
