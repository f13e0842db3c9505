//! Stores the [marks](millpond_core::revision) of a site as shared rows.
//!
//! Shards find their marks after the commit of the events. Those wait in memory, where answers already see them, and are
//! saved before the next checkpoint. Until then a recovery finds them again.

use std::collections::BTreeMap;

use millpond_core::{
    level::Level,
    notice::Notice,
    plant::Plant,
    revision::{Book, Mark, Marks, Ranges, Row, Task, Times, Withholding},
    time::{Mono, Span},
    window::{Pane, WindowSpec},
};
use millpond_store::{Put, RowKind, Rows};

use super::Site;
use crate::settings::Settings;

const REVISIONS: Rows<Row> = Rows::new(RowKind::Revision);

/// A mark that has not reached the disk by then is written again.
const SAVED_WITHIN: Span = Span::from_secs(30);

#[derive(Default)]
pub(super) struct Revisions {
    book: Book,
    unsaved: Marks,
    /// By the key of the row, with the time at which it went to the journal.
    in_flight: BTreeMap<Vec<u8>, (Mono, Mark)>,
    /// The number of marks that this start of the node has written.
    written: u64,
}

impl Revisions {
    /// `None` for a deletion.
    pub(super) fn committed(&mut self, key: &[u8], row: Option<Row>) {
        self.in_flight.remove(key);
        match row {
            Some(row) => self.book.add(key, row),
            None => self.book.remove(key),
        }
    }

    fn not_in_rows(&self) -> impl Iterator<Item = (&Task, &Ranges)> {
        self.unsaved.iter().chain(self.in_flight.values().map(|(_, mark)| (&mark.task, &mark.ranges)))
    }

    fn next_key(&mut self, run: u64) -> Vec<u8> {
        self.written += 1;
        format!("mark/{run:016x}/{:016x}", self.written).into_bytes()
    }
}

impl Site {
    /// Whether the site's format level has revisions.
    pub fn revises(&self) -> bool {
        self.level() >= Level::REVISIONS
    }

    /// Reads the rows that are on disk.
    pub fn revisions<T>(&self, read: impl FnOnce(&Book) -> T) -> T {
        read(&self.rows.revisions.read().book)
    }

    /// Keeps marks until [`save_marks`](Self::save_marks).
    pub fn mark(&self, marks: Marks, windows: &[WindowSpec]) {
        // A node that has just joined does not know the level yet.
        if !marks.is_empty() && (self.revises() || !self.knows_level()) {
            self.rows.revisions.write().unsaved.extend(marks.of_node(self.view().me, windows));
        }
    }

    /// The rows for the marks that wait in memory.
    pub fn save_marks(&self) -> Vec<Put> {
        let mut puts = Vec::new();
        if !self.revises() {
            return puts;
        }
        let now = self.env.now();
        let revisions = &mut *self.rows.revisions.write();
        for (_, (_, mark)) in revisions.in_flight.extract_if(.., |_, (at, _)| now.since(*at) > SAVED_WITHIN) {
            revisions.unsaved.add_ranges(mark.task, &mark.ranges);
        }
        for mark in std::mem::take(&mut revisions.unsaved).into_rows() {
            let key = revisions.next_key(self.rows.run);
            puts.push(REVISIONS.put(&key, &Row::Mark(mark.clone())));
            revisions.in_flight.insert(key, (now, mark));
        }
        puts
    }

    /// The rows for marks that belong into the commit of their cause. They wait in memory while the level is unknown.
    pub fn puts_of_marks(&self, marks: Marks) -> Vec<Put> {
        if marks.is_empty() || !self.revises() {
            self.mark(marks, &[]);
            return Vec::new();
        }
        let mut revisions = self.rows.revisions.write();
        let put = |mark| REVISIONS.put(&revisions.next_key(self.rows.run), &Row::Mark(mark));
        marks.into_rows().into_iter().map(put).collect()
    }

    /// `None` at a level without revisions.
    pub(crate) fn withholding<'a>(&self, spec: &'a WindowSpec) -> Option<Withholding<'a>> {
        let has_peers = self.revises().then(|| self.merges_panes())?;
        let revisions = self.rows.revisions.read();
        let marks = revisions.book.tasks().chain(revisions.not_in_rows());
        Some(Withholding::new(spec, has_peers, revisions.book.claim(&spec.name), marks))
    }

    /// Prepares the panes that this node publishes for another journal. Returns them with the rows of their marks.
    pub fn withhold_adopted(&self, mut panes: Vec<Pane>, settings: &Settings) -> (Vec<Pane>, Vec<Put>) {
        let mut marks = Marks::default();
        let plant = settings.plant.now();
        for pane in &panes {
            plant.streams.mark_panes(&pane.window, Times::at(pane.end), &mut marks);
        }
        let windows = &settings.windows;
        for spec in windows.iter().filter(|spec| millpond_core::window::of_site(spec)) {
            let Some(withholding) = self.withholding(spec) else { break };
            let judge =
                |pane: Pane| if pane.window == spec.name { withholding.judge(pane, true, &mut marks) } else { pane };
            panes = panes.into_iter().map(judge).collect();
        }
        (panes, self.puts_of_marks(marks))
    }

    pub(crate) fn notices_of_marks(&self) -> Vec<Notice> {
        if !self.revises() {
            return Vec::new();
        }
        let revisions = self.rows.revisions.read();
        revisions.book.notices(revisions.not_in_rows(), self.env.wall())
    }

    pub(crate) fn notices_of_streams(&self, plant: &Plant) -> Vec<Notice> {
        if plant.streams.all().is_empty() || !self.revises() {
            return Vec::new();
        }
        let revisions = self.rows.revisions.read();
        revisions.book.notices_of_streams(revisions.not_in_rows(), plant)
    }
}

/// The row for anything but a mark.
pub fn put_of(row: &Row) -> Option<Put> {
    Some(REVISIONS.put(row.key()?.as_bytes(), row))
}

/// The key of the row that a put writes.
pub fn key_of(put: &Put) -> Option<Vec<u8>> {
    RowKind::Revision.key_in(put.table, &put.key).map(<[u8]>::to_vec)
}

pub fn delete_mark(key: &[u8]) -> Put {
    REVISIONS.delete(key)
}
