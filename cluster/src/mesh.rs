//! The mesh connects this node with the other nodes of its site.
//!
//! [`MeshCore`](millpond_mesh::mesh::MeshCore) makes all decisions. One actor owns it, passes it what happens and
//! carries out its effects. Each peer has an actor that pushes, fetches and serves records, and
//! each replica has a worker that writes. None of them blocks the data plane, except for
//! acknowledgements that must wait for the site (`ack = "site"`).
//!
//! ```text
//! transport ── links ─────────┐                   ┌─ links ── peer (one actor each) ── replication
//! journal ────────────────────┤                   ├─ replicas ── files
//! replicas ── workers ────────┼─ actor ─ MeshCore ┼─ journal_writer ── the node's own journal and tables
//! operators, devices ─────────┤         effects   ├─ definitions, failover, dedup ── data plane
//! peer_requests, calls ───────┘                   └─ twins, commands ── broker
//! ```
//!
//! Invariants
//! 1. Only committed records are pushed or served. They are read from journals and replicas, never from memory.
//! 2. A record is accepted only over the link of its origin, or in response to a fetch.
//! 3. The ranges that a replica reports as stored are on disk.

mod actor;
mod aggregates;
mod alerts;
mod allotted;
mod alone;
mod api;
mod authority;
mod branch_totals;
mod broker;
pub(crate) mod calls;
mod commands;
mod credentials;
mod dedup;
mod definitions;
mod devices;
mod discovery;
mod documents;
mod duties;
mod edit_copies;
mod effects;
mod entries;
mod failover;
mod history;
mod journal_writer;
mod links;
mod members;
mod metrics;
mod names;
pub mod other_sites;
mod outlook;
mod panes;
mod peer;
pub(crate) mod peer_requests;
mod promises;
mod query_plan;
mod timelines;

pub(crate) mod record_reader;
pub mod replicas;
mod replication;
mod resends;
mod reservations;
mod restored;
mod roster;
mod rows;
mod scrub;
mod start;
mod survey;
mod troubles;
mod twins;

use std::{net::SocketAddr, sync::Arc};

use millpond_actors::DataPlaneHandle;
use millpond_actors::supervision::Address;
use millpond_api::{Publisher, audit::AuditApi, broker::SiteBroker, peers::PeerApi};
use millpond_core::{definitions::DefinitionSet, time::Span};
use millpond_env::{Boxed, Env, catalog::Register};
use millpond_mesh::{documents::Kind, identity::Known};
use millpond_query::budget::Budgets;
use ractor::ActorStatus;
use rustls::crypto::CryptoProvider;
use tokio::sync::{mpsc, oneshot};

use self::actor::{Arguments, MeshActor};
pub(crate) use self::{
    actor::{Mesh, MeshMsg, call},
    replicas::OnOffer,
};
pub use self::{
    api::MeshApi,
    entries::Stored,
    record_reader::check_record,
    replicas::{FOLDER, Open, journal_of},
    start::has_peers,
};
use crate::{
    identity::{IdentityError, NodeIdentity},
    intake::{self, Intake},
    link::{Caller, OfCloud, Receiving},
    rehearsal::RehearsalOptions,
    settings::SiteSettings,
    sites::{self, FirmwareLinks, Sites},
    transport::{Event, OpenError, Options, Transport},
};

/// Registers all metrics of the mesh, for the reference page.
///
/// # Errors
/// When a name is registered twice.
pub fn describe_metrics(catalog: &dyn Register) -> Result<(), prometheus::Error> {
    metrics::MeshMetrics::new(catalog)?;
    metrics::path_datagrams(catalog)?;
    crate::sites::describe_metrics(catalog)
}

/// Timeout for saying goodbye to the peers.
const GOODBYE: Span = Span::from_secs(2);
/// Those that write the records of other sites, at a node that is not a cloud's.
const INTAKE_THREADS: usize = 2;

/// The running mesh of a node.
pub struct MeshHandle {
    /// `None` when the node has started alone.
    pub addr: Option<SocketAddr>,
    /// Its answers about other sites lack what a cloud has archived. See [`MeshHandle::open_to_sites`].
    pub api: Arc<MeshApi>,
    /// The requests of other sites, until the node is open to them.
    of_other_sites: mpsc::UnboundedReceiver<Event>,
    actor: Address<MeshMsg>,
    transport: Transport,
    sites: Sites,
    env: Env,
}

/// What the mesh gets from the rest of its node.
pub struct Parts {
    pub identity: Arc<NodeIdentity>,
    pub known: Known,
    /// A node that is alone starts also when its disk is too full for its identity.
    pub has_saved_identity: bool,
    /// The last run has found that the disk is in an earlier state.
    pub is_restored: bool,
    pub provider: Arc<CryptoProvider>,
    pub options: RehearsalOptions,
    /// The definitions of this node, below those of the site.
    pub definitions: DefinitionSet,
    pub publisher: Arc<dyn Publisher>,
    pub broker: Arc<dyn SiteBroker>,
    pub budgets: Arc<Budgets>,
    pub sites: sites::Parts,
}

/// Why a node could not start its mesh.
#[derive(Debug, thiserror::Error)]
pub enum MeshError {
    #[error("the UDP port for the nodes of the site could not be opened")]
    Transport(#[from] OpenError),
    #[error("the address of this node could not be saved")]
    Address(#[from] IdentityError),
    #[error("the replicas of other nodes could not be listed")]
    Replicas(#[source] std::io::Error),
    #[error("the journal could not be read")]
    Journal(#[from] millpond_store::ReadError),
    #[error("the mesh could not be started: {0}")]
    Actor(String),
    #[error("the metrics could not be set up")]
    Metrics(#[from] prometheus::Error),
}

impl MeshHandle {
    /// Opens the port, unless the node is alone, and gives the data plane the site's definitions.
    ///
    /// # Errors
    /// See [`MeshError`].
    pub fn start<'a>(
        running: &'a DataPlaneHandle,
        config: &'a SiteSettings,
        parts: Parts,
    ) -> Boxed<'a, Result<MeshHandle, MeshError>> {
        Box::pin(async move {
            let Parts {
                identity,
                known,
                has_saved_identity,
                is_restored,
                provider,
                options,
                definitions,
                publisher,
                broker,
                budgets,
                sites,
            } = parts;
            let env = running.env.clone();
            let port = Options { listen: config.listen, identity: identity.clone(), provider: provider.clone() };
            let (transport, mut events) = Transport::dormant(&env, port, links::network(config, &running.registry)?)?;
            transport.set_dialect(options.dialect);
            transport.set_admitted(known.admitted(&identity.revoked));
            let mut config = config.clone();
            if running.progress.is_alone() {
                config.seeds.clear();
            } else {
                alone::open_port(&env, &transport, &config).await?;
            }
            let node = running.clone();
            let found = env.unblock(move || replicas::Replicas::found(&node.env, &node.log)).await;
            let found =
                found.unwrap_or_else(|| Err(std::io::ErrorKind::Interrupted.into())).map_err(MeshError::Replicas)?;
            let arguments = Arguments {
                env: env.clone(),
                config: Arc::new(config),
                known,
                has_saved_identity,
                is_restored,
                node: running.clone(),
                transport: transport.clone(),

                definitions,
                identity,
                provider,
                publisher,
                broker,
                budgets,
                options,
                found,
                sites,
            };
            let started = millpond_actors::supervision::spawn(
                running.supervisor.tree.place(&["mesh"]),
                None,
                MeshActor,
                arguments,
            )
            .await;
            let actor = started.map_err(|error| MeshError::Actor(error.to_string()))?;
            let api = call(&actor, |mesh, reply| drop(reply.send(mesh.context.api.clone()))).await;
            let api = Arc::new(api.ok_or_else(|| MeshError::Actor("it has stopped".into()))?);
            let sites = api.sites.clone();
            sites.audit().start();
            let to = actor.clone();
            let (to_sites, of_other_sites) = mpsc::unbounded_channel();
            env.spawn(async move {
                while let Some(event) = events.recv().await {
                    if matches!(event, Event::OtherSite { .. }) {
                        let _ = to_sites.send(event);
                    } else if to.cast(MeshMsg::Transport(event)).is_err() {
                        return;
                    }
                }
            });
            let progress = running.progress.clone();
            let to = actor.clone();
            env.spawn(async move {
                loop {
                    progress.moved().await;
                    // A node that is alone has no one to push records to.
                    let is_running = if progress.is_alone() {
                        to.get_status() <= ActorStatus::Running
                    } else {
                        to.cast(MeshMsg::Journal).is_ok()
                    };
                    if !is_running {
                        return;
                    }
                }
            });
            // The data plane has started with these definitions. From now on, changes of them count as new.
            let _ = api.call(|mesh, reply| mesh.answer_when_saved((Kind::Rules, ""), Ok(()), reply)).await;
            let addr = (!running.progress.is_alone()).then(|| transport.local_addr());
            Ok(MeshHandle { addr, api, of_other_sites, actor, transport, sites, env })
        })
    }

    /// Begins to handle the requests of other sites, and those of peers about them. Returns the API for the rest of the node,
    /// and its intake.
    ///
    /// # Errors
    /// When the intake of a node that is not a cloud's cannot start.
    pub async fn open_to_sites(&mut self, cloud: Option<OfCloud>) -> Result<(Arc<MeshApi>, Intake), MeshError> {
        let sites = self.sites.0.clone();
        let (receiving, mut handlers) = match cloud {
            Some(OfCloud { intake, part, handlers }) => {
                self.transport.accept_tunnels();
                (Receiving { sites, intake, cloud: Some(part) }, handlers)
            }
            None => (Receiving { sites, intake: self.start_intake().await?, cloud: None }, Vec::new()),
        };
        handlers.extend(receiving.handlers());
        let intake = receiving.intake.clone();
        let api = MeshApi { receiving: Some(receiving.clone()), ..MeshApi::clone(&self.api) };

        api.serve(intake::handlers().with(intake.clone()));
        let mut events = std::mem::replace(&mut self.of_other_sites, mpsc::unbounded_channel().1);
        self.env.spawn(async move {
            while let Some(Event::OtherSite { site, from, frame, more, replies }) = events.recv().await {
                receiving.asked(&handlers, Caller { site, node: from, invited: None }, &frame, more, replies);
            }
        });
        Ok((Arc::new(api), intake))
    }

    async fn start_intake(&self) -> Result<Intake, MeshError> {
        let parts = intake::Parts {
            plane: self.api.node.clone(),
            replicas: self.sites.0.replicas.clone(),
            threads: Arc::new(intake::Threads::new(&self.env, INTAKE_THREADS)),
            links: self.cloud_links(),
            receiver: Arc::new(intake::OfSite),
        };
        Intake::start(parts).await.map_err(MeshError::Actor)
    }

    /// Begins to deliver to clouds, to carry out their instructions, and to invite other sites.
    pub fn start_links(&self, node: Arc<millpond_api::Services>, intake: Intake) {
        self.env.spawn(self.sites.clone().start_links(node, intake));
    }

    pub fn cloud_links(&self) -> crate::sites::CloudLinks {
        crate::sites::CloudLinks(self.sites.clone())
    }

    pub fn firmware_links(&self) -> FirmwareLinks {
        FirmwareLinks(self.sites.clone())
    }

    /// The audit trail of the site.
    pub fn audit(&self) -> Arc<dyn AuditApi> {
        Arc::new(self.sites.audit())
    }

    /// Says goodbye to the peers and stops.
    pub async fn stop(self) {
        self.sites.stop();
        let (reply, told) = oneshot::channel();
        if self.actor.cast(MeshMsg::Stop(reply)).is_ok() {
            let _ = self.env.timeout(GOODBYE, told).await;
        }
        let _ = self.env.timeout(GOODBYE, self.transport.close()).await;
        self.actor.stop(None);
    }
}
