//! Which nodes store the events of a journal now.

use millpond_core::{
    ids::{Incarnation, Origin},
    planted::{self, Bug},
    record::Track,
};

use super::{JournalId, Replication, limits::COPY_AGAIN_AFTER};
use crate::placement;

impl Replication {
    /// The nodes that should store the raw records of an origin now, best first. An origin that has been down for some
    /// time has one more, in place of its own journal. For each of them that lacks room there is one more that has.
    pub fn holders(&self, origin: Origin) -> Vec<Origin> {
        let mut holders = placement::holders(origin, &self.alive, usize::MAX);
        let others = holders.split_off(holders.len().min(self.settings.replicas + usize::from(self.is_gone(origin))));
        let lacking = holders.iter().filter(|holder| self.has_room_for(**holder, origin) == Some(false)).count();
        holders
            .extend(others.into_iter().filter(|other| self.has_room_for(*other, origin) == Some(true)).take(lacking));
        holders
    }

    /// Whether a node could store all journals of an origin. `None` when that is not known.
    fn has_room_for(&self, node: Origin, origin: Origin) -> Option<bool> {
        let journal_id = |incarnation| JournalId { origin, incarnation: Incarnation(incarnation) };
        let journals = journal_id(0)..=journal_id(u32::MAX);
        if node == self.settings.me.origin {
            return self.rooms.range(journals).filter_map(|(journal_id, _)| self.has_room(*journal_id)).min();
        }
        self.peers.get(&node)?.has_room.range(journals).map(|(_, has_room)| *has_room).min()
    }

    fn is_gone(&self, origin: Origin) -> bool {
        let since = self.down_since.get(&origin).copied().or(self.begun);
        !self.alive.contains(&origin)
            && since.is_some_and(|since| self.now.since(since) >= COPY_AGAIN_AFTER)
            && !planted::is(Bug::NoSecondCopy)
    }

    /// The peers to which this node pushes its events: its holders, and as many more as it takes to have `replicas` that
    /// store them now. Other nodes cannot know these, because they depend on this node's links.
    pub(super) fn recipients(&self) -> Vec<Origin> {
        let me = self.settings.me.origin;
        let (mut recipients, mut wanted) = (self.holders(me), self.settings.replicas);
        for peer in placement::holders(me, &self.compared_peers(), usize::MAX) {
            if wanted == 0 || planted::is(Bug::OnlyPlacedHolders) {
                break;
            }
            wanted -= usize::from(!self.peers[&peer].is_stalled());
            if !recipients.contains(&peer) {
                recipients.push(peer);
            }
        }
        recipients
    }

    pub(super) fn members_changed(&mut self, alive: Vec<Origin>) {
        let (me, now) = (self.settings.me.origin, self.now);
        let before = self.holders(me);
        let left: Vec<Origin> = self.alive.iter().copied().filter(|origin| !alive.contains(origin)).collect();
        self.down_since.retain(|origin, _| !alive.contains(origin));
        self.down_since.extend(left.iter().map(|origin| (*origin, now)));
        self.alive = alive;
        // New holders learn at once which records exist. After a failure, all peers learn who has those of that node.
        let holders = self.holders(me);
        for (origin, peer) in &mut self.peers {
            if !left.is_empty() || holders.contains(origin) && !before.contains(origin) {
                peer.announce_all_at = now;
            }
        }
    }

    /// Whether this node should store a track of a journal.
    pub(super) fn is_for_me(&self, journal_id: JournalId, track: Track) -> bool {
        let me = self.settings.me;
        if journal_id.origin != me.origin {
            return self.is_for(me.origin, journal_id.origin, track);
        }
        // After a repair, the node's own store has the records of earlier incarnations.
        let is_lost = journal_id.incarnation.store() != me.incarnation.store() && !planted::is(Bug::NoSecondCopy);
        is_lost || journal_id != me && self.copies.one(journal_id, track).is_some()
    }

    /// Whether a node should store a track of another origin.
    pub(super) fn is_for(&self, node: Origin, origin: Origin, track: Track) -> bool {
        node != origin && (track == Track::Results || self.holders(origin).contains(&node))
    }

    /// Whether a peer is the better node to recover a journal from: it has more of its events, or the same ones and a
    /// higher score. So a node does not replay a replica again and again while it copies it.
    pub fn has_better_replica(&self, journal_id: JournalId) -> bool {
        let (here, known) = (self.copies.offered(journal_id, Track::Raw), self.copies.stored(journal_id, Track::Raw));
        let rank = |node: Origin| (node != journal_id.origin, placement::score(journal_id.origin, node));
        let mut peers = self.peers.iter().filter(|(origin, _)| **origin != journal_id.origin);
        peers.any(|(origin, peer)| {
            peer.offers(journal_id, Track::Raw).is_some_and(|there| {
                there.includes(&here) && (!known.includes(there) || rank(*origin) > rank(self.settings.me.origin))
            })
        })
    }
}
