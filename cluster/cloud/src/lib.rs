//! A node of the cloud. It accepts the records that sites deliver, once and in order, and stores them.
//!
//! The cloud is a site of its own, with an authority, nodes, windows, rules and alerts. In addition, its nodes accept
//! deliveries of the sites that it trusts.
//!
//! ```text
//!   streams of a site's nodes ──► site actor ──► replicas and account (sites/NAME/ORIGIN-INCARNATION.redb), one commit
//!                                      │               └──► acknowledgements, after the commit
//!                                      └──► applier ──► consumers: results in causal order
//! ```
//!
//! Invariants
//! 1. An acknowledgement leaves after the commit that holds its records.
//! 2. One actor owns the ledger of a site. A record that is already stored changes nothing.
//! 3. Results of an origin are applied in the order of their sequence numbers. Results that a node published on behalf
//!    of another node are applied after the records of that node from which they were computed.

mod alerts;
mod api;
pub mod archive;
mod board;
mod causal_order;
mod copies;
mod corrections;
mod cross_site_windows;
mod devices;
mod diagnostics;
mod facts;
mod fleet;
mod forget;
mod ingest;
mod instructions;
mod metrics;
mod peers;
pub mod presence;
mod query;
mod refill;
mod results;
mod rollouts;
mod root;
mod saved;
mod shifts;
mod sinks;
mod site;
mod site_windows;
mod summaries;
mod timelines;
mod upward;
mod wishes;

use std::{
    collections::BTreeMap,
    collections::BTreeSet,
    sync::{Arc, atomic::AtomicBool},
};

use millpond_actors::{
    DataPlaneHandle,
    journal::{ages::Ages, feed::Forgotten},
    monitoring::traces::Tracer,
    site::tenants::Tenants,
};
use millpond_api::{alerts::AlertQuery, other_sites, tenants::SiteOfCloud, windows::PaneQuery};
use millpond_cluster::{
    mesh::{MeshApi, MeshHandle},
    sites::{CloudLinks, Intake, answer},
};
use millpond_cluster::{
    sites::SiteReplicas,
    transport::{Replies, ReplyFrames},
};
use millpond_core::{ids::Origin, record::Class, schema::Pattern, time::Span};
use millpond_env::{Boxed, Env, catalog::Register};
use millpond_lake::ObjectStore;
use millpond_lake::{LakeError, Lakes, Options};
use millpond_macros::boxed_async;
use millpond_proto::{
    replication::JournalId,
    shared::sealing::Keyring,
    sites::Question,
    uplink::account::{Account, Balance},
    wire::Record,
};
use millpond_query::{ApiError, Json, Query, warnings::Listed};
use millpond_store::{ReadError, Retention};
use parking_lot::Mutex;
use ractor::{Actor, ActorRef};
use tokio::sync::oneshot;

use crate::{
    archive::Archive, cross_site_windows::Windows, facts::Facts, metrics::Metrics, presence::Presence,
    rollouts::Control, root::RootMsg, site::SiteMsg,
};
pub use crate::{
    rollouts::{heads::head_file, rollouts_file},
    saved::last_exclusion,
    site::{ACCOUNT, account_of},
};

/// The number of threads that write replicas, and of those that read them.
const THREADS: usize = 8;

/// Registers all metrics of a cloud node that other nodes do not have, for the reference page.
///
/// # Errors
/// When a name is registered twice.
pub fn describe_metrics(catalog: &dyn Register) -> Result<(), prometheus::Error> {
    Metrics::new(catalog)?;
    archive::Metrics::new(catalog)?;
    Ok(())
}

/// Gets the results of all sites, those of each journal in order. After a restart it may get the same results again.
#[boxed_async]
pub trait Consumer: Send + Sync + 'static {
    /// A slow consumer delays only the applying of results.
    async fn apply(&self, site: &str, journal_id: JournalId, records: &[Record]);
}

/// What the cloud uses of the section `[cloud]` of the configuration, where the keys are described.
#[derive(Clone, Debug)]
pub struct Settings {
    pub region: String,
    pub archive_every: Span,
    /// The absolute address at which other programs find the archive.
    pub location: String,
    pub hot: Span,
    pub warm: Span,
    pub cold: Span,
    pub tenants: Arc<Tenants>,
    pub roaming: Vec<Pattern>,
    /// Their names.
    pub sinks: Vec<String>,
}

impl Settings {
    /// Classes of a site's records that may not be stored here.
    fn kept_out(&self, site: &str) -> Vec<Class> {
        let site = self.site(site);
        if site.region == self.region { Vec::new() } else { site.bound }
    }

    fn site(&self, name: &str) -> SiteOfCloud {
        self.tenants.site(name)
    }
}

/// The parts of a cloud node that are not in its configuration.
#[derive(Default)]
pub struct Parts {
    /// Where records are archived. Without it they stay in the replicas.
    pub store: Option<Arc<dyn ObjectStore>>,
    /// Additional consumers of results.
    pub consumers: Vec<Arc<dyn Consumer>>,
    /// For short simulations: how often the archive is checked and merged.
    pub upkeep_every: Option<Span>,
}

/// The cloud part of a node.
#[derive(Clone)]
pub struct Cloud {
    inner: Arc<Inner>,
    root: ActorRef<RootMsg>,
}

pub(crate) struct Inner {
    env: Env,
    ages: Arc<Ages>,
    tracer: Option<Arc<Tracer>>,
    settings: Settings,
    replicas: Arc<SiteReplicas>,
    metrics: Metrics,
    consumers: Vec<Arc<dyn Consumer>>,
    lakes: Option<Lakes>,
    /// By class. There are none without lakes.
    archives: Vec<Arc<Archive>>,
    windows: Arc<Windows>,
    /// One change of a saved state at a time.
    saving: tokio::sync::Mutex<()>,
    /// Why the last round of saving has failed.
    unsaved: Mutex<Option<String>>,
    /// Whether this node leads the peers that respond.
    leads: AtomicBool,
    /// How long replicas keep archived events.
    retention: Retention,
    sinks: Mutex<sinks::Sinks>,
    board: Mutex<board::Board>,
    caught_up: Mutex<copies::CaughtUp>,
    /// The journals for whose numbers a peer or the archive has other records.
    conflicts: Mutex<BTreeSet<board::Place>>,
    /// The last epochs of the timelines that this run has written to the archive.
    archived_tips: Mutex<BTreeMap<millpond_lake::Source, millpond_core::epoch::EpochId>>,
    me: Origin,
    started: millpond_env::Mono,
    /// Each journal is written by one of them.
    writers: [Box<dyn millpond_env::Worker>; THREADS],
    readers: tokio::sync::Semaphore,
    facts: Arc<Facts>,
    /// By tenant.
    sightings: tokio::sync::Mutex<BTreeMap<String, devices::Sightings>>,
    presence: Mutex<Presence>,
    /// By site: wakes the polls that wait for instructions.
    polls: Mutex<BTreeMap<String, Arc<tokio::sync::Notify>>>,
    /// The stamp of the last wish that was made at this node.
    last_stamp: Mutex<i64>,
    diagnostics: Mutex<diagnostics::Received>,
    cursors: Mutex<peers::Cursors>,
    /// The digest of the tenants, if all peers that respond have the same.
    agreed_tenants: Mutex<Option<u64>>,
    /// Differs from one start to the next.
    run: i64,
    site_windows: Mutex<site_windows::Announcements>,
    /// One announcement is stored at a time, so that the files have the latest.
    storing_windows: tokio::sync::Mutex<()>,
    mesh: Arc<MeshApi>,
    /// Its shared rows have the corrections of the sites.
    plane: DataPlaneHandle,
    links: CloudLinks,
    progress: Arc<millpond_actors::journal::progress::JournalProgress>,
    stop: tokio_util::sync::CancellationToken,
    /// Permits one SQL query at a time.
    #[cfg(feature = "sql")]
    sql: tokio::sync::Semaphore,
    control: Arc<Control>,
}

impl Inner {
    /// For work of which there is some for each site.
    async fn unblock<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> Option<T> {
        let _turn = self.readers.acquire().await;
        self.env.unblock(job).await
    }

    /// Runs a job after the earlier ones for this journal.
    fn write(&self, journal_id: JournalId, job: impl FnOnce() + Send + 'static) {
        self.writers[usize::from(journal_id.origin.0[0]) % THREADS].run(Box::new(job));
    }

    /// `None` when the node is stopping.
    async fn write_and_wait<T: Send + 'static>(
        &self,
        journal_id: JournalId,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let (reply, answer) = oneshot::channel();
        self.write(journal_id, move || drop(reply.send(job())));
        answer.await.ok()
    }

    fn archive(&self, class: Class) -> Option<&Archive> {
        self.archives.get(class as usize).map(Arc::as_ref)
    }

    fn pause_ms(&self) -> Option<u32> {
        Some(millpond_proto::uplink::beat::pause_ms(self.board.lock().rows.len())).filter(|ms| *ms > 0)
    }

    /// The forgotten devices of a site.
    fn forgotten(&self, site: &str) -> Forgotten {
        let Some(archive) = self.archive(Class::Raw) else { return Forgotten::new() };
        let commit = archive.lake().newest();
        let tenant = self.settings.site(site).tenant;
        let mut forgotten = Forgotten::new();
        for tombstone in
            commit.forgotten.iter().filter(|tombstone| *tombstone.tenant == *tenant && tombstone.holds_at(site))
        {
            let until = forgotten.entry(tombstone.device.clone()).or_insert(tombstone.until);
            *until = tombstone.until.max(*until);
        }
        forgotten
    }
}

/// The state of a journal of a site.
#[derive(Clone, Debug)]
pub struct JournalBalance {
    pub journal_id: JournalId,
    pub account: Account,
    pub line: Balance,
    /// The node that delivers it now.
    pub by: Option<Origin>,
    /// Results up to this number have been applied.
    pub applied: u64,
}

/// Why the cloud part of a node could not be started.
#[derive(Debug, thiserror::Error)]
pub enum CloudError {
    #[error("the metrics could not be set up")]
    Metrics(#[from] prometheus::Error),
    #[error("the definitions and rollouts for the sites could not be read")]
    Control(#[source] std::io::Error),
    #[error("the actors could not be started: {0}")]
    Actor(String),
    #[error("the replicas of the sites could not be read")]
    Read(#[from] ReadError),
    #[error("the windows over all sites could not be restored")]
    Totals(#[source] ApiError),
    #[error("the archive could not be opened")]
    Lake(#[from] LakeError),
}

impl Cloud {
    /// Starts the actors. `keys` seal the entries of rollouts on disk.
    ///
    /// # Errors
    /// See [`CloudError`].
    pub fn start<'a>(
        settings: Settings,
        replicas: Arc<SiteReplicas>,
        running: &'a DataPlaneHandle,
        mesh: &MeshHandle,
        keys: Keyring,
        parts: Parts,
    ) -> Boxed<'a, Result<Cloud, CloudError>> {
        let links = mesh.cloud_links();
        let mesh = mesh.api.clone();
        Box::pin(async move {
            let env = running.env.clone();
            let registry = &running.registry;
            let metrics = Metrics::new(registry)?;
            let Parts { store, mut consumers, upkeep_every } = parts;
            let windows = Arc::new(Windows::open(running)?);
            consumers.push(windows.clone());
            let facts = Arc::new(Facts::open(&replicas)?);
            consumers.push(facts.clone());
            let reports = peers::reports_file(&env)
                .load()
                .await
                .map_err(|error| CloudError::Control(std::io::Error::other(error)))?;
            let mut sinks = sinks::Sinks::default();
            sinks.merge(
                sinks::file(&env)
                    .load()
                    .await
                    .map_err(|error| CloudError::Control(std::io::Error::other(error)))?
                    .unwrap_or_default(),
            );
            let options = Options { location: settings.location.clone(), ..Options::default() };
            let lakes = store.map(|store| Lakes::unread(store, options));
            let mut archives = Vec::new();
            if let Some(lakes) = &lakes {
                archive::look(&env, lakes).await?;
                let metrics = archive::Metrics::new(registry)?;
                for class in Class::ALL {
                    let lake = lakes.of(class).clone();
                    let archive =
                        Archive::new(class, env.clone(), running.ages.clone(), settings.clone(), lake, metrics.clone());
                    archives.push(Arc::new(archive));
                }
                consumers.push(archives[Class::Raw as usize].clone());
            }
            let mut retention = Retention::default();
            retention.rules[Class::Raw as usize].max_age_ms = settings.hot.as_millis();
            let control = Control::start(env.clone(), keys, settings.clone(), metrics.clone()).await;
            let control = control.map_err(CloudError::Control)?;
            let site_windows = site_windows::Announcements::of(&replicas);
            let inner = Arc::new(Inner {
                presence: Presence::new(reports.unwrap_or_default(), env.now()).into(),
                run: env.wall().0,
                started: env.now(),
                writers: std::array::from_fn(|_| env.blocking.worker("site")),
                env,
                ages: running.ages.clone(),
                tracer: running.tracer.clone(),
                settings,
                replicas,
                metrics,
                consumers,
                lakes,
                archives,
                windows: windows.clone(),
                saving: Default::default(),
                unsaved: Mutex::default(),
                leads: AtomicBool::new(false),
                retention,
                sinks: sinks.into(),
                board: Mutex::default(),
                caught_up: Mutex::default(),
                conflicts: Mutex::default(),
                archived_tips: Mutex::default(),
                me: running.opened.origin,
                readers: tokio::sync::Semaphore::new(THREADS),
                facts,
                sightings: Default::default(),
                polls: Mutex::default(),
                last_stamp: Mutex::default(),
                diagnostics: Mutex::default(),
                cursors: Mutex::default(),
                agreed_tenants: Mutex::default(),
                site_windows: site_windows.into(),
                storing_windows: Default::default(),
                mesh,
                plane: running.clone(),
                links,
                progress: running.progress.clone(),
                stop: Default::default(),
                #[cfg(feature = "sql")]
                sql: tokio::sync::Semaphore::new(1),
                control,
            });
            windows.seed(&inner).await.map_err(CloudError::Totals)?;
            let started = Actor::spawn(None, root::Root, inner.clone()).await;
            let (root, _) = started.map_err(|error| CloudError::Actor(error.to_string()))?;
            let cloud = Cloud { inner, root };
            // Results that were delivered before the restart are applied.
            for (site, _) in cloud.inner.replicas.all() {
                cloud.site(&site).await;
            }
            for archive in &cloud.inner.archives {
                cloud.inner.env.spawn(archive.clone().run(cloud.clone(), upkeep_every));
            }
            cloud.spawn(windows.clone().run(cloud.inner.clone()));
            cloud.spawn(windows.merge_late(cloud.inner.clone()));
            cloud.spawn(cloud.inner.clone().keep_saving());
            cloud.spawn(cloud.inner.clone().pass_on_alerts());
            cloud.spawn(cloud.clone().adopt_earlier_wishes());
            cloud.join_peers(cloud.alerts(Arc::new(running.clone())));
            Ok(cloud)
        })
    }

    pub fn lakes(&self) -> Option<Lakes> {
        self.inner.lakes.clone()
    }

    /// For a peer that has nothing of the site yet. `None` if the site is unknown.
    async fn values_of_site(&self, site: &str, query: &Query) -> Result<Option<Json>, ApiError> {
        if !self.knows(site)? {
            return Ok(None);
        }
        let Listed { items, warnings } = self.find(&Query { site: Some(site.to_owned()), ..query.clone() }).await?;
        Ok(Some(answer::values(query, millpond_query::join_sites(query, items)?, warnings)))
    }

    /// The reasons for health that concern the records of sites.
    pub fn problems(&self) -> Vec<String> {
        let mut problems = self.inner.replicas.problems();
        problems.extend(self.inner.archives.iter().rev().flat_map(|archive| archive.problems()));
        problems.extend(self.inner.windows.problems());
        problems.extend(self.inner.conflict());
        problems.extend(self.inner.unsaved.lock().clone());
        problems
    }

    async fn site(&self, site: &str) -> Option<ActorRef<SiteMsg>> {
        let (reply, answer) = oneshot::channel();
        self.root.cast(RootMsg::Site { site: site.to_owned(), reply }).ok()?;
        answer.await.ok()?
    }

    /// The ledger of a site, one line per journal. `None` when the cloud has nothing of the site.
    pub async fn lines(&self, site: &str) -> Option<Vec<JournalBalance>> {
        self.inner.replicas.copies(site)?;
        let (reply, answer) = oneshot::channel();
        self.site(site).await?.cast(SiteMsg::Lines(reply)).ok()?;
        answer.await.ok()
    }

    /// Stops everything that is running. Acknowledged records are on disk.
    pub async fn stop(&self) {
        self.inner.archives.iter().for_each(|archive| archive.stop());
        self.inner.control.stop();
        self.inner.stop.cancel();
        let _ = self.root.stop_and_wait(None, None).await;
    }
}

#[boxed_async]
impl Intake for Cloud {
    async fn answer(&self, site: &str, question: other_sites::Question) -> Option<Result<Json, ApiError>> {
        match question {
            other_sites::Question::Query { query } => self.values_of_site(site, &query).await.transpose(),
            _ if self.inner.replicas.copies(site).is_none() => None,
            other_sites::Question::Panes { window, key, start, end, limit } => {
                let asked = PaneQuery { window, key, start, end, limit, ..PaneQuery::default() };
                Some(self.inner.panes_of_site(site, asked).await)
            }
            other_sites::Question::Alerts { state, rule, limit } => {
                Some(self.inner.alerts_of_site(site, AlertQuery { state, rule, limit, ..AlertQuery::default() }).await)
            }
        }
    }

    fn asked(&self, site: &str, from: Origin, question: Question, more: ReplyFrames, replies: Replies) {
        self.inner.presence.lock().hear(site, from, self.inner.env.now());
        let (cloud, site) = (self.clone(), site.to_owned());
        self.inner.env.spawn(async move { ingest::answer(&cloud, &site, from, question, more, replies).await });
    }
}
