//! The gate's decisions about a batch.

use std::sync::Arc;

use super::dedup::RunUndo;
use crate::{
    batch::{Batch, DeviceRef, UNTIMED},
    dead_letter::Reason,
    level::Level,
    marks::Marks,
    time::Timestamp,
};

/// The decision about a row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RowVerdict {
    Accept,
    /// The row is already in the journal.
    Duplicate,
    /// The row becomes a dead letter; the text describes the problem and its place.
    Reject(Reason, Arc<str>),
}

/// The result of [`Gate::admit`]. Callers reuse one, to reuse its memory.
#[derive(Clone, Debug, Default)]
pub struct Admitted {
    /// One per run of the batch. For a device that was rejected it is [`DeviceRef::UNKNOWN`], and so are all its rows.
    pub devices: Vec<DeviceRef>,
    /// One per row; `None` when every row was accepted.
    pub rows: Option<Vec<RowVerdict>>,
    /// A time was filled in or clamped, so that the block that the batch came from is no longer identical.
    pub altered: bool,
    pub accepted: u32,
    pub duplicates: u32,
    pub rejected: u32,
    /// The runs with events that were accepted in doubt, because they may be stored although the gate has forgotten them.
    pub doubted: Vec<usize>,
    /// The original times of the batch, if some were changed.
    pub(super) said: Vec<Timestamp>,
    pub(super) undo: Vec<RunUndo>,
    /// The entries that were overwritten in the rings, in order.
    pub(super) lost: Vec<Option<u64>>,
    /// Number of this admission, and of the previous one that was not undone.
    pub(super) turn: u64,
    pub(super) turn_before: u64,
}

impl Admitted {
    pub fn verdict(&self, row: usize) -> &RowVerdict {
        self.rows.as_ref().map_or(&RowVerdict::Accept, |rows| &rows[row])
    }

    pub fn is_accepted(&self, row: usize) -> bool {
        *self.verdict(row) == RowVerdict::Accept
    }

    /// The times of the batch as they were sent.
    pub fn sent_times<'a>(&'a self, batch: &'a Batch) -> &'a [Timestamp] {
        if self.said.is_empty() { &batch.times } else { &self.said }
    }

    /// Gives the events the marks with which a node of this level stores them. Returns whether that changes the batch.
    pub fn mark(&self, batch: &mut Batch, level: impl FnOnce() -> Level) -> bool {
        let has_dated_numbers = self.altered && !batch.seqs.is_empty();
        let has_redated =
            self.altered && self.said.iter().zip(&batch.times).any(|(sent, time)| sent != time && *sent != UNTIMED);
        if batch.marks.is_empty() && !has_dated_numbers && !has_redated {
            return false;
        }
        let level = level();
        let marks_of = |row: usize| -> Marks {
            let marks = batch.marks_of(row).stored();
            match self.said_otherwise(batch, row) {
                _ if level < Level::MARKS => marks.only_quality(),
                Some(UNTIMED) if batch.seq(row).is_some() => marks.with_time_of_receipt(),
                Some(UNTIMED) | None => marks,
                Some(sent) => marks.with_time_of_receipt().redated_from(sent),
            }
        };
        let all = Vec::from_iter((0..batch.rows()).map(marks_of));
        batch.change_marks(|row, _| all[row])
    }

    pub(super) fn clear(&mut self) {
        self.devices.clear();
        self.rows = None;
        self.altered = false;
        (self.accepted, self.duplicates, self.rejected) = (0, 0, 0);
        self.doubted.clear();
        self.said.clear();
        self.undo.clear();
        self.lost.clear();
    }

    pub(super) fn set(&mut self, batch: &Batch, row: usize, verdict: RowVerdict) {
        self.rows.get_or_insert_with(|| vec![RowVerdict::Accept; batch.rows()])[row] = verdict;
    }

    /// The time that the device sent, if the node replaced it.
    pub(super) fn said_otherwise(&self, batch: &Batch, row: usize) -> Option<Timestamp> {
        self.said.get(row).copied().filter(|&said| said != batch.times[row])
    }
}
