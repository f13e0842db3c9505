//! `POST /v1/telemetry`: stores events, and responds when they are on disk.

use std::sync::Arc;

use axum::{
    Extension,
    body::Body,
    extract::State,
    response::{IntoResponse, Response},
};
use hyper::{HeaderMap, header};
use millpond_api::ingest::{ConnectionGuard, Receipt, Refusal, Source, Submission};
use millpond_core::{
    admission::Sender,
    dead_letter::{DeadLetter, PayloadFormat},
    time::Span,
};
use millpond_gateway::auth::{Auth, Login};
use millpond_payload::{Decoded, Delivery, Inbound, PayloadDecoder, PayloadError, Rejected, Zone};
use serde::Deserialize;
use tokio::sync::oneshot;

use crate::{
    Server,
    body::{self, Received},
    login::Who,
    params::Params,
    problem::{Code, Problem},
};

const LISTENER: &str = "http";
const AVRO_FILES: [&str; 2] = ["application/avro", "application/x-avro-container"];
/// How long a request waits until its events are stored, also on other nodes if the site requires that.
const RECEIPT_WAIT: Span = Span::from_secs(30);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Telemetry {
    /// The device of all events in the body.
    device: Option<String>,
    /// The metric, when the body is one value.
    metric: Option<String>,
    /// Time zone of times without an offset.
    tz: Option<String>,
    /// The format by which the body is read.
    format: Option<String>,
    /// The events are records of the past: one whose time cannot be right is rejected, and gets no other time.
    #[serde(default)]
    keep_times: bool,
}

pub(super) async fn post(
    State(server): State<Arc<Server>>,
    Extension(who): Extension<Who>,
    Extension(sender): Extension<Sender>,
    Params(params): Params<Telemetry>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    let conventions = server.node.ingest.conventions();
    let named = Delivery {
        format_name: params.format.as_deref(),
        device: params.device.as_deref(),
        ..Delivery::new(&conventions, server.env.wall())
    };
    let format = format(&headers, &named)?;
    let zone = match params.tz.as_deref() {
        None => None,
        Some(name) => Some(Zone::named(name).ok_or_else(|| {
            Problem::new(Code::BadParameter).because(format!("`tz` is {name:?}, not a time zone such as Europe/Berlin"))
        })?),
    };
    let received = body::receive(&server, (&who, params.device.as_deref()), &headers, body).await?;
    let delivery = Delivery {
        format,
        metric: params.metric.as_deref(),
        zone: zone.as_ref(),
        received: server.env.wall(),
        keeps_times: params.keep_times,
        ..named
    };
    let sent = send(&server, (&who, sender), &delivery, received).await?;
    match (&sent.receipt, sent.rejected.first()) {
        (Receipt::Stored { .. }, Some(error)) if sent.rows == 0 => Err(Problem::undecodable(error)),
        _ => answer(&server, sent.receipt),
    }
}

/// The outcome of a body.
pub(super) struct Sent {
    pub receipt: Receipt,
    /// Number of events that could be read. The others are stored as dead letters, for the reasons in `rejected`.
    pub rows: usize,
    pub rejected: Vec<PayloadError>,
    /// Number of events that could not be read.
    pub unread: u64,
}

/// Decodes a body and submits it to the node.
///
/// # Errors
/// When the login may not send for one of the devices, or a schema cannot be fetched. Then nothing was stored.
pub(super) async fn send(
    server: &Server,
    (who, sender): (&Who, Sender),
    delivery: &Delivery<'_>,
    received: Received,
) -> Result<Sent, Problem> {
    let mut decoder = PayloadDecoder::new();
    let checked = |decoded: Decoded, batches: Vec<Inbound>| {
        if let Some(rejected) = decoded.rejected.first().filter(|_| decoded.is_outage) {
            return Err(Problem::new(Code::Unavailable).because(rejected.error.detail.clone()));
        }
        let foreign = delivery.device.filter(|device| !who.may_send_for(device)).map(ToOwned::to_owned);
        match foreign.or_else(|| foreign_device(who, &batches)) {
            Some(device) => Err(who.foreign(server, &device)),
            None => Ok((decoded, batches)),
        }
    };
    let first = decoder.fetch_and_decode(delivery, &received.bytes).await;
    let (mut decoded, mut batches) = checked(first, decoder.finish())?;
    if !decoded.undecided.is_empty() {
        decoded.undecided.retain(|name| who.may_send_for(&name.device));
        if let Err(refusal) = server.node.ingest.decide_names(&decoded.undecided).await {
            return Ok(Sent {
                receipt: Receipt::Refused(refusal),
                rows: decoded.rows,
                rejected: Vec::new(),
                unread: 0,
            });
        }
        (decoded, batches) = checked(decoder.decode(delivery, &received.bytes), decoder.finish())?;
    }
    if delivery.keeps_times {
        batches.iter_mut().for_each(Inbound::fix_times);
    }
    server.metrics.malformed.inc_by(u64::from(!decoded.rejected.is_empty()));
    let rejected = decoded.rejected.iter().map(|rejected| rejected.error.clone()).collect();
    let unread = decoded.rejected.iter().map(|rejected| rejected.events as u64).sum();
    let letters: Vec<DeadLetter> =
        decoded.rejected.into_iter().map(|rejected| dead_letter(who, delivery, rejected)).collect();
    let source = Source { login: who.login.name.clone(), listener: LISTENER, sender: Some(sender) };
    let count = letters.len() as u64;
    let mut receipt = submit(server, source, batches, letters, received).await?;
    if let Receipt::Stored { rejected, .. } = &mut receipt {
        // The node counts dead letters, and one of them may have many events.
        *rejected += unread - count;
    }
    Ok(Sent { receipt, rows: decoded.rows, rejected, unread })
}

/// The format that the request names. It is guessed when there is no content type, or one that programs such as curl
/// set by default.
fn format(headers: &HeaderMap, named: &Delivery<'_>) -> Result<PayloadFormat, Problem> {
    if let Some(name) = named.format_name {
        let unknown = || Problem::new(Code::BadParameter).because(format!("there is no format {name:?}"));
        return named.conventions.formats().get(name).map(|_| PayloadFormat::Unknown).ok_or_else(unknown);
    }
    let Some(value) = headers.get(header::CONTENT_TYPE) else { return Ok(PayloadFormat::Unknown) };
    let value = String::from_utf8_lossy(value.as_bytes());
    let kind = value.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
    Ok(match kind.as_str() {
        "application/json" | "text/json" => PayloadFormat::Json,
        // SenML, CloudEvents and other formats based on JSON.
        kind if kind.ends_with("+json") => PayloadFormat::Json,
        "application/x-ndjson" | "application/ndjson" | "application/jsonl" | "application/x-jsonlines" => {
            PayloadFormat::Ndjson
        }
        "application/msgpack" | "application/x-msgpack" | "application/vnd.msgpack" => PayloadFormat::Msgpack,
        "application/cbor" | "application/cbor-seq" | "application/senml+cbor" => PayloadFormat::Unknown,
        "application/x-millpond-block" => PayloadFormat::Block,
        "" | "application/x-www-form-urlencoded" | "application/octet-stream" | "text/plain" => PayloadFormat::Unknown,
        kind if kind.contains("protobuf") || kind.contains("avro") => {
            // A file of Avro has its schema in it.
            if named.declared_format().is_none() && !AVRO_FILES.contains(&kind) {
                let error = format!("the content type {kind:?} needs a schema: add ?format=NAME");
                return Err(Problem::new(Code::UnknownFormat).because(error));
            }
            PayloadFormat::Unknown
        }
        _ => {
            let error = format!("the content type {kind:?} is not supported");
            return Err(Problem::new(Code::UnknownFormat).because(error));
        }
    })
}

/// Whether a replay may store events of `device` from a dead letter. This listener checks the login for each device in a
/// payload, which it could not do for one that it could not read. At other listeners the topic permits all of them.
pub(crate) fn may_replay(auth: &Auth, letter: &DeadLetter, device: &str) -> bool {
    if letter.listener != LISTENER || !letter.device.is_empty() {
        return true;
    }
    // A dead letter has only the name of its login. One that the configuration does not have counts as a device.
    match auth.user(&letter.login) {
        Some(login) => login.may_send_for(device),
        None => letter.login == device || *Login::anonymous().name == letter.login,
    }
}

/// The first device for which the login may not send.
fn foreign_device(who: &Who, batches: &[Inbound]) -> Option<String> {
    let mut last: Option<&str> = None;
    for inbound in batches {
        for run in inbound.batch.runs() {
            let device = inbound.batch.device(run);
            if last != Some(device) && !who.may_send_for(device) {
                return Some(device.to_owned());
            }
            last = Some(device);
        }
    }
    None
}

async fn submit(
    server: &Server,
    source: Source,
    batches: Vec<Inbound>,
    dead_letters: Vec<DeadLetter>,
    received: Received,
) -> Result<Receipt, Problem> {
    let (receipt, told) = oneshot::channel();
    // Dropped with the request when the client disconnects.
    let line = ConnectionGuard::default();
    server.node.ingest.submit(Submission {
        batches,
        dead_letters,
        source,
        received: server.env.wall(),
        credit: Some(received.credit),
        receipt,
        keeper: Some(line.keeper()),
        is_polled: false,
        traces: received.trace.into_iter().collect(),
    });
    match server.env.timeout(RECEIPT_WAIT, told).await {
        // The node drops a receipt without a result only when the shard that held the submission has failed.
        Ok(receipt) => Ok(receipt.unwrap_or(Receipt::Refused(Refusal::Failed))),
        Err(_) => Err(Problem::new(Code::NotConfirmed)),
    }
}

fn answer(server: &Server, receipt: Receipt) -> Result<Response, Problem> {
    let (accepted, duplicates, rejected) = match receipt {
        Receipt::Stored { accepted, duplicates, rejected } => (accepted, duplicates, rejected),
        Receipt::Refused(refusal) => return Err(Problem::refused(refusal)),
    };
    for (outcome, count) in [("accepted", accepted), ("duplicate", duplicates), ("rejected", rejected)] {
        server.metrics.events.with_label_values(&[outcome]).inc_by(count);
    }
    if accepted == 0 && rejected > 0 {
        let problem = Problem::new(Code::NothingAccepted);
        return Err(problem.with("accepted", accepted).with("duplicates", duplicates).with("rejected", rejected));
    }
    Ok(axum::Json(millpond_api::ingest::EventCounts { accepted, duplicates, rejected }).into_response())
}

fn dead_letter(who: &Who, delivery: &Delivery<'_>, rejected: Rejected) -> DeadLetter {
    let Rejected { error, format, payload, remembered, events: _ } = rejected;
    DeadLetter {
        received: delivery.received,
        reason: error.reason,
        detail: error.detail,
        device: delivery.device.unwrap_or_default().to_owned(),
        login: who.login.name.to_string(),
        listener: LISTENER.into(),
        format,
        payload,
        remembered,
    }
}
