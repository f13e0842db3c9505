//! Tells each peer the sessions of this node and the retained messages, and takes in what the peers tell.
//!
//! A feed holds only the names of what has changed, so it is never larger than the state itself. A new link begins with
//! everything.

use std::{
    collections::BTreeSet,
    sync::{Arc, atomic::Ordering},
};

use millpond_core::{ids::Origin, limits::MQTT_SUBSCRIPTIONS_MAX, time::Span};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::{
    AGAIN, PATIENCE, PROMPT, Peer, REQUEST_BYTES, Site,
    wire::{Entry, News, Request, Retains},
};
use crate::broker::{Broker, Outgoing, Session, Stored, sessions::ClientKey, store::Storage, topic};

/// What an entry takes in a request, besides its texts.
const ENTRY_BYTES: usize = 128;
/// How long news of a session waits for its rows to be saved. Less than [`PROMPT`], because other news waits behind it.
const SAVE_WAIT: Span = Span::from_millis(500);

#[derive(Default)]
pub(super) struct Feed {
    state: Mutex<State>,
    changed: Notify,
}

#[derive(Default)]
struct State {
    sessions: BTreeSet<ClientKey>,
    topics: BTreeSet<Arc<str>>,
    /// The topics of the request under way.
    sending: Vec<Arc<str>>,
    /// The peer has all changes up to this one.
    confirmed: Option<u64>,
    /// It has not been prompt.
    is_late: bool,
    wants_all: bool,
    sends_all: bool,
}

impl Feed {
    fn change(&self, change: impl FnOnce(&mut State)) {
        change(&mut self.state.lock());
        self.changed.notify_one();
    }

    pub fn want_all(&self) {
        self.change(|state| state.wants_all = true);
    }

    pub fn has_confirmed(&self, news: u64) -> bool {
        self.state.lock().confirmed >= Some(news)
    }
}

impl Site {
    /// Returns the number of the change, unless there is no one to tell.
    fn tell_all(&self, change: impl Fn(&mut State)) -> Option<u64> {
        let peers = self.peers.lock();
        peers.values().for_each(|peer| peer.feed.change(&change));
        let news = self.news.fetch_add(1, Ordering::AcqRel) + 1;
        self.has_peers.load(Ordering::Acquire).then_some(news)
    }

    pub(in crate::broker) fn tell_retained(&self, topic: &Arc<str>) -> Option<u64> {
        self.tell_all(|state| _ = state.topics.insert(topic.clone()))
    }

    /// Waits until the peers that are prompt have a change.
    pub(super) async fn told(&self, news: u64) {
        let is_awaited = |peer: &Arc<Peer>| !peer.feed.has_confirmed(news) && !peer.feed.state.lock().is_late;
        let have_it = self.until(|| !self.reachable().iter().any(is_awaited));
        if self.env.timeout(PROMPT, have_it).await.is_err() {
            self.reachable().into_iter().filter(is_awaited).for_each(|peer| peer.feed.state.lock().is_late = true);
        }
    }
}

impl Broker {
    /// A session of this node has changed or ended.
    pub(in crate::broker) fn announce(&self, session: &Session) {
        if let Some(site) = &self.site {
            site.tell_all(|state| _ = state.sessions.insert(session.client()));
        }
    }

    /// Resolves after `stored`, when the other nodes know all changes of sessions so far.
    pub fn announced(&self, stored: Option<Stored>) -> Option<Stored> {
        let Some(site) = self.site.clone().filter(|site| !site.peers.lock().is_empty()) else { return stored };
        let (news, (reply, announced)) = (site.news.load(Ordering::Acquire), tokio::sync::oneshot::channel());
        site.env.clone().spawn(async move {
            site.told(news).await;
            let _ = reply.send(match stored {
                Some(stored) => stored.await.unwrap_or(false),
                None => true,
            });
        });
        Some(announced)
    }

    pub(super) fn retained_digest(&self) -> [u8; 32] {
        let retained = self.retained.lock();
        retained.stamps().fold([0; 32], |mut sum, (topic, stamp)| {
            let mut hasher = blake3::Hasher::new();
            let hash = hasher.update(topic.as_bytes()).update(&stamp.0.to_le_bytes()).update(&stamp.1.0).finalize();
            sum.iter_mut().zip(hash.as_bytes()).for_each(|(sum, byte)| *sum ^= byte);
            sum
        })
    }

    /// Sends the feed of a peer.
    pub(super) async fn tell(self: Arc<Self>, peer: Arc<Peer>) {
        let Some((site, storage)) = self.in_site() else { return };
        if peer.ask(&Request::Digest, PATIENCE).await != Some(self.retained_digest()) {
            let topics: Vec<_> = self.retained.lock().stamps().map(|(topic, _)| topic.clone()).collect();
            peer.feed.state.lock().topics.extend(topics);
        }
        peer.feed.state.lock().sends_all = true;
        loop {
            // Under the lock with which changes are numbered, so that all up to this one are in the feed.
            let number = (site.peers.lock(), site.news.load(Ordering::Acquire)).1;
            let news = self.next_news(storage, &peer.feed);
            // The old node gives up a session when it hears of a later tenure, and no copy with an earlier one is
            // accepted any more. So the tenure must outlive this node.
            if news.sessions.iter().any(|entry| entry.expiry_s > 0) {
                let saved = futures_util::future::join(storage.barrier(), site.mirror.caught_up());
                let _ = site.env.timeout(SAVE_WAIT, saved).await;
            }
            let (completes, request) = (news.completes, Request::News(news));
            let retains = loop {
                match peer.ask::<Retains>(&request, PATIENCE).await {
                    Some(retains) => break retains,
                    None => site.env.sleep(AGAIN).await,
                }
            };
            drop(self.take_retains(site, storage, retains));
            peer.feed.state.lock().sending.clear();
            if completes {
                let mut state = peer.feed.state.lock();
                (state.confirmed, state.is_late) = (Some(number), false);
            }
            site.progress.send();
            if completes && site.news.load(Ordering::Acquire) == number {
                peer.feed.changed.notified().await;
            }
        }
    }

    fn next_news(&self, storage: &Storage, feed: &Feed) -> News {
        let (mut news, mut bytes) = (News::default(), 0);
        let sessions = self.sessions.lock();
        {
            let mut state = feed.state.lock();
            (news.begins, news.wants_all) =
                (std::mem::take(&mut state.sends_all), std::mem::take(&mut state.wants_all));
            state.sessions.extend(sessions.by_client.keys().take(if news.begins { usize::MAX } else { 0 }).cloned());
        }
        while bytes < REQUEST_BYTES {
            let Some(key) = feed.state.lock().sessions.pop_first() else { break };
            bytes += ENTRY_BYTES + key.0.len() + key.1.len();
            match sessions.by_client.get(&key) {
                Some(session) => {
                    let outbox = session.outbox.lock();
                    let filters: Vec<_> = outbox.filters.iter().map(|(filter, one)| (filter.clone(), *one)).collect();
                    bytes += filters.iter().map(|(filter, _)| ENTRY_BYTES + filter.len()).sum::<usize>();
                    let (tenure, connected, expiry_s) = (outbox.tenure, outbox.connected.clone(), outbox.expiry_s);
                    news.sessions.push(Entry { key, tenure, connected, expiry_s, filters });
                }
                // Its new node tells of a session that has moved.
                None if sessions.carriers.contains_key(&key) => {}
                None => news.ended.push(key),
            }
        }
        drop(sessions);
        let next = || {
            let mut state = feed.state.lock();
            state.topics.pop_first().inspect(|topic| state.sending.push(topic.clone()))
        };
        news.retains = self.retains(storage, std::iter::from_fn(next));
        let state = feed.state.lock();
        let is_full = bytes >= REQUEST_BYTES || news.retains.is_full();
        news.completes = !is_full || state.sessions.is_empty() && state.topics.is_empty();
        news
    }

    /// The retained messages of these topics, as far as they fit into a request.
    fn retains(&self, storage: &Storage, mut topics: impl Iterator<Item = Arc<str>>) -> Retains {
        let mut retains = Retains { clock_ms: storage.store.age_ms(), ..Retains::default() };
        while !retains.is_full() {
            let Some(topic) = topics.next() else { break };
            let Some(message) = self.retained.lock().latest(&topic).cloned() else { continue };
            retains.bytes += ENTRY_BYTES + message.weight();
            retains.messages.push(storage.saved(&Outgoing::plain(message)));
        }
        retains
    }

    /// A subscription is answered after this, and then gets the retained messages. So the answer has those that were
    /// published before this node knew of it, and are still on their way.
    pub(super) async fn hear(&self, node: Origin, news: News) -> Option<Retains> {
        let (site, storage) = self.in_site()?;
        let has_sessions = !news.sessions.is_empty();
        self.hear_of_sessions(site, node, news.begins, news.sessions, &news.ended);
        self.pass_on();
        if news.completes && site.heard_all.lock().insert(node) {
            site.progress.send();
        }
        let peer = site.peers.lock().get(&node).cloned();
        peer.iter().filter(|_| news.wants_all).for_each(|peer| peer.feed.change(|state| state.sends_all = true));
        if let Some(stored) = self.take_retains(site, storage, news.retains) {
            stored.await.then_some(())?;
        }
        let under_way = peer.filter(|_| has_sessions).map(|peer| {
            let state = peer.feed.state.lock();
            state.sending.iter().chain(&state.topics).take(REQUEST_BYTES / ENTRY_BYTES).cloned().collect::<Vec<_>>()
        });
        Some(self.retains(storage, under_way.into_iter().flatten()))
    }

    fn hear_of_sessions(&self, site: &Site, node: Origin, begins: bool, entries: Vec<Entry>, ended: &[ClientKey]) {
        let mut sessions = self.sessions.lock();
        for session in sessions.carriers.values().filter(|_| begins).flatten() {
            let mut outbox = session.outbox.lock();
            if let Some(carrier) = outbox.carrier.as_mut().filter(|carrier| carrier.node == node) {
                carrier.unlisted.get_or_insert(site.env.now());
            }
        }
        for mut entry in entries {
            entry.filters.truncate(MQTT_SUBSCRIPTIONS_MAX);
            entry.filters.retain(|(filter, _)| {
                topic::is_filter(crate::broker::tree::shared(filter).map_or(filter, |(_, topics)| topics))
            });
            self.list(site, &mut sessions, node, entry);
        }
        ended.iter().for_each(|key| self.unlist(site, &mut sessions, node, key));
    }

    fn take_retains(&self, site: &Site, storage: &Storage, retains: Retains) -> Option<crate::broker::Written> {
        let behind_ms = storage.store.age_ms().saturating_sub(retains.clock_ms);
        let (mut retained, mut rows) = (self.retained.lock(), Vec::new());
        for saved in retains.messages {
            let message = storage.outgoing(saved, behind_ms).message;
            let Some(stamp) = message.stamp.filter(|_| topic::is_topic(&message.topic) && site.shares(&message.topic))
            else {
                continue;
            };
            site.observe(stamp);
            if retained.latest(&message.topic).is_none_or(|latest| latest.stamp < message.stamp) {
                retained.put_of_peer(message.clone(), &self.budgets.retained);
            }
            // Also after a repetition, because the first write may have failed.
            let latest = retained.latest(&message.topic).filter(|latest| latest.stamp == message.stamp);
            rows.extend(latest.into_iter().flat_map(|latest| storage.retained(latest)));
        }
        self.counts.retained.set(retained.len() as i64);
        (!rows.is_empty()).then(|| {
            site.heard.store(site.stamp().0, Ordering::Release);
            storage.store.write(rows)
        })
    }
}

impl Retains {
    fn is_full(&self) -> bool {
        self.bytes >= REQUEST_BYTES
    }
}
