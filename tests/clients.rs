//! Real MQTT clients: mosquitto's.

use std::{
    io::{BufRead, BufReader},
    process::{Child, Command, Stdio},
    sync::mpsc,
    time::Duration,
};

use crate::support::{MILLPOND, Node, folder, run, write};

pub fn publish(node: &Node, args: &[&str]) -> bool {
    let mut command = Command::new("mosquitto_pub");
    command.args(["-h", "127.0.0.1", "-p", &node.mqtt.port().to_string()]).args(args);
    command.stderr(Stdio::null()).status().expect("mosquitto_pub runs").success()
}

/// A subscriber that is killed when dropped, and the lines that it receives.
struct Subscriber(Child, mpsc::Receiver<String>);

impl Subscriber {
    fn start(node: &Node, args: &[&str]) -> Subscriber {
        let mut command = Command::new("mosquitto_sub");
        command.args(["-h", "127.0.0.1", "-p", &node.mqtt.port().to_string(), "-v"]).args(args);
        let mut child = command.stdout(Stdio::piped()).spawn().expect("mosquitto_sub runs");
        let lines = BufReader::new(child.stdout.take().expect("piped")).lines();
        let (tx, rx) = mpsc::channel();
        std::thread::spawn(move || lines.map_while(Result::ok).all(|line| tx.send(line).is_ok()));
        Subscriber(child, rx)
    }

    fn hears(&self, line: &str) {
        let heard = self.1.recv_timeout(Duration::from_secs(20)).expect("a message");
        assert_eq!(heard, line);
    }
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
#[ignore = "needs mosquitto's clients"]
fn mosquittos_clients_publish_subscribe_and_keep_retained_messages() {
    let data = folder();
    let node = Node::start(data.path(), None, &[]);
    for (version, value) in [("311", 1), ("5", 2)] {
        let payload = format!(r#"{{"ts":{},"v":{value}}}"#, 1_760_000_000_000i64 + value);
        assert!(publish(&node, &["-V", version, "-q", "1", "-t", "devices/m/telemetry", "-m", &payload]));
    }
    let answer = node.get("/v1/query?device_id=m&metric=v&start=1760000000000&end=1760000001000");
    assert_eq!(answer["points"].to_string(), "[[1760000000001,1.0],[1760000000002,2.0]]");
    assert!(publish(&node, &["-q", "1", "-r", "-t", "line/status", "-m", "running"]));
    node.kill();
    let node = Node::start(data.path(), None, &[]);
    let subscriber = Subscriber::start(&node, &["-V", "5", "-q", "1", "-t", "line/#", "-t", "devices/+/telemetry"]);
    subscriber.hears("line/status running");
    assert!(publish(&node, &["-q", "1", "-t", "devices/m/telemetry", "-m", r#"{"v":3}"#]));
    subscriber.hears(r#"devices/m/telemetry {"v":3}"#);
    let dying = Subscriber::start(
        &node,
        &["-t", "line/status", "--will-topic", "line/status", "--will-payload", "gone", "--will-qos", "1"],
    );
    dying.hears("line/status running");
    drop(dying);
    subscriber.hears("line/status gone");
    node.terminate();
}

#[test]
#[ignore = "needs mosquitto's clients"]
fn messages_that_nothing_takes_are_shown_with_what_would_store_them() {
    let (data, folder) = (folder(), folder());
    let rule = "[node]\nreport_every = \"1s\"\n[[rules]]\nname = \"unstored\"\n\
        when = { type = \"threshold\", metric = \"untaken_messages\", op = \">\", value = 0.0 }\n";
    let node = Node::start(data.path(), Some(&write(folder.path(), "edge.toml", rule)), &[]);
    let reading = ["-q", "1", "-t", "hall/press-1/data", "-m", r#"{"t":21.5}"#];
    assert!(publish(&node, &reading));
    let topics = node.get("/v1/topics");
    assert_eq!(topics["topics"][0]["topic"], "hall/press-1/data");
    assert_eq!(topics["topics"][0]["payload"], r#"{"t":21.5}"#);
    node.wait_for("the alert", |node| {
        let alerts = node.get("/v1/alerts");
        alerts["alerts"].as_array()?.iter().find(|alert| alert["rule"] == "unstored").cloned()
    });
    let entry = topics["topics"][0]["entry"].as_str().expect("an entry");
    node.terminate();
    let node = Node::start(data.path(), Some(&write(folder.path(), "edge.toml", entry)), &[]);
    assert!(publish(&node, &reading));
    assert_eq!(node.get("/v1/devices/press-1")["accepted"], 1);
    assert_eq!(node.get("/v1/topics")["topics"], serde_json::json!([]));
    node.terminate();
}

#[test]
fn a_deleted_device_stays_away_until_it_sends_again() {
    let data = folder();
    let node = Node::start(data.path(), None, &[]);
    let send = |node: &Node, device: &str, value: u32| {
        let body = format!(r#"{{"device":"{device}","v":{value}}}"#);
        assert_eq!(node.post("/v1/telemetry", "application/json", &body), Some(200));
    };
    let names = |node: &Node| -> Vec<String> {
        let devices = node.get("/v1/devices")["devices"].as_array().cloned().unwrap_or_default();
        devices.iter().filter_map(|device| device["device_id"].as_str().map(str::to_owned)).collect()
    };
    send(&node, "press-1", 1);
    send(&node, "prses-1", 1);
    let delete = |node: &Node| {
        let mut command = Command::new(MILLPOND);
        command.args(["device", "delete", "prses-1", "--url", &format!("http://{}", node.http)]);
        command.output().expect("the command runs").status.success()
    };
    assert!(delete(&node));
    assert_eq!(names(&node), ["press-1"]);
    assert!(!delete(&node), "it is not known any more");
    node.kill();
    let node = Node::start(data.path(), None, &[]);
    assert_eq!(names(&node), ["press-1"]);
    send(&node, "prses-1", 2);
    assert_eq!(names(&node), ["press-1", "prses-1"]);
    node.terminate();
}

#[test]
#[ignore = "needs mosquitto's clients"]
fn without_a_login_nobody_comes_in() {
    let (data, folder) = (folder(), folder());
    let text = format!(
        "[node]\ndata = \"{}\"\n[mqtt]\nlisten = \"127.0.0.1:0\"\n[http]\nlisten = \"127.0.0.1:0\"\n[log]\nlevel = \"warn\"\n",
        data.path().display()
    );
    let config = write(folder.path(), "edge.toml", &text);
    let mut command = Command::new(MILLPOND);
    command.arg("edge").arg("--config").arg(&config);
    let node = Node::launch(command);
    let telemetry = ["-q", "1", "-t", "devices/m/telemetry", "-m", r#"{"v":1}"#];
    assert!(!publish(&node, &telemetry), "a client without a login");
    assert!(!publish(&node, &[&["-u", "admin", "-P", "wrong"], &telemetry[..]].concat()), "a wrong password");
    let token = std::fs::read_to_string(data.path().join("admin.token")).expect("the token of the first start");
    assert!(publish(&node, &[&["-u", "admin", "-P", token.trim()], &telemetry[..]].concat()));
    let refused = crate::support::post(node.http, "/v1/telemetry", "application/json", r#"{"device":"m","v":1}"#);
    assert_eq!(refused, Some(401));
    let listed = run(Command::new(MILLPOND)
        .args(["devices", "--json", "--data"])
        .arg(data.path())
        .args(["--url", &format!("http://{}", node.http)]));
    assert!(listed.contains("\"m\""), "{listed}");
    node.terminate();
}
