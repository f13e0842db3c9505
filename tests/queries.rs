//! Reads at a site of three real nodes are complete, fail, or name what they lack.

use std::process::Command;

use serde_json::{Value, json};

use crate::support::{
    MILLPOND, Node, folder,
    site::{has_members, three},
    write,
};

const CONFIG: &str = r#"
[site]
replicas = 1
ack = "site"

[[windows]]
name = "all"
by = "site"
size = "10s"
lateness = "1h"
idle_after = "200ms"
"#;

/// When the readings were measured, in epoch seconds.
const TIME: u64 = 1_760_000_000;
const RANGE: &str = "start=1759999000&end=1760001000";

fn send(node: &Node, events: &Value) {
    assert_eq!(node.post("/v1/telemetry", "application/json", &events.to_string()), Some(200));
}

fn send_one_each(nodes: &[Node; 3]) {
    for (at, node) in nodes.iter().enumerate() {
        send(node, &json!({ "device": format!("meter-{at}"), "ts": TIME, "energy": { "value": 100, "unit": "kWh" } }));
    }
}

/// The sum over all devices, and the nodes that the response names.
fn sum(node: &Node) -> (f64, Vec<String>) {
    let response = node.get(&format!("/v1/query?metric=energy&aggregate=sum&step=1d&{RANGE}"));
    (response["series"][0]["points"][0][1].as_f64().unwrap_or_default(), named(&response))
}

fn named(response: &Value) -> Vec<String> {
    let warnings = response["warnings"].as_array().into_iter().flatten();
    let mut nodes: Vec<String> = warnings.map(|warning| warning["node"].as_str().expect("a name").into()).collect();
    nodes.sort();
    nodes
}

fn counted_in_panes(node: &Node) -> Option<u64> {
    let response = node.get("/v1/windows/all");
    response["panes"][0]["metrics"]["energy"]["count"].as_u64().filter(|_| named(&response).is_empty())
}

#[test]
fn one_dead_node_changes_no_result_and_two_are_named_everywhere() {
    let folder = folder();
    let config = write(folder.path(), "edge.toml", CONFIG);
    let (_places, nodes) = three(&config, &[]);
    send_one_each(&nodes);
    nodes.iter().for_each(|node| assert_eq!(sum(node), (300.0, vec![])));
    let [north, south, west] = nodes;
    north.wait_for("all panes", |node| (counted_in_panes(node) == Some(3)).then_some(()));

    south.kill();
    for node in [&north, &west] {
        assert_eq!(sum(node), (300.0, vec![]));
        let newest = node.get("/v1/devices/meter-1/values");
        let value = json!([{ "metric": "energy", "value": 100.0, "time": TIME as f64 * 1e3, "unit": "kWh" }]);
        assert_eq!((&newest["values"], named(&newest)), (&value, vec![]));
    }
    assert_eq!(north.get("/v1/devices")["warnings"][0]["missing"], "device_state");

    west.kill();
    let (one, many) = (format!("/v1/query?device_id=meter-1&metric=energy&{RANGE}"), "metric=energy&by=device");
    let days = format!("/v1/query?{many}&aggregate=mean&step=1d&tz=Europe/Berlin&{RANGE}");
    let each = format!("/v1/query?device_id=meter-1,meter-2&metric=energy&{RANGE}");
    for path in
        [&one, &days, &each, "/v1/windows/all", "/v1/devices", "/v1/devices/meter-1", "/v1/devices/meter-1/values"]
    {
        assert_eq!(named(&north.get(path)), ["south", "west"], "{path}");
    }
    let promql = north.get(&format!("/prometheus/api/v1/query?query=sum(energy)&time={}", TIME + 1));
    assert!(promql["warnings"].to_string().contains("events of south"), "{promql}");
    let commands: [&[&str]; 5] = [
        &["query", "meter-1", "energy"],
        &["query", "meter-1", "energy", "--format", "csv"],
        &["export", "energy", "--start", "2025-01-01T00:00:00Z"],
        &["windows", "all"],
        &["devices"],
    ];
    for command in commands {
        let output = Command::new(MILLPOND).args(command).arg(format!("--url=http://{}", north.http)).output();
        let output = output.expect("it runs");
        let stderr = String::from_utf8_lossy(&output.stderr);
        let is_named = |node| stderr.lines().any(|line| line.starts_with("warning: ") && line.contains(node));
        assert!(output.status.success() && is_named("south") && is_named("west"), "{command:?}: {stderr}");
    }
    north.terminate();
}

#[test]
fn a_query_that_a_peer_refuses_is_refused() {
    let folder = folder();
    let config = write(folder.path(), "edge.toml", CONFIG);
    let (_places, nodes) = three(&config, &[]);
    send(&nodes[0], &(0..120).map(|at| json!({ "device": format!("oven-{at}"), "ts": TIME, "energy": 1 })).collect());
    for node in &nodes {
        let mut command = Command::new(MILLPOND);
        command.args(["query", "*", "energy", "--by=device", "--aggregate=count", "--step=1d", "--start=1759999000"]);
        let output = command.arg(format!("--url=http://{}", node.http)).output().expect("it runs");
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && stderr.contains("more than 100 series"), "{stderr}");
    }
    nodes.into_iter().for_each(Node::terminate);
}

#[test]
fn a_node_with_a_new_disk_returns_its_earlier_events_and_panes() {
    let folder = folder();
    let config = write(folder.path(), "edge.toml", CONFIG);
    let ([_north, place, _west], nodes) = three(&config, &[]);
    send_one_each(&nodes);
    let [north, south, west] = nodes;
    north.wait_for("all panes", |node| (counted_in_panes(node) == Some(3)).then_some(()));
    south.kill();
    for entry in std::fs::read_dir(place.data()).expect("a folder") {
        let path = entry.expect("an entry").path();
        if !path.ends_with("identity") {
            std::fs::remove_dir_all(&path).or_else(|_| std::fs::remove_file(&path)).expect("it is deleted");
        }
    }
    let south = place.start(&config, &[]);
    let (total, named) = sum(&south);
    assert!(total == 300.0 || !named.is_empty(), "right after the start, the sum is {total}");
    has_members(&south, 3);
    south.wait_for("all events", |node| (sum(node) == (300.0, vec![])).then_some(()));
    south.wait_for("all panes", |node| (counted_in_panes(node) == Some(3)).then_some(()));
    [north, south, west].into_iter().for_each(Node::terminate);
}

#[test]
fn each_device_has_its_own_units() {
    let folder = folder();
    let schema = |name: &str, unit: &str| {
        format!(
            "[[device_types]]\nname = '{name}'\ndevices = ['{name}-*']\nschema = '{name}'\n\
             [[schemas]]\nname = '{name}'\nversion = 1\nmetrics.current = {{ type = 'f64', unit = '{unit}' }}\n"
        )
    };
    let config = write(folder.path(), "edge.toml", &(schema("motor", "A") + &schema("transmitter", "mA")));
    let node = Node::start(&folder.path().join("data"), Some(&config), &[]);
    let currents = [
        ("motor-1", json!(18), json!("A")),
        ("transmitter-1", json!(12), json!("mA")),
        ("furnace-1", json!({ "value": 3, "unit": "kA" }), json!("kA")),
        ("lamp-1", json!(1), Value::Null),
    ];
    send(&node, &currents.iter().map(|(device, current, _)| json!({ "device": device, "current": current })).collect());
    for (device, _, unit) in currents {
        assert_eq!(node.get(&format!("/v1/devices/{device}/values"))["values"][0]["unit"], unit, "{device}");
    }
    let described = node.get("/prometheus/api/v1/metadata");
    let units = described["data"]["current"].as_array().expect("a list").iter().map(|entry| &entry["unit"]);
    assert_eq!(units.collect::<Vec<_>>(), ["A", "kA", "mA"]);
    node.terminate();
}
