//! The network between hosts: streams as in TCP, datagrams as in UDP, and links that are slow, lose or delay packets,
//! and break.
//!
//! The network's state is outside the hosts. A host's part of it (ports, sockets, open streams) belongs to one boot.
//! After a power loss it disappears silently, and other hosts notice only when they send. When only the process ends,
//! the operating system still closes its streams.
//!
//! Invariants:
//! 1. Bytes of a stream arrive in their order, each once, or the stream ends with an error. Loss is delay.
//! 2. Nothing passes a link while it is cut, not even data in flight.
//! 3. Nothing reaches another host sooner than its link's latency. Only free space in a send window is known at once.
//! 4. A writer is at most [`WINDOW`] bytes ahead of its reader. A socket queues at most [`INBOX_BYTES_MAX`] bytes.
//! 5. Each pair of hosts has its own random stream, so that one link's traffic does not affect another's.

mod connection;
mod datagram;
mod dial;
mod flow;
mod link;
mod neighbours;
mod ports;
#[cfg(test)]
mod tests;

use std::{
    collections::BTreeMap,
    fmt, io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

use millpond_env::{Datagrams, Listener, Neighbours, Net, Stream};
use millpond_macros::boxed_async;
use parking_lot::Mutex;

use self::{connection::Connection, link::Links, ports::Machine};
pub use self::{
    connection::{SEGMENT_BYTES_MAX, WINDOW},
    datagram::{DATAGRAM_BYTES_MAX, INBOX_BYTES_MAX},
    link::LinkSpec,
    ports::BACKLOG_MAX,
};
use super::core::{Core, HostId, Instant, Place};

/// The world's handle of the network. Cheap to clone.
#[derive(Clone)]
pub struct Network {
    shared: Arc<Shared>,
}

/// Statistics of the network.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NetStats {
    /// Pieces of streams that arrived.
    pub segments: u64,
    /// Bytes of streams and datagrams that arrived.
    pub bytes: u64,
    /// Datagrams that arrived.
    pub datagrams: u64,
    /// Datagrams that never arrived, and retransmissions in streams.
    pub lost: u64,
    /// Datagrams that were duplicated.
    pub duplicated: u64,
    /// Streams that were reset, and connections refused.
    pub refused: u64,
    /// Streams and connection attempts that timed out.
    pub timed_out: u64,
}

impl Network {
    pub(crate) fn new(core: Arc<Core>) -> Network {
        let state = State {
            machines: Vec::new(),
            links: Links::new(core.clone()),
            connections: BTreeMap::new(),
            next_id: 0,
            datagram_bytes_max: DATAGRAM_BYTES_MAX,
            stats: NetStats::default(),
        };
        Network { shared: Arc::new(Shared { core, state: Mutex::new(state) }) }
    }

    /// Hosts must be added in the order of their ids.
    pub(crate) fn add_host(&self, id: HostId, name: &str, address: IpAddr) {
        let mut state = self.shared.state.lock();
        assert_eq!(id.0 as usize, state.machines.len(), "hosts are numbered in their order");
        state.machines.push(Machine::new(name, address));
    }

    pub fn address(&self, host: HostId) -> IpAddr {
        self.shared.state.lock().machine(host).address
    }

    pub fn move_to_next_subnet(&self, host: HostId) {
        if let IpAddr::V4(address) = &mut self.shared.state.lock().machine(host).address {
            *address = (address.to_bits() + 256).into();
        }
    }

    /// A host is on again: all its ports are free.
    pub(crate) fn attach(&self, place: Place) {
        self.shared.state.lock().machines[place.host.0 as usize].attach(place.boot);
    }

    /// Ends a boot of a host. If its process ended (`says_goodbye`), its written data still arrives, followed by the
    /// end of each stream. After a power loss it sends nothing more.
    pub(crate) fn detach(&self, host: HostId, says_goodbye: bool) {
        self.shared.detach(host, says_goodbye);
    }

    pub(crate) fn net(&self, place: Place) -> Arc<dyn Net> {
        Arc::new(HostNet { shared: self.shared.clone(), place })
    }

    /// Sets the properties of links that have none of their own.
    pub fn set_default(&self, spec: LinkSpec) {
        self.shared.state.lock().links.set_default(spec);
    }

    /// Sets the link from `from` to `to`. The reverse direction is a separate link.
    pub fn set_link(&self, from: HostId, to: HostId, spec: LinkSpec) {
        self.shared.state.lock().links.set(from, to, spec);
    }

    pub fn set_both(&self, a: HostId, b: HostId, spec: LinkSpec) {
        self.set_link(a, b, spec);
        self.set_link(b, a, spec);
    }

    /// From now on nothing passes from `from` to `to`. A host always reaches itself.
    pub fn cut(&self, from: HostId, to: HostId) {
        self.shared.state.lock().links.cut(from, to);
    }

    pub fn cut_both(&self, a: HostId, b: HostId) {
        self.cut(a, b);
        self.cut(b, a);
    }

    pub fn heal(&self, from: HostId, to: HostId) {
        self.shared.state.lock().links.heal(from, to);
    }

    pub fn heal_all(&self) {
        self.shared.state.lock().links.heal_all();
    }

    pub fn is_open(&self, from: HostId, to: HostId) -> bool {
        self.shared.state.lock().links.is_open(from, to)
    }

    pub fn stats(&self) -> NetStats {
        self.shared.state.lock().stats
    }

    /// Bytes of datagrams between two hosts, in both directions.
    pub fn carried(&self, one: HostId, other: HostId) -> u64 {
        let mut state = self.shared.state.lock();
        state.links.carried(one, other) + state.links.carried(other, one)
    }

    /// Bytes for programs of `host` that are in flight, or have arrived and are unread.
    pub fn buffered(&self, host: HostId) -> u64 {
        let state = self.shared.state.lock();
        let streams = state.connections.values().map(|connection| connection.buffered(host)).sum::<u64>();
        streams + state.machines[host.0 as usize].unread_datagram_bytes()
    }

    /// Streams that at least one end still holds.
    pub fn open_streams(&self) -> usize {
        self.shared.state.lock().connections.len()
    }
}

impl fmt::Debug for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Network")
    }
}

/// One lock for the whole network: a world is one thread, and an uncontended lock is cheap. Wakers may run any code, so
/// they are called after it is released.
struct Shared {
    core: Arc<Core>,
    state: Mutex<State>,
}

struct State {
    machines: Vec<Machine>,
    links: Links,
    connections: BTreeMap<u64, Connection>,
    next_id: u64,
    datagram_bytes_max: usize,
    stats: NetStats,
}

impl Shared {
    fn now(&self) -> Instant {
        self.core.now()
    }
}

impl State {
    fn machine(&mut self, host: HostId) -> &mut Machine {
        &mut self.machines[host.0 as usize]
    }

    /// The machine of a boot, while that boot lasts.
    fn live(&mut self, place: Place) -> io::Result<&mut Machine> {
        let machine = self.machine(place.host);
        if machine.is_on(place.boot) { Ok(machine) } else { Err(io::ErrorKind::NetworkDown.into()) }
    }

    /// Ids of connections, listeners and sockets are never reused, so a late event cannot reach the wrong one.
    fn next_id(&mut self) -> u64 {
        self.next_id += 1;
        self.next_id
    }

    /// The names and addresses announced by the hosts that can reach this host.
    fn heard_by(&self, host: HostId) -> Vec<(String, SocketAddr)> {
        let ids = (0..self.machines.len() as u32).map(HostId);
        let heard = ids.filter(|from| *from != host && self.links.is_open(*from, host));
        let machines = heard.map(|from| &self.machines[from.0 as usize]);
        machines
            .filter_map(|machine| {
                machine.says.clone().map(|(name, port)| (name, SocketAddr::new(machine.address, port)))
            })
            .collect()
    }

    /// Which host has an address, as `from` sees it.
    fn host_at(&self, from: HostId, address: IpAddr) -> Option<HostId> {
        if address.is_loopback() || address.is_unspecified() {
            return Some(from);
        }
        self.machines.iter().position(|machine| machine.address == address).map(|at| HostId(at as u32))
    }

    fn host_named(&self, from: HostId, name: &str) -> Option<HostId> {
        if name == "localhost" {
            return Some(from);
        }
        self.machines.iter().position(|machine| machine.name == name).map(|at| HostId(at as u32))
    }
}

/// The network as programs of one boot of a host see it.
struct HostNet {
    shared: Arc<Shared>,
    place: Place,
}

impl fmt::Debug for HostNet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("HostNet").field(&self.place).finish()
    }
}

#[boxed_async]
impl Net for HostNet {
    async fn listen(&self, addr: SocketAddr) -> io::Result<Box<dyn Listener>> {
        Ok(Box::new(dial::listen(&self.shared, self.place, addr)?))
    }

    async fn bind(&self, addr: SocketAddr) -> io::Result<Arc<dyn Datagrams>> {
        Ok(Arc::new(datagram::bind(&self.shared, self.place, addr)?))
    }

    async fn resolve(&self, host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
        let mut state = self.shared.state.lock();
        let named = state.host_named(self.place.host, host).map(|id| state.machine(id).address);
        let address = host.parse().ok().or(named).ok_or(io::ErrorKind::NotFound)?;
        Ok(vec![SocketAddr::new(address, port)])
    }

    async fn neighbours(&self, name: &str, at: SocketAddr) -> io::Result<Box<dyn Neighbours>> {
        Ok(Box::new(neighbours::look(&self.shared, self.place, name, at)?))
    }

    async fn connect(&self, host: &str, port: u16) -> io::Result<Box<dyn Stream>> {
        Ok(Box::new(dial::connect(&self.shared, self.place, host, port).await?))
    }
}
