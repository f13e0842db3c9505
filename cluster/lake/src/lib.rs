//! The archive of the cloud: Parquet files in an object store, as an Iceberg table for each tenant.
//!
//! ```text
//! events/tenant=T/day=2026-11-20/SHAPE-NUMBER-ID.parquet    one row per event, a column per metric (shape.rs)
//! events/tenant=T/day=2026-11-20/_….parquet.revised         the same for revised results of streams
//! cold/tenant=T/day=…/…                                     the same, older and compressed more; can be another store
//! iceberg/T/metadata/…                                      the files of a tenant (iceberg.rs)
//! events/_manifests/00000000000000000042.json.zst           the ledger, and the snapshot of each table (commit.rs)
//! copies/…                                                  each commit, manifest list and manifest again (catalog.rs)
//! timelines/SITE/ORIGIN-INCARNATION                         the epochs of the numbers in the ledgers (timelines.rs)
//! results/panes/…, results/alerts/…, results/twins/…        three more lakes of this form (results.rs)
//! plant/shifts/T/…, plant/hours/T/…, …                      the plant's tables, which have no ledger (plant.rs)
//! ```
//!
//! Which rows share a file is decided in `arrange.rs`, and which cloud may write in `owner.rs`.
//!
//! [`Lake::append`] adds records of sites. [`Lake::search`] queries them. [`Lake::compact`]
//! merges files, [`Lake::age`] moves and deletes old ones, [`Lake::leave_out`] removes excluded events, and
//! [`Lake::forget`] removes devices. Each of these changes first writes files and manifests, and then one commit, with
//! which it takes effect. None reads or writes the manifests of days that it does not concern.
//!
//! # Invariants
//! 1. **A record counts here exactly when the ledger of the newest commit has it.** Its events are in the files of
//!    that commit's tables, each once, except for those that were excluded, forgotten or deleted because of their age,
//!    and those that a [`Loss`] names.
//! 2. **A commit is created and never changed.** If two writers create the same number, the store accepts one. The
//!    other writer reads that commit and retries on top of it, if anything is left to do. The newest commit is the
//!    one with the highest number. There is no pointer to it.
//! 3. **An object is written before a commit refers to it, and never rewritten with other bytes.** Its name contains a
//!    hash of its content or sources.
//! 4. **Every call can be repeated** after an error, a crash, or a lost response. What is already done is skipped.
//! 5. **Readers are not disturbed.** A commit stays readable for the grace period after it was replaced
//!    ([`Lake::sweep`]). A writer adds no file that was written for a much older commit, and checks after each commit
//!    whether later ones are based on it. So a sweep needs no lock, and a clock only for the grace period.
//! 6. **Damaged bytes are never used.** A commit has a checksum, and the names of manifest lists and manifests have
//!    theirs. A manifest contains the checksum of the end of each file, and that those of the file's other blocks.
//!    Everything is checked before it is used, and errors name the object.
//!
//! The time is passed as an argument. Nothing here waits for timers, spawns tasks or uses random numbers. Encoding and
//! decoding happen where the future is polled, so a caller with other work on that thread should poll it elsewhere.
//!
//! # Other programs
//! DuckDB, pyarrow and Spark can read `events/**/*.parquet` directly, with columns by name and Hive
//! partitioning. A test checks this with those that are installed. For them, times are in microseconds, and no column
//! has an encoding that one of them does not support (`shape.rs`). Between a merge and the next sweep, both the old and
//! the new files exist. Only the Iceberg table is exact.

mod append;
mod arrange;
pub mod avro;
pub mod bucket;
mod cache;
mod catalog;
mod column;
mod commit;
mod cursor;
mod directory;
mod edit;
mod error;
pub mod export;
mod file;
mod folder;
mod footer;
mod group;
mod hours;
pub mod iceberg;
mod lake;
mod ledger;
mod losses;
mod merge;
mod migrate;
mod names;
mod owner;
mod packed;
mod partial;
pub mod plant;
pub mod records;
mod regroup;
mod rehome;
mod repair;
pub mod results;
mod rewrite;
mod rows;
mod scan;
mod scrub;
mod search;
mod shape;
mod sweep;
#[cfg(test)]
mod tests;
mod timelines;
mod tombstone;
mod upkeep;
mod upload;
mod write;

pub use object_store::ObjectStore;

pub use append::{Piece, Staged, Taken};
pub use commit::{Commit, Dropped};
pub use error::{LakeError, Result};
pub use file::{File, Kind, MetricOf, Names, SpanOf, Tier, Unit};
pub use iceberg::list::Period;
pub use lake::{Lake, Options};
pub use ledger::{Ledger, Source};
pub use losses::Loss;
pub use owner::Owner;
pub use rehome::{Misplaced, TenantOf};
pub use results::Lakes;
pub use rewrite::{LeftOut, Remains};
pub use scan::{Filter, Row, Scan};
pub use search::Found;
pub use sweep::Swept;
pub use tombstone::Tombstone;
pub use upkeep::Lifecycle;

/// A lake in a local folder, which must exist. Files that it reports as written are on disk, because callers delete the
/// records elsewhere afterwards.
///
/// # Errors
/// When the folder cannot be used.
pub fn folder(path: &std::path::Path) -> std::io::Result<std::sync::Arc<dyn ObjectStore>> {
    Ok(std::sync::Arc::new(folder::Folder::new(path).map_err(std::io::Error::other)?))
}
