//! The usage of the store, in one row that every commit updates.

use millpond_core::{
    ids::Seq,
    record::{Class, DropReason},
};

use crate::{fault::Fault, layout::u64_at};

/// The state of the store at a commit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// Length of the file, including holes and free pages.
    pub file_bytes: u64,
    /// Commits since the file was created.
    pub commits: u64,
    /// Sequence number of the next record.
    pub next_seq: Seq,
    /// Indexed by `Class as usize`.
    pub classes: [ClassUsage; 4],
    pub dead_letters: DeadLetterUsage,
}

impl Usage {
    pub fn class(&self, class: Class) -> &ClassUsage {
        &self.classes[class as usize]
    }

    /// Of a node's own journal: the number up to which all records of a class are deleted. It is 0 until one is.
    pub fn deleted_through(&self, class: Class) -> Seq {
        let usage = self.class(class);
        if usage.dropped.iter().all(|dropped| dropped.records == 0) {
            return Seq(0);
        }
        let first_kept = if usage.values == 0 { self.next_seq } else { usage.first_seq };
        Seq(first_kept.0.saturating_sub(1))
    }

    pub(crate) fn class_mut(&mut self, class: Class) -> &mut ClassUsage {
        &mut self.classes[class as usize]
    }

    /// Bytes of journal values in all classes.
    pub fn journal_bytes(&self) -> u64 {
        self.classes.iter().map(|class| class.bytes).sum()
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClassUsage {
    pub values: u64,
    pub records: u64,
    pub events: u64,
    /// Bytes of values, with headers.
    pub bytes: u64,
    /// First and last existing record; both 0 when there is none.
    pub first_seq: Seq,
    pub last_seq: Seq,
    /// When the oldest and the newest value were written, in ms since 1970; both 0 when there is none.
    pub oldest_ms: i64,
    pub newest_ms: i64,
    /// All records deleted so far, by reason (`DropReason as usize`).
    pub dropped: [Dropped; 4],
}

impl ClassUsage {
    /// A value replaces so many values and bytes with the same records.
    pub(crate) fn replace(&mut self, (values, bytes): (u64, u64), first: Seq, row: &crate::index::IndexRow) {
        self.values = (self.values + 1).saturating_sub(values);
        self.bytes = (self.bytes + u64::from(row.bytes)).saturating_sub(bytes);
        if first == self.first_seq {
            self.oldest_ms = row.oldest_ms();
        }
        if row.last == self.last_seq {
            self.newest_ms = row.written_ms;
        }
    }

    pub fn dropped_for(&self, reason: DropReason) -> Dropped {
        self.dropped[reason as usize]
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Dropped {
    pub records: u64,
    pub events: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DeadLetterUsage {
    pub count: u64,
    pub bytes: u64,
    /// Id of the next dead letter; ids start at 1.
    pub next_id: u64,
    /// Number of dead letters ever deleted to make space for newer ones.
    pub dropped: u64,
    pub dropped_bytes: u64,
    /// All ids up to this one are deleted.
    pub dropped_through: u64,
}

/// ```text
/// u64 each, little-endian: commits, next sequence number, the six numbers of dead letters,
/// then per class: values, records, events, bytes, first, last, oldest, newest, 4 × (records, events) dropped;
/// and the CRC32 (u32) of all that.
/// ```
const NUMBERS: usize = 8 + 4 * 16;

impl Usage {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let dead = &self.dead_letters;
        let mut numbers = vec![self.commits, self.next_seq.0];
        numbers.extend([dead.count, dead.bytes, dead.next_id, dead.dropped, dead.dropped_bytes, dead.dropped_through]);
        for class in &self.classes {
            numbers.extend([class.values, class.records, class.events, class.bytes, class.first_seq.0]);
            numbers.extend([class.last_seq.0, class.oldest_ms as u64, class.newest_ms as u64]);
            numbers.extend(class.dropped.iter().flat_map(|dropped| [dropped.records, dropped.events]));
        }
        debug_assert_eq!(numbers.len(), NUMBERS);
        let mut out: Vec<u8> = numbers.iter().flat_map(|number| number.to_le_bytes()).collect();
        let crc = crc32fast::hash(&out);
        out.extend_from_slice(&crc.to_le_bytes());
        out
    }

    pub(crate) fn decode(row: &[u8], file_bytes: u64) -> Result<Usage, Fault> {
        let damaged = || Fault::corrupt("the row with the usage of the store is damaged");
        let (numbers, crc) = row.split_at_checked(NUMBERS * 8).ok_or_else(damaged)?;
        if crc32fast::hash(numbers).to_le_bytes() != *crc {
            return Err(damaged());
        }
        let mut at = 0;
        let mut next = || {
            at += 8;
            u64_at(numbers, at - 8)
        };
        let mut usage = Usage { file_bytes, commits: next(), next_seq: Seq(next()), ..Usage::default() };
        usage.dead_letters = DeadLetterUsage {
            count: next(),
            bytes: next(),
            next_id: next(),
            dropped: next(),
            dropped_bytes: next(),
            dropped_through: next(),
        };
        for class in &mut usage.classes {
            *class = ClassUsage {
                values: next(),
                records: next(),
                events: next(),
                bytes: next(),
                first_seq: Seq(next()),
                last_seq: Seq(next()),
                oldest_ms: next() as i64,
                newest_ms: next() as i64,
                dropped: std::array::from_fn(|_| Dropped { records: next(), events: next() }),
            };
        }
        Ok(usage)
    }
}
