//! PUBLISH: its fields, its properties, and retained messages.

use millpond_api::{Publisher, Reach};

use super::*;

/// MQTT-3.3.1-4, 3.3.2-1, 3.3.2-2, 3.3.2-8, 3.3.2-13, 3.3.2-14, 3.3.2-19, 3.3.4-6, 3.6.1-1, 4.7.0-1, 4.7.3-1, 4.7.3-2
#[tokio::test]
async fn a_malformed_publish_ends_the_connection() {
    let served = Served::open();
    breaks(&served, b"\x36\x06\0\x01a\0\x01\0", &[0x81]).await;
    breaks(&served, b"\x30\x04\0\x01\xff\0", &[0x81]).await;
    breaks(&served, b"\x30\x05\0\x02a\0\0", &[0x81]).await;
    breaks(&served, b"\x30\x06\0\x03a/+\0", &[0x90]).await;
    breaks(&served, b"\x30\x03\0\0\0", &[0x82]).await;
    // Topic alias 0; a response topic that is not UTF-8, and one with a wildcard; a content type; a subscription
    // identifier.
    breaks(&served, b"\x30\x07\0\x01a\x03\x23\0\0", &[0x82, 0x94]).await;
    breaks(&served, b"\x30\x08\0\x01a\x04\x08\0\x01\xff", &[0x81]).await;
    breaks(&served, b"\x30\x08\0\x01a\x04\x08\0\x01#", &[0x81, 0x82, 0x90]).await;
    breaks(&served, b"\x30\x08\0\x01a\x04\x03\0\x01\xff", &[0x81]).await;
    breaks(&served, b"\x30\x06\0\x01a\x02\x0b\x01", &[0x81, 0x82]).await;
    breaks(&served, &[0x60, 2, 0, 1], &[0x81]).await;
}

/// MQTT-3.3.1-5, 3.3.1-6, 3.3.1-7, 3.3.1-8
#[tokio::test]
async fn the_last_retained_message_of_a_topic_is_kept() {
    let served = Served::open();
    let mut client = served.connect(Version::V5, "c").await;
    let retained = || served.store.retained().into_iter().map(|(_, payload)| payload).collect::<Vec<_>>();
    client.publish("a", 1, true, "one").await;
    client.publish("a", 2, true, "two").await;
    client.publish("a", 3, false, "passing").await;
    for _ in 0..3 {
        client.acknowledged().await;
    }
    assert_eq!(retained(), ["two"]);
    client.subscribe("a", 0).await;
    assert_eq!(&client.expect_publish().await.payload[..], b"two");
    client.publish("a", 4, true, "").await;
    assert!(client.expect_publish().await.payload.is_empty());
    client.acknowledged().await;
    assert_eq!(retained(), [""; 0]);
}

/// MQTT-3.3.1-9, 3.3.1-10, 3.3.1-11, 3.8.4-3, 3.8.4-4
#[tokio::test]
async fn retain_handling_decides_who_gets_retained_messages() {
    let served = Served::open();
    let mut client = served.connect(Version::V5, "c").await;
    client.publish("a", 1, true, "x").await;
    client.acknowledged().await;
    for (retain_handling, expected) in [(0, [true, true]), (1, [true, false]), (2, [false, false])] {
        let mut reader = served.connect(Version::V5, "reader").await;
        for is_sent in expected {
            let options = SubscribeOptions { retain_handling, ..SubscribeOptions::default() };
            reader.subscribe_with("a", options, Properties::default()).await;
            if is_sent {
                assert!(reader.expect_publish().await.retain);
            }
            reader.ping().await;
        }
    }
}

/// MQTT-3.3.1-12, 3.3.1-13, 3.3.2-3
#[tokio::test]
async fn the_retain_flag_is_passed_on_when_asked_for() {
    let served = Served::open();
    let mut client = served.connect(Version::V5, "c").await;
    for retain_as_published in [false, true] {
        let mut reader = served.connect(Version::V5, "reader").await;
        let options = SubscribeOptions { retain_as_published, retain_handling: 2, ..SubscribeOptions::default() };
        reader.subscribe_with("a/+", options, Properties::default()).await;
        client.publish("other", 0, true, "x").await;
        client.publish("a/b", 0, true, "x").await;
        client.publish("a/b", 0, false, "x").await;
        let (first, second) = (reader.expect_publish().await, reader.expect_publish().await);
        assert_eq!((&*first.topic, first.retain, second.retain), ("a/b", retain_as_published, false));
    }
}

/// MQTT-3.3.2-4, 3.3.2-15, 3.3.2-16, 3.3.2-17, 3.3.2-18, 3.3.2-20
#[tokio::test]
async fn properties_of_a_message_reach_subscribers_unchanged_and_in_order() {
    let served = Served::open();
    let mut client = served.connect(Version::V5, "c").await;
    client.subscribe("a", 0).await;
    let pair = |name: &str, value: &str| (id::USER, Value::Pair(Text::from(name), Text::from(value)));
    let all = properties(&[
        (id::PAYLOAD_FORMAT, Value::Byte(1)),
        (id::CONTENT_TYPE, Value::Text(Text::from("text/plain"))),
        (id::RESPONSE_TOPIC, Value::Text(Text::from("answers"))),
        (id::CORRELATION_DATA, Value::Binary(Bytes::from_static(&[0, 255]))),
        pair("z", "1"),
        pair("a", "2"),
        pair("z", "1"),
    ]);
    client.send(&Packet::Publish(Publish { properties: all.clone(), ..to_publish("a", 0, 0, "x") })).await;
    assert_eq!(client.expect_publish().await.properties, all);
}

/// MQTT-3.3.2-5, 3.3.2-6
#[millpond_macros::virtual_clock_test]
async fn a_message_expires_while_it_waits() {
    let served = Served::open();
    let (mut reader, _) = open(&served, resumed("reader")).await;
    reader.subscribe("a", 1).await;
    drop(reader);
    let mut client = served.connect(Version::V5, "c").await;
    for (id, seconds) in [(1, 10), (2, 100)] {
        let properties = properties(&[(id::MESSAGE_EXPIRY, Value::U32(seconds))]);
        client.send(&Packet::Publish(Publish { properties, ..to_publish("a", 1, id, "x") })).await;
        client.acknowledged().await;
    }
    millpond_env::testing::time::sleep(std::time::Duration::from_secs(40)).await;
    let (mut reader, _) = open(&served, resumed("reader")).await;
    assert_eq!(reader.expect_publish().await.properties.number(id::MESSAGE_EXPIRY), Some(60));
    reader.ping().await;
}

/// MQTT-3.3.2-7, 3.3.2-12
#[tokio::test]
async fn topic_aliases_belong_to_one_connection() {
    let served = Served::open();
    let (mut client, answer) = open(&served, resumed("c")).await;
    let most = answer.properties.number(id::TOPIC_ALIAS_MAX).expect("it accepts some") as u16;
    let aliased = |topic: &str, alias: u16| {
        let properties = properties(&[(id::TOPIC_ALIAS, Value::U16(alias))]);
        Packet::Publish(Publish { properties, ..to_publish(topic, 1, 1, "x") })
    };
    for alias in [1, most] {
        for topic in ["a", ""] {
            client.send(&aliased(topic, alias)).await;
            assert_eq!(client.acknowledged().await, (1, 0x10));
        }
    }
    let (mut client, _) = open(&served, resumed("c")).await;
    client.send(&aliased("", 1)).await;
    assert_eq!(client.next().await, disconnect(0x82));
}

/// MQTT-3.1.2-24, 3.1.2-25
#[tokio::test]
async fn a_message_that_is_too_large_for_its_subscriber_counts_as_sent() {
    let served = Served::open();
    let limits = properties(&[(id::MAX_PACKET_BYTES, Value::U32(50)), (id::RECEIVE_MAX, Value::U16(1))]);
    let (mut reader, _) = open(&served, Connect { properties: limits, ..hello(Version::V5, "reader") }).await;
    reader.subscribe("a", 1).await;
    for payload in ["x".repeat(60), "small".into()] {
        served.broker.publish(Reach::Site, "a", payload.into(), 1, false);
    }
    assert_eq!(&reader.expect_publish().await.payload[..], b"small");
}

/// MQTT-3.1.2-26, 3.1.2-27, 3.3.2-11
#[tokio::test]
async fn a_client_gets_no_more_aliases_than_it_accepts() {
    let served = Served::open();
    for most in [0, 2] {
        let connect = Connect {
            properties: properties(&[(id::TOPIC_ALIAS_MAX, Value::U16(most))]),
            ..hello(Version::V5, "reader")
        };
        let (mut reader, _) = open(&served, connect).await;
        reader.subscribe("#", 0).await;
        for topic in ["a", "b", "c", "a"] {
            served.broker.publish(Reach::Site, topic, Bytes::from_static(b"x"), 0, false);
            let alias = reader.expect_publish().await.properties.number(id::TOPIC_ALIAS);
            assert!(alias.is_none_or(|alias| (1..=u32::from(most)).contains(&alias)), "{alias:?}");
        }
    }
}

/// Publishes with QoS 2 until the node's receive maximum is reached, and releases none. Returns that maximum.
async fn use_up_quota(client: &mut Client, answer: &ConnAck) -> u16 {
    let most = answer.properties.number(id::RECEIVE_MAX).expect("it has a limit") as u16;
    for id in 1..=most {
        client.send(&Packet::Publish(to_publish("a", 2, id, "x"))).await;
    }
    for id in 1..=most {
        assert!(matches!(client.next().await, Packet::PubRec(ack) if ack.id == id && ack.reason < 0x80));
    }
    most
}

/// MQTT-3.3.4-7
#[tokio::test]
async fn a_publish_beyond_the_receive_maximum_ends_the_connection() {
    for qos in [1, 2] {
        let served = Served::open();
        let (mut client, answer) = open(&served, resumed("c")).await;
        let most = use_up_quota(&mut client, &answer).await;
        client.send(&Packet::Publish(to_publish("a", qos, most + 1, "x"))).await;
        assert_eq!(client.next().await, disconnect(0x93));
    }
}

/// Section 4.9
#[tokio::test]
async fn only_unfinished_publishes_of_the_connection_count_against_the_receive_maximum() {
    let served = Served::open();
    let (mut client, answer) = open(&served, resumed("c")).await;
    let most = use_up_quota(&mut client, &answer).await;
    client.send(&Packet::Publish(to_publish("a", 0, 0, "x"))).await;
    client.send(&Packet::Publish(Publish { dup: true, ..to_publish("a", 2, 1, "x") })).await;
    assert!(matches!(client.next().await, Packet::PubRec(ack) if ack.id == 1));
    client.send(&Packet::PubRel(Ack { id: 1, reason: 0, properties: Properties::default() })).await;
    assert!(matches!(client.next().await, Packet::PubComp(ack) if ack.id == 1));

    // One place is free, and neither a refused nor an acknowledged publish keeps it.
    client.send(&Packet::Publish(to_publish("$SYS/a", 2, most + 1, "x"))).await;
    assert!(matches!(client.next().await, Packet::PubRec(ack) if ack.reason == 0x87));
    for qos in [1, 1, 2] {
        client.send(&Packet::Publish(to_publish("a", qos, 1, "x"))).await;
        assert!(matches!(client.next().await, Packet::PubAck(ack) | Packet::PubRec(ack) if ack.id == 1));
    }

    let (mut client, answer) = open(&served, resumed("c")).await;
    assert!(answer.session_present);
    client.send(&Packet::Publish(to_publish("a", 2, most + 1, "x"))).await;
    assert!(matches!(client.next().await, Packet::PubRec(ack) if ack.id == most + 1));
}
