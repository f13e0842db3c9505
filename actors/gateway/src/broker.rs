//! Messages between clients: subscriptions, retained messages and the sessions of clients.
//!
//! The broker is a structure behind locks. The publisher's task puts a message into the queue of each subscriber, and
//! the subscriber's connection takes it from there. What must survive a restart is written to the [`Store`]: retained
//! messages, and sessions that outlive their connection with their subscriptions and messages of QoS 1 and 2. The
//! publisher gets its acknowledgement when that is on disk. Without a store everything is in memory.
//!
//! Messages reach subscribers in the order of their [`SessionKey`]s, which is the order in which their sessions began.
//! A session belongs to a client id and a login: another user with the same client id has a session of their own.
//!
//! In a site, [`site`] makes the brokers of all nodes act as one.
//!
//! Locks are taken in the order `order` → sessions → tree → outbox → retained messages → those of the site. Any of them
//! may be skipped.

mod counts;
mod delivery;
mod inbox;
mod queue;
mod replays;
mod restore;
mod retained;
mod session;
mod sessions;
mod site;
mod small_map;
pub mod store;
#[cfg(test)]
pub(crate) mod tests;
pub mod topic;
mod tree;
mod withdrawal;

use std::{
    borrow::Cow,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
};

use bytes::Bytes;
use counts::Counts;
pub use inbox::Inbox;
use millpond_api::{Publisher, Reach};
use millpond_client::mqtt::codec::{Properties, SubscribeOptions};
use millpond_core::limits::MQTT_SUBSCRIPTIONS_MAX;
use millpond_env::{Mono, catalog::Register};
use millpond_query::budget::{Budgets, Exceeded, NODE};
use parking_lot::{Mutex, RwLock};
pub use queue::StoredMax;
use replays::Replay;
use retained::Retained;
pub use session::{Outgoing, Sending, Session, SessionKey, Signal};
pub use sessions::SessionState;
use sessions::Sessions;
use site::{Site, Stamp};

use store::{Part, Storage, Subscription, delete, put};
pub use store::{Row, Store, Written};
use tokio::sync::oneshot;
use tokio_util::sync::{CancellationToken, DropGuard};
use tree::{Level, Subscriber};

use crate::{
    auth::Credential,
    mqtt::{TopicSettings, Topics},
    untaken::Untaken,
};

/// Retained messages fetched at once for a new subscription.
const REPLAY_PAGE: usize = 64;

/// A published message.
#[derive(Clone, Debug)]
pub struct Message {
    pub topic: Arc<str>,
    pub payload: Bytes,
    /// 0, 1 or 2.
    pub qos: u8,
    pub retain: bool,
    /// The publisher's properties that subscribers with MQTT 5.0 get.
    pub properties: Properties,
    /// The message is not delivered after this time.
    pub expires: Option<Mono>,
    /// The login that is charged while the message is retained.
    pub retainer: Option<Arc<str>>,
    /// Orders the retained messages of a topic in a site.
    pub stamp: Option<Stamp>,
}

/// Identifies a message in the log without showing its content.
pub fn fingerprint(topic: &str, payload: &[u8]) -> String {
    let hash = blake3::Hasher::new().update(topic.as_bytes()).update(&[0]).update(payload).finalize();
    hex::encode(&hash.as_bytes()[..4])
}

impl Message {
    fn fingerprint(&self) -> String {
        fingerprint(&self.topic, &self.payload)
    }

    fn new(topic: &str, payload: Bytes, qos: u8, retain: bool) -> Message {
        let (topic, properties) = (topic.into(), Properties::default());
        Message { topic, payload, qos, retain, properties, expires: None, retainer: None, stamp: None }
    }

    pub fn is_expired(&self, now: Mono) -> bool {
        self.expires.is_some_and(|at| at <= now)
    }

    fn weight(&self) -> usize {
        self.topic.len() + self.payload.len() + self.properties.as_bytes().len()
    }
}

/// The message that is published when a client disconnects without a DISCONNECT packet.
#[derive(Clone, Debug)]
pub struct Will {
    pub message: Message,
    /// How long the message is valid, from the time at which it is published.
    pub expires_s: Option<u32>,
    pub delay_s: u32,
    /// The name of the login, and what it has presented. Wills from before version 0.3.0 have no credential.
    pub login: Arc<str>,
    pub credential: Option<Arc<Credential>>,
}

/// A will that must be published now. Dropping this marks it as published.
#[derive(Debug)]
pub struct DueWill {
    pub will: Will,
    pub client_id: Arc<str>,
    _published: DropGuard,
}

/// A connection that uses a client id.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Rival {
    pub login: Arc<str>,
    pub peer: SocketAddr,
}

impl Rival {
    /// Whether both may be of one client: they have the same login and host.
    pub fn resembles(&self, other: &Rival) -> bool {
        (&self.login, self.peer.ip()) == (&other.login, other.peer.ip())
    }
}

/// A connection's request for the session of its client.
#[derive(Debug)]
pub struct Attach {
    pub client_id: Arc<str>,
    /// The identifier of the login.
    pub login: Arc<str>,
    /// Before version 0.3.0 a session belonged to a name. The login may continue one of this name.
    pub earlier_login: Option<Arc<str>>,
    pub peer: SocketAddr,
    pub clean: bool,
    pub expiry_s: u32,
    pub keep_alive_s: u16,
    pub receive_max: u16,
    pub will: Option<Will>,
}

#[derive(Debug)]
pub struct Attached {
    pub session: Arc<Session>,
    pub epoch: u64,
    pub signal: Arc<Signal>,
    /// The client had a session, which continues.
    pub present: bool,
    /// Resolves when the session is on disk, if it has to be.
    pub stored: Option<Stored>,
    /// Wills that are due because an older connection or session ended.
    pub wills: Vec<DueWill>,
    /// Wills of the client's earlier connections that are being published. They must be published before anything that
    /// the client publishes.
    pub before: Vec<CancellationToken>,
    /// An open connection with the same client id: one from another address or user, if there is any.
    pub rival: Option<Rival>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SubscribeError {
    #[error("the client has reached its limit of subscriptions")]
    TooMany,
    #[error(transparent)]
    Exceeded(#[from] Exceeded),
    #[error("the session belongs to another connection")]
    Lost,
}

/// Gets true when rows are on disk, and false when they could not be written.
pub type Stored = oneshot::Receiver<bool>;

#[derive(Debug)]
pub struct Broker {
    sessions: Mutex<Sessions>,
    tree: RwLock<Level>,
    retained: Mutex<Retained>,
    /// Subscriptions of all sessions. While it is 0, publishing looks nothing up.
    subscriptions: AtomicUsize,
    /// Changes with every change of the tree, and of the topics.
    generation: AtomicU64,
    /// The topics whose messages are events.
    pub(crate) topics: RwLock<Topics>,
    /// Messages that match no subscription and no entry of `[[mqtt.topics]]`.
    pub untaken: Untaken,
    /// The budgets of the node. The listeners find theirs here, too.
    pub budgets: Arc<Budgets>,
    counts: Counts,
    storage: Option<(Storage, StoredMax)>,
    /// Held from assigning positions to messages until these are passed to the store, so that they are written in the
    /// order of their positions.
    order: Mutex<()>,
    /// Messages of members that have left a shared subscription.
    left: Mutex<Vec<Outgoing>>,
    /// `None` when the broker is separate from those of other nodes.
    site: Option<Arc<Site>>,
}

impl Default for Broker {
    fn default() -> Broker {
        Broker::new()
    }
}

impl Broker {
    pub fn new() -> Broker {
        Broker::with(Budgets::default())
    }

    pub fn with(budgets: Budgets) -> Broker {
        Broker {
            budgets: Arc::new(budgets),
            sessions: Mutex::default(),
            tree: RwLock::default(),
            retained: Mutex::default(),
            subscriptions: AtomicUsize::new(0),
            generation: AtomicU64::new(0),
            topics: RwLock::default(),
            untaken: Untaken::default(),
            counts: Counts::new(),
            storage: None,
            order: Mutex::default(),
            left: Mutex::default(),
            site: None,
        }
    }

    /// Registers the broker's counters in `registry`.
    ///
    /// # Errors
    /// When a name is already registered.
    pub fn register(&self, registry: &dyn Register) -> prometheus::Result<()> {
        self.counts.register(registry)?;
        self.budgets.metrics().into_iter().try_for_each(|metric| registry.register(metric))
    }

    /// Changes whenever the result of [`wanted`](Self::wanted) may change.
    pub fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    /// Subscribes a session; `filter` has been checked. Adds the row that must be written before the client gets the
    /// answer. Returns the granted QoS.
    ///
    /// # Errors
    /// When the client or its login has too many subscriptions, or the connection has lost its session.
    pub fn subscribe(
        &self,
        session: &Arc<Session>,
        epoch: u64,
        filter: &str,
        options: SubscribeOptions,
        id: u32,
        rows: &mut Vec<Row>,
    ) -> Result<u8, SubscribeError> {
        let mut tree = self.tree.write();
        let mut outbox = session.outbox.lock();
        if outbox.epoch != epoch || outbox.ended {
            return Err(SubscribeError::Lost);
        }
        let is_new = !outbox.filters.contains_key(filter);
        if is_new && outbox.filters.len() >= MQTT_SUBSCRIPTIONS_MAX {
            return Err(SubscribeError::TooMany);
        }
        let (budget, bytes) = (&self.budgets.subscriptions, tree::bytes_of(filter));
        let _charge = if is_new { budget.take(&session.login, bytes)? } else { budget.count(&session.login, bytes) };
        let subscription = Subscription::new(options, id);
        if outbox.survives() && self.storage.is_some() {
            let value = millpond_core::record::encode(&subscription);
            rows.push(put(session.key, Part::Subscription(filter), value.into()));
        }
        outbox.filters.insert(filter.into(), subscription);
        tree.insert(filter, Subscriber { session: session.clone(), options, id, is_elsewhere: false, _charge });
        if is_new {
            self.count_subscriptions(1);
        }
        self.announce(session);
        self.generation.fetch_add(1, Ordering::AcqRel);
        let is_shared = tree::shared(filter).is_some();
        if !is_shared && (options.retain_handling == 0 || (options.retain_handling == 1 && is_new)) {
            let until = self.retained.lock().changes();
            outbox.replays.push_back(Replay { filter: filter.into(), qos: options.qos, id, after: None, until });
        }
        outbox.signal.set();
        Ok(options.qos)
    }

    /// The filters that a session has subscribed to.
    pub fn filters(&self, session: &Session) -> Vec<Box<str>> {
        session.outbox.lock().filters.keys().cloned().collect()
    }

    /// Returns `false` when the session had no such subscription.
    pub fn unsubscribe(&self, session: &Arc<Session>, epoch: u64, filter: &str, rows: &mut Vec<Row>) -> bool {
        let mut tree = self.tree.write();
        let mut outbox = session.outbox.lock();
        if outbox.epoch != epoch || outbox.filters.remove(filter).is_none() {
            return false;
        }
        if outbox.survives() {
            rows.push(delete(session.key, Part::Subscription(filter)));
        }
        outbox.replays.remove(filter);
        tree.remove(filter, session.key);
        self.announce(session);
        self.count_subscriptions(-1);
        self.generation.fetch_add(1, Ordering::AcqRel);
        true
    }

    /// Takes packets that may be sent to the client now, up to about `bytes`. Returns nothing when the connection has
    /// lost the session.
    pub fn take(&self, session: &Session, epoch: u64, now: Mono, bytes: usize, out: &mut Vec<Sending>) {
        self.replay(session, now);
        let mut outbox = session.outbox.lock();
        if outbox.epoch == epoch && !outbox.ended {
            outbox.queue.take(now, bytes, out);
            if !outbox.replays.is_empty() && !out.is_empty() {
                outbox.signal.set();
            }
        }
    }

    /// Queues the next retained messages for new subscriptions, as long as there is capacity.
    fn replay(&self, session: &Session, now: Mono) {
        loop {
            let next = {
                let mut outbox = session.outbox.lock();
                if outbox.queue.has_room_for_replay(REPLAY_PAGE) { outbox.replays.pop_front() } else { None }
            };
            let Some(replay) = next else { return };
            let (page, after) =
                self.retained.lock().page(&replay.filter, replay.after.as_ref(), replay.until, REPLAY_PAGE, now);
            let mut outbox = session.outbox.lock();
            for message in page {
                let subscription_ids = if replay.id == 0 { Vec::new() } else { vec![replay.id] };
                let qos = message.qos.min(replay.qos);
                outbox.queue.replay(Outgoing { message, qos, retain: true, subscription_ids, group: None, id: None });
                self.counts.delivered.inc();
            }
            if after.is_some() {
                outbox.replays.push_front(Replay { after, ..replay });
            }
        }
    }

    fn count_subscriptions(&self, change: isize) {
        let before = self.subscriptions.fetch_add(change as usize, Ordering::AcqRel);
        self.counts.subscriptions.set(before.wrapping_add(change as usize) as i64);
    }

    /// Sets the topics whose messages are events, also for open connections.
    pub fn set_topics(&self, topics: &[TopicSettings]) {
        let topics = Topics::new(topics);
        *self.topics.write() = topics.clone();
        self.untaken.forget(|topic| topics.covers(topic));
        self.generation.fetch_add(1, Ordering::AcqRel);
    }
}

impl Publisher for Broker {
    fn publish(&self, reach: Reach, topic: &str, payload: Bytes, qos: u8, retain: bool) {
        let plain =
            if topic.contains(['+', '#']) { Cow::Owned(topic.replace(['+', '#'], "_")) } else { Cow::Borrowed(topic) };
        let mut message = Message::new(&plain, payload, qos, retain);
        let reserved = retain.then(|| self.reserve_here(&NODE.into(), &mut message).ok()).flatten();
        let from = delivery::Publishing { reach, session: None, is_bridge: false };
        self.deliver_from([Message { retain: reserved.is_some(), ..message }], from, Vec::new());
    }

    fn wanted(&self, topic: &str) -> bool {
        self.subscriptions.load(Ordering::Acquire) > 0 && !self.tree.read().visit(topic, &mut |_| false)
    }

    fn wanted_below(&self, topic: &str) -> bool {
        self.subscriptions.load(Ordering::Acquire) > 0 && self.tree.read().reaches_below(Some(topic))
    }
}
