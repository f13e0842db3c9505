//! Tries the stored entries of a site as a start of this program would, without one.

use millpond_cluster::mesh::Stored;
use millpond_mesh::definitions;

use super::{Merged, Parsed, logins};
use crate::config::{
    Config,
    entries::{self, Entry},
};

/// Why entries and definitions would not be in effect with this file. Each text names one.
pub fn entries_without_effect(file: &Config, stored: &Stored) -> Vec<String> {
    let merged = Merged::for_node(file, &Parsed::default().of_stored(stored), None);
    let mut problems = Vec::from_iter(merged.problems.into_values().flatten());
    for (key @ (kind, name), text) in &stored.entries {
        let is_unreadable = text.as_ref().is_some_and(|text| Entry::of_text(key.clone(), text).is_none());
        if is_unreadable && entries::kinds().contains(&kind.as_str()) {
            problems.push(format!("{kind} {name}: this version cannot read it"));
        }
    }
    for user in logins::withdrawn_users(&merged.config.auth.users, &stored.entries) {
        problems.push(format!("users {user}: {}", logins::IS_WITHDRAWN));
    }
    problems.extend(merged.config.definitions().with_fitting(&definitions::named(&stored.definitions)).1);
    problems
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn each_entry_that_would_stop_is_named_and_no_other() {
        let url = "http://127.0.0.1:9/";
        let mut stored = Stored::default();
        for (kind, name, value) in [
            ("receivers", "fine", json!({ "kind": "webhook", "url": url })),
            ("receivers", "on-call", json!({ "kind": "webhook", "url": url, "token_file": "/srv/token" })),
            ("sinks", "erp", json!({ "kind": "telex", "target": url })),
            ("sources", "meter", json!({ "kind": "modbus", "speed": 3 })),
            ("users", "anna", json!({ "role": "viewer", "password_hash": "plain" })),
        ] {
            let entry = Entry { kind: kind.into(), name: name.into(), value };
            stored.entries.insert(entry.key(), Some(entry.text()));
        }
        let said = entries_without_effect(&Config::default(), &stored).join("\n");
        for name in ["receivers on-call", "sinks erp", "sources meter", "users anna"] {
            assert!(said.contains(name), "{name}: {said}");
        }
        assert!(!said.contains("receivers fine"), "{said}");
    }
}
