//! The listeners of a node. They accept connections, decode what devices and users send, and pass it to the
//! [`backend::Backend`].

pub mod auth;
pub mod broker;
pub mod http;
pub mod listeners;
pub mod mqtt;
#[cfg(test)]
mod testing;
pub mod untaken;
