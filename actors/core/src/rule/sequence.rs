//! "A, then B, or no B, within a time", at one device.
//!
//! A sequence begins when A *becomes* true, so a device that repeats its values begins it once. It continues when A ends.
//!
//! With "no B", the condition holds from then until B is true, and the time is its `for`. So the alert fires by the same
//! [deadline](super::held) as any other, also if the device sends nothing more.

use super::{
    Signal,
    judge::{Previous, Test},
    watch::{Events, Rule, of_device},
};
use crate::{
    expr::{Binding, Expr, Outcome, Truth},
    time::{Span, Timestamp},
    value::Quality,
};

#[derive(Clone, Debug)]
pub(super) struct Sequence {
    pub first: Expr,
    pub second: Expr,
    /// The rule fires when the second expression stays false.
    pub is_on_absence: bool,
    pub within: Span,
}

/// How far a device has come. It is kept as a [`Previous`], which checkpoints and moves have.
#[derive(Clone, Copy)]
struct Progress {
    /// When the first expression became true, until the second one has followed.
    began: Option<Timestamp>,
    first_is_true: bool,
}

impl Sequence {
    pub fn metrics(&self) -> impl Iterator<Item = &str> {
        self.first.metrics().chain(self.second.metrics())
    }
}

impl Rule {
    pub(super) fn judge_sequence(&mut self, events: &Events<'_>, out: &mut Vec<Signal>) {
        let Test::Sequence(sequence) = self.test.clone() else { return };
        let index = events.device.index;
        let first = sequence.first.bind(&events.batch.shape);
        let second = sequence.second.bind(&events.batch.shape);
        for row in events.run.rows().filter(|row| events.rows.is_none_or(|rows| rows[*row])) {
            let event = events.view(row);
            let quality = events.batch.quality_of(row);
            let is_ignored = !self.qualities.has(quality);
            let is_backlog = event.time < events.since;
            for expr in [&sequence.first, &sequence.second] {
                of_device(&mut self.held, index).take(
                    expr.metrics(),
                    &event,
                    is_ignored || quality == Quality::Bad,
                    is_backlog,
                );
            }
            if is_ignored || is_backlog {
                continue;
            }

            let mut progress = Progress::from(*of_device(&mut self.previous, index));
            // A value that is unknown for a while has not changed.
            let first_is_true = self.truth(&sequence.first, &first, events, row).unwrap_or(progress.first_is_true);
            let begins = first_is_true && !progress.first_is_true;
            progress.first_is_true = first_is_true;
            let follows = self.truth(&sequence.second, &second, events, row);
            let is_active = self.is_active(index);
            let holds = if sequence.is_on_absence {
                (is_active || begins) && follows != Some(true)
            } else {
                if begins {
                    progress.began = Some(event.time);
                }
                let began = progress.began.take_if(|_| follows == Some(true));
                let is_in_time = began.is_some_and(|began| event.time.since(began) <= sequence.within);
                is_in_time || is_active && follows != Some(false)
            };
            *of_device(&mut self.previous, index) = progress.into();
            if holds || is_active {
                self.step(events, row, (f64::from(u8::from(holds)), holds), out);
                self.hold_value(events, row);
            }
        }
    }

    /// `None` when a value is unknown.
    fn truth(&mut self, expr: &Expr, binding: &Binding, events: &Events<'_>, row: usize) -> Option<bool> {
        let event = events.view(row);
        let held = self.held.get(events.device.index as usize);
        let last = |metric: &str| {
            let gap_max = events.plant.meaning(event.device, metric).gap_max;
            held?.last(metric, event.time, gap_max).map(Outcome::value)
        };
        match expr.truth_with(&event, binding, &last) {
            Ok(Truth::Missing) => None,
            Ok(truth) => Some(truth == Truth::True),
            Err(error) => {
                self.counters.error(error.message);
                None
            }
        }
    }
}

impl From<Previous> for Progress {
    fn from(Previous { at, value }: Previous) -> Progress {
        Progress { began: (at != Timestamp::MIN).then_some(at), first_is_true: value > 0.0 }
    }
}

impl From<Progress> for Previous {
    fn from(Progress { began, first_is_true }: Progress) -> Previous {
        Previous { at: began.unwrap_or(Timestamp::MIN), value: f64::from(u8::from(first_is_true)) }
    }
}
