//! The model of the plant, and its figures. Times are in epoch milliseconds.

use std::sync::Arc;

use async_trait::async_trait;
use millpond_core::{
    plant::{
        ComputedSpec, Every, Plant, StateKind,
        figures::{Ratios, Totals},
    },
    signal::Doubts,
    time::Timestamp,
};
use millpond_query::corrected::{Mark, View};
use millpond_query::{ApiError, Json, Query, budget::Meter, warnings::Warnings};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::notifications::Test;

#[async_trait]
pub trait PlantApi: Send + Sync {
    fn model(&self) -> Arc<Plant>;

    /// Of the device, metric and range of the query.
    async fn timeline(&self, query: Query) -> Result<Timeline, ApiError>;

    async fn report(&self, asked: ReportQuery) -> Result<Report, ApiError>;

    async fn give_reason(&self, device: &str, reason: &StopReason, by: &str) -> Result<(), ApiError>;

    /// Sends a report about its present or last period.
    async fn test_report(&self, name: &str) -> Result<Vec<Test>, ApiError>;

    /// What a metric would have been in the last events of a device.
    async fn preview(&self, computed: ComputedSpec, device: &str, meter: Meter) -> Result<ComputedPreview, ApiError>;
}

#[derive(Debug, Default, Serialize, JsonSchema)]
pub struct Timeline {
    /// The longest first.
    pub states: Vec<State>,
    /// Start, end and index of the state. Time between them is without data.
    pub stays: Vec<(i64, i64, usize)>,
    pub no_data_s: f64,
    /// The part of the stays in which no reading confirms the value.
    pub assumed_s: f64,
    #[serde(skip_serializing_if = "Doubts::is_empty")]
    pub doubts: Doubts,
    /// There are more than 2,000 stays, so each part of the range has its longest state, or a fault. The seconds are exact.
    pub thinned: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub corrections: Vec<Mark>,
    #[serde(skip_serializing_if = "Warnings::is_empty")]
    pub warnings: Warnings,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct State {
    pub value: String,
    pub label: String,
    pub kind: Option<StateKind>,
    pub seconds: f64,
}

#[derive(Clone, Debug)]
pub struct ReportQuery {
    /// `None`: the whole site.
    pub places: Option<Vec<String>>,
    pub start: Timestamp,
    pub end: Timestamp,
    pub by: Every,
    pub view: View,
    pub meter: Meter,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct Report {
    /// The whole range, as far as it is over.
    #[serde(flatten)]
    pub whole: Period,
    pub periods: Vec<Period>,
    /// The newest 500.
    pub stops: Vec<Stop>,
    /// Of all stops, the longest first.
    pub reasons: Vec<RankedReason>,
    /// The corrections that have changed its figures, up to 100.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub corrections: Vec<Mark>,
    #[serde(skip_serializing_if = "Warnings::is_empty")]
    pub warnings: Warnings,
}

#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "ReportPeriod")]
pub struct Period {
    pub label: String,
    pub start: i64,
    pub end: i64,
    /// First all that was asked for, then each line with its machines.
    pub rows: Vec<Figures>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct Figures {
    /// Of a machine or a place; empty for the site.
    pub name: String,
    pub label: String,
    pub is_machine: bool,
    #[serde(flatten)]
    pub totals: Totals,
    #[serde(flatten)]
    pub ratios: Ratios,
    /// Why the figures may be wrong by one percent or more.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub approximate: Option<String>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct Stop {
    pub device_id: String,
    pub start: i64,
    pub end: i64,
    /// Within shifts, and without breaks.
    pub seconds: f64,
    pub state: String,
    pub kind: StateKind,
    pub reason: Option<String>,
    pub by: Option<String>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct RankedReason {
    /// The label of the state, for stops without a reason.
    pub reason: String,
    pub is_given: bool,
    pub stops: u64,
    pub seconds: f64,
}

/// Holds for the stops that overlap its time.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StopReason {
    pub start: i64,
    pub end: i64,
    /// Up to 200 characters. An empty one removes the reason.
    pub reason: String,
}

#[derive(Debug, Default, Serialize, JsonSchema)]
pub struct ComputedPreview {
    pub points: Vec<(f64, Json)>,
    /// Why some events have no value.
    pub problems: Vec<String>,
}
