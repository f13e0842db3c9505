//! Segments under power losses, full disks and damage, in replicas, backups and repairs.

use millpond_core::{ids::Incarnation, record::Track};

use super::*;
use crate::{
    ReplicaCommit, ReplicaRun, ReplicaStore,
    backup::{Cut, Rebuild},
    testing::{ORIGIN, small_options},
};

fn numbered(commits: Range<u64>) -> Vec<(Seq, Append)> {
    (10 * commits.start..10 * commits.end).map(|at| (Seq(1 + at + at / 10), record(at))).collect()
}

fn assert_same(found: &Reader, expected: &Reader) {
    assert!(records(found) == records(expected), "the records differ");
    assert_eq!(steps(found, ALWAYS, HOUR, Part::Sum).0, steps(expected, ALWAYS, HOUR, Part::Sum).0);
}

/// A copy in which one byte is wrong, `after` so many from each `mark`.
fn damaged(disk: &Disk, mark: &[u8], after: usize) -> Disk {
    let mut bytes = disk.bytes();
    let places: Vec<usize> = (0..bytes.len()).filter(|at| bytes[*at..].starts_with(mark)).collect();
    assert!(!places.is_empty());
    places.into_iter().for_each(|at| bytes[at + after] ^= 1);
    Disk::with_bytes(bytes)
}

#[test]
fn a_power_loss_or_a_full_disk_at_any_moment_changes_no_record() {
    let ((disk, store), (_, expected), dice) = (plain(100), plain(100), &mut Dice(1));
    drop(store);
    for round in 0.. {
        let (mut store, _) = open(&disk);
        assert_same(&store.reader(), &expected.reader());
        disk.crash_in(dice.below(60));
        disk.limit((round % 4 == 0).then(|| disk.allocated_bytes()));
        let mut sealer = Sealer::new(store.reader(), policy());
        if sealer.prepare(ALL).is_ok_and(|change| change.is_none()) {
            return assert!(round > 20 && store.reader().sealed().unwrap().hours.is_some());
        }
        while sealer.prepare(ALL).ok().flatten().is_some_and(|change| store.seal(&change).is_ok()) {}
        drop(store);
        disk.restart(dice);
        disk.limit(None);
        assert_sound(&disk);
    }
}

#[test]
fn commits_in_the_log_survive_a_power_loss_after_sealing() {
    let disk = Disk::default();
    let log = disk.beside();
    let open = || Store::open_with_log(disk.opener(), log.opener(), small_options(), ORIGIN).unwrap().0;
    let mut store = open();
    store.commit(&commit(0)).unwrap();
    seal(&mut store, policy());
    store.commit(&commit(1)).unwrap();
    disk.crash_in(0);
    drop(store);
    [&disk, &log].into_iter().for_each(|disk| disk.restart(&mut Dice(1)));
    assert_same(&open().reader(), &plain(2).1.reader());
    assert_eq!(crate::inspect(&disk.opener()).unwrap().schema, 5, "earlier releases refuse the file");
}

#[test]
fn segments_in_the_log_survive_a_power_loss_at_any_moment() {
    for seed in 0..12 {
        let disk = Disk::default();
        let log = disk.beside();
        let open = || Store::open_with_log(disk.opener(), log.opener(), small_options(), ORIGIN).unwrap().0;
        let mut store = open();
        let written = disk.written();
        store.commit(&commit(0)).unwrap();
        let mut sealer = Sealer::new(store.reader(), policy());
        assert!(store.seal(&sealer.prepare(ALL).unwrap().unwrap()).unwrap());
        assert_eq!(disk.written(), written);

        disk.crash_in(seed * 3);
        let mut stored = 1;
        while store.commit(&commit(stored)).is_ok() {
            stored += 1;
            while sealer.prepare(ALL).ok().flatten().is_some_and(|change| store.seal(&change).is_ok()) {}
        }
        drop((sealer, store));
        [&disk, &log].into_iter().for_each(|disk| disk.restart(&mut Dice(seed)));
        let store = open();
        let count = records(&store.reader()).len() as u64 / 10;
        assert!([stored, stored + 1].contains(&count) && store.reader().sealed().unwrap().segments > 0);
        assert_same(&store.reader(), &plain(count).1.reader());
    }
}

#[test]
fn events_that_are_sealed_in_time_never_reach_the_file() {
    let written = |seals: bool| {
        let disk = Disk::default();
        let log = disk.beside();
        log.limit(Some(100 << 20));
        let mut store = Store::open_with_log(disk.opener(), log.opener(), Default::default(), ORIGIN).unwrap().0;
        let before = disk.written();
        let mut sealer = Sealer::new(store.reader(), Policy { retention: Default::default(), ..policy() });
        for number in 0..300 {
            store.commit(&commit(number)).unwrap();
            if let Some(change) = sealer.prepare(Urge::Busy).unwrap().filter(|_| seals) {
                assert!(store.seal(&change).unwrap());
            }
            if disk.written() > before {
                return (disk.written() - before) / number;
            }
        }
        panic!("the file was never made durable");
    };
    assert!(written(true) < written(false) / 3, "{} and {}", written(true), written(false));
}

#[test]
fn a_change_that_retention_has_overtaken_is_not_committed() {
    let (_, mut store) = plain(3);
    let change = Sealer::new(store.reader(), policy()).prepare(ALL).unwrap().unwrap();
    store
        .commit(&Commit { retain: retention(RetentionRule { max_age_ms: 120_000, ..Default::default() }), ..commit(3) })
        .unwrap();
    assert!(!store.seal(&change).unwrap());
}

#[test]
fn a_record_that_is_no_block_stays_as_it_is() {
    let (_, mut store) = plain(2);
    store.commit(&Commit { records: vec![Append::new(RecordKind::Events, vec![7])], ..Commit::default() }).unwrap();
    store.commit(&commit(2)).unwrap();
    let before = records(&store.reader());
    seal(&mut store, policy());
    assert_eq!((records(&store.reader()), store.reader().sealed().unwrap().records), (before, 30));
}

#[test]
fn a_damaged_segment_is_named_and_filled_from_a_copy() {
    let (disk, _) = sealed(4);
    let disk = damaged(&disk, &stored::MAGIC, 300);
    assert_eq!(crate::verify(&disk.opener()).unwrap().damage[0].place, "journal.raw, value 1");
    let (mut store, _) = open(&disk);
    Found::of(&store.reader(), ALWAYS, &RangeSet::default(), |search, to| {
        assert!(search.metric("force", None, to).unwrap_err().to_string().contains("segment 1: piece 0"));
    });
    let hole = store.reader().check_suspect().unwrap().unwrap();
    assert_eq!(store.reader().check(None, usize::MAX).unwrap().holes, [hole]);
    assert!(store.fill(hole, &numbered(0..2)).is_err());
    store.fill(hole, &numbered(0..3)).unwrap();
    assert_same(&store.reader(), &plain(4).1.reader());
    drop(store);
    assert_sound(&disk);
}

#[test]
fn a_damaged_rollup_is_built_again() {
    let (disk, store) = sealed(120);
    let (_, piece) = store.reader().list(crate::Table::History, &[2], 1).unwrap().remove(0);
    drop(store);
    let disk = damaged(&disk, &piece, 9);
    let (mut store, _) = open(&disk);
    assert_eq!(store.reader().check(None, usize::MAX).unwrap().holes, []);
    assert!(Sealer::new(store.reader(), policy()).prepare(ALL).unwrap().unwrap().damage().is_some());
    seal(&mut store, policy());
    assert_same(&store.reader(), &plain(120).1.reader());
    drop(store);
    assert_sound(&disk);
}

#[test]
fn segments_are_found_in_a_file_without_trees() {
    let (disk, _) = sealed(120);
    let (mut bytes, new) = (disk.bytes(), Disk::default());
    bytes[..4096].fill(0xee);
    let repaired = crate::repair(&Disk::with_bytes(bytes).opener(), None, &new.opener(), small_options(), 0).unwrap();
    assert_eq!(repaired.lost, []);
    assert_sound(&new);
    assert_same(&open(&new).0.reader(), &plain(120).1.reader());
}

#[test]
fn a_backup_has_segments_and_rollups() {
    let ((_, store), new) = (sealed(120), Disk::default());
    let (cut, mut state) = (Cut::of(&store.reader()).unwrap(), Vec::new());
    cut.state(|piece| {
        state.push(piece);
        ControlFlow::Continue(())
    })
    .unwrap();
    let mut rebuild = Rebuild::begin(&new.opener(), small_options(), &state[0]).unwrap();
    state[1..].iter().for_each(|piece| rebuild.state(piece, |_| true).unwrap());
    for class in [Class::Raw, Class::Pane] {
        rebuild.values(&cut.values(class, Seq(0), Seq(u64::MAX)).unwrap().unwrap().content).unwrap();
    }
    rebuild.finish().unwrap();
    assert_sound(&new);
    let (restored, _) = open(&new);
    assert_eq!(restored.reader().sealed().unwrap(), store.reader().sealed().unwrap());
    assert_same(&restored.reader(), &store.reader());
}

#[test]
fn a_journal_is_retired_in_the_middle_of_a_segment() {
    let (disk, _) = sealed(120);
    crate::retire(disk.opener(), Seq(11 * 17), &[]).unwrap();
    assert_sound(&disk);
    assert_same(&open(&disk).0.reader(), &plain(17).1.reader());
}

#[test]
fn a_replica_seals_no_gap() {
    let disk = Disk::default();
    let (mut replica, _) = ReplicaStore::open(disk.opener(), small_options(), ORIGIN, Incarnation(1)).unwrap();
    let mut sealer = Sealer::new(replica.reader(), policy());
    let run = |&at: &u64| ReplicaRun {
        track: Track::Raw,
        first: Seq(11 * at + 1),
        last: Seq(11 * at + 11),
        records: numbered(at..at + 1),
        age_ms: 0,
    };
    for (commits, segments) in [(&[1, 3, 4][..], 2), (&[0, 2], 1)] {
        replica.commit(&ReplicaCommit { runs: commits.iter().map(run).collect(), ..Default::default() }).unwrap();
        while sealer.prepare(ALL).unwrap().is_some_and(|change| replica.seal(&change).unwrap()) {}
        assert_eq!(replica.reader().sealed().unwrap().segments, segments);
    }
    assert_same(&replica.reader(), &plain(5).1.reader());
    drop(replica);
    assert_sound(&disk);
}
