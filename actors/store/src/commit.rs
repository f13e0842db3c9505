//! The input and the result of one durable transaction.

use std::io;

use bytes::Bytes;
use millpond_core::{
    clock::ClockState,
    ids::Seq,
    record::{Class, DropRange, Hlc, RecordKind},
    time::Timestamp,
};

use crate::tables::Table;

/// Limits of a record that [`Append::split`] makes. Only a single item can be larger.
const LIST_ITEMS_MAX: usize = 1024;
const LIST_BYTES_MAX: usize = 1 << 20;

/// Records, state, dead letters and deletions, written together or not at all.
#[derive(Clone, Debug, Default)]
pub struct Commit {
    /// Appended in this order with consecutive sequence numbers.
    pub records: Vec<Append>,
    /// Applied in this order, so that the last one of a key counts.
    pub puts: Vec<Put>,
    /// Rejected input, encoded by the caller. Each gets the next id.
    pub dead_letters: Vec<Bytes>,
    /// Ids of dead letters to delete. Unknown ids are ignored.
    pub forget_dead_letters: Vec<u64>,
    /// Deletes records by age and quota. `None` deletes nothing.
    pub retain: Option<Retention>,
    /// Deletes records first because the disk is full.
    pub shed: Option<Shed>,
    /// The node's wall clock in milliseconds since 1970, from which ages are computed.
    pub now_ms: i64,
    /// Seconds that the wall clock is behind the records' `hlc`, which is never set back.
    pub behind_s: u32,
    pub clock: ClockState,
}

/// One record to append.
#[derive(Clone, Debug)]
pub struct Append {
    pub kind: RecordKind,
    pub hlc: Hlc,
    /// Number of events in the payload; 0 for kinds without events.
    pub rows: u32,
    /// Event times in the payload, both inclusive. `min_time > max_time` means that it has no time; then no query by
    /// time finds the record.
    pub min_time: Timestamp,
    pub max_time: Timestamp,
    /// Hashes of the devices in the payload, possibly repeated. Empty means unknown: every query reads the record.
    pub devices: Vec<u64>,
    pub payload: Bytes,
}

impl Append {
    /// A record without events, times and devices.
    pub fn new(kind: RecordKind, payload: impl Into<Bytes>) -> Append {
        let (min_time, max_time) = (Timestamp::MAX, Timestamp::MIN);
        Append { kind, hlc: Hlc::default(), rows: 0, min_time, max_time, devices: Vec::new(), payload: payload.into() }
    }

    /// A record with a row for each of these times.
    pub fn of_times(
        kind: RecordKind,
        times: impl Iterator<Item = Timestamp> + Clone,
        payload: impl Into<Bytes>,
    ) -> Append {
        let (min_time, max_time) = (times.clone().min().unwrap_or_default(), times.clone().max().unwrap_or_default());
        Append { rows: times.count() as u32, min_time, max_time, ..Append::new(kind, payload) }
    }

    /// Divides a list among as many records as it needs, in order. `record` encodes a part of the list.
    pub fn split<T>(items: &[T], record: fn(&[T]) -> Append) -> Vec<Append> {
        let (mut records, mut rest, mut count) = (Vec::new(), items, LIST_ITEMS_MAX);
        while !rest.is_empty() {
            let (first, others) = rest.split_at(count.min(rest.len()));
            let made = record(first);
            if made.payload.len() > LIST_BYTES_MAX && first.len() > 1 {
                count = first.len() / 2;
            } else {
                records.push(made);
                rest = others;
            }
        }
        records
    }
}

/// Sets or deletes one entry of a state table.
#[derive(Clone, Debug)]
pub struct Put {
    pub table: Table,
    /// 1 to 1,024 bytes.
    pub key: Vec<u8>,
    /// `None` deletes the entry. Any size: a large value is split internally.
    pub value: Option<Bytes>,
}

/// Limits of each class, indexed by `Class as usize`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Retention {
    pub rules: [RetentionRule; 4],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetentionRule {
    /// Maximum bytes of journal values. A full class is reduced to 255/256 of it, so that drop ranges stay rare.
    pub max_bytes: u64,
    /// Size that remains when records are deleted for a full disk.
    pub floor_bytes: u64,
    /// Values are deleted this many milliseconds after they were written.
    pub max_age_ms: i64,
}

impl Default for RetentionRule {
    fn default() -> RetentionRule {
        RetentionRule { max_bytes: u64::MAX, floor_bytes: 0, max_age_ms: i64::MAX }
    }
}

/// Deletes the oldest values, class by class, until this many bytes are free inside the file.
///
/// This is a separate transaction before the rest of the commit, because pages become free only with a commit, and it
/// must need as little space as possible. The file is closed before and reopened after it to truncate its free end.
/// Reads in progress then end with [`ReadError::Closed`](crate::ReadError) and must be repeated. The deletion is
/// documented by a drop range with the reason `DiskFull`, even when the rest of the commit fails.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shed {
    /// Bytes of journal values to delete.
    pub bytes: u64,
    /// Classes in the order of their deletion, each down to its floor in [`Commit::retain`].
    pub order: Vec<Class>,
    /// By track, the last record that the cloud or other nodes have. Events and panes up to it are deleted before all others.
    pub elsewhere: [Seq; 2],
    /// Deletes nothing as long as the commit fits into the file, which does not grow for it.
    pub only_when_full: bool,
}

impl Shed {
    pub fn new(bytes: u64) -> Shed {
        Shed {
            bytes,
            order: vec![Class::Raw, Class::Pane, Class::State, Class::Alert],
            elsewhere: [Seq(0); 2],
            only_when_full: false,
        }
    }

    /// Deletes records only when the commit does not fit into the file.
    pub fn when_full(bytes: u64) -> Shed {
        Shed { only_when_full: true, ..Shed::new(bytes) }
    }
}

/// The transaction is on stable storage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    /// Sequence number of the first of [`Commit::records`]; the others follow without gaps. Without records, the number
    /// of the next record.
    pub first: Seq,
    /// Number of records in the commit, without drop ranges.
    pub records: u64,
    /// Bytes of journal values written, with headers and drop ranges.
    pub bytes: u64,
    /// Id of the first of [`Commit::dead_letters`]; the others follow.
    pub first_dead_letter: u64,
    /// Drop ranges that this commit and its deletions have written.
    pub dropped: Vec<DropRange>,
    /// Number of dead letters deleted to make space for newer ones.
    pub dead_letters_dropped: u64,
}

/// The commit failed and left nothing in the store, now or after a crash. The variants describe the state of the store:
#[derive(Debug, thiserror::Error)]
pub enum CommitError {
    /// The disk is full. The store is usable. `shed` contains the drop ranges of earlier deletions, if any.
    #[error("the disk is full; nothing of the commit was stored")]
    Full {
        shed: Vec<DropRange>,
        #[source]
        source: io::Error,
    },
    /// The device failed. The store has reopened it and is usable.
    #[error("the disk failed; nothing of the commit was stored")]
    Io {
        shed: Vec<DropRange>,
        #[source]
        source: io::Error,
    },
    /// The file is damaged. The store accepts no more commits, but readable data stays readable. Repair the file.
    #[error("the store is damaged: {detail}")]
    Corrupt { detail: String },
    /// The device failed and could not be reopened. Every later commit first tries to reopen it. Whether this commit is
    /// in the store is unknown until one of them returns or the store is reopened.
    #[error("the store could not be reopened after a failure: {detail}")]
    Unusable { detail: String },
    /// The commit exceeds a limit. The store is unchanged.
    #[error("the commit is refused: {detail}")]
    Refused { detail: String },
}
