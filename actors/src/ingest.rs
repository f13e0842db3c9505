//! Events on their way from the listeners to the shards.

pub mod acks;
pub(crate) mod credits;
pub(crate) mod fair_shares;
pub mod handover;
pub(crate) mod ingress;
