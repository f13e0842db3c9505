//! A node: the data plane with its listeners, and the mesh if the node is enrolled in a site.

pub mod admin;
pub mod backup;
mod broker_store;
pub mod config;
mod listeners;
mod local_definitions;
mod own;
mod reload;
mod services;

use std::sync::Arc;

use millpond_actors::{STORE_FILE, StartError, settings::Membership};
use millpond_core::ids::Incarnation;
use millpond_env::{Disk, Env};
use rustls::crypto::CryptoProvider;
use millpond_cloud::{CloudError, Parts};
use millpond_cluster::{identity::{IdentityError, NodeIdentity, files}, mesh::{MeshError, MeshHandle}, rehearsal::RehearsalOptions, rescue, succession::{Succession, Unfinished}};

use crate::{config::Config, listeners::{self as edge, Edge}};

/// A running node.
pub struct Node {
    pub edge: Edge,
    pub mesh: Option<MeshHandle>,
    /// The name of its site.
    pub site: Option<String>,
}

/// Why a node could not start. No part of it is running then.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error(transparent)]
    Edge(#[from] edge::OpenError),
    #[error("the node's identity cannot be used")]
    Identity(#[from] IdentityError),
    #[error("the node could not connect to its site")]
    Mesh(#[from] MeshError),
    #[error("the journal could not continue with a new incarnation")]
    Succession(#[from] Unfinished),
    #[error("the node belongs to no site. A node of a cloud must be enrolled in the cloud's own site")]
    NotEnrolled,
    #[error("the cloud part of the node could not be started")]
    Cloud(#[from] CloudError),
}

impl OpenError {
    /// Whether a damaged journal can be the cause.
    fn may_be_damage(&self) -> bool {
        match self {
            OpenError::Edge(edge::OpenError::Start(error)) => {
                matches!(error, StartError::Store(millpond_store::OpenError::Corrupt { .. }) | StartError::Tree(_))
            }
            OpenError::Mesh(error) => matches!(error, MeshError::Actor(_) | MeshError::Journal(_)),
            _ => false,
        }
    }
}

/// Whether the next start has work to do on the journal, for which the node has ended. Blocks.
pub fn must_restart(disk: &dyn Disk) -> bool {
    matches!(Succession::pending(disk), Ok(Some(_))) || rescue::is_pending(disk).unwrap_or(false)
}

impl Node {
    /// Recovers the node, opens its listeners and connects to the site in which it is enrolled. `cores` is the number
    /// of cores of the machine, `provider` is the cryptography to use.
    ///
    /// # Errors
    /// See [`OpenError`].
    pub async fn open(
        env: Env,
        config: &Config,
        cores: usize,
        provider: Arc<CryptoProvider>,
    ) -> Result<Node, OpenError> {
        Node::open_with(env, config, cores, provider, RehearsalOptions::default()).await
    }

    /// [`Node::open`] for rehearsals.
    ///
    /// # Errors
    /// See [`OpenError`].
    pub async fn open_with(
        env: Env,
        config: &Config,
        cores: usize,
        provider: Arc<CryptoProvider>,
        habits: RehearsalOptions,
    ) -> Result<Node, OpenError> {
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
        let started = Node::start(env.clone(), config, cores, provider, habits, found).await;
        if has_replicas && !was_checked && started.as_ref().is_err_and(OpenError::may_be_damage) {
            let disk = env.disk.clone();
            if let Some(Err(error)) = env.unblock(move || rescue::suspect(disk.as_ref())).await {
                tracing::warn!(%error, "a check of the journal could not be prepared");
            }
        }
        started
    }

    async fn start(
        env: Env,
        config: &Config,
        cores: usize,
        provider: Arc<CryptoProvider>,
        habits: RehearsalOptions,
        found: Option<(NodeIdentity, Incarnation)>,
    ) -> Result<Node, OpenError> {
        let (ack, replicas) = (config.site.ack, config.site.replicas);
        let membership = found.as_ref().map(|(identity, founds)| Membership {
            ack,
            replicas,
            origin: identity.origin,
            founds: *founds,
        });
        let edge = Edge::open_as(env.clone(), config, cores, membership).await?;
        let Some((identity, _)) = found else { return Ok(Node { edge, mesh: None, site: None }) };
        let site = Some(identity.site.clone());
        match MeshHandle::start(env, config, Arc::new(identity), provider, &edge.running, habits).await {
            Ok(mesh) => Ok(Node { edge, mesh: Some(mesh), site }),
            Err(error) => {
                edge.close().await;
                Err(error.into())
            }
        }
    }

    /// [`Node::open`] for a cloud node.
    ///
    /// # Errors
    /// See [`OpenError`]. The node must be enrolled in the cloud's own site.
    pub async fn open_cloud(
        env: Env,
        config: &Config,
        cores: usize,
        provider: Arc<CryptoProvider>,
        habits: RehearsalOptions,
        parts: Parts,
    ) -> Result<Node, OpenError> {
        let node = Node::open_with(env, config, cores, provider, habits).await?;
        let Some(mesh) = &node.mesh else {
            node.close().await;
            return Err(OpenError::NotEnrolled);
        };
        match mesh.become_cloud(config.cloud.clone(), &node.edge.running, parts).await {
            Ok(_) => Ok(node),
            Err(error) => {
                node.close().await;
                Err(error.into())
            }
        }
    }

    /// Disconnects from the site, closes the listeners, commits pending data and saves the state.
    pub async fn close(self) {
        // The listeners close first, because events that they have accepted may still wait for acknowledgements of the
        // site.
        let Node { edge, mesh, .. } = self;
        edge.close().await;
        if let Some(mesh) = mesh {
            mesh.stop().await;
        }
    }
}

/// The node's identity, and the first incarnation for a new store, in case this start creates one. It is higher than
/// that of any store that the node has lost, so that no sequence number is reused.
fn enrolled(disk: &dyn Disk) -> Result<Option<(NodeIdentity, Incarnation)>, IdentityError> {
    let Some(identity) = NodeIdentity::load(disk)? else { return Ok(None) };
    let has_store = disk.list("").is_ok_and(|names| names.iter().any(|name| name == STORE_FILE));
    let stores = if has_store { files::incarnation(disk)? } else { files::raise_incarnation(disk)? };
    Ok(Some((identity, Incarnation::first_of(u16::try_from(stores.0).unwrap_or(u16::MAX)))))
}
