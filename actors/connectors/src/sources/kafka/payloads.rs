//! Turns records into events and dead letters.
//!
//! A record that is read again must give the same events, by which the site recognizes them. So an event without a time
//! gets that of its record, and the digits below a millisecond tell equal records apart.

use std::sync::Arc;

use anyhow::Result;
use millpond_core::{
    admission::Sender, dead_letter::Reason, ids::device_hash, limits::PAYLOAD_BYTES_MAX, time::Timestamp,
};
use millpond_payload::{Address, MessageOrigin, PayloadError, Rejected};

use super::{
    Addresses, Settings,
    batches::Record,
    doubts::{Doubt, RecentRecords},
    offsets::Partition,
};
use crate::{
    Node,
    sources::intake::{Dating, Intake, TimedBy},
};

/// Records are submitted when they have this size, of which each has at least `RECORD_BYTES_MIN`.
const SUBMISSION_BYTES: usize = 256 << 10;
const RECORD_BYTES_MIN: usize = 64;
/// A dead letter keeps so much of a key.
const KEY_BYTES_MAX: usize = 4 << 10;
const NANOS_PER_MS: u64 = 1_000_000;

pub struct Payloads {
    node: Arc<Node>,
    pub intake: Intake,
    addresses: Addresses,
    /// Earlier times are those of a clock that was never set.
    earliest: Timestamp,
    recent: RecentRecords,
    unsubmitted_bytes: usize,
}

impl Payloads {
    pub fn new(node: &Arc<Node>, settings: &Settings) -> Payloads {
        let mut payloads = Payloads {
            node: node.clone(),
            intake: Intake::new(node, super::consumer::LISTENER, &settings.name).of_log(),
            addresses: Addresses::new(settings),
            earliest: node.definitions.now().ingest.earliest,
            recent: RecentRecords::default(),
            unsubmitted_bytes: 0,
        };
        payloads.expect_repeats();
        payloads
    }

    /// From now on, events are compared with all that were stored before.
    pub fn expect_repeats(&mut self) {
        self.intake.source.sender = Some(Sender::default());
    }

    /// The one place where a record is decoded. Returns why its events could not be recognized.
    pub async fn decode_record(&mut self, partition: &Partition, record: &Record) -> Result<Option<Doubt>> {
        let Some(value) = &record.value else { return Ok(None) };
        let conventions = self.node.services.ingest.conventions();
        let address = self.addresses.of(&partition.topic, record.key.as_deref(), &conventions).await?;
        let takes_empty = |address: &Arc<Address>| address.takes_empty(&conventions);
        if value.is_empty() && !address.as_ref().is_some_and(takes_empty) {
            return Ok(None);
        }
        let place = Place { partition, offset: record.offset };
        let time = time_of(partition, record).filter(|time| *time >= self.earliest);
        let origin = || origin(partition, record, time);
        let mut doubt = None;
        match address {
            Some(address) => {
                let dating = Dating { earliest: self.earliest, time: time.unwrap_or_else(|| self.node.env.wall()) };
                let key = record.key.as_deref().unwrap_or_default();
                doubt = match self.intake.record(value, &address, &partition.topic, dating, &place, &origin).await? {
                    TimedBy::Dating if time.is_none() => Some(Doubt::Untimed),
                    TimedBy::Payload if self.recent.add(key, value) => Some(Doubt::Equal),
                    _ => None,
                };
            }
            None => {
                let error = PayloadError::new(Reason::BadDevice, format!("{place}: no pattern fits its key"));
                let payload = value[..value.len().min(PAYLOAD_BYTES_MAX)].to_vec();
                self.intake.keep("", Rejected::new(error, payload).of_message(&origin()));
            }
        }
        self.unsubmitted_bytes += value.len().max(RECORD_BYTES_MIN);
        if self.unsubmitted_bytes >= SUBMISSION_BYTES {
            self.unsubmitted_bytes = 0;
            self.intake.submit().await?;
            millpond_env::yield_now().await;
        }
        Ok(doubt)
    }

    pub async fn store(&mut self) -> Result<()> {
        self.unsubmitted_bytes = 0;
        self.intake.store().await
    }
}

struct Place<'a> {
    partition: &'a Partition,
    offset: i64,
}

impl std::fmt::Display for Place<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}, offset {}", self.partition, self.offset)
    }
}

fn origin(partition: &Partition, record: &Record, time: Option<Timestamp>) -> MessageOrigin {
    let key = record.key.as_deref().map(|key| &key[..key.len().min(KEY_BYTES_MAX)]);
    let mut origin = MessageOrigin::of_source(&partition.topic, key, time);
    record.each_header().for_each(|(name, value)| origin.add_header(&name, &value));
    origin
}

/// No version may compute another time for a record.
fn time_of(partition: &Partition, record: &Record) -> Option<Timestamp> {
    // Partitions that are filled in turn have the same offsets at the same time.
    let shift = (device_hash(&partition.topic) % NANOS_PER_MS) + u64::from(partition.index.unsigned_abs()) * 618_033;
    let below_ms = (record.offset.unsigned_abs() % NANOS_PER_MS + shift) % NANOS_PER_MS;
    record.time_ms.checked_mul(NANOS_PER_MS as i64)?.checked_add(below_ms as i64).map(Timestamp)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn records_of_one_millisecond_get_different_times_within_it() {
        let mut times = BTreeSet::new();
        for index in 0..8 {
            for offset in 0..1000 {
                let record = Record { offset, time_ms: 5, key: None, value: None, headers: Default::default() };
                times.insert(time_of(&Partition { topic: "plant".into(), index }, &record).unwrap());
            }
        }
        assert_eq!(times.len(), 8000);
        assert!(times.iter().all(|time| time.as_millis() == 5));
    }
}
