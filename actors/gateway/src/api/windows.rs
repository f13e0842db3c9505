//! Results of windows, and events that came too late for them.
//!
//! Fields are in alphabetical order, which is the order in the responses.

use std::collections::BTreeMap;

use millpond_core::{time::Timestamp, window};
use millpond_query::warnings::{Listed, Warnings};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Number;

use super::other_sites::{OfSite, Question};
use crate::{
    backend::PanesAsked,
    http::{Access::Viewer, At, END, LIMIT, Limited, Param, Route, SITE, START, TENANT, endpoint, limit, param},
};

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
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Pane {
    /// Epoch milliseconds.
    pub end: i64,
    /// The device or the device type; empty for the whole node.
    pub key: String,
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

/// The aggregates of a metric that the window computes.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Aggregates {
    /// Number of finite values.
    pub count: u64,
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
    #[serde(skip_serializing_if = "Vec::is_empty")]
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
    pub window: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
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

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PanesOf {
    key: Option<String>,
    tenant: Option<String>,
    start: Option<At>,
    end: Option<At>,
    limit: Option<usize>,
    site: Option<String>,
}

const KEY: Param = param("key", "Only panes of this key: a device, a device type, or empty for the whole node.");

pub(super) fn routes() -> Vec<Route> {
    vec![
        endpoint(
            "get",
            "/v1/windows/{window}",
            Viewer,
            "Lists the newest revision of each pane of a window, newest first.",
            |call| async move {
                let PanesOf { key, tenant, start, end, limit: lines, site } = call.params()?;
                let tenant = call.who.tenant_here(tenant, site.as_deref())?;
                let (start, end): (Option<Timestamp>, _) = (start.map(|start| start.0), end.map(|end| end.0));
                let (window, limit) = (call.path("window").to_owned(), limit(lines));
                if let Some(site) = &site {
                    let question = Question::Panes { window, key, start, end, limit };
                    return Ok(OfSite::Other(call.site()?.query_other_site(site, question).await?));
                }
                let asked = PanesAsked { window: window.clone(), key, tenant, start, end, limit, meter: call.meter()? };
                let Listed { items: panes, warnings } = call.node().window(asked).await?;
                Ok(OfSite::Own(Panes { panes, warnings, window }))
            },
        )
        .params(const { &[KEY, START, END, LIMIT, SITE, TENANT] })
        .of_tenants(),
        endpoint(
            "get",
            "/v1/windows/{window}/late",
            Viewer,
            "Lists events that arrived too late for a window, newest first.",
            |call| async move {
                let asked: Limited = call.params()?;
                let window = call.path("window").to_owned();
                Ok(LateEvents { late: call.node().late(&window, asked.limit()).await?, window })
            },
        )
        .params(const { &[LIMIT] }),
    ]
}
