//! Values of many devices.

use async_trait::async_trait;
use millpond_core::{
    schema::Pattern,
    time::{Span, Timestamp},
};
use serde::{Deserialize, Serialize};

use super::warnings::Listed;
use crate::{
    backend::{AskError, Query, QueryAggregate},
    budget::Meter,
    http::Route,
};

/// The devices of a query, and which of them form a series together.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Selection {
    /// Names, or patterns with `*`. Empty: all devices.
    pub devices: Vec<String>,
    pub device_type: Option<String>,
    pub by: By,
}

/// Which devices form a series.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum By {
    /// All selected devices.
    #[default]
    None,
    /// Those of the same type.
    Type,
    /// Each one.
    Device,
}

/// A range of one metric of many devices.
#[derive(Clone, Debug, PartialEq)]
pub struct SeriesQuery {
    pub selection: Selection,
    /// Metric, range, aggregate and step. `limit` is the maximum number of steps of a series, and `device_id` is unused.
    pub query: Query,
    /// With more series or values than these, the query fails.
    pub series_max: usize,
    pub values_max: usize,
}

/// The aggregated values of some devices.
#[derive(Clone, Debug, PartialEq)]
pub struct Series {
    /// The device or the type; empty for devices without a type, and for all devices.
    pub name: String,
    /// (start of the step in ns, value), in order of time.
    pub points: Vec<(i64, f64)>,
    /// There are more steps than the limit.
    pub truncated: bool,
}

/// Combines devices at several times: for each device a value of the range before the time, then the totals of these.
#[derive(Clone, Debug, PartialEq)]
pub struct TotalsQuery {
    /// By type or all together.
    pub selection: Selection,
    pub tenant: Option<String>,
    pub metric: String,
    pub first: Timestamp,
    pub step: Span,
    pub count: usize,
    /// The range includes its start and excludes the time itself.
    pub range: Span,
    /// `Last`, or any other if `range` is as long as `step`.
    pub aggregate: QueryAggregate,
    pub meter: Meter,
}

/// The totals of a series of devices, by time.
#[derive(Clone, Debug, PartialEq)]
pub struct Totals {
    /// As in [`Series`].
    pub name: String,
    pub at: Vec<Total>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Total {
    /// The devices with a value. Without any, the other fields have no meaning.
    pub count: u32,
    pub sum: f64,
    pub min: f64,
    pub max: f64,
}

/// A device type: its name, and the patterns of its devices' names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TypePatterns {
    pub name: String,
    pub devices: Vec<String>,
}

/// Finds the types of devices.
#[derive(Debug)]
pub struct DeviceTypes(Vec<(String, Vec<Pattern>)>);

impl DeviceTypes {
    pub fn new(types: &[TypePatterns]) -> DeviceTypes {
        let patterns = |of: &TypePatterns| of.devices.iter().map(|pattern| Pattern::new(pattern)).collect();
        DeviceTypes(types.iter().map(|of| (of.name.clone(), patterns(of))).collect())
    }

    /// The first type with a pattern that matches.
    pub fn of(&self, device: &str) -> Option<&str> {
        let is_of = |patterns: &[Pattern]| patterns.iter().any(|pattern| pattern.matches(device));
        self.0.iter().find(|(_, patterns)| is_of(patterns)).map(|(name, _)| name.as_str())
    }
}

/// Queries over many devices.
#[async_trait]
pub trait SeriesApi: Send + Sync {
    /// Aggregates a metric over the devices of each series, by name. Series without values are omitted.
    async fn series(&self, _query: SeriesQuery) -> Result<Listed<Series>, AskError> {
        Err(AskError::Unavailable)
    }

    /// Combines devices. `None` when other nodes may have values of the same devices: combine their [series](Self::series).
    async fn totals(&self, _query: TotalsQuery) -> Result<Option<Vec<Totals>>, AskError> {
        Ok(None)
    }

    /// The device types in their order. A device has the first type with a matching pattern.
    fn device_types(&self) -> Vec<TypePatterns> {
        Vec::new()
    }
}

pub(super) fn routes() -> Vec<Route> {
    Vec::new()
}
