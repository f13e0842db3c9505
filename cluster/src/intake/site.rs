//! The actor of one site, which owns the ledger of the site's journals. It writes what each [`Intake`] decides to the
//! journal's replica, and sends the acknowledgements. The transaction ignores records that are already stored.

mod timelines;

use std::{collections::BTreeMap, sync::Arc};

use millpond_actors::supervision::{Actor, Address, Handled};
use millpond_core::{
    epoch::Timeline,
    ids::{Origin, Seq},
    planted::{self, Bug},
    ranges::RangeSet,
    record::{self, Class, Track},
    time::Span,
    window::WindowSpec,
};
use millpond_env::Mono;
use millpond_link::uplink::{
    Brought, Delivery, JOURNALS_MAX, Lane, RANGES_MAX, Receipt, Sent,
    account::Account,
    causal_order::Applied,
    intake::{Holding, Intake, Next, Waiting},
};
use millpond_mesh::{
    replication::JournalId,
    timelines::{Extent, Told},
    wire::Record,
};
use millpond_store::{
    ClassUsage, CommitError, Reader, ReplicaCommit, ReplicaCommitted, ReplicaRun, ReplicaStore, Retention, RowKind,
    Rows, TIMELINE, Usage,
};
use prometheus::IntCounter;
use tokio::sync::{Notify, OwnedSemaphorePermit, mpsc, oneshot};

pub(super) use self::timelines::Telling;
use super::{
    Archivable, Happened, JournalBalance, Resent, Shared,
    causal_order::{self, Published},
    summaries,
};
use crate::mesh::replicas;

/// A row of the replica.
pub const ACCOUNT: Rows<Account> = Rows::new(RowKind::CloudAccount);
const OTHER_RECORDS: &str = "the receiver has other records under these numbers";
const MEASURE_EVERY: Span = Span::from_secs(1);
const REOPEN_AFTER: Span = Span::from_secs(1);

/// How long the lanes that send on one beat may be apart.
const GATHERING: Span = Span::from_millis(10);

pub(super) enum SiteMsg {
    /// What this node has of the site.
    Ledger(oneshot::Sender<Vec<Brought>>),
    Timelines(Box<Telling>),
    Begin(Begin),
    Arrived(Box<Arrived>),
    /// A stream has closed.
    End(u64),
    Opened(JournalId, Box<Result<Opened, String>>),
    Committed(JournalId, Box<Result<Committed, CommitError>>),
    /// The replica may be closed after a failure of the disk. Only a commit opens it again.
    Reopen(JournalId),
    /// The journals with results that can be applied.
    ToApply(oneshot::Sender<causal_order::Due>),
    Applied(JournalId, Applied),
    Lines(oneshot::Sender<Vec<JournalBalance>>),
    ToArchive(Track, oneshot::Sender<Vec<Archivable>>),
    Archived(JournalId, Seq),
    Wanted(JournalId, Class, RangeSet),
    /// Runs that a peer has.
    Copied(JournalId, Box<Holding>, Vec<Sent>, Sender),
    /// The other lanes have had the time to deliver too.
    Gathered(JournalId),
    /// The sender gets the failures, and is dropped when that is done.
    Purge(String, mpsc::UnboundedSender<String>),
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
    pub sender: Sender,
}

/// The stream that waits for the result of a delivery.
pub(super) struct Sender {
    /// Released when the delivery is on disk and this is dropped.
    pub credit: Option<OwnedSemaphorePermit>,
    pub receipts: mpsc::UnboundedSender<Receipt>,
    /// Counts the new records of a site that was invited.
    pub taken: Option<IntCounter>,
}

/// A replica, with the account and usage that its file contains.
pub(super) struct Opened {
    open: replicas::Open,
    account: Account,
    covered: [RangeSet; 2],
    usage: Usage,
}

/// A commit, and the state of the replica after it. That includes an earlier commit whose outcome was unknown.
pub(super) struct Committed {
    commit: ReplicaCommitted,
    covered: [RangeSet; 2],
    usage: Usage,
}

pub(super) struct Site;

pub(super) struct State {
    shared: Arc<Shared>,
    site: String,
    me: Address<SiteMsg>,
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
    /// With the deliveries that wait for the disk. `None` for a branch of which no node has told yet.
    timeline: Option<Timeline>,
    is_gathering: bool,
    awaits_reopening: bool,
    /// What a peer has, until it is copied.
    theirs: Option<Holding>,
    /// By class. See [`SiteMsg::Wanted`].
    wanted: [RangeSet; 4],
    /// See [`Brought::last_loss`].
    last_loss: Option<u64>,
    /// A node of version 0.5 trusts its acknowledgements until it reconnects, so the next delivery after a loss is refused.
    must_reconnect: bool,
    shortfall: super::shortfall::Shortfall,
    open: Option<replicas::Open>,
    usage: Usage,
    intake: Intake<Sender>,
}

impl Actor for Site {
    type Msg = SiteMsg;
    type State = State;
    type Arguments = (Arc<Shared>, String, Published);

    async fn pre_start(
        &self,
        me: &Address<SiteMsg>,
        (shared, site, published): (Arc<Shared>, String, Published),
    ) -> Handled<State> {
        let known = shared.replicas.journals_of(&site);
        let apply = Arc::new(Notify::new());
        shared.env.spawn(causal_order::apply(shared.clone(), site.clone(), me.clone(), apply.clone(), published));
        let mut state = State {
            journals: BTreeMap::new(),
            streams: BTreeMap::new(),
            next_stream: 1,
            kept_out: shared.receiver.kept_out(&site),
            measured_at: shared.env.now(),
            shared,
            site,
            me: me.clone(),
            apply,
        };
        // A ledger without them would make the site send everything again.
        for journal_id in known {
            state.journals.insert(journal_id, Entry::new(journal_id, state.shared.env.now()));
            let replicas = state.shared.replicas.clone();
            let site = state.site.clone();
            let opened =
                state.shared.threads.unblock(move || replicas.copy(&site, journal_id).and_then(read_account)).await;
            state.opened(journal_id, opened.ok_or("the node is stopping")?);
        }
        Ok(state)
    }

    async fn handle(&self, _: &Address<SiteMsg>, msg: SiteMsg, state: &mut State) -> Handled {
        state.shared.env.schedule_point().await;
        state.shared.env.trace.panic_point("cloud_site");
        match msg {
            SiteMsg::Ledger(reply) => drop(reply.send(state.brought())),
            SiteMsg::Timelines(telling) => state.told(*telling),
            SiteMsg::Begin(begin) => state.begin(begin),
            SiteMsg::Arrived(arrived) => state.arrived(*arrived),
            SiteMsg::End(stream) => state.end(stream),
            SiteMsg::Opened(journal_id, opened) => state.opened(journal_id, *opened),
            SiteMsg::Committed(journal_id, result) => state.committed(journal_id, *result),
            SiteMsg::Reopen(journal_id) => state.reopen(journal_id),
            SiteMsg::ToApply(reply) => drop(reply.send(state.due())),
            SiteMsg::Applied(journal_id, done) => state.applied(journal_id, done),
            SiteMsg::Lines(reply) => drop(reply.send(state.lines())),
            SiteMsg::ToArchive(track, reply) => drop(reply.send(state.to_archive(track))),
            SiteMsg::Archived(journal_id, through) => state.archived(journal_id, through),
            SiteMsg::Wanted(journal_id, class, wanted) => state.want(journal_id, class, wanted),
            SiteMsg::Copied(journal_id, theirs, runs, sender) => state.copied(journal_id, *theirs, runs, sender),
            SiteMsg::Gathered(journal_id) => {
                state.journals.entry(journal_id).and_modify(|entry| entry.is_gathering = false);
                state.work(journal_id);
            }
            SiteMsg::Purge(device, failures) => state.purge(&device, &failures),
        }
        Ok(())
    }

    async fn post_stop(&self, state: &mut State) -> Handled {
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

        let replicas = self.shared.replicas.clone();
        let site = self.site.clone();
        let me = self.me.clone();
        self.shared.threads.write(journal_id, move || {
            let opened = replicas.copy(&site, journal_id).and_then(read_account);
            let _ = me.cast(SiteMsg::Opened(journal_id, Box::new(opened)));
        });
        self.journals.insert(journal_id, Entry::new(journal_id, self.shared.env.now()));
    }

    fn opened(&mut self, journal_id: JournalId, opened: Result<Opened, String>) {
        match opened {
            Ok(Opened { open, account, covered, usage }) => {
                let Some(entry) = self.journals.get_mut(&journal_id) else { return };
                if let Some(stored) = open.reader.timeline() {
                    // This node has announced the journal to a site while its file could not be opened.
                    if entry.timeline.as_ref().is_some_and(|told| !told.is_blank()) {
                        let told = std::mem::replace(entry, Entry::new(journal_id, self.shared.env.now()));
                        told.intake.abandon().for_each(|sender| sender.refuse(OTHER_RECORDS));
                        self.streams.retain(|_, (of, _)| *of != journal_id);
                        entry.last_loss = told.last_loss;
                        entry.note_loss();
                    }
                    entry.timeline = Some(stored);
                }
                entry.timeline.iter_mut().for_each(|timeline| timeline.raise(ends_of(&covered)));
                entry.intake.opened(account, covered);
                (entry.usage, entry.open) = (usage, Some(open));
                self.post(journal_id);
                self.apply.notify_one();
                self.work(journal_id);
            }
            Err(why) => {
                tracing::error!(site = self.site, origin = %journal_id.origin, why, "a replica could not be opened");
                if let Some(entry) = self.journals.remove(&journal_id) {
                    entry.intake.abandon().for_each(|sender| sender.refuse(&why));
                }
            }
        }
    }

    /// The journals whose replicas are open.
    fn readers(&self) -> impl Iterator<Item = (JournalId, &Intake<Sender>, &Reader)> {
        self.journals.iter().filter_map(|(id, entry)| Some((*id, &entry.intake, &entry.open.as_ref()?.reader)))
    }

    fn brought(&self) -> Vec<Brought> {
        let pause_ms = self.shared.pause_ms();
        let unpacks = self.shared.unpacks();
        let brought = |entry: &Entry| {
            let tip = entry.timeline.as_ref().and_then(|timeline| timeline.epoch_of(Seq::END));
            let last_loss = entry.last_loss;
            let mut brought =
                Brought { pause_ms, unpacks, tip, last_loss, ..entry.intake.brought(self.shared.env.now()) };
            for (class, wanted) in Class::ALL.into_iter().zip(&entry.wanted).filter(|(_, wanted)| !wanted.is_empty()) {
                let held = brought.held(class.track()).without(wanted);
                brought.ranges[class.track() as usize] =
                    held.iter().skip(held.len().saturating_sub(RANGES_MAX)).collect();
            }
            brought
        };
        self.journals.values().filter(|entry| entry.open.is_some()).map(brought).collect()
    }

    fn want(&mut self, journal_id: JournalId, class: Class, wanted: RangeSet) {
        let Some(entry) = self.journals.get_mut(&journal_id) else { return };
        if !entry.wanted[class as usize].includes(&wanted) {
            entry.note_loss();
        }
        entry.wanted[class as usize] = wanted;
    }

    fn begin(&mut self, begin: Begin) {
        let Begin { journal_id, lane, from, name, windows, reply } = begin;
        if let Some(why) = self.why_too_many(journal_id) {
            let _ = reply.send(Err(Receipt::Refused { why }));
            return;
        }
        self.open(journal_id);
        let now = self.shared.env.now();
        let Some(entry) = self.journals.get_mut(&journal_id) else { return };
        if let Err(taken) = entry.intake.begin(now, from, name) {
            return drop(reply.send(Err(taken)));
        }
        // A sender with epochs reports them before it delivers.
        if self.timelines().all(|timeline| timeline.is_blank()) {
            self.shared.board.lock().too_old.insert(self.site.clone());
        }
        let stream = self.next_stream;
        self.next_stream += 1;
        self.streams.insert(stream, (journal_id, from));
        if lane == Lane::Results && from == journal_id.origin {
            self.shared.windows.announce(&self.site, windows);
        }
        let _ = reply.send(Ok(stream));
        self.measure();
    }

    fn why_too_many(&self, journal_id: JournalId) -> Option<String> {
        let is_too_many = !self.journals.contains_key(&journal_id) && self.journals.len() >= JOURNALS_MAX;
        is_too_many
            .then(|| format!("the receiver already has {JOURNALS_MAX} journals of this site, which is the maximum"))
    }

    fn end(&mut self, stream: u64) {
        let Some((journal_id, from)) = self.streams.remove(&stream) else { return };
        if let Some(entry) = self.journals.get_mut(&journal_id) {
            entry.intake.end(self.shared.env.now(), from);
        }
        self.measure();
    }

    fn arrived(&mut self, Arrived { journal_id, lane, delivery, mut sender }: Arrived) {
        if let Delivery::Sent(sent) = &delivery
            && self.journals.get(&journal_id).is_some_and(|entry| entry.intake.accepts(lane, &delivery))
            && !self.takes(journal_id, &sent.run)
        {
            return sender.refuse(OTHER_RECORDS);
        }
        let Some(entry) = self.journals.get_mut(&journal_id) else { return sender.refuse("the replica is not open") };
        if !entry.intake.accepts(lane, &delivery) {
            self.shared.receiver.note(&self.site, Happened::Malformed);
            return sender.refuse("the run is malformed or belongs to another lane");
        }
        if std::mem::take(&mut entry.must_reconnect) {
            sender.refuse("the receiver needs earlier records again");
            // Without the head, totals would take the journal for complete while its node reconnects.
            if !matches!(delivery, Delivery::Head(_)) {
                return;
            }
        }
        if let Delivery::Sent(Sent { run, .. }) = &delivery
            && entry.wanted.iter().any(|wanted| !wanted.is_empty())
        {
            let mut credit = None;
            for class in Class::ALL.into_iter().filter(|class| class.track() == run.track) {
                let numbers =
                    entry.wanted[class as usize].intersection(&[(run.first.0, run.last.0)].into_iter().collect());
                if numbers.is_empty() {
                    continue;
                }
                let is_wanted = |record: &&Record| {
                    record.kind.class() == class && numbers.contains(record.seq.0) && !self.kept_out.contains(&class)
                };
                let records = run.records.iter().filter(is_wanted).cloned().collect();
                let _credit = credit.get_or_insert_with(|| Arc::new(sender.credit.take())).clone();
                self.shared.receiver.take_resent(&self.site, journal_id, class, Resent { numbers, records, _credit });
            }
        }
        if planted::is(Bug::ReceiptBeforeCommit)
            && let Delivery::Sent(sent) = &delivery
        {
            let _ = sender.receipts.send(Receipt::Stored(sent.stored()));
        }
        entry.intake.push(delivery, &self.kept_out, sender);
        if self.shared.pause_ms().is_none() || lane == Lane::Backlog {
            self.work(journal_id);
        } else if !std::mem::replace(&mut entry.is_gathering, true) {
            let env = self.shared.env.clone();
            let me = self.me.clone();
            self.shared.env.spawn(async move {
                env.sleep(GATHERING).await;
                let _ = me.cast(SiteMsg::Gathered(journal_id));
            });
        }
    }

    fn copied(&mut self, journal_id: JournalId, theirs: Holding, runs: Vec<Sent>, sender: Sender) {
        self.open(journal_id);
        if !self.takes_copies(journal_id, theirs.timeline.as_ref(), &runs) {
            return sender.refuse(OTHER_RECORDS);
        }
        let entry =
            self.journals.get_mut(&journal_id).filter(|entry| runs.iter().all(|sent| entry.intake.accepts_run(sent)));
        let Some(entry) = entry else { return sender.refuse("the run is malformed") };
        entry.theirs = Some(theirs.clone());
        entry.intake.push_copy(self.shared.me, theirs, runs, sender);
        self.work(journal_id);
    }

    /// Shows sinks and peers what is on disk.
    fn post(&mut self, journal_id: JournalId) {
        let Some(Entry { open: Some(open), intake, usage, theirs, shortfall, .. }) = self.journals.get_mut(&journal_id)
        else {
            return;
        };
        if let Some(theirs) = theirs {
            intake.compare(theirs, stored(usage));
        }
        let mut holding = intake.holding(self.shared.me, stored(usage));
        let ends = ends_of(&holding.covered);
        holding.timeline =
            open.reader.timeline().map(|timeline| Told::new(&Timeline { ends, ..timeline }, Extent::Recent));
        let ready = [intake.account().applied, intake.forwardable()];
        let place = (self.site.clone(), journal_id);
        // Only a cloud is told of every number.
        if self.shared.replicas.is_of_cloud() {
            shortfall.follow(self.shared.env.now(), intake, stored(usage));
        }
        let mut board = self.shared.board.lock();
        if shortfall.is_empty() {
            board.shortfalls.remove(&place);
        } else {
            board.shortfalls.insert(place.clone(), shortfall.clone());
        }
        board.put(place, open.reader.clone(), holding, ready);
    }

    /// Commits the waiting deliveries, unless a commit for this journal is running.
    fn work(&mut self, journal_id: JournalId) {
        let env = &self.shared.env;
        let ages = &self.shared.plane.ages;
        let Some(entry) = self.journals.get_mut(&journal_id) else { return };
        let Some(open) = &entry.open else { return };
        entry.timeline.iter().for_each(|timeline| entry.intake.begin_after(timeline.after));
        let (runs, summaries, retains) = match entry.intake.next(env.now(), env.wall().as_millis()) {
            Next::Wait => return,
            Next::Acknowledge(waiting) => return acknowledge(waiting),
            Next::Commit { runs, summaries, retains } => (runs, summaries, retains),
        };
        let mut puts = vec![ACCOUNT.put(b"", entry.intake.account())];
        puts.extend(summaries.iter().flat_map(millpond_store::summaries::insert));
        let mut commit = ReplicaCommit {
            runs: runs.into_iter().map(replicas::replica_run).collect(),
            puts,
            now_ms: ages.stamp_ms(),
            ..ReplicaCommit::default()
        };
        let mut expired_ms = None;
        if let Some(ageing) = self.shared.receiver.ageing() {
            commit.retain = retains.then(|| ages.spare(ageing.archived));
            commit.keep_from = Some([entry.intake.archived().next(); 4]);
            expired_ms = retains.then(|| ages.calendar().saturating_sub(ageing.summaries).as_millis());
        } else {
            commit.retain = Some(ages.spare(self.shared.replicas.retention()));
        }
        if let Some(timeline) = entry.timeline.as_ref().filter(|timeline| !open.has_stored(timeline)) {
            commit.puts.push(TIMELINE.put(b"", timeline));
            commit.runs.extend(ReplicaRun::before(timeline));
        }
        let (replica, me) = (open.replica.clone(), self.me.clone());
        self.shared.threads.write(journal_id, move || {
            let mut replica = replica.lock();
            // Queries report summaries that cannot be read.
            commit
                .puts
                .extend(expired_ms.and_then(|ms| summaries::expired(&replica.reader(), ms).ok()).unwrap_or_default());
            let result = replica.commit(&commit);
            let result = result.map(|commit| Committed { commit, covered: covered(&replica), usage: replica.usage() });
            drop(replica);
            let _ = me.cast(SiteMsg::Committed(journal_id, Box::new(result)));
        });
    }

    fn committed(&mut self, journal_id: JournalId, result: Result<Committed, CommitError>) {
        let Some(entry) = self.journals.get_mut(&journal_id) else { return };
        match result {
            Ok(Committed { commit: committed, mut covered, usage }) => {
                if planted::is(Bug::CoverageOfFirstOpening) {
                    covered = entry.intake.covered().map(RangeSet::clone);
                    committed
                        .covered
                        .iter()
                        .for_each(|(track, first, last)| covered[*track as usize].insert(first.0, last.0));
                }
                let results = Track::Results as usize;
                let has_more_results = covered[results] != *entry.intake.covered()[results];
                let waiting = entry.intake.committed(covered);
                let events = |usage: &Usage| usage.class(Class::Raw).events;
                let mut deliverers = waiting.iter().filter(|(stored, _)| stored.is_some()).map(|(_, sender)| sender);
                let happened = Happened::Committed {
                    records: committed.records,
                    events: events(&usage).saturating_sub(events(&entry.usage)),
                    is_repeated: committed.covered.is_empty() && deliverers.clone().next().is_some(),
                };
                self.shared.receiver.note(&self.site, happened);
                if let Some(taken) = deliverers.find_map(|sender| sender.taken.as_ref()) {
                    taken.inc_by(committed.records);
                }
                entry.usage = usage;
                self.post(journal_id);
                acknowledge(waiting);
                if has_more_results {
                    self.apply.notify_one();
                }
                self.work(journal_id);
            }
            Err(error) => {
                let why = error.to_string();
                tracing::error!(site = self.site, origin = %journal_id.origin, why, "deliveries could not be stored");
                entry.intake.failed().iter().for_each(|(_, sender)| sender.refuse(&why));
                if matches!(error, CommitError::Corrupt { .. }) {
                    return self.replace(journal_id, why);
                }
                let env = self.shared.env.clone();
                let me = self.me.clone();
                if !std::mem::replace(&mut entry.awaits_reopening, true) {
                    self.shared.env.spawn(async move {
                        env.sleep(REOPEN_AFTER).await;
                        let _ = me.cast(SiteMsg::Reopen(journal_id));
                    });
                }
            }
        }
        // There may be thousands of commits per second.
        if self.shared.env.now().since(self.measured_at) >= MEASURE_EVERY {
            self.measure();
        }
    }

    /// Begins a damaged replica again. The site and the peers fill it.
    fn replace(&mut self, journal_id: JournalId, why: String) {
        let Some(entry) = self.journals.remove(&journal_id) else { return };
        entry.intake.abandon().for_each(|sender| sender.refuse(&why));
        self.streams.retain(|_, (of, _)| *of != journal_id);
        let replicas = self.shared.replicas.clone();
        let site = self.site.clone();
        self.shared.threads.write(journal_id, move || replicas.set_aside(&site, journal_id, &why));
        self.open(journal_id);
        self.journals.entry(journal_id).and_modify(|new| {
            new.last_loss = entry.last_loss;
            new.note_loss();
            new.timeline = entry.timeline;
        });
    }

    fn reopen(&mut self, journal_id: JournalId) {
        let Some(entry) = self.journals.get_mut(&journal_id) else { return };
        entry.awaits_reopening = false;
        entry.intake.save();
        self.work(journal_id);
    }

    fn to_archive(&self, track: Track) -> Vec<Archivable> {
        let now = self.shared.env.now();
        self.readers()
            .map(|(journal_id, intake, reader)| Archivable {
                journal_id,
                reader: reader.clone(),
                sure: match track {
                    Track::Raw => intake.final_events(now),
                    Track::Results => intake.covered()[track as usize].range_of(1).into_iter().collect(),
                },
                is_delivered_here: intake.delivered_by().is_some(),
            })
            .collect()
    }

    fn archived(&mut self, journal_id: JournalId, through: Seq) {
        if let Some(entry) = self.journals.get_mut(&journal_id) {
            entry.intake.set_archived(through);
        }
        self.purge_events(journal_id);
    }

    /// Each replica is purged by its writer, after its pending commits.
    fn purge(&mut self, device: &str, failures: &mpsc::UnboundedSender<String>) {
        for journal_id in self.readers().map(|(journal_id, ..)| journal_id).collect::<Vec<_>>() {
            self.journals.entry(journal_id).and_modify(|entry| entry.intake.forget());
            self.work(journal_id);
            self.purge_events(journal_id);
        }
        for (&journal_id, entry) in &self.journals {
            let Some(open) = &entry.open else { continue };
            let (replica, device, failures) = (open.replica.clone(), device.to_owned(), failures.clone());
            self.shared.threads.write(journal_id, move || {
                let mut replica = replica.lock();
                if let Err(why) = summaries::forget(&mut replica, &device) {
                    let _ = failures.send(why);
                }
            });
        }
    }

    /// Deletes the archived events that may be of a forgotten device, except those for which a sink waits.
    fn purge_events(&mut self, journal_id: JournalId) {
        let Some(Entry { open: Some(open), intake, .. }) = self.journals.get_mut(&journal_id) else { return };
        let Some(through) = intake.next_purge(self.shared.receiver.forwarded(journal_id)) else { return };
        let mut retention = Retention::default();
        // Deletes every record, whatever its timestamp.
        retention.rules[Class::Raw as usize].max_age_ms = i64::MIN + 1;
        let (retain, keep_from, now_ms) =
            (Some(retention), Some([through.next(); 4]), self.shared.plane.ages.stamp_ms());
        let commit = ReplicaCommit { retain, keep_from, now_ms, ..ReplicaCommit::default() };
        let replica = open.replica.clone();
        self.shared.threads.write(journal_id, move || {
            if let Err(error) = replica.lock().commit(&commit) {
                tracing::warn!(%error, "archived events could not be deleted from a replica");
            }
        });
    }

    fn due(&self) -> causal_order::Due {
        let mut due = causal_order::Due::default();
        for (journal_id, intake, reader) in self.readers() {
            due.progress.applied.insert(journal_id, intake.account().applied);
            due.journals.extend(intake.unapplied().map(|(first, last)| (journal_id, reader.clone(), first, last)));
        }
        if !due.journals.is_empty() {
            due.progress.timelines = self.timelines().cloned().collect();
        }
        due
    }

    fn applied(&mut self, journal_id: JournalId, applied: Applied) {
        let Some(entry) = self.journals.get_mut(&journal_id) else { return };
        entry.intake.applied(&applied);
        self.shared.board.lock().set_applied(&(self.site.clone(), journal_id), entry.intake.account().applied);
        // Otherwise the account is saved with the next commit.
        if !applied.dropped.is_empty() {
            self.work(journal_id);
        }
    }

    fn lines(&self) -> Vec<JournalBalance> {
        let line = |(journal_id, entry): (&JournalId, &Entry)| {
            let delivered = stored(&entry.usage) + entry.intake.account().inherited;
            let (account, by) = (entry.intake.account().clone(), entry.intake.delivered_by());
            let mut line = account.line(entry.intake.covered(), delivered);
            for class in Class::ALL {
                let missing = self.shared.receiver.lost(&self.site, *journal_id, class);
                // Records of the other classes have some of these numbers.
                let most = had(entry.usage.class(class)) + account.inherited;
                line.lose(entry.wanted[class as usize].count().min(most), missing.min(most));
            }
            let applied = account.applied.0;
            JournalBalance { journal_id: *journal_id, account, line, by, applied }
        };
        self.journals.iter().map(line).collect()
    }

    fn measure(&mut self) {
        self.measured_at = self.shared.env.now();
        self.shared.receiver.note(&self.site, Happened::Measured(&self.lines()));
    }
}

impl Entry {
    fn new(journal_id: JournalId, now: Mono) -> Entry {
        Entry {
            timeline: Some(Timeline::new(journal_id.origin, journal_id.incarnation)).filter(Timeline::is_sound),
            is_gathering: false,
            awaits_reopening: false,
            theirs: None,
            wanted: Default::default(),
            last_loss: None,
            must_reconnect: false,
            shortfall: Default::default(),
            open: None,
            usage: Usage::default(),
            intake: Intake::new(journal_id, now),
        }
    }

    /// Voids the acknowledgements so far, for every node that delivers the journal.
    fn note_loss(&mut self) {
        self.last_loss = Some(self.last_loss.map_or(1, |last| last + 1));
        self.must_reconnect = true;
    }
}

impl Sender {
    fn refuse(&self, why: &str) {
        let _ = self.receipts.send(Receipt::Refused { why: why.to_owned() });
    }
}

/// The number of records that a replica has, or has had.
fn stored(usage: &Usage) -> u64 {
    usage.classes.iter().map(had).sum()
}

fn ends_of(covered: &[RangeSet; 2]) -> [Seq; 2] {
    covered.each_ref().map(|covered| Seq(covered.last()))
}

fn had(class: &ClassUsage) -> u64 {
    class.records + class.dropped.iter().map(|dropped| dropped.records).sum::<u64>()
}

/// The replica stays open when the actor restarts, so this reads what it has now.
fn read_account(open: replicas::Open) -> Result<Opened, String> {
    let replica = open.replica.lock();
    let account = account_of(&open.reader)?;
    let usage = open.reader.stats().map_err(|error| error.to_string())?;
    let mut covered = covered(&replica);
    if planted::is(Bug::CoverageOfFirstOpening) {
        open.copied.iter().for_each(|copied| covered[copied.track as usize] = copied.covered.clone());
    }
    drop(replica);
    Ok(Opened { open, account, covered, usage })
}

/// By track.
fn covered(replica: &ReplicaStore) -> [RangeSet; 2] {
    Track::ALL.map(|track| replica.held().track(track).clone())
}

/// The account in a replica. It is empty before the first commit.
///
/// # Errors
/// When the replica cannot be read.
pub fn account_of(copy: &Reader) -> Result<Account, String> {
    let row = ACCOUNT.kind.get(copy, b"").map_err(|error| error.to_string())?;
    let account = row.map(|row| record::decode(&row)).transpose().map_err(|error| error.to_string())?;
    Ok(account.unwrap_or_default())
}

fn acknowledge(waiting: Vec<Waiting<Sender>>) {
    for (stored, sender) in waiting {
        stored.into_iter().for_each(|stored| drop(sender.receipts.send(Receipt::Stored(stored))));
    }
}
