//! The comparisons between journals that have both ended.
//!
//! Their nodes may have been lost before they compared, and neither can write an exclusion any more. So a node that holds
//! the replica of one compares it with the other, and writes the exclusions into its own journal
//! ([`LeftOut::in_ended`](millpond_core::record::LeftOut::in_ended)). They travel like its other results, and each holder of
//! that replica adds them to it.
//!
//! Invariants
//! 1. The names of two journals decide which one yields. So all nodes exclude the same copy, and one copy remains.
//! 2. A journal is compared with its own branch only by a node that holds both, and in its own replicas. A holder that has not
//!    heard of the branch has its records under the name of the journal, so the only copy of an event could be excluded.

use std::collections::BTreeMap;

use millpond_core::{ids::Seq, ranges::RangeSet};
use serde::{Deserialize, Serialize};

use super::overdue::EndedJournal;
use crate::replication::JournalId;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Pair {
    /// Its copy of an event is excluded.
    pub yielding: JournalId,
    pub keeping: JournalId,
}

/// How far the comparison of a pair has come.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Compared {
    yielding: RangeSet,
    /// The records with which all of `yielding` were compared.
    keeping: RangeSet,
}

#[derive(Debug, Default)]
pub(super) struct Pairs {
    compared: BTreeMap<Pair, Compared>,
    /// The records of the yielding journal that can be compared now, and have not been.
    open: BTreeMap<Pair, RangeSet>,
}

impl Pair {
    /// Whether the two are paths of one store, so that no peer's replica may speak for `keeping`.
    pub fn is_of_one_store(self) -> bool {
        let Pair { yielding, keeping } = self;
        yielding.origin == keeping.origin && yielding.incarnation.founding() == keeping.incarnation.founding()
    }
}

/// The clone that writes a branch may still exclude its events, so no event is excluded in favor of those.
fn yields_to(one: JournalId, other: JournalId) -> bool {
    if (Pair { yielding: one, keeping: other }).is_of_one_store() {
        return one.incarnation.is_branch() && !other.incarnation.is_branch();
    }
    let rank = |journal_id: JournalId| (journal_id.incarnation.is_branch(), journal_id);
    rank(one) > rank(other)
}

impl Pairs {
    pub fn resume(stored: Vec<(Pair, Compared)>) -> Pairs {
        Pairs { compared: stored.into_iter().collect(), open: BTreeMap::new() }
    }

    pub fn positions(&self) -> Vec<(Pair, Compared)> {
        self.compared.clone().into_iter().collect()
    }

    pub fn review(&mut self, journals: &[EndedJournal]) {
        self.open.clear();
        let whole = || journals.iter().filter(|journal| !journal.is_filling && !journal.available.is_empty());
        for yielding in whole() {
            for keeping in whole().filter(|other| yields_to(yielding.journal_id, other.journal_id)) {
                let pair = Pair { yielding: yielding.journal_id, keeping: keeping.journal_id };
                let (records, with) = match pair.is_of_one_store() {
                    true => (&yielding.stored_here, &keeping.read_here),
                    false => (&yielding.read_here, &keeping.available),
                };
                if records.is_empty() || with.is_empty() {
                    continue;
                }
                let compared = self.compared.entry(pair).or_default();
                if !compared.keeping.includes(with) {
                    *compared = Compared { yielding: RangeSet::default(), keeping: with.clone() };
                }
                let open = records.without(&compared.yielding);
                if !open.is_empty() {
                    // When a holder that has left returns, its records are new again.
                    compared.keeping = with.clone();
                    self.open.insert(pair, open);
                }
            }
        }
    }

    /// Each pair with the first record of its next page.
    pub fn due(&self) -> impl Iterator<Item = (Pair, Seq)> {
        self.open.iter().filter_map(|(pair, open)| Some((*pair, Seq(open.first()?))))
    }

    /// The yielding journal was compared up to `through`, and its duplicates are excluded.
    pub fn compared(&mut self, pair: Pair, through: Seq) {
        let Some((open, compared)) = self.open.get_mut(&pair).zip(self.compared.get_mut(&pair)) else { return };
        let done = open.intersection(&RangeSet::from_iter([(0, through.0.min(open.last()))]));
        compared.yielding.merge(&done);
        *open = open.without(&done);
    }
}

#[cfg(test)]
mod tests {
    use millpond_core::ids::{Incarnation, Origin};

    use super::*;

    const LOW: JournalId = JournalId { origin: Origin([1; 16]), incarnation: Incarnation(1) };
    const HIGH: JournalId = JournalId { origin: Origin([2; 16]), incarnation: Incarnation(1) };
    const PAIR: Pair = Pair { yielding: HIGH, keeping: LOW };

    fn held(journal_id: JournalId, last: u64) -> EndedJournal {
        let available = RangeSet::from_iter([(1, last)]);
        EndedJournal {
            journal_id,
            read_here: available.clone(),
            stored_here: available.clone(),
            available,
            is_filling: false,
            was_a_peer: true,
        }
    }

    fn due(pairs: &mut Pairs, journals: &[EndedJournal]) -> Vec<(Pair, Seq)> {
        pairs.review(journals);
        pairs.due().collect()
    }

    #[test]
    fn a_pair_is_compared_in_one_direction_page_by_page_across_a_restart() {
        let journals = [held(LOW, 30), held(HIGH, 20)];
        let mut pairs = Pairs::default();
        assert_eq!(due(&mut pairs, &journals), [(PAIR, Seq(1))]);
        pairs.compared(PAIR, Seq(12));
        let mut pairs = Pairs::resume(pairs.positions());
        assert_eq!(due(&mut pairs, &journals), [(PAIR, Seq(13))]);
        pairs.compared(PAIR, Seq::END);
        assert_eq!(due(&mut pairs, &journals), []);
    }

    #[test]
    fn records_that_turn_up_later_are_compared_too() {
        let mut pairs = Pairs::default();
        pairs.review(&[held(LOW, 30), held(HIGH, 20)]);
        pairs.compared(PAIR, Seq::END);
        assert_eq!(due(&mut pairs, &[held(LOW, 30), held(HIGH, 25)]), [(PAIR, Seq(21))]);
        assert_eq!(due(&mut pairs, &[held(LOW, 31), held(HIGH, 25)]), [(PAIR, Seq(1))]);
    }

    #[test]
    fn a_node_compares_only_what_it_reads_and_waits_for_exclusions_on_their_way() {
        let elsewhere = EndedJournal { read_here: RangeSet::default(), ..held(HIGH, 20) };
        assert_eq!(due(&mut Pairs::default(), &[held(LOW, 30), elsewhere]), []);
        let filling = EndedJournal { is_filling: true, ..held(LOW, 30) };
        assert_eq!(due(&mut Pairs::default(), &[filling, held(HIGH, 20)]), []);
    }

    #[test]
    fn a_branch_yields_to_any_journal_that_is_no_branch() {
        let branch = JournalId { incarnation: LOW.incarnation.branch(7), ..LOW };
        assert!(yields_to(branch, HIGH) && !yields_to(HIGH, branch));
        assert!(yields_to(branch, LOW) && !yields_to(LOW, branch));
    }

    #[test]
    fn a_branch_is_compared_with_its_own_journal_only_where_both_are() {
        let branch = JournalId { incarnation: LOW.incarnation.branch(7), ..LOW };
        let kept_by_peer = EndedJournal { read_here: RangeSet::default(), ..held(branch, 20) };
        let pair = Pair { yielding: branch, keeping: LOW };
        assert_eq!(due(&mut Pairs::default(), &[held(LOW, 30), kept_by_peer]), [(pair, Seq(1))]);
        let elsewhere = EndedJournal { read_here: RangeSet::default(), ..held(LOW, 30) };
        assert_eq!(due(&mut Pairs::default(), &[elsewhere, held(branch, 20)]), []);
    }
}
