//! A whole node, for the program and for the simulation. This is the only place where parts are put together: each gets
//! what it needs when it starts.
//!
//! ```text
//! journal ─ broker ─ data plane ─ audit trail ─ cloud ─ mesh ─ firmware ─ configuration ─ services ─ listeners ─ connectors
//! ```
//!
//! So the state is recovered, and the node can answer for its site, before a listener opens.

mod address;
pub mod admin;
pub mod backup;
mod broker_store;
pub mod carried;
pub mod config;
mod configuration;
mod corrections;
mod inventory;
mod listeners;
mod machines;
mod opcua;
mod own;
mod revisions;
mod rule_commands;
mod services;
mod setup;
mod standing;
mod status;
mod streams;
pub mod testing;

mod unheard;
mod upgrade;

use std::{io, net::SocketAddr, pin::Pin, sync::Arc};

use millpond_actors::{
    DataPlane, DataPlaneHandle, OpenJournal, StartError,
    audit::Trail,
    journal::spare::SpareFile,
    monitoring::{health::LOST_SITE, traces::Tracer},
    settings::{Membership, Settings},
};
use millpond_api::{Services, peers::PeerApi};
use millpond_cloud::{Cloud, CloudError};
use millpond_cluster::{
    identity::IdentityError,
    mesh::{self, MeshError, MeshHandle},
    rehearsal::RehearsalOptions,
    rescue,
    sites::{self, SiteReplicas},
    succession::{Succession, Unfinished},
};
use millpond_connectors::{Connectors, models::Runtime};
use millpond_core::{level::Level, problem::SpecProblem};
use millpond_env::{Disk, Env, catalog::Register};
use millpond_firmware::program;
use millpond_floor::{Floor, store_shifts, tables::PlantTables};
use millpond_gateway::{
    auth::{Auth, UserSettings},
    broker::{Broker, Capacity},
    listeners::{Certifiers, TlsError},
    mqtt,
};
use millpond_http as http;
use millpond_mesh::{definitions, shared::sealing::Keyring};
use millpond_query::{ApiError, budget::Budgets, tables::Tables};
use prometheus::Registry;
use rustls::crypto::CryptoProvider;
use tokio::sync::mpsc;
use tokio_util::sync::{CancellationToken, DropGuard};

use self::{
    address::SiteAddress,
    configuration::{Configuration, Merged},
    inventory::Inventory,
    listeners::{OpenListeners, Renewal, authority, site_certificate},
    services::Combined,
    standing::{Found, Standing},
    status::{Examination, Status},
};
pub use self::{
    configuration::{check_description, entries_without_effect},
    listeners::Addresses,
    status::Examiner,
};
use crate::{backup::Backups, broker_store::BrokerStore, config::Config};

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
    /// Its memory, or 0 if that is not known.
    pub memory_bytes: u64,
    pub crypto: Arc<CryptoProvider>,
    pub rehearsal: RehearsalOptions,
    /// Runs models. Without it they do not run.
    pub models: Option<Arc<dyn Runtime>>,
    pub read_config: Option<ReadConfig>,
    /// Without it, a cloud gets no diagnostics of the node.
    pub examiner: Option<Arc<dyn Examiner>>,
    /// Without it, the node does not update itself.
    pub host: Option<Arc<dyn program::Host>>,
    pub names_of_machine: NamesOfMachine,
}

/// Returns the host names and IP addresses that the machine has now, for the certificate of the listeners.
pub type NamesOfMachine = fn() -> Vec<String>;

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
    inventory: Option<Arc<Inventory>>,
    broker: Option<Arc<Broker>>,
    trail: Option<Trail>,
    cloud: Option<Cloud>,
    intake: Option<millpond_cluster::intake::Intake>,
    mesh: Option<MeshHandle>,
    firmware: Option<DropGuard>,
    /// Ends the tasks of the configuration and of the services.
    tasks: Option<DropGuard>,
    listeners: Option<OpenListeners>,
    /// Releases the site's address.
    address: Option<DropGuard>,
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
    /// Recovers the node, connects to its site, and opens its listeners. A node that has no site founds one of its own.
    ///
    /// The future is boxed, because the body of an `async fn` is compiled again in each crate that awaits it.
    ///
    /// # Errors
    /// See [`OpenError`].
    pub fn open(
        mut env: Env,
        config: Config,
        options: Options,
    ) -> Pin<Box<dyn Future<Output = Result<Node, OpenError>> + Send>> {
        env.shared_files = Arc::new(config.node.shared_files());
        env.judge = Arc::default();
        env.losses = Arc::default();
        let proxies = Arc::make_mut(&mut env.proxies);
        proxies.except.extend_from_slice(&config.node.no_proxy);
        if let Some(url) = &config.node.proxy {
            (proxies.http, proxies.https) = (url.clone(), url.clone());
            proxies.is_configured = true;
        }
        Box::pin(async move {
            let disk = env.disk.clone();
            let inventory = env
                .unblock(move || Inventory::open(disk))
                .await
                .unwrap_or_else(|| Err(io::ErrorKind::Interrupted.into()));
            let inventory = inventory.map_err(|error| StartError::Store(millpond_store::OpenError::Device(error)))?;
            env.disk = inventory.clone();
            let disk = env.disk.clone();
            let site = config.site.clone();
            let found = env.unblock(move || {
                millpond_cluster::identity::finish_joining(disk.as_ref())?;
                let was_checked = rescue::finish(&disk)?;
                let succession = Succession::pending(disk.as_ref()).map_err(Unfinished::from)?;
                if let Some(succession) = &succession {
                    succession.finish(&disk)?;
                }
                let is_restored = succession.is_some() && !was_checked;
                Ok::<_, OpenError>((Found::on(&disk, &site, is_restored)?, was_checked))
            });
            let (found, was_checked) =
                found.await.ok_or_else(|| StartError::Tree("the start was interrupted".into()))??;
            let has_replicas = found.enrolled.is_some() && config.site.replicas > 0 && inventory.had_replicas();
            let started = Node::start(&env, &config, options, found, inventory).await;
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
        Found { enrolled: found, ack, has_lost_its_site, is_removed, is_restored }: Found,
        inventory: Arc<Inventory>,
    ) -> Result<Node, OpenError> {
        if found.is_none() && matches!(options.role, Role::Cloud { .. }) {
            return Err(OpenError::NotEnrolled);
        }
        let admin = admin::token(env, &config.auth).map_err(OpenError::AdminToken)?;
        let broker = Broker::with(Budgets::new(&config.memory));
        let registry = Registry::new();
        broker.register(&registry)?;
        let membership = Membership {
            site: found.as_ref().map_or(&config.node.name, |(identity, _)| &identity.site).clone(),
            ack,
            replicas: config.site.replicas,
            enrolled: found.as_ref().map(|(identity, founds)| (identity.origin, *founds)),
        };
        let settings = Settings { membership: Some(membership), ..config.settings(options.cores) };
        let tracer = Tracer::start(env, &config.node.name, &config.traces, &registry)?;
        let mut journal = OpenJournal::open(env.clone(), settings, tracer, registry).await?;
        // Incompatible changes of schemas are not in effect.
        let file = Config { schemas: journal.settings().now().schemas.clone(), ..config.clone() };
        let mut standing = Standing::find(
            env,
            config,
            &journal,
            found.map(|(identity, _)| identity),
            is_restored,
            options.rehearsal.is_upgraded,
        )
        .await;
        if let Ok(Standing { merged: Merged { config, .. }, definitions, carried, .. }) = &standing {
            // The recovery needs the computed metrics, and its alerts must reach the site's receivers.
            journal.settings().configure(config.receivers(), config.ingest.time_zone.clone(), config.whole_plant());
            let (all, _) = carried.on_top_of(file.definitions()).with_fitting(&definitions::named(definitions));
            if let Err(error) = journal.define(all, !config.has_plant_of(&file)).await {
                standing = Err(error.into());
            }
        }
        // A node that cannot start must not act either.
        journal.site().begin(true, false);
        if let Ok(Standing { has_peers, .. }) = standing {
            journal.site().begin(has_peers, matches!(options.role, Role::Cloud { .. }));
            let disk_bytes = env.disk.space().map_or(0, |space| space.total);
            let capacity = Capacity { disk_bytes, memory_bytes: options.memory_bytes };
            let store = Arc::new(BrokerStore::of(env, &journal, has_peers, capacity));
            if let Err(error) = broker.open(env, journal.opened.origin, store, &config.mqtt).await {
                standing = Err(OpenError::Other(format!("{error}; run `millpond journal verify`")));
            }
        }
        let broker = Arc::new(broker);
        let (plane, mut parts) = (journal.start(broker.clone()).await?, Parts::default());
        if has_lost_its_site {
            tracing::error!("{LOST_SITE}");
            plane.health.set_lost_site(true);
        }
        plane.health.set_removed(is_removed);
        inventory.started(&plane);
        parts.inventory = Some(inventory);
        let users = admin.iter().map(|token| admin::user(token)).collect();
        match async { parts.start(&plane, file, options, standing?, broker, users).await }.await {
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
        file: Config,
        options: Options,
        Standing { identity, known, is_saved, is_restored, merged, parsed, carried, level, .. }: Standing,
        broker: Arc<Broker>,
        mut users: Vec<UserSettings>,
    ) -> Result<(Arc<Services>, Addresses), OpenError> {
        let env = &plane.env;
        let Options { role, crypto, rehearsal, models, read_config, examiner, host, names_of_machine, .. } = options;
        let origin = identity.origin;
        let has_joined = !identity.first_seeds.is_empty();
        let config = &file;
        self.broker = Some(broker.clone());
        let spare = Arc::new(SpareFile::new(plane));
        spare.update().await;
        let erasing = Arc::new(corrections::Erasing::new(plane, broker.clone(), spare.clone()));
        let trail = Trail::open(plane);
        let trail = trail.map_err(|error| StartError::Tree(format!("the audit trail cannot be read: {error}")))?;
        self.trail = Some(trail.clone());
        let examination = examiner.map(|examiner| Examination {
            examiner,
            token: millpond_gateway::auth::new_token(env),
            http: Default::default(),
            turn: Default::default(),
        });
        users.extend(examination.as_ref().map(|examination| admin::examiner(&examination.token)));
        let auth = Auth::new(env, &merged.config.auth, users).map_err(OpenError::Users)?;
        let replicas = open_replicas(plane, config, matches!(role, Role::Cloud { .. })).await?;
        let keys = Keyring { own: identity.sealing_key(), others: known.sealing_keys.clone() };
        let id = identity.authority().iter().map(|byte| format!("{byte:02x}")).collect();
        let owner = millpond_cloud::Owner { id, name: identity.site.clone() };
        let parts = mesh::Parts {
            identity: Arc::new(identity),
            known,
            has_saved_identity: is_saved,
            is_restored,
            provider: crypto.clone(),
            options: rehearsal,
            definitions: carried.on_top_of(file.definitions()),
            publisher: broker.clone(),
            broker: broker.clone(),
            budgets: broker.budgets.clone(),
            sites: sites::Parts {
                replicas: replicas.clone(),
                trail: trail.clone(),
                uplink_linger: config.site.uplink_linger,
            },
        };
        let mesh = self.mesh.insert(MeshHandle::start(plane, &merged.config.site, parts).await?);
        let mut of_cloud = None;
        if let Role::Cloud { parts, location } = role {
            let settings = config.cloud.settings(plane.site.tenants.clone(), location, owner);
            let cloud = Cloud::start(settings, replicas.clone(), plane, mesh, keys, parts).await?;
            of_cloud = cloud.lakes().map(|lakes| millpond_connectors::Cloud {
                sites: Arc::new(cloud.clone()),
                lakes,
                plant: cloud.plant_tables(),
                owns_archive: {
                    let cloud = cloud.clone();
                    Arc::new(move || cloud.owns_archive())
                },
                region: config.cloud.region.clone(),
            });
            self.cloud = Some(cloud);
        }
        let cloud = self.cloud.clone();
        let (site, intake) = mesh.open_to_sites(cloud.as_ref().map(Cloud::of_link)).await?;
        self.intake = Some(intake.clone());
        let parts = millpond_firmware::Parts { publisher: broker.clone(), mesh };
        let started = millpond_firmware::start(plane, parts).await;
        let (rollouts, guard) = started.map_err(|error| OpenError::Other(error.to_string()))?;
        self.firmware = Some(guard);

        let audit = mesh.audit();
        let (connectors, changes) = mpsc::unbounded_channel();
        let mut auth = auth.of_node(site.clone(), site.clone(), audit.clone());
        if cloud.is_some() {
            let own = plane.site.clone();
            auth = auth.of_cloud(move || own.level() >= Level::NAMED_TENANTS && own.tenants.digest() != 0);
        }
        let auth = Arc::new(auth);
        let releasing = CancellationToken::new();
        self.address = Some(releasing.clone().drop_guard());
        let tasks = CancellationToken::new();
        self.tasks = Some(tasks.clone().drop_guard());
        let updating = tasks.clone().run_until_cancelled_owned(spare.follow());
        env.spawn(async { _ = updating.await });
        if let Some(inventory) = self.inventory.clone() {
            let watching = tasks.clone().run_until_cancelled_owned(inventory.watch(plane.clone()));
            env.spawn(async { _ = watching.await });
        }
        let upgrades = Arc::new(upgrade::Upgrades::new(plane, site.clone(), rollouts.updates(), level));
        site.serve(upgrade::handlers().with(upgrades.clone()));
        let comparing = tasks.clone().run_until_cancelled_owned(upgrades.clone().watch(audit.clone()));
        env.spawn(async { _ = comparing.await });
        let configuration = Arc::new(Configuration {
            address: SiteAddress::new(plane, site.clone(), releasing),
            opcua: Arc::new(opcua::Certificates::new(plane, site.clone(), audit.clone(), tasks.clone())),
            formats: configuration::Formats::new(plane, site.clone(), tasks.clone()),
            read: read_config,
            plane: plane.clone(),
            mesh: site.clone(),
            auth: auth.clone(),
            broker: broker.clone(),
            audit: audit.clone(),
            connectors,
            parsed: parsed.into(),
            described: Default::default(),
            model_texts: Default::default(),
            state: configuration::State::new(file, merged, carried).into(),
            problems: Default::default(),
            models: Default::default(),
            services: Default::default(),
        });
        let renewal = Arc::new(Renewal::new(plane.ages.clone(), configuration.address.certificates.clone()));
        let (config, of_connectors) = configuration.start(&tasks).await;

        let mut certifiers = Certifiers { reissuer: renewal.clone(), site: None };
        if site_certificate::listeners_of(&config).next().is_some() {
            let site_address = configuration.address.certificates.clone();
            let names = site_certificate::Names::new(&config, names_of_machine, site_address);
            let parts =
                authority::Parts { env: env.clone(), mesh: site.clone(), audit: audit.clone(), origin, has_joined };
            certifiers.site = Some(authority::start(parts, names, &tasks).await?);
        }

        configuration.models.lock().clone_from(&config.models);

        let backups = Backups::open(plane, config.backup.clone(), Some(replicas.clone())).await?;
        let own = Arc::new(plane.clone());
        let combined = Arc::new(Combined {
            plane: plane.clone(),
            site: site.clone(),
            configuration: configuration.clone(),
            cloud: cloud.clone(),
        });
        site.serve(services::handlers().and(services::handlers_of_keeper()).with(combined.clone()));
        site.serve(configuration::handlers().with(configuration.clone()));
        let tables: Arc<dyn Tables> = Arc::new(PlantTables {
            plane: plane.clone(),
            mesh: site.clone(),
            cloud: cloud.clone(),
            source: combined.clone(),
        });
        cloud.iter().for_each(|cloud| cloud.keep_tables(Arc::downgrade(&tables)));
        let floor = Arc::new(Floor::new(plane.clone(), combined.clone(), cloud.clone()));
        let storing = store_shifts(floor.clone(), configuration.clone());
        let storing = tasks.clone().run_until_cancelled_owned(storing);
        env.spawn(async { _ = storing.await });
        let reporting = tasks.clone().run_until_cancelled_owned(floor.clone().send_reports());
        env.spawn(async { _ = reporting.await });
        let unheard = Arc::new(unheard::Unheard {
            plane: plane.clone(),
            queries: combined.clone(),
            configuration: configuration.clone(),
            problems: Default::default(),
        });
        let watching = tasks.clone().run_until_cancelled_owned(unheard.clone().watch());
        env.spawn(async { _ = watching.await });
        site.serve(corrections::erasing::handlers().with(erasing.clone()));
        let following = tasks.clone().run_until_cancelled_owned(erasing.clone().follow());
        env.spawn(async { _ = following.await });
        let keeping = tasks.clone().run_until_cancelled_owned(plane.clone().keep_copies());
        env.spawn(async { _ = keeping.await });
        let (state_changes, sharing) = millpond_actors::site::state::Changes::new(plane.clone(), broker.clone());
        let sharing = tasks.clone().run_until_cancelled_owned(sharing);
        env.spawn(async { _ = sharing.await });
        let sinks = Arc::new(millpond_connectors::sinks::Board::default());
        let reviser =
            Arc::new(revisions::Reviser { node: combined.clone(), sinks: sinks.clone(), problems: Default::default() });
        let revising = tasks.clone().run_until_cancelled_owned(reviser.clone().follow());
        env.spawn(async { _ = revising.await });
        let streaming =
            tasks.clone().run_until_cancelled_owned(Arc::new(streams::Streamer { node: combined.clone() }).follow());
        env.spawn(async { _ = streaming.await });
        let comparing = tasks.clone().run_until_cancelled_owned(streams::shadows::follow(combined.clone()));
        env.spawn(async { _ = comparing.await });
        let rule_commands = Arc::new(rule_commands::RuleCommands {
            plane: plane.clone(),
            mesh: site.clone(),
            audit: audit.clone(),
            done: Default::default(),
        });
        let commanding = tasks.clone().run_until_cancelled_owned(rule_commands.clone().follow());
        env.spawn(async { _ = commanding.await });
        let registered = status::Parts {
            reviser,
            rule_commands,
            plane: plane.clone(),
            cloud: self.cloud.clone(),
            intake: intake.clone(),
            backups: backups.clone(),
            floor: floor.clone(),
            unheard,
            erasing: erasing.clone(),
            upgrades: upgrades.clone(),
            other_sites: replicas,
            inventory: self.inventory.clone(),
            trail,
            configuration: configuration.clone(),
            renewal,
            sinks: sinks.clone(),
        };
        let status = Arc::new(Status {
            plane: plane.clone(),
            upgrades: upgrades.clone(),
            configuration: configuration.clone(),
            _registrations: registered.register(),
            examination,
        });
        let sources = Arc::new(millpond_connectors::sources::Board::default());
        let parts = program::Parts {
            settings: config.update.clone(),
            host,
            mesh: site.clone(),
            status: status.clone(),
            sources: sources.clone(),
            sinks: sinks.clone(),
            audit: audit.clone(),
            logins: auth.clone(),
            devices: combined.clone(),
        };
        let updates = program::Runner::open(&rollouts, parts).await;
        site.serve(status::handlers().with(status.clone()).into_iter().chain(updates.handlers()).collect());
        let alerting = tasks.run_until_cancelled_owned(status.clone().raise_alerts());
        env.spawn(async { _ = alerting.await });
        let setup = Arc::new(setup::Setup {
            plane: plane.clone(),
            configuration: configuration.clone(),
            crypto,
            site: site.clone(),
            data: config.node.data.clone(),
            cloud: cloud.clone(),
        });
        let machines = Arc::new(machines::Machines { configuration: configuration.clone(), node: combined.clone() });
        site.serve(machines::handlers().with(machines.clone()));
        let services = Arc::new(Services {
            ingest: Arc::new(plane.in_site(site.clone())),
            queries: combined.clone(),
            corrections: Arc::new(corrections::Corrector {
                node: combined.clone(),
                floor: floor.clone(),
                erasing: erasing.clone(),
            }),
            devices: combined.clone(),
            windows: combined.clone(),
            alerts: cloud.as_ref().map_or(own.clone(), |cloud| cloud.alerts(own.clone())),
            state: Arc::new(services::state::SharedState { node: combined.clone(), changes: state_changes }),
            alert_journal: combined,
            notifications: own.clone(),
            dead_letters: own.clone(),
            journal: own,
            status: status.clone(),
            machines,
            configuration: configuration.clone(),
            backups: Arc::new(backups.api()),
            definitions: site.clone(),
            duties: site.clone(),
            upgrade: upgrades,
            sinks: sinks.clone(),
            sources: sources.clone(),
            peers: site.clone(),
            plant: floor,
            tables,
            setup,
            site: site.clone(),
            instructions: cloud.clone().map(|cloud| Arc::new(cloud) as _),
            cloud: cloud.map(|cloud| Arc::new(cloud) as _),
            change_sets: configuration.clone(),
            requests: Arc::new(millpond_actors::site::requests::Requests::new(plane)),
            audit,
            firmware: rollouts.firmware(),
            updates: rollouts.updates(),
        });
        configuration.services.get_or_init(|| Arc::downgrade(&services));

        mesh.start_links(services.clone(), intake);
        let (listeners, addresses) = OpenListeners::open(plane, &config, &services, &broker, &auth, certifiers).await?;
        if let Some(examination) = &status.examination {
            examination.http.get_or_init(|| addresses.http);
        }
        env.spawn(backups.run(self.listeners.insert(listeners).stop_token.clone()));
        let parts = millpond_connectors::Parts {
            services: services.clone(),
            broker,
            auth,
            feeds: site,
            sinks,
            sources,
            changes,
            cloud: of_cloud,
            runtime: models,
        };
        let started = millpond_connectors::start(plane, &of_connectors, parts);
        self.connectors = Some(started.map_err(|error| OpenError::Other(format!("{error:#}")))?);
        if self.cloud.is_none() {
            updates.start().await;
        }
        Ok((services, Addresses { site: mesh.addr, ..addresses }))
    }

    /// The mesh stops last: accepted events may still wait for the site, and peers should get the last records.
    async fn stop(self, plane: DataPlane) {
        if let Some(connectors) = self.connectors {
            connectors.stop().await;
        }
        drop((self.firmware, self.tasks));
        tracing::debug!("closing the listeners");
        if let Some(listeners) = self.listeners {
            listeners.close().await;
        }
        // Only now, so that clients at that address learn that their connections have ended.
        drop(self.address);
        if let Some(trail) = self.trail {
            trail.close().await;
        }
        let tracer = plane.tracer.clone();
        tracing::debug!("stopping the data plane");
        plane.stop().await;
        self.broker.iter().for_each(|broker| broker.close());
        if let Some(tracer) = tracer {
            tracer.stop().await;
        }
        if let Some(cloud) = self.cloud {
            cloud.stop().await;
        } else if let Some(intake) = self.intake {
            intake.stop().await;
        }
        tracing::debug!("leaving the site");
        if let Some(mesh) = self.mesh {
            mesh.stop().await;
        }
    }
}

/// The replicas of other sites' records.
async fn open_replicas(
    plane: &DataPlaneHandle,
    config: &Config,
    is_cloud: bool,
) -> Result<Arc<SiteReplicas>, MeshError> {
    let sealing = (!is_cloud).then(|| plane.sealing.clone());
    let env = plane.env.clone();
    let retention = config.site.retention_of_other_sites(&config.retention);
    let opened = plane.env.unblock(move || SiteReplicas::open(env, retention, sealing)).await;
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

/// Whether the next start has work to do on the journal or the identity, for which the node has ended. Blocks.
pub fn must_restart(disk: &dyn Disk) -> bool {
    matches!(Succession::pending(disk), Ok(Some(_)))
        || matches!(millpond_cluster::identity::files::joining(disk), Ok(Some(_)))
        || rescue::is_pending(disk).unwrap_or(false)
}
