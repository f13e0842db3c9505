//! The log beside the file.

use millpond_core::{
    ids::{Incarnation, Origin},
    record::Track,
};

use super::*;
use crate::{
    Commit, CommitError, Put, ReplicaCommit, ReplicaRun, ReplicaStore, Table,
    testing::{Dice, Disk, ORIGIN, append, open, small_options},
    with_log,
};

pub(super) fn open_both(file: &Disk, log: &Disk) -> Store {
    Store::open_with_log(file.opener(), log.opener(), small_options(), ORIGIN).expect("the store opens").0
}

pub(super) fn reading(tag: u64) -> Commit {
    let cursor = Put { table: Table::Cursors, key: b"reader".to_vec(), value: Some(tag.to_string().into()) };
    let records = vec![append(RecordKind::Events, format!("reading {tag}"))];
    Commit { records, puts: vec![cursor], now_ms: tag as i64, ..Commit::default() }
}

fn payloads(reader: &Reader) -> Vec<String> {
    everything(reader).into_iter().map(|(.., payload)| String::from_utf8_lossy(&payload).into_owned()).collect()
}

fn expected(count: u64) -> Vec<String> {
    (1..=count).map(|tag| format!("reading {tag}")).collect()
}

#[test]
fn a_small_commit_writes_one_sector_and_survives_a_power_failure() {
    let (file, mut dice) = (Disk::default(), Dice(1));
    let log = file.beside();
    let mut store = open_both(&file, &log);
    let written = (file.written(), log.written());
    for tag in 1..=10 {
        store.commit(&reading(tag)).expect("a commit");
    }
    assert_eq!(payloads(&store.reader()), expected(10), "readers see what is only in the log");
    assert_eq!((file.written() - written.0, (log.written() - written.1) / 10 < 4096), (0, true));
    file.crash_in(0);
    drop(store);
    [&file, &log].iter().for_each(|disk| disk.restart(&mut dice));

    let merged = with_log(file.opener(), log.opener());
    assert!(crate::verify(&merged).expect("it is readable").is_sound());
    let store = open_both(&file, &log);
    assert_eq!(payloads(&store.reader()), expected(10));
    assert_eq!(store.reader().get(Table::Cursors, b"reader").expect("an entry").as_deref(), Some(&b"10"[..]));
}

#[test]
fn the_commits_from_a_damaged_sector_on_are_counted_as_lost() {
    let file = Disk::default();
    let log = file.beside();
    let mut store = open_both(&file, &log);
    for tag in 1..=10 {
        store.commit(&reading(tag)).expect("a commit");
    }
    file.crash_in(0);
    drop(store);
    [&file, &log].iter().for_each(|disk| disk.restart(&mut Dice(5)));
    let mut bytes = log.bytes();
    let seventh = bytes.windows(9).position(|window| window == b"reading 7").expect("it is in the log");
    bytes[seventh] ^= 1;
    let log = Disk::with_bytes(bytes);

    let open = || Store::open_with_log(file.opener(), log.opener(), small_options(), ORIGIN).expect("the store opens");
    let (store, opened) = open();
    assert_eq!((payloads(&store.reader()), opened.lost_commits), (expected(6), 4));
    drop(store);
    assert_eq!(open().1.lost_commits, 0);
}

#[test]
fn a_full_log_and_a_large_commit_lose_nothing() {
    let (file, mut dice) = (Disk::default(), Dice(2));
    let log = file.beside();
    let mut store = open_both(&file, &log);
    for tag in 1..=600 {
        let mut commit = reading(tag);
        if tag % 250 == 0 {
            commit.dead_letters.push(vec![7; 100_000].into());
        }
        store.commit(&commit).expect("a commit");
    }
    file.crash_in(0);
    drop(store);
    [&file, &log].iter().for_each(|disk| disk.restart(&mut dice));
    assert_eq!(payloads(&open_both(&file, &log).reader()), expected(600));
}

#[test]
fn a_closed_store_keeps_its_version_and_needs_no_log() {
    let file = Disk::default();
    let log = file.beside();
    let mut store = open_both(&file, &log);
    (1..=5).for_each(|tag| drop(store.commit(&reading(tag)).expect("a commit")));
    drop(store);
    assert_eq!(crate::inspect(&file.opener()).expect("a summary").schema, 5);
    let (mut store, _) = open(&file);
    store.commit(&reading(6)).expect("a commit");
    drop(store);
    let mut store = open_both(&file, &log);
    assert_eq!(payloads(&store.reader()), expected(6));
    store.commit(&reading(7)).expect("a commit");
    file.crash_in(0);
    drop(store);
    [&file, &log].iter().for_each(|disk| disk.restart(&mut Dice(3)));
    assert_eq!(payloads(&open_both(&file, &log).reader()), expected(7));
}

#[test]
fn a_log_that_fails_delays_nothing() {
    let file = Disk::default();
    let log = file.beside();
    let mut store = open_both(&file, &log);
    for tag in 1..=20 {
        if tag % 4 == 0 {
            log.fail_syncs(1 + tag as u32 % 3);
        }
        store.commit(&reading(tag)).expect("a commit");
    }
    assert_eq!(payloads(&store.reader()), expected(20));
    // When the file fails, too, the commit has left nothing.
    [&file, &log].iter().for_each(|disk| disk.fail_syncs(99));
    let failed = store.commit(&reading(99));
    assert!(matches!(failed, Err(CommitError::Io { .. } | CommitError::Unusable { .. })), "{failed:?}");
    [&file, &log].iter().for_each(|disk| disk.fail_syncs(0));
    store.commit(&reading(21)).expect("a commit");
    file.crash_in(0);
    drop(store);
    [&file, &log].iter().for_each(|disk| disk.restart(&mut Dice(4)));
    assert_eq!(payloads(&open_both(&file, &log).reader()), expected(21));
}

const PEER: Origin = Origin([9; 16]);

fn open_replica(file: &Disk, store: &Store) -> ReplicaStore {
    let opened = ReplicaStore::open_with_log(file.opener(), &store.log(), small_options(), PEER, Incarnation(1));
    let replica = opened.expect("the replica opens").0;
    store.log().keep_only(&[(PEER, Incarnation(1))]);
    replica
}

fn copied(tag: u64) -> ReplicaCommit {
    let records = vec![(Seq(tag), reading(tag).records.remove(0))];
    let run = ReplicaRun { track: Track::Raw, first: Seq(tag), last: Seq(tag), records, age_ms: 0 };
    ReplicaCommit { runs: vec![run], now_ms: tag as i64, ..ReplicaCommit::default() }
}

#[test]
fn a_journal_and_a_replica_keep_their_commits_whenever_the_power_fails() {
    for seed in 0..30 {
        let mut dice = Dice(seed);
        let file = Disk::default();
        let log = file.beside();
        let copy = file.beside();
        let mut counts = [0, 0];
        for _ in 0..4 {
            let mut store = open_both(&file, &log);
            let mut replica = open_replica(&copy, &store);
            for (count, reader) in counts.iter_mut().zip([store.reader(), replica.reader()]) {
                let found = payloads(&reader);
                assert!([*count, *count + 1].contains(&(found.len() as u64)), "seed {seed}");
                *count = found.len() as u64;
                assert_eq!(found, expected(*count), "seed {seed}");
            }
            let journal_share = dice.below(11);
            file.crash_in(dice.below(1200) as _);
            loop {
                let is_own = dice.below(10) < journal_share;
                let count = &mut counts[usize::from(!is_own)];
                let is_stored = match is_own {
                    true => store.commit(&reading(*count + 1)).is_ok(),
                    false => replica.commit(&copied(*count + 1)).is_ok(),
                };
                if !is_stored {
                    break;
                }
                *count += 1;
            }
            drop((store, replica));
            [&file, &log, &copy].iter().for_each(|disk| disk.restart(&mut dice));
        }
    }
}

#[test]
fn an_idle_replica_is_asked_for_its_sectors_and_writes_little_until_then() {
    let file = Disk::default();
    let log = file.beside();
    // The log cannot grow on so small a disk.
    log.limit(Some(100 << 20));
    let copy = file.beside();
    let mut store = open_both(&file, &log);
    let mut replica = open_replica(&copy, &store);
    let written = copy.written();
    (1..=100).for_each(|tag| drop(replica.commit(&copied(tag)).expect("a commit")));
    assert_eq!(copy.written(), written);
    assert!(!store.log().is_held_up_by_replica(PEER, Incarnation(1)));
    (1..=200).for_each(|tag| drop(store.commit(&reading(tag)).expect("a commit")));
    assert!(store.log().is_held_up_by_replica(PEER, Incarnation(1)));
    replica.commit(&ReplicaCommit::default()).expect("a commit");
    assert!(!store.log().is_held_up_by_replica(PEER, Incarnation(1)));
    assert!(store.log().wear().is_some_and(|wear| wear.syncs >= 295 && wear.bytes > wear.syncs * 4096));
}

#[test]
fn a_replica_that_is_created_again_gets_no_commits_of_the_removed_one() {
    let file = Disk::default();
    let log = file.beside();
    let store = open_both(&file, &log);
    let mut replica = open_replica(&file.beside(), &store);
    (1..=5).for_each(|tag| drop(replica.commit(&copied(tag)).expect("a commit")));
    file.crash_in(0);
    drop((store, replica));
    [&file, &log].iter().for_each(|disk| disk.restart(&mut Dice(5)));
    let store = open_both(&file, &log);
    assert_eq!(payloads(&open_replica(&file.beside(), &store).reader()), expected(0));
}

#[test]
fn the_log_grows_if_the_disk_has_space_to_spare() {
    let check = |disk_mib: usize, log_mib: usize| {
        let file = Disk::default();
        let log = file.beside();
        log.limit(Some(disk_mib << 20));
        let mut store = open_both(&file, &log);
        let written = file.written();
        (1..=300).for_each(|tag| drop(store.commit(&reading(tag)).expect("a commit")));
        assert_eq!(log.bytes().len() >> 20, log_mib);
        assert_eq!(file.written() == written, log_mib > 1);
    };
    check(8000, 3);
    check(1200, 2);
    check(1000, 1);
}

#[test]
fn a_power_failure_while_the_log_grows_loses_no_commit() {
    for seed in 0..12 {
        let mut dice = Dice(seed);
        let file = Disk::default();
        let log = file.beside();
        let mut store = open_both(&file, &log);
        (1..=110).for_each(|tag| drop(store.commit(&reading(tag)).expect("a commit")));
        file.crash_in(60 * seed + dice.below(60));
        let stored = 110 + (111..).take_while(|tag| store.commit(&reading(*tag)).is_ok()).count() as u64;
        drop(store);
        [&file, &log].iter().for_each(|disk| disk.restart(&mut dice));
        let found = payloads(&open_both(&file, &log).reader());
        assert!(found == expected(stored) || found == expected(stored + 1), "seed {seed}");
    }
}
