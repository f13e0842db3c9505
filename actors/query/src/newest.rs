//! Finds the newest values of a device, also when the time of its last event is unknown.

use std::{cell::Cell, collections::BTreeMap};

use millpond_core::time::{Span, Timestamp};
use serde_json::json;

use crate::{
    ApiError, Journal, Json, NEWEST_WITHIN, Query, budget::bytes_of, events::each_event_of, json_of, unreadable,
};

/// The searched range grows by this factor while it has no event of the device.
const GROWTH: i64 = 8;

/// The memory of a metric in the result, without its value.
const METRIC_BYTES: usize = 2400;

/// The time, the value and the unit of each metric.
type Newest = BTreeMap<String, (Timestamp, Json, String)>;

/// The result of a query for [`NEWEST_VALUES`](crate::NEWEST_VALUES) in one journal.
pub(super) fn values(journal: &Journal, query: &Query) -> Result<Vec<(i64, Json)>, ApiError> {
    let groups = journal.reader.earliest_times(query.start, query.end).map_err(unreadable)?;
    let Some(top) = groups.into_iter().map(|(_, time)| time).max() else { return Ok(Vec::new()) };
    let mut start = top.saturating_sub(NEWEST_WITHIN).max(query.start);
    loop {
        let newest = since(journal, query, start)?;
        let needed = match newest.values().map(|(time, ..)| *time).max() {
            Some(last) => last.saturating_sub(NEWEST_WITHIN),
            None => top.saturating_sub(Span(top.since(start).0.saturating_mul(GROWTH))),
        };
        if needed >= start || start == query.start {
            return Ok(newest.into_iter().map(event).collect());
        }
        start = needed.max(query.start);
    }
}

fn since(journal: &Journal, query: &Query, start: Timestamp) -> Result<Newest, ApiError> {
    let (mut newest, mut bytes, mut gauge) = (Newest::new(), 0, query.meter.gauge());
    each_event_of(journal, query, (start, &Cell::new(query.end)), |event| {
        for (metric, value) in event.cells() {
            if newest.get(metric).is_none_or(|(time, ..)| *time <= event.time) {
                let value = json_of(value);
                bytes += METRIC_BYTES + bytes_of(&value);
                let old = newest.insert(metric.to_owned(), (event.time, value, event.unit(metric).to_owned()));
                bytes -= old.map_or(0, |(_, value, _)| METRIC_BYTES + bytes_of(&value));
            }
        }
        Ok(gauge.reach(bytes)?)
    })?;
    Ok(newest)
}

fn event((metric, (time, value, unit)): (String, (Timestamp, Json, String))) -> (i64, Json) {
    let units = if unit.is_empty() { json!({}) } else { json!({ &metric: unit }) };
    (time.0, json!({ "time_ns": time.0, "metrics": { metric: value }, "units": units }))
}
