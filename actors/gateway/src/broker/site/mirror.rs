//! Sends the rows of this node's sessions and carriers to its *keepers*: the next peers that can store them.
//!
//! A new keeper gets all rows, and then each write since that began. A keeper that is replaced stays until its
//! successor has everything.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use async_trait::async_trait;
use bytes::Bytes;
use millpond_api::broker::BrokerPeers;
use millpond_core::{ids::Origin, time::Span};
use millpond_env::Mono;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::{
    PATIENCE, Peer, Pulse, REQUEST_BYTES, Site,
    wire::{Change, Changes, Request},
};
use crate::broker::{
    Row, Store, Written,
    store::{BrokerTable, Page, Storage, read_key},
};

/// A keeper that is further behind begins again.
const BACKLOG_BYTES_MAX: usize = 32 << 20;
/// A peer that has failed to store rows is left out for this time.
const REST: Span = Span::from_secs(2);

pub(in crate::broker) struct Mirror {
    me: Origin,
    state: Mutex<State>,
    progress: Pulse,
}

#[derive(Default)]
struct State {
    /// The number of the last write.
    last: u64,
    copies: usize,
    keepers: BTreeMap<Origin, Keeper>,
    resting: BTreeMap<Origin, Mono>,
}

#[derive(Default)]
struct Keeper {
    /// `None` until its copy begins, and when it is too far behind.
    backlog: Option<VecDeque<(u64, Changes)>>,
    bytes: usize,
    /// Its copy is complete up to this write.
    confirmed: Option<u64>,
    written: Arc<Notify>,
}

struct Mirrored(Arc<Mirror>, Arc<dyn Store>);

fn bytes_of(changes: &Changes) -> usize {
    changes.iter().map(|(key, value)| key.len() + value.as_ref().map_or(0, Bytes::len) + 16).sum()
}

#[async_trait]
impl Store for Mirrored {
    fn write(&self, rows: Vec<Row>) -> Written {
        let is_own = |row: &&Row| row.table == BrokerTable::Sessions && read_key(&row.key).is_some();
        let mut state = self.0.state.lock();
        let has_own = rows.iter().any(|row| is_own(&row));
        state.last += u64::from(has_own);
        if !has_own || state.keepers.is_empty() {
            return self.1.write(rows);
        }
        let changes: Changes =
            rows.iter().filter(is_own).map(|row| (row.key.clone().into(), row.value.clone())).collect();
        let (number, bytes) = (state.last, bytes_of(&changes));
        for keeper in state.keepers.values_mut() {
            keeper.bytes += bytes;
            keeper.backlog.take_if(|_| keeper.bytes > BACKLOG_BYTES_MAX);
            keeper.backlog.iter_mut().for_each(|backlog| backlog.push_back((number, changes.clone())));
            keeper.written.notify_one();
        }
        let (written, mirror) = (self.1.write(rows), self.0.clone());
        Box::pin(async move {
            let is_written = written.await;
            mirror.until(number, |state| state.copies.min(state.keepers.len())).await;
            is_written
        })
    }

    async fn read(&self, table: BrokerTable, from: Vec<u8>, bytes: usize) -> Option<Page> {
        self.1.read(table, from, bytes).await
    }

    fn report_unreadable(&self, table: BrokerTable, key: &[u8], value: &[u8]) {
        self.1.report_unreadable(table, key, value);
    }

    fn age_ms(&self) -> i64 {
        self.1.age_ms()
    }
}

impl Mirror {
    pub(super) fn new(me: Origin, progress: Pulse) -> Mirror {
        Mirror { me, state: Mutex::default(), progress }
    }

    pub(super) fn around(self: &Arc<Self>, store: Arc<dyn Store>) -> Arc<dyn Store> {
        Arc::new(Mirrored(self.clone(), store))
    }

    pub fn last(&self) -> u64 {
        self.state.lock().last
    }

    /// Waits until as many peers have a write as `ack` demands.
    pub(super) async fn safe(&self, write: u64) {
        self.until(write, |state| state.copies).await;
    }

    /// Waits until a peer that could take the sessions over has all writes so far, whatever `ack` is.
    pub(super) async fn caught_up(&self) {
        self.until(self.last(), |state| state.copies.max(1).min(state.keepers.len())).await;
    }

    async fn until(&self, write: u64, needed: impl Fn(&State) -> usize) {
        let is_met = || {
            let state = self.state.lock();
            state.keepers.values().filter(|keeper| keeper.confirmed >= Some(write)).count() >= needed(&state)
        };
        self.progress.until(is_met).await;
    }

    /// Chooses the keepers.
    pub(super) fn review(&self, peers: &BrokerPeers, now: Mono) {
        let mut state = self.state.lock();
        state.copies = peers.copies;
        state.resting.retain(|_, since| now.since(*since) < REST);
        let mut before = std::mem::take(&mut state.keepers);
        let ring = peers.reachable.range(self.me..).chain(peers.reachable.range(..self.me));
        let able: Vec<Origin> = ring.copied().filter(|peer| !state.resting.contains_key(peer)).collect();
        let (mut complete, mut has_changed) = (0, false);
        for (rank, peer) in able.into_iter().enumerate() {
            let is_complete = before.get(&peer).is_some_and(|keeper| keeper.confirmed.is_some());
            if rank < peers.replicas || is_complete && complete < peers.replicas {
                complete += usize::from(is_complete);
                has_changed |= !before.contains_key(&peer);
                state.keepers.insert(peer, before.remove(&peer).unwrap_or_default());
            }
        }
        before.values().for_each(|keeper| keeper.written.notify_one());
        if has_changed || !before.is_empty() {
            self.progress.send();
        }
    }

    fn with<T>(&self, peer: Origin, change: impl FnOnce(&mut Keeper, u64) -> Option<T>) -> Option<T> {
        let mut state = self.state.lock();
        let last = state.last;
        change(state.keepers.get_mut(&peer)?, last)
    }
}

/// Keeps the copy at a peer up to date while it is a keeper, and removes it otherwise.
pub(super) async fn feed(site: Arc<Site>, storage: Storage, peer: Arc<Peer>) {
    let mirror = &site.mirror;
    let is_keeper = || mirror.with(peer.origin, |_, _| Some(())).is_some();
    loop {
        let is_replaced = || site.is_reachable(peer.origin) && !mirror.state.lock().resting.contains_key(&peer.origin);
        site.until(|| is_keeper() || is_replaced()).await;
        if !is_keeper() {
            peer.ask::<()>(&Request::Copy(Change::Drop), PATIENCE).await;
            site.until(is_keeper).await;
        }
        copy(&site, &storage, &peer).await;
        let mut state = mirror.state.lock();
        if state.keepers.remove(&peer.origin).is_some() {
            tracing::debug!(peer = %peer.origin.short(), "a peer has not stored the copy of the MQTT sessions");
            state.resting.insert(peer.origin, site.env.now());
            site.progress.send();
        }
    }
}

/// Ends at the first failure, or when the peer is no keeper any more.
async fn copy(site: &Site, storage: &Storage, peer: &Peer) -> Option<()> {
    let (mirror, generation) = (&site.mirror, site.stamp().0);
    let written = mirror.with(peer.origin, |keeper, _| {
        *keeper = Keeper { backlog: Some(VecDeque::new()), ..Keeper::default() };
        Some(keeper.written.clone())
    })?;
    let send = async |rows, completes| {
        let change = Change::Rows { generation, clock_ms: storage.store.age_ms(), rows, completes };
        peer.ask::<()>(&Request::Copy(change), PATIENCE).await
    };
    storage.barrier().await;
    peer.ask::<()>(&Request::Copy(Change::Begin { generation }), PATIENCE).await?;
    let mut from = Vec::new();
    loop {
        let mut page = storage.store.read(BrokerTable::Sessions, from, REQUEST_BYTES).await?;
        page.retain(|(key, _)| read_key(key).is_some());
        let Some((last, _)) = page.last() else { break };
        from = [last, &[0][..]].concat();
        send(page.into_iter().map(|(key, value)| (key.into(), Some(value))).collect(), false).await?;
    }
    let mut is_complete = false;
    loop {
        let (rows, upto, is_all) = mirror.with(peer.origin, |keeper, last| {
            let (backlog, mut rows, mut bytes) = (keeper.backlog.as_mut()?, Vec::new(), 0);
            while bytes < REQUEST_BYTES
                && let Some((_, changes)) = backlog.pop_front()
            {
                bytes += bytes_of(&changes);
                rows.extend(changes);
            }
            keeper.bytes = keeper.bytes.saturating_sub(bytes);
            Some((rows, backlog.front().map_or(last, |(next, _)| next - 1), backlog.is_empty()))
        })?;
        if rows.is_empty() && is_complete {
            written.notified().await;
            continue;
        }
        is_complete |= is_all;
        send(rows, is_complete).await?;
        mirror.with(peer.origin, |keeper, _| {
            keeper.backlog.is_some().then(|| keeper.confirmed = is_complete.then_some(upto))
        })?;
        site.progress.send();
    }
}
