//! The bytes that peers send. The facts in them are encoded as on disk.

use proptest::prelude::*;

use super::*;

/// What a peer sends after [`missed`].
const GOLDEN: &[u8] = include_bytes!("../../../../../tests/golden/state/broker_frame_with_turn.bin");
/// The same from version 0.4.
const EARLIER: &[u8] = include_bytes!("../../../../../tests/golden/state/broker_frame.bin");

/// The first frame with which node 1 learns of a session, a group, a will, and waiting and retained messages.
fn missed() -> Bytes {
    let mut bench = Bench::new(2);
    bench.silent = Some(1);
    bench.sees(0, &[]);
    bench.connect(0, 1, lasting("screen"));
    bench.subscribe(0, 1, "orders", at_qos(2));
    bench.subscribe(0, 1, "$share/workers/jobs", at_qos(1));
    bench.connect(0, 2, with_will(3));
    bench.publish(0, 2, message("jobs", "a", 1));
    bench.publish(0, 2, retained("recipe", "b"));
    bench.publish(0, 2, message("orders", "c", 2));
    bench.lose(0, 1);
    bench.frames.clear();
    bench.silent = None;
    bench.sees(0, &[1]);
    bench.wait(1);
    bench.frames.into_iter().max_by_key(Bytes::len).expect("the peer is up again")
}

/// A site whose node 1 has got the frame, and then loses its peer.
fn after(frame: &[u8]) -> Option<Bench> {
    let mut bench = Bench::new(2);
    // It reconnects to the sender, because a running node does not change its version.
    bench.silent = Some(0);
    bench.feed(1, Input::Site(Site::default()));
    bench.sees(1, &[0]);
    for input in Receiver::default().receive(frame, bench.time.now).ok()? {
        bench.feed(1, input);
    }
    bench.sees(1, &[]);
    bench.wait(1);
    bench.connect(1, 1, lasting("screen"));
    Some(bench)
}

#[test]
fn a_frame_keeps_its_bytes_and_its_meaning() {
    assert_eq!(missed(), GOLDEN);
    for frame in [GOLDEN, EARLIER] {
        let mut bench = after(frame).expect("it is well-formed");
        bench.send(1, 1, FromClient::PubComp(32_768));
        assert!(bench.topics_at(1).contains(&"orders".to_owned()));
        assert!(bench.nodes[1].retained("recipe").is_some());
    }
}

#[test]
fn a_part_of_a_frame_is_malformed() {
    assert!((0..GOLDEN.len()).all(|length| after(&GOLDEN[..length]).is_none()));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    #[test]
    fn a_node_keeps_serving_after_a_changed_frame(changes in prop::collection::vec((0..GOLDEN.len(), any::<u8>()), 1..4)) {
        let mut frame = GOLDEN.to_vec();
        changes.into_iter().for_each(|(at, byte)| frame[at] = byte);
        if let Some(mut bench) = after(&frame) {
            bench.wait(20);
            bench.connect(1, 2, clean("newcomer"));
            bench.subscribe(1, 2, "news", at_qos(0));
            bench.publish(1, 2, message("news", "d", 0));
            prop_assert_eq!(bench.topics_at(2), ["news"]);
        }
    }
}
