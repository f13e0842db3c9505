//! Reads series from a node, a site or a cloud, page by page.
//!
//! A [`Plan`] says what to read of a metric. Each of its series becomes a [`Cursor`] over single `values`, over `steps`, or
//! over the points of a `chart`. Steps come from the journals, are joined from their `parts`, or are computed by `folds`.
//! These, like the reports of a plant, get their samples from a [`SampleReader`].

mod chart;
mod cursor;
mod described;
mod devices;
mod folds;
mod parts;
pub mod positions;
mod samples;
mod steps;
mod values;

use std::sync::Arc;

use millpond_core::{correction::Adjustments, description::Description, limits::QUERY_POINTS_MAX, time::Span};
use millpond_macros::boxed_async;

pub use self::described::Wanted;
use self::positions::{Position, Positions};
pub use self::{
    chart::{Chart, Downsample},
    cursor::{Cursor, PAGE_BYTES},
    devices::{Devices, SERIES_MAX, too_many_series},
    samples::{Context, SampleReader},
};
use crate::{
    ApiError, NEWEST_VALUES, Query, QueryAnswer, WHOLE_EVENTS,
    historian::{Fill, Statistic, Steps},
    scope::{DeviceId, Directory, Scope},
    series::{Selection, Series, SeriesQuery, TypePatterns},
    warnings::{Listed, Warnings},
};

/// Answers the queries for one metric of one device.
#[boxed_async]
pub trait Pages: Send + Sync {
    async fn query(&self, query: Query) -> Result<QueryAnswer, ApiError>;

    /// What corrections have added to and scaled in the query's metric of a device, at any time.
    fn adjustments(&self, _device: &str, _: &Query) -> Adjustments {
        Adjustments::default()
    }
}

/// Where the series of a plan come from.
#[boxed_async]
pub trait Source: Pages {
    async fn series(&self, query: SeriesQuery) -> Result<Listed<Series>, ApiError>;

    /// The names of all devices.
    async fn devices(&self, scope: &Scope) -> Result<Listed<String>, ApiError>;

    /// The sites of these devices.
    async fn directory(&self, scope: &Scope, names: &[String]) -> Result<(Directory, Warnings), ApiError>;

    fn device_types(&self) -> Vec<TypePatterns>;

    /// One for each device.
    async fn descriptions(&self, scope: &Scope, devices: &[DeviceId]) -> Result<Vec<Arc<Description>>, ApiError>;

    async fn sleep(&self, pause: Span);
}

/// What to read of each metric.
pub struct Plan {
    pub source: Arc<dyn Source>,
    /// For single values in ascending order, without a device. Its limit is the share of one metric.
    pub query: Query,
    /// The share of one metric in the memory for pages.
    pub page_bytes: usize,
    pub newest_first: bool,
    /// Single values begin with the last one before the range.
    pub with_previous: bool,
    pub gap_max: Option<Span>,
    pub steps: Option<Steps>,
    pub fill: Option<Fill>,
    pub chart: Option<Chart>,
    /// Where an earlier response has ended.
    pub resumed: Option<Positions>,
}

impl Plan {
    /// The series of the metric of its query.
    pub async fn read(&self, devices: &Devices) -> Result<Listed<Cursor>, ApiError> {
        match &self.steps {
            Some(steps) => steps::read(self, steps, devices).await,
            None => values::read(self, devices).await,
        }
    }

    /// The steps of each series, from the journals.
    async fn series(&self, selection: &Selection, query: &Query) -> Result<Listed<Series>, ApiError> {
        let selection = selection.clone();
        let asked =
            SeriesQuery { selection, query: query.clone(), series_max: SERIES_MAX, values_max: QUERY_POINTS_MAX };
        self.source.series(asked).await
    }

    /// The query for the single values of a device, with their quality.
    fn values_of(&self, device: &DeviceId) -> Query {
        let marks_quality = !is_of_events(&self.query.metric);
        Query { marks_quality, ..device.query(&self.query) }
    }

    /// The last point of a series in earlier responses.
    fn position(&self, series: &str) -> Option<Position> {
        self.resumed.as_ref()?.of(series, &self.query.metric)
    }

    /// Whether earlier responses had all points of a series.
    fn is_finished(&self, series: &str) -> bool {
        self.resumed.is_some() && self.position(series).is_none()
    }

    pub fn has_states(&self) -> bool {
        self.steps.as_ref().is_some_and(|steps| steps.statistic == Statistic::TimeInState)
    }
}

/// Whether a name stands for all metrics of a device.
pub fn is_of_events(metric: &str) -> bool {
    [WHOLE_EVENTS, NEWEST_VALUES].contains(&metric)
}
