//! Tests of reported states and of messages to devices.

use millpond_query::ApiError;

use super::*;

#[tokio::test]
async fn reports_and_answers_go_to_the_site() {
    let served = Served::open();

    let mut client = served.connect(Version::V311, "press").await;
    client.publish("devices/press/twin/reported", 1, true, r#"{"a":1}"#).await;
    client.publish("devices/press/commands/7/result", 2, false, "done").await;
    assert_eq!((client.acknowledged().await, client.acknowledged().await), ((1, 0), (2, 0)));
    let seen = served.node.seen();
    assert_eq!(seen.told, [r#"press reports {"a":1}"#, r#"press answers 7: "done""#]);
    assert_eq!(
        (seen.rows, seen.dead_letters.len(), served.store.retained().len()),
        (0, 0, 0),
        "a report is not retained"
    );
}

#[tokio::test]
async fn what_the_site_does_not_take_is_a_dead_letter() {
    let served = Served::open();
    let mut client = served.connect(Version::V311, "press").await;
    client.publish("devices/press/twin/reported", 1, false, "{nonsense").await;
    assert_eq!(client.acknowledged().await, (1, 0));
    served.node.seen().refusal = Some(ApiError::Invalid("too much".into()));
    client.publish("devices/press/twin/reported", 2, false, "{}").await;
    assert_eq!(client.acknowledged().await, (2, 0));
    assert_eq!(served.node.seen().dead_letters, ["press {nonsense", "press {}"]);
}

#[millpond_macros::virtual_clock_test]
async fn a_report_that_could_not_be_written_is_not_acknowledged() {
    let served = Served::open();
    served.node.seen().refusal = Some(ApiError::Unavailable);
    let mut client = served.connect(Version::V5, "press").await;
    client.publish("devices/press/twin/reported", 1, false, "{}").await;
    assert_eq!(client.next().await, disconnect(0x97));
    assert!(served.node.seen().dead_letters.is_empty());
}

#[tokio::test]
async fn without_a_site_they_are_messages_like_others() {
    let served = Served::open();
    let mut watcher = served.connect(Version::V311, "watcher").await;
    watcher.subscribe("devices/#", 1).await;
    let mut client = served.connect(Version::V311, "press").await;
    client.publish("devices/press/twin/reported", 1, false, "{}").await;
    assert_eq!(client.acknowledged().await, (1, 0));
    let Packet::Publish(heard) = watcher.next().await else { panic!("no message") };
    assert_eq!(&*heard.topic, "devices/press/twin/reported");
}

#[tokio::test]
async fn the_node_hears_for_which_device_a_client_listens() {
    let users = vec![
        UserSettings::with_token("press", "press", Role::Device),
        UserSettings::with_token("otto", "otto", Role::Operator),
    ];
    let served = Served::start(MqttSettings::default(), users);
    let connect = async |name: &str| {
        let mut client = served.dial(Version::V311);
        let hello = Connect {
            username: Some(name.into()),
            password: Some(name.as_bytes().to_vec().into()),
            ..hello(Version::V311, name)
        };
        client.send(&Packet::Connect(Box::new(hello))).await;
        assert!(matches!(client.next().await, Packet::ConnAck(ConnAck { code: 0, .. })));
        client
    };
    let mut press = connect("press").await;
    press.subscribe("devices/press/commands/+", 1).await;
    let mut otto = connect("otto").await;
    otto.subscribe("devices/press/commands/+", 1).await;
    otto.subscribe("devices/#", 1).await;
    assert_eq!(served.node.seen().listening, [("press".to_owned(), true)], "who watches is not the device");
    drop(press);
    for _ in 0..1000 {
        tokio::task::yield_now().await;
    }
    assert_eq!(served.node.seen().listening.last(), Some(&("press".to_owned(), false)));
}

#[tokio::test]
async fn a_device_counts_once_for_each_connection_that_is_subscribed() {
    const COMMANDS: &str = "devices/press/commands/+";
    let served = Served::open();
    let count = async || {
        for _ in 0..1000 {
            tokio::task::yield_now().await;
        }
        served.node.seen().listening.iter().map(|(_, on)| if *on { 1 } else { -1 }).sum::<i32>()
    };
    let mut first = served.connect(Version::V311, "press").await;
    for filter in [COMMANDS, "devices/press/twin/delta", COMMANDS] {
        first.subscribe(filter, 1).await;
    }
    assert_eq!(count().await, 1);
    let mut second = served.connect(Version::V311, "press").await;
    second.subscribe(COMMANDS, 1).await;
    drop(first);
    assert_eq!(count().await, 1, "the second connection has replaced the first");
    let unsubscribe = Unsubscribe { id: 9, properties: Properties::default(), filters: vec![COMMANDS.into()] };
    second.send(&Packet::Unsubscribe(unsubscribe)).await;
    assert!(matches!(second.next().await, Packet::UnsubAck(_)));
    assert_eq!(count().await, 0);
    drop(second);
    assert_eq!(count().await, 0);
}
