//! Fetches missing records from peers.

use std::{cmp::Reverse, collections::BTreeSet};

use millpond_core::{
    ids::{Origin, Seq},
    ranges::RangeSet,
    record::Track,
    time::{Mono, Span},
};
use rand::RngExt;

use super::{Effect, FetchEnd, FetchId, JournalId, Replication, RunKey, limits::*};
use crate::placement;

/// A running fetch.
#[derive(Debug)]
pub(super) struct Fetching {
    pub from: Origin,
    pub run: RunKey,
    /// Whether any run of it has arrived.
    pub progress: bool,
}

impl Fetching {
    pub fn is_answered_by(&self, run: &RunKey) -> bool {
        (self.run.journal_id, self.run.track) == (run.journal_id, run.track)
            && self.run.first <= run.first
            && run.last <= self.run.last
    }
}

impl Replication {
    /// Starts as many fetches as the limits permit: results before raw events, and one slice of each journal in turn.
    pub(super) fn repair(&mut self, now: Mono, effects: &mut Vec<Effect>) {
        for peer in self.peers.values_mut() {
            peer.settled.iter_mut().flatten().for_each(|settled| settled.pass(now));
        }
        if now < self.rests_until {
            return;
        }
        for track in Track::ALL {
            let mut wanted = self.wanted(track);
            while !wanted.is_empty() && self.has_place(track) {
                wanted.retain(|journal_id| self.has_place(track) && self.fetch_slice(now, *journal_id, track, effects));
            }
        }
    }

    fn has_place(&self, track: Track) -> bool {
        let raw = self.fetches.values().filter(|fetch| fetch.run.track == Track::Raw).count();
        self.fetches.len() < FETCHES_MAX && (track == Track::Results || raw < RAW_FETCHES_MAX)
    }

    /// Journals that a connected peer has and this node should store.
    fn wanted(&self, track: Track) -> BTreeSet<JournalId> {
        let up = self.peers.values().filter(|peer| peer.is_up);
        let journal_ids: BTreeSet<JournalId> = up
            .flat_map(|peer| peer.held.keys())
            .filter(|(_, of)| *of == track)
            .map(|(journal_id, _)| *journal_id)
            .collect();
        journal_ids
            .into_iter()
            .filter(|journal_id| self.is_for_me(*journal_id, track) && !self.copies.is_full(*journal_id))
            .filter(|journal_id| track != Track::Raw || self.rooms.get(journal_id).is_none_or(|room| !room.is_sealing))
            .collect()
    }

    /// Fetches the next slice of a journal, if records are missing and a peer that is not busy has them.
    fn fetch_slice(&mut self, now: Mono, journal_id: JournalId, track: Track, effects: &mut Vec<Effect>) -> bool {
        let Some((from, first, last)) = self.next_slice(now, journal_id, track) else { return false };
        let run = RunKey { journal_id, track, first: Seq(first), last: Seq(last) };
        let id = self.next_fetch;
        self.next_fetch.0 += 1;
        self.fetches.insert(id, Fetching { from, run, progress: false });
        effects.push(Effect::Fetch { id, from, run, bytes_max: FETCH_BYTES });
        true
    }

    fn next_slice(&self, now: Mono, journal_id: JournalId, track: Track) -> Option<(Origin, u64, u64)> {
        let known = self.known(journal_id, track);
        let mut best: Option<(_, Origin, u64, u64)> = None;
        for (origin, peer) in self.peers.iter().filter(|(_, peer)| peer.is_up && peer.rests_until <= now) {
            let load = self.fetches.values().filter(|fetch| fetch.from == *origin).count();
            let Some(offered) = peer.offers(journal_id, track).filter(|_| load < FETCHES_PER_PEER_MAX) else {
                continue;
            };
            let Some((first, last)) = gap(offered, &known, track) else { continue };
            // The most urgent range first, then the peer with the fewest fetches. The score makes different nodes
            // choose different peers.
            let urgency = if track == Track::Raw { first } else { u64::MAX - last };
            let rank = (urgency, load, Reverse(placement::score(self.settings.me.origin, *origin)));
            if best.as_ref().is_none_or(|(other, ..)| rank < *other) {
                best = Some((rank, *origin, first, last));
            }
        }
        let (_, from, first, last) = best?;
        Some(match track {
            Track::Raw => (from, first, last.min(first + (FETCH_NUMBERS_MAX - 1))),
            Track::Results => (from, first.max(last.saturating_sub(FETCH_NUMBERS_MAX - 1)), last),
        })
    }

    /// Records that need no fetch: they are on disk, being fetched, or may still be pushed.
    fn known(&self, journal_id: JournalId, track: Track) -> RangeSet {
        let mut known = self.copies.known(journal_id, track);
        for fetch in
            self.fetches.values().filter(|fetch| (fetch.run.journal_id, fetch.run.track) == (journal_id, track))
        {
            known.insert(fetch.run.first.0, fetch.run.last.0);
        }
        let origin = self.peers.get(&journal_id.origin).filter(|peer| peer.is_up && is_newest(peer, journal_id));
        if let Some(settled) = origin.and_then(|peer| peer.settled[track as usize]) {
            known.insert(settled.upto.saturating_add(1), u64::MAX);
        }
        known
    }

    pub(super) fn fetch_ended(&mut self, now: Mono, id: FetchId, how: FetchEnd) {
        let Some(fetch) = self.fetches.remove(&id) else { return };
        let Some(peer) = self.peers.get_mut(&fetch.from) else { return };
        let mut has_it = true;
        match how {
            FetchEnd::Done => (peer.failures, has_it) = (0, fetch.progress),
            FetchEnd::Unknown => has_it = false,
            FetchEnd::Busy { retry_ms } => {
                let pause = Span::from_millis(retry_ms.into()).clamp(ANNOUNCE_SOON, RETRY.max);
                peer.rests_until = peer.rests_until.max(now.after(pause));
            }
            FetchEnd::Failed => {
                let pause = RETRY.pause(peer.failures, self.jitter.random());
                peer.failures = peer.failures.saturating_add(1);
                peer.rests_until = peer.rests_until.max(now.after(pause));
            }
        }
        if !has_it && let Some(heard) = peer.held.get_mut(&(fetch.run.journal_id, fetch.run.track)) {
            // Until it announces them again.
            heard.offered.remove(fetch.run.first.0, fetch.run.last.0);
        }
    }
}

/// Whether this is the newest journal of the origin. Only records of that one are pushed.
fn is_newest(peer: &super::Peer, journal_id: JournalId) -> bool {
    let newest = peer
        .held
        .keys()
        .filter(|(of, _)| of.origin == journal_id.origin && !of.incarnation.is_branch())
        .map(|(of, _)| of.incarnation)
        .max();
    newest == Some(journal_id.incarnation)
}

/// The most urgent range that is offered and not in `known`.
fn gap(offered: &RangeSet, known: &RangeSet, track: Track) -> Option<(u64, u64)> {
    match track {
        Track::Raw => offered.iter().find_map(|(first, last)| known.gaps(first, last).first().copied()),
        Track::Results => offered.iter().rev().find_map(|(first, last)| known.gaps(first, last).last().copied()),
    }
}
