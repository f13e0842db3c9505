//! A whole node, for the program and for the simulation. This is the only place where parts are put together: each gets
//! what it needs when it starts.
//!
//! ```text
//! journal ─ broker ─ data plane ─ audit trail ─ cloud ─ mesh ─ firmware ─ services ─ listeners ─ connectors
//! ```
//!
//! So the state is recovered, and the node can answer for its site, before a listener opens.

pub mod admin;
pub mod backup;
mod broker_store;
pub mod config;
mod listeners;
mod local_definitions;
mod own;
mod reload;
mod services;
#[cfg(test)]
mod testing;

use std::{io, net::SocketAddr, pin::Pin, sync::Arc};

use millpond_actors::{
    DataPlane, DataPlaneHandle, OpenJournal, STORE_FILE, StartError,
    audit::Trail,
    monitoring::traces::Tracer,
    settings::{Membership, Settings},
};
use millpond_api::{Services, definitions::DefinitionApi};
use millpond_cloud::{Cloud, CloudError};
use millpond_cluster::{
    identity::{IdentityError, NodeIdentity, files},
    mesh::{self, MeshError, MeshHandle},
    rehearsal::RehearsalOptions,
    rescue,
    sites::{self, SiteReplicas},
    succession::{Succession, Unfinished},
};
use millpond_connectors::{Connectors, models::Runtime};
use millpond_core::{ids::Incarnation, problem::SpecProblem};
use millpond_env::{Disk, Env, catalog::Register};
use millpond_gateway::{auth::Auth, broker::Broker, listeners::TlsError, mqtt};
use millpond_http as http;
use millpond_query::{ApiError, budget::Budgets};
use prometheus::Registry;
use rustls::crypto::CryptoProvider;
use tokio_util::sync::DropGuard;

pub use self::listeners::Addresses;
use self::{
    listeners::OpenListeners,
    reload::Reload,
    services::{Combined, Status},
};
use crate::{backup::Backups, broker_store::BrokerStore, config::Config, local_definitions::LocalDefinitions};

/// What a node is for.
pub enum Role {
    Edge,
    /// `location` is the absolute address of the archive.
    Cloud {
        parts: millpond_cloud::Parts,
        location: String,
    },
}

/// What a node needs besides its configuration.
pub struct Options {
    pub role: Role,
    /// The number of cores of the machine.
    pub cores: usize,
    pub crypto: Arc<CryptoProvider>,
    pub rehearsal: RehearsalOptions,
    /// Runs models. Without it they do not run.
    pub models: Option<Arc<dyn Runtime>>,
    pub read_config: Option<ReadConfig>,
}

/// Reads the configuration again.
pub type ReadConfig = Box<dyn Fn() -> Result<Config, ApiError> + Send + Sync>;

/// A running node.
pub struct Node {
    pub services: Arc<Services>,
    pub addresses: Addresses,
    pub plane: DataPlane,
    parts: Parts,
}

/// The parts that have started after the data plane.
#[derive(Default)]
struct Parts {
    trail: Option<Trail>,
    cloud: Option<Cloud>,
    mesh: Option<MeshHandle>,
    firmware: Option<DropGuard>,
    listeners: Option<OpenListeners>,
    connectors: Option<Connectors>,
}

/// Why a node could not start. No part of it is running then.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("the node's identity cannot be used")]
    Identity(#[from] IdentityError),
    #[error("the journal could not continue with a new incarnation")]
    Succession(#[from] Unfinished),
    #[error("the node belongs to no site. A node of a cloud must be enrolled in the cloud's own site")]
    NotEnrolled,
    #[error("cannot store the administrator's token in the data directory")]
    AdminToken(#[source] io::Error),
    #[error("invalid users in `auth`: {}", .0.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))]
    Users(Vec<SpecProblem>),
    #[error("cannot register the metrics")]
    Metrics(#[from] prometheus::Error),
    #[error("cannot start the node")]
    Start(#[from] StartError),
    #[error("the cloud part of the node could not be started")]
    Cloud(#[from] CloudError),
    #[error("the node could not connect to its site")]
    Mesh(#[from] MeshError),
    #[error("cannot use the certificate of `{protocol}.listeners[{at}]`")]
    Certificate { protocol: &'static str, at: usize, source: TlsError },
    #[error("cannot listen on {address} for {protocol}")]
    Listen { protocol: &'static str, address: SocketAddr, source: io::Error },
    /// Firmware or a connector.
    #[error("{0}")]
    Other(String),
}

impl OpenError {
    /// Whether a damaged journal can be the cause.
    fn may_be_damage(&self) -> bool {
        matches!(
            self,
            OpenError::Start(StartError::Store(millpond_store::OpenError::Corrupt { .. }) | StartError::Tree(_))
                | OpenError::Mesh(MeshError::Actor(_) | MeshError::Journal(_))
        )
    }
}

impl Node {
    /// Recovers the node, connects to the site in which it is enrolled, and opens its listeners.
    ///
    /// The future is boxed, because the body of an `async fn` is compiled again in each crate that awaits it.
    ///
    /// # Errors
    /// See [`OpenError`].
    pub fn open(
        env: Env,
        config: Config,
        options: Options,
    ) -> Pin<Box<dyn Future<Output = Result<Node, OpenError>> + Send>> {
        Box::pin(async move {
            let disk = env.disk.clone();
            let found = env.unblock(move || {
                let was_checked = rescue::finish(&disk)?;
                if let Some(succession) = Succession::pending(disk.as_ref()).map_err(Unfinished::from)? {
                    succession.finish(&disk)?;
                }
                Ok::<_, OpenError>((enrolled(disk.as_ref())?, was_checked))
            });
            let (found, was_checked) = found.await.unwrap_or(Ok((None, false)))?;
            let has_replicas = found.is_some() && config.site.replicas > 0;
            let started = Node::start(&env, &config, options, found).await;
            if has_replicas && !was_checked && started.as_ref().is_err_and(OpenError::may_be_damage) {
                let disk = env.disk.clone();
                if let Some(Err(error)) = env.unblock(move || rescue::suspect(disk.as_ref())).await {
                    tracing::warn!(%error, "a check of the journal could not be prepared");
                }
            }
            started
        })
    }

    async fn start(
        env: &Env,
        config: &Config,
        options: Options,
        found: Option<(NodeIdentity, Incarnation)>,
    ) -> Result<Node, OpenError> {
        if found.is_none() && matches!(options.role, Role::Cloud { .. }) {
            return Err(OpenError::NotEnrolled);
        }
        let admin = admin::token(env, &config.auth).map_err(OpenError::AdminToken)?;
        let users = admin.iter().map(|token| admin::user(token)).collect();
        let auth = Auth::new(env, &config.auth, users).map_err(OpenError::Users)?;
        let (mut broker, registry) = (Broker::with(Budgets::new(&config.memory)), Registry::new());
        broker.register(&registry)?;
        let membership = found.as_ref().map(|(identity, founds)| Membership {
            site: identity.site.clone(),
            ack: config.site.ack,
            replicas: config.site.replicas,
            origin: identity.origin,
            founds: *founds,
        });
        let settings = Settings { membership, ..config.settings(options.cores) };
        let tracer = Tracer::start(env, &config.node.name, &config.traces, &registry)?;
        let journal = OpenJournal::open(env.clone(), settings, tracer, registry).await?;
        broker.open(env.clone(), Arc::new(BrokerStore::of(env, &journal)), config.mqtt.stored_max()).await;
        let broker = Arc::new(broker);
        let (plane, mut parts) = (journal.start(broker.clone()).await?, Parts::default());
        match parts.start(&plane, config, options, found.map(|(identity, _)| identity), broker, auth).await {
            Ok((services, addresses)) => Ok(Node { services, addresses, plane, parts }),
            Err(error) => {
                parts.stop(plane).await;
                Err(error)
            }
        }
    }

    pub fn connectors(&self) -> Option<&Connectors> {
        self.parts.connectors.as_ref()
    }

    /// Closes the listeners, commits pending data, saves the state and disconnects from the site.
    pub fn close(self) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        Box::pin(self.parts.stop(self.plane))
    }
}

impl Parts {
    async fn start(
        &mut self,
        plane: &DataPlaneHandle,
        config: &Config,
        options: Options,
        identity: Option<NodeIdentity>,
        broker: Arc<Broker>,
        auth: Auth,
    ) -> Result<(Arc<Services>, Addresses), OpenError> {
        let (env, Options { role, crypto, rehearsal, models, read_config, .. }) = (&plane.env, options);
        let trail = Trail::open(plane, config.cloud.sites.clone());
        let trail = trail.map_err(|error| StartError::Tree(format!("the audit trail cannot be read: {error}")))?;
        self.trail = Some(trail.clone());
        let (mut of_sites, mut of_cloud, mut local) = (None, None, None);
        let definitions: Arc<dyn DefinitionApi> = match identity {
            None => local.insert(Arc::new(LocalDefinitions::open(plane, config).await)).clone(),
            Some(identity) => {
                let replicas = of_sites.insert(open_replicas(plane, config).await?).clone();
                if let Role::Cloud { parts, location } = role {
                    let cloud =
                        self.cloud.insert(Cloud::start(config.cloud.settings(), replicas.clone(), plane, parts).await?);
                    of_cloud = cloud.lake().map(|lake| millpond_connectors::Cloud {
                        sites: Arc::new(cloud.clone()),
                        lake,
                        location,
                    });
                }
                let intake = self.cloud.clone().map(|cloud| Arc::new(cloud) as _);
                let parts = mesh::Parts {
                    identity: Arc::new(identity),
                    provider: crypto,
                    options: rehearsal,
                    definitions: local_definitions::effective(env, config).await,
                    publisher: broker.clone(),
                    budgets: broker.budgets.clone(),
                    sites: sites::Parts { replicas, trail: trail.clone(), intake },
                };
                self.mesh.insert(MeshHandle::start(plane, &config.site, parts).await?).api.clone()
            }
        };
        let (mesh, cloud) = (self.mesh.as_ref(), self.cloud.clone());
        let parts = millpond_firmware::Parts { publisher: broker.clone(), mesh, sites: config.cloud.sites.clone() };
        let started = millpond_firmware::start(plane, parts).await;
        let (firmware, guard) = started.map_err(|error| OpenError::Other(error.to_string()))?;
        self.firmware = Some(guard);

        let site = mesh.map(|mesh| mesh.api.clone());
        let audit = mesh.map_or_else(|| Arc::new(trail.clone()) as _, MeshHandle::audit);
        let auth = Arc::new(auth.of_node(site.clone().map(|site| site as _), audit.clone()));
        let backups = Backups::open(plane, config.backup.clone(), of_sites).await?;
        let (own, combined) =
            (Arc::new(plane.clone()), Combined { plane: plane.clone(), site: site.clone(), cloud: cloud.clone() });
        let combined = Arc::new(combined);
        let services = Arc::new(Services {
            ingest: site.clone().map_or_else(|| own.clone(), |site| Arc::new(plane.in_site(site))),
            queries: combined.clone(),
            devices: combined.clone(),
            windows: combined,
            alerts: own.clone(),
            notifications: own.clone(),
            dead_letters: own.clone(),
            journal: own,
            status: Arc::new(Status { plane: plane.clone(), backups: backups.clone(), trail }),
            configuration: Arc::new(Reload::new(
                config,
                read_config,
                auth.clone(),
                broker.clone(),
                local,
                audit.clone(),
            )),
            backups: Arc::new(backups.api()),
            site: site.map(|site| site as _),
            cloud: cloud.map(|cloud| Arc::new(cloud) as _),
            definitions,
            audit,
            firmware,
        });

        let (listeners, addresses) = OpenListeners::open(plane, config, &services, &broker, &auth).await?;
        env.spawn(backups.run(self.listeners.insert(listeners).stop_token.clone()));
        let parts =
            millpond_connectors::Parts { services: services.clone(), broker, auth, cloud: of_cloud, runtime: models };
        let started = millpond_connectors::start(plane, &config.connectors(), parts);
        self.connectors = Some(started.map_err(|error| OpenError::Other(format!("{error:#}")))?);
        Ok((services, Addresses { site: mesh.map(|mesh| mesh.addr), ..addresses }))
    }

    /// The mesh stops last: accepted events may still wait for the site, and peers should get the last records.
    async fn stop(self, plane: DataPlane) {
        if let Some(connectors) = self.connectors {
            connectors.stop().await;
        }
        drop(self.firmware);
        if let Some(listeners) = self.listeners {
            listeners.close().await;
        }
        if let Some(trail) = self.trail {
            trail.close().await;
        }
        let tracer = plane.tracer.clone();
        plane.stop().await;
        if let Some(tracer) = tracer {
            tracer.stop().await;
        }
        if let Some(cloud) = self.cloud {
            cloud.stop().await;
        }
        if let Some(mesh) = self.mesh {
            mesh.stop().await;
        }
    }
}

/// The replicas of other sites' records.
async fn open_replicas(plane: &DataPlaneHandle, config: &Config) -> Result<Arc<SiteReplicas>, MeshError> {
    let (env, ages, retention) = (plane.env.clone(), plane.ages.clone(), config.site.retention(&config.retention));
    let opened = plane.env.unblock(move || SiteReplicas::open(env, ages, retention)).await;
    opened.unwrap_or_else(|| Err(io::ErrorKind::Interrupted.into())).map(Arc::new).map_err(MeshError::Replicas)
}

/// Registers all metrics of a node, except those that only a cloud node has, for the reference page.
///
/// # Errors
/// When a name is registered twice.
pub fn describe_metrics(catalog: &dyn Register) -> prometheus::Result<()> {
    millpond_actors::monitoring::metrics::describe(catalog)?;
    backup::Metrics::new(catalog)?;
    mqtt::MqttMetrics::new(catalog)?;
    Broker::new().register(catalog)?;
    http::HttpMetrics::new(catalog)?;
    mesh::describe_metrics(catalog)?;
    millpond_connectors::Metrics::new(catalog).map(drop)
}

/// Whether the next start has work to do on the journal, for which the node has ended. Blocks.
pub fn must_restart(disk: &dyn Disk) -> bool {
    matches!(Succession::pending(disk), Ok(Some(_))) || rescue::is_pending(disk).unwrap_or(false)
}

/// The node's identity, and the first incarnation for a new store, in case this start creates one. It is higher than
/// that of any store that the node has lost, so that no sequence number is reused.
fn enrolled(disk: &dyn Disk) -> Result<Option<(NodeIdentity, Incarnation)>, IdentityError> {
    let Some(identity) = NodeIdentity::load(disk)? else { return Ok(None) };
    let has_store = disk.list("").is_ok_and(|names| names.iter().any(|name| name == STORE_FILE));
    let stores = if has_store { files::incarnation(disk)? } else { files::raise_incarnation(disk)? };
    Ok(Some((identity, Incarnation::first_of(u16::try_from(stores.0).unwrap_or(u16::MAX)))))
}
