//! Records of this node and of its peers: replication, what the records say, and failover.

use bytes::Bytes;
use millpond_core::{
    content,
    ids::{Origin, Seq},
    planted::{self, Bug},
    record::{Class, Home, RecordKind, Track},
    time::{Span, Timestamp},
};
use rand::RngExt;

use super::{Effect, MeshCore, StateRecord, Time};
use crate::{
    failover::{Ranges, Recovered},
    links::LinkId,
    replication::{self, JournalId, RunKey},
    twins::REPORTS,
    wire::{Message, Run},
};

/// How long after the end of a pane its devices may still send its events to another node.
const RESENT_WITHIN: Span = Span::from_secs(10);

impl<R: RngExt> MeshCore<R> {
    pub(super) fn replicate(&mut self, time: Time, input: replication::Input, effects: &mut Vec<Effect>) {
        let mut out = Vec::new();
        self.replication.handle(time.now, input, &mut out);
        effects.extend(out.into_iter().filter_map(|effect| self.replicated(effect)));
    }

    fn replicated(&self, effect: replication::Effect) -> Option<Effect> {
        let send = |to, message| Effect::Send { to, class: Class::State, message };
        Some(match effect {
            replication::Effect::Announce { to, held } => {
                send(to, Message::Held(held.into_iter().map(|held| self.held_with_epoch(held)).collect()))
            }
            replication::Effect::Acknowledge { to, stored } => send(to, Message::Stored(stored)),
            replication::Effect::Push { to, track, first, last } => Effect::Push { to, track, first, last },
            replication::Effect::Fetch { id, from, run, bytes_max } => Effect::Fetch { id, from, run, bytes_max },
            replication::Effect::Confirmed { head } => Effect::Confirmed { head },
            replication::Effect::Released { head } => Effect::Released { head },
            replication::Effect::Compare { with } => Effect::Compare { with },
            replication::Effect::Ignore(..) => Effect::Ignored,
            // Handled where the run arrives.
            replication::Effect::Keep(_) => return None,
        })
    }

    /// A run of records has arrived. `live`: the peer pushed it, otherwise it is the response to a fetch.
    pub(super) fn arrived(&mut self, time: Time, from: Origin, run: Run, live: bool, effects: &mut Vec<Effect>) {
        if !run.is_sound() {
            return effects.push(Effect::Malformed);
        }
        if !self.takes(&run) {
            return effects.push(Effect::Ignored);
        }
        let (key, mut out) = (RunKey::of(&run), Vec::new());
        self.replication.handle(time.now, replication::Input::Arrived { from, run: key, live }, &mut out);
        let is_kept = out.contains(&replication::Effect::Keep(key));
        effects.extend(out.into_iter().filter_map(|effect| self.replicated(effect)));
        if is_kept {
            self.keep(run, effects);
        }
    }

    /// Whether the run has the records that its numbers stand for here.
    pub(super) fn takes(&self, run: &Run) -> bool {
        let journal_id = RunKey::of(run).journal_id;
        self.epochs.timelines.takes(journal_id, run.last, run.epoch) && !self.is_moving(journal_id)
    }

    pub(super) fn keep(&mut self, run: Run, effects: &mut Vec<Effect>) {
        let records = run.records.iter().map(|record| (record.seq, record.kind, &record.payload));
        self.learn(RunKey::of(&run).journal_id, records, effects);
        effects.push(Effect::Store(run));
    }

    pub(super) fn stored(&mut self, time: Time, run: RunKey, is_stored: bool, effects: &mut Vec<Effect>) {
        // The file tells what it has when it is open again.
        if self.is_moving(run.journal_id) {
            return;
        }
        if !is_stored {
            return self.replicate(time, replication::Input::NotPersisted(run), effects);
        }
        if run.track == Track::Raw {
            self.failover.hold(run.journal_id);
        }
        self.replicate(time, replication::Input::Persisted(run), effects);
    }

    pub(super) fn compared(&mut self, time: Time, with: Origin, link: LinkId, effects: &mut Vec<Effect>) {
        if self.links.peer(with).is_none_or(|peer| peer.link != link) {
            return;
        }
        let newest = self.replication.newest_known();
        if newest <= self.me.incarnation || planted::is(Bug::NumbersAgainAfterRestore) {
            self.has_compared = true;
            self.replicate(time, replication::Input::Compared(with), effects);
            return self.describe(effects);
        }
        effects.push(Effect::Succeed { newest });
    }

    /// Applies what records of another journal say about devices and windows.
    pub(super) fn learn<'a>(
        &mut self,
        journal_id: JournalId,
        records: impl Iterator<Item = (Seq, RecordKind, &'a Bytes)>,
        effects: &mut Vec<Effect>,
    ) {
        let (mut homes, mut twins) = (Vec::new(), Vec::new());
        for (seq, kind, payload) in records {
            if kind == RecordKind::LeftOut {
                self.dedup.excludes(journal_id, seq);
                if journal_id.incarnation.is_branch() {
                    self.failover.outdate(journal_id);
                }
            }
            self.learn_exclusions_in_ended(kind, payload);
            homes.extend(content::HOMES.of_checked(kind, payload));
            twins.extend(REPORTS.of_checked(kind, payload));
        }
        self.move_homes(journal_id.origin, &homes, effects);
        for (device, reported) in twins {
            // Reports of a deleted device are ignored until it is registered again.
            if !self.documents.is_deleted(&device) {
                self.twins.merge(&device, &reported);
            }
        }
    }

    /// Applies what records of this journal say. Devices that had no home before are registered.
    pub(super) fn learn_own(&mut self, records: &[StateRecord], effects: &mut Vec<Effect>) {
        let mut elsewhere = Vec::new();
        for record in records {
            if record.kind == RecordKind::LeftOut {
                effects.push(Effect::Excluded(record.seq));
            }
            self.learn_exclusions_in_ended(record.kind, &record.payload);
            for home in content::HOMES.of_checked(record.kind, &record.payload) {
                self.dedup.arrived(record.seq, &home);
                self.devices.learn(self.me.origin, &home);
                self.devices.set_inherited(&home.device, false);
                if self.devices.is_first_here(&home.device) && self.documents.is_unknown(&home.device) {
                    self.devices.expect(&home.device);
                }
                // This node did not know all moves of the device. If it is still here, its next event records another.
                if self.devices.home(&home.device) != Some(self.me.origin) {
                    elsewhere.push(home.device.clone());
                }
                self.twins.touch(home.device);
            }
        }
        if !elsewhere.is_empty() {
            effects.push(Effect::Release(elsewhere));
        }
    }

    fn learn_exclusions_in_ended(&mut self, kind: RecordKind, payload: &[u8]) {
        for exclusion in content::ENDED_EXCLUSIONS.of_checked(kind, payload) {
            self.dedup.excludes_in_ended(exclusion);
        }
    }

    pub(super) fn move_homes(&mut self, origin: Origin, homes: &[Home], effects: &mut Vec<Effect>) {
        let moved = homes.iter().filter(|home| self.devices.learn(origin, home)).map(|home| home.device.clone());
        let moved: Vec<String> = moved.collect();
        moved.iter().for_each(|device| self.twins.touch(device.clone()));
        if origin == self.me.origin {
            moved.iter().for_each(|device| self.devices.set_inherited(device, true));
        } else if !moved.is_empty() {
            effects.push(Effect::Release(moved));
        }
    }

    /// Whether the store with this journal is lost: its node writes to another one.
    pub(super) fn is_lost(&self, journal_id: JournalId) -> bool {
        let JournalId { origin, incarnation } = journal_id;
        incarnation.is_branch() || self.incarnation_of(origin).is_some_and(|now| incarnation.store() != now.store())
    }

    /// Whether the node of a journal can no longer serve it, because it is down or has lost it.
    pub fn is_abandoned(&self, journal_id: JournalId) -> bool {
        self.is_down(journal_id.origin) || self.is_lost(journal_id)
    }

    /// The abandoned journals of a node with events here.
    pub(super) fn orphans(&self, origin: Origin) -> Vec<JournalId> {
        self.failover.held(origin).filter(|journal_id| self.is_abandoned(*journal_id)).collect()
    }

    /// When devices last sent to nodes that are down or have lost their disks, as far as the replicas here show: the time
    /// of receipt and that of the event.
    pub fn orphaned_activity(&self) -> impl Iterator<Item = (&str, Timestamp, Timestamp)> {
        let orphans = self.failover.origins().into_iter().flat_map(|origin| self.orphans(origin));
        orphans.flat_map(|journal_id| self.failover.activity(journal_id))
    }

    /// The records of a track of a journal that this node has.
    pub(super) fn records_of(&self, journal_id: JournalId, track: Track) -> Ranges {
        self.replication.offered(journal_id, track, Seq(1), Seq(u64::MAX))
    }

    /// Recovers the windows and devices of failed nodes from the replicas on this node, and again when more of their
    /// records arrive.
    pub(super) fn recover(&mut self, time: Time, effects: &mut Vec<Effect>) {
        let orphans = self.failover.origins().into_iter().flat_map(|origin| self.orphans(origin));
        let orphans = orphans.filter(|journal_id| match self.is_recalled(*journal_id) {
            true => self.may_recall(time, *journal_id),
            false => !self.replication.has_better_replica(*journal_id),
        });
        for journal_id in orphans.collect::<Vec<_>>() {
            let (events, results) =
                (self.records_of(journal_id, Track::Raw), self.records_of(journal_id, Track::Results));
            effects.extend(self.failover.begin(time.now, journal_id, events, &results).map(Effect::Recover));
            if self.close_panes(time, journal_id) {
                self.publish_panes(journal_id, effects);
            }
        }
    }

    pub(super) fn recovered(
        &mut self,
        time: Time,
        journal_id: JournalId,
        events: Ranges,
        recovered: Option<Recovered>,
        effects: &mut Vec<Effect>,
    ) {
        self.failover.recovered(time.now, journal_id, events, recovered);
        if journal_id.incarnation.is_branch() {
            self.branch_recovered(time, journal_id, effects);
        }
        self.close_panes(time, journal_id);
        self.publish_panes(journal_id, effects);
    }

    /// No event will close the panes of a store that is lost or removed. Returns whether some were closed now.
    fn close_panes(&mut self, time: Time, journal_id: JournalId) -> bool {
        let has_ended =
            self.is_lost(journal_id) || self.links.is_revoked(journal_id.origin) || self.is_recalled(journal_id);
        has_ended && self.failover.close(journal_id, time.wall.saturating_sub(RESENT_WITHIN))
    }

    /// Only the first holder publishes the panes of a failed node. If there is no holder
    /// and the node itself has a new store, it publishes the panes of the lost one. Those of a branch become parts of
    /// [others](Self::trunks_to_total).
    fn publish_panes(&mut self, journal_id: JournalId, effects: &mut Vec<Effect>) {
        let publisher = self.replication.holders(journal_id.origin).first().copied().unwrap_or(journal_id.origin);
        let publishes = if self.is_recalled(journal_id) {
            !journal_id.incarnation.is_branch()
        } else {
            publisher == self.me.origin
        };
        if !publishes || !self.is_abandoned(journal_id) {
            return;
        }
        let panes = self.failover.publish(journal_id);
        if !panes.is_empty() {
            effects.push(Effect::PublishPanes { of: journal_id, panes });
        }
    }
}
