//! Compares shadow streams with the streams that they may replace, by [runs](crate::services::run) that store nothing.
//!
//! One node of a site compares a shadow, for the times while it holds that duty. So the counts of all nodes add up. They begin
//! again when the node starts, and when either definition changes.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    sync::Arc,
};

use millpond_actors::duties::Offer;
use millpond_core::{
    duty::Duty,
    plant::Plant,
    revision::{Target, Times},
    rule::Compared,
    stream::{Comparison, GRACE, Stream, StreamSpec},
    time::{Span, Timestamp},
};
use millpond_query::ApiError;

use super::inputs::{self, Inputs};
use crate::{
    revisions,
    services::{Combined, run::Run},
};

const EVERY: Span = Span::from_secs(2);

/// One run reads at most this period, of at most [`DEVICES_MAX`] devices.
const PERIOD_MAX: Span = Span::from_secs(60);
const DEVICES_MAX: usize = 64;

struct Shadow {
    /// The definitions that are compared.
    specs: Vec<StreamSpec>,
    offer: Offer,
    /// The results before this time are counted, or are not this node's to count.
    next: Timestamp,
    counts: Compared,
}

pub async fn follow(node: Arc<Combined>) {
    let plane = &node.plane;
    let mut known: BTreeMap<String, Shadow> = BTreeMap::new();
    loop {
        let plant = plane.settings.now().plant.now();
        let mut before = std::mem::take(&mut known);
        for stream in plant.streams.shadows() {
            let name = stream.replaced_name();
            let streams = Vec::from_iter(plant.streams.named(name).into_iter().chain([stream]).cloned());
            let specs = Vec::from_iter(streams.iter().map(|stream| stream.spec.clone()));
            let mut shadow = before.remove(name).filter(|shadow| shadow.specs == specs).unwrap_or_else(|| Shadow {
                specs,
                offer: plane.duties.offer(Duty::new(Duty::REVISIONS, &Target::Stream(stream.name.clone()).key())),
                next: plane.env.wall(),
                counts: Compared::default(),
            });
            if let Err(error) = shadow.advance(&node, &plant, &streams).await {
                tracing::debug!(%error, stream = name, "a shadow could not be compared; retrying");
            }
            known.insert(name.to_owned(), shadow);
        }
        plane.tally.lock().streams = known.iter().map(|(name, shadow)| (name.clone(), shadow.counts)).collect();
        plane.env.sleep(EVERY).await;
    }
}

impl Shadow {
    /// Counts the results that have become due.
    async fn advance(&mut self, node: &Combined, plant: &Arc<Plant>, streams: &[Arc<Stream>]) -> Result<(), ApiError> {
        let due = streams.iter().map(|stream| complete_until(node, stream)).min().unwrap_or(self.next);
        if !self.offer.is_held() {
            self.next = self.next.max(due);
        }
        let mut period = PERIOD_MAX;
        while self.next < due {
            let times = self.next..due.min(self.next.saturating_add(period));
            match counted(node, plant, streams, &times, self.counts).await? {
                Some(counts) => (self.counts, self.next) = (counts, times.end),
                None => period = Span(times.end.since(times.start).0 / 8),
            }
        }
        Ok(())
    }
}

/// The inputs of the results before this time have arrived, unless they are late.
fn complete_until(node: &Combined, stream: &Stream) -> Timestamp {
    let settings = node.plane.settings.now();
    match settings.windows.iter().find(|window| Some(&window.name) == stream.spec.from.window.as_ref()) {
        Some(window) => Stream::time_of_pane(revisions::ended_until(node, window)),
        None => node.plane.env.wall().saturating_sub(stream.bound() + GRACE),
    }
}

/// Adds the results at these times to `counts`. `None` when they need too many readings at once.
async fn counted(
    node: &Combined,
    plant: &Arc<Plant>,
    streams: &[Arc<Stream>],
    times: &Range<Timestamp>,
    mut counts: Compared,
) -> Result<Option<Compared>, ApiError> {
    let mut run = Run::of_own_site(node);
    let mut sources = Vec::new();
    for stream in streams {
        sources.push(inputs::sources_of(&mut run, stream, plant, Times::new(times.start, times.end)).await?);
    }
    let all = Vec::from_iter(BTreeSet::from_iter(sources.iter().flatten()));
    for some in all.chunks(DEVICES_MAX) {
        let mut results = Vec::new();
        for (stream, own) in streams.iter().zip(&sources) {
            let devices = some.iter().copied().filter(|device| own.contains(*device)).cloned().collect();
            let mut inputs = Inputs::of(node, stream.clone(), plant.clone(), &devices);
            inputs.is_unlimited = times.end.since(times.start) <= Span::from_secs(1);
            if !inputs.read(&mut run, times).await? {
                return Ok(None);
            }
            results.push(inputs.evaluate(node, times.clone()).await?);
        }
        let mut comparison = Comparison::default();
        for (stream, batches) in streams.iter().zip(&results) {
            batches.iter().for_each(|batch| comparison.add(stream, batch));
        }
        comparison.count_into(&mut counts);
    }
    Ok(Some(counts))
}
