//! Backups that the running node makes: regularly, and on request.

use std::{
    path::{Component, Path, PathBuf},
    sync::Arc,
};

use millpond_actors::{DataPlaneHandle, STORE_FILE};
pub use millpond_api::backup::LastBackup as Last;
use millpond_api::backup::{BackupApi, BackupState, NewBackup};
use millpond_cluster::sites::SiteReplicas;
use millpond_core::time::{Span, Timestamp};
use millpond_env::{Encoding, Env, StateFile, StateFileError, catalog::Register};
use millpond_macros::boxed_async;
use millpond_query::ApiError;
use millpond_store::{ReadError, Reader};
use parking_lot::Mutex;
use prometheus::{IntCounter, IntGauge};
use tokio_util::sync::CancellationToken;

use super::{BackupError, Progress, Source, Written, settings::BackupSettings, write};

/// Describes the last good backup of a node, in its data directory.
pub const LAST_FILE: &str = "backup.json";
/// How often the node looks whether a backup is due.
const LOOK_EVERY: Span = Span::from_secs(60);
/// Maximum size of one of `backup.files`, which the node holds in memory.
const FILE_BYTES_MAX: u64 = 1 << 30;
/// Wait after a failed backup, unless the configured time is shorter.
const RETRY_AFTER: Span = Span::from_secs(600);
const FILES_MAX: usize = 64;
const ATTEMPTS: usize = 5;

/// The metrics of backups.
#[derive(Clone, Debug)]
pub struct Metrics {
    last: IntGauge,
    new_bytes: IntCounter,
    failures: IntCounter,
}

impl Metrics {
    /// # Errors
    /// When a name is already registered.
    pub fn new(registry: &dyn Register) -> prometheus::Result<Metrics> {
        Ok(Metrics {
            last: registry.gauge(
                "millpond_backup_last_success_timestamp_seconds",
                "Time of the last complete backup, in seconds since 1970; 0 when there is none.",
            )?,
            new_bytes: registry.counter("millpond_backup_written_bytes_total", "Bytes written to backup folders.")?,
            failures: registry.counter("millpond_backup_failures_total", "Backups that failed.")?,
        })
    }
}

/// The backups of a running node.
pub struct Backups {
    env: Env,
    node: String,
    settings: BackupSettings,
    /// The node's own journal, and the replicas of other sites.
    own: Reader,
    of_sites: Option<Arc<SiteReplicas>>,
    metrics: Metrics,
    started: Timestamp,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    running: Option<Arc<Progress>>,
    last: Option<Last>,
    error: Option<String>,
}

/// One backup to make.
struct Wanted {
    target: String,
    keep: Option<usize>,
    more: Vec<(String, Vec<u8>)>,
}

impl Backups {
    /// Reads when the last backup was made.
    ///
    /// # Errors
    /// When its metrics are already registered.
    pub async fn open(
        plane: &DataPlaneHandle,
        settings: BackupSettings,
        of_sites: Option<Arc<SiteReplicas>>,
    ) -> prometheus::Result<Arc<Backups>> {
        let (env, node, metrics) =
            (plane.env.clone(), plane.settings.now().name.clone(), Metrics::new(&plane.registry)?);
        let last = last_file(&env).load().await.ok().flatten();
        metrics.last.set(last.as_ref().map_or(0, |last| last.at / 1000));
        let state = Mutex::new(State { last, ..State::default() });
        let started = env.wall();
        Ok(Arc::new(Backups { env, node, settings, own: plane.reader.clone(), of_sites, metrics, started, state }))
    }

    pub fn api(self: &Arc<Self>) -> impl BackupApi + use<> {
        Api(self.clone())
    }

    /// Makes the regular backups until `stop`.
    pub async fn run(self: Arc<Self>, stop: CancellationToken) {
        let Some(target) = self.settings.target.as_ref().map(|target| target.display().to_string()) else { return };
        let look_every = LOOK_EVERY.min(self.settings.every);
        let mut wait = Span::from_secs(0);
        while self.env.timeout(wait, stop.cancelled()).await.is_err() {
            wait = look_every;
            if self.is_due(&target) && self.claim().is_ok() && !self.make_regular(target.clone()).await {
                wait = RETRY_AFTER.min(self.settings.every);
            }
        }
    }

    /// Why an operator must look at the backups, if so.
    pub fn problem(&self) -> Option<String> {
        let target = self.settings.target.as_ref()?.display().to_string();
        let state = self.state.lock();
        let last = state.last.as_ref().filter(|last| last.target == target).map(|last| Timestamp::from_millis(last.at));
        let age = self.env.wall().since(last.unwrap_or(self.started));
        if age <= Span(self.settings.every.0.saturating_mul(2)) && (last.is_some() || state.error.is_none()) {
            return None;
        }
        let mut text = match last {
            Some(last) => format!("the last backup is from {last}"),
            None => "there is no backup yet".to_owned(),
        };
        if let Some(error) = &state.error {
            text.push_str(&format!(": {error}"));
        }
        Some(text)
    }

    fn is_due(&self, target: &str) -> bool {
        let (now, state) = (self.env.wall(), self.state.lock());
        let Some(last) = state.last.as_ref().filter(|last| last.target == target) else { return true };
        let last = Timestamp::from_millis(last.at);
        // A time in the future shows that the clock was wrong.
        last > now || now.since(last) >= self.settings.every
    }

    async fn make_regular(&self, target: String) -> bool {
        let (disk, paths) = (self.env.disk.clone(), self.settings.files.clone());
        let read = move || {
            let mut more = Vec::new();
            for path in paths {
                let name = name_of(&path);
                match disk.read_configured_up_to(&path.display().to_string(), FILE_BYTES_MAX) {
                    Ok(Some(content)) => more.push((name, content)),
                    // The rest is still worth a backup.
                    found => {
                        tracing::warn!(path = %path.display(), ?found, "`backup.files` names a file that cannot be read")
                    }
                }
            }
            more
        };
        let more = self.env.unblock(read).await.unwrap_or_default();
        self.make(Wanted { target, keep: Some(self.settings.keep as usize), more }).await
    }

    /// Marks that a backup is running, unless there is one.
    fn claim(&self) -> Result<(), ApiError> {
        let mut state = self.state.lock();
        if state.running.is_some() {
            return Err(ApiError::Invalid("a backup is already running; `GET /v1/backup` shows its progress".into()));
        }
        state.running = Some(Arc::default());
        Ok(())
    }

    /// Makes a backup after [`claim`](Self::claim). Returns whether it is complete.
    async fn make(&self, wanted: Wanted) -> bool {
        let progress = self.state.lock().running.clone().unwrap_or_default();
        let mut journals = vec![(STORE_FILE.to_owned(), self.own.clone())];
        journals.extend(self.of_sites.iter().flat_map(|replicas| replicas.journals()));
        let (disk, node, now) = (self.env.disk.clone(), self.node.clone(), self.env.wall());
        let (env, target) = (self.env.clone(), wanted.target.clone());
        let work = move || {
            let folder = disk.elsewhere(&wanted.target).map_err(BackupError::Target)?;
            let source = Source { node: &node, disk: disk.as_ref(), journals, more: wanted.more };
            let write = || write(&source, folder.as_ref(), now, wanted.keep, &progress);
            // On a full disk the journal is reopened while it is read.
            let reopened =
                |written: &Result<_, BackupError>| matches!(written, Err(BackupError::Journal(ReadError::Closed)));
            let written = (1..ATTEMPTS).map(|_| write()).find(|written| !reopened(written)).unwrap_or_else(write)?;
            let last = last_of(&written, wanted.target);
            if let Err(error) = save_last(&env, &last) {
                tracing::warn!(%error, "the time of the backup could not be saved");
            }
            Ok::<_, BackupError>(last)
        };
        let done = self.env.unblock(work).await;
        let mut state = self.state.lock();
        state.running = None;
        match done {
            Some(Ok(last)) => {
                tracing::info!(target, events = last.events, new_bytes = last.new_bytes, "backup complete");
                self.metrics.last.set(last.at / 1000);
                self.metrics.new_bytes.inc_by(last.new_bytes);
                (state.last, state.error) = (Some(last), None);
                true
            }
            failed => {
                let error = failed.and_then(Result::err).map_or("it was interrupted".to_owned(), |error| chain(&error));
                tracing::error!(target, error, "the backup failed");
                self.metrics.failures.inc();
                state.error = Some(error);
                false
            }
        }
    }
}

fn last_file(env: &Env) -> StateFile<Last> {
    StateFile::new(env, LAST_FILE, Encoding::Json)
}

/// Notes in the data directory that the node has a good backup. Blocks.
pub fn save_last(env: &Env, last: &Last) -> Result<(), StateFileError> {
    // Reading sets a damaged file aside.
    last_file(env).read().and_then(|_| last_file(env).write(last))
}

/// The path of a file from elsewhere in a backup.
fn name_of(path: &Path) -> String {
    let normal = |part| matches!(part, Component::Normal(_));
    path.components().filter(|part| normal(*part)).collect::<PathBuf>().display().to_string()
}

/// An error with its causes.
fn chain(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(error.source(), |cause| cause.source());
    causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}"))
}

/// The description of a backup that was just written.
pub fn last_of(written: &Written, target: String) -> Last {
    let Written { name, manifest, new_bytes } = written;
    let (bytes, events) = (manifest.bytes(), manifest.events());
    Last { at: manifest.at, bytes, events, name: name.clone(), new_bytes: *new_bytes, target }
}

/// [`Backups`] as the listeners see them.
struct Api(Arc<Backups>);

#[boxed_async]
impl BackupApi for Api {
    fn state(&self) -> BackupState {
        let state = self.0.state.lock();
        let progress = state.running.clone().unwrap_or_default();
        BackupState {
            done_bytes: progress.done(),
            error: state.error.clone(),
            last: state.last.clone(),
            running: state.running.is_some(),
            total_bytes: progress.total(),
        }
    }

    async fn begin(&self, wanted: NewBackup) -> Result<BackupState, ApiError> {
        if !Path::new(&wanted.target).is_absolute() {
            return Err(ApiError::Invalid("`target` must be an absolute path".into()));
        }
        let is_name = |name: &String| {
            let mut parts = Path::new(name).components();
            matches!((parts.next(), parts.next()), (Some(Component::Normal(_)), None))
        };
        if wanted.files.len() > FILES_MAX || !wanted.files.keys().all(is_name) {
            return Err(ApiError::Invalid(format!("`files` must have at most {FILES_MAX} names, without folders")));
        }
        self.0.claim()?;
        let backups = self.0.clone();
        let more = wanted.files.into_iter().map(|(name, text)| (name, text.into_bytes())).collect();
        let wanted = Wanted { target: wanted.target, keep: wanted.keep.map(|keep| keep as usize), more };
        self.0.env.spawn(async move {
            backups.make(wanted).await;
        });
        Ok(self.state())
    }
}

#[cfg(test)]
mod tests {
    #[tokio::test]
    async fn the_file_keeps_its_bytes() {
        let env = millpond_env::testing::blank_env();
        millpond_env::testing::assert_keeps_bytes(
            &super::last_file(&env),
            include_bytes!("../../../../tests/golden/state/backup.json"),
        );
    }
}
