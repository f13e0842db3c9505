//! What this node has on disk of each journal, for those who look at all sites often: sinks, totals and peers.

use std::collections::{BTreeMap, BTreeSet};

use millpond_core::{
    ids::{Incarnation, Seq},
    record::Track,
};
use millpond_link::uplink::intake::Holding;
use millpond_mesh::replication::JournalId;
use millpond_store::Reader;

/// A journal with its site.
pub type Place = (String, JournalId);

#[derive(Default)]
pub struct Board {
    rows: BTreeMap<Place, Row>,
    /// The journals for whose numbers a peer or the archive has other records.
    pub(super) conflicts: BTreeSet<Place>,
    /// In a cloud, the journals of which records are missing.
    pub(super) shortfalls: BTreeMap<Place, super::shortfall::Shortfall>,
    /// The sites that work below the lowest format level.
    pub(super) too_old: BTreeSet<String>,
    /// Each row under the number of its last change.
    changes: BTreeMap<u64, Place>,
    last: u64,
}

pub struct Row {
    pub reader: Reader,
    pub holding: Holding,
    /// By track, the last record that sinks can forward.
    pub ready: [Seq; 2],
    changed: u64,
}

impl Board {
    pub fn rows(&self) -> &BTreeMap<Place, Row> {
        &self.rows
    }

    pub fn of_site<'a>(&'a self, site: &'a str) -> impl Iterator<Item = (JournalId, &'a Row)> {
        let lowest = JournalId { origin: Default::default(), incarnation: Incarnation(0) };
        let rows = self.rows.range((site.to_owned(), lowest)..).take_while(move |((of, _), _)| of == site);
        rows.map(|((_, journal_id), row)| (*journal_id, row))
    }

    pub(super) fn set_applied(&mut self, place: &Place, applied: Seq) {
        if let Some(row) = self.rows.get_mut(place) {
            row.ready[Track::Results as usize] = applied;
        }
    }

    pub(super) fn note_conflict(&mut self, place: Place, is_in_conflict: bool) {
        if is_in_conflict {
            self.conflicts.insert(place);
        } else {
            self.conflicts.remove(&place);
        }
    }

    pub(super) fn put(&mut self, place: Place, reader: Reader, holding: Holding, ready: [Seq; 2]) {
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
    pub(super) fn after(&self, number: u64) -> impl Iterator<Item = (u64, &Place, &Holding)> {
        let later = self.changes.range(number.saturating_add(1)..);
        later.map(|(changed, place)| (*changed, place, &self.rows[place].holding))
    }
}
