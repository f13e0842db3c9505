//! How far this node's records are stored by other nodes.
//!
//! Only records count that were written since the start and are not confirmed yet. No acknowledgement waits for earlier
//! ones, and a new holder may need hours to copy them.
//!
//! A node that continues alone *releases* records that are not confirmed. When a peer returns, acknowledgements wait only
//! for the copies of later ones.

use millpond_core::{
    ids::{Incarnation, Origin, Seq},
    planted::{self, Bug},
    record::Track,
    time::Mono,
};

use super::{Effect, Replication, limits::ALONE_AFTER};

/// For how many peers acknowledgements wait.
#[derive(Debug)]
pub(super) struct Awaited {
    /// `replicas`, or fewer in a site that has lost nodes for good.
    pub wanted: usize,
    /// `replicas`, or fewer in a site that does not have so many peers.
    pub possible: usize,
    /// `wanted`, or for a node that continues alone those of `possible` that store its records.
    pub needed: usize,
    /// Since when fewer than `needed` store records.
    lacking_since: Option<Mono>,
}

impl Awaited {
    pub fn new(replicas: usize) -> Awaited {
        Awaited { wanted: replicas, possible: replicas, needed: replicas, lacking_since: None }
    }

    /// So many peers store records now.
    fn follow(&mut self, now: Mono, working: usize) {
        let working = working.min(self.possible);
        self.needed = self.needed.min(self.possible);
        if working < self.needed && now.since(*self.lacking_since.get_or_insert(now)) < ALONE_AFTER {
            return;
        }
        self.needed = working;
        self.lacking_since = None;
    }
}

impl Replication {
    /// Whether acknowledgements of devices wait for peers at present.
    pub fn holds_acknowledgements(&self) -> bool {
        self.settings.is_awaited && self.released < self.last[Track::Raw as usize]
    }

    /// Later acknowledgements wait for the peers that are there. Earlier records are acknowledged already.
    pub(super) fn begin_to_wait(&mut self, effects: &mut Vec<Effect>) {
        self.settings.is_awaited = self.settings.replicas > 0;
        self.settings.continues_alone = true;
        self.released = self.head;
        effects.push(Effect::Released { head: self.head });
        self.confirm(effects);
    }

    pub(super) fn confirm(&mut self, effects: &mut Vec<Effect>) {
        let confirmed = self.stored_by(self.awaited.wanted, self.confirmed);
        if confirmed > self.confirmed {
            self.confirmed = confirmed;
            self.released = self.released.max(confirmed);
            effects.push(Effect::Confirmed { head: confirmed });
        }
        if !self.settings.continues_alone {
            self.awaited.needed = self.awaited.wanted;
            return;
        }
        let (_, working) = self.confirming_peers();
        self.awaited.follow(self.now, working);
        let released = self.stored_by(self.awaited.needed, self.released);
        if released > self.released {
            self.released = released;
            effects.push(Effect::Released { head: released });
        }
    }

    /// The last record up to which so many peers have all that follow `after`.
    fn stored_by(&self, peers: usize, after: Seq) -> Seq {
        let Some(nth) = peers.checked_sub(1) else { return self.head };
        let tracks = Track::ALL.into_iter().map(|track| {
            let mut ends: Vec<u64> = self
                .peers
                .values()
                .filter(|peer| peer.is_compared())
                .map(|peer| self.stored_end(peer, track, after))
                .collect();
            ends.sort_unstable_by(|a, b| b.cmp(a));
            ends.get(nth).copied().unwrap_or(0)
        });
        Seq(tracks.min().unwrap_or(0))
    }

    /// The last record up to which a peer has everything of a track that follows `after`.
    fn stored_end(&self, peer: &super::Peer, track: Track, after: Seq) -> u64 {
        let heard = peer.held.get(&(self.settings.me, track));
        let after = if planted::is(Bug::HistoryBeforeConfirmation) { 0 } else { after.0 };
        // Records that the peer has deleted since then are not waited for, because it has nothing older.
        let from = after.max(heard.map_or(0, |heard| heard.floor));
        let end = heard.and_then(|heard| heard.covered.range_of(from + 1)).map_or(from, |(_, end)| end);
        // The track has no records after its last one.
        if end >= self.last[track as usize].0 { self.head.0 } else { end.min(self.head.0) }
    }

    /// A peer has records of this node up to `last`.
    pub(super) fn known_of_me(&mut self, by: Origin, incarnation: Incarnation, last: u64, effects: &mut Vec<Effect>) {
        // A restored node may write to an older store than its peers know.
        if incarnation.store() != self.settings.me.incarnation.store() {
            return;
        }
        self.newest = self.newest.max(incarnation);
        let is_more = (incarnation, Seq(last)) > (self.settings.me.incarnation, self.head);
        if is_more && let Some(peer) = self.peers.get_mut(&by).filter(|peer| peer.is_compared()) {
            peer.compare_again();
            effects.push(Effect::Compare { with: by });
        }
    }
}
