//! The members of the site: those that gossip knows, and those of the roster.

use core::net::SocketAddr;

use millpond_core::{
    ids::Origin,
    planted::{self, Bug},
    time::{Mono, Span},
};
use rand::RngExt;

use super::{Effect, MeshCore};
use crate::{
    membership::{Health, MEMBERS_MAX, Member},
    roster::Listed,
};

/// A node that has not been heard of this long after the start is down.
pub(super) const MEETING: Span = Span::from_secs(3);

impl<R: RngExt> MeshCore<R> {
    /// All members except this node, by origin. Those that have not been up since the start are listed as down.
    pub fn members(&self) -> impl Iterator<Item = (&Member, Health)> {
        let unheard = self.listed().filter(|member| self.membership.health(member.origin).is_none());
        let mut all: Vec<_> = self.membership.members().chain(unheard.map(|member| (member, Health::Down))).collect();
        all.sort_by_key(|(member, _)| member.origin);
        all.into_iter()
    }

    /// The members of the roster that are not revoked.
    pub fn listed(&self) -> impl Iterator<Item = &Member> {
        self.roster.iter().filter(|member| !self.links.is_revoked(member.origin))
    }

    /// The other nodes, also those that are down.
    pub fn members_of_site(&self) -> impl Iterator<Item = Origin> {
        self.listed().map(|member| member.origin)
    }

    /// The nodes that were members, and are revoked.
    pub fn removed(&self) -> impl Iterator<Item = &Member> {
        self.roster.iter().filter(|member| self.links.is_revoked(member.origin))
    }

    /// The display name of a node.
    pub fn name_of(&self, origin: Origin) -> String {
        if origin == self.me.origin {
            return self.name.clone();
        }
        let heard = || self.membership.members().map(|(member, _)| member).find(|member| member.origin == origin);
        self.roster.get(origin).or_else(heard).map_or_else(|| origin.short(), |member| member.name.clone())
    }

    /// Whether a node is down. So is one that only records tell of, such as a revoked one.
    pub fn is_down(&self, origin: Origin) -> bool {
        let is_unheard = || self.has_met && self.links.peer(origin).is_none();
        origin != self.me.origin
            && self.membership.health(origin).map_or_else(is_unheard, |health| health == Health::Down)
    }

    /// Whether a peer that cannot be reached is probably alive behind a poor link.
    pub fn is_expected_back(&self, now: Mono, origin: Origin) -> bool {
        self.membership.is_expected_back(now, origin)
    }

    /// Whether this node and the peers that it has a link to are more than half of the site.
    pub fn has_majority(&self) -> bool {
        self.is_majority(self.listed().filter(|member| self.is_reachable(member.origin)).count())
    }

    /// Whether this node and that many peers are more than half of the site.
    pub fn is_majority(&self, peers: usize) -> bool {
        let members = self.listed().count();
        // A new node does not know the size of its site before it has met a member.
        (members > 0 || !self.has_peers || self.roster.iter().next().is_some()) && 2 * (peers + 1) > members + 1
    }

    /// Whether a peer has a link and is not down.
    pub fn is_reachable(&self, origin: Origin) -> bool {
        self.links.peer(origin).is_some() && !self.is_down(origin)
    }

    /// A peer has introduced itself on a link from `peer.addr`, with the members that it knows.
    pub(super) fn greeted(&mut self, peer: Listed, members: Vec<Listed>, effects: &mut Vec<Effect>) {
        let heard = self.membership.members().find(|(member, _)| member.origin == peer.origin);
        let advertised = heard.map(|(member, _)| member.addr).filter(|addr| is_complete(*addr));
        self.list(Listed { addr: advertised.unwrap_or(peer.addr), ..peer }, effects);
        for member in members.into_iter().take(MEMBERS_MAX) {
            if member.origin != self.me.origin && !self.links.is_revoked(member.origin) && self.roster.lacks(&member) {
                self.list(
                    Listed { addr: self.links.address_of(member.origin).unwrap_or(member.addr), ..member },
                    effects,
                );
            }
        }
    }

    /// Gossip reports a member as up. One that listens on all addresses does not name the one to dial.
    pub(super) fn came_up(&mut self, member: Listed, effects: &mut Vec<Effect>) {
        let advertised = Some(member.addr).filter(|addr| is_complete(*addr));
        if let Some(addr) = advertised.or_else(|| self.links.address_of(member.origin)) {
            self.list(Listed { addr, ..member }, effects);
        }
    }

    /// The link to a peer has this address now.
    pub(super) fn moved(&mut self, peer: Origin, addr: SocketAddr, effects: &mut Vec<Effect>) {
        let Some(before) = self.links.moved(peer, addr) else { return };
        if let Some(member) = self.roster.get(peer).filter(|member| member.addr == before) {
            self.list(Listed { addr, ..member.into() }, effects);
        }
    }

    fn list(&mut self, member: Listed, effects: &mut Vec<Effect>) {
        let has_changed = self.roster.seen(&member);
        if self.roster.get(member.origin).is_some() {
            self.links.remember(member.origin, member.addr);
        }
        if has_changed && !planted::is(Bug::ForgetMembers) {
            effects.push(Effect::SaveMember(member));
        }
    }
}

/// A node that listens on all addresses, or on a port that was not chosen at its start, does not know its address.
fn is_complete(addr: SocketAddr) -> bool {
    !addr.ip().is_unspecified() && addr.port() != 0
}
