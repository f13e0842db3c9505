//! What the data plane reports about itself.

pub(crate) mod health;
pub(crate) mod metrics;
pub mod traces;
