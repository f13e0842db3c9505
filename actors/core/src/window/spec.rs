//! A window, as a user defines it.

use std::{collections::BTreeMap, sync::Arc};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Roster;
use crate::{
    calendar::{Calendar, Period},
    description::{Circle, Grouping, Scalar},
    time::Span,
    value::Quality,
};

/// A window over the events of a node: which events it groups, what it computes of them, and when it publishes the
/// result.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct WindowSpec {
    /// Name of the window: letters, digits, `-` and `_`. Results are at `windows/{name}/{key}` (MQTT) and
    /// `/v1/windows/{name}` (HTTP).
    pub name: String,
    /// `tumbling`, `sliding` or `session`. Default: `tumbling`.
    #[serde(default)]
    pub kind: WindowKind,
    /// Length of a tumbling or sliding window, from 1ms to 366d. Not for session windows. With a `time_zone`, `1d` is a
    /// calendar day, and `7d` is a week that starts on Monday.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub size: Option<Span>,
    /// Distance between the starts of two sliding windows, at most `size`. Only for sliding windows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slide: Option<Span>,
    /// Silence in event time that ends a session. Only for session windows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gap: Option<Span>,
    /// Which events are aggregated together: those of each `device`, each device `type`, `place`, `line`, `area`,
    /// `location` or value of an `attribute`, the `node` or the whole `site`. Default: `device`.
    #[serde(default)]
    pub by: GroupBy,
    /// The name of that attribute. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attribute: Option<String>,
    /// How far out of order events may arrive before the watermark passes them. Default: 2s.
    #[serde(default = "Span::seconds::<2>")]
    pub bound: Span,
    /// How long after its end a window still accepts late events and fires again with a higher revision. Later events do not
    /// count. Default: unset, so that each event counts, and results are revised however late it comes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lateness: Option<Span>,
    /// Time without events after which a device no longer holds back the watermark. Default: 30s.
    #[serde(default = "Span::seconds::<30>")]
    pub idle_after: Span,
    /// Metrics to aggregate; empty means every metric that is a number. Default: empty.
    #[serde(default)]
    pub metrics: Vec<String>,
    /// Aggregates the results of these streams, instead of what devices send. Default: empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub streams: Vec<String>,
    /// Also computes the results from this day or time on, such as `2027-03-01`. Default: unset, which means from now on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<crate::description::Since>,
    /// Only devices of these types; empty means all. Default: empty.
    #[serde(default)]
    pub device_types: Vec<String>,
    /// Only these machines, and those of these lines and areas; empty means all. Default: empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub places: Vec<String>,
    /// Only devices with these attributes; `*` in a value stands for any run of characters. Default: empty.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub attributes: BTreeMap<String, Scalar>,
    /// Only devices within so many meters of a location. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub near: Option<Circle>,
    /// Aggregates to compute. Default: count, sum, min, max, mean.
    #[serde(default = "default_aggregates")]
    pub aggregates: Vec<Aggregate>,
    /// Quantiles to compute, between 0 and 1, accurate to 1 % of the value. Default: empty.
    #[serde(default)]
    pub quantiles: Vec<f64>,
    /// When the window publishes a result. `close`: when the watermark passes its end, and again for late events.
    /// `update`: also while it is open. Default: `close`.
    #[serde(default)]
    pub emit: Emit,
    /// A CEL condition on the event, for example `pressure > 1.0 && state == "running"`. Events for which it is false
    /// are excluded. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub filter: Option<String>,
    /// `good`, `uncertain`, `bad`: events of other qualities are excluded. Default: good and uncertain, or all if the
    /// filter uses `quality`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quality: Option<Vec<Quality>>,
    /// `day`, `week` or `month`, instead of a `size`. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub calendar: Option<Period>,
    /// Time zone of calendar days, such as `Europe/Berlin`. The day on which clocks change has 23 or 25 hours. Default:
    /// UTC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_zone: Option<String>,
    /// What the window needs of the descriptions of devices. [`Roster::of`] makes it.
    #[serde(skip)]
    pub roster: Option<Arc<Roster>>,
}

impl WindowSpec {
    /// Whether it reads the kind of events that a device has: its own, or the results of a stream.
    pub fn takes(&self, plant: &crate::plant::Plant, device: &str) -> bool {
        plant.streams.is_among(&self.streams, device)
    }

    /// Its aggregates and quantiles, as panes name them.
    pub fn aggregate_names(&self) -> Vec<String> {
        let quantiles = self.quantiles.iter().map(|q| format!("p{}", (q * 1e8).round() / 1e6));
        self.aggregates.iter().map(|aggregate| aggregate.name().to_owned()).chain(quantiles).collect()
    }

    /// How long a first answer waits for late events.
    pub fn allowed_lateness(&self) -> Span {
        self.lateness.unwrap_or_default()
    }

    /// `None` unless its keys come from the descriptions of devices.
    pub fn grouping(&self) -> Option<Grouping> {
        match self.by {
            GroupBy::Device | GroupBy::Node | GroupBy::Site => None,
            GroupBy::Type => Some(Grouping::Type),
            GroupBy::Place => Some(Grouping::Place),
            GroupBy::Line => Some(Grouping::Line),
            GroupBy::Area => Some(Grouping::Area),
            GroupBy::Location => Some(Grouping::Location),
            GroupBy::Attribute => Some(Grouping::Attribute(self.attribute.clone().unwrap_or_default())),
        }
    }

    /// Whether the type of a device is not enough to tell its key, or whether it counts.
    pub fn needs_descriptions(&self) -> bool {
        let selects = !self.places.is_empty() || !self.attributes.is_empty() || self.near.is_some();
        selects || self.grouping().is_some_and(|grouping| grouping != Grouping::Type)
    }

    /// The calendar, if the windows are days, weeks or months. `None` when they have a fixed length, or when the time
    /// zone is unknown.
    pub fn calendar(&self) -> Option<Calendar> {
        let of_zone = || self.time_zone.as_ref().and(self.size).and_then(Period::of);
        Calendar::new(self.calendar.or_else(of_zone)?, self.time_zone.as_deref())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum WindowKind {
    #[default]
    Tumbling,
    Sliding,
    Session,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum GroupBy {
    /// One result per device; the device's own watermark.
    #[default]
    Device,
    /// One result per device type; the watermark is the least of its devices that are not idle.
    Type,
    /// One result for the node; the watermark is the least of all devices that are not idle.
    Node,
    /// One result for all nodes of the site, to which each adds a partial pane.
    Site,
    /// Like `type`, for the nearest line or area of each machine.
    Place,
    /// Like `type`, for each line.
    Line,
    /// Like `type`, for the nearest area of each machine.
    Area,
    /// Like `type`, for each location.
    Location,
    /// Like `type`, for each value of an attribute.
    Attribute,
}

impl GroupBy {
    /// The key of all results, if there is only one.
    pub fn only_key(self) -> Option<&'static str> {
        match self {
            GroupBy::Node => Some(super::NODE_KEY),
            GroupBy::Site => Some(super::SITE_KEY),
            _ => None,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Emit {
    #[default]
    Close,
    Update,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Aggregate {
    Count,
    Sum,
    Min,
    Max,
    Mean,
    /// Sample standard deviation: the sum of squares is divided by n − 1.
    Stddev,
    /// Value of the earliest event by event time.
    First,
    /// Value of the latest event by event time.
    Last,
    /// How much a counter rose, also across restarts, wraps and glitches.
    Increase,
    /// How much a counter rose per second.
    Rate,
}

impl Aggregate {
    fn name(self) -> &'static str {
        ["count", "sum", "min", "max", "mean", "stddev", "first", "last", "increase", "rate"][self as usize]
    }
}

fn default_aggregates() -> Vec<Aggregate> {
    vec![Aggregate::Count, Aggregate::Sum, Aggregate::Min, Aggregate::Max, Aggregate::Mean]
}
