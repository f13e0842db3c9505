//! The statements of the MQTT 5.0 standard that a server must meet, by their numbers.
//!
//! Each test names the statements that it checks. Those that concern only clients, or something that this server does
//! not do, are listed here; `docs/reference/mqtt.md` explains the latter.

mod connect;
mod delivery;
mod in_site;
mod publish;
mod subscribe;
mod version_3_1_1;

use bytes::BytesMut;

use super::*;

/// The numbers of all statements: the section, and the last number in it.
const STATEMENTS: [(&str, u32); 56] = [
    ("1.5.4", 3),
    ("1.5.5", 1),
    ("1.5.7", 1),
    ("2.1.3", 1),
    ("2.2.1", 6),
    ("2.2.2", 1),
    ("3.1.0", 2),
    ("3.1.2", 30),
    ("3.1.3", 12),
    ("3.1.4", 6),
    ("3.2.0", 2),
    ("3.2.2", 22),
    ("3.3.1", 13),
    ("3.3.2", 20),
    ("3.3.4", 10),
    ("3.4.2", 3),
    ("3.5.2", 3),
    ("3.6.1", 1),
    ("3.6.2", 3),
    ("3.7.2", 3),
    ("3.8.1", 1),
    ("3.8.3", 5),
    ("3.8.4", 8),
    ("3.9.2", 2),
    ("3.9.3", 2),
    ("3.10.1", 1),
    ("3.10.3", 2),
    ("3.10.4", 6),
    ("3.11.2", 2),
    ("3.11.3", 2),
    ("3.12.4", 1),
    ("3.14.0", 1),
    ("3.14.1", 1),
    ("3.14.2", 4),
    ("3.14.4", 3),
    ("3.15.1", 1),
    ("3.15.2", 3),
    ("4.1.0", 2),
    ("4.2.0", 1),
    ("4.3.1", 1),
    ("4.3.2", 5),
    ("4.3.3", 13),
    ("4.4.0", 2),
    ("4.5.0", 2),
    ("4.6.0", 6),
    ("4.7.0", 1),
    ("4.7.1", 2),
    ("4.7.2", 1),
    ("4.7.3", 4),
    ("4.8.2", 6),
    ("4.9.0", 3),
    ("4.12.0", 7),
    ("4.12.1", 2),
    ("4.13.1", 1),
    ("4.13.2", 1),
    ("6.0.0", 4),
];

/// Statements about clients.
const OF_CLIENTS: [&str; 25] = [
    "2.2.1-1", "2.2.1-3", "3.1.2-20", "3.1.2-21", "3.1.2-30", "3.2.2-4", "3.2.2-5", "3.2.2-11", "3.2.2-14", "3.2.2-15",
    "3.2.2-17", "3.2.2-18", "3.2.2-21", "3.3.2-9", "3.3.2-10", "3.3.4-8", "4.5.0-2", "4.6.0-1", "4.6.0-2", "4.6.0-3",
    "4.6.0-4", "4.12.0-3", "4.12.0-7", "4.12.1-1", "6.0.0-3",
];

/// Statements about what this server does not do: it has no further authentication methods, and no maximum QoS.
const OF_OTHER_SERVERS: [&str; 13] = [
    "3.2.2-9", "3.2.2-10", "3.2.2-12", "3.2.2-13", "3.15.2-1", "3.15.2-2", "3.15.2-3", "4.12.0-2", "4.12.0-4",
    "4.12.0-5", "4.12.0-6", "4.12.1-2", "3.14.2-2",
];

#[test]
fn every_statement_of_the_standard_has_a_test() {
    let tests = [
        include_str!("standard/connect.rs"),
        include_str!("standard/delivery.rs"),
        include_str!("standard/publish.rs"),
        include_str!("standard/subscribe.rs"),
        include_str!("../../../../http/src/tests/websocket.rs"),
    ]
    .concat();
    assert_eq!(untested(&STATEMENTS, &[&OF_CLIENTS[..], &OF_OTHER_SERVERS].concat(), &tests), [""; 0]);
}

/// The statements that no test names and that are not `elsewhere`.
fn untested(statements: &[(&str, u32)], elsewhere: &[&str], tests: &str) -> Vec<String> {
    let named = tests.split(|c: char| !(c.is_ascii_digit() || c == '.' || c == '-'));
    let named: std::collections::BTreeSet<&str> = named.map(|number| number.trim_matches(['-', '.'])).collect();
    let all =
        statements.iter().flat_map(|(section, last)| (1..=*last).map(move |number| format!("{section}-{number}")));
    all.filter(|number| !elsewhere.contains(&&**number) && !named.contains(&**number)).collect()
}

fn properties(all: &[(u8, Value)]) -> Properties {
    all.iter().map(|(id, value)| Property { id: *id, value: value.clone() }).collect()
}

/// Connects, and returns the response.
async fn open(served: &Served, connect: Connect) -> (Client, ConnAck) {
    let mut client = served.dial(connect.version);
    client.send(&Packet::Connect(Box::new(connect))).await;
    let Packet::ConnAck(answer) = client.next().await else { panic!("no CONNACK") };
    (client, answer)
}

fn resumed(name: &str) -> Connect {
    let properties = properties(&[(id::SESSION_EXPIRY, Value::U32(3600))]);
    Connect { clean_start: false, properties, ..hello(Version::V5, name) }
}

/// Sends bytes as the first ones of a connection, and expects that the server closes it. Returns the code of its
/// CONNACK, if it sent one.
async fn refuses(served: &Served, bytes: &[u8]) -> Option<u8> {
    let mut client = served.dial(Version::V5);
    client.stream.write_all(bytes).await.expect("the server reads");
    let mut code = None;
    while let Some(packet) = client.try_next().await {
        let Packet::ConnAck(ConnAck { session_present: false, code: refusal, .. }) = packet else {
            panic!("{packet:?} after {bytes:?}")
        };
        assert!(refusal >= 0x80 && code.is_none(), "{bytes:?}");
        code = Some(refusal);
    }
    code
}

/// Sends bytes on an open connection, and expects that the server closes it with a reason.
async fn breaks(served: &Served, bytes: &[u8], reasons: &[u8]) {
    let mut client = served.connect(Version::V5, "breaks").await;
    client.stream.write_all(bytes).await.expect("the server reads");
    let Packet::Disconnect(Disconnect { reason, .. }) = client.next().await else { panic!("no DISCONNECT") };
    assert!(reasons.contains(&reason), "{reason:#x} after {bytes:?}");
    assert_eq!(client.try_next().await, None, "{bytes:?}");
}

fn to_publish(topic: &str, qos: u8, id: u16, payload: &str) -> Publish {
    Publish {
        dup: false,
        qos,
        retain: false,
        topic: Text::from(topic),
        id: (qos > 0).then_some(id),
        properties: Properties::default(),
        payload: Bytes::copy_from_slice(payload.as_bytes()),
    }
}

impl Client {
    async fn expect_publish(&mut self) -> Publish {
        loop {
            match self.next().await {
                Packet::Publish(publish) => return publish,
                // A node clears the identifiers of a session that is older than its start.
                Packet::PubRel(release) => self.send(&Packet::PubComp(release)).await,
                other => panic!("not a PUBLISH: {other:?}"),
            }
        }
    }

    /// Subscribes with options and properties.
    async fn subscribe_with(&mut self, filter: &str, options: SubscribeOptions, properties: Properties) -> Vec<u8> {
        self.send(&Packet::Subscribe(Subscribe { id: 9, properties, filters: vec![(Text::from(filter), options)] }))
            .await;
        match self.next().await {
            Packet::SubAck(SubAck { id: 9, codes, .. }) => codes,
            other => panic!("not its SUBACK: {other:?}"),
        }
    }
}

fn bytes_of(packet: &Packet) -> Vec<u8> {
    let mut out = BytesMut::new();
    encode(Version::V5, packet, &mut out);
    out.to_vec()
}
