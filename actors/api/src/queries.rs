//! Stored events.

pub mod response;

use std::sync::Arc;

use millpond_core::{description::Description, time::Timestamp};
use millpond_macros::boxed_async;
use millpond_query::{
    ApiError, MetricUnits, Query,
    present::Seen,
    read::Pages,
    scope::{DeviceId, Scope},
    series::{Series, SeriesQuery, TypePatterns},
    warnings::{Listed, Warnings},
};

use crate::rules::Preview;

/// Queries over the events of the node, its site and, on a cloud node, the sites.
#[boxed_async]
pub trait QueryApi: Pages {
    /// Aggregates a metric over the devices of each series, by name. Series without values are omitted.
    async fn series(&self, query: SeriesQuery) -> Result<Listed<Series>, ApiError>;

    /// For a query [of the present](Query::of_present), one result for each wish. `None` where an ordinary query has to tell.
    async fn present(&self, query: Query) -> Result<Listed<Option<Seen>>, ApiError> {
        Ok(Listed::complete(vec![None; query.present.len()]))
    }

    /// The device types in their order. A device has the first type with a matching pattern.
    fn device_types(&self) -> Vec<TypePatterns>;

    /// One for each device. That of a device of another site is what the site has shared.
    async fn descriptions(&self, scope: &Scope, devices: &[DeviceId]) -> Result<Vec<Arc<Description>>, ApiError>;

    /// Whether another site has shared any description.
    fn has_descriptions_of_sites(&self) -> bool;

    /// The metrics that devices send, with their units, as far as they are known without reading all
    /// events.
    async fn metric_units(&self, scope: &Scope) -> Result<(MetricUnits, Warnings), ApiError>;

    /// The alerts that a rule would have raised.
    async fn preview_rule(&self, rule: &str, start: Timestamp, end: Timestamp) -> Result<Preview, ApiError>;
}
