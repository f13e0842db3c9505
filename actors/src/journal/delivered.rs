//! Saves how much of the journal the cloud has, for a node that restarts while it is offline.

use millpond_core::{ids::Seq, record::Track, time::Span};
use millpond_env::Mono;
use millpond_store::{Put, ReadError, Reader, RowKind, Rows};

use super::progress::JournalProgress;

/// By track.
const DELIVERED: Rows<[Seq; 2]> = Rows::new(RowKind::Delivered);
const SAVE_EVERY: Span = Span::from_secs(60);

pub struct Delivered {
    saved: [Seq; 2],
    saved_at: Mono,
}

impl Delivered {
    pub fn restore(reader: &Reader, progress: &JournalProgress) -> Result<Delivered, ReadError> {
        let saved = DELIVERED.get(reader, b"")?.unwrap_or_default();
        Track::ALL.into_iter().for_each(|track| progress.set_delivered(track, saved[track as usize]));
        Ok(Delivered { saved, saved_at: Mono(0) })
    }

    /// A value that is not committed leaves an older one, which is still true.
    pub fn take_unsaved(&mut self, now: Mono, delivered: [Seq; 2]) -> Option<Put> {
        if delivered == self.saved || now.since(self.saved_at) < SAVE_EVERY {
            return None;
        }
        (self.saved, self.saved_at) = (delivered, now);
        Some(DELIVERED.put(b"", &delivered))
    }
}
