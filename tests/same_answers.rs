//! A query has the same result at every node of a site, with one of them dead, and in every tier of the cloud.

use serde_json::{Value, json};

use crate::{
    cloud::{cloud, connect},
    support::{
        Node, folder,
        site::{has_members, three},
        write,
    },
};

const SITE: &str = "[site]\nreplicas = 1\nack = \"site\"\n";
const CLOUD: &str = "[cloud]\narchive_every = \"1h\"\n";
const RANGE: &str = "start=1759999000&end=1760001000";
/// Events in a message.
const EVENTS: usize = 40;

/// Each node gets events of its own two presses, and of one that all share. All have the same few times, descending
/// sequence numbers, and values whose rounded sum depends on their order.
fn send(nodes: &[Node], round: usize) {
    for (at, node) in nodes.iter().enumerate() {
        for (number, device) in [format!("press-{}", at + 3), format!("press-{at}"), "shared".into()].iter().enumerate()
        {
            let message = (round * 3 + at) * 3 + number;
            let event = |n: usize| {
                let force = (message * EVENTS + n) as f64 * [0.1, 1e7 / 3.0, -0.7][n % 3];
                let (quality, state) =
                    (["good", "bad", "good", "uncertain", "good"][n % 5], ["idle", "running"][n / 9 % 2]);
                json!({
                    "device": device, "ts": 1_760_000_000 + n * 3 % 8 * 10, "seq": (message + 1) * EVENTS - n,
                    "quality": quality, "force": { "value": force, "unit": "kN" }, "state": state,
                })
            };
            let events = Value::from_iter((0..EVENTS).map(event));
            assert_eq!(node.post("/v1/telemetry", "application/json", &events.to_string()), Some(200));
        }
    }
}

/// The paths of queries for one device.
fn of_one_device() -> Vec<String> {
    let plain = ["metric=force", "metric=force&limit=7", "metric=state", "metric=*", "metric=force&order=desc&limit=9"]
        .map(String::from);
    let steps = ["sum", "mean", "min", "first", "last"].map(|of| format!("metric=force&aggregate={of}&step=30s"));
    let all = plain.iter().chain(&steps);
    all.flat_map(|what| ["press-1", "shared"].map(|device| format!("/v1/query?device_id={device}&{what}&{RANGE}")))
        .collect()
}

/// Paths with their responses.
fn answers(node: &Node) -> Vec<(String, Value)> {
    let mut paths = of_one_device();
    for of in ["count", "sum", "max", "first", "last"] {
        paths.extend(
            ["none", "device"].map(|by| format!("/v1/query?metric=force&aggregate={of}&step=30s&by={by}&{RANGE}")),
        );
    }
    for query in ["force", "avg(avg_over_time(force%5B20s%5D))"] {
        paths.push(format!("/prometheus/api/v1/query_range?query={query}&start=1760000000&end=1760000100&step=20"));
    }
    paths.extend(
        ["/v1/devices/press-1/values", "/v1/devices/shared/values", "/prometheus/api/v1/metadata"].map(String::from),
    );
    paths.into_iter().map(|path| (path.clone(), node.get(&path))).collect()
}

#[track_caller]
fn check(node: &Node, expected: &[(String, Value)]) {
    for (path, expected) in expected {
        let answer = node
            .wait_for("the peers that run", |node| Some(node.get(path)).filter(|answer| !misses_a_survivor(answer)));
        assert_eq!(answer.to_string(), expected.to_string(), "{path}");
    }
}

/// On an overloaded machine, a node can take a peer that runs for dead. Its answer says so.
fn misses_a_survivor(answer: &Value) -> bool {
    let texts = answer["warnings"].as_array().into_iter().flatten().map(Value::to_string);
    texts
        .filter(|text| text.contains("it does not respond"))
        .any(|text| text.contains("of north") || text.contains("of west"))
}

#[track_caller]
fn check_cloud(cloud: &Node, expected: &[(String, Value)]) {
    check(cloud, expected);
    for (path, expected) in &expected[..of_one_device().len()] {
        assert_eq!(cloud.get(&format!("{path}&site=mill"))["points"], expected["points"], "{path}");
        assert_eq!(cloud.get(&format!("{path}&tenant=acme"))["points"], json!([]), "{path}");
    }
}

fn count(node: &Node) -> Value {
    node.get(&format!("/v1/query?metric=force&aggregate=count&step=1d&{RANGE}"))["series"].take()
}

#[test]
fn site_and_cloud_return_the_same_digits_in_the_same_order() {
    let folder = folder();
    let (places, nodes) = three(&write(folder.path(), "edge.toml", SITE), &[]);
    let (data, config) = (folder.path().join("cloud"), write(folder.path(), "cloud.toml", CLOUD));
    let above = cloud(&data, &config, &["site.listen=127.0.0.1:0"]);
    connect(&places, &above, &data);

    // In the second round the cloud has events in both tiers.
    let mut expected = Vec::new();
    for round in 0..2 {
        send(&nodes, round);
        expected = answers(&nodes[0]);
        nodes.iter().for_each(|node| check(node, &expected));
        above.wait_for("all events and devices", |above| {
            (count(above) == count(&nodes[0]) && above.get("/v1/devices")["devices"][6].is_object()).then_some(())
        });
        check_cloud(&above, &expected);
        above.wait_for("the archive", |above| {
            assert_eq!(above.post("/v1/cloud/archive", "application/json", ""), Some(200));
            (above.get("/v1/cloud/lake")["rows"] == (round + 1) * 9 * EVENTS).then_some(())
        });
        check_cloud(&above, &expected);
    }
    // The files are old enough for the cold tier, where the next maintenance merges them.
    assert_eq!(above.post("/v1/cloud/archive", "application/json", ""), Some(200));
    assert_eq!(above.get("/v1/cloud/lake")["files"].as_array().map(Vec::len), Some(1));
    check_cloud(&above, &expected);
    assert_eq!(above.get("/v1/devices/press-1/values")["values"][0]["unit"], "kN");

    let [north, south, west] = nodes;
    south.kill();
    for node in [&north, &west] {
        has_members(node, 2);
        check(node, &expected);
    }

    // The cloud stops first, or it would keep the report of one node that the other does not respond.
    [above, north, west].into_iter().for_each(Node::terminate);
    std::fs::remove_dir_all(data.join("sites/mill")).expect("the cloud has replicas");
    let above = cloud(&data, &config, &["site.listen=127.0.0.1:0"]);
    check_cloud(&above, &expected);
    above.terminate();
}
