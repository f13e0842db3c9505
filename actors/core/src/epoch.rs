//! Epochs, which tell records with the same number apart.
//!
//! A node that is restored or cloned uses numbers again. So each start draws a random epoch, and commits it before any
//! record. A record is (origin, epoch, number) for good. A counter would roll back with the disk, and a clock can be wrong.

use std::{fmt, sync::Arc};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::{
    ids::{Incarnation, Origin, Seq},
    record::Hlc,
};

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct EpochId(pub u64);

/// Epochs are ordered by their first records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Epoch {
    pub first: Seq,
    pub id: EpochId,
}

/// A table of epochs, in which each is the parent of the next. The last one has no end. Records before the first one
/// belong to [`EpochId::FIRST`].
///
/// It is stored as 16 bytes for each epoch: the first number and the id, little-endian.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Bytes", into = "Bytes")]
pub struct Epochs(Arc<[Epoch]>);

/// Which records the numbers of a journal stand for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timeline {
    pub origin: Origin,
    pub incarnation: Incarnation,
    /// The journal of which this one is a branch, or this one itself.
    pub trunk: Incarnation,
    /// The records up to here are in the journals from which a branch has parted. 0 for a trunk.
    pub after: Seq,
    pub epochs: Epochs,
    /// By track, the last number that some holder has covered.
    pub ends: [Seq; 2],
    /// Of two timelines for a trunk, the one with the higher term counts.
    pub term: u64,
    /// Records of an epoch that was declared after they were written. Who has one of them has this timeline.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub witnesses: Vec<(Seq, Hlc)>,
    /// The site knows of it only through its cloud.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_refilled: bool,
}

impl EpochId {
    /// That of the records which earlier releases have written.
    pub const FIRST: EpochId = EpochId(0);
}

impl fmt::Debug for EpochId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}", self.0)
    }
}

impl Epochs {
    /// `None` unless their first numbers rise.
    pub fn new(all: Vec<Epoch>) -> Option<Epochs> {
        let is_sound = all.is_sorted_by(|one, next| one.first < next.first)
            && all.first().is_none_or(|epoch| epoch.first > Seq(0))
            && all.last().is_none_or(|epoch| epoch.first < Seq::END);
        is_sound.then(|| Epochs(all.into()))
    }

    pub fn as_slice(&self) -> &[Epoch] {
        &self.0
    }

    /// The epoch of a record.
    pub fn at(&self, seq: Seq) -> Epoch {
        self.begun_by(seq).last().copied().unwrap_or_default()
    }

    /// The last epoch, which identifies the whole table.
    pub fn tip(&self) -> EpochId {
        self.0.last().map_or(EpochId::FIRST, |epoch| epoch.id)
    }

    /// Lets a new epoch follow a record. Those without a record up to there are dropped.
    #[must_use]
    pub fn begin(&self, id: EpochId, after: Seq) -> Epochs {
        Epochs([self.begun_by(after), &[Epoch { first: after.next(), id }]].concat().into())
    }

    /// Without the epochs that begin after a record.
    #[must_use]
    pub fn until(&self, last: Seq) -> Epochs {
        let begun = self.begun_by(last);
        if begun.len() == self.0.len() { self.clone() } else { Epochs(begun.into()) }
    }

    /// Only for telling it to someone who has those.
    #[must_use]
    pub fn without_first(&self, count: usize) -> Epochs {
        Epochs(self.0[count..].into())
    }

    /// The first epoch that begins after a record.
    pub fn next_after(&self, seq: Seq) -> Option<Epoch> {
        self.0.get(self.begun_by(seq).len()).copied()
    }

    /// The last number that stands for the same record in both tables. [`Seq::END`] when they are equal.
    pub fn common(&self, other: &Epochs) -> Seq {
        // Tables that share an epoch share all its ancestors.
        let shared = self.0.partition_point(|epoch| other.at(epoch.first) == *epoch);
        let next = self.0.get(shared).into_iter().chain(other.0.get(shared));
        next.map(|epoch| Seq(epoch.first.0 - 1)).min().unwrap_or(Seq::END)
    }

    /// Up to which number a position is valid here that was taken in this epoch. `None` for an epoch of another table.
    pub fn end_of(&self, id: EpochId) -> Option<Seq> {
        let next = if id == EpochId::FIRST { 0 } else { self.0.iter().rposition(|epoch| epoch.id == id)? + 1 };
        Some(self.0.get(next).map_or(Seq::END, |next| Seq(next.first.0 - 1)))
    }

    fn begun_by(&self, seq: Seq) -> &[Epoch] {
        &self.0[..self.0.partition_point(|epoch| epoch.first <= seq)]
    }
}

impl From<Epochs> for Bytes {
    fn from(epochs: Epochs) -> Bytes {
        let pairs = epochs.0.iter().map(|epoch| [epoch.first.0.to_le_bytes(), epoch.id.0.to_le_bytes()]);
        Vec::from_iter(pairs).into_flattened().into_flattened().into()
    }
}

impl TryFrom<Bytes> for Epochs {
    type Error = &'static str;

    fn try_from(bytes: Bytes) -> Result<Epochs, Self::Error> {
        if !bytes.len().is_multiple_of(16) {
            return Err("a table of epochs is truncated");
        }
        let pairs = bytes.as_chunks::<8>().0.as_chunks::<2>().0.iter();
        let all = pairs
            .map(|[first, id]| Epoch { first: Seq(u64::from_le_bytes(*first)), id: EpochId(u64::from_le_bytes(*id)) });
        Epochs::new(all.collect()).ok_or("a table of epochs is out of order")
    }
}

impl Timeline {
    /// That of a journal without epochs.
    pub fn new(origin: Origin, incarnation: Incarnation) -> Timeline {
        Timeline { origin, incarnation, trunk: incarnation, ..Timeline::default() }
    }

    pub fn is_branch(&self) -> bool {
        self.incarnation.is_branch()
    }

    /// Whether its epochs are not known: it was copied before the format level had them.
    pub fn is_blank(&self) -> bool {
        !self.is_branch() && self.epochs.0.is_empty()
    }

    pub fn epoch_of(&self, seq: Seq) -> Option<EpochId> {
        (!self.is_blank()).then(|| self.epochs.at(seq).id)
    }

    /// Whether both have the same trunk.
    pub fn is_akin(&self, other: &Timeline) -> bool {
        self.origin == other.origin && self.trunk == other.trunk
    }

    /// The last number that is known to be taken.
    pub fn last(&self) -> Seq {
        self.ends.into_iter().fold(self.after, Seq::max)
    }

    pub fn raise(&mut self, ends: [Seq; 2]) {
        for (own, end) in self.ends.iter_mut().zip(ends) {
            *own = end.max(*own);
        }
    }

    /// Whether a record with this number and epoch is one of this timeline. Then so are all that were written before it.
    pub fn has(&self, seq: Seq, epoch: EpochId) -> bool {
        self.epoch_of(seq).is_none_or(|own| own == epoch)
    }

    /// Whether a file with this timeline has to look for the witnesses of another one.
    pub fn differs_at_witness_of(&self, other: &Timeline) -> bool {
        other.witnesses.iter().any(|(seq, _)| !self.has(*seq, other.epochs.at(*seq).id))
    }

    /// Whether a decoded one could have been written by this program.
    pub fn is_sound(&self) -> bool {
        let has_its_place = self.is_branch() || self.incarnation == self.trunk && self.after == Seq(0);
        has_its_place && !self.trunk.is_branch() && self.last() < Seq::END && self.witnesses.len() <= 8
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::record;

    const A: EpochId = EpochId(0xa);
    const B: EpochId = EpochId(0xb);
    const C: EpochId = EpochId(0xc);

    fn image() -> Epochs {
        Epochs::default().begin(A, Seq(10))
    }

    #[test]
    fn records_of_earlier_releases_belong_to_the_first_epoch() {
        assert_eq!(image().at(Seq(10)).id, EpochId::FIRST);
        assert_eq!(image().at(Seq(11)).id, A);
    }

    #[test]
    fn two_tables_tell_where_they_part() {
        let restored = image().begin(B, Seq(300));
        assert_eq!(restored.common(&image()), Seq(300));
        assert_eq!(image().begin(C, Seq(400)).common(&restored), Seq(300));
        assert_eq!(restored.common(&Epochs::default().begin(C, Seq(0))), Seq(0));
        assert_eq!(restored.common(&restored), Seq::END);
    }

    #[test]
    fn an_epoch_without_records_is_dropped() {
        assert_eq!(image().begin(B, Seq(300)).begin(C, Seq(300)), image().begin(C, Seq(300)));
    }

    #[test]
    fn a_position_is_valid_to_the_end_of_its_epoch() {
        let restored = image().begin(B, Seq(300));
        let ends = [EpochId::FIRST, A, B, C].map(|id| restored.end_of(id));
        assert_eq!(ends, [Some(Seq(10)), Some(Seq(300)), Some(Seq::END), None]);
    }

    #[test]
    fn a_table_has_its_bytes_for_good() {
        let bytes = record::encode(&image());
        assert_eq!(hex::encode(&bytes), "c4100b000000000000000a00000000000000");
        assert_eq!(record::decode::<Epochs>(&bytes).unwrap(), image());
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn any_bytes_are_refused_or_a_table(numbers in prop::collection::vec(prop_oneof![0..40u64, Just(u64::MAX)], 0..7)) {
            let bytes = Bytes::from_iter(numbers.into_iter().flat_map(u64::to_le_bytes));
            if let Ok(table) = Epochs::try_from(bytes.clone()) {
                prop_assert_eq!(table.common(&table), Seq::END);
                prop_assert!(table.common(&image()) <= Seq::END);
                prop_assert_eq!(Bytes::from(table), bytes);
            }
        }
    }
}
