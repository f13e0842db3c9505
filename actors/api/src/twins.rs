//! Desired and reported state of devices.

use std::sync::Arc;

use millpond_macros::boxed_async;
use millpond_query::ApiError;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::definitions::Conflict;

/// Changes return when they are on disk. Patches are merged according to RFC 7396. The login is charged for the memory
/// of the state that it has changed.
#[boxed_async]
pub trait TwinApi: Send + Sync {
    async fn twin(&self, device: &str) -> Result<Twin, ApiError>;

    /// `if_match` names versions of the desired state.
    async fn set_desired(
        &self,
        login: &Arc<str>,
        device: &str,
        patch: Value,
        if_match: Option<String>,
    ) -> Result<Twin, ApiError>;

    async fn report_state(&self, login: &Arc<str>, device: &str, patch: Value) -> Result<Reported, ApiError>;
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Twin {
    pub device_id: String,
    /// The name of the device's home node.
    pub home: Option<String>,
    pub desired: Value,
    pub reported: Value,
    /// The part of `desired` that differs from `reported`.
    pub delta: Value,
    /// Epoch milliseconds of the last report.
    pub reported_at: Option<i64>,
    pub conflicts: Vec<Conflict>,
}

#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Reported {
    pub device_id: String,
    /// Epoch milliseconds; `null` when the report was empty.
    pub reported_at: Option<i64>,
}

/// The version of a desired state, for `If-Match`. It depends only on the values.
pub fn version_of(desired: &Value) -> String {
    format!("{:016x}", millpond_core::ids::device_hash(&desired.to_string()))
}
