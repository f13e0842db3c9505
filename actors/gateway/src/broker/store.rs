//! The disk, as the broker uses it.
//!
//! | table | rows |
//! |---|---|
//! | facts | those of [`millpond_broker::shelf`] |
//! | retained | the retained messages of local topics, as [`migrate`](super::migrate) describes |
//! | sessions | only what earlier versions have left |

use std::{
    collections::{BTreeMap, BTreeSet},
    pin::Pin,
    sync::Arc,
};

use bytes::Bytes;
use millpond_broker::{
    Body, Clocks, ConnectionId, Fact, Input, Stamp, Stored, Write,
    shelf::{self, Opening, Shelf},
};
use millpond_core::{backoff::Backoff, losses::LossKind};
use millpond_env::Env;
use millpond_macros::boxed_async;

use super::{Capacity, fingerprint, hub::Hub};

/// Bytes that are read at once.
pub(super) const READ_BYTES: usize = 256 << 10;
/// A large write is divided into transactions of about this size.
const TRANSACTION_BYTES: usize = 4 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum BrokerTable {
    Facts,
    Retained,
    Sessions,
}

/// A row to write; without a value it is deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    pub table: BrokerTable,
    pub key: Vec<u8>,
    pub value: Option<Bytes>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the sessions of MQTT clients cannot be read")]
pub struct Unreadable;

/// Resolves to true when the rows are on disk.
pub type Written = Pin<Box<dyn Future<Output = bool> + Send>>;

/// Keys with their values.
pub type Page = Vec<(Vec<u8>, Bytes)>;

#[boxed_async]
pub trait Store: Send + Sync + 'static {
    /// Writes all rows or none.
    fn write(&self, rows: Vec<Row>) -> Written;

    /// Rows from key `from` on, in the order of their keys: at least one if there is any, and about `bytes` at most.
    async fn read(&self, table: BrokerTable, from: Vec<u8>, bytes: usize) -> Result<Page, Unreadable>;

    /// A row could not be decoded. Health shows that until the row is replaced or deleted.
    fn report_unreadable(&self, table: BrokerTable, key: &[u8], value: &[u8]);

    /// Milliseconds on a clock that continues after a restart and does not follow jumps of the wall clock.
    fn age_ms(&self) -> i64;

    /// The part of it that is only known from the wall clock.
    fn unproven_ms(&self) -> i64;

    /// Changes when the store is restored or repaired.
    fn incarnation(&self) -> u32;

    /// Whether the node had peers when it started.
    fn has_peers(&self) -> bool;

    fn capacity(&self) -> Capacity;
}

/// Reads the rows whose keys have a prefix, a page at a time.
pub(super) struct Pages {
    table: BrokerTable,
    prefix: Vec<u8>,
    from: Vec<u8>,
}

impl Pages {
    pub fn of(table: BrokerTable, prefix: &[u8]) -> Pages {
        Pages { table, prefix: prefix.to_vec(), from: prefix.to_vec() }
    }

    /// `None` at the end.
    pub async fn next(&mut self, store: &dyn Store) -> Result<Option<Page>, Unreadable> {
        let mut page = store.read(self.table, self.from.clone(), READ_BYTES).await?;
        page.retain(|(key, _)| key.starts_with(&self.prefix));
        let Some((last, _)) = page.last() else { return Ok(None) };
        self.from = [last, &[0][..]].concat();
        Ok(Some(page))
    }
}

/// `is_shared`: other nodes have the same facts.
pub(super) async fn open(env: &Env, store: &dyn Store, is_shared: bool) -> Result<(Shelf, Stored), Unreadable> {
    let mut opening = Opening::new(store.incarnation(), clocks(env, store));
    let mut pages = Pages::of(BrokerTable::Facts, b"");
    while let Some(page) = pages.next(store).await? {
        for (key, value) in page {
            if opening.add(&key, &value).is_err() {
                store.report_unreadable(BrokerTable::Facts, &key, &value);
            }
        }
    }
    if !opening.is_whole() && is_shared {
        tracing::error!("stored MQTT sessions or messages are missing; taking those of the other nodes instead");
        opening.discard();
    } else if !opening.is_whole() {
        tracing::error!("stored MQTT sessions or messages are missing; continuing with the others");
        env.lose(LossKind::Sessions.of("", "their rows are damaged"), 1);
    }
    Ok(opening.finish())
}

fn clocks(env: &Env, store: &dyn Store) -> Clocks {
    Clocks { now: env.now(), age_ms: store.age_ms(), unproven_ms: store.unproven_ms() }
}

impl Hub {
    pub(super) fn clocks(&self) -> Clocks {
        clocks(&self.env, &*self.store)
    }

    /// `more` are written together with the last rows.
    pub(super) async fn write(self: Arc<Hub>, write: Write, more: Vec<Row>) {
        let mut values = Vec::new();
        let keys = self.shelf.lock().to_rewrite();
        for key in keys {
            values.push(self.value_of(key).await.ok().flatten());
        }
        let shelf::Rows { first, last } = self.shelf.lock().rows(&write, values, self.clocks());
        let row = |(key, value)| Row { table: BrokerTable::Facts, key, value };
        let mut rows = Vec::new();
        let mut bytes = 0;
        for next in first {
            if bytes >= TRANSACTION_BYTES {
                self.commit(std::mem::take(&mut rows)).await;
                bytes = 0;
            }
            bytes += next.1.as_ref().map_or(0, Bytes::len);
            rows.push(row(next));
        }
        rows.extend(last.into_iter().map(row).chain(more));
        rows.extend(write.local.iter().map(|(topic, value)| self.retained_row(topic, value.as_ref())));
        self.commit(rows).await;
        for (_, fact) in write.added.iter().filter(|_| tracing::enabled!(tracing::Level::TRACE)) {
            if let Fact::Published(published, Some(body)) = fact {
                tracing::trace!(fingerprint = %fingerprint(&published.topic, &body.payload), "message stored");
            }
        }
        self.handle(Input::Written);
        self.progress.notify_waiters();
    }

    pub(super) async fn load(self: Arc<Hub>, id: ConnectionId, stamps: Vec<Stamp>) {
        let mut retries = self.env.retries(Backoff::QUICK);
        loop {
            if let Ok(bodies) = self.bodies(&stamps, READ_BYTES).await {
                return self.handle(Input::Loaded(id, bodies));
            }
            retries.pause().await;
        }
    }

    /// Reads the bodies of the first messages, until they have about this size. The broker forgets those that the disk does
    /// not have.
    pub(super) async fn bodies(
        self: &Arc<Hub>,
        stamps: &[Stamp],
        bytes_max: usize,
    ) -> Result<Vec<(Stamp, Arc<Body>)>, Unreadable> {
        let wanted = BTreeSet::from_iter(stamps.iter().copied());
        let mut found = BTreeMap::new();
        let mut missing = Vec::new();
        let mut read = BTreeSet::new();
        let mut bytes = 0;
        let unread_key = |stamp: Stamp, read: &BTreeSet<Vec<u8>>| {
            self.shelf.lock().keys_of(stamp).into_iter().find(|key| !read.contains(key))
        };
        'stamps: for stamp in stamps {
            while !found.contains_key(stamp)
                && let Some(key) = unread_key(*stamp, &read)
            {
                if bytes >= bytes_max {
                    break 'stamps;
                }
                read.insert(key.clone());
                let value = self.value_of(key.clone()).await?;
                if value.is_none() && self.shelf.lock().keys_of(*stamp).last() != Some(&key) {
                    continue;
                }
                let value = value.unwrap_or_default();
                let all = Shelf::bodies(&value)
                    .inspect_err(|_| self.store.report_unreadable(BrokerTable::Facts, &key, &value));
                for (stamp, body) in all.into_iter().flatten().filter(|(stamp, _)| wanted.contains(stamp)) {
                    bytes += body.bytes();
                    found.insert(stamp, body);
                }
            }
            if !found.contains_key(stamp) {
                missing.push(*stamp);
            }
        }
        if !missing.is_empty() {
            self.handle(Input::Unreadable(missing));
        }
        Ok(found.into_iter().collect())
    }

    async fn value_of(&self, key: Vec<u8>) -> Result<Option<Bytes>, Unreadable> {
        let page = self.store.read(BrokerTable::Facts, key.clone(), 1).await?;
        Ok(page.into_iter().find(|(found, _)| *found == key).map(|(_, value)| value))
    }

    async fn commit(self: &Arc<Hub>, rows: Vec<Row>) {
        let mut retries = self.env.retries(Backoff::QUICK);
        while !self.store.write(rows.clone()).await {
            self.handle(Input::WriteFailed);
            retries.pause().await;
        }
    }
}
