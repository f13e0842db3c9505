//! What a result says about its values: where they are coarser than single readings, and where they are redated.

use std::{collections::BTreeMap, ops::RangeBounds};

use millpond_core::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::{Coarse, widen};

/// The first and the last time of some readings, in ns.
pub type Times = (i64, i64);

#[derive(Clone, Debug, Default)]
pub struct Notes {
    pub coarse: Coarse,
    pub redated: Redated,
}

/// The readings whose times a node has replaced, by the time of their point or the number of their step.
///
/// A search may read more than its answer shows, and how much more depends on the order of its files. The keys let the
/// answer name only what it shows.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Redated(BTreeMap<i64, Times>);

impl Redated {
    pub(crate) fn note(&mut self, key: i64, (first, last): Times) {
        let known = self.0.entry(key).or_insert((first, last));
        *known = (known.0.min(first), known.1.max(last));
    }

    pub(crate) fn add(&mut self, more: &Redated) {
        more.0.iter().for_each(|(key, times)| self.note(*key, *times));
    }

    /// Forgets the keys from `key` on.
    pub(crate) fn cut_at(&mut self, key: i64) {
        self.0.split_off(&key);
    }

    pub(crate) fn within(&self, keys: impl RangeBounds<i64>) -> Option<Times> {
        self.0.range(keys).fold(None, |all, (_, times)| covering(all, Some(*times)))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl Notes {
    pub(crate) fn add(&mut self, more: Notes) {
        more.coarse.into_iter().for_each(|(resolution, times)| widen(&mut self.coarse, resolution, times));
        self.redated.add(&more.redated);
    }
}

impl From<Coarse> for Notes {
    fn from(coarse: Coarse) -> Notes {
        Notes { coarse, redated: Redated::default() }
    }
}

pub(crate) fn covering(one: Option<Times>, other: Option<Times>) -> Option<Times> {
    one.into_iter().chain(other).reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)))
}

pub(crate) fn timestamps((first, last): Times) -> [Timestamp; 2] {
    [Timestamp(first), Timestamp(last)]
}
