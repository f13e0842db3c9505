//! Short notes that all nodes of a site keep: the reasons of stops, and how far reports were sent. Of two versions of a
//! note the greater one counts.

use std::ops::ControlFlow;

use millpond_proto::joined::Join;
use millpond_query::ApiError;
use millpond_store::{RowKind, Rows};
use serde::{Deserialize, Serialize};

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
        let prefix = format!("{subject}/");
        let first = format!("{subject}/{from}");
        self.read(move |reader| {
            let mut notes = Vec::new();
            let read = NOTES.range(reader, first.as_bytes(), |key, note| {
                if !key.starts_with(prefix.as_bytes()) {
                    return ControlFlow::Break(());
                }
                notes.push(note);
                ControlFlow::Continue(())
            });
            read.map(|()| notes).map_err(unreadable)
        })
        .await
    }

    /// # Errors
    /// When it is not on disk.
    pub async fn write_note(&self, subject: &str, key: &str, note: &Note) -> Result<(), ApiError> {
        self.commit_all(vec![NOTES.put(format!("{subject}/{key}").as_bytes(), note)]).await
    }
}
