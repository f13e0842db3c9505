//! Rows in the form in which versions up to 0.3 have written them.

use millpond_api::broker::{BrokerPeers, SiteBroker};
use millpond_core::{ids::Origin, record};
use serde::Serialize;
use serde_json::json;

use super::{
    one_broker::{received, resume},
    site::{Site, origin},
    stored::{at_qos_2, start},
    *,
};
use crate::{
    auth::Login,
    broker::{Broker, store::BrokerTable, testing::MemoryStore},
};

#[derive(Default, Serialize)]
struct Saved {
    topic: &'static str,
    payload: Bytes,
    qos: u8,
    stamp: Option<(u64, Origin)>,
    id: Option<(u64, u64, u64)>,
}

#[derive(Serialize)]
struct Head {
    client: &'static str,
    login: String,
    expiry_s: u32,
    keep_alive_s: u16,
    ends_ms: Option<i64>,
    at: Option<Origin>,
}

#[derive(Serialize)]
struct Held {
    node: Origin,
    generation: u64,
    behind_ms: i64,
}

fn put(store: &MemoryStore, table: BrokerTable, key: &[&[u8]], value: impl Into<Bytes>) {
    store.0.lock().rows.insert((table, key.concat()), value.into());
}

/// The session of the press, or with `at` only messages for it. `start` begins its keys.
fn put_session(store: &MemoryStore, start: &[u8], at: Option<Origin>) {
    let login = Login::anonymous().id().to_string();
    let head = Head { client: "press", login, expiry_s: 3600, keep_alive_s: 0, ends_ms: Some(3_600_000), at };
    put(store, BrokerTable::Sessions, &[start, &[0]], record::encode(&head));
    let options = json!({"qos": 2, "no_local": false, "retain_as_published": false, "id": 0});
    put(store, BrokerTable::Sessions, &[start, &[1], b"orders"], record::encode(&options));
}

fn put_message(store: &MemoryStore, start: &[u8], position: u64, payload: String, qos: u8) {
    let saved = Saved { topic: "orders", payload: payload.into(), qos, id: Some((7, position, 0)), ..Saved::default() };
    put(store, BrokerTable::Sessions, &[start, &[3], &position.to_be_bytes()], record::encode(&saved));
}

fn has_earlier_rows(store: &MemoryStore) -> bool {
    store.0.lock().rows.keys().any(|(table, _)| *table != BrokerTable::Facts)
}

const FIRST: [u8; 8] = 1u64.to_be_bytes();

#[millpond_macros::virtual_clock_test]
async fn a_session_continues_with_the_state_of_qos_2_in_both_directions() {
    let store = MemoryStore::default();
    put_session(&store, &FIRST, None);
    put(&store, BrokerTable::Sessions, &[&FIRST, &[2], &9u16.to_be_bytes()], "");
    put(&store, BrokerTable::Sessions, &[&FIRST, &[3], &40u64.to_be_bytes()], "");
    put_message(&store, &FIRST, 41, "maybe sent".into(), 2);
    let served = start(&store);
    let (mut press, is_present) = resume(&served, "press").await;
    assert!(is_present);
    assert_eq!(press.next().await, Packet::PubRel(ack(41)));
    assert_eq!(published(&mut press, 2).await.id, Some(42));
    press.send(&at_qos_2("orders", 9, "published before")).await;
    assert_eq!(press.next().await, Packet::PubRec(ack(9)));
    assert_eq!(received(&mut press).await, [""; 0]);
    assert!(!has_earlier_rows(&served.store));
}

#[millpond_macros::virtual_clock_test]
async fn an_import_that_is_interrupted_at_any_write_loses_and_repeats_nothing() {
    let earlier = MemoryStore::default();
    put_session(&earlier, &FIRST, None);
    let sent = Vec::from_iter((0..30).map(|number| number.to_string().repeat(20_000)));
    (0..).zip(&sent).for_each(|(position, payload)| put_message(&earlier, &FIRST, position, payload.clone(), 1));
    for writes in 0..4 {
        let store = earlier.copy();
        store.0.lock().writes_left = Some(writes);
        let settings = MqttSettings { anonymous: true, ..MqttSettings::default() };
        let interrupted = Served::on(store.clone(), Broker::new(), settings, Vec::new());
        interrupted.broker.flush().await;
        let served = start(&store);
        assert!(received(&mut resume(&served, "press").await.0).await == sent, "after {writes} writes");
        assert!(!has_earlier_rows(&served.store));
    }
}

#[millpond_macros::virtual_clock_test]
async fn nodes_bring_the_same_session_and_each_message_of_qos_2_counts_once() {
    let stores = [(); 3].map(|()| MemoryStore::default());
    for (store, at, positions) in
        [(&stores[0], None, 0..2), (&stores[1], None, 1..2), (&stores[2], Some(origin(0)), 1..3)]
    {
        put_session(store, &FIRST, at);
        positions.for_each(|position| put_message(store, &FIRST, position, position.to_string(), 2));
    }
    let site = Site::on(stores.into(), &MqttSettings { anonymous: true, ..MqttSettings::default() }, &[]);
    let (mut press, _) = resume(&site.nodes[1], "press").await;
    let mut orders = Vec::new();
    while let Ok(packet) = millpond_env::testing::time::timeout(std::time::Duration::from_secs(20), press.next()).await
    {
        match packet {
            Packet::Publish(publish) => {
                press.send(&Packet::PubRec(ack(publish.id.unwrap()))).await;
                orders.push(publish.payload);
            }
            Packet::PubRel(release) => press.send(&Packet::PubComp(release)).await,
            other => panic!("{other:?}"),
        }
    }
    orders.sort();
    assert_eq!(orders, ["0", "1", "2"]);
}

#[millpond_macros::virtual_clock_test]
async fn the_copy_of_a_peers_sessions_is_imported_only_when_that_peer_is_removed() {
    let store = MemoryStore::default();
    let peer = origin(5);
    let held = Held { node: peer, generation: 1, behind_ms: 0 };
    put(&store, BrokerTable::Sessions, &[&[0xff, 0], &peer.0], record::encode(&held));
    let start_of_copy = [&[0xff, 1][..], &peer.0, &FIRST, &FIRST].concat();
    put_session(&store, &start_of_copy, None);
    put_message(&store, &start_of_copy, 0, "copied".into(), 1);
    let served = start(&store);
    served.broker.flush().await;
    assert_eq!(served.broker.sessions("", 10), []);
    served.broker.review(BrokerPeers { absent: [peer].into(), ..BrokerPeers::default() });
    assert_eq!(received(&mut resume(&served, "press").await.0).await, ["copied"]);
    assert!(!has_earlier_rows(&served.store));
}

#[millpond_macros::virtual_clock_test]
async fn the_latest_retained_message_or_deletion_of_any_node_and_version_counts() {
    let stores = [(); 2].map(|()| MemoryStore::default());
    let saved = |topic, payload: &'static str, ms: u64| {
        record::encode(&Saved {
            topic,
            payload: payload.into(),
            stamp: Some((ms << 16, origin(0))),
            ..Saved::default()
        })
    };
    put(&stores[0], BrokerTable::Retained, &[b"first"], "\x01of 0.1.0");
    put(&stores[0], BrokerTable::Retained, &[b"changed"], saved("changed", "new", 2));
    put(&stores[1], BrokerTable::Retained, &[b"changed"], saved("changed", "old", 1));
    put(&stores[0], BrokerTable::Retained, &[b"deleted"], saved("deleted", "old", 1));
    put(&stores[1], BrokerTable::Retained, &[&[0xff], b"deleted"], saved("deleted", "", 2));
    let site = Site::on(stores.into(), &MqttSettings { anonymous: true, ..MqttSettings::default() }, &[]);
    millpond_env::testing::time::sleep(std::time::Duration::from_secs(5)).await;
    for node in &site.nodes {
        let mut client = node.connect(Version::V311, "screen").await;
        client.subscribe("#", 0).await;
        assert_eq!(received(&mut client).await, ["new", "of 0.1.0"]);
        assert!(!has_earlier_rows(&node.store));
    }
}
