//! Holders that fail, and copies that are lost.

use super::*;

/// Node 0 with links to all peers, and 100 records that its holder has confirmed. Returns that and the next peer.
fn confirmed_site() -> (Bench, [usize; 2]) {
    let mut bench = Bench::new(1);
    (1..4).for_each(|peer| drop(bench.tell(Input::PeerUp(node(peer)))));
    let ranked = crate::placement::holders(node(0), &[1, 2, 3].map(node), 2);
    let ranked = [0, 1].map(|at| (1..4).find(|peer| node(*peer) == ranked[at]).expect("a peer"));
    bench.commit(100);
    (1..4).for_each(|peer| drop(bench.stored(peer, Track::Results, 1, 100)));
    assert_eq!(bench.stored(ranked[0], Track::Raw, 1, 100), [Effect::Confirmed { head: Seq(100) }]);
    (bench, ranked)
}

fn events_to(effects: &[Effect], peer: usize) -> Vec<(u64, u64)> {
    let to_peer = effects.iter().filter(|effect| matches!(effect, Effect::Push { to, .. } if *to == node(peer)));
    pushes(&to_peer.cloned().collect::<Vec<_>>(), Track::Raw)
}

#[test]
fn the_next_peer_stands_in_for_a_holder_that_stores_nothing_until_it_does_again() {
    let (mut bench, [holder, next]) = confirmed_site();
    assert_eq!(events_to(&bench.commit(200), next), []);
    (1..4).filter(|peer| *peer != holder).for_each(|peer| drop(bench.stored(peer, Track::Results, 101, 200)));
    assert_eq!(events_to(&bench.later(ms(STALLED_AFTER) - 1), next), []);
    assert_eq!(events_to(&bench.later(1), next), [(137, 200)]);
    assert_eq!(events_to(&bench.stored(next, Track::Raw, 137, 200), next), [(101, 136)]);
    assert_eq!(bench.stored(next, Track::Raw, 101, 136), [Effect::Confirmed { head: Seq(200) }]);
    assert_eq!(bench.machine.confirming_peers(), (3, 2));
    let effects = bench.commit(201);
    assert_eq!([holder, next].map(|peer| events_to(&effects, peer)), [[(201, 201)], [(201, 201)]]);
    Track::ALL.into_iter().for_each(|track| drop(bench.stored(holder, track, 101, 201)));
    assert_eq!(events_to(&bench.commit(202), next), []);
}

#[test]
fn a_push_that_was_not_stored_is_repeated() {
    let (mut bench, [holder, _]) = confirmed_site();
    bench.commit(110);
    assert_eq!(events_to(&bench.later(ms(PUSH_LOST_AFTER) - 1), holder), []);
    assert_eq!(events_to(&bench.later(1), holder), [(101, 110)]);
}

#[test]
fn records_lack_copies_until_the_new_holder_has_them() {
    let (mut bench, [holder, next]) = confirmed_site();
    let lacking = |bench: &Bench, nodes| bench.machine.lacking_copies(nodes, Seq(100)).get(&node(0)).copied();
    assert_eq!(lacking(&bench, 4), None);
    bench.tell(Input::PeerDown(node(holder)));
    assert_eq!((lacking(&bench, 4), lacking(&bench, 1)), (Some(100), None), "a site of one can have no copy");
    bench.stored(next, Track::Raw, 1, 70);
    assert_eq!(lacking(&bench, 4), Some(30));
}

#[test]
fn the_events_of_a_node_that_stays_down_are_copied_again() {
    // In a site of three, the third node is no holder.
    let others = |dead: usize| (1..4).filter(move |other| *other != dead).map(move |other| (dead, other));
    let is_holder = |(dead, other): &(usize, usize)| {
        crate::placement::holders(node(*dead), &[node(0), node(*other)], 1) == [node(*other)]
    };
    let (dead, holder) = (1..4).flat_map(others).find(is_holder).expect("some node is not held here");
    let mut bench = Bench::new(1);
    bench.tell(Input::PeerUp(node(holder)));
    bench.tell(Input::Members(vec![node(0), node(holder)]));
    assert_eq!(bench.heard(holder, held(journal_id(dead), Track::Raw, &[(1, 9)])), []);
    assert_eq!(bench.machine.lacking_copies(3, Seq(0)), [(node(dead), 9)].into());
    assert_eq!(fetches(&bench.later(ms(COPY_AGAIN_AFTER) - 1)), []);
    assert_eq!(fetches(&bench.later(1)), [run(journal_id(dead), Track::Raw, 1, 9)]);
    bench.tell(Input::Persisted(run(journal_id(dead), Track::Raw, 1, 9)));
    assert_eq!(bench.machine.lacking_copies(3, Seq(0)), [].into());
    assert!(bench.machine.has_better_replica(journal_id(dead)) && bench.machine.is_elsewhere(journal_id(dead)));
    bench.tell(Input::PeerDown(node(holder)));
    assert!(!bench.machine.has_better_replica(journal_id(dead)) && !bench.machine.is_elsewhere(journal_id(dead)));
}

#[test]
fn a_node_fetches_the_journal_of_its_lost_disk_but_not_that_of_before_a_repair() {
    let mine = |incarnation| JournalId { origin: node(0), incarnation };
    let (lost, repaired) = (Incarnation::first_of(1), Incarnation::first_of(2));
    let settings = Settings {
        me: mine(Incarnation(repaired.0 + 1)),
        replicas: 1,
        is_awaited: true,
        continues_alone: false,
        seed: 0,
    };
    let mut bench = Bench { machine: Replication::new(settings, Seq(0), [Seq(0); 2], []), now: Mono(0) };
    bench.tell(Input::PeerUp(node(1)));
    assert_eq!(bench.heard(1, held(mine(repaired), Track::Raw, &[(1, 9)])), []);
    assert_eq!(bench.heard(1, held(mine(lost), Track::Raw, &[(1, 9)])), [run(mine(lost), Track::Raw, 1, 9)]);
}

#[test]
fn a_discarded_replica_is_fetched_again_and_no_longer_offered() {
    let mut bench = Bench::new(3);
    bench.tell(Input::PeerUp(node(1)));
    let whole = run(journal_id(2), Track::Raw, 1, 9);
    bench.tell(Input::Persisted(whole));
    assert_eq!(bench.heard(1, held(journal_id(2), Track::Raw, &[(1, 9)])), []);
    bench.tell(Input::Discarded(journal_id(2)));
    let effects = bench.later(1);
    assert_eq!(fetches(&effects), [whole]);
    assert!(announced(&effects)[0].1.contains(&held(journal_id(2), Track::Raw, &[])));
}
