//! Delivers one journal over one line: each lane reads, filters and sends runs, and takes their acknowledgements.

use std::sync::Arc;

use millpond_core::{
    ids::Seq,
    level::Level,
    packing::Reach,
    ranges::RangeSet,
    record::{Class, Track},
    time::Span,
};
use millpond_env::Mono;
use millpond_link::{
    sites::Question,
    uplink::{Delivery, Head, Lane, Receipt, beat::Beat, feed::Feed, holdback::Holdback, pace::Pace, reports::Reports},
};
use millpond_mesh::{
    replication::JournalId,
    sharing::policy::{ByDevice, Filter},
    timelines::Part,
    wire,
};
use millpond_store::Reader;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::{
    Line, Recipient,
    journals::TIMEOUT,
    latency::UplinkLatency,
    read::{self, Read},
};
use crate::{
    delivery_spans::DeliverySpans,
    mesh::record_reader::Source,
    sites::Own,
    transport::{Replies, ReplyFrames},
    uplink::bandwidth::{self, Meter},
};

/// How long a lane with nothing to send waits if nothing wakes it.
const IDLE: Span = Span::from_secs(1);
/// Maximum pause between live deliveries when the bandwidth is limited. Each delivery then has more events.
const LIVE_PAUSE_MAX: Span = Span::from_secs(5);
/// How often the head of the journal is sent while nothing changes.
const HEAD_EVERY: Span = Span::from_secs(5);

pub(super) struct Feeding {
    pub line: Line,
    pub meter: Arc<Meter>,
    pub source: JournalId,
    /// Where its records go.
    pub part: Part,
    /// It has this node's next records.
    pub is_live: bool,
    pub name: String,
    pub reader: Reader,
    pub book: Mutex<Feed>,
    /// By lane.
    pub paces: Mutex<[Pace; 3]>,
    /// For the own journal on its way to a cloud.
    pub latency: Option<UplinkLatency>,
    pub beat: Arc<Mutex<Beat>>,
    /// What the receiver unpacks.
    pub reach: Arc<Mutex<Option<Reach>>>,
    /// The format level of the receiver.
    pub level: Arc<Mutex<Level>>,
    /// The records on this node, by track. For the own journal, its head is used instead.
    pub here: Mutex<[RangeSet; 2]>,
    pub ended: CancellationToken,
    /// Set when a lane finds that the connection must be closed, with the reason.
    pub broken: Arc<Mutex<Option<String>>>,
}

impl Feeding {
    fn pace<T>(&self, lane: Lane, of: impl FnOnce(&mut Pace) -> T) -> T {
        let mut paces = self.paces.lock();
        of(&mut paces[lane as usize])
    }

    fn now(&self) -> Mono {
        self.line.sites.env.now()
    }

    /// `None` unless it is live.
    fn own(&self) -> Option<&Own> {
        self.is_live.then_some(&self.line.sites.own)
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

    /// The number of records on this node that the receiver lacks.
    pub fn left(&self) -> [u64; 2] {
        self.book.lock().progress(&self.here()).left
    }

    pub async fn run(self: Arc<Self>, lane: Lane) {
        let outcome = tokio::select! {
            biased;
            () = self.ended.cancelled() => Ok(()),
            outcome = self.lane(lane) => outcome,
        };
        if let Err(why) = outcome {
            tracing::debug!(receiver = self.line.trusted.site, lane = lane.name(), why, "delivery lane closed");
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
        let has_panes = lane == Lane::Results && self.classes().contains(&Class::Pane);
        let question = Question::Deliver {
            origin: self.part.journal_id.origin,
            incarnation: self.part.journal_id.incarnation,
            lane,
            name: self.name.clone(),
            windows: if has_panes { self.line.sites.windows_for(&self.line.trusted.terms) } else { Vec::new() },
        };
        let opened = self.line.sites.env.timeout(TIMEOUT, self.line.link.open(class, wire::encode(&question))).await;
        let (out, receipts) = opened.map_err(|_| "no response in time")?.map_err(|error| error.to_string())?;
        let confirmed = Arc::new(Notify::new());
        let traced = self.own().filter(|_| self.line.recipient == Recipient::Cloud);
        let spans = DeliverySpans::new(traced.and_then(|own| own.node.tracer.clone()), &self.line.trusted.site, lane);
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
            let frame = frame.ok_or("the receiver has closed the stream")?;
            let receipt = wire::decode::<Receipt>(&frame).map_err(|error| error.to_string())?;
            spans.end(&receipt);
            match receipt {
                Receipt::Stored(stored) => {
                    let journal_id = JournalId { origin: stored.origin, incarnation: stored.incarnation };
                    if journal_id != self.part.journal_id || stored.track != lane.track() {
                        return Err("the receiver acknowledged records that were not sent".to_owned());
                    }
                    self.book.lock().stored(lane, (stored.first, stored.last));
                    if let Some(latency) = &self.latency {
                        latency.stored(&stored);
                    }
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
        let every = |least| bandwidth::unhurried(&self.line.trusted, least);
        let mut reports = Reports::new(every(HEAD_EVERY), every(IDLE), self.line.trusted.budget.is_some());
        let live_pause = bandwidth::unhurried(&self.line.trusted, Span::ZERO).min(LIVE_PAUSE_MAX);
        let mut head_due = self.now();
        let mut empty_due = self.now();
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
            let bytes_max = bytes_max.min(bandwidth::at_once(&self.line.trusted));
            // When the bandwidth is low, only one delivery of backlog is in flight, because live events have to wait
            // behind it.
            let window = if lane == Lane::Live { window } else { (window + 1).saturating_sub(bytes_max).max(1) };
            let next = self.book.lock().next_within(lane, &here[lane.track() as usize], window);
            let Some((first, last)) = next else {
                tokio::select! {
                    biased;
                    () = moved.notified() => {}
                    () = confirmed.notified() => {}
                    () = self.line.sites.env.sleep(IDLE) => {}
                }
                continue;
            };
            let mut sent = match self.read(lane.track(), first, last, bytes_max).await {
                Ok(Read::Sent(sent)) => sent,
                Ok(Read::Deleted(through)) => {
                    let mut book = self.book.lock();
                    book.unsent(lane, (first, last));
                    book.has(lane.track(), &RangeSet::from_iter([(first.0, through.0)]));
                    continue;
                }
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
                    () = self.line.sites.env.sleep(waits) => {}
                }
                continue;
            }
            let (through, bytes) = (sent.run.last, sent.bytes() + 64);
            self.book.lock().sent(lane, (first, through), last, bytes);
            let records = sent.run.records.len();
            let counts_as = bandwidth::lane_of(lane, &sent);
            spans.send(&mut sent);
            if let Some(latency) = &self.latency {
                latency.sent(&sent.run);
            }
            if let Some(reach) = *self.reach.lock() {
                out.pack(if lane == Lane::Results { Reach::Short } else { reach });
            }
            let frame = out.prepare(wire::encode(&sent.into_delivery()));
            self.meter.count();
            self.line.sites.afford(&self.line.trusted, counts_as, frame.size()).await;
            self.count(lane, records, frame.size());
            let now = self.now();
            self.pace(lane, |pace| pace.sent(now, first));
            out.send_prepared(frame).await.map_err(|error| error.to_string())?;
            empty_due = self.next_beat();
            let pause = if through == last { live_pause.max(empty_due.since(self.now())) } else { live_pause };
            if lane == Lane::Live && pause > Span::ZERO {
                // A pause, because each delivery also costs headers and an acknowledgement.
                self.line.sites.env.sleep(pause).await;
            }
        }
    }

    fn count(&self, lane: Lane, records: usize, bytes: usize) {
        let Line { sites, trusted, recipient, .. } = &self.line;
        if *recipient == Recipient::Cloud {
            sites.metrics.delivered_bytes.with_label_values(&[trusted.site.as_str(), lane.name()]).inc_by(bytes as u64);
        } else {
            sites.metrics.given.with_label_values(&[&trusted.site]).inc_by(records as u64);
        }
    }

    /// The totals of a cell have all its sites. So none may leave if the panes of one site are bound to the region.
    fn classes(&self) -> &'static [Class] {
        let site = &self.line.sites.own.node.site;
        let is_bound = site.is_cloud() && site.tenants.binds(Class::Pane);
        if is_bound { &[Class::Alert, Class::State, Class::Raw] } else { &Class::ALL }
    }

    fn next_beat(&self) -> Mono {
        self.beat.lock().next(self.now())
    }

    fn head(&self) -> Head {
        let wall_ms = if self.line.recipient == Recipient::Site { 0 } else { self.line.sites.env.wall().as_millis() };
        let is_filtered = self.line.trusted.terms.filters();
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
                let is_final = self.source.incarnation.is_branch() || self.source == self.line.sites.own.journal_id;
                Head { head: Seq(head), settled: Seq(if is_final { head } else { 0 }), wall_ms, is_filtered }
            }
        }
    }

    /// Reads one run from `first` on, filtered by the sharing policy.
    async fn read(&self, track: Track, first: Seq, last: Seq, bytes_max: usize) -> Result<Read, String> {
        let source = Source { journal_id: self.part.journal_id, track, reads_columns: false };
        let settings = self.line.sites.settings.now();
        let by_device =
            ByDevice::of(&settings.windows, &settings.rules).with_streams(self.line.sites.own.node.lineages());
        let filter = Filter::new(&self.line.trusted.terms, self.classes(), by_device).for_level(*self.level.lock());
        let reader = self.reader.clone();
        let next = if self.line.recipient == Recipient::Site { read::next_stored } else { read::next };
        let read = self.line.sites.env.unblock(move || next(&reader, source, (first, last), bytes_max, filter));
        read.await.ok_or("the node is stopping")?.map_err(|error| error.to_string())
    }
}

async fn send(out: &mut Replies, delivery: &Delivery) -> Result<(), String> {
    out.send(wire::encode(delivery)).await.map_err(|error| error.to_string())
}
