//! How far a document has come, so that a node can ask whether a peer has its edits on disk.

use automerge::{ChangeHash, ReadDoc};
use serde::{Deserialize, Serialize};

use super::{Documents, Slot};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    slot: Slot,
    epoch: u32,
    heads: Vec<[u8; 32]>,
}

impl Documents {
    /// It covers all edits that have become changes.
    pub fn mark(&self, slot: Slot) -> Option<Mark> {
        let doc = self.docs.get(&slot)?;
        let heads = doc.history.get_heads().into_iter().map(|head| head.0).collect();
        Some(Mark { slot, epoch: doc.epoch, heads })
    }

    /// A later epoch has the values of a mark under other hashes.
    pub fn renewed(&self, mark: Mark) -> Mark {
        self.mark(mark.slot).filter(|present| present.epoch > mark.epoch).unwrap_or(mark)
    }

    pub fn has_on_disk(&self, mark: &Mark) -> bool {
        let Some(doc) = self.docs.get(&mark.slot).filter(|doc| doc.epoch == mark.epoch) else {
            return mark.heads.is_empty();
        };
        let unsaved = doc.history.get_changes(&doc.durable);
        mark.heads.iter().copied().map(ChangeHash).all(|head| {
            doc.history.get_change_by_hash(&head).is_some() && unsaved.iter().all(|change| change.hash() != head)
        })
    }
}
