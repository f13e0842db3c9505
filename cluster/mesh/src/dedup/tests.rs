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

fn peer(link: u64) -> Peer {
    let hello = Hello { incarnation: Incarnation(1), ..Hello::default() };
    let addr = ([127, 0, 0, 1], 7800).into();
    Peer { link: LinkId(link), addr, hello: Some(hello), clock_ahead_ms: None }
}

fn reported(from: u8, link: u64, devices: &[&str], through: u64) -> Reported {
    let homes = devices.iter().map(|device| home(device, 1)).collect();
    Reported { from: node(from), link: LinkId(link), incarnation: Incarnation(1), homes, through: Seq(through) }
}

const ALONE_AFTER: Span = Span::from_secs(300);

fn plan(peers: &[(u8, u64)], settled: u64, records: (u64, u64), is_complete: bool) -> Next {
    let of_peer = |(peer, compared): &(u8, u64)| {
        let query = HomesQuery { peer: node(*peer), incarnation: Incarnation(1), after: Seq(0) };
        (query, Finality { settled: Seq(settled), compared: Seq(*compared) })
    };
    Next::Round(Plan {
        peers: peers.iter().map(of_peer).collect(),
        records: (Seq(records.0), Seq(records.1)),
        is_complete,
        has_peers: true,
        overdue: Vec::new(),
        must_store: false,
    })
}

#[test]
fn a_round_begins_when_all_known_nodes_are_linked() {
    let (b, c) = (peer(1), peer(2));
    let (mut dedup, records, through) =
        (Dedup::new(at(0), ALONE_AFTER), (Seq(9), Seq(10)), |record| Finality::through(Seq(record)));
    assert!(!dedup.is_due(at(999)) && dedup.is_due(at(1_000)));
    let known = |c| [(node(2), Some(&b)), (node(3), c)].into_iter();
    assert_eq!(dedup.next(at(1_000), records, through(9), known(None)), Next::AllFinal);
    assert_eq!(dedup.next(at(1_000), records, through(5), known(None)), Next::Wait);
    assert!(!dedup.is_due(at(1_999)) && dedup.is_due(at(2_000)));
    assert_eq!(dedup.next(at(2_000), records, through(5), known(Some(&c))), plan(&[(2, 5), (3, 5)], 5, (6, 10), true));
    assert!(!dedup.is_due(at(60_000)), "one round at a time");
    dedup.ended(at(60_000), Outcome::Done);
    assert!(dedup.is_due(at(60_000)));
}

#[test]
fn what_became_final_without_a_peer_is_compared_when_it_returns() {
    let (b, c) = (peer(1), peer(2));
    let mut dedup = Dedup::new(at(0), ALONE_AFTER);
    let mut next = |ms, last, settled, c| {
        let finality = Finality { settled: Seq(settled), compared: Seq(5) };
        let next =
            dedup.next(at(ms), (Seq(last), Seq(last)), finality, [(node(2), Some(&b)), (node(3), c)].into_iter());
        dedup.ended(at(ms), Outcome::Done);
        next
    };
    assert_eq!(next(1_000, 9, 5, None), Next::Wait);
    assert_eq!(next(11_000, 9, 5, None), plan(&[(2, 5)], 5, (6, 9), false));
    assert_eq!(next(12_000, 9, 9, None), Next::Wait, "nothing is new");
    assert_eq!(next(13_000, 20, 9, None), plan(&[(2, 9)], 9, (10, 20), false));
    assert_eq!(next(14_000, 20, 20, Some(&c)), plan(&[(2, 20), (3, 5)], 20, (6, 20), true));
}

#[test]
fn a_peer_that_returns_after_days_is_still_compared() {
    const DAY_MS: i64 = 86_400_000;
    let (b, c) = (peer(1), peer(2));
    let mut dedup = Dedup::new(at(0), ALONE_AFTER);
    let next = |dedup: &mut Dedup, ms, last, compared, c| {
        let known = [(node(2), Some(&b)), (node(3), c)].into_iter();
        match dedup.next(at(ms), (Seq(last), Seq(last)), Finality::through(Seq(compared)), known) {
            Next::Round(plan) => Some(plan),
            Next::Wait | Next::AllFinal => None,
        }
    };
    assert_eq!(next(&mut dedup, 1_000, 9, 5, None), None);
    let plan = next(&mut dedup, 2 * DAY_MS, 50, 5, None).unwrap();
    assert!(plan.is_complete && plan.must_store);
    dedup.ended(at(2 * DAY_MS), Outcome::Done);

    let plan = next(&mut dedup, 3 * DAY_MS, 50, 50, Some(&c)).unwrap();
    assert_eq!((plan.records.0, plan.overdue), (Seq(51), vec![(With::Peer(node(3)), Seq(6))]));
    assert_eq!(plan.peers[1].1, Finality { settled: Seq(50), compared: Seq(5) });
    assert!(dedup.may_count_twice(|_| true));
    assert_eq!(dedup.made_up(at(3 * DAY_MS), &[(With::Peer(node(3)), Seq(50))]), Positions::default());
    dedup.ended(at(3 * DAY_MS), Outcome::Done);
    assert_eq!(next(&mut dedup, 3 * DAY_MS + 1_000, 50, 50, Some(&c)), None);
    assert!(!dedup.may_count_twice(|_| true));
}

#[test]
fn a_node_without_peers_keeps_its_checkpoint_for_a_day_while_its_cloud_is_away() {
    let is_complete = |hours: i64, cloud| {
        let (mut dedup, now) = (Dedup::new(at(0), ALONE_AFTER), at(hours * 3_600_000));
        dedup.review_own_past(now, Unmet { cloud, peer: false }, &[]);
        let next = dedup.next(now, (Seq(9), Seq(9)), Finality::through(Seq(5)), iter::empty());
        matches!(next, Next::Round(plan) if plan.is_complete)
    };
    assert_eq!([is_complete(23, true), is_complete(24, true), is_complete(1, false)], [false, true, true]);
}

#[test]
fn devices_are_shared_when_both_nodes_have_records_of_them() {
    let mut dedup = Dedup::new(at(0), ALONE_AFTER);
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
    let mut dedup = Dedup::new(at(0), ALONE_AFTER);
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
    let (b, c) = (peer(1), peer(2));
    let known = || [(node(2), Some(&b)), (node(3), Some(&c))].into_iter();
    let mut dedup = Dedup::new(at(0), ALONE_AFTER);
    assert!(!dedup.is_open(at(10), false, known()));
    assert!(!dedup.is_open(at(10), false, iter::empty()), "others may be found yet");
    dedup.reported(&reported(2, 7, &[], 1));
    assert!(!dedup.is_open(at(20), false, known()), "that was over another link");
    dedup.reported(&reported(2, 1, &[], 1));
    dedup.reported(&reported(3, 2, &[], 1));
    assert!(dedup.is_open(at(30), false, known()));
    assert!(dedup.is_open(at(30), false, iter::once((node(4), None))), "it stays so");
    assert!(Dedup::new(at(0), ALONE_AFTER).is_open(at(0), true, iter::empty()));
    assert!(
        Dedup::new(at(0), ALONE_AFTER).is_open(at(5_000), false, iter::once((node(4), None))),
        "devices wait only briefly"
    );
}

#[test]
fn of_the_records_that_exclude_events_the_last_one_counts() {
    let (journal_id, mut dedup) =
        (JournalId { origin: node(2), incarnation: Incarnation(1) }, Dedup::new(at(0), ALONE_AFTER));
    [5, 9, 7].into_iter().for_each(|record| dedup.excludes(journal_id, Seq(record)));
    assert_eq!(
        (dedup.excluded(journal_id), dedup.excluded(JournalId { origin: node(3), ..journal_id })),
        (Seq(9), Seq(0))
    );
}
