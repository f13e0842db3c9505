//! What a response may lack, because it depends on other nodes or its readings cannot tell.

use millpond_core::{
    caution::Cautions,
    clock::datings::Period,
    signal::{Doubts, Reason},
    time::{Span, Timestamp},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::notes;

/// How far the time of an event is taken to be after its acceptance, at a site whose own limit is not known.
const AHEAD_MAX: Span = Span::from_secs(24 * 3600);
/// So many warnings of a response name doubts, because each can become a header.
const DOUBTS_MAX: usize = 20;

/// Something that a response may lack.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Warning {
    /// Name of the node that accepted what may be missing. Empty when it is about no node.
    pub node: String,
    pub missing: Missing,
    /// Only what the node accepted after this time, in epoch milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<i64>,
    /// Only what the node accepted before this time, in epoch milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before: Option<i64>,
    /// It names doubts of figures that the response has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub doubt: Option<Reason>,
    /// The same as a sentence, with the reason.
    pub message: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Missing {
    Events,
    Panes,
    /// Devices, and their state.
    Devices,
    /// Only the state of devices, such as the time of their last event.
    DeviceState,
    /// Records of the audit trail.
    Audit,
    /// What only that node has: dead letters, clients, topics, its budget, or the entries of its file.
    NodeState,
    Alerts,
}

/// What a response may lack. A complete response has no such field.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct Warnings(Vec<Warning>);

/// A list that may be incomplete.
#[derive(Clone, Debug, PartialEq)]
pub struct Listed<T> {
    pub items: Vec<T>,
    pub warnings: Warnings,
}

impl Warning {
    /// A warning that is not limited to a time.
    pub fn new(node: String, missing: Missing, message: String) -> Warning {
        Warning { node, missing, after: None, before: None, doubt: None, message }
    }

    pub fn is_of_clock(&self) -> bool {
        self.doubt == Some(Reason::Clock)
    }

    /// Those that concern a time, the latest first.
    pub fn of_cautions(node: &str, cautions: &Cautions, missing: Missing, times: [Timestamp; 2]) -> Vec<Warning> {
        let of_clock = |&Period { first, last }: &Period| {
            let last = Some(last).filter(|last| *last < Timestamp::MAX);
            let when = last.map_or(format!("since {first}"), |last| format!("between {first} and {last}"));
            let message = format!(
                "readings without a time of their own are doubted {when}: the clock of {node} may have been wrong"
            );
            Warning {
                after: Some(first.as_millis()),
                before: last.map(Timestamp::as_millis),
                doubt: Some(Reason::Clock),
                ..Warning::new(node.to_owned(), missing, message)
            }
        };
        let of_clone = |cloned: &String| {
            let message = format!("events of {cloned} may be missing or count twice: a clone of it has run (MP0408)");
            Warning::new(cloned.clone(), missing, message)
        };
        let reaches = |before: &i64| times[0] <= Timestamp::from_millis(*before).saturating_add(AHEAD_MAX);
        let of_panes = |before: Option<i64>, fault: &str| {
            let before = before.filter(|before| missing == Missing::Panes && reaches(before))?;
            let message = format!("results of {node} from before {} {fault}", Timestamp::from_millis(before));
            Some(Warning { before: Some(before), ..Warning::new(node.to_owned(), missing, message) })
        };
        let unread = of_panes(cautions.unread_before, "may be missing: its site cannot read all its records");
        let uncompared = of_panes(
            cautions.uncompared_before,
            "may count resent events twice: it was lost before they were compared",
        );
        let misdated =
            cautions.misdated.iter().rev().filter(|period| period.first <= times[1] && times[0] <= period.last);
        cautions.cloned.iter().map(of_clone).chain(unread).chain(uncompared).chain(misdated.map(of_clock)).collect()
    }

    /// Whether its time overlaps that of a response.
    pub fn touches(&self, [start, end]: [Timestamp; 2]) -> bool {
        self.after.is_none_or(|after| after <= end.as_millis())
            && self.before.is_none_or(|before| start.as_millis() <= before)
    }
}

impl Warnings {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = &Warning> {
        self.0.iter()
    }

    /// Adds those that are new.
    pub fn add(&mut self, more: impl IntoIterator<Item = Warning>) {
        for warning in more {
            let has_room =
                || warning.doubt.is_none() || self.iter().filter(|of| of.doubt.is_some()).count() < DOUBTS_MAX;
            if !self.0.contains(&warning) && has_room() {
                self.0.push(warning);
            }
        }
    }

    /// Adds one for the readings between two times that a node has redated. `series` may be empty.
    pub(crate) fn add_redated(&mut self, series: &str, metric: &str, times: Option<notes::Times>) {
        let Some([first, last]) = times.map(notes::timestamps) else { return };
        let subject = if series.is_empty() { format!("`{metric}`") } else { format!("`{metric}` of {series}") };
        let why = "the device's clock was wrong, so readings have the time of their receipt";
        let message = format!("{subject} is doubted between {first} and {last}: {why}");
        self.add([Warning {
            after: Some(first.as_millis()),
            before: Some(last.as_millis()),
            doubt: Some(Reason::Clock),
            ..Warning::new(String::new(), Missing::Events, message)
        }]);
    }

    /// Adds one for each reason. `series` may be empty.
    pub fn add_doubts(&mut self, series: &str, metric: &str, doubts: &Doubts) {
        let subject = if series.is_empty() { format!("`{metric}`") } else { format!("`{metric}` of {series}") };
        for reason in doubts.reasons() {
            let own = || doubts.iter().filter(|doubt| doubt.reason == reason);
            let times = [own().map(|doubt| doubt.start).min(), own().map(|doubt| doubt.end).max()];
            let [start, end] = times.map(|ms| Timestamp::from_millis(ms.unwrap_or_default()));
            let message = format!("{subject} is doubted between {start} and {end}: {}", reason.explanation());
            self.add([Warning { doubt: Some(reason), ..Warning::new(String::new(), Missing::Events, message) }]);
        }
    }

    /// Those that matter when only the names of devices are used.
    pub fn of_names(self) -> Warnings {
        self.into_iter().filter(|warning| warning.missing != Missing::DeviceState).collect()
    }

    /// The warnings in a response.
    pub fn in_json(response: &serde_json::Value) -> Warnings {
        Warnings::deserialize(&response["warnings"]).unwrap_or_default()
    }
}

impl FromIterator<Warning> for Warnings {
    fn from_iter<I: IntoIterator<Item = Warning>>(all: I) -> Warnings {
        let mut warnings = Warnings::default();
        warnings.add(all);
        warnings
    }
}

impl IntoIterator for Warnings {
    type Item = Warning;
    type IntoIter = std::vec::IntoIter<Warning>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

impl<T> Listed<T> {
    pub fn complete(items: Vec<T>) -> Listed<T> {
        Listed { items, warnings: Warnings::default() }
    }

    /// Returns the items, and adds the warnings to those of a larger response.
    pub fn noting(self, warnings: &mut Warnings) -> Vec<T> {
        warnings.add(self.warnings);
        self.items
    }
}
