//! A query, and its result.

mod wire;

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    sync::Arc,
};

use millpond_core::{
    correction::Overlay,
    limits::QUERY_POINTS_MAX,
    signal::{Meaning, Purpose, Sample},
    summary,
    time::{Span, Timestamp},
};
use serde::{Deserialize, Serialize};

use crate::{budget::Meter, corrected::View, present::Wish, scope::Scope, series::Sought, warnings::Warnings};

/// The name of a metric with which a client asks for [whole events](Form::Events).
pub const WHOLE_EVENTS: &str = "*";

/// Some metrics of some devices in a range of time, and the form of the result.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "wire::Query", into = "wire::Query")]
pub struct Query {
    pub scope: Scope,
    pub devices: DeviceChoice,
    /// Only a [scan](crate::scan) has several. The forms that are about all metrics ignore them.
    pub metrics: Vec<String>,
    /// Whole events have only these metrics. `None` for all.
    pub only_metrics: Option<Vec<String>>,
    /// Inclusive.
    pub start: Timestamp,
    /// Exclusive.
    pub end: Timestamp,
    pub form: Form,
    /// Points, samples and events come in reverse order. [`QueryAnswer::next`] is then the end of the next page.
    pub newest_first: bool,
    pub limit: usize,
    /// The result may end early, at [`QueryAnswer::next`], when the points from one journal take about so much memory.
    /// Points of the same time stay together. Not for the steps of many devices.
    pub page_bytes: Option<usize>,
    /// A cloud keeps the results of its sites apart, also where that takes more work.
    pub is_by_site: bool,
    /// What corrections do to the readings. Only nodes set it, for their searches.
    pub overlay: Overlay,
    pub view: View,
    /// Is charged for the search and its result.
    pub meter: Meter,
}

#[derive(Clone, Debug, PartialEq)]
pub enum DeviceChoice {
    One(String),
    Many(Arc<Sought>),
}

#[derive(Clone, Debug, Default, PartialEq)]
pub enum Form {
    /// Single values, without their quality.
    #[default]
    Points,
    /// Single values. One that is not good comes as `{"value":…,"quality":…}`.
    MarkedPoints,
    /// Single values as [`QueryAnswer::samples`], with what remains of deleted ones.
    Samples(Purpose),
    /// One point for each step that has readings.
    Steps(Aggregation),
    /// Whole events.
    Events,
    /// For each journal, the newest value of each metric. Each is a whole event, with its `units`.
    Newest,
    /// What journals have in memory of these devices, which replace those of the query.
    Present(Vec<Wish>),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Aggregation {
    pub aggregate: QueryAggregate,
    /// `None`: the range is one step.
    pub step: Option<Span>,
    /// Steps include their end instead of their start, as in PromQL: they begin 1 ns after a multiple of `step`.
    pub includes_end: bool,
    /// A count or a sum includes repeats, as the parts of a mean do.
    pub counts_repeats: bool,
}

impl Query {
    /// The single values of one series.
    pub fn of(device: &str, metric: &str, range: Range<Timestamp>) -> Query {
        Query { metrics: vec![metric.to_owned()], form: Form::Points, ..Query::of_events(device, range) }
    }

    pub fn of_events(device: &str, Range { start, end }: Range<Timestamp>) -> Query {
        Query { devices: DeviceChoice::One(device.to_owned()), start, end, form: Form::Events, ..Query::default() }
    }

    /// The newest values of a device, however old.
    pub fn of_newest(device: &str) -> Query {
        Query {
            form: Form::Newest,
            limit: QUERY_POINTS_MAX,
            ..Query::of_events(device, Timestamp::MIN..Timestamp::MAX)
        }
    }

    /// The newest values of a device, without corrections.
    pub fn newest_as_sent(device: &str) -> Query {
        Query { view: View::as_sent(), ..Query::of_newest(device) }
    }

    #[must_use]
    pub fn with_device(self, device: &str) -> Query {
        Query { devices: DeviceChoice::One(device.to_owned()), ..self }
    }

    #[must_use]
    pub fn with_metric(self, metric: &str) -> Query {
        Query { metrics: vec![metric.to_owned()], ..self }
    }

    /// For the samples of a counter with this meaning. Where amounts are deleted, their sums serve best.
    #[must_use]
    pub fn counting(self, meaning: &Meaning) -> Query {
        let is_amount = meaning.is_amount_at(self.start) && meaning.is_amount_at(self.end);
        Query { form: Form::Samples(if is_amount { Purpose::Amounts } else { Purpose::Steps }), ..self }
    }

    /// Empty for a query about many devices.
    pub fn device(&self) -> &str {
        match &self.devices {
            DeviceChoice::One(device) => device,
            DeviceChoice::Many(_) => "",
        }
    }

    /// `None` for a query about one device.
    pub fn sought(&self) -> Option<&Sought> {
        match &self.devices {
            DeviceChoice::One(_) => None,
            DeviceChoice::Many(sought) => Some(sought),
        }
    }

    /// The sorted names of the devices, unless a pattern or only a type selects them.
    pub fn device_names(&self) -> Option<Vec<String>> {
        self.sought().map_or_else(|| Some(vec![self.device().to_owned()]), Sought::names)
    }

    /// The first metric, or the name by which clients ask for whole events.
    pub fn metric(&self) -> &str {
        self.metrics.first().filter(|_| !self.is_of_all_metrics()).map_or(WHOLE_EVENTS, String::as_str)
    }

    pub fn is_of_all_metrics(&self) -> bool {
        matches!(self.form, Form::Events | Form::Newest | Form::Present(_))
    }

    /// Whether the result has a block for each series.
    pub fn is_scan(&self) -> bool {
        self.sought().is_some() && self.aggregation().is_none()
    }

    pub fn aggregation(&self) -> Option<Aggregation> {
        if let Form::Steps(aggregation) = self.form { Some(aggregation) } else { None }
    }

    pub fn aggregate(&self) -> Option<QueryAggregate> {
        self.aggregation().map(|aggregation| aggregation.aggregate)
    }

    pub fn step(&self) -> Option<Span> {
        self.aggregation()?.step
    }

    /// Whether the order of values of equal time can change the result.
    pub fn is_ordered(&self) -> bool {
        matches!(self.aggregate(), None | Some(QueryAggregate::First | QueryAggregate::Last))
    }
}

impl Default for DeviceChoice {
    fn default() -> DeviceChoice {
        DeviceChoice::One(String::new())
    }
}

impl Form {
    /// Steps that begin at multiples of `step`. Without one, the range is one step.
    pub fn steps(aggregate: QueryAggregate, step: Option<Span>) -> Form {
        Form::Steps(Aggregation::of(aggregate, step))
    }
}

impl Aggregation {
    pub fn of(aggregate: QueryAggregate, step: Option<Span>) -> Aggregation {
        Aggregation { aggregate, step, includes_end: false, counts_repeats: false }
    }

    /// How many ns after a multiple of their length the steps begin.
    pub fn delay(self) -> i64 {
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
    /// In place of the points, for a query of [samples](Form::Samples).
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
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct Summarized {
    pub resolution: Resolution,
    /// Epoch milliseconds, both inclusive.
    pub start: i64,
    pub end: i64,
}

impl Summarized {
    /// The coarsest first.
    pub(crate) fn of(coarse: crate::Coarse) -> Vec<Summarized> {
        let in_millis = |(resolution, (start, end)): (_, (Timestamp, Timestamp))| Summarized {
            resolution,
            start: start.as_millis(),
            end: end.as_millis(),
        };
        coarse.into_iter().rev().map(in_millis).collect()
    }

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
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, schemars::JsonSchema)]
#[schemars(rename = "SummaryResolution")]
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
