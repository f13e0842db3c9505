//! The state of a peer.

use std::collections::BTreeMap;

use millpond_core::{ids::Seq, ranges::RangeSet, record::Track, time::Mono};

use super::{JournalId, limits::*, push::Pushes};
use crate::wire::Held;

#[derive(Debug)]
pub(super) struct Peer {
    pub is_up: bool,
    is_compared: bool,
    /// What it has announced since the link came up.
    pub held: BTreeMap<(JournalId, Track), Heard>,
    /// Whether it could store all events of a journal. Earlier versions do not tell.
    pub has_room: BTreeMap<JournalId, bool>,
    /// The pushes to it, by track.
    pub pushes: [Pushes; 2],
    /// How far the records of its own journal may be fetched, by track.
    pub settled: [Option<Settled>; 2],
    /// Changes here that were not announced to it yet, and when the announcement is due.
    pub changed: BTreeMap<(JournalId, Track), Mono>,
    pub announce_all_at: Mono,
    /// Nothing is fetched from it before this time.
    pub rests_until: Mono,
    pub failures: u32,
}

/// What it has of one track of a journal.
#[derive(Clone, Debug, Default)]
pub(super) struct Heard {
    pub covered: RangeSet,
    pub floor: u64,
    /// The records that can be fetched from it, without those that it has deleted or turned out not to have.
    pub offered: RangeSet,
}

/// Pushed runs and announcements are sent separately, so an announced record may still be pushed. It is fetched only
/// after some time. Records up to the first announcement on a link are never pushed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Settled {
    pub upto: u64,
    seen: u64,
    seen_at: Mono,
    /// The highest announced number. Its wait begins when that of `seen` has ended.
    newest: u64,
}

impl Settled {
    fn new(last: u64, now: Mono) -> Settled {
        Settled { upto: last, seen: last, seen_at: now, newest: last }
    }

    /// Notes that the peer has numbers up to `last`.
    fn see(&mut self, last: u64, now: Mono) {
        self.newest = self.newest.max(last);
        self.pass(now);
    }

    pub fn pass(&mut self, now: Mono) {
        if now >= self.seen_at.after(LIVE_GRACE) {
            self.upto = self.seen;
        }
        if self.seen == self.upto && self.newest > self.seen {
            (self.seen, self.seen_at) = (self.newest, now);
        }
    }
}

impl Peer {
    /// The state of a peer whose link has just come up, when this node's journal ends at `head`.
    pub fn up(now: Mono, head: Seq) -> Peer {
        Peer {
            is_up: true,
            is_compared: false,
            held: BTreeMap::new(),
            has_room: BTreeMap::new(),
            pushes: [Pushes::after(head), Pushes::after(head)],
            settled: [None; 2],
            changed: BTreeMap::new(),
            announce_all_at: now.after(ANNOUNCE_ALL),
            rests_until: now,
            failures: 0,
        }
    }

    /// Whether it is connected, and its replica of this node's journal was compared with the journal.
    pub fn is_compared(&self) -> bool {
        self.is_up && self.is_compared
    }

    /// Whether it has stopped to acknowledge pushes, because of its link or its disk.
    pub fn is_stalled(&self) -> bool {
        self.pushes.iter().any(|pushes| pushes.is_stalled)
    }

    /// Its replica does not differ from this node's journal, which ends at `head`. It fetches earlier records itself.
    pub fn compared(&mut self, head: Seq) {
        self.is_compared = true;
        self.pushes.iter_mut().for_each(|pushes| pushes.skip_to(head));
    }

    pub fn compare_again(&mut self) {
        self.is_compared = false;
    }

    pub fn down(&mut self) {
        self.is_up = false;
        self.is_compared = false;
        self.changed.clear();
        self.pushes.iter_mut().for_each(Pushes::forget);
    }

    /// Applies an announcement. `None` when it is malformed or exceeds a limit.
    pub fn hear(&mut self, held: &Held, own: bool, now: Mono) -> Option<(JournalId, Track)> {
        let journal_id = JournalId { origin: held.origin, incarnation: held.incarnation };
        let key = (journal_id, held.track);
        let sound = held.ranges.iter().all(|(first, last)| 1 <= *first && first <= last && *last < u64::MAX);
        if !sound || held.ranges.len() > RANGES_MAX {
            return None;
        }
        if self.held.len() >= 2 * JOURNALS_MAX && !self.held.contains_key(&key) {
            return None;
        }
        let covered: RangeSet = held.ranges.iter().copied().collect();
        let mut offered = covered.clone();
        offered.remove(0, held.floor);
        // Records of earlier journals are never pushed.
        let is_later = |known: &JournalId| {
            known.origin == journal_id.origin && *known > journal_id && !known.incarnation.is_branch()
        };
        if own && !journal_id.incarnation.is_branch() && !self.held.keys().any(|(known, _)| is_later(known)) {
            let last = covered.last();
            match &mut self.settled[held.track as usize] {
                Some(settled) => settled.see(last, now),
                first => *first = Some(Settled::new(last, now)),
            }
        }
        self.held.insert(key, Heard { covered, floor: held.floor, offered });
        Some(key)
    }

    pub fn offers(&self, journal_id: JournalId, track: Track) -> Option<&RangeSet> {
        self.held.get(&(journal_id, track)).filter(|_| self.is_up).map(|heard| &heard.offered)
    }
}
