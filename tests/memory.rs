//! No login can make a real node use more memory than its share.

use std::{
    io::{BufRead, BufReader, Read},
    net::SocketAddr,
};

use serde_json::{Value, json};

use crate::support::{Node, folder, mqtt::Publisher, site::three, write};

const START_MS: usize = 1_760_000_000_000;
const EVENTS: usize = 12_000;
const EXPORT: &str = "/v1/query?device_id=camera&start=1759999000&end=1760001000&limit=500000";

/// Stores 24 MB of text, which is more than sockets buffer.
fn fill(node: &Node) {
    let note = "x".repeat(2000);
    for first in (0..EVENTS).step_by(400) {
        let line = |at| format!(r#"{{"ts":{},"number":{at},"note":"{note}"}}"#, START_MS + at);
        let lines: Vec<String> = (first..first + 400).map(line).collect();
        assert_eq!(node.post("/v1/telemetry?device=camera", "application/x-ndjson", &lines.join("\n")), Some(200));
    }
}

/// The status of a response, and its unread body.
fn request(http: SocketAddr, method: &str, path: &str, body: &str) -> (u16, impl BufRead + use<>) {
    let agent: ureq::Agent = ureq::Agent::config_builder().http_status_as_error(false).build().into();
    let request = ureq::http::Request::builder().method(method).uri(format!("http://{http}{path}"));
    let response = match body {
        "" => agent.run(request.body(()).expect("a request")),
        body => agent.run(request.body(body).expect("a request")),
    };
    let response = response.expect("a response");
    (response.status().as_u16(), BufReader::new(response.into_body().into_reader()))
}

/// The status, and the error if there is one.
fn outcome(node: &Node, method: &str, path: &str, body: &str) -> (u16, String) {
    let (status, body) = request(node.http, method, path, body);
    let body: Value = serde_json::from_reader(body).expect("JSON");
    (status, body["error"].as_str().unwrap_or_default().to_owned())
}

fn peak_mib(node: &Node) -> usize {
    let status = std::fs::read_to_string(format!("/proc/{}/status", node.pid())).expect("a process");
    let kib =
        status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.split_whitespace().next()?.parse::<usize>().ok());
    kib.expect("a number") >> 10
}

#[test]
#[ignore = "slow: its load needs optimized code"]
fn ten_exports_at_once_are_served_or_refused_while_a_device_gets_acknowledgements() {
    let folder = folder();
    let node = Node::start(folder.path(), None, &["memory.queries_bytes_max=33554432"]);
    fill(&node);
    let before = peak_mib(&node);
    let (mut running, mut refused) = (Vec::new(), 0);
    for form in ["metric=*&format=csv", "metric=note"].repeat(5) {
        match request(node.http, "GET", &format!("{EXPORT}&{form}"), "") {
            (200, body) => running.push((form, body)),
            (status, body) => {
                let problem: Value = serde_json::from_reader(body).expect("JSON");
                assert_eq!((status, &problem["code"]), (503, &json!("MP0223")));
                assert!(problem["error"].to_string().contains("memory.queries_bytes_max"), "{problem}");
                refused += 1;
            }
        }
    }
    assert!(running.len() >= 2 && refused > 0, "{refused} were refused");
    assert!(node.metric("millpond_memory_refused_total") >= f64::from(refused));
    let mut device = Publisher::connect(node.mqtt, "press").expect("a connection");
    let mut received = Vec::new();
    for (number, (form, mut body)) in running.into_iter().enumerate() {
        device.publish("devices/press/telemetry", br#"{"force":1}"#, number as u64).expect("sent");
        assert_eq!(device.acknowledged().expect("an acknowledgement"), number as u64);
        let mut bytes = Vec::new();
        body.read_to_end(&mut bytes).expect("a whole export");
        received.push((form, bytes));
    }
    // Only now, because the node ends an export that no one reads.
    for (form, body) in received {
        if form.ends_with("csv") {
            let number = |line: std::io::Result<String>| line.expect("a line").rsplit(',').next()?.parse::<f64>().ok();
            assert!(body.lines().skip(1).map(number).eq((0..EVENTS).map(|at| Some(at as f64))));
        } else {
            let response: Value = serde_json::from_slice(&body).expect("JSON");
            let times = response["points"].as_array().expect("points").iter().map(|point| point[0].as_u64());
            assert!(times.eq((0..EVENTS).map(|at| Some((START_MS + at) as u64))));
        }
    }
    assert!(peak_mib(&node) < before + 64, "from {before} to {} MiB", peak_mib(&node));
    node.wait_for("the memory of the exports", |node| (node.metric("millpond_memory_used_bytes") == 0.0).then_some(()));

    let inflated = "/prometheus/api/v1/query?query=force%7Bdevice=~%22%5C%5Cw%7B1000%7D%22%7D";
    let (status, error) = outcome(&node, "GET", inflated, "");
    assert!(status == 422 && error.contains("memory.regex_bytes_max"), "{status} {error}");
}

#[test]
#[ignore = "slow: its load needs optimized code"]
fn an_export_in_a_site_outlasts_one_node_and_breaks_visibly_when_it_cannot_be_complete() {
    let folder = folder();
    let config = write(
        folder.path(),
        "edge.toml",
        "[site]\nreplicas = 1\nack = \"site\"\n[memory]\ntwins_bytes_max = 1048576\ndevice_twin_bytes_max = 100000",
    );
    let (_places, [north, south, west]) = three(&config, &[]);
    twins_are_limited(&north, &west);
    fill(&south);
    let path = format!("{EXPORT}&metric=note&format=csv");
    let (status, body) = request(north.http, "GET", &path, "");
    south.kill();
    assert_eq!((status, body.lines().map_while(Result::ok).count()), (200, EVENTS + 1));

    // The header line was sent without the column of this event.
    let (status, mut body) = request(north.http, "GET", &path.replace("metric=note", "metric=*"), "");
    let late = json!({ "ts": START_MS + EVENTS - 1, "new": 1 }).to_string();
    assert_eq!((status, west.post("/v1/telemetry?device=camera", "application/json", &late)), (200, Some(200)));
    let mut text = Vec::new();
    assert!(body.read_to_end(&mut text).is_err(), "the response has no end");
    let last = String::from_utf8_lossy(&text).lines().last().map(str::to_owned).unwrap_or_default();
    assert!(last.contains("error: the file is incomplete"), "{last}");
}

fn twins_are_limited(node: &Node, peer: &Node) {
    let patch = |device: usize, part: &str, values: usize| {
        let state: serde_json::Map<String, Value> =
            (0..values).map(|at| (at.to_string(), json!("x".repeat(10_000)))).collect();
        outcome(node, "PATCH", &format!("/v1/devices/d{device}/twin/{part}"), &json!(state).to_string())
    };
    for part in ["reported", "desired"] {
        let (status, error) = patch(0, part, 10);
        assert!(status == 422 && error.contains("memory.device_twin_bytes_max"), "{status} {error}");
    }
    assert_eq!(patch(0, "desired", 5).0, 200);
    let (device, (_, error)) = (0..)
        .map(|device| (device, patch(device, "reported", 5)))
        .find(|(_, (status, _))| *status != 200)
        .expect("a refusal");
    assert!(device >= 10 && error.contains("memory.twins_bytes_max"), "{device}: {error}");
    let used = node.metric("millpond_memory_used_bytes");
    peer.wait_for("the same twins", |peer| (peer.metric("millpond_memory_used_bytes") == used).then_some(()));
}

#[test]
fn a_page_of_large_dead_letters_has_all_with_the_beginnings_of_the_last() {
    let folder = folder();
    let node = Node::start(&folder.path().join("data"), None, &["memory.queries_bytes_max=134217728"]);
    for _ in 0..40 {
        node.post("/v1/telemetry?device=camera", "application/json", &format!("{{{}", "x".repeat(900_000)));
    }
    let page = |query: &str| {
        let (status, body) = request(node.http, "GET", &format!("/v1/dead-letters?{query}"), "");
        let page: Value = serde_json::from_reader(body).expect("JSON");
        assert_eq!(status, 200, "{page}");
        page["dead_letters"].as_array().expect("a list").clone()
    };
    let shown = |letter: &Value| (letter["payload"].as_str().map(str::len), letter["truncated"] == true);
    let all = page("limit=100");
    assert_eq!((all.len(), shown(&all[0]), shown(&all[39])), (40, (Some(900_001), false), (Some(1024), true)));
    assert_eq!(shown(&page(&format!("after={}", all[38]["id"]))[0]), (Some(900_001), false));
}

#[test]
fn long_lists_of_dead_letters_and_panes_are_refused_and_shorter_ones_served() {
    let folder = folder();
    let config = write(folder.path(), "edge.toml", "[[windows]]\nname = \"each\"\nsize = \"1s\"\n");
    let node = Node::start(&folder.path().join("data"), Some(&config), &["memory.queries_bytes_max=16777216"]);
    for _ in 0..12 {
        node.post("/v1/telemetry?device=camera", "application/json", &format!("{{{}", "x".repeat(900_000)));
    }
    let metrics: String = (0..40).map(|metric| format!(r#","m{metric}":1"#)).collect();
    let lines: Vec<String> = (0..1500).map(|at| format!(r#"{{"ts":{}{metrics}}}"#, START_MS + at * 1000)).collect();
    assert_eq!(node.post("/v1/telemetry?device=press", "application/x-ndjson", &lines.join("\n")), Some(200));
    for list in ["/v1/dead-letters", "/v1/windows/each"] {
        let refusal = |node: &Node| {
            Some(outcome(node, "GET", &format!("{list}?limit=10000"), "")).filter(|(status, _)| *status != 200)
        };
        let (status, error) = node.wait_for("a list that is too long", refusal);
        assert!(status == 422 && error.contains("memory.queries_bytes_max"), "{list}: {status} {error}");
        assert_eq!(outcome(&node, "GET", &format!("{list}?limit=2"), "").0, 200, "{list}");
    }
}
