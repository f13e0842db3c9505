//! QUIC (by quinn) on top of an [`Env`]. All sockets, timers, tasks and random numbers come from there, so that in a
//! simulation a connection is a function of the seed.
//!
//! quinn draws random numbers for the connection ids of both sides, the keys of reset and handshake tokens, and the
//! packet numbers that it skips. [`endpoint`], [`server_config`] and [`client_config`] replace all of them. A `purpose`
//! names the random streams. Every endpoint of a node needs its own, otherwise two endpoints of a simulation would have
//! the same connection ids.

mod keys;
mod runtime;
mod socket;
#[cfg(test)]
mod tests;
mod trust;

use std::{io, sync::Arc};

use millpond_env::{Datagrams, Env};
use parking_lot::Mutex;
use quinn::{
    ClientConfig, ConnectionIdGenerator, Endpoint, EndpointConfig, ServerConfig, TransportConfig,
    crypto::rustls::{NoInitialCipherSuite, QuicClientConfig, QuicServerConfig},
};

use self::keys::Cids;
pub(crate) use self::trust::tls13_signatures;
pub use self::{
    keys::WallClock,
    runtime::QuinnRuntime,
    socket::QuinnSocket,
    trust::{Identity, Peers, client_tls, server_tls},
};

/// Length of the connection id that a client chooses for a server before the first response. It must be unpredictable
/// and have at least 8 bytes (RFC 9000, section 7.2).
const FIRST_CID_BYTES: usize = 16;

/// Opens an endpoint on a socket. It accepts connections if there is a `server`.
///
/// A server resets unknown connections with tokens that only the holder of its identity can create. So peers notice at
/// once when a node was killed and has restarted, instead of waiting for a timeout. Two endpoints that run concurrently
/// must not have the same identity, because one could be made to reset the connections of the other (RFC 9000, section
/// 21.11).
///
/// # Errors
/// When the socket has no address.
pub fn endpoint(
    env: &Env,
    purpose: &str,
    socket: Arc<dyn Datagrams>,
    server: Option<(ServerConfig, &Identity)>,
) -> io::Result<Endpoint> {
    let mut config = endpoint_config(env, purpose);
    let server = server.map(|(server, identity)| {
        config.reset_key(Arc::new(keys::lasting_reset_key(identity)));
        server
    });
    let (socket, runtime) = (Arc::new(QuinnSocket::new(socket)), Arc::new(QuinnRuntime::new(env.clone())));
    Endpoint::new_with_abstract_socket(config, server, socket, runtime)
}

pub fn endpoint_config(env: &Env, purpose: &str) -> EndpointConfig {
    let mut config = EndpointConfig::new(Arc::new(keys::reset_key(env, purpose)));
    config.rng_seed(Some(env.entropy.seed(&format!("{purpose}/quinn"))));
    let (env, purpose) = (env.clone(), format!("{purpose}/cid"));
    config.cid_generator(move || Box::new(Cids::new(env.rng(&purpose))));
    config
}

/// # Errors
/// When the crypto provider of `tls` lacks AES-128-GCM, which encrypts the initial packets of QUIC.
pub fn server_config(
    env: &Env,
    purpose: &str,
    tls: rustls::ServerConfig,
    transport: Arc<TransportConfig>,
) -> Result<ServerConfig, NoInitialCipherSuite> {
    let crypto = Arc::new(QuicServerConfig::try_from(tls)?);
    let mut config = ServerConfig::new(crypto, Arc::new(keys::token_key(env, purpose)));
    config.time_source(Arc::new(WallClock(env.clone()))).transport_config(transport);
    Ok(config)
}

/// # Errors
/// See [`server_config`].
pub fn client_config(
    env: &Env,
    purpose: &str,
    tls: rustls::ClientConfig,
    transport: Arc<TransportConfig>,
) -> Result<ClientConfig, NoInitialCipherSuite> {
    let mut config = ClientConfig::new(Arc::new(QuicClientConfig::try_from(tls)?));
    let cids = Mutex::new(Cids::of_length(env.rng(&format!("{purpose}/first-cid")), FIRST_CID_BYTES));
    config.transport_config(transport).initial_dst_cid_provider(Arc::new(move || cids.lock().generate_cid()));
    Ok(config)
}
