//! Rolls out firmware, and the [`program`] of the nodes in the same way.
//!
//! ```text
//! operator ─ service ─ catalog (images, rollouts, devices) ─ exchange ─ peers, cloud
//! device ────┘   └──── pieces (files) ────────────────────── fetch ──── peers, cloud
//! ```
//!
//! `catalog`, `progress`, `waves` and `conditions` decide, without I/O. The other modules carry that out.
//!
//! Invariants
//! 1. A device needs to trust no node: it checks the [`signature`] with a key of its own.
//! 2. Entries merge in any order. Opening the waves of a rollout is a duty in the site where it was started. Every node
//!    can roll it back, and that is final.
//! 3. One node of a site fetches from the cloud, and only pieces that no peer has.
//! 4. A piece is checked against its hash whenever it is stored or read.

mod catalog;
mod conditions;
mod delta;
mod exchange;
mod fetch;
mod images;
mod overview;
mod pieces;
pub mod program;
mod progress;
mod service;
#[cfg(test)]
mod tests;
mod waves;

use std::sync::Arc;

use millpond_actors::DataPlaneHandle;
use millpond_api::{
    Publisher,
    firmware::{FirmwareApi, signature},
    updates::UpdateApi,
};
use millpond_cluster::mesh::MeshHandle;
use millpond_query::ApiError;
use tokio_util::sync::DropGuard;

use self::service::Service;

pub use self::{
    exchange::exercise,
    pieces::{FILE_BYTES_MAX, PIECE_BYTES},
};

/// What firmware gets from the rest of its node.
pub struct Parts<'a> {
    pub publisher: Arc<dyn Publisher>,
    pub mesh: &'a MeshHandle,
}

/// The rollouts of a node.
pub struct Rollouts(Arc<Service>);

impl Rollouts {
    pub fn firmware(&self) -> Arc<dyn FirmwareApi> {
        self.0.clone()
    }

    pub fn updates(&self) -> Arc<dyn UpdateApi> {
        self.0.clone()
    }
}

/// Runs until the guard is dropped.
///
/// # Errors
/// When the node's store or directory cannot be read.
pub async fn start(node: &DataPlaneHandle, parts: Parts<'_>) -> Result<(Rollouts, DropGuard), ApiError> {
    let [waves, requests, peers, clouds, files] = [(); 5].map(|()| parts.mesh.firmware_links());
    let service = Arc::new(Service::open(node, parts).await?);
    service.spawn("rollout", move |service| service.run(waves.clone()));
    service.spawn("rows", Service::follow_rows);
    service.spawn("responses", move |service| requests.clone().serve(service));
    service.spawn("exchange with peers", move |service| exchange::with_peers(service, peers.clone()));
    service.spawn("exchange with clouds", move |service| exchange::with_clouds(service, clouds.clone()));
    service.spawn("download", move |service| fetch::run(service, files.clone()));
    Ok((Rollouts(service.clone()), service.stop.clone().drop_guard()))
}

fn require(holds: bool, problem: impl Into<String>) -> Result<(), ApiError> {
    if holds { Ok(()) } else { Err(ApiError::Invalid(problem.into())) }
}
