//! The shares of logins in subscriptions and retained messages.

use millpond_env::testing;
use millpond_query::budget::MemorySettings;

use super::{stored::MemoryStore, *};

async fn start(store: &MemoryStore, bytes_max: u64) -> Broker {
    let settings =
        MemorySettings { subscriptions_bytes_max: bytes_max, retained_bytes_max: bytes_max, ..Default::default() };
    let mut broker = Broker::with(Budgets::new(&settings));
    broker.open(testing::blank_env(), Arc::new(store.clone()), StoredMax { count: 100, bytes: 1 << 20 }).await;
    broker
}

async fn retain(broker: &Broker, login: &str, topic: &str, bytes: usize) -> Result<(), Exceeded> {
    let mut message = Message::new(topic, vec![b'x'; bytes].into(), 1, true);
    let _reserved = broker.reserve(&login.into(), &mut message)?;
    assert!(broker.retain(&message).await);
    broker.deliver([message], None, Vec::new());
    Ok(())
}

#[tokio::test]
async fn a_login_that_retains_too_much_leaves_room_for_others_also_after_a_restart() {
    let store = MemoryStore::default();
    let broker = start(&store, 4 << 20).await;
    let mut pictures = 0;
    while retain(&broker, "camera", &format!("picture/{pictures}"), 100_000).await.is_ok() {
        pictures += 1;
    }
    assert_eq!(pictures, 27);
    assert_eq!(retain(&broker, "press", "status", 100_000).await, Ok(()));

    let broker = start(&store, 4 << 20).await;
    assert!(retain(&broker, "camera", "picture/new", 100_000).await.is_err());
    assert_eq!(retain(&broker, "oven", "drawing", 200_000).await, Ok(()));

    let broker = start(&store, 1 << 20).await;
    assert_eq!(broker.retained.lock().len(), 29, "stored messages stay under a lower limit");
    for (topic, bytes) in [("picture/1", 100_000), ("picture/2", 0), ("status", 10)] {
        assert_eq!(retain(&broker, "camera", topic, bytes).await, Ok(()), "{topic} does not grow");
    }
    assert_eq!(retain(&broker, "lathe", "state", 100).await, Ok(()));
}

#[test]
fn messages_that_wait_for_the_disk_count() {
    let broker = Broker::new();
    let reserve = |number: usize| {
        let mut message = Message::new(&number.to_string(), Bytes::from_static(&[0; 1 << 20]), 1, true);
        broker.reserve(&"camera".into(), &mut message).ok()
    };
    assert_eq!((0..100).map_while(reserve).collect::<Vec<_>>().len(), 52);
}

#[tokio::test]
async fn the_clients_of_a_login_share_its_subscriptions() {
    let store = MemoryStore::default();
    let broker = start(&store, 2 << 20).await;
    let deep = |number: usize| format!("{number}{}", "/a".repeat(60));
    let first = attach(&broker, "first", false, 60);
    let granted =
        (0..).take_while(|number| subscribe_with(&broker, &first, &deep(*number), options(1), 0).is_ok()).count();
    assert_eq!(granted, 162);
    let second = attach(&broker, "second", true, 0);
    let refused = subscribe_with(&broker, &second, &deep(0), options(1), 0).expect_err("the same login");
    assert!(refused.to_string().contains("`memory.subscriptions_bytes_max`"));
    let other = broker.attach(Attach { login: "other".into(), ..request("other") }).expect("there is room");
    subscribe(&broker, &other, &deep(0), 1);

    let broker = start(&store, 1 << 20).await;
    let first = attach(&broker, "first", false, 60);
    assert_eq!(broker.filters(&first.session).len(), granted, "stored subscriptions stay under a lower limit");
    subscribe(&broker, &first, &deep(0), 0);
    attach(&broker, "first", true, 0);
    assert_eq!(broker.budgets.subscriptions.used(), 0);
}

#[test]
fn the_default_holds_a_fleet_behind_one_login() {
    let broker = Broker::new();
    for device in 0..10_000 {
        let client = attach(&broker, &format!("press-{device}"), true, 0);
        for topic in ["commands/+", "twin/delta", "firmware", "config/#"] {
            subscribe(&broker, &client, &format!("devices/press-{device}/{topic}"), 1);
        }
        for topic in ["status", "attributes", "discovery"] {
            let mut message = Message::new(&format!("devices/press-{device}/{topic}"), vec![0; 1000].into(), 1, true);
            let _reserved = broker.reserve(&"gateway".into(), &mut message).expect("there is room");
            broker.deliver([message], None, Vec::new());
        }
    }
    assert_eq!(broker.retained.lock().len(), 30_000);
}
