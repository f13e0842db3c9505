//! The part of a site's configuration that a scenario gets. Only what is listed here is taken, so no secret can come along.

use millpond_api::configuration::Entry;
use millpond_node::config::entries;
use serde_json::{Map, Value};

/// The host that gets all notifications in the scenario.
pub const RECEIVER: &str = "receiver.example";

/// The kinds of entries that decide what a node makes of its events.
const KINDS: [&str; 11] = [
    "schemas",
    "device_types",
    "windows",
    "rules",
    "places",
    "machines",
    "computed",
    "streams",
    "shifts",
    "holidays",
    "reasons",
];
/// The keys of machines and their types that are about how events reach a node. A recording has passed these steps.
const ON_THE_WAY: [&str; 5] = ["source", "topic", "parameters", "format", "sampling"];
/// The keys of a receiver that choose its alerts.
const SELECTION: [&str; 10] =
    ["name", "min_severity", "rules", "devices", "device_types", "places", "every_device", "hours", "tz", "after"];

/// Returns it in the layout of a file, and the names of the entries that are left out.
pub fn without_secrets(mut found: Vec<Entry>) -> (Value, Vec<String>) {
    // An entry of the site replaces those of files.
    found.sort_by_key(|entry| entry.from);
    let (mut kept, mut left_out) = (Vec::<entries::Entry>::new(), Vec::new());
    for Entry { kind, name, value, .. } in found {
        let Value::Object(mut keys) = value else { continue };
        if kept.iter().any(|first| first.kind == kind && first.name == name) {
            continue;
        }
        match kind.as_str() {
            "receivers" => keys = simulated(keys, &name),
            "device_types" | "machines" => keys.retain(|key, _| !ON_THE_WAY.contains(&key.as_str())),
            entries::SETTINGS if name == "ingest.time_zone" => {}
            other if KINDS.contains(&other) => {}
            _ => {
                left_out.push(kind);
                continue;
            }
        }
        kept.push(entries::Entry { kind, name, value: keys.into() });
    }
    left_out.sort_unstable();
    left_out.dedup();
    (entries::tree_of(&kept), left_out)
}

fn simulated(mut keys: Map<String, Value>, name: &str) -> Map<String, Value> {
    keys.retain(|key, value| SELECTION.contains(&key.as_str()) && !value.is_null());
    keys.insert("kind".into(), "webhook".into());
    keys.insert("url".into(), format!("http://{RECEIVER}/{name}").into());
    keys
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn logins_addresses_and_tokens_stay_behind() {
        let entry = |kind: &str, value: Value| {
            let entry = json!({ "kind": kind, "name": value["name"], "from": "site", "nodes": [], "value": value, "problem": null });
            serde_json::from_value(entry).unwrap()
        };
        let source = json!({ "kind": "opcua", "url": "opc.tcp://${address}", "login": { "user": "hush" } });
        let (config, left_out) = without_secrets(vec![
            entry("users", json!({ "name": "hush", "token_hash": "hush" })),
            entry(
                "receivers",
                json!({ "kind": "mail", "name": "people", "to": ["hush@example.com"], "rules": ["hot"] }),
            ),
            entry("device_types", json!({ "name": "press", "source": source })),
            entry("machines", json!({ "name": "press-1", "parameters": { "address": "hush" }, "cycle": "2s" })),
        ]);
        assert!(!config.to_string().contains("hush"), "{config}");
        assert_eq!(
            config["webhooks"],
            json!([{ "name": "people", "rules": ["hot"], "url": "http://receiver.example/people" }])
        );
        assert_eq!(config["plant"]["machines"][0], json!({ "name": "press-1", "cycle": "2s" }));
        assert_eq!(left_out, ["users"]);
    }
}
