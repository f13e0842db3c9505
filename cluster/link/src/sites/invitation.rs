//! How one site gets the deliveries of another, whichever of them has dialed.
//!
//! One node of the receiving site sends an [`Invitation`] to each node of the other one. As long as its stream is open, the
//! invited node delivers as it would to a cloud, and sends a [`Report`] every few seconds. Further frames of the receiver have
//! the nodes that its authority has revoked.
//!
//! Clock: monotonic.

use std::collections::BTreeMap;

use bytes::Bytes;
use millpond_core::{
    alert::Details,
    ids::Origin,
    notice::{Notice, cautions::Cautions},
    ranges::RangeSet,
    record::Class,
    time::{Mono, Span},
    window::WindowSpec,
};
use millpond_mesh::replication::JournalId;
use serde::{Deserialize, Serialize};

use crate::uplink::{Brought, nodes::CloudNodes, takeover::TAKE_OVER};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Invitation {
    /// The receiver wants no others.
    pub classes: Vec<Class>,
    /// A cloud accounts for every number. A site gets only those of stored records, so that it knows its gaps.
    pub is_cloud: bool,
}

/// What the receiver needs to know to say what its answers lack.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    pub standing: Standing,
    /// The rest comes only when it has changed, or now and then.
    pub windows: Option<Vec<WindowSpec>>,
    pub nodes: Option<CloudNodes>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub notices: Option<Vec<Notice>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub alerts: Option<Details>,
    /// The notices for version 0.5, by node.
    pub cautions: Option<BTreeMap<String, Cautions>>,
    /// The nodes that the sender's authority has revoked, with its signature.
    pub revoked: Bytes,
}

/// How far the receiver has come, as one node of the sender sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Standing {
    /// It has all that this node had so many ms ago.
    pub caught_up_ms: Option<u32>,
    /// The numbers that it lacks.
    pub lag: u64,
    pub has_corrections: bool,
    /// The receiver's journals to which nodes still write.
    pub live: Vec<JournalId>,
    /// The receiver's journals of which the sender has deleted events, each with the first record of those that it has.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub kept_from: Vec<(JournalId, u64)>,
}

/// The records that a node has, by the receiver's journal and by track.
pub type Offered = BTreeMap<JournalId, [RangeSet; 2]>;

/// Decides since when a receiver has all records of a node. While events keep coming, it never has all of the present ones.
#[derive(Debug, Default)]
pub struct CatchUp {
    /// What the node had at some time.
    mark: Option<(Mono, Offered)>,
    caught_up_at: Option<Mono>,
}

impl CatchUp {
    /// Call it with each ledger. Returns how many numbers the receiver lacks, except those that another node is delivering.
    pub fn look(&mut self, now: Mono, me: Origin, mut offered: Offered, ledger: &[Brought]) -> u64 {
        let row = |journal_id: &JournalId| ledger.iter().find(|brought| brought.journal_id() == *journal_id);
        let is_left_to_another = |brought: &Brought| {
            brought.by.is_some_and(|by| by != me) && Span::from_millis(brought.idle_ms as i64) < TAKE_OVER
        };
        offered.retain(|journal_id, _| !row(journal_id).is_some_and(is_left_to_another));
        let lacks = |journal_id: &JournalId, ranges: &[RangeSet; 2]| -> u64 {
            row(journal_id).map_or(ranges.each_ref().map(RangeSet::count), |brought| brought.lacks(ranges)).iter().sum()
        };
        let lag = offered.iter().map(|(journal_id, ranges)| lacks(journal_id, ranges)).sum();
        // What has been deleted since will not come.
        let is_reached = |(journal_id, marked): (&JournalId, &[RangeSet; 2])| {
            let Some(present) = offered.get(journal_id) else { return true };
            lacks(journal_id, &[0, 1].map(|track| marked[track].intersection(&present[track]))) == 0
        };
        if let Some((at, _)) = self.mark.take_if(|(_, marked)| marked.iter().all(is_reached)) {
            self.caught_up_at = Some(at);
        }
        if lag == 0 {
            self.caught_up_at = Some(now);
        } else if self.mark.is_none() {
            self.mark = Some((now, offered));
        }
        lag
    }

    /// How long ago the node had nothing that the receiver lacks now.
    pub fn age(&self, now: Mono) -> Option<Span> {
        self.caught_up_at.map(|at| now.since(at))
    }
}

#[cfg(test)]
mod tests {
    use millpond_core::ids::Incarnation;

    use super::*;

    const ME: Origin = Origin([1; 16]);

    fn at(second: i64) -> Mono {
        Mono(0).after(Span::from_secs(second))
    }

    /// Each look has its second, the node's events, and the last one that the receiver has. Returns the age in seconds.
    fn age(by: Origin, idle_ms: u64, looks: &[(i64, (u64, u64), u64)]) -> Option<i64> {
        let journal_id = JournalId { origin: by, incarnation: Incarnation(1) };
        let mut catch_up = CatchUp::default();
        for &(second, events, stored) in looks {
            let brought = Brought {
                origin: by,
                incarnation: journal_id.incarnation,
                ranges: [Vec::new(), vec![(events.0, stored)]],
                by: Some(by),
                idle_ms,
                pause_ms: None,
                unpacks: None,
                tip: None,
                clock: None,
                level: None,
                last_loss: None,
            };
            let offered = [(journal_id, [RangeSet::default(), RangeSet::from_iter([events])])].into();
            catch_up.look(at(second), ME, offered, &[brought]);
        }
        catch_up.age(at(looks.last()?.0)).map(|age| age.as_millis() / 1000)
    }

    #[test]
    fn a_receiver_that_is_always_a_little_behind_has_caught_up() {
        assert_eq!(age(ME, 0, &[(0, (1, 10), 9), (2, (1, 20), 19), (4, (1, 30), 29)]), Some(2));
    }

    #[test]
    fn a_backlog_counts_until_it_has_arrived_or_is_deleted() {
        assert_eq!(age(ME, 0, &[(0, (1, 900), 5), (2, (1, 910), 400)]), None);
        assert_eq!(age(ME, 0, &[(0, (1, 900), 5), (2, (901, 920), 910)]), Some(2));
    }

    #[test]
    fn the_journal_of_a_peer_counts_when_that_has_fallen_silent() {
        let of_peer = |idle_ms| age(Origin([2; 16]), idle_ms, &[(0, (1, 10), 5)]);
        assert_eq!([of_peer(500), of_peer(10_000)], [Some(0), None]);
    }
}
