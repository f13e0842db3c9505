//! Submissions with events that the gate may have forgotten wait while these are looked up in the journals of the site.
//! So do later submissions of the same devices; others pass.

use std::collections::{BTreeSet, VecDeque};

use millpond_core::admission::Doubts;

use super::Part;

#[derive(Default)]
pub(super) struct Doubted {
    parts: VecDeque<Part>,
    /// All devices of these parts, and those about whose events the gate has doubts.
    held: BTreeSet<String>,
    doubted: BTreeSet<String>,
    is_looking: bool,
}

impl Doubted {
    pub fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    /// Whether a part would overtake one that waits.
    pub fn holds(&self, part: &Part) -> bool {
        !self.held.is_empty() && devices(part).any(|device| self.held.contains(device))
    }

    pub fn hold(&mut self, part: Part, doubted: Vec<String>) {
        self.held.extend(devices(&part).map(str::to_owned));
        self.doubted.extend(doubted);
        self.parts.push_back(part);
    }

    /// What to look up now, for all waiting parts. Call [`release`](Self::release) when it is found.
    pub fn begin(&mut self) -> Option<Doubts> {
        if self.is_looking || self.parts.is_empty() {
            return None;
        }
        self.is_looking = true;
        let mut doubts = Doubts::default();
        for inbound in self.parts.iter().flat_map(|part| &part.batches) {
            doubts.add(&inbound.batch, |device| self.doubted.contains(device));
        }
        Some(doubts)
    }

    /// All parts, to be checked again in this order.
    pub fn release(&mut self) -> VecDeque<Part> {
        std::mem::take(self).parts
    }
}

fn devices(part: &Part) -> impl Iterator<Item = &str> {
    part.batches.iter().flat_map(|inbound| inbound.batch.runs().iter().map(|run| inbound.batch.device(run)))
}
