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

use millpond_core::{correction::Adjustments, limits::QUERY_POINTS_MAX, time::Span};
use millpond_macros::boxed_async;

pub use self::described::Wanted;
use self::positions::{Position, Positions};
pub use self::{
    chart::{Chart, Downsample},
    cursor::{Cursor, PAGE_BYTES},
    devices::{Devices, SERIES_MAX, too_many_series},
    folds::{SeriesOfScan, fold_each},
    samples::{Context, SampleReader},
};
use crate::{
    ApiError, Form, Query, QueryAnswer,
    historian::{Fill, Statistic, Steps},
    scan::Page,
    scope::{Catalogue, DeviceId},
    series::{Selection, Series, SeriesQuery},
    warnings::Listed,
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
pub trait Source: Pages + Catalogue {
    /// Aggregates a metric over the devices of each series, by name. Series without values are omitted.
    async fn series(&self, query: SeriesQuery) -> Result<Listed<Series>, ApiError>;

    /// The first page of a [scan](crate::scan).
    async fn scan(&self, query: Query) -> Result<Page, ApiError>;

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
    /// With more series than these, plain steps fail.
    pub series_max: usize,
}

impl Plan {
    /// For all steps of the query's range.
    pub fn of_steps(source: Arc<dyn Source>, query: Query, steps: Steps) -> Plan {
        Plan {
            source,
            query: Query { limit: QUERY_POINTS_MAX, ..query },
            page_bytes: PAGE_BYTES,
            newest_first: false,
            with_previous: false,
            gap_max: None,
            steps: Some(steps),
            fill: None,
            chart: None,
            resumed: None,
            series_max: usize::MAX,
        }
    }

    /// The series of the metric of its query.
    pub async fn read(&self, devices: &Devices) -> Result<Listed<Cursor>, ApiError> {
        match &self.steps {
            Some(steps) => steps::read(self, steps, devices).await,
            None => values::read(self, devices).await,
        }
    }

    /// The steps of a plain aggregate, for those series that have numbers.
    ///
    /// # Errors
    /// When a search fails or exceeds its budget.
    pub async fn read_numbers(&self, devices: &Devices) -> Result<Listed<Cursor>, ApiError> {
        match &self.steps {
            Some(steps @ Steps { statistic: Statistic::Plain(aggregate), .. }) => {
                steps::of_numbers(self, steps, *aggregate, devices, self.query.limit, false).await
            }
            _ => self.read(devices).await,
        }
    }

    /// The steps of each series, from the journals.
    async fn series(&self, selection: &Selection, query: &Query) -> Result<Listed<Series>, ApiError> {
        let selection = selection.clone();
        let asked =
            SeriesQuery { selection, query: query.clone(), series_max: self.series_max, values_max: QUERY_POINTS_MAX };
        self.source.series(asked).await
    }

    /// The query for the single values of a device, with their quality.
    fn values_of(&self, device: &DeviceId) -> Query {
        let form = if self.query.form == Form::Events { Form::Events } else { Form::MarkedPoints };
        Query { form, ..device.query(&self.query) }
    }

    /// The last point of a series in earlier responses.
    fn position(&self, series: &str) -> Option<Position> {
        self.resumed.as_ref()?.of(series, self.query.metric())
    }

    /// Whether earlier responses had all points of a series.
    fn is_finished(&self, series: &str) -> bool {
        self.resumed.is_some() && self.position(series).is_none()
    }

    pub fn has_states(&self) -> bool {
        self.steps.as_ref().is_some_and(|steps| steps.statistic == Statistic::TimeInState)
    }
}
