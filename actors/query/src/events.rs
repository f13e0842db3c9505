//! Reads all events of a journal one by one.

use std::{cell::Cell, ops::ControlFlow};

use millpond_core::{
    batch::Batch,
    block::Decoder,
    ids::device_hash,
    record::RecordKind,
    time::Timestamp,
    value::{Quality, Value},
};
use serde_json::json;

use crate::{ApiError, Journal, Json, Query, exclusions, json_of};

/// Selects events from `start` (inclusive) to `end` (exclusive), of one device or of all.
#[derive(Clone, Debug)]
pub struct Wanted {
    pub device: Option<String>,
    pub start: Timestamp,
    pub end: Timestamp,
}

/// One event.
pub struct Event<'a> {
    pub device: &'a str,
    pub time: Timestamp,
    pub quality: Quality,
    batch: &'a Batch,
    row: usize,
}

impl<'a> Event<'a> {
    /// The metrics that the event has, by name.
    pub fn cells(&self) -> impl Iterator<Item = (&'a str, Value<'a>)> + use<'a> {
        let (batch, row) = (self.batch, self.row);
        let columns = batch.shape.metrics().iter().zip(&batch.columns);
        columns.filter_map(move |(metric, column)| Some((&*metric.name, column.value(row)?)))
    }

    /// The unit in which the event has a metric; empty when it came without one.
    pub fn unit(&self, metric: &str) -> &'a str {
        let shape = &self.batch.shape;
        shape.position(metric).map_or("", |at| &shape.metrics()[at].unit)
    }

    /// The JSON form in a response, with the full precision of the time.
    pub fn json(&self) -> Json {
        let metrics: serde_json::Map<String, Json> =
            self.cells().map(|(name, value)| (name.to_owned(), json_of(value))).collect();
        let mut json = json!({ "time_ns": self.time.0, "metrics": metrics });
        if let Some(seq) = self.batch.seq(self.row) {
            json["seq"] = json!(seq);
        }
        if self.quality != Quality::Good {
            json["quality"] = json!(self.quality);
        }
        json
    }
}

/// Calls `see` for each event that counts in this journal, record by record, until it breaks.
///
/// # Errors
/// When the journal cannot be read. Events before the error were passed to `see`.
pub fn each_event(
    journal: &Journal,
    wanted: &Wanted,
    see: impl FnMut(&Event<'_>) -> ControlFlow<()>,
) -> Result<(), ApiError> {
    each_event_until(journal, wanted, &Cell::new(wanted.end), see)
}

/// The same for the device of a query. The query is charged for the decoded records.
pub(super) fn each_event_of(
    journal: &Journal,
    query: &Query,
    (start, end): (Timestamp, &Cell<Timestamp>),
    mut see: impl FnMut(&Event<'_>) -> Result<(), ApiError>,
) -> Result<(), ApiError> {
    let wanted = Wanted { device: Some(query.device_id.clone()), start, end: query.end };
    let (mut decoded, mut seen) = (query.meter.part().gauge(), Ok(()));
    each_event_until(journal, &wanted, end, |event| {
        let bytes = event.batch.rows() * (event.batch.columns.len() + 2) * size_of::<f64>();
        seen = decoded.reach(bytes).map_err(ApiError::from).and_then(|()| see(event));
        if seen.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    seen
}

/// `see` can lower the `end`.
fn each_event_until(
    journal: &Journal,
    wanted: &Wanted,
    end: &Cell<Timestamp>,
    mut see: impl FnMut(&Event<'_>) -> ControlFlow<()>,
) -> Result<(), ApiError> {
    let device = wanted.device.as_deref();
    let is_wanted = |name: &str| device.is_none_or(|device| device == name);
    let exclusions = exclusions(&journal.reader)?;
    let mut decoder = Decoder::new();
    let mut damaged = None;
    let scanned = journal.reader.scan_events_until(wanted.start, end, device.map(device_hash), |record| {
        if record.kind != RecordKind::Events || journal.without.contains(record.seq.0) {
            return ControlFlow::Continue(());
        }
        let batch = match decoder.decode(record.payload) {
            Ok(batch) => batch,
            Err(error) => {
                damaged = Some(ApiError::Failed(format!("record {} is damaged (MP0402): {error}", record.seq.0)));
                return ControlFlow::Break(());
            }
        };
        let excluded = exclusions.rows(record.seq.0, &batch);
        for run in batch.runs() {
            let device = batch.device(run);
            if !is_wanted(device) {
                continue;
            }
            for row in run.rows() {
                let time = batch.times[row];
                if time < wanted.start || time >= end.get() || excluded.has(row) {
                    continue;
                }
                see(&Event { device, time, quality: batch.quality_of(row), batch: &batch, row })?;
            }
        }
        ControlFlow::Continue(())
    });
    scanned.map_err(crate::unreadable)?;
    damaged.map_or(Ok(()), Err)
}
