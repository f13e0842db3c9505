//! Desired and reported state of devices.

use std::sync::Arc;

use async_trait::async_trait;
use millpond_query::AskError;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;

use super::{definitions::Conflict, devices::Fields};
use crate::http::{
    Access::{Anyone, Operator, Viewer},
    Call, JsonBody, Problem, Route, endpoint, endpoint_with_body,
};

/// Changes return when they are on disk. Patches are merged according to RFC 7396. The login is charged for the memory
/// of the state that it has changed.
#[async_trait]
pub trait TwinApi: Send + Sync {
    async fn twin(&self, _device: &str) -> Result<Twin, AskError> {
        Err(AskError::NoSite)
    }

    async fn set_desired(&self, _login: &Arc<str>, _device: &str, _patch: Value) -> Result<Twin, AskError> {
        Err(AskError::NoSite)
    }

    async fn report_state(&self, _login: &Arc<str>, _device: &str, _patch: Value) -> Result<Reported, AskError> {
        Err(AskError::NoSite)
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

pub(super) fn routes() -> Vec<Route> {
    vec![
        endpoint(
            "get",
            "/v1/devices/{device}/twin",
            Anyone,
            "Returns the desired state and the reported state of a device, and the delta between them.",
            |call| async move {
                may_speak_for(&call, true)?;
                Ok(call.site()?.twin(call.path("device")).await?)
            },
        ),
        endpoint_with_body(
            "patch",
            "/v1/devices/{device}/twin/desired",
            Operator,
            "Merges a patch (RFC 7396) into the desired state.",
            |call, JsonBody(patch): JsonBody<Fields>| async move {
                Ok(call.site()?.set_desired(call.who.login.id(), call.path("device"), patch.into()).await?)
            },
        )
        .state(|call, _| async move { Ok(call.node().site()?.twin(call.path("device")).await?.desired) })
        .after(|twin| twin["desired"].clone()),
        endpoint_with_body(
            "patch",
            "/v1/devices/{device}/twin/reported",
            Anyone,
            "Merges a patch (RFC 7396) into the reported state. Only for the device itself.",
            |call, JsonBody(patch): JsonBody<Fields>| async move {
                may_speak_for(&call, false)?;
                Ok(call.site()?.report_state(call.who.login.id(), call.path("device"), patch.into()).await?)
            },
        )
        .changes_nothing(),
    ]
}

/// A device may only use its own twin. Viewers may read all twins.
fn may_speak_for(call: &Call, reads: bool) -> Result<(), Problem> {
    let device = call.path("device");
    let may = call.who.may_send_for(device) || (reads && call.who.may(Viewer));
    if may { Ok(()) } else { Err(call.foreign(device)) }
}
