//! Results of windows, and events that came too late for them.
//!
//! Fields are in alphabetical order, which is the order in the responses.

use std::collections::BTreeMap;

use millpond_core::{time::Timestamp, window};
use millpond_macros::boxed_async;
use millpond_query::{
    ApiError,
    budget::Meter,
    warnings::{Listed, Warnings},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Number;

/// Panes of a window.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Panes {
    /// The newest revision of each pane, newest first.
    pub panes: Vec<Pane>,
    #[serde(default, skip_serializing_if = "Warnings::is_empty")]
    pub warnings: Warnings,
    pub window: String,
}

/// The result of a window for one key, from `start` (inclusive) to `end` (exclusive).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Pane {
    /// Epoch milliseconds.
    pub end: i64,
    /// The device or the device type; empty for the whole node.
    pub key: String,
    /// On a cloud node: the first of the sites and cells that this total may lack at present.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lacks: Vec<String>,
    /// By name. A pane without metrics withdraws the one before it: a session became part of a longer one.
    pub metrics: BTreeMap<String, Aggregates>,
    /// The pane is preliminary: more events may come.
    pub open: bool,
    /// Counted from 0. The highest one applies.
    pub revision: u32,
    /// Epoch milliseconds.
    pub start: i64,
    pub window: String,
}

/// A site or a cell whose panes a cloud may lack.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Lack {
    /// Only panes that end after this time, in epoch milliseconds.
    pub after: Option<i64>,
    /// `CELL/SITE` for the site of a cell.
    pub site: String,
    pub why: String,
    pub window: String,
}

/// The aggregates of a metric that the window computes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Aggregates {
    /// Number of finite values.
    pub count: u64,
    /// Why `increase` and `rate` may be wrong.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub doubts: Vec<millpond_core::signal::Reason>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first: Option<Number>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub increase: Option<Number>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last: Option<Number>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max: Option<Number>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mean: Option<Number>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub min: Option<Number>,
    /// Pairs of quantile and value, such as `[0.99, 21.5]`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub quantiles: Vec<(f64, f64)>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate: Option<Number>,
    /// Number of values that were not finite. Missing when there were none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub skipped: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stddev: Option<Number>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sum: Option<Number>,
}

/// Late events of a window, newest first.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct LateEvents {
    pub late: Vec<LateEvent>,
    #[serde(skip_serializing_if = "Warnings::is_empty")]
    pub warnings: Warnings,
    pub window: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LateEvent {
    pub device: String,
    /// The key of the panes that the event would have been in.
    pub key: String,
    /// The metrics that the window aggregates.
    pub metrics: BTreeMap<String, f64>,
    /// Epoch milliseconds.
    pub ts: i64,
    pub window: String,
}

impl Pane {
    /// An estimate of the memory for a pane in this form, and for its JSON.
    pub fn memory_bytes(pane: &window::Pane) -> usize {
        // A map has space for at least 11 entries.
        let entries = pane.metrics.len().next_multiple_of(11);
        entries * size_of::<(String, Aggregates)>() + (1 + pane.metrics.len()) * 200
    }
}

impl From<&window::Pane> for Pane {
    fn from(pane: &window::Pane) -> Pane {
        Pane {
            end: pane.end.as_millis(),
            key: pane.key.clone(),
            lacks: Vec::new(),
            metrics: pane.metrics.iter().map(|metric| (metric.name.clone(), metric.into())).collect(),
            open: pane.open,
            revision: pane.revision,
            start: pane.start.as_millis(),
            window: pane.window.clone(),
        }
    }
}

impl From<&window::PaneMetric> for Aggregates {
    fn from(metric: &window::PaneMetric) -> Aggregates {
        use window::Aggregate;
        // Integers that an `f64` cannot hold are kept apart.
        let number = |aggregate: Aggregate, value: Option<f64>| {
            let whole = metric.integers.iter().find(|(of, _)| *of == aggregate).map(|(_, whole)| Number::from(*whole));
            whole.or_else(|| value.and_then(Number::from_f64))
        };
        Aggregates {
            count: metric.count,
            doubts: metric.doubts.clone(),
            first: number(Aggregate::First, metric.first),
            increase: number(Aggregate::Increase, metric.increase),
            last: number(Aggregate::Last, metric.last),
            max: number(Aggregate::Max, metric.max),
            mean: number(Aggregate::Mean, metric.mean),
            min: number(Aggregate::Min, metric.min),
            quantiles: metric.quantiles.clone(),
            rate: number(Aggregate::Rate, metric.rate),
            skipped: Some(metric.skipped).filter(|skipped| *skipped > 0),
            stddev: number(Aggregate::Stddev, metric.stddev),
            sum: number(Aggregate::Sum, metric.sum),
        }
    }
}

impl From<&window::LateEvent> for LateEvent {
    fn from(event: &window::LateEvent) -> LateEvent {
        LateEvent {
            device: event.device.clone(),
            key: event.key.clone(),
            metrics: event.metrics.iter().cloned().collect(),
            ts: event.time.as_millis(),
            window: event.window.clone(),
        }
    }
}

/// Selects panes of a window. Unset fields do not restrict the result.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct PaneQuery {
    pub window: String,
    pub key: Option<String>,
    /// On a cloud node: the tenant of the panes' sites.
    pub tenant: Option<String>,
    /// Panes that start at this time or later.
    pub start: Option<Timestamp>,
    /// Panes that end at this time or earlier.
    pub end: Option<Timestamp>,
    pub limit: usize,
    #[serde(skip)]
    pub meter: Meter,
}

impl PaneQuery {
    /// Whether a pane matches, apart from its tenant.
    pub fn selects(&self, pane: &window::Pane) -> bool {
        pane.window == self.window
            && self.key.as_ref().is_none_or(|key| pane.key == *key)
            && self.start.is_none_or(|start| pane.start >= start)
            && self.end.is_none_or(|end| pane.end <= end)
    }
}

/// The results of windows.
#[boxed_async]
pub trait WindowApi: Send + Sync {
    /// Newest revision of each pane of a window, newest first. With a `site`, the window is that site's.
    async fn window(&self, site: Option<&str>, asked: PaneQuery) -> Result<Listed<Pane>, ApiError>;

    /// Late events of a window, newest first.
    async fn late(&self, name: &str, limit: usize) -> Result<Listed<LateEvent>, ApiError>;
}
