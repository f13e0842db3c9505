//! Gets back what the lake has lost.
//!
//! Records are needed again when they were in a damaged file, or when the ledger lacks them although a replica has
//! deleted them as archived: the lake was lost, or is back at an earlier commit. Those that the replica still has are read
//! from there. The others are left out of what the site is told to have delivered, so that it sends them again.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use millpond_core::{
    planted::{self, Bug},
    record::Class,
    time::Timestamp,
};
use millpond_lake::{Commit, LakeError, Loss, Source, Taken};
use millpond_proto::{RangeSet, replication::JournalId, wire::Record};
use millpond_store::ReadError;
use tokio::sync::OwnedSemaphorePermit;

use super::{
    Archive, Failure, STOPPING,
    load::{Load, Reading},
    source_of,
};
use crate::{Cloud, saved::Saved, site::SiteMsg};

#[derive(Default)]
pub(super) struct Refill {
    /// The last record that the replica has deleted, for the journals of which the ledger lacks an earlier one.
    floors: BTreeMap<Source, u64>,
    /// The journals whose sites were asked for records.
    asked: BTreeSet<Source>,
    resent: BTreeMap<Source, Vec<Resent>>,
}

/// What a site has sent of the records that it was asked for.
pub(crate) struct Resent {
    pub numbers: RangeSet,
    pub records: Vec<Record>,
    /// The site's stream is not read further while too much waits here.
    pub _credit: Arc<Option<OwnedSemaphorePermit>>,
}

impl Refill {
    pub fn note_floor(&mut self, commit: &Commit, source: Source, floor: u64) {
        // The sites would resend what these bugs delete.
        let is_unnoticed = planted::is(Bug::ReleaseBeforeManifest) || planted::is(Bug::DeleteUnarchivedResults);
        if !commit.ledger.covers(&source, 1, floor) && !is_unnoticed {
            self.floors.insert(source, floor);
        }
    }

    /// The records that neither the replicas nor the ledger have.
    pub fn lacking(&mut self, commit: &Commit) -> BTreeMap<Source, RangeSet> {
        self.floors.retain(|source, floor| !commit.ledger.covers(source, 1, *floor));
        let gaps = |(source, floor): (&Source, &u64)| {
            (source.clone(), commit.ledger.gaps(source, 1, *floor).into_iter().collect())
        };
        self.floors.iter().map(gaps).collect()
    }
}

fn journal_of(source: &Source) -> JournalId {
    JournalId { origin: source.origin, incarnation: source.incarnation }
}

fn taken(source: &Source, numbers: &RangeSet) -> Vec<Taken> {
    let Source { site, origin, incarnation } = source;
    let range = |(first, last)| Taken { site: site.clone(), origin: *origin, incarnation: *incarnation, first, last };
    numbers.iter().map(range).collect()
}

impl Archive {
    pub(crate) fn take_resent(&self, site: &str, journal_id: JournalId, resent: Resent) {
        self.refill.lock().resent.entry(source_of(site, journal_id)).or_default().push(resent);
        self.has_work.notify_one();
    }

    /// A commit that has what replicas have deleted up to these numbers. What it lacks of that counts as lost.
    pub(crate) async fn commit_for(&self, floors: &[(&Source, u64)]) -> Result<Arc<Commit>, LakeError> {
        let mut commit = self.lake.newest();
        if floors.iter().any(|(source, floor)| !commit.ledger.covers(source, 1, *floor)) {
            commit = self.lake.refresh().await?;
            let mut refill = self.refill.lock();
            floors.iter().for_each(|(source, floor)| refill.note_floor(&commit, (*source).clone(), *floor));
        }
        Ok(commit)
    }

    /// Compares the ledger with what the replicas have deleted.
    pub(super) async fn find_lacking(&self, cloud: &Cloud) -> Result<(), Failure> {
        let replicas = cloud.inner.replicas.clone();
        let class = self.class;
        let read = self.env.unblock(move || {
            let mut floors = Vec::new();
            for (site, journals) in replicas.all() {
                for (journal_id, open) in journals {
                    // A replica that cannot be read is reported when its events are archived.
                    let floor = open.reader.floors().map_or(0, |floors| floors[class as usize].0);
                    floors.push((source_of(&site, journal_id), floor));
                }
            }
            floors
        });
        let floors = read.await.ok_or(STOPPING)?;
        let commit = self.lake.newest();
        let mut refill = self.refill.lock();
        floors.into_iter().for_each(|(source, floor)| refill.note_floor(&commit, source, floor));
        Ok(())
    }

    /// Removes damaged files, restores what is at hand, and asks the sites for the rest.
    pub(super) async fn refill(&self, cloud: &Cloud) -> Result<(), Failure> {
        for why in self.lake.remove_damaged(self.now_ms()).await? {
            tracing::error!(why, "a file was removed from the archive (MP0406); fetching its records again");
        }
        let sources = Vec::from_iter(self.refill.lock().resent.keys().cloned());
        for source in sources {
            let resent = Arc::new(self.refill.lock().resent.remove(&source).unwrap_or_default());
            if let Err(failure) = self.add_resent(cloud, &source, resent.clone()).await {
                self.refill
                    .lock()
                    .resent
                    .entry(source)
                    .or_default()
                    .extend(Arc::into_inner(resent).unwrap_or_default());
                return Err(failure);
            }
        }
        let mut wanted = BTreeMap::<Source, RangeSet>::new();
        for (source, numbers) in self.lake.newest().losses.iter().flat_map(|loss| loss.wanted.iter()) {
            wanted.entry(source.clone()).or_default().merge(numbers);
        }
        for (source, numbers) in &mut wanted {
            self.restore_from_replica(cloud, source, numbers).await?;
        }
        self.ask_sites(cloud, wanted).await;
        Ok(())
    }

    /// Leaves those of the `numbers` that the replica has deleted.
    async fn restore_from_replica(
        &self,
        cloud: &Cloud,
        source: &Source,
        numbers: &mut RangeSet,
    ) -> Result<(), Failure> {
        let journals = self.archivable(cloud, &source.site).await.unwrap_or_default();
        let Some(journal) = journals.into_iter().find(|journal| journal.journal_id == journal_of(source)) else {
            *numbers = RangeSet::default();
            return Ok(());
        };
        let mut due = numbers.intersection(&journal.sure);
        loop {
            let mut load = Load::default();
            let floor = self.read_into(&source.site, &journal, &due, &mut load).await?;
            if load.taken.is_empty() {
                numbers.remove(floor + 1, u64::MAX - 1);
                return Ok(());
            }
            self.lake.restore(&load.pieces, &load.taken, self.now_ms()).await?;
            load.taken.iter().for_each(|taken| due.remove(taken.first, taken.last));
        }
    }

    async fn ask_sites(&self, cloud: &Cloud, mut wanted: BTreeMap<Source, RangeSet>) {
        let before = {
            let mut refill = self.refill.lock();
            for (source, numbers) in refill.lacking(&self.lake.newest()) {
                wanted.entry(source).or_default().merge(&numbers);
            }
            wanted.retain(|_, numbers| !numbers.is_empty());
            std::mem::replace(&mut refill.asked, wanted.keys().cloned().collect())
        };
        before.into_iter().for_each(|source| _ = wanted.entry(source).or_default());
        for (source, numbers) in wanted {
            if let Some(actor) = cloud.site(&source.site).await {
                let _ = actor.cast(SiteMsg::Wanted(journal_of(&source), self.class, numbers));
            }
        }
    }

    async fn add_resent(&self, cloud: &Cloud, source: &Source, resent: Arc<Vec<Resent>>) -> Result<(), Failure> {
        let Some(reader) = cloud.inner.replicas.reader(&source.site, journal_of(source)) else { return Ok(()) };
        let mut numbers = RangeSet::default();
        resent.iter().for_each(|resent| numbers.merge(&resent.numbers));
        let commit = self.lake.newest();
        let lacking = commit.ledger.of(source).map_or(numbers.clone(), |archived| numbers.without(archived));
        let tenant = self.tenant_of(&source.site);
        let of = source.clone();
        let class = self.class;
        let read = self.env.unblock(move || {
            let records = BTreeMap::from_iter(resent.iter().flat_map(|of| &of.records).map(|of| (of.seq, of)));
            let saved = Saved::current(&reader)?;
            let deleted = saved.head.deleted_among(class, &lacking);
            let exclusions = if class == Class::Raw { saved.exclusions() } else { Default::default() };
            let mut reading = Reading::new(class, of, tenant, exclusions);
            let mut load = Load::default();
            records.into_iter().for_each(|(seq, record)| reading.add(&mut load, seq, record.kind, &record.payload));
            Ok::<_, ReadError>((load.pieces, deleted))
        });
        let (pieces, deleted) = read.await.ok_or(STOPPING)??;
        self.prepare(cloud).await?;
        if let Some((missing, time)) = deleted {
            let cause = format!("the archive was lost, and the site {} has deleted some of them", source.site);
            let mut loss = Loss::new(self.tenant_of(&source.site), cause, Timestamp::MIN, time);
            loss.missing.add(source, &missing);
            self.lake.note_loss(&loss, self.now_ms()).await?;
        }
        let taken = taken(source, &numbers);
        self.lake.restore(&pieces, &taken, self.now_ms()).await?;
        self.lake.append(&pieces, &taken, self.now_ms()).await?;
        Ok(())
    }

    /// Stops waiting for sites. What is missing stays known as lost.
    pub(super) async fn accept_losses(&self) -> Result<(), Failure> {
        let lacking = self.refill.lock().lacking(&self.lake.newest());
        for (source, numbers) in lacking {
            let cause = format!("the archive was lost, and the site {} has not sent them again", source.site);
            let mut loss = Loss::new(self.tenant_of(&source.site), cause, Timestamp::MIN, self.ages.calendar());
            loss.missing.add(&source, &numbers);
            self.lake.note_loss(&loss, self.now_ms()).await?;
            self.lake.append(&[], &taken(&source, &numbers), self.now_ms()).await?;
        }
        Ok(self.lake.accept_losses(self.now_ms()).await?)
    }
}
