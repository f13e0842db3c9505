//! Carries out the [steps](millpond_mesh::timelines::steps) that move records between the replicas of a journal and of its
//! branches.

use std::{collections::BTreeMap, io};

use millpond_core::epoch::Timeline;
use millpond_mesh::{
    replication::JournalId,
    timelines::{Step, displaced, steps},
};
use millpond_store::{CommitError, OpenError, SuccessionError};

use crate::mesh::replicas::Open;

/// No record is lost, and the same call can be repeated.
#[derive(Debug, thiserror::Error)]
pub enum RearrangeError {
    #[error("{0}")]
    Open(#[from] OpenError),
    #[error("{0}")]
    Copy(#[from] SuccessionError),
    #[error("{0}")]
    Write(#[from] CommitError),
    #[error("{0}")]
    Disk(#[from] io::Error),
    #[error("two branches have the incarnation {0}: stop the node, and move that replica out of its data directory")]
    Name(u32),
}

/// The replicas in a folder. Those of the family must be closed, so that no one reads them meanwhile.
pub struct Folder<'a> {
    /// The files that may be of the family.
    pub present: Vec<JournalId>,
    /// The journal that is no replica, and stays as it is.
    pub own: Option<JournalId>,
    pub open: &'a dyn Fn(JournalId) -> Result<Open, OpenError>,
    pub remove: &'a dyn Fn(JournalId) -> io::Result<()>,
}

/// Whether a file may be that of a trunk, or of one of its branches.
pub fn may_be_of(trunk: JournalId, file: JournalId) -> bool {
    let is_its_branch = file.incarnation.is_branch() && file.incarnation.founding() == trunk.incarnation.founding();
    file == trunk || file.origin == trunk.origin && is_its_branch
}

/// Returns the files of the family, newly opened. Blocks.
pub fn rearrange(folder: &Folder<'_>, family: &[Timeline]) -> Result<Vec<(JournalId, Open)>, RearrangeError> {
    let wanted = Vec::from_iter(family.iter().map(JournalId::of).filter(|journal_id| Some(*journal_id) != folder.own));
    let mut files = BTreeMap::new();
    for journal_id in folder.present.iter().filter(|other| !wanted.contains(other)).chain(&wanted) {
        files.insert(*journal_id, (folder.open)(*journal_id)?);
    }
    let mut before = Vec::from_iter(files.iter().filter_map(|(journal_id, open)| open.timeline(*journal_id)));
    before.retain(|file| family.iter().any(|timeline| timeline.is_akin(file)));
    if let Some(file) = displaced(&before, family) {
        return Err(RearrangeError::Name(file.incarnation.0));
    }
    for step in steps(&before, family) {
        match step {
            Step::Copy { from, to } => {
                let Some(target) = files.get(&to.journal_id) else { continue };
                target.replica.lock().take_from(&files[&from].replica.lock(), to.first, to.last)?;
            }
            Step::Turn { timeline, last } => {
                let Some(file) = files.get(&JournalId::of(&timeline)) else { continue };
                file.replica.lock().turn_to(&timeline, last)?;
            }
            Step::Remove(journal_id) => {
                files.remove(&journal_id);
                (folder.remove)(journal_id)?;
            }
        }
    }
    drop(files);
    wanted.into_iter().map(|journal_id| Ok((journal_id, (folder.open)(journal_id)?))).collect()
}
