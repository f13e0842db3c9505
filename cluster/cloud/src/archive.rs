//! Moves events into the lake, once, and maintains the lake.
//!
//! An event is moved when its node has reported that it is final, and when all earlier records of the node have
//! arrived. From then on it is certain which events of a record count. A node that has been silent for a day is not
//! waited for. If it excludes events later, they are removed from the lake.
//!
//! Only the manifest of the lake determines which records are archived. Therefore a query finds each record exactly
//! once: in the lake if the manifest lists it, otherwise in the replicas.

use std::{collections::BTreeMap, ops::ControlFlow, sync::Arc};

use async_trait::async_trait;
use millpond_actors::journal::ages::Ages;
use millpond_core::{
    block::Decoder,
    ids::{RecordId, Seq},
    planted::{self, Bug},
    record::{self, Class, LeftOut, RecordKind},
    time::Span,
};
use millpond_env::{Env, catalog::Register};
use millpond_lake::{Lake, LakeError, Lifecycle, Manifest, Misplaced, Piece, Remains, Source, Taken};
use millpond_proto::{RangeSet, replication::JournalId, wire::Record};
use millpond_store::{ReadError, Reader};
use prometheus::{IntCounter, IntGauge, Registry};
use tokio::sync::{Mutex, Notify, oneshot};
use tokio_util::sync::CancellationToken;

use crate::{Cloud, Consumer, Settings, site::SiteMsg};

/// Maximum number of events, and of bytes of blocks, that are moved with one manifest.
const EVENTS_MAX: usize = 100_000;
const BYTES_MAX: usize = 8 << 20;
/// Maximum number of records that are moved together.
const RECORDS_MAX: usize = 65_536;
/// How often small files are merged, old ones moved to the next tier, and unneeded ones deleted.
const UPKEEP_EVERY: Span = Span::from_secs(600);
/// Pause after an error of the object store.
const PAUSE: Span = Span::from_secs(5);

/// How long a starting node waits for the object store before it continues without it.
const LOOK: Span = Span::from_secs(5);

/// A journal of a site, with what the archive needs to know.
pub(super) struct Archivable {
    pub journal_id: JournalId,
    pub reader: Reader,
    /// Events that are stored here and final.
    pub sure: RangeSet,
    pub is_delivered_here: bool,
}

pub struct Archive {
    env: Env,
    ages: Arc<Ages>,
    settings: Settings,
    lake: Lake,
    metrics: Metrics,
    /// Only one change of the lake at a time.
    writing: Mutex<()>,
    /// For the number of a manifest, and a digest of the tenants.
    misplaced: parking_lot::Mutex<((u64, u64), Arc<Misplaced>)>,
    has_moves: Notify,
    ended: CancellationToken,
}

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

/// Events that are added with one manifest.
#[derive(Default)]
struct Load {
    pieces: Vec<Piece>,
    taken: Vec<Taken>,
    events: usize,
    bytes: usize,
    unreadable: u64,
}

impl Load {
    fn is_full(&self) -> bool {
        self.events >= EVENTS_MAX || self.bytes >= BYTES_MAX || self.pieces.len() >= RECORDS_MAX
    }
}

impl Archive {
    pub(super) fn new(
        env: Env,
        ages: Arc<Ages>,
        settings: Settings,
        lake: Lake,
        registry: &Registry,
    ) -> Result<Archive, prometheus::Error> {
        let metrics = Metrics::new(registry)?;
        let (writing, ended) = (Mutex::new(()), CancellationToken::new());
        Ok(Archive {
            env,
            ages,
            settings,
            lake,
            metrics,
            writing,
            misplaced: Default::default(),
            has_moves: Notify::new(),
            ended,
        })
    }

    pub fn lake(&self) -> &Lake {
        &self.lake
    }

    /// Runs until it is stopped.
    pub(super) async fn run(self: Arc<Self>, cloud: Cloud) {
        while let Err(error) = self.look_again().await {
            self.failed("the archive could not be read", &error.to_string());
            tokio::select! {
                biased;
                () = self.ended.cancelled() => return,
                () = self.env.sleep(PAUSE) => {}
            }
        }
        let (mut kept_at, mut seen) = (self.env.now(), Seen::new());
        loop {
            tokio::select! {
                biased;
                () = self.ended.cancelled() => return,
                () = self.env.sleep(self.settings.archive_every) => {}
                () = self.has_moves.notified() => {}
            }
            match self.rehome(&cloud).await {
                Ok(true) => self.has_moves.notify_one(),
                Ok(false) => {}
                Err(why) => self.failed("events could not be moved to their tenant", &why),
            }
            if let Err(why) = self.move_all(&cloud, Some(&mut seen).filter(|_| !cloud.inner.progress.is_alone())).await
            {
                self.failed("events could not be archived", &why);
                self.env.sleep(PAUSE).await;
                continue;
            }
            if self.env.now().since(kept_at) >= UPKEEP_EVERY {
                kept_at = self.env.now();
                if let Err(why) = self.keep_in_order().await {
                    self.failed("maintenance of the archive failed", &why);
                }
            }
        }
    }

    /// The files with events of sites that belong to another tenant now.
    pub(super) fn misplaced(&self) -> Arc<Misplaced> {
        let manifest = self.lake.manifest();
        let of = (manifest.number, self.settings.tenants.digest());
        let mut known = self.misplaced.lock();
        if known.0 != of {
            *known = (of, Arc::new(manifest.misplaced(&|site| self.tenant_of(site))));
        }
        known.1.clone()
    }

    /// The tenants have changed.
    pub(super) fn look_for_moves(&self) {
        if !self.misplaced().files.is_empty() {
            self.has_moves.notify_one();
        }
    }

    fn tenant_of(&self, site: &str) -> Arc<str> {
        self.settings.site(site).tenant.into()
    }

    /// Replaces some of the misplaced files. Returns whether there may be more.
    async fn rehome(&self, cloud: &Cloud) -> Result<bool, String> {
        if self.misplaced().files.is_empty() || !cloud.may_move() {
            return Ok(false);
        }
        let _writing = self.writing.lock().await;
        self.lake.refresh().await.map_err(|error| error.to_string())?;
        let now_ms = self.ages.calendar().as_millis();
        self.lake.rehome(&|site| self.tenant_of(site), now_ms).await.map_err(|error| error.to_string())
    }

    /// Reads the manifest if that failed when the node started.
    async fn look_again(&self) -> Result<(), LakeError> {
        if !self.lake.is_read() {
            self.lake.refresh().await?;
        }
        Ok(())
    }

    pub(super) fn stop(&self) {
        self.ended.cancel();
    }

    fn failed(&self, what: &str, why: &str) {
        self.metrics.failures.inc();
        tracing::warn!(why, "{what}; retrying");
    }

    /// Moves all events that can be moved. With `seen`, those that were copied from a peer wait for two rounds, in which
    /// the peer moves them if the lake is shared.
    ///
    /// # Errors
    /// A description, when the object store or a replica could not be read or written. Events that were moved before
    /// the error stay in the lake.
    async fn move_all(&self, cloud: &Cloud, mut seen: Option<&mut Seen>) -> Result<(), String> {
        let _writing = self.writing.lock().await;
        let mut manifest = self.lake.refresh().await.map_err(|error| error.to_string())?;
        let (mut load, mut journal_ids) = (Load::default(), Vec::new());
        for (site, _) in cloud.inner.replicas.all() {
            for mut journal in archivable(cloud, &site).await.unwrap_or_default() {
                if let Some(rounds) = seen.as_mut().map(|seen| seen.entry(journal.journal_id).or_default()) {
                    let [ripe, _] = std::mem::replace(rounds, [rounds[1], journal.sure.last()]);
                    if !journal.is_delivered_here {
                        journal.sure.remove(ripe + 1, u64::MAX - 1);
                    }
                }
                journal_ids.push((site.clone(), journal.journal_id));
                loop {
                    load = self.read(&manifest, &site, &journal, load).await?;
                    if !load.is_full() || self.ended.is_cancelled() {
                        break;
                    }
                    manifest = self.append(cloud, std::mem::take(&mut load)).await?;
                    self.tell_sites(cloud, &manifest, &journal_ids).await;
                    journal_ids.drain(..journal_ids.len() - 1);
                }
            }
        }
        if !load.taken.is_empty() {
            manifest = self.append(cloud, load).await?;
        }
        self.tell_sites(cloud, &manifest, &journal_ids).await;
        self.show(&manifest);
        Ok(())
    }

    async fn append(&self, cloud: &Cloud, load: Load) -> Result<Arc<Manifest>, String> {
        if planted::is(Bug::ReleaseBeforeManifest) {
            release(cloud, &load.taken).await;
        }
        let now_ms = self.ages.calendar().as_millis();
        let manifest = self.lake.append(&load.pieces, &load.taken, now_ms).await.map_err(|error| error.to_string())?;
        self.metrics.events.inc_by(load.events as u64);
        self.metrics.unreadable.inc_by(load.unreadable);
        Ok(manifest)
    }

    async fn read(
        &self,
        manifest: &Manifest,
        site: &str,
        journal: &Archivable,
        mut load: Load,
    ) -> Result<Load, String> {
        let (journal_id, reader, sure) = (journal.journal_id, journal.reader.clone(), &journal.sure);
        let source = source_of(site, journal_id);
        let nothing = RangeSet::default();
        let taken = manifest.ledger.of(&source).unwrap_or(&nothing);
        let wanted: Vec<(u64, u64)> = sure.iter().flat_map(|(first, last)| taken.gaps(first, last)).collect();
        if wanted.is_empty() {
            return Ok(load);
        }
        let tenant = self.tenant_of(site);
        let read = self.env.unblock(move || {
            read_life(&reader, journal_id, &source.site, &tenant, &wanted, &mut load)?;
            Ok::<_, ReadError>(load)
        });
        read.await.ok_or("the node is stopping")?.map_err(|error| error.to_string())
    }

    /// Reports archived events to the site actors, so that retention may delete them from the replicas.
    async fn tell_sites(&self, cloud: &Cloud, manifest: &Manifest, journal_ids: &[(String, JournalId)]) {
        for (site, journal_id) in journal_ids {
            let Some(taken) = manifest.ledger.of(&source_of(site, *journal_id)) else { continue };
            if let Some(actor) = cloud.site(site).await {
                let _ = actor.cast(SiteMsg::Archived(*journal_id, Seq(taken.prefix_end())));
            }
        }
    }

    async fn keep_in_order(&self) -> Result<(), String> {
        let _writing = self.writing.lock().await;
        let now_ms = self.ages.calendar().as_millis();
        let lifecycle = Lifecycle { warm: self.settings.warm, cold: self.settings.cold };
        self.lake.compact(now_ms).await.map_err(|error| error.to_string())?;
        let manifest = self.lake.age(now_ms, lifecycle).await.map_err(|error| error.to_string())?;
        self.lake.sweep(now_ms).await.map_err(|error| error.to_string())?;
        self.show(&manifest);
        Ok(())
    }

    /// Moves all events that can be moved, and maintains the lake, without waiting for the next interval.
    ///
    /// # Errors
    /// A description, when the object store could not be read or written.
    pub async fn now(&self, cloud: &Cloud) -> Result<Arc<Manifest>, String> {
        self.move_all(cloud, None).await?;
        while self.rehome(cloud).await? {}
        self.keep_in_order().await?;
        Ok(self.lake.manifest())
    }

    /// Deletes the events of a device from the lake and from the replicas, as far as they can be archived, together
    /// with everything computed from them earlier. Returns the files that still contain rows of the device and the
    /// number of rows. No query reads these files, and they will be deleted by the next sweep.
    ///
    /// # Errors
    /// A description, when the object store could not be read or written, or when rows of the device remain in files
    /// that count. Repeat the call in that case.
    pub async fn forget(&self, cloud: &Cloud, tenant: &str, device: &str) -> Result<Vec<Remains>, String> {
        // The cause may name a file of another tenant.
        self.move_all(cloud, None).await.map_err(|why| {
            self.failed("events could not be archived", &why);
            "the newest events could not be archived: see the log of the cloud"
        })?;
        if let Some(warning) = cloud.warning_of_move(tenant) {
            return Err(format!("repeat this later: {}", warning.message));
        }
        for (site, _) in cloud.inner.replicas.all() {
            if self.settings.site(&site).tenant != tenant {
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
        let now_ms = self.ages.calendar().as_millis();
        self.lake.forget(tenant, device, now_ms).await.map_err(|error| error.to_string())?;
        let remains = self.lake.prove_forgotten(tenant, device).await.map_err(|error| error.to_string())?;
        match remains.iter().find(|remains| remains.counts) {
            Some(left) => Err(format!("{} still has {} rows of {device}", left.path, left.rows)),
            None => Ok(remains),
        }
    }

    fn show(&self, manifest: &Manifest) {
        self.metrics.rows.set(manifest.rows() as i64);
        self.metrics.bytes.set(manifest.bytes() as i64);
        self.metrics.files.set(manifest.files.len() as i64);
    }
}

/// Removes events from the lake that were excluded after they had been moved.
#[async_trait]
impl Consumer for Archive {
    async fn apply(&self, site: &str, journal_id: JournalId, records: &[Record]) {
        let late: Vec<LeftOut> = records
            .iter()
            .filter(|record| record.kind == RecordKind::LeftOut)
            .flat_map(|record| record::decode::<Vec<LeftOut>>(&record.payload).unwrap_or_default())
            .collect();
        if late.is_empty() {
            return;
        }
        let source = source_of(site, journal_id);
        loop {
            let done = {
                let _writing = self.writing.lock().await;
                self.take_out(&source, journal_id, &late).await
            };
            let Err(why) = done else { return };
            self.failed("excluded events could not be removed from the archive", &why);
            if self.ended.is_cancelled() {
                return;
            }
            self.env.sleep(PAUSE).await;
        }
    }
}

impl Archive {
    async fn take_out(&self, source: &Source, journal_id: JournalId, late: &[LeftOut]) -> Result<(), String> {
        let manifest = self.lake.refresh().await.map_err(|error| error.to_string())?;
        let events: Vec<millpond_lake::LeftOut> = late
            .iter()
            .filter(|left| manifest.ledger.has(source, left.record))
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
        let now_ms = self.ages.calendar().as_millis();
        self.lake.leave_out(&events, now_ms).await.map(drop).map_err(|error| error.to_string())
    }
}

/// Reads the manifest, with a short timeout, because a starting node can accept deliveries without the archive.
///
/// # Errors
/// When something in the store is damaged, or was written by a later version.
pub(super) async fn look(env: &Env, lake: &Lake) -> Result<(), LakeError> {
    let why = match env.timeout(LOOK, lake.refresh()).await {
        Ok(Ok(_)) => return Ok(()),
        Ok(Err(error @ LakeError::Store { .. })) => error.to_string(),
        Ok(Err(error)) => return Err(error),
        Err(_) => "no response in time".to_owned(),
    };
    tracing::warn!(why, "the archive could not be read; starting without it and retrying");
    Ok(())
}

pub(super) fn source_of(site: &str, journal_id: JournalId) -> Source {
    Source { site: site.into(), origin: journal_id.origin, incarnation: journal_id.incarnation }
}

/// Used only by a planted bug: reports events as archived before the manifest is written.
async fn release(cloud: &Cloud, taken: &[Taken]) {
    for taken in taken {
        let journal_id = JournalId { origin: taken.origin, incarnation: taken.incarnation };
        if let Some(actor) = cloud.site(&taken.site).await {
            let _ = actor.cast(SiteMsg::Archived(journal_id, Seq(taken.last)));
        }
    }
}

async fn archivable(cloud: &Cloud, site: &str) -> Option<Vec<Archivable>> {
    let (reply, answer) = oneshot::channel();
    cloud.site(site).await?.cast(SiteMsg::ToArchive(reply)).ok()?;
    answer.await.ok()
}

fn read_life(
    reader: &Reader,
    journal_id: JournalId,
    site: &Arc<str>,
    tenant: &Arc<str>,
    wanted: &[(u64, u64)],
    load: &mut Load,
) -> Result<(), ReadError> {
    let first_of_all = wanted.first().map_or(1, |(first, _)| *first);
    let exclusions = reader.exclusions(Seq(first_of_all))?;
    let mut decoder = Decoder::new();
    let (origin, incarnation) = (journal_id.origin, journal_id.incarnation);
    for (first, last) in wanted.iter().copied() {
        if load.is_full() {
            break;
        }
        let mut through = last;
        reader.scan(Class::Raw, Seq(first), |row| {
            if row.seq.0 > through {
                return ControlFlow::Break(());
            }
            if load.is_full() {
                through = row.seq.0 - 1;
                return ControlFlow::Break(());
            }
            load.bytes += row.payload.len();
            match decoder.decode(row.payload) {
                Ok(batch) => {
                    load.events += batch.rows();
                    let record = RecordId { origin, incarnation, seq: row.seq };
                    let left_out = exclusions.rows(row.seq.0, &batch);
                    load.pieces.push(Piece { tenant: tenant.clone(), site: site.clone(), record, batch, left_out });
                }
                // The record stays in the replica, so that it can still be examined.
                Err(error) => {
                    tracing::warn!(%site, %origin, record = row.seq.0, %error, "skipping an unreadable record");
                    load.unreadable += 1;
                }
            }
            ControlFlow::Continue(())
        })?;
        if first <= through {
            load.taken.push(Taken { site: site.clone(), origin, incarnation, first, last: through });
        }
    }
    Ok(())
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
