//! The replicas of other nodes' journals that this node stores. Each has its own file and worker, so that a large commit
//! does not delay the other replicas. Small commits go through the log of the node's journal.

mod moves;

use std::{
    collections::BTreeMap,
    io,
    sync::{
        Arc, Weak,
        atomic::{AtomicUsize, Ordering},
    },
};

use bytes::Bytes;
use millpond_actors::{
    DataPlaneHandle, Fill,
    journal::{ages::Ages, sealing::Sealing},
    log_device,
    migrate::log_file,
    site::rows::is_shared,
};
use millpond_core::{
    epoch::Timeline,
    ids::{Incarnation, Origin, Seq},
    limits::STATE_KEY_BYTES_MAX,
    ranges::RangeSet,
    record::{Class, DropReason, LeftOut, Track},
    time::{Mono, Span},
};
use millpond_env::{Disk, Env, Worker};
use millpond_mesh::{
    mesh::{Input, StateRecord},
    replication,
    replication::{Copied, JournalId, RunKey, history::JournalInfo},
    wire,
    wire::{Checkpoint, Run},
};
use millpond_store::{
    Append, CommitError, NodeLog, OpenDevice, OpenError, Options, Put, ReadError, Reader, ReplicaCommit,
    ReplicaCommitted, ReplicaRun, ReplicaStore, Retention, RetentionRule, RowKind, Rows, Table, Usage,
    history::{Copying, Policy},
    merge_log,
};
use parking_lot::Mutex;

use super::{actor::Mesh, allotted::Share, record_reader::state_records};
use crate::{rearrange::RearrangeError, succession::device};

/// The folder of the replicas on a node's disk.
pub const FOLDER: &str = "replicas";
/// The tables whose rows are part of a checkpoint.
const CHECKPOINT: [Table; 4] = [Table::Checkpoints, Table::Alerts, Table::Devices, Table::Meta];
/// Page cache of one replica. Half of it holds the events until they are sealed.
const CACHE_BYTES: usize = 4 << 20;

pub(super) const HOUR_MS: i64 = 3_600_000;
const INFO: Rows<JournalInfo> = Rows::new(RowKind::JournalInfo);
/// A replica that gets no records is written at most this often, and at least that often: aggregates expire too.
const IDLE_COMMITS: (Span, Span) = (Span::from_secs(30), Span::from_secs(86_400));

/// What a replica deletes.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    pub retention: Retention,
    /// By class, the records from here on stay in spite of that.
    pub keep_from: Option<[Seq; 4]>,
    /// The limits by which segments are cut.
    pub sealing: RetentionRule,
    /// The room for events. It applies when more arrive.
    pub raw_bytes_max: u64,
}

/// A result of a worker.
#[derive(Debug)]
pub enum Done {
    Opened {
        journal_id: JournalId,
        result: Result<Open, OpenError>,
    },
    /// The file was removed. An empty one is opened next.
    Discarded(JournalId),
    Rearranged {
        trunk: JournalId,
        result: Result<Vec<(JournalId, Open)>, RearrangeError>,
    },
    /// Runs that were committed together.
    Stored {
        journal_id: JournalId,
        runs: Vec<RunKey>,
        reclaimed: Option<Seq>,
        result: Result<ReplicaCommitted, CommitError>,
    },
}

/// A replica that is open for reading and writing.
#[derive(Clone, Debug)]
pub struct Open {
    pub replica: Arc<Mutex<ReplicaStore>>,
    pub reader: Reader,
    /// The records that were on disk when it was opened.
    pub copied: Vec<Copied>,
    share: Share,
    /// How many exclusions of other journals it has got since then.
    adopted: Arc<AtomicUsize>,
}

impl Open {
    pub(crate) fn keep_sealed(&self, site: &str, sealing: &Sealing, retention: &Retention) -> Arc<Mutex<Policy>> {
        let policy = Policy { retention: retention.rules[Class::Raw as usize], keeps_aggregates: true };
        sealing.add(site, &self.replica, self.reader.clone(), policy, ReplicaStore::seal)
    }

    /// What the replica has stored about its journal. One that an earlier version wrote shows only its own deletions.
    fn info(&self) -> Result<JournalInfo, ReadError> {
        if let Some(info) = INFO.get(&self.reader, b"")? {
            return Ok(info);
        }
        let usage = self.reader.stats()?;
        let floors = self.reader.floors()?;
        let is_aged = |class: Class| usage.class(class).dropped_for(DropReason::Quota).records == 0;
        let mut info = JournalInfo::default();
        info.kept.deleted = Class::ALL.map(|class| if is_aged(class) { floors[class as usize].0 } else { 0 });
        Ok(info)
    }

    /// `None` for a branch that has not got its timeline yet, and so has no records.
    pub fn timeline(&self, JournalId { origin, incarnation }: JournalId) -> Option<Timeline> {
        self.reader.timeline().or(Some(Timeline::new(origin, incarnation)).filter(Timeline::is_sound))
    }

    /// Whether the file says as much about its records as this timeline.
    pub fn has_stored(&self, timeline: &Timeline) -> bool {
        let is_needless = timeline.is_blank() && !timeline.is_refilled;
        self.reader.timeline().map_or(is_needless, |stored| stored.epochs.tip() == timeline.epochs.tip())
    }

    fn has_events(&self) -> bool {
        self.copied.iter().any(|copied| copied.track == Track::Raw && copied.covered.last() > 0)
    }
}

pub struct Replicas {
    env: Env,
    log: NodeLog,
    ages: Arc<Ages>,
    sealing: Arc<Sealing>,
    /// That of the node's own journal.
    retention: Retention,
    tell: Arc<dyn Fn(Done) + Send + Sync>,
    all: BTreeMap<JournalId, Replica>,
    own: JournalId,
    /// Those of the replicas, also before they are on disk.
    timelines: BTreeMap<JournalId, Timeline>,
    /// By trunk.
    moves: BTreeMap<JournalId, moves::Move>,
}

struct Replica {
    worker: Box<dyn Worker>,
    open: Option<Open>,
    policy: Option<Arc<Mutex<Policy>>>,
    /// Until they are known, it deletes nothing.
    limits: Option<Limits>,
    busy: bool,
    /// Its last commit has failed.
    has_failed: bool,
    committed_at: Mono,
    /// The next commit does not wait for records.
    is_due: bool,
    /// What it knows of its journal, and whether that is on disk.
    info: Option<(JournalInfo, bool)>,
    reclaim: Option<Seq>,
    runs: Vec<Run>,
    puts: Vec<Put>,
    /// The newest checkpoint received. It is written when the replica has all records up to the checkpoint's cursor.
    checkpoint: Option<Checkpoint>,
}

impl Replicas {
    pub fn new(node: &DataPlaneHandle, retention: Retention, tell: Arc<dyn Fn(Done) + Send + Sync>) -> Replicas {
        Replicas {
            env: node.env.clone(),
            log: node.log.clone(),
            ages: node.ages.clone(),
            sealing: node.sealing.clone(),
            retention,
            tell,
            all: BTreeMap::new(),
            own: JournalId { origin: node.opened.origin, incarnation: node.opened.incarnation },
            timelines: BTreeMap::new(),
            moves: BTreeMap::new(),
        }
    }

    /// Opens the replicas that are on disk. Blocks.
    ///
    /// # Errors
    /// When the folder cannot be listed. A replica that cannot be opened is skipped and logged, and a damaged one
    /// is copied again.
    pub fn found(env: &Env, log: &NodeLog) -> io::Result<Vec<(JournalId, Open)>> {
        let journal_ids = Vec::from_iter(env.disk.list(FOLDER)?.into_iter().filter_map(|name| journal_of(&name)));
        let open = |journal_id: JournalId| match open_shared(&env.disk, log, journal_id) {
            Ok(open) => Some((journal_id, open)),
            Err(error) => {
                tracing::error!(origin = %journal_id.origin, %error, "a replica could not be opened");
                None
            }
        };
        let opened = journal_ids.iter().copied().filter_map(open).collect();
        log.keep_only(&Vec::from_iter(journal_ids.iter().map(|of| (of.origin, of.incarnation))));
        Ok(opened)
    }

    /// Starts to open a replica, creating it if it does not exist. `tell` gets the result.
    fn open(&mut self, journal_id: JournalId) {
        if self.all.contains_key(&journal_id) {
            return;
        }
        let worker = self.env.blocking.worker("copy");
        let disk = self.env.disk.clone();
        let log = self.log.clone();
        let tell = self.tell.clone();
        worker.run(Box::new(move || tell(Done::Opened { journal_id, result: open_shared(&disk, &log, journal_id) })));
        self.all.insert(journal_id, Replica::new(worker, self.env.now()));
    }

    /// Adds a replica that was found at the start.
    pub fn take(&mut self, journal_id: JournalId, open: Open) {
        self.all.insert(journal_id, Replica::new(self.env.blocking.worker("copy"), self.env.now()));
        self.opened(journal_id, open);
    }

    /// Marks a replica as open.
    pub fn opened(&mut self, journal_id: JournalId, open: Open) {
        if let Some(copy) = self.all.get_mut(&journal_id) {
            copy.policy = Some(open.keep_sealed("", &self.sealing, &self.retention));
            copy.open = Some(open);
            copy.info = None;
        }
        self.work(journal_id);
    }

    /// Sets the limits of a replica, and the length to which its file may grow.
    pub fn limit(&mut self, journal_id: JournalId, limits: Limits, file_bytes: u64) {
        let Some(copy) = self.all.get_mut(&journal_id) else { return };
        copy.limits = Some(limits);
        copy.open.iter().for_each(|open| open.share.set(file_bytes));
        let retention =
            RetentionRule { max_bytes: limits.sealing.max_bytes.min(limits.raw_bytes_max), ..limits.sealing };
        copy.policy.iter().for_each(|policy| policy.lock().retention = retention);
    }

    /// Stores what is known of the journal, deletes what has expired, and reclaims the events after a record. Without
    /// this, a replica that gets no records would never change.
    pub fn maintain(&mut self, journal_id: JournalId, usage: &Usage, info: Option<&JournalInfo>, reclaim: Option<Seq>) {
        let Some(copy) = self.all.get_mut(&journal_id) else { return };
        if let Some(info) = info.filter(|info| copy.info.as_ref().is_none_or(|(known, _)| known != *info)) {
            // What is known of a journal without a writer may be all that is left of it.
            copy.is_due |= info.unheard.is_some();
            copy.info = Some((info.clone(), false));
        }
        let retention = self.ages.spare(copy.limits.map(|limits| limits.retention).unwrap_or_default());
        let now_ms = self.ages.stamp_ms();
        let has_expired = usage
            .classes
            .iter()
            .zip(retention.rules)
            .any(|(class, rule)| class.values > 0 && class.oldest_ms < now_ms.saturating_sub(rule.max_age_ms));
        let has_work = has_expired || copy.info.as_ref().is_some_and(|(_, is_saved)| !is_saved);
        let pause = if has_work { IDLE_COMMITS.0 } else { IDLE_COMMITS.1 };
        copy.is_due |= reclaim.is_some() || self.env.now().since(copy.committed_at) >= pause;
        copy.is_due |= self.log.is_held_up_by_replica(journal_id.origin, journal_id.incarnation);
        copy.reclaim = copy.reclaim.or(reclaim);
        self.work(journal_id);
    }

    /// The writer of a replica, and the limits for its aggregates.
    pub fn for_aggregates(&self, journal_id: JournalId) -> Option<(Weak<Mutex<ReplicaStore>>, RetentionRule)> {
        let copy = self.all.get(&journal_id)?;
        let Limits { retention, raw_bytes_max, .. } = copy.limits?;
        let rule = retention.rules[Class::Raw as usize];
        let rule = RetentionRule { max_bytes: rule.max_bytes.min(raw_bytes_max), ..rule };
        Some((Arc::downgrade(&copy.open.as_ref()?.replica), rule))
    }

    /// Removes a replica that could not be opened, and returns the runs that waited for it.
    pub fn failed(&mut self, journal_id: JournalId) -> Vec<RunKey> {
        self.all.remove(&journal_id).map(|copy| copy.runs.iter().map(RunKey::of).collect()).unwrap_or_default()
    }

    pub fn readers(&self) -> impl Iterator<Item = (JournalId, &Reader)> {
        self.all.iter().filter_map(|(journal_id, copy)| copy.open.as_ref().map(|open| (*journal_id, &open.reader)))
    }

    pub fn reader(&self, journal_id: JournalId) -> Option<&Reader> {
        self.all.get(&journal_id)?.open.as_ref().map(|open| &open.reader)
    }

    /// Adds to a replica the exclusions that other journals have for it, unless it has them. `all` only grows.
    pub fn adopt(&mut self, journal_id: JournalId, all: &[LeftOut]) {
        let Some(Replica { open: Some(open), worker, .. }) = self.all.get(&journal_id) else { return };
        if open.adopted.swap(all.len(), Ordering::Relaxed) == all.len() {
            return;
        }
        let step = Copying::adopted(all.to_vec());
        let replica = Arc::downgrade(&open.replica);
        let adopted = open.adopted.clone();
        worker.run(Box::new(move || {
            if let Some(Err(error)) = replica.upgrade().map(|replica| replica.lock().copy(&step)) {
                tracing::warn!(origin = %journal_id.origin, %error, "exclusions could not be added to a replica; retrying");
                adopted.store(0, Ordering::Relaxed);
            }
        }));
    }

    /// What fills the holes of a replica.
    pub fn fill(&self, journal_id: JournalId) -> Option<Fill> {
        let replica = self.all.get(&journal_id)?.open.as_ref()?.replica.clone();
        Some(Arc::new(move |hole, records| replica.lock().fill(hole, records)))
    }

    /// Starts to replace a damaged replica by an empty one. Returns whether it was open.
    pub fn discard(&mut self, journal_id: JournalId) -> bool {
        let Some(copy) = self.all.get_mut(&journal_id) else { return false };
        let Some(Open { replica, .. }) = copy.open.take() else { return false };
        copy.puts.clear();
        let disk = self.env.disk.clone();
        let log = self.log.clone();
        let tell = self.tell.clone();
        copy.worker.run(Box::new(move || {
            drop(replica);
            let removed = disk.remove(&path_of(journal_id)).map_err(OpenError::Device);
            tell(Done::Discarded(journal_id));
            tell(Done::Opened { journal_id, result: removed.and_then(|()| open_shared(&disk, &log, journal_id)) });
        }));
        true
    }

    /// Stores a run. `tell` gets the result.
    pub fn keep(&mut self, run: Run) {
        let journal_id = RunKey::of(&run).journal_id;
        self.open(journal_id);
        if let Some(copy) = self.all.get_mut(&journal_id) {
            copy.runs.push(run);
        }
        self.work(journal_id);
    }

    /// Stores a newer checkpoint of the origin.
    pub fn keep_checkpoint(&mut self, checkpoint: Checkpoint) {
        let journal_id = JournalId { origin: checkpoint.origin, incarnation: checkpoint.incarnation };
        self.open(journal_id);
        if let Some(copy) = self.all.get_mut(&journal_id) {
            copy.checkpoint = Some(checkpoint);
        }
        self.work(journal_id);
    }

    /// Called after a commit, whether it succeeded or failed.
    pub fn done(&mut self, journal_id: JournalId, is_stored: bool) {
        if let Some(copy) = self.all.get_mut(&journal_id) {
            copy.busy = false;
            copy.has_failed = !is_stored;
            copy.info.iter_mut().for_each(|(_, is_saved)| *is_saved &= is_stored);
        }
        self.work(journal_id);
    }

    fn work(&mut self, journal_id: JournalId) {
        let Some(copy) = self.all.get_mut(&journal_id) else { return };
        let Some(replica) = copy.open.as_ref().map(|open| open.replica.clone()) else { return };
        if copy.busy {
            return;
        }
        copy.take_checkpoint(&replica);
        copy.add_timeline(self.env.now(), self.timelines.get(&journal_id));
        if !std::mem::take(&mut copy.is_due) && copy.runs.is_empty() && copy.puts.is_empty() {
            return;
        }
        copy.busy = true;
        copy.committed_at = self.env.now();
        if let Some((info, is_saved @ false)) = &mut copy.info {
            copy.puts.push(INFO.put(b"", info));
            *is_saved = true;
        }
        let runs = std::mem::take(&mut copy.runs);
        if let Some(open) = &copy.open {
            runs.iter().for_each(|run| super::record_reader::check_run(&open.reader, run));
        }
        let keys: Vec<RunKey> = runs.iter().map(RunKey::of).collect();
        let grows = keys.iter().any(|run| run.track == Track::Raw);
        let commit = ReplicaCommit {
            runs: runs.into_iter().map(replica_run).collect(),
            puts: std::mem::take(&mut copy.puts),
            retain: copy.limits.map(|limits| self.ages.spare(limits.retention)),
            keep_from: copy.limits.and_then(|limits| limits.keep_from),
            raw_bytes_max: copy.limits.map(|limits| limits.raw_bytes_max).filter(|_| grows),
            reclaim: copy.reclaim.take(),
            now_ms: self.ages.stamp_ms(),
            ..ReplicaCommit::default()
        };
        let tell = self.tell.clone();
        copy.worker.run(Box::new(move || {
            let result = replica.lock().commit(&commit);
            drop(replica);
            tell(Done::Stored { journal_id, runs: keys, reclaimed: commit.reclaim, result });
        }));
    }
}

impl Replica {
    fn new(worker: Box<dyn Worker>, now: Mono) -> Replica {
        Replica {
            worker,
            open: None,
            policy: None,
            limits: None,
            busy: false,
            has_failed: false,
            committed_at: now,
            is_due: false,
            info: None,
            reclaim: None,
            runs: Vec::new(),
            puts: Vec::new(),
            checkpoint: None,
        }
    }

    /// A checkpoint is useful only with all records before its cursor. Otherwise it is unknown which of the missing
    /// ones it contains.
    fn take_checkpoint(&mut self, replica: &Mutex<ReplicaStore>) {
        let Some(checkpoint) = &self.checkpoint else { return };
        let complete = {
            let replica = replica.lock();
            // A copy of a replica does not cover what that one had deleted.
            let deleted = self.info.as_ref().map_or([0; 4], |(info, _)| info.kept.deleted);
            Track::ALL.into_iter().all(|track| {
                let classes = Class::ALL.into_iter().filter(|class| class.track() == track);
                let deleted = classes.map(|class| deleted[class as usize]).max().unwrap_or(0);
                replica.held().track(track).covers(deleted.saturating_add(1), checkpoint.cursor.0)
            })
        };
        if !complete {
            return;
        }
        self.puts.extend(self.checkpoint.take().into_iter().flat_map(puts_of));
    }
}

/// The rows of a checkpoint that a replica accepts. Others are dropped here, because they would make the commit fail
/// together with its records.
fn puts_of(checkpoint: Checkpoint) -> impl Iterator<Item = Put> {
    checkpoint.rows.into_iter().filter_map(|(table, key, value)| {
        let table = CHECKPOINT.into_iter().find(|known| *known as u8 == table)?;
        let fits = (1..=STATE_KEY_BYTES_MAX).contains(&key.len());
        fits.then(|| Put { table, key: key.to_vec(), value: Some(value) })
    })
}

/// The records of a journal that this node has. The sharing policy is not applied yet.
#[derive(Clone)]
pub(crate) struct OnOffer {
    pub journal_id: JournalId,
    /// The name of the journal's node.
    pub name: String,
    /// That node is down, or has lost the journal.
    pub is_abandoned: bool,
    /// Ranges of records, by track.
    pub ranges: [RangeSet; 2],
    pub reader: Reader,
    /// `None` for a replica whose epochs no node has reported.
    pub timeline: Option<Timeline>,
}

impl OnOffer {
    pub fn is_branch(&self) -> bool {
        self.journal_id.incarnation.is_branch()
    }
}

impl Mesh {
    /// Adds a replica that was on disk at the start, and passes what its records say to the core.
    pub(super) fn replica_found(&mut self, journal_id: JournalId, open: Open) {
        let records = state_records(&open.reader, Seq(1), StateRecord::REPLICA);
        self.input(Input::ReplicaOpened { journal_id, has_events: open.has_events() });
        match open.info() {
            Ok(info) => self.input(Input::History(replication::Input::Remembered { journal_id, info })),
            Err(error) => tracing::warn!(origin = %journal_id.origin, %error, "a replica could not be read"),
        }
        self.replicas.take(journal_id, open);
        match records {
            Ok((records, _)) => self.input(Input::Replica { journal_id, records }),
            Err(error) => {
                tracing::warn!(origin = %journal_id.origin, %error, "the state of devices could not be read from a replica");
            }
        }
    }

    /// A worker of a replica has finished.
    pub(super) fn replica_done(&mut self, done: Done) {
        match done {
            Done::Opened { journal_id, result: Ok(open) } => {
                self.input(Input::ReplicaOpened { journal_id, has_events: open.has_events() });
                self.replicas.opened(journal_id, open);
                self.share_replicas();
            }
            Done::Opened { journal_id, result: Err(error) } => {
                tracing::error!(origin = %journal_id.origin, %error, "a replica could not be opened");
                for run in self.replicas.failed(journal_id) {
                    self.input(Input::Stored { run, is_stored: false });
                }
            }
            Done::Rearranged { trunk, result } => {
                self.replicas.move_ended(trunk, result.as_ref().err().map(ToString::to_string));
                if let Ok(files) = result {
                    self.rearranged(trunk, files);
                }
            }
            Done::Discarded(journal_id) => self.input(Input::Discarded(journal_id)),
            Done::Stored { journal_id, runs, reclaimed, result } => {
                let is_stored = result.is_ok();
                if let Some(floor) = reclaimed.filter(|_| is_stored) {
                    self.input(Input::History(replication::Input::Reclaimed { journal_id, floor }));
                }
                runs.into_iter().for_each(|run| self.input(Input::Stored { run, is_stored }));
                match result {
                    Ok(committed) => {
                        for range in committed.dropped {
                            let (track, floor) = (range.class.track(), Seq(range.last));
                            self.input(Input::Dropped { journal_id, track, floor });
                            let of = self.core.name_of(journal_id.origin);
                            tracing::debug!(of, class = ?range.class, last = floor.0, reason = ?range.reason, "a replica deleted records");
                            if range.reason == DropReason::Age {
                                let aged = replication::Input::Aged { journal_id, class: range.class, last: floor };
                                self.input(Input::History(aged));
                            }
                        }
                    }
                    Err(error) => {
                        tracing::warn!(origin = %journal_id.origin, %error, "writing to a replica failed");
                        // It would refuse every further commit.
                        let is_damaged = matches!(error, CommitError::Corrupt { .. });
                        if is_damaged && self.core.replication().is_elsewhere(journal_id) {
                            self.replicas.discard(journal_id);
                        }
                    }
                }
                self.replicas.done(journal_id, is_stored);
            }
        }
    }

    /// The records that this node could serve to another site: its own, and its replicas of its peers' records.
    pub(crate) fn on_offer(&self) -> Vec<OnOffer> {
        let own = std::iter::once((self.context.me, &self.context.node.reader));
        let on_offer = |(journal_id, reader): (JournalId, &Reader)| {
            let offered = |track| self.core.replication().offered(journal_id, track, Seq(1), Seq(u64::MAX - 1));
            let ranges = Track::ALL.map(|track| offered(track).into_iter().collect());
            let (name, is_abandoned) = (self.core.name_of(journal_id.origin), self.core.is_abandoned(journal_id));
            let timeline = self.core.timelines().get(journal_id).cloned();
            OnOffer { journal_id, name, is_abandoned, ranges, reader: reader.clone(), timeline }
        };
        own.chain(self.replicas.readers().filter(|(journal_id, _)| !self.core.is_moving(*journal_id)))
            .map(on_offer)
            .collect()
    }
}

pub fn replica_run(run: Run) -> ReplicaRun {
    let append = |record: wire::Record| {
        let append = Append {
            kind: record.kind,
            hlc: record.hlc,
            rows: record.rows,
            min_time: record.min_time,
            max_time: record.max_time,
            devices: Vec::new(),
            payload: record.payload,
        };
        (record.seq, append)
    };
    ReplicaRun {
        track: run.track,
        first: run.first,
        last: run.last,
        records: run.records.into_iter().map(append).collect(),
        age_ms: i64::from(run.age_h) * HOUR_MS,
    }
}

/// The rows that a holder needs for a failover, as of one moment.
///
/// # Errors
/// When the journal cannot be read.
pub fn checkpoint_rows(reader: &Reader) -> Result<Vec<(u8, Bytes, Bytes)>, ReadError> {
    let mut rows = Vec::new();
    for table in CHECKPOINT.into_iter().filter(|table| *table != Table::Alerts) {
        reader.range(table, b"", |key, value| {
            // Peers have the shared rows already.
            let is_about_file = [INFO.kind, RowKind::Level].iter().any(|kind| kind.key_in(table, key).is_some());
            if !is_shared(table, key) && !is_about_file {
                rows.push((table as u8, Bytes::copy_from_slice(key), value));
            }
            std::ops::ControlFlow::Continue(())
        })?;
    }
    Ok(rows)
}

/// A damaged file is renamed, because it may have the only copy of some records.
fn open_shared(disk: &Arc<dyn Disk>, log: &NodeLog, journal_id: JournalId) -> Result<Open, OpenError> {
    let path = path_of(journal_id);
    let open = || {
        let disk = disk.clone();
        let path = path.clone();
        let share = Share::default();
        let of_file = share.clone();
        let device = Box::new(move || Ok(of_file.around(disk.open(&path)?)));
        let open = open_at(device, log, Options { cache_bytes: CACHE_BYTES, ..Options::default() }, journal_id)?;
        Ok(Open { share, ..open })
    };
    match open() {
        Err(OpenError::Corrupt { detail }) => {
            let renamed = format!("{path}.damaged");
            tracing::error!(renamed, detail, "a replica is damaged (MP0402); copying it again");
            disk.rename(&path, &renamed).map_err(OpenError::Device)?;
            open()
        }
        opened => opened,
    }
}

/// Opens a replica, creating it if it does not exist. Blocks.
///
/// # Errors
/// When the file is damaged or contains something else.
pub(crate) fn open_at(
    device: OpenDevice,
    log: &NodeLog,
    options: Options,
    journal_id: JournalId,
) -> Result<Open, OpenError> {
    let (replica, _) = ReplicaStore::open_with_log(device, log, options, journal_id.origin, journal_id.incarnation)?;
    Ok(opened(replica, journal_id))
}

pub(crate) fn opened(replica: ReplicaStore, journal_id: JournalId) -> Open {
    let held = replica.held();
    let copied = |track| Copied { journal_id, track, covered: held.track(track).clone(), floor: held.floor(track) };
    let copied = Track::ALL.into_iter().map(copied).collect();
    let reader = replica.reader();
    Open { replica: Arc::new(Mutex::new(replica)), reader, copied, share: Share::default(), adopted: Arc::default() }
}

/// Removes the log of a stopped node whose journal is lost. The commits of replicas are moved to their files first. Blocks.
///
/// # Errors
/// When the log cannot be removed.
pub fn remove_log(disk: &Arc<dyn Disk>) -> io::Result<()> {
    let log = log_file(disk.as_ref())?;
    if !disk.list("")?.iter().any(|name| name == log) {
        return Ok(());
    }
    for journal_id in disk.list(FOLDER)?.iter().filter_map(|name| journal_of(name)) {
        if let Err(error) = merge_log(device(disk, &path_of(journal_id)), &log_device(disk)) {
            tracing::warn!(origin = %journal_id.origin, %error, "a replica lacks its newest records; fetching them again");
        }
    }
    disk.remove(log)
}

/// The path of a replica's file.
pub fn path_of(journal_id: JournalId) -> String {
    format!("{FOLDER}/{}-{}.redb", journal_id.origin, journal_id.incarnation.0)
}

/// The journal that a file in [`FOLDER`] replicates, by the file's name.
pub fn journal_of(name: &str) -> Option<JournalId> {
    let (origin, incarnation) = name.strip_suffix(".redb")?.split_once('-')?;
    Some(JournalId { origin: Origin::from_hex(origin)?, incarnation: Incarnation(incarnation.parse().ok()?) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_a_checkpoint_only_rows_are_kept_that_a_copy_takes() {
        let row = |table: u8, key: usize| (table, Bytes::from(vec![7; key]), Bytes::from_static(b"state"));
        let alerts = Table::Alerts as u8;
        let rows = vec![
            row(alerts, 3),
            row(alerts, 0),
            row(alerts, STATE_KEY_BYTES_MAX + 1),
            row(Table::DeadLetters as u8, 3),
            row(Table::Documents as u8, 3),
            row(u8::MAX, 3),
        ];
        let checkpoint = Checkpoint { origin: Origin([1; 16]), incarnation: Incarnation(1), cursor: Seq(1), rows };
        let kept: Vec<(Table, usize)> = puts_of(checkpoint).map(|put| (put.table, put.key.len())).collect();
        assert_eq!(kept, [(Table::Alerts, 3)]);
    }
}
