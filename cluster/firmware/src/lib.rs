//! Rolls out firmware.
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
//! 2. Entries merge in any order. Only the node that started a rollout opens its waves, but every node can roll it back,
//!    and that is final.
//! 3. One node of a site fetches from the cloud, and only pieces that no peer has.
//! 4. A piece is checked against its hash whenever it is stored or read.

mod catalog;
mod conditions;
mod exchange;
mod fetch;
mod images;
mod overview;
mod pieces;
mod progress;
mod service;
#[cfg(test)]
mod tests;
mod waves;

use std::sync::Arc;

use millpond_node::{config::Config, Node};
use millpond_api::firmware::signature;
use millpond_env::Env;
use millpond_query::ApiError;
use tokio_util::sync::DropGuard;

use self::service::Service;
pub use self::{exchange::exercise, pieces::{FILE_BYTES_MAX, PIECE_BYTES}};

/// Runs until the guard is dropped.
///
/// # Errors
/// When the node's store or directory cannot be read.
pub async fn start(env: &Env, config: &Config, node: &Node) -> Result<DropGuard, ApiError> {
    let service = Arc::new(Service::open(env, config, node).await?);
    node.edge.running.serve_firmware(&(service.clone() as _));
    service.spawn("rollout", Service::run);
    if let Some(mesh) = &node.mesh {
        mesh.firmware_links().serve(Arc::downgrade(&service) as _);
        let [peers, clouds, files] = [(); 3].map(|()| mesh.firmware_links());
        service.spawn("exchange with peers", move |service| exchange::with_peers(service, peers.clone()));
        service.spawn("exchange with clouds", move |service| exchange::with_clouds(service, clouds.clone()));
        service.spawn("download", move |service| fetch::run(service, files.clone()));
    }
    Ok(service.stop.clone().drop_guard())
}

fn require(holds: bool, problem: impl Into<String>) -> Result<(), ApiError> {
    if holds { Ok(()) } else { Err(ApiError::Invalid(problem.into())) }
}
