use proptest::prelude::*;

use super::{ClockBasis::*, Evidence::*, *};

const NOW: Mono = Mono(100_000_000_000);
const HOURS: i64 = 7200;

/// The present on a clock that is so many seconds ahead.
fn at(error: i64) -> Timestamp {
    Timestamp::from_millis(1_797_600_000_000 + 1000 * error)
}

fn by(seconds: i64) -> Span {
    Span::from_secs(seconds)
}

fn hear(judge: &mut Judge, witness: Witness, error: i64, basis: ClockBasis) {
    judge.hear(NOW, witness, NOW, ClockReading { wall_ms: at(error).as_millis(), basis });
}

fn with_peers(errors: &[i64]) -> Judge {
    let mut judge = Judge::default();
    for (number, error) in (0..).zip(errors) {
        hear(&mut judge, Witness::Peer(Origin([number; 16])), *error, Free);
    }
    judge
}

fn with_devices(mut judge: Judge, error: i64) -> Judge {
    for ago in [20, 0] {
        for device in ["oven", "press", "saw"] {
            judge.devices.hear(Mono(NOW.0 - by(ago).0 as u64), device, at(error - ago));
        }
    }
    judge
}

fn time(mut judge: Judge, error: i64) -> TrustedTime {
    judge.time(NOW, at(error), || false)
}

#[test]
fn a_node_without_witnesses_cannot_tell() {
    assert_eq!(time(with_peers(&[]), HOURS).verdict, Verdict::Unknown);
}

#[test]
fn two_clocks_that_agree_outvote_a_third() {
    let wrong = time(with_peers(&[0, 0]), -HOURS);
    assert!(wrong.verdict.message().starts_with("the clock is 2 h behind other nodes: "));
    assert_eq!([wrong.proven, wrong.earliest, wrong.latest], [at(-HOURS), at(0), at(0)]);
    assert_eq!(time(with_peers(&[0, -HOURS]), 0).verdict, Verdict::Confirmed(Peers));
}

#[test]
fn deadlines_follow_the_majority_also_within_the_tolerance() {
    assert_eq!([2, 30].map(|error| time(with_peers(&[0, 0]), error).latest), [at(2), at(0)]);
}

#[test]
fn both_nodes_of_a_pair_that_disagrees_have_the_same_range() {
    for (own, peer) in [(0, HOURS), (HOURS, 0)] {
        let time = time(with_peers(&[peer]), own);
        assert_eq!(
            (time.verdict, time.earliest, time.latest),
            (Verdict::Disputed(Peers, by(peer - own)), at(0), at(HOURS))
        );
    }
}

#[test]
fn devices_decide_between_two_nodes() {
    assert_eq!(time(with_devices(with_peers(&[-HOURS]), 0), 0).verdict, Verdict::Confirmed(Devices));
    assert_eq!(time(with_devices(with_peers(&[0]), 0), -HOURS).verdict, Verdict::Wrong(Peers, by(HOURS)));
}

#[test]
fn a_time_server_outweighs_any_number_of_free_clocks() {
    assert_eq!(with_peers(&[HOURS; 5]).time(NOW, at(0), || true).verdict, Verdict::Confirmed(TimeServer));
}

#[test]
fn nodes_that_have_lost_their_time_together_do_not_outvote_their_cloud() {
    for (basis, verdict) in
        [(Free, Verdict::Disputed(Cloud, by(HOURS))), (Synchronized, Verdict::Wrong(Cloud, by(HOURS)))]
    {
        let mut judge = with_peers(&[-HOURS; 4]);
        hear(&mut judge, Witness::Cloud("cloud".into()), 0, basis);
        assert_eq!(time(judge, -HOURS).verdict, verdict);
    }
}

#[test]
fn devices_get_their_readings_accepted_and_make_no_login_expire() {
    let time = time(with_devices(with_peers(&[0]), HOURS), 0);
    assert_eq!((time.verdict, time.horizon(), time.latest), (Verdict::Disputed(Devices, by(HOURS)), at(HOURS), at(0)));
}

#[test]
fn late_readings_dispute_only_a_clock_that_has_leapt() {
    assert_eq!(time(with_devices(with_peers(&[]), -HOURS), 0).verdict, Verdict::Unknown);
    let mut judge = with_devices(with_peers(&[]), 0);
    judge.set_past(zero_of(NOW, at(-10)));
    assert_eq!(time(judge, HOURS).verdict, Verdict::Disputed(Devices, by(-HOURS)));
}

#[test]
fn a_clock_that_was_set_back_revives_no_login_and_has_no_vote() {
    let mut judge = Judge::default();
    judge.set_past(zero_of(NOW, at(0)));
    hear(&mut judge, Witness::Peer(Origin([1; 16])), -HOURS, SetBack);
    let time = time(judge, -HOURS);
    assert_eq!((time.verdict, time.basis, time.latest), (Verdict::Disputed(OwnPast, by(HOURS)), SetBack, at(0)));
}

#[test]
fn a_doubt_ends_with_the_peer_that_has_caused_it() {
    let mut judge = with_peers(&[HOURS]);
    let doubts = [0, 20, 40].map(|second| {
        judge.time(NOW.after(by(second)), at(second), || false);
        judge.has_lasting_doubt(NOW.after(by(second)))
    });
    assert_eq!(doubts, [false, true, false]);
}

proptest! {
    #[test]
    fn a_majority_of_right_clocks_gives_the_right_time(own in -9..9i64, mut peers in prop::collection::vec(-9..9i64, 0..5)) {
        peers.extend(vec![0; peers.len() + 2]);
        let time = time(with_peers(&Vec::from_iter(peers.iter().map(|error| error * HOURS))), own * HOURS);
        prop_assert_eq!((time.earliest, time.latest, time.verdict.doubt().is_some()), (at(0), at(0), own != 0));
    }

    #[test]
    fn the_times_are_in_order_whatever_witnesses_send(wall: i64, readings: [i64; 3]) {
        let mut judge = Judge::default();
        for (number, wall_ms) in (0..).zip(readings) {
            judge.hear(NOW, Witness::Peer(Origin([number; 16])), NOW, ClockReading { wall_ms, basis: Free });
        }
        let time = judge.time(NOW, Timestamp(wall), || false);
        prop_assert!(time.proven <= time.earliest && time.earliest <= time.latest, "{}", time.verdict.message());
    }
}
