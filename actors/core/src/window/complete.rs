//! Complete windows of many devices. They become records of the journal without an object for each window.

use std::{ops::Range, sync::Arc};

use super::{
    Delta, Metrics, Pane, Part, Progress, WindowSpec,
    delta::Rest,
    slots::Slot,
    squares::Squares,
    stats::{Extra, Stats},
};
use crate::time::Timestamp;

/// Maximum number of windows.
const ROWS_MAX: usize = 256;
/// With more windows than this, memory for all of them is allocated at once.
const FEW: usize = 16;

/// Windows of devices that are over when their slicer sends them, with the same metrics.
#[derive(Clone, Debug, PartialEq)]
pub struct Complete {
    /// The metrics, by name.
    names: Arc<[Arc<str>]>,
    rows: Vec<Row>,
    /// By row and metric; a slot without a value means that the window does not have the metric.
    slots: Vec<Slot>,
    /// Parallel to `slots`; empty when they are not needed.
    squares: Vec<Squares>,
    extras: Vec<Extra>,
}

/// One window of one device.
#[derive(Clone, Debug, PartialEq)]
pub struct Row {
    pub key: Arc<str>,
    pub start: Timestamp,
    pub end: Timestamp,
    /// See [`Delta::judged`].
    pub judged: Timestamp,
    /// The watermark after the rows.
    pub reached: Timestamp,
}

impl Complete {
    pub(super) fn new(names: &Arc<[Arc<str>]>) -> Complete {
        let (names, rows, slots) = (names.clone(), Vec::new(), Vec::new());
        Complete { names, rows, slots, squares: Vec::new(), extras: Vec::new() }
    }

    /// Whether another window with these metrics can be added.
    pub(super) fn takes(&self, names: &Arc<[Arc<str>]>) -> bool {
        self.rows.len() < ROWS_MAX && Arc::ptr_eq(&self.names, names)
    }

    /// Adds a window. Its slots are added by `slots`.
    pub(super) fn push(&mut self, row: Row, slots: impl FnOnce(&mut Vec<Slot>, &mut Vec<Squares>, &mut Vec<Extra>)) {
        if self.rows.len() == FEW {
            self.rows.reserve(ROWS_MAX - FEW);
            self.slots.reserve((ROWS_MAX - FEW) * self.names.len());
            self.squares.reserve(self.squares.len() / FEW * (ROWS_MAX - FEW));
        }
        self.rows.push(row);
        slots(&mut self.slots, &mut self.squares, &mut self.extras);
    }

    /// Number of windows.
    pub fn len(&self) -> usize {
        self.rows.len()
    }

    /// Number of metrics of each window, counting those without a value.
    pub fn metrics(&self) -> usize {
        self.names.len()
    }

    pub fn keys(&self) -> impl Iterator<Item = &str> {
        self.rows.iter().map(|row| &*row.key)
    }

    /// The key and the end of each window.
    pub fn ends(&self) -> impl Iterator<Item = (&str, Timestamp)> {
        self.rows().iter().map(|row| (&*row.key, row.end))
    }

    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Approximate memory in bytes.
    pub fn weight(&self) -> usize {
        let extras: usize = self.extras.iter().map(|extra| size_of::<Extra>() + extra.weight()).sum();
        size_of_val(&*self.rows) + size_of_val(&*self.slots) + size_of_val(&*self.squares) + extras
    }

    pub(super) fn names(&self) -> &Arc<[Arc<str>]> {
        &self.names
    }

    pub(super) fn rows(&self) -> &[Row] {
        &self.rows
    }

    /// The slots and squares of one metric, for some rows.
    pub(super) fn column(&self, metric: usize, rows: Range<usize>) -> impl Iterator<Item = (&Slot, Option<&Squares>)> {
        let metrics = self.names.len();
        rows.map(move |row| {
            let at = row * metrics + metric;
            (&self.slots[at], self.squares.get(at))
        })
    }

    /// Starts to load the slots of some rows. Another core has written them, and columns are read with large steps.
    pub(super) fn prefetch(&self, rows: Range<usize>) {
        crate::simd::prefetch(&self.slots[rows.start * self.names.len()..rows.end * self.names.len()]);
    }

    /// Whether slots and squares contain everything.
    pub(super) fn is_plain(&self) -> bool {
        self.extras.is_empty()
    }

    pub(super) fn stats(&self, row: usize, metric: usize) -> Stats {
        let at = row * self.names.len() + metric;
        self.slots[at].stats(self.squares.get(at), self.extras.get(at).cloned())
    }

    fn part(&self, row: usize) -> Part {
        let all = row * self.names.len()..(row + 1) * self.names.len();
        let squares = self.squares.get(all.clone()).unwrap_or_default().to_vec();
        let extras = self.extras.get(all.clone()).unwrap_or_default().to_vec();
        let rest = Rest { squares, extras, sides: Vec::new() };
        let Row { start, end, .. } = self.rows[row];
        Part { start, end, metrics: Metrics::new(&self.names, self.slots[all].into(), rest) }
    }

    /// Removes the windows of some devices, and returns them. Windows that were sent together stay together: after the
    /// first one the watermark would be past the others.
    pub(super) fn take_out(&mut self, is_wanted: impl Fn(&Arc<str>) -> bool) -> Vec<Delta> {
        let wanted: Vec<usize> = (0..self.rows.len()).filter(|row| is_wanted(&self.rows[*row].key)).collect();
        let is_with = |a: &usize, b: &usize| {
            let (a, b) = (&self.rows[*a], &self.rows[*b]);
            a.key == b.key && a.judged == b.judged
        };
        let delta = |together: &[usize]| {
            let Row { key, judged, reached, .. } = &self.rows[together[0]];
            let (key, judged, progress) = (key.clone(), *judged, Progress::Reached(*reached));
            Delta {
                key,
                judged,
                progress,
                parts: together.iter().map(|row| self.part(*row)).collect(),
                late: Vec::new(),
            }
        };
        let deltas: Vec<Delta> = wanted.chunk_by(is_with).map(delta).collect();
        if deltas.is_empty() {
            return deltas;
        }
        let metrics = self.names.len();
        let is_left = |row: usize| wanted.binary_search(&row).is_err();
        retain(&mut self.rows, is_left);
        retain(&mut self.slots, |at| is_left(at / metrics));
        retain(&mut self.squares, |at| is_left(at / metrics));
        retain(&mut self.extras, |at| is_left(at / metrics));
        deltas
    }

    /// The windows as panes. `shares`: they contain their partial aggregates.
    pub fn panes(&self, spec: &WindowSpec, shares: bool) -> impl Iterator<Item = Pane> {
        (0..self.rows.len()).map(move |row| {
            let Part { start, end, metrics } = self.part(row);
            Pane {
                window: spec.name.clone(),
                key: (*self.rows[row].key).to_owned(),
                start,
                end,
                revision: 0,
                open: false,
                metrics: metrics.iter().map(|(name, stats)| stats.report(name, spec)).collect(),
                share: shares.then(|| (&metrics).into()),
                of: None,
                merged: false,
                version: Vec::new(),
                basis: Default::default(),
            }
        })
    }
}

fn retain<T>(all: &mut Vec<T>, is_left: impl Fn(usize) -> bool) {
    let mut at = 0;
    all.retain(|_| {
        at += 1;
        is_left(at - 1)
    });
}
