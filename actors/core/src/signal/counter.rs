//! From the readings of a counter to its steps. The [`Judge`] says what each counts.
//!
//! A step is decided when the later levels on which it depends are there, or when the readings end.

use std::collections::VecDeque;

use super::{
    CONTEXT_LEVELS, Doubt, Doubts, KNOWN_MIN, Kind, Meaning, RateLimit, Reason, Remains, Sample, Step, Total,
    cadence::Cadence,
    context::{AWAY_LEVELS_MAX, STEADY_RISES},
    judge::{Given, Judge, Level, Verdict},
    pace::ORDINARY,
};
use crate::{
    correction::Adjustments,
    planted::{self, Bug},
    time::{Span, Timestamp},
};

/// An amount that is stamped at its start counts so much later. Its step then lies after a border at its time.
const JUST_AFTER: Span = Span(2);

/// How long the last reading of a counter says that nothing more was counted.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct LastReading {
    pub time: Timestamp,
    pub known_until: Timestamp,
    /// Its device also sends it when it has not changed, so readings are missing after that.
    pub is_periodic: bool,
}

/// Takes the readings of one counter in order of time. The steps that it returns follow each other without holes.
#[derive(Clone, Debug)]
pub struct Counter {
    meaning: Meaning,
    /// Of the newest reading.
    is_amount: bool,
    /// The steps before the first one are decided.
    levels: VecDeque<Level>,
    /// How many of them have followed the last fall.
    steady: usize,
    /// A later reading of the same time may replace it.
    newest: Option<Level>,
    cadence: Cadence,
    /// About deleted readings, for the steps that are not decided.
    pending: Vec<Doubt>,
    judge: Judge,
    adjustments: Adjustments,
}

impl Counter {
    pub fn new(meaning: Meaning) -> Counter {
        Counter {
            meaning,
            is_amount: false,
            levels: VecDeque::new(),
            steady: 0,
            newest: None,
            cadence: Cadence::default(),
            pending: Vec::new(),
            judge: Judge::default(),
            adjustments: Adjustments::default(),
        }
    }

    /// A scale changes the steps of its range, and makes none at its borders. An amount that is added at the very end of
    /// a doubted step says what that step has counted, and ends the doubt. The caller counts the amounts.
    #[must_use]
    pub fn adjusted(mut self, adjustments: &Adjustments) -> Counter {
        self.adjustments = adjustments.sorted();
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
        let total = self.take_remains(sample);
        let Some(value) = sample.count().map(|count| self.sign() * count) else { return };
        let given = total.map(Given::Total).or_else(|| self.rescaled(sample.time, value)).map(Box::new);
        let level = Level { value, unit: sample.unit, first: sample.time, last: sample.time, given };
        match self.newest.take() {
            Some(earlier) if earlier.last < sample.time => {
                if level.given.is_none() {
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
        *self = Counter { adjustments: std::mem::take(&mut self.adjustments), ..Counter::new(self.meaning) };
        Some(last)
    }

    fn is(&self, kind: Kind) -> bool {
        self.meaning.kind == Some(kind)
    }

    fn sign(&self) -> f64 {
        if self.is(Kind::DownCounter) { -1.0 } else { 1.0 }
    }

    /// The step to a value at the border of a scale, unless the scale has made the two readings meet.
    fn rescaled(&self, time: Timestamp, value: f64) -> Option<Given> {
        let earlier = self.newest.as_ref()?;
        let before = self.adjustments.scale_at(earlier.last);
        let after = self.adjustments.scale_at(time);
        if before.factor == after.factor {
            return None;
        }
        let sign = self.sign();
        let as_sent = sign * (after.undo(sign * value) - before.undo(sign * earlier.value));
        let amount = as_sent * self.adjustments.scale_at(time.saturating_sub(Span(1))).factor;
        let is_step = amount >= 0.0 || self.is(Kind::NetCounter);
        (is_step && amount.abs() < (value - earlier.value).abs()).then_some(Given::Rescaled(amount))
    }

    /// Returns the total that leads from the newest level to the sample, if there is one.
    fn take_remains(&mut self, sample: &Sample) -> Option<Total> {
        let remains = sample.remains.as_deref()?;
        let time = sample.time;
        let is_net = self.is(Kind::NetCounter);
        let follows = self.newest.as_mut().filter(|newest| Some(newest.last) == remains.since());
        let doubt = match (remains, follows) {
            (&Remains::Repeats { since, intervals, .. }, Some(newest)) => {
                let length = time.since(since);
                newest.last = time.saturating_sub(Span((length.0 / i64::from(intervals.max(1))).max(1))).max(since);
                self.cadence.add_repeats(length, intervals, true);
                return None;
            }
            (Remains::Reading | Remains::Repeats { .. }, _) => return None,
            (Remains::Total(total), Some(_)) => return Some(total.clone()),
            (Remains::Total(total), None) if total.has_only_risen => return None,
            (Remains::Total(total), None) => Doubt::new(Reason::Late, total.since, time, None),
            (&Remains::Mean { since, .. }, Some(_)) if is_net => return Some(Total { since, ..Total::default() }),
            (&Remains::Mean { since, has_only_risen: true, .. }, Some(newest)) => {
                let amount = sample.count()? - newest.value;
                // A jump would look the same.
                let doubts = Doubts::of(Doubt::new(Reason::Deleted, since, time, Some(amount)));
                return Some(Total { since, amount, doubts, ..Total::default() });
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
        if sample.is_repeat {
            amount = 0.0;
        }
        let delay = if self.is(Kind::AmountAtStart) { JUST_AFTER } else { Span::ZERO };
        let end = sample.time.saturating_add(delay);
        let level = Level { value: amount, unit: sample.unit, first: end, last: end, given: None };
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
            (Some(&Remains::Repeats { since, intervals: count, .. }), Some(earlier))
                if since.saturating_add(delay) == start =>
            {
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
        let spread = (intervals > 1).then_some(Reason::Deleted);
        steps.push(Step { spread, is_gap, doubts, ..Step::new(start, end, amount) });
    }

    fn add_level(&mut self, level: Level, steps: &mut Vec<Step>) {
        match self.levels.back_mut() {
            Some(last) if last.value == level.value && level.follows(last) => {
                last.last = level.last;
                last.unit = last.unit.max(level.unit);
            }
            last => {
                self.steady = if last.is_some_and(|last| level.value < last.value) { 0 } else { self.steady + 1 };
                self.levels.push_back(level);
            }
        }
        // The end of a glitch may still come while the counter falls now and then.
        while self.levels.len() > CONTEXT_LEVELS + 1
            && (self.steady >= STEADY_RISES.min(self.levels.len())
                || self.levels.len() > AWAY_LEVELS_MAX + STEADY_RISES)
        {
            self.decide(steps);
        }
    }

    /// Adds the step in which the counter has stood at the first level.
    fn add_rest(&mut self, steps: &mut Vec<Step>) {
        let Level { first: start, last: end, .. } = self.levels[0];
        if start < end {
            self.emit(Step { is_rest: true, ..Step::new(start, end, 0.0) }, steps);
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
        let rescaled = match self.levels[1].given.take().map(|given| *given) {
            Some(Given::Total(total)) => return self.add_total(total, steps),
            Some(Given::Rescaled(amount)) => Some(amount),
            None => None,
        };
        let levels = &*self.levels.make_contiguous();
        let pace = self.judge.pace(&self.meaning, &levels[rescaled.is_some().into()..]);
        let verdict = match rescaled {
            Some(amount) => {
                self.judge = Judge::default();
                Verdict { to: 1, amount, ..Verdict::default() }
            }
            None => self.judge.verdict(&self.meaning, levels, &pace),
        };
        let Verdict { to, amount, unread, doubt, is_recent } = verdict;
        let start = levels[0].last;
        let end = levels[to].first;
        let interval = end.since(start);
        self.judge.learn(&verdict, interval);
        let is_ordinary = pace.is_ordinary(amount);
        let may_be_pause = is_ordinary && levels[0].is_single() && levels[to].value > levels[0].value;
        let is_gap = interval > self.meaning.known_for(pace.interval) && !may_be_pause;
        let is_late =
            interval > KNOWN_MIN && pace.interval.is_none_or(|usual| interval.0 as f64 > ORDINARY * usual.0 as f64);
        let spread = (!is_ordinary && !is_recent && (is_gap || is_late || to > CONTEXT_LEVELS)).then_some(Reason::Gap);
        let mut step = Step { spread, is_gap, ..Step::new(start, end, amount) };
        if planted::is(Bug::DoubtEveryStep) {
            step.doubts.add(Doubt::new(Reason::Jump, start, end, None));
        } else if !self.adjustments.has_amount_at(end) {
            step.doubts.extend(doubt.map(|(reason, amount)| Doubt::new(reason, start, end, amount)));
            step.unread = unread;
        }
        self.emit(step, steps);
        self.levels.drain(..to);
    }

    /// Totals are made without the meaning.
    fn add_total(&mut self, Total { mut amount, has_gap, mut doubts, .. }: Total, steps: &mut Vec<Step>) {
        let start = self.levels[0].last;
        let end = self.levels[1].first;
        let difference = self.levels[1].value - self.levels[0].value;
        match self.meaning.kind {
            Some(Kind::NetCounter | Kind::DownCounter) => {
                let was_refilled = self.is(Kind::DownCounter) && (amount > 0.0 || difference < 0.0);
                doubts = Doubts::default();
                if was_refilled {
                    doubts.add(Doubt::new(Reason::Restart, start, end, None));
                }
                amount = if was_refilled { difference.max(0.0) } else { difference };
            }
            Some(Kind::LifetimeCounter) if (0.0..amount).contains(&difference) => amount = difference,
            _ => {}
        }
        if let RateLimit::Declared(rate) = self.meaning.rate_max
            && amount.abs() > (rate * end.since(self.levels[0].first).as_secs_f64()).ceil()
        {
            doubts.add(Doubt::new(Reason::Jump, start, end, Some(amount.abs())));
        }
        self.emit(
            Step { spread: Some(Reason::Deleted), is_gap: has_gap, doubts, ..Step::new(start, end, amount) },
            steps,
        );
        self.levels.pop_front();
        self.judge.break_course();
    }
}
