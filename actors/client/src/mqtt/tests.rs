use std::sync::Arc;

use bytes::Bytes;
use millpond_env::Mono;
use proptest::prelude::*;

use super::{session::Ack, *};

const CONNACK: [u8; 4] = [0x20, 2, 0, 0];

fn options(in_flight: u16) -> Options {
    Options { in_flight, ..Options::default() }
}

fn opened(options: &Options) -> Session {
    let mut session = Session::new(options);
    session.connect(options);
    drain(&mut session);
    feed(&mut session, &CONNACK).unwrap();
    session
}

fn feed(session: &mut Session, bytes: &[u8]) -> Result<(), MqttError> {
    session.incoming.extend_from_slice(bytes);
    session.handle_incoming()
}

/// The first byte and the body of each packet that the session would write. All are shorter than 128 bytes.
fn drain(session: &mut Session) -> Vec<(u8, Vec<u8>)> {
    let (mut rest, mut packets) = (session.outgoing.split(), Vec::new());
    while !rest.is_empty() {
        let packet = rest.split_to(2 + usize::from(rest[1]));
        packets.push((packet[0], packet[2..].to_vec()));
    }
    packets
}

#[test]
fn a_login_is_written_as_the_standard_says() {
    let written = |options: Options| {
        let mut session = Session::new(&options);
        session.connect(&options);
        session.outgoing.to_vec()
    };
    let login = Options { client_id: "ab".into(), user: Some("u".into()), password: Some("pw".into()), ..options(1) };
    assert_eq!(written(login), b"\x10\x15\0\x04MQTT\x04\xc2\0\0\0\x02ab\0\x01u\0\x02pw");
    let persistent = Options { keep_session: true, keep_alive: true, ..options(1) };
    assert_eq!(written(persistent), b"\x10\x0c\0\x04MQTT\x04\0\0\x3c\0\0");
}

#[test]
fn the_window_bounds_what_is_in_flight() {
    let mut session = opened(&options(2));
    let topic: Arc<str> = "t".into();
    for tag in 0..3 {
        let sent = session.publish(&topic, Bytes::from_static(b"x"), tag, Mono(tag));
        assert_eq!(sent, tag < 2);
    }
    assert_eq!(drain(&mut session), [(0x32, b"\0\x01t\0\x01x".to_vec()), (0x32, b"\0\x01t\0\x02x".to_vec())]);
    feed(&mut session, &[0x40, 2, 0, 2]).unwrap();
    assert_eq!(session.acks().collect::<Vec<_>>(), [Ack { published: Mono(1), tag: 1 }]);
    assert!(session.has_room());
}

#[test]
fn a_repeated_acknowledgement_confirms_no_later_publish() {
    let mut session = opened(&options(1));
    for tag in 0..2 {
        assert!(session.publish_unkept("t", b"x", tag, Mono(0)));
        feed(&mut session, &[0x40, 2, 0, 1]).unwrap();
    }
    assert_eq!((session.acks().count(), session.in_flight()), (1, 1));
}

#[test]
fn an_identifier_is_not_used_again_while_its_publish_is_in_flight() {
    let mut session = opened(&options(2));
    session.publish_unkept("t", b"never acknowledged", 0, Mono(0));
    for id in 2..u16::MAX {
        assert!(session.publish_unkept("t", b"", 0, Mono(0)));
        feed(&mut session, &[[0x40, 2], id.to_be_bytes()].concat()).unwrap();
    }
    assert!(!session.has_room());
    feed(&mut session, &[0x40, 2, 0, 1]).unwrap();
    assert!(session.has_room());
}

#[test]
fn what_was_not_acknowledged_is_sent_again_in_order() {
    let mut session = opened(&options(8));
    let topic: Arc<str> = "t".into();
    session.subscribe(&["w/#".into()]);
    for tag in 0..5 {
        session.publish(&topic, Bytes::from(vec![b'a' + tag as u8]), tag, Mono(0));
    }
    drain(&mut session);
    feed(&mut session, &[0x40, 2, 0, 1, 0x40, 2, 0, 3]).unwrap();
    session.publish(&topic, Bytes::from_static(b"z"), 9, Mono(0));
    session.restart();
    session.connect(&options(8));
    assert_eq!(drain(&mut session)[0].0, 0x10);
    feed(&mut session, &CONNACK).unwrap();
    let again = drain(&mut session);
    assert_eq!(again[0].0, 0x82, "subscriptions come first");
    let payloads: Vec<u8> = again[1..].iter().map(|(head, body)| if *head == 0x3a { body[5] } else { 0 }).collect();
    assert_eq!(payloads, b"bdez");
}

#[test]
fn with_manual_acks_a_message_is_acknowledged_when_the_caller_says_so() {
    let mut session = opened(&Options { manual_acks: true, ..options(1) });
    feed(&mut session, b"\x32\x06\0\x01t\0\x09x").unwrap();
    assert_eq!(drain(&mut session), []);
    let message = session.messages().next().unwrap();
    session.acknowledge(&message);
    assert_eq!(drain(&mut session), [(0x40, vec![0, 9])]);
}

#[test]
fn a_refusal_has_a_reason() {
    let mut session = Session::new(&options(1));
    assert!(matches!(feed(&mut session, &[0x20, 2, 0, 5]), Err(MqttError::Refused("not authorized"))));
    assert!(!session.is_open());
}

proptest! {
    #[test]
    fn messages_arrive_whole_however_they_are_cut(
        payloads in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..120), 0..20),
        cut in 1usize..70,
    ) {
        let mut bytes = Vec::new();
        for (n, payload) in payloads.iter().enumerate() {
            let (first, head) = if n % 2 == 0 { (0x32, &b"\0\x03a/b\0\x07"[..]) } else { (0x30, &b"\0\x03a/b"[..]) };
            bytes.extend([&[first, (head.len() + payload.len()) as u8], head, payload].concat());
        }
        let mut session = opened(&options(1));
        bytes.chunks(cut).for_each(|chunk| feed(&mut session, chunk).unwrap());
        let seen: Vec<Publish> = session.messages().collect();
        prop_assert!(seen.iter().all(|message| &*message.topic == "a/b"));
        prop_assert_eq!(seen.iter().map(|message| message.payload.to_vec()).collect::<Vec<_>>(), payloads.clone());
        prop_assert_eq!(drain(&mut session).len(), payloads.len().div_ceil(2));
    }

    #[test]
    fn no_bytes_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        let _ = feed(&mut opened(&options(4)), &bytes);
    }
}
