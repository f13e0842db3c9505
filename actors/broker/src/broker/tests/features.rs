//! The options of MQTT.

use super::*;
use crate::Deadline;

#[test]
fn no_local_keeps_a_clients_own_messages_from_it() {
    let mut bench = Bench::new(1);
    bench.connect(0, 1, lasting("bridge"));
    bench.connect(0, 2, lasting("press"));
    bench.subscribe(0, 1, "#", Options { no_local: true, ..at_qos(1) });
    for qos in [0, 1] {
        bench.publish(0, 1, message("own", "1", qos));
        bench.publish(0, 2, message("other", "1", qos));
    }
    assert_eq!(bench.topics_at(1), ["other", "other"]);
}

#[test]
fn a_subscription_brings_the_retained_messages_that_are_not_deleted() {
    let mut bench = Bench::new(2);
    bench.connect(0, 1, lasting("press"));
    for (topic, payload) in [("a", "1"), ("a/b", "1"), ("a/c", "1"), ("ab", "1"), ("a/c", "")] {
        bench.publish(0, 1, retained(topic, payload));
    }
    bench.connect(1, 2, lasting("screen"));
    bench.subscribe(1, 2, "a/#", at_qos(1));
    assert_eq!(bench.topics_at(2), ["a", "a/b"]);
    bench.wait(4);
    assert_eq!(bench.nodes[1].tables.retained.of("a/c").count(), 0);
}

#[test]
fn a_message_comes_once_with_all_that_overlapping_subscriptions_ask_for() {
    let mut bench = Bench::new(1);
    bench.connect(0, 1, lasting("screen"));
    bench.subscribe(0, 1, "a/#", Options { id: 7, retain_as_published: true, ..at_qos(0) });
    bench.subscribe(0, 1, "a/+", Options { id: 8, ..at_qos(1) });
    bench.publish(0, 1, Message { retain: true, ..message("a/b", "1", 2) });
    let [(_, _, Outgoing { message, subscription_ids })] = &bench.got(1)[..] else { panic!("not one message") };
    assert_eq!((message.qos, message.retain, &subscription_ids[..]), (1, true, &[7, 8][..]));
}

#[test]
fn retain_handling_says_when_retained_messages_come() {
    let mut bench = Bench::new(1);
    bench.connect(0, 1, clean("screen"));
    bench.publish(0, 1, retained("a", "1"));
    for (filter, retain_handling, count) in [("a", 2, 0), ("a", 1, 0), ("+", 1, 1), ("+", 0, 1)] {
        let subscribe = Subscribe { filter: filter.into(), options: at_qos(0), retain_handling };
        bench.send(0, 1, FromClient::Subscribe(1, vec![subscribe]));
        assert_eq!(bench.got(1).len(), count, "{filter} with {retain_handling}");
    }
}

#[test]
fn a_rare_retained_message_is_found_among_many() {
    let mut bench = Bench::new(1);
    bench.connect(0, 1, clean("screen"));
    (0..10_000).for_each(|number| bench.publish(0, 1, retained(&format!("{number}/other"), "1")));
    bench.publish(0, 1, retained("z/wanted", "1"));
    bench.subscribe(0, 1, "+/wanted", at_qos(0));
    assert_eq!(bench.topics_at(1), ["z/wanted"]);
}

#[test]
fn what_was_not_acknowledged_is_resent_at_another_node_with_its_identifier() {
    let mut bench = Bench::new(2);
    bench.connect(0, 1, lasting("screen"));
    bench.publish(0, 1, Message { qos: 1, ..retained("b", "1") });
    bench.subscribe(0, 1, "+", at_qos(1));
    bench.publish(0, 1, message("a", "1", 1));
    let first = bench.got(1);
    bench.connect(1, 2, lasting("screen"));
    let again = bench.got(2);
    assert_eq!(again[0], (first[1].0, true, first[1].2.clone()));
    assert_eq!(again[1].2, first[0].2, "the retained message");
}

#[test]
fn expired_messages_are_not_sent_and_do_not_stay_retained() {
    let mut bench = Bench::new(2);
    bench.connect(0, 1, lasting("screen"));
    bench.subscribe(0, 1, "#", at_qos(1));
    bench.lose(0, 1);
    bench.connect(1, 2, clean("planner"));
    for (topic, seconds) in [("short", 2), ("long", 9)] {
        let expires = Some(Deadline::at(bench.time.now.after(Span::from_secs(seconds))));
        bench.publish(1, 2, Message { expires, retain: true, ..message(topic, "1", 1) });
    }
    bench.wait(4);
    bench.connect(0, 3, lasting("screen"));
    assert_eq!(bench.topics_at(3), ["long"]);
    assert_eq!(bench.nodes[1].retained_count(), 1);
}

#[test]
fn a_message_that_arrives_while_its_subscriber_leaves_is_not_sent_and_can_expire() {
    for qos in [1, 2] {
        let mut bench = Bench::new(2);
        bench.connect(0, 1, lasting("screen"));
        bench.subscribe(0, 1, "#", at_qos(qos));
        bench.connect(1, 2, clean("planner"));
        bench.closing = Some(1);
        for (topic, seconds) in [("short", 2), ("long", 9)] {
            let expires = Some(Deadline::at(bench.time.now.after(Span::from_secs(seconds))));
            bench.publish(1, 2, Message { expires, ..message(topic, "1", qos) });
            bench.send(1, 2, FromClient::PubRel(1));
        }
        bench.lose(0, 1);
        bench.wait(4);
        bench.connect(0, 3, lasting("screen"));
        let got = bench.got(3).into_iter().map(|(_, is_resent, outgoing)| (outgoing.message.topic, is_resent));
        assert_eq!(Vec::from_iter(got), [("long".into(), false)], "QoS {qos}");
    }
}

#[test]
fn a_will_waits_for_its_delay_or_for_the_end_of_its_session() {
    for (delay, returns, due_after) in [(3, false, Some(3)), (3, true, None), (60, false, Some(10))] {
        let mut bench = Bench::new(2);
        bench.connect(1, 1, with_will(delay));
        bench.lose(1, 1);
        if returns {
            bench.connect(0, 2, lasting("press"));
        }
        let published = (1..20).find(|_| {
            bench.wait(1);
            bench.nodes[0].retained("status").is_some()
        });
        assert_eq!(published, due_after);
    }
    let mut bench = Bench::new(1);
    bench.connect(0, 1, with_will(3));
    bench.connect(0, 2, clean("press"));
    assert!(bench.nodes[0].retained("status").is_some());
}

#[test]
fn members_of_a_group_take_turns_and_leave_messages_to_each_other() {
    let mut bench = Bench::new(1);
    for id in [1, 2] {
        bench.connect(0, id, clean(&format!("worker-{id}")));
        bench.subscribe(0, id, "$share/g/jobs", at_qos(1));
    }
    (0..4).for_each(|_| bench.publish(0, 1, message("jobs", "1", 1)));
    assert_eq!([1, 2].map(|id| bench.got(id).len()), [2, 2]);
    bench.lose(0, 1);
    bench.wait(1);
    assert_eq!(bench.got(2).len(), 2);
}

/// MQTT-4.8.2-4, 4.8.2-5
#[test]
fn a_shared_message_of_qos_2_stays_with_a_member_that_is_away_or_ends_its_session() {
    let mut bench = Bench::new(1);
    bench.connect(0, 1, lasting("worker-1"));
    bench.subscribe(0, 1, "$share/g/jobs", at_qos(2));
    bench.connect(0, 2, lasting("worker-2"));
    bench.publish(0, 2, message("jobs", "1", 2));
    assert_eq!(bench.got(1).len(), 1);
    bench.subscribe(0, 2, "$share/g/jobs", at_qos(2));
    bench.lose(0, 1);
    bench.wait(2);
    assert_eq!(bench.got(2).len(), 0);
    bench.connect(0, 3, clean("worker-1"));
    bench.wait(2);
    assert_eq!(bench.got(2).len(), 0);
    assert_eq!(bench.nodes[0].tables.groups.hands(), []);
}

#[test]
fn a_message_waits_until_its_identifier_is_cleared() {
    for responds in [true, false] {
        let mut bench = Bench::new(1);
        bench.connect(0, 1, lasting("screen"));
        bench.subscribe(0, 1, "orders", at_qos(2));
        bench.lose(0, 1);
        bench.nodes[0].has_new_doubt = true;
        bench.connect(0, 2, lasting("screen"));
        bench.connect(0, 3, clean("planner"));
        bench.publish(0, 3, message("orders", "1", 2));
        assert!(matches!(bench.sent[..], [(2, Sending::PubRel(1))]));
        if responds {
            bench.send(0, 2, FromClient::PubComp(1));
        } else {
            bench.wait(5);
        }
        assert_eq!(bench.topics_at(2), ["orders"]);
    }
}

#[test]
fn one_login_inherits_the_session_of_an_earlier_version() {
    let mut bench = Bench::new(1);
    let earlier = Client::new("client".into(), "historian".into());
    bench.nodes[0].import_session(EarlierSession {
        client: earlier.clone(),
        connected: 0,
        keep_alive: Span::ZERO,
        expiry: Span::from_secs(60),
        expires: None,
        will: None,
        will_at: None,
        subscriptions: Vec::new(),
        received: Vec::new(),
    });
    for (id, login, is_present) in
        [(1, "user/historian", true), (2, "jwt/historian", false), (3, "user/historian", true)]
    {
        let client = bench.nodes[0].client_for(earlier.id(), &login.into(), Some(earlier.login()));
        let mut connect = Connect { client, ..lasting("client") };
        connect.caller.login = login.into();
        bench.connect(0, id, connect);
        assert_eq!(bench.answers.last(), Some(&(id, Answer::ConnAck { is_present })));
    }
}
