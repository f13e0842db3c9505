//! Starts and stops the data plane of a node.

mod alerts;
mod dead_letters;
mod devices;
mod journal;
mod notifications;
pub(crate) mod root;
pub mod supervision;
#[cfg(test)]
pub(crate) mod tests;

use std::{collections::BTreeMap, io, pin::Pin, sync::{Arc, OnceLock, Weak}};

use async_trait::async_trait;
use millpond_api::{audit::Author, backend::Backend, devices::Device};
use millpond_core::{admission::Known, ids::{Origin, Seq}, problem::SpecProblem, time::Span, window::Pane};
use millpond_env::{Disk, Env};
use millpond_gateway::broker::Broker;
use millpond_payload::tap::Tap;
use millpond_query::{ApiError, feed::{Feed, Ready}};
use millpond_store::{Append, Commit, CommitError, Hole, OpenDevice, OpenError, Opened, Options, ReadError, Reader, Store, with_log};
use parking_lot::Mutex;
use prometheus::Registry;
use ractor::{Actor, ActorRef};
use rand::RngExt;
use tokio::sync::oneshot;
use millpond_node::{services::{Api, Reloading}, backup::{Backups, schedule::Journals}, local_definitions::LocalDefinitions};

use self::root::{Root, RootMsg};
use crate::{ingest::{handover::Handover, ingress::{Ingress, shard_of}}, journal::{ages::Ages, saved::Saved, schemas::{self, Compared}, summarizer::Summarizer, writer::JournalWriter}, monitoring::{health::HealthState, metrics::Metrics}, pipeline::{shard::ShardMsg, window::WindowMsg}, settings::{Ack, Current, Settings}, site::Site, supervision::Supervisor};

/// Name of the store's file in the data directory.
pub const STORE_FILE: &str = "millpond.redb";
/// Name of the file with the newest small commits, which the store moves to [`STORE_FILE`] from time to time.
pub const LOG_FILE: &str = "millpond.log";

const MERGE_AGAIN_AFTER: Span = Span::from_millis(50);

/// A node that has recovered and is running. The caller opens its listeners.
pub struct DataPlane {
    pub supervisor: Supervisor,
    pub node: Arc<dyn Backend>,
    api: Arc<Api>,
    pub broker: Arc<Broker>,
    pub tap: Arc<Tap>,
    pub registry: Registry,
    pub opened: Opened,
    /// Reads the node's own journal and state.
    pub reader: Reader,
    pub settings: Current,
    /// Connects a mesh to the data plane.
    pub site: Arc<Site>,
    /// Writes to the node's own journal and state.
    pub writer: JournalWriter,
    pub ages: Arc<Ages>,
    /// The open journals, for backups.
    pub journals: Journals,
    /// The journal's actor keeps it open.
    store: Weak<Mutex<Store>>,
    handover: Option<Arc<Handover>>,
    ingress: Arc<Ingress>,
    root: ActorRef<RootMsg>,
    ended: oneshot::Receiver<String>,
}

/// A request of the mesh for devices that this node knows.
#[derive(Clone, Debug, PartialEq)]
pub enum DeviceQuery {
    List(millpond_api::devices::DeviceQuery),
    One(String),
}

/// The requested devices.
pub type Found = Pin<Box<dyn Future<Output = Result<Vec<Device>, ApiError>> + Send>>;

/// Replaces a damaged value of a journal by these records.
pub type Fill = Arc<dyn Fn(Hole, &[(Seq, Append)]) -> Result<(), CommitError> + Send + Sync>;

/// Resolves when merged panes are on disk, or could not be stored.
pub type Merging = Pin<Box<dyn Future<Output = bool> + Send>>;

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

impl DataPlane {
    /// Opens the store (its incarnation is durable before anything is sent), recovers, and starts the tree.
    ///
    /// # Errors
    /// See [`StartError`]. The store is left as it was.
    pub async fn start(
        env: Env,
        mut settings: Settings,
        broker: Arc<Broker>,
        tap: Arc<Tap>,
        registry: Registry,
    ) -> Result<DataPlane, StartError> {
        let (mut store, opened) = open_store(&env, &settings).await?;
        if let Some(membership) = settings.membership.filter(|membership| membership.origin != opened.origin) {
            return Err(StartError::Foreign { certificate: membership.origin, journal: opened.origin });
        }
        let reader = store.reader();
        let problems = note_schemas(&env, &mut store, &mut settings)?;
        let settings = Arc::new(settings);
        let current = Current::new(settings.clone());
        let metrics = Metrics::new(&registry)?;
        let ingress = Arc::new(Ingress::new(settings.in_flight_bytes));
        let ages = Ages::resume(env.clone(), &reader, metrics.clock.clone());
        let ages = Arc::new(ages.map_err(|error| StartError::Tree(error.to_string()))?);
        let health = Arc::new(HealthState::new(env.now()));
        health.set_schema_problems(&problems);
        let ack = settings.membership.map_or(Ack::Local, |membership| membership.ack);
        let settled = match settings.membership {
            Some(_) => Saved::read(&reader).map_err(|error| StartError::Tree(error.to_string()))?.settled(),
            None => Seq(u64::MAX),
        };
        let site = Arc::new(Site::new(ack, Seq(opened.next_seq.0 - 1), settled));
        site.doubt(settings.membership.is_some() && !opened.created);
        let (ended_tx, ended) = oneshot::channel();
        let store = Arc::new(Mutex::new(store));
        let weak_store = Arc::downgrade(&store);
        let supervisor = Supervisor::new(env.clone(), health.clone(), metrics.restarts.clone());
        let arguments = root::Arguments {
            supervisor: supervisor.clone(),
            env: env.clone(),
            settings: settings.clone(),
            current: current.clone(),
            store,
            reader: reader.clone(),
            next_seq: opened.next_seq,
            ingress: ingress.clone(),
            broker: broker.clone(),
            tap: tap.clone(),
            metrics: metrics.clone(),
            health: health.clone(),
            site: site.clone(),
            ages: ages.clone(),
        };
        let started = Actor::spawn(None, Root, (arguments, ended_tx)).await;
        let (root, _) = started.map_err(|error| StartError::Tree(error.to_string()))?;
        let (refs_tx, refs) = oneshot::channel();
        let _ = root.cast(RootMsg::Refs(refs_tx));
        let refs = refs.await.map_err(|_| StartError::Tree("the root supervisor has stopped".into()))?;
        let writer = JournalWriter::new(refs.journal.clone());
        // After summaries were turned off, the summarizer deletes them.
        if settings.retention.summaries.max_bytes > 0 || matches!(reader.summarized(), Ok(Some(_))) {
            let summarizer = Summarizer {
                env: env.clone(),
                retention: settings.retention.clone(),
                settings: current.clone(),
                site: site.clone(),
                reader: reader.clone(),
                writer: writer.clone(),
                ages: ages.clone(),
                ingress: ingress.clone(),
                metrics: metrics.summaries.clone(),
            };
            env.spawn(summarizer.run());
        }
        let handover = settings.membership.map(|_| Arc::new(Handover::new(refs.journal.clone())));
        let api = Arc::new(Api {
            env,
            settings: current.clone(),
            reader: reader.clone(),
            ingress: ingress.clone(),
            site: site.clone(),
            handover: handover.clone(),
            refs,
            metrics,
            health,
            registry: registry.clone(),
            opened,
            definitions: OnceLock::new(),
            reload: OnceLock::new(),
            backups: OnceLock::new(),
            audit: OnceLock::new(),
            firmware: OnceLock::new(),
        });
        let (journals, own) = (Journals::default(), reader.clone());
        journals.add(move || vec![(STORE_FILE.to_owned(), own.clone())]);
        Ok(DataPlane {
            supervisor,
            node: api.clone(),
            api,
            broker,
            tap,
            registry,
            opened,
            reader,
            settings: current,
            site,
            writer,
            ages,
            journals,
            store: weak_store,
            handover,
            ingress,
            root,
            ended,
        })
    }

    /// Returns the number of bytes between the sockets and the journal, without a request to an actor or the store.
    pub fn in_flight(&self) -> impl Fn() -> usize + Send + Sync + 'static {
        let ingress = self.ingress.clone();
        move || ingress.in_flight_bytes()
    }

    /// Returns which events of the devices this node has. The result is complete once everything received before the
    /// call is on disk. There is no result while the data plane is being rebuilt.
    pub fn known(&self) -> impl Fn(Vec<String>) -> oneshot::Receiver<Vec<Known>> + Send + Sync + 'static {
        let (env, ingress) = (self.api.env.clone(), self.ingress.clone());
        move |devices| {
            let (reply, answer) = oneshot::channel();
            let Some(plane) = ingress.plane() else { return answer };
            let mut parts = Vec::new();
            for (index, shard) in plane.shards.iter().enumerate() {
                let share = devices.iter().filter(|device| shard_of(device, plane.shards.len()) == index);
                let devices: Vec<String> = share.cloned().collect();
                if !devices.is_empty() {
                    let (reply, part) = oneshot::channel();
                    let _ = shard.cast(ShardMsg::Known { devices, reply });
                    parts.push(part);
                }
            }
            env.spawn(async move {
                let mut known = Vec::new();
                for part in parts {
                    let Ok(part) = part.await else { return };
                    known.extend(part);
                }
                let _ = reply.send(known);
            });
            answer
        }
    }

    /// Journals merged panes of other sites (see [`Merged`](crate::panes::cross_site_windows::Merged)), publishes them and
    /// evaluates rules on them, as if they had fired here. Resolves to `true` when they are on disk, and to `false`
    /// when the node stops or the disk refuses them. Waits while the data plane is being replaced. Revisions of a pane
    /// must arrive in order: wait for one call before the next. Panes of unknown windows are ignored. The same panes
    /// may be passed again: rules ignore a revision that they know.
    pub fn merge(&self) -> impl Fn(Vec<Pane>) -> Merging + Send + Sync + 'static {
        let (env, ingress) = (self.api.env.clone(), self.ingress.clone());
        move |panes| Box::pin(merge(env.clone(), ingress.clone(), panes))
    }

    /// Rebuilds the data plane from the last checkpoint and the journal, without events that were excluded since.
    pub fn rebuild(&self) -> impl Fn() -> oneshot::Receiver<()> + Send + Sync + 'static {
        let root = self.root.clone();
        move || {
            let (reply, done) = oneshot::channel();
            let _ = root.cast(RootMsg::Rebuild(reply));
            done
        }
    }

    /// Continues with other windows, rules, device types and schemas; all other settings stay the same. If the
    /// definitions have problems, returns them and changes nothing.
    pub fn reconfigure(
        &self,
    ) -> impl Fn(Settings) -> oneshot::Receiver<Result<(), Vec<SpecProblem>>> + Send + Sync + 'static {
        let root = self.root.clone();
        move |settings| {
            let (reply, done) = oneshot::channel();
            let _ = root.cast(RootMsg::Reconfigure(Box::new(settings), reply));
            done
        }
    }

    /// Applies definitions that users wrote on this node, and lets them write others.
    pub(crate) async fn define(&self, definitions: LocalDefinitions) {
        definitions.start(self.settings.clone(), self.reconfigure()).await;
        let _ = self.api.definitions.set(Arc::new(definitions));
    }

    pub(crate) fn local_definitions(&self) -> Option<Arc<LocalDefinitions>> {
        self.api.definitions.get().cloned()
    }

    /// Sets what reads the configuration file again when a user requests it.
    pub fn on_reload(&self, reload: impl Fn(Author) -> Reloading + Send + Sync + 'static) {
        let _ = self.api.reload.set(Box::new(reload));
    }

    /// Makes firmware available to users and devices, as long as the caller keeps it.
    pub fn serve_firmware(&self, firmware: &Arc<dyn millpond_api::firmware::FirmwareApi>) {
        let _ = self.api.firmware.set(Arc::downgrade(firmware));
    }

    pub(crate) fn audit_with(&self, trail: crate::audit::Trail) {
        let _ = self.api.audit.set(trail);
    }

    /// Makes backups available to users.
    pub(crate) fn back_up(&self, backups: Arc<Backups>) {
        let _ = self.api.backups.set(backups);
    }

    /// Requests what this node itself knows of its devices: of those whose names come after the given one, or of a
    /// single one.
    pub fn devices(&self) -> impl Fn(DeviceQuery) -> Found + Send + Sync + 'static {
        let api = self.api.clone();
        move |asked| {
            let api = api.clone();
            Box::pin(async move {
                match asked {
                    DeviceQuery::List(asked) => api.devices_here(asked).await,
                    DeviceQuery::One(device) => api.device_here(&device).await.map(|device| vec![device]),
                }
            })
        }
    }

    /// Reports that another node is now the home node of these devices.
    pub fn release(&self) -> impl Fn(&[String]) + Send + Sync + 'static {
        let handover = self.handover.clone();
        move |devices| {
            if let Some(handover) = &handover {
                handover.release(devices.iter().map(String::as_str));
            }
        }
    }

    /// Sets what health says of the site, and whether the site keeps this node from acknowledging.
    pub fn site_problems(&self) -> impl Fn(Vec<String>, bool) + Send + Sync + 'static {
        let health = self.api.health.clone();
        move |problems, is_held_up| health.set_site_problems(problems, is_held_up)
    }

    /// Fills a hole of the node's own journal, between two commits. Blocks.
    pub fn fill(&self) -> Fill {
        let store = self.store.clone();
        Arc::new(move |hole, records| {
            let store =
                store.upgrade().ok_or_else(|| CommitError::Unusable { detail: "the store is closed".into() })?;
            store.lock().fill(hole, records)
        })
    }

    /// Stops the node for a reason that [`ended`](Self::ended) then returns. No more events are accepted.
    pub fn end(&self) -> impl Fn(String) + Send + Sync + 'static {
        let root = self.root.clone();
        move |why| {
            let _ = root.cast(RootMsg::End(why));
        }
    }

    /// Resolves with the reason when the node has stopped because of an error.
    pub async fn ended(&mut self) -> String {
        match (&mut self.ended).await {
            Ok(why) => why,
            Err(_) => "the root supervisor has stopped".into(),
        }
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

async fn merge(env: Env, ingress: Arc<Ingress>, panes: Vec<Pane>) -> bool {
    let mut windows: BTreeMap<String, Vec<Pane>> = BTreeMap::new();
    for pane in panes {
        windows.entry(pane.window.clone()).or_default().push(pane);
    }
    for (window, panes) in windows {
        loop {
            if ingress.is_closed() {
                return false;
            }
            // While the data plane is replaced there is no window actor, and one that is replaced drops the request.
            if let Some(plane) = ingress.plane() {
                let Some(index) = plane.window_names.iter().position(|name| *name == window) else { break };
                let (stored, verdict) = oneshot::channel();
                let _ = plane.windows[index].cast(WindowMsg::Merged { panes: panes.clone(), stored });
                match verdict.await {
                    Ok(true) => break,
                    Ok(false) => return false,
                    Err(_) => {}
                }
            }
            env.sleep(MERGE_AGAIN_AFTER).await;
        }
    }
    true
}

async fn open_store(env: &Env, settings: &Settings) -> Result<(Store, Opened), OpenError> {
    let (device, log) = (device(&env.disk, STORE_FILE), device(&env.disk, LOG_FILE));
    let mut options = Options { cache_bytes: settings.store.cache_bytes as usize, ..Options::default() };
    if let Some(membership) = settings.membership {
        options.fresh_incarnation = membership.founds;
    }
    let fresh = settings.membership.map_or_else(|| Origin(env.rng("origin").random()), |membership| membership.origin);
    let gone = || OpenError::Device(io::Error::other("opening was interrupted"));
    env.unblock(move || Store::open_with_log(device, log, options, fresh)).await.unwrap_or_else(|| Err(gone()))
}

/// A file in the data directory.
pub fn device(disk: &Arc<dyn Disk>, file: &'static str) -> OpenDevice {
    let disk = disk.clone();
    Box::new(move || disk.open(file))
}

/// The journal of a stopped node, for reading.
pub fn stopped_journal(disk: &Arc<dyn Disk>) -> OpenDevice {
    with_log(device(disk, STORE_FILE), device(disk, LOG_FILE))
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
        schemas::show(&env, &store.reader()).map_err(unreadable)?;
    }
    Ok(problems)
}

struct OwnFeed(Ready, Arc<Site>);

#[async_trait]
impl Feed for OwnFeed {
    async fn journals(&self) -> Vec<Ready> {
        let (settled, head) = (self.1.settled(), self.1.head());
        vec![Ready { results: head, raw: settled.min(head), ..self.0.clone() }]
    }
}

impl DataPlane {
    /// The node's own journal, under the name of a site.
    pub fn feed(&self, site: &str) -> Arc<dyn Feed> {
        let (origin, incarnation, reader) = (self.opened.origin, self.opened.incarnation, self.reader.clone());
        let ready = Ready {
            site: site.to_owned(),
            origin,
            incarnation,
            reader,
            results: Seq(0),
            raw: Seq(0),
            forgotten: Arc::default(),
        };
        Arc::new(OwnFeed(ready, self.site.clone()))
    }
}
