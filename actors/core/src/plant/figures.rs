//! Times in states, pieces and OEE. `docs/guides/shifts.md` has the formulas.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Serialize;

use super::{
    MachineSpec, StateKind,
    shifts::Shift,
    spans::Spans,
    states::{Course, Stay},
};
use crate::{
    correction::Added,
    signal::{Doubt, Doubts, KNOWN_MIN, LastReading, Reason, Step},
    time::Timestamp,
};

/// From this share of doubted pieces or unknown time on, figures are shown as approximate.
const NOTICEABLE: f64 = 0.01;

/// What can be added up over shifts and machines. The six times add up to the length of the shifts.
#[derive(Clone, Debug, Default, PartialEq, Serialize, JsonSchema)]
pub struct Totals {
    pub running_s: f64,
    pub idle_s: f64,
    pub planned_stop_s: f64,
    pub fault_s: f64,
    /// Breaks, as far as the machine did not run.
    pub break_s: f64,
    pub no_data_s: f64,
    /// Seconds by the label of the state.
    pub states: BTreeMap<String, f64>,
    /// `null` without a reading of the counter.
    pub pieces: Option<f64>,
    pub scrap: Option<f64>,
    /// Where the readings cannot tell what has happened. Amounts are pieces.
    #[serde(skip_serializing_if = "Doubts::is_empty")]
    pub doubts: Doubts,
    /// Of the machines with a cycle: the ideal time for their pieces, and the running time in which these were made.
    #[serde(skip)]
    ideal_s: f64,
    #[serde(skip)]
    paced_s: f64,
    /// The length of the shifts, and the part of it that is neither missing nor assumed.
    #[serde(skip)]
    length_s: f64,
    #[serde(skip)]
    known_s: f64,
    /// Pieces were made while the counter of scrap had no readings.
    #[serde(skip)]
    lacks_scrap: bool,
}

/// Parts of 1; `null` when there is nothing to divide by.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Ratios {
    pub availability: Option<f64>,
    pub performance: Option<f64>,
    pub quality: Option<f64>,
    pub oee: Option<f64>,
    /// The share of the time that is neither missing nor assumed.
    pub known: Option<f64>,
}

impl Totals {
    pub fn add(&mut self, more: &Totals) {
        let sum = |a: Option<f64>, b: Option<f64>| a.into_iter().chain(b).reduce(|a, b| a + b);
        self.running_s += more.running_s;
        self.idle_s += more.idle_s;
        self.planned_stop_s += more.planned_stop_s;
        self.fault_s += more.fault_s;
        self.break_s += more.break_s;
        self.no_data_s += more.no_data_s;
        (self.pieces, self.scrap) = (sum(self.pieces, more.pieces), sum(self.scrap, more.scrap));
        self.doubts.add_all(&more.doubts);
        self.ideal_s += more.ideal_s;
        self.paced_s += more.paced_s;
        self.length_s += more.length_s;
        self.known_s += more.known_s;
        self.lacks_scrap |= more.lacks_scrap;
        more.states.iter().for_each(|(state, seconds)| *self.states.entry(state.clone()).or_default() += seconds);
    }

    pub fn ratios(&self) -> Ratios {
        let part = |part: f64, whole: f64| (whole > 0.0).then(|| part / whole);
        let availability = part(self.running_s, self.running_s + self.idle_s + self.fault_s);
        let performance = part(self.ideal_s, self.paced_s).filter(|_| self.pieces.is_some());
        let inspected = self.pieces.filter(|_| !self.lacks_scrap);
        let quality = inspected.and_then(|pieces| part((pieces - self.scrap.unwrap_or(0.0)).max(0.0), pieces));
        let factors = [availability, performance, quality];
        let oee = if factors.contains(&Some(0.0)) { Some(0.0) } else { factors.into_iter().product() };
        Ratios { availability, performance, quality, oee, known: part(self.known_s, self.length_s) }
    }

    /// Why the figures may be wrong by one percent or more.
    pub fn approximation(&self) -> Option<String> {
        let noticeable = NOTICEABLE * self.pieces.unwrap_or(0.0);
        if !self.doubts.is_empty() && self.doubts.amount().is_none_or(|amount| amount >= noticeable) {
            return Some(Vec::from_iter(self.doubts.reasons().into_iter().map(Reason::explanation)).join("; "));
        }
        let unknown = 1.0 - self.ratios().known?;
        (unknown >= NOTICEABLE).then(|| format!("{:.0} % of the time has no readings", unknown * 100.0))
    }
}

/// The totals of one machine in each of some shifts. It takes the course of the state first, and then the counters.
pub struct Sheet<'a> {
    machine: &'a MachineSpec,
    shifts: &'a [Shift],
    totals: Vec<Totals>,
    running: Spans,
    stopped: Spans,
    assumed: Vec<(Timestamp, Timestamp)>,
    pieces: Coverage,
    scrap: Coverage,
    /// By shift: the most pieces of one step, which can belong to the other side of a border.
    step_max: Vec<f64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Counted {
    Pieces,
    Scrap,
}

/// For which time a counter has readings.
#[derive(Default)]
struct Coverage {
    first: Option<Timestamp>,
    last: Option<LastReading>,
    /// Without its gaps.
    known: Spans,
    doubts: Doubts,
}

/// What a [`Sheet`] has found.
pub struct Finished<'a> {
    /// By shift.
    pub totals: Vec<Totals>,
    /// The doubts of the counters, with their metrics.
    pub doubts: Vec<(&'a str, Doubts)>,
}

/// The indexes of the shifts that overlap a range.
fn touched(shifts: &[Shift], start: Timestamp, end: Timestamp) -> std::ops::Range<usize> {
    let first = shifts.partition_point(|shift| shift.end <= start);
    first..first + shifts[first..].partition_point(|shift| shift.start < end)
}

/// The time of a shift between two others: in all, and within its breaks.
fn overlap(shift: &Shift, start: Timestamp, end: Timestamp) -> (f64, f64) {
    let (start, end) = (start.max(shift.start), end.min(shift.end));
    let seconds = |from: Timestamp, to: Timestamp| to.min(end).since(from.max(start)).as_secs_f64().max(0.0);
    (seconds(start, end), shift.breaks.iter().fold(0.0, |sum, (from, to)| sum + seconds(*from, *to)))
}

impl<'a> Sheet<'a> {
    pub fn new(machine: &'a MachineSpec, shifts: &'a [Shift]) -> Sheet<'a> {
        let empty = |shift: &Shift| {
            let (all, break_s) =
                if machine.state.is_some() { overlap(shift, shift.start, shift.end) } else { (0.0, 0.0) };
            Totals { break_s, no_data_s: all - break_s, ..Totals::default() }
        };
        Sheet {
            machine,
            shifts,
            totals: shifts.iter().map(empty).collect(),
            running: Spans::default(),
            stopped: Spans::default(),
            assumed: Vec::new(),
            pieces: Coverage::default(),
            scrap: Coverage::default(),
            step_max: vec![0.0; shifts.len()],
        }
    }

    /// Returns the seconds of each stay that count.
    pub fn course(&mut self, course: &Course) -> Vec<f64> {
        self.assumed.clone_from(&course.assumed);
        for doubt in course.doubts.iter() {
            for at in touched(self.shifts, Timestamp::from_millis(doubt.start), Timestamp::from_millis(doubt.end)) {
                self.totals[at].doubts.add(*doubt);
            }
        }
        course.stays.iter().map(|stay| self.stay(stay)).collect()
    }

    fn stay(&mut self, stay: &Stay) -> f64 {
        let ((label, kind), mut counted) = (self.machine.meaning(&stay.value), 0.0);
        let spans = if kind == StateKind::Running { &mut self.running } else { &mut self.stopped };
        spans.push(stay.start, stay.end);
        let first = self.shifts.partition_point(|shift| shift.end <= stay.start);
        for (shift, totals) in
            self.shifts[first..].iter().take_while(|of| of.start < stay.end).zip(&mut self.totals[first..])
        {
            let (all, in_breaks) = overlap(shift, stay.start, stay.end);
            let seconds = if kind == StateKind::Running { all } else { all - in_breaks };
            let less = |whole: f64, part: f64| crate::value::rounded((whole - part).max(0.0), 6);
            totals.no_data_s = less(totals.no_data_s, all - in_breaks);
            match kind {
                StateKind::Running => {
                    (totals.running_s, totals.break_s) = (totals.running_s + all, less(totals.break_s, in_breaks));
                }
                StateKind::Idle => totals.idle_s += seconds,
                StateKind::PlannedStop => totals.planned_stop_s += seconds,
                StateKind::Fault => totals.fault_s += seconds,
            }
            if seconds > 0.0 {
                *totals.states.entry(label.to_owned()).or_default() += seconds;
            }
            counted += seconds;
        }
        counted
    }

    /// Adds the next step of a counter. One across a gap is spread over the time in which the machine may have run.
    pub fn step(&mut self, counted: Counted, step: &Step) {
        let coverage = if counted == Counted::Pieces { &mut self.pieces } else { &mut self.scrap };
        coverage.first.get_or_insert(step.start);
        if !step.is_gap {
            coverage.known.push(step.start, step.end);
        }
        let may_have_run =
            |from: Timestamp, to: Timestamp| to.since(from).as_secs_f64() - self.stopped.seconds_within(from, to);
        for at in touched(self.shifts, step.start, step.end) {
            let shift = &self.shifts[at];
            let mut share = step.share_by(shift.start, shift.end, &may_have_run);
            let totals = &mut self.totals[at];
            // A shift within a gap has no count, unless some of the step is spread over it.
            if !step.is_gap || step.spread.is_some() || step.end <= shift.end {
                let count = if counted == Counted::Pieces { &mut totals.pieces } else { &mut totals.scrap };
                *count.get_or_insert(0.0) += share.amount;
            }
            if let Some(cycle) = self.machine.cycle.filter(|_| counted == Counted::Pieces && share.amount > 0.0) {
                let start = step.start.max(shift.start);
                let end = step.end.min(shift.end);
                let running_s = self.running.seconds_within(start, end);
                let unknown_s = may_have_run(start, end) - running_s;
                // An ordinary step after a gap was made at its end.
                let lacks_state = unknown_s > 1e-6 && (!step.is_gap || step.spread.is_some());
                let without_state = if lacks_state { share.amount * unknown_s / (running_s + unknown_s) } else { 0.0 };
                if without_state > 0.0 {
                    share.doubts.add(Doubt::new(Reason::NoState, start, end, Some(without_state)));
                }
                totals.ideal_s += (share.amount - without_state) * cycle.as_secs_f64();
                if step.spread.is_none() {
                    self.step_max[at] = self.step_max[at].max(step.amount);
                }
            }
            totals.doubts.add_all(&share.doubts);
            coverage.doubts.add_all(&share.doubts);
        }
    }

    /// An amount that a correction has added to a counter.
    pub fn add(&mut self, counted: Counted, added: Added) {
        for totals in &mut self.totals[touched(self.shifts, added.counts_at(), added.time)] {
            let count = if counted == Counted::Pieces { &mut totals.pieces } else { &mut totals.scrap };
            *count.get_or_insert(0.0) += added.amount;
            if let Some(cycle) = self.machine.cycle.filter(|_| counted == Counted::Pieces) {
                totals.ideal_s += added.amount * cycle.as_secs_f64();
            }
        }
    }

    /// A counter has no more steps.
    pub fn end_counter(&mut self, counted: Counted, last: Option<LastReading>) {
        let coverage = if counted == Counted::Pieces { &mut self.pieces } else { &mut self.scrap };
        coverage.last = last;
        let Some(last) = last else { return };
        coverage.first.get_or_insert(last.time);
        coverage.known.push(last.time, last.known_until);
        // A counter of scrap that is sent on change may rest for days.
        let holds_until =
            if counted == Counted::Scrap && !last.is_periodic { Timestamp::MAX } else { last.known_until };
        for totals in &mut self.totals[touched(self.shifts, last.time, holds_until)] {
            let count = if counted == Counted::Pieces { &mut totals.pieces } else { &mut totals.scrap };
            count.get_or_insert(0.0);
        }
    }

    pub fn finish(mut self) -> Finished<'a> {
        for (at, shift) in self.shifts.iter().enumerate() {
            self.judge_pace(at, shift);
            self.judge_scrap(at, shift);
            let length_s = shift.end.since(shift.start).as_secs_f64();
            self.totals[at].length_s = length_s;
            self.totals[at].known_s =
                crate::value::rounded(length_s - self.unknown_s(at, shift), 9).clamp(0.0, length_s);
        }
        let counters = [(&self.machine.pieces, self.pieces.doubts), (&self.machine.scrap, self.scrap.doubts)];
        let doubts = counters.into_iter().filter_map(|(metric, doubts)| Some((metric.as_deref()?, doubts))).collect();
        Finished { totals: self.totals, doubts }
    }

    /// Running time without a counter gets the pace of the rest.
    fn judge_pace(&mut self, at: usize, shift: &Shift) {
        if self.machine.pieces.is_none() {
            return;
        }
        let totals = &mut self.totals[at];
        let mut doubts = Doubts::default();
        let mut paced_s = totals.running_s;
        for (start, end) in self.pieces.outside(shift) {
            let running_s = self.running.seconds_within(start, end);
            if running_s > 0.0 {
                paced_s -= running_s;
                let pieces_max = self.machine.cycle.map(|cycle| running_s / cycle.as_secs_f64());
                doubts.add(Doubt::new(Reason::NoReadings, start, end, pieces_max));
            }
        }
        if let Some(cycle) = self.machine.cycle.map(|cycle| cycle.as_secs_f64()) {
            totals.paced_s = crate::value::rounded(paced_s, 9).max(0.0);
            let excess = (totals.ideal_s - totals.paced_s) / cycle;
            if excess > 2.0 * self.step_max[at] + NOTICEABLE * totals.paced_s / cycle {
                doubts.add(Doubt::new(Reason::Performance, shift.start, shift.end, Some(excess)));
            }
        }
        totals.doubts.add_all(&doubts);
        self.pieces.doubts.add_all(&doubts);
    }

    /// Scrap without readings leaves the quality unknown.
    fn judge_scrap(&mut self, at: usize, shift: &Shift) {
        let totals = &mut self.totals[at];
        if self.machine.scrap.is_none() || totals.pieces.is_none_or(|pieces| pieces == 0.0) {
            return;
        }
        totals.lacks_scrap = totals.scrap.is_none();
        let pieces_until = self.pieces.last.map_or(shift.end, |last| last.time.min(shift.end));
        let ended = self.scrap.last.filter(|last| last.is_periodic && last.known_until < pieces_until);
        let lacking_since =
            if totals.lacks_scrap { Some(shift.start) } else { ended.map(|last| last.known_until.max(shift.start)) };
        if let Some(start) = lacking_since {
            let doubt = Doubt::new(Reason::NoReadings, start, shift.end, None);
            totals.doubts.add(doubt);
            self.scrap.doubts.add(doubt);
        }
    }

    /// The counter confirms a state that is assumed, and a machine that stands needs no counter.
    fn unknown_s(&self, at: usize, shift: &Shift) -> f64 {
        let length = |start: Timestamp, end: Timestamp| end.since(start).as_secs_f64();
        let first = self.assumed.partition_point(|(_, end)| *end <= shift.start);
        let mut of_state = self.totals[at].no_data_s;
        for (start, end) in self.assumed[first..].iter().take_while(|(start, _)| *start < shift.end) {
            let start = shift.start.max(*start);
            let end = shift.end.min(*end);
            of_state += length(start, end) - self.pieces.known.seconds_within(start, end);
        }
        let holes = self.machine.pieces.iter().flat_map(|_| self.pieces.known.holes(shift.start, shift.end));
        let of_counter: f64 =
            holes.map(|(start, end)| length(start, end) - self.stopped.seconds_within(start, end)).sum();
        of_state.max(of_counter)
    }
}

impl Coverage {
    /// The parts of a shift long before the first reading, and after the last one has ended.
    fn outside(&self, shift: &Shift) -> Vec<(Timestamp, Timestamp)> {
        let mut covered = Spans::default();
        if let Some((first, last)) = self.first.zip(self.last) {
            covered.push(first.saturating_sub(KNOWN_MIN), last.known_until);
        }
        covered.holes(shift.start, shift.end)
    }
}

#[cfg(test)]
mod tests;
