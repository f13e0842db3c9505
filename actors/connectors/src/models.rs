//! Runs trained models on what the journal has, and stores their outputs as events. Ingest never waits for a model.

mod updates;

use std::{collections::BTreeMap, convert::Infallible, sync::Arc};

use anyhow::{Context, Result, ensure};
use millpond_actors::journal::feed::Feed;
use millpond_core::{
    losses::LossKind,
    record::Class,
    stream::{ModelRow, ModelStream},
    time::Span,
};
use millpond_macros::boxed_async;
use millpond_payload::{Datum, Reading};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use self::updates::Updates;
use crate::{
    Node,
    problems::Problems,
    sinks::{cursors, reader::Reader, selection::all},
    sources::intake::Intake,
    supervisor::{Connector, Plan, Role, Status},
    unblock, within,
};

const POLL: Span = Span::from_millis(200);
const LOAD_TIMEOUT: Span = Span::from_secs(60);
const LOAD_BYTES: usize = 1 << 20;
/// Maximum number of rows in one run of a model.
const ROWS_MAX: usize = 256;
/// ONNX allows no larger file.
const FILE_BYTES_MAX: u64 = 2 << 30;
/// After this number of failures, the rows are skipped.
const ATTEMPTS_MAX: usize = 3;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ModelSettings {
    /// Name of the model. Its results for the device `press-1` are the metrics of the device `NAME.press-1`.
    pub name: String,
    /// The ONNX file. Its one input has a row of 32-bit floats for each event or pane.
    pub file: String,
    /// The columns of a row: metrics, or with `window` aggregates such as `force.mean`. An input that an event
    /// lacks has its last value, unless that was bad.
    pub inputs: Vec<String>,
    /// Runs on the closed panes of this window, also on their revisions. Default: on events.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub window: Option<String>,
    /// Patterns of devices, or of the keys of panes. The results of a stream need a pattern with its prefix, such as `share.*`.
    /// Default: all.
    #[serde(default = "all")]
    pub devices: Vec<String>,
    /// A key from `millpond firmware key`. Rollouts of firmware for the type `model.NAME` that are signed with it then
    /// replace `file`. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub public_key: Option<String>,
    /// Time limit for up to 256 rows, from 10ms to 1h. Default: 5s.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout: Option<Span>,
    /// Memory limit of the model's process in bytes, and maximum size of `file`. Default: 134217728 (128 MiB).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory_bytes: Option<u64>,
}

impl ModelSettings {
    pub(crate) fn problems(&self, check: &mut Problems) {
        check.name("model", &self.name);
        check.that(
            !self.inputs.is_empty(),
            "inputs",
            "the model has no inputs",
            "list them in the order of its training",
        );
        let are_aggregates = self.window.is_none() || self.inputs.iter().all(|input| input.contains('.'));
        check.that(are_aggregates, "inputs", "an input from a window needs an aggregate", "for example force.mean");
        let is_key = |key: &String| key.len() == 64 && key.bytes().all(|byte| byte.is_ascii_hexdigit());
        check.that(self.public_key.iter().all(is_key), "public_key", "it is not 64 hexadecimal digits", "");
        let is_in_range =
            self.timeout.is_none_or(|limit| (Span::from_millis(10)..=Span::from_secs(3600)).contains(&limit));
        check.that(is_in_range, "timeout", "it is not from 10ms to 1h", "");
    }

    fn memory_bytes(&self) -> u64 {
        self.memory_bytes.unwrap_or(128 << 20)
    }

    /// A larger file does not fit into the model's process.
    fn file_bytes_max(&self) -> u64 {
        self.memory_bytes().min(FILE_BYTES_MAX)
    }

    /// The metrics that it reads.
    pub fn metrics(&self) -> impl Iterator<Item = &str> {
        self.inputs.iter().map(|input| {
            input.rsplit_once('.').filter(|_| self.window.is_some()).map_or(&**input, |(metric, _)| metric)
        })
    }

    pub fn stream(&self) -> ModelStream {
        ModelStream::new(&self.name, &self.devices, self.window.as_deref(), &self.inputs)
    }
}

/// The program provides it.
#[boxed_async]
pub trait Runtime: Send + Sync {
    async fn load(&self, model: &[u8], memory_bytes: u64) -> Result<Box<dyn Session>>;
}

/// Dropping it ends the model, also in the middle of a run.
#[boxed_async]
pub trait Session: Send {
    /// Each output has the same number of values for each row.
    async fn run(&mut self, rows: &[&[f32]]) -> Result<BTreeMap<String, Values>>;
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Values {
    Floats(Vec<f32>),
    Integers(Vec<i64>),
    Texts(Vec<String>),
}

pub(crate) fn plan(node: &Arc<Node>, settings: &ModelSettings, feed: Arc<dyn Feed>, runtime: Arc<dyn Runtime>) -> Plan {
    let name = format!("model.{}", settings.name);
    let model = Model { node: node.clone(), name: name.clone(), settings: settings.clone(), feed, runtime };
    Plan::new(Role::Source, &name, serde_json::json!(settings), move || model.clone())
}

#[derive(Clone)]
struct Model {
    node: Arc<Node>,
    /// `model.NAME`.
    name: String,
    settings: ModelSettings,
    feed: Arc<dyn Feed>,
    runtime: Arc<dyn Runtime>,
}

#[boxed_async]
impl Connector for Model {
    async fn run(&mut self, status: &mut Status) -> Result<Infallible> {
        let (node, name) = (&self.node, &self.name);
        let (env, path) = (&node.env, format!("sinks/{name}"));
        let mut saved = cursors::load(node, &path).await?;
        if saved.is_empty() {
            // A new model starts with new records.
            saved.extend(self.feed.journals().await.iter().map(|of| ((of.origin, of.incarnation), [of.results; 2])));
            cursors::save(node, &path, &saved).await?;
        }
        let class = if self.settings.window.is_some() { Class::Pane } else { Class::Raw };
        let mut reader = Reader::of_model(node, self.settings.stream(), class, saved);
        let mut intake = Intake::new(node, "model", name);
        let (mut updates, mut may_repeat) = (Updates::open(self).await?, true);
        updates.poll().await;
        let mut session = self.load(&updates.content().await?).await?;
        status.up().await;
        loop {
            if updates.poll().await {
                drop(session);
                session = self.load(&updates.content().await?).await?;
            }
            let journals = self.feed.journals().await;
            node.metrics.sink_waiting.with_label_values(&[name]).set(reader.waiting(&journals, &reader.cursors) as i64);
            let is_full;
            (is_full, reader) = unblock(env, move || Ok((reader.read(journals, LOAD_BYTES)?, reader))).await?;
            let mut rows = reader.take_rows();
            let lost = reader.take().lost;
            if lost.records > 0 {
                env.lose(LossKind::SinkRecords.of(name, &lost.why), lost.records);
                node.metrics.sink_lost.with_label_values(&[name]).inc_by(lost.records);
                tracing::error!(name, records = lost.records, why = lost.why, "the model does not get some records");
            }
            let has_rows = !rows.is_empty();
            if has_rows && std::mem::take(&mut may_repeat) {
                self.remove_done(&mut rows).await;
            }
            'parts: for part in rows.chunks(ROWS_MAX) {
                for _ in 0..ATTEMPTS_MAX {
                    match self.infer(&mut *session, part).await {
                        Ok(results) => {
                            part.iter()
                                .zip(results)
                                .for_each(|(row, readings)| intake.readings(&row.device, &readings));
                            intake.submit().await?;
                            status.up().await;
                            continue 'parts;
                        }
                        Err(error) => {
                            drop(session);
                            updates.failed(&error).await;
                            status.failed(&format!("{error:#}")).await;
                            updates.poll().await;
                            session = self.load(&updates.content().await?).await?;
                        }
                    }
                }
                node.metrics.sink_rejected.with_label_values(&[name]).inc_by(part.len() as u64);
            }
            if has_rows {
                intake.store().await?;
                cursors::save(node, &path, &reader.cursors).await?;
            }
            if !is_full {
                env.sleep(POLL).await;
            }
        }
    }
}

impl Model {
    /// Results are stored before the cursor is saved, so the first rows after a start may already have them.
    async fn remove_done(&self, rows: &mut Vec<ModelRow>) {
        let mut newest = BTreeMap::from_iter(rows.iter().map(|row| (row.device.clone(), None)));
        for (device, time) in &mut newest {
            *time = self.node.services.devices.device(device).await.ok().and_then(|known| known.last_time.flatten());
        }
        rows.retain(|row| Some(row.time.as_millis()) > newest[&row.device]);
    }

    /// Also tries it on a row of zeros.
    async fn load(&self, content: &[u8]) -> Result<Box<dyn Session>> {
        let loaded = self.runtime.load(content, self.settings.memory_bytes());
        let mut session = within(&self.node.env, LOAD_TIMEOUT, loaded).await.context("the model cannot be loaded")?;
        let zeros = ModelRow { inputs: vec![0.0; self.settings.inputs.len()], ..ModelRow::default() };
        self.infer(&mut *session, &[zeros]).await?;
        Ok(session)
    }

    /// The results of each row.
    async fn infer(&self, session: &mut dyn Session, rows: &[ModelRow]) -> Result<Vec<Vec<Reading>>> {
        let (inputs, limit) = (
            Vec::from_iter(rows.iter().map(|row| &row.inputs[..])),
            self.settings.timeout.unwrap_or(Span::from_secs(5)),
        );
        let mut results = vec![Vec::new(); rows.len()];
        for (output, values) in within(&self.node.env, limit, session.run(&inputs)).await.context("the model failed")? {
            let values: Vec<Datum> = match values {
                Values::Floats(all) => all.into_iter().map(|value| Datum::Float(value.into())).collect(),
                Values::Integers(all) => all.into_iter().map(Datum::Signed).collect(),
                Values::Texts(all) => all.into_iter().map(Datum::Text).collect(),
            };
            let width = values.len() / rows.len();
            ensure!(
                width * rows.len() == values.len() && width <= 256,
                "the output `{output}` must have up to 256 values for each row"
            );
            for (at, value) in values.into_iter().enumerate() {
                let name = if width == 1 { output.clone() } else { format!("{output}_{}", at % width) };
                results[at / width].push(Reading { time: rows[at / width].time, ..Reading::new(name, value) });
            }
        }
        Ok(results)
    }
}
