//! The keys that select notifications, which all receivers have.

use millpond_core::{
    alert::{Audience, Hours, LocalTime},
    problem::{SpecProblem, did_you_mean},
    rule::Severity,
    schema::Pattern,
    time::Span,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Selection {
    /// `info`, `warning` or `critical`: alerts below it are not sent. Default: `info`.
    #[serde(default)]
    pub min_severity: Option<Severity>,
    /// Names of rules whose alerts are sent. Default: empty, which means all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rules: Vec<String>,
    /// Devices whose alerts are sent; `*` stands for any run of characters, as in `press-*`. Default: empty, which means
    /// all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub devices: Vec<String>,
    /// Types of devices whose alerts are sent. Default: empty, which means all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub device_types: Vec<String>,
    /// Areas, lines and machines whose alerts are sent. Default: empty, which means all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub places: Vec<String>,
    /// Also sends the alerts of devices whose `contacts` name only other receivers. Default: false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub every_device: bool,
    /// Adds `type`, `place`, `location` or `attributes` of the device to a mail, and as `device` to the JSON of a webhook
    /// without `format` and `body`. Default: empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub enrich: Vec<millpond_core::description::Enrichment>,
    /// Hours in which notifications are sent, such as `Mon-Fri 06:00-18:00` or `Sat,Sun`; `;` separates several. An alert
    /// that fires at another time is sent when the hours begin, if it still fires then and no one has acknowledged it.
    /// Default: always.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hours: Option<String>,
    /// Time zone of `hours` and of times in messages, such as `Europe/Berlin`. Default: `ingest.time_zone`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tz: Option<String>,
    /// Sends an alert only after this time, if it still fires then and no one has acknowledged it. From 0s to 7d. Default:
    /// 0s, which means at once.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub after: Span,
}

fn is_zero(span: &Span) -> bool {
    *span == Span::ZERO
}

impl Selection {
    /// How times are written. `tz` is the time zone of the node.
    pub fn time(&self, tz: Option<&str>) -> LocalTime {
        LocalTime::new(self.tz.as_deref().or(tz)).unwrap_or_default()
    }

    /// Call it only without [`problems`](Self::problems): invalid hours count as unset.
    pub fn audience(&self, time: &LocalTime) -> Audience {
        Audience {
            min_severity: self.min_severity,
            rules: self.rules.clone(),
            devices: self.devices.iter().map(|pattern| Pattern::new(pattern)).collect(),
            device_types: self.device_types.clone(),
            places: self.places.clone(),
            every_device: self.every_device,
            hours: self.hours.as_deref().and_then(|hours| Hours::new(hours, time.clone()).ok()),
            after: self.after,
        }
    }

    /// `place` is the dotted key of the receiver, `types` are the names of the device types.
    pub fn problems(&self, place: &str, types: &[String]) -> Vec<SpecProblem> {
        let mut found = Vec::new();
        let mut problem = |key: String, message: String, hint: String| {
            found.push(SpecProblem::new(format!("{place}.{key}"), message).hint(hint));
        };
        if let Some(zone) = self.tz.as_deref().filter(|zone| LocalTime::new(Some(zone)).is_none()) {
            problem(
                "tz".into(),
                format!("the time zone \"{zone}\" does not exist"),
                "for example \"Europe/Berlin\"".into(),
            );
        }
        if let Some(Err(error)) = self.hours.as_deref().map(|hours| Hours::new(hours, LocalTime::default())) {
            problem("hours".into(), error.to_string(), "for example \"Mon-Fri 06:00-18:00; Sat 08:00-12:00\"".into());
        }
        if self.after > Span::from_secs(7 * 86_400) {
            problem("after".into(), format!("{} is out of range", self.after), "use a value up to 7d".into());
        }
        for (at, name) in self.device_types.iter().enumerate().filter(|(_, name)| !types.contains(name)) {
            let known = || format!("the device types are {}", types.join(", "));
            let hint = did_you_mean(name, types.iter().map(String::as_str)).unwrap_or_else(known);
            problem(format!("device_types[{at}]"), format!("there is no device type `{name}`"), hint);
        }
        found
    }
}
