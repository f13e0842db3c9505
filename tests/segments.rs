//! Single messages are sealed into segments, which give the same answers: in a site, after damage, and from a backup.

use std::{ops::Range, process::Command};

use serde_json::{Value, json};

use crate::support::{
    MILLPOND, Node, arguments, folder,
    mqtt::Publisher,
    run,
    site::{has_members, three},
    write,
};

/// In epoch seconds.
const START: u64 = 1_760_000_400;
/// With small quotas, segments are soon full and get rollups.
const CONFIG: &str = r#"
store.linger = "0s"
retention.raw = { max_bytes = 1_048_576, floor_bytes = 0 }
site = { replicas = 1, ack = "site", replica_max_bytes = 1_048_576 }
"#;

fn event(number: u64) -> Value {
    let (device, force) = (format!("press-{}", number % 3), (number * number % 9973) as f64 / 10.0);
    json!({ "device": device, "ts": START + number, "force": force, "state": if number % 90 < 9 { "fault" } else { "on" } })
}

fn one_by_one(node: &Node, numbers: Range<u64>) {
    let mut publisher = Publisher::connect(node.mqtt, "presses").expect("connected");
    for number in numbers {
        publisher.publish("telemetry", event(number).to_string().as_bytes(), number).expect("published");
        assert_eq!(publisher.acknowledged().expect("acknowledged"), number);
    }
}

fn at_once(node: &Node, numbers: Range<u64>) {
    for some in numbers.map(event).collect::<Vec<_>>().chunks(2000) {
        assert_eq!(node.post("/v1/telemetry", "application/json", &json!(some).to_string()), Some(200));
    }
}

fn seal(node: &Node) -> Value {
    assert_eq!(node.post("/v1/journal/seal", "application/json", ""), Some(200));
    node.get("/v1/journal")
}

fn answers(node: &Node) -> Vec<Value> {
    let range = format!("start={START}&end={}", START + 72_000);
    let queries = [
        "/v1/query?device_id=press-1&metric=force&limit=500",
        "/v1/query?device_id=press-1&metric=*&limit=500",
        "/v1/query?device_id=press-2&metric=force&aggregate=mean&step=1h",
        "/v1/query?metric=force&aggregate=sum&step=10m",
        "/prometheus/api/v1/query_range?query=avg(force)&step=300",
    ];
    let newest = node.get("/v1/devices/press-0/values")["values"].take();
    queries.iter().map(|query| node.get(&format!("{query}&{range}"))).chain([newest]).collect()
}

#[test]
fn a_site_answers_the_same_from_segments_also_damaged_or_with_a_node_dead() {
    let folder = folder();
    let config = write(folder.path(), "edge.toml", CONFIG);
    let (places, [north, south, west]) = three(&config, &[]);
    one_by_one(&south, 0..300);
    at_once(&south, 300..40_000);
    let before = answers(&north);
    assert_eq!(before[2]["points"].as_array().map(Vec::len), Some(12));

    let [_, journal, _] = [&north, &south, &west].map(seal);
    assert_eq!((&journal["sealed"]["events"], &journal["history"][2]["resolution"]), (&json!(40_000), &json!("1h")));
    assert_eq!(south.get("/v1/budget")["aggregates"][1]["since"], START * 1000);
    assert_eq!(answers(&south), before);
    south.terminate();
    assert_eq!((answers(&north), answers(&west)), (before.clone(), before.clone()));

    let file = places[1].data().join("millpond.redb");
    let mut bytes = std::fs::read(&file).expect("the journal");
    for at in 0..bytes.len() - 32 {
        bytes[at + 32] ^= u8::from(bytes[at..].starts_with(b"MPpiece"));
    }
    std::fs::write(&file, bytes).expect("written");
    let south = places[1].start(&config, &[]);
    has_members(&south, 3);
    south.wait_for("the repair", |node| (node.metric("millpond_site_repairs_total") >= 1.0).then_some(()));
    south.wait_for("the same answers", |node| (answers(node) == before).then_some(()));
}

#[test]
fn single_messages_shrink_by_themselves_and_backups_follow() {
    let folder = folder();
    let [data, target, restored] = ["data", "backups", "restored"].map(|name| folder.path().join(name));
    let node = Node::start(&data, None, &["store.linger=0s"]);
    let url = format!("http://{}", node.http);
    let back_up = || run(Command::new(MILLPOND).arg("backup").arg(&target).args(["--url", &url, "--data"]).arg(&data));
    one_by_one(&node, 0..100);
    back_up();
    one_by_one(&node, 100..1100);
    node.wait_for("a segment", |node| {
        node.get("/v1/journal")["sealed"]["events"].as_u64().filter(|events| *events > 0)
    });
    back_up();
    assert!(seal(&node)["classes"]["raw"]["bytes"].as_u64() < Some(1100 * 8));
    back_up();
    run(Command::new(MILLPOND).arg("restore").arg(&target).arg("--data").arg(&restored));
    run(Command::new(MILLPOND).args(["journal", "verify"]).arg(&restored));
    assert_eq!(answers(&Node::start(&restored, None, &[])), answers(&node));
}

#[test]
#[ignore = "needs the program for arm64 in MILLPOND_ARM64: .ci/arm64"]
fn data_moves_between_this_processor_and_arm64() {
    let folder = folder();
    let start_arm = |data: &std::path::Path| {
        let mut command = Command::new(std::env::var("MILLPOND_ARM64").expect("MILLPOND_ARM64 names a program"));
        arguments(&mut command, data, None, &[]);
        Node::launch(command)
    };
    // It leaves segments, records and entries of the commit log.
    let store = |node: &Node, first: u64| {
        at_once(node, first..first + 4000);
        seal(node);
        one_by_one(node, first + 4000..first + 4020);
        answers(node)
    };
    let unmoved = Node::start(&folder.path().join("unmoved"), None, &[]);
    let of_first_half = store(&unmoved, 0);
    let of_both_halves = store(&unmoved, 4020);
    assert_ne!(of_first_half, of_both_halves);

    let data = folder.path().join("moved");
    let here = Node::start(&data, None, &[]);
    store(&here, 0);
    here.kill();
    let arm = start_arm(&data);
    assert_eq!(answers(&arm), of_first_half);
    assert_eq!(store(&arm, 4020), of_both_halves);
    arm.kill();
    assert_eq!(answers(&Node::start(&data, None, &[])), of_both_halves);
}
