//! A site without a node: it has a socket and a certificate, and speaks the uplink's protocol. Its journal is a function of
//! the time, so it can send again what the cloud lacks.

use std::{
    convert::Infallible,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use anyhow::{Context, Result, anyhow, bail};
use millpond_api::instructions::{Poll, SiteReport};
use millpond_cluster::transport::{ReplyFrames, SiteLink, Transport};
use millpond_core::{
    backoff::Backoff,
    batch::BatchBuilder,
    block,
    ids::{Incarnation, Origin, Seq},
    record::{self, Class, Hlc, RecordKind, Track},
    time::{Span, Timestamp},
    window::{Pane, PartMetric, SITE_KEY, Stats, WindowSpec},
};
use millpond_env::Env;
use millpond_link::{
    sites::{Answer, Question, VERSION},
    uplink::{
        Brought, Delivery, Head, Lane, Receipt, Sent,
        beat::Beat,
        cloud_definitions::{Outcome, State},
    },
};
use millpond_mesh::{
    definitions::order::Order,
    twins::{Reported, Stamp},
    wire,
    wire::{Record, Run},
};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use tokio_util::sync::CancellationToken;

use super::drain::push;

/// Each has an event per second.
pub const DEVICES: u64 = 10;
/// These are the intervals of a node.
const TIMEOUT: Span = Span::from_secs(20);
const LEDGER_EVERY: Span = Span::from_secs(2);
const OUTCOME_EVERY: Span = Span::from_secs(5);

/// What each record has.
#[derive(Clone)]
pub enum Content {
    /// So many events.
    Events(u64),
    /// The pane of a tumbling window that has just ended.
    Pane(Arc<WindowSpec>),
    /// A report of one twin.
    Report,
}

pub struct LightSite {
    pub env: Env,
    pub name: String,
    pub origin: Origin,
    pub transport: Transport,
    pub content: Content,
    pub begun: Timestamp,
    /// The journal ends with this record.
    pub end: AtomicU64,
    pub acknowledged: AtomicU64,
}

impl LightSite {
    pub fn head(&self) -> u64 {
        ((self.env.wall().since(self.begun).0.max(0) / self.period().0) as u64).min(self.end.load(Ordering::Relaxed))
    }

    fn period(&self) -> Span {
        match &self.content {
            Content::Events(rows) => Span::from_millis((1000 * rows / DEVICES) as i64),
            Content::Pane(spec) => spec.size.unwrap_or(Span::from_secs(1)),
            Content::Report => Span::from_millis(4),
        }
    }

    fn track(&self) -> Track {
        if matches!(self.content, Content::Events(_)) { Track::Raw } else { Track::Results }
    }

    pub fn new(env: &Env, name: &str, (origin, transport): (Origin, Transport), content: Content) -> LightSite {
        LightSite {
            env: env.clone(),
            name: name.to_owned(),
            origin,
            transport,
            content,
            begun: env.wall(),
            end: u64::MAX.into(),
            acknowledged: 0.into(),
        }
    }

    /// It delivers until `stop` is cancelled.
    pub fn start(self, cloud: SocketAddr, stop: &CancellationToken) -> Arc<LightSite> {
        let site = Arc::new(self);
        let running = stop.clone().run_until_cancelled_owned(site.clone().run(cloud));
        site.env.spawn(async move { _ = running.await });
        site
    }

    async fn run(self: Arc<Self>, cloud: SocketAddr) {
        let mut retries = self.env.retries(Backoff::STANDARD);
        loop {
            let begun = self.env.now();
            let Err(error) = self.session(cloud).await;
            tracing::debug!(site = self.name, %error, "the cloud cannot be reached; retrying");
            if self.env.now().since(begun) > Backoff::STANDARD.max {
                retries.reset();
            }
            retries.pause().await;
        }
    }

    async fn session(&self, cloud: SocketAddr) -> Result<Infallible> {
        let link = self.transport.call("cloud", &[cloud]).await.map_err(|why| anyhow!(why))?;
        let beat = Mutex::new(Beat { since: self.env.now(), pause_ms: 0 });
        let brought = self.ledger(&link, &beat).await?;
        let held = |track| brought.as_ref().map_or(0, |brought| brought.held(track).prefix_end());
        let look = async {
            loop {
                let pause = Span(2 * beat.lock().pause().0);
                self.env.sleep(pause.max(LEDGER_EVERY)).await;
                self.ledger(&link, &beat).await?;
            }
        };
        tokio::select! {
            biased;
            ended = self.deliver(&link, &beat, Lane::Results, held(Track::Results)) => ended,
            ended = self.deliver(&link, &beat, Lane::Live, held(Track::Raw)) => ended,
            ended = self.obey(&link) => ended,
            ended = await_instructions(&link) => ended,
            ended = look => ended,
        }
    }

    async fn ledger(&self, link: &SiteLink, beat: &Mutex<Beat>) -> Result<Option<Brought>> {
        let question = wire::encode(&Question::Ledger { version: VERSION, nodes: None, boot: None });
        let asked = async { next(&mut link.ask(question).await?).await };
        let Ok(Ok(Answer::Ledger(mut all))) = self.env.timeout(TIMEOUT, asked).await else { bail!("no ledger") };
        beat.lock().pause_ms = all.iter().find_map(|brought| brought.pause_ms).unwrap_or(0);
        Ok(all.pop())
    }

    async fn deliver(&self, link: &SiteLink, beat: &Mutex<Beat>, lane: Lane, mut held: u64) -> Result<Infallible> {
        let (origin, incarnation, track) = (self.origin, Incarnation(1), lane.track());
        let windows = if let Content::Pane(spec) = &self.content { vec![WindowSpec::clone(spec)] } else { Vec::new() };
        let question = Question::Deliver { origin, incarnation, lane, name: "north".into(), windows };
        let (mut out, mut receipts) = link.open(Class::Alert, wire::encode(&question)).await?;
        loop {
            let (first, last) = (Seq(held + 1), Seq(self.head()));
            if lane == Lane::Results {
                let head =
                    Head { head: last, settled: last, wall_ms: self.env.wall().as_millis(), is_filtered: [false; 2] };
                out.send(wire::encode(&Delivery::Head(head))).await?;
            }
            if first <= last {
                let records =
                    (first.0..=last.0).filter(|_| track == self.track()).map(|seq| self.record(seq)).collect();
                let run = Run { origin, incarnation, track, first, last, records, age_h: 0, epoch: None };
                let sent = Sent { run, passed: Vec::new(), traces: Vec::new(), summary: None, is_partial: false };
                out.send(wire::encode(&sent.into_delivery())).await?;
                let Receipt::Stored(stored) = next(&mut receipts).await? else { bail!("refused") };
                held = stored.last.0;
            }
            if track == self.track() {
                self.acknowledged.store(held, Ordering::Relaxed);
            }
            let (asked, now) = (*beat.lock(), self.env.now());
            let beat = Beat { pause_ms: asked.pause_ms.max(self.period().as_millis() as u32), ..asked };
            // Results do not wait for the beat.
            let until_next = Span(self.period().0 - self.env.wall().since(self.begun).0.rem_euclid(self.period().0));
            self.env.sleep(if self.track() == Track::Raw { beat.next(now).since(now) } else { until_next }).await;
        }
    }

    fn record(&self, seq: u64) -> Record {
        let time = self.begun.saturating_add(Span(self.period().0 * seq as i64));
        let hlc = Hlc::default().tick(time.as_millis());
        let (kind, rows, payload) = match &self.content {
            Content::Events(rows) => (RecordKind::Events, *rows as u32, self.events(seq, *rows, time)),
            Content::Pane(spec) => (RecordKind::Panes, 1, record::encode(&[pane(spec, self.period(), time)])),
            Content::Report => {
                let mut reported = Reported::default();
                let stamp = Stamp { hlc, origin: self.origin, seq };
                reported.report(stamp, &serde_json::json!({ "strokes": seq })).expect("it is a small object");
                (RecordKind::Twin, 0, record::encode(&[("press", reported)]))
            }
        };
        Record { seq: Seq(seq), kind, hlc, rows, min_time: time, max_time: time, payload: payload.into() }
    }

    fn events(&self, seq: u64, rows: u64, time: Timestamp) -> Vec<u8> {
        let (mut builder, mut payload) = (BatchBuilder::default(), Vec::new());
        for event in seq * rows..(seq + 1) * rows {
            let (device, value) = (format!("{}-{}", self.name, event % DEVICES), (event * 7 % 1000) as f64 / 10.0);
            push(&mut builder, (&device, time, event / DEVICES), [("temperature", value), ("pressure", value + 1.0)]);
        }
        for batch in builder.finish() {
            payload.extend(block::encode_split(&batch, usize::MAX).concat());
        }
        payload
    }

    /// Reports each order as applied.
    async fn obey(&self, link: &SiteLink) -> Result<Infallible> {
        let question = Question::Obey { version: VERSION, node: self.origin.to_string() };
        let (mut out, mut orders) = link.open(Class::State, wire::encode(&question)).await?;
        let mut order: Order = next(&mut orders).await?;
        loop {
            let outcome =
                Outcome { number: order.number, head: order.head, state: State::Applied, ..Outcome::default() };
            let mut coming = std::pin::pin!(next(&mut orders));
            order = loop {
                out.send(wire::encode(&outcome)).await?;
                if let Ok(order) = self.env.timeout(OUTCOME_EVERY, &mut coming).await {
                    break order?;
                }
            };
        }
    }
}

/// The last one that has ended by a time.
fn pane(spec: &WindowSpec, size: Span, time: Timestamp) -> Pane {
    let end = Timestamp(time.0 - time.0.rem_euclid(size.0));
    let start = end.saturating_sub(size);
    let mut stats = Stats::default();
    stats.add(start, (time.as_millis() % 1000) as f64 / 10.0, Default::default());
    Pane {
        window: spec.name.clone(),
        key: SITE_KEY.to_owned(),
        start,
        end,
        revision: 0,
        open: false,
        metrics: vec![stats.report("temperature", spec)],
        share: Some(vec![PartMetric { name: "temperature".into(), stats }]),
        of: None,
        merged: false,
        version: Vec::new(),
        basis: Default::default(),
    }
}

async fn await_instructions(link: &SiteLink) -> Result<Infallible> {
    let mut report = Some(SiteReport { health: "ok".into(), ..SiteReport::default() });
    loop {
        let question = Question::Instructions(wire::encode(&Poll { report: report.take(), ..Poll::default() }));
        let Answer::Instructions(_) = next(&mut link.ask(wire::encode(&question)).await?).await? else { bail!("busy") };
    }
}

async fn next<T: DeserializeOwned>(frames: &mut ReplyFrames) -> Result<T> {
    Ok(wire::decode(&frames.next().await?.context("the cloud has closed the stream")?)?)
}
