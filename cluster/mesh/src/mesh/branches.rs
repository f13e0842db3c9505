//! Gets back the journals that have ended: from peers like any other, and else from a cloud. One node, the *keeper*, does
//! that for each, and recovers it.

use std::collections::BTreeSet;

use millpond_core::{
    admission::Known,
    epoch::Timeline,
    ids::{Incarnation, Origin, Seq},
    ranges::RangeSet,
    record::Track,
    time::Span,
    window::Pane,
};
use rand::RngExt;

use super::{Effect, MeshCore, Time};
use crate::{
    dedup::{Unmet, overdue::EndedJournal, own_past::Branch},
    failover::Ranges,
    replication::{JournalId, RunKey},
    timelines::{Teller, parts},
    wire::Run,
};

/// Peers have announced the records of a new branch within this time.
const ANNOUNCING: Span = Span::from_secs(5);

/// A journal of a cloud.
#[derive(Clone, Debug)]
pub struct InCloud {
    pub timeline: Timeline,
    /// By track, what it can give back.
    pub offered: [RangeSet; 2],
    pub heard_ms: Option<i64>,
}

/// Records to request from a cloud.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Refill {
    pub run: RunKey,
    /// The cloud's name for their journal.
    pub from: Incarnation,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refilled {
    Taken,
    /// Earlier runs wait for the disk.
    Later,
    /// The timelines have changed.
    Refused,
}

/// What this node can say about the events of a journal that has ended.
#[derive(Debug)]
pub enum InEnded {
    Known(Vec<Known>),
    NotReadYet,
    /// Another node speaks for the journal.
    Elsewhere,
}

impl<R: RngExt> MeshCore<R> {
    /// Whether a journal is a branch, or one that only a cloud had. Its records cause no alerts.
    pub fn is_recalled(&self, journal_id: JournalId) -> bool {
        let is_refilled = || self.epochs.timelines.get(journal_id).is_some_and(|timeline| timeline.is_refilled);
        journal_id.incarnation.is_branch() || is_refilled() && self.has_ended(journal_id)
    }

    /// Whether no node of the site writes to a journal, or will when it returns.
    pub(super) fn has_ended(&self, journal_id: JournalId) -> bool {
        let origin = journal_id.origin;
        let is_stranger =
            || origin != self.me.origin && self.roster.get(origin).is_none() && self.links.peer(origin).is_none();
        self.is_lost(journal_id) || self.links.is_revoked(origin) || self.unmet_peer().is_none() && is_stranger()
    }

    pub(super) fn is_keeper(&self, origin: Origin) -> bool {
        origin == self.me.origin
            || self.is_down(origin) && self.replication.holders(origin).first() == Some(&self.me.origin)
    }

    /// Whether this node keeps a journal of which the site has had to get records back.
    pub fn keeps_recalled(&self) -> bool {
        self.epochs.timelines.iter().any(|of| self.is_recalled(JournalId::of(of)) && self.is_keeper(of.origin))
    }

    /// Learns what a cloud has, and returns what to request from it. The journals of members are left to these.
    pub fn compare_with_cloud(
        &mut self,
        time: Time,
        cloud: &str,
        mut theirs: Vec<InCloud>,
        effects: &mut Vec<Effect>,
    ) -> Vec<Refill> {
        theirs.retain(|of| {
            let trunk = JournalId::trunk_of(&of.timeline);
            trunk == self.me || self.has_ended(trunk) && of.timeline.last() > Seq(0)
        });
        // The site has known these all along, although without epochs.
        let replicated = self
            .replication
            .replicated()
            .filter(|of| theirs.iter().any(|there| JournalId::trunk_of(&there.timeline) == *of));
        let blank = replicated.map(|of| Timeline::new(of.origin, of.incarnation)).collect();
        self.learn_timelines(time, blank, Teller::Holder, effects);
        self.learn_timelines(time, theirs.iter().map(|of| of.timeline.clone()).collect(), Teller::Cloud, effects);

        let mut wanted = Vec::new();
        for InCloud { timeline, offered, heard_ms } in &theirs {
            for part in
                parts(timeline, self.epochs.timelines.iter()).into_iter().filter(|part| part.journal_id != self.me)
            {
                let journal_id = part.journal_id;
                // The peers of a restored node have what it had acknowledged.
                if !journal_id.incarnation.is_branch() || !self.has_peers {
                    self.replication.note_recalled(journal_id, time.wall);
                }
                self.replication.note_end(journal_id, timeline.ends[Track::Raw as usize].min(part.last), *heard_ms);
                if !self.is_keeper(journal_id.origin) || self.is_moving(journal_id) {
                    continue;
                }
                for track in Track::ALL {
                    let numbers =
                        offered[track as usize].intersection(&RangeSet::from_iter([(part.first.0, part.last.0)]));
                    let lacking = self.replication.lacking(journal_id, track, &numbers);
                    for (first, last) in self.replication.unoffered(journal_id, track, lacking).iter() {
                        let run = RunKey { journal_id, track, first: Seq(first), last: Seq(last) };
                        wanted.push(Refill { run, from: timeline.incarnation });
                    }
                }
            }
        }
        // Exclusions are results, and must be here before their events.
        wanted.sort_by_key(|refill| refill.run.track);
        self.epochs.refilling.insert(cloud.to_owned(), wanted.iter().map(|refill| refill.run.journal_id).collect());
        // A peer may have them too.
        if self.has_peers && time.now.since(self.epochs.changed_at.max(self.started)) < ANNOUNCING {
            wanted.clear();
        }
        wanted
    }

    pub fn cloud_lost(&mut self, cloud: &str) {
        self.epochs.refilling.remove(cloud);
    }

    /// A run has come back from a cloud.
    pub fn refilled(&mut self, run: Run, effects: &mut Vec<Effect>) -> Refilled {
        if !run.is_sound() || !self.takes(&run) {
            return Refilled::Refused;
        }
        if !self.replication.expect_refill(RunKey::of(&run)) {
            return Refilled::Later;
        }
        self.keep(run, effects);
        Refilled::Taken
    }

    /// Whether more events of a journal are about to arrive.
    pub(super) fn is_filling(&self, time: Time, journal_id: JournalId) -> bool {
        self.awaits(time, journal_id, &Track::ALL)
    }

    /// Whether exclusions of a journal may be about to arrive. Every node gets these, while only holders get its events.
    fn awaits_results(&self, time: Time, journal_id: JournalId) -> bool {
        self.awaits(time, journal_id, &[Track::Results])
    }

    fn awaits(&self, time: Time, journal_id: JournalId, tracks: &[Track]) -> bool {
        let Some(timeline) = self.epochs.timelines.get(journal_id) else { return false };
        let is_new = time.now.since(self.epochs.changed_at) < ANNOUNCING;
        let is_coming = |track: Track| {
            let all = RangeSet::from_iter([(0, timeline.ends[track as usize].0)]);
            let lacking = self.replication.lacking(journal_id, track, &all);
            is_new && !lacking.is_empty() || self.replication.unoffered(journal_id, track, lacking.clone()) != lacking
        };
        self.is_moving(journal_id)
            || self.epochs.refilling.values().any(|journals| journals.contains(&journal_id))
            || tracks.iter().copied().any(is_coming)
    }

    /// Devices may have sent events of a branch again, or may still do so.
    pub(super) fn branch_recovered(&mut self, time: Time, journal_id: JournalId, effects: &mut Vec<Effect>) {
        if journal_id.origin != self.me.origin {
            return;
        }
        self.dedup.found_branch();
        if !self.is_filling(time, journal_id) && self.epochs.looked_up.insert(journal_id) {
            effects.push(Effect::Release(
                self.failover.activity(journal_id).map(|(device, ..)| device.to_owned()).collect(),
            ));
        }
    }

    /// Call it before each step of deduplication. `compared` is the last record that was compared with all peers.
    pub fn review_ended(&mut self, time: Time, compared: Seq) {
        let describe = |of: &Timeline| {
            let journal_id = JournalId::of(of);
            let all = RangeSet::from_iter([(1, u64::MAX - 1)]);
            let lacking = self.replication.lacking(journal_id, Track::Raw, &all);
            let mut available = lacking.without(&self.replication.unoffered(journal_id, Track::Raw, lacking.clone()));
            let stored_here = RangeSet::from_iter(self.records_of(journal_id, Track::Raw));
            available.merge(&stored_here);
            let was_a_peer = of.origin != self.me.origin && !of.is_refilled;
            let read_here = RangeSet::from_iter(self.records_read_here(journal_id));
            let is_filling = self.awaits_results(time, journal_id);
            EndedJournal { journal_id, available, stored_here, read_here, is_filling, was_a_peer }
        };
        let ended = self.epochs.timelines.iter().filter(|of| self.has_ended(JournalId::of(of)));
        self.dedup.review_ended(time.now, self.me.origin, ended.map(describe).collect(), compared);
    }

    /// The records of events in the replica of a journal that has ended. None if the replica of a peer speaks for it.
    fn records_read_here(&self, journal_id: JournalId) -> Ranges {
        let is_read_elsewhere = if self.is_recalled(journal_id) {
            !self.is_keeper(journal_id.origin)
        } else {
            self.replication.has_better_replica(journal_id)
        };
        if is_read_elsewhere { Ranges::default() } else { self.records_of(journal_id, Track::Raw) }
    }

    /// What the replica of a journal that has ended says about devices, for the comparison with a live one.
    pub fn known_in_ended(&self, time: Time, journal_id: JournalId, devices: &[String]) -> InEnded {
        let records = self.records_read_here(journal_id);
        if records.is_empty() {
            return InEnded::Elsewhere;
        }
        // A replica that lacks an exclusion would let both copies be excluded.
        let is_ready = self.has_ended(journal_id) && !self.awaits_results(time, journal_id);
        let known = self.failover.known(journal_id, &records, devices).filter(|_| is_ready);
        known.map_or(InEnded::NotReadYet, InEnded::Known)
    }

    /// Call it before each step of deduplication. Returns whether the events since the checkpoint have to be compared again.
    pub fn review_own_past(&mut self, time: Time, has_unmet_cloud: bool) -> bool {
        let Some(own) = self.epochs.timelines.get(self.me) else { return false };
        let describe = |branch: &Timeline| {
            let journal_id = JournalId::of(branch);
            let parted = own.epochs.common(&branch.epochs).min(branch.after).next();
            Branch {
                journal_id,
                last: branch.last(),
                is_unread: self.is_filling(time, journal_id) || self.failover.is_unread(journal_id),
                is_watched: !branch.is_refilled || !self.epochs.refilling.is_empty(),
                is_senior: !branch.is_akin(own) || branch.epochs.at(parted) < own.epochs.at(parted),
            }
        };
        let branches = self.epochs.timelines.iter().filter(|of| of.is_branch() && of.origin == self.me.origin);
        let branches = Vec::from_iter(branches.map(describe));
        let has_unmet_peer = self.replication.compared_peers().len() < self.writers().skip(1).count();
        let unmet = Unmet { cloud: has_unmet_cloud, peer: has_unmet_peer };
        self.dedup.review_own_past(time.now, unmet, &branches) && !branches.is_empty()
    }

    /// The record after which this node's events have to be compared with a new branch. Each is returned once.
    pub fn take_new_fork(&mut self) -> Option<Seq> {
        let fork = self.epochs.new_fork.take_if(|_| self.dedup.own_past().is_doubted())?;
        self.dedup.note_fork();
        Some(fork)
    }

    /// Whether this node recovers a journal that the site has got back, and need not wait for more of it.
    pub(super) fn may_recall(&self, time: Time, journal_id: JournalId) -> bool {
        let is_overdue = self.dedup.own_past().is_overdue(journal_id) && !self.is_moving(journal_id);
        self.is_keeper(journal_id.origin) && (is_overdue || !self.is_filling(time, journal_id))
    }

    /// Whether the replica of a journal that has ended has its events without a gap. The last ones may be lost with a disk.
    pub fn has_all_events(&self, journal_id: JournalId) -> bool {
        let Some(timeline) = self.epochs.timelines.get(journal_id) else { return false };
        let here = RangeSet::from_iter(self.records_of(journal_id, Track::Raw));
        let last = timeline.ends[Track::Raw as usize];
        last <= timeline.after || here.range_of(timeline.after.next().0).is_some_and(|(_, end)| end == here.last())
    }

    /// The events of a branch, as far as it is recovered.
    pub fn events_of_branch(&self, journal_id: JournalId) -> Vec<Known> {
        self.failover.devices(journal_id).cloned().collect()
    }

    /// The trunks for which this node publishes the panes that have the events of their branches too.
    pub fn trunks_to_total(&self) -> BTreeSet<JournalId> {
        let branches = self.epochs.timelines.iter().filter(|of| of.is_branch() && self.is_keeper(of.origin));
        branches.map(JournalId::trunk_of).filter(|trunk| !self.is_moving(*trunk)).collect()
    }

    /// The panes that a replica gives and its node has not published, with a number that rises when they change.
    pub fn recovered_panes(&self, journal_id: JournalId) -> Option<(u64, &[Pane])> {
        self.failover.panes(journal_id)
    }
}
