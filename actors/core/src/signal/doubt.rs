//! Why a figure may be wrong.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::KNOWN_MIN;
use crate::time::Timestamp;

/// A figure lists so many. Further ones are joined with the last one of their reason, like those that follow it closely.
const LISTED_MAX: usize = 20;

/// Rollups store their numbers, so new ones come last.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Serialize,
    Deserialize,
    JsonSchema,
    strum::IntoStaticStr,
    strum::FromRepr,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
#[schemars(rename = "DoubtReason")]
pub enum Reason {
    Dip,
    Replacement,
    Jump,
    Restart,
    Gap,
    Unit,
    Late,
    Deleted,
    NoReadings,
    NoState,
    Performance,
    Correction,
    Unexplained,
    Product,
    Clock,
}

/// A range of time in which the readings cannot tell what has happened.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Doubt {
    pub reason: Reason,
    /// In epoch milliseconds.
    pub start: i64,
    pub end: i64,
    /// The figure is wrong by at most this. Absent when nothing limits the error.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub amount: Option<f64>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct Doubts(Vec<Doubt>);

impl Reason {
    pub fn explanation(self) -> &'static str {
        match self {
            Reason::Dip => "the counter fell a little, and counts again above its earlier level",
            Reason::Replacement => "the counter fell to another level, as if it was replaced",
            Reason::Jump => "the counter rose by more than is plausible",
            Reason::Restart => "the counter has restarted, and it is unclear what it counted before that",
            Reason::Gap => "readings are missing, so it is unknown when the counter rose",
            Reason::Unit => "the unit changed, and values are not converted",
            Reason::Late => "a reading arrived too late to be counted",
            Reason::Deleted => "retention has deleted the events, and only aggregates remain",
            Reason::NoReadings => "a counter has no readings",
            Reason::NoState => "pieces were made while the machine stood, or while its state was unknown",
            Reason::Performance => "there are more pieces than the cycle allows",
            Reason::Correction => "a correction begins or ends among deleted events, whose aggregate is left out",
            Reason::Unexplained => "the model does not say what a value of the state means, so it counts as idle",
            Reason::Clock => "a wrong clock may have dated readings",
            Reason::Product => "a product is not among the `cycles` of its machine",
        }
    }
}

impl Doubt {
    pub fn new(reason: Reason, start: Timestamp, end: Timestamp, amount: Option<f64>) -> Doubt {
        Doubt { reason, start: start.as_millis(), end: end.as_millis(), amount }
    }

    #[must_use]
    pub fn times(self, factor: f64) -> Doubt {
        Doubt { amount: self.amount.map(|amount| amount * factor.abs()), ..self }
    }

    /// One for both, with the reason of this one.
    pub(super) fn joined(self, other: Doubt) -> Doubt {
        let amount = self.amount.zip(other.amount).map(|(a, b)| a + b);
        Doubt { start: self.start.min(other.start), end: self.end.max(other.end), amount, ..self }
    }

    pub fn overlaps(&self, start: Timestamp, end: Timestamp) -> bool {
        let is_within = start.as_millis() <= self.start && self.end <= end.as_millis();
        is_within || self.start < end.as_millis() && start.as_millis() < self.end
    }
}

impl Doubts {
    pub fn of(doubt: Doubt) -> Doubts {
        Doubts(vec![doubt])
    }

    /// Each one once.
    pub fn reasons(&self) -> Vec<Reason> {
        let mut reasons = Vec::from_iter(self.iter().map(|doubt| doubt.reason));
        reasons.sort_unstable();
        reasons.dedup();
        reasons
    }

    /// For a cell of a table.
    pub fn names(&self) -> String {
        Vec::from_iter(self.reasons().into_iter().map(<&str>::from)).join(" ")
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = &Doubt> {
        self.0.iter()
    }

    pub fn add(&mut self, doubt: Doubt) {
        let is_full = self.0.len() >= LISTED_MAX;
        let near_ms = KNOWN_MIN.as_millis();
        let is_near = |listed: &Doubt| doubt.start <= listed.end + near_ms && listed.start <= doubt.end + near_ms;
        match self
            .0
            .iter_mut()
            .rfind(|listed| listed.reason == doubt.reason)
            .filter(|listed| is_full || is_near(listed))
        {
            Some(listed) => *listed = listed.joined(doubt),
            None => self.0.push(doubt),
        }
    }

    pub fn add_all(&mut self, more: &Doubts) {
        more.iter().for_each(|doubt| self.add(*doubt));
    }

    /// By how much the figure can be wrong. `None` when nothing limits that.
    pub fn amount(&self) -> Option<f64> {
        self.0.iter().map(|doubt| doubt.amount).sum()
    }
}

impl Extend<Doubt> for Doubts {
    fn extend<I: IntoIterator<Item = Doubt>>(&mut self, more: I) {
        more.into_iter().for_each(|doubt| self.add(doubt));
    }
}
