//! What a response may lack, because it depends on other nodes or its readings cannot tell.

pub use millpond_core::notice::Missing;
use millpond_core::{
    notice::{Code, Notice, Subject},
    signal::{Doubts, Reason},
    time::Timestamp,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::notes;

/// A response repeats so many notices.
const NOTICES_MAX: usize = 20;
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
    /// For a lost journal whose end is unknown: when its node accepted the last events that are known. No waiting ends it.
    #[serde(skip)]
    pub known_until: Option<Timestamp>,
    /// The results of a stream are not up to date. No run waits for that.
    #[serde(skip)]
    pub is_revising: bool,
    /// It names doubts of figures that the response has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub doubt: Option<Reason>,
    /// The same as a sentence, with the reason.
    pub message: String,
}

/// What a response may lack. A complete response has no such field.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct Warnings(Vec<Warning>);

/// A list that may be incomplete.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Listed<T> {
    pub items: Vec<T>,
    pub warnings: Warnings,
}

impl Warning {
    /// A warning that is not limited to a time.
    pub fn new(node: String, missing: Missing, message: String) -> Warning {
        Warning {
            node,
            missing,
            after: None,
            before: None,
            known_until: None,
            is_revising: false,
            doubt: None,
            message,
        }
    }

    /// A notice in a response of this kind.
    pub fn of_notice(notice: &Notice, missing: Missing) -> Warning {
        Warning {
            node: notice.node.clone(),
            missing,
            after: notice.after,
            before: notice.before,
            known_until: notice.known_until,
            is_revising: notice.code == Code::Revising,
            doubt: (notice.code == Code::Misdated).then_some(Reason::Clock),
            message: notice.text.clone(),
        }
    }

    /// Whether events may be missing that can still turn up.
    pub fn may_end(&self) -> bool {
        self.missing == Missing::Events && self.doubt.is_none() && self.known_until.is_none() && !self.is_revising
    }

    pub fn is_of_clock(&self) -> bool {
        self.doubt == Some(Reason::Clock)
    }

    /// Whether its time overlaps that of a response.
    pub fn touches(&self, [start, end]: [Timestamp; 2]) -> bool {
        self.after.is_none_or(|after| after <= end.as_millis())
            && self.before.is_none_or(|before| start.as_millis() <= before)
    }
}

impl Warnings {
    /// The notices that concern a response.
    pub fn of_notices(notices: &[Notice], subject: &Subject) -> Warnings {
        let (misdated, others): (Vec<&Notice>, _) =
            notices.iter().filter(|notice| notice.concerns(subject)).partition(|notice| notice.code == Code::Misdated);
        let first = others.into_iter().take(NOTICES_MAX).chain(misdated);
        first.map(|notice| Warning::of_notice(notice, subject.missing)).collect()
    }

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

    /// The warnings in a response, for a client.
    pub fn in_json(response: &serde_json::Value) -> Warnings {
        Warnings::deserialize(&response["warnings"]).unwrap_or_default()
    }

    /// Those that matter when only the names of devices are used.
    pub fn of_names(self) -> Warnings {
        self.into_iter().filter(|warning| warning.missing != Missing::DeviceState).collect()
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
