//! The stored checkpoints.
//!
//! Recovery starts from the newest one. When it turns out later that events before it count in another journal
//! ([`LeftOut`](record::LeftOut)), the windows must be rebuilt without them, which needs an older checkpoint. So the last checkpoint
//! before which no such events can be found any more is stored too. Each has its own slot. Two rows, written in one
//! commit with the parts, define which slot is which.

use millpond_core::ids::Seq;
use millpond_store::{Put, ReadError, Reader, RowKind, Rows};
use serde::{Deserialize, Serialize};

/// The rows that describe the slots, and their keys. Without one, its records are replayed.
const SLOTS: Rows<CheckpointRow> = Rows::new(RowKind::Checkpoint);
const CURRENT_ROW: &[u8] = b"current";
const BASE_ROW: &[u8] = b"base";

/// The parts of a checkpoint, and the position of the journal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckpointRow {
    /// The parts contain all records up to this one.
    pub cursor: u64,
    pub shards: u32,
    pub parts: Vec<String>,
    pub hlc: u64,
    /// The slot of the parts.
    #[serde(default)]
    pub slot: u8,
}

/// The checkpoints on disk.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Saved {
    pub current: Option<CheckpointRow>,
    /// An older checkpoint, as long as events before `current` may have to be excluded. With cursor 0 it stands for the
    /// start of the journal.
    pub base: Option<CheckpointRow>,
    /// `current` contains events that were excluded after it, so it must never become the base. This is not stored:
    /// each recovery finds it in the journal.
    pub is_stale: bool,
}

impl Saved {
    /// # Errors
    /// When the store cannot be read.
    pub fn read(reader: &Reader) -> Result<Saved, ReadError> {
        Ok(Saved { current: SLOTS.get(reader, CURRENT_ROW)?, base: SLOTS.get(reader, BASE_ROW)?, is_stale: false })
    }

    /// The checkpoints that are on disk after `new` is written, when deduplication is final up to `settled`. Chooses
    /// the slot of the new one.
    pub fn next(&self, new: CheckpointRow, settled: Seq) -> Saved {
        let slot = self.current.as_ref().map_or(0, |current| current.slot);
        let (slot, base) = match (&self.current, &self.base) {
            _ if settled.0 >= new.cursor => (slot, None),
            (Some(current), Some(base)) if settled.0 < current.cursor || self.is_stale => (slot, Some(base.clone())),
            (Some(current), _) => (1 - slot.min(1), Some(current.clone())),
            (None, _) => (0, Some(CheckpointRow { cursor: 0, shards: new.shards, parts: Vec::new(), hlc: 0, slot: 1 })),
        };
        Saved { current: Some(CheckpointRow { slot, ..new }), base, is_stale: false }
    }

    /// The rows that describe these checkpoints.
    pub fn puts(&self) -> Vec<Put> {
        let put = |key: &[u8], row: &Option<CheckpointRow>| match row {
            Some(row) => SLOTS.put(key, row),
            None => SLOTS.delete(key),
        };
        vec![put(CURRENT_ROW, &self.current), put(BASE_ROW, &self.base)]
    }

    /// Deduplication is final up to this record: no earlier events will be excluded.
    pub fn settled(&self) -> Seq {
        let row = self.base.as_ref().or(self.current.as_ref());
        Seq(row.map_or(0, |row| row.cursor))
    }

    /// The checkpoint from which recovery starts, where `None` stands for the start of the journal, and whether the
    /// newest one [is stale](Self::is_stale).
    ///
    /// # Errors
    /// When the journal cannot be read.
    pub fn begin(self, reader: &Reader) -> Result<(Option<CheckpointRow>, bool), ReadError> {
        let (Some(current), Some(base)) = (&self.current, self.base) else { return Ok((self.current, false)) };
        let mut is_stale = false;
        reader.left_out(Seq(current.cursor).next(), |left| is_stale |= left.record <= current.cursor)?;
        Ok((if is_stale { (base.cursor > 0).then_some(base) } else { self.current }, is_stale))
    }
}

/// Key of a part of a checkpoint in the table of checkpoints.
pub fn part_key(slot: u8, name: &str) -> Vec<u8> {
    if slot == 0 { format!("part/{name}").into_bytes() } else { format!("part{slot}/{name}").into_bytes() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(cursor: u64) -> CheckpointRow {
        CheckpointRow { cursor, shards: 1, parts: Vec::new(), hlc: 0, slot: 0 }
    }

    fn cursors(saved: &Saved) -> (Option<u64>, Option<u64>) {
        (saved.current.as_ref().map(|row| row.cursor), saved.base.as_ref().map(|row| row.cursor))
    }

    #[test]
    fn an_older_checkpoint_is_kept_until_a_newer_one_is_settled() {
        let saved = Saved::default().next(at(10), Seq(0));
        assert_eq!(cursors(&saved), (Some(10), Some(0)));
        let saved = saved.next(at(20), Seq(5));
        assert_eq!(cursors(&saved), (Some(20), Some(0)), "10 was not settled when 20 was made");
        let saved = saved.next(at(30), Seq(20));
        assert_eq!(cursors(&saved), (Some(30), Some(20)));
        assert_eq!(saved.settled(), Seq(20));
        let slots: Vec<u8> = [&saved.current, &saved.base].into_iter().flatten().map(|row| row.slot).collect();
        assert_eq!(slots, [1, 0], "the older one is not written over");
        let saved = saved.next(at(40), Seq(40));
        assert_eq!(cursors(&saved), (Some(40), None));
        assert_eq!(saved.settled(), Seq(40));
    }

    #[test]
    fn a_checkpoint_with_excluded_events_never_becomes_the_older_one() {
        let saved = Saved::default().next(at(10), Seq(10)).next(at(20), Seq(10));
        let saved = Saved { is_stale: true, ..saved }.next(at(30), Seq(25));
        assert_eq!(cursors(&saved), (Some(30), Some(10)));
        assert_eq!(cursors(&saved.next(at(40), Seq(30))), (Some(40), Some(30)));
    }
}
