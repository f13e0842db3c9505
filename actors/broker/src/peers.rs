//! What a node sends its peers, and what they have confirmed.
//!
//! There is one message. It has all facts that the receiver may lack, from any log, and leaves when they are on the
//! sender's disk. So it is also the confirmation of all that the sender has.

use std::collections::{BTreeMap, BTreeSet};

use millpond_core::{
    ids::Origin,
    time::{Mono, Span},
};

use crate::{
    interface::Site,
    planted::{self, Bug},
    replica::{Changes, Difference, Replica},
    stamp::{LogId, Stamp, Vector},
};

/// A peer hears from this node at least this often, so a lost message is noticed.
const HEARTBEAT: Span = Span::from_secs(1);

#[derive(Clone, Debug)]
pub struct Sync {
    from: LogId,
    difference: Difference,
    /// Counts how often the sender has had to go back.
    round: u64,
    /// The receiver's round in which a message did not fit, because one before it was lost.
    missed: Option<u64>,
    /// The nodes that are up for the sender.
    up: BTreeSet<Origin>,
}

#[derive(Debug, Default)]
pub struct Peers {
    site: Site,
    all: BTreeMap<Origin, Peer>,
}

#[derive(Debug, Default)]
struct Peer {
    log: Option<LogId>,
    /// What it has if nothing was lost. `None` until it has said.
    expected: Option<Vector>,
    /// This node's vector in its last message. `None` when another one is due in any case.
    told: Option<Vector>,
    told_at: Mono,
    round: u64,
    missed: Option<u64>,
    /// It has this on its disk, and this node has all of it too.
    confirmed: Vector,
    confirmed_at: Option<Mono>,
    up: BTreeSet<Origin>,
    /// When it was last up, for this node or for one that is.
    alive_at: Mono,
}

impl Peers {
    pub fn site(&self) -> &Site {
        &self.site
    }

    pub fn set_site(&mut self, now: Mono, site: Site) {
        self.all.retain(|node, _| site.members.contains(node));
        for node in &site.members {
            self.all.entry(*node).or_insert_with(|| Peer { alive_at: now, ..Peer::default() });
        }
        self.site = site;
        self.note_alive(now);
    }

    /// Expected with every tick.
    pub fn note_alive(&mut self, now: Mono) {
        let alive = Vec::from_iter(self.all.keys().copied().filter(|node| self.is_alive(*node)));
        for (_, peer) in self.all.iter_mut().filter(|(node, _)| alive.contains(node)) {
            peer.alive_at = now;
        }
    }

    pub fn receive(&mut self, now: Mono, sync: Sync, replica: &mut Replica) -> Option<Changes> {
        let Sync { from, difference, round, missed, up } = sync;
        let peer = self.all.get_mut(&from.node)?;
        if peer.log != Some(from) {
            // Its disk may be another one now.
            *peer = Peer { log: Some(from), round: peer.round + 1, alive_at: peer.alive_at, ..Peer::default() };
        } else if missed == Some(peer.round) {
            peer.round += 1;
            peer.expected = None;
            peer.told = None;
        }
        peer.up = up;
        peer.expected.get_or_insert_default().join(&difference.vector);

        let vector = difference.vector.clone();
        let changes = replica.join(difference);
        if changes.is_some() || planted::is(Bug::ConfirmWithoutCatchingUp) {
            peer.confirmed.join(&vector);
            peer.confirmed_at = Some(now);
        }
        if changes.is_none() {
            peer.missed = Some(round);
            peer.told = None;
        }
        changes
    }

    /// The messages that are due. They may leave when the disk has all that the replica has now.
    pub fn due(&mut self, now: Mono, replica: &Replica) -> Vec<(Origin, Sync)> {
        let mut due = Vec::new();
        let vector = replica.vector();
        for (node, peer) in self.all.iter_mut().filter(|(node, _)| self.site.up.contains(node)) {
            if peer.told.as_ref() == Some(vector) && now.since(peer.told_at) < HEARTBEAT {
                continue;
            }
            let difference = replica.difference(peer.expected.as_ref().unwrap_or(vector));
            if let Some(expected) = &mut peer.expected {
                expected.join(vector);
            }
            peer.told = Some(vector.clone());
            peer.told_at = now;
            let up = self.site.up.clone();
            due.push((
                *node,
                Sync { from: replica.log(), difference, round: peer.round, missed: peer.missed.take(), up },
            ));
        }
        due
    }

    pub fn has_confirmed(&self, node: Origin, stamp: Stamp) -> bool {
        self.all.get(&node).is_some_and(|peer| peer.confirmed.covers(stamp))
    }

    pub fn has_copies(&self, stamp: Stamp) -> bool {
        self.all.values().filter(|peer| peer.confirmed.covers(stamp)).count() >= self.site.copies
    }

    pub fn have_all_up_confirmed(&self, stamp: Stamp) -> bool {
        self.site.up.iter().all(|node| self.has_confirmed(*node, stamp))
    }

    /// What all members have of `written`. No fact that is concurrent with one of these is still unknown here.
    pub fn stable(&self, written: &Vector) -> Vector {
        let mut stable = written.clone();
        self.all.values().for_each(|peer| stable.meet(&peer.confirmed));
        stable
    }

    /// Whether each member has brought this node up to date within `span`.
    pub fn were_all_heard(&self, now: Mono, span: Span) -> bool {
        self.all.values().all(|peer| peer.confirmed_at.is_some_and(|at| now.since(at) <= span))
    }

    /// Whether this node has the state of any peer, or has none that could have one.
    pub fn is_informed(&self) -> bool {
        self.all.is_empty() || self.all.values().any(|peer| peer.confirmed_at.is_some())
    }

    /// Whether `me` is the first of the nodes that are up, and has their state.
    pub fn is_deputy(&self, me: Origin) -> bool {
        self.site.up.iter().all(|node| me < *node && self.all.get(node).is_some_and(|peer| peer.confirmed_at.is_some()))
    }

    pub fn is_outnumbered(&self) -> bool {
        2 * (self.site.up.len() + 1) < self.all.len() + 1
    }

    /// Whether any two sets of nodes that make a fact safe have a node in common.
    pub fn do_copies_overlap(&self) -> bool {
        2 * (self.site.copies + 1) > self.all.len() + 1
    }

    /// When a node was last up. `None` for one that is no member.
    pub fn alive_at(&self, node: Origin) -> Option<Mono> {
        self.all.get(&node).map(|peer| peer.alive_at)
    }

    fn is_alive(&self, node: Origin) -> bool {
        let sees_it = |up: &Origin| *up == node || self.all.get(up).is_some_and(|peer| peer.up.contains(&node));
        self.site.up.iter().any(sees_it)
    }
}
