//! From the readings of one machine to what it has done in each of some shifts.

mod meter;

use std::collections::BTreeMap;

use millpond_core::{
    correction::Added,
    plant::{MachineSpec, StateKind},
    signal::{Doubt, Doubts, KNOWN_MIN, LastReading, NOTICEABLE, Reason, Shortfall, Step},
    time::{Span, Timestamp},
    value::rounded,
};

use super::{
    calendar::Shift,
    course::Course,
    history::{History, mix},
    orders::Order,
    schedule::Schedule,
    spans::Spans,
    stops::{Entries, Given, Scrapped, Stretch, stretches},
    totals::Totals,
    worked::{Ending, Part, Rank, STOPS_MAX, Stop, Worked},
};

/// The shifts of one day have about this size at most, so that a day fits into one message.
const DAY_BYTES_MAX: f64 = 96_000.0;
const SHIFT_BYTES_MIN: usize = 4000;
/// Longer labels, products and orders are cut.
const TEXT_BYTES_MAX: usize = 200;

/// It takes the course of the state first, and then the counters.
pub struct Sheet<'a> {
    machine: &'a MachineSpec,
    /// As in the calendar.
    shifts: &'a [Shift],
    /// The shifts within the range, divided where the product or the order changes.
    runs: Vec<Shift>,
    /// By run.
    lines: Vec<Line>,
    /// By shift.
    results: Vec<Finished>,
    running: Spans,
    stopped: Spans,
    /// The stops in which no pieces are expected.
    stood: Spans,
    assumed: Vec<(Timestamp, Timestamp)>,
    pieces: Coverage,
    scrap: Coverage,
}

/// The steps of one counter so far. It also fits a later sheet of the same shifts and products, if the
/// [course](Sheet::course_until) up to its steps is the same.
#[derive(Clone, Debug)]
pub struct Count {
    counted: Counted,
    /// By run.
    sums: Vec<Sum>,
    coverage: Coverage,
}

#[derive(Clone, Debug, Default)]
struct Sum {
    amount: Option<f64>,
    ideal_s: f64,
    shortfall: Shortfall,
    step_max: f64,
    doubts: Doubts,
    /// Of a meter: the part while the machine stood, and by how much that may be wrong.
    idle: f64,
    estimated: f64,
}

/// One product and order in one shift, without interruption.
struct Line {
    shift: usize,
    /// For one piece.
    cycle_s: Option<f64>,
    per_stroke: f64,
    part: Part,
    /// Of pieces and scrap.
    shortfalls: [Shortfall; 2],
    /// The most pieces of one step, which can belong to the other side of a border.
    step_max: f64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Counted {
    Pieces,
    Scrap,
    Energy,
}

/// For which time a counter has readings.
#[derive(Clone, Debug, Default)]
struct Coverage {
    first: Option<Timestamp>,
    last: Option<LastReading>,
    /// Without its gaps.
    known: Spans,
}

/// What a [`Sheet`] has found for one shift.
#[derive(Clone, Debug, Default)]
pub struct Finished {
    pub worked: Worked,
    pub stops: Vec<Stop>,
}

/// The indexes of the shifts that overlap a range.
fn touched(shifts: &[Shift], start: Timestamp, end: Timestamp) -> std::ops::Range<usize> {
    let first = shifts.partition_point(|shift| shift.end <= start);
    first..first + shifts[first..].partition_point(|shift| shift.start < end)
}

/// The time of a shift between two others: in all, and within its breaks.
fn overlap(shift: &Shift, start: Timestamp, end: Timestamp) -> (f64, f64) {
    let start = start.max(shift.start);
    let end = end.min(shift.end);
    let seconds = |from: Timestamp, to: Timestamp| to.min(end).since(from.max(start)).as_secs_f64().max(0.0);
    (seconds(start, end), shift.breaks.iter().fold(0.0, |sum, (from, to)| sum + seconds(*from, *to)))
}

/// A counter may be read a little later than the state, or have amounts that are stamped at their start.
fn margin_of(step: &Step) -> Span {
    if step.spread.is_some() { Span::ZERO } else { step.end.since(step.start) }
}

fn shortened(text: &str) -> &str {
    let mut ends = (0..=TEXT_BYTES_MAX.min(text.len())).rev();
    &text[..ends.find(|end| text.is_char_boundary(*end)).unwrap_or(0)]
}

impl Line {
    /// The pieces that one count stands for.
    fn factor(&self, counted: Counted) -> f64 {
        if counted == Counted::Pieces { self.per_stroke } else { 1.0 }
    }
}

impl Totals {
    fn count(&mut self, counted: Counted) -> &mut f64 {
        if counted == Counted::Pieces { &mut self.pieces } else { &mut self.scrap }.get_or_insert(0.0)
    }

    /// Returns the seconds that count. Those within breaks count only if the machine runs.
    fn add_time(&mut self, kind: StateKind, is_short: bool, all: f64, in_breaks: f64) -> f64 {
        let less = |whole: f64, part: f64| rounded((whole - part).max(0.0), 6);
        let seconds = if kind == StateKind::Running { all } else { all - in_breaks };
        match kind {
            StateKind::NoData => return seconds,
            StateKind::Running => {
                self.running_s += all;
                self.break_s = less(self.break_s, in_breaks);
            }
            _ if is_short => {
                self.running_s += seconds;
                self.short_stop_s += seconds;
            }
            StateKind::Idle => self.idle_s += seconds,
            StateKind::Setup => {
                self.idle_s += seconds;
                self.setup_s += seconds;
            }
            StateKind::PlannedStop => self.planned_stop_s += seconds,
            StateKind::Fault => self.fault_s += seconds,
        }
        self.no_data_s = less(self.no_data_s, all - in_breaks);
        seconds
    }
}

impl<'a> Sheet<'a> {
    /// Each shift must overlap the range.
    pub fn new(
        machine: &'a MachineSpec,
        shifts: &'a [Shift],
        range: std::ops::Range<Timestamp>,
        schedule: &Schedule,
    ) -> Sheet<'a> {
        let mut runs = Vec::new();
        let mut lines = Vec::new();
        let mut results = Vec::new();
        for (number, shift) in shifts.iter().enumerate() {
            let shift = shift.cut(range.start, range.end);
            let mut start = shift.start;
            while start < shift.end {
                let (product, of_product) = schedule.product_at(start);
                let (order, of_order) = schedule.order_at(start);
                let run = shift.cut(start, of_product.end.min(of_order.end));
                let order = (!order.is_empty()).then(|| Order {
                    name: shortened(order).to_owned(),
                    quantity: schedule.quantity_at(start, &(shift.start..shift.end)),
                    start,
                    end: run.end,
                });
                let has_course = machine.course_metric().is_some();
                let (all, break_s) = if has_course { overlap(&run, start, run.end) } else { (0.0, 0.0) };
                let totals = Totals { break_s, no_data_s: all - break_s, ..Totals::default() };
                let part = Part { product: shortened(product).to_owned(), totals, order, ..Part::default() };
                let per_stroke = machine.pieces_per_stroke(product);
                let cycle_s = machine.cycle_of(product).map(|cycle| cycle.as_secs_f64() / per_stroke);
                let shortfalls = Default::default();
                lines.push(Line { shift: number, cycle_s, per_stroke, part, shortfalls, step_max: 0.0 });
                start = run.end;
                runs.push(run);
            }
            let worked = Worked { label: shift.label, start: shift.start, end: shift.end, ..Worked::default() };
            results.push(Finished { worked, stops: Vec::new() });
        }
        Sheet {
            machine,
            shifts,
            runs,
            lines,
            results,
            running: Spans::default(),
            stopped: Spans::default(),
            stood: Spans::default(),
            assumed: Vec::new(),
            pieces: Coverage::default(),
            scrap: Coverage::default(),
        }
    }

    /// The course should reach beyond the shifts, as far as short stops and reasons do.
    pub fn course(&mut self, course: &Course, entries: &Entries, history: &History) {
        self.assumed.clone_from(&course.assumed);
        for doubt in course.doubts.iter() {
            for at in touched(&self.runs, Timestamp::from_millis(doubt.start), Timestamp::from_millis(doubt.end)) {
                self.doubt(at, self.machine.course_metric(), *doubt);
            }
        }
        for stretch in stretches(self.machine, course, entries) {
            match stretch.kind {
                StateKind::Running => self.running.push(stretch.start, stretch.end),
                StateKind::NoData => {}
                _ => self.stopped.push(stretch.start, stretch.end),
            }
            // Pieces are made during a setup too.
            if stretch.is_stop() && !stretch.is_short && stretch.kind != StateKind::Setup {
                self.stood.push(stretch.start, stretch.end);
            }
            // The shift that has counted the stop.
            let mut counted_in = None;
            for at in touched(&self.runs, stretch.start, stretch.end) {
                self.add_stretch(at, &stretch, history, &mut counted_in);
            }
        }
    }

    fn add_stretch(&mut self, at: usize, stretch: &Stretch<'_>, history: &History, counted_in: &mut Option<usize>) {
        let Line { shift: number, part, .. } = &mut self.lines[at];
        let shift = &self.shifts[*number];
        let start = stretch.start.max(self.runs[at].start);
        let end = stretch.end.min(self.runs[at].end);
        let given = stretch.reason(shift.start, shift.end);
        let given_kind = given.and_then(|given| history.kind_of(&given.text, shift.end));
        let kind = given_kind.unwrap_or(stretch.kind);
        let is_short = stretch.is_short && given_kind.is_none();
        let (all, in_breaks) = overlap(&self.runs[at], start, end);
        let seconds = part.totals.add_time(kind, is_short, all, in_breaks);
        let label = shortened(stretch.label);
        if seconds > 0.0 && kind != StateKind::NoData {
            part.totals.add_state(label, seconds);
        }
        if stretch.is_stop() {
            let (reason, by) = given.map(|Given { text, by, .. }| (text.clone(), by.clone())).unzip();
            let stop = Stop {
                start,
                end,
                seconds: if shift.label.is_some() { seconds } else { 0.0 },
                state: label.to_owned(),
                kind,
                reason,
                by,
                product: part.product.clone(),
                is_short,
                is_continued: stretch.start < start,
                order: part.order_name().to_owned(),
            };
            self.add_stop(at, stop, stretch.start, counted_in);
        }
        if seconds > 0.0 && !stretch.is_explained && given_kind.is_none() {
            self.lines[at].part.totals.weights.unexplained_s += seconds;
            self.doubt(at, self.machine.course_metric(), Doubt::new(Reason::Unexplained, start, end, Some(0.0)));
        }
    }

    fn add_stop(&mut self, at: usize, stop: Stop, began: Timestamp, counted_in: &mut Option<usize>) {
        let Line { shift, part, .. } = &mut self.lines[at];
        let Finished { worked, stops } = &mut self.results[*shift];
        let is_continued = began < worked.start;
        if stop.seconds > 0.0 {
            let is_new = counted_in.replace(*shift) != Some(*shift);
            part.add_rank(Rank {
                reason: stop.reason.as_ref().unwrap_or(&stop.state).clone(),
                is_given: stop.reason.is_some(),
                stops: is_new.into(),
                seconds: stop.seconds,
                is_continued: is_new && is_continued,
            });
        }
        if stop.end == worked.end && *counted_in == Some(*shift) {
            worked.ending = Ending::Counted;
        } else if stop.end == worked.end && is_continued {
            worked.ending = Ending::AsBefore;
        }
        if stops.len() == 2 * STOPS_MAX {
            stops.drain(..STOPS_MAX);
        }
        stops.push(stop);
    }

    fn doubt(&mut self, at: usize, metric: Option<&str>, doubt: Doubt) {
        self.lines[at].part.totals.doubts.add(doubt);
        self.results[self.lines[at].shift].worked.doubt(metric.unwrap_or("product"), doubt);
    }

    pub fn count(&self, counted: Counted) -> Count {
        Count { counted, sums: vec![Sum::default(); self.runs.len()], coverage: Coverage::default() }
    }

    /// A digest of all on which the share of a step depends, up to a time.
    pub fn course_until(&self, time: Timestamp) -> u64 {
        let of_runs = self.runs.iter().fold(0, |digest, run| mix(digest, run.start.0 as u64));
        [&self.running, &self.stopped, &self.stood]
            .iter()
            .fold(of_runs, |digest, spans| mix(digest, spans.digest_until(time)))
    }

    /// The time up to which the course matters to a step.
    pub fn reach_of(step: &Step) -> Timestamp {
        step.end.saturating_add(margin_of(step))
    }

    /// Adds the next step of a counter. One across a gap is spread over the time in which the machine may have run.
    pub fn step(&self, count: &mut Count, step: &Step) {
        let counted = count.counted;
        let coverage = &mut count.coverage;
        coverage.first.get_or_insert(step.start);
        if !step.is_gap {
            coverage.known.push(step.start, step.end);
        }
        if counted == Counted::Energy {
            return self.step_of_meter(count, step);
        }
        let is_in_stop = counted == Counted::Pieces && step.amount > 0.0 && self.is_in_stop(step);
        for at in touched(&self.runs, step.start, step.end) {
            let may_have_run =
                |from: Timestamp, to: Timestamp| to.since(from).as_secs_f64() - self.stopped.seconds_within(from, to);
            let run = &self.runs[at];
            let factor = self.lines[at].factor(counted);
            let mut share = step.share_by(run.start, run.end, &may_have_run).times(factor);
            let cycle_s = self.lines[at].cycle_s;
            let sum = &mut count.sums[at];
            sum.shortfall.add(share.shortfall);
            if is_in_stop && share.amount > 0.0 {
                share.doubts.add(Doubt::new(
                    Reason::NoState,
                    step.start.max(run.start),
                    step.end.min(run.end),
                    Some(share.amount),
                ));
            }
            // A shift within a gap has no count, unless some of the step is spread over it.
            if !step.is_gap || step.spread.is_some() || step.end <= run.end {
                *sum.amount.get_or_insert(0.0) += share.amount;
            }
            if let Some(cycle_s) = cycle_s.filter(|_| counted == Counted::Pieces && share.amount > 0.0) {
                let start = step.start.max(run.start);
                let end = step.end.min(run.end);
                let running_s = self.running.seconds_within(start, end);
                let unknown_s = may_have_run(start, end) - running_s;
                // An ordinary step after a gap was made at its end.
                let lacks_state = unknown_s > 1e-6 && (!step.is_gap || step.spread.is_some());
                let without_state = if lacks_state { share.amount * unknown_s / (running_s + unknown_s) } else { 0.0 };
                if without_state > 0.0 {
                    share.doubts.add(Doubt::new(Reason::NoState, start, end, Some(without_state)));
                }
                sum.ideal_s += (share.amount - without_state) * cycle_s;
                if step.spread.is_none() {
                    sum.step_max = sum.step_max.max(step.amount * factor);
                }
            }
            sum.doubts.add_all(&share.doubts);
        }
    }

    fn is_in_stop(&self, step: &Step) -> bool {
        let margin = margin_of(step);
        self.stood.holes(step.start.saturating_sub(margin), step.end.saturating_add(margin)).is_empty()
    }

    /// An amount that a correction or an operator has added to a counter.
    pub fn add(&mut self, counted: Counted, added: Added) {
        if counted == Counted::Energy {
            return self.add_energy(added);
        }
        for line in &mut self.lines[touched(&self.runs, added.counts_at(), added.time)] {
            let amount = added.amount * line.factor(counted);
            *line.part.totals.count(counted) += amount;
            if let Some(cycle_s) = line.cycle_s.filter(|_| counted == Counted::Pieces) {
                line.part.totals.weights.ideal_s += amount * cycle_s;
            }
        }
    }

    pub fn add_scrap(&mut self, Scrapped { added, reason }: &Scrapped) {
        self.add(Counted::Scrap, *added);
        if reason.is_empty() {
            return;
        }
        for line in &mut self.lines[touched(&self.runs, added.counts_at(), added.time)] {
            *line.part.scrap_reasons.entry(shortened(reason).to_owned()).or_default() += added.amount;
        }
    }

    /// A counter has no more steps.
    pub fn end_counter(&mut self, count: Count, last: Option<LastReading>) {
        let counted = count.counted;
        if counted == Counted::Energy {
            return self.end_meter(count, last);
        }
        let metric = if counted == Counted::Pieces { &self.machine.pieces } else { &self.machine.scrap };
        for (at, sum) in count.sums.into_iter().enumerate() {
            let Line { part: Part { totals, .. }, shortfalls, step_max, .. } = &mut self.lines[at];
            if let Some(amount) = sum.amount {
                *totals.count(counted) += amount;
            }
            totals.weights.ideal_s += sum.ideal_s;
            shortfalls[counted as usize] = sum.shortfall;
            *step_max = step_max.max(sum.step_max);
            sum.doubts.iter().for_each(|doubt| self.doubt(at, metric.as_deref(), *doubt));
        }
        let coverage = if counted == Counted::Pieces { &mut self.pieces } else { &mut self.scrap };
        *coverage = Coverage { last, ..count.coverage };
        let Some(last) = last else { return };
        coverage.first.get_or_insert(last.time);
        coverage.known.push(last.time, last.known_until);
        // A counter of scrap that is sent on change may rest for days.
        let holds_until =
            if counted == Counted::Scrap && !last.is_periodic { Timestamp::MAX } else { last.known_until };
        for line in &mut self.lines[touched(&self.runs, last.time, holds_until)] {
            line.part.totals.count(counted);
        }
    }

    /// By shift.
    pub fn finish(mut self) -> Vec<Finished> {
        let has_cycle = self.machine.cycle.is_some() || !self.machine.cycles.is_empty();
        for at in 0..self.runs.len() {
            self.judge_restarts(at);
            self.judge_pace(at);
            self.judge_product(at);
            self.judge_scrap(at);
            let length_s = self.runs[at].end.since(self.runs[at].start).as_secs_f64();
            let known_s = rounded(length_s - self.unknown_s(at), 9).clamp(0.0, length_s);
            let Line { cycle_s, part: Part { totals, .. }, .. } = &mut self.lines[at];
            totals.weights.length_s = length_s;
            totals.weights.known_s = known_s;
            totals.weights.has_cycle = has_cycle;
            if let Some(cycle_s) = *cycle_s {
                totals.weights.pieces_s = totals.pieces.unwrap_or(0.0) * cycle_s;
                totals.weights.scrap_s = totals.scrap.unwrap_or(0.0) * cycle_s;
                let share = self.machine.target.map_or(1.0, |percent| percent / 100.0);
                totals.target_pieces = Some(totals.planned_s() / cycle_s * share);
            }
        }
        // By shift, product and order, with the number of its last run.
        let mut parts = BTreeMap::<(usize, String, String), (usize, Part)>::new();
        for (at, Line { shift, part, .. }) in self.lines.into_iter().enumerate() {
            let empty = || (at, Part { product: part.product.clone(), ..Part::default() });
            let (last, all) =
                parts.entry((shift, part.product.clone(), part.order_name().to_owned())).or_insert_with(empty);
            *last = at;
            all.add(part);
        }
        let mut parts = Vec::from_iter(parts);
        parts.sort_by_key(|(_, (last, _))| *last);
        for ((shift, ..), (_, part)) in parts {
            self.results[shift].worked.parts.push(part);
        }
        for (Finished { worked, stops }, shift) in self.results.iter_mut().zip(self.shifts) {
            let share = shift.end.since(shift.start).as_secs_f64() / 86_400.0;
            worked.shrink_to(SHIFT_BYTES_MIN.max((DAY_BYTES_MAX * share) as usize));
            stops.drain(..stops.len().saturating_sub(STOPS_MAX));
        }
        self.results
    }

    fn judge_restarts(&mut self, at: usize) {
        let pieces = self.lines[at].part.totals.pieces.unwrap_or(0.0);
        for (shortfall, metric) in
            self.lines[at].shortfalls.into_iter().zip([&self.machine.pieces, &self.machine.scrap])
        {
            if let Some(doubt) = shortfall.doubt_of(pieces) {
                self.doubt(at, metric.as_deref(), doubt);
            }
        }
    }

    /// Running time without a counter gets the pace of the rest.
    fn judge_pace(&mut self, at: usize) {
        let Some(metric) = self.machine.pieces.as_deref() else { return };
        let Shift { start, end, .. } = self.runs[at];
        let cycle_s = self.lines[at].cycle_s;
        let mut paced_s = self.lines[at].part.totals.running_s;
        for (start, end) in self.pieces.outside(start, end) {
            let running_s = self.running.seconds_within(start, end);
            if running_s > 0.0 {
                paced_s -= running_s;
                let pieces_max = cycle_s.map(|cycle_s| running_s / cycle_s);
                self.doubt(at, Some(metric), Doubt::new(Reason::NoReadings, start, end, pieces_max));
            }
        }
        let Some(cycle_s) = cycle_s else { return };
        let Line { part, step_max, .. } = &mut self.lines[at];
        let weights = &mut part.totals.weights;
        weights.paced_s = rounded(paced_s, 9).max(0.0);
        let excess = (weights.ideal_s - weights.paced_s) / cycle_s;
        if excess > 2.0 * *step_max + NOTICEABLE * weights.paced_s / cycle_s {
            self.doubt(at, Some(metric), Doubt::new(Reason::Performance, start, end, Some(excess)));
        }
    }

    /// Where products have cycles, the general one is a guess. Without a named product it is no guess.
    fn judge_product(&mut self, at: usize) {
        let Part { product, totals, .. } = &self.lines[at].part;
        let cycles = &self.machine.cycles;
        let is_meant = cycles.contains_key(product) || product.is_empty() && self.machine.product.is_none();
        let has_cycle = is_meant && self.lines[at].cycle_s.is_some();
        if let Some(pieces) = totals.pieces.filter(|pieces| *pieces > 0.0 && !cycles.is_empty() && !has_cycle) {
            let doubt = Doubt::new(Reason::Product, self.runs[at].start, self.runs[at].end, Some(pieces));
            self.doubt(at, self.machine.product.as_deref(), doubt);
        }
    }

    /// Scrap without readings leaves the quality unknown.
    fn judge_scrap(&mut self, at: usize) {
        let Shift { start, end, .. } = self.runs[at];
        let totals = &mut self.lines[at].part.totals;
        if self.machine.scrap.is_none() || totals.pieces.is_none_or(|pieces| pieces == 0.0) {
            return;
        }
        totals.weights.lacks_scrap = totals.scrap.is_none();
        let pieces_until = self.pieces.last.map_or(end, |last| last.time.min(end));
        let ended = self.scrap.last.filter(|last| last.is_periodic && last.known_until < pieces_until);
        let lacking_since =
            if totals.weights.lacks_scrap { Some(start) } else { ended.map(|last| last.known_until.max(start)) };
        if let Some(start) = lacking_since {
            self.doubt(at, self.machine.scrap.as_deref(), Doubt::new(Reason::NoReadings, start, end, None));
        }
    }

    /// The counter confirms a state that is assumed, and a machine that stands needs no counter.
    fn unknown_s(&self, at: usize) -> f64 {
        let run = &self.runs[at];
        let length = |start: Timestamp, end: Timestamp| end.since(start).as_secs_f64();
        let first = self.assumed.partition_point(|(_, end)| *end <= run.start);
        let mut of_state = self.lines[at].part.totals.no_data_s;
        for (start, end) in self.assumed[first..].iter().take_while(|(start, _)| *start < run.end) {
            let start = run.start.max(*start);
            let end = run.end.min(*end);
            of_state += length(start, end) - self.pieces.known.seconds_within(start, end);
        }
        let holes = self.machine.pieces.iter().flat_map(|_| self.pieces.known.holes(run.start, run.end));
        let of_counter: f64 =
            holes.map(|(start, end)| length(start, end) - self.stopped.seconds_within(start, end)).sum();
        of_state.max(of_counter)
    }
}

impl Coverage {
    /// The parts of a range long before the first reading, and after the last one has ended.
    fn outside(&self, start: Timestamp, end: Timestamp) -> Vec<(Timestamp, Timestamp)> {
        let mut covered = Spans::default();
        if let Some((first, last)) = self.first.zip(self.last) {
            covered.push(first.saturating_sub(KNOWN_MIN), last.known_until);
        }
        covered.holes(start, end)
    }
}

#[cfg(test)]
mod tests;
