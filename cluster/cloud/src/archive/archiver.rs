//! The actor that changes the lake of one class. It takes one step at a time, so that jobs get their turn in between.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use millpond_actors::supervision::{Inbox, Subject};
use millpond_cluster::intake::{Archivable, Resent};
use millpond_core::{
    backoff::Backoff,
    ids::{RecordId, Seq},
    planted::{self, Bug},
    ranges::RangeSet,
    record::{Class, LeftOut},
    time::{Mono, Span},
};
use millpond_lake::{Lake, Lifecycle, Remains, Source, Staged, Taken, results::noun};
use millpond_macros::boxed_async;
use millpond_mesh::replication::JournalId;
use millpond_store::ReadError;

use super::{
    Archive, PAUSE, STOPPING, journal_of,
    load::{Load, Reading},
    problems::{Failure, Work},
    source_of,
};
use crate::{Cloud, fleet, forget::Forget, owner, peers, timelines};

/// A round commits once, unless it has more loads than this.
const LOADS_MAX: usize = 256;
/// A round is repeated so often when other nodes have archived some of its records first.
const REPEATS_MAX: usize = 8;
/// How often small files are merged, old ones moved to the next tier, and unneeded ones deleted.
const UPKEEP_EVERY: Span = Span::from_secs(600);
/// How often leftovers of interrupted uploads are searched, which is also done after a start.
const DRAFTS_EVERY: Span = Span::from_secs(86_400);

/// A cloud that only reads the archive looks for new commits at least this often.
const READERS_PAUSE: Span = Span::from_secs(10);

/// The first commit names the columns of the tables for good. So it waits for the events that are on their way.
const FIRST_EVENTS: Span = Span::from_secs(2);

pub(crate) struct Archiver {
    pub(super) archive: Arc<Archive>,
    pub(super) cloud: Cloud,
    pub(super) class: Class,
    pub(super) lake: Lake,
    /// The journals whose sites were asked for records.
    pub(super) asked: BTreeSet<Source>,
    pub(super) resent: BTreeMap<Source, Vec<Arc<Resent>>>,
    /// The tables have got this node's location. That is done once, because nodes may disagree about it.
    is_renewed: bool,
    seen: Seen,
    next: Step,
    /// Further misplaced files wait, so the next round begins at once.
    is_moving: bool,
    upkeep_every: Span,
    upkeep_due: Mono,
    drafts_due: Mono,
}

/// After the first, they repeat in this order.
#[derive(Clone, Copy)]
enum Step {
    Read,
    Tend,
    Move,
    Archive,
    KeepInOrder,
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

#[boxed_async]
impl Subject for Archiver {
    async fn tick(&mut self) -> Option<Span> {
        if !matches!(self.next, Step::Read) && self.check_owner().is_err() {
            let read = self.lake.refresh().await.map(drop).map_err(Failure::from);
            self.archive.report(Work::Reading, read).await;
            self.next = Step::Read;
            return Some(self.archive.settings.archive_every.min(READERS_PAUSE));
        }
        let (next, pause) = match self.next {
            Step::Read => {
                let read = self.look_again().await;
                if self.archive.report(Work::Reading, read).await {
                    (Step::Tend, Span::ZERO)
                } else {
                    (Step::Read, PAUSE)
                }
            }
            Step::Tend => {
                let tended = self.tend().await;
                self.archive.report(Work::Tending, tended).await;
                (Step::Move, if self.is_moving { Span::ZERO } else { self.archive.settings.archive_every })
            }
            Step::Move => {
                let moved = self.rehome().await;
                self.is_moving = matches!(moved, Ok(true));
                self.archive.report(Work::Moving, moved.map(drop)).await;
                (Step::Archive, Span::ZERO)
            }
            Step::Archive => {
                let moved = self.move_all(!self.cloud.context.plane.progress.is_alone()).await;
                (Step::KeepInOrder, if self.archive.report(Work::Archiving, moved).await { Span::ZERO } else { PAUSE })
            }
            Step::KeepInOrder => {
                self.keep_in_order_if_due().await;
                (Step::Tend, Span::ZERO)
            }
        };
        self.next = next;
        Some(pause)
    }
}

impl Archiver {
    pub(crate) fn start(cloud: &Cloud, archive: &Arc<Archive>, inbox: Inbox<Archiver>, upkeep_every: Option<Span>) {
        let upkeep_every = upkeep_every.unwrap_or(UPKEEP_EVERY);
        let upkeep_due = archive.env.now().after(upkeep_every);
        let archiver = Archiver {
            archive: archive.clone(),
            cloud: cloud.clone(),
            class: archive.class,
            lake: archive.lake.clone(),
            asked: BTreeSet::new(),
            resent: BTreeMap::new(),
            is_renewed: false,
            seen: Seen::new(),
            next: Step::Read,
            is_moving: false,
            upkeep_every,
            upkeep_due,
            drafts_due: upkeep_due,
        };
        cloud.context.actors.start(&format!("archive of {}", noun(archive.class)), inbox, archiver);
    }

    /// Precedes all work on the lake.
    pub(super) fn check_owner(&self) -> Result<(), String> {
        owner::follow(&self.cloud.context).map_or(Ok(()), Err)
    }

    pub(super) async fn adopt(&mut self) -> Result<(), Failure> {
        self.lake.adopt(self.archive.now_ms()).await?;
        self.show().await
    }

    async fn keep_in_order_if_due(&mut self) {
        let now = self.archive.env.now();
        if now < self.upkeep_due {
            return;
        }
        let with_drafts = now >= self.drafts_due;
        let is_done = self.archive.report(Work::Upkeep, self.keep_in_order(with_drafts).await).await;
        self.upkeep_due =
            now.after(if is_done { self.upkeep_every } else { Backoff::PATIENT.max.min(self.upkeep_every) });
        if is_done && with_drafts {
            self.drafts_due = now.after(DRAFTS_EVERY);
        }
    }

    pub(super) async fn archivable(&self, site: &str) -> Vec<Archivable> {
        self.cloud.intake.archivable(site, self.class.track()).await.unwrap_or_default()
    }

    /// Replaces some of the misplaced files. Returns whether there may be more.
    async fn rehome(&mut self) -> Result<bool, Failure> {
        if self.archive.misplaced().periods.is_empty() || !fleet::may_move(&self.cloud.context) {
            return Ok(false);
        }
        self.lake.refresh().await?;
        self.prepare().await?;
        Ok(self.lake.rehome(&|site| self.archive.tenant_of(site), self.archive.now_ms()).await?)
    }

    /// Reads the newest commit if that failed when the node started.
    async fn look_again(&self) -> Result<(), Failure> {
        if !self.lake.is_read() {
            self.lake.refresh().await?;
        }
        self.find_lacking().await
    }

    /// Precedes a commit. The conversion of a catalog waits for all peers, because one that is not linked may still use it.
    pub(super) async fn prepare(&mut self) -> Result<(), Failure> {
        let commit = self.lake.newest();
        if commit.is_earlier() {
            let names = peers::silent(&self.cloud).await.ok_or(STOPPING)?.join(", ");
            if !names.is_empty() {
                let why =
                    format!("the archive gets a new format when these nodes are upgraded and up, or removed: {names}");
                return Err(why.as_str().into());
            }
        }
        if commit.is_earlier() || !self.is_renewed {
            self.lake.renew(self.archive.now_ms()).await?;
            self.is_renewed = true;
        }
        Ok(())
    }

    /// Converts the lake, refills it, and shows it to other programs.
    async fn tend(&mut self) -> Result<(), Failure> {
        if self.lake.newest().number > 0 {
            self.prepare().await?;
        }
        let refilled = self.refill().await;
        self.show().await.and(refilled)
    }

    /// Moves all events that can be moved. With `waits_for_peers`, those that were copied from a peer wait for two rounds, in which
    /// the peer moves them if the lake is shared.
    ///
    /// # Errors
    /// When the object store or a replica could not be read or written. A replica does not hold up the others.
    async fn move_all(&mut self, waits_for_peers: bool) -> Result<(), Failure> {
        self.lake.refresh().await?;
        self.check_owner().map_err(|why| Failure::from(why.as_str()))?;
        let mut journals = self.journals().await;
        if self.has_first_events(&journals) {
            self.archive.env.sleep(FIRST_EVENTS).await;
            journals = self.journals().await;
        }
        for (_, journal) in &mut journals {
            if waits_for_peers {
                let rounds = self.seen.entry(journal.journal_id).or_default();
                let [ripe, _] = std::mem::replace(rounds, [rounds[1], journal.sure.last()]);
                if !journal.is_delivered_here {
                    journal.sure.remove(ripe + 1, u64::MAX - 1);
                }
            }
        }
        let mut moved = self.move_once(&journals).await;
        let mut repeats = 0;
        while matches!(moved, Ok(false)) && repeats < REPEATS_MAX {
            moved = self.move_once(&journals).await;
            repeats += 1;
        }
        self.tell_sites(&journals).await;
        moved?;
        self.show().await
    }

    /// With the names of their sites.
    async fn journals(&self) -> Vec<(String, Archivable)> {
        let mut all = Vec::new();
        for (site, _) in self.cloud.context.replicas.all() {
            let journals = self.archivable(&site).await;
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
    async fn move_once(&mut self, journals: &[(String, Archivable)]) -> Result<bool, Failure> {
        let mut load = Load::default();
        let mut round = Round::default();
        let mut is_complete = true;
        let mut unread = Ok(());
        for (site, journal) in journals {
            let commit = self.lake.newest();
            let source = source_of(site, journal.journal_id);
            let mut due = commit.ledger.of(&source).map_or(journal.sure.clone(), |taken| journal.sure.without(taken));
            while !due.is_empty() {
                timelines::archive(&self.cloud.context, &source, journal.reader.timeline()).await?;
                let had = load.taken.len();
                match self.read_into(site, journal, &due, &mut load).await {
                    Ok(floor) => self.archive.note_floors(&commit, [(source.clone(), floor)]).await,
                    Err(failure) => unread = Err(failure.of_site(site)),
                }
                if !load.is_full() {
                    break;
                }
                load.taken[had..].iter().for_each(|taken| due.remove(taken.first, taken.last));
                self.stage(&mut round, std::mem::take(&mut load)).await?;
                if round.staged.len() >= LOADS_MAX {
                    is_complete &= self.commit(std::mem::take(&mut round)).await?;
                    self.tell_sites(journals).await;
                }
            }
        }
        if !load.taken.is_empty() {
            self.stage(&mut round, load).await?;
        }
        is_complete &= self.commit(round).await?;
        unread.map(|()| is_complete)
    }

    async fn stage(&mut self, round: &mut Round, load: Load) -> Result<(), Failure> {
        if planted::is(Bug::ReleaseBeforeManifest) && self.class == Class::Raw {
            release(&self.cloud, &load.taken).await;
        }
        if round.staged.is_empty() {
            self.prepare().await?;
        }
        round.staged.push(self.lake.stage(&load.pieces, &load.taken).await?);
        round.events += load.events;
        round.unreadable += load.unreadable;
        Ok(())
    }

    async fn commit(&self, round: Round) -> Result<bool, Failure> {
        let is_complete = self.lake.add(&round.staged, self.archive.now_ms()).await?;
        if self.class == Class::Raw {
            self.archive.metrics.events.inc_by(round.events as u64);
        }
        self.archive.metrics.unreadable.inc_by(round.unreadable);
        Ok(is_complete)
    }

    /// Adds those of the `due` records that the replica has not deleted, until the load is full. Returns the last one that
    /// it has deleted. After an error, the load is as before.
    pub(super) async fn read_into(
        &self,
        site: &str,
        journal: &Archivable,
        due: &RangeSet,
        load: &mut Load,
    ) -> Result<u64, Failure> {
        let source = source_of(site, journal.journal_id);
        let tenant = self.archive.tenant_of(site);
        let reader = journal.reader.clone();
        let class = self.class;
        let mut due = due.clone();
        let mut filled = std::mem::take(load);
        let read = self.archive.env.unblock(move || {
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
    async fn tell_sites(&self, journals: &[(String, Archivable)]) {
        if self.class != Class::Raw {
            return;
        }
        let commit = self.lake.newest();
        for (site, Archivable { journal_id, .. }) in journals {
            if let Some(taken) = commit.ledger.of(&source_of(site, *journal_id)) {
                self.cloud.intake.archived(site, *journal_id, Seq(taken.prefix_end())).await;
            }
        }
    }

    /// Each step runs although one before it has failed.
    async fn keep_in_order(&self, with_drafts: bool) -> Result<(), Failure> {
        if self.lake.refresh().await?.is_earlier() {
            return Ok(());
        }
        let now_ms = self.archive.now_ms();
        let lifecycle = Lifecycle { warm: self.archive.settings.warm, cold: self.archive.settings.cold };
        let mut outcome = self.lake.scrub().await;
        outcome = outcome.and(self.lake.keep_in_order(now_ms, lifecycle).await.map(drop));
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

    pub(super) async fn archive_all(&mut self) -> Result<(), String> {
        self.check_owner()?;
        let moved = self.move_all(false).await;
        self.at_once(Work::Archiving, moved).await
    }

    pub(super) async fn now(&mut self) -> Result<(), String> {
        self.archive_all().await?;
        let tended = self.tend().await;
        self.at_once(Work::Tending, tended).await?;
        while self.rehome().await.map_err(|failure| failure.why)? {}
        self.at_once(Work::Upkeep, self.keep_in_order(true).await).await?;
        let tended = self.tend().await;
        self.at_once(Work::Tending, tended).await
    }

    /// Reports the outcome of work for which someone waits.
    async fn at_once(&self, what: Work, outcome: Result<(), Failure>) -> Result<(), String> {
        let why = outcome.as_ref().err().map(|failure| failure.why.clone());
        self.archive.report(what, outcome).await;
        why.map_or(Ok(()), Err)
    }

    pub(super) async fn repair(&mut self, accepts_losses: bool) -> Result<Vec<String>, String> {
        self.check_owner()?;
        let repaired = async {
            let changes = self.lake.repair(self.archive.now_ms()).await?;
            self.find_lacking().await?;
            if accepts_losses {
                self.prepare().await?;
                self.refill().await?;
                self.accept_losses().await?;
            }
            Ok::<_, Failure>(changes)
        };
        let changes = repaired.await.map_err(|failure| failure.why)?;
        self.archive.report(Work::Reading, Ok(())).await;
        self.now().await?;
        Ok(changes)
    }

    pub(super) async fn forget(&mut self, forget: Forget) -> Result<Vec<Remains>, String> {
        let Forget { tenant, site, device } = &forget;
        self.check_owner()?;
        // The cause may name a file of another tenant.
        if self.archive_all().await.is_err() {
            return Err("the newest events could not be archived: see the log of the cloud".to_owned());
        }
        self.prepare().await.map_err(|failure| format!("repeat this later: {}", failure.why))?;
        let Cloud { context: cloud, intake } = &self.cloud;
        if let Some(warning) = fleet::notice_of_move(cloud, tenant) {
            return Err(format!("repeat this later: {}", warning.text));
        }
        for (site, _) in cloud.replicas.all() {
            if cloud.is_of(Some(tenant), &site) && forget.holds_at(&site) {
                let purged = intake.purge(&site, device).await;
                purged.map_err(|why| format!("the summaries of {site} still have {device}: {why}"))?;
            }
        }
        self.lake
            .forget(tenant, site.as_deref(), device, self.archive.now_ms())
            .await
            .map_err(|error| error.to_string())?;
        self.show().await.map_err(|failure| failure.why)?;
        let remains =
            self.lake.prove_forgotten(tenant, site.as_deref(), device).await.map_err(|error| error.to_string())?;
        match remains.iter().find(|remains| remains.counts) {
            Some(left) => Err(format!("{} still has {} rows of {device}", left.path, left.rows)),
            None => Ok(remains),
        }
    }

    pub(super) async fn follow(&mut self, stone: &millpond_lake::Tombstone) -> Result<(), String> {
        self.check_owner()?;
        self.prepare().await.map_err(|failure| failure.why)?;
        if let Some(warning) = fleet::notice_of_move(&self.cloud.context, &stone.tenant) {
            return Err(warning.text);
        }
        self.lake.follow(stone, self.archive.now_ms()).await.map_err(|error| error.to_string())?;
        self.show().await.map_err(|failure| failure.why)
    }

    /// Brings the metrics and the tables' metadata files up to the newest commit.
    async fn show(&self) -> Result<(), Failure> {
        let commit = self.lake.newest();
        if self.class == Class::Raw {
            self.archive.metrics.rows.set(commit.rows() as i64);
            self.archive.metrics.bytes.set(commit.bytes() as i64);
            self.archive.metrics.files.set(commit.files() as i64);
        }
        Ok(self.lake.publish().await?)
    }

    pub(super) async fn take_out(&self, source: &Source, late: &[LeftOut]) -> Result<(), Failure> {
        let journal_id = journal_of(source);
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
        if events.is_empty() || self.check_owner().is_err() {
            return Ok(());
        }
        self.lake.leave_out(&events, self.archive.now_ms()).await?;
        self.show().await
    }
}

/// Used only by a planted bug: reports events as archived before the commit is written.
async fn release(cloud: &Cloud, taken: &[Taken]) {
    for taken in taken {
        let journal_id = JournalId { origin: taken.origin, incarnation: taken.incarnation };
        cloud.intake.archived(&taken.site, journal_id, Seq(taken.last)).await;
    }
}
