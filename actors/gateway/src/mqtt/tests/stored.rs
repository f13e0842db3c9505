//! What survives a restart of the node, and what the logins may make it keep.

use std::time::Duration;

use millpond_env::testing::time::sleep;
use millpond_query::budget::{Budgets, MemorySettings};

use super::{
    one_broker::{publish, received, resume},
    *,
};
use crate::{
    auth::{Auth, AuthSettings},
    broker::{Broker, store::BrokerTable, testing::MemoryStore},
};

pub(super) fn start(store: &MemoryStore) -> Served {
    let settings = MqttSettings { anonymous: true, ..MqttSettings::default() };
    Served::on(store.copy(), Broker::new(), settings, Vec::new())
}

fn user(name: &str) -> UserSettings {
    UserSettings::with_token(name, name, Role::Admin)
}

fn start_with(store: &MemoryStore, bytes_max: u64) -> Served {
    let memory =
        MemorySettings { subscriptions_bytes_max: bytes_max, retained_bytes_max: bytes_max, ..Default::default() };
    let users = ["camera", "press"].map(user).into();
    Served::on(store.copy(), Broker::with(Budgets::new(&memory)), MqttSettings::default(), users)
}

/// With a session that lasts.
async fn log_in(served: &Served, login: &'static str, client_id: &str) -> Client {
    let mut client = served.dial(Version::V5);
    let connect = Connect {
        username: Some(Text::from(login)),
        password: Some(Bytes::from_static(login.as_bytes())),
        clean_start: false,
        properties: [Property { id: id::SESSION_EXPIRY, value: Value::U32(3600) }].into_iter().collect(),
        ..hello(Version::V5, client_id)
    };
    client.send(&Packet::Connect(Box::new(connect))).await;
    assert!(matches!(client.next().await, Packet::ConnAck(ConnAck { code: 0, .. })));
    client
}

async fn retains(client: &mut Client, topic: &str, bytes: usize) -> bool {
    client.publish(topic, 1, true, &"x".repeat(bytes)).await;
    client.acknowledged().await.1 == 0
}

pub(super) fn at_qos_2(topic: &str, id: u16, payload: &str) -> Packet {
    let Packet::Publish(publish) = message(topic, id, false, payload) else { unreachable!() };
    Packet::Publish(Publish { qos: 2, ..publish })
}

#[millpond_macros::virtual_clock_test]
async fn thousands_of_messages_wait_for_a_client_through_restarts() {
    let mut served = start(&MemoryStore::default());
    resume(&served, "historian").await.0.subscribe("a", 1).await;
    let sent = Vec::from_iter((0..3000).map(|number| number.to_string()));
    for some in sent.chunks(1000) {
        served = start(&served.store);
        let mut publisher = served.connect(Version::V311, "press").await;
        for payload in some {
            publish(&mut publisher, "a", false, payload).await;
        }
    }
    let served = start(&served.store);
    assert_eq!(received(&mut resume(&served, "historian").await.0).await, sent);
    sleep(Duration::from_secs(60)).await;
    // Two sessions remain. Each of their facts has a vector, with an entry for each start.
    assert!(served.store.bytes() < 8192, "{}", served.store.bytes());
    assert_eq!(received(&mut resume(&start(&served.store), "historian").await.0).await, [""; 0]);
}

#[millpond_macros::virtual_clock_test]
async fn a_peer_gets_messages_whose_bodies_are_only_on_disk() {
    let settings = MqttSettings { anonymous: true, ..MqttSettings::default() };
    let site = site::Site::start(2, &settings, &[]);
    resume(&site.nodes[1], "historian").await.0.subscribe("a", 1).await;
    site.cut_off(0);
    let mut publisher = site.nodes[0].connect(Version::V311, "press").await;
    publish(&mut publisher, "a", false, "while apart").await;
    let site = site::Site::on(site.nodes.iter().map(|node| node.store.copy()).collect(), &settings, &[]);
    assert_eq!(received(&mut resume(&site.nodes[1], "historian").await.0).await, ["while apart"]);
}

#[millpond_macros::virtual_clock_test]
async fn exactly_once_holds_at_every_step_across_a_restart() {
    let served = start(&MemoryStore::default());
    let (mut subscriber, _) = resume(&served, "press").await;
    subscriber.subscribe("orders", 2).await;
    let (mut planner, _) = resume(&served, "planner").await;
    planner.send(&at_qos_2("orders", 5, "go")).await;
    assert_eq!(planner.next().await, Packet::PubRec(ack(5)));
    let id = published(&mut subscriber, 2).await.id.unwrap();

    let served = start(&served.store);
    let (mut planner, _) = resume(&served, "planner").await;
    planner.send(&at_qos_2("orders", 5, "go")).await;
    assert_eq!(planner.next().await, Packet::PubRec(ack(5)));
    let (mut subscriber, _) = resume(&served, "press").await;
    let again = published(&mut subscriber, 2).await;
    assert_eq!((again.id, again.dup), (Some(id), true));
    subscriber.send(&Packet::PubRec(ack(id))).await;
    assert_eq!(subscriber.next().await, Packet::PubRel(ack(id)));

    let served = start(&served.store);
    let (mut subscriber, _) = resume(&served, "press").await;
    assert_eq!(subscriber.next().await, Packet::PubRel(ack(id)));
    subscriber.send(&Packet::PubComp(ack(id))).await;
    assert_eq!(received(&mut subscriber).await, [""; 0]);
}

#[millpond_macros::virtual_clock_test]
async fn a_message_that_is_not_on_disk_is_not_acknowledged_and_clean_clients_are_still_served() {
    let served = start(&MemoryStore::default());
    resume(&served, "historian").await.0.subscribe("a", 1).await;
    served.store.refuse(true);
    let mut publisher = served.connect(Version::V311, "press").await;
    publisher.publish("a", 1, false, "x").await;
    assert_eq!(publisher.try_next().await, None);

    let mut screen = served.connect(Version::V311, "screen").await;
    screen.subscribe("alerts/#", 1).await;
    served.broker.publish(millpond_api::Reach::Site, "alerts/disk", Bytes::from_static(b"full"), 1, false);
    assert_eq!(received(&mut screen).await, ["full"]);
}

#[millpond_macros::virtual_clock_test]
async fn retained_messages_keep_their_properties_and_expire_in_time_also_on_local_topics() {
    let settings = MqttSettings { anonymous: true, local_topics: vec!["local".into()], ..MqttSettings::default() };
    let start = |store: &MemoryStore| Served::on(store.copy(), Broker::new(), settings.clone(), Vec::new());
    for topic in ["shared", "local"] {
        let served = start(&MemoryStore::default());
        let mut client = served.connect(Version::V5, "press").await;
        let Packet::Publish(mut publish) = message(topic, 1, true, "x") else { unreachable!() };
        let kind = Property { id: id::CONTENT_TYPE, value: Value::Text(Text::from("text/plain")) };
        publish.properties = [Property { id: id::MESSAGE_EXPIRY, value: Value::U32(100) }, kind].into_iter().collect();
        client.send(&Packet::Publish(publish)).await;
        client.acknowledged().await;

        served.pass(60);
        let later = start(&served.store);
        let mut client = later.connect(Version::V5, "screen").await;
        client.subscribe("#", 0).await;
        let properties = published(&mut client, 0).await.properties;
        assert!(properties.has(id::CONTENT_TYPE) && properties.number(id::MESSAGE_EXPIRY) == Some(40), "{topic}");
        served.pass(41);
        let later = start(&served.store);
        let mut client = later.connect(Version::V5, "screen").await;
        client.subscribe("#", 0).await;
        assert_eq!(received(&mut client).await, [""; 0]);
    }
}

#[millpond_macros::virtual_clock_test]
async fn after_a_restart_a_will_is_published_only_if_its_client_does_not_return() {
    for returns in [false, true] {
        let served = start(&MemoryStore::default());
        let will = Will {
            topic: Text::from("status"),
            payload: Bytes::from_static(b"offline"),
            qos: 1,
            retain: false,
            properties: Properties::default(),
        };
        let mut client = served.dial(Version::V311);
        let connect = Connect { will: Some(will), keep_alive: 10, ..hello(Version::V311, "press") };
        client.send(&Packet::Connect(Box::new(connect))).await;
        client.next().await;

        let served = start(&served.store);
        let mut screen = served.connect(Version::V311, "screen").await;
        screen.subscribe("status", 1).await;
        sleep(Duration::from_secs(14)).await;
        screen.ping().await;
        let _press = if returns { Some(served.connect(Version::V311, "press").await) } else { None };
        assert_eq!(received(&mut screen).await.len(), usize::from(!returns));
    }
}

#[millpond_macros::virtual_clock_test]
async fn rows_that_cannot_be_decoded_are_reported_and_kept() {
    let served = start(&MemoryStore::default());
    resume(&served, "historian").await;
    let store = served.store.copy();
    let garbled = Bytes::from_static(b"\xc1");
    store.0.lock().rows.values_mut().skip(1).for_each(|value| *value = garbled.clone());
    store.0.lock().rows.insert((BrokerTable::Retained, b"a/b".to_vec()), garbled.clone());
    store.0.lock().rows.insert((BrokerTable::Sessions, vec![0; 9]), garbled.clone());
    let served = start(&store);
    assert!(!resume(&served, "historian").await.1);
    let memory = served.store.0.lock();
    assert_eq!(memory.unreadable, [BrokerTable::Facts, BrokerTable::Retained, BrokerTable::Sessions]);
    assert_eq!(memory.rows.values().filter(|value| **value == garbled).count(), 3);
}

#[millpond_macros::virtual_clock_test]
async fn a_node_that_has_lost_a_row_takes_the_facts_of_its_peers() {
    let settings = MqttSettings { anonymous: true, ..MqttSettings::default() };
    let site = site::Site::start(2, &settings, &[]);
    let mut publisher = site.nodes[0].connect(Version::V311, "press").await;
    publish(&mut publisher, "recipe", true, "kept").await;
    let stores = Vec::from_iter(site.nodes.iter().map(|node| node.store.copy()));
    stores[0].0.lock().rows.pop_last();
    let site = site::Site::on(stores, &settings, &[]);
    sleep(Duration::from_secs(5)).await;
    for node in &site.nodes {
        let mut client = node.connect(Version::V311, "screen").await;
        client.subscribe("recipe", 0).await;
        assert_eq!(received(&mut client).await, ["kept"]);
    }
}

#[millpond_macros::virtual_clock_test]
async fn a_login_that_retains_too_much_leaves_room_for_others_also_after_a_restart() {
    let served = start_with(&MemoryStore::default(), 4 << 20);
    let mut camera = log_in(&served, "camera", "camera").await;
    let mut pictures = 0;
    while retains(&mut camera, &format!("picture/{pictures}"), 100_000).await {
        pictures += 1;
    }
    assert_eq!(pictures, 27);

    let served = start_with(&served.store, 4 << 20);
    assert!(!retains(&mut log_in(&served, "camera", "camera").await, "picture/new", 100_000).await);
    assert!(retains(&mut log_in(&served, "press", "press").await, "drawing", 200_000).await);

    let served = start_with(&served.store, 1 << 20);
    assert_eq!(served.store.retained().len(), 28, "stored messages stay under a lower limit");
    let mut camera = log_in(&served, "camera", "camera").await;
    for (topic, bytes) in [("picture/1", 100_000), ("picture/2", 0)] {
        assert!(retains(&mut camera, topic, bytes).await, "{topic} does not grow");
    }
}

#[millpond_macros::virtual_clock_test]
async fn the_clients_of_a_login_share_its_subscriptions() {
    let served = start_with(&MemoryStore::default(), 2 << 20);
    let deep = |number: usize| format!("{number}{}", "/a".repeat(60));
    let mut first = log_in(&served, "camera", "first").await;
    let mut granted = 0;
    while first.subscribe(&deep(granted), 1).await == [1] {
        granted += 1;
    }
    assert_eq!(granted, 162);
    assert_eq!(log_in(&served, "camera", "second").await.subscribe(&deep(0), 1).await, [Reason::QuotaExceeded as u8]);
    assert_eq!(log_in(&served, "press", "other").await.subscribe(&deep(0), 1).await, [1]);

    let served = start_with(&served.store, 1 << 20);
    assert_eq!(served.broker.sessions("", 1)[0].filters.len(), granted, "stored ones stay under a lower limit");
    assert_eq!(served.broker.end_sessions(|_, _| true, || {}), 3);
    assert_eq!(served.broker.budgets.subscriptions.used(), 0);
}

#[millpond_macros::virtual_clock_test]
async fn sessions_follow_their_users() {
    let served = start_with(&MemoryStore::default(), 2 << 20);
    for login in ["camera", "press"] {
        let mut client = log_in(&served, login, login).await;
        for filter in ["#", "$share/g/#", "$share/g/a/b", "a/+"] {
            client.subscribe(filter, 1).await;
        }
    }
    let users = vec![UserSettings { subscribe: Some(vec!["a/#".into()]), ..user("camera") }];
    let settings = AuthSettings { users, ..AuthSettings::default() };
    served.broker.follow_users(&Auth::new(&millpond_env::testing::blank_env(), &settings, Vec::new()).unwrap());
    let [left] = &served.broker.sessions("", 10)[..] else { panic!("not one session") };
    assert_eq!(left.filters, ["$share/g/a/b".into(), "a/+".into()]);
}
