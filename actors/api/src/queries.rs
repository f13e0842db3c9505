//! Stored events.

use millpond_core::time::Timestamp;
use millpond_macros::boxed_async;
use millpond_query::{
    ApiError, MetricUnits,
    read::Pages,
    scope::Scope,
    series::{Series, SeriesQuery, TypePatterns},
    warnings::{Listed, Warnings},
};

use crate::rules::Preview;

/// Queries over the events of the node, its site and, on a cloud node, the sites.
#[boxed_async]
pub trait QueryApi: Pages {
    /// Aggregates a metric over the devices of each series, by name. Series without values are omitted.
    async fn series(&self, query: SeriesQuery) -> Result<Listed<Series>, ApiError>;

    /// The device types in their order. A device has the first type with a matching pattern.
    fn device_types(&self) -> Vec<TypePatterns>;

    /// The metrics that devices send, with their units, as far as they are known without reading all
    /// events.
    async fn metric_units(&self, scope: &Scope) -> Result<(MetricUnits, Warnings), ApiError>;

    /// The alerts that a rule would have raised.
    async fn preview_rule(&self, rule: &str, start: Timestamp, end: Timestamp) -> Result<Preview, ApiError>;
}
