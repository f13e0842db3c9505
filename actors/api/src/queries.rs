//! Stored events.

pub mod response;
pub mod scan;

use millpond_core::{plant::clock::Clock, time::Timestamp};
use millpond_macros::boxed_async;
use millpond_query::{
    ApiError, MetricUnits, Query,
    present::Seen,
    read::Source,
    scope::Scope,
    warnings::{Listed, Warnings},
};

use crate::{rules::Preview, streams::StreamPreview};

/// Queries over the events of the node, its site and, on a cloud node, the sites.
#[boxed_async]
pub trait QueryApi: Source {
    /// For a query [of the present](Query::of_present), one result for each wish. `None` where an ordinary query has to tell.
    async fn present(&self, query: Query) -> Result<Listed<Option<Seen>>, ApiError> {
        Ok(Listed::complete(vec![None; query.wishes().len()]))
    }

    /// The names of the types that other sites have described. `None` if they have described nothing.
    fn types_of_sites(&self, _: &Scope) -> Option<Vec<String>> {
        None
    }

    /// The calendars of the plants in a scope, one for each time zone.
    fn clocks(&self, _: &Scope) -> Vec<Clock> {
        Vec::new()
    }

    /// The metrics that devices send, with their units, as far as they are known without reading all
    /// events.
    async fn metric_units(&self, scope: &Scope) -> Result<(MetricUnits, Warnings), ApiError>;

    /// The alerts that a rule would have raised.
    async fn preview_rule(&self, rule: &str, start: Timestamp, end: Timestamp) -> Result<Preview, ApiError>;

    /// The results that a stream would have had.
    async fn preview_stream(&self, stream: &str, start: Timestamp, end: Timestamp) -> Result<StreamPreview, ApiError>;
}
