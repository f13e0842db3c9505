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
fn a_client_does_not_resume_at_a_node_that_no_peer_answers_until_that_has_lasted_long() {
    let mut bench = Bench::new(2);
    bench.silent = Some(0);
    bench.connect(1, 1, lasting("press"));
    bench.wait(5);
    assert_eq!(bench.closed, [(1, Closing::Unavailable)]);

    bench.wait(16);
    bench.connect(1, 2, lasting("press"));
    bench.wait(1);
    assert!(matches!(bench.answers.last(), Some((2, Answer::ConnAck { .. }))), "{:?}", bench.answers);
}

#[test]
fn a_new_subscription_at_qos_2_does_not_get_what_a_slow_peer_had_before() {
    let mut bench = Bench::new(2);
    bench.connect(0, 1, lasting("press"));
    bench.silent = Some(0);
    bench.publish(0, 1, message("orders", "start", 2));
    bench.connect(1, 2, clean("screen"));
    bench.subscribe(1, 2, "orders", at_qos(2));
    bench.wait(3);
    bench.silent = None;
    bench.wait(2);
    assert_eq!(bench.topics_at(2), [""; 0]);
    bench.publish(0, 1, message("orders", "stop", 1));
    assert_eq!(bench.topics_at(2), ["orders"]);
}

#[test]
fn a_new_subscription_at_qos_2_waits_for_one_peer_where_one_knows_all() {
    let mut bench = Bench::new(3);
    for node in 0..3 {
        let members: std::collections::BTreeSet<_> = (0..3).filter(|peer| *peer != node).map(origin).collect();
        bench.feed(node, Input::Site(Site { up: members.clone(), members, copies: 1, always_waits: true }));
    }
    bench.connect(0, 1, lasting("press"));
    bench.wait(2);
    bench.silent = Some(2);
    bench.publish(0, 1, message("orders", "start", 2));
    bench.connect(2, 2, clean("screen"));
    bench.subscribe(2, 2, "orders", at_qos(2));
    bench.wait(3);
    bench.silent = None;
    bench.wait(2);
    assert_eq!(bench.topics_at(2), [""; 0]);
    bench.publish(0, 1, message("orders", "stop", 1));
    assert_eq!(bench.topics_at(2), ["orders"]);
}

#[test]
fn a_node_that_stood_still_does_not_publish_what_its_client_has_resent_elsewhere() {
    let mut bench = Bench::new(2);
    bench.connect(0, 1, lasting("press"));
    bench.connect(1, 2, lasting("screen"));
    bench.subscribe(1, 2, "orders", at_qos(1));

    bench.silent = Some(0);
    bench.sees(1, &[]);
    bench.time.now = bench.time.now.after(Span::from_secs(5));
    bench.connect(1, 3, lasting("press"));
    bench.publish(1, 3, message("orders", "start", 2));
    assert_eq!(bench.topics_at(2), ["orders"]);

    bench.publish(0, 1, message("orders", "start", 2));
    bench.silent = None;
    bench.sees(1, &[0]);
    bench.wait(4);
    assert_eq!(bench.closed, [(1, Closing::TakenOver)]);
    assert_eq!(bench.topics_at(2), [""; 0]);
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

#[test]
fn a_member_gets_a_message_once_that_two_nodes_have_dealt_to_it() {
    let mut bench = Bench::new(2);
    bench.connect(1, 1, lasting("worker"));
    bench.subscribe(1, 1, "$share/g/jobs", at_qos(2));
    bench.lose(1, 1);
    bench.connect(1, 2, clean("planner"));
    bench.publish(1, 2, message("jobs", "1", 2));
    bench.wait(2);

    deal_again(&mut bench.nodes[0]);
    bench.wait(2);
    bench.connect(1, 3, lasting("worker"));
    bench.wait(2);
    let [(id, ..)] = bench.got(3)[..] else { panic!("it must get the message once") };
    bench.send(1, 3, FromClient::PubRec(id));
    bench.send(1, 3, FromClient::PubComp(id));
    bench.wait(2);
    assert!(bench.got(3).is_empty());
    assert_eq!(bench.nodes[1].tables.groups.hands(), []);
}

#[test]
fn a_message_on_its_way_is_not_sent_again_when_the_deputy_deals_it_anew() {
    let mut bench = Bench::new(2);
    bench.connect(1, 1, lasting("worker"));
    bench.subscribe(1, 1, "$share/g/jobs", at_qos(2));
    bench.connect(1, 2, clean("planner"));
    bench.publish(1, 2, message("jobs", "1", 2));
    bench.wait(2);
    let [(id, ..)] = bench.got(1)[..] else { panic!("it must get the message") };

    let first = deal_again(&mut bench.nodes[0]);
    bench.nodes[0].retract([first]);
    bench.wait(2);
    bench.send(1, 1, FromClient::PubRec(id));
    bench.send(1, 1, FromClient::PubComp(id));
    bench.wait(2);
    assert!(bench.got(1).is_empty());
    assert_eq!(bench.nodes[1].tables.groups.hands(), []);
}

#[test]
fn a_group_gets_a_message_once_that_its_publisher_has_resent_at_another_node() {
    let mut bench = Bench::new(3);
    let sees = |bench: &mut Bench, node: usize, up: &[usize]| {
        let members = (0..3).filter(|peer| *peer != node).map(origin).collect();
        let up = up.iter().copied().filter(|peer| *peer != node).map(origin).collect();
        bench.feed(node, Input::Site(Site { members, up, copies: 1, always_waits: true }));
    };
    (0..3).for_each(|node| sees(&mut bench, node, &[0, 1, 2]));
    bench.connect(2, 1, lasting("worker"));
    bench.subscribe(2, 1, "$share/g/jobs", at_qos(2));
    bench.connect(0, 2, lasting("planner"));
    bench.wait(2);
    bench.silent = Some(0);
    bench.publish(0, 2, message("jobs", "1", 2));

    (1..3).for_each(|node| sees(&mut bench, node, &[1, 2]));
    bench.connect(1, 3, lasting("planner"));
    let again =
        Publish { id: 1, is_resent: true, message: message("jobs", "1", 2), fingerprint: 1, is_telemetry: false };
    bench.send(1, 3, FromClient::Publish(again));
    bench.wait(2);
    let [(id, ..)] = bench.got(1)[..] else { panic!("it must get the message") };
    bench.send(2, 1, FromClient::PubRec(id));
    bench.send(2, 1, FromClient::PubComp(id));

    bench.silent = None;
    (1..3).for_each(|node| sees(&mut bench, node, &[0, 1, 2]));
    bench.wait(5);
    assert!(bench.got(1).is_empty());
    assert_eq!(bench.nodes[2].tables.groups.hands(), []);
}

/// Deals the only open message once more. Returns its first deal.
fn deal_again(deputy: &mut Broker) -> Stamp {
    let (filter, member) = deputy.tables.groups.hands().remove(0);
    let first = deputy.tables.groups.dealt_to(&filter, &member)[0];
    let message = deputy.tables.groups.deal(first).unwrap().message;
    assert!(deputy.deal(message, &filter, None));
    first
}

#[test]
fn a_node_with_an_empty_disk_that_may_continue_alone_waits_a_while_for_its_peers() {
    let mut bench = Bench::new(2);
    let log = LogId { node: origin(0), lineage: 2, start: 1 };
    bench.nodes[0] = Broker::start(settings(), Box::new(Unlimited), log, Stored::default(), bench.time);
    bench.silent = Some(1);
    bench.sees(0, &[]);
    bench.connect(0, 1, lasting("screen"));
    bench.wait(10);
    assert_eq!(bench.closed, [(1, Closing::Unavailable)]);
    bench.connect(0, 2, lasting("screen"));
    assert_eq!(bench.answers.last(), Some(&(2, Answer::ConnAck { is_present: false })));
}

#[test]
fn a_node_with_an_empty_disk_keeps_the_sessions_of_peers_that_are_down() {
    let mut bench = Bench::new(2);
    bench.connect(1, 1, lasting("screen"));
    bench.lose(1, 1);
    let log = LogId { node: origin(0), lineage: 2, start: 1 };
    bench.nodes[0] = Broker::start(settings(), Box::new(Unlimited), log, Stored::default(), bench.time);
    let site = Site { members: [origin(1)].into(), copies: 1, always_waits: true, ..Site::default() };
    bench.silent = Some(1);
    bench.feed(0, Input::Site(site.clone()));
    bench.connect(0, 2, lasting("screen"));
    bench.wait(5);
    assert_eq!(bench.closed, [(2, Closing::Unavailable)]);

    bench.silent = None;
    bench.feed(0, Input::Site(Site { up: [origin(1)].into(), ..site }));
    bench.connect(0, 3, lasting("screen"));
    bench.wait(2);
    assert_eq!(bench.answers.last(), Some(&(3, Answer::ConnAck { is_present: true })));
}

#[test]
fn after_a_snapshot_with_memory_the_messages_of_both_pasts_arrive_once() {
    // The clock was set back with the node, or is right.
    for wall in [Timestamp(1000), Timestamp(3000)] {
        assert_eq!(topics_after_snapshot(wall), ["lost/1", "lost/2", "lost/3", "new"], "{wall:?}");
    }
}

fn topics_after_snapshot(wall: Timestamp) -> Vec<String> {
    let [mut bench, mut snapshot] = [(); 2].map(|()| {
        let mut bench = Bench::new(2);
        bench.connect(1, 1, Connect { expiry: Span::from_secs(900), ..lasting("screen") });
        bench.subscribe(1, 1, "#", at_qos(1));
        bench.lose(1, 1);
        bench.connect(0, 2, clean("press"));
        bench.wait(2);
        bench
    });
    bench.time.wall = Timestamp(2000);
    for topic in ["lost/1", "lost/2", "lost/3"] {
        bench.publish(0, 2, message(topic, "", 1));
    }
    bench.wait(2);
    bench.time.wall = wall;
    bench.nodes[0] = snapshot.nodes.remove(0);
    bench.silent = Some(0);
    bench.publish(0, 2, message("new", "", 1));
    bench.silent = None;
    bench.wait(30);
    bench.connect(1, 3, lasting("screen"));
    bench.topics_at(3)
}
