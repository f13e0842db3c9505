//! Handlers for the state of the node itself.

use std::sync::Arc;

use axum::{
    Json,
    extract::State,
    response::{IntoResponse, Response},
};
use hyper::{StatusCode, header};
use serde_json::Value;

use crate::Server;

pub(super) async fn metrics(State(server): State<Arc<Server>>) -> Response {
    ([(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], server.node.status.metrics()).into_response()
}

/// Whether the process works, possibly degraded. 503 makes a supervisor restart it.
pub(super) async fn healthz(State(server): State<Arc<Server>>) -> Response {
    let health = server.node.status.health().await;
    let status = if health.status == "failing" { StatusCode::SERVICE_UNAVAILABLE } else { StatusCode::OK };
    (status, Json(health)).into_response()
}

/// Whether the node accepts traffic. 503 keeps it away.
pub(super) async fn readyz(State(server): State<Arc<Server>>) -> Response {
    let health = server.node.status.health().await;
    let status = if health.ready { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    (status, Json(health)).into_response()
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
