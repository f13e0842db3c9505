//! Carries the datagrams of one QUIC connection in one TLS connection over TCP, for a site whose firewall passes no UDP.
//!
//! ```text
//! TCP, possibly through an HTTP proxy ─ TLS 1.3 ─ frames: length (2 bytes, big-endian), datagram
//! ```
//!
//! Only the cloud shows a certificate in the outer handshake. Both nodes prove who they are in the inner one, as over UDP.
//! So nothing above the transport knows of tunnels.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    sync::{Arc, atomic::Ordering},
    task::{Context, Poll, ready},
};

use futures_util::FutureExt;
use millpond_client::proxy::Proxy;
use millpond_core::time::Span;
use millpond_env::{Datagrams, Env, Listener, Stream};
use parking_lot::Mutex;
use quinn::{ClientConfig, Connection, Endpoint, Incoming, VarInt};
use rustls::{ServerConfig, crypto::CryptoProvider, pki_types::ServerName, version::TLS13};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader},
    sync::{Semaphore, mpsc},
};
use tokio_rustls::{TlsAcceptor, TlsConnector};
use tokio_util::sync::{CancellationToken, PollSender};

use super::{GOODBYE, MEETING, STRANGERS, Shared, address, handshake, join};
use crate::quic::{self, WallClock};

const ALPN: &[u8] = b"millpond-tunnel/1";
const DATAGRAM_BYTES_MAX: usize = 1500;
/// Datagrams that wait in each direction. More would delay alerts on a slow link.
const WAITING_MAX: usize = 32;
/// Maximum number of accepted connections whose handshakes have not begun or not ended.
const OPENING_MAX: usize = 1024;
/// Stands for the other end, which has no address of its own inside a tunnel (RFC 5737).
const FAR_END: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)), 7800);
const ENDED: &[u8] = b"the TCP connection has ended";

/// Where a tunnel leads.
pub(super) struct Target<'a> {
    /// As `host:port`.
    pub address: &'a str,
    /// The fingerprint of the certificate of the other site's authority.
    pub authority: [u8; 32],
}

struct Tunnel {
    endpoint: Endpoint,
    /// Cancelled when the TCP connection has ended.
    ended: CancellationToken,
}

/// What quinn sees of a tunnel. The tunnel closes when this is dropped.
#[derive(Debug)]
struct Socket {
    peer: SocketAddr,
    outgoing: Mutex<PollSender<Vec<u8>>>,
    incoming: Mutex<mpsc::Receiver<Vec<u8>>>,
}

/// Opens a tunnel, and a QUIC connection in it. Each call needs another `purpose`.
pub(super) async fn connect(
    env: &Env,
    purpose: &str,
    provider: &Arc<CryptoProvider>,
    target: Target<'_>,
    client: ClientConfig,
) -> Result<(Endpoint, Connection), String> {
    let opened = env.timeout(MEETING, open(env, provider, &target)).await.map_err(|_| "no response")?;
    let stream = opened.map_err(|error| error.to_string())?;
    let Tunnel { endpoint, ended } = Tunnel::new(env, purpose, stream, FAR_END).map_err(|error| error.to_string())?;
    let connecting = endpoint.connect_with(client, FAR_END, &handshake::name_of(FAR_END));
    let connecting = ended.run_until_cancelled(connecting.map_err(|error| error.to_string())?);
    let connected = env.timeout(MEETING, connecting).await.map_err(|_| "no response")?;
    let connection = connected.ok_or("the connection was closed")?.map_err(|error| error.to_string())?;

    let watched = connection.clone();
    env.spawn(async move {
        if ended.run_until_cancelled(watched.closed()).await.is_none() {
            watched.close(VarInt::from_u32(GOODBYE), ENDED);
        }
    });
    Ok((endpoint, connection))
}

async fn open(env: &Env, provider: &Arc<CryptoProvider>, target: &Target<'_>) -> io::Result<Box<dyn Stream>> {
    let (host, port) = address::split(target.address)?;
    let stream = match Proxy::of(&env.proxies, true, host, port)? {
        Some(proxy) => proxy.tunnel(&*env.net, host, port).await?,
        None => env.net.connect(host, port).await?,
    };
    let tls = join::trusting(env, provider, target.authority, ALPN).map_err(io::Error::other)?;
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    Ok(Box::new(TlsConnector::from(Arc::new(tls)).connect(name, stream).await?))
}

/// Accepts tunnels until the transport closes.
pub(super) async fn accept(shared: Arc<Shared>, mut listener: Box<dyn Listener>) {
    let opening = Arc::new(Semaphore::new(OPENING_MAX));
    while let Some(accepted) = shared.closing.run_until_cancelled(listener.accept()).await {
        let Ok((stream, peer)) = accepted else {
            shared.env.sleep(Span::from_millis(50)).await;
            continue;
        };
        let Ok(permit) = opening.clone().try_acquire_owned() else { continue };
        let inside = shared.clone();
        shared.env.spawn(async move {
            let welcomed = inside.env.timeout(MEETING, welcome(&inside, stream, peer)).await;
            drop(permit);
            match welcomed {
                Ok(Ok((tunnel, incoming))) => serve(inside, tunnel, incoming).await,
                Ok(Err(error)) => tracing::debug!(%peer, %error, "a TCP connection is not a tunnel of a site"),
                Err(_) => tracing::debug!(%peer, "a TCP connection has sent no handshake in time"),
            }
        });
    }
}

async fn welcome(shared: &Shared, stream: Box<dyn Stream>, peer: SocketAddr) -> io::Result<(Tunnel, Incoming)> {
    let identity = shared.state.lock().identity.tls();
    let mut tls = ServerConfig::builder_with_details(shared.provider.clone(), Arc::new(WallClock(shared.env.clone())))
        .with_protocol_versions(&[&TLS13])
        .and_then(|builder| builder.with_no_client_auth().with_single_cert(identity.chain, identity.key))
        .map_err(io::Error::other)?;
    tls.alpn_protocols = vec![ALPN.to_vec()];
    tls.send_tls13_tickets = 0;
    let stream = TlsAcceptor::from(Arc::new(tls)).accept(stream).await?;

    let purpose = format!("tunnel/{}", shared.tunnels.fetch_add(1, Ordering::Relaxed));
    let tunnel = Tunnel::new(&shared.env, &purpose, Box::new(stream), peer)?;
    let server = shared.state.lock().server.clone();
    tunnel.endpoint.set_server_config(Some(server));
    let incoming = tunnel.ended.run_until_cancelled(tunnel.endpoint.accept()).await.flatten();
    let incoming = incoming.ok_or(io::ErrorKind::UnexpectedEof)?;
    Ok((tunnel, incoming))
}

async fn serve(shared: Arc<Shared>, tunnel: Tunnel, incoming: Incoming) {
    {
        let mut state = shared.state.lock();
        if state.strangers >= 4 * STRANGERS {
            return incoming.refuse();
        }
        state.strangers += 1;
    }
    let closing = shared.closing.clone();
    let watch = async {
        closing.run_until_cancelled(tunnel.ended.cancelled()).await;
        tunnel.endpoint.close(VarInt::from_u32(GOODBYE), b"goodbye");
        std::future::pending().await
    };
    tokio::select! {
        biased;
        () = super::handshake(shared, incoming) => {}
        () = watch => {}
    }
}

impl Tunnel {
    fn new(env: &Env, purpose: &str, stream: Box<dyn Stream>, peer: SocketAddr) -> io::Result<Tunnel> {
        let (outgoing, to_write) = mpsc::channel(WAITING_MAX);
        let (read, incoming) = mpsc::channel(WAITING_MAX);
        let socket = Socket { peer, outgoing: Mutex::new(PollSender::new(outgoing)), incoming: Mutex::new(incoming) };
        let endpoint = quic::endpoint(env, purpose, Arc::new(socket), None)?;
        let ended = CancellationToken::new();
        let guard = ended.clone().drop_guard();
        env.spawn(async move {
            let (reader, writer) = tokio::io::split(stream);
            let result = tokio::select! {
                biased;
                result = write_frames(writer, to_write) => result,
                result = read_frames(reader, read) => result,
            };
            if let Err(error) = result {
                tracing::debug!(%error, "a tunnel has ended");
            }
            drop(guard);
        });
        Ok(Tunnel { endpoint, ended })
    }
}

async fn write_frames(mut writer: impl AsyncWrite + Unpin, mut datagrams: mpsc::Receiver<Vec<u8>>) -> io::Result<()> {
    let mut waiting = Vec::new();
    while datagrams.recv_many(&mut waiting, WAITING_MAX).await > 0 {
        let mut frames = Vec::new();
        for datagram in waiting.drain(..) {
            frames.extend((datagram.len() as u16).to_be_bytes());
            frames.extend(datagram);
        }
        writer.write_all(&frames).await?;
        writer.flush().await?;
    }
    writer.shutdown().await
}

async fn read_frames(reader: impl AsyncRead + Unpin, datagrams: mpsc::Sender<Vec<u8>>) -> io::Result<()> {
    let mut reader = BufReader::new(reader);
    loop {
        let bytes = usize::from(reader.read_u16().await?);
        if !(1..=DATAGRAM_BYTES_MAX).contains(&bytes) {
            return Err(io::Error::new(io::ErrorKind::InvalidData, format!("a frame has {bytes} bytes")));
        }
        let mut datagram = vec![0; bytes];
        reader.read_exact(&mut datagram).await?;
        if datagrams.send(datagram).await.is_err() {
            return Ok(());
        }
    }
}

/// The datagrams in the bytes of a tunnel, and what has ended it. For fuzzing.
#[doc(hidden)]
pub fn datagrams_in(bytes: &[u8]) -> (Vec<Vec<u8>>, Option<io::ErrorKind>) {
    let (sender, mut receiver) = mpsc::channel(bytes.len() + 1);
    let error = read_frames(bytes, sender).now_or_never().and_then(Result::err);
    (std::iter::from_fn(|| receiver.try_recv().ok()).collect(), error.map(|error| error.kind()))
}

impl Datagrams for Socket {
    fn poll_send(&self, cx: &mut Context<'_>, _: SocketAddr, datagram: &[u8]) -> Poll<io::Result<()>> {
        let mut outgoing = self.outgoing.lock();
        let sent = ready!(outgoing.poll_reserve(cx)).and_then(|()| outgoing.send_item(datagram.to_vec()));
        Poll::Ready(sent.map_err(|_| io::ErrorKind::BrokenPipe.into()))
    }

    fn poll_receive(&self, cx: &mut Context<'_>, into: &mut [u8]) -> Poll<io::Result<(usize, SocketAddr)>> {
        // quinn would log an error. The owner of the tunnel closes the connection instead.
        let Some(datagram) = ready!(self.incoming.lock().poll_recv(cx)) else { return Poll::Pending };
        let bytes = datagram.len().min(into.len());
        into[..bytes].copy_from_slice(&datagram[..bytes]);
        Poll::Ready(Ok((bytes, self.peer)))
    }

    fn local_addr(&self) -> SocketAddr {
        (Ipv4Addr::UNSPECIFIED, 0).into()
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    proptest! {
        #[test]
        fn datagrams_arrive_as_they_were_sent(datagrams in vec(vec(any::<u8>(), 1..=DATAGRAM_BYTES_MAX), 0..40)) {
            let (sender, receiver) = mpsc::channel(40);
            datagrams.iter().for_each(|datagram| sender.try_send(datagram.clone()).unwrap());
            drop(sender);
            let mut bytes = Vec::new();
            write_frames(&mut bytes, receiver).now_or_never().expect("nothing waits").unwrap();
            prop_assert_eq!(datagrams_in(&bytes), (datagrams, Some(io::ErrorKind::UnexpectedEof)));
        }

        #[test]
        fn any_bytes_give_datagrams_within_the_limit(bytes in vec(prop_oneof![0..7u8, any::<u8>()], 0..4000)) {
            prop_assert!(datagrams_in(&bytes).0.iter().all(|datagram| (1..=DATAGRAM_BYTES_MAX).contains(&datagram.len())));
        }
    }
}
