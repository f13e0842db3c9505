//! Pushes this node's own journal.

use std::collections::VecDeque;

use millpond_core::{
    ids::{Origin, Seq},
    ranges::RangeSet,
    record::Track,
    time::Mono,
};

use super::{Effect, Replication, limits::*, peer::Heard};
use crate::wire::Stored;

/// The pushes of one track to a peer.
#[derive(Debug, Default)]
pub(super) struct Pushes {
    /// Pushed ranges without an acknowledgement, oldest first.
    pub unacknowledged: VecDeque<(u64, u64)>,
    /// The next number to push. Lower numbers were pushed, or are a gap.
    next: u64,
    /// Since when the first of `unacknowledged` has been the first.
    waits_since: Mono,
    pub is_stalled: bool,
    /// The one of `unacknowledged` that fills a gap.
    catching_up: Option<(u64, u64)>,
    /// No gap is filled before this time.
    rests_until: Mono,
}

impl Replication {
    /// Pushes committed records to the nodes that should store them.
    pub(super) fn push(&mut self, now: Mono, effects: &mut Vec<Effect>) {
        let (me, recipients) = (self.settings.me, self.recipients());
        for (to, peer) in self.peers.iter_mut().filter(|(_, peer)| peer.is_compared()) {
            for track in Track::ALL {
                let pushes = &mut peer.pushes[track as usize];
                if track == Track::Raw && !recipients.contains(to) {
                    // If the peer becomes a holder, it fetches the earlier records.
                    pushes.skip_to(self.head);
                } else if self.last[track as usize].0 < pushes.next {
                    // The range has no records of this track. The next push covers it.
                } else if pushes.unacknowledged.len() >= PUSHES_MAX {
                    // The peer is too slow. It learns the head from an announcement and fetches the rest.
                    pushes.skip_to(self.head);
                    let soon = now.after(ANNOUNCE_SOON);
                    peer.changed.entry((me, track)).or_insert(soon);
                } else {
                    let first = Seq(pushes.next);
                    pushes.sent(now, (first.0, self.head.0));
                    pushes.skip_to(self.head);
                    effects.push(Effect::Push { to: *to, track, first, last: self.head });
                }
            }
        }
    }

    /// Fills the gaps that recipients have in the records that are not confirmed. A fetch would begin with the oldest
    /// records, and a peer that stands in for a holder fetches nothing.
    pub(super) fn catch_up(&mut self, now: Mono, effects: &mut Vec<Effect>) {
        if self.confirmed >= self.head {
            return;
        }
        for to in self.recipients() {
            let Some(peer) = self.peers.get_mut(&to).filter(|peer| peer.is_compared()) else { continue };
            for track in Track::ALL {
                let (pushes, heard) = (&mut peer.pushes[track as usize], peer.held.get(&(self.settings.me, track)));
                if let Some((first, last)) = pushes.newest_gap(now, heard, self.confirmed) {
                    pushes.sent(now, (first, last));
                    pushes.catching_up = Some((first, last));
                    effects.push(Effect::Push { to, track, first: Seq(first), last: Seq(last) });
                }
            }
        }
    }

    /// Finds the peers that no longer acknowledge pushes.
    pub(super) fn watch_pushes(&mut self, now: Mono) {
        let patience = if self.settings.is_awaited { STALLED_AFTER } else { PUSH_LOST_AFTER };
        let all = self.peers.values_mut().flat_map(|peer| &mut peer.pushes);
        for pushes in all.filter(|pushes| !pushes.unacknowledged.is_empty()) {
            let waited = now.since(pushes.waits_since);
            pushes.is_stalled |= waited >= patience;
            if waited >= PUSH_LOST_AFTER {
                pushes.forget();
            }
        }
    }

    /// The peers that may get records of this node's journal.
    pub fn compared_peers(&self) -> Vec<Origin> {
        self.peers.iter().filter(|(_, peer)| peer.is_compared()).map(|(origin, _)| *origin).collect()
    }

    pub(super) fn push_failed(&mut self, now: Mono, to: Origin, track: Track) {
        let me = self.settings.me;
        if let Some(peer) = self.peers.get_mut(&to).filter(|peer| peer.is_up) {
            let pushes = &mut peer.pushes[track as usize];
            pushes.skip_to(self.head);
            pushes.forget();
            pushes.is_stalled |= self.settings.is_awaited;
            pushes.rests_until = now.after(RETRY.first);
            peer.changed.insert((me, track), now.after(ANNOUNCE_SOON));
        }
    }

    /// A peer has stored some of this node's records. Returns whether they have filled a gap.
    pub(super) fn peer_stored(&mut self, now: Mono, from: Origin, stored: &[Stored]) -> bool {
        let (me, head, mut has_caught_up) = (self.settings.me, self.head.0, false);
        let Some(peer) = self.peers.get_mut(&from).filter(|peer| peer.is_up) else { return false };
        for stored in stored {
            let ours = (stored.origin, stored.incarnation) == (me.origin, me.incarnation);
            if !ours || stored.first.0 == 0 || stored.last.0 > head {
                continue;
            }
            let heard = peer.held.entry((me, stored.track)).or_default();
            heard.covered.insert(stored.first.0, stored.last.0);
            // Limits the number of gaps. The next announcement contains the omitted ranges again.
            while heard.covered.len() > 2 * RANGES_MAX {
                let lowest = heard.covered.iter().next();
                lowest.into_iter().for_each(|(first, last)| heard.covered.remove(first, last));
            }
            let pushes = &mut peer.pushes[stored.track as usize];
            has_caught_up |= pushes.acknowledged(now, &heard.covered);
            // Also when the push had counted as lost.
            pushes.is_stalled &= !pushes.unacknowledged.is_empty();
        }
        has_caught_up
    }
}

impl Pushes {
    pub fn after(head: Seq) -> Pushes {
        Pushes { next: head.0 + 1, ..Pushes::default() }
    }

    /// Continues after `head`. Earlier records that were not pushed are a gap.
    pub fn skip_to(&mut self, head: Seq) {
        self.next = head.0 + 1;
    }

    /// The unacknowledged pushes are lost.
    pub fn forget(&mut self) {
        self.unacknowledged.clear();
        self.catching_up = None;
    }

    /// The peer has these records. Returns whether the push that fills a gap is among them.
    pub fn acknowledged(&mut self, now: Mono, covered: &RangeSet) -> bool {
        let oldest = self.unacknowledged.front().copied();
        self.unacknowledged.retain(|(first, last)| !covered.covers(*first, *last));
        if self.unacknowledged.front().copied() != oldest {
            (self.waits_since, self.is_stalled) = (now, false);
        }
        self.catching_up.take_if(|(first, last)| covered.covers(*first, *last)).is_some()
    }

    fn sent(&mut self, now: Mono, range: (u64, u64)) {
        if self.unacknowledged.is_empty() {
            self.waits_since = now;
        }
        self.unacknowledged.push_back(range);
    }

    /// The next range after `confirmed` to push again. It is the newest, because a holder fetches from the other end.
    fn newest_gap(&self, now: Mono, heard: Option<&Heard>, confirmed: Seq) -> Option<(u64, u64)> {
        if self.catching_up.is_some() || self.unacknowledged.len() >= PUSHES_MAX || now < self.rests_until {
            return None;
        }
        let (mut known, floor) = heard.map(|heard| (heard.covered.clone(), heard.floor)).unwrap_or_default();
        self.unacknowledged.iter().for_each(|(first, last)| known.insert(*first, *last));
        let (first, last) = known.gaps(confirmed.0.max(floor).saturating_add(1), self.next - 1).pop()?;
        Some((first.max(last.saturating_sub(CATCH_UP_NUMBERS_MAX - 1)), last))
    }
}
