//! Certificates of listeners that are about to expire.

use std::{path::Path, time::SystemTime};

use millpond_cluster::identity::tls::{self, Holder};
use millpond_core::time::{Span, Timestamp};

use crate::support::{
    Node, folder, free,
    tls::{Certified, encrypted},
    write,
};

fn days(count: i64) -> Span {
    Span::from_secs(count * 86_400)
}

fn now() -> Timestamp {
    Timestamp::from_millis(SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis() as i64)
}

/// Starts a node whose certificate has five days left, with or without its authority.
fn start(folder: &Path, has_authority: bool) -> (Node, Certified) {
    let then = now().saturating_sub(days(820));
    let authority = tls::found(then).unwrap();
    let old = tls::issue(&authority, Holder::Listener(&["localhost".to_owned()]), then, days(825)).unwrap();
    if has_authority {
        write(folder, "authority.pem", &authority.certificate);
        write(folder, "authority.key", &authority.key);
    }
    let certificate = write(folder, "server.pem", &old.certificate);
    let files = Certified { certificate, key: write(folder, "server.key", &old.key) };
    let config = write(folder, "edge.toml", &encrypted("http", free(), &files, ""));
    (Node::start(&folder.join("data"), Some(&config), &[]), files)
}

#[test]
fn a_node_renews_a_certificate_of_its_own_authority() {
    let folder = folder();
    let (node, files) = start(folder.path(), true);
    let expires = tls::expires(&std::fs::read(files.certificate).unwrap()).unwrap();
    assert!(expires.since(now()) > days(824), "{expires}");
    assert!(!node.get("/healthz").to_string().contains("MP0311"));
    node.terminate();
}

#[test]
fn health_names_a_certificate_that_the_node_cannot_renew() {
    let folder = folder();
    let (node, _) = start(folder.path(), false);
    let health = node.get("/healthz");
    assert_eq!(health["status"], "degraded");
    assert!(health["reasons"].to_string().contains("server.pem expires"), "{health}");
    node.terminate();
}
