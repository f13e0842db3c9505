//! Desired and reported state of devices.

use std::sync::Arc;

use async_trait::async_trait;
use millpond_query::ApiError;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;

use crate::definitions::Conflict;

/// Changes return when they are on disk. Patches are merged according to RFC 7396. The login is charged for the memory
/// of the state that it has changed.
#[async_trait]
pub trait TwinApi: Send + Sync {
    async fn twin(&self, _device: &str) -> Result<Twin, ApiError> {
        Err(ApiError::NoSite)
    }

    async fn set_desired(&self, _login: &Arc<str>, _device: &str, _patch: Value) -> Result<Twin, ApiError> {
        Err(ApiError::NoSite)
    }

    async fn report_state(&self, _login: &Arc<str>, _device: &str, _patch: Value) -> Result<Reported, ApiError> {
        Err(ApiError::NoSite)
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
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
