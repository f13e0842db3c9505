//! Divides the steps of a machine's meter among its shifts, and between its running and its stops.

use millpond_core::{
    correction::Added,
    plant::EnergyUnit,
    signal::{LastReading, Step},
};

use super::{Count, Coverage, Sheet, touched};
use crate::energy::Energy;

impl Sheet<'_> {
    fn kwh_per_count(&self) -> f64 {
        self.machine.energy_unit.map_or(1.0, EnergyUnit::in_kwh)
    }

    fn energy(&mut self, at: usize) -> &mut Energy {
        self.lines[at].part.energy.get_or_insert_default()
    }

    /// A machine also uses energy while it stands, so a step is divided by time alone.
    pub(super) fn step_of_meter(&self, count: &mut Count, step: &Step) {
        for at in touched(&self.runs, step.start, step.end) {
            let run = &self.runs[at];
            let share = step.share(run.start, run.end);
            let sum = &mut count.sums[at];
            sum.shortfall.add(share.shortfall);
            sum.doubts.add_all(&share.doubts);
            if !step.is_gap || step.spread.is_some() || step.end <= run.end {
                *sum.amount.get_or_insert(0.0) += share.amount;
            }
            let start = step.start.max(run.start);
            let end = step.end.min(run.end);
            let length_s = end.since(start).as_secs_f64();
            if length_s <= 0.0 {
                continue;
            }
            let stood = self.stopped.seconds_within(start, end) / length_s;
            let ran = self.running.seconds_within(start, end) / length_s;
            let unknown = (1.0 - stood - ran).max(0.0);
            // A machine uses more while it runs, so the part of a stop is at most that of its time.
            let mixed = if ran > 0.0 { stood } else { 0.0 };
            sum.idle += share.amount * stood;
            sum.estimated += share.amount.abs() * (mixed + unknown);
        }
    }

    pub(super) fn add_energy(&mut self, added: Added) {
        let kwh = added.amount * self.kwh_per_count();
        let has_course = self.machine.course_metric().is_some();
        for at in touched(&self.runs, added.counts_at(), added.time) {
            let energy = self.energy(at);
            *energy.kwh.get_or_insert(0.0) += kwh;
            if has_course {
                energy.estimated_kwh += kwh.abs();
            }
        }
    }

    pub(super) fn end_meter(&mut self, count: Count, last: Option<LastReading>) {
        let factor = self.kwh_per_count();
        let machine = self.machine;
        let first = count.coverage.first.or(last.map(|last| last.time));
        let coverage = Coverage { first, last, ..count.coverage };
        let resting = last.map_or(0..0, |last| touched(&self.runs, last.time, last.known_until));
        for (at, mut sum) in count.sums.into_iter().enumerate() {
            let start = self.runs[at].start;
            let end = self.runs[at].end;
            let amount = sum.amount.or(resting.contains(&at).then_some(0.0));
            sum.doubts.extend(sum.shortfall.doubt_of(amount.unwrap_or(0.0)));
            let unread_s: f64 =
                coverage.outside(start, end).iter().map(|(from, to)| to.since(*from).as_secs_f64()).sum();
            let energy = self.energy(at);
            energy.kwh = amount.map(|amount| amount * factor);
            energy.length_s = end.since(start).as_secs_f64();
            energy.read_s = if amount.is_some() { energy.length_s - unread_s } else { 0.0 };
            energy.doubts.extend(sum.doubts.iter().map(|doubt| doubt.times(factor)));
            if machine.course_metric().is_some() {
                energy.idle_kwh = amount.map(|_| sum.idle * factor);
                energy.estimated_kwh = sum.estimated * factor;
            }
            for doubt in sum.doubts.iter() {
                self.results[self.lines[at].shift].worked.doubt(machine.energy.as_deref().unwrap_or_default(), *doubt);
            }
        }
    }
}
