//! Combines small batches of many connections into large blocks.

use std::sync::Arc;

use millpond_core::{
    admission::Admitted,
    batch::{Batch, DeviceRef},
    trace::TraceContext,
};

use crate::ingest::ingress::Ticket;

/// The content of a shard's next unit of the journal.
#[derive(Default)]
pub struct Gather {
    /// Batches that arrived as blocks and need no encoding.
    pub pieces: Vec<Piece>,
    /// Accepted rows that must be encoded.
    pub loose: Vec<Arc<Batch>>,
    /// The gate's changes in order, to be undone when the unit is refused.
    pub admissions: Vec<(Arc<Batch>, Admitted)>,
    pub dead_letters: Vec<millpond_core::dead_letter::DeadLetter>,
    pub tickets: Vec<(Arc<Ticket>, Counts)>,
    pub traces: Vec<TraceContext>,
    pub bytes: usize,
    /// It has events of a critical device.
    pub is_urgent: bool,
}

/// A future record: its bytes, and the rows that are applied to windows and rules once it is on disk.
pub struct Piece {
    pub batch: Arc<Batch>,
    pub devices: Vec<DeviceRef>,
    pub block: bytes::Bytes,
}

/// The outcome for the events of one submission in this shard.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    pub accepted: u64,
    pub duplicates: u64,
    pub rejected: u64,
    /// Values of accepted events that sampling did not store.
    pub skipped: u64,
}

impl Counts {
    /// Whether something was not stored because of earlier events, which may still be refused.
    pub fn relies_on_others(&self) -> bool {
        self.duplicates + self.skipped > 0
    }
}

impl Gather {
    pub fn is_empty(&self) -> bool {
        self.tickets.is_empty() && self.dead_letters.is_empty() && self.pieces.is_empty() && self.loose.is_empty()
    }

    /// Joins the loose batches: one for each shape, with one run per device, in the order in which the shapes arrived.
    pub fn join(&mut self) -> Vec<Batch> {
        let mut shapes: Vec<Batch> = Vec::new();
        for batch in self.loose.drain(..) {
            match shapes.iter_mut().find(|other| other.shape.fingerprint() == batch.shape.fingerprint()) {
                Some(joined) => joined.append(&batch),
                None => shapes.push(Arc::unwrap_or_clone(batch)),
            }
        }
        shapes.into_iter().map(Batch::grouped).collect()
    }
}
