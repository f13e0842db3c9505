//! The actor of one site, which owns the ledger of the site's journals.
//!
//! Deliveries for a journal wait until the worker of its replica is free. Then all of them are written in one
//! transaction, together with the account of the journal, and the acknowledgements are sent after the commit. The
//! transaction ignores records that are already stored, by their sequence number.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, PoisonError},
};

use async_trait::async_trait;
use millpond_actors::feed::Ready;
use millpond_core::{
    ids::{Origin, Seq},
    planted::{self, Bug},
    record::{self, Class, Track},
    time::Span,
    window::WindowSpec,
};
use millpond_env::{Mono, Worker};
use millpond_proto::{
    RangeSet,
    replication::{JournalId, RunKey},
    sites::policy::class_of,
    uplink::{Brought, Delivery, JOURNALS_MAX, Lane, RANGES_MAX, Receipt, Sent, account::Account},
    wire::Stored,
};
use millpond_store::{Put, Reader, ReplicaCommit, ReplicaCommitted, Retention, Table, Usage};
use ractor::{Actor, ActorProcessingErr, ActorRef};
use tokio::sync::{Notify, OwnedSemaphorePermit, mpsc, oneshot};

use super::{Inner, JournalLine, archive::Archivable, causal_order};
use crate::mesh::replicas;

/// The row of the account in the replica's [`Table::Meta`].
pub const ACCOUNT: &[u8] = b"cloud/account";
/// How often archived records that are old enough are deleted from a replica.
const RETAIN_EVERY: Span = Span::from_secs(60);
const MEASURE_EVERY: Span = Span::from_secs(1);
/// When a node has not delivered its records itself for this long, the archive treats its events as final.
const ABSENCE: Span = Span::from_secs(86_400);

pub(super) enum SiteMsg {
    /// What the cloud has of the site.
    Ledger(oneshot::Sender<Vec<Brought>>),
    Begin(Begin),
    Arrived(Box<Arrived>),
    /// A stream has closed.
    End(u64),
    Opened(JournalId, Box<Result<Opened, String>>),
    Committed(JournalId, Box<Result<(ReplicaCommitted, Usage), String>>),
    /// The journals with results that can be applied.
    ToApply(oneshot::Sender<causal_order::Due>),
    Applied(JournalId, causal_order::Done),
    Lines(oneshot::Sender<Vec<JournalLine>>),
    ToArchive(oneshot::Sender<Vec<Archivable>>),
    /// The archive has all events of a journal up to this record.
    Archived(JournalId, Seq),
    /// The last records of each journal that can be forwarded to sinks.
    Ready(oneshot::Sender<Vec<Ready>>),
    /// Deletes all archived events from the replicas. The sender is dropped when that is done.
    Purge(oneshot::Sender<()>),
}

/// A node wants to deliver a lane of a journal.
pub(super) struct Begin {
    pub journal_id: JournalId,
    pub lane: Lane,
    pub from: Origin,
    pub name: String,
    pub windows: Vec<WindowSpec>,
    /// The number of the stream, or why it is refused.
    pub reply: oneshot::Sender<Result<u64, Receipt>>,
}

pub(super) struct Arrived {
    pub journal_id: JournalId,
    pub lane: Lane,
    pub delivery: Delivery,
    /// Released when the delivery is on disk and this is dropped.
    pub _credit: Option<OwnedSemaphorePermit>,
    pub receipts: mpsc::UnboundedSender<Receipt>,
}

/// A replica, with the account and usage that its file contains.
pub(super) struct Opened {
    open: replicas::Open,
    account: Account,
    usage: Usage,
}

pub(super) struct Site;

pub(super) struct State {
    cloud: Arc<Inner>,
    site: String,
    me: ActorRef<SiteMsg>,
    journals: BTreeMap<JournalId, Entry>,
    streams: BTreeMap<u64, (JournalId, Origin)>,
    next_stream: u64,
    /// Wakes the task that applies results.
    apply: Arc<Notify>,
    /// Classes that must not be stored in this region.
    kept_out: Vec<Class>,
    /// When the gauges were last updated.
    measured_at: Mono,
}

struct Entry {
    worker: Box<dyn Worker>,
    open: Option<(replicas::Open, Reader)>,
    account: Account,
    covered: [RangeSet; 2],
    usage: Usage,
    queue: Vec<Arrived>,
    /// The account differs from the one on disk.
    unsaved: bool,
    busy: Option<Busy>,
    by: BTreeMap<Origin, BTreeSet<u64>>,
    idle_since: Mono,
    /// The archive has all events up to here, so retention may delete them.
    archived: Seq,
    retained_at: Mono,
}

/// The deliveries that the running commit will acknowledge.
struct Busy {
    waiting: Vec<(Option<Stored>, Arrived)>,
    before: Account,
}

#[async_trait]
impl Actor for Site {
    type Msg = SiteMsg;
    type State = State;
    type Arguments = (Arc<Inner>, String);

    async fn pre_start(
        &self,
        me: ActorRef<SiteMsg>,
        (cloud, site): (Arc<Inner>, String),
    ) -> Result<State, ActorProcessingErr> {
        let known: Vec<JournalId> = cloud
            .shelf
            .all()
            .into_iter()
            .filter(|(name, _)| *name == site)
            .flat_map(|(_, journal_ids)| journal_ids.into_iter().map(|(journal_id, _)| journal_id))
            .collect();
        let apply = Arc::new(Notify::new());
        cloud.env.spawn(causal_order::apply(cloud.clone(), site.clone(), me.clone(), apply.clone()));
        let (journals, streams) = (BTreeMap::new(), BTreeMap::new());
        let (kept_out, measured_at) = (cloud.settings.kept_out(&site), cloud.env.now());
        let mut state = State { cloud, site, me, journals, streams, next_stream: 1, apply, kept_out, measured_at };
        known.into_iter().for_each(|journal_id| state.open(journal_id));
        Ok(state)
    }

    async fn handle(&self, _: ActorRef<SiteMsg>, msg: SiteMsg, state: &mut State) -> Result<(), ActorProcessingErr> {
        state.cloud.env.schedule_point().await;
        match msg {
            SiteMsg::Ledger(reply) => drop(reply.send(state.brought())),
            SiteMsg::Begin(begin) => state.begin(begin),
            SiteMsg::Arrived(arrived) => state.arrived(*arrived),
            SiteMsg::End(stream) => state.end(stream),
            SiteMsg::Opened(journal_id, opened) => state.opened(journal_id, *opened),
            SiteMsg::Committed(journal_id, result) => state.committed(journal_id, *result),
            SiteMsg::ToApply(reply) => drop(reply.send(state.due())),
            SiteMsg::Applied(journal_id, done) => state.applied(journal_id, done),
            SiteMsg::Lines(reply) => drop(reply.send(state.lines())),
            SiteMsg::ToArchive(reply) => drop(reply.send(state.to_archive())),
            SiteMsg::Archived(journal_id, through) => state.archived(journal_id, through),
            SiteMsg::Ready(reply) => drop(reply.send(state.ready())),
            SiteMsg::Purge(reply) => state.purge(reply),
        }
        Ok(())
    }

    async fn post_stop(&self, _: ActorRef<SiteMsg>, state: &mut State) -> Result<(), ActorProcessingErr> {
        // Wakes the applier, which ends when the actor no longer responds.
        state.apply.notify_one();
        Ok(())
    }
}

impl State {
    /// Opens the replica of a journal, creating it if it does not exist.
    fn open(&mut self, journal_id: JournalId) {
        if self.journals.contains_key(&journal_id) {
            return;
        }
        let worker = self.cloud.env.blocking.worker("site");
        let (shelf, site, me) = (self.cloud.shelf.clone(), self.site.clone(), self.me.clone());
        worker.run(Box::new(move || {
            let opened = shelf.copy(&site, journal_id).and_then(read_account);
            let _ = me.cast(SiteMsg::Opened(journal_id, Box::new(opened)));
        }));
        let entry = Entry {
            worker,
            open: None,
            account: Account::default(),
            covered: Default::default(),
            usage: Usage::default(),
            queue: Vec::new(),
            unsaved: false,
            busy: None,
            by: BTreeMap::new(),
            idle_since: self.cloud.env.now(),
            archived: Seq(0),
            retained_at: self.cloud.env.now(),
        };
        self.journals.insert(journal_id, entry);
    }

    fn opened(&mut self, journal_id: JournalId, opened: Result<Opened, String>) {
        match opened {
            Ok(Opened { open, account, usage }) => {
                let Some(entry) = self.journals.get_mut(&journal_id) else { return };
                for copied in &open.copied {
                    entry.covered[copied.track as usize] = copied.covered.clone();
                }
                // The name from the first request is newer than the one in the file.
                let name = std::mem::take(&mut entry.account.name);
                entry.account = account;
                if !name.is_empty() && entry.account.name != name {
                    (entry.account.name, entry.unsaved) = (name, true);
                }
                entry.usage = usage;
                let reader = open.reader.clone();
                entry.open = Some((open, reader));
                self.apply.notify_one();
                self.work(journal_id);
            }
            Err(why) => {
                tracing::error!(site = self.site, origin = %journal_id.origin, why, "a replica could not be opened");
                if let Some(entry) = self.journals.remove(&journal_id) {
                    entry.queue.iter().for_each(|arrived| refuse(arrived, &why));
                }
            }
        }
    }

    fn brought(&self) -> Vec<Brought> {
        let now = self.cloud.env.now();
        let open = self.journals.iter().filter(|(_, entry)| entry.open.is_some());
        let brought = |(journal_id, entry): (&JournalId, &Entry)| {
            let ranges = |track: Track| {
                let covered = &entry.covered[track as usize];
                covered.iter().skip(covered.len().saturating_sub(RANGES_MAX)).collect()
            };
            let by = entry.by_whom(*journal_id);
            let idle = if by.is_some() { 0 } else { now.since(entry.idle_since).0 / 1_000_000 };
            Brought {
                origin: journal_id.origin,
                incarnation: journal_id.incarnation,
                ranges: [ranges(Track::Results), ranges(Track::Raw)],
                by,
                idle_ms: idle.max(0) as u64,
            }
        };
        open.map(brought).collect()
    }

    fn begin(&mut self, begin: Begin) {
        let Begin { journal_id, lane, from, name, windows, reply } = begin;
        if !self.journals.contains_key(&journal_id) && self.journals.len() >= JOURNALS_MAX {
            let why = format!("the cloud already has {JOURNALS_MAX} journals of this site, which is the maximum");
            let _ = reply.send(Err(Receipt::Refused { why }));
            return;
        }
        self.open(journal_id);
        let Some(entry) = self.journals.get_mut(&journal_id) else { return };
        // The node that wrote the journal has priority over other nodes.
        if from != journal_id.origin && entry.by_whom(journal_id).is_some_and(|by| by != from) {
            let _ = reply.send(Err(Receipt::Taken { retry_ms: 2_000 }));
            return;
        }
        if !name.is_empty() && entry.account.name != name {
            (entry.account.name, entry.unsaved) = (name, true);
        }
        let stream = self.next_stream;
        self.next_stream += 1;
        entry.by.entry(from).or_default().insert(stream);
        self.streams.insert(stream, (journal_id, from));
        if lane == Lane::Results && from == journal_id.origin {
            self.keep_windows(windows);
        }
        let _ = reply.send(Ok(stream));
        self.measure();
    }

    fn keep_windows(&self, windows: Vec<WindowSpec>) {
        let (env, shelf, site) = (self.cloud.env.clone(), self.cloud.shelf.clone(), self.site.clone());
        self.cloud.env.spawn(async move {
            let name = site.clone();
            if let Some(Err(error)) = env.unblock(move || shelf.keep_windows(&name, windows)).await {
                tracing::warn!(site, %error, "the window definitions of a site could not be saved");
            }
        });
    }

    fn end(&mut self, stream: u64) {
        let Some((journal_id, from)) = self.streams.remove(&stream) else { return };
        let now = self.cloud.env.now();
        if let Some(entry) = self.journals.get_mut(&journal_id) {
            if let Some(streams) = entry.by.get_mut(&from) {
                streams.remove(&stream);
                if streams.is_empty() {
                    entry.by.remove(&from);
                }
            }
            if entry.by.is_empty() {
                entry.idle_since = now;
            }
        }
        self.measure();
    }

    fn arrived(&mut self, mut arrived: Arrived) {
        let journal_id = arrived.journal_id;
        if !self.journals.contains_key(&journal_id) {
            return refuse(&arrived, "the replica is not open");
        }
        if let Delivery::Sent(sent) = &arrived.delivery {
            let key = RunKey::of(&sent.run);
            if key.journal_id != journal_id || key.track != arrived.lane.track() || !sent.is_sound() {
                self.cloud.measures.refused.with_label_values(&[&self.site]).inc();
                return refuse(&arrived, "the run is malformed or belongs to another lane");
            }
        }
        self.keep_out(&mut arrived);
        if planted::is(Bug::ReceiptBeforeCommit)
            && let Delivery::Sent(sent) = &arrived.delivery
        {
            let _ = arrived.receipts.send(Receipt::Stored(stored_of(sent)));
        }
        if let Some(entry) = self.journals.get_mut(&journal_id) {
            entry.queue.push(arrived);
        }
        self.work(journal_id);
    }

    /// Removes records that must not be stored in this region. They count as kept at the site.
    fn keep_out(&self, arrived: &mut Arrived) {
        if self.kept_out.is_empty() {
            return;
        }
        let Delivery::Sent(sent) = &mut arrived.delivery else { return };
        let mut passed: RangeSet = sent.passed.iter().copied().collect();
        sent.run.records.retain(|record| {
            let stays = self.kept_out.contains(&class_of(record.kind));
            if stays {
                passed.insert(record.seq.0, record.seq.0);
            }
            !stays
        });
        sent.passed = passed.iter().collect();
    }

    /// Commits the waiting deliveries, unless a commit for this journal is running.
    fn work(&mut self, journal_id: JournalId) {
        let (wall, now, ages) = (self.cloud.env.wall(), self.cloud.env.now(), &self.cloud.ages);
        let Some(entry) = self.journals.get_mut(&journal_id) else { return };
        let Some((open, _)) = &entry.open else { return };
        if entry.busy.is_some() || (entry.queue.is_empty() && !entry.unsaved) {
            return;
        }
        let before = entry.account.clone();
        let (mut runs, mut waiting, mut covered) = (Vec::new(), Vec::new(), entry.covered.clone());
        for mut arrived in std::mem::take(&mut entry.queue) {
            match &mut arrived.delivery {
                // Packed deliveries are unpacked in `ingest`.
                Delivery::Packed(_) => {}
                Delivery::Head(head) => {
                    entry.account.heard(*head, wall.as_millis());
                    waiting.push((None, arrived));
                }
                Delivery::Sent(sent) => {
                    let (track, first, last) = (sent.run.track as usize, sent.run.first.0, sent.run.last.0);
                    let fresh: RangeSet = covered[track].gaps(first, last).into_iter().collect();
                    let passed: RangeSet = sent.passed.iter().copied().collect();
                    entry.account.passed += fresh.intersection(&passed).count();
                    covered[track].insert(first, last);
                    let stored = stored_of(sent);
                    let empty = sent.run.records.is_empty();
                    let run = millpond_proto::wire::Run {
                        records: std::mem::take(&mut sent.run.records),
                        ..sent.run.clone()
                    };
                    if !fresh.is_empty() || !empty {
                        runs.push(replicas::replica_run(run));
                    }
                    waiting.push((Some(stored), arrived));
                }
            }
        }
        entry.account.settle(covered[Track::Results as usize].prefix_end());
        if runs.is_empty() && entry.account == before && !entry.unsaved {
            // All deliveries are already on disk.
            waiting.into_iter().for_each(|(stored, arrived)| confirm(stored, &arrived));
            return;
        }
        let puts =
            vec![Put { table: Table::Meta, key: ACCOUNT.to_vec(), value: Some(record::encode(&entry.account).into()) }];
        entry.unsaved = false;
        entry.busy = Some(Busy { waiting, before });
        let retains = entry.archived > Seq(0) && now.since(entry.retained_at) >= RETAIN_EVERY;
        let retain = retains.then(|| ages.spare(self.cloud.retention));
        if retains {
            entry.retained_at = now;
        }
        let keep_from = Some(entry.archived.next());
        let commit =
            ReplicaCommit { runs, puts, retain, keep_from, now_ms: ages.stamp_ms(), ..ReplicaCommit::default() };
        let (replica, me) = (open.replica.clone(), self.me.clone());
        entry.worker.run(Box::new(move || {
            let mut replica = replica.lock().unwrap_or_else(PoisonError::into_inner);
            let result = replica.commit(&commit).map_err(|error| error.to_string());
            let result = result.map(|committed| (committed, replica.usage()));
            drop(replica);
            let _ = me.cast(SiteMsg::Committed(journal_id, Box::new(result)));
        }));
    }

    fn committed(&mut self, journal_id: JournalId, result: Result<(ReplicaCommitted, Usage), String>) {
        let Some(entry) = self.journals.get_mut(&journal_id) else { return };
        let Some(Busy { waiting, before }) = entry.busy.take() else { return };
        match result {
            Ok((committed, usage)) => {
                let events = |usage: &Usage| usage.class(Class::Raw).events;
                let site = [&*self.site];
                self.cloud.measures.records.with_label_values(&site).inc_by(committed.records);
                let more = events(&usage).saturating_sub(events(&entry.usage));
                self.cloud.measures.events.with_label_values(&site).inc_by(more);
                if committed.covered.is_empty() && waiting.iter().any(|(stored, _)| stored.is_some()) {
                    self.cloud.measures.twice.with_label_values(&site).inc();
                }
                for (track, first, last) in &committed.covered {
                    entry.covered[*track as usize].insert(first.0, last.0);
                }
                entry.usage = usage;
                waiting.into_iter().for_each(|(stored, arrived)| confirm(stored, &arrived));
                if committed.covered.iter().any(|(track, ..)| *track == Track::Results) {
                    self.apply.notify_one();
                }
                self.work(journal_id);
            }
            Err(why) => {
                tracing::error!(site = self.site, origin = %journal_id.origin, why, "deliveries could not be stored");
                entry.account = before;
                entry.unsaved = true;
                waiting.iter().for_each(|(_, arrived)| refuse(arrived, &why));
                // The next delivery retries the commit.
            }
        }
        // There may be thousands of commits per second.
        if self.cloud.env.now().since(self.measured_at) >= MEASURE_EVERY {
            self.measure();
        }
    }

    fn to_archive(&self) -> Vec<Archivable> {
        let now = self.cloud.env.now();
        let archivable = |(journal_id, entry): (&JournalId, &Entry)| {
            let (_, reader) = entry.open.as_ref()?;
            let silent =
                entry.by_whom(*journal_id) != Some(journal_id.origin) && now.since(entry.idle_since) >= ABSENCE;
            let through = if silent { u64::MAX - 1 } else { entry.account.settled.0 };
            let all: RangeSet = [(1, through)].into_iter().filter(|(first, last)| first <= last).collect();
            let sure = entry.covered[Track::Raw as usize].intersection(&all);
            Some(Archivable { journal_id: *journal_id, reader: reader.clone(), sure })
        };
        self.journals.iter().filter_map(archivable).collect()
    }

    fn archived(&mut self, journal_id: JournalId, through: Seq) {
        if let Some(entry) = self.journals.get_mut(&journal_id) {
            entry.archived = entry.archived.max(through);
        }
    }

    fn ready(&self) -> Vec<Ready> {
        let ready = |(&JournalId { origin, incarnation }, entry): (&JournalId, &Entry)| {
            let (site, reader) = (self.site.to_string(), entry.open.as_ref()?.1.clone());
            let raw = Seq(entry.covered[Track::Raw as usize].prefix_end().min(entry.account.settled.0));
            Some(Ready { site, origin, incarnation, reader, results: entry.account.applied, raw })
        };
        self.journals.iter().filter_map(ready).collect()
    }

    /// Each replica is purged by its own worker, after its pending commits.
    fn purge(&self, reply: oneshot::Sender<()>) {
        let done = Arc::new(Mutex::new(Some(reply)));
        let mut retention = Retention::default();
        // Deletes every record, whatever its timestamp.
        retention.rules[Class::Raw as usize].max_age_ms = i64::MIN + 1;
        let now_ms = self.cloud.ages.stamp_ms();
        for entry in self.journals.values().filter(|entry| entry.archived > Seq(0)) {
            let Some((open, _)) = &entry.open else { continue };
            let (replica, done) = (open.replica.clone(), done.clone());
            let (retain, keep_from) = (Some(retention), Some(entry.archived.next()));
            let commit = ReplicaCommit { retain, keep_from, now_ms, ..ReplicaCommit::default() };
            entry.worker.run(Box::new(move || {
                let purged = replica.lock().unwrap_or_else(PoisonError::into_inner).commit(&commit);
                if let Err(error) = purged {
                    tracing::warn!(%error, "archived events could not be deleted from a replica");
                }
                // The last worker drops the sender, which completes the request.
                drop(done);
            }));
        }
        drop(done);
    }

    fn due(&self) -> causal_order::Due {
        let mut due = causal_order::Due::default();
        for (journal_id, entry) in &self.journals {
            let Some((_, reader)) = &entry.open else { continue };
            let through = Seq(entry.covered[Track::Results as usize].prefix_end());
            due.applied.insert(*journal_id, entry.account.applied);
            if entry.account.applied < through {
                due.journals.push((*journal_id, reader.clone(), entry.account.applied.next(), through));
            }
        }
        due
    }

    fn applied(&mut self, journal_id: JournalId, done: causal_order::Done) {
        let Some(entry) = self.journals.get_mut(&journal_id) else { return };
        entry.account.applied = entry.account.applied.max(done.through);
        done.dropped.iter().for_each(|range| entry.account.dropped(range));
        entry.account.quarantined += done.unreadable;
        entry.unsaved = true;
        // Otherwise saved with the next commit. After a crash, results since then are applied again.
        if !done.dropped.is_empty() {
            self.work(journal_id);
        }
    }

    fn lines(&self) -> Vec<JournalLine> {
        let line = |(journal_id, entry): (&JournalId, &Entry)| {
            let class = |class: &millpond_store::ClassUsage| {
                class.records + class.dropped.iter().map(|dropped| dropped.records).sum::<u64>()
            };
            let delivered = entry.usage.classes.iter().map(class).sum();
            JournalLine {
                journal_id: *journal_id,
                account: entry.account.clone(),
                line: entry.account.line([&entry.covered[0], &entry.covered[1]], delivered),
                by: entry.by_whom(*journal_id),
                applied: entry.account.applied.0,
            }
        };
        self.journals.iter().map(line).collect()
    }

    fn measure(&mut self) {
        self.measured_at = self.cloud.env.now();
        self.cloud.measures.show(&self.site, &self.lines());
    }
}

impl Entry {
    fn by_whom(&self, journal_id: JournalId) -> Option<Origin> {
        let own = self.by.contains_key(&journal_id.origin).then_some(journal_id.origin);
        own.or_else(|| self.by.keys().next().copied())
    }
}

fn read_account(open: replicas::Open) -> Result<Opened, String> {
    let account = account_of(&open.reader)?;
    let usage = open.reader.stats().map_err(|error| error.to_string())?;
    Ok(Opened { open, account, usage })
}

/// The account in a replica. It is empty before the first commit.
///
/// # Errors
/// When the replica cannot be read.
pub fn account_of(copy: &Reader) -> Result<Account, String> {
    let row = copy.get(Table::Meta, ACCOUNT).map_err(|error| error.to_string())?;
    let account = row.map(|row| record::decode(&row)).transpose().map_err(|error| error.to_string())?;
    Ok(account.unwrap_or_default())
}

fn stored_of(sent: &Sent) -> Stored {
    let run = &sent.run;
    Stored { origin: run.origin, incarnation: run.incarnation, track: run.track, first: run.first, last: run.last }
}

fn confirm(stored: Option<Stored>, arrived: &Arrived) {
    if let Some(stored) = stored {
        let _ = arrived.receipts.send(Receipt::Stored(stored));
    }
}

fn refuse(arrived: &Arrived, why: &str) {
    let _ = arrived.receipts.send(Receipt::Refused { why: why.to_owned() });
}
