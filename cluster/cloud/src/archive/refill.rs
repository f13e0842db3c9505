//! Gets back what the lake has lost.
//!
//! Records are needed again when they were in a damaged file, or when the ledger lacks them although a replica has
//! deleted them as archived: the lake was lost, or is back at an earlier commit. Those that the replica still has are read
//! from there. The others are left out of what the site is told to have delivered, so that it sends them again.

use std::{collections::BTreeMap, sync::Arc};

use millpond_cluster::intake::Resent;
use millpond_core::{ids::Seq, ranges::RangeSet, time::Timestamp};
use millpond_lake::{Loss, Source, Taken};
use millpond_store::ReadError;

use super::{
    Archiver, STOPPING, journal_of,
    load::{Load, Reading},
    problems::Failure,
    source_of,
};
use crate::saved::Saved;

fn taken(source: &Source, numbers: &RangeSet) -> Vec<Taken> {
    let Source { site, origin, incarnation } = source;
    let range = |(first, last)| Taken { site: site.clone(), origin: *origin, incarnation: *incarnation, first, last };
    numbers.iter().map(range).collect()
}

impl Archiver {
    /// Compares the ledger with what the replicas have deleted.
    pub(super) async fn find_lacking(&self) -> Result<(), Failure> {
        let replicas = self.cloud.context.replicas.clone();
        let class = self.class;
        let read = self.archive.env.unblock(move || {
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
        self.archive.note_floors(&self.lake.newest(), floors).await;
        Ok(())
    }

    /// Removes damaged files, restores what is at hand, and asks the sites for the rest.
    pub(super) async fn refill(&mut self) -> Result<(), Failure> {
        for why in self.lake.remove_damaged(self.archive.now_ms()).await? {
            tracing::error!(why, "a file was removed from the archive (MP0406); fetching its records again");
        }
        while let Some((source, resent)) = self.resent.first_key_value() {
            self.add_resent(&source.clone(), resent.clone()).await?;
            self.resent.pop_first();
        }
        let mut wanted = BTreeMap::<Source, RangeSet>::new();
        for (source, numbers) in self.lake.newest().losses.iter().flat_map(|loss| loss.wanted.iter()) {
            wanted.entry(source.clone()).or_default().merge(numbers);
        }
        for (source, numbers) in &mut wanted {
            self.restore_from_replica(source, numbers).await?;
        }
        self.ask_sites(wanted).await;
        Ok(())
    }

    /// Leaves those of the `numbers` that the replica has deleted.
    async fn restore_from_replica(&self, source: &Source, numbers: &mut RangeSet) -> Result<(), Failure> {
        let journals = self.archivable(&source.site).await;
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
            self.lake.restore(&load.pieces, &load.taken, self.archive.now_ms()).await?;
            load.taken.iter().for_each(|taken| due.remove(taken.first, taken.last));
        }
    }

    async fn ask_sites(&mut self, mut wanted: BTreeMap<Source, RangeSet>) {
        let commit = self.lake.newest();
        self.archive.troubles.tell(move |troubles| troubles.forget_restored(&commit));
        for (source, numbers) in self.archive.lacking() {
            wanted.entry(source).or_default().merge(&numbers);
        }
        wanted.retain(|_, numbers| !numbers.is_empty());
        let before = std::mem::replace(&mut self.asked, wanted.keys().cloned().collect());
        before.into_iter().for_each(|source| _ = wanted.entry(source).or_default());
        for (source, numbers) in wanted {
            self.cloud.intake.want(&source.site, journal_of(&source), self.class, numbers).await;
        }
    }

    async fn add_resent(&mut self, source: &Source, resent: Vec<Arc<Resent>>) -> Result<(), Failure> {
        let Some(reader) = self.cloud.context.replicas.reader(&source.site, journal_of(source)) else { return Ok(()) };
        let mut numbers = RangeSet::default();
        resent.iter().for_each(|resent| numbers.merge(&resent.numbers));
        let commit = self.lake.newest();
        let lacking = commit.ledger.of(source).map_or(numbers.clone(), |archived| numbers.without(archived));
        let tenant = self.archive.tenant_of(&source.site);
        let of = source.clone();
        let class = self.class;
        let read = self.archive.env.unblock(move || {
            let records = BTreeMap::from_iter(resent.iter().flat_map(|of| &of.records).map(|of| (of.seq, of)));
            let saved = Saved::current(&reader)?;
            let deleted = saved.head.deleted_among(class, &lacking);
            let mut exclusions = saved.exclusions();
            // The saved state lacks those that other journals have written for this one.
            reader.left_out(Seq(0), |left| exclusions.add(left))?;
            let mut reading = Reading::new(class, of, tenant, exclusions);
            let mut load = Load::default();
            records.into_iter().for_each(|(seq, record)| reading.add(&mut load, seq, record.kind, &record.payload));
            Ok::<_, ReadError>((load.pieces, deleted))
        });
        let (pieces, deleted) = read.await.ok_or(STOPPING)??;
        self.prepare().await?;
        if let Some((missing, time)) = deleted {
            let cause = format!("the archive was lost, and the site {} has deleted some of them", source.site);
            let mut loss = Loss::new(self.archive.tenant_of(&source.site), cause, Timestamp::MIN, time);
            loss.missing.add(source, &missing);
            self.lake.note_loss(&loss, self.archive.now_ms()).await?;
        }
        let taken = taken(source, &numbers);
        self.lake.restore(&pieces, &taken, self.archive.now_ms()).await?;
        self.lake.append(&pieces, &taken, self.archive.now_ms()).await?;
        Ok(())
    }

    /// Stops waiting for sites. What is missing stays known as lost.
    pub(super) async fn accept_losses(&self) -> Result<(), Failure> {
        let lacking = self.archive.lacking();
        for (source, numbers) in lacking {
            let cause = format!("the archive was lost, and the site {} has not sent them again", source.site);
            let mut loss =
                Loss::new(self.archive.tenant_of(&source.site), cause, Timestamp::MIN, self.archive.ages.calendar());
            loss.missing.add(&source, &numbers);
            self.lake.note_loss(&loss, self.archive.now_ms()).await?;
            self.lake.append(&[], &taken(&source, &numbers), self.archive.now_ms()).await?;
        }
        Ok(self.lake.accept_losses(self.archive.now_ms()).await?)
    }
}
