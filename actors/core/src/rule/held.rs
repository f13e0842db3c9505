//! The `for` of a condition whose value holds.
//!
//! A device that sends only changes sends nothing while its value stays. So the rest of the `for` passes on the node's
//! clock, from the receipt of the last reading. In a backlog it passes until the time of the next event. Either way the
//! alert has the same times as if the device had repeated its value.

use serde::{Deserialize, Serialize};

use super::{
    Phase, Signal,
    judge::Test,
    watch::{Events, Rule},
};
use crate::{
    plant::StateKind,
    time::{Span, Timestamp},
};

/// A reading that ends the condition may be on its way.
const IN_TRANSIT: Span = Span::from_secs(2);

/// After a start or a move, a device gets this long to send what has changed meanwhile.
const RECONNECT: Span = Span::from_secs(30);

/// When a pending condition fires without a further reading, by the node's clock.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Deadline {
    pub device: Box<str>,
    pub due: Timestamp,
    /// The enrichment of the last reading.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    facts: Vec<(String, String)>,
    /// For a machine with [only a counter](super::strokes): how long after its last piece it stands.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    patience: Option<Span>,
}

impl Deadline {
    /// Continues after a start or a move. The clock that has set it may have been far ahead.
    pub fn resume(&mut self, now: Timestamp, hold: Span) {
        let latest = now.saturating_add(self.wait(hold)).saturating_add(IN_TRANSIT);
        self.due = self.due.max(now.saturating_add(RECONNECT)).min(latest);
    }

    /// Follows a change of the rule's `for`.
    pub fn change_hold(&mut self, earlier: Span, hold: Span) {
        self.due = self.due.saturating_sub(self.wait(earlier)).saturating_add(self.wait(hold));
    }

    fn wait(&self, hold: Span) -> Span {
        hold.max(self.patience.unwrap_or_default())
    }
}

impl Rule {
    /// Whether its `for` runs on without readings.
    pub(super) fn runs_on(&self) -> bool {
        self.hold > Span::ZERO
            && matches!(self.test, Test::Threshold(_) | Test::Expression(_) | Test::State(_) | Test::Sequence(_))
    }

    /// Sets the deadline after a reading was judged, unless `gap_max` ends the value before it.
    pub(super) fn hold_value(&mut self, events: &Events<'_>, row: usize) {
        let index = events.device.index;
        self.deadlines.remove(&index);
        let began = self.slot(index).active().filter(|step| step.phase == Phase::Pending);
        let Some(began) = began.filter(|_| self.runs_on()) else { return };
        let left = began.since.saturating_add(self.hold).since(events.batch.times[row]);
        if self.gap_max(events).is_none_or(|gap_max| left <= gap_max) {
            let due = events.received.saturating_add(left).saturating_add(IN_TRANSIT);
            let facts = self.facts(&events.view(row));
            self.deadlines.insert(index, Deadline { device: events.name().into(), due, facts, patience: None });
        }
    }

    /// Sets the deadline for the next piece of a machine with only a counter, if its absence would change the alert.
    pub(super) fn await_piece(&mut self, events: &Events<'_>, row: usize, last_piece: Timestamp, patience: Span) {
        let index = events.device.index;
        self.deadlines.remove(&index);
        let slot = *self.slot(index);
        let wait = match self.test {
            Test::State(StateKind::Idle) if slot.standing().is_none() => self.hold.max(patience),
            Test::State(StateKind::Running) if slot.is_active() => patience,
            _ => return,
        };
        let left = last_piece.saturating_add(wait).since(events.batch.times[row]);
        if self.gap_max(events).is_none_or(|gap_max| left <= gap_max) {
            let due = events.received.saturating_add(left).saturating_add(IN_TRANSIT);
            let deadline = Deadline { device: events.name().into(), due, facts: Vec::new(), patience: Some(patience) };
            self.deadlines.insert(index, deadline);
        }
    }

    /// Fires if the value has held to the end of `for`, before the event with this time.
    pub(super) fn fire_before(&mut self, index: u32, at: Timestamp, out: &mut Vec<Signal>) {
        let began = self.slots.get(index as usize).and_then(|slot| slot.pending.and(slot.active()));
        // What follows in a sequence has a time of its own, and is no reading that was merely a little late.
        let grace = if matches!(self.test, Test::Sequence(_)) { Span::ZERO } else { IN_TRANSIT };
        if began.is_some_and(|began| at.since(began.since) > self.hold + grace)
            && self.deadlines.get(&index).is_some_and(|deadline| deadline.patience.is_none())
        {
            self.fire(index, out);
        }
    }

    pub(super) fn fire_due(&mut self, now: Timestamp, is_watched: &dyn Fn(&str) -> bool, out: &mut Vec<Signal>) {
        let due = self.deadlines.iter().filter(|(_, of)| of.due <= now && is_watched(&of.device));
        for index in Vec::from_iter(due.map(|(index, _)| *index)) {
            self.fire(index, out);
        }
    }

    fn fire(&mut self, index: u32, out: &mut Vec<Signal>) {
        let Some(Deadline { device, facts, patience, .. }) = self.deadlines.remove(&index) else { return };
        if let Some(patience) = patience {
            return self.stand(index, &device, patience, Timestamp::MAX, out);
        }
        let slot = self.slot(index);
        let Some((value, began)) = slot.pending.zip(slot.active()) else { return };
        let at = began.since.saturating_add(self.hold);
        if let Some(step) = self.advance(index, at, true, value) {
            out.push(Signal { facts, ..self.signal(&device, step, at, value) });
        }
    }

    /// The shortest time after which a value that the rule reads has ended.
    fn gap_max(&self, events: &Events<'_>) -> Option<Span> {
        let of_metric = |metric: &str| events.plant.meaning(events.name(), metric).gap_max;
        match &self.test {
            Test::Expression(expr) => expr.metrics().filter_map(of_metric).min(),
            Test::Sequence(_) => None,
            Test::State(_) => of_metric(events.plant.machine(events.name())?.course_metric()?),
            _ => of_metric(&self.metric),
        }
    }
}
