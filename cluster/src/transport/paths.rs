//! Sends each datagram for a peer over all redundant networks. QUIC discards the copies by their packet number, so the
//! failure of a network needs no detection and no retransmission.

use std::{
    io,
    net::{IpAddr, SocketAddr},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    task::{Context, Poll},
};

use millpond_core::ids::Origin;
use millpond_env::{Datagrams, Env, Marks};
use millpond_mesh::paths::{Paths, Silences};
use parking_lot::Mutex;
use prometheus::{IntCounter, IntCounterVec};

/// How a node uses its networks.
#[derive(Clone, Debug, Default)]
pub struct Network {
    pub paths: Paths,
    /// Counts received datagrams, by this node's address in the network.
    pub received: Option<IntCounterVec>,
    pub alert_marks: Marks,
    pub silences: Arc<Mutex<Silences>>,
}

impl Network {
    /// Those of the linked peers from which a network brings nothing, each with this node's address in it.
    pub fn dead_paths(&self, peers: &[(Origin, SocketAddr)]) -> Vec<(Origin, IpAddr)> {
        let within = peers.iter().filter(|(_, addr)| self.paths.of(*addr).is_some());
        let (peers, hosts): (Vec<Origin>, Vec<IpAddr>) =
            within.map(|(peer, addr)| (*peer, self.paths.canonical(*addr).ip())).unzip();
        let mut silences = self.silences.lock();
        silences.watch(&hosts);
        let mut dead = Vec::new();
        for (number, own) in self.paths.own().enumerate() {
            let silent = peers.iter().zip(&hosts).filter(|(_, host)| silences.is_dead(**host, number));
            dead.extend(silent.map(|(peer, _)| (*peer, own)));
        }
        dead
    }
}

/// Each network has its own socket, because datagrams for an unreachable one can fill a socket's buffer.
#[derive(Debug)]
struct Redundant {
    paths: Paths,
    /// The first one is for all other addresses.
    sockets: Vec<Arc<dyn Datagrams>>,
    /// Positions in `sockets`, by network.
    of_paths: Vec<usize>,
    received: Vec<IntCounter>,
    silences: Arc<Mutex<Silences>>,
    /// Sockets take turns at being read first.
    turn: AtomicUsize,
}

pub(super) async fn bind(
    env: &Env,
    addr: SocketAddr,
    network: &Network,
    marks: Marks,
) -> io::Result<Arc<dyn Datagrams>> {
    let paths = network.paths.clone();
    let more: Vec<IpAddr> = paths.own().filter(|ip| *ip != addr.ip()).collect();
    let mut sockets = env.net.bind_all(addr, &more, marks).await?;
    if more.is_empty() {
        return Ok(sockets.remove(0));
    }
    let of_paths = paths.own().map(|ip| more.iter().position(|other| *other == ip).map_or(0, |at| at + 1)).collect();
    let counters = |all: &IntCounterVec| paths.own().map(|ip| all.with_label_values(&[ip.to_string()])).collect();
    let received = network.received.as_ref().map(counters).unwrap_or_default();
    Ok(Arc::new(Redundant {
        paths,
        sockets,
        of_paths,
        received,
        silences: network.silences.clone(),
        turn: AtomicUsize::new(0),
    }))
}

impl Datagrams for Redundant {
    /// Waits only while no network takes the datagram.
    fn poll_send(&self, cx: &mut Context<'_>, to: SocketAddr, datagram: &[u8]) -> Poll<io::Result<()>> {
        if self.paths.of(to).is_none() {
            return self.sockets[0].poll_send(cx, to, datagram);
        }
        let mut is_any_ready = false;
        for (number, at) in self.of_paths.iter().enumerate() {
            is_any_ready |= self.sockets[*at].poll_send(cx, self.paths.on(number, to), datagram).is_ready();
        }
        if is_any_ready { Poll::Ready(Ok(())) } else { Poll::Pending }
    }

    fn poll_receive(&self, cx: &mut Context<'_>, into: &mut [u8]) -> Poll<io::Result<(usize, SocketAddr)>> {
        let first = self.turn.fetch_add(1, Ordering::Relaxed) % self.sockets.len();
        for socket in self.sockets[first..].iter().chain(&self.sockets[..first]) {
            if let Poll::Ready((len, from)) = socket.poll_receive(cx, into)? {
                let peer = self.paths.canonical(from);
                if let Some(number) = self.paths.of(from) {
                    self.received.get(number).inspect(|counter| counter.inc());
                    self.silences.lock().heard(peer.ip(), number);
                }
                return Poll::Ready(Ok((len, peer)));
            }
        }
        Poll::Pending
    }

    fn local_addr(&self) -> SocketAddr {
        self.sockets[0].local_addr()
    }
}
