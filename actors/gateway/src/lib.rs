//! The listeners of a node. They accept connections, decode what devices and users send, and pass it to the
//! [`backend::Backend`].

pub mod api;
pub mod auth;
pub mod backend;
pub mod broker;
pub mod http;
pub mod listeners;
pub mod mqtt;
pub mod untaken;
