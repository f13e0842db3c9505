//! Continues a node's journal with a new incarnation, while the node is not running. That follows a rescue, the separation of a clone,
//! and a restore of a store that was repaired since.
//!
//! ```text
//! identity/succession                         what has to be done; removed at the end
//! millpond.redb       ──► replicas/ORIGIN-INCARNATION.redb    the journal up to the last common record, as a replica
//! millpond.redb.next  ──► millpond.redb                       the new journal: state, and records since the restore
//! ```
//!
//! After a crash, the next start sees from these files which steps are done, and continues.

use std::{io, sync::Arc};

use millpond_actors::{STORE_FILE, log_device};
use millpond_core::ids::{Incarnation, Origin, Seq};
use millpond_env::Disk;
use millpond_mesh::replication::JournalId;
use millpond_store::{OpenDevice, RepairError, SuccessionError, Table, merge_log, retire, succeed};
use serde::{Deserialize, Serialize};

use crate::{
    identity::{IdentityError, files},
    mesh::replicas,
};

const FILE: &str = "identity/succession";

/// A journal that differs from the replicas that other nodes have of it, or has gaps.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Succession {
    pub origin: Origin,
    pub incarnation: Incarnation,
    /// Up to this record, all nodes have the same records.
    pub common: Seq,
    /// The newest incarnation that other nodes know.
    pub newest: Incarnation,
    /// Ranges of records that were damaged. They are fetched from peers.
    #[serde(default)]
    pub missing: Vec<(u64, u64)>,
    /// For a clone: the origin with which it continues, outside the site.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub successor: Option<Origin>,
}

/// The new journal could not be completed. The next start retries.
#[derive(Debug, thiserror::Error)]
pub enum Unfinished {
    #[error("the data directory could not be written")]
    Disk(#[from] io::Error),
    #[error(transparent)]
    Identity(#[from] IdentityError),
    #[error(transparent)]
    Journal(#[from] SuccessionError),
    #[error(transparent)]
    Rescue(#[from] RepairError),
}

impl Succession {
    /// Requests that the next start continues with a new incarnation. Blocks.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn begin(&self, disk: &dyn Disk) -> io::Result<()> {
        disk.write(FILE, &serde_json::to_vec(self)?)
    }

    /// The request that [`begin`](Self::begin) has saved, if any. Blocks.
    ///
    /// # Errors
    /// When the file cannot be read.
    pub fn pending(disk: &dyn Disk) -> io::Result<Option<Succession>> {
        disk.read(FILE)?.map(|bytes| Ok(serde_json::from_slice(&bytes)?)).transpose()
    }

    /// Creates the node's new journal. Nothing else may use the data directory. Blocks.
    ///
    /// # Errors
    /// See [`Unfinished`].
    pub fn finish(&self, disk: &Arc<dyn Disk>) -> Result<(), Unfinished> {
        let exists = |path: &str| -> io::Result<bool> {
            let (folder, name) = path.rsplit_once('/').unwrap_or(("", path));
            Ok(disk.list(folder)?.iter().any(|found| found == name))
        };
        let old = replicas::path_of(JournalId { origin: self.origin, incarnation: self.incarnation });
        let next = format!("{STORE_FILE}.next");
        let founding = self.newest.max(self.incarnation).founding().saturating_add(1);
        files::raise_incarnation_to(disk.as_ref(), Incarnation(founding.into()))?;
        if !exists(&old)? {
            merge_log(device(disk, STORE_FILE), &log_device(disk)).map_err(SuccessionError::Open)?;
            if exists(&next)? {
                disk.remove(&next)?;
            }
            let from = (self.common, Incarnation::first_of(founding));
            let continued = succeed(device(disk, STORE_FILE), device(disk, &next), from, self.successor, stays)?;
            tracing::info!(records = continued, "copied the records since the restore to the new journal");
            disk.rename(STORE_FILE, &old)?;
        }
        if exists(&next)? {
            disk.rename(&next, STORE_FILE)?;
        }
        retire(device(disk, &old), self.common, &self.missing)?;
        if self.successor.is_some() {
            files::leave(disk.as_ref())?;
        }
        disk.remove(FILE)?;
        Ok(())
    }
}

/// Whether the new journal keeps a row. It does not keep rows that refer to record numbers: checkpoints, cursors,
/// summaries, and records that are skipped.
fn stays(table: Table, key: &[u8]) -> bool {
    !matches!(table, Table::Checkpoints | Table::Cursors | Table::Summaries)
        && !millpond_actors::names_a_record(table, key)
}

pub(crate) fn device(disk: &Arc<dyn Disk>, path: &str) -> OpenDevice {
    let (disk, path) = (disk.clone(), path.to_owned());
    Box::new(move || disk.open(&path))
}
