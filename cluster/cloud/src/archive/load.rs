//! Reads the records of replicas for the lake.

use std::{ops::ControlFlow, sync::Arc};

use millpond_core::{
    alert::Alert,
    batch::Batch,
    block::Decoder,
    exclusions::Exclusions,
    ids::{RecordId, Seq},
    ranges::RangeSet,
    record::{self, Class, RecordKind},
    time::Timestamp,
    window::decode_panes,
};
use millpond_lake::{
    Piece, Source, Taken,
    results::{self, Report},
};
use millpond_mesh::twins::Reported;
use millpond_store::{ReadError, Reader};

/// Maximum number of events, and of bytes of blocks, that are in memory at once.
const EVENTS_MAX: usize = 100_000;
const BYTES_MAX: usize = 8 << 20;
/// The same for records.
const RECORDS_MAX: usize = 65_536;

/// Events that are written together.
#[derive(Default)]
pub struct Load {
    pub pieces: Vec<Piece>,
    pub taken: Vec<Taken>,
    pub events: usize,
    bytes: usize,
    pub unreadable: u64,
}

impl Load {
    pub fn is_full(&self) -> bool {
        self.events >= EVENTS_MAX || self.bytes >= BYTES_MAX || self.pieces.len() >= RECORDS_MAX
    }

    /// Takes back what `add` has added, if it fails.
    pub fn all_or_nothing<T, E>(&mut self, add: impl FnOnce(&mut Load) -> Result<T, E>) -> Result<T, E> {
        let Load { events, bytes, unreadable, .. } = *self;
        let pieces = self.pieces.len();
        let taken = self.taken.len();
        add(self).inspect_err(|_| {
            self.pieces.truncate(pieces);
            self.taken.truncate(taken);
            (self.events, self.bytes, self.unreadable) = (events, bytes, unreadable);
        })
    }
}

/// Decodes the records of one journal.
pub struct Reading {
    class: Class,
    source: Source,
    tenant: Arc<str>,
    exclusions: Exclusions,
    decoder: Decoder,
}

impl Reading {
    pub fn new(class: Class, source: Source, tenant: Arc<str>, exclusions: Exclusions) -> Reading {
        Reading { class, source, tenant, exclusions, decoder: Decoder::new() }
    }

    /// `None` for a record that belongs in no table.
    fn rows(&mut self, kind: RecordKind, payload: &[u8]) -> Result<Option<Batch>, Box<dyn std::error::Error>> {
        Ok(match kind {
            RecordKind::Events => Some(self.decoder.decode(payload)?),
            RecordKind::Panes => results::panes(self.source.origin, &decode_panes(payload)?),
            RecordKind::Alerts => results::alerts(&record::decode::<Vec<Alert>>(payload)?),
            RecordKind::Twin => {
                let twins = record::decode::<Vec<(String, Reported)>>(payload)?;
                let mut reports = Vec::new();
                for (device, reported) in &twins {
                    // With their own times, unchanged values would add files to old days.
                    let Some(stamp) = reported.latest() else { continue };
                    let time = Timestamp::from_millis(stamp.hlc.wall_ms());
                    reports.extend(reported.leaves().map(|(path, _, value)| Report { device, time, path, value }));
                }
                results::twins(&reports)
            }
            // Late events are among the events, and the saved state has what the others say.
            RecordKind::Late
            | RecordKind::DropRange
            | RecordKind::Homes
            | RecordKind::LeftOut
            | RecordKind::Corrected => None,
        })
    }

    pub fn add(&mut self, load: &mut Load, seq: Seq, kind: RecordKind, payload: &[u8]) {
        let Source { site, origin, incarnation } = self.source.clone();
        load.bytes += payload.len();
        match self.rows(kind, payload) {
            Ok(None) => {}
            Ok(Some(batch)) => {
                load.events += batch.rows();
                let record = RecordId { origin, incarnation, seq };
                let left_out = self.exclusions.rows(seq.0, &batch);
                load.pieces.push(Piece { tenant: self.tenant.clone(), site, record, batch, left_out });
            }
            // The record stays in the replica, so that it can still be examined.
            Err(error) => {
                tracing::warn!(%site, %origin, record = seq.0, %error, "skipping an unreadable record");
                load.unreadable += 1;
            }
        }
    }

    /// Adds the `wanted` records in order, until the load is full. Blocks.
    pub fn fill(&mut self, load: &mut Load, replica: &Reader, wanted: &RangeSet) -> Result<(), ReadError> {
        for (first, mut last) in wanted.iter() {
            if load.is_full() {
                break;
            }
            replica.scan(self.class, Seq(first), |row| {
                if row.seq.0 > last {
                    return ControlFlow::Break(());
                }
                if load.is_full() {
                    last = row.seq.0 - 1;
                    return ControlFlow::Break(());
                }
                let before = load.unreadable;
                self.add(load, row.seq, row.kind, row.payload);
                if load.unreadable > before {
                    replica.report_undecodable(row.kind, row.seq);
                }
                ControlFlow::Continue(())
            })?;
            if first <= last {
                let Source { site, origin, incarnation } = self.source.clone();
                load.taken.push(Taken { site, origin, incarnation, first, last });
            }
        }
        Ok(())
    }
}
