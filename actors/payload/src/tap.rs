//! A live view of committed events.
//!
//! A tap is for people who watch, not for delivery: a reader that is too slow misses events and gets their number. A
//! commit never waits for readers, and when there are none, it only reads one counter.

use std::sync::{
    Arc,
    atomic::{AtomicU64, AtomicUsize, Ordering},
};

use millpond_core::{
    batch::Batch,
    expr::{Expr, ExprError},
    limits::{TAP_QUEUE_BYTES_MAX, TAP_QUEUE_MAX, TAP_READERS_MAX},
};
use parking_lot::Mutex;
use tokio::sync::mpsc;

pub(crate) mod line;
#[cfg(test)]
mod tests;

/// Sends committed batches to its readers.
#[derive(Debug, Default)]
pub struct Tap {
    readers: Mutex<Vec<Arc<Reader>>>,
    count: AtomicUsize,
    dropped: AtomicU64,
}

/// The events that a reader wants. Empty: all.
#[derive(Clone, Debug, Default)]
pub struct TapFilter {
    pub device: Option<String>,
    /// Only events that have this metric, and only this metric of them.
    pub metric: Option<String>,
    /// Only events for which this is true. Events for which it fails are skipped.
    pub condition: Option<Expr>,
}

/// The reader's end of the tap. Dropping it ends the subscription.
#[derive(Debug)]
pub struct Subscription {
    tap: Arc<Tap>,
    reader: Arc<Reader>,
    batches: mpsc::Receiver<Arc<Batch>>,
    filter: TapFilter,
    told: u64,
}

#[derive(Debug)]
struct Reader {
    batches: mpsc::Sender<Arc<Batch>>,
    queued_bytes: AtomicUsize,
    dropped: AtomicU64,
}

/// Appends one event as a line of JSON, in the form in which devices may send it.
pub fn event_line(batch: &Batch, device: &str, row: usize, out: &mut Vec<u8>) {
    line::event(batch, device, row, line::Parts::default(), out);
}

impl Tap {
    pub fn new() -> Tap {
        Tap::default()
    }

    /// Whether there are readers. Check it before wrapping a batch in an `Arc`.
    pub fn wanted(&self) -> bool {
        self.count.load(Ordering::Relaxed) > 0
    }

    /// Sends a batch to every reader whose queue has capacity.
    pub fn publish(&self, batch: Arc<Batch>) {
        let bytes = batch.weight();
        for reader in self.readers.lock().iter() {
            if !reader.offer(&batch, bytes) {
                reader.dropped.fetch_add(batch.rows() as u64, Ordering::Relaxed);
                self.dropped.fetch_add(batch.rows() as u64, Ordering::Relaxed);
            }
        }
    }

    /// Adds a reader; `None` when there are too many.
    pub fn subscribe(self: &Arc<Tap>, filter: TapFilter) -> Option<Subscription> {
        let mut readers = self.readers.lock();
        if readers.len() >= TAP_READERS_MAX {
            return None;
        }
        let (sender, batches) = mpsc::channel(TAP_QUEUE_MAX);
        let reader =
            Arc::new(Reader { batches: sender, queued_bytes: AtomicUsize::new(0), dropped: AtomicU64::new(0) });
        readers.push(reader.clone());
        self.count.store(readers.len(), Ordering::Relaxed);
        Some(Subscription { tap: self.clone(), reader, batches, filter, told: 0 })
    }

    /// Events that slow readers have missed since the node started, summed over the readers.
    pub fn dropped(&self) -> u64 {
        self.dropped.load(Ordering::Relaxed)
    }
}

impl TapFilter {
    /// # Errors
    /// When `condition` is not an expression.
    pub fn new(
        device: Option<String>,
        metric: Option<String>,
        condition: Option<&str>,
    ) -> Result<TapFilter, ExprError> {
        Ok(TapFilter { device, metric, condition: condition.map(Expr::compile).transpose()? })
    }
}

impl Subscription {
    /// Waits for the next batch and appends its events that pass the filter to `out`, one JSON object per line. A line
    /// `{"dropped":n}` stands where the reader missed `n` events (counted before the filter). It may append nothing.
    /// Returns `n`.
    pub async fn next(&mut self, out: &mut Vec<u8>) -> u64 {
        // `recv` cannot fail: the tap holds the sender as long as this subscription exists.
        let Some(batch) = self.batches.recv().await else { return 0 };
        self.reader.queued_bytes.fetch_sub(batch.weight(), Ordering::Relaxed);
        let dropped = self.reader.dropped.load(Ordering::Relaxed);
        let missed = dropped - std::mem::replace(&mut self.told, dropped);
        if missed > 0 {
            out.extend_from_slice(format!("{{\"dropped\":{missed}}}\n").as_bytes());
        }
        line::write(&batch, &self.filter, out);
        missed
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        let mut readers = self.tap.readers.lock();
        readers.retain(|reader| !Arc::ptr_eq(reader, &self.reader));
        self.tap.count.store(readers.len(), Ordering::Relaxed);
    }
}

impl Reader {
    /// An empty queue accepts a batch that is larger than the limit.
    fn offer(&self, batch: &Arc<Batch>, bytes: usize) -> bool {
        let queued = self.queued_bytes.load(Ordering::Relaxed);
        if queued > 0 && queued + bytes > TAP_QUEUE_BYTES_MAX {
            return false;
        }
        self.queued_bytes.fetch_add(bytes, Ordering::Relaxed);
        let taken = self.batches.try_send(batch.clone()).is_ok();
        if !taken {
            self.queued_bytes.fetch_sub(bytes, Ordering::Relaxed);
        }
        taken
    }
}
