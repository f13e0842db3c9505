//! The writer of a replica of another node's journal.
//!
//! A replica is a separate file for each (origin, incarnation), with the tables and values of a journal. Its records
//! arrive in runs, in any order and possibly repeatedly. Covered records are skipped, so that none is stored twice. A
//! value never extends beyond the end of a run, so that the values of a class never interleave.

use std::sync::Arc;

use millpond_core::{
    epoch::Timeline,
    ids::{Incarnation, Origin, Seq},
    record::{DropRange, Track},
};
use redb::WriteTransaction;

use crate::{
    commit::{Append, CommitError, Put, Retention, Shed},
    device::OpenDevice,
    file::{self, File, FileState, OpenError, OpenedFile, State},
    held::Held,
    history::{Change, Copying},
    log::{NodeLog, SharedLog},
    options::Options,
    reader::Reader,
    salvage,
    scrub::{self, Hole},
    store::Opened,
    timeline::TIMELINE,
    usage::Usage,
};

pub(crate) mod write;

/// The only writer of a replica. When the device fails, it behaves like a [`Store`](crate::Store).
#[derive(Debug)]
pub struct ReplicaStore {
    file: File,
}

/// Written completely or not at all, like a [`Commit`](crate::Commit).
#[derive(Clone, Debug, Default)]
pub struct ReplicaCommit {
    /// In any order. Repeated or already covered records are not stored again.
    pub runs: Vec<ReplicaRun>,
    /// State of the origin. Applied in this order, so that the last one of a key counts.
    pub puts: Vec<Put>,
    /// Deletes records by age and quota, oldest first.
    pub retain: Option<Retention>,
    /// By class, records from here on are not deleted by [`retain`](Self::retain).
    pub keep_from: Option<[Seq; 4]>,
    /// Deletes events and their aggregates beyond this size, whatever `keep_from` is.
    pub raw_bytes_max: Option<u64>,
    /// The deleted records of events after this one are wanted again, and are no longer covered.
    pub reclaim: Option<Seq>,
    /// Deletes records first because the disk is full.
    pub shed: Option<Shed>,
    /// This node's wall clock in milliseconds since 1970.
    pub now_ms: i64,
}

/// All records of a track from `first` to `last`, both inclusive, that their origin still has.
#[derive(Clone, Debug)]
pub struct ReplicaRun {
    pub track: Track,
    pub first: Seq,
    pub last: Seq,
    /// In the order of their numbers, possibly with gaps. If the devices are unknown, they are read from the blocks.
    pub records: Vec<(Seq, Append)>,
    /// How old the records are already.
    pub age_ms: i64,
}

/// The transaction is on stable storage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaCommitted {
    /// Newly covered ranges: track, first, last.
    pub covered: Vec<(Track, Seq, Seq)>,
    /// Number of stored records.
    pub records: u64,
    /// Bytes of journal values written, with headers.
    pub bytes: u64,
    /// Records deleted by retention or because the disk was full. A replica assigns no numbers, so it writes no drop
    /// ranges.
    pub dropped: Vec<DropRange>,
}

impl ReplicaStore {
    /// Opens the replica of a journal, or creates an empty one in an empty file.
    ///
    /// # Errors
    /// As for a store, and [`OpenError::Foreign`] when the file contains another journal.
    pub fn open(
        open: OpenDevice,
        options: Options,
        origin: Origin,
        incarnation: Incarnation,
    ) -> Result<(ReplicaStore, Opened), OpenError> {
        ReplicaStore::open_with_log(open, &NodeLog::default(), options, origin, incarnation)
    }

    /// The same with the log of the node's journal, which makes small commits cheap. After a crash, both together contain
    /// the replica: [`with_log`](crate::with_log) reads them.
    ///
    /// # Errors
    /// See [`open`](Self::open).
    pub fn open_with_log(
        open: OpenDevice,
        log: &NodeLog,
        options: Options,
        origin: Origin,
        incarnation: Incarnation,
    ) -> Result<(ReplicaStore, Opened), OpenError> {
        ReplicaStore::open_file(open, || Ok(log.0.upgrade()), options, origin, incarnation)
    }

    /// The same with a log of its own.
    ///
    /// # Errors
    /// See [`open`](Self::open).
    pub fn open_with_own_log(
        open: OpenDevice,
        log: &OpenDevice,
        options: Options,
        origin: Origin,
        incarnation: Incarnation,
    ) -> Result<(ReplicaStore, Opened), OpenError> {
        // A log is made after its file, and can have all of its records.
        let has_lost_header = || Ok(salvage::is_unfinished(open()?.as_ref())? && log()?.len()? > 0);
        if has_lost_header().map_err(OpenError::Device)? {
            return Err(OpenError::Corrupt { detail: "the file has a log, but no header".into() });
        }
        ReplicaStore::open_file(open, || file::open_log(log), options, origin, incarnation)
    }

    fn open_file(
        open: OpenDevice,
        log: impl FnOnce() -> Result<Option<Arc<SharedLog>>, OpenError>,
        options: Options,
        origin: Origin,
        incarnation: Incarnation,
    ) -> Result<(ReplicaStore, Opened), OpenError> {
        let fresh = FileState::fresh(origin, incarnation, Some(Held::default()));
        let accept = |found: &FileState| {
            let theirs = found.identity;
            if found.state.held.is_some() && (theirs.origin, theirs.incarnation) == (origin, incarnation) {
                return Ok(());
            }
            let what = if found.state.held.is_some() { "a replica of" } else { "" };
            let detail = format!("{what} the journal of {}, incarnation {}", theirs.origin, theirs.incarnation.0);
            Err(OpenError::Foreign { detail: detail.trim_start().to_owned() })
        };
        let (file, OpenedFile { created, repaired, was_open }) = File::open(open, log, options, fresh, accept)?;
        let (next_seq, boots) = (file.state.usage.next_seq, file.identity.boots);
        let lost_commits = file.lost_commits();
        Ok((
            ReplicaStore { file },
            Opened { origin, incarnation, next_seq, created, repaired, was_open, boots, lost_commits },
        ))
    }

    /// A reader of the replica. Clones are cheap.
    pub fn reader(&self) -> Reader {
        self.file.reader()
    }

    /// The coverage after the last commit.
    ///
    /// # Panics
    /// Never, because only replicas are opened.
    pub fn held(&self) -> &Held {
        self.file.state.held.as_ref().expect("a file without it is not opened as a replica")
    }

    /// The state after the last commit. The next number is the one after everything that is covered.
    pub fn usage(&self) -> Usage {
        self.file.usage()
    }

    /// Writes all of `commit` durably, or nothing. [`CommitError`] describes the state after each failure.
    pub fn commit(&mut self, commit: &ReplicaCommit) -> Result<ReplicaCommitted, CommitError> {
        write::check(commit).map_err(|detail| CommitError::Refused { detail })?;
        let write = |txn: &WriteTransaction, state: &mut State, author| write::write(txn, state, author, commit);
        if let Some(committed) = self.file.commit_logged(commit, commit.now_ms, write) {
            self.file.note_rows(&commit.puts);
            return Ok(committed);
        }
        let (mut committed, shed) = self.file.commit(
            commit.shed.as_ref(),
            |txn, state, _| write::shed(txn, state, commit),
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

    /// Commits a step of copying the aggregates of another file.
    pub fn copy(&mut self, step: &Copying) -> Result<(), CommitError> {
        self.file.commit(None, |_, _, _| Ok(Vec::new()), |txn, state, _| step.write(txn, &mut state.usage), 0)?;
        self.file.reader().caches().forget_exclusions();
        Ok(())
    }

    /// Takes the records up to `floors` for deleted, by class, because the replica from which this one is copied has
    /// deleted them. `puts` have what remains of them.
    pub fn inherit(&mut self, floors: [Seq; 4], puts: &[Put]) -> Result<(), CommitError> {
        let write = |txn: &WriteTransaction, state: &mut State, _| write::inherit(txn, state, floors, puts);
        self.file.commit(None, |_, _, _| Ok(Vec::new()), write, 0).map(drop)
    }

    /// Deletes all after `last`, and continues with another timeline.
    pub fn turn_to(&mut self, timeline: &Timeline, last: Seq) -> Result<(), CommitError> {
        let puts = [TIMELINE.put(b"", timeline)];
        let write = |txn: &WriteTransaction, state: &mut State, author| write::end_at(txn, state, author, last, &puts);
        self.file.commit(None, |_, _, _| Ok(Vec::new()), write, 0)?;
        self.file.note_rows(&puts);
        self.commit(&ReplicaCommit { runs: ReplicaRun::before(timeline), ..ReplicaCommit::default() }).map(drop)
    }

    /// Fills a hole that [`Reader::check`] has found, with the records of a good copy if it needs them.
    ///
    /// # Errors
    /// [`CommitError::Refused`] when these are other records than the damaged ones.
    pub fn fill(&mut self, hole: Hole, records: &[(Seq, Append)]) -> Result<(), CommitError> {
        scrub::fill(&mut self.file, hole, records)
    }
}
