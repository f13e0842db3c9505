//! Sends a client what it is owed, and notes what it has got (rules 4, 5 and 6).
//!
//! A client takes a packet of QoS 2 for a repetition while it holds that identifier. So a message is sent under an
//! identifier only by a node that knows its last use: each node has its own range, and a resend needs the issuer's word.

use std::{cmp::Reverse, ops::RangeInclusive, sync::Arc};

use super::{
    Broker,
    local::{Flight, Local, Replay, Wait},
};
use crate::{
    fact::{Client, Cursor, Delivery, Message, Part, Published, State, Step},
    interface::{Effect, FromClient, ToClient},
    planted::{self, Bug},
    stamp::Stamp,
};

/// What to do with the first item of a queue.
enum Next {
    Send(Stamp, Message),
    Skip(Stamp),
    /// Its twin is on its way.
    Wait,
}

impl Broker {
    pub(super) fn deliver(&mut self, local: &mut Local) {
        if local.is_safe {
            self.adopt(local);
        }
        while local.flights.len() < local.receive_max && self.deliver_one(local) {}
    }

    pub(super) fn deliver_unqueued(&mut self, client: &Client, stamp: Stamp) {
        let Some(published) = self.tables.messages.get(stamp).cloned() else { return };
        if !self.is_stale_will(stamp, &published) {
            self.send_unqueued(client, &published.message, published.is_repeat);
        }
    }

    /// At QoS 0, if the client is connected here.
    pub(super) fn send_unqueued(&mut self, client: &Client, message: &Message, retain: bool) {
        if let Some(local) = self.locals.get(client).filter(|local| local.has_connack()) {
            let message = Message { qos: 0, retain, ..message.clone() };
            self.effects.push(Effect::Send(local.id, ToClient::Publish { id: 0, is_resent: false, message }));
        }
    }

    /// An answer that fits no flight is ignored, like that to a PUBREL which only clears.
    pub(super) fn answered(&mut self, local: &mut Local, packet: &FromClient) {
        let (FromClient::PubAck(id) | FromClient::PubRec(id) | FromClient::PubComp(id)) = *packet else { return };
        match (packet, local.flights.get(&id).copied()) {
            (FromClient::PubAck(_), Some(Flight::Unacknowledged { item })) => {
                local.flights.remove(&id);
                item.into_iter().for_each(|item| self.finish(local, item));
            }
            (FromClient::PubRec(_), Some(Flight::Unreceived(stamp, delivery))) => {
                delivery.item.into_iter().for_each(|item| self.finish(local, item));
                let item = delivery.item.filter(|item| self.tables.messages.get(*item).is_some());
                self.send_pubrel(local, stamp, Delivery { item, ..delivery });
            }
            (FromClient::PubComp(_), Some(Flight::Uncompleted(stamp, delivery))) => {
                local.flights.remove(&id);
                self.complete(local, stamp, delivery);
            }
            _ => {}
        }
    }

    pub(super) fn write_cursor(&mut self, local: &mut Local) {
        if !std::mem::take(&mut local.has_progress) {
            return;
        }
        let known = self.replica.vector().clone();
        let session = self.tables.session(local.client());
        let done = session.done(&known);
        for item in Vec::from_iter(session.acknowledged.within(&done)) {
            session.acknowledged.remove(item);
        }
        // Another one stays until this one has caught up, which subscriptions from a peer can delay.
        let passed = session.cursors.iter().filter(|(_, cursor)| done.includes(&cursor.done));
        let passed = Vec::from_iter(passed.map(|(stamp, _)| *stamp));
        self.add_part(local, Part::Cursor(Arc::new(Cursor { done, known })));
        self.retract(passed);
    }

    /// Returns `false` when there is nothing to send, or it has to wait.
    fn deliver_one(&mut self, local: &mut Local) -> bool {
        let Some(waiting) = self.tables.session_of(local.client()).map(|session| &session.waiting) else {
            return false;
        };
        if local.replays.front().is_some_and(|replay| !waiting.firsts().any(|first| replay.after.covers(first))) {
            return self.replay(local);
        }
        let Some(first) = waiting.first().filter(|_| local.is_safe) else { return false };
        match self.next(local, first) {
            Next::Wait => false,
            Next::Send(item, message) => self.send(local, Some(item), message),
            Next::Skip(item) => {
                self.skip(local, item);
                true
            }
        }
    }

    fn next(&self, local: &Local, first: Stamp) -> Next {
        let Some(session) = self.tables.session_of(local.client()) else { return Next::Wait };
        let twins = self.tables.messages.twins(first);
        if twins.iter().any(|twin| session.has_received(*twin)) {
            return Next::Skip(first);
        }
        if twins.iter().any(|twin| session.taken.contains(*twin)) {
            return Next::Wait;
        }
        let item = twins.into_iter().find(|twin| local.reserved.contains_key(twin)).unwrap_or(first);
        match self.tables.resolve(local.client(), item) {
            Some((stamp, published, qos)) if !self.is_stale_will(stamp, published) => {
                Next::Send(item, Message { qos, retain: published.is_repeat, ..published.message.clone() })
            }
            _ => Next::Skip(item),
        }
    }

    /// Whether the client of a will has a later connection that began without it.
    fn is_stale_will(&self, stamp: Stamp, published: &Published) -> bool {
        let Published { author, message, .. } = published;
        if !author.is_will || planted::is(Bug::WillAfterLaterConnection) {
            return false;
        }
        let is_retained = self.tables.retained.winner(&message.topic).is_some_and(|winner| winner.author == *author);
        let connections = self.tables.session_of(&author.client).into_iter().flat_map(|of| of.connections.values());
        let mut later = connections.map(|known| &known.connection).filter(|other| other.claim > author.claim);
        !is_retained && later.any(|later| later.state == State::Open && !later.seen.covers(stamp))
    }

    fn skip(&mut self, local: &mut Local, item: Stamp) {
        self.finish(local, item);
        // The receipt of its twin does not stay for as long as this message.
        if !self.tables.messages.twins(item).is_empty() {
            let receipt =
                Delivery { id: 0, issuer: self.me(), claim: local.fact.claim, item: Some(item), step: Step::Completed };
            self.add_part(local, Part::Delivery(receipt));
        }
    }

    fn finish(&mut self, local: &mut Local, item: Stamp) {
        self.finish_deal(item);
        self.tables.dequeue(local.client(), item);
        self.tables.session(local.client()).acknowledged.insert(item, ());
        local.has_progress = true;
    }

    /// Returns `false` when it has to wait.
    fn replay(&mut self, local: &mut Local) -> bool {
        let Some(Replay { topic, qos, after }) = local.replays.front() else { return false };
        let is_earlier = self.tables.retained.winner(topic).is_some_and(|winner| after.covers(winner.published));
        if let Some(retained) = self.retained(topic).filter(|_| is_earlier) {
            let message = Message { qos: retained.qos.min(*qos), ..retained.clone() };
            if message.qos > 0 && !local.is_safe || !self.send(local, None, message) {
                return false;
            }
        }
        local.replays.pop_front();
        true
    }

    /// Returns `false` when no identifier is free.
    fn send(&mut self, local: &mut Local, item: Option<Stamp>, message: Message) -> bool {
        let at_once = Wait::written(local.stamp);
        if let Some(item) = item
            && let Some((stamp, delivery)) = local.reserved.remove(&item)
        {
            self.take(local, item);
            local.flights.insert(delivery.id, Flight::Unreceived(stamp, delivery));
            let packet = ToClient::Publish { id: delivery.id, is_resent: true, message: Message { qos: 2, ..message } };
            local.deliveries.push_back((Wait::safe(stamp), packet));
            return true;
        }
        if message.qos == 0 {
            item.into_iter().for_each(|item| self.finish(local, item));
            local.deliveries.push_back((at_once, ToClient::Publish { id: 0, is_resent: false, message }));
            return true;
        }
        let Some(id) = self.own_ids().find(|id| !local.uses(*id)) else { return false };
        item.into_iter().for_each(|item| self.take(local, item));
        let mut wait = at_once;
        if message.qos == 1 {
            local.flights.insert(id, Flight::Unacknowledged { item });
        } else {
            let delivery = Delivery { id, issuer: self.me(), claim: local.fact.claim, item, step: Step::Sent };
            let stamp = self.add_part(local, Part::Delivery(delivery));
            local.flights.insert(id, Flight::Unreceived(stamp, delivery));
            if !planted::is(Bug::SendBeforeIdIsSafe) {
                wait = Wait::safe(stamp);
            }
            // The client may hold the identifier from a use whose fact was lost with a disk.
            if local.is_resumed && local.cleared.insert(id) && !planted::is(Bug::UseIdWithoutClearing) {
                local.deliveries.push_back((wait, ToClient::PubRel(id)));
            }
        }
        local.deliveries.push_back((wait, ToClient::Publish { id, is_resent: false, message }));
        true
    }

    fn take(&mut self, local: &Local, item: Stamp) {
        let session = self.tables.session(local.client());
        session.waiting.remove(item);
        session.taken.insert(item, ());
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
        let mut foreign = Vec::from_iter(foreign.map(|(stamp, delivery)| (*stamp, *delivery)));
        foreign.sort_unstable_by_key(|(stamp, delivery)| Reverse((delivery.claim, *stamp)));

        for (stamp, delivery) in unowed.iter().filter_map(|item| local.reserved.remove(item)).collect::<Vec<_>>() {
            self.send_pubrel(local, stamp, Delivery { item: None, ..delivery });
        }
        for (stamp, delivery) in foreign {
            let received = Delivery { item: delivery.item.filter(|_| delivery.step == Step::Received), ..delivery };
            if local.uses(delivery.id) {
                self.complete(local, stamp, received);
            } else if let Some(item) = delivery.item.filter(|item| self.can_resend(local, &delivery, *item)) {
                let own = Delivery { claim: local.fact.claim, ..delivery };
                let reserved = (self.add_part(local, Part::Delivery(own)), own);
                local.reserved.insert(item, reserved);
                self.retract([stamp]);
            } else {
                self.send_pubrel(local, stamp, received);
            }
        }
    }

    fn can_resend(&self, local: &Local, delivery: &Delivery, item: Stamp) -> bool {
        let Some(session) = self.tables.session_of(local.client()) else { return false };
        let is_under_way = |item: Stamp| local.reserved.contains_key(&item) || session.taken.contains(item);
        let knows_last_use = self.is_fenced()
            || delivery.issuer == self.me()
            || self.peers.has_confirmed(delivery.issuer, local.fact.claim);
        delivery.step == Step::Sent
            && knows_last_use
            && session.waiting.contains(item)
            && !self.tables.messages.twins(item).into_iter().chain([item]).any(is_under_way)
    }

    /// Replaces the fact `earlier`.
    fn send_pubrel(&mut self, local: &mut Local, earlier: Stamp, delivery: Delivery) {
        let delivery = Delivery { claim: local.fact.claim, step: Step::Received, ..delivery };
        let stamp = self.add_part(local, Part::Delivery(delivery));
        self.retract([earlier]);
        local.flights.insert(delivery.id, Flight::Uncompleted(stamp, delivery));
        local.deliveries.push_back((Wait::safe(stamp), ToClient::PubRel(delivery.id)));
    }

    fn complete(&mut self, local: &Local, earlier: Stamp, delivery: Delivery) {
        if delivery.item.is_some() {
            self.add_part(local, Part::Delivery(Delivery { step: Step::Completed, ..delivery }));
        }
        self.retract([earlier]);
    }
}
