//! The broker with a store in memory: what survives a restart of the node.
#![expect(clippy::disallowed_methods, reason = "the tasks run on the runtime of the test")]

use std::{collections::BTreeMap, ops::Bound};

use async_trait::async_trait;
use millpond_api::{Publisher, Reach};
use millpond_env::testing;

use super::*;
use crate::broker::store::BrokerTable;

/// Rows that outlive the broker.
#[derive(Clone, Debug, Default)]
pub(crate) struct MemoryStore(Arc<Mutex<Memory>>);

#[derive(Debug, Default)]
struct Memory {
    rows: BTreeMap<(BrokerTable, Vec<u8>), Bytes>,
    refuses: bool,
    unreadable: Vec<BrokerTable>,
    age_ms: i64,
}

impl MemoryStore {
    pub(crate) fn refuse(&self, refuses: bool) {
        self.0.lock().refuses = refuses;
    }

    /// The topics and payloads of retained messages, without deletions.
    pub(crate) fn retained(&self) -> Vec<(String, Bytes)> {
        let rows = self.0.lock().rows.clone();
        let storage = Storage { env: testing::blank_env(), store: Arc::new(self.clone()) };
        let rows = rows.into_iter().filter(|((table, _), _)| *table == BrokerTable::Retained);
        let messages = rows.filter_map(|((_, key), value)| storage.read_retained(&key, &value));
        let messages = messages.filter(|message| !message.payload.is_empty());
        messages.map(|message| (message.topic.to_string(), message.payload.clone())).collect()
    }

    fn len(&self) -> usize {
        self.0.lock().rows.len()
    }

    /// Advances the store's clock.
    pub(crate) fn pass(&self, seconds: i64) {
        self.0.lock().age_ms += seconds * 1000;
    }
}

#[async_trait]
impl Store for MemoryStore {
    fn write(&self, rows: Vec<Row>) -> Written {
        let mut memory = self.0.lock();
        let is_written = !memory.refuses;
        for Row { table, key, value } in rows.into_iter().filter(|_| is_written) {
            match value {
                Some(value) => memory.rows.insert((table, key), value),
                None => memory.rows.remove(&(table, key)),
            };
        }
        Box::pin(async move { is_written })
    }

    async fn read(&self, table: BrokerTable, from: Vec<u8>, bytes: usize) -> Option<Vec<(Vec<u8>, Bytes)>> {
        let memory = self.0.lock();
        let mut left = bytes as i64;
        let range = memory.rows.range((Bound::Included((table, from)), Bound::Unbounded));
        let own = range.take_while(|((of, _), _)| *of == table);
        let fitting = own.take_while(|(_, value)| {
            let fits = left > 0;
            left -= value.len() as i64;
            fits
        });
        Some(fitting.map(|((_, key), value)| (key.clone(), value.clone())).collect())
    }

    fn report_unreadable(&self, table: BrokerTable, _: &[u8], _: &[u8]) {
        self.0.lock().unreadable.push(table);
    }

    fn age_ms(&self) -> i64 {
        self.0.lock().age_ms
    }
}

const MAX: StoredMax = StoredMax { count: 20_000, bytes: 8 << 20 };

async fn start(store: &MemoryStore) -> Broker {
    let mut broker = Broker::new();
    broker.open(testing::blank_env(), Arc::new(store.clone()), MAX).await;
    broker
}

/// Lets the tasks run that follow a write.
async fn settle() {
    for _ in 0..10 {
        tokio::task::yield_now().await;
    }
}

/// Everything that the client gets, in order, as payloads. With `acknowledge` the client finishes each message.
async fn receive(broker: &Broker, to: &Attached, acknowledge: bool) -> Vec<String> {
    let mut got = Vec::new();
    loop {
        settle().await;
        let mut out = Vec::new();
        broker.take(&to.session, to.epoch, Mono(0), usize::MAX, &mut out);
        let reading = broker.read(&to.session, to.epoch);
        if out.is_empty() && reading.is_none() {
            return got;
        }
        for sending in out {
            let Sending::Publish { id, outgoing, .. } = sending else { continue };
            got.push(String::from_utf8_lossy(&outgoing.message.payload).into_owned());
            if let Some(id) = id.filter(|_| acknowledge) {
                to.session.acknowledged(to.epoch, id);
            }
        }
        if let Some(reading) = reading {
            reading.await;
        }
    }
}

fn numbers(range: std::ops::Range<usize>) -> Vec<String> {
    range.map(|n| n.to_string()).collect()
}

#[tokio::test]
async fn thousands_of_messages_wait_for_a_client_through_restarts() {
    let store = MemoryStore::default();
    let broker = start(&store).await;
    let mut client = attach(&broker, "historian", false, 3600);
    assert_eq!(client.stored.take().expect("it is written").await, Ok(true));
    subscribe(&broker, &client, "a/#", 1);
    broker.detach(&client.session, client.epoch, false, None, Mono(0));
    for n in 0..6000 {
        let stored = broker.deliver([Message::new("a/b", n.to_string().into(), 1, false)], None, Vec::new());
        assert_eq!(stored.expect("it is written").await, Ok(true));
    }
    drop(broker);
    let broker = start(&store).await;
    assert!(broker.wanted("a/x"));
    broker.publish(Reach::Site, "a/b", "6000".into(), 1, false);
    let client = attach(&broker, "historian", false, 3600);
    assert!(client.present);
    assert_eq!(receive(&broker, &client, true).await, numbers(0..6001));
    broker.flush();
    settle().await;
    drop(broker);
    let broker = start(&store).await;
    let client = attach(&broker, "historian", false, 3600);
    assert_eq!(receive(&broker, &client, true).await, numbers(0..0), "nothing comes twice");
    // A clean start ends the session, and nothing of it remains.
    attach(&broker, "historian", true, 0);
    broker.purge().await;
    assert_eq!(store.len(), 0);
}

#[tokio::test]
async fn rows_that_cannot_be_decoded_are_reported_and_kept() {
    let store = MemoryStore::default();
    let broker = start(&store).await;
    let mut client = attach(&broker, "historian", false, 3600);
    assert_eq!(client.stored.take().expect("it is written").await, Ok(true));
    drop(broker);
    let garbled = Bytes::from_static(b"\xc1");
    store.0.lock().rows.values_mut().for_each(|value| *value = garbled.clone());
    store.0.lock().rows.insert((BrokerTable::Retained, b"a/b".to_vec()), garbled);
    start(&store).await.purge().await;
    assert_eq!(store.0.lock().unreadable, [BrokerTable::Retained, BrokerTable::Sessions]);
    assert_eq!(store.len(), 2);
}

#[tokio::test]
async fn a_slow_reader_gets_everything_from_disk() {
    let store = MemoryStore::default();
    let broker = start(&store).await;
    let client = attach(&broker, "dashboard", true, 0);
    subscribe(&broker, &client, "a", 1);
    let many = MQTT_QUEUE_MAX * 3;
    for n in 0..many {
        broker.publish(Reach::Site, "a", n.to_string().into(), 1, false);
    }
    assert_eq!(receive(&broker, &client, true).await, numbers(0..many));
    broker.publish(Reach::Site, "a", "last".into(), 1, false);
    assert_eq!(receive(&broker, &client, true).await, ["last"]);
    broker.detach(&client.session, client.epoch, false, None, Mono(0));
    broker.purge().await;
    assert_eq!(store.len(), 0);
}

#[tokio::test]
async fn a_message_that_is_not_on_disk_is_not_acknowledged() {
    let store = MemoryStore::default();
    let broker = start(&store).await;
    let client = attach(&broker, "c", false, 60);
    subscribe(&broker, &client, "a", 1);
    store.refuse(true);
    let refused = broker.deliver([Message::new("a", "1".into(), 1, false)], None, Vec::new());
    assert_eq!(refused.expect("it should be written").await, Ok(false));
    store.refuse(false);
    let stored = broker.deliver([Message::new("a", "2".into(), 1, false)], None, Vec::new());
    assert_eq!(stored.expect("it is written").await, Ok(true));
    assert_eq!(receive(&broker, &client, true).await, ["2"]);
}

#[tokio::test]
async fn exactly_once_holds_at_every_step_across_a_restart() {
    // The number of steps that the subscriber has made when the node stops: PUBLISH received, PUBREC sent, PUBCOMP sent.
    for steps in 0..=3 {
        let store = MemoryStore::default();
        let broker = start(&store).await;
        let client = attach(&broker, "c", false, 60);
        subscribe(&broker, &client, "a", 2);
        broker.publish(Reach::Site, "a", "x".into(), 2, false);
        settle().await;
        let mut id = 0;
        if steps > 0 {
            id = take(&broker, &client, 0)[0].0;
        }
        if steps > 1 {
            assert_eq!(broker.received(&client.session, client.epoch, id).expect("it is written").await, Ok(true));
        }
        if steps > 2 {
            client.session.acknowledged(client.epoch, id);
            broker.flush();
        }
        drop(broker);
        let broker = start(&store).await;
        let client = attach(&broker, "c", false, 60);
        if let Some(reading) = broker.read(&client.session, client.epoch) {
            reading.await;
        }
        let mut out = Vec::new();
        broker.take(&client.session, client.epoch, Mono(0), usize::MAX, &mut out);
        let sent: Vec<(u16, bool)> = out
            .iter()
            .map(|sending| match sending {
                Sending::Publish { id, .. } => (id.unwrap_or(0), false),
                Sending::Release(id) => (*id, true),
            })
            .collect();
        let expected = match steps {
            0 => vec![(1, false)],
            1 => vec![(id, false)],
            2 => vec![(id, true)],
            _ => Vec::new(),
        };
        assert_eq!(sent, expected, "{steps}");
    }
}

#[tokio::test]
async fn what_a_client_has_published_is_known_after_a_restart() {
    let store = MemoryStore::default();
    let broker = start(&store).await;
    let client = attach(&broker, "c", false, 60);
    let mut rows = Vec::new();
    assert!(broker.accept(&client.session, client.epoch, 7, &mut rows));
    assert!(broker.accept(&client.session, client.epoch, 8, &mut rows));
    assert_eq!(broker.save(rows).expect("it is written").await, Ok(true));
    assert_eq!(broker.released(&client.session, client.epoch, 8).expect("it is written").await, Ok(true));
    drop(broker);
    let broker = start(&store).await;
    let client = attach(&broker, "c", false, 60);
    assert_eq!([7, 8, 9].map(|id| client.session.has_received(id)), [true, false, false]);
}

#[tokio::test]
async fn retained_messages_keep_their_properties_and_expire_in_time() {
    let store = MemoryStore::default();
    let broker = start(&store).await;
    let properties = Properties::saved(Bytes::from_static(b"\x03\0\x01j"));
    for (topic, seconds) in [("short", Some(5)), ("long", Some(500)), ("ever", None)] {
        let expires = seconds.map(|seconds| Mono(seconds * S));
        let message = Message { properties: properties.clone(), expires, ..Message::new(topic, "x".into(), 2, true) };
        assert!(broker.retain(&message).await);
    }
    drop(broker);
    store.pass(6);
    let broker = start(&store).await;
    broker.sweep(Mono(S));
    settle().await;
    let client = attach(&broker, "c", true, 0);
    subscribe(&broker, &client, "#", 2);
    let got = take(&broker, &client, 0);
    let topics: Vec<&str> = got.iter().map(|(_, _, outgoing)| &*outgoing.message.topic).collect();
    assert_eq!(topics, ["ever", "long"]);
    assert!(got.iter().all(|(_, _, outgoing)| outgoing.message.properties == properties && outgoing.qos == 2));
    assert_eq!(store.retained().len(), 2, "the expired one is deleted");
}

#[tokio::test]
async fn retained_messages_of_version_0_1_0_are_read() {
    let store = MemoryStore::default();
    let row = Row { table: BrokerTable::Retained, key: b"a/b".to_vec(), value: Some(Bytes::from_static(b"\x01on")) };
    store.write(vec![row]).await;
    let broker = start(&store).await;
    let client = attach(&broker, "c", true, 0);
    subscribe(&broker, &client, "a/+", 1);
    assert_eq!(taken(&broker, &client), [line("a/b", "on", 1, true, false)]);
}

#[tokio::test]
async fn the_will_of_a_client_that_does_not_come_back_is_due_after_its_keep_alive() {
    for comes_back in [true, false] {
        let store = MemoryStore::default();
        let broker = start(&store).await;
        let to = broker.attach(Attach { keep_alive_s: 10, will: will(0), ..request("pump") }).expect("there is room");
        assert_eq!(to.stored.expect("it is written").await, Ok(true));
        // The power fails.
        drop(broker);
        let broker = start(&store).await;
        if comes_back {
            let back = attach(&broker, "pump", true, 0);
            assert_eq!((back.present, back.wills.len()), (false, 0));
        }
        let due = |seconds: u64| broker.sweep(Mono(seconds * S)).len();
        assert_eq!((due(14), due(16), due(99)), (0, usize::from(!comes_back), 0));
    }
}

#[test]
fn members_of_a_group_share_messages_and_leave_them_to_each_other() {
    let broker = Broker::new();
    let members: Vec<Attached> = (0..3).map(|n| attach(&broker, &format!("worker-{n}"), true, 0)).collect();
    members.iter().for_each(|member| subscribe(&broker, member, "$share/workers/jobs/+", 1));
    let other = attach(&broker, "other", true, 0);
    subscribe(&broker, &other, "jobs/#", 1);
    (0..9).for_each(|n: i32| broker.publish(Reach::Site, "jobs/a", n.to_string().into(), 1, false));
    assert_eq!(taken(&broker, &other).len(), 9);
    let got: Vec<usize> = members.iter().map(|member| taken(&broker, member).len()).collect();
    assert_eq!(got, [3, 3, 3]);
    // The first has acknowledged nothing when it leaves.
    broker.detach(&members[0].session, members[0].epoch, true, None, Mono(0));
    let got: Vec<usize> = members.iter().map(|member| taken(&broker, member).len()).collect();
    assert_eq!(got.iter().sum::<usize>(), 3, "{got:?}");
    assert_eq!(got[0], 0);
    assert!(unsubscribe(&broker, &members[1], "$share/workers/jobs/+"));
    broker.publish(Reach::Site, "jobs/a", "x".into(), 1, false);
    assert_eq!(taken(&broker, &members[2]).len(), 1);
}
