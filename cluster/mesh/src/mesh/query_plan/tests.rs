use millpond_core::ranges::RangeSet;
use proptest::prelude::*;

use super::*;
use crate::replication::history::{JournalInfo, Kept, Limit};

type Ranges<'a> = &'a [(u64, u64)];

fn node(number: u8) -> Origin {
    Origin([number; 16])
}

fn journal(number: u8, founding: u16) -> JournalId {
    JournalId { origin: node(number), incarnation: Incarnation::first_of(founding) }
}

fn store(number: u8) -> StoreId {
    StoreId::of(journal(number, 1))
}

/// A replica of the journal of node 3, which is known to have `head` records.
fn replica(events: Ranges<'_>, head: u64) -> Coverage {
    Coverage { events: events.to_vec(), head, ..Coverage::new(journal(3, 1)) }
}

/// A site of nodes 1, 2 and 3, of which some respond. Each waits for `copies` others before it acknowledges.
fn survey(copies: u8, responses: impl IntoIterator<Item = (u8, Vec<Coverage>)>) -> Survey {
    let holdings = |(number, journals)| Holdings {
        journal_id: journal(number, 1),
        last: [Seq(0); 2],
        members: [1, 2, 3].into_iter().filter(|other| *other != number).map(node).collect(),
        copies: vec![(node(number), copies)],
        journals,
        may_count_twice: false,
        notices: Vec::new(),
        cautions: Default::default(),
        branches: None,
    };
    let responses = responses.into_iter().map(holdings).map(|holdings| (holdings.journal_id.origin, holdings));
    Survey { responses: responses.collect(), failed: BTreeSet::new() }
}

fn of(survey: &mut Survey, number: u8) -> &mut Holdings {
    survey.responses.get_mut(&node(number)).expect("it has responded")
}

/// Node 1 reads these parts of node 3's first store (no range: all of it), and finds these gaps.
#[track_caller]
fn check(survey: &Survey, reads: &[(u8, Ranges<'_>)], gaps: &[(u8, Cause)]) {
    let plan = survey.plan(node(1), 1, |_| false);
    let ranges = |read: &Read| read.records.clone().map(|records| records.ranges).unwrap_or_default();
    let found = plan.reads.iter().filter(|read| read.store == store(3)).map(|read| (read.node.0[0], ranges(read)));
    let expected = reads.iter().map(|(node, ranges)| (*node, ranges.to_vec()));
    assert_eq!(found.collect::<Vec<_>>(), expected.collect::<Vec<_>>());
    assert_eq!(plan.gaps.iter().map(|gap| (gap.store.origin.0[0], gap.cause)).collect::<Vec<_>>(), gaps);
}

const UNREACHABLE: Cause = Cause::Unreachable { after_ms: None };
const NO_COPY: Cause = Cause::NoCopy { before_ms: None };

#[test]
fn each_node_searches_its_own_store() {
    let all = survey(0, [(1, vec![]), (2, vec![]), (3, vec![])]);
    let own = |number| Read { store: store(number), node: node(number), records: None };
    assert_eq!(all.plan(node(1), 1, |_| false), QueryPlan { reads: vec![own(1), own(2), own(3)], gaps: vec![] });
}

#[test]
fn the_records_of_a_dead_node_are_read_from_all_its_holders() {
    let spread = [(1, vec![replica(&[(5, 12)], 30)]), (2, vec![replica(&[(1, 8), (13, 30)], 30)])];
    check(&survey(1, spread), &[(2, &[(1, 8)]), (1, &[(9, 12)]), (2, &[(13, 30)])], &[]);
}

#[test]
fn records_that_no_holder_has_are_a_gap_unless_they_are_results() {
    let with_gap = Coverage { times: vec![(1, 100), (13, 700), (30, 900)], ..replica(&[(1, 8), (13, 30)], 30) };
    let (reads, gap): (&[(u8, Ranges<'_>)], _) = (&[(2, &[(1, 8), (13, 30)])], Cause::NoCopy { before_ms: Some(700) });
    check(&survey(1, [(1, vec![]), (2, vec![with_gap.clone()])]), reads, &[(3, gap)]);
    let results = Coverage { eventless: vec![(9, 12)], ..with_gap };
    check(&survey(1, [(1, vec![]), (2, vec![results])]), reads, &[]);
}

#[test]
fn a_node_that_acknowledges_alone_may_have_more_than_its_replica() {
    let whole = || [(1, vec![Coverage { times: vec![(1, 100), (9, 900)], ..replica(&[(1, 9)], 9) }]), (2, vec![])];
    let gap = Cause::Unreachable { after_ms: Some(900) };
    check(&survey(0, whole()), &[(1, &[(1, 9)])], &[(3, gap)]);
    let mut only_that_node = survey(1, whole());
    of(&mut only_that_node, 2).copies.push((node(3), 0));
    check(&only_that_node, &[(1, &[(1, 9)])], &[(3, gap)]);
}

#[test]
fn two_absent_nodes_may_have_each_others_only_copies() {
    let alone = || [(1, vec![replica(&[(1, 9)], 9)])];
    check(&survey(1, alone()), &[(1, &[(1, 9)])], &[(2, UNREACHABLE), (3, UNREACHABLE)]);
    check(&survey(2, alone()), &[(1, &[(1, 9)])], &[]);
}

#[test]
fn records_on_their_way_are_no_gap_unless_a_holder_has_lost_its_disk() {
    let mut behind = survey(1, [(1, vec![replica(&[(1, 9)], 11)]), (2, vec![])]);
    check(&behind, &[(1, &[(1, 9)])], &[]);
    of(&mut behind, 2).journal_id = journal(2, 2);
    of(&mut behind, 1).journals.push(Coverage::new(journal(2, 1)));
    check(&behind, &[(1, &[(1, 9)])], &[(3, NO_COPY)]);
    check(&survey(1, [(1, vec![replica(&[], 11)]), (2, vec![])]), &[], &[(3, NO_COPY)]);
}

#[test]
fn a_revoked_node_has_no_more_than_its_replicas() {
    let survey = survey(0, [(1, vec![]), (2, vec![Coverage { deleted: 3, ..replica(&[(4, 9)], 9) }])]);
    let plan = survey.plan(node(1), 1, |origin| origin == node(3));
    assert_eq!((plan.reads.len(), plan.reads[2].node, plan.gaps), (3, node(2), vec![]));
}

#[test]
fn a_dead_node_may_have_what_its_replica_has_deleted() {
    let newest = Coverage { deleted: 3, times: vec![(4, 400)], ..replica(&[(4, 9)], 9) };
    let gap = Cause::Deleted { before_ms: Some(400) };
    check(&survey(1, [(1, vec![newest]), (2, vec![])]), &[(1, &[(4, 9)])], &[(3, gap)]);
}

/// What node 1 reads of the removed node 3, and what it lacks.
fn after_removal(responses: impl IntoIterator<Item = (u8, Vec<Coverage>)>) -> (Vec<(u64, u64)>, Vec<Cause>) {
    let plan = survey(1, responses).plan(node(1), 1, |origin| origin == node(3));
    let ranges = plan.reads.into_iter().filter_map(|read| read.records).flat_map(|records| records.ranges);
    (ranges.collect(), plan.gaps.iter().filter(|gap| gap.store == store(3)).map(|gap| gap.cause).collect())
}

/// Its retention had deleted the events up to a record.
fn info(deleted: u64) -> JournalInfo {
    let kept = Kept { deleted: [0, 0, 0, deleted], ..Kept::default() };
    JournalInfo { kept, waits: true, ended_ms: Some(999), ..JournalInfo::default() }
}

#[test]
fn results_of_a_lost_journal_are_uncompared_if_no_replica_has_the_events_before_them() {
    let uncompared = |first: Coverage, second: Vec<Coverage>| {
        let found = survey(1, [(1, vec![first]), (2, second)]).uncompared(|_| false);
        Vec::from_iter(found.into_iter().map(|(origin, ended_ms)| (origin.0[0], ended_ms)))
    };
    let times = vec![(9, 900), (12, 950)];
    let ahead = Coverage { results: vec![(1, 12)], times, info: Some(info(0)), ..replica(&[(1, 9)], 12) };
    assert_eq!(after_removal([(1, vec![ahead.clone()]), (2, vec![])]).1, [], "no acknowledged event is missing");
    assert_eq!(uncompared(ahead.clone(), vec![]), [(3, 999)]);

    assert_eq!(uncompared(ahead.clone(), vec![replica(&[(10, 12)], 12)]), []);
    assert_eq!(uncompared(Coverage { eventless: vec![(10, 12)], ..ahead.clone() }, vec![]), []);
    assert_eq!(uncompared(Coverage { times: vec![(9, 900)], ..ahead.clone() }, vec![]), []);
    assert_eq!(uncompared(Coverage { events: vec![(4, 12)], deleted: 3, ..ahead.clone() }, vec![]), []);
    let may_return = JournalInfo { ended_ms: None, ..info(0) };
    assert_eq!(uncompared(Coverage { info: Some(may_return), ..ahead }, vec![]), []);
}

#[test]
fn results_of_a_lost_journal_are_uncompared_if_a_peer_was_lost_while_it_was_away() {
    let uncompared = |peer_last_ms: i64| {
        let info = Some(JournalInfo { ended_ms: Some(9000), ..info(0) });
        let first = Coverage { times: vec![(9, 1000)], info, ..replica(&[(1, 9)], 9) };
        let journal_id = JournalId { origin: Origin([4; 16]), ..first.journal_id };
        let peer = Coverage { journal_id, times: vec![(9, peer_last_ms)], ..first.clone() };
        let found = survey(1, [(1, vec![first, peer]), (2, vec![])]).uncompared(|_| false);
        Vec::from_iter(found.into_keys().map(|origin| origin.0[0]))
    };
    assert_eq!(uncompared(5000), [3]);
    assert_eq!(uncompared(1200), [0; 0], "both were lost at once, before any failover");
    assert_eq!(uncompared(20_000), [0; 0], "the first node was back, and its events were copied again");
}

#[test]
fn results_of_a_lost_journal_are_uncompared_if_its_events_were_excluded_afterwards() {
    let whole = Coverage { info: Some(info(0)), ..replica(&[(1, 9)], 9) };
    let survey = survey(1, [(1, vec![whole]), (2, vec![])]);
    assert_eq!(survey.uncompared(|_| false).len(), 0);
    assert_eq!(survey.uncompared(|origin| origin.0[0] == 3).len(), 1);
}

#[test]
fn what_a_replica_at_capacity_has_deleted_is_a_gap_until_retention_would_have_deleted_it() {
    let newest = |info| Coverage { deleted: 3, times: vec![(4, 400)], info: Some(info), ..replica(&[(4, 9)], 9) };
    let gap = Cause::Deleted { before_ms: Some(400) };
    assert_eq!(after_removal([(1, vec![newest(info(2))]), (2, vec![])]).1, [gap]);
    assert_eq!(after_removal([(1, vec![newest(info(3))]), (2, vec![])]).1, []);
}

#[test]
fn aggregates_of_deleted_events_are_read_or_are_a_gap() {
    let mut info = info(3);
    info.kept.aggregated = Some(1);
    let from =
        |reach| vec![Coverage { deleted: 3, reach: Some(reach), info: Some(info.clone()), ..replica(&[(4, 9)], 9) }];
    assert_eq!(after_removal([(1, from(1)), (2, vec![])]), (vec![(1, 9)], vec![]));
    let gap = Cause::Deleted { before_ms: Some(999) };
    assert_eq!(after_removal([(1, from(4)), (2, vec![])]), (vec![(4, 9)], vec![gap]));
}

#[test]
fn the_last_events_of_a_removed_node_may_be_at_a_holder_that_was_not_heard() {
    let info = JournalInfo { unheard: Some([node(2)].into()), ..info(0) };
    let nothing = || vec![Coverage { info: Some(info.clone()), ..replica(&[], 0) }];
    assert_eq!(after_removal([(1, nothing())]).1, [Cause::NoCopy { before_ms: Some(999) }]);
    assert_eq!(after_removal([(1, nothing()), (2, vec![replica(&[(1, 9)], 9)])]).1, []);
}

#[test]
fn events_that_a_removed_node_had_acknowledged_alone_are_a_gap() {
    let until =
        |acknowledged| vec![Coverage { info: Some(JournalInfo { acknowledged, ..info(0) }), ..replica(&[(1, 9)], 12) }];
    assert_eq!(after_removal([(1, until(9)), (2, vec![])]).1, []);
    assert_eq!(after_removal([(1, until(11)), (2, vec![])]).1, [Cause::NoCopy { before_ms: Some(999) }]);
}

#[test]
fn the_end_of_a_lost_store_is_unknown_if_its_node_waited_for_no_peer() {
    let gaps = |waits, deleted| {
        let mut info = JournalInfo { waits, acknowledged: 9, ..info(deleted) };
        info.kept.limits = Some([Limit { max_bytes: 1000, max_age_ms: 1000 }; 4]);
        after_removal([(1, vec![Coverage { info: Some(info), ..replica(&[(1, 9)], 9) }]), (2, vec![])]).1
    };
    assert!(matches!(gaps(false, 0)[..], [Cause::Unconfirmed { before_ms: Some(999), .. }]));
    assert_eq!(gaps(true, 0), []);
    assert_eq!(gaps(false, u64::MAX - 1), [], "its events would be deleted by now");
}

#[test]
fn a_hole_is_no_gap_if_acknowledgements_have_waited_for_it() {
    let with = |acknowledged, always_waits| {
        let info = JournalInfo { acknowledged, always_waits, ..info(0) };
        [(1, vec![Coverage { info: Some(info), ..replica(&[(1, 9), (12, 12)], 12) }]), (2, vec![])]
    };
    let gap = [Cause::NoCopy { before_ms: Some(999) }];
    assert_eq!(after_removal(with(7, true)), (vec![(1, 9), (12, 12)], vec![]));
    assert_eq!(after_removal(with(9, true)).1, []);
    assert_eq!(after_removal(with(10, true)).1, gap);
    assert_eq!(after_removal(with(7, false)).1, gap);
    let mut holder_was_lost = survey(1, with(7, true));
    of(&mut holder_was_lost, 2).journal_id = journal(2, 2);
    of(&mut holder_was_lost, 1).journals.push(Coverage::new(journal(2, 1)));
    check(&holder_was_lost, &[(1, &[(1, 9), (12, 12)])], &[(3, gap[0])]);
}

#[test]
fn the_store_on_a_lost_disk_is_read_from_replicas() {
    let mut survey = survey(0, [(1, vec![replica(&[], 9)]), (2, vec![replica(&[(1, 9)], 9)]), (3, vec![])]);
    of(&mut survey, 3).journal_id = journal(3, 2);
    check(&survey, &[(2, &[(1, 9)])], &[]);
    survey.responses.remove(&node(2));
    check(&survey, &[], &[(2, UNREACHABLE), (3, NO_COPY)]);
}

#[test]
fn another_copy_is_read_when_one_fails() {
    let mut survey = survey(0, [(1, vec![replica(&[(1, 9)], 9)]), (2, vec![replica(&[(1, 9)], 9)]), (3, vec![])]);
    of(&mut survey, 3).last[Track::Raw as usize] = Seq(9);
    check(&survey, &[(3, &[])], &[]);
    survey.failed.insert((node(3), store(3)));
    check(&survey, &[(1, &[(1, 9)])], &[]);
    survey.failed.insert((node(1), store(3)));
    check(&survey, &[(2, &[(1, 9)])], &[]);
    survey.failed.insert((node(2), store(3)));
    check(&survey, &[], &[(3, NO_COPY)]);
}

#[test]
fn a_repaired_journal_replaces_its_earlier_incarnation() {
    let mut repaired = replica(&[(1, 7)], 7);
    repaired.journal_id.incarnation.0 += 1;
    let both = [(1, vec![replica(&[(1, 9)], 9)]), (2, vec![repaired])];
    check(&survey(1, both), &[(2, &[(1, 7)]), (1, &[(8, 9)])], &[]);
}

proptest! {
    #[test]
    fn each_record_is_read_once_or_is_part_of_a_gap(
        replicas in prop::array::uniform2(prop::collection::vec((1u64..40, 0u64..30), 0..4))
    ) {
        let sets = replicas.map(|ranges| ranges.iter().map(|(first, more)| (*first, first + more)).collect::<RangeSet>());
        let coverage = |set: &RangeSet| vec![replica(&set.iter().collect::<Vec<_>>(), set.last())];
        let plan = survey(1, [(1, coverage(&sets[0])), (2, coverage(&sets[1]))]).plan(node(1), 1, |_| false);
        let read: Vec<(u64, u64)> = plan.reads.into_iter().filter_map(|read| read.records).flat_map(|of| of.ranges).collect();
        let all: RangeSet = sets.iter().flat_map(RangeSet::iter).collect();
        prop_assert_eq!(read.iter().map(|(first, last)| last - first + 1).sum::<u64>(), all.count());
        prop_assert_eq!(plan.gaps.is_empty(), all.covers(1, all.last()));
        prop_assert_eq!(read.into_iter().collect::<RangeSet>(), all);
    }
}
