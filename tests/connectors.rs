//! Sources, sinks, devices and models with real counterparts. Most of these have their clients in Python, so the tests are in
//! `tests/connectors`. `MILLPOND_PYTHON` names an interpreter with the packages of `requirements.txt` there.

use std::process::Command;

use crate::support::{MILLPOND, has, not_here, run};

/// Runs a command as root of its own network and mounts.
const UNSHARE: [&str; 5] = ["unshare", "--user", "--map-root-user", "--net", "--mount"];

fn python(module: &str) {
    python_in(&["env"], module);
}

fn python_in(wrapper: &[&str], module: &str) {
    let Some(python) = std::env::var_os("MILLPOND_PYTHON") else {
        return not_here(&format!("{module}, because MILLPOND_PYTHON is not set"));
    };
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/connectors");
    let mut command = Command::new(wrapper[0]);
    run(command
        .args(&wrapper[1..])
        .arg(python)
        .args(["-B", "-m", "unittest", module])
        .env("MILLPOND", MILLPOND)
        .current_dir(folder));
}

#[test]
fn modbus() {
    python("test_modbus");
}

#[test]
fn opcua() {
    python("test_opcua");
}

#[test]
fn sparkplug() {
    python("test_sparkplug");
}

#[test]
fn coap() {
    python("test_coap");
}

#[test]
fn polling() {
    python("test_polling");
}

#[test]
fn brokers() {
    python("test_brokers");
}

#[test]
fn databases() {
    python("test_databases");
}

#[test]
fn objects() {
    python("test_objects");
}

#[test]
fn iceberg() {
    python("test_iceberg");
}

#[test]
fn several_clouds() {
    python("test_several_clouds");
}

#[test]
fn firmware() {
    python("test_firmware");
}

#[test]
fn firmware_clients() {
    python("test_firmware_clients");
}

#[test]
fn models() {
    python("test_models");
}

#[test]
fn sealed() {
    python("test_sealed");
}

#[test]
fn registry() {
    python("test_registry");
}

#[test]
fn learned() {
    python("test_learned");
}

#[test]
fn summaries() {
    python("test_summaries");
}

#[test]
fn pressure() {
    python("test_pressure");
}

#[test]
fn namespaces() {
    let cable = ["ip", "link", "add", "one", "type", "veth", "peer", "name", "other"];
    if !has(UNSHARE[0], &[&UNSHARE[1..], &cable[..]].concat()) {
        return not_here("redundant networks, because this machine has no `ip`, or no veth in a namespace");
    }
    python_in(&UNSHARE, "test_namespaces");
}
