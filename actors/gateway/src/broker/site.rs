//! Makes the brokers of a site's nodes act as one. No step needs a majority.
//!
//! | part | job |
//! |---|---|
//! | [`news`] | tells each peer the sessions of this node with their subscriptions, and the retained messages |
//! | [`directory`] | decides which node has a session: the one with the latest [`Tenure`] |
//! | [`carriers`] | a session at another node has a *carrier* here: a session that the tree finds like any other, and whose queue goes to that node |
//! | [`seen`] | a session takes no message twice, whichever way it comes |
//! | [`mirror`] | sends the rows of sessions and carriers to the peers that keep a copy |
//! | [`copies`] | keeps those of peers |
//! | [`moves`] | brings a session to the node of its client, and takes over the sessions of a failed node |
//!
//! A session that loses to a later one becomes a carrier for it. So a move, a failover and the end of a partition all
//! end in the same way, and no message is left behind.
//!
//! Invariants:
//! 1. A message leaves a carrier only when its session has it, on disk if the session is.
//! 2. With `ack = "site"` a row counts as written only when the keepers have it too. So a client never gets a packet that
//!    the copy of its session does not know of.
//! 3. A publish, a subscription and a connection are answered after the peers have acted on them. A peer that takes
//!    longer than [`PROMPT`] is not waited for until it has caught up.

mod carriers;
mod copies;
mod directory;
mod mirror;
mod moves;
mod news;
mod seen;
mod wire;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use async_trait::async_trait;
use bytes::Bytes;
use millpond_api::broker::{BrokerLink, BrokerPeers, SiteBroker};
use millpond_core::{
    ids::Origin,
    record::{self, Hlc},
    time::Span,
};
use millpond_env::{Env, Mono};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

pub(super) use self::{
    carriers::{Carrier, Passing},
    directory::Tenure,
    seen::{MessageId, Seen},
};
use self::{
    carriers::{Overdue, Ready},
    copies::Copies,
    mirror::Mirror,
    news::Feed,
    wire::Request,
};
use super::{Broker, DueWill, Message, Store, store::Storage, topic};

/// How long an answer to a client waits for a peer.
const PROMPT: Span = Span::from_secs(1);
/// Timeout of a request to a peer.
const PATIENCE: Span = Span::from_secs(5);
/// The pause before a request is repeated.
const AGAIN: Span = Span::from_millis(100);
/// Approximate maximum size of a request.
const REQUEST_BYTES: usize = 256 << 10;
/// How long a node that continues alone waits for the copies of a message.
const ALONE_AFTER: Span = Span::from_secs(4);

/// A reading of the site's hybrid clock, and the node that took it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Stamp(u64, Origin);

pub(super) struct Site {
    env: Env,
    me: Origin,
    started: Mono,
    /// Set with the first review, which starts the tasks of the broker.
    is_reviewed: AtomicBool,
    overdue: Overdue,
    /// Messages on these topics stay on this node.
    local_topics: Vec<String>,
    clock: Mutex<Hlc>,
    /// The clock when a peer's retained message was last written.
    heard: AtomicU64,
    /// Tells this run of the node from all others.
    run: u64,
    messages: AtomicU64,
    /// Another node has been heard of.
    has_peers: AtomicBool,
    view: Mutex<Option<BrokerPeers>>,
    peers: Mutex<BTreeMap<Origin, Arc<Peer>>>,
    /// The number of the last change for the peers' feeds.
    news: AtomicU64,
    /// The peers that have told all their sessions since the start.
    heard_all: Mutex<BTreeSet<Origin>>,
    pub mirror: Arc<Mirror>,
    copies: Copies,
    ready: Arc<Ready>,
    /// Held while a load of a node is written.
    loads: Mutex<BTreeMap<Origin, Arc<tokio::sync::Mutex<()>>>>,

    /// Peers have confirmed something, or have changed.
    progress: Pulse,
    /// Wills of connections that a client has replaced at another node.
    wills: Mutex<Vec<DueWill>>,
    has_wills: Notify,
    stopped: CancellationToken,
}

/// Wakes tasks that wait for a condition, in the order in which they began to wait. Tokio's `watch` wakes them in a
/// random one, which the simulation could not repeat.
#[derive(Clone, Debug, Default)]
struct Pulse(Arc<Notify>);

impl Pulse {
    fn send(&self) {
        self.0.notify_waiters();
    }

    async fn until(&self, is_met: impl Fn() -> bool) {
        loop {
            let sent = self.0.notified();
            if is_met() {
                return;
            }
            sent.await;
        }
    }
}

/// A peer, for as long as one link lasts.
struct Peer {
    origin: Origin,
    link: Arc<dyn BrokerLink>,
    feed: Feed,
    /// Ends its tasks.
    ended: CancellationToken,
}

impl fmt::Debug for Site {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Site")
    }
}

impl Peer {
    async fn ask<T: DeserializeOwned>(&self, request: &Request, patience: Span) -> Option<T> {
        record::decode(&self.link.ask(record::encode(request).into(), patience).await?).ok()
    }
}

impl Site {
    pub fn shares(&self, topic: &str) -> bool {
        !self.local_topics.iter().any(|filter| topic::matches(filter, topic))
    }

    /// Later than all stamps that this node has seen.
    pub fn stamp(&self) -> Stamp {
        let mut clock = self.clock.lock();
        *clock = clock.tick(self.env.wall().as_millis());
        Stamp(clock.0, self.me)
    }

    fn observe(&self, stamp: Stamp) {
        let mut clock = self.clock.lock();
        clock.0 = clock.0.max(stamp.0.min(Hlc::MAX.0));
    }

    /// Whether a peer's retained message was written after this one got its stamp.
    pub fn has_heard_since(&self, message: &Message) -> bool {
        message.stamp.is_some_and(|stamp| stamp.0 <= self.heard.load(Ordering::Acquire))
    }

    /// Whether held messages can be written.
    pub fn may_hold(&self) -> bool {
        self.is_reviewed.load(Ordering::Acquire)
    }

    /// `None` on a node that is alone.
    pub fn message_id(&self) -> Option<MessageId> {
        let next = || MessageId::new(self.run, self.messages.fetch_add(1, Ordering::AcqRel) + 1);
        self.has_peers.load(Ordering::Acquire).then(next)
    }

    /// The store, with its sessions mirrored.
    pub fn mirrored(&self, store: Arc<dyn Store>) -> Arc<dyn Store> {
        self.mirror.around(store)
    }

    pub async fn open(&self, storage: &Storage) {
        self.copies.open(storage).await;
    }

    fn is_reachable(&self, node: Origin) -> bool {
        node == self.me || self.view.lock().as_ref().is_some_and(|view| view.reachable.contains(&node))
    }

    fn is_down(&self, node: Origin) -> bool {
        let is_missing = |view: &BrokerPeers| view.live.as_ref().is_some_and(|live| !live.contains(&node));
        !self.is_reachable(node) && self.view.lock().as_ref().is_some_and(is_missing)
    }

    fn reachable(&self) -> Vec<Arc<Peer>> {
        let all: Vec<_> = self.peers.lock().values().cloned().collect();
        all.into_iter().filter(|peer| self.is_reachable(peer.origin)).collect()
    }

    fn copies(&self) -> usize {
        self.view.lock().as_ref().map_or(0, |view| view.copies)
    }

    async fn until(&self, is_met: impl Fn() -> bool) {
        self.progress.until(is_met).await;
    }

    /// Waits until a publish may be acknowledged. `write` is the mirror's number for its rows. `false` when it
    /// must not be.
    pub async fn passed(&self, write: Option<u64>, passing: Passing) -> bool {
        if let Some(write) = write {
            self.with_copies(self.mirror.safe(write)).await;
        }
        if let Some(news) = passing.news {
            self.told(news).await;
            let have_it = || self.peers.lock().values().filter(|peer| peer.feed.has_confirmed(news)).count();
            self.with_copies(self.until(|| have_it() >= self.copies())).await;
        }
        self.carried(&passing).await;
        self.written(&passing).await
    }

    /// Waits for the copies of peers. With `ack = "auto"`, one that stores nothing does not stop the node.
    async fn with_copies(&self, copied: impl Future<Output = ()>) {
        let continues_alone = self.view.lock().as_ref().is_some_and(|view| view.continues_alone);
        if continues_alone {
            let _ = self.env.timeout(ALONE_AFTER, copied).await;
        } else {
            copied.await;
        }
    }

    /// Runs a task until `ended` is cancelled.
    fn spawn(&self, ended: &CancellationToken, task: impl Future<Output = ()> + Send + 'static) {
        let ended = ended.clone();
        self.env.spawn(async move { _ = ended.run_until_cancelled(task).await });
    }
}

impl Broker {
    /// Lets the broker work with those of other nodes. Call it before [`open`](Self::open). Messages that match one of
    /// `local_topics` stay on this node, and with `#` the broker stays separate.
    pub fn share(&mut self, env: &Env, me: Origin, local_topics: &[String]) {
        if local_topics.iter().any(|filter| filter == "#") {
            return;
        }
        let seed = env.entropy.seed("mqtt.site");
        let progress = Pulse::default();
        self.site = Some(Arc::new(Site {
            env: env.clone(),
            me,
            started: env.now(),
            is_reviewed: AtomicBool::new(false),
            overdue: Overdue::default(),
            local_topics: local_topics.to_vec(),
            clock: Mutex::default(),
            heard: AtomicU64::new(0),
            run: seed.iter().chain(&me.0).fold(0, |run, byte| run.wrapping_mul(0x100_0000_01b3) ^ u64::from(*byte)),
            messages: AtomicU64::new(0),
            has_peers: AtomicBool::new(false),
            view: Mutex::default(),
            peers: Mutex::default(),
            news: AtomicU64::new(0),
            heard_all: Mutex::default(),
            mirror: Arc::new(Mirror::new(me, progress.clone())),
            copies: Copies::default(),
            ready: Arc::default(),
            loads: Mutex::default(),

            progress,
            wills: Mutex::default(),
            has_wills: Notify::new(),
            stopped: CancellationToken::new(),
        }));
    }

    /// Ends the work with other nodes.
    pub fn leave_site(&self) {
        if let Some(site) = &self.site {
            site.stopped.cancel();
            site.peers.lock().clear();
            site.ready.clear();
        }
    }

    /// Waits for wills that are due because their clients have connected to other nodes.
    pub async fn wills_of_moved(&self) -> Vec<DueWill> {
        let Some(site) = &self.site else { return std::future::pending().await };
        site.has_wills.notified().await;
        std::mem::take(&mut *site.wills.lock())
    }

    /// A restored retained message. Those of earlier versions are older than all others.
    pub(super) fn stamped(&self, message: Arc<Message>) -> Arc<Message> {
        let site = self.site.as_ref().filter(|site| site.shares(&message.topic));
        let stamp = site.map(|site| message.stamp.unwrap_or(Stamp(0, site.me)));
        site.zip(stamp).into_iter().for_each(|(site, stamp)| site.observe(stamp));
        Arc::new(Message { stamp, ..Arc::unwrap_or_clone(message) })
    }

    /// Everything that the work with peers needs.
    fn in_site(&self) -> Option<(&Arc<Site>, &Storage)> {
        self.site.as_ref().zip(self.storage.as_ref().map(|(storage, _)| storage))
    }
}

#[async_trait]
impl SiteBroker for Broker {
    fn is_shared(&self) -> bool {
        self.in_site().is_some()
    }

    fn linked(self: Arc<Self>, origin: Origin, link: Arc<dyn BrokerLink>) {
        let Some((site, storage)) = self.in_site() else { return };
        site.has_peers.store(true, Ordering::Release);

        let peer = Arc::new(Peer { origin, link, feed: Feed::default(), ended: site.stopped.child_token() });
        if let Some(earlier) = site.peers.lock().insert(origin, peer.clone()) {
            earlier.ended.cancel();
        }
        site.spawn(&peer.ended, self.clone().tell(peer.clone()));
        site.spawn(&peer.ended, mirror::feed(site.clone(), storage.clone(), peer.clone()));
        site.env.spawn(self.clone().carry(Some(peer)));
    }

    fn review(self: Arc<Self>, peers: BrokerPeers) {
        let Some((site, _)) = self.in_site() else { return };
        if !site.is_reviewed.swap(true, Ordering::AcqRel) {
            site.env.spawn(self.clone().carry(None));
            site.spawn(&site.stopped, self.clone().write_overdue());
        }
        site.peers.lock().retain(|_, peer| {
            let is_closed = peer.link.is_closed();
            is_closed.then(|| peer.ended.cancel());
            !is_closed
        });
        site.mirror.review(&peers, site.env.now());
        if site.view.lock().replace(peers.clone()).as_ref() != Some(&peers) {
            self.sweep_carriers(&mut self.sessions.lock(), site.env.now());
            site.progress.send();
        }
        for node in site.copies.nodes().into_iter().filter(|node| site.is_down(*node)) {
            if site.copies.is_idle() {
                let broker = self.clone();
                site.spawn(&site.stopped, async move { _ = broker.recover(node).await });
            }
        }
    }

    async fn answer(self: Arc<Self>, peer: Origin, request: Bytes) -> Option<Bytes> {
        let (site, storage) = self.in_site().filter(|(site, _)| !site.stopped.is_cancelled())?;
        site.has_peers.store(true, Ordering::Release);
        let answer = match record::decode(&request).ok()? {
            Request::Digest => record::encode(&self.retained_digest()),
            Request::News(news) => record::encode(&self.hear(peer, news).await?),
            Request::Carry(load) => record::encode(&self.take_load(peer, load).await?),
            Request::Copy(change) => record::encode(&site.copies.change(storage, peer, change).await?),
            Request::Claim(claim) => record::encode(&self.release(claim).await?),
            Request::Rows { number, from } => record::encode(&moves::rows(storage, number, from).await?),
            Request::Recover(node) => record::encode(&self.recover(node).await?),
        };
        Some(answer.into())
    }
}
