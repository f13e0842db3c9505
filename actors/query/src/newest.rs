//! The newest value of each metric of a device, and the metrics of a journal.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use millpond_core::{block, ranges::RangeSet, record::Class, value::Quality};
use millpond_store::{Reader, history::Run};
use serde_json::json;

use crate::{
    ApiError, Json, MetricUnits, PartialResult, Query,
    budget::{Gauge, bytes_of},
    json_of, unreadable,
};

/// The memory of a metric in the result, without its value.
const METRIC_BYTES: usize = 2400;
/// Number of records that are searched for a unit, for which a notification waits.
const NAMING_RECORDS_MAX: usize = 64;

pub(crate) struct Newest {
    pub range: Range<i64>,
    metrics: BTreeMap<String, Reading>,
    bytes: usize,
    gauge: Gauge,
}

struct Reading {
    /// Its time and its order.
    at: (i64, u64),
    value: Json,
    unit: String,
    quality: Quality,
}

impl Newest {
    pub fn new(query: &Query) -> Newest {
        Newest { range: query.start.0..query.end.0, metrics: BTreeMap::new(), bytes: 0, gauge: query.meter.gauge() }
    }

    pub fn time(&self, metric: &str) -> Option<i64> {
        self.metrics.get(metric).map(|reading| reading.at.0)
    }

    pub fn add(&mut self, run: &Run<'_>) -> Result<(), ApiError> {
        let run = run.within(&self.range);
        let Some(row) = run.times.len().checked_sub(1) else { return Ok(()) };
        let at = (run.times[row], run.order);
        if self.metrics.get(run.metric).is_none_or(|known| known.at <= at) {
            let reading =
                Reading { at, value: json_of(run.value(row)), unit: run.unit.into(), quality: run.quality_of(row) };
            self.bytes += METRIC_BYTES + bytes_of(&reading.value);
            self.bytes -=
                self.metrics.insert(run.metric.into(), reading).map_or(0, |old| METRIC_BYTES + bytes_of(&old.value));
        }
        Ok(self.gauge.reach(self.bytes)?)
    }

    pub fn finish(self) -> PartialResult {
        let event = |(metric, Reading { at: (time, _), value, unit, quality }): (String, Reading)| {
            let units = if unit.is_empty() { json!({}) } else { json!({ &metric: unit }) };
            let mut event = json!({ "time_ns": time, "metrics": { metric: value }, "units": units });
            if quality != Quality::Good {
                event["quality"] = json!(quality);
            }
            (time, event)
        };
        PartialResult::Points(vec![self.metrics.into_iter().map(event).collect()])
    }
}

/// # Errors
/// When the journal cannot be read.
pub fn metric_names(reader: &Reader) -> Result<BTreeSet<String>, ApiError> {
    Ok(metric_units(reader)?.into_keys().collect())
}

/// The metrics of a journal, with the units that came with their values.
///
/// # Errors
/// When the journal cannot be read.
pub fn metric_units(reader: &Reader) -> Result<MetricUnits, ApiError> {
    let mut found = MetricUnits::new();
    let mut see = |metric: &millpond_core::batch::Metric| {
        let unit = Some(metric.unit.to_string()).filter(|unit| !unit.is_empty());
        found.entry(metric.name.to_string()).or_default().extend(unit);
    };
    reader.search(None, &RangeSet::default()).and_then(|search| search.metrics(&mut see)).map_err(unreadable)?;
    Ok(found)
}

/// The unit in which a device has last sent a metric. For a device without such a value in the newest records, or the
/// key of a pane, it is the unit of that metric if all devices use the same. Empty when it is unknown.
///
/// # Errors
/// When the journal cannot be read.
pub fn unit_of(reader: &Reader, device: &str, metric: &str) -> Result<String, ApiError> {
    let (mut own, mut of_all, mut read, mut decoder) = (None, BTreeSet::new(), 0, block::Decoder::new());
    crate::newest(reader, Class::Raw, |row| {
        if let Ok(batch) = decoder.decode(row.payload)
            && let Some(at) = batch.shape.position(metric)
        {
            let unit = batch.shape.metrics()[at].unit.to_string();
            own = batch.runs().iter().any(|run| batch.device(run) == device).then(|| unit.clone());
            of_all.insert(unit);
        }
        read += 1;
        own.is_none() && read < NAMING_RECORDS_MAX
    })?;
    Ok(own.or(of_all.pop_first().filter(|_| of_all.is_empty())).unwrap_or_default())
}

/// Adds the metrics and units of another journal.
pub fn join_units(units: &mut MetricUnits, more: MetricUnits) {
    more.into_iter().for_each(|(metric, more)| units.entry(metric).or_default().extend(more));
}
