//! Compares events without sequence numbers. As at the gate, they are identified by device, time and content.
//!
//! A device with a coarse clock can send equal events that are not duplicates. So each event of one node cancels at most
//! one of the other, and as many count in the end as the node has that stored more of them.

use std::collections::{BTreeMap, BTreeSet};

use millpond_core::{
    ids::{Origin, Seq},
    record::LeftOut,
};

use super::finality::{Finality, Standing, Title};
use crate::wire::{Equal, Timed};

/// An event without a sequence number in this node's journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OwnTimed {
    pub record: Seq,
    pub event: Timed,
    /// See [`LeftOut::times`].
    pub position: Option<u32>,
    /// How many times its device had moved when this node accepted it.
    pub moves: u64,
    pub is_excluded: bool,
}

/// Events of a device, with the equal ones together in the order of the journal.
pub type Groups = BTreeMap<Timed, Vec<OwnTimed>>;

/// The claimed events of a device that are also among `own`.
pub fn equal(own: &Groups, claimed: &[Timed], finality: Finality) -> Vec<Equal> {
    let of_group = |event: &Timed| {
        let group = own.get(event)?;
        let last = group.last()?;
        let (stored, excluded) = (group.len() as u32, count_excluded(group) as u32);
        let standing = finality.of(last.record);
        let (settled, provisional) = (standing > Standing::Open, standing == Standing::Provisional);
        Some(Equal { event: *event, stored, excluded, moves: last.moves, settled, provisional })
    };
    claimed.iter().filter_map(of_group).collect()
}

/// The events of a device to exclude, by record, according to the response of `other`.
pub fn excluded(
    (me, finality): (Origin, Finality),
    device: &str,
    own: &Groups,
    other: Origin,
    equal: &[Equal],
) -> Vec<LeftOut> {
    let mut by_record: BTreeMap<Seq, BTreeSet<_>> = BTreeMap::new();
    for theirs in equal {
        let Some(group) = own.get(&theirs.event) else { continue };
        let here = |last: &OwnTimed| Title { standing: finality.of(last.record), moves: last.moves, origin: me };
        let there = Title {
            standing: Standing::reported(theirs.settled, theirs.provisional),
            moves: theirs.moves,
            origin: other,
        };
        if !group.last().is_some_and(|last| here(last).yields_to(there)) {
            continue;
        }
        // After a restart a node compares events again that it has already handled.
        let handled = count_excluded(group).saturating_add(theirs.excluded as usize);
        let duplicates = group.len().min(theirs.stored as usize).saturating_sub(handled);
        for own in group.iter().rev().filter(|own| !own.is_excluded).take(duplicates) {
            by_record.entry(own.record).or_default().insert((own.event.time, own.position));
        }
    }
    let left = |(record, times): (Seq, BTreeSet<_>)| LeftOut {
        record: record.0,
        device: device.to_owned(),
        times: times.into_iter().collect(),
        ..LeftOut::default()
    };
    by_record.into_iter().map(left).collect()
}

fn count_excluded(group: &[OwnTimed]) -> usize {
    group.iter().filter(|own| own.is_excluded).count()
}

#[cfg(test)]
mod tests {
    use millpond_core::time::Timestamp;

    use super::*;

    const EVENT: Timed = Timed { time: Timestamp(5), content: 7 };

    /// A node with equal events, each in its own record.
    struct Node(Origin, Groups);

    impl Node {
        fn new(moves: u8, events: u64) -> Node {
            let own = |record| OwnTimed {
                record: Seq(record),
                event: EVENT,
                position: None,
                moves: moves.into(),
                is_excluded: false,
            };
            Node(Origin([moves; 16]), [(EVENT, (1..=events).map(own).collect())].into())
        }

        /// Returns how many of its events count afterwards.
        fn compare(&mut self, other: &Node, settled: u64) -> usize {
            let left = excluded(
                (self.0, Finality::default()),
                "d",
                &self.1,
                other.0,
                &equal(&other.1, &[EVENT], Finality::through(Seq(settled))),
            );
            let group = self.1.get_mut(&EVENT).unwrap();
            left.iter().for_each(|left| group[left.record as usize - 1].is_excluded = true);
            group.len() - count_excluded(group)
        }
    }

    #[test]
    fn as_many_equal_events_count_as_one_node_has_stored_however_often_they_are_compared() {
        for (before, after) in [(1, 1), (3, 1), (1, 3), (2, 2)] {
            let (mut first, mut second) = (Node::new(1, before), Node::new(2, after));
            assert_eq!(second.compare(&first, 0), after as usize, "the device moved there later");
            for _ in 0..2 {
                assert_eq!(first.compare(&second, 0) + second.compare(&first, 9), before.max(after) as usize);
            }
        }
    }

    #[test]
    fn final_events_stay_and_other_content_is_another_event() {
        let (first, mut second) = (Node::new(1, 1), Node::new(2, 3));
        assert_eq!(equal(&first.1, &[Timed { content: 8, ..EVENT }], Finality::default()), []);
        assert_eq!(second.compare(&first, 1), 2);
    }
}
