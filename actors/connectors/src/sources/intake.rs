//! Stores what a source has received, with the same decoding, checks and back-pressure as at the listeners.

use std::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
};

use anyhow::{Result, bail};
use bytes::Bytes;
use millpond_api::ingest::{Receipt, Refusal, Source, Submission};
use millpond_core::{
    batch::UNTIMED,
    dead_letter::{DeadLetter, PayloadFormat, Reason},
    limits::PAYLOAD_BYTES_MAX,
};
use millpond_payload::{Delivery, Inbound, PayloadDecoder, PayloadError, Reading, Rejected, Zone};
use prometheus::IntCounter;
use tokio::sync::oneshot;

use super::rhythm::Slot;
use crate::Node;

/// Maximum number of submissions that wait for their commit.
const UNCONFIRMED_MAX: usize = 256;

pub struct Intake {
    node: Arc<Node>,
    pub source: Source,
    decoder: PayloadDecoder,
    dead_letters: Vec<DeadLetter>,
    unconfirmed: VecDeque<oneshot::Receiver<Receipt>>,
    events: IntCounter,
    /// Number of dead letters that were stored.
    pub rejected: u64,
    /// The slot of the poll whose values are submitted next.
    pub slot: Option<Slot>,
}

impl Intake {
    pub fn new(node: &Arc<Node>, protocol: &'static str, name: &str) -> Intake {
        Intake {
            node: node.clone(),
            source: Source { login: name.into(), listener: protocol, sender: None },
            decoder: PayloadDecoder::new(),
            dead_letters: Vec::new(),
            unconfirmed: VecDeque::new(),
            events: node.metrics.source_events.with_label_values(&[name]),
            rejected: 0,
            slot: None,
        }
    }

    pub fn readings(&mut self, device: &str, readings: &[Reading]) {
        let conventions = self.node.services.ingest.conventions();
        let delivery = Delivery { device: Some(device), ..Delivery::new(&conventions, self.node.env.wall()) };
        for rejected in self.decoder.readings(&delivery, readings).rejected {
            self.keep(device, rejected);
        }
    }

    /// See [`Delivery`] for the arguments.
    pub fn payload(&mut self, payload: &Bytes, device: Option<&str>, metric: Option<&str>, zone: Option<&Zone>) {
        if payload.len() > PAYLOAD_BYTES_MAX {
            let detail = format!("the payload has {} bytes, more than {PAYLOAD_BYTES_MAX}", payload.len());
            return self.reject(device.unwrap_or_default(), Reason::TooLarge, detail, payload);
        }
        let conventions = self.node.services.ingest.conventions();
        let delivery = Delivery { device, metric, zone, ..Delivery::new(&conventions, self.node.env.wall()) };
        for rejected in self.decoder.decode(&delivery, payload).rejected {
            self.keep(device.unwrap_or_default(), rejected);
        }
    }

    /// Adds a dead letter with the beginning of the payload.
    pub fn reject(&mut self, device: &str, reason: Reason, detail: String, payload: &[u8]) {
        let (error, payload) = (PayloadError { reason, detail }, payload[..payload.len().min(64 << 10)].to_vec());
        self.keep(device, Rejected { error, format: PayloadFormat::Unknown, payload, events: 1 });
    }

    fn keep(
        &mut self,
        device: &str,
        Rejected { error: PayloadError { reason, detail }, format, payload, .. }: Rejected,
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
        if let Some(slot) = self.slot.take() {
            number(&mut batches, slot);
        }
        if !batches.is_empty() || !dead_letters.is_empty() {
            let sizes =
                batches.iter().map(|of| of.batch.weight()).chain(dead_letters.iter().map(|of| of.payload.len()));
            let bytes = sizes.sum();
            let credit = self.node.services.ingest.credit(bytes).await;
            let (receipt, outcome) = oneshot::channel();
            let (source, received) = (self.source.clone(), self.node.env.wall());
            self.node.services.ingest.submit(Submission {
                batches,
                dead_letters,
                source,
                received,
                credit,
                receipt,
                keeper: None,
                traces: Vec::new(),
            });
            self.unconfirmed.push_back(outcome);
        }
        self.confirm(UNCONFIRMED_MAX).await
    }

    async fn confirm(&mut self, left: usize) -> Result<()> {
        while (self.unconfirmed.len() > left || self.unconfirmed.front().is_some_and(|first| !first.is_empty()))
            && let Some(outcome) = self.unconfirmed.pop_front()
        {
            match outcome.await {
                Ok(Receipt::Stored { accepted, rejected, .. }) => {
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
