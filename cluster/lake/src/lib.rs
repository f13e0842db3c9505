//! The archive of the cloud: Parquet files in an object store, listed by manifests.
//!
//! ```text
//! events/tenant=T/day=2026-11-20/SHAPE-NUMBER-ID.parquet    one row per event, a column per metric (shape.rs)
//! cold/tenant=T/day=…/…                                     the same, older and compressed more; can be another store
//! events/_manifests/00000000000000000042.json.zst           all files, and the records that they contain (manifest.rs)
//! iceberg/T/metadata/v42.metadata.json                      the same files as a table for other programs (iceberg.rs)
//! ```
//!
//! [`Lake::append`] adds records of sites. [`Lake::search`] queries them. [`Lake::compact`]
//! merges files, [`Lake::age`] moves and deletes old ones, [`Lake::leave_out`] removes excluded events, and
//! [`Lake::forget`] removes devices. Each of these changes first writes files and then one manifest, with which it
//! takes effect.
//!
//! # Invariants
//! 1. **A record counts here exactly when the ledger of the newest manifest has it.** Its events are in the files that
//!    this manifest lists, each once, except for those that were excluded, forgotten or deleted because of their age.
//! 2. **A manifest is created and never changed.** If two writers create the same number, the store accepts one. The
//!    other writer reads that manifest and retries on top of it, if anything is left to do. The newest manifest is the
//!    one with the highest number. There is no pointer to it.
//! 3. **A file is written before a manifest lists it, and never rewritten with other bytes.** Its name contains a hash
//!    of its content or sources.
//! 4. **Every call can be repeated** after an error, a crash, or a lost response. What is already done is skipped.
//! 5. **Readers are not disturbed.** A file stays as long as it is listed by one of the last 64 manifests, or by one
//!    that was replaced within the grace period ([`Lake::sweep`]). A writer commits no file that was written for an
//!    older manifest, and checks after each commit whether later ones are based on it. So a sweep needs no lock, and a
//!    clock only for the grace period.
//! 6. **Damaged bytes are never used.** A manifest has a checksum, and contains the checksum of the end of each file.
//!    The end of a file contains the checksums of its other blocks. Everything is checked before it is used, and errors
//!    name the object.
//!
//! The time is passed as an argument. Nothing here waits for timers, spawns tasks or uses random numbers. Encoding and
//! decoding happen where the future is polled, so a caller with other work on that thread should poll it elsewhere.
//!
//! # Other programs
//! DuckDB, pyarrow and Spark can read `events/**/*.parquet` directly, with columns by name and Hive
//! partitioning. A test checks this with those that are installed. For them, times are in microseconds, and no column
//! has an encoding that one of them does not support (`shape.rs`). Between a merge and the next sweep, both the old and
//! the new files exist. Only the list of files in the newest manifest, or in the Iceberg table, is exact.

mod append;
pub mod avro;
mod column;
mod cursor;
mod directory;
mod error;
pub mod export;
mod folder;
mod footer;
mod group;
mod hours;
pub mod iceberg;
mod lake;
mod manifest;
mod merge;
mod names;
mod partial;
mod rehome;
mod rewrite;
mod rows;
mod scan;
mod search;
mod shape;
#[cfg(test)]
mod tests;
mod upkeep;
mod upload;
mod write;

pub use object_store::ObjectStore;

pub use append::{Piece, Taken};
pub use error::{LakeError, Result};
pub use lake::{Lake, Options};
pub use manifest::{Dropped, File, Ledger, Manifest, MetricOf, Source, SpanOf, Tier, Tombstone, Unit};
pub use rehome::{Misplaced, TenantOf};
pub use rewrite::{LeftOut, Remains};
pub use scan::{Filter, Row, Scan};
pub use search::Found;
pub use upkeep::{Lifecycle, Swept};

/// A lake in a local folder, which must exist. Files that it reports as written are on disk, because callers delete the
/// records elsewhere afterwards.
///
/// # Errors
/// When the folder cannot be used.
pub fn folder(path: &std::path::Path) -> std::io::Result<std::sync::Arc<dyn ObjectStore>> {
    Ok(std::sync::Arc::new(folder::Folder::new(path).map_err(std::io::Error::other)?))
}

/// A lake in a bucket, by the address `s3://BUCKET/PREFIX`. Keys, region and endpoint come from the usual environment
/// variables for S3.
///
/// # Errors
/// When the address or the environment is invalid. The bucket itself is not checked.
#[cfg(feature = "s3")]
pub fn bucket(url: &str) -> std::io::Result<std::sync::Arc<dyn ObjectStore>> {
    use object_store::{aws, prefix::PrefixStore};
    let prefix = url.trim_start_matches("s3://").split_once('/').map_or("", |(_, prefix)| prefix).to_owned();
    let store = s3_client(aws::AmazonS3Builder::from_env().with_url(url)).map_err(std::io::Error::other)?;
    Ok(std::sync::Arc::new(PrefixStore::new(store, prefix)))
}

#[cfg(feature = "s3")]
fn s3_client(builder: object_store::aws::AmazonS3Builder) -> object_store::Result<object_store::aws::AmazonS3> {
    // reqwest takes its cryptography from the process. An error means that an earlier client has installed it.
    let _ = rustls::crypto::ring::default_provider().install_default();
    builder.with_conditional_put(object_store::aws::S3ConditionalPut::ETagMatch).build()
}
