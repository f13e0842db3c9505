//! The systemd unit keeps a node running unattended.

use std::{
    fs::{self, File},
    os::unix::fs::MetadataExt,
    path::Path,
    process::Command,
};

use crate::support::{MILLPOND, Node, arguments};

fn unit() -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("deploy/systemd/millpond.service");
    std::fs::read_to_string(path).expect("the unit")
}

#[test]
fn systemd_restarts_a_node_until_only_a_change_can_help() {
    let unit = unit();
    let values = |key: &str| -> Vec<&str> { unit.lines().filter_map(|line| line.strip_prefix(key)).collect() };
    assert_eq!(values("Restart="), ["always"]);
    assert_eq!(values("StartLimitIntervalSec="), ["0"], "by default it gives up after five failures in ten seconds");
    // Restarts must continue until an address or disk space is available. Configuration errors are permanent.
    assert_eq!(values("RestartPreventExitStatus="), ["78"]);
    assert_eq!(values("Type="), ["notify"]);
    assert_eq!(values("ExecStartPre="), [""; 0]);
    let pause: u32 = values("RestartSec=")[0].parse().expect("seconds");
    assert!((1..=10).contains(&pause), "{pause} s between two starts");
}

#[test]
fn a_node_under_systemd_can_look_for_others_by_mdns() {
    let unit = unit();
    let families = unit.lines().find_map(|line| line.strip_prefix("RestrictAddressFamilies=")).expect("families");
    for family in ["AF_INET", "AF_INET6", "AF_NETLINK"] {
        assert!(families.split(' ').any(|known| known == family), "{family}");
    }
}

#[test]
fn a_node_under_systemd_can_hold_the_address_of_its_site() {
    let unit = unit();
    let value = |key: &str| unit.lines().find_map(|line| line.strip_prefix(key));
    assert_eq!(value("AmbientCapabilities="), Some("CAP_NET_ADMIN CAP_NET_RAW"));
    assert_eq!(value("CapabilityBoundingSet="), value("AmbientCapabilities="));
    assert_eq!(value("PrivateUsers="), None);
    assert!(value("RestrictAddressFamilies=").is_some_and(|families| families.contains("AF_PACKET")));
}

#[test]
#[ignore = "needs systemd-analyze"]
fn systemd_understands_every_line_of_the_unit() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("millpond.service");
    std::fs::write(&file, unit().replace("/usr/bin/millpond", "/bin/true")).expect("a file");
    let out = Command::new("systemd-analyze").arg("verify").arg(&file).output().expect("systemd-analyze runs");
    let words = String::from_utf8_lossy(&out.stderr);
    assert!(out.status.success() && !words.contains("millpond.service"), "{words}");
}

/// Runs a command with stderr as systemd gives it, and without; returns what it wrote there.
fn logged(folder: &Path, under_systemd: bool, run: impl FnOnce(Command)) -> String {
    let path = folder.join("stderr");
    let file = File::create(&path).expect("a file");
    let about = file.metadata().expect("its inode");
    let inode = if under_systemd { about.ino() } else { about.ino() + 1 };
    let mut command = Command::new(MILLPOND);
    command.env("JOURNAL_STREAM", format!("{}:{inode}", about.dev())).env("MILLPOND_LOG", "info").stderr(file);
    run(command);
    fs::read_to_string(&path).expect("text")
}

#[test]
fn log_lines_carry_their_priority_under_systemd() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = |mut command: Command| {
        arguments(&mut command, &folder.path().join("data"), None, &[]);
        Node::launch(command).terminate();
    };
    let text = logged(folder.path(), true, node);
    let ready = text.lines().find(|line| line.contains(" ready ")).expect("the node says that it is ready");
    assert!(ready.trim_start_matches("<6>").trim_start().starts_with("INFO"), "priority, no time: {ready}");
    assert!(text.lines().all(|line| line.starts_with("<6>") || line.starts_with("<4>")), "{text}");
    // The same without the journal: a time, and no priority.
    let text = logged(folder.path(), false, node);
    assert!(text.lines().all(|line| line.starts_with("20")), "{text}");
}

#[test]
fn why_a_node_does_not_start_is_an_error_under_systemd() {
    let folder = tempfile::tempdir().expect("a folder");
    let config = folder.path().join("edge.toml");
    fs::write(&config, "[mqtt]\nlisten = 5\nport = 6\n").expect("a file");
    let node = |mut command: Command| {
        arguments(&mut command, &folder.path().join("data"), Some(&config), &[]);
        assert_eq!(command.status().expect("it runs").code(), Some(78));
    };
    let text = logged(folder.path(), true, node);
    assert!(text.lines().count() > 3 && text.lines().all(|line| line.starts_with("<3>")), "{text}");
    let text = logged(folder.path(), false, node);
    assert!(!text.contains("<3>"), "{text}");
}
