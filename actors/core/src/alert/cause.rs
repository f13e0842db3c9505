//! What the default message of an alert says, as data, so that the console and mails can say it in their languages.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Alert, message::default_text};
use crate::{
    plant::StateKind,
    rule::{Condition, Operator, RuleSpec},
};

/// The condition of a rule that has no message of its own.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "type", rename_all = "snake_case")]
#[schemars(rename = "AlertCause")]
pub enum Cause {
    Above { limit: f64 },
    Below { limit: f64 },
    Silence,
    State { is: StateKind },
}

impl Cause {
    /// `None` for other conditions, and when the rule has changed since it raised the alert.
    pub fn of(alert: &Alert, rules: &[RuleSpec]) -> Option<Cause> {
        RuleCause::of(rules.iter().find(|spec| *spec.name == *alert.rule)?)?.of_alert(alert)
    }
}

/// The cause of the alerts that a rule raises now.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct RuleCause {
    cause: Cause,
    /// How their messages end.
    end: String,
}

impl RuleCause {
    pub(super) fn of(spec: &RuleSpec) -> Option<RuleCause> {
        let cause = match spec.when {
            _ if spec.message.is_some() => return None,
            Condition::Threshold { op: Operator::Above | Operator::AtLeast, value, .. } => {
                Cause::Above { limit: value }
            }
            Condition::Threshold { value, .. } => Cause::Below { limit: value },
            Condition::Silence { .. } => Cause::Silence,
            Condition::State { is } => Cause::State { is },
            _ => return None,
        };
        let template = default_text(spec);
        let (_, end) = template.rsplit_once('}')?;
        Some(RuleCause { cause, end: end.to_owned() })
    }

    pub(super) fn of_alert(&self, alert: &Alert) -> Option<Cause> {
        alert.message.ends_with(&self.end).then_some(self.cause)
    }
}
