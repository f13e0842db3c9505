//! Tests of the store's public interface.

mod basics;
mod crashes;
mod failures;
mod full_disk;
mod log;
mod queries;
mod repairs;
mod replicas;
mod retention;
mod scrub;

use std::ops::ControlFlow;

use millpond_core::{
    ids::Seq,
    record::{Class, RecordKind},
};

use crate::{Append, Commit, Committed, Reader, Retention, Store, testing::append};

fn commit(store: &mut Store, records: Vec<Append>) -> Committed {
    store.commit(&Commit { records, now_ms: 1000, ..Commit::default() }).expect("committed")
}

fn raw(bytes: usize) -> Append {
    append(RecordKind::Events, vec![b'r'; bytes])
}

/// Sequence number and payload of every record.
fn everything(reader: &Reader) -> Vec<(u64, RecordKind, Vec<u8>)> {
    let mut found = Vec::new();
    crate::export(reader, Seq(1), |record| {
        found.push((record.seq.0, record.kind, record.payload.to_vec()));
        ControlFlow::Continue(())
    })
    .expect("the journal can be read");
    found
}

fn seqs(reader: &Reader, class: Class) -> Vec<u64> {
    let mut found = Vec::new();
    reader
        .scan(class, Seq(0), |record| {
            found.push(record.seq.0);
            ControlFlow::Continue(())
        })
        .expect("the class can be read");
    found
}

fn assert_sound(disk: &crate::testing::Disk) {
    let report = crate::verify(&disk.opener()).expect("the device can be read");
    assert!(report.is_sound(), "missing {:?}, damage {:#?}", report.missing, report.damage);
}

fn quota(class: Class, max_bytes: u64) -> Option<Retention> {
    let mut retention = Retention::default();
    retention.rules[class as usize].max_bytes = max_bytes;
    Some(retention)
}

#[test]
#[expect(clippy::disallowed_methods, reason = "a reader must meet the writer at any moment")]
fn a_reader_misses_no_logged_commit_while_the_store_reopens() {
    let file = crate::testing::Disk::default();
    let of_log = file.beside();
    let mut store = log::open_both(&file, &of_log);
    for tag in 1..=20 {
        store.commit(&log::reading(tag)).expect("a commit");
    }
    let reader = store.reader();
    let writer = std::thread::spawn(move || {
        for _ in 0..50 {
            // The commit is too large for the log, so it fails in the file.
            file.fail_syncs(1);
            let records = vec![append(RecordKind::Events, vec![0; 1 << 20])];
            assert!(store.commit(&Commit { records, ..Commit::default() }).is_err());
        }
        store
    });
    while !writer.is_finished() {
        match reader.get(crate::Table::Cursors, b"reader") {
            Ok(cursor) => assert_eq!(cursor.as_deref(), Some(&b"20"[..])),
            Err(error) => assert!(matches!(error, crate::ReadError::Closed), "{error:?}"),
        }
    }
    assert_eq!(everything(&writer.join().expect("the writer ends").reader()).len(), 20);
}
