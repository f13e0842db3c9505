//! Stores what a source has received, with the same decoding, checks and back-pressure as at the listeners.

use std::{
    collections::{BTreeSet, VecDeque},
    fmt::Display,
    sync::Arc,
};

use anyhow::{Result, bail};
use bytes::Bytes;
use millpond_api::ingest::{Receipt, Refusal, Source, Submission};
use millpond_core::{
    admission::OnFuture,
    batch::UNTIMED,
    dead_letter::{DeadLetter, Reason},
    limits::{PAYLOAD_BYTES_MAX, SHAPES_PER_PAYLOAD_MAX},
    time::Timestamp,
    value::Quality,
};
use millpond_gateway::mqtt::Address;
use millpond_payload::{
    Conventions, Datum, Decoded, Delivery, Inbound, MessageOrigin, PayloadDecoder, PayloadError, Reading, Rejected,
};
use parking_lot::Mutex;
use prometheus::IntCounter;
use tokio::sync::oneshot;

use super::{board::Account, rhythm::Slot, stored};
use crate::Node;

/// Maximum number of submissions that wait for their commit.
const UNCONFIRMED_MAX: usize = 256;

pub struct Intake {
    node: Arc<Node>,
    pub source: Source,
    decoder: PayloadDecoder,
    /// Payloads have a decoder of their own, because they may have to be decoded again.
    payloads: PayloadDecoder,
    unsubmitted: Vec<Received>,
    dead_letters: Vec<DeadLetter>,
    /// With the numbers of their dead letters.
    unconfirmed: VecDeque<(oneshot::Receiver<Receipt>, u64)>,
    account: Arc<Mutex<Account>>,
    /// The polled metrics that are marked as stale.
    stale: BTreeSet<String>,
    events: IntCounter,
    /// Number of dead letters that were stored.
    pub rejected: u64,
    /// The slot of the poll whose values are submitted next.
    pub slot: Option<Slot>,
    /// The latest time of an event that was submitted, until the caller takes it.
    pub latest: Option<Timestamp>,
    is_polled: bool,
    is_log: bool,
}

struct Received {
    payload: Bytes,
    address: Arc<Address>,
    at: Timestamp,
    dating: Option<Dating>,
    /// Some of its events got their time from `dating`.
    is_dated: bool,
}

/// The time for the events of a payload that have none, or one before `earliest`.
#[derive(Clone, Copy)]
pub struct Dating {
    pub earliest: Timestamp,
    pub time: Timestamp,
}

/// Where the events of a record have their times from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum TimedBy {
    Payload,
    Dating,
    /// It is a dead letter.
    Nothing,
}

impl Received {
    fn decode(&mut self, decoder: &mut PayloadDecoder, conventions: &Conventions) -> Decoded {
        let decoded = decoder.decode(
            &self.address.applied_to(Delivery {
                logged: self.dating.map(|dating| dating.time),
                ..Delivery::new(conventions, self.at)
            }),
            &self.payload,
        );
        if let Some(Dating { earliest, time }) = self.dating {
            self.is_dated = decoder.date_last(decoded.rows, earliest, time);
        }
        decoded
    }
}

/// Marks the events that are later than `now`, so that they keep their times or are rejected.
fn fix_times_after(batches: &mut [Inbound], now: Timestamp) {
    for Inbound { batch, .. } in batches.iter_mut().filter(|of| of.batch.time_range().1 > now) {
        let times = batch.times.clone();
        batch.change_marks(|row, marks| if times[row] > now { marks.with_fixed_time() } else { marks });
    }
}

impl Intake {
    pub fn new(node: &Arc<Node>, protocol: &'static str, name: &str) -> Intake {
        let account = node.sources.account(&node.settings.node, name);
        account.lock().kind = protocol;
        Intake {
            account,
            stale: BTreeSet::new(),
            node: node.clone(),
            source: Source { login: name.into(), listener: protocol, sender: None },
            decoder: PayloadDecoder::new(),
            payloads: PayloadDecoder::new(),
            unsubmitted: Vec::new(),
            dead_letters: Vec::new(),
            unconfirmed: VecDeque::new(),
            events: node.metrics.source_events.with_label_values(&[name]),
            rejected: 0,
            slot: None,
            latest: None,
            is_polled: false,
            is_log: false,
        }
    }

    /// For a source that is one device.
    pub fn of_device(node: &Arc<Node>, protocol: &'static str, name: &str) -> Intake {
        let intake = Intake::new(node, protocol, name);
        intake.watch(name, true);
        intake
    }

    /// For a source that gets no acknowledgements. It continues while the site cannot make copies.
    pub fn polling(self) -> Intake {
        Intake { is_polled: true, ..self }
    }

    /// For a source whose records the next reader reads again. It recognizes their events by their times, so an event
    /// that is too far ahead gets the time of receipt only if `ingest.on_future` asks for that.
    pub fn of_log(self) -> Intake {
        Intake { is_log: true, ..self }
    }

    /// Sets whether the values of a device become stale when the source is down.
    pub fn watch(&self, device: &str, is_watched: bool) {
        let devices = &mut self.account.lock().devices;
        if is_watched {
            devices.insert(device.to_owned())
        } else {
            devices.remove(device)
        };
    }

    /// Marks the values of a source that is down.
    pub async fn all_are_stale(node: &Arc<Node>, name: &str) -> Result<()> {
        let account = node.sources.account(&node.settings.node, name);
        let (devices, kind) = {
            let account = account.lock();
            (account.devices.clone(), account.kind)
        };
        // The marks are nothing that the source has delivered.
        let mut intake = Intake { account: Arc::default(), ..Intake::new(node, kind, name).polling() };
        for device in devices {
            intake.readings(&device, &stored::as_stale(stored::newest(node, &device).await?, |_| true));
            intake.submit().await?;
        }
        intake.store().await
    }

    /// An item cannot be read until it [`works`](Self::works). The first time, that is logged and kept as a dead letter.
    pub fn fails(&mut self, item: &str, why: &str) {
        if self.warns(item, why) {
            let error = PayloadError::new(Reason::Malformed, format!("`{item}` {why}"));
            self.add_letter(&self.source.login.clone(), Rejected::new(error, Vec::new()));
        }
    }

    /// The same without a dead letter. Returns whether it is the first time.
    pub fn warns(&self, item: &str, why: &str) -> bool {
        let is_news = self.account.lock().fails(&self.node.env, item, why, false);
        if is_news {
            tracing::warn!(name = &*self.source.login, item, why, "an item of the source fails");
        }
        is_news
    }

    pub fn works(&self, item: &str) {
        self.account.lock().works(item);
    }

    /// One of the two.
    pub fn condition(&self, item: &str, problem: Option<String>) {
        match problem {
            Some(why) => _ = self.warns(item, &why),
            None => self.works(item),
        }
    }

    /// Submits the readings of a poll. NaN or a bad quality makes the metric's last value stale. The bad reading itself is
    /// stored only if there is none, so that the metric is listed.
    pub async fn polled(&mut self, device: &str, readings: Vec<Reading>) -> Result<()> {
        let is_lost =
            |of: &Reading| of.quality == Quality::Bad || matches!(of.value, Datum::Float(x) if !x.is_finite());
        let (mut lost, good): (Vec<_>, Vec<_>) = readings.into_iter().partition(is_lost);
        self.readings(device, &good);
        good.iter().for_each(|of| _ = self.stale.remove(&of.name));
        lost.retain(|of| self.stale.insert(of.name.clone()));
        if !lost.is_empty() {
            self.store().await?;
            let newest = stored::newest_if_known(&self.node, device).await;
            let names = BTreeSet::from_iter(lost.iter().map(|of| Reading::metric(&of.name).into_owned()));
            lost.retain(|of| !newest.contains_key(&*Reading::metric(&of.name)));
            lost.extend(stored::as_stale(newest, |name| names.contains(name)));
            self.readings(device, &lost);
        }
        self.submit().await
    }

    pub fn readings(&mut self, device: &str, readings: &[Reading]) {
        let conventions = self.node.services.ingest.conventions();
        let delivery = Delivery { device: Some(device), ..Delivery::new(&conventions, self.node.env.wall()) };
        // Each reading may have a time, and so a shape, of its own.
        for some in readings.chunks(SHAPES_PER_PAYLOAD_MAX) {
            self.decoder
                .readings(&delivery, some)
                .rejected
                .into_iter()
                .for_each(|rejected| self.keep(device, rejected));
        }
    }

    /// Returns the problem of a payload from which nothing could be read.
    pub async fn payload(&mut self, payload: &Bytes, address: &Arc<Address>) -> Result<Option<String>> {
        self.decode(payload, address, None, None, &|| None).await
    }

    /// The same for a message of another broker.
    pub async fn message(&mut self, topic: &str, payload: &Bytes, address: &Arc<Address>) -> Result<()> {
        self.decode(payload, address, Some(topic), None, &|| Some(MessageOrigin::of_source(topic, None, None)))
            .await
            .map(drop)
    }

    /// The same for a record of a log. Its dead letters name its `place`. Do not mix it with [`payload`](Self::payload).
    pub async fn record(
        &mut self,
        payload: &Bytes,
        address: &Arc<Address>,
        topic: &str,
        dating: Dating,
        place: &(dyn Display + Sync),
        origin: &(dyn Fn() -> MessageOrigin + Sync),
    ) -> Result<TimedBy> {
        let known = self.dead_letters.len();
        let decoded = self.unsubmitted.len();
        self.decode(payload, address, Some(topic), Some(dating), &|| Some(origin())).await?;
        for letter in &mut self.dead_letters[known..] {
            letter.detail = format!("{place}: {}", letter.detail);
        }
        Ok(match self.unsubmitted.get(decoded) {
            Some(received) if received.is_dated => TimedBy::Dating,
            Some(_) if self.dead_letters.len() == known => TimedBy::Payload,
            _ => TimedBy::Nothing,
        })
    }

    async fn decode(
        &mut self,
        payload: &Bytes,
        address: &Arc<Address>,
        topic: Option<&str>,
        dating: Option<Dating>,
        origin: &(dyn Fn() -> Option<MessageOrigin> + Sync),
    ) -> Result<Option<String>> {
        let device = address.device.as_deref().unwrap_or_default();
        if payload.len() > PAYLOAD_BYTES_MAX {
            let detail = format!("the payload has more than {PAYLOAD_BYTES_MAX} bytes");
            self.reject(device, Reason::TooLarge, detail.clone(), payload);
            return Ok(Some(detail));
        }
        let conventions = self.node.services.ingest.conventions();
        let at = self.node.env.wall();
        let mut received = Received { payload: payload.clone(), address: address.clone(), at, dating, is_dated: false };
        let mut decoded = received.decode(&mut self.payloads, &conventions);
        if let Some(schema) = &decoded.unfetched {
            schema.fetch().await;
            decoded = received.decode(&mut self.payloads, &conventions);
        }
        if let Some(rejected) = decoded.rejected.first().filter(|_| decoded.is_outage) {
            // The other system keeps the payload until the source runs again.
            bail!("{}", rejected.error);
        }
        if !decoded.undecided.is_empty() {
            self.payloads.finish();
            self.unsubmitted.iter_mut().for_each(|earlier| drop(earlier.decode(&mut self.payloads, &conventions)));
            if self.node.services.ingest.decide_names(&decoded.undecided).await.is_err() {
                bail!("the node could not store the events");
            }
            decoded = received.decode(&mut self.payloads, &conventions);
        }
        self.unsubmitted.push(received);
        if let Some(topic) = topic {
            conventions.streaks().decoded(topic, address.device.as_deref(), &decoded, at);
        }
        let problem = decoded.rejected.first().filter(|_| decoded.rows == 0).map(|first| first.error.to_string());
        for rejected in decoded.rejected {
            let rejected = origin().iter().fold(rejected, Rejected::of_message);
            self.keep(device, rejected);
        }
        Ok(problem)
    }

    /// Adds a dead letter with the beginning of the payload.
    pub fn reject(&mut self, device: &str, reason: Reason, detail: String, payload: &[u8]) {
        let (error, payload) = (PayloadError { reason, detail }, payload[..payload.len().min(64 << 10)].to_vec());
        self.keep(device, Rejected::new(error, payload));
    }

    pub fn keep(&mut self, device: &str, rejected: Rejected) {
        let item = if device.is_empty() { "messages" } else { device };
        self.account.lock().fails(&self.node.env, item, &rejected.error.detail, true);
        self.add_letter(device, rejected);
    }

    fn add_letter(
        &mut self,
        device: &str,
        Rejected { error: PayloadError { reason, detail }, format, payload, remembered, .. }: Rejected,
    ) {
        let (received, login, listener) =
            (self.node.env.wall(), self.source.login.to_string(), self.source.listener.into());
        self.dead_letters.push(DeadLetter {
            received,
            reason,
            detail,
            device: device.into(),
            login,
            listener,
            format,
            payload,
            remembered,
        });
    }

    /// Returns when everything is on disk.
    pub async fn store(&mut self) -> Result<()> {
        self.submit().await?;
        self.confirm(0).await
    }

    /// Does not wait for the commit, so a later call reports its failure.
    pub async fn submit(&mut self) -> Result<()> {
        let (mut batches, dead_letters) = (self.decoder.finish(), std::mem::take(&mut self.dead_letters));
        batches.append(&mut self.payloads.finish());
        self.unsubmitted.clear();
        if let Some(slot) = self.slot.take() {
            number(&mut batches, slot);
        }
        if self.is_log && self.node.definitions.now().ingest.on_future != Some(OnFuture::Clamp) {
            fix_times_after(&mut batches, self.node.env.wall());
        }
        self.latest = self.latest.max(batches.iter().map(|of| of.batch.time_range().1).max());
        if !batches.is_empty() || !dead_letters.is_empty() {
            let sizes =
                batches.iter().map(|of| of.batch.weight()).chain(dead_letters.iter().map(|of| of.payload.len()));
            let bytes = sizes.sum();
            let credit = self.node.services.ingest.credit(bytes).await;
            let ((receipt, outcome), letters) = (oneshot::channel(), dead_letters.len() as u64);
            let (source, received) = (self.source.clone(), self.node.env.wall());
            self.node.services.ingest.submit(Submission {
                batches,
                dead_letters,
                source,
                received,
                credit,
                receipt,
                keeper: None,
                is_polled: self.is_polled,
                traces: Vec::new(),
            });
            self.unconfirmed.push_back((outcome, letters));
        }
        self.confirm(UNCONFIRMED_MAX).await
    }

    async fn confirm(&mut self, left: usize) -> Result<()> {
        while (self.unconfirmed.len() > left || self.unconfirmed.front().is_some_and(|(first, _)| !first.is_empty()))
            && let Some((outcome, letters)) = self.unconfirmed.pop_front()
        {
            match outcome.await {
                Ok(Receipt::Stored { accepted, rejected, duplicates }) => {
                    let (env, mut account) = (&self.node.env, self.account.lock());
                    if rejected > letters {
                        account.fails(
                            env,
                            "events",
                            "the node rejects some for their time or their schema; see the dead letters",
                            true,
                        );
                    }
                    match (accepted, duplicates) {
                        (1.., _) => account.stored(env),
                        (0, 0) if rejected > 0 => account.rejected_all(env.now()),
                        _ => {}
                    }
                    self.events.inc_by(accepted);
                    self.rejected += rejected;
                }
                Ok(Receipt::Refused(Refusal::Full)) => bail!("the node's disk is full"),
                _ => bail!("the node could not store the events"),
            }
        }
        Ok(())
    }
}

/// Gives the slot to the first event of each device that has neither a time nor a number of its own.
fn number(batches: &mut [Inbound], slot: Slot) {
    let mut numbered = BTreeSet::new();
    for Inbound { batch, block } in batches {
        for run in batch.runs().to_vec() {
            let row = run.start as usize;
            if batch.times[row] == UNTIMED && batch.seq(row).is_none() && numbered.insert(batch.device(&run).to_owned())
            {
                let rows = batch.rows();
                batch.seqs.resize(rows, None);
                (batch.times[row], batch.seqs[row], *block) = (slot.time, Some(slot.number), None);
            }
        }
    }
}
