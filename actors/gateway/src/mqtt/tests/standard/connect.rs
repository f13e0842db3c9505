//! CONNECT, CONNACK and DISCONNECT.

use millpond_api::{Publisher, Reach};

use super::*;

/// A CONNECT with these flags; the payload follows an empty list of properties.
fn raw(flags: u8, payload: &[u8]) -> Vec<u8> {
    let mut packet = vec![0x10, 11 + payload.len() as u8];
    packet.extend(b"\0\x04MQTT\x05");
    packet.extend([flags, 0, 0, 0]);
    packet.extend(payload);
    packet
}

/// MQTT-3.1.0-1, 3.1.0-2, 3.1.2-1, 3.1.2-2, 3.1.2-3, 3.1.4-1, 2.1.3-1, 3.14.0-1
#[tokio::test]
async fn the_first_packet_must_be_a_valid_connect() {
    let served = Served::open();
    let good = raw(0b10, b"\0\x01a");
    for first in [&[0xc0, 0][..], &bytes_of(&message("a", 0, false, "x")), b"\x10\x0d\0\x04MQTX\x05\x02\0\0\0\0\x01a"] {
        refuses(&served, first).await;
    }
    let mut later = good.clone();
    later[8] = 6;
    assert_eq!(refuses(&served, &later).await, Some(0x84));
    refuses(&served, &raw(0b11, b"\0\x01a")).await;
    let mut reserved = good.clone();
    reserved[0] = 0x11;
    refuses(&served, &reserved).await;
    breaks(&served, &good, &[0x82]).await;
}

/// MQTT-3.1.2-9, 3.1.2-11, 3.1.2-12, 3.1.2-13, 3.1.2-16, 3.1.2-17, 3.1.2-18, 3.1.2-19, 3.1.3-1, 3.1.3-3, 3.1.3-4,
/// 3.1.3-11, 3.1.3-12, 1.5.4-1, 1.5.4-2, 1.5.5-1, 1.5.7-1, 2.2.2-1, 4.13.1-1
#[tokio::test]
async fn the_payload_of_a_connect_must_fit_its_flags() {
    let served = Served::open();
    let will = b"\0\x01a\0\0\x01t\0\x01p";
    let cases: [(u8, &[u8]); 16] = [
        // A will is announced and missing; it has a QoS or retain flag without being announced; its QoS is 3.
        (0b0000_0110, b"\0\x01a"),
        (0b0000_1010, b"\0\x01a"),
        (0b0010_0010, b"\0\x01a"),
        (0b0001_1110, will),
        // User and password.
        (0b1000_0010, b"\0\x01a"),
        (0b0100_0010, b"\0\x01a"),
        (0b0000_0010, b"\0\x01a\0\x01u"),
        (0b1000_0010, b"\0\x01a\0\x01u\0\x01p"),
        // No client identifier at all.
        (0b0000_0010, b""),
        // Text that is not UTF-8: a surrogate, a byte that does not occur, U+0000.
        (0b0000_0010, b"\0\x03\xed\xa0\x80"),
        (0b0000_0010, b"\0\x01\xff"),
        (0b0000_0010, b"\0\x02a\0"),
        (0b0000_0110, b"\0\x01a\0\0\x01\xff\0\x01p"),
        (0b1000_0010, b"\0\x01a\0\x01\xff"),
        // A user property of the will with such a text, and a length of properties in more bytes than necessary.
        (0b0000_0110, b"\0\x01a\x07\x26\0\x01\xff\0\x01v\0\x01t\0\x01p"),
        (0b0000_0110, b"\0\x01a\x80\0\0\x01t\0\x01p"),
    ];
    for (flags, payload) in cases {
        refuses(&served, &raw(flags, payload)).await;
    }
    let mut client = served.dial(Version::V5);
    client.stream.write_all(&raw(0b0000_0110, will)).await.expect("the server reads");
    assert!(matches!(client.next().await, Packet::ConnAck(ConnAck { code: 0, .. })));
}

/// MQTT-1.5.4-3, 4.7.3-4
#[tokio::test]
async fn text_is_never_changed() {
    let served = Served::open();
    let mut client = served.connect(Version::V5, "\u{feff}c").await;
    for topic in ["\u{feff}a", "A\u{30a}", "\u{c5}"] {
        client.subscribe(topic, 0).await;
        client.publish(topic, 0, false, "x").await;
        assert_eq!(&*client.expect_publish().await.topic, topic);
    }
}

/// MQTT-3.1.2-4, 3.1.2-5, 3.1.2-6, 3.1.2-23, 3.1.3-2, 3.1.4-4, 3.1.4-5, 3.2.2-2, 3.2.2-3, 4.1.0-1, 4.1.0-2
#[millpond_macros::virtual_clock_test]
async fn a_session_lasts_as_long_as_the_client_asked() {
    let served = Served::open();
    let (mut client, answer) = open(&served, resumed("c")).await;
    assert_eq!((answer.code, answer.session_present), (0, false));
    client.subscribe("a", 1).await;
    drop(client);
    millpond_env::testing::time::sleep(std::time::Duration::from_secs(3000)).await;
    served.broker.publish(Reach::Site, "a", Bytes::from_static(b"x"), 1, false);
    let (mut client, answer) = open(&served, resumed("c")).await;
    assert!(answer.session_present);
    assert_eq!(&client.expect_publish().await.payload[..], b"x");
    drop(client);
    millpond_env::testing::time::sleep(std::time::Duration::from_secs(3700)).await;
    let (mut client, answer) = open(&served, resumed("c")).await;
    assert!(!answer.session_present, "it has expired");
    client.subscribe("a", 1).await;
    drop(client);
    let (mut client, answer) = open(&served, Connect { clean_start: true, ..resumed("c") }).await;
    assert!(!answer.session_present);
    served.broker.publish(Reach::Site, "a", Bytes::from_static(b"x"), 1, false);
    client.ping().await;
}

fn with_will(connect: Connect, retain: bool, delay_s: u32) -> Connect {
    let properties = properties(&[
        (id::WILL_DELAY, Value::U32(delay_s)),
        (id::USER, Value::Pair(Text::from("b"), Text::from("1"))),
        (id::USER, Value::Pair(Text::from("a"), Text::from("2"))),
    ]);
    let will = Will { topic: Text::from("will"), payload: Bytes::from_static(b"gone"), qos: 1, retain, properties };
    Connect { will: Some(will), ..connect }
}

/// MQTT-3.1.2-7, 3.1.2-8, 3.1.2-10, 3.1.2-14, 3.1.2-15, 3.1.3-9, 3.1.3-10, 3.14.4-3
#[millpond_macros::virtual_clock_test]
async fn a_will_is_published_after_its_delay_unless_the_client_returns_or_says_good_bye() {
    let served = Served::open();
    let mut reader = served.connect(Version::V5, "reader").await;
    let as_published = SubscribeOptions { qos: 1, retain_as_published: true, ..SubscribeOptions::default() };
    reader.subscribe_with("will", as_published, Properties::default()).await;
    for retain in [false, true] {
        drop(open(&served, with_will(resumed("c"), retain, 60)).await);
        millpond_env::testing::time::sleep(std::time::Duration::from_secs(50)).await;
        reader.ping().await;
        millpond_env::testing::time::sleep(std::time::Duration::from_secs(20)).await;
        let will = reader.expect_publish().await;
        assert_eq!((&will.payload[..], will.retain), (&b"gone"[..], retain));
        let names: Vec<u8> = will
            .properties
            .iter()
            .filter(|one| one.id == id::USER)
            .map(|one| match one.value {
                Value::Pair(name, _) => name.as_bytes()[0],
                other => panic!("{other:?}"),
            })
            .collect();
        assert_eq!(names, b"ba");
        reader.send(&Packet::PubAck(ack(will.id.expect("QoS 1")))).await;
    }
    // The client returns in time, and then says good-bye.
    drop(open(&served, with_will(resumed("c"), false, 60)).await);
    let (mut client, _) = open(&served, with_will(resumed("c"), false, 0)).await;
    client.send(&disconnect(0)).await;
    drop(client);
    millpond_env::testing::time::sleep(std::time::Duration::from_secs(100)).await;
    reader.ping().await;
}

/// MQTT-3.1.3-5, 3.1.3-6, 3.1.3-7, 3.1.3-8, 3.2.2-6, 3.2.2-7, 3.2.2-8, 3.2.2-16, 4.13.2-1
#[tokio::test]
async fn client_identifiers_are_accepted_assigned_or_refused() {
    let served = Served::open();
    for name in ["a", "ABCDEFGHIJKLMNOPQRSTUVW", "XYZabcdefghijklmnopqrst", "uvwxyz0123456789"] {
        assert_eq!(open(&served, hello(Version::V5, name)).await.1.code, 0);
    }
    let assigned = async || {
        let (client, answer) = open(&served, hello(Version::V5, "")).await;
        let name = answer.properties.iter().find(|one| one.id == id::ASSIGNED_CLIENT_ID).expect("a name").value;
        (client, format!("{name:?}"))
    };
    let (one, other) = (assigned().await, assigned().await);
    assert_ne!(one.1, other.1);
    assert_eq!(refuses(&served, &raw(0b10, b"\0\x02a\x07")).await, Some(0x85));
}

/// MQTT-3.1.4-2, 3.1.4-3, 3.1.4-6, 4.12.0-1
#[millpond_macros::virtual_clock_test]
async fn a_refused_client_is_not_heard_and_a_second_one_replaces_the_first() {
    let served = Served::start(MqttSettings::default(), vec![UserSettings::with_token("c", "t", Role::Admin)]);
    let login = |password: &'static str| {
        let (username, password) = (Some(Text::from("c")), Some(Bytes::from_static(password.as_bytes())));
        Connect { username, password, ..hello(Version::V5, "c") }
    };
    let (mut first, _) = open(&served, login("t")).await;
    let mut bytes = bytes_of(&Packet::Connect(Box::new(login("wrong"))));
    bytes.extend(bytes_of(&message("devices/a/telemetry", 1, false, r#"{"t":1}"#)));
    assert_eq!(refuses(&served, &bytes).await, Some(0x86));
    assert_eq!(served.node.seen().rows, 0);
    let method = properties(&[(id::AUTH_METHOD, Value::Text(Text::from("SCRAM")))]);
    let connect = Packet::Connect(Box::new(Connect { properties: method, ..login("t") }));
    assert_eq!(refuses(&served, &bytes_of(&connect)).await, Some(0x8c));
    let (mut second, _) = open(&served, login("t")).await;
    assert_eq!(first.next().await, disconnect(0x8e));
    assert_eq!(first.try_next().await, None);
    second.ping().await;
}

/// MQTT-3.2.0-1, 3.2.0-2, 3.2.2-1, 3.2.2-19, 3.2.2-20, 3.1.2-28
#[tokio::test]
async fn a_connack_comes_first_and_once_and_has_no_text() {
    let served = Served::open();
    drop(open(&served, resumed("c")).await);
    let mut client = served.dial(Version::V5);
    let mut bytes = bytes_of(&Packet::Connect(Box::new(resumed("c"))));
    bytes.extend([0xc0, 0]);
    client.stream.write_all(&bytes).await.expect("the server reads");
    let mut head = [0; 4];
    tokio::io::AsyncReadExt::read_exact(&mut client.stream, &mut head).await.expect("a CONNACK");
    assert_eq!((head[0], head[2]), (0x20, 1));
    let (mut client, answer) = open(&served, hello(Version::V5, "d")).await;
    let others = [id::REASON_TEXT, id::USER, id::RESPONSE_INFORMATION];
    assert!(answer.properties.iter().all(|one| !others.contains(&one.id)), "{answer:?}");
    client.ping().await;
}

/// MQTT-3.1.2-22, 3.2.2-22, 3.12.4-1
#[millpond_macros::virtual_clock_test]
async fn a_silent_client_is_disconnected_after_one_and_a_half_times_its_keep_alive() {
    let served = Served::open();
    let (mut client, _) = open(&served, Connect { keep_alive: 10, ..hello(Version::V5, "c") }).await;
    for _ in 0..3 {
        millpond_env::testing::time::sleep(std::time::Duration::from_secs(14)).await;
        client.ping().await;
    }
    let began = millpond_env::testing::time::Instant::now();
    assert_eq!(client.next().await, disconnect(0x8d));
    assert_eq!(began.elapsed().as_secs(), 15);
}

/// MQTT-3.14.1-1, 3.14.2-1, 3.14.2-3, 3.14.2-4, 3.14.4-1, 3.14.4-2, 3.15.1-1
#[tokio::test]
async fn a_disconnect_has_a_known_reason_no_flags_and_no_text() {
    let served = Served::open();
    breaks(&served, &[0xe1, 0], &[0x81]).await;
    breaks(&served, &[0xe0, 1, 0x42], &[0x81, 0x82]).await;
    breaks(&served, &[0xf1, 0], &[0x81, 0x82]).await;
    let mut client = served.connect(Version::V5, "c").await;
    client.stream.write_all(&[0xc1, 0]).await.expect("the server reads");
    let Packet::Disconnect(Disconnect { reason: 0x81, properties }) = client.next().await else { panic!("another") };
    assert_eq!(properties, Properties::default());
    assert_eq!(client.try_next().await, None);
}
