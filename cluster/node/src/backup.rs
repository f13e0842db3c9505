//! Backups of a node in a folder.
//!
//! ```text
//! pieces/HASH             a part of a journal or a file, named by its BLAKE3 hash
//! backup-TIME-HASH.json   a complete backup: the pieces that belong to it; HASH is that of this file
//! lock                    held while a backup is written
//! ```
//!
//! Invariants
//! 1. The `.json` is written last. So an interrupted backup leaves only pieces, which the next one uses.
//! 2. A piece never changes. What two backups have in common is stored once.
//! 3. State tables and the last records come from one commit, and every file is read after it.

pub mod manifest;
mod restore;
mod schedule;
pub mod settings;
mod verify;
mod write;

use std::{
    io,
    sync::atomic::{AtomicU64, Ordering},
};

use millpond_store::ReadError;

pub use self::{
    manifest::{Manifest, manifests},
    restore::{RestoreError, Restored, restore},
    schedule::{Backups, LAST_FILE, Last, Metrics, last_of, save_last},
    verify::{Checked, verify},
    write::{Source, Written, write},
};

/// Files of the data directory that a backup contains. Everything else is a journal, is replicated again, or describes
/// the running process.
pub const FILES: [&str; 7] = [
    crate::admin::TOKEN_FILE,
    "session.key",
    millpond_gateway::auth::revocations::FILE,
    millpond_actors::journal::schemas::FILE,
    crate::carried::FILES[0],
    crate::carried::FILES[1],
    LAST_FILE,
];
/// The same for directories, with everything in them except journals.
pub const FOLDERS: [&str; 9] =
    [millpond_env::DAMAGED_FOLDER, "identity", "models", "control", "uplink", "sinks", "sources", "opcua", "sites"];
/// Where a backup has the configuration.
pub const CONFIGURATION: &str = "configuration";

/// How far an operation has come, in bytes.
#[derive(Debug, Default)]
pub struct Progress {
    done: AtomicU64,
    total: AtomicU64,
}

impl Progress {
    pub fn done(&self) -> u64 {
        self.done.load(Ordering::Relaxed)
    }

    /// 0 until it is known.
    pub fn total(&self) -> u64 {
        self.total.load(Ordering::Relaxed)
    }

    fn expect(&self, total: u64) {
        self.total.store(total, Ordering::Relaxed);
    }

    fn add(&self, bytes: u64) {
        self.done.fetch_add(bytes, Ordering::Relaxed);
    }
}

/// The folder has no new backup. What it had before is unchanged.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    #[error("the backup folder cannot be used")]
    Target(#[source] io::Error),
    #[error("another process writes to the backup folder")]
    InUse,
    #[error("the backup needs about {needed} bytes, and the folder has {free} free")]
    Full { needed: u64, free: u64 },
    /// Backups of two nodes in one folder would delete each other's.
    #[error("the folder has backups of another node, {node}")]
    OtherNode { node: String },
    #[error("`{path}` cannot be read")]
    File { path: String, source: io::Error },
    #[error("the journal cannot be read")]
    Journal(#[from] ReadError),
    #[error("the backup {name} is damaged")]
    Damaged { name: String },
}

#[cfg(test)]
mod tests;
