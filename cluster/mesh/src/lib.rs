//! The decisions of a site, without network or clock: plain state machines that take time and input and return effects.
//!
//! [`mesh::MeshCore`] owns those of a node of the site.

pub mod address;
pub mod commands;
pub mod dedup;
pub mod definitions;
pub mod devices;
pub mod documents;
pub mod duties;
pub mod failover;
pub mod forwarding;
pub mod identity;
pub mod joined;
pub mod lineage;
pub mod links;
pub mod membership;
pub mod mesh;
pub mod outlook;
pub mod paths;
pub mod placement;
pub mod promises;
pub mod replication;
pub mod room;
pub mod roster;
pub mod shared;
pub mod sharing;
pub mod state;
#[cfg(test)]
mod testing;
pub mod timelines;
pub mod troubles;
pub mod twins;
pub mod wire;
