//! What identifies one life of a row, whatever its key and its value are.

use std::collections::BTreeMap;

use millpond_core::ranges::RangeSet;
use serde::{Deserialize, Serialize};

use super::{Join, Key};

/// A row has at most one birth for each node that stored it before a peer sent it.
const BIRTHS_MAX: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Birth {
    /// Stands for one kind of row in one start of a node.
    pub series: u64,
    /// From 1.
    pub number: u64,
}

/// In ascending order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<Birth>")]
pub struct Births(Vec<Birth>);

impl Births {
    pub(super) fn one(birth: Birth) -> Births {
        Births(vec![birth])
    }

    /// Earlier releases give no births. Every node derives the same one for a row that they have stored.
    pub(super) fn of_released(key: &Key) -> Births {
        if key.kind.can_end() {
            Births::one(Birth { series: key.hash_with(b""), number: 1 })
        } else {
            Births::default()
        }
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Birth> {
        self.0.iter()
    }

    pub(super) fn add_to(&self, ended: &mut BTreeMap<u64, RangeSet>) {
        for Birth { series, number } in self.iter() {
            ended.entry(*series).or_default().insert(*number, *number);
        }
    }
}

impl From<Vec<Birth>> for Births {
    fn from(mut births: Vec<Birth>) -> Births {
        births.retain(|birth| birth.number < u64::MAX);
        births.sort_unstable();
        births.dedup();
        births.truncate(BIRTHS_MAX);
        Births(births)
    }
}

impl Join for Births {
    fn join(&self, other: &Births) -> Births {
        Births::from([&self.0[..], &other.0].concat())
    }
}
