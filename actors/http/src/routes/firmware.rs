//! Routes: firmware.

use millpond_core::time::Span;
use millpond_query::ApiError;
use serde::Deserialize;
use serde_json::{Value, json};

use super::download;
use crate::{
    Access::{Admin, Anyone, Operator, Viewer},
    Call, JsonBody, Route, endpoint, endpoint_with_body, only, param,
};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Wait {
    wait: Option<Span>,
}

async fn image(call: Call, _: Value) -> Result<Value, ApiError> {
    let mut images = call.node().firmware.overview().images.into_iter().map(|image| image.signed);
    Ok(json!(images.find(|image| image.device_type == call.path("type") && image.version == call.path("version"))))
}

async fn rollout(call: Call, _: Value) -> Result<Value, ApiError> {
    let found = call.node().firmware.overview().rollouts.into_iter().find(|rollout| rollout.id == call.path("id"));
    Ok(only(json!(found), &["type", "firmware_version", "phase", "wave"]))
}

pub(super) fn routes() -> Vec<Route> {
    vec![
        endpoint(
            "get",
            "/v1/ota",
            Viewer,
            "Lists firmware images, and rollouts with their progress.",
            |call| async move { Ok(call.node().firmware.overview()) },
        ),
        endpoint_with_body(
            "post",
            "/v1/ota/pieces",
            Admin,
            "Stores a piece of a firmware image.",
            |call, content| async move { Ok(call.node().firmware.add_piece(content).await?) },
        ),
        endpoint_with_body(
            "post",
            "/v1/ota/images",
            Admin,
            "Adds a signed firmware image whose pieces are stored.",
            |call, JsonBody(image)| async move { Ok(call.node().firmware.add_image(image).await?) },
        )
        .object("ota/images/{type}/{version}")
        .request_fields(&["signed", "public_key"]),
        endpoint("delete", "/v1/ota/images/{type}/{version}", Admin, "Removes a firmware image.", |call| async move {
            Ok(call.node().firmware.remove_image(call.path("type"), call.path("version")).await?)
        })
        .state(image),
        endpoint_with_body(
            "post",
            "/v1/ota/rollout",
            Admin,
            "Starts a rollout of firmware.",
            |call, JsonBody(rollout)| async move { Ok(call.node().firmware.roll_out(rollout).await?) },
        )
        .object("ota/rollout/{id}"),
        endpoint("post", "/v1/ota/rollout/{id}/undo", Operator, "Rolls firmware back.", |call| async move {
            Ok(call.node().firmware.roll_back(call.path("id"), &call.who.login.name).await?)
        })
        .state(rollout),
        endpoint_with_body(
            "post",
            "/v1/devices/{device}/firmware",
            Anyone,
            "Reports the firmware of a device, and returns what it should install. Only for the device itself.",
            |call, JsonBody(report)| async move {
                let (device, Wait { wait }) = (call.path("device"), call.params()?);
                if !call.who.may_send_for(device) {
                    return Err(call.foreign(device));
                }
                let permit = wait.and_then(|_| call.may_wait());
                let wait =
                    wait.filter(|_| permit.is_some()).unwrap_or(Span::ZERO).clamp(Span::ZERO, Span::from_secs(300));
                Ok(call.node().firmware.report(device, report, wait).await?)
            },
        )
        .of_reports()
        .params(const { &[param("wait", "How long to wait for an offer, up to 5m. Default: 0s.")] }),
        download::route(),
    ]
}
