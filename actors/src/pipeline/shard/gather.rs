//! Combines small batches of many connections into large blocks.

use std::sync::Arc;

use millpond_core::{
    admission::Admitted,
    batch::{Batch, DeviceRef, unite_interleaved},
    map::FixedSet,
    time::{Mono, Span, Timestamp},
};

use crate::{ingest::ingress::Ticket, monitoring::traces::Traced};

/// Events that no sender and no alert waits for are committed at most once in this time.
const GATHERING: Span = Span::from_millis(40);

/// The end of the period in which a unit has left. The periods are the same for all shards, so that they share commits.
pub fn end_of_period(now: Mono) -> Mono {
    Mono((now.0 + 1).next_multiple_of(GATHERING.0 as u64))
}

/// The content of a shard's next unit of the journal.
#[derive(Default)]
pub struct Gather {
    /// Batches that arrived as blocks and need no encoding.
    pub pieces: Vec<Piece>,
    /// Accepted rows that must be encoded, with the device of each run if that is known.
    pub loose: Vec<(Arc<Batch>, Option<Vec<DeviceRef>>)>,
    /// The gate's changes in order, to be undone when the unit is refused.
    pub admissions: Vec<(Arc<Batch>, Admitted)>,
    pub dead_letters: Vec<millpond_core::dead_letter::DeadLetter>,
    pub tickets: Vec<(Arc<Ticket>, Counts)>,
    pub traces: Vec<Traced>,
    /// When the first submission with accepted events was received.
    pub received: Option<Timestamp>,
    pub bytes: usize,
    /// It has events of a critical device.
    pub is_urgent: bool,
    /// A sender or an alert waits for it.
    pub is_awaited: bool,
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

    /// Each trace with the position of the first piece that has one of its devices.
    pub fn traces_by_piece(&self) -> Vec<(usize, Traced)> {
        let place = |trace: &Traced| {
            let has = |Piece { batch, .. }: &Piece| batch.runs().iter().any(|run| trace.has(batch.device(run)));
            Some((self.pieces.iter().position(has)?, trace.clone()))
        };
        self.traces.iter().filter_map(place).collect()
    }

    /// Joins the loose batches: one for each shape, with one run per device, in the order in which the shapes arrived.
    /// Shapes become one batch where that order would not be the order of a series.
    pub fn join(&mut self) -> Vec<(Batch, Option<Vec<DeviceRef>>)> {
        let mut shapes: Vec<Vec<(Arc<Batch>, Option<Vec<DeviceRef>>)>> = Vec::new();
        for part in self.loose.drain(..) {
            match shapes.iter_mut().find(|parts| parts[0].0.shape.fingerprint() == part.0.shape.fingerprint()) {
                Some(parts) => parts.push(part),
                None => shapes.push(vec![part]),
            }
        }
        let join = |parts: Vec<(Arc<Batch>, Option<Vec<DeviceRef>>)>| {
            let mut joined = Batch::empty(parts[0].0.shape.clone());
            joined.reserve(parts.iter().map(|(batch, _)| batch.rows()).sum());
            parts.iter().for_each(|(batch, _)| joined.append(batch));
            let devices: Option<Vec<_>> = parts.into_iter().map(|(_, devices)| devices).collect();
            let Some(mut devices) = devices.map(|devices| devices.concat()) else { return (joined.grouped(), None) };
            let mut seen = FixedSet::with_capacity_and_hasher(devices.len(), Default::default());
            devices.retain(|device| seen.insert(device.index));
            let joined = if devices.len() == joined.runs().len() { joined } else { joined.grouped() };
            (joined, Some(devices))
        };
        let joined = Vec::from_iter(shapes.into_iter().map(join));
        if joined.len() < 2 {
            return joined;
        }
        let (mut batches, mut devices): (Vec<Batch>, Vec<_>) = joined.into_iter().unzip();
        if unite_interleaved(&mut batches) {
            devices.fill(None);
        }
        batches.into_iter().zip(devices).collect()
    }
}
