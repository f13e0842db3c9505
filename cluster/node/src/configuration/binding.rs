//! Which secrets are bound to their whole address.
//!
//! Versions up to 0.3 let a secret follow its entry to any address. What they have stored is bound to all but the port, until
//! this version writes the entry.

use millpond_api::configuration::{Change, Changes};
use millpond_mesh::shared::Entries;
use serde_json::Value;

use super::{change::Site, read::Key};
use crate::config::entries::{RECEIVERS, SINKS, SOURCES, restore_secrets};

/// The kind of the marks. Their names are `KIND/NAME`.
const BOUND: &str = "bound-secrets";

fn mark_of((kind, name): &Key) -> Key {
    (BOUND.to_owned(), format!("{kind}/{name}"))
}

/// The marks to write together with these edits.
pub fn marks(edited: &Entries, after: &Site) -> Entries {
    let written = edited.keys().filter_map(|key| after.get(key));
    written
        .filter(|entry| [SOURCES, SINKS, RECEIVERS].contains(&entry.kind()))
        .map(|entry| entry.entry())
        .filter(|entry| entry.shown() != entry.named_value())
        .map(|entry| (mark_of(&entry.key()), Some("{}".to_owned())))
        .collect()
}

/// Fills in the secrets of entries without a mark whose address gets another port.
pub fn follow_ports(changes: &mut Changes, before: &Site, entries: &Entries) {
    for Change { kind, name, value, .. } in &mut changes.changes {
        let key = (kind.clone(), name.clone());
        let (Some(value), Some(stored)) = (value, before.get(&key).map(|stored| stored.entry())) else { continue };
        if entries.contains_key(&mark_of(&key)) {
            continue;
        }
        for address in ["url", "target"] {
            if differs_only_in_port(&value[address], &stored.value[address]) {
                let mut moved = stored.value.clone();
                moved[address] = value[address].clone();
                // The check of the change reports what is still missing.
                restore_secrets(value, &moved);
            }
        }
    }
}

fn differs_only_in_port(one: &Value, other: &Value) -> bool {
    let [parts, others] = [one, other].map(|address| address.as_str().and_then(around_port));
    one != other && parts.is_some() && parts == others
}

/// The scheme, what stands before the port, and the path. `None` without a port.
fn around_port(address: &str) -> Option<[&str; 3]> {
    let (scheme, rest) = address.split_once("://")?;
    let (authority, path) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
    let (host, port) = authority.rsplit_once(':')?;
    port.parse::<u16>().is_ok().then_some([scheme, host, path])
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use millpond_api::configuration::SECRET;
    use serde_json::json;

    use super::*;
    use crate::{config::entries::Entry, configuration::read::Read};

    fn gauge(url: &str, password: &str) -> Value {
        json!({ "name": "gauge", "kind": "http", "url": url, "login": { "password": password } })
    }

    fn site() -> Site {
        let entry = Entry { kind: SOURCES.into(), name: "gauge".into(), value: gauge("http://gauge:80/a", "hunter2") };
        Site::from([(entry.key(), Arc::new(Read::new(entry)))])
    }

    fn keeps_secret(url: &str, entries: &Entries) -> bool {
        let change = Change::new(SOURCES, "gauge", Some(gauge(url, SECRET)));
        let mut changes = Changes { changes: vec![change], ..Changes::default() };
        follow_ports(&mut changes, &site(), entries);
        changes.changes[0].value == Some(gauge(url, "hunter2"))
    }

    #[test]
    fn a_secret_of_an_earlier_version_follows_only_the_port() {
        assert!(keeps_secret("http://gauge:8080/a", &Entries::new()));
        for url in ["http://other:80/a", "http://gauge:81/b", "https://gauge:81/a", "http://gauge:80@other/a"] {
            assert!(!keeps_secret(url, &Entries::new()), "{url}");
        }
    }

    #[test]
    fn a_secret_that_this_version_has_written_follows_nothing() {
        let edited = Entries::from_iter(site().into_keys().map(|key| (key, Some(String::new()))));
        assert!(!keeps_secret("http://gauge:8080/a", &marks(&edited, &site())));
    }
}
