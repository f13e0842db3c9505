//! The JSON of answers, as programs of users read it: keys, their presence and their order.

mod series;

use bytes::Bytes;
use millpond_api::{
    alerts::{AlertAction, AlertQuery},
    dead_letters::{DeadLetterQuery, Replay},
    devices::{DeviceFilter, DeviceQuery},
    ingest::{Source, Submission},
    windows::PaneQuery,
};
use millpond_core::{
    record::{Class, DropRange, DropReason, Hlc, RecordKind},
    time::Timestamp,
};
use millpond_env::testing::Memory;
use millpond_payload::{Conventions, Delivery, PayloadDecoder};
use millpond_query::ApiError;
use millpond_store::Append;
use serde::Serialize;
use tokio::sync::oneshot;

use crate::{
    Node,
    config::Config,
    testing::{config, open, publish, until},
};

/// The text of an answer, with `_` for the values that differ from run to run.
fn text<T: Serialize>(answer: &T) -> String {
    const VARYING: [&str; 21] = [
        "acknowledged_at",
        "at",
        "bytes",
        "changed",
        "clock_skew_ms",
        "events",
        "file_bytes",
        "first_seen",
        "first_seq",
        "id",
        "in_flight_bytes",
        "incarnation",
        "last_seen",
        "last_seq",
        "notified",
        "origin",
        "peak",
        "received",
        "records",
        "seq",
        "value",
    ];
    let mut text = serde_json::to_string(answer).expect("JSON");
    for key in VARYING {
        let key = format!("\"{key}\":");
        let parts: Vec<&str> = text.split(&key).collect();
        let rest = |part: &str| part[part.find([',', '}']).unwrap_or(part.len())..].to_owned();
        let masked: Vec<String> = parts[1..].iter().map(|part| format!("{key}_{}", rest(part))).collect();
        text = parts[0].to_owned() + &masked.concat();
    }
    text
}

async fn start() -> Node {
    let parse = |text: &str| serde_json::from_str(text).expect("a definition");
    let types = r#"{ "name": "press", "devices": ["press-*"], "schema": "press" }"#;
    let schema = r#"{ "name": "press", "version": 1, "metrics": { "v": { "type": "f64", "max": 1000.0 } } }"#;
    let rule = r#"{ "name": "hot", "when": { "type": "threshold", "metric": "v", "op": ">", "value": 4.5 } }"#;
    let config = Config {
        device_types: vec![serde_json::from_str(types).expect("a type")],
        schemas: vec![serde_json::from_str(schema).expect("a schema")],
        rules: vec![parse(rule)],
        ..config()
    };
    open(&Memory::default(), config).await
}

/// Sends a payload of `press-1`.
async fn send(node: &Node, payload: &'static str) {
    let (mut decoder, conventions) = (PayloadDecoder::new(), Conventions::default());
    let received = Timestamp::from_millis(1_760_000_100_000);
    let delivery = Delivery { device: Some("press-1"), ..Delivery::new(&conventions, received) };
    decoder.decode(&delivery, &Bytes::from_static(payload.as_bytes()));
    let (receipt, answer) = oneshot::channel();
    node.services.ingest.submit(Submission {
        batches: decoder.finish(),
        dead_letters: Vec::new(),
        source: Source { login: "ada".into(), listener: "test", sender: None },
        received,
        credit: None,
        receipt,
        keeper: None,
        is_polled: false,
        traces: Vec::new(),
    });
    answer.await.expect("a receipt");
}

#[tokio::test]
async fn idle_devices_have_no_actor_and_stay_connected() {
    let node = open(&Memory::default(), config()).await;
    let registry = node.plane.registry.clone();
    publish(&node, &["press-1", "oven"], 0..3).await;
    let actors = || {
        let families = registry.gather();
        let family = families.iter().find(|family| family.name() == "millpond_device_actors").expect("the metric");
        family.get_metric()[0].get_gauge().get_value()
    };
    let session = async || {
        let device =
            serde_json::to_value(node.services.devices.device("press-1").await.expect("a device")).expect("JSON");
        (device["connected"] == true, device["sessions"].as_u64().unwrap_or_default())
    };
    for (is_connected, sessions) in [(true, 1), (false, 1), (true, 2)] {
        node.services.ingest.presence("press-1", is_connected);
        node.services.ingest.presence("oven", is_connected);
        assert_eq!(session().await, (is_connected, sessions));
        // The question above starts the actor of `press-1` again, which stays for a while.
        until("the actor of `oven` ends", async || actors() <= 1.0).await;
        assert_eq!(session().await, (is_connected, sessions));
    }
}

#[tokio::test]
async fn answers_have_the_form_that_programs_know() {
    let node = start().await;
    publish(&node, &["press-1", "oven"], 0..25).await;
    send(&node, r#"{"ts":1760000001,"v":5000}"#).await;
    send(&node, r#"{"ts":1750000000,"v":3}"#).await;
    let backend = &node.services;
    let check = |what: &str, found: String, expected: &str| assert_eq!(found, expected, "{what}");

    let devices = backend.devices.devices(DeviceQuery { limit: 10, ..DeviceQuery::default() }).await;
    check(
        "devices",
        text(&serde_json::json!(devices.expect("devices").items)),
        r#"[{"accepted":25,"clock_skew_ms":_,"connected":false,"device_id":"oven","duplicates":0,"first_seen":_,"has_clock":true,"last_seen":_,"last_time":1760000024000,"quarantined":false,"registered":false,"rejected":0,"type":null},{"accepted":26,"clock_skew_ms":_,"connected":false,"device_id":"press-1","duplicates":0,"first_seen":_,"has_clock":true,"last_seen":_,"last_time":1760000024000,"quarantined":false,"registered":false,"rejected":1,"type":"press"}]"#,
    );
    check(
        "device",
        text(&serde_json::json!(backend.devices.device("press-1").await.expect("a device"))),
        r#"{"accepted":26,"clock_skew_ms":_,"connected":false,"connected_at":null,"device_id":"press-1","disconnected_at":null,"duplicates":0,"first_seen":_,"has_clock":true,"last_seen":_,"last_time":1760000024000,"quarantine_reason":null,"quarantined":false,"registered":false,"rejected":1,"sessions":0,"type":"press"}"#,
    );
    check(
        "quarantine",
        text(&serde_json::json!(backend.devices.quarantine("oven", true).await.expect("a device"))),
        r#"{"accepted":25,"clock_skew_ms":_,"connected":false,"connected_at":null,"device_id":"oven","disconnected_at":null,"duplicates":0,"first_seen":_,"has_clock":true,"last_seen":_,"last_time":1760000024000,"quarantine_reason":"by an operator","quarantined":true,"registered":false,"rejected":0,"sessions":0,"type":null}"#,
    );

    let found = async |search: &str, device_type: Option<&str>| {
        let only = DeviceFilter::new(Some(search), device_type.map(str::to_owned), None);
        let asked = DeviceQuery { only, limit: 10, ..DeviceQuery::default() };
        let devices = backend.devices.devices(asked).await.expect("devices").items;
        devices.iter().map(|device| device.device_id.as_str().to_owned()).collect::<Vec<_>>()
    };
    assert_eq!(found(" OVE", None).await, ["oven"]);
    assert_eq!(found("", Some("press")).await, ["press-1"]);
    assert_eq!(found("oven", Some("press")).await, [""; 0]);
    let silent = async |since: i64| {
        let only = DeviceFilter::new(None, None, Some(Timestamp::from_millis(since)));
        backend
            .devices
            .devices(DeviceQuery { only, limit: 10, ..DeviceQuery::default() })
            .await
            .expect("devices")
            .items
            .len()
    };
    assert_eq!((silent(0).await, silent(i64::MAX / 1_000_000).await), (0, 2));

    let asked = || PaneQuery { window: "each".into(), key: Some("press-1".into()), limit: 1, ..PaneQuery::default() };
    until("a pane", async || !backend.windows.window(None, asked()).await.expect("panes").items.is_empty()).await;
    check(
        "window",
        text(&backend.windows.window(None, asked()).await.expect("panes").items),
        r#"[{"end":1760000020000,"key":"press-1","metrics":{"v":{"count":10,"max":19.0,"mean":14.5,"min":10.0,"sum":145.0}},"open":false,"revision":0,"start":1760000010000,"window":"each"}]"#,
    );
    until("a late event", async || !backend.windows.late("each", 1).await.expect("late events").items.is_empty()).await;
    check(
        "late",
        text(&backend.windows.late("each", 1).await.expect("late events").items),
        r#"[{"device":"press-1","key":"press-1","metrics":{"v":3.0},"ts":1750000000000,"window":"each"}]"#,
    );

    let asked = || AlertQuery { rule: Some("hot".into()), limit: 1, ..AlertQuery::default() };
    until("an alert", async || !backend.alerts.alerts(asked()).await.expect("alerts").is_empty()).await;
    let alerts = backend.alerts.alerts(asked()).await.expect("alerts");
    check(
        "alerts",
        text(&alerts),
        r#"[{"acknowledged_at":_,"acknowledged_by":null,"cause":{"type":"above","limit":4.5},"changed":_,"facts":{},"fired":1760000005000,"id":_,"key":"press-1","message":"v of press-1 is 5 (> 4.5)","metric":"v","notified":_,"peak":_,"repeats":0,"resolved":null,"resolved_by":null,"rule":"hot","severity":"warning","since":1760000005000,"state":"firing","status":"unacknowledged","value":_}]"#,
    );
    let alert = serde_json::to_value(&alerts[0]).expect("JSON");
    let id = alert["id"].as_str().expect("an id");
    let of = async |asked: AlertQuery| backend.alerts.alerts(AlertQuery { limit: 9, ..asked }).await.expect("alerts");
    // Its value may have risen meanwhile.
    let by_id = of(AlertQuery { id: Some(id.into()), ..AlertQuery::default() }).await;
    assert_eq!(Vec::from_iter(by_id.iter().map(|alert| &alert.id)), [&alerts[0].id]);
    assert_eq!(of(AlertQuery { id: Some("other".into()), ..AlertQuery::default() }).await, []);
    for key in ["press-1", "oven"] {
        let found = of(AlertQuery { key: Some(key.into()), ..AlertQuery::default() }).await;
        assert!(!found.is_empty() && found.iter().all(|alert| alert.key == key), "{found:?}");
    }
    let acknowledged = backend.alerts.alert_action(id, AlertAction::Acknowledge, "ada").await.expect("an alert");
    check(
        "acknowledge",
        text(&acknowledged),
        r#"{"acknowledged_at":_,"acknowledged_by":"ada","changed":_,"facts":{},"fired":1760000005000,"id":_,"key":"press-1","message":"v of press-1 is 5 (> 4.5)","metric":"v","notified":_,"peak":_,"repeats":0,"resolved":null,"resolved_by":null,"rule":"hot","severity":"warning","since":1760000005000,"state":"firing","value":_}"#,
    );

    check(
        "dead letters",
        text(
            &backend
                .dead_letters
                .dead_letters(DeadLetterQuery { limit: 10, ..DeadLetterQuery::default() })
                .await
                .expect("dead letters"),
        ),
        r#"[{"bytes":_,"code":"MP0106","decoded":"{\"device\":\"press-1\",\"ts\":\"2025-10-09T08:53:21.000Z\",\"v\":5000}","detail":"v is 5000, above 1000 (schema press v1)","device_id":"press-1","door":"test","format":"block","id":_,"login":"ada","node":"","payload":null,"reason":"out_of_range","received":_}]"#,
    );
    check(
        "replay",
        text(
            &backend.dead_letters.replay_dead_letters(Replay::default(), &|_, _| true, None).await.expect("an outcome"),
        ),
        r#"{"events":_,"remaining":1,"replayed":0,"tried":1}"#,
    );

    let range = DropRange { class: Class::Raw, first: 1, last: 7, records: 5, events: 50, reason: DropReason::Age };
    let record = Append {
        kind: RecordKind::DropRange,
        hlc: Hlc::default(),
        rows: 0,
        min_time: Timestamp::MAX,
        max_time: Timestamp::MIN,
        devices: Vec::new(),
        payload: range.encode().into(),
    };
    assert!(node.plane.writer.write(Class::State, vec![record], Vec::new()).await);
    check(
        "drops",
        text(&backend.journal.drop_ranges(10).await.expect("drop ranges")),
        r#"[{"at":_,"range":{"class":"raw","events":_,"first":1,"last":7,"reason":"age","records":_},"seq":_}]"#,
    );
    check(
        "journal",
        text(&backend.journal.journal().await.expect("the journal")),
        r#"{"classes":{"alert":{"bytes":_,"dropped_events":0,"dropped_records":0,"events":_,"first_seq":_,"last_seq":_,"records":_},"pane":{"bytes":_,"dropped_events":0,"dropped_records":0,"events":_,"first_seq":_,"last_seq":_,"records":_},"raw":{"bytes":_,"dropped_events":0,"dropped_records":0,"events":_,"first_seq":_,"last_seq":_,"records":_},"state":{"bytes":_,"dropped_events":0,"dropped_records":0,"events":_,"first_seq":_,"last_seq":_,"records":_}},"dead_letters":1,"dead_letters_dropped":0,"file_bytes":_,"history":[{"bytes":_,"resolution":"raw","since":1760000000000}],"in_flight_bytes":_,"incarnation":_,"origin":_,"raw_max_bytes":4294967296,"sealed":{"bytes":_,"events":_,"segments":0}}"#,
    );
    node.close().await;
}

#[tokio::test]
async fn an_unknown_name_is_reported_with_the_one_that_was_meant() {
    let node = start().await;
    publish(&node, &["press-1", "oven"], 0..1).await;
    let backend = &node.services;
    let check = |error: ApiError, expected: &str| assert_eq!(error, ApiError::NotFound(expected.into()));
    check(
        backend.devices.device("prss-1").await.expect_err("unknown"),
        "there is no device `prss-1`: did you mean `press-1`?",
    );
    check(
        backend.devices.quarantine("ofen", true).await.expect_err("unknown"),
        "there is no device `ofen`: did you mean `oven`?",
    );
    check(backend.devices.delete_device("mill").await.expect_err("unknown"), "there is no device `mill`");
    check(
        backend.windows.late("eech", 1).await.expect_err("unknown"),
        "there is no window `eech`: did you mean `each`?",
    );
    check(
        backend.windows.late("minute", 1).await.expect_err("unknown"),
        "there is no window `minute`: the windows are each, all",
    );
    node.close().await;
}

#[test]
fn every_call_has_its_released_bytes() {
    let mut golden =
        millpond_api::calls::golden::Golden::new(include_str!("../../../../tests/golden/calls/services.tsv"));
    golden.check(super::RELEASE);
    golden.check(crate::corrections::erasing::POSITION);
    golden.check(crate::corrections::erasing::ERASE);
    golden.check(crate::configuration::FILES);
    golden.check(crate::configuration::MISFITS);
    golden.check(crate::status::HEALTH);
    golden.check(crate::status::DIAGNOSE);
    golden.check(crate::upgrade::COMPARE);
    golden.check(millpond_firmware::program::STANDING);
    let all = [
        super::handlers().names(),
        crate::corrections::erasing::handlers().names(),
        crate::upgrade::handlers().names(),
        crate::configuration::handlers().names(),
        crate::status::handlers().names(),
    ];
    let all = all.concat();
    assert_eq!(golden.problems(&all), [""; 0]);
}
