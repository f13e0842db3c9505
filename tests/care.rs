//! Maintenance by an operator: backups and restores, with real nodes and files.

use std::{
    path::Path,
    process::{Command, Output},
};

use serde_json::Value;

use crate::support::{MILLPOND, Node, folder, run, site::Place, site::has_members, write};

const CONFIG: &str = r#"
[checkpoint]
every = "1s"

[site]
replicas = 1
ack = "site"

[[windows]]
name = "minute"
size = "1m"
lateness = "1h"
idle_after = "1s"
"#;

/// The first event is at the start of a minute.
const BASE_MS: i64 = 1_760_000_040_000;

/// One reading per second.
fn events(device: &str, seconds: std::ops::Range<i64>) -> String {
    let line = |n: i64| format!(r#"{{"device":"{device}","ts":{},"seq":{n},"speed":{n}}}"#, BASE_MS + n * 1000);
    seconds.map(line).collect::<Vec<_>>().join("\n")
}

fn publish(node: &Node, device: &str, seconds: std::ops::Range<i64>) {
    assert_eq!(node.post("/v1/telemetry", "application/x-ndjson", &events(device, seconds)), Some(200));
}

fn values(node: &Node, device: &str) -> usize {
    let (start, end) = (BASE_MS, BASE_MS + 3_600_000);
    let found = node.get(&format!("/v1/query?device_id={device}&metric=speed&start={start}&end={end}"));
    found["points"].as_array().map_or(0, Vec::len)
}

/// Number of events in the newest revision of each pane of a device, in order of time.
fn counts(node: &Node, device: &str) -> Vec<i64> {
    let found = node.get(&format!("/v1/windows/minute?key={device}&limit=100"));
    let mut panes: Vec<(i64, i64)> = found["panes"]
        .as_array()
        .into_iter()
        .flatten()
        .filter(|pane| pane["open"] == false)
        .filter_map(|pane| Some((pane["start"].as_i64()?, pane["metrics"]["speed"]["count"].as_i64()?)))
        .collect();
    panes.sort_unstable();
    panes.into_iter().map(|(_, count)| count).take(3).collect()
}

fn millpond(args: &[&str]) -> Output {
    Command::new(MILLPOND).args(args).output().expect("it runs")
}

fn text(path: &Path) -> &str {
    path.to_str().expect("UTF-8")
}

fn back_up(node: &Node, data: &Path, target: &Path) -> Value {
    let url = format!("http://{}", node.http);
    let mut command = Command::new(MILLPOND);
    command.arg("backup").arg(target).args(["--json", "--url", &url, "--data"]).arg(data);
    serde_json::from_str(&run(&mut command)).expect("JSON")
}

#[test]
fn a_running_node_is_backed_up_and_its_replacement_continues() {
    let folder = folder();
    let [data, target, new] = ["data", "backups", "new"].map(|name| folder.path().join(name));
    let config = write(folder.path(), "edge.toml", CONFIG);
    let node = Node::start(&data, Some(&config), &[]);
    publish(&node, "press-1", 0..90);
    let first = back_up(&node, &data, &target);
    assert_eq!(first["events"], 90);
    publish(&node, "press-1", 90..100);
    let second = back_up(&node, &data, &target);
    assert_eq!(second["events"], 100);
    assert!(node.metric("millpond_backup_last_success_timestamp_seconds") > 1e9);
    node.kill();

    run(Command::new(MILLPOND).arg("restore").arg(&target).arg("--data").arg(&new));
    let node = Node::start(&new, Some(&config), &[]);
    assert_eq!(values(&node, "press-1"), 100);
    // The device resends what it sent last, and continues.
    publish(&node, "press-1", 80..130);
    publish(&node, "press-1", 600..601);
    node.wait_for("the panes of three minutes", |node| (counts(node, "press-1")[..] == [60, 60, 10]).then_some(()));
    assert_eq!(values(&node, "press-1"), 131);

    // A copy beside it has the same events and another administrator.
    let copy = folder.path().join("copy");
    run(Command::new(MILLPOND).arg("restore").arg(&target).arg("--as-new").arg("--data").arg(&copy));
    let copied = Node::start(&copy, Some(&config), &[]);
    assert_eq!(values(&copied, "press-1"), 100);
    let token = |data: &Path| std::fs::read(data.join("admin.token")).ok();
    assert!(token(&copy).is_none() || token(&copy) != token(&new));
}

#[test]
fn a_stopped_node_is_backed_up_and_damage_in_the_backup_is_found() {
    let folder = folder();
    let [data, target] = ["data", "backups"].map(|name| folder.path().join(name));
    let node = Node::start(&data, None, &[]);
    publish(&node, "press-1", 0..50);
    node.terminate();
    let config = write(folder.path(), "edge.toml", CONFIG);
    run(Command::new(MILLPOND).arg("backup").arg(&target).arg("--config").arg(&config).arg("--data").arg(&data));
    let listed = run(Command::new(MILLPOND).args(["backup", "list"]).arg(&target));
    assert!(listed.contains("50 events"), "{listed}");
    assert!(run(Command::new(MILLPOND).args(["backup", "verify"]).arg(&target)).ends_with("\nsound\n"));

    let refused = millpond(&["restore", text(&target), "--data", text(&data)]);
    assert_eq!(refused.status.code(), Some(65));
    let restored = folder.path().join("new");
    run(Command::new(MILLPOND).arg("restore").arg(&target).arg("--data").arg(&restored));
    assert_eq!(std::fs::read_to_string(restored.join("configuration/edge.toml")).expect("the configuration"), CONFIG);

    let pieces = std::fs::read_dir(target.join("pieces")).expect("a folder").map(|piece| piece.expect("a file").path());
    let largest = pieces.max_by_key(|piece| piece.metadata().expect("a file").len()).expect("a piece");
    let mut content = std::fs::read(&largest).expect("a file");
    content[100] ^= 1;
    std::fs::write(&largest, content).expect("written");
    let damaged = millpond(&["backup", "verify", text(&target)]);
    assert_eq!(damaged.status.code(), Some(65));
    assert!(
        String::from_utf8_lossy(&damaged.stdout)
            .contains(largest.file_name().and_then(|name| name.to_str()).expect("a name"))
    );
}

#[test]
fn a_dead_node_restored_from_a_backup_rejoins_its_site_and_nothing_counts_twice() {
    let folder = folder();
    let target = folder.path().join("backups");
    let config = write(folder.path(), "edge.toml", CONFIG);
    let (north, first) = Place::found("mill", "north", &config, &[]);
    let south = Place::join(&north, "south");
    let (data, second) = (south.data(), south.start(&config, &[]));
    [&first, &second].into_iter().for_each(|node| has_members(node, 2));
    publish(&second, "press-1", 0..70);
    back_up(&second, &data, &target);
    // Only the other node has these when the machine dies.
    publish(&second, "press-1", 70..100);
    second.kill();
    std::fs::remove_dir_all(&data).expect("the disk is gone");

    run(Command::new(MILLPOND).arg("restore").arg(&target).arg("--data").arg(&data));
    let second = south.start(&config, &[]);
    has_members(&second, 2);
    second.wait_for("both nodes", |node| {
        let response =
            crate::support::post(node.http, "/v1/telemetry", "application/x-ndjson", &events("press-1", 90..130));
        (response == Some(200)).then_some(())
    });
    publish(&second, "press-1", 600..601);
    for node in [&first, &second] {
        node.wait_for("every event once", |node| {
            (values(node, "press-1") == 131 && counts(node, "press-1")[..] == [60, 60, 10]).then_some(())
        });
    }
}

/// Subjects and texts of what `millpond doctor` finds.
fn doctor(args: &[&str]) -> Vec<(String, String)> {
    let output = Command::new(MILLPOND).args(["doctor", "--json"]).args(args).output().expect("it runs");
    let found: Vec<(String, String)> = String::from_utf8_lossy(&output.stdout)
        .lines()
        .map(|line| {
            let finding: Value = serde_json::from_str(line).expect("JSON");
            let text = |key: &str| finding[key].as_str().expect("a text").to_owned();
            assert!(!text("why").is_empty() && !text("fix").is_empty(), "{line}");
            (text("subject"), text("what"))
        })
        .collect();
    let code = output.status.code();
    assert_eq!(code, Some(i32::from(!found.is_empty())), "{}", String::from_utf8_lossy(&output.stderr));
    found
}

/// The findings that a fault adds. The test machine may have problems of its own.
fn new_findings(before: &[(String, String)], args: &[&str]) -> Vec<(String, String)> {
    let known = |found: &(String, String)| before.iter().any(|(subject, what)| *subject == found.0 && *what == found.1);
    doctor(args).into_iter().filter(|found| !known(found)).collect()
}

fn assert_found(before: &[(String, String)], args: &[&str], subject: &str, part: &str) {
    let found = new_findings(before, args);
    assert!(
        found.iter().any(|(of, what)| of == subject && what.contains(part)),
        "no `{subject}` with `{part}` in {found:?}"
    );
}

#[test]
fn doctor_finds_faults_of_a_stopped_node() {
    let folder = folder();
    let [data, target, root] = ["data", "backups", "root"].map(|name| folder.path().join(name));
    let node = Node::start(&data, None, &[]);
    node.terminate();
    let set = format!("node.data={}", data.display());
    let ports = ["--set", "mqtt.listen=127.0.0.1:0", "--set", "http.listen=127.0.0.1:0"];
    let healthy: Vec<&str> =
        ["--root", text(&root), "--data", text(&data), "--set", &set].into_iter().chain(ports).collect();
    let with = |more: &[&'static str]| healthy.iter().copied().chain(more.iter().copied()).collect::<Vec<&str>>();

    // Without a backup, and with an old one.
    assert_found(&[], &healthy, "backup", "there is none");
    run(Command::new(MILLPOND).arg("backup").arg(&target).arg("--data").arg(&data));
    let before = doctor(&healthy);
    assert!(before.iter().all(|(subject, _)| subject == "clock" || subject.starts_with("disk")), "{before:?}");
    let noted = std::fs::read_to_string(data.join("backup.json")).expect("a file");
    let note = |at: i64| {
        let mut last: Value = serde_json::from_str(&noted).expect("JSON");
        last["at"] = at.into();
        std::fs::write(data.join("backup.json"), last.to_string()).expect("written");
    };
    note(1_760_000_000_000);
    assert_found(&before, &healthy, "backup", "the last one is from 2025");
    // A clock that was set back.
    note(4_000_000_000_000);
    assert_found(&before, &healthy, "clock", "before the last backup");
    std::fs::write(data.join("backup.json"), &noted).expect("written");

    // A port that another program uses.
    let other = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let taken = format!("mqtt.listen={}", other.local_addr().expect("an address"));
    let args: Vec<&str> = healthy.iter().copied().chain(["--set", &taken]).collect();
    assert_found(&before, &args, "ports", "cannot listen on 127.0.0.1");

    // A configuration with which the node does not start, and one that allows more than the disk has.
    assert_found(&before, &with(&["--set", "mqtt.lisen=1"]), "configuration", "lisen");
    assert_found(
        &before,
        &with(&["--set", "retention.raw.max_bytes=9000000000000000000"]),
        "retention",
        "the whole disk",
    );

    // A certificate that expires tomorrow.
    let tls = folder.path().join("tls");
    let mut issue = Command::new(MILLPOND);
    let listeners = run(issue.args(["certificate", "server", "localhost", "--days", "1", "--folder"]).arg(&tls));
    let config = write(
        folder.path(),
        "tls.toml",
        &listeners.replace("0.0.0.0:8883", "127.0.0.1:0").replace("0.0.0.0:8443", "127.0.0.1:0"),
    );
    let args: Vec<&str> = healthy.iter().copied().chain(["--config", text(&config)]).collect();
    assert_found(&before, &args, "certificates", "server.pem expires at");

    // Flash memory that is worn, and one that is written too much.
    let emmc = root.join("sys/block/mmcblk0/device");
    std::fs::create_dir_all(&emmc).expect("a folder");
    std::fs::write(emmc.join("life_time"), "0x09 0x02\n").expect("written");
    std::fs::write(emmc.join("pre_eol_info"), "0x01\n").expect("written");
    assert_found(&before, &healthy, "disk wear", "mmcblk0 reports that 90%");
    std::fs::remove_dir_all(&root).expect("removed");
    let id = std::os::unix::fs::MetadataExt::dev(&data.metadata().expect("a folder"));
    let (major, minor) = ((id >> 8) & 0xfff, (id & 0xff) | ((id >> 12) & 0xfff00));
    let device = root.join(format!("sys/dev/block/{major}:{minor}"));
    std::fs::create_dir_all(&device).expect("a folder");
    std::fs::create_dir_all(root.join("proc")).expect("a folder");
    std::fs::write(root.join("proc/uptime"), "86400.00 1.00\n").expect("written");
    std::fs::write(device.join("uevent"), "DEVNAME=mmcblk0p2\n").expect("written");
    std::fs::write(device.join("size"), "15625000\n").expect("written");
    std::fs::write(device.join("stat"), "1 0 8 0 1 0 82000000 0 0 0 0\n").expect("written");
    assert_found(&before, &healthy, "disk wear", "to the disk per day");
    std::fs::remove_dir_all(&root).expect("removed");

    // A journal whose first page was overwritten.
    let journal = std::fs::File::options().write(true).open(data.join("millpond.redb")).expect("a file");
    std::os::unix::fs::FileExt::write_all_at(&journal, &[0x55; 4096], 0).expect("written");
    assert_found(&before, &healthy, "journal", "damaged");
}

#[test]
fn doctor_finds_faults_of_a_running_site() {
    let folder = folder();
    let config = write(folder.path(), "edge.toml", CONFIG);
    let (north, first) = Place::found("mill", "north", &config, &[]);
    let south = Place::join(&north, "south");
    let second = south.start(&config, &[]);
    [&first, &second].into_iter().for_each(|node| has_members(node, 2));
    back_up(&first, &north.data(), &folder.path().join("backups"));
    let (data, url) = (north.data(), format!("http://{}", first.http));
    let args = ["--data", text(&data), "--url", &url];
    let before = doctor(&args);
    assert!(before.iter().all(|(subject, _)| subject.starts_with("disk") || subject == "clock"), "{before:?}");

    first.post("/v1/telemetry", "application/json", r#"{"device":"press-1","ts":"yesterday","speed":1}"#);
    assert_found(&before, &args, "dead letters", "rejected");
    let mut publisher = crate::support::mqtt::Publisher::connect(first.mqtt, "press-1").expect("a connection");
    publisher.publish("plant/unknown/line", b"17", 1).expect("sent");
    publisher.acknowledged().expect("an acknowledgement");
    first.wait_for("an unread topic", |node| (node.get("/v1/overview")["unread_topics"] == 1).then_some(()));
    assert_found(&before, &args, "topics", "plant/unknown/line");
    second.kill();
    first.wait_for("the other node to be down", |node| {
        let members = node.get("/v1/site/members");
        members["members"].as_array()?.iter().any(|member| member["state"] == "down").then_some(())
    });
    assert_found(&before, &args, "peers", "south is down");
    // The command uses an address other than the node's.
    let elsewhere = format!("http://{}", crate::support::free());
    assert_found(&before, &["--data", text(&data), "--url", &elsewhere], "node", "no response");
}

#[test]
fn the_file_for_support_has_no_secrets() {
    let folder = folder();
    let data = folder.path().join("data");
    let secret = "hunter22-hunter22";
    let config = format!(
        r#"
[[auth.users]]
name = "anna"
role = "admin"
token_hash = "{hash}"

[[webhooks]]
name = "chat"
url = "http://127.0.0.1:9/{secret}"
headers = {{ Authorization = "Bearer {secret}" }}
body = "{secret}"
"#,
        hash = "0123456789abcdef".repeat(4),
    );
    let config = write(folder.path(), "edge.toml", &config);
    let node = Node::start(&data, Some(&config), &[]);
    publish(&node, "press-1", 0..5);
    let log = write(folder.path(), "node.log", &format!("WARN cannot send Bearer {secret} to chat\n"));
    let (packed, url) = (folder.path().join("support.tar.gz"), format!("http://{}", node.http));
    let mut command = Command::new(MILLPOND);
    command.args(["support", "--url", &url, "--config", text(&config), "--log", text(&log), "--output", text(&packed)]);
    let set = format!("node.data={}", data.display());
    command.args(["--set", &set]);
    let output = command.output().expect("it runs");
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.success(), "{said}");
    let unpacked = folder.path().join("unpacked");
    std::fs::create_dir(&unpacked).expect("a folder");
    run(Command::new("tar").arg("-xzf").arg(&packed).args(["--strip-components", "1", "-C"]).arg(&unpacked));
    let mut secrets = vec![secret.to_owned(), "0123456789abcdef".repeat(4)];
    for file in ["admin.token", "session.key"] {
        let content = std::fs::read(data.join(file)).unwrap_or_default();
        secrets
            .extend(String::from_utf8(content).ok().map(|text| text.trim().to_owned()).filter(|text| !text.is_empty()));
    }
    let mut names = Vec::new();
    for file in std::fs::read_dir(&unpacked).expect("a folder") {
        let file = file.expect("a file");
        let (name, content) =
            (file.file_name().into_string().expect("a name"), std::fs::read_to_string(file.path()).expect("text"));
        assert!(said.contains(&name), "{name} is not listed in {said}");
        assert!(secrets.iter().all(|secret| !content.contains(secret.as_str())), "{name} has a secret: {content}");
        names.push(name);
    }
    for name in
        ["configuration.toml", "doctor.txt", "log-1.txt", "metrics.txt", "overview.json", "sizes.txt", "versions.txt"]
    {
        assert!(names.iter().any(|found| found == name), "{name} is missing in {names:?}");
    }
}

#[test]
fn a_separated_clone_joins_the_site_and_what_it_has_acknowledged_counts_once() {
    let folder = folder();
    let [target, copy] = ["backups", "copy"].map(|name| folder.path().join(name));
    let config = write(folder.path(), "edge.toml", &CONFIG.replace(r#"ack = "site""#, r#"ack = "local""#));
    let (north, original) = Place::found("mill", "north", &config, &[]);
    publish(&original, "press-1", 0..70);
    back_up(&original, &north.data(), &target);
    publish(&original, "press-1", 70..100);
    run(Command::new(MILLPOND).arg("restore").arg(&target).arg("--data").arg(&copy));
    let clone = Node::start(&copy, Some(&config), &["site.listen=127.0.0.1:0"]);
    publish(&clone, "press-2", 0..30);
    clone.terminate();

    run(Command::new(MILLPOND).args(["node", "separate", "--data"]).arg(&copy));
    run(Command::new(MILLPOND).args(["node", "join", &north.invite(), "--name", "south", "--data"]).arg(&copy));
    let south = Node::start(&copy, Some(&config), &["site.listen=127.0.0.1:0", "node.name=south"]);
    for node in [&original, &south] {
        node.wait_for("every event once", |node| {
            let listed = ["press-1", "press-2"].map(|device| values(node, device));
            (listed == [100, 30] && counts(node, "press-1").first() == Some(&60)).then_some(())
        });
    }
}
