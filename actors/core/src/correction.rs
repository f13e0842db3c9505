//! Corrections of stored readings. Events stay as they were sent, and every search reads them through the corrections.
//!
//! | part | job |
//! |---|---|
//! | [`Correction`], [`Entry`] | what is stored and replicated |
//! | [`Book`] | the entries of one site, and which of them a query needs |
//! | [`Overlay`] | what these do to the readings that a search finds, at any node |
//! | [`Selected`] | the overlay, and the values that only the corrections have |
//! | [`revised`] | the results of streams that replace earlier ones |
//! | [`Adjustments`] | what a reader of a counter needs besides the corrected readings |
//!
//! Invariants
//! 1. An entry never changes. Undoing adds one, so nodes that have the same entries read the same, in whichever order
//!    they got them.
//! 2. A correction names the readings as they are stored ([`Target`]). So it holds when their device is renamed
//!    afterwards or concurrently, and when a rename is undone.
//! 3. Each reading appears under one name.

mod adjustments;
mod book;
mod overlay;
mod periods;
pub mod revised;
mod selected;
#[cfg(test)]
pub(crate) mod tests;

use std::{ops::Range, sync::Arc};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use self::{
    adjustments::{Added, Adjustments, Scale},
    book::{Book, Books, Scope},
    overlay::{Changes, Overlay, Placed},
    selected::Selected,
};
use crate::{
    admission::bad_name, forgotten::Tombstone, ids::device_hash, limits::METRIC_NAME_BYTES_MAX, record, signal::Datum,
    time::Timestamp,
};

/// All corrections of a site are in the memory of each node. These limits keep that below about 150 MB.
pub const CORRECTIONS_MAX: usize = 100_000;
pub const VALUES_MAX: usize = 2_000_000;
/// A correction travels in one message.
pub const OWN_VALUES_MAX: usize = 5000;
pub const BYTES_MAX: usize = 128 << 10;
pub const REASON_CHARS_MAX: usize = 500;
const ID_BYTES_MAX: usize = 64;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Correction {
    pub id: String,
    /// Its name when the correction was made.
    pub device: String,
    /// Empty for a rename.
    pub metric: String,
    pub start: Timestamp,
    /// Exclusive.
    pub end: Timestamp,
    pub action: Action,
    pub targets: Vec<Target>,
    /// Corrections apply in this order. It is higher than that of all which the node knew.
    pub order: i64,
    pub made: Signature,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// The readings count as bad.
    Void,
    Scale {
        factor: f64,
        offset: f64,
    },
    /// At `start`. For a metric whose readings are amounts it is one more reading. A counter's readings stay.
    Add {
        amount: f64,
        is_reading: bool,
    },
    /// These are the readings of the range, in order of time.
    Replace {
        values: Vec<(Timestamp, Datum)>,
        unit: String,
    },
    /// All metrics appear under another name.
    Rename {
        to: String,
    },
}

/// Readings as they are stored: the name under which their device sent them, and their times.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Target {
    pub device: String,
    pub start: Timestamp,
    pub end: Timestamp,
}

/// Who did something, when, and why.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Signature {
    pub by: String,
    /// In epoch milliseconds.
    pub at: i64,
    pub reason: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Entry {
    Made(Arc<Correction>),
    Undone {
        id: String,
        undone: Signature,
    },
    /// Takes the place of a correction whose device is forgotten.
    Erased {
        id: String,
    },
    Forgotten(Tombstone),
    /// Unlike the others, it has versions.
    Revised(Arc<revised::Revised>),
}

/// An entry as a node stores it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Row {
    /// At a cloud, the site that has delivered it. Empty for the node's own site.
    pub site: String,
    pub entry: Entry,
}

impl Action {
    pub fn name(&self) -> &'static str {
        match self {
            Action::Void => "void",
            Action::Scale { .. } => "scale",
            Action::Add { .. } => "add",
            Action::Replace { .. } => "replace",
            Action::Rename { .. } => "rename",
        }
    }
}

impl Correction {
    pub fn values(&self) -> &[(Timestamp, Datum)] {
        if let Action::Replace { values, .. } = &self.action { values } else { &[] }
    }

    pub fn new_name(&self) -> Option<&str> {
        if let Action::Rename { to } = &self.action { Some(to) } else { None }
    }

    /// The parts of a range in which its own values count as readings of a stored device. Where targets overlap, they
    /// belong to the first one.
    fn owned_by(&self, stored: &str, range: &Range<i64>) -> Vec<Range<i64>> {
        let mut owned = periods::Draft::default();
        for target in self.targets.iter().rev() {
            owned.change(target.range(), |is_owned| *is_owned = target.device == stored);
        }
        let owned = owned.finish();
        owned.iter().filter(|(_, is_owned)| **is_owned).filter_map(|(part, _)| overlap(&part, range)).collect()
    }

    /// Why it cannot be applied.
    pub fn problem(&self) -> Option<String> {
        let mut names = self.targets.iter().map(|target| &*target.device).chain([&*self.device]).chain(self.new_name());
        let is_rename = self.new_name().is_some();
        let problem = if let Some(problem) = id_problem(&self.id).or_else(|| names.find_map(bad_name)) {
            problem
        } else if is_rename != self.metric.is_empty()
            || self.metric.len() > METRIC_NAME_BYTES_MAX
            || ["*", "**"].contains(&&*self.metric)
        {
            "`metric` must be the name of one metric".to_owned()
        } else if self.start >= self.end || self.targets.iter().any(|target| target.start >= target.end) {
            "`start` must be before `end`".to_owned()
        } else if self.made.reason.chars().count() > REASON_CHARS_MAX {
            format!("a reason has at most {REASON_CHARS_MAX} characters")
        } else if let Some(problem) = self.problem_of_action() {
            problem.to_owned()
        } else if self.values().len() > OWN_VALUES_MAX || record::encode(self).len() > BYTES_MAX {
            format!("a correction has at most {OWN_VALUES_MAX} values and {} KiB: divide the range", BYTES_MAX >> 10)
        } else {
            return None;
        };
        Some(problem)
    }

    fn problem_of_action(&self) -> Option<&'static str> {
        match &self.action {
            Action::Scale { factor, offset } if !factor.is_finite() || !offset.is_finite() || *factor == 0.0 => {
                Some("`factor` and `offset` must be numbers, and `factor` must not be 0")
            }
            Action::Add { amount, .. } if !amount.is_finite() => Some("`amount` must be a number"),
            Action::Replace { values, .. } if !values.is_sorted_by_key(|(time, _)| *time) => {
                Some("`values` must be in order of time")
            }
            Action::Replace { values, .. } if values.iter().any(|(time, _)| !(self.start..self.end).contains(time)) => {
                Some("all `values` must have a time from `start` on and before `end`")
            }
            Action::Rename { to } if *to == self.device => Some("the device has this name already"),
            _ => None,
        }
    }
}

impl Target {
    fn range(&self) -> Range<i64> {
        self.start.0..self.end.0
    }
}

impl Entry {
    pub fn id(&self) -> &str {
        match self {
            Entry::Made(correction) => &correction.id,
            Entry::Undone { id, .. } | Entry::Erased { id } => id,
            Entry::Forgotten(stone) => &stone.device,
            Entry::Revised(row) => &row.id,
        }
    }

    /// Why it cannot be stored.
    pub fn problem(&self) -> Option<String> {
        match self {
            Entry::Made(correction) => correction.problem(),
            Entry::Undone { undone, .. } if undone.reason.chars().count() > REASON_CHARS_MAX => {
                Some(format!("a reason has at most {REASON_CHARS_MAX} characters"))
            }
            Entry::Undone { id, .. } | Entry::Erased { id } => id_problem(id),
            Entry::Forgotten(stone) => stone.problem(),
            Entry::Revised(row) => id_problem(&row.id).or_else(|| row.problem()),
        }
    }

    /// Tells entries apart without reading their values.
    pub fn fingerprint(&self) -> u64 {
        device_hash(&format!("{}/{}", self.key(), self.extent()))
    }

    /// A wider sharing policy gives a correction more targets, and a higher format level gives a tombstone its positions.
    fn extent(&self) -> u64 {
        match self {
            Entry::Made(correction) => correction.targets.len() as u64,
            Entry::Forgotten(stone) => stone.positions.len() as u64,
            Entry::Revised(row) => row.version.0.unsigned_abs(),
            Entry::Undone { .. } | Entry::Erased { .. } => 0,
        }
    }

    fn key(&self) -> String {
        match self {
            Entry::Made(_) | Entry::Revised(_) | Entry::Erased { .. } => format!("{}/made", self.id()),
            Entry::Undone { id, .. } => format!("{id}/undone"),
            Entry::Forgotten(Tombstone { device, until, .. }) => format!("{device}/forgotten {}", until.0),
        }
    }
}

impl Row {
    pub fn key(&self) -> Vec<u8> {
        format!("{}/{}", self.site, self.entry.key()).into_bytes()
    }

    /// Of two rows with one key, the one with the higher rank counts.
    pub fn rank(&self) -> (bool, u64, usize, Vec<u8>) {
        let values = if let Entry::Made(correction) = &self.entry { correction.values().len() } else { 0 };
        (matches!(self.entry, Entry::Erased { .. }), self.entry.extent(), values, record::encode(self))
    }
}

fn id_problem(id: &str) -> Option<String> {
    let is_plain = id.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
    let is_valid = is_plain && (1..=ID_BYTES_MAX).contains(&id.len());
    (!is_valid).then(|| format!("an `id` has 1 to {ID_BYTES_MAX} letters, digits, dots, dashes and underscores"))
}

fn overlap(a: &Range<i64>, b: &Range<i64>) -> Option<Range<i64>> {
    Some(a.start.max(b.start)..a.end.min(b.end)).filter(|common| !common.is_empty())
}
