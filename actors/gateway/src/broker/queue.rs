//! The messages for one client: those in memory, on disk and in flight.
//!
//! Every message that must survive a restart is written to disk under a *position*, which increases. So is each further
//! one when too many wait in memory. While the client is connected, the next ones are in memory too. A lost connection
//! forgets them: they are read again.
//!
//! Invariants:
//! 1. Messages are sent in the order in which they arrived, except that QoS 0 may overtake. After a reconnect,
//!    unacknowledged messages are sent first, marked as duplicates.
//! 2. The packet identifier of a message on disk follows from its position, so that it is the same after a restart.
//!    Other messages have identifiers of their own range.
//! 3. Identifiers of messages in flight are distinct and not 0.

use std::collections::{BTreeSet, VecDeque};

use millpond_core::limits::{MQTT_INFLIGHT_OUT_MAX, MQTT_QUEUE_BYTES_MAX, MQTT_QUEUE_MAX};
use millpond_env::Mono;

use super::session::{Outgoing, Sending};

/// Identifiers from here on belong to messages that are not on disk.
const UNSTORED_IDS: u16 = 0x8000;
/// What a message takes on its way to another node, besides its weight.
const CARRIED_BYTES: usize = 64;

#[derive(Debug)]
pub(super) struct Queue {
    waiting: VecDeque<Waiting>,
    waiting_bytes: usize,
    inflight: VecDeque<Inflight>,
    /// Messages at the end of `inflight` that the present connection has not sent yet.
    unsent: usize,
    receive_max: usize,
    last_id: u16,
    pub stored: Stored,
}

#[derive(Debug)]
pub(super) struct Waiting {
    pub position: Option<u64>,
    pub outgoing: Outgoing,
}

#[derive(Debug)]
struct Inflight {
    id: u16,
    position: Option<u64>,
    /// The client has received the QoS 2 message; only PUBCOMP is missing.
    released: bool,
    /// For messages that are not on disk.
    outgoing: Option<Outgoing>,
    weight: usize,
}

/// The messages on disk.
#[derive(Debug, Default)]
pub(super) struct Stored {
    /// The position of the next message.
    pub next: u64,
    /// Messages before this one are on disk, or could not be written.
    written: u64,
    /// Messages from this one on are not in memory.
    unread: u64,
    /// Messages before this one may have been sent on an earlier connection.
    pub sent: u64,
    pub count: u64,
    pub bytes: u64,
    /// Finished messages whose rows exist until the next [`Queue::finished`], and until that is on disk.
    finished: BTreeSet<u64>,
    deleting: BTreeSet<u64>,
}

/// Limits for the messages of a client on disk.
#[derive(Clone, Copy, Debug)]
pub struct StoredMax {
    pub count: u64,
    pub bytes: u64,
}

/// Where a new message goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Queued {
    InMemory,
    /// It must be written under this position.
    OnDisk(u64),
    /// The queue is full, or the message has QoS 0 and the client is not connected.
    Dropped,
}

/// What follows from the PUBREC of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Received {
    /// PUBREL can be sent now.
    Now,
    /// First it must be on disk that the client has the message with this position.
    OnDisk(u64),
}

impl Queue {
    pub fn new() -> Queue {
        Queue {
            waiting: VecDeque::new(),
            waiting_bytes: 0,
            inflight: VecDeque::new(),
            unsent: 0,
            receive_max: MQTT_INFLIGHT_OUT_MAX,
            last_id: UNSTORED_IDS,
            stored: Stored::default(),
        }
    }

    /// Number and size of the messages that the client has not acknowledged.
    pub fn size(&self) -> (u64, u64) {
        let waiting = self.waiting.iter().filter(|waiting| waiting.position.is_none());
        let inflight = self.inflight.iter().filter(|inflight| inflight.position.is_none());
        let weights = waiting.map(|waiting| waiting.outgoing.weight()).chain(inflight.map(|inflight| inflight.weight));
        weights
            .fold((self.stored.count, self.stored.bytes), |(count, bytes), weight| (count + 1, bytes + weight as u64))
    }

    fn is_full(&self, weight: usize) -> bool {
        self.waiting.len() >= MQTT_QUEUE_MAX || self.waiting_bytes + weight > MQTT_QUEUE_BYTES_MAX
    }

    /// Whether a message that need not survive a restart would stay in memory.
    pub fn fits(&self, outgoing: &Outgoing) -> bool {
        !self.is_full(outgoing.weight()) && self.stored.unread == self.stored.next
    }

    /// Adds a message. `survives` tells whether it must survive a restart, `disk` whether it can be written.
    pub fn add(&mut self, outgoing: &Outgoing, connected: bool, survives: bool, disk: Option<StoredMax>) -> Queued {
        let weight = outgoing.weight();
        let (full, is_first) = (self.is_full(weight), self.stored.unread == self.stored.next);
        if outgoing.qos == 0 {
            if full || !connected {
                return Queued::Dropped;
            }
            self.wait(None, outgoing.clone());
            return Queued::InMemory;
        }
        match disk {
            Some(max) if survives || full || !is_first => {
                if self.stored.count >= max.count || self.stored.bytes + weight as u64 > max.bytes {
                    return Queued::Dropped;
                }
                let position = self.stored.next;
                self.stored.next += 1;
                self.stored.count += 1;
                self.stored.bytes += weight as u64;
                Queued::OnDisk(position)
            }
            None if full => Queued::Dropped,
            _ => {
                self.wait(None, outgoing.clone());
                Queued::InMemory
            }
        }
    }

    /// Reports that a message is on disk, or could not be written.
    pub fn written(&mut self, position: u64, outgoing: Outgoing, connected: bool, stored: bool) {
        self.stored.written = self.stored.written.max(position + 1);
        if !stored {
            self.stored.count = self.stored.count.saturating_sub(1);
            self.stored.bytes = self.stored.bytes.saturating_sub(outgoing.weight() as u64);
        }
        if position != self.stored.unread {
            return;
        }
        let fits = self.waiting.is_empty()
            || (self.waiting.len() < MQTT_QUEUE_MAX && self.waiting_bytes + outgoing.weight() <= MQTT_QUEUE_BYTES_MAX);
        if !stored {
            self.stored.unread += 1;
        } else if connected && fits {
            self.stored.unread += 1;
            self.wait(Some(position), outgoing);
        }
    }

    /// The position from which messages must be read from disk now, if any, and the end of what is there.
    pub fn to_read(&self) -> Option<(u64, u64)> {
        let Stored { unread, written, .. } = self.stored;
        (self.waiting.is_empty() && unread < written).then_some((unread, written))
    }

    /// Adds messages that were read from disk. `end` is set when there are no more before it.
    pub fn read(&mut self, messages: Vec<(u64, Option<Outgoing>)>, end: Option<u64>) {
        for (position, outgoing) in messages {
            if position < self.stored.unread {
                continue;
            }
            self.stored.unread = position + 1;
            if let Some(outgoing) = outgoing.filter(|_| !self.stored.is_finished(position)) {
                self.wait(Some(position), outgoing);
            }
        }
        self.stored.unread = self.stored.unread.max(end.unwrap_or(0));
    }

    /// A new connection uses the queue.
    pub fn resume(&mut self, receive_max: u16) {
        self.park();
        self.receive_max = usize::from(receive_max).min(MQTT_INFLIGHT_OUT_MAX);
    }

    /// The connection has ended: what is on disk leaves the memory, and QoS 0 is dropped.
    pub fn park(&mut self) {
        let waiting = self.waiting.iter().filter_map(|waiting| waiting.position);
        let unfinished = self.inflight.iter().filter(|inflight| !inflight.released);
        let sent = unfinished.filter_map(|inflight| inflight.position);
        if let Some(first) = waiting.chain(sent.clone()).min() {
            self.stored.unread = self.stored.unread.min(first);
        }
        self.stored.sent = self.stored.sent.max(sent.max().map_or(0, |last| last + 1));
        self.inflight.retain(|inflight| inflight.position.is_none() || inflight.released);
        self.unsent = self.inflight.len();
        self.waiting.retain(|waiting| waiting.position.is_none() && waiting.outgoing.qos > 0);
        self.waiting_bytes = self.waiting.iter().map(|waiting| waiting.outgoing.weight()).sum();
    }

    /// Restores a message after a restart. Without a `weight` the client has it, and only its PUBCOMP is missing.
    pub fn restore(&mut self, position: u64, weight: Option<usize>) {
        self.stored.next = self.stored.next.max(position + 1);
        self.stored.written = self.stored.next;
        self.stored.count += 1;
        self.stored.bytes += weight.unwrap_or(0) as u64;
        if weight.is_none() {
            let id = id_of(position);
            self.inflight.push_back(Inflight {
                id,
                position: Some(position),
                released: true,
                outgoing: None,
                weight: 0,
            });
            self.unsent = self.inflight.len();
        }
    }

    /// Whether there is capacity for `bytes` of retained messages without delaying live ones.
    pub fn has_room_for_replay(&self, page: usize) -> bool {
        self.waiting.len() < page && self.waiting_bytes < MQTT_QUEUE_BYTES_MAX / 4
    }

    /// Adds a retained message for a new subscription.
    pub fn replay(&mut self, outgoing: Outgoing) {
        self.wait(None, outgoing);
    }

    /// Takes messages that may be sent now, up to about `bytes`.
    pub fn take(&mut self, now: Mono, mut bytes: usize, out: &mut Vec<Sending>) {
        while bytes > 0 && self.unsent > 0 {
            let at = self.inflight.len() - self.unsent;
            if at >= self.receive_max {
                return;
            }
            let Some(Inflight { id, outgoing, .. }) = self.inflight.get(at) else { break };
            self.unsent -= 1;
            out.push(match outgoing {
                Some(outgoing) => {
                    bytes = bytes.saturating_sub(outgoing.weight());
                    Sending::Publish { id: Some(*id), dup: true, outgoing: outgoing.clone() }
                }
                None => Sending::Release(*id),
            });
        }
        while bytes > 0 {
            let Some(next) = self.waiting.front() else { break };
            if next.outgoing.qos > 0 && (self.inflight.len() >= self.receive_max || !self.has_id(next.position)) {
                break;
            }
            let Some(Waiting { position, outgoing }) = self.waiting.pop_front() else { break };
            let weight = outgoing.weight();
            self.waiting_bytes -= weight;
            if outgoing.message.is_expired(now) {
                position.into_iter().for_each(|position| self.stored.finish(position, weight));
                continue;
            }
            bytes = bytes.saturating_sub(weight);
            let dup = position.is_some_and(|position| position < self.stored.sent);
            let id = (outgoing.qos > 0).then(|| position.map_or_else(|| self.next_id(), id_of));
            if let Some(id) = id {
                let kept = position.is_none().then(|| outgoing.clone());
                self.inflight.push_back(Inflight { id, position, released: false, outgoing: kept, weight });
            }
            out.push(Sending::Publish { id, dup, outgoing });
        }
    }

    /// The client has finished a message: PUBACK, PUBCOMP, or a PUBREC that refuses it.
    pub fn acknowledged(&mut self, id: u16) -> bool {
        let Some(at) = self.inflight.iter().position(|inflight| inflight.id == id) else { return false };
        // After a reconnect a client may acknowledge a message that it received before. It is not resent then.
        if at >= self.inflight.len() - self.unsent {
            self.unsent -= 1;
        }
        if let Some(Inflight { position: Some(position), weight, .. }) = self.inflight.remove(at) {
            self.stored.finish(position, weight);
        }
        true
    }

    /// The client has received a QoS 2 message, and will not accept it again under its identifier.
    pub fn received(&mut self, id: u16) -> Received {
        let Some(inflight) = self.inflight.iter_mut().find(|inflight| inflight.id == id) else { return Received::Now };
        inflight.outgoing = None;
        match inflight.position {
            Some(position) if !std::mem::replace(&mut inflight.released, true) => Received::OnDisk(position),
            _ => {
                inflight.released = true;
                Received::Now
            }
        }
    }

    /// Finished messages whose rows can be deleted. Call [`deleted`](Self::deleted) when that is on disk.
    pub fn finished(&mut self) -> Vec<u64> {
        let finished = std::mem::take(&mut self.stored.finished);
        self.stored.deleting.extend(&finished);
        finished.into_iter().collect()
    }

    pub fn deleted(&mut self, positions: &[u64]) {
        for position in positions {
            self.stored.deleting.remove(position);
        }
    }

    /// Takes up to about `bytes` for another node, whatever is in flight. Call [`carried`](Self::carried) for them, or
    /// [`put_back`](Self::put_back).
    pub fn carry(&mut self, bytes: &mut usize) -> Vec<Waiting> {
        let mut taken = Vec::new();
        while *bytes > 0
            && let Some(next) = self.waiting.pop_front()
        {
            self.waiting_bytes -= next.outgoing.weight();
            *bytes = bytes.saturating_sub(next.outgoing.weight() + CARRIED_BYTES);
            taken.push(next);
        }
        taken
    }

    pub fn carried(&mut self, taken: &[Waiting]) {
        for Waiting { position, outgoing } in taken {
            position.iter().for_each(|position| self.stored.finish(*position, outgoing.weight()));
        }
    }

    pub fn put_back(&mut self, taken: Vec<Waiting>) {
        for waiting in taken.into_iter().rev().filter(|waiting| waiting.outgoing.qos > 0) {
            self.waiting_bytes += waiting.outgoing.weight();
            self.waiting.push_front(waiting);
        }
    }

    /// Whether nothing waits, in memory or on disk.
    pub fn is_drained(&self) -> bool {
        self.waiting.is_empty() && self.stored.unread >= self.stored.next
    }

    /// Forgets what was sent to the client and cannot be sent again from disk: the session continues at another node.
    pub fn leave(&mut self) {
        self.park();
        for position in self.inflight.drain(..).filter_map(|inflight| inflight.position) {
            self.stored.finish(position, 0);
        }
        self.unsent = 0;
    }

    /// Removes the messages of shared subscriptions that are only in memory: another member gets them.
    pub fn shared(&mut self) -> Vec<Outgoing> {
        let inflight = self.inflight.drain(..).filter_map(|inflight| inflight.outgoing);
        let all = inflight.chain(self.waiting.drain(..).filter(|one| one.position.is_none()).map(|one| one.outgoing));
        all.filter(|outgoing| outgoing.group.is_some() && outgoing.qos > 0).collect()
    }

    fn wait(&mut self, position: Option<u64>, outgoing: Outgoing) {
        self.waiting_bytes += outgoing.weight();
        self.waiting.push_back(Waiting { position, outgoing });
    }

    /// Whether the identifier of a message on disk is free. Positions in flight must be less than half of all
    /// identifiers apart.
    fn has_id(&self, position: Option<u64>) -> bool {
        let Some(position) = position else { return true };
        let mut others = self.inflight.iter().filter_map(|inflight| inflight.position);
        // After a reconnect, messages are resent that are older than those in flight.
        others.all(|other| position.abs_diff(other) < u64::from(UNSTORED_IDS) - 1)
    }

    /// Invariant 3. There are far fewer messages in flight than identifiers.
    fn next_id(&mut self) -> u16 {
        loop {
            self.last_id = self.last_id.checked_add(1).unwrap_or(UNSTORED_IDS);
            if !self.inflight.iter().any(|inflight| inflight.id == self.last_id) {
                return self.last_id;
            }
        }
    }
}

impl Stored {
    fn finish(&mut self, position: u64, weight: usize) {
        self.count = self.count.saturating_sub(1);
        self.bytes = self.bytes.saturating_sub(weight as u64);
        self.finished.insert(position);
    }

    fn is_finished(&self, position: u64) -> bool {
        self.deleting.contains(&position) || self.finished.contains(&position)
    }
}

/// From 1 to 0x7fff.
fn id_of(position: u64) -> u16 {
    (position % (u64::from(UNSTORED_IDS) - 1)) as u16 + 1
}
