//! Delivery with QoS 0, 1 and 2: acknowledgements, repetitions, order and quotas.

use millpond_api::{Publisher, Reach};

use super::*;

/// MQTT-2.2.1-2, 2.2.1-4, 3.3.1-2, 3.3.1-3, 4.3.1-1, 4.3.2-1, 4.3.2-2, 4.3.3-1, 4.3.3-2, 4.2.0-1
#[tokio::test]
async fn new_messages_have_new_identifiers_and_no_dup_flag() {
    let served = Served::open();
    let mut reader = served.connect(Version::V5, "reader").await;
    reader.subscribe("#", 2).await;
    let mut client = served.connect(Version::V5, "c").await;
    let mut ids = std::collections::BTreeSet::new();
    for qos in [0, 1, 2, 1, 2] {
        client.send(&Packet::Publish(Publish { dup: qos > 0, ..to_publish("a", qos, 7, "x") })).await;
        let publish = reader.expect_publish().await;
        assert_eq!((publish.qos, publish.dup), (qos, false));
        assert!(publish.id.is_none_or(|id| id > 0 && ids.insert(id)));
        assert_eq!(publish.id.is_none(), qos == 0);
        if qos == 2 {
            assert_eq!(client.next().await, Packet::PubRec(ack(7)));
            client.send(&Packet::PubRel(ack(7))).await;
        }
        if qos > 0 {
            client.next().await;
        }
    }
}

/// MQTT-2.2.1-5, 3.3.4-1, 3.4.2-1, 3.4.2-2, 3.4.2-3, 3.5.2-1, 3.5.2-2, 3.5.2-3, 3.7.2-1, 3.7.2-2, 3.7.2-3, 3.1.2-29,
/// 4.3.2-4, 4.3.2-5, 4.3.3-8, 4.3.3-10, 4.3.3-11, 4.3.3-12, 4.3.3-13
#[tokio::test]
async fn each_publish_is_answered_by_its_qos() {
    let served = Served::open();
    let mut reader = served.connect(Version::V5, "reader").await;
    reader.subscribe("a", 0).await;
    let mut client = served.connect(Version::V5, "c").await;
    let mut publish = async |qos| client.send(&Packet::Publish(to_publish("a", qos, 5, "x"))).await;
    publish(0).await;
    publish(1).await;
    publish(1).await;
    publish(2).await;
    publish(2).await;
    assert_eq!(client.next().await, Packet::PubAck(ack(5)));
    assert_eq!(client.next().await, Packet::PubAck(ack(5)));
    assert_eq!(client.next().await, Packet::PubRec(ack(5)));
    assert_eq!(client.next().await, Packet::PubRec(ack(5)));
    client.send(&Packet::PubRel(ack(5))).await;
    assert_eq!(client.next().await, Packet::PubComp(ack(5)));
    client.send(&Packet::Publish(to_publish("a", 2, 5, "x"))).await;
    assert_eq!(client.next().await, Packet::PubRec(ack(5)));
    // The repeated QoS 2 message came once; after PUBCOMP the identifier stands for a new one.
    for _ in 0..5 {
        reader.expect_publish().await;
    }
    reader.ping().await;
}

/// MQTT-4.3.3-9
#[tokio::test]
async fn a_refused_qos_2_message_leaves_its_identifier_free() {
    let users = vec![UserSettings::with_token("press-1", "t", Role::Device)];
    let served = Served::start(MqttSettings::default(), users);
    let (username, password) = (Some(Text::from("press-1")), Some(Bytes::from_static(b"t")));
    let (mut client, _) = open(&served, Connect { username, password, ..hello(Version::V5, "c") }).await;
    client.send(&Packet::Publish(to_publish("devices/press-2/x", 2, 3, "x"))).await;
    assert_eq!(client.next().await, Packet::PubRec(Ack { reason: 0x87, ..ack(3) }));
    client.send(&Packet::Publish(to_publish("devices/press-1/x", 2, 3, "x"))).await;
    assert!(matches!(client.next().await, Packet::PubRec(Ack { id: 3, reason: 0 | 0x10, .. })));
}

/// MQTT-3.3.1-1, 3.6.2-1, 3.6.2-2, 3.6.2-3, 4.3.2-3, 4.3.3-3, 4.3.3-4, 4.3.3-5, 4.3.3-6, 4.3.3-7, 4.4.0-1, 4.5.0-1
#[millpond_macros::virtual_clock_test]
async fn only_what_was_not_acknowledged_comes_again() {
    let served = Served::open();
    let (mut reader, _) = open(&served, resumed("reader")).await;
    reader.subscribe("#", 2).await;
    let mut client = served.connect(Version::V5, "c").await;
    for (id, qos) in [(1, 1), (2, 1), (3, 2), (4, 2)] {
        let properties = properties(&[(id::MESSAGE_EXPIRY, Value::U32(30))]);
        client.send(&Packet::Publish(Publish { properties, ..to_publish("a", qos, id, &id.to_string()) })).await;
        client.next().await;
    }
    let mut ids = Vec::new();
    for _ in 0..4 {
        ids.push(reader.expect_publish().await.id.expect("QoS above 0"));
    }
    reader.send(&Packet::PubAck(ack(ids[0]))).await;
    reader.send(&Packet::PubRec(ack(ids[2]))).await;
    assert_eq!(reader.next().await, Packet::PubRel(ack(ids[2])));
    reader.ping().await;
    drop(reader);
    // What was sent before does not expire any more.
    millpond_env::testing::time::sleep(std::time::Duration::from_secs(100)).await;
    let (mut reader, answer) = open(&served, resumed("reader")).await;
    assert!(answer.session_present);
    let mut again = Vec::new();
    for _ in 0..3 {
        again.push(match reader.next().await {
            Packet::Publish(publish) if publish.dup => (publish.id.expect("an id"), publish.payload.to_vec()),
            Packet::PubRel(release) => (release.id, b"release".to_vec()),
            other => panic!("{other:?}"),
        });
    }
    again.sort_unstable();
    let mut expected = vec![(ids[1], b"2".to_vec()), (ids[2], b"release".to_vec()), (ids[3], b"4".to_vec())];
    expected.sort_unstable();
    assert_eq!(again, expected);
    reader.ping().await;
}

/// MQTT-4.4.0-2, 4.8.2-6
#[tokio::test]
async fn a_message_that_a_subscriber_refuses_is_not_sent_again() {
    for qos in [1, 2] {
        let served = Served::open();
        let (mut reader, _) = open(&served, resumed("reader")).await;
        let (mut other, _) = open(&served, resumed("other")).await;
        reader.subscribe("$share/g/a", qos).await;
        served.broker.publish(Reach::Site, "a", Bytes::from_static(b"x"), qos, false);
        let id = reader.expect_publish().await.id.expect("an id");
        other.subscribe("$share/g/a", qos).await;
        let refusal = Ack { reason: 0x80, ..ack(id) };
        reader.send(&if qos == 1 { Packet::PubAck(refusal) } else { Packet::PubRec(refusal) }).await;
        reader.ping().await;
        drop(reader);
        let (mut reader, _) = open(&served, resumed("reader")).await;
        reader.ping().await;
        other.ping().await;
    }
}

/// MQTT-4.8.2-3, 4.8.2-4, 4.8.2-5
#[tokio::test]
async fn a_shared_qos_2_message_stays_with_its_client() {
    let served = Served::open();
    let (mut reader, _) = open(&served, resumed("reader")).await;
    reader.subscribe("$share/g/a", 2).await;
    served.broker.publish(Reach::Site, "a", Bytes::from_static(b"x"), 2, false);
    let id = reader.expect_publish().await.id;
    let (mut other, _) = open(&served, resumed("other")).await;
    other.subscribe("$share/g/a", 0).await;
    drop(reader);
    let (mut reader, _) = open(&served, resumed("reader")).await;
    let again = reader.expect_publish().await;
    assert_eq!((again.id, again.dup), (id, true));
    drop(reader);
    open(&served, Connect { clean_start: true, ..resumed("reader") }).await;
    other.ping().await;
    served.broker.publish(Reach::Site, "a", Bytes::from_static(b"y"), 2, false);
    assert_eq!(other.expect_publish().await.qos, 0);
}

/// MQTT-4.6.0-5, 4.6.0-6
#[tokio::test]
async fn messages_keep_their_order() {
    let served = Served::open();
    let mut reader = served.connect(Version::V5, "reader").await;
    reader.subscribe("a", 1).await;
    let mut client = served.connect(Version::V5, "c").await;
    for id in 1..=100 {
        client.publish("a", id, false, &id.to_string()).await;
    }
    for id in 1..=100 {
        let publish = reader.expect_publish().await;
        assert_eq!(publish.payload, id.to_string());
        reader.send(&Packet::PubAck(ack(publish.id.expect("QoS 1")))).await;
    }
}

/// MQTT-3.3.4-9, 3.3.4-10, 4.9.0-1, 4.9.0-2, 4.9.0-3
#[tokio::test]
async fn a_subscriber_gets_no_more_at_once_than_it_accepts() {
    let served = Served::open();
    let limits = properties(&[(id::RECEIVE_MAX, Value::U16(2))]);
    let (mut reader, _) = open(&served, Connect { properties: limits, ..hello(Version::V5, "reader") }).await;
    reader.subscribe("#", 2).await;
    for qos in [1, 2, 1] {
        served.broker.publish(Reach::Site, "a", qos.to_string().into(), qos, false);
    }
    let (first, second) = (reader.expect_publish().await, reader.expect_publish().await);
    // Other packets are not held back.
    reader.ping().await;
    assert_eq!(reader.subscribe("b", 1).await, [1]);
    reader.send(&Packet::PubRec(ack(second.id.expect("QoS 2")))).await;
    assert!(matches!(reader.next().await, Packet::PubRel(_)));
    reader.ping().await;
    reader.send(&Packet::PubAck(ack(first.id.expect("QoS 1")))).await;
    assert_eq!(reader.expect_publish().await.qos, 1);
}
