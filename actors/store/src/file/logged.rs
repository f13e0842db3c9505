//! Commits that are in the log before they are durable in the file.

use std::sync::Arc;

use parking_lot::RwLock;
use redb::{Durability, WriteTransaction};

use super::{File, Found, Health, OpenError, Shared, State, load, open_database};
use crate::{
    commit::Commit,
    device::{OpenDevice, Watch, is_full},
    fault::Fault,
    layout::Author,
    log::Log,
    options::Options,
    tables::SCHEMA_VERSION,
    transaction::{self, Identity},
};

impl File {
    /// Makes the commits in a log durable in the file, and changes nothing else.
    pub fn merge_log(open: OpenDevice, log: &OpenDevice, options: Options) -> Result<(), Fault> {
        let watch = Arc::new(Watch::default());
        let (db, _) = open_database(open().map_err(Fault::io)?, watch.clone(), &options)?;
        let Some(Found { schema, identity, state, ballast }) = load(&db, &watch)? else { return Ok(()) };
        if schema != SCHEMA_VERSION {
            return Ok(());
        }
        let log = log().and_then(|device| Log::open(device, &identity, state.logged)).map_err(Fault::io)?;
        let shared = Arc::new(Shared { db: RwLock::new(Some(db)), watch, suspect: Default::default() });
        let (health, log) = (Health::Good, Some(log));
        let mut file = File { shared, open, options, identity, state, reopened: 0, ballast, health, log };
        file.replay()
    }

    /// Writes a small commit through the log. `None` when it must be written to the database directly.
    pub fn commit_logged<T>(
        &mut self,
        commit: &Commit,
        write: impl FnOnce(&WriteTransaction, &mut State, Author) -> Result<T, Fault>,
    ) -> Option<T> {
        let entry = self.log.as_ref().filter(|_| matches!(self.health, Health::Good))?.encode(commit)?;
        // After any failure the database is written directly, which also reports the failure if it persists.
        self.run_once(commit.now_ms, Some((entry, commit)), write).ok()
    }

    /// Applies the commits that are only in the log.
    pub(super) fn apply_log(&mut self, schema: u32) -> Result<(), Fault> {
        let Some(log) = &mut self.log else { return Ok(()) };
        if schema != SCHEMA_VERSION {
            // The file was closed, or an earlier release has written to it since then.
            log.discard();
            return Ok(());
        }
        match self.replay() {
            Err(Fault::Full(_)) if self.ballast => {
                self.drop_ballast()?;
                self.replay()
            }
            result => result,
        }
    }

    /// Applies the entries of the log that the database does not contain, in memory.
    pub(super) fn replay(&mut self) -> Result<(), Fault> {
        let Some(log) = &self.log else { return Ok(()) };
        let limits = self.options.dead_letters;
        for entry in log.entries() {
            if entry.number <= self.state.logged {
                continue;
            }
            let Identity { origin, incarnation, .. } = self.identity;
            let (opening, written_ms) = (entry.opening, entry.commit.now_ms);
            let author = Author { origin, incarnation, opening, written_ms, behind_s: 0, clock: Default::default() };
            let mut state = self.state.clone();
            (state.usage.commits, state.logged) = (state.usage.commits + 1, entry.number);
            let mut txn = self.shared.begin_write()?;
            txn.set_durability(Durability::None)?;
            transaction::write(&txn, &mut state.usage, author, &entry.commit, limits)?;
            state.save(&txn)?;
            txn.commit()?;
            self.state = state;
        }
        Ok(())
    }
}

/// `None` when the disk has no space for a new log.
pub(super) fn open_log(open: &OpenDevice, identity: &Identity, applied: u64) -> Result<Option<Log>, OpenError> {
    match open().and_then(|device| Log::open(device, identity, applied)) {
        Ok(log) => Ok(Some(log)),
        Err(error) if is_full(&error) => Ok(None),
        Err(error) => Err(OpenError::Device(error)),
    }
}
