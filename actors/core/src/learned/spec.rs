//! A learned condition, as a user defines it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    problem::SpecProblem,
    time::{Span, Timestamp},
};

/// Maximum number of metrics in `given`.
pub const GIVEN_MAX: usize = 4;
/// Maximum number of periods in `normal`.
const NORMAL_MAX: usize = 200;

pub(super) const DAY: Span = Span::from_secs(86_400);
pub(super) const WEEK: Span = Span(7 * DAY.0);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(inline)]
pub struct LearnedSpec {
    /// Name of the metric.
    pub metric: String,
    /// Up to 4 metrics of the device on which the metric depends, such as load and speed. Default: empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub given: Vec<String>,
    /// `history` compares a device with its own past, `fleet` with the other devices of its type. Default: `history`.
    #[serde(default)]
    pub against: Against,
    /// Period after which the metric repeats, from 1m to 365d, or 0s if it does not repeat. Default: 1d.
    #[serde(default = "day")]
    pub season: Span,
    /// How long a device must report before the rule compares it with its past, from 1m to 30d. Default: 1d.
    #[serde(default = "day")]
    pub learn: Span,
    /// How long a value counts as normal after it last occurred, from 4 times `learn` to 365d. Default: 28d.
    #[serde(default = "default_memory")]
    pub memory: Span,
    /// Factor for the margin around normal values, from 0.1 to 100. A larger one raises fewer alerts. Default: 1.
    #[serde(default = "default_tolerance")]
    pub tolerance: f64,
    /// Up to 200 periods whose values the rule accepts as normal. `millpond alerts --normal` adds one. Default: empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub normal: Vec<NormalPeriod>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Against {
    #[default]
    History,
    Fleet,
}

/// A period of event time in which unusual values were no fault.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NormalPeriod {
    /// Name of the device. Default: all devices.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub device: Option<String>,
    /// The beginning, as a string such as `"2026-11-20T08:15:00Z"`.
    #[serde(with = "rfc3339")]
    #[schemars(with = "String")]
    pub from: Timestamp,
    /// The end, in the same form.
    #[serde(with = "rfc3339")]
    #[schemars(with = "String")]
    pub to: Timestamp,
}

impl LearnedSpec {
    /// Adds a normal period. At the limit it replaces the first one of the list.
    pub fn add_normal(&mut self, period: NormalPeriod) {
        if !self.normal.contains(&period) {
            self.normal.push(period);
            self.normal.drain(..self.normal.len().saturating_sub(NORMAL_MAX));
        }
    }

    /// An hour by default: the longest pause between readings that counts in full, and the calm that ends an episode.
    pub(super) fn pause(&self) -> Span {
        Span(self.learn.0 / 24)
    }

    /// The problems, apart from the form of metric names.
    pub(crate) fn problems(&self, place: &str) -> Vec<SpecProblem> {
        let mut found = Vec::new();
        let mut require = |is_met: bool, key: &str, message: &str| {
            if !is_met {
                found.push(SpecProblem::new(format!("{place}.{key}"), message));
            }
        };
        let within = |span: Span, least: Span, days: i64| (least.0..=days * DAY.0).contains(&span.0);
        let minute = Span::from_secs(60);
        require(self.given.len() <= GIVEN_MAX, "given", &format!("can have at most {GIVEN_MAX} metrics"));
        for (at, name) in self.given.iter().enumerate() {
            let is_new = *name != self.metric && !self.given[..at].contains(name);
            require(is_new, &format!("given[{at}]"), &format!("the condition already uses `{name}`"));
        }
        let is_season = self.season == Span::ZERO || within(self.season, minute, 365);
        require(is_season, "season", "must be from 1m to 365d, or 0s");
        require(within(self.learn, minute, 30), "learn", "must be from 1m to 30d");
        let least = Span(self.learn.0.saturating_mul(4));
        require(within(self.memory, least, 365), "memory", "must be from 4 times `learn` to 365d");
        require((0.1..=100.0).contains(&self.tolerance), "tolerance", "must be from 0.1 to 100");
        require(self.normal.len() <= NORMAL_MAX, "normal", &format!("can have at most {NORMAL_MAX} periods"));
        for (at, period) in self.normal.iter().enumerate() {
            require(period.from <= period.to, &format!("normal[{at}].to"), "must not be before `from`");
        }
        found
    }
}

fn day() -> Span {
    DAY
}

fn default_memory() -> Span {
    Span(28 * DAY.0)
}

fn default_tolerance() -> f64 {
    1.0
}

mod rfc3339 {
    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    use crate::time::Timestamp;

    pub fn serialize<S: Serializer>(time: &Timestamp, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(time)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Timestamp, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
    }
}
