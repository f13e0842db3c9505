//! A query, and its result.

use std::collections::{BTreeMap, BTreeSet};

use millpond_core::{
    correction::Overlay,
    limits::QUERY_POINTS_MAX,
    signal::{Purpose, Sample},
    summary,
    time::{Span, Timestamp},
};
use serde::{Deserialize, Serialize};

use crate::{budget::Meter, corrected::View, present::Wish, scope::Scope, warnings::Warnings};

/// Used in place of a metric's name to query whole events.
pub const WHOLE_EVENTS: &str = "*";

/// Used in place of a metric's name to query the newest values. For each journal, the result has the newest value of
/// each metric. Each is a whole event, with its `units`.
pub const NEWEST_VALUES: &str = "**";

/// A range of one metric of one device, or of its [whole events](WHOLE_EVENTS).
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Query {
    pub device_id: String,
    pub metric: String,
    /// On a cloud node: the tenant of the device. Default: `default`.
    #[serde(default)]
    pub tenant: Option<String>,
    /// As in a [`Scope`]. The node that is asked resolves it.
    #[serde(skip)]
    pub site: Option<String>,
    /// A cloud keeps the results of its sites apart, also where that takes more work.
    #[serde(skip)]
    pub is_by_site: bool,
    /// A choice of many devices, which replaces `device_id`. Only nodes set it, for their peers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub many: Option<String>,
    /// Inclusive.
    pub start: Timestamp,
    /// Exclusive.
    pub end: Timestamp,
    /// Together with `step`: one point per step that has events.
    pub aggregate: Option<QueryAggregate>,
    pub step: Option<Span>,
    /// Steps include their end instead of their start, as in PromQL: they begin 1 ns after a multiple of `step`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub includes_end: bool,
    /// A single value that is not good comes as `{"value":…,"quality":…}`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub marks_quality: bool,
    /// Single values come as [`QueryAnswer::samples`], with what remains of deleted ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub purpose: Option<Purpose>,
    /// The readings add up, so sums serve best in the place of deleted ones.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_amount: bool,
    /// A count or a sum includes repeats, as the parts of a mean do.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub counts_repeats: bool,
    /// Single values and whole events come in reverse order. [`QueryAnswer::next`] is then the end of the next page.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub newest_first: bool,
    /// Always false. Version 0.5 responds in an older form to a query without this field.
    #[serde(default)]
    pub is_outdated: bool,
    pub limit: usize,
    /// The result may end early, at [`QueryAnswer::next`], when the points from one journal take about so much memory.
    /// Points of the same time stay together. Not for many devices.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub page_bytes: Option<usize>,
    /// What corrections do to the readings. Only nodes set it, for their searches.
    #[serde(default, skip_serializing_if = "Overlay::is_empty")]
    pub overlay: Overlay,
    /// Replaces `device_id`, for the [newest values](NEWEST_VALUES).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub present: Vec<Wish>,
    #[serde(skip)]
    pub view: View,
    /// Is charged for the search and its result.
    #[serde(skip)]
    pub meter: Meter,
}

impl Query {
    /// For the steps of a counter with this meaning.
    #[must_use]
    pub fn counting(self, meaning: &millpond_core::signal::Meaning) -> Query {
        Query { is_amount: meaning.is_amount_at(self.start) && meaning.is_amount_at(self.end), ..self }
    }

    /// The [newest values](NEWEST_VALUES) of a device, without corrections.
    pub fn newest_as_sent(device: &str) -> Query {
        Query {
            device_id: device.to_owned(),
            metric: NEWEST_VALUES.to_owned(),
            start: Timestamp::MIN,
            end: Timestamp::MAX,
            limit: QUERY_POINTS_MAX,
            view: View::as_sent(),
            ..Query::default()
        }
    }

    pub fn scope(&self) -> Scope {
        Scope { tenant: self.tenant.clone(), site: self.site.clone() }
    }

    /// Whether the order of values of equal time can change the result.
    pub fn is_ordered(&self) -> bool {
        matches!(self.aggregate, None | Some(QueryAggregate::First | QueryAggregate::Last))
    }

    /// How many ns after a multiple of their length the steps begin.
    pub fn step_delay(&self) -> i64 {
        i64::from(self.includes_end && self.step.is_some())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum QueryAggregate {
    Count,
    Sum,
    Min,
    Max,
    Mean,
    First,
    Last,
}

impl QueryAggregate {
    /// Combines the values of two consecutive ranges, the earlier one first. A mean cannot be combined from means.
    pub fn join(self, held: f64, more: f64) -> f64 {
        match self {
            QueryAggregate::Sum | QueryAggregate::Count => held + more,
            QueryAggregate::Min => held.min(more),
            QueryAggregate::Max => held.max(more),
            QueryAggregate::First => held,
            QueryAggregate::Mean | QueryAggregate::Last => more,
        }
    }
}

/// Points in order of time: (epoch ms, value). Values are numbers, booleans, text, or bytes in base64.
#[derive(Clone, Debug, Default, Serialize)]
pub struct QueryAnswer {
    pub device_id: String,
    pub metric: String,
    pub points: Vec<(f64, serde_json::Value)>,
    /// In place of the points, for a query with a `purpose`.
    #[serde(skip)]
    pub samples: Vec<Sample>,
    /// The range has more points than `limit`.
    pub truncated: bool,
    /// The result is a page that has all points before this time. The rest of the range may have more.
    pub next: Option<Timestamp>,
    /// Where points come from summaries, because the events were deleted; the coarsest first.
    pub summarized: Vec<Summarized>,
    pub warnings: Warnings,
}

/// A range of time in which events were deleted, and what remains of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Summarized {
    pub resolution: Resolution,
    /// Epoch milliseconds, both inclusive.
    pub start: i64,
    pub end: i64,
}

impl Summarized {
    /// Adds ranges to a list that has one for each resolution.
    pub fn join(all: &mut Vec<Summarized>, more: Vec<Summarized>) {
        for more in more {
            match all.iter_mut().find(|held| held.resolution == more.resolution) {
                Some(held) => {
                    held.start = held.start.min(more.start);
                    held.end = held.end.max(more.end);
                }
                None => all.push(more),
            }
        }
    }
}

/// What remains of deleted events, from fine to coarse.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Resolution {
    #[serde(rename = "1s")]
    Second,
    #[serde(rename = "1m")]
    Minute,
    #[serde(rename = "5m")]
    FiveMinutes,
    #[serde(rename = "1h")]
    Hour,
    #[serde(rename = "extremes")]
    Extremes,
}

impl From<summary::Resolution> for Resolution {
    fn from(resolution: summary::Resolution) -> Resolution {
        [Resolution::Second, Resolution::Minute, Resolution::Extremes][resolution as usize]
    }
}

/// The tenant of sites and users that name none.
pub const DEFAULT_TENANT: &str = "default";

/// For each metric, the units in which devices send it. Devices may use the same name for different things.
pub type MetricUnits = BTreeMap<String, BTreeSet<String>>;

/// Any JSON.
pub type Json = serde_json::Value;
