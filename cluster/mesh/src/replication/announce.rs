//! Announces what this node has, and processes the announcements of peers.

use millpond_core::{
    ids::Origin,
    planted::{self, Bug},
    record::Track,
    time::Mono,
};

use super::{Effect, JournalId, Peer, Replication, RunKey, limits::*};
use crate::wire::{HELD_RANGES_MAX, Held};

impl Replication {
    /// Announces everything to a peer.
    pub(super) fn announce_all(&mut self, now: Mono, to: Origin, effects: &mut Vec<Effect>) {
        let me = self.settings.me;
        let is_compared = self.peers.get(&to).is_some_and(Peer::is_compared);
        let own = Track::ALL.map(|track| (me, track)).into_iter().filter(|_| is_compared);
        let copies = self.copies.iter().map(|(key, _)| *key);
        let held: Vec<Held> =
            own.chain(copies).filter_map(|(journal_id, track)| self.held(journal_id, track)).collect();
        if let Some(peer) = self.peers.get_mut(&to) {
            peer.changed.clear();
            peer.announce_all_at = now.after(ANNOUNCE_ALL);
        }
        effects.push(Effect::Announce { to, held });
    }

    /// Announces changes to each peer when they are due.
    pub(super) fn announce_due(&mut self, now: Mono, effects: &mut Vec<Effect>) {
        let up: Vec<Origin> = self.peers.iter().filter(|(_, peer)| peer.is_up).map(|(origin, _)| *origin).collect();
        for to in up {
            let Some(peer) = self.peers.get_mut(&to) else { continue };
            if planted::is(Bug::ForgetToAnnounce) {
                let me = self.settings.me;
                peer.changed.retain(|(journal_id, _), _| *journal_id == me);
            } else if now >= peer.announce_all_at {
                self.announce_all(now, to, effects);
                continue;
            }
            if peer.changed.values().any(|due| *due <= now) {
                let (me, is_compared) = (self.settings.me, peer.is_compared());
                let mut changed = std::mem::take(&mut peer.changed);
                changed.retain(|(journal_id, _), _| is_compared || *journal_id != me);
                let held = changed.keys().filter_map(|(journal_id, track)| self.held(*journal_id, *track)).collect();
                effects.push(Effect::Announce { to, held });
            }
        }
    }

    /// A replica has grown. Schedules an announcement to the peers that may lack the records: soon after a fetched run,
    /// later after a pushed one, which the peers have probably got too.
    pub(super) fn note_change(&mut self, now: Mono, run: RunKey, repaired: bool) {
        let due = now.after(if repaired { ANNOUNCE_SOON } else { ANNOUNCE_LATER });
        let key = (run.journal_id, run.track);
        let lacking: Vec<Origin> = self
            .peers
            .iter()
            .filter(|(origin, peer)| peer.is_up && self.is_for(**origin, run.journal_id.origin, run.track))
            .filter(|(_, peer)| !peer.held.get(&key).is_some_and(|held| held.covered.covers(run.first.0, run.last.0)))
            .map(|(origin, _)| *origin)
            .collect();
        for origin in lacking {
            if let Some(peer) = self.peers.get_mut(&origin) {
                let at = peer.changed.entry(key).or_insert(due);
                *at = due.min(*at);
            }
        }
    }

    pub(super) fn heard(&mut self, now: Mono, from: Origin, held: Vec<Held>, effects: &mut Vec<Effect>) {
        for held in held {
            let Some(peer) = self.peers.get_mut(&from).filter(|peer| peer.is_up) else { return };
            let Some((journal_id, track)) = peer.hear(&held, held.origin == from, now) else { continue };
            if journal_id.origin == self.settings.me.origin {
                let last = held.ranges.last().map_or(0, |(_, last)| *last);
                let covered = &peer.held[&(journal_id, track)].covered;
                if journal_id == self.settings.me {
                    peer.pushes[track as usize].acknowledged(now, covered);
                }
                self.known_of_me(from, journal_id.incarnation, last, effects);
            }
        }
    }

    /// The announcement for one track of a journal. `None` when there is nothing to announce.
    fn held(&self, journal_id: JournalId, track: Track) -> Option<Held> {
        let JournalId { origin, incarnation } = journal_id;
        if journal_id == self.settings.me {
            let ranges = if self.head.0 > 0 { vec![(1, self.head.0)] } else { Vec::new() };
            return Some(Held { origin, incarnation, track, ranges, floor: 0, epoch: None });
        }
        // An empty one replaces what peers knew of a replica that was discarded.
        let copy = self.copies.one(journal_id, track)?;
        let ranges = copy.covered.iter().skip(copy.covered.len().saturating_sub(HELD_RANGES_MAX)).collect();
        Some(Held { origin, incarnation, track, ranges, floor: copy.floor, epoch: None })
    }
}
