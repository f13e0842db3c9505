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
mod ingest;
mod instructions;
mod metrics;
mod peers;
pub mod presence;
mod query;
mod rollouts;
mod root;
mod shifts;
mod sinks;
mod site;
mod site_windows;
mod summaries;
mod wishes;

use std::{collections::BTreeMap, sync::Arc};

use async_trait::async_trait;
use millpond_actors::{
    DataPlaneHandle,
    journal::{ages::Ages, feed::Forgotten},
    monitoring::traces::Tracer,
    site::tenants::Tenants,
};
use millpond_api::tenants::SiteOfCloud;
use millpond_cluster::{
    mesh::{MeshApi, MeshHandle},
    sites::{CloudLinks, Intake},
};
use millpond_cluster::{
    sites::SiteReplicas,
    transport::{Replies, ReplyFrames},
};
use millpond_core::{ids::Origin, record::Class, time::Span};
use millpond_env::{Boxed, Env, catalog::Register};
use millpond_lake::ObjectStore;
use millpond_lake::{Lake, LakeError, Options};
use millpond_proto::{
    replication::JournalId,
    shared::sealing::Keyring,
    sites::Question,
    uplink::account::{Account, Balance},
    wire::Record,
};
use millpond_query::{
    ApiError, DEFAULT_TENANT, PartialResult, Query,
    warnings::{Missing, Warning},
};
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
#[async_trait]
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
    /// Where events are archived. Without it they stay in the replicas.
    pub store: Option<Arc<dyn ObjectStore>>,
    /// Additional consumers of results.
    pub consumers: Vec<Arc<dyn Consumer>>,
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
    archive: Option<Arc<Archive>>,
    /// How long replicas keep archived events.
    retention: Retention,
    sinks: Mutex<sinks::Sinks>,
    board: Mutex<board::Board>,
    caught_up: Mutex<copies::CaughtUp>,
    me: Origin,
    started: millpond_env::Mono,
    /// Each journal is written by one of them.
    writers: [Box<dyn millpond_env::Worker>; THREADS],
    readers: tokio::sync::Semaphore,
    facts: Arc<Facts>,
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

    fn pause_ms(&self) -> Option<u32> {
        Some(millpond_proto::uplink::beat::pause_ms(self.board.lock().rows.len())).filter(|ms| *ms > 0)
    }

    /// The forgotten devices of a site's tenant.
    fn forgotten(&self, site: &str) -> Forgotten {
        let Some(archive) = &self.archive else { return Forgotten::new() };
        let commit = archive.lake().newest();
        let tenant = self.settings.site(site).tenant;
        let of_tenant = commit.forgotten.iter().filter(|tombstone| *tombstone.tenant == *tenant);
        of_tenant.map(|tombstone| (tombstone.device.clone(), tombstone.until)).collect()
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
            let Parts { store, mut consumers } = parts;
            let windows = Arc::new(Windows::open(&env, &settings, running, &replicas)?);
            windows.say().await;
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
            let mut archive = None;
            if let Some(store) = store {
                let lake = Lake::unread(store, Options { location: settings.location.clone(), ..Options::default() });
                archive::look(&env, &lake).await?;
                let opened =
                    Arc::new(Archive::new(env.clone(), running.ages.clone(), settings.clone(), lake, registry)?);
                consumers.push(opened.clone());
                archive = Some(opened);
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
                archive,
                retention,
                sinks: sinks.into(),
                board: Mutex::default(),
                caught_up: Mutex::default(),
                me: running.opened.origin,
                readers: tokio::sync::Semaphore::new(THREADS),
                facts,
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
            let started = Actor::spawn(None, root::Root, inner.clone()).await;
            let (root, _) = started.map_err(|error| CloudError::Actor(error.to_string()))?;
            let cloud = Cloud { inner, root };
            // Results that were delivered before the restart are applied.
            for (site, _) in cloud.inner.replicas.all() {
                cloud.site(&site).await;
            }
            if let Some(archive) = &cloud.inner.archive {
                cloud.inner.env.spawn(archive.clone().run(cloud.clone()));
            }
            cloud.spawn(windows.merge_late());
            cloud.spawn(cloud.clone().adopt_earlier_wishes());
            cloud.join_peers(cloud.alerts(Arc::new(running.clone())));
            Ok(cloud)
        })
    }

    pub fn lake(&self) -> Option<Lake> {
        self.inner.archive.as_ref().map(|archive| archive.lake().clone())
    }

    /// The reasons for health that concern the records of sites.
    pub fn problems(&self) -> Vec<String> {
        let mut problems = self.inner.replicas.problems();
        problems.extend(self.inner.archive.iter().flat_map(|archive| archive.problems()));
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
        if let Some(archive) = &self.inner.archive {
            archive.stop();
        }
        self.inner.control.stop();
        self.inner.stop.cancel();
        let _ = self.root.stop_and_wait(None, None).await;
    }
}

#[async_trait]
impl Intake for Cloud {
    async fn find_in_site(&self, site: &str, query: &Query) -> Result<Option<PartialResult>, ApiError> {
        if !self.inner.known_sites()?.contains(site) {
            return Ok(None);
        }
        let tenant = self.inner.settings.site(site).tenant;
        self.check_not_moving(&tenant)?;
        self.search(&tenant, Some(site), query).await.map(Some)
    }

    fn warnings_of_loss(&self, site: Option<&str>, asked: &Query) -> Vec<Warning> {
        let Some(archive) = &self.inner.archive else { return Vec::new() };
        let of_site = site.map(|site| self.inner.settings.site(site).tenant);
        let tenant = of_site.as_deref().or(asked.tenant.as_deref()).unwrap_or(DEFAULT_TENANT);
        let texts = archive.lacks(tenant, site, [asked.start, asked.end], false);
        texts.into_iter().map(|text| Warning::new(String::new(), Missing::Events, text)).collect()
    }

    fn asked(&self, site: &str, from: Origin, question: Question, more: ReplyFrames, replies: Replies) {
        self.inner.presence.lock().hear(site, from, self.inner.env.now());
        let (cloud, site) = (self.clone(), site.to_owned());
        self.inner.env.spawn(async move { ingest::answer(&cloud, &site, from, question, more, replies).await });
    }
}
