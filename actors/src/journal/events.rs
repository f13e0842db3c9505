//! Reads all events of a journal one by one.

use std::ops::{ControlFlow, Range};

use millpond_core::{
    readings::{Event, Sink},
    time::Timestamp,
};
use millpond_query::ApiError;

use super::{read::unreadable, search::Journal};

/// Selects events from `start` (inclusive) to `end` (exclusive), of one device or of all.
#[derive(Clone, Debug)]
pub struct Wanted {
    pub device: Option<String>,
    pub start: Timestamp,
    pub end: Timestamp,
}

/// Calls `see` for each event that counts in this journal, in no particular order, until it breaks.
///
/// # Errors
/// When the journal cannot be read. Events before the error were passed to `see`.
pub fn each_event(
    journal: &Journal,
    wanted: &Wanted,
    see: impl FnMut(&Event<'_>) -> ControlFlow<()>,
) -> Result<(), ApiError> {
    let search = journal.reader.search(wanted.device.as_ref().map(std::slice::from_ref), &journal.without);
    search.and_then(|search| search.events(&mut Each(wanted.start.0..wanted.end.0, see))).map_err(unreadable)
}

struct Each<F>(Range<i64>, F);

impl<F: FnMut(&Event<'_>) -> ControlFlow<()>> Sink for Each<F> {
    fn range(&self) -> Range<i64> {
        self.0.clone()
    }

    fn event(&mut self, event: &Event<'_>) {
        if self.1(event).is_break() {
            self.0 = 0..0;
        }
    }
}
