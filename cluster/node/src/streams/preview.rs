//! The preview of a stream: a [run](crate::services::run) that stores nothing.

use std::{collections::BTreeSet, ops::Range, sync::Arc};

use millpond_api::{
    queries::QueryApi,
    streams::{PreviewedResult, StreamPreview},
};
use millpond_core::{
    batch::Batch,
    definitions,
    plant::Plant,
    revision::Times,
    rule::SHADOW,
    stream::{self, Stream, StreamSpec},
    time::{Span, Timestamp},
};
use millpond_query::{
    ApiError, json_of,
    warnings::{Missing, Warning},
};

use super::inputs::{self, Inputs};
use crate::{
    services::{Combined, run::Run},
    unheard,
};

/// It has the latest results of the first devices.
const RESULTS_MAX: usize = 200;
const DEVICES_MAX: usize = 16;

impl Combined {
    pub(crate) async fn preview_of_stream(
        &self,
        text: &str,
        start: Timestamp,
        end: Timestamp,
    ) -> Result<StreamPreview, ApiError> {
        let (stream, plant) = self.stream_of(text)?;
        let mut run = Run::of_own_site(self);
        let mut times = start..end.max(start);
        let all = inputs::sources_of(&mut run, &stream, &plant, Times::new(times.start, times.end)).await?;
        let devices = BTreeSet::from_iter(all.iter().take(DEVICES_MAX).cloned());
        let (batches, error) = loop {
            let mut inputs = Inputs::of(self, stream.clone(), plant.clone(), &devices);
            let length = times.end.since(times.start);
            inputs.is_unlimited = length <= Span::from_secs(1);
            if inputs.read(&mut run, &times).await? {
                break inputs.results(self, times.clone()).await?;
            }
            times.start = times.end.saturating_sub(Span(length.0 / 8));
        };

        let mut results = Vec::from_iter(batches.iter().flat_map(results_in));
        results.sort_by(|one, other| (other.time, &one.device_id).cmp(&(one.time, &other.device_id)));
        let truncated = results.len() > RESULTS_MAX || all.len() > devices.len() || times.start > start;
        results.truncate(RESULTS_MAX);
        let mut reasons = Vec::from_iter(error.into_iter().chain(unheard::without_description(&stream, &plant)));
        if results.is_empty() && reasons.is_empty() {
            reasons.push(self.why_no_results(&stream, all.is_empty(), &times).await?);
        }
        let mut warnings = run.warnings;
        warnings.add(reasons.into_iter().map(|message| Warning::new(String::new(), Missing::Events, message)));
        Ok(StreamPreview { results, start: times.start.as_millis(), end: times.end.as_millis(), truncated, warnings })
    }

    /// Says that a stream has a metric which no device has sent, so that a rule or a window must name the stream.
    pub(crate) async fn only_of_stream(&self, metric: &str) -> Result<Option<String>, ApiError> {
        let plant = self.plane.settings.now().plant.now();
        let Some(stream) = plant.streams.producers().find(|stream| stream.metrics().any(|name| name == metric)) else {
            return Ok(None);
        };
        let mut run = Run::of_own_site(self);
        let mut devices = run.devices().await?;
        devices.retain(|device| plant.streams.producer_of(device).is_none());
        run.metrics = Some([metric.to_owned()].into());
        let is_unsent = run.newest(&devices, Timestamp::MAX).await?.is_empty() && run.warnings.is_empty();
        Ok(is_unsent.then(|| format!("only a stream has `{metric}`: add `streams = [\"{}\"]`", stream.name)))
    }

    async fn why_no_results(
        &self,
        stream: &Stream,
        has_no_sources: bool,
        times: &Range<Timestamp>,
    ) -> Result<String, ApiError> {
        if has_no_sources {
            return Ok("no device or pane fits `from`".to_owned());
        }
        let (arrived, _) = self.metric_units(&Default::default()).await?;
        let inputs = stream.inputs().chain(stream.joined_inputs().map(|(_, metric)| metric));
        let mut unknown = inputs.filter(|metric| stream.spec.from.window.is_none() && !arrived.contains_key(*metric));
        Ok(match unknown.next() {
            Some(metric) => unheard::notice(metric, None, arrived.keys().map(String::as_str)),
            None => format!("no event from {} to {} has all inputs and meets `where`", times.start, times.end),
        })
    }

    /// Reads a stream, and puts it into the plant in the place of the one with its name.
    fn stream_of(&self, text: &str) -> Result<(Arc<Stream>, Arc<Plant>), ApiError> {
        let mut value = definitions::parse(text).map_err(ApiError::Invalid)?;
        if let Some(keys) = value.as_object_mut() {
            keys.entry("name").or_insert_with(|| "preview".into());
        }
        let spec: StreamSpec = serde_json::from_value(value).map_err(|error| ApiError::Invalid(error.to_string()))?;
        let name = spec.name.strip_suffix(SHADOW).unwrap_or(&spec.name).to_owned();
        let spec = StreamSpec { name: name.clone(), shadow: false, ..spec };
        let settings = self.plane.settings.now();
        let plant = settings.plant.now().with_stream(spec);
        let own = format!("streams[{}].", plant.spec.streams.len() - 1);
        let problems =
            plant.problems_of_streams().into_iter().chain(stream::problems_with_windows(&plant, &settings.windows));
        let problems = problems.filter(|problem| problem.place.starts_with(&own));
        let problems = Vec::from_iter(problems.map(|problem| problem.of_entry("streams", &name)));
        let stream = plant.streams.named(&name).filter(|_| problems.is_empty()).cloned();
        Ok((stream.ok_or_else(|| ApiError::Invalid(problems.join("; ")))?, Arc::new(plant)))
    }
}

fn results_in(batch: &Batch) -> Vec<PreviewedResult> {
    let result = |device: &str, row: usize| {
        let columns = batch.shape.metrics().iter().zip(&batch.columns);
        let metrics =
            columns.filter_map(|(metric, column)| Some((metric.name.to_string(), json_of(column.value(row)?))));
        PreviewedResult { device_id: device.to_owned(), time: batch.times[row].as_millis(), metrics: metrics.collect() }
    };
    let latest = |run: &millpond_core::batch::Run| run.rows().rev().take(RESULTS_MAX + 1);
    batch.runs().iter().flat_map(|run| latest(run).map(move |row| result(batch.device(run), row))).collect()
}
