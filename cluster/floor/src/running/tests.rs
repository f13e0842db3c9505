//! The sums that are continued equal those that are computed from the start of the shift.

use std::sync::atomic::{AtomicUsize, Ordering};

use millpond_api::{rules::Preview, streams::StreamPreview};
use millpond_core::{batch::BatchBuilder, correction::Adjustments, description::Description, value::Value};
use millpond_env::testing::Memory;
use millpond_macros::boxed_async;
use millpond_node::{
    config::Config,
    testing::{config, open, submit},
};
use millpond_query::{
    MetricUnits, QueryAnswer,
    corrected::View,
    present::Seen,
    read::Pages,
    scope::{DeviceId, Scope},
    series::{Series, SeriesQuery, TypePatterns},
    warnings::{Listed, Warnings},
};
use millpond_query::{
    read::Source,
    scan::Page,
    scope::{Catalogue, Directory},
};
use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::*;
use crate::{Floor, survey::Survey};

/// A midnight in UTC.
const START: Timestamp = Timestamp::from_millis(1_760_054_400_000);

/// Counts the samples that ordinary queries return.
struct Watched {
    queries: Arc<dyn QueryApi>,
    samples: AtomicUsize,
}

#[boxed_async]
impl Pages for Watched {
    async fn query(&self, query: Query) -> Result<QueryAnswer, ApiError> {
        let answer = self.queries.query(query).await?;
        self.samples.fetch_add(answer.samples.len(), Ordering::Relaxed);
        Ok(answer)
    }

    fn adjustments(&self, device: &str, query: &Query) -> Adjustments {
        self.queries.adjustments(device, query)
    }
}

#[boxed_async]
impl Source for Watched {
    async fn series(&self, query: SeriesQuery) -> Result<Listed<Series>, ApiError> {
        self.queries.series(query).await
    }

    async fn scan(&self, query: Query) -> Result<Page, ApiError> {
        self.queries.scan(query).await
    }

    async fn sleep(&self, pause: Span) {
        self.queries.sleep(pause).await;
    }
}

#[boxed_async]
impl Catalogue for Watched {
    async fn device_names(&self, scope: &Scope) -> Result<Listed<String>, ApiError> {
        self.queries.device_names(scope).await
    }

    async fn directory(&self, scope: &Scope, names: Option<&[String]>) -> Result<(Directory, Warnings), ApiError> {
        self.queries.directory(scope, names).await
    }

    fn device_types(&self) -> Vec<TypePatterns> {
        self.queries.device_types()
    }

    async fn descriptions(&self, scope: &Scope, devices: &[DeviceId]) -> Result<Vec<Arc<Description>>, ApiError> {
        self.queries.descriptions(scope, devices).await
    }
}

#[boxed_async]
impl QueryApi for Watched {
    async fn present(&self, query: Query) -> Result<Listed<Option<Seen>>, ApiError> {
        self.queries.present(query).await
    }

    async fn metric_units(&self, scope: &Scope) -> Result<(MetricUnits, Warnings), ApiError> {
        self.queries.metric_units(scope).await
    }

    async fn preview_stream(&self, stream: &str, start: Timestamp, end: Timestamp) -> Result<StreamPreview, ApiError> {
        self.queries.preview_stream(stream, start, end).await
    }

    async fn preview_rule(&self, rule: &str, start: Timestamp, end: Timestamp) -> Result<Preview, ApiError> {
        self.queries.preview_rule(rule, start, end).await
    }
}

fn plant() -> Config {
    let text = r#"
        [[plant.machines]]
        name = "press"
        state = "state"
        states = { "1" = { kind = "running" }, "3" = { kind = "fault" } }
        pieces = "parts"
        scrap = "scrap"
        product = "article"
        order = "job"
        order_quantity = "article"
        cycle = "2s"
        short_stop = "40s"

        [[plant.machines]]
        name = "saw"
        pieces = "parts"
        cycle = "2s"
    "#;
    let plant: Config = toml::from_str(text).expect("a configuration");
    Config { plant: plant.plant, windows: Vec::new(), ..config() }
}

/// The readings of both machines, with stops, silences, restarts, glitches, other products, and late ones.
struct Machines {
    chance: StdRng,
    second: i64,
    is_running: bool,
    parts: i64,
    article: i64,
    /// With the second at which they are sent.
    held_back: Vec<(i64, i64, Vec<(&'static str, i64)>)>,
}

impl Machines {
    fn once_in(&mut self, times: u32) -> bool {
        self.chance.random_ratio(1, times)
    }

    fn next_rows(&mut self) -> BatchBuilder {
        if self.once_in(60) {
            self.second += self.chance.random_range(30..400);
        }
        for _ in 0..self.chance.random_range(1..20) {
            self.second += 1;
            let has_changed = self.once_in(70);
            self.is_running ^= has_changed;
            self.parts =
                if self.once_in(1500) { 0 } else { self.parts + i64::from(self.is_running && self.second % 2 == 0) };
            self.article += i64::from(self.once_in(700));
            let mut cells = vec![("parts", if self.once_in(400) { 0 } else { self.parts })];
            if has_changed || self.second % 10 == 0 {
                cells.push(("state", if self.is_running { 1 } else { 3 }));
                cells.extend([("scrap", self.second / 300), ("article", self.article), ("job", self.second / 450)]);
            }
            let delay = if self.once_in(300) { self.chance.random_range(1..200) } else { 0 };
            self.held_back.push((self.second + delay, self.second, cells));
        }
        let mut rows = BatchBuilder::default();
        for (_, second, cells) in self.held_back.extract_if(.., |(due, ..)| *due <= self.second) {
            for device in ["press", "saw"] {
                rows.begin(device);
                rows.time(START.saturating_add(Span::from_secs(second)));
                cells.iter().for_each(|(metric, value)| _ = rows.cell(metric, Value::I64(*value)));
                rows.end();
            }
        }
        rows
    }
}

/// The running shift of each machine, as text.
async fn figures(floor: &Floor, now: Timestamp, resumes: bool) -> Vec<String> {
    let history = floor.history();
    let mut all = Vec::new();
    for machine in Vec::from_iter(history.machines()) {
        let shifts = history.shifts(&machine.calendar, history.dates(START, now));
        let shift = shifts.iter().find(|shift| shift.start < now && now <= shift.end).expect("a day");
        let wanted = Vec::from_iter(resumes.then_some((&machine, shift)));
        let resumed =
            floor.running.resume(&*floor.queries, &history, &wanted, now, Meter::default()).await.expect("tails");
        let resumed = resumed.get(machine.name);
        let survey = Survey {
            floor,
            history: &history,
            machine: &machine,
            now,
            view: View::default(),
            meter: Meter::default(),
            resumed,
        };
        let surveyed = survey.shifts(std::slice::from_ref(shift), shift.start..now).await.expect("figures");
        all.push(format!("{:#?}", surveyed.shifts[0].finished));
    }
    all
}

#[tokio::test]
async fn continued_sums_equal_computed_ones_and_read_little() {
    for seed in 0..2 {
        let node = open(&Memory::default(), plant()).await;
        let watched = Arc::new(Watched { queries: node.services.queries.clone(), samples: AtomicUsize::new(0) });
        let floor = Floor::new(node.plane.clone(), watched.clone(), None);
        let chance = StdRng::seed_from_u64(seed);
        let mut machines =
            Machines { chance, second: -100, is_running: true, parts: 500, article: 1, held_back: Vec::new() };
        let mut read = [0, 0];
        for round in 0..130 {
            submit(&node, machines.next_rows()).await;
            let now = START.saturating_add(Span::from_secs(machines.second + round % 3 - 1));
            if now <= START {
                continue;
            }
            let continued = figures(&floor, now, true).await;
            read[0] += watched.samples.swap(0, Ordering::Relaxed);
            let computed = figures(&floor, now, false).await;
            read[1] += watched.samples.swap(0, Ordering::Relaxed);
            assert_eq!(continued, computed, "seed {seed}, round {round}");
        }
        assert!(read[0] * 5 < read[1], "seed {seed}: {read:?}");
    }
}
