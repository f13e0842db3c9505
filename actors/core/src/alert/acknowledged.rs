//! That an operator has seen an alert, and what operators have written about it.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::time::{Span, Timestamp};

/// Maximum length of all notes on an alert together. Older ones are cut off.
const NOTES_CHARS_MAX: usize = 4000;
const NOTES_MAX: usize = 64;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Acknowledged {
    pub by: String,
    pub at: Timestamp,
    /// The notes as one text, one per line. Earlier releases have only this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    note: Option<String>,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    notes: BTreeSet<Note>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Note {
    place: Place,
    by: String,
    text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Place {
    /// In the text of an earlier release, which may repeat notes that it got from this one.
    Line(usize),
    Time(Timestamp),
}

impl Acknowledged {
    pub fn new(by: &str, at: Timestamp) -> Acknowledged {
        Acknowledged { by: by.to_owned(), at, note: None, notes: BTreeSet::new() }
    }

    /// The notes, one per line. Those of other operators begin with their name.
    pub fn note(&self) -> Option<&str> {
        self.note.as_deref()
    }

    /// The note comes last, also when the clock is behind.
    pub fn add_note(&mut self, now: Timestamp, by: &str, text: &str) {
        let mut notes = self.all_notes();
        let at = match notes.last().map(|note| note.place) {
            Some(Place::Time(last)) => now.max(last.saturating_add(Span(1))),
            _ => now,
        };
        notes.insert(Note { place: Place::Time(at), by: by.to_owned(), text: last_chars(text) });
        self.set_notes(notes);
    }

    pub fn remove_notes(&mut self) {
        self.set_notes(BTreeSet::new());
    }

    /// The first acknowledgement counts, with the notes of both.
    pub(super) fn joined(&self, other: &Acknowledged) -> Acknowledged {
        if self == other {
            return self.clone();
        }
        let first = if (other.at, &other.by) < (self.at, &self.by) { other } else { self };
        let mut joined = Acknowledged::new(&first.by, first.at);
        joined.set_notes(self.all_notes().into_iter().chain(other.all_notes()).collect());
        joined
    }

    fn all_notes(&self) -> BTreeSet<Note> {
        if !self.notes.is_empty() {
            return self.notes.clone();
        }
        let lines = self.note.iter().flat_map(|note| note.split('\n')).enumerate();
        lines
            .map(|(line, text)| Note { place: Place::Line(line), by: self.by.clone(), text: text.to_owned() })
            .collect()
    }

    fn set_notes(&mut self, mut notes: BTreeSet<Note>) {
        while notes.len() > NOTES_MAX {
            notes.pop_first();
        }
        let signed =
            |note: &Note| if note.by == self.by { note.text.clone() } else { format!("{}: {}", note.by, note.text) };
        let (earlier, timed): (Vec<&Note>, Vec<&Note>) =
            notes.iter().partition(|note| matches!(note.place, Place::Line(_)));
        let timed = Vec::from_iter(timed.into_iter().map(signed));
        let mut known: BTreeSet<String> = timed.iter().flat_map(|note| note.split('\n')).map(str::to_owned).collect();
        let mut lines = Vec::from_iter(earlier.into_iter().map(signed).filter(|line| known.insert(line.clone())));
        lines.extend(timed);
        self.note = (!lines.is_empty()).then(|| last_chars(&lines.join("\n")));
        self.notes = notes;
    }
}

fn last_chars(text: &str) -> String {
    text.chars().skip(text.chars().count().saturating_sub(NOTES_CHARS_MAX)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// As an earlier release stores and sends it.
    fn released(acknowledged: &Acknowledged, more: &str) -> Acknowledged {
        let note = acknowledged.note.as_ref().map(|note| format!("{note}{more}"));
        Acknowledged { note, ..Acknowledged::new(&acknowledged.by, acknowledged.at) }
    }

    #[test]
    fn a_note_comes_last_when_the_clock_is_behind() {
        let mut acknowledged = Acknowledged::new("anna", Timestamp(5));
        acknowledged.add_note(Timestamp(9), "anna", "on my way");
        acknowledged.add_note(Timestamp(1), "ben", "done");
        assert_eq!(acknowledged.note(), Some("on my way\nben: done"));
    }

    #[test]
    fn notes_that_return_from_an_earlier_release_are_shown_once() {
        let mut own = Acknowledged::new("anna", Timestamp(5));
        own.add_note(Timestamp(6), "anna", "on my way");
        own.add_note(Timestamp(7), "ben", "line stopped");
        assert_eq!(own.joined(&released(&own, "")).note(), own.note());
        let joined = own.joined(&released(&own, "\neva: new fan"));
        assert_eq!(joined.note(), Some("eva: new fan\non my way\nben: line stopped"));
        assert_eq!(joined.joined(&released(&joined, "")).note(), joined.note());
    }
}
