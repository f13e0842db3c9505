//! Redundant networks between the nodes of a site. A node has the same host number in each of them, as in PRP
//! (IEC 62439-3), so its address in one network gives those in the others.

use core::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::collections::BTreeMap;

use ipnet::IpNet;

const PATHS_MAX: usize = 4;
/// A network is dead when the others have brought so many datagrams since its last one.
const MISSED_MAX: u32 = 20;

/// This node's address in each network. Empty without redundant networks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Paths(Vec<IpNet>);

impl Paths {
    /// # Errors
    /// What is wrong with the list.
    pub fn parse(texts: &[String]) -> Result<Paths, String> {
        let parse =
            |text: &String| text.parse().map_err(|_| format!("\"{text}\" is not an address with a prefix length"));
        let paths: Vec<IpNet> = texts.iter().map(parse).collect::<Result<_, _>>()?;
        if paths.len() == 1 || paths.len() > PATHS_MAX {
            return Err(format!("needs 2 to {PATHS_MAX} addresses, not {}", paths.len()));
        }
        for (at, path) in paths.iter().enumerate() {
            if path.hostmask() != paths[0].hostmask() || host(path, path.addr()) != host(path, paths[0].addr()) {
                return Err(format!("{path} and {} need the same prefix length and host number", paths[0]));
            }
            if let Some(other) = paths[..at].iter().find(|other| other.network() == path.network()) {
                return Err(format!("{path} and {other} are in the same network"));
            }
        }
        Ok(Paths(paths))
    }

    pub fn own(&self) -> impl Iterator<Item = IpAddr> {
        self.0.iter().map(IpNet::addr)
    }

    /// The number of the network that has an address.
    pub fn of(&self, addr: SocketAddr) -> Option<usize> {
        self.0.iter().position(|path| path.contains(&addr.ip().to_canonical()))
    }

    /// The same host and port in the network with this number.
    pub fn on(&self, number: usize, addr: SocketAddr) -> SocketAddr {
        let path = &self.0[number];
        let bits = bits(path.network()) | host(path, addr.ip().to_canonical());
        let ip: IpAddr = match path {
            IpNet::V4(_) => Ipv4Addr::from_bits(bits as u32).into(),
            IpNet::V6(_) => Ipv6Addr::from_bits(bits).into(),
        };
        SocketAddr::new(ip, addr.port())
    }

    /// The one address under which QUIC knows a node: that in the first network.
    pub fn canonical(&self, addr: SocketAddr) -> SocketAddr {
        self.of(addr).map_or(addr, |_| self.on(0, addr))
    }
}

/// Finds the networks that bring nothing from a peer while others do.
#[derive(Debug, Default)]
pub struct Silences(BTreeMap<IpAddr, [u32; PATHS_MAX]>);

impl Silences {
    /// Only these peers are watched, by their [canonical](Paths::canonical) addresses.
    pub fn watch(&mut self, peers: &[IpAddr]) {
        self.0.retain(|peer, _| peers.contains(peer));
        peers.iter().for_each(|peer| _ = self.0.entry(*peer).or_default());
    }

    /// A datagram has arrived in the network with this number.
    pub fn heard(&mut self, peer: IpAddr, number: usize) {
        let Some(missed) = self.0.get_mut(&peer) else { return };
        missed.iter_mut().for_each(|missed| *missed = missed.saturating_add(1));
        missed[number] = 0;
    }

    pub fn is_dead(&self, peer: IpAddr, number: usize) -> bool {
        self.0.get(&peer).is_some_and(|missed| missed[number] >= MISSED_MAX)
    }
}

fn host(path: &IpNet, ip: IpAddr) -> u128 {
    bits(ip) & bits(path.hostmask())
}

fn bits(ip: IpAddr) -> u128 {
    match ip {
        IpAddr::V4(ip) => ip.to_bits().into(),
        IpAddr::V6(ip) => ip.to_bits(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Paths, String> {
        Paths::parse(&text.split_whitespace().map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn a_network_is_dead_while_only_the_other_one_brings_datagrams() {
        let peer = IpAddr::from([10, 1, 0, 6]);
        let stranger = IpAddr::from([10, 1, 0, 7]);
        let mut silences = Silences::default();
        silences.watch(&[peer]);
        for _ in 0..MISSED_MAX {
            assert!(!silences.is_dead(peer, 1));
            silences.heard(peer, 0);
            silences.heard(stranger, 0);
        }
        assert!(silences.is_dead(peer, 1) && !silences.is_dead(peer, 0) && !silences.is_dead(stranger, 1));
        silences.heard(peer, 1);
        assert!(!silences.is_dead(peer, 1));
    }

    #[test]
    fn an_address_in_one_network_gives_that_in_the_other() {
        let check = |paths: &str, addr: &str| parse(paths).unwrap().canonical(addr.parse().unwrap()).to_string();
        assert_eq!(check("10.1.0.5/23 192.168.6.5/23", "192.168.7.9:7801"), "10.1.1.9:7801");
        assert_eq!(check("10.1.0.5/24 10.2.0.5/24", "10.3.0.9:7800"), "10.3.0.9:7800");
        assert_eq!(check("fd01::5/64 fd02::5/64", "[fd02::1:9]:7800"), "[fd01::1:9]:7800");
        assert_eq!(check("", "10.3.0.9:7800"), "10.3.0.9:7800");
    }

    #[test]
    fn networks_that_do_not_correspond_are_rejected() {
        let others = ["", "10.2.0.5", "10.2.0.6/24", "10.2.0.5/16", "10.1.0.5/24", "fd02::5/120"];
        others.iter().for_each(|other| assert!(parse(&format!("10.1.0.5/24 {other}")).is_err(), "{other}"));
    }
}
