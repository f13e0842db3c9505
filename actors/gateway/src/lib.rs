//! What the listeners of a node share: ports, logins and the broker; and the MQTT listener. They know the node only
//! through [`millpond_api::Services`].

pub mod auth;
pub mod broker;
pub mod listeners;
pub mod mqtt;
pub mod refused;
pub mod samples;
#[cfg(debug_assertions)]
pub mod testing;
pub mod untaken;
pub mod untimed;
