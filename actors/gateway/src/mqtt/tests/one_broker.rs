//! A site's broker with peers that are slow, away or malformed.

use std::time::Duration;

use millpond_api::broker::SiteBroker;
use millpond_env::testing::time::{Instant, sleep};

use super::{
    site::{Site, origin},
    *,
};

fn site() -> Site {
    Site::start(3, &MqttSettings { anonymous: true, ..MqttSettings::default() }, &[])
}

/// Resumes or begins a persistent session. Returns whether it was there.
pub(super) async fn resume(node: &Served, name: &str) -> (Client, bool) {
    let mut client = node.dial(Version::V311);
    client.send(&Packet::Connect(Box::new(Connect { clean_start: false, ..hello(Version::V311, name) }))).await;
    let Packet::ConnAck(answer) = client.next().await else { panic!("no CONNACK") };
    (client, answer.session_present)
}

pub(super) async fn publish(client: &mut Client, topic: &str, retain: bool, payload: &str) {
    client.publish(topic, 1, retain, payload).await;
    assert_eq!(client.acknowledged().await, (1, 0));
}

/// Acknowledges and returns the payloads that come before a long pause. The clock is simulated.
pub(super) async fn received(client: &mut Client) -> Vec<String> {
    let mut payloads = Vec::new();
    while let Ok(packet) = millpond_env::testing::time::timeout(Duration::from_secs(20), client.next()).await {
        let Packet::Publish(publish) = packet else { panic!("not a PUBLISH: {packet:?}") };
        if let Some(id) = publish.id {
            client.send(&Packet::PubAck(Ack { id, reason: 0, properties: Properties::default() })).await;
        }
        payloads.push(String::from_utf8_lossy(&publish.payload).into_owned());
    }
    payloads
}

#[millpond_macros::virtual_clock_test]
async fn a_stalled_peer_delays_one_acknowledgement_and_gets_everything_later() {
    let site = site();
    let ((mut near, _), (mut far, _)) = (resume(&site.nodes[0], "near").await, resume(&site.nodes[2], "far").await);
    near.subscribe("a", 1).await;
    far.subscribe("a", 1).await;
    let mut publisher = site.nodes[0].connect(Version::V311, "publisher").await;
    site.stall(2, true);
    let (start, sent) = (Instant::now(), (0..3000).map(|n| n.to_string()).collect::<Vec<_>>());
    for payload in &sent {
        publish(&mut publisher, "a", false, payload).await;
    }
    assert!(start.elapsed() < Duration::from_secs(2), "{:?}", start.elapsed());
    assert_eq!(received(&mut near).await, sent);
    site.stall(2, false);
    assert_eq!(received(&mut far).await, sent);
}

#[millpond_macros::virtual_clock_test]
async fn messages_that_have_not_arrived_are_acknowledged_only_when_they_outlive_their_node() {
    let site = site();
    let (mut subscriber, _) = resume(&site.nodes[2], "subscriber").await;
    subscriber.subscribe("a", 1).await;
    let mut publisher = site.nodes[0].connect(Version::V311, "publisher").await;
    publish(&mut publisher, "a", false, "in time").await;
    site.stall(2, true);
    for (id, payload) in [(1, "late"), (2, "later")] {
        publisher.publish("a", id, false, payload).await;
        sleep(Duration::from_millis(600)).await;
    }
    assert_eq!([publisher.acknowledged().await, publisher.acknowledged().await], [(1, 0), (2, 0)]);
    site.cut_off(0);
    site.stall(2, false);
    assert_eq!(received(&mut subscriber).await, ["in time", "late", "later"]);
}

#[millpond_macros::virtual_clock_test]
async fn a_message_that_can_be_neither_delivered_nor_written_is_not_acknowledged() {
    let site = site();
    let (mut subscriber, _) = resume(&site.nodes[2], "subscriber").await;
    subscriber.subscribe("a", 1).await;
    let mut publisher = site.nodes[0].connect(Version::V5, "publisher").await;
    site.stall(2, true);
    site.nodes[0].store.refuse(true);
    publisher.publish("a", 1, false, "x").await;
    assert_eq!(publisher.next().await, disconnect(0x97));
}

#[millpond_macros::virtual_clock_test]
async fn each_side_of_a_partition_works_and_a_session_gets_the_messages_of_both() {
    let site = site();
    let (mut subscriber, _) = resume(&site.nodes[2], "subscriber").await;
    subscriber.subscribe("a", 1).await;
    let mut larger = site.nodes[0].connect(Version::V311, "larger").await;
    let mut smaller = site.nodes[2].connect(Version::V311, "smaller").await;
    site.cut_off(2);
    publish(&mut larger, "a", false, "from the larger side").await;
    publish(&mut smaller, "a", false, "from the smaller side").await;
    assert_eq!(received(&mut subscriber).await, ["from the smaller side"]);
    site.heal();
    assert_eq!(received(&mut subscriber).await, ["from the larger side"]);
    publish(&mut larger, "a", false, "afterwards").await;
    assert_eq!(received(&mut subscriber).await, ["afterwards"]);
}

#[millpond_macros::virtual_clock_test]
async fn a_session_outlives_its_node() {
    for next in [0, 1] {
        let site = site();
        let (mut subscriber, _) = resume(&site.nodes[2], "subscriber").await;
        subscriber.subscribe("a", 1).await;
        let mut publisher = site.nodes[1].connect(Version::V311, "publisher").await;
        publish(&mut publisher, "a", false, "before").await;
        site.cut_off(2);
        publish(&mut publisher, "a", false, "after").await;
        let (mut subscriber, is_present) = resume(&site.nodes[next], "subscriber").await;
        assert!(is_present);
        assert_eq!(received(&mut subscriber).await, ["before", "after"], "at {next}");
    }
}

#[millpond_macros::virtual_clock_test]
async fn a_node_that_was_away_learns_of_retained_messages_their_deletion_and_their_expiry() {
    let site = site();
    let mut publisher = site.nodes[0].connect(Version::V5, "publisher").await;
    publish(&mut publisher, "recipes/deleted", true, "old").await;
    publish(&mut publisher, "recipes/changed", true, "old").await;
    site.cut_off(2);
    publish(&mut publisher, "recipes/deleted", true, "").await;
    publish(&mut publisher, "recipes/changed", true, "new").await;
    let Packet::Publish(mut expiring) = message("recipes/expiring", 1, true, "for a while") else { unreachable!() };
    expiring.properties = [Property { id: id::MESSAGE_EXPIRY, value: Value::U32(100) }].into_iter().collect();
    publisher.send(&Packet::Publish(expiring)).await;
    publisher.acknowledged().await;
    site.heal();
    for (pause, expected) in [(1, &["new", "for a while"][..]), (100, &["new"])] {
        sleep(Duration::from_secs(pause)).await;
        let mut reader = site.nodes[2].connect(Version::V5, "reader").await;
        reader.subscribe("recipes/#", 0).await;
        assert_eq!(received(&mut reader).await, expected);
    }
}

#[millpond_macros::virtual_clock_test]
async fn two_bridges_do_not_get_each_others_messages() {
    let (site, mut bridges) = (site(), Vec::new());
    for (node, name) in site.nodes.iter().zip(["one", "other"]) {
        let mut bridge = node.dial(Version::V311);
        bridge.send(&Packet::Connect(Box::new(Connect { is_bridge: true, ..hello(Version::V311, name) }))).await;
        bridge.next().await;
        bridge.subscribe("#", 1).await;
        bridges.push(bridge);
    }
    let mut client = site.nodes[2].connect(Version::V311, "client").await;
    client.subscribe("from/bridge", 1).await;
    publish(&mut client, "from/client", false, "out").await;
    assert_eq!(received(&mut bridges[0]).await, ["out"]);
    publish(&mut bridges[0], "from/bridge", false, "in").await;
    assert_eq!(received(&mut bridges[1]).await, ["out"]);
    assert_eq!(received(&mut client).await, ["in"]);
}

#[millpond_macros::virtual_clock_test]
async fn damaged_frames_of_a_peer_leave_the_broker_working() {
    let site = site();
    let (mut subscriber, _) = resume(&site.nodes[1], "subscriber").await;
    subscriber.subscribe("$share/group/a/#", 1).await;
    let mut publisher = site.nodes[0].connect(Version::V311, "publisher").await;
    publish(&mut publisher, "a/b", true, "retained").await;
    drop(resume(&site.nodes[2], "subscriber").await);
    let frames = site.frames(1);
    assert!(frames.len() > 5);
    let node = &site.nodes[0];
    site.cut_off(0);
    for frame in frames {
        for (at, byte) in (0..frame.len()).flat_map(|at| [0, 0x7f, 0xc0, 0xff].map(|byte| (at, byte))) {
            let mut damaged = frame.to_vec();
            damaged[at] = byte;
            node.broker.receive(origin(1), &damaged.into());
        }
    }
    let mut client = node.connect(Version::V311, "later").await;
    client.subscribe("works", 0).await;
    client.publish("works", 0, false, "yes").await;
    assert_eq!(received(&mut client).await, ["yes"]);
}
