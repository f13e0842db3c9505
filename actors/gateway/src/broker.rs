//! Messages between clients: runs the state machine of [`millpond_broker`] with this node's disk, links and clock.
//!
//! | part | job |
//! |---|---|
//! | [`hub`] | the state machine behind one lock, and the tasks that carry out its effects |
//! | [`line`] | what a connection holds |
//! | [`store`] | writes facts, and reads the bodies of waiting messages |
//! | [`peers`] | exchanges facts and forwarded messages with the other nodes |
//! | [`migrate`] | imports what versions up to 0.3 have stored |
//!
//! A session belongs to a client id and a login: another user with the same client id has a session of their own.

mod capacity;
mod counts;
mod hub;
mod inbox;
mod line;
mod migrate;
mod peers;
pub mod store;
#[cfg(debug_assertions)]
pub mod testing;
mod wills;
mod withdrawal;

use std::{
    borrow::Cow,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
};

use bytes::Bytes;
use millpond_api::{Publisher, Reach};
use millpond_broker::{Client, Input, Message, Pressure, RetainedEntry};
pub use millpond_broker::{SessionState, topic};
use millpond_core::{ids::Origin, time::Span};
use millpond_env::{Env, catalog::Register};
use millpond_query::budget::Budgets;
use parking_lot::RwLock;
use tokio_util::sync::DropGuard;

pub use self::{
    capacity::Capacity,
    inbox::Inbox,
    store::{Row, Store, Unreadable, Written},
};
use self::{counts::Counts, hub::Hub, inbox::Inboxes};
pub(crate) use self::{
    line::{Line, Mail},
    wills::{Voucher, WillTask},
};
use crate::{
    mqtt::{MqttSettings, TopicSettings, Topics},
    refused::Refused,
    samples::Samples,
    untaken::Untaken,
    untimed::{Untimed, UntimedTopic},
};

/// Health names so many clients.
const NAMED_MAX: usize = 5;

/// Until it is [opened](Self::open), it has no clients and drops all messages.
#[derive(Debug)]
pub struct Broker {
    hub: OnceLock<(Arc<Hub>, DropGuard)>,
    /// The topics whose messages are events, and how often they have changed.
    pub(crate) topics: RwLock<Topics>,
    topic_changes: AtomicU64,
    /// Messages that match no subscription and no entry of `[[mqtt.topics]]`.
    pub untaken: Untaken,
    pub samples: Samples,
    pub(crate) untimed: Untimed,
    pub refused: Refused,
    /// The budgets of the node. The listeners find theirs here, too.
    pub budgets: Arc<Budgets>,
    counts: Counts,
    inboxes: Inboxes,
}

/// Identifies a message in the log without showing its content.
pub fn fingerprint(topic: &str, payload: &[u8]) -> String {
    hex::encode(&content_hash(topic, payload).to_be_bytes()[..4])
}

/// Never 0.
pub(crate) fn content_hash(topic: &str, payload: &[u8]) -> u64 {
    let hash = blake3::Hasher::new().update(topic.as_bytes()).update(&[0]).update(payload).finalize();
    u64::from_be_bytes(*hash.as_bytes().first_chunk().unwrap_or(&[0; 8])) | 1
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
            hub: OnceLock::new(),
            topics: RwLock::default(),
            topic_changes: AtomicU64::new(0),
            untaken: Untaken::default(),
            samples: Samples::default(),
            untimed: Untimed::default(),
            refused: Refused::default(),
            budgets: Arc::new(budgets),
            counts: Counts::new(),
            inboxes: Inboxes::default(),
        }
    }

    /// Continues with the sessions and retained messages in the store. Clients are served from the first
    /// [review](millpond_api::broker::SiteBroker::review) on.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub async fn open(
        &self,
        env: &Env,
        me: Origin,
        store: Arc<dyn Store>,
        settings: &MqttSettings,
    ) -> Result<(), Unreadable> {
        let hub = Hub::open(env, me, store, settings, (self.budgets.clone(), self.counts.clone())).await?;
        let guard = hub.stopped.clone().drop_guard();
        hub.import().await?;
        let _ = self.hub.set((hub, guard));
        Ok(())
    }

    /// Writes what clients have acknowledged, and sends it to the peers. The wait for a slow disk or peer has a timeout.
    pub async fn flush(&self) {
        if let Some(hub) = self.hub() {
            hub.flush().await;
        }
    }

    /// For health: the clients that are about to lose messages.
    pub fn problems(&self) -> Vec<String> {
        let text = |(client, pressure): (&Client, Pressure)| {
            let client = client.id();
            match pressure {
                Pressure::NearlyFull => format!("the queue of the MQTT client {client} is at least 80 % full"),
                Pressure::ExpiresIn(left) => {
                    let left = Span::from_secs((left.as_millis() / 3_600_000 + 1) * 3600);
                    format!("messages wait for the MQTT client {client}, whose session expires within {left}")
                }
            }
        };
        let mut all: Vec<String> = self.look(|machine| machine.pressures().take(NAMED_MAX).map(text).collect());
        all.extend(self.hub().into_iter().flat_map(|hub| self.refused.stuck(hub.env.wall())).take(NAMED_MAX));
        all
    }

    /// Ends its tasks.
    pub fn close(&self) {
        if let Some(hub) = self.hub() {
            hub.close();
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

    /// Changes whenever the result of [`wanted`](Self::wanted) may change, and with the topics.
    pub fn generation(&self) -> u64 {
        let of_subscriptions = self.hub().map_or(0, |hub| hub.generation.load(Ordering::Acquire));
        of_subscriptions + self.topic_changes.load(Ordering::Acquire)
    }

    /// The topics whose events get the time of receipt, although their payloads seem to have a time.
    pub fn untimed_topics(&self, now: millpond_core::time::Timestamp) -> Vec<UntimedTopic> {
        self.untimed.list(&self.topics.read(), now)
    }

    /// Sets the topics whose messages are events, also for open connections.
    pub fn set_topics(&self, topics: &[TopicSettings]) {
        let topics = Topics::new(topics);
        *self.topics.write() = topics.clone();
        self.untaken.forget(|topic| topics.covers(topic));
        self.topic_changes.fetch_add(1, Ordering::AcqRel);
    }

    /// About `limit` sessions at this node by client identifier, from after this one on. All sessions of the last one are
    /// included.
    pub fn sessions(&self, after: &str, limit: usize) -> Vec<SessionState> {
        self.look(|machine| {
            let last = machine.sessions(after).take(limit).last().map(|(client, ..)| client.id());
            let listed = machine.sessions(after).take_while(|(client, ..)| Some(client.id()) <= last);
            listed.filter_map(|(client, ..)| machine.session(client)).collect()
        })
    }

    pub(crate) fn retained(&self) -> Vec<RetainedEntry> {
        self.look(millpond_broker::Broker::retained_entries)
    }

    pub(crate) fn erase(&self, entries: Vec<RetainedEntry>) {
        if let Some(hub) = self.hub() {
            hub.handle(Input::Erase(entries));
        }
    }

    /// Number of connected clients.
    pub fn connected(&self) -> usize {
        self.look(millpond_broker::Broker::connection_count)
    }

    fn hub(&self) -> Option<&Arc<Hub>> {
        self.hub.get().map(|(hub, _)| hub)
    }

    fn look<T: Default>(&self, at: impl FnOnce(&millpond_broker::Broker) -> T) -> T {
        self.hub().map(|hub| at(&hub.state.lock().machine)).unwrap_or_default()
    }

    fn has_subscriptions(&self) -> bool {
        self.hub().is_some_and(|hub| hub.subscriptions.load(Ordering::Acquire) > 0)
    }
}

impl Publisher for Broker {
    fn publish(&self, reach: Reach, topic: &str, payload: Bytes, qos: u8, retain: bool) {
        let plain =
            if topic.contains(['+', '#']) { Cow::Owned(topic.replace(['+', '#'], "_")) } else { Cow::Borrowed(topic) };
        self.inboxes.ring(&plain);
        if !topic::is_topic(&plain) {
            self.counts.dropped.inc();
            return tracing::debug!(topic, "a message of the node is not published: its topic is not valid in MQTT");
        }
        let reach = match reach {
            Reach::Site => millpond_broker::Reach::Site,
            Reach::Node => millpond_broker::Reach::Node,
            Reach::EachNode => millpond_broker::Reach::EachNode,
        };
        if let Some(hub) = self.hub() {
            hub.handle(Input::Own(Message::new(&plain, payload, qos, retain), reach));
        }
    }

    fn wanted(&self, topic: &str) -> bool {
        self.has_subscriptions() && self.look(|machine| machine.is_wanted(topic))
    }

    fn wanted_below(&self, topic: &str) -> bool {
        self.has_subscriptions() && self.look(|machine| machine.is_wanted_below(topic))
    }
}
