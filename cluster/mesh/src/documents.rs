//! Data that people can change on several nodes concurrently, with or without a network: the device registry, desired
//! states, rules, windows, schemas, device types, and configuration.
//!
//! This module decides which of several edits wins, when edits become a change, when a change may be sent and to whom,
//! and when a document's history must be discarded. Intervals use monotonic time. The wall clock is used only in hybrid
//! timestamps, which never go back.
//!
//! **Values.** A document is an automerge map from keys to [`value`]s. Each value has a stamp (hybrid clock, author)
//! that is later than every value its author had seen. If values were written concurrently, the latest one wins on
//! every node. The others are a [`Conflict`] until someone resolves it. Devices are spread over [`DEVICE_SHARDS`]
//! documents. Each other kind has one document.
//!
//! **Deletion.** A device has numbered lives, and every value about it belongs to one. Deleting the device ends its
//! life. An edit by a node that does not know of the deletion yet, even a year later, belongs to the ended life and is
//! ignored. Only [`Documents::set_device`] on a node that knows of the deletion starts the next life. The cost is one
//! value per deleted name, which is kept in all later epochs.
//!
//! **Epochs.** The cost of a document grows with its history. So a document with more than [`OPS_MAX`] operations (or
//! four times its content) ends: a node writes its values with their stamps into a new document, the next epoch. Of the
//! nodes that are connected, the one with the lowest origin does that. The others do it only when the limit is exceeded
//! by a quarter, so several nodes may do it concurrently. That is harmless, because the new documents have the same
//! name and merge, and a value that several nodes have copied is the same value. A node that receives a later epoch
//! replaces its own document, and adds each value that it knows and that is later. So no edit is lost, whatever its
//! epoch and whether it had been sent or not, and repeating any of this changes nothing. Unresolved conflicts are copied
//! with all their versions. There are two limits. History ends with the epoch. And an edit that only one node has reaches the
//! others only when that node is connected again.
//!
//! **Durability.** An edit takes effect on this node at once. With the next tick, the edits of a document become one
//! change, which is saved. Edits that arrive during that save wait for its end, and become one change too. A change is sent
//! when the caller reports [`Input::Saved`]. Received changes are saved
//! before they are confirmed. A crash loses edits that were not saved, but no other node has seen them by then. Each
//! start of a node uses its own automerge actor id, so that a node that lost its disk never reuses a sequence number
//! for a different change.
//!
//! **Exchange.** Changes are pushed to all connected peers. Missed changes are detected by digests, at connection and
//! every few seconds, and repaired by automerge's sync protocol, one document at a time per peer. See [`exchange`].
//!
//! Invariants
//! 1. Only durable data is sent. Changes, digests and sync messages refer to heads on disk.
//! 2. For each key, the view has the latest value that was ever seen. Only a later value replaces it.
//! 3. There are no pending edits while changes of other nodes are applied.
//! 4. Saves of a document are sequential. The rows of an epoch are deleted in the save that writes the next epoch.
//!
//! Memory: every document stays in memory with its history, at about 0.9 kB per change and 0.2 kB per value (measured).
//! When all documents together have more than [`CHANGES_MAX`] changes, about 20 MB, the one with the most changes
//! starts its next epoch, so the total stays at that level. Documents are never unloaded, because digests, conflicts
//! and pushes need them at any time.
//!
//! Kleppmann, Beresford: "A Conflict-Free Replicated JSON Datatype", 2017; Kleppmann, Howard: "Byzantine Eventual
//! Consistency", 2020, for synchronization by heads and Bloom filters.

mod copy;
mod doc;
mod edit;
mod exchange;
mod mark;
mod message;
mod name;
mod peer;
mod read;
#[cfg(test)]
mod tests;
pub(crate) mod tree;
mod value;

use std::collections::{BTreeMap, BTreeSet};

use automerge::{ActorId, ChangeHash};
use millpond_core::{
    ids::Origin,
    planted,
    record::Hlc,
    time::{Mono, Span},
};

pub use self::{
    copy::{Histories, Values},
    edit::{NAME_BYTES_MAX, Refused, VALUE_BYTES_MAX},
    mark::Mark,
    name::{DEVICE_SHARDS, Kind, Slot},
    read::{Conflict, Head, Version},
};
use self::{
    doc::{Doc, Rows},
    name::read_part_key,
    peer::Peer,
    value::Stamped,
};

/// Number of operations after which a document starts its next epoch.
pub const OPS_MAX: u64 = 10_000;
/// Maximum number of changes in all documents together. Above it, the document with the most changes starts its next
/// epoch, even if it is short.
pub const CHANGES_MAX: u64 = 20_000;
/// How often connected nodes compare what they have.
pub const SUM_PERIOD: Span = Span::from_secs(2);
/// Timeout for the next message of a synchronization. The next comparison starts a new one.
pub const TURN_TIMEOUT: Span = Span::from_secs(5);

/// Identifies a save until it is done.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SaveId(pub u64);

#[derive(Clone, Debug)]
pub enum Input<'a> {
    PeerUp(Origin),
    PeerDown(Origin),
    /// The content of a `wire::Message::Document`.
    Heard {
        from: Origin,
        bytes: &'a [u8],
    },
    /// The rows of [`Effect::Save`] are on disk.
    Saved(SaveId),
    /// Time has passed. Expected when [`Documents::next_due`] says so, and at least every second.
    Tick,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    /// Rows of a table to write or, without a value, delete, in one transaction. Saves must be done in order.
    Save { id: SaveId, rows: Rows },
    /// A `wire::Message::Document` to send, in order, of at most about 1 MiB.
    Send { to: Origin, bytes: Vec<u8> },
    /// The content of a device or definition has changed, by an edit here or by a received change.
    Changed(Kind, String),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Malformed messages.
    pub malformed: u64,
    /// Messages from nodes that are not connected.
    pub strangers: u64,
    /// Changes that automerge rejected, for example two with the same sequence number.
    pub refused: u64,
    /// Damaged rows on disk. Peers send their content again.
    pub unreadable: u64,
    /// Documents that were synchronized because a push could not be applied.
    pub repairs: u64,
    /// Epochs started here, and epochs received from other nodes.
    pub epochs_begun: u64,
    pub epochs_taken: u64,
}

/// Statistics for operators.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Size {
    pub documents: usize,
    pub operations: u64,
    pub changes: u64,
    pub values: usize,
    /// The latest epoch of any document.
    pub epoch: u32,
}

pub struct Documents {
    me: Origin,
    actor: ActorId,
    clock: Hlc,
    docs: BTreeMap<Slot, Doc>,
    /// Documents of later epochs whose content has not arrived yet.
    incoming: BTreeMap<Slot, Doc>,
    saves: BTreeMap<SaveId, (Slot, u32)>,
    next_save: u64,
    /// Documents that may have unsaved changes.
    dirty: BTreeSet<Slot>,
    changed: BTreeSet<(Kind, String)>,
    peers: BTreeMap<Origin, Peer>,
    next_turn: u64,
    /// Counts the copies that have brought values back. Each gets an actor of its own.
    restores: u64,
    next_sum: Mono,
    counts: Counts,
    ops_max: u64,
    changes_max: u64,
}

impl Documents {
    /// `life` must be a number that this origin has never used before, for example from the boot count. `saved` are the
    /// rows of the state table in any order. Damaged rows are counted and left there.
    pub fn new(me: Origin, life: u64, saved: impl IntoIterator<Item = (Vec<u8>, Vec<u8>)>) -> Documents {
        let life = if planted::is(planted::Bug::ReuseDocumentActor) { 0 } else { life };
        let actor = ActorId::from([&me.0[..], &life.to_be_bytes()].concat());
        let mut documents = Documents {
            me,
            actor,
            clock: Hlc::default(),
            docs: BTreeMap::new(),
            incoming: BTreeMap::new(),
            saves: BTreeMap::new(),
            next_save: 0,
            dirty: BTreeSet::new(),
            changed: BTreeSet::new(),
            peers: BTreeMap::new(),
            next_turn: life << 32,
            restores: 0,
            next_sum: Mono::default(),
            counts: Counts::default(),
            ops_max: OPS_MAX,
            changes_max: CHANGES_MAX,
        };
        documents.load(saved);
        documents
    }

    /// Sets the number of operations that starts a new epoch, instead of [`OPS_MAX`]. Rehearsals use it, because they
    /// have few edits.
    #[must_use]
    pub fn with_operations_max(self, operations: u64) -> Documents {
        Documents { ops_max: operations, ..self }
    }

    fn load(&mut self, saved: impl IntoIterator<Item = (Vec<u8>, Vec<u8>)>) {
        let mut parts = BTreeMap::new();
        for (key, bytes) in saved {
            match read_part_key(&key) {
                Some((slot, epoch, part)) => drop(parts.insert((slot, epoch, part), bytes)),
                None => self.counts.unreadable += 1,
            }
        }
        let mut epochs: BTreeMap<(Slot, u32), Doc> = BTreeMap::new();
        for ((slot, epoch, part), bytes) in parts {
            let doc = epochs.entry((slot, epoch)).or_insert_with(|| Doc::new(slot, epoch, &self.actor));
            self.counts.unreadable += u64::from(doc.load(part, &bytes, &self.actor).is_err());
        }
        for ((slot, _), mut doc) in epochs {
            doc.loaded();
            self.clock = self.clock.max(doc.latest);
            // If two epochs are on disk, the later one takes over the values of the earlier one.
            match self.docs.remove(&slot) {
                Some(earlier) => self.succeed(earlier, doc, false),
                None => drop(self.docs.insert(slot, doc)),
            }
        }
        self.changed.clear();
    }

    /// When the next [`Input::Tick`] is needed.
    pub fn next_due(&self) -> Mono {
        self.next_commit().unwrap_or(self.next_sum).min(self.next_sum)
    }

    /// When collected edits become a change, if there are any.
    pub fn next_commit(&self) -> Option<Mono> {
        self.docs.values().filter(|doc| doc.saving.is_none()).filter_map(|doc| doc.pending_since).min()
    }

    pub fn counts(&self) -> Counts {
        self.counts
    }

    pub fn size(&self) -> Size {
        let documents = self.docs.len();
        let operations = self.docs.values().map(Doc::operations).sum();
        let changes = self.docs.values().map(Doc::changes).sum();
        let epoch = self.docs.values().map(|doc| doc.epoch).max().unwrap_or_default();
        Size { documents, operations, changes, values: self.docs.values().map(|doc| doc.view.len()).sum(), epoch }
    }

    pub fn handle(&mut self, now: Mono, input: Input<'_>, effects: &mut Vec<Effect>) {
        match input {
            Input::PeerUp(peer) => self.peer_up(peer, effects),
            Input::PeerDown(peer) => drop(self.peers.remove(&peer)),
            Input::Heard { from, bytes } => self.hear(now, from, bytes, effects),
            Input::Saved(id) => {
                self.saved(now, id, effects);
                self.commit_due();
            }
            Input::Tick => {
                self.commit_due();
                self.renew();
                self.compare_notes(now, effects);
            }
        }
        self.save(now, effects);
        effects.extend(std::mem::take(&mut self.changed).into_iter().map(|(kind, name)| Effect::Changed(kind, name)));
    }

    fn commit_due(&mut self) {
        for doc in self.docs.values_mut() {
            if doc.pending_since.is_some() && doc.saving.is_none() {
                doc.commit();
                self.dirty.insert(doc.slot);
            }
        }
    }

    /// Starts the next epoch of documents that have exceeded a limit, individually or in total.
    fn renew(&mut self) {
        let first = self.peers.keys().all(|peer| self.me < *peer);
        let settled = |doc: &&Doc| doc.is_durable() && doc.saving.is_none();
        let due =
            |doc: &&Doc| settled(doc) && doc.is_longer_than(if first { self.ops_max } else { self.ops_max / 4 * 5 });
        let mut slots: BTreeSet<Slot> = self.docs.values().filter(due).map(|doc| doc.slot).collect();
        let changes: u64 = self.docs.values().map(Doc::changes).sum();
        if changes > if first { self.changes_max } else { self.changes_max / 4 * 5 } {
            let several = self.docs.values().filter(settled).filter(|doc| doc.changes() > 1);
            let longest = several.max_by_key(|doc| doc.changes());
            slots.extend(longest.map(|doc| doc.slot));
        }
        for slot in slots {
            let Some(old) = self.docs.remove(&slot) else { continue };
            let new = Doc::new(slot, old.epoch + 1, &self.actor);
            self.succeed(old, new, true);
            self.counts.epochs_begun += 1;
        }
    }

    /// Replaces a document by a later epoch, and copies the values that the old one has newer.
    fn succeed(&mut self, old: Doc, mut new: Doc, begun_here: bool) {
        let slot = new.slot;
        new.leftovers.extend(old.rows());
        // The old document must be in place, because `is_gone` looks up the lives of devices there.
        self.docs.insert(slot, old);
        let old = &self.docs[&slot];
        if begun_here || !planted::is(planted::Bug::ForgetUnsentEdits) {
            new.take_over(old, begun_here, |key| self.is_gone(old.slot.kind, key));
            new.take_over_conflicts(old, |key| self.is_gone(old.slot.kind, key));
        }
        let differ = new.view.iter().filter(|(key, value)| old.view.get(*key).map(Stamped::says) != Some(value.says()));
        let differ: Vec<_> = differ.map(|(key, _)| (slot.kind, name::subject(key))).collect();
        self.changed.extend(differ);
        self.docs.insert(slot, new);
        self.dirty.insert(slot);
    }

    /// Updates the view after changes were applied to the document of this epoch.
    fn absorb(&mut self, slot: Slot, epoch: u32, before: &[ChangeHash]) {
        if self.incoming.get(&slot).is_some_and(|doc| doc.epoch == epoch) {
            let Some(mut doc) = self.incoming.remove(&slot) else { return };
            doc.absorb(before);
            self.clock = self.clock.max(doc.latest);
            match self.docs.remove(&slot) {
                Some(old) if !doc.view.is_empty() => {
                    self.succeed(old, doc, false);
                    self.counts.epochs_taken += 1;
                }
                Some(old) => {
                    self.docs.insert(slot, old);
                    self.incoming.insert(slot, doc);
                }
                None => drop(self.docs.insert(slot, doc)),
            }
        } else if let Some(doc) = self.docs.get_mut(&slot).filter(|doc| doc.epoch == epoch) {
            let keys = doc.absorb(before);
            self.clock = self.clock.max(doc.latest);
            self.changed.extend(keys.iter().map(|key| (slot.kind, name::subject(key))));
        }
        self.dirty.insert(slot);
    }

    /// Applies an edit on this node.
    fn put(&mut self, now: Mono, slot: Slot, key: String, value: Stamped) {
        self.changed.insert((slot.kind, name::subject(&key)));
        self.docs.entry(slot).or_insert_with(|| Doc::new(slot, 0, &self.actor)).edit(now, key, value);
    }

    fn save(&mut self, now: Mono, effects: &mut Vec<Effect>) {
        for slot in std::mem::take(&mut self.dirty) {
            let Some(doc) = self.docs.get_mut(&slot) else { continue };
            let id = SaveId(self.next_save);
            let Some(rows) = doc.rows_to_save(id) else { continue };
            self.next_save += 1;
            self.saves.insert(id, (slot, doc.epoch));
            effects.push(Effect::Save { id, rows });
            if planted::is(planted::Bug::ShipBeforeDurable) {
                self.now_durable(now, slot, effects);
            }
        }
    }

    fn saved(&mut self, now: Mono, id: SaveId, effects: &mut Vec<Effect>) {
        let Some((slot, epoch)) = self.saves.remove(&id) else { return };
        if self.docs.get(&slot).is_some_and(|doc| doc.epoch == epoch && doc.saving == Some(id)) {
            self.now_durable(now, slot, effects);
        }
    }

    fn now_durable(&mut self, now: Mono, slot: Slot, effects: &mut Vec<Effect>) {
        let Some(doc) = self.docs.get_mut(&slot) else { return };
        let (epoch, changes) = (doc.epoch, doc.saved());
        // There may be new changes since the save started.
        self.dirty.insert(slot);
        self.ship(slot, epoch, &changes, effects);
        self.go_on(now, slot, effects);
    }
}
