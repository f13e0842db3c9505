//! The mesh connects this node with the other nodes of its site.
//!
//! [`MeshCore`](millpond_proto::mesh::MeshCore) makes all decisions. One actor owns it, passes it what happens and
//! carries out its effects. Each peer has an actor that pushes, fetches and serves records, and
//! each replica has a worker that writes. None of them blocks the data plane, except for
//! acknowledgements that must wait for the site (`ack = "site"`).
//!
//! ```text
//! transport ── links ─────────┐                   ┌─ links ── peer (one actor each) ── replication
//! journal ────────────────────┤                   ├─ replicas ── files
//! replicas ── workers ────────┼─ actor ─ MeshCore ┼─ journal_writer ── the node's own journal and tables
//! operators, devices ─────────┤         effects   ├─ definitions, failover, dedup ── data plane
//! peer_requests ──────────────┘                   └─ twins, commands ── broker
//! ```
//!
//! Invariants
//! 1. Only committed records are pushed or served. They are read from journals and replicas, never from memory.
//! 2. A record is accepted only over the link of its origin, or in response to a fetch.
//! 3. The ranges that a replica reports as stored are on disk.

mod actor;
mod alerts;
mod commands;
mod credentials;
mod data_plane;
mod data_plane_port;
mod dedup;
mod definitions;
mod devices;
mod documents;
mod effects;
mod failover;
mod journal_writer;
mod links;
mod members;
mod metrics;
mod outdated;
mod panes;
mod peer;
pub(crate) mod peer_requests;
mod query_plan;
pub(crate) mod record_reader;
pub(crate) mod replicas;
mod replication;
mod restored;
mod roster;
mod scrub;
mod start;
mod survey;
mod troubles;
mod twins;

use std::{net::SocketAddr, sync::Arc};

use millpond_actors::DataPlane;
use millpond_node::{config::{CloudSettings, Config}, local_definitions};
use millpond_core::time::Span;
use millpond_env::{Env, catalog::Register};
use millpond_proto::replication::JournalId;
use ractor::{Actor, ActorRef};
use rustls::crypto::CryptoProvider;
use tokio::sync::oneshot;
use millpond_cloud::{Cloud, CloudError, Parts};

use self::{actor::{Arguments, MeshActor, SharedReplicas}, data_plane::DataPlaneAccess, data_plane_port::DataPlanePort};
use crate::{identity::{IdentityError, NodeIdentity, files}, rehearsal::RehearsalOptions, sites::{FirmwareLinks, Own, SiteReplicas, Sites}, transport::{Event, OpenError, Options, Transport}};
pub use self::replicas::{FOLDER, journal_of};
pub(crate) use self::{actor::{Mesh, MeshMsg, call}, replicas::OnOffer};

/// Registers all metrics of a node of a site, for the reference page.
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

/// The running mesh of a node. Stop it before the node.
pub struct MeshHandle {
    pub addr: SocketAddr,
    actor: ActorRef<MeshMsg>,
    transport: Transport,
    sites: Sites,
    env: Env,
}

/// Why a node that belongs to a site could not start its mesh.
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
    /// Opens the port and connects to the node's data plane.
    ///
    /// # Errors
    /// See [`MeshError`].
    pub async fn start(
        env: Env,
        config: &Config,
        identity: Arc<NodeIdentity>,
        provider: Arc<CryptoProvider>,
        running: &DataPlane,
        options: RehearsalOptions,
    ) -> Result<MeshHandle, MeshError> {
        let port = Options { listen: config.site.listen, identity: identity.clone(), provider: provider.clone() };
        let (transport, mut events) =
            Transport::open_on(&env, port, links::network(config, &running.registry)?).await?;
        transport.set_dialect(options.dialect);
        let advertised = links::advertised(config, transport.local_addr());
        let disk = env.disk.clone();
        let kept = env.unblock(move || files::save_address(disk.as_ref(), advertised)).await;
        kept.unwrap_or(Ok(()))?;
        let (listing, ages) = (env.clone(), running.ages.clone());
        let retention = millpond_actors::retention_of_copies(config);
        let found = env
            .unblock(move || Ok((replicas::Replicas::found(&listing)?, SiteReplicas::open(listing, ages, retention)?)))
            .await;
        let found = found.unwrap_or_else(|| Err(std::io::ErrorKind::Interrupted.into()));
        let (found, replicas) = found.map_err(MeshError::Replicas)?;
        let (copies, own_origin) = (SharedReplicas::default(), identity.origin);
        let settings = running.settings.clone();
        let sites = Sites::new(env.clone(), transport.clone(), settings, replicas, &running.registry)?;
        let replicas = sites.replicas();
        running.journals.add(move || replicas.journals());
        let arguments = Arguments {
            env: env.clone(),
            config: Arc::new(config.clone()),
            definitions: local_definitions::effective(&env, config).await,
            settings: running.settings.clone(),
            identity,
            provider,
            node: DataPlaneAccess::of(running),
            transport: transport.clone(),
            options,
            found,
            shared: copies.clone(),
            sites: sites.clone(),
        };
        let started = Actor::spawn(None, MeshActor, arguments).await;
        let (actor, _) = started.map_err(|error| MeshError::Actor(error.to_string()))?;
        let journal_id = JournalId { origin: own_origin, incarnation: running.opened.incarnation };
        let (boots, site, reader) = (running.opened.boots, running.site.clone(), running.reader.clone());
        sites.join(actor.clone(), Own { journal_id, boots, site, reader });
        let (to, others) = (actor.clone(), sites.clone());
        env.spawn(async move {
            while let Some(event) = events.recv().await {
                if let Event::OtherSite { site, from, frame, more, replies } = event {
                    others.asked(&site, from, &frame, more, replies);
                    continue;
                }
                if to.cast(MeshMsg::Transport(event)).is_err() {
                    return;
                }
            }
        });
        let (site, to) = (running.site.clone(), actor.clone());
        env.spawn(async move {
            loop {
                site.moved().await;
                if to.cast(MeshMsg::Journal).is_err() {
                    return;
                }
            }
        });
        running.site.join(Arc::new(DataPlanePort::new(env.clone(), actor.clone(), copies, &sites)));
        Ok(MeshHandle { addr: transport.local_addr(), actor, transport, sites, env })
    }

    /// Makes this node part of a cloud: it then accepts deliveries from other sites.
    ///
    /// # Errors
    /// See [`CloudError`].
    pub async fn become_cloud(
        &self,
        settings: CloudSettings,
        running: &DataPlane,
        parts: Parts,
    ) -> Result<Cloud, CloudError> {
        running.site.set_starting(true);
        let cloud = Cloud::start(self.env.clone(), settings, self.sites.replicas(), running, parts).await?;
        self.sites.receive(cloud.clone());
        running.site.set_starting(false);
        Ok(cloud)
    }

    pub fn firmware_links(&self) -> FirmwareLinks {
        FirmwareLinks(self.sites.clone())
    }

    /// Exchanges the audit trail with peers and clouds until the guard is dropped. `site` is the name of the node's site.
    pub fn exchange_audit(&self, site: String, trail: millpond_actors::audit::Trail) -> tokio_util::sync::DropGuard {
        self.sites.exchange_audit(site, trail)
    }

    pub fn cloud(&self) -> Option<&Cloud> {
        self.sites.cloud()
    }

    /// Says goodbye to the peers and stops.
    pub async fn stop(self) {
        self.sites.stop();
        if let Some(cloud) = self.sites.cloud() {
            cloud.stop().await;
        }
        let (reply, told) = oneshot::channel();
        if self.actor.cast(MeshMsg::Stop(reply)).is_ok() {
            let _ = self.env.timeout(GOODBYE, told).await;
        }
        let _ = self.env.timeout(GOODBYE, self.transport.close()).await;
        self.actor.stop(None);
    }
}
