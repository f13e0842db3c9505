//! Forwards events, panes and alerts to other systems.
//!
//! Invariants
//! 1. A sink gets each item at least once, and the events of a journal in order.
//! 2. An item has the same key each time, and no other item has that key.
//! 3. The cursor is saved after the other system has confirmed a load. What waits is in the journal, not in memory.
//! 4. An item is skipped only when the other system can never accept it. That is counted and logged.

mod arrays;
mod bench;
pub(crate) mod cursors;
mod file;
pub(crate) mod format;
mod http;
mod influxdb;
mod item;
mod kafka;
pub(crate) mod load;
mod mqtt;
mod nats;
mod postgres;
mod prometheus;
pub(crate) mod reader;
mod s3;
pub(crate) mod selection;
mod sparkplug;
mod webhook;

use std::{collections::BTreeMap, convert::Infallible, sync::Arc};

use anyhow::{Context, Result};
use async_trait::async_trait;
use millpond_core::{
    planted::{self, Bug},
    record::{Class, Track},
    time::Span,
};
use millpond_query::feed::{Feed, Ready};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use self::{
    cursors::Cursors,
    format::Encode,
    load::Load,
    reader::Reader,
    selection::{Selection, SelectionSettings},
};
use crate::{
    Node,
    login::Login,
    problems::Problems,
    supervisor::{Connector, Plan, Role, Status},
    unblock,
};

/// How often a sink looks for new records.
const POLL: Span = Span::from_millis(100);

/// A destination for records. It gets each item at least once, with a key that identifies duplicates.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(extend("unevaluatedProperties" = false))]
pub struct SinkSpec {
    /// Name of the sink: letters, digits, `-` and `_`. The node saves the sink's cursor under this name. With a new
    /// name, it starts at the oldest record.
    pub name: String,
    #[serde(flatten)]
    settings: SinkSettings,
    /// Address of the other system, in the form that its `kind` describes.
    pub target: String,
    /// User, password and certificates.
    #[serde(default)]
    login: Login,
    /// The name by which brokers and databases know the client. Default: `millpond-NODE-NAME`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    client_id: Option<String>,
    /// Additional headers of HTTP requests, such as `Authorization`, or of messages where the kind says so. Default: empty.
    #[serde(default)]
    headers: BTreeMap<String, String>,
    #[serde(flatten)]
    selection: SelectionSettings,
    /// The node delivers when the items have about this size before compression. Default: 1048576 (1 MiB), unless the
    /// kind names another.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1024, max = 268_435_456))]
    batch_bytes: Option<u32>,
    /// How long it waits for more items before it delivers fewer, from 10ms to 1d. Default: 500ms, unless the kind names
    /// another.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    batch_wait: Option<Span>,
}

// The kind of a sink, with the keys that only this kind has.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "snake_case")]
enum SinkSettings {
    File(file::Settings),
    Webhook(webhook::Settings),
    Kafka(kafka::Settings),
    Nats(nats::Settings),
    Postgres(postgres::Settings),
    Mqtt(mqtt::Settings),
    Sparkplug(sparkplug::Settings),
    Influxdb(influxdb::Settings),
    Prometheus(prometheus::Settings),
    S3(s3::Settings),
}

impl SinkSpec {
    fn kind(&self) -> &dyn Kind {
        match &self.settings {
            SinkSettings::File(settings) => settings,
            SinkSettings::Webhook(settings) => settings,
            SinkSettings::Kafka(settings) => settings,
            SinkSettings::Nats(settings) => settings,
            SinkSettings::Postgres(settings) => settings,
            SinkSettings::Mqtt(settings) => settings,
            SinkSettings::Sparkplug(settings) => settings,
            SinkSettings::Influxdb(settings) => settings,
            SinkSettings::Prometheus(settings) => settings,
            SinkSettings::S3(settings) => settings,
        }
    }

    /// Its destination is on the box, so no other node can continue for it.
    pub(crate) fn is_of_box(&self) -> bool {
        matches!(self.settings, SinkSettings::File(_))
    }

    /// Whether it forwards results, and events.
    pub(crate) fn tracks(&self) -> [bool; 2] {
        let classes = self.selection.classes.as_deref().unwrap_or(self.kind().defaults().classes);
        Track::ALL.map(|track| classes.iter().any(|class| class.track() == track))
    }

    pub(crate) fn problems(&self, check: &mut Problems) {
        check.name("sink", &self.name);
        self.kind().problems(self, check);
        self.login.problems(check);
        check.headers(&self.headers);
        self.batch_wait.inspect(|wait| check.interval("batch_wait", *wait));
        let has_key = self.selection.mask_key.as_ref().is_some_and(|key| key.len() >= 16);
        check.that(
            has_key || self.selection.mask.is_empty(),
            "mask",
            "needs a `mask_key` of at least 16 characters",
            "",
        );
    }
}

/// What the settings of each kind of sink provide.
trait Kind {
    fn problems(&self, sink: &SinkSpec, check: &mut Problems);

    fn defaults(&self) -> Defaults {
        Defaults::default()
    }

    /// A kind implements it only when the program is built with its feature.
    fn open(&self, _setup: Setup) -> Result<Box<dyn Sink>> {
        anyhow::bail!("the program was built without this kind of sink")
    }
}

/// How a kind of sink gets its loads, where the configuration sets nothing else.
struct Defaults {
    classes: &'static [Class],
    batch_bytes: u32,
    batch_wait: Span,
    /// With a backlog, the next load is read while the other system works. That takes memory for two loads.
    reads_ahead: bool,
}

impl Default for Defaults {
    fn default() -> Defaults {
        let classes = &[Class::Alert, Class::Pane, Class::Raw];
        Defaults { classes, batch_bytes: 1 << 20, batch_wait: Span::from_millis(500), reads_ahead: true }
    }
}

#[async_trait]
trait Sink: Send {
    fn encoding(&self) -> Encode;

    /// The cursors of the last [`plan`](Self::plan), if the sink saves them. The first load after a restart ends there.
    async fn planned(&mut self) -> Result<Cursors> {
        Ok(Cursors::new())
    }

    /// Announces where the next load ends.
    async fn plan(&mut self, _end: &Cursors) -> Result<()> {
        Ok(())
    }

    /// Returns when the other system has all items, except the rejected ones. After an error it gets the same load again.
    async fn deliver(&mut self, load: &Load) -> Result<Rejected>;

    /// Serves the connection between deliveries. It is cancelled at any time.
    async fn idle(&mut self) {}
}

/// Items that the other system can never accept.
#[derive(Debug, Default)]
struct Rejected {
    count: usize,
    /// The key of one, with the reason.
    example: String,
}

impl Rejected {
    fn add(&mut self, key: &str, why: impl std::fmt::Display) {
        self.count += 1;
        self.example = format!("{key}: {why}");
    }
}

/// Whose records a sink forwards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    Own,
    Sites,
}

/// A sink's settings on its node.
#[derive(Clone)]
struct Setup {
    node: Arc<Node>,
    spec: Arc<SinkSpec>,
}

impl Setup {
    fn open(&self) -> Result<Box<dyn Sink>> {
        self.spec.kind().open(self.clone())
    }

    fn batch_bytes(&self) -> usize {
        self.spec.batch_bytes.unwrap_or(self.spec.kind().defaults().batch_bytes) as usize
    }

    fn client_id(&self) -> String {
        let own = || format!("millpond-{}-{}", self.node.settings.node, self.spec.name);
        self.spec.client_id.clone().unwrap_or_else(own)
    }
}

/// # Errors
/// When the file of the sink cannot be opened.
pub(crate) fn try_to_open(node: &Arc<Node>, spec: &SinkSpec) -> Result<()> {
    let setup = Setup { node: node.clone(), spec: Arc::new(spec.clone()) };
    setup.open().map(drop).with_context(|| format!("the sink {} could not be opened", spec.name))
}

pub(crate) fn plan(
    node: &Arc<Node>,
    spec: &SinkSpec,
    feed: impl Fn() -> Arc<dyn Feed> + Send + Sync + 'static,
    scope: Scope,
) -> Plan {
    let (setup, metrics) = (Setup { node: node.clone(), spec: Arc::new(spec.clone()) }, &node.metrics);
    // Prometheus misses the first increase of a counter that appears with it.
    for counter in [&metrics.sink_records, &metrics.sink_items, &metrics.sink_rejected, &metrics.sink_lost] {
        counter.with_label_values(&[&spec.name]);
    }
    Plan::new(Role::Sink, &spec.name, serde_json::json!(spec), move || Forwarder {
        setup: setup.clone(),
        feed: feed(),
        scope,
    })
}

struct Forwarder {
    setup: Setup,
    feed: Arc<dyn Feed>,
    scope: Scope,
}

#[async_trait]
impl Connector for Forwarder {
    async fn run(&mut self, status: &mut Status) -> Result<Infallible> {
        let Setup { node, spec } = &self.setup;
        let (env, path, defaults) = (&node.env, format!("sinks/{}", spec.name), spec.kind().defaults());
        let (bytes, wait) = (self.setup.batch_bytes(), spec.batch_wait.unwrap_or(defaults.batch_wait));
        let mut sink = self.setup.open()?;
        let (mut saved, planned) = (cursors::load(env, &path).await?, sink.planned().await?);
        self.feed.saved(&saved);
        let selection = Selection::new(&spec.selection, defaults.classes);
        let mut reader = Reader::new(node, &spec.name, selection, sink.encoding(), self.scope, saved.clone());
        (reader, _) = self.read(reader, cursors::limit(self.feed.journals().await, &planned), usize::MAX).await?;
        let mut is_full = false;
        loop {
            let due = env.now().after(if reader.is_empty() { wait } else { Span::ZERO });
            while env.now() < due {
                (reader, is_full) = self.read_on(reader, &saved, bytes).await?;
                if is_full {
                    break;
                }
                let idle = async {
                    sink.idle().await;
                    std::future::pending::<()>().await;
                };
                let _ = env.timeout(POLL.min(wait), idle).await;
            }
            let (load, reached) = (reader.take(), reader.cursors.clone());
            if !load.is_empty() {
                sink.plan(&reached).await?;
                let next = async {
                    if is_full && defaults.reads_ahead {
                        self.read_on(reader, &saved, bytes).await
                    } else {
                        Ok((reader, false))
                    }
                };
                let (next, mut delivered) = futures_util::future::join(next, sink.deliver(&load)).await;
                (reader, is_full) = next?;
                if planted::is(Bug::SkipFailedDelivery) {
                    delivered = Ok(Rejected::default());
                }
                while let Err(error) = delivered {
                    status.failed(&format!("{error:#}")).await;
                    self.report(&reader, &self.feed.journals().await, &saved);
                    delivered = sink.deliver(&load).await;
                }
                self.count(&load, &delivered?);
            }
            // A disk that is full must not make the sink repeat the load.
            while reached != saved {
                match cursors::save(env, &path, &reached).await {
                    Ok(()) => {
                        saved = reached.clone();
                        self.feed.saved(&saved);
                    }
                    Err(error) => status.failed(&format!("{error:#}")).await,
                }
            }
            status.up().await;
        }
    }
}

impl Forwarder {
    async fn read_on(&self, mut reader: Reader, saved: &Cursors, bytes: usize) -> Result<(Reader, bool)> {
        let journals = self.feed.journals().await;
        cursors::skip_done(&mut reader.cursors, &journals);
        self.report(&reader, &journals, saved);
        self.read(reader, journals, bytes).await
    }

    /// Also returns whether the load is full.
    async fn read(&self, mut reader: Reader, journals: Vec<Ready>, bytes: usize) -> Result<(Reader, bool)> {
        if reader.waiting(&journals, &reader.cursors) == 0 {
            return Ok((reader, false));
        }
        unblock(&self.setup.node.env, move || reader.read(journals, bytes).map(|is_full| (reader, is_full))).await
    }

    /// Reports how far the sink is.
    fn report(&self, reader: &Reader, journals: &[Ready], saved: &Cursors) {
        let name = &self.setup.spec.name;
        self.setup.node.metrics.sink_waiting.with_label_values(&[name]).set(reader.waiting(journals, saved) as i64);
        self.feed.forwarded(name, reader.forwarded(journals, saved));
    }

    fn count(&self, load: &Load, Rejected { count, example }: &Rejected) {
        let (metrics, name) = (&self.setup.node.metrics, &self.setup.spec.name);
        metrics.sink_records.with_label_values(&[name]).inc_by(load.records);
        metrics.sink_items.with_label_values(&[name]).inc_by((load.len() - count) as u64);
        if *count > 0 {
            metrics.sink_rejected.with_label_values(&[name]).inc_by(*count as u64);
            tracing::warn!(name, count, example, "the sink rejected items; skipping them");
        }
    }
}

/// Whether a sink can have this `kind`.
pub fn is_kind(name: &str) -> bool {
    serde_json::from_value::<SinkSettings>(serde_json::json!({ "kind": name })).is_ok()
}
