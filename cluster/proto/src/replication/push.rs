//! Pushes this node's own journal.

use millpond_core::{
    ids::{Origin, Seq},
    record::Track,
    time::Mono,
};

use super::{Effect, Replication, limits::*, peer::Pushes};
use crate::wire::Stored;

impl Replication {
    /// Pushes committed records to the nodes that should store them.
    pub(super) fn push(&mut self, now: Mono, effects: &mut Vec<Effect>) {
        let me = self.settings.me;
        let holders = self.holders(me.origin);
        for (to, peer) in self.peers.iter_mut().filter(|(_, peer)| peer.is_compared()) {
            for track in Track::ALL {
                let pushes = &mut peer.pushes[track as usize];
                if track == Track::Raw && !holders.contains(to) {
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
                    pushes.unacknowledged.push_back((pushes.next, self.head.0));
                    pushes.skip_to(self.head);
                    effects.push(Effect::Push { to: *to, track, first, last: self.head });
                }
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
            pushes.unacknowledged.clear();
            peer.changed.insert((me, track), now.after(ANNOUNCE_SOON));
        }
    }

    /// A peer has stored some of this node's records.
    pub(super) fn peer_stored(&mut self, from: Origin, stored: &[Stored]) {
        let (me, head) = (self.settings.me, self.head.0);
        let Some(peer) = self.peers.get_mut(&from).filter(|peer| peer.is_up) else { return };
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
            let covered = &heard.covered;
            peer.pushes[stored.track as usize].unacknowledged.retain(|(first, last)| !covered.covers(*first, *last));
        }
    }
}

impl Pushes {
    /// Continues after `head`. Earlier records that were not pushed are left to be fetched.
    fn skip_to(&mut self, head: Seq) {
        self.next = head.0 + 1;
    }
}
