//! Replaces a journal that is too damaged to be repaired in place, while the node is not running. It is for nodes whose
//! peers have replicas.
//!
//! ```text
//! identity/rescue                                 the request; removed when the succession has begun
//! millpond.redb         ──► millpond.redb.damaged
//! millpond.redb.rescued ──► millpond.redb         all that was readable, with gaps
//! ```
//!
//! A [`Succession`] then turns that into a replica, and the node fetches the gaps from its peers. After a crash, the next
//! start sees from these files which steps are done, and continues.

use std::{io, sync::Arc};

use millpond_actors::{STORE_FILE, journal::spare, stopped_journal};
use millpond_env::Disk;
use millpond_store::{Options, RepairError, Rescued, rescue, verify};

use crate::{
    mesh,
    succession::{Succession, Unfinished, device},
};

const FILE: &str = "identity/rescue";
/// The content of a request that applies only if a check finds damage.
const IF_DAMAGED: &[u8] = b"if damaged";

/// Requests that the next start replaces the journal, which has `bytes` bytes. Blocks.
///
/// # Errors
/// When the disk has no space for a second journal, or the request cannot be written.
pub fn begin(disk: &dyn Disk, bytes: u64) -> io::Result<()> {
    if disk.space()?.free < bytes.saturating_add(bytes / 4) {
        return Err(io::Error::new(io::ErrorKind::StorageFull, "the disk has no space for a copy of the journal"));
    }
    disk.write(FILE, b"damaged")
}

/// Requests that the next start checks the journal, because the node could not start. Blocks.
///
/// # Errors
/// When the request cannot be written.
pub fn suspect(disk: &dyn Disk) -> io::Result<()> {
    disk.write(FILE, IF_DAMAGED)
}

/// Whether there is a request. Blocks.
///
/// # Errors
/// When it cannot be read.
pub fn is_pending(disk: &dyn Disk) -> io::Result<bool> {
    Ok(disk.read(FILE)?.is_some())
}

/// Carries out the request, and returns whether there was one. Nothing else may use the data directory. Blocks.
///
/// # Errors
/// See [`Unfinished`].
pub fn finish(disk: &Arc<dyn Disk>) -> Result<bool, Unfinished> {
    let Some(request) = disk.read(FILE)? else { return Ok(false) };
    let exists = |name: &str| Ok::<_, io::Error>(disk.list("")?.iter().any(|found| found == name));
    let remove = |name: &str| if exists(name)? { disk.remove(name) } else { Ok(()) };
    let (draft, aside) = (format!("{STORE_FILE}.rescued"), format!("{STORE_FILE}.damaged"));
    let set_aside = || {
        if exists(STORE_FILE)? {
            disk.rename(STORE_FILE, &aside)?;
        }
        mesh::replicas::remove_log(disk)
    };
    if Succession::pending(disk.as_ref())?.is_none() {
        remove(&draft)?;
        if !exists(STORE_FILE)? {
            set_aside()?;
        } else if request != IF_DAMAGED || !verify(&stopped_journal(disk))?.is_sound() {
            tracing::error!(renamed = aside, "the journal is damaged (MP0402); saving what is readable");
            let spare = spare::read(disk.as_ref())?;
            match rescue(&stopped_journal(disk), spare, &device(disk, &draft), Options::default()) {
                Ok(Rescued { origin, incarnation, head, missing }) => {
                    Succession { origin, incarnation, common: head, newest: incarnation, missing, successor: None }
                        .begin(disk.as_ref())?;
                }
                // The node continues as with a new disk.
                Err(RepairError::NothingFound) => remove(&draft).and_then(|()| set_aside())?,
                Err(error) => {
                    remove(&draft)?;
                    disk.remove(FILE)?;
                    return Err(error.into());
                }
            }
        }
    }
    if exists(&draft)? {
        set_aside()?;
        disk.rename(&draft, STORE_FILE)?;
    }
    disk.remove(FILE)?;
    Ok(true)
}
