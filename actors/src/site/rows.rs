//! Connects the [joined table](millpond_mesh::joined) with the store: the journal passes every commit through it, and
//! the mesh sends what it decides.

#[cfg(test)]
mod tests;

use std::{
    collections::BTreeMap,
    ops::ControlFlow,
    sync::{
        Arc, LazyLock,
        atomic::{AtomicU64, Ordering},
    },
};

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
use millpond_mesh::{
    joined::{Births, Change, Key, Kind, LinkId, Table},
    state::Addition,
};
use millpond_payload::{guesses::Guesses, names::Names, streaks::Streaks};
use millpond_plant::{ledger, ledger::Ledger};
use millpond_query::ApiError;
use millpond_store::{self as store, Put, ReadError, Reader, RowKind, Rows};
use parking_lot::{Mutex, MutexGuard, RwLock, RwLockReadGuard};
use rand::RngExt;
use serde::{Serialize, de::DeserializeOwned};
use tokio::sync::{Notify, futures::Notified};

use super::{
    kinds::{Joined, Limited, Malformed, declaration},
    mirrors::Mirrors,
    revisions::Revisions,
};
use crate::{DataPlaneHandle, journal::read::unreadable};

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
    mirrors: RwLock<Mirrors>,
    pub(super) revisions: RwLock<Revisions>,
    /// The rows that their owners have not taken yet, by key.
    untaken: Mutex<BTreeMap<Kind, BTreeMap<Bytes, Bytes>>>,
    /// A random number for this start of the node.
    pub run: u64,
    /// Counts the arrivals of copies of dead letters whose node is this one, or a removed one.
    stray_letters: AtomicU64,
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
        let run = env.rng("rows").random();
        let rows = SharedRows {
            run,
            env: env.clone(),
            table: Mutex::new(Table::new(run)),
            corrections: RwLock::default(),
            ledger: RwLock::default(),
            wishes: RwLock::default(),
            catalog: RwLock::default(),
            mirrors: RwLock::default(),
            revisions: RwLock::default(),
            untaken: Mutex::default(),
            stray_letters: AtomicU64::new(0),
            names: Arc::new(Names::of_site()),
            guesses: Arc::default(),
            streaks: Arc::default(),
            refusals: Mutex::default(),
            changed: Notify::new(),
            confirmed: Notify::new(),
        };
        // The ends come last, so that they meet the rows with their true births.
        let kinds = Kind::ALL.iter().filter(|kind| **kind != Kind::Ended).map(|kind| stored_as(*kind));
        for kind in kinds.chain([RowKind::Births, RowKind::Ended]) {
            kind.range(reader, b"", |key, value| {
                let change = change_of(&kind.put(key, value.clone()));
                if change.as_ref().is_none_or(|change| rows.remember(change).is_err()) {
                    kind.report_unreadable(reader, key, &value);
                }
                rows.table().committed(change.as_slice());
                ControlFlow::Continue(())
            })?;
        }
        Ok(rows)
    }

    /// Adds a row that is on disk to what is in memory of its kind.
    fn remember(&self, change: &Change) -> Result<(), Malformed> {
        let Change::Row(key, value) = change else { return Ok(()) };
        if key.kind == Kind::Mirror || declaration(key.kind).mirror().is_some() {
            self.mirrors.write().committed(key, value.as_deref());
        }
        if key.kind == Kind::Revision {
            self.revisions.write().committed(&key.bytes, value.as_deref().map(decoded).transpose()?);
        }
        let Some(value) = value else { return Ok(()) };
        match key.kind {
            Kind::Correction => self.corrections.write().add(decoded(value)?),
            Kind::Plant => self.ledger.write().add(decoded(value)?),
            Kind::Reservation => self.names.add(decoded(value)?),
            Kind::Wish => self.wishes.write().add(&decoded(value)?),
            Kind::Description => {
                let row = decoded(value)?;
                self.guesses.saved(&row);
                self.catalog.write().add(row);
            }
            Kind::State
            | Kind::Firmware
            | Kind::DefinitionSet
            | Kind::Rollout
            | Kind::RolloutSite
            | Kind::SiteReport
            | Kind::SinkProgress => {
                self.untaken.lock().entry(key.kind).or_default().insert(key.bytes.clone(), value.clone());
            }
            _ => {}
        }
        Ok(())
    }

    /// The rows of a kind that have changed since its owner last asked, by key and as they are stored.
    pub(super) fn take_changed(&self, kind: Kind) -> BTreeMap<Bytes, Bytes> {
        self.untaken.lock().remove(&kind).unwrap_or_default()
    }

    pub fn mirrors(&self) -> RwLockReadGuard<'_, Mirrors> {
        self.mirrors.read()
    }

    pub(crate) fn note_stray_letter(&self) {
        self.stray_letters.fetch_add(1, Ordering::AcqRel);
    }

    pub(super) fn stray_letters(&self) -> u64 {
        self.stray_letters.load(Ordering::Acquire)
    }

    /// Whether a kind has reached the limit that it declares.
    pub fn is_full(&self, kind: Kind) -> bool {
        let usage = self.table().usage(kind);
        matches!(declaration(kind).limited, Limited::To { rows, bytes } if usage.rows >= rows || usage.bytes >= bytes)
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

    /// Joins the rows of a commit with the stored ones, and adds what the table needs. Only one commit may be under way.
    pub(super) fn stage(&self, puts: &mut Vec<Put>, reader: &Reader) -> Vec<Change> {
        join_puts(puts, reader);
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
                if self.remember(change).is_err() {
                    tracing::error!("a shared row was written that cannot be decoded");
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

impl DataPlaneHandle {
    /// The changed rows of a kind, decoded and with their keys. The first time that is all.
    pub fn changed_rows<T: Serialize + DeserializeOwned>(&self, kind: Kind) -> Vec<(Bytes, T)> {
        let changed = self.site.rows.take_changed(kind);
        let rows = Rows::<T>::new(stored_as(kind));
        changed
            .into_iter()
            .filter_map(|(key, value)| rows.decode(&self.reader, &key, &value).map(|row| (key, row)))
            .collect()
    }

    /// Writes those of the shared rows that change something.
    ///
    /// # Errors
    /// When they are not on disk.
    pub async fn store_rows(&self, puts: Vec<Put>) -> Result<(), ApiError> {
        let news = self.read(move |reader| {
            let mut news = Vec::new();
            for put in &puts {
                match joined_with_stored(put, reader).map_err(unreadable)? {
                    Ok(value) => news.extend(value.map(|value| Put { value: Some(value), ..put.clone() })),
                    Err(Malformed) => news.push(put.clone()),
                }
            }
            Ok(news)
        });
        self.write_rows(news.await?).await
    }
}

fn stored_as(kind: Kind) -> RowKind {
    declaration(kind).stored_as
}

fn decoded<T: DeserializeOwned>(value: &[u8]) -> Result<T, Malformed> {
    record::decode(value).map_err(|_| Malformed)
}

/// The kind of a row of the store, and its key within that kind.
fn kind_of(put: &Put) -> Option<(Kind, &[u8])> {
    /// Each commit looks up each of its rows several times.
    static BY_TABLE: LazyLock<BTreeMap<u8, Vec<(Kind, RowKind)>>> = LazyLock::new(|| {
        let mut kinds = BTreeMap::<_, Vec<_>>::new();
        for kind in Kind::ALL {
            let stored_as = stored_as(*kind);
            kinds.entry(stored_as.table() as u8).or_default().push((*kind, stored_as));
        }
        kinds
    });
    let mut kinds = BY_TABLE.get(&(put.table as u8))?.iter();
    kinds.find_map(|(kind, stored_as)| Some((*kind, stored_as.key_in(put.table, &put.key)?)))
}

/// What a put makes of the value `before`. `None` when it changes nothing.
fn joined(put: &Put, before: Option<&[u8]>) -> Result<Option<Bytes>, Malformed> {
    let (kind, key) = kind_of(put).ok_or(Malformed)?;
    match (declaration(kind).joined, &put.value) {
        (Joined::InCommit(join), Some(value)) => join(key, before, value),
        _ => Err(Malformed),
    }
}

/// The value that a put leads to, if it changes something. A deletion and a row that its owner joins count as malformed.
///
/// # Errors
/// When the store cannot be read.
pub(crate) fn joined_with_stored(put: &Put, reader: &Reader) -> Result<Result<Option<Bytes>, Malformed>, ReadError> {
    Ok(joined(put, reader.get(put.table, &put.key)?.as_deref()))
}

/// Joins each row of a commit with its stored version, and with earlier ones in the commit. An addition that turns out to
/// have been made twice adds a row that tells its counter.
fn join_puts(puts: &mut Vec<Put>, reader: &Reader) {
    let mut staged = BTreeMap::<(Kind, Vec<u8>), Option<Bytes>>::new();
    let mut at = 0;
    while let Some(put) = puts.get_mut(at) {
        at += 1;
        let is_joined = |(kind, _): &(Kind, &[u8])| matches!(declaration(*kind).joined, Joined::InCommit(_));
        let Some((kind, key)) = kind_of(put).filter(is_joined).map(|(kind, key)| (kind, key.to_vec())) else {
            continue;
        };
        // Only a commit opens a failed store again, so a failed read must not prevent it. Writers have joined once already.
        let stored = || reader.get(put.table, &put.key).ok().flatten();
        let present = staged.entry((kind, key.clone())).or_insert_with(stored);
        if let Ok(value) = joined(put, present.as_deref()) {
            put.value = value.or_else(|| present.clone());
        }
        present.clone_from(&put.value);
        if kind == Kind::Addition
            && let Some(Ok(addition)) = put.value.as_deref().map(decoded::<Addition>)
            && let Some(repeats) = addition.repeats(&key)
        {
            puts.push(RowKind::State.put(addition.path.as_bytes(), record::encode(&repeats).into()));
        }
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

fn change_of(put: &Put) -> Option<Change> {
    if let Some(key) = RowKind::Births.key_in(put.table, &put.key) {
        let (kind, bytes) = key.split_first()?;
        let key = Key { kind: Kind::numbered(*kind)?, bytes: Bytes::copy_from_slice(bytes) };
        return Some(Change::Births(key, record::decode(put.value.as_ref()?).ok()?));
    }
    let (kind, key) = kind_of(put)?;
    Some(Change::Row(shared_key(kind, key), put.value.clone()))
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
