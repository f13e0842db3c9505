//! The way of a message: from its publisher into the queues of the subscribers, and to disk.

use std::{
    collections::BTreeMap,
    pin::Pin,
    sync::{Arc, atomic::Ordering},
};

use bytes::Bytes;
use millpond_query::budget::{Charge, Exceeded};
use tokio::sync::oneshot;

use super::{
    Broker, Message, Outgoing, Row, Session, SessionKey, Stored, Written,
    queue::{Queued, Received},
    store::{BrokerTable, Part, delete, key_of, put, read_key},
    tree::{Match, Subscriber},
};

/// Bytes that are read from disk at once.
pub(super) const READ_BYTES: usize = 256 << 10;

/// Messages that are being written, with their positions.
type Writing = Vec<(Arc<Session>, u64, Outgoing)>;

impl Broker {
    /// Reserves the memory to retain a message, and notes in it who is charged. Keep the reservation until the message
    /// is [delivered](Self::deliver).
    ///
    /// # Errors
    /// When the login has reached its share. The message must not be retained.
    pub fn reserve(&self, login: &Arc<str>, message: &mut Message) -> Result<Charge, Exceeded> {
        let growth = self.retained.lock().growth(message);
        let reserved = self.budgets.retained.take(login, growth).inspect_err(|_| self.counts.not_retained.inc())?;
        message.retainer = Some(login.clone());
        Ok(reserved)
    }

    /// Writes a retained message to disk. [`deliver`](Self::deliver) it when that is done.
    pub fn retain(&self, message: &Message) -> Written {
        match self.storage.as_ref() {
            Some((storage, _)) => storage.store.write(vec![storage.retained(message)]),
            None => Box::pin(async { true }),
        }
    }

    /// Delivers messages to all subscribers, and retains those whose `retain` flag is set. The publisher `from` gets
    /// them too, unless it subscribed with the option "no local". `rows` are written together with what must survive a
    /// restart; `None` when there is nothing to write.
    pub fn deliver(
        &self,
        messages: impl IntoIterator<Item = Message>,
        from: Option<SessionKey>,
        mut rows: Vec<Row>,
    ) -> Option<Stored> {
        let _order = self.order.lock();
        let mut writing = Writing::new();
        for message in messages {
            let message = Arc::new(message);
            if message.retain {
                let mut retained = self.retained.lock();
                retained.put(message.clone(), &self.budgets.retained);
                self.counts.retained.set(retained.len() as i64);
            }
            if self.subscriptions.load(Ordering::Acquire) > 0 {
                for (session, outgoing) in self.receivers(&message, from) {
                    self.queue(&session, outgoing, &mut rows, &mut writing);
                }
            }
        }
        self.write(rows, writing)
    }

    /// The message once for each subscriber, and once for each shared subscription.
    fn receivers(&self, message: &Arc<Message>, from: Option<SessionKey>) -> Vec<(Arc<Session>, Outgoing)> {
        let mut receivers: BTreeMap<SessionKey, (&Arc<Session>, Outgoing)> = BTreeMap::new();
        let mut shared = Vec::new();
        let tree = self.tree.read();
        let outgoing = |subscriber: &Subscriber, group: Option<&Arc<str>>| Outgoing {
            message: message.clone(),
            qos: message.qos.min(subscriber.options.qos),
            retain: message.retain && subscriber.options.retain_as_published,
            subscription_ids: if subscriber.id == 0 { Vec::new() } else { vec![subscriber.id] },
            group: group.cloned(),
        };
        tree.visit(&message.topic, &mut |found| {
            match found {
                Match::One(subscriber) => {
                    if subscriber.options.no_local && from == Some(subscriber.session.key) {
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
                Match::Shared(filter, group) => {
                    let member = group.next();
                    shared.extend(member.map(|member| (member.session.clone(), outgoing(member, Some(filter)))));
                }
            }
            true
        });
        receivers.into_values().map(|(session, outgoing)| (session.clone(), outgoing)).chain(shared).collect()
    }

    fn queue(&self, session: &Arc<Session>, outgoing: Outgoing, rows: &mut Vec<Row>, writing: &mut Writing) {
        let storage = self.storage.as_ref();
        let mut outbox = session.outbox.lock();
        if outbox.ended {
            return self.counts.dropped.inc();
        }
        let (is_connected, survives) = (outbox.connected.is_some(), outbox.survives());
        match (outbox.queue.add(&outgoing, is_connected, survives, storage.map(|(_, max)| *max)), storage) {
            (Queued::InMemory, _) => {
                outbox.signal.set();
                self.counts.delivered.inc();
            }
            (Queued::OnDisk(position), Some((storage, _))) => {
                rows.push(put(session.key, Part::Message(position), storage.message(&outgoing)));
                outbox.is_stored = true;
                writing.push((session.clone(), position, outgoing));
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

    /// Writes rows, and makes messages available to their connections afterwards.
    fn write(&self, rows: Vec<Row>, writing: Writing) -> Option<Stored> {
        let (storage, _) = self.storage.as_ref().filter(|_| !rows.is_empty())?;
        let written = storage.store.write(rows);
        let (reply, stored) = oneshot::channel();
        storage.env.spawn(async move {
            let is_stored = written.await;
            for (session, position, outgoing) in writing {
                let mut outbox = session.outbox.lock();
                let is_connected = outbox.connected.is_some();
                outbox.queue.written(position, outgoing, is_connected, is_stored);
                outbox.signal.set();
            }
            let _ = reply.send(is_stored);
        });
        Some(stored)
    }

    /// Writes rows that belong to no message.
    pub fn save(&self, rows: Vec<Row>) -> Option<Stored> {
        self.write(rows, Writing::new())
    }

    /// Gives messages of members that have left a shared subscription to the others.
    pub(super) fn pass_on(&self) {
        let left = std::mem::take(&mut *self.left.lock());
        if left.is_empty() {
            return;
        }
        let _order = self.order.lock();
        let (mut rows, mut writing) = (Vec::new(), Writing::new());
        for outgoing in left {
            let member = {
                let tree = self.tree.read();
                let group = outgoing.group.as_deref().and_then(|filter| tree.group(filter));
                group.and_then(|group| group.next()).map(|member| (member.session.clone(), member.options.qos))
            };
            if let Some((session, qos)) = member {
                let qos = outgoing.message.qos.min(qos);
                self.queue(&session, Outgoing { qos, ..outgoing }, &mut rows, &mut writing);
            }
        }
        self.write(rows, writing);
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
            let rows = storage.store.read(BrokerTable::Sessions, from, READ_BYTES).await;
            let mut messages = Vec::new();
            let mut is_end = rows.is_empty();
            for (key, value) in &rows {
                match read_key(key) {
                    Some((number, Part::Message(position))) if number == session.key => {
                        messages.push((position, storage.read_message(value)));
                    }
                    _ => is_end = true,
                }
            }
            let mut outbox = session.outbox.lock();
            if outbox.epoch == epoch {
                outbox.queue.read(messages, is_end.then_some(until));
                outbox.signal.set();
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
