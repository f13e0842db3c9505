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
    record::{Class, Hlc, RecordKind, Track},
    time::{Span, Timestamp},
};
use millpond_env::Env;
use millpond_proto::{
    sites::{Answer, Question, VERSION},
    uplink::{
        Brought, Delivery, Head, Lane, Receipt, Sent,
        beat::Beat,
        cloud_definitions::{Order, Outcome, State},
    },
    wire::{self, Record, Run},
};
use parking_lot::Mutex;
use rand::RngExt;
use serde::de::DeserializeOwned;

use super::drain::push;

/// Each has an event per second.
pub const DEVICES: u64 = 10;
/// These are the intervals of a node.
const RETRY: Backoff = Backoff { first: Span::from_millis(500), max: Span::from_secs(30) };
const TIMEOUT: Span = Span::from_secs(20);
const LEDGER_EVERY: Span = Span::from_secs(2);
const OUTCOME_EVERY: Span = Span::from_secs(5);

pub struct LightSite {
    pub env: Env,
    pub name: String,
    pub origin: Origin,
    pub transport: Transport,
    /// The events in a record.
    pub rows: u64,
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
        Span::from_millis((1000 * self.rows / DEVICES) as i64)
    }

    pub async fn run(self: Arc<Self>, cloud: SocketAddr) {
        let (mut jitter, mut failures) = (self.env.rng(&self.name), 0);
        loop {
            let begun = self.env.now();
            let Err(error) = self.session(cloud).await;
            tracing::debug!(site = self.name, %error, "the cloud cannot be reached; retrying");
            failures = if self.env.now().since(begun) > RETRY.max { 0 } else { failures + 1 };
            self.env.sleep(RETRY.pause(failures, jitter.random())).await;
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
        let question = wire::encode(&Question::Ledger { version: VERSION, nodes: None });
        let asked = async { next(&mut link.ask(question).await?).await };
        let Ok(Ok(Answer::Ledger(mut all))) = self.env.timeout(TIMEOUT, asked).await else { bail!("no ledger") };
        beat.lock().pause_ms = all.iter().find_map(|brought| brought.pause_ms).unwrap_or(0);
        Ok(all.pop())
    }

    async fn deliver(&self, link: &SiteLink, beat: &Mutex<Beat>, lane: Lane, mut held: u64) -> Result<Infallible> {
        let (origin, incarnation, track) = (self.origin, Incarnation(1), lane.track());
        let question = Question::Deliver { origin, incarnation, lane, name: "north".into(), windows: Vec::new() };
        let (mut out, mut receipts) = link.open(Class::Alert, wire::encode(&question)).await?;
        loop {
            let (first, last) = (Seq(held + 1), Seq(self.head()));
            if lane == Lane::Results {
                let head = Head { head: last, settled: last, wall_ms: self.env.wall().as_millis() };
                out.send(wire::encode(&Delivery::Head(head))).await?;
            }
            if first <= last {
                let records = (first.0..=last.0).filter(|_| track == Track::Raw).map(|seq| self.record(seq)).collect();
                let run = Run { origin, incarnation, track, first, last, records, age_h: 0 };
                let sent = Sent { run, passed: Vec::new(), traces: Vec::new(), summary: None };
                out.send(wire::encode(&sent.into_delivery())).await?;
                let Receipt::Stored(stored) = next(&mut receipts).await? else { bail!("refused") };
                held = stored.last.0;
            }
            if track == Track::Raw {
                self.acknowledged.store(held, Ordering::Relaxed);
            }
            let (asked, now) = (*beat.lock(), self.env.now());
            let beat = Beat { pause_ms: asked.pause_ms.max(self.period().as_millis() as u32), ..asked };
            self.env.sleep(beat.next(now).since(now)).await;
        }
    }

    fn record(&self, seq: u64) -> Record {
        let time = self.begun.saturating_add(Span(self.period().0 * seq as i64));
        let (mut builder, mut payload) = (BatchBuilder::default(), Vec::new());
        for event in seq * self.rows..(seq + 1) * self.rows {
            let (device, value) = (format!("{}-{}", self.name, event % DEVICES), (event * 7 % 1000) as f64 / 10.0);
            push(&mut builder, (&device, time, event / DEVICES), [("temperature", value), ("pressure", value + 1.0)]);
        }
        for batch in builder.finish() {
            block::encode(&batch, &mut payload);
        }
        let (hlc, rows, payload) = (Hlc::default().tick(time.as_millis()), self.rows as u32, payload.into());
        Record { seq: Seq(seq), kind: RecordKind::Events, hlc, rows, min_time: time, max_time: time, payload }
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
