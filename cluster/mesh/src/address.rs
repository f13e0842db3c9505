//! Decides when a node has the site's IPv4 address on its interface.
//!
//! The [duty](crate::duties) `address` selects the node. Both sides of a partition hold a duty, but one network must not
//! have an address twice. So the network has the last word, by ARP (RFC 826, RFC 5227):
//!
//! ```text
//!          has the duty            three requests without a response
//!   Idle ───────────────► Asking ───────────────────────────────────► Holding
//!     ▲                     ▲   a majority claims it, or the node has stalled │
//!     └──── loses the duty ─┴─────────────────────────────────────────────────┘
//! ```
//!
//! A node that reaches a majority of its site asks with a *probe*, which has no sender address. Any other node asks with an
//! ordinary request. A holder without a majority releases the address when it hears a probe.
//!
//! Invariants
//! 1. A node never takes an address for which another machine responds.
//! 2. Of two holders that hear each other, one releases the address: the one without a majority, or else the one with the
//!    lower hardware address.
//! 3. The address has a [`LEASE`], so the operating system deletes it when the node is killed or hangs.
//!
//! Time is monotonic.

#[cfg(test)]
mod tests;

use core::net::Ipv4Addr;

use millpond_core::time::{Mono, Span};

/// How often [`Keeper::tick`] is expected.
pub const TICK: Span = Span::from_millis(250);
pub const LEASE: Span = Span::from_secs(3);
const REQUESTS: u32 = 3;
const RENEW_TICKS: u32 = 2;
/// After the first few ticks. Devices and switches that have missed an announcement get the next one.
const ANNOUNCE_TICKS: u32 = 8;
/// A machine that uses the address for this long is not about to release it.
const RIVAL_AFTER: Span = Span::from_secs(8);
/// The pause between requests then, and after a release for a majority.
const PAUSE: Span = Span::from_secs(3);
/// Ethernet, IPv4, and the lengths of their addresses.
const HEADER: [u8; 6] = [0, 1, 8, 0, 6, 4];
const REQUEST: [u8; 2] = [0, 1];
pub const PACKET_BYTES: usize = 28;

pub type HardwareAddress = [u8; 6];

/// A machine in the network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Station {
    pub hardware: HardwareAddress,
    pub ip: Ipv4Addr,
}

/// How the node stands in its site.
#[derive(Clone, Copy, Debug, Default)]
pub struct Standing {
    pub has_duty: bool,
    pub has_majority: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Adds the address to the interface, or renews its lease.
    Hold,
    Release,
    Broadcast([u8; PACKET_BYTES]),
}

#[derive(Debug)]
pub struct Keeper {
    own: Station,
    address: Ipv4Addr,
    state: State,
    has_majority: bool,
    rival: Option<Rival>,
}

#[derive(Clone, Copy, Debug)]
enum State {
    Idle,
    Asking { from: Mono, requests: u32 },
    Holding { ticks: u32, ticked: Mono },
}

/// Another machine that uses the address.
#[derive(Clone, Copy, Debug)]
struct Rival {
    hardware: HardwareAddress,
    first: Mono,
    last: Mono,
}

/// The sender of a request or a reply, and the address that it is about.
fn decode(packet: &[u8]) -> Option<(Station, Ipv4Addr)> {
    let (_operation, rest) = packet.strip_prefix(&HEADER)?.split_first_chunk::<2>()?;
    let (hardware, rest) = rest.split_first_chunk::<6>()?;
    let (ip, rest) = rest.split_first_chunk::<4>()?;
    let target = rest.get(6..)?.first_chunk::<4>()?;
    Some((Station { hardware: *hardware, ip: Ipv4Addr::from(*ip) }, Ipv4Addr::from(*target)))
}

fn request(sender: Station, target: Ipv4Addr) -> [u8; PACKET_BYTES] {
    let mut packet = [0; PACKET_BYTES];
    packet[..6].copy_from_slice(&HEADER);
    packet[6..8].copy_from_slice(&REQUEST);
    packet[8..14].copy_from_slice(&sender.hardware);
    packet[14..18].copy_from_slice(&sender.ip.octets());
    packet[24..].copy_from_slice(&target.octets());
    packet
}

impl Keeper {
    pub fn new(own: Station, address: Ipv4Addr) -> Keeper {
        Keeper { own, address, state: State::Idle, has_majority: false, rival: None }
    }

    pub fn is_holding(&self) -> bool {
        matches!(self.state, State::Holding { .. })
    }

    /// Another machine that has been using the address for a while.
    pub fn rival(&self) -> Option<HardwareAddress> {
        self.rival.filter(|rival| rival.last.since(rival.first) >= RIVAL_AFTER).map(|rival| rival.hardware)
    }

    pub fn tick(&mut self, now: Mono, standing: Standing, effects: &mut Vec<Effect>) {
        self.has_majority = standing.has_majority;
        self.rival.take_if(|rival| !standing.has_duty || now.since(rival.last) >= RIVAL_AFTER);
        match self.state {
            _ if !standing.has_duty => self.release(State::Idle, effects),
            State::Idle => self.ask(now, 0, effects),
            State::Asking { from, .. } if now < from => {}
            // The responses to its requests may be older than what has happened since.
            State::Asking { from, .. } if now.since(from) >= LEASE => self.ask(now, 0, effects),
            State::Asking { requests, .. } if requests < REQUESTS => self.ask(now, requests, effects),
            State::Asking { .. } => self.hold(now, 0, effects),
            // The lease may have ended, and another node may have taken over.
            State::Holding { ticked, .. } if now.since(ticked) >= LEASE => {
                self.release(State::Asking { from: now, requests: 0 }, effects);
            }
            State::Holding { ticks, .. } => self.hold(now, ticks, effects),
        }
    }

    /// An ARP packet has arrived.
    pub fn heard(&mut self, now: Mono, packet: &[u8], effects: &mut Vec<Effect>) {
        let Some((sender, target)) = decode(packet).filter(|(sender, _)| sender.hardware != self.own.hardware) else {
            return;
        };
        let is_use = sender.ip == self.address;
        let is_probe = sender.ip.is_unspecified() && target == self.address;
        if is_use && !matches!(self.state, State::Idle) {
            let first = self.rival.filter(|rival| rival.hardware == sender.hardware).map_or(now, |rival| rival.first);
            self.rival = Some(Rival { hardware: sender.hardware, first, last: now });
        }
        let is_outranked = is_probe || is_use && sender.hardware > self.own.hardware;
        match self.state {
            State::Asking { from, .. } if is_use => {
                let next = if self.rival().is_some() { now.after(PAUSE) } else { now };
                self.state = State::Asking { from: next.max(from), requests: 0 };
            }
            State::Holding { .. } if is_outranked && !self.has_majority => {
                self.release(State::Asking { from: now.after(PAUSE), requests: 0 }, effects);
            }
            _ => {}
        }
    }

    fn ask(&mut self, now: Mono, requests: u32, effects: &mut Vec<Effect>) {
        self.broadcast(if self.has_majority { Ipv4Addr::UNSPECIFIED } else { self.own.ip }, effects);
        self.state = State::Asking { from: now, requests: requests + 1 };
    }

    fn hold(&mut self, now: Mono, ticks: u32, effects: &mut Vec<Effect>) {
        if ticks.is_multiple_of(RENEW_TICKS) {
            effects.push(Effect::Hold);
        }
        if ticks < REQUESTS || ticks.is_multiple_of(ANNOUNCE_TICKS) {
            if self.has_majority && self.rival.is_some() {
                self.broadcast(Ipv4Addr::UNSPECIFIED, effects);
            }
            self.broadcast(self.address, effects);
        }
        self.state = State::Holding { ticks: ticks.wrapping_add(1), ticked: now };
    }

    fn release(&mut self, next: State, effects: &mut Vec<Effect>) {
        if self.is_holding() {
            effects.push(Effect::Release);
        }
        self.state = next;
    }

    fn broadcast(&self, sender: Ipv4Addr, effects: &mut Vec<Effect>) {
        effects.push(Effect::Broadcast(request(Station { ip: sender, ..self.own }, self.address)));
    }
}
