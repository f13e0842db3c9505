//! Rules on the state of a machine that has only a counter.
//!
//! As on its page, it runs from one piece to the next. When a piece is overdue, it has been idle since the last one.

use super::{
    Phase, Signal,
    judge::{Previous, Test},
    watch::{Events, Rule, of_device},
};
use crate::{
    batch::Column,
    plant::{MachineSpec, StateKind},
    signal::{Kind, Meaning},
    time::{Span, Timestamp},
};

impl Rule {
    /// Judges the readings of the counter. `previous` has the time of the last piece, and the last reading.
    pub(super) fn judge_strokes(
        &mut self,
        machine: &MachineSpec,
        column: &Column,
        events: &Events<'_>,
        out: &mut Vec<Signal>,
    ) {
        let (index, device) = (events.device.index, events.name());
        let meaning = events.plant.meaning(device, machine.course_metric().unwrap_or_default());
        let patience = machine.time_for(1.0);
        let is_on_running = matches!(self.test, Test::State(StateKind::Running));
        for row in events.rows(self.qualities) {
            let Some(value) = column.value(row).and_then(|value| value.as_f64()).filter(|value| !value.is_nan()) else {
                continue;
            };
            let at = events.batch.times[row];
            let mut last = *of_device(&mut self.previous, index);
            if last.value.is_nan() || at < last.at {
                last = Previous { at, value };
            }
            let pieces = pieces_between(&meaning, last.value, value, at);
            if at.since(last.at) > machine.time_for(pieces.max(1.0)) {
                self.stand(index, device, patience, at, out);
            }
            if pieces > 0.0 {
                last.at = at;
                self.step(events, row, (f64::from(u8::from(is_on_running)), is_on_running), out);
            }
            *of_device(&mut self.previous, index) = Previous { at: last.at, value };
            self.await_piece(events, row, last.at, patience);
        }
    }

    /// Processes that a machine has made no piece from its last one until this time, which is later than its `patience`.
    pub(super) fn stand(&mut self, index: u32, device: &str, patience: Span, until: Timestamp, out: &mut Vec<Signal>) {
        let since = of_device(&mut self.previous, index).at;
        if !matches!(self.test, Test::State(StateKind::Idle)) {
            self.standing.remove(&index);
            let ended = self.advance(index, since, false, 0.0);
            return out.extend(ended.map(|step| self.signal(device, step, since, 0.0)));
        }
        let fires_at = since.saturating_add(self.hold.max(patience));
        let mut step = if self.is_active(index) { None } else { self.advance(index, since, true, 1.0) };
        if until >= fires_at {
            step = self.advance(index, fires_at, true, 1.0).or(step);
        }
        let Some(step) = step else { return };
        let at = if step.phase == Phase::Firing { fires_at } else { since.saturating_add(patience) };
        out.push(self.signal(device, step, at, 1.0));
    }
}

fn pieces_between(meaning: &Meaning, earlier: f64, later: f64, at: Timestamp) -> f64 {
    match meaning.kind {
        _ if meaning.is_amount_at(at) => later,
        Some(Kind::DownCounter) => earlier - later,
        _ => later - earlier,
    }
}
