//! Backups of the running node.
//!
//! Fields are in alphabetical order, which is the order in the responses.

use std::collections::BTreeMap;

use millpond_macros::boxed_async;
use millpond_query::ApiError;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The backup that is being written, and the last complete one. Times are in epoch milliseconds.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct BackupState {
    /// Bytes copied so far.
    pub done_bytes: u64,
    /// Why the last attempt failed.
    pub error: Option<String>,
    /// The last complete backup.
    pub last: Option<LastBackup>,
    pub running: bool,
    /// Bytes to copy, without the state; 0 until it is known.
    pub total_bytes: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LastBackup {
    pub at: i64,
    /// Size of the backup.
    pub bytes: u64,
    pub events: u64,
    /// Name of its file in the folder.
    pub name: String,
    /// Bytes that earlier backups in the folder did not have.
    pub new_bytes: u64,
    /// The folder.
    pub target: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewBackup {
    /// An existing directory on the node's machine, as an absolute path.
    pub target: String,
    /// Number of backups to keep there, from 1. Default: all.
    #[serde(default)]
    pub keep: Option<u32>,
    /// Texts to add, such as the configuration, by file name.
    #[serde(default)]
    pub files: BTreeMap<String, String>,
}

#[boxed_async]
pub trait BackupApi: Send + Sync {
    fn state(&self) -> BackupState;
    /// Starts a backup, unless one is running.
    async fn begin(&self, wanted: NewBackup) -> Result<BackupState, ApiError>;
}
