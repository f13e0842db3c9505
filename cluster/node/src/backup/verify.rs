//! Reads all backups of a folder, and compares the hashes.

use std::collections::BTreeMap;

use millpond_env::Disk;

use super::{
    BackupError, Progress,
    manifest::{self, Piece, hash, manifests, path_of},
};

/// The state of all backups in a folder.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Checked {
    /// Backups and pieces that were read.
    pub backups: usize,
    pub pieces: usize,
    pub bytes: u64,
    /// Paths of damaged and missing files, each with the backups that need it.
    pub damaged: BTreeMap<String, Vec<String>>,
}

/// Reads everything that the backups in a folder need. Blocks.
///
/// # Errors
/// When the folder cannot be read. Damage is part of the result.
pub fn verify(folder: &dyn Disk, progress: &Progress) -> Result<Checked, BackupError> {
    let mut checked = Checked::default();
    let mut pieces: BTreeMap<String, (Piece, Vec<String>)> = BTreeMap::new();
    for name in manifests(folder)? {
        checked.backups += 1;
        match manifest::read(folder, &name) {
            Ok(manifest) => {
                for piece in manifest.pieces() {
                    let (_, backups) = pieces.entry(piece.hash.clone()).or_insert_with(|| (piece.clone(), Vec::new()));
                    if backups.last() != Some(&name) {
                        backups.push(name.clone());
                    }
                }
            }
            Err(BackupError::Damaged { .. }) => drop(checked.damaged.insert(name.clone(), vec![name])),
            Err(error) => return Err(error),
        }
    }
    progress.expect(pieces.values().map(|(piece, _)| piece.bytes).sum());
    for (piece, backups) in pieces.into_values() {
        let path = path_of(&piece);
        // An unreadable sector damages one piece, and the others are still checked.
        let content = folder.read(&path).ok().flatten();
        if content.is_none_or(|content| hash(&content) != piece.hash) {
            checked.damaged.insert(path, backups);
        }
        checked.pieces += 1;
        checked.bytes += piece.bytes;
        progress.add(piece.bytes);
    }
    Ok(checked)
}
