use bytes::BytesMut;
use kafka_protocol::records::{self, Compression, RecordBatchEncoder, RecordEncodeOptions, TimestampType};
use proptest::prelude::*;

use super::*;

const CHECKED_FROM: usize = 21;

/// Each record has the header `line` with the value `7`.
const HEADERS: Bytes = Bytes::from_static(b"\x02\x08line\x027");

fn record(offset: i64) -> Record {
    Record { offset, time_ms: 1000 + offset, key: None, value: Some(Bytes::from_static(b"1")), headers: HEADERS }
}

/// By the library of the sink.
fn encoded(all: &[Record], producer: i64, compression: Compression) -> Vec<u8> {
    let convert = |record: &Record| records::Record {
        transactional: false,
        control: false,
        delete_horizon: false,
        partition_leader_epoch: 3,
        producer_id: producer,
        producer_epoch: 0,
        timestamp_type: TimestampType::Creation,
        offset: record.offset,
        sequence: record.offset as i32,
        timestamp: record.time_ms,
        key: record.key.clone(),
        value: record.value.clone(),
        headers: [("line".into(), Some(Bytes::from_static(b"7")))].into(),
    };
    let mut out = BytesMut::new();
    let all = Vec::from_iter(all.iter().map(convert));
    RecordBatchEncoder::encode(&mut out, &all, &RecordEncodeOptions { version: 2, compression }).unwrap();
    out.to_vec()
}

fn with_checksum(mut bytes: Vec<u8>) -> Vec<u8> {
    let checksum = crc32c::crc32c(&bytes[CHECKED_FROM..]);
    bytes[CHECKED_FROM - 4..CHECKED_FROM].copy_from_slice(&checksum.to_be_bytes());
    bytes
}

fn batch(offsets: &[i64], producer: i64, attributes: u16) -> Vec<u8> {
    let mut bytes = encoded(&Vec::from_iter(offsets.iter().copied().map(record)), producer, Compression::None);
    bytes[CHECKED_FROM..CHECKED_FROM + 2].copy_from_slice(&attributes.to_be_bytes());
    with_checksum(bytes)
}

/// The records, and the next offset.
fn read(bytes: Vec<u8>, aborted: Vec<Aborted>) -> Result<(Vec<Record>, i64)> {
    let mut batches = Batches::new(bytes.into(), aborted);
    let mut all = Vec::new();
    let mut next = 0;
    while let Some(batch) = batches.next_batch()? {
        let mut records = batch.records()?;
        while let Some(record) = records.next_record()? {
            all.push(record);
        }
        next = batch.next_offset;
    }
    Ok((all, next))
}

#[test]
fn markers_and_aborted_transactions_are_passed_over() {
    let marker = IS_TRANSACTIONAL | IS_CONTROL;
    let log = [
        batch(&[0], 7, IS_TRANSACTIONAL),
        batch(&[1], 7, marker),
        batch(&[2, 3], 7, IS_TRANSACTIONAL),
        batch(&[4], 8, IS_TRANSACTIONAL),
        batch(&[5], 7, IS_TRANSACTIONAL),
        batch(&[6], 7, marker),
        batch(&[7], 7, IS_TRANSACTIONAL),
        batch(&[8], 9, IS_TRANSACTIONAL),
        batch(&[9], 9, marker),
    ];
    let aborted = vec![Aborted { producer: 7, first_offset: 2 }, Aborted { producer: 9, first_offset: 8 }];
    assert_eq!(read(log.concat(), aborted.clone()).unwrap(), (vec![record(0), record(4), record(7)], 10));
    assert_eq!(read(log[4..].concat(), aborted).unwrap(), (vec![record(7)], 10), "from within a transaction");
}

#[test]
fn a_record_has_its_headers() {
    assert_eq!(Vec::from_iter(record(0).each_header()), [("line".into(), "7".into())]);
}

#[test]
fn a_compacted_batch_keeps_its_end() {
    let mut bytes = batch(&[10, 14], 1, 0);
    bytes[23..27].copy_from_slice(&9i32.to_be_bytes());
    assert_eq!(read(with_checksum(bytes), Vec::new()).unwrap(), (vec![record(10), record(14)], 20));
}

#[test]
fn the_time_of_the_broker_replaces_those_of_the_records() {
    let (records, _) = read(batch(&[0, 5], 1, HAS_BROKER_TIME), Vec::new()).unwrap();
    assert_eq!(Vec::from_iter(records.iter().map(|record| record.time_ms)), [1005, 1005]);
}

#[test]
fn a_batch_that_is_cut_off_waits_for_the_next_fetch() {
    let second = batch(&[1], 1, 0);
    for length in 0..second.len() {
        let bytes = [&batch(&[0], 1, 0), &second[..length]].concat();
        assert_eq!(read(bytes, Vec::new()).unwrap(), (vec![record(0)], 1));
    }
}

#[test]
fn damage_and_old_formats_are_errors() {
    for (at, words) in [(VERSION_AT, "format 3"), (40, "wrong checksum")] {
        let mut bytes = batch(&[0], 1, 0);
        bytes[at] ^= 1;
        assert!(read(bytes, Vec::new()).unwrap_err().to_string().contains(words));
    }
}

fn log() -> impl Strategy<Value = Vec<Record>> {
    let bytes = || prop::option::of(prop::collection::vec(any::<u8>(), 0..200).prop_map(Bytes::from));
    prop::collection::vec((1..500i64, 0..1i64 << 30, bytes(), bytes()), 1..8).prop_map(|parts| {
        let mut offset = 0;
        let record = |(gap, time_ms, key, value)| {
            offset += gap;
            Record { offset, time_ms, key, value, headers: HEADERS }
        };
        parts.into_iter().map(record).collect()
    })
}

fn compression() -> impl Strategy<Value = Compression> {
    prop::sample::select(vec![Compression::None, Compression::Gzip, Compression::Snappy, Compression::Zstd])
}

proptest! {
    #[test]
    fn records_are_read_as_they_were_written(log in log(), compression in compression()) {
        let next = log[log.len() - 1].offset + 1;
        prop_assert_eq!(read(encoded(&log, 1, compression), Vec::new()).unwrap(), (log, next));
    }

    #[test]
    fn a_changed_batch_gives_an_error_or_offsets_within_it(
        log in log(),
        compression in compression(),
        at: prop::sample::Index,
        byte: u8,
    ) {
        let mut bytes = encoded(&log, 1, compression);
        *at.get_mut(&mut bytes) = byte;
        decode_any(&bytes);
        if let Ok((records, next)) = read(with_checksum(bytes), Vec::new()) {
            prop_assert!(records.iter().all(|record| (0..next).contains(&record.offset)));
        }
    }
}
