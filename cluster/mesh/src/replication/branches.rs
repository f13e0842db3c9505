//! What changes when records move to a [branch](crate::timelines), or come back from a cloud.

use millpond_core::{
    ids::{Origin, Seq},
    ranges::RangeSet,
    record::Track,
};

use super::{Copied, JournalId, Replication, RunKey};

impl Replication {
    /// By track, the last number that a replica has, or is about to store.
    pub fn ends(&self, journal_id: JournalId) -> [Seq; 2] {
        Track::ALL.map(|track| Seq(self.copies.known(journal_id, track).last()))
    }

    /// A branch is kept like the journal from which it has parted.
    pub fn inherit(&mut self, branch: JournalId, from: JournalId, last: Seq) {
        if let Some(mut info) = self.infos.get(&from).cloned() {
            info.acknowledged = info.acknowledged.min(last.0);
            self.infos.entry(branch).or_insert(info);
        }
    }

    /// A journal that has ended has had events up to here, at the latest at this time.
    pub fn note_end(&mut self, journal_id: JournalId, last: Seq, ended_ms: Option<i64>) {
        let info = self.infos.entry(journal_id).or_default();
        if last.0 > info.acknowledged {
            info.acknowledged = last.0;
            info.ended_ms = info.ended_ms.max(ended_ms);
        }
        info.ended_ms = info.ended_ms.or(ended_ms);
    }

    /// A receiver has told of a journal. Unless the site knew it before, no one knows how far it had come.
    pub fn note_recalled(&mut self, journal_id: JournalId, wall: millpond_core::time::Timestamp) {
        let info = self.infos.entry(journal_id).or_default();
        if info.kept.limits.is_none() && info.ended_ms.is_none() {
            info.recalled_ms.get_or_insert(wall.as_millis());
        }
    }

    /// The numbers of a journal after `last` now stand for other records.
    pub fn cut(&mut self, journal_id: JournalId, last: Seq) {
        if let Some(info) = self.infos.get_mut(&journal_id) {
            info.acknowledged = info.acknowledged.min(last.0);
            info.kept.deleted = info.kept.deleted.map(|deleted| deleted.min(last.0));
        }
        let announced = self.peers.values_mut().flat_map(|peer| &mut peer.held);
        for (_, heard) in announced.filter(|((of, _), _)| *of == journal_id) {
            heard.covered.remove(last.next().0, Seq::END.0);
            heard.offered.remove(last.next().0, Seq::END.0);
            heard.floor = heard.floor.min(last.0);
        }
    }

    /// The records of a branch are now those of other journals.
    pub fn dissolve(&mut self, journal_id: JournalId) {
        self.infos.remove(&journal_id);
        self.copies.replace(journal_id, Vec::new());
        self.peers.values_mut().for_each(|peer| peer.held.retain(|(of, _), _| *of != journal_id));
    }

    pub fn reopened(&mut self, journal_id: JournalId, copied: Vec<Copied>) {
        self.copies.replace(journal_id, copied);
    }

    /// A peer may have ignored announcements, because it lacked their epochs.
    pub fn announce_soon(&mut self, to: Origin) {
        self.peers.entry(to).and_modify(|peer| peer.announce_all_at = self.now);
    }

    /// Those of these numbers that the replica lacks, although their node had not deleted them.
    pub fn lacking(&self, journal_id: JournalId, track: Track, numbers: &RangeSet) -> RangeSet {
        let mut lacking = numbers.without(&self.copies.stored(journal_id, track));
        lacking.remove(0, self.infos.get(&journal_id).map_or(0, |info| info.kept.deleted_events()));
        lacking
    }

    /// Those of these numbers that no linked peer offers.
    pub fn unoffered(&self, journal_id: JournalId, track: Track, numbers: RangeSet) -> RangeSet {
        let offers = self.peers.values().filter_map(|peer| peer.offers(journal_id, track));
        offers.fold(numbers, |rest, offered| rest.without(offered))
    }

    /// Expects a run that is about to be stored. `false` while the replica is still busy with earlier ones.
    pub fn expect_refill(&mut self, run: RunKey) -> bool {
        let is_idle = self.copies.known(run.journal_id, run.track) == self.copies.stored(run.journal_id, run.track);
        let is_ready = is_idle && self.now >= self.rests_until;
        if is_ready {
            self.copies.expect(run, false);
        }
        is_ready
    }
}
