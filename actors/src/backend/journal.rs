//! The size of the journal, and what it deletes.

use async_trait::async_trait;
use millpond_core::record::{self, Class, DropRange, RecordKind};
use millpond_gateway::{
    api::journal::{ClassUsage, DroppedRecords, Journal, JournalApi},
    backend::AskError,
};
use millpond_store::Dropped;

use super::{Api, newest, unreadable};

#[async_trait]
impl JournalApi for Api {
    async fn drop_ranges(&self, limit: usize) -> Result<Vec<DroppedRecords>, AskError> {
        self.read(move |reader| {
            let mut found = Vec::new();
            newest(reader, Class::State, |row| {
                if row.kind == RecordKind::DropRange
                    && let Ok(range) = record::decode::<DropRange>(row.payload)
                {
                    found.push(DroppedRecords { at: row.hlc.wall_ms(), range: range.into(), seq: row.seq.0 });
                }
                found.len() < limit
            })?;
            Ok(found)
        })
        .await
    }

    async fn journal(&self) -> Result<Journal, AskError> {
        let usage = self.read(|reader| reader.stats().map_err(unreadable)).await?;
        let class = |class: &Class| {
            let of = usage.class(*class);
            let dropped = |part: fn(&Dropped) -> u64| of.dropped.iter().map(part).sum();
            let usage = ClassUsage {
                bytes: of.bytes,
                dropped_events: dropped(|dropped| dropped.events),
                dropped_records: dropped(|dropped| dropped.records),
                events: of.events,
                first_seq: of.first_seq.0,
                last_seq: of.last_seq.0,
                records: of.records,
            };
            (class.name(), usage)
        };
        Ok(Journal {
            classes: Class::ALL.iter().map(class).collect(),
            dead_letters: usage.dead_letters.count,
            dead_letters_dropped: usage.dead_letters.dropped,
            file_bytes: usage.file_bytes,
            in_flight_bytes: self.front.in_flight_bytes(),
            incarnation: self.opened.incarnation.0,
            origin: self.opened.origin.to_string(),
        })
    }
}
