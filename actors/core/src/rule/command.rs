//! The command that a rule sends when it fires.
//!
//! A command has the id of its alert, so all nodes together send it once. It expires by the event time of the alert, so a
//! backlog moves no machine.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::{
    alert::Alert,
    description::{
        Description,
        placeholders::{self, Unfilled},
    },
    problem::SpecProblem,
    time::{Span, Timestamp},
};

/// A rule can take a few seconds to know that it fires.
const DEADLINE_MIN: Span = Span::from_secs(5);
const DEADLINE_MAX: Span = Span::from_secs(3600);
const NAME_BYTES_MAX: usize = 256;
const BODY_BYTES_MAX: usize = 16 << 10;

/// A command to a device, as `POST /v1/devices/{device}/commands` sends it. It has the id of the alert.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "RuleCommand")]
pub struct CommandSpec {
    /// Name of the command, such as `stop`, or `write` for a PLC.
    pub name: String,
    /// The device that gets it. `{device}`, `{type}`, `{place}`, `{line}`, `{area}` and `{attributes.NAME}` stand for those of the
    /// alert's device. Default: `{device}`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub device: Option<String>,
    /// Any value. Its texts can have the same placeholders. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Json")]
    pub body: Option<Json>,
    /// The command expires this long after the event time at which the alert fired, from 5s to 1h. An older alert is from a
    /// backlog, and sends none. Default: 30s.
    #[serde(default = "Span::seconds::<30>")]
    pub deadline: Span,
}

/// The command for one alert.
#[derive(Clone, Debug, PartialEq)]
pub struct Order {
    pub device: String,
    pub body: Json,
    /// The time until it expires.
    pub left: Span,
}

/// Why an alert has no command.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unsent {
    #[error("the alarm was {age} old by the clock of its device, and the deadline is {deadline}")]
    Expired { age: Span, deadline: Span },
    #[error(transparent)]
    Unfilled(#[from] Unfilled),
}

impl CommandSpec {
    /// With its placeholders.
    pub fn device(&self) -> &str {
        self.device.as_deref().unwrap_or("{device}")
    }

    /// `description` is that of the alert's device.
    ///
    /// # Errors
    /// When the alert is too old, or its device lacks what a placeholder stands for.
    pub fn order(&self, alert: &Alert, description: &Description, now: Timestamp) -> Result<Order, Unsent> {
        let age = now.since(alert.fired.unwrap_or(alert.since)).max(Span::ZERO);
        if age >= self.deadline {
            return Err(Unsent::Expired { age: Span::from_secs(age.as_secs_f64() as i64), deadline: self.deadline });
        }
        let mut body = self.body.clone().unwrap_or_default();
        for text in texts_of(&mut body) {
            *text = placeholders::fill(text, &alert.key, description)?;
        }
        let device = placeholders::fill(self.device(), &alert.key, description)?;
        Ok(Order { device, body, left: Span(self.deadline.0 - age.0) })
    }

    pub(super) fn problems(&self, place: &str) -> Vec<SpecProblem> {
        let at = |key: &str| format!("{place}.{key}");
        let mut found = placeholders::problems_of_name(&at("device"), self.device());
        if !(1..=NAME_BYTES_MAX).contains(&self.name.len()) {
            found.push(SpecProblem::new(at("name"), format!("must have 1 to {NAME_BYTES_MAX} bytes")));
        }
        if !(DEADLINE_MIN..=DEADLINE_MAX).contains(&self.deadline) {
            found.push(SpecProblem::new(at("deadline"), "must be from 5s to 1h"));
        }
        let mut body = self.body.clone().unwrap_or_default();
        if body.to_string().len() > BODY_BYTES_MAX {
            found.push(SpecProblem::new(at("body"), format!("can have at most {BODY_BYTES_MAX} bytes")));
        }
        for text in texts_of(&mut body) {
            found.extend(placeholders::problems(&at("body"), text));
        }
        found
    }
}

fn texts_of(value: &mut Json) -> Vec<&mut String> {
    match value {
        Json::String(text) => vec![text],
        Json::Array(items) => items.iter_mut().flat_map(texts_of).collect(),
        Json::Object(fields) => fields.values_mut().flat_map(texts_of).collect(),
        Json::Null | Json::Bool(_) | Json::Number(_) => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{description::tests::plant, toml_text};

    const STOP: &str = "name = 'stop'\ndevice = 'robot-{line}'\nbody = { because = ['{device}'], speed = 0 }";

    /// For an alert that has fired at 100 s.
    fn order(device: &str, now_s: i64) -> Result<Order, Unsent> {
        let fired = Timestamp::from_millis(100_000);
        let alert = json!({
            "id": "a", "rule": "open", "key": device, "severity": "info", "state": "firing", "since": fired, "fired": fired,
            "metric": "", "value": 1.0, "peak": 1.0, "message": "", "facts": {}, "repeats": 0, "digested": false, "changed": fired,
        });
        let alert = serde_json::from_value(alert).unwrap();
        let spec: CommandSpec = toml_text::parse(STOP).unwrap();
        spec.order(&alert, plant().description(device), Timestamp::from_millis(now_s * 1000))
    }

    #[test]
    fn a_command_goes_to_the_device_that_the_description_names() {
        let body = json!({ "because": ["big"], "speed": 0 });
        assert_eq!(order("big", 110), Ok(Order { device: "robot-line-1".into(), body, left: Span::from_secs(20) }));
        assert!(matches!(order("oven", 110), Err(Unsent::Unfilled(_))));
    }

    #[test]
    fn a_backlog_sends_no_command() {
        assert!(matches!(order("big", 130), Err(Unsent::Expired { .. })));
    }

    #[test]
    fn a_clock_that_is_ahead_does_not_extend_the_deadline() {
        assert_eq!(order("big", 0).unwrap().left, Span::from_secs(30));
    }

    #[test]
    fn mistakes_have_their_keys() {
        let spec: CommandSpec = toml_text::parse("name = ''\ndevice = '*'\nbody = '{valve}'\ndeadline = '1s'").unwrap();
        let places = Vec::from_iter(spec.problems("c").into_iter().map(|problem| problem.place));
        assert_eq!(places, ["c.device", "c.name", "c.deadline", "c.body"]);
    }
}
