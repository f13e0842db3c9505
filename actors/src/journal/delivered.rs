//! Saves how much of the journal the cloud has, for a node that restarts while it is offline.

use millpond_core::{
    ids::Seq,
    record::{self, Track},
    time::Span,
};
use millpond_env::Mono;
use millpond_store::{Put, ReadError, Reader, Table};

use super::progress::JournalProgress;

/// Key in [`Table::Meta`].
const KEY: &[u8] = b"delivered";
const SAVE_EVERY: Span = Span::from_secs(60);

pub struct Delivered {
    saved: [Seq; 2],
    saved_at: Mono,
}

impl Delivered {
    pub fn restore(reader: &Reader, progress: &JournalProgress) -> Result<Delivered, ReadError> {
        let saved: [Seq; 2] =
            reader.get(Table::Meta, KEY)?.and_then(|row| record::decode(&row).ok()).unwrap_or_default();
        Track::ALL.into_iter().for_each(|track| progress.set_delivered(track, saved[track as usize]));
        Ok(Delivered { saved, saved_at: Mono(0) })
    }

    /// A value that is not committed leaves an older one, which is still true.
    pub fn take_unsaved(&mut self, now: Mono, delivered: [Seq; 2]) -> Option<Put> {
        if delivered == self.saved || now.since(self.saved_at) < SAVE_EVERY {
            return None;
        }
        (self.saved, self.saved_at) = (delivered, now);
        Some(Put { table: Table::Meta, key: KEY.to_vec(), value: Some(record::encode(&delivered).into()) })
    }
}
