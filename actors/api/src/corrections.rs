//! Corrections of stored readings.

use millpond_core::{
    correction::{self, Action, Signature},
    signal::Datum,
    time::Timestamp,
};
use millpond_macros::boxed_async;
use millpond_query::{ApiError, Json, budget::Meter, warnings::Warnings};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[boxed_async]
pub trait CorrectionApi: Send + Sync {
    /// The newest first. `tenant` is that of the sites of a cloud.
    fn corrections(&self, tenant: Option<&str>) -> Vec<Correction>;

    /// One of this site.
    ///
    /// # Errors
    /// When there is none with this id.
    fn correction(&self, id: &str) -> Result<Correction, ApiError>;

    async fn correct(&self, device: &str, new: NewCorrection, by: &str) -> Result<Correction, ApiError>;

    async fn preview(&self, device: &str, new: NewCorrection, meter: Meter) -> Result<CorrectionPreview, ApiError>;

    /// Shows the past of a device under another name.
    async fn rename(&self, device: &str, rename: Rename, by: &str) -> Result<Correction, ApiError>;

    async fn undo(&self, id: &str, undo: Undo, by: &str) -> Result<Correction, ApiError>;

    /// Erases all that a device of this site has sent until now.
    async fn forget(&self, device: &str) -> Result<ForgottenDevice, ApiError>;
}

/// What forgetting a device does not erase, wherever it is done.
pub const NEVER_REACHED: [&str; 6] = [
    "what sinks, notifications and exports have passed on",
    "backups",
    "its name in the configuration, the audit trail and logs",
    "its share in the panes of groups of devices, and in totals over sites",
    "MQTT messages that wait for a subscriber, and dead letters that name no device",
    "the freed parts of files, until they are used again",
];

#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct ForgottenDevice {
    pub device: String,
    /// The names under which it has sent.
    pub names: Vec<String>,
    /// All of it up to this time is erased, in epoch milliseconds.
    pub until: i64,
    /// What may still have data of the device.
    pub not_reached: Vec<String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewCorrection {
    /// A repeated request with the same id corrects once. Default: a new one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    pub action: ValueAction,
    pub metric: String,
    /// Inclusive. For `add`, the time at which the amount counts.
    pub start: Time,
    /// Exclusive. Not for `add`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub end: Option<Time>,
    /// For `scale`: each number becomes number × factor + offset. Defaults: 1 and 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub factor: Option<f64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offset: Option<f64>,
    /// For `add`. It may be negative.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub amount: Option<f64>,
    /// For `replace`: pairs of a time and a number, a boolean or text. They replace all readings of the range.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub values: Option<Vec<(Time, Json)>>,
    /// The unit of these values.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit: Option<String>,
    /// What was wrong. A preview needs none.
    #[serde(default)]
    pub reason: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "CorrectionAction")]
pub enum ValueAction {
    #[default]
    Void,
    Scale,
    Add,
    Replace,
}

/// Epoch milliseconds, or RFC 3339.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
#[schemars(rename = "CorrectionTime")]
pub enum Time {
    Millis(f64),
    Text(String),
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Rename {
    pub to: String,
    #[serde(default)]
    pub reason: String,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Undo {
    #[serde(default)]
    pub reason: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Correction {
    pub id: String,
    /// The site that has made it, unless that is this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub site: Option<String>,
    /// `void`, `scale`, `add`, `replace` or `rename`.
    pub action: String,
    /// The name of the device at that time.
    pub device_id: String,
    /// The names under which its readings appear now.
    pub now_of: Vec<String>,
    /// The same readings as they are stored, for readers of the archive.
    pub stored: Vec<StoredRange>,
    /// Corrections apply in the order of this number, and then of their ids.
    pub order: i64,
    /// Absent for a rename.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metric: Option<String>,
    /// In epoch milliseconds. A rename has no start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start: Option<i64>,
    pub end: i64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub factor: Option<f64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offset: Option<f64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub amount: Option<f64>,
    /// The number of values of a replacement in force.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub values: Option<usize>,
    /// The new name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
    #[serde(flatten)]
    pub made: Signature,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undone: Option<Signature>,
}

/// The name under which a device has sent readings, and their times in epoch milliseconds. The end is exclusive.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct StoredRange {
    pub device_id: String,
    pub start: i64,
    pub end: i64,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Corrections {
    pub corrections: Vec<Correction>,
    /// There are more than `limit`.
    pub truncated: bool,
}

/// The figures that a correction would change, in the days that it touches.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct CorrectionPreview {
    /// In epoch milliseconds.
    pub start: i64,
    pub end: i64,
    /// The number of readings in the range of the correction.
    pub readings: u64,
    pub figures: Vec<ChangedFigure>,
    /// What changes in single days, unless that is only the one day of `figures`. It includes the days beside the range, to
    /// which a counter's step or a state can reach.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub days: Vec<ChangedDay>,
    #[serde(default, skip_serializing_if = "Warnings::is_empty")]
    pub warnings: Warnings,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ChangedDay {
    /// In the site's time zone, such as `2027-03-01`.
    pub date: String,
    pub figures: Vec<ChangedFigure>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ChangedFigure {
    /// An aggregate of queries, or a figure of the machine's report.
    pub name: String,
    pub before: PreviewedFigure,
    pub after: PreviewedFigure,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PreviewedFigure {
    pub value: Option<f64>,
    pub is_doubted: bool,
}

impl Default for Time {
    fn default() -> Time {
        Time::Millis(0.0)
    }
}

impl From<Timestamp> for Time {
    /// Exact to a microsecond. The ends of all time move inward, because a float would round them out of range.
    fn from(time: Timestamp) -> Time {
        const MICROS_MAX: i64 = i64::MAX / 1000 - 1000;
        Time::Millis(time.0.div_euclid(1000).clamp(-MICROS_MAX, MICROS_MAX) as f64 / 1e3)
    }
}

impl Time {
    /// # Errors
    /// When it is no time.
    pub fn timestamp(&self) -> Result<Timestamp, ApiError> {
        let time = match self {
            Time::Millis(ms) => ((ms * 1e3).round() as i64).checked_mul(1000).map(Timestamp),
            Time::Text(text) => text.parse().ok(),
        };
        let text = || serde_json::json!(self).to_string();
        time.ok_or_else(|| {
            ApiError::Invalid(format!("{} is not a time: expected RFC 3339 or epoch milliseconds", text()))
        })
    }
}

impl NewCorrection {
    /// The action and its range. `has_amounts`: the readings of the metric are amounts.
    ///
    /// # Errors
    /// When a field is missing, malformed, or of another action.
    pub fn action(&self, has_amounts: bool) -> Result<(Action, std::ops::Range<Timestamp>), ApiError> {
        let invalid = |why: &str| ApiError::Invalid(why.to_owned());
        let fields = [
            ("factor", self.factor.is_some(), ValueAction::Scale),
            ("offset", self.offset.is_some(), ValueAction::Scale),
            ("amount", self.amount.is_some(), ValueAction::Add),
            ("values", self.values.is_some(), ValueAction::Replace),
            ("unit", self.unit.is_some(), ValueAction::Replace),
        ];
        if let Some((name, ..)) = fields.iter().find(|(_, is_set, action)| *is_set && *action != self.action) {
            return Err(invalid(&format!("`{name}` belongs to another action")));
        }
        let start = self.start.timestamp()?;
        let action = match self.action {
            ValueAction::Add if self.end.is_some() => return Err(invalid("`add` counts at `start`, and has no `end`")),
            ValueAction::Add => {
                let amount = self.amount.ok_or_else(|| invalid("`add` needs an `amount`"))?;
                // A reading with the time and the value of a stored one would be taken for its copy.
                let time = start.0.saturating_add(if has_amounts { 1000 } else { 0 });
                let range = Timestamp(time)..Timestamp(time.saturating_add(1));
                return Ok((Action::Add { amount, is_reading: has_amounts }, range));
            }
            ValueAction::Void => Action::Void,
            ValueAction::Scale if self.factor.or(self.offset).is_none() => {
                return Err(invalid("`scale` needs a `factor` or an `offset`"));
            }
            ValueAction::Scale => {
                Action::Scale { factor: self.factor.unwrap_or(1.0), offset: self.offset.unwrap_or(0.0) }
            }
            ValueAction::Replace => {
                let given = self.values.as_ref().filter(|values| !values.is_empty());
                let given = given.ok_or_else(|| invalid("`replace` needs `values`; `void` removes readings"))?;
                let mut values = given.iter().map(reading).collect::<Result<Vec<_>, _>>()?;
                values.sort_by_key(|(time, _)| *time);
                Action::Replace { values, unit: self.unit.clone().unwrap_or_default() }
            }
        };
        let end = self.end.as_ref().ok_or_else(|| invalid("the correction needs an `end`"))?;
        Ok((action, start..end.timestamp()?))
    }
}

fn reading((time, value): &(Time, Json)) -> Result<(Timestamp, Datum), ApiError> {
    let whole = value.as_i64().map(millpond_core::value::number_of_integer).and_then(Datum::of);
    let value = whole.or_else(|| Datum::deserialize(value).ok());
    let value = value.ok_or_else(|| ApiError::Invalid("a value must be a number, a boolean or text".into()))?;
    Ok((time.timestamp()?, value))
}

impl Correction {
    /// A correction of a book, as it is listed.
    pub fn of(book: &correction::Book, site: &str, of: &correction::Correction, undone: Option<&Signature>) -> Self {
        let is_rename = of.new_name().is_some();
        let stored = |target: &correction::Target| StoredRange {
            device_id: target.device.clone(),
            start: target.start.as_millis(),
            end: target.end.as_millis(),
        };
        let mut listed = Correction {
            id: of.id.clone(),
            site: (!site.is_empty()).then(|| site.to_owned()),
            action: of.action.name().to_owned(),
            device_id: of.device.clone(),
            now_of: book.present_names(of).into_iter().collect(),
            stored: of.targets.iter().map(stored).collect(),
            order: of.order,
            metric: (!is_rename).then(|| of.metric.clone()),
            start: (!is_rename).then(|| of.start.as_millis()),
            end: of.end.as_millis(),
            factor: None,
            offset: None,
            amount: None,
            values: None,
            to: of.new_name().map(str::to_owned),
            made: of.made.clone(),
            undone: undone.cloned(),
        };
        match &of.action {
            Action::Scale { factor, offset } => {
                listed.factor = Some(*factor);
                listed.offset = Some(*offset);
            }
            Action::Add { amount, .. } => listed.amount = Some(*amount),
            Action::Replace { values, .. } if undone.is_none() => listed.values = Some(values.len()),
            Action::Replace { .. } | Action::Void | Action::Rename { .. } => {}
        }
        listed
    }
}
