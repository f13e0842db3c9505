use std::collections::BTreeMap;

use millpond_core::{ids::Origin, time::Timestamp};

use super::*;
use crate::{
    ReplicaCommit, ReplicaStore,
    testing::{Disk, ORIGIN, small_options},
};

const INCARNATION: Incarnation = Incarnation(1);
const NEXT: Incarnation = Incarnation(0x2_0001);

fn event(n: u64) -> Append {
    Append {
        kind: RecordKind::Events,
        hlc: millpond_core::record::Hlc(n << 16),
        rows: 1,
        min_time: Timestamp(n as i64),
        max_time: Timestamp(n as i64),
        devices: vec![n],
        payload: Bytes::from(format!("event {n}")),
    }
}

fn of_kind(kind: RecordKind, n: u64) -> Append {
    Append { kind, rows: 0, ..event(n) }
}

fn payloads(reader: &Reader, class: Class) -> BTreeMap<u64, String> {
    let mut found = BTreeMap::new();
    let scan = reader.scan(class, Seq(0), |record| {
        found.insert(record.seq.0, String::from_utf8_lossy(record.payload).into_owned());
        ControlFlow::Continue(())
    });
    scan.expect("the journal can be read");
    found
}

/// A journal with the events 1 to 20, of which the last ten are in one value, panes between them, and a state entry.
fn journal() -> Disk {
    let disk = Disk::default();
    let (mut store, _) = Store::open(disk.opener(), small_options(), ORIGIN).expect("it opens");
    for n in 1..=10 {
        store.commit(&Commit { records: vec![event(n)], ..Commit::default() }).expect("there is room");
    }
    let mut rest: Vec<Append> = (11..=20).map(event).collect();
    rest.insert(5, of_kind(RecordKind::Panes, 99));
    rest.push(of_kind(RecordKind::Homes, 100));
    let puts = vec![
        Put { table: Table::Twins, key: b"press-1".to_vec(), value: Some(Bytes::from_static(b"on")) },
        Put { table: Table::Checkpoints, key: b"current".to_vec(), value: Some(Bytes::from_static(b"21")) },
    ];
    let dead_letters = vec![Bytes::from_static(b"letter")];
    store.commit(&Commit { records: rest, puts, dead_letters, now_ms: 7, ..Commit::default() }).expect("there is room");
    disk
}

#[test]
fn a_journal_continues_with_its_state_and_the_records_after_the_last_common_one() {
    let (old, new) = (journal(), Disk::default());
    let keeps = |table: Table, _: &[u8]| table != Table::Checkpoints;
    assert_eq!(succeed(old.opener(), new.opener(), (Seq(13), NEXT), None, keeps).unwrap(), 8);
    let (store, opened) = Store::open(new.opener(), small_options(), Origin::default()).unwrap();
    assert_eq!((opened.origin, opened.incarnation, opened.next_seq), (ORIGIN, NEXT, Seq(9)));
    let events: Vec<String> = payloads(&store.reader(), Class::Raw).into_values().collect();
    assert_eq!(events, (14..=20).map(|n| format!("event {n}")).collect::<Vec<_>>());
    assert_eq!(payloads(&store.reader(), Class::State).len(), 1, "the homes of devices");
    assert!(payloads(&store.reader(), Class::Pane).is_empty(), "the new journal makes its own");
    assert_eq!(store.reader().get(Table::Twins, b"press-1").unwrap().as_deref(), Some(&b"on"[..]));
    assert_eq!(store.reader().get(Table::Checkpoints, b"current").unwrap(), None);
    assert_eq!((store.usage().dead_letters.count, store.usage().class(Class::Raw).newest_ms), (1, 7));
}

#[test]
fn a_journal_becomes_a_copy_that_ends_with_the_last_common_record() {
    let disk = journal();
    retire(disk.opener(), Seq(13), &[]).unwrap();
    retire(disk.opener(), Seq(13), &[]).expect("once more changes nothing");
    let (mut copy, opened) = ReplicaStore::open(disk.opener(), small_options(), ORIGIN, INCARNATION).unwrap();
    assert_eq!(opened.next_seq, Seq(14));
    assert_eq!(payloads(&copy.reader(), Class::Raw).into_keys().collect::<Vec<_>>(), (1..=13).collect::<Vec<_>>());
    assert!(payloads(&copy.reader(), Class::Pane).is_empty());
    let usage = copy.usage();
    assert_eq!((usage.class(Class::Raw).records, usage.class(Class::Raw).events), (13, 13));
    for track in Track::ALL {
        assert_eq!(copy.held().offered(track).iter().collect::<Vec<_>>(), [(1, 13)]);
    }
    // Records that other nodes still have can be added.
    let run = crate::ReplicaRun {
        track: Track::Raw,
        first: Seq(14),
        last: Seq(14),
        records: vec![(Seq(14), event(140))],
        age_ms: 0,
    };
    copy.commit(&ReplicaCommit { runs: vec![run], ..ReplicaCommit::default() }).unwrap();
    assert_eq!(payloads(&copy.reader(), Class::Raw)[&14], "event 140");
    drop(copy);
    assert!(crate::verify(&disk.opener()).unwrap().is_sound());
}

#[test]
fn continued_records_remember_their_first_numbers_through_two_successions() {
    let first_numbers = |disk: &Disk| {
        let (store, _) = Store::open(disk.opener(), small_options(), ORIGIN).unwrap();
        let numbers = FirstNumbers::read(&store.reader()).unwrap();
        Vec::from_iter((1..=9).map(|seq| numbers.of(Seq(seq)).0))
    };
    let second = Disk::default();
    succeed(journal().opener(), second.opener(), (Seq(13), NEXT), None, |_, _| true).unwrap();
    assert_eq!(first_numbers(&second), [14, 15, 17, 18, 19, 20, 21, 22, 9], "record 16 was a pane");
    let numbers =
        FirstNumbers::read(&Store::open(second.opener(), small_options(), ORIGIN).unwrap().0.reader()).unwrap();
    assert_eq!([13, 14, 16, 17, 99].map(|first| numbers.last_until(Seq(first)).0), [0, 1, 2, 3, 8]);
    let third = Disk::default();
    succeed(second.opener(), third.opener(), (Seq(1), Incarnation(0x3_0001)), None, |_, _| true).unwrap();
    assert_eq!(first_numbers(&third), [15, 17, 18, 19, 20, 21, 22, 8, 9]);
}

#[test]
fn a_replica_keeps_the_checkpoint_only_if_it_keeps_all_records() {
    for (common, has_checkpoint) in [(13, false), (22, true)] {
        let disk = journal();
        retire(disk.opener(), Seq(common), &[]).unwrap();
        let (replica, _) = ReplicaStore::open(disk.opener(), small_options(), ORIGIN, INCARNATION).unwrap();
        assert_eq!(replica.reader().get(Table::Checkpoints, b"current").unwrap().is_some(), has_checkpoint);
    }
}
