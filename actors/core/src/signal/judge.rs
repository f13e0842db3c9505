//! What the step between two levels of a counter counts.
//!
//! Equal readings in a row are one *level*. Two laws come before all guesses: a counter that never falls counts every rise
//! within its limit, and a return to the old course cancels what lay between. A step is *possible* up to ten times the
//! usual rise, and proportionally more after a gap. The first row that fits decides:
//!
//! | case | example | counts | doubted |
//! |---|---|---|---|
//! | glitch: the counter leaves its course, and returns to it by an impossible step | 482000, 90000, 0, 482003 | 3 | no |
//! | wrap: a step passes the end of 16 or 32 bits, and no restart explains it better | 32767, −32768 | 1 | no |
//! | restart: a fall below half, to a value that is possible from 0 | 5, 0, 1 | 1 | if it was counting before a gap, or regains its level at once |
//! | dip: another fall of possible size | 900, 897, 901 | 1, above the earlier level | yes |
//! | replacement: any other fall | 500000, 121000, 121001 | 1 | yes |
//! | jump: an impossible rise | 100, 90000 | nothing beyond a declared limit, otherwise all | beyond the limit, or if it is a lone one of a hundred usual rises |
//!
//! A declared [`Kind`] rules out some rows. The levels of one that counts down come here negated.

use std::collections::VecDeque;

use super::{
    CONTEXT_LEVELS, Kind, Meaning, RateLimit, Reason, SAMPLES, Total,
    context::AWAY_LEVELS_MAX,
    pace::{Ahead, ORDINARY, POSSIBLE, Pace, Rise, UNUSUAL},
};
use crate::{
    planted::{self, Bug},
    time::{Span, Timestamp},
};

/// In usual rises: a lone rise is doubted from the first on, and any rise from the second.
pub(super) const SUSPICIOUS: f64 = 100.0;
const ABSURD: f64 = 1000.0;
const MODULI: [f64; 2] = [65_536.0, 4_294_967_296.0];

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Level {
    pub value: f64,
    pub unit: u32,
    pub first: Timestamp,
    pub last: Timestamp,
    /// The step from the level before it, if their values do not tell it.
    pub given: Option<Box<Given>>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Given {
    /// It stands for many steps that are decided already.
    Total(Total),
    /// A correction scales the two levels differently, and the step has this amount.
    Rescaled(f64),
}

/// What a step counts, and the level at which it ends.
#[derive(Default)]
pub(super) struct Verdict {
    pub to: usize,
    pub amount: f64,
    /// See [`Step::unread`](super::Step::unread).
    pub unread: f64,
    pub doubt: Option<(Reason, Option<f64>)>,
    /// The counter has stood until shortly before the later reading.
    pub is_recent: bool,
}

/// Remembers as much of the decided steps as the next ones depend on.
#[derive(Clone, Debug, Default)]
pub(super) struct Judge {
    /// The last ones that were not doubted.
    rises: VecDeque<Rise>,
    /// The level before a dip, until the counter has reached it again.
    peak: Option<f64>,
    /// The first rise after a restart is doubted if it is large and regains this level. After a replacement, any level counts.
    doubted_from: Option<f64>,
    left: Option<Left>,
    /// The rises since the last fall. After [`CONTEXT_LEVELS`] of them the counter has a new course.
    calm: usize,
}

/// The highest level that the counter has left by a restart or a replacement. It may still return there.
#[derive(Clone, Copy, Debug)]
struct Left {
    level: f64,
    /// A larger rise below that level is a part of the return.
    rise_max: f64,
}

impl Judge {
    pub fn pace(&self, meaning: &Meaning, levels: &[Level]) -> Pace {
        Pace::of(self.rises.iter().copied(), &ahead(meaning, levels), meaning.rate_max)
    }

    /// The next step does not continue the earlier ones.
    pub fn break_course(&mut self) {
        self.peak = None;
        self.doubted_from = None;
        self.left = None;
    }

    /// Takes note of a decided step.
    pub fn learn(&mut self, verdict: &Verdict, interval: Span) {
        if verdict.amount != 0.0 && verdict.doubt.is_none_or(|(reason, _)| reason == Reason::Performance) {
            if self.rises.len() == SAMPLES {
                self.rises.pop_front();
            }
            self.rises.push_back(Rise { amount: verdict.amount.abs(), interval });
        }
    }

    /// About the step after the first level.
    pub fn verdict(&mut self, meaning: &Meaning, levels: &[Level], pace: &Pace) -> Verdict {
        if !levels[0].has_unit_of(&levels[1]) {
            self.break_course();
            return Verdict { to: 1, doubt: Some((Reason::Unit, None)), ..Verdict::default() };
        }
        if let Some((to, rise, pace_there)) = self.glitch(meaning, levels, pace) {
            let verdict = self.rise(meaning, &levels[0], &levels[to], rise, &pace_there);
            // A rise in a gap may be true, and be followed by a restart.
            let entry = levels[1].value - levels[0].value;
            let may_be_true = (0.0..=pace.possible(levels[1].first.since(levels[0].last))).contains(&entry);
            let doubt = may_be_true.then_some((Reason::Jump, Some(levels[to - 1].value.abs().max(entry))));
            return Verdict { to, doubt: verdict.doubt.or(doubt), ..verdict };
        }
        let rise = levels[1].value - levels[0].value;
        if rise > 0.0 || meaning.kind == Some(Kind::NetCounter) {
            return self.rise(meaning, &levels[0], &levels[1], rise, pace);
        }
        self.calm = 0;
        self.fall(meaning, levels, pace)
    }

    /// If the next level leaves the course: the level that is on it again, the rise until there, and the pace there.
    fn glitch(&self, meaning: &Meaning, levels: &[Level], pace: &Pace) -> Option<(usize, f64, Pace)> {
        let is = |kind| meaning.kind == Some(kind);
        let from = &levels[0];
        let entry = levels[1].value - from.value;
        let is_possible = entry.abs() <= pace.possible(Span::ZERO) && (entry >= 0.0 || is(Kind::NetCounter));
        // Equal batches look like a glitch, as long as no smaller rise tells otherwise.
        let may_be_batch = is(Kind::ResettingCounter) && pace.rise.is_none();
        if is_possible || may_be_batch || planted::is(Bug::CountGlitches) {
            return None;
        }
        let is_spike = pace
            .largest
            .is_some_and(|largest| entry > ABSURD * largest * pace.intervals(levels[1].first.since(from.last)));
        let mut has_fallen = entry < 0.0;
        let mut rises = 0;
        let mut depth = entry.abs();
        for to in (2..levels.len().min(AWAY_LEVELS_MAX + 2)).take_while(|at| levels[*at].follows(&levels[at - 1])) {
            let back = &levels[to];
            let falls = back.value < levels[to - 1].value;
            has_fallen |= falls;
            rises = if falls { 0 } else { rises + 1 };
            if rises > CONTEXT_LEVELS {
                break;
            }
            depth = depth.max((levels[to - 1].value - from.value).abs());
            let away = back.first.since(from.last);
            let is_above = back.value >= from.value;
            let wrapped = wrapped(from.value, back.value);
            let rise = if is_above || is(Kind::NetCounter) {
                Some(back.value - from.value)
            } else if !(0.0..from.value / 2.0).contains(&back.value) {
                wrapped.filter(|rise| *rise <= pace.possible(away))
            } else {
                // It may have restarted behind a spike.
                let stays_low = levels.get(to + 1).is_none_or(|after| after.value < from.value);
                let restarted =
                    Some(back.value).filter(|rise| is_spike && to == 2 && stays_low && *rise <= pace.most(away));
                let may_wrap = entry > 0.0 || to == 2 && falls;
                wrapped.filter(|rise| may_wrap && *rise <= ORDINARY * pace.most(away)).or(restarted)
            };
            if has_fallen && entry > 0.0 && back.value >= levels[1].value && !is(Kind::NetCounter) {
                // The next level is on the course, and a later one is not.
                break;
            }
            let Some(rise) = rise.filter(|_| has_fallen) else { continue };
            let pace = self.pace(meaning, &levels[to..]);
            // It cannot have restarted, so it has returned however much it has counted meanwhile.
            let must_return = is(Kind::LifetimeCounter) && entry < 0.0 && is_above;
            if !must_return && rise.abs() > pace.possible(away).max(depth / SUSPICIOUS) {
                continue;
            }
            // After a pause, only a return to about the same level is no coincidence.
            let is_same = entry < 0.0 && rise.abs() <= pace.possible(Span::ZERO);
            // Exactly on its course, a smaller step is no coincidence either.
            let is_exact = is_same && pace.largest.is_some() && rise.abs() <= ORDINARY * pace.most(away);
            let is_abrupt = |at: usize| {
                let interval = if is_same { Span::ZERO } else { levels[at].first.since(levels[at - 1].last) };
                let step = (levels[at].value - levels[at - 1].value).abs();
                step > pace.possible(interval) || is_exact && to == 2 && step > UNUSUAL * pace.most(interval)
            };
            // A logger that averages has one reading between the fault and the course.
            let ends_ramp =
                to > 2 && levels[to - 1].is_single() && is_abrupt(to - 1) && is_between(&levels[to - 2..=to]);
            if must_return || is_abrupt(to) || ends_ramp {
                return Some((to, rise, pace));
            }
            if entry < 0.0 && is_above {
                break;
            }
        }
        None
    }

    fn rise(&mut self, meaning: &Meaning, from: &Level, next: &Level, whole: f64, pace: &Pace) -> Verdict {
        let counts = |amount, doubt| Verdict { to: 1, amount, doubt, ..Verdict::default() };
        let rise = self.peak.map_or(whole, |peak| (whole - (peak - from.value)).max(0.0));
        let size = rise.abs();
        let left = self.left;
        let doubted_from = self.doubted_from.take();
        self.peak.take_if(|peak| *peak <= from.value + whole);
        self.left.take_if(|left| left.level <= next.value);
        let interval = next.first.since(from.last);
        if let Some(left) = left.filter(|left| rise > left.rise_max * pace.intervals(interval)) {
            return counts((next.value - left.level).max(0.0), Some((Reason::Jump, Some(rise))));
        }
        self.calm += 1;
        if self.calm >= CONTEXT_LEVELS {
            self.break_course();
        }
        let exceeds = |rate: f64| size > (rate * next.first.since(from.first).as_secs_f64()).ceil();
        let possible = pace.possible(interval);
        let regains = doubted_from.is_some_and(|level| next.value >= level) && !pace.is_ordinary(rise);
        // A meter may rise in bursts. One that doubles it needs two others like it.
        let like = if size > from.value.abs() { pace.second_largest } else { pace.largest };
        let is_lone = like.is_none_or(|like| size > POSSIBLE * like);
        let is_suspect = is_lone && meaning.kind != Some(Kind::LifetimeCounter);
        let is_jump = size > possible / POSSIBLE * if is_suspect { SUSPICIOUS } else { ABSURD };
        match meaning.rate_max {
            RateLimit::Declared(rate) if exceeds(rate) => counts(0.0, Some((Reason::Jump, Some(size)))),
            RateLimit::Expected(rate) if exceeds(rate) && size > possible => {
                counts(0.0, Some((Reason::Jump, Some(size))))
            }
            RateLimit::Expected(rate) if exceeds(rate) => counts(rise, Some((Reason::Performance, Some(size)))),
            _ if regains => counts(rise, Some((Reason::Restart, Some(size)))),
            _ => counts(rise, is_jump.then_some((Reason::Jump, Some(size)))),
        }
    }

    fn fall(&mut self, meaning: &Meaning, levels: &[Level], pace: &Pace) -> Verdict {
        let counts = |amount, doubt| Verdict { to: 1, amount, doubt, ..Verdict::default() };
        let from = &levels[0];
        let next = &levels[1];
        let peak = self.peak.take().unwrap_or(from.value);
        let interval = next.first.since(from.last);
        let is_gap = interval > meaning.known_for(pace.interval);
        let fall = from.value - next.value;
        if pace.rise.is_some_and(|usual| fall * POSSIBLE < usual) && fall * SUSPICIOUS < from.value.abs() {
            // The last digit flickers.
            self.peak = Some(peak);
            return counts(0.0, None);
        }
        if meaning.kind == Some(Kind::DownCounter) && !pace.is_ordinary(fall) {
            let unread = unread(levels, 0.0, pace);
            return Verdict { unread, ..counts(0.0, (is_gap && from.is_single()).then_some((Reason::Restart, None))) };
        }
        let restart = self.restart(meaning, levels, pace);
        let wrap_max = match &restart {
            Some(restart) => {
                // A restart within one step of the end would be a coincidence.
                let from_the_end = (restart.amount + pace.rise.unwrap_or(1.0)).min(pace.possible(interval));
                from_the_end.max(ORDINARY * pace.most(interval))
            }
            None => pace.possible(interval),
        };
        let is_reset = restart.is_some() && meaning.kind == Some(Kind::ResettingCounter);
        if let Some(rise) = wrapped(from.value, next.value).filter(|rise| *rise <= wrap_max && !is_reset) {
            // After a gap, a restart looks the same.
            return counts(rise, (is_gap && !pace.is_ordinary(rise)).then_some((Reason::Restart, None)));
        }
        if let Some(verdict) = restart {
            if meaning.kind != Some(Kind::ResettingCounter) {
                self.doubted_from = self.doubted_from.or(Some(from.value));
                self.leave(from, ABSURD);
            }
            return verdict;
        }
        if fall <= pace.possible(Span::ZERO) && !is_gap {
            self.peak = Some(peak);
            return counts(0.0, Some((Reason::Dip, Some(2.0 * fall + ORDINARY * pace.most(interval)))));
        }
        self.doubted_from = Some(f64::MIN);
        self.leave(from, SUSPICIOUS);
        counts(0.0, Some((Reason::Replacement, (!is_gap).then_some(pace.possible(interval)))))
    }

    /// The verdict if the counter has begun at 0 again, and can have.
    fn restart(&self, meaning: &Meaning, levels: &[Level], pace: &Pace) -> Option<Verdict> {
        let is_declared = meaning.kind == Some(Kind::ResettingCounter);
        let from = &levels[0];
        let is_low = |level: &Level| (0.0..from.value * if is_declared { 0.9 } else { 0.5 }).contains(&level.value);
        // A logger that averages has one reading between the last count and 0.
        let is_ramp = levels.get(2).is_some_and(|after| after.follows(&levels[1]) && is_low(after))
            && is_between(&levels[..3])
            && levels[1].is_single()
            && !pace.is_ordinary(levels[1].value);
        let to = 1 + usize::from(is_ramp);
        let next = &levels[to];
        let interval = next.first.since(from.last);
        let possible = pace.possible(interval);
        let can_restart = !matches!(meaning.kind, Some(Kind::LifetimeCounter | Kind::DownCounter));
        if !can_restart || !is_low(next) || next.value > possible && pace.rise.is_some() && !is_declared {
            return None;
        }
        let is_gap = interval > meaning.known_for(pace.interval);
        let is_regular = (is_declared || !from.is_single()) && next.value <= pace.possible(Span::ZERO);
        let doubt = if is_gap && !is_regular && !pace.is_ordinary(next.value) {
            Some((Reason::Restart, None))
        } else {
            (next.value > possible && (pace.rise.is_some() || !is_declared))
                .then_some((Reason::Restart, Some(next.value)))
        };
        let unread = if is_ramp { 0.0 } else { unread(levels, next.value, pace) };
        Some(Verdict { to, amount: next.value, unread, doubt, is_recent: is_regular })
    }

    /// A rise of so many times the largest one so far cannot be counting.
    fn leave(&mut self, level: &Level, times: f64) {
        let largest = self.rises.iter().map(|rise| rise.amount).reduce(f64::max);
        if self.left.is_none_or(|left| left.level < level.value) {
            self.left =
                Some(Left { level: level.value, rise_max: largest.map_or(f64::MAX, |largest| times * largest) });
        }
    }
}

/// What a counter that was rising can have counted between its last reading and its restart.
fn unread(levels: &[Level], counted: f64, pace: &Pace) -> f64 {
    // A counter that is sent on change has a reading for each count, and restarts between these.
    let interval = levels[1].first.since(levels[0].last).as_secs_f64();
    let is_polled = pace.interval.is_some_and(|usual| (interval / usual.as_secs_f64() - 1.0).abs() < 0.1);
    if is_polled && levels[0].is_single() { (pace.most(Span::ZERO) - counted).max(0.0) } else { 0.0 }
}

/// One that makes up for a fall counts only beyond the level before that.
fn ahead(meaning: &Meaning, levels: &[Level]) -> Ahead {
    let is_net = meaning.kind == Some(Kind::NetCounter);
    let mut ahead = Ahead::default();
    let mut top = f64::MIN;
    for (at, pair) in levels.windows(2).take(CONTEXT_LEVELS + 1).enumerate() {
        let [from, to] = [&pair[0], &pair[1]];
        top = top.max(from.value);
        let change = to.value - from.value;
        let amount = match to.value >= top {
            _ if is_net => change.abs(),
            true => to.value - top,
            false => change,
        };
        ahead.has_fall |= at > 0 && change < 0.0;
        if amount > 0.0 && to.follows(from) && ahead.rises.len() < SAMPLES {
            ahead.has_own |= at == 0;
            ahead.rises.push(Rise { amount, interval: to.first.since(from.last) });
        }
    }
    ahead
}

/// Whether the second of three levels lies between the others.
fn is_between(three: &[Level]) -> bool {
    (three[0].value < three[1].value) == (three[1].value < three[2].value)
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

impl Level {
    /// Whether the two values tell the step between them.
    pub fn follows(&self, earlier: &Level) -> bool {
        self.given.is_none() && self.has_unit_of(earlier)
    }

    pub fn has_unit_of(&self, other: &Level) -> bool {
        self.unit == other.unit || self.unit == 0 || other.unit == 0
    }

    /// Whether it has one reading.
    pub fn is_single(&self) -> bool {
        self.first == self.last
    }
}
