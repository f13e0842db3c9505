//! Sends rows to the window actor: complete windows in columns, others as deltas.

use super::{Held, Slicer};
use crate::{
    time::Timestamp,
    window::{
        Change, Delta, Part, Progress,
        complete::{Complete, Row},
        slots::Block,
    },
};

impl Slicer {
    /// Creates a delta from the held rows of a key, with its late events and, if `with_current` is set, its current
    /// slice. Creates none when there is nothing new.
    pub(super) fn ship(&mut self, key: u32, with_current: bool, progress: Progress, out: &mut Vec<Change>) {
        self.ship_until(i64::MAX, key, with_current, progress, out);
    }

    /// The same, but rows of slices that are still open at the watermark `until` stay held.
    pub(super) fn ship_until(
        &mut self,
        until: i64,
        key: u32,
        with_current: bool,
        progress: Progress,
        out: &mut Vec<Change>,
    ) {
        let mut all = self.held.get_mut(key as usize).map(std::mem::take).unwrap_or_default();
        let closed = all.iter().take_while(|held| self.grid.is_closed(held.end, until)).count();
        if !with_current
            && let Progress::Reached(reached) = progress
            && self.are_complete(key, &all[..closed], reached.0)
        {
            self.ship_complete(key, all.drain(..closed), reached, out);
            self.held[key as usize] = all;
            return;
        }
        let mut parts = Vec::with_capacity(closed + usize::from(with_current));
        for held in all.drain(..closed) {
            let metrics = self.slots.take(held.block, self.layouts.names(held.layout));
            self.slots.free(held.block);
            self.leave(held.layout);
            parts.push(Part { start: Timestamp(held.start), end: Timestamp(held.end), metrics });
        }
        if let Some(held) = self.held.get_mut(key as usize) {
            *held = all;
        }
        let state = &mut self.keys[key as usize];
        if with_current && state.dirty {
            state.dirty = false;
            let names = self.layouts.names(state.layout);
            let block = Block { at: state.block, len: names.len() as u32 };
            let metrics = self.slots.take(block, names);
            parts.push(Part { start: Timestamp(state.start), end: Timestamp(state.end), metrics });
        }
        let late = self.late.remove(&key).unwrap_or_default();
        if parts.is_empty() && late.is_empty() && progress == Progress::Unchanged {
            return;
        }
        let judged = Timestamp(state.watermark);
        if !parts.is_empty() {
            let notify = self.next_notify(key);
            let state = &mut self.keys[key as usize];
            state.notify = state.notify.min(notify);
        }
        out.push(Change::Delta(Delta { key: self.names[key as usize].clone(), judged, progress, parts, late }));
    }

    /// Whether windows of a device are over, so that nothing must be stored for them. Most windows are.
    fn are_complete(&self, key: u32, closed: &[Held], reached: i64) -> bool {
        let judged = self.keys[key as usize].watermark;
        self.sends_complete
            && !closed.is_empty()
            && closed.is_sorted_by(|a, b| a.start < b.start)
            && !self.late.contains_key(&key)
            && closed.iter().all(|held| {
                held.layout == closed[0].layout
                    && !self.grid.is_dropped(held.end, judged)
                    && self.grid.is_dropped(held.end, reached.max(judged))
                    && self.slots.is_plain(held.block)
            })
    }

    /// Sends complete windows of a device. They stay together, see [`Complete::take_out`].
    fn ship_complete(
        &mut self,
        key: u32,
        closed: impl Iterator<Item = Held>,
        reached: Timestamp,
        out: &mut Vec<Change>,
    ) {
        let mut closed = closed.peekable();
        let Some(names) = closed.peek().map(|held| self.layouts.names(held.layout)) else { return };
        if !matches!(out.last(), Some(Change::Complete(complete)) if complete.takes(names)) {
            out.push(Change::Complete(Complete::new(names)));
        }
        let Some(Change::Complete(complete)) = out.last_mut() else { return };
        let judged = Timestamp(self.keys[key as usize].watermark);
        for held in closed {
            let (start, end) = (Timestamp(held.start), Timestamp(held.end));
            let row = Row { key: self.names[key as usize].clone(), start, end, judged, reached };
            self.slots.take_complete(held.block, row, complete);
            self.slots.free(held.block);
            self.leave(held.layout);
        }
    }

    pub(super) fn ship_late(&mut self, out: &mut Vec<Change>) {
        while let Some((key, late)) = self.late.pop_first() {
            let judged = Timestamp(self.keys[key as usize].watermark);
            let key = self.names[key as usize].clone();
            out.push(Change::Delta(Delta { key, judged, progress: Progress::Unchanged, parts: Vec::new(), late }));
        }
    }
}
