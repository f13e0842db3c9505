//! Forwards events, panes and alerts to other systems.
//!
//! ```text
//! lanes ─ reader ─ selection ─ format ─ load ─ delivery ─ protocol (kafka, file, …) ─ traffic
//!                                                          └─ dead letters
//! ```
//! `lanes`, `delivery` and `refusals` decide, and `forwarder` carries out. A protocol only says what became of each item.
//!
//! Invariants
//! 1. Each item arrives at least once, becomes a dead letter of the sink, or is counted as lost.
//! 2. An item has the same key each time, unless it comes from the archive. No other item has that key.
//! 3. A cursor is saved after the other system has answered for its load. What waits is in the journal, not in memory.

mod arrays;
mod bench;
mod board;
pub(crate) mod cursors;
mod dead_letters;
mod delivery;
mod file;
pub(crate) mod format;
mod forwarder;
mod http;
mod influxdb;
mod item;
mod kafka;
mod lanes;
pub(crate) mod load;
mod mqtt;
mod nats;
mod postgres;
mod prometheus;
pub(crate) mod reader;
mod refusals;
mod s3;
pub(crate) mod selection;
pub(crate) mod sparkplug;
mod traffic;
mod webhook;

use std::{collections::BTreeMap, sync::Arc};

use anyhow::{Context, Result};
use millpond_actors::{journal::feed::Feed, monitoring::latency::Destination};
use millpond_core::{
    duty::Duty,
    erased::Erased,
    ids::device_hash,
    record::{Class, Track},
    time::{Span, Timestamp},
};
use millpond_env::Env;
use millpond_lake::Lakes;
use millpond_macros::boxed_async;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;

pub use self::board::Board;
use self::{
    cursors::Cursors,
    delivery::{Answers, Refusal},
    format::Encode,
    forwarder::Forwarder,
    load::{Load, Message, Part},
    selection::SelectionSettings,
    traffic::Traffic,
};
use crate::{
    Node,
    login::Login,
    problems::Problems,
    supervisor::{Plan, Role},
};

/// The folder of their files on the node's disk.
const FOLDER: &str = "sinks";
const LOST_RULE: &str = "millpond-sink-lost";
pub(crate) const REFUSING_RULE: &str = "millpond-sink-refusing";

/// A destination for records. It gets each item at least once, with a key that identifies duplicates.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(extend("unevaluatedProperties" = false))]
pub struct SinkSpec {
    /// Name of the sink: letters, digits, `-` and `_`. The node saves the sink's cursor under this name. With a new
    /// name, it begins at `start`.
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
    /// Where a new sink begins: at the `oldest` record, `now`, or at the first record with an item from a time such as
    /// `2026-11-20T00:00:00Z` on. Only with a time a cloud also reads its archive. Default: `oldest`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    start: Option<String>,
    /// New events overtake a backlog. Not for `prometheus`, `sparkplug` and `s3`. Default: true for `postgres` and `influxdb`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    live_first: Option<bool>,
    /// Maximum number of items per second, from each node. Default: unlimited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    rate: Option<u32>,
    /// Whether it connects through the node's proxy. Other protocols than HTTP use a tunnel. Default: true for HTTP.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    proxy: Option<bool>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Start {
    Oldest,
    Now,
    At(Timestamp),
}

/// The order in which a destination gets events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Order {
    Journal,
    /// The same, and it works with no other.
    OnlyJournal,
    /// The same, but by their time within a load.
    Time,
    LiveFirst,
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

    /// `None` when it is invalid.
    fn start(&self) -> Option<Start> {
        match self.start.as_deref() {
            None | Some("oldest") => Some(Start::Oldest),
            Some("now") => Some(Start::Now),
            Some(time) => time.parse().ok().map(Start::At),
        }
    }

    fn order(&self) -> Order {
        match (self.kind().defaults().order, self.live_first) {
            (Order::Journal, Some(true)) => Order::LiveFirst,
            (Order::LiveFirst, Some(false)) => Order::Journal,
            (order, _) => order,
        }
    }

    /// An encoded item can be resent as long as this stays the same.
    fn form(&self) -> String {
        let all = json!(self);
        json!(["kind", "format", "layout", "units", "mask"].map(|key| &all[key])).to_string()
    }

    /// Its destination is on the box, so no other node can continue for it.
    pub(crate) fn is_of_box(&self) -> bool {
        matches!(self.settings, SinkSettings::File(_))
    }

    /// Otherwise it keeps the plant's tables up to date.
    pub fn forwards_records(&self) -> bool {
        !matches!(&self.settings, SinkSettings::Postgres(settings) if !settings.tables.is_empty())
    }

    /// Whether it gets each event of its site as it is stored, from the oldest on.
    pub fn takes_all_events(&self) -> bool {
        let SelectionSettings { classes, devices, device_types, metrics, places, attributes, near, mask, .. } =
            &self.selection;
        classes.as_deref().unwrap_or(self.kind().defaults().classes).contains(&Class::Raw)
            && [devices, device_types, metrics].iter().all(|patterns| **patterns == selection::all())
            && (places.is_empty() && attributes.is_empty() && near.is_none() && mask.is_empty())
            && self.start() == Some(Start::Oldest)
    }

    /// One node of a cloud sends the same records to the same place.
    pub(crate) fn duty_in_cloud(&self, region: &str) -> Option<Duty> {
        let variant = device_hash(&json!((region, &self.target, &self.selection)).to_string());
        (!self.is_of_box()).then(|| Duty { variant, ..Duty::new(Duty::SINK, &self.name) })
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
        check.that(
            self.start().is_some(),
            "start",
            "is neither `oldest`, `now` nor a time",
            "for example \"2026-11-20T00:00:00Z\"",
        );
        check.that(
            self.live_first != Some(true) || self.order() == Order::LiveFirst,
            "live_first",
            "this kind needs its events in order",
            "remove it",
        );
        check.that(self.rate != Some(0), "rate", "must be at least 1", "without it, the rate is unlimited");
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
    order: Order,
}

impl Default for Defaults {
    fn default() -> Defaults {
        let classes = &[Class::Alert, Class::State, Class::Pane, Class::Raw];
        Defaults {
            classes,
            batch_bytes: 1 << 20,
            batch_wait: Span::from_millis(500),
            reads_ahead: true,
            order: Order::Journal,
        }
    }
}

#[boxed_async]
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

    /// What can wait while other items go on: see [`Refusal::Topic`].
    fn topic(&self, _message: &Message<'_>) -> String {
        String::new()
    }

    /// Sends all items or the first ones, and answers as soon as it can. It is cancelled when the other system is silent,
    /// and must not use that connection again.
    async fn send(&mut self, part: Part<'_>, answers: &mut Answers) -> Result<()>;

    /// Connects and logs in anew, and checks what it can without an item.
    async fn test(&mut self) -> Result<()>;

    /// Serves the connection between deliveries. It is cancelled at any time.
    async fn idle(&mut self) {}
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
    /// Its network is `traffic`.
    env: Env,
    traffic: Arc<Traffic>,
}

impl Setup {
    fn new(node: &Arc<Node>, spec: &SinkSpec) -> Setup {
        let is_http = spec.target.starts_with("http");
        let proxies = |are_used: bool| {
            if are_used && spec.proxy.unwrap_or(is_http) { node.proxies.clone() } else { Arc::default() }
        };
        let traffic = Arc::new(Traffic::new(&node.env, proxies(!is_http)));
        let env = Env { net: traffic.clone(), proxies: proxies(is_http), ..node.env.clone() };
        Setup { node: node.clone(), spec: Arc::new(spec.clone()), env, traffic }
    }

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
    Setup::new(node, spec).open().map(drop).with_context(|| format!("the sink {} could not be opened", spec.name))
}

/// With `lakes`, it is a sink of a cloud.
pub(crate) fn plan(
    node: &Arc<Node>,
    spec: &SinkSpec,
    feed: impl Fn() -> Arc<dyn Feed> + Send + Sync + 'static,
    lakes: Option<Lakes>,
) -> Plan {
    let (setup, metrics) = (Setup::new(node, spec), &node.metrics);
    // Prometheus misses the first increase of a counter that appears with it.
    for counter in [
        &metrics.sink_records,
        &metrics.sink_items,
        &metrics.sink_rejected,
        &metrics.sink_lost,
        &metrics.sink_lost_items,
    ] {
        counter.with_label_values(&[&spec.name]);
    }
    if lakes.is_none() {
        node.plane.latencies.series(Destination::Sink, &spec.name);
    }
    let (name, kind) = (spec.name.clone(), json!(spec)["kind"].as_str().unwrap_or_default().to_owned());
    let shown = millpond_api::sinks::Sink { name, kind, node: node.services.peers.me().name, ..Default::default() };
    Plan::new(Role::Sink, &spec.name, json!(spec), move || Forwarder {
        setup: setup.clone(),
        feed: feed(),
        lakes: lakes.clone(),
        shared: setup.node.sinks.add(&setup.env, shown.clone()),
    })
}

/// For a sink that does not forward records. One node of the site or the cloud runs it.
pub(crate) fn plan_of_tables(node: &Arc<Node>, spec: &SinkSpec, scope: Scope) -> Option<Plan> {
    #[cfg(feature = "postgres")]
    if let SinkSettings::Postgres(settings) = spec.settings.clone() {
        let variant = device_hash(&json!((&spec.target, &settings, &spec.selection)).to_string());
        let setup = Setup::new(node, spec);
        let open = move || postgres::tables::Copier::new(setup.clone(), &settings, scope);
        let duty = Some(Duty { variant, ..Duty::new(Duty::SINK, &spec.name) });
        return Some(Plan { duty, ..Plan::new(Role::Sink, &spec.name, json!(spec), open) });
    }
    None
}

/// Whether a sink can have this `kind`.
pub fn is_kind(name: &str) -> bool {
    serde_json::from_value::<Erased<SinkSettings>>(serde_json::json!({ "kind": name })).is_ok()
}
