//! Short notes that all nodes of a site keep: what operators enter, and how far reports were sent. Of two versions of a
//! note the greater one counts.

use std::ops::ControlFlow;

use millpond_core::{forgotten::Coverage, time::Timestamp};
use millpond_mesh::joined::Join;
use millpond_plant::ledger;
use millpond_query::ApiError;
use millpond_store::{RowKind, Rows};
use serde::{Deserialize, Serialize};

use super::rows::put_plant;
use crate::{DataPlaneHandle, journal::read::unreadable};

/// By subject, a slash, and key.
pub const NOTES: Rows<Note> = Rows::new(RowKind::Note);

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Note {
    pub version: i64,
    /// The time that it is about, in epoch milliseconds.
    pub start: i64,
    pub end: i64,
    pub text: String,
    pub by: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub detail: String,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_removed: bool,
}

impl Note {
    /// An entry is forgotten if it was made, or is about a time, up to the tombstone of its device.
    pub fn is_forgotten(&self, device: &str, forgotten: &Coverage<'_>) -> bool {
        forgotten.covers(device, Timestamp::from_millis(self.start.min(self.version)))
    }
}

impl Join for Note {
    fn join(&self, other: &Note) -> Note {
        self.max(other).clone()
    }
}

impl DataPlaneHandle {
    /// The notes whose keys are `subject` and then `from` or something greater.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub async fn notes(&self, subject: &str, from: &str) -> Result<Vec<Note>, ApiError> {
        Ok(self.notes_until(subject, from, |_| false).await?.into_iter().map(|(_, note)| note).collect())
    }

    /// The same with their keys, up to and including the first note for which `is_last` holds.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub async fn notes_until(
        &self,
        subject: &str,
        from: &str,
        is_last: impl Fn(&Note) -> bool + Send + Sync + 'static,
    ) -> Result<Vec<(String, Note)>, ApiError> {
        let prefix = format!("{subject}/");
        let first = format!("{subject}/{from}");
        self.read(move |reader| {
            let mut notes = Vec::new();
            let read = NOTES.range(reader, first.as_bytes(), |key, note| {
                let Some(key) = key.strip_prefix(prefix.as_bytes()) else { return ControlFlow::Break(()) };
                let flow = if is_last(&note) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) };
                notes.push((String::from_utf8_lossy(key).into_owned(), note));
                flow
            });
            read.map(|()| notes).map_err(unreadable)
        })
        .await
    }

    /// # Errors
    /// When it is not on disk.
    pub async fn write_note(&self, subject: &str, key: &str, note: &Note) -> Result<(), ApiError> {
        self.write_notes(&[(format!("{subject}/{key}"), note.clone())], &[]).await
    }

    /// Writes notes by their whole keys, in one commit with rows of the plant.
    ///
    /// # Errors
    /// When they are not on disk.
    pub async fn write_notes(&self, notes: &[(String, Note)], rows: &[ledger::Row]) -> Result<(), ApiError> {
        let notes = notes.iter().map(|(key, note)| NOTES.put(key.as_bytes(), note));
        self.commit_all(notes.chain(rows.iter().map(put_plant)).collect()).await
    }
}
