//! A commit as bytes.
//!
//! ```text
//! of a journal
//!   now u64, seconds behind u32
//!   records      u32 count, each one
//!   puts
//!   dead letters u32 count; bytes of each
//!   forget       u32 count; u64 each
//!   retention
//!   clock        u8, unless it is unknown
//! of a replica
//!   now u64
//!   runs         u32 count; for each: track u8, first, last and age u64, u32 count, each record after its number u64
//!   puts
//!   retention
//!   keep from    1 and for each class u64, or 0
//!   room         1 and u64, or 0
//!   reclaim      1 and u64, or 0
//! of a segment
//!   number u64 and size u64 of the values that it replaces, and its bytes
//!
//! a record       kind u8, hlc u64, rows u32, first and last event time u64, devices (u32 count, u64 each), payload
//! puts           u32 count; for each: table u8, key, 1 and value, or 0
//! retention      1 and for each class three u64, or 0
//! ```
//! Bytes have their length (u32) before them.

use bytes::Bytes;
use millpond_core::{
    clock::ClockState,
    ids::Seq,
    record::{Hlc, RecordKind, Track},
    time::Timestamp,
};

use crate::{
    commit::{Append, Commit, Put, Retention, RetentionRule},
    history::NewSegment,
    replica::{ReplicaCommit, ReplicaRun},
    tables::Table,
};

/// A commit that can be an entry of the log.
pub(crate) trait Loggable: Sized {
    const IS_SEGMENT: bool = false;

    /// Its approximate size. `None` when it does not belong into the log.
    fn size(&self) -> Option<usize>;
    fn encode(&self, out: &mut Vec<u8>);
    /// `None` when the bytes are not such a commit.
    fn decode(bytes: &[u8]) -> Option<Self>;
}

impl Loggable for Commit {
    fn size(&self) -> Option<usize> {
        let letters: usize = self.dead_letters.iter().map(|letter| letter.len() + 8).sum();
        let size = size_of(self.records.iter(), &self.puts) + letters + 8 * self.forget_dead_letters.len();
        self.shed.is_none().then_some(size)
    }

    fn encode(&self, out: &mut Vec<u8>) {
        let mut to = Writer(out);
        to.u64(self.now_ms as u64);
        to.u32(self.behind_s);
        to.list(&self.records, Writer::record);
        to.list(&self.puts, Writer::put);
        to.list(&self.dead_letters, |to, letter| to.bytes(letter));
        to.list(&self.forget_dead_letters, |to, id| to.u64(*id));
        to.option(self.retain, Writer::retention);
        if self.clock != ClockState::UNKNOWN {
            to.u8(self.clock.0);
        }
    }

    fn decode(bytes: &[u8]) -> Option<Commit> {
        let mut from = Reader(bytes);
        let commit = Commit {
            now_ms: from.u64()? as i64,
            behind_s: from.u32()?,
            records: from.list(Reader::record)?,
            puts: from.list(Reader::put)?,
            dead_letters: from.list(Reader::bytes)?,
            forget_dead_letters: from.list(Reader::u64)?,
            retain: from.option(Reader::retention)?,
            clock: ClockState(from.u8().unwrap_or_default()),
            shed: None,
        };
        from.0.is_empty().then_some(commit)
    }
}

impl Loggable for ReplicaCommit {
    fn size(&self) -> Option<usize> {
        let records = self.runs.iter().flat_map(|run| &run.records).map(|(_, record)| record);
        self.shed.is_none().then(|| size_of(records, &self.puts) + 32 * self.runs.len())
    }

    fn encode(&self, out: &mut Vec<u8>) {
        let mut to = Writer(out);
        to.u64(self.now_ms as u64);
        to.list(&self.runs, Writer::run);
        to.list(&self.puts, Writer::put);
        to.option(self.retain, Writer::retention);
        to.option(self.keep_from, |to, all| all.iter().for_each(|seq| to.u64(seq.0)));
        to.option(self.raw_bytes_max, Writer::u64);
        to.option(self.reclaim, |to, seq| to.u64(seq.0));
    }

    fn decode(bytes: &[u8]) -> Option<ReplicaCommit> {
        let mut from = Reader(bytes);
        let commit = ReplicaCommit {
            now_ms: from.u64()? as i64,
            runs: from.list(Reader::run)?,
            puts: from.list(Reader::put)?,
            retain: from.option(Reader::retention)?,
            keep_from: from.option(|from| Some([from.seq()?, from.seq()?, from.seq()?, from.seq()?]))?,
            raw_bytes_max: from.option(Reader::u64)?,
            reclaim: from.option(Reader::seq)?,
            shed: None,
        };
        from.0.is_empty().then_some(commit)
    }
}

impl Loggable for NewSegment {
    const IS_SEGMENT: bool = true;

    fn size(&self) -> Option<usize> {
        Some(self.value.len() + 20)
    }

    fn encode(&self, out: &mut Vec<u8>) {
        let mut to = Writer(out);
        to.u64(self.replaces.0);
        to.u64(self.replaces.1);
        to.bytes(&self.value);
    }

    fn decode(bytes: &[u8]) -> Option<NewSegment> {
        let mut from = Reader(bytes);
        let segment = NewSegment { replaces: (from.u64()?, from.u64()?), value: from.bytes()?.into() };
        from.0.is_empty().then_some(segment)
    }
}

fn size_of<'a>(records: impl Iterator<Item = &'a Append>, puts: &[Put]) -> usize {
    const OTHER_BYTES: usize = 192;
    let records = records.map(|record| record.payload.len() + 8 * record.devices.len() + 64);
    let puts = puts.iter().map(|put| put.key.len() + put.value.as_ref().map_or(0, |value| value.len()) + 16);
    OTHER_BYTES + records.chain(puts).sum::<usize>()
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

    fn list<T>(&mut self, all: &[T], one: impl Fn(&mut Self, &T)) {
        self.u32(all.len() as u32);
        all.iter().for_each(|item| one(self, item));
    }

    fn option<T>(&mut self, value: Option<T>, some: impl Fn(&mut Self, T)) {
        self.u8(u8::from(value.is_some()));
        value.into_iter().for_each(|value| some(self, value));
    }

    fn record(&mut self, record: &Append) {
        self.u8(record.kind as u8);
        self.u64(record.hlc.0);
        self.u32(record.rows);
        self.u64(record.min_time.0 as u64);
        self.u64(record.max_time.0 as u64);
        self.list(&record.devices, |to, device| to.u64(*device));
        self.bytes(&record.payload);
    }

    fn run(&mut self, run: &ReplicaRun) {
        self.u8(run.track as u8);
        self.u64(run.first.0);
        self.u64(run.last.0);
        self.u64(run.age_ms as u64);
        self.list(&run.records, |to, (seq, record)| {
            to.u64(seq.0);
            to.record(record);
        });
    }

    fn put(&mut self, put: &Put) {
        self.u8(put.table as u8);
        self.bytes(&put.key);
        self.option(put.value.as_deref(), Writer::bytes);
    }

    fn retention(&mut self, retention: Retention) {
        for rule in retention.rules {
            self.u64(rule.max_bytes);
            self.u64(rule.floor_bytes);
            self.u64(rule.max_age_ms as u64);
        }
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

    fn seq(&mut self) -> Option<Seq> {
        self.u64().map(Seq)
    }

    fn bytes(&mut self) -> Option<Bytes> {
        let len = self.u32()? as usize;
        let (bytes, rest) = self.0.split_at_checked(len)?;
        self.0 = rest;
        Some(Bytes::copy_from_slice(bytes))
    }

    fn list<T>(&mut self, one: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        (0..self.u32()?).map(|_| one(self)).collect()
    }

    #[expect(clippy::option_option, reason = "the outer one is the failure of every other method")]
    fn option<T>(&mut self, some: impl Fn(&mut Self) -> Option<T>) -> Option<Option<T>> {
        if self.u8()? == 1 { some(self).map(Some) } else { Some(None) }
    }

    fn record(&mut self) -> Option<Append> {
        Some(Append {
            kind: RecordKind::from_u8(self.u8()?)?,
            hlc: Hlc(self.u64()?),
            rows: self.u32()?,
            min_time: Timestamp(self.u64()? as i64),
            max_time: Timestamp(self.u64()? as i64),
            devices: self.list(Reader::u64)?,
            payload: self.bytes()?,
        })
    }

    fn run(&mut self) -> Option<ReplicaRun> {
        let track = self.u8()?;
        Some(ReplicaRun {
            track: Track::ALL.into_iter().find(|known| *known as u8 == track)?,
            first: self.seq()?,
            last: self.seq()?,
            age_ms: self.u64()? as i64,
            records: self.list(|from| Some((from.seq()?, from.record()?)))?,
        })
    }

    fn put(&mut self) -> Option<Put> {
        let table = self.u8()?;
        let table = Table::ALL.iter().copied().find(|known| *known as u8 == table)?;
        Some(Put { table, key: self.bytes()?.to_vec(), value: self.option(Reader::bytes)? })
    }

    fn retention(&mut self) -> Option<Retention> {
        let mut retention = Retention::default();
        for rule in &mut retention.rules {
            *rule = RetentionRule { max_bytes: self.u64()?, floor_bytes: self.u64()?, max_age_ms: self.u64()? as i64 };
        }
        Some(retention)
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

    fn replica_commits() -> impl Strategy<Value = ReplicaCommit> {
        let options = any::<(Option<[u64; 4]>, Option<u64>, Option<u64>)>();
        (commits(), prop::sample::select(Track::ALL.to_vec()), any::<[u64; 3]>(), options).prop_map(
            |(commit, track, [first, last, age], (keep_from, raw_bytes_max, reclaim))| {
                let records = (1..).map(Seq).zip(commit.records).collect();
                let run = ReplicaRun { track, first: Seq(first), last: Seq(last), records, age_ms: age as i64 };
                ReplicaCommit {
                    runs: vec![run; commit.dead_letters.len()],
                    puts: commit.puts,
                    retain: commit.retain,
                    keep_from: keep_from.map(|all| all.map(Seq)),
                    raw_bytes_max,
                    reclaim: reclaim.map(Seq),
                    shed: None,
                    now_ms: commit.now_ms,
                }
            },
        )
    }

    fn is_read_back<T: Loggable + std::fmt::Debug>(commit: &T, cut: prop::sample::Index) -> Result<(), TestCaseError> {
        let mut bytes = Vec::new();
        commit.encode(&mut bytes);
        prop_assert_eq!(format!("{:?}", T::decode(&bytes)), format!("{:?}", Some(commit)));
        prop_assert!(T::decode(&bytes[..cut.index(bytes.len())]).is_none());
        Ok(())
    }

    proptest! {
        #[test]
        fn any_commit_is_read_back(commit in commits(), of_replica in replica_commits(), cut: prop::sample::Index) {
            is_read_back(&commit, cut)?;
            is_read_back(&of_replica, cut)?;
        }

        #[test]
        fn arbitrary_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            Commit::decode(&bytes);
            ReplicaCommit::decode(&bytes);
        }
    }
}
