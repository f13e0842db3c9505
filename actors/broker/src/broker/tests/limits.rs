//! What the broker refuses, and what it does not write.

use millpond_core::limits::{MQTT_QUEUE_MAX, MQTT_SUBSCRIPTIONS_MAX};

use super::*;

#[test]
fn a_lone_node_writes_nothing_for_clients_with_clean_sessions() {
    let mut bench = Bench::new(1);
    bench.connect(0, 1, clean("press"));
    bench.connect(0, 2, clean("screen"));
    bench.subscribe(0, 2, "force", at_qos(1));
    bench.publish(0, 1, message("force", "7", 1));
    bench.publish(0, 1, message("unwanted", "7", 1));
    [1, 2].into_iter().for_each(|id| bench.lose(0, id));
    bench.wait(5);
    assert_eq!((bench.topics_at(2), bench.writes), (vec!["force".to_owned()], 0));
    assert!(bench.nodes[0].tables.sessions.is_empty());
}

#[test]
fn a_site_does_not_wait_for_a_disk_when_a_clean_client_connects() {
    let mut bench = Bench::new(3);
    let before = bench.writes;
    bench.connect(0, 1, clean("screen"));
    bench.subscribe(0, 1, "force", at_qos(1));
    assert_eq!((bench.answers.len(), bench.writes), (2, before));
    assert!(bench.nodes[2].is_wanted("force"));
}

#[test]
fn a_client_that_does_not_acknowledge_gets_its_receive_maximum_and_later_all_in_order() {
    let mut bench = Bench::with(1, &Settings { session_messages_max: 100_000, ..settings() });
    bench.connect(0, 1, clean("screen"));
    bench.subscribe(0, 1, "#", at_qos(1));
    let topics = Vec::from_iter((0..MQTT_QUEUE_MAX + 100).map(|number| number.to_string()));
    topics.iter().for_each(|topic| bench.publish(0, 1, message(topic, "1", 1)));
    let mut arrived = Vec::new();
    while let some @ [_, ..] = &bench.got(1)[..] {
        assert!(some.len() <= 10);
        for (id, _, outgoing) in some {
            arrived.push(outgoing.message.topic.to_string());
            bench.send(0, 1, FromClient::PubAck(*id));
        }
    }
    assert_eq!(arrived, topics);
}

#[test]
fn messages_beyond_a_limit_are_dropped_and_counted() {
    let few_bytes = Settings { session_bytes_max: 10, ..settings() };
    let few_in_all = Settings { session_messages_max: 1000, messages_max: 120, ..settings() };
    for (settings, kept) in [(settings(), 100), (few_bytes, 5), (few_in_all, 113)] {
        let mut bench = Bench::with(1, &settings);
        bench.connect(0, 1, lasting("historian"));
        bench.subscribe(0, 1, "a", at_qos(1));
        bench.lose(0, 1);
        bench.connect(0, 2, clean("press"));
        (0..150).for_each(|_| bench.publish(0, 2, message("a", "1", 1)));
        let state = bench.nodes[0].session(&client("historian")).unwrap();
        assert_eq!((state.waiting.0, state.dropped, bench.nodes[0].counts().dropped), (kept, 150 - kept, 150 - kept));
    }
}

#[test]
fn subscriptions_of_a_client_are_bounded() {
    let mut bench = Bench::new(2);
    bench.connect(0, 1, lasting("scada"));
    (0..=MQTT_SUBSCRIPTIONS_MAX).for_each(|number| bench.subscribe(0, 1, &number.to_string(), at_qos(1)));
    assert_eq!(bench.answers.last(), Some(&(1, Answer::Subscribed(1, vec![false]))));
    bench.subscribe(0, 1, "0", at_qos(0));
    assert_eq!(bench.answers.last(), Some(&(1, Answer::Subscribed(1, vec![true]))));
    assert_eq!(bench.nodes[1].subscription_count(), MQTT_SUBSCRIPTIONS_MAX);
}

#[test]
fn vectors_do_not_grow_with_every_start() {
    let mut bench = Bench::new(2);
    for start in 2..30 {
        let log = LogId { node: origin(0), lineage: 1, start };
        bench.nodes[0] = Broker::start(settings(), Box::new(Unlimited), log, Stored::default(), bench.time);
        bench.sees(0, &[1]);
        bench.connect(0, start, lasting("press"));
        bench.publish(0, start, retained(&start.to_string(), "1"));
        bench.wait(3);
    }
    assert!(bench.nodes[1].vector().heads().count() <= 5, "{:?}", bench.nodes[1].vector());
    assert_eq!(bench.nodes[1].retained_count(), 28);
}
