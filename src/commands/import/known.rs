//! Finds the values that the node already has, so that an import can be repeated.
//!
//! A node detects duplicates only among a device's newest events. So an import queries each series once for the time
//! range of the file and, if it has values there, again for the range of each batch.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Once,
};

use millpond_client::{
    http::{HttpError, query_string},
    node::HttpClient,
};
use millpond_core::{limits::QUERY_POINTS_MAX, time::Timestamp, value::Value};
use millpond_query::warnings::Warnings;
use serde_json::Value as Json;

use super::events::{Event, Metrics};
use crate::commands::remote::warn;

pub struct Known<'a> {
    client: &'a HttpClient,
    metrics: &'a Metrics,
    /// Times of the first and the last event of the file.
    range: (Timestamp, Timestamp),
    /// By device and metric: whether the node had any value in that range at the first query.
    series: BTreeMap<(String, usize), bool>,
    warned: Once,
}

/// The position of a value: the index of the event, and of the value in it.
type Place = (usize, usize);

impl<'a> Known<'a> {
    pub fn new(client: &'a HttpClient, metrics: &'a Metrics, range: (Timestamp, Timestamp)) -> Known<'a> {
        Known { client, metrics, range, series: BTreeMap::new(), warned: Once::new() }
    }

    /// Removes the values that the node has from the events.
    pub async fn take_out(&mut self, events: &mut [Event]) -> Result<(), HttpError> {
        let mut known = BTreeSet::new();
        for ((device, metric), places) in by_series(events) {
            let key = (device.clone(), metric);
            let is_there = match self.series.get(&key) {
                Some(is_there) => *is_there,
                None => {
                    let (points, _) = self.points(&device, metric, self.range, 1).await?;
                    self.series.insert(key, !points.is_empty());
                    !points.is_empty()
                }
            };
            if is_there {
                known.extend(self.known(&device, metric, &places, events).await?);
            }
        }
        for (at, event) in events.iter_mut().enumerate() {
            let mut values = 0..;
            event.values.retain(|_| !known.contains(&(at, values.next().unwrap_or_default())));
        }
        Ok(())
    }

    /// The events of a sent batch of which the node has no value.
    pub async fn missing<'e>(&self, events: &'e [Event]) -> Result<Vec<&'e Event>, HttpError> {
        let mut known = BTreeSet::new();
        for ((device, metric), places) in by_series(events) {
            known.extend(self.known(&device, metric, &places, events).await?.into_iter().map(|(event, _)| event));
        }
        Ok(events.iter().enumerate().filter(|(at, _)| !known.contains(at)).map(|(_, event)| event).collect())
    }

    /// The positions whose values the node has.
    async fn known(
        &self,
        device: &str,
        metric: usize,
        places: &[Place],
        events: &[Event],
    ) -> Result<Vec<Place>, HttpError> {
        let mut wanted: BTreeMap<i64, Vec<Place>> = BTreeMap::new();
        for place in places {
            wanted.entry(micros(events[place.0].time)).or_default().push(*place);
        }
        let times = || places.iter().map(|(event, _)| events[*event].time);
        let mut range = (times().min().unwrap_or_default(), times().max().unwrap_or_default());
        let mut known = Vec::new();
        loop {
            let (points, truncated) = self.points(device, metric, range, QUERY_POINTS_MAX).await?;
            let mut last = range.0;
            for point in &points {
                let ms = point[0].as_f64().unwrap_or_default();
                last = Timestamp::from_millis(ms as i64);
                let at_that_time = wanted.get(&((ms * 1e3).round() as i64)).into_iter().flatten();
                let value = |(event, value): &Place| events[*event].values[*value].1.value();
                known.extend(at_that_time.filter(|place| is_same(value(place), &point[1])));
            }
            if !truncated {
                return Ok(known);
            }
            // The next page begins with the last millisecond again, which may be incomplete.
            range.0 = if last > range.0 { last } else { Timestamp::from_millis(last.as_millis() + 1) };
        }
    }

    async fn points(
        &self,
        device: &str,
        metric: usize,
        range: (Timestamp, Timestamp),
        limit: usize,
    ) -> Result<(Vec<Json>, bool), HttpError> {
        let end = Timestamp::from_millis(range.1.as_millis().saturating_add(1));
        let query = query_string(&[
            ("device_id", Some(device.to_owned())),
            ("metric", Some(self.metrics.all[metric].0.clone())),
            ("start", Some(Timestamp::from_millis(range.0.as_millis()).to_string())),
            ("end", Some(end.to_string())),
            ("limit", Some(limit.to_string())),
        ]);
        let mut answer = self.client.get(&format!("/v1/query{query}")).await?;
        if let Some(warning) = Warnings::in_json(&answer).iter().next() {
            self.warned.call_once(|| warn(&format!("{}; values among them are imported again", warning.message)));
        }
        let points = match answer["points"].take() {
            Json::Array(points) => points,
            _ => Vec::new(),
        };
        Ok((points, answer["truncated"] == true))
    }
}

fn by_series(events: &[Event]) -> BTreeMap<(String, usize), Vec<Place>> {
    let mut series: BTreeMap<(String, usize), Vec<Place>> = BTreeMap::new();
    for (at, event) in events.iter().enumerate() {
        for (value, (metric, _)) in event.values.iter().enumerate() {
            series.entry((event.device.clone(), *metric)).or_default().push((at, value));
        }
    }
    series
}

/// Responses have fractional milliseconds, which are exact only to microseconds.
fn micros(time: Timestamp) -> i64 {
    let ms = time.as_millis() as f64 + time.0.rem_euclid(1_000_000) as f64 / 1e6;
    (ms * 1e3).round() as i64
}

fn is_same(value: Value<'_>, other: &Json) -> bool {
    match value {
        Value::Text(text) => other.as_str() == Some(text),
        Value::Bool(on) => other.as_bool() == Some(on),
        Value::I64(n) if other.as_i64().is_some() => other.as_i64() == Some(n),
        // The last digit may be lost in transmission.
        _ => value.as_f64().zip(other.as_f64()).is_some_and(|(a, b)| (a - b).abs() <= 4.0 * f64::EPSILON * a.abs()),
    }
}
