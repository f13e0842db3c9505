//! Delivers this site's records to a cloud. There is one actor for each trust file with an uplink.
//!
//! ```text
//!   own journal ──► feed ────────────────┬─ results ─┐
//!   replicas ─────► feed of a journal    ├─ live     ├─► connection ──► cloud
//!                   that no node         └─ backlog ─┘ acknowledgements ──┘
//!                   delivers
//! ```
//!
//! [`takeover`] decides which journals a node delivers.

pub(crate) mod bandwidth;
pub(crate) mod choice;
pub(crate) mod cloud_definitions;
pub(crate) mod cloud_entries;
mod corrections;
mod instructions;
mod placement;
mod progress;
pub(crate) mod read;
mod refill;
mod shifts;

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use millpond_actors::supervision::Work;
use millpond_api::Services;
use millpond_core::{
    backoff::Backoff,
    clock::judge::Witness,
    ids::Seq,
    record::{Class, Track},
    time::Span,
};
use millpond_env::{Env, Mono};
use millpond_macros::boxed_async;
use millpond_proto::{
    RangeSet,
    replication::JournalId,
    sites::{
        Answer, Question, VERSION, WINDOWS_MAX,
        policy::{ByDevice, Filter},
    },
    timelines::Part,
    uplink::{
        Brought, Delivery, Head, Lane, Receipt, Sent,
        beat::Beat,
        feed::Feed,
        holdback::Holdback,
        nodes::CloudNodes,
        offline_time::{Endurance, Stock},
        pace::Pace,
        reports::Reports,
        takeover::{self, Finished, TAKEN_OVER_MAX},
    },
    wire,
};
use millpond_store::Reader;
use parking_lot::Mutex;
use rand::RngExt;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use self::{
    bandwidth::Meter,
    placement::{Placed, Placement},
    refill::Refiller,
};
use crate::{
    delivery_spans::DeliverySpans,
    identity::Trusted,
    mesh::record_reader::Source,
    sites::{Inner, Own},
    transport::{Replies, ReplyFrames, SiteLink},
};

/// Timeout for the cloud's responses, after which the node reconnects.
const TIMEOUT: Span = Span::from_secs(20);
/// How often the node queries which records of the site the cloud has.
const LOOK_EVERY: Span = Span::from_secs(2);
/// The pause after such a query is at least this many times as long as the response took.
const LOOK_SHARE: i64 = 20;
/// How often the remaining time without the cloud is estimated.
const WATCH_EVERY: Span = Span::from_secs(10);
const RETRY: Backoff = Backoff { first: Span::from_millis(500), max: Span::from_secs(30) };
/// How long a lane with nothing to send waits if nothing wakes it.
const IDLE: Span = Span::from_secs(1);
/// Maximum pause between live deliveries when the bandwidth is limited. Each delivery then has more events.
const LIVE_PAUSE_MAX: Span = Span::from_secs(5);
/// How often the head of the journal is sent while nothing changes.
const HEAD_EVERY: Span = Span::from_secs(5);

/// Connects to a cloud, again after each failure, and owns the tasks of the connection.
pub(crate) struct UplinkActor {
    pub sites: Arc<Inner>,
    /// Carry out what the cloud asks for.
    pub services: Arc<Services>,
    pub trusted: Arc<Trusted>,
}

#[boxed_async]
impl Work for UplinkActor {
    async fn run(&mut self, env: Env) {
        let UplinkActor { sites, trusted, .. } = &*self;
        env.spawn(watch(sites.clone(), trusted.clone()));
        let retry = Backoff { max: bandwidth::unhurried(trusted, RETRY.max), ..RETRY };
        let mut jitter = env.rng(&format!("uplink/{}", trusted.site));
        let failed = sites.metrics.failures.with_label_values(&[&trusted.site]);
        let (mut uplink, mut failures) = (0, 0);
        loop {
            let (begun, session) = (env.now(), CancellationToken::new());
            let addresses = choice::addresses(sites, trusted, &trusted.uplink).await;
            if uplink >= addresses.len() {
                uplink = 0;
            }
            let Some(address) = addresses.get(uplink) else { return };
            let outcome = tokio::select! {
                biased;
                outcome = deliver_to(&env, self, address, &session) => outcome.map(|()| uplink),
                earlier = choice::earlier_is_up(sites, trusted, &addresses[..uplink]) => Ok(earlier),
            };
            session.cancel();
            let next = *outcome.as_ref().unwrap_or(&(uplink + 1));
            self.show_disconnected();
            // A better way has just responded, so earlier failures are no reason to wait.
            if outcome.is_ok() || env.now().since(begun) > RETRY.max {
                failures = 0;
            }
            if let Err(why) = outcome {
                tracing::debug!(cloud = trusted.site, address, why, "the cloud cannot be reached; retrying");
                failed.inc();
                sites.show_upward(&trusted.site, |upward| upward.why = why);
            }
            uplink = next;
            env.sleep(retry.pause(failures, jitter.random())).await;
            failures += 1;
        }
    }

    async fn panicked(&mut self) {
        self.show_disconnected();
    }
}

impl UplinkActor {
    fn show_disconnected(&self) {
        self.sites.show_upward(&self.trusted.site, |upward| upward.connected = None);
        self.sites.show_unreached(&self.trusted.site);
    }
}

impl Drop for UplinkActor {
    fn drop(&mut self) {
        self.sites.own.node.site.rows.forget_refusals(&self.trusted.site);
        // A cloud that is no longer trusted must not reappear in the list.
        if self.sites.state.lock().upward.contains_key(&self.trusted.site) {
            self.show_disconnected();
        }
    }
}

/// Estimates how long the node can work without the cloud.
async fn watch(sites: Arc<Inner>, trusted: Arc<Trusted>) {
    let mut endurance = Endurance::default();
    sites.restore_budget(&trusted).await;
    loop {
        sites.env.sleep(WATCH_EVERY).await;
        sites.save_budget(&trusted).await;
        let own = &sites.own;
        let reader = own.node.reader.clone();
        let Some((Ok(usage), Ok(sealed))) = sites.env.unblock(move || (reader.stats(), reader.sealed())).await else {
            continue;
        };
        sites.show_unreached(&trusted.site);
        let head = own.node.progress.head().0;
        let left =
            sites.state.lock().upward.get(&trusted.site).filter(|up| up.known).map(|up| up.progress.left_at(head));
        let retention = millpond_actors::retention_of(&sites.settings.now().retention);
        // Rollups share the quota of the events, and the newest events take more space than the others.
        let unsealed = usage.class(Class::Raw).bytes.saturating_sub(sealed.bytes).min(sealed.bytes);
        let taken = unsealed + sealed.minutes.iter().chain(&sealed.hours).map(|tier| tier.bytes).sum::<u64>();
        let stock = |class: Class| {
            let (held, rule) = (usage.class(class), retention.rules[class as usize]);
            let deleted = held.dropped.iter().map(|dropped| dropped.records).sum();
            Stock {
                records: held.records,
                bytes: held.bytes,
                deleted,
                max_bytes: rule.max_bytes.saturating_sub(if class == Class::Raw { taken } else { 0 }),
                max_age: Span::from_millis(rule.max_age_ms),
            }
        };
        let hours = endurance.look(sites.env.now(), Class::ALL.map(stock), head, left);
        for class in Class::ALL {
            let labels = [trusted.site.as_str(), class.name()];
            sites.metrics.endurance.with_label_values(&labels).set(hours[class as usize]);
        }
    }
}

/// Connects, and delivers until the connection closes or there is a better way.
async fn deliver_to(env: &Env, actor: &UplinkActor, address: &str, session: &CancellationToken) -> Result<(), String> {
    let UplinkActor { sites, trusted, .. } = actor;
    let link = Arc::new(choice::connect(sites, trusted, address).await?);
    let is_over_tcp = link.is_over_tcp;
    if is_over_tcp {
        tracing::info!(cloud = trusted.site, address, "the cloud does not respond over UDP; delivering over TCP");
    }
    tokio::select! {
        biased;
        outcome = deliver_over(env, actor, address, link, session) => outcome,
        () = choice::udp_works(sites, trusted, address), if is_over_tcp => Ok(()),
    }
}

async fn deliver_over(
    env: &Env,
    UplinkActor { sites, services, trusted }: &UplinkActor,
    address: &str,
    link: Arc<SiteLink>,
    session: &CancellationToken,
) -> Result<(), String> {
    sites.show_upward(&trusted.site, |upward| upward.link = Arc::downgrade(&link));
    let meter = Arc::new(Meter::new(sites.clone(), trusted.clone(), link.clone()));
    let own = &sites.own;
    let broken: Arc<Mutex<Option<String>>> = Arc::default();
    // The cloud's last response about the records that it has.
    let mut known: Option<Vec<Brought>> = None;
    let mut feeding: BTreeMap<Route, Arc<Feeding>> = BTreeMap::new();
    let mut placement = Placement::new(sites, &trusted.site, &link);
    let refiller = Refiller::new(sites.clone(), trusted.clone(), link.clone());
    env.spawn(cloud_definitions::obey(
        sites.clone(),
        services.clone(),
        trusted.clone(),
        link.clone(),
        session.child_token(),
    ));
    let (follower, ended) =
        (instructions::Follower::new(sites.clone(), services.clone(), trusted.clone(), link.clone()), session.clone());
    env.spawn(async move { _ = ended.run_until_cancelled(follower.run()).await });
    let correcting = corrections::deliver(sites.clone(), trusted.clone(), link.clone());
    let correcting = session.clone().run_until_cancelled_owned(correcting);
    env.spawn(async { _ = correcting.await });
    let reporting = shifts::deliver(sites.clone(), trusted.clone(), link.clone());
    let reporting = session.clone().run_until_cancelled_owned(reporting);
    env.spawn(async { _ = reporting.await });
    let mut dry: BTreeMap<Route, Finished> = BTreeMap::new();
    let least = bandwidth::unhurried(trusted, LOOK_EVERY);
    let beat = Arc::new(Mutex::new(Beat { since: sites.env.now(), pause_ms: 0 }));
    let mut nodes = CloudNodes::default();
    loop {
        let (begun, heard) = (sites.env.now(), link.received());
        let asked = ask_and_follow(sites, trusted, &link, &mut nodes).await;
        if let Some(reading) = asked.iter().flatten().find_map(|brought| brought.clock) {
            env.judge.lock().hear(env.now(), Witness::Cloud(trusted.site.clone()), begun, reading);
        }
        // The first response may have waited for the start of the cloud, which says nothing about the link.
        let took = if known.is_some() { sites.env.now().since(begun) } else { Span::ZERO };
        meter.count();
        // When the bandwidth is low, acknowledgements can arrive before the response. They also show that the cloud is
        // up.
        let is_alive = link.received() > heard;
        let brought = asked.or_else(|why| known.clone().filter(|_| is_alive).ok_or(why))?;
        let on_offer = sites.on_offer().await.ok_or("the node is stopping")?;
        if placement.review(&on_offer, &brought).await? {
            feeding.values().for_each(|feed| feed.ended.cancel());
        }
        if let Some(kept) = placement.kept() {
            refiller.review(env, session, kept).await;
        }
        let placed = placement.place(&on_offer);
        known = Some(brought.clone());
        beat.lock().pause_ms = brought.iter().find_map(|brought| brought.pause_ms).unwrap_or(0);
        let least = least.max(Span(2 * beat.lock().pause().0));
        note_delivered(own, trusted, &placed, &brought);
        sites.show_upward(&trusted.site, |upward| (upward.connected, upward.known) = (Some(address.to_owned()), true));
        sites.show_journals(&trusted.site, &placed, &brought);
        for feed in feeding.values() {
            if !placed.iter().any(|now| now.offer.journal_id == feed.source && now.part == feed.part) {
                feed.ended.cancel();
            }
        }
        feeding.retain(|_, feed| !feed.ended.is_cancelled());
        let by = |journal_id: JournalId| brought.iter().find(|brought| brought.journal_id() == journal_id);
        let by_another = |brought: &Brought| brought.by.is_some_and(|by| by != own.journal_id.origin);
        for feed in feeding.values() {
            match by(feed.part.journal_id) {
                // The cloud has chosen another node to deliver this journal.
                Some(brought) if !feed.is_live && by_another(brought) => feed.ended.cancel(),
                Some(brought) => Track::ALL.into_iter().for_each(|track| {
                    feed.book.lock().has(track, &brought.held(track));
                }),
                None => {}
            }
        }
        for Placed { offer, part } in placed {
            let route = (offer.journal_id, part.journal_id);
            if let Some(feed) = feeding.get(&route) {
                *feed.here.lock() = offer.ranges.clone();
                continue;
            }
            let is_live = offer.journal_id == own.journal_id && part.last == Seq::END;
            let brought = by(part.journal_id);
            let is_due = feeding.len() <= TAKEN_OVER_MAX
                && takeover::is_orphan(
                    &offer.ranges,
                    brought,
                    offer.is_abandoned || offer.journal_id == own.journal_id,
                );
            if !is_live && !is_due {
                continue;
            }
            let held = |track| brought.map(|brought| brought.held(track)).unwrap_or_default();
            let head = if is_live { own.node.progress.head() } else { Seq(u64::MAX - 2) };
            let feed = Arc::new(Feeding {
                sites: sites.clone(),
                trusted: trusted.clone(),
                link: link.clone(),
                meter: meter.clone(),
                source: offer.journal_id,
                part,
                is_live,
                has_epochs: placement.kept().is_some(),
                name: offer.name.clone(),
                reader: offer.reader.clone(),
                paces: Mutex::default(),
                beat: beat.clone(),
                book: Mutex::new(Feed::new([held(Track::Results), held(Track::Raw)], head)),
                here: Mutex::new(offer.ranges.clone()),
                ended: session.child_token(),
                broken: broken.clone(),
            });
            for lane in Lane::ALL {
                if lane != Lane::Live || is_live {
                    env.spawn(feed.clone().run(lane));
                }
            }
            feeding.insert(route, feed);
        }
        dry.retain(|route, _| feeding.contains_key(route));
        for (route, feed) in feeding.iter().filter(|(_, feed)| !feed.is_live) {
            if dry.entry(*route).or_default().is_over(sites.env.now(), feed.left()) {
                feed.ended.cancel();
            }
        }
        sites.show_progress(&trusted.site, &feeding);
        tokio::select! {
            biased;
            closed = link.closed() => return Err(closed),
            // The pause keeps the queries a small part of the traffic.
            () = sites.env.sleep(Span(took.0 * LOOK_SHARE).clamp(LOOK_EVERY, TIMEOUT).max(least)) => {}
        }
        if let Some(why) = broken.lock().take() {
            return Err(why);
        }
    }
}

/// Reports to retention which records exist in the cloud.
fn note_delivered(own: &Own, trusted: &Trusted, placed: &[Placed], brought: &[Brought]) {
    for track in Track::ALL.into_iter().filter(|track| !trusted.terms.filters()[*track as usize]) {
        let mut delivered = RangeSet::default();
        for placed in placed.iter().filter(|placed| placed.offer.journal_id == own.journal_id) {
            let Some(brought) = brought.iter().find(|brought| brought.journal_id() == placed.part.journal_id) else {
                continue;
            };
            delivered.merge(&brought.held(track).intersection(&placed.numbers()));
        }
        own.node.progress.set_delivered(track, Seq(delivered.prefix_end()));
    }
}

/// Requests the ledger, and saves the cloud's nodes if they differ from the `known` ones.
async fn ask_and_follow(
    sites: &Inner,
    trusted: &Trusted,
    link: &SiteLink,
    known: &mut CloudNodes,
) -> Result<Vec<Brought>, String> {
    let mut answer = ask(sites, link, Some(known.digest())).await?;
    if let Answer::Nodes(nodes) = answer {
        match sites.env.timeout(TIMEOUT, choice::keep(sites, trusted, &trusted.uplink, &nodes)).await {
            Ok(Ok(())) => *known = nodes,
            failed => tracing::debug!(cloud = trusted.site, ?failed, "the cloud's addresses are not saved yet"),
        }
        answer = ask(sites, link, None).await?;
    }
    if let Answer::Ledger(brought) = answer { Ok(brought) } else { Err("the cloud has sent no ledger".to_owned()) }
}

/// Returns the ledger, or the cloud's nodes if they differ from those with the digest `nodes`.
async fn ask(sites: &Inner, link: &SiteLink, nodes: Option<u64>) -> Result<Answer, String> {
    let question = wire::encode(&Question::Ledger { version: VERSION, nodes, boot: Some(sites.transport.boot()) });
    let asked = sites.env.timeout(TIMEOUT, async {
        let mut answers = link.ask(question).await.map_err(|error| error.to_string())?;
        answers.next().await.map_err(|error| error.to_string())
    });
    let frame =
        asked.await.map_err(|_| "no response in time".to_owned())??.ok_or("the stream ended without a response")?;
    match wire::decode::<Answer>(&frame).map_err(|error| error.to_string())? {
        answer @ (Answer::Ledger(_) | Answer::Nodes(_)) => Ok(answer),
        Answer::Busy { .. } => Err("the cloud is busy".to_owned()),
        _ => Err("the node is not a cloud node, or does not accept records of this site".to_owned()),
    }
}

/// A journal of the site, and one of the cloud that gets some of its records.
pub(crate) type Route = (JournalId, JournalId);

/// The delivery of one journal over one connection.
pub(crate) struct Feeding {
    sites: Arc<Inner>,
    trusted: Arc<Trusted>,
    link: Arc<SiteLink>,
    meter: Arc<Meter>,
    source: JournalId,
    /// Where its records go.
    part: Part,
    /// It has this node's next records.
    is_live: bool,
    has_epochs: bool,
    name: String,
    reader: Reader,
    book: Mutex<Feed>,
    /// By lane.
    paces: Mutex<[Pace; 3]>,
    beat: Arc<Mutex<Beat>>,
    /// The records on this node, by track. For the own journal, its head is used instead.
    here: Mutex<[RangeSet; 2]>,
    ended: CancellationToken,
    /// Set when a lane finds that the connection must be closed, with the reason.
    broken: Arc<Mutex<Option<String>>>,
}

impl Feeding {
    fn pace<T>(&self, lane: Lane, of: impl FnOnce(&mut Pace) -> T) -> T {
        let mut paces = self.paces.lock();
        of(&mut paces[lane as usize])
    }

    fn now(&self) -> Mono {
        self.sites.env.now()
    }

    /// `None` unless it is live.
    fn own(&self) -> Option<&Own> {
        Some(&self.sites.own).filter(|_| self.is_live)
    }

    fn here(&self) -> [RangeSet; 2] {
        if let Some(own) = self.own() {
            let all: RangeSet = [(self.part.first.0, own.node.progress.head().0)]
                .into_iter()
                .filter(|(first, head)| first <= head)
                .collect();
            return [all.clone(), all];
        }
        self.here.lock().clone()
    }

    /// The number of records on this node that the cloud lacks.
    pub fn left(&self) -> [u64; 2] {
        self.book.lock().progress(&self.here()).left
    }

    async fn run(self: Arc<Self>, lane: Lane) {
        let outcome = tokio::select! {
            biased;
            () = self.ended.cancelled() => Ok(()),
            outcome = self.lane(lane) => outcome,
        };
        if let Err(why) = outcome {
            tracing::debug!(cloud = self.trusted.site, lane = lane.name(), why, "delivery lane closed");
            self.broken.lock().get_or_insert(why);
        }
        self.ended.cancel();
    }

    async fn lane(self: &Arc<Self>, lane: Lane) -> Result<(), String> {
        // There may be a backlog of results, too. When the bandwidth is low, live events take turns with them, and the
        // backlog of events waits for both.
        let class = match lane {
            Lane::Results | Lane::Live => Class::Alert,
            Lane::Backlog => Class::Raw,
        };
        let settings = self.sites.settings.now();
        let terms = &self.trusted.terms;
        let has_panes = lane == Lane::Results && self.classes().contains(&Class::Pane);
        let windows = settings.windows.iter().filter(|spec| has_panes && terms.has_window(spec));
        let question = Question::Deliver {
            origin: self.part.journal_id.origin,
            incarnation: self.part.journal_id.incarnation,
            lane,
            name: self.name.clone(),
            windows: windows.take(WINDOWS_MAX).cloned().collect(),
        };
        let opened = self.sites.env.timeout(TIMEOUT, self.link.open(class, wire::encode(&question))).await;
        let (out, receipts) = opened.map_err(|_| "no response in time")?.map_err(|error| error.to_string())?;
        let confirmed = Arc::new(Notify::new());
        let own = self.own();
        let spans = DeliverySpans::new(own.and_then(|own| own.node.tracer.clone()), &self.trusted.site, lane);
        tokio::select! {
            biased;
            ended = self.take_receipts(lane, receipts, &confirmed, &spans) => ended,
            ended = self.send_all(lane, out, &confirmed, &spans) => ended,
        }
    }

    async fn take_receipts(
        &self,
        lane: Lane,
        mut receipts: ReplyFrames,
        confirmed: &Notify,
        spans: &DeliverySpans,
    ) -> Result<(), String> {
        loop {
            let frame = receipts.next().await.map_err(|error| error.to_string())?;
            let frame = frame.ok_or("the cloud has closed the stream")?;
            let receipt = wire::decode::<Receipt>(&frame).map_err(|error| error.to_string())?;
            spans.end(&receipt);
            match receipt {
                Receipt::Stored(stored) => {
                    let journal_id = JournalId { origin: stored.origin, incarnation: stored.incarnation };
                    if journal_id != self.part.journal_id || stored.track != lane.track() {
                        return Err("the cloud acknowledged records that were not sent".to_owned());
                    }
                    self.book.lock().stored(lane, (stored.first, stored.last));
                    let now = self.now();
                    self.pace(lane, |pace| pace.stored(now, stored.first));
                    confirmed.notify_one();
                }
                // Another node delivers this journal.
                Receipt::Taken { .. } => return Ok(()),
                Receipt::Refused { why } => return Err(why),
            }
        }
    }

    async fn send_all(
        &self,
        lane: Lane,
        mut out: Replies,
        confirmed: &Notify,
        spans: &DeliverySpans,
    ) -> Result<(), String> {
        let own = self.own();
        let moved = own.map(|own| own.node.progress.listen()).unwrap_or_default();
        let every = |least| bandwidth::unhurried(&self.trusted, least);
        let mut reports = Reports::new(every(HEAD_EVERY), every(IDLE), self.trusted.budget.is_some());
        let live_pause = bandwidth::unhurried(&self.trusted, Span::ZERO).min(LIVE_PAUSE_MAX);
        let (mut head_due, mut empty_due) = (self.now(), self.now());
        let mut holdback = Holdback::new(self.now(), self.head().head);
        loop {
            if lane == Lane::Results && self.now() >= head_due {
                let head = self.head();
                if reports.sends_head(self.now(), head) {
                    head_due = self.next_beat();
                    send(&mut out, &Delivery::Head(head)).await?;
                }
            }
            let mut here = self.here();
            if let Some(own) = own {
                let raw = &mut here[Track::Raw as usize];
                let limit = holdback.limit(self.now(), Seq(raw.last()), own.node.acks.released());
                raw.remove(limit.0 + 1, u64::MAX - 1);
            }
            let (bytes_max, window) = self.pace(lane, |pace| (pace.bytes(), pace.window()));
            let bytes_max = bytes_max.min(bandwidth::at_once(&self.trusted));
            // When the bandwidth is low, only one delivery of backlog is in flight, because live events have to wait
            // behind it.
            let window = if lane == Lane::Live { window } else { (window + 1).saturating_sub(bytes_max).max(1) };
            let next = self.book.lock().next_within(lane, &here[lane.track() as usize], window);
            let Some((first, last)) = next else {
                tokio::select! {
                    biased;
                    () = moved.notified() => {}
                    () = confirmed.notified() => {}
                    () = self.sites.env.sleep(IDLE) => {}
                }
                continue;
            };
            let mut sent = match self.read(lane.track(), first, last, bytes_max).await {
                Ok(sent) => sent,
                Err(why) => {
                    self.book.lock().unsent(lane, (first, last));
                    return Err(why);
                }
            };
            let (now, is_empty) = (self.now(), sent.run.records.is_empty());
            let until_beat = (is_empty && sent.run.last == last && now < empty_due).then(|| empty_due.since(now));
            if lane == Lane::Results
                && let Some(waits) = until_beat.or_else(|| reports.delay(now, is_empty))
            {
                self.book.lock().unsent(lane, (first, last));
                tokio::select! {
                    biased;
                    () = moved.notified() => {}
                    () = self.sites.env.sleep(waits) => {}
                }
                continue;
            }
            let (through, bytes) = (sent.run.last, sent.bytes() + 64);
            self.book.lock().sent(lane, (first, through), last, bytes);
            let counts_as = bandwidth::lane_of(lane, &sent);
            spans.send(&mut sent);
            let frame = wire::encode(&sent.into_delivery());
            self.meter.count();
            self.sites.afford(&self.trusted, counts_as, frame.len()).await;
            self.sites.delivered(&self.trusted.site, lane, frame.len());
            let now = self.now();
            self.pace(lane, |pace| pace.sent(now, first));
            out.send(frame).await.map_err(|error| error.to_string())?;
            empty_due = self.next_beat();
            let pause = if through == last { live_pause.max(empty_due.since(self.now())) } else { live_pause };
            if lane == Lane::Live && pause > Span::ZERO {
                // A pause, because each delivery also costs headers and an acknowledgement.
                self.sites.env.sleep(pause).await;
            }
        }
    }

    /// The totals of a cell have all its sites. So none may leave if the panes of one site are bound to the region.
    fn classes(&self) -> &'static [Class] {
        let site = &self.sites.own.node.site;
        let is_bound = site.is_cloud() && site.tenants.binds(Class::Pane);
        if is_bound { &[Class::Alert, Class::State, Class::Raw] } else { &Class::ALL }
    }

    fn next_beat(&self) -> Mono {
        self.beat.lock().next(self.now())
    }

    fn head(&self) -> Head {
        let wall_ms = self.sites.env.wall().as_millis();
        let is_filtered = self.trusted.terms.filters();
        match self.own() {
            Some(own) => {
                // The order matters: events excluded from the final records are recorded before the head.
                let settled = own.node.progress.settled();
                let head = own.node.progress.head();
                Head { head, settled: settled.min(head), wall_ms, is_filtered }
            }
            None => {
                let head = self.here().iter().map(RangeSet::last).max().unwrap_or(0);
                // No node excludes events of a branch, or of the time before one.
                let is_final = self.source.incarnation.is_branch() || self.source == self.sites.own.journal_id;
                Head { head: Seq(head), settled: Seq(if is_final { head } else { 0 }), wall_ms, is_filtered }
            }
        }
    }

    /// Reads one run from `first` on, filtered by the sharing policy.
    async fn read(&self, track: Track, first: Seq, last: Seq, bytes_max: usize) -> Result<Sent, String> {
        let source = Source { journal_id: self.part.journal_id, track, version: wire::VERSION, reads_columns: false };
        let settings = self.sites.settings.now();
        let filter = Filter::new(&self.trusted.terms, self.classes(), ByDevice::of(&settings.windows, &settings.rules));
        let reader = self.reader.clone();
        let read = self.sites.env.unblock(move || read::next(&reader, source, (first, last), bytes_max, filter));
        let mut sent = read.await.ok_or("the node is stopping")?.map_err(|error| error.to_string())?;
        sent.run.epoch.take_if(|_| !self.has_epochs);
        Ok(sent)
    }
}

async fn send(out: &mut Replies, delivery: &Delivery) -> Result<(), String> {
    let frame: Bytes = wire::encode(delivery);
    out.send(frame).await.map_err(|error| error.to_string())
}
