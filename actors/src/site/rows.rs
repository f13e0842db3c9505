//! The rows of the store that all nodes of a site have: alerts, notifications, mutes, commands and the logbook.
//!
//! The journal reports every commit. This module knows from that a hash of each row, and which rows each linked peer has
//! not confirmed. The mesh sends them, and the owner of a row joins a peer's version with its own. No node sends deletions:
//! all nodes delete by the same rules.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
    sync::Arc,
};

use bytes::Bytes;
use millpond_core::{ids::Origin, limits::STATE_KEY_BYTES_MAX, time::Span};
use millpond_env::Env;
use millpond_store::{Put, ReadError, Reader, RowKind, Table};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

/// Rows are compared in this many groups.
pub const BUCKETS: usize = 256;
/// How long a change waits for the peers that it does not need, so that the next request finds it at any node.
const COURTESY: Span = Span::from_millis(250);

/// In the order in which they are sent. The numbers are those on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Kind {
    Mute = 1,
    Mark = 2,
    Notification = 3,
    Receiver = 4,
    Alert = 5,
    Command = 6,
    Note = 7,
}

impl Kind {
    const ALL: [Kind; 7] =
        [Kind::Mute, Kind::Mark, Kind::Notification, Kind::Receiver, Kind::Alert, Kind::Command, Kind::Note];

    fn stored(self) -> RowKind {
        match self {
            Kind::Mute => RowKind::Mute,
            Kind::Mark => RowKind::Mark,
            Kind::Notification => RowKind::Notification,
            Kind::Receiver => RowKind::Receiver,
            Kind::Note => RowKind::Note,
            Kind::Alert => RowKind::Alert,
            Kind::Command => RowKind::Command,
        }
    }

    /// `None` for a row that only one node has.
    pub fn of(table: Table, key: &[u8]) -> Option<Kind> {
        Kind::ALL.into_iter().find(|kind| kind.stored().key_in(table, key).is_some())
    }
}

pub type Key = (Kind, Bytes);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Row {
    kind: u8,
    pub key: Bytes,
    pub value: Bytes,
}

impl Row {
    /// `None` when the store no longer has it.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn read(reader: &Reader, (kind, key): &Key) -> Result<Option<Row>, ReadError> {
        Ok(reader.get(kind.stored().table(), key)?.map(|value| Row { kind: *kind as u8, key: key.clone(), value }))
    }

    /// `None` for a kind of a later version, and for a key that the kind cannot have.
    pub fn kind(&self) -> Option<Kind> {
        let is_it = |kind: &Kind| *kind as u8 == self.kind && Kind::of(kind.stored().table(), &self.key) == Some(*kind);
        Kind::ALL.into_iter().find(is_it).filter(|_| (1..=STATE_KEY_BYTES_MAX).contains(&self.key.len()))
    }
}

pub struct SharedRows {
    env: Env,
    /// `None` while the node has no peers.
    index: Mutex<Option<Index>>,
    confirmed: Notify,
}

struct Index {
    hashes: Vec<BTreeMap<Key, u64>>,
    /// The sum of the hashes in each bucket.
    sums: Vec<u64>,
    /// Counts the commits with shared rows.
    version: u64,
    peers: BTreeMap<Origin, Peer>,
    /// Hashes of rows that a peer is sending. It sends them to the others too.
    arriving: BTreeMap<u64, u32>,
}

struct Peer {
    unsent: BTreeSet<Key>,
    /// It has all changes up to this version.
    version: u64,
    /// Also identifies the link.
    changed: Arc<Notify>,
}

impl Index {
    fn set(&mut self, key: Key, hash: Option<u64>) {
        let bucket = (hash_of(key.0, &key.1, b"") % BUCKETS as u64) as usize;
        let before = match hash {
            Some(hash) => self.hashes[bucket].insert(key, hash),
            None => self.hashes[bucket].remove(&key),
        };
        self.sums[bucket] = self.sums[bucket].wrapping_sub(before.unwrap_or(0)).wrapping_add(hash.unwrap_or(0));
    }
}

impl SharedRows {
    pub(super) fn new(env: &Env) -> SharedRows {
        SharedRows { env: env.clone(), index: Mutex::default(), confirmed: Notify::new() }
    }

    /// Expected after each commit.
    pub(crate) fn committed(&self, puts: &[Put]) {
        let mut shared = puts.iter().filter_map(|put| Some((Kind::of(put.table, &put.key)?, put))).peekable();
        let mut index = shared.peek().map(|_| self.index.lock());
        let Some(index) = index.as_mut().and_then(|index| index.as_mut()) else { return };
        index.version += 1;
        for (kind, put) in shared {
            let key = (kind, Bytes::copy_from_slice(&put.key));
            let hash = put.value.as_ref().map(|value| hash_of(kind, &put.key, value));
            if hash.is_some_and(|hash| !index.arriving.contains_key(&hash)) {
                index.peers.values_mut().for_each(|peer| _ = peer.unsent.insert(key.clone()));
            }
            index.set(key, hash);
        }
        index.peers.values().for_each(|peer| peer.changed.notify_one());
    }

    /// Begins to note changes for a peer, in place of an earlier link to it. The first call reads all rows.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn link(&self, reader: &Reader, peer: Origin) -> Result<Outgoing<'_>, ReadError> {
        let changed = Arc::new(Notify::new());
        let new = Peer { unsent: BTreeSet::new(), version: 0, changed: changed.clone() };
        self.with_index(reader, |index| index.peers.insert(peer, new))?;
        Ok(Outgoing { rows: self, peer, changed })
    }

    /// The sum of the hashes in each bucket.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn sums(&self, reader: &Reader) -> Result<Vec<u64>, ReadError> {
        self.with_index(reader, |index| index.sums.clone())
    }

    /// The rows in these buckets, with their hashes.
    pub fn hashes(&self, buckets: &[u8]) -> Vec<(Key, u64)> {
        let index = self.index.lock();
        let rows = index.iter().flat_map(|index| buckets.iter().flat_map(|bucket| &index.hashes[usize::from(*bucket)]));
        rows.map(|(key, hash)| (key.clone(), *hash)).collect()
    }

    /// Runs `store`, which stores rows of a peer. Those that it stores unchanged are not passed on.
    pub async fn receive<T>(&self, rows: &[Row], store: impl Future<Output = T>) -> T {
        let hashes: Vec<u64> = rows.iter().filter_map(|row| Some(hash_of(row.kind()?, &row.key, &row.value))).collect();
        let count = |by: i32| {
            let mut index = self.index.lock();
            let Some(Index { arriving, .. }) = &mut *index else { return };
            for hash in &hashes {
                let senders = arriving.remove(hash).unwrap_or(0).saturating_add_signed(by);
                arriving.extend((senders > 0).then_some((*hash, senders)));
            }
        };
        count(1);
        let stored = store.await;
        count(-1);
        stored
    }

    /// Waits until `needed` peers have all that is committed, and briefly for the other linked ones. Returns whether that
    /// happened within `patience`.
    pub async fn spread(&self, needed: usize, patience: Span) -> bool {
        let version = self.index.lock().as_ref().map_or(1, |index| index.version);
        let until = async |is_enough: &(dyn Fn(usize, usize) -> bool + Sync)| loop {
            let confirmed = self.confirmed.notified();
            let (done, linked) = self.index.lock().as_ref().map_or((0, 0), |Index { peers, .. }| {
                (peers.values().filter(|peer| peer.version >= version).count(), peers.len())
            });
            if is_enough(done, linked) {
                return;
            }
            confirmed.await;
        };
        let is_confirmed = self.env.timeout(patience, until(&|done, _| done >= needed)).await.is_ok();
        let _ = self.env.timeout(COURTESY, until(&|done, linked| done == linked)).await;
        is_confirmed
    }

    /// A commit that ends while the rows are read reports after that, so nothing is missed.
    fn with_index<T>(&self, reader: &Reader, act: impl FnOnce(&mut Index) -> T) -> Result<T, ReadError> {
        let mut known = self.index.lock();
        let index = match &mut *known {
            Some(index) => index,
            none => none.insert(read_index(reader)?),
        };
        Ok(act(index))
    }
}

/// The changes for the peer at the other end of one link.
pub struct Outgoing<'a> {
    rows: &'a SharedRows,
    peer: Origin,
    changed: Arc<Notify>,
}

impl Outgoing<'_> {
    /// The rows that have changed since the last call, and the version that the peer has with them. `None`
    /// when another link has taken the place of this one.
    pub fn take(&self) -> Option<(BTreeSet<Key>, u64)> {
        self.with_peer(|peer, version| (std::mem::take(&mut peer.unsent), version))
    }

    pub fn confirm(&self, version: u64) {
        self.with_peer(|peer, _| peer.version = version);
        self.rows.confirmed.notify_waiters();
    }

    pub async fn changed(&self) {
        self.changed.notified().await;
    }

    fn with_peer<T>(&self, act: impl FnOnce(&mut Peer, u64) -> T) -> Option<T> {
        let mut index = self.rows.index.lock();
        let Index { peers, version, .. } = index.as_mut()?;
        peers
            .get_mut(&self.peer)
            .filter(|peer| Arc::ptr_eq(&peer.changed, &self.changed))
            .map(|peer| act(peer, *version))
    }
}

impl Drop for Outgoing<'_> {
    fn drop(&mut self) {
        for index in self.rows.index.lock().iter_mut() {
            index.peers.retain(|_, peer| !Arc::ptr_eq(&peer.changed, &self.changed));
        }
        self.rows.confirmed.notify_waiters();
    }
}

fn read_index(reader: &Reader) -> Result<Index, ReadError> {
    let (hashes, sums) = (vec![BTreeMap::new(); BUCKETS], vec![0; BUCKETS]);
    let mut index = Index { hashes, sums, version: 1, peers: BTreeMap::new(), arriving: BTreeMap::new() };
    for kind in Kind::ALL {
        kind.stored().range(reader, b"", |key, value| {
            let key = kind.stored().whole_key(key);
            let hash = hash_of(kind, &key, &value);
            index.set((kind, key.into()), Some(hash));
            ControlFlow::Continue(())
        })?;
    }
    Ok(index)
}

/// 64-bit FNV-1a with a final mix. All versions must compute the same. A notification never changes, but each node stamps
/// its copy.
fn hash_of(kind: Kind, key: &[u8], value: &[u8]) -> u64 {
    let value = if kind == Kind::Notification { b"" } else { value };
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    let hash = [kind as u8].iter().chain(key).chain(value).fold(0xcbf2_9ce4_8422_2325, step);
    (hash ^ hash >> 32).wrapping_mul(0xff51_afd7_ed55_8ccd).rotate_left(32)
}
