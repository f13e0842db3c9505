//! Builds the data directory of a node from a backup.

use std::{io, sync::Arc};

use millpond_actors::STORE_FILE;
use millpond_env::Disk;
use millpond_store::{
    OpenDevice, Options, Table,
    backup::{Rebuild, RebuildError},
};

use super::{
    BackupError, CONFIGURATION, Progress,
    manifest::{Journal, Manifest, Piece, hash, path_of},
};

/// Exists while a directory is incomplete.
const MARK: &str = "restoring";
/// Files that a copy beside the original does not get: membership of a site, logins, and how far deliveries are.
const OF_THE_ORIGINAL: [&str; 5] = ["identity/", "uplink/", "sinks/", crate::admin::TOKEN_FILE, "session.key"];
/// The same for tables: what waits to be sent.
const TO_SEND: [Table; 2] = [Table::Outbox, Table::Commands];

/// A restored node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Restored {
    pub records: u64,
    pub events: u64,
    /// Files of the configuration, in the data directory.
    pub configuration: Vec<String>,
}

/// The directory is no data directory yet. The same call can be repeated.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// Nothing was changed.
    #[error("the directory is not empty: it contains {found}")]
    NotEmpty { found: String },
    #[error("the data directory cannot be written")]
    Disk(#[source] io::Error),
    #[error(transparent)]
    Backup(#[from] BackupError),
    #[error("the backup is damaged: the piece {hash} is missing or changed")]
    Piece { hash: String },
    #[error("the journal {path} cannot be restored")]
    Journal { path: String, source: RebuildError },
}

/// Restores a backup into an empty directory. The journal gets its name last, so an interrupted restore leaves no node.
/// With `as_new`, the node does not belong to a site, and sends nothing that the original has to send. Blocks.
///
/// # Errors
/// See [`RestoreError`].
pub fn restore(
    folder: &dyn Disk,
    manifest: &Manifest,
    to: &Arc<dyn Disk>,
    as_new: bool,
    progress: &Progress,
) -> Result<Restored, RestoreError> {
    let names = to.list("").map_err(RestoreError::Disk)?;
    let is_ours = names.iter().any(|name| name == MARK) && !names.iter().any(|name| name == STORE_FILE);
    let found = names.into_iter().find(|name| !name.starts_with('.') && name != "lost+found");
    if let Some(found) = found.filter(|_| !is_ours) {
        return Err(RestoreError::NotEmpty { found });
    }
    progress.expect(manifest.bytes());
    to.write(MARK, b"").map_err(RestoreError::Disk)?;
    let mut configuration = Vec::new();
    for file in &manifest.files {
        if as_new && OF_THE_ORIGINAL.iter().any(|path| file.path.starts_with(path)) {
            continue;
        }
        to.write(&file.path, &read(folder, &file.piece, progress)?).map_err(RestoreError::Disk)?;
        if file.path.starts_with(CONFIGURATION) {
            configuration.push(file.path.clone());
        }
    }
    let (own, others): (Vec<&Journal>, Vec<_>) =
        manifest.journals.iter().partition(|journal| journal.path == STORE_FILE);
    for journal in others.into_iter().chain(own) {
        restore_journal(folder, journal, to, as_new, progress)?;
    }
    to.remove(MARK).map_err(RestoreError::Disk)?;
    Ok(Restored { records: manifest.records(), events: manifest.events(), configuration })
}

fn restore_journal(
    folder: &dyn Disk,
    journal: &Journal,
    to: &Arc<dyn Disk>,
    as_new: bool,
    progress: &Progress,
) -> Result<(), RestoreError> {
    let failed = |source| RestoreError::Journal { path: journal.path.clone(), source };
    let draft = format!("{}.{MARK}", journal.path);
    let (parent, name) = draft.rsplit_once('/').unwrap_or(("", &draft));
    if to.list(parent).map_err(RestoreError::Disk)?.iter().any(|found| found == name) {
        to.remove(&draft).map_err(RestoreError::Disk)?;
    }
    let device: OpenDevice = {
        let (to, draft) = (to.clone(), draft.clone());
        Box::new(move || to.open(&draft))
    };
    let (head, state) =
        journal.state.split_first().ok_or(RebuildError::Incomplete("it has no state".into())).map_err(failed)?;
    let mut new = Rebuild::begin(&device, Options::default(), &read(folder, head, progress)?).map_err(failed)?;
    for piece in state {
        let keeps = |table| !(as_new && TO_SEND.contains(&table));
        new.state(&read(folder, piece, progress)?, keeps).map_err(failed)?;
    }
    for values in journal.classes.values().flatten() {
        new.values(&read(folder, &values.piece, progress)?).map_err(failed)?;
    }
    new.finish().map_err(failed)?;
    to.rename(&draft, &journal.path).map_err(RestoreError::Disk)
}

fn read(folder: &dyn Disk, piece: &Piece, progress: &Progress) -> Result<Vec<u8>, RestoreError> {
    let content = folder.read(&path_of(piece)).map_err(BackupError::Target)?;
    progress.add(piece.bytes);
    content
        .filter(|content| hash(content) == piece.hash)
        .ok_or_else(|| RestoreError::Piece { hash: piece.hash.clone() })
}
