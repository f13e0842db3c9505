//! When a machine without a state has run, from the steps of its counter.
//!
//! It runs from one piece to the next, unless that is overdue. It has then stood until the ideal time before that piece.

use millpond_core::{
    plant::MachineSpec,
    signal::{LastReading, Step},
    time::{Span, Timestamp},
};

use super::course::Course;

const RUNNING: &str = "running";
const IDLE: &str = "idle";

/// From when a machine makes which product.
type Products = [(Timestamp, String)];

#[derive(Clone, Debug)]
pub struct Strokes {
    pub course: Course,
    /// The time of the last piece, or of the first reading after a gap.
    since: Option<Timestamp>,
    has_run: bool,
}

impl Strokes {
    pub fn new(course: Course) -> Strokes {
        Strokes { course, since: None, has_run: false }
    }

    pub fn add(&mut self, step: &Step, machine: &MachineSpec, products: &Products) {
        let since = *self.since.get_or_insert(step.start);
        let work = Span((step.amount.max(0.0) * cycle_at(machine, products, step.end).0 as f64) as i64);
        let began = step.end.saturating_sub(work).max(step.start);
        let is_in_time = step.end.since(since).0.saturating_sub(work.0) <= machine.overdue_max().0;
        if step.amount > 0.0 && is_in_time && !step.is_gap {
            self.course.hold((since, step.end), RUNNING);
        } else if step.is_gap || step.spread.is_some() && step.amount > 0.0 {
            // Nothing tells when it ran.
            self.course.hold((since, step.start), IDLE);
            if step.spread.is_none() {
                self.course.hold((step.start, began), IDLE);
                self.course.assume((step.start, began));
                self.course.hold((began, step.end), RUNNING);
            }
        } else if step.amount > 0.0 {
            // A piece can take longer than the time between two readings.
            let began = step.end.saturating_sub(work).max(since);
            self.course.hold((since, began), IDLE);
            self.course.hold((began, step.end), RUNNING);
        } else {
            return;
        }
        self.since = Some(step.end);
        self.has_run = step.amount > 0.0;
    }

    pub fn finish(
        mut self,
        last: Option<LastReading>,
        now: Timestamp,
        machine: &MachineSpec,
        products: &Products,
    ) -> Course {
        let Some(last) = last else { return self.course };
        let since = self.since.unwrap_or(last.time);
        let due = since.saturating_add(cycle_at(machine, products, now)).saturating_add(machine.overdue_max());
        let end = if last.is_periodic { last.known_until.min(now) } else { now };
        self.course.hold((since, end), if self.has_run && now <= due { RUNNING } else { IDLE });
        self.course.assume((last.known_until, end));
        self.course
    }
}

fn cycle_at(machine: &MachineSpec, products: &Products, time: Timestamp) -> Span {
    let begun = &products[..products.partition_point(|(since, _)| *since < time)];
    let product = begun.last().map_or("", |(_, product)| product);
    machine.cycle_of(product).unwrap_or_else(|| machine.longest_cycle())
}
