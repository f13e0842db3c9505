//! Sends a client what it is owed, and notes what it has got (rules 4, 5 and 6).
//!
//! A client takes a packet of QoS 2 for a repetition while it holds that identifier. So a message is sent under an
//! identifier only by a node that knows its last use: each node has its own range, and a resend needs the issuer's word.

use std::{cmp::Reverse, collections::BTreeSet, ops::RangeInclusive, sync::Arc};

use millpond_core::{
    planted::{self as in_simulation, Bug as SimulatedBug},
    time::Span,
};

use super::{
    Broker,
    local::{Flight, Local, Wait},
};
use crate::{
    fact::{Cursor, Deal, Delivery, Part, Published, State, Step},
    interface::{ConnectionId, Effect, FromClient, Sending, Time},
    message::{Body, Client, Grant, Message, Outgoing},
    planted::{self, Bug},
    stamp::Stamp,
    tables::Direct,
    topic,
};

/// So many packets are prepared before the caller takes them.
const DELIVERIES_MAX: usize = 256;
/// So many bodies are asked for at once.
const LOADED_MAX: usize = 1024;
/// The search for retained messages pauses after so many topics without a match.
const SEARCHED_MAX: usize = 4096;
/// So many identifiers are cleared at once.
const CLEARED_MAX: usize = 64;
/// A client that ignores a PUBREL for an identifier that it does not hold delays its messages by this time.
const CLEAR_WITHIN: Span = Span::from_secs(5);

/// What to do with the first item of a queue.
enum Next {
    Send(Stamp, Outgoing),
    Skip(Stamp),
    /// The body of this message is on disk.
    Load(Stamp),
    /// Its twin is on its way.
    Wait,
}

impl Broker {
    /// Takes the packets that may be sent to a client now, up to about `bytes`. Call [`effects`](Self::effects) next.
    pub fn take(&mut self, time: Time, id: ConnectionId, mut bytes: usize, out: &mut Vec<Sending>) {
        self.set_time(time);
        self.settle();
        let Some(mut local) = self.take_local(id) else { return };
        local.is_woken = false;
        local.is_searching = false;
        self.deliver(&mut local);
        while bytes > 0
            && local.has_connack
            && let Some(sending) = self.pop_due(&mut local.deliveries)
        {
            if let Sending::Publish { outgoing, .. } = &sending {
                bytes = bytes.saturating_sub(outgoing.message.bytes());
            }
            out.push(sending);
        }
        self.deliver(&mut local);
        self.put_back(local);
    }

    /// Continues what earlier connections have left unfinished.
    pub(super) fn resume(&mut self, local: &mut Local) {
        let Some(session) = self.tables.session_of(local.client()) else { return };
        local.resends.extend(session.cursors.values().flat_map(|cursor| cursor.sent.iter().copied()));
        local.resends.retain(|item, id| session.waiting.contains(*item) && *id > 0);
        if in_simulation::is(SimulatedBug::MoveWithoutQueue) && !self.peers.is_alone() {
            Vec::from_iter(session.queued()).into_iter().for_each(|item| self.finish(local, item));
            return;
        }
        for filter in BTreeSet::from_iter(session.cursors.values().flat_map(|cursor| cursor.replays.iter().cloned())) {
            self.plan_replay(local, filter);
            local.progress += 1;
        }
    }

    pub(super) fn deliver(&mut self, local: &mut Local) {
        if local.is_safe {
            self.adopt(local);
            if let Some(session) = self.tables.sessions.get_mut(local.client()) {
                local.progress += usize::from(std::mem::take(&mut session.lacks_cursor));
            }
        }
        local.is_clearing = false;
        while local.is_accepted() && local.deliveries.len() < DELIVERIES_MAX && self.deliver_one(local) {}
        // Other nodes must not take the session for full.
        if local.progress > self.settings.session_messages_max / 4 {
            self.write_cursor(local, Vec::new());
        } else if local.progress > 0 {
            self.progressed.insert(local.client().clone());
        }
    }

    /// Passes new facts to the clients that get them at QoS 0.
    pub(super) fn send_unqueued(&mut self) {
        let mut unqueued = std::mem::take(&mut self.tables.unqueued).into_iter();
        while let Some((client, stamp, grant)) = unqueued.next() {
            let Some((published, body)) = self.tables.messages.get(stamp).zip(self.replica.body(stamp)) else {
                continue;
            };
            if !self.is_stale_will(&client, stamp, published) {
                let rest = unqueued.as_slice().iter().filter(|(to, ..)| *to == client).map(|(_, next, _)| *next);
                self.send_direct(&client, self.outgoing(stamp, published, body.clone(), grant, rest));
            }
        }
    }

    /// If the client is connected here, and not far behind.
    pub(super) fn send_direct(&mut self, client: &Client, outgoing: Outgoing) {
        match self.tables.sessions.get_mut(client).and_then(|session| session.direct.as_mut()) {
            Some(direct) if direct.fits(outgoing.message.bytes()) => {
                direct.push(outgoing);
                self.tables.changed.insert(client.clone());
            }
            _ => self.counts.dropped += 1,
        }
    }

    pub(super) fn loaded(&mut self, id: ConnectionId, bodies: Vec<(Stamp, Arc<Body>)>) {
        let Some(local) = self.clients.get(&id).and_then(|client| self.locals.get_mut(client)) else { return };
        local.loaded = bodies.into_iter().collect();
        local.is_loading = false;
        self.tables.changed.insert(local.client().clone());
    }

    /// An answer that fits no flight is ignored.
    pub(super) fn answered(&mut self, local: &mut Local, packet: &FromClient) {
        use FromClient::{PubAck, PubComp, PubRec, Skip};
        let (PubAck(id) | PubRec(id) | PubComp(id) | Skip(id)) = *packet else { return };
        match (packet, local.flights.get(&id).copied()) {
            (PubAck(_) | Skip(_), Some(Flight::Unacknowledged { item, .. })) => {
                local.flights.remove(&id);
                self.finish_flight(local, id, item);
            }
            (PubRec(_), Some(Flight::Unacknowledged { item, qos: 2 })) => {
                self.finish_flight(local, id, item);
                item.into_iter().for_each(|item| self.add_receipt(local, item));
                local.flights.insert(id, Flight::Released);
                local.deliveries.push_back((Wait::NONE, Sending::PubRel(id)));
            }
            (PubRec(_) | Skip(_), Some(Flight::Unreceived(stamp, delivery))) => {
                self.finish_flight(local, id, delivery.item);
                let item = delivery.item.filter(|item| self.tables.messages.get(*item).is_some());
                // Otherwise a crash would repeat an earlier message of QoS 1 without this one, which replaces it.
                if item.and_then(|item| self.tables.messages.get(item)).is_some_and(|published| published.retain) {
                    self.write_cursor(local, Vec::new());
                }
                if matches!(packet, Skip(_)) {
                    local.flights.remove(&id);
                    self.complete(local, stamp, Delivery { item, ..delivery });
                } else {
                    self.send_pubrel(local, stamp, Delivery { item, ..delivery });
                }
            }
            (PubComp(_), Some(Flight::Released)) => _ = local.flights.remove(&id),
            (PubComp(_), Some(Flight::Uncompleted(stamp, delivery))) => {
                local.flights.remove(&id);
                self.complete(local, stamp, delivery);
            }
            (PubComp(_), None) => _ = local.cleared.entry(id).and_modify(|from| *from = self.time.now),
            // The client waits for a PUBREL in any case.
            (PubRec(_), None) if local.is_safe && local.deliveries.len() < DELIVERIES_MAX && !local.uses(id) => {
                local.deliveries.push_back((Wait::NONE, Sending::PubRel(id)));
            }
            _ => {}
        }
    }

    pub(super) fn write_cursors(&mut self) {
        for client in std::mem::take(&mut self.progressed) {
            let Some(mut local) = self.locals.remove(&client) else { continue };
            if local.progress > 0 {
                self.write_cursor(&mut local, Vec::new());
            }
            self.locals.insert(client, local);
        }
    }

    /// Renews all cursors. A third node may hold a message for a client that this one will never get.
    pub(super) fn pass_forgotten(&mut self) {
        for (client, local) in &mut self.locals {
            if local.is_accepted() && self.tables.session_of(client).is_some_and(|of| !of.subscriptions.is_empty()) {
                local.progress += 1;
                self.progressed.insert(client.clone());
            }
        }
    }

    /// For a connection that ends. What it has not taken was never sent, so it waits like any other message, and can expire.
    pub(super) fn take_back_deliveries(&mut self, local: &mut Local) {
        for (_, sending) in std::mem::take(&mut local.deliveries) {
            let Sending::Publish { id, is_resent: false, .. } = sending else { continue };
            if let Some(Flight::Unreceived(stamp, _)) = local.flights.remove(&id) {
                self.retract([stamp]);
            }
        }
    }

    /// For a connection that ends.
    pub(super) fn write_last_cursor(&mut self, local: &mut Local) {
        let unacknowledged = |(id, flight): (&u16, &Flight)| match flight {
            Flight::Unacknowledged { item, .. } => Some(((*item)?, *id)),
            _ => None,
        };
        let mut sent = Vec::from_iter(local.flights.iter().filter_map(unacknowledged));
        sent.extend(std::mem::take(&mut local.resends));
        if local.progress > 0 || !sent.is_empty() || !local.replays.is_empty() || !local.replayed.is_empty() {
            self.write_cursor(local, sent);
        }
    }

    fn write_cursor(&mut self, local: &mut Local, sent: Vec<(Stamp, u16)>) {
        local.progress = 0;
        let known = self.replica.vector().clone();
        let session = self.tables.session(local.client());
        let done = session.done(&known);
        for item in Vec::from_iter(session.acknowledged.within(&done)) {
            session.acknowledged.remove(item);
        }
        // Another one stays until this one has caught up, which subscriptions from a peer can delay.
        let passed = session.cursors.iter().filter(|(_, cursor)| done.includes(&cursor.done));
        let passed = Vec::from_iter(passed.map(|(stamp, _)| *stamp));
        let replays = local.replays.iter().map(|replay| &replay.filter).chain(local.replayed.values());
        let replays = BTreeSet::from_iter(replays.cloned()).into_iter().collect();
        self.add_part(local, Part::Cursor(Arc::new(Cursor { done, known, sent, replays })));
        self.retract(passed);
    }

    /// Returns `false` when there is nothing to send, or it has to wait.
    fn deliver_one(&mut self, local: &mut Local) -> bool {
        let Some(session) = self.tables.session_of(local.client()) else { return false };
        if let Some(first) = session.direct.as_ref().and_then(Direct::front) {
            if !self.may_send(local, first.message.qos) {
                return false;
            }
            let direct = self.tables.session(local.client()).direct.as_mut();
            let Some(first) = direct.and_then(Direct::pop) else { return false };
            if !first.message.is_expired(self.time.now) {
                self.send(local, None, first);
            }
            return true;
        }
        let waiting = &session.waiting;
        if local.replays.front().is_some_and(|replay| !waiting.firsts().any(|first| replay.after.covers(first))) {
            return self.replay(local);
        }
        let Some(first) = waiting.first().filter(|_| local.may_receive()) else {
            if waiting.is_empty() {
                local.loaded.clear();
            }
            return false;
        };
        match self.next(local, first) {
            Next::Wait => return false,
            Next::Load(message) => {
                self.load(local, message);
                return false;
            }
            Next::Send(item, outgoing)
                if !local.reserved.contains_key(&item) && !self.may_send(local, outgoing.message.qos) =>
            {
                return false;
            }
            Next::Send(item, outgoing) => _ = self.send(local, Some(item), outgoing),
            Next::Skip(item) if self.tables.has_left_group(local.client(), item) => {
                self.tables.dequeue(local.client(), item);
            }
            Next::Skip(item) => {
                self.finish(local, item);
                // The receipt of its twin does not stay for as long as this message.
                if !self.tables.messages.twins(item).is_empty() {
                    self.add_receipt(local, item);
                }
            }
        }
        true
    }

    fn next(&self, local: &Local, first: Stamp) -> Next {
        let Some(session) = self.tables.session_of(local.client()) else { return Next::Wait };
        let twins = self.tables.twins(first);
        let deal = self.tables.groups.deal(first);
        let is_done =
            |twin: Stamp| session.has_received(twin) || deal.is_some() && self.tables.groups.deal(twin).is_none();
        if twins.iter().copied().any(is_done) {
            return Next::Skip(first);
        }
        let is_sent = |deal: &Arc<Deal>| {
            self.tables.with_twins(deal.message).any(|message| local.sent_deals.has(message, &deal.filter))
        };
        if twins.iter().any(|twin| session.taken.contains(*twin)) || deal.is_some_and(is_sent) {
            return Next::Wait;
        }
        // Whatever is done with it must shorten the queue.
        let is_reserved = |twin: &Stamp| local.reserved.contains_key(twin) && session.waiting.contains(*twin);
        let item = twins.into_iter().find(is_reserved).unwrap_or(first);
        let Some((stamp, published, grant)) = self.tables.resolve(local.client(), item) else {
            return Next::Skip(item);
        };
        let was_sent = local.reserved.contains_key(&item) || local.resends.contains_key(&item);
        let is_expired = !was_sent && published.expires.is_some_and(|at| at.has_passed(self.time.now));
        if is_expired || self.is_stale_will(local.client(), stamp, published) {
            return Next::Skip(item);
        }
        let rest = session.waiting.stamps().filter(|next| *next != item);
        match self.replica.body(stamp).or_else(|| local.loaded.get(&stamp)) {
            Some(body) => Next::Send(item, self.outgoing(stamp, published, body.clone(), grant, rest)),
            None => Next::Load(stamp),
        }
    }

    /// A repetition of a retained message has the flag, so that the client can tell it from a new one. It can arrive
    /// after a message that has replaced it, and then repeats that one, unless the `rest` of the queue has more on its
    /// topic.
    fn outgoing(
        &self,
        stamp: Stamp,
        published: &Published,
        body: Arc<Body>,
        grant: Grant,
        mut rest: impl Iterator<Item = Stamp>,
    ) -> Outgoing {
        if !published.unusual().is_repeat {
            return grant.apply(published.with(body));
        }
        let winner = self.tables.retained.winner(&published.topic);
        let is_on_topic = |next: Stamp| self.tables.messages.get(next).is_some_and(|of| of.topic == published.topic);
        let message = match winner.filter(|winner| winner.published > stamp && !rest.any(is_on_topic)) {
            Some(later) => Message { qos: published.qos, ..later.message.clone() },
            None => published.with(body),
        };
        let mut outgoing = grant.apply(message);
        outgoing.message.retain = true;
        outgoing
    }

    /// Asks for the body of a message, and for those that follow it.
    fn load(&mut self, local: &mut Local, first: Stamp) {
        let Some(session) = self.tables.session_of(local.client()).filter(|_| !local.is_loading) else { return };
        let message_of = |item| self.tables.groups.deal(item).map_or(item, |deal| deal.message);
        let next = session.waiting.earliest(LOADED_MAX).into_iter().map(message_of);
        let is_on_disk =
            |stamp: &Stamp| self.tables.messages.get(*stamp).is_some() && self.replica.body(*stamp).is_none();
        let stamps = [first].into_iter().chain(next.filter(|stamp| *stamp != first && is_on_disk(stamp))).collect();
        local.is_loading = true;
        self.effects.push(Effect::Load(local.id, stamps));
    }

    /// Whether the client of a will has a later connection, whose messages the subscriber may have got already.
    fn is_stale_will(&self, subscriber: &Client, stamp: Stamp, published: &Published) -> bool {
        let Published { author, topic, .. } = published;
        if !author.is_will || planted::is(Bug::WillAfterLaterConnection) {
            return false;
        }
        let is_retained = self.tables.retained.winner(topic).is_some_and(|winner| winner.author == *author);
        let connections = self.tables.session_of(&author.client).into_iter().flat_map(|of| of.connections.iter());
        let mut later = connections.filter(|(_, other)| other.claim > author.claim && other.state == State::Open);
        let is_past = |opened| self.tables.session_of(subscriber).is_some_and(|of| of.has_gone_past(stamp, opened));
        !is_retained && later.any(|(opened, later)| !later.seen.covers(stamp) || is_past(*opened))
    }

    fn add_receipt(&mut self, local: &Local, item: Stamp) {
        let receipt =
            Delivery { id: 0, issuer: self.me(), claim: local.fact.claim, item: Some(item), step: Step::Completed };
        self.add_delivery(local, receipt);
    }

    fn add_delivery(&mut self, local: &Local, delivery: Delivery) -> Stamp {
        self.add_part(local, Part::Delivery(Arc::new(delivery)))
    }

    fn finish_flight(&mut self, local: &mut Local, id: u16, item: Option<Stamp>) {
        item.into_iter().for_each(|item| self.finish(local, item));
        if local.replayed.remove(&id).is_some() {
            self.note_replayed(local);
        }
    }

    fn finish(&mut self, local: &mut Local, item: Stamp) {
        if let Some(deal) = local.sent_deals.remove(item).or_else(|| self.tables.groups.deal(item).cloned()) {
            self.finish_deal(item, &deal);
        }
        self.tables.dequeue(local.client(), item);
        if let Some(session) = self.tables.sessions.get_mut(local.client()) {
            session.acknowledged.insert(item, ());
        }
        local.progress += 1;
    }

    /// Replaces a cursor that names unfinished replays, when the last one has ended.
    fn note_replayed(&self, local: &mut Local) {
        let mut cursors = self.tables.session_of(local.client()).into_iter().flat_map(|of| of.cursors.values());
        let is_done = local.replays.is_empty() && local.replayed.is_empty();
        local.progress += usize::from(is_done && cursors.any(|cursor| !cursor.replays.is_empty()));
    }

    /// Sends the next retained message for a new subscription. Returns `false` when it has to wait.
    fn replay(&mut self, local: &mut Local) -> bool {
        let Some(replay) = local.replays.front().filter(|_| !local.is_searching) else { return false };
        let session = self.tables.session_of(local.client());
        // The replay of a single topic belongs to any subscription that matches it.
        let subscriptions = session.and_then(|session| {
            let is_topic = !replay.filter.contains(['+', '#']);
            let matching = || session.subscriptions.iter().find(|(filter, _)| topic::matches(filter, &replay.filter));
            session.subscriptions.get(&replay.filter).or_else(|| Some(is_topic.then(matching)??.1))
        });
        let options = subscriptions.and_then(|all| all.values().last()).map(|subscription| subscription.options);
        let retained = &self.tables.retained;
        let is_earlier = |name: &str| match (retained.local(name), retained.winner(name)) {
            (Some(own), _) => own.change <= replay.changes,
            (None, winner) => winner.is_some_and(|of| of.published.is_imported() || replay.after.covers(of.published)),
        };
        let message_on = |name: &str| {
            let message = topic::matches(&replay.filter, name).then(|| retained.message(name))??;
            (is_earlier(name) && !message.is_expired(self.time.now)).then_some(message)
        };
        let topics = retained.candidates(&replay.filter, replay.done.as_deref()).map(|name| (name, message_on(name)));
        let found = topics.enumerate().find(|(searched, (_, message))| message.is_some() || *searched == SEARCHED_MAX);
        let (Some(options), Some((_, (name, message)))) = (options, found) else {
            local.replays.pop_front();
            self.note_replayed(local);
            return true;
        };
        let outgoing = message.map(|message| Grant::of(options).apply(message.clone()));
        let name = name.clone();
        if !self.may_send(local, outgoing.as_ref().map_or(0, |outgoing| outgoing.message.qos)) {
            return false;
        }
        let filter = local.replays[0].filter.clone();
        local.replays[0].done = Some(name);
        local.is_searching = outgoing.is_none();
        if let Some(mut outgoing) = outgoing {
            outgoing.message.retain = true;
            self.counts.delivered += 1;
            let id = self.send(local, None, outgoing);
            if id > 0 {
                local.replayed.insert(id, filter);
            }
        }
        true
    }

    /// Whether a new message can be sent now. Clears the next identifiers if that is what it needs.
    ///
    /// A resend could not clear its identifier again, so the client must have confirmed that before the first send.
    fn may_send(&self, local: &mut Local, qos: u8) -> bool {
        if qos > 0 && !local.may_receive() {
            return false;
        }
        let needs_clearing = qos == 2 && local.fact.is_persistent() && self.may_hold_unknown_ids(local);
        if !needs_clearing || planted::is(Bug::UseIdWithoutClearing) {
            return true;
        }
        let id = self.free_id(local, true);
        if !local.cleared.contains_key(&id) {
            let waiting = self.tables.session_of(local.client()).map_or(0, |session| session.waiting.len());
            let is_unknown = |next: &u16| *next == id || local.is_free(*next) && !local.cleared.contains_key(next);
            let ids = (id..=id.max(*self.own_ids().end())).filter(is_unknown);
            for next in Vec::from_iter(ids.take(waiting.clamp(1, CLEARED_MAX).min(local.receive_max))) {
                local.cleared.insert(next, self.time.now.after(CLEAR_WITHIN));
                local.deliveries.push_back((Wait::NONE, Sending::PubRel(next)));
            }
        }
        local.is_clearing = local.cleared[&id] > self.time.now;
        !local.is_clearing
    }

    /// Returns the packet identifier. A new message needs [`may_send`](Self::may_send).
    fn send(&mut self, local: &mut Local, item: Option<Stamp>, mut outgoing: Outgoing) -> u16 {
        let qos = outgoing.message.qos;
        if let Some(item) = item
            && let Some(deal) = self.tables.groups.deal(item)
        {
            local.sent_deals.insert(item, deal.clone());
        }
        if let Some(item) = item
            && let Some((stamp, delivery)) = local.reserved.remove(&item)
        {
            self.tables.take(local.client(), item);
            local.flights.insert(delivery.id, Flight::Unreceived(stamp, delivery));
            outgoing.message.qos = 2;
            let wait = self.when_safe(stamp);
            local.deliveries.push_back((wait, Sending::Publish { id: delivery.id, is_resent: true, outgoing }));
            return delivery.id;
        }
        let mut wait = self.when_retained(&outgoing.message.topic);
        if qos == 0 {
            item.into_iter().for_each(|item| self.finish(local, item));
            local.deliveries.push_back((wait, Sending::Publish { id: 0, is_resent: false, outgoing }));
            return 0;
        }
        item.into_iter().for_each(|item| self.tables.take(local.client(), item));
        let earlier_id = item.and_then(|item| local.resends.remove(&item)).filter(|id| qos == 1 && !local.uses(*id));
        let has_fact = qos == 2 && local.fact.is_persistent();
        let id = earlier_id.unwrap_or_else(|| self.free_id(local, has_fact));
        if has_fact {
            let delivery = Delivery { id, issuer: self.me(), claim: local.fact.claim, item, step: Step::Sent };
            let stamp = self.add_delivery(local, delivery);
            local.flights.insert(id, Flight::Unreceived(stamp, delivery));
            if !planted::is(Bug::SendBeforeIdIsSafe) {
                wait = self.when_safe(stamp);
            }
        } else {
            local.flights.insert(id, Flight::Unacknowledged { item, qos });
        }
        local.deliveries.push_back((wait, Sending::Publish { id, is_resent: earlier_id.is_some(), outgoing }));
        id
    }

    /// Whether the client may hold an identifier from a use whose fact was lost with a disk.
    fn may_hold_unknown_ids(&self, local: &Local) -> bool {
        if !local.is_resumed {
            return false;
        }
        let Some(since) = self.ids_known_since else { return self.has_new_doubt };
        let mut begun = self.tables.session_of(local.client()).into_iter().flat_map(|session| session.begun.values());
        self.has_new_doubt || begun.any(|begun| !begun.seen.covers(since))
    }

    /// The lowest one if it gets a fact, so that few must be cleared. A node has more than can be in use.
    fn free_id(&self, local: &mut Local, has_fact: bool) -> u16 {
        let (first, last) = self.own_ids().into_inner();
        let from = if has_fact { first } else { local.last_id.saturating_add(1).clamp(first, last) };
        let id =
            (from..last).chain(1..=u16::MAX).skip_while(|id| *id < first).find(|id| local.is_free(*id)).unwrap_or(last);
        if !has_fact {
            local.last_id = id;
        }
        id
    }

    fn own_ids(&self) -> RangeInclusive<u16> {
        let members = &self.peers.site().members;
        let position = if planted::is(Bug::SameIdsAtAllNodes) { 0 } else { members.range(..self.me()).count() };
        let count = usize::from(u16::MAX) / (members.len() + 1);
        (position * count + 1) as u16..=((position + 1) * count) as u16
    }

    /// Takes over the deliveries of other connections, beginning with the latest.
    fn adopt(&mut self, local: &mut Local) {
        let Some(session) = self.tables.session_of(local.client()) else { return };
        let unowed = Vec::from_iter(local.reserved.keys().copied().filter(|item| !session.waiting.contains(*item)));
        let foreign = session.deliveries.iter().filter(|(_, delivery)| delivery.claim != local.fact.claim);
        let mut foreign = Vec::from_iter(foreign.map(|(stamp, delivery)| (*stamp, **delivery)));
        foreign.sort_unstable_by_key(|(stamp, delivery)| (Reverse(delivery.claim), *stamp));

        for (stamp, delivery) in unowed.iter().filter_map(|item| local.reserved.remove(item)).collect::<Vec<_>>() {
            self.send_pubrel(local, stamp, Delivery { item: None, ..delivery });
        }
        for (stamp, delivery) in foreign {
            let received = Delivery { item: delivery.item.filter(|_| delivery.step == Step::Received), ..delivery };
            if local.uses(delivery.id) {
                self.complete(local, stamp, received);
            } else if let Some(item) = delivery.item.filter(|item| self.can_resend(local, &delivery, *item)) {
                let own = Delivery { claim: local.fact.claim, ..delivery };
                let reserved = (self.add_delivery(local, own), own);
                local.reserved.insert(item, reserved);
                self.retract([stamp]);
                if let Some(topic) = self.overtaken_topic(local, item) {
                    self.plan_replay(local, topic);
                    local.progress += 1;
                }
            } else {
                self.send_pubrel(local, stamp, received);
            }
        }
    }

    /// The topic of a retained message of QoS 2 that is resent after an earlier one of QoS 1. A client that has both
    /// already takes only the earlier one again, so it needs the retained message once more.
    fn overtaken_topic(&self, local: &Local, resent: Stamp) -> Option<Arc<str>> {
        let (_, later, _) = self.tables.resolve(local.client(), resent).filter(|(_, later, _)| later.retain)?;
        let is_repeated = |item: Stamp| {
            let Some((_, earlier, grant)) = self.tables.resolve(local.client(), item) else { return false };
            earlier.topic == later.topic && earlier.qos.min(grant.qos) < 2
        };
        let waiting = self.tables.session_of(local.client())?.waiting.earliest(LOADED_MAX);
        waiting.into_iter().take_while(|item| *item != resent).any(is_repeated).then(|| later.topic.clone())
    }

    fn can_resend(&self, local: &Local, delivery: &Delivery, item: Stamp) -> bool {
        let Some(session) = self.tables.session_of(local.client()) else { return false };
        let is_under_way = |item: Stamp| local.reserved.contains_key(&item) || session.taken.contains(item);
        let knows_last_use = self.peers.is_fenced()
            || delivery.issuer == self.me()
            || self.peers.has_confirmed(delivery.issuer, local.fact.claim);
        delivery.step == Step::Sent
            && knows_last_use
            && session.waiting.contains(item)
            && !self.tables.twins(item).into_iter().chain([item]).any(is_under_way)
    }

    /// Replaces the fact `earlier`.
    fn send_pubrel(&mut self, local: &mut Local, earlier: Stamp, delivery: Delivery) {
        let delivery = Delivery { claim: local.fact.claim, step: Step::Received, ..delivery };
        let stamp = self.add_delivery(local, delivery);
        self.retract([earlier]);
        local.flights.insert(delivery.id, Flight::Uncompleted(stamp, delivery));
        let wait = self.when_safe(stamp);
        local.deliveries.push_back((wait, Sending::PubRel(delivery.id)));
    }

    fn complete(&mut self, local: &Local, earlier: Stamp, delivery: Delivery) {
        if delivery.item.is_some() {
            self.add_delivery(local, Delivery { step: Step::Completed, ..delivery });
        }
        self.retract([earlier]);
    }
}
