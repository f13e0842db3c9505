//! What is usual around a step of a counter.

use smallvec::SmallVec;

use super::{RateLimit, SAMPLES, median};
use crate::time::Span;

/// In usual rises.
pub(super) const POSSIBLE: f64 = 10.0;
pub(super) const UNUSUAL: f64 = 3.0;
/// A step of this size is an ordinary one also after a gap, because a counter may be sent only when it changes.
pub(super) const ORDINARY: f64 = 1.5;

#[derive(Clone, Copy, Debug)]
pub(super) struct Rise {
    pub amount: f64,
    pub interval: Span,
}

/// The first rises from a level on.
#[derive(Default)]
pub(super) struct Ahead {
    pub rises: SmallVec<Rise, SAMPLES>,
    /// The first of them is the step that is judged.
    pub has_own: bool,
    /// The counter falls between them, so they may be the steps of a fault.
    pub has_fall: bool,
}

pub(super) struct Pace {
    /// The usual rise. `None` when the counter has not risen there.
    pub rise: Option<f64>,
    /// The largest rise besides the step that is judged.
    pub largest: Option<f64>,
    pub second_largest: Option<f64>,
    /// `None` when the counter has risen there at most once.
    pub interval: Option<Span>,
    /// The largest rise that is no outlier.
    most: Option<f64>,
    /// The largest step that is like the others.
    ordinary: f64,
    rate_max: RateLimit,
}

impl Pace {
    /// A machine may have begun to work faster, or have ceased to. So the faster side of a step counts.
    pub fn of(earlier: impl Iterator<Item = Rise> + Clone, ahead: &Ahead, rate_max: RateLimit) -> Pace {
        let later = ahead.rises.iter().copied();
        let all = earlier.clone().chain(later.clone());
        let amount = |rise: Rise| rise.amount;
        let usual = median(all.clone().map(amount));
        let has_both = earlier.clone().count() > SAMPLES / 2 && ahead.rises.len() > SAMPLES / 2;
        let faster = || {
            let before = median(earlier.clone().map(amount))?;
            let after = median(later.clone().map(amount))?;
            Some(if ahead.has_fall && after > POSSIBLE * before { before } else { before.max(after) })
        };
        let rise = if has_both { faster() } else { usual };
        // A single rise is no measure for itself.
        let has_several = all.clone().nth(1).is_some();
        let mut largest = None;
        let mut second_largest = None;
        let mut most = None;
        for amount in earlier.chain(later.skip(ahead.has_own.into())).map(amount).map(Some) {
            if amount > most && amount <= rise.map(|usual| UNUSUAL * usual) {
                most = amount;
            }
            if amount > largest {
                second_largest = std::mem::replace(&mut largest, amount);
            } else if amount > second_largest {
                second_largest = amount;
            }
        }
        Pace {
            rise,
            largest,
            second_largest,
            most,
            interval: median(all.map(|rise| rise.interval)).filter(|_| has_several),
            ordinary: ORDINARY * usual.filter(|_| has_several).unwrap_or(1.0),
            rate_max,
        }
    }

    pub fn is_ordinary(&self, amount: f64) -> bool {
        amount.abs() <= self.ordinary
    }

    /// How many usual intervals a time has, and at least 1.
    pub fn intervals(&self, interval: Span) -> f64 {
        self.interval.map_or(1.0, |usual| interval.0 as f64 / usual.0.max(1) as f64).max(1.0)
    }

    /// The most that the counter has lately counted in such a time.
    pub fn most(&self, interval: Span) -> f64 {
        self.most.or(self.rise).unwrap_or(1.0) * self.intervals(interval)
    }

    /// The largest step that is possible in an interval.
    pub fn possible(&self, interval: Span) -> f64 {
        let rise = self.rise.unwrap_or(1.0);
        let guess = POSSIBLE * rise * self.intervals(interval);
        match self.rate_max {
            RateLimit::Unknown => guess,
            RateLimit::Expected(rate) => guess.max(rate * interval.as_secs_f64()),
            RateLimit::Declared(rate) => {
                (rate * interval.max(self.interval.unwrap_or_default()).as_secs_f64()).max(rise)
            }
        }
    }
}
