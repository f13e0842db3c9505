//! Plans which nodes search the events of the site, and finds out what the result may lack.
//!
//! With each query, a node asks all linked peers for their [`Holdings`]. Announcements would not do, because they
//! are seconds old. The responses form a [`Survey`], from which the plan follows:
//!
//! - A node searches its own store.
//! - Any other store is searched in its replicas: that of a node that does not respond or cannot read it, of a revoked
//!   node, or of a lost disk. The largest replica is read first, and the others fill its gaps.
//!
//! When a read fails, the caller notes that and plans again.
//!
//! Invariants
//! 1. No record is read twice.
//! 2. A number that is known to exist, and may be that of a record of events, is read or is part of a [`Gap`].
//! 3. A node that does not respond may have accepted events of which no other node knows. That is a gap too, unless
//!    fewer nodes are missing than have each acknowledged event.
//! 4. A gap stays when its node is removed, until retention would have deleted its events
//!    ([`history`](crate::replication::history)).
//!
//! Times are those of the journals' own clocks, and only limit a gap.

mod survey;
#[cfg(test)]
mod tests;
mod uncompared;

use std::collections::BTreeSet;

use millpond_core::{
    ids::{Incarnation, Origin, Seq},
    notice::{Notice, cautions::Cautions},
    record::Track,
};
use rand::RngExt;
use serde::{Deserialize, Serialize};

pub use self::survey::{Cause, Gap, Needed, QueryPlan, Read, Records, Survey};
use super::MeshCore;
use crate::replication::{Coverage, JournalId};

/// The journals that a node has written on one disk. They share their numbers: a repair only starts a new incarnation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct StoreId {
    pub origin: Origin,
    /// See [`Incarnation::store`].
    pub founding: u32,
}

impl StoreId {
    pub fn is_branch(self) -> bool {
        Incarnation(self.founding).is_branch()
    }

    pub fn of(journal_id: JournalId) -> StoreId {
        StoreId { origin: journal_id.origin, founding: journal_id.incarnation.store() }
    }
}

/// Selects a store of an origin in a request, by its founding incarnation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Stores {
    Only(u32),
}

impl Stores {
    pub fn has(self, incarnation: Incarnation) -> bool {
        self == Stores::Only(incarnation.store())
    }
}

/// What a node has at one moment, and which nodes it knows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holdings {
    /// Its own journal, and the last record of each track (`Track as usize`).
    pub journal_id: JournalId,
    pub last: [Seq; 2],
    /// The other nodes that are not revoked.
    pub members: BTreeSet<Origin>,
    /// For some nodes, how many others have an event before they acknowledge it.
    pub copies: Vec<(Origin, u8)>,
    /// The journals that it knows, except for those that their own nodes search.
    pub journals: Vec<Coverage>,
    /// A digest of the branches that it knows, if there are any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub branches: Option<u64>,
    /// It has yet to exclude the events that a branch of its journal has too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_count_twice: bool,
    /// Those that can affect answers. The caller adds them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notices: Vec<Notice>,
    /// The same for version 0.5.
    #[serde(default, skip_serializing_if = "Cautions::is_empty")]
    pub cautions: Cautions,
}

impl<R: RngExt> MeshCore<R> {
    /// The journals of this node and of the peers that can be queried.
    pub fn writers(&self) -> impl Iterator<Item = JournalId> {
        let peers = self.links.peers().filter(|(origin, _)| !self.links.is_revoked(*origin));
        let peers = peers
            .filter_map(|(origin, peer)| Some(JournalId { origin, incarnation: peer.hello.as_ref()?.incarnation }));
        std::iter::once(self.me).chain(peers)
    }

    /// What this node has. The stores in `live` are searched by their own nodes.
    pub fn holdings(&self, live: &BTreeSet<StoreId>) -> Holdings {
        Holdings {
            journal_id: self.me,
            last: self.replication.last_records(),
            members: self.other_nodes(),
            copies: self.copies.iter().map(|(origin, copies)| (*origin, *copies)).collect(),
            journals: self.replication.coverage(|journal_id| !live.contains(&StoreId::of(journal_id))),
            branches: Some(self.branches_digest().unwrap_or(u64::MAX)).filter(|digest| *digest > 0),
            may_count_twice: self.dedup.may_count_twice(|peer| self.links.hello_of(peer).is_some()),
            notices: Vec::new(),
            cautions: Cautions::default(),
        }
    }

    /// Plans a query. A peer may not know yet that a node is revoked.
    pub fn plan_query(&self, survey: &Survey) -> QueryPlan {
        let mut plan = self.plan_without(survey, None);
        // A node cannot tell by itself that it was restored from a backup, and lacks its own later events.
        let is_unverified = !self.has_compared && self.listed().next().is_some() && plan.gaps.is_empty();
        if self.is_isolated() || is_unverified {
            plan.gaps.push(Gap { store: StoreId::of(self.me), cause: Cause::Isolated });
        }
        let digest = self.branches_digest();
        if let Some(differing) =
            survey.responses.values().find(|of| of.may_count_twice || Some(of.branches.unwrap_or(0)) != digest)
        {
            plan.gaps.push(Gap { store: StoreId::of(differing.journal_id), cause: Cause::Rearranging });
        }
        plan
    }

    /// Whether a plan can have gaps, as far as this node knows without a survey.
    pub fn may_have_gaps(&self) -> bool {
        let writers = self.writers().map(|writer| writer.origin).collect();
        self.keeps_recalled() || self.knows_an_ended_journal() || !self.absent_nodes(&writers).is_empty()
    }

    /// What queries would lack for good if a node were removed.
    pub fn losses_without(&self, survey: &Survey, node: Origin) -> Vec<Gap> {
        let may_have = |store: StoreId| {
            let mut infos = self.replication.infos().filter(|(journal_id, _)| StoreId::of(*journal_id) == store);
            infos.any(|(_, info)| info.ended_ms.is_some() && info.unheard.iter().flatten().any(|other| *other == node))
        };
        let mut gaps = self.plan_without(survey, Some(node)).gaps;
        gaps.retain(|gap| gap.store.origin == node || may_have(gap.store));
        // Waiting for other nodes would not bring these back.
        gaps.retain(|gap| !matches!(gap.cause, Cause::Unconfirmed { .. }));
        gaps
    }

    /// Whether every event that a node has acknowledged was on another one too.
    pub fn has_always_waited(&self, node: Origin) -> bool {
        self.copies.get(&node).or(self.copies.get(&self.me.origin)).is_some_and(|copies| *copies > 0)
    }

    fn plan_without(&self, survey: &Survey, removed: Option<Origin>) -> QueryPlan {
        let is_revoked = |origin| self.links.is_revoked(origin) || Some(origin) == removed;
        survey.plan(self.me.origin, self.replication.replicas(), is_revoked)
    }

    /// The nodes of whose `needed` records some are not in the replicas here.
    pub fn lagging_behind(&self, track: Track, needed: &Needed) -> BTreeSet<Origin> {
        let of_others = needed.iter().filter(|(journal_id, _)| StoreId::of(*journal_id) != StoreId::of(self.me));
        let lacking =
            of_others.filter(|(journal_id, ranges)| !self.replication.has_replicated(*journal_id, track, ranges));
        lacking.map(|(journal_id, _)| journal_id.origin).collect()
    }

    /// The nodes that are not among those that `responded`, each with whether it may have acknowledged something that
    /// none of these has.
    pub fn absent_nodes(&self, responded: &BTreeSet<Origin>) -> Vec<(Origin, bool)> {
        let absent: Vec<Origin> = self.other_nodes().difference(responded).copied().collect();
        let copies = |origin| self.copies.get(origin).or(self.copies.get(&self.me.origin)).copied().unwrap_or(0);
        absent.iter().map(|origin| (*origin, absent.len() > usize::from(copies(origin)))).collect()
    }

    /// Whether the site has other nodes, but this one knows none of them: it has just joined, or has a new disk.
    pub fn is_isolated(&self) -> bool {
        self.has_peers && self.removed().next().is_none() && self.has_no_other_journals()
    }

    /// Whether this node knows no other node, and no other journal than its own.
    pub fn has_no_other_journals(&self) -> bool {
        self.other_nodes().is_empty() && self.replication.coverage(|_| true).is_empty()
    }

    fn other_nodes(&self) -> BTreeSet<Origin> {
        let known = self.members().map(|(member, _)| member.origin).chain(self.links.known().map(|(origin, _)| origin));
        known.filter(|origin| *origin != self.me.origin && !self.links.is_revoked(*origin)).collect()
    }
}
