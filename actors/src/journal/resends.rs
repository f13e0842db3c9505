//! Looks up whether events that a device has sent are stored already.

use std::ops::Range;

use millpond_core::{
    admission::{Doubts, identity},
    plant::Plant,
    readings::{Event, Sink},
};
use millpond_store::ReadError;

use super::search::Journal;

/// The [identities](identity) of the events that a journal has at the times in doubt. Those that count in another journal
/// are among them.
fn find(journal: &Journal, doubts: &Doubts, plant: &Plant) -> Result<Vec<u64>, ReadError> {
    let devices = doubts.devices();
    let search = journal.reader.search(Some(&devices), &journal.without)?.with_excluded();
    let mut found = Found { doubts, plant, range: 0..0, identities: Vec::new() };
    for (first, last) in doubts.ranges() {
        found.range = first.0..last.0.saturating_add(1);
        search.events(&mut found)?;
    }
    Ok(found.identities)
}

/// The same for several journals. The events of one that cannot be read count as new. Blocks.
pub fn find_in(journals: &[Journal], doubts: &Doubts, plant: &Plant) -> Vec<u64> {
    let of_journal = |journal| {
        find(journal, doubts, plant).unwrap_or_else(|error| {
            tracing::warn!(%error, "resent events could not be compared with stored ones, and may count twice");
            Vec::new()
        })
    };
    journals.iter().flat_map(of_journal).collect()
}

struct Found<'a> {
    doubts: &'a Doubts,
    plant: &'a Plant,
    range: Range<i64>,
    identities: Vec<u64>,
}

impl Sink for Found<'_> {
    fn range(&self) -> Range<i64> {
        self.range.clone()
    }

    fn event(&mut self, event: &Event<'_>) {
        if self.doubts.has(event.device, event.time) {
            self.identities.push(identity(event, |metric| !self.plant.is_computed(event.device, metric)));
        }
    }
}
