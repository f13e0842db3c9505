//! Routes: desired and reported state of devices.

use millpond_api::{
    devices::Fields,
    instructions::{Action, WithInstruction},
    precondition,
    twins::{Twin, version_of},
};
use millpond_query::ApiError;
use serde_json::{Value, json};

use super::instructions::{AT_SITE, Target};
use crate::{
    Access::{Anyone, Operator, Viewer},
    Call, JsonBody, Problem, Route, endpoint, endpoint_with_body,
};

async fn twin(call: Call) -> Result<Twin, Problem> {
    may_speak_for(&call, true)?;
    let device = call.path("device");
    // A device that logs in at the cloud is not the one of the same name at a site.
    let target = if call.who.may(Viewer) { Target::of(&call, device)? } else { None };
    let twin = match target {
        Some(target) => target.cloud.twin(&target.site, device),
        None => twin_here(&call, device).await?,
    };
    call.set_version(&version_of(&twin.desired));
    Ok(twin)
}

/// The site has no twin of a device that it knows only by its events: a node without peers records no home nodes, and a
/// cloud gets none from a site that shares no state. Such a device has an empty twin.
async fn twin_here(call: &Call, device: &str) -> Result<Twin, ApiError> {
    let found = call.site().twin(device).await;
    // The login of a device must not learn which devices the sites of a cloud have.
    if !matches!(found, Err(ApiError::NotFound(_))) || !call.who.may(Viewer) {
        return found;
    }
    let known = call.node().devices.device(device).await?;
    if known.deleted == Some(true) {
        return found;
    }
    Ok(Twin {
        device_id: known.device_id,
        home: None,
        desired: json!({}),
        reported: json!({}),
        delta: json!({}),
        reported_at: None,
        conflicts: Vec::new(),
    })
}

/// For the audit trail.
async fn desired(call: Call, _: Value) -> Result<Value, ApiError> {
    match Target::of(&call, call.path("device")) {
        Ok(Some(target)) => Ok(target.cloud.wanted(&target.site, call.path("device")).desired.into()),
        _ => Ok(call.site().twin(call.path("device")).await?.desired),
    }
}

async fn desire(call: Call, JsonBody(patch): JsonBody<Fields>) -> Result<WithInstruction<Twin>, Problem> {
    let device = call.path("device");
    let if_match = call.if_match.clone();
    let changed = match Target::of(&call, device)? {
        None => {
            let response = call.site().set_desired(call.who.login.id(), device, patch.into(), if_match).await?;
            WithInstruction { response, instruction: None }
        }
        // The audit trail lets only one change of a twin run at a time.
        Some(target) => {
            precondition::check(if_match.as_deref(), &version_of(&target.cloud.twin(&target.site, device).desired))?;
            let instruction = Some(target.instruct(Action::Desire { device: device.to_owned(), patch }).await?);
            WithInstruction { response: target.cloud.twin(&target.site, device), instruction }
        }
    };
    call.set_version(&version_of(&changed.response.desired));
    Ok(changed)
}

pub(super) fn routes() -> Vec<Route> {
    vec![
        endpoint(
            "get",
            "/v1/devices/{device}/twin",
            Anyone,
            "Returns the desired state and the reported state of a device, and the delta between them.",
            twin,
        )
        .params(const { &[AT_SITE] }),
        endpoint_with_body(
            "patch",
            "/v1/devices/{device}/twin/desired",
            Operator,
            "Merges a patch (RFC 7396) into the desired state. `If-Match` can name the `ETag` of the twin.",
            desire,
        )
        .params(const { &[AT_SITE] })
        .state(desired)
        .after(|twin| twin["desired"].clone()),
        endpoint_with_body(
            "patch",
            "/v1/devices/{device}/twin/reported",
            Anyone,
            "Merges a patch (RFC 7396) into the reported state. Only for the device itself.",
            |call, JsonBody(patch): JsonBody<Fields>| async move {
                may_speak_for(&call, false)?;
                Ok(call.site().report_state(call.who.login.id(), call.path("device"), patch.into()).await?)
            },
        )
        .of_reports(),
    ]
}

/// A device may only use its own twin. Viewers may read all twins.
fn may_speak_for(call: &Call, reads: bool) -> Result<(), Problem> {
    let device = call.path("device");
    let may = call.who.may_send_for(device) || (reads && call.who.may(Viewer));
    if may { Ok(()) } else { Err(call.foreign(device)) }
}
