//! The replicas of other nodes' journals that this node stores. Each has its own file and worker, so that a slow commit
//! does not delay the other replicas.

use std::{collections::BTreeMap, io, sync::Arc};

use bytes::Bytes;
use millpond_actors::{
    Fill,
    journal::{ages::Ages, sealing::Sealing},
    site::rows::is_shared,
};
use millpond_core::{
    ids::{Incarnation, Origin, Seq},
    limits::STATE_KEY_BYTES_MAX,
    record::{Class, Track},
};
use millpond_env::{Disk, Env, Worker};
use millpond_proto::{
    RangeSet,
    mesh::{Input, StateRecord},
    replication::{Copied, JournalId, RunKey},
    wire::{self, Checkpoint, Run},
};
use millpond_store::{
    Append, CommitError, OpenDevice, OpenError, Options, Put, Reader, ReplicaCommit, ReplicaCommitted, ReplicaRun,
    ReplicaStore, Retention, Table, history::Policy,
};
use parking_lot::Mutex;

use super::{actor::Mesh, record_reader::state_records};

/// The folder of the replicas on a node's disk.
pub const FOLDER: &str = "replicas";
/// The tables whose rows are part of a checkpoint.
const CHECKPOINT: [Table; 4] = [Table::Checkpoints, Table::Alerts, Table::Devices, Table::Meta];
/// Page cache of one replica.
pub(crate) const CACHE_BYTES: usize = 2 << 20;

/// A result of a worker.
#[derive(Debug)]
pub enum Done {
    Opened {
        journal_id: JournalId,
        result: Result<Open, OpenError>,
    },
    /// The file was removed. An empty one is opened next.
    Discarded(JournalId),
    /// Runs that were committed together.
    Stored {
        journal_id: JournalId,
        runs: Vec<RunKey>,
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
}

impl Open {
    pub(crate) fn keep_sealed(&self, sealing: &Sealing, retention: &Retention) {
        let policy = Policy { retention: retention.rules[Class::Raw as usize], keeps_aggregates: true };
        sealing.add(&self.replica, self.reader.clone(), policy, ReplicaStore::seal);
    }

    fn has_events(&self) -> bool {
        self.copied.iter().any(|copied| copied.track == Track::Raw && copied.covered.last() > 0)
    }
}

pub struct Replicas {
    env: Env,
    ages: Arc<Ages>,
    sealing: Arc<Sealing>,
    retention: Retention,
    tell: Arc<dyn Fn(Done) + Send + Sync>,
    all: BTreeMap<JournalId, Replica>,
}

struct Replica {
    worker: Box<dyn Worker>,
    open: Option<(Arc<Mutex<ReplicaStore>>, Reader)>,
    busy: bool,
    runs: Vec<Run>,
    puts: Vec<Put>,
    /// The newest checkpoint received. It is written when the replica has all records up to the checkpoint's cursor.
    checkpoint: Option<Checkpoint>,
}

impl Replicas {
    pub fn new(
        env: Env,
        ages: Arc<Ages>,
        sealing: Arc<Sealing>,
        retention: Retention,
        tell: Arc<dyn Fn(Done) + Send + Sync>,
    ) -> Replicas {
        Replicas { env, ages, sealing, retention, tell, all: BTreeMap::new() }
    }

    /// Opens the replicas that are on disk. Blocks.
    ///
    /// # Errors
    /// When the folder cannot be listed. A replica that cannot be opened is skipped and logged, and a damaged one
    /// is copied again.
    pub fn found(env: &Env) -> io::Result<Vec<(JournalId, Open)>> {
        let journal_ids = env.disk.list(FOLDER)?.into_iter().filter_map(|name| journal_of(&name));
        let open = |journal_id: JournalId| match open_shared(&env.disk, journal_id) {
            Ok(open) => Some((journal_id, open)),
            Err(error) => {
                tracing::error!(origin = %journal_id.origin, %error, "a replica could not be opened");
                None
            }
        };
        Ok(journal_ids.filter_map(open).collect())
    }

    /// Starts to open a replica, creating it if it does not exist. `tell` gets the result.
    fn open(&mut self, journal_id: JournalId) {
        if self.all.contains_key(&journal_id) {
            return;
        }
        let worker = self.env.blocking.worker("copy");
        let (disk, tell) = (self.env.disk.clone(), self.tell.clone());
        worker.run(Box::new(move || tell(Done::Opened { journal_id, result: open_shared(&disk, journal_id) })));
        self.all.insert(journal_id, Replica::new(worker, None));
    }

    /// Adds a replica that was found at the start.
    pub fn take(&mut self, journal_id: JournalId, open: Open) {
        open.keep_sealed(&self.sealing, &self.retention);
        let worker = self.env.blocking.worker("copy");
        self.all.insert(journal_id, Replica::new(worker, Some((open.replica, open.reader))));
    }

    /// Marks a replica as open.
    pub fn opened(&mut self, journal_id: JournalId, open: Open) {
        open.keep_sealed(&self.sealing, &self.retention);
        if let Some(copy) = self.all.get_mut(&journal_id) {
            copy.open = Some((open.replica, open.reader));
        }
        self.work(journal_id);
    }

    /// Removes a replica that could not be opened, and returns the runs that waited for it.
    pub fn failed(&mut self, journal_id: JournalId) -> Vec<RunKey> {
        self.all.remove(&journal_id).map(|copy| copy.runs.iter().map(RunKey::of).collect()).unwrap_or_default()
    }

    pub fn readers(&self) -> impl Iterator<Item = (JournalId, &Reader)> {
        self.all.iter().filter_map(|(journal_id, copy)| copy.open.as_ref().map(|(_, reader)| (*journal_id, reader)))
    }

    pub fn reader(&self, journal_id: JournalId) -> Option<&Reader> {
        self.all.get(&journal_id)?.open.as_ref().map(|(_, reader)| reader)
    }

    /// What fills the holes of a replica.
    pub fn fill(&self, journal_id: JournalId) -> Option<Fill> {
        let replica = self.all.get(&journal_id)?.open.as_ref()?.0.clone();
        Some(Arc::new(move |hole, records| replica.lock().fill(hole, records)))
    }

    /// Starts to replace a damaged replica by an empty one. Returns whether it was open.
    pub fn discard(&mut self, journal_id: JournalId) -> bool {
        let Some(copy) = self.all.get_mut(&journal_id) else { return false };
        let Some((replica, _)) = copy.open.take() else { return false };
        copy.puts.clear();
        let (disk, tell) = (self.env.disk.clone(), self.tell.clone());
        copy.worker.run(Box::new(move || {
            drop(replica);
            let removed = disk.remove(&path_of(journal_id)).map_err(OpenError::Device);
            tell(Done::Discarded(journal_id));
            tell(Done::Opened { journal_id, result: removed.and_then(|()| open_shared(&disk, journal_id)) });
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
    pub fn done(&mut self, journal_id: JournalId) {
        if let Some(copy) = self.all.get_mut(&journal_id) {
            copy.busy = false;
        }
        self.work(journal_id);
    }

    fn work(&mut self, journal_id: JournalId) {
        let Some(copy) = self.all.get_mut(&journal_id) else { return };
        let Some((replica, _)) = copy.open.clone() else { return };
        if copy.busy {
            return;
        }
        copy.take_checkpoint(&replica);
        if copy.runs.is_empty() && copy.puts.is_empty() {
            return;
        }
        copy.busy = true;
        let runs = std::mem::take(&mut copy.runs);
        let keys: Vec<RunKey> = runs.iter().map(RunKey::of).collect();
        let commit = ReplicaCommit {
            runs: runs.into_iter().map(replica_run).collect(),
            puts: std::mem::take(&mut copy.puts),
            retain: Some(self.ages.spare(self.retention)),
            now_ms: self.ages.stamp_ms(),
            ..ReplicaCommit::default()
        };
        let tell = self.tell.clone();
        copy.worker.run(Box::new(move || {
            let result = replica.lock().commit(&commit);
            tell(Done::Stored { journal_id, runs: keys, result });
        }));
    }
}

impl Replica {
    fn new(worker: Box<dyn Worker>, open: Option<(Arc<Mutex<ReplicaStore>>, Reader)>) -> Replica {
        Replica { worker, open, busy: false, runs: Vec::new(), puts: Vec::new(), checkpoint: None }
    }

    /// A checkpoint is useful only with all records before its cursor. Otherwise it is unknown which of the missing
    /// ones it contains.
    fn take_checkpoint(&mut self, replica: &Mutex<ReplicaStore>) {
        let Some(checkpoint) = &self.checkpoint else { return };
        let complete = {
            let replica = replica.lock();
            Track::ALL.into_iter().all(|track| prefix(replica.held().track(track).iter()) >= checkpoint.cursor.0)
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

/// The last sequence number before the first gap.
fn prefix(mut ranges: impl Iterator<Item = (u64, u64)>) -> u64 {
    ranges.next().filter(|(first, _)| *first <= 1).map_or(0, |(_, last)| last)
}

/// The records of a journal that this node has. The sharing policy is not applied yet.
pub(crate) struct OnOffer {
    pub journal_id: JournalId,
    /// The name of the journal's node.
    pub name: String,
    /// That node is down, or has lost the journal.
    pub is_abandoned: bool,
    /// Ranges of records, by track.
    pub ranges: [RangeSet; 2],
    pub reader: Reader,
}

impl Mesh {
    /// Adds a replica that was on disk at the start, and passes what its records say to the core.
    pub(super) fn replica_found(&mut self, journal_id: JournalId, open: Open) {
        let records = state_records(&open.reader, Seq(1), StateRecord::REPLICA);
        self.input(Input::ReplicaOpened { journal_id, has_events: open.has_events() });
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
            Done::Discarded(journal_id) => self.input(Input::Discarded(journal_id)),
            Done::Stored { journal_id, runs, result } => {
                let is_stored = result.is_ok();
                runs.into_iter().for_each(|run| self.input(Input::Stored { run, is_stored }));
                match result {
                    Ok(committed) => {
                        for range in committed.dropped {
                            let (track, floor) = (range.class.track(), Seq(range.last));
                            self.input(Input::Dropped { journal_id, track, floor });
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
                self.replicas.done(journal_id);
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
            OnOffer { journal_id, name, is_abandoned, ranges, reader: reader.clone() }
        };
        own.chain(self.replicas.readers()).map(on_offer).collect()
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
    }
}

/// The rows that a holder needs for a failover, as of one moment.
///
/// # Errors
/// When the journal cannot be read.
pub fn checkpoint_rows(reader: &Reader) -> Result<Vec<(u8, Bytes, Bytes)>, millpond_store::ReadError> {
    let mut rows = Vec::new();
    for table in CHECKPOINT.into_iter().filter(|table| *table != Table::Alerts) {
        reader.range(table, b"", |key, value| {
            // Peers have the shared rows already.
            if !is_shared(table, key) {
                rows.push((table as u8, Bytes::copy_from_slice(key), value));
            }
            std::ops::ControlFlow::Continue(())
        })?;
    }
    Ok(rows)
}

/// A damaged file is renamed, because it may have the only copy of some records.
fn open_shared(disk: &Arc<dyn Disk>, journal_id: JournalId) -> Result<Open, OpenError> {
    let path = path_of(journal_id);
    let open = || {
        let (disk, path) = (disk.clone(), path.clone());
        open_at(
            Box::new(move || disk.open(&path)),
            Options { cache_bytes: CACHE_BYTES, ..Options::default() },
            journal_id,
        )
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
pub(crate) fn open_at(device: OpenDevice, options: Options, journal_id: JournalId) -> Result<Open, OpenError> {
    let (replica, _) = ReplicaStore::open(device, options, journal_id.origin, journal_id.incarnation)?;
    let held = replica.held();
    let copied = |track| Copied { journal_id, track, covered: held.track(track).clone(), floor: held.floor(track) };
    let copied = Track::ALL.into_iter().map(copied).collect();
    let reader = replica.reader();
    Ok(Open { replica: Arc::new(Mutex::new(replica)), reader, copied })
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
