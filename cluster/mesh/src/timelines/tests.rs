use millpond_core::ids::Origin;

use super::*;
use crate::wire;

const TRUNK: JournalId = JournalId { origin: Origin([1; 16]), incarnation: Incarnation(0x1_0001) };
const A: (u64, u64) = (0xa, 0);
const B: (u64, u64) = (0xb, 300);

/// Each epoch with the number that it follows.
fn timeline(epochs: &[(u64, u64)], last: u64) -> Timeline {
    let epochs = epochs.iter().fold(Epochs::default(), |all, (id, after)| all.begin(EpochId(*id), Seq(*after)));
    Timeline { epochs, ends: [Seq(last); 2], ..Timeline::new(TRUNK.origin, TRUNK.incarnation) }
}

fn told_by_restored_node(held: Timeline) -> Timelines {
    let mut holder = Timelines::default();
    holder.learn(vec![held], Teller::Holder);
    holder.learn(vec![timeline(&[A, B], 0)], Teller::Writer(TRUNK));
    holder
}

#[test]
fn a_holder_that_is_behind_needs_no_branch() {
    assert_eq!(told_by_restored_node(timeline(&[A], 280)).family(TRUNK), [timeline(&[A, B], 280)]);
}

#[test]
fn what_a_restored_node_lacks_is_one_branch_after_any_number_of_starts() {
    let family = told_by_restored_node(timeline(&[A, (0xc, 350), (0xd, 400)], 500)).family(TRUNK);
    let extents = Vec::from_iter(family.iter().map(|of| (of.after.0, of.last().0)));
    assert_eq!(extents, [(0, 300), (300, 500)]);
    assert_eq!(family[1].incarnation.founding(), TRUNK.incarnation.founding());
    assert_ne!(family[1].incarnation.store(), TRUNK.incarnation.store());
}

#[test]
fn a_replica_from_before_the_epochs_takes_those_of_its_node() {
    let family = told_by_restored_node(timeline(&[], 500)).family(TRUNK);
    assert_eq!(steps(&[timeline(&[], 500)], &family), [Step::Turn { timeline: timeline(&[A, B], 0), last: Seq::END }]);
}

#[test]
fn a_holder_with_a_witness_keeps_its_records_in_the_trunk() {
    let mut holder = Timelines::default();
    holder.learn(vec![timeline(&[A], 320)], Teller::Holder);
    holder.relabel(TRUNK, &timeline(&[A, B], 0));
    holder.raise(TRUNK, [Seq(320); 2]);
    holder.learn(vec![timeline(&[A, B], 0)], Teller::Writer(TRUNK));
    assert_eq!(holder.family(TRUNK), [timeline(&[A, B], 320)]);
}

#[test]
fn a_cloud_keeps_the_new_records_of_a_restored_node_in_a_branch() {
    let mut family = vec![timeline(&[A], 500)];
    let restored = timeline(&[A, B], 0);
    cloud::admit(&mut family, &restored, Seq::END);
    let earlier = Part { journal_id: TRUNK, first: Seq(1), last: Seq(300) };
    let later = Part { journal_id: JournalId::of(&family[1]), first: Seq(301), last: Seq::END };
    assert_eq!(parts(&restored, &family), [earlier, later]);
}

#[test]
fn a_branch_without_records_leaves_its_node_a_journal_in_the_cloud() {
    let restored = timeline(&[A, B], 0);
    let lost = told_by_restored_node(timeline(&[A], 500)).family(TRUNK).remove(1);
    let mut family = vec![timeline(&[A], 280)];
    cloud::admit(&mut family, &restored, Seq::END);
    cloud::admit(&mut family, &lost, lost.last());
    assert_eq!(parts(&restored, &family), [Part { journal_id: TRUNK, first: Seq(1), last: Seq::END }]);
}

#[test]
fn the_nodes_of_a_cloud_follow_each_other_unless_both_have_taken_a_number() {
    let mut own = timeline(&[A, B], 300);
    assert!(cloud::follow(&mut own, &timeline(&[A], 500)));
    assert_eq!(own, timeline(&[A], 500));
    assert!(!cloud::follow(&mut own, &timeline(&[A, B], 301)));
}

#[test]
fn a_table_of_10_000_starts_travels_in_as_few_bytes_as_one_of_ten() {
    let after = |starts| {
        let epochs = (1..=starts).map(|start| millpond_core::epoch::Epoch { first: Seq(start), id: EpochId(start) });
        Timeline { epochs: Epochs::new(epochs.collect()).unwrap(), ..timeline(&[], 0) }
    };
    let told = Told::new(&after(10_000), Extent::Recent);
    assert!(wire::encode(&told).len() <= wire::encode(&Told::new(&after(10), Extent::Recent)).len() + 2);
    assert_eq!(told.complete([&after(9_999)]), Some(after(10_000)));
    assert_eq!(told.complete([&after(9_000)]), None);
}
