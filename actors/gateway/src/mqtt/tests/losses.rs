//! What the limits of sessions cost, and who hears of it.

use super::{
    one_broker::{publish, received, resume},
    stored::start,
    *,
};

const DAY_S: i64 = 86_400;

async fn order(served: &Served, count: usize) {
    let mut planner = served.connect(Version::V311, "planner").await;
    for _ in 0..count {
        publish(&mut planner, "orders", false, "go").await;
    }
}

/// Two orders wait for a client that is away.
async fn waiting(settings: MqttSettings) -> Served {
    let served = Served::start(MqttSettings { anonymous: true, ..settings }, Vec::new());
    resume(&served, "line-pc").await.0.subscribe("orders", 1).await;
    order(&served, 2).await;
    served.broker.flush().await;
    served
}

#[millpond_macros::virtual_clock_test]
async fn a_queue_warns_before_it_is_full_and_then_records_what_it_drops() {
    let served = waiting(MqttSettings { session_messages_max: Some(100), ..MqttSettings::default() }).await;
    assert_eq!(served.broker.problems(), [""; 0]);
    order(&served, 78).await;
    assert_eq!(served.broker.problems(), ["the queue of the MQTT client line-pc is at least 80 % full"]);
    order(&served, 46).await;
    assert_eq!(served.broker.losses(), ["26 MQTT messages for line-pc: its session was full"]);
}

#[millpond_macros::virtual_clock_test]
async fn a_session_outlasts_holidays_and_warns_before_it_expires() {
    let served = waiting(MqttSettings::default()).await;
    served.pass(18 * DAY_S);
    let later = start(&served.store);
    assert!(later.broker.problems()[0].contains("whose session expires within 3d"));
    assert_eq!(received(&mut resume(&later, "line-pc").await.0).await, ["go", "go"]);
}

#[millpond_macros::virtual_clock_test]
async fn the_messages_of_an_expired_session_are_a_loss() {
    let served = waiting(MqttSettings::default()).await;
    served.pass(22 * DAY_S);
    let later = start(&served.store);
    assert_eq!(received(&mut resume(&later, "line-pc").await.0).await, [""; 0]);
    assert_eq!(later.broker.losses(), ["2 MQTT messages for line-pc: its session expired"]);
}

#[millpond_macros::virtual_clock_test]
async fn a_start_with_a_clock_that_is_ahead_ends_no_session() {
    let served = waiting(MqttSettings::default()).await;
    served.pass(365 * DAY_S);
    served.store.0.lock().unproven_ms = 365 * DAY_S * 1000;
    assert_eq!(received(&mut resume(&start(&served.store), "line-pc").await.0).await, ["go", "go"]);
}

#[millpond_macros::virtual_clock_test]
async fn a_client_that_keeps_resending_an_oversized_message_is_named() {
    let served =
        Served::start(MqttSettings { anonymous: true, packet_bytes_max: 1024, ..MqttSettings::default() }, Vec::new());
    for _ in 0..3 {
        let mut camera = served.connect(Version::V311, "camera").await;
        camera.publish("pictures", 1, false, &"x".repeat(1500)).await;
        assert_eq!(camera.try_next().await, None);
    }
    assert!(served.broker.problems()[0].starts_with("the MQTT client camera keeps reconnecting"));
}
