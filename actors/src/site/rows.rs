//! Connects the [joined table](millpond_mesh::joined) with the store: the journal passes every commit through it, and
//! the mesh sends what it decides.

#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, ops::ControlFlow, sync::Arc};

use bytes::Bytes;
use millpond_core::{
    correction,
    correction::Books,
    description::{rows as descriptions, rows::Catalog},
    record,
    time::Span,
};
use millpond_env::Env;
use millpond_link::{sites, uplink::wishes};
use millpond_mesh::joined::{Births, Change, Join, Key, Kind, LinkId, Table};
use millpond_payload::{guesses::Guesses, names::Names, streaks::Streaks};
use millpond_plant::{ledger, ledger::Ledger};
use millpond_store::{self as store, Put, ReadError, Reader, RowKind, Rows};
use parking_lot::{Mutex, MutexGuard, RwLock, RwLockReadGuard};
use rand::RngExt;
use serde::{Serialize, de::DeserializeOwned};
use tokio::sync::{Notify, futures::Notified};

use super::{
    names::RESERVATIONS,
    wishes::{WISHES, join_puts},
};

/// How long a change waits for the peers that it does not need, so that the next request finds it at any node.
const COURTESY: Span = Span::from_millis(250);
/// By the number of the row's kind, and its key.
const BIRTHS: Rows<Births> = Rows::new(RowKind::Births);
pub const CORRECTIONS: Rows<correction::Row> = Rows::new(RowKind::Correction);
/// Write them with [`put_plant`], which encodes by position.
pub const PLANT: Rows<ledger::Row> = Rows::new(RowKind::Plant);

pub const DESCRIPTIONS: Rows<descriptions::Row> = Rows::new(RowKind::Description);

pub struct SharedRows {
    env: Env,
    table: Mutex<Table>,
    /// Every query needs them, so they are in memory.
    corrections: RwLock<Books>,
    ledger: RwLock<Ledger>,
    wishes: RwLock<wishes::Book>,
    catalog: RwLock<Catalog>,
    pub names: Arc<Names>,
    pub guesses: Arc<Guesses>,
    /// They are only in memory, but all decoders of the node share them like the guesses.
    pub streaks: Arc<Streaks>,
    /// What clouds and other sites do not take, and why. By their names and the kind of rows.
    refusals: Mutex<BTreeMap<(String, sites::rows::Kind), String>>,
    changed: Notify,
    confirmed: Notify,
}

impl SharedRows {
    /// Reads all shared rows. No commit may be under way.
    pub(super) fn open(env: &Env, reader: &Reader) -> Result<SharedRows, ReadError> {
        let mut table = Table::new(env.rng("rows").random());
        // The ends come last, so that they meet the rows with their true births.
        let rows = Kind::ALL.iter().filter(|kind| **kind != Kind::Ended).map(|kind| stored_as(*kind));
        for kind in rows.chain([RowKind::Births, RowKind::Ended]) {
            kind.range(reader, b"", |key, value| {
                if kind != RowKind::Births || BIRTHS.decode(reader, key, &value).is_some() {
                    table.committed(change_of(&kind.put(key, value)).as_slice());
                }
                ControlFlow::Continue(())
            })?;
        }
        let mut corrections = Books::default();
        CORRECTIONS.range(reader, b"", |_, row| {
            corrections.add(row);
            ControlFlow::Continue(())
        })?;
        let mut ledger = Ledger::default();
        PLANT.range(reader, b"", |_, row| {
            ledger.add(row);
            ControlFlow::Continue(())
        })?;
        let mut wishes = wishes::Book::default();
        WISHES.range(reader, b"", |_, row| {
            wishes.add(&row);
            ControlFlow::Continue(())
        })?;
        let names = Arc::new(Names::of_site());
        RESERVATIONS.range(reader, b"", |_, row| {
            names.add(row.0);
            ControlFlow::Continue(())
        })?;
        let rows = SharedRows {
            names,
            catalog: RwLock::default(),
            guesses: Arc::default(),
            streaks: Arc::default(),
            env: env.clone(),
            table: Mutex::new(table),
            corrections: RwLock::new(corrections),
            ledger: RwLock::new(ledger),
            wishes: RwLock::new(wishes),
            refusals: Mutex::default(),
            changed: Notify::new(),
            confirmed: Notify::new(),
        };
        DESCRIPTIONS.range(reader, b"", |_, row| {
            rows.add_description(row);
            ControlFlow::Continue(())
        })?;
        Ok(rows)
    }

    fn add_description(&self, row: descriptions::Row) {
        self.guesses.saved(&row);
        self.catalog.write().add(row);
    }

    /// The descriptions and guesses that are on disk.
    pub fn catalog(&self) -> RwLockReadGuard<'_, Catalog> {
        self.catalog.read()
    }

    /// The corrections that are on disk.
    pub fn corrections(&self) -> RwLockReadGuard<'_, Books> {
        self.corrections.read()
    }

    /// The rows of the plant that are on disk.
    pub fn ledger(&self) -> RwLockReadGuard<'_, Ledger> {
        self.ledger.read()
    }

    /// The wishes that are on disk.
    pub fn wishes(&self) -> RwLockReadGuard<'_, wishes::Book> {
        self.wishes.read()
    }

    pub fn set_refusal(&self, receiver: &str, kind: sites::rows::Kind, problem: Option<String>) {
        let mut refusals = self.refusals.lock();
        let key = (receiver.to_owned(), kind);
        refusals.remove(&key);
        if let Some(problem) = problem {
            refusals.insert(key, problem);
        }
    }

    pub fn forget_refusals(&self, receiver: &str) {
        self.refusals.lock().retain(|(of, _), _| of != receiver);
    }

    /// For health.
    pub fn refusals(&self) -> Vec<String> {
        self.refusals.lock().values().cloned().collect()
    }

    pub fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock()
    }

    /// Adds what the table needs to the rows of a commit. Pass the result to [`committed`](Self::committed).
    pub(crate) fn stage(&self, puts: &mut Vec<Put>) -> Vec<Change> {
        join_puts(&self.wishes, puts);
        let mut changes = Vec::from_iter(puts.iter().filter_map(change_of));
        if !changes.is_empty() {
            let more = self.table().stage(&changes);
            puts.extend(more.iter().map(put_of));
            changes.extend(more);
        }
        changes
    }

    pub(crate) fn committed(&self, changes: &[Change]) {
        if !changes.is_empty() {
            for change in changes {
                if let Change::Row(Key { kind: Kind::Correction, .. }, Some(value)) = change
                    && let Ok(row) = record::decode(value)
                {
                    self.corrections.write().add(row);
                }
                if let Change::Row(Key { kind: Kind::Plant, .. }, Some(value)) = change
                    && let Ok(row) = record::decode(value)
                {
                    self.ledger.write().add(row);
                }
                if let Change::Row(Key { kind: Kind::Reservation, .. }, Some(value)) = change
                    && let Ok(reservation) = record::decode(value)
                {
                    self.names.add(reservation);
                }
                if let Change::Row(Key { kind: Kind::Description, .. }, Some(value)) = change
                    && let Ok(row) = record::decode(value)
                {
                    self.add_description(row);
                }
                if let Change::Row(Key { kind: Kind::Wish, .. }, Some(value)) = change
                    && let Ok(row) = record::decode(value)
                {
                    self.wishes.write().add(&row);
                }
            }
            self.table().committed(changes);
            self.changed.notify_waiters();
        }
    }

    /// Resolves with the first commit of shared rows after this call.
    pub fn changed(&self) -> Notified<'_> {
        self.changed.notified()
    }

    pub fn confirm(&self, link: LinkId, version: u64) {
        self.table().confirm(link, version);
        self.confirmed.notify_waiters();
    }

    pub fn unlink(&self, link: LinkId) {
        self.table().unlink(link);
        self.confirmed.notify_waiters();
    }

    /// Waits until `needed` peers have all that is committed, and briefly for the other linked ones. Returns whether that
    /// happened within `patience`.
    pub async fn spread(&self, needed: usize, patience: Span) -> bool {
        let version = self.table().version();
        let enough = self.until_peers_have(version, needed);
        let is_confirmed = self.env.timeout(patience, enough).await.is_ok();
        let all = self.until(|table| table.peers_with(version) == table.linked_peers());
        let _ = self.env.timeout(COURTESY, all).await;
        is_confirmed
    }

    pub async fn until_peers_have(&self, version: u64, needed: usize) {
        self.until(|table| table.peers_with(version) >= needed).await;
    }

    async fn until(&self, holds: impl Fn(&Table) -> bool) {
        loop {
            let confirmed = self.confirmed.notified();
            if holds(&self.table()) {
                return;
            }
            confirmed.await;
        }
    }
}

fn stored_as(kind: Kind) -> RowKind {
    match kind {
        Kind::Mute => RowKind::Mute,
        Kind::Mark => RowKind::Mark,
        Kind::Notification => RowKind::Notification,
        Kind::Receiver => RowKind::Receiver,
        Kind::Alert => RowKind::Alert,
        Kind::Command => RowKind::Command,
        Kind::Note => RowKind::Note,
        Kind::Ended => RowKind::Ended,
        Kind::Reported => RowKind::Reported,
        Kind::Correction => RowKind::Correction,
        Kind::Plant => RowKind::Plant,
        Kind::Reservation => RowKind::Reservation,
        Kind::Wish => RowKind::Wish,
        Kind::Description => RowKind::Description,
        Kind::SourcePosition => RowKind::SourcePosition,
    }
}

pub fn put_plant(row: &ledger::Row) -> Put {
    PLANT.kind.put(&row.key(), row.encode().into())
}

/// The key of a row in the joined table.
pub fn shared_key(kind: Kind, key: &[u8]) -> Key {
    let bytes = if kind.has_prefix() { stored_as(kind).whole_key(key) } else { key.to_vec() };
    Key { kind, bytes: bytes.into() }
}

/// The reverse. `None` for a key that the kind cannot have.
pub fn stored_key(key: &Key) -> Option<&[u8]> {
    let kind = stored_as(key.kind);
    if key.kind.has_prefix() { kind.key_in(kind.table(), &key.bytes) } else { Some(&key.bytes) }
}

/// Whether peers get a row of the store through the joined table.
pub fn is_shared(table: store::Table, key: &[u8]) -> bool {
    let mut kinds = Kind::ALL.iter().map(|kind| stored_as(*kind)).chain([RowKind::Births]);
    kinds.any(|kind| kind.key_in(table, key).is_some())
}

/// # Errors
/// When the store cannot be read.
pub fn read(reader: &Reader, key: &Key) -> Result<Option<Bytes>, ReadError> {
    stored_key(key).map_or(Ok(None), |stored| stored_as(key.kind).get(reader, stored))
}

/// Joins a peer's version of a row with the stored one. `None` when that changes nothing.
///
/// # Errors
/// When the store cannot be read.
pub fn news<T>(rows: &Rows<T>, reader: &Reader, key: &[u8], theirs: T) -> Result<Option<T>, ReadError>
where
    T: Join + PartialEq + Serialize + DeserializeOwned,
{
    Ok(match rows.get(reader, key)? {
        Some(own) => Some(own.join(&theirs)).filter(|joined| *joined != own),
        None => Some(theirs),
    })
}

fn change_of(put: &Put) -> Option<Change> {
    if let Some(key) = RowKind::Births.key_in(put.table, &put.key) {
        let (kind, bytes) = key.split_first()?;
        let key = Key { kind: Kind::numbered(*kind)?, bytes: Bytes::copy_from_slice(bytes) };
        return Some(Change::Births(key, record::decode(put.value.as_ref()?).ok()?));
    }
    let key =
        Kind::ALL.iter().find_map(|kind| Some(shared_key(*kind, stored_as(*kind).key_in(put.table, &put.key)?)))?;
    Some(Change::Row(key, put.value.clone()))
}

pub fn put_of(change: &Change) -> Put {
    match change {
        Change::Row(key, value) => {
            let deletion = stored_as(key.kind).delete(stored_key(key).unwrap_or(&key.bytes));
            Put { value: value.clone(), ..deletion }
        }
        Change::Births(key, births) => {
            let key = [&[key.kind as u8], &key.bytes[..]].concat();
            if births.is_empty() { BIRTHS.delete(&key) } else { BIRTHS.put(&key, births) }
        }
    }
}
