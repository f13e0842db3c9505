//! Resubmits dead letters, in rounds that share their commits.
//!
//! A dead letter gives the events that its message would have given at its arrival under the present settings. It is
//! deleted once they are stored. Events that are still rejected go into a new dead letter with the new reason.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bytes::Bytes;
use millpond_api::{
    configuration::ConfigurationApi,
    dead_letters::{MaySend, Replay, Replayed},
    ingest::{IngestApi, Receipt, Source, Submission},
};
use millpond_core::{
    admission::Sender,
    batch::UNTIMED,
    dead_letter::{DeadLetter, PayloadFormat, Reason},
    time::Span,
};
use millpond_payload::{Address, Delivery, Inbound, MessageOrigin, PayloadDecoder, Rejected, Remembered};
use millpond_query::ApiError;
use tokio::sync::oneshot;

use super::each_dead_letter;
use crate::{DataPlaneHandle, journal::Work};

const ROUND_LETTERS_MAX: usize = 512;
const ROUND_BYTES_MAX: usize = 4 << 20;

pub(super) struct Replayer<'a> {
    plane: &'a DataPlaneHandle,
    may_send: MaySend<'a>,
    configuration: Option<&'a dyn ConfigurationApi>,
    /// Replaces the format of the topics and URLs.
    format: Option<Box<str>>,
    /// Of events that get the time of their message. Equal ones among them are no repeats of each other.
    sender: Sender,
    /// The present addresses in this round, by login and origin.
    addresses: BTreeMap<(String, MessageOrigin), Option<Arc<Address>>>,
}

impl<'a> Replayer<'a> {
    pub fn new(
        plane: &'a DataPlaneHandle,
        may_send: MaySend<'a>,
        configuration: Option<&'a dyn ConfigurationApi>,
    ) -> Replayer<'a> {
        Replayer { plane, may_send, configuration, format: None, sender: Sender::default(), addresses: BTreeMap::new() }
    }

    pub async fn run(mut self, Replay { format, ids, reason }: Replay) -> Result<Replayed, ApiError> {
        self.format = format.map(Into::into);
        // They are chosen first, so that the new dead letters of this replay are not among them.
        let mut wanted = self.select(ids.map(BTreeSet::from_iter), reason).await?;
        let tried = wanted.len() as u64;
        let mut outcome = Replayed { tried, remaining: tried, ..Replayed::default() };
        while !wanted.is_empty() {
            let letters;
            (letters, wanted) = self.next_round(wanted).await?;
            self.round(letters, &mut outcome).await?;
        }
        Ok(outcome)
    }

    async fn select(&self, ids: Option<BTreeSet<u64>>, reason: Option<Reason>) -> Result<BTreeSet<u64>, ApiError> {
        let first = ids.as_ref().and_then(BTreeSet::first).map_or(0, |first| *first);
        let last = ids.as_ref().map_or(u64::MAX, |ids| ids.last().map_or(0, |last| *last));
        let selected = self.plane.read(move |reader| {
            let mut found = BTreeSet::new();
            each_dead_letter(reader, first, |id, letter| {
                let is_named = ids.as_ref().is_none_or(|ids| ids.contains(&id));
                if is_named && reason.is_none_or(|reason| reason == letter.reason) {
                    found.insert(id);
                }
                id < last
            })?;
            Ok(found)
        });
        selected.await
    }

    /// The first of the wanted dead letters, and the numbers of the later ones. Retention or another replay may have deleted some.
    async fn next_round(&self, wanted: BTreeSet<u64>) -> Result<(Vec<(u64, DeadLetter)>, BTreeSet<u64>), ApiError> {
        let read = self.plane.read(move |reader| {
            let mut letters = Vec::new();
            let mut bytes = 0;
            let mut later = BTreeSet::new();
            let last = wanted.last().map_or(0, |last| *last);
            each_dead_letter(reader, wanted.first().map_or(0, |first| *first), |id, letter| {
                if letters.len() == ROUND_LETTERS_MAX || bytes >= ROUND_BYTES_MAX {
                    later.extend(wanted.range(id..));
                    return false;
                }
                if wanted.contains(&id) {
                    bytes += letter.payload.len();
                    letters.push((id, letter));
                }
                id < last
            })?;
            Ok((letters, later))
        });
        read.await
    }

    async fn round(&mut self, letters: Vec<(u64, DeadLetter)>, outcome: &mut Replayed) -> Result<(), ApiError> {
        self.addresses.clear();
        let mut submitted = Vec::new();
        let mut failure = None;
        for (id, letter) in letters {
            match self.submit(id, letter).await {
                Ok(receipt) => submitted.extend(receipt.map(|receipt| (id, receipt))),
                Err(error) => {
                    failure = Some(error);
                    break;
                }
            }
        }
        let mut stored = Vec::new();
        for (id, receipt) in submitted {
            let Ok(Receipt::Stored { accepted, duplicates, rejected }) = receipt.await else {
                failure = Some(ApiError::Unavailable);
                continue;
            };
            stored.push(id);
            if rejected == 0 && accepted + duplicates > 0 {
                outcome.events += accepted;
                outcome.replayed += 1;
                outcome.remaining -= 1;
            }
        }
        if !stored.is_empty() {
            self.plane.commit_work(Work { forget_dead_letters: stored, ..Work::default() }).await;
        }
        failure.map_or(Ok(()), Err)
    }

    async fn address(&mut self, letter: &DeadLetter, remembered: &Remembered) -> Address {
        let mut present = None;
        if let (Some(configuration), Some(origin)) = (self.configuration, &remembered.origin) {
            let key = (letter.login.clone(), origin.of_addressing());
            if !self.addresses.contains_key(&key) {
                self.addresses.insert(key.clone(), configuration.address_of(letter, origin).await);
            }
            present = self.addresses[&key].clone();
        }
        let device = Some(letter.device.as_str()).filter(|device| !device.is_empty());
        let mut address = present.map_or_else(|| remembered.address(device), Arc::unwrap_or_clone);
        // Other payloads have been cut out of their messages, or say what they are.
        let is_as_sent = letter.format == PayloadFormat::Unknown;
        address.format = self.format.clone().or(address.format).filter(|_| is_as_sent);
        address
    }

    /// The first device for which the login of the dead letter may not send.
    fn forbidden_device<'b>(&self, letter: &DeadLetter, batches: &'b [Inbound]) -> Option<&'b str> {
        let mut devices = batches.iter().flat_map(|one| one.batch.runs().iter().map(|run| one.batch.device(run)));
        devices.find(|device| !(self.may_send)(letter, device))
    }

    /// `None` when the dead letter stays as it is.
    async fn submit(&mut self, id: u64, letter: DeadLetter) -> Result<Option<oneshot::Receiver<Receipt>>, ApiError> {
        let plane = self.plane;
        let damaged = |error| ApiError::Failed(format!("the dead letter {id} is damaged: {error}"));
        let remembered = Remembered::parse(&letter.remembered).map_err(damaged)?;
        let address = self.address(&letter, &remembered).await;
        let conventions = plane.conventions();
        let declared = remembered.declared.as_ref();
        let logged = remembered.origin.as_ref().and_then(|origin| origin.time);
        let arrival =
            Delivery { format: letter.format, declared, logged, ..Delivery::new(&conventions, letter.received) };
        let mut delivery = address.applied_to(arrival);
        if remembered.origin.is_none() && delivery.declared_format().is_none() {
            // A wrong path of the past may be why it was rejected.
            delivery = Delivery { device: delivery.device, ..arrival };
        }
        let payload = Bytes::from(letter.payload.clone());
        let mut decoder = PayloadDecoder::new();
        let mut decoded = decoder.fetch_and_decode(&delivery, &payload).await;
        if !decoded.undecided.is_empty() {
            decoded.undecided.retain(|name| (self.may_send)(&letter, &name.device));
            plane.reserve(&decoded.undecided).await?;
            decoder = PayloadDecoder::new();
            decoded = decoder.decode(&delivery, &payload);
        }
        if decoded.rows == 0 {
            return Ok(None);
        }
        let time = logged.unwrap_or(letter.received);
        // What was rejected for its time keeps it.
        let earliest = match letter.reason {
            Reason::AncientTime => UNTIMED.saturating_add(Span(1)),
            _ => plane.settings.now().ingest.earliest,
        };
        let is_dated = decoder.date_last(decoded.rows, earliest, time);
        let mut batches = decoder.finish();
        for inbound in &mut batches {
            match letter.reason {
                Reason::FutureTime => {
                    conventions.as_local_times(&letter.device, letter.received, inbound);
                    inbound.batch.change_marks(|_, marks| marks.zoneless());
                }
                Reason::AncientTime => inbound.fix_times(),
                _ => {}
            }
        }
        if let Some(device) = self.forbidden_device(&letter, &batches) {
            tracing::warn!(
                id,
                login = letter.login,
                device,
                "a dead letter stays: its login may not send for the device"
            );
            return Ok(None);
        }
        let still_rejected = |rejected: Rejected| {
            let Rejected { error, format, payload, remembered, .. } =
                remembered.origin.iter().fold(rejected, Rejected::of_message);
            DeadLetter { reason: error.reason, detail: error.detail, format, payload, remembered, ..letter.clone() }
        };
        let dead_letters = decoded.rejected.into_iter().map(still_rejected).collect();
        let sender = is_dated.then(|| self.sender.clone());
        let (receipt, answer) = oneshot::channel();
        plane.ingress.submit(Submission {
            batches,
            dead_letters,
            source: Source { login: letter.login.into(), listener: "replay", sender },
            received: plane.env.wall(),
            credit: plane.ingress.listeners().take(millpond_payload::weight(&payload)).await,
            receipt,
            keeper: None,
            is_polled: false,
            traces: Vec::new(),
        });
        Ok(Some(answer))
    }
}
