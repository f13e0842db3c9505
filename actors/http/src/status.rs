//! Handlers for the state of the node itself.

use std::sync::Arc;

use axum::{
    Extension, Json,
    extract::State,
    response::{IntoResponse, Response},
};
use hyper::{HeaderMap, StatusCode, header};
use millpond_api::overview::{Health, Topic};
use millpond_gateway::listeners::Caller;
use serde_json::Value;

use crate::{Server, login};

/// Stands for the reasons, which name sources, rules, devices and peers.
const WITHHELD: &str = "the reasons need the login of a viewer of the whole node";

pub(super) async fn metrics(State(server): State<Arc<Server>>) -> Response {
    ([(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], server.node.status.metrics()).into_response()
}

/// Whether the process works, possibly degraded. 503 makes a supervisor restart it.
pub(super) async fn healthz(
    State(server): State<Arc<Server>>,
    Extension(caller): Extension<Caller>,
    headers: HeaderMap,
) -> Response {
    let health = health_for(&server, &caller, &headers, "/healthz").await;
    let status = if health.status == "failing" { StatusCode::SERVICE_UNAVAILABLE } else { StatusCode::OK };
    (status, Json(health)).into_response()
}

/// Whether the node accepts traffic. 503 keeps it away.
pub(super) async fn readyz(
    State(server): State<Arc<Server>>,
    Extension(caller): Extension<Caller>,
    headers: HeaderMap,
) -> Response {
    let health = health_for(&server, &caller, &headers, "/readyz").await;
    let status = if health.ready { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    (status, Json(health)).into_response()
}

/// A missing or wrong login changes no status, because probes have none.
async fn health_for(server: &Server, caller: &Caller, headers: &HeaderMap, path: &str) -> Health {
    let health = server.node.status.health().await;
    let has_texts = !health.reasons.is_empty() || health.upgrade.is_some();
    if !has_texts || login::is_viewer_of_node(server, caller, headers, path).await {
        return health;
    }
    let reasons = if health.reasons.is_empty() { Vec::new() } else { vec![Topic::Work.notice(WITHHELD)] };
    Health { reasons, upgrade: None, ..health }
}

pub(super) async fn description() -> Json<Value> {
    Json(crate::openapi_document())
}

/// What clients other than browsers get at `/`.
pub(super) const WELCOME: &str = concat!(
    "Millpond ",
    env!("CARGO_PKG_VERSION"),
    "\n\nOpen this address in a browser for the console.\n\n",
    "GET  /openapi.json    all routes, their parameters and responses\nPOST /v1/telemetry    events in\n",
    "GET  /v1/query        events out\nGET  /v1/tap          live events\nGET  /metrics         for Prometheus\n\n",
    "Guides and reference: the folder docs/ of the distribution.\n"
);
