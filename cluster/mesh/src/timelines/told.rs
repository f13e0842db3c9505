//! Timelines as they travel. The receiver usually knows all but their last epochs, so a connection costs the same after
//! any number of starts.

use millpond_core::epoch::{Epochs, Timeline};
use serde::{Deserialize, Serialize};

const RECENT: usize = 4;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Told {
    timeline: Timeline,
    /// So many epochs precede those of the timeline.
    omitted: usize,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Extent {
    #[default]
    Recent,
    /// For a receiver that could not complete them.
    Whole,
}

impl Told {
    pub fn new(timeline: &Timeline, extent: Extent) -> Told {
        let all = timeline.epochs.as_slice();
        let omitted = if extent == Extent::Whole { 0 } else { all.len().saturating_sub(RECENT) };
        Told { timeline: Timeline { epochs: timeline.epochs.without_first(omitted), ..timeline.clone() }, omitted }
    }

    /// For a receiver that knows the journals from which a branch has parted.
    pub fn from_fork(timeline: &Timeline) -> Told {
        let omitted = timeline.epochs.until(timeline.after).as_slice().len().saturating_sub(1);
        Told { timeline: Timeline { epochs: timeline.epochs.without_first(omitted), ..timeline.clone() }, omitted }
    }

    pub fn all<'a>(timelines: impl IntoIterator<Item = &'a Timeline>, extent: Extent) -> Vec<Told> {
        timelines.into_iter().map(|timeline| Told::new(timeline, extent)).collect()
    }

    /// `None` when none of the `known` timelines has the omitted epochs, or when it is malformed.
    pub fn complete<'a>(&self, known: impl IntoIterator<Item = &'a Timeline>) -> Option<Timeline> {
        let mut timeline = Some(self.timeline.clone()).filter(Timeline::is_sound)?;
        if self.omitted == 0 {
            return Some(timeline);
        }
        let recent = self.timeline.epochs.as_slice();
        let first = recent.first()?;
        let mut tables = known.into_iter().filter(|other| other.origin == timeline.origin).map(|other| &other.epochs);
        let table = tables.find(|table| table.as_slice().get(self.omitted) == Some(first))?;
        let (earlier, later) = table.as_slice().split_at(self.omitted);
        timeline.epochs = if later == recent { table.clone() } else { Epochs::new([earlier, recent].concat())? };
        Some(timeline)
    }

    pub fn complete_all<'a>(
        all: &[Told],
        known: impl IntoIterator<Item = &'a Timeline> + Clone,
    ) -> Option<Vec<Timeline>> {
        all.iter().map(|told| told.complete(known.clone())).collect()
    }
}
