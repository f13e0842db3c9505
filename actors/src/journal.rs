//! The journal's actor. It groups units of all parties into commits, passes them to the thread that owns the database,
//! and reports the result to each party. It also schedules checkpoints.
//!
//! A checkpoint is a consistent cut (Chandy and Lamport, 1985): between two commits the journal sends a *barrier*
//! through the same mailboxes as its verdicts. Shards save their state as of the last commit before it and pass it on.
//! Windows and alerts wait for the barrier from all their senders. When all parts have arrived, they are written in one
//! commit, together with the cursor at which they are valid.

pub mod ages;
mod delivered;
pub mod erasing;
pub mod events;
pub mod feed;
pub mod group;
pub mod losses;
pub mod pace;
mod parties;
pub mod progress;
pub mod read;
pub mod repair;
pub mod replica;
pub mod resends;
pub mod saved;
pub mod schemas;
pub mod sealing;
pub mod search;
pub mod spare;
pub(crate) mod summarizer;
mod unit;
pub mod units;
pub(crate) mod writer;

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use delivered::Delivered;
use group::{Group, Next, Room};
use millpond_core::{
    clock::ClockState,
    ids::Seq,
    planted::{self, Bug},
    record::{Class, Hlc},
    time::{Span, Timestamp},
};
use millpond_env::{DiskSpace, Env, Medium, Mono, Worker};
use millpond_store::{Commit, CommitError, Committed, NodeLog, Put, Reader, Shed, Store, Table};
use pace::Limit;
use parking_lot::Mutex;
use parties::Parties;
use saved::{CheckpointRow, Saved, part_key};
use tokio::sync::oneshot;
use unit::give_back;
pub use unit::{Unit, Work};

use self::{
    ages::Ages,
    progress::{CheckpointGate, JournalProgress},
};
use crate::{
    ingest::acks::PendingAcks,
    monitoring::{health::HealthState, latency::Latencies, metrics::JournalMetrics, traces::Tracer},
    pipeline::{Party, Pipeline},
    settings::Settings,
    site::Site,
    supervision::{Actor, Address, Handled},
};

/// A checkpoint that is not complete after this time is abandoned, and a new one starts.
const CHECKPOINT_TIMEOUT: Span = Span::from_secs(60);
/// Minimum time between two checkpoints that are due because of the size of the journal. Under the highest load they
/// would otherwise take most of the memory.
const CHECKPOINT_PAUSE: Span = Span::from_secs(2);
/// That pause is also at least so many times as long as the last checkpoint took.
const CHECKPOINT_PAUSE_FACTOR: i64 = 10;
/// So many times the size of a checkpoint must be journaled before the next one is due.
const CHECKPOINT_SHARE: u64 = 4;
const TICK: Span = Span::from_millis(250);
/// Failed commits and repairs also delete.
const LOSSES_EVERY: Span = Span::from_secs(10);
const RETAIN_EVERY: Span = Span::from_secs(1);
/// Quotas also apply each time that one of so many parts of the quota of events was written, because redb doubles a full
/// file even for a short burst.
const RETAIN_SHARES: u64 = 64;
/// Minimum number of bytes to delete when the disk is full, so that not every commit has to delete again.
const SHED_BYTES_MIN: u64 = 1 << 20;

/// The result of one commit for one party: the numbers of its units, and whether they are on disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verdict {
    pub units: Vec<u64>,
    pub stored: bool,
    /// The units are not on disk because the disk reports errors.
    pub disk_fails: bool,
    /// The last record of the journal after the commit.
    pub through: Seq,
    /// The node's clock at the commit, as stored in the journal.
    pub at: Timestamp,
    /// A small unit will not be committed before this time.
    pub next_due: Mono,
}

pub enum JournalMsg {
    Append(Unit),
    /// A part of the checkpoint with this number.
    Part {
        checkpoint: u64,
        name: String,
        state: Bytes,
    },
    Done(Outcome),
    /// A new data plane, which gets verdicts and barriers from now on.
    Pipeline {
        plane: Arc<Pipeline>,
        /// The newest checkpoint contains events that were excluded after it.
        is_stale: bool,
    },
    /// Ignores further units of the data plane, whose actors may still be running. The reply is sent when all of its
    /// events are committed or refused.
    Retire(oneshot::Sender<()>),
    /// Free and total bytes of the file system.
    Space {
        free: u64,
        total: u64,
    },
    /// The reply is sent when everything queued before is committed or refused.
    Drain(oneshot::Sender<()>),
    /// Makes a checkpoint now. The reply is sent when it is on disk or was abandoned.
    Checkpoint(oneshot::Sender<bool>),
    Tick,
}

/// The result of a commit, with its units.
pub struct Outcome {
    units: Vec<Unit>,
    gave_way: bool,
    result: Result<Committed, CommitError>,
    /// The last record of the store, which may be the receipt of a deletion.
    head: Seq,
    took: Span,
    at: Timestamp,
    /// The clock state that was written with it.
    clock_saved: Option<ages::Unsaved>,
    /// The revision of the record of losses that was written with it.
    losses_saved: u64,
}

pub struct Journal;

pub struct Arguments {
    pub env: Env,
    pub settings: Arc<Settings>,
    pub store: Arc<Mutex<Store>>,
    pub hlc: Hlc,
    /// Whether the start replayed events that no checkpoint contains.
    pub replayed: bool,
    pub next_seq: Seq,
    pub metrics: JournalMetrics,
    pub health: Arc<HealthState>,
    pub progress: Arc<JournalProgress>,
    pub acks: Arc<PendingAcks>,
    pub gate: Arc<CheckpointGate>,
    pub tracer: Option<Arc<Tracer>>,
    pub latencies: Arc<Latencies>,
    pub ages: Arc<Ages>,
    pub site: Arc<Site>,
}

pub struct State {
    env: Env,
    settings: Arc<Settings>,
    store: Arc<Mutex<Store>>,
    log: NodeLog,
    medium: Medium,
    worker: Box<dyn Worker>,
    group: Group<Unit>,
    parties: Parties,
    hlc: Hlc,
    /// Sequence number of the last record that is on disk.
    committed: Seq,
    waking_at: Option<Mono>,
    drains: Vec<oneshot::Sender<()>>,
    checkpoints: Checkpoints,
    saved: Saved,
    delivered: Delivered,
    reader: Reader,
    /// When the record of losses is next compared with the store.
    losses_due: Mono,
    retained_at: Mono,
    /// The last record at that time.
    retained_head: Seq,
    bytes_unretained: usize,
    metrics: JournalMetrics,
    health: Arc<HealthState>,
    progress: Arc<JournalProgress>,
    acks: Arc<PendingAcks>,
    gate: Arc<CheckpointGate>,
    tracer: Option<Arc<Tracer>>,
    latencies: Arc<Latencies>,
    ages: Arc<Ages>,
    site: Arc<Site>,
}

#[derive(Default)]
struct Checkpoints {
    last_id: u64,
    open: Option<OpenCheckpoint>,
    made_at: Mono,
    /// Bytes journaled since then.
    bytes_since: u64,
    /// The size of the last checkpoint.
    bytes_last: u64,
    /// How long the shards and windows took for it.
    took: Span,
    /// The replayed state must be saved soon; otherwise a node that loses power again and again would replay more each
    /// time.
    behind: bool,
    wanted: Vec<oneshot::Sender<bool>>,
}

struct OpenCheckpoint {
    id: u64,
    generation: u64,
    cursor: Seq,
    hlc: Hlc,
    started: Mono,
    missing: Vec<String>,
    parts: BTreeMap<String, Bytes>,
    /// Set when the checkpoint is being written: the state on disk afterwards.
    kept: Option<Saved>,
}

impl Actor for Journal {
    type Msg = JournalMsg;
    type State = State;
    type Arguments = Arguments;

    async fn pre_start(&self, me: &Address<JournalMsg>, args: Arguments) -> Handled<State> {
        crate::every(&args.env, TICK, me.clone(), || JournalMsg::Tick);
        let reader = args.store.lock().reader();
        let log = args.store.lock().log();
        let may_give_way = args.settings.store.when_full == crate::settings::WhenFull::DropOldest;
        let medium = args.env.disk.medium();
        Ok(State {
            log,
            medium,
            worker: args.env.blocking.worker("journal"),
            group: Group::new(Limit::of(&args.settings.store, medium), may_give_way),
            parties: Parties::default(),
            hlc: args.hlc,
            committed: Seq(args.next_seq.0 - 1),
            waking_at: None,
            drains: Vec::new(),
            checkpoints: Checkpoints { made_at: args.env.now(), behind: args.replayed, ..Checkpoints::default() },
            saved: Saved::read(&reader)?,
            delivered: Delivered::restore(&reader, &args.progress)?,
            reader,
            losses_due: Mono(0),
            retained_at: Mono(0),
            retained_head: Seq(0),
            bytes_unretained: 0,
            env: args.env,
            settings: args.settings,
            store: args.store,
            metrics: args.metrics,
            health: args.health,
            progress: args.progress,
            acks: args.acks,
            gate: args.gate,
            tracer: args.tracer,
            latencies: args.latencies,
            ages: args.ages,
            site: args.site,
        })
    }

    async fn handle(&self, me: &Address<JournalMsg>, msg: JournalMsg, state: &mut State) -> Handled {
        state.env.schedule_point().await;
        match msg {
            JournalMsg::Append(unit) => state.append(unit),
            JournalMsg::Done(outcome) => state.done(outcome, me),
            JournalMsg::Part { checkpoint, name, state: part } => state.part(checkpoint, name, part),
            JournalMsg::Pipeline { plane, is_stale } => {
                state.parties.connect(plane);
                state.checkpoints.give_up();
                state.saved.is_stale = is_stale && !planted::is(Bug::RebuildFromStaleCheckpoint);
                state.checkpoints.behind |= state.saved.is_stale;
            }
            JournalMsg::Retire(reply) => {
                state.parties.retire(reply);
                if state.checkpoints.open.as_ref().is_some_and(|open| open.kept.is_none()) {
                    state.checkpoints.give_up();
                }
            }
            JournalMsg::Space { free, total } => state.space(free, total),
            JournalMsg::Drain(reply) => state.drains.push(reply),
            JournalMsg::Checkpoint(reply) => {
                state.checkpoints.wanted.push(reply);
                state.barrier_if_due();
            }
            JournalMsg::Tick => state.tick(me),
        }
        state.commit_if_due(me);
        state.answer_drains();
        Ok(())
    }
}

impl State {
    fn append(&mut self, unit: Unit) {
        if !self.parties.accepts(&unit) {
            return;
        }
        if let Some(refused) = self.group.push(self.env.now(), unit) {
            self.metrics.refused.inc();
            self.tell(vec![refused], None);
        }
    }

    fn commit_if_due(&mut self, me: &Address<JournalMsg>) {
        match self.group.next(self.env.now()) {
            Next::Commit { units, give_way } => self.commit(units, give_way, me),
            Next::WaitUntil(at) if self.waking_at.is_none_or(|other| at < other) => {
                self.waking_at = Some(at);
                let (timer, me) = (self.env.clock.timer(at), me.clone());
                self.env.spawn(async move {
                    timer.await;
                    let _ = me.cast(JournalMsg::Tick);
                });
            }
            Next::WaitUntil(_) | Next::Nothing => {}
        }
    }

    fn commit(&mut self, mut units: Vec<Unit>, give_way: bool, me: &Address<JournalMsg>) {
        let wall_ms = self.env.wall().as_millis();
        let mut commit = Commit { now_ms: self.ages.stamp_ms(), ..Commit::default() };
        for unit in &mut units {
            for record in &mut unit.work.records {
                self.hlc = self.hlc.tick(wall_ms);
                record.hlc = self.hlc;
            }
            unit.lend(&mut commit);
        }
        commit.behind_s = self.hlc.ahead_of(wall_ms);
        commit.clock = ClockState::of(self.env.clock.synchronization());
        let at = self.hlc.committed_at(commit.behind_s);
        let now = self.env.now();
        let bytes: usize = units.iter().map(|unit| unit.bytes).sum();
        self.bytes_unretained += bytes;
        let is_time = give_way || now.since(self.retained_at) >= RETAIN_EVERY;
        if is_time || self.bytes_unretained as u64 >= self.settings.retention.raw.max_bytes / RETAIN_SHARES {
            self.bytes_unretained = 0;
            let mut retention = self.ages.spare(crate::retention_of(&self.settings.retention));
            // Records that no other node has are not deleted because of their age. Quotas and a full disk still apply.
            let copied = !self.has_replicas() || self.acks.confirmed() >= self.retained_head;
            if !copied || !is_time {
                retention.rules.iter_mut().for_each(|rule| rule.max_age_ms = i64::MAX);
            }
            commit.retain = Some(retention);
        }
        if is_time {
            self.retained_at = now;
            self.retained_head = self.committed;
            commit.puts.extend(self.delivered.take_unsaved(now, self.progress.delivered()));
        }
        commit.shed = give_way
            .then(|| Shed { elsewhere: self.elsewhere(), ..Shed::when_full((2 * bytes as u64).max(SHED_BYTES_MIN)) });
        let clock_saved = self.ages.to_save();
        commit.puts.extend(clock_saved.iter().flat_map(ages::Unsaved::puts));
        let losses_saved = losses::stage(&self.env, &mut commit.puts);
        let (store, clock, me) = (self.store.clone(), self.env.clock.clone(), me.clone());
        let site = self.site.clone();
        let reader = self.reader.clone();
        self.metrics.commit_units.observe(units.len() as f64);
        self.worker.run(Box::new(move || {
            let started = clock.now();
            let mut store = store.lock();
            let shared = site.stage(&mut commit, store.usage().dead_letters.next_id, &reader);
            let result = store.commit(&commit);
            let head = Seq(store.usage().next_seq.0 - 1);
            drop(store);
            let took = clock.now().since(started);
            if result.is_err() {
                give_back(&mut units, commit);
            } else {
                site.rows.committed(&shared);
            }
            let _ = me.cast(JournalMsg::Done(Outcome {
                units,
                gave_way: give_way,
                result,
                head,
                took,
                at,
                clock_saved,
                losses_saved,
            }));
        }));
    }

    fn has_replicas(&self) -> bool {
        !self.progress.is_alone() && self.settings.membership.as_ref().is_some_and(|membership| membership.replicas > 0)
    }

    /// By track, the last record that the cloud or the replicas have.
    fn elsewhere(&self) -> [Seq; 2] {
        let replicated = if self.has_replicas() { self.acks.confirmed() } else { Seq(0) };
        self.progress.delivered().map(|delivered| delivered.max(replicated))
    }

    fn done(&mut self, outcome: Outcome, me: &Address<JournalMsg>) {
        let (now, at) = (self.env.now(), outcome.at);
        self.metrics.commit_seconds.observe(outcome.took.as_secs_f64());
        match outcome.result {
            Ok(committed) => {
                self.health.beat(now);
                self.committed = outcome.head.max(self.committed);
                self.metrics.committed(&committed);
                outcome.clock_saved.into_iter().for_each(|saved| self.ages.saved(saved));
                self.env.losses.lock().saved(outcome.losses_saved);
                if !committed.dropped.is_empty() || committed.dead_letters_dropped > 0 {
                    self.losses_due = now;
                }
                self.checkpoints.bytes_since += committed.bytes;
                if matches!(self.group.room(), Room::Refusing { .. } | Room::Failing { .. }) {
                    tracing::info!(committed = committed.records, "the journal accepts events again");
                }
                self.group.committed(now);
                self.group.pace.committed(now, self.log.wear().unwrap_or_default());
                self.env.trace.event("committed", &self.committed.0.to_le_bytes());
                if let Some(tracer) = &self.tracer {
                    tracer.committed(unit::traces(&outcome.units, committed.first));
                }
                if let Some(arrived) = outcome.units.iter().filter_map(|unit| unit.work.arrived).min() {
                    self.latencies.committed(committed.first..=self.committed, arrived);
                }
                self.progress.committed(self.committed);
                if outcome.units.iter().any(|unit| unit.party == Party::Checkpoint) {
                    let saved = self.checkpoints.open.as_mut().and_then(|open| open.kept.take());
                    self.checkpoints.done(true, now);
                    if let Some(saved) = saved {
                        saved.current.iter().for_each(|row| self.progress.saved(Seq(row.cursor)));
                        self.saved = saved;
                    }
                }
                self.tell(outcome.units, Some(at));
                self.barrier_if_due();
            }
            Err(CommitError::Full { shed, .. }) => {
                // The deletions are a transaction of their own, so their receipts are stored.
                if outcome.head > self.committed {
                    self.committed = outcome.head;
                    self.progress.committed(self.committed);
                }
                self.metrics.dropped(&shed);
                tracing::warn!(outcome.gave_way, "the disk is full (MP0401)");
                self.metrics.full.inc();
                let refused = self.group.failed_full(now, outcome.units, outcome.gave_way);
                self.set_back(refused);
                self.health.beat(now);
            }
            Err(error @ (CommitError::Io { .. } | CommitError::Unusable { .. })) => {
                let cause = std::error::Error::source(&error).map(ToString::to_string);
                tracing::error!(%error, cause, "commit failed; refusing events until a commit succeeds (MP0405)");
                self.metrics.failed.inc();
                self.health.beat(now);
                self.health.fail(cause.map_or_else(|| error.to_string(), |cause| format!("{error}: {cause}")));
                let refused = self.group.failed_disk(now, outcome.units);
                self.set_back(refused);
            }
            Err(error) => {
                tracing::error!(%error, "commit failed; refusing its units (MP0402)");
                self.metrics.failed.inc();
                self.checkpoints.give_up();
                self.health.fail(error.to_string());
                self.group.committed(now);
                self.tell(outcome.units, None);
            }
        }
        self.show_room();
        self.commit_if_due(me);
    }

    /// Updates health and metrics from the state of the queue.
    fn show_room(&self) {
        self.metrics.refusing.set(i64::from(matches!(self.group.room(), Room::Refusing { .. })));
        self.health.set_room(self.group.room());
    }

    /// Handles a commit that failed and wrote nothing: units that the sender can resend are refused, the others are
    /// retried.
    fn set_back(&mut self, refused: Vec<Unit>) {
        self.checkpoints.give_up();
        self.metrics.refused.inc_by(refused.len() as u64);
        self.tell(refused, None);
    }

    /// Sends each party one verdict per commit. `stored` is the time of the commit, if it succeeded.
    fn tell(&mut self, units: Vec<Unit>, stored: Option<Timestamp>) {
        let (stored, at) = (stored.is_some(), stored.unwrap_or_default());
        let disk_fails = !stored && matches!(self.group.room(), Room::Failing { .. });
        let (through, next_due) = (self.committed, self.group.pace.due());
        self.parties.report(units, &Verdict { units: Vec::new(), stored, disk_fails, through, at, next_due });
    }

    fn space(&mut self, free: u64, total: u64) {
        let reserve = DiskSpace { free, total }.reserve(self.settings.store.min_free_bytes);
        self.metrics.disk_free.set(free as i64);
        self.group.space(self.env.now(), free, reserve);
        self.show_room();
    }

    fn tick(&mut self, me: &Address<JournalMsg>) {
        let now = self.env.now();
        if self.waking_at.is_some_and(|at| at <= now) {
            self.waking_at = None;
        }

        if self.group.is_idle() && !matches!(self.group.room(), Room::Failing { .. }) {
            self.health.beat(now);
            if losses::are_due(&self.env) || self.ages.to_save().is_some() || self.log.is_held_up_by_journal() {
                // Any commit writes the losses and the clock state, and frees the log; here an empty unit causes one.
                self.append(Unit::other(Class::State, Work::default()));
            }
        }
        // The budget of an unknown medium is a guess.
        let is_known = self.settings.store.write_bytes_per_day.is_some() || self.medium != Medium::Unknown;
        self.health.set_overdrawn(self.group.pace.overdrawn_budget(now).filter(|_| is_known));
        if now >= self.losses_due && losses::follow_store(&self.env, &self.reader).is_ok() {
            self.losses_due = now.after(LOSSES_EVERY);
        }
        let (disk, me) = (self.env.disk.clone(), me.clone());
        self.env.blocking.run(Box::new(move || {
            if let Ok(space) = disk.space() {
                let _ = me.cast(JournalMsg::Space { free: space.free, total: space.total });
            }
        }));
        if self.checkpoints.open.as_ref().is_some_and(|open| now.since(open.started) > CHECKPOINT_TIMEOUT) {
            tracing::warn!("checkpoint timed out and was abandoned");
            self.checkpoints.give_up();
        }
        self.keep_checkpoint();
        self.barrier_if_due();
    }

    /// Sends a barrier between two commits: the checkpoint contains everything reported before it, and nothing after
    /// it.
    fn barrier_if_due(&mut self) {
        let (now, settings) = (self.env.now(), &self.settings.checkpoint);
        let checkpoints = &mut self.checkpoints;
        let by_time = now.since(checkpoints.made_at) >= settings.every && checkpoints.bytes_since > 0;
        let pause = CHECKPOINT_PAUSE.max(Span(checkpoints.took.0.saturating_mul(CHECKPOINT_PAUSE_FACTOR)));
        let has_paused = now.since(checkpoints.made_at) >= pause;
        // A large checkpoint is worth more events, which a restart then processes again.
        let enough = settings.after_bytes.max(checkpoints.bytes_last.saturating_mul(CHECKPOINT_SHARE));
        let by_bytes = checkpoints.bytes_since >= enough && has_paused;
        let due = by_time || by_bytes || checkpoints.behind || !checkpoints.wanted.is_empty();
        let Some(plane) = self.parties.plane().filter(|_| due && checkpoints.open.is_none()) else { return };
        checkpoints.last_id += 1;
        checkpoints.bytes_since = 0;
        checkpoints.open = Some(OpenCheckpoint {
            id: checkpoints.last_id,
            generation: plane.generation,
            cursor: self.committed,
            hlc: self.hlc,
            started: now,
            missing: plane.part_names(),
            parts: BTreeMap::new(),
            kept: None,
        });
        plane.barrier(checkpoints.last_id);
    }

    fn part(&mut self, checkpoint: u64, name: String, part: Bytes) {
        let Some(open) = self.checkpoints.open.as_mut().filter(|open| open.id == checkpoint) else { return };
        open.missing.retain(|missing| *missing != name);
        open.parts.insert(name, part);
        self.checkpoints.took = self.env.now().since(open.started);
        self.keep_checkpoint();
    }

    /// Writes a complete checkpoint, unless windows are about to change.
    fn keep_checkpoint(&mut self) {
        let Some(open) = self.checkpoints.open.as_mut() else { return };
        if open.kept.is_some() || !open.missing.is_empty() || self.gate.is_suspended() {
            return;
        }
        let (checkpoint, generation) = (open.id, open.generation);
        let parts = std::mem::take(&mut open.parts);
        self.checkpoints.bytes_last = parts.values().map(|part| part.len() as u64).sum();
        let row = CheckpointRow {
            cursor: open.cursor.0,
            shards: self.settings.shards as u32,
            parts: parts.keys().cloned().collect(),
            hlc: open.hlc.0,
            slot: 0,
        };
        let saved = self.saved.next(row, self.progress.compared());
        if planted::is(Bug::CursorOutsideTransaction) {
            let commit = Commit { puts: saved.puts(), now_ms: self.env.wall().as_millis(), ..Commit::default() };
            let store = self.store.clone();
            self.worker.run(Box::new(move || {
                let _ = store.lock().commit(&commit);
            }));
        }
        let slot = saved.current.as_ref().map_or(0, |row| row.slot);
        let mut puts: Vec<Put> = parts
            .into_iter()
            .map(|(name, part)| Put { table: Table::Checkpoints, key: part_key(slot, &name), value: Some(part) })
            .collect();
        puts.extend(saved.puts());
        open.kept = Some(saved);
        // The unit goes to the end of the queue: everything that the parts depend on is committed with it or before it.
        let work = Work { puts, ..Work::default() };
        let unit = Unit::new(Party::Checkpoint, checkpoint, generation, Class::State, work);
        self.group.push(self.env.now(), unit);
    }

    fn answer_drains(&mut self) {
        if self.group.is_idle() {
            self.drains.drain(..).for_each(|reply| {
                let _ = reply.send(());
            });
        }
    }
}

impl Checkpoints {
    fn done(&mut self, made: bool, now: Mono) {
        self.open = None;
        if made {
            self.behind = false;
            self.made_at = now;
        }
        for reply in self.wanted.drain(..) {
            let _ = reply.send(made);
        }
    }

    fn give_up(&mut self) {
        if self.open.take().is_some() {
            for reply in self.wanted.drain(..) {
                let _ = reply.send(false);
            }
        }
    }
}
