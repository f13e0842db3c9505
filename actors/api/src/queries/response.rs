//! The response of `GET /v1/query`, for clients. A node writes it piece by piece, without these types.

use std::collections::BTreeMap;

use millpond_core::{signal::Doubt, value::Quality};
use millpond_query::{Summarized, corrected::Mark, warnings::Warnings};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// One series, or several in `series`.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct QueryResponse {
    pub series: Option<Vec<QueryResponse>>,
    /// The device or group of one of several series.
    pub name: Option<String>,
    pub metric: Option<String>,
    /// Each value with its time, in epoch milliseconds.
    pub points: Vec<(f64, Value)>,
    /// The indexes of the points that are not good, in ascending order.
    pub quality: BTreeMap<Quality, Vec<usize>>,
    /// For each point, the share of its step that is known.
    pub known: Vec<f64>,
    pub doubts: Vec<DoubtOfPoint>,
    pub summarized: Vec<Summarized>,
    pub truncated: bool,
    pub cursor: Option<String>,
    pub corrections: Vec<Mark>,
    pub warnings: Warnings,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct DoubtOfPoint {
    /// The index of the point.
    pub point: u32,
    #[serde(flatten)]
    pub doubt: Doubt,
}

impl QueryResponse {
    pub fn all_series(&self) -> &[QueryResponse] {
        self.series.as_deref().unwrap_or(std::slice::from_ref(self))
    }

    /// The quality of the point with an index, unless it is good.
    pub fn quality_of(&self, index: usize) -> Option<Quality> {
        let marked = self.quality.iter().find(|(_, indexes)| indexes.binary_search(&index).is_ok());
        marked.map(|(quality, _)| *quality).filter(|quality| *quality != Quality::Good)
    }
}
