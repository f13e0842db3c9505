//! The decisions of the link between a site and a cloud or another site, without network or clock.
//!
//! [`sites`] has the protocol of the connection, and [`uplink`] what travels over it. The actors in `millpond-cluster` and
//! `millpond-cloud` carry the decisions out.

pub mod sealed;
pub mod sites;
pub mod uplink;
