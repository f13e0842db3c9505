//! Nodes that are silent, cut off or lost, and messages that stay at their node.

use super::*;
use crate::Reach;

#[test]
fn a_message_at_qos_0_reaches_a_peer_without_a_write() {
    let mut bench = Bench::new(2);
    bench.connect(0, 1, lasting("press"));
    bench.connect(1, 2, lasting("screen"));
    bench.subscribe(1, 2, "force", at_qos(1));
    let before = bench.nodes[0].vector().clone();
    bench.publish(0, 1, message("force", "7", 0));
    assert_eq!(bench.topics_at(2), ["force"]);
    assert_eq!(*bench.nodes[0].vector(), before);
}

#[test]
fn a_client_is_refused_while_its_former_node_is_up_and_silent() {
    let mut bench = Bench::new(2);
    bench.connect(0, 1, lasting("press"));
    bench.silent = Some(0);
    bench.connect(1, 2, lasting("press"));
    bench.wait(5);
    assert_eq!(bench.closed, [(2, Closing::Unavailable)]);

    bench.sees(1, &[]);
    bench.connect(1, 3, lasting("press"));
    assert_eq!(bench.answers.last(), Some(&(3, Answer::ConnAck { is_present: true })));
}

#[test]
fn an_outnumbered_node_publishes_the_wills_of_others_only_after_five_minutes() {
    let mut bench = Bench::new(3);
    bench.connect(1, 1, with_will(0));
    bench.sees(0, &[]);
    bench.silent = Some(0);
    bench.wait(299);
    assert_eq!(bench.nodes[0].retained("status"), None);
    bench.wait(2);
    assert!(bench.nodes[0].retained("status").is_some());
}

#[test]
fn a_node_that_a_peer_still_reaches_is_not_taken_for_down() {
    let mut bench = Bench::new(3);
    bench.connect(2, 1, with_will(0));
    bench.sees(0, &[1]);
    bench.sees(2, &[1]);
    bench.wait(60);
    assert_eq!(bench.closed, []);
}

#[test]
fn an_expired_session_is_deleted_without_a_lost_member_in_the_end() {
    let mut bench = Bench::new(2);
    bench.connect(0, 1, lasting("press"));
    bench.sees(0, &[]);
    bench.silent = Some(1);
    bench.lose(0, 1);
    bench.wait(1000);
    assert_eq!(bench.nodes[0].tables.sessions.len(), 1);
    bench.wait(11);
    assert_eq!(bench.nodes[0].tables.sessions.len(), 0);
}

#[test]
fn messages_on_local_topics_stay_at_their_node() {
    let mut bench = Bench::new(2);
    for (node, id, connect) in [(0, 1, clean("press")), (0, 2, lasting("near")), (1, 3, lasting("far"))] {
        bench.connect(node, id, connect);
        bench.subscribe(node, id, "#", at_qos(1));
    }
    for message in [message("local/a", "1", 0), message("local/b", "1", 1), retained("local/c", "1")] {
        bench.publish(0, 1, message);
    }
    assert_eq!(bench.topics_at(2), ["local/a", "local/b", "local/c"]);
    assert_eq!(bench.topics_at(3), [""; 0]);
    assert!(bench.nodes[0].retained("local/c").is_some() && bench.nodes[1].retained("local/c").is_none());
}

#[test]
fn what_each_node_publishes_reaches_each_session_and_each_group_once() {
    let mut bench = Bench::new(2);
    for (node, id) in [(0, 1), (1, 2)] {
        bench.connect(node, id, lasting(&format!("screen-{id}")));
        bench.subscribe(node, id, "panes", at_qos(1));
        bench.connect(node, id + 2, lasting(&format!("worker-{id}")));
        bench.subscribe(node, id + 2, "$share/g/panes", at_qos(1));
    }
    for node in [0, 1] {
        bench.feed(node, Input::Own(message("panes", "1", 1), Reach::EachNode));
    }
    assert_eq!([1, 2].map(|id| bench.got(id).len()), [1, 1]);
    assert_eq!(bench.got(3).len() + bench.got(4).len(), 1);
}

#[test]
fn messages_pass_through_a_third_node_while_a_link_is_broken() {
    let mut bench = Bench::new(3);
    bench.connect(2, 1, lasting("screen"));
    bench.subscribe(2, 1, "orders", at_qos(1));
    bench.connect(0, 2, clean("planner"));
    bench.sees(0, &[1]);
    bench.sees(2, &[1]);
    bench.publish(0, 2, message("orders", "1", 1));
    assert_eq!(bench.topics_at(1), ["orders"]);
}

#[test]
fn a_backlog_of_many_frames_arrives_whole() {
    let mut bench = Bench::with(2, &Settings { session_bytes_max: 1 << 30, ..settings() });
    bench.connect(1, 1, Connect { receive_max: 100, ..lasting("screen") });
    bench.subscribe(1, 1, "pictures", at_qos(1));
    bench.connect(0, 2, clean("camera"));
    bench.silent = Some(0);
    for _ in 0..20 {
        bench.publish(0, 2, Message::new("pictures", vec![0; 200_000].into(), 1, false));
    }
    bench.silent = None;
    bench.wait(1);
    assert_eq!(bench.got(1).len(), 20);
}
