//! The state of the synchronization with one peer, and messages that arrive in parts.

use std::collections::BTreeMap;

use automerge::sync::State;
use bytes::Bytes;
use millpond_core::time::Mono;

use super::{
    message::{PART_BYTES_MAX, Said},
    name::Slot,
};

#[derive(Default)]
pub struct Peer {
    /// Documents that differ, with the peer's epoch. They are synchronized one after the other.
    pub queue: BTreeMap<Slot, u32>,
    /// The synchronization that this node started, and the one that the peer started.
    pub asking: Option<Session>,
    pub answering: Option<Session>,
}

impl Peer {
    pub fn session(&mut self, asking: bool) -> &mut Option<Session> {
        if asking { &mut self.asking } else { &mut self.answering }
    }
}

/// The synchronization of one document. Both sides start with an empty state, so that messages lost in an earlier one
/// are not taken for received.
pub struct Session {
    pub turn: u64,
    pub slot: Slot,
    pub epoch: u32,
    pub state: State,
    /// A response waits until the document is on disk.
    pub due: bool,
    pub heard: Mono,
    sent: u32,
    assembling: u32,
    parts: BTreeMap<u32, Bytes>,
}

impl Session {
    pub fn new(now: Mono, turn: u64, slot: Slot, epoch: u32) -> Session {
        Session {
            turn,
            slot,
            epoch,
            state: State::new(),
            due: true,
            heard: now,
            sent: 0,
            assembling: 0,
            parts: BTreeMap::new(),
        }
    }

    /// Returns the whole message when its last part has arrived. Parts of a later message replace those of an earlier
    /// one.
    pub fn assemble(&mut self, message: u32, part: u32, parts: u32, bytes: Bytes) -> Option<Vec<u8>> {
        if message < self.assembling {
            return None;
        }
        if message > self.assembling {
            self.parts.clear();
            self.assembling = message;
        }
        self.parts.insert(part, bytes);
        if self.parts.len() < parts as usize || self.parts.last_key_value().is_none_or(|(last, _)| *last >= parts) {
            return None;
        }
        self.assembling = message.saturating_add(1);
        Some(std::mem::take(&mut self.parts).into_values().flatten().collect())
    }

    /// Splits a message into parts.
    pub fn split(&mut self, asker: bool, message: &[u8]) -> Vec<Said> {
        let number = self.sent;
        self.sent += 1;
        let parts = message.len().div_ceil(PART_BYTES_MAX).max(1) as u32;
        let pieces = message.chunks(PART_BYTES_MAX).enumerate();
        let said = |(part, piece): (usize, &[u8])| Said::Sync {
            asker,
            turn: self.turn,
            slot: self.slot,
            epoch: self.epoch,
            message: number,
            part: part as u32,
            parts,
            bytes: Bytes::copy_from_slice(piece),
        };
        pieces.map(said).collect()
    }
}
