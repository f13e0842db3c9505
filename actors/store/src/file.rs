//! The open file of a store or a replica: durable transactions, and the handling of device failures.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use millpond_core::{
    disk::BlockDevice,
    epoch::Timeline,
    ids::{Incarnation, Origin, Seq},
    level::Level,
    planted::{self, Bug},
    record::{Class, DropRange, RecordKind},
};
use parking_lot::{Mutex, RwLock};
use redb::{Durability, ReadableDatabase, ReadableTable, TableError, WriteTransaction};

use crate::{
    ReadError,
    commit::{Commit, CommitError, Shed},
    database::Database,
    device::{Backend, OpenDevice, Watch, is_full},
    entries,
    fault::Fault,
    held::Held,
    history::{NewSegment, catalog::Caches, present::Present},
    holes,
    layout::Author,
    level,
    log::{Encoded, Log, Loggable, NodeLog, Owner, SharedLog},
    options::Options,
    overlay::Overlay,
    reader::Reader,
    replica::{self, ReplicaCommit},
    salvage,
    state::Unreadable,
    tables::{SCHEMA_VERSION, STORE, WITH_OWN_LOG, names},
    timeline::TIMELINE,
    transaction::{self, Identity},
    usage::Usage,
    verify::guarded,
};

/// When the file has holes, a multiple of the requested amount is deleted at once.
const ROUNDS_WITH_HOLES: usize = 16;

/// A file that only this process writes. Dropping this closes the file.
pub(crate) struct File {
    shared: Arc<Shared>,
    open: OpenDevice,
    pub options: Options,
    pub identity: Identity,
    pub state: State,
    /// Number of times that this process reopened the file after a failure.
    reopened: u32,
    ballast: bool,
    health: Health,
    log: Option<Log>,
}

/// State that every transaction updates. It is reloaded when a transaction fails.
#[derive(Clone, Debug)]
pub(crate) struct State {
    pub usage: Usage,
    /// Set for a replica of another node's journal; `None` for the node's own journal.
    pub held: Option<Held>,
    /// Number of the last entry of the log that the file contains.
    pub logged: u64,
}

#[derive(Debug)]
enum Health {
    Good,
    /// The disk has no space for what opening writes. Readers see the last commit.
    ReadOnly(String),
    /// The database is closed.
    Closed(String),
    Corrupt(String),
}

/// State shared by the writer and readers.
#[derive(Debug)]
pub(crate) struct Shared {
    pub db: RwLock<Option<Database>>,
    /// The writer holds this until a reopened database has the commits of the log again. Readers wait for it.
    pub reopening: RwLock<()>,
    pub watch: Arc<Watch>,
    pub suspect: Mutex<Option<(Class, u64)>>,
    pub caches: Mutex<Caches>,
    pub present: Mutex<Present>,
    /// The values since the last durable commit will soon be written to the file.
    pub is_log_aging: AtomicBool,
    pub unreadable: Mutex<Unreadable>,
    pub timeline: Mutex<Option<Timeline>>,
    pub undecodable: Mutex<BTreeMap<RecordKind, BTreeSet<Seq>>>,
}

/// The store is not open. The file is unchanged unless a variant states otherwise.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("cannot open the store's file")]
    Device(#[source] io::Error),
    /// There is no space for the few pages that opening writes, even after the store has released its ballast.
    #[error("the disk is full: the store needs about 100 kB to open")]
    Full(#[source] io::Error),
    #[error("the store's file is damaged ({detail}); `millpond journal repair` saves the readable records")]
    Corrupt { detail: String },
    /// The file belongs to another journal than the requested one.
    #[error("the file contains another journal: {detail}")]
    Foreign { detail: String },
    #[error("the store was written by a newer Millpond (schema {found}, this version supports {known})")]
    TooNew { found: u32, known: u32 },
}

/// The state of a file when it was opened.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OpenedFile {
    pub created: bool,
    pub repaired: bool,
    pub was_open: bool,
}

impl File {
    /// Opens the file, or creates it with the data in `fresh`. Identity and the number of openings are durable on
    /// return. `accept` refuses files with another identity.
    ///
    /// If `log` returns one, small commits go there first. Without it, commits that are only in a log are ignored from
    /// now on.
    pub fn open(
        open: OpenDevice,
        log: impl FnOnce() -> Result<Option<Arc<SharedLog>>, OpenError>,
        options: Options,
        fresh: FileState,
        accept: impl FnOnce(&FileState) -> Result<(), OpenError>,
    ) -> Result<(File, OpenedFile), OpenError> {
        let device = open().map_err(OpenError::Device)?;
        salvage::clear_unfinished(device.as_ref()).map_err(OpenError::Device)?;
        let watch = Arc::new(Watch::default());
        let (db, repaired) = guarded(|| open_database(device, watch.clone(), &options)).map_err(open_error)?;
        let found = guarded(|| load(&db, &watch)).map_err(open_error)?;
        if let Some(found) = &found {
            if found.schema > SCHEMA_VERSION {
                return Err(OpenError::TooNew { found: found.schema, known: SCHEMA_VERSION });
            }
            accept(found)?;
        }
        let created = found.is_none();
        let FileState { has_log, mut identity, state, ballast, .. } = found.unwrap_or(fresh);
        let shared = Shared::new(db, watch);
        identity.boots += 1;
        let log = log()?.map(|log| Log::open(log, owner(&identity, &state), state.logged));
        let mut file = File { shared, open, options, identity, state, reopened: 0, ballast, health: Health::Good, log };
        file.apply_log(has_log && !created).map_err(open_error)?;
        if !created {
            guarded(|| Ok(file.reader().load_timeline())).map_err(open_error)?.map_err(|error| match error {
                ReadError::Corrupt { detail } => OpenError::Corrupt { detail },
                other => OpenError::Device(io::Error::other(other)),
            })?;
        }
        file.announce(created)?;
        Ok((file, OpenedFile { created, repaired, was_open: has_log && !created }))
    }

    pub fn reader(&self) -> Reader {
        Reader::new(self.shared.clone())
    }

    /// Call it for the rows of each commit.
    pub fn note_rows(&self, puts: &[crate::Put]) {
        if !puts.is_empty() {
            self.reader().note_timeline(puts);
        }
    }

    pub fn log(&self) -> NodeLog {
        NodeLog(self.log.as_ref().map(|log| Arc::downgrade(log.shared())).unwrap_or_default())
    }

    pub fn lost_commits(&self) -> u64 {
        self.log.as_ref().map_or(0, Log::lost)
    }

    /// The state after the last commit.
    pub fn usage(&self) -> Usage {
        Usage { file_bytes: self.shared.watch.len(), ..self.state.usage }
    }

    /// Runs `write` in a durable transaction. When there is no space, deletes records according to `shed`.
    ///
    /// `make_room` deletes values in a transaction of its own. `write` may be called again when it failed because of
    /// missing space. Returns what was deleted.
    pub fn commit<T>(
        &mut self,
        shed: Option<&Shed>,
        make_room: impl Fn(&WriteTransaction, &mut State, Author) -> Result<Vec<DropRange>, Fault>,
        write: impl Fn(&WriteTransaction, &mut State, Author) -> Result<T, Fault>,
        now_ms: i64,
    ) -> Result<(T, Vec<DropRange>), CommitError> {
        self.recover()?;
        let Some(shed) = shed else {
            let written = self.run(now_ms, &write).map_err(|fault| self.commit_error(fault, Vec::new()))?;
            return Ok((written, Vec::new()));
        };
        self.shared.watch.keep_len(true);
        // Earlier deletions have left free space in the file. Nothing more is deleted as long as it is enough.
        if shed.only_when_full {
            match self.run(now_ms, &write) {
                Err(Fault::Full(_)) => {}
                result => {
                    self.shared.watch.keep_len(false);
                    let written = result.map_err(|fault| self.commit_error(fault, Vec::new()))?;
                    return Ok((written, Vec::new()));
                }
            }
        }
        let shed = self.make_room(make_room, now_ms);
        let result = match &shed {
            Ok(_) => self.run(now_ms, &write),
            Err(_) => Err(Fault::Closed),
        };
        self.shared.watch.keep_len(false);
        let shed = shed?;
        let result = match result {
            Err(Fault::Full(_)) => self.run(now_ms, &write),
            other => other,
        };
        match result {
            Ok(written) => Ok((written, shed)),
            Err(fault) => Err(self.commit_error(fault, shed)),
        }
    }

    /// Deletes values because the disk is full, in a transaction of its own. When there is no space for that either,
    /// removes the ballast.
    ///
    /// Closing the database before and after it frees the pages of deleted values, and truncates the free end of the
    /// file.
    fn make_room(
        &mut self,
        shed: impl Fn(&WriteTransaction, &mut State, Author) -> Result<Vec<DropRange>, Fault>,
        now_ms: i64,
    ) -> Result<Vec<DropRange>, CommitError> {
        self.reopen();
        self.recover()?;
        let before = self.state.usage.journal_bytes();
        // With holes, each round reads the whole file, so more is deleted at once.
        let rounds = if self.shared.watch.has_holes() { ROUNDS_WITH_HOLES } else { 1 };
        let shed = |txn: &WriteTransaction, state: &mut State, author: Author| {
            let mut dropped = Vec::new();
            for _ in 0..rounds {
                dropped.extend(shed(txn, state, author)?);
            }
            Ok(dropped)
        };
        let mut result = self.run(now_ms, shed);
        if let Err(Fault::Full(_)) = result {
            // The disk may have space even though the file has none.
            self.shared.watch.keep_len(false);
            self.release_free_pages();
            result = self.run(now_ms, shed);
            self.shared.watch.keep_len(true);
        }
        if let Err(Fault::Full(_)) = result
            && self.ballast
        {
            self.reopen();
            if self.drop_ballast().is_ok() {
                result = self.run(now_ms, shed);
            }
        }
        self.reopen();
        self.recover()?;
        self.reopen();
        self.recover()?;
        self.release_free_pages();
        self.recover()?;
        let dropped = result.map_err(|fault| self.commit_error(fault, Vec::new()))?;
        let freed = before.saturating_sub(self.state.usage.journal_bytes());
        if !self.ballast && freed >= 2 * self.options.ballast_bytes as u64 {
            let options = self.options;
            // If this fails, the next deletion tries again.
            self.ballast = self.run(now_ms, |txn, _, _| transaction::set_ballast(txn, &options, true)).is_ok();
            self.recover()?;
        }
        Ok(dropped)
    }

    /// In a file with holes: returns the space of free pages to the file system, which can use it for any other pages.
    fn release_free_pages(&mut self) {
        if !self.shared.watch.has_holes() || !matches!(self.health, Health::Good) {
            return;
        }
        self.shared.db.write().take();
        // If this fails, the file is unchanged.
        let _ = (self.open)()
            .map_err(Fault::io)
            .and_then(|device| holes::release_free_pages(device, &self.shared.watch, &self.options));
        self.reopen();
    }

    fn drop_ballast(&mut self) -> Result<(), Fault> {
        let options = self.options;
        self.run(0, |txn, _, _| transaction::set_ballast(txn, &options, false))?;
        self.ballast = false;
        Ok(())
    }

    /// The timeline with the epoch of this opening, if it has one.
    fn next_timeline(&self) -> Option<Timeline> {
        let epoch = self.options.epoch?;
        let before = self.reader().timeline().unwrap_or_default();
        if planted::is(Bug::NumbersAgainAfterRestore) && !before.is_blank() {
            return None;
        }
        Some(Timeline {
            epochs: before.epochs.begin(epoch, Seq(self.state.usage.next_seq.0 - 1)),
            term: before.term.saturating_add(1),
            witnesses: before.witnesses,
            ..Timeline::new(self.identity.origin, self.identity.incarnation)
        })
    }

    /// Writes the identity, the number of openings and the epoch before anything else.
    fn announce(&mut self, created: bool) -> Result<(), OpenError> {
        let (identity, options) = (self.identity, self.options);
        let has_log = self.log.is_some();
        let puts = Vec::from_iter(self.next_timeline().map(|timeline| TIMELINE.put(b"", &timeline)));
        let body = |txn: &WriteTransaction, state: &mut State, _: Author| {
            if created {
                transaction::found(txn, identity, state)?;
                transaction::set_ballast(txn, &options, true)?;
            } else {
                transaction::state_tables(txn)?;
            }
            txn.open_table(STORE)?.insert(names::IDENTITY, identity.encode().as_slice())?;
            entries::apply(txn, &puts)?;
            set_has_log(txn, has_log)
        };
        let mut result = self.run(0, body);
        if let Err(Fault::Full(_)) = result
            && self.ballast
            && self.drop_ballast().is_ok()
        {
            result = self.run(0, body);
        }
        self.ballast |= created;
        self.reader().note_timeline(&puts);
        result.map_err(open_error)
    }

    /// Runs one durable transaction. After a failure the database is reopened in its previous state; otherwise `health`
    /// is set.
    ///
    /// If the file could not be doubled, reopening has extended it by the space that the disk has, and `body` runs once
    /// more.
    fn run<T>(
        &mut self,
        now_ms: i64,
        body: impl Fn(&WriteTransaction, &mut State, Author) -> Result<T, Fault>,
    ) -> Result<T, Fault> {
        loop {
            let len = self.shared.watch.len();
            match self.run_once(now_ms, None, &body) {
                Err(Fault::Full(_)) if self.shared.watch.len() > len => {}
                result => return result,
            }
        }
    }

    /// `logged` is the encoded commit, if it is written to the log instead of the database.
    fn run_once<T>(
        &mut self,
        now_ms: i64,
        logged: Option<Encoded>,
        body: impl FnOnce(&WriteTransaction, &mut State, Author) -> Result<T, Fault>,
    ) -> Result<T, Fault> {
        match &self.health {
            Health::Closed(detail) => return Err(Fault::Io(io::Error::other(detail.clone()))),
            Health::ReadOnly(detail) => return Err(Fault::Full(full(detail))),
            Health::Good | Health::Corrupt(_) => {}
        }
        let author = self.author(now_ms);
        let mut state = self.state.clone();
        state.usage.commits += 1;
        self.shared.watch.take_full();
        let mut done = None;
        let result = self.transact(&mut state, logged, author, body, &mut done);
        let Err(fault) = result else {
            self.state = state;
            return done.ok_or_else(|| Fault::corrupt("a transaction ended without a result"));
        };
        if let Fault::Corrupt(detail) = &fault {
            self.health = Health::Corrupt(detail.clone());
            return Err(fault);
        }
        let was_full = self.shared.watch.take_full();
        self.reopen();
        match done {
            // The failure happened after the transaction was durable.
            Some(value) if self.state.usage.commits == state.usage.commits => Ok(value),
            _ => Err(match fault {
                Fault::Io(_) | Fault::Interrupted if was_full => Fault::Full(full(&fault.detail())),
                other => other,
            }),
        }
    }

    fn transact<T>(
        &mut self,
        state: &mut State,
        logged: Option<Encoded>,
        author: Author,
        body: impl FnOnce(&WriteTransaction, &mut State, Author) -> Result<T, Fault>,
        done: &mut Option<T>,
    ) -> Result<(), Fault> {
        let mut txn = self.shared.begin_write()?;
        if logged.is_some() {
            txn.set_durability(Durability::None)?;
        } else {
            txn.set_durability(Durability::Immediate)?;
            txn.set_quick_repair(self.shared.watch.len() > self.options.quick_repair_above);
        }
        let value = body(&txn, state, author)?;
        if let Some(log) = &self.log {
            state.logged = if logged.is_some() { log.last() + 1 } else { log.number_after(state.logged) };
        }
        state.save(&txn)?;
        match (&mut self.log, logged) {
            (Some(log), Some(commit)) => {
                log.write(commit, author.opening).map_err(Fault::io)?;
                txn.commit().inspect_err(|_| log.undo())?;
                *done = Some(value);
            }
            (log, _) => {
                *done = Some(value);
                txn.commit()?;
                if let Some(log) = log {
                    log.shared().count(self.shared.watch.take_written());
                    log.release(state.logged);
                }
            }
        }
        self.shared.is_log_aging.store(self.log.as_ref().is_some_and(Log::is_aging), Ordering::Relaxed);
        Ok(())
    }

    /// Closes the database and opens it again at the last good commit.
    fn reopen(&mut self) {
        let shared = self.shared.clone();
        let _readers_wait = shared.reopening.write();
        self.reopened += 1;
        shared.db.write().take();
        shared.watch.take_full();
        self.health = match self.open_again(shared.watch.clone(), Ok) {
            Ok(()) => Health::Good,
            Err(Fault::Corrupt(detail)) => Health::Corrupt(detail),
            Err(fault) if shared.watch.take_full() => Health::ReadOnly(fault.detail()),
            Err(fault) => Health::Closed(fault.detail()),
        };
        if matches!(self.health, Health::ReadOnly(_)) {
            let in_memory = |device| Ok(Box::new(Overlay::new(Arc::from(device))?) as Box<dyn BlockDevice>);
            if let Err(fault) = self.open_again(Arc::new(shared.watch.detached()), in_memory) {
                self.health = Health::Closed(fault.detail());
            }
        }
    }

    /// Opens the closed database and applies the log. After a failure it stays closed, because it may lack commits.
    fn open_again(
        &mut self,
        watch: Arc<Watch>,
        wrap: fn(Box<dyn BlockDevice>) -> io::Result<Box<dyn BlockDevice>>,
    ) -> Result<(), Fault> {
        let device = (self.open)().and_then(wrap).map_err(Fault::io)?;
        let (db, _) = open_database(device, watch, &self.options)?;
        // A file that was never initialized has nothing to load.
        if let Some(found) = load(&db, &self.shared.watch)? {
            (self.state, self.ballast) = (found.state, found.ballast);
        }
        *self.shared.db.write() = Some(db);
        self.replay().inspect_err(|_| *self.shared.db.write() = None)
    }

    /// Makes the store usable after an earlier failure, if possible.
    fn recover(&mut self) -> Result<(), CommitError> {
        if matches!(self.health, Health::Closed(_) | Health::ReadOnly(_)) {
            self.reopen();
        }
        match &self.health {
            Health::Good => Ok(()),
            Health::ReadOnly(detail) => Err(CommitError::Full { shed: Vec::new(), source: full(detail) }),
            Health::Closed(detail) => Err(CommitError::Unusable { detail: detail.clone() }),
            Health::Corrupt(detail) => Err(CommitError::Corrupt { detail: detail.clone() }),
        }
    }

    fn commit_error(&self, fault: Fault, shed: Vec<DropRange>) -> CommitError {
        match (&self.health, fault) {
            (Health::Corrupt(detail), _) => CommitError::Corrupt { detail: detail.clone() },
            (Health::Closed(detail), _) => CommitError::Unusable { detail: detail.clone() },
            (Health::ReadOnly(detail), _) => CommitError::Full { shed, source: full(detail) },
            (Health::Good, Fault::Full(source)) => CommitError::Full { shed, source },
            (Health::Good, Fault::Io(source)) => CommitError::Io { shed, source },
            (Health::Good, other) => CommitError::Io { shed, source: io::Error::other(other.detail()) },
        }
    }

    fn author(&self, written_ms: i64) -> Author {
        let Identity { origin, incarnation, boots } = self.identity;
        // Ten bits count the reopenings. After more than a thousand in one run, the last ones have the same number.
        let opening = (boots << 10) | self.reopened.min(1023);
        Author { origin, incarnation, opening, written_ms, behind_s: 0, clock: Default::default() }
    }

    /// Makes the commits in a log durable in the file, and changes nothing else.
    pub fn merge_log(open: OpenDevice, log: &OpenDevice, options: Options) -> Result<(), Fault> {
        let watch = Arc::new(Watch::default());
        let (db, _) = open_database(open().map_err(Fault::io)?, watch.clone(), &options)?;
        let Some(FileState { has_log, identity, state, ballast, .. }) = load(&db, &watch)? else { return Ok(()) };
        if !has_log {
            return Ok(());
        }
        let log =
            Log::open(log().and_then(SharedLog::open).map_err(Fault::io)?, owner(&identity, &state), state.logged);
        let shared = Shared::new(db, watch);
        let (health, log) = (Health::Good, Some(log));
        let mut file = File { shared, open, options, identity, state, reopened: 0, ballast, health, log };
        file.replay()?;
        file.close_log()
    }

    /// Makes the file durable, and notes that it needs its log no more.
    fn close_log(&mut self) -> Result<(), Fault> {
        self.run_once(0, None, |txn, _, _| set_has_log(txn, false))?;
        self.log = None;
        Ok(())
    }

    /// Writes a small commit through the log. `None` when it must be written to the database directly.
    pub fn commit_logged<T>(
        &mut self,
        commit: &impl Loggable,
        now_ms: i64,
        write: impl FnOnce(&WriteTransaction, &mut State, Author) -> Result<T, Fault>,
    ) -> Option<T> {
        let entry = self.log.as_mut().filter(|_| matches!(self.health, Health::Good))?.encode(commit)?;
        // After any failure the database is written directly, which also reports the failure if it persists.
        self.run_once(now_ms, Some(entry), write).ok()
    }

    /// Makes the file durable if the log will soon ask for that. Call it after sealing, when little is left to write.
    pub fn relieve_log(&mut self) {
        if !self.log.as_ref().is_some_and(Log::is_aging) {
            return;
        }
        // redb writes the pages of removed values all the same, until a further commit in memory has freed them.
        let free_pages = || -> Result<(), Fault> {
            let mut txn = self.shared.begin_write()?;
            txn.set_durability(Durability::None)?;
            Ok(txn.commit()?)
        };
        // After a failure the log still has its commits.
        let _ = free_pages();
        let _ = self.run_once(0, None, |_, _, _| Ok(()));
    }

    /// Applies the commits that are only in the log.
    fn apply_log(&mut self, has_log: bool) -> Result<(), Fault> {
        let Some(log) = &mut self.log else { return Ok(()) };
        if !has_log {
            // The file is new or was closed, or an earlier release has written to it since then.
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
    fn replay(&mut self) -> Result<(), Fault> {
        let Some(log) = &self.log else { return Ok(()) };
        let limits = self.options.dead_letters;
        for entry in log.entries() {
            if entry.number <= self.state.logged {
                continue;
            }
            let Identity { origin, incarnation, .. } = self.identity;
            let author = |written_ms| Author {
                origin,
                incarnation,
                opening: entry.opening,
                written_ms,
                behind_s: 0,
                clock: Default::default(),
            };
            let malformed = || Fault::corrupt(format!("entry {} of the log is malformed", entry.number));
            let mut state = self.state.clone();
            (state.usage.commits, state.logged) = (state.usage.commits + 1, entry.number);
            let mut txn = self.shared.begin_write()?;
            txn.set_durability(Durability::None)?;
            if entry.form.is_segment {
                entry.decode::<NewSegment>().ok_or_else(malformed)?.write(&txn, &mut state)?;
            } else if state.held.is_some() {
                let commit = entry.decode::<ReplicaCommit>().ok_or_else(malformed)?;
                replica::write::write(&txn, &mut state, author(commit.now_ms), &commit)?;
            } else {
                let commit = entry.decode::<Commit>().ok_or_else(malformed)?;
                transaction::write(&txn, &mut state.usage, author(commit.now_ms), &commit, limits)?;
            }
            state.save(&txn)?;
            txn.commit()?;
            self.state = state;
        }
        Ok(())
    }
}

/// Also keeps out the releases that would misread what this one writes.
fn set_has_log(txn: &WriteTransaction, has_log: bool) -> Result<(), Fault> {
    level::raise(txn, Level::LOWEST)?;
    txn.open_table(STORE)?.insert(names::HAS_LOG, [u8::from(has_log)].as_slice())?;
    Ok(())
}

fn owner(identity: &Identity, state: &State) -> Owner {
    Owner { origin: identity.origin, incarnation: identity.incarnation, is_replica: state.held.is_some() }
}

/// `None` when the disk has no space for a new log.
pub(crate) fn open_log(open: &OpenDevice) -> Result<Option<Arc<SharedLog>>, OpenError> {
    match open().and_then(SharedLog::open) {
        Ok(log) => Ok(Some(log)),
        Err(error) if is_full(&error) => Ok(None),
        Err(error) => Err(OpenError::Device(error)),
    }
}

impl Shared {
    fn new(db: Database, watch: Arc<Watch>) -> Arc<Shared> {
        Arc::new(Shared {
            db: RwLock::new(Some(db)),
            reopening: RwLock::default(),
            watch,
            suspect: Mutex::default(),
            caches: Mutex::default(),
            present: Mutex::default(),
            is_log_aging: AtomicBool::new(false),
            unreadable: Mutex::default(),
            undecodable: Mutex::default(),
            timeline: Mutex::default(),
        })
    }

    fn begin_write(&self) -> Result<WriteTransaction, Fault> {
        let db = self.db.read();
        Ok(db.as_ref().ok_or(Fault::Closed)?.begin_write()?)
    }
}

impl State {
    fn save(&self, txn: &WriteTransaction) -> Result<(), Fault> {
        let mut store = txn.open_table(STORE)?;
        store.insert(names::USAGE, self.usage.encode().as_slice())?;
        if self.logged > 0 {
            store.insert(names::LOGGED, self.logged.to_le_bytes().as_slice())?;
        }
        Ok(())
    }
}

impl Drop for File {
    fn drop(&mut self) {
        // A start that failed may not have applied all entries. They stay in the log, and the file says so.
        let has_all = |log: &Log| log.entries().iter().all(|entry| entry.number <= self.state.logged);
        if self.log.as_ref().is_some_and(has_all) && matches!(self.health, Health::Good) {
            // If this fails, the log still has its commits.
            let _ = self.close_log();
        }
        self.shared.db.write().take();
    }
}

impl std::fmt::Debug for File {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("File").field("identity", &self.identity).field("health", &self.health).finish_non_exhaustive()
    }
}

/// The state in a file.
pub(crate) struct FileState {
    pub schema: u32,
    /// Commits may be in its log.
    pub has_log: bool,
    pub identity: Identity,
    pub state: State,
    pub ballast: bool,
}

impl FileState {
    /// The state of a new file.
    pub fn fresh(origin: Origin, incarnation: Incarnation, held: Option<Held>) -> FileState {
        let identity = Identity { origin, incarnation, boots: 0 };
        let state = State { usage: transaction::empty_usage(), held, logged: 0 };
        FileState { schema: SCHEMA_VERSION, has_log: true, identity, state, ballast: false }
    }
}

fn full(detail: &str) -> io::Error {
    io::Error::new(io::ErrorKind::StorageFull, detail.to_owned())
}

/// Opens the database on a device. The second value is true if redb had to read the whole file.
pub(crate) fn open_database(
    device: Box<dyn BlockDevice>,
    watch: Arc<Watch>,
    options: &Options,
) -> Result<(Database, bool), Fault> {
    let backend = Backend::attach(device, watch, options.min_free_bytes).map_err(Fault::io)?;
    let repaired = Arc::new(AtomicBool::new(false));
    let flag = repaired.clone();
    let db = redb::Database::builder()
        .set_cache_size(options.cache_bytes)
        .set_repair_callback(move |_| flag.store(true, Ordering::Release))
        .create_with_backend(backend)?;
    Ok((db.into(), repaired.load(Ordering::Acquire)))
}

/// Reads the rows of the table `store`; `None` when the file was never initialized. With a newer schema only the
/// version is valid, and the rest is empty.
pub(crate) fn load(db: &Database, watch: &Watch) -> Result<Option<FileState>, Fault> {
    let txn = db.begin_read()?;
    let store = match txn.open_table(STORE) {
        Ok(store) => store,
        Err(TableError::TableDoesNotExist(_)) => return Ok(None),
        Err(error) => return Err(error.into()),
    };
    let row = |name: &'static str| -> Result<Vec<u8>, Fault> {
        let row = store.get(name)?.ok_or_else(|| Fault::corrupt(format!("the row `{name}` is missing")))?;
        Ok(row.value().to_vec())
    };
    let schema = row(names::SCHEMA)?;
    let schema =
        schema.try_into().map(u32::from_le_bytes).map_err(|_| Fault::corrupt("the schema version is damaged"))?;
    if schema > SCHEMA_VERSION {
        return Ok(Some(FileState {
            schema,
            has_log: false,
            ..FileState::fresh(Origin::default(), Incarnation(1), None)
        }));
    }
    let identity = Identity::decode(&row(names::IDENTITY)?)?;
    let usage = Usage::decode(&row(names::USAGE)?, watch.len())?;
    let ballast = store.get(names::BALLAST)?.is_some();
    let held = Held::load(&txn, &store)?;
    let logged = store.get(names::LOGGED)?.map(|row| row.value().try_into().map(u64::from_le_bytes));
    let logged = logged.transpose().map_err(|_| Fault::corrupt("the number of the log's last entry is damaged"))?;
    let state = State { usage, held, logged: logged.unwrap_or_default() };
    let has_log = schema == WITH_OWN_LOG
        || schema > WITH_OWN_LOG && store.get(names::HAS_LOG)?.is_some_and(|row| row.value() == [1]);
    Ok(Some(FileState { schema, has_log, identity, state, ballast }))
}

pub(crate) fn open_error(fault: Fault) -> OpenError {
    match fault {
        Fault::Full(error) => OpenError::Full(error),
        Fault::Io(error) if error.kind() == io::ErrorKind::InvalidData => {
            OpenError::Corrupt { detail: error.to_string() }
        }
        Fault::Io(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
            OpenError::Corrupt { detail: "the file is shorter than its content".to_owned() }
        }
        Fault::Io(error) => OpenError::Device(error),
        Fault::Corrupt(detail) => OpenError::Corrupt { detail },
        Fault::Closed | Fault::Interrupted => OpenError::Device(io::Error::other(fault.detail())),
    }
}
