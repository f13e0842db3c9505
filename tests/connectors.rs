//! Sources, sinks, devices and models with real counterparts. Most of these have their clients in Python, so the tests are in
//! `tests/connectors`. `MILLPOND_PYTHON` names an interpreter with the packages of `requirements.txt` there.

use std::process::Command;

use crate::support::{MILLPOND, not_here, run};

fn python(module: &str) {
    let Some(python) = std::env::var_os("MILLPOND_PYTHON") else {
        return not_here(&format!("{module}, because MILLPOND_PYTHON is not set"));
    };
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/connectors");
    run(Command::new(python).args(["-B", "-m", "unittest", module]).env("MILLPOND", MILLPOND).current_dir(folder));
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
