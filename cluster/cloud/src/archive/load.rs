//! Reads the events of replicas for the lake.

use std::{ops::ControlFlow, sync::Arc};

use millpond_core::{
    block::Decoder,
    exclusions::Exclusions,
    ids::{RecordId, Seq},
    record::Class,
};
use millpond_lake::{Piece, Source, Taken};
use millpond_proto::RangeSet;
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
    source: Source,
    tenant: Arc<str>,
    exclusions: Exclusions,
    decoder: Decoder,
}

impl Reading {
    /// For records from `first` on. Blocks.
    pub fn new(replica: &Reader, source: Source, tenant: Arc<str>, first: Seq) -> Result<Reading, ReadError> {
        Ok(Reading { source, tenant, exclusions: replica.exclusions(first)?, decoder: Decoder::new() })
    }

    pub fn add(&mut self, load: &mut Load, seq: Seq, payload: &[u8]) {
        let Source { site, origin, incarnation } = self.source.clone();
        load.bytes += payload.len();
        match self.decoder.decode(payload) {
            Ok(batch) => {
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
            replica.scan(Class::Raw, Seq(first), |row| {
                if row.seq.0 > last {
                    return ControlFlow::Break(());
                }
                if load.is_full() {
                    last = row.seq.0 - 1;
                    return ControlFlow::Break(());
                }
                self.add(load, row.seq, row.payload);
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
