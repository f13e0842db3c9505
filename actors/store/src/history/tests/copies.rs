//! A replica has the aggregates of its origin, however late it begins and whatever it has deleted.

use millpond_core::{
    ids::Incarnation,
    record::{LeftOut, Track},
};

use super::*;
use crate::{
    ReplicaCommit, ReplicaRun, ReplicaStore,
    testing::{ORIGIN, small_options},
};

const COMMITS: u64 = 400;

struct Replica {
    disk: Disk,
    store: ReplicaStore,
}

impl Replica {
    fn new() -> Replica {
        let disk = Disk::default();
        let (store, _) = ReplicaStore::open(disk.opener(), small_options(), ORIGIN, Incarnation(1)).unwrap();
        Replica { disk, store }
    }

    /// Stores what another file has of these records. Its segments are cut differently.
    fn fetch(&mut self, from: &Reader, first: u64, last: u64) {
        let commit_of = |seq: u64| (seq - 1) / 11;
        let seqs = records(from).into_iter().map(|(seq, ..)| seq).filter(|seq| (first..=last).contains(seq));
        let records = seqs.map(|seq| (Seq(seq), record(seq - 1 - commit_of(seq)))).collect();
        let run = ReplicaRun { track: Track::Raw, first: Seq(first), last: Seq(last), records, age_ms: 0 };
        self.store.commit(&ReplicaCommit { runs: vec![run], ..ReplicaCommit::default() }).unwrap();
        self.seal();
    }

    fn seal(&mut self) {
        let retention = RetentionRule { max_bytes: 330 << 10, ..Default::default() };
        let mut sealer = Sealer::new(self.store.reader(), Policy { retention, ..policy() });
        while sealer.prepare(ALL).unwrap().is_some_and(|change| self.store.seal(&change).unwrap()) {}
    }

    fn shrink(&mut self, bytes: u64) {
        self.store.commit(&ReplicaCommit { raw_bytes_max: Some(bytes), ..ReplicaCommit::default() }).unwrap();
    }

    /// Returns the number of changes.
    fn copy(&mut self, from: &Reader, source: Source) -> usize {
        let listing = from.listing(|_| 0).unwrap();
        let wanted = self.store.reader().wanted(&listing, source, RetentionRule::default(), 0).unwrap();
        for mut step in wanted.rollups.iter().cloned() {
            while let Some((id, offset)) = step.next_part() {
                assert!(step.add_part(&from.rollup_part(id, offset).unwrap()));
            }
            self.store.copy(&step).unwrap();
        }
        self.seal();
        wanted.rollups.len()
    }

    #[track_caller]
    fn assert_has_all(self, all: &Reader, lengths: &[i64]) {
        for length in lengths {
            let [found, expected] = [&self.store.reader(), all].map(|of| steps(of, ALWAYS, *length, Part::Count).0);
            assert!(found == expected, "the steps of {} s differ", length / SECOND);
        }
        drop(self.store);
        assert_sound(&self.disk);
    }
}

/// Deletes about half of the events, and returns the last deleted record.
fn delete_half(store: &mut Store) -> u64 {
    let sealed = store.reader().sealed().unwrap();
    let aggregates: u64 = [sealed.hours, sealed.minutes].iter().flatten().map(|reach| reach.bytes).sum();
    let retain = retention(RetentionRule { max_bytes: sealed.bytes / 2 + aggregates, ..Default::default() });
    store.commit(&Commit { retain, ..Commit::default() }).unwrap();
    assert!(store.reader().sealed().unwrap().has_only_copies);
    store.reader().oldest_event().unwrap() - 1
}

#[test]
fn a_new_replica_gets_the_aggregates_of_deleted_events_from_the_origin_or_another_replica() {
    let (_, all) = plain(COMMITS);
    let (_, mut origin) = sealed(COMMITS);
    let deleted = delete_half(&mut origin);

    let mut first = Replica::new();
    first.fetch(&origin.reader(), 1, 11 * COMMITS);
    assert!(first.copy(&origin.reader(), Source::Origin) > 0);
    assert_eq!(first.copy(&origin.reader(), Source::Origin), 0);

    let mut second = Replica::new();
    assert!(second.copy(&first.store.reader(), Source::Replica) > 0);
    second.fetch(&first.store.reader(), deleted + 1, 11 * COMMITS);
    assert_eq!(second.copy(&first.store.reader(), Source::Replica), 0);
    assert_eq!(first.copy(&second.store.reader(), Source::Replica), 0);

    first.assert_has_all(&all.reader(), &[HOUR]);
    second.assert_has_all(&all.reader(), &[HOUR]);
}

#[test]
fn a_replica_that_was_away_gets_the_aggregates_of_what_it_has_missed() {
    let (_, all) = plain(COMMITS);
    let (_, mut origin) = sealed(COMMITS);
    let mut replica = Replica::new();
    replica.fetch(&origin.reader(), 1, 500);
    assert!(delete_half(&mut origin) > 1000);
    replica.fetch(&origin.reader(), 501, 11 * COMMITS);
    replica.copy(&origin.reader(), Source::Origin);
    replica.assert_has_all(&all.reader(), &[HOUR]);
}

#[test]
fn a_replica_that_reclaims_its_records_answers_exactly_again() {
    let (_, all) = plain(COMMITS);
    let (_, origin) = sealed(COMMITS);
    let mut replica = Replica::new();
    replica.fetch(&origin.reader(), 1, 11 * COMMITS);
    replica.shrink(origin.reader().sealed().unwrap().bytes / 2);
    let floor = replica.store.held().floor(Track::Raw);
    assert!(floor > Seq(1000));
    replica.copy(&origin.reader(), Source::Origin);

    replica.store.commit(&ReplicaCommit { reclaim: Some(Seq(0)), ..ReplicaCommit::default() }).unwrap();
    assert_eq!(replica.store.held().track(Track::Raw).first(), Some(floor.0 + 1));
    replica.fetch(&origin.reader(), 1, floor.0);
    replica.copy(&origin.reader(), Source::Origin);
    assert!(!replica.store.reader().sealed().unwrap().has_only_copies);
    assert!(records(&replica.store.reader()) == records(&all.reader()), "the records differ");
    replica.assert_has_all(&all.reader(), &[HOUR, 7 * SECOND]);
}

#[test]
fn a_copy_is_as_old_as_its_records_and_keeps_what_the_origin_has() {
    let mut replica = Replica::new();
    let run = |seq, age_ms| ReplicaRun {
        track: Track::Raw,
        first: Seq(seq),
        last: Seq(seq),
        records: vec![(Seq(seq), record(seq))],
        age_ms,
    };
    let retain = retention(RetentionRule { max_age_ms: 1000, ..Default::default() });
    let runs = vec![run(1, 5000), run(2, 5000), run(3, 0)];
    let commit = ReplicaCommit { runs, retain, keep_from: Some([Seq(2); 4]), ..ReplicaCommit::default() };
    replica.store.commit(&commit).unwrap();
    assert_eq!(replica.store.held().floor(Track::Raw), Seq(1));
    replica.store.commit(&ReplicaCommit { retain, ..ReplicaCommit::default() }).unwrap();
    assert_eq!(replica.store.held().floor(Track::Raw), Seq(2));
}

#[test]
fn a_replica_adopts_an_exclusion_once_whether_its_events_come_before_or_after_it() {
    let (_, mut origin) = plain(120);
    let count = |reader: &Reader| steps(reader, ALWAYS, HOUR, Part::Count).0.values().sum::<f64>();
    let left = LeftOut { record: 7, device: "press-0".into(), seqs: vec![6], ..LeftOut::default() };
    let step = Copying::adopted(vec![left.clone()]);

    let mut late = Replica::new();
    late.fetch(&origin.reader(), 1, 100);
    let before = count(&late.store.reader());
    late.store.copy(&step).unwrap();
    late.store.copy(&step).unwrap();
    let at_origin = count(&origin.reader());
    let own = Append::new(RecordKind::LeftOut, millpond_core::record::encode(&[&left]));
    origin.commit(&Commit { records: vec![own], ..Commit::default() }).unwrap();
    let excluded = at_origin - count(&origin.reader());
    assert!(excluded > 0.0);
    assert_eq!(count(&late.store.reader()), before - excluded);
    let mut kept = Vec::new();
    late.store.reader().left_out(Seq(7), |left| kept.push(left)).unwrap();
    assert_eq!(kept, [left]);

    let mut early = Replica::new();
    early.store.copy(&step).unwrap();
    early.fetch(&origin.reader(), 1, 100);
    early.assert_has_all(&late.store.reader(), &[HOUR]);
}
