//! The newest value of each metric of a device.

mod future;

use std::{collections::BTreeMap, ops::Range};

use millpond_core::{readings::Run, value::Quality};
use serde_json::json;

use crate::{
    ApiError, Json, MetricUnits, PartialResult, Query,
    budget::{Gauge, bytes_of},
    json_of,
};

/// The memory of a metric in the result, without its value.
const METRIC_BYTES: usize = 2400;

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

/// Adds the metrics and units of another journal.
pub fn join_units(units: &mut MetricUnits, more: MetricUnits) {
    more.into_iter().for_each(|(metric, more)| units.entry(metric).or_default().extend(more));
}
