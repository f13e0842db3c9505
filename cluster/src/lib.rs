//! The actors of a site and of a cloud: identities and connections of nodes, and everything that they exchange.

pub mod delivery_spans;
pub mod identity;
pub mod intake;
pub mod lineage;
pub mod link;
pub mod mesh;
pub mod quic;
mod rearrange;
pub mod rehearsal;
pub mod rescue;
pub mod settings;
pub mod sites;
pub mod succession;
pub mod transport;
mod uplink;

pub use sites::FOLDER as OTHER_SITES_FOLDER;
