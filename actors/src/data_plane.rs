//! Starts and stops the data plane of a node.

mod alert_journal;
mod alerts;
mod dead_letters;
mod devices;
mod forgotten;
mod handle;
mod ingest;
mod journal;
mod notifications;
mod peers;
mod positions;
pub(crate) mod root;
mod status;
pub mod supervision;
#[cfg(test)]
pub(crate) mod tests;

use std::{io, sync::Arc};

use millpond_api::Publisher;
use millpond_core::{
    definitions::DefinitionSet,
    epoch::EpochId,
    ids::{Origin, Seq},
    level::Level,
    problem::SpecProblem,
};
use millpond_env::{Boxed, Disk, Env};
use millpond_store::DeadLetterLimits;
use millpond_store::{
    Append, Commit, CommitError, Hole, LEVEL, OpenDevice, OpenError, Opened, Options, ReadError, Reader, Store,
    with_log,
};
use parking_lot::Mutex;
use prometheus::Registry;
use rand::RngExt;
use tokio::sync::oneshot;

pub use self::handle::DataPlaneHandle;
use self::root::{Root, RootMsg};
use crate::{
    duties::DutyBoard,
    ingest::{acks::PendingAcks, handover::Handover, ingress::Ingress},
    journal::{
        Journal, JournalMsg,
        ages::Ages,
        losses,
        progress::{CheckpointGate, JournalProgress},
        saved::Saved,
        schemas::{self, Compared},
        sealing::Sealing,
        summarizer::Summarizer,
        writer::JournalWriter,
    },
    monitoring::{health::HealthState, latency::Latencies, metrics::Metrics, traces::Tracer},
    pipeline::recovery::Recovered,
    settings::{Ack, Current, Settings},
    site::Site,
    supervision::Address,
    supervision::Supervisor,
};

/// Name of the store's file in the data directory.
pub const STORE_FILE: &str = "millpond.redb";
/// Name of the file with the newest small commits, which the store moves to [`STORE_FILE`] from time to time.
pub const LOG_FILE: &str = "millpond.commits";

/// The first half of a start: the state is recovered and the journal runs. Windows and alerts do not, because they publish
/// through a broker, which first needs the journal for its sessions.
pub struct OpenJournal {
    pub reader: Reader,
    pub writer: JournalWriter,
    pub ages: Arc<Ages>,
    args: root::Arguments,
    recovered: Recovered,
    has_site_definitions: bool,
    journal: Address<JournalMsg>,
    registry: Registry,
    pub opened: Opened,
}

/// A running data plane.
pub struct DataPlane {
    handle: DataPlaneHandle,
    ended: oneshot::Receiver<String>,
}

/// Replaces a damaged value of a journal by these records.
pub type Fill = Arc<dyn Fn(Hole, &[(Seq, Append)]) -> Result<(), CommitError> + Send + Sync>;

#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("cannot open the store")]
    Store(#[from] OpenError),
    #[error("cannot start the node: {0}")]
    Tree(String),
    /// The certificate and the journal must have the same origin.
    #[error("the node's certificate is for {certificate}, but the journal was written by {journal}")]
    Foreign { certificate: Origin, journal: Origin },
    #[error("cannot register the metrics")]
    Metrics(#[from] prometheus::Error),
}

impl OpenJournal {
    /// Opens the store, whose incarnation is durable before anything is sent, and recovers.
    ///
    /// # Errors
    /// See [`StartError`]. The store is left as it was.
    pub fn open(
        env: Env,
        mut settings: Settings,
        tracer: Option<Arc<Tracer>>,
        registry: Registry,
    ) -> Boxed<'static, Result<OpenJournal, StartError>> {
        Box::pin(async move {
            let (mut store, opened) = open_store(&env, &settings).await?;
            if let Some((certificate, _)) = settings.enrolled().filter(|(origin, _)| *origin != opened.origin) {
                return Err(StartError::Foreign { certificate, journal: opened.origin });
            }
            let reader = store.reader();
            *env.losses.lock() = losses::read(&reader, env.wall()).map_err(tree)?;
            let problems = note_schemas(&env, &mut store, &mut settings)?;
            let settings = Arc::new(settings);
            let metrics = Metrics::new(&registry)?;
            let ages = Arc::new(Ages::resume(env.clone(), &reader, metrics.clock.clone()).map_err(tree)?);
            let health = Arc::new(HealthState::new(env.now()));
            health.set_schema_problems(&problems);
            if opened.lost_commits > 0 {
                health.note_lost_commits(opened.lost_commits);
            }
            let (ack, settled) = match settings.membership.as_ref().filter(|membership| membership.enrolled.is_some()) {
                Some(membership) => {
                    let level = LEVEL.get(&reader, b"").map_err(tree)?.map_or(Level::LOWEST, |saved| saved.level);
                    (membership.ack_at(level), Some(Saved::read(&reader).map_err(tree)?.settled()))
                }
                None => (Ack::Local, None),
            };
            let checkpoints = Arc::new(CheckpointGate::default());
            let awaits_site_definitions = settings.membership.is_some() && !opened.created;
            if awaits_site_definitions {
                checkpoints.suspend();
            }
            let progress = Arc::new(JournalProgress::new(Seq(opened.next_seq.0 - 1), settled));
            let site = Arc::new(Site::open(&env, &reader, &opened, &settings.name).map_err(tree)?);
            let args = root::Arguments {
                duties: Arc::new(DutyBoard::new(progress.is_alone())),
                supervisor: Supervisor::new(env.clone(), health.clone(), metrics.restarts.clone()),
                current: Current::new(settings.clone()).of_site(&site.rows),
                site,
                store: Arc::new(Mutex::new(store)),
                reader: reader.clone(),
                journal_id: (opened.origin, opened.incarnation),
                next_seq: opened.next_seq,
                ingress: Arc::new(Ingress::new(settings.in_flight_bytes, env.clock.clone())),
                progress,
                acks: Arc::new(PendingAcks::new(ack)),
                latencies: Arc::new(Latencies::new(env.clone(), ages.clone(), metrics.latency.clone())),
                ages: ages.clone(),
                tap: Arc::default(),
                tally: Arc::default(),
                env,
                settings,
                metrics,
                health,
                checkpoints,
                tracer,
            };
            let recovered = root::recover(&args, None, None).await.map_err(tree)?;
            let place = args.supervisor.tree.place(&["root", "journal"]);
            let journal = supervision::spawn(place, None, Journal, root::journal_arguments(&args, &recovered));
            let journal = journal.await.map_err(tree)?;
            let writer = JournalWriter::new(journal.clone());
            Ok(OpenJournal {
                reader,
                writer,
                ages,
                args,
                recovered,
                has_site_definitions: false,
                journal,
                registry,
                opened,
            })
        })
    }

    /// The settings, which can still be changed before windows and alerts run.
    pub fn settings(&self) -> &Current {
        &self.args.current
    }

    pub fn site(&self) -> &Site {
        &self.args.site
    }

    /// Recovers again with the definitions of the site, so that windows and alerts never run with only those of the file.
    /// `has_other_plant` tells that the plant in the settings is no longer that of the file.
    ///
    /// # Errors
    /// When the journal cannot be read.
    pub async fn define(&mut self, definitions: DefinitionSet, has_other_plant: bool) -> Result<(), StartError> {
        let settings = self.args.settings.with_definitions(definitions);
        self.has_site_definitions = !self.args.settings.has_definitions_of(&settings);
        if !self.has_site_definitions && !has_other_plant {
            return Ok(());
        }
        self.args.settings = Arc::new(settings);
        self.args.current.define(&self.args.settings);
        self.recovered = root::recover(&self.args, None, Some(&self.journal)).await.map_err(tree)?;
        Ok(())
    }

    /// Starts the supervision tree.
    ///
    /// # Errors
    /// When one of its actors cannot start.
    pub fn start(self, publisher: Arc<dyn Publisher>) -> Boxed<'static, Result<DataPlane, StartError>> {
        Box::pin(async move {
            let args = self.args.clone();
            let writer = self.writer.clone();
            let registry = self.registry.clone();
            let opened = self.opened;
            let root::Arguments {
                env,
                current: settings,
                store,
                reader,
                ingress,
                tap,
                metrics,
                health,
                progress,
                acks,
                checkpoints,
                tracer,
                latencies,
                tally,
                ages,
                supervisor,
                site,
                duties,
                ..
            } = args;
            let (end, ended) = oneshot::channel();
            let place = supervisor.tree.place(&["root"]);
            let root = supervision::spawn(place, None, Root, (self, publisher, end)).await.map_err(tree)?;
            let (reply, refs) = oneshot::channel();
            let _ = root.cast(RootMsg::Refs(reply));
            let refs = refs.await.map_err(|_| tree(ROOT_STOPPED))?;
            let sealing = Sealing::start(&env, site.clone(), metrics.sealed.clone());
            sealing.add("", &store, reader.clone(), settings.now().retention.of_history(), Store::seal);
            let handover = Arc::new(Handover::new(refs.journal.clone(), site.clone()));
            let log = store.lock().log();
            let store = Arc::downgrade(&store);
            let handle = DataPlaneHandle {
                notices: Arc::default(),
                sealing,
                duties,
                site,
                env,
                settings,
                registry,
                opened,
                reader,
                log,
                writer,
                ages,
                progress,
                acks,
                checkpoints,
                tally,
                tracer,
                latencies,
                tap,
                handover,
                health,
                supervisor,
                homes: None,
                ingress,
                metrics,
                refs,
                root,
                store,
            };
            // After summaries were turned off, the summarizer deletes them.
            let retention = handle.settings.now().retention.clone();
            if retention.summaries.max_bytes > 0 || matches!(handle.reader.summarized(), Ok(Some(_))) {
                let DataPlaneHandle { env, settings, progress, reader, writer, ages, ingress, metrics, .. } =
                    handle.clone();
                let metrics = metrics.summaries.clone();
                handle.env.spawn(
                    Summarizer { env, retention, settings, progress, reader, writer, ages, ingress, metrics }.run(),
                );
            }
            Ok(DataPlane { handle, ended })
        })
    }
}

impl DataPlane {
    /// Resolves with the reason when the node has stopped because of an error.
    pub async fn ended(&mut self) -> String {
        (&mut self.ended).await.unwrap_or_else(|_| ROOT_STOPPED.into())
    }

    /// Simulates a power failure: nothing more reaches the disk.
    #[cfg(test)]
    pub fn crash(self) {
        self.root.kill();
    }

    /// Commits pending units, saves the state and stops. Close the listeners first.
    pub async fn stop(self) {
        let (tx, rx) = oneshot::channel();
        if self.root.cast(RootMsg::Stop(tx)).is_ok() {
            let _ = rx.await;
        }
        let _ = self.root.stop_and_wait(None, None).await;
    }
}

impl std::ops::Deref for DataPlane {
    type Target = DataPlaneHandle;

    fn deref(&self) -> &DataPlaneHandle {
        &self.handle
    }
}

const ROOT_STOPPED: &str = "the root supervisor has stopped";

fn tree(error: impl ToString) -> StartError {
    StartError::Tree(error.to_string())
}

async fn open_store(env: &Env, settings: &Settings) -> Result<(Store, Opened), OpenError> {
    let device = device(&env.disk, STORE_FILE);
    let log = log_device(&env.disk);
    let mut options = Options { cache_bytes: settings.store.cache_bytes as usize, ..Options::default() };
    options.dead_letters = DeadLetterLimits::beside_events(settings.retention.raw.max_bytes);
    options.epoch = Some(EpochId(env.rng("epoch").random_range(1..=u64::MAX)));
    if let Some((_, founds)) = settings.enrolled() {
        options.fresh_incarnation = founds;
    }
    let fresh = settings.enrolled().map_or_else(|| Origin(env.rng("origin").random()), |(origin, _)| origin);
    let gone = || OpenError::Device(io::Error::other("opening was interrupted"));
    env.unblock(move || Store::open_with_log(device, log, options, fresh)).await.unwrap_or_else(|| Err(gone()))
}

/// A file in the data directory.
pub fn device(disk: &Arc<dyn Disk>, file: &'static str) -> OpenDevice {
    let disk = disk.clone();
    Box::new(move || disk.open(file))
}

pub fn log_device(disk: &Arc<dyn Disk>) -> OpenDevice {
    let disk = disk.clone();
    Box::new(move || disk.open(crate::migrate::log_file(disk.as_ref())?))
}

/// The journal of a stopped node, for reading.
pub fn stopped_journal(disk: &Arc<dyn Disk>) -> OpenDevice {
    with_log(device(disk, STORE_FILE), log_device(disk))
}

/// Stores the schemas. Returns the incompatible changes, which are not in effect.
fn note_schemas(env: &Env, store: &mut Store, settings: &mut Settings) -> Result<Vec<SpecProblem>, StartError> {
    let unreadable = |error: ReadError| StartError::Tree(error.to_string());
    let Compared { puts, problems } = schemas::compare(&store.reader(), &mut settings.schemas).map_err(unreadable)?;
    for problem in &problems {
        tracing::error!(%problem, "an incompatible change of a schema is not in effect (MP0310)");
    }
    if !puts.is_empty() {
        let commit = Commit { puts, now_ms: env.wall().as_millis(), ..Commit::default() };
        match store.commit(&commit) {
            // A full disk is no reason to stay down: the next start stores them.
            Ok(_) | Err(CommitError::Full { .. }) => {}
            Err(error) => return Err(StartError::Tree(error.to_string())),
        }
    }
    if !settings.schemas.is_empty() {
        schemas::show(env, &store.reader()).map_err(unreadable)?;
    }
    Ok(problems)
}
