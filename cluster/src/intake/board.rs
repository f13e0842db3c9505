//! What this node has on disk of each journal, for those who look at all sites often: sinks and peers.

use std::collections::BTreeMap;

use millpond_core::ids::Seq;
use millpond_proto::{replication::JournalId, uplink::intake::Holding};
use millpond_store::Reader;

/// A journal with its site.
pub(crate) type Place = (String, JournalId);

#[derive(Default)]
pub(crate) struct Board {
    pub rows: BTreeMap<Place, Row>,
    /// Each row under the number of its last change.
    changes: BTreeMap<u64, Place>,
    last: u64,
}

pub(crate) struct Row {
    pub reader: Reader,
    pub holding: Holding,
    /// By track, the last record that sinks can forward.
    pub ready: [Seq; 2],
    changed: u64,
}

impl Board {
    pub fn put(&mut self, place: Place, reader: Reader, holding: Holding, ready: [Seq; 2]) {
        if let Some(row) = self.rows.get_mut(&place) {
            row.ready = ready;
            if row.holding == holding {
                return;
            }
            self.changes.remove(&row.changed);
        }
        self.last += 1;
        self.changes.insert(self.last, place.clone());
        self.rows.insert(place, Row { reader, holding, ready, changed: self.last });
    }

    /// The rows that have changed after a number, in the order of their numbers.
    pub fn after(&self, number: u64) -> impl Iterator<Item = (u64, &Place, &Holding)> {
        let later = self.changes.range(number.saturating_add(1)..);
        later.map(|(changed, place)| (*changed, place, &self.rows[place].holding))
    }
}
