//! What the MQTT server promises, with mosquitto's clients, mosquitto as a bridge, and power cuts.

use std::{
    net::SocketAddr,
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

/// Publishes each line as a message.
fn publish_lines(at: SocketAddr, topic: &str, lines: &str) {
    let mut command = Command::new("mosquitto_pub");
    command.args(["-h", "127.0.0.1", "-p", &at.port().to_string(), "-q", "2", "-t", topic, "-l"]);
    let mut child = command.stdin(Stdio::piped()).spawn().expect("mosquitto_pub runs");
    std::io::Write::write_all(&mut child.stdin.take().expect("piped"), lines.as_bytes()).expect("it reads");
    assert!(child.wait().expect("it ends").success());
}

/// The next messages that a subscriber gets, each as a line.
fn subscribe(at: SocketAddr, args: &[&str]) -> String {
    let mut command = Command::new("mosquitto_sub");
    command.args(["-h", "127.0.0.1", "-p", &at.port().to_string(), "-W", "60"]).args(args);
    let output = command.output().expect("mosquitto_sub runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("text")
}

#[test]
#[ignore = "needs mosquitto's clients"]
fn a_subscriber_that_was_away_gets_every_message_once_after_power_cuts() {
    let data = folder();
    let node = Node::start(data.path(), None, &[]);
    // mosquitto_sub forgets what it has received but not printed, so it gets one message at a time.
    let historian = ["-i", "historian", "-c", "-x", "3600", "-q", "2", "-t", "jobs/#"];
    let historian = [&["-V", "5", "-D", "connect", "receive-maximum", "1"], &historian[..]].concat();
    subscribe(node.mqtt, &[&historian[..], &["-E"]].concat());
    let lines: Vec<String> = (0..400).map(|n| format!("{n}\n")).collect();
    publish_lines(node.mqtt, "jobs/a", &lines[..200].concat());
    let clients = node.wait_for("the publisher's disconnect", |node| {
        Some(node.get("/v1/clients")["clients"].clone()).filter(|clients| clients[1].is_null())
    });
    let state = ["client", "connected", "subscriptions", "waiting_messages"].map(|key| clients[0][key].to_string());
    assert_eq!(state, ["\"historian\"", "false", "[\"jobs/#\"]", "200"], "{clients}");
    node.kill();
    let node = Node::start(data.path(), None, &[]);
    publish_lines(node.mqtt, "jobs/b", &lines[200..].concat());
    assert_eq!(subscribe(node.mqtt, &[&historian[..], &["-C", "150"]].concat()), lines[..150].concat());
    node.kill();
    let node = Node::start(data.path(), None, &[]);
    let rest = subscribe(node.mqtt, &[&historian[..], &["-C", "250"]].concat());
    assert_eq!(rest, lines[150..].concat());
    node.terminate();
}

/// A mosquitto that is killed when dropped.
struct Mosquitto(Child);

impl Drop for Mosquitto {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
#[ignore = "needs mosquitto and its clients"]
fn mosquitto_is_a_bridge_in_both_directions_across_a_power_cut() {
    let (data, folder, own, other) = (folder(), folder(), free(), free());
    let config = format!(
        "listener {} 127.0.0.1\nallow_anonymous true\nconnection plant\naddress {own}\ntopic # both 2\n\
        cleansession false\nrestart_timeout 1\n",
        other.port()
    );
    let config = write(folder.path(), "mosquitto.conf", &config);
    let listen = format!("mqtt.listen={own}");
    let node = Node::start(data.path(), None, &[&listen]);
    let mut command = Command::new("mosquitto");
    let _mosquitto = Mosquitto(command.arg("-c").arg(config).stderr(Stdio::null()).spawn().expect("mosquitto runs"));
    node.wait_for("the bridge", |node| (node.metric("millpond_mqtt_connections") == 1.0).then_some(()));
    for at in [own, other] {
        subscribe(at, &["-i", "reader", "-c", "-q", "2", "-t", "hall/#", "-E"]);
    }
    assert!(publish(&node, &["-q", "2", "-t", "hall/a", "-m", "from the node"]));
    node.kill();
    publish_lines(other, "hall/b", "from mosquitto\n");
    let node = Node::start(data.path(), None, &[&listen]);
    assert!(publish(&node, &["-q", "2", "-t", "hall/c", "-m", "last"]));
    for at in [own, other] {
        let got = subscribe(at, &["-i", "reader", "-c", "-q", "2", "-t", "hall/#", "-C", "3"]);
        let mut got: Vec<&str> = got.lines().collect();
        got.sort_unstable();
        assert_eq!(got, ["from mosquitto", "from the node", "last"], "{at}");
    }
    node.terminate();
}

#[test]
#[ignore = "needs Node.js with tests/package.json, and openssl"]
fn mqtt_js_connects_over_websockets() {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/clients/websocket.js");
    let (data, folder, wss) = (folder(), folder(), free());
    let server = self_signed(folder.path());
    let config = write(folder.path(), "edge.toml", &encrypted("http", wss, &server, ""));
    let node = Node::start(data.path(), Some(&config), &[]);
    let expected = "0 50000 100000 150000 200000 250000 300000 350000 400000 450000\n";
    let client = |url: &str, ca: Option<&Path>| run(Command::new("node").arg(script).arg(url).args(ca));
    assert_eq!(client(&format!("ws://{}/mqtt", node.http), None), expected);
    assert_eq!(client(&format!("wss://localhost:{}/mqtt", wss.port()), Some(&server.certificate)), expected);
    node.terminate();
}

#[test]
#[ignore = "needs mosquitto's clients, curl and openssl"]
fn clients_connect_with_tls() {
    let (data, folder) = (folder(), folder());
    let server = self_signed(folder.path());
    let (mqtts, https) = (free(), free());
    let config = encrypted("mqtt", mqtts, &server, "") + &encrypted("http", https, &server, "");
    let node = Node::start(data.path(), Some(&write(folder.path(), "edge.toml", &config)), &[]);
    for version in ["tlsv1.2", "tlsv1.3"] {
        let mut client = Command::new("mosquitto_pub");
        client.args(["-h", "localhost", "-p", &mqtts.port().to_string(), "--tls-version", version, "--cafile"]);
        client.arg(&server.certificate).args(["-q", "1", "-t", "devices/m/telemetry"]);
        run(client.args(["-m", &format!(r#"{{"{version}":1}}"#)]));
    }
    let mut curl = Command::new("curl");
    curl.args(["-sS", "--fail", "--cacert"]).arg(&server.certificate);
    let devices = run(curl.arg(format!("https://localhost:{}/v1/devices/m", https.port())));
    assert!(devices.contains(r#""accepted":2"#), "{devices}");
    node.terminate();
}
