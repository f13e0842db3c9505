//! The state of a client in the broker: its subscriptions, messages and will.
//!
//! A session outlives connections. Each connection uses it under an *epoch*. A connection with an older epoch has lost
//! the session to a newer one and gets nothing more. Each connection has its own [`Signal`], so that the old one learns
//! that it lost the session, and the new one that there is something to send.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll},
};

use futures_util::task::AtomicWaker;
use millpond_env::Mono;
use parking_lot::Mutex;

use super::{
    Message, Rival, Will,
    queue::Queue,
    replays::Replays,
    site::{Carrier, MessageId, Seen, Tenure},
    store::Subscription,
};

/// Numbers sessions in the order they began.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SessionKey(pub u64);

#[derive(Debug)]
pub struct Session {
    pub key: SessionKey,
    /// The identifier of the login that can use the session, or its name in a session from before version 0.3.0.
    pub login: Arc<str>,
    pub client_id: Arc<str>,
    pub(super) outbox: Mutex<Outbox>,
}

/// Wakes the one task that serves a connection.
#[derive(Debug, Default)]
pub struct Signal {
    set: AtomicBool,
    waker: AtomicWaker,
}

impl Signal {
    /// Resolves when there may be something to send, or the session was lost.
    pub fn poll(&self, cx: &mut Context<'_>) -> Poll<()> {
        self.waker.register(cx.waker());
        if self.set.swap(false, Ordering::AcqRel) { Poll::Ready(()) } else { Poll::Pending }
    }

    pub fn is_set(&self) -> bool {
        self.set.load(Ordering::Acquire)
    }

    pub(crate) fn set(&self) {
        if !self.set.swap(true, Ordering::AcqRel) {
            self.waker.wake();
        }
    }
}

/// A message for one client.
#[derive(Clone, Debug)]
pub struct Outgoing {
    pub message: Arc<Message>,
    pub qos: u8,
    pub retain: bool,
    pub subscription_ids: Vec<u32>,
    /// The filter with its group (`$share/…`), if the client got the message as a member of a group.
    pub group: Option<Arc<str>>,
    /// Its name in a site, unless it has QoS 0.
    pub id: Option<MessageId>,
}

impl Outgoing {
    pub(super) fn plain(message: Arc<Message>) -> Outgoing {
        let (qos, retain) = (message.qos, message.retain);
        Outgoing { message, qos, retain, subscription_ids: Vec::new(), group: None, id: None }
    }

    pub(super) fn weight(&self) -> usize {
        self.message.weight()
    }
}

/// A packet that is sent now.
#[derive(Debug)]
pub enum Sending {
    Publish {
        /// `None` for QoS 0.
        id: Option<u16>,
        dup: bool,
        outgoing: Outgoing,
    },
    /// PUBREL for a message that the client has received.
    Release(u16),
}

#[derive(Debug)]
pub(super) struct Outbox {
    pub epoch: u64,
    /// The signal of the connection that has the session now, or had it last.
    pub signal: Arc<Signal>,
    /// The present connection, if any.
    pub connected: Option<Rival>,
    /// The identifier of the login that has continued a session from before version 0.3.0.
    pub heir: Option<Arc<str>>,
    /// Set once, when the session is removed from the broker.
    pub ended: bool,
    pub filters: BTreeMap<Box<str>, Subscription>,
    pub replays: Replays,
    pub will: Option<Will>,
    /// Seconds that the session outlives its connection; `u32::MAX` means that it never expires.
    pub expiry_s: u32,
    pub keep_alive_s: u16,
    /// When the session ends, and when its will is due, while no connection uses it.
    pub ends_at: Option<Mono>,
    pub will_at: Option<Mono>,
    /// The node has restarted since the client was connected. A client that returns in time has not been away.
    pub is_restored: bool,
    /// Identifiers of QoS 2 messages that the client has published and not released.
    pub received: BTreeSet<u16>,
    pub queue: Queue,
    /// The session may have rows on disk.
    pub is_stored: bool,
    /// Messages that exceeded a limit.
    pub dropped: u64,
    pub tenure: Tenure,
    /// The messages that have come from other nodes.
    pub seen: Seen,
    /// Set when the client's session is at another node, and this one only takes messages there.
    pub carrier: Option<Box<Carrier>>,
    /// The carrier from before the session came to this node. New messages queue behind its own.
    pub behind: Option<Arc<Session>>,
    /// Another node is copying the session. Messages from other nodes wait there meanwhile.
    pub leaves_until: Option<Mono>,
    /// Carriers of this node may hold messages from the client.
    pub has_published: bool,
    /// The number of the last message that the tree has given it. Meanwhile no other session of its client got any here.
    pub last_message: Option<u64>,
}

impl Outbox {
    /// Whether the session and its messages must survive a restart of the node.
    pub fn survives(&self) -> bool {
        self.expiry_s > 0
    }

    /// Whether messages are taken from the queue soon, so that they should stay in memory.
    pub fn is_read(&self) -> bool {
        self.connected.is_some() || self.carrier.is_some()
    }

    /// There may be something to send. `session` is the one of this outbox.
    pub fn wake(&self, session: &Arc<Session>) {
        match &self.carrier {
            Some(carrier) => carrier.wake(session),
            None => self.signal.set(),
        }
    }

    /// Whether the session has ended with its last connection, and exists only until its will is published.
    pub fn is_over(&self) -> bool {
        self.connected.is_none() && self.expiry_s == 0
    }
}

impl Session {
    pub(super) fn new(key: SessionKey, login: Arc<str>, client_id: Arc<str>) -> Session {
        let outbox = Outbox {
            epoch: 0,
            signal: Arc::default(),
            connected: None,
            heir: None,
            ended: false,
            filters: BTreeMap::new(),
            replays: Replays::default(),
            will: None,
            expiry_s: 0,
            keep_alive_s: 0,
            ends_at: None,
            will_at: None,
            is_restored: false,
            received: BTreeSet::new(),
            queue: Queue::new(),
            is_stored: false,
            dropped: 0,
            tenure: Tenure::default(),
            seen: Seen::default(),
            carrier: None,
            behind: None,
            leaves_until: None,
            has_published: false,
            last_message: None,
        };
        Session { key, login, client_id, outbox: Mutex::new(outbox) }
    }

    pub(super) fn named(self, login: Arc<str>, client_id: Arc<str>) -> Session {
        Session { login, client_id, ..self }
    }

    pub(super) fn login_id(&self) -> Arc<str> {
        self.outbox.lock().heir.clone().unwrap_or_else(|| self.login.clone())
    }

    pub fn forget_will(&self) {
        self.outbox.lock().will = None;
    }

    /// Whether a newer connection has the session, or it has ended.
    pub fn is_lost(&self, epoch: u64) -> bool {
        let outbox = self.outbox.lock();
        outbox.epoch != epoch || outbox.ended
    }

    /// The client acknowledged a message, so that the next one can be sent.
    pub fn acknowledged(&self, epoch: u64, id: u16) {
        let mut outbox = self.outbox.lock();
        if outbox.epoch == epoch && outbox.queue.acknowledged(id) {
            outbox.signal.set();
        }
    }

    /// Whether the client has published a QoS 2 message with this identifier and not released it.
    pub fn has_received(&self, id: u16) -> bool {
        self.outbox.lock().received.contains(&id)
    }
}
