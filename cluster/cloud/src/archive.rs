//! Moves the records of one class into its lake, once, and maintains the lake.
//!
//! A result is moved when all earlier ones have arrived. An event is moved when its node has reported that it is final, and when all earlier records of the node have
//! arrived. From then on it is certain which events of a record count. A node that has been silent for a day is not
//! waited for. If it excludes events later, they are removed from the lake.
//!
//! Only the newest commit of the lake determines which records are archived. Therefore a query finds each record exactly
//! once: in the lake if the commit's ledger has it, otherwise in the replicas.

mod load;
mod problems;
mod refill;

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use millpond_actors::journal::ages::Ages;
use millpond_core::{
    content,
    ids::{RecordId, Seq},
    planted::{self, Bug},
    record::{Class, LeftOut},
    time::Span,
};
use millpond_env::{Env, catalog::Register};
use millpond_lake::{Lake, LakeError, Lakes, Lifecycle, Misplaced, Remains, Source, Staged, Taken};
use millpond_macros::boxed_async;
use millpond_proto::{RangeSet, replication::JournalId, wire::Record};
use millpond_store::{ReadError, Reader};
use prometheus::{IntCounter, IntGauge};
use tokio::sync::{Mutex, Notify, oneshot};
use tokio_util::sync::CancellationToken;

pub(crate) use self::refill::Resent;
use self::{
    load::{Load, Reading},
    problems::{Failing, Failure, Work},
    refill::Refill,
};
use crate::{Cloud, Consumer, Settings, forget::Forget, site::SiteMsg};

/// A round commits once, unless it has more loads than this.
const LOADS_MAX: usize = 256;
/// A round is repeated so often when other nodes have archived some of its records first.
const REPEATS_MAX: usize = 8;
/// How often small files are merged, old ones moved to the next tier, and unneeded ones deleted.
const UPKEEP_EVERY: Span = Span::from_secs(600);
/// The same after a failure.
const UPKEEP_RETRY: Span = Span::from_secs(60);
/// Pause after an error of the object store.
const PAUSE: Span = Span::from_secs(5);

/// How often leftovers of interrupted uploads are searched, which is also done after a start.
const DRAFTS_EVERY: Span = Span::from_secs(86_400);

/// The first commit names the columns of the tables for good. So it waits for the events that are on their way.
const FIRST_EVENTS: Span = Span::from_secs(2);

const STOPPING: &str = "the node is stopping";

/// How long a starting node waits for the object store before it continues without it.
const LOOK: Span = Span::from_secs(5);

/// A journal of a site, with what the archive needs to know.
pub(super) struct Archivable {
    pub journal_id: JournalId,
    pub reader: Reader,
    /// Records that are stored here and final.
    pub sure: RangeSet,
    pub is_delivered_here: bool,
}

pub struct Archive {
    class: Class,
    env: Env,
    ages: Arc<Ages>,
    settings: Settings,
    lake: Lake,
    metrics: Metrics,
    /// Only one change of the lake at a time.
    writing: Mutex<()>,
    /// For the number of a commit, and a digest of the tenants.
    misplaced: parking_lot::Mutex<((u64, u64), Arc<Misplaced>)>,
    refill: parking_lot::Mutex<Refill>,
    failing: parking_lot::Mutex<Failing>,
    /// The tables have got this node's location. That is done once, because nodes may disagree about it.
    is_renewed: AtomicBool,
    has_work: Notify,
    ended: CancellationToken,
}

/// All but the counts of failures are about events.
#[derive(Clone)]
pub(super) struct Metrics {
    events: IntCounter,
    unreadable: IntCounter,
    failures: IntCounter,
    rows: IntGauge,
    bytes: IntGauge,
    files: IntGauge,
}

/// By journal, the last final record in each of the two rounds before.
type Seen = BTreeMap<JournalId, [u64; 2]>;

/// What waits for the commit of a round.
#[derive(Default)]
struct Round {
    staged: Vec<Staged>,
    events: usize,
    unreadable: u64,
}

impl Archive {
    pub(super) fn new(
        class: Class,
        env: Env,
        ages: Arc<Ages>,
        settings: Settings,
        lake: Lake,
        metrics: Metrics,
    ) -> Archive {
        let (writing, ended) = (Mutex::new(()), CancellationToken::new());
        Archive {
            class,
            env,
            ages,
            settings,
            lake,
            metrics,
            writing,
            misplaced: Default::default(),
            refill: Default::default(),
            failing: Default::default(),
            is_renewed: AtomicBool::new(false),
            has_work: Notify::new(),
            ended,
        }
    }

    pub fn lake(&self) -> &Lake {
        &self.lake
    }

    /// Runs until it is stopped.
    pub(super) async fn run(self: Arc<Self>, cloud: Cloud, upkeep_every: Option<Span>) {
        let upkeep_every = upkeep_every.unwrap_or(UPKEEP_EVERY);
        while !self.report(Work::Reading, self.look_again(&cloud).await) {
            tokio::select! {
                biased;
                () = self.ended.cancelled() => return,
                () = self.env.sleep(PAUSE) => {}
            }
        }
        let mut upkeep_due = self.env.now().after(upkeep_every);
        let mut drafts_due = upkeep_due;
        let mut seen = Seen::new();
        loop {
            self.report(Work::Tending, self.tend(&cloud).await);
            tokio::select! {
                biased;
                () = self.ended.cancelled() => return,
                () = self.env.sleep(self.settings.archive_every) => {}
                () = self.has_work.notified() => {}
            }
            let moved = self.rehome(&cloud).await;
            if matches!(moved, Ok(true)) {
                self.has_work.notify_one();
            }
            self.report(Work::Moving, moved.map(drop));
            let seen = Some(&mut seen).filter(|_| !cloud.inner.progress.is_alone());
            if !self.report(Work::Archiving, self.move_all(&cloud, seen).await) {
                self.env.sleep(PAUSE).await;
            }
            let now = self.env.now();
            if now >= upkeep_due {
                let is_done = self.report(Work::Upkeep, self.keep_in_order(now >= drafts_due).await);
                upkeep_due = now.after(if is_done { upkeep_every } else { UPKEEP_RETRY.min(upkeep_every) });
                if is_done && now >= drafts_due {
                    drafts_due = now.after(DRAFTS_EVERY);
                }
            }
        }
    }

    /// The periods with events of sites that belong to another tenant now.
    pub(super) fn misplaced(&self) -> Arc<Misplaced> {
        let commit = self.lake.newest();
        let of = (commit.number, self.settings.tenants.digest());
        let mut known = self.misplaced.lock();
        if known.0 != of {
            *known = (of, Arc::new(commit.misplaced(&|site| self.tenant_of(site))));
        }
        known.1.clone()
    }

    /// The tenants have changed.
    pub(super) fn look_for_moves(&self) {
        if !self.misplaced().periods.is_empty() {
            self.has_work.notify_one();
        }
    }

    /// A query has failed.
    pub(super) fn look_for_damage(&self) {
        if self.lake.has_suspects() {
            self.has_work.notify_one();
        }
    }

    async fn archivable(&self, cloud: &Cloud, site: &str) -> Option<Vec<Archivable>> {
        let (reply, answer) = oneshot::channel();
        cloud.site(site).await?.cast(SiteMsg::ToArchive(self.class.track(), reply)).ok()?;
        answer.await.ok()
    }

    fn tenant_of(&self, site: &str) -> Arc<str> {
        self.settings.site(site).tenant.into()
    }

    fn now_ms(&self) -> i64 {
        self.ages.calendar().as_millis()
    }

    /// Replaces some of the misplaced files. Returns whether there may be more.
    async fn rehome(&self, cloud: &Cloud) -> Result<bool, Failure> {
        if self.misplaced().periods.is_empty() || !cloud.may_move() {
            return Ok(false);
        }
        let _writing = self.writing.lock().await;
        self.lake.refresh().await?;
        self.prepare(cloud).await?;
        Ok(self.lake.rehome(&|site| self.tenant_of(site), self.now_ms()).await?)
    }

    /// Reads the newest commit if that failed when the node started.
    async fn look_again(&self, cloud: &Cloud) -> Result<(), Failure> {
        if !self.lake.is_read() {
            self.lake.refresh().await?;
        }
        self.find_lacking(cloud).await
    }

    pub(super) fn stop(&self) {
        self.ended.cancel();
    }

    /// Precedes a commit. Earlier versions cannot read one, so the first waits until the peers are upgraded. For an empty
    /// lake, it does not wait for those that are down.
    async fn prepare(&self, cloud: &Cloud) -> Result<(), Failure> {
        let commit = self.lake.newest();
        if commit.is_earlier() || commit.number == 0 {
            let names = cloud.peers_without_tables(commit.is_earlier()).await.ok_or(STOPPING)?.join(", ");
            if !names.is_empty() {
                let why =
                    format!("the archive gets a new format when these nodes are upgraded and up, or removed: {names}");
                return Err(why.as_str().into());
            }
        }
        if commit.is_earlier() || !self.is_renewed.load(Ordering::Relaxed) {
            self.lake.renew(self.now_ms()).await?;
            self.is_renewed.store(true, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Converts the lake, refills it, and shows it to other programs.
    async fn tend(&self, cloud: &Cloud) -> Result<(), Failure> {
        let _writing = self.writing.lock().await;
        if self.lake.newest().number > 0 {
            self.prepare(cloud).await?;
        }
        let refilled = self.refill(cloud).await;
        self.show().await.and(refilled)
    }

    /// Moves all events that can be moved. With `seen`, those that were copied from a peer wait for two rounds, in which
    /// the peer moves them if the lake is shared.
    ///
    /// # Errors
    /// When the object store or a replica could not be read or written. A replica does not hold up the others.
    async fn move_all(&self, cloud: &Cloud, mut seen: Option<&mut Seen>) -> Result<(), Failure> {
        let _writing = self.writing.lock().await;
        self.lake.refresh().await?;
        let mut journals = self.journals(cloud).await;
        if self.has_first_events(&journals) {
            self.env.sleep(FIRST_EVENTS).await;
            journals = self.journals(cloud).await;
        }
        for (_, journal) in &mut journals {
            if let Some(rounds) = seen.as_mut().map(|seen| seen.entry(journal.journal_id).or_default()) {
                let [ripe, _] = std::mem::replace(rounds, [rounds[1], journal.sure.last()]);
                if !journal.is_delivered_here {
                    journal.sure.remove(ripe + 1, u64::MAX - 1);
                }
            }
        }
        let mut moved = self.move_once(cloud, &journals).await;
        let mut repeats = 0;
        while matches!(moved, Ok(false)) && repeats < REPEATS_MAX {
            moved = self.move_once(cloud, &journals).await;
            repeats += 1;
        }
        self.tell_sites(cloud, &journals).await;
        moved?;
        self.show().await
    }

    /// With the names of their sites.
    async fn journals(&self, cloud: &Cloud) -> Vec<(String, Archivable)> {
        let mut all = Vec::new();
        for (site, _) in cloud.inner.replicas.all() {
            let journals = self.archivable(cloud, &site).await.unwrap_or_default();
            all.extend(journals.into_iter().map(|journal| (site.clone(), journal)));
        }
        all
    }

    fn has_first_events(&self, journals: &[(String, Archivable)]) -> bool {
        let has_events =
            |journal: &Archivable| journal.reader.stats().is_ok_and(|usage| usage.class(Class::Raw).events > 0);
        self.class == Class::Raw
            && self.lake.newest().files() == 0
            && journals.iter().any(|(_, journal)| has_events(journal))
    }

    /// Returns whether all that was read is committed.
    async fn move_once(&self, cloud: &Cloud, journals: &[(String, Archivable)]) -> Result<bool, Failure> {
        let mut load = Load::default();
        let mut round = Round::default();
        let mut is_complete = true;
        let mut unread = Ok(());
        for (site, journal) in journals {
            let commit = self.lake.newest();
            let source = source_of(site, journal.journal_id);
            let mut due = commit.ledger.of(&source).map_or(journal.sure.clone(), |taken| journal.sure.without(taken));
            while !due.is_empty() && !self.ended.is_cancelled() {
                cloud.inner.archive_timeline(&source, journal.reader.timeline()).await?;
                let had = load.taken.len();
                match self.read_into(site, journal, &due, &mut load).await {
                    Ok(floor) => self.refill.lock().note_floor(&commit, source.clone(), floor),
                    Err(failure) => unread = Err(failure.of_site(site)),
                }
                if !load.is_full() {
                    break;
                }
                load.taken[had..].iter().for_each(|taken| due.remove(taken.first, taken.last));
                self.stage(cloud, &mut round, std::mem::take(&mut load)).await?;
                if round.staged.len() >= LOADS_MAX {
                    is_complete &= self.commit(std::mem::take(&mut round)).await?;
                    self.tell_sites(cloud, journals).await;
                }
            }
        }
        if !load.taken.is_empty() {
            self.stage(cloud, &mut round, load).await?;
        }
        is_complete &= self.commit(round).await?;
        unread.map(|()| is_complete)
    }

    async fn stage(&self, cloud: &Cloud, round: &mut Round, load: Load) -> Result<(), Failure> {
        if planted::is(Bug::ReleaseBeforeManifest) && self.class == Class::Raw {
            release(cloud, &load.taken).await;
        }
        if round.staged.is_empty() {
            self.prepare(cloud).await?;
        }
        round.staged.push(self.lake.stage(&load.pieces, &load.taken).await?);
        round.events += load.events;
        round.unreadable += load.unreadable;
        Ok(())
    }

    async fn commit(&self, round: Round) -> Result<bool, Failure> {
        let is_complete = self.lake.add(&round.staged, self.now_ms()).await?;
        if self.class == Class::Raw {
            self.metrics.events.inc_by(round.events as u64);
        }
        self.metrics.unreadable.inc_by(round.unreadable);
        Ok(is_complete)
    }

    /// Adds those of the `due` records that the replica has not deleted, until the load is full. Returns the last one that
    /// it has deleted. After an error, the load is as before.
    async fn read_into(
        &self,
        site: &str,
        journal: &Archivable,
        due: &RangeSet,
        load: &mut Load,
    ) -> Result<u64, Failure> {
        let source = source_of(site, journal.journal_id);
        let tenant = self.tenant_of(site);
        let reader = journal.reader.clone();
        let class = self.class;
        let mut due = due.clone();
        let mut filled = std::mem::take(load);
        let read = self.env.unblock(move || {
            let floor = filled.all_or_nothing(|load| {
                let reader = reader.snapshot()?;
                let Seq(floor) = reader.floors()?[class as usize];
                if !planted::is(Bug::ReleaseBeforeManifest) {
                    due.remove(0, floor);
                }
                // Most rounds have no alerts, and need no commit for them.
                if class != Class::Raw {
                    due.remove(reader.stats()?.class(class).last_seq.next().0, u64::MAX - 1);
                }
                if let Some(first) = due.first() {
                    let exclusions =
                        if class == Class::Raw { reader.certain_exclusions(Seq(first))? } else { Default::default() };
                    Reading::new(class, source, tenant, exclusions).fill(load, &reader, &due)?;
                }
                Ok::<_, ReadError>(floor)
            });
            (filled, floor)
        });
        let (filled, floor) = read.await.ok_or(STOPPING)?;
        *load = filled;
        Ok(floor?)
    }

    /// Reports archived events to the site actors, so that retention may delete them from the replicas.
    async fn tell_sites(&self, cloud: &Cloud, journals: &[(String, Archivable)]) {
        if self.class != Class::Raw {
            return;
        }
        let commit = self.lake.newest();
        for (site, Archivable { journal_id, .. }) in journals {
            let Some(taken) = commit.ledger.of(&source_of(site, *journal_id)) else { continue };
            if let Some(actor) = cloud.site(site).await {
                let _ = actor.cast(SiteMsg::Archived(*journal_id, Seq(taken.prefix_end())));
            }
        }
    }

    /// Each step runs although one before it has failed.
    async fn keep_in_order(&self, with_drafts: bool) -> Result<(), Failure> {
        let _writing = self.writing.lock().await;
        if self.lake.refresh().await?.is_earlier() {
            return Ok(());
        }
        let now_ms = self.now_ms();
        let lifecycle = Lifecycle { warm: self.settings.warm, cold: self.settings.cold };
        let mut outcome = self.lake.scrub().await;
        outcome = outcome.and(self.lake.compact(now_ms).await.map(drop));
        outcome = outcome.and(self.lake.age(now_ms, lifecycle).await.map(drop));
        outcome = outcome.and(self.lake.sweep(now_ms).await.map(drop));
        // The folder of the events contains the other lakes.
        if with_drafts && self.class == Class::Raw {
            outcome = outcome.and(self.lake.remove_drafts().await.map(drop));
        }
        match outcome {
            // The file is removed next, which has its own report.
            Err(error) if error.is_damage() && self.lake.has_suspects() => Ok(()),
            outcome => Ok(outcome?),
        }
    }

    /// Moves all events that can be moved, and maintains the lake, without waiting for the next interval.
    ///
    /// # Errors
    /// A description, when the object store could not be read or written.
    pub async fn now(&self, cloud: &Cloud) -> Result<(), String> {
        self.at_once(Work::Archiving, self.move_all(cloud, None).await)?;
        self.at_once(Work::Tending, self.tend(cloud).await)?;
        while self.rehome(cloud).await.map_err(|failure| failure.why)? {}
        self.at_once(Work::Upkeep, self.keep_in_order(true).await)?;
        self.at_once(Work::Tending, self.tend(cloud).await)
    }

    /// Reports the outcome of work for which someone waits.
    fn at_once(&self, what: Work, outcome: Result<(), Failure>) -> Result<(), String> {
        let why = outcome.as_ref().err().map(|failure| failure.why.clone());
        self.report(what, outcome);
        why.map_or(Ok(()), Err)
    }

    /// Repairs the metadata of the lake, and fetches what is lost. Returns what it has changed.
    ///
    /// # Errors
    /// A description, when the object store could not be read or written, or no commit is intact.
    pub async fn repair(&self, cloud: &Cloud, accepts_losses: bool) -> Result<Vec<String>, String> {
        let repaired = async {
            let _writing = self.writing.lock().await;
            let changes = self.lake.repair(self.now_ms()).await?;
            self.find_lacking(cloud).await?;
            if accepts_losses {
                self.prepare(cloud).await?;
                self.refill(cloud).await?;
                self.accept_losses().await?;
            }
            Ok::<_, Failure>(changes)
        };
        let changes = repaired.await.map_err(|failure| failure.why)?;
        self.report(Work::Reading, Ok(()));
        self.now(cloud).await?;
        Ok(changes)
    }

    /// Deletes the events of a device from the lake and from the replicas, as far as they can be archived, together
    /// with everything computed from them earlier. Returns the files that still contain rows of the device and the
    /// number of rows. No query reads these files, and they will be deleted by the next sweep.
    ///
    /// # Errors
    /// A description, when the object store could not be read or written, or when rows of the device remain in files
    /// that count. Repeat the call in that case.
    pub(crate) async fn forget(&self, cloud: &Cloud, forget: &Forget) -> Result<Vec<Remains>, String> {
        let Forget { tenant, site, device } = forget;
        // The cause may name a file of another tenant.
        if !self.report(Work::Archiving, self.move_all(cloud, None).await) {
            return Err("the newest events could not be archived: see the log of the cloud".to_owned());
        }
        let prepared = async {
            let _writing = self.writing.lock().await;
            self.prepare(cloud).await
        };
        prepared.await.map_err(|failure| format!("repeat this later: {}", failure.why))?;
        if let Some(warning) = cloud.warning_of_move(tenant) {
            return Err(format!("repeat this later: {}", warning.message));
        }
        for (site, _) in cloud.inner.replicas.all() {
            if self.settings.site(&site).tenant != *tenant || !forget.holds_at(&site) {
                continue;
            }
            let (failures, mut failed) = tokio::sync::mpsc::unbounded_channel();
            if let Some(actor) = cloud.site(&site).await {
                let _ = actor.cast(SiteMsg::Purge(device.to_owned(), failures));
                // The sender is dropped when all replicas are done.
                if let Some(why) = failed.recv().await {
                    return Err(format!("the summaries of {site} still have {device}: {why}"));
                }
            }
        }
        let _writing = self.writing.lock().await;
        self.lake.forget(tenant, site.as_deref(), device, self.now_ms()).await.map_err(|error| error.to_string())?;
        self.show().await.map_err(|failure| failure.why)?;
        let remains =
            self.lake.prove_forgotten(tenant, site.as_deref(), device).await.map_err(|error| error.to_string())?;
        match remains.iter().find(|remains| remains.counts) {
            Some(left) => Err(format!("{} still has {} rows of {device}", left.path, left.rows)),
            None => Ok(remains),
        }
    }

    /// Brings the metrics and the tables' metadata files up to the newest commit.
    async fn show(&self) -> Result<(), Failure> {
        let commit = self.lake.newest();
        if self.class == Class::Raw {
            self.metrics.rows.set(commit.rows() as i64);
            self.metrics.bytes.set(commit.bytes() as i64);
            self.metrics.files.set(commit.files() as i64);
        }
        Ok(self.lake.publish().await?)
    }
}

/// Removes events from the lake that were excluded after they had been moved.
#[boxed_async]
impl Consumer for Archive {
    async fn apply(&self, site: &str, journal_id: JournalId, records: &[Record]) {
        let late: Vec<LeftOut> =
            records.iter().flat_map(|record| content::EXCLUSIONS.of_checked(record.kind, &record.payload)).collect();
        if late.is_empty() {
            return;
        }
        let source = source_of(site, journal_id);
        loop {
            let done = {
                let _writing = self.writing.lock().await;
                self.take_out(&source, journal_id, &late).await
            };
            if self.report(Work::Excluding, done) || self.ended.is_cancelled() {
                return;
            }
            self.look_for_damage();
            self.env.sleep(PAUSE).await;
        }
    }
}

impl Archive {
    async fn take_out(&self, source: &Source, journal_id: JournalId, late: &[LeftOut]) -> Result<(), Failure> {
        let commit = self.lake.refresh().await?;
        let events: Vec<millpond_lake::LeftOut> = late
            .iter()
            .filter(|left| commit.ledger.has(source, left.record))
            .map(|left| millpond_lake::LeftOut {
                site: source.site.clone(),
                record: RecordId {
                    origin: journal_id.origin,
                    incarnation: journal_id.incarnation,
                    seq: Seq(left.record),
                },
                device: left.device.as_str().into(),
                seqs: left.seqs.clone(),
                // The archive cannot distinguish events of a record that have the same time.
                times: left.times.iter().filter(|(_, position)| position.is_none()).map(|(time, _)| *time).collect(),
            })
            .collect();
        if events.is_empty() {
            return Ok(());
        }
        self.lake.leave_out(&events, self.now_ms()).await?;
        self.show().await
    }
}

/// Reads the newest commits, with a short timeout, because a starting node can accept deliveries without the archive.
///
/// # Errors
/// When it was written by a later version.
pub(super) async fn look(env: &Env, lakes: &Lakes) -> Result<(), LakeError> {
    let read = async {
        for class in Class::ALL.into_iter().rev() {
            lakes.of(class).refresh().await?;
        }
        Ok(())
    };
    let why = match env.timeout(LOOK, read).await {
        Ok(Ok(())) => return Ok(()),
        Ok(Err(error @ LakeError::Format { .. })) => return Err(error),
        Ok(Err(error)) => error.to_string(),
        Err(_) => "no response in time".to_owned(),
    };
    tracing::warn!(why, "the archive could not be read; starting without it and retrying");
    Ok(())
}

pub(super) fn source_of(site: &str, journal_id: JournalId) -> Source {
    Source { site: site.into(), origin: journal_id.origin, incarnation: journal_id.incarnation }
}

/// Used only by a planted bug: reports events as archived before the commit is written.
async fn release(cloud: &Cloud, taken: &[Taken]) {
    for taken in taken {
        let journal_id = JournalId { origin: taken.origin, incarnation: taken.incarnation };
        if let Some(actor) = cloud.site(&taken.site).await {
            let _ = actor.cast(SiteMsg::Archived(journal_id, Seq(taken.last)));
        }
    }
}

impl Metrics {
    pub fn new(registry: &dyn Register) -> Result<Metrics, prometheus::Error> {
        let counter = |name: &str, help: &str| registry.counter(name, help);
        let gauge = |name: &str, help: &str| registry.gauge(name, help);
        Ok(Metrics {
            events: counter("millpond_lake_events_total", "Events moved into the archive")?,
            unreadable: counter(
                "millpond_lake_unreadable_records_total",
                "Records not archived because their events cannot be read; they stay in the replicas",
            )?,
            failures: counter(
                "millpond_lake_failures_total",
                "Failed reads and writes of the archive, which are retried",
            )?,
            rows: gauge("millpond_lake_rows", "Events in the archive")?,
            bytes: gauge("millpond_lake_bytes", "Bytes of the archive's files")?,
            files: gauge("millpond_lake_files", "Files of the archive")?,
        })
    }
}
