//! The record of what a node has discarded after it was acknowledged.
//!
//! What someone has asked for is no loss: the age of history, a deadline, a clean session, the skip of a sink.
//!
//! Invariants
//! 1. Each noted item is in the count of an open loss until a person acknowledges that.
//! 2. An acknowledgement covers only what the person has seen.
//! 3. The record is limited. Beyond [`NAMED_MAX`] open losses, it only counts by kind.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::time::Timestamp;

const NAMED_MAX: usize = 200;
const CHARS_MAX: usize = 200;
const UNNAMED: &str = "there are too many losses to name each";

/// What a loss counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum LossKind {
    Messages,
    Sessions,
    Events,
    PaneRecords,
    AlertRecords,
    SinkItems,
    SinkRecords,
    SourceRecords,
    SourceRewinds,
    SourceRepeats,
    DeadLetters,
    Notifications,
    AuditRecords,
    Commits,
    Files,
    Clones,
}

/// Losses with the same cause add up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LossCause {
    pub what: LossKind,
    /// A client, a source, a sink, a receiver, a file or a node. Empty for the node's own store.
    pub whose: String,
    pub why: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LossEntry {
    pub cause: LossCause,
    /// When the first and the last of the open ones were noted.
    pub first: Timestamp,
    pub last: Timestamp,
    /// Counts the changes of all entries.
    pub revision: u64,
    /// The key of its row.
    pub slot: u16,
    total: u64,
    acknowledged: u64,
}

#[derive(Debug, Default)]
pub struct Losses {
    entries: Vec<LossEntry>,
    revision: u64,
    saved: u64,
}

impl LossKind {
    /// The cause of a loss of this kind.
    pub fn of(self, whose: &str, why: &str) -> LossCause {
        let shortened = |text: &str| text.chars().take(CHARS_MAX).collect();
        LossCause { what: self, whose: shortened(whose), why: shortened(why) }
    }
}

impl LossEntry {
    /// What no one has acknowledged.
    pub fn count(&self) -> u64 {
        self.total.saturating_sub(self.acknowledged)
    }
}

impl fmt::Display for LossEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let LossCause { what, whose, why } = &self.cause;
        let count = self.count();
        let s = if count == 1 { "" } else { "s" };
        let owner = if whose.is_empty() { "others" } else { whose };
        match what {
            LossKind::Messages => write!(f, "{count} MQTT message{s} for {owner}"),
            LossKind::Sessions => write!(f, "an unknown number of MQTT sessions and messages"),
            LossKind::Events => write!(f, "{count} event{s}"),
            LossKind::PaneRecords => write!(f, "{count} record{s} of windows"),
            LossKind::AlertRecords => write!(f, "{count} record{s} of alerts"),
            LossKind::SinkItems => write!(f, "up to {count} item{s} for {owner}"),
            LossKind::SinkRecords => write!(f, "up to {count} record{s} for {owner}"),
            LossKind::SourceRecords => write!(f, "up to {count} record{s} of the source {owner}"),
            LossKind::SourceRewinds => write!(f, "an unknown number of records of the source {owner}"),
            LossKind::SourceRepeats => write!(f, "the exact count of some records of the source {owner}"),
            LossKind::DeadLetters => write!(f, "{count} dead letter{s}"),
            LossKind::Notifications => write!(f, "{count} notification{s} for {owner}"),
            LossKind::AuditRecords => write!(f, "{count} record{s} of the audit trail"),
            LossKind::Commits => write!(f, "{count} commit{s}"),
            LossKind::Files => write!(f, "the file {whose}"),
            LossKind::Clones => write!(f, "the readings of a clone of {owner}"),
        }?;
        write!(f, ": {why}")
    }
}

impl Losses {
    /// Continues with the entries on disk.
    pub fn new(entries: Vec<LossEntry>) -> Losses {
        let revision = entries.iter().map(|entry| entry.revision).max().unwrap_or(0);
        Losses { entries, revision, saved: revision }
    }

    /// Returns the entry if this has opened it.
    pub fn note(&mut self, now: Timestamp, cause: LossCause, count: u64) -> Option<&LossEntry> {
        if count == 0 {
            return None;
        }
        let entry = self.edit(now, cause);
        let is_new = entry.count() == 0;
        if is_new {
            entry.first = now;
        }
        entry.last = now;
        entry.total = entry.total.saturating_add(count);
        is_new.then_some(entry)
    }

    /// The same for a cause of the node's own store, which counts it in the transaction that deletes. So no crash can hide
    /// such a loss. The first total is from before this record, and is no loss.
    pub fn follow(&mut self, now: Timestamp, cause: LossCause, total: u64) -> Option<&LossEntry> {
        match self.position(&cause).map(|at| self.entries[at].total) {
            Some(known) if known <= total => self.note(now, cause, total - known),
            _ => {
                let entry = self.edit(now, cause);
                entry.acknowledged = total.saturating_sub(entry.count());
                entry.total = total;
                None
            }
        }
    }

    /// Adds an open loss from the copy of a node's record. Of an earlier record of this node, it adds only what is missing.
    pub fn adopt(&mut self, entry: &LossEntry, node: &str, is_own: bool) {
        let known = self.entry(&entry.cause).filter(|_| is_own);
        if known.is_some_and(|known| known.revision >= entry.revision && known.first <= entry.last) {
            return;
        }
        let counted = known.filter(|known| known.first <= entry.last).map_or(0, LossEntry::count);
        // The losses of the own store follow its counters, which lack these.
        let LossCause { what, whose, why } = &entry.cause;
        let cause = if whose.is_empty() { what.of(node, &format!("{why}, at {node}")) } else { entry.cause.clone() };
        self.note(entry.last, cause, entry.count().saturating_sub(counted));
    }

    /// Also one that is acknowledged.
    pub fn entry(&self, cause: &LossCause) -> Option<&LossEntry> {
        self.position(cause).map(|at| &self.entries[at])
    }

    pub fn open(&self) -> impl Iterator<Item = &LossEntry> {
        self.entries.iter().filter(|entry| entry.count() > 0)
    }

    /// Closes the losses that have not grown since a revision, and returns them.
    pub fn acknowledge(&mut self, seen: u64) -> Vec<LossEntry> {
        let closed = Vec::from_iter(self.open().filter(|entry| entry.revision <= seen).cloned());
        for LossEntry { cause, last, .. } in &closed {
            let entry = self.edit(*last, cause.clone());
            entry.acknowledged = entry.total;
        }
        closed
    }

    pub fn revision(&self) -> u64 {
        self.revision
    }

    pub fn is_saved(&self, revision: u64) -> bool {
        self.saved >= revision
    }

    pub fn unsaved(&self) -> impl Iterator<Item = &LossEntry> {
        let candidates = if self.is_saved(self.revision) { &[] } else { &self.entries[..] };
        candidates.iter().filter(|entry| entry.revision > self.saved)
    }

    /// What was unsaved at this revision is on disk.
    pub fn saved(&mut self, revision: u64) {
        self.saved = self.saved.max(revision);
    }

    fn position(&self, cause: &LossCause) -> Option<usize> {
        self.entries.iter().position(|entry| entry.cause == *cause)
    }

    fn edit(&mut self, now: Timestamp, cause: LossCause) -> &mut LossEntry {
        let at = self.position(&cause).unwrap_or_else(|| self.add(now, cause));
        self.revision += 1;
        let entry = &mut self.entries[at];
        entry.revision = self.revision;
        entry
    }

    /// Returns the position of the entry that counts a new cause.
    fn add(&mut self, now: Timestamp, cause: LossCause) -> usize {
        let is_free = |entry: &LossEntry| entry.count() == 0 && !entry.cause.whose.is_empty();
        let slot = match self.entries.iter().position(is_free) {
            Some(at) => self.entries.remove(at).slot,
            None if self.entries.len() >= NAMED_MAX && !cause.whose.is_empty() => {
                let unnamed = cause.what.of("", UNNAMED);
                return self.position(&unnamed).unwrap_or_else(|| self.add(now, unnamed));
            }
            None => self.entries.iter().map(|entry| entry.slot.saturating_add(1)).max().unwrap_or(0),
        };
        self.entries.push(LossEntry { cause, first: now, last: now, revision: 0, slot, total: 0, acknowledged: 0 });
        self.entries.len() - 1
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    const NOW: Timestamp = Timestamp(0);

    fn full(client: &str) -> LossCause {
        LossKind::Messages.of(client, "its session was full")
    }

    fn texts(losses: &Losses) -> Vec<String> {
        losses.open().map(ToString::to_string).collect()
    }

    #[test]
    fn an_acknowledgement_leaves_what_has_grown_since_it_was_seen() {
        let mut losses = Losses::default();
        losses.note(NOW, full("archiver"), 2);
        losses.note(NOW, full("line-pc"), 1);
        let seen = losses.revision();
        losses.note(NOW, full("archiver"), 3);
        assert_eq!(losses.acknowledge(seen)[0].to_string(), "1 MQTT message for line-pc: its session was full");
        assert_eq!(texts(&losses), ["5 MQTT messages for archiver: its session was full"]);
    }

    #[test]
    fn of_a_total_only_the_growth_is_a_loss() {
        let mut losses = Losses::default();
        for total in [700, 700, 701] {
            losses.follow(NOW, LossKind::PaneRecords.of("", "the disk was full"), total);
        }
        assert_eq!(texts(&losses), ["1 record of windows: the disk was full"]);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(16))]
        #[test]
        fn each_item_counts_on_disk_until_it_is_acknowledged(steps in prop::collection::vec((0..900u32, 0..400u64), 700)) {
            let mut losses = Losses::default();
            let mut rows = BTreeMap::new();
            let mut open = 0;
            for (client, count) in steps {
                losses.note(NOW, full(&client.to_string()), count);
                open += count;
                if count == 0 {
                    open -= losses.acknowledge(losses.revision() / 2).iter().map(LossEntry::count).sum::<u64>();
                }
                rows.extend(losses.unsaved().map(|entry| (entry.slot, entry.clone())));
                losses.saved(losses.revision());
                if count < 10 {
                    losses = Losses::new(rows.values().cloned().collect());
                }
                prop_assert_eq!(rows.values().map(LossEntry::count).sum::<u64>(), open);
                prop_assert!(rows.len() <= NAMED_MAX + 1);
            }
        }
    }
}
