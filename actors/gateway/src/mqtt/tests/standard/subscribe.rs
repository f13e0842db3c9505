//! SUBSCRIBE, UNSUBSCRIBE, and which topics a filter matches.

use millpond_api::{Publisher, Reach};

use super::*;

/// MQTT-3.8.1-1, 3.8.3-1, 3.8.3-2, 3.8.3-4, 3.8.3-5, 3.10.1-1, 3.10.3-1, 3.10.3-2
#[tokio::test]
async fn a_malformed_subscription_ends_the_connection() {
    let served = Served::open();
    breaks(&served, b"\x80\x07\0\x01\0\0\x01a\0", &[0x81]).await;
    breaks(&served, b"\x82\x07\0\x01\0\0\x01\xff\0", &[0x81]).await;
    breaks(&served, b"\x82\x03\0\x01\0", &[0x81, 0x82]).await;
    breaks(&served, b"\x82\x10\0\x01\0\0\x0a$share/g/a\x05", &[0x81, 0x82]).await;
    breaks(&served, b"\x82\x07\0\x01\0\0\x01a\x40", &[0x81]).await;
    breaks(&served, b"\xa0\x06\0\x01\0\0\x01a", &[0x81]).await;
    breaks(&served, b"\xa2\x06\0\x01\0\0\x01\xff", &[0x81]).await;
    breaks(&served, b"\xa2\x03\0\x01\0", &[0x81, 0x82]).await;
}

/// MQTT-2.2.1-6, 3.8.4-1, 3.8.4-2, 3.8.4-5, 3.8.4-6, 3.8.4-7, 3.9.2-1, 3.9.2-2, 3.9.3-1, 3.9.3-2, 3.10.4-4, 3.10.4-5,
/// 3.10.4-6, 3.11.2-1, 3.11.2-2, 3.11.3-1, 3.11.3-2, 4.7.1-1, 4.7.1-2, 4.8.2-1, 4.8.2-2
#[tokio::test]
async fn each_filter_has_its_answer_in_order() {
    let served = Served::open();
    let mut client = served.connect(Version::V5, "c").await;
    let filters = ["a", "a/#/b", "#", "a+", "$share/g/a", "$share/g", "$share/a+/b", "+/b"];
    let options = |at: usize| SubscribeOptions { qos: at as u8 % 3, ..SubscribeOptions::default() };
    let all = filters.iter().enumerate().map(|(at, filter)| (Text::from(*filter), options(at))).collect();
    client.send(&Packet::Subscribe(Subscribe { id: 77, properties: Properties::default(), filters: all })).await;
    let codes = vec![0, 0x8f, 2, 0x8f, 1, 0x8f, 0x8f, 1];
    assert_eq!(client.next().await, Packet::SubAck(SubAck { id: 77, properties: Properties::default(), codes }));
    let filters = ["a", "b", "#"].map(Text::from).to_vec();
    client.send(&Packet::Unsubscribe(Unsubscribe { id: 78, properties: Properties::default(), filters })).await;
    let codes = vec![0, 0x11, 0];
    assert_eq!(client.next().await, Packet::UnsubAck(SubAck { id: 78, properties: Properties::default(), codes }));
}

/// MQTT-3.8.3-3, 3.8.4-8, 3.3.4-2, 3.3.4-3, 3.3.4-4, 3.3.4-5
#[tokio::test]
async fn subscriptions_decide_about_qos_own_messages_and_identifiers() {
    let served = Served::open();
    let mut client = served.connect(Version::V5, "c").await;
    let with_id = |number| properties(&[(id::SUBSCRIPTION_ID, Value::VarInt(number))]);
    let of = |qos| SubscribeOptions { qos, ..SubscribeOptions::default() };
    client.subscribe_with("a/#", of(1), with_id(5)).await;
    client.subscribe_with("a/+", of(0), with_id(300)).await;
    client.subscribe_with("own", SubscribeOptions { no_local: true, ..of(1) }, Properties::default()).await;
    let mut other = served.connect(Version::V5, "other").await;
    other.send(&Packet::Publish(to_publish("a/b", 2, 1, "x"))).await;
    let mut ids = std::collections::BTreeSet::new();
    let mut most = 0;
    // One copy with both identifiers, or one for each subscription.
    while ids.len() < 2 {
        let publish = client.expect_publish().await;
        most = most.max(publish.qos);
        ids.extend(publish.properties.iter().filter_map(|one| match one.value {
            Value::VarInt(number) => Some(number),
            _ => None,
        }));
    }
    assert_eq!((most, ids.into_iter().collect::<Vec<_>>()), (1, vec![5, 300]));
    client.publish("own", 0, false, "x").await;
    client.ping().await;
    other.publish("own", 0, false, "x").await;
    client.expect_publish().await;
}

/// MQTT-3.10.4-1, 3.10.4-2, 3.10.4-3
#[tokio::test]
async fn after_unsubscribing_only_what_was_begun_is_finished() {
    let served = Served::open();
    let mut client = served.connect(Version::V5, "c").await;
    client.subscribe("a/+", 2).await;
    served.broker.publish(Reach::Site, "a/b", Bytes::from_static(b"x"), 2, false);
    let id = client.expect_publish().await.id.expect("QoS 2");
    let unsubscribe = async |client: &mut Client, filter: &str| {
        let filters = vec![Text::from(filter)];
        client.send(&Packet::Unsubscribe(Unsubscribe { id: 3, properties: Properties::default(), filters })).await;
        let Packet::UnsubAck(answer) = client.next().await else { panic!("no UNSUBACK") };
        answer.codes
    };
    assert_eq!(unsubscribe(&mut client, "a/b").await, [0x11], "filters are compared as text");
    assert_eq!(unsubscribe(&mut client, "a/+").await, [0]);
    served.broker.publish(Reach::Site, "a/b", Bytes::from_static(b"y"), 2, false);
    client.send(&Packet::PubRec(ack(id))).await;
    assert_eq!(client.next().await, Packet::PubRel(ack(id)));
    client.send(&Packet::PubComp(ack(id))).await;
    client.ping().await;
}

/// MQTT-4.7.2-1, 4.7.3-3
#[tokio::test]
async fn wildcards_do_not_match_topics_of_the_server() {
    let served = Served::open();
    let mut client = served.connect(Version::V5, "c").await;
    for filter in ["#", "+/a"] {
        client.subscribe(filter, 0).await;
    }
    served.broker.publish(Reach::Site, "$x/a", Bytes::from_static(b"x"), 0, false);
    client.ping().await;
    client.subscribe("$x/#", 0).await;
    served.broker.publish(Reach::Site, "$x/a", Bytes::from_static(b"x"), 0, false);
    assert_eq!(&*client.expect_publish().await.topic, "$x/a");
    // The node accepts topics of up to 1024 bytes.
    assert_eq!(client.subscribe(&"a".repeat(1025), 0).await, [0x8f]);
}
