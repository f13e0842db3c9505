use millpond_core::record::DropReason;

use super::*;
use crate::{
    CommitError, Shed,
    testing::{Dice, Disk, open},
};

fn fill(store: &mut Store, dice: &mut Dice) -> u64 {
    for count in 0.. {
        let records = vec![
            append(RecordKind::Events, dice.bytes(60_000)),
            append(RecordKind::Panes, dice.bytes(2_000)),
            append(RecordKind::Alerts, dice.bytes(200)),
        ];
        match store.commit(&Commit { records, ..Commit::default() }) {
            Ok(_) => assert!(count < 10_000, "the disk never got full"),
            Err(CommitError::Full { shed, .. }) => {
                assert!(shed.is_empty());
                return count;
            }
            Err(error) => panic!("{error:?}"),
        }
    }
    unreachable!()
}

#[test]
fn a_full_disk_refuses_then_sheds_by_class_then_recovers() {
    for seed in 0..8 {
        let (disk, mut dice) = (Disk::default(), Dice(seed));
        disk.limit(Some((4 << 20) + dice.below(100) as usize * 4096));
        let (mut store, _) = open(&disk);
        let reader = store.reader();
        let stored = fill(&mut store, &mut dice);
        assert!(stored > 10);
        assert_eq!(everything(&reader).len() as u64, 3 * stored, "the refused commit left nothing");
        assert_eq!(fill(&mut store, &mut dice), 0, "still full");

        let mut retention = Retention::default();
        retention.rules[Class::Raw as usize].floor_bytes = 500_000;
        let mut written = 0;
        for _ in 0..60 {
            let records = vec![append(RecordKind::Events, dice.bytes(60_000))];
            let shed = Some(Shed::new(500_000));
            let commit = Commit { records, shed, retain: Some(retention), ..Commit::default() };
            let committed = store.commit(&commit).expect("there is room after shedding");
            assert!(committed.dropped.iter().all(|range| range.reason == DropReason::DiskFull));
            written += 1;
        }
        let usage = store.usage();
        assert!(usage.class(Class::Raw).bytes >= 500_000, "the floor holds: {}", usage.class(Class::Raw).bytes);
        assert_eq!(usage.class(Class::Alert).records, 0, "raw at its floor, the others gave way in their order");
        let dropped = usage.class(Class::Raw).dropped_for(DropReason::DiskFull).records;
        assert_eq!(dropped + usage.class(Class::Raw).records, stored + written);

        disk.limit(None);
        for _ in 0..50 {
            commit(&mut store, vec![append(RecordKind::Events, dice.bytes(60_000))]);
        }
        drop(store);
        assert_sound(&disk);
    }
}

#[test]
fn no_more_is_given_up_than_new_records_need() {
    for seed in 0..8 {
        let (disk, mut dice) = (Disk::default(), Dice(seed));
        disk.limit(Some((8 << 20) + dice.below(100) as usize * 4096));
        let (mut store, _) = open(&disk);
        let stored = fill(&mut store, &mut dice);
        for _ in 0..200 {
            let records = vec![append(RecordKind::Events, dice.bytes(6_000))];
            let commit = Commit { records, shed: Some(Shed::when_full(500_000)), ..Commit::default() };
            store.commit(&commit).expect("there is room after shedding");
        }
        // 1.2 MB arrived, and about half a megabyte is deleted at once.
        let dropped = store.usage().class(Class::Raw).dropped_for(DropReason::DiskFull).records;
        assert!((1..60).contains(&dropped), "{dropped} of {stored} large records were given up");
        drop(store);
        assert_sound(&disk);
    }
}

#[test]
fn classes_give_way_in_their_order_and_never_below_the_floor() {
    let disk = Disk::default();
    let (mut store, _) = open(&disk);
    for _ in 0..20 {
        let records = [RecordKind::Events, RecordKind::Panes, RecordKind::Alerts];
        commit(&mut store, records.into_iter().map(|kind| append(kind, vec![1; 10_000])).collect());
    }
    let mut retention = Retention::default();
    retention.rules[Class::Raw as usize].floor_bytes = 100_000;
    retention.rules[Class::Pane as usize].floor_bytes = 150_000;
    let shed = Some(Shed::new(140_000));
    let committed = store.commit(&Commit { shed, retain: Some(retention), ..Commit::default() }).expect("committed");
    let classes: Vec<Class> = committed.dropped.iter().map(|range| range.class).collect();
    assert_eq!(classes, [Class::Raw, Class::Pane]);
    let usage = store.usage();
    assert!((100_000..110_200).contains(&usage.class(Class::Raw).bytes));
    assert!(usage.class(Class::Pane).bytes >= 150_000);
    assert_eq!(usage.class(Class::Alert).records, 20);
    drop(store);
    assert_sound(&disk);
}

#[test]
fn shedding_with_room_on_the_disk_is_never_refused() {
    let (disk, mut dice) = (Disk::default(), Dice(1));
    let (mut store, _) = open(&disk);
    for round in 0..150 {
        let bytes = [100, 5_000, 60_000, 90_000][dice.below(4) as usize];
        let shed = (round % 3 == 2).then(|| Shed::new(dice.below(150_000)));
        store.commit(&Commit { records: vec![raw(bytes)], shed, ..Commit::default() }).expect("committed");
    }
    drop(store);
    assert_sound(&disk);
}

#[test]
fn a_store_opens_on_a_full_disk() {
    for seed in 0..6 {
        let (disk, mut dice) = (Disk::default(), Dice(seed));
        disk.limit(Some((3 << 20) + dice.below(50) as usize * 4096));
        let (mut store, _) = open(&disk);
        let stored = fill(&mut store, &mut dice);
        let kill = dice.below(2) == 0;
        if kill {
            disk.crash_in(0);
            assert!(store.commit(&Commit { records: vec![raw(10)], ..Commit::default() }).is_err());
        }
        drop(store);
        if kill {
            disk.restart(&mut dice);
        }
        disk.limit(Some(disk.allocated_bytes()));
        for _ in 0..5 {
            let (mut store, opened) = open(&disk);
            assert!(opened.next_seq.0 > 3 * stored);
            let shed = Some(Shed::new(200_000));
            store.commit(&Commit { records: vec![raw(10)], shed, ..Commit::default() }).expect("committed");
        }
        assert_sound(&disk);
    }
}

#[test]
fn a_disk_too_small_for_a_new_store_says_so() {
    let disk = Disk::default();
    disk.limit(Some(8 * 4096));
    let refused = Store::open(disk.opener(), crate::testing::small_options(), crate::testing::ORIGIN);
    assert!(matches!(refused, Err(crate::OpenError::Full(_))), "{refused:?}");
    disk.limit(None);
    let (_, opened) = open(&disk);
    assert!(opened.created);
}

/// Commits of about a megabyte until the disk is full.
fn fill_fast(store: &mut Store, payload: &bytes::Bytes) -> u64 {
    for count in 0..1000 {
        let records = (0..17).map(|_| append(RecordKind::Events, payload.clone())).collect();
        match store.commit(&Commit { records, ..Commit::default() }) {
            Ok(_) => {}
            Err(CommitError::Full { .. }) => return count,
            Err(error) => panic!("{error:?}"),
        }
    }
    panic!("the disk never got full")
}

/// Commits events that replace older ones.
fn replace(store: &mut Store, payload: &bytes::Bytes, commits: u64) {
    for count in 0..commits {
        let records = (0..17).map(|_| append(RecordKind::Events, payload.clone())).collect();
        let commit = Commit { records, shed: Some(Shed::when_full(2 << 20)), ..Commit::default() };
        store.commit(&commit).unwrap_or_else(|error| panic!("commit {count}: {error:?}"));
    }
}

#[test]
fn a_file_of_any_size_uses_the_disk_and_goes_on_when_it_is_full() {
    for megabytes in [100, 150] {
        let (disk, payload) = (Disk::default(), Dice(1).bytes(60_000));
        disk.limit(Some(megabytes << 20));
        let (mut store, _) = open(&disk);
        let stored = fill_fast(&mut store, &payload);
        assert!(stored as usize > megabytes * 8 / 10, "{stored} of {megabytes} MB are used");
        replace(&mut store, &payload, 30);
        drop(store);
        let (mut store, _) = open(&disk);
        replace(&mut store, &payload, 10);
        drop(store);
        assert_sound(&disk);
    }
}

#[test]
fn reads_go_on_when_a_disk_that_never_writes_in_place_is_full() {
    let (disk, mut dice) = (Disk::default(), Dice(1));
    disk.limit(Some(4 << 20));
    disk.copy_on_write();
    let (mut store, _) = open(&disk);
    let reader = store.reader();
    let stored = fill(&mut store, &mut dice);
    disk.limit(Some(disk.allocated_bytes()));
    for _ in 0..3 {
        let refused = store.commit(&Commit { records: vec![raw(10)], ..Commit::default() });
        assert!(matches!(refused, Err(CommitError::Full { .. })), "{refused:?}");
        assert_eq!(everything(&reader).len() as u64, 3 * stored);
    }
    disk.limit(None);
    commit(&mut store, vec![raw(10)]);
    assert_eq!(everything(&reader).len() as u64, 3 * stored + 1);
    drop(store);
    assert_sound(&disk);
}

#[test]
fn files_with_holes_of_earlier_releases_go_on_on_a_full_disk() {
    // After doubling at 64 MB, one of the files fits on the disk and the other does not.
    for megabytes in [90, 140] {
        let (disk, payload) = (Disk::default(), Dice(1).bytes(60_000));
        disk.limit(Some(megabytes << 20));
        disk.leave_holes(true);
        let (mut store, _) = open(&disk);
        fill_fast(&mut store, &payload);
        drop(store);
        disk.limit(Some(disk.allocated_bytes()));
        disk.leave_holes(false);
        let (mut store, _) = open(&disk);
        replace(&mut store, &payload, 60);
        drop(store);
        assert_sound(&disk);
    }
}

#[test]
fn what_exists_elsewhere_is_deleted_before_what_does_not() {
    let (mut store, _) = open(&Disk::default());
    for kind in [RecordKind::Events, RecordKind::Panes].repeat(10) {
        commit(&mut store, vec![append(kind, vec![1; 10_000])]);
    }
    // The cloud has the first two records of events, and the first four of panes.
    let shed = Some(Shed { elsewhere: [8, 4].map(millpond_core::ids::Seq), ..Shed::new(70_000) });
    let dropped = store.commit(&Commit { shed, ..Commit::default() }).expect("committed").dropped;
    let dropped: Vec<_> = dropped.iter().map(|range| (range.class, range.first, range.last)).collect();
    assert_eq!(dropped, [(Class::Raw, 1, 3), (Class::Pane, 2, 8), (Class::Raw, 5, 5)]);
}
