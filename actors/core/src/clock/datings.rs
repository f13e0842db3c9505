//! Which readings a wrong clock has dated.
//!
//! A *run* is the wall clock between two large jumps. It was wrong if nothing has confirmed it, and the node now believes
//! another time. Then two periods are doubted: the one that has its readings, and the one that lacks them.

use serde::{Deserialize, Serialize};

use super::{apart, judge::Verdict};
use crate::{
    age::{HOLDS, SAVED_EVERY},
    time::{Mono, Span, Timestamp},
};

/// A smaller error is ordinary drift.
const ERROR_MIN: Span = Span::from_secs(600);
const PERIODS_MAX: usize = 64;
/// Periods are rounded, so that they seldom change on disk and in reports.
const MINUTE: Span = Span::from_secs(60);

/// Both ends are included.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Period {
    pub first: Timestamp,
    /// [`Timestamp::MAX`] while a clock is still ahead.
    pub last: Timestamp,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedDatings {
    doubted: Vec<Period>,
    /// The first unconfirmed reading of the present run.
    dated_since: Option<Timestamp>,
    is_wrong: bool,
}

#[derive(Debug, Default)]
pub struct Datings {
    /// The clock of the present run at the monotonic clock's zero.
    zero: Timestamp,
    since: Mono,
    verdict: Verdict,
    dated: Option<Period>,
    /// Until the present run has held, they may turn out to have been right.
    earlier: Vec<Run>,
    doubted: Vec<Period>,
}

#[derive(Clone, Copy, Debug)]
struct Run {
    zero: Timestamp,
    dated: Period,
    /// The node was off since, for an unknown time.
    is_before_start: bool,
}

impl Period {
    fn shifted(self, by: Span) -> Period {
        let round = |time: Timestamp| Timestamp(time.0.saturating_sub(time.0.rem_euclid(MINUTE.0)));
        Period {
            first: round(self.first.saturating_add(by)),
            last: round(self.last.saturating_add(by)).saturating_add(MINUTE),
        }
    }
}

impl Datings {
    /// `stopped` is the wall clock when it was last saved.
    pub fn resume(
        now: Mono,
        stopped: Timestamp,
        SavedDatings { doubted, dated_since, is_wrong }: SavedDatings,
    ) -> Datings {
        let mut datings = Datings { doubted, ..Datings::default() };
        match dated_since.map(|first| Period { first, last: stopped.max(first).saturating_add(SAVED_EVERY) }) {
            Some(dated) if is_wrong => datings.doubted.push(dated),
            Some(dated) => {
                datings.earlier.push(Run { zero: super::zero_of(now, stopped), dated, is_before_start: true })
            }
            None => {}
        }
        datings
    }

    /// The node has given a reading this time.
    pub fn date(&mut self, now: Mono, time: Timestamp) {
        // A reading that has waited for the gate may be from before a jump.
        if !matches!(self.verdict, Verdict::Confirmed(_)) && apart(super::zero_of(now, time), self.zero) < ERROR_MIN {
            let dated = self.dated.get_or_insert(Period { first: time, last: time });
            dated.last = dated.last.max(time);
        }
    }

    pub(super) fn review(&mut self, now: Mono, zero: Timestamp, verdict: Verdict) {
        if apart(zero, self.zero) >= ERROR_MIN {
            if let Some(dated) = self.dated.take() {
                self.earlier.push(Run { zero: self.zero, dated, is_before_start: false });
            }
            self.since = now;
        }
        self.zero = zero;
        self.verdict = verdict;
        if matches!(verdict, Verdict::Confirmed(_)) {
            self.dated = None;
        }
        if self.earlier.len() >= PERIODS_MAX || verdict.doubt().is_none() && now.since(self.since) >= HOLDS {
            self.doubted = self.of_earlier_runs();
            self.earlier.clear();
        }
    }

    /// In the order in which they were found.
    pub fn doubted(&self) -> Vec<Period> {
        let mut all = self.of_earlier_runs();
        if let Some((dated, by)) = self.dated.zip(self.error()) {
            let own = dated.shifted(Span::ZERO);
            all.extend([dated.shifted(by), if by < Span::ZERO { Period { last: Timestamp::MAX, ..own } } else { own }]);
        }
        all
    }

    pub fn saved(&self) -> SavedDatings {
        SavedDatings {
            doubted: self.of_earlier_runs(),
            dated_since: self.dated.map(|dated| dated.first),
            is_wrong: self.dated.is_some() && self.error().is_some() && matches!(self.verdict, Verdict::Wrong(..)),
        }
    }

    fn error(&self) -> Option<Span> {
        self.verdict.doubt().map(|(_, by)| by).filter(|by| by.0.saturating_abs() >= ERROR_MIN.0)
    }

    fn of_earlier_runs(&self) -> Vec<Period> {
        let believed = self.zero.saturating_add(self.error().unwrap_or_default());
        let mut all = self.doubted.clone();
        for run in &self.earlier {
            let is_explained = run.is_before_start && run.zero < believed;
            if !is_explained && apart(run.zero, believed) >= ERROR_MIN {
                all.extend([run.dated.shifted(believed.since(run.zero)), run.dated.shifted(Span::ZERO)]);
            }
        }
        all.drain(..all.len().saturating_sub(PERIODS_MAX));
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::judge::Evidence;

    fn minute(number: i64) -> Timestamp {
        Timestamp(number * MINUTE.0)
    }

    /// Dates a reading in a true minute, with a clock that is `error` minutes ahead.
    fn date(datings: &mut Datings, at: i64, error: i64, verdict: Verdict) {
        let now = Mono(minute(at).0 as u64);
        datings.review(now, minute(error), verdict);
        datings.date(now, minute(at + error));
    }

    fn firsts(datings: &Datings) -> Vec<i64> {
        datings.doubted().iter().map(|period| period.first.0 / MINUTE.0).collect()
    }

    #[test]
    fn of_a_clock_that_leaps_and_returns_only_the_leap_stays_doubted() {
        let mut datings = Datings::default();
        for (at, error) in [(1, 0), (5, 1000), (9, 0), (300, 0)] {
            date(&mut datings, at, error, Verdict::Unknown);
        }
        assert_eq!(firsts(&datings), [5, 1005]);
        assert_eq!(firsts(&Datings::resume(Mono(0), minute(0), datings.saved())), [5, 1005]);
    }

    #[test]
    fn a_disputed_clock_that_turns_out_right_leaves_no_doubt() {
        let mut datings = Datings::default();
        date(&mut datings, 1, 0, Verdict::Disputed(Evidence::Peers, Span::from_secs(7200)));
        assert_eq!(firsts(&datings), [121, 1]);
        date(&mut datings, 2, 0, Verdict::Confirmed(Evidence::Peers));
        assert_eq!(datings.doubted(), []);
    }

    #[test]
    fn a_start_shows_that_the_last_run_was_ahead_but_not_that_it_was_behind() {
        let mut before = Datings::default();
        date(&mut before, 0, 1000, Verdict::Unknown);
        for (clock, doubted) in [(20, vec![20, 1000]), (5000, vec![])] {
            let mut datings = Datings::resume(Mono(0), minute(1000), before.saved());
            date(&mut datings, 0, clock, Verdict::Confirmed(Evidence::TimeServer));
            assert_eq!(firsts(&datings), doubted);
        }
    }
}
