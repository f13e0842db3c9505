//! How far the site has read a source that can be read again, such as Kafka.
//!
//! A reader saves its position after the events before it have their copies. Its successor, on any node, reads again what
//! came after that. The gate recognizes these events. Dead letters have no identity, so they are withdrawn instead.
//!
//! Invariants
//! 1. A reader begins a term with the position that it finds. Of two positions, that of the later term counts.
//! 2. A position has a mark for each node that has read. Later dead letters of the source on that node are from input after
//!    the position. The node deletes them when it learns of a new term, whose reader makes them again.

use std::collections::BTreeMap;

use bytes::Bytes;
use millpond_core::{dead_letter::DeadLetter, ids::Origin, time::Timestamp};
use millpond_mesh::joined::Join;
use millpond_store::{RowKind, Rows};
use serde::{Deserialize, Serialize};

/// By the name of the source.
pub(crate) const POSITIONS: Rows<SourcePosition> = Rows::new(RowKind::SourcePosition);

/// The order of the fields decides which of two counts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SourcePosition {
    pub(crate) term: u64,
    pub(crate) reader: Origin,
    pub(crate) revision: u64,
    /// That of its dead letters.
    pub(crate) listener: String,
    pub(crate) marks: BTreeMap<Origin, LetterMark>,
    /// In the source's own encoding. Empty before its first save.
    pub content: Bytes,
}

/// The dead letters of a node when it saved a position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct LetterMark {
    pub next_id: u64,
    pub at: Timestamp,
}

impl SourcePosition {
    /// The first position of a new reader.
    pub(crate) fn after(found: Option<SourcePosition>, reader: Origin, listener: &str) -> SourcePosition {
        let listener = listener.to_owned();
        match found {
            Some(found) => {
                SourcePosition { term: found.term.saturating_add(1), reader, revision: 0, listener, ..found }
            }
            None => {
                SourcePosition { term: 1, reader, revision: 0, listener, marks: BTreeMap::new(), content: Bytes::new() }
            }
        }
    }

    /// When a reader last saved it.
    pub fn saved_at(&self) -> Option<Timestamp> {
        self.marks.values().map(|mark| mark.at).max()
    }

    pub(crate) fn has_term_of(&self, other: &SourcePosition) -> bool {
        self.term == other.term && self.reader == other.reader
    }

    /// Whether a dead letter with an id after the mark will be made again. The rest of a resubmitted one has a new id too,
    /// but keeps its time.
    pub(crate) fn repeats(&self, source: &str, mark: LetterMark, letter: &DeadLetter) -> bool {
        letter.login == source && letter.listener == self.listener && letter.received >= mark.at
    }
}

impl Join for SourcePosition {
    fn join(&self, other: &SourcePosition) -> SourcePosition {
        self.max(other).clone()
    }
}

#[cfg(test)]
mod tests {
    use millpond_core::dead_letter::{PayloadFormat, Reason};

    use super::*;

    #[test]
    fn a_successor_outranks_all_that_its_predecessor_saves_later() {
        let first = SourcePosition::after(None, Origin([2; 16]), "kafka");
        let successor = SourcePosition::after(Some(first.clone()), Origin([1; 16]), "kafka");
        assert_eq!(SourcePosition { revision: 9, ..first }.join(&successor), successor);
    }

    #[test]
    fn only_new_dead_letters_of_the_source_are_made_again() {
        let position = SourcePosition::after(None, Origin([1; 16]), "kafka");
        let repeats = |login: &str, listener: &str, received| {
            let letter = DeadLetter {
                received: Timestamp(received),
                reason: Reason::Malformed,
                detail: String::new(),
                device: String::new(),
                login: login.into(),
                listener: listener.into(),
                format: PayloadFormat::Unknown,
                payload: Vec::new(),
                remembered: String::new(),
            };
            position.repeats("plant", LetterMark { next_id: 1, at: Timestamp(10) }, &letter)
        };
        assert!(repeats("plant", "kafka", 11));
        assert!(!repeats("plant", "kafka", 9));
        assert!(!repeats("plant", "mqtt", 11));
        assert!(!repeats("office", "kafka", 11));
    }
}
