//! Nodes that lack the peers for which acknowledgements wait.

use super::*;

/// Node 0 in a site of two, with a link to its peer.
fn pair(continues_alone: bool) -> Bench {
    let settings = Settings { me: journal_id(0), replicas: 1, is_awaited: true, continues_alone, seed: 0 };
    let mut bench = Bench { machine: Replication::new(settings, Seq(0), [Seq(0); 2], []), now: Mono(0) };
    bench.tell(Input::Members(vec![node(0), node(1)]));
    bench.tell(Input::Peers { count: 1, is_reduced: false });
    bench.tell(Input::PeerUp(node(1)));
    bench
}

/// The last record that may be acknowledged after these effects.
fn acknowledged(effects: &[Effect]) -> Option<u64> {
    effects.iter().rev().find_map(|effect| match effect {
        Effect::Confirmed { head } | Effect::Released { head } => Some(head.0),
        _ => None,
    })
}

#[test]
fn a_node_continues_alone_after_seconds_and_waits_again_when_its_peer_is_back() {
    let mut bench = pair(true);
    assert_eq!(acknowledged(&bench.commit(10)), None);
    bench.tell(Input::PeerDown(node(1)));
    assert_eq!(acknowledged(&bench.later(100)), None);
    assert_eq!(acknowledged(&bench.later(ms(ALONE_AFTER) - 1)), None);
    assert_eq!(acknowledged(&bench.later(1)), Some(10));
    assert_eq!(acknowledged(&bench.commit(5000)), Some(5000));
    assert_eq!(bench.machine.awaited_peers(), 0);

    bench.tell(Input::PeerUp(node(1)));
    assert_eq!(acknowledged(&bench.commit(5001)), None);
    bench.stored(1, Track::Results, 5001, 5001);
    let effects = bench.stored(1, Track::Raw, 5001, 5001);
    assert_eq!(effects, [Effect::Released { head: Seq(5001) }], "it does not wait for the copies of earlier records");
}

#[test]
fn a_peer_that_stores_nothing_counts_as_missing() {
    let mut bench = pair(true);
    bench.commit(10);
    assert_eq!(acknowledged(&bench.later(ms(STALLED_AFTER))), None);
    assert_eq!(acknowledged(&bench.later(ms(ALONE_AFTER))), Some(10));
}

#[test]
fn a_node_that_must_wait_does_so_until_its_peer_is_removed() {
    let mut bench = pair(false);
    bench.tell(Input::PeerDown(node(1)));
    bench.commit(10);
    bench.later(100);
    assert_eq!(acknowledged(&bench.later(3_600_000)), None);
    assert_eq!(acknowledged(&bench.tell(Input::Peers { count: 0, is_reduced: false })), None, "no peer has joined yet");
    assert_eq!(acknowledged(&bench.tell(Input::Peers { count: 0, is_reduced: true })), Some(10));
}

#[test]
fn a_node_that_begins_to_wait_does_so_only_for_later_records() {
    let mut bench = pair(false);
    bench.machine.settings.is_awaited = false;
    bench.commit(10);
    assert_eq!(acknowledged(&bench.tell(Input::AckBecameAuto)), Some(10));
    assert_eq!(acknowledged(&bench.commit(11)), None);
    assert!(bench.machine.holds_acknowledgements());
    bench.stored(1, Track::Results, 11, 11);
    assert_eq!(acknowledged(&bench.stored(1, Track::Raw, 11, 11)), Some(11));
}
