//! Finds the values that the node already has, so that an import can be repeated, and replaces those that differ.
//!
//! An import scans its series once for their newest values in the time range of the file. For each batch, it then scans those
//! that have any.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Once,
};

use millpond_api::{
    corrections::{Correction, NewCorrection, Time, ValueAction},
    queries::scan::{ScanPage, ScanRequest},
};
use millpond_client::{
    http::{HttpError, escape},
    node::HttpClient,
};
use millpond_core::{time::Timestamp, value::Quality};
use millpond_query::{corrected::LISTED_MAX, historian::unmark, json_of};
use serde_json::{Value as Json, json};

use super::{
    comparison::{AtNode, Comparison, Conflict, InFile, Place, compare},
    events::{Event, Metrics},
};
use crate::commands::{remote::warn, table::show};

/// A device, and the number of a metric.
type Series = (String, usize);

pub struct Known<'a> {
    client: &'a HttpClient,
    metrics: &'a Metrics,
    /// Times of the first and the last event of the file.
    range: (Timestamp, Timestamp),
    /// By device and metric: what the node had in that range at the first query.
    series: BTreeMap<Series, Presence>,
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
        let mut in_file = by_series(events);
        let new = Vec::from_iter(in_file.keys().filter(|series| !self.series.contains_key(*series)).cloned());
        self.learn_presence(new).await?;
        in_file.retain(|series, _| self.series[series] != Presence::Nothing);
        let mut at_node = self.read(&in_file, None).await?;
        let mut comparisons =
            BTreeMap::from_iter(in_file.iter().map(|(series, file)| (series.clone(), compare(file, &at_node[series]))));
        in_file.retain(|series, _| against == Against::Both && !comparisons[series].conflicts.is_empty());
        for (series, as_sent) in self.read(&in_file, Some(false)).await? {
            let node = AtNode { as_sent: as_sent.corrected, ..at_node.remove(&series).unwrap_or_default() };
            comparisons.insert(series.clone(), compare(&in_file[&series], &node));
        }
        let compared = |(series, mut comparison): (Series, Comparison)| {
            if self.series[&series] == Presence::OtherUnit {
                comparison = Comparison { known: comparison.known, ..Comparison::default() };
            }
            Compared { device: series.0, metric: series.1, comparison }
        };
        Ok(comparisons.into_iter().map(compared).collect())
    }

    /// The events of a sent batch of which the node has no value.
    pub async fn missing<'e>(&self, events: &'e [Event]) -> Result<Vec<&'e Event>, HttpError> {
        let in_file = by_series(events);
        let mut known = BTreeSet::new();
        for (series, node) in self.read(&in_file, None).await? {
            known.extend(compare(&in_file[&series], &node).known.into_iter().map(|(event, _)| event));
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

    async fn learn_presence(&mut self, new: Vec<Series>) -> Result<(), HttpError> {
        if new.is_empty() {
            return Ok(());
        }
        let page = self.page(&ScanRequest { newest: true, ..self.request(&new, self.range) }).await?;
        let has_traces = !page.corrections.is_empty() || !page.summarized.is_empty();
        let found =
            BTreeMap::from_iter(page.blocks.iter().map(|block| ((&*block.device_id, &*block.metric), &block.unit)));
        for (device, metric) in new {
            let name = &*self.metrics.all[metric].0;
            let unit = &self.metrics.units[metric];
            let presence = match found.get(&(&*device, name)) {
                Some(Some(other)) if !unit.is_empty() && other != unit => {
                    warn(&format!(
                        "`{name}` of {device} is in {unit} here and in {other} at the node: values are not compared"
                    ));
                    Presence::OtherUnit
                }
                None if !has_traces => Presence::Nothing,
                _ => Presence::Values,
            };
            self.series.insert((device, metric), presence);
        }
        Ok(())
    }

    /// What the node has of each series, from the first time of the file's values to the last.
    async fn read(
        &self,
        in_file: &BTreeMap<Series, InFile<'_>>,
        corrected: Option<bool>,
    ) -> Result<BTreeMap<Series, AtNode>, HttpError> {
        let mut all = BTreeMap::new();
        let mut waiting = vec![Vec::from_iter(in_file.keys().cloned())];
        while let Some(mut some) = waiting.pop() {
            match self.scan(&some, in_file, corrected).await? {
                Some(found) => all.extend(found),
                None => waiting.extend([some.split_off(some.len() / 2), some]),
            }
        }
        Ok(all)
    }

    /// `None` if the series have more corrections together than a response lists.
    async fn scan(
        &self,
        some: &[Series],
        in_file: &BTreeMap<Series, InFile<'_>>,
        corrected: Option<bool>,
    ) -> Result<Option<BTreeMap<Series, AtNode>>, HttpError> {
        let mut all = BTreeMap::from_iter(some.iter().map(|series| (series.clone(), AtNode::default())));
        let times = || some.iter().flat_map(|series| in_file[series].keys());
        let Some((first, last)) = times().min().zip(times().max()) else { return Ok(Some(all)) };
        let range = (Timestamp((first - 1) * 1000), Timestamp(last * 1000));
        let mut request = ScanRequest { corrected, ..self.request(some, range) };
        let numbers = BTreeMap::from_iter(some.iter().map(|(_, metric)| (&*self.metrics.all[*metric].0, *metric)));
        let span = |start: i64, end: i64| start.saturating_mul(1000)..=end.saturating_mul(1000);
        loop {
            let page = self.page(&request).await?;
            if page.corrections.len() >= LISTED_MAX && some.len() > 1 {
                return Ok(None);
            }
            for mark in page.corrections.iter().filter(|mark| mark.action == "replace") {
                // A correction of a renamed device has its former name.
                let is_renamed = !request.devices.contains(&mark.device_id);
                let is_its = |(device, metric): &Series| {
                    (is_renamed || *device == mark.device_id) && numbers.get(&*mark.metric) == Some(metric)
                };
                all.iter_mut()
                    .filter(|(series, _)| is_its(series))
                    .for_each(|(_, node)| node.replaced.push(span(mark.start, mark.end)));
            }
            // The means that remain of deleted events are no readings.
            let summaries = Vec::from_iter(page.summarized.iter().map(|range| span(range.start, range.end)));
            for block in page.blocks {
                let Some(series) = numbers.get(&*block.metric).map(|metric| (block.device_id, *metric)) else {
                    continue;
                };
                let Some((node, file)) = all.get_mut(&series).zip(in_file.get(&series)) else { continue };
                for (ms, mut stored) in block.points {
                    unmark(&mut stored);
                    let time = (ms * 1e3).round() as i64;
                    let is_within =
                        file.range(..=time + 1000).next().is_some() && file.range(time - 1000..).next().is_some();
                    let is_of_file =
                        |values: &Vec<(Place, _)>| values.iter().any(|(_, value)| json_of(*value) == stored);
                    let is_reading =
                        !summaries.iter().any(|range| range.contains(&time)) || file.get(&time).is_some_and(is_of_file);
                    if is_within && is_reading {
                        node.corrected.entry(time).or_default().push(stored);
                    }
                }
            }
            let Some(next) = page.next else { return Ok(Some(all)) };
            request.start = Time::Text(next);
        }
    }

    fn request(&self, series: &[Series], (first, last): (Timestamp, Timestamp)) -> ScanRequest {
        let devices = BTreeSet::from_iter(series.iter().map(|(device, _)| device.clone()));
        let metrics = BTreeSet::from_iter(series.iter().map(|(_, metric)| self.metrics.all[*metric].0.to_string()));
        ScanRequest {
            devices: devices.into_iter().collect(),
            metrics: metrics.into_iter().collect(),
            start: Timestamp::from_millis(first.as_millis()).into(),
            end: Timestamp::from_millis(last.as_millis().saturating_add(1)).into(),
            ..ScanRequest::default()
        }
    }

    async fn page(&self, request: &ScanRequest) -> Result<ScanPage, HttpError> {
        let page: ScanPage = serde_json::from_value(self.client.post("/v1/scan", &json!(request)).await?)?;
        if let Some(warning) = page.warnings.iter().next() {
            self.warned.call_once(|| warn(&format!("{}; values among them are imported again", warning.message)));
        }
        Ok(page)
    }
}

fn by_series(events: &[Event]) -> BTreeMap<Series, InFile<'_>> {
    let mut series: BTreeMap<Series, InFile<'_>> = BTreeMap::new();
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
