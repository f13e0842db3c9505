use std::iter;

use super::*;
use crate::wire::Hello;

fn node(number: u8) -> Origin {
    Origin([number; 16])
}

fn at(ms: i64) -> Mono {
    Mono(0).after(Span::from_millis(ms))
}

fn home(device: &str, moves: u64) -> Home {
    Home { device: device.to_owned(), moves }
}

fn peer(link: u64, version: u16) -> Peer {
    let hello =
        Hello { version, oldest: 1, incarnation: Incarnation(1), name: String::new(), wall_ms: 0, copies: None };
    let addr = ([127, 0, 0, 1], 7800).into();
    Peer { link: LinkId(link), addr, hello: Some(hello), clock_ahead_ms: None }
}

fn reported(from: u8, link: u64, devices: &[&str], through: u64) -> Reported {
    let homes = devices.iter().map(|device| home(device, 1)).collect();
    Reported { from: node(from), link: LinkId(link), incarnation: Incarnation(1), homes, through: Seq(through) }
}

#[test]
fn a_round_begins_when_all_known_nodes_are_linked() {
    let (b, old) = (peer(1, wire::VERSION), peer(2, wire::OLDEST));
    let mut dedup = Dedup::new(at(0));
    assert!(!dedup.is_due(at(999)) && dedup.is_due(at(1_000)));
    let known = |c| [(node(2), Some(&b)), (node(3), c)].into_iter();
    assert_eq!(dedup.next(at(1_000), (Seq(9), Seq(9)), known(None)), Next::AllFinal);
    assert_eq!(dedup.next(at(1_000), (Seq(9), Seq(5)), known(None)), Next::Wait);
    assert!(!dedup.is_due(at(1_999)) && dedup.is_due(at(2_000)));
    let query = HomesQuery { peer: node(2), incarnation: Incarnation(1), after: Seq(0) };
    assert_eq!(dedup.next(at(2_000), (Seq(9), Seq(5)), known(Some(&old))), Next::Round(vec![query]));
    assert!(!dedup.is_due(at(60_000)), "one round at a time");
    dedup.ended();
    assert!(dedup.is_due(at(60_000)));
}

#[test]
fn a_node_that_is_away_for_a_day_is_not_waited_for() {
    let (mut dedup, day) = (Dedup::new(at(0)), 24 * 3_600_000);
    let away = || iter::once((node(2), None));
    dedup.linked(at(5_000), iter::once(node(2)));
    assert_eq!(dedup.next(at(day), (Seq(9), Seq(5)), away()), Next::Wait);
    assert_eq!(dedup.next(at(day + 5_000), (Seq(9), Seq(5)), away()), Next::Round(Vec::new()));
}

#[test]
fn devices_are_shared_when_both_nodes_have_records_of_them() {
    let mut dedup = Dedup::new(at(0));
    dedup.arrived(Seq(3), &home("press", 1));
    assert_eq!(
        dedup.reported(&reported(2, 1, &["press", "oven"], 40)),
        [("press".to_owned(), [node(2)].into())].into()
    );
    assert_eq!(dedup.query(node(2), Incarnation(1)).after, Seq(40));
    assert_eq!(dedup.query(node(2), Incarnation(2)).after, Seq(0), "another journal");
    let other_journal = Reported { incarnation: Incarnation(2), ..reported(2, 2, &["oven"], 5) };
    assert_eq!(dedup.reported(&other_journal), Shared::new());
    assert_eq!(dedup.query(node(2), Incarnation(2)).after, Seq(5));
}

#[test]
fn homes_are_reported_in_parts_that_end_with_a_record() {
    let mut dedup = Dedup::new(at(0));
    let devices = HOMES_MAX + 5;
    // The last six homes are in one record.
    (0..devices).for_each(|n| dedup.arrived(Seq((n + 1).min(HOMES_MAX) as u64), &home(&n.to_string(), 1)));
    dedup.arrived(Seq(HOMES_MAX as u64 + 9), &home("last", 1));
    let head = Seq(HOMES_MAX as u64 + 20);
    let (homes, through) = dedup.report(Seq(0), head);
    assert_eq!((homes.len(), through), (devices, Seq(HOMES_MAX as u64)));
    let (homes, through) = dedup.report(through, head);
    assert_eq!((homes, through), (vec![home("last", 1)], head));
    assert_eq!(dedup.report(head, head), (Vec::new(), head));
}

#[test]
fn arriving_devices_wait_for_the_reports_of_all_peers() {
    let (b, old) = (peer(1, wire::VERSION), peer(2, wire::OLDEST));
    let known = || [(node(2), Some(&b)), (node(3), Some(&old))].into_iter();
    let mut dedup = Dedup::new(at(0));
    assert!(!dedup.is_open(at(10), false, known()));
    assert!(!dedup.is_open(at(10), false, iter::empty()), "others may be found yet");
    dedup.reported(&reported(2, 7, &[], 1));
    assert!(!dedup.is_open(at(20), false, known()), "that was over another link");
    dedup.reported(&reported(2, 1, &[], 1));
    assert!(dedup.is_open(at(30), false, known()), "nodes of the first version cannot report");
    assert!(dedup.is_open(at(30), false, iter::once((node(4), None))), "it stays so");
    assert!(Dedup::new(at(0)).is_open(at(0), true, iter::empty()));
    assert!(Dedup::new(at(0)).is_open(at(5_000), false, iter::once((node(4), None))), "nobody waits for long");
}

#[test]
fn of_the_records_that_exclude_events_the_last_one_counts() {
    let (journal_id, mut dedup) = (JournalId { origin: node(2), incarnation: Incarnation(1) }, Dedup::new(at(0)));
    [5, 9, 7].into_iter().for_each(|record| dedup.excludes(journal_id, Seq(record)));
    assert_eq!(
        (dedup.excluded(journal_id), dedup.excluded(JournalId { origin: node(3), ..journal_id })),
        (Seq(9), Seq(0))
    );
}
