//! What each journal keeps, so that its replicas keep at least that, and a loss is told from a deletion.
//!
//! The origin describes its journal to all peers. They store that with their replica and pass it on, so it outlasts the
//! origin.

use std::collections::BTreeSet;

use millpond_core::{
    ids::{Origin, Seq},
    ranges::RangeSet,
    record::{Class, Track},
    time::Timestamp,
};
use serde::{Deserialize, Serialize};

use super::{JournalId, Replication, limits::JOURNALS_MAX};

/// An earlier time is that of a clock which was never set: 2020-01-01.
const PLAUSIBLE_MS: i64 = 1_577_836_800_000;
/// The last deleted record of a journal of which retention has left nothing.
const ALL_DELETED: u64 = u64::MAX - 1;

/// What the retention of a journal has left of it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Kept {
    /// By class, the last record that is deleted.
    pub deleted: [u64; 4],
    /// How many later numbers lie in gaps: their events were older than those of earlier records.
    #[serde(skip_serializing_if = "is_zero")]
    pub in_gaps: u64,
    /// The first record that the aggregates of hours have, if events are deleted that they have.
    pub aggregated: Option<u64>,
    /// By class. `None` for an origin of an earlier version.
    pub limits: Option<[Limit; 4]>,
    /// The size of its events and their aggregates, and of the events that are not sealed.
    pub bytes: u64,
    pub unsealed_bytes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limit {
    pub max_bytes: u64,
    pub max_age_ms: i64,
}

/// What the site knows of a journal besides its records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct JournalInfo {
    pub kept: Kept,
    /// Events up to this record were acknowledged, or were in a replica.
    pub acknowledged: u64,
    /// The origin acknowledges later ones only when peers have them, as long as it has peers.
    pub waits: bool,
    /// It does not continue alone either. So it has acknowledged nothing after the first record that no peer has.
    pub always_waits: bool,
    /// While the origin has no link: the members that have not told since what they have of the journal.
    pub unheard: Option<BTreeSet<Origin>>,
    /// When the origin was removed or had lost the journal, in epoch milliseconds.
    pub ended_ms: Option<i64>,
    /// When the site learned of the journal from a receiver alone. Its origin may have accepted events until then.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recalled_ms: Option<i64>,
}

/// What a node tells its peers about a journal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Described {
    pub journal_id: JournalId,
    pub info: JournalInfo,
    /// The sender could store all its events.
    pub has_room: bool,
}

/// The space for the events of a replica on this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Room {
    pub bytes_max: u64,
    /// Fetched events wait to be sealed. Until then they take much more space than at their origin.
    pub is_sealing: bool,
}

/// Who writes a journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Writer {
    Linked,
    Away,
    /// Its node is removed, or has another disk.
    Ended,
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

impl Kept {
    pub fn deleted_events(&self) -> u64 {
        self.deleted[Class::Raw as usize]
    }
}

impl JournalInfo {
    /// The last record that the origin may have acknowledged because replicas had these.
    pub fn acknowledged_at_most(&self, copied: &RangeSet) -> u64 {
        if !self.always_waits {
            return self.acknowledged.max(copied.last());
        }
        let known = self.acknowledged.max(self.kept.deleted_events());
        copied.range_of(known.saturating_add(1)).map_or(self.acknowledged, |(_, last)| last)
    }

    /// Whether the origin may have acknowledged events that no peer or receiver has got, and these would still be kept.
    pub fn may_be_ahead_of_replicas(&self) -> bool {
        let is_unawaited = self.kept.limits.is_some() && !self.waits;
        (is_unawaited || self.recalled_ms.is_some()) && self.kept.deleted_events() < ALL_DELETED
    }

    /// Adds what another replica knows.
    fn join(&mut self, other: &JournalInfo) {
        let deleted = Class::ALL.map(|class| self.kept.deleted[class as usize].max(other.kept.deleted[class as usize]));
        if other.kept.limits.is_some() && (self.kept.limits.is_none() || other.acknowledged > self.acknowledged) {
            self.kept = other.kept;
            self.waits = other.waits;
            self.always_waits = other.always_waits;
        }
        self.kept.deleted = deleted;
        self.acknowledged = self.acknowledged.max(other.acknowledged);
        self.ended_ms = self.ended_ms.max(other.ended_ms);
        self.recalled_ms = self.recalled_ms.into_iter().chain(other.recalled_ms).min();
    }

    /// Retention would have deleted everything by now.
    fn expire(&mut self) {
        self.kept.deleted = [ALL_DELETED; 4];
        self.kept.aggregated = None;
        self.unheard = Some(BTreeSet::new());
    }
}

impl Replication {
    pub fn info(&self, journal_id: JournalId) -> Option<&JournalInfo> {
        self.infos.get(&journal_id)
    }

    /// The journals that have a replica here, or that a peer has described.
    pub fn infos(&self) -> impl Iterator<Item = (JournalId, &JournalInfo)> {
        self.infos.iter().map(|(journal_id, info)| (*journal_id, info))
    }

    /// What this node tells its peers.
    pub fn described(&self) -> Vec<Described> {
        let own = self.kept.map(|kept| {
            let released = if self.settings.is_awaited { self.released } else { self.head };
            let info = JournalInfo {
                kept,
                acknowledged: released.min(self.last_event()).0,
                waits: self.settings.is_awaited,
                always_waits: self.settings.is_awaited && !self.settings.continues_alone,
                ..JournalInfo::default()
            };
            Described { journal_id: self.settings.me, info, has_room: true }
        });
        let others = self.infos().filter_map(|(journal_id, info)| {
            Some(Described { journal_id, info: info.clone(), has_room: self.has_room(journal_id)? })
        });
        own.into_iter().chain(others).collect()
    }

    /// `writer` is the journal to which the sender writes.
    pub(super) fn hear_described(&mut self, writer: JournalId, all: Vec<Described>) {
        for Described { journal_id, info, has_room } in all {
            let is_full = self.infos.len() >= JOURNALS_MAX && !self.infos.contains_key(&journal_id);
            if is_full {
                continue;
            }
            let Some(peer) = self.peers.get_mut(&writer.origin).filter(|peer| peer.is_up) else { return };
            peer.has_room.insert(journal_id, has_room);
            if journal_id == writer {
                let known = self.infos.entry(journal_id).or_default();
                let acknowledged = known.acknowledged.max(info.acknowledged);
                *known = JournalInfo { acknowledged, unheard: None, ended_ms: None, ..info };
            } else if journal_id != self.settings.me {
                let known = self.infos.entry(journal_id).or_insert_with(|| info.clone());
                if known.unheard.is_some() {
                    known.join(&info);
                }
            }
        }
    }

    /// A peer has announced what it has.
    pub(super) fn note_heard(&mut self, from: Origin) {
        let Some(peer) = self.peers.get(&from).filter(|peer| peer.is_up) else { return };
        for (journal_id, info) in &mut self.infos {
            let Some(unheard) = &mut info.unheard else { continue };
            unheard.remove(&from);
            let held = peer.held.get(&(*journal_id, Track::Raw));
            info.acknowledged = held.map_or(info.acknowledged, |held| info.acknowledged_at_most(&held.covered));
        }
    }

    /// Notes which journals have lost their writer. `members` are the other nodes that are not removed.
    pub fn review_writers(&mut self, wall: Timestamp, members: &[Origin], writer_of: impl Fn(JournalId) -> Writer) {
        for journal_id in &self.copies.journal_ids {
            self.infos.entry(*journal_id).or_default();
        }
        for (journal_id, info) in &mut self.infos {
            let writer = writer_of(*journal_id);
            if writer == Writer::Linked {
                info.unheard = None;
                info.ended_ms = None;
                continue;
            }
            let others = || members.iter().copied().filter(|member| *member != journal_id.origin).collect();
            info.unheard.get_or_insert_with(others);
            if writer == Writer::Ended && info.ended_ms.is_none_or(|ended| ended < PLAUSIBLE_MS) {
                info.ended_ms = (wall.as_millis() >= PLAUSIBLE_MS).then(|| wall.as_millis());
            }
        }
    }

    /// Forgets the losses of journals that ended longer ago than their events are kept, by default `max_age_ms`.
    pub(super) fn expire(&mut self, today: Timestamp, max_age_ms: i64) {
        for info in self.infos.values_mut() {
            let max_age_ms = info.kept.limits.map_or(max_age_ms, |limits| limits[Class::Raw as usize].max_age_ms);
            if info.ended_ms.is_some_and(|ended| today.as_millis().saturating_sub(ended) > max_age_ms) {
                info.expire();
            }
        }
    }

    /// A replica has deleted records because of their age, so their origin would have too.
    pub(super) fn aged(&mut self, journal_id: JournalId, class: Class, last: Seq) {
        let kept = &mut self.infos.entry(journal_id).or_default().kept;
        if last.0 > kept.deleted[class as usize] {
            kept.deleted[class as usize] = last.0;
            kept.aggregated = kept.aggregated.filter(|_| class != Class::Raw);
        }
    }

    /// Whether all events of a journal fit here, with a margin. `None` until the room is known.
    pub(super) fn has_room(&self, journal_id: JournalId) -> Option<bool> {
        let bytes = self.infos.get(&journal_id).map_or(0, |info| info.kept.bytes);
        self.rooms.get(&journal_id).map(|room| room.bytes_max >= bytes.saturating_add(bytes / 4))
    }

    /// The record after which the replica should fetch the events again that it has deleted, because it has room now.
    pub fn reclaimable(&self, journal_id: JournalId) -> Option<Seq> {
        let kept = &self.infos.get(&journal_id).filter(|info| info.kept.limits.is_some())?.kept;
        let deleted = kept.deleted_events();
        let floor = self.copies.one(journal_id, Track::Raw)?.floor;
        let is_wanted = self.is_for_me(journal_id, Track::Raw) && self.has_room(journal_id) == Some(true);
        let is_offered = || self.is_offered(journal_id, Track::Raw, Seq(deleted).next(), Seq(floor));
        (deleted < floor && is_wanted && is_offered()).then_some(Seq(deleted))
    }

    /// Whether this node should store the events of a journal.
    pub fn is_holder(&self, journal_id: JournalId) -> bool {
        self.is_for_me(journal_id, Track::Raw)
    }

    /// Whether results of a journal are being fetched.
    pub fn is_fetching_results(&self, journal_id: JournalId) -> bool {
        self.fetches.values().any(|fetch| (fetch.run.journal_id, fetch.run.track) == (journal_id, Track::Results))
    }
}
