//! The stages of one rule for one key.

use serde::{Deserialize, Serialize};

use super::{Operator, Phase};
use crate::time::{Span, Timestamp};

/// State of one (rule, key).
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Slot {
    stage: Stage,
    /// When the condition began to hold. In the stage inactive: when it began the last time.
    since: Timestamp,
    peak: f64,
    /// The last value while the condition is pending, unless it is stale.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pending: Option<f64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Stage {
    Inactive,
    Pending,
    Firing,
}

/// A change of stage.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Step {
    pub phase: Phase,
    pub since: Timestamp,
    pub peak: f64,
}

/// Which of two values is worse.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Worse {
    Greater,
    Less,
    /// Further from zero.
    Away,
}

/// The limit that raises the alert, and the one that ends it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Levels {
    pub op: Operator,
    pub limit: f64,
    pub clear: Option<f64>,
}

impl Levels {
    pub fn hold(&self, value: f64, active: bool) -> bool {
        let limit = if active { self.clear.unwrap_or(self.limit) } else { self.limit };
        self.op.holds(value, limit)
    }

    pub fn worse(&self) -> Worse {
        match self.op {
            Operator::Above | Operator::AtLeast => Worse::Greater,
            Operator::Below | Operator::AtMost => Worse::Less,
        }
    }

    /// Whether any of the values raises the alert. Without an early exit, so that the processor can compare several
    /// values per cycle.
    pub fn raised_by_any(&self, values: &[f64]) -> bool {
        let limit = self.limit;
        match self.op {
            Operator::Above => values.iter().fold(false, |any, v| any | (*v > limit)),
            Operator::AtLeast => values.iter().fold(false, |any, v| any | (*v >= limit)),
            Operator::Below => values.iter().fold(false, |any, v| any | (*v < limit)),
            Operator::AtMost => values.iter().fold(false, |any, v| any | (*v <= limit)),
        }
    }
}

impl Worse {
    fn of(self, a: f64, b: f64) -> f64 {
        match self {
            Worse::Greater => a.max(b),
            Worse::Less => a.min(b),
            Worse::Away if b.abs() > a.abs() => b,
            Worse::Away => a,
        }
    }
}

impl Default for Slot {
    fn default() -> Slot {
        Slot { stage: Stage::Inactive, since: Timestamp::MIN, peak: 0.0, pending: None }
    }
}

impl Slot {
    /// Whether the condition held at the last evaluation.
    pub fn is_active(&self) -> bool {
        self.stage != Stage::Inactive
    }

    /// Whether the slot has state that must not be forgotten.
    pub fn is_used(&self) -> bool {
        *self != Slot::default()
    }

    /// Processes an evaluation: at `at` the condition held or not, with `value`.
    pub fn judge(&mut self, at: Timestamp, holds: bool, value: f64, hold: Span, worse: Worse) -> Option<Step> {
        if !holds {
            return self.end(value, worse);
        }
        self.pending = (hold > Span::ZERO && self.stage != Stage::Firing).then_some(value);
        match self.stage {
            Stage::Inactive => {
                self.since = self.fresh(at);
                self.peak = value;
                self.stage = if hold > Span::ZERO { Stage::Pending } else { Stage::Firing };
                let phase = if hold > Span::ZERO { Phase::Pending } else { Phase::Firing };
                Some(self.step(phase))
            }
            Stage::Pending => {
                self.peak = worse.of(self.peak, value);
                // The clock was set back, so the condition holds since now at the latest.
                self.since = self.since.min(at);
                // `fresh` may have moved the beginning by up to a microsecond.
                if at.since(self.since) < Span(hold.0.saturating_sub(1_000)) {
                    return None;
                }
                (self.stage, self.pending) = (Stage::Firing, None);
                Some(self.step(Phase::Firing))
            }
            Stage::Firing => {
                self.peak = worse.of(self.peak, value);
                None
            }
        }
    }

    /// The present value, while it fires.
    pub fn standing(&self) -> Option<Step> {
        (self.stage == Stage::Firing).then(|| self.step(Phase::Standing))
    }

    /// Ends the occurrence, because the condition no longer holds or is no longer evaluated.
    pub fn end(&mut self, value: f64, worse: Worse) -> Option<Step> {
        let phase = match self.stage {
            Stage::Inactive => return None,
            Stage::Pending => Phase::Withdrawn,
            Stage::Firing => Phase::Cleared,
        };
        (self.stage, self.pending) = (Stage::Inactive, None);
        self.peak = worse.of(self.peak, value);
        Some(self.step(phase))
    }

    /// The signal that has led to the present stage, while the condition holds.
    pub fn active(&self) -> Option<Step> {
        let phase = if self.stage == Stage::Firing { Phase::Firing } else { Phase::Pending };
        self.is_active().then(|| self.step(phase))
    }

    /// Continues an occurrence that has fired at another node. Returns its end, if that was seen here.
    pub fn resume(&mut self, since: Timestamp, peak: f64) -> Option<Step> {
        match self.stage {
            Stage::Inactive if self.since >= since => return Some(Step { phase: Phase::Cleared, since, peak }),
            Stage::Firing => {}
            Stage::Inactive | Stage::Pending => *self = Slot { stage: Stage::Firing, since, peak, pending: None },
        }
        None
    }

    /// A unique beginning: events of the same instant may raise, clear and raise again.
    fn fresh(&self, at: Timestamp) -> Timestamp {
        let instant = at.0..at.0.saturating_add(1_000);
        if instant.contains(&self.since.0) { Timestamp(self.since.0 + 1) } else { at }
    }

    fn step(&self, phase: Phase) -> Step {
        Step { phase, since: self.since, peak: self.peak }
    }
}
