//! The list of what belongs to a backup.

use std::collections::BTreeMap;

use millpond_core::{
    ids::{Incarnation, Seq},
    record::Class,
    time::Timestamp,
};
use millpond_env::Disk;
use millpond_store::backup::Mark;
use serde::{Deserialize, Serialize};

use super::BackupError;

pub const FORMAT: u32 = 1;
pub const PIECES: &str = "pieces";
const PREFIX: &str = "backup-";
/// Hex digits of a manifest's hash in its name.
const CHECK_DIGITS: usize = 16;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Manifest {
    pub format: u32,
    /// When the backup was complete, in ms since 1970, in whole seconds.
    pub at: i64,
    /// Name and version of the node.
    pub node: String,
    pub version: String,
    pub journals: Vec<Journal>,
    pub files: Vec<File>,
}

/// A journal: the node's own, or a replica of a site's.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Journal {
    /// In the data directory.
    pub path: String,
    pub origin: String,
    pub incarnation: Incarnation,
    pub records: u64,
    pub events: u64,
    /// The last record.
    pub last: Seq,
    /// Its state, in order.
    pub state: Vec<Piece>,
    /// By name of the class.
    pub classes: BTreeMap<String, Vec<Values>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Piece {
    pub hash: String,
    pub bytes: u64,
}

/// A piece with records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Values {
    #[serde(flatten)]
    pub piece: Piece,
    pub first: Seq,
    pub last: Seq,
    pub values: u64,
    end_first: Seq,
    end_crc: u32,
}

impl Values {
    pub fn of(piece: Piece, read: &millpond_store::backup::Piece) -> Values {
        let Mark { first: end_first, crc: end_crc } = read.end;
        Values { piece, first: read.first, last: read.last, values: read.values, end_first, end_crc }
    }

    pub fn end(&self) -> Mark {
        Mark { first: self.end_first, crc: self.end_crc }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct File {
    /// In the data directory.
    pub path: String,
    #[serde(flatten)]
    pub piece: Piece,
}

impl Manifest {
    pub fn encode(&self) -> (String, Vec<u8>) {
        let content = serde_json::to_vec_pretty(self).unwrap_or_default();
        let at = Timestamp::from_millis(self.at).to_string();
        let at = at.split('.').next().unwrap_or_default().replace(':', "-");
        (format!("{PREFIX}{at}Z-{}.json", check_of(&content)), content)
    }

    /// Everything that the backup needs.
    pub fn pieces(&self) -> impl Iterator<Item = &Piece> {
        self.journals.iter().flat_map(Journal::pieces).chain(self.files.iter().map(|file| &file.piece))
    }

    pub fn bytes(&self) -> u64 {
        self.pieces().map(|piece| piece.bytes).sum()
    }

    pub fn records(&self) -> u64 {
        self.journals.iter().map(|journal| journal.records).sum()
    }

    pub fn events(&self) -> u64 {
        self.journals.iter().map(|journal| journal.events).sum()
    }
}

impl Journal {
    fn pieces(&self) -> impl Iterator<Item = &Piece> {
        self.state.iter().chain(self.classes.values().flatten().map(|values| &values.piece))
    }

    pub fn class(&self, class: Class) -> &[Values] {
        self.classes.get(class.name()).map_or(&[], Vec::as_slice)
    }
}

pub fn path_of(piece: &Piece) -> String {
    format!("{PIECES}/{}", piece.hash)
}

pub fn hash(content: &[u8]) -> String {
    blake3::hash(content).to_hex().to_string()
}

fn check_of(content: &[u8]) -> String {
    hash(content)[..CHECK_DIGITS].to_owned()
}

/// Names of the complete backups in a folder, oldest first.
///
/// # Errors
/// When the folder cannot be listed.
pub fn manifests(folder: &dyn Disk) -> Result<Vec<String>, BackupError> {
    let names = folder.list("").map_err(BackupError::Target)?;
    Ok(names.into_iter().filter(|name| name.starts_with(PREFIX) && name.ends_with(".json")).collect())
}

/// # Errors
/// When it is damaged, or from a newer version.
pub fn read(folder: &dyn Disk, name: &str) -> Result<Manifest, BackupError> {
    let damaged = || BackupError::Damaged { name: name.to_owned() };
    let content = folder.read(name).map_err(BackupError::Target)?.ok_or_else(damaged)?;
    if !name.ends_with(&format!("-{}.json", check_of(&content))) {
        return Err(damaged());
    }
    let manifest: Manifest = serde_json::from_slice(&content).map_err(|_| damaged())?;
    if manifest.format == FORMAT { Ok(manifest) } else { Err(damaged()) }
}
