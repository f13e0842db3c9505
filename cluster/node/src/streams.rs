//! Gives the first answers of the [streams](millpond_core::stream) with `into`, for the events that this node has stored.
//!
//! Results take the way of any other events. So they reach windows, rules, sinks and the cloud, and a result that two nodes
//! compute counts once. Whatever goes wrong here leaves a mark, and a run computes the result.

pub mod inputs;
mod preview;
pub mod shadows;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use millpond_actors::site::streams::Arrival;
use millpond_api::ingest::{IngestApi, Receipt, Source, Submission};
use millpond_core::{
    batch::Batch,
    plant::Plant,
    revision::{Marks, Task, Times, Work},
    stream::Stream,
    time::{Span, Timestamp},
};
use millpond_payload::Inbound;
use millpond_query::{ApiError, warnings::Warning};
use tokio::sync::oneshot;

use self::inputs::Inputs;
use crate::services::{Combined, run::Run};

/// After it has read the history, it lets further events become due for this long, so that they share their queries.
const PAUSE: Span = Span::from_millis(25);

/// Events with times in one such period share their history.
const PERIOD: Span = Span::from_secs(600);

/// Of a backlog, only the latest periods get first answers.
const PERIODS_MAX: usize = 4;

pub struct Streamer {
    pub node: Arc<Combined>,
}

/// The events of one period.
struct Period {
    devices: BTreeSet<String>,
    times: Times,
}

impl Streamer {
    pub async fn follow(self: Arc<Self>) {
        let env = &self.node.plane.env;
        let arrivals = &self.node.plane.site.arrivals;
        loop {
            match arrivals.next_due() {
                None => arrivals.added().await,
                Some(due) if due > env.now() => _ = env.timeout(due.since(env.now()), arrivals.added()).await,
                Some(_) => {
                    let due = arrivals.take_due(env.now());
                    let reads = due.iter().any(|arrival| arrival.stream.needs_history(&arrival.batch));
                    self.answer(due).await;
                    if reads {
                        env.sleep(PAUSE).await;
                    }
                }
            }
        }
    }

    async fn answer(self: &Arc<Self>, due: Vec<Arrival>) {
        let plant = self.node.plane.settings.now().plant.now();
        let mut by_stream: BTreeMap<(String, u32), Vec<Arrival>> = BTreeMap::new();
        for arrival in due {
            by_stream.entry((arrival.stream.name.clone(), arrival.stream.definition)).or_default().push(arrival);
        }
        for arrivals in by_stream.into_values() {
            let stream = arrivals[0].stream.clone();
            let mut marks = Marks::default();
            let mut results = Vec::new();
            let periods = periods_of(&stream, &plant, &arrivals);
            let backlog = periods.len().saturating_sub(PERIODS_MAX);
            for (at, period) in periods.into_iter().enumerate() {
                let answered = if at < backlog { None } else { self.results(&plant, &arrivals, &period).await.ok() };
                let work = match answered {
                    Some((batches, is_certain)) => {
                        results.extend(batches);
                        if is_certain { continue } else { Work::PartsOfAbsent }
                    }
                    None => Work::Events,
                };
                period
                    .devices
                    .iter()
                    .for_each(|device| marks.add(Task::of_stream(&stream.name, work), device, period.times));
            }
            let stored = submit(&self.node, &stream, results).await;
            let this = self.clone();
            let plant = plant.clone();
            self.node.plane.env.spawn(async move {
                if !stored.await {
                    arrivals.iter().for_each(|of| stream.mark_all(&plant, &of.batch, Work::Events, &mut marks));
                }
                this.node.plane.site.mark(marks, &[]);
                this.node.plane.site.arrivals.done(&arrivals);
            });
        }
    }

    /// Also returns whether the site had all readings that they need.
    async fn results(
        &self,
        plant: &Arc<Plant>,
        arrivals: &[Arrival],
        period: &Period,
    ) -> Result<(Vec<Batch>, bool), ApiError> {
        let stream = arrivals[0].stream.clone();
        let times = period.times.first..period.times.last.saturating_add(Span(1));
        let mut run = Run::of_own_site(&self.node);
        let mut inputs = Inputs::of(&self.node, stream.clone(), plant.clone(), &period.devices);
        inputs.sources = arrivals.iter().map(|arrival| arrival.batch.clone()).collect();
        inputs.read_history(&mut run, &times).await?.then_some(()).ok_or(ApiError::Unavailable)?;
        let results = inputs.evaluate(&self.node, times).await?;
        Ok((results, !run.warnings.iter().any(Warning::may_end)))
    }
}

/// The oldest first.
fn periods_of(stream: &Stream, plant: &Plant, arrivals: &[Arrival]) -> Vec<Period> {
    let number = |time: Timestamp| time.0.div_euclid(PERIOD.0);
    let mut periods: BTreeMap<i64, Period> = BTreeMap::new();
    for Arrival { batch, .. } in arrivals {
        for run in batch.runs().iter().filter(|run| stream.reads(plant, batch.device(run))) {
            for some in batch.times[run.rows()].chunk_by(|one, other| number(*one) == number(*other)) {
                let new = || Period { devices: BTreeSet::new(), times: Times::at(some[0]) };
                let period = periods.entry(number(some[0])).or_insert_with(new);
                period.times = some.iter().copied().map(Times::at).fold(period.times, Times::covering);
                if !period.devices.contains(batch.device(run)) {
                    period.devices.insert(batch.device(run).to_owned());
                }
            }
        }
    }
    periods.into_values().collect()
}

/// Submits results as events. The second future tells whether all are on disk.
pub async fn submit(
    node: &Combined,
    stream: &Stream,
    results: Vec<Batch>,
) -> impl Future<Output = bool> + Send + use<> {
    let (receipt, outcome) = oneshot::channel();
    let is_empty = results.is_empty();
    if !is_empty {
        let ingest = node.plane.in_site(node.site.clone());
        let credit = ingest.credit(results.iter().map(Batch::weight).sum()).await;
        ingest.submit(Submission {
            batches: results.into_iter().map(|batch| Inbound { batch, block: None }).collect(),
            dead_letters: Vec::new(),
            source: Source { login: stream.title().into(), listener: "stream", sender: None },
            received: node.plane.env.wall(),
            credit,
            receipt,
            keeper: None,
            is_polled: true,
            traces: Vec::new(),
        });
    }
    async move { is_empty || matches!(outcome.await, Ok(Receipt::Stored { rejected: 0, .. })) }
}
