//! Connections to nodes of other sites.
//!
//! Such a connection carries requests and their responses, on bidirectional streams, and
//! nothing else: no datagrams, no pushes, no events of the mesh. The node is certified by the authority of its own
//! site, which an operator has entered here. The handshake names the protocol, and each authority is valid only for its
//! own protocol. The node that accepts the connection sends requests only when the other one has invited it, or offered that.

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use bytes::Bytes;
use millpond_core::{ids::Origin, record::Class, time::Span};
use millpond_link::sites;
use millpond_mesh::wire::FRAME_BYTES_MAX;
use parking_lot::MutexGuard;
use quinn::{ClientConfig, Connection, RecvStream, SendStream, VarInt};
use rustls::{
    RootCertStore,
    pki_types::{CertificateDer, UnixTime},
    time_provider::TimeProvider,
};
use tokio_util::sync::CancellationToken;

use super::{
    Dialect, Event, GOODBYE, MALFORMED, MEETING, OpenError, REFUSED, Shared, State, config,
    frame::{self, LinkError},
    handshake, protocol_of,
    request::{Replies, ReplyFrames},
    tunnel,
};
use crate::{
    identity::{NodeIdentity, NodeKeys, Subject, fingerprint},
    quic::{self, Peers, WallClock},
};

/// Bytes of UDP and IP headers per datagram.
const HEADER_BYTES: u64 = 28;
/// Maximum number of concurrent connections from one site.
const VISITORS_MAX: usize = 16;
/// Timeout for receiving a request, which may be slow when the bandwidth is low.
const ASKING: Span = Span::from_secs(60);
/// Maximum number of concurrent requests on one connection.
const QUESTIONS_MAX: u32 = 16;

/// A trusted site, whose nodes may use the protocol between sites.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OtherSite {
    pub site: String,
    pub authority: CertificateDer<'static>,
    /// Nodes that the site's authority has revoked.
    pub revoked: std::collections::BTreeSet<Origin>,
    /// The only nodes that are accepted, after the site has revoked one with the key of its authority.
    pub admitted: Option<NodeKeys>,
}

/// A trusted site with the settings for connections to it.
pub(super) struct Other {
    trusted: OtherSite,
    peers: Arc<Peers>,
    client: ClientConfig,
    visitors: Arc<AtomicUsize>,
    /// Cancelled when the site is no longer trusted.
    ended: CancellationToken,
}

impl Other {
    pub fn trusted(&self) -> OtherSite {
        self.trusted.clone()
    }
}

/// A connected node of another site.
pub(super) struct Visitor {
    site: String,
    origin: Origin,
    count: Arc<AtomicUsize>,
    ended: CancellationToken,
}

impl Drop for Visitor {
    fn drop(&mut self) {
        self.count.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A connection to a node of another site.
#[derive(Debug)]
pub struct SiteLink {
    connection: Connection,
    pub peer: Origin,
    pub is_over_tcp: bool,
    /// It closes when this is dropped.
    is_owned: bool,
}

impl SiteLink {
    /// The connection over which a request has arrived.
    pub fn back_to(peer: Origin, request: &ReplyFrames) -> SiteLink {
        SiteLink { connection: request.connection(), peer, is_over_tcp: false, is_owned: true }
    }

    /// The same, but the connection outlasts this value.
    pub fn borrowed_from(peer: Origin, request: &ReplyFrames) -> SiteLink {
        SiteLink { connection: request.connection(), peer, is_over_tcp: false, is_owned: false }
    }

    pub fn has_brought(&self, request: &ReplyFrames) -> bool {
        self.connection.stable_id() == request.connection().stable_id()
    }

    /// Lets the other node have so many requests at once.
    pub fn allow_streams(&self, count: u32) {
        self.connection.set_max_concurrent_bi_streams(VarInt::from_u32(count));
    }

    pub fn close(&self) {
        self.connection.close(VarInt::from_u32(GOODBYE), b"goodbye");
    }

    /// Sends a request with further frames after the first one. The caller sets the timeout.
    ///
    /// # Errors
    /// When the connection has closed.
    pub async fn open(&self, class: Class, frame: Bytes) -> Result<(Replies, ReplyFrames), LinkError> {
        ReplyFrames::open(&self.connection, class, frame).await
    }

    /// Sends a request. The caller sets the timeout.
    ///
    /// # Errors
    /// When the connection has closed.
    pub async fn ask(&self, frame: Bytes) -> Result<ReplyFrames, LinkError> {
        // High priority, because requests are short and the caller is waiting.
        ReplyFrames::ask(&self.connection, Class::Alert, frame).await
    }

    pub fn is_over(&self) -> bool {
        self.connection.close_reason().is_some()
    }

    /// The number of datagrams received.
    pub fn received(&self) -> u64 {
        self.connection.stats().udp_rx.datagrams
    }

    /// The number of bytes sent and received, including UDP and IP headers.
    pub fn carried(&self) -> u64 {
        let stats = self.connection.stats();
        let bytes = |udp: quinn::UdpStats| udp.bytes + udp.datagrams * HEADER_BYTES;
        bytes(stats.udp_tx) + bytes(stats.udp_rx)
    }

    /// Waits until the connection has closed, and returns the reason.
    pub async fn closed(&self) -> String {
        self.connection.closed().await.to_string()
    }
}

impl Drop for SiteLink {
    fn drop(&mut self) {
        if self.is_owned {
            self.close();
        }
    }
}

/// # Errors
/// When the certificate of an authority or of this node is invalid.
pub(super) fn others(
    shared: &Shared,
    purpose: &str,
    identity: &NodeIdentity,
    others: Vec<OtherSite>,
) -> Result<Vec<Other>, OpenError> {
    let provider = &shared.provider;
    let other = |trusted: OtherSite| {
        let mut roots = RootCertStore::empty();
        roots.add(trusted.authority.clone())?;
        let peers = Arc::new(Peers::new(Arc::new(roots), provider, true));
        let client = quic::client_tls(&shared.env, provider.clone(), &identity.tls(), peers.clone(), sites::ALPN)?;
        let purpose = format!("{purpose}/site/{}", trusted.site);
        let client = quic::client_config(&shared.env, &purpose, client, config::transport())?;
        Ok(Other { trusted, peers, client, visitors: Arc::default(), ended: CancellationToken::new() })
    };
    others.into_iter().map(other).collect()
}

/// Returns the new list. Connections to unchanged sites stay open, the others are closed.
pub(super) fn replaced(before: Vec<Other>, mut new: Vec<Other>) -> Vec<Other> {
    for old in before {
        match new.iter_mut().find(|other| other.trusted == old.trusted) {
            Some(other) => (other.visitors, other.ended) = (old.visitors, old.ended),
            None => old.ended.cancel(),
        }
    }
    new
}

/// Finds the trusted site to which the node at the other end belongs.
fn who<'a>(
    shared: &'a Shared,
    connection: &Connection,
    only: Option<&str>,
) -> Result<(MutexGuard<'a, State>, usize, Origin), &'static str> {
    if protocol_of(connection).as_deref() != Some(sites::ALPN) {
        return Err("another protocol");
    }
    let identity = connection.peer_identity().ok_or("no certificate")?;
    let chain = identity.downcast::<Vec<CertificateDer<'static>>>().map_err(|_| "no certificate")?;
    let now: UnixTime = WallClock(shared.env.clone()).current_time().ok_or("no time")?;
    let state = shared.state.lock();
    let named = |other: &&(usize, &Other)| only.is_none_or(|site| other.1.trusted.site == site);
    // Of thousands of authorities, the one that the certificate names is tried first.
    let subject = chain.first().and_then(|own| Subject::read(own).ok()).ok_or("no certificate of a node")?;
    let likely = state.others.iter().enumerate().find(|(_, other)| other.trusted.site == subject.site);
    let mut believed = likely.into_iter().chain(state.others.iter().enumerate()).filter(|other| named(&other));
    let found = believed.find_map(|(at, other)| Some((at, other.peers.check(&chain, now).ok()?)));
    let (at, peer) = found.ok_or("the certificate is not one of a site that is trusted here")?;
    let is_revoked = state.revoked.contains(&peer) || state.others[at].trusted.revoked.contains(&peer);
    if is_revoked {
        return Err("revoked");
    }
    if state.others[at].trusted.admitted.as_ref().is_some_and(|keys| keys.get(&peer) != Some(&subject.public_key)) {
        return Err("its site has not reported it as admitted");
    }
    Ok((state, at, peer))
}

/// Admits a node of another site that has connected.
///
/// # Errors
/// When the node is not trusted, or its site has too many connections.
pub(super) fn welcome(shared: &Shared, connection: &Connection) -> Result<Visitor, &'static str> {
    let (state, at, origin) = who(shared, connection, None)?;
    let other = state.others.get(at).filter(|_| !state.closed).ok_or("goodbye")?;
    if other.visitors.fetch_add(1, Ordering::Relaxed) >= VISITORS_MAX {
        other.visitors.fetch_sub(1, Ordering::Relaxed);
        return Err("too many connections of this site");
    }
    let (count, ended) = (other.visitors.clone(), other.ended.clone());
    Ok(Visitor { site: other.trusted.site.clone(), origin, count, ended })
}

/// Accepts the requests of a connection until it closes.
pub(super) async fn serve(shared: &Arc<Shared>, connection: Connection, visitor: Visitor) {
    serve_streams(shared, connection, visitor, QUESTIONS_MAX).await;
}

async fn serve_streams(shared: &Arc<Shared>, connection: Connection, visitor: Visitor, streams_max: u32) {
    connection.set_max_concurrent_uni_streams(VarInt::from_u32(0));
    connection.set_max_concurrent_bi_streams(VarInt::from_u32(streams_max));
    loop {
        let stream = tokio::select! {
            biased;
            () = visitor.ended.cancelled() => {
                return connection.close(VarInt::from_u32(REFUSED), b"not trusted any more");
            }
            stream = connection.accept_bi() => stream,
        };
        let Ok((send, receive)) = stream else { return };
        let (shared, connection) = (shared.clone(), connection.clone());
        let (site, from) = (visitor.site.clone(), visitor.origin);
        shared.env.clone().spawn(async move {
            let question =
                shared.env.timeout(ASKING, question(&shared, site, from, connection.clone(), (send, receive))).await;
            if let Ok(Err(LinkError::Malformed(why))) = question {
                connection.close(VarInt::from_u32(MALFORMED), why.as_bytes());
            }
        });
    }
}

/// The same for a connection that this node has opened.
pub(super) async fn serve_back(shared: &Arc<Shared>, link: &SiteLink, streams_max: u32) {
    let host = who(shared, &link.connection, None).map(|(state, at, origin)| {
        let other = &state.others[at];
        // It does not count against the limit of visitors.
        let count = Arc::new(AtomicUsize::new(1));
        Visitor { site: other.trusted.site.clone(), origin, count, ended: other.ended.clone() }
    });
    match host {
        Ok(host) => serve_streams(shared, link.connection.clone(), host, streams_max).await,
        Err(why) => link.connection.close(VarInt::from_u32(REFUSED), why.as_bytes()),
    }
}

async fn question(
    shared: &Shared,
    site: String,
    from: Origin,
    connection: Connection,
    (send, mut receive): (SendStream, RecvStream),
) -> Result<(), LinkError> {
    let Some(kind) = frame::read_kind(&mut receive).await? else { return Ok(()) };
    let _ = send.set_priority(frame::priority(frame::class_of(kind)?));
    let Some(frame) = frame::read(&mut receive, sites::QUESTION_BYTES_MAX).await? else { return Ok(()) };
    let more = ReplyFrames::new(connection, receive, FRAME_BYTES_MAX);
    shared.tell(Event::OtherSite { site, from, frame, more, replies: Replies::new(send, Dialect::Own, None) }).await
}

pub(super) async fn call(shared: &Shared, site: &str, addrs: &[SocketAddr]) -> Result<SiteLink, String> {
    let mut whys = Vec::new();
    for addr in addrs {
        match call_at(shared, site, *addr).await {
            Ok(link) => return Ok(link),
            Err(why) => whys.push(format!("{addr}: {why}")),
        }
    }
    Err(if whys.is_empty() { "no address given".to_owned() } else { whys.join("; ") })
}

async fn call_at(shared: &Shared, site: &str, addr: SocketAddr) -> Result<SiteLink, String> {
    let other =
        shared.state.lock().others.iter().find(|other| other.trusted.site == site).map(|other| other.client.clone());
    let client = other.ok_or("the site is not trusted")?;
    let addr = shared.network.paths.canonical(addr);
    let connecting = shared.endpoint.connect_with(client, addr, &handshake::name_of(addr));
    let connecting = connecting.map_err(|error| error.to_string())?;
    let connected = shared.env.timeout(MEETING, connecting).await.map_err(|_| "no response".to_owned())?;
    let connection = connected.map_err(|error| error.to_string())?;
    identify(shared, site, connection, false)
}

pub(super) async fn call_over_tcp(shared: &Shared, site: &str, address: &str) -> Result<SiteLink, String> {
    let (client, authority) = {
        let state = shared.state.lock();
        let other = state.others.iter().find(|other| other.trusted.site == site).ok_or("the site is not trusted")?;
        (other.client.clone(), fingerprint(&other.trusted.authority))
    };
    let purpose = format!("tunnel/{}", shared.tunnels.fetch_add(1, Ordering::Relaxed));
    let target = tunnel::Target { address, authority };
    let (_, connection) = tunnel::connect(&shared.env, &purpose, &shared.provider, target, client).await?;
    identify(shared, site, connection, true)
}

fn identify(shared: &Shared, site: &str, connection: Connection, is_over_tcp: bool) -> Result<SiteLink, String> {
    match who(shared, &connection, Some(site)).map(|(_, _, peer)| peer) {
        Ok(peer) => Ok(SiteLink { connection, peer, is_over_tcp, is_owned: true }),
        Err(why) => {
            connection.close(VarInt::from_u32(REFUSED), why.as_bytes());
            Err(why.to_owned())
        }
    }
}
