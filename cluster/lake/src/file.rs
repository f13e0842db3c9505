//! What the tables say about a Parquet file.

use std::{borrow::Cow, collections::BTreeSet, sync::Arc};

use millpond_core::{ranges::RangeSet, time::Timestamp, value::ValueType};
use serde::{Deserialize, Serialize};

use crate::{ledger::Source, names};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Tier {
    #[default]
    Warm,
    Cold,
}

/// The unit of a file's column `time`: microseconds. In files of earlier versions it is the coarsest unit in which all
/// times are whole numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Unit {
    Ms,
    Us,
    Ns,
}

impl Unit {
    pub fn nanos(self) -> i64 {
        [1_000_000, 1_000, 1][self as usize]
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct MetricOf {
    pub name: String,
    #[serde(rename = "type")]
    pub value_type: ValueType,
    pub unit: String,
}

/// Records of a source with events in a file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SpanOf {
    #[serde(flatten)]
    pub source: Source,
    pub first: u64,
    pub last: u64,
}

/// Devices of a file that have values of the same metrics in it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kind {
    /// Indexes into the file's devices, and into its metrics.
    pub devices: RangeSet,
    pub metrics: RangeSet,
}

/// The fields that are not serialized are stored once for all files of a manifest.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct File {
    pub path: String,
    pub tier: Tier,
    pub tenant: Arc<str>,
    /// Days since 1970.
    pub day: i32,
    /// Files with the same shape have the same columns.
    pub shape: String,
    pub unit: Unit,
    pub rows: u64,
    pub bytes: u64,
    /// The start of the part that is read and checked before anything else, and its CRC-32. It contains the last bytes
    /// of the rows, the page indexes and the footer.
    pub tail: u64,
    pub tail_crc: u32,
    pub min_time: Timestamp,
    pub max_time: Timestamp,
    pub min_device: Arc<str>,
    pub max_device: Arc<str>,
    /// The commit that has added it.
    #[serde(default)]
    pub added: u64,
    /// Empty if each device may have each metric.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub kinds: Vec<Kind>,
    #[serde(skip)]
    pub metrics: Arc<[MetricOf]>,
    /// `None` if an earlier version had too many devices to list.
    #[serde(skip)]
    pub devices: Option<Names>,
    /// By source. `None` if an earlier version had too many sources to list.
    #[serde(skip)]
    pub spans: Option<Arc<[SpanOf]>>,
}

impl File {
    /// Its day, such as `2026-11-20`.
    pub fn date(&self) -> String {
        names::day_text(self.day)
    }

    /// Whether it has [revised readings](millpond_core::correction::revised). It then has no events, and other programs do not
    /// see it.
    pub fn has_revised(&self) -> bool {
        names::is_of_revised(&self.path)
    }

    /// The first and the last record of a source that it may have.
    pub fn span_of(&self, source: &Source) -> Option<(u64, u64)> {
        let Some(spans) = &self.spans else { return Some((1, u64::MAX)) };
        let at = spans.binary_search_by(|span| span.source.cmp(source)).ok()?;
        Some((spans[at].first, spans[at].last))
    }

    /// Each listed device is of exactly one.
    pub(crate) fn kinds(&self) -> Cow<'_, [Kind]> {
        if !self.kinds.is_empty() {
            return Cow::Borrowed(&self.kinds);
        }
        let devices = self.devices.as_ref().map_or(0, |names| names.places.count() as usize);
        Cow::Owned(vec![Kind { devices: first_places(devices), metrics: first_places(self.metrics.len()) }])
    }

    pub(crate) fn may_have_device(&self, device: &str) -> bool {
        (&*self.min_device..=&*self.max_device).contains(&device)
            && self.devices.as_ref().is_none_or(|devices| devices.contains(device))
    }
}

/// Some names of a sorted list that many files share.
#[derive(Clone, Debug, PartialEq)]
pub struct Names {
    pub(crate) all: Arc<[Arc<str>]>,
    pub(crate) places: RangeSet,
}

impl Names {
    pub(crate) fn new(names: BTreeSet<Arc<str>>) -> Names {
        Names { places: first_places(names.len()), all: names.into_iter().collect() }
    }

    /// Those of `names` that are in the sorted list `all`.
    pub(crate) fn among<'a>(all: &Arc<[Arc<str>]>, names: impl Iterator<Item = &'a Arc<str>>) -> Names {
        let places = names.filter_map(|name| all.binary_search(name).ok());
        Names { all: all.clone(), places: places.map(|place| (place as u64, place as u64)).collect() }
    }

    pub fn contains(&self, name: &str) -> bool {
        self.all.binary_search_by(|known| (**known).cmp(name)).is_ok_and(|place| self.places.contains(place as u64))
    }

    pub fn iter(&self) -> impl Iterator<Item = &Arc<str>> {
        at_places(&self.all, &self.places)
    }
}

/// The indexes of a list of this length.
pub(crate) fn first_places(count: usize) -> RangeSet {
    count.checked_sub(1).map(|last| (0, last as u64)).into_iter().collect()
}

/// The items of a list with these indexes.
pub(crate) fn at_places<'a, T>(all: &'a [T], places: &RangeSet) -> impl Iterator<Item = &'a T> {
    places.iter().filter_map(|(first, last)| all.get(first as usize..=last as usize)).flatten()
}
