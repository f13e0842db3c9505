//! The members of the site, including those that have not been up since this node started.
//!
//! A node learns of a member when it is up, or from the roster of a peer, and saves it. The member stays until it is
//! revoked. So a node that restarts knows whom to dial, who is missing, and how many nodes make a majority.

use core::net::SocketAddr;
use std::collections::BTreeMap;

use millpond_core::ids::Origin;
use serde::{Deserialize, Serialize};

use crate::membership::{MEMBERS_MAX, Member};

/// A member, as it is saved and sent to peers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listed {
    pub origin: Origin,
    /// Where it was last reached.
    pub addr: SocketAddr,
    /// Empty when it is not known.
    pub name: String,
}

/// All members except this node, also the revoked ones: their names still stand for their records.
#[derive(Debug)]
pub struct Roster(BTreeMap<Origin, Member>);

impl Roster {
    pub fn new(saved: &[Listed]) -> Roster {
        Roster(saved.iter().map(|listed| (listed.origin, member_of(listed))).collect())
    }

    pub fn get(&self, origin: Origin) -> Option<&Member> {
        self.0.get(&origin)
    }

    /// By origin.
    pub fn iter(&self) -> impl Iterator<Item = &Member> {
        self.0.values()
    }

    /// This node has seen a member. Returns whether that must be saved.
    pub fn seen(&mut self, listed: &Listed) -> bool {
        if self.0.len() >= MEMBERS_MAX && !self.0.contains_key(&listed.origin) {
            return false;
        }
        let member = member_of(listed);
        self.0.insert(listed.origin, member.clone()) != Some(member)
    }

    /// Whether the entry of a peer's roster has more than this one. What this node has seen itself is never replaced.
    pub fn lacks(&self, listed: &Listed) -> bool {
        self.get(listed.origin).is_none_or(|known| !is_named(known) && !listed.name.is_empty())
    }
}

impl From<&Member> for Listed {
    fn from(member: &Member) -> Listed {
        Listed { origin: member.origin, addr: member.addr, name: member.name.clone() }
    }
}

/// A member without a name was saved by an earlier version, perhaps in another site. It is not sent to peers.
pub fn is_named(member: &Member) -> bool {
    member.name != member.origin.short()
}

fn member_of(Listed { origin, addr, name }: &Listed) -> Member {
    Member::new(*origin, *addr, 0, &if name.is_empty() { origin.short() } else { name.clone() })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listed(number: u8, port: u16, name: &str) -> Listed {
        Listed { origin: Origin([number; 16]), addr: ([127, 0, 0, 1], port).into(), name: name.to_owned() }
    }

    #[test]
    fn only_changes_are_saved() {
        let mut roster = Roster::new(&[listed(1, 1, "north")]);
        let seen = [listed(1, 1, "north"), listed(1, 2, "north"), listed(2, 3, "south"), listed(2, 3, "south")];
        assert_eq!(seen.map(|listed| roster.seen(&listed)), [false, true, true, false]);
    }

    #[test]
    fn a_peer_adds_members_and_names_but_no_addresses() {
        let roster = Roster::new(&[listed(1, 1, "north"), listed(2, 2, "")]);
        assert_eq!(roster.get(Origin([2; 16])).map(|member| member.name.clone()), Some(Origin([2; 16]).short()));
        let of_peer = [listed(1, 9, "north"), listed(2, 2, "south"), listed(3, 3, "west")];
        assert_eq!(of_peer.map(|listed| roster.lacks(&listed)), [false, true, true]);
    }
}
