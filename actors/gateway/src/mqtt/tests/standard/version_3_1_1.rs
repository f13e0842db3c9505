//! The statements of the MQTT 3.1.1 standard that a server must meet. Their numbers differ from those of 5.0.

use millpond_api::{Publisher, Reach};

use super::*;

const STATEMENTS: [(&str, u32); 39] = [
    ("1.5.3", 3),
    ("2.2.2", 2),
    ("2.3.1", 7),
    ("3.1.0", 2),
    ("3.1.2", 24),
    ("3.1.3", 11),
    ("3.1.4", 5),
    ("3.2.0", 1),
    ("3.2.2", 6),
    ("3.3.1", 12),
    ("3.3.2", 3),
    ("3.3.4", 1),
    ("3.3.5", 2),
    ("3.6.1", 1),
    ("3.8.1", 1),
    ("3.8.3", 4),
    ("3.8.4", 6),
    ("3.9.3", 2),
    ("3.10.1", 1),
    ("3.10.3", 2),
    ("3.10.4", 6),
    ("3.12.4", 1),
    ("3.14.1", 1),
    ("3.14.4", 3),
    ("4.1.0", 2),
    ("4.3.1", 1),
    ("4.3.2", 2),
    ("4.3.3", 2),
    ("4.4.0", 1),
    ("4.5.0", 2),
    ("4.6.0", 6),
    ("4.7.1", 3),
    ("4.7.2", 1),
    ("4.7.3", 4),
    ("4.8.0", 2),
    ("6.0.0", 4),
    ("7.0.0", 2),
    ("7.1.1", 1),
    ("7.1.2", 1),
];

/// Statements about clients, and one about servers that connect to others.
const OF_OTHERS: [&str; 14] = [
    "2.3.1-2", "2.3.1-3", "3.1.2-23", "3.1.3-7", "3.14.4-1", "3.14.4-2", "4.5.0-2", "4.6.0-1", "4.6.0-2", "4.6.0-3",
    "4.6.0-4", "6.0.0-3", "7.0.0-1", "7.1.2-1",
];

#[test]
fn every_statement_has_a_test() {
    let tests = [include_str!("version_3_1_1.rs"), include_str!("../../../../../http/src/tests/websocket.rs")];
    // The list above names a statement without testing it.
    let tests = tests.map(|text| text.rsplit("every_statement_has_a_test").next().unwrap_or_default());
    assert_eq!(untested(&STATEMENTS, &OF_OTHERS, &tests.concat()), [""; 0]);
}

/// A CONNECT with these flags, a keep-alive of 0, and a payload.
fn raw(flags: u8, payload: &[u8]) -> Vec<u8> {
    let mut packet = vec![0x10, 10 + payload.len() as u8];
    packet.extend(b"\0\x04MQTT\x04");
    packet.extend([flags, 0, 0]);
    packet.extend(payload);
    packet
}

/// Sends the first bytes of a connection, and expects that the server closes it. Returns the code of its CONNACK, if it
/// sent one.
async fn refuses(served: &Served, bytes: &[u8]) -> Option<u8> {
    let mut client = served.dial(Version::V311);
    client.stream.write_all(bytes).await.expect("the server reads");
    let answer = client.try_next().await?;
    assert_eq!(client.try_next().await, None, "{bytes:?}");
    match answer {
        Packet::ConnAck(ConnAck { session_present: false, code, .. }) if code > 0 => Some(code),
        other => panic!("{other:?} after {bytes:?}"),
    }
}

/// Sends bytes on an open connection, and expects that the server closes it without a further packet.
async fn breaks(served: &Served, bytes: &[u8]) {
    let mut client = served.connect(Version::V311, "breaks").await;
    client.stream.write_all(bytes).await.expect("the server reads");
    assert_eq!(client.try_next().await, None, "{bytes:?}");
}

fn kept(name: &str) -> Connect {
    Connect { clean_start: false, ..hello(Version::V311, name) }
}

fn released(id: u16) -> Packet {
    Packet::PubRel(ack(id))
}

/// MQTT-3.1.0-1, 3.1.0-2, 3.1.2-1, 3.1.2-2, 3.1.2-3, 3.1.4-1, 3.2.2-6, 2.2.2-1, 2.2.2-2, 4.8.0-1
#[tokio::test]
async fn the_first_packet_must_be_a_valid_connect() {
    let served = Served::open();
    let good = raw(0b10, b"\0\x01a");
    let with = |at: usize, byte: u8| {
        let mut changed = good.clone();
        changed[at] = byte;
        changed
    };
    for first in [&[0xc0, 0][..], b"\x30\x04\0\x01ax", &with(7, b'X'), &with(0, 0x11), &with(9, 0b11)] {
        assert_eq!(refuses(&served, first).await, None, "{first:?}");
    }
    assert_eq!(refuses(&served, &with(8, 2)).await, Some(1));
    breaks(&served, &good).await;
}

/// MQTT-3.1.2-9, 3.1.2-11, 3.1.2-13, 3.1.2-14, 3.1.2-15, 3.1.2-18, 3.1.2-19, 3.1.2-20, 3.1.2-21, 3.1.2-22, 3.1.3-1,
/// 3.1.3-3, 3.1.3-4, 3.1.3-10, 3.1.3-11, 1.5.3-1, 1.5.3-2
#[tokio::test]
async fn the_payload_of_a_connect_must_fit_its_flags() {
    let served = Served::open();
    let will = b"\0\x01a\0\x01t\0\x01p";
    let cases: [(u8, &[u8]); 16] = [
        // A will is announced and missing; it is there without being announced; it has a QoS or retain flag without
        // being announced; its QoS is 3.
        (0b0000_0110, b"\0\x01a"),
        (0b0000_0010, will),
        (0b0000_1010, b"\0\x01a"),
        (0b0010_0010, b"\0\x01a"),
        (0b0001_1110, will),
        // User and password: announced and missing, there without being announced, a password without a user.
        (0b1000_0010, b"\0\x01a"),
        (0b1100_0010, b"\0\x01a\0\x01u"),
        (0b0000_0010, b"\0\x01a\0\x01u"),
        (0b1000_0010, b"\0\x01a\0\x01u\0\x01p"),
        (0b0100_0010, b"\0\x01a\0\x01p"),
        // No client identifier at all.
        (0b0000_0010, b""),
        // Text that is not UTF-8: a surrogate, a byte that does not occur, U+0000.
        (0b0000_0010, b"\0\x03\xed\xa0\x80"),
        (0b0000_0010, b"\0\x01\xff"),
        (0b0000_0010, b"\0\x02a\0"),
        (0b0000_0110, b"\0\x01a\0\x01\xff\0\x01p"),
        (0b1000_0010, b"\0\x01a\0\x01\xff"),
    ];
    for (flags, payload) in cases {
        assert_eq!(refuses(&served, &raw(flags, payload)).await, None, "{flags:#b} {payload:?}");
    }
    // With all fields it is valid: the password is checked.
    let all = b"\0\x01a\0\x01t\0\x01p\0\x01u\0\x01p";
    assert_eq!(refuses(&served, &raw(0b1100_0110, all)).await, Some(4));
}

/// MQTT-1.5.3-3, 4.7.3-4
#[tokio::test]
async fn text_is_never_changed() {
    let served = Served::open();
    let mut client = served.connect(Version::V311, "\u{feff}c").await;
    for topic in ["\u{feff}a", "A\u{30a}", "\u{c5}"] {
        client.subscribe(topic, 0).await;
        client.publish(topic, 0, false, "x").await;
        assert_eq!(&*client.expect_publish().await.topic, topic);
    }
}

/// MQTT-3.1.3-5, 3.1.3-6, 3.1.3-8, 3.1.3-9, 3.2.2-4, 3.2.2-5
#[tokio::test]
async fn client_identifiers_are_accepted_assigned_or_refused() {
    let served = Served::open();
    for name in ["a", "ABCDEFGHIJKLMNOPQRSTUVW", "XYZabcdefghijklmnopqrst", "uvwxyz0123456789"] {
        served.connect(Version::V311, name).await;
    }
    // Two clients without an identifier do not replace each other.
    let (mut one, mut other) = (served.connect(Version::V311, "").await, served.connect(Version::V311, "").await);
    one.ping().await;
    other.ping().await;
    assert_eq!(refuses(&served, &raw(0, b"\0\0")).await, Some(2));
    assert_eq!(refuses(&served, &raw(0b10, b"\0\x02a\x07")).await, Some(2));
}

/// MQTT-3.1.4-2, 3.1.4-4, 3.1.4-5, 3.2.0-1
#[millpond_macros::virtual_clock_test]
async fn a_refused_client_is_not_heard_and_a_second_one_replaces_the_first() {
    let served = Served::start(MqttSettings::default(), vec![UserSettings::with_token("c", "t", Role::Admin)]);
    let login = |password: &'static str| {
        let (username, password) = (Some(Text::from("c")), Some(Bytes::from_static(password.as_bytes())));
        Connect { username, password, ..hello(Version::V311, "c") }
    };
    let (mut first, answer) = open(&served, login("t")).await;
    assert_eq!(answer.code, 0);
    let mut bytes = BytesMut::new();
    encode(Version::V311, &Packet::Connect(Box::new(login("wrong"))), &mut bytes);
    encode(Version::V311, &message("devices/a/telemetry", 1, false, r#"{"t":1}"#), &mut bytes);
    assert_eq!(refuses(&served, &bytes).await, Some(4));
    assert_eq!(served.node.seen().rows, 0);
    let (mut second, _) = open(&served, login("t")).await;
    assert_eq!(first.try_next().await, None);
    second.ping().await;
}

/// MQTT-3.1.2-4, 3.1.2-5, 3.1.2-6, 3.1.2-7, 3.1.3-2, 3.1.4-3, 3.2.2-1, 3.2.2-2, 3.2.2-3, 4.1.0-1, 4.1.0-2, 4.5.0-1
#[tokio::test]
async fn a_session_that_is_kept_gets_what_was_published_meanwhile() {
    let served = Served::open();
    let mut publisher = served.connect(Version::V311, "publisher").await;
    publisher.publish("kept", 1, true, "retained").await;
    publisher.acknowledged().await;
    let (mut client, answer) = open(&served, kept("c")).await;
    assert!(!answer.session_present);
    client.subscribe("a/+", 2).await;
    drop(client);
    for qos in [1, 2] {
        served.broker.publish(Reach::Site, "a/b", Bytes::from_static(b"x"), qos, false);
    }
    let (mut client, answer) = open(&served, kept("c")).await;
    assert!(answer.session_present);
    assert_eq!((client.expect_publish().await.qos, client.expect_publish().await.qos), (1, 2));
    drop(client);
    let (mut client, answer) = open(&served, hello(Version::V311, "c")).await;
    assert!(!answer.session_present);
    served.broker.publish(Reach::Site, "a/b", Bytes::from_static(b"x"), 1, false);
    client.ping().await;
    drop(client);
    let (mut client, answer) = open(&served, kept("c")).await;
    assert!(!answer.session_present, "a clean session ends with its connection");
    client.subscribe("kept", 0).await;
    assert!(client.expect_publish().await.retain, "retained messages are of no session");
}

/// MQTT-3.1.2-8, 3.1.2-10, 3.1.2-12, 3.1.2-16, 3.1.2-17, 3.14.4-3
#[tokio::test]
async fn a_will_is_published_once_unless_the_client_says_good_bye() {
    let served = Served::open();
    let mut reader = served.connect(Version::V311, "reader").await;
    reader.subscribe("will", 0).await;
    let with_will = |retain| {
        let (topic, payload) = (Text::from("will"), Bytes::from_static(b"gone"));
        let will = Some(Will { topic, payload, qos: 1, retain, properties: Properties::default() });
        Connect { will, ..kept("c") }
    };
    for retain in [false, true] {
        drop(open(&served, with_will(retain)).await);
        assert_eq!(&reader.expect_publish().await.payload[..], b"gone");
        reader.ping().await;
        assert_eq!(served.store.retained().len(), usize::from(retain));
        // The session goes on without the will.
        let (client, answer) = open(&served, kept("c")).await;
        assert!(answer.session_present);
        drop(client);
    }
    let (mut client, _) = open(&served, with_will(false)).await;
    client.send(&disconnect(0)).await;
    assert_eq!(client.try_next().await, None);
    reader.ping().await;
}

/// MQTT-3.1.2-24, 3.12.4-1
#[millpond_macros::virtual_clock_test]
async fn a_silent_client_is_disconnected_after_one_and_a_half_times_its_keep_alive() {
    let served = Served::open();
    let (mut client, _) = open(&served, Connect { keep_alive: 10, ..hello(Version::V311, "c") }).await;
    for _ in 0..3 {
        millpond_env::testing::time::sleep(std::time::Duration::from_secs(14)).await;
        client.ping().await;
    }
    let began = millpond_env::testing::time::Instant::now();
    assert_eq!(client.try_next().await, None);
    assert_eq!(began.elapsed().as_secs(), 15);
}

/// MQTT-2.3.1-1, 2.3.1-5, 3.3.1-4, 3.3.2-1, 3.3.2-2, 3.6.1-1, 3.8.1-1, 3.8.3-1, 3.8.3-3, 3.8.3-4, 3.10.1-1, 3.10.3-1,
/// 3.10.3-2, 3.14.1-1, 4.7.1-1, 4.7.3-1, 4.7.3-2
#[tokio::test]
async fn a_malformed_packet_ends_the_connection() {
    let served = Served::open();
    let cases: [&[u8]; 20] = [
        // PUBLISH: QoS 3; identifier 0; no topic; topics that are not UTF-8, hold U+0000 or a wildcard, or are empty.
        b"\x36\x06\0\x01a\0\x01x",
        b"\x32\x06\0\x01a\0\0x",
        b"\x30\0",
        b"\x30\x04\0\x01\xffx",
        b"\x30\x05\0\x02a\0x",
        b"\x30\x06\0\x03a/+x",
        b"\x30\x03\0\0x",
        // PUBREL without its flags.
        b"\x60\x02\0\x01",
        // SUBSCRIBE: without its flags; identifier 0; a filter that is not UTF-8, an empty one, and none; QoS 3; a
        // reserved bit.
        b"\x80\x06\0\x01\0\x01a\0",
        b"\x82\x06\0\0\0\x01a\0",
        b"\x82\x06\0\x01\0\x01\xff\0",
        b"\x82\x05\0\x01\0\0\0",
        b"\x82\x02\0\x01",
        b"\x82\x06\0\x01\0\x01a\x03",
        b"\x82\x06\0\x01\0\x01a\x40",
        // UNSUBSCRIBE: the same.
        b"\xa0\x05\0\x01\0\x01a",
        b"\xa2\x05\0\0\0\x01a",
        b"\xa2\x05\0\x01\0\x01\xff",
        b"\xa2\x02\0\x01",
        // DISCONNECT with a flag.
        b"\xe1\0",
    ];
    for bytes in cases {
        breaks(&served, bytes).await;
    }
    // With QoS 0 all after the topic is payload.
    let mut client = served.connect(Version::V311, "c").await;
    client.subscribe("a", 0).await;
    client.stream.write_all(b"\x30\x05\0\x01a\0\x01").await.expect("the server reads");
    assert_eq!(&client.expect_publish().await.payload[..], [0, 1]);
}

/// MQTT-2.3.1-6, 2.3.1-7, 3.3.4-1, 3.8.3-2, 3.8.4-1, 3.8.4-2, 3.8.4-4, 3.8.4-5, 3.9.3-1, 3.9.3-2, 3.10.4-4, 3.10.4-5,
/// 3.10.4-6, 4.7.1-2, 4.7.1-3
#[tokio::test]
async fn each_filter_has_its_answer_in_order() {
    let served = Served::open();
    let mut client = served.connect(Version::V311, "c").await;
    let filters = ["a", "a/#/b", "#", "a+", "a#", "+/b", "a/+/#"];
    let options = |at: usize| SubscribeOptions { qos: at as u8 % 3, ..SubscribeOptions::default() };
    let all = filters.iter().enumerate().map(|(at, filter)| (Text::from(*filter), options(at))).collect();
    client.send(&Packet::Subscribe(Subscribe { id: 77, properties: Properties::default(), filters: all })).await;
    let Packet::SubAck(answer) = client.next().await else { panic!("no SUBACK") };
    assert_eq!((answer.id, answer.codes), (77, vec![0, 0x80, 2, 0x80, 0x80, 2, 0]));
    let filters = ["a", "b"].map(Text::from).to_vec();
    client.send(&Packet::Unsubscribe(Unsubscribe { id: 78, properties: Properties::default(), filters })).await;
    assert!(matches!(client.next().await, Packet::UnsubAck(SubAck { id: 78, .. })));
}

/// MQTT-3.3.1-5, 3.3.1-6, 3.3.1-7, 3.3.1-8, 3.3.1-9, 3.3.1-10, 3.3.1-11, 3.3.1-12, 3.8.4-3
#[tokio::test]
async fn the_last_retained_message_of_a_topic_is_kept() {
    let served = Served::open();
    let mut client = served.connect(Version::V311, "c").await;
    client.subscribe("a", 1).await;
    for (id, retain, payload) in [(1, true, "one"), (0, true, "two"), (2, false, "passing")] {
        client.publish("a", id, retain, payload).await;
        let publish = client.expect_publish().await;
        assert_eq!((publish.retain, &publish.payload[..]), (false, payload.as_bytes()));
        if id > 0 {
            client.acknowledged().await;
        }
    }
    // The same filter again: another QoS, and the retained message once more.
    client.subscribe("a", 0).await;
    let publish = client.expect_publish().await;
    assert_eq!((publish.retain, &publish.payload[..]), (true, &b"two"[..]));
    client.publish("a", 0, true, "").await;
    assert!(client.expect_publish().await.payload.is_empty());
    client.subscribe("a", 0).await;
    client.ping().await;
    assert_eq!(served.store.retained(), []);
}

/// MQTT-2.3.1-4, 3.3.1-1, 3.3.1-2, 3.3.1-3, 3.3.2-3, 3.3.5-1, 3.8.4-6, 4.3.1-1, 4.3.2-1, 4.3.3-1, 4.4.0-1
#[tokio::test]
async fn a_subscriber_gets_again_what_it_has_not_acknowledged() {
    let served = Served::open();
    let (mut reader, _) = open(&served, kept("reader")).await;
    reader.subscribe("a/+", 1).await;
    reader.subscribe("a/b", 2).await;
    let mut client = served.connect(Version::V311, "c").await;
    let mut ids = Vec::new();
    for (id, qos) in [(0, 0), (1, 1), (2, 2), (3, 2)] {
        client.send(&Packet::Publish(Publish { dup: qos > 0, ..to_publish("a/b", qos, id, "x") })).await;
        let publish = reader.expect_publish().await;
        assert_eq!((&*publish.topic, publish.qos, publish.dup), ("a/b", qos, false));
        ids.extend(publish.id);
    }
    assert!(ids[0] != ids[1] && ids[1] != ids[2] && ids[0] != ids[2]);
    reader.send(&Packet::PubRec(ack(ids[1]))).await;
    assert_eq!(reader.next().await, released(ids[1]));
    drop(reader);
    let (mut reader, _) = open(&served, kept("reader")).await;
    let mut again = Vec::new();
    for _ in 0..3 {
        again.push(match reader.next().await {
            Packet::Publish(publish) => (publish.id, publish.dup),
            Packet::PubRel(release) => (Some(release.id), false),
            other => panic!("{other:?}"),
        });
    }
    again.sort_unstable();
    assert_eq!(again, [(Some(ids[0]), true), (Some(ids[1]), false), (Some(ids[2]), true)]);
    reader.ping().await;
}

/// MQTT-4.3.2-2, 4.3.3-2
#[tokio::test]
async fn qos_1_may_repeat_and_qos_2_does_not() {
    let served = Served::open();
    let mut reader = served.connect(Version::V311, "reader").await;
    reader.subscribe("a", 0).await;
    let mut client = served.connect(Version::V311, "c").await;
    for (qos, copies) in [(1, 2), (2, 1)] {
        for dup in [false, true] {
            client.send(&Packet::Publish(Publish { dup, ..to_publish("a", qos, 5, "x") })).await;
            assert!(matches!(
                client.next().await,
                Packet::PubAck(Ack { id: 5, .. }) | Packet::PubRec(Ack { id: 5, .. })
            ));
        }
        for _ in 0..copies {
            reader.expect_publish().await;
        }
        reader.ping().await;
    }
    client.send(&released(5)).await;
    assert_eq!(client.next().await, Packet::PubComp(ack(5)));
    client.send(&Packet::Publish(to_publish("a", 2, 5, "new"))).await;
    assert_eq!(&reader.expect_publish().await.payload[..], b"new");
}

/// MQTT-3.3.5-2, 4.8.0-2
#[millpond_macros::virtual_clock_test]
async fn a_message_that_is_not_accepted_is_not_acknowledged() {
    let users = vec![UserSettings::with_token("press-1", "t", Role::Device)];
    let served = Served::start(MqttSettings::default(), users);
    let (username, password) = (Some(Text::from("press-1")), Some(Bytes::from_static(b"t")));
    let connect = Connect { username, password, ..hello(Version::V311, "c") };
    let (mut client, _) = open(&served, connect.clone()).await;
    client.publish("devices/press-2/x", 1, false, "x").await;
    assert_eq!(client.try_next().await, None, "not allowed");
    let (mut client, _) = open(&served, connect).await;
    served.node.seen().refuses = Some(Refusal::Full);
    client.publish("devices/press-1/telemetry", 1, false, r#"{"t":1}"#).await;
    assert_eq!(client.try_next().await, None, "the disk is full");
}

/// MQTT-3.10.4-1, 3.10.4-2, 3.10.4-3
#[tokio::test]
async fn after_unsubscribing_only_what_was_begun_is_finished() {
    let served = Served::open();
    let mut client = served.connect(Version::V311, "c").await;
    client.subscribe("a/+", 2).await;
    served.broker.publish(Reach::Site, "a/b", Bytes::from_static(b"x"), 2, false);
    let id = client.expect_publish().await.id.expect("QoS 2");
    for (filter, is_over) in [("a/b", false), ("a/+", true)] {
        let filters = vec![Text::from(filter)];
        client.send(&Packet::Unsubscribe(Unsubscribe { id: 3, properties: Properties::default(), filters })).await;
        assert!(matches!(client.next().await, Packet::UnsubAck(_)));
        served.broker.publish(Reach::Site, "a/b", Bytes::from_static(b"y"), 0, false);
        if !is_over {
            client.expect_publish().await;
        }
    }
    client.send(&Packet::PubRec(ack(id))).await;
    assert_eq!(client.next().await, released(id));
    client.send(&Packet::PubComp(ack(id))).await;
    client.ping().await;
}

/// MQTT-4.6.0-5, 4.6.0-6
#[tokio::test]
async fn messages_keep_their_order() {
    let served = Served::open();
    let mut reader = served.connect(Version::V311, "reader").await;
    reader.subscribe("a", 1).await;
    let mut client = served.connect(Version::V311, "c").await;
    for id in 1..=100 {
        client.publish("a", id, false, &id.to_string()).await;
    }
    for id in 1..=100 {
        let publish = reader.expect_publish().await;
        assert_eq!(publish.payload, id.to_string());
        reader.send(&Packet::PubAck(ack(publish.id.expect("QoS 1")))).await;
    }
}

/// MQTT-4.7.2-1, 4.7.3-3, 7.0.0-2, 7.1.1-1
#[tokio::test]
async fn wildcards_do_not_match_topics_of_the_server() {
    let served = Served::open();
    let mut client = served.connect(Version::V311, "c").await;
    for filter in ["#", "+/a"] {
        client.subscribe(filter, 0).await;
    }
    served.broker.publish(Reach::Site, "$x/a", Bytes::from_static(b"x"), 0, false);
    client.ping().await;
    client.subscribe("$x/#", 0).await;
    served.broker.publish(Reach::Site, "$x/a", Bytes::from_static(b"x"), 0, false);
    assert_eq!(&*client.expect_publish().await.topic, "$x/a");
    // The node accepts topics of up to 1024 bytes.
    assert_eq!(client.subscribe(&"a".repeat(1025), 0).await, [0x80]);
}
