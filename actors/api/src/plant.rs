//! The model of the plant, and its figures. Times are in epoch milliseconds.

pub mod production;

use std::{collections::BTreeMap, sync::Arc};

use millpond_core::{
    plant::{ComputedSpec, Every, Plant, StateKind},
    signal::Doubts,
    time::{Span, Timestamp},
};
use millpond_macros::boxed_async;
use millpond_plant::{
    energy::EnergyFigures,
    orders::Progress,
    plausible::Question,
    totals::{Losses, Ratios, Totals},
};
use millpond_query::{
    ApiError, Json, Query,
    budget::Meter,
    corrected::{Mark, View},
    warnings::Warnings,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use self::production::{Entry, EntryChange, EntryList, OrderEntry, Orders};
use crate::notifications::Test;

pub const ALL_SITES: &str = "*";

#[boxed_async]
pub trait PlantApi: Send + Sync {
    fn model(&self) -> Arc<Plant>;

    /// The present state of each of these machines.
    async fn states(&self, machines: &[String], meter: Meter) -> Result<MachineStates, ApiError>;

    /// Of the device, metric and range of the query.
    async fn timeline(&self, query: Query) -> Result<Timeline, ApiError>;

    async fn report(&self, asked: ReportQuery) -> Result<Report, ApiError>;

    /// The same from the shifts that sites have delivered to this cloud. [`ALL_SITES`] compares them.
    async fn report_of_sites(&self, site: &str, tenant: Option<&str>, asked: ReportQuery) -> Result<Report, ApiError>;

    async fn give_reason(&self, device: &str, reason: &StopReason, by: &str) -> Result<(), ApiError>;

    /// These three return the entry with its time.
    async fn choose_product(&self, device: &str, choice: ProductChoice, by: &str) -> Result<ProductChoice, ApiError>;

    async fn enter_scrap(&self, device: &str, entry: ScrapEntry, by: &str) -> Result<ScrapEntry, ApiError>;

    async fn enter_order(&self, device: &str, entry: OrderEntry, by: &str) -> Result<OrderEntry, ApiError>;

    /// Those of a range, and the order and product that were in force at its start. `None`: of the whole site.
    async fn entries(
        &self,
        places: Option<&[String]>,
        start: Timestamp,
        end: Timestamp,
        meter: Meter,
    ) -> Result<EntryList, ApiError>;

    async fn entry(&self, device: &str, id: &str) -> Result<Option<Entry>, ApiError>;

    /// What seems wrong about a new entry, or about a change of the one with this id.
    async fn check_entry(
        &self,
        device: &str,
        id: Option<&str>,
        change: EntryChange,
        by: &str,
        meter: Meter,
    ) -> Result<Vec<Question>, ApiError>;

    async fn change_entry(&self, device: &str, id: &str, change: EntryChange, by: &str) -> Result<Entry, ApiError>;

    /// Returns what it was.
    async fn remove_entry(&self, device: &str, id: &str, by: &str) -> Result<Entry, ApiError>;

    /// The orders that a report has, each with all that has been made for it. `site` is another one than this.
    async fn orders(&self, site: Option<&str>, tenant: Option<&str>, asked: ReportQuery) -> Result<Orders, ApiError>;

    /// Sends a report about its present or last period.
    async fn test_report(&self, name: &str) -> Result<Vec<Test>, ApiError>;

    /// What a metric would have been in the last events of a device.
    async fn preview(&self, computed: ComputedSpec, device: &str, meter: Meter) -> Result<ComputedPreview, ApiError>;
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct MachineStates {
    pub machines: Vec<MachineState>,
    #[serde(skip_serializing_if = "Warnings::is_empty")]
    pub warnings: Warnings,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct MachineState {
    pub device_id: String,
    /// A listed reason can give a stop another kind than its state has.
    pub kind: StateKind,
    /// The label of the state. A machine without data has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state: Option<String>,
    /// A machine without data in the whole running shift has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<i64>,
    /// The state may have begun before `since`. The search ends at the start of the shift for a running machine, seven days
    /// earlier for a fault, and one day earlier for other stops.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_longer: bool,
    /// What an operator has given for the stop.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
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
    pub start: Start,
    pub end: Timestamp,
    pub by: By,
    /// Only the times in which machines made this.
    pub product: Option<String>,
    /// The same for an order.
    pub order: Option<String>,
    pub stops: StopList,
    pub view: View,
    pub meter: Meter,
}

/// Which stops a report lists.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StopList {
    #[default]
    Newest,
    Longest,
    All,
    None,
}

#[derive(Clone, Copy, Debug)]
pub enum Start {
    At(Timestamp),
    /// That of the period which touches this time before the end.
    Last(Span),
    /// The report has only the period that contains the end, or else the last one.
    Period,
}

/// What divides a report.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum By {
    #[default]
    Shift,
    Day,
    Week,
    Month,
    Product,
    Order,
}

impl By {
    /// Whether it divides shifts, instead of adding them up.
    pub fn is_within_shifts(self) -> bool {
        matches!(self, By::Product | By::Order)
    }

    /// The periods to which a range is rounded.
    pub fn every(self) -> Every {
        match self {
            By::Shift | By::Product | By::Order => Every::Shift,
            By::Day => Every::Day,
            By::Week => Every::Week,
            By::Month => Every::Month,
        }
    }
}

impl From<Every> for By {
    fn from(every: Every) -> By {
        match every {
            Every::Shift => By::Shift,
            Every::Day => By::Day,
            Every::Week => By::Week,
            Every::Month => By::Month,
        }
    }
}

#[derive(Debug, Default, Serialize, JsonSchema)]
pub struct Report {
    /// The whole range, as far as it is over.
    #[serde(flatten)]
    pub whole: Period,
    pub periods: Vec<Period>,
    /// The pieces that were made outside all shifts, by day, week or month. They are in no other figure.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub outside: Vec<Period>,
    /// The newest 100 changes of its stored shifts, the newest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub revisions: Vec<Revised>,
    /// What the parameter `stops` asks for. Default: the newest 500, and none with `site`.
    pub stops: Vec<Stop>,
    /// Of all stops, the longest first.
    pub reasons: Vec<RankedReason>,
    /// Of the scrap that was entered with a reason, the most first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub scrap_reasons: Vec<ScrapReason>,
    /// A machine has had an order in the range.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_orders: bool,
    /// By machine and order, as far as they lie in the range.
    #[serde(skip)]
    pub orders: BTreeMap<(String, String), Progress>,
    /// The corrections that have changed its figures, up to 100.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub corrections: Vec<Mark>,
    #[serde(skip_serializing_if = "Warnings::is_empty")]
    pub warnings: Warnings,
}

#[derive(Debug, Default, Serialize, JsonSchema)]
#[schemars(rename = "ReportPeriod")]
pub struct Period {
    pub label: String,
    pub start: i64,
    pub end: i64,
    /// The number of revisions of its shifts.
    pub revision: u64,
    /// All its figures come from stored shifts.
    pub is_stored: bool,
    /// First all that was asked for, then each line with those of its machines that have shifts in the period.
    pub rows: Vec<Figures>,
}

#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Revised {
    pub device_id: String,
    /// Its day and label.
    pub shift: String,
    pub start: i64,
    pub end: i64,
    pub revision: u32,
    pub at: i64,
    pub reason: String,
    pub oee_before: Option<f64>,
    pub oee: Option<f64>,
    pub pieces_before: Option<f64>,
    pub pieces: Option<f64>,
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
    #[serde(flatten)]
    pub energy: EnergyFigures,
    /// Why the figures may be wrong by one percent or more.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub approximate: Option<String>,
    /// Made outside all shifts, and not among `pieces`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pieces_outside: Option<f64>,
    /// The last one of a machine. Only for the whole range, like `losses`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub product: Option<String>,
    /// The same for its order.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub order: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub losses: Option<Losses>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct Stop {
    /// In a report of other sites.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub site: Option<String>,
    pub device_id: String,
    pub start: i64,
    pub end: i64,
    /// Within shifts, and without breaks.
    pub seconds: f64,
    pub state: String,
    pub kind: StateKind,
    pub reason: Option<String>,
    pub by: Option<String>,
    /// It is shorter than the machine's `short_stop`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_short: bool,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct RankedReason {
    /// The label of the state, for stops without a reason.
    pub reason: String,
    pub is_given: bool,
    pub stops: u64,
    pub seconds: f64,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct ScrapReason {
    pub reason: String,
    pub pieces: f64,
}

/// Holds for the stops that overlap its time.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StopReason {
    pub start: i64,
    pub end: i64,
    /// A reason of the plant's list, or up to 200 characters. An empty one removes the reason.
    pub reason: String,
    /// Splits the stop at `start` and `end`, so that the reason holds only between them. An `end` in the future is that of
    /// the stop.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub part: bool,
}

/// Holds until the next choice, or until the machine sends its product.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ProductChoice {
    /// Up to 200 characters. An empty one means none.
    pub product: String,
    /// Default: now.
    #[serde(default)]
    pub at: Option<i64>,
}

/// Replaces the entry of the same login, time and reason, so that a retry counts once.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ScrapEntry {
    /// They are among the machine's pieces, and count besides its counter of scrap.
    pub pieces: f64,
    /// Up to 200 characters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// Default: now.
    #[serde(default)]
    pub at: Option<i64>,
}

#[derive(Debug, Default, Serialize, JsonSchema)]
pub struct ComputedPreview {
    pub points: Vec<(f64, Json)>,
    /// Why some events have no value.
    pub problems: Vec<String>,
    #[serde(skip_serializing_if = "Warnings::is_empty")]
    pub warnings: Warnings,
}
