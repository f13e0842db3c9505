//! The log: small commits become durable with a single write of a few kilobytes.
//!
//! A commit of redb replaces the pages on the paths to all changed rows, at least 40 kB, in several places of the file.
//! On an SD card that costs time and wear. So a small commit is first written to the log and synced, and then applied to
//! the database in memory only. Readers see it at once. The next large commit makes the database durable, and so does the
//! next one after the log has gone round. The entries until then are needed no more.
//!
//! A node has one log for its journal and its replicas, the *owners* of its entries. Entries that wait at the same time
//! share a write and a sync. The replica of another site's journal can have a log of its own.
//!
//! Invariants
//! 1. The numbers of an owner's entries increase by one, and none is used twice. Its database contains the number of the
//!    last entry that it includes, so each entry is applied exactly once, whatever redb has written.
//! 2. Only sectors that no owner needs are written. A power failure during a write damages only the new entries.
//! 3. The entries since the last durable commit are also in memory. After a failure of the device, the store is rebuilt
//!    from them, not from what the device returns.

mod entry;
mod merged;
mod migrate;
mod sectors;
mod shared;

use std::{io, sync::Arc};

use bytes::Bytes;
use millpond_core::{
    ids::{Incarnation, Origin},
    packing::{self, Thrift},
};

use self::shared::Room;
pub(crate) use self::{entry::Loggable, shared::SharedLog};
pub use self::{
    merged::{merge_log, with_log},
    shared::{NodeLog, Wear},
};

/// Larger entries are written to the database directly: the log would only add to their cost.
const ENTRY_BYTES_MAX: usize = 96 << 10;
/// The same for commits before they are packed.
const COMMIT_BYTES_MAX: usize = 1 << 20;
/// Smaller commits fit into one sector as they are.
const PACKED_FROM: usize = 3500;

/// The file to which an entry belongs. A node can have a replica of its own earlier journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Owner {
    pub origin: Origin,
    pub incarnation: Incarnation,
    pub is_replica: bool,
}

/// A commit in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub number: u64,
    /// That of the store that wrote it.
    pub opening: u32,
    /// Empty to revoke the entry with this number.
    pub commit: Bytes,
    pub form: Form,
}

/// How the commit of an entry is read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Form {
    pub is_packed: bool,
    pub is_segment: bool,
}

/// A commit that has its place in the log.
#[derive(Debug)]
pub(crate) struct Encoded {
    commit: Bytes,
    form: Form,
    _room: Room,
}

impl Entry {
    /// `None` when it is no such commit.
    pub fn decode<C: Loggable>(&self) -> Option<C> {
        if self.form.is_packed {
            C::decode(&packing::unpack_alone(&self.commit, 2 * COMMIT_BYTES_MAX).ok()?)
        } else {
            C::decode(&self.commit)
        }
    }
}

/// One owner's part of the log.
#[derive(Debug)]
pub(crate) struct Log {
    shared: Arc<SharedLog>,
    owner: Owner,
    /// The entries since the last durable commit.
    entries: Vec<Entry>,
    /// Number of the last entry.
    last: u64,
    /// An entry has failed. The next commit makes the database durable.
    has_failed: bool,
    /// So many entries were found missing, or behind a missing one.
    lost: u64,
    thrift: Thrift,
}

impl Log {
    /// For a database that contains the entries up to number `applied`.
    pub fn open(shared: Arc<SharedLog>, owner: Owner, applied: u64) -> Log {
        let (mut entries, last) = shared.claim(owner);
        entries.retain(|entry| entry.number > applied);
        // Entries beyond a gap build on one whose sector is damaged, or on a later state of a file that was restored.
        let following = entries.iter().zip(applied + 1..).take_while(|(entry, next)| entry.number == *next).count();
        let readable = applied + following as u64;
        let lost = entries.last().map_or(0, |entry| entry.number - readable);
        entries.truncate(following);
        let last = last.max(applied);
        Log { shared, owner, has_failed: last != readable, entries, last, lost, thrift: Thrift::default() }
    }

    /// How many durable commits could not be applied when it was opened. Damage to the last one looks like a power
    /// failure during its write, so that one does not count.
    pub fn lost(&self) -> u64 {
        self.lost
    }

    pub fn shared(&self) -> &Arc<SharedLog> {
        &self.shared
    }

    /// The entries since the last durable commit.
    pub fn entries(&self) -> &[Entry] {
        &self.entries
    }

    /// Forgets all entries. The next durable commit contains their numbers, so that they are never applied.
    pub fn discard(&mut self) {
        self.entries.clear();
        self.has_failed = true;
        self.lost = 0;
    }

    /// The encoded commit, if it belongs into the log and has space there.
    pub fn encode<C: Loggable>(&mut self, commit: &C) -> Option<Encoded> {
        let size = commit.size().filter(|size| *size <= COMMIT_BYTES_MAX && !self.has_failed)?;
        let bytes_max = if C::IS_SEGMENT { self.shared.segment_bytes_max() } else { ENTRY_BYTES_MAX };
        // A dense segment says nothing about the next commits.
        let thrift = if C::IS_SEGMENT { &mut Thrift::default() } else { &mut self.thrift };
        let packs = size >= PACKED_FROM && thrift.tries(size);
        if size > bytes_max && !packs {
            return None;
        }
        let mut bytes = Vec::with_capacity(size);
        commit.encode(&mut bytes);
        let packed = if packs { packing::pack_alone(&bytes) } else { None };
        let form = Form { is_packed: packed.is_some(), is_segment: C::IS_SEGMENT };
        let commit = packed.as_deref().unwrap_or(&bytes);
        let fits = commit.len() <= bytes_max;
        if packs {
            thrift.tried(size, if fits { commit.len() } else { size });
        }
        let room = if fits { self.shared.reserve(self.owner, commit.len()) } else { None }?;
        Some(Encoded { commit: Bytes::copy_from_slice(commit), form, _room: room })
    }

    /// Whether the database will soon have to be made durable.
    pub fn is_aging(&self) -> bool {
        self.shared.is_aging(self.owner)
    }

    /// Writes an [encoded](Self::encode) commit, which is durable on return and has the number after
    /// [`last`](Self::last).
    pub fn write(&mut self, encoded: Encoded, opening: u32) -> io::Result<()> {
        // From now on the number is used, even if the write fails.
        self.last += 1;
        let entry = Entry { number: self.last, opening, commit: encoded.commit, form: encoded.form };
        self.shared.write(self.owner, &entry).inspect_err(|_| self.has_failed = true)?;
        self.entries.push(entry);
        Ok(())
    }

    /// Revokes the last entry, because its commit has failed. If the device refuses that, the next durable commit does
    /// it, because it contains the entry's number.
    pub fn undo(&mut self) {
        self.has_failed = true;
        if let Some(entry) = self.entries.pop() {
            let _ = self.shared.write(self.owner, &Entry { commit: Bytes::new(), ..entry });
        }
    }

    /// The number of the last entry.
    pub fn last(&self) -> u64 {
        self.last
    }

    /// The number that a durable commit must contain, if that of the last applied entry is `applied`.
    pub fn number_after(&self, applied: u64) -> u64 {
        let has_all = self.entries.last().is_none_or(|entry| entry.number <= applied);
        if self.has_failed && has_all { self.last } else { applied }
    }

    /// Frees the sectors of the entries if the database, which is durable, contains all of them.
    pub fn release(&mut self, applied: u64) {
        if applied == self.last {
            self.entries.clear();
            self.has_failed = false;
            self.shared.release(self.owner);
        }
    }
}

impl Drop for Log {
    fn drop(&mut self) {
        self.shared.hand_back(self.owner, std::mem::take(&mut self.entries), self.last);
    }
}
