//! Forwards events, panes and alerts to other systems.
//!
//! Invariants
//! 1. A sink gets each item at least once, and the events of a journal in order.
//! 2. An item has the same key each time, and no other item has that key.
//! 3. The cursor is saved after the other system has confirmed a load. What waits is in the journal, not in memory.
//! 4. An item is skipped only when the other system can never accept it. That is counted and logged.

#[cfg(any(feature = "mqtt", feature = "nats"))]
mod arrays;
mod bench;
pub(crate) mod cursors;
mod file;
mod format;
mod http;
mod item;
#[cfg(feature = "kafka")]
mod kafka;
pub(crate) mod load;
#[cfg(feature = "mqtt")]
mod mqtt;
#[cfg(feature = "nats")]
mod nats;
#[cfg(feature = "postgres")]
mod postgres;
pub(crate) mod reader;
#[cfg(feature = "s3-sink")]
mod s3;
mod selection;
pub mod settings;
#[cfg(feature = "sparkplug")]
mod sparkplug;

use std::{convert::Infallible, sync::Arc};

use anyhow::{Context, Result};
use async_trait::async_trait;
use millpond_core::time::Span;
use millpond_query::feed::{Feed, Ready};

use self::{
    load::Load,
    reader::Reader,
    settings::{SinkKind, SinkSettings},
};
use crate::{
    Connectors, Node,
    supervisor::{Connector, Role, Status},
    unblock,
};

/// How often a sink looks for new records.
const POLL: Span = Span::from_millis(100);

#[async_trait]
trait Sink: Send {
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
pub(crate) struct Setup {
    pub node: Arc<Node>,
    pub settings: Arc<SinkSettings>,
}

impl Setup {
    fn open(&self) -> Result<Box<dyn Sink>> {
        let setup = self.clone();
        Ok(match self.settings.kind {
            SinkKind::File => Box::new(file::File::open(&setup)?),
            SinkKind::Webhook => Box::new(http::Webhook(setup)),
            #[cfg(feature = "time-series")]
            SinkKind::Influxdb | SinkKind::Prometheus => Box::new(http::TimeSeries(setup)),
            #[cfg(feature = "kafka")]
            SinkKind::Kafka => Box::new(kafka::Kafka::new(setup)),
            #[cfg(feature = "mqtt")]
            SinkKind::Mqtt => Box::new(mqtt::Mqtt(setup, None)),
            #[cfg(feature = "nats")]
            SinkKind::Nats => Box::new(nats::Nats::new(setup)),
            #[cfg(feature = "postgres")]
            SinkKind::Postgres => Box::new(postgres::Postgres(setup, None)),
            #[cfg(feature = "s3-sink")]
            SinkKind::S3 => Box::new(s3::S3(setup)),
            #[cfg(feature = "sparkplug")]
            SinkKind::Sparkplug => Box::new(sparkplug::EdgeNode::new(setup)),
            #[allow(unreachable_patterns, reason = "it depends on the features")]
            kind => anyhow::bail!("the program was built without {kind:?}"),
        })
    }

    fn batch_bytes(&self) -> usize {
        let default = if self.settings.kind == SinkKind::S3 { 32 << 20 } else { 1 << 20 };
        self.settings.batch_bytes.unwrap_or(default) as usize
    }

    fn client_id(&self) -> String {
        let own = || format!("millpond-{}-{}", self.node.settings.node, self.settings.name);
        self.settings.client_id.clone().unwrap_or_else(own)
    }
}

pub(crate) fn start(
    connectors: &mut Connectors,
    settings: &SinkSettings,
    feed: Arc<dyn Feed>,
    scope: Scope,
) -> Result<()> {
    let (name, setup) = (&settings.name, Setup { node: connectors.node.clone(), settings: Arc::new(settings.clone()) });
    setup.open().with_context(|| format!("the sink {name} could not be opened"))?;
    // Prometheus misses the first increase of a counter that appears with it.
    let metrics = &setup.node.metrics;
    for counter in [&metrics.sink_records, &metrics.sink_items, &metrics.sink_rejected, &metrics.sink_lost] {
        counter.with_label_values(&[name]);
    }
    connectors.start(Role::Sink, name, Box::new(Forwarder { setup, feed, scope }));
    Ok(())
}

struct Forwarder {
    setup: Setup,
    feed: Arc<dyn Feed>,
    scope: Scope,
}

#[async_trait]
impl Connector for Forwarder {
    async fn run(&mut self, status: &mut Status) -> Result<Infallible> {
        let (env, settings) = (&self.setup.node.env, &self.setup.settings);
        let (path, is_s3) = (format!("sinks/{}", settings.name), settings.kind == SinkKind::S3);
        let wait = if is_s3 { Span::from_secs(300) } else { Span::from_millis(500) };
        let (bytes, wait) = (self.setup.batch_bytes(), settings.batch_wait.unwrap_or(wait));
        let mut sink = self.setup.open()?;
        let mut saved = cursors::load(env, &path).await?;
        let mut reader = Reader::new(&self.setup, self.scope, saved.clone());
        // An object is named after its records. A repeated one must have the same, so that it replaces the first.
        let planned_path = format!("{path}.next");
        let planned = cursors::load(env, &planned_path).await?;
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
                if is_s3 {
                    cursors::save(env, &planned_path, &reached).await?;
                }
                // With a backlog, the next load is read while the other system works. Those for S3 are too large for that.
                let next = async {
                    if is_full && !is_s3 { self.read_on(reader, &saved, bytes).await } else { Ok((reader, false)) }
                };
                let (next, mut delivered) = futures_util::future::join(next, sink.deliver(&load)).await;
                (reader, is_full) = next?;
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
                    Ok(()) => saved = reached.clone(),
                    Err(error) => status.failed(&format!("{error:#}")).await,
                }
            }
            status.up().await;
        }
    }
}

impl Forwarder {
    async fn read_on(&self, reader: Reader, saved: &cursors::Cursors, bytes: usize) -> Result<(Reader, bool)> {
        let journals = self.feed.journals().await;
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
    fn report(&self, reader: &Reader, journals: &[Ready], saved: &cursors::Cursors) {
        let name = &self.setup.settings.name;
        self.setup.node.metrics.sink_waiting.with_label_values(&[name]).set(reader.waiting(journals, saved) as i64);
        self.feed.forwarded(name, reader.forwarded(journals, saved));
    }

    fn count(&self, load: &Load, Rejected { count, example }: &Rejected) {
        let (metrics, name) = (&self.setup.node.metrics, &self.setup.settings.name);
        metrics.sink_records.with_label_values(&[name]).inc_by(load.records);
        metrics.sink_items.with_label_values(&[name]).inc_by((load.len() - count) as u64);
        if *count > 0 {
            metrics.sink_rejected.with_label_values(&[name]).inc_by(*count as u64);
            tracing::warn!(name, count, example, "the sink rejected items; skipping them");
        }
    }
}
