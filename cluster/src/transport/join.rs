//! A single request of a node without a valid certificate, and the response.
//!
//! A node that enrolls knows only the fingerprint of the site's authority. It sends nothing before the other side has
//! shown a certificate of that authority. The request itself must contain the proof that the node may enroll, because
//! the transport only carries it.

use std::{net::SocketAddr, sync::Arc};

use bytes::Bytes;
use millpond_core::time::Span;
use millpond_env::Env;
use quinn::{Connection, Endpoint, VarInt};
use rustls::{
    CertificateError, ClientConfig, Error, RootCertStore,
    client::danger::{ServerCertVerified, ServerCertVerifier},
    crypto::{CryptoProvider, WebPkiSupportedAlgorithms},
    pki_types::{CertificateDer, ServerName, UnixTime},
    version::TLS13,
};

use super::{
    Dialect, Event, GOODBYE, JOIN_ALPN, MALFORMED, MEETING, Shared, config, frame, handshake,
    request::{Replies, ReplyFrames},
    resolve, tunnel,
};
use crate::{
    identity::fingerprint,
    quic::{self, Peers, WallClock},
};

/// Maximum number of bytes of the request, and of the response.
const JOIN_BYTES_MAX: usize = 16 << 10;
/// Timeout for the response. The other node writes to its disk before it responds.
const ANSWER: Span = Span::from_secs(30);

/// Why there is no response.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    #[error("a socket could not be opened")]
    Socket(#[from] std::io::Error),
    #[error("the crypto provider cannot be used")]
    Provider(#[from] Error),
    #[error("the crypto provider lacks the cipher suite for QUIC's initial packets")]
    NoInitial(#[from] quinn::crypto::rustls::NoInitialCipherSuite),
    #[error("the node could not be reached: {0}")]
    Unreachable(String),
    #[error("the node did not respond: {0}")]
    NoAnswer(String),
}

/// Sends the request to the first address where a node certified by the authority with this fingerprint responds. Each
/// call since the program's start needs another `purpose`.
///
/// # Errors
/// When no node responds.
pub async fn join(
    env: &Env,
    purpose: &str,
    provider: &Arc<CryptoProvider>,
    addrs: &[SocketAddr],
    authority: [u8; 32],
    frame: Bytes,
) -> Result<Bytes, JoinError> {
    let mut whys = Vec::new();
    for (n, addr) in addrs.iter().enumerate() {
        let endpoint = endpoint(env, &format!("{purpose}/{n}"), provider, *addr, authority).await?;
        match connect(env, &endpoint, *addr).await {
            Ok(connection) => return exchange(env, &endpoint, &connection, frame).await,
            Err(why) => whys.push(format!("{addr}: {why}")),
        }
    }
    Err(JoinError::Unreachable(if whys.is_empty() { "no address given".to_owned() } else { whys.join("; ") }))
}

/// The same for a cloud at these `host:port`. Each is tried over UDP, and then through a tunnel.
///
/// # Errors
/// When no node responds.
pub async fn join_by_any_way(
    env: &Env,
    provider: &Arc<CryptoProvider>,
    addresses: &[String],
    authority: [u8; 32],
    frame: Bytes,
) -> Result<Bytes, JoinError> {
    let mut whys = Vec::new();
    for (n, address) in addresses.iter().enumerate() {
        let purpose = format!("connect/{n}");
        match resolve(env, address).await {
            Ok(addrs) => match join(env, &purpose, provider, &addrs, authority, frame.clone()).await {
                Err(JoinError::Unreachable(why)) => whys.push(why),
                Err(JoinError::Socket(error)) => whys.push(format!("{address}: {error}")),
                answer => return answer,
            },
            // A proxy may know the name.
            Err(error) => whys.push(format!("{address}: {error}")),
        }
        let tls = trusting(env, provider, authority, JOIN_ALPN)?;
        let client = quic::client_config(env, &purpose, tls, config::transport())?;
        match tunnel::connect(env, &purpose, provider, tunnel::Target { address, authority }, client).await {
            Ok((endpoint, connection)) => return exchange(env, &endpoint, &connection, frame).await,
            Err(why) => whys.push(format!("over TCP: {why}")),
        }
    }
    Err(JoinError::Unreachable(whys.join("; ")))
}

async fn exchange(env: &Env, endpoint: &Endpoint, connection: &Connection, frame: Bytes) -> Result<Bytes, JoinError> {
    let answer = env.timeout(ANSWER, ask(connection, frame)).await;
    connection.close(VarInt::from_u32(GOODBYE), b"thank you");
    let _ = env.timeout(Span::from_secs(1), endpoint.wait_idle()).await;
    answer.unwrap_or_else(|_| Err(JoinError::NoAnswer("no response in time".to_owned())))
}

/// For a client without a certificate, which accepts the nodes of the authority with this fingerprint.
pub(super) fn trusting(
    env: &Env,
    provider: &Arc<CryptoProvider>,
    authority: [u8; 32],
    alpn: &[u8],
) -> Result<ClientConfig, Error> {
    let verifier = Arc::new(ByFingerprint {
        algorithms: provider.signature_verification_algorithms,
        authority,
        provider: provider.clone(),
    });
    let mut tls = ClientConfig::builder_with_details(provider.clone(), Arc::new(WallClock(env.clone())))
        .with_protocol_versions(&[&TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_no_client_auth();
    tls.alpn_protocols = vec![alpn.to_vec()];
    Ok(tls)
}

async fn endpoint(
    env: &Env,
    purpose: &str,
    provider: &Arc<CryptoProvider>,
    addr: SocketAddr,
    authority: [u8; 32],
) -> Result<Endpoint, JoinError> {
    let tls = trusting(env, provider, authority, JOIN_ALPN)?;
    let any = if addr.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" };
    let socket = env.net.bind(any.parse().expect("a valid address")).await?;
    let mut endpoint = quic::endpoint(env, purpose, socket, None)?;
    endpoint.set_default_client_config(quic::client_config(env, purpose, tls, config::transport())?);
    Ok(endpoint)
}

async fn connect(env: &Env, endpoint: &Endpoint, addr: SocketAddr) -> Result<Connection, String> {
    let connecting = endpoint.connect(addr, &handshake::name_of(addr)).map_err(|error| error.to_string())?;
    let connected = env.timeout(MEETING, connecting).await.map_err(|_| "no response".to_owned())?;
    connected.map_err(|error| error.to_string())
}

async fn ask(connection: &Connection, frame: Bytes) -> Result<Bytes, JoinError> {
    let no_answer = |error: String| JoinError::NoAnswer(error);
    let (mut send, receive) = connection.open_bi().await.map_err(|error| no_answer(error.to_string()))?;
    frame::write(&mut send, frame).await.map_err(|error| no_answer(error.to_string()))?;
    let _ = send.finish();
    let answer = ReplyFrames::new(connection.clone(), receive, JOIN_BYTES_MAX).next().await;
    answer
        .map_err(|error| no_answer(error.to_string()))?
        .ok_or_else(|| no_answer("the stream ended without a response".to_owned()))
}

/// Accepts one request.
pub(super) async fn serve(shared: &Shared, connection: Connection) {
    let question = shared.env.timeout(MEETING, async {
        let (send, mut receive) = connection.accept_bi().await.ok()?;
        let frame = frame::read(&mut receive, JOIN_BYTES_MAX).await.ok()??;
        Some((send, frame))
    });
    let Ok(Some((send, frame))) = question.await else {
        return connection.close(VarInt::from_u32(MALFORMED), b"no question");
    };
    let replies = Replies::new(send, Dialect::Own, None);
    if shared.tell(Event::Enrol { from: connection.remote_address(), frame, replies }).await.is_ok() {
        let _ = shared.env.timeout(ANSWER, connection.closed()).await;
    }
    connection.close(VarInt::from_u32(GOODBYE), b"goodbye");
}

/// Trusts the authority whose certificate has this fingerprint. The server sends that certificate with its own.
#[derive(Debug)]
struct ByFingerprint {
    authority: [u8; 32],
    provider: Arc<CryptoProvider>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for ByFingerprint {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let root = others.iter().find(|certificate| fingerprint(certificate) == self.authority);
        let root = root.ok_or(Error::InvalidCertificate(CertificateError::UnknownIssuer))?;
        let mut roots = RootCertStore::empty();
        roots.add(root.clone().into_owned())?;
        let peers = Peers::new(Arc::new(roots), &self.provider, true);
        peers.check(std::slice::from_ref(own), now).map(|_| ServerCertVerified::assertion())
    }

    quic::tls13_signatures!();
}
