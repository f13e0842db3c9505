//! Finds out whether a replica of a journal differs from the journal, and after which record.
//!
//! [Epochs](crate::timelines) tell that without a search, except after a snapshot with memory, which has no start, and for a
//! replica from before the epochs. Journal and replica agree up to some record and in none after it, so a binary search over
//! the numbers finds that record. The hybrid timestamp of a record serves as its hash.
//!
//! A replica can also cover numbers after its last record: it has learned that they are not of a track, and never fetches
//! them for that track. If the journal has reused one of them for that track, the two differ as well.
//!
//! [`Search`] decides what to query next. The caller sends the queries.

use millpond_core::{epoch::Epochs, ids::Seq, record::Hlc};
use serde::{Deserialize, Serialize};

/// Maximum number of sequence numbers in one query.
pub const PROBES_MAX: usize = 16;

/// Distinguishes a record from others with the same sequence number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamp {
    pub seq: Seq,
    pub hlc: Hlc,
}

/// How a replica and its journal differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Relation {
    /// Everything in the replica is in the journal.
    Same,
    /// The replica has a record after this number, with which the journal ends. Its earlier records are those of the
    /// journal, but it may have deleted some that differed.
    Ahead(Seq),
    /// They have the same record at `after` and different ones at `before`. The replica has none between them.
    Parted { after: Seq, before: Seq },
}

/// A replica and its journal have parted after `same`, and not after `other`. The replica has no record in between.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fork {
    pub same: Seq,
    pub other: Seq,
}

impl Fork {
    /// The last record that they have in common. A cloud deletes what it has archived, so for that `confirmed` is the last
    /// record that this run of the node knows it to have.
    pub fn last_common(self, epochs: &Epochs, confirmed: Option<Seq>) -> Seq {
        let latest = Seq(self.other.0.saturating_sub(1));
        let earliest = confirmed.map(|confirmed| confirmed.max(self.same).min(latest));
        match epochs.next_after(earliest.unwrap_or(self.same)).filter(|start| start.first <= self.other) {
            Some(start) => Seq(start.first.0 - 1),
            None => earliest.unwrap_or(latest),
        }
    }
}

/// The search, run by the node that owns the journal.
#[derive(Clone, Copy, Debug)]
pub struct Search {
    head: Seq,
    begun: bool,
    /// The last record that is known to be the same; 0 for none.
    same: Seq,
    /// The first record that is known to differ.
    other: Option<Seq>,
    /// The replica has no record between `same` and this.
    empty_to: Seq,
    /// The replica has a record after `head` that is not the journal's.
    is_ahead: bool,
}

impl Search {
    /// Starts a search for a journal that ends with `head`.
    pub fn new(head: Seq) -> Search {
        Search { head, begun: false, same: Seq(0), other: None, empty_to: Seq(0), is_ahead: false }
    }

    /// The numbers to query. For each one, the response is the newest record in the replica up to that number. Empty
    /// when the result is known.
    pub fn ask(&mut self) -> Vec<Seq> {
        if !self.begun {
            self.begun = true;
            return vec![self.head, Seq::END];
        }
        let Some(other) = self.other else { return Vec::new() };
        let from = self.same.max(self.empty_to).0;
        let between = other.0.saturating_sub(from + 1);
        let count = between.min(PROBES_MAX as u64);
        (1..=count).map(|n| Seq(from + (u128::from(between) * u128::from(n) / u128::from(count)) as u64)).collect()
    }

    /// Applies the response for one number. `own` returns the timestamp of a record of the journal, if it still exists.
    pub fn learn(&mut self, asked: Seq, found: Option<Stamp>, own: impl FnOnce(Seq) -> Option<Hlc>) {
        match found {
            // The journal grows during the search, and other nodes may pass its new records on to the replica.
            Some(stamp) if stamp.seq > self.head => self.is_ahead |= own(stamp.seq) != Some(stamp.hlc),
            Some(stamp) if stamp.seq > self.same => {
                // Records that retention has deleted are older than any restore that has not been detected yet.
                if own(stamp.seq).is_none_or(|hlc| hlc == stamp.hlc) {
                    self.same = stamp.seq;
                    self.empty_to = self.empty_to.max(asked.min(self.head));
                } else {
                    self.other = Some(self.other.map_or(stamp.seq, |other| other.min(stamp.seq)));
                }
            }
            _ => self.empty_to = self.empty_to.max(asked.min(self.head)),
        }
    }

    /// The last record that journal and replica are known to have in common.
    pub fn same(&self) -> Seq {
        self.same
    }

    /// The result. Call it when there is nothing more to query.
    pub fn relation(&self) -> Relation {
        match self.other {
            Some(before) => Relation::Parted { after: self.same, before },
            None if self.is_ahead => Relation::Ahead(self.head),
            None => Relation::Same,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    type Journal = BTreeMap<u64, u64>;

    #[test]
    fn a_fork_lies_at_a_start_or_else_after_what_the_holder_has_confirmed() {
        let fork = Fork { same: Seq(10), other: Seq(50) };
        let started_after = |last| Epochs::default().begin(millpond_core::epoch::EpochId(1), Seq(last));
        assert_eq!(fork.last_common(&started_after(20), None), Seq(20));
        assert_eq!(fork.last_common(&started_after(20), Some(Seq(30))), Seq(30));
        assert_eq!(fork.last_common(&started_after(5), None), Seq(49));
        assert_eq!(fork.last_common(&started_after(70), Some(Seq(60))), Seq(49));
    }

    fn relation(own: &Journal, copy: &Journal) -> (Relation, usize) {
        let mut search = Search::new(Seq(own.keys().last().copied().unwrap_or(0)));
        for round in 0.. {
            let asked = search.ask();
            if asked.is_empty() {
                return (search.relation(), round);
            }
            for seq in asked {
                let found = copy.range(..=seq.0).next_back();
                let found = found.map(|(seq, hlc)| Stamp { seq: Seq(*seq), hlc: Hlc(*hlc) });
                search.learn(seq, found, |seq| own.get(&seq.0).map(|hlc| Hlc(*hlc)));
            }
        }
        unreachable!("the search ends")
    }

    /// The replica has record 68 when it responds. The journal ended with 66 when the search began.
    fn relation_to_a_later_record(own: Option<Hlc>) -> Relation {
        let mut search = Search::new(Seq(66));
        for asked in search.ask() {
            let seq = asked.min(Seq(68));
            let own = |seq: Seq| if seq == Seq(66) { Some(Hlc(66)) } else { own };
            search.learn(asked, Some(Stamp { seq, hlc: Hlc(seq.0) }), own);
        }
        search.relation()
    }

    #[test]
    fn a_record_that_was_written_during_the_search_is_no_sign_of_a_restore() {
        assert_eq!(relation_to_a_later_record(Some(Hlc(68))), Relation::Same);
        assert_eq!(relation_to_a_later_record(Some(Hlc(99))), Relation::Ahead(Seq(66)));
        assert_eq!(relation_to_a_later_record(None), Relation::Ahead(Seq(66)));
    }

    proptest! {
        #[test]
        fn where_histories_part_is_found(
            common in 0u64..5000, later in 0u64..3000, theirs in 0u64..3000, holds in prop::collection::vec(0u8..4, 1..40), deleted in 0u64..100
        ) {
            let first = deleted.min(common);
            let own: Journal = (first + 1..=common + later).map(|seq| (seq, if seq > common { seq + 1_000_000 } else { seq })).collect();
            // The replica has only the records of some tracks.
            let held = |seq: &u64| holds[*seq as usize % holds.len()] > 0;
            let copy: Journal = (1..=common + theirs).filter(held).map(|seq| (seq, seq)).collect();
            let (found, rounds) = relation(&own, &copy);
            prop_assert!(rounds <= 6, "{} rounds", rounds);
            let head = common + later;
            let after = copy.range(..=common).next_back().map_or(0, |(seq, _)| *seq);
            let before = copy.range(common + 1..).next().map(|(seq, _)| *seq).filter(|seq| *seq <= head);
            let ahead = copy.range(head + 1..).next().is_some();
            let expected = match before {
                Some(before) => Relation::Parted { after: Seq(after), before: Seq(before) },
                None if ahead => Relation::Ahead(Seq(head)),
                None => Relation::Same,
            };
            prop_assert_eq!(found, expected);
        }
    }

    #[test]
    fn one_question_is_enough_for_a_copy_that_lags() {
        let own: Journal = (1..=1000).map(|seq| (seq, seq)).collect();
        let copy: Journal = (1..=900).map(|seq| (seq, seq)).collect();
        assert_eq!(relation(&own, &copy), (Relation::Same, 1));
        assert_eq!(relation(&own, &Journal::new()), (Relation::Same, 1));
    }
}
