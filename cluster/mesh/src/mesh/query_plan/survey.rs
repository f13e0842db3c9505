//! From what the nodes have, to what each of them reads.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use millpond_core::{
    ids::{Incarnation, Origin},
    planted::{self, Bug},
    ranges::RangeSet,
    record::Track,
};
use serde::{Deserialize, Serialize};

use super::{Holdings, StoreId, uncompared::EndedStore};
use crate::replication::{Coverage, JournalId, history::JournalInfo};

/// Maximum number of reads into which those of a store are split. Each takes the memory of a page.
const READS_MAX: usize = 8;

/// What the nodes have reported for one query.
#[derive(Clone, Debug, Default)]
pub struct Survey {
    /// Of this node, and of the peers that responded.
    pub responses: BTreeMap<Origin, Holdings>,
    /// Nodes that could not search a store.
    pub failed: BTreeSet<(Origin, StoreId)>,
}

/// Which node searches what, and what none can search.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QueryPlan {
    /// By store, and [in the order of their records](in_order).
    pub reads: Vec<Read>,
    pub gaps: Vec<Gap>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Read {
    pub store: StoreId,
    pub node: Origin,
    /// `None`: all that the node has of the store.
    pub records: Option<Records>,
}

impl Read {
    /// The node of a journal searches its own store.
    pub fn own(journal_id: JournalId) -> Read {
        Read { store: StoreId::of(journal_id), node: journal_id.origin, records: None }
    }
}

/// A part of one replica.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Records {
    pub incarnation: Incarnation,
    pub ranges: Vec<(u64, u64)>,
}

/// Events that a result may lack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gap {
    pub store: StoreId,
    pub cause: Cause,
}

/// Times are those at which the store's node accepted the events, in epoch milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The node does not respond, and may have events that no responding node has.
    Unreachable { after_ms: Option<i64> },
    /// Records exist that no responding node can read.
    NoCopy { before_ms: Option<i64> },
    /// The replicas were at capacity, and have deleted old records or their aggregates.
    Deleted { before_ms: Option<i64> },
    /// The node acknowledged events before a peer or a receiver had them, and its store is lost. No one knows how far it had come.
    Unconfirmed { after_ms: Option<i64>, before_ms: Option<i64> },
    /// This node has not met the other nodes of its site yet.
    Isolated,
    /// The node has not moved the records of a restored one to their branch yet.
    Rearranging,
}

impl Cause {
    /// What is missing was accepted before this time.
    pub fn before_ms(self) -> Option<i64> {
        match self {
            Cause::NoCopy { before_ms } | Cause::Deleted { before_ms } | Cause::Unconfirmed { before_ms, .. } => {
                before_ms
            }
            Cause::Unreachable { .. } | Cause::Isolated | Cause::Rearranging => None,
        }
    }
}

/// Ranges of records, by journal.
pub type Needed = Vec<(JournalId, Vec<(u64, u64)>)>;

/// The reads of one store's replicas.
#[derive(Default)]
struct Assigned {
    reads: Vec<Read>,
    records: RangeSet,
    /// Responding nodes that may have more than is read.
    unread: BTreeSet<Origin>,
    /// The first record that is read, or whose aggregates are.
    reach: Option<u64>,
}

impl Survey {
    /// `replicas` other nodes store each event.
    pub(super) fn plan(&self, me: Origin, replicas: usize, is_revoked: impl Fn(Origin) -> bool) -> QueryPlan {
        let members = self.responses.values().flat_map(|holdings| &holdings.members).copied();
        let absent: BTreeSet<Origin> =
            members.filter(|origin| !self.responses.contains_key(origin) && !is_revoked(*origin)).collect();
        let mut stores = self.stores();
        for origin in &absent {
            if !stores.iter().any(|store| store.origin == *origin && !store.is_branch()) {
                stores.insert(StoreId { origin: *origin, founding: 0 });
            }
        }
        let mut plan = QueryPlan::default();
        for store in stores.iter().copied() {
            if self.writer(store).is_some() && !self.failed.contains(&(store.origin, store)) {
                plan.reads.push(Read { store, node: store.origin, records: None });
            } else if !planted::is(Bug::QueryOnlyLinkedNodes) {
                let assigned = self.assign(store, me);
                plan.gaps
                    .extend(self.gap(store, &assigned, (&absent, replicas), &stores).map(|cause| Gap { store, cause }));
                plan.reads.extend(in_order(assigned.reads));
            }
        }
        if planted::is(Bug::HideGaps) {
            plan.gaps.clear();
        }
        plan
    }

    /// The records of a track that the responding nodes have.
    pub fn needed(&self, track: Track) -> Needed {
        let mut all: BTreeMap<JournalId, RangeSet> = BTreeMap::new();
        for holdings in self.responses.values() {
            all.entry(holdings.journal_id).or_default().insert(1, holdings.last[track as usize].0);
            for coverage in &holdings.journals {
                all.entry(coverage.journal_id).or_default().merge(&set(coverage.ranges(track)));
            }
        }
        all.into_iter().map(|(journal_id, ranges)| (journal_id, ranges.iter().collect())).collect()
    }

    /// What the responding nodes have of each store that has ended.
    pub(super) fn ended(&self) -> Vec<EndedStore> {
        let without_writer = self.stores().into_iter().filter(|store| self.writer(*store).is_none());
        let coverages = |store| Vec::from_iter(self.coverages(store).map(|(_, coverage)| coverage));
        without_writer.filter_map(|store| EndedStore::of(store.origin, &coverages(store))).collect()
    }

    fn stores(&self) -> BTreeSet<StoreId> {
        let own = self.responses.values().map(|holdings| holdings.journal_id);
        let others = self.responses.values().flat_map(|holdings| &holdings.journals).map(|of| of.journal_id);
        own.chain(others).map(StoreId::of).collect()
    }

    /// The response of the node that writes to a store.
    fn writer(&self, store: StoreId) -> Option<&Holdings> {
        self.responses.get(&store.origin).filter(|holdings| StoreId::of(holdings.journal_id) == store)
    }

    fn coverages(&self, store: StoreId) -> impl Iterator<Item = (&Holdings, &Coverage)> {
        let all = self.responses.values().flat_map(|holdings| holdings.journals.iter().map(move |of| (holdings, of)));
        all.filter(move |(_, coverage)| StoreId::of(coverage.journal_id) == store)
    }

    /// Divides the records of a store among its replicas. After a repair, the newest incarnation decides what a number
    /// stands for.
    fn assign(&self, store: StoreId, me: Origin) -> Assigned {
        let failed = self.failed.iter().filter(|(_, of)| *of == store).map(|(node, _)| *node);
        let mut assigned = Assigned { unread: failed.collect(), ..Assigned::default() };
        let mut replicas: Vec<(&Holdings, &Coverage)> = self.coverages(store).collect();
        replicas.retain(|(holdings, _)| !self.failed.contains(&(holdings.journal_id.origin, store)));
        replicas.sort_by_cached_key(|(holdings, of)| {
            let is_here = holdings.journal_id.origin == me;
            Reverse((of.journal_id.incarnation, set(&of.events).count(), is_here))
        });
        for (holdings, coverage) in replicas {
            let node = holdings.journal_id.origin;
            let more = |(first, last): &(u64, u64)| assigned.records.gaps(*first, *last);
            let ranges: Vec<(u64, u64)> = coverage.events.iter().flat_map(more).collect();
            let is_oldest =
                ranges.first().is_some_and(|(first, _)| assigned.records.first().is_none_or(|other| *first < other));
            if ranges.is_empty() {
                continue;
            }
            assigned.records.merge(&set(&ranges));
            if is_oldest {
                assigned.reach = coverage.reach;
            }
            let records = Records { incarnation: coverage.journal_id.incarnation, ranges };
            assigned.reads.push(Read { store, node, records: Some(records) });
        }
        // The replica with the oldest events also answers from its aggregates of those before.
        let oldest = assigned.records.first().filter(|first| assigned.reach.is_some_and(|reach| reach < *first));
        let ranges =
            assigned.reads.iter_mut().flat_map(|read| &mut read.records).flat_map(|records| &mut records.ranges);
        ranges.filter(|(first, _)| Some(*first) == oldest).for_each(|(first, _)| *first = 1);
        assigned
    }

    /// What the replicas of a store lack.
    fn gap(
        &self,
        store: StoreId,
        assigned: &Assigned,
        (absent, replicas): (&BTreeSet<Origin>, usize),
        stores: &BTreeSet<StoreId>,
    ) -> Option<Cause> {
        let is_newest = stores.iter().rfind(|other| other.origin == store.origin && !other.is_branch()) == Some(&store);
        let writer = self.writer(store);
        let last_event = writer.map(|writer| writer.last[Track::Raw as usize].0);
        let still_exists = writer.is_some() || is_newest && absent.contains(&store.origin);
        // An acknowledged event is in the store itself, and on `copies` other nodes.
        let others_unread = absent.union(&assigned.unread).filter(|node| **node != store.origin).count();
        let has_a_copy = others_unread < usize::from(self.copies(store.origin));

        let coverages = || self.coverages(store).map(|(_, coverage)| coverage);
        let deleted = coverages().map(|of| of.deleted).max().unwrap_or(0);
        let mut known = assigned.records.clone();
        coverages().for_each(|of| known.merge(&set(&of.eventless)));
        let infos = || coverages().filter_map(|of| of.info.as_ref());
        // A replica may lack a description of its journal.
        let retired =
            infos().map(|info| info.kept.deleted_events()).max().unwrap_or(if still_exists { 0 } else { deleted });
        known.insert(1, if planted::is(Bug::ForgetLosses) && !still_exists { deleted } else { retired });
        let mut head = last_event.unwrap_or_else(|| coverages().map(|of| of.head).max().unwrap_or(0));
        // Records after the last replicated one were not acknowledged, unless a holder has lost them with its disk.
        let is_lost = |other: &StoreId| {
            other.origin != store.origin && self.responses.contains_key(&other.origin) && self.writer(*other).is_none()
        };
        let has_waited = has_a_copy || !still_exists && infos().any(|info| info.waits);
        if has_waited && !assigned.records.is_empty() && !stores.iter().any(is_lost) {
            head = head.min(assigned.records.last());
            // Nor were those from a hole on, unless the origin has told so.
            let newest = infos().max_by_key(|info| info.acknowledged).filter(|_| has_a_copy && last_event.is_none());
            let mut copied = known.clone();
            copied.insert(1, deleted);
            head = head.min(newest.map_or(head, |info| info.acknowledged_at_most(&copied)));
        }
        if last_event.is_none() {
            head = infos().map(|info| info.acknowledged).fold(head, u64::max);
        }
        let last_missing = known.gaps(1, head).last().map(|(_, last)| *last);

        let times = || coverages().flat_map(|of| &of.times);
        if still_exists && last_event.is_none() && !has_a_copy {
            let after_ms = times().map(|(_, ms)| *ms).max().filter(|_| last_missing.is_none());
            return Some(Cause::Unreachable { after_ms });
        }
        let ended_ms = infos().filter_map(|info| info.ended_ms).max();
        let unheard: BTreeSet<&Origin> = infos().flat_map(|info| info.unheard.iter().flatten()).collect();
        let unheard = unheard.into_iter().filter(|node| !self.responses.contains_key(node)).count();
        if !still_exists && unheard >= replicas.max(1) {
            return Some(Cause::NoCopy { before_ms: ended_ms });
        }
        let aggregated = infos().map(|info| info.kept.aggregated).min().flatten();
        let lacks_aggregates = aggregated.zip(assigned.reach).is_some_and(|(kept, read)| kept < read);
        let Some(last_missing) = last_missing.or(lacks_aggregates.then_some(retired)) else {
            let has_unknown_end = !still_exists && infos().any(JournalInfo::may_be_ahead_of_replicas);
            let before_ms = infos().filter_map(|info| info.recalled_ms).min().max(ended_ms);
            let after_ms = times().map(|(_, ms)| *ms).max();
            return has_unknown_end.then_some(Cause::Unconfirmed { after_ms, before_ms });
        };
        let before_ms = times().filter(|(seq, _)| *seq > last_missing).map(|(_, ms)| *ms).min().or(ended_ms);
        let is_deleted = last_missing <= deleted.max(retired);
        Some(if is_deleted { Cause::Deleted { before_ms } } else { Cause::NoCopy { before_ms } })
    }

    /// How many other nodes have an event before this node acknowledges it. If no responding node knows that, it is
    /// taken to be configured like them.
    fn copies(&self, origin: Origin) -> u8 {
        let reported = || self.responses.values().flat_map(|holdings| &holdings.copies);
        let known = reported().filter(|(of, _)| *of == origin).map(|(_, copies)| *copies).min();
        known.or_else(|| reported().map(|(_, copies)| *copies).min()).unwrap_or(0)
    }
}

/// Sorts the reads of a store by their records, because values of equal time are returned in order of arrival. A read
/// is split where another one fills its gap, unless that needs more than [`READS_MAX`].
fn in_order(mut reads: Vec<Read>) -> Vec<Read> {
    reads.sort_by_key(|read| read.records.as_ref().and_then(|records| records.ranges.first().copied()));
    let mut ranges = Vec::new();
    for (at, read) in reads.iter().enumerate() {
        let Some(records) = &read.records else { return reads };
        ranges.extend(records.ranges.iter().map(|range| (*range, at, records.incarnation)));
    }
    ranges.sort_unstable();
    let split = ranges.chunk_by(|a, b| a.1 == b.1).map(|run| {
        let (_, at, incarnation) = run[0];
        let records = Records { incarnation, ranges: run.iter().map(|(range, ..)| *range).collect() };
        Read { records: Some(records), ..reads[at] }
    });
    let split: Vec<Read> = split.collect();
    if split.len() <= READS_MAX { split } else { reads }
}

pub(super) fn set(ranges: &[(u64, u64)]) -> RangeSet {
    ranges.iter().copied().collect()
}
