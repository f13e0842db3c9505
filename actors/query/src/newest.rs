//! The newest value of each metric of a device.

mod future;

use std::{collections::BTreeMap, ops::Range};

use millpond_core::{readings::Run, value::Quality};
use serde_json::json;

use crate::{
    ApiError, Json, MetricUnits, PartialResult, Query,
    budget::{Gauge, bytes_of},
    json_of,
    scan::{Blocks, SeriesKey},
};

/// The memory of a metric in the result, without its value.
const METRIC_BYTES: usize = 2400;

pub(crate) struct Newest {
    pub range: Range<i64>,
    /// By device and metric.
    devices: BTreeMap<String, BTreeMap<String, Reading>>,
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
        Newest { range: query.start.0..query.end.0, devices: BTreeMap::new(), bytes: 0, gauge: query.meter.gauge() }
    }

    pub fn time(&self, device: &str, metric: &str) -> Option<i64> {
        self.devices.get(device)?.get(metric).map(|reading| reading.at.0)
    }

    pub fn add(&mut self, run: &Run<'_>) -> Result<(), ApiError> {
        let run = run.within(&self.range);
        let Some(row) = run.times.len().checked_sub(1) else { return Ok(()) };
        let at = (run.times[row], run.order);
        let known = self.devices.get(run.device).and_then(|metrics| metrics.get(run.metric));
        if known.is_none_or(|known| known.at <= at) {
            let reading =
                Reading { at, value: json_of(run.value(row)), unit: run.unit.into(), quality: run.quality_of(row) };
            self.bytes += METRIC_BYTES + bytes_of(&reading.value);
            let replaced = self.devices.entry(run.device.into()).or_default().insert(run.metric.into(), reading);
            self.bytes -= replaced.map_or(0, |old| METRIC_BYTES + bytes_of(&old.value));
        }
        Ok(self.gauge.reach(self.bytes)?)
    }

    /// The result for the only device of a query.
    pub fn finish(self) -> PartialResult {
        PartialResult::Points(vec![self.devices.into_values().flatten().map(event_of).collect()])
    }

    /// The result of a scan. Each block has one point, with its quality.
    pub fn finish_each(self) -> Blocks {
        let mut blocks = Blocks::default();
        for (device, metrics) in self.devices {
            for (metric, Reading { at: (time, _), value, unit, quality }) in metrics {
                let value =
                    if quality == Quality::Good { value } else { json!({ "value": value, "quality": quality }) };
                let key = SeriesKey { device: device.clone(), metric, unit };
                blocks.series.push((key, PartialResult::Points(vec![vec![(time, value)]])));
            }
        }
        blocks
    }
}

fn event_of((metric, Reading { at: (time, _), value, unit, quality }): (String, Reading)) -> (i64, Json) {
    let units = if unit.is_empty() { json!({}) } else { json!({ &metric: unit }) };
    let mut event = json!({ "time_ns": time, "metrics": { metric: value }, "units": units });
    if quality != Quality::Good {
        event["quality"] = json!(quality);
    }
    (time, event)
}

/// Adds the metrics and units of another journal.
pub fn join_units(units: &mut MetricUnits, more: MetricUnits) {
    more.into_iter().for_each(|(metric, more)| units.entry(metric).or_default().extend(more));
}
