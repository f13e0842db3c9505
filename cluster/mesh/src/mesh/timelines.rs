//! Applies the [timelines](crate::timelines) of the site to all that holds records or positions in them.

use std::collections::{BTreeMap, BTreeSet};

use millpond_core::{
    epoch::Timeline,
    ids::{Origin, Seq},
    record::Track,
    time::{Mono, Span},
};
use rand::RngExt;

use super::{Effect, MeshCore, Time};
use crate::{
    forwarding::Cursor,
    replication::{self, Copied, JournalId},
    timelines::{Teller, Timelines, kept, parts},
    wire::Held,
};

/// The node collects changes for this time, and then sends them to its peers.
const TELL_SOON: Span = Span::from_secs(1);
const TELL_EVERY: Span = Span::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct Epochs {
    pub timelines: Timelines,
    /// The trunks whose files are being rearranged, and whether their families have changed again since.
    pub moving: BTreeMap<JournalId, bool>,
    pub changed_at: Mono,
    tell_at: Mono,
    /// By cloud, the journals that it still has records for.
    pub refilling: BTreeMap<String, BTreeSet<JournalId>>,
    /// The branches of this node's journal whose events its devices have been made to look up.
    pub looked_up: BTreeSet<JournalId>,
    /// The fork of a branch of this node's journal, until deduplication has taken it.
    pub new_fork: Option<Seq>,
}

impl<R: RngExt> MeshCore<R> {
    pub fn timelines(&self) -> &Timelines {
        &self.epochs.timelines
    }

    /// With how far the replicas here have come.
    pub fn timelines_to_tell(&mut self) -> Vec<Timeline> {
        self.raise_timelines();
        self.epochs.timelines.iter().cloned().collect()
    }

    /// Call it before the first tick. `files` are the timelines of the replicas.
    pub fn load_timelines(&mut self, time: Time, own: Timeline, mut files: Vec<Timeline>, effects: &mut Vec<Effect>) {
        self.epochs.timelines = Timelines::of_writer(own);
        for file in &mut files {
            file.raise(self.replication.ends(JournalId::of(file)));
        }
        self.epochs.timelines.learn(files.clone(), Teller::Holder);
        for trunk in BTreeSet::from_iter(files.iter().map(JournalId::trunk_of)) {
            let before = Vec::from_iter(files.iter().filter(|file| JournalId::trunk_of(file) == trunk).cloned());
            self.family_changed(time, trunk, before, effects);
        }
    }

    pub fn learn_timelines(&mut self, time: Time, told: Vec<Timeline>, teller: Teller, effects: &mut Vec<Effect>) {
        self.raise_timelines();
        for (trunk, before) in self.epochs.timelines.learn(told, teller) {
            self.family_changed(time, trunk, before, effects);
        }
        if let Teller::Writer(peer) = teller {
            self.replication.announce_soon(peer.origin);
        }
    }

    /// The records of a journal, which may be this node's, turn out to be those of another table.
    pub fn relabel(&mut self, journal_id: JournalId, like: &Timeline, effects: &mut Vec<Effect>) {
        self.epochs.timelines.relabel(journal_id, like);
        if journal_id != self.me {
            effects.push(Effect::KeepTimelines(Vec::from_iter(self.epochs.timelines.get(journal_id).cloned())));
        }
    }

    fn raise_timelines(&mut self) {
        for journal_id in self.replication.replicated() {
            if !self.is_moving(journal_id) {
                self.epochs.timelines.raise(journal_id, self.replication.ends(journal_id));
            }
        }
    }

    fn family_changed(&mut self, time: Time, trunk: JournalId, mut before: Vec<Timeline>, effects: &mut Vec<Effect>) {
        let family = self.epochs.timelines.family(trunk);
        if trunk != self.me && before.iter().all(Timeline::is_branch) {
            before.push(Timeline::new(trunk.origin, trunk.incarnation));
        }
        let is_new = |of: &&Timeline| of.is_branch() && before.iter().all(|known| known.incarnation != of.incarnation);
        if trunk == self.me {
            self.epochs.new_fork = family.iter().filter(is_new).map(|of| of.after).chain(self.epochs.new_fork).min();
        }
        let mut must_move = false;
        for file in &before {
            must_move |= self.part_from(file, &family);
        }
        for ended in family.iter().filter(|timeline| timeline.is_branch() || timeline.is_refilled) {
            self.replication.note_end(JournalId::of(ended), ended.ends[Track::Raw as usize], None);
        }
        self.epochs.changed_at = time.now;
        self.epochs.tell_at = self.epochs.tell_at.min(time.now.after(TELL_SOON));
        if let Some(has_changed) = self.epochs.moving.get_mut(&trunk) {
            *has_changed = true;
        } else if must_move {
            self.rearrange(time, trunk, effects);
        } else {
            effects.push(Effect::KeepTimelines(family));
        }
    }

    /// Takes back the positions in a journal that its new timeline lacks. Returns whether its file has to change.
    fn part_from(&mut self, file: &Timeline, family: &[Timeline]) -> bool {
        let journal_id = JournalId::of(file);
        let last = kept(file, family);
        if last == Seq::END || journal_id == self.me {
            return false;
        }
        for part in
            parts(file, family).into_iter().filter(|part| part.journal_id != journal_id && part.journal_id != self.me)
        {
            self.replication.inherit(part.journal_id, journal_id, part.last);
            if self.epochs.timelines.get(part.journal_id).is_some_and(|to| !to.is_refilled) {
                self.forwarding.inherit(journal_id, part);
            }
        }
        let has_more = self.replication.ends(journal_id).iter().any(|end| *end > last);
        self.replication.cut(journal_id, last);
        self.forwarding.cut(journal_id, last);
        self.dedup.cut(journal_id, last);
        let is_dissolved = self.epochs.timelines.get(journal_id).is_none();
        if is_dissolved {
            self.replication.dissolve(journal_id);
            self.failover.forget(journal_id);
        }
        has_more || is_dissolved
    }

    fn rearrange(&mut self, time: Time, trunk: JournalId, effects: &mut Vec<Effect>) {
        let family = self.epochs.timelines.family(trunk);
        self.epochs.moving.insert(trunk, false);
        for journal_id in family.iter().map(JournalId::of) {
            self.replicate(time, replication::Input::Discarded(journal_id), effects);
            self.failover.forget(journal_id);
        }
        effects.push(Effect::Rearrange { trunk, family });
    }

    /// Responds to [`Effect::Rearrange`]. If it returns `true`, pass the replicas like those of a start.
    pub fn rearranged(&mut self, time: Time, trunk: JournalId, copied: &[Copied], effects: &mut Vec<Effect>) -> bool {
        if self.epochs.moving.remove(&trunk) == Some(true) {
            self.rearrange(time, trunk, effects);
            return false;
        }
        for of_file in copied.chunk_by(|one, other| one.journal_id == other.journal_id) {
            self.replication.reopened(of_file[0].journal_id, of_file.to_vec());
        }
        self.epochs.tell_at = time.now;
        effects.push(Effect::KeepTimelines(self.epochs.timelines.family(trunk)));
        true
    }

    /// Whether the file of a journal is being rearranged or removed, and takes no records.
    pub fn is_moving(&self, journal_id: JournalId) -> bool {
        match self.epochs.timelines.get(journal_id) {
            Some(timeline) => self.epochs.moving.contains_key(&JournalId::trunk_of(timeline)),
            None => journal_id.incarnation.is_branch(),
        }
    }

    pub(super) fn tick_timelines(&mut self, time: Time, effects: &mut Vec<Effect>) {
        if time.now >= self.epochs.tell_at {
            self.epochs.tell_at = time.now.after(TELL_EVERY);
            effects.extend(self.replication.compared_peers().into_iter().map(|to| Effect::TellTimelines { to }));
        }
    }

    /// Differs between nodes that keep a record in different journals. `None` while this one moves records.
    pub(super) fn branches_digest(&self) -> Option<u64> {
        let branches = self.epochs.timelines.iter().filter(|timeline| timeline.is_branch());
        self.epochs.moving.is_empty().then(|| branches.map(|branch| u64::from(branch.incarnation.0)).sum())
    }

    /// The journal to which a linked peer writes.
    pub fn journal_of(&self, peer: Origin) -> Option<JournalId> {
        self.incarnation_of(peer).map(|incarnation| JournalId { origin: peer, incarnation })
    }

    pub(super) fn held_with_epoch(&self, held: Held) -> Held {
        Held { epoch: self.epochs.timelines.epoch_of(held.journal_id(), held.last()), ..held }
    }

    /// For peers and for the disk.
    pub fn cursors_with_epochs(&self, mut cursors: Vec<Cursor>) -> Vec<Cursor> {
        for cursor in &mut cursors {
            cursor.epoch = self.epochs.timelines.epoch_of(cursor.journal_id, cursor.last());
        }
        cursors
    }

    pub(super) fn cursors_heard(&mut self, from: Origin, mut cursors: Vec<Cursor>) {
        for cursor in &mut cursors {
            if let Some(timeline) = self.epochs.timelines.get(cursor.journal_id) {
                cursor.fit(timeline, Seq(0));
            }
        }
        self.forwarding.heard(from, cursors);
    }
}
