//! Collects panes that fire together into records of the journal.

use std::sync::Arc;

use millpond_core::{
    record::RecordKind,
    time::Timestamp,
    window::{Complete, Packer, Pane, WindowSpec, encode_panes},
};
use millpond_store::Append;

/// Maximum number of panes in one record.
const PANES_PER_RECORD: usize = 256;

/// Collects panes of one window. Panes of one key stay in order.
pub(crate) struct Firing {
    spec: Arc<WindowSpec>,
    packer: Packer,
    records: Vec<Append>,
}

impl Firing {
    /// `packer` must be empty.
    pub fn new(spec: Arc<WindowSpec>, packer: Packer) -> Firing {
        Firing { spec, packer, records: Vec::new() }
    }

    pub fn pane(&mut self, pane: &Pane) {
        if !self.packer.add(pane) {
            self.cut();
            if !self.packer.add(pane) {
                self.records.push(pane_record(&[Pane { basis: self.packer.defined(pane.basis), ..pane.clone() }]));
            }
        }
        self.cut_when_full();
    }

    pub fn complete(&mut self, windows: &Complete, shares: bool) {
        let mut from = 0;
        while from < windows.len() {
            let room = self.packer.room(windows.metrics()).min(PANES_PER_RECORD - self.packer.len());
            let to = windows.len().min(from + room);
            if to > from && self.packer.add_windows(&self.spec, shares, windows, from..to) {
                from = to;
                self.cut_when_full();
            } else {
                self.cut();
            }
        }
    }

    /// Returns the records, and the packer for reuse.
    pub fn finish(mut self) -> (Vec<Append>, Packer) {
        self.cut();
        (self.records, self.packer)
    }

    fn cut_when_full(&mut self) {
        if self.packer.len() >= PANES_PER_RECORD || self.packer.is_full() {
            self.cut();
        }
    }

    fn cut(&mut self) {
        if self.packer.is_empty() {
            return;
        }
        let (rows, times) = (self.packer.len(), self.packer.times());
        self.records.push(append(rows, times, self.packer.finish()));
    }
}

pub(crate) fn pane_record(panes: &[Pane]) -> Append {
    let start = panes.iter().map(|pane| pane.start).min().unwrap_or_default();
    let end = panes.iter().map(|pane| pane.end).max().unwrap_or_default();
    append(panes.len(), (start, end), encode_panes(panes))
}

fn append(panes: usize, (min_time, max_time): (Timestamp, Timestamp), payload: Vec<u8>) -> Append {
    Append { rows: panes as u32, min_time, max_time, ..Append::new(RecordKind::Panes, payload) }
}
