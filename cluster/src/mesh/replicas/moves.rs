//! Stores the timelines of the replicas, and closes those of a family while their records move.

use std::sync::Arc;

use millpond_core::{backoff::Backoff, epoch::Timeline, ids::Seq, record::Track, time::Mono};
use millpond_env::Disk;
use millpond_mesh::{replication::JournalId, wire::Run};
use millpond_store::{NodeLog, TIMELINE};

use super::{Done, FOLDER, Open, Replica, Replicas, journal_of, open_shared, path_of};
use crate::rearrange::{Folder, RearrangeError, may_be_of, rearrange};

pub(super) struct Move {
    family: Vec<Timeline>,
    /// `None` while it runs.
    due_at: Option<Mono>,
    failure: Option<String>,
}

impl Replicas {
    pub fn keep_timelines(&mut self, family: Vec<Timeline>) {
        // A gap must be known after a restart too.
        let needs_files = family.iter().any(|timeline| timeline.is_branch() || timeline.is_refilled);
        for timeline in family {
            let journal_id = JournalId::of(&timeline);
            if journal_id == self.own {
                continue;
            }
            if needs_files {
                self.open(journal_id);
            }
            let tip = timeline.epochs.tip();
            let has_turned = self.timelines.insert(journal_id, timeline).is_some_and(|known| known.epochs.tip() != tip);
            if let Some(copy) = self.all.get_mut(&journal_id) {
                copy.checkpoint.take_if(|_| has_turned);
            }
            self.work(journal_id);
        }
    }

    pub fn rearrange(&mut self, trunk: JournalId, family: Vec<Timeline>) {
        tracing::warn!(origin = %trunk.origin, "a node was restored or cloned; moving the records that it lacks to a branch");
        self.moves.insert(trunk, Move { family, due_at: Some(Mono(0)), failure: None });
        self.continue_moves();
    }

    /// Begins the moves whose replicas have stored all that waited.
    pub fn continue_moves(&mut self) {
        let now = self.env.now();
        let due = self.moves.iter().filter(|(_, of)| of.due_at.is_some_and(|at| at <= now));
        for trunk in Vec::from_iter(due.map(|(trunk, _)| *trunk)) {
            let is_akin = |journal_id: &JournalId| {
                let known = self.timelines.get(journal_id);
                known.map_or(may_be_of(trunk, *journal_id), |timeline| JournalId::trunk_of(timeline) == trunk)
            };
            let akin = Vec::from_iter(self.all.keys().copied().filter(is_akin));
            akin.iter().for_each(|journal_id| self.work(*journal_id));
            let is_idle = |of: &JournalId| {
                self.all[of].open.is_some() && !self.all[of].busy && !self.all[of].lacks(self.timelines.get(of))
            };
            if akin.iter().all(is_idle) {
                self.begin_move(trunk, &akin);
            }
        }
    }

    fn begin_move(&mut self, trunk: JournalId, akin: &[JournalId]) {
        let Some(Move { family, due_at, .. }) = self.moves.get_mut(&trunk) else { return };
        *due_at = None;
        self.timelines.retain(|_, timeline| JournalId::trunk_of(timeline) != trunk);
        let closing = Vec::from_iter(akin.iter().filter_map(|journal_id| self.all.remove(journal_id)?.open));
        let job = Job {
            disk: self.env.disk.clone(),
            log: self.log.clone(),
            own: self.own,
            trunk,
            family: family.clone(),
            others: self.all.keys().copied().collect(),
        };
        let env = self.env.clone();
        let tell = self.tell.clone();
        self.env.spawn(async move {
            let work = move || {
                drop(closing);
                tell(Done::Rearranged { trunk, result: job.run() });
            };
            env.unblock(work).await;
        });
    }

    pub fn move_ended(&mut self, trunk: JournalId, failure: Option<String>) {
        let Some(failure) = failure else { return drop(self.moves.remove(&trunk)) };
        tracing::warn!(origin = %trunk.origin, failure, "the records of a restored node could not be moved; retrying");
        if let Some(failed) = self.moves.get_mut(&trunk) {
            failed.due_at = Some(self.env.now().after(Backoff::QUICK.max));
            failed.failure = Some(failure);
        }
    }

    /// For health.
    pub fn problem(&self) -> Option<String> {
        let why = self.moves.values().find_map(|of| of.failure.as_ref())?;
        Some(format!("the records of a restored node cannot be moved to a branch: {why}"))
    }
}

struct Job {
    disk: Arc<dyn Disk>,
    log: NodeLog,
    own: JournalId,
    trunk: JournalId,
    family: Vec<Timeline>,
    /// The replicas that stay open.
    others: Vec<JournalId>,
}

impl Job {
    fn run(&self) -> Result<Vec<(JournalId, Open)>, RearrangeError> {
        let mut present = Vec::from_iter(self.disk.list(FOLDER)?.iter().filter_map(|name| journal_of(name)));
        present.retain(|file| may_be_of(self.trunk, *file) && *file != self.own && !self.others.contains(file));
        let folder = Folder {
            present,
            own: Some(self.own),
            open: &|journal_id| open_shared(&self.disk, &self.log, journal_id),
            remove: &|journal_id| self.disk.remove(&path_of(journal_id)),
        };
        rearrange(&folder, &self.family)
    }
}

impl Replica {
    fn lacks(&self, timeline: Option<&Timeline>) -> bool {
        self.open.as_ref().zip(timeline).is_some_and(|(open, timeline)| !open.has_stored(timeline))
    }

    /// Adds the timeline to the next commit, unless it is on disk. Alone, it is tried again only after a pause.
    pub(super) fn add_timeline(&mut self, now: Mono, timeline: Option<&Timeline>) {
        let Some(timeline) = timeline.filter(|_| self.lacks(timeline)) else { return };
        if self.runs.is_empty() && self.has_failed && now.since(self.committed_at) < Backoff::QUICK.max {
            return;
        }
        self.puts.push(TIMELINE.put(b"", timeline));
        let Timeline { origin, incarnation, after: last, .. } = *timeline;
        if last > Seq(0) {
            let before = |track| Run {
                origin,
                incarnation,
                track,
                first: Seq(1),
                last,
                records: Vec::new(),
                age_h: 0,
                epoch: None,
            };
            self.runs.extend(Track::ALL.map(before));
        }
    }
}
