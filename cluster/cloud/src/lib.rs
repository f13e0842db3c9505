//! A node of the cloud. It accepts the records that sites deliver, once and in order, and stores them.
//!
//! The cloud is a site of its own, with an authority, nodes, windows, rules and alerts. In addition, its nodes accept
//! deliveries of the sites that it trusts.
//!
//! The [intake](millpond_cluster::intake) stores the deliveries. Each other subject has an actor that owns its state:
//!
//! | actor | owns |
//! |---|---|
//! | [`presence`] | when each site was heard, and its report |
//! | `facts` | the devices, reported states and alerts of the sites |
//! | `archive`, one per class | the changes of its lake |
//! | `tables` | the plant's tables in the archive |
//! | `saved` | the saved states in the replicas, and their deletions |
//! | `cross_site_windows` | the publication of totals, and the late ones |
//! | `rollouts` | the definition sets, and who gets which |
//! | `instructions`, `diagnostics` | the polls that wait, and what sites have sent back |
//! | `devices`, `sinks`, `upward` | which site has which device, how far sinks are, what the cloud above has |
//! | `peers` | who leads, and what was last fetched from the other nodes |
//!
//! A [`Cloud`] has only their addresses. Its requests run in the task of the caller, and read what the actors publish.

mod alerts;
mod api;
mod archive;
mod context;
mod corrections;
mod cross_site_windows;
mod devices;
mod diagnostics;
mod erasing;
mod facts;
mod fleet;
mod forget;
mod instructions;
mod metrics;
mod migrate;
mod notices;
mod owner;
mod peers;
pub mod presence;
mod query;
mod receiver;
mod recent;
mod refill;
mod results;
mod rollouts;
mod saved;
mod shifts;
mod sinks;
mod tables;
mod timelines;
mod upward;
mod wishes;

use std::sync::Arc;

use millpond_actors::{DataPlaneHandle, site::tenants::Tenants, supervision::Inbox};
use millpond_api::{alerts::AlertApi, tenants::SiteOfCloud};
pub use millpond_cluster::intake::{ACCOUNT, account_of};
use millpond_cluster::{
    intake::{self, Intake, Threads},
    link::OfCloud,
    mesh::MeshHandle,
    sites::SiteReplicas,
};
use millpond_core::{record::Class, schema::Pattern, time::Span};
use millpond_env::{Boxed, StateFileError, catalog::Register};
pub use millpond_lake::Owner;
use millpond_lake::{LakeError, Lakes, ObjectStore, Options};
use millpond_macros::boxed_async;
use millpond_mesh::{replication::JournalId, shared::sealing::Keyring, wire::Record};
use millpond_query::ApiError;
use millpond_store::ReadError;
use tokio_util::sync::CancellationToken;

use crate::{
    archive::{Archive, Archiver, Keeper},
    context::{Actors, Context},
    cross_site_windows::Windows,
    metrics::Metrics,
    presence::Presence,
    rollouts::Control,
};
pub use crate::{
    migrate::{REPORTS_FILE, head_file, rollouts_file},
    saved::last_exclusion,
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
    pub owner: Owner,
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
    context: Arc<Context>,
    intake: Intake,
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
            let Parts { store, consumers, upkeep_every } = parts;
            let env = running.env.clone();
            let actors = Actors { supervisor: running.supervisor.clone(), stop: CancellationToken::new() };
            let unless_started = actors.stop.clone().drop_guard();
            let metrics = Metrics::new(&running.registry)?;
            let unreadable = |error: StateFileError| CloudError::Control(std::io::Error::other(error));
            let reports = migrate::reports_file(&env).load().await.map_err(unreadable)?.unwrap_or_default();
            let mut presence = Presence::new(reports, env.now());
            presence.add_reports(peers::changed_reports(running));
            let mut sinks = sinks::Sinks::default();
            sinks.merge(migrate::sinks_file(&env).load().await.map_err(unreadable)?.unwrap_or_default());
            let owner = Some(settings.owner.clone());
            let options = Options { location: settings.location.clone(), owner, ..Options::default() };
            let lakes = store.map(|store| Lakes::unread(store, options));
            let (archives, archivers) = match &lakes {
                Some(lakes) => Archive::open_all(running, &settings, lakes, &actors).await?,
                None => Default::default(),
            };
            let control = Control::start(running, keys, settings.clone(), metrics.clone(), &actors).await;
            let (windows, of_windows) = Windows::open(running, &actors)?;
            let (saver, of_saver) = saved::round::Saving::new();
            let finder = Inbox::default();
            let keeper = Inbox::default();
            let unerased = millpond_actors::supervision::Published::default();
            let context = Arc::new(Context {
                run: env.wall().0,
                me: running.opened.origin,
                threads: Arc::new(Threads::new(&env, THREADS)),
                presence: actors.owner("presence", presence),
                facts: actors.owner("facts", facts::Table::open(&replicas)?),
                sinks: actors.owner("sinks", sinks),
                council: actors.owner("council", Default::default()),
                desk: actors.owner("instructions", Default::default()),
                diagnostics: actors.owner("diagnostics", Default::default()),
                archived_tips: actors.owner("timelines", Default::default()),
                finder: finder.mailbox(),
                tables: Default::default(),
                keeper: keeper.mailbox(),
                control: control.map_err(CloudError::Control)?,
                #[cfg(feature = "sql")]
                sql: tokio::sync::Semaphore::new(1),
                plane: running.clone(),
                actors: actors.clone(),
                env,
                settings,
                replicas,
                metrics,
                lakes,
                archives,
                windows,
                saver,
                unerased: unerased.view(),
                mesh,
                links,
            });
            sinks::follow_rows(&context).await.map_err(|error| CloudError::Actor(error.to_string()))?;
            owner::follow(&context);
            context.windows.seed(&context).await.map_err(CloudError::Totals)?;
            let parts = intake::Parts {
                plane: running.clone(),
                replicas: context.replicas.clone(),
                threads: context.threads.clone(),
                links: context.links.clone(),
                receiver: Arc::new(receiver::Receiving { cloud: context.clone(), consumers }),
            };
            let cloud = Cloud { intake: Intake::start(parts).await.map_err(CloudError::Actor)?, context };

            for (archive, inbox) in cloud.context.archives.iter().zip(archivers) {
                Archiver::start(&cloud, archive, inbox, upkeep_every);
            }
            if let Some(store) = cloud.plant_tables() {
                actors.start("tables", keeper, Keeper::new(cloud.clone(), store));
            }
            actors.start("tombstones", Inbox::default(), erasing::Follower::new(cloud.context.clone(), unerased));
            of_windows.start(&cloud);
            of_saver.start(&cloud.context);
            actors.start("devices", finder, devices::Finder::new(cloud.context.clone()));
            actors.start("upward", Inbox::default(), upward::Upward::new(cloud.clone()));
            actors.start("wishes", Inbox::default(), wishes::Adoption(cloud.context.clone()));
            peers::join(&cloud, cloud.alerts(Arc::new(running.clone())));
            unless_started.disarm();
            Ok(cloud)
        })
    }

    /// What answers the sites.
    pub fn of_link(&self) -> OfCloud {
        let handlers = receiver::handlers().with(self.clone());
        OfCloud { intake: self.intake.clone(), part: Arc::new(self.clone()), handlers }
    }

    pub fn lakes(&self) -> Option<Lakes> {
        self.context.lakes.clone()
    }

    /// Whether it has an archive, and may write to it.
    pub fn owns_archive(&self) -> bool {
        self.context.border().is_ok_and(|border| border.is_some()) && owner::refusal(&self.context).is_none()
    }

    /// Adds the alerts of the sites to those of the cloud's own nodes. Their sites change them, or the cloud ends those of
    /// a lost box.
    pub fn alerts(&self, own: Arc<dyn AlertApi>) -> Arc<dyn AlertApi> {
        Arc::new(alerts::AllAlerts { cloud: self.context.clone(), own })
    }

    /// The sites of a tenant, or all, that have delivered shifts. Those of a cell are named `CELL/SITE`.
    pub fn sites_with_shifts(&self, tenant: Option<&str>) -> Vec<String> {
        shifts::sites(&self.context, tenant)
    }

    /// The reasons for health that concern the records of sites.
    pub fn problems(&self) -> Vec<String> {
        let mut problems = self.intake.problems();
        problems.extend(owner::refusal(&self.context));
        problems.extend(self.context.archives.iter().rev().flat_map(|archive| archive.problems()));
        problems.extend(self.context.windows.problems());
        problems.extend(self.context.saver.problem());
        problems.extend(self.context.unerased.read().clone());
        problems
    }

    /// Stops the actors. Acknowledged records are on disk.
    pub async fn stop(&self) {
        self.intake.stop().await;
        self.context.actors.stop.cancel();
    }
}
