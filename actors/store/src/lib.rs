//! The storage of a Millpond node: a journal of records by (origin, incarnation, sequence number), and state tables, in
//! one [redb](https://docs.rs/redb) file on a [`BlockDevice`](millpond_core::disk::BlockDevice).
//!
//! Everything is synchronous and deterministic. There is one writer ([`Store`]) and any number of readers ([`Reader`]),
//! which see the last commit and never wait for the writer.
//!
//! A [`ReplicaStore`] is a copy of another node's journal, in a file of its own with the same tables, so everything that
//! reads a store can also read a replica. It assigns no sequence numbers, so the origin guarantees the invariants 2 to
//! 4.
//!
//! # Invariants
//! 1. A commit that returned `Ok` is completely on stable storage. One that returned `Err` left nothing in the store.
//! 2. Each sequence number is assigned once. Each number below the next one is an existing record, or in a drop range
//!    ([`DropRange`](millpond_core::record::DropRange)). The records and the drop ranges add up to all numbers.
//! 3. Records are only deleted oldest first within their class, in a transaction that writes the drop range.
//! 4. Sequence numbers never restart: they continue across incarnations, so that a cursor is a plain number.
//! 5. Each value of the journal can be recognized and checked alone, without the tree around it.
//!
//! # Layout of the file
//! | table | key | value |
//! |---|---|---|
//! | `journal.raw`, `.pane`, `.state`, `.alert` | first sequence number (u64) | many records: see `layout` |
//! | `index` | (class u8, first sequence number u64) | extent of the value, small bloom filters: see `index` |
//! | `segments` | (first sequence number u64, piece u32) | values of events that are sealed: see [`history`] |
//! | `bloom` | first sequence number (u64) | bloom filters of more than 32 bytes |
//! | `meta`, `cursors`, … ([`Table`]) | bytes | one entry: see `entries` |
//! | `pieces` | (table u8, key, piece u32) | pieces of entries larger than one value |
//! | `store` | name | identity, schema version, [`Usage`], ballast; in a replica also its floors |
//! | `held` | (track u8, first sequence number u64) | only in a replica: last sequence number of a covered range |

mod backdated;
pub mod backup;
mod bloom;
mod commit;
mod database;
mod device;
mod entries;
mod export;
mod fault;
mod file;
mod held;
pub mod history;
mod holes;
mod index;
mod layout;
mod level;
mod log;
mod options;
mod overlay;
mod packing;
mod reader;
mod repair;
mod replica;
mod retention;
mod salvage;
mod scrub;
mod state;
mod store;
mod succession;
pub mod summaries;
mod tables;
mod timeline;
mod transaction;
mod undecodable;
mod usage;
mod verify;

pub use commit::{Append, Commit, CommitError, Committed, Put, Retention, RetentionRule, Shed};
pub use device::OpenDevice;
pub use export::export;
pub use file::OpenError;
pub use held::Held;
pub use layout::RecordRef;
pub use level::LEVEL;
pub use log::{NodeLog, Wear, merge_log, with_log};
pub use options::{DeadLetterLimits, Options};
pub use overlay::read_only;
pub use reader::{Extent, Order, ReadError, Reader};
pub use repair::{RepairError, Repaired, Rescued, Spare, repair, rescue};
pub use replica::{ReplicaCommit, ReplicaCommitted, ReplicaRun, ReplicaStore};
pub use salvage::is_blank;
pub use scrub::{Checked, Hole, Position};
pub use state::{RowKind, Rows};
pub use store::{Opened, Store};
pub use succession::{FirstNumbers, SuccessionError, retire, succeed};
pub use tables::{SCHEMA_VERSION, Table};
pub use timeline::TIMELINE;
pub use usage::{ClassUsage, DeadLetterUsage, Dropped, Usage};
pub use verify::{Damage, Inspection, Report, inspect, is_damage, peek, verify};

#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
