//! A connection to a peer, as the rest of the node uses it.

use std::{
    fmt,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use bytes::Bytes;
use millpond_core::{ids::Origin, record::Class, time::Span};
use millpond_env::Env;
use millpond_mesh::identity::Subject;
pub use millpond_mesh::links::LinkId;
use parking_lot::Mutex;
use quinn::{Connection, VarInt};
use rustls::pki_types::CertificateDer;
use tokio_util::sync::CancellationToken;

use super::{
    DATAGRAM_BYTES_MAX, Dialect, GOODBYE,
    frame::LinkError,
    handshake::Mark,
    lanes::Lanes,
    request::{Replies, ReplyFrames},
};

/// A connection to a peer. Cheap to clone. Holding it does not keep the connection open.
#[derive(Clone)]
pub struct Link(Arc<Inner>);

struct Inner {
    peer: Origin,
    id: LinkId,
    mark: Mark,
    connection: Connection,
    lanes: Arc<Lanes>,
    /// The queue of the express connection, while that is open.
    express: Mutex<Option<Arc<Lanes>>>,
    /// The express connection that the peer has opened.
    peer_express: Mutex<Option<Connection>>,
    dialect: Dialect,
    unpacks: AtomicBool,
    /// Cancelled when another connection to the same peer takes over.
    retired: CancellationToken,
}

impl Link {
    pub(super) fn new(
        peer: Origin,
        id: LinkId,
        mark: Mark,
        connection: Connection,
        (lanes, dialect): (Arc<Lanes>, Dialect),
    ) -> Link {
        let (express, peer_express, retired) = (Mutex::default(), Mutex::default(), CancellationToken::new());
        Link(Arc::new(Inner {
            peer,
            id,
            mark,
            connection,
            lanes,
            express,
            peer_express,
            dialect,
            unpacks: AtomicBool::new(false),
            retired,
        }))
    }

    pub fn peer(&self) -> Origin {
        self.0.peer
    }

    pub fn id(&self) -> LinkId {
        self.0.id
    }

    pub fn remote(&self) -> SocketAddr {
        self.0.connection.remote_address()
    }

    /// The peer has said that it reads packed frames.
    pub fn allow_packing(&self) {
        self.0.unpacks.store(true, Ordering::Relaxed);
    }

    pub fn allows_packing(&self) -> bool {
        self.0.unpacks.load(Ordering::Relaxed)
    }

    pub(super) fn unpacks(&self) -> &AtomicBool {
        &self.0.unpacks
    }

    /// The smoothed round-trip time.
    pub fn rtt(&self) -> Span {
        Span(i64::try_from(self.0.connection.rtt().as_nanos()).unwrap_or(i64::MAX))
    }

    /// Bytes sent to the peer in UDP datagrams.
    pub fn sent_bytes(&self) -> u64 {
        self.0.connection.stats().udp_tx.bytes
    }

    /// Sends up to [`DATAGRAM_BYTES_MAX`] bytes, which may be lost, duplicated or reordered. Returns false when they
    /// cannot be sent.
    pub fn datagram(&self, bytes: Bytes) -> bool {
        bytes.len() <= DATAGRAM_BYTES_MAX && self.0.connection.send_datagram(bytes).is_ok()
    }

    /// Queues a frame for the peer, in order within its class. Returns false when the queue of the class is full, the
    /// frame is too long, or the connection has closed. Queued frames may be lost with the connection.
    ///
    /// The queues belong to the pair of nodes. When another connection takes over, it sends the frames queued here.
    pub fn send(&self, class: Class, frame: Bytes) -> bool {
        self.0.lanes.push(class, self.0.dialect.speak(frame))
    }

    /// Queues a frame on each connection to the peer. It can overtake all others, arrive twice, or be lost.
    pub fn send_ahead(&self, frame: Bytes) {
        let express = self.0.express.lock().clone();
        let frame = self.0.dialect.speak(frame);
        // Also on the link: an express connection whose packets are dropped stays open until its timeout.
        for lanes in express.iter().chain([&self.0.lanes]) {
            lanes.push(Class::Alert, frame.clone());
        }
    }

    /// Sends a request to the peer. Waits while the maximum number of requests is running. The caller sets the timeout.
    ///
    /// # Errors
    /// When the connection has closed.
    pub async fn request(&self, class: Class, frame: Bytes) -> Result<ReplyFrames, LinkError> {
        ReplyFrames::ask(&self.0.connection, class, self.0.dialect.speak(frame)).await
    }

    /// Like [`request`](Self::request), and also returns the way for further requests on the same stream.
    ///
    /// # Errors
    /// When the connection has closed.
    pub async fn begin_requests(&self, class: Class, first: Bytes) -> Result<(Replies, ReplyFrames), LinkError> {
        ReplyFrames::open(&self.0.connection, class, self.0.dialect.speak(first)).await
    }

    pub fn is_closed(&self) -> bool {
        self.0.connection.close_reason().is_some()
    }

    pub fn close(&self, why: &str) {
        self.0.connection.close(VarInt::from_u32(GOODBYE), why.as_bytes());
    }

    /// Starts a task that reads or writes the link. If it panics, the link closes instead of staying half open.
    pub(super) fn spawn(&self, env: &Env, task: impl Future<Output = ()> + Send + 'static) {
        let guard = CloseOnPanic(self.clone());
        env.spawn(async move {
            let _guard = guard;
            task.await;
        });
    }

    pub(super) fn end(&self, code: u32, why: &str) {
        self.0.connection.close(VarInt::from_u32(code), why.as_bytes());
    }

    pub(super) fn connection(&self) -> &Connection {
        &self.0.connection
    }

    pub(super) fn lanes(&self) -> &Arc<Lanes> {
        &self.0.lanes
    }

    pub(super) fn set_express(&self, lanes: Option<Arc<Lanes>>) {
        *self.0.express.lock() = lanes;
    }

    /// A peer has at most one, so this closes its earlier one.
    pub(super) fn set_peer_express(&self, connection: Option<Connection>) {
        let mut present = self.0.peer_express.lock();
        if let Some(earlier) = std::mem::replace(&mut *present, connection) {
            earlier.close(VarInt::from_u32(GOODBYE), b"goodbye");
        }
    }

    pub(super) fn dialect(&self) -> Dialect {
        self.0.dialect
    }

    pub(super) fn mark(&self) -> &Mark {
        &self.0.mark
    }

    pub(super) fn retired(&self) -> &CancellationToken {
        &self.0.retired
    }

    /// What the peer's certificate says.
    pub fn subject(&self) -> Option<Subject> {
        let chain = self.connection().peer_identity()?.downcast::<Vec<CertificateDer<'static>>>().ok()?;
        Subject::read(chain.first()?).ok()
    }
}

impl fmt::Debug for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Inner { peer, id, .. } = &*self.0;
        f.debug_struct("Link").field("peer", peer).field("id", id).finish_non_exhaustive()
    }
}

struct CloseOnPanic(Link);

impl Drop for CloseOnPanic {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.close("internal error");
        }
    }
}
