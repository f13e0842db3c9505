//! Moves the records of one class into its lake, once, and maintains the lake.
//!
//! A result is moved when all earlier ones have arrived. An event is moved when its node has reported that it is final, and when all earlier records of the node have
//! arrived. From then on it is certain which events of a record count. A node that has been silent for a day is not
//! waited for. If it excludes events later, they are removed from the lake.
//!
//! Only the newest commit of the lake determines which records are archived. Therefore a query finds each record exactly
//! once: in the lake if the commit's ledger has it, otherwise in the replicas.

mod archiver;
mod load;
mod plant;
mod problems;
mod refill;

use std::{collections::BTreeMap, sync::Arc};

use millpond_actors::{
    DataPlaneHandle,
    journal::ages::Ages,
    supervision::{Inbox, Mailbox, Owner},
};
use millpond_cluster::intake::Resent;
use millpond_core::{
    content,
    record::{Class, EndedExclusion, LeftOut},
    time::Span,
};
use millpond_env::{Env, Mono, catalog::Register};
use millpond_lake::{Lake, LakeError, Lakes, Misplaced, Remains, Source, Tombstone, results::noun};
use millpond_mesh::{replication::JournalId, wire::Record};
use parking_lot::Mutex;
use prometheus::{IntCounter, IntGauge};

use self::problems::{Troubles, Work};
pub(crate) use self::{archiver::Archiver, plant::Keeper};
use crate::{CloudError, Settings, context::Actors, forget::Forget};

/// Pause after an error of the object store.
const PAUSE: Span = Span::from_secs(5);
/// How long a starting node waits for the object store before it continues without it.
const LOOK: Span = Span::from_secs(5);

/// For so long after a failure, queries that can do without the object store do not try it.
const DOWN_FOR: Span = Span::from_secs(15);

const STOPPING: &str = "the node is stopping";

/// The lake of one class for those who read it, and the address of the actor that changes it.
pub(crate) struct Archive {
    class: Class,
    env: Env,
    ages: Arc<Ages>,
    settings: Settings,
    lake: Lake,
    metrics: Metrics,
    archiver: Mailbox<Archiver>,
    /// They have an actor of their own, because queries add to them and cannot wait for a round.
    troubles: Owner<Troubles>,
    /// A cache, for the number of a commit and a digest of the tenants.
    misplaced: Mutex<((u64, u64), Arc<Misplaced>)>,
    failed_at: Mutex<Option<Mono>>,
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

impl Archive {
    /// One for each class, and the inboxes of their archivers.
    pub async fn open_all(
        plane: &DataPlaneHandle,
        settings: &Settings,
        lakes: &Lakes,
        actors: &Actors,
    ) -> Result<(Vec<Arc<Archive>>, Vec<Inbox<Archiver>>), CloudError> {
        look(&plane.env, lakes).await?;
        let metrics = Metrics::new(&plane.registry)?;
        let open = |class| {
            let inbox = Inbox::default();
            let archive = Archive {
                class,
                env: plane.env.clone(),
                ages: plane.ages.clone(),
                settings: settings.clone(),
                lake: lakes.of(class).clone(),
                metrics: metrics.clone(),
                archiver: inbox.mailbox(),
                troubles: actors.owner(&format!("problems of {}", noun(class)), Troubles::default()),
                misplaced: Mutex::default(),
                failed_at: Mutex::default(),
            };
            (Arc::new(archive), inbox)
        };
        Ok(Class::ALL.into_iter().map(open).unzip())
    }

    pub fn lake(&self) -> &Lake {
        &self.lake
    }

    /// The periods with events of sites that belong to another tenant now.
    pub fn misplaced(&self) -> Arc<Misplaced> {
        let commit = self.lake.newest();
        let of = (commit.number, self.settings.tenants.digest());
        let mut known = self.misplaced.lock();
        if known.0 != of {
            *known = (of, Arc::new(commit.misplaced(&|site| self.tenant_of(site))));
        }
        known.1.clone()
    }

    /// The tenants have changed.
    pub fn look_for_moves(&self) {
        if !self.misplaced().periods.is_empty() {
            self.archiver.wake();
        }
    }

    /// A query has failed.
    pub fn look_for_damage(&self) {
        if self.lake.has_suspects() {
            self.archiver.wake();
        }
    }

    pub fn take_resent(&self, source: Source, resent: Resent) {
        self.archiver.tell(|archiver| archiver.resent.entry(source).or_default().push(Arc::new(resent)));
        self.archiver.wake();
    }

    /// Moves all events that can be moved, and maintains the lake, without waiting for the next interval.
    ///
    /// # Errors
    /// A description, when the object store could not be read or written.
    pub async fn now(&self) -> Result<(), String> {
        self.archiver.run(|archiver| Box::pin(archiver.now())).await.map_err(|error| error.to_string())?
    }

    /// Makes this cloud the owner.
    ///
    /// # Errors
    /// A description, when the object store could not be read or written.
    pub async fn adopt(&self) -> Result<(), String> {
        let adopted =
            self.archiver.run(|archiver| Box::pin(archiver.adopt())).await.map_err(|error| error.to_string())?;
        self.archiver.wake();
        adopted.map_err(|failure| failure.why)
    }

    /// Whether the store has just failed a query.
    pub fn is_down(&self) -> bool {
        self.failed_at.lock().is_some_and(|at| self.env.now().since(at) < DOWN_FOR)
    }

    /// A query has failed. Returns whether the store is the cause, and not a damaged object.
    pub fn note_failure(&self) -> bool {
        self.look_for_damage();
        let is_outage = !self.lake.has_suspects() && self.lake.unreadable_manifests().is_empty();
        if is_outage {
            *self.failed_at.lock() = Some(self.env.now());
        }
        is_outage
    }

    /// Repairs the metadata of the lake, and fetches what is lost. Returns what it has changed.
    ///
    /// # Errors
    /// A description, when the object store could not be read or written, or no commit is intact.
    pub async fn repair(&self, accepts_losses: bool) -> Result<Vec<String>, String> {
        let repaired = self.archiver.run(move |archiver| Box::pin(archiver.repair(accepts_losses)));
        repaired.await.map_err(|error| error.to_string())?
    }

    /// Deletes the events of a device from the lake and from the replicas, as far as they can be archived, together
    /// with everything computed from them earlier. Returns the files that still contain rows of the device and the
    /// number of rows. No query reads these files, and they will be deleted by the next sweep.
    ///
    /// # Errors
    /// A description, when the object store could not be read or written, or when rows of the device remain in files
    /// that count. Repeat the call in that case.
    pub async fn forget(&self, forget: Forget) -> Result<Vec<Remains>, String> {
        self.archiver.run(|archiver| Box::pin(archiver.forget(forget))).await.map_err(|error| error.to_string())?
    }

    /// Deletes what the tombstone of a site covers, unless the lake has it already.
    ///
    /// # Errors
    /// A description, when the object store could not be read or written.
    pub async fn follow(&self, stone: Tombstone) -> Result<(), String> {
        if self.lake.newest().follows(&stone) {
            return Ok(());
        }
        let followed = self.archiver.run(|archiver| Box::pin(async move { archiver.follow(&stone).await }));
        followed.await.map_err(|error| error.to_string())?
    }

    /// Removes events from the lake that were excluded after they had been moved.
    pub async fn apply(&self, site: &str, journal_id: JournalId, records: &[Record]) {
        let mut by_journal = BTreeMap::<JournalId, Vec<LeftOut>>::new();
        for Record { kind, payload, .. } in records {
            by_journal.entry(journal_id).or_default().extend(content::EXCLUSIONS.of_checked(*kind, payload));
            for EndedExclusion { origin, incarnation, left } in content::ENDED_EXCLUSIONS.of_checked(*kind, payload) {
                by_journal.entry(JournalId { origin, incarnation }).or_default().push(left);
            }
        }
        for (journal_id, late) in by_journal {
            self.take_out(site, journal_id, late).await;
        }
    }

    /// Retries until it succeeds.
    async fn take_out(&self, site: &str, journal_id: JournalId, late: Vec<LeftOut>) {
        while !late.is_empty() {
            let source = source_of(site, journal_id);
            let late = late.clone();
            let done = self.archiver.run(|archiver| Box::pin(async move { archiver.take_out(&source, &late).await }));
            if self.report(Work::Excluding, done.await.unwrap_or(Err(STOPPING.into()))).await {
                return;
            }
            self.look_for_damage();
            self.env.sleep(PAUSE).await;
        }
    }

    fn tenant_of(&self, site: &str) -> Arc<str> {
        self.settings.site(site).tenant.into()
    }

    fn now_ms(&self) -> i64 {
        self.ages.calendar().as_millis()
    }
}

/// Reads the newest commits, with a short timeout, because a starting node can accept deliveries without the archive.
///
/// # Errors
/// When it was written by a later version.
async fn look(env: &Env, lakes: &Lakes) -> Result<(), LakeError> {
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

pub(super) fn journal_of(source: &Source) -> JournalId {
    JournalId { origin: source.origin, incarnation: source.incarnation }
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
