//! The way of a message: from its publisher into the queues of the subscribers, and to disk.

use std::{
    collections::BTreeMap,
    pin::Pin,
    sync::{Arc, atomic::Ordering},
};

use bytes::Bytes;
use millpond_api::Reach;
use millpond_query::budget::{Charge, Exceeded};
use tokio::sync::oneshot;

use super::{
    Broker, Message, Outgoing, Row, Session, SessionKey, Stored, Written,
    queue::{Queued, Received, StoredMax},
    session::Outbox,
    site::Passing,
    store::{BrokerTable, Part, delete, key_of, put, read_key},
    tree::{Match, Subscriber},
};

/// Bytes that are read from disk at once.
pub(super) const READ_BYTES: usize = 256 << 10;
/// The pause after a failed read.
const READ_AGAIN: millpond_core::time::Span = millpond_core::time::Span::from_secs(1);

/// What queued messages still need.
#[derive(Default)]
pub(super) struct Batch {
    pub rows: Vec<Row>,
    /// Messages that are being written, with their positions.
    writing: Vec<(Arc<Session>, u64, Outgoing)>,
    pub passing: Passing,
    /// A publisher waits for the outcome.
    is_awaited: bool,
    /// It would publish the messages again without an acknowledgement.
    may_hold: bool,
}

/// Where messages come from.
#[derive(Clone, Copy)]
pub(super) struct Publishing {
    pub reach: Reach,
    pub session: Option<SessionKey>,
    pub is_bridge: bool,
}

impl Broker {
    /// Reserves the memory to retain a message, and notes in it who is charged. Keep the reservation until the message
    /// is [delivered](Self::deliver).
    ///
    /// # Errors
    /// When the login has reached its share. The message must not be retained.
    pub fn reserve(&self, login: &Arc<str>, message: &mut Message) -> Result<Charge, Exceeded> {
        let reserved = self.reserve_here(login, message)?;
        message.stamp = self.site.as_ref().filter(|site| site.shares(&message.topic)).map(|site| site.stamp());
        Ok(reserved)
    }

    pub(super) fn reserve_here(&self, login: &Arc<str>, message: &mut Message) -> Result<Charge, Exceeded> {
        let growth = self.retained.lock().growth(message);
        let reserved = self.budgets.retained.take(login, growth).inspect_err(|_| self.counts.not_retained.inc())?;
        message.retainer = Some(login.clone());
        Ok(reserved)
    }

    /// Writes a retained message to disk. [`deliver`](Self::deliver) it when that is done.
    pub fn retain(&self, message: &Message) -> Written {
        match self.storage.as_ref() {
            Some((storage, _)) => storage.store.write(storage.retained(message)),
            None => Box::pin(async { true }),
        }
    }

    /// Delivers messages to all subscribers, and retains those whose `retain` flag is set. The publisher `from` gets
    /// them too, unless it subscribed with the option "no local". `rows` are written together with what must survive a
    /// restart; `None` when there is nothing to write.
    pub fn deliver(
        &self,
        messages: impl IntoIterator<Item = Message>,
        from: Option<&Session>,
        rows: Vec<Row>,
    ) -> Option<Stored> {
        let is_bridge = self.site.is_some()
            && from.is_some_and(|from| {
                let mut outbox = from.outbox.lock();
                outbox.has_published = true;
                outbox.filters.values().any(|one| one.is_of_bridge())
            });
        self.deliver_from(
            messages,
            Publishing { reach: Reach::Site, session: from.map(|from| from.key), is_bridge },
            rows,
        )
    }

    pub(super) fn deliver_from(
        &self,
        messages: impl IntoIterator<Item = Message>,
        from: Publishing,
        rows: Vec<Row>,
    ) -> Option<Stored> {
        let _order = self.order.lock();
        let may_hold = from.session.is_some() && self.site.as_ref().is_some_and(|site| site.may_hold());
        let mut batch = Batch { rows, is_awaited: true, may_hold, ..Batch::default() };
        for message in messages {
            let message = Arc::new(message);
            if message.retain {
                self.put_retained(&message, &mut batch);
            }
            if self.subscriptions.load(Ordering::Acquire) > 0 {
                let id = self.site.as_ref().filter(|_| message.qos > 0).and_then(|site| site.message_id());
                for (session, outgoing) in self.receivers(&message, from) {
                    self.queue(&session, Outgoing { id: id.filter(|_| outgoing.qos > 0), ..outgoing }, &mut batch);
                }
            }
        }
        self.write(batch)
    }

    fn put_retained(&self, message: &Arc<Message>, batch: &mut Batch) {
        let mut retained = self.retained.lock();
        if !retained.has_later(message) {
            retained.put(message.clone(), &self.budgets.retained);
            self.counts.retained.set(retained.len() as i64);
        }
        let (Some(site), Some((storage, _)), Some(_)) = (&self.site, &self.storage, message.stamp) else { return };
        // The row of a peer's message may have been written after this one's.
        if let Some(latest) = retained.latest(&message.topic).filter(|_| site.has_heard_since(message)) {
            batch.rows.extend(storage.retained(latest));
        }
        batch.passing.news = site.tell_retained(&message.topic);
    }

    /// The message once for each subscriber, and once for each shared subscription.
    fn receivers(&self, message: &Arc<Message>, from: Publishing) -> Vec<(Arc<Session>, Outgoing)> {
        let mut receivers: BTreeMap<SessionKey, (&Arc<Session>, Outgoing)> = BTreeMap::new();
        let mut shared = Vec::new();
        let tree = self.tree.read();
        let outgoing = |subscriber: &Subscriber, group: Option<&Arc<str>>| Outgoing {
            message: message.clone(),
            qos: message.qos.min(subscriber.options.qos),
            retain: message.retain && subscriber.options.retain_as_published,
            subscription_ids: if subscriber.id == 0 { Vec::new() } else { vec![subscriber.id] },
            group: group.cloned(),
            id: None,
        };
        let leaves = from.reach == Reach::Site && self.site.as_ref().is_some_and(|site| site.shares(&message.topic));
        // Bridges of one broker to two nodes would pass a message around for ever.
        let is_allowed = |to: &Subscriber| {
            !to.is_elsewhere || leaves && !(from.is_bridge && to.options.no_local && to.options.retain_as_published)
        };
        tree.visit(&message.topic, &mut |found| {
            match found {
                Match::One(subscriber) => {
                    if subscriber.options.no_local && from.session == Some(subscriber.session.key)
                        || !is_allowed(subscriber)
                    {
                        return true;
                    }
                    let more = outgoing(subscriber, None);
                    match receivers.get_mut(&subscriber.session.key) {
                        Some((_, one)) => {
                            one.qos = one.qos.max(more.qos);
                            one.retain |= more.retain;
                            one.subscription_ids.extend(more.subscription_ids);
                        }
                        None => drop(receivers.insert(subscriber.session.key, (&subscriber.session, more))),
                    }
                }
                Match::Shared(_, group) if from.reach == Reach::EachNode && !group.is_led_here() => {}
                Match::Shared(filter, group) => {
                    let member = group.next(is_allowed);
                    shared.extend(member.map(|member| (member.session.clone(), outgoing(member, Some(filter)))));
                }
            }
            true
        });
        receivers.into_values().map(|(session, outgoing)| (session.clone(), outgoing)).chain(shared).collect()
    }

    fn queue(&self, session: &Arc<Session>, mut outgoing: Outgoing, batch: &mut Batch) {
        outgoing.id = outgoing.id.map(|id| id.after(&mut session.outbox.lock().last_message));
        let behind = if self.site.is_some() { Self::carrier_before(session) } else { None };
        self.queue_at(behind.as_ref().unwrap_or(session), outgoing, batch);
    }

    pub(super) fn queue_at(&self, session: &Arc<Session>, outgoing: Outgoing, batch: &mut Batch) {
        let storage = self.storage.as_ref();
        let mut outbox = session.outbox.lock();
        if outbox.ended {
            return self.counts.dropped.inc();
        }
        let (is_connected, survives) = (outbox.connected.is_some(), outbox.survives());
        let is_held = batch.may_hold
            && survives
            && (outgoing.qos, outgoing.message.qos) == (1, 1)
            && outgoing.id.is_some()
            && outbox.carrier.as_ref().is_some_and(|carrier| carrier.is_prompt())
            && outbox.queue.fits(&outgoing);
        if !is_held && outgoing.qos > 0 {
            self.queue_held(session, &mut outbox, batch);
        }
        let queued = outbox.queue.add(&outgoing, is_connected, survives && !is_held, storage.map(|(_, max)| *max));
        tracing::trace!(
            fingerprint = %outgoing.message.fingerprint(),
            client = %session.client_id,
            for_peer = outbox.carrier.is_some(),
            ?queued,
            "message queued"
        );
        if let (Some(carrier), Some(id)) = (&mut outbox.carrier, outgoing.id.filter(|_| queued != Queued::Dropped)) {
            batch.passing.add(session.key, carrier, id);
            if is_held {
                batch.passing.hold(session, carrier, id, outgoing.clone());
            }
        }
        match (queued, storage) {
            (Queued::InMemory, _) => {
                outbox.wake(session);
                self.counts.delivered.inc();
            }
            (Queued::OnDisk(position), Some((storage, _))) => {
                batch.rows.push(put(session.key, Part::Message(position), storage.message(&outgoing)));
                outbox.is_stored = true;
                batch.writing.push((session.clone(), position, outgoing));
                self.counts.delivered.inc();
            }
            (Queued::OnDisk(_) | Queued::Dropped, _) => {
                self.counts.dropped.inc();
                if outgoing.qos > 0 {
                    outbox.dropped += 1;
                    if outbox.dropped.is_power_of_two() {
                        let (client, dropped) = (&session.client_id, outbox.dropped);
                        tracing::warn!(%client, dropped, "too many messages wait for the client; dropping new ones");
                    }
                }
            }
        }
    }

    /// Queues the held messages of a carrier a second time, on disk. They were within the limits when they came.
    fn queue_held(&self, session: &Arc<Session>, outbox: &mut Outbox, batch: &mut Batch) {
        let (Some(carrier), Some((storage, _))) = (&mut outbox.carrier, &self.storage) else { return };
        for outgoing in carrier.take_held() {
            let unlimited = StoredMax { count: u64::MAX, bytes: u64::MAX };
            if let Queued::OnDisk(position) = outbox.queue.add(&outgoing, true, true, Some(unlimited)) {
                batch.rows.push(put(session.key, Part::Message(position), storage.message(&outgoing)));
                outbox.is_stored = true;
                batch.writing.push((session.clone(), position, outgoing));
            }
        }
    }

    pub(super) fn write_held<'a>(&self, carriers: impl Iterator<Item = &'a Arc<Session>>) {
        let (_order, mut batch) = (self.order.lock(), Batch::default());
        carriers.for_each(|session| self.queue_held(session, &mut session.outbox.lock(), &mut batch));
        self.write(batch);
    }

    /// Writes rows, and makes messages available to their connections afterwards.
    pub(super) fn write(&self, Batch { rows, writing, passing, is_awaited, .. }: Batch) -> Option<Stored> {
        let (storage, _) = self.storage.as_ref().filter(|_| !rows.is_empty() || is_awaited && !passing.is_empty())?;
        let written = (!rows.is_empty()).then(|| storage.store.write(rows));
        // This includes the rows above.
        let site = self.site.clone();
        let write = site.as_ref().filter(|_| is_awaited && written.is_some()).map(|site| site.mirror.last());
        let (reply, stored) = oneshot::channel();
        storage.env.spawn(async move {
            let mut is_stored = match written {
                Some(written) => written.await,
                None => true,
            };
            for (session, position, outgoing) in writing {
                let mut outbox = session.outbox.lock();
                if let (Some(carrier), Some(site)) = (&outbox.carrier, &site) {
                    carrier.written(site, outgoing.id, is_stored);
                }
                let is_read = outbox.is_read();
                outbox.queue.written(position, outgoing, is_read, is_stored);
                outbox.wake(&session);
            }
            let mut reply = reply;
            if let Some(site) = site.filter(|_| is_awaited && is_stored) {
                tokio::select! {
                    biased;
                    () = reply.closed() => {}
                    is_passed = site.passed(write, passing) => is_stored = is_passed,
                }
            }
            let _ = reply.send(is_stored);
        });
        Some(stored)
    }

    /// Writes rows that belong to no message.
    pub fn save(&self, rows: Vec<Row>) -> Option<Stored> {
        self.write(Batch { rows, ..Batch::default() })
    }

    /// Gives messages of members that have left a shared subscription to the others.
    pub(super) fn pass_on(&self) {
        let left = std::mem::take(&mut *self.left.lock());
        if left.is_empty() {
            return;
        }
        let _order = self.order.lock();
        let mut batch = Batch::default();
        for outgoing in left {
            let member = {
                let tree = self.tree.read();
                let group = outgoing.group.as_deref().and_then(|filter| tree.group(filter));
                group.and_then(|group| group.next(|_| true)).map(|member| (member.session.clone(), member.options.qos))
            };
            if let Some((session, qos)) = member {
                let qos = outgoing.message.qos.min(qos);
                let id = self.site.as_ref().filter(|_| qos > 0).and_then(|site| site.message_id());
                self.queue(&session, Outgoing { qos, id, ..outgoing }, &mut batch);
            }
        }
        self.write(batch);
    }

    /// Reads the next messages of a session from disk, if there are any and none are in memory. The connection's signal
    /// is set when they are there.
    pub fn read(&self, session: &Arc<Session>, epoch: u64) -> Option<Pin<Box<dyn Future<Output = ()> + Send>>> {
        let storage = self.storage.as_ref()?.0.clone();
        let (from, until) = {
            let outbox = session.outbox.lock();
            if outbox.epoch != epoch || outbox.ended { None } else { outbox.queue.to_read() }
        }?;
        let session = session.clone();
        Some(Box::pin(async move {
            let from = key_of(session.key, Part::Message(from));
            let Some(rows) = storage.store.read(BrokerTable::Sessions, from, READ_BYTES).await else {
                storage.env.sleep(READ_AGAIN).await;
                return session.outbox.lock().wake(&session);
            };
            let mut messages = Vec::new();
            let mut is_end = rows.is_empty();
            for (key, value) in &rows {
                match read_key(key) {
                    Some((number, Part::Message(position))) if number == session.key => {
                        messages.push((position, storage.read_message(BrokerTable::Sessions, key, value)));
                    }
                    _ => is_end = true,
                }
            }
            let mut outbox = session.outbox.lock();
            if outbox.epoch == epoch {
                messages.retain(|(position, _)| *position < until);
                outbox.queue.read(messages, is_end.then_some(until));
                outbox.wake(&session);
            }
        }))
    }

    /// The client has received a QoS 2 message. PUBREL can be sent when the result says so, or now if there is none.
    pub fn received(&self, session: &Arc<Session>, epoch: u64, id: u16) -> Option<Stored> {
        let mut outbox = session.outbox.lock();
        if outbox.epoch != epoch {
            return None;
        }
        let Received::OnDisk(position) = outbox.queue.received(id) else { return None };
        drop(outbox);
        self.save(vec![put(session.key, Part::Message(position), Bytes::new())])
    }

    /// Remembers a QoS 2 message that the client has published, until [`released`](Self::released). `false` when the
    /// connection has lost the session: then the client publishes the message again.
    pub fn accept(&self, session: &Session, epoch: u64, id: u16, rows: &mut Vec<Row>) -> bool {
        let mut outbox = session.outbox.lock();
        if outbox.epoch != epoch || outbox.ended {
            return false;
        }
        outbox.received.insert(id);
        if outbox.survives() && self.storage.is_some() {
            rows.push(put(session.key, Part::Received(id), Bytes::new()));
        }
        true
    }

    /// The client will not publish the message again. The result is that of [`received`](Self::received).
    pub fn released(&self, session: &Session, epoch: u64, id: u16) -> Option<Stored> {
        let mut outbox = session.outbox.lock();
        if outbox.epoch != epoch || !outbox.received.remove(&id) || !outbox.survives() {
            return None;
        }
        drop(outbox);
        self.save(vec![delete(session.key, Part::Received(id))])
    }
}
