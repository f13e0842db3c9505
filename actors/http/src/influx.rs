//! `/write` and `/api/v2/write`: InfluxDB's line protocol, with the responses that its clients expect.

use std::sync::Arc;

use axum::{
    Extension,
    body::Body,
    extract::State,
    response::{IntoResponse, Response},
};
use hyper::{HeaderMap, StatusCode, header};
use millpond_api::ingest::Receipt;
use millpond_core::admission::Sender;
use millpond_payload::{Delivery, Precision};
use serde::Deserialize;
use serde_json::json;

use crate::{
    Server, body,
    login::Who,
    params::Params,
    problem::{Code, Problem},
    telemetry::{self, Sent},
};

/// Parameters of clients of both versions. They also send a retention policy, an organization and the like, which have
/// no effect here.
#[derive(Deserialize)]
pub(super) struct Write {
    db: Option<String>,
    bucket: Option<String>,
    precision: Option<String>,
    device: Option<String>,
}

pub(super) async fn write(
    State(server): State<Arc<Server>>,
    Extension(who): Extension<Who>,
    Extension(sender): Extension<Sender>,
    Params(params): Params<Write>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    let precision = match params.precision.as_deref() {
        None | Some("") => Precision::Nanoseconds,
        Some(name) => Precision::named(name).ok_or_else(|| {
            told(
                Problem::new(Code::BadParameter).because(format!("`precision` is {name:?}, not ns, us, ms, s, m or h")),
            )
        })?,
    };
    let received = body::receive(&server, (&who, params.device.as_deref()), &headers, body).await.map_err(told)?;
    let conventions = server.node.ingest.conventions();
    let delivery = Delivery {
        device: params.device.as_deref(),
        is_lines: true,
        precision: Some(precision),
        database: params.db.as_deref().or(params.bucket.as_deref()).filter(|name| !name.is_empty()),
        ..Delivery::new(&conventions, server.env.wall())
    };
    let Sent { receipt, rejected, unread, .. } =
        telemetry::send(&server, (&who, sender), &delivery, received).await.map_err(told)?;
    match (receipt, rejected.first()) {
        (Receipt::Refused(refusal), _) => Err(told(Problem::refused(refusal))),
        // InfluxDB's own wording: clients write it to their log, and do not resend the points.
        (Receipt::Stored { .. }, Some(first)) => {
            let error = format!("partial write: {}; dropped={unread}, stored as dead letters", first.detail);
            Err(told(Problem::undecodable(first).because(error)))
        }
        (Receipt::Stored { rejected: 1.., .. }, None) => {
            let error = "partial write: some points were rejected and stored as dead letters";
            Err(told(Problem::new(Code::NothingAccepted).because(error)))
        }
        (Receipt::Stored { .. }, None) => Ok(StatusCode::NO_CONTENT.into_response()),
    }
}

/// Clients of version 2 read `message`, those of version 1 `error`.
fn told(problem: Problem) -> Problem {
    let error = problem.error();
    problem.with("message", error)
}

/// `/ping`: clients call it before they write.
pub(super) async fn ping() -> Response {
    (StatusCode::NO_CONTENT, [("X-Influxdb-Version", concat!("millpond-", env!("CARGO_PKG_VERSION")))]).into_response()
}

#[derive(Deserialize)]
pub(super) struct Query {
    q: Option<String>,
}

/// `/query`: clients of version 1 create their database before they write to it. Here this needs no action.
pub(super) async fn query(Params(params): Params<Query>) -> Result<Response, Problem> {
    let text = params.q.unwrap_or_default();
    if text.trim_start().get(..6).is_some_and(|word| word.eq_ignore_ascii_case("create")) {
        let answer = json!({"results": [{"statement_id": 0}]}).to_string();
        return Ok(([(header::CONTENT_TYPE, "application/json")], answer).into_response());
    }
    Err(told(Problem::new(Code::NotFound).because("InfluxQL is not supported: use GET /v1/query")))
}
