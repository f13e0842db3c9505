//! What a result says about its values: where they are coarser than single readings, and where they are redated.

use millpond_core::{readings::Run, time::Timestamp};

use crate::{Coarse, widen};

/// The first and the last time of some readings, in ns.
pub type Times = (i64, i64);

#[derive(Clone, Debug, Default)]
pub struct Notes {
    pub coarse: Coarse,
    /// Of the readings whose times a node has replaced.
    pub redated: Option<Times>,
}

impl Notes {
    pub(crate) fn add(&mut self, more: Notes) {
        more.coarse.into_iter().for_each(|(resolution, times)| widen(&mut self.coarse, resolution, times));
        self.redated = covering(self.redated, more.redated);
    }
}

impl From<Coarse> for Notes {
    fn from(coarse: Coarse) -> Notes {
        Notes { coarse, redated: None }
    }
}

pub(crate) fn covering(one: Option<Times>, other: Option<Times>) -> Option<Times> {
    one.into_iter().chain(other).reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)))
}

#[inline]
pub(crate) fn redated_in(run: &Run<'_>) -> Option<Times> {
    let first = run.marks.iter().position(|marks| marks.is_redated())?;
    let last = run.marks.iter().rposition(|marks| marks.is_redated())?;
    Some((run.times[first], run.times[last]))
}

pub(crate) fn timestamps((first, last): Times) -> [Timestamp; 2] {
    [Timestamp(first), Timestamp(last)]
}
