//! A site behaves as one machine: what is set at one node holds at all, and each node shows the others.

use std::{
    io::{BufRead, BufReader},
    net::{SocketAddr, TcpListener},
    process::{Command, Output},
    time::Duration,
};

use serde_json::{Value, json};
use tempfile::TempDir;
use ureq::{
    Body,
    http::{Request, Response},
};

use crate::support::{
    MILLPOND, Node, folder, free,
    mqtt::Publisher,
    run,
    site::{Place, has_members},
    write,
};

const PASSWORD: &str = "four words are long";

/// A site of two nodes.
struct Pair {
    north: Node,
    south: Node,
    places: [Place; 2],
    folder: TempDir,
}

impl Pair {
    fn start() -> Pair {
        let folder = folder();
        let config = write(folder.path(), "edge.toml", "");
        let (first, north) = Place::found("mill", "north", &config, &[]);
        let second = Place::join(&first, "south");
        let south = second.start(&config, &[]);
        [&north, &south].into_iter().for_each(|node| has_members(node, 2));
        Pair { north, south, places: [first, second], folder }
    }

    /// Runs a command at north.
    fn command(&self, args: &[&str]) -> Output {
        let mut command = Command::new(MILLPOND);
        command.args(args).arg(format!("--url=http://{}", self.north.http)).arg("--data").arg(self.places[0].data());
        command.output().expect("it runs")
    }

    /// The same for one that must succeed; its output.
    fn done(&self, args: &[&str]) -> String {
        let output = self.command(args);
        assert!(output.status.success(), "{args:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).expect("text")
    }

    fn file(&self, name: &str, text: &str) -> String {
        write(self.folder.path(), name, text).display().to_string()
    }

    /// Adds anna at north, and waits until south knows her.
    fn add_anna(&self) {
        self.done(&["user", "add", "anna", "--role", "operator", "--password-file", &self.file("password", PASSWORD)]);
        has_entry(&self.south, "users/anna");
    }

    /// Puts press-1 into quarantine at north, and sends events to each node until it rejects one.
    fn quarantine(&self) {
        assert_eq!(send(&self.north, 0), Some(200));
        self.north.wait_for("the device", |node| (status(node, "GET", "/v1/devices/press-1") == 200).then_some(()));
        assert_eq!(status(&self.north, "POST", "/v1/devices/press-1/quarantine"), 200);
        let mut speed = 0;
        for (name, node) in [("north", &self.north), ("south", &self.south)] {
            node.wait_for("a dead letter", |node| {
                speed += 1;
                send(node, speed);
                letters(node, "").iter().any(|letter| letter["node"] == name).then_some(())
            });
        }
    }
}

fn ask(node: &Node, method: &str, path: &str, cookie: Option<&str>, body: Option<Value>) -> Response<Body> {
    let config = ureq::Agent::config_builder().http_status_as_error(false);
    let agent: ureq::Agent = config.timeout_global(Some(Duration::from_secs(60))).build().into();
    let mut request = Request::builder().method(method).uri(format!("http://{}{path}", node.http));
    if let Some(cookie) = cookie {
        request = request.header("cookie", cookie);
    }
    let response = match body {
        Some(body) => {
            agent.run(request.header("content-type", "application/json").body(body.to_string()).expect("a request"))
        }
        None => agent.run(request.body(()).expect("a request")),
    };
    response.expect("an answer")
}

fn status(node: &Node, method: &str, path: &str) -> u16 {
    ask(node, method, path, None, None).status().as_u16()
}

fn text(mut response: Response<Body>) -> String {
    response.body_mut().read_to_string().expect("a body")
}

fn post(node: &Node, path: &str, body: Value) -> Value {
    let response = ask(node, "POST", path, None, Some(body));
    let (status, body) = (response.status().as_u16(), text(response));
    assert_eq!(status, 200, "POST {path}: {body}");
    serde_json::from_str(&body).expect("JSON")
}

fn list(node: &Node, path: &str, field: &str) -> Vec<Value> {
    node.get(path)[field].as_array().expect("a list").clone()
}

fn letters(node: &Node, query: &str) -> Vec<Value> {
    list(node, &format!("/v1/dead-letters{query}"), "dead_letters")
}

/// Those of the site, without those of files.
fn entries(node: &Node) -> Vec<Value> {
    list(node, "/v1/site/config", "entries").into_iter().filter(|entry| entry["from"] == "site").collect()
}

fn has_entry(node: &Node, entry: &str) {
    node.wait_for(entry, |node| (status(node, "GET", &format!("/v1/site/config/{entry}")) == 200).then_some(()));
}

fn send(node: &Node, speed: u32) -> Option<u16> {
    node.post("/v1/telemetry", "application/json", &json!({ "device": "press-1", "speed": speed }).to_string())
}

/// Waits until anna can log in. Returns her cookie.
fn log_in(node: &Node) -> String {
    node.wait_for("anna's login", |node| {
        let response = ask(node, "POST", "/v1/session", None, Some(json!({ "user": "anna", "password": PASSWORD })));
        let cookie = response.headers().get("set-cookie")?.to_str().ok()?;
        cookie.split(';').next().map(str::to_owned)
    })
}

fn is_open(address: SocketAddr) -> bool {
    let sockets = std::fs::read_to_string("/proc/net/udp").expect("the UDP sockets");
    let port = format!(":{:04X}", address.port());
    sockets.lines().filter_map(|line| line.split_whitespace().nth(1)).any(|local| local.ends_with(&port))
}

#[test]
fn a_lone_node_is_a_site_and_opens_its_port_for_an_invitation() {
    let (folder, address) = (folder(), free());
    let (data, listen) = (folder.path().join("data"), format!("site.listen={address}"));
    let north = Node::start(&data, None, &["node.name=north", &listen]);
    assert_eq!(send(&north, 1), Some(200));
    let desired = ask(&north, "PATCH", "/v1/devices/press-1/twin/desired", None, Some(json!({ "speed": 7 })));
    assert_eq!(desired.status().as_u16(), 200);
    assert_eq!(north.get("/v1/devices/press-1/twin")["desired"]["speed"], 7);
    assert!(north.site.is_none() && !is_open(address));

    let invitation = run(Command::new(MILLPOND).args(["node", "invite", "--data"]).arg(&data));
    north.wait_for("the port", |_| is_open(address).then_some(()));
    let place = Place::join_with(invitation.trim(), "south");
    let south = place.start(&write(folder.path(), "edge.toml", ""), &[]);
    [&north, &south].into_iter().for_each(|node| has_members(node, 2));
    south.wait_for("the twin", |node| {
        let twin: Value = serde_json::from_str(&text(ask(node, "GET", "/v1/devices/press-1/twin", None, None))).ok()?;
        (twin["desired"]["speed"] == 7).then_some(())
    });
    [north, south].into_iter().for_each(Node::terminate);
}

#[test]
fn a_user_her_cookie_and_her_logout_hold_at_another_node() {
    let site = Pair::start();
    site.add_anna();
    let cookie = log_in(&site.south);
    let is_anna = |node: &Node| text(ask(node, "GET", "/v1/session", Some(&cookie), None)).contains("anna");
    site.north.wait_for("her cookie", |node| is_anna(node).then_some(()));
    assert_eq!(ask(&site.north, "DELETE", "/v1/session", Some(&cookie), None).status().as_u16(), 204);
    assert!(!is_anna(&site.north));
    site.south.wait_for("her logout", |node| (!is_anna(node)).then_some(()));
}

#[test]
fn a_topic_holds_at_another_node() {
    let site = Pair::start();
    site.done(&["topic", "add", "plant/{device}/values"]);
    let mut device = Publisher::connect(site.south.mqtt, "gateway").expect("a connection");
    site.south.wait_for("an event of the topic", |node| {
        device.publish("plant/oven-1/values", br#"{"heat":180}"#, 0).expect("it is sent");
        device.acknowledged().expect("an acknowledgement");
        (status(node, "GET", "/v1/devices/oven-1") == 200).then_some(())
    });
}

#[test]
fn secrets_are_in_no_response_and_outlast_an_export() {
    let site = Pair::start();
    let pager = TcpListener::bind("127.0.0.1:0").expect("a listener");
    let url = format!("url=http://{}/hidden-path", pager.local_addr().expect("an address"));
    site.done(&["receiver", "add", "pager", "kind=webhook", &url]);
    site.add_anna();
    has_entry(&site.south, "receivers/pager");
    let exported = site.done(&["config", "export"]);
    assert!(exported.contains("anna") && exported.contains("pager") && exported.contains("(secret)"), "{exported}");
    let mut shown = vec![exported.clone()];
    for node in [&site.north, &site.south] {
        for path in ["", "/users", "/users/anna", "/receivers", "/receivers/pager"] {
            shown.push(node.get(&format!("/v1/site/config{path}")).to_string());
        }
        for path in ["/v1/site/texts/configuration", "/v1/site/conflicts", "/v1/audit", "/v1/overview"] {
            shown.push(node.get(path).to_string());
        }
    }
    for secret in [PASSWORD, "$argon2", "hidden-path"] {
        assert_eq!(shown.iter().find(|text| text.contains(secret)), None, "{secret}");
    }

    let before = entries(&site.north);
    site.done(&["config", "apply", &site.file("site.toml", &exported), "--prune"]);
    assert_eq!(entries(&site.north), before);
    log_in(&site.north);
    let change = |entry: &Value| json!({ "kind": entry["kind"], "name": entry["name"], "value": entry["value"] });
    let changes: Vec<Value> = before.iter().map(change).collect();
    let applied = post(&site.south, "/v1/site/config", json!({ "changes": changes, "prune": true }));
    for field in ["added", "changed", "removed"] {
        assert_eq!(applied[field], json!([]), "{applied}");
    }
    log_in(&site.south);
}

#[test]
fn a_bad_entry_is_refused_with_its_place_and_a_hint_and_changes_nothing() {
    let site = Pair::start();
    site.add_anna();
    let before = entries(&site.north);
    let refused = site.command(&["user", "set", "anna", "role=operatr"]);
    let said = String::from_utf8_lossy(&refused.stderr);
    assert!(!refused.status.success(), "{said}");
    assert!(said.contains("users anna, role") && said.contains("hint"), "{said}");

    // A good change does not pass beside a bad one.
    let changes = json!({ "changes": [
        { "kind": "users", "name": "bert", "value": { "role": "viewer", "certificate": true } },
        { "kind": "users", "name": "cora", "value": { "role": "operatr", "certificate": true } },
    ] });
    assert!(ask(&site.north, "POST", "/v1/site/config", None, Some(changes)).status().is_client_error());
    assert_eq!(entries(&site.north), before);
}

#[test]
fn a_quarantine_holds_at_all_nodes_and_any_node_lists_and_replays_the_dead_letters() {
    let site = Pair::start();
    site.quarantine();
    let ids = |letters: &[Value]| letters.iter().map(|letter| letter["id"].clone()).collect::<Vec<Value>>();
    let all = letters(&site.north, "");
    assert_eq!(ids(&letters(&site.south, "")), ids(&all));
    for (at, letter) in all.iter().enumerate() {
        assert_eq!(ids(&letters(&site.north, &format!("?after={}", letter["id"]))), ids(&all[at + 1..]));
    }

    assert_eq!(status(&site.north, "POST", "/v1/devices/press-1/release"), 200);
    let wanted = all.iter().find(|letter| letter["node"] == "south").expect("one of south")["id"].clone();
    site.north.wait_for("the replay", |node| {
        let replayed = post(node, "/v1/dead-letters/replay", json!({ "ids": [wanted] }));
        assert_eq!(replayed["tried"], 1, "{replayed}");
        (replayed["replayed"] == 1).then_some(())
    });
    let others: Vec<Value> = ids(&all).into_iter().filter(|id| *id != wanted).collect();
    assert_eq!(ids(&letters(&site.north, "")), others);
}

#[test]
fn a_node_shows_the_clients_and_live_events_of_another() {
    let site = Pair::start();
    let mut device = Publisher::connect(site.south.mqtt, "press-1").expect("a connection");
    let clients = list(&site.north, "/v1/clients", "clients");
    assert!(clients.iter().any(|one| one["client"] == "press-1" && one["node"] == "south"), "{clients:?}");

    let tap = ask(&site.north, "GET", "/v1/tap?device=press-1", None, None);
    device.publish("devices/press-1/telemetry", br#"{"speed":4711}"#, 0).expect("it is sent");
    device.acknowledged().expect("an acknowledgement");
    let mut lines = BufReader::new(tap.into_body().into_reader()).lines().map(|line| line.expect("a line"));
    let event = lines.find(|line| !line.is_empty()).expect("an event");
    assert!(event.contains("press-1") && event.contains("4711"), "{event}");
}
