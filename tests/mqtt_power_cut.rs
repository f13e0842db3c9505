//! Clients of all kinds keep their messages when the node loses its power: QoS 2 arrives once.

use std::{
    path::Path,
    process::{Child, Command, Stdio},
};

use crate::{
    clients::publish,
    support::{
        Node, folder, free, run,
        tls::{encrypted, self_signed},
        write,
    },
};

const CLIENTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/clients");

/// Programs that are killed when dropped.
#[derive(Default)]
struct Running(Vec<Child>);

impl Running {
    fn start(&mut self, command: &mut Command) {
        self.0.push(command.stderr(Stdio::null()).spawn().expect("the client starts"));
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        for child in &mut self.0 {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// A command that opens a page without a window.
fn chromium(profile: &Path, url: &str) -> Command {
    let mut command = Command::new("chromium");
    command.args([
        "--headless",
        "--disable-gpu",
        "--disable-quic",
        "--no-first-run",
        "--disable-background-networking",
    ]);
    command.args(["--disable-component-update", "--disable-sync", "--ignore-certificate-errors"]);
    // Chromium does not start as root otherwise.
    if run(Command::new("id").arg("-u")).trim() == "0" {
        command.arg("--no-sandbox");
    }
    command.arg(format!("--user-data-dir={}", profile.display())).arg(url);
    command
}

#[test]
#[ignore = "needs Python with tests/requirements.txt, Node.js with tests/package.json, Chromium, mosquitto's clients and openssl"]
fn messages_arrive_once_at_paho_mqtt_js_and_a_browser() {
    let library = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/node_modules/mqtt/dist/mqtt.min.js");
    let (data, folder, mqtt, http, wss) = (folder(), folder(), free(), free(), free());
    let server = self_signed(folder.path());
    let config = write(folder.path(), "edge.toml", &encrypted("http", wss, &server, ""));
    let listen = [format!("mqtt.listen={mqtt}"), format!("http.listen={http}")];
    let start = || {
        Node::start(
            data.path(),
            Some(&config),
            &[&listen[0], &listen[1], r#"http.trusted_origins=["file://", "null"]"#],
        )
    };
    let node = start();
    let mut clients = Running::default();
    clients.start(Command::new("python3").arg(format!("{CLIENTS}/chat.py")).arg(mqtt.to_string()).arg("paho"));
    let mut script = Command::new("node");
    script.arg(format!("{CLIENTS}/chat.js"));
    clients.start(script.arg(format!("ws://{http}/mqtt")).arg("node"));
    let page = format!("file://{CLIENTS}/chat.html#{library}%20wss://{wss}/mqtt%20browser");
    clients.start(&mut chromium(&folder.path().join("profile"), &page));
    for client in ["paho", "node", "browser"] {
        node.wait_for(client, |node| (node.metric("millpond_mqtt_connections") == 3.0).then_some(()));
    }
    let before = node.metric("millpond_mqtt_acknowledged_total");
    node.wait_for("messages", |node| (node.metric("millpond_mqtt_acknowledged_total") > before + 100.0).then_some(()));
    node.kill();
    let node = start();
    for client in ["paho", "node", "browser"] {
        let mut subscriber = Command::new("mosquitto_sub");
        subscriber.args(["-h", "127.0.0.1", "-p", &mqtt.port().to_string(), "-W", "60", "-C", "1", "-t"]);
        let result = run(subscriber.arg(format!("result/{client}")));
        let counts: Vec<u32> = result.split(|c: char| !c.is_ascii_digit()).filter_map(|n| n.parse().ok()).collect();
        assert!(counts.len() == 3 && counts.iter().all(|count| *count == counts[0]), "{client}: {result}");
    }
    node.terminate();
}

#[test]
#[ignore = "needs mosquitto's clients"]
fn requests_of_mosquitto_rr_survive_a_power_cut() {
    let (data, mqtt) = (folder(), free());
    let listen = format!("mqtt.listen={mqtt}");
    let port = mqtt.port().to_string();
    let node = Node::start(data.path(), None, &[&listen]);
    let responder = |end: &[&str]| {
        let mut command = Command::new("mosquitto_sub");
        command.args(["-h", "127.0.0.1", "-p", &port, "-W", "60", "-i", "responder", "-c", "-q", "1", "-t", "ask"]);
        run(command.args(end))
    };
    responder(&["-E"]);
    let request = || {
        let mut command = Command::new("mosquitto_rr");
        command.args(["-h", "127.0.0.1", "-p", &port, "-W", "60", "-q", "1", "-t", "ask", "-e", "answer"]);
        command.args(["-m", "how much?"]).stderr(Stdio::null()).stdout(Stdio::piped());
        command.spawn().expect("mosquitto_rr runs")
    };
    // It does not connect again by itself.
    let mut unanswered = request();
    node.wait_for("the request", |node| (node.metric("millpond_mqtt_acknowledged_total") >= 1.0).then_some(()));
    node.kill();
    assert!(!unanswered.wait().expect("it ends").success());
    let node = Node::start(data.path(), None, &[&listen]);
    assert_eq!(responder(&["-C", "1"]), "how much?\n");
    let request = request();
    assert_eq!(responder(&["-C", "1"]), "how much?\n");
    assert!(publish(&node, &["-q", "1", "-t", "answer", "-m", "a lot"]));
    let output = request.wait_with_output().expect("it ends");
    assert_eq!(String::from_utf8_lossy(&output.stdout), "a lot\n");
    node.terminate();
}
