//! The writer of a node's own journal.

use millpond_core::ids::{Incarnation, Origin, Seq};

use redb::WriteTransaction;

use crate::{
    commit::{Append, Commit, CommitError, Committed},
    device::OpenDevice,
    file::{self, File, FileState, OpenError, OpenedFile, State},
    history::Change,
    level::LEVEL,
    log::NodeLog,
    options::Options,
    reader::Reader,
    scrub::{self, Hole},
    transaction,
    usage::Usage,
};

/// The only writer of a file. Dropping it closes the file; readers then get [`ReadError::Closed`](crate::ReadError).
///
/// After a failure of the device the store reopens it and undoes everything uncommitted. Reads in progress end with an
/// error; a [`Reader`] works again with its next call.
#[derive(Debug)]
pub struct Store {
    file: File,
}

/// The state of the file when it was opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Opened {
    pub origin: Origin,
    pub incarnation: Incarnation,
    pub next_seq: Seq,
    /// The file was new. Its identity is durable now.
    pub created: bool,
    /// The file had not been closed cleanly, so all of it was read.
    pub repaired: bool,
    /// Its last commits may have been only in the log.
    pub was_open: bool,
    /// Number of times that a process has opened the file, including this one.
    pub boots: u32,
    /// So many commits were only in the log, which is damaged or does not belong to this state of the file.
    pub lost_commits: u64,
}

impl Store {
    /// Opens the file, or creates a store of the origin `fresh` in an empty one. The identity and the number of
    /// openings are durable on return.
    ///
    /// A replica of another node's journal can be opened for reading, but refuses every commit.
    pub fn open(open: OpenDevice, options: Options, fresh: Origin) -> Result<(Store, Opened), OpenError> {
        Store::open_file(open, None, options, fresh)
    }

    /// The same with a log on another device, which makes small commits cheap. After a crash, both devices together
    /// contain the journal: [`with_log`](crate::with_log) reads them.
    pub fn open_with_log(
        open: OpenDevice,
        log: OpenDevice,
        options: Options,
        fresh: Origin,
    ) -> Result<(Store, Opened), OpenError> {
        Store::open_file(open, Some(log), options, fresh)
    }

    fn open_file(
        open: OpenDevice,
        log: Option<OpenDevice>,
        options: Options,
        fresh: Origin,
    ) -> Result<(Store, Opened), OpenError> {
        let fresh = FileState::fresh(fresh, options.fresh_incarnation, None);
        let log = || log.as_ref().map_or(Ok(None), file::open_log);
        let (file, OpenedFile { created, repaired, was_open }) = File::open(open, log, options, fresh, |_| Ok(()))?;
        let (origin, incarnation) = (file.identity.origin, file.identity.incarnation);
        let (next_seq, boots) = (file.state.usage.next_seq, file.identity.boots);
        let lost_commits = file.lost_commits();
        Ok((Store { file }, Opened { origin, incarnation, next_seq, created, repaired, was_open, boots, lost_commits }))
    }

    /// A reader of this store; clones are cheap.
    pub fn reader(&self) -> Reader {
        self.file.reader()
    }

    /// Its log, which the node's replicas share.
    pub fn log(&self) -> NodeLog {
        self.file.log()
    }

    /// The state after the last commit.
    pub fn usage(&self) -> Usage {
        self.file.usage()
    }

    /// Writes all of `commit` durably, or nothing. [`CommitError`] describes the state after each failure.
    pub fn commit(&mut self, commit: &Commit) -> Result<Committed, CommitError> {
        transaction::check(commit).map_err(|detail| CommitError::Refused { detail })?;
        if self.file.state.held.is_some() {
            let detail = "this is a replica of another node's journal".into();
            return Err(CommitError::Refused { detail });
        }
        let limits = self.file.options.dead_letters;
        let write = |txn: &WriteTransaction, state: &mut State, author| {
            transaction::write(txn, &mut state.usage, author, commit, limits)
        };
        // An earlier program looks at the version before it reads the log.
        let has_level = commit.puts.iter().any(|put| LEVEL.kind.key_in(put.table, &put.key).is_some());
        if !has_level && let Some(committed) = self.file.commit_logged(commit, commit.now_ms, write) {
            self.file.note_rows(&commit.puts);
            return Ok(committed);
        }
        let (mut committed, shed) = self.file.commit(
            commit.shed.as_ref(),
            |txn, state, author| match &commit.shed {
                Some(shed) => transaction::shed(txn, &mut state.usage, author, commit, shed),
                None => Ok(Vec::new()),
            },
            write,
            commit.now_ms,
        )?;
        self.file.note_rows(&commit.puts);
        committed.dropped.splice(0..0, shed);
        Ok(committed)
    }

    /// Commits what a [`Sealer`](crate::history::Sealer) has prepared. `false` when it is outdated, and nothing changed.
    pub fn seal(&mut self, change: &Change) -> Result<bool, CommitError> {
        change.commit(&mut self.file)
    }

    /// Fills a hole that [`Reader::check`] has found, with the records of a good copy if it needs them.
    ///
    /// # Errors
    /// [`CommitError::Refused`] when these are other records than the damaged ones.
    pub fn fill(&mut self, hole: Hole, records: &[(Seq, Append)]) -> Result<(), CommitError> {
        scrub::fill(&mut self.file, hole, records)
    }
}
