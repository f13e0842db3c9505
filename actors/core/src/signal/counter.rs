//! How much a counter has counted between its readings.
//!
//! Equal readings in a row are one *level*. A step between two levels is *possible* up to ten times the usual rise, and
//! proportionally more after a gap. The first row that fits decides:
//!
//! | case | example | counts | doubted |
//! |---|---|---|---|
//! | glitch: an impossible step returns to the level before a fall or a jump, or a possible step above it | 482000, 0, 0, 482003 | 3 | no |
//! | wrap: a possible step passes the end of 16 or 32 bits | 32767, −32768 | 1 | no |
//! | restart: a fall below half, to a value that is possible from 0 | 5, 0, 1 | 1 | in a gap, or if it regains its level at once |
//! | dip: another fall of possible size | 900, 897, 901 | 1, above the earlier level | yes |
//! | replacement: any other fall | 500000, 121000, 121001 | 1 | yes |
//! | jump: an impossible rise | 100, 90000 | nothing beyond a declared limit, otherwise all | beyond the limit, or if it is a lone one of a hundred usual rises |
//!
//! A step is decided when [`CONTEXT_LEVELS`] later levels are there, or when the readings end.

use std::collections::VecDeque;

use smallvec::SmallVec;

use super::{Doubt, Doubts, KNOWN_MIN, Meaning, Reason, Remains, SAMPLES, Sample, Total, cadence::Cadence, median};
use crate::{
    correction::Added,
    planted::{self, Bug},
    time::{Span, Timestamp},
};

/// A step depends on about so many levels before it and after it.
pub const CONTEXT_LEVELS: usize = 7;
/// In usual rises.
const POSSIBLE: f64 = 10.0;
pub(super) const SUSPICIOUS: f64 = 100.0;
/// A step of this size is an ordinary one also after a gap, because a counter may be sent only when it changes.
const ORDINARY: f64 = 1.5;
const MODULI: [f64; 2] = [65_536.0, 4_294_967_296.0];

/// How much a counter can rise in a second.
#[derive(Clone, Copy, Debug, Default, PartialEq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RateLimit {
    #[default]
    Unknown,
    /// From the cycle of a machine, which may be too long. So it drops only what is unusual too.
    Expected(f64),
    Declared(f64),
}

/// How long the last reading of a counter says that nothing more was counted.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct LastReading {
    pub time: Timestamp,
    pub known_until: Timestamp,
    /// Its device also sends it when it has not changed, so readings are missing after that.
    pub is_periodic: bool,
}

/// What was counted after one reading, up to and including a later one.
#[derive(Clone, Debug, PartialEq)]
pub struct Step {
    pub start: Timestamp,
    pub end: Timestamp,
    pub amount: f64,
    /// Why the amount may have been counted at any time within the step.
    pub spread: Option<Reason>,
    /// Readings are missing within the step.
    pub is_gap: bool,
    /// It lies between equal readings.
    pub is_rest: bool,
    pub doubts: Doubts,
}

/// The part of a step that belongs to a range of time.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Share {
    pub amount: f64,
    /// The time of the range that the step covers with readings.
    pub known: Span,
    pub doubts: Doubts,
}

#[derive(Clone, Debug, PartialEq)]
struct Level {
    value: f64,
    unit: u32,
    first: Timestamp,
    last: Timestamp,
    /// The step from the level before it, if that stands for many which are decided already.
    summed: Option<Box<Total>>,
}

#[derive(Clone, Copy, Debug)]
struct Rise {
    amount: f64,
    interval: Span,
}

/// Takes the readings of one counter in order of time. The steps that it returns follow each other without holes.
#[derive(Clone, Debug)]
pub struct Counter {
    meaning: Meaning,
    /// Of the newest reading.
    is_amount: bool,
    /// The steps before the first one are decided.
    levels: VecDeque<Level>,
    /// A later reading of the same time may replace it.
    newest: Option<Level>,
    cadence: Cadence,
    /// About deleted readings, for the steps that are not decided.
    pending: Vec<Doubt>,
    /// The level before a dip, until the counter has reached it again.
    peak: Option<f64>,
    /// The level before a restart, for the step after it.
    restarted_from: Option<f64>,
    /// The last ones that were not doubted.
    rises: VecDeque<Rise>,
    /// The ends of doubts that a correction has decided, in epoch milliseconds and ascending.
    settled: Vec<i64>,
}

/// What is usual around a step.
struct Pace {
    /// `None` when the counter has not risen there.
    rise: Option<f64>,
    /// The largest step that is like the others.
    ordinary: f64,
    /// `None` when the counter has risen there at most once.
    interval: Option<Span>,
    rate_max: RateLimit,
}

/// What a step counts, and the level at which it ends.
struct Verdict {
    to: usize,
    amount: f64,
    doubt: Option<(Reason, Option<f64>)>,
}

impl Counter {
    pub fn new(meaning: Meaning) -> Counter {
        Counter {
            meaning,
            is_amount: false,
            levels: VecDeque::new(),
            newest: None,
            cadence: Cadence::default(),
            pending: Vec::new(),
            peak: None,
            restarted_from: None,
            rises: VecDeque::new(),
            settled: Vec::new(),
        }
    }

    /// An amount that is added at the very end of a doubted step says what that step has counted, and ends the doubt.
    /// The caller counts the amounts.
    #[must_use]
    pub fn settled_by(mut self, added: &[Added]) -> Counter {
        self.settled = added.iter().map(|added| added.time.as_millis()).collect();
        self.settled.sort_unstable();
        self
    }

    /// Of equal times the highest reading counts.
    pub fn add(&mut self, sample: &Sample, steps: &mut Vec<Step>) {
        let is_amount = self.meaning.is_amount_at(sample.time);
        if is_amount != self.is_amount {
            self.finish(steps);
            self.is_amount = is_amount;
        }
        if is_amount {
            return self.add_amount(sample, steps);
        }
        let summed = self.take_remains(sample);
        let Some(value) = sample.count() else { return };
        let level = Level { value, unit: sample.unit, first: sample.time, last: sample.time, summed };
        match self.newest.take() {
            Some(earlier) if earlier.last < sample.time => {
                if level.summed.is_none() {
                    self.cadence.add(sample.time.since(earlier.last), earlier.value == value);
                }
                self.add_level(earlier, steps);
                self.newest = Some(level);
            }
            Some(same) => self.newest = Some(Level { value: same.value.max(value), ..same }),
            None => self.newest = Some(level),
        }
    }

    /// Decides the remaining steps. A later reading begins another counter.
    pub fn finish(&mut self, steps: &mut Vec<Step>) -> Option<LastReading> {
        let newest = self.newest.take()?;
        let known_for = self.cadence.known_of(&self.meaning, Span(i64::MAX));
        let known_until = newest.last.saturating_add(known_for);
        let last = LastReading { time: newest.last, known_until, is_periodic: self.cadence.is_periodic() };
        if !self.is_amount {
            self.add_level(newest, steps);
        }
        while self.levels.len() > 1 {
            self.decide(steps);
        }
        if !self.levels.is_empty() {
            self.add_rest(steps);
        }
        *self = Counter { settled: std::mem::take(&mut self.settled), ..Counter::new(self.meaning) };
        Some(last)
    }

    /// Returns the total that leads from the newest level to the sample, if there is one.
    fn take_remains(&mut self, sample: &Sample) -> Option<Box<Total>> {
        let remains = sample.remains.as_deref()?;
        let time = sample.time;
        let follows = self.newest.as_mut().filter(|newest| Some(newest.last) == remains.since());
        let doubt = match (remains, follows) {
            (&Remains::Repeats { since, intervals, .. }, Some(newest)) => {
                let length = time.since(since);
                newest.last = time.saturating_sub(Span((length.0 / i64::from(intervals.max(1))).max(1))).max(since);
                self.cadence.add_repeats(length, intervals, true);
                return None;
            }
            (Remains::Reading | Remains::Repeats { .. }, _) => return None,
            (Remains::Total(total), Some(_)) => return Some(Box::new(total.clone())),
            (Remains::Total(total), None) if total.has_only_risen => return None,
            (Remains::Total(total), None) => Doubt::new(Reason::Late, total.since, time, None),
            (&Remains::Mean { since, has_only_risen: true, .. }, Some(newest)) => {
                let amount = sample.count()? - newest.value;
                // A jump would look the same.
                let doubts = Doubts::of(Doubt::new(Reason::Deleted, since, time, Some(amount)));
                return Some(Box::new(Total { since, amount, doubts, ..Total::default() }));
            }
            (&(Remains::Mean { since, .. } | Remains::Sum { since, .. } | Remains::Unknown { since }), _) => {
                Doubt::new(Reason::Deleted, since, time, None)
            }
            (&Remains::Summary { length }, _) => Doubt::new(Reason::Deleted, time, time.saturating_add(length), None),
        };
        self.pending.push(doubt);
        None
    }

    fn add_amount(&mut self, sample: &Sample, steps: &mut Vec<Step>) {
        let Some(mut amount) = sample.count() else { return };
        let end = sample.time;
        let level = Level { value: amount, unit: sample.unit, first: end, last: end, summed: None };
        let earlier = self.newest.replace(level.clone());
        // A step has a length, also the first one and that of an equal time.
        let start = earlier.as_ref().map_or(end, |earlier| earlier.last).min(end.saturating_sub(Span(1)));
        let mut doubts = Doubts::default();
        if earlier.as_ref().is_some_and(|earlier| !earlier.has_unit_of(&level)) {
            doubts.add(Doubt::new(Reason::Unit, start, end, None));
        }
        let mut intervals = 1;
        match (sample.remains.as_deref(), earlier) {
            (None | Some(Remains::Reading), _) => {}
            (Some(&Remains::Repeats { since, intervals: count, .. }), Some(earlier)) if since == start => {
                amount += f64::from(count.saturating_sub(1)) * earlier.value;
                intervals = count.max(1);
            }
            (Some(&Remains::Sum { sum, intervals: count, .. }), _) => {
                amount = sum;
                intervals = count.max(1);
            }
            _ => doubts.add(Doubt::new(Reason::Deleted, start, end, None)),
        }
        let interval = Span(end.since(start).0 / i64::from(intervals));
        let is_gap = self.cadence.known_of(&self.meaning, interval) < interval;
        if interval > Span(1) {
            self.cadence.add(interval, false);
        }
        steps.push(Step {
            start,
            end,
            amount,
            spread: (intervals > 1).then_some(Reason::Deleted),
            is_gap,
            is_rest: false,
            doubts,
        });
    }

    fn add_level(&mut self, level: Level, steps: &mut Vec<Step>) {
        match self.levels.back_mut() {
            Some(last) if last.value == level.value && level.follows(last) => {
                last.last = level.last;
                last.unit = last.unit.max(level.unit);
            }
            _ => self.levels.push_back(level),
        }
        if self.levels.len() > CONTEXT_LEVELS + 1 {
            self.decide(steps);
        }
    }

    /// Adds the step in which the counter has stood at the first level.
    fn add_rest(&mut self, steps: &mut Vec<Step>) {
        let Level { first: start, last: end, .. } = self.levels[0];
        if start < end {
            self.emit(
                Step { start, end, amount: 0.0, spread: None, is_gap: false, is_rest: true, doubts: Doubts::default() },
                steps,
            );
        }
    }

    fn emit(&mut self, mut step: Step, steps: &mut Vec<Step>) {
        if !self.pending.is_empty() {
            for doubt in self.pending.iter().filter(|doubt| doubt.overlaps(step.start, step.end)) {
                step.doubts.add(*doubt);
                step.spread = step.spread.or(Some(Reason::Deleted));
            }
            self.pending.retain(|doubt| doubt.end > step.end.as_millis());
        }
        steps.push(step);
    }

    /// Decides the step after the first level.
    fn decide(&mut self, steps: &mut Vec<Step>) {
        self.add_rest(steps);
        let start = self.levels[0].last;
        if let Some(summed) = self.levels[1].summed.take() {
            let Total { amount, has_gap, mut doubts, .. } = *summed;
            let end = self.levels[1].first;
            // Totals are made without the meaning.
            if let RateLimit::Declared(rate) = self.meaning.rate_max
                && amount > (rate * end.since(self.levels[0].first).as_secs_f64()).ceil()
            {
                doubts.add(Doubt::new(Reason::Jump, start, end, Some(amount)));
            }
            self.emit(
                Step { start, end, amount, spread: Some(Reason::Deleted), is_gap: has_gap, is_rest: false, doubts },
                steps,
            );
            self.levels.pop_front();
            self.peak = None;
            self.restarted_from = None;
            return;
        }
        let pace = self.pace();
        let Verdict { to, amount, doubt } = self.verdict(&pace);
        let end = self.levels[to].first;
        let interval = end.since(start);
        let is_ordinary = pace.is_ordinary(amount);
        let may_be_pause = is_ordinary && self.levels[0].first == start && self.levels[to].value > self.levels[0].value;
        let is_gap = interval > self.meaning.known_for(pace.interval) && !may_be_pause;
        let is_late =
            interval > KNOWN_MIN && pace.interval.is_none_or(|usual| interval.0 as f64 > ORDINARY * usual.0 as f64);
        let spread = (!is_ordinary && (is_gap || is_late)).then_some(Reason::Gap);
        let mut doubts = Doubts::default();
        if let Some((reason, amount)) = doubt.filter(|_| self.settled.binary_search(&end.as_millis()).is_err()) {
            doubts.add(Doubt::new(reason, start, end, amount));
        } else if planted::is(Bug::DoubtEveryStep) {
            doubts.add(Doubt::new(Reason::Jump, start, end, None));
        }
        self.emit(Step { start, end, amount, spread, is_gap, is_rest: false, doubts }, steps);
        if amount > 0.0 && doubt.is_none_or(|(reason, _)| reason == Reason::Performance) {
            if self.rises.len() == SAMPLES {
                self.rises.pop_front();
            }
            self.rises.push_back(Rise { amount, interval });
        }
        self.levels.drain(..to);
    }

    fn verdict(&mut self, pace: &Pace) -> Verdict {
        let from = &self.levels[0];
        let next = &self.levels[1];
        let counts = |amount, doubt| Verdict { to: 1, amount, doubt };
        let peak = self.peak.take().unwrap_or(from.value);
        let restarted_from = self.restarted_from.take();
        if !from.has_unit_of(next) {
            return counts(0.0, Some((Reason::Unit, None)));
        }
        if let Some(verdict) = self.glitch(pace, peak) {
            self.peak = Some(peak).filter(|peak| (from.value..*peak).contains(&self.levels[verdict.to].value));
            return verdict;
        }
        let interval = next.first.since(from.last);
        let possible = pace.possible(interval);
        let is_gap = interval > self.meaning.known_for(pace.interval);
        if next.value > from.value {
            self.peak = Some(peak).filter(|peak| *peak > next.value);
            let rise = (next.value - peak).max(0.0);
            let exceeds = |rate: f64| rise > (rate * next.first.since(from.first).as_secs_f64()).ceil();
            let regains = restarted_from.is_some_and(|level| next.value >= level) && !pace.is_ordinary(rise);
            return match pace.rate_max {
                RateLimit::Declared(rate) if exceeds(rate) => counts(0.0, Some((Reason::Jump, Some(rise)))),
                RateLimit::Expected(rate) if exceeds(rate) && rise > possible => {
                    counts(0.0, Some((Reason::Jump, Some(rise))))
                }
                RateLimit::Expected(rate) if exceeds(rate) => counts(rise, Some((Reason::Performance, Some(rise)))),
                _ if regains => counts(rise, Some((Reason::Restart, Some(rise)))),
                _ => counts(rise, (rise > possible * SUSPICIOUS / POSSIBLE).then_some((Reason::Jump, Some(rise)))),
            };
        }
        if let Some(rise) = wrapped(from.value, next.value).filter(|rise| *rise <= possible) {
            // After a gap, a restart looks the same.
            return counts(rise, (is_gap && !pace.is_ordinary(rise)).then_some((Reason::Restart, None)));
        }
        let may_be_restart = next.value >= 0.0 && next.value < from.value / 2.0;
        if may_be_restart && (next.value <= possible || pace.rise.is_none()) {
            self.restarted_from = Some(from.value);
            let doubt = if is_gap && !pace.is_ordinary(next.value) {
                Some((Reason::Restart, None))
            } else {
                (next.value > possible).then_some((Reason::Restart, Some(next.value)))
            };
            return counts(next.value, doubt);
        }
        let fall = from.value - next.value;
        if fall <= pace.possible(Span::ZERO) && !is_gap {
            self.peak = Some(peak);
            return counts(0.0, Some((Reason::Dip, Some(fall + possible))));
        }
        counts(0.0, Some((Reason::Replacement, (!is_gap).then_some(possible))))
    }

    /// The step over the levels of a glitch, if the next level begins one.
    fn glitch(&self, pace: &Pace, peak: f64) -> Option<Verdict> {
        let from = &self.levels[0];
        let next = &self.levels[1];
        let entry = next.value - from.value;
        if (0.0..=pace.possible(Span::ZERO)).contains(&entry) || planted::is(Bug::CountGlitches) {
            return None;
        }
        let undecided = (2..self.levels.len()).take_while(|at| self.levels[*at].follows(&self.levels[at - 1]));
        for to in undecided {
            let last = &self.levels[to - 1];
            let back = &self.levels[to];
            let possible = pace.possible(back.first.since(from.last));
            // After a pause, only a return to about the same level is no coincidence.
            let is_same = (0.0..=pace.possible(Span::ZERO)).contains(&(back.value - from.value));
            let allowed = pace.possible(if is_same && entry < 0.0 { Span::ZERO } else { back.first.since(last.last) });
            let is_abrupt = (back.value - last.value).abs() > allowed;
            let rise =
                if back.value >= from.value { Some(back.value - from.value) } else { wrapped(from.value, back.value) };
            if let Some(rise) = rise.filter(|rise| is_abrupt && *rise <= possible) {
                // A rise in a gap may be true, and be followed by a restart.
                let may_be_true = (0.0..=pace.possible(next.first.since(from.last))).contains(&entry);
                let amount = (rise - (peak - from.value)).max(0.0);
                return Some(Verdict { to, amount, doubt: may_be_true.then_some((Reason::Jump, Some(last.value))) });
            }
        }
        None
    }

    /// A machine may have begun to work faster, or have ceased to. So the faster side of a step counts.
    fn pace(&self) -> Pace {
        let earlier = || self.rises.iter().copied();
        let undecided: SmallVec<[Rise; SAMPLES]> =
            (1..self.levels.len()).filter_map(|at| self.rise_to(at)).take(SAMPLES).collect();
        let later = || undecided.iter().copied();
        let has_both = self.rises.len() > SAMPLES / 2 && later().count() > SAMPLES / 2;
        let usual = median(earlier().chain(later()).map(|rise| rise.amount));
        let sides = median(earlier().map(|rise| rise.amount)).zip(median(later().map(|rise| rise.amount)));
        let rise = sides.filter(|_| has_both).map(|(before, after)| before.max(after)).or(usual);
        // A single rise is no measure for itself.
        let has_several = earlier().chain(later()).nth(1).is_some();
        let interval = median(earlier().chain(later()).map(|rise| rise.interval)).filter(|_| has_several);
        let ordinary = ORDINARY * usual.filter(|_| has_several).unwrap_or(1.0);
        Pace { rise, ordinary, interval, rate_max: self.meaning.rate_max }
    }

    /// The rise to a level that is not decided. One that makes up for a fall counts only beyond the level before that.
    fn rise_to(&self, at: usize) -> Option<Rise> {
        let from = &self.levels[at - 1];
        let to = &self.levels[at];
        let before_fall = at.checked_sub(2).map(|at| self.levels[at].value).filter(|value| *value <= to.value);
        let amount = to.value - before_fall.map_or(from.value, |value| value.max(from.value));
        (amount > 0.0 && to.follows(from)).then_some(Rise { amount, interval: to.first.since(from.last) })
    }
}

/// The rise between two whole numbers, if the counter has passed the end of its bits.
fn wrapped(from: f64, to: f64) -> Option<f64> {
    let fits = |modulus: &f64| {
        let is_unsigned = to >= 0.0 && from < *modulus;
        let is_signed = to >= -modulus / 2.0 && from < modulus / 2.0;
        is_unsigned || is_signed
    };
    let modulus = MODULI.into_iter().find(fits).filter(|_| from.fract() == 0.0 && to.fract() == 0.0)?;
    Some(to - from + modulus)
}

impl Pace {
    fn is_ordinary(&self, amount: f64) -> bool {
        amount <= self.ordinary
    }

    /// The largest step that is possible in an interval.
    fn possible(&self, interval: Span) -> f64 {
        let intervals = self.interval.map_or(1.0, |usual| interval.0 as f64 / usual.0.max(1) as f64);
        let rise = self.rise.unwrap_or(1.0);
        let guess = POSSIBLE * rise * intervals.max(1.0);
        match self.rate_max {
            RateLimit::Unknown => guess,
            RateLimit::Expected(rate) => guess.max(rate * interval.as_secs_f64()),
            RateLimit::Declared(rate) => {
                (rate * interval.max(self.interval.unwrap_or_default()).as_secs_f64()).max(rise)
            }
        }
    }
}

impl Level {
    fn follows(&self, earlier: &Level) -> bool {
        self.summed.is_none() && self.has_unit_of(earlier)
    }

    fn has_unit_of(&self, other: &Level) -> bool {
        self.unit == other.unit || self.unit == 0 || other.unit == 0
    }
}

impl Step {
    /// What belongs to the time after `start`, up to and including `end`. So a reading at midnight closes the day before.
    ///
    /// A step counts at its later reading. One that is spread is divided by time, and doubted where a border cuts it.
    pub fn share(&self, start: Timestamp, end: Timestamp) -> Share {
        self.share_by(start, end, &|from, to| to.since(from).as_secs_f64())
    }

    /// The same, divided by the `weight` of ranges of time, such as their running time.
    pub fn share_by(&self, start: Timestamp, end: Timestamp, weight: &dyn Fn(Timestamp, Timestamp) -> f64) -> Share {
        let from = start.max(self.start);
        let to = end.min(self.end);
        if from >= to {
            return Share::default();
        }
        let known = if self.is_gap { Span::ZERO } else { to.since(from) };
        let mut share = Share { amount: 0.0, known, doubts: self.doubts.clone() };
        let is_cut = from > self.start || to < self.end;
        if let Some(reason) = self.spread.filter(|_| is_cut && self.amount > 0.0) {
            let whole = weight(self.start, self.end);
            let by_time = to.since(from).as_secs_f64() / self.end.since(self.start).as_secs_f64();
            share.amount = self.amount * if whole > 0.0 { weight(from, to) / whole } else { by_time };
            let amount = share.amount.max(self.amount - share.amount);
            share.doubts.add(Doubt::new(reason, self.start, self.end, Some(amount)));
        } else if self.end <= end {
            share.amount = self.amount;
        }
        share
    }
}

impl Share {
    pub fn add(&mut self, more: &Share) {
        self.amount += more.amount;
        self.known = self.known + more.known;
        self.doubts.add_all(&more.doubts);
    }
}
