//! What a counter has counted between two readings, and the part of it that belongs to a range of time.

use super::{Doubt, Doubts, NOTICEABLE, Reason};
use crate::time::{Span, Timestamp};

/// What was counted after one reading, up to and including a later one.
#[derive(Clone, Debug, PartialEq)]
pub struct Step {
    pub start: Timestamp,
    pub end: Timestamp,
    /// Negative only for a net counter.
    pub amount: f64,
    /// At most so much was counted before a restart, and is in no reading.
    pub unread: f64,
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
    pub shortfall: Shortfall,
}

/// What the restarts within a figure may have lost. Each loses little, so only their sum is doubted.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Shortfall(Option<Doubt>);

impl Step {
    pub(super) fn new(start: Timestamp, end: Timestamp, amount: f64) -> Step {
        Step { start, end, amount, unread: 0.0, spread: None, is_gap: false, is_rest: false, doubts: Doubts::default() }
    }

    pub fn shortfall(&self) -> Shortfall {
        Shortfall((self.unread > 0.0).then(|| Doubt::new(Reason::Restart, self.start, self.end, Some(self.unread))))
    }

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
        // A counter that restarts after the border is taken to have restarted there.
        let shortfall = if self.start > start { self.shortfall() } else { Shortfall::default() };
        let mut share = Share { amount: 0.0, known, doubts: self.doubts.clone(), shortfall };
        let is_cut = from > self.start || to < self.end;
        if let Some(reason) = self.spread.filter(|_| is_cut && self.amount != 0.0) {
            let whole = weight(self.start, self.end);
            let by_time = to.since(from).as_secs_f64() / self.end.since(self.start).as_secs_f64();
            share.amount = self.amount * if whole > 0.0 { weight(from, to) / whole } else { by_time };
            let amount = share.amount.abs().max((self.amount - share.amount).abs());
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
        self.shortfall.add(more.shortfall);
    }

    /// In another unit.
    #[must_use]
    pub fn times(self, factor: f64) -> Share {
        let mut doubts = Doubts::default();
        doubts.extend(self.doubts.iter().map(|doubt| doubt.times(factor)));
        let shortfall = Shortfall(self.shortfall.0.map(|doubt| doubt.times(factor)));
        Share { amount: self.amount * factor, doubts, shortfall, ..self }
    }

    /// The figure that it is, when nothing more is added.
    #[must_use]
    pub fn finish(mut self) -> Share {
        self.doubts.extend(std::mem::take(&mut self.shortfall).doubt_of(self.amount));
        self
    }
}

impl Shortfall {
    pub fn add(&mut self, more: Shortfall) {
        self.0 = self.0.into_iter().chain(more.0).reduce(Doubt::joined);
    }

    pub fn doubt_of(self, figure: f64) -> Option<Doubt> {
        self.0.filter(|doubt| doubt.amount >= Some(NOTICEABLE * figure.abs()))
    }
}
