//! Publishes whose outcome is not known yet, in order of arrival.
//!
//! One entry stands for the publishes of one read. It is complete when the receipt of its submission has arrived and
//! the site has its reports. Entries complete strictly in order, so that acknowledgements are sent in the order
//! of their publishes.

use std::{
    collections::VecDeque,
    pin::Pin,
    task::{Context, Poll},
};

use millpond_api::ingest::{Receipt, Refusal};
use millpond_broker::Publish;
use millpond_client::mqtt::codec::Reason;
use tokio::sync::oneshot;

/// One publish.
#[derive(Debug)]
pub(super) struct Item {
    /// The packet identifier; 0 for QoS 0.
    pub id: u16,
    pub qos: u8,
    pub fate: Fate,
    /// What the broker gets when the publish succeeds.
    pub message: Option<Box<Publish>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    /// The outcome is that of the entry's submission.
    Submitted,
    /// The outcome is that of the entry's next report.
    Reported,
    /// Only the broker may have to store it.
    Passed,
    /// The same without any subscriber.
    Unmatched,
    Denied(Reason),
}

type Kept = Pin<Box<dyn Future<Output = bool> + Send>>;

pub(super) struct Entry {
    pub items: Vec<Item>,
    /// Number of publishes, including those of QoS 0 that have no item.
    pub publishes: usize,
    pub bytes: usize,
    receipt: Option<oneshot::Receiver<Receipt>>,
    keeping: Vec<Keeping>,
    pub verdict: Receipt,
    /// Whether each report was stored, in order.
    pub kept: VecDeque<bool>,
}

enum Keeping {
    Waits(Kept),
    Done(bool),
}

impl Entry {
    pub(super) fn new(items: Vec<Item>, publishes: usize, bytes: usize, keeping: Vec<Kept>) -> Entry {
        let keeping = keeping.into_iter().map(Keeping::Waits).collect();
        let verdict = Receipt::Stored { accepted: 0, duplicates: 0, rejected: 0 };
        Entry { items, publishes, bytes, receipt: None, keeping, verdict, kept: VecDeque::new() }
    }

    pub(super) fn await_receipt(&mut self, receipt: oneshot::Receiver<Receipt>) {
        self.receipt = Some(receipt);
    }

    pub(super) fn refuse(&mut self, refusal: Refusal) {
        self.verdict = Receipt::Refused(refusal);
    }

    /// Futures do nothing until they are polled: this starts and continues them.
    fn poll_keeping(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let mut waits = false;
        for keeping in &mut self.keeping {
            if let Keeping::Waits(kept) = keeping {
                match kept.as_mut().poll(cx) {
                    Poll::Ready(kept) => *keeping = Keeping::Done(kept),
                    Poll::Pending => waits = true,
                }
            }
        }
        if waits { Poll::Pending } else { Poll::Ready(()) }
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if let Some(receipt) = &mut self.receipt {
            match Pin::new(receipt).poll(cx) {
                // The receipt was dropped without a result: the shard that held the submission has failed.
                Poll::Ready(verdict) => self.verdict = verdict.unwrap_or(Receipt::Refused(Refusal::Failed)),
                Poll::Pending => return Poll::Pending,
            }
            self.receipt = None;
        }
        if self.poll_keeping(cx).is_pending() {
            return Poll::Pending;
        }
        self.kept = self.keeping.drain(..).map(|keeping| matches!(keeping, Keeping::Done(true))).collect();
        Poll::Ready(())
    }
}

#[derive(Default)]
pub(super) struct Pending {
    entries: VecDeque<Entry>,
    /// Number of entries at the back whose futures were not started yet.
    unstarted: usize,
    pub publishes: usize,
    pub bytes: usize,
}

impl Pending {
    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Whether the client waits for an acknowledgement.
    pub(super) fn is_awaited(&self) -> bool {
        self.entries.iter().any(|entry| entry.items.iter().any(|item| item.id != 0))
    }

    pub(super) fn push(&mut self, entry: Entry) {
        self.publishes += entry.publishes;
        self.bytes += entry.bytes;
        self.unstarted = if entry.keeping.is_empty() { self.unstarted } else { self.unstarted + 1 };
        self.entries.push_back(entry);
    }

    /// The oldest entry, once it is complete. Also pending when there is none.
    pub(super) fn poll_front(&mut self, cx: &mut Context<'_>) -> Poll<Entry> {
        if std::mem::take(&mut self.unstarted) > 0 {
            for entry in &mut self.entries {
                let _ = entry.poll_keeping(cx);
            }
        }
        let Some(front) = self.entries.front_mut() else { return Poll::Pending };
        if front.poll(cx).is_pending() {
            return Poll::Pending;
        }
        match self.entries.pop_front() {
            Some(entry) => {
                self.publishes -= entry.publishes;
                self.bytes -= entry.bytes;
                Poll::Ready(entry)
            }
            None => Poll::Pending,
        }
    }
}
