//! Finds the lost journals whose panes may count an event twice.
//!
//! A device resends what was not acknowledged. Nodes compare the two copies, and rebuild their panes without one of them. That
//! fails for the pane of a lost journal in three ways, and answers with panes then warn:
//!
//! 1. The pane has reached other nodes, and the events that it counts have not.
//! 2. A peer has published the pane from its replica, and was lost too before the replica was copied.
//! 3. Both copies are in lost journals. Queries exclude one, but no node rebuilds the panes of a lost journal.

use std::collections::BTreeMap;

use millpond_core::{ids::Origin, ranges::RangeSet};
use rand::RngExt;

use super::{Survey, survey::set};
use crate::{mesh::MeshCore, replication::Coverage};

/// No peer publishes panes for a node that has been silent for less than this.
const FAILOVER_AFTER_MS: i64 = 1000;

/// A store to which no node writes any more. Times are in epoch milliseconds.
#[derive(Clone, Copy, Debug)]
pub(super) struct EndedStore {
    origin: Origin,
    /// When the site learned that the store had ended.
    ended_ms: i64,
    /// When the last record that the site has of it was committed.
    last_record_ms: Option<i64>,
    has_results_ahead: bool,
}

impl EndedStore {
    /// `None` while the node of the store may return with it.
    pub(super) fn of(origin: Origin, replicas: &[&Coverage]) -> Option<EndedStore> {
        let ended_ms = replicas.iter().filter_map(|replica| replica.info.as_ref()?.ended_ms).max()?;
        let last_record_ms = replicas.iter().flat_map(|replica| &replica.times).map(|(_, ms)| *ms).max();
        let mut known = RangeSet::default();
        for replica in replicas {
            let retired = replica.info.as_ref().map_or(0, |info| info.kept.deleted_events());
            known.insert(1, replica.deleted.max(retired));
            known.merge(&set(&replica.events));
            known.merge(&set(&replica.eventless));
        }
        let last_result = replicas.iter().copied().map(last_result).max()?;
        let has_results_ahead = !known.gaps(1, last_result).is_empty();
        Some(EndedStore { origin, ended_ms, last_record_ms, has_results_ahead })
    }

    /// Whether the last record of a peer's store is from the time in which this one's node was away.
    fn was_away_at_end_of(&self, peer: &EndedStore) -> bool {
        let Some((own_ms, peer_ms)) = self.last_record_ms.zip(peer.last_record_ms) else { return false };
        peer.origin != self.origin && (own_ms.saturating_add(FAILOVER_AFTER_MS)..=self.ended_ms).contains(&peer_ms)
    }
}

/// The highest number that a result of a replica can have. Its ranges of results may end after its last record.
fn last_result(replica: &Coverage) -> u64 {
    let covered = replica.results.last().map_or(0, |(_, last)| *last);
    replica.times.iter().map(|(seq, _)| *seq).max().map_or(covered, |stored| stored.min(covered))
}

impl Survey {
    /// The nodes with such journals, each with the time of its last loss. `excluded_in` says whether a node has a lost journal
    /// in which events were excluded afterwards.
    pub(super) fn uncompared(&self, excluded_in: impl Fn(Origin) -> bool) -> BTreeMap<Origin, i64> {
        let ended = self.ended();
        let mut all = BTreeMap::new();
        for store in &ended {
            let has_lost_holder = ended.iter().any(|peer| store.was_away_at_end_of(peer));
            if store.has_results_ahead || has_lost_holder || excluded_in(store.origin) {
                let last_ms = all.entry(store.origin).or_insert(store.ended_ms);
                *last_ms = store.ended_ms.max(*last_ms);
            }
        }
        all
    }
}

impl<R: RngExt> MeshCore<R> {
    /// The nodes whose lost journals have panes that may count an event twice, each with the time of its last loss.
    pub fn uncompared(&self, survey: &Survey) -> BTreeMap<Origin, i64> {
        let excluded = self.dedup.exclusions_in_ended();
        survey.uncompared(|origin| excluded.keys().any(|journal_id| journal_id.origin == origin))
    }

    /// Whether this node knows a journal whose disk is lost, or whose node is removed.
    pub fn knows_an_ended_journal(&self) -> bool {
        self.replication.infos().any(|(_, info)| info.ended_ms.is_some())
    }
}
