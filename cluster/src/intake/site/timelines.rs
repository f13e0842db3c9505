//! Gives the records of each [timeline of a site](millpond_mesh::timelines::cloud) a journal, and keeps others out of it.

use millpond_core::{
    epoch::Timeline,
    ids::{Origin, Seq},
};
use millpond_link::uplink::{JOURNALS_MAX, Sent};
use millpond_mesh::{
    replication::JournalId,
    timelines::{
        Told,
        cloud::{Kept, Offer, admit, follow},
    },
    wire::Run,
};
use tokio::sync::oneshot;

use super::{Entry, State};

pub(crate) struct Telling {
    pub from: Origin,
    pub offer: Offer,
    /// Of the journals of which the archive has more than this node.
    pub archived: Vec<Timeline>,
    /// `None` when the offer lacks epochs that this node needs.
    pub reply: oneshot::Sender<Option<Vec<Kept>>>,
}

impl State {
    pub(super) fn told(&mut self, Telling { from, offer, archived, reply }: Telling) {
        for timeline in &archived {
            self.follow(timeline);
        }
        let Some(mut told) = Told::complete_all(&offer.timelines, self.timelines()) else {
            return drop(reply.send(None));
        };
        told.sort_by_key(|path| (path.is_branch(), path.after));
        let writer = JournalId { origin: from, incarnation: offer.incarnation };
        for path in told.iter().filter(|path| !path.is_blank() && !path.is_branch()) {
            let is_own = JournalId::of(path) == writer;
            let named =
                told.iter().find(|other| is_own && other.is_akin(path) && Some(other.incarnation) == offer.earlier);
            let is_only = !told.iter().any(|other| other.is_akin(path) && other.is_branch());
            if is_own || !is_only || path.last() > Seq(0) {
                self.begin_family(named.unwrap_or(path), is_only || named.is_some());
            }
        }
        for path in told.iter().filter(|path| !path.is_blank()) {
            // The node retries.
            if self.admit(path, if JournalId::of(path) == writer { Seq::END } else { path.last() }).is_none() {
                return;
            }
        }
        let kept = |entry: &Entry| {
            let account = entry.intake.account();
            let mut timeline = entry.timeline.clone()?;
            timeline.raise([account.head.head; 2]);
            let heard_ms = Some(account.head.wall_ms.saturating_sub(account.clock_ahead_ms)).filter(|ms| *ms > 0);
            Some(Kept {
                timeline: Told::new(&timeline, offer.extent),
                heard_ms,
                level: Some(self.shared.plane.site.level()),
            })
        };
        let _ = reply.send(Some(self.journals.values().filter_map(kept).collect()));
    }

    pub(super) fn timelines(&self) -> impl Iterator<Item = &Timeline> + Clone {
        self.journals.values().filter_map(|entry| entry.timeline.as_ref())
    }

    /// Gives a trunk its first epochs. If it has records, they must be known to lie on that path.
    fn begin_family(&mut self, path: &Timeline, is_sure: bool) {
        let known = self.journals.get(&JournalId::trunk_of(path)).and_then(|entry| entry.timeline.clone());
        let trunk = known.unwrap_or_else(|| Timeline::new(path.origin, path.trunk));
        if trunk.is_blank() && (is_sure || trunk.last() == Seq(0)) {
            // A path without epochs would leave it blank.
            let epochs = if path.epochs.as_slice().is_empty() {
                path.epochs.begin(Default::default(), Seq(Seq::END.0 - 2))
            } else {
                path.epochs.clone()
            };
            self.set_timeline(Timeline { epochs, ..trunk });
        }
    }

    /// `None` when a replica cannot be read.
    fn admit(&mut self, path: &Timeline, last: Seq) -> Option<()> {
        let mut family = Vec::from_iter(self.timelines().filter(|other| other.is_akin(path)).cloned());
        if family.first().is_none_or(|trunk| trunk.is_blank() || trunk.is_branch()) {
            return Some(());
        }
        for known in family.iter_mut().filter(|known| known.differs_at_witness_of(path)) {
            if self.journals[&JournalId::of(known)].open.as_ref()?.reader.has_witness_of(path).ok()? {
                known.epochs = path.epochs.clone();
            }
        }
        let before = family.len();
        admit(&mut family, path, last);
        if let Some(branch) = family.get(before).filter(|_| !path.is_branch()) {
            tracing::warn!(site = self.site, origin = %path.origin, after = branch.after.0, "a node was restored or cloned; its records continue in a branch");
            for ended in family[..before].iter().map(JournalId::of) {
                self.journals.entry(ended).and_modify(|entry| entry.intake.close());
            }
        }
        family.into_iter().for_each(|timeline| self.set_timeline(timeline));
        Some(())
    }

    /// Returns `false` when a peer or the archive has other records under the numbers of a journal.
    fn follow(&mut self, theirs: &Timeline) -> bool {
        let journal_id = JournalId::of(theirs);
        let mut own =
            self.journals.get(&journal_id).and_then(|entry| entry.timeline.clone()).unwrap_or_else(|| theirs.clone());
        let fits = follow(&mut own, theirs);
        self.set_timeline(own);
        self.shared.board.lock().note_conflict((self.site.clone(), journal_id), !fits);
        fits
    }

    fn set_timeline(&mut self, timeline: Timeline) {
        let journal_id = JournalId::of(&timeline);
        if self.journals.len() < JOURNALS_MAX {
            self.open(journal_id);
        }
        let Some(entry) = self.journals.get_mut(&journal_id) else { return };
        let common = entry.timeline.as_ref().map(|known| known.epochs.common(&timeline.epochs));
        if common != Some(Seq::END) {
            if entry.timeline.as_ref().is_some_and(|known| !known.is_blank()) {
                entry.intake.cut(timeline.last().max(common.unwrap_or_default()));
            }
            entry.intake.save();
        }
        if !timeline.is_blank() {
            self.shared.board.lock().too_old.remove(&self.site);
        }
        entry.timeline = Some(timeline);
        self.work(journal_id);
    }

    /// Whether a journal takes a run of its site. It then counts as stored.
    pub(super) fn takes(&mut self, journal_id: JournalId, run: &Run) -> bool {
        // The sender has copied the journal before it had epochs, or was restored to that time.
        if run.epoch.is_none() {
            if self.timelines().any(|other| {
                other.is_branch() && other.origin == run.origin && other.trunk.founding() == run.incarnation.founding()
            }) {
                return false;
            }
            let timeline = self.journals.get_mut(&journal_id).and_then(|entry| entry.timeline.as_mut());
            timeline.into_iter().filter(|of| !of.is_blank()).for_each(|timeline| timeline.epochs = Default::default());
        }
        self.journals.get_mut(&journal_id).is_some_and(|entry| entry.takes(run))
    }

    /// The same for what a peer has.
    pub(super) fn takes_copies(&mut self, journal_id: JournalId, theirs: Option<&Told>, runs: &[Sent]) -> bool {
        if let Some(theirs) = theirs {
            let theirs = theirs.complete(self.timelines()).filter(|theirs| JournalId::of(theirs) == journal_id);
            if !theirs.is_some_and(|theirs| self.follow(&theirs)) {
                return false;
            }
        }
        self.journals.get_mut(&journal_id).is_some_and(|entry| runs.iter().all(|sent| entry.takes(&sent.run)))
    }
}

impl Entry {
    fn takes(&mut self, run: &Run) -> bool {
        let timeline =
            self.timeline.as_mut().filter(|of| run.is_sound() && run.epoch.is_none_or(|epoch| of.has(run.last, epoch)));
        let Some(timeline) = timeline else { return false };
        let end = &mut timeline.ends[run.track as usize];
        *end = run.last.max(*end);
        true
    }
}
