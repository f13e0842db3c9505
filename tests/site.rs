//! A site of three real nodes: devices publish to all of them, acknowledgements wait for the site, and nodes die by `kill -9`.

use std::{
    collections::BTreeMap,
    path::Path,
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use serde_json::Value;

use crate::support::{
    MILLPOND, Node,
    crowd::{BASE_MS, Crowd, DEVICES, EVENTS, STEP_MS, event, expected, series},
    folder,
    site::{Place, has_members, three},
    write,
};

const CONFIG: &str = r#"
[checkpoint]
every = "1s"

[site]
replicas = 1
ack = "site"

[[windows]]
name = "tumbling"
size = "10s"
lateness = "1h"
idle_after = "2s"
aggregates = ["count", "sum", "min", "max", "mean", "first", "last"]
quantiles = [0.5, 0.99]

[[windows]]
name = "sliding"
kind = "sliding"
size = "20s"
slide = "5s"
lateness = "1h"
idle_after = "2s"
"#;

const WINDOWS: [&str; 2] = ["tumbling", "sliding"];

type Panes = BTreeMap<(String, i64, i64), Value>;

/// The newest revision of each pane of the site, without its number.
fn panes(node: &Node, window: &str) -> Panes {
    let answer = node.get(&format!("/v1/windows/{window}?limit=100000"));
    let list = answer.as_array().or_else(|| answer["panes"].as_array()).expect("a list").iter();
    list.map(|pane| {
        let number = |key: &str| pane[key].as_i64().expect("a number");
        let key = pane["key"].as_str().expect("a key").to_string();
        ((key, number("start"), number("end")), pane["metrics"].clone())
    })
    .collect()
}

/// The panes that a single node computes from all events.
fn undisturbed(config: &Path) -> BTreeMap<&'static str, Panes> {
    let data = folder();
    let node = Node::start(data.path(), Some(config), &[]);
    for device in 0..DEVICES {
        let body: Vec<String> = (0..=EVENTS).map(|seq| event(device, seq)).collect();
        assert_eq!(node.post("/v1/telemetry", "application/x-ndjson", &body.join("\n")), Some(200));
    }
    let last = BASE_MS + (EVENTS as i64 - 1) * STEP_MS;
    node.wait_for("the last panes", |node| {
        let there =
            |window| panes(node, window).keys().filter(|(_, start, end)| (*start..*end).contains(&last)).count();
        (there("tumbling") == DEVICES && there("sliding") >= 4 * DEVICES).then_some(())
    });
    let all = WINDOWS.map(|window| (window, panes(&node, window)));
    node.terminate();
    all.into_iter().collect()
}

/// Waits until the node's panes equal the reference. On a timeout, it reports those that differ.
fn agrees(name: &str, node: &Node, reference: &BTreeMap<&'static str, Panes>) {
    for window in WINDOWS {
        let expected = &reference[window];
        let begun = Instant::now();
        loop {
            let found = panes(node, window);
            // The closing events may have opened a pane of their own by now, or not yet.
            let other = expected.iter().find(|(key, pane)| found.get(key) != Some(pane));
            let Some((key, pane)) = other else { break };
            assert!(
                begun.elapsed() < Duration::from_secs(60),
                "{name} {window} {key:?}\n is {:?}\n not {pane}",
                found.get(key).map(Value::to_string)
            );
            std::thread::sleep(Duration::from_millis(50));
        }
    }
}

#[test]
fn a_site_loses_nothing_acknowledged_when_its_nodes_are_killed() {
    let folder = folder();
    let config = write(folder.path(), "edge.toml", CONFIG);
    let ([north, south, west], nodes) = three(&config, &[]);
    let crowd = Crowd::begin(&nodes);
    let [first, second, third] = nodes;

    crowd.reaches(25);
    crowd.address(1, None);
    second.kill();
    let at_kill = crowd.acked();
    // The survivors take over the dead node's acknowledged events and its devices.
    crowd.reaches(45);
    println!("{at_kill} events were acknowledged when south was killed, {} are known", crowd.is_known_to(&first));
    crowd.is_known_to(&third);

    let second = south.start(&config, &[]);
    crowd.address(1, Some(second.mqtt));
    has_members(&second, 3);
    crowd.reaches(65);
    // The founder can fail like any other node.
    crowd.address(0, None);
    first.kill();
    crowd.reaches(100);
    println!("after north was killed {} are known", crowd.is_known_to(&second));
    crowd.is_known_to(&third);
    let first = north.start(&config, &[]);
    [&first, &second, &third].into_iter().for_each(|node| has_members(node, 3));

    for device in 0..DEVICES {
        let closed = first.post("/v1/telemetry", "application/json", &event(device, EVENTS));
        assert_eq!(closed, Some(200), "dev-{device}");
    }
    let reference = undisturbed(&config);
    for (place, node) in [(&north, &first), (&south, &second), (&west, &third)] {
        for device in 0..DEVICES {
            assert_eq!(
                series(node, device),
                expected(device, EVENTS),
                "dev-{device} at {}: lost or doubled",
                place.name
            );
        }
        agrees(place.name, node, &reference);
    }
    [first, second, third].into_iter().for_each(Node::terminate);
}

#[test]
fn a_stranger_gets_nowhere() {
    let folder = folder();
    let config = write(folder.path(), "edge.toml", "");
    let ([north, south, west], [first, second, third]) = three(&config, &[]);
    let seeds = format!("site.seeds=[\"{}\"]", first.site.expect("it is in a site"));

    // A node of another site knows the address and has a certificate from another authority.
    let (other, intruder) = Place::found("other", "intruder", &config, &[&seeds]);
    intruder.wait_for("three refusals", |_| (other.words().matches("was not reached").count() >= 3).then_some(()));
    assert_eq!(intruder.metric("millpond_site_links"), 0.0);
    assert_eq!(intruder.metric("millpond_site_members"), 1.0);
    intruder.terminate();

    // An invitation admits one node, not two.
    let token = north.invite();
    let fourth = Place::join_with(&token, "east");
    let data = folder.path().join("fifth");
    let mut again = Command::new(MILLPOND);
    again.args(["node", "join", &token, "--name", "fifth", "--data"]).arg(&data).stderr(Stdio::null());
    assert!(!again.status().expect("it runs").success(), "an invitation was used twice");

    // All nodes disconnect from a node that north revokes, including those that learn of it from a peer.
    let east = fourth.start(&config, &[]);
    [&first, &second, &third, &east].into_iter().for_each(|node| has_members(node, 4));
    let revoked = Command::new(MILLPOND)
        .args(["node", "revoke", &fourth.origin, "--data"])
        .arg(north.data())
        .stderr(Stdio::null())
        .status();
    assert!(revoked.expect("it runs").success());
    [&first, &second, &third].into_iter().for_each(|node| has_members(node, 3));
    east.wait_for("no links", |node| (node.metric("millpond_site_links") == 0.0).then_some(()));
    // A node that was down meanwhile learns it from its peers, while north is down.
    east.kill();
    first.terminate();
    let east = fourth.start(&config, &[]);
    let refused = |words: String| words.matches("was not reached").count();
    let before = refused(fourth.words());
    east.wait_for("refusals", |_| (refused(fourth.words()) >= before + 6).then_some(()));
    assert_eq!(east.metric("millpond_site_links"), 0.0);
    for (node, place) in [(&second, &south), (&third, &west)] {
        assert_eq!(node.metric("millpond_site_links"), 1.0, "{}", place.name);
    }
    [east, second, third].into_iter().for_each(Node::terminate);
}

#[test]
fn a_pod_creates_or_joins_a_site_once_and_otherwise_says_how() {
    let folder = folder();
    let prepare = |name: &str, option: &str| {
        let mut command = Command::new(MILLPOND);
        command.args(["node", "prepare", "--name", name, option, "--data"]).arg(folder.path().join(name));
        let output = command.output().expect("it runs");
        (output.status.success(), String::from_utf8_lossy(&output.stderr).into_owned())
    };
    assert_eq!(prepare("only", "--create=forge"), (true, "Created site forge. Its first node is only.\n".to_owned()));
    assert_eq!(prepare("only", "--create=other"), (true, "only belongs to site forge.\n".to_owned()));

    let (has_joined, words) = prepare("south", "--invitation=");
    assert!(!has_joined && words.contains("millpond node remove south"), "{words}");
    let (north, node) = Place::found("mill", "north", &write(folder.path(), "edge.toml", ""), &[]);
    let invitation = format!("--invitation={}", north.invite());
    assert_eq!(prepare("south", &invitation), (true, "south joined site mill.\n".to_owned()));
    assert_eq!(prepare("south", &invitation), (true, "south belongs to site mill.\n".to_owned()));
    let (has_joined, words) = prepare("west", &invitation);
    assert!(!has_joined && words.contains("For a new invitation"), "{words}");
    node.terminate();
}

#[test]
fn a_node_that_has_left_and_founded_again_agrees_with_the_others() {
    let folder = folder();
    let config = write(folder.path(), "edge.toml", CONFIG);
    let ([north, south, west], [first, second, third]) = three(&config, &[]);
    let body = |from: u64, to: u64| (from..to).map(|seq| event(0, seq)).collect::<Vec<_>>().join("\n");
    assert_eq!(second.post("/v1/telemetry", "application/x-ndjson", &body(0, 500)), Some(200));
    second.kill();
    // Its disk was replaced; the identity was kept elsewhere.
    for entry in std::fs::read_dir(south.data()).expect("a folder") {
        let path = entry.expect("an entry").path();
        if path.file_name().is_some_and(|name| name != "identity") {
            if path.is_dir() { std::fs::remove_dir_all(&path) } else { std::fs::remove_file(&path) }.expect("removed");
        }
    }
    let second = south.start(&config, &[]);
    [&first, &second, &third].into_iter().for_each(|node| has_members(node, 3));
    assert_eq!(second.post("/v1/telemetry", "application/x-ndjson", &body(400, 1000)), Some(200));
    for (place, node) in [(&north, &first), (&south, &second), (&west, &third)] {
        assert_eq!(series(node, 0), expected(0, 1000), "at {}", place.name);
    }
    [first, second, third].into_iter().for_each(Node::terminate);
}

#[test]
#[ignore = "needs multicast on the loopback interface"]
fn nodes_find_each_other_on_the_local_network() {
    let folder = folder();
    let config = write(folder.path(), "edge.toml", "[site]\nseeds = [\"mdns\"]\n");
    let (north, first) = Place::found("mill", "north", &config, &[]);
    let south = Place::join(&north, "south");
    std::fs::remove_file(south.data().join("identity/seeds")).expect("where north was is forgotten");
    let second = south.start(&config, &[]);
    [&first, &second].into_iter().for_each(|node| has_members(node, 2));
    [first, second].into_iter().for_each(Node::terminate);
}
