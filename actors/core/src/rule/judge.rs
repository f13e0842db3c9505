//! The per-device state of each kind of condition, and its evaluation.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{
    RATE_DISORDER, RuleSpec,
    phase::{Levels, Worse},
    sequence::Sequence,
    spec::Condition,
};
use crate::{
    expr::Expr,
    learned::LearnedSpec,
    plant::StateKind,
    time::{Span, Timestamp},
};

/// The compiled condition of a rule.
#[derive(Clone, Debug)]
pub(super) enum Test {
    Threshold(Levels),
    Rate(Levels),
    Zscore(Zscore),
    Learned(Arc<LearnedSpec>),
    Expression(Expr),
    Silence { after: Span },
    State(StateKind),
    Sequence(Sequence),
}

impl Test {
    /// `None` for conditions on windows, and for expressions that do not compile, which [`super::problems`] reports.
    pub fn new(spec: &RuleSpec) -> Option<Test> {
        Some(match &spec.when {
            Condition::Threshold { op, value, clear, .. } => {
                Test::Threshold(Levels { op: *op, limit: *value, clear: *clear })
            }
            Condition::Rate { op, per_second, clear, .. } => {
                Test::Rate(Levels { op: *op, limit: *per_second, clear: *clear })
            }
            Condition::Zscore { limit, samples, .. } => Test::Zscore(Zscore::new(*limit, *samples)),
            Condition::Learned(learned) => Test::Learned(Arc::new(learned.clone())),
            Condition::Expression { expr } => Test::Expression(Expr::compile(expr).ok()?),
            Condition::Silence { after } => Test::Silence { after: *after },
            Condition::State { is } => Test::State(*is),
            Condition::Sequence { first, then, then_no, within } => Test::Sequence(Sequence {
                first: Expr::compile(first).ok()?,
                second: Expr::compile(then_no.as_ref().or(then.as_ref())?).ok()?,
                is_on_absence: then_no.is_some(),
                within: *within,
            }),
            Condition::Window { .. } => return None,
        })
    }

    pub fn worse(&self) -> Worse {
        match self {
            Test::Threshold(levels) | Test::Rate(levels) => levels.worse(),
            Test::Zscore(_) | Test::Learned(_) => Worse::Away,
            Test::Expression(_) | Test::Silence { .. } | Test::State(_) | Test::Sequence(_) => Worse::Greater,
        }
    }
}

/// The previous event of a device, for its rate.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Previous {
    pub at: Timestamp,
    pub value: f64,
}

impl Default for Previous {
    fn default() -> Previous {
        Previous { at: Timestamp::MIN, value: f64::NAN }
    }
}

impl Previous {
    /// The change per second since the previous event; `None` for the first event, and for one that is out of order.
    pub fn rate(&mut self, at: Timestamp, value: f64) -> Option<f64> {
        let before = *self;
        if at <= before.at && before.at.since(at) <= RATE_DISORDER {
            return None;
        }
        *self = Previous { at, value };
        if before.at == Timestamp::MIN || at < before.at {
            return None;
        }
        Some((value - before.value) / at.since(before.at).as_secs_f64())
    }
}

/// The deviation from the recent mean, in standard deviations.
///
/// Mean and variance are exponentially weighted with α = 2 / (samples + 1), so that about the last `samples` events
/// count (until there are that many, they are plain averages; Finch, "Incremental calculation of weighted mean and
/// variance", 2009). A value outside the limit is added to the estimate as if it were the limit. So one outlier does
/// not hide the next, while a lasting change increases the variance event by event until it is the new normal.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Zscore {
    pub limit: f64,
    alpha: f64,
    /// Number of events before the first evaluation.
    learning: u32,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Estimate {
    events: u32,
    mean: f64,
    variance: f64,
}

impl Zscore {
    fn new(limit: f64, samples: u32) -> Zscore {
        Zscore { limit, alpha: 2.0 / (f64::from(samples) + 1.0), learning: (samples / 3).max(10) }
    }

    /// The z-score of a value relative to the events before it, `None` while there are too few. Then adds the value to
    /// the estimate.
    pub fn score(&self, estimate: &mut Estimate, value: f64) -> Option<f64> {
        if !value.is_finite() {
            return None;
        }
        let mut delta = value - estimate.mean;
        let mut score = None;
        if estimate.events >= self.learning {
            // A signal that never changed has no deviation. The minimum is the smallest difference from its mean that a
            // double can represent.
            let deviation = estimate.variance.sqrt().max(estimate.mean.abs() * 1e-9).max(1e-12);
            score = Some(delta / deviation);
            let most = self.limit.min(3.0) * deviation;
            delta = delta.clamp(-most, most);
        }
        estimate.events = estimate.events.saturating_add(1);
        let weight = self.alpha.max(1.0 / f64::from(estimate.events));
        estimate.mean += weight * delta;
        estimate.variance = (1.0 - weight) * (estimate.variance + weight * delta * delta);
        score
    }
}
