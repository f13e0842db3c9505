//! Finds the values that the node already has, so that an import can be repeated, and replaces those that differ.
//!
//! An import queries each series once for the time range of the file and, if it has values there, again for the range of
//! each batch.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Once,
};

use hyper::StatusCode;
use millpond_api::{
    corrections::{Correction, NewCorrection, Time, ValueAction},
    devices::Latest,
    queries::response::QueryResponse,
};
use millpond_client::{
    http::{HttpError, escape, query_string},
    node::HttpClient,
};
use millpond_core::{limits::QUERY_POINTS_MAX, time::Timestamp, value::Quality};
use millpond_query::json_of;
use serde_json::{Value as Json, json};

use super::{
    comparison::{AtNode, Comparison, Conflict, InFile, Place, Stored, compare},
    events::{Event, Metrics},
};
use crate::commands::{remote::warn, table::show};

pub struct Known<'a> {
    client: &'a HttpClient,
    metrics: &'a Metrics,
    /// Times of the first and the last event of the file.
    range: (Timestamp, Timestamp),
    /// By device and metric: what the node had in that range at the first query.
    series: BTreeMap<(String, usize), Presence>,
    warned: Once,
}

#[derive(Clone, Copy, PartialEq)]
enum Presence {
    Nothing,
    Values,
    /// The node converts the file's unit, so its values differ anyway.
    OtherUnit,
}

/// Which values of the node count as known.
#[derive(Clone, Copy, PartialEq)]
pub enum Against {
    Corrected,
    /// Also those that were sent, and corrected afterwards.
    Both,
}

/// One series of a batch.
pub struct Compared {
    device: String,
    metric: usize,
    pub comparison: Comparison,
}

impl<'a> Known<'a> {
    pub fn new(client: &'a HttpClient, metrics: &'a Metrics, range: (Timestamp, Timestamp)) -> Known<'a> {
        Known { client, metrics, range, series: BTreeMap::new(), warned: Once::new() }
    }

    /// Compares the series of a batch of which the node has values.
    pub async fn compare(&mut self, events: &[Event], against: Against) -> Result<Vec<Compared>, HttpError> {
        let mut all = Vec::new();
        for ((device, metric), file) in by_series(events) {
            let presence = match self.series.get(&(device.clone(), metric)) {
                Some(presence) => *presence,
                None => self.presence(&device, metric).await?,
            };
            self.series.insert((device.clone(), metric), presence);
            if presence == Presence::Nothing {
                continue;
            }
            let mut node = self.read(&device, metric, &file, None).await?;
            let mut comparison = compare(&file, &node);
            if against == Against::Both && !comparison.conflicts.is_empty() {
                node.as_sent = self.read(&device, metric, &file, Some("false")).await?.corrected;
                comparison = compare(&file, &node);
            }
            if presence == Presence::OtherUnit {
                comparison = Comparison { known: comparison.known, ..Comparison::default() };
            }
            all.push(Compared { device, metric, comparison });
        }
        Ok(all)
    }

    /// The events of a sent batch of which the node has no value.
    pub async fn missing<'e>(&self, events: &'e [Event]) -> Result<Vec<&'e Event>, HttpError> {
        let mut known = BTreeSet::new();
        for ((device, metric), file) in by_series(events) {
            let node = self.read(&device, metric, &file, None).await?;
            known.extend(compare(&file, &node).known.into_iter().map(|(event, _)| event));
        }
        Ok(events.iter().enumerate().filter(|(at, _)| !known.contains(at)).map(|(_, event)| event).collect())
    }

    /// Makes a correction of these values, which are in order of time. Returns its id.
    pub async fn replace(
        &self,
        series: &Compared,
        places: &[Place],
        events: &[Event],
        reason: String,
    ) -> Result<String, HttpError> {
        let time = |(event, _): &Place| Timestamp(micros(events[*event].time) * 1000);
        let good = places.iter().filter(|(event, _)| events[*event].quality != Quality::Bad);
        let values = Vec::from_iter(good.map(|place| (Time::from(time(place)), value_at(events, *place))));
        let first = events[places[0].0].time.min(time(&places[0]));
        let last = time(&places[places.len() - 1]);
        let mut new = NewCorrection {
            metric: self.metrics.all[series.metric].0.clone(),
            start: first.into(),
            end: Some(Timestamp(last.0 + 1000).into()),
            reason,
            ..NewCorrection::default()
        };
        if !values.is_empty() {
            new.action = ValueAction::Replace;
            new.values = Some(values);
            new.unit = Some(self.metrics.units[series.metric].clone());
        }
        let path = format!("/v1/devices/{}/corrections", escape(&series.device));
        let correction: Correction = serde_json::from_value(self.client.post(&path, &json!(new)).await?)?;
        Ok(correction.id)
    }

    /// The line of a conflict, and what differs.
    pub fn describe(&self, series: &Compared, conflict: &Conflict, events: &[Event]) -> String {
        let Event { line, time, .. } = &events[conflict.place.0];
        let value = show(&value_at(events, conflict.place));
        let other = conflict.other.as_ref().map_or("a correction without it".to_owned(), show);
        let metric = &self.metrics.all[series.metric].0;
        format!("{line}: `{metric}` of {} at {time} is {value}, and the node has {other}", series.device)
    }

    async fn presence(&self, device: &str, metric: usize) -> Result<Presence, HttpError> {
        let answer = self.query(device, metric, self.range, 1, None).await?;
        if answer.points.is_empty() && answer.corrections.is_empty() {
            return Ok(Presence::Nothing);
        }
        let name = &self.metrics.all[metric].0;
        let unit = &self.metrics.units[metric];
        if unit.is_empty() {
            return Ok(Presence::Values);
        }
        let newest = match self.client.get_as::<Latest>(&format!("/v1/devices/{}/values", escape(device))).await {
            Err(HttpError::Refused { status: StatusCode::NOT_FOUND, .. }) => Vec::new(),
            newest => newest?.values,
        };
        let newest = newest.into_iter().find(|value| value.metric == **name);
        match newest.and_then(|value| value.unit).filter(|other| other != unit) {
            Some(other) => {
                warn(&format!(
                    "`{name}` of {device} is in {unit} here and in {other} at the node: values are not compared"
                ));
                Ok(Presence::OtherUnit)
            }
            None => Ok(Presence::Values),
        }
    }

    /// What the node has from the first time of the file's values to the last.
    async fn read(
        &self,
        device: &str,
        metric: usize,
        file: &InFile<'_>,
        corrected: Option<&str>,
    ) -> Result<AtNode, HttpError> {
        let time = |us: Option<&i64>| Timestamp(us.copied().unwrap_or_default() * 1000);
        let mut range = (Timestamp(time(file.keys().next()).0 - 1000), time(file.keys().next_back()));
        let mut node = AtNode::default();
        loop {
            let answer = self.query(device, metric, range, QUERY_POINTS_MAX, corrected).await?;
            let us = |ms: f64| (ms * 1e3).round() as i64;
            let span = |start: i64, end: i64| start.saturating_mul(1000)..=end.saturating_mul(1000);
            let marks = answer.corrections.iter().filter(|mark| mark.action == "replace");
            node.replaced.extend(marks.map(|mark| span(mark.start, mark.end)));
            // The means that remain of deleted events are no readings.
            let summaries = Vec::from_iter(answer.summarized.iter().map(|range| span(range.start, range.end)));
            let last = answer.points.last().map(|(ms, _)| us(*ms));
            let mut page = Stored::new();
            for (ms, stored) in answer.points {
                let time = us(ms);
                let is_of_file = |values: &Vec<(Place, _)>| values.iter().any(|(_, value)| json_of(*value) == stored);
                if !summaries.iter().any(|range| range.contains(&time)) || file.get(&time).is_some_and(is_of_file) {
                    page.entry(time).or_default().push(stored);
                }
            }
            node.corrected.append(&mut page);
            let Some(last) = last.filter(|_| answer.truncated) else { return Ok(node) };
            // The next page begins with the last millisecond again, which may be incomplete.
            let last = Timestamp::from_millis(last.div_euclid(1000));
            range.0 = if last > range.0 { last } else { Timestamp::from_millis(range.0.as_millis() + 1) };
        }
    }

    async fn query(
        &self,
        device: &str,
        metric: usize,
        range: (Timestamp, Timestamp),
        limit: usize,
        corrected: Option<&str>,
    ) -> Result<QueryResponse, HttpError> {
        let end = Timestamp::from_millis(range.1.as_millis().saturating_add(1));
        let query = query_string(&[
            ("device_id", Some(device.to_owned())),
            ("metric", Some(self.metrics.all[metric].0.clone())),
            ("start", Some(Timestamp::from_millis(range.0.as_millis()).to_string())),
            ("end", Some(end.to_string())),
            ("limit", Some(limit.to_string())),
            ("corrected", corrected.map(str::to_owned)),
        ]);
        let answer: QueryResponse = self.client.get_as(&format!("/v1/query{query}")).await?;
        if let Some(warning) = answer.warnings.iter().next() {
            self.warned.call_once(|| warn(&format!("{}; values among them are imported again", warning.message)));
        }
        Ok(answer)
    }
}

fn by_series(events: &[Event]) -> BTreeMap<(String, usize), InFile<'_>> {
    let mut series: BTreeMap<(String, usize), InFile<'_>> = BTreeMap::new();
    for (at, event) in events.iter().enumerate() {
        for (number, (metric, datum)) in event.values.iter().enumerate() {
            let own = series.entry((event.device.clone(), *metric)).or_default();
            own.entry(micros(event.time)).or_default().push(((at, number), datum.value()));
        }
    }
    series
}

fn value_at(events: &[Event], (event, value): Place) -> Json {
    json_of(events[event].values[value].1.value())
}

/// Responses have fractional milliseconds, which are exact only to microseconds.
fn micros(time: Timestamp) -> i64 {
    let ms = time.as_millis() as f64 + time.0.rem_euclid(1_000_000) as f64 / 1e6;
    (ms * 1e3).round() as i64
}
