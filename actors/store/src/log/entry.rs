//! A commit as bytes.
//!
//! ```text
//! now u64, seconds behind u32
//! records      u32 count; for each: kind u8, hlc u64, rows u32, first and last event time u64, devices (u32 count, u64 each), payload
//! puts         u32 count; for each: table u8, key, 1 and value, or 0
//! dead letters u32 count; bytes of each
//! forget       u32 count; u64 each
//! retention    1 and for each class three u64, or 0
//! clock        u8, unless it is unknown
//! ```
//! Bytes have their length (u32) before them.

use bytes::Bytes;
use millpond_core::{
    clock::ClockState,
    record::{Hlc, RecordKind},
    time::Timestamp,
};

use crate::{
    commit::{Append, Commit, Put, Retention, RetentionRule},
    tables::Table,
};

pub(super) fn encode(commit: &Commit, out: &mut Vec<u8>) {
    let mut to = Writer(out);
    to.u64(commit.now_ms as u64);
    to.u32(commit.behind_s);
    to.u32(commit.records.len() as u32);
    for record in &commit.records {
        to.u8(record.kind as u8);
        to.u64(record.hlc.0);
        to.u32(record.rows);
        to.u64(record.min_time.0 as u64);
        to.u64(record.max_time.0 as u64);
        to.u32(record.devices.len() as u32);
        record.devices.iter().for_each(|device| to.u64(*device));
        to.bytes(&record.payload);
    }
    to.u32(commit.puts.len() as u32);
    for put in &commit.puts {
        to.u8(put.table as u8);
        to.bytes(&put.key);
        to.u8(u8::from(put.value.is_some()));
        put.value.iter().for_each(|value| to.bytes(value));
    }
    to.u32(commit.dead_letters.len() as u32);
    commit.dead_letters.iter().for_each(|letter| to.bytes(letter));
    to.u32(commit.forget_dead_letters.len() as u32);
    commit.forget_dead_letters.iter().for_each(|id| to.u64(*id));
    to.u8(u8::from(commit.retain.is_some()));
    for rule in commit.retain.iter().flat_map(|retention| &retention.rules) {
        to.u64(rule.max_bytes);
        to.u64(rule.floor_bytes);
        to.u64(rule.max_age_ms as u64);
    }
    if commit.clock != ClockState::UNKNOWN {
        to.u8(commit.clock.0);
    }
}

/// `None` when the bytes are not a commit.
pub(super) fn decode(bytes: &[u8]) -> Option<Commit> {
    let mut from = Reader(bytes);
    let mut commit = Commit { now_ms: from.u64()? as i64, behind_s: from.u32()?, ..Commit::default() };
    for _ in 0..from.u32()? {
        commit.records.push(Append {
            kind: RecordKind::from_u8(from.u8()?)?,
            hlc: Hlc(from.u64()?),
            rows: from.u32()?,
            min_time: Timestamp(from.u64()? as i64),
            max_time: Timestamp(from.u64()? as i64),
            devices: from.numbers()?,
            payload: from.bytes()?,
        });
    }
    for _ in 0..from.u32()? {
        let table = from.u8()?;
        let table = Table::ALL.iter().copied().find(|known| *known as u8 == table)?;
        let key = from.bytes()?.to_vec();
        let value = if from.u8()? == 1 { Some(from.bytes()?) } else { None };
        commit.puts.push(Put { table, key, value });
    }
    for _ in 0..from.u32()? {
        commit.dead_letters.push(from.bytes()?);
    }
    commit.forget_dead_letters = from.numbers()?;
    if from.u8()? == 1 {
        let mut retention = Retention::default();
        for rule in &mut retention.rules {
            *rule = RetentionRule { max_bytes: from.u64()?, floor_bytes: from.u64()?, max_age_ms: from.u64()? as i64 };
        }
        commit.retain = Some(retention);
    }
    commit.clock = ClockState(from.u8().unwrap_or_default());
    from.0.is_empty().then_some(commit)
}

struct Writer<'a>(&'a mut Vec<u8>);

impl Writer<'_> {
    fn u8(&mut self, value: u8) {
        self.0.push(value);
    }

    fn u32(&mut self, value: u32) {
        self.0.extend_from_slice(&value.to_le_bytes());
    }

    fn u64(&mut self, value: u64) {
        self.0.extend_from_slice(&value.to_le_bytes());
    }

    fn bytes(&mut self, bytes: &[u8]) {
        self.u32(bytes.len() as u32);
        self.0.extend_from_slice(bytes);
    }
}

struct Reader<'a>(&'a [u8]);

impl Reader<'_> {
    fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (value, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*value)
    }

    fn u8(&mut self) -> Option<u8> {
        self.take().map(|[value]| value)
    }

    fn u32(&mut self) -> Option<u32> {
        self.take().map(u32::from_le_bytes)
    }

    fn u64(&mut self) -> Option<u64> {
        self.take().map(u64::from_le_bytes)
    }

    fn numbers(&mut self) -> Option<Vec<u64>> {
        (0..self.u32()?).map(|_| self.u64()).collect()
    }

    fn bytes(&mut self) -> Option<Bytes> {
        let len = self.u32()? as usize;
        let (bytes, rest) = self.0.split_at_checked(len)?;
        self.0 = rest;
        Some(Bytes::copy_from_slice(bytes))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn commits() -> impl Strategy<Value = Commit> {
        let bytes = || prop::collection::vec(any::<u8>(), 0..40).prop_map(Bytes::from);
        let numbers = || prop::collection::vec(any::<u64>(), 0..4);
        let kind = (0..RecordKind::ALL.len()).prop_map(|at| RecordKind::ALL[at]);
        let record = (kind, any::<(u64, u32, i64, i64)>(), numbers(), bytes()).prop_map(
            |(kind, (hlc, rows, min, max), devices, payload)| Append {
                kind,
                hlc: Hlc(hlc),
                rows,
                min_time: Timestamp(min),
                max_time: Timestamp(max),
                devices,
                payload,
            },
        );
        let table = (0..Table::ALL.len()).prop_map(|at| Table::ALL[at]);
        let put = (table, bytes(), prop::option::of(bytes())).prop_map(|(table, key, value)| Put {
            table,
            key: key.to_vec(),
            value,
        });
        let rule = any::<(u64, u64, i64)>().prop_map(|(max_bytes, floor_bytes, max_age_ms)| RetentionRule {
            max_bytes,
            floor_bytes,
            max_age_ms,
        });
        let retain =
            prop::option::of([rule.clone(), rule.clone(), rule.clone(), rule].prop_map(|rules| Retention { rules }));
        let lists = (prop::collection::vec(record, 0..4), prop::collection::vec(put, 0..4));
        (lists, prop::collection::vec(bytes(), 0..3), numbers(), retain, any::<(i64, u32)>()).prop_map(
            |((records, puts), dead_letters, forget_dead_letters, retain, (now_ms, behind_s))| Commit {
                records,
                puts,
                dead_letters,
                forget_dead_letters,
                retain,
                shed: None,
                now_ms,
                behind_s,
                clock: ClockState::UNKNOWN,
            },
        )
    }

    proptest! {
        #[test]
        fn any_commit_is_read_back(commit in commits(), cut: prop::sample::Index) {
            let mut bytes = Vec::new();
            encode(&commit, &mut bytes);
            prop_assert_eq!(format!("{:?}", decode(&bytes)), format!("{:?}", Some(commit)));
            prop_assert!(decode(&bytes[..cut.index(bytes.len())]).is_none());
        }

        #[test]
        fn arbitrary_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            decode(&bytes);
        }
    }
}
