//! `GET /v1/tap`: live events, one JSON object per line.

use std::sync::Arc;

use axum::{
    body::Body,
    extract::State,
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use futures_util::stream;
use hyper::header;
use millpond_core::time::Span;
use millpond_payload::tap::{Subscription, TapFilter};
use serde::Deserialize;

use crate::{
    Server,
    params::Params,
    problem::{Code, Problem},
};

/// After this time without an event an empty line is sent, so that the node notices when a client has disconnected.
const HEARTBEAT: Span = Span::from_secs(15);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Watch {
    #[serde(alias = "device_id")]
    device: Option<String>,
    metric: Option<String>,
    #[serde(rename = "where")]
    condition: Option<String>,
}

pub(super) async fn tap(State(server): State<Arc<Server>>, Params(watch): Params<Watch>) -> Result<Response, Problem> {
    let filter = TapFilter::new(watch.device, watch.metric, watch.condition.as_deref()).map_err(|error| {
        let place = error.column.map_or(String::new(), |column| format!(" at character {column}"));
        Problem::new(Code::BadParameter).because(format!("`where`{place}: {error}"))
    })?;
    let subscription = server.tap.subscribe(filter).ok_or_else(|| Problem::new(Code::TooManyWatchers))?;
    let lines = stream::unfold((server, subscription), |(server, mut subscription)| async move {
        let lines = next(&server, &mut subscription).await?;
        Some((Ok::<Bytes, std::convert::Infallible>(lines), (server, subscription)))
    });
    Ok(([(header::CONTENT_TYPE, "application/x-ndjson")], Body::from_stream(lines)).into_response())
}

/// The next lines; `None` when the listener closes.
async fn next(server: &Server, subscription: &mut Subscription) -> Option<Bytes> {
    let mut lines = Vec::new();
    let mut heartbeat = server.env.sleep(HEARTBEAT);
    while lines.is_empty() {
        tokio::select! {
            biased;
            () = server.stop.cancelled() => return None,
            dropped = subscription.next(&mut lines) => server.metrics.tap_dropped.inc_by(dropped),
            () = &mut heartbeat => lines.push(b'\n'),
        }
    }
    Some(lines.into())
}
