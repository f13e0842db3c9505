//! What the checkers found out about each promise.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{
    excuse::{Excuse, Excused},
    promise::{Broken, Promise},
};

/// The result for one promise.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// This many things were compared, and were right.
    Kept(u64),
    Broken,
    /// The run had nothing to compare, or the scenario does not list the promise.
    NotTried,
}

/// How thoroughly a promise was tried.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trial {
    /// Including the things that were wrong or excused.
    pub compared: u64,
    /// How often each excuse was used, by the kind of fault.
    pub excused: BTreeMap<Excuse, BTreeMap<String, u64>>,
}

/// The results of all checkers.
#[derive(Clone, Debug, Default)]
pub struct Verdicts {
    pub broken: Vec<Broken>,
    pub trials: BTreeMap<Promise, Trial>,
}

impl Trial {
    pub fn excuse(&mut self, Excused { excuse, fault }: Excused) {
        *self.excused.entry(excuse).or_default().entry(fault.to_owned()).or_default() += 1;
    }

    pub fn add(&mut self, other: &Trial) {
        self.compared += other.compared;
        for (excuse, faults) in &other.excused {
            for (fault, count) in faults {
                *self.excused.entry(*excuse).or_default().entry(fault.clone()).or_default() += count;
            }
        }
    }

    pub fn excused_count(&self) -> u64 {
        self.excused.values().flat_map(BTreeMap::values).sum()
    }

    /// The verdict if nothing was wrong. What was excused does not count as kept.
    pub fn verdict(&self) -> Verdict {
        match self.compared.saturating_sub(self.excused_count()) {
            0 => Verdict::NotTried,
            right => Verdict::Kept(right),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_promise_is_not_tried_when_everything_was_excused() {
        let mut trial = Trial { compared: 2, ..Trial::default() };
        trial.excuse(Excuse::Delayed.by("pause"));
        assert_eq!(trial.verdict(), Verdict::Kept(1));
        trial.excuse(Excuse::Delayed.by("link"));
        assert_eq!(trial.verdict(), Verdict::NotTried);
    }
}
