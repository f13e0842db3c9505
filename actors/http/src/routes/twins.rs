//! Routes: desired and reported state of devices.

use millpond_api::devices::Fields;

use crate::{
    Access::{Anyone, Operator, Viewer},
    Call, JsonBody, Problem, Route, endpoint, endpoint_with_body,
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        endpoint(
            "get",
            "/v1/devices/{device}/twin",
            Anyone,
            "Returns the desired state and the reported state of a device, and the delta between them.",
            |call| async move {
                may_speak_for(&call, true)?;
                Ok(call.site().twin(call.path("device")).await?)
            },
        ),
        endpoint_with_body(
            "patch",
            "/v1/devices/{device}/twin/desired",
            Operator,
            "Merges a patch (RFC 7396) into the desired state.",
            |call, JsonBody(patch): JsonBody<Fields>| async move {
                Ok(call.site().set_desired(call.who.login.id(), call.path("device"), patch.into()).await?)
            },
        )
        .state(|call, _| async move { Ok(call.site().twin(call.path("device")).await?.desired) })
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
        .changes_nothing(),
    ]
}

/// A device may only use its own twin. Viewers may read all twins.
fn may_speak_for(call: &Call, reads: bool) -> Result<(), Problem> {
    let device = call.path("device");
    let may = call.who.may_send_for(device) || (reads && call.who.may(Viewer));
    if may { Ok(()) } else { Err(call.foreign(device)) }
}
