//! A network interface of Linux on which a node can hold a further IPv4 address: rtnetlink(7) adds and deletes it, and a
//! packet(7) socket carries ARP.

use std::{
    io::{self, ErrorKind, Read},
    net::Ipv4Addr,
    os::fd::AsRawFd,
};

use if_addrs::{IfAddr, Ifv4Addr};
use millpond_core::time::Span;
use millpond_env::Interface;
use millpond_macros::boxed_async;
use socket2::{Domain, Protocol, Socket, Type};
use tokio::io::{Interest, unix::AsyncFd};

const ARP: u16 = libc::ETH_P_ARP as u16;
const LINK_ADDRESS_BYTES: libc::socklen_t = size_of::<libc::sockaddr_ll>() as libc::socklen_t;
/// With this prefix the address adds no route, and the machine's own connections do not use it.
const PREFIX: u8 = 32;
const MESSAGE_HEADER_BYTES: usize = 16;

#[derive(Debug)]
pub struct Ethernet {
    address: Ipv4Addr,
    own: Ipv4Addr,
    index: u32,
    hardware: [u8; 6],
    arp: AsyncFd<Socket>,
    netlink: Socket,
}

/// Whether an address is in the network of an interface's address.
pub fn is_within(of: &Ifv4Addr, address: Ipv4Addr) -> bool {
    of.prefixlen < PREFIX && of.ip & of.netmask == address & of.netmask
}

impl Ethernet {
    /// The interface in whose network the address is. A lease that an earlier process has left ends now.
    pub fn open(address: Ipv4Addr) -> io::Result<Ethernet> {
        let in_network = |interface: if_addrs::Interface| match interface.addr {
            IfAddr::V4(own) if is_within(&own, address) && !own.is_loopback() => Some((interface.index?, own)),
            _ => None,
        };
        let all = Vec::from_iter(if_addrs::get_if_addrs()?.into_iter().filter_map(in_network));
        let Some((index, own)) = all.iter().max_by_key(|(_, own)| own.prefixlen) else {
            return Err(io::Error::new(ErrorKind::AddrNotAvailable, "no interface of this machine is in its network"));
        };
        if all.iter().any(|(_, own)| own.ip == address) {
            return Err(io::Error::new(ErrorKind::AddrInUse, "it is this machine's own address"));
        }
        if own.prefixlen < 31 && [own.ip & own.netmask, own.ip | !own.netmask].contains(&address) {
            return Err(io::Error::new(ErrorKind::InvalidInput, "it is the first or the last address of its network"));
        }
        let arp = Socket::new(Domain::PACKET, Type::DGRAM.nonblocking(), None)?;
        let hardware = bind(&arp, *index)?;
        let route = Some(Protocol::from(libc::NETLINK_ROUTE));
        let netlink = Socket::new(Domain::from(libc::AF_NETLINK), Type::RAW.nonblocking(), route)?;
        // SAFETY: the socket owns its descriptor, and closes it only when it is dropped.
        let arp = unsafe { AsyncFd::register(arp) }?;
        let mut opened = Ethernet { address, own: own.ip, index: *index, hardware, arp, netlink };
        opened.release()?;
        Ok(opened)
    }

    /// The kernel handles the request within the call that sends it, so its response is there at once.
    fn change(&self, kind: u16, flags: libc::c_int, lease: Option<Span>) -> io::Result<()> {
        let mut body = vec![libc::AF_INET as u8, PREFIX, 0, libc::RT_SCOPE_UNIVERSE];
        body.extend(self.index.to_ne_bytes());
        let mut attribute = |kind: u16, value: &[u8]| {
            body.extend((4 + value.len() as u16).to_ne_bytes());
            body.extend(kind.to_ne_bytes());
            body.extend(value);
        };
        attribute(libc::IFA_LOCAL, &self.address.octets());
        attribute(libc::IFA_ADDRESS, &self.address.octets());
        if let Some(lease) = lease {
            // The preferred and the valid lifetime, and two times that the kernel sets.
            let seconds = (lease.0 / 1_000_000_000) as u32;
            attribute(libc::IFA_CACHEINFO, [seconds, seconds, 0, 0].map(u32::to_ne_bytes).as_flattened());
        }
        let mut message = Vec::from(((MESSAGE_HEADER_BYTES + body.len()) as u32).to_ne_bytes());
        message.extend(kind.to_ne_bytes());
        message.extend(((libc::NLM_F_REQUEST | libc::NLM_F_ACK | flags) as u16).to_ne_bytes());
        message.resize(MESSAGE_HEADER_BYTES, 0);
        message.extend(body);
        self.netlink.send(&message)?;

        let mut response = [0; 512];
        let bytes = (&self.netlink).read(&mut response)?;
        let code = response[..bytes].get(MESSAGE_HEADER_BYTES..).and_then(<[u8]>::first_chunk);
        match i32::from_ne_bytes(*code.ok_or(ErrorKind::InvalidData)?) {
            0 => Ok(()),
            negative => Err(io::Error::from_raw_os_error(-negative)),
        }
    }
}

/// Stands for all machines at an interface.
fn broadcast_address(index: u32) -> libc::sockaddr_ll {
    libc::sockaddr_ll {
        sll_family: libc::AF_PACKET as u16,
        sll_protocol: ARP.to_be(),
        sll_ifindex: index as libc::c_int,
        sll_hatype: 0,
        sll_pkttype: 0,
        sll_halen: 6,
        sll_addr: [0xff; 8],
    }
}

/// Makes the socket receive the ARP packets of an interface. Returns its hardware address.
fn bind(socket: &Socket, index: u32) -> io::Result<[u8; 6]> {
    let mut address = broadcast_address(index);
    let mut bytes = LINK_ADDRESS_BYTES;
    // SAFETY: both calls get a valid `sockaddr_ll` with its size.
    let has_failed = unsafe {
        libc::bind(socket.as_raw_fd(), (&raw const address).cast(), bytes) != 0
            || libc::getsockname(socket.as_raw_fd(), (&raw mut address).cast(), &raw mut bytes) != 0
    };
    if has_failed {
        return Err(io::Error::last_os_error());
    }
    let hardware = address.sll_addr.first_chunk().filter(|_| address.sll_hatype == libc::ARPHRD_ETHER);
    hardware.copied().ok_or_else(|| io::Error::new(ErrorKind::Unsupported, "its network is neither Ethernet nor WLAN"))
}

#[boxed_async]
impl Interface for Ethernet {
    fn own_addresses(&self) -> ([u8; 6], Ipv4Addr) {
        (self.hardware, self.own)
    }

    fn is_connected(&self) -> io::Result<bool> {
        let is_it = |interface: &if_addrs::Interface| interface.index == Some(self.index) && interface.ip() == self.own;
        Ok(if_addrs::get_if_addrs()?.iter().any(|interface| is_it(interface) && interface.is_oper_up()))
    }

    fn hold(&mut self, lease: Span) -> io::Result<()> {
        self.change(libc::RTM_NEWADDR, libc::NLM_F_CREATE | libc::NLM_F_REPLACE, Some(lease))
    }

    fn release(&mut self) -> io::Result<()> {
        match self.change(libc::RTM_DELADDR, 0, None) {
            Err(error) if error.kind() == ErrorKind::AddrNotAvailable => Ok(()),
            result => result,
        }
    }

    fn broadcast(&mut self, packet: &[u8]) -> io::Result<()> {
        let to = broadcast_address(self.index);
        // SAFETY: the packet and the address are valid, and have these sizes.
        let sent = unsafe {
            let to = (&raw const to).cast();
            libc::sendto(self.arp.as_raw_fd(), packet.as_ptr().cast(), packet.len(), 0, to, LINK_ADDRESS_BYTES)
        };
        if sent < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
    }

    async fn receive(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.arp.async_io(Interest::READABLE, |mut socket| socket.read(into)).await
    }
}

impl Drop for Ethernet {
    fn drop(&mut self) {
        if let Err(error) = self.release() {
            tracing::debug!(%error, "the site's address is not released; it ends with its lease");
        }
    }
}
