//! Finds and renames the commit log of a store below format level 5.

use std::io;

use millpond_env::{Disk, Env};

use crate::LOG_FILE;

/// Cleanup jobs take a file with this name for text.
pub const EARLIER_LOG_FILE: &str = "millpond.log";

/// The name that the log has now. Blocks.
///
/// # Errors
/// When the directory cannot be listed.
pub fn log_file(disk: &dyn Disk) -> io::Result<&'static str> {
    Ok(if disk.list("")?.iter().any(|name| name == LOG_FILE) { LOG_FILE } else { EARLIER_LOG_FILE })
}

/// Call it when the store is open, and so keeps out the programs that would look for the earlier name.
pub async fn rename_log(env: &Env) {
    let disk = env.disk.clone();
    let rename = move || match log_file(disk.as_ref())? {
        LOG_FILE => Ok(()),
        earlier => disk.rename(earlier, LOG_FILE),
    };
    if let Some(Err(error)) = env.unblock(rename).await {
        tracing::warn!(%error, "the commit log could not be renamed; retrying at the next start");
    }
}
