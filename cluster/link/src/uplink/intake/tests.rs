use millpond_core::{
    ids::Incarnation,
    record::{Hlc, RecordKind},
    summary::{self, Segment},
    time::Timestamp,
};
use millpond_mesh::wire::Record;

use super::*;
use crate::uplink::Head;

const JOURNAL: JournalId = JournalId { origin: Origin([1; 16]), incarnation: Incarnation(1) };
const START: Mono = Mono(0);

/// Events from `first` to `last`, except those that stay at the site.
fn events(first: u64, last: u64, passed: &[u64]) -> Delivery {
    let record = |seq| Record {
        seq: Seq(seq),
        kind: RecordKind::Events,
        hlc: Hlc(seq),
        rows: 1,
        min_time: Timestamp(0),
        max_time: Timestamp(0),
        payload: Default::default(),
    };
    let records = (first..=last).filter(|seq| !passed.contains(seq)).map(record).collect();
    let (JournalId { origin, incarnation }, first, last) = (JOURNAL, Seq(first), Seq(last));
    let run = Run { origin, incarnation, track: Track::Raw, first, last, records, age_h: 0, epoch: None };
    Delivery::Sent(Sent {
        run,
        passed: passed.iter().map(|seq| (*seq, *seq)).collect(),
        traces: Vec::new(),
        summary: None,
        is_partial: false,
    })
}

fn senders(waiting: Vec<Waiting<char>>) -> String {
    waiting.into_iter().map(|(_, sender)| sender).collect()
}

fn commit(intake: &mut Intake<char>) -> String {
    let Next::Commit { runs, .. } = intake.next(START, 0) else { panic!("no commit") };
    let mut covered = intake.covered().map(RangeSet::clone);
    runs.iter().for_each(|run| covered[run.track as usize].insert(run.first.0, run.last.0));
    senders(intake.committed(covered))
}

#[test]
fn deliveries_wait_for_the_running_commit_and_share_the_next() {
    let mut intake = Intake::new(JOURNAL, START);
    intake.push(events(1, 2, &[]), &[], 'a');
    assert!(matches!(intake.next(START, 0), Next::Commit { .. }));
    intake.push(events(3, 4, &[]), &[], 'b');
    intake.push(events(5, 6, &[]), &[], 'c');
    assert_eq!(intake.next(START, 0), Next::Wait);
    assert!(intake.brought(START).held(Track::Raw).is_empty());
    let mut covered = <[RangeSet; 2]>::default();
    covered[Track::Raw as usize].insert(1, 2);
    assert_eq!(senders(intake.committed(covered)), "a");
    assert_eq!(commit(&mut intake), "bc");
    assert!(intake.brought(START).held(Track::Raw).covers(1, 6));
}

#[test]
fn records_that_stay_at_the_site_count_once() {
    let mut intake = Intake::new(JOURNAL, START);
    intake.push(events(1, 4, &[2, 3]), &[], 'a');
    assert!(matches!(intake.next(START, 0), Next::Commit { .. }));
    assert_eq!((senders(intake.failed()), intake.account().passed), ("a".to_owned(), 0));
    intake.push(events(1, 4, &[2, 3]), &[], 'b');
    intake.push(events(3, 5, &[3]), &[Class::Raw], 'c');
    assert_eq!((commit(&mut intake), intake.account().passed), ("bc".to_owned(), 3));
    intake.push(events(2, 3, &[2, 3]), &[], 'd');
    assert!(matches!(intake.next(START, 0), Next::Acknowledge(waiting) if waiting.len() == 1));
}

#[test]
fn a_run_of_another_lane_or_journal_is_not_accepted() {
    let other = Intake::<char>::new(JournalId { incarnation: Incarnation(2), ..JOURNAL }, START);
    let intake = Intake::<char>::new(JOURNAL, START);
    assert!(intake.accepts(Lane::Backlog, &events(1, 2, &[])));
    assert!(!intake.accepts(Lane::Results, &events(1, 2, &[])) && !other.accepts(Lane::Live, &events(1, 2, &[])));
}

#[test]
fn one_peer_delivers_until_the_writer_returns() {
    let (mut intake, first, second) = (Intake::<char>::new(JOURNAL, START), Origin([2; 16]), Origin([3; 16]));
    assert_eq!([first, first].map(|from| intake.begin(START, from, String::new())), [Ok(()), Ok(())]);
    intake.end(START, first);
    assert!(matches!(intake.begin(START, second, String::new()), Err(Receipt::Taken { .. })));
    assert_eq!(intake.begin(START, JOURNAL.origin, "north".to_owned()), Ok(()));
    assert_eq!(intake.delivered_by(), Some(JOURNAL.origin));
    intake.opened(Account { name: "old".to_owned(), ..Account::default() }, Default::default());
    assert_eq!(intake.account().name, "north");
    [first, JOURNAL.origin].into_iter().for_each(|from| intake.end(Mono(1_000_000), from));
    assert_eq!(intake.brought(Mono(8_000_000)).idle_ms, 7);
}

#[test]
fn events_are_final_when_their_node_reports_it_or_stays_away() {
    let mut intake = Intake::new(JOURNAL, START);
    intake.opened(Account::default(), [[(1, 9)].into_iter().collect(), [(1, 9)].into_iter().collect()]);
    intake.push(Delivery::Head(Head { head: Seq(9), settled: Seq(4), wall_ms: 0, is_filtered: [false; 2] }), &[], 'a');
    commit(&mut intake);
    assert_eq!((intake.final_events(START).last(), intake.forwardable()), (4, Seq(4)));
    assert_eq!(intake.final_events(START.after(ABSENCE)).last(), 9);
}

#[test]
fn a_summary_replaces_only_records_that_the_cloud_lacks() {
    let segments =
        [(1, 2), (3, 4), (5, 6)].map(|(first, last)| Segment(first, last, 2, Timestamp(0), Timestamp(0))).into();
    let head =
        summary::Head { segments, parts: [summary::Part::EMPTY; 3], written_ms: 0, raw_bytes: 0, replaces: None };
    let Delivery::Sent(mut sent) = events(1, 6, &[]) else { panic!("not a run") };
    sent.summary = Some(Box::new(Summary { head, layers: Default::default() }));
    assert!(!sent.is_sound(), "its events would count twice");
    sent.run.records.clear();
    let check = |kept_out: &[Class]| {
        let mut intake = Intake::new(JOURNAL, START);
        intake.push(events(1, 2, &[]), &[], 'a');
        ['b', 'c'].into_iter().for_each(|sender| intake.push(Delivery::Sent(sent.clone()), kept_out, sender));
        let Next::Commit { summaries, .. } = intake.next(START, 0) else { panic!("no commit") };
        (summaries.iter().map(|summary| summary.head.replaces).collect::<Vec<_>>(), intake.account().passed)
    };
    assert_eq!(check(&[]), (vec![Some((3, 6))], 4));
    assert_eq!(check(&[Class::Raw]), (Vec::new(), 0));
}

#[test]
fn events_of_a_forgotten_device_leave_the_replica_as_fast_as_sinks_forward_them() {
    let mut intake: Intake<()> = Intake::new(JOURNAL, START);
    intake.set_archived(Seq(50));
    assert_eq!(intake.next_purge(Seq(50)), None, "no device is forgotten");
    intake.forget();
    assert_eq!([0, 20, 20].map(|forwarded| intake.next_purge(Seq(forwarded))), [None, Some(Seq(20)), None]);
    let mut restarted: Intake<()> = Intake::new(JOURNAL, START);
    restarted.opened(intake.account().clone(), Default::default());
    restarted.set_archived(Seq(60));
    assert_eq!(restarted.next_purge(Seq(u64::MAX)), Some(Seq(60)));
    restarted.set_archived(Seq(70));
    assert_eq!(restarted.next_purge(Seq(u64::MAX)), None, "later events stay for `cloud.hot`");
}

#[test]
fn a_peer_takes_over_from_a_node_that_is_silent_until_that_one_returns() {
    let (mut intake, peer) = (Intake::new(JOURNAL, START), Origin([2; 16]));
    let at = |seconds| START.after(Span::from_secs(seconds));
    assert_eq!(intake.begin(START, JOURNAL.origin, String::new()), Ok(()));
    intake.push(events(1, 2, &[]), &[], 'a');
    intake.next(at(5), 0);
    assert!(intake.begin(at(14), peer, String::new()).is_err());
    assert_eq!([15, 15].map(|second| intake.begin(at(second), peer, String::new())), [Ok(()), Ok(())]);
    assert_eq!(intake.delivered_by(), Some(peer));
    assert_eq!(intake.begin(at(16), JOURNAL.origin, String::new()), Ok(()));
    assert_eq!(intake.delivered_by(), Some(JOURNAL.origin));
}
