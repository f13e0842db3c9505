//! Sends events to a node.

use std::{collections::BTreeMap, sync::Arc};

use hyper::StatusCode;
use millpond_api::{dead_letters::DeadLetters, ingest::EventCounts};
use millpond_client::{
    http::{HttpError, query_string},
    node::HttpClient,
};
use millpond_core::{
    backoff::Backoff,
    batch::{Batch, Metric, Shape},
    block,
    limits::{BLOCK_BYTES_TARGET, METRICS_PER_EVENT_MAX},
    value::Quality,
};
use millpond_env::Env;
use serde::Deserialize;

use super::events::{Event, Metrics};

/// Counts of events by their outcome at the node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub stored: u64,
    /// The node had them already.
    pub repeated: u64,
    pub rejected: u64,
}

impl std::ops::AddAssign for Counts {
    fn add_assign(&mut self, more: Counts) {
        self.stored += more.stored;
        self.repeated += more.repeated;
        self.rejected += more.rejected;
    }
}

/// For a block that the node cannot accept yet. All retries together take two to four minutes.
const RETRIES_MAX: u32 = 9;

/// Sends events, and returns when they are on disk or rejected.
///
/// # Errors
/// When the node cannot be reached or cannot accept them. Some of them may be stored then.
pub async fn send(env: &Env, client: &HttpClient, metrics: &Metrics, events: &[Event]) -> Result<Counts, HttpError> {
    send_batches(env, client, &batches(metrics, events)).await
}

/// The same for events that are in columns already.
///
/// # Errors
/// As for [`send`].
pub async fn send_batches(env: &Env, client: &HttpClient, batches: &[Batch]) -> Result<Counts, HttpError> {
    let mut counts = Counts::default();
    for batch in batches {
        for block in block::encode_split(batch, BLOCK_BYTES_TARGET) {
            counts += send_block(env, client, block.into()).await?;
        }
    }
    Ok(counts)
}

async fn send_block(env: &Env, client: &HttpClient, block: bytes::Bytes) -> Result<Counts, HttpError> {
    let mut retries = env.retries(Backoff::PATIENT);
    loop {
        let answer =
            client.post_bytes("/v1/telemetry?keep_times=true", "application/x-millpond-block", block.clone()).await;
        let counts = match answer {
            Ok(counts) => counts,
            Err(HttpError::Refused { status: StatusCode::UNPROCESSABLE_ENTITY, problem })
                if EventCounts::deserialize(&problem).is_ok() =>
            {
                problem
            }
            // Nothing was stored, so the same block can be resent.
            Err(HttpError::Refused { status: StatusCode::SERVICE_UNAVAILABLE, .. })
                if retries.failures() < RETRIES_MAX =>
            {
                retries.pause().await;
                continue;
            }
            Err(error) => return Err(error),
        };
        let EventCounts { accepted, duplicates, rejected } = EventCounts::deserialize(&counts)?;
        return Ok(Counts { stored: accepted, repeated: duplicates, rejected });
    }
}

/// The reason for the node's last rejection of a device's events.
pub async fn reason(client: &HttpClient, device: &str) -> Option<String> {
    let query = query_string(&[("device", Some(device.to_owned())), ("limit", Some("10000".to_owned()))]);
    let mut letters: DeadLetters = client.get_as(&format!("/v1/dead-letters{query}")).await.ok()?;
    letters.dead_letters.pop().map(|letter| letter.detail)
}

/// The events in columns. Each has a slot for every metric of its batch, so missing values cause no extra batches.
pub fn batches(metrics: &Metrics, events: &[Event]) -> Vec<Batch> {
    let mut used: Vec<usize> = events.iter().flat_map(|event| event.values.iter().map(|(metric, _)| *metric)).collect();
    used.sort_unstable();
    used.dedup();
    // A batch has each name once. Metrics that differ only in their units are numbered next to each other.
    let is_same = |a: &usize, b: &usize| metrics.all[*a].0 == metrics.all[*b].0;
    let parts = used.chunk_by(|a, b| !is_same(a, b));
    parts.flat_map(|part| part.chunks(METRICS_PER_EVENT_MAX)).map(|part| batch(metrics, part, events)).collect()
}

fn batch(metrics: &Metrics, part: &[usize], events: &[Event]) -> Batch {
    let metric = |at: &usize| {
        let (name, value_type) = &metrics.all[*at];
        Metric { name: name.as_str().into(), value_type: *value_type, unit: metrics.units[*at].as_str().into() }
    };
    let places: BTreeMap<usize, usize> = part.iter().enumerate().map(|(place, metric)| (*metric, place)).collect();
    let mut batch = Batch::empty(Arc::new(Shape::new(part.iter().map(metric).collect())));
    let has_quality = events.iter().any(|event| event.quality != Quality::Good);
    let mut row = vec![None; part.len()];
    for event in events {
        row.fill(None);
        for (metric, datum) in &event.values {
            if let Some(place) = places.get(metric) {
                row[*place] = Some(datum.value());
            }
        }
        if row.iter().all(Option::is_none) {
            continue;
        }
        batch.push_run(&event.device, 1);
        batch.times.push(event.time);
        if has_quality {
            batch.marks.push(event.quality.into());
        }
        for (column, value) in batch.columns.iter_mut().zip(&row) {
            column.values.push(*value);
            column.present.get_or_insert_default().push(value.is_some());
        }
    }
    for column in &mut batch.columns {
        column.present.take_if(|present| present.iter().all(|is_there| *is_there));
    }
    batch
}

/// The event as a line of JSON, in the form in which devices may send it.
pub fn line(metrics: &Metrics, event: &Event) -> String {
    let mut line = Vec::new();
    for batch in batches(metrics, std::slice::from_ref(event)) {
        millpond_payload::tap::event_line(&batch, &event.device, 0, &mut line);
    }
    String::from_utf8_lossy(&line).into_owned()
}

/// Whether the node refused the query for lack of permission.
pub fn is_not_allowed(error: &HttpError) -> bool {
    matches!(error, HttpError::Refused { status: StatusCode::FORBIDDEN, .. })
}
