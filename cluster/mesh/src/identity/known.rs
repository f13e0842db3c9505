//! What the nodes of a site know about each other's credentials, and who gets the key of the authority.
//!
//! All of it only grows, so nodes tell each other everything, in any order.
//!
//! Invariants
//! 1. The key of the authority goes only to a member that is linked and not revoked.
//! 2. A revoked node that has this key can still issue certificates. From then on a certificate counts only if it has the
//!    key with which its node is listed here.

use std::collections::{BTreeMap, BTreeSet};

use millpond_core::ids::Origin;
use serde::{Deserialize, Serialize};

use super::{Member, REVOKED_MAX, is_name};
use crate::shared::sealing::Secret;

/// The number of nodes that have the key of the authority, unless the configuration names them.
pub const AUTHORITIES: usize = 3;
/// Maximum length of each list.
const LISTED_MAX: usize = 2 * REVOKED_MAX;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Known {
    /// All nodes that were ever admitted.
    pub members: BTreeMap<Origin, Member>,
    /// Those that have got the key of the authority.
    pub authorities: BTreeSet<Origin>,
    /// The keys with which nodes seal entries.
    pub sealing_keys: BTreeSet<Secret>,
}

impl Known {
    /// Adds what another node knows. Returns whether anything is new.
    pub fn merge(&mut self, other: Known) -> bool {
        let size = |known: &Known| known.members.len() + known.authorities.len() + known.sealing_keys.len();
        let before = size(self);
        for (origin, member) in other.members.into_iter().filter(|(_, member)| is_name(&member.node)) {
            if self.members.len() < LISTED_MAX {
                self.members.entry(origin).or_insert(member);
            }
        }
        add(&mut self.authorities, other.authorities);
        add(&mut self.sealing_keys, other.sealing_keys);
        size(self) > before
    }

    /// The only keys that are accepted, once a certificate alone is not enough (invariant 2).
    pub fn admitted(&self, revoked: &BTreeSet<Origin>) -> Option<BTreeMap<Origin, [u8; 32]>> {
        let keys = || self.members.iter().map(|(origin, member)| (*origin, member.public_key)).collect();
        (!self.authorities.is_disjoint(revoked)).then(keys)
    }

    /// The nodes that can invite, renew and revoke.
    pub fn in_office<'a>(&'a self, revoked: &'a BTreeSet<Origin>) -> impl Iterator<Item = Origin> + 'a {
        self.authorities.difference(revoked).copied()
    }

    /// The `linked` peers to which this node gives the key. `named` are the nodes that should have it; without names it
    /// goes to one peer at a time, and only from the first node in office, so that no more get it than needed.
    pub fn heirs(&self, me: Origin, linked: &[Origin], revoked: &BTreeSet<Origin>, named: &[String]) -> Vec<Origin> {
        let candidates =
            linked.iter().copied().filter(|peer| !revoked.contains(peer) && !self.authorities.contains(peer));
        if !named.is_empty() {
            return candidates
                .filter(|peer| self.members.get(peer).is_some_and(|member| named.contains(&member.node)))
                .collect();
        }
        let is_first = self.in_office(revoked).all(|other| other >= me || !linked.contains(&other));
        candidates.take(usize::from(is_first && self.in_office(revoked).count() < AUTHORITIES)).collect()
    }
}

fn add<T: Ord>(all: &mut BTreeSet<T>, more: BTreeSet<T>) {
    for item in more {
        if all.len() < LISTED_MAX {
            all.insert(item);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(number: u8) -> Origin {
        Origin([number; 16])
    }

    fn known(authorities: &[u8]) -> Known {
        let member = |number| (node(number), Member { public_key: [number; 32], node: format!("node-{number}") });
        let authorities = authorities.iter().copied().map(node).collect();
        Known { members: (1..=5).map(member).collect(), authorities, ..Known::default() }
    }

    #[test]
    fn three_nodes_have_the_key_and_a_revoked_one_is_replaced() {
        let (linked, none) = ([2, 3, 4, 5].map(node), BTreeSet::new());
        assert_eq!(known(&[1]).heirs(node(1), &linked, &none, &[]), [node(2)]);
        assert_eq!(known(&[1, 2, 3]).heirs(node(1), &linked, &none, &[]), []);
        assert_eq!(known(&[1, 2, 3]).heirs(node(1), &linked, &[node(2)].into(), &[]), [node(4)]);
        assert_eq!(known(&[1, 2]).heirs(node(2), &[1, 3].map(node), &none, &[]), [], "the first one decides");
        assert_eq!(known(&[1, 2]).heirs(node(2), &[node(3)], &none, &[]), [node(3)], "unless it is away");
    }

    #[test]
    fn names_replace_the_first_three() {
        assert_eq!(known(&[1]).heirs(node(1), &[2, 3, 5].map(node), &BTreeSet::new(), &["node-5".into()]), [node(5)]);
    }

    #[test]
    fn after_an_authority_is_revoked_only_listed_keys_count_and_none_is_replaced() {
        let mut site = known(&[1, 2]);
        assert_eq!(site.admitted(&[node(3)].into()), None);
        let mut forged = known(&[]);
        forged.members.insert(node(1), Member { public_key: [9; 32], node: "node-1".into() });
        assert!(!site.merge(forged));
        assert_eq!(site.admitted(&[node(2)].into()).unwrap()[&node(1)], [1; 32]);
    }
}
