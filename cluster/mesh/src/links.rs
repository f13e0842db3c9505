//! The links to peers, and the addresses at which this node looks for them.
//!
//! A node knows addresses of peers from its configuration, from discovery on the local network, from its enrollment,
//! from other peers, and from its last run. It dials every known node to which it has no link. After a link is up, both
//! sides send a [`Hello`]. If they have no protocol version in common, the link is closed.
//!
//! Invariants
//! 1. There is at most one link per peer. Messages of an earlier link are ignored.
//! 2. A peer's messages wait until its `Hello` has arrived. They can overtake that, because it has another lane.
//! 3. Revoked nodes are not dialed. A node without a common version is not dialed for [`UNLIKE`]: after an update, it
//!    dials this node.
//! 4. A link on which nothing has arrived for [`SILENT`] is closed. Gossip does not find that out while other nodes
//!    reach the peer.
//! 5. A peer without epochs is a member that stays down. Only a node that knows the level of its site accepts one of
//!    version 0.5, which is joining, and begins to use epochs when it reads the `Hello`.
//!
//! Time is monotonic, except for the estimate of how far the wall clocks of peers differ. At most
//! [`MEMBERS_MAX`](membership::MEMBERS_MAX) addresses are learned from peers.

pub mod clones;
pub mod connection;
mod seeds;

use core::net::SocketAddr;
use std::collections::{BTreeMap, BTreeSet};

use millpond_core::{
    ids::Origin,
    time::{Mono, Span, Timestamp},
};

use self::seeds::Seeds;
use crate::{membership, wire::Hello};

/// How often the node dials known nodes that it has no link to.
const DIAL_EVERY: Span = Span::from_secs(1);
const PING_EVERY: Span = Span::from_secs(5);
/// Every peer sends more than two pings in this time.
const SILENT: Span = Span::from_secs(12);
/// How long the node does not dial a peer without a common protocol version.
const UNLIKE: Span = Span::from_secs(60);

/// Identifies a connection since the start of the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LinkId(pub u64);

/// A peer with an open link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    pub link: LinkId,
    pub addr: SocketAddr,
    pub hello: Option<Hello>,
    /// How far the peer's wall clock is ahead of ours, in ms, according to the last ping.
    pub clock_ahead_ms: Option<i64>,
}

/// The protocol versions of this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Versions {
    pub newest: u16,
    pub oldest: u16,
}

/// Where this node is, and where it looks for others.
#[derive(Clone, Debug)]
pub struct Settings {
    pub me: Origin,
    /// The address at which others reach this node.
    pub addr: SocketAddr,
    pub versions: Versions,
    /// Nodes that were known when this node was enrolled.
    pub first: Vec<SocketAddr>,
    pub revoked: BTreeSet<Origin>,
}

/// The answer to a peer's `Hello`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Greeting {
    /// The peer has no link any more.
    Gone,
    /// There is no common protocol version.
    Unlike,
    /// The peer works below the lowest format level (invariant 5).
    TooOld { addr: SocketAddr },
    /// `again`: its last `Hello` was refused.
    Accepted { addr: SocketAddr, again: bool },
}

#[derive(Debug)]
pub struct Links {
    settings: Settings,
    peers: BTreeMap<Origin, Peer>,
    /// When something last arrived from each of them.
    heard_at: BTreeMap<Origin, Mono>,
    /// Last known addresses of peers, including those from before a restart.
    addrs: BTreeMap<Origin, SocketAddr>,
    seeds: Seeds,
    /// Addresses of peers that have no protocol version in common with this node, and when that was found.
    unlike: BTreeMap<SocketAddr, Mono>,
    /// The peers whose last `Hello` was [`Greeting::TooOld`].
    too_old: BTreeSet<Origin>,
    /// The whole site is known to have reached the lowest format level.
    pub(crate) knows_level: bool,
    dialled_at: Mono,
    pinged_at: Mono,
    /// The wall clock of each peer, in ms, when this node's monotonic clock showed zero.
    clocks: BTreeMap<Origin, i64>,
}

impl Links {
    /// `addrs` are the addresses that were saved before. The caller resolves the names of the configured seeds now.
    pub fn new(now: Mono, settings: Settings, addrs: BTreeMap<Origin, SocketAddr>) -> Links {
        let mut seeds = Seeds::default();
        seeds.try_at(now);
        Links {
            settings,
            peers: BTreeMap::new(),
            heard_at: BTreeMap::new(),
            addrs,
            seeds,
            unlike: BTreeMap::new(),
            too_old: BTreeSet::new(),
            knows_level: false,
            dialled_at: Mono(0),
            pinged_at: now,
            clocks: BTreeMap::new(),
        }
    }

    pub fn versions(&self) -> Versions {
        self.settings.versions
    }

    /// A link is up. Returns the link that it replaces.
    pub fn opened(&mut self, peer: Origin, link: LinkId, addr: SocketAddr) -> Option<Peer> {
        self.peers.insert(peer, Peer { link, addr, hello: None, clock_ahead_ms: None })
    }

    /// Whether a newer link to the peer is up. Each link reports from its own task, so one that was replaced at once can
    /// report after its successor.
    pub fn is_replaced(&self, peer: Origin, link: LinkId) -> bool {
        self.peers.get(&peer).is_some_and(|current| current.link > link)
    }

    /// Something has arrived from a peer.
    pub fn heard(&mut self, now: Mono, peer: Origin) {
        self.heard_at.insert(peer, now);
    }

    /// The peers whose links must be closed (invariant 4). Each is returned once.
    pub fn silent(&mut self, now: Mono) -> Vec<Origin> {
        let mut silent = Vec::new();
        self.heard_at.retain(|peer, heard_at| {
            let is_silent = now.since(*heard_at) >= SILENT;
            silent.extend((is_silent && self.peers.contains_key(peer)).then_some(*peer));
            !is_silent
        });
        silent
    }

    /// A link has closed. Returns the peer if that was its current link.
    pub fn closed(&mut self, peer: Origin, link: LinkId) -> Option<Peer> {
        self.peers.get(&peer).filter(|known| known.link == link)?;
        self.peers.remove(&peer)
    }

    /// The address of a peer can change while it is linked. Returns the earlier one if it has.
    pub fn moved(&mut self, peer: Origin, addr: SocketAddr) -> Option<SocketAddr> {
        let before = std::mem::replace(&mut self.peers.get_mut(&peer)?.addr, addr);
        (before != addr).then_some(before)
    }

    pub fn hello(&mut self, now: Mono, from: Origin, hello: Hello) -> Greeting {
        let Versions { newest, oldest } = self.settings.versions;
        let Some(peer) = self.peers.get_mut(&from) else { return Greeting::Gone };
        if hello.oldest > newest || hello.version < oldest {
            self.unlike.insert(peer.addr, now);
            return Greeting::Unlike;
        }
        let learns_level = self.knows_level && hello.unpacks;
        if !(hello.has_epochs || hello.awaits_level || learns_level) {
            self.too_old.insert(from);
            return Greeting::TooOld { addr: peer.addr };
        }
        self.clocks.insert(from, hello.wall_ms.saturating_sub(now.since(Mono(0)).as_millis()));
        peer.hello = Some(hello);
        let was_unlike = self.unlike.remove(&peer.addr).is_some();
        let was_too_old = self.too_old.remove(&from);
        Greeting::Accepted { addr: peer.addr, again: was_unlike || was_too_old }
    }

    pub fn is_too_old(&self, origin: Origin) -> bool {
        self.too_old.contains(&origin)
    }

    /// The peers with a link, by origin.
    pub fn peers(&self) -> impl Iterator<Item = (Origin, &Peer)> {
        self.peers.iter().map(|(origin, peer)| (*origin, peer))
    }

    pub fn peer(&self, origin: Origin) -> Option<&Peer> {
        self.peers.get(&origin)
    }

    /// The `Hello` of a peer with a link.
    pub fn hello_of(&self, origin: Origin) -> Option<&Hello> {
        self.peers.get(&origin)?.hello.as_ref()
    }

    /// The other nodes that are known, with their links.
    pub fn known(&self) -> impl Iterator<Item = (Origin, Option<&Peer>)> {
        let others = self.addrs.keys().filter(|origin| **origin != self.settings.me);
        others.map(|origin| (*origin, self.peers.get(origin)))
    }

    /// Whether this node knows no other one.
    pub fn is_alone(&self) -> bool {
        self.addrs.is_empty()
    }

    /// Whether a node is revoked, or has no protocol version in common with this one.
    pub fn is_rejected(&self, origin: Origin) -> bool {
        self.is_revoked(origin) || self.addrs.get(&origin).is_some_and(|addr| self.is_unlike(*addr))
    }

    /// Whether the node at this address has no protocol version in common with this one. It is not a member.
    pub fn is_unlike(&self, addr: SocketAddr) -> bool {
        self.unlike.contains_key(&addr)
    }

    pub fn is_revoked(&self, origin: Origin) -> bool {
        self.settings.revoked.contains(&origin)
    }

    pub fn has_revoked_another(&self) -> bool {
        self.settings.revoked.iter().any(|origin| *origin != self.settings.me)
    }

    pub fn revoke(&mut self, revoked: BTreeSet<Origin>) {
        self.settings.revoked = revoked;
    }

    /// Sets the address at which a peer is dialed.
    pub fn remember(&mut self, peer: Origin, addr: SocketAddr) {
        self.addrs.insert(peer, addr);
    }

    /// The last known address of a node.
    pub fn address_of(&self, peer: Origin) -> Option<SocketAddr> {
        self.addrs.get(&peer).copied()
    }

    /// A peer reports the address of another one. Returns whether to dial it.
    pub fn learn(&mut self, peer: Origin, addr: SocketAddr) -> bool {
        let is_wanted = peer != self.settings.me && !self.peers.contains_key(&peer) && !self.is_revoked(peer);
        if !is_wanted || self.addrs.len() >= membership::MEMBERS_MAX {
            return false;
        }
        self.addrs.insert(peer, addr);
        true
    }

    /// Estimates the peer's wall clock, from its response to a ping that was sent at `sent`.
    pub fn pong(&mut self, now: Mono, wall: Timestamp, from: Origin, sent: Mono, wall_ms: i64) {
        let there = now.since(sent).as_millis() / 2;
        let ahead = wall_ms.saturating_sub(wall.as_millis() - there);
        self.peers.entry(from).and_modify(|peer| peer.clock_ahead_ms = Some(ahead));
        self.clocks.insert(from, wall_ms.saturating_sub(now.since(Mono(0)).as_millis() - there));
    }

    /// What the wall clock of a linked peer shows now.
    pub fn clock_of(&self, now: Mono, peer: Origin) -> Option<Timestamp> {
        let zero = self.clocks.get(&peer).filter(|_| self.hello_of(peer).is_some())?;
        Some(Timestamp(zero.saturating_mul(1_000_000)).saturating_add(now.since(Mono(0))))
    }

    /// Whether it is time to ping all peers.
    pub fn ping_due(&mut self, now: Mono) -> bool {
        let is_due = now.since(self.pinged_at) >= PING_EVERY;
        if is_due {
            self.pinged_at = now;
        }
        is_due
    }

    pub fn dial_due(&self, now: Mono) -> bool {
        now.since(self.dialled_at) >= DIAL_EVERY
    }

    /// Whether the names of the configured seeds are to be resolved. Report the result with [`resolved`](Self::resolved).
    pub fn resolve_due(&mut self, now: Mono) -> bool {
        let is_due = self.seeds.are_due(now, self.peers.is_empty());
        if is_due {
            self.seeds.try_at(now);
        }
        is_due
    }

    /// The configured seeds have these addresses. `failed`: some names have none at the moment.
    pub fn resolved(&mut self, addrs: Vec<SocketAddr>, failed: bool) {
        self.seeds.resolved(addrs, failed);
    }

    /// Nodes were discovered on the local network.
    pub fn discovered(&mut self, addrs: Vec<SocketAddr>) {
        self.seeds.discovered(addrs);
    }

    /// All addresses at which a node of the site may be.
    pub fn addresses(&self) -> BTreeSet<SocketAddr> {
        let linked = self.peers.values().map(|peer| peer.addr);
        linked.chain(self.addrs.values().copied()).chain(self.seeds.all()).collect()
    }

    /// The known nodes that have no link.
    pub fn dial(&mut self, now: Mono) -> Vec<SocketAddr> {
        self.dialled_at = now;
        let missing = self.addrs.iter().filter(|(origin, _)| {
            **origin != self.settings.me && !self.peers.contains_key(origin) && !self.is_revoked(**origin)
        });
        let mut wanted: BTreeSet<SocketAddr> = missing.map(|(_, addr)| *addr).collect();
        let linked: BTreeSet<SocketAddr> = self.peers.values().map(|peer| peer.addr).collect();
        // A seed address can belong to a node that advertises another one. Seeds are dialed as long as a node is
        // missing.
        if self.peers.is_empty() || !wanted.is_empty() || self.peers.len() < self.seeds.all().count() {
            wanted.extend(self.seeds.all());
        }
        if self.peers.is_empty() {
            wanted.extend(&self.settings.first);
        }
        let is_unlike = |addr: &SocketAddr| self.unlike.get(addr).is_some_and(|since| now.since(*since) < UNLIKE);
        let wanted = wanted.difference(&linked).filter(|addr| **addr != self.settings.addr && !is_unlike(addr));
        wanted.copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use millpond_core::ids::Incarnation;

    use super::*;

    fn node(number: u8) -> Origin {
        Origin([number; 16])
    }

    fn addr(port: u16) -> SocketAddr {
        ([127, 0, 0, 1], port).into()
    }

    fn at(seconds: i64) -> Mono {
        Mono(0).after(Span::from_secs(seconds))
    }

    fn hello(version: u16, oldest: u16) -> Hello {
        Hello { version, oldest, incarnation: Incarnation(1), has_epochs: true, ..Hello::default() }
    }

    /// The node with the number 1 at port 1, which knows node 2 at port 2 from before.
    fn links() -> Links {
        let versions = Versions { newest: 3, oldest: 2 };
        let settings =
            Settings { me: node(1), addr: addr(1), versions, first: vec![addr(9)], revoked: BTreeSet::new() };
        Links::new(at(0), settings, [(node(2), addr(2)), (node(1), addr(1))].into())
    }

    #[test]
    fn known_nodes_are_dialed_until_they_are_linked() {
        let mut links = links();
        assert_eq!(links.dial(at(1)), [addr(2), addr(9)]);
        assert!(!links.dial_due(at(1)) && links.dial_due(at(2)));
        links.opened(node(2), LinkId(1), addr(2));
        assert_eq!(links.dial(at(2)), []);
        links.resolved(vec![addr(1), addr(2), addr(5)], false);
        assert_eq!(links.dial(at(3)), [addr(5)], "a seed that is not linked yet, and neither this node nor a peer");
        assert!(links.learn(node(3), addr(3)) && !links.learn(node(2), addr(7)) && !links.learn(node(1), addr(7)));
        assert_eq!(links.dial(at(4)), [addr(3), addr(5)]);
        links.revoke([node(3)].into());
        assert_eq!(links.dial(at(5)), [addr(5)]);
        assert!(!links.learn(node(3), addr(3)));
    }

    #[test]
    fn a_link_that_was_replaced_closes_without_effect() {
        let mut links = links();
        assert_eq!(links.opened(node(2), LinkId(1), addr(2)), None);
        assert_eq!(links.opened(node(2), LinkId(2), addr(2)).map(|before| before.link), Some(LinkId(1)));
        assert!(links.is_replaced(node(2), LinkId(1)) && !links.is_replaced(node(2), LinkId(3)));
        assert_eq!(links.closed(node(2), LinkId(1)), None);
        assert!(links.closed(node(2), LinkId(2)).is_some() && links.peer(node(2)).is_none());
        assert_eq!(links.hello(at(0), node(2), hello(3, 2)), Greeting::Gone);
    }

    #[test]
    fn a_silent_link_is_closed_once() {
        let mut links = links();
        for (peer, second) in [(2, 0), (3, 5)] {
            links.opened(node(peer), LinkId(peer.into()), addr(peer.into()));
            links.heard(at(second), node(peer));
        }
        let silent = [11, 12, 13, 17].map(|second| links.silent(at(second)));
        assert_eq!(silent, [vec![], vec![node(2)], vec![], vec![node(3)]]);
    }

    #[test]
    fn a_node_without_a_common_version_is_left_alone_until_it_dials() {
        let mut links = links();
        for unlike in [hello(1, 1), hello(9, 4)] {
            links.opened(node(2), LinkId(1), addr(2));
            assert_eq!(links.hello(at(10), node(2), unlike), Greeting::Unlike);
            assert!(links.hello_of(node(2)).is_none());
            links.closed(node(2), LinkId(1));
        }
        assert!(links.is_rejected(node(2)) && links.is_unlike(addr(2)));
        assert_eq!((links.dial(at(69)), links.dial(at(70))), (vec![addr(9)], vec![addr(2), addr(9)]));
        links.opened(node(2), LinkId(2), addr(2));
        let accepted = |again| Greeting::Accepted { addr: addr(2), again };
        assert_eq!(links.hello(at(80), node(2), hello(4, 3)), accepted(true), "after its update");
        assert_eq!(links.hello(at(80), node(2), hello(4, 3)), accepted(false));
        assert!(!links.is_rejected(node(2)));
    }

    #[test]
    fn a_peer_without_epochs_is_linked_only_if_it_learns_the_level_of_its_site() {
        let is_linked = |knows_level, hello: &Hello| {
            let mut links = Links { knows_level, ..links() };
            links.opened(node(2), LinkId(1), addr(2));
            links.hello(at(0), node(2), hello.clone());
            assert_eq!(links.is_too_old(node(2)), links.hello_of(node(2)).is_none());
            !links.is_too_old(node(2))
        };
        let of_0_4 = Hello { has_epochs: false, ..hello(3, 2) };
        let of_0_5 = Hello { unpacks: true, ..of_0_4.clone() };
        let converted = Hello { awaits_level: true, ..of_0_5.clone() };
        let all = [of_0_4, of_0_5, converted, hello(3, 2)];
        assert_eq!(all.each_ref().map(|hello| is_linked(false, hello)), [false, false, true, true]);
        assert_eq!(all.each_ref().map(|hello| is_linked(true, hello)), [false, true, true, true]);
    }

    #[test]
    fn the_way_of_a_pong_is_not_part_of_the_clocks_difference() {
        let mut links = links();
        links.opened(node(2), LinkId(1), addr(2));
        // Sent at 1 s, back at 3 s: the peer's clock was read one second ago.
        links.pong(at(3), Timestamp::from_millis(10_000), node(2), at(1), 9_500);
        assert_eq!(links.peer(node(2)).and_then(|peer| peer.clock_ahead_ms), Some(500));
    }
}
