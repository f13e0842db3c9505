//! The newest values that the site has of a device. Another node, or an earlier run, may have read them.

use std::collections::BTreeMap;

use anyhow::Result;
use millpond_core::{
    time::{Span, Timestamp},
    value::Quality,
};
use millpond_payload::{Datum, Reading};
use millpond_query::{ApiError, Json, Query};
use serde::Deserialize;

use crate::Node;

/// The smallest step of time that sinks and queries keep.
pub const TICK: Span = Span(1000);
/// A metric whose newest value is this much older than that of its device may follow another clock.
const SAME_CLOCK: Span = Span::from_secs(300);

/// By metric.
pub type Newest = BTreeMap<String, Reading>;

pub async fn newest(node: &Node, device: &str) -> Result<Newest> {
    let query = Query::newest_as_sent(device);
    let events = match node.services.queries.query(query).await {
        Err(ApiError::NotFound(_)) => Vec::new(),
        found => found?.points,
    };
    let mut all = Newest::new();
    for (_, event) in &events {
        let metrics = event["metrics"].as_object().into_iter().flatten();
        all.extend(metrics.filter_map(|(name, value)| Some((name.clone(), reading(event, name, value)?))));
    }
    Ok(all)
}

/// The same for a source that should rather store a value twice than stop.
pub async fn newest_if_known(node: &Node, device: &str) -> Newest {
    let found = newest(node, device).await;
    found.inspect_err(|error| tracing::warn!(device, %error, "cannot read the stored values")).unwrap_or_default()
}

fn reading(event: &Json, name: &str, value: &Json) -> Option<Reading> {
    let value = match value {
        Json::Bool(on) => Datum::Bool(*on),
        Json::String(text) => Datum::Text(text.clone()),
        number => number.as_i64().map(Datum::Signed).or(number.as_f64().map(Datum::Float))?,
    };
    Some(Reading {
        unit: event["units"][name].as_str().unwrap_or_default().to_owned(),
        time: Timestamp(event["time_ns"].as_i64()?),
        quality: Quality::deserialize(&event["quality"]).unwrap_or_default(),
        ..Reading::new(name, value)
    })
}

/// The chosen values with a bad quality, right after the device's last event. So the marks need no clock, and come before
/// whatever the device delivers later.
pub fn as_stale(newest: Newest, is_chosen: impl Fn(&str) -> bool) -> Vec<Reading> {
    let last = newest.values().map(|of| of.time).max().unwrap_or_default();
    let mark = |of: Reading| {
        let time = if last.since(of.time) < SAME_CLOCK { last } else { of.time }.saturating_add(TICK);
        Reading { time, quality: Quality::Bad, ..of }
    };
    newest.into_values().filter(|of| of.quality != Quality::Bad && is_chosen(&of.name)).map(mark).collect()
}

pub fn number(value: &Datum) -> Option<f64> {
    match value {
        Datum::Float(x) => Some(*x),
        Datum::Signed(n) => Some(*n as f64),
        Datum::Unsigned(n) => Some(*n as f64),
        _ => None,
    }
}
