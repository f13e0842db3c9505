//! Connections between nodes: one UDP port per node, one QUIC connection per pair of nodes, mutual TLS 1.3. A node can also
//! use redundant networks ([`paths`]), and marked connections for alerts ([`express`]). A site without UDP reaches its cloud
//! through a [`tunnel`].
//!
//! A connection carries data in three ways. *Datagrams* carry membership. *Pushes* use one long-lived unidirectional
//! stream per class, with priorities and bounded queues. The sender does not wait, and records that do not fit into a
//! queue are fetched later. *Requests* use a bidirectional stream each. The transport does not interpret the data.
//!
//! Invariants
//! 1. A peer is identified by its certificate, which this node's site authority must have signed and not revoked. Data
//!    from anyone else is rejected, except the single frame of a node that enrolls or renews its certificate, and
//!    requests of nodes of other trusted sites ([`site_link`]).
//! 2. Both nodes of a pair choose the same connection ([`handshake`]).
//! 3. Memory per peer is limited, by the queues per class for sending and by the credit per class for receiving.
//! 4. A protocol violation closes that connection and affects nothing else.

mod address;
mod config;
mod dial;
mod dormant;
mod express;
mod frame;
mod handshake;
mod join;
mod lanes;
mod link;
mod paths;
mod receive;
mod request;
mod site_link;
mod tunnel;

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::{IpAddr, SocketAddr},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use bytes::Bytes;
use millpond_core::{
    ids::Origin,
    planted::{self, Bug},
    record::Class,
    time::Span,
};
use millpond_env::{Env, Marks};
pub use millpond_mesh::wire::Dialect;
use millpond_mesh::{
    identity::Subject,
    links::clones::{Cloned, Clones, Refusal},
    wire,
};
use parking_lot::Mutex;
use quinn::{ClientConfig, ConnectError, Connecting, Connection, Endpoint, Incoming, ServerConfig, VarInt};
use rand::RngExt;
use rustls::{crypto::CryptoProvider, pki_types::CertificateDer, time_provider::TimeProvider};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

pub use self::{
    address::resolve,
    frame::LinkError,
    join::{JoinError, join, join_by_any_way},
    link::{Link, LinkId},
    paths::Network,
    receive::Credit,
    request::{Replies, ReplyFrames},
    site_link::{OtherSite, SiteLink},
    tunnel::datagrams_in,
};
use self::{
    config::Configs,
    dormant::Dormant,
    handshake::{Mark, Welcomed},
    lanes::Lanes,
};
use crate::{
    identity::NodeIdentity,
    quic::{self, Peers, WallClock},
};

/// ALPN protocol of nodes that enroll in the site or renew their certificate.
pub const JOIN_ALPN: &[u8] = b"millpond-join/1";
/// Maximum number of bytes in a datagram.
pub const DATAGRAM_BYTES_MAX: usize = 1100;
/// Maximum number of events that wait for the node.
const EVENTS_MAX: usize = 256;
/// Timeout for the TLS handshake and the exchange after it.
const MEETING: Span = Span::from_secs(10);
/// How long a replaced connection stays open for data in flight.
const LINGER: Span = Span::from_secs(2);
/// Above this number of concurrent handshakes, a client must first prove that it receives at its source address.
const STRANGERS: usize = 16;

/// Codes with which a connection or a stream is closed.
const GOODBYE: u32 = 0;
const REFUSED: u32 = 1;
/// The reason with which all versions refuse a revoked peer.
const IS_REVOKED: &str = "revoked";
const DUPLICATE: u32 = 2;
const MALFORMED: u32 = 3;
const ABANDONED: u32 = 4;
const CLONED: u32 = 5;

const IS_CLONED: &str = "another node with this identity is running";

#[derive(Clone, Debug)]
pub struct Options {
    pub listen: SocketAddr,
    pub identity: Arc<NodeIdentity>,
    pub provider: Arc<CryptoProvider>,
}

#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("cannot listen on {1}")]
    Listen(#[source] io::Error, SocketAddr),
    #[error("the certificate, its key or the crypto provider cannot be used")]
    Identity(#[from] rustls::Error),
    #[error("the crypto provider lacks the cipher suite for QUIC's initial packets")]
    Provider(#[from] quinn::crypto::rustls::NoInitialCipherSuite),
}

/// Events of the transport. A link is reported before any data from it. Data from a link can be reported after the link
/// has closed.
#[derive(Debug)]
pub enum Event {
    /// The peer's certificate was checked, and both nodes use the connection. If there was another connection to the
    /// same peer, this one takes over its queues, and [`Event::Closed`] reports the end of the other one.
    Connected(Link),
    Closed {
        peer: Origin,
        link: LinkId,
        why: String,
    },
    /// No address led to a peer, or the peer was already connected.
    DialFailed {
        addrs: Vec<SocketAddr>,
        why: String,
    },
    Datagram {
        from: Origin,
        bytes: Bytes,
    },
    /// Keep the credit until the frame is processed. It limits how much the peer can send.
    Message {
        from: Origin,
        link: LinkId,
        class: Class,
        frame: Bytes,
        credit: Credit,
    },
    Request {
        from: Origin,
        link: LinkId,
        class: Class,
        frame: Bytes,
        replies: Replies,
    },
    /// A node of another trusted site sends a request.
    OtherSite {
        site: String,
        from: Origin,
        frame: Bytes,
        /// The frames that follow the request, for requests that have them.
        more: ReplyFrames,
        replies: Replies,
    },
    /// A node without a valid certificate requests one.
    Enrol {
        from: SocketAddr,
        frame: Bytes,
        replies: Replies,
    },
}

/// The UDP port of a node. If it is dropped without [`Transport::close`], peers notice only by a timeout.
#[derive(Clone)]
pub struct Transport {
    shared: Arc<Shared>,
}

pub(crate) struct Shared {
    env: Env,
    endpoint: Endpoint,
    /// Has the marks for alerts, if there are any.
    express: Option<Endpoint>,
    sockets: Vec<Arc<Dormant>>,
    network: Network,
    provider: Arc<CryptoProvider>,
    events: mpsc::Sender<Event>,
    boot: u64,
    dials: AtomicU64,
    links: AtomicU64,
    identities: AtomicU64,
    tunnels: AtomicU64,
    accepts_tunnels: AtomicBool,
    /// Cancelled when the transport closes.
    closing: CancellationToken,
    /// Held while the identity or the trusted sites change: both changes rebuild the same settings.
    changing: Mutex<()>,
    state: Mutex<State>,
}

struct State {
    origin: Origin,
    identity: Arc<NodeIdentity>,
    others: Vec<site_link::Other>,
    client: ClientConfig,
    server: ServerConfig,
    peers: Arc<Peers>,
    revoked: BTreeSet<Origin>,
    admitted: Option<BTreeMap<Origin, [u8; 32]>>,
    dialect: Dialect,
    links: BTreeMap<Origin, Link>,
    clones: Clones,
    refusal: Refusal,
    is_refused_as_revoked: bool,
    strangers: usize,
    closed: bool,
}

impl Transport {
    /// Opens the port. The transport stops when [`Transport::close`] is called or the receiver is dropped.
    ///
    /// # Errors
    /// When the address is in use, or the identity is invalid.
    pub async fn open(env: &Env, options: Options) -> Result<(Transport, mpsc::Receiver<Event>), OpenError> {
        let opened = Transport::dormant(env, options, Network::default())?;
        opened.0.wake().await.map(|()| opened)
    }

    /// Tells this run of the node from others.
    pub fn boot(&self) -> u64 {
        self.shared.boot
    }

    /// Notes the boot with which a node of another site has sent a request.
    pub fn note_boot(&self, site: &str, from: Origin, boot: u64, request: &ReplyFrames) {
        self.shared.state.lock().clones.meet(
            self.shared.env.now(),
            (Some(site.to_owned()), from),
            boot,
            request.remote(),
            false,
        );
    }

    /// Whether the peers are up, and work with another node that has this one's identity.
    pub fn is_refused_as_clone(&self) -> bool {
        self.shared.state.lock().refusal.holds(self.shared.env.now())
    }

    /// Whether a peer has said that this node is revoked, and none has been connected to it since.
    pub fn is_refused_as_revoked(&self) -> bool {
        self.shared.state.lock().is_refused_as_revoked
    }

    pub fn clones(&self) -> Vec<Cloned> {
        self.shared.state.lock().clones.found(self.shared.env.now())
    }

    /// See [`Network::dead_paths`].
    pub fn dead_paths(&self, peers: &[(Origin, SocketAddr)]) -> Vec<(Origin, IpAddr)> {
        self.shared.network.dead_paths(peers)
    }

    /// A transport with redundant networks or marks, which has no port until [`wake`](Self::wake) is called.
    ///
    /// # Errors
    /// When the identity is invalid.
    pub fn dormant(
        env: &Env,
        options: Options,
        network: Network,
    ) -> Result<(Transport, mpsc::Receiver<Event>), OpenError> {
        let Options { listen, identity, provider } = options;
        let Configs { server, client, peers } = config::configs(env, "link", &provider, &identity, &[])?;
        let failed = |error| OpenError::Listen(error, listen);
        let mut sockets = vec![Arc::new(Dormant::new(listen, network.clone(), Marks::default()))];
        let endpoint =
            quic::endpoint(env, "link", sockets[0].clone(), Some((server.clone(), &identity.tls()))).map_err(failed)?;
        let mut express = None;
        if network.alert_marks != Marks::default() {
            sockets.push(Arc::new(Dormant::new(SocketAddr::new(listen.ip(), 0), network.clone(), network.alert_marks)));
            express = Some(quic::endpoint(env, "express", sockets[1].clone(), None).map_err(failed)?);
        }
        let (events, receiver) = mpsc::channel(EVENTS_MAX);
        let state = State {
            origin: identity.origin,
            client,
            server,
            peers,
            others: Vec::new(),
            revoked: identity.revoked.clone(),
            admitted: None,
            dialect: Dialect::Own,
            identity,
            links: BTreeMap::new(),
            clones: Clones::default(),
            refusal: Refusal::default(),
            is_refused_as_revoked: false,
            strangers: 0,
            closed: false,
        };
        let shared = Arc::new(Shared {
            env: env.clone(),
            endpoint,
            express,
            sockets,
            network,
            provider,
            events,
            // Of two clones, the mesh keeps the one that has started first.
            boot: ((env.wall().as_millis() / 100) as u64) << 28 | env.rng("link/boot").random::<u64>() >> 36,
            dials: AtomicU64::new(0),
            links: AtomicU64::new(0),
            identities: AtomicU64::new(1),
            tunnels: AtomicU64::new(0),
            accepts_tunnels: AtomicBool::new(false),
            closing: CancellationToken::new(),
            changing: Mutex::default(),
            state: Mutex::new(state),
        });
        env.spawn(accept(shared.clone()));
        Ok((Transport { shared }, receiver))
    }

    /// Opens the port.
    ///
    /// # Errors
    /// When the address is in use.
    pub async fn wake(&self) -> Result<(), OpenError> {
        for socket in &self.shared.sockets {
            socket.wake(&self.shared.env).await.map_err(|error| OpenError::Listen(error, self.local_addr()))?;
        }
        Ok(())
    }

    /// Accepts only peers with these keys, or with `None` each one that has a valid certificate.
    pub fn set_admitted(&self, keys: Option<BTreeMap<Origin, [u8; 32]>>) {
        self.shared.state.lock().admitted = keys;
    }

    /// # Panics
    /// Never, because a bound socket has an address.
    pub fn local_addr(&self) -> SocketAddr {
        self.shared.endpoint.local_addr().expect("a bound socket has an address")
    }

    /// Connects to a peer that has these addresses, with overlapping attempts. The result is an [`Event::Connected`] or
    /// an [`Event::DialFailed`].
    pub fn dial(&self, addrs: Vec<SocketAddr>) {
        self.shared.env.spawn(dial::dial(self.shared.clone(), addrs));
    }

    /// Sets the revoked nodes and closes the connections to them.
    pub fn set_revoked(&self, revoked: BTreeSet<Origin>) {
        let mut state = self.shared.state.lock();
        for link in state.links.values().filter(|link| revoked.contains(&link.peer())) {
            link.end(REFUSED, IS_REVOKED);
        }
        state.revoked = revoked;
    }

    /// Sets the protocol dialect for new connections. Used by rehearsals.
    pub fn set_dialect(&self, dialect: Dialect) {
        self.shared.state.lock().dialect = dialect;
    }

    /// Uses another certificate of the same origin for new handshakes.
    ///
    /// # Errors
    /// When the identity is invalid. The earlier one stays in use then.
    pub fn replace_identity(&self, identity: &Arc<NodeIdentity>) -> Result<(), OpenError> {
        let _changing = self.shared.changing.lock();
        let others = self.shared.state.lock().others.iter().map(site_link::Other::trusted).collect();
        self.shared.begin_anew(identity, others)
    }

    /// Sets the trusted sites, whose nodes may request records and can be asked for theirs. Closes the connections to
    /// sites that are no longer in the list or have another authority.
    ///
    /// # Errors
    /// When the certificate of an authority is invalid. Nothing changes then.
    pub fn set_others(&self, others: Vec<OtherSite>) -> Result<(), OpenError> {
        let _changing = self.shared.changing.lock();
        let identity = self.shared.state.lock().identity.clone();
        self.shared.begin_anew(&identity, others)
    }

    /// Connects to a node of another site, at the first of these addresses that works.
    ///
    /// # Errors
    /// A description, when none of them works.
    pub async fn call(&self, site: &str, addrs: &[SocketAddr]) -> Result<SiteLink, String> {
        site_link::call(&self.shared, site, addrs).await
    }

    /// The same through a tunnel, to one `host:port`.
    ///
    /// # Errors
    /// A description.
    pub async fn call_over_tcp(&self, site: &str, address: &str) -> Result<SiteLink, String> {
        site_link::call_over_tcp(&self.shared, site, address).await
    }

    /// Accepts requests over a connection that this node has opened, until it closes.
    pub async fn serve_back(&self, link: &SiteLink, streams_max: u32) {
        site_link::serve_back(&self.shared, link, streams_max).await;
    }

    /// Also listens on the TCP port with the number of the UDP port, for the tunnels of other sites.
    pub fn accept_tunnels(&self) {
        if self.shared.accepts_tunnels.swap(true, Ordering::Relaxed) {
            return;
        }
        let shared = self.shared.clone();
        let address = self.local_addr();
        self.shared.env.spawn(async move {
            match shared.env.net.listen(address).await {
                Ok(listener) => tunnel::accept(shared, listener).await,
                Err(error) => {
                    tracing::error!(%address, %error, "cannot listen on TCP; sites without UDP cannot deliver")
                }
            }
        });
    }

    /// Says goodbye to all peers and closes the port.
    pub async fn close(&self) {
        self.shared.closing.cancel();
        self.shared.state.lock().closed = true;
        self.shared.endpoint.close(VarInt::from_u32(GOODBYE), b"goodbye");
        let _ = self.shared.env.timeout(LINGER, self.shared.endpoint.wait_idle()).await;
    }
}

async fn accept(shared: Arc<Shared>) {
    let _closing = shared.closing.clone().drop_guard();
    loop {
        let incoming = tokio::select! {
            biased;
            () = shared.events.closed() => return shared.endpoint.close(VarInt::from_u32(GOODBYE), b"goodbye"),
            incoming = shared.endpoint.accept() => incoming,
        };
        let Some(incoming) = incoming else { return };
        let strangers = shared.state.lock().strangers;
        if strangers >= STRANGERS && !incoming.remote_address_validated() && incoming.may_retry() {
            let _ = incoming.retry();
        } else if strangers >= 4 * STRANGERS {
            incoming.refuse();
        } else {
            shared.state.lock().strangers += 1;
            shared.env.spawn(handshake(shared.clone(), incoming));
        }
    }
}

async fn handshake(shared: Arc<Shared>, incoming: Incoming) {
    let connected = match incoming.accept() {
        Ok(connecting) => shared.env.timeout(MEETING, connecting).await,
        Err(error) => Ok(Err(error)),
    };
    let Ok(Ok(connection)) = connected else {
        shared.state.lock().strangers -= 1;
        return;
    };
    if protocol_of(&connection).as_deref() == Some(JOIN_ALPN) {
        join::serve(&shared, connection).await;
        shared.state.lock().strangers -= 1;
        return;
    }
    if protocol_of(&connection).as_deref() == Some(millpond_link::sites::ALPN) {
        let admitted = site_link::welcome(&shared, &connection);
        shared.state.lock().strangers -= 1;
        return match admitted {
            Ok(visitor) => site_link::serve(&shared, connection, visitor).await,
            Err(why) => connection.close(VarInt::from_u32(REFUSED), why.as_bytes()),
        };
    }
    let admitted = handshake::welcome(&shared, &connection).await;
    shared.state.lock().strangers -= 1;
    match admitted {
        Some(Welcomed::Link(link)) => shared.run(link).await,
        Some(Welcomed::Express(link)) => receive::express(&shared, &link, connection).await,
        None => {}
    }
}

fn protocol_of(connection: &Connection) -> Option<Vec<u8>> {
    let data = connection.handshake_data()?.downcast::<quinn::crypto::rustls::HandshakeData>().ok()?;
    data.protocol
}

impl Shared {
    fn begin_anew(&self, identity: &Arc<NodeIdentity>, others: Vec<OtherSite>) -> Result<(), OpenError> {
        let purpose = format!("link/{}", self.identities.fetch_add(1, Ordering::Relaxed));
        let authorities: Vec<CertificateDer<'static>> = others.iter().map(|other| other.authority.clone()).collect();
        let configs = config::configs(&self.env, &purpose, &self.provider, identity, &authorities)?;
        let new = site_link::others(self, &purpose, identity, others)?;
        self.endpoint.set_server_config(Some(configs.server.clone()));
        let mut state = self.state.lock();
        state.server = configs.server;
        let before = std::mem::take(&mut state.others);
        state.others = site_link::replaced(before, new);
        (state.client, state.peers, state.identity) = (configs.client, configs.peers, identity.clone());
        Ok(())
    }

    /// # Errors
    /// When the receiver of events was dropped.
    async fn tell(&self, event: Event) -> Result<(), LinkError> {
        self.events.send(event).await.map_err(|_| LinkError::Closed("the node is stopping".to_owned()))
    }

    fn connect(&self, addr: SocketAddr) -> Result<Connecting, ConnectError> {
        let client = self.state.lock().client.clone();
        let addr = self.network.paths.canonical(addr);
        self.endpoint.connect_with(client, addr, &handshake::name_of(addr))
    }

    fn next_mark(&self) -> Mark {
        let dialler = self.state.lock().origin;
        // The dialed node fills in its own boot.
        Mark { dialler, boot: self.boot, dial: self.dials.fetch_add(1, Ordering::Relaxed), answered: 0 }
    }

    /// The origin of the node at the other end. The certificate is checked again here, because a resumed TLS session
    /// has the one from the first handshake.
    fn peer_of(&self, connection: &Connection) -> Result<Origin, &'static str> {
        if protocol_of(connection).as_deref() != Some(wire::ALPN) {
            return Err("another protocol");
        }
        let identity = connection.peer_identity().ok_or("no certificate")?;
        let chain = identity.downcast::<Vec<CertificateDer<'static>>>().map_err(|_| "no certificate")?;
        let now = WallClock(self.env.clone()).current_time().ok_or("no time")?;
        let state = self.state.lock();
        let peer = state.peers.check(&chain, now).map_err(|_| "the certificate is not valid here")?;
        if peer == state.origin {
            return Err("this is the node itself");
        }
        if state.revoked.contains(&peer) && !planted::is(Bug::SkipIdentityCheck) {
            return Err(IS_REVOKED);
        }
        let key = || Some(Subject::read(chain.first()?).ok()?.public_key);
        if state.admitted.as_ref().is_some_and(|keys| keys.get(&peer).copied() != key()) {
            return Err("no node of the site is known to have admitted it");
        }
        Ok(peer)
    }

    fn note_close(&self, connection: &Connection) {
        let Some(quinn::ConnectionError::ApplicationClosed(close)) = connection.close_reason() else { return };
        if close.error_code == VarInt::from_u32(CLONED) {
            self.state.lock().refusal = Refusal::at(self.env.now());
        } else if close.error_code == VarInt::from_u32(REFUSED) && close.reason == IS_REVOKED {
            self.state.lock().is_refused_as_revoked = true;
        }
    }

    /// Starts to use a connection, replacing any earlier one to the same peer.
    ///
    /// # Errors
    /// The code and the reason to close it with, when the earlier one must be kept.
    fn admit(&self, peer: Origin, mark: Mark, connection: &Connection) -> Result<Link, (u32, &'static str)> {
        let duplicate = (DUPLICATE, "there is a better connection already");
        let mut state = self.state.lock();
        if state.closed || (state.revoked.contains(&peer) && !planted::is(Bug::SkipIdentityCheck)) {
            return Err(duplicate);
        }
        let boot = mark.boot_of(peer);
        let has_returned = state.clones.has_met(&(None, peer), boot);
        let is_linked = state.links.get(&peer).is_some_and(|link| !link.is_closed());
        if !state.clones.meet(self.env.now(), (None, peer), boot, connection.remote_address(), is_linked) {
            return Err((CLONED, IS_CLONED));
        }
        state.refusal = Refusal::default();
        state.is_refused_as_revoked = false;
        let before = state.links.get(&peer);
        if before.is_some_and(|before| !mark.replaces(before.mark(), peer)) {
            return Err(duplicate);
        }
        if let Some(clone) = before.filter(|before| has_returned && before.mark().boot_of(peer) != boot) {
            clone.end(CLONED, IS_CLONED);
        }
        let lanes = before.map_or_else(|| Arc::new(Lanes::new()), |before| before.lanes().clone());
        let id = LinkId(self.links.fetch_add(1, Ordering::Relaxed));
        let link = Link::new(peer, id, mark, connection.clone(), (lanes, state.dialect));
        if let Some(before) = state.links.insert(peer, link.clone()) {
            before.retired().cancel();
        }
        Ok(link)
    }

    /// Runs a connection until it closes.
    async fn run(self: &Arc<Self>, link: Link) {
        if self.tell(Event::Connected(link.clone())).await.is_err() {
            return link.end(GOODBYE, "goodbye");
        }
        receive::start(self, &link);
        if let Some(endpoint) = &self.express {
            self.env.spawn(express::maintain(self.clone(), endpoint.clone(), link.clone()));
        }
        for class in Class::ALL {
            let (shared, link) = (self.clone(), link.clone());
            link.clone().spawn(&self.env, async move {
                link.lanes().write(&shared.env, link.connection(), class, link.retired(), link.unpacks()).await;
            });
        }
        let closed = tokio::select! {
            biased;
            closed = link.connection().closed() => closed.to_string(),
            () = link.retired().cancelled() => {
                let closed = self.env.timeout(LINGER, link.connection().closed()).await;
                link.end(DUPLICATE, "another connection took over");
                closed.map_or_else(|_| "another connection took over".to_owned(), |closed| closed.to_string())
            }
        };
        self.note_close(link.connection());
        link.set_peer_express(None);
        {
            let mut state = self.state.lock();
            if state.links.get(&link.peer()).is_some_and(|current| current.id() == link.id()) {
                state.links.remove(&link.peer());
                link.lanes().close();
            }
        }
        let _ = self.tell(Event::Closed { peer: link.peer(), link: link.id(), why: closed }).await;
    }
}
