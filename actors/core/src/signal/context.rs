//! Which readings beside a range its steps depend on. A reader that adds these gets the same steps for any range.

use std::collections::VecDeque;

use super::{Sample, pace::POSSIBLE};

/// The usual rise at a step comes from so many levels before it and after it.
pub const CONTEXT_LEVELS: usize = 7;
/// After so many rises in a row, nothing that lies beyond them matters.
pub(super) const STEADY_RISES: usize = CONTEXT_LEVELS + super::SAMPLES;
/// A glitch has at most so many levels.
pub(super) const AWAY_LEVELS_MAX: usize = 64;
const LEVELS_MAX: usize = 2 * AWAY_LEVELS_MAX + STEADY_RISES;

/// The levels next to a border, in order of time.
#[derive(Clone, Debug, Default)]
pub struct Edge(VecDeque<f64>);

/// How many of the samples beside a range are needed, the nearest first. `None` when they are too few.
pub fn context_length(nearest: &[Sample], are_earlier: bool) -> Option<usize> {
    let mut counts = nearest.iter().enumerate().filter_map(|(at, sample)| Some((at, sample.count()?)));
    let (_, mut level) = counts.next()?;
    let mut changes = 0;
    let mut rises = 0;
    for (at, count) in counts {
        if count == level {
            continue;
        }
        changes += 1;
        rises = if (count < level) == are_earlier { rises + 1 } else { 0 };
        level = count;
        if rises == STEADY_RISES || changes == LEVELS_MAX {
            return Some(at + 1);
        }
    }
    None
}

impl Edge {
    /// Keeps the last levels.
    pub fn add(&mut self, sample: &Sample) {
        let Some(count) = sample.count().filter(|count| self.0.back() != Some(count)) else { return };
        if self.is_full() {
            self.0.pop_front();
        }
        self.0.push_back(count);
    }

    /// The first levels of some samples.
    pub fn first_of(samples: &[Sample]) -> Edge {
        let mut edge = Edge::default();
        for sample in samples {
            edge.add(sample);
            if edge.is_full() {
                break;
            }
        }
        edge
    }

    pub fn is_full(&self) -> bool {
        self.0.len() > STEADY_RISES
    }

    /// Whether these levels and the `later` ones rise so evenly that no others can change their steps.
    pub fn is_even_with(&self, later: &Edge) -> bool {
        let mut levels = Vec::from_iter(self.0.iter().chain(&later.0).copied());
        levels.dedup();
        let rises = levels.windows(2).map(|pair| pair[1] - pair[0]);
        let least = rises.clone().fold(f64::MAX, f64::min);
        let greatest = rises.fold(0.0, f64::max);
        levels.len() != 2 && least > 0.0 && greatest <= POSSIBLE * least
    }
}
