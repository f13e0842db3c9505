//! The messages between nodes about documents, which are the content of `wire::Message::Document`.

use bytes::Bytes;
use millpond_core::record;
use serde::{Deserialize, Serialize};

use super::name::Slot;

/// Maximum number of bytes of a sync message in one part. Longer messages are split.
pub const PART_BYTES_MAX: usize = 1 << 20;
/// Maximum number of parts of one message, which is 32 MiB.
pub const PARTS_MAX: u32 = 32;

/// Upper limit for received epochs, so that there are always higher numbers for later ones.
const EPOCH_MAX: u32 = 1 << 31;

pub type Hash = [u8; 16];

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Said {
    /// A hash of all entries that the sender would send in a digest.
    Sum(Hash),
    /// Requests the receiver's digest.
    Ask,
    /// The documents that the sender has on disk. `whole`: all of them, otherwise only those in question.
    Digest { whole: bool, entries: Vec<Entry> },
    /// Changes of the sender that are on its disk.
    Changes { slot: Slot, epoch: u32, changes: Vec<Bytes> },
    /// Part of a message of automerge's sync protocol. The node that started the synchronization assigned `turn`.
    Sync { asker: bool, turn: u64, slot: Slot, epoch: u32, message: u32, part: u32, parts: u32, bytes: Bytes },
    /// The sender has no more messages in the synchronization that the receiver started.
    Settled { turn: u64 },
}

/// The epoch of a document and a hash of its heads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry(pub Slot, pub u32, pub Hash);

impl Said {
    pub fn encode(&self) -> Vec<u8> {
        record::encode(self)
    }

    /// Decodes a message. `None` when it is malformed.
    pub fn decode(bytes: &[u8]) -> Option<Said> {
        let said: Said = record::decode(bytes).ok()?;
        let sound = match &said {
            Said::Sum(_) | Said::Ask | Said::Settled { .. } => true,
            Said::Digest { entries, .. } => entries.iter().all(|entry| entry.0.is_sound() && entry.1 <= EPOCH_MAX),
            Said::Changes { slot, epoch, changes } => slot.is_sound() && *epoch <= EPOCH_MAX && !changes.is_empty(),
            Said::Sync { slot, epoch, part, parts, bytes, .. } => {
                let is_part = part < parts && *parts <= PARTS_MAX && bytes.len() <= PART_BYTES_MAX;
                slot.is_sound() && *epoch <= EPOCH_MAX && is_part
            }
        };
        sound.then_some(said)
    }
}
