//! What was fetched of one partition, and waits for its turn in the order of time.

use anyhow::Error;

use super::{
    batches::{Batch, Batches, Record, Records},
    offsets::Offset,
};

pub struct Fetched {
    batches: Batches,
    /// With the number of its records that were read.
    open: Option<(Batch, Records, u32)>,
    /// Earlier records were read before.
    from: i64,
    /// When it was fetched, in epoch milliseconds. A record from the future waits no longer than a new one.
    fetched_ms: i64,
    next: Option<Item>,
}

pub enum Item {
    /// With the offset after it.
    Record(Record, Offset),
    /// The end of a batch.
    End(Offset),
    /// The rest of a batch cannot be read. Its checksum is right, so another fetch would bring the same.
    Unreadable { error: Error, records: u64, end: Offset },
    /// The batches cannot be read from here on.
    Failed(Error),
}

impl Fetched {
    pub fn new(batches: Batches, from: i64, fetched_ms: i64) -> Fetched {
        let mut fetched = Fetched { batches, open: None, from, fetched_ms, next: None };
        fetched.next = fetched.decode();
        fetched
    }

    /// The time of the next item in epoch milliseconds, if there is one. Only records wait for others.
    pub fn next_ms(&self) -> Option<i64> {
        match self.next.as_ref()? {
            Item::Record(record, _) => Some(record.time_ms.min(self.fetched_ms)),
            _ => Some(i64::MIN),
        }
    }

    pub fn pop(&mut self) -> Option<Item> {
        let item = self.next.take()?;
        if !matches!(item, Item::Failed(_)) {
            self.next = self.decode();
        }
        Some(item)
    }

    /// The memory that it holds.
    pub fn bytes(&self) -> usize {
        self.batches.bytes() + self.open.as_ref().map_or(0, |(_, records, _)| records.bytes())
    }

    fn decode(&mut self) -> Option<Item> {
        loop {
            let Some((batch, records, read)) = &mut self.open else {
                let batch = match self.batches.next_batch() {
                    Ok(batch) => batch?,
                    Err(error) => return Some(Item::Failed(error)),
                };
                if batch.next_offset > self.from {
                    match batch.records() {
                        Ok(records) => self.open = Some((batch, records, 0)),
                        Err(error) => return Some(unreadable(&batch, 0, error)),
                    }
                }
                continue;
            };
            let last = match records.next_record() {
                Ok(Some(record)) => {
                    *read += 1;
                    if record.offset < self.from {
                        continue;
                    }
                    self.from = record.offset + 1;
                    return Some(Item::Record(record, Offset { next: self.from, epoch: batch.leader_epoch }));
                }
                Ok(None) => Item::End(end_of(batch)),
                Err(error) => unreadable(batch, *read, error),
            };
            self.from = batch.next_offset;
            self.open = None;
            return Some(last);
        }
    }
}

fn end_of(batch: &Batch) -> Offset {
    Offset { next: batch.next_offset, epoch: batch.leader_epoch }
}

fn unreadable(batch: &Batch, read: u32, error: Error) -> Item {
    Item::Unreadable { error, records: u64::from(batch.count - read).max(1), end: end_of(batch) }
}
