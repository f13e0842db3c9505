//! Which node does the work that only one should do: polling a source, forwarding a lost node's records, opening the waves
//! of a rollout, fetching from another site.
//!
//! Each node reports the duties that it offers, and those that it holds. Peers pass a report on, so that it also reaches a
//! node without a link to its author. A duty that no live node holds goes to the best of its live candidates, by
//! [`placement::score`]. The holder keeps it until it fails, stops offering it, or passes it on. A node that has
//! passed it on recently, or knows that it cannot do it, is the last choice. When a partition heals,
//! the better of two holders keeps it. Time is monotonic.
//!
//! So a duty is done at least once, and on both sides of a partition. Its results must tolerate that: polled readings are
//! numbered by time slot, and items for sinks keep the keys of their origin. What may happen only once needs the
//! [`promises`](crate::promises) of a majority.
//!
//! Invariants
//! 1. A node takes a duty only when it has heard the reports of all members, or has waited for them.
//! 2. A node that returns takes nothing from a live holder.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use millpond_core::{
    duty::{Duty, Holding},
    ids::Origin,
    time::{Mono, Span},
};
use serde::{Deserialize, Serialize};

use crate::{membership::MEMBERS_MAX, placement};

/// A new duty is offered this long before it is taken. Otherwise the node at which it was configured would get it.
const HEARING: Span = Span::from_millis(400);
/// How long a node that has passed a duty on is its last choice.
const PASSED_FOR: Span = Span::from_secs(600);
/// Maximum number of duties in a report.
const DUTIES_MAX: usize = 16_384;

/// How a node stands to a duty that it offers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stance {
    pub holds: bool,
    /// It has held the duty recently and could not do it, or knows that it cannot do it now.
    pub has_passed: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    pub of: Origin,
    pub duties: Vec<(Duty, Stance)>,
}

/// A duty of the site, for operators.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Assignment {
    pub holders: Vec<Origin>,
    pub candidates: Vec<Origin>,
}

#[derive(Debug)]
pub struct Duties {
    me: Origin,
    own: BTreeMap<Duty, Offer>,
    unable: BTreeSet<Duty>,
    /// The last report of each peer, also of those that are down.
    peers: BTreeMap<Origin, BTreeMap<Duty, Stance>>,
}

#[derive(Debug)]
struct Offer {
    since: Mono,
    holding: Option<Holding>,
    passed_at: Option<Mono>,
    is_unable: bool,
}

impl Offer {
    fn stance(&self) -> Stance {
        Stance { holds: self.holding.is_some(), has_passed: self.passed_at.is_some() || self.is_unable }
    }
}

impl Duties {
    pub fn new(me: Origin) -> Duties {
        Duties { me, own: BTreeMap::new(), unable: BTreeSet::new(), peers: BTreeMap::new() }
    }

    pub fn heard(&mut self, Report { of, duties }: Report) {
        if of != self.me && (self.peers.len() < 4 * MEMBERS_MAX || self.peers.contains_key(&of)) {
            self.peers.insert(of, duties.into_iter().take(DUTIES_MAX).collect());
        }
    }

    /// The peer runs a version without duties, or is no member any more.
    pub fn forget(&mut self, peer: Origin) {
        self.peers.remove(&peer);
    }

    pub fn has_heard(&self, peer: Origin) -> bool {
        self.peers.contains_key(&peer)
    }

    /// This node's report, or the last one of a peer.
    pub fn report(&self, of: Origin) -> Option<Report> {
        let duties = match self.peers.get(&of) {
            _ if of == self.me => self.own.iter().map(|(duty, offer)| (duty.clone(), offer.stance())).collect(),
            reported => reported?.iter().map(|(duty, stance)| (duty.clone(), *stance)).collect(),
        };
        Some(Report { of, duties })
    }

    /// Gives up a duty that this node cannot do.
    pub fn pass(&mut self, now: Mono, duty: &Duty) {
        if let Some(offer) = self.own.get_mut(duty) {
            offer.passed_at = Some(now);
        }
    }

    /// Sets the duties that this node cannot do now.
    pub fn set_unable(&mut self, unable: BTreeSet<Duty>) {
        self.unable = unable;
    }

    /// Decides which of the `offered` duties this node holds. `live` are the peers that are not down; `None` while their
    /// reports are awaited. Returns whether this node's report has changed.
    pub fn review(&mut self, now: Mono, offered: &BTreeSet<Duty>, live: Option<&[Origin]>) -> bool {
        let before = self.own.len();
        self.own.retain(|duty, _| offered.contains(duty));
        let mut has_changed = self.own.len() != before || self.own.len() != offered.len();
        if has_changed {
            for duty in offered {
                self.own.entry(duty.clone()).or_insert(Offer {
                    since: now,
                    holding: None,
                    passed_at: None,
                    is_unable: false,
                });
            }
        }
        // A peer that returns may have been restarted. If it still holds a duty, it reports that again.
        let down = self.peers.iter_mut().filter(|(peer, _)| live.is_some_and(|live| !live.contains(peer)));
        down.flat_map(|(_, all)| all.values_mut()).for_each(|stance| stance.holds = false);
        let own_groups = groups(self.own.iter().map(|(duty, offer)| (duty, offer.stance())));
        let peers = live.unwrap_or_default().iter().filter_map(|peer| Some((*peer, self.peers.get(peer)?)));
        let peers: Vec<_> =
            peers.map(|(peer, all)| (peer, all, groups(all.iter().map(|(duty, of)| (duty, *of))))).collect();
        for (duty, offer) in &mut self.own {
            let reported = offer.stance();
            let was_unable = std::mem::replace(&mut offer.is_unable, self.unable.contains(duty));
            // What made it fail has probably ended.
            if was_unable && !offer.is_unable {
                offer.passed_at = None;
            }
            let stance = offer.stance();
            let score = |node| (placement::score(Origin(u128::from(duty.group).to_le_bytes()), node), node);
            let rivals = peers.iter().filter(|_| !duty.is_of_box);
            let rivals = rivals
                .filter_map(|(peer, all, groups)| Some((*peer, *all.get(duty)?, groups.contains_key(&duty.group))));
            let rivals: Vec<(Origin, Stance, bool)> = rivals.collect();
            let rank = |(node, stance, has_group): (Origin, Stance, bool)| (!stance.has_passed, has_group, score(node));
            let has_fresh_rival = rivals.iter().any(|(_, stance, _)| !stance.has_passed);
            let holds = if stance.holds {
                let passes_on = (offer.passed_at == Some(now) || offer.is_unable) && has_fresh_rival;
                !passes_on && !rivals.iter().any(|(peer, stance, _)| stance.holds && score(*peer) > score(self.me))
            } else {
                let own = rank((self.me, stance, own_groups.contains_key(&duty.group)));
                let was_heard = live.is_some_and(|live| live.is_empty() || now.since(offer.since) >= HEARING);
                duty.is_of_box || was_heard && rivals.iter().all(|rival| !rival.1.holds && rank(*rival) < own)
            };
            // The rest of its group may work here.
            let can_pass = has_fresh_rival && own_groups.get(&duty.group).is_none_or(|held| *held == 1);
            offer.holding = holds.then_some(Holding { can_pass });
            offer.passed_at.take_if(|at| now.since(*at) >= PASSED_FOR);
            has_changed |= offer.stance() != reported || offer.passed_at == Some(now);
        }
        has_changed
    }

    /// The duties of this node.
    pub fn held(&self) -> BTreeMap<Duty, Holding> {
        self.own.iter().filter_map(|(duty, offer)| Some((duty.clone(), offer.holding?))).collect()
    }

    /// Whether no other node can hold a duty of this kind and name. `members` are all peers, also those that are down.
    pub fn is_exclusive(&self, kind: &str, name: &str, mut members: impl Iterator<Item = Origin>) -> bool {
        let is_it = |duty: &Duty| duty.kind == kind && duty.name == name;
        self.own.keys().any(|duty| is_it(duty) && duty.is_of_box)
            || members.all(|peer| self.peers.get(&peer).is_some_and(|all| !all.keys().any(is_it)))
    }

    /// The names of the duties of a kind that peers offer, each with one of these peers: a `live` one, if there is any.
    pub fn offered_by_peers(&self, kind: &str, live: &[Origin]) -> BTreeMap<String, Origin> {
        let first = Duty { group: 0, ..Duty::new(kind, "") };
        let mut offered = BTreeMap::new();
        for (peer, all) in &self.peers {
            for (duty, _) in all.range(&first..).take_while(|(duty, _)| duty.kind == kind) {
                let chosen = offered.entry(duty.name.clone()).or_insert(*peer);
                if live.contains(peer) {
                    *chosen = *peer;
                }
            }
        }
        offered
    }

    /// All duties that a member offers. Those of nodes that are not `live` have no holder there.
    pub fn all(&self, live: &[Origin]) -> BTreeMap<Duty, Assignment> {
        let mut all: BTreeMap<Duty, Assignment> = BTreeMap::new();
        for node in std::iter::once(&self.me).chain(self.peers.keys()) {
            for (duty, stance) in self.report(*node).into_iter().flat_map(|report| report.duties) {
                let assignment = all.entry(duty).or_default();
                assignment.candidates.push(*node);
                assignment.holders.extend((stance.holds && (*node == self.me || live.contains(node))).then_some(*node));
            }
        }
        all
    }
}

/// How many duties of each group a node holds.
fn groups<'a>(duties: impl Iterator<Item = (&'a Duty, Stance)>) -> BTreeMap<u64, usize> {
    let mut held = BTreeMap::new();
    duties.filter(|(_, stance)| stance.holds).for_each(|(duty, _)| *held.entry(duty.group).or_default() += 1);
    held
}
