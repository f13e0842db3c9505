//! The QUIC settings for connections between nodes.

use std::{sync::Arc, time::Duration};

use millpond_env::Env;
use millpond_link::sites;
use millpond_mesh::wire;
use quinn::{ClientConfig, IdleTimeout, ServerConfig, TransportConfig, VarInt};
use rustls::{crypto::CryptoProvider, pki_types::CertificateDer};

use super::{JOIN_ALPN, OpenError};
use crate::{
    identity::NodeIdentity,
    quic::{self, Peers},
};

/// Maximum number of concurrent streams of each kind that a peer may open, because each one uses memory.
const STREAMS_MAX: u32 = 16;
const STREAM_WINDOW: u32 = 512 << 10;
/// Large enough that the streams of a peer never have to wait for the connection's window.
const WINDOW: u32 = 3 * STREAMS_MAX * STREAM_WINDOW;
/// Maximum number of bytes written and not acknowledged yet. Priorities apply only to what is written, so streams that
/// have filled their own windows must leave space for those of alerts.
const SEND_WINDOW: u64 = STREAMS_MAX as u64 * STREAM_WINDOW as u64;
const DATAGRAM_BUFFER: usize = 64 << 10;
/// Membership detects failed peers sooner. A long timeout lets a connection survive a short outage.
const IDLE: Duration = Duration::from_secs(120);
/// Shorter than the 30 seconds after which routers drop NAT mappings.
const KEEP_ALIVE: Duration = Duration::from_secs(15);
/// With its headers this fits into 1,280 bytes, which every IPv6 path supports.
const MTU: u16 = 1200;
/// Maximum number of connections that wait for their handshake, and of bytes that they may have sent by then.
const INCOMING_MAX: usize = 256;
const INCOMING_BYTES_MAX: u64 = 1 << 20;

pub(super) struct Configs {
    pub server: ServerConfig,
    pub client: ClientConfig,
    pub peers: Arc<Peers>,
}

/// `purpose` names the random streams, so each identity needs its own. `others` are the authorities of sites whose
/// nodes may request records.
pub(super) fn configs(
    env: &Env,
    purpose: &str,
    provider: &Arc<CryptoProvider>,
    identity: &NodeIdentity,
    others: &[CertificateDer<'static>],
) -> Result<Configs, OpenError> {
    let tls = identity.tls();
    // Enrolling nodes have no certificate yet. They connect only to nodes with the authority.
    let peers = Arc::new(Peers::new(identity.roots.clone(), provider, !identity.has_authority));
    // TLS does not know the client's protocol when it checks the certificate. Which authority is valid for which
    // protocol is checked after the handshake.
    let callers = match others {
        [] => peers.clone(),
        others => Arc::new(Peers::with_more(&identity.roots, others, provider, !identity.has_authority)?),
    };
    let mut alpn: Vec<&[u8]> = vec![wire::ALPN];
    alpn.extend(identity.has_authority.then_some(JOIN_ALPN));
    alpn.extend((!others.is_empty()).then_some(sites::ALPN));
    let server = quic::server_tls(env, provider.clone(), &tls, callers, &alpn)?;
    let client = quic::client_tls(env, provider.clone(), &tls, peers.clone(), wire::ALPN)?;
    let mut server = quic::server_config(env, purpose, server, transport())?;
    server.max_incoming(INCOMING_MAX).incoming_buffer_size_total(INCOMING_BYTES_MAX);
    let client = quic::client_config(env, purpose, client, transport())?;
    Ok(Configs { server, client, peers })
}

pub(super) fn transport() -> Arc<TransportConfig> {
    let mut transport = TransportConfig::default();
    transport
        .max_concurrent_bidi_streams(STREAMS_MAX.into())
        .max_concurrent_uni_streams(STREAMS_MAX.into())
        .stream_receive_window(STREAM_WINDOW.into())
        .receive_window(WINDOW.into())
        .send_window(SEND_WINDOW)
        .datagram_receive_buffer_size(Some(DATAGRAM_BUFFER))
        .datagram_send_buffer_size(DATAGRAM_BUFFER)
        .max_idle_timeout(Some(IdleTimeout::from(VarInt::from_u32(IDLE.as_millis() as u32))))
        .keep_alive_interval(Some(KEEP_ALIVE))
        .initial_mtu(MTU);
    Arc::new(transport)
}
