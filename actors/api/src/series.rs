//! Values of many devices.

use async_trait::async_trait;
use millpond_query::{
    ApiError,
    series::{Series, SeriesQuery, TypePatterns},
    totals::{Totals, TotalsQuery},
    warnings::Listed,
};

/// Queries over many devices.
#[async_trait]
pub trait SeriesApi: Send + Sync {
    /// Aggregates a metric over the devices of each series, by name. Series without values are omitted.
    async fn series(&self, _query: SeriesQuery) -> Result<Listed<Series>, ApiError> {
        Err(ApiError::Unavailable)
    }

    /// Combines devices. `None` when other nodes may have values of the same devices: combine their [series](Self::series).
    async fn totals(&self, _query: TotalsQuery) -> Result<Option<Vec<Totals>>, ApiError> {
        Ok(None)
    }

    /// The device types in their order. A device has the first type with a matching pattern.
    fn device_types(&self) -> Vec<TypePatterns> {
        Vec::new()
    }
}
