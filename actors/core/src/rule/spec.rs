//! A rule, as a user defines it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    description::{Circle, Scalar, Traits},
    expr::Expr,
    learned::LearnedSpec,
    plant::{Plant, StateKind},
    time::Span,
    value::Quality,
};

/// A condition that raises an alert for each device (or window key) for which it holds.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RuleSpec {
    /// Name of the rule: letters, digits, `-` and `_`. Alerts are at `alerts/{name}/{device}` (MQTT) and `/v1/alerts`
    /// (HTTP).
    pub name: String,
    /// The condition, as a table with `type`: `threshold`, `rate`, `state`, `silence`, `window`, `zscore`, `learned`,
    /// `expression` or `sequence`.
    pub when: Condition,
    /// How long the condition must hold, in event time, before the alert fires. For a threshold, an expression or a state, that time
    /// also passes while the device sends nothing, because its value holds. Default: 0s.
    #[serde(default, rename = "for")]
    pub hold: Span,
    /// `info`, `warning` or `critical`. Default: `warning`.
    #[serde(default)]
    pub severity: Severity,
    /// Only devices of these types; empty means all. Default: empty.
    #[serde(default)]
    pub device_types: Vec<String>,
    /// Judges the results of these streams, instead of what devices send. Default: empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub streams: Vec<String>,
    /// Only these machines, and those of these lines and areas; empty means all. Default: empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub places: Vec<String>,
    /// Only devices with these attributes; `*` in a value stands for any run of characters. Default: empty.
    #[serde(default, skip_serializing_if = "std::collections::BTreeMap::is_empty")]
    pub attributes: std::collections::BTreeMap<String, Scalar>,
    /// Only devices within so many meters of a location. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub near: Option<Circle>,
    /// Within this time the node sends at most two notifications that the same alert of a device fires: when it fires,
    /// and when it fires again after it ended. Default: 5m.
    #[serde(default = "Span::seconds::<300>")]
    pub quiet: Span,
    /// `good`, `uncertain`, `bad`: the rule ignores events of other qualities. Default: good and uncertain, or all if
    /// the condition uses `quality`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quality: Option<Vec<Quality>>,
    /// Text of the notification, with the placeholders `{device}`, `{rule}`, `{value}` and `{metric}`, and for a
    /// learned condition `{reason}`. Default: generated from the condition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// Additional facts for the notification: names and CEL expressions on the event, such as `{ overload = "current /
    /// rated" }`. Default: empty.
    #[serde(default, skip_serializing_if = "std::collections::BTreeMap::is_empty")]
    pub enrich: std::collections::BTreeMap<String, String>,
    /// A command that the node sends once for each alert. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command: Option<super::CommandSpec>,
    /// Evaluates the rule without raising alerts. The node counts how often it would have fired, next to the rule of
    /// the same name without the suffix `--shadow`. `millpond apply` adds that suffix to a shadow rule and retains the
    /// rule that it may replace. Default: false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub shadow: bool,
    /// It is a copy of one in a device type.
    #[serde(skip)]
    pub is_of_type: bool,
}

impl RuleSpec {
    /// Whether a device has the place, the attributes and the location that it asks for.
    pub fn selects(&self, plant: &Plant, device: &str) -> bool {
        plant.streams.is_among(&self.streams, device)
            && plant.selects(device, &self.places)
            && Traits::new(&self.attributes, self.near).fit(plant.description(device))
    }
}

/// When a rule's condition holds.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "type", rename_all = "lowercase", deny_unknown_fields)]
pub enum Condition {
    /// `metric op value`. With `clear` the condition ends only when the metric has returned past that level
    /// (hysteresis).
    Threshold {
        /// Name of the metric.
        metric: String,
        /// How the value is compared: `>`, `>=`, `<` or `<=`.
        op: Operator,
        /// The limit.
        value: f64,
        /// Level to which the value must return before the condition ends. Default: the limit.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        clear: Option<f64>,
    },
    /// The change of `metric` per second, from one event of the device to its next.
    Rate {
        /// Name of the metric.
        metric: String,
        /// How the value is compared: `>`, `>=`, `<` or `<=`.
        op: Operator,
        /// The limit, in units of the metric per second.
        per_second: f64,
        /// Level to which the value must return before the condition ends. Default: the limit.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        clear: Option<f64>,
    },
    /// The node received nothing from the device for `after`.
    Silence {
        /// Time without events, by the node's clock. At least 100ms.
        after: Span,
    },
    /// An aggregate of a window's pane, named as in the pane: `mean`, `max`, `count`, `p99` …
    Window {
        /// Name of the window.
        window: String,
        /// Name of the metric.
        metric: String,
        /// Name of the aggregate as in the pane; the window must compute it.
        aggregate: String,
        /// How the value is compared: `>`, `>=`, `<` or `<=`.
        op: Operator,
        /// The limit.
        value: f64,
        /// Level to which the value must return before the condition ends. Default: the limit.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        clear: Option<f64>,
    },
    /// `metric` is more than `limit` standard deviations from its mean over about the last `samples` events of the
    /// device.
    Zscore {
        /// Name of the metric.
        metric: String,
        /// Number of standard deviations, more than 1.
        limit: f64,
        /// Number of events, from 10 to 100000. Default: 300.
        #[serde(default = "default_samples")]
        samples: u32,
    },
    /// `metric` is unusual for the device or for its fleet. The rule learns what is usual, and needs no limit.
    Learned(LearnedSpec),
    /// A CEL expression on the event, such as `temperature > 80.0 && state == "running"`. `device`, `device_type`,
    /// `quality` and `ts` (epoch ms) are also available. A metric that the event lacks has its last value, unless that was bad;
    /// `has(name)` asks for the event itself.
    Expression {
        /// The CEL expression.
        expr: String,
    },
    /// A machine of the plant is in a state of this kind. Its `for` also runs on while the machine sends nothing.
    State {
        /// `fault`, `idle`, `setup`, `planned_stop` or `running`, as the machine's `states` say.
        is: StateKind,
    },
    /// The expression `first` becomes true for a device, and another one follows within a time, or does not. Both see the last
    /// value of each metric, as in `expression`.
    Sequence {
        /// The expression that begins the sequence each time that it becomes true.
        first: String,
        /// The alert fires when this is true within the time, and ends when it is false. Default: unset.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        then: Option<String>,
        /// Instead of `then`: the alert fires unless this is true within the time, and ends when it is. Default: unset.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        then_no: Option<String>,
        /// The time, by the events. At least 1ms.
        within: Span,
    },
}

impl Condition {
    /// The metrics that it reads.
    pub fn metrics(&self) -> Vec<String> {
        match self {
            Condition::Threshold { metric, .. }
            | Condition::Rate { metric, .. }
            | Condition::Window { metric, .. }
            | Condition::Zscore { metric, .. } => vec![metric.clone()],
            Condition::Learned(learned) => learned.given.iter().chain([&learned.metric]).cloned().collect(),
            Condition::Expression { expr } => {
                Expr::compile(expr).iter().flat_map(Expr::metrics).map(str::to_owned).collect()
            }
            Condition::Sequence { first, then, then_no, .. } => {
                let all = [first].into_iter().chain(then).chain(then_no).filter_map(|expr| Expr::compile(expr).ok());
                let names = all.flat_map(|expr| Vec::from_iter(expr.metrics().map(str::to_owned)));
                std::collections::BTreeSet::from_iter(names).into_iter().collect()
            }
            Condition::Silence { .. } | Condition::State { .. } => Vec::new(),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Operator {
    #[serde(rename = ">")]
    Above,
    #[serde(rename = ">=")]
    AtLeast,
    #[serde(rename = "<")]
    Below,
    #[serde(rename = "<=")]
    AtMost,
}

impl Operator {
    pub fn holds(self, value: f64, limit: f64) -> bool {
        match self {
            Operator::Above => value > limit,
            Operator::AtLeast => value >= limit,
            Operator::Below => value < limit,
            Operator::AtMost => value <= limit,
        }
    }

    pub fn symbol(self) -> &'static str {
        match self {
            Operator::Above => ">",
            Operator::AtLeast => ">=",
            Operator::Below => "<",
            Operator::AtMost => "<=",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    Info,
    #[default]
    Warning,
    Critical,
}

fn default_samples() -> u32 {
    300
}

impl RuleSpec {
    /// How long before it fires an episode can have begun.
    pub fn lead(&self) -> Span {
        if let Condition::Sequence { within, .. } = self.when { within } else { self.hold }
    }

    /// Whether history is enough to tell its episodes. The others depend on times of receipt, or on what they have learned.
    pub fn finds_late_episodes(&self) -> bool {
        let has_memory =
            matches!(self.when, Condition::Silence { .. } | Condition::Zscore { .. } | Condition::Learned(_));
        !self.shadow && !has_memory
    }
}
